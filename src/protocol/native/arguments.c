/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns a decoded request into the arguments of its operation. Strings keep pointing into the
 * frame. A struct message_op takes the request as it is, so it needs no code here.
 */
#include <string.h>

#include "protocol/native/request.h"
#include "wire/schema.h"

static_assert((int)READ_LEADER == WIRE_LEVEL_LEADER && (int)READ_QUORUM == WIRE_LEVEL_QUORUM,
              "read levels have their numbers on the wire");
static_assert(ACKS_ALL == 2 && OFFSET_TIME_END == 3 && OFFSET_LOCAL_START == 6,
              "so do acks and offset queries");

static_assert(offsetof(struct group_op, result) == offsetof(struct message_op, result) &&
                  offsetof(struct login_op, result) == offsetof(struct message_op, result) &&
                  offsetof(struct table_read_op, result) == offsetof(struct message_op, result),
              "group operations, logins and table reads start like a struct message_op");

/* Copy the field @name of @message to the @bytes at @to, if the message has that field. */
static void take(struct wire_message *message,
                 const char *name,
                 enum wire_type type,
                 void *to,
                 size_t bytes)
{
    const void *value = wire_field_find(message, name, type);
    if (value) {
        memcpy(to, value, bytes);
    }
}

#define TAKE(message, name, type, to) take(message, name, WIRE_TYPE_##type, &(to), sizeof(to))

/* -- Partitions -- */

/* The value of `acks` in PRODUCE that marks a batch from a backup. */
enum { WIRE_ACKS_RESTORE = 3 };

static enum pyr_err produce_in(struct produce_op *produce,
                               const struct wire_message *message,
                               struct pyr_error *reterr)
{
    const struct wire_produce *args = &message->as.produce;

    if (args->acks > WIRE_ACKS_RESTORE) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid acks %u: expected 0, 1, 2 (all) or 3 (restore)", args->acks);
    }
    produce->batch = message->payload;
    produce->is_restored = args->acks == WIRE_ACKS_RESTORE;
    produce->acks = produce->is_restored ? ACKS_ALL : (enum acks)args->acks;
    produce->token = args->token;
    produce->expected_end.value = args->expected_end;
    produce->is_strict = args->is_strict;
    produce->resume_position = args->resume_position;
    return PYR_OK;
}

static enum pyr_err level_check(uint8_t level, struct pyr_error *reterr)
{
    if (level > READ_QUORUM) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid read level %u: expected 0 (local), 1 (leader) or 2 (quorum)",
                       level);
    }
    return PYR_OK;
}

static enum pyr_err fetch_in(struct fetch_op *fetch,
                             const struct wire_fetch *args,
                             struct pyr_error *reterr)
{
    fetch->bounds.start.value = -1; /* Reported if the fetch does not reach its partition. */
    fetch->offset.value = args->offset;
    fetch->op.timeout_ms = args->wait_ms;
    fetch->is_query = args->wait_ms == 0;
    fetch->level = (enum read_level)args->level;
    bool asks_high_watermark = args->offset == INT64_MAX && args->bytes_max == 0;
    fetch->isolation =
        args->reads_uncommitted || asks_high_watermark ? ISOLATION_UNCOMMITTED : ISOLATION_FILTERED;
    fetch->bytes_min = args->bytes_min;
    fetch->bytes_max = args->bytes_max;
    fetch->last_epoch = args->epoch;
    fetch->cleaned_to = args->cleaned_to;
    return level_check(args->level, reterr);
}

static enum pyr_err find_offset_in(struct find_offset_op *find,
                                   const struct wire_find_offset *args,
                                   struct pyr_error *reterr)
{
    if (args->at > OFFSET_TIME_END && args->at != OFFSET_LOCAL_START) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid offset selector %u: expected 0 (start), 1 (end), 2 or 3 (time), or "
                       "6 (local start)",
                       args->at);
    }
    find->query = (enum offset_query)args->at;
    find->isolation = args->reads_uncommitted ? ISOLATION_UNCOMMITTED : ISOLATION_FILTERED;
    find->timestamp_ms = args->timestamp_ms;
    return PYR_OK;
}

/* -- Tables -- */

static enum pyr_err table_read_in(struct table_read_op *read,
                                  const struct wire_message *message,
                                  struct pyr_error *reterr)
{
    struct wire_table_query *query = &read->args.table_read.query;

    read->args = message->as;
    /* The slow log needs the label after the frame has been released. */
    query->label = region_copy(&read->op.results, query->label);
    return level_check(query->level, reterr);
}

/* -- Groups -- */

