/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns a decoded request into the arguments of its operation. Strings keep pointing into the
 * frame.
 */
#include <inttypes.h>
#include <string.h>

#include "protocol/native/request.h"
#include "record/partitioner.h"

ASSERT_STATIC((int)READ_LEADER == WIRE_LEVEL_LEADER && (int)READ_QUORUM == WIRE_LEVEL_QUORUM,
              "read levels have their numbers on the wire");
ASSERT_STATIC(ACKS_ALL == 2 && OFFSET_AT_TIME == 2, "so do acks and offset queries");

static void address(struct op *op, enum op_kind kind, const struct log_id *log, uint32_t timeout_ms)
{
    op->kind = kind;
    op->log = log ? *log : (struct log_id){0};
    op->timeout_ms = timeout_ms;
}

/* -- Partitions -- */

/* The value of `acks` in PRODUCE that marks a batch from a backup. Older nodes refuse it. */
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
    address(&produce->op, OP_PRODUCE, &args->log, args->timeout_ms);
    produce->batch = message->payload;
    produce->is_restored = args->acks == WIRE_ACKS_RESTORE;
    produce->acks = produce->is_restored ? ACKS_ALL : (enum acks)args->acks;
    produce->token = args->token;
    produce->expected_end = args->expected_end;
    produce->is_strict = args->is_strict;
    produce->resume_position = args->resume_position;
    return PYR_OK;
}

static enum pyr_err level_check(uint8_t level, struct pyr_error *reterr)
{
    return level <= READ_QUORUM
               ? PYR_OK
               : err_set(reterr, PYR_ERR_INVALID,
                         "invalid read level %u: expected 0 (local), 1 (leader) or 2 (quorum)",
                         level);
}

static enum pyr_err fetch_in(struct fetch_op *fetch,
                             const struct wire_fetch *args,
                             struct pyr_error *reterr)
{
    fetch->bounds.start = -1; /* Reported if the fetch fails before it reaches its partition. */
    address(&fetch->op, OP_FETCH, &args->log, args->wait_ms);
    fetch->offset = args->offset;
    fetch->level = (enum read_level)args->level;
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
    if (args->at > OFFSET_AT_TIME) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid offset selector %u: expected 0 (start), 1 (end) or 2 (time)",
                       args->at);
    }
    address(&find->op, OP_FIND_OFFSET, &args->log, 0);
    find->query = (enum offset_query)args->at;
    find->timestamp_ms = args->timestamp_ms;
    return PYR_OK;
}

static enum pyr_err log_trim_in(struct produce_op *produce,
                                const struct wire_log_trim *args,
                                struct pyr_error *reterr)
{
    if (args->offset < 0) { /* The service would interpret -1 as the high watermark. */
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE, "cannot trim a log to a negative offset");
    }
    address(&produce->op, OP_DELETE_RECORDS, &args->log, args->timeout_ms);
    produce->delete_before = args->offset;
    return PYR_OK;
}

/* -- Tables -- */

/* Copy the decoded array of @count @rows of @bytes each into memory owned by @op. */
static const void *rows_in(struct op *op, const void *rows, uint32_t count, size_t bytes)
{
    return count > 0 ? region_copy(&op->results, (struct bytes){rows, count * bytes}).data : NULL;
}

static enum pyr_err table_read_in(struct table_read_op *read,
                                  const struct wire_message *message,
                                  struct pyr_error *reterr)
{
    struct wire_table_query *query = &read->args.query;
    struct wire_table_read *get = &read->args.read;
    enum op_kind kind = OP_TABLE_STAT;

    if (message->kind == WIRE_TABLE_READ) {
        kind = OP_TABLE_READ;
        *get = message->as.table_read;
        get->keys = rows_in(&read->op, get->keys, get->key_count, sizeof *get->keys);
    } else if (message->kind == WIRE_TABLE_SCAN) {
        kind = OP_TABLE_SCAN;
        read->args.scan = message->as.table_scan;
    } else {
        *query = message->as.table_stat.query;
    }
    address(&read->op, kind, &query->log, query->timeout_ms);
    /* The slow log needs the label after the frame has been released. */
    query->label.data = rows_in(&read->op, query->label.data, (uint32_t)query->label.count, 1);
    return level_check(query->level, reterr);
}

