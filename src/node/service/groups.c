/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Executes requests on consumer groups and their offsets. Results are copied into the request's
 * struct op, because the group may change before the protocol handler encodes the response.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "group/group_record.h"
#include "node/service/group_host.h"
#include "node/service/metadata_view.h"
#include "node/service/txn_partition.h"

static void enqueue(struct hosted_partition *hosted, struct op *op)
{
    coordinator_host_enqueue(hosted, &group_coordinator, op);
}

void group_enqueue(struct hosted_partition *hosted, struct op *op)
{
    struct txn_write *txn = &((struct group_op *)op)->txn;

    if (txn->id.count > 0) {
        txn_verify(hosted, op, txn, enqueue);
    } else {
        enqueue(hosted, op);
    }
}

/* -- Results -- */

static enum status status_of_result(enum group_result result)
{
    ASSERT_STATIC(STATUS_GROUP_ID_RESERVED - STATUS_GROUP_PENDING ==
                      GROUP_ID_RESERVED - GROUP_PENDING,
                  "each result has a status");
    return result == GROUP_OK ? STATUS_OK
                              : (enum status)(STATUS_GROUP_PENDING + (result - GROUP_PENDING));
}

static void copy_view(struct group_op *op, const struct group *group)
{
    struct region *results = &op->op.results;

    op->view = group_get_description(group);
    op->view.type = region_copy(results, op->view.type);
    op->view.protocol = region_copy(results, op->view.protocol);
    op->view.leader = region_copy(results, op->view.leader);
}

static void copy_members(struct group_op *op, const struct group *group)
{
    struct region *results = &op->op.results;
    struct group_member_view *rows = region_alloc(results, op->view.member_count, sizeof *rows);
    if (!rows) {
        return;
    }
    group_members(group, rows);
    for (uint32_t index = 0; index < op->view.member_count; index++) {
        struct group_member_view *row = &rows[index];
        row->member = region_copy(results, row->member);
        row->instance = region_copy(results, row->instance);
        row->client = region_copy(results, row->client);
        row->host = region_copy(results, row->host);
        row->metadata = region_copy(results, row->metadata);
        row->assignment = region_copy(results, row->assignment);
    }
    op->members = rows;
    op->member_count = op->view.member_count;
}

void group_respond(struct groups *groups, struct group_op *op)
{
    bool is_ok = op->wait.result == GROUP_OK;

    if (is_ok && op->skipped) {
        struct pyr_error error;
        (void)err_set(&error, PYR_ERR_NOT_FOUND,
                      "the offset for partition %" PRId32
                      " was not committed, because the coordinator knows no such topic or "
                      "partition; the offsets of existing partitions were committed",
                      op->skipped->partition);
        op_fail(groups->hosted->broker, &op->op, &error, (struct node_id){0});
        return;
    }
    if (is_ok && op->op.kind == OP_GROUP_JOIN) {
        const struct group *group = coordinator_find(groups->coordinator, op->group);
        copy_view(op, group);
        if (bytes_equal(op->view.leader, op->member)) {
            copy_members(op, group);
        }
    } else if (is_ok && op->op.kind == OP_GROUP_SYNC) {
        struct group_member_view member = {0};
        bool is_found = group_member_find(coordinator_find(groups->coordinator, op->group),
                                          op->member, &member);
        ASSERT(is_found);
        op->result.group_sync_response.assignment = region_copy(&op->op.results, member.assignment);
    }
    bool is_canceled =
        op->wait.result == GROUP_PENDING && op->op.is_canceled && op->op.is_long_poll;
    op_complete(groups->hosted->broker, &op->op,
                is_canceled ? STATUS_CANCELED : status_of_result(op->wait.result));
}

/* -- Offsets -- */

/* Return a commit without offsets, for the group and the client of @op. */
static struct group_commit commit_of(const struct groups *groups, const struct group_op *op)
{
    uint32_t owner = coordinator_owner_of(op->op.session);

