/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The APIs about a partition's replicas: AlterPartitionReassignments, ListPartitionReassignments,
 * ElectLeaders, DescribeLogDirs and AlterReplicaLogDirs.
 */
#include <stdlib.h>

#include "node/broker_shard.h"
#include "node/data/disk_space.h"
#include "protocol/kafka/admin.h"

enum {
    ELECTION_PREFERRED = 0,
    ELECTION_UNCLEAN = 1,
    ELECTION_POLL_MS = 20,
    ELECTION_POLLS_PER_REQUEST = 50, /* Resend a leadership transfer every this many polls. */
    ELECTION_WAIT_MS_MAX = 10000,
    CANCEL_POLL_MS = 20,
    CANCEL_WAIT_MS = 3000,
};

/* The topics and partitions that a request is about. */
struct selection {
    const struct kafka_topic_partitions *topics;
    uint32_t count;
};

/* Return the @count @topics of a request, or all partitions of the cluster if @topics is null. */
static struct selection select_partitions(struct kafka_call *call,
                                          const struct kafka_topic_partitions *topics,
                                          uint32_t count)
{
    if (topics) {
        return (struct selection){topics, count};
    }
    const struct metadata_view *view = service_metadata(call->broker);
    struct kafka_topic_partitions *all =
        kafka_alloc_rows(call, KAFKA_STRUCT_topic_partitions, view->topic_count);
    int32_t *numbers = KAFKA_NEW(call, int32_t, TOPIC_PARTITIONS_MAX);
    for (int32_t number = 0; number < TOPIC_PARTITIONS_MAX; number++) {
        numbers[number] = number;
    }
    for (uint32_t index = 0; index < view->topic_count; index++) {
        all[index].name = kafka_copy(call, view_kafka_name(view->topics[index]->name));
        all[index].partition_indexes = numbers;
        all[index].partition_indexes_count = (uint32_t)view->topics[index]->topic.partition_count;
    }
    return (struct selection){all, view->topic_count};
}

/* -- AlterPartitionReassignments -- */

static void on_reassigned(struct kafka_call *, struct op *op, void *ctx)
{
    struct kafka_reassignable_partition_response *row = ctx;

    kafka_report(KAFKA_OUTCOME(row), (const struct topic_op *)op);
}

static void on_resized(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_reassignable_topic_response *topic = ctx;

    for (uint32_t index = 0; index < topic->partitions_count; index++) {
        on_reassigned(call, op, &topic->partitions[index]);
    }
}

/* If @wanted gives every partition of @topic the same new number of replicas, submit that as one
 * change of the replication factor, and return true. */
static bool try_resize(struct kafka_call *call,
                       const struct view_topic *topic,
                       const struct kafka_reassignable_topic *wanted,
                       struct kafka_reassignable_topic_response *response)
{
    uint32_t count = (uint32_t)topic->topic.partition_count;
    if (wanted->partitions_count != count ||
        !call->request.alter_partition_reassignments.allow_replication_factor_change ||
        wanted->partitions[0].replicas_count == (uint32_t)topic->topic.rules.voter_count) {
        return false;
    }
    struct topic_op *op = kafka_topic_op(call, OP_TOPIC_ALTER, wanted->name,
                                         call->request.alter_partition_reassignments.timeout_ms);
    bool *is_seen = KAFKA_NEW(call, bool, count);
    struct kafka_reassignable_partition_response ignored = {0};
    kafka_assign_begin(call, op, count);
    for (uint32_t index = 0; index < count; index++) {
        const struct kafka_reassignable_partition *row = &wanted->partitions[index];
        uint32_t number = (uint32_t)row->partition_index;
        if (number >= count || is_seen[number] ||
            !kafka_assign(call, op, number, row->replicas, row->replicas_count,
                          KAFKA_OUTCOME(&ignored))) {
            return false;
        }
        is_seen[number] = true;
    }
    op->args.topic = topic->topic.id;
    op->args.replication_factor = (int32_t)op->args.assignment_width;
    kafka_submit(call, &op->op, on_resized, response);
    return true;
}

/* Store in @ret_ids the replicas that @partition had before its reassignment, and return their
 * number. If the reassignment interrupted an earlier one, the list of replicas being removed starts
 * with those that the earlier one added. Skip those, to get the replica set from before both
 * reassignments. The size of that set is not recorded, so keep at least the topic's
 * replication @factor. */
