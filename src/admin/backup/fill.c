/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repairs a partition from a backup, when some of its records are corrupt on every replica
 * (backup_fill).
 *
 * The leader first scans its whole log, so that no damage is overlooked.
 *
 * A node handles one damaged segment at a time. For each segment, the command asks the leader for
 * the damaged offsets, sends the backup's batches for them, and waits until the segment has been
 * rewritten.
 *
 * A restored topic has a new id, and nothing records its source. But a restore copies a partition
 * from its start. So if the log has one of the backup's batches, it had all earlier ones too.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/backup/internal.h"
#include "admin/import/import.h"
#include "io/grow.h"
#include "metadata/records.h"

enum {
    FILL_POLL_MS = 200,
    FILL_PART_BYTES = MIB, /* Maximum size of a request, unless a single batch is larger. */
};

struct fill {
    struct backup *backup;
    const cJSON *topic;     /* The topic's entry in the manifest. */
    const cJSON *partition; /* The partition's entry in the manifest. */
    struct client_route route;
    bool has_requested_check;
    bool is_restored; /* The topic has another id than the backup's. */

    /* The fields below track the repair of one corrupt segment. This one is the size of the
     * backup's batches that were sent to the leader so far. */
    int64_t sent_bytes;
    uint8_t *copies; /* The backup's batches for the next repair request to the leader. */
    size_t copies_bytes;
    size_t copies_capacity;
    int64_t copied_count; /* The number of corrupt records that the backup's batches replace. */
    int64_t lost_count;   /* The number of damaged records that the backup lacks. */
    const struct wire_fill_loss_response *damage; /* The leader's list of the damaged offsets. */
    int64_t compared_offset; /* The offset of the batch that compare_batch_at() looks for. */
    bool has_same_batch;     /* The log has a batch that was compared. */
};

/* A callback for the current batch of @iter, whose checksum has been verified. */
typedef enum pyr_err fill_batch_fn(struct fill *fill,
                                   const struct batch_iter *iter,
                                   struct pyr_error *reterr);

/* Return how many of the corrupt offsets that the leader has listed in @damage lie in the range
 * from @first up to @end. */
static int64_t count_damaged(const struct wire_fill_loss_response *damage,
                             int64_t first,
                             int64_t end)
{
    int64_t count = 0;

    for (uint32_t index = 0; index < damage->range_count; index++) {
        const struct wire_damaged_range *range = &damage->ranges[index];
        count += MAX(MIN(end, range->end) - MAX(first, range->first), 0);
    }
    return count;
}

/* Return how many offsets of the corrupt range being repaired lie in the backup's batch with
 * @header. */
static int64_t count_copied(const struct fill *fill, const struct batch_header *header)
{
    if (header->record_count == 0) {
        return 0;
    }
    return count_damaged(fill->damage, header->base_offset, batch_offset_end(header));
}

/* -- Reading -- */

static enum pyr_err visit_verified(struct fill *fill,
                                   struct bytes batches,
                                   fill_batch_fn *visit,
                                   struct pyr_error *reterr)
{
    int64_t offset = 0;
    struct batch_header last;

    TRY(backup_check_batches(&(struct backup_totals){0}, batches, &offset, &last, reterr));
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        TRY(visit(fill, &iter, reterr));
    }
    return PYR_OK;
}

/* Call @visit for the batches of the backup's data files that overlap the range from @first
 * up to @end. */
static enum pyr_err visit_backup(struct fill *fill,
                                 int64_t first,
                                 int64_t end,
                                 fill_batch_fn *visit,
                                 struct pyr_error *reterr)
{
    int64_t file_first = 0;

    for (const cJSON *file = manifest_first(fill->partition, "files"); file; file = file->next) {
        bool has_end = manifest_get(file, "end") != nullptr;
        int64_t file_end = has_end ? manifest_number(file, "end") : INT64_MAX;
        if (file_first < end && file_end > first) {
            struct bytes_mut data = {0};
            TRY(backup_file_read(fill->backup, file, &data, reterr));
            enum pyr_err err =
                visit_verified(fill, (struct bytes){data.data, data.count}, visit, reterr);
            io_free(fill->backup->io, data.data);
            TRY(err);
        }
        if (has_end) {
            file_first = file_end;
        }
    }
    return PYR_OK;
}

