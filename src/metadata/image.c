/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/image.h"

#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "kv/replay.h"
#include "metadata/image_internal.h"
#include "metadata/index.h"

enum pyr_err cluster_meta_create(struct io *io,
                                 uint64_t seed,
                                 struct cluster_meta **ret_meta,
                                 struct pyr_error *reterr)
{
    struct cluster_meta *meta = io_alloc(io, sizeof *meta, _Alignof(struct cluster_meta));
    if (!meta) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory allocating the metadata image");
    }
    meta->changes =
        io_alloc(io, CLUSTER_CHANGES_MAX * sizeof *meta->changes, _Alignof(struct cluster_change));
    if (!meta->changes) {
        io_free(io, meta);
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory allocating the metadata change buffer");
    }
    meta->io = io;
    kv_rows_init(&meta->facts, io, seed, CLUSTER_META_BYTES_MAX / 2);
    kv_map_init(&meta->index, io, seed, CLUSTER_META_BYTES_MAX / 2);
    *ret_meta = meta;
    return PYR_OK;
}

void cluster_meta_destroy(struct cluster_meta *meta)
{
    if (!meta) {
        return;
    }
    kv_rows_clear(&meta->facts);
    kv_map_clear(&meta->index);
    io_free(meta->io, meta->changes);
    io_free(meta->io, meta);
}

struct cluster_fact fold_fact(const struct kv_entry *entry)
{
    struct cluster_fact fact;
    enum pyr_err err = cluster_fact_read(kv_entry_key(entry), kv_entry_value(entry), &fact, NULL);
    ASSERT(err == PYR_OK);
    ASSERT(!fact.is_retracted);
    return fact;
}

/* Add @step (1 or -1, as unsigned) to the partition totals and to the load of each hosting node. */
static void count_partition(struct cluster_meta *meta,
                            const struct cluster_partition *partition,
                            uint32_t step)
{
    bool is_moving = cluster_partition_is_moving(partition);
    ASSERT(partition->replica_count >= 1);

    meta->counts.partitions += step;
    meta->counts.partitions_moving += is_moving ? step : 0;
    meta->loads[partition->replicas[0].node.value].preferred += step;
    for (int32_t index = 0; index < partition->replica_count; index++) {
        meta->loads[partition->replicas[index].node.value].replicas += step;
        meta->loads[partition->replicas[index].node.value].held += step;
    }
    for (int32_t index = 0; index < partition->left_count && is_moving; index++) {
        meta->loads[partition->left[index].node.value].held += step;
    }
}

/* Add @fact to the counters (@change is 1) or remove it from them (-1). */
static void count(struct cluster_meta *meta, const struct cluster_fact *fact, int32_t change)
{
    ASSERT(change == 1 || change == -1);
    ASSERT(!fact->is_retracted);
    uint32_t step = (uint32_t)change; /* Unsigned wraparound makes -1 work. */
    switch (fact->kind) {
    case CLUSTER_KIND_NODE:
        meta->counts.nodes += step;
        break;
    case CLUSTER_KIND_TOPIC:
        meta->counts.topics += step;
        meta->counts.topics_alive += fact->as.topic.state == CLUSTER_TOPIC_ALIVE ? step : 0;
        meta->counts.topics_gone += fact->as.topic.state == CLUSTER_TOPIC_GONE ? step : 0;
        break;
    case CLUSTER_KIND_PARTITION:
        count_partition(meta, &fact->as.partition, step);
        break;
    case CLUSTER_KIND_REQUEST:
        meta->counts.requests += step;
        break;
    case CLUSTER_KIND_NONE:
    case CLUSTER_KIND_CLUSTER:
        break;
    }
}

/* Record the change in the ring. Request records are skipped, because no reader needs them. */
static void note_change(struct cluster_meta *meta, const struct cluster_fact *fact)
{
    ASSERT(fact->kind != CLUSTER_KIND_NONE);
    if (fact->kind == CLUSTER_KIND_REQUEST) {
        return;
    }
    struct cluster_change change = {.kind = fact->kind};
    if (fact->kind == CLUSTER_KIND_NODE) {
        change.node = fact->as.node.id;
    } else if (fact->kind == CLUSTER_KIND_TOPIC) {
        change.topic = fact->as.topic.id;
    } else if (fact->kind == CLUSTER_KIND_PARTITION) {
        change.topic = fact->as.partition.topic;
        change.partition = fact->as.partition.number;
    }
    meta->changes[meta->changes_end % CLUSTER_CHANGES_MAX] = change;
    meta->changes_end++;
}

/* Store @fact, the decoded form of @key and @value, in place of the key's previous record. */
static enum pyr_err replace(struct cluster_meta *meta,
                            const struct cluster_fact *fact,
                            struct bytes key,
                            struct bytes value,
                            struct pyr_error *reterr)
{
    ASSERT(!meta->has_failed);
    const struct kv_change change = {.key = key, .value = value, .is_deletion = fact->is_retracted};
    const struct kv_entry *entry = kv_rows_get(&meta->facts, key);
    const struct cluster_fact before = entry ? fold_fact(entry) : (struct cluster_fact){0};
    /* Compaction re-appends live records unchanged; see partition/replica/copy_forward.h. */
    bool is_known = entry && !fact->is_retracted && bytes_equal(kv_entry_value(entry), value);
    enum pyr_err err = kv_rows_apply(&meta->facts, &change, meta->offset_end, reterr);
    if (err != PYR_OK || is_known) {
        return err;
    }
    if (before.kind != CLUSTER_KIND_NONE) {
        index_delete(&meta->index, &before);
        count(meta, &before, -1);
    }
    if (!fact->is_retracted) {
        count(meta, fact, 1);
        err = index_put(&meta->index, fact, reterr);
    }
    if (err == PYR_OK) {
        note_change(meta, fact);
    }
    return err;
}

