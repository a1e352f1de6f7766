/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/backup/commits.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/txn_cut.h"
#include "client/consumer/fetcher.h"
#include "wire/txn.h"

enum { SCAN_BYTES_MAX = 4 << 20, SCAN_POLL_MS = 50 };

/* The state of a scan that reads one partition, including its transaction markers and its
 * uncommitted records. */
struct marker_scan {
    struct commit_search *search;
    const struct wire_topic *topic;
    struct client_partition *partition;
    cJSON *entry;
    cJSON *commits; /* The member "commits" of `entry`. */
    int64_t copy_end;
    int64_t offset;
    /* From this offset on, the scan ignores data batches and looks only at transaction markers. */
    int64_t end;
    bool has_gaps;
    /* The producers that have written a batch after the end of the backed-up records. */
    cJSON *writers;
    /* The producers in `writers` whose commit or abort marker has not been read yet. */
    cJSON *open;
    struct bytes_mut markers; /* The markers that have not been written to a file yet. */
};

/* -- The start of a run -- */

/* Store the end offset of each partition of the topic @name in @ret_ends. A partition whose leader
 * does not respond gets -1. */
static enum pyr_err read_partition_ends(struct client *client,
                                        const char *name,
                                        uint32_t count,
                                        int64_t *ret_ends,
                                        struct pyr_error *reterr)
{
    struct client_topic *open = nullptr;
    TRY(client_topic_open(client, name, 0, &open, reterr));
    struct client_partition **partitions = calloc(count + 1, sizeof(struct client_partition *));
    ASSERT(partitions);

    count = MIN(count, client_topic_partitions(client, open));
    for (uint32_t number = 0; number < count; number++) {
        partitions[number] = client_topic_partition(client, open, number);
    }
    enum pyr_err err = client_find_ends(client, partitions, count,
                                        client_request_timeout_ms(client), ret_ends, reterr);
    free(partitions);
    client_topic_close(client, open);
    return err;
}

enum pyr_err commits_begin(struct commit_search *search, struct pyr_error *reterr)
{
    struct backup *backup = search->backup;
    search->cut = producer_map_create();
    search->goals = calloc((size_t)search->cluster->topic_count + 1, sizeof(int64_t *));
    search->copied = calloc((size_t)search->cluster->topic_count + 1, sizeof(cJSON *));
    ASSERT(search->goals && search->copied);

    for (const cJSON *topic = search->live->child; topic; topic = topic->next) {
        if (!backup_is_selected(backup, topic->string)) {
            continue;
        }
        uint32_t count = search->cluster->topics[topic->valueint].partition_count;
        int64_t *ends = calloc((size_t)count + 1, sizeof *ends);
        ASSERT(ends);
        search->goals[topic->valueint] = ends;
        enum pyr_err err = read_partition_ends(backup->client, topic->string, count, ends, reterr);
        /* A deleted topic is reported later, when its records are copied. */
        if (err != PYR_OK && err != PYR_ERR_NOT_FOUND) {
            return err;
        }
    }
    return PYR_OK;
}

int64_t commits_goal(const struct commit_search *search,
                     const struct wire_topic *topic,
                     uint32_t number)
{
    ASSERT(number < topic->partition_count);
    return search->goals[topic - search->cluster->topics][number];
}

void commits_prepare(cJSON *entry)
{
    const cJSON *saved = manifest_get(entry, "commits");
    if (cJSON_IsArray(manifest_get(saved, "files")) &&
        cJSON_IsObject(manifest_get(saved, "latest"))) {
        return;
    }
    cJSON *commits = manifest_set(entry, "commits", cJSON_CreateObject());
    manifest_set_number(commits, "first", manifest_number(entry, "end"));
    manifest_set_number(commits, "end", manifest_number(entry, "end"));
    manifest_set(commits, "latest", producer_map_create());
    manifest_set(commits, "files", cJSON_CreateArray());
}

void commits_expect(cJSON *entry)
{
    manifest_set(manifest_get(entry, "commits"), "is_pending", cJSON_CreateTrue());
}

