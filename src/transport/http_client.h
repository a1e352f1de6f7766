/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One blocking HTTP request, over nng's HTTP client. It supports neither TLS nor redirects, and
 * reads a response body only if it has a Content-Length. It is not part of libpyralog.
 *
 * Threads: any number of calls may run concurrently.
 */
#ifndef TRANSPORT_HTTP_CLIENT_H
#define TRANSPORT_HTTP_CLIENT_H

#include <stdio.h>

#include "base/bytes.h"
#include "base/err.h"

struct http_call {
    const char *url;          /* "http://host:port/path?query" */
    const char *content_type; /* If set, POST @body; otherwise GET. */
    struct bytes body;
    uint32_t timeout_ms; /* For the whole call. */
    FILE *out;           /* Receives the response body; NULL to ignore it. */
    size_t out_bytes_max;
    bool (*is_canceled)(void *ctx); /* Polled ten times a second; may be NULL. */
    void *ctx;

    /* The response. */
    unsigned status;
    char response_type[96]; /* Content-Type; empty if absent. */
    uint32_t retry_after_s; /* Retry-After; 0 if it is absent or a date. */
};

/**
 * Send the request of @call and wait for the response. Any HTTP status counts as success.
 *
 * PYR_ERR_INVALID: the URL is malformed. PYR_ERR_IO: the connection failed. PYR_ERR_TIMEOUT: the
 * time ran out. PYR_ERR_CLOSED: the call was canceled. PYR_ERR_TOO_LARGE: the body is too large.
 */
MUST_CHECK enum pyr_err http_call(struct http_call *call, struct pyr_error *reterr);

#endif /* TRANSPORT_HTTP_CLIENT_H */
