/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/round.h"

#include <inttypes.h>
#include <stdalign.h>

#include "base/checksum.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "io/object_store.h"
#include "node/internal.h"
#include "partition/replica/tier.h"
#include "partition/replica/transactions.h"
#include "tier/host/attach.h"
#include "tier/host/cache.h"
#include "tier/host/collect.h"
#include "tier/host/object_builder.h"
#include "tier/host/owner.h"
#include "tier/host/state.h"

enum { ROUNDS_MAX = 8, ROUND_OBJECTS_MAX = 8, PUT_ATTEMPTS = 3 };

struct tier_round {
    struct hosted_partition *hosted;
    uint64_t number;
    size_t step;
    uint64_t owner_ns;     /* The ownership must be confirmed after this time. */
    struct tier_mark mark; /* Starts as the committed mark, and becomes the next one. */
    bool is_manifest_missing;
    bool has_listed;            /* The round has looked for a substitute manifest. */
    struct tier_entry *entries; /* Of the next manifest. */
    size_t capacity;
    uint32_t count;
    uint32_t object_count;
    uint32_t put_count; /* Requests in flight. */
    uint32_t settings_crc;
    struct tier_txn_summary summary; /* Of `entries`. */
    struct object_builder *builder;
    struct pyr_error error; /* Of a PUT. */
};

/* It may outlive its round and its partition. */
struct put {
    struct object_request request;
    struct broker_shard *broker;
    struct log_id log;
    uint64_t round;
    uint32_t failure_count;
};

static enum pyr_err no_memory(struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an upload");
}

static void wake_queue(struct tier_uploads *uploads)
{
    struct list_node *node = list_first(&uploads->queue);
    for (int place = 0; node && place < ROUNDS_MAX; place++) {
        hosted_wake(container_of(node, struct tier_leader, link)->hosted);
        node = list_next(&uploads->queue, node);
    }
}

/* Return the position of @leader in the queue, or ROUNDS_MAX if it is further back. */
static int queue_place(const struct tier_uploads *uploads, const struct tier_leader *leader)
{
    int place = 0;
    for (const struct list_node *node = list_first(&uploads->queue);
         node != &leader->link && place < ROUNDS_MAX; place++) {
        node = list_next(&uploads->queue, node);
    }
    return place;
}

/* -- Requests -- */

static void put_done(struct object_request *request)
{
    struct put *put = request->ctx;
    struct broker_shard *broker = put->broker;
    struct hosted_partition *hosted = hosted_find(broker, &put->log);
    const struct tier_partition *tier = hosted ? tier_partition_of(hosted) : NULL;
    struct tier_round *round = tier && tier->leader ? tier->leader->round : NULL;
    bool has_failed = request->error.code != PYR_OK && !MUTANT(tier_ignores_put_error);

    if (round && round->number == put->round) {
        if (has_failed && request->error.code != PYR_ERR_TIMEOUT &&
            ++put->failure_count < PUT_ATTEMPTS) {
            object_store_start(broker->node->remote.store, broker->loop, request);
            return;
        }
        if (has_failed) {
            round->error = request->error;
            tier_shard_of(broker)->uploads->retry_ns = broker->now_ns + NS_PER_S;
        }
        round->put_count--;
    }
    tier_shard_of(broker)->uploads->bytes -= request->data.count;
    wake_queue(tier_shard_of(broker)->uploads);
    io_free(broker->io, request->data.data);
    io_free(broker->io, put);
}

/* Take over @data, and store it as the object of @entry, or as the manifest if that is NULL. */
static enum pyr_err put_start(struct tier_round *round,
                              const struct tier_entry *entry,
                              struct bytes_mut data,
                              struct pyr_error *reterr)
{
    struct broker_shard *broker = round->hosted->broker;
    struct put *put = io_alloc(broker->io, sizeof *put, alignof(struct put));
    if (!put) {
        io_free(broker->io, data.data);
        return no_memory(reterr);
    }
    *put = (struct put){.request = {.verb = OBJECT_PUT, .data = data, .done = put_done, .ctx = put},
                        .broker = broker,
                        .log = round->hosted->id,
                        .round = round->number};
    if (entry) {
        tier_key_data(put->request.key, &put->log, entry->key_end, entry->stamp);
    } else {
        tier_key_manifest(put->request.key, &put->log, round->mark.manifest);
        tier_cache_add_manifest(round->hosted, round->mark.manifest,
                                (struct bytes){data.data, data.count});
    }
    round->put_count++;
    tier_shard_of(broker)->uploads->bytes += data.count;
    object_store_start(broker->node->remote.store, broker->loop, &put->request);
    return PYR_OK;
}

