/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tiered storage in the fuzzer, with an object store that has faults of its own.
 *
 * An operator turns tiering on for the topics of the other workloads, whose checks then apply to
 * remote reads. Those workloads expect all their records to stay, so one more topic is trimmed,
 * expires, and has tiering paused and turned off. Its client sends each request once. Whenever a
 * response implies that a record is gone, there must be a reason for that (TIR-7).
 */
#include <inttypes.h>
#include <stdlib.h>

#include "node/controller/metadata_manager.h"
#include "node/shard/metadata_view.h"
#include "record/iterator.h"
#include "sim/cluster/check_bucket.h"
#include "sim/cluster_fuzz/fuzz_internal.h"
#include "tier/index.h"

#define TOPIC      "topic_tiered"
#define CLEANUP_NS (180 * NS_PER_S)

enum { SENT_MAX = 4096, TIMEOUT_MS = 1000, VALUE_BYTES = 400, AT_TIME = 2, DISORDER_MS = 40 };

enum { RETENTION_BYTES = 32768, RETENTION_MS = 6000 };

/* What may delete records of TOPIC. */
enum tier_loss { LOSS_NONE, LOSS_TRIM, LOSS_BYTES, LOSS_AGE, LOSS_DISABLE, LOSS_END };

struct tier_request {
    enum wire_kind kind;
    int64_t value;   /* An offset or a timestamp. */
    int64_t trimmed; /* A fetch must not return records below this offset. */
    uint64_t sent_ns;
    uint64_t bytes_before; /* The size of all batches that were sent earlier. */
};

struct fuzz_tier {
    struct prng prng;
    struct bucket_checker checker;
    enum tier_loss loss;
    uint64_t fault_ns, request_ns;
    uint64_t sent_bytes;
    uint32_t request_count;
    struct tier_request requests[SENT_MAX];

    int64_t end;                                      /* Of the known records. */
    int64_t timestamps[SENT_MAX * BATCH_RECORDS_MAX]; /* By offset; 0: unknown. */
    int32_t epochs[SENT_MAX * BATCH_RECORDS_MAX];
    int64_t trim_sent, trim_acknowledged;
    int64_t gone; /* A response has implied that the records below this offset are deleted. */
};

struct remote_options tier_workload_init(struct fuzz *fuzz)
{
    if (!fuzz->options->is_tiered) {
        return (struct remote_options){0};
    }
    struct fuzz_tier *tier = fuzz->tier = calloc(1, sizeof *tier);
    ASSERT(tier);
    tier->prng = prng_of(fuzz->options->seed, 301);
    tier->checker.store = sim_store_create(fuzz->options->seed);
    tier->loss = (enum tier_loss)prng_below(&tier->prng, LOSS_END);

    struct remote_options options = {.store = &tier->checker.store->base};
    options.object_bytes = (4 + prng_below(&tier->prng, 12)) * KIB;
    options.shard_memory_bytes = (uint64_t)(32 * KIB) << prng_below(&tier->prng, 6);
    options.interval_ns = (100 + prng_below(&tier->prng, 3000)) * NS_PER_MS;
    options.fanout = 2 + (uint32_t)prng_below(&tier->prng, 4);
    return options;
}

void tier_workload_deinit(struct fuzz *fuzz)
{
    if (fuzz->tier) {
        sim_store_destroy(fuzz->tier->checker.store);
        free(fuzz->tier);
    }
}

/* -- The model -- */

static void note_record(struct fuzz *fuzz, int64_t offset, int64_t timestamp)
{
    struct fuzz_tier *tier = fuzz->tier;
    ASSERT((uint64_t)offset < COUNT_OF(tier->timestamps));
    if (tier->timestamps[offset] != 0 && tier->timestamps[offset] != timestamp) {
        fuzz_violate(fuzz, TOPIC ": the record at offset %" PRId64 " has changed", offset);
    }
    tier->timestamps[offset] = timestamp;
    tier->end = MAX(tier->end, offset + 1);
}

/* The limits are halved, because internal batches count too, and the log's clock may run ahead. */
static bool may_have_expired(const struct fuzz *fuzz, int64_t offset)
{
    const struct fuzz_tier *tier = fuzz->tier;
    /* The record was not sent before this request; see produce(). */
    const struct tier_request *request =
        &tier->requests[MAX(tier->timestamps[offset] - DISORDER_MS - BATCH_RECORDS_MAX, 0)];
    if (tier->loss == LOSS_AGE) {
        return fuzz->result->faults[FUZZ_FAULT_clock_jump] > 0 ||
               cluster_sim_now_ns(fuzz->cluster) - request->sent_ns > RETENTION_MS / 2 * NS_PER_MS;
    }
    return tier->loss == LOSS_DISABLE ||
           (tier->loss == LOSS_BYTES &&
            tier->sent_bytes - request->bytes_before > RETENTION_BYTES / 2);
}

