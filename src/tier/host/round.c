/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/round.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "partition/replica/tier.h"
#include "partition/replica/transactions.h"
#include "tier/host/attach.h"
#include "tier/host/cache.h"
#include "tier/host/key_scan.h"
#include "tier/host/object_builder.h"
#include "tier/host/tier.h"

enum {
    ROUNDS_MAX = 8, /* Per shard. */
    ROUND_OBJECTS_MAX = 8,
    PUT_ATTEMPTS = 3,   /* Single failures are routine on S3, and a new round costs far more. */
    BRIEF_FAILURES = 2, /* This many failed attempts say nothing about the store's free space. */
};

/* After a failed PUT, a round keeps its place among the ROUNDS_MAX for this long. Otherwise a shard
 * with many partitions would fill objects at full speed for a store that refuses them all. */
#define REFUSED_PUT_NS NS_PER_S

struct upload {
    struct list_node link;
    struct object_request request; /* It owns the data. */
    uint32_t failure_count;
};

/* What one attempt of a round holds. It starts zeroed. */
struct round_attempt {
    uint64_t owner_check;       /* The ownership check to wait for. */
    struct tier_mark mark;      /* Starts as the committed mark, and becomes the next one. */
    struct key_scan *manifests; /* NULL unless the committed manifest is missing. */

    struct tier_entry *entries; /* Of the next manifest. */
    size_t capacity;
    uint32_t count;
    struct tier_txn_summary summary; /* Of `entries`. */
    uint32_t settings_crc;

    uint32_t object_count;
    int64_t raw_end; /* The objects have no batch from this raw offset on. */
    bool has_order;  /* `order` is in use, and counts against the shard's memory for uploads. */
    struct object_order order;
    struct list uploads;        /* Those that are not known to have succeeded. */
    struct pyr_error put_error; /* Set once one of them has failed for good. */
    uint64_t give_up_ns;        /* When the attempt fails because of that. */
};

struct round {
    struct task task;
    struct tier_reader reader;
    struct round_attempt attempt;
};

static struct round_attempt *attempt_of(struct task *task)
{
    return &((struct round *)task)->attempt;
}

static enum task_result fail_for_memory(struct task *task)
{
    return task_fail(task, "out of memory for an upload");
}

/* -- Memory -- */

static void release_upload_bytes(struct broker_shard *broker, uint64_t bytes)
{
    struct tier_uploads *uploads = &tier_shard_of(broker)->uploads;
    ASSERT(uploads->bytes >= bytes);

    uploads->bytes -= bytes;
    task_wake_first(&uploads->memory);
}

/* Return TASK_NEXT once the memory for an object is reserved for @task. */
static enum task_result reserve_object(struct task *task)
{
    struct broker_shard *broker = task->broker;
    struct tier_uploads *uploads = &tier_shard_of(broker)->uploads;
    uint64_t object_bytes = tier_object_bytes(broker);
    /* A round that holds nothing may exceed the limit by one object, so that even a tiny limit
     * allows progress. For the same reason, the budget never refuses the shard's only object. */
    uint64_t needed = list_is_empty(&attempt_of(task)->uploads) ? 0 : object_bytes;
    bool fits = uploads->bytes == 0 ||
                (uploads->bytes + needed <= tier_memory_bytes(broker) &&
                 object_bytes <= budget_available(broker->io, ACCOUNT_NODE, MEMORY_REQUESTS));

    if (!task_is_first(task, &uploads->memory) || !fits) {
        return task_wait_in(task, &uploads->memory);
    }
    task_leave_queue(task);
    uploads->bytes += object_bytes;
    return TASK_NEXT;
}

static void drop_order(struct task *task)
{
    struct round_attempt *attempt = attempt_of(task);

    if (attempt->has_order) {
        object_order_clear(&attempt->order, task->broker->io);
        attempt->has_order = false;
        release_upload_bytes(task->broker, tier_object_bytes(task->broker));
    }
}

/* -- Sending -- */

