/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads one local partition at a time, sends its records to the target cluster, and handles their
 * acknowledgements.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "admin/forward/forwarder.h"
#include "base/checksum.h"
#include "base/time_units.h"
#include "schema/client/decoder.h"

#define SITE_HEADER   "pyralog.site"
#define ORIGIN_HEADER "pyralog.origin"

enum {
    TURN_FETCH_BYTES = 256 * KIB,
    /* Maximum number of records to send before the main loop polls for acknowledgements. */
    TURN_STEP_RECORDS = 256,
    LARGE_RECORD_BYTES = 2 * WINDOW_BYTES_MIN,
    /* An upper bound on the size of the headers that the forwarder adds to a record, not counting
     * the forwarder's name. */
    ADDED_HEADERS_BYTES = 100,
    TURN_READ_MS = 20,
    TURN_READ_MS_MAX = 30000,
    /* How long after an acknowledgement the target broker is assumed to remember this producer's
     * sequence numbers. Brokers really keep them far longer. */
    SEQUENCE_MEMORY_MS = 60000,
};

/* -- Deliveries -- */

/* If @partition has nothing in flight and is in no transaction, advance its confirmed position to
 * the next offset to read. Unlike an acknowledgement, this also passes offsets without records,
 * such as local transaction markers. */
static void confirm_if_settled(struct forward_partition *partition)
{
    const struct forward_flight *flight = &partition->flight;

    if (!forward_is_in_flight(partition) && !flight->has_failed && !flight->is_in_transaction) {
        partition->confirmed = partition->next; /* SAF-1 */
    }
}

static void note_failed_delivery(struct forwarder *forwarder,
                                 const struct forward_delivery *delivery,
                                 rd_kafka_resp_err_t code)
{
    struct forward_flight *flight = &delivery->partition->flight;

    flight->has_failed = true;
    if (!forwarder->session.failure) {
        forwarder->session.failure = code;
    }
    if (!center_is_refusal(code)) {
        return;
    }
    if (flight->refused_count++ == 0) {
        flight->refused.first = delivery->after.offset - 1;
        flight->refusal = code;
    }
    flight->refused.first = MIN(flight->refused.first, delivery->after.offset - 1);
    flight->refused.end = MAX(flight->refused.end, delivery->after.offset);
}

void turn_on_delivery(void *ctx, void *tag, rd_kafka_resp_err_t code, int64_t offset)
{
    struct forwarder *forwarder = ctx;
    struct forward_delivery *delivery = tag;
    struct forward_partition *partition = delivery->partition;
    struct forward_flight *flight = &partition->flight;
    uint64_t now_ns = forward_now_ns(forwarder);
    ASSERT(forwarder->session.in_flight > 0);

    if (!code && delivery->sequence != flight->settled_count) {
        /* Treat an acknowledgement out of order as a failure, because an earlier record may still
         * fail. */
        code = RD_KAFKA_RESP_ERR__INCONSISTENT;
    }
    flight->settled_count++;
    forwarder->session.in_flight--;
    partition->topic->center.in_flight[partition->center_partition]--;
    if (code) {
        note_failed_delivery(forwarder, delivery, code);
    } else {
        window_acknowledge(&forwarder->window, delivery->bytes, now_ns - delivery->sent_ns);
        forwarder->session.answered_ns = now_ns;
        forwarder->progress.records++;
        flight->acked_ns = now_ns;
        flight->center_end = offset + 1;
        if (delivery->after.offset > flight->large_offset) {
            flight->large_bytes = 0;
        }
    }
    if (!flight->has_failed && !flight->is_in_transaction) {
        partition->confirmed = delivery->after; /* SAF-1 */
        forward_note_success(forwarder);
    }
    confirm_if_settled(partition);
    delivery->next_free = forwarder->free_deliveries;
    forwarder->free_deliveries = delivery;
}

/* -- Choosing a partition -- */

/* Return the offset at which the forwarder would stop if it started to read @partition now. */
static int64_t find_turn_end(const struct forwarder *forwarder,
                             const struct forward_partition *partition)
{
    /* If the local log now ends before the next offset to forward, it was truncated. Read anyway,
     * because the error response says where to continue. */
    bool has_shrunk = partition->end < partition->next.offset;
    int64_t end = has_shrunk ? partition->next.offset + 1 : partition->end;

    return MIN(end, trial_limit(forwarder, partition));
}

static bool wants_turn(const struct forwarder *forwarder, const struct forward_partition *partition)
{
    bool can_read =
        partition->end >= 0 && !partition->is_exhausted && !partition->topic->is_deleted;
    bool is_in_doubt = partition->receipt != 0;

    return can_read && !is_in_doubt &&
           partition->next.offset < find_turn_end(forwarder, partition) &&
           !forward_is_in_flight(partition);
}

