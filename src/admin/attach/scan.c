/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/attach/scan.h"

#include <stdlib.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "io/grow.h"
#include "objstore/objstore.h"

enum {
    /* How far apart the times of one transaction's markers may be, including the clocks' errors. */
    MARKER_SKEW_MS = 60000,
    /* Maximum downloads of one page or object. A second one shows whether only the first download
     * was corrupt. */
    STEP_DOWNLOADS_MAX = 2,
};

/* One pass over the recent objects of a partition. */
struct object_scan {
    struct attach_scan *scan;
    struct saved_partition *partition;
    /* Maps each producer with an open transaction to that transaction's first offset. */
    cJSON *open_offsets;
    cJSON *open_raw_offsets;
    int64_t first_marker_ms; /* The time of the first marker found; 0 until there is one. */
};

/* -- Manifests and objects -- */

struct tier_entry *saved_index_entries(const struct tier_index *index)
{
    struct tier_entry *entries = calloc((size_t)index->count + 1, sizeof *entries);
    ASSERT(entries);

    for (uint32_t number = 0; number < index->count; number++) {
        entries[number] = tier_index_entry(index, number);
    }
    return entries;
}

void saved_partition_set_manifest(struct saved_partition *partition,
                                  const struct tier_index *manifest,
                                  const struct tier_entry *entries)
{
    const struct log_id log = manifest->log;
    size_t bytes = tier_index_bytes(manifest->count, manifest->tail.count);
    const struct bytes_mut encoded = {malloc(bytes), bytes};
    ASSERT(encoded.data);

    tier_index_encode(manifest, entries, encoded);
    enum pyr_err err =
        tier_index_decode((struct bytes){encoded.data, bytes}, &log, &partition->manifest);
    ASSERT(err == PYR_OK);
    free(partition->encoded.data);
    partition->encoded = encoded;
}

/* Decode the index of the downloaded @step, and return whether all of its data is intact. */
static bool decode_step(const struct log_id *log, struct saved_step *step)
{
    const struct tier_entry *entry = &step->entry;
    const struct bytes encoded = {step->data.data + entry->position, entry->bytes};

    if (tier_index_decode(encoded, log, &step->index) != PYR_OK ||
        !tier_index_is_child(&step->index, entry)) {
        return false;
    }
    for (uint32_t number = 0; entry->level == TIER_OBJECT && number < step->index.count; number++) {
        const struct tier_entry block = tier_index_entry(&step->index, number);
        if ((uint64_t)block.position + block.bytes > entry->position) {
            return false;
        }
        const struct bytes data = {step->data.data + block.position, block.bytes};
        if (checksum_crc32c(0, data) != block.crc || !tier_block_is_valid(data, &block)) {
            return false;
        }
    }
    return true;
}

static enum pyr_err download_step(const struct attach_scan *scan,
                                  const struct log_id *log,
                                  struct saved_step *step,
                                  struct pyr_error *reterr)
{
    size_t bytes = (size_t)step->entry.position + step->entry.bytes;
    step->data = (struct bytes_mut){malloc(bytes), bytes};
    ASSERT(step->data.data);
    struct object_request get = {.verb = OBJECT_GET, .data = step->data};

    tier_key_data(get.key, log, step->entry.key_end, step->entry.stamp);
    for (int attempt = 0; attempt < STEP_DOWNLOADS_MAX; attempt++) {
        TRY(object_store_call(scan->store, &get, reterr));
        if (get.count == bytes && decode_step(log, step)) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_CORRUPT, "%s is damaged; copy it again", get.key);
}

enum pyr_err saved_path_load(const struct attach_scan *scan,
                             const struct saved_partition *partition,
                             struct tier_query query,
                             bool reads_object,
                             struct saved_path *path,
                             struct pyr_error *reterr)
{
    const struct tier_index *index = &partition->manifest;
    struct tier_entry entry;

    path->steps = calloc(SAVED_PATH_DEPTH_MAX, sizeof *path->steps);
    ASSERT(path->steps);
    while (tier_index_find(index, query, &entry) && entry.level >= TIER_OBJECT) {
        /* Each index page has a lower level than its parent. */
        ASSERT(path->depth < SAVED_PATH_DEPTH_MAX);
        struct saved_step *step = &path->steps[path->depth++];
        step->entry = entry;
        if (entry.level > TIER_OBJECT || reads_object) {
            TRY(download_step(scan, &partition->manifest.log, step, reterr));
        }
        if (entry.level == TIER_OBJECT) {
            return PYR_OK;
        }
        index = &step->index;
    }
    if (path->depth != 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "an index page contradicts its manifest");
    }
    return PYR_OK;
}

