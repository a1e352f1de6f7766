/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes configuration parsing, validation and printing.
 *
 * There must be no out-of-bounds access. Each error must be one line that starts with a file
 * position, and parsing must be deterministic. The input's last line is also tried as a --set
 * option and as an environment variable.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "config/docgen.h"
#include "config/override.h"
#include "config/read.h"
#include "config/validate.h"
#include "fuzz/fuzz.h"

/* Working memory and results of one parse. */
struct reading {
    struct config_loaded loaded;
    struct config_document document;
    struct config_problems problems;
    char shown[16384];
};

static void problems_check(const struct config_problems *problems, const char *start)
{
    for (size_t index = 0; index < config_problems_stored(problems); index++) {
        const char *message = problems->list[index].message;
        ASSERT(memchr(message, '\0', CONFIG_PROBLEM_BYTES_MAX));
        ASSERT(!strchr(message, '\n'));
        ASSERT(strncmp(message, start, strlen(start)) == 0);
    }
}

/* Apply the last line of @input as a --set option and as an environment variable. */
static void apply_last_line(struct config_target *target,
                            struct bytes input,
                            struct config_problems *problems)
{
    size_t first = input.count;
    while (first > 0 && input.data[first - 1] != '\n') {
        first--;
    }
    static const char prefix[] = "PYRALOG_STORAGE_";
    size_t count = input.count - first;
    char *line = malloc(sizeof prefix + count);
    ASSERT(line);
    memcpy(line, prefix, sizeof prefix - 1);
    if (count > 0) {
        memcpy(line + sizeof prefix - 1, input.data + first, count);
    }
    line[sizeof prefix - 1 + count] = '\0';
    config_override(target, line + sizeof prefix - 1, problems);
    const char *const environment[] = {line, nullptr};
    config_apply_environment(target, environment, problems);
    free(line);
}

static struct reading *reading_new(struct bytes input)
{
    struct reading *reading = calloc(1, sizeof *reading);
    ASSERT(reading);
    struct config_target target = config_init(&reading->loaded);
    config_read(&target, "c.json", input, &reading->document, &reading->problems);
    problems_check(&reading->problems, "c.json:");
    apply_last_line(&target, input, &reading->problems);
    problems_check(&reading->problems, "");
    config_validate(&target, &reading->problems);
    struct strbuf shown = strbuf_of(reading->shown, sizeof reading->shown);
    config_put_values(&target, &shown);
    ASSERT(!shown.is_truncated);
    return reading;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct bytes input = {.data = data, .count = count};
    struct reading *first = reading_new(input);
    struct reading *second = reading_new(input);
    ASSERT(memcmp(&first->problems, &second->problems, sizeof first->problems) == 0);
    ASSERT(strcmp(first->shown, second->shown) == 0);
    free(first);
    free(second);
    return 0;
}