static void table_write_in(struct table_write_op *write, const struct wire_table_write *request)
{
    struct op *op = &write->produce.op;
    struct wire_table_write *args = &write->args;

    address(op, OP_TABLE_WRITE, &request->log, request->timeout_ms);
    write->produce.acks = ACKS_ALL;
    *args = *request;
    args->changes = rows_in(op, args->changes, args->change_count, sizeof *args->changes);
    args->seen_keys = rows_in(op, args->seen_keys, args->seen_key_count, sizeof *args->seen_keys);
    args->seen_ranges =
        rows_in(op, args->seen_ranges, args->seen_range_count, sizeof *args->seen_ranges);
}

/* -- Groups -- */

static void offsets_in(struct group_op *group, enum op_kind kind, const struct wire_offsets *args)
{
    struct group_offset *rows = region_alloc(&group->op.results, args->offset_count, sizeof *rows);

    address(&group->op, kind, &args->log, 0);
    group->group = args->group;
    group->member = args->member;
    group->instance = args->instance;
    group->generation = args->generation;
    group->offsets = rows;
    group->offset_count = args->offset_count;
    /* One offset too many fails the response, instead of shortening the list. */
    group->page_count_max = WIRE_OFFSETS_MAX + 1;
    if (kind == OP_OFFSETS_FETCH && args->page_count_max > 0) {
        group->after = args->offset_count > 0 ? rows : NULL;
        group->offset_count = 0;
        if (args->page_count_max < group->page_count_max) {
            group->page_count_max = args->page_count_max;
        }
    }
    for (uint32_t index = 0; rows && index < args->offset_count; index++) {
        const struct wire_group_offset *row = &args->offsets[index];
        rows[index] = (struct group_offset){.partition = (int32_t)row->partition,
                                            .offset = row->offset,
                                            .epoch = row->epoch,
                                            .metadata = row->metadata};
        memcpy(rows[index].topic.value, row->topic.value, TOPIC_ID_BYTES);
    }
}

static void join_in(struct group_op *group, const struct wire_group_join *args)
{
    struct group_protocol *rows =
        region_alloc(&group->op.results, args->protocol_count, sizeof *rows);

    address(&group->op, OP_GROUP_JOIN, &args->log, args->wait_ms);
    group->group = args->group;
    group->member = args->member;
    group->instance = args->instance;
    group->is_new = args->is_new;
    group->client = args->client;
    group->session_ms = args->session_ms;
    group->rebalance_ms = args->rebalance_ms;
    group->type = args->type;
    group->protocols = rows;
    group->protocol_count = args->protocol_count;
    for (uint32_t index = 0; rows && index < args->protocol_count; index++) {
        rows[index] =
            (struct group_protocol){args->protocols[index].name, args->protocols[index].metadata};
    }
}

static void sync_in(struct group_op *group, const struct wire_group_sync *args)
{
    struct group_assignment *rows =
        region_alloc(&group->op.results, args->share_count, sizeof *rows);

    address(&group->op, OP_GROUP_SYNC, &args->log, args->wait_ms);
    group->group = args->group;
    group->member = args->member;
    group->instance = args->instance;
    group->generation = args->generation;
    group->assignments = rows;
    group->assignment_count = args->share_count;
    for (uint32_t index = 0; rows && index < args->share_count; index++) {
        rows[index] =
            (struct group_assignment){args->shares[index].member, args->shares[index].assignment};
    }
}

static void group_in(struct group_op *group, const struct wire_message *message)
{
    const struct wire_group_request *args = &message->as.group_request;
    enum op_kind kind = message->kind == WIRE_GROUP_HEARTBEAT  ? OP_GROUP_HEARTBEAT
                        : message->kind == WIRE_GROUP_LEAVE    ? OP_GROUP_LEAVE
                        : message->kind == WIRE_GROUP_DESCRIBE ? OP_GROUP_DESCRIBE
                                                               : OP_GROUP_DELETE;

    address(&group->op, kind, &args->log, 0);
    group->group = args->group;
    group->member = args->member;
    group->instance = args->instance;
    group->generation = args->generation;
}

