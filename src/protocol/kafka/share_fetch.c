/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ShareFetch and ShareAcknowledge. The latter is served as a ShareFetch that asks for no records.
 *
 * A request advances its share session, submits its acknowledgements, and then reads without
 * waiting for them to commit. It reads the session's partitions in rounds of 1, 2, 4 and so on,
 * from a random one, until it has enough records. If all were read at once, the fastest partition
 * would take the whole of max_records every time. If no partition has records, a last round waits
 * on all of them, and is canceled when one returns.
 *
 * Whatever a read has acquired must be in the response, or it would stay locked until it expires.
 */
#include <stdlib.h>

#include "config/config_limits.h"
#include "node/service/settings.h"
#include "protocol/kafka/admin.h"
#include "protocol/kafka/groups.h"
#include "protocol/kafka/session.h"
#include "record/batch.h"
#include "share/host/ops.h"

enum { MEMBER_ID_BYTES_MAX = 36, ACQUIRE_RECORD_LIMIT = 1 };

/* A partition that the request names, or that is in the session. */
struct share_part {
    struct share_slot slot;                            /* Must be first. */
    const struct kafka_share_request_partition *named; /* May be NULL. */
    bool is_in_session;
    struct kafka_current_leader leader;
    struct kafka_share_fetch_response_partition row;
};

struct share_call {
    const struct kafka_share_fetch_request *request;
    struct kafka_share_fetch_response *response;
    kafka_step_fn *finish;
    struct share_session_op session;
    struct share_part *parts; /* Sorted. */
    uint32_t part_count;

    struct fetch_budget budget;
    _Atomic int32_t records_left;
    uint32_t tried_count;   /* The parts that were read without waiting. */
    uint32_t pending_count; /* The reads in progress. */
    bool is_last_round;
    bool is_ready; /* A partition has records or an error, so the request must not wait. */
};

static void read_more(struct kafka_call *call);

/* -- Partitions -- */

/* Like kafka_route, for a topic id. */
static int16_t route_share_op(struct kafka_call *call, struct op *op, const struct share_slot *slot)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_topic *topic = view_topic_by_id(view, &slot->topic);

    if (topic && cluster_topic_is_internal(topic->name)) {
        return KAFKA_TOPIC_AUTHORIZATION_FAILED; /* Its stored records are not in Kafka's format. */
    }
    if (topic) {
        return kafka_route(call, op, topic->name, slot->number);
    }
    return view->is_current ? KAFKA_UNKNOWN_TOPIC_ID : KAFKA_NOT_LEADER_OR_FOLLOWER;
}

static void hint_leader(struct kafka_call *call,
                        struct share_part *part,
                        const struct op *op,
                        int16_t code)
{
    struct kafka_share_fetch_response *response = ((struct share_call *)call->state)->response;
    const struct kafka_current_leader *hint = kafka_leader_hint(
        call, op, code, &response->node_endpoints, &response->node_endpoints_count);

    part->leader = hint ? *hint : part->leader;
}

/* -- Acknowledging -- */

static void on_acknowledged(struct kafka_call *call, struct op *op, void *ctx)
{
    struct share_part *part = ctx;

    if (op->status != STATUS_OK && ((const struct share_ack_op *)op)->ack_count > 0) {
        part->row.acknowledge_error_code = kafka_error_of(op->status);
        part->row.acknowledge_error_message = kafka_message_of(op);
        hint_leader(call, part, op, part->row.acknowledge_error_code);
    }
}

