/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helper program for docgen.py.
 *
 *   config_pages schema | markdown    print the JSON Schema or the Markdown key table
 *   config_pages check FILE...        print the files' errors; exit with 1 if there are any
 *
 * Covers config/docgen.c.
 */
#include <stdio.h>
#include <string.h>

#include "config/docgen.h"
#include "config/read.h"
#include "config/validate.h"

/* Large enough for either output. */
static char buffer[1 << 18];

static struct config_loaded loaded;
static struct config_document document;
static struct config_problems problems;

/* Print the errors in the file @name and return their number. */
static size_t check(const char *name)
{
    FILE *file = fopen(name, "rb");
    if (!file) {
        perror(name);
        return 1;
    }
    size_t count = fread(buffer, 1, sizeof buffer, file);
    (void)fclose(file);
    struct config_target target = config_init(&loaded);
    problems = (struct config_problems){0};
    struct bytes input = {(const uint8_t *)buffer, count};
    config_read(&target, name, input, &document, &problems);
    if (problems.count == 0) {
        config_validate(&target, &problems);
    }
    for (size_t index = 0; index < config_problems_stored(&problems); index++) {
        puts(problems.list[index].message);
    }
    return problems.count;
}

int main(int argc, char **argv)
{
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    if (argc == 2 && strcmp(argv[1], "schema") == 0) {
        config_put_schema(config_table(), &text);
    } else if (argc == 2 && strcmp(argv[1], "markdown") == 0) {
        config_put_markdown(config_table(), &text);
    } else if (argc > 2 && strcmp(argv[1], "check") == 0) {
        size_t found = 0;
        for (int index = 2; index < argc; index++) {
            found += check(argv[index]);
        }
        return found > 0 ? 1 : 0;
    } else {
        fputs("usage: config_pages schema | markdown | check FILE...\n", stderr);
        return 2;
    }
    return fputs(text.data, stdout) < 0 || text.is_truncated ? 1 : 0;
}
