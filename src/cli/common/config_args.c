/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/config_args.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "server/process/resources.h"

enum pyr_err config_args_report(const struct args_command *command,
                                const struct config_problems *problems,
                                struct pyr_error *reterr)
{
    size_t kept = config_problems_stored(problems);
    for (size_t index = 0; index < kept; index++) {
        err_fill(reterr, PYR_ERR_INVALID, "%s", problems->list[index].message);
        if (index + 1 == problems->count) {
            return PYR_ERR_INVALID;
        }
        (void)args_fail(command, reterr);
    }
    return err_set(reterr, PYR_ERR_INVALID, "and %zu more", problems->count - kept);
}

enum pyr_err config_args_load(const struct args_command *command,
                              struct config_args args,
                              struct settings **ret_settings,
                              struct pyr_error *reterr)
{
    struct settings *settings = nullptr;
    struct settings_sources sources = {.file = args.file,
                                       .environment = (const char *const *)environ,
                                       .assignments = args.assignments->texts,
                                       .assignment_count = args.assignments->count,
                                       .has_kafka_variables = args.has_kafka_variables};
    enum pyr_err err = settings_load(&sources, &settings, reterr);
    if (err == PYR_OK) {
        *ret_settings = settings;
        return PYR_OK;
    }
    if (settings) {
        err = config_args_report(command, &settings->problems, reterr);
    }
    settings_free(settings);
    return err;
}

void config_args_describe(const struct config *config)
{
    struct settings_notes notes;
    settings_describe(config, &notes);
    (void)printf("%s\n", notes.acknowledgement);
    for (size_t index = 0; index < notes.warning_count; index++) {
        (void)fprintf(stderr, "pyralog: warning: %s\n", notes.warnings[index]);
    }
}
