/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/disk_space.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/time_units.h"
#include "io/by_path.h"
#include "node/internal.h"
#include "partition/cleanup/cleanup.h"
#include "partition/datadir/ballast.h"
#include "record/iterator.h"

/* Measured amounts of bytes and inodes are capped at this value, so that their sums cannot
 * overflow. */
#define AMOUNT_MAX ((uint64_t)INT64_MAX / 16)

#define MEASURE_INTERVAL_NS_MAX (60 * NS_PER_S)

#define BALLAST_BYTES_MIN (512 * KIB)
/* The ballast file reserves disk space, which the node frees when the disk is full. A running node
 * does not shrink the file below this size, so that there is still space to free at the next
 * start. */
#define BALLAST_BYTES_KEPT (64 * KIB)

/* With less free space on its own device, the WAL may be unable to take the largest batch. */
#define WAL_DEVICE_FREE_BYTES_MIN BATCH_BYTES_MAX

void disk_space_configure(struct disk_space *space,
                          uint64_t volume_bytes,
                          int64_t limit_bytes,
                          int64_t reserve_bytes)
{
    bool is_limited =
        limit_bytes > 0 && (volume_bytes == 0 || (uint64_t)limit_bytes < volume_bytes);
    uint64_t total_bytes = is_limited ? (uint64_t)limit_bytes : volume_bytes;

    *space = (struct disk_space){
        .reserve_bytes = reserve_bytes > 0 ? reserve_bytes : shard_default_reserve(total_bytes),
        .total_bytes = total_bytes,
        .is_limited = is_limited,
        .budget_limit_bytes = is_limited ? limit_bytes : INT64_MAX,
    };
}

int64_t disk_space_free_bytes(const struct disk_space *space)
{
    int64_t bytes = space->limit_bytes - space->appended_bytes;
    return MAX(bytes, 0);
}

int64_t disk_space_low_bytes(const struct disk_space *space)
{
    int64_t snapshot_bytes = space->snapshot_bytes;

    return space->reserve_bytes + MAX(space->reserve_bytes, snapshot_bytes);
}

int64_t disk_space_resume_bytes(const struct disk_space *space)
{
    return space->reserve_bytes + space->reserve_bytes / 4;
}

static bool is_below(const struct disk_space *space, int64_t bytes)
{
    return space->failing_count > 0 || disk_space_free_bytes(space) < bytes;
}

/* -- Measuring, on the job pool -- */

/* Return the size that the ballast file should have. The node allocates this file so that it has
 * some space to free when the disk is full. The file grows as data is appended, so that it stays
 * small on a node with little data. It shrinks by only half at a time, because another program that
 * is filling the disk may take the freed space. */
static int64_t ballast_wanted(const struct disk_space *space)
{
    int64_t bytes = space->ballast_bytes;
    if (is_below(space, space->reserve_bytes / 4)) {
        return bytes / 2 >= BALLAST_BYTES_KEPT ? bytes / 2 : bytes;
    }
    int64_t wanted = BALLAST_BYTES_MIN;
    while (wanted < space->appended_bytes / 4) {
        wanted *= 2;
    }
    wanted = MIN(wanted, space->reserve_bytes / 2);
    bool has_space = !is_below(space, 2 * space->reserve_bytes + wanted - bytes);
    return wanted > bytes && has_space ? wanted : bytes;
}

/* Add up the files in the data directory, to find how much of limits.disk is left. After a failure,
 * keep the previous result, which with the appends since then remains the best estimate. */
static void measure_directory(const struct broker_node *node)
{
    struct disk_space *space = node->disk;
    uint64_t start_ns = io_now_mono_ns(node->dir->io);
    int64_t flushed_bytes = space->flushed_bytes;
    int64_t used_bytes = 0;

    if (io_dir_bytes(node->dir->io, node->dir->path, &used_bytes) == 0) {
        space->budget_limit_bytes = flushed_bytes + (int64_t)space->total_bytes - used_bytes;
    }
    space->walk_ns = io_now_mono_ns(node->dir->io) - start_ns;
}

