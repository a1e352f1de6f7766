/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/check_bucket.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/cluster/internal.h"
#include "tier/host/state.h"
#include "tier/index.h"

enum { DEPTH_MAX = 32 };

/* -- Manifests -- */

/* Return the contents of @key, which are empty if it is missing, and mark it as referenced. */
static struct bytes reference(const struct bucket_checker *checker, const char *key)
{
    struct sim_object *object = sim_store_find(checker->store, key);
    if (!object) {
        return (struct bytes){0};
    }
    object->is_referenced = true;
    return (struct bytes){object->data.data, object->data.count};
}

/* Verify the range that @entry names. Unless it is a block, decode it into *@ret_child. */
static enum pyr_err check_entry(struct bucket_checker *checker,
                                const struct log_id *log,
                                const struct tier_entry *entry,
                                struct tier_index *ret_child)
{
    char key[OBJECT_KEY_BYTES];
    tier_key_data(key, log, entry->key_end, entry->stamp);
    struct bytes data = reference(checker, key);
    if (!data.data || data.count < (size_t)entry->position + entry->bytes) {
        return err_set(&checker->error, PYR_ERR_CORRUPT, "%s is missing or short", key);
    }
    data = (struct bytes){data.data + entry->position, entry->bytes};
    bool is_intact = entry->level == TIER_BLOCK
                         ? checksum_crc32c(0, data) == entry->crc
                         : tier_index_decode(data, log, ret_child) == PYR_OK &&
                               tier_index_is_child(ret_child, entry);
    return is_intact ? PYR_OK : err_set(&checker->error, PYR_ERR_CORRUPT, "%s is damaged", key);
}

/* Check that the manifest @stamp leads to blocks for all of its offsets. */
static enum pyr_err check_manifest(struct bucket_checker *checker,
                                   const struct log_id *log,
                                   struct tier_stamp stamp,
                                   struct tier_index *ret_manifest)
{
    struct tier_index path[DEPTH_MAX];
    uint32_t visited[DEPTH_MAX] = {0};
    char key[OBJECT_KEY_BYTES];

    tier_key_manifest(key, log, stamp);
    if (tier_index_decode(reference(checker, key), log, path) != PYR_OK) {
        return err_set(&checker->error, PYR_ERR_CORRUPT, "%s is missing or damaged", key);
    }
    *ret_manifest = path[0];
    int64_t next = path[0].start;
    for (int depth = 0; depth >= 0;) {
        if (visited[depth] == path[depth].count) {
            visited[depth--] = 0;
            continue;
        }
        const struct tier_entry entry = tier_index_entry(&path[depth], visited[depth]++);
        if (entry.first <= next && next < entry.end) {
            ASSERT(depth + 1 < DEPTH_MAX);
            TRY_WRAP(check_entry(checker, log, &entry, &path[depth + 1]), &checker->error, "%s",
                     key);
            next = entry.level == TIER_BLOCK ? entry.end : next;
            depth += entry.level != TIER_BLOCK;
        }
    }
    return next >= path[0].end
               ? PYR_OK
               : err_set(&checker->error, PYR_ERR_CORRUPT, "%s lacks offset %" PRId64, key, next);
}

static enum pyr_err check_log(struct bucket_checker *checker, struct bucket_log *log)
{
    const struct tier_mark *mark = &log->mark;
    struct tier_stamp highest = {0};
    struct tier_index manifest = {0};
    char topic[OBJECT_KEY_BYTES];
    char manifests[OBJECT_KEY_BYTES];

    tier_key_prefix(topic, &log->id, 0);
    tier_key_prefix(manifests, &log->id, 'm');
    size_t topic_bytes = strlen(topic);
    size_t manifests_bytes = strlen(manifests);
    for (size_t at = 0; at < checker->store->count; at++) {
        const char *key = checker->store->objects[at].key;
        log->is_purged |= memcmp(key, topic, topic_bytes) == 0 && strstr(key, "/deleted");
        if (memcmp(key, manifests, manifests_bytes) == 0) {
            const struct tier_key parsed = tier_key_parse(key);
            highest = parsed.kind == TIER_KEY_MANIFEST ? parsed.stamp : highest;
        }
    }
    if (!log->is_purged && tier_stamp_compare(highest, mark->manifest) > 0) {
        TRY_WRAP(check_manifest(checker, &log->id, highest, &manifest), &checker->error,
                 "the highest manifest");
    }
    /* A cluster that has attached the log may delete the previous owner's manifests. */
    if (log->is_purged || mark->start >= mark->end ||
        highest.generation > mark->manifest.generation) {
        return PYR_OK;
    }
    TRY_WRAP(check_manifest(checker, &log->id, mark->manifest, &manifest), &checker->error,
             "the committed manifest");
    return manifest.start <= mark->start && manifest.end == mark->end
               ? PYR_OK
               : err_set(&checker->error, PYR_ERR_CORRUPT,
                         "the committed manifest in %s does not have the offsets of its mark",
                         manifests);
}

