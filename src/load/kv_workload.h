/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/kv_workload - pyralog-load --table: loading a table in this process with a mix of work.
 *
 * Threads: the one that calls.
 */
#ifndef LOAD_KV_WORKLOAD_H
#define LOAD_KV_WORKLOAD_H

#include "load/options.h"

/** Fill the table that @options name to --keys keys, load it, print what came of it, and return the
 * exit status. */
int load_table(const struct load_options *options);

#endif /* LOAD_KV_WORKLOAD_H */
