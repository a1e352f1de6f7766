/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Executes requests on consumer groups. Results are copied into the request's struct op, because
 * the group may change before the protocol handler encodes the response.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "group/group_record.h"
#include "group/host/coordinator.h"
#include "node/service/settings.h"
#include "txn/host/partition.h"

static void enqueue(struct hosted_partition *hosted, struct op *op)
{
    coordinator_host_enqueue(hosted, (struct coordinator_host *)groups_of(hosted),
                             &group_coordinator, op);
}

void group_enqueue(struct hosted_partition *hosted, struct op *op, group_process_fn *process)
{
    struct txn_write *txn = &((struct group_op *)op)->txn;

    ((struct group_op *)op)->process = process;
    if (txn->id.count > 0) {
        txn_verify(hosted, op, txn, enqueue);
    } else {
        enqueue(hosted, op);
    }
}

struct membership *groups_find_membership(const struct groups *groups, struct bytes name)
{
    struct membership *group = membership_find(&groups->memberships, name);

    return group && (group->member_count > 0 || group->is_dirty || group->saved_end > 0) ? group
                                                                                         : nullptr;
}

struct group_presence groups_presence(const struct groups *groups, struct bytes name)
{
    const struct group *classic = coordinator_find(groups->coordinator, name);
    const struct membership *group = groups_find_membership(groups, name);

    if (classic) {
        const struct group_view view = group_get_description(classic);
        return (struct group_presence){true, view.is_saving, GROUP_KIND_CLASSIC, view.member_count};
    }
    if (group) {
        bool is_saving = group->is_dirty || group->saved_end > offsets_end(groups->offsets);
        return (struct group_presence){true, is_saving, group->kind, group->member_count};
    }
    const struct group_record_head head = offsets_group_head(groups->offsets, name);
    return (struct group_presence){offsets_has_group(groups->offsets, name), false, head.kind,
                                   head.members};
}

/* -- Results -- */

static enum status status_of_result(enum group_result result)
{
    static_assert(STATUS_GROUP_NO_SPACE - STATUS_GROUP_PENDING == GROUP_NO_SPACE - GROUP_PENDING,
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
        row->protocols = (struct bytes){0};
    }
    op->members = rows;
    op->member_count = op->view.member_count;
}

void group_respond(struct groups *groups, struct group_op *op)
{
    if (op->wait.result == GROUP_OK && op->skipped) {
        struct pyr_error error;
        err_fill(&error, PYR_ERR_NOT_FOUND,
                 "the offset for partition %" PRId32
                 " was not committed, because the coordinator knows no such topic or "
                 "partition; the offsets of existing partitions were committed",
                 op->skipped->partition);
        op_fail(groups->hosted->broker, &op->op, &error, (struct node_id){0});
        return;
    }
    if (op->wait.result == GROUP_NO_SPACE) {
        coordinator_explain_refusal(&op->op, "groups or offsets");
    }
    bool is_canceled =
        op->wait.result == GROUP_PENDING && op->op.is_canceled && op->op.is_long_poll;
    op_complete(groups->hosted->broker, &op->op,
                is_canceled ? STATUS_CANCELED : status_of_result(op->wait.result));
}