static void free_upload(struct broker_shard *broker, struct upload *upload)
{
    ASSERT(!task_object_is_pending(&upload->request)); /* TSK-3 */

    list_remove(&upload->link);
    release_upload_bytes(broker, upload->request.data.count);
    io_free(broker->io, upload->request.data.data);
    io_free(broker->io, upload);
}

/* Take over @data, and start to store it under @key. */
static enum task_result start_upload(struct task *task, const char *key, struct bytes_mut data)
{
    struct upload *upload = nullptr;

    if (!IO_RESIZE(task->broker->io, &upload, 0, 1)) {
        io_free(task->broker->io, data.data);
        return fail_for_memory(task);
    }
    /* A leader that was reverted to a snapshot with its memory uses its stamps again. */
    upload->request = (struct object_request){.verb = OBJECT_PUT,
                                              .data = data,
                                              .is_exclusive = !MUTANT(upload_replaces_object)};
    string_copy(bytes_of_text(key), upload->request.key, sizeof upload->request.key);
    list_push_back(&attempt_of(task)->uploads, &upload->link);
    tier_shard_of(task->broker)->uploads.bytes += data.count;
    return task_object(task, &upload->request);
}

/* Free the uploads that have succeeded, and repeat those that have failed. Return TASK_NEXT unless
 * one has failed for good. */
static enum task_result check_uploads(struct task *task)
{
    struct round_attempt *attempt = attempt_of(task);
    uint64_t now_ns = task->broker->now_ns;

    LIST_FOREACH (link, &attempt->uploads) {
        struct upload *upload = container_of(link, struct upload, link);
        if (task_object_is_pending(&upload->request)) {
            continue;
        }
        enum pyr_err err = MUTANT(tier_ignores_put_error) ? PYR_OK : upload->request.error.code;
        bool is_first_failure = err != PYR_OK && attempt->put_error.code == PYR_OK;
        /* If the key exists, nothing proves that an earlier attempt has written it. */
        bool needs_new_stamp = err == PYR_ERR_TIMEOUT || err == PYR_ERR_EXISTS;
        if (is_first_failure && !needs_new_stamp && ++upload->failure_count < PUT_ATTEMPTS) {
            (void)task_object(task, &upload->request);
            continue;
        }
        if (is_first_failure) {
            attempt->put_error = upload->request.error;
            attempt->give_up_ns = now_ns + (needs_new_stamp ? 0 : REFUSED_PUT_NS);
        }
        free_upload(task->broker, upload);
    }
    if (attempt->put_error.code == PYR_OK) {
        return TASK_NEXT;
    }
    drop_order(task);
    return now_ns < attempt->give_up_ns ? task_sleep(task, attempt->give_up_ns)
                                        : task_fail(task, "%s", attempt->put_error.message);
}

/* Return TASK_NEXT once the store has acknowledged all that the round has sent. */
static enum task_result await_uploads(struct task *task)
{
    TASK_TRY(check_uploads(task));
    return list_is_empty(&attempt_of(task)->uploads) ? TASK_NEXT : TASK_WAIT;
}

static struct tier_stamp next_stamp(const struct task *task)
{
    struct tier_leader *leader = tier_leader_of(task);
    ASSERT(leader->stamp.generation > 0); /* An ownership check has succeeded. */

    leader->stamp.serial++;
    return leader->stamp;
}

/* Encode the last @count entries, and @tail, as an index with @stamp. The result, which the caller
 * must free, is NULL if out of memory. */
static struct bytes_mut encode_index(struct task *task,
                                     struct tier_stamp stamp,
                                     uint32_t count,
                                     struct bytes tail)
{
    const struct round_attempt *attempt = attempt_of(task);
    const struct tier_index index = {.log = task->hosted->id,
                                     .stamp = stamp,
                                     .phase = attempt->mark.phase,
                                     .count = count,
                                     .start = attempt->mark.start,
                                     .end = attempt->mark.end,
                                     .tail = tail};
    size_t bytes = tier_index_bytes(count, tail.count);
    const struct bytes_mut data = {io_alloc(task->broker->io, bytes, 1), bytes};

