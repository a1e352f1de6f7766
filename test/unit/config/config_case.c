/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements the configuration test fixture.
 */
#include "config/config_case.h"

#include "lib/case.h"

enum { NAME_BYTES_MAX = 8 };

static const struct config_key other_keys[] = {
    {.path = "node.name",
     .type = CONFIG_TYPE_TEXT,
     .offset = offsetof(struct config_other, name),
     .range = {.min = 1, .max = NAME_BYTES_MAX},
     .default_text = "one",
     .help = "A name."},
};

static const struct config_table other_table = {.keys = other_keys, .count = 1};

void config_case_init(struct config_case *at)
{
    at->problems = (struct config_problems){0};
    at->target = config_init(&at->loaded);
}

void config_case_init_other(struct config_case *at)
{
    at->problems = (struct config_problems){0};
    at->target = (struct config_target){.table = &other_table,
                                        .values = &at->other,
                                        .origins = at->other_origins,
                                        .file_name = ""};
    config_defaults(&at->target);
}

void config_case_read_bytes(struct config_case *at, struct bytes input)
{
    config_read(&at->target, "c.json", input, &at->document, &at->problems);
}

void config_case_read(struct config_case *at, const char *text)
{
    config_case_read_bytes(at, bytes_of_text(text));
}

void config_case_check(const struct config_case *at, const char *message)
{
    CHECK_TEXT(at->problems.count > 0 ? at->problems.list[0].message : "none",
               message ? message : "none");
    CHECK_INT(at->problems.count, message ? 1 : 0);
}