static uint32_t previous_replicas(const struct view_partition *partition,
                                  uint32_t factor,
                                  int32_t *ret_ids)
{
    uint32_t count = 0;

    for (int index = 0; index < partition->replica_count; index++) {
        if ((partition->adding >> index & 1) == 0) {
            ret_ids[count++] = partition->replicas[index].value;
        }
    }
    uint32_t missing = MAX(factor, (uint32_t)partition->replica_count) - count;
    bool was_redirected = partition->adding != 0 && partition->reassignments > 1 &&
                          partition->removing_count > missing;
    for (uint32_t index = was_redirected ? partition->removing_count - missing : 0;
         index < partition->removing_count; index++) {
        ret_ids[count++] = partition->replicas[partition->replica_count + index].value;
    }
    return count;
}

static void reassign_partition(struct kafka_call *call,
                               const struct view_topic *topic,
                               const struct view_partition *partition,
                               const struct kafka_reassignable_partition *wanted,
                               struct kafka_reassignable_partition_response *row)
{
    int32_t previous[VIEW_REPLICAS_MAX];
    const int32_t *ids = wanted->replicas ? wanted->replicas : previous;
    uint32_t count =
        wanted->replicas
            ? wanted->replicas_count
            : previous_replicas(partition, (uint32_t)topic->topic.rules.voter_count, previous);
    struct topic_op *op = kafka_topic_op(call, OP_REASSIGN, (struct bytes){0},
                                         call->request.alter_partition_reassignments.timeout_ms);

    op->op.log = partition->log;
    op->args.reassignments = partition->reassignments;
    op->args.may_resize =
        !wanted->replicas ||
        call->request.alter_partition_reassignments.allow_replication_factor_change;
    kafka_assign_begin(call, op, 1);
    if (!wanted->replicas && !partition->is_reassigning) {
        kafka_reject(KAFKA_OUTCOME(row), KAFKA_NO_REASSIGNMENT_IN_PROGRESS,
                     "the partition is not being reassigned");
    } else if (count > 0 && count != partition->replica_count && !op->args.may_resize) {
        kafka_reject(KAFKA_OUTCOME(row), KAFKA_INVALID_REPLICATION_FACTOR,
                     "the new replica count differs, and the request does not allow that");
    } else if (kafka_assign(call, op, 0, ids, count, KAFKA_OUTCOME(row))) {
        kafka_submit(call, &op->op, on_reassigned, row);
    }
}

static void reassign_topic(struct kafka_call *call,
                           const struct kafka_reassignable_topic *wanted,
                           struct kafka_reassignable_topic_response *response)
{
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(call->broker), wanted->name);
    struct kafka_reassignable_partition_response *rows =
        KAFKA_ROWS(call, response, partitions, wanted->partitions_count);
    bool is_resize = topic && try_resize(call, topic, wanted, response);

    response->name = wanted->name;
    for (uint32_t at = 0; at < wanted->partitions_count; at++) {
        rows[at].partition_index = wanted->partitions[at].partition_index;
        const struct view_partition *partition = view_partition(topic, rows[at].partition_index);
        if (!partition) {
            kafka_report_missing(call, KAFKA_OUTCOME(&rows[at]));
        } else if (!is_resize) {
            reassign_partition(call, topic, partition, &wanted->partitions[at], &rows[at]);
        }
    }
}

/* Return whether @wanted has canceled a reassignment that this node still sees in progress. */
static bool is_canceling(struct kafka_call *call,
                         const struct kafka_reassignable_topic *wanted,
                         const struct kafka_reassignable_topic_response *response)
{
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(call->broker), wanted->name);

    for (uint32_t at = 0; at < wanted->partitions_count; at++) {
        const struct view_partition *partition =
            view_partition(topic, wanted->partitions[at].partition_index);
        if (!wanted->partitions[at].replicas && response->partitions[at].error_code == KAFKA_NONE &&
            partition && partition->is_reassigning) {
            return true;
        }
    }
    return false;
}

/* A cancellation is a short reassignment back to the previous replicas. In Kafka it takes effect at
 * once, and tools expect that, so the response waits for it. */