static void acknowledge(struct kafka_call *call, struct share_part *part)
{
    const struct share_call *share = call->state;
    uint32_t count = part->named ? part->named->acknowledgement_batches_count : 0;
    bool is_closing = share->session.epoch == SHARE_EPOCH_CLOSE;

    if (count == 0 && !is_closing) {
        return;
    }
    struct share_ack_op *ack = KAFKA_NEW(call, struct share_ack_op, 1);
    struct share_ack *ranges = KAFKA_NEW(call, struct share_ack, count);
    for (uint32_t index = 0; index < count; index++) {
        const struct kafka_acknowledgement_batch *batch =
            &part->named->acknowledgement_batches[index];
        ranges[index] =
            (struct share_ack){batch->first_offset, batch->last_offset, batch->acknowledge_types,
                               batch->acknowledge_types_count};
    }
    ack->op.kind = OP_SHARE_ACK;
    ack->group = share->session.group;
    ack->owner = share->session.owner;
    ack->acks = ranges;
    ack->ack_count = count;
    ack->may_renew = share->request->is_renew_ack;
    ack->releases_rest = is_closing;
    part->row.acknowledge_error_code = route_share_op(call, &ack->op, &part->slot);
    if (part->row.acknowledge_error_code == KAFKA_NONE) {
        kafka_submit(call, &ack->op, on_acknowledged, part);
    }
}

/* -- Reading -- */

/* A position in records whose pieces may begin and end anywhere in a batch. */
struct records_cursor {
    struct kafka_records rest;
    size_t position; /* From the start of the first piece of `rest`. It may be beyond that piece. */
};

/* Move @cursor over the next batch, and return the batch's last offset, or INT64_MAX at the end. */
static int64_t skip_batch(struct records_cursor *cursor)
{
    uint8_t header[BATCH_BASE_TIMESTAMP_POSITION];

    for (size_t at = 0; at < sizeof header; at++) {
        while (cursor->rest.piece_count > 0 && cursor->position >= cursor->rest.pieces->count) {
            cursor->position -= cursor->rest.pieces->count;
            cursor->rest =
                (struct kafka_records){cursor->rest.pieces + 1, cursor->rest.piece_count - 1};
        }
        if (cursor->rest.piece_count == 0) {
            return INT64_MAX;
        }
        header[at] = cursor->rest.pieces->data[cursor->position++];
    }
    cursor->position += BATCH_LENGTH_END + get_be32(header + BATCH_LENGTH_POSITION) - sizeof header;
    return (int64_t)get_be64(header + BATCH_OFFSET_POSITION) +
           get_be32(header + BATCH_LAST_OFFSET_DELTA_POSITION);
}

/* Skip the batches up to the one that holds @offset, and return the last offset of that one.
 * @batch_last is the last offset of the batch before @cursor. */
static int64_t skip_to_offset(struct records_cursor *cursor, int64_t batch_last, int64_t offset)
{
    while (batch_last < offset) {
        batch_last = skip_batch(cursor);
    }
    return batch_last;
}

/* List the ranges that @read has acquired in @row. As in Kafka, a range ends with the batch
 * that brings it to the request's batch_size. */
static void list_acquired(struct kafka_call *call,
                          const struct share_fetch_op *read,
                          struct kafka_share_fetch_response_partition *row)
{
    const struct kafka_share_fetch_request *request = ((struct share_call *)call->state)->request;
    int64_t step = request->batch_size > 0 && !read->is_exact ? request->batch_size : INT32_MAX;
    struct records_cursor cursor = {.rest = row->records};
    int64_t batch_last = -1;
    int64_t cuts_max = 0;

    for (uint32_t index = 0; index < read->acquired_count; index++) {
        cuts_max += (read->acquired[index].last - read->acquired[index].first) / step;
    }
    cuts_max = MIN(cuts_max, (int64_t)(read->fetch.bytes / BATCH_HEADER_BYTES));
    KAFKA_RESERVE(call, row, acquired_records, read->acquired_count + (size_t)cuts_max);
    for (uint32_t index = 0; index < read->acquired_count; index++) {
        const struct share_range *range = &read->acquired[index];
        for (int64_t first = range->first; first <= range->last;) {
            bool may_cut = range->last - first >= step && cuts_max > 0;
            batch_last =
                may_cut ? skip_to_offset(&cursor, batch_last, first + step - 1) : batch_last;
            int64_t last = may_cut ? MIN(batch_last, range->last) : range->last;
            row->acquired_records[row->acquired_records_count++] =
                (struct kafka_acquired_records){first, last, range->delivery_count};
            cuts_max -= last < range->last;
            first = last + 1;
        }
    }
}