/* -- Reading markers -- */

/* Return whether the transaction coordinator has confirmed that the open transaction of @producer
 * had not begun to commit or abort when the backup finished copying. If so, all its batches were
 * above the last stable offset, and the backup has none of them. */
static bool was_undecided(const struct commit_search *search, int64_t producer)
{
    bool is_listed = false;
    for (size_t index = 0; index < search->ids.count; index++) {
        const struct wire_txn_row *row = search->ids.rows[index];
        if (row->producer == producer && txn_state_is_prepared(row->state)) {
            return false;
        }
        if (row->producer == producer) {
            is_listed = true;
        }
    }
    return is_listed;
}

static void scan_commit(struct marker_scan *scan,
                        const struct marker *marker,
                        const struct batch_iter *iter)
{
    int64_t producer = marker->producer_id;
    bool is_in_copy = marker->first.record.value < scan->copy_end;
    bool may_continue = scan->has_gaps || producer_map_get(scan->writers, producer, -1) >= 0;

    if (iter->header.base_offset >= scan->copy_end && (!is_in_copy || may_continue)) {
        producer_map_lower(scan->search->cut, producer, marker->number);
    }
    if (is_in_copy) {
        uint8_t *grown = realloc(scan->markers.data, scan->markers.count + iter->data.count);
        ASSERT(grown);
        memcpy(grown + scan->markers.count, iter->data.data, iter->data.count);
        scan->markers = (struct bytes_mut){grown, scan->markers.count + iter->data.count};
        producer_map_set(manifest_get(scan->commits, "latest"), producer, marker->number);
    }
}

static void scan_batch(struct marker_scan *scan, const struct batch_iter *iter)
{
    const struct batch_header *header = &iter->header;
    int64_t producer = header->producer_id;
    struct marker marker;

    if (batch_kind(header) == BATCH_MARKER) {
        producer_map_remove(scan->open, producer);
        if (txn_cut_read_commit(iter, &marker)) {
            scan_commit(scan, &marker, iter);
        }
    } else if (producer >= 0 && batch_offset_end(header) > scan->copy_end &&
               header->base_offset < scan->end) {
        /* Count any batch with a producer id, because compaction clears the transactional flag of a
         * committed batch. */
        producer_map_lower(scan->writers, producer, header->base_offset);
        if (batch_is_transactional(header) && !was_undecided(scan->search, producer)) {
            producer_map_lower(scan->open, producer, header->base_offset);
        }
    }
}

/* Record that @scan has skipped offsets, if @skips_offsets. In a compacted topic, those may have
 * held transactional records that the scan should have seen. */
static void note_gap(struct marker_scan *scan, bool skips_offsets)
{
    if (skips_offsets && topic_is_compacted(scan->topic)) {
        scan->has_gaps = true;
    }
}

static enum pyr_err scan_response(struct marker_scan *scan,
                                  const struct wire_message *message,
                                  struct pyr_error *reterr)
{
    const struct wire_fetch_response *response = &message->as.fetch_response;
    struct batch_iter iter = {.rest = message->payload};
    struct batch_header last;

    TRY(backup_check_batches(&(struct backup_totals){0}, message->payload, &(int64_t){0}, &last,
                             reterr));
    if (scan->end == INT64_MAX) {
        scan->end = response->offset_committed;
    }
    while (batch_iter_next(&iter)) {
        bool is_done = iter.header.base_offset >= scan->end && !scan->open->child;
        if (is_done) {
            note_gap(scan, scan->offset < scan->end);
            scan->offset = iter.header.base_offset;
            return PYR_OK;
        }
        bool lacks_records = iter.header.record_count <= iter.header.last_offset_delta;
        note_gap(scan, iter.header.base_offset > scan->offset || lacks_records);
        scan_batch(scan, &iter);
        scan->offset = batch_offset_end(&iter.header);
    }
    note_gap(scan, response->offset_next > scan->offset);
    scan->offset = MAX(response->offset_next, scan->offset);
    return PYR_OK;
}