static void note_gone(struct fuzz *fuzz, int64_t end, const char *observer)
{
    struct fuzz_tier *tier = fuzz->tier;
    if (end > tier->gone) {
        fuzz_trace(fuzz, TOPIC ": %s finds nothing below offset %" PRId64, observer, end);
        tier->gone = end;
    }
    if (end > tier->trim_sent && !may_have_expired(fuzz, end - 1)) {
        fuzz_violate(fuzz, TOPIC ": %s lacks offset %" PRId64 ", which must be kept", observer,
                     end - 1);
    }
}

/* Check @batches, which must continue at @offset, and return where they end. */
static int64_t check_batches(struct fuzz *fuzz, struct bytes batches, int64_t offset)
{
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        struct record_iter records;
        struct record_view record;
        if (iter.header.base_offset > offset ||
            batch_verify(iter.data, &iter.header, nullptr) != PYR_OK) {
            fuzz_violate(fuzz, TOPIC ": offset %" PRId64 " is skipped or damaged", offset);
        }
        record_iter_init(&records, &iter.header, batch_records(iter.data, &iter.header));
        while (record_iter_next(&records, &record)) {
            note_record(fuzz, record.offset, record.timestamp);
            fuzz->tier->epochs[record.offset] = iter.header.epoch;
        }
        offset = batch_offset_end(&iter.header);
    }
    return offset;
}

static void on_fetched(struct fuzz *fuzz,
                       const struct tier_request *request,
                       const struct wire_message *message)
{
    const struct wire_fetch_response *response = &message->as.fetch_response;
    bool is_wrong = response->has_diverged ||
                    (response->error == PYR_ERR_CORRUPT && fuzz->disks.damage_count == 0);

    if (response->error == PYR_OK) {
        is_wrong = check_batches(fuzz, message->payload, request->value) != response->offset_next ||
                   request->value < request->trimmed;
        note_gone(fuzz, response->offset_start, "a log start offset");
    } else if (response->error == PYR_ERR_OUT_OF_RANGE &&
               request->value < response->offset_committed) {
        note_gone(fuzz, request->value + 1, "a fetch");
    }
    if (is_wrong) {
        fuzz_violate(fuzz,
                     TOPIC ", trimmed to %" PRId64 ": a fetch from %" PRId64 " to %" PRId64
                           " is wrong: %s, %.*s",
                     request->trimmed, request->value, response->offset_next,
                     err_name(response->error), (int)response->message.count,
                     (const char *)response->message.data);
    }
}

static void on_found(struct fuzz *fuzz,
                     int64_t wanted,
                     const struct wire_find_offset_response *found)
{
    int64_t end = MIN(found->offset, fuzz->tier->end);
    while (end > 0 && fuzz->tier->timestamps[end - 1] < wanted) {
        end--;
    }
    note_gone(fuzz, end, "a lookup by time");
    if (found->timestamp_ms >= wanted) {
        note_record(fuzz, found->offset, found->timestamp_ms);
        fuzz_count(fuzz, FUZZ_COUNT_tier_lookups);
    } else if (found->timestamp_ms != -1) {
        fuzz_violate(fuzz, TOPIC ": a lookup of time %" PRId64 " found an earlier record", wanted);
    }
}

/* -- Requests -- */

static void post(struct fuzz *fuzz, int32_t number, struct wire_message *message, int64_t value)
{
    struct fuzz_tier *tier = fuzz->tier;
    /* Followers apply a trim a little later, whether or not the topic is tiered. */
    bool is_fresh = message->kind == WIRE_FETCH && message->as.fetch.level == READ_LEADER;
    if (number >= 0 && tier->request_count < SENT_MAX && !fuzz->is_draining) {
        tier->requests[tier->request_count] =
            (struct tier_request){message->kind, value, is_fresh ? tier->trim_acknowledged : 0,
                                  cluster_sim_now_ns(fuzz->cluster), tier->sent_bytes};
        tier->sent_bytes += message->payload.count;
        message->correlation =
            CLUSTER_SIM_POSTED | (uint64_t)CLIENT_TIER << 32 | tier->request_count++;
        cluster_sim_post(fuzz->cluster, number, message);
    }
}

static struct wire_config_change setting(const char *name, const char *value)
{
    return (struct wire_config_change){.name = bytes_of_text(name), .value = bytes_of_text(value)};
}

