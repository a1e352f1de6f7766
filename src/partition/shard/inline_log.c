/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/shard/inline_log.h"

#include "base/endian.h"
#include "base/mutant.h"
#include "partition/shard/internal.h"
#include "partition/state/clock_record.h"

/* Logs that have no directory yet may together take a third of the write cache. */
enum { CACHE_SHARE = 3 };

static_assert(sizeof(uint32_t) + LOG_NAME_BYTES_MAX - 1 == WAL_STATE_PAYLOAD_BYTES_MAX,
              "a replica's first WAL entry holds any name, and any name in it fits a log");

bool inline_is_allowed(const struct shard *shard,
                       const char *name,
                       const struct partition_options *options)
{
    uint32_t from = shard->options.inline_from;
    return options->is_replicated && from > 0 && shard->partition_count + 1 >= from &&
           !own_topic_is_metadata(dir_own_topic(shard->dir, name)) &&
           shard->inline_logs.count + shard->creating_inline_count <
               shard->options.cache_bytes_max / CACHE_SHARE / BLOCK_BYTES;
}

bool inline_entry_decode(const struct wal_entry *entry, struct log_state *ret_state)
{
    const struct bytes payload = entry->parts[0];
    if (entry->kind != WAL_ENTRY_PROMISE || entry->number != 1 ||
        payload.count <= sizeof(uint32_t) || payload.count > WAL_STATE_PAYLOAD_BYTES_MAX) {
        return false;
    }
    *ret_state = (struct log_state){.id = entry->log,
                                    .epoch_last = -1,
                                    .is_replicated = true,
                                    .is_inline = true,
                                    .assignment_epoch = get_le32(payload.data)};
    memcpy(ret_state->name, payload.data + sizeof(uint32_t), payload.count - sizeof(uint32_t));
    return true;
}

void inline_on_records(struct partition *partition)
{
    ASSERT(partition->is_inline);

    bool is_covered = partition->entry_checkpointed > 0 || partition->checkpoint.entry_number > 0;
    if (!is_covered) {
        checkpoint_request_paced(partition->shard);
    }
}

/* -- Creating the directory -- */

enum pyr_err log_create_dir(const struct shard *shard,
                            const struct log_state *state,
                            bool may_exist,
                            struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    dir_path(shard->dir, state->name, path);
    struct segment_metadata metadata = {.log = state->id,
                                        .topic = state->id,
                                        .assignment_epoch = state->assignment_epoch};
    int error = 0;
    enum pyr_err err = segment_log_create(shard->io, path, &metadata, reterr);
    if (err == PYR_ERR_EXISTS && may_exist) {
        err = segment_log_identify(shard->io, path, &metadata, reterr);
        if (err == PYR_OK && !log_id_equal(&metadata.log, &state->id)) {
            err = PYR_ERR_EXISTS; /* The directory belongs to another log. */
        }
        if (err == PYR_OK) {
            error = io_sync_dir(shard->io, path);
        }
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "cannot create log '%s'", state->name);
        return err;
    }
    if (error == 0 && !(may_exist && MUTANT(inline_dir_unsynced))) {
        error = io_sync_dir(shard->io, shard->dir->path);
    }
    return err_check_errno(reterr, error, "cannot create log '%s': cannot sync directory '%s'",
                           state->name, shard->dir->path);
}

enum pyr_err inline_create_dir(const struct partition *partition, struct pyr_error *reterr)
{
    struct log_state state = {.id = partition->id, .assignment_epoch = partition->assignment_epoch};
    memcpy(state.name, partition->name, sizeof state.name);
    return log_create_dir(partition->shard, &state, true, reterr);
}

static void create_run(struct work *work)
{
    if (inline_create_dir(work->partition, &work->as.create) == PYR_OK) {
        work->as.create = (struct pyr_error){0};
    }
}

static void leave_inline_form(struct partition *partition)
{
    struct shard *shard = partition->shard;

    partition->is_inline = false;
    partition->wants_dir = false;
    shard->inline_logs.count--;
    if (partition->offset_committed > 0) {
        shard_dirty(shard, partition);
    }
}