static struct tier_stamp next_stamp(const struct tier_round *round)
{
    tier_partition_of(round->hosted)->leader->stamp.serial++;
    return tier_partition_of(round->hosted)->leader->stamp;
}

/* Store the last @count entries: as the manifest if there are @settings, and otherwise as a page,
 * which replaces them. */
static enum pyr_err put_index(struct tier_round *round,
                              uint32_t count,
                              struct bytes settings,
                              struct pyr_error *reterr)
{
    struct tier_entry *entries = count > 0 ? &round->entries[round->count - count] : NULL;
    const struct tier_index index = {.log = round->hosted->id,
                                     .stamp = next_stamp(round),
                                     .phase = round->mark.phase,
                                     .count = count,
                                     .start = round->mark.start,
                                     .end = round->mark.end,
                                     .tail = settings};
    size_t bytes = tier_index_bytes(count, settings.count);
    const struct bytes_mut data = {io_alloc(round->hosted->broker->io, bytes, 1), bytes};
    if (!data.data) {
        return no_memory(reterr);
    }
    tier_index_encode(&index, entries, data);
    if (settings.count > 0 || !entries) {
        round->mark.manifest = index.stamp;
        return put_start(round, NULL, data, reterr);
    }
    *entries = tier_entry_parent(entries, count, index.stamp, 0, (struct bytes){data.data, bytes});
    round->count -= count - 1;
    return put_start(round, entries, data, reterr);
}

/* -- The steps of a round -- */

static enum pyr_err confirm_owner(struct tier_round *round, struct pyr_error *reterr)
{
    struct hosted_partition *hosted = round->hosted;
    struct tier_stamp *stamp = &tier_partition_of(hosted)->leader->stamp;
    enum pyr_err err =
        tier_owner_confirm(hosted->broker, round->owner_ns, &stamp->generation, reterr);
    if (err == PYR_ERR_BUSY) {
        hosted_wake_at(hosted, hosted->broker->now_ns);
    }
    return err == PYR_OK ? tier_owner_check_replicas(hosted, reterr) : err;
}

/* Append the entries of @index that overlap the range of the mark. */
static enum pyr_err take_entries(struct tier_round *round,
                                 const struct tier_index *index,
                                 struct pyr_error *reterr)
{
    if (!IO_RESERVE(round->hosted->broker->io, &round->entries, &round->capacity,
                    (size_t)round->count + index->count)) {
        return no_memory(reterr);
    }
    for (uint32_t number = 0; number < index->count; number++) {
        const struct tier_entry entry = tier_index_entry(index, number);
        if (MAX(entry.first, round->mark.start) < MIN(entry.end, round->mark.end)) {
            round->entries[round->count++] = entry;
        }
    }
    return PYR_OK;
}

enum pyr_err tier_check_stamp(struct hosted_partition *hosted,
                              struct tier_stamp stamp,
                              struct pyr_error *reterr)
{
    const struct tier_leader *leader = tier_partition_of(hosted)->leader;
    int32_t own = replica_status(hosted->replica).epoch;
    int32_t epoch = (int32_t)stamp.epoch;

    if (!leader || stamp.generation != leader->stamp.generation ||
        tier_stamp_compare(stamp, leader->stamp) <= 0 || epoch < own ||
        !epoch_is_plausible(epoch, own)) {
        return PYR_OK;
    }
    if (epoch > own || epoch_next(own, hosted->self.node, &epoch) == PYR_OK) {
        replica_on_heartbeat_rejected(hosted->replica, &hosted->self, epoch);
    }
    return err_set(reterr, PYR_ERR_CONDITION,
                   "a newer leader has written to the store, so this leader steps down");
}

/* Load the committed manifest. An unclean recovery can bring back a mark whose manifest has been
 * collected. The newest manifest then takes its place. */
static enum pyr_err load_manifest(struct tier_round *round, struct pyr_error *reterr)
{
    struct hosted_partition *hosted = round->hosted;
    struct tier_mark *mark = &round->mark;
    struct tier_index index;

