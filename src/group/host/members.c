/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts the members of KIP-848 consumer groups and share groups (group/membership.h): loads and
 * saves them, and resolves their subscriptions against the cluster's topics and the client's ACLs.
 */
#include "base/mutant.h"
#include "base/time_units.h"
#include "group/group_limits.h"
#include "group/host/coordinator.h"
#include "group/mixed.h"
#include "group/topic_regex.h"
#include "kv/entry.h"
#include "node/service/settings.h"
#include "node/shard/metadata_view.h"

/* -- Loading -- */

static uint32_t session_ms_of(const struct group_config *config, enum group_kind kind)
{
    return (uint32_t)(kind == GROUP_KIND_SHARE ? config->share_session_ms
                                               : config->consumer_session_ms);
}

static bool forbids_downgrade(const struct group_config *config)
{
    return config->migration_policy == MIGRATION_UPGRADE ||
           config->migration_policy == MIGRATION_DISABLED;
}

/* Copy the settings that are now in effect to @group and @request. */
static void apply_settings(struct broker_shard *broker,
                           struct membership *group,
                           struct member_request *request)
{
    const struct group_config config = service_group_config(broker, group->name);
    bool is_share = group->kind == GROUP_KIND_SHARE;

    group->forbids_downgrade = forbids_downgrade(&config);
    request->session_ms = session_ms_of(&config, group->kind);
    request->interval_ms =
        (uint32_t)(is_share ? config.share_heartbeat_ms : config.consumer_heartbeat_ms);
    request->bounds = is_share ? config.share : config.consumer;
    request->now_ns = broker->now_ns;
}

static struct membership *load_group(struct groups *groups,
                                     const struct group_commit *commit,
                                     enum group_kind kind)
{
    struct broker_shard *broker = groups->hosted->broker;
    const struct group_config config = service_group_config(broker, commit->group);
    ASSERT(kind != GROUP_KIND_CLASSIC);
    ASSERT(!membership_find(&groups->memberships, commit->group));
    /* A record before the barrier may delete the group or change its kind. */
    ASSERT(offsets_end(groups->offsets) >= groups->barrier_end);

    struct membership *group = membership_load(&groups->memberships, groups->offsets, commit, kind,
                                               session_ms_of(&config, kind), broker->now_ns);
    if (group) {
        group->forbids_downgrade = forbids_downgrade(&config);
    }
    return group;
}

bool members_load(struct groups *groups, struct bytes name)
{
    const struct group_record_head head = offsets_group_head(groups->offsets, name);
    const struct membership *group = membership_find(&groups->memberships, name);

    if (group) {
        return !group->is_downgrading;
    }
    if (head.kind == GROUP_KIND_CLASSIC || head.members == 0) {
        return true;
    }
    /* The session timeout may be in the group's configuration. */
    if (offsets_end(groups->offsets) < groups->barrier_end ||
        !view_is_ready(service_metadata(groups->hosted->broker))) {
        return false;
    }
    const struct group_commit commit = {.group = name,
                                        .owner = offsets_owner(groups->offsets, name)};
    return load_group(groups, &commit, head.kind) != nullptr;
}

/* -- Saving -- */

static void save_group(struct groups *groups, struct membership *group)
{
    struct hosted_partition *hosted = groups->hosted;
    struct region scratch = {.io = hosted->broker->io, .bytes_max = SIZE_MAX};
    struct replica_response response;
    ASSERT(group->is_dirty);

    if (group->is_downgrading && !members_knows_topics(groups, group)) {
        return;
    }
    const struct bytes classic_record =
        group->is_downgrading ? members_downgrade(groups, group, &scratch) : (struct bytes){0};
    struct bytes_mut memory = {.count = group->bytes + classic_record.count};
    memory.data = scratch.has_failed ? nullptr : io_alloc_raw(hosted->broker->io, memory.count, 1);
    if (memory.data) {
        struct bytes_mut batch = membership_build_batch(
            group, classic_record, partition_now_ms(hosted->partition), memory);
        if (hosted_append(hosted, batch, -1, &response, nullptr) == PYR_OK) {
            ASSERT(response.proposal.offset_end > group->saved_end);
            membership_appended(group, response.proposal.offset_end);
        }
    }
    io_free(hosted->broker->io, memory.data);
    region_clear(&scratch);
}