/* Bound the number of stored requests, in case the log contains no tombstones for them. */
static enum pyr_err forget_requests(struct cluster_meta *meta, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && meta->counts.requests > 2 * CLUSTER_REQUESTS_MAX) {
        struct cluster_request request = {0};
        bool is_there = cluster_meta_request_next(meta, &request);
        ASSERT(is_there);
        struct cluster_fact fact = {.kind = CLUSTER_KIND_REQUEST,
                                    .is_retracted = true,
                                    .as.request = request};
        struct cluster_record record;
        cluster_fact_write(&fact, &record);
        err = replace(meta, &fact, (struct bytes){record.key, record.key_bytes}, (struct bytes){0},
                      reterr);
    }
    return err;
}

enum pyr_err cluster_meta_apply(struct cluster_meta *meta,
                                struct bytes key,
                                struct bytes value,
                                int64_t offset,
                                int64_t time_ms,
                                struct pyr_error *reterr)
{
    ASSERT(offset >= 0);
    if (meta->has_failed) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "the metadata image is unusable after an earlier error");
    }
    if (offset < meta->offset_end) {
        return PYR_OK;
    }
    struct cluster_fact fact;
    enum pyr_err err = cluster_fact_read(key, value, &fact, reterr);
    if (err == PYR_OK && fact.kind != CLUSTER_KIND_NONE) {
        meta->offset_end = offset;
        err = replace(meta, &fact, key, value, reterr);
    }
    if (err == PYR_OK) {
        err = forget_requests(meta, reterr);
    }
    if (err != PYR_OK) {
        meta->has_failed = true;
        err_wrap(reterr, "metadata at offset %" PRId64, offset);
        return err;
    }
    meta->offset_end = offset + 1;
    meta->time_ms = time_ms > meta->time_ms ? time_ms : meta->time_ms;
    return PYR_OK;
}

enum pyr_err cluster_meta_fold(struct cluster_meta *meta,
                               struct bytes batches,
                               struct pyr_error *reterr)
{
    ASSERT(meta->offset_end >= 0);
    struct kv_replay replay;
    kv_replay_begin(&replay, meta->io, batches, meta->offset_end);

    enum pyr_err err = PYR_OK;
    struct record_view record;
    while (err == PYR_OK && kv_replay_next(&replay, &record)) {
        err = cluster_meta_apply(meta, record.key, record.value, record.offset, record.timestamp,
                                 reterr);
    }
    int64_t offset_end = 0;
    enum pyr_err end_err = kv_replay_end(&replay, &offset_end, err == PYR_OK ? reterr : NULL);
    if (err == PYR_OK && offset_end > meta->offset_end) {
        meta->offset_end = offset_end; /* Skip control batches after the last record. */
    }
    return err == PYR_OK ? end_err : err;
}

void cluster_meta_restart(struct cluster_meta *meta, int64_t offset)
{
    ASSERT(offset >= meta->offset_end);

    if (!MUTANT(fold_kept_at_restart)) {
        kv_rows_clear(&meta->facts);
        kv_map_clear(&meta->index);
        memset(meta->loads, 0, sizeof meta->loads);
        meta->counts = (struct cluster_counts){0};
    }
    meta->offset_end = offset;
    meta->has_failed = false;
    /* Overflow the ring, so that every reader does a full scan. */
    meta->changes_end += CLUSTER_CHANGES_MAX + 1;
}

struct io *cluster_meta_io(const struct cluster_meta *meta)
{
    return meta->io;
}

int64_t cluster_meta_end(const struct cluster_meta *meta)
{
    return meta->offset_end;
}

int64_t cluster_meta_time_ms(const struct cluster_meta *meta)
{
    return meta->time_ms;
}

uint64_t cluster_meta_changes_first(const struct cluster_meta *meta)
{
    return meta->changes_end > CLUSTER_CHANGES_MAX ? meta->changes_end - CLUSTER_CHANGES_MAX : 0;
}

uint64_t cluster_meta_changes_end(const struct cluster_meta *meta)
{
    return meta->changes_end;
}

struct cluster_change cluster_meta_change(const struct cluster_meta *meta, uint64_t number)
{
    ASSERT(number >= cluster_meta_changes_first(meta));
    ASSERT(number < meta->changes_end);
    return meta->changes[number % CLUSTER_CHANGES_MAX];
}

struct cluster_counts cluster_meta_counts(const struct cluster_meta *meta)
{
    ASSERT(meta->counts.topics_alive + meta->counts.topics_gone <= meta->counts.topics);
    return meta->counts;
}

struct cluster_load cluster_meta_load(const struct cluster_meta *meta, struct node_id id)
{
    ASSERT(id.value >= 1);
    ASSERT(id.value < EPOCH_NODES);
    return meta->loads[id.value];
}
