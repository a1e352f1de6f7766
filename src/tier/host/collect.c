/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/collect.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/object_store.h"
#include "node/controller/metadata_manager.h"
#include "node/shard/metadata_view.h"
#include "partition/replica/tier.h"
#include "tier/host/cache.h"
#include "tier/host/owner.h"
#include "tier/host/round.h"
#include "tier/host/state.h"
#include "tier/index.h"

enum {
    SCAN_KEYS = 128,
    SCAN_REQUESTS = 4,
    PASS_INTERVAL_S = 60,
    FULL_PASS_INTERVAL_S = 86400,
    LATE_UPLOAD_MS = 60000, /* An upload may arrive this long after its topic was purged. */
};

/* Iterates over the keys with a prefix, and deletes some of them in the background. */
struct scan {
    struct broker_shard *broker;
    struct hosted_partition *hosted;               /* Is woken by each response. May be NULL. */
    struct object_request requests[SCAN_REQUESTS]; /* An unused one has no `ctx`. */
    uint32_t request_count;
    char prefix[OBJECT_KEY_BYTES];
    char after[OBJECT_KEY_BYTES]; /* Where the next LIST starts. */
    char keys[SCAN_KEYS][OBJECT_KEY_BYTES];
    size_t count;
    size_t at;
    struct pyr_error error;
    uint64_t retry_ns;
    uint64_t log_ns;
};

enum purge_stage { PURGE_NONE, PURGE_MARK, PURGE_MARKING, PURGE_DELETE, PURGE_REST, PURGE_DONE };

struct tier_collector {
    /* One partition at a time, pass.hosted, is compared with its `manifest`. */
    struct scan pass;
    struct tier_stamp manifest;
    bool is_at_data; /* The old manifests are deleted. */

    struct scan search; /* For tier_newest_manifest(). */
    struct tier_stamp newest;

    /* On the controller. */
    struct scan purge;
    enum purge_stage stage;
    struct cluster_topic topic;
    uint64_t marked_ns;
    int64_t metadata_end; /* The metadata had no work for the controller at this offset. */
    int64_t untiered_end; /* On any node: no topic was tiered at this offset. */
    int64_t binding_end;  /* The binding to the store needed no change at this offset. */
    uint64_t unbound_ns;  /* When the last binding ended. */
    uint32_t generation;  /* Of the last claim that this node has confirmed. */
    bool was_bound;
    bool has_owner;
};

/* What the last pass over a partition has covered. */
struct tier_garbage {
    struct tier_stamp manifest;
    int64_t end;
    uint64_t next_ns;
    uint64_t full_ns; /* When to list all keys again. */
};

/* -- Scans -- */

static void on_response(struct object_request *request)
{
    struct scan *scan = request->ctx;

    request->ctx = NULL;
    scan->request_count--;
    if (request->error.code != PYR_OK) {
        scan->error = request->error;
    } else if (request->verb == OBJECT_LIST) {
        scan->count = request->count;
        scan->at = 0;
    }
    if (scan->hosted) {
        hosted_wake(scan->hosted);
    }
}

static void scan_send(struct scan *scan, enum object_verb verb, const char *key)
{
    struct object_request *request = scan->requests;
    ASSERT(scan->request_count < SCAN_REQUESTS);

    while (request->ctx) {
        request++;
    }
    *request = (struct object_request){
        .verb = verb,
        .data = {(uint8_t *)scan->keys, verb == OBJECT_LIST ? sizeof scan->keys : 0},
        .done = on_response,
        .ctx = scan};
    memcpy(request->key, key, OBJECT_KEY_BYTES);
    memcpy(request->after, scan->after, OBJECT_KEY_BYTES);
    scan->request_count++;
    object_store_start(scan->broker->node->remote.store, scan->broker->loop, request);
}

static void scan_start(struct scan *scan, const struct log_id *log, char kind)
{
    ASSERT(scan->request_count == 0);
    tier_key_prefix(scan->prefix, log, kind);
    scan->after[0] = '\0';
    scan->at = scan->count = SCAN_KEYS;
    scan->error.code = PYR_OK;
}

