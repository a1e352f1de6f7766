/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to the HTTP port of a node, with the credentials of a client.
 */
#ifndef ADMIN_HTTP_AUTH_H
#define ADMIN_HTTP_AUTH_H

#include "client/client.h"
#include "transport/http_client.h"

/** Store the value of the Authorization header for @login, or "" if @login is empty. */
void http_auth_format(struct client_login login, char ret_value[HTTP_AUTHORIZATION_BYTES]);

/** Like http_call, but fail with PYR_ERR_UNAUTHENTICATED or PYR_ERR_DENIED if the node refuses. */
MUST_CHECK enum pyr_err http_auth_call(struct http_call *call, struct pyr_error *reterr);

#endif /* ADMIN_HTTP_AUTH_H */