/* -- Replicas -- */

static struct bucket_log *log_of(struct bucket_checker *checker, const struct log_id *id)
{
    for (uint32_t index = 0; index < checker->log_count; index++) {
        if (log_id_equal(&checker->logs[index].id, id)) {
            return &checker->logs[index];
        }
    }
    ASSERT(checker->log_count < BUCKET_LOGS_MAX);
    checker->logs[checker->log_count] = (struct bucket_log){.id = *id};
    return &checker->logs[checker->log_count++];
}

static bool is_newer(const struct tier_mark *left, const struct tier_mark *right)
{
    int order = tier_stamp_compare(left->manifest, right->manifest);
    return order != 0 ? order > 0 : left->phase > right->phase || left->start > right->start;
}

static enum pyr_err note_marks(struct bucket_checker *checker, const struct broker_shard *broker)
{
    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        /* Not replica_tier_mark(), which has a mutant. */
        const struct tier_mark *mark = &one->replica->state.tier.committed;
        if (!one->replica->state.is_known || mark->phase == 0) {
            continue;
        }
        struct tier_mark *newest = &log_of(checker, &one->id)->mark;
        if (is_newer(mark, newest)) {
            *newest = *mark;
            checker->change_count = UINT64_MAX;
        }
    }
    return PYR_OK;
}

static enum pyr_err check_starts(struct bucket_checker *checker, const struct broker_shard *broker)
{
    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        const struct tier_mark *mark =
            tier_settings_of(one).phase > 0 ? &log_of(checker, &one->id)->mark : nullptr;
        int64_t start = one->partition->record_start.value;
        if (mark && tier_mode_of(mark->phase) == TIER_ON && start > tier_mark_next(mark)) {
            return err_set(&checker->error, PYR_ERR_CORRUPT,
                           "'%s' starts at %" PRId64
                           " on node %d, but is uploaded only to %" PRId64,
                           one->name, start, one->self.node.value, tier_mark_next(mark));
        }
    }
    return PYR_OK;
}

static enum pyr_err visit_shards(struct bucket_checker *checker,
                                 const struct cluster_sim *cluster,
                                 enum pyr_err (*visit)(struct bucket_checker *,
                                                       const struct broker_shard *))
{
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        const struct cluster_sim_node *node = &cluster->nodes[number];
        for (uint32_t index = 0; node->is_up && index < node->broker_count; index++) {
            TRY(visit(checker, node->brokers[index].broker));
        }
    }
    return PYR_OK;
}

static enum pyr_err check_all(struct bucket_checker *checker, const struct cluster_sim *cluster)
{
    const struct sim_store *store = checker->store;
    if (store->overwritten[0]) {
        return err_set(&checker->error, PYR_ERR_CORRUPT, "%s was overwritten", store->overwritten);
    }
    TRY(visit_shards(checker, cluster, note_marks));
    TRY(visit_shards(checker, cluster, check_starts));
    for (uint32_t index = 0;
         checker->change_count != store->change_count && index < checker->log_count; index++) {
        TRY(check_log(checker, &checker->logs[index]));
    }
    checker->change_count = store->change_count;
    return PYR_OK;
}

const char *bucket_check(struct bucket_checker *checker, struct cluster_sim *cluster)
{
    return check_all(checker, cluster) == PYR_OK ? nullptr : checker->error.message;
}

const char *bucket_find_orphan(struct bucket_checker *checker, const struct log_id *log)
{
    struct sim_store *store = checker->store;
    struct tier_index manifest;

    for (size_t at = 0; at < store->count; at++) {
        store->objects[at].is_referenced = false;
    }
    IGNORE_ERROR(check_manifest(checker, log, log_of(checker, log)->mark.manifest, &manifest),
                 "it only marks the objects");
    for (size_t at = 0; at < store->count; at++) {
        const struct sim_object *object = &store->objects[at];
        if (object->is_referenced) {
            continue;
        }
        const struct tier_key parsed = tier_key_parse(object->key);
        if (parsed.kind != TIER_KEY_OTHER && log_id_equal(&parsed.log, log)) {
            return object->key;
        }
    }
    return nullptr;
}