/* Return the current key, or NULL if there is none yet or any more. */
static const char *scan_key(struct scan *scan)
{
    if (scan->error.code != PYR_OK || scan->request_count == SCAN_REQUESTS) {
        return NULL;
    }
    if (scan->at == SCAN_KEYS && scan->request_count == 0) {
        scan_send(scan, OBJECT_LIST, scan->prefix);
    }
    return scan->at < scan->count ? scan->keys[scan->at] : NULL;
}

static void scan_advance(struct scan *scan, bool deletes)
{
    memcpy(scan->after, scan->keys[scan->at++], OBJECT_KEY_BYTES);
    if (deletes) {
        scan_send(scan, OBJECT_DELETE, scan->after);
    }
}

/* After scan_key() has returned NULL, succeed if the scan and all its deletions are complete. */
static enum pyr_err scan_result(const struct scan *scan, struct pyr_error *reterr)
{
    if (scan->request_count > 0) {
        return err_set(reterr, PYR_ERR_BUSY, "waiting for the object store");
    }
    return scan->error.code == PYR_OK ? PYR_OK
                                      : err_set(reterr, PYR_ERR_IO, "%s", scan->error.message);
}

/* Return @seconds in nanoseconds, or the upload interval if that is shorter. */
static uint64_t pause_ns(const struct broker_shard *broker, uint64_t seconds)
{
    return MIN(seconds * NS_PER_S, broker->node->remote.interval_ns);
}

static void scan_fail(struct scan *scan, const char *name, const struct pyr_error *error)
{
    scan->retry_ns = scan->broker->now_ns + NS_PER_S;
    if (scan->log_ns <= scan->broker->now_ns) {
        scan->log_ns = scan->broker->now_ns + PASS_INTERVAL_S * NS_PER_S;
        broker_log_warning(scan->broker, "remote_delete_delayed",
                           "cannot delete old objects of '%s': %s", name, error->message);
    }
}

/* Start @scan on the manifests of @hosted. If it is in use, set a timer and return false. */
static bool scan_acquire(struct scan *scan, struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;

    if (scan->hosted || scan->request_count > 0 || scan->retry_ns > broker->now_ns) {
        hosted_wake_at(hosted,
                       broker->now_ns + prng_next(&broker->prng) % (pause_ns(broker, 1) + 1));
        return false;
    }
    scan->hosted = hosted;
    scan_start(scan, &hosted->id, 'm');
    return true;
}

/* Return NULL if the node has no store, or no memory. */
static struct tier_collector *collector_of(struct broker_shard *broker)
{
    struct tier_collector *collector = tier_shard_of(broker)->collector;

    if (!collector && broker->node->remote.store) {
        collector = io_alloc(broker->io, sizeof *collector, _Alignof(max_align_t));
        if (collector) {
            collector->pass.broker = collector->search.broker = collector->purge.broker = broker;
        }
        tier_shard_of(broker)->collector = collector;
    }
    return collector;
}

/* -- Partitions -- */

/* Succeed if @key must be kept. PYR_ERR_OUT_OF_RANGE: it is garbage (TIR-4). */
static enum pyr_err find_key(struct hosted_partition *hosted,
                             struct tier_stamp manifest,
                             const char *key,
                             struct pyr_error *reterr)
{
    struct tier_entry entry = {.level = UINT32_MAX};
    const struct tier_key parsed = tier_key_parse(key);
    const struct tier_stamp stamp = parsed.stamp;
    int64_t end = parsed.end;

    int order = parsed.kind != TIER_KEY_OTHER && log_id_equal(&parsed.log, &hosted->id)
                    ? tier_stamp_compare(stamp, manifest)
                    : 0;
    if (order == 0 || (order > 0 && !MUTANT(tier_collects_newer))) {
        return order > 0 ? tier_check_stamp(hosted, stamp, reterr) : PYR_OK;
    }
    while (end > 0 && entry.level > TIER_OBJECT) {
        const struct tier_query query = {.from = end - 1, .level = entry.level - 1};
        TRY(tier_find(hosted, manifest, query, &entry, reterr));
        if (tier_stamp_compare(entry.stamp, stamp) == 0) {
            return PYR_OK;
        }
    }
    return PYR_ERR_OUT_OF_RANGE;
}