    return (struct group_commit){.group = op->group,
                                 .now_ms = partition_now_ms(groups->hosted->partition),
                                 .owner = owner,
                                 .is_transactional = op->txn.id.count > 0,
                                 .producer_id = op->txn.producer_id,
                                 .pending_bytes =
                                     coordinator_owner_bytes(groups->coordinator, owner)};
}

/* Shares are checked against the applied log, so limit the growth that is in flight (GRP-7). */
static bool may_grow_now(struct groups *groups, size_t bytes)
{
    enum { GROWTH_BYTES_MAX = 256 << 10 };

    if (offsets_end(groups->offsets) >= groups->growth_end) {
        groups->growth_bytes = 0;
    }
    return bytes == 0 || groups->growth_bytes == 0 ||
           groups->growth_bytes + bytes <= GROWTH_BYTES_MAX;
}

/* Append @batch and complete @op once the batch commits. Return false if the log is busy and the
 * caller must retry. */
static bool append_for(struct groups *groups,
                       struct group_op *op,
                       const struct offsets_batch *batch)
{
    struct pyr_error error;
    ASSERT(op->wait.result == GROUP_OK);

    if (batch->batch.count == 0) {
        group_respond(groups, op);
        return true;
    }
    if (!may_grow_now(groups, batch->added_bytes)) {
        return false;
    }
    enum status status = op->txn.id.count > 0
                             ? txn_append(groups->hosted, &op->txn, batch->batch,
                                          batch->expected_end, &op->response, &error)
                             : status_of(hosted_append(groups->hosted, batch->batch,
                                                       batch->expected_end, &op->response, &error));
    if (status == STATUS_OK && batch->added_bytes > 0) {
        groups->growth_bytes += batch->added_bytes;
        groups->growth_end = op->response.proposal.offset_end;
    }
    if (status == STATUS_OK) {
        queue_push(&groups->host.committing, &op->op);
    } else if (status != STATUS_BUSY) {
        op->op.leader = hosted_leader(groups->hosted);
        op_fail_as(groups->hosted->broker, &op->op, status, error.message);
    }
    return status != STATUS_BUSY;
}

/* Return the buffer size needed for the batch that stores or deletes the offsets in @commit. */
static size_t batch_bytes(const struct group_commit *commit)
{
    size_t bytes = OFFSETS_BATCH_HEAD_BYTES;

    for (size_t index = 0; index < commit->row_count; index++) {
        bytes += OFFSETS_ROW_HEAD_BYTES + commit->group.count + commit->rows[index].metadata.count;
    }
    return MIN(bytes, OFFSETS_BATCH_BYTES_MAX);
}

/* Make space in the consumer group @name by dropping some of its offsets for deleted topics. Such
 * offsets are normally kept in case the topic is restored. Return true if any were found; the
 * caller then retries its write. */
static bool drop_deleted_topics(struct groups *groups, struct bytes name)
{
    enum { DROPPED_ROWS_MAX = 512 };

    struct broker_shard *broker = groups->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    struct wire_group_offset row = {.partition = -1};
    struct wire_group_offset *rows = view_is_ready(view) && view->is_current
                                         ? io_alloc(broker->io, DROPPED_ROWS_MAX * sizeof row,
                                                    _Alignof(struct wire_group_offset))
                                         : NULL;
    struct group_commit stale = {.group = name,
                                 .rows = rows,
                                 .now_ms = partition_now_ms(groups->hosted->partition)};

    while (rows && stale.row_count < DROPPED_ROWS_MAX &&
           offsets_next(groups->offsets, name, &row)) {
        if (!view_topic_by_id(view, &row.topic)) {
            rows[stale.row_count++] = row;
        }
    }
    struct bytes_mut memory = {.count = batch_bytes(&stale)};
    struct offsets_batch batch;
    struct replica_response response;
    memory.data = stale.row_count > 0 ? io_alloc_raw(broker->io, memory.count, 1) : NULL;
    if (memory.data && offsets_delete(groups->offsets, &stale, memory, &batch, NULL) == PYR_OK) {
        /* Append only if every batch in the log has been applied to the in-memory table of consumer
         * offsets. So a retry cannot append a duplicate while this batch is still waiting to be
         * applied. */
        enum pyr_err err = hosted_append(groups->hosted, batch.batch, offsets_end(groups->offsets),
                                         &response, NULL);
        (void)err;
    }
    io_free(broker->io, memory.data);
    io_free(broker->io, rows);
    return stale.row_count > 0;
}

