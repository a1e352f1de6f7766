/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The random table workload that the cluster simulator and the chaos test share.
 *
 * Key k of group g is "{g}k", so that a group stays in one partition. The last key of a group is a
 * counter. The value of any other key holds its number from the history, the two bytes that
 * WORKLOAD_INDEXES covers, and padding that depends on the number.
 */
#pragma once

#include "base/bytes.h"
#include "base/prng.h"
#include "history/history.h"

enum {
    WORKLOAD_CLIENTS_MAX = 16,
    WORKLOAD_GROUPS_MAX = 10,
    WORKLOAD_COUNTER = HISTORY_KEYS - 1,
    WORKLOAD_PREFIX_BYTES = 3, /* The part of a key that its group shares. */
    WORKLOAD_VALUE_BYTES_MAX = 600,
};

/* The indexed field is the group's number and a byte that changes with the value. */
#define WORKLOAD_INDEX   "group"
#define WORKLOAD_INDEXES WORKLOAD_INDEX ":bytes:8:2"

enum workload_task {
    WORKLOAD_GET,        /* Read the keys of the steps. */
    WORKLOAD_SCAN,       /* Read the whole group by its prefix. */
    WORKLOAD_INDEX_SCAN, /* Read all but the counter through the index. */
    WORKLOAD_WRITE,      /* A write step may follow a step that is its condition. */
    WORKLOAD_ADD,
    WORKLOAD_TXN_GET, /* Read as in WORKLOAD_GET, and commit the write steps that follow. */
    WORKLOAD_TXN_SCAN,
};

struct workload_client {
    uint32_t number;
    uint32_t group_count;
    struct prng prng;
    int64_t value_count;
    struct history_step seen[WORKLOAD_GROUPS_MAX][HISTORY_KEYS]; /* For conditions. */
};

/** Draw the next task of @client and its operation. The caller fills in the times, the outcome and
 * the results of the reads. */
enum workload_task workload_draw(struct workload_client *client, struct history_op *ret_op);

/** Set @ret_op to a read of the first @key_count keys of @group. */
void workload_read_group(uint32_t client,
                         uint32_t group,
                         uint32_t key_count,
                         struct history_op *ret_op);

/** Remember the values in the completed @op, for later conditions. */
void workload_remember(struct workload_client *client, const struct history_op *op);

/** Give the writes of @op the versions from @first up to @end, if each write got one. */
void workload_set_versions(struct history_op *op, int64_t first, int64_t end);

/** Return the name of @key in @group. The memory is static. */
struct bytes workload_key(uint32_t group, uint32_t key);

/** Find the group and key of @name. Returns false if it is not a key of the workload. */
bool workload_parse_key(struct bytes name, uint32_t *ret_group, uint32_t *ret_key);

/** Encode the value of @step in @memory, of WORKLOAD_VALUE_BYTES_MAX. A delete has NULL data. */
struct bytes workload_value(uint32_t group, const struct history_step *step, uint8_t *memory);

/** Store @value and @version in @step. NULL data gives 0, and a damaged value gives -1, which the
 * checks reject. */
void workload_set_value(uint32_t group,
                        struct history_step *step,
                        struct bytes value,
                        int64_t version);

/** Store an entry of a scan in the read step of @op for the key @name. Returns false if there is no
 * such step, or if the scan has returned that key before. */
bool workload_set_entry(struct history_op *op,
                        struct bytes name,
                        struct bytes value,
                        int64_t version);