static enum pyr_err delete_garbage(struct tier_collector *collector, struct pyr_error *reterr)
{
    struct scan *scan = &collector->pass;
    struct hosted_partition *hosted = scan->hosted;
    char recent[OBJECT_KEY_BYTES];

    tier_key_data(recent, &hosted->id, tier_partition_of(hosted)->garbage->end,
                  (struct tier_stamp){0});
    for (const char *key = scan_key(scan); key; key = scan_key(scan)) {
        enum pyr_err err = find_key(hosted, collector->manifest, key, reterr);
        TRY(err == PYR_ERR_OUT_OF_RANGE ? PYR_OK : err);
        scan_advance(scan, err != PYR_OK);
        /* Keys sort by offset. After the expired ones, only the recent ones need to be listed. */
        if (err == PYR_OK && strcmp(scan->after, recent) < 0) {
            memcpy(scan->after, recent, sizeof recent);
        }
    }
    return scan_result(scan, reterr);
}

static enum pyr_err continue_pass(struct tier_collector *collector, struct pyr_error *reterr)
{
    struct hosted_partition *hosted = collector->pass.hosted;
    struct broker_shard *broker = hosted->broker;
    struct tier_index manifest;

    TRY(tier_owner_confirm(broker, tier_owner_recent_ns(broker), &(uint32_t){0}, reterr));
    TRY(tier_manifest(hosted, collector->manifest, &manifest, reterr));
    if (!collector->is_at_data) { /* Manifests go first, so that none refers to a missing object. */
        TRY(delete_garbage(collector, reterr));
        scan_start(&collector->pass, &hosted->id, 'd');
        collector->is_at_data = true;
    }
    TRY(delete_garbage(collector, reterr));
    tier_partition_of(hosted)->garbage->manifest = collector->manifest;
    tier_partition_of(hosted)->garbage->end = manifest.end;
    return PYR_OK;
}

static bool start_pass(struct tier_collector *collector,
                       struct hosted_partition *hosted,
                       struct tier_stamp manifest)
{
    struct tier_garbage *garbage = tier_partition_of(hosted)->garbage;
    uint64_t now_ns = hosted->broker->now_ns;

    /* A new leader is about to replace the manifest. */
    if (tier_stamp_compare(garbage->manifest, manifest) == 0 ||
        manifest.epoch != (uint32_t)replica_status(hosted->replica).epoch) {
        return false;
    }
    if (garbage->next_ns > now_ns) {
        hosted_wake_at(hosted, garbage->next_ns);
        return false;
    }
    if (!scan_acquire(&collector->pass, hosted)) {
        return false;
    }
    if (garbage->manifest.epoch != manifest.epoch || garbage->full_ns <= now_ns) {
        garbage->end = 0;
        garbage->full_ns = now_ns + FULL_PASS_INTERVAL_S * NS_PER_S;
    }
    collector->manifest = manifest;
    collector->is_at_data = false;
    return true;
}

void tier_collect_poll(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    struct pyr_error error;

    if (!mark || mark->manifest.generation == 0 || !broker->node->remote.store ||
        replica_status(hosted->replica).role != CONSENSUS_LEADER) {
        tier_collect_forget(hosted);
        return;
    }
    struct tier_collector *collector = collector_of(broker);
    if (!tier_partition_of(hosted)->garbage) {
        tier_partition_of(hosted)->garbage =
            io_alloc(broker->io, sizeof(struct tier_garbage), _Alignof(struct tier_garbage));
    }
    if (!collector || !tier_partition_of(hosted)->garbage ||
        (collector->pass.hosted != hosted && !start_pass(collector, hosted, mark->manifest))) {
        return;
    }
    enum pyr_err err = continue_pass(collector, &error);
    hosted_wake_at(hosted, broker->now_ns + BROKER_POLL_NS);
    if (err != PYR_ERR_BUSY) {
        collector->pass.hosted = NULL;
        tier_partition_of(hosted)->garbage->next_ns =
            broker->now_ns + pause_ns(broker, PASS_INTERVAL_S);
    }
    if (err != PYR_ERR_BUSY && err != PYR_OK) {
        scan_fail(&collector->pass, hosted->name, &error);
    }
}

