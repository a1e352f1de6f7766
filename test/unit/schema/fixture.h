/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compiles, compares and uses schemas. In all texts, ' stands for ".
 */
#pragma once

#include "lib/io_case.h"
#include "schema/codec/codec.h"
#include "schema/parse/check.h"

struct fixture {
    struct region region;
    struct outbuf result;
    struct bytes stored; /* The layout of the last schema, as it is stored. */
    struct layout layout;
    struct pyr_error error;
};

/* Whether `reader` can read the data of `writer`. */
struct verdict {
    const char *writer;
    const char *reader;
    const char *problem; /* A part of the message, or NULL if they are compatible. */
};

/* A value, and its encoding. */
struct sample {
    const char *schema;
    const char *json;
    const char *hex;     /* NULL if `json` must be refused. */
    const char *decoded; /* If it differs from `json`; for a refusal, a part of the message. */
};

/** Return a fixture. The caller must call fixture_close. */
struct fixture fixture_open(void);

/** Free @fixture. */
void fixture_close(struct fixture *fixture);

/** Compile @schema into the layout of @fixture, and return the outcome. */
enum pyr_err fixture_compile(struct fixture *fixture,
                             enum schema_format format,
                             const char *schema);

/** Check the @count @verdicts. */
void check_verdicts(enum schema_format format, const struct verdict *verdicts, size_t count);

/** Check that the @count @samples encode and decode as they say, and that no part of one decodes to
 * the same JSON. */
void check_samples(enum schema_format format, const struct sample *samples, size_t count);