    if (data.data) {
        tier_index_encode(&index, count > 0 ? &attempt->entries[attempt->count - count] : nullptr,
                          data);
    }
    return data;
}

/* Take over @data, and start to store it as the object or page of @entry. */
static enum task_result put_data(struct task *task,
                                 const struct tier_entry *entry,
                                 struct bytes_mut data)
{
    char key[OBJECT_KEY_BYTES];

    tier_key_data(key, &task->hosted->id, entry->key_end, entry->stamp);
    return start_upload(task, key, data);
}

/* Store the last @count entries as a page, which replaces them. */
static enum task_result put_page(struct task *task, uint32_t count)
{
    struct round_attempt *attempt = attempt_of(task);
    struct tier_entry *first = &attempt->entries[attempt->count - count];
    const struct tier_stamp stamp = next_stamp(task);
    const struct bytes_mut data = encode_index(task, stamp, count, (struct bytes){0});

    if (!data.data) {
        return fail_for_memory(task);
    }
    *first = tier_entry_parent(first, count, stamp, 0, (struct bytes){data.data, data.count});
    attempt->count -= count - 1;
    return put_data(task, first, data);
}

/* -- Beginning -- */

static enum task_result begin_round(struct task *task)
{
    struct round_attempt *attempt = attempt_of(task);
    struct hosted_partition *hosted = task->hosted;

    TASK_TRY(task_acquire(task, &tier_shard_of(task->broker)->uploads.rounds, ROUNDS_MAX));
    if (!replica_tier_is_settled(hosted->replica)) {
        return tier_await_replica(task);
    }
    if (task->failure_count > 0) {
        tier_age_backlog(tier_leader_of(task));
    }
    attempt->mark = *replica_tier_mark(hosted->replica);
    /* A node that the last successful check has missed may have registered since. */
    bool is_incomplete = tier_shard_of(task->broker)->owner.error.code == PYR_OK &&
                         tier_owner_check_replicas(hosted, nullptr) != PYR_OK;
    attempt->owner_check =
        is_incomplete ? tier_owner_next_check(task->broker) : tier_owner_recent_check(task->broker);
    tier_reader_bind_task(&((struct round *)task)->reader, task);
    return TASK_NEXT;
}

static enum task_result confirm_owner(struct task *task)
{
    struct tier_stamp *stamp = &tier_leader_of(task)->stamp;
    struct pyr_error error;

    TASK_TRY(tier_owner_confirm(task, attempt_of(task)->owner_check, &stamp->generation));
    return tier_owner_check_replicas(task->hosted, &error) == PYR_OK
               ? TASK_NEXT
               : task_fail(task, "%s", error.message);
}

/* -- The committed manifest -- */

enum task_result tier_check_stamp(struct task *task, struct tier_stamp stamp)
{
    const struct tier_leader *leader = tier_leader_of(task);
    struct hosted_partition *hosted = task->hosted;
    int32_t own = task->epoch;
    int32_t epoch = (int32_t)stamp.epoch;

    if (stamp.generation != leader->stamp.generation ||
        tier_stamp_compare(stamp, leader->stamp) <= 0 || epoch < own ||
        !epoch_is_plausible(epoch, own)) {
        return TASK_NEXT;
    }
    if (epoch > own || epoch_next(own, hosted->self.node, &epoch) == PYR_OK) {
        replica_on_heartbeat_rejected(hosted->replica, &hosted->self, epoch);
    }
    return task_fail(task, "a newer leader has written to the store, so this leader steps down");
}

/* Return TASK_NEXT if the round's stamps will be higher than that of its manifest (TIR-3). */
static enum task_result check_manifest_stamp(struct task *task)
{
    const struct tier_stamp manifest = attempt_of(task)->mark.manifest;

    TASK_TRY(tier_check_stamp(task, manifest));
    return tier_stamp_compare(manifest, tier_leader_of(task)->stamp) > 0
               ? task_fail(task, "a newer leader or another cluster has written to the store")
               : TASK_NEXT;
}

