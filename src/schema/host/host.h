/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of the schema registry that runs on the shards. It only reads the registry's table,
 * and never looks into a schema.
 *
 * Invariants:
 *   REG-2  a topic that requires a schema refuses a record only after a read of the registry that
 *          began after the record arrived, and appends none whose id the subject never had
 *   REG-3  a record with an id that its partition's leader knows waits for at most one failed read
 */
#pragma once

#include "node/internal.h"
#include "schema/codec/keys.h"

extern const struct feature schema_feature;

/* -- scan.c -- */

/* A read of all keys with a prefix. Set the first three fields, and zero the rest. */
struct registry_scan {
    struct registry_key prefix;
    uint32_t timeout_ms; /* For each page. */
    /* Receives each entry, which is valid only during the call. */
    void (*visit)(struct task *task, struct bytes key, struct bytes value);
    struct pyr_error error; /* The result. A cluster without a registry has no keys. */
};

/** Advance @scan in a step of @task. Returns TASK_NEXT when it has ended, well or not. */
enum task_result registry_scan_step(struct task *task, struct registry_scan *scan);

/* -- lookup.c -- */

/* The feature's state for a shard. */
struct schema_lookups {
    struct op_queue queue;
    struct task *task; /* Serves the queue, or NULL if it is empty. */
};

/** Run OP_SCHEMA_LOOKUP. */
void schema_lookup_start(struct broker_shard *broker, struct op *op);

/** Run OP_SCHEMA_ACCESS. */
void schema_access_start(struct broker_shard *broker, struct op *op);

/* -- validation.c -- */

enum { SUBJECT_OF_KEYS, SUBJECT_OF_VALUES, SUBJECT_COUNT };

/* The schemas of a subject. One allocation holds both arrays of `set`. */
struct subject_ids {
    struct schema_set set;
    size_t capacity; /* Of each array. */
};

/* The state of a partition whose topic requires a schema, or once did. */
struct schema_validation {
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    bool is_enabled; /* The topic requires a schema now. */
    bool is_required[SUBJECT_COUNT];
    uint64_t account; /* That of the topic's owner, who pays for the sets. */
    struct subject_ids subjects[SUBJECT_COUNT]; /* As of the last read that succeeded. */

    struct task *task;       /* Reads the registry, or NULL. */
    uint32_t started_count;  /* Reads are numbered from 1. */
    uint32_t finished_count; /* The number of the last read that has ended. */
    uint64_t finished_ns;
    struct pyr_error error; /* Its result. */
};

/** Start or stop validating the writes to @hosted, as the settings of its @topic say. */
enum pyr_err schema_validation_configure(struct hosted_partition *hosted,
                                         const struct cluster_topic *topic,
                                         struct pyr_error *reterr);

/** The feature's `check_write` hook: refuse a write that has a record without a registered schema.
 * @state is a struct schema_partition. */
enum status schema_validation_check(struct hosted_partition *hosted,
                                    void *state,
                                    struct produce_op *produce,
                                    struct pyr_error *reterr);

/** Free what @validation points to. */
void schema_validation_close(struct io *io, struct schema_validation *validation);

/* -- charges.c -- */

struct table_host;

/* What a replica of the registry has charged. */
struct registry_totals {
    struct owner_charge *items; /* Sorted by account. */
    size_t count;
    int64_t version; /* The table's published version when they were read. */
};

/** Bring @charged up to date with the table of @hosted. Return false if memory runs out. */
bool registry_totals_update(struct hosted_partition *hosted, struct registry_totals *charged);

/** Release the charges of @totals, and zero it. */
void registry_totals_release(struct io *io, struct registry_totals *totals);

/** The `admit_change` of the registry's table. PYR_ERR_OUT_OF_RANGE: the account is full. */
enum pyr_err registry_admit_change(struct table_host *table,
                                   const struct wire_table_change *change,
                                   struct pyr_error *reterr);

/* The feature's state for a partition. */
struct schema_partition {
    struct schema_validation validation;
    bool is_registry;
    struct registry_totals totals;
};