static void on_share_read(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct share_fetch_op *read = (const struct share_fetch_op *)op;
    struct share_call *share = call->state;
    struct share_part *part = ctx;
    struct kafka_share_fetch_response_partition *row = &part->row;
    int16_t code = kafka_error_of(op->status);

    if (op->status == STATUS_OK) {
        row->records = (struct kafka_records){read->fetch.pieces, read->fetch.piece_count};
        list_acquired(call, read, row);
    } else if (op->status != STATUS_TIMEOUT && op->status != STATUS_CANCELED) {
        /* Clients pass most codes on to the application, so replace them with a retriable one. */
        bool is_kept = code == KAFKA_CORRUPT_MESSAGE || code == KAFKA_TOPIC_AUTHORIZATION_FAILED ||
                       code == KAFKA_KAFKA_STORAGE_ERROR;
        row->error_code = (int16_t)(is_kept ? code : KAFKA_NOT_LEADER_OR_FOLLOWER);
        row->error_message = kafka_message_of(op);
        hint_leader(call, part, op, row->error_code);
    }
    /* Clients retry a storage error at once. To avoid a busy loop, the error does not end the
     * request before its long poll. */
    bool is_deferred = row->error_code == KAFKA_KAFKA_STORAGE_ERROR && !share->is_last_round;
    bool has_result =
        row->acquired_records_count > 0 || (row->error_code != KAFKA_NONE && !is_deferred);
    if (has_result && share->is_last_round && !share->is_ready) {
        kafka_cancel_ops(call);
    }
    share->is_ready |= has_result;
    share->pending_count--;
    read_more(call);
}

static void start_share_read(struct kafka_call *call, struct share_part *part, uint32_t wait_ms)
{
    struct share_call *share = call->state;

    if (!part->is_in_session) {
        return;
    }
    struct share_fetch_op *read = KAFKA_NEW(call, struct share_fetch_op, 1);
    read->fetch.op.kind = OP_SHARE_FETCH;
    part->row.error_message = (struct bytes){0};
    part->row.error_code = route_share_op(call, &read->fetch.op, &part->slot);
    if (part->row.error_code != KAFKA_NONE) {
        share->is_ready |=
            !share->is_last_round; /* There, on_share_read must still cancel the rest. */
        return;
    }
    read->fetch.op.timeout_ms = wait_ms;
    read->fetch.has_strict_timeout = true;
    read->fetch.bytes_max = FETCH_BYTES_MAX;
    read->fetch.budget = &share->budget;
    read->group = share->session.group;
    read->owner = share->session.owner;
    read->records_left = &share->records_left;
    read->is_exact = share->request->share_acquire_mode == ACQUIRE_RECORD_LIMIT;
    read->joined_ns = part->slot.joined_ns;
    share->pending_count++;
    kafka_submit(call, &read->fetch.op, on_share_read, part);
}

static uint32_t share_wait_left_ms(const struct kafka_call *call)
{
    const struct share_call *share = call->state;
    int32_t wait_ms = MIN(share->request->max_wait_ms, REQUEST_MS_MAX);

    return call->is_interrupted ? 0 : kafka_remaining_ms(call, wait_ms);
}

/* Start the next round of reads, if the previous one is over and the request needs more. */
static void read_more(struct kafka_call *call)
{
    struct share_call *share = call->state;
    uint32_t count = share->part_count;

    while (share->pending_count == 0 && !share->is_last_round &&
           atomic_load(&share->records_left) > 0 && atomic_load(&share->budget.bytes_left) > 0) {
        uint32_t from = share->tried_count;
        uint32_t wait_ms = 0;
        share->tried_count = MIN(2 * from + 1, count);
        share->is_last_round = from == count || count == 1;
        if (share->is_last_round && !share->is_ready) {
            wait_ms = share_wait_left_ms(call);
            from = wait_ms > 0 ? 0 : from;
        }
        for (uint32_t index = from; index < share->tried_count; index++) {
            start_share_read(call, &share->parts[(share->session.first + index) % count], wait_ms);
        }
    }
}