void saved_path_release(struct saved_path *path)
{
    while (path->depth > 0) {
        free(path->steps[--path->depth].data.data);
    }
    free(path->steps);
}

/* -- Reading one partition -- */

static void add_txn(const struct object_scan *pass, const struct saved_txn *txn)
{
    struct saved_partition *partition = pass->partition;
    bool has_space = IO_RESERVE(pass->scan->io, &partition->txns, &partition->txn_capacity,
                                partition->txn_count + 1);
    ASSERT(has_space);
    partition->txns[partition->txn_count++] = *txn;
}

/* Return whether the aborted transactions in @rows include the batch with @header. */
static bool is_listed_as_aborted(struct bytes rows, const struct batch_header *header)
{
    const size_t step = sizeof(int64_t);
    for (; rows.count >= TIER_ABORTED_BYTES; rows = bytes_after(rows, TIER_ABORTED_BYTES)) {
        if ((int64_t)get_le64(rows.data) == header->producer_id &&
            (int64_t)get_le64(rows.data + (2 * step)) <= header->base_offset &&
            (int64_t)get_le64(rows.data + (3 * step)) >= header->base_offset) {
            return true;
        }
    }
    return false;
}

/* Update the lists of open and committed transactions for the current batch of @iter, which is
 * transactional data or a marker. @offset is the batch's offset as consumers see it, which does not
 * count internal log entries. */
static void note_saved_batch(struct object_scan *pass,
                             const struct tier_index *object,
                             const struct batch_iter *iter,
                             int64_t offset)
{
    const struct batch_header *header = &iter->header;
    int64_t producer = header->producer_id;
    struct saved_txn txn = {.has_marker = true,
                            .last = {header->base_offset, {offset}},
                            .time_ms = header->max_timestamp};

    if (!marker_read(iter->data, header, &txn.marker)) {
        if (!is_listed_as_aborted(object->tail, header)) {
            producer_map_lower(pass->open_offsets, producer, offset);
            producer_map_lower(pass->open_raw_offsets, producer, header->base_offset);
        }
        return;
    }
    producer_map_remove(pass->open_offsets, producer);
    producer_map_remove(pass->open_raw_offsets, producer);
    if (txn.marker.number > producer_map_get(pass->partition->latest, producer, 0)) {
        producer_map_set(pass->partition->latest, producer, txn.marker.number);
    }
    if (pass->first_marker_ms == 0) {
        pass->first_marker_ms = txn.time_ms;
    }
    if (txn.marker.is_commit) {
        add_txn(pass, &txn);
    }
}

static void scan_block(struct object_scan *pass, const struct saved_step *object, uint32_t number)
{
    const struct tier_entry block = tier_index_entry(&object->index, number);
    struct batch_iter iter = {.rest = {object->data.data + block.position, block.bytes}};
    int64_t internal_count = block.internal_count;

    while (batch_iter_next(&iter)) {
        if (batch_is_transactional(&iter.header)) {
            note_saved_batch(pass, &object->index, &iter, iter.header.base_offset - internal_count);
        }
        internal_count += batch_internal_count(iter.data.data);
    }
}

static void scan_object(struct object_scan *pass, const struct saved_step *object)
{
    for (uint32_t number = 0; number < object->index.count; number++) {
        scan_block(pass, object, number);
    }
}

/* Read the transactions in the partition's uploaded objects. Start at the object that holds
 * @offset, and stop after the last object that has transactional data. */
static enum pyr_err scan_objects(struct object_scan *pass, int64_t offset, struct pyr_error *reterr)
{
    const struct saved_partition *partition = pass->partition;

    while (offset < partition->summary.end) {
        struct saved_path path = {0};
        enum pyr_err err = saved_path_load(
            pass->scan, partition, (struct tier_query){.from = offset}, true, &path, reterr);
        const struct saved_step *object = nullptr;
        if (err == PYR_OK && path.depth > 0) {
            object = &path.steps[path.depth - 1];
        }
        /* Scan only objects that the lost cluster wrote. That includes objects that attach_hide()
         * has rewritten, because their index still names the original writer. */
        if (object && object->index.stamp.generation == pass->scan->lost_generation) {
            scan_object(pass, object);
        }
        offset = object ? object->entry.end : INT64_MAX;
        saved_path_release(&path);
        TRY(err);
    }
    for (const cJSON *item = pass->open_offsets->child; item; item = item->next) {
        int64_t producer = producer_map_key(item);
        const struct offset_pair first = {producer_map_get(pass->open_raw_offsets, producer, 0),
                                          {producer_map_get(pass->open_offsets, producer, 0)}};
        add_txn(pass, &(struct saved_txn){.marker = {.producer_id = producer, .first = first},
                                          .last = {INT64_MAX, {partition->manifest.end}}});
    }
    return PYR_OK;
}