/* Append a batch that stores the @count consumer offsets in @rows for the group of @op, or that
 * deletes them if @op is a deletion. Return false if the caller must retry. */
static bool write_offsets(struct groups *groups,
                          struct group_op *op,
                          const struct wire_group_offset *rows,
                          uint32_t count)
{
    struct broker_shard *broker = groups->hosted->broker;
    struct group_commit commit = commit_of(groups, op);
    commit.rows = rows;
    commit.row_count = count;
    struct bytes_mut memory = {.count = batch_bytes(&commit)};
    struct offsets_batch batch = {0};
    struct pyr_error error;
    enum pyr_err err = PYR_OK;

    memory.data = io_alloc_raw(broker->io, memory.count, 1);
    if (!memory.data) {
        err = err_set(&error, PYR_ERR_NO_MEMORY, "out of memory writing offsets");
    } else if (op->op.kind == OP_OFFSETS_DELETE) {
        err = offsets_delete(groups->offsets, &commit, memory, &batch, &error);
    } else {
        err = offsets_commit(groups->offsets, &commit, memory, &batch, &error);
    }
    bool is_handled = true;
    if (err == PYR_OK) {
        is_handled = append_for(groups, op, &batch);
    } else if ((err == PYR_ERR_TOO_LARGE || err == PYR_ERR_BUSY) &&
               drop_deleted_topics(groups, op->group)) {
        is_handled = false;
    } else if (err == PYR_ERR_BUSY) {
        op_fail_as(broker, &op->op, STATUS_OFFSETS_FULL, error.message);
    } else {
        op_fail(broker, &op->op, &error, (struct node_id){0});
    }
    io_free(broker->io, memory.data);
    return is_handled;
}

bool groups_delete_offsets(struct groups *groups, struct group_op *op)
{
    const struct wire_offsets *args = &op->args.offsets;
    struct broker_shard *broker = groups->hosted->broker;
    const struct group *group = coordinator_find(groups->coordinator, op->group);
    bool has_members = group && group_get_description(group).member_count > 0;

    if (has_members ? !group_has_consumers(group)
                    : !offsets_has_group(groups->offsets, op->group)) {
        op->wait.result = has_members ? GROUP_NOT_EMPTY : GROUP_NOT_FOUND;
        group_respond(groups, op);
        return true;
    }
    region_clear(&op->op.results); /* Free the results of an earlier attempt. */
    op->is_subscribed = region_alloc(&op->op.results, args->offset_count, sizeof(bool));
    struct wire_group_offset *rows =
        region_alloc(&op->op.results, args->offset_count, sizeof *rows);
    struct group_topic *topics = region_alloc(&op->op.results, args->offset_count, sizeof *topics);
    if (!op->is_subscribed || !rows || !topics) {
        op_complete(broker, &op->op, STATUS_NO_MEMORY);
        return true;
    }
    uint32_t topic_count = 0;
    for (uint32_t index = 0; index < args->offset_count; index++) {
        const struct view_topic *topic =
            view_topic_by_id(service_metadata(broker), &args->offsets[index].topic);
        if (topic) {
            topics[topic_count++] = (struct group_topic){topic->name, &op->is_subscribed[index]};
        }
    }
    if (has_members) {
        group_find_subscribed(group, topics, topic_count);
    }
    uint32_t count = 0;
    for (uint32_t index = 0; index < args->offset_count; index++) {
        if (!op->is_subscribed[index]) {
            rows[count++] = args->offsets[index];
        }
    }
    return write_offsets(groups, op, rows, count);
}

