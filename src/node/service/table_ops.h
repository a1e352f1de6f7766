/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations on served tables. Only the native protocol offers them, so their arguments
 * and results are the structs of its messages, which wire/messages.def documents. See service.h for
 * the life cycle of an operation.
 */
#ifndef SERVICE_TABLE_OPS_H
#define SERVICE_TABLE_OPS_H

#include "node/service/partition_ops.h"
#include "wire/messages.h"

/* OP_TABLE_READ, OP_TABLE_SCAN and OP_TABLE_STAT. */
struct table_read_op {
    struct op op;

    /* Arguments. The label must stay valid until service_release. */
    union {
        struct wire_table_query query; /* The first member of each of the others. */
        struct wire_table_read read;
        struct wire_table_scan scan;
    } args;

    /* Results, without the fields that struct op has. */
    union {
        struct wire_table_entries entries;
        struct wire_table_stat_response stat;
    } result;

    size_t bytes; /* The size of the keys and values in the result. */

    /* Private to the service. */
    struct read_check check;
    int64_t committed;           /* The raw commit offset when the consistency level was met. */
    struct fetch_result *charge; /* Counts a large result against the fetch memory. */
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

/** Return whether @op is a struct table_read_op. */
static inline bool op_is_table_read(const struct op *op)
{
    return op->kind == OP_TABLE_READ || op->kind == OP_TABLE_SCAN || op->kind == OP_TABLE_STAT;
}

/** Return whether @op is a struct produce_op that appends a client's records. */
static inline bool op_has_records(const struct op *op)
{
    return op->kind == OP_PRODUCE || op->kind == OP_TABLE_WRITE;
}

#endif /* SERVICE_TABLE_OPS_H */