/* An unclean recovery can bring back a mark whose manifest has been collected. The newest manifest
 * then takes its place. */
static enum task_result choose_manifest(struct task *task)
{
    struct tier_reader *reader = &((struct round *)task)->reader;
    struct round_attempt *attempt = attempt_of(task);
    struct tier_mark *mark = &attempt->mark;

    if (!attempt->manifests) {
        TASK_TRY(check_manifest_stamp(task));
        if (mark->start >= mark->end) {
            return TASK_NEXT;
        }
        enum tier_result result =
            tier_load_manifest(reader, mark->manifest, &(struct tier_index){0});
        if (result != TIER_FAILED || reader->error.code != PYR_ERR_NOT_FOUND) {
            return result == TIER_WAITING ? TASK_WAIT : TASK_NEXT;
        }
        tier_reader_release(reader); /* So that the cache stops asking for it. */
        TASK_TRY(key_scan_start(&attempt->manifests, task, &task->hosted->id, 'm'));
    }
    TASK_TRY(key_scan_find_newest_manifest(attempt->manifests, &mark->manifest));
    return check_manifest_stamp(task);
}

/* Append the entries of @index that overlap the range of the mark. */
static enum task_result take_entries(struct task *task, const struct tier_index *index)
{
    struct round_attempt *attempt = attempt_of(task);

    if (!IO_RESERVE(task->broker->io, &attempt->entries, &attempt->capacity,
                    (size_t)attempt->count + index->count)) {
        return fail_for_memory(task);
    }
    for (uint32_t number = 0; number < index->count; number++) {
        const struct tier_entry entry = tier_index_entry(index, number);
        if (MAX(entry.first, attempt->mark.start) < MIN(entry.end, attempt->mark.end)) {
            attempt->entries[attempt->count++] = entry;
        }
    }
    return TASK_NEXT;
}

static enum task_result load_manifest(struct task *task)
{
    struct tier_reader *reader = &((struct round *)task)->reader;
    struct round_attempt *attempt = attempt_of(task);
    struct tier_mark *mark = &attempt->mark;
    struct tier_index index = {0};

    if (mark->start >= mark->end) {
        return TASK_NEXT;
    }
    enum tier_result result = tier_load_manifest(reader, mark->manifest, &index);
    if (result == TIER_FAILED &&
        (reader->error.code == PYR_ERR_NOT_FOUND || reader->error.code == PYR_ERR_CORRUPT)) {
        err_wrap(&reader->error,
                 "if storage.remote.url has changed, change it back; otherwise restore the "
                 "manifest, or give up all uploaded records and trim the topic to offset %" PRId64,
                 mark->end);
    }
    TASK_TRY(tier_reader_step_result(reader, result));
    if (!tier_summary_parse(index.tail, &attempt->summary)) {
        /* Version 0.2.0 wrote the manifest, so any of its objects may have transactions. */
        attempt->summary = (struct tier_txn_summary){.end = mark->end,
                                                     .stable = mark->end,
                                                     .unlinked_end = mark->end};
    }
    if (index.end > mark->end) {
        /* The summary describes records that the next manifest no longer has. */
        attempt->summary.end = MIN(attempt->summary.end, mark->end);
        attempt->summary.stable = 0;
        attempt->summary.stable_ms = 0;
        broker_log(task->broker, "upload_rolled_back",
                   "log '%s' was rolled back to before its upload of offsets %" PRId64
                   " to %" PRId64
                   "; that upload is discarded, and the log's current records will replace it",
                   task->hosted->name, mark->end, index.end - 1);
    }
    mark->start = MAX(mark->start, MIN(index.start, mark->end));
    return take_entries(task, &index);
}

/* Make the entries end where the mark does, which matters only for a substitute manifest. */
static enum task_result cut_manifest(struct task *task)
{
    struct tier_reader *reader = &((struct round *)task)->reader;
    struct round_attempt *attempt = attempt_of(task);

