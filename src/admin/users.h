/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Manages the users of a cluster, and describes them and their ACLs as JSON. A user is a set of
 * access entries (security/access.h). Quotas and ACLs are changed with client_access_alter.
 */
#pragma once

#include <stdio.h>

#include "base/json.h"
#include "client/admin/access.h"
#include "security/credential.h"

/** Read the cluster's credentials, quotas and ACLs, without any secrets. @ret_table points into
 * @ret_call, which the caller must release, even after an error. */
enum pyr_err users_read(struct client *client,
                        struct client_call *ret_call,
                        struct access_table *ret_table,
                        struct pyr_error *reterr);

/** Return whether @table has a credential of @type for @user. @name is the name of a token, or ""
 * for a password. */
bool users_have_credential(struct access_table table,
                           const char *user,
                           enum credential_type type,
                           const char *name);

/** Store @password for SCRAM-SHA-256 and SCRAM-SHA-512, whether or not @user has one already. */
enum pyr_err users_set_password(struct client *client,
                                const char *user,
                                const char *password,
                                struct pyr_error *reterr);

/** Generate a token called @name for @user, and store its hash in the cluster. Returns
 * PYR_ERR_EXISTS if the user already has a token with that name. */
enum pyr_err users_create_token(struct client *client,
                                const char *user,
                                const char *name,
                                char ret_token[SECRET_BYTES_MAX],
                                struct pyr_error *reterr);

/** Delete the token of @user called @token_name or, if that is NULL, all credentials, quotas and
 * ACLs of @user. Returns PYR_ERR_NOT_FOUND if there is nothing to delete. */
enum pyr_err users_delete(struct client *client,
                          const char *user,
                          const char *token_name,
                          struct pyr_error *reterr);

/** Write the JSON array "users". Each element has a user's credential names, quotas and number of
 * ACLs. Then write the array "client_quotas", with the quotas of client ids and addresses. */
void users_put_json(struct json *json, struct access_table table);

/** List the ACLs in @table as the array "acls" of @json or, if that is NULL, as text in @out. */
void acls_list(FILE *out, struct json *json, struct access_table table);