static bool has_unknown_topic(const struct groups *groups, struct bytes name)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);
    struct wire_group_offset row = {.partition = -1};

    while (offsets_next(groups->offsets, name, &row)) {
        if (!view_topic_by_id(view, &row.topic)) {
            return true;
        }
        row.partition = INT32_MAX; /* Continue with the next topic. */
    }
    return false;
}

/* Advance @row to the group's next offset in a topic that the client of @op may describe. */
static bool next_visible_offset(const struct groups *groups,
                                const struct group_op *op,
                                struct wire_group_offset *row)
{
    struct broker_shard *broker = groups->hosted->broker;

    while (offsets_next(groups->offsets, op->group, row)) {
        const struct view_topic *topic = view_topic_by_id(service_metadata(broker), &row->topic);
        if (!topic || session_may(op->op.session, broker,
                                  (struct acl_action){ACL_DESCRIBE, ACL_TOPIC, topic->name})) {
            return true;
        }
        row->partition = INT32_MAX; /* Continue with the next topic. */
    }
    return false;
}

bool groups_fetch_offsets(struct groups *groups, struct group_op *op)
{
    const struct wire_offsets *args = &op->args.offsets;
    bool is_listing = args->offset_count == 0 || args->page_count_max > 0;
    const struct wire_group_offset start =
        args->offset_count > 0 ? args->offsets[0] : (struct wire_group_offset){.partition = -1};
    struct wire_group_offset row = start;
    uint32_t count = is_listing ? 0 : args->offset_count;

    while (is_listing && (args->page_count_max == 0 || count < args->page_count_max) &&
           next_visible_offset(groups, op, &row)) {
        count++;
    }
    struct wire_group_offset *rows = region_alloc(&op->op.results, count, sizeof *rows);
    row = start;
    for (uint32_t index = 0; rows && index < count; index++) {
        if (is_listing && !next_visible_offset(groups, op, &row)) {
            count = index; /* An ACL has changed since they were counted. */
            break;
        }
        if (!is_listing) {
            row = (struct wire_group_offset){.topic = args->offsets[index].topic,
                                             .partition = args->offsets[index].partition};
            row.offset = offsets_find(groups->offsets, op->group, &row) ? row.offset : -1;
        }
        if (op->requires_stable && offsets_is_pending(groups->offsets, op->group, &row)) {
            row.offset = GROUP_OFFSET_UNSTABLE;
        }
        rows[index] = row;
        rows[index].metadata = region_copy(&op->op.results, row.metadata);
    }
    op->has_unknown_topic = has_unknown_topic(groups, op->group);
    op->result.offsets_response.offsets = rows;
    op->result.offsets_response.offset_count = rows ? count : 0;
    op_complete(groups->hosted->broker, &op->op, STATUS_OK);
    return true;
}

/* -- Listing, describing and deleting -- */

static struct wire_group_row summarize(const struct groups *groups, struct bytes name)
{
    const struct group *group = coordinator_find(groups->coordinator, name);
    struct bytes record;
    struct group_record_head head = {0};

    if (group) {
        const struct group_view view = group_get_description(group);
        return (struct wire_group_row){name, view.type, (uint8_t)view.state, view.member_count};
    }
    if (offsets_members(groups->offsets, name, &record) &&
        group_record_head(record, &head, NULL) == PYR_OK) {
        /* The group is not loaded in the coordinator, so use its stored record. Its member count is
         * normally 0, because groups with members are always loaded unless memory ran out. */
        return (struct wire_group_row){name, head.type, (uint8_t)head.state, head.members};
    }
    return (struct wire_group_row){.group = name};
}

/* Advance @name to the next group that the client of @op may describe. As in Kafka, a user who
 * may describe the cluster may list all groups. */
