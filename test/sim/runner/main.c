/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-sim: simulates clusters in virtual time and checks their guarantees.
 */
#include "base/assert.h"
#include "cli/common/completion.h"
#include "sim/runner/run.h"
#include "sim/runner/seed_options.h"

/* Run the seeds that @options select, and return the exit status. */
static int sim_start(const struct args_command *command, struct sim_options *options)
{
    struct world_options world;
    struct pyr_error error;
    enum pyr_err err = sim_options_validate(options, &error);
    if (err == PYR_OK && options->config) {
        err = sim_set_configure(options, options->config, &error);
    }
    if (err == PYR_OK) {
        err = sim_options_validate(options, &error); /* Again, with the values from the file. */
    }
    if (err == PYR_OK) {
        err = sim_set_expand(options, options->seed_first, &world, &error);
    }
    if (err != PYR_OK) {
        return args_fail(command, &error);
    }
    ASSERT(options->seed_first <= options->seed_last);
    int status = options->seed == SIM_UNSET ? sim_run_sweep(command, options)
                                            : sim_run_one(command, options);
    return args_finish(command, status);
}

int main(int argc, char **argv)
{
    struct args_command *command = sim_command_create();
    struct sim_options options = sim_options_unset();
    struct args_found found;
    ASSERT(argc > 0);

    int status = completion_print_if_requested(command, argc, argv)
                     ? args_finish(command, 0)
                     : args_parse_or_help(command, argc - 1, argv + 1, &options, &found);
    if (status < 0) {
        status = sim_start(command, &options);
    }
    sim_command_destroy(command);
    return status;
}