static void group_request_in(struct group_op *group, const struct wire_message *message)
{
    switch ((uint32_t)message->kind) {
    case WIRE_OFFSETS_COMMIT:
        offsets_in(group, OP_OFFSETS_COMMIT, &message->as.offsets);
        break;
    case WIRE_OFFSETS_FETCH:
        offsets_in(group, OP_OFFSETS_FETCH, &message->as.offsets);
        break;
    case WIRE_GROUP_JOIN:
        join_in(group, &message->as.group_join);
        break;
    case WIRE_GROUP_SYNC:
        sync_in(group, &message->as.group_sync);
        break;
    case WIRE_GROUP_LIST:
        address(&group->op, OP_GROUP_LIST, &message->as.group_list.log, 0);
        group->group = message->as.group_list.after;
        break;
    default:
        group_in(group, message);
        break;
    }
}

/* -- Administration -- */

/* Translate the table options in @settings into configuration changes, which @topic owns. */
static void table_in(struct topic_op *topic, const struct wire_settings *settings)
{
    struct {
        struct topic_config_change items[TOPIC_CONFIG_TABLE_INDEXES - TOPIC_CONFIG_TABLE + 1];
        char memory[sizeof "18446744073709551615"];
    } *changes = region_alloc(&topic->op.results, 1, sizeof *changes);

    if (!changes) {
        return;
    }
    struct strbuf memory = strbuf_of(changes->memory, sizeof changes->memory);
    strbuf_format(&memory, "%" PRIu64, settings->table_memory_bytes);
    const struct bytes values[] = {
        bytes_of_text(settings->table == WIRE_TABLE_ON ? "true" : "false"),
        bytes_of_text(partitioner_name(settings->table_partitioner)),
        bytes_of_text(changes->memory), settings->table_indexes};

    topic->configs = (struct topic_config_changes){changes->items, COUNT_OF(values), false};
    for (uint32_t index = 0; index < topic->configs.count; index++) {
        const struct topic_config_info *info = topic_config_info(TOPIC_CONFIG_TABLE + index);
        bool is_default = bytes_equal(values[index], bytes_of_text(info->standard));
        changes->items[index] = (struct topic_config_change){
            bytes_of_text(info->name), values[index],
            is_default ? TOPIC_CONFIG_ACTION_DELETE : TOPIC_CONFIG_ACTION_SET};
    }
}

static void settings_in(struct topic_op *topic, const struct wire_settings *settings)
{
    topic->rules = (struct quorum_rules){.voter_count = (int32_t)settings->replication_factor,
                                         .write_quorum = (int32_t)settings->write_quorum,
                                         .read_quorum = (int32_t)settings->read_quorum,
                                         .unclean_election = settings->unclean_election};
    topic->has_policy = settings->sync != PYR_SYNC_DEFAULT;
    topic->has_compression = settings->compression > 0;
    topic->settings = (struct cluster_settings){
        .policy = (enum partition_policy)settings->sync,
        .interval_ms = settings->sync_interval_ms,
        .compression = (enum batch_codec)(topic->has_compression ? settings->compression - 1 : 0),
        .cleanup = (enum pyr_cleanup)settings->cleanup_policy,
        .compaction = {settings->min_compaction_lag_ms, settings->max_compaction_lag_ms,
                       settings->tombstone_retention_ms, settings->dirty_percent},
        .segment_bytes = settings->segment_bytes,
        .retention_ms = settings->retention_ms,
        .retention_bytes = settings->retention_bytes};
    if (settings->table != WIRE_TABLE_UNCHANGED) {
        table_in(topic, settings);
    }
}