void group_respond_classic(struct groups *groups, struct group_op *op)
{
    bool is_ok = op->wait.result == GROUP_OK;

    if (is_ok && op->op.kind == OP_GROUP_JOIN) {
        const struct group *group = coordinator_find(groups->coordinator, op->group);
        ASSERT(group); /* A group with members stays loaded. */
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
    group_respond(groups, op);
}

bool group_refuse(struct groups *groups,
                  struct group_op *op,
                  enum group_result result,
                  const char *message)
{
    op->wait.result = result;
    op->op.message = message;
    group_respond(groups, op);
    return true;
}

/* Return a summary of the group @name from memory or, if it is not loaded, from its record. */
static struct group_view summarize(const struct groups *groups, struct bytes name)
{
    const struct group *group = coordinator_find(groups->coordinator, name);
    const struct membership *membership = groups_find_membership(groups, name);

    ASSERT(!group || !membership); /* A group uses one protocol at a time. */
    if (group || membership) {
        return group ? group_get_description(group) : membership_view(membership);
    }
    const struct group_record_head head = offsets_group_head(groups->offsets, name);
    return (struct group_view){.kind = head.kind,
                               .state = head.state,
                               .generation = head.generation,
                               .type = head.type,
                               .member_count = head.members};
}

/* Advance @name to the next group that the client of @op may describe. As in Kafka, a user who
 * may describe the cluster may list all groups. */
static bool next_visible_group(const struct groups *groups, const struct op *op, struct bytes *name)
{
    struct broker_shard *broker = groups->hosted->broker;
    bool sees_all =
        session_may(op->session, broker, (struct acl_action){ACL_DESCRIBE, ACL_CLUSTER, {0}});

    while (offsets_group_next(groups->offsets, name)) {
        if (sees_all || session_may(op->session, broker, op_permission(OP_GROUP_LIST, *name))) {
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
    struct owner_names names = owner_names_of(&op->op, groups->hosted->broker);
    uint32_t count = 0;

    while (count < WIRE_GROUPS_MAX && next_visible_group(groups, &op->op, &name)) {
        count++;
    }
    struct wire_group_row *rows = region_alloc(results, count, sizeof *rows);
    name = op->args.group_list.after;
    while (rows && page->group_count < count && next_visible_group(groups, &op->op, &name)) {
        struct wire_group_row *row = &rows[page->group_count++];
        const struct group_view view = summarize(groups, name);
        const struct listed_owner owner =
            owner_names_find(&names, offsets_owner(groups->offsets, name));
        *row = (struct wire_group_row){.group = region_copy(results, name),
                                       .type = region_copy(results, view.type),
                                       .state = (uint8_t)view.state,
                                       .members = view.member_count,
                                       .kind = (uint8_t)view.kind,
                                       .account = owner.account,
                                       .owner = owner.label};
    }
    page->groups = rows;
    page->has_more = page->group_count == WIRE_GROUPS_MAX;
    op_complete(groups->hosted->broker, &op->op, STATUS_OK);
    return true;
}

bool groups_describe(struct groups *groups, struct group_op *op)
{
    const struct group *group = coordinator_find(groups->coordinator, op->group);
    const struct membership *membership = groups_find_membership(groups, op->group);

    if (group) {
        copy_view(op, group);
        copy_members(op, group);
    } else if (membership) {
        members_describe(groups, membership, op);
    } else if (offsets_has_group(groups->offsets, op->group)) {
        op->view = summarize(groups, op->group);
        op->view.type = region_copy(&op->op.results, op->view.type);
        op->target_epoch = op->view.generation;
    } else {
        op->wait.result = GROUP_NOT_FOUND;
    }
    group_respond(groups, op);
    return true;
}

bool groups_delete(struct groups *groups, struct group_op *op)
{
    struct hosted_partition *hosted = groups->hosted;
    struct io *io = hosted->broker->io;

    /* Static members do not leave, so a client may wait for exactly their session timeout. */
    coordinator_expire(groups->coordinator, op->group, hosted->broker->now_ns);
    const struct group_presence group = groups_presence(groups, op->group);

    if (group.is_saving && group.member_count == 0) {
        /* Retry later: the last member just left, and the group's record is being written. */
        return false;
    }
    if (group.member_count > 0) {
        return group_refuse(groups, op, GROUP_NOT_EMPTY, nullptr);
    }
    struct pyr_error error;
    struct offsets_batch batch = {0};
    struct bytes_mut memory = groups_alloc_deletion(groups, op->group);
    if (!memory.data) {
        op_complete(hosted->broker, &op->op, STATUS_NO_MEMORY);
        return true;
    }
    enum pyr_err err = offsets_delete_group(
        groups->offsets, op->group, partition_now_ms(hosted->partition), memory, &batch, &error);
    bool is_handled = true;
    op->wait.result = batch.batch.count > 0 ? GROUP_OK : GROUP_NOT_FOUND;
    if (err != PYR_OK) {
        op_fail(hosted->broker, &op->op, &error, (struct node_id){0});
    } else if (batch.batch.count == 0 || op->op.is_dry_run) {
        group_respond(groups, op);
    } else {
        config_expiry_restart(groups, op->group); /* The group may be created again. */
        is_handled = groups_append_for(groups, op, &batch);
    }
    io_free(io, memory.data);
    return is_handled;
}

/* -- Members -- */

void group_load(struct groups *groups, struct bytes name, uint64_t owner)
{
    struct bytes record;
    struct pyr_error error;

    if (offsets_members(groups->offsets, name, &record) &&
        coordinator_load(groups->coordinator, name, record, owner, groups->hosted->broker->now_ns,
                         &error) != PYR_OK) {
        broker_log_warning(groups->hosted->broker, "group_lost", "%s", error.message);
    }
}

bool groups_evict_for_reset(struct groups *groups, const struct group_op *op)
{
    struct membership *membership = groups_find_membership(groups, op->group);

    if (!op->args.offsets.evicts_members || op->op.is_dry_run ||
        groups_presence(groups, op->group).member_count == 0) {
        return false;
    }
    if (membership) {
        LIST_FOREACH (node, &membership->members) {
            membership_remove(membership, container_of(node, struct membership_member, node));
        }
        membership_after_removal(membership);
    } else {
        coordinator_evict_all(groups->coordinator, op->group, groups->hosted->broker->now_ns);
    }
    return true;
}

bool groups_is_owner(const struct groups *groups, const struct group_op *op)
{
    return offsets_owner(groups->offsets, op->group) == op->op.account;
}

struct group_caller group_caller_of(const struct groups *groups, const struct group_op *op)
{
    return (struct group_caller){.group = op->group,
                                 .member = op->member,
                                 .instance = op->instance,
                                 .generation = op->generation,
                                 .type = op->type,
                                 .protocol = op->protocol,
                                 .account = op->op.account,
                                 .owns_group = groups_is_owner(groups, op),
                                 .is_transactional = op->txn.id.count > 0,
                                 .now_ns = groups->hosted->broker->now_ns};
}

struct bytes group_shorten(struct bytes text, size_t bytes_max)
{
    enum { CONTINUATION_MASK = 0xc0, CONTINUATION = 0x80 };

    size_t count = MIN(text.count, bytes_max);
    while (count > 0 && count < text.count &&
           (text.data[count] & CONTINUATION_MASK) == CONTINUATION) {
        count--;
    }
    return (struct bytes){text.data, count};
}

void group_generate_member_id(struct group_op *op, struct prng *prng)
{
    enum { UUID_BYTES = 37 }; /* A dash and the 36 characters of a UUID. */

    struct bytes name =
        group_shorten(op->instance.count > 0 ? op->instance : op->args.group_join.client,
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

/* Return the join @op as a request, after giving a new member its id. */
static struct group_join_request join_request_of(struct groups *groups, struct group_op *op)
{
    const struct wire_group_join *args = &op->args.group_join;
    struct broker_shard *broker = groups->hosted->broker;
    const struct group_config config = service_group_config(broker, op->group);

    if (args->is_new && op->member.count == 0) {
        group_generate_member_id(op, &broker->prng);
    }
    return (struct group_join_request){
        .caller = group_caller_of(groups, op),
        .is_new = args->is_new,
        .only_reserves_id = op->only_reserves_id,
        .client = group_shorten(args->client, GROUP_ID_BYTES_MAX),
        .host = group_shorten(session_host(op->op.session), GROUP_ID_BYTES_MAX),
        .session_ms = args->session_ms,
        .rebalance_ms = args->rebalance_ms,
        .type = args->type,
        .keeps_offsets = args->keeps_offsets,
        .protocols = args->protocols,
        .protocol_count = args->protocol_count,
        .bounds = config.classic,
        .delay_ms = (uint32_t)config.classic_delay_ms};
}

static bool handle_join(struct groups *groups, struct group_op *op)
{
    if (groups_presence(groups, op->group).kind == GROUP_KIND_SHARE) {
        op->wait.result = GROUP_NO_COMMON_PROTOCOL;
        op->op.message = GROUP_ID_TAKEN;
        return true;
    }
    if (membership_find(&groups->memberships, op->group) ||
        offsets_end(groups->offsets) < groups->barrier_end) {
        return false;
    }
    const struct group_join_request joining = join_request_of(groups, op);

    group_load(groups, op->group, joining.caller.account); /* GRP-3 */
    return coordinator_join(groups->coordinator, &joining, &op->wait);
}

bool groups_serve_member(struct groups *groups, struct group_op *op)
{
    const struct group_caller caller = group_caller_of(groups, op);
    struct membership *membership = groups_find_membership(groups, op->group);
    bool is_handled = false;

    if (membership && op->op.kind == OP_GROUP_LEAVE) {
        return members_evict(groups, membership, op);
    }
    if (membership && membership->kind == GROUP_KIND_CONSUMER && membership->member_count > 0) {
        if (op->op.kind != OP_GROUP_JOIN) {
            return members_serve_classic(groups, membership, op);
        }
        const struct group_join_request joining = join_request_of(groups, op);
        return members_join_classic(groups, membership, op, &joining);
    }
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
        bool is_unlimited = op->op.has_no_timeout && !op->op.is_canceled;
        op->op.deadline_ns = is_unlimited ? UINT64_MAX : op_timeout_ns(&op->op);
        groups_wait(groups, op);
    } else if (is_handled) {
        group_respond_classic(groups, op);
    }
    return is_handled;
}

/* Check the name of the group of @op. Clients could neither find nor delete a group that was
 * created in the wrong partition. */
static enum pyr_err check_group(const struct group_op *op, struct pyr_error *reterr)
{
    TRY(group_name_check(op->group, reterr));
    if (op->op.kind != OP_OFFSETS_COMMIT && op->op.kind != OP_GROUP_JOIN &&
        op->op.kind != OP_SHARE_RESET) {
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
    return members_load(groups, op->group) && op->process(groups, op);
}