/* Choose the partition of the target topic that receives the records of @partition. The choice is
 * stored, so that it stays the same if the target topic gets more partitions (SAF-2). */
static void choose_center_partition(struct forwarder *forwarder,
                                    struct forward_partition *partition)
{
    const struct forward_topic *topic = partition->topic;
    uint32_t count = topic->center.partition_count;
    uint32_t center_hash = forwarder->session.center_hash;
    bool is_new_center = partition->center_hash != 0 && partition->center_hash != center_hash;

    if (is_new_center && !forwarder->has_warned_of_center) {
        forwarder->has_warned_of_center = true;
        forward_warn(forwarder,
                     "the center is not the cluster that has received the earlier records; to send "
                     "them again, stop the forwarder and run 'pyralog group delete %s'",
                     forwarder->group_name);
    }
    if (partition->center_hash != center_hash || (uint32_t)partition->center_partition >= count) {
        /* With equal partition counts, keep the partition number, so that a key has the same
         * partition in both clusters. Otherwise shift it by a hash of the forwarder's name, to
         * spread the load of many forwarders. */
        uint32_t shift = count == topic->partition_count
                             ? 0
                             : checksum_crc32c(0, bytes_of_text(forwarder->site)) % count;
        partition->center_partition = (int32_t)((shift + partition->number) % count);
        forwarder->save_due_ns = 0;
    }
    partition->center_hash = center_hash;
    partition->target_hash = forwarder->target_hash;
}

static enum pyr_err open_turn(struct forwarder *forwarder,
                              struct forward_partition *partition,
                              struct pyr_error *reterr)
{
    struct forward_turn *turn = &forwarder->turn;
    char topic_id[(2 * LOG_ID_TOPIC_BYTES) + 1];
    const struct client_reader_options options = {.partition = site_partition(forwarder, partition),
                                                  .offset = partition->next.offset,
                                                  .offset_end = find_turn_end(forwarder, partition),
                                                  .epoch = partition->next.epoch,
                                                  .bytes_max = TURN_FETCH_BYTES};

    TRY(client_reader_open(forwarder->client, &options, &turn->reader, reterr));
    turn->partition = partition;
    turn->end = options.offset_end;
    turn->deadline_ns = client_deadline_ns(forwarder->client, TURN_READ_MS_MAX);
    format_hex(partition->topic->id.value, LOG_ID_TOPIC_BYTES, topic_id);
    (void)snprintf(turn->origin, sizeof turn->origin, "%s/%" PRIu32, topic_id, partition->number);
    return PYR_OK;
}

enum pyr_err turn_start(struct forwarder *forwarder, struct pyr_error *reterr)
{
    ASSERT(!forwarder->turn.partition);

    if (!window_has_space(&forwarder->window, forward_now_ns(forwarder))) {
        return PYR_OK;
    }
    for (size_t step = 0; step < forwarder->partition_count; step++) {
        forwarder->turn_index = (forwarder->turn_index + 1) % forwarder->partition_count;
        struct forward_partition *partition = forwarder->partitions[forwarder->turn_index];
        struct center_topic *target = &partition->topic->center;
        if (!wants_turn(forwarder, partition)) {
            continue;
        }
        enum pyr_err err =
            target->handle ? PYR_OK : center_open_topic(&forwarder->center, target, reterr);
        if (err == PYR_ERR_DENIED) {
            trial_stop_partition(forwarder, partition, partition->next.offset, reterr);
            return PYR_OK;
        }
        TRY(err);
        choose_center_partition(forwarder, partition);
        if (target->in_flight[partition->center_partition] == 0) {
            return open_turn(forwarder, partition, reterr);
        }
    }
    return PYR_OK;
}

void turn_end(struct forwarder *forwarder)
{
    if (forwarder->turn.partition) {
        client_reader_close(forwarder->turn.reader);
        confirm_if_settled(forwarder->turn.partition);
        forwarder->turn = (struct forward_turn){0};
    }
}

/* -- Sending -- */

static uint64_t batch_bytes_of(const struct forwarder *forwarder, const struct record_view *view)
{
    return view->encoded.count + ADDED_HEADERS_BYTES + strlen(forwarder->site);
}

static enum pyr_err send_translated(struct forwarder *forwarder,
                                    struct center_record *record,
                                    struct pyr_error *reterr)
{
    struct forward_turn *turn = &forwarder->turn;
    struct forward_partition *partition = turn->partition;
    struct forward_delivery *delivery = forwarder->free_deliveries;
    const struct record_view *view = &record->view;
    int32_t epoch = client_reader_batch(turn->reader)->epoch;
    char origin[sizeof turn->origin + 40];
    ASSERT(delivery); /* The window limits the records in flight to the number of entries. */