/* Add the `configs` of @alter to the changes that its table options have produced. */
static void configs_in(struct topic_op *topic, const struct wire_topic_alter *alter)
{
    uint32_t first = topic->configs.count;
    uint32_t count = first + alter->config_count;
    struct topic_config_change *items = region_alloc(&topic->op.results, count, sizeof *items);

    for (uint32_t index = 0; items && index < first; index++) {
        items[index] = topic->configs.items[index];
    }
    for (uint32_t index = first; items && index < count; index++) {
        const struct wire_config_change *row = &alter->configs[index - first];
        items[index] = (struct topic_config_change){row->name, row->value,
                                                    (enum topic_config_action)row->action};
    }
    topic->configs = (struct topic_config_changes){items, items ? count : 0, false};
}

static void topic_in(struct topic_op *topic, const struct wire_message *message)
{
    const struct wire_topic_create *create = &message->as.topic_create;
    const struct wire_topic_alter *alter = &message->as.topic_alter;
    const struct wire_topic_selector *selector = &message->as.topic_selector;

    topic->is_direct = true;
    if (message->kind == WIRE_TOPIC_CREATE) {
        address(&topic->op, OP_TOPIC_CREATE, NULL, create->timeout_ms);
        memcpy(topic->request.value, create->request.value, REQUEST_ID_BYTES);
        topic->name = create->name;
        topic->partition_count = (int32_t)create->partition_count;
        settings_in(topic, &create->settings);
        if (create->settings.table == WIRE_TABLE_ON && create->settings.cleanup_policy == 0) {
            topic->settings.cleanup = PYR_CLEANUP_COMPACT;
        }
    } else if (message->kind == WIRE_TOPIC_ALTER) {
        address(&topic->op, OP_TOPIC_ALTER, NULL, alter->timeout_ms);
        memcpy(topic->request.value, alter->request.value, REQUEST_ID_BYTES);
        memcpy(topic->topic.value, alter->topic.value, TOPIC_ID_BYTES);
        topic->version = alter->version;
        topic->partition_count = (int32_t)alter->partition_count;
        settings_in(topic, &alter->settings);
        configs_in(topic, alter);
    } else {
        address(&topic->op, message->kind == WIRE_TOPIC_DELETE ? OP_TOPIC_DELETE : OP_TOPIC_RESTORE,
                NULL, selector->timeout_ms);
        memcpy(topic->request.value, selector->request.value, REQUEST_ID_BYTES);
        memcpy(topic->topic.value, selector->topic.value, TOPIC_ID_BYTES);
        topic->name = selector->name;
    }
}

/* Copy the node IDs of the @count elements of @rows into an array owned by @op, and return it. */
static const struct node_id *nodes_in(struct op *op,
                                      const struct wire_replica_node *rows,
                                      uint32_t count)
{
    struct node_id *nodes = region_alloc(&op->results, count, sizeof *nodes);

    for (uint32_t index = 0; nodes && index < count; index++) {
        nodes[index] = rows[index].node;
    }
    return nodes;
}

/* Copy the arguments of @message into the operation of @request. For these kinds of request, the
 * arguments are not validated until the operation runs. */