    while (attempt->mark.start < attempt->mark.end) {
        const struct tier_entry *last =
            attempt->count > 0 ? &attempt->entries[attempt->count - 1] : nullptr;
        struct tier_index page = {0};
        if (last && last->end == attempt->mark.end) {
            break;
        }
        if (!last || last->level <= TIER_OBJECT) {
            return task_fail(task,
                             "no manifest in the store covers the offsets below %" PRId64
                             "; restore the missing manifest, or give those records up with "
                             "`pyralog topic trim`",
                             attempt->mark.end);
        }
        TASK_TRY(tier_reader_step_result(reader, tier_load_index(reader, last, &page)));
        attempt->count--;
        TASK_TRY(take_entries(task, &page));
    }
    tier_reader_release(reader);
    return TASK_NEXT;
}

/* -- Objects -- */

bool tier_object_is_due(const struct tier_leader *leader, int64_t from, int64_t *ret_limit)
{
    const struct hosted_partition *hosted = leader->hosted;
    const struct tier_settings settings = tier_settings_of(hosted);
    struct offset_pair stable;

    if (tier_mode_of(settings.phase) != TIER_ON || settings.is_paused ||
        !replica_stable_offset(hosted->replica, &stable)) {
        return false;
    }
    if (MUTANT(tier_uploads_unstable)) {
        stable.raw = replica_status(hosted->replica).committed;
        stable.record = partition_record_bounds(hosted->partition).committed;
    }
    *ret_limit = stable.raw; /* TIR-2 */
    return from < stable.record.value &&
           (from < leader->due_end ||
            replica_suffix(hosted->replica, from).bytes >=
                replica_suffix(hosted->replica, stable.record.value).bytes +
                    tier_object_bytes(hosted->broker));
}

/* Return how many objects the round may upload. Unused objects are deleted from the store only
 * after a new manifest is committed, so some rounds upload only that. */
static uint32_t objects_allowed(struct task *task)
{
    const struct tier_leader *leader = tier_leader_of(task);
    const struct tier_mark *mark = &attempt_of(task)->mark;
    /* The store may be full. Retention frees it only through a manifest from this leader. */
    bool may_free_space =
        task->failure_count > BRIEF_FAILURES &&
        (leader->published.phase != mark->phase || leader->published.start < mark->start);

    /* Because the first manifest precedes all objects, `pyralog cluster attach` can tell a lost
     * manifest from an unfinished upload. */
    if (may_free_space || leader->owes_manifest || mark->manifest.generation == 0) {
        return 0;
    }
    /* Rounds that keep failing should leave little garbage behind. */
    return task->failure_count > 0 ? 1 : ROUND_OBJECTS_MAX;
}

/* Have the next object filled, up to the raw offset @raw_limit. */
static enum task_result order_object(struct task *task, int64_t raw_limit)
{
    struct round_attempt *attempt = attempt_of(task);
    const struct tier_entry none = {.end = tier_mark_next(&attempt->mark), .epoch = -1};

    TASK_TRY(reserve_object(task));
    attempt->has_order = true;
    attempt->order = (struct object_order){
        .previous = attempt->count > 0 ? attempt->entries[attempt->count - 1] : none,
        .raw_limit = raw_limit,
        .stamp = next_stamp(task),
        .summary = attempt->summary};
    return object_order_start(&attempt->order, task) ? TASK_NEXT : fail_for_memory(task);
}

/* Store the object that was ordered, and a page for each level of the index that it fills. */
static enum task_result put_object(struct task *task)
{
    struct round_attempt *attempt = attempt_of(task);
    const struct tier_entry entry = attempt->order.entry;
    const struct bytes_mut data = attempt->order.data;
    uint32_t fanout = task->broker->node->remote.fanout;

