/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/config_args.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "server/resources.h"

static int print_problems(const struct args_command *command, const struct settings *settings)
{
    const struct config_problems *problems = &settings->problems;
    size_t kept = config_problems_stored(problems);
    struct pyr_error error;
    int status = 0;
    ASSERT(kept > 0);
    for (size_t index = 0; index < kept; index++) {
        (void)err_set(&error, PYR_ERR_INVALID, "%s", problems->list[index].message);
        status = args_fail(command, &error);
    }
    if (problems->count > kept) {
        (void)err_set(&error, PYR_ERR_INVALID, "and %zu more", problems->count - kept);
        status = args_fail(command, &error);
    }
    return status;
}

int config_args_load(const struct args_command *command,
                     const char *file,
                     const struct args_list *assignments,
                     struct settings **ret_settings)
{
    struct settings *settings = NULL;
    struct pyr_error error;
    const struct host host = host_detect("");
    char cache[64];
    (void)snprintf(cache, sizeof cache, "storage.cache_config.max_size=%" PRIu64,
                   host_cache_bytes(&host));
    struct settings_sources sources = {.defaults = (const char *const[]){cache, NULL},
                                       .file = file,
                                       .environment = (const char *const *)environ,
                                       .assignments = assignments->texts,
                                       .assignment_count = assignments->count};
    enum pyr_err err = settings_load(&sources, &settings, &error);
    if (err == PYR_OK) {
        *ret_settings = settings;
        return -1;
    }
    int status = settings ? print_problems(command, settings) : args_fail(command, &error);
    settings_free(settings);
    return status;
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
