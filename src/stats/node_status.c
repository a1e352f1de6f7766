/* SPDX-License-Identifier: Apache-2.0 */
#include "stats/node_status.h"

const char *const reported_role_names[] = {"follower", "candidate", "leader", "stopped"};

/* clang-format off */
#define MEMBER(tag, member) offsetof(struct tag, member), sizeof(((struct tag *)0)->member)

#define REPORT_OBJECT(object) const struct reported_field reported_##object##_fields[] = {
#define REPORT_FIELD(object, type, member, key, merge) \
    {key, MEMBER(reported_##object, member), REPORTED_##type, REPORTED_##merge},
#define REPORT_TEXT(object, bytes, member, key) REPORT_FIELD(object, TEXT, member, key, LAST)
#define REPORT_END {0}};
#include "stats/node_status.def"
/* clang-format on */

const struct reported_field reported_request_fields[] = {
    {"done", MEMBER(stats_requests, done_count), REPORTED_U64, REPORTED_SUM},
    {"failed", MEMBER(stats_requests, failed_count), REPORTED_U64, REPORTED_SUM},
    {"records", MEMBER(stats_requests, records), REPORTED_U64, REPORTED_SUM},
    {"bytes", MEMBER(stats_requests, bytes), REPORTED_U64, REPORTED_SUM},
    {"latency_ns", MEMBER(stats_requests, latency_ns), REPORTED_HISTOGRAM, REPORTED_SUM},
    {0},
};

enum { BUCKET_BITS = 4 }; /* Significant bits kept in a histogram bucket's upper bound. */

/* Return the upper bound of the bucket that contains @ns. */
static uint64_t bucket_last(uint64_t ns)
{
    uint32_t shift = 0;
    while (ns >> shift >> BUCKET_BITS > 0) {
        shift++;
    }
    return (((ns >> shift) + 1) << shift) - 1;
}

void reported_put_histogram(struct json *json, const char *name, const struct histogram *times)
{
    struct histogram_bucket fine;
    size_t cursor = 0;
    json_begin_object(json, name);
    json_put_uint(json, "count", times->count);
    json_put_uint(json, "sum", times->sum);
    json_begin_array(json, "buckets");
    for (bool has_more = histogram_next(times, &cursor, &fine); has_more;) {
        uint64_t last = bucket_last(fine.first);
        uint64_t count = 0;
        while (has_more && fine.first <= last) {
            count += fine.count;
            has_more = histogram_next(times, &cursor, &fine);
        }
        json_begin_array(json, NULL);
        json_put_uint(json, NULL, last);
        json_put_uint(json, NULL, count);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

uint64_t reported_get(const struct reported_field *field, const void *object)
{
    const void *member = (const char *)object + field->offset;
    if (field->bytes == sizeof(bool)) {
        return *(const bool *)member;
    }
    return field->bytes == sizeof(uint32_t) ? *(const uint32_t *)member : *(const uint64_t *)member;
}

void reported_put(struct json *json, const struct reported_field *fields, const void *object)
{
    for (const struct reported_field *field = fields; field->key; field++) {
        const void *member = (const char *)object + field->offset;
        if (field->type == REPORTED_HISTOGRAM) {
            reported_put_histogram(json, field->key, member);
        } else if (field->type == REPORTED_TEXT) {
            json_put_text(json, field->key, member);
        } else if (field->type == REPORTED_ROLE) {
            json_put_text(json, field->key, reported_role_names[reported_get(field, object)]);
        } else if (field->type == REPORTED_BOOL) {
            json_put_bool(json, field->key, reported_get(field, object));
        } else if (field->type != REPORTED_BIT || reported_get(field, object)) {
            json_put_uint(json, field->key, reported_get(field, object));
        }
    }
}