static void await_cancellations(struct kafka_call *call)
{
    const struct kafka_alter_partition_reassignments_request *request =
        &call->request.alter_partition_reassignments;
    const struct kafka_reassignable_topic_response *responses =
        call->response.alter_partition_reassignments.responses;

    for (uint32_t index = 0; index < request->topics_count; index++) {
        if (is_canceling(call, &request->topics[index], &responses[index]) &&
            kafka_remaining_ms(call, MIN(request->timeout_ms, CANCEL_WAIT_MS)) > 0) {
            kafka_sleep(call, CANCEL_POLL_MS, await_cancellations);
            return;
        }
    }
}

static void reassign_topics(struct kafka_call *call)
{
    const struct kafka_alter_partition_reassignments_request *request =
        &call->request.alter_partition_reassignments;
    struct kafka_reassignable_topic_response *responses = KAFKA_ROWS(
        call, &call->response.alter_partition_reassignments, responses, request->topics_count);

    for (uint32_t index = 0; index < request->topics_count; index++) {
        reassign_topic(call, &request->topics[index], &responses[index]);
    }
    kafka_then(call, await_cancellations);
}

void kafka_handle_alter_partition_reassignments(struct kafka_call *call)
{
    call->response.alter_partition_reassignments.allow_replication_factor_change =
        call->request.alter_partition_reassignments.allow_replication_factor_change;
    if (kafka_check(call, OP_REASSIGN, (struct bytes){0},
                    KAFKA_OUTCOME(&call->response.alter_partition_reassignments))) {
        kafka_await_metadata(call, reassign_topics);
    }
}

/* -- ListPartitionReassignments -- */

static void describe_reassignment(struct kafka_call *call,
                                  const struct view_partition *partition,
                                  struct kafka_ongoing_partition_reassignment *row)
{
    int32_t *replicas = KAFKA_NEW(call, int32_t, (size_t)VIEW_REPLICAS_MAX);
    int32_t *adding = KAFKA_NEW(call, int32_t, REPLICATION_FACTOR_MAX);

    row->replicas = replicas;
    row->replicas_count = (uint32_t)partition->replica_count + partition->removing_count;
    row->adding_replicas = adding;
    row->removing_replicas = replicas + partition->replica_count;
    row->removing_replicas_count = partition->removing_count;
    for (uint32_t index = 0; index < row->replicas_count; index++) {
        replicas[index] = partition->replicas[index].value;
        if (partition->adding >> index & 1) {
            adding[row->adding_replicas_count++] = replicas[index];
        }
    }
}

static void list_topic(struct kafka_call *call,
                       const struct kafka_topic_partitions *wanted,
                       struct kafka_ongoing_topic_reassignment *row)
{
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(call->broker), wanted->name);

    row->name = wanted->name;
    KAFKA_RESERVE(call, row, partitions, wanted->partition_indexes_count);
    for (uint32_t at = 0; at < wanted->partition_indexes_count; at++) {
        const struct view_partition *partition =
            view_partition(topic, wanted->partition_indexes[at]);
        if (partition && partition->is_reassigning) {
            row->partitions[row->partitions_count].partition_index = wanted->partition_indexes[at];
            describe_reassignment(call, partition, &row->partitions[row->partitions_count++]);
        }
    }
}

static void list_reassignments(struct kafka_call *call)
{
    const struct kafka_list_partition_reassignments_request *request =
        &call->request.list_partition_reassignments;
    struct kafka_list_partition_reassignments_response *response =
        &call->response.list_partition_reassignments;
    const struct metadata_view *view = service_metadata(call->broker);
    struct selection wanted = select_partitions(call, request->topics, request->topics_count);

    if (!view_is_ready(view) || !view->is_current) {
        kafka_report_missing(call, KAFKA_OUTCOME(response));
        return;
    }
    KAFKA_RESERVE(call, response, topics, wanted.count);
    for (uint32_t index = 0; index < wanted.count; index++) {
        struct kafka_ongoing_topic_reassignment *row = &response->topics[response->topics_count];
        list_topic(call, &wanted.topics[index], row);
        if (row->partitions_count > 0) {
            response->topics_count++;
        }
    }
}