/* Find the partition's first object that is newer than @from_ms. If there is none, ret_entry->first
 * is INT64_MAX. */
static enum pyr_err find_object_after(const struct object_scan *pass,
                                      int64_t from_ms,
                                      struct tier_entry *ret_entry,
                                      struct pyr_error *reterr)
{
    const struct tier_query query = {.field = TIER_BY_CLOCK,
                                     .from = pass->partition->manifest.start,
                                     .above = from_ms};
    struct saved_path path = {0};
    enum pyr_err err = saved_path_load(pass->scan, pass->partition, query, false, &path, reterr);

    if (err == PYR_OK) {
        *ret_entry = path.depth > 0 ? path.steps[path.depth - 1].entry
                                    : (struct tier_entry){.first = INT64_MAX};
    }
    saved_path_release(&path);
    return err;
}

static enum pyr_err scan_since(struct object_scan *pass, int64_t from_ms, struct pyr_error *reterr)
{
    struct saved_partition *partition = pass->partition;
    const struct tier_txn_summary *summary = &partition->summary;
    int64_t start = partition->manifest.start;
    struct tier_entry oldest = {0};

    TRY(find_object_after(pass, from_ms, &oldest, reterr));
    int64_t offset =
        summary->stable < summary->end ? MIN(summary->stable, oldest.first) : oldest.first;
    TRY(scan_objects(pass, MAX(start, offset), reterr));

    /* Record the time from which the object store has all commit markers of this partition. Before
     * that time, a missing marker does not prove a transaction incomplete, because retention may
     * have deleted it. */
    partition->checkable_ms = summary->stable_ms - MARKER_SKEW_MS;
    if (start > 0 && (oldest.first <= start || partition->manifest.count == 0)) {
        int64_t kept_ms = pass->first_marker_ms != 0 ? pass->first_marker_ms
                                                     : MAX(summary->stable_ms, oldest.clock_ms);
        partition->checkable_ms = MAX(kept_ms, partition->checkable_ms);
        partition->is_readable = kept_ms > 0;
    }
    return PYR_OK;
}

/* Read the transactions of @partition since @from_ms, unless that has been done. */
static enum pyr_err scan_partition(struct attach_scan *scan,
                                   struct saved_partition *partition,
                                   int64_t from_ms,
                                   struct pyr_error *reterr)
{
    if (!partition->is_readable || partition->scanned_ms <= from_ms) {
        return PYR_OK;
    }
    struct object_scan pass = {scan, partition, producer_map_create(), producer_map_create(), 0};
    partition->scanned_ms = from_ms;
    partition->txn_count = 0;
    enum pyr_err err = scan_since(&pass, from_ms, reterr);
    cJSON_Delete(pass.open_offsets);
    cJSON_Delete(pass.open_raw_offsets);
    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_NOT_FOUND) {
        partition->is_readable = false;
        partition->txn_count = 0;
        partition->doubt = "one of its objects is missing or damaged";
        return PYR_OK;
    }
    return err;
}

/* -- The cut -- */

void attach_scan_add(struct attach_scan *scan, const struct tier_index *manifest)
{
    bool has_space = IO_RESERVE(scan->io, &scan->partitions, &scan->capacity, scan->count + 1);
    ASSERT(has_space);
    struct saved_partition *partition = &scan->partitions[scan->count++];
    struct tier_txn_summary *summary = &partition->summary;
    struct tier_entry *entries = saved_index_entries(manifest);

    *partition = (struct saved_partition){.scanned_ms = INT64_MAX, .latest = producer_map_create()};
    saved_partition_set_manifest(partition, manifest, entries);
    free(entries);
    partition->is_readable = tier_summary_parse(manifest->tail, summary) || manifest->end == 0;
    if (!partition->is_readable || summary->unlinked_end > manifest->start) {
        partition->doubt =
            "some records were written by version 0.2.0, or before tiering was turned on";
    } else if (summary->end > 0 && manifest->stamp.generation < scan->lost_generation) {
        partition->doubt =
            "it is from an older cluster than other selected topics; attach it separately";
    }
    /* If this cluster has already uploaded data of its own to the partition, the summary's
     * `stable_ms` comes from this cluster. It then says nothing about which of the lost cluster's
     * transactions are complete. */
    if (manifest->stamp.generation > scan->lost_generation && manifest->stamp.serial > 0) {
        summary->stable_ms = 0;
    }
}

