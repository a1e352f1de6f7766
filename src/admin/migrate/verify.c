/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the copies with the source, by reading both back.
 *
 * A checksum is the sum of the hashes of records, which include their offsets. The two sides
 * compact at different times, so a compacted topic counts only the latest record of each key,
 * unless that is a tombstone. This takes memory for each key of the partitions that are read
 * together.
 */
#include "admin/format.h"
#include "admin/migrate/migration.h"
#include "base/checksum.h"
#include "client/consumer/fetcher.h"
#include "kv/replay.h"

enum {
    PARTITIONS_MAX = 256, /* Maximum partitions that are read from the source together. */
    COMPACTED_PARTITIONS_MAX = 8,
    FETCH_BYTES = 4 << 20,
    LAST_RECORD_OFFSETS = 64, /* How far from the end of a copy to look for its last record. */
    PROGRESS_RECORDS = 256,
};

struct checksum {
    bool is_by_key;
    struct kv_map latest; /* Maps the hash of each key to the hash of its latest record. */
    uint64_t records;
    uint64_t sum;
    int64_t last_offset;
    uint64_t last_hash;
};

static uint64_t hash_pair(uint64_t hash, struct bytes key, struct bytes value)
{
    hash = checksum_hash64(hash + record_is_null(key), key);
    return checksum_hash64(hash + record_is_null(value), value);
}

uint64_t migrate_hash(int64_t offset, const struct record *record)
{
    const int64_t numbers[] = {offset, record->timestamp};
    uint64_t hash = checksum_hash64(0, (struct bytes){(const uint8_t *)numbers, sizeof numbers});
    hash = hash_pair(hash, record->key, record->value);
    for (size_t index = 0; index < record->header_count; index++) {
        hash = hash_pair(hash, record->headers[index].key, record->headers[index].value);
    }
    return hash;
}

static void checksum_init(struct checksum *checksum, struct io *io, bool is_by_key)
{
    *checksum = (struct checksum){.is_by_key = is_by_key};
    kv_map_init(&checksum->latest, io, 1, UINT64_MAX);
}

static void checksum_add(struct checksum *checksum, const struct record *record, uint64_t hash)
{
    if (checksum->is_by_key) {
        const uint64_t key_hash = hash_pair(0, record->key, (struct bytes){0});
        const struct bytes key = {(const uint8_t *)&key_hash, sizeof key_hash};
        struct kv_view older;
        if (kv_map_get(&checksum->latest, key, &older)) {
            uint64_t older_hash;
            memcpy(&older_hash, older.value.data, sizeof older_hash);
            checksum->sum -= older_hash;
            checksum->records--;
        }
        /* Kafka's compaction also drops the records that have no key. */
        if (record_is_null(record->key) || record_is_null(record->value)) {
            (void)kv_map_delete(&checksum->latest, key);
            return;
        }
        enum pyr_err err =
            kv_map_put(&checksum->latest, key, (struct bytes){(const uint8_t *)&hash, sizeof hash},
                       0, nullptr);
        ASSERT(err == PYR_OK);
    }
    checksum->sum += hash;
    checksum->records++;
}

/* Add the records of @batches with offsets from @from up to @end to @checksum. */
static enum pyr_err add_batches(struct checksum *checksum,
                                struct bytes batches,
                                int64_t from,
                                int64_t end,
                                struct pyr_error *reterr)
{
    struct kv_replay replay;
    struct record_view view;
    kv_replay_begin(&replay, checksum->latest.io, batches, 0);
    while (kv_replay_next(&replay, &view) && view.offset < end) {
        const struct record record = {.timestamp = view.timestamp,
                                      .key = view.key,
                                      .value = view.value};
        uint64_t hash = migrate_hash(view.offset, &record);
        for (struct record_header header; record_header_next(&view.headers, &header);) {
            hash = hash_pair(hash, header.key, header.value);
        }
        if (view.offset >= from) {
            checksum_add(checksum, &record, hash);
            checksum->last_offset = view.offset;
            checksum->last_hash = hash;
        }
    }
    return kv_replay_end(&replay, &end, reterr);
}

/* Add the records of @part in this cluster, from @offset to its end, to @checksum. */
static enum pyr_err read_copy(struct client *client,
                              const struct copy_partition *part,
                              int64_t offset,
                              struct checksum *checksum,
                              struct pyr_error *reterr)
{
    while (offset < part->copy.end) {
        struct client_call call;
        struct wire_message message = {.kind = WIRE_FETCH,
                                       .as.fetch = {.offset = offset,
                                                    .bytes_max = FETCH_BYTES,
                                                    .bytes_min = 1,
                                                    .wait_ms = CLIENT_FETCH_WAIT_MS,
                                                    .level = WIRE_LEVEL_LEADER,
                                                    .cleaned_to = INT64_MAX}};
        enum pyr_err err = client_run(client, &(struct client_route){.partition = part->copy.log},
                                      &message, &call, reterr);
        if (err == PYR_OK && call.response.as.fetch_response.offset_next <= offset) {
            err = err_set(reterr, PYR_ERR_TIMEOUT, "offset %" PRId64 " is not committed", offset);
        } else if (err == PYR_OK) {
            err = add_batches(checksum, call.response.payload, offset, part->copy.end, reterr);
            offset = call.response.as.fetch_response.offset_next;
        }
        client_call_release(client, &call);
        TRY_WRAP(err, reterr, "cannot read the copy of %s-%" PRId32, part->topic->name,
                 part->number);
    }
    return PYR_OK;
}

