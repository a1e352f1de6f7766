/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logins over HTTP, with a password, a token or a session cookie (docs/internals/security.md).
 *
 * This module verifies no secret. It opens a client of the cluster with the caller's credentials
 * and address, so the service layer authenticates and authorizes the caller like any other client.
 * The clients are cached by that address and a hash of their credentials. Each request asks the
 * cluster whether its credentials are still valid.
 *
 * The cache would confirm guesses faster than the service layer allows, so wrong passwords are also
 * limited here, for each pair of address and user. New logins wait for their turn to be verified.
 *
 * Threads: the functions that take a request run concurrently, on the HTTP server's threads.
 */
#pragma once

#include "protocol/http/api.h"
#include "security/access.h"

struct http_logins_options {
    const struct http_api *api;
    /** Record @event in the audit log. */
    void (*audit)(void *ctx,
                  enum audit_event event,
                  const char *user,
                  const char *address,
                  const char *text);
    void *ctx;
};

/* The routes of /api/v1/session. Their context is the http_logins, or NULL if there are none. */
extern const struct http_route http_session_routes[];

/** Create an empty cache. The caller must call http_logins_close. */
enum pyr_err http_logins_open(const struct http_logins_options *options,
                              struct http_logins **ret_logins,
                              struct pyr_error *reterr);

/** Make the running and future requests of @logins, which may be NULL, fail soon. */
void http_logins_stop(struct http_logins *logins);

/** Close all clients, and free @logins, which may be NULL. No request may be running. */
void http_logins_close(struct http_logins *logins);

/** Set the login and the client of @request from its headers. This blocks if the credentials are
 * not in the cache. The caller must call http_login_end, even after an error. */
enum pyr_err http_login_begin(struct http_logins *logins,
                              struct http_request *request,
                              struct pyr_error *reterr);

/** Ask the cluster whether the login of @request is still valid, and what it may do. Return
 * PYR_ERR_DENIED unless @needed is 0, or its user may perform that operation on the cluster. */
enum pyr_err http_login_check(struct http_logins *logins,
                              struct http_request *request,
                              enum acl_operation needed,
                              struct pyr_error *reterr);

/** If the status of @request, which has failed with @error, is a refusal, audit it. */
void http_login_audit(const struct http_logins *logins,
                      const struct http_request *request,
                      const struct pyr_error *error);

/** Release the login of @request, if it has one. Its client must no longer be in use. */
void http_login_end(struct http_logins *logins, struct http_request *request);
