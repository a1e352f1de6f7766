/* SPDX-License-Identifier: Apache-2.0 */
#include "group/host/time_lag.h"

#include "base/endian.h"
#include "base/time_units.h"
#include "group/host/coordinator.h"
#include "group/offsets_key.h"
#include "node/data/remote_log.h"
#include "node/shard/metadata_view.h"
#include "record/batch.h"

/* Producers take timestamps from their wall clocks, so the expiry clock is no use here. */
static int64_t age_of_timestamp_ms(struct io *io, int64_t timestamp_ms)
{
    return MAX(io_now_wall_ms(io) - MAX(timestamp_ms, 0), 1);
}

/* -- On a partition's leader -- */

/* Serves one OP_LAG. */
struct age_search {
    struct task task;
    struct message_op *op;
    struct record_offset offset; /* The next offset to read. */
};

static uint8_t percent_of_limit(int64_t used, uint64_t limit)
{
    if (used <= 0 || limit == 0) {
        return 0;
    }
    return (uint8_t)MIN(100.0 * (double)used / (double)limit, 100.0);
}

/* Return how much of a retention limit the record at @offset, which is @age_ms old, has used up. */
static uint8_t retention_percent(struct hosted_partition *hosted,
                                 struct record_offset offset,
                                 int64_t age_ms)
{
    const struct partition_options *options = replica_status(hosted->replica).options;
    const struct log_suffix suffix = segment_log_suffix(hosted->partition->segments, offset);
    int64_t retained_ms = age_ms;

    /* Retention counts from the append, but this node knows only when the record's segment got its
     * last batch. The timestamp tells how much earlier the record came. Producers choose it, so it
     * is ignored if it lies far outside the segment's span. */
    if (!hosted_is_remote(hosted, offset)) {
        int64_t segment_ms = 0;
        if (suffix.clock_ms > 0) {
            segment_ms = partition_now_ms(hosted->partition) - suffix.clock_ms;
        }
        bool is_plausible =
            age_ms > segment_ms && (uint64_t)(age_ms - segment_ms) / 2 <= options->segment_age_ms;
        retained_ms = is_plausible ? age_ms : segment_ms;
    }
    return MAX(percent_of_limit(retained_ms, options->retention_ms),
               percent_of_limit((int64_t)suffix.bytes, options->retention_bytes));
}

static enum task_result fetch_unread_batch(struct task *task)
{
    const struct age_search *search = (struct age_search *)task;
    struct group_shard *shard = feature_shard_state(task->broker, &group_feature);
    bool is_remote = hosted_is_remote(task->hosted, search->offset);
    const struct fetch_op fetch = {
        .op = {.kind = OP_FETCH, .timeout_ms = is_remote ? LAG_SEARCH_MS : 0},
        .offset = search->offset,
        .isolation = ISOLATION_FILTERED,
        .bytes_max = BLOCK_BYTES,
        .has_strict_timeout = true,
        .is_probe = true,
        .cleaned_to = INT64_MAX};

    if (task->broker->now_ns >= search->op->op.since_ns + (LAG_SEARCH_MS * NS_PER_MS)) {
        return TASK_DONE;
    }
    TASK_TRY(task_acquire(task, &shard->time_lags.readers, LAG_READS_MAX));
    return task_submit(task, &fetch.op, sizeof fetch);
}

/* Copy the header of the first batch of @fetch, which may span its pieces, to @ret_header. */
static void copy_first_header(const struct fetch_op *fetch, uint8_t ret_header[BATCH_HEADER_BYTES])
{
    size_t copied = 0;

    for (uint32_t index = 0; index < fetch->piece_count && copied < BATCH_HEADER_BYTES; index++) {
        size_t count = MIN(fetch->pieces[index].count, BATCH_HEADER_BYTES - copied);
        memcpy(ret_header + copied, fetch->pieces[index].data, count);
        copied += count;
    }
    ASSERT(copied == BATCH_HEADER_BYTES);
}

/* Go on at @next, because there is no record for a consumer before it. */
static enum task_result continue_age_search(struct age_search *search,
                                            const struct fetch_op *fetch,
                                            int64_t next)
{
    if (fetch->stable.value >= 0 && next >= fetch->stable.value) {
        search->op->result.lag_response.age_ms = 0;
        return TASK_DONE;
    }
    if (next <= search->offset.value) {
        return TASK_DONE;
    }
    search->offset.value = next;
    return TASK_REPEAT;
}

static enum task_result take_unread_batch(struct task *task)
{
    struct age_search *search = (struct age_search *)task;
    struct wire_lag_response *result = &search->op->result.lag_response;
    const struct fetch_op *fetch = (const struct fetch_op *)task_response(task);
    uint8_t header[BATCH_HEADER_BYTES];

