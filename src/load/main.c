/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-load: generates load on a log, measures it, and verifies that acknowledged records were
 * kept. It uses an embedded store only through the public API.
 */
#include "cli/common/completion.h"
#include "load/report_files.h"
#include "load/run.h"

static enum pyr_err run_mode(struct cli_session *session, struct pyr_error *reterr)
{
    struct load_options *options = session->options;
    struct profile_storage storage;
    options->profile = session->args.common.profile;
    options->words = (const char *const *)session->argv - 1; /* Include the program's name. */
    TRY(load_options_resolve(options, &storage, reterr));
    TRY(load_options_validate(options, &session->args, reterr));
    if (options->is_compare) {
        return results_compare(session, reterr);
    }
    if (options->tune != LOAD_GOAL_NONE) {
        return load_tune(session, reterr);
    }
    if (options->is_suite) {
        return load_suite(session, reterr);
    }
    if (options->is_demo) {
        return load_demo(session, reterr);
    }
    if (options->verify_against) {
        return load_verify_against(session, reterr);
    }
    return load_run(session, reterr);
}

int main(int argc, char **argv)
{
    struct args_command command = load_command;
    command.run = run_mode;
    if (completion_print_if_requested(&command, argc, argv)) {
        return args_finish(&command, 0);
    }
    return cli_run(&command, argc - 1, argv + 1);
}