void kafka_handle_list_partition_reassignments(struct kafka_call *call)
{
    if (kafka_check(call, OP_NODE_STATUS, (struct bytes){0},
                    KAFKA_OUTCOME(&call->response.list_partition_reassignments))) {
        kafka_await_metadata(call, list_reassignments);
    }
}

/* -- ElectLeaders -- */

/* A partition whose leadership is being transferred. */
struct election {
    struct election *next;
    struct log_id log;
    struct kafka_elect_leaders_response_partition *row;
    uint32_t polls;
};

/* Ask the leaders to transfer their leadership, until they all have or the time is up. */
static void poll_elections(struct kafka_call *call)
{
    const struct metadata_view *view = service_metadata(call->broker);
    int32_t timeout_ms = call->request.elect_leaders.timeout_ms;
    bool is_waiting = false;

    for (struct election *election = call->state; election; election = election->next) {
        const struct view_partition *partition = view_partition_by_log(view, &election->log);
        if (!partition || election->row->error_code == KAFKA_NONE) {
            continue;
        }
        if (node_id_equal(view_leader(partition).node, partition->replicas[0])) {
            election->row->error_code = KAFKA_NONE;
            election->row->error_message = (struct bytes){0};
            continue;
        }
        is_waiting = true;
        /* This node may not know yet that a replica which was just added is in sync. */
        bool is_in_sync = view_leader(partition).in_sync & 1;
        if (is_in_sync && election->polls++ % ELECTION_POLLS_PER_REQUEST == 0) {
            struct message_op *op = KAFKA_NEW(call, struct message_op, 1);
            op->op.kind = OP_LEADER_REQUEST;
            op->op.log = partition->log;
            op->op.shard_key = partition->shard_key;
            op->args.leader_move.node = partition->replicas[0];
            kafka_submit(call, &op->op, nullptr, nullptr);
        }
    }
    timeout_ms =
        timeout_ms > 0 && timeout_ms < ELECTION_WAIT_MS_MAX ? timeout_ms : ELECTION_WAIT_MS_MAX;
    if (is_waiting && kafka_remaining_ms(call, timeout_ms) > 0) {
        kafka_sleep(call, ELECTION_POLL_MS, poll_elections);
    }
}

static void start_election(struct kafka_call *call,
                           const struct view_partition *partition,
                           struct kafka_elect_leaders_response_partition *row)
{
    const struct metadata_view *view = service_metadata(call->broker);
    struct node_id leader = view_leader(partition).node;
    /* As in a Metadata response, a node that has just stopped is not the leader any more. */
    bool has_leader = view_node_is_serving(view, leader);
    bool is_unclean = call->request.elect_leaders.election_type == ELECTION_UNCLEAN;

    if (has_leader && (is_unclean || node_id_equal(leader, partition->replicas[0]))) {
        kafka_reject(KAFKA_OUTCOME(row), KAFKA_ELECTION_NOT_NEEDED,
                     is_unclean ? "the partition has a leader"
                                : "the preferred replica already leads");
    } else if (is_unclean) {
        kafka_reject(
            KAFKA_OUTCOME(row), KAFKA_ELIGIBLE_LEADERS_NOT_AVAILABLE,
            "too few replicas are up to elect a leader; 'pyralog why' explains the options");
    } else if (!view_node_is_serving(view, partition->replicas[0])) {
        kafka_reject(KAFKA_OUTCOME(row), KAFKA_PREFERRED_LEADER_NOT_AVAILABLE,
                     "the node of the preferred replica is down");
    } else {
        struct election *election = KAFKA_NEW(call, struct election, 1);
        *election = (struct election){.next = call->state, .log = partition->log, .row = row};
        call->state = election;
        kafka_reject(KAFKA_OUTCOME(row), KAFKA_PREFERRED_LEADER_NOT_AVAILABLE,
                     "the preferred replica is not in sync, or did not take over in time");
    }
}