    /* Include the leader epoch in the origin header. If the local cluster loses a record and reuses
     * its offset, the epoch tells the two records apart. */
    (void)snprintf(origin, sizeof origin, "%s/%" PRId32 "/%" PRId64, turn->origin, epoch,
                   view->offset);
    record->extra_headers[0] =
        (struct record_header){bytes_of_text(SITE_HEADER), bytes_of_text(forwarder->site)};
    record->extra_headers[1] =
        (struct record_header){bytes_of_text(ORIGIN_HEADER), bytes_of_text(origin)};
    TRY(transaction_add(forwarder, partition, reterr));
    TRY(center_send(&forwarder->center, &partition->topic->center, partition->center_partition,
                    record, delivery, reterr));

    forwarder->free_deliveries = delivery->next_free;
    partition->next = (struct forward_place){view->offset + 1, epoch};
    *delivery = (struct forward_delivery){.partition = partition,
                                          .after = partition->next,
                                          .sequence = partition->flight.sent_count++,
                                          .sent_ns = forward_now_ns(forwarder),
                                          .bytes = WINDOW_RECORD_BYTES + view->encoded.count};
    if (view->encoded.count >= LARGE_RECORD_BYTES && partition->flight.large_bytes == 0) {
        partition->flight.large_bytes = view->encoded.count;
        partition->flight.large_offset = view->offset;
    }
    forwarder->session.in_flight++;
    partition->topic->center.in_flight[partition->center_partition]++;
    window_add(&forwarder->window, delivery->bytes);
    turn->used_bytes += delivery->bytes;
    turn->batch_bytes += batch_bytes_of(forwarder, view);
    return PYR_OK;
}

/* Send the record @view to the target cluster. If its schema id cannot be translated or it is
 * refused, stop its partition at that record. */
static enum pyr_err send_site_record(struct forwarder *forwarder,
                                     const struct record_view *view,
                                     struct pyr_error *reterr)
{
    struct forward_partition *partition = forwarder->turn.partition;
    struct center_record record = {.view = *view};

    if (schemas_translate(forwarder, partition->topic, &record, reterr) == PYR_OK) {
        enum pyr_err err = send_translated(forwarder, &record, reterr);
        if (err != PYR_ERR_DENIED) {
            return err;
        }
    }
    trial_stop_partition(forwarder, partition, view->offset, reterr);
    turn_end(forwarder);
    return PYR_OK;
}

/* -- Reading -- */

static void move_position(struct forwarder *forwarder, int64_t offset)
{
    struct forward_partition *partition = forwarder->turn.partition;

    partition->next = (struct forward_place){.offset = offset};
    partition->confirmed = partition->next;
    partition->suspects = (struct forward_range){0};
    trial_resume_partition(forwarder, partition);
    forwarder->save_due_ns = 0;
}

/* Handle a read that was out of range, because the local log was trimmed or truncated. Report any
 * loss, and move the partition's position to an offset that exists. */
static void continue_after_gap(struct forwarder *forwarder)
{
    struct forward_partition *partition = forwarder->turn.partition;
    struct client_reader *reader = forwarder->turn.reader;
    int64_t offset = partition->next.offset;
    int64_t start = client_reader_start(reader);

    /* Records were deleted before they could be forwarded. Before reporting them as lost, wait
     * until the target cluster has confirmed all records in flight. Only then is the first lost
     * offset known. */
    if (partition->confirmed.offset != offset || partition->flight.is_in_transaction) {
        partition->is_exhausted = true;
        return;
    }
    bool has_diverged = client_reader_rewind(reader);
    if (!has_diverged && offset < start) {
        forward_report_loss(forwarder, partition, (struct forward_range){offset, start},
                            "retention, a trim or the disk budget had deleted them");
        move_position(forwarder, start);
        return;
    }
    if (!has_diverged && offset <= client_reader_committed(reader)) {
        /* The offset was past the log's end when it was read, but the log has grown since. Read it
         * again later. */
        partition->is_exhausted = true;
        return;
    }
    /* The log was truncated. If the offset at which it diverged is unknown, start over at the log
     * start, so that no record is skipped. */
    int64_t common_end = has_diverged ? client_reader_offset(reader) : MAX(start, 0);
    forward_warn(forwarder,
                 "%s-%" PRIu32
                 " has lost records that the center already has; continuing at offset %" PRId64
                 " instead of %" PRId64,
                 partition->topic->name, partition->number, common_end, offset);
    move_position(forwarder, common_end);
}