/* -- Sending -- */

/* Send the batches collected in fill->copies to the leader. Retry for as long as it is busy. */
static enum pyr_err send_copies(struct fill *fill, bool has_more, struct pyr_error *reterr)
{
    struct client *client = fill->backup->client;

    for (uint32_t wait_ms = 1;; wait_ms = MIN(2 * wait_ms, FILL_POLL_MS)) {
        struct wire_message message = {
            .kind = WIRE_FILL_LOSS,
            .as.fill_loss = {.batches = {fill->copies, fill->copies_bytes},
                             .lost_max = fill->lost_count,
                             .position = fill->sent_bytes,
                             .has_more = has_more}};
        struct client_call call;
        enum pyr_err err = client_run(client, &fill->route, &message, &call, reterr);
        const struct wire_fill_loss_response response = call.response.as.fill_loss_response;
        client_call_release(client, &call);
        TRY(err);
        if (response.has_taken_batches) {
            break;
        }
        if (!response.is_damaged) {
            return err_set(
                reterr, PYR_ERR_NOT_FOUND,
                "the damage was repaired or dropped during the fill; see the node's log");
        }
        engine_sleep(client, wait_ms);
    }
    fill->sent_bytes += (int64_t)fill->copies_bytes;
    fill->copies_bytes = 0;
    return PYR_OK;
}

/* Add the backup's current batch in @iter to the next repair request to the leader, if it overlaps
 * the corrupt offsets. */
static enum pyr_err collect_copy(struct fill *fill,
                                 const struct batch_iter *iter,
                                 struct pyr_error *reterr)
{
    const struct bytes batch = iter->data;

    if (count_copied(fill, &iter->header) == 0) {
        return PYR_OK;
    }
    if (fill->copies_bytes > 0 && fill->copies_bytes + batch.count > FILL_PART_BYTES) {
        TRY(send_copies(fill, true, reterr));
    }
    if (!IO_RESERVE(fill->backup->io, &fill->copies, &fill->copies_capacity,
                    fill->copies_bytes + batch.count)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading the backup");
    }
    memcpy(fill->copies + fill->copies_bytes, batch.data, batch.count);
    if (fill->is_restored) {
        import_strip_producer((struct bytes_mut){fill->copies + fill->copies_bytes, batch.count});
    }
    fill->copies_bytes += batch.count;
    return PYR_OK;
}

/* -- Checking the backup -- */

static int64_t damage_end(const struct fill *fill)
{
    return fill->damage->ranges[fill->damage->range_count - 1].end;
}

static int64_t damage_first(const struct fill *fill)
{
    return fill->damage->ranges[0].first;
}

static bool has_topic_id(const struct fill *fill)
{
    const struct log_id log = client_partition_log(fill->backup->client, fill->route.partition);
    const struct topic_id topic = cluster_log_topic(&log, &(int32_t){0});
    struct wire_uuid id;

    memcpy(id.value, topic.value, sizeof id.value);
    return manifest_has_id(fill->topic, "id", id);
}

static enum pyr_err refuse_restored(const struct fill *fill,
                                    const char *reason,
                                    struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_FOREIGN,
                   "the backup is of another topic with this name, and %s; use a backup of this "
                   "topic, or run 'pyralog topic accept-loss' and read the backup's records from a "
                   "copy: 'pyralog backup restore --topic=%s --as=COPY DIR'",
                   reason, fill->topic->string);
}

/* A restore leaves out the transactions that it has only in part (cut.h). */
static enum pyr_err refuse_transaction(struct fill *fill,
                                       const struct batch_iter *iter,
                                       struct pyr_error *reterr)
{
    bool is_used = batch_offset_end(&iter->header) > damage_first(fill) &&
                   iter->header.base_offset < damage_end(fill);
    if (is_used && batch_is_transactional(&iter->header)) {
        return refuse_restored(fill, "a restore may have left out its transactions", reterr);
    }
    return PYR_OK;
}