/* Return whether @op is the join that has downgraded its group without a rebalance. */
static bool has_become_leader(const struct groups *groups, const struct group_op *op)
{
    const struct group *classic =
        op->op.kind == OP_GROUP_JOIN ? coordinator_find(groups->coordinator, op->group) : nullptr;

    return classic && group_get_description(classic).state == GROUP_STATE_STABLE &&
           bytes_equal(group_get_description(classic).leader, op->member);
}

/* Respond to @op if the state that it has seen is committed (MBR-2), or else keep it in
 * `saving`. */
static void respond_when_saved(struct groups *groups, struct group_op *op)
{
    struct broker_shard *broker = groups->hosted->broker;
    struct membership *group = membership_find(&groups->memberships, op->group);

    if (group && !group->is_dirty && offsets_end(groups->offsets) >= group->saved_end) {
        membership_note_stored(group);
    }
    if (!op->is_appended) {
        op->is_appended = !group || !group->is_dirty;
        op->saved_end = group ? group->saved_end : 0;
    }
    bool is_saved = op->is_appended && offsets_end(groups->offsets) >= op->saved_end;
    if (is_saved && has_become_leader(groups, op)) {
        group_respond_classic(groups, op);
    } else if (is_saved || MUTANT(member_responds_early)) {
        group_respond(groups, op);
    } else if (op->op.deadline_ns > broker->now_ns) {
        queue_push(&groups->saving, &op->op);
    } else {
        op_fail_as(broker, &op->op, STATUS_TIMEOUT,
                   "timed out writing the group's members to " OFFSETS_TOPIC "; retry");
    }
}

bool members_finish(struct groups *groups, struct group_op *op, enum group_result result)
{
    if (result == GROUP_PENDING) {
        op_complete(groups->hosted->broker, &op->op, STATUS_NO_MEMORY);
        return true;
    }
    ASSERT(!op->is_appended);
    op->wait.result = result;
    respond_when_saved(groups, op);
    return true;
}

/* Unload @group, whose last batch is applied, and load the classic group that may replace it. */
static void unload_saved(struct groups *groups, struct membership *group)
{
    if (group->is_downgrading) {
        group_load(groups, group->name, group->owner);
    }
    membership_unload(group);
}

bool members_step(struct groups *groups)
{
    struct op_queue queue = groups->saving;

    hosted_wake_at(groups->hosted,
                   memberships_expire(&groups->memberships, groups->hosted->broker->now_ns));
    LIST_FOREACH (node, &groups->memberships.active) {
        struct membership *group = container_of(node, struct membership, active);
        /* An empty group is always saved, because its deletion may be waiting for that. */
        if (group->is_dirty && (!groups->holds_members || group->member_count == 0)) {
            save_group(groups, group);
        } else if (!group->is_dirty && offsets_end(groups->offsets) >= group->saved_end) {
            unload_saved(groups, group);
        }
    }
    groups->saving = (struct op_queue){0};
    while (queue.first) {
        respond_when_saved(groups, (struct group_op *)queue_pop(&queue));
    }
    return groups->saving.first || !list_is_empty(&groups->memberships.active);
}

/* -- Resolving subscriptions -- */

/* The topics that a regular expression matches, of those that a member may describe. A group keeps
 * its latest scan, so members with the same expression and the same rights share the work. The
 * expression and the ids follow. */
struct topic_scan {
    char rights[SESSION_NAME_BYTES]; /* See session_name_rights. */
    int64_t metadata_end;            /* Where the metadata log ended when the scan started. */
    uint64_t used_ns;
    size_t regex_bytes;
    size_t id_count;
    bool is_running;
    size_t cursor_bytes;
    uint8_t cursor[TOPIC_NAME_BYTES_MAX]; /* The last name that was matched. */
};

static struct topic_scan *scan_of(const struct membership *group)
{
    return (void *)group->scan.data;
}