    if (attempt->order.error.code != PYR_OK) {
        return task_fail(task, "%s", attempt->order.error.message);
    }
    if (!IO_RESERVE(task->broker->io, &attempt->entries, &attempt->capacity, attempt->count + 1)) {
        return fail_for_memory(task);
    }
    ASSERT(data.data && entry.first == attempt->order.previous.end && entry.first < entry.end);
    attempt->entries[attempt->count++] = entry;
    attempt->summary = attempt->order.summary;
    attempt->mark.end = entry.end;
    attempt->object_count++;
    attempt->raw_end = attempt->order.raw_limit;
    attempt->order.data = (struct bytes_mut){0};
    drop_order(task);
    TASK_TRY(put_data(task, &entry, data));
    fanout = fanout > 0 ? fanout : TIER_FANOUT;
    while (attempt->count >= fanout && attempt->entries[attempt->count - fanout].level ==
                                           attempt->entries[attempt->count - 1].level) {
        TASK_TRY(put_page(task, fanout));
    }
    return TASK_NEXT;
}

/* Fill one object after another, and send each while the next is being filled. */
static enum task_result put_objects(struct task *task)
{
    struct round_attempt *attempt = attempt_of(task);
    const struct replica *replica = task->hosted->replica;

    TASK_TRY(check_uploads(task));
    if (!replica_tier_is_settled(replica)) {
        return tier_await_replica(task);
    }
    while (attempt->object_count < objects_allowed(task)) {
        int64_t from = tier_mark_next(&attempt->mark);
        int64_t local_start = replica_local_start(replica).value;
        int64_t raw_limit = 0;
        if (!attempt->has_order && !tier_object_is_due(tier_leader_of(task), from, &raw_limit)) {
            break;
        }
        if (from < local_start && local_start <= replica_tier_mark(replica)->start) {
            drop_order(task); /* A trim has overtaken the round. */
            break;
        }
        if (from < local_start) {
            return task_fail(task,
                             "offsets %" PRId64 " to %" PRId64 " are neither local nor uploaded; "
                             "trim the topic past them",
                             from, local_start - 1);
        }
        if (!attempt->has_order) {
            TASK_TRY(order_object(task, raw_limit));
        }
        if (attempt->order.builder) {
            return TASK_WAIT;
        }
        TASK_TRY(put_object(task));
    }
    /* An upload is discarded if its mark is lost, so its records must not be lost with the mark. */
    if (!replica_tier_may_publish(task->hosted->replica, attempt->raw_end)) {
        return tier_await_replica(task);
    }
    return await_uploads(task);
}

/* -- The new manifest -- */

struct bytes tier_settings_text(const struct hosted_partition *hosted)
{
    static_assert(BROKER_ROWS_BYTES >= TIER_MANIFEST_BYTES_MAX / 4, "the settings fit");
    const struct bytes_mut out = {hosted->broker->rows, TIER_MANIFEST_BYTES_MAX / 4};

    return (struct bytes){out.data, tier_describe_topic(hosted, out)};
}

/* Return the tail of the manifest: the @settings from tier_settings_text, and the summary. */
static struct bytes append_summary(struct task *task, struct bytes settings)
{
    const struct hosted_partition *hosted = task->hosted;
    struct round_attempt *attempt = attempt_of(task);
    struct tier_txn_summary *summary = &attempt->summary;
    struct strbuf text = strbuf_of((char *)hosted->broker->rows + settings.count,
                                   BROKER_ROWS_BYTES - settings.count);
    ASSERT(settings.data == hosted->broker->rows);

    if (summary->stable >= summary->end &&
        tier_mark_next(&attempt->mark) >= partition_record_bounds(hosted->partition).end.value) {
        summary->stable_ms = io_now_wall_ms(hosted->broker->io);
    }
    tier_summary_format(summary, &text);
    return (struct bytes){settings.data, settings.count + text.count};
}

static enum task_result put_manifest(struct task *task)
{
    struct round_attempt *attempt = attempt_of(task);
    struct tier_mark *mark = &attempt->mark;
    const struct bytes settings = tier_settings_text(task->hosted);
    char key[OBJECT_KEY_BYTES];
    /* TIR-3, TIR-5: the store has all that the manifest refers to. */
    ASSERT(list_is_empty(&attempt->uploads) && attempt->put_error.code == PYR_OK);
    ASSERT(!attempt->has_order);