    if (round->is_manifest_missing) {
        enum pyr_err found = tier_newest_manifest(hosted, &mark->manifest, reterr);
        TRY(found == PYR_ERR_NOT_FOUND ? PYR_OK : found);
        round->is_manifest_missing = false;
    }
    TRY(tier_check_stamp(hosted, mark->manifest, reterr));
    if (tier_stamp_compare(mark->manifest, tier_partition_of(hosted)->leader->stamp) >
        0) { /* TIR-3 */
        return err_set(reterr, PYR_ERR_CONDITION,
                       "a newer leader or another cluster has written to the store");
    }
    if (mark->start >= mark->end) {
        return PYR_OK;
    }
    enum pyr_err err = tier_manifest(hosted, mark->manifest, &index, reterr);
    if (err == PYR_ERR_NOT_FOUND && !round->has_listed) {
        round->is_manifest_missing = round->has_listed = true;
        hosted_wake(hosted);
        return PYR_ERR_BUSY;
    }
    if (err == PYR_ERR_NOT_FOUND || err == PYR_ERR_CORRUPT) {
        err_wrap(reterr,
                 "if storage.remote.url has changed, change it back; otherwise restore the "
                 "manifest, or give up all uploaded records and trim the topic to offset %" PRId64,
                 mark->end);
    }
    TRY(err);
    if (!tier_summary_parse(index.tail, &round->summary)) {
        /* Version 0.2.0 wrote the manifest, so any of its objects may have transactions. */
        round->summary = (struct tier_txn_summary){.end = mark->end,
                                                   .stable = mark->end,
                                                   .unlinked_end = mark->end};
    }
    if (index.end > mark->end) {
        /* The summary describes records that the next manifest no longer has. */
        round->summary.end = MIN(round->summary.end, mark->end);
        round->summary.stable = 0;
        round->summary.stable_ms = 0;
        broker_log(hosted->broker, "upload_rolled_back",
                   "log '%s' was rolled back to before its upload of offsets %" PRId64
                   " to %" PRId64
                   "; that upload is discarded, and the log's current records will replace it",
                   hosted->name, mark->end, index.end - 1);
    }
    mark->start = MAX(mark->start, MIN(index.start, mark->end));
    return take_entries(round, &index, reterr);
}

/* Make the entries end where the mark does, which matters only for a substitute manifest. */
static enum pyr_err cut_manifest(struct tier_round *round, struct pyr_error *reterr)
{
    while (round->mark.start < round->mark.end) {
        const struct tier_entry *last = round->count > 0 ? &round->entries[round->count - 1] : NULL;
        struct tier_index page;
        if (last && last->end == round->mark.end) {
            break;
        }
        if (!last || last->level <= TIER_OBJECT) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "no manifest in the store covers the offsets below %" PRId64
                           "; restore the missing manifest, or give those records up with `pyralog "
                           "topic trim`",
                           round->mark.end);
        }
        TRY(tier_load_index(round->hosted, last, &page, reterr));
        round->count--;
        TRY(take_entries(round, &page, reterr));
    }
    return PYR_OK;
}

bool tier_object_is_due(const struct tier_leader *leader, int64_t from, int64_t *ret_limit)
{
    const struct hosted_partition *hosted = leader->hosted;
    struct offset_pair stable;
    if (tier_mode_of(tier_settings_of(hosted).phase) != TIER_ON ||
        tier_settings_of(hosted).is_paused || !replica_stable_offset(hosted->replica, &stable)) {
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
                    hosted->broker->node->remote.object_bytes);
}

static enum pyr_err builder_start(struct tier_round *round,
                                  int64_t raw_limit,
                                  struct pyr_error *reterr)
{
    struct broker_shard *broker = round->hosted->broker;
    const struct remote_options *options = &broker->node->remote;
    /* The oldest round may exceed the limit by one object, so that it always makes progress. */
    bool is_oldest = queue_place(tier_shard_of(broker)->uploads,
                                 tier_partition_of(round->hosted)->leader) == 0 &&
                     round->put_count == 0;
    if (tier_shard_of(broker)->uploads->bytes + (is_oldest ? 0 : options->object_bytes) >
        options->shard_memory_bytes / 2) {
        return PYR_ERR_BUSY;
    }
    const struct tier_entry none = {.end = tier_mark_next(&round->mark), .epoch = -1};
    if (!IO_RESERVE(broker->io, &round->entries, &round->capacity, round->count + 1) ||
        !IO_RESIZE(broker->io, &round->builder, 0, 1)) {
        return no_memory(reterr);
    }
    round->builder->hosted = round->hosted;
    round->builder->previous = round->count > 0 ? round->entries[round->count - 1] : none;
    round->builder->raw_limit = raw_limit;
    round->builder->summary = round->summary;
    tier_shard_of(broker)->uploads->bytes += options->object_bytes;
    return PYR_OK;
}

static void builder_free(struct tier_round *round)
{
    struct broker_shard *broker = round->hosted->broker;
    if (round->builder) {
        object_builder_deinit(round->builder);
        io_free(broker->io, round->builder);
        round->builder = NULL;
        tier_shard_of(broker)->uploads->bytes -= broker->node->remote.object_bytes;
    }
}