/* Change the tiering settings of @topic. */
static void alter_topic(struct fuzz *fuzz, const struct wire_topic *topic)
{
    struct fuzz_tier *tier = fuzz->tier;
    bool is_own = bytes_equal(topic->name, bytes_of_text(TOPIC));
    bool is_off = is_own && tier->loss == LOSS_DISABLE && prng_chance(&tier->prng, 1, 6);
    bool is_paused = is_own && prng_chance(&tier->prng, 1, 10);
    bool is_tiered = false;
    struct wire_config_change changes[] = {
        setting("remote.storage.enable", is_off ? "false" : "true"),
        setting("remote.log.copy.disable", is_paused ? "true" : "false"),
        setting("remote.log.delete.on.disable", "true"),
        setting(prng_chance(&tier->prng, 1, 2) ? "local.retention.bytes" : "local.retention.ms",
                "1")};
    struct wire_message message = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.topic = topic->topic,
                                                      .version = topic->version,
                                                      .timeout_ms = TIMEOUT_MS,
                                                      .configs = changes,
                                                      .config_count = COUNT_OF(changes)}};

    for (uint32_t index = 0; index < topic->config_count; index++) {
        is_tiered |= bytes_equal(topic->configs[index].name, changes[0].name);
    }
    if (topic_number_of(topic, TOPIC_CONFIG_CLEANUP) == TOPIC_CLEANUP_DELETE &&
        (is_own || !is_tiered)) {
        prng_fill(&tier->prng,
                  (struct bytes_mut){message.as.topic_alter.request.value, REQUEST_ID_BYTES});
        post(fuzz, fuzz_controller(fuzz), &message, 0);
    }
}

static void create_topic(struct fuzz *fuzz)
{
    const struct sim_settings settings = {
        .segment_bytes = 4 * KIB,
        .retention_bytes = fuzz->tier->loss == LOSS_BYTES ? RETENTION_BYTES : 0,
        .retention_ms = fuzz->tier->loss == LOSS_AGE ? RETENTION_MS : 0};
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{5}},
                                                       .name = bytes_of_text(TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = TIMEOUT_MS}};
    sim_put_settings(&message, settings);
    post(fuzz, fuzz_controller(fuzz), &message, 0);
}

/* The timestamps rise within a batch, but only roughly from one batch to the next. */
static void produce(struct fuzz *fuzz, const struct view_partition *partition)
{
    static const uint8_t value[VALUE_BYTES];
    uint8_t memory[(BATCH_RECORDS_MAX + 1) * VALUE_BYTES];
    struct prng *prng = &fuzz->tier->prng;
    int64_t first = fuzz->tier->request_count + prng_between(prng, 1, DISORDER_MS);
    int64_t end = first + prng_between(prng, 1, BATCH_RECORDS_MAX);
    struct builder builder;

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (int64_t timestamp = first; timestamp < end; timestamp++) {
        const struct record record = {.timestamp = timestamp,
                                      .value = {value, prng_below(prng, VALUE_BYTES)}};
        enum pyr_err err = builder_add(&builder, &record, nullptr);
        ASSERT(err == PYR_OK);
    }
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    struct wire_message message = {.kind = WIRE_PRODUCE,
                                   .shard = partition->shard_key,
                                   .payload = {batch.data, batch.count},
                                   .as.produce = {.log = partition->log,
                                                  .acks = ACKS_ALL,
                                                  .timeout_ms = TIMEOUT_MS,
                                                  .token = -1,
                                                  .expected_end = -1}};
    post(fuzz, view_leader(partition).node.value - 1, &message, first);
}