/* -- The session -- */

/* Add the session's partitions to those that the request names. */
static void add_session_parts(struct kafka_call *call)
{
    struct share_call *share = call->state;
    const struct share_slots slots = share->session.slots;
    uint32_t named_count = share->part_count;
    struct share_part *parts = KAFKA_NEW(call, struct share_part, named_count + slots.count);

    memcpy(parts, share->parts, named_count * sizeof *parts);
    for (uint32_t index = 0; index < slots.count; index++) {
        struct share_part *part =
            bsearch(&slots.items[index], parts, named_count, sizeof *parts, share_slot_compare);
        part = part ? part : &parts[share->part_count++];
        part->slot = slots.items[index];
        part->is_in_session = true;
    }
    qsort(parts, share->part_count, sizeof *parts, share_slot_compare);
    share->parts = parts;
}

static void refuse_session(struct kafka_call *call, enum status status, const char *message)
{
    struct share_call *share = call->state;
    int16_t code = kafka_error_of(status);

    /* A client opens a new session only after one of the session errors. */
    if (status != STATUS_GROUP_DENIED && status != STATUS_SHARE_SESSION_EPOCH) {
        code = share->session.epoch == SHARE_EPOCH_OPEN ? KAFKA_SHARE_SESSION_LIMIT_REACHED
                                                        : KAFKA_SHARE_SESSION_NOT_FOUND;
    }
    kafka_reject(KAFKA_OUTCOME(share->response), code, message);
    if (code == KAFKA_SHARE_SESSION_LIMIT_REACHED) { /* Clients retry without a delay. */
        kafka_sleep(call, share_wait_left_ms(call), share->finish);
    }
}

static void on_session(struct kafka_call *call, struct op *op, void *ctx)
{
    struct share_call *share = ctx;

    if (op->status != STATUS_OK) {
        refuse_session(call, op->status, op->message);
        return;
    }
    share->response->acquisition_lock_timeout_ms =
        (int32_t)service_group_config(call->broker, share->session.group).lock_ms;
    add_session_parts(call);
    for (uint32_t index = 0; index < share->part_count; index++) {
        share->parts[index].leader = (struct kafka_current_leader){-1, -1};
        acknowledge(call, &share->parts[index]);
    }
    if (share->session.epoch != SHARE_EPOCH_CLOSE) {
        read_more(call);
    }
}

/* -- The request -- */

static struct share_slot slot_of(const struct kafka_uuid *topic, int32_t number)
{
    struct share_slot slot = {.number = number};

    memcpy(slot.topic.value, topic->value, TOPIC_ID_BYTES);
    return slot;
}

/* Return why @request is invalid, or NULL. Add the number of its partitions to *@count. */
static const char *check_share_request(const struct kafka_share_fetch_request *request,
                                       uint32_t *count)
{
    bool has_acks = false;

    for (uint32_t at = 0; at < request->topics_count; at++) {
        *count += request->topics[at].partitions_count;
        for (uint32_t index = 0; index < request->topics[at].partitions_count; index++) {
            has_acks |= request->topics[at].partitions[index].acknowledgement_batches_count > 0;
        }
    }
    if (group_name_check(request->group_id, nullptr) != PYR_OK) {
        return "the group id must be 1 to 255 bytes long and contain no NUL";
    }
    if (request->member_id.count == 0 || request->member_id.count > MEMBER_ID_BYTES_MAX) {
        return "the member id must be 1 to 36 bytes long";
    }
    if (has_acks && request->share_session_epoch == SHARE_EPOCH_OPEN) {
        return "the request that opens a share session must not have acknowledgements";
    }
    if (request->is_renew_ack && (request->max_wait_ms != 0 || request->min_bytes != 0 ||
                                  request->max_bytes != 0 || request->max_records != 0)) {
        return "a request that renews locks must have 0 as its wait and as all of its limits";
    }
    return *count > SHARE_SESSION_PARTITIONS_MAX
               ? "a member can read at most 10,000 partitions from one node; add members"
               : nullptr;
}