void tier_collect_forget(struct hosted_partition *hosted)
{
    struct tier_collector *collector = tier_shard_of(hosted->broker)->collector;

    if (collector && collector->pass.hosted == hosted) {
        collector->pass.hosted = NULL;
    }
    if (collector && collector->search.hosted == hosted) {
        collector->search.hosted = NULL;
    }
    io_free(hosted->broker->io, tier_partition_of(hosted)->garbage);
    tier_partition_of(hosted)->garbage = NULL;
}

enum pyr_err tier_newest_manifest(struct hosted_partition *hosted,
                                  struct tier_stamp *ret_stamp,
                                  struct pyr_error *reterr)
{
    struct tier_collector *collector = collector_of(hosted->broker);
    if (!collector) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing manifests");
    }
    struct scan *scan = &collector->search;
    if (scan->hosted != hosted) {
        /* The last caller may have lost interest. */
        scan->hosted = scan->retry_ns > hosted->broker->now_ns ? scan->hosted : NULL;
        if (!scan_acquire(scan, hosted)) {
            return err_set(reterr, PYR_ERR_BUSY, "waiting for the object store");
        }
        collector->newest = (struct tier_stamp){0};
    }
    for (const char *key = scan_key(scan); key; key = scan_key(scan)) {
        const struct tier_key found = tier_key_parse(key);
        collector->newest = found.kind == TIER_KEY_MANIFEST ? found.stamp : collector->newest;
        scan_advance(scan, false);
    }
    scan->hosted = scan->request_count > 0 ? hosted : NULL;
    scan->retry_ns = scan->hosted ? hosted->broker->now_ns + PASS_INTERVAL_S * NS_PER_S : 0;
    TRY(scan_result(scan, reterr));
    if (collector->newest.generation == 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no manifest below %s", scan->prefix);
    }
    *ret_stamp = collector->newest;
    return PYR_OK;
}

/* -- The controller -- */

/* Ownership is confirmed after the `deleted` key is written. So a cluster that attaches either sees
 * that key and skips the topic, or stops the purge before it deletes anything (TIR-6). */
static enum pyr_err continue_purge(struct tier_collector *collector, struct pyr_error *reterr)
{
    struct scan *scan = &collector->purge;
    struct broker_shard *broker = scan->broker;
    const struct log_id log = cluster_log_id(&collector->topic.id, 0);
    uint64_t since_ns = MAX(tier_owner_recent_ns(broker), collector->marked_ns);
    char marker[OBJECT_KEY_BYTES];
    uint32_t generation = 0;

    TRY(tier_owner_confirm(broker, since_ns, &generation, reterr));
    tier_deleted_key(marker, &log, generation);
    if (collector->stage == PURGE_MARK) {
        TRY(scan->request_count > 0 ? PYR_ERR_BUSY : PYR_OK);
        scan_start(scan, &log, 0);
        scan_send(scan, OBJECT_PUT, marker);
    } else if (collector->stage == PURGE_MARKING) {
        TRY(scan_result(scan, reterr));
        collector->marked_ns = broker->now_ns;
    } else {
        for (const char *key = scan_key(scan); key; key = scan_key(scan)) {
            scan_advance(scan, collector->stage == PURGE_REST || strcmp(key, marker) != 0);
        }
        TRY(scan_result(scan, reterr));
        int64_t now_ms = partition_now_ms(broker->manager->log->partition);
        TRY(now_ms < collector->topic.since_ms + LATE_UPLOAD_MS ? PYR_ERR_BUSY : PYR_OK);
        scan_start(scan, &log, 0);
    }
    collector->stage++;
    return PYR_OK;
}

static void confirm_claim(struct broker_shard *broker, struct tier_collector *collector)
{
    struct metadata_manager *manager = broker->manager;
    enum pyr_err err =
        tier_owner_confirm(broker, collector->unbound_ns, &collector->generation, NULL);

    collector->has_owner = err == PYR_OK;
    collector->binding_end = 0;
    /* Uploads wait for the binding, so the controller does not pause before it exists. */
    if (collector->was_bound || !replica_leads(manager->log->replica, NULL)) {
        collector->purge.retry_ns = broker->now_ns + (err == PYR_OK ? 0 : pause_ns(broker, 5));
    } else if (err == PYR_OK) {
        manager->periodic_ns = broker->now_ns;
    } else if (err == PYR_ERR_BUSY) {
        hosted_wake_at(manager->log, broker->now_ns + BROKER_POLL_NS);
    }
}