/* Store the complete object, and a page for each level of the index that it fills. */
static enum pyr_err put_object(struct tier_round *round, struct pyr_error *reterr)
{
    uint32_t fanout = round->hosted->broker->node->remote.fanout;
    struct tier_entry *entry = &round->entries[round->count++];
    struct bytes_mut data = object_builder_seal(round->builder, next_stamp(round), entry);

    round->summary = round->builder->summary;
    builder_free(round);
    round->mark.end = entry->end;
    TRY(put_start(round, entry, data, reterr));
    fanout = fanout > 0 ? fanout : TIER_FANOUT;
    while (round->count >= fanout &&
           round->entries[round->count - fanout].level == round->entries[round->count - 1].level) {
        TRY(put_index(round, fanout, (struct bytes){0}, reterr));
    }
    return PYR_OK;
}

/* Return whether @round should upload a manifest but no data. Unused objects are deleted from the
 * store only after a new manifest is committed. */
static bool skips_objects(const struct tier_round *round)
{
    const struct tier_leader *leader = tier_partition_of(round->hosted)->leader;
    /* The store may be full. Retention frees it only through a manifest from this leader. */
    bool may_free_space = leader->failure_count > TIER_BRIEF_FAILURES &&
                          (leader->published.phase != round->mark.phase ||
                           leader->published.start < round->mark.start);

    /* Because the first manifest precedes all objects, `pyralog cluster attach` can tell a lost
     * manifest from an unfinished upload. */
    return may_free_space || leader->owes_manifest || round->mark.manifest.generation == 0;
}

static enum pyr_err put_objects(struct tier_round *round, struct pyr_error *reterr)
{
    const struct hosted_partition *hosted = round->hosted;
    /* Rounds that keep failing should leave little garbage behind. */
    uint32_t count_max =
        tier_partition_of(hosted)->leader->failure_count > 0 ? 1 : ROUND_OBJECTS_MAX;

    if (skips_objects(round)) {
        return PYR_OK;
    }
    for (; round->object_count < count_max; round->object_count++) {
        int64_t from = tier_mark_next(&round->mark);
        int64_t local_start = replica_local_start(hosted->replica).value;
        int64_t raw_limit = 0;
        if (!round->builder &&
            !tier_object_is_due(tier_partition_of(hosted)->leader, from, &raw_limit)) {
            break;
        }
        if (from < local_start && local_start <= replica_tier_mark(hosted->replica)->start) {
            builder_free(round); /* A trim has overtaken the round. */
            break;
        }
        if (from < local_start) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "offsets %" PRId64 " to %" PRId64 " are neither local nor uploaded; "
                           "trim the topic past them",
                           from, local_start - 1);
        }
        if (!round->builder) {
            TRY(builder_start(round, raw_limit, reterr));
        }
        TRY(object_builder_poll(round->builder, reterr));
        TRY(put_object(round, reterr));
    }
    return PYR_OK;
}

static enum pyr_err await_puts(struct tier_round *round, struct pyr_error *reterr)
{
    (void)reterr;
    round->owner_ns = io_now_mono_ns(round->hosted->broker->io); /* TIR-6 */
    return round->put_count > 0 ? PYR_ERR_BUSY : PYR_OK;
}

struct bytes tier_settings_text(const struct hosted_partition *hosted)
{
    ASSERT_STATIC(BROKER_ROWS_BYTES >= TIER_MANIFEST_BYTES_MAX / 4, "the settings fit");
    const struct bytes_mut out = {hosted->broker->rows, TIER_MANIFEST_BYTES_MAX / 4};
    return (struct bytes){out.data, tier_describe_topic(hosted, out)};
}

/* Return the tail of the manifest: the @settings from tier_settings_text(), and the summary. */
static struct bytes append_summary(struct tier_round *round, struct bytes settings)
{
    const struct hosted_partition *hosted = round->hosted;
    struct tier_txn_summary *summary = &round->summary;
    struct strbuf text = strbuf_of((char *)hosted->broker->rows + settings.count,
                                   BROKER_ROWS_BYTES - settings.count);
    ASSERT(settings.data == hosted->broker->rows);

    if (summary->stable >= summary->end &&
        tier_mark_next(&round->mark) >= partition_record_bounds(hosted->partition).end.value) {
        summary->stable_ms = io_now_wall_ms(hosted->broker->io);
    }
    tier_summary_format(summary, &text);
    return (struct bytes){settings.data, settings.count + text.count};
}

