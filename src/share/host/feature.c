/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds share groups to the node: their operations, permissions and state.
 */
#include "group/host/coordinator.h"
#include "node/service/settings.h"
#include "share/host/leader.h"

/* -- Permissions -- */

static struct bytes session_group_of(const struct op *op)
{
    return ((const struct share_session_op *)op)->group;
}

/* Check @op, a share fetch or an acknowledgement for @group. A consumer decides which records
 * become dead letters, even by only letting their locks expire, so it writes to that topic. */
static enum status check_share_consumer(const struct op *op,
                                        struct bytes group,
                                        struct acl_action action,
                                        struct pyr_error *reterr)
{
    const struct group_config config = service_group_config(op->origin, group);
    const struct bytes name = group.data ? group : bytes_of_text("");
    enum status status = op_check_acl(op, op_permission(OP_SHARE_SESSION, name), reterr);

    if (status == STATUS_OK) {
        status = op_check_acl(op, action, reterr);
    }
    if (status != STATUS_OK || config.dead_letter_topic[0] == '\0') {
        return status;
    }
    action = (struct acl_action){ACL_WRITE, ACL_TOPIC, bytes_of_text(config.dead_letter_topic)};
    status = session_check(op->session, action, reterr);
    if (status == STATUS_TOPIC_DENIED) { /* The user may not be allowed to see the name. */
        err_fill(reterr, PYR_ERR_DENIED,
                 "permission denied: user '%s' needs an ACL that allows 'write' on the "
                 "group's dead-letter topic",
                 op->session->user);
    }
    return status;
}

static enum status authorize_share_fetch(const struct op *op,
                                         struct acl_action action,
                                         struct pyr_error *reterr)
{
    return check_share_consumer(op, ((const struct share_fetch_op *)op)->group, action, reterr);
}

static enum status authorize_share_ack(const struct op *op,
                                       struct acl_action action,
                                       struct pyr_error *reterr)
{
    return check_share_consumer(op, ((const struct share_ack_op *)op)->group, action, reterr);
}

static enum status authorize_share_stat(const struct op *op,
                                        struct acl_action action,
                                        struct pyr_error *reterr)
{
    const struct bytes group = ((const struct message_op *)op)->args.share_stat.group;
    enum status status = op_check_acl(op, action, reterr);

    action.resource = ACL_GROUP;
    action.name = group.data ? group : bytes_of_text("");
    return status == STATUS_OK ? op_check_acl(op, action, reterr) : status;
}

/* The quota is only charged, because records that were withheld would still count as delivered. */
static void finish_share_fetch(struct op *op)
{
    struct share_fetch_op *share = (struct share_fetch_op *)op;

    if (!op_is_still_allowed(op)) {
        share->acquired_count = 0;
        share->fetch.piece_count = 0;
        share->fetch.bytes = 0;
    }
    session_charge(op->session, QUOTA_FETCH_BYTES, share->fetch.bytes);
}

/* -- Operations -- */

#define ON_OFFSETS .resource_name = group_op_name, .authorize = group_authorize_offsets

static const struct op_handler share_handlers[] = {
    {OP_SHARE_SESSION, .start = share_session_start, .resource_name = session_group_of},
    {OP_SHARE_FETCH, .start_on = share_fetch_start, .cancel = share_fetch_cancel,
     .authorize = authorize_share_fetch, .finish = finish_share_fetch},
    {OP_SHARE_ACK, .start_on = share_ack_start, .authorize = authorize_share_ack},
    {OP_SHARE_DESCRIBE, .start_on = share_describe_start, ON_OFFSETS},
    {OP_SHARE_RESET, .start_on = share_alter_start, ON_OFFSETS},
    {OP_SHARE_DELETE, .start_on = share_alter_start, ON_OFFSETS},
    {OP_SHARE_STATE, .start_on = share_state_start},
    {OP_SHARE_END, .start_on = share_end_start},
    {OP_SHARE_STAT, .start_on = share_stat_start, .authorize = authorize_share_stat},
    {OP_DEAD_LETTER, .start_on = dead_letter_start},
};

/* -- State -- */

static void open_share_shard(struct broker_shard *broker, void *state)
{
    struct share_shard *shard = state;

    kv_map_init(&shard->sessions.map, broker->io, 0, UINT64_MAX);
}

static void close_share_shard(struct broker_shard *, void *state)
{
    struct share_shard *shard = state;
    ASSERT(shard->copying.holder_count == 0);

    share_sessions_clear(&shard->sessions);
}

/* A partition that stores groups needs the state at once. Any other gets it with its first
 * group. */
static enum pyr_err open_shares(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (groups_of(hosted) && !feature_create_state(hosted, &share_feature, reterr)) {
        return PYR_ERR_NO_MEMORY;
    }
    return PYR_OK;
}

static bool poll_shares(struct hosted_partition *hosted, void *state)
{
    bool needs_poll = share_host_poll(hosted, state);

    return !share_store_poll(hosted, state) || needs_poll;
}

static void report_shares(const struct hosted_partition *,
                          const void *state,
                          struct stats_summary *summary)
{
    const struct partition_shares *shares = state;

    LIST_FOREACH (link, &shares->all) {
        const struct hosted_share *share = container_of(link, struct hosted_share, link);
        summary->share_locked += (uint64_t)share->state.acquired_count;
        summary->dead_letters_pending += (uint64_t)share->state.archiving_count;
        summary->share_full += share->is_loaded && share_partition_is_full(&share->state);
    }
}

const struct feature share_feature = {
    .handlers = share_handlers,
    .handler_count = COUNT_OF(share_handlers),
    .shard_bytes = sizeof(struct share_shard),
    .open_shard = open_share_shard,
    .close_shard = close_share_shard,
    .partition_bytes = sizeof(struct partition_shares),
    .open = open_shares,
    .poll = poll_shares,
    .report = report_shares,
};