static void create_apply(struct shard *shard, struct work *work)
{
    struct partition *partition = work->partition;
    const struct pyr_error *error = &work->as.create;
    if (error->code != PYR_OK || !flush_allocate(partition)) {
        list_push_back(&shard->inline_logs.creations, &partition->inline_link);
        shard->inline_logs.retry_ns = io_now_mono_ns(shard->io) + DISK_FULL_RETRY_NS;
        if (error->code == PYR_ERR_DISK_FULL) {
            shard_disk_full(shard, error);
        } else if (error->code != PYR_OK && !err_is_shortage(error->code)) {
            shard_fail(shard, error);
        }
        return;
    }
    leave_inline_form(partition);
    shard_disk_has_space(shard);
    shard->progress++;
    shard_wake_replica(partition);
}

void inline_request_dir(struct partition *partition)
{
    if (!partition->is_inline || partition->wants_dir || partition->is_deleting) {
        return;
    }
    partition->wants_dir = true;
    list_push_back(&partition->shard->inline_logs.creations, &partition->inline_link);
    shard_wake_by(partition->shard, &partition->shard->inline_logs.timer, 0);
}

enum pyr_err inline_create_now(struct partition *partition, struct pyr_error *reterr)
{
    if (!partition->wants_dir) {
        return PYR_OK;
    }
    TRY(inline_create_dir(partition, reterr));
    if (!flush_allocate(partition)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening log '%s'",
                       partition->name);
    }
    list_remove(&partition->inline_link);
    leave_inline_form(partition);
    return PYR_OK;
}

enum pyr_err partition_require_dir(struct partition *partition, struct pyr_error *reterr)
{
    inline_request_dir(partition);
    /* The caller is waiting, so create this directory before those of other logs. */
    if (list_is_linked(&partition->inline_link)) {
        list_remove(&partition->inline_link);
        list_push_front(&partition->shard->inline_logs.creations, &partition->inline_link);
    }
    if (partition->is_inline) {
        return err_set(reterr, PYR_ERR_BUSY, "the directory of log '%s' is being created; retry",
                       partition->name);
    }
    return PYR_OK;
}

/* -- Scheduling -- */

void inline_count_log(struct partition *partition, bool is_added)
{
    if (is_added) {
        partition->shard->inline_logs.count++;
        return;
    }
    partition->shard->inline_logs.count--;
    if (list_is_linked(&partition->inline_link)) {
        list_remove(&partition->inline_link);
    }
}

int64_t inline_end_ms(const struct partition *partition)
{
    const struct partition_options *options = &partition->options;
    if (partition->offset_end == partition->cached.internal_count) {
        return INT64_MAX; /* The log has no records. */
    }
    bool has_tiny_segments = options->segment_bytes > 0 && options->segment_bytes < BLOCK_BYTES;
    if (options->is_compacted || has_tiny_segments) {
        return 0;
    }
    if (options->segment_age_ms == 0 || options->segment_age_ms > INT64_MAX / 2) {
        return INT64_MAX;
    }
    /* Retention removes only segments that have rolled, so find out when the first segment would
     * roll. Its age counts from the first time that the log has recorded. */
    struct batch_iter iter = {
        .rest = {partition->cached.first->data, partition->cached.first->bytes_used}};
    int64_t first_ms = 0;
    while (batch_iter_next(&iter) && batch_is_control(&iter.header)) {
        if (clock_read(iter.data, &iter.header, &first_ms)) {
            break;
        }
    }
    return first_ms < INT64_MAX / 2 ? first_ms + (int64_t)options->segment_age_ms : 0;
}

/* Request directories for a few of the logs that have none, so that their cached batches can be
 * flushed and evicted. */
static void free_cache_space(struct shard *shard)
{
    uint32_t count = shard->inline_logs.count > 0 ? 0 : SHARD_JOBS_MAX;
    for (struct partition *at = shard->partitions; at && count < SHARD_JOBS_MAX; at = at->next) {
        if (at->is_inline && at->offset_committed > 0) {
            inline_request_dir(at);
            count++;
        }
    }
}

void shard_inline_step(struct shard *shard)
{
    if (shard->inline_logs.is_cache_short) {
        shard->inline_logs.is_cache_short = false;
        free_cache_space(shard);
    }
    if (shard->inline_logs.count == 0 || shard->failure.code != PYR_OK) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    LIST_FOREACH (node, &shard->inline_logs.creations) {
        struct work *work = shard_work_free(shard);
        if (!work) {
            break;
        }
        if (now_ns < shard->inline_logs.retry_ns) {
            shard_wake_by(shard, &shard->inline_logs.timer, shard->inline_logs.retry_ns);
            break;
        }
        list_remove(node);
        work_assign(work, WORK_CREATE, container_of(node, struct partition, inline_link));
        work->run = create_run;
        work->apply = create_apply;
        work_start(work, shard);
    }
}
