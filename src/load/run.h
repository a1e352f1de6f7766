/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The top-level flows of pyralog-load. They run on the main thread.
 */
#pragma once

#include "load/stats.h"

/** Run the workload, report the results, and verify if requested. */
MUST_CHECK enum pyr_err load_run(struct cli_session *session, struct pyr_error *reterr);

/** Check that the store or cluster still holds the records listed in an earlier run's file of
 * acknowledgements. */
MUST_CHECK enum pyr_err load_verify_against(struct cli_session *session, struct pyr_error *reterr);

/** Run the crash demo: append in a child process, kill it, recover and verify. */
MUST_CHECK enum pyr_err load_demo(struct cli_session *session, struct pyr_error *reterr);

/** Search for a better node configuration, and write it to --output. */
MUST_CHECK enum pyr_err load_tune(struct cli_session *session, struct pyr_error *reterr);