static enum pyr_err compare_batch_at(struct fill *fill,
                                     const struct batch_iter *iter,
                                     struct pyr_error *reterr)
{
    bool is_wanted = iter->header.base_offset <= fill->compared_offset &&
                     fill->compared_offset < batch_offset_end(&iter->header);
    if (!is_wanted || iter->header.record_count == 0 || count_copied(fill, &iter->header) > 0) {
        return PYR_OK;
    }
    enum pyr_err err =
        import_compare_batch(fill->backup->client, fill->route.partition, iter->data, reterr);
    fill->has_same_batch = err == PYR_OK;
    bool is_absent =
        err == PYR_ERR_FOREIGN || err == PYR_ERR_OUT_OF_RANGE || err == PYR_ERR_CORRUPT;
    return is_absent ? PYR_OK : err;
}

/* Check that the topic was restored from this backup, at least up to damage_end(). Compare the
 * batch at that offset, and then the backup's last one, in case the former is damaged. */
static enum pyr_err check_restored(struct fill *fill, struct pyr_error *reterr)
{
    const int64_t offsets[] = {damage_end(fill), manifest_number(fill->partition, "end") - 1};

    TRY(visit_backup(fill, damage_first(fill), damage_end(fill), refuse_transaction, reterr));
    fill->has_same_batch = false;
    for (size_t index = 0; index < COUNT_OF(offsets); index++) {
        int64_t offset = offsets[index];
        fill->compared_offset = offset;
        if (offset + 1 >= damage_end(fill)) {
            TRY(visit_backup(fill, offset, offset + 1, compare_batch_at, reterr));
        }
        if (fill->has_same_batch) {
            return PYR_OK;
        }
    }
    return refuse_restored(
        fill, "the two share no batch after the damage, which would prove a restore", reterr);
}

static enum pyr_err count_copy(struct fill *fill, const struct batch_iter *iter, struct pyr_error *)
{
    fill->copied_count += count_copied(fill, &iter->header);
    return PYR_OK;
}

/* Count the damaged records that the backup has. Fail if it has none and may be too old, or if it
 * lacks some and --accept-loss was not given. */
static enum pyr_err check_coverage(struct fill *fill, struct pyr_error *reterr)
{
    int64_t first = damage_first(fill);
    int64_t end = damage_end(fill);

    TRY(visit_backup(fill, first, end, count_copy, reterr));
    fill->lost_count = count_damaged(fill->damage, first, end) - fill->copied_count;
    if (fill->copied_count == 0 && end > manifest_number(fill->partition, "end")) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "the backup has none of the damaged records at offsets %" PRId64
                       " to %" PRId64 "; use a newer backup, or run 'pyralog topic accept-loss' "
                       "if they are transaction markers or aborted records, which no backup has",
                       first, end - 1);
    }
    if (fill->lost_count > 0 && !fill->backup->options.accepts_loss) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "the backup lacks %" PRId64 " of the damaged offsets from %" PRId64
                       " to %" PRId64 " (it omits transaction markers and aborted records); "
                       "to drop those, add --accept-loss",
                       fill->lost_count, first, end - 1);
    }
    return PYR_OK;
}

/* -- Filling -- */

/* Add the records that were sent to the leader to the totals, and warn of those that are lost. */
static void count_copies(struct fill *fill)
{
    struct backup *backup = fill->backup;
    struct pyr_error warning;

    backup->totals.records += (uint64_t)fill->copied_count;
    backup->totals.bytes += (uint64_t)fill->sent_bytes;
    if (fill->lost_count > 0) {
        err_fill(&warning, PYR_ERR_NOT_FOUND,
                 "%s-%" PRId64
                 ": dropping %s that the backup lacks; if a transaction marker may be among "
                 "them, that transaction is aborted, and only its restored records stay",
                 fill->topic->string, manifest_number(fill->partition, "partition"),
                 plural((uint64_t)fill->lost_count, "damaged offset").text);
        backup_warn(backup, &warning, false);
    }
}

/* Give up the damage of the current segment, because the backup has none of it. If the leader is
 * not ready for that, the next poll lists the same segment again. */
static enum pyr_err drop_segment_damage(struct fill *fill, struct pyr_error *reterr)
{
    struct client *client = fill->backup->client;
    struct wire_message message = {.kind = WIRE_ACCEPT_LOSS};
    struct client_call call;

    enum pyr_err err = client_run(client, &fill->route, &message, &call, reterr);
    if (err == PYR_OK && call.response.as.accept_loss_response.record_count > 0) {
        count_copies(fill);
    }
    client_call_release(client, &call);
    return err;
}

