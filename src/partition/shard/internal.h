/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/shard/internal - the shard's state, for the files of this room that act on it.
 *
 * Threads: the shard's owner.
 */
#ifndef SHARD_INTERNAL_H
#define SHARD_INTERNAL_H

#include "base/list.h"
#include "partition/cache/prefault.h"
#include "partition/shard/jobs.h"
#include "partition/shard/shard.h"
#include "partition/shard/throttle.h"
#include "record/batch.h"
#include "wal/wal.h"

/* Steps of a checkpoint.
 *
 *      IDLE --urge, or journal half full--> FLUSHING --all synced to their targets--> WRITING --+
 *       ^                                                                                       |
 *       +----------------------------- the journal's checkpoint ended --------------------------+
 */
enum shard_checkpoint_state {
    SHARD_CHECKPOINT_IDLE,
    SHARD_CHECKPOINT_FLUSHING,
    SHARD_CHECKPOINT_WRITING,
};

/* A folder that no row of the checkpoint names; see partition/recovery/orphans.c. */
struct shard_stranger {
    struct log_id id;
    bool is_known;     /* It is decided on: opened, or moved away. */
    bool is_nothing;   /* It is no log's folder. */
    bool has_state;    /* It was restored: its folder says what it holds. */
    bool has_segments; /* Only the journal can say what they are, unless it has a state. */
    char name[LOG_NAME_BYTES_MAX];
};

struct shard_strangers {
    struct shard_stranger *rows;
    size_t count;
};

/* The background scrub; see partition/cleanup/scrub.c. */
struct shard_scrub {
    struct segment_scrub inner;
    struct partition *partition; /* The log that is looked at, while passing. */
    bool is_passing;
    bool is_running;  /* A step is. */
    uint64_t due_ns;  /* The next step, or while not passing the next pass; never: IO_TIME_NEVER. */
    uint64_t step_ns; /* When the last step began. */
    uint64_t pass_due_ns; /* When the next pass begins at the soonest. */
    struct io_timer timer;
    struct shard_scrub_report report;
};

/* Where the scrub is. Logs are passed in the order of their ids. */
struct notes_place {
    struct log_id log;
    int64_t offset; /* Next to be looked at. */
};

/* The state of a shard's notes. */
struct shard_notes {
    bool may_exist;   /* A file may be there. */
    bool is_stale;    /* It says something that is over. */
    bool is_doubtful; /* It may have rows of logs that were not deleted when it was read. */
    bool is_running;  /* It is being written. */
    uint64_t due_ns;  /* When it is written next; 0: nothing to say so far. */
    struct io_timer timer;

    /* Of the file, when the shard was opened; or of the pass under way. */
    bool has_place;
    struct notes_place place;
};

struct shard {
    struct io *io;
    struct io_loop *loop;
    struct folder *folder;
    struct shard_options options;
    struct wal *wal;
    struct cache cache;
    struct warm warm;
    struct segment_files files;
    struct shard_strangers strangers; /* Used while opening. */
    struct partition *partitions;
    struct partition *by_id[SHARD_LOG_CHAINS]; /* See shard.c. */
    struct partition *by_name[SHARD_LOG_CHAINS];
    uint32_t partition_count;

    /* Appends that the journal has but not yet durably; a ring (SHD-2). */
    struct partition_pending *pending;
    uint32_t pending_first;
    uint32_t pending_count;
    uint64_t
        pending_since_ns; /* Since when the journal owes the oldest: that, or the last one paid. */

    uint64_t position_end; /* Journal position behind the last append. */
    uint64_t progress;
    uint64_t durable_seen; /* The journal's durable position at the last step. */

    /* Logs with unwritten bytes, oldest first, and the writes under way. */
    struct partition *dirty_first;
    struct partition *dirty_last;
    struct work works[SHARD_WORKS_MAX];
    bool is_flush_urged; /* Someone waits for room: write the oldest now. */
    struct io_timer flush_timer;
    uint64_t appended_seen; /* `position_end` when it last moved, */
    uint64_t appended_ns;   /* and when that was seen. */