    tier_leader_of(task)->owes_manifest = true;
    if (settings.count == 0) {
        return task_fail(task, "this node does not have the topic's metadata yet");
    }
    attempt->settings_crc = checksum_crc32c(0, settings);
    mark->timestamp_max = -1;
    for (uint32_t number = 0; number < attempt->count; number++) {
        mark->timestamp_max = MAX(mark->timestamp_max, attempt->entries[number].timestamp_max);
    }
    const struct tier_stamp stamp = next_stamp(task);
    ASSERT(tier_stamp_compare(stamp, mark->manifest) > 0); /* TIR-3 */
    const struct bytes_mut data =
        encode_index(task, stamp, attempt->count, append_summary(task, settings));
    if (!data.data) {
        return fail_for_memory(task);
    }
    mark->manifest = stamp;
    tier_cache_add_manifest(task->hosted, stamp, (struct bytes){data.data, data.count});
    tier_key_manifest(key, &task->hosted->id, stamp);
    return start_upload(task, key, data);
}

static enum task_result await_manifest(struct task *task)
{
    TASK_TRY(await_uploads(task));
    attempt_of(task)->owner_check = tier_owner_next_check(task->broker); /* TIR-6 */
    return TASK_NEXT;
}

static enum task_result propose_mark(struct task *task)
{
    const struct round_attempt *attempt = attempt_of(task);
    struct tier_leader *leader = tier_leader_of(task);
    struct replica *replica = task->hosted->replica;
    struct tier_mark mark = attempt->mark;
    struct pyr_error error;

    if (!replica_tier_is_settled(replica)) {
        return tier_await_replica(task);
    }
    const struct tier_mark *committed = replica_tier_mark(replica);
    if (mark.manifest.generation != leader->stamp.generation) {
        return task_fail(task, "the owner of the store changed during the upload");
    }
    /* Only this leader changes the phase, and it cancels its round first. */
    ASSERT(mark.phase == committed->phase);
    /* Trims and evictions may have been committed during the round. */
    mark.start = MAX(mark.start, committed->start);
    mark.evicted_ms = MIN(mark.timestamp_max, committed->evicted_ms);
    enum pyr_err err = replica_tier_propose(replica, &mark, &(struct replica_proposal){0}, &error);
    if (err == PYR_ERR_BUSY) { /* The write cache is full. */
        return tier_await_replica(task);
    }
    if (err != PYR_OK) {
        return task_fail(task, "%s", error.message);
    }
    leader->owes_manifest = false;
    leader->has_new_settings = false;
    leader->expiry_ns = 0;
    if (attempt->object_count > 0) {
        leader->waiting_ms = 0;
    }
    leader->published = (struct tier_published){
        .phase = mark.phase,
        .settings_crc = attempt->settings_crc,
        .start = attempt->mark.start,
        .bytes_end = attempt->count > 0 ? attempt->entries[attempt->count - 1].bytes_end : 0,
        .time_ns = task->broker->now_ns};
    return TASK_DONE;
}

/* A store that hangs can delay `clear` for long, so give up what the requests do not need. */
static void stop_round(struct task *task)
{
    drop_order(task);
    tier_reader_release(&((struct round *)task)->reader);
    tier_stop_work(task);
}

static void clear_round(struct task *task)
{
    struct round_attempt *attempt = attempt_of(task);

    drop_order(task);
    tier_reader_release(&((struct round *)task)->reader);
    LIST_FOREACH (link, &attempt->uploads) {
        free_upload(task->broker, container_of(link, struct upload, link));
    }
    io_free(task->broker->io, attempt->manifests);
    io_free(task->broker->io, attempt->entries);
    *attempt = (struct round_attempt){0};
}

const struct task_kind tier_round_task = {
    .activity = "uploading to the object store",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct round),
    .steps = {begin_round, confirm_owner, choose_manifest, load_manifest, cut_manifest, put_objects,
              put_manifest, await_manifest, confirm_owner, propose_mark},
    .stop = stop_round,
    .clear = clear_round,
    .retry_ns_max = TIER_RETRY_NS_MAX,
    .is_only_logged = true,
};