/* Check the request of @share, and collect its partitions. Return false if it is invalid. */
static bool begin(struct kafka_call *call, struct share_call *share)
{
    const struct kafka_share_fetch_request *request = share->request;
    uint32_t count = 0;
    const char *problem = check_share_request(request, &count);

    call->state = share;
    kafka_then(call, share->finish);
    if (!kafka_check_protocol(call, GROUP_KIND_SHARE, &share->response->error_code)) {
        return false;
    }
    if (problem) {
        return kafka_reject(KAFKA_OUTCOME(share->response), KAFKA_INVALID_REQUEST, problem);
    }
    share->parts = KAFKA_NEW(call, struct share_part, count);
    for (uint32_t at = 0; at < request->topics_count; at++) {
        const struct kafka_share_request_topic *topic = &request->topics[at];
        for (uint32_t index = 0; index < topic->partitions_count; index++) {
            struct share_part *part = &share->parts[share->part_count++];
            part->named = &topic->partitions[index];
            part->slot = slot_of(&topic->topic_id, part->named->partition_index);
        }
    }
    qsort(share->parts, count, sizeof *share->parts, share_slot_compare);
    share_session_op_init(&share->session, call->session, request->group_id, request->member_id);
    share->session.epoch = request->share_session_epoch;
    return true;
}

/* List the partitions that the request names, and those with records or an error. */
static void finish_share_fetch(struct kafka_call *call)
{
    const struct share_call *share = call->state;
    struct kafka_share_fetch_response *response = share->response;
    if (response->error_code == KAFKA_NONE && /* ACC-2: the request may have waited for long. */
        !kafka_may(call, OP_SHARE_SESSION, share->session.group)) {
        response->error_code = KAFKA_GROUP_AUTHORIZATION_FAILED;
    }
    uint32_t count = response->error_code == KAFKA_NONE ? share->part_count : 0;
    struct kafka_share_fetch_response_partition *row =
        KAFKA_NEW(call, struct kafka_share_fetch_response_partition, count);
    struct kafka_share_fetch_response_topic *topic = nullptr;

    KAFKA_RESERVE(call, response, responses, count);
    for (uint32_t index = 0; index < count; index++) {
        struct share_part *part = &share->parts[index];
        if (!part->named && part->row.error_code == KAFKA_NONE &&
            part->row.acquired_records_count == 0) {
            continue;
        }
        if (!topic || memcmp(&topic->topic_id, &part->slot.topic, TOPIC_ID_BYTES) != 0) {
            topic = &response->responses[response->responses_count++];
            memcpy(&topic->topic_id, &part->slot.topic, TOPIC_ID_BYTES);
            topic->partitions = row;
        }
        part->row.partition_index = part->slot.number;
        part->row.current_leader = &part->leader;
        part->row.current_leader_count = 1;
        *row++ = part->row;
        topic->partitions_count++;
    }
}

static struct share_slots forgotten_slots(struct kafka_call *call)
{
    const struct kafka_share_fetch_request *request = &call->request.share_fetch;
    const struct kafka_share_forgotten_topic *topics = request->forgotten_topics_data;
    size_t count = 0;

    for (uint32_t at = 0; at < request->forgotten_topics_data_count; at++) {
        count += topics[at].partitions_count;
    }
    struct share_slots slots = {KAFKA_NEW(call, struct share_slot, count), 0};
    for (uint32_t at = 0; at < request->forgotten_topics_data_count; at++) {
        for (uint32_t index = 0; index < topics[at].partitions_count; index++) {
            slots.items[slots.count++] =
                slot_of(&topics[at].topic_id, topics[at].partitions[index]);
        }
    }
    qsort(slots.items, count, sizeof *slots.items, share_slot_compare);
    return slots;
}