    if (fetch->op.status != STATUS_OK) {
        return TASK_DONE;
    }
    if (fetch->bytes == 0) {
        return continue_age_search(search, fetch, fetch->offset_next.value);
    }
    copy_first_header(fetch, header);
    if (get_be32(header + BATCH_RECORD_COUNT_POSITION) == 0) {
        uint64_t last = get_be64(header) + get_be32(header + BATCH_LAST_OFFSET_DELTA_POSITION);
        return continue_age_search(search, fetch, (int64_t)last + 1);
    }
    int64_t timestamp_ms = (int64_t)get_be64(header + BATCH_MAX_TIMESTAMP_POSITION);
    if (timestamp_ms >= 0) {
        result->timestamp_ms = timestamp_ms;
        result->age_ms = age_of_timestamp_ms(task->broker->io, timestamp_ms);
    }
    result->retention_percent = retention_percent(task->hosted, search->offset, result->age_ms);
    return TASK_DONE;
}

/* However the search ends, the client gets what is known by then. */
static void stop_age_search(struct task *task)
{
    op_complete(task->broker, &((struct age_search *)task)->op->op, STATUS_OK);
}

static const struct task_kind age_search_task = {
    .activity = "finding the age of an unread record",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct age_search),
    .steps = {fetch_unread_batch, take_unread_batch},
    .stop = stop_age_search,
    .is_only_logged = true,
};

void time_lag_start(struct hosted_partition *hosted, struct op *op)
{
    struct message_op *call = (struct message_op *)op;

    op->is_delay_expected = true; /* No producer or consumer depends on it. */
    if (!replica_leads(hosted->replica, nullptr)) {
        op->leader = hosted_leader(hosted);
        op_complete(hosted->broker, op, STATUS_NOT_LEADER);
        return;
    }
    int64_t start = hosted_bounds(hosted).start.value;
    call->result.lag_response.log_start = start;
    call->result.lag_response.age_ms = -1;
    struct age_search *search = task_start(&age_search_task, hosted);
    if (!search) {
        op_complete(hosted->broker, op, STATUS_NO_MEMORY);
        return;
    }
    search->op = call;
    search->offset.value = MAX(call->args.lag.offset, start);
}

/* -- On a group's coordinator -- */

struct lag_sample {
    struct lag_position current;
    struct lag_position measured;
    int64_t age_ms;       /* The leader's answer for `measured`, or -1. */
    int64_t timestamp_ms; /* Of the record that has this age. */
    uint64_t due_ns;      /* The earliest time of the next measurement. */
    struct stall stall;
};

/* Measures the samples that are due, in the order of their keys. */
struct lag_refresh {
    struct task task;
    struct time_lags *lags;
    struct row_key key; /* Of the last sample that the task has asked about. */
    struct lag_position asked;
};

static struct lag_sample sample_of(const struct kv_view *view)
{
    struct lag_sample sample;

    memcpy(&sample, view->value.data, sizeof sample);
    return sample;
}

static void put_sample(struct time_lags *lags,
                       struct bytes key,
                       const struct lag_sample *sample,
                       int64_t pass)
{
    const struct bytes value = {(const uint8_t *)sample, sizeof *sample};

    IGNORE_ERROR(kv_map_put(&lags->samples, key, value, pass, nullptr),
                 "an offset that does not fit is not measured");
}

/* Return whether the oldest unread record is still the one that was measured. */
static bool has_same_record(const struct lag_sample *sample)
{
    return sample->age_ms > 0 && sample->current.offset == sample->measured.offset;
}

static bool sample_is_due(const struct lag_sample *sample, struct broker_shard *broker)
{
    bool has_no_record = sample->age_ms == 0 && sample->current.offset == sample->measured.offset &&
                         sample->current.end == sample->measured.end;
    /* The record may have been deleted since, and a consumer that skips it commits nothing. So
     * confirm that it exists twice within the shortest stall. */
    bool needs_confirmation = sample->stall.duration_ns > 0 &&
                              broker->now_ns >= sample->due_ns + (STALL_S_MIN * NS_PER_S / 2);
    bool is_known = has_no_record || (has_same_record(sample) && !needs_confirmation);

    if (broker->now_ns < sample->due_ns || is_known) {
        return false;
    }
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(broker), &sample->current.log);
    return partition && view_leader(partition).node.value != 0;
}

static uint64_t stuck_ns_of(const struct stall *stall)
{
    return stall->is_stuck ? stall->duration_ns : 0;
}

