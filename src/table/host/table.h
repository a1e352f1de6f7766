/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A served table: the key-value engine (kv/engine.h) of one replica of a compacted partition.
 *
 * Every replica applies the committed batches of its log and publishes them to readers. Before the
 * leader evaluates a write, it also applies its uncommitted batches, including those of ordinary
 * producers, so that conditions see the whole log:
 *
 *     log start                  published = commit offset          applied = log end
 *        |------- visible to reads -------|---- visible only to conditions ----|
 *
 * The records of a Kafka transaction take effect at its commit marker (kv/pending.h).
 *
 * A table is derived from its log, so a replica can always rebuild it. read.c serves reads
 * and write.c serves writes. See docs/internals/served-tables.md.
 *
 * Invariants:
 *   TBL-1  a read of a served table sees whole committed batches, and never a part of the log that
 *          only makes sense together with later batches because it has been compacted
 *   TBL-2  a replica discards the uncommitted changes in its table before it publishes anything
 *          that another leader has committed
 *   TBL-3  each write to a served table uses up a producer sequence number in the log, even if it
 *          changes nothing, so at most one of its attempts is evaluated with effect
 *   TBL-4  a pinned read of a served table returns what the table held at the pinned version, or
 *          fails
 *   TBL-6  an engine has one user: either its table, or the task that loads a snapshot into it. A
 *          task that saves or changes an engine ends before the engine is destroyed
 *
 * Threads: the shard's thread only.
 */
#pragma once

#include "io/budget.h"
#include "kv/pending.h"
#include "kv/values.h"
#include "node/shard/applier.h"
#include "record/table_indexes.h"
#include "table/host/feature.h"
#include "table/host/ops.h"
#include "table/memory.h"

enum { TABLE_DELETIONS_MAX = 256, TABLE_DELETION_KEY_BYTES = 55 };

/* The topic configurations of a served table. */
struct table_settings {
    bool is_enabled;
    uint64_t bytes_max; /* 0 if only the node's memory budget limits the table. */
    uint64_t account;   /* That of the topic's owner. */
    char indexes[TABLE_INDEXES_BYTES_MAX + 1];
};

struct table_deletion {
    int64_t version_end; /* The version after that of the tombstone. */
    uint8_t key_bytes;
    uint8_t key[TABLE_DELETION_KEY_BYTES];
};

/* A ring that has all deletions from `version_first` up to `version_end`; see pinned_reads.c. */
struct table_deletions {
    int64_t version_first;
    int64_t version_end;
    uint64_t count;
    struct table_deletion items[TABLE_DELETIONS_MAX];
};

/* The state of a table's engine.
 *
 *     NEW -> LOADING -> RUNNING <-> OUTDATED
 *
 * NEW goes straight to RUNNING if the log is empty, and LOADING goes to OUTDATED if there is no
 * usable snapshot. */
enum table_state {
    TABLE_NEW,     /* The table has not had an engine yet. */
    TABLE_LOADING, /* A task has the engine, and fills it from the snapshot. */
    TABLE_RUNNING, /* The engine follows the log. */
    /* The engine is missing or has other indexes than the topic, and must be built from the log. */
    TABLE_OUTDATED,
};

/* The value of `readable_from` until the replica has caught up with a leader. No offset reaches
 * it. */
#define TABLE_NOT_READABLE INT64_MAX

/* The feature's state for a partition. It exists while the topic is a table, and then until the
 * last waiting read has failed. */
struct table_host {
    struct hosted_partition *hosted;
    struct table_settings settings;
    enum table_state state;
    struct kv_engine engine; /* Always exists in TABLE_RUNNING. Otherwise `table` may be NULL. */
    struct kv_reader_slot *slot; /* For scans. */
    struct table_memory memory;
    /* If a feature sets this, the leader rejects a write that has a change for which it fails. */
    enum pyr_err (*admit_change)(struct table_host *table,
                                 const struct wire_table_change *change,
                                 struct pyr_error *reterr);
    int64_t unadmitted_end; /* The raw offset at which `memory.is_unadmitted` ends. */
    bool is_marked;         /* The snapshot file says that the table is unadmitted. */
    uint64_t short_share;   /* A share of memory in which the unadmitted table did not fit, or 0. */

