/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The top-level flows of pyralog-load. They run on the main thread.
 */
#pragma once

#include "load/stats.h"

/** Run the workload, report the results, and verify if requested. */
enum pyr_err load_run(struct cli_session *session, struct pyr_error *reterr);

/* The main figures of a run. */
struct load_summary {
    struct target_description description;
    double records_per_second;
    uint64_t p50_ns;
    uint64_t p99_ns;
};

/** Run the log workload of @options and write its --report files, but print no results. A signal on
 * @signal_fd is an error. */
enum pyr_err load_measure(const struct load_options *options,
                          int signal_fd,
                          struct load_summary *ret_summary,
                          struct pyr_error *reterr);

/** Run the five standard workloads, and print their figures beside the reference figures. */
enum pyr_err load_suite(struct cli_session *session, struct pyr_error *reterr);

/** Check that the store or cluster still holds the records listed in an earlier run's file of
 * acknowledgements. */
enum pyr_err load_verify_against(struct cli_session *session, struct pyr_error *reterr);

/** Run the crash demo: append in a child process, kill it, recover and verify. */
enum pyr_err load_demo(struct cli_session *session, struct pyr_error *reterr);

/** Search for a better node configuration, and write it to --output. */
enum pyr_err load_tune(struct cli_session *session, struct pyr_error *reterr);
