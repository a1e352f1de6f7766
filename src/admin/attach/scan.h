/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the committed transactions that the object store has only in part, and hides them.
 *
 * Each commit marker names the next tiered partition of its transaction (record/marker.h). If the
 * store lacks the transaction's marker for that partition, the transaction is incomplete. It joins
 * the cut, the set of transactions that the recovery leaves out (admin/txn_cut.h). Batches whose
 * own marker is not in the store are hidden too. The scan covers all tiered topics, so topics that
 * are attached separately get the same cut.
 *
 * Only recent objects are downloaded. A transaction cannot be missing from a partition if it ended
 * before the `stable_ms` in that partition's summary (tier/txn_summary.h).
 *
 * To hide a transaction, the command copies the objects that hold it, and lists it as aborted in
 * the copies. The nodes need no knowledge of this, and all offsets stay as they are.
 */
#pragma once

#include "admin/txn_cut.h"
#include "io/object_store.h"
#include "tier/index.h"
#include "tier/txn_summary.h"

enum { SAVED_PATH_DEPTH_MAX = 64 };

/* A committed transaction in one partition. */
struct saved_txn {
    /* The transaction's marker. If the store lacks it, only the producer id and `first` are set. */
    struct marker marker;
    bool has_marker;
    /* The offset of the transaction's marker or, without one, the end of the uploaded records. */
    struct offset_pair last;
    int64_t time_ms;
};

struct saved_partition {
    struct tier_index manifest; /* The decoded manifest, which points into `encoded`. */
    struct bytes_mut encoded;
    struct tier_txn_summary summary;
    /* The scan can find out which transaction markers the object store has for this partition. */
    bool is_readable;
    /* Why some of the partition's transactions may be recovered only in part, or NULL. */
    const char *doubt;
    int64_t scanned_ms; /* The scan has read the objects that are newer than this. */
    /* The time from which the store has all commit markers of this partition, so that a missing
     * marker proves a transaction incomplete. */
    int64_t checkable_ms;
    /* For each producer, the number of its latest transaction that has a marker in this
     * partition. */
    cJSON *latest;
    struct saved_txn *txns;
    size_t txn_count;
    size_t txn_capacity;
};

/* To start, set the first four fields and zero the others. */
struct attach_scan {
    struct io *io;
    struct object_store *store;
    /* This cluster's number in the sequence of clusters that have owned the object store. */
    uint32_t generation;
    /* Identifies the lost cluster: its number in the sequence of clusters that have owned the
     * object store. Only its objects are scanned, because earlier clusters used the same producer
     * ids for other producers. */
    uint32_t lost_generation;

    struct saved_partition *partitions;
    size_t count;
    size_t capacity;
    cJSON *cut;
    /* The end time of the oldest transaction that is left out because it was only partly
     * uploaded. */
    int64_t cut_ms;
    /* A commit marker says that its transaction also wrote to a partition whose markers cannot be
     * read, so that transaction cannot be checked. */
    bool has_broken_ring;
};

/* The path through a partition's index tree in the object store, from the manifest to one data
 * object. It lists the index pages in order, and then the object. */
struct saved_path {
    uint32_t depth;

    struct saved_step {
        struct tier_entry entry;
        struct bytes_mut data; /* The whole page or object. */
        struct tier_index index;
    } *steps;
};

/** Add the partition that @manifest describes to @scan. The scan keeps its own copy of
 * @manifest. */
void attach_scan_add(struct attach_scan *scan, const struct tier_index *manifest);

/** Read the recent transaction markers of all partitions in @scan, and find the transactions that
 * must be left out (scan->cut). A missing or damaged object is not an error; it only sets the field
 * `doubt` of the affected partitions. */
enum pyr_err attach_scan_run(struct attach_scan *scan, struct pyr_error *reterr);

/** Return the partition of @scan with the id @log, or NULL if it was not added. Call this only
 * after attach_scan_run(). */
struct saved_partition *attach_scan_find(const struct attach_scan *scan, const struct log_id *log);

/** Return whether the records of @txn must be hidden from consumers. That is the case if the object
 * store has only a part of @txn, or only a part of an earlier transaction of the same producer. */
bool attach_scan_hides(const struct attach_scan *scan, const struct saved_txn *txn);

/** Free the memory of @scan. */
void attach_scan_release(struct attach_scan *scan);

/** Hide from consumers the transactions of @partition that were only partly uploaded. To do so,
 * upload copies of the affected objects, in which these transactions are listed as aborted. Then
 * update the partition's manifest in memory to refer to the copies. Repeating the call writes the
 * same objects. */
enum pyr_err attach_hide(const struct attach_scan *scan,
                         struct saved_partition *partition,
                         struct pyr_error *reterr);

/** Set the manifest of @partition to a copy of @manifest that lists @entries instead of its own
 * entries. */
void saved_partition_set_manifest(struct saved_partition *partition,
                                  const struct tier_index *manifest,
                                  const struct tier_entry *entries);

/** Return the entries of @index in an array, which the caller must free. */
struct tier_entry *saved_index_entries(const struct tier_index *index);

/** Find the first object of @partition that matches @query. Download and verify the index pages
 * that lead from the manifest to that object and, if @reads_object, the object itself. They are
 * stored in the zeroed @path, whose depth stays 0 if no object matches. The caller must call
 * saved_path_release, even on failure. */
enum pyr_err saved_path_load(const struct attach_scan *scan,
                             const struct saved_partition *partition,
                             struct tier_query query,
                             bool reads_object,
                             struct saved_path *path,
                             struct pyr_error *reterr);

/** Free the memory of @path. */
void saved_path_release(struct saved_path *path);
