/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consistency checks on the metadata image, used by tests.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "metadata/image_internal.h"
#include "metadata/index.h"

/* Check that @topic has the expected partitions and, if it is active, that its name is unique. */
static enum pyr_err check_topic(const struct metadata_image *meta,
                                const struct cluster_topic *topic,
                                struct pyr_error *reterr)
{
    struct cluster_topic named;
    if (topic->state == CLUSTER_TOPIC_ACTIVE &&
        (!metadata_image_topic_by_name(meta, topic->name, &named) ||
         !topic_id_equal(&named.id, &topic->id))) {
        return err_set(reterr, PYR_ERR_CORRUPT, "two active topics are named '%s'", topic->name);
    }
    struct cluster_partition partition = {.topic = topic->id, .number = -1};
    int32_t count = 0;
    while (metadata_image_next_partition(meta, &partition)) {
        count++;
        if (partition.replica_count != topic->rules.voter_count && partition.reassignments == 0) {
            return err_set(
                reterr, PYR_ERR_CORRUPT,
                "topic '%s': partition %" PRId32 " has %" PRId32 " replicas, expected %" PRId32,
                topic->name, partition.number, partition.replica_count, topic->rules.voter_count);
        }
    }
    int32_t expected = topic->state == CLUSTER_TOPIC_PURGED ? 0 : topic->partition_count;
    if (count != expected) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "topic '%s' has %" PRId32 " partitions, expected %" PRId32, topic->name,
                       count, expected);
    }
    return PYR_OK;
}

/* Check the metadata record in @entry, and add the record's lookup keys to @index. */
static enum pyr_err check_record(const struct metadata_image *meta,
                                 const struct kv_entry *entry,
                                 struct kv_map *index,
                                 struct pyr_error *reterr)
{
    ASSERT(kv_entry_version(entry) < meta->offset_end);
    struct metadata_record record = metadata_image_decode_entry(entry);
    struct cluster_topic topic;
    if (record.kind == METADATA_RECORD_TOPIC) {
        TRY(check_topic(meta, &record.as.topic, reterr));
    } else if (record.kind == METADATA_RECORD_PARTITION &&
               !metadata_image_topic(meta, &record.as.partition.topic, &topic)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "a partition record refers to an unknown topic");
    }
    return index_put(index, &record, reterr);
}

static enum pyr_err check_maps_equal(const struct kv_map *left,
                                     const struct kv_map *right,
                                     struct pyr_error *reterr)
{
    struct kv_view one;
    struct kv_view other;
    bool has_one = kv_map_seek(left, (struct bytes){0}, &one);
    bool has_other = kv_map_seek(right, (struct bytes){0}, &other);
    while (has_one && has_other && bytes_equal(one.key, other.key) &&
           bytes_equal(one.value, other.value)) {
        has_one = kv_map_next(left, &one);
        has_other = kv_map_next(right, &other);
    }
    if (has_one || has_other) {
        const struct bytes *key = has_one ? &one.key : &other.key;
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the metadata index does not match the metadata records, at an index key "
                       "starting with '%c'",
                       key->data[0]);
    }
    return PYR_OK;
}

enum pyr_err metadata_image_check(const struct metadata_image *meta, struct pyr_error *reterr)
{
    struct kv_map index;
    kv_map_init(&index, meta->io, meta->index.seed, meta->index.bytes_max);
    enum pyr_err err = PYR_OK;
    const struct kv_entry *entry = kv_local_table_after(&meta->records, (struct bytes){0});
    while (entry && err == PYR_OK) {
        err = check_record(meta, entry, &index, reterr);
        entry = kv_local_table_after(&meta->records, kv_entry_key(entry));
    }
    if (err == PYR_OK) {
        err = check_maps_equal(&index, &meta->index, reterr); /* META-2 */
    }
    kv_map_clear(&index);
    return err;
}
