/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One blocking HTTP request, sent with libcurl. It follows no redirects, and ignores proxy
 * variables such as http_proxy. It is not part of libpyralog.
 *
 * Threads: any number of calls may run concurrently.
 */
#pragma once

#include <stdio.h>

#include "base/bytes.h"
#include "base/err.h"

struct tls_context;

/* Enough for the longest user name and password, and the address that a node puts before them. */
enum { HTTP_AUTHORIZATION_BYTES = 1112 };

enum { HTTP_CALL_HEADERS_MAX = 8 };

struct http_call {
    struct tls_context *tls;   /* If set, @url must start with https. */
    const char *url;           /* "http://host:port/path?query" */
    const char *authorization; /* Sent only over TLS. May be NULL or empty. */
    const char *content_type;  /* If set, POST @body; otherwise GET. */
    struct bytes body;
    uint32_t timeout_ms; /* For the whole call. */
    FILE *out;           /* Receives the response body; NULL to ignore it. */
    size_t out_bytes_max;
    bool (*is_canceled)(void *ctx); /* Polled ten times a second; may be NULL. */
    void *ctx;

    /* Optional. */
    const char *method; /* Replaces GET or POST. */
    const char *headers[HTTP_CALL_HEADERS_MAX];
    const char *ca_file; /* Allows https without @tls. If empty, trust the system's authorities. */
    struct bytes_mut buffer; /* Instead of @out: receives the body of a 2xx response. */
    uint32_t stall_s;        /* Also time out after this long without progress. */
    void **connection;       /* Keeps the connection for the next call. It starts as NULL. */
    bool hides_url;          /* The error of a failed transfer does not quote the URL. */

    /* The response. */
    unsigned status;
    char response_type[96]; /* Content-Type; empty if absent. */
    uint32_t retry_after_s; /* Retry-After; 0 if it is absent. */
    size_t buffer_count;
    char error_body[512]; /* With @buffer: the start of the body, if the status is not 2xx. */
    bool is_untrusted;    /* The call failed because the server's certificate was not verified. */
};

/**
 * Send the request of @call and wait for the response. Any HTTP status counts as success.
 *
 * PYR_ERR_INVALID: the URL is malformed. PYR_ERR_IO: the connection failed. PYR_ERR_TIMEOUT: the
 * time ran out. PYR_ERR_CLOSED: the call was canceled. PYR_ERR_TOO_LARGE: the body is too large.
 * PYR_ERR_UNSUPPORTED: libcurl is not installed. Resolving a host name may exceed the timeout.
 */
enum pyr_err http_call(struct http_call *call, struct pyr_error *reterr);

/** Close the @connection that calls have kept, which may be NULL. */
void http_disconnect(void *connection);

/** Return the URL scheme for a call with @tls, which may be NULL. */
static inline const char *http_scheme(const struct tls_context *tls)
{
    return tls ? "https" : "http";
}