static bool next_visible_group(const struct groups *groups, const struct op *op, struct bytes *name)
{
    struct broker_shard *broker = groups->hosted->broker;
    bool sees_all =
        session_may(op->session, broker, (struct acl_action){ACL_DESCRIBE, ACL_CLUSTER, {0}});

    while (offsets_group_next(groups->offsets, name)) {
        if (sees_all ||
            session_may(op->session, broker, (struct acl_action){ACL_DESCRIBE, ACL_GROUP, *name})) {
            return true;
        }
    }
    return false;
}

bool groups_list(struct groups *groups, struct group_op *op)
{
    struct wire_group_list_response *page = &op->result.group_list_response;
    struct region *results = &op->op.results;
    struct bytes name = op->args.group_list.after;
    uint32_t count = 0;

    while (count < WIRE_GROUPS_MAX && next_visible_group(groups, &op->op, &name)) {
        count++;
    }
    struct wire_group_row *rows = region_alloc(results, count, sizeof *rows);
    name = op->args.group_list.after;
    while (rows && page->group_count < count && next_visible_group(groups, &op->op, &name)) {
        struct wire_group_row *row = &rows[page->group_count++];
        *row = summarize(groups, name);
        row->group = region_copy(results, row->group);
        row->type = region_copy(results, row->type);
    }
    page->groups = rows;
    page->has_more = page->group_count == WIRE_GROUPS_MAX;
    op_complete(groups->hosted->broker, &op->op, STATUS_OK);
    return true;
}

bool groups_describe(struct groups *groups, struct group_op *op)
{
    const struct group *group = coordinator_find(groups->coordinator, op->group);
    struct group_record_head head = {0};
    struct bytes record;

    if (group) {
        copy_view(op, group);
        copy_members(op, group);
    } else if (offsets_members(groups->offsets, op->group, &record) &&
               group_record_head(record, &head, NULL) == PYR_OK) {
        op->view.generation = head.generation;
        op->view.type = region_copy(&op->op.results, head.type);
    } else if (!offsets_has_group(groups->offsets, op->group)) {
        op->wait.result = GROUP_NOT_FOUND;
    }
    group_respond(groups, op);
    return true;
}

bool groups_delete(struct groups *groups, struct group_op *op)
{
    struct hosted_partition *hosted = groups->hosted;
    struct io *io = hosted->broker->io;
    const struct group *group = coordinator_find(groups->coordinator, op->group);
    const struct group_view view = group ? group_get_description(group) : (struct group_view){0};

    if (view.is_saving && view.member_count == 0) {
        /* Retry later: the last member just left, and the group's record is being written. */
        return false;
    }
    if (view.member_count > 0) {
        op->wait.result = GROUP_NOT_EMPTY;
        group_respond(groups, op);
        return true;
    }
    struct pyr_error error;
    struct offsets_batch batch = {0};
    uint8_t *memory = io_alloc_raw(io, OFFSETS_BATCH_BYTES_MAX, 1);
    if (!memory) {
        op_complete(hosted->broker, &op->op, STATUS_NO_MEMORY);
        return true;
    }
    enum pyr_err err =
        offsets_delete_group(groups->offsets, op->group, partition_now_ms(hosted->partition),
                             (struct bytes_mut){memory, OFFSETS_BATCH_BYTES_MAX}, &batch, &error);
    bool is_handled = true;
    op->wait.result = batch.batch.count > 0 ? GROUP_OK : GROUP_NOT_FOUND;
    if (err != PYR_OK) {
        op_fail(hosted->broker, &op->op, &error, (struct node_id){0});
    } else if (batch.batch.count == 0) {
        group_respond(groups, op);
    } else {
        is_handled = append_for(groups, op, &batch);
    }
    io_free(io, memory);
    return is_handled;
}

/* -- Members and commits -- */

void group_load(struct groups *groups, struct bytes name, uint32_t owner)
{
    struct bytes record;
    struct pyr_error error;

    if (offsets_members(groups->offsets, name, &record) &&
        coordinator_load(groups->coordinator, name, record, owner, groups->hosted->broker->now_ns,
                         &error) != PYR_OK) {
        broker_log(groups->hosted->broker, "group_lost", "%s", error.message);
    }
}