    struct applier applier;
    struct table_position applied;
    struct table_position published;
    int32_t tail_epoch;       /* The leader epoch in which uncommitted batches were applied. */
    bool needs_discard;       /* The engine may have changes beyond `applied`. */
    bool needs_prune;         /* The engine may have old versions that no reader needs. */
    struct pyr_error failure; /* Why the last attempt to apply the log failed, if it did. */
    struct table_run *run;    /* The batches after `applied` that are being applied, or NULL. */
    uint64_t turn;            /* The event loop iteration that `work_left` is for. */
    int64_t work_left;        /* How many more entries of the engine may be changed in it. */
    /* A replica with compacted segments may lack live keys until it has applied its log up to this
     * raw offset, so reads wait until then. */
    int64_t readable_from;
    uint64_t installs; /* The replica's count of segment copies when that offset was found. */
    uint64_t loss_generation; /* That of the replica when the engine was created. */
    /* Neither a snapshot nor a compacted log shows when its transactions committed. A table that
     * was built from one is consistent from this raw offset on, and knows which keys have changed
     * only since `history_version`. */
    int64_t consistent_from;
    int64_t history_version;
    int64_t marker_version; /* No marker with a higher version has been applied. */

    bool is_shrinking; /* The engine is evicting values because its memory limit was lowered. */
    struct table_snapshot *snapshot; /* The task that saves or loads, or NULL. */
    int64_t snapshot_version;
    uint64_t snapshot_bytes;
    uint64_t unsaved_bytes; /* Applied since the last snapshot. */

    struct op_queue blocked; /* Writes to keys that an open Kafka transaction has written. */
    bool has_new_marker;     /* A marker was applied since those writes were last retried. */
    struct op_queue reading; /* Reads that wait for their consistency level or version. */
    uint64_t sweep_ns;       /* The leader deletes no expired keys before this time. */
    int64_t retry_raw;       /* A batch that did not fit waits until this offset is published. */
    uint64_t changes_accepted;
    uint64_t changes_rejected;
    struct table_deletions deletions;
};

/* -- table.c -- */

/** Return the table of @hosted, or NULL. */
static inline struct table_host *table_of(const struct hosted_partition *hosted)
{
    return feature_state(hosted, &table_feature);
}

/** Start, change or stop serving @hosted as a table. Can fail with PYR_ERR_NO_MEMORY. */
enum pyr_err table_configure(struct hosted_partition *hosted,
                             const struct table_settings *settings,
                             struct pyr_error *reterr);

/** Free the engine of @table. No request may be waiting for the table. */
void table_close(struct table_host *table);

/** Apply the log, delete expired keys, and serve the waiting reads of @table. This may free it.
 * Return whether to poll again. */
bool table_poll(struct table_host *table);

/** Apply and publish committed batches, as many as one event loop iteration allows. Returns
 * PYR_ERR_BUSY if @hosted is not a table, or else the error that keeps the table from advancing. */
enum pyr_err table_advance(struct hosted_partition *hosted, struct pyr_error *reterr);

/** Apply the whole log on the leader, so that the engine can evaluate a write. Errors: those of
 * table_advance; PYR_ERR_NOT_LEADER; PYR_ERR_BUSY if there is more to apply. */
enum pyr_err table_prepare_write(struct hosted_partition *hosted, struct pyr_error *reterr);

/** Append the valid batch of an ordinary producer, if it fits in the table; see append_fn. */
enum status table_produce(struct hosted_partition *hosted,
                          struct produce_op *produce,
                          struct pyr_error *reterr);

/** End the engine's write, whose records the log has appended as @response describes. */
void table_confirm(struct table_host *table, const struct replica_response *response);