    enum shard_checkpoint_state checkpoint_state;
    uint64_t checkpoint_position;
    struct partition *checkpoint_next; /* The next log to bring to its target. */
    uint64_t checkpoint_retry_ns;
    bool is_checkpoint_urged;
    uint64_t checkpoints;

    struct shard_scrub scrub;
    struct shard_notes notes;

    struct replica_effect *effects; /* Of the step of one of its members; NULL: it has had none. */
    struct list news; /* Members that want a step, see partition/replica/scheduler.c. */
    struct pace pace; /* Of feeding those who are behind. */

    struct deleted *
        deleted; /* Logs whose folders wait for their grace to end; see partition/cleanup/trash.h. */
    uint32_t deleted_count;
    struct io_timer deleted_timer;
    struct partition *deleted_held; /* Deleted logs that someone has open still. */

    uint64_t retention_due_ns; /* When log starts are looked at again. */
    uint32_t compactions;      /* Logs that are being compacted. */
    uint32_t
        carries; /* Of those, replicas with a map of keys: see partition/replica/copy_forward.c. */
    bool has_removals; /* Some log has segments to remove. */

    /* What wakes a shard that nobody touches; see idle_timer.c. */
    struct io_timer idle_timer;
    uint64_t idle_progress; /* `progress` when the timer was last set for it. */
    uint64_t idle_position; /* `position_end` at the last look. */
    bool wants_look;        /* The next one is to come as soon as it may. */

    uint64_t disk_full_ns; /* Since when. */
    struct log_id
        level_log; /* Whose turn it is to be brought level: see partition/shard/backpressure.c. */
    uint64_t level_ns; /* When it asked for more last; 0: nobody's turn. */
    bool is_disk_full; /* Appends are refused until a write to a segment, or a checkpoint, goes
                          through again. */
    char disk_full_reason[256];
    uint64_t disk_retry_ns;

    uint64_t slept_ns; /* How long the machine was suspended when a lease was looked at last, */
    uint64_t woke_ns;  /* and when it was found to have been; 0: never. */

    bool is_stopping;
    struct pyr_error failure; /* Its code is PYR_OK while the shard is well. */
    char describe[192];
};

/** Put a row at the end of the pending ring, which has room. */
void shard_pending_push(struct shard *shard,
                        struct partition *partition,
                        uint64_t position,
                        int64_t offset_end);

/** Advance the durable and commit offsets for every pending append that the WAL has synced. */
void pending_pop_durable(struct shard *shard);

/** Have the member of @partition, if it has one, stepped: something happened to the log. */
void shard_tell_member(const struct partition *partition);

/** Return how long the oldest append has waited for its flush of the journal. */
uint64_t shard_waiting_ns(const struct shard *shard);

/** Return how long the disk has been full. */
uint64_t shard_full_ns(const struct shard *shard);

/** Note that @partition has unwritten bytes that may be written. */
void shard_dirty(struct shard *shard, struct partition *partition);

/** Take @partition out of that list. */
void dirty_unlink(struct partition *partition);

/** Return up to where @partition may be written to its segments (PAR-9). */
int64_t flush_end(const struct partition *partition);

/** Refuse more of a replicated log, with PYR_ERR_BUSY, when too much of it or of all waits in
 * memory: what is not committed can only be kept there and in the journal. A leader has a @slack of
 * 1, a follower more, so that it can take all that its leader may have. */
MUST_CHECK enum pyr_err uncommitted_check(struct partition *partition,
                                          size_t bytes,
                                          uint64_t slack,
                                          struct pyr_error *reterr);

/** Note that @partition has all that its leader's epoch found: it is the next log's turn. */
void uncommitted_level(struct partition *partition);

/** Let the cache take a batch of @bytes for the replicated @partition, without which nothing that
 * waits there could be committed; it becomes larger for it. False: not for this one, because
 * something can be written first, it is large enough, or as large as it may become. */
bool uncommitted_widen(struct partition *partition, size_t bytes);

/** Let a cache that had to become larger be what was asked for, if what waits allows it. */
void uncommitted_settle(struct shard *shard);

/** Note in the journal that the replicated @partition is committed as far as its segments go. A
 * start then has no more to keep in memory than there was. */