static struct group_caller caller_of(const struct groups *groups, const struct group_op *op)
{
    return (struct group_caller){.group = op->group,
                                 .member = op->member,
                                 .instance = op->instance,
                                 .generation = op->generation,
                                 .type = op->type,
                                 .protocol = op->protocol,
                                 .is_transactional = op->txn.id.count > 0,
                                 .now_ns = groups->hosted->broker->now_ns};
}

/* Return at most @bytes_max bytes of @text, without splitting a UTF-8 character. */
static struct bytes shorten(struct bytes text, size_t bytes_max)
{
    enum { CONTINUATION_MASK = 0xc0, CONTINUATION = 0x80 };

    size_t count = MIN(text.count, bytes_max);
    while (count > 0 && count < text.count &&
           (text.data[count] & CONTINUATION_MASK) == CONTINUATION) {
        count--;
    }
    return (struct bytes){text.data, count};
}

/* Give @op a member id in Kafka's form: the instance id or client id, and a random UUID. */
static void generate_member_id(struct group_op *op, struct prng *prng)
{
    enum { UUID_BYTES = 37 }; /* A dash and the 36 characters of a UUID. */

    struct bytes name = shorten(op->instance.count > 0 ? op->instance : op->args.group_join.client,
                                GROUP_ID_BYTES_MAX - UUID_BYTES);
    char id[GROUP_ID_BYTES_MAX + 1];
    char hex[UUID_BYTES];
    uint64_t high = prng_next(prng);

    (void)snprintf(hex, sizeof hex, "%016" PRIx64 "%016" PRIx64, high, prng_next(prng));
    (void)snprintf(id, sizeof id, "%.*s-%.8s-%.4s-%.4s-%.4s-%.12s", (int)name.count,
                   name.count > 0 ? (const char *)name.data : "", hex, hex + 8, hex + 12, hex + 16,
                   hex + 20);
    op->member = region_copy(&op->op.results, bytes_of_text(id));
}

static bool handle_join(struct groups *groups, struct group_op *op)
{
    const struct wire_group_join *args = &op->args.group_join;

    if (args->is_new && op->member.count == 0) {
        generate_member_id(op, &groups->hosted->broker->prng);
    }
    const struct group_commit commit = commit_of(groups, op);
    const struct group_join_request joining = {
        .owner = commit.owner,
        .caller = caller_of(groups, op),
        .is_new = args->is_new,
        .only_reserves_id = op->only_reserves_id,
        .client = shorten(args->client, GROUP_ID_BYTES_MAX),
        .host = shorten(session_host(op->op.session), GROUP_ID_BYTES_MAX),
        .session_ms = args->session_ms,
        .rebalance_ms = args->rebalance_ms,
        .type = args->type,
        .protocols = args->protocols,
        .protocol_count = args->protocol_count};

    if (args->is_new && !offsets_has_group(groups->offsets, op->group) &&
        offsets_check_space(groups->offsets, &commit, 0, NULL) != PYR_OK) {
        op->wait.result = GROUP_FULL;
        return true;
    }
    group_load(groups, op->group, commit.owner); /* GRP-3 */
    return coordinator_join(groups->coordinator, &joining, &op->wait);
}

bool groups_serve_member(struct groups *groups, struct group_op *op)
{
    const struct group_caller caller = caller_of(groups, op);
    bool is_handled = false;

    if (op->op.kind == OP_GROUP_JOIN) {
        is_handled = handle_join(groups, op);
    } else if (op->op.kind == OP_GROUP_SYNC) {
        is_handled = coordinator_sync(groups->coordinator, &caller, op->args.group_sync.shares,
                                      op->args.group_sync.share_count, &op->wait);
    } else if (op->op.kind == OP_GROUP_LEAVE) {
        is_handled = coordinator_leave(groups->coordinator, &caller, &op->wait);
    } else {
        is_handled = coordinator_heartbeat(groups->coordinator, &caller, &op->wait);
    }
    if (is_handled && op->wait.result == GROUP_PENDING) {
        bool is_unlimited = op->waits_for_rebalance && !op->op.is_canceled;
        op->op.deadline_ns = is_unlimited ? UINT64_MAX : op_timeout_ns(&op->op);
        groups_wait(groups, op);
    } else if (is_handled) {
        group_respond(groups, op);
    }
    return is_handled;
}

