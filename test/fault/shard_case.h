/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test fixture: a shard on a simulated disk, with a workload whose results can be verified after a
 * crash.
 *
 * Record n of log k is computed from (k, n) and a per-run salt. The workload writes no control
 * batches, so n is also the offset. After a crash, every offset from the log start on must hold its
 * record, no acknowledged record may be missing, records visible in one run must remain in the
 * next, and no other record may appear. A compacted log must have the newest record of each key.
 *
 * Together, the logs cover all three sync policies, the cache on and off, and compaction.
 *
 * Limits are small (64 KiB WAL files, segments of about 16 KiB, a 256 KiB cache), so that a few
 * hundred appends roll segments, recycle WAL files, write checkpoints and delete segments.
 */
#pragma once

#include "partition/lifecycle.h"
#include "sim/io/io.h"

enum {
    SHARD_CASE_LOGS = 7,
    SHARD_CASE_SHARDS_MAX = 4,
};

/* One run of a data directory's shards, from open to close or crash. Most tests use one shard. */
struct shard_fixture {
    struct sim_disk *disk; /* Owned by the caller. */
    struct sim *sim;
    struct io *io;
    struct io_loop *loop;
    struct dir dir;
    struct shard *shard; /* Same as shards[0]. */
    struct shard *shards[SHARD_CASE_SHARDS_MAX];
    uint32_t shards_wanted; /* 0 keeps the existing count, or 1 for a new directory. */
    struct partition *logs[SHARD_CASE_LOGS];
    struct shard_report report;
    struct pyr_error error;
    bool use_mmap;
    uint64_t scrub_bytes_per_s; /* See struct shard_options. Off by default. */
    uint64_t scrub_interval_ns;
    uint64_t delete_grace_ns; /* 0 selects one hour. */
    uint64_t cache_bytes_max; /* 0 selects 256 KiB. */
    uint64_t buffer_time_ns;  /* 0 selects 5 ms. */
    uint64_t wal_file_bytes;  /* 0 selects 64 KiB. */
    uint32_t wal_files_max;   /* 0 selects 4. */
    uint64_t bypass_bytes;    /* See struct shard_options. Off by default. */
    uint32_t inline_from;     /* See struct shard_options. Off by default. */
    const char *wal_path;     /* See struct dir_options. */
    bool accepts_clock_step;  /* See struct shard_options. */
    bool is_small;            /* Use small records and segments, for exhaustive corruption tests. */
    uint32_t mask;            /* Bitmask of the logs to open. */
    uint64_t salt;            /* Mixed into the records that this run appends. */
    uint64_t salt_before;     /* Salt of the records that existed at open. */
    int64_t ends[SHARD_CASE_LOGS]; /* Log end offsets at open. */
    uint64_t allocations_live;     /* Number of leaked allocations, set by shard_case_end. */
};

/** Return the name of log @index. */
const char *shard_case_name(size_t index);

/** Open the shards and their logs on @disk, with random seed @seed. The caller must call
 * shard_case_end even after an error. */
enum pyr_err shard_case_begin(struct shard_fixture *fixture, struct sim_disk *disk, uint64_t seed);

/** Run the two steps of shard_case_begin separately, so that faults can be added in between. */
void shard_case_init(struct shard_fixture *fixture, struct sim_disk *disk, uint64_t seed);
enum pyr_err shard_case_open(struct shard_fixture *fixture);

/** Return whether @fixture has log @index. */
bool shard_case_has(const struct shard_fixture *fixture, size_t index);

/** Return the offset below which log @index was acknowledged as durable. */
int64_t shard_case_acked(const struct shard_fixture *fixture, size_t index);

/** Close the shards, cleanly unless they have failed, and free the fixture. */
void shard_case_end(struct shard_fixture *fixture);

/** Simulate a crash: free the fixture without writing anything more. */
void shard_case_crash(struct shard_fixture *fixture);

/** Build a batch of the @count records of log @index from @offset on in @space. Return its size. */
size_t shard_case_build(const struct shard_fixture *fixture,
                        size_t index,
                        int64_t offset,
                        size_t count,
                        struct bytes_mut space);

/** Append a batch of @count records to log @index, waiting while the queues are full. */
enum pyr_err shard_case_append(struct shard_fixture *fixture, size_t index, size_t count);

/** Run one event loop iteration. */
void shard_case_tick(struct shard_fixture *fixture);

/** Run until all appended records are durable or a shard fails. */
enum pyr_err shard_case_settle(struct shard_fixture *fixture);

/**
 * Verify every record of log @index from its start offset to its high watermark.
 *
 * Returns false and sets fixture->error at the first wrong record or read error. With
 * @allows_corrupt, PYR_ERR_CORRUPT ends the check successfully instead.
 */
bool shard_case_check(struct shard_fixture *fixture, size_t index, bool allows_corrupt);

/** Verify like shard_case_check, starting at @offset, which is a record's offset or the log end. */
bool shard_case_check_from(struct shard_fixture *fixture,
                           size_t index,
                           int64_t offset,
                           bool allows_corrupt);

/** Close the shards like shard_case_end, and destroy their disk. */
void shard_case_destroy(struct shard_fixture *fixture);

/** Run @turns event loop iterations. */
void shard_case_run(struct shard_fixture *fixture, int turns);

/** Append @batches batches of ten records to log @index, and wait until they are durable. */
void shard_case_fill(struct shard_fixture *fixture, size_t index, int batches);

/** Run the shard for @seconds, stepping only when the event loop wakes. Return the step count. */
int shard_case_idle(struct shard_fixture *fixture, uint64_t seconds);

/** Delete the log @name, retrying while the shard is busy. */
enum pyr_err shard_case_delete(struct shard_fixture *fixture, const char *name);

/** Restore the log @name, retrying while the shard is busy. @id may be NULL. */
enum pyr_err shard_case_restore(struct shard_fixture *fixture,
                                const char *name,
                                const struct log_id *id);

/** Store shard_case_acked of each log in @acked. */
void shard_case_save_acked(const struct shard_fixture *fixture, int64_t *acked);

/** Return the kind of crash for @seed: first each extreme, and then random ones. */
enum sim_crash shard_case_crash_of(uint64_t seed);

/** Verify every log like shard_case_check, that it reaches its offset in @acked, and that the crash
 * has left nothing in quarantine. */
bool shard_case_check_acked(struct shard_fixture *fixture, const int64_t *acked);

/** Open or create the replicated log "replica-0". */
struct partition *shard_case_open_replica(struct shard_fixture *fixture);

/** Append a clock batch from the leader of @epoch to the follower @replica. */
void shard_case_follow_clock(struct partition *replica, int32_t epoch, int64_t clock_ms);

/** Open the shard and only the logs in @mask, and check that this succeeds. */
void shard_case_open_logs(struct shard_fixture *fixture,
                          struct sim_disk *disk,
                          uint64_t seed,
                          uint32_t mask);