/* Continue @scan at the new log start offset @start, because the records that it was about to read
 * have been deleted. Exclude those records from any restore, because their commit markers may be
 * lost. If the deletion reaches past the end of the backed-up records, the backup cannot tell which
 * transactions are incomplete, and must copy again. */
static void scan_skip_deleted(struct marker_scan *scan, int64_t start)
{
    manifest_set_number(scan->entry, "start", MIN(start, scan->copy_end));
    if (start > scan->copy_end) {
        err_fill(
            &scan->search->obstacle, PYR_ERR_BUSY,
            "records of topic '%.*s' were deleted before the run could check them for transactions",
            (int)scan->topic->name.count, (const char *)scan->topic->name.data);
    }
    scan->offset = start;
}

static enum pyr_err scan_fetch(struct marker_scan *scan, struct pyr_error *reterr)
{
    struct backup *backup = scan->search->backup;
    const struct wire_fetch fetch = {.offset = scan->offset,
                                     .bytes_max = SCAN_BYTES_MAX,
                                     .cleaned_to = INT64_MAX,
                                     .reads_uncommitted = true};
    struct client_call call;
    const struct wire_fetch_response *response = &call.response.as.fetch_response;

    (void)pthread_mutex_unlock(&backup->lock);
    enum pyr_err err = backup_fetch(backup, scan->partition, fetch, &call, reterr);
    (void)pthread_mutex_lock(&backup->lock);
    if (err == PYR_OK) {
        err = scan_response(scan, &call.response, reterr);
    } else if (err == PYR_ERR_OUT_OF_RANGE && call.response.kind == WIRE_FETCH_RESPONSE &&
               scan->offset < response->offset_start) {
        scan_skip_deleted(scan, response->offset_start);
        err = PYR_OK;
    }
    client_call_release(backup->client, &call);
    return err;
}

static enum pyr_err scan_flush(struct marker_scan *scan, struct pyr_error *reterr)
{
    const struct bytes_mut markers = scan->markers;
    scan->markers.count = 0;
    return markers.count > 0 ? backup_file_write(scan->search->backup, scan->commits, markers,
                                                 scan->copy_end, reterr)
                             : PYR_OK;
}

/* Read the partition up to scan->end. Then keep reading until the transactions that are open there
 * have ended, or the time to wait for them is up. */
static enum pyr_err scan_run(struct marker_scan *scan, struct pyr_error *reterr)
{
    struct backup *backup = scan->search->backup;
    uint64_t deadline_ns = client_deadline_ns(backup->client, 0);

    while (scan->offset < scan->end) {
        int64_t before = scan->offset;
        TRY(scan_fetch(scan, reterr));
        if (scan->markers.count >= (size_t)backup->options.file_bytes) {
            TRY(scan_flush(scan, reterr));
        }
        if (scan->offset > before) {
            deadline_ns = client_deadline_ns(backup->client, 0);
        }
        if (io_now_mono_ns(backup->io) > deadline_ns) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "timed out fetching offset %" PRId64, before);
        }
    }
    while (scan->open->child && io_now_mono_ns(backup->io) < scan->search->deadline_ns) {
        engine_sleep(backup->client, SCAN_POLL_MS);
        TRY(scan_fetch(scan, reterr));
    }
    if (scan->has_gaps) {
        manifest_set(scan->commits, "has_gaps", cJSON_CreateTrue());
    }
    return scan_flush(scan, reterr);
}

/* Return a scan for transaction markers in @partition, from the end of its backup to its high
 * watermark. @entry is the partition's entry in the manifest. */
static struct marker_scan scan_create(struct commit_search *search,
                                      const struct wire_topic *topic,
                                      struct client_partition *partition,
                                      cJSON *entry)
{
    return (struct marker_scan){.search = search,
                                .topic = topic,
                                .partition = partition,
                                .entry = entry,
                                .commits = manifest_get(entry, "commits"),
                                .copy_end = manifest_number(entry, "end"),
                                .offset = manifest_number(entry, "end"),
                                .end = INT64_MAX,
                                .writers = producer_map_create(),
                                .open = producer_map_create()};
}