static void measure_wal_device(const struct broker_node *node)
{
    struct io_space volume;

    if (io_space(node->dir->io, node->dir->wal_dir.path, &volume) != 0) {
        volume = (struct io_space){.free_bytes = AMOUNT_MAX};
    }
    node->disk->wal_spare_bytes = MAX(MIN(volume.free_bytes, AMOUNT_MAX), 1);
}

static void measure(const struct broker_node *node)
{
    struct disk_space *space = node->disk;
    if (space->is_limited) {
        measure_directory(node);
    }
    if (dir_has_wal_dir(node->dir)) {
        measure_wal_device(node);
    }
    int64_t flushed_bytes = space->flushed_bytes;
    struct io_space volume;
    if (io_space(node->dir->io, node->dir->path, &volume) != 0) {
        /* The free space is unknown. Assume plenty, so that only failing writes mark the disk as
         * full. */
        volume = (struct io_space){.free_bytes = AMOUNT_MAX};
    }
    int64_t volume_limit_bytes = flushed_bytes + (int64_t)MIN(volume.free_bytes, AMOUNT_MAX);
    int64_t budget_limit_bytes = space->budget_limit_bytes;
    space->limit_bytes = MIN(volume_limit_bytes, budget_limit_bytes);
    space->frees_late = volume.frees_late;
    space->free_inodes = (int64_t)MIN(volume.free_inodes, AMOUNT_MAX);
    space->total_inodes = (int64_t)MIN(volume.total_inodes, AMOUNT_MAX);
}

/* Return the time between two measurements of the disk usage. The interval is chosen so that adding
 * up the file sizes takes about 1% of a thread's time. That rises to 10% while old records are
 * being deleted to free space, because producers may be waiting for it. */
static uint64_t measure_interval_ns(const struct disk_space *space)
{
    uint64_t interval_ns = 100 * space->walk_ns;

    interval_ns = MAX(interval_ns, NS_PER_S);
    interval_ns = MIN(interval_ns, MEASURE_INTERVAL_NS_MAX);
    bool is_trimming = space->monitor.low_since_ns > 0 && space->monitor.trimmable_bytes > 0;
    return is_trimming ? interval_ns / 10 : interval_ns;
}

static void measure_run(struct io_job *job)
{
    const struct broker_node *node = ((const struct broker_shard *)job->ctx)->node;
    measure(node);
    int64_t wanted = ballast_wanted(node->disk);
    if (wanted != node->disk->ballast_bytes) {
        ballast_resize(node->dir, wanted);
        node->disk->ballast_bytes = ballast_bytes(node->dir);
        measure(node);
    }
}

/* -- The node's state, on shard 0 -- */

static void warn_of_full_wal_device(struct broker_shard *broker)
{
    const struct dir *dir = broker->node->dir;
    uint64_t free_bytes = broker->node->disk->wal_spare_bytes;
    char text[PYR_ERROR_MESSAGE_MAX];

    if (!dir_has_wal_dir(dir) || free_bytes >= (uint64_t)WAL_DEVICE_FREE_BYTES_MIN) {
        return;
    }
    (void)snprintf(text, sizeof text,
                   "The device of '%s' has %" PRIu64
                   " KiB free, so writes may be slow, and large batches may fail.",
                   dir->wal_dir.path, free_bytes / KIB);
    health_warn(broker, "wal_disk_full", text, broker->node->disk->measure_ns);
}

static void measure_done(struct io_job *job)
{
    struct broker_shard *broker = job->ctx;
    struct disk_space *space = broker->node->disk;
    space->is_measuring = false;
    space->measured_bytes = disk_space_free_bytes(space);
    warn_of_full_wal_device(broker);
}

/* Return whether the disk is getting full, so that tiered topics should delete their uploaded
 * segments. The thresholds are chosen so that this happens before the node warns, alerts, or purges
 * deleted topics. */
static bool is_tight(const struct disk_space *space)
{
    int64_t tight_bytes = disk_space_low_bytes(space) + space->reserve_bytes;

    return is_below(space, MAX(tight_bytes, (int64_t)space->total_bytes / 8));
}

struct shortage {
    char text[64];
};

/* Describe why is_below() is true for @needed_bytes. A write can fail although the last measurement
 * found enough space, for example while another program fills the disk. */
