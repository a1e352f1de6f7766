/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/parse/compare.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"

/* Another pair, or else a refusal. */
struct requirement {
    struct pair *pair;
    struct bytes step;
    const char *rule;
    const char *problem;
    struct requirement *next;
};

static const char *keep_text(struct region *region, const char *text)
{
    return (const char *)region_copy(region,
                                     (struct bytes){(const uint8_t *)text, strlen(text) + 1})
        .data;
}

/* -- Building the graph -- */

/* Return the pair with @key, and add it if it is new. Returns NULL if the region is full. */
static struct pair *find_pair(struct comparison *comparison, struct pair_key key)
{
    uint64_t hash = ((uintptr_t)key.reader * 31) + (uintptr_t)key.writer + key.variant;
    struct pair **link =
        &comparison->buckets[(hash * UINT64_C(0x9e3779b97f4a7c15) >> 32) % COMPARISON_BUCKETS];

    while (*link && ((*link)->key.reader != key.reader || (*link)->key.writer != key.writer ||
                     (*link)->key.variant != key.variant)) {
        link = &(*link)->bucket_next;
    }
    struct pair *pair = *link;
    if (pair) {
        return pair;
    }
    pair = *link = region_alloc(comparison->region, 1, sizeof *pair);
    if (pair) {
        *pair = (struct pair){.key = key, .previous = comparison->last};
        *(comparison->last ? &comparison->last->next : &comparison->current) = pair;
        comparison->last = pair;
    }
    return pair;
}

static void add_requirement(struct comparison *comparison, struct requirement wanted)
{
    ASSERT(comparison->current); /* Only the rules of a pair add requirements. */

    struct pair *pair = comparison->current;
    struct requirement *requirement = region_alloc(comparison->region, 1, sizeof *requirement);

    if (requirement) {
        *requirement = wanted;
        *(pair->requirements ? &pair->last_requirement->next : &pair->requirements) = requirement;
        pair->last_requirement = requirement;
    }
}

void comparison_require(struct comparison *comparison, struct pair_key key, struct bytes step)
{
    add_requirement(comparison,
                    (struct requirement){.pair = find_pair(comparison, key), .step = step});
}

void comparison_refuse(struct comparison *comparison,
                       const char *rule,
                       struct bytes step,
                       const char *format,
                       ...)
{
    char problem[PYR_ERROR_MESSAGE_MAX];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(problem, sizeof problem, format, arguments);
    va_end(arguments);
    add_requirement(comparison,
                    (struct requirement){.step = step,
                                         .rule = rule,
                                         .problem = keep_text(comparison->region, problem)});
}

/* -- Deciding -- */

static bool is_unmet(const struct requirement *requirement)
{
    return !requirement->pair || requirement->pair->has_failed;
}

static bool must_fail(const struct pair *pair)
{
    for (const struct requirement *one = pair->requirements; one; one = one->next) {
        if (is_unmet(one) != pair->needs_any) {
            return !pair->needs_any;
        }
    }
    return pair->needs_any;
}

/* A pair mostly depends on later ones, so a backward pass settles all but the cycles. */
static void spread_failures(struct comparison *comparison)
{
    for (bool has_changed = true; has_changed;) {
        has_changed = false;
        for (struct pair *pair = comparison->last; pair; pair = pair->previous) {
            bool fails_now = !pair->has_failed && must_fail(pair);
            pair->has_failed |= fails_now;
            has_changed |= fails_now;
        }
    }
}

/* -- Reporting -- */

static const char *extend_path(struct region *region, const char *path, struct bytes step)
{
    char data[PYR_ERROR_MESSAGE_MAX / 2];
    struct strbuf text = strbuf_of(data, sizeof data);

    strbuf_put(&text, path);
    strbuf_put(&text, text.count > 0 && step.count > 0 && step.data[0] != '[' ? "." : "");
    strbuf_put_printable(&text, step);
    return keep_text(region, data);
}

/* Return the only requirement to report of the failed @pair, or NULL to report all. */
static const struct requirement *explanation_of(const struct pair *pair)
{
    const struct requirement *chosen = pair->needs_any ? pair->requirements : nullptr;

    for (const struct requirement *one = chosen; one; one = one->next) {
        chosen = one->pair ? chosen : one;
    }
    return chosen;
}

/* Report the refusals of the failed @pair, and queue the pairs that made it fail after *@last. */
static void report_pair(struct comparison *comparison, const struct pair *pair, struct pair **last)
{
    const struct requirement *only = explanation_of(pair);
    char message[2 * PYR_ERROR_MESSAGE_MAX];
    ASSERT(pair->has_failed);

    for (const struct requirement *one = pair->requirements; one; one = one->next) {
        if (!is_unmet(one) || (only && one != only) || (one->pair && one->pair->path)) {
            continue;
        }
        const char *path = extend_path(comparison->region, pair->path, one->step);
        if (one->pair) {
            one->pair->path = path;
            *last = (*last)->report_next = one->pair;
        } else if (comparison->message_count < COMPARISON_MESSAGES_MAX) {
            (void)snprintf(message, sizeof message, "%s%s%s%s (%s)", path[0] ? "'" : "", path,
                           path[0] ? "': " : "", one->problem, one->rule);
            comparison->messages[comparison->message_count++] =
                keep_text(comparison->region, message);
        }
    }
}

static void report_failure(struct comparison *comparison, struct pair *root)
{
    struct pair *last = root;

    root->path = "";
    for (const struct pair *pair = root; pair; pair = pair->report_next) {
        report_pair(comparison, pair, &last);
    }
    if (comparison->message_count == 0) { /* The first alternatives have led in a circle. */
        comparison->messages[comparison->message_count++] =
            "a recursive type has changed (TYPE_MISMATCH)";
    }
}

void comparison_run(struct comparison *comparison,
                    struct definition *reader,
                    struct definition *writer)
{
    static void (*const rules[SCHEMA_FORMAT_COUNT])(struct comparison *) = {
        [SCHEMA_AVRO] = avro_compare,
        [SCHEMA_PROTOBUF] = protobuf_compare,
        [SCHEMA_JSON] = json_schema_compare};
    const struct pair_key roots[SCHEMA_FORMAT_COUNT] = {
        [SCHEMA_AVRO] = {reader->layout.root, writer->layout.root, 0},
        [SCHEMA_PROTOBUF] = {&reader->layout, &writer->layout, 0},
        [SCHEMA_JSON] = {reader->tree, writer->tree, 0}};
    struct region *region = comparison->region;
    enum schema_format format = reader->layout.format;
    ASSERT(format == writer->layout.format);

    comparison->buckets = region_alloc(region, COMPARISON_BUCKETS, sizeof(struct pair *));
    struct pair *root = comparison->buckets ? find_pair(comparison, roots[format]) : nullptr;
    while (comparison->current && !region->has_failed) {
        rules[format](comparison);
        comparison->current = comparison->current->next;
    }
    spread_failures(comparison);
    if (root && root->has_failed && !region->has_failed) {
        report_failure(comparison, root);
    }
}