static void use_topic(struct fuzz *fuzz, int32_t number, const struct view_partition *partition)
{
    struct fuzz_tier *tier = fuzz->tier;
    struct wire_message message = {.kind = WIRE_METADATA, .shard = partition->shard_key};
    int32_t leader = view_leader(partition).node.value - 1;
    int64_t offset = prng_between(&tier->prng, MIN(tier->gone, tier->end) * 9 / 10, tier->end);
    uint64_t dice = prng_below(&tier->prng, 100);

    if (dice < 50) {
        produce(fuzz, partition);
    } else if (dice < 80) {
        message.kind = WIRE_FETCH;
        message.as.fetch =
            (struct wire_fetch){.log = partition->log,
                                .offset = offset,
                                .bytes_max = 1 + (uint32_t)prng_below(&tier->prng, 4 * KIB),
                                .level = (uint8_t)(dice % 3),
                                .epoch = offset > 0 ? tier->epochs[offset - 1] : 0,
                                .cleaned_to = INT64_MAX};
        post(fuzz, message.as.fetch.level == READ_LEADER ? leader : number, &message, offset);
    } else if (dice < 94) {
        message.kind = WIRE_FIND_OFFSET;
        message.as.find_offset =
            (struct wire_find_offset){.log = partition->log,
                                      .at = AT_TIME,
                                      .timestamp_ms = tier->timestamps[offset] + 1};
        post(fuzz, leader, &message, message.as.find_offset.timestamp_ms);
    } else if (dice < 95 && tier->loss != LOSS_NONE) {
        message.kind = WIRE_LOG_TRIM;
        message.as.log_trim = (struct wire_log_trim){.log = partition->log,
                                                     .offset = offset,
                                                     .timeout_ms = TIMEOUT_MS};
        tier->trim_sent = MAX(tier->trim_sent, offset);
        post(fuzz, leader, &message, offset);
    } else {
        post(fuzz, number, &message, 0);
    }
}

void tier_workload_on_response(struct fuzz *fuzz, const struct wire_message *message)
{
    struct fuzz_tier *tier = fuzz->tier;
    const struct tier_request *request = &tier->requests[(uint32_t)message->correlation];
    const struct wire_produce_response *receipt = &message->as.produce_response;

    if (request->kind == WIRE_PRODUCE && receipt->error == PYR_OK) {
        for (int64_t offset = receipt->offset; offset < receipt->offset_end; offset++) {
            note_record(fuzz, offset, request->value + offset - receipt->offset);
        }
    } else if (request->kind == WIRE_FETCH) {
        on_fetched(fuzz, request, message);
    } else if (request->kind == WIRE_FIND_OFFSET &&
               message->as.find_offset_response.error == PYR_OK) {
        on_found(fuzz, request->value, &message->as.find_offset_response);
    } else if (request->kind == WIRE_LOG_TRIM && message->as.log_response.error == PYR_OK) {
        tier->trim_acknowledged = MAX(tier->trim_acknowledged, request->value);
        note_gone(fuzz, request->value, "a trim");
        fuzz_count(fuzz, FUZZ_COUNT_tier_trims);
    } else if (request->kind == WIRE_METADATA) {
        for (uint32_t index = 0; index < message->as.metadata_response.topic_count; index++) {
            alter_topic(fuzz, &message->as.metadata_response.topics[index]);
        }
    }
}

/* -- Each tick -- */

static void change_fault(struct fuzz *fuzz)
{
    static const char *const names[] = {"", "", "/d/", "/m/", "owner/"};
    struct prng *prng = &fuzz->tier->prng;
    struct sim_store_fault *fault = &fuzz->tier->checker.store->fault;

    fault->effect =
        prng_chance(prng, 1, 3)
            ? SIM_STORE_WORKS
            : (enum sim_store_effect)prng_between(prng, SIM_STORE_FAILS, SIM_STORE_HANGS);
    fault->verbs = prng_chance(prng, 1, 2) ? 0 : 1U << prng_below(prng, OBJECT_VERB_COUNT);
    fault->name = names[prng_below(prng, COUNT_OF(names))];
    fault->percent = prng_chance(prng, 1, 2) ? 100 : (uint32_t)prng_between(prng, 5, 80);
    fault->delay_ns = prng_chance(prng, 1, 4) ? prng_below(prng, NS_PER_S / 2) : 0;
    fuzz_trace(fuzz, "store: effect %d on %u%% of '%s', verbs %#x, delay %" PRIu64 " ms",
               (int)fault->effect, fault->percent, fault->name, fault->verbs,
               fault->delay_ns / NS_PER_MS);
}

static const struct view_partition *partition_at(const struct fuzz *fuzz, int32_t number)
{
    const struct metadata_view *view =
        service_metadata(cluster_sim_broker(fuzz->cluster, number, 0));
    return view_partition(view_topic_by_name(view, bytes_of_text(TOPIC)), 0);
}

void tier_workload_check(void *ctx)
{
    struct fuzz *fuzz = ctx;
    const char *violation = bucket_check(&fuzz->tier->checker, fuzz->cluster);
    if (violation) {
        fuzz_violate(fuzz, "%s", violation);
    }
}

