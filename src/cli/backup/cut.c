/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/cut.h"

#include <inttypes.h>
#include <stdlib.h>

#include "record/marker.h"
#include "wire/txn.h"

enum { SCAN_BYTES_MAX = 4 << 20 };

/* A producer id as the name of a JSON field. */
struct producer_name {
    char text[sizeof "-9223372036854775808"];
};

static struct producer_name name_producer(int64_t producer)
{
    struct producer_name name;
    (void)snprintf(name.text, sizeof name.text, "%" PRId64, producer);
    return name;
}

/* -- The coordinators -- */

static int compare_producers(const void *left, const void *right)
{
    int64_t one = (*(const struct wire_txn_row *const *)left)->producer;
    int64_t other = (*(const struct wire_txn_row *const *)right)->producer;
    return (one > other) - (one < other);
}

static enum pyr_err list_producers(struct backup *backup,
                                   struct transaction_list *list,
                                   struct pyr_error *reterr)
{
    const struct transaction_query query = {.count_max = SIZE_MAX};
    TRY_WRAP(transactions_read(backup->session->client, &query, list, reterr), reterr,
             "cannot list the transactions");
    if (list->count > 0) {
        qsort(list->rows, list->count, sizeof(struct wire_txn_row *), compare_producers);
    }
    return PYR_OK;
}

static const struct wire_txn_row *find_producer(const struct transaction_list *list,
                                                int64_t producer)
{
    const struct wire_txn_row *key = &(struct wire_txn_row){.producer = producer};
    struct wire_txn_row **found = NULL;
    if (list->count > 0) {
        found = bsearch(&key, list->rows, list->count, sizeof(struct wire_txn_row *),
                        compare_producers);
    }
    return found ? *found : NULL;
}

/* Store the end of each partition of @name in @ret_ends, or -1 if its leader does not respond. */
static enum pyr_err read_partition_ends(struct client *client,
                                        const char *name,
                                        uint32_t count,
                                        int64_t *ret_ends,
                                        struct pyr_error *reterr)
{
    struct client_topic *open = NULL;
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

enum pyr_err cut_begin(struct backup_cut *cut,
                       struct backup *backup,
                       const struct wire_metadata_response *cluster,
                       const cJSON *live,
                       struct pyr_error *reterr)
{
    cut->backup = backup;
    cut->cluster = cluster;
    cut->uncut = cJSON_CreateObject();
    cut->scan_starts = calloc((size_t)cluster->topic_count + 1, sizeof(int64_t *));
    ASSERT(cut->uncut && cut->scan_starts);

    for (const cJSON *topic = live->child; topic; topic = topic->next) {
        if (!backup_is_selected(backup, topic->string)) {
            continue;
        }
        uint32_t count = cluster->topics[topic->valueint].partition_count;
        int64_t *ends = calloc((size_t)count + 1, sizeof *ends);
        ASSERT(ends);
        cut->scan_starts[topic->valueint] = ends;
        enum pyr_err err =
            read_partition_ends(backup->session->client, topic->string, count, ends, reterr);
        TRY(err == PYR_ERR_NOT_FOUND ? PYR_OK : err); /* The copy reports a deleted topic. */
    }
    return list_producers(backup, &cut->ids, reterr);
}

/* -- The markers -- */

/* Add the transaction of @marker to @entry if it is the producer's first late one in the copy. */
static void note_marker(struct backup_cut *cut,
                        const struct wire_topic *topic,
                        const struct marker *marker,
                        cJSON *entry)
{
    const struct wire_txn_row *row = find_producer(&cut->ids, marker->producer_id);
    int64_t last_ended = row ? row->number - (row->state == TXN_ONGOING) : 0;
    int64_t first = marker->first.record.value;
    if (!marker->is_commit || marker->number <= last_ended || first < 0 ||
        first >= manifest_number(entry, "end")) {
        return;
    }
    const struct producer_name name = name_producer(marker->producer_id);
    cJSON *late = manifest_get(entry, "late");
    late = late ? late : manifest_set(entry, "late", cJSON_CreateObject());
    if (!manifest_get(late, name.text)) {
        manifest_set_number(late, name.text, first);
    }
    if (topic->settings.cleanup_policy != PYR_CLEANUP_DELETE) {
        manifest_set(cut->uncut, name.text, cJSON_CreateTrue());
    }
    cut->has_unlisted |= !row;
}

static enum pyr_err note_markers(struct backup_cut *cut,
                                 const struct wire_topic *topic,
                                 struct bytes batches,
                                 cJSON *entry,
                                 struct pyr_error *reterr)
{
    while (batches.count > 0) {
        struct batch_header header;
        struct marker marker;
        TRY(batch_header_read(batches, &header, reterr));
        if (marker_read((struct bytes){batches.data, header.bytes}, &header, &marker)) {
            note_marker(cut, topic, &marker, entry);
        }
        batches = bytes_after(batches, header.bytes);
    }
    return PYR_OK;
}

enum pyr_err cut_find_late(struct backup_cut *cut,
                           const struct wire_topic *topic,
                           struct client_partition *partition,
                           cJSON *entry,
                           struct pyr_error *reterr)
{
    struct backup *backup = cut->backup;
    struct client *client = backup->session->client;
    const int64_t *starts = cut->scan_starts[topic - cut->cluster->topics];
    struct wire_fetch fetch = {.offset = MAX(starts[manifest_number(entry, "partition")], 0),
                               .bytes_max = SCAN_BYTES_MAX,
                               .cleaned_to = INT64_MAX,
                               .reads_uncommitted = true};
    uint64_t deadline_ns = client_deadline_ns(client, 0);