enum pyr_err migrate_find_last(struct migration *migration,
                               struct copy_partition *part,
                               struct pyr_error *reterr)
{
    struct checksum checksum;
    checksum_init(&checksum, migration->io, false);
    enum pyr_err err =
        read_copy(migration->client, part,
                  MAX(part->source_start, part->copy.end - LAST_RECORD_OFFSETS), &checksum, reterr);
    part->must_check_last = checksum.records > 0;
    part->last_offset = checksum.last_offset;
    part->last_hash = checksum.last_hash;
    return err == PYR_ERR_OUT_OF_RANGE ? PYR_OK : err;
}

/* Compute the checksum of @part in this cluster, and compare it with part->checksum, which is that
 * of the same offsets in the source (MIG-3). */
static enum pyr_err compare(struct migration *migration,
                            struct copy_partition *part,
                            struct pyr_error *reterr)
{
    const struct checksum *source = part->checksum;
    struct checksum copy;
    migrate_stop(migration, part);
    kv_map_clear(&part->checksum->latest);
    checksum_init(&copy, migration->io, source->is_by_key);
    enum pyr_err err = read_copy(migration->client, part, part->verified, &copy, reterr);
    kv_map_clear(&copy.latest);
    if (err == PYR_ERR_OUT_OF_RANGE) {
        return err_set(reterr, err,
                       "%s-%" PRId32 ": the copy was trimmed further than the source; trim the "
                       "source as far, or delete the copy to start over",
                       part->topic->name, part->number);
    }
    TRY(err);
    if (copy.sum != source->sum) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "%s-%" PRId32 ": the checksums differ: %016" PRIx64
                       " for %s in the source, %016" PRIx64 " for %" PRIu64
                       " in the copy; delete the copy and migrate it again",
                       part->topic->name, part->number, source->sum,
                       plural(source->records, "record").text, copy.sum, copy.records);
    }
    part->verified = part->copy.end;
    part->topic->verified_records += copy.records;
    part->topic->verified_sum += copy.sum;
    migration->deadline_ns = client_deadline_ns(migration->client, 0);
    return PYR_OK;
}

/* Read records from the source into the checksums of the @count partitions that are being verified,
 * and compare each partition once it is complete. */
static enum pyr_err read_source(struct migration *migration,
                                uint32_t count,
                                struct pyr_error *reterr)
{
    while (count > 0) {
        struct source_item item;
        TRY(source_poll(&migration->source, migration->source.timeout_ms, &item, reterr));
        if (!item.topic) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "timed out reading records from the source");
        }
        struct copy_partition *part =
            &((struct copy_topic *)item.topic)->partitions[item.partition];
        if (!item.is_end && item.at.offset < part->copy.end) {
            checksum_add(part->checksum, &item.at.record,
                         migrate_hash(item.at.offset, &item.at.record));
            migration->verified_records++;
        }
        if (item.at.offset + !item.is_end >= part->copy.end) {
            TRY(compare(migration, part, reterr));
            count--;
        }
        if (migration->verified_records % PROGRESS_RECORDS == 0) {
            migrate_progress(migration);
        }
    }
    return PYR_OK;
}

/* Verify the next group of partitions, using one element of @checksums for each. *@count receives
 * their number, and stays 0 if all partitions are verified. */
static enum pyr_err verify_some(struct migration *migration,
                                struct checksum *checksums,
                                uint32_t *count,
                                struct pyr_error *reterr)
{
    uint32_t compacted = 0;
    /* Look up the source's start offsets again, because retention keeps advancing them. */
    TRY(migrate_find_bounds(migration, reterr));
    COPY_FOREACH (part, migration) {
        bool is_by_key = part->topic->is_compacted;
        /* Verify a compacted topic only once its producers have stopped. Otherwise a newer record
         * could make the source's compaction remove an older one that the copy still has. */
        bool must_wait =
            is_by_key && (!migration->is_stopped || compacted == COMPACTED_PARTITIONS_MAX);
        part->verified = MAX(part->verified, part->source_start);
        bool is_verified = part->verified >= part->copy.end;
        if (is_verified || must_wait || *count >= PARTITIONS_MAX) {
            continue;
        }
        if (is_by_key) {
            compacted++;
        }
        part->checksum = &checksums[(*count)++];
        checksum_init(part->checksum, migration->io, is_by_key);
        TRY(migrate_read(migration, part, part->verified, reterr));
    }
    return read_source(migration, *count, reterr);
}

enum pyr_err migrate_verify(struct migration *migration, struct pyr_error *reterr)
{
    struct checksum *checksums = calloc(PARTITIONS_MAX, sizeof *checksums);
    enum pyr_err err;
    uint32_t count;
    ASSERT(checksums);

    migrate_stop_all(migration);
    do {
        count = 0;
        err = verify_some(migration, checksums, &count, reterr);
    } while (err == PYR_OK && count > 0);
    migrate_stop_all(migration);
    for (uint32_t index = 0; index < count; index++) {
        kv_map_clear(&checksums[index].latest);
    }
    free(checksums);
    return err;
}
