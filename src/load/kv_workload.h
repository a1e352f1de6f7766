/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-load --table: runs a YCSB-style workload against an embedded or served table.
 */
#ifndef LOAD_KV_WORKLOAD_H
#define LOAD_KV_WORKLOAD_H

#include "load/options.h"

/** Fill the table with --keys keys, run the workload, print the results, and return the exit
 * status. */
int load_table(const struct load_options *options);

#endif /* LOAD_KV_WORKLOAD_H */
