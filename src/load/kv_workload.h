/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-load --table: runs a YCSB-style workload against an embedded or served table.
 */
#ifndef LOAD_KV_WORKLOAD_H
#define LOAD_KV_WORKLOAD_H

#include "load/options.h"

/** Fill the table with --keys keys, run the workload, and print the results. */
MUST_CHECK enum pyr_err load_table(struct cli_session *session, struct pyr_error *reterr);

#endif /* LOAD_KV_WORKLOAD_H */
