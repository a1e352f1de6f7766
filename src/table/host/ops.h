/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations on served tables. Only the native protocol offers them, so their arguments
 * and results are the structs of its messages, which wire/messages.def documents. See service.h for
 * the life cycle of an operation.
 */
#pragma once

#include "node/service/partition_ops.h"
#include "wire/messages.h"

/* A result ends once it has this many values that must be read from the log. */
#define TABLE_LOADS_MAX 256

/* The values that a read has yet to get from the log; see evicted_values.c. */
struct table_loads {
    struct kv_value_read *items;
    uint32_t count;
};

/* OP_TABLE_READ, OP_TABLE_SCAN and OP_TABLE_STAT. */
struct table_read_op {
    struct op op;
    /* As in struct message_op. All three requests start like `args.table_read`, with a query, whose
     * label must stay valid until service_release. */
    union wire_any args;
    union wire_any result;

    size_t bytes; /* The size of the keys and values in the result. */

    /* Private to the service. */
    struct read_check check;
    int64_t committed;           /* The raw commit offset when the consistency level was met. */
    struct fetch_result *charge; /* Counts a large result against the fetch memory. */
    struct table_loads *loads;   /* NULL if all values are in memory. */
};

/* OP_TABLE_WRITE. It waits in the same queues as a produce, and returns the same receipt. */
struct table_write_op {
    struct produce_op produce;
    struct wire_table_write args;

    /* Results. */
    int32_t sequence_next;
    bool is_final; /* `sequence_next` is set. */
    int64_t sum;

    /* Private to the service: the result to report once the write's rejection has committed. */
    enum status verdict;
};