static void start_topic_elections(struct kafka_call *call,
                                  struct kafka_partition_set seen,
                                  const struct kafka_topic_partitions *wanted,
                                  struct kafka_elect_leaders_response_topic *result)
{
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(call->broker), wanted->name);
    bool is_for_all = !call->request.elect_leaders.topic_partitions;

    result->topic = wanted->name;
    KAFKA_RESERVE(call, result, partition_result, wanted->partition_indexes_count);
    for (uint32_t at = 0; at < wanted->partition_indexes_count; at++) {
        struct kafka_elect_leaders_response_partition *row =
            &result->partition_result[result->partition_result_count];
        const struct view_partition *partition =
            view_partition(topic, wanted->partition_indexes[at]);
        if (!kafka_partition_set_add(seen, partition)) {
            continue;
        }
        row->partition_id = wanted->partition_indexes[at];
        if (partition) {
            start_election(call, partition, row);
        } else {
            kafka_report_missing(call, KAFKA_OUTCOME(row));
        }
        /* A response about all partitions leaves out those that need no election. */
        if (!is_for_all || row->error_code != KAFKA_ELECTION_NOT_NEEDED) {
            result->partition_result_count++;
        }
    }
}

static void start_elections(struct kafka_call *call)
{
    const struct kafka_elect_leaders_request *request = &call->request.elect_leaders;
    struct selection wanted =
        select_partitions(call, request->topic_partitions, request->topic_partitions_count);
    struct kafka_elect_leaders_response_topic *results =
        KAFKA_ROWS(call, &call->response.elect_leaders, replica_election_results, wanted.count);
    uint32_t count = 0;

    for (uint32_t index = 0; index < wanted.count; index++) {
        count += wanted.topics[index].partition_indexes_count;
    }
    struct kafka_partition_set seen = kafka_partition_set_create(call, count);
    for (uint32_t index = 0; index < wanted.count; index++) {
        start_topic_elections(call, seen, &wanted.topics[index], &results[index]);
    }
    poll_elections(call);
}

void kafka_handle_elect_leaders(struct kafka_call *call)
{
    int8_t type = call->request.elect_leaders.election_type;

    call->response.elect_leaders.error_code =
        kafka_authorize(call, OP_LEADER_REQUEST, (struct bytes){0});
    if (call->response.elect_leaders.error_code != KAFKA_NONE) {
        return;
    }
    if (type == ELECTION_PREFERRED || type == ELECTION_UNCLEAN) {
        kafka_await_metadata(call, start_elections);
    } else {
        call->response.elect_leaders.error_code = KAFKA_INVALID_REQUEST;
    }
}

/* -- DescribeLogDirs -- */

static int compare_logs(const void *left, const void *right)
{
    return memcmp(&((const struct log_usage *)left)->log, &((const struct log_usage *)right)->log,
                  sizeof(struct log_id));
}

/* Return the size of this node's replica of @partition, or NULL if @partition is NULL or the node
 * has no replica. */
static const struct log_usage *find_usage(const struct kafka_call *call,
                                          const struct view_partition *partition)
{
    const struct log_usage_op *ops = call->state;
    const struct log_usage_op *op =
        partition ? &ops[partition->shard_key % broker_node_of(call->broker)->dir->shards]
                  : nullptr;

    return op && op->count > 0 ? bsearch(&(struct log_usage){.log = partition->log}, op->logs,
                                         op->count, sizeof *op->logs, compare_logs)
                               : nullptr;
}

static void describe_topic_usage(struct kafka_call *call,
                                 const struct kafka_topic_partitions *wanted,
                                 struct kafka_describe_log_dirs_topic *row)
{
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(call->broker), wanted->name);

    row->name = wanted->name;
    KAFKA_RESERVE(call, row, partitions, wanted->partition_indexes_count);
    for (uint32_t at = 0; at < wanted->partition_indexes_count; at++) {
        int32_t number = wanted->partition_indexes[at];
        const struct log_usage *usage = find_usage(call, view_partition(topic, number));
        if (usage) {
            row->partitions[row->partitions_count].partition_index = number;
            row->partitions[row->partitions_count++].partition_size = (int64_t)usage->bytes;
        }
    }
}

static void describe_log_dir(struct kafka_call *call)
{
    const struct kafka_describe_log_dirs_request *request = &call->request.describe_log_dirs;
    struct selection wanted = select_partitions(call, request->topics, request->topics_count);
    struct kafka_describe_log_dirs_result *result = call->response.describe_log_dirs.results;
    const struct disk_space *disk = broker_node_of(call->broker)->disk;

    if (disk->total_bytes > 0) {
        result->total_bytes = (int64_t)disk->total_bytes;
        result->usable_bytes = MIN(disk_space_free_bytes(disk), result->total_bytes);
    }
    KAFKA_RESERVE(call, result, topics, wanted.count);
    for (uint32_t index = 0; index < wanted.count; index++) {
        struct kafka_describe_log_dirs_topic *row = &result->topics[result->topics_count];
        describe_topic_usage(call, &wanted.topics[index], row);
        if (row->partitions_count > 0) {
            result->topics_count++;
        }
    }
}