void commit_note(struct partition *partition);

/* -- partition/log/lost_tail.c -- */

/* -- partition/replica/peer_acks.c -- */

/** Ask that the oldest unwritten bytes go to their segments now, because someone waits for room. */
void shard_flush_urge(struct shard *shard);

/** Ask for a checkpoint if @err says that the journal has no room. */
void shard_checkpoint_urge(struct shard *shard, enum pyr_err err);

/** Return a free slot for background work, or NULL. */
struct work *shard_work_free(struct shard *shard);

/** Let the first look of a shard that nobody touches be due. */
void shard_idle_begin(struct shard *shard);

/** Stop the timer. */
void shard_idle_end(struct shard *shard);

/** Have the shard turned for its next look, as soon as that may be. */
void shard_look_soon(struct shard *shard);

/** Note that all logs were looked at, and that one wants it again at @due_ns. */
void shard_looked(struct shard *shard, uint64_t due_ns);

/** Have the shard turned for its next look if something happened since the last one. */
void shard_idle_step(struct shard *shard);

/** Return whether nothing was appended since the last look. */
bool shard_is_unused(const struct shard *shard);

/** Ask for a checkpoint at the next step. */
void shard_checkpoint_request(struct shard *shard);

/** Fill @state, which borrows from @partition, with its row: what is synced, its target at least.
 */
void checkpoint_row_fill(const struct partition *partition, struct log_state *state);

/** Put the row of @partition, which checkpoint_row_fill made @state of, at @data, which has
 * state_row_bytes of room; return those bytes. */
size_t checkpoint_row_put(const struct partition *partition,
                          const struct log_state *state,
                          uint8_t *data);

/** Build the rows of all logs, each synced to its target. Gives: io_free of its data. */
MUST_CHECK enum pyr_err checkpoint_body_build(struct shard *shard, struct bytes_mut *ret_body);

/** Fail the shard for good, for the reason in @error. */
void shard_fail(struct shard *shard, const struct pyr_error *error);

/** Note that the disk is full, as @error says: refuse appends, keep what there is, try again later.
 */
void shard_disk_full(struct shard *shard, const struct pyr_error *error);

/** Note that something found room on the disk: appends are taken again. */
void shard_disk_has_room(struct shard *shard);

/** Start the writes to segments that are due. */
void shard_flush_step(struct shard *shard);

/** Set the timer to when the next write to a segment is due. */
void shard_flush_timer(struct shard *shard);

/** Plan a write of @partition's unwritten bytes in the free slot @work; false if there is nothing
 * to do. */
bool flush_plan_append(struct partition *partition, struct work *work);

/** Plan a sync of @partition's segments in the free slot @work; false if there is nothing to do. */
bool flush_plan_sync(struct partition *partition, struct work *work);

/** Fold the finished @work in and free its slot. */
void flush_apply(struct work *work);

/** Write all unwritten bytes of @partition to its segments here and now. Blocks; nothing else runs.
 */
MUST_CHECK enum pyr_err flush_now(struct shard *shard,
                                  struct partition *partition,
                                  struct pyr_error *reterr);

/** Go on with the checkpoint, or begin one if it is due. */
void shard_checkpoint_step(struct shard *shard);

/** Return the log with @id, or NULL. */
struct partition *logs_find(struct shard *shard, const struct log_id *id);

/** Return the log called @name, or NULL. */
struct partition *logs_named(struct shard *shard, const char *name);

/** Add @partition, whose id and name no other log has, to the shard, which keeps it. */
void logs_add(struct shard *shard, struct partition *partition);

/** Take @partition out of the shard. */
void logs_remove(struct shard *shard, struct partition *partition);

/** Note that the journal has everything of @partition below @offset_end on stable storage. */
void partition_commit_durable(struct partition *partition, int64_t offset_end);

/** Note that everything below @offset_end was appended. */
void partition_commit_appended(struct partition *partition, int64_t offset_end);

/** Note that the lines of what is written and synced to segments have moved. */
void partition_commit_written(struct partition *partition);

#endif /* SHARD_INTERNAL_H */
