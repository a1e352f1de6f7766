/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-load: generates load on a log, measures it, and verifies that acknowledged records were
 * kept. It uses an embedded store only through the public API.
 */
#include "base/assert.h"
#include "cli/common/completion.h"
#include "load/kv_workload.h"
#include "load/report_files.h"
#include "load/run.h"

int main(int argc, char **argv)
{
    const struct args_command *command = load_command();
    struct load_options options = {.dir = NULL};
    struct profile_storage storage;
    struct args_found found;
    struct pyr_error error;
    ASSERT(argc > 0);

    if (completion_print_if_requested(command, argc, argv)) {
        return args_finish(command, 0);
    }
    int status = args_parse_or_help(command, argc - 1, argv + 1, &options, &found);
    if (status >= 0) {
        return status;
    }
    options.profile = found.common.profile;
    if (load_options_resolve(&options, &storage, &error) != PYR_OK ||
        load_options_validate(&options, &found, &error) != PYR_OK) {
        return args_fail(command, &error);
    }
    options.words = (const char *const *)argv;
    options.word_count = argc;
    status = options.is_compare       ? results_compare(&options)
             : options.table > 0      ? load_table(&options)
             : options.is_demo        ? load_demo(&options)
             : options.verify_against ? load_verify_against(&options)
                                      : load_run(&options);
    return args_finish(command, status);
}