/* Register in the store if a topic needs it. Return false if that has to be repeated. */
static bool claim_store(struct broker_shard *broker, struct tier_collector *collector)
{
    const struct metadata_view *view = service_metadata(broker);

    if (collector->was_bound && !view->is_bound_to_store) { /* The store may have been emptied. */
        collector->has_owner = false;
        collector->unbound_ns = broker->now_ns;
    }
    collector->was_bound = view->is_bound_to_store;
    if (collector->untiered_end == view->applied_end) {
        return true;
    }
    for (uint32_t index = 0; index < view->topic_count && !collector->has_owner; index++) {
        if (topic_config_override(&view->topics[index]->topic, TOPIC_CONFIG_TIER_PHASE)) {
            confirm_claim(broker, collector);
            return collector->has_owner;
        }
    }
    collector->untiered_end = view->applied_end;
    return true;
}

void tier_controller_step(struct broker_shard *broker)
{
    const struct metadata_image *meta = broker->manager->meta;
    struct tier_collector *collector = collector_of(broker);
    struct pyr_error error;

    if (collector) {
        broker->node->remote.store->expects_owner = service_metadata(broker)->is_bound_to_store;
    }
    if (!collector || collector->purge.retry_ns > broker->now_ns ||
        !claim_store(broker, collector) || collector->metadata_end == metadata_image_end(meta) ||
        !replica_leads(broker->manager->log->replica, NULL) ||
        !manager_is_caught_up(broker->manager)) {
        return;
    }
    if (collector->stage == PURGE_NONE) {
        if (!metadata_image_oldest_topic(meta, CLUSTER_TOPIC_PURGING, &collector->topic)) {
            collector->metadata_end = metadata_image_end(meta);
            return;
        }
        collector->stage = PURGE_MARK;
    }
    enum pyr_err err = collector->stage == PURGE_DONE ? PYR_OK : continue_purge(collector, &error);
    if (err != PYR_OK && err != PYR_ERR_BUSY) {
        scan_fail(&collector->purge, collector->topic.name, &error);
        collector->stage = PURGE_NONE;
    }
}

enum pyr_err tier_update_binding(struct broker_shard *broker,
                                 const struct controller_ctx *ctx,
                                 struct pyr_error *reterr)
{
    struct tier_collector *collector = tier_shard_of(broker)->collector;
    struct metadata_record record = {.kind = METADATA_RECORD_SETTING,
                                     .as.setting = {.name = STORE_BOUND_SETTING}};
    int64_t binding = metadata_image_store_binding(ctx->meta);

    if (!collector || collector->binding_end == metadata_image_end(ctx->meta) ||
        (binding <= 0 && !collector->has_owner)) {
        return PYR_OK;
    }
    int64_t generation = MAX((int64_t)llabs(binding), (int64_t)collector->generation);
    int64_t wanted = metadata_image_has_tiered_topic(ctx->meta) ? generation : -generation;
    if (wanted == binding) {
        collector->binding_end = metadata_image_end(ctx->meta);
        return PYR_OK;
    }
    (void)snprintf(record.as.setting.value, sizeof record.as.setting.value, "%lld",
                   (long long)wanted);
    return cluster_write_record(ctx, &record, &broker->manager->change, reterr);
}

enum pyr_err tier_finish_purge(struct broker_shard *broker,
                               const struct controller_ctx *ctx,
                               struct pyr_error *reterr)
{
    struct tier_collector *collector = tier_shard_of(broker)->collector;
    struct metadata_record record = {.kind = METADATA_RECORD_TOPIC};

    if (!collector || collector->stage != PURGE_DONE) {
        return PYR_OK;
    }
    if (!metadata_image_topic(ctx->meta, &collector->topic.id, &record.as.topic) ||
        topic_state(&record.as.topic) != CLUSTER_TOPIC_PURGING) {
        collector->stage = PURGE_NONE;
        return PYR_OK;
    }
    record.as.topic.overrides.bytes = 0;
    return cluster_write_record(ctx, &record, &broker->manager->change, reterr);
}

void tier_collect_close(struct broker_shard *broker)
{
    io_free(broker->io, tier_shard_of(broker)->collector);
}
