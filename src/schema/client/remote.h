/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client of any registry that has Confluent's REST API, including the cluster's own.
 *
 * Threads: one at a time. Calls block. This file is not part of libpyralog, because it uses
 * libcurl.
 */
#pragma once

#include "schema/client/decoder.h"
#include "transport/http_client.h"

enum { REMOTE_URL_BYTES = 2048 };

/* How a registry's message starts if it refuses an import because the id is taken. */
#define OVERWRITE_REFUSAL "Overwrite new schema with id"

/* Asks Pyralog's registry for a Protobuf schema in a form that keeps the positions of its messages.
 * Other registries ignore it, and return their text. */
#define EXACT_QUERY "exact=true"

/* Runs @job as schema_check does. */
typedef enum pyr_err remote_compile_fn(void *ctx,
                                       struct bytes job,
                                       struct outbuf *out,
                                       struct pyr_error *reterr);

/* Set the fields up to `compile`, and zero the rest. The caller must call remote_close. */
struct remote {
    struct region region;           /* Holds the responses, until the caller clears it. */
    char url[REMOTE_URL_BYTES / 2]; /* Without a user and a password. */
    struct tls_context *tls;        /* For the cluster's own registry; otherwise NULL. */
    const char *ca_file;            /* Without `tls`: NULL or empty for the system's authorities. */
    char authorization[HTTP_AUTHORIZATION_BYTES]; /* The value of that header, or empty. */
    uint32_t timeout_ms;
    bool (*is_canceled)(void *ctx); /* May be NULL. */
    void *ctx;
    remote_compile_fn *compile; /* For remote_source. */

    int64_t refusal; /* The `error_code` of the latest refusal, or else its HTTP status. */
    void *connection;
    const struct outbuf *layout; /* While a layout is fetched: its buffer, whose owner pays. */
};

/* The path of a request. */
struct remote_path {
    char text[REMOTE_URL_BYTES / 2];
};

/** Return @before, the percent-encoded @subject, and the printf-formatted rest. */
struct remote_path remote_path(const char *before, struct bytes subject, const char *format, ...)
    ERR_PRINTF(3, 4);

/** Point @remote at @url, which may have a percent-encoded user and password before an @. */
void remote_set_url(struct remote *remote, const char *url);

/** Point @remote at the registry of the cluster of @client, with the login of that client. */
enum pyr_err remote_of_cluster(struct remote *remote,
                               struct pyr_client *client,
                               struct pyr_error *reterr);

/**
 * Send a request, whose @body may be null, and parse the response into the region of @remote.
 *
 * The message of an error is the registry's. PYR_ERR_NOT_FOUND stands for the status 404,
 * PYR_ERR_CONDITION for 409, PYR_ERR_INVALID for 422, and PYR_ERR_IO for the server's failures.
 */
enum pyr_err remote_call(struct remote *remote,
                         const char *method,
                         const char *path,
                         struct bytes body,
                         struct json_node **ret_response,
                         struct pyr_error *reterr);

/** Like remote_call, for a GET. */
static inline enum pyr_err remote_get(struct remote *remote,
                                      const char *path,
                                      struct json_node **ret_response,
                                      struct pyr_error *reterr)
{
    return remote_call(remote, "GET", path, (struct bytes){0}, ret_response, reterr);
}

/** Return the source that fetches schemas from @remote and compiles them. It clears the region. */
struct schema_source remote_source(struct remote *remote);

/** Disconnect, and free the region. */
void remote_close(struct remote *remote);
