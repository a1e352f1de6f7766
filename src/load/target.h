/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/target - what is loaded: a store in this process, or a topic of a cluster.
 *
 * Part of the path:  crew, verify -> [target] -> include/pyralog.h, or src/client
 *
 * Writers and readers see partitions that take batches and give records, and nothing of where they
 * are. The words are those of include/pyralog.h, and so is what they mean.
 *
 * Threads: each lane one, and each reader one.   Memory: the heap.
 */
#ifndef LOAD_TARGET_H
#define LOAD_TARGET_H

#include <stdatomic.h>

#include "load/options.h"

/* What is loaded, in words for a report. */
struct target_words {
    char place[256];    /* Where it is, and how it keeps records. */
    char answered[160]; /* Completes "an append is answered". */
    char sync[24];      /* The policy, as --sync names it. */
};

/* Records that a writer appends together. */
struct target_batch {
    uint32_t lane; /* The writer's number. */
    uint32_t partition;
    const struct pyr_record *records;
    size_t count;
    bool is_async; /* Only start it. */
};

/* An append. */
struct target_append {
    uint32_t lane;
    uint32_t partition;
    int64_t offset; /* Of its first record, once it is acknowledged. */
    int64_t offset_end;
    void *state; /* For the target. */
};

/* What a partition has. */
struct target_bounds {
    int64_t first;
    int64_t committed;
};

struct load_target;
struct target_reader;

struct target_ops {
    /** Free @target, whose appends and readers have ended. */
    void (*close)(struct load_target *target);

    /** Append @batch and wait until it is acknowledged, or start to. Of one lane at most --async
     * are under way. Borrows @batch. */
    enum pyr_err (*append)(struct load_target *target,
                           const struct target_batch *batch,
                           struct target_append *ret_append,
                           struct pyr_error *reterr);

    /** Wait until @append is acknowledged, which is the oldest of its lane, at most @timeout_ns
     * (negative: without limit). PYR_ERR_TIMEOUT: it is not yet, which may be said sooner. */
    enum pyr_err (*wait)(struct load_target *target,
                         struct target_append *append,
                         int64_t timeout_ns,
                         struct pyr_error *reterr);

    /** Have all that was acknowledged of @partition be readable. */
    enum pyr_err (*sync)(struct load_target *target, uint32_t partition, struct pyr_error *reterr);

    /** Return what @partition has. */
    enum pyr_err (*bounds)(struct load_target *target,
                           uint32_t partition,
                           struct target_bounds *ret_bounds,
                           struct pyr_error *reterr);

    /** Open a reader of @partition: at PYR_READ_FIRST, for what is there now, or at PYR_READ_END,
     * for what comes. */
    enum pyr_err (*reader_open)(struct load_target *target,
                                uint32_t partition,
                                int64_t place,
                                struct target_reader **ret_reader,
                                struct pyr_error *reterr);

    /** Return the next record. PYR_ERR_TIMEOUT: there is none, or none came in @timeout_ms. */
    enum pyr_err (*reader_next)(struct target_reader *reader,
                                int64_t timeout_ms,
                                struct pyr_record *ret_record,
                                struct pyr_error *reterr);

    /** Go to @offset, or PYR_READ_FIRST. */
    enum pyr_err (*reader_seek)(struct target_reader *reader,
                                int64_t offset,
                                struct pyr_error *reterr);

    /** Return the offset up to which @reader has read. */
    int64_t (*reader_offset)(const struct target_reader *reader);

    /** Close @reader (NULL does nothing). */
    void (*reader_close)(struct target_reader *reader);
};

struct load_target {
    const struct target_ops *ops;
    struct pyr_recovery recovery; /* Of a store. */
    struct target_words words;
    const atomic_bool
        *must_stop; /* Once it is true nobody waits long any more; NULL: nobody asks. */
};

/** Open the store of @options and its logs. Keeps @options. Gives: ops->close. */
MUST_CHECK enum pyr_err target_store_open(const struct load_options *options,
                                          struct load_target **ret_target,
                                          struct pyr_error *reterr);

/** Open the topic of @options in the cluster that they name, and make it if it is missing. Keeps
 * @options, and fills in their partitions. Gives: ops->close. */
MUST_CHECK enum pyr_err target_cluster_open(struct load_options *options,
                                            struct load_target **ret_target,
                                            struct pyr_error *reterr);

/** Open whichever @options say. */
MUST_CHECK enum pyr_err target_open(struct load_options *options,
                                    struct load_target **ret_target,
                                    struct pyr_error *reterr);

#endif /* LOAD_TARGET_H */