static void group_in(struct group_op *group, struct wire_message *message)
{
    struct wire_offsets *offsets = &group->args.offsets;

    TAKE(message, "wait_ms", U32, group->op.timeout_ms);
    TAKE(message, "group", TEXT, group->group);
    TAKE(message, "member", TEXT, group->member);
    TAKE(message, "instance", TEXT, group->instance);
    TAKE(message, "generation", I32, group->generation);
    if (group->op.kind == OP_OFFSETS_FETCH &&
        ((offsets->offset_count == 0 && offsets->page_count_max == 0) ||
         offsets->page_count_max > WIRE_OFFSETS_MAX)) {
        /* One offset too many fails the response, instead of shortening the list. */
        offsets->page_count_max = WIRE_OFFSETS_MAX + 1;
    }
}

/* -- Administration -- */

/* Copy @field from the body @from to the field of @args that has the same name, if any. */
static void copy_to_change(const struct wire_field *field,
                           const char *from,
                           struct wire_metadata_change *args)
{
    const struct wire_body *change = wire_kind_row(WIRE_METADATA_CHANGE)->body;

    for (const struct wire_field *to = change->fields; to < change->fields + change->field_count;
         to++) {
        if (strcmp(to->name, field->name) != 0) {
            continue;
        }
        struct wire_variable value = wire_variable_get(field, from + field->at);
        ASSERT(to->bytes == field->bytes && to->body == field->body);
        if (field->type == WIRE_TYPE_ROWS) {
            wire_rows_set(to, (char *)args + to->at, value.rows, (uint32_t)value.count);
        } else {
            memcpy((char *)args + to->at, from + field->at,
                   field->type == WIRE_TYPE_TEXT ? sizeof value.text : field->bytes);
        }
    }
}

static void topic_in(struct topic_op *topic, const struct wire_message *message)
{
    const struct wire_body *body = wire_kind_row(message->kind)->body;
    const struct wire_partition_move *move = &message->as.partition_move;

    topic->is_direct = true;
    topic->is_native = true;
    for (uint32_t index = 0; index < body->field_count; index++) {
        copy_to_change(&body->fields[index], (const char *)&message->as, &topic->args);
    }
    if (message->kind == WIRE_PARTITION_MOVE) {
        topic->args.reassignments = move->moves;
        topic->args.assigneds = move->nodes;
        topic->args.assigned_count = move->node_count;
        topic->bytes_per_s = move->bytes_per_s;
    } else if (message->kind == WIRE_TOPIC_CREATE) {
        topic->unclean_election = message->as.topic_create.unclean_election;
    } else if (message->kind == WIRE_TOPIC_ALTER) {
        topic->version = message->as.topic_alter.version;
    }
}

static enum pyr_err arguments_in(struct native_request *request,
                                 struct wire_message *message,
                                 struct pyr_error *reterr)
{
    struct op *op = &request->as.op;

    switch ((uint32_t)op->kind) {
    case OP_PRODUCE:
        return produce_in(&request->as.produce, message, reterr);
    case OP_RAISE_TOKEN:
        request->as.produce.token = message->as.raise_token.token;
        break;
    case OP_DELETE_RECORDS:
        request->as.produce.is_migration = message->as.log_trim.is_migration;
        /* Only in Kafka's protocol does -1 stand for the high watermark. */
        request->as.produce.delete_before.value =
            message->as.log_trim.offset == -1 ? INT64_MIN : message->as.log_trim.offset;
        break;
    case OP_FETCH:
        return fetch_in(&request->as.fetch, &message->as.fetch, reterr);
    case OP_FIND_OFFSET:
        return find_offset_in(&request->as.find, &message->as.find_offset, reterr);
    case OP_TABLE_READ:
    case OP_TABLE_SCAN:
    case OP_TABLE_STAT:
        return table_read_in(&request->as.table_read, message, reterr);
    case OP_TABLE_WRITE:
        request->as.table_write.produce.acks = ACKS_ALL;
        request->as.table_write.args = message->as.table_write;
        break;
    case OP_METADATA:
        native_metadata_in(&request->as.metadata, op->origin, &message->as.metadata);
        break;
    default:
        if (op_rules_of(op)->is_forwardable) {
            topic_in(&request->as.topic, message);
        } else {
            request->as.message.args = message->as;
        }
        break;
    }
    TAKE(message, "is_dry_run", FLAG, op->is_dry_run);
    if (wire_ops[op->kind].target == WIRE_TO_COORDINATOR) {
        group_in(&request->as.group, message);
    }
    return PYR_OK;
}

enum pyr_err native_to_op(struct native_request *request,
                          struct wire_message *message,
                          struct pyr_error *reterr)
{
    struct op *op = &request->as.op;

    op->kind = wire_op_of(message->kind)->kind;
    op->shard_key = message->shard;
    TAKE(message, "log", LOG, op->log);
    TAKE(message, "timeout_ms", U32, op->timeout_ms);
    op_copy_message(op, message, false);
    TRY(arguments_in(request, message, reterr));
    if (op->results.has_failed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory decoding the request; retry");
    }
    return PYR_OK;
}
