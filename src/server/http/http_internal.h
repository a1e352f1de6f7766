/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the HTTP server share.
 */
#pragma once

#include "client/consumer/fetcher.h"
#include "config/config_limits.h"
#include "protocol/http/queue.h"
#include "protocol/protocol_limits.h"
#include "server/http/http.h"

/* Maximum size of a request body. */
enum { BODY_BYTES_MAX = 4 * MIB };

/* A request body is in memory as its text, and again as the strings that cJSON has parsed. */
enum { UPLOAD_COPIES = 2 };

struct listed_connection {
    struct MHD_Connection *connection;
    uint64_t account; /* That of the client's host. */
};

struct http {
    struct http_options options;
    struct MHD_Daemon *daemon;
    char address[CONFIG_TEXT_BYTES_MAX];
    const char *_Atomic refusal; /* A string constant for http_step to return, or NULL. */
    uint64_t reclaim_ns;         /* When http_step next looks for slow clients. */

    /* The locks of the queues are taken before `lock`. */
    struct http_queue handlers[HTTP_ROUTE_PROBE]; /* For each kind of route. */
    struct http_queue uploads;

    pthread_mutex_t lock;    /* Guards the fields below. */
    struct tls_relay *relay; /* NULL without TLS, and while the server stops. */
    /* The connections that may be closed to admit a new one, least recently active first. A
     * connection is not listed while its request counts against requests_max. */
    struct listed_connection connections[HTTP_CONNECTIONS_MAX];
    size_t connection_count;
    size_t busy_count; /* The connections that are not listed for that reason. */
    struct list exchanges;
};

/* A request or response body. */
struct body {
    struct exchange *exchange;
    char *data;
    size_t count;
    size_t capacity;
    size_t charged_bytes;
    bool is_truncated;
};

/* One request and its response. */
struct exchange {
    struct http *http;
    struct socket_memory *socket;
    struct http_request request;
    const struct http_table *table;
    const struct http_route *route;
    struct pyr_error error;
    struct body upload;
    struct body page;
    size_t sent_bytes; /* The part of @page that has been sent. */
    struct reader_budget budget;
    struct reader_budget patient_budget;
    struct http_ticket handler_ticket;
    struct http_ticket upload_ticket;
    size_t announced_bytes; /* The request's Content-Length, or 0. */
    bool is_over_share;     /* Why the request waits for a handler. */
    bool is_started;
    _Atomic bool is_running;    /* The exchange is not waiting for its client. */
    _Atomic uint64_t events_ns; /* When a stream last filled `page`; 0 for other requests. */
    /* When the exchange began to hold memory, or when its client last made progress. */
    _Atomic uint64_t progress_ns;
    size_t progress_bytes; /* Transferred since then. */

    /* The server's lock guards the rest. */
    struct list_node link;
    size_t held_bytes; /* Of bodies and decompressed batches. */
};

/* -- http_memory.c -- */

/** Record that the client of @exchange has sent or accepted @bytes of a body. */
void http_count_progress(struct exchange *exchange, size_t bytes);

/** The `charge` of the `budget` of the exchange @ctx. */
bool http_charge(void *ctx, int64_t bytes);

/** Likewise for its `patient_budget`. */
bool http_charge_patiently(void *ctx, int64_t bytes);

/** Return the size of the largest body. */
size_t http_body_bytes_max(const struct http *http);

/** Raise the charge for @body to @bytes. A small body is exempt, so that probes and errors can
 * always be sent. */
bool http_body_charge(struct body *body, size_t bytes);

/** Free and empty @body, and release its charge. */
void http_body_clear(struct body *body);

/** Append to the body @ctx. Return @bytes, or discard the body and return 0 if memory runs out. */
ssize_t http_body_write(void *ctx, const char *data, size_t bytes);

/** Wait for all the memory of a large upload, whose Content-Length is @length or NULL. Uploads that
 * took theirs bit by bit could all run out halfway. */
void http_upload_admit(struct exchange *exchange, const char *length);