/* Handle a read of the current partition that has returned @error instead of a record. Return
 * whether to keep reading that partition. */
static bool handle_read_error(struct forwarder *forwarder, struct pyr_error *error)
{
    struct forward_turn *turn = &forwarder->turn;
    struct forward_partition *partition = turn->partition;
    int64_t offset = MIN(client_reader_offset(turn->reader), turn->end);
    int64_t readable_end = client_reader_committed(turn->reader);

    if (offset > partition->next.offset) { /* The reader has passed offsets without records. */
        /* If the reader has gone beyond turn->end, it may have skipped an aborted batch of another
         * epoch, so the epoch at @offset is unknown. */
        bool knows_epoch = offset == client_reader_offset(turn->reader);
        int32_t epoch = knows_epoch ? client_reader_epoch_before(turn->reader, offset) : 0;
        partition->next = (struct forward_place){offset, epoch};
    }
    if (offset == turn->end) {
        return false;
    }
    if (error->code == PYR_ERR_OUT_OF_RANGE) {
        continue_after_gap(forwarder);
        return false;
    }
    /* An open transaction in the local cluster hides the records after it, so do not wait for
     * those. */
    bool has_more = readable_end < 0 || offset < readable_end;
    if (error->code == PYR_ERR_TIMEOUT && has_more &&
        forward_now_ns(forwarder) < turn->deadline_ns) {
        return true;
    }
    if (decoder_is_outage(error->code) || error->code == PYR_ERR_NOT_FOUND) {
        partition->is_exhausted = true;
    } else {
        err_wrap(error, "cannot read at the site");
        trial_stop_partition(forwarder, partition, offset, error);
    }
    return false;
}

/* Read the next record of the partition whose turn it is. Return false if there is none now, in
 * which case this may have ended the turn. */
static bool read_site_record(struct forwarder *forwarder, struct record_view *ret_view)
{
    struct forward_turn *turn = &forwarder->turn;
    struct pyr_error error;

    if (client_reader_more(turn->reader, ret_view)) {
        return true;
    }
    error.code = client_reader_next(turn->reader, TURN_READ_MS, ret_view, &error);
    const struct log_id log =
        client_partition_log(forwarder->client, site_partition(forwarder, turn->partition));
    if (!log_id_equal(&log, &turn->partition->log)) {
        turn->partition->is_exhausted = true; /* The topic was recreated (SAF-1). */
        forwarder->topics_due_ns = 0;
    } else if (error.code == PYR_OK) {
        turn->deadline_ns = client_deadline_ns(forwarder->client, TURN_READ_MS_MAX);
        return true;
    } else if (handle_read_error(forwarder, &error)) {
        return false;
    }
    turn_end(forwarder);
    return false;
}

/* Return whether the batch that is being sent should end before the record @next. */
static bool is_batch_full(const struct forwarder *forwarder,
                          const struct record_view *next,
                          uint64_t now_ns)
{
    const struct forward_turn *turn = &forwarder->turn;
    uint64_t acked_ns = turn->partition->flight.acked_ns;

    if (turn->used_bytes == 0) {
        return false;
    }
    /* A broker accepts any sequence number from a producer that it does not know. If it refused
     * such a producer's first batch, it would still accept the second, which would reorder the
     * records (SAF-2). So if the broker may not know this producer, send only one record, and wait
     * for its acknowledgement. */
    if (acked_ns == 0 || now_ns > acked_ns + (SEQUENCE_MEMORY_MS * NS_PER_MS)) {
        return true;
    }
    /* Limit a batch to half of the allowed unacknowledged bytes, so that one batch can be in
     * transit while another waits for its acknowledgement. */
    bool has_used_share =
        forwarder->partition_count > 1 && turn->used_bytes >= forwarder->window.bytes / 2;
    uint64_t batch_bytes = BATCH_HEADER_BYTES + turn->batch_bytes + batch_bytes_of(forwarder, next);
    return has_used_share || !window_is_open(&forwarder->window, now_ns) ||
           batch_bytes >= center_batch_bytes(&forwarder->center);
}

enum pyr_err turn_send(struct forwarder *forwarder, struct pyr_error *reterr)
{
    uint64_t now_ns = forward_now_ns(forwarder);
    struct record_view view;

    for (int count = 0; count < TURN_STEP_RECORDS && forwarder->turn.partition; count++) {
        if (!read_site_record(forwarder, &view)) {
            break;
        }
        if (is_batch_full(forwarder, &view, now_ns)) {
            /* The partition's next batch starts by reading this record again. */
            turn_end(forwarder);
            center_hurry(&forwarder->center);
            break;
        }
        TRY(send_site_record(forwarder, &view, reterr));
    }
    return PYR_OK;
}