static void scan_release(struct marker_scan *scan)
{
    cJSON_Delete(scan->writers);
    cJSON_Delete(scan->open);
    free(scan->markers.data);
}

enum pyr_err commits_copy(struct commit_search *search,
                          const struct wire_topic *topic,
                          struct client_partition *partition,
                          cJSON *entry,
                          struct pyr_error *reterr)
{
    struct marker_scan scan = scan_create(search, topic, partition, entry);

    scan.offset = MAX(manifest_number(scan.commits, "end"), manifest_number(entry, "first"));
    scan.end = scan.copy_end;
    enum pyr_err err = manifest_get(scan.commits, "is_pending") ? scan_run(&scan, reterr) : PYR_OK;
    if (err == PYR_OK) {
        manifest_set_number(scan.commits, "end", scan.copy_end);
    }
    scan_release(&scan);
    return err;
}

/* -- The cut -- */

static bool topic_has_commits(const cJSON *topic)
{
    for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
        const cJSON *commits = manifest_get(one, "commits");
        if (manifest_first(commits, "latest") || manifest_get(commits, "is_pending")) {
            return true;
        }
    }
    return false;
}

static bool has_commits(const struct commit_search *search)
{
    for (size_t index = 0; index < search->copied_count; index++) {
        if (topic_has_commits(search->copied[index])) {
            return true;
        }
    }
    return false;
}

/* Return the number of the last transaction of @producer that has a batch in any backed-up
 * partition, or 0. Commit markers number each producer's transactions. */
static int64_t find_latest(const struct commit_search *search, int64_t producer)
{
    int64_t latest = 0;
    for (size_t index = 0; index < search->copied_count; index++) {
        const cJSON *topic = search->copied[index];
        for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
            const cJSON *numbers = manifest_get(manifest_get(one, "commits"), "latest");
            latest = MAX(producer_map_get(numbers, producer, 0), latest);
        }
    }
    return latest;
}

/* Read a partition beyond the end of its backup, to find the transactions that the backup has only
 * in part. Add each producer whose transaction is still open afterward to the map @open. */
static enum pyr_err scan_partition_end(struct marker_scan *scan,
                                       cJSON *open,
                                       struct pyr_error *reterr)
{
    TRY(scan_run(scan, reterr));
    const cJSON *latest = manifest_get(scan->commits, "latest");
    for (const cJSON *item = scan->open->child; item; item = item->next) {
        int64_t producer = producer_map_key(item);
        producer_map_lower(open, producer, producer_map_get(latest, producer, 0));
    }
    if (manifest_get(scan->commits, "has_gaps")) {
        manifest_set(scan->commits, "compacted", cJSON_Duplicate(latest, true));
    }
    cJSON_DeleteItemFromObjectCaseSensitive(scan->commits, "has_gaps");
    cJSON_DeleteItemFromObjectCaseSensitive(scan->commits, "is_pending");
    return PYR_OK;
}

static enum pyr_err scan_topic_end(struct commit_search *search,
                                   const cJSON *topic,
                                   cJSON *open,
                                   struct pyr_error *reterr)
{
    struct client *client = search->backup->client;
    const struct wire_topic *row =
        &search->cluster->topics[manifest_get(search->live, topic->string)->valueint];
    struct client_topic *handle = nullptr;
    cJSON *entry = manifest_first(topic, "partitions");
    enum pyr_err err = PYR_OK;

