/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the replicas in two data directories.
 */
#pragma once

#include <stdbool.h>

#include "admin/inspect/cursor.h"
#include "cli/common/args.h"

/** Compare the two data directories in @paths, and print their differences and their damage. */
MUST_CHECK enum pyr_err log_compare_run(const char *const *paths,
                                        bool is_json,
                                        bool *ret_differ,
                                        struct pyr_error *reterr);

/** Read the logs of the two @cursors again, and compare the newest record of each key. @ret_finding
 * describes one difference, or is empty. Fails if a batch cannot be decoded or memory runs out. */
MUST_CHECK enum pyr_err log_compare_keys(struct cursor *const *cursors,
                                         char *ret_finding,
                                         size_t finding_bytes,
                                         struct pyr_error *reterr);