static struct topic_id *scan_ids(struct topic_scan *scan)
{
    return (struct topic_id *)((uint8_t *)(scan + 1) + scan->regex_bytes);
}

static enum pyr_err grow_scan(struct membership *group, size_t bytes, struct pyr_error *reterr)
{
    return membership_grow_scan(group, sizeof(struct topic_scan) + bytes)
               ? PYR_OK
               : err_set(reterr, PYR_ERR_NO_MEMORY,
                         "the coordinator has no memory for the topics that match the regular "
                         "expression");
}

/* Return the index of the first topic whose name follows @name. */
static uint32_t topic_after(const struct metadata_view *view, struct bytes name)
{
    uint32_t low = 0;

    for (uint32_t high = view->topic_count; low < high;) {
        uint32_t middle = low + ((high - low) / 2);
        if (kv_compare(view->topics[middle]->name, name) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* What resolve() works on. */
struct resolution {
    struct broker_shard *broker;
    struct membership *group;
    const struct op *op;
    struct member_request *request;
    struct member_record wanted;
    bool is_new_member;
    int64_t resolved_end; /* As in struct membership_member. */
    struct region scratch;
    struct topic_scan *scan; /* The complete scan for `wanted.regex`, or NULL. */
};

static bool may_describe(const struct resolution *work, const struct view_topic *topic)
{
    return session_may(work->op->session, work->broker,
                       (struct acl_action){ACL_DESCRIBE, ACL_TOPIC, topic->name});
}

static enum pyr_err continue_scan(const struct resolution *work,
                                  struct topic_regex *regex,
                                  struct pyr_error *reterr)
{
    struct broker_shard *broker = work->broker;
    struct membership *group = work->group;
    const struct metadata_view *view = service_metadata(broker);
    struct topic_scan *scan = scan_of(group);
    uint32_t index = topic_after(view, (struct bytes){scan->cursor, scan->cursor_bytes});
    uint64_t end_ns = io_now_mono_ns(broker->io) + REGEX_SLICE_NS;

    for (; index < view->topic_count && io_now_mono_ns(broker->io) < end_ns; index++) {
        const struct view_topic *topic = view->topics[index];
        bool matches = false;
        const struct bytes name = view_kafka_name(topic->name);
        if (may_describe(work, topic)) { /* The time that a match takes would reveal the name. */
            TRY(topic_regex_match(regex, name, &matches, reterr));
        }
        if (matches && !cluster_topic_has_coordinators(name)) {
            TRY(grow_scan(group, scan->regex_bytes + ((scan->id_count + 1) * TOPIC_ID_BYTES),
                          reterr));
            scan = scan_of(group);
            scan_ids(scan)[scan->id_count++] = topic->topic.id;
        }
        memcpy(scan->cursor, topic->name.data, topic->name.count);
        scan->cursor_bytes = topic->name.count;
    }
    scan->is_running = index < view->topic_count;
    scan->used_ns = broker->now_ns;
    return PYR_OK;
}

static enum pyr_err match_regex(struct resolution *work, struct pyr_error *reterr)
{
    const struct bytes pattern = work->wanted.regex;
    int64_t metadata_end = service_metadata(work->broker)->applied_end;
    struct topic_regex *regex = nullptr;
    char rights[SESSION_NAME_BYTES] = "";
    struct strbuf text = strbuf_of(rights, sizeof rights);

    session_name_rights(work->op->session, work->broker, &text);
    TRY(topic_regex_compile(pattern, &work->scratch, &regex, reterr));
    TRY(grow_scan(work->group, pattern.count, reterr));
    struct topic_scan *scan = scan_of(work->group);
    bool is_same =
        strcmp(rights, scan->rights) == 0 &&
        bytes_equal(pattern, (struct bytes){(const uint8_t *)(scan + 1), scan->regex_bytes});
    if (!is_same && work->is_new_member) {
        return PYR_OK; /* As in Kafka, a join does not wait for a new expression to be matched. */
    }
    if (!is_same && scan->is_running && scan->used_ns + NS_PER_S > work->broker->now_ns) {
        return PYR_OK; /* Another member's scan must finish first. */
    }
    if (!is_same || (!scan->is_running && (scan->metadata_end <= work->resolved_end ||
                                           scan->metadata_end < work->wanted.metadata_end))) {
        *scan = (struct topic_scan){.metadata_end = metadata_end,
                                    .regex_bytes = pattern.count,
                                    .is_running = true};
        memcpy(scan->rights, rights, sizeof rights);
        memcpy(scan + 1, pattern.data, pattern.count);
    }
    if (scan->is_running) {
        TRY(continue_scan(work, regex, reterr));
    }
    work->scan = scan_of(work->group)->is_running ? nullptr : scan_of(work->group);
    return PYR_OK;
}

/* Add the topics of the member's subscription to the request, unless they are not known yet. A
 * new member has nothing to lose, so it starts with the topics that it names. */
static enum pyr_err resolve(struct resolution *work, struct pyr_error *reterr)
{
    const struct metadata_view *view = service_metadata(work->broker);
    bool has_regex = work->wanted.regex.count > 0;

    if (has_regex) {
        TRY(match_regex(work, reterr));
    }
    int64_t end = work->scan ? work->scan->metadata_end : view->applied_end;
    bool is_partial = has_regex && !work->scan;
    /* Metadata that is older than the previous coordinator's would take topics away. */
    if ((is_partial && !work->is_new_member) || end < work->wanted.metadata_end) {
        return PYR_OK;
    }
    size_t id_count = work->scan ? work->scan->id_count : 0;
    struct bytes names = work->wanted.names;
    struct bytes name = {0};
    struct member_partition *topics =
        region_alloc(&work->scratch, id_count + (names.count / sizeof(uint32_t)), sizeof *topics);
    size_t count = 0;
    if (!topics) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory resolving a subscription");
    }
    for (size_t index = 0; index < id_count || member_name_next(&names, &name); index++) {
        const struct view_topic *topic = index < id_count
                                             ? view_topic_by_id(view, &scan_ids(work->scan)[index])
                                             : view_topic_by_name(view, name);
        if (view_partition(topic, 0) && may_describe(work, topic)) {
            topics[count++] =
                member_partition_of(&topic->topic.id, (uint32_t)topic->topic.partition_count - 1);
        }
    }
    work->request->given.topics = member_set_sort(topics, count);
    work->request->given.metadata_end = is_partial ? 0 : end;
    return PYR_OK;
}

/* -- Heartbeats -- */

/* Each heartbeat repeats the warning while its cause lasts. The next is due in @interval_ms. */
static void warn_ignored(struct broker_shard *broker,
                         struct membership *group,
                         const char *reason,
                         uint64_t interval_ms)
{
    struct pyr_error warning;

    err_fill(&warning, PYR_ERR_TOO_LARGE, "Group '%.*s': %s.", (int)MIN(group->name.count, 64),
             (const char *)group->name.data, reason);
    health_warn(broker, "group_topics_ignored", warning.message,
                broker->now_ns + (interval_ms * NS_PER_MS));
    if (group->logged_end != service_metadata(broker)->applied_end) {
        group->logged_end = service_metadata(broker)->applied_end;
        broker_log_warning(broker, "group_topics_ignored",
                           "group '%.*s' is not assigned new topics or partitions: %s",
                           (int)group->name.count, (const char *)group->name.data, reason);
    }
}

static enum group_result apply_request(struct membership *group,
                                       struct membership_member *member,
                                       const struct member_request *request,
                                       struct member_response *ret_response)
{
    return request->call == MEMBER_HEARTBEAT
               ? membership_heartbeat(group, member, request, ret_response)
               : mixed_serve(group, member, request, ret_response);
}

enum group_result members_serve(struct groups *groups,
                                struct membership *group,
                                struct membership_member *member,
                                struct op *op,
                                struct member_request *request,
                                struct member_response *ret_response)
{
    struct broker_shard *broker = groups->hosted->broker;
    int64_t metadata_end = service_metadata(broker)->applied_end;
    enum group_result result = GROUP_OK;
    struct resolution work = {.broker = broker,
                              .group = group,
                              .op = op,
                              .request = request,
                              .wanted = membership_merge(member, request),
                              .is_new_member = !member,
                              .resolved_end = -1,
                              .scratch = {.io = broker->io, .bytes_max = OP_RESULTS_BYTES_MAX}};
    bool is_routine = member && request->given.epoch > 0 &&
                      bytes_equal(work.wanted.names, member->record.names) &&
                      bytes_equal(work.wanted.regex, member->record.regex);
    work.resolved_end = is_routine ? member->resolved_end : -1;
    bool is_stale = request->given.epoch >= 0 && work.resolved_end != metadata_end;
    struct pyr_error error;
    enum pyr_err err = is_stale ? resolve(&work, &error) : PYR_OK;

    apply_settings(broker, group, request);
    if (err == PYR_OK) {
        result = apply_request(group, member, request, ret_response);
    } else {
        result = err == PYR_ERR_INVALID ? GROUP_INVALID_REGEX : GROUP_PENDING;
    }
    /* Clients stop after these errors, and a change of the cluster's topics must not cause that. */
    if (is_routine && is_stale &&
        (err != PYR_OK || result == GROUP_FULL || result == GROUP_NO_SPACE)) {
        enum status status = result == GROUP_FULL ? STATUS_GROUP_FULL : STATUS_GROUP_NO_SPACE;
        warn_ignored(broker, group, err != PYR_OK ? error.message : status_text(status),
                     request->interval_ms);
        request->given.topics = (struct bytes){0};
        is_stale = false;
        result = apply_request(group, member, request, ret_response);
    } else if (err != PYR_OK) {
        op_set_message(op, error.message);
    }
    ret_response->assigned = region_copy(&op->results, ret_response->assigned);
    if (is_stale && request->given.metadata_end != metadata_end) {
        ret_response->interval_ms =
            MIN(ret_response->interval_ms, membership_hurried_ms(group, request));
    }
    region_clear(&work.scratch);
    return result;
}

static enum group_result serve_heartbeat(struct groups *groups,
                                         struct membership *group,
                                         struct member_heartbeat_op *op)
{
    struct membership_member *member = nullptr;
    enum group_result result = membership_identify(group, &op->request, &member);

    return result != GROUP_OK
               ? result
               : members_serve(groups, group, member, &op->base.op, &op->request, &op->response);
}

/* Serve the join @op in a classic group that has members. The group stays as it is unless the join
 * succeeds. */
static bool serve_upgrade(struct groups *groups, struct member_heartbeat_op *op)
{
    struct group_op *base = &op->base;
    const struct group_commit commit = groups_commit_of(groups, base);
    const struct metadata_view *view = service_metadata(groups->hosted->broker);

    /* A partition of a topic that this node does not know yet would seem to have no holder. */
    if (!view->is_current || view->applied_end < view->received_end) {
        return false;
    }
    group_load(groups, base->group, offsets_owner(groups->offsets, base->group));
    const struct group *classic = coordinator_find(groups->coordinator, base->group);
    struct membership *group = classic ? load_group(groups, &commit, op->kind) : nullptr;
    if (!group) {
        return members_finish(groups, base, GROUP_PENDING);
    }
    enum group_result result = members_upgrade(groups, classic, group, &base->op);
    if (result == GROUP_OK) {
        result = serve_heartbeat(groups, group, op);
    }
    if (result == GROUP_OK) {
        coordinator_hand_over(groups->coordinator, base->group);
    } else {
        membership_unload(group);
    }
    return members_finish(groups, base, result);
}

/* Serve a heartbeat for a group that is not loaded, and so has no members of this protocol. */
static bool serve_first(struct groups *groups, struct member_heartbeat_op *op)
{
    struct group_op *base = &op->base;
    const struct group_presence presence = groups_presence(groups, base->group);
    const struct group_commit commit = groups_commit_of(groups, base);
    int64_t applied_end = offsets_end(groups->offsets);

    if (op->request.given.epoch != MEMBER_EPOCH_JOIN) {
        /* The group may have been downgraded after it removed the sender, or have been lost in a
         * forced election. The sender must join again; Kafka's GROUP_ID_NOT_FOUND would stop it. */
        bool is_forgotten = !presence.exists && op->request.given.epoch > MEMBER_EPOCH_JOIN;
        bool may_join = presence.kind == op->kind || presence.member_count > 0 || is_forgotten;
        return members_finish(groups, base, may_join ? GROUP_UNKNOWN_MEMBER : GROUP_NOT_FOUND);
    }
    if (!presence.exists && op->kind == GROUP_KIND_SHARE && applied_end < groups->growth_end) {
        groups->holds_commits = true; /* A commit in flight may create a classic group. */
        return false;
    }
    if (presence.is_saving || applied_end < groups->barrier_end) {
        return false;
    }
    if (presence.member_count > 0) {
        return serve_upgrade(groups, op);
    }
    if (!coordinator_unload(groups->coordinator, base->group)) {
        return false;
    }
    struct membership *group = load_group(groups, &commit, op->kind);
    return members_finish(groups, base, group ? serve_heartbeat(groups, group, op) : GROUP_PENDING);
}

bool members_heartbeat(struct groups *groups, struct group_op *op)
{
    struct member_heartbeat_op *heartbeat = (struct member_heartbeat_op *)op;
    struct member_request *request = &heartbeat->request;
    struct broker_shard *broker = groups->hosted->broker;
    const struct group_presence presence = groups_presence(groups, op->group);
    struct membership *group = membership_find(&groups->memberships, op->group);

    /* An empty group is about to be unloaded. Until then, it may be deleted or change its kind. */
    if (!view_is_ready(service_metadata(broker)) || (group && group->member_count == 0)) {
        return false;
    }
    if (presence.exists &&
        (presence.kind == GROUP_KIND_SHARE) != (heartbeat->kind == GROUP_KIND_SHARE)) {
        op->op.message = GROUP_ID_TAKEN;
        return members_finish(groups, op, GROUP_WRONG_KIND);
    }
    request->given.client = group_shorten(request->given.client, GROUP_ID_BYTES_MAX);
    request->given.host = group_shorten(session_host(op->op.session), GROUP_ID_BYTES_MAX);
    if (op->member.count == 0) {
        op->args.group_join.client = request->given.client;
        group_generate_member_id(op, &broker->prng);
    }
    request->id = op->member;
    request->account = op->op.account;
    request->owns_group = groups_is_owner(groups, op);
    if (op->op.results.has_failed) {
        return members_finish(groups, op, GROUP_PENDING);
    }
    return group ? members_finish(groups, op, serve_heartbeat(groups, group, heartbeat))
                 : serve_first(groups, heartbeat);
}

bool members_evict(struct groups *groups, struct membership *group, struct group_op *op)
{
    struct membership_member *member = membership_member(group, op->member, op->instance);

    if (!member || (op->member.count > 0 && !bytes_equal(member->id, op->member))) {
        return members_finish(groups, op, member ? GROUP_FENCED : GROUP_UNKNOWN_MEMBER);
    }
    membership_remove(group, member);
    membership_after_removal(group);
    return members_finish(groups, op, GROUP_OK);
}

/* -- Describing -- */

void members_describe(struct groups *groups, const struct membership *group, struct group_op *op)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);
    struct region *results = &op->op.results;
    struct group_member_view *rows = region_alloc(results, group->member_count, sizeof *rows);

    op->view = membership_view(group);
    op->target_epoch = group->target_epoch;
    op->members = rows;
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        const struct member_record *record = &member->record;
        if (!rows) {
            return;
        }
        struct group_member_view *row = &rows[op->member_count++];
        row->member = region_copy(results, member->id);
        if (op->wants_records) {
            row->metadata = region_copy(results, member->value);
            continue;
        }
        row->instance = region_copy(results, record->instance);
        row->client = region_copy(results, record->client);
        row->host = region_copy(results, record->host);
        row->metadata = members_encode_classic(view, record->topics, true, results);
        struct member_partition *space =
            region_alloc(results, member_held_count(group->kind, record), sizeof *space);
        if (space) {
            const struct bytes held = member_list_held(group->kind, record, space);
            row->assignment = members_encode_classic(view, held, false, results);
        }
    }
}