    TRY(client_topic_open(client, topic->string, 0, &handle, reterr));
    uint32_t count = MIN(row->partition_count, client_topic_partitions(client, handle));
    for (uint32_t number = 0; number < row->partition_count && err == PYR_OK; number++) {
        struct client_partition *partition =
            number < count ? client_topic_partition(client, handle, number) : nullptr;
        const struct log_id log =
            partition ? client_partition_log(client, partition) : (struct log_id){0};
        if (!log_id_equal(&log, &row->partitions[number].log)) {
            err = PYR_ERR_NOT_FOUND;
            break;
        }
        struct marker_scan scan = scan_create(search, row, partition, entry);
        err = scan_partition_end(&scan, open, reterr);
        scan_release(&scan);
        entry = entry->next;
    }
    client_topic_close(client, handle);
    return err;
}

/* Make a restore skip the transactions that may still be open in some partition. Such a transaction
 * has no commit marker there yet, so its number is unknown. It may be the one that its producer has
 * most recently committed in other partitions. @open maps each such producer to the number of its
 * last transaction that did commit in that partition. */
static void cut_open_transactions(struct commit_search *search, const cJSON *open)
{
    for (const cJSON *item = open->child; item; item = item->next) {
        int64_t producer = producer_map_key(item);
        int64_t latest = find_latest(search, producer);
        if (latest > producer_map_get(open, producer, 0)) {
            producer_map_lower(search->cut, producer, latest);
            search->offsets_may_be_ahead = true;
        }
    }
}

/* Return whether compaction has processed, in @partition, one of the incomplete transactions in
 * @cut. A restore skips those transactions, but compaction may already have removed the older
 * values that they overwrote. */
static bool is_compacted_past_cut(const cJSON *partition, const cJSON *cut)
{
    const cJSON *compacted = manifest_get(manifest_get(partition, "commits"), "compacted");

    for (const cJSON *item = cut->child; item; item = item->next) {
        int64_t producer = producer_map_key(item);
        if (txn_cut_excludes(cut, producer, producer_map_get(compacted, producer, 0))) {
            return true;
        }
    }
    return false;
}

static void store_cut(struct commit_search *search, cJSON *topic)
{
    for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
        if (is_compacted_past_cut(one, search->cut)) {
            err_fill(&search->obstacle, PYR_ERR_BUSY,
                     "topic '%s' was compacted past a transaction that the run has only in part",
                     topic->string);
        }
    }
    manifest_set(topic, "cut", cJSON_Duplicate(search->cut, true));
}

static enum pyr_err find_cut(struct commit_search *search, cJSON *open, struct pyr_error *reterr)
{
    struct backup *backup = search->backup;
    const struct transaction_query query = {.count_max = SIZE_MAX, .allows_partial = true};

    /* The list of transactional ids only avoids waiting for open transactions, so continue without
     * it after an error. */
    if (transactions_read(backup->client, &query, &search->ids, reterr) != PYR_OK) {
        transactions_release(&search->ids);
        search->ids = (struct transaction_list){0};
    }
    for (size_t index = 0; index < search->copied_count; index++) {
        const cJSON *topic = search->copied[index];
        enum pyr_err err = scan_topic_end(search, topic, open, reterr);
        if (err == PYR_ERR_NOT_FOUND) {
            err_fill(&search->obstacle, PYR_ERR_BUSY, "topic '%s' was deleted during the run",
                     topic->string);
            continue;
        }
        TRY_WRAP(err, reterr, "topic '%s'", topic->string);
    }
    cut_open_transactions(search, open);
    return PYR_OK;
}

enum pyr_err commits_end(struct commit_search *search, struct pyr_error *reterr)
{
    cJSON *open = producer_map_create();
    enum pyr_err err = has_commits(search) ? find_cut(search, open, reterr) : PYR_OK;

    cJSON_Delete(open);
    TRY(err);
    for (size_t index = 0; index < search->copied_count; index++) {
        store_cut(search, search->copied[index]);
    }
    return PYR_OK;
}

void commits_release(struct commit_search *search)
{
    for (uint32_t index = 0; search->goals && index < search->cluster->topic_count; index++) {
        free(search->goals[index]);
    }
    free(search->goals);
    free(search->copied);
    cJSON_Delete(search->cut);
    transactions_release(&search->ids);
}
