/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to the HTTP port of a node, with the credentials of a client.
 */
#pragma once

#include "client/client.h"
#include "transport/http_client.h"

/** Store the value of the Authorization header for @login, or "" if @login is empty. */
void http_auth_format(struct client_login login, char ret_value[HTTP_AUTHORIZATION_BYTES]);

/* The HTTP port of a node, and how to log in there. */
struct http_port {
    char address[ADDRESS_BYTES_MAX + 1];
    struct tls_context *tls; /* The TLS context for connecting; NULL: plaintext. */
    char authorization[HTTP_AUTHORIZATION_BYTES];
};

struct http_page {
    char *text; /* The response body, NUL-terminated. The caller must free it. */
    size_t bytes;
};

/** Return a description of the HTTP port at @address, with the credentials of @client. The result
 * borrows the client's TLS context. */
struct http_port http_port_of(struct client *client, const char *address);

/** Fetch the page @path. A status other than 200 is an error: PYR_ERR_UNAUTHENTICATED or
 * PYR_ERR_DENIED if the node refuses the login, and otherwise PYR_ERR_IO. */
enum pyr_err http_port_get(const struct http_port *port,
                           const char *path,
                           uint32_t timeout_ms,
                           struct http_page *ret_page,
                           struct pyr_error *reterr);