static void other_request_in(struct native_request *request, const struct wire_message *message)
{
    struct op *op = &request->as.op;
    const struct wire_partition_move *move = &message->as.partition_move;
    const struct wire_force_reconfigure *force = &message->as.force_reconfigure;

    switch ((uint32_t)message->kind) {
    case WIRE_METADATA:
        native_metadata_in(&request->as.metadata, op->origin, &message->as.metadata);
        break;
    case WIRE_RAISE_TOKEN:
        address(op, OP_RAISE_TOKEN, &message->as.raise_token.log,
                message->as.raise_token.timeout_ms);
        request->as.produce.token = message->as.raise_token.token;
        break;
    case WIRE_TABLE_WRITE:
        table_write_in(&request->as.table_write, &message->as.table_write);
        break;
    case WIRE_PRODUCER_ID:
        op->kind = OP_PRODUCER_ID;
        request->as.producer_id.producer = message->as.producer_id.producer;
        request->as.producer_id.epoch = message->as.producer_id.epoch;
        break;
    case WIRE_TOPIC_CREATE:
    case WIRE_TOPIC_ALTER:
    case WIRE_TOPIC_DELETE:
    case WIRE_TOPIC_RESTORE:
        topic_in(&request->as.topic, message);
        break;
    case WIRE_PARTITION_MOVE:
        address(op, OP_REASSIGN, &move->log, move->timeout_ms);
        request->as.topic.is_direct = true;
        request->as.topic.reassignments = move->moves;
        request->as.topic.bytes_per_s = move->bytes_per_s;
        request->as.topic.assignment = (struct cluster_assignment){
            1, move->node_count, nodes_in(op, move->nodes, move->node_count)};
        break;
    case WIRE_FORCE_RECONFIGURE:
        address(op, OP_FORCE_RECONFIGURE, &force->log, 0);
        request->as.replicas.nodes = nodes_in(op, force->nodes, force->node_count);
        request->as.replicas.node_count = force->node_count;
        break;
    case WIRE_LEADER_MOVE:
        address(op, OP_LEADER_MOVE, &message->as.leader_move.log, 0);
        request->as.node.node = message->as.leader_move.node;
        break;
    case WIRE_NODE_LEAVE:
        address(op, OP_DECOMMISSION, NULL, message->as.node_leave.timeout_ms);
        request->as.node.node = message->as.node_leave.node;
        request->as.node.is_undo = message->as.node_leave.is_back;
        break;
    case WIRE_NODE_ADD:
        address(op, OP_NODE_ADD, NULL, message->as.node_add.timeout_ms);
        request->as.node.node = message->as.node_add.node;
        request->as.node.address = message->as.node_add.address;
        request->as.node.is_existing = message->as.node_add.is_existing;
        break;
    case WIRE_NODE_STATUS:
        op->kind = OP_NODE_STATUS;
        request->as.status.cursor = message->as.node_status.subject;
        break;
    default:
        group_request_in(&request->as.group, message);
        break;
    }
}

static void access_in(struct native_request *request, const struct wire_message *message)
{
    struct op *op = &request->as.op;
    const struct wire_access_alter *alter = &message->as.access_alter;

    if (message->kind == WIRE_LOGIN) {
        op->kind = OP_LOGIN;
        request->as.login.mechanism = message->as.login.mechanism;
        request->as.login.message = message->as.login.message;
        request->as.login.caller = message->as.login.caller;
    } else if (message->kind == WIRE_ACCESS_LIST) {
        op->kind = OP_ACCESS_LIST;
        request->as.access_list.only_caller = message->as.access_list.only_caller;
        request->as.access_list.with_secrets = message->as.access_list.with_secrets;
    } else {
        address(op, OP_ACCESS_ALTER, NULL, alter->timeout_ms);
        request->as.topic.is_direct = true;
        memcpy(request->as.topic.request.value, alter->request.value, REQUEST_ID_BYTES);
        request->as.topic.access = (struct access_table){
            rows_in(op, alter->changes, alter->change_count, sizeof *alter->changes),
            alter->change_count};
    }
}

enum pyr_err native_to_op(struct native_request *request,
                          const struct wire_message *message,
                          struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;

    request->as.op.shard_key = message->shard;
    switch ((uint32_t)message->kind) {
    case WIRE_PRODUCE:
        return produce_in(&request->as.produce, message, reterr);
    case WIRE_FETCH:
        return fetch_in(&request->as.fetch, &message->as.fetch, reterr);
    case WIRE_FIND_OFFSET:
        return find_offset_in(&request->as.find, &message->as.find_offset, reterr);
    case WIRE_LOG_TRIM:
        return log_trim_in(&request->as.produce, &message->as.log_trim, reterr);
    case WIRE_TABLE_READ:
    case WIRE_TABLE_SCAN:
    case WIRE_TABLE_STAT:
        err = table_read_in(&request->as.table_read, message, reterr);
        break;
    case WIRE_LOGIN:
    case WIRE_ACCESS_ALTER:
    case WIRE_ACCESS_LIST:
        access_in(request, message);
        break;
    default:
        other_request_in(request, message);
        break;
    }
    return request->as.op.results.has_failed
               ? err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory decoding the request; retry")
               : err;
}