static struct shortage describe_shortage(const struct disk_space *space, int64_t needed_bytes)
{
    int64_t free_bytes = disk_space_free_bytes(space);
    if (free_bytes >= needed_bytes) {
        return (struct shortage){"a write has failed for lack of space"};
    }
    struct shortage shortage;
    (void)snprintf(shortage.text, sizeof shortage.text,
                   "%" PRId64 " MiB free, %" PRId64 " MiB needed", free_bytes / MIB,
                   (needed_bytes + MIB - 1) / MIB);
    return shortage;
}

static void update_state(struct broker_shard *broker)
{
    struct disk_space *space = broker->node->disk;
    _Atomic uint8_t *own = &space->states[broker->node->self.node.value];
    bool was_full = (*own & ~DISK_TIGHT) >= DISK_FULL;
    enum disk_state state = is_below(space, disk_space_low_bytes(space)) ? DISK_LOW : DISK_OK;
    if (is_below(space, was_full ? disk_space_resume_bytes(space) : space->reserve_bytes)) {
        state = is_below(space, space->reserve_bytes / 2) ? DISK_EXHAUSTED : DISK_FULL;
    }
    uint8_t flagged = (uint8_t)(is_tight(space) ? state + DISK_TIGHT : state);
    if (flagged == *own) {
        return;
    }
    *own = flagged;
    space->measure_ns = 0;
    if (state >= DISK_FULL && !was_full) {
        space->full_since_ns = broker->now_ns;
        broker_log_warning(broker, "disk_full",
                           "the disk is full (%s), so this node refuses produces; " DISK_ADVICE,
                           describe_shortage(space, disk_space_resume_bytes(space)).text);
    } else if (state < DISK_FULL && was_full) {
        broker_log(broker, "disk_recovered",
                   "%" PRId64 " MiB of disk space are free; this node accepts produces again",
                   disk_space_free_bytes(space) / MIB);
    }
}

/* -- Every shard -- */

static uint64_t spare_bytes(const struct disk_space *space)
{
    int64_t bytes = disk_space_free_bytes(space) - space->reserve_bytes;
    return bytes > 0 ? (uint64_t)bytes : 1;
}

uint64_t disk_space_open(struct broker_shard *broker)
{
    measure(broker->node);
    if (broker->index == 0) {
        broker->node->disk->ballast_bytes = ballast_bytes(broker->node->dir);
        disk_monitor_open(broker);
    }
    return spare_bytes(broker->node->disk);
}

void disk_space_close(struct broker_shard *broker)
{
    const struct disk_space *space = broker->node->disk;

    disk_survey_close(broker);
    while (broker->index == 0 && (space->is_measuring || space->monitor.is_saving)) {
        io_loop_wait(broker->loop, io_now_mono_ns(broker->io) + BROKER_POLL_NS);
        (void)io_loop_dispatch(broker->loop);
    }
}

void disk_space_step(struct broker_shard *broker)
{
    struct disk_space *space = broker->node->disk;
    const struct shard_disk_use use = shard_disk_use(broker->shard);
    int64_t appended = use.appended_bytes - broker->disk_use.appended_bytes;
    int64_t flushed = use.flushed_bytes - broker->disk_use.flushed_bytes;
    /* Publish the shard's counts only once they have changed enough, so that the shards rarely
     * write to the memory that they share. */
    if (appended + flushed > space->reserve_bytes / 1024 ||
        use.is_failing != broker->disk_use.is_failing) {
        space->appended_bytes += appended;
        space->flushed_bytes += flushed;
        if (use.is_failing && !broker->disk_use.is_failing) {
            space->failing_count++;
        } else if (!use.is_failing && broker->disk_use.is_failing) {
            space->failing_count--;
        }
        broker->disk_use = use;
    }
    shard_set_space(broker->shard, space->total_bytes,
                    (uint64_t)shard_default_reserve(space->total_bytes), spare_bytes(space),
                    is_below(space, disk_space_low_bytes(space)));
    if (dir_has_wal_dir(broker->node->dir)) {
        shard_set_wal_space(broker->shard, space->wal_spare_bytes);
    }
    if (disk_space_state(broker, broker->node->self.node) == DISK_FULL) {
        shard_hurry_compaction(broker->shard);
    }
    disk_survey_step(broker);
    if (broker->index != 0) {
        return;
    }
    update_state(broker);
    disk_monitor_step(broker);
    bool has_dropped =
        disk_space_free_bytes(space) < space->measured_bytes - space->measured_bytes / 16;
    if (!space->is_measuring && (broker->now_ns >= space->measure_ns || has_dropped)) {
        space->is_measuring = true;
        space->measure_ns = broker->now_ns + measure_interval_ns(space);
        space->job = (struct io_job){.run = measure_run, .done = measure_done, .ctx = broker};
        io_job_start(broker->loop, &space->job);
    }
}

