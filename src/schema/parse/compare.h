/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether one schema, the reader, can read all data of another, the writer.
 *
 * The rules of a format look at one pair of types at a time. They either refuse it, or say which
 * other pairs it depends on: all of them, or any one. Types can be recursive, so the pairs form a
 * graph with cycles. A pair is compatible unless a refusal can be reached from it in a way that no
 * alternative avoids.
 */
#pragma once

#include "schema/parse/definition.h"

enum { COMPARISON_BUCKETS = 4096, COMPARISON_MESSAGES_MAX = 10 };

struct pair_key {
    const void *reader;
    const void *writer;
    uint32_t variant; /* Lets the rules divide one comparison into several. */
};

struct pair {
    struct pair_key key;
    bool needs_any; /* Set by the rules: one of its requirements is enough. */
    bool has_failed;
    const char *path; /* Set once the report has reached the pair. */
    struct requirement *requirements;
    struct requirement *last_requirement;
    struct pair *next;
    struct pair *previous;
    struct pair *bucket_next;
    struct pair *report_next;
};

/* Set the first three fields, and zero the rest. */
struct comparison {
    struct region *region;
    const char *reader_name; /* For messages, such as "the new schema" and "version 3". */
    const char *writer_name;

    struct pair *current; /* The pair that the rules are looking at. */
    struct pair *last;
    struct pair **buckets;
    const char *messages[COMPARISON_MESSAGES_MAX]; /* The first reasons for an incompatibility. */
    size_t message_count;
};

/** Compare two parsed schemas of one format, and set the messages of @comparison. The result is
 * meaningless if its region has failed. */
void comparison_run(struct comparison *comparison,
                    struct definition *reader,
                    struct definition *writer);

/* -- For the rules. @step is what the path of the field gains, and may be empty. -- */

/** Make the current pair depend on the pair @key. */
void comparison_require(struct comparison *comparison, struct pair_key key, struct bytes step);

/** Refuse the current pair because of @rule. If it `needs_any`, this only explains its failure, and
 * a pair without such an explanation uses that of its first alternative. */
void comparison_refuse(struct comparison *comparison,
                       const char *rule,
                       struct bytes step,
                       const char *format,
                       ...) ERR_PRINTF(4, 5);

/** Apply Avro's rules to the current pair of struct layout_type. */
void avro_compare(struct comparison *comparison);

/** Apply Protobuf's rules to the current pair of struct layout. */
void protobuf_compare(struct comparison *comparison);

/** Apply the rules of JSON Schema to the current pair of struct json_node. */
void json_schema_compare(struct comparison *comparison);