void tier_workload_step(struct fuzz *fuzz)
{
    struct fuzz_tier *tier = fuzz->tier;
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (!tier) {
        return;
    }
    if (fuzz->is_calm) {
        sim_store_heal(tier->checker.store);
    } else if (tier->fault_ns <= now_ns) {
        tier->fault_ns = now_ns + prng_below(&tier->prng, 4 * NS_PER_S);
        change_fault(fuzz);
    }
    int32_t number = (int32_t)prng_below(&tier->prng, (uint64_t)fuzz->options->nodes);
    if (fuzz->is_draining || tier->request_ns > now_ns ||
        !cluster_sim_is_up(fuzz->cluster, number)) {
        return;
    }
    const struct view_partition *partition = partition_at(fuzz, number);
    tier->request_ns = now_ns + prng_below(&tier->prng, 40 * NS_PER_MS);
    if (partition) {
        use_topic(fuzz, number, partition);
    } else {
        create_topic(fuzz);
    }
}

/* -- The final checks -- */

bool tier_workload_accept_start(struct fuzz *fuzz, const struct log_id *log, int64_t start)
{
    const struct view_partition *partition = fuzz->tier ? partition_at(fuzz, 0) : nullptr;
    if (!partition || !log_id_equal(log, &partition->log)) {
        return false;
    }
    note_gone(fuzz, start, "a full read");
    return true;
}

void checker_verify_tiered_topic(struct fuzz *fuzz)
{
    const struct view_partition *found = fuzz->tier ? partition_at(fuzz, 0) : nullptr;
    if (!found) {
        return;
    }
    const struct view_partition partition = *found;
    const struct fuzz_tier *tier = fuzz->tier;
    int64_t gone = tier->gone;
    for (uint32_t index = 0; index < partition.replica_count; index++) {
        int32_t number = partition.replicas[index].value - 1;
        struct bytes_mut batches = {0};
        (void)checker_read_log(fuzz, number, &partition.log, partition.shard_key, &batches);
        struct batch_iter iter = {.rest = {batches.data, batches.count}};
        if (batch_iter_next(&iter) && batch_offset_end(&iter.header) <= gone) {
            fuzz_violate(fuzz,
                         TOPIC ": offset %" PRId64 " was reported as deleted, but node %d has it",
                         gone - 1, number + 1);
        }
        int64_t end = check_batches(fuzz, (struct bytes){batches.data, batches.count}, tier->gone);
        if (MAX(end, tier->gone) < tier->end) {
            fuzz_violate(fuzz, TOPIC ": node %d lacks offset %" PRId64, number + 1, end);
        }
        free(batches.data);
    }
}

/* Return a key that should have been deleted, or NULL. */
static const char *find_garbage(struct fuzz *fuzz)
{
    const struct metadata_image *meta = cluster_sim_broker(fuzz->cluster, 0, 0)->manager->meta;
    struct bucket_checker *checker = &fuzz->tier->checker;
    const char *key = nullptr;

    for (uint32_t index = 0; index < checker->log_count && !key; index++) {
        const struct bucket_log *log = &checker->logs[index];
        const struct topic_id id = cluster_log_topic(&log->id, &(int32_t){0});
        struct cluster_topic topic;
        char prefix[OBJECT_KEY_BYTES];
        tier_key_prefix(prefix, &log->id, 0);
        if (!metadata_image_topic(meta, &id, &topic) || topic.state == CLUSTER_TOPIC_PURGED) {
            const struct sim_object *object = sim_store_nth(checker->store, prefix, 0);
            key = object ? object->key : nullptr;
        } else if (log->is_purged) {
            fuzz_violate(fuzz, "the objects of '%s' were purged, but the topic exists", topic.name);
        } else if (topic.state == CLUSTER_TOPIC_ACTIVE) {
            key = bucket_find_orphan(checker, &log->id);
        }
    }
    return key;
}

void checker_verify_bucket(struct fuzz *fuzz)
{
    const struct object_store *store = &fuzz->tier->checker.store->base;
    uint64_t end_ns = cluster_sim_now_ns(fuzz->cluster) + CLEANUP_NS;

    for (const char *key = find_garbage(fuzz); key && !fuzz->result->is_violated;
         key = find_garbage(fuzz)) {
        if (cluster_sim_now_ns(fuzz->cluster) > end_ns) {
            fuzz_violate(fuzz, "%s is never deleted", key);
        }
        cluster_sim_run(fuzz->cluster, NS_PER_S);
    }
    fuzz->result->counts[FUZZ_COUNT_tier_puts] = store->requests[OBJECT_PUT];
    fuzz->result->counts[FUZZ_COUNT_tier_deletes] = store->requests[OBJECT_DELETE];
    fuzz->result->counts[FUZZ_COUNT_tier_failures] = store->failures;
    fuzz->result->counts[FUZZ_COUNT_tier_kib_read] = store->bytes[OBJECT_GET] / KIB;
}