enum disk_state disk_space_state(const struct broker_shard *broker, struct node_id node)
{
    enum disk_state state =
        epoch_node_is_valid(node) ? broker->node->disk->states[node.value] & ~DISK_TIGHT : DISK_OK;
    return MIN(state, DISK_FULL);
}

uint64_t disk_space_full_ns(const struct broker_shard *broker)
{
    bool is_full =
        broker->index == 0 && disk_space_state(broker, broker->node->self.node) == DISK_FULL;
    return is_full ? broker->now_ns - broker->node->disk->full_since_ns : 0;
}

struct node_id disk_space_find_low_node(const struct broker_shard *broker)
{
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        if (peer_is_alive(peer) && disk_space_state(broker, peer->member.node) != DISK_OK) {
            return peer->member.node;
        }
    }
    struct node_id self = broker->node->self.node;
    return disk_space_state(broker, self) != DISK_OK ? self : (struct node_id){0};
}

static uint32_t voters_below(const struct hosted_partition *hosted, enum disk_state state)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;
    uint32_t voters = 0;
    for (int32_t number = 0; number < set->member_count; number++) {
        struct node_id node = set->members[number].node;
        const struct peer *peer = broker_find_peer(hosted->broker, node);
        if (peer && peer_is_alive(peer) &&
            (hosted->broker->node->disk->states[node.value] & ~DISK_TIGHT) < (int)state) {
            voters |= 1U << number;
        }
    }
    return voters;
}

uint32_t disk_space_voters(const struct hosted_partition *hosted)
{
    return voters_below(hosted, DISK_FULL);
}

static enum pyr_err check_reserve(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    const struct broker_shard *broker = hosted->broker;
    const struct disk_space *space = broker->node->disk;
    const struct replica_status status = replica_status(hosted->replica);
    struct node_id self = broker->node->self.node;
    if (status.role != CONSENSUS_LEADER) {
        return PYR_OK;
    }
    if (disk_space_state(broker, self) == DISK_FULL || is_below(space, space->reserve_bytes)) {
        return err_set(reterr, PYR_ERR_DISK_FULL,
                       "log '%s': the disk of node %" PRId32 " is full (%s); " DISK_ADVICE,
                       hosted->name, self.value,
                       describe_shortage(space, disk_space_resume_bytes(space)).text);
    }
    for (int32_t number = 0; number < status.voters->member_count; number++) {
        struct node_id node = status.voters->members[number].node;
        if (disk_space_state(broker, node) == DISK_FULL &&
            1 + __builtin_popcount(disk_space_voters(hosted)) < hosted_write_quorum(hosted)) {
            return err_set(reterr, PYR_ERR_DISK_FULL,
                           "log '%s': the disk of node %" PRId32
                           " is full, which leaves fewer replicas than the write quorum of %" PRId32
                           "; " DISK_ADVICE,
                           hosted->name, node.value, hosted_write_quorum(hosted));
        }
    }
    return PYR_OK;
}

/* A batch may need its size twice, in the WAL and in a segment. Refuse a large one that would then
 * leave less than half of the reserve. If the node deletes its oldest records instead, it makes
 * space only after the batch has arrived, so refusing would block the producer forever. */
static enum pyr_err check_batch_fits(const struct hosted_partition *hosted,
                                     const struct produce_op *produce,
                                     struct pyr_error *reterr)
{
    const struct disk_space *space = hosted->broker->node->disk;
    int64_t batch_bytes = produce->op.kind == OP_PRODUCE ? (int64_t)produce->batch.count : 0;
    int64_t needed_bytes = space->reserve_bytes / 2 + 2 * batch_bytes;