static enum pyr_err put_manifest(struct tier_round *round, struct pyr_error *reterr)
{
    const struct bytes settings = tier_settings_text(round->hosted);
    tier_partition_of(round->hosted)->leader->owes_manifest = true;
    if (settings.count == 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "this node does not have the topic's metadata yet");
    }
    round->settings_crc = checksum_crc32c(0, settings);
    round->mark.timestamp_max = -1;
    for (uint32_t number = 0; number < round->count; number++) {
        round->mark.timestamp_max =
            MAX(round->mark.timestamp_max, round->entries[number].timestamp_max);
    }
    return put_index(round, round->count, append_summary(round, settings), reterr);
}

static enum pyr_err propose_mark(struct tier_round *round, struct pyr_error *reterr)
{
    struct hosted_partition *hosted = round->hosted;
    struct replica_proposal proposal;
    struct tier_mark mark = round->mark;

    if (mark.manifest.generation != tier_partition_of(hosted)->leader->stamp.generation) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "the owner of the store changed during the upload");
    }
    mark.start = MAX(mark.start, replica_tier_mark(hosted->replica)->start);
    mark.evicted_ms = MIN(mark.timestamp_max, replica_tier_mark(hosted->replica)->evicted_ms);
    hosted_wake(hosted); /* To retry if the write cache is full. */
    TRY(replica_tier_propose(hosted->replica, &mark, &proposal, reterr));
    tier_partition_of(hosted)->leader->owes_manifest = false;
    if (round->object_count > 0) {
        tier_partition_of(hosted)->leader->waiting_ms = 0;
    }
    tier_partition_of(hosted)->leader->published = (struct tier_published){
        .phase = mark.phase,
        .settings_crc = round->settings_crc,
        .start = round->mark.start,
        .bytes_end = round->count > 0 ? round->entries[round->count - 1].bytes_end : 0,
        .time_ns = hosted->broker->now_ns};
    return PYR_OK;
}

static enum pyr_err round_start(struct tier_leader *leader, struct pyr_error *reterr)
{
    struct broker_shard *broker = leader->hosted->broker;
    struct tier_uploads *uploads = tier_shard_of(broker)->uploads;

    if (!list_is_linked(&leader->link)) {
        list_push_back(&uploads->queue, &leader->link);
    }
    if (queue_place(uploads, leader) == ROUNDS_MAX) {
        return PYR_ERR_BUSY;
    }
    if (broker->now_ns < uploads->retry_ns) {
        hosted_wake_at(leader->hosted, uploads->retry_ns);
        return PYR_ERR_BUSY;
    }
    if (!IO_RESIZE(broker->io, &leader->round, 0, 1)) {
        return no_memory(reterr);
    }
    *leader->round = (struct tier_round){.hosted = leader->hosted,
                                         .number = ++uploads->round_count,
                                         .owner_ns = tier_owner_recent_ns(broker),
                                         .mark = *replica_tier_mark(leader->hosted->replica)};
    if (tier_owner_check_replicas(leader->hosted, NULL) != PYR_OK) {
        leader->round->owner_ns = broker->now_ns; /* The node may have registered since. */
    }
    return PYR_OK;
}

static bool is_reading(const struct tier_round *round)
{
    return round && round->builder && round->builder->is_reading;
}

enum pyr_err tier_round_poll(struct tier_leader *leader, struct pyr_error *reterr)
{
    /* A step is repeated until it succeeds. */
    static enum pyr_err (*const steps[])(struct tier_round *, struct pyr_error *) = {
        confirm_owner, load_manifest, cut_manifest,  put_objects, await_puts,
        put_manifest,  await_puts,    confirm_owner, propose_mark};

    if (!leader->round) {
        TRY(round_start(leader, reterr));
    }
    struct tier_round *round = leader->round;
    ASSERT(round);
    if (is_reading(round)) {
        return PYR_ERR_BUSY;
    }
    if (round->error.code != PYR_OK) {
        return err_set(reterr, round->error.code == PYR_ERR_TIMEOUT ? PYR_ERR_TIMEOUT : PYR_ERR_IO,
                       "%s", round->error.message);
    }
    for (; round->step < COUNT_OF(steps); round->step++) {
        TRY(steps[round->step](round, reterr));
    }
    return PYR_OK;
}

bool tier_round_end(struct tier_leader *leader)
{
    struct broker_shard *broker = leader->hosted->broker;

    if (is_reading(leader->round)) {
        return false;
    }
    if (leader->round) {
        builder_free(leader->round);
        io_free(broker->io, leader->round->entries);
        io_free(broker->io, leader->round);
        leader->round = NULL;
    }
    if (list_is_linked(&leader->link)) {
        list_remove(&leader->link);
        wake_queue(tier_shard_of(broker)->uploads);
    }
    return true;
}
