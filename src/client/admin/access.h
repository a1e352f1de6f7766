/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads and changes the users, quotas and ACLs of a cluster (security/access.h). All calls block.
 */
#pragma once

#include "client/client.h"

/** List the users, quotas and ACLs that @request selects. The request goes to the controller,
 * unless it asks only about the caller, which any node can answer. The result is
 * ret_call->response.as.access_response. The caller must release @ret_call, even after an error. */
enum pyr_err client_access_list(struct client *client,
                                struct wire_access_list request,
                                struct client_call *ret_call,
                                struct pyr_error *reterr);

/** Store or delete the @count @entries in order, and wait briefly until every node has the change.
 * Up to WIRE_ACCESS_CHANGES_MAX entries are changed atomically. PYR_ERR_INVALID: an entry fails
 * access_check, and nothing has changed. */
enum pyr_err client_access_alter(struct client *client,
                                 const struct wire_access *entries,
                                 uint32_t count,
                                 struct pyr_error *reterr);
