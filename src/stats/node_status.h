/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The status that a shard reports to clients, as defined by node_status.def.
 *
 * node/service/status.c fills these structs and writes them through their tables. admin/snapshot.c
 * reads the JSON back into the same structs, through the same tables. A member that an older node
 * does not send stays zero.
 */
#pragma once

#include "base/json.h"
#include "base/node_id.h"
#include "stats/snapshot.h"

enum reported_role {
    REPORTED_FOLLOWER,
    REPORTED_CANDIDATE,
    REPORTED_LEADER,
    REPORTED_STOPPED, /* The replica has failed; its node must be restarted. */
};

extern const char *const reported_role_names[REPORTED_STOPPED + 1];

enum reported_type {
    REPORTED_U64,
    REPORTED_I64 = REPORTED_U64, /* No reported number is negative. */
    REPORTED_U32,
    REPORTED_I32 = REPORTED_U32,
    REPORTED_NODE = REPORTED_U32,
    REPORTED_BOOL,
    REPORTED_BIT, /* A bool that is written as 1, or left out. */
    REPORTED_ROLE,
    REPORTED_TEXT,
    REPORTED_HISTOGRAM,
};

enum reported_merge { REPORTED_LAST, REPORTED_SUM, REPORTED_MAX, REPORTED_MIN };

/* A table of fields ends with a zeroed row. */
struct reported_field {
    const char *key;
    size_t offset;
    size_t bytes;
    enum reported_type type;
    enum reported_merge merge;
};

/* clang-format off */
#define REPORT_TYPE_U64  uint64_t
#define REPORT_TYPE_I64  int64_t
#define REPORT_TYPE_U32  uint32_t
#define REPORT_TYPE_I32  int32_t
#define REPORT_TYPE_NODE struct node_id
#define REPORT_TYPE_BOOL bool
#define REPORT_TYPE_BIT  bool
#define REPORT_TYPE_ROLE enum reported_role

#define REPORT_OBJECT(object)                                        \
    extern const struct reported_field reported_##object##_fields[]; \
    struct reported_##object {
#define REPORT_FIELD(object, type, member, key, merge) REPORT_TYPE_##type member;
#define REPORT_TEXT(object, bytes, member, key)        char member[bytes];
#define REPORT_END                                     };
#include "stats/node_status.def"
/* clang-format on */

/* The fields of a struct stats_requests. */
extern const struct reported_field reported_request_fields[];

/** Return the value of @field, a number, flag or role, in the struct @object. */
uint64_t reported_get(const struct reported_field *field, const void *object);

/** Write the @fields of the struct @object into the open JSON object. */
void reported_put(struct json *json, const struct reported_field *fields, const void *object);

/** Write @times. A bucket is [upper bound, count], with eight buckets per power of two. */
void reported_put_histogram(struct json *json, const char *name, const struct histogram *times);