void kafka_handle_share_fetch(struct kafka_call *call)
{
    struct share_call *share = KAFKA_NEW(call, struct share_call, 1);
    struct share_session_op *session = &share->session;

    share->request = &call->request.share_fetch;
    share->response = &call->response.share_fetch;
    share->finish = finish_share_fetch;
    if (!begin(call, share)) {
        return;
    }
    call->is_interruptible = true;
    atomic_init(&share->records_left, share->request->max_records);
    atomic_init(&share->budget.bytes_left,
                MIN(share->request->max_bytes, (int64_t)FETCH_BYTES_MAX));
    session->forgotten = forgotten_slots(call);
    session->added.items = KAFKA_NEW(call, struct share_slot, share->part_count);
    for (uint32_t index = 0; index < share->part_count; index++) {
        session->added.items[session->added.count++] = share->parts[index].slot;
    }
    if (!share_closers_add(&call_state_of(call)->session->share_closers, call->broker, session)) {
        refuse_session(call, STATUS_NO_MEMORY, status_text(STATUS_NO_MEMORY));
        return;
    }
    kafka_submit(call, &session->op, on_session, share);
}

static void finish_acknowledge(struct kafka_call *call)
{
    const struct kafka_share_fetch_response *from = ((struct share_call *)call->state)->response;
    struct kafka_share_acknowledge_response *response = &call->response.share_acknowledge;

    finish_share_fetch(call);
    response->error_code = from->error_code;
    response->error_message = from->error_message;
    response->acquisition_lock_timeout_ms = from->acquisition_lock_timeout_ms;
    response->node_endpoints = from->node_endpoints;
    response->node_endpoints_count = from->node_endpoints_count;
    KAFKA_ROWS(call, response, responses, from->responses_count);
    for (uint32_t at = 0; at < from->responses_count; at++) {
        const struct kafka_share_fetch_response_topic *topic = &from->responses[at];
        struct kafka_share_acknowledge_response_partition *rows =
            KAFKA_ROWS(call, &response->responses[at], partitions, topic->partitions_count);
        response->responses[at].topic_id = topic->topic_id;
        for (uint32_t index = 0; index < topic->partitions_count; index++) {
            rows[index].partition_index = topic->partitions[index].partition_index;
            rows[index].error_code = topic->partitions[index].acknowledge_error_code;
            rows[index].error_message = topic->partitions[index].acknowledge_error_message;
            rows[index].current_leader = topic->partitions[index].current_leader;
            rows[index].current_leader_count = 1;
        }
    }
}

void kafka_handle_share_acknowledge(struct kafka_call *call)
{
    const struct kafka_share_acknowledge_request *given = &call->request.share_acknowledge;
    struct kafka_share_fetch_request *request =
        KAFKA_NEW(call, struct kafka_share_fetch_request, 1);
    struct share_call *share = KAFKA_NEW(call, struct share_call, 1);

    *request = (struct kafka_share_fetch_request){.group_id = given->group_id,
                                                  .member_id = given->member_id,
                                                  .share_session_epoch = given->share_session_epoch,
                                                  .is_renew_ack = given->is_renew_ack,
                                                  .topics = given->topics,
                                                  .topics_count = given->topics_count};
    share->request = request;
    share->response = KAFKA_NEW(call, struct kafka_share_fetch_response, 1);
    share->finish = finish_acknowledge;
    if (!kafka_check_protocol(call, GROUP_KIND_SHARE,
                              &call->response.share_acknowledge.error_code)) {
        return;
    }
    if (given->share_session_epoch == SHARE_EPOCH_OPEN) {
        kafka_reject(KAFKA_OUTCOME(&call->response.share_acknowledge),
                     KAFKA_INVALID_SHARE_SESSION_EPOCH,
                     "only a ShareFetch can open a share session");
    } else if (begin(call, share)) {
        kafka_submit(call, &share->session.op, on_session, share);
    }
}
