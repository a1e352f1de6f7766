/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log verify DIR OTHER`, built on admin/inspect/compare.h.
 */
#pragma once

#include "cli/common/session.h"

/** Compare the data directories in the two operands, and print their differences and damage. */
enum pyr_err log_compare_run(struct cli_session *session, struct pyr_error *reterr);