/* Repair one damaged segment. This reads the backup twice: to check that it has the damaged
 * records, and to send them to the leader. */
static enum pyr_err fill_segment(struct fill *fill, struct pyr_error *reterr)
{
    fill->copied_count = 0;
    fill->lost_count = 0;
    fill->sent_bytes = 0;
    fill->is_restored = !has_topic_id(fill);
    if (fill->is_restored) {
        TRY(check_restored(fill, reterr));
    }
    TRY(check_coverage(fill, reterr));
    if (fill->copied_count == 0) {
        return drop_segment_damage(fill, reterr);
    }
    TRY(visit_backup(fill, damage_first(fill), damage_end(fill), collect_copy, reterr));
    TRY(send_copies(fill, false, reterr));
    count_copies(fill);
    return PYR_OK;
}

/* Ask the partition's leader for its next corrupt segment, and repair that segment from the backup.
 * *@ret_is_damaged is set if the partition had corrupt data, in which case the caller must call
 * this again. */
static enum pyr_err fill_next_segment(struct fill *fill,
                                      bool *ret_is_damaged,
                                      struct pyr_error *reterr)
{
    struct client *client = fill->backup->client;
    struct wire_message message = {.kind = WIRE_FILL_LOSS,
                                   .as.fill_loss.checks_log = !fill->has_requested_check};
    struct client_call call;

    enum pyr_err err = client_run(client, &fill->route, &message, &call, reterr);
    const struct wire_fill_loss_response *damage = &call.response.as.fill_loss_response;
    fill->has_requested_check = true;
    if (err == PYR_OK && damage->range_count > 0) {
        fill->damage = damage;
        err = fill_segment(fill, reterr);
    }
    *ret_is_damaged = err == PYR_OK && damage->is_damaged;
    client_call_release(client, &call);
    return err;
}

static enum pyr_err fill_gaps_of_partition(struct fill *fill, struct pyr_error *reterr)
{
    bool is_damaged = false;

    TRY(fill_next_segment(fill, &is_damaged, reterr));
    for (uint32_t wait_ms = 1; is_damaged; wait_ms = MIN(2 * wait_ms, FILL_POLL_MS)) {
        engine_sleep(fill->backup->client, wait_ms);
        TRY(fill_next_segment(fill, &is_damaged, reterr));
    }
    return PYR_OK;
}

/* Repair the damaged partitions of the manifest's entry @topic. Return whether all its partitions
 * are intact now. */
static bool fill_gaps_of_topic(struct backup *backup, const cJSON *topic, struct client_topic *open)
{
    uint32_t partition_count = client_topic_partitions(backup->client, open);
    bool is_intact = true;

    for (const cJSON *entry = manifest_first(topic, "partitions"); entry; entry = entry->next) {
        int64_t number = manifest_number(entry, "partition");
        if (number < 0 || number >= partition_count) {
            continue;
        }
        struct fill fill = {.backup = backup, .topic = topic, .partition = entry};
        struct pyr_error error;
        fill.route.partition = client_topic_partition(backup->client, open, (uint32_t)number);
        if (fill_gaps_of_partition(&fill, &error) != PYR_OK) {
            err_wrap(&error, "%s-%" PRId64, topic->string, number);
            backup_warn(backup, &error, true);
            is_intact = false;
        }
        io_free(backup->io, fill.copies);
    }
    return is_intact;
}

enum pyr_err backup_fill(struct backup *backup, struct client *client, struct pyr_error *reterr)
{
    bool has_names = backup->options.topics.count > 0;

    backup->client = client;
    TRY(backup_load_selected(backup, reterr));
    for (const cJSON *topic = manifest_first(backup->manifest, "topics"); topic;
         topic = topic->next) {
        if (!backup_is_named(backup, topic->string)) {
            continue;
        }
        struct client_topic *open = nullptr;
        enum pyr_err err = client_topic_open(client, topic->string, 0, &open, reterr);
        if (err == PYR_ERR_NOT_FOUND && !has_names) {
            continue;
        }
        TRY(err);
        bool is_intact = fill_gaps_of_topic(backup, topic, open);
        client_topic_close(client, open);
        if (is_intact || backup->totals.records > 0) {
            backup_report(backup, BACKUP_FILLED, topic);
        }
    }
    return PYR_OK;
}