    /* The copy ends at a last stable offset, so its markers are below the high watermark. */
    for (int64_t end = INT64_MAX; fetch.offset < end;) {
        struct client_call call;
        const struct wire_fetch_response *response = &call.response.as.fetch_response;
        int64_t before = fetch.offset;
        (void)pthread_mutex_unlock(&backup->lock);
        enum pyr_err err = backup_fetch(backup, partition, fetch, &call, reterr);
        (void)pthread_mutex_lock(&backup->lock);
        if (err == PYR_OK) {
            end = MIN(end, response->offset_committed);
            fetch.offset = MAX(response->offset_next, fetch.offset);
            err = note_markers(cut, topic, call.response.payload, entry, reterr);
        } else if (err == PYR_ERR_OUT_OF_RANGE && call.response.kind == WIRE_FETCH_RESPONSE &&
                   fetch.offset < response->offset_start) {
            fetch.offset = response->offset_start;
            err = PYR_OK;
        }
        client_call_release(client, &call);
        TRY(err);
        deadline_ns = fetch.offset > before ? client_deadline_ns(client, 0) : deadline_ns;
        if (io_now_mono_ns(backup->session->io) > deadline_ns) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "timed out fetching offset %" PRId64, before);
        }
    }
    return PYR_OK;
}

/* -- The end of the run -- */

/* A producer that is missing from the first list is new only if the list @now has it. Otherwise the
 * user may not see it, or it has been replaced, and its transactions may have ended in time. */
static void remove_uncut(const struct backup_cut *cut,
                         const struct transaction_list *now,
                         cJSON *late)
{
    enum { DECIMAL = 10 };

    for (cJSON *one = late ? late->child : NULL, *next = NULL; one; one = next) {
        int64_t producer = strtoll(one->string, NULL, DECIMAL);
        bool is_known = find_producer(&cut->ids, producer) || find_producer(now, producer);
        next = one->next;
        if (!is_known || manifest_get(cut->uncut, one->string)) {
            cJSON_Delete(cJSON_DetachItemViaPointer(late, one));
        }
    }
}

enum pyr_err cut_end(struct backup_cut *cut, const cJSON *live, struct pyr_error *reterr)
{
    struct transaction_list now = {0};
    enum pyr_err err = cut->has_unlisted ? list_producers(cut->backup, &now, reterr) : PYR_OK;

    for (const cJSON *topic = manifest_first(cut->backup->manifest, "topics");
         topic && err == PYR_OK; topic = topic->next) {
        if (!backup_is_selected(cut->backup, topic->string) || !manifest_get(live, topic->string) ||
            manifest_get(topic, "is_partial")) {
            continue;
        }
        for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
            remove_uncut(cut, &now, manifest_get(one, "late"));
        }
    }
    transactions_release(&now);
    return err;
}

void cut_release(struct backup_cut *cut)
{
    for (uint32_t index = 0; cut->scan_starts && index < cut->cluster->topic_count; index++) {
        free(cut->scan_starts[index]);
    }
    free(cut->scan_starts);
    cJSON_Delete(cut->uncut);
    transactions_release(&cut->ids);
}

bool cut_excludes(const cJSON *partition, const struct batch_header *header)
{
    const cJSON *late = manifest_get(partition, "late");
    if (!late || !batch_is_transactional(header)) {
        return false;
    }
    const struct producer_name name = name_producer(header->producer_id);
    return manifest_get(late, name.text) && header->base_offset >= manifest_number(late, name.text);
}
