/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The top-level flows of pyralog-load. They run on the main thread.
 */
#ifndef LOAD_RUN_H
#define LOAD_RUN_H

#include "load/options.h"

/** Run the workload, report the results, and verify if requested. Return the exit status. */
int load_run(const struct load_options *options);

/** Check that the store or cluster still holds the records listed in an earlier run's file of
 * acknowledgements. Return the exit status. */
int load_verify_against(const struct load_options *options);

/** Run the crash demo: append in a child process, kill it, recover and verify. Return the exit
 * status. */
int load_demo(const struct load_options *options);

#endif /* LOAD_RUN_H */
