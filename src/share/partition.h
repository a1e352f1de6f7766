/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A share partition (KIP-932): the delivery state of one partition's records in one share group.
 *
 * All offsets below `start` are finished, and those from `end` on have never been delivered. The
 * offsets in between are kept as runs of equal state, so a gap of any length costs one entry.
 *
 *     available --fetch--> acquired --accept or gap------------------------------> finished
 *         ^                 |    |                                                    ^
 *         +-release, expiry-+    +--reject, or the last delivery fails--> archiving --+
 *
 * With a backoff, a record that becomes available again is delayed: it has a deadline, before which
 * no fetch acquires it. Like a lock, the delay is not stored.
 *
 * A record is archiving until its dead letter is written. Without a dead-letter topic, it is
 * finished at once. Each change builds a new array of runs in one pass, and then replaces the old
 * one, so a change that fails has no effect.
 *
 * Invariants:
 *   SHR-1  Within one state epoch, no offset has two unexpired locks.
 *
 * Threads: one at a time. Reads no clock. All offsets are record offsets, never raw ones.
 */
#pragma once

#include "io/io.h"
#include "share/share_limits.h"

enum share_ack_type { SHARE_GAP, SHARE_ACCEPT, SHARE_RELEASE, SHARE_REJECT, SHARE_RENEW };

/* An untrusted acknowledgement, with one type for all of its offsets, or one for each. */
struct share_ack {
    int64_t first;
    int64_t last;
    const int8_t *types;
    uint32_t type_count;
};

struct share_range {
    int64_t first;
    int64_t last;
    int16_t delivery_count;
};

/* These numbers are stored. Rejected and exhausted records are archiving. */
enum share_run_state { RUN_AVAILABLE, RUN_ACQUIRED, RUN_FINISHED, RUN_REJECTED, RUN_EXHAUSTED };

/* The offsets from the end of the previous run up to `end`, which is excluded. */
struct share_run {
    int64_t end;
    uint64_t owner;       /* 0 unless the run is acquired. */
    uint64_t deadline_ns; /* When its lock or its delay ends; 0 if it has neither. */
    enum share_run_state state;
    uint8_t delivery_count;
};

/* The group's configuration, which may change between calls. */
struct share_rules {
    uint64_t lock_ns;
    uint64_t backoff_ns; /* The delay after the first delivery. It doubles with each further one. */
    uint64_t backoff_ns_max;
    int64_t delivery_limit;
    int64_t locks_max;
    bool has_dead_letters;
};

/* The numbers of records that have changed their state since the caller last zeroed this. */
struct share_events {
    uint64_t acquired;
    uint64_t accepted;
    uint64_t released;
    uint64_t rejected;
    uint64_t expired;
};

/* To initialize, set the first three fields, zero the rest, and call share_partition_load(). */
struct share_partition {
    struct io *io;
    uint64_t account; /* Is charged for the runs beyond SHARE_RUNS_FREE. */
    struct share_rules rules;
    struct share_events events;
    uint64_t sequence; /* Rises with each change that must be stored. */
    int64_t start;
    int64_t end;
    struct share_run *runs;
    size_t run_count;
    size_t run_capacity;

    /* These summarize the runs. */
    int64_t available;  /* The lowest available offset that is not delayed, or `end`. */
    uint64_t expiry_ns; /* The earliest deadline of a lock or a delay, or UINT64_MAX. */
    int64_t acquired_count;
    int64_t archiving_count;
    int64_t finished_count;
};

/* The member that fetches or acknowledges. */
struct share_caller {
    uint64_t owner; /* Not 0. */
    uint64_t now_ns;
};

/* Private: a change in progress. */
struct share_change {
    struct share_partition *old;
    struct share_partition next;
    size_t index; /* The first old run that may extend past next.end. */
    bool has_failed;
};

/* Acquires records for one fetch. The caller sets the arguments and zeroes the other fields. */
struct share_acquisition {
    /* Arguments. */
    struct share_caller caller;
    int64_t records_max;
    bool is_exact;              /* Do not round the limits up to the end of a batch. */
    struct share_range *ranges; /* Has space for SHARE_WINDOW_MAX results. */

    /* Results. */
    uint32_t range_count;
    int64_t record_count;
    bool is_full; /* No later batch can add records. */

    struct share_change change;
};

/* A record that awaits its dead letter. */
struct dead_letter {
    int64_t offset;
    uint8_t delivery_count;
    bool is_rejected; /* Otherwise it has reached the delivery limit. */
};

/** Fill the empty @share from @start and the stored @runs, which share_runs_check() has accepted.
 * Offsets from @log_end on are forgotten, which raises the sequence. Return false if out of
 * memory. */
[[nodiscard]] bool share_partition_load(struct share_partition *share,
                                        int64_t start,
                                        struct bytes runs,
                                        int64_t log_end);

/** Free the runs of @share, which can then be loaded again. */
void share_partition_clear(struct share_partition *share);

/** Encode the runs, without their locks, in the SHARE_RUNS_BYTES_MAX bytes at @memory. */
struct bytes share_partition_encode(const struct share_partition *share, uint8_t *memory);

/** Return whether the untrusted @start and @runs are valid, and if so whether any is archiving. */
bool share_runs_check(int64_t start, struct bytes runs, bool *ret_has_archiving);

/** Return whether nothing can be acquired until a record in flight is released or finished. */
bool share_partition_is_full(const struct share_partition *share);

/** Finish the available records below @log_start. If memory runs out, nothing changes. */
void share_partition_trim(struct share_partition *share, int64_t log_start);

/** Release the locks that have expired, and all those of @caller.owner, which may be 0 here. End
 * the delays that are over. If memory runs out, nothing changes. */
void share_partition_release(struct share_partition *share, struct share_caller caller);

/** Check the form of @acks. Fails with PYR_ERR_INVALID. */
enum pyr_err share_acks_check(const struct share_ack *acks,
                              uint32_t count,
                              bool may_renew,
                              struct pyr_error *reterr);

/** Apply all of the checked @acks, or none. Offsets below the start are ignored. Fails with
 * PYR_ERR_CONDITION if @caller does not hold an offset, PYR_ERR_INVALID or PYR_ERR_NO_MEMORY. */
enum pyr_err share_partition_acknowledge(struct share_partition *share,
                                         struct share_caller caller,
                                         const struct share_ack *acks,
                                         uint32_t count,
                                         struct pyr_error *reterr);

/** Begin to acquire from batches that were read from @offset, which is at most @share->end. */
void share_acquisition_begin(struct share_acquisition *acquisition,
                             struct share_partition *share,
                             int64_t offset);

/** Offer the next batch of deliverable records, from @first up to @end, and return whether any were
 * acquired. The offsets that it skips have no such records, and are finished. */
bool share_acquisition_add(struct share_acquisition *acquisition, int64_t first, int64_t end);

/** End @acquisition, and return whether it took effect: only if @commits, and memory sufficed. */
bool share_acquisition_end(struct share_acquisition *acquisition, bool commits);

/** Store the first @count_max archiving records in @ret_records, and return their number. */
uint32_t share_partition_list_archiving(const struct share_partition *share,
                                        struct dead_letter *ret_records,
                                        uint32_t count_max);

/** Finish the archiving @records, which are in order. If memory runs out, nothing changes. */
void share_partition_archive(struct share_partition *share,
                             const struct dead_letter *records,
                             uint32_t count);
