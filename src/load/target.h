/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The target of a workload: an embedded store or a topic in a cluster.
 *
 * Writers, readers and the verifier use this interface and do not know which target they have. The
 * operations have the same meaning as their counterparts in include/pyralog.h. Each lane (writer)
 * and each reader is used by one thread.
 */
#pragma once

#include <stdatomic.h>

#include "load/options.h"

/* A soak test watches the memory of this many nodes of a cluster, those with the lowest ids. */
enum { TARGET_WATCHED_MAX = 16 };

/* Describes the store or cluster under test, for the report. */
struct target_description {
    char place[256]; /* The target's location and storage settings. */
    /* Report text that says when the target acknowledges an append, such as "once the record is on
     * stable storage". */
    char acknowledged[160];
    char sync[24];    /* The policy, as --sync names it. */
    char policy[128]; /* Report text with the sync policy and the quorums that are in force. */
    /* The topic's replication factor and quorums; 0 for an embedded store. */
    uint32_t replicas;
    uint32_t write_quorum;
    uint32_t read_quorum;
};

/* Records that a writer appends together. */
struct target_batch {
    uint32_t lane; /* The writer's number. */
    uint32_t partition;
    const struct pyr_record *records;
    size_t count;
    bool is_async; /* Do not wait for the acknowledgement. */
};

struct target_append {
    uint32_t lane;
    uint32_t partition;
    int64_t offset; /* The first record's offset, once acknowledged. */
    int64_t offset_end;
    void *state; /* Private to the target. */
};

/* The start and commit offsets of a partition. */
struct target_bounds {
    int64_t first;
    int64_t committed;
};

struct load_target;
struct target_reader;

struct target_ops {
    /** Free @target. Its appends must have completed, and its readers must be closed. */
    void (*close)(struct load_target *target);

    /** Append @batch and, unless it is asynchronous, wait for the acknowledgement. A writer has at
     * most --async appends in flight. */
    enum pyr_err (*append)(struct load_target *target,
                           const struct target_batch *batch,
                           struct target_append *ret_append,
                           struct pyr_error *reterr);

    /** Wait up to @timeout_ns (negative: forever) for @append, which must be its writer's oldest
     * append in flight. Return PYR_ERR_TIMEOUT, possibly early, if it is not acknowledged yet. */
    enum pyr_err (*wait)(struct load_target *target,
                         struct target_append *append,
                         int64_t timeout_ns,
                         struct pyr_error *reterr);

    /** Make all acknowledged records of @partition readable. NULL if they always are. */
    enum pyr_err (*sync)(struct load_target *target, uint32_t partition, struct pyr_error *reterr);

    /** Return the log start offset and the committed end offset of @partition. */
    enum pyr_err (*bounds)(struct load_target *target,
                           uint32_t partition,
                           struct target_bounds *ret_bounds,
                           struct pyr_error *reterr);

    /** Open a reader of @partition at @place: an offset, PYR_READ_FIRST for the first record, or
     * PYR_READ_END to see only new records. */
    enum pyr_err (*reader_open)(struct load_target *target,
                                uint32_t partition,
                                int64_t place,
                                struct target_reader **ret_reader,
                                struct pyr_error *reterr);

    /** Return the next record, or PYR_ERR_TIMEOUT if none is available within @timeout_ms. */
    enum pyr_err (*reader_next)(struct target_reader *reader,
                                int64_t timeout_ms,
                                struct pyr_record *ret_record,
                                struct pyr_error *reterr);

    /** Seek to @offset, which may be PYR_READ_FIRST. */
    enum pyr_err (*reader_seek)(struct target_reader *reader,
                                int64_t offset,
                                struct pyr_error *reterr);

    /** Return the offset up to which @reader has read. NULL if it never skips an offset. */
    int64_t (*reader_offset)(const struct target_reader *reader);

    /** Close @reader (NULL does nothing). */
    void (*reader_close)(struct target_reader *reader);

    /** Set @bytes[i] to the anonymous memory of node @nodes[i] outside its write cache, if it
     * responds. Both have TARGET_WATCHED_MAX entries. If @nodes is all zeros, it is first set to
     * the cluster's nodes. An embedded store sets only @bytes[0], for this process. */
    void (*memory)(struct load_target *target, int32_t *nodes, uint64_t *bytes);
};

struct load_target {
    const struct target_ops *ops;
    struct pyr_recovery recovery; /* Embedded stores only. */
    struct target_description description;
    /* When this flag becomes true, blocked calls on the target return soon. May be NULL. */
    const atomic_bool *must_stop;
};

/** Create the topic of @options if needed, and check the options against it. Set
 * options->partitions if it is 0. */
enum pyr_err load_topic_prepare(struct pyr_client *api,
                                struct load_options *options,
                                struct target_description *ret_words,
                                struct pyr_error *reterr);

/** Describe @store, and a log or table in it that has the sync options of @log. */
struct target_description target_describe_store(struct pyr_store *store,
                                                const struct pyr_log_options *log);

/** Like target_open(), for a cluster. Creates the topic if needed, and sets options->partitions. */
enum pyr_err target_cluster_open(struct load_options *options,
                                 struct load_target **ret_target,
                                 struct pyr_error *reterr);

/** Open the embedded store or the cluster, as @options select. @options must outlive
 * *@ret_target, which the caller frees with ops->close. */
enum pyr_err target_open(struct load_options *options,
                         struct load_target **ret_target,
                         struct pyr_error *reterr);
