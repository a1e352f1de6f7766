/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller operation that changes users, quotas and ACLs (security/access.h).
 */
#pragma once

#include "metadata/topics.h"
#include "security/access.h"

/** Store or delete all of the @changes atomically, in order. A retry of the request @id changes
 * nothing, so it cannot undo a later request. Fails with PYR_ERR_INVALID or PYR_ERR_TOO_LARGE. */
enum pyr_err cluster_access_alter(const struct controller_ctx *ctx,
                                  const struct request_id *id,
                                  struct access_table changes,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr);