static void on_usage(struct kafka_call *call, struct op *op, void *)
{
    struct log_usage_op *usage = (struct log_usage_op *)op;

    if (op->status != STATUS_OK) {
        call->response.describe_log_dirs.results->error_code = KAFKA_KAFKA_STORAGE_ERROR;
    } else if (usage->count > 0) {
        qsort(usage->logs, usage->count, sizeof *usage->logs, compare_logs);
    }
}

void kafka_handle_describe_log_dirs(struct kafka_call *call)
{
    const struct dir *dir = broker_node_of(call->broker)->dir;
    struct log_usage_op *ops = KAFKA_NEW(call, struct log_usage_op, dir->shards);

    call->response.describe_log_dirs.error_code =
        kafka_authorize(call, OP_LOG_USAGE, (struct bytes){0});
    if (call->response.describe_log_dirs.error_code != KAFKA_NONE) {
        return;
    }
    KAFKA_ROWS(call, &call->response.describe_log_dirs, results, 1)->log_dir =
        bytes_of_text(dir->path);
    call->state = ops;
    for (uint32_t shard = 0; shard < dir->shards; shard++) {
        ops[shard].op.kind = OP_LOG_USAGE;
        ops[shard].op.shard_key = shard;
        kafka_submit(call, &ops[shard].op, on_usage, nullptr);
    }
    kafka_then(call, describe_log_dir);
}

/* -- AlterReplicaLogDirs. A node has one data directory, so a valid request moves nothing. -- */

static int16_t check_log_dir(struct kafka_call *call,
                             struct bytes path,
                             const struct view_partition *partition)
{
    const struct broker_node *self = broker_node_of(call->broker);

    if (!bytes_equal(path, bytes_of_text(self->dir->path))) {
        return KAFKA_LOG_DIR_NOT_FOUND;
    }
    for (int index = 0; partition && index < partition->replica_count + partition->removing_count;
         index++) {
        if (node_id_equal(partition->replicas[index], self->self.node)) {
            return KAFKA_NONE;
        }
    }
    return partition ? KAFKA_REPLICA_NOT_AVAILABLE : KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
}

static void alter_log_dir(struct kafka_call *call,
                          const struct kafka_replica_log_dir *dir,
                          int16_t refusal)
{
    struct kafka_alter_replica_log_dirs_response *response = &call->response.alter_replica_log_dirs;

    for (uint32_t at = 0; at < dir->topics_count; at++) {
        const struct kafka_topic_partitions *wanted = &dir->topics[at];
        const struct view_topic *topic =
            view_topic_by_name(service_metadata(call->broker), wanted->name);
        struct kafka_topic_errors *result = &response->results[response->results_count++];
        result->name = wanted->name;
        KAFKA_ROWS(call, result, partitions, wanted->partition_indexes_count);
        for (uint32_t index = 0; index < wanted->partition_indexes_count; index++) {
            int32_t number = wanted->partition_indexes[index];
            int code = refusal != KAFKA_NONE
                           ? refusal
                           : check_log_dir(call, dir->path, view_partition(topic, number));
            result->partitions[index] = (struct kafka_partition_error){number, (int16_t)code};
        }
    }
}

void kafka_handle_alter_replica_log_dirs(struct kafka_call *call)
{
    const struct kafka_alter_replica_log_dirs_request *request =
        &call->request.alter_replica_log_dirs;
    int16_t refusal = kafka_authorize(call, OP_REASSIGN, (struct bytes){0});
    size_t count = 0;

    for (uint32_t index = 0; index < request->dirs_count; index++) {
        count += request->dirs[index].topics_count;
    }
    KAFKA_RESERVE(call, &call->response.alter_replica_log_dirs, results, count);
    for (uint32_t index = 0; index < request->dirs_count; index++) {
        alter_log_dir(call, &request->dirs[index], refusal);
    }
}
