/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of `pyralog user state` and `pyralog user purge` that concerns the schema registry.
 *
 * The listing reads the registry's table, and is empty for a caller who may not. Deletions use the
 * REST API, which keeps the table consistent.
 */
#pragma once

#include "admin/user_state.h"
#include "cli/common/session.h"

enum user_schemas_action {
    USER_SCHEMAS_LIST,
    USER_SCHEMAS_KEEP,   /* List them as kept. */
    USER_SCHEMAS_DELETE, /* Delete them for good, unless the registry refuses that. */
};

/** Add the versions and subject settings that @account owns to @state, after applying @action. */
enum pyr_err user_schemas_add(struct cli_session *session,
                              uint64_t account,
                              enum user_schemas_action action,
                              struct user_state *state,
                              struct pyr_error *reterr);