/* Commit the offsets of @op whose partitions exist. The ACLs are checked again, because a topic may
 * have been unknown when the request was authorized. */
static bool commit_existing(struct groups *groups, struct group_op *op)
{
    const struct wire_offsets *args = &op->args.offsets;
    struct broker_shard *broker = groups->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    const struct view_topic *allowed = NULL;
    struct wire_group_offset *rows = io_alloc_raw(
        broker->io, (args->offset_count + 1) * sizeof *rows, _Alignof(struct wire_group_offset));
    uint32_t count = 0;
    bool is_handled = true;

    op->skipped = NULL;
    for (uint32_t index = 0; rows && index < args->offset_count; index++) {
        const struct wire_group_offset *row = &args->offsets[index];
        const struct view_topic *topic = view_topic_by_id(view, &row->topic);
        if (view_partition(topic, row->partition) &&
            (topic == allowed ||
             session_may(op->op.session, broker,
                         (struct acl_action){ACL_READ, ACL_TOPIC, topic->name}))) {
            allowed = topic;
            rows[count++] = *row;
        } else if (row->partition < 0) {
            rows[count++] = *row; /* This makes the whole commit invalid. */
        } else {
            op->skipped = row;
        }
    }
    if (!rows) {
        op_complete(broker, &op->op, STATUS_NO_MEMORY);
    } else if (op->skipped && (!view_is_ready(view) || !view->is_current ||
                               view->applied_end < view->received_end)) {
        op_fail_as(broker, &op->op, STATUS_BUSY,
                   "the coordinator does not know a partition of the commit, but it has not caught "
                   "up with the controller; retry");
    } else {
        is_handled = write_offsets(groups, op, rows, count);
    }
    io_free(broker->io, rows);
    return is_handled;
}

bool groups_commit_offsets(struct groups *groups, struct group_op *op)
{
    const struct group_caller caller = caller_of(groups, op);

    if (!coordinator_validate_commit(groups->coordinator, &caller, &op->wait)) {
        return false;
    }
    op->group_exists = coordinator_find(groups->coordinator, op->group) ||
                       offsets_has_group(groups->offsets, op->group);
    if (op->wait.result != GROUP_OK) {
        group_respond(groups, op);
        return true;
    }
    return commit_existing(groups, op);
}

/* Check the name of the group of @op. Clients could neither find nor delete a group that was
 * created in the wrong partition. */
static enum pyr_err check_group(const struct group_op *op, struct pyr_error *reterr)
{
    TRY(offsets_group_check(op->group, reterr));
    if (op->op.kind != OP_OFFSETS_COMMIT && op->op.kind != OP_GROUP_JOIN) {
        return PYR_OK;
    }
    int32_t wanted = offsets_partition(op->group, OFFSETS_PARTITIONS);
    int32_t number = 0;
    (void)cluster_log_topic(&op->op.log, &number);
    if (number != wanted) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the group belongs to partition %" PRId32 " of " OFFSETS_TOPIC
                       ", not %" PRId32,
                       wanted, number);
    }
    return PYR_OK;
}

bool group_process(struct groups *groups, struct group_op *op)
{
    struct pyr_error error;

    if (op->op.kind != OP_GROUP_LIST && check_group(op, &error) != PYR_OK) {
        op_fail(groups->hosted->broker, &op->op, &error, (struct node_id){0});
        return true;
    }
    return op_rules_of(&op->op)->process(groups, op);
}
