/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fixture for configuration tests: parse a string and check the errors.
 *
 * A second key table has a text key with a small limit.
 */
#pragma once

#include "config/errors.h"
#include "config/keys.h"
#include "config/read.h"

/* Values of the test-only key table. */
struct config_other {
    char name[CONFIG_TEXT_BYTES_MAX];
};

/* Too large for the stack; declare it static. */
struct config_case {
    struct config_loaded loaded;
    struct config_other other;
    struct config_origin other_origins[1];
    struct config_target target;
    struct config_document document;
    struct config_problems problems;
};

/** Initialize with the defaults of the real keys. */
void config_case_init(struct config_case *at);

/** Initialize with the test-only key "node.name" (1 to 8 bytes). */
void config_case_init_other(struct config_case *at);

/** Parse @text as the file "c.json". */
void config_case_read(struct config_case *at, const char *text);

/** Parse @input, which may contain NUL bytes, as the file "c.json". */
void config_case_read_bytes(struct config_case *at, struct bytes input);

/** Check that @message is the only error, or that there is none if it is NULL. */
void config_case_check(const struct config_case *at, const char *message);