/** Subtract the work of applying a record of @bytes from table->work_left. */
void table_count_work(struct table_host *table, size_t bytes);

/** Say in @reterr that a write must wait for @table, and return PYR_ERR_BUSY. */
enum pyr_err table_fail_busy(const struct table_host *table, struct pyr_error *reterr);

/** Say in @reterr why @hosted is not a table, and return PYR_ERR_BUSY. */
enum pyr_err table_fail_missing(const struct hosted_partition *hosted, struct pyr_error *reterr);

/** Say in @reterr that @table is full and what to do, and return @code. */
enum pyr_err table_fail_full(const struct table_host *table,
                             enum pyr_err code,
                             struct pyr_error *reterr);

/* -- read.c -- */

/** Start OP_TABLE_READ, OP_TABLE_SCAN or OP_TABLE_STAT. */
void table_read_start(struct hosted_partition *hosted, struct op *op);

/** Fail @op, a read whose client has gone, if it is waiting. */
void table_read_cancel(struct hosted_partition *hosted, struct op *op);

/** Serve the waiting reads that are ready. Return whether any still wait. */
bool table_reads_poll(struct table_host *table);

/** Fail the waiting reads of @table with @error. */
void table_reads_fail(struct table_host *table, const struct pyr_error *error);

/* -- pinned_reads.c -- */

/** Note that the engine of @table has been given the record at @version, which has @key. A put with
 * a TTL counts as a deletion, because its entry will vanish without another record. */
void table_note_record(struct table_host *table,
                       int64_t version,
                       struct bytes key,
                       bool is_deletion);

/** If @read is pinned, check the result that it has just read, and shorten a page if that avoids a
 * conflict. Returns PYR_ERR_CONDITION if the result may differ from that at the pinned version. */
enum pyr_err table_check_pinned(const struct table_host *table,
                                struct table_read_op *read,
                                struct pyr_error *reterr);

/* -- evicted_values.c -- */

/** Return a buffer in the results of @read for the value of @entry, which is on disk. The caller
 * must later call table_values_load. */
struct bytes table_value_defer(struct table_read_op *read, const struct kv_entry *entry);

/** Read the deferred values of @read from the log, and then complete the operation. */
void table_values_load(struct hosted_partition *hosted, struct table_read_op *read);

/* -- snapshot.c -- */

/** Start filling the empty engine of @table from its snapshot, and enter TABLE_LOADING. If memory
 * runs out, do nothing. */
void table_snapshot_load(struct table_host *table);

/** Start saving a snapshot of @table if enough has changed since the last one. */
void table_snapshot_save_if_due(struct table_host *table);

/** Return the free disk space without which a snapshot of @table is not saved. */
int64_t table_snapshot_space_bytes(const struct table_host *table);

/** Record on disk whether @table is unadmitted, if that has changed. */
void table_snapshot_update_mark(struct table_host *table);

/** Give up any save or load, so that the engine of @table can be destroyed. */
void table_snapshot_cancel(struct table_host *table);

/* -- write.c -- */

/** Start OP_TABLE_WRITE. */
void table_write_start(struct hosted_partition *hosted, struct op *op);

/** Fail @op, a write whose client has gone, if it waits for a commit or a Kafka transaction. */
void table_write_cancel(struct hosted_partition *hosted, struct op *op);

/** Evaluate the OP_TABLE_WRITE @produce, and append its records or its rejection. If it must wait
 * for a Kafka transaction, set it aside, out of the way of later writes. */
append_fn table_write_append;

/** Return the writes that were set aside to the produce queue, if their wait may be over. Return
 * whether there were any such writes. */
bool table_writes_poll(struct table_host *table);

/** Complete @produce, now that everything that its result depends on is committed. @status is what
 * a produce would have returned. */
void table_write_complete(struct hosted_partition *hosted,
                          struct produce_op *produce,
                          enum status status);

/** If this node leads @table and it is time, append tombstones for some expired keys. */
void table_sweep(struct table_host *table);