    if (replica_status(hosted->replica).role != CONSENSUS_LEADER ||
        !is_below(space, needed_bytes)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_DISK_FULL,
                   "log '%s': the disk of node %" PRId32 " is too full for a batch of %" PRId64
                   " KiB (%s); " DISK_ADVICE,
                   hosted->name, hosted->broker->node->self.node.value, batch_bytes / KIB,
                   describe_shortage(space, needed_bytes).text);
}

/* Return whether @produce only deletes keys. Compressed batches are not inspected. */
static bool only_deletes(const struct produce_op *produce)
{
    if (produce->op.kind != OP_PRODUCE) {
        return produce->only_deletes;
    }
    const struct batch_header *header = &produce->validation.header;
    if (produce->is_restored || batch_codec(header) != BATCH_CODEC_NONE) {
        return false;
    }
    struct record_iter records;
    struct record_view record;
    record_iter_init(&records, header, batch_records(produce->batch, header));
    while (record_iter_next(&records, &record)) {
        if (!record_is_null(record.value)) {
            return false;
        }
    }
    return true;
}

enum pyr_err disk_space_check_produce(const struct hosted_partition *hosted,
                                      const struct produce_op *produce,
                                      struct pyr_error *reterr)
{
    const struct disk_space *space = hosted->broker->node->disk;
    enum pyr_err err = check_reserve(hosted, reterr);
    if (err == PYR_OK && !disk_policy_deletes(hosted->broker)) {
        err = check_batch_fits(hosted, produce, reterr);
    }
    if (!replica_status(hosted->replica).options->is_compacted) {
        return err;
    }
    uint32_t voters = voters_below(hosted, DISK_EXHAUSTED);
    if (err == PYR_OK && (voters == disk_space_voters(hosted) || !only_deletes(produce))) {
        return PYR_OK;
    }
    /* Speed up compaction on this leader even if only a follower's disk is full. If a log is idle,
     * the follower can roll and compact its active segment only after the leader has written the
     * current time into that log. */
    shard_hurry_compaction(hosted->broker->shard);
    bool has_space = !is_below(space, space->reserve_bytes / 2) &&
                     1 + __builtin_popcount(voters) >= hosted_write_quorum(hosted);
    return has_space && only_deletes(produce) ? PYR_OK : err;
}

static bool has_records(struct bytes batches)
{
    struct batch_iter iter = {.rest = batches};
    while (batch_iter_try_next(&iter)) {
        if (!batch_is_control(&iter.header)) {
            return true;
        }
    }
    return iter.rest.count > 0;
}

bool disk_space_rejects(struct hosted_partition *hosted, const struct wire_message *message)
{
    const struct disk_space *space = hosted->broker->node->disk;
    /* Include this shard's appends that disk_space_step() has not yet subtracted from the free
     * space. Many replication messages can arrive between two of its calls. */
    int64_t uncounted = shard_disk_use(hosted->broker->shard).appended_bytes -
                        hosted->broker->disk_use.appended_bytes;
    if (hosted->is_internal || !is_below(space, space->reserve_bytes / 2 + uncounted)) {
        return false;
    }
    if (message->kind != WIRE_APPEND) {
        return message->kind == WIRE_REPAIR_RESPONSE && message->as.repair.is_copy;
    }
    const struct wire_append *append = &message->as.append;
    int64_t end = replica_status(hosted->replica).end;
    if (message->payload.count == 0) {
        /* This follower has dropped records for lack of disk space, and still lacks them. Drop the
         * leader's empty append messages too, because a response would only make the leader resend
         * those records. */
        return hosted->rejected_end > end && append->before.end <= end && append->committed > end;
    }
    /* Although the disk is full, accept uncommitted records that cannot reach a write quorum
     * without this replica. Until they commit, neither an election nor a deletion of old records
     * can complete. There are only few such records, because the leader refuses further produces in
     * this state. */
    if (append->offset_end > append->committed &&
        __builtin_popcount(disk_space_voters(hosted)) < hosted_write_quorum(hosted)) {
        return false;
    }
    if (!has_records(message->payload)) {
        return false;
    }
    hosted->rejected_end = append->offset_end;
    return true;
}