static int compare_saved_partitions(const void *left, const void *right)
{
    return memcmp(&((const struct saved_partition *)left)->manifest.log,
                  &((const struct saved_partition *)right)->manifest.log, LOG_ID_BYTES);
}

struct saved_partition *attach_scan_find(const struct attach_scan *scan, const struct log_id *log)
{
    const struct saved_partition key = {.manifest.log = *log};
    return scan->count > 0
               ? bsearch(&key, scan->partitions, scan->count, sizeof key, compare_saved_partitions)
               : nullptr;
}

/* Return the time from which the commit markers of @partition must be read. Each marker names
 * another partition of its transaction, where a matching marker is then looked up. So the time must
 * be early enough both for the lookups that start in @partition and for those that end there. */
static int64_t find_needed_ms(const struct attach_scan *scan,
                              const struct saved_partition *partition)
{
    int64_t stable_ms = partition->summary.stable_ms;

    for (size_t index = 0; index < scan->count && partition->summary.end > 0; index++) {
        const struct saved_partition *other = &scan->partitions[index];
        if (other->is_readable &&
            tier_summary_may_name(&partition->summary, &other->manifest.log)) {
            stable_ms = MIN(other->summary.stable_ms, stable_ms);
        }
    }
    return stable_ms - (2 * (int64_t)MARKER_SKEW_MS);
}

/* Find transactions that were only partly uploaded. Each commit marker in @partition names the next
 * partition that its transaction wrote to. If the object store lacks the matching marker there, add
 * the transaction to those that are left out (scan->cut). */
static void check_next_partitions(struct attach_scan *scan, const struct saved_partition *partition)
{
    for (size_t index = 0; index < partition->txn_count; index++) {
        const struct saved_txn *txn = &partition->txns[index];
        const struct marker *marker = &txn->marker;
        if (!marker->has_next) {
            continue;
        }
        const struct saved_partition *next = attach_scan_find(scan, &marker->next);
        if (!next || !next->is_readable) {
            scan->has_broken_ring = true;
        } else if (txn->time_ms >= next->checkable_ms &&
                   producer_map_get(next->latest, marker->producer_id, 0) < marker->number) {
            producer_map_lower(scan->cut, marker->producer_id, marker->number);
            scan->cut_ms = MIN(txn->time_ms, scan->cut_ms);
        }
    }
}

enum pyr_err attach_scan_run(struct attach_scan *scan, struct pyr_error *reterr)
{
    scan->cut = producer_map_create();
    scan->cut_ms = INT64_MAX;
    if (scan->count > 0) {
        qsort(scan->partitions, scan->count, sizeof *scan->partitions, compare_saved_partitions);
    }
    if (scan->lost_generation == 0) { /* All selected partitions are already attached. */
        return PYR_OK;
    }
    for (size_t index = 0; index < scan->count; index++) {
        struct saved_partition *partition = &scan->partitions[index];
        TRY(scan_partition(scan, partition, find_needed_ms(scan, partition), reterr));
    }
    for (size_t index = 0; index < scan->count; index++) {
        check_next_partitions(scan, &scan->partitions[index]);
    }
    /* The incomplete transactions may have written to any partition. So scan every partition from
     * the time of the oldest such transaction. */
    for (size_t index = 0; index < scan->count && scan->cut->child; index++) {
        TRY(scan_partition(scan, &scan->partitions[index], MAX(scan->cut_ms, 0) - MARKER_SKEW_MS,
                           reterr));
    }
    return PYR_OK;
}

bool attach_scan_hides(const struct attach_scan *scan, const struct saved_txn *txn)
{
    const struct marker *marker = &txn->marker;
    return marker->first.raw >= 0 &&
           (!txn->has_marker || txn_cut_excludes(scan->cut, marker->producer_id, marker->number));
}

void attach_scan_release(struct attach_scan *scan)
{
    for (size_t index = 0; index < scan->count; index++) {
        free(scan->partitions[index].encoded.data);
        cJSON_Delete(scan->partitions[index].latest);
        io_free(scan->io, scan->partitions[index].txns);
    }
    io_free(scan->io, scan->partitions);
    cJSON_Delete(scan->cut);
}