struct time_lag time_lag_update(struct time_lags *lags,
                                struct bytes key,
                                const struct lag_position *position,
                                const struct lag_readers *readers,
                                const struct broker_shard *broker)
{
    /* A consumer that keeps up lags only for moments, which are not worth a read. */
    struct lag_sample sample = {.age_ms = -1, .due_ns = broker->now_ns + NS_PER_S};
    struct kv_view view;

    if (kv_map_get(&lags->samples, key, &view)) {
        sample = sample_of(&view);
    }
    sample.current = *position;
    const struct stall_observation observation = {.offset = position->offset,
                                                  .has_record = has_same_record(&sample),
                                                  .has_members = readers->has_members,
                                                  .now_ns = broker->now_ns};
    if (stall_observe(&sample.stall, &observation)) {
        stall_review(&sample.stall, readers->find_subscriber(readers->ctx));
    }
    put_sample(lags, key, &sample, lags->pass);

    int64_t age_ms = MAX(sample.age_ms, 0);
    if (has_same_record(&sample)) {
        age_ms = age_of_timestamp_ms(broker->io, sample.timestamp_ms);
    }
    return (struct time_lag){(uint64_t)age_ms * NS_PER_MS, stuck_ns_of(&sample.stall)};
}

uint64_t time_lag_stuck_ns(const struct time_lags *lags, struct bytes key, int64_t offset)
{
    struct kv_view view;

    if (!kv_map_get(&lags->samples, key, &view)) {
        return 0;
    }
    const struct lag_sample sample = sample_of(&view);
    return sample.stall.offset == offset ? stuck_ns_of(&sample.stall) : 0;
}

void time_lags_end_stalls(struct time_lags *lags, struct bytes prefix)
{
    struct row_key key = {.count = prefix.count};
    struct kv_view view;

    memcpy(key.data, prefix.data, prefix.count);
    while (kv_map_after(&lags->samples, row_key_bytes(&key), &view) &&
           kv_has_prefix(view.key, prefix)) {
        struct lag_sample sample = sample_of(&view);
        memcpy(key.data, view.key.data, view.key.count);
        key.count = view.key.count;
        if (sample.stall.duration_ns > 0) {
            sample.stall = (struct stall){0};
            put_sample(lags, row_key_bytes(&key), &sample, view.version);
        }
    }
}

static enum task_result ask_for_age(struct task *task)
{
    struct lag_refresh *refresh = (struct lag_refresh *)task;
    struct kv_view view = {.key = row_key_bytes(&refresh->key)};

    while (kv_map_after(&refresh->lags->samples, view.key, &view)) {
        const struct lag_sample sample = sample_of(&view);
        if (sample_is_due(&sample, task->broker)) {
            const struct task_call call = {.kind = OP_LAG,
                                           .log = sample.current.log,
                                           .timeout_ms = 3 * LAG_SEARCH_MS,
                                           .args.lag = {sample.current.log, sample.current.offset}};
            memcpy(refresh->key.data, view.key.data, view.key.count);
            refresh->key.count = view.key.count;
            refresh->asked = sample.current;
            return task_call(task, &call);
        }
    }
    return TASK_DONE;
}

static enum task_result store_age(struct task *task)
{
    const struct lag_refresh *refresh = (struct lag_refresh *)task;
    const struct message_op *response = (const struct message_op *)task_response(task);
    const struct bytes key = row_key_bytes(&refresh->key);
    struct time_lags *lags = refresh->lags;
    struct kv_view view;

    if (!kv_map_get(&lags->samples, key, &view)) {
        return TASK_REPEAT;
    }
    struct lag_sample sample = sample_of(&view);
    if (response->op.status == STATUS_OK && response->result.lag_response.age_ms >= 0) {
        sample.measured = refresh->asked;
        sample.timestamp_ms = response->result.lag_response.timestamp_ms;
        sample.age_ms = response->result.lag_response.age_ms;
    }
    uint64_t wait_s = MAX(lags->samples.count / LAG_REFRESHES_PER_S, LAG_REFRESH_S_MIN);
    sample.due_ns = task->broker->now_ns + (wait_s * NS_PER_S);
    put_sample(lags, key, &sample, view.version);
    return TASK_REPEAT;
}

static void stop_lag_refresh(struct task *task)
{
    ((struct lag_refresh *)task)->lags->is_refreshing = false;
}

static const struct task_kind lag_refresh_task = {
    .activity = "measuring consumer lag in time",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct lag_refresh),
    .steps = {ask_for_age, store_age},
    .stop = stop_lag_refresh,
    .is_only_logged = true,
};

void time_lags_end_pass(struct time_lags *lags, struct broker_shard *broker)
{
    struct kv_view next;
    bool has_next = kv_map_seek(&lags->samples, bytes_of_text(""), &next);
    bool has_due = false;

    while (has_next) {
        const struct kv_view view = next;
        const struct lag_sample sample = sample_of(&view);
        has_next = kv_map_next(&lags->samples, &next);
        if (view.version != lags->pass) {
            (void)kv_map_delete(&lags->samples, view.key);
        } else if (!has_due) {
            has_due = sample_is_due(&sample, broker);
        }
    }
    lags->pass++;
    if (!has_due || lags->is_refreshing) {
        return;
    }
    struct lag_refresh *refresh = task_start_on_shard(&lag_refresh_task, broker);
    if (refresh) {
        refresh->lags = lags;
        lags->is_refreshing = true;
    }
}
