/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster elect`: forces a leaderless partition to elect a leader, excluding nodes that
 * are permanently lost (unsafe recovery).
 *
 * The request goes to each surviving replica. A replica refuses it if there is a leader, if a
 * quorum is reachable, or if a node declared lost still responds (replication/force_reconfigure.c).
 * A node whose disk was replaced counts as lost even if it responds. A replica cannot tell a lost
 * node from one that it merely cannot reach, so this command also tries to contact those nodes
 * itself. It requires --accept-loss unless the other replicas have every acknowledged record,
 * which each of them checks again with its own configuration.
 *
 * If no replica has survived, the controller recreates the partition instead
 * (metadata/lost_partition.h). That gives up all its records, so the operator must name the topic.
 *
 * Either way, new records get the offsets of the lost ones, and a group that had read those would
 * skip the new records. So the command first rewinds the groups (admin/group_rewind.h). If that
 * fails or is interrupted, the partition stays leaderless, and the operator repeats the command.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/describe.h"
#include "admin/group_rewind.h"
#include "admin/health/diagnosis.h"
#include "base/json.h"
#include "base/own_topics.h"
#include "base/parse.h"
#include "cli/commands.h"
#include "partition/datadir/datadir.h"

struct elect_options {
    const char *without;
    bool accepts_loss;
    struct wire_replica_node nodes[WIRE_REPLICAS_MAX];
    uint32_t node_count;
    uint32_t lossless_count; /* Partitions that have accepted an election without a loss. */
};

static const char warning[] =
    "This forces partitions to elect a leader without the nodes named by --without.\n"
    "Use it only if their disks are permanently lost:\n"
    "  - records stored only on them are lost, even if acknowledged; offsets are reused\n"
    "  - groups that had read lost records are moved back, so that they skip no new ones.\n"
    "    Running consumers rejoin their groups, and resume at the committed offsets\n"
    "  - the newest groups and committed offsets may be lost too\n"
    "  - if one of those disks returns, two leaders may accept appends (split brain).\n"
    "    Empty its data directory before restarting that node\n"
    "If at all possible, bring back one of the nodes instead: then nothing is lost.\n"
    "Nothing was done. To proceed, add --accept-loss.\n";

static const char metadata_leaderless_hint[] =
    "The metadata log has no leader, so no replicas can be replaced yet:\n"
    "to elect a metadata leader, run this command again without a topic.\n";
static const char recent_topics_hint[] =
    "Recently created topics become visible only after the metadata log has a leader.\n"
    "Once it has one, run 'pyralog why' and repeat this command if a partition has no leader.\n";

static const char lost_offsets_hint[] =
    "Groups that only the lost nodes knew are gone, with their offsets. Their consumers start "
    "where\n"
    "auto.offset.reset says, and skip records if that is latest. Check 'pyralog group list'.\n";

static const char recreation_warning[] =
    "No replica of %s has survived, so it would go on without its records.\n";
static const char recreated_text[] =
    "no replica has survived, so it goes on without its records, except those in an object store. "
    "No node knows where the log ended, so its offsets are used again; see Lost partition in "
    "docs/guides/recovery.md";
static const char unnamed_hint[] =
    "no replica has survived. To go on without its records, repeat this command with "
    "--accept-loss and its name";
static const char metadata_lost_hint[] =
    "no replica has survived. Restore a backup into a new cluster";
static const char tiered_hint[] =
    "its groups can be moved back only after its uploaded records have returned. If this command "
    "fails or is interrupted, they may skip new records until you reset them with pyralog group "
    "reset";
static const char no_survivor_hint[] =
    "cannot elect a leader, because no replica is running on a node that --without does not name. "
    "Start one, and repeat this command; if their disks are lost, name all their nodes";

/* Parse a list of node IDs such as "2,3". */
static enum pyr_err nodes_parse(struct elect_options *options, struct pyr_error *reterr)
{
    static const struct parse_range range = {1, EPOCH_NODES - 1};
    const char *text = options->without;
    while (*text != '\0' && options->node_count < WIRE_REPLICAS_MAX) {
        int64_t node = 0;
        TRY(args_next_number("--without", &text, range, &node, reterr));
        options->nodes[options->node_count++].node = (struct node_id){(int32_t)node};
    }
    return PYR_OK;
}

/* Print the response @text of the replica of @partition on @node. If no replica was asked,
 * @node is 0. */
static void print_outcome(const struct cli_session *session,
                          const struct snapshot_partition *partition,
                          struct node_id node,
                          bool is_done,
                          const char *text)
{
    if (session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "log", partition->name);
        json_put_int(&json, "node", node.value);
        json_put_bool(&json, "is_done", is_done);
        json_put_text(&json, is_done ? "message" : "error", text);
        json_finish(&json);
    } else if (node.value == 0) {
        (void)printf("%s: %s\n", partition->name, text);
    } else {
        (void)printf("%s: node %" PRId32 "%s%s\n", partition->name, node.value,
                     is_done ? " continues without them: " : ": ", text);
    }
}

/* Send the forced election request to the replica of @partition on @node. Return whether the
 * replica accepted it. */
static bool send_force_request(struct cli_session *session,
                               const struct elect_options *options,
                               const struct snapshot_partition *partition,
                               struct node_id node)
{
    const struct client_route route = {.node = node};
    struct client_call call;
    struct wire_message message = {.kind = WIRE_FORCE_RECONFIGURE,
                                   .shard = dir_shard_key(partition->name)};
    struct pyr_error error = {0};
    message.as.force_reconfigure =
        (struct wire_force_reconfigure){.log = partition->row->log,
                                        .nodes = options->nodes,
                                        .node_count = options->node_count,
                                        .refuses_loss = !options->accepts_loss};
    bool is_done = client_run(session->client, &route, &message, &call, &error) == PYR_OK;
    struct bytes reason =
        is_done ? call.response.as.log_response.message : bytes_of_text(error.message);
    char text[sizeof error.message];
    (void)snprintf(text, sizeof text, "%.*s", (int)reason.count, (const char *)reason.data);
    /* Elections without a loss are only counted, so that they do not hide the other lines. */
    if (!is_done || options->accepts_loss || session->is_json) {
        print_outcome(session, partition, node, is_done, text);
    }
    client_call_release(session->client, &call);
    return is_done;
}

static bool is_named(const struct elect_options *options, struct node_id node)
{
    bool is_named = false;
    for (uint32_t index = 0; index < options->node_count; index++) {
        is_named |= node_id_equal(options->nodes[index].node, node);
    }
    return is_named;
}

/* Return whether every node that will receive the forced election request can reach @node. */
static bool is_heard_by_all(const struct elect_options *options,
                            const struct view *view,
                            struct node_id node)
{
    bool is_heard = true;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        is_heard &=
            !other->is_up || is_named(options, other->row->node) || node_sees_peer(other, node);
    }
    return is_heard;
}

/* Fail if a node that the operator declared lost still responds and has a voting replica of
 * @partition. Forcing an election then could produce two leaders: one on that node, and one among
 * the replicas that cannot reach it. There is one exception. The node may have lost its old replica
 * and be getting a new one through a membership change. That is safe if every surviving node can
 * reach the node, because each can then see for itself that the old replica is gone. */
static enum pyr_err check_nodes_are_lost(const struct elect_options *options,
                                         const struct view *view,
                                         const struct snapshot_partition *partition,
                                         struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        bool votes = replica->has_response && !replica->status.is_joining &&
                     replica->status.role != REPORTED_STOPPED;
        /* is_joining marks only learners that will become voters. In a large cluster, the metadata
         * log also has permanent learners, which that flag misses. So treat a replica of the
         * metadata log as a voter only if it has data. */
        votes = votes && (partition != view->meta || replica->status.is_written);
        if (votes && is_named(options, replica->node) &&
            !(replica->status.is_changing && is_heard_by_all(options, view, replica->node))) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "node %" PRId32
                           " is not lost: it is up and still has its replica of %s, so no election "
                           "was forced",
                           replica->node.value, partition->name);
        }
    }
    return PYR_OK;
}

/* A replica that is still starting does not count, because its log end offset is not known yet. */
static bool is_survivor(const struct elect_options *options,
                        const struct view *view,
                        const struct view_replica *replica)
{
    const struct view_node *node = view_find_node(view, replica->node);
    bool is_running = replica->has_response && replica->status.role != REPORTED_STOPPED;

    return node && node->is_up && is_running && !is_named(options, replica->node);
}

/* Return whether each replica of @partition is blank, or on a lost node that is down. */
static bool has_lost_all(const struct elect_options *options,
                         const struct view *view,
                         const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        const struct view_node *node = view_find_node(view, replica->node);
        bool is_gone = !(node && node->is_up) && is_named(options, replica->node);
        if (!is_gone && !replica_is_blank(replica)) {
            return false;
        }
    }
    return true;
}

/* Return why @partition cannot get a leader, or NULL if it can. @name is the command's operand. */
static const char *find_obstacle(const struct elect_options *options,
                                 const struct view *view,
                                 const struct snapshot_partition *partition,
                                 const char *name)
{
    if (has_lost_all(options, view, partition)) {
        if (partition == view->meta) {
            return metadata_lost_hint;
        }
        return name ? nullptr : unnamed_hint;
    }
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        if (is_survivor(options, view, &partition->replicas[index])) {
            return nullptr;
        }
    }
    return no_survivor_hint;
}

/* Ask the controller to give @partition an empty log. Return whether it has done so. */
static bool recreate_partition(struct cli_session *session,
                               const struct snapshot_partition *partition)
{
    struct pyr_error error;
    struct wire_message message = {
        .kind = WIRE_PARTITION_RECREATE,
        .as.partition_recreate = {.log = partition->row->log, .moves = partition->row->moves}};

    bool is_done = client_run(session->client, nullptr, &message, nullptr, &error) == PYR_OK;
    print_outcome(session, partition, (struct node_id){0}, is_done,
                  is_done ? recreated_text : error.message);
    return is_done;
}

/* Send the forced election request to the surviving replicas of @partition, or recreate it if there
 * are none. Return whether that was accepted. */
static bool partition_elect(struct cli_session *session,
                            const struct snapshot_partition *partition,
                            const char *name)
{
    struct elect_options *options = session->options;
    const struct view *view = session->view;
    const char *obstacle = find_obstacle(options, view, partition, name);
    if (obstacle) {
        print_outcome(session, partition, (struct node_id){0}, false, obstacle);
        return false;
    }
    if (has_lost_all(options, view, partition)) {
        return recreate_partition(session, partition);
    }
    bool is_done = false;
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        if (is_survivor(options, view, &partition->replicas[index])) {
            is_done |=
                send_force_request(session, options, partition, partition->replicas[index].node);
        }
    }
    if (is_done && !options->accepts_loss) {
        options->lossless_count++;
    }
    return is_done;
}

/* Return whether the command needs --accept-loss for @partition, but lacks it. */
static bool lacks_consent(const struct elect_options *options,
                          const struct view *view,
                          const struct snapshot_partition *partition,
                          const char *name)
{
    if (options->accepts_loss || find_obstacle(options, view, partition, name)) {
        return false;
    }
    if (has_lost_all(options, view, partition)) {
        (void)fprintf(stderr, recreation_warning, partition->name);
        return true;
    }
    return partition_may_lose_records(view, partition);
}

/* -- Groups -- */

/* The steps of the command, in order. Each leaderless partition belongs to one. */
enum elect_step {
    /* Partitions whose groups need no rewind. They include `__offsets`, which a rewind needs. */
    ELECT_AT_ONCE,
    ELECT_AFTER_REWIND,
    /* Tiered partitions without a survivor. Only the next leader can find where their uploaded
     * records end. */
    ELECT_BEFORE_REWIND,
    ELECT_STEP_COUNT,
};

static enum elect_step choose_step(const struct cli_session *session,
                                   const struct snapshot_partition *partition,
                                   const char *name)
{
    const struct elect_options *options = session->options;
    const struct view *view = session->view;

    /* The view cannot rule out a loss: a node that has just failed still seems to serve. */
    if (!options->accepts_loss || partition == view->meta || topic_is_own(partition->topic->name) ||
        find_obstacle(options, view, partition, name)) {
        return ELECT_AT_ONCE;
    }
    if (has_lost_all(options, view, partition) && topic_is_tiered(partition->topic)) {
        return ELECT_BEFORE_REWIND;
    }
    return ELECT_AFTER_REWIND;
}

/* Return the lowest log end offset among the replicas that can become the leader of @partition, or
 * 0 if there are none. */
static int64_t find_surviving_end(const struct cli_session *session,
                                  const struct snapshot_partition *partition)
{
    int64_t end = INT64_MAX;

    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        if (is_survivor(session->options, session->view, replica) && replica->status.is_written &&
            !replica->status.is_learner) {
            end = MIN(end, replica->status.end);
        }
    }
    return end == INT64_MAX ? 0 : end;
}

static void print_rewind(void *ctx, const struct snapshot_partition *partition, const char *text)
{
    print_outcome(ctx, partition, (struct node_id){0}, true, text);
}

static struct group_rewind rewind_of(struct cli_session *session,
                                     const struct rewind_log *logs,
                                     uint32_t count)
{
    return (struct group_rewind){.client = session->api,
                                 .logs = logs,
                                 .log_count = count,
                                 .report = print_rewind,
                                 .ctx = session};
}

/* Recreate the tiered partition of @log, and then rewind its groups. */
static enum pyr_err recreate_and_rewind(struct cli_session *session,
                                        struct rewind_log *log,
                                        struct pyr_error *reterr)
{
    const struct group_rewind rewind = rewind_of(session, log, 1);

    print_rewind(session, log->partition, tiered_hint);
    (void)fflush(stdout);
    if (!recreate_partition(session, log->partition)) {
        session->status = 1;
        return PYR_OK;
    }
    TRY(group_rewind_find_uploaded_end(session->api, log, reterr));
    return group_rewind_run(&rewind, reterr);
}

/* Carry out @step for the @count @logs. Sets the session's status if an election is refused. */
static enum pyr_err run_step(struct cli_session *session,
                             enum elect_step step,
                             struct rewind_log *logs,
                             uint32_t count,
                             struct pyr_error *reterr)
{
    const struct group_rewind rewind = rewind_of(session, logs, count);
    const char *name = session->args.operands[0];
    struct pyr_error error;

    if (step == ELECT_AFTER_REWIND && group_rewind_run(&rewind, &error) != PYR_OK) {
        return err_set(reterr, error.code,
                       "no election was forced for %s, because groups must be moved back first. "
                       "Repeat this command%s, so that " OFFSETS_TOPIC " gets leaders. Cause: %s",
                       plural(count, "partition").text, name ? " without a topic" : "",
                       error.message);
    }
    for (uint32_t index = 0; index < count; index++) {
        if (step == ELECT_BEFORE_REWIND) {
            TRY(recreate_and_rewind(session, &logs[index], reterr));
        } else if (!partition_elect(session, logs[index].partition, name)) {
            session->status = 1;
        }
    }
    (void)fflush(stdout); /* The next step may wait for the new leaders. */
    return PYR_OK;
}

/* Fill @ret_logs with those of the @count partitions from @first on that @step handles. Return how
 * many there are. */
static uint32_t list_step(const struct cli_session *session,
                          enum elect_step step,
                          uint32_t first,
                          uint32_t count,
                          struct rewind_log *ret_logs)
{
    const char *name = session->args.operands[0];
    uint32_t log_count = 0;

    for (uint32_t index = first; index < first + count; index++) {
        const struct snapshot_partition *partition = &session->view->partitions[index];
        if (partition->leader.value == 0 && choose_step(session, partition, name) == step) {
            ret_logs[log_count++] =
                (struct rewind_log){partition, find_surviving_end(session, partition)};
        }
    }
    return log_count;
}

/* Elect leaders for the leaderless ones among the @count partitions from @first on, and rewind
 * their groups. */
static enum pyr_err elect_leaderless(struct cli_session *session,
                                     uint32_t first,
                                     uint32_t count,
                                     struct pyr_error *reterr)
{
    struct rewind_log *logs = calloc(MAX(count, 1), sizeof *logs);
    uint32_t leaderless_count = 0;
    enum pyr_err err = PYR_OK;

    if (!logs) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the list of partitions");
    }
    for (enum elect_step step = ELECT_AT_ONCE; err == PYR_OK && step < ELECT_STEP_COUNT; step++) {
        uint32_t log_count = list_step(session, step, first, count, logs);
        leaderless_count += log_count;
        err = run_step(session, step, logs, log_count, reterr);
    }
    if (leaderless_count == 0 && !session->is_json) {
        (void)printf("nothing to do: every partition has a leader\n");
    }
    free(logs);
    return err;
}

/* -- The command -- */

/* Return whether @partition is one of `__offsets`, or the metadata log, which has that topic. */
static bool keeps_groups(const struct view *view, const struct snapshot_partition *partition)
{
    return partition == view->meta ||
           bytes_equal(partition->topic->name, bytes_of_text(OFFSETS_TOPIC));
}

static enum pyr_err elect(struct cli_session *session, const char *name, struct pyr_error *reterr)
{
    TRY(cli_open_view(session, nullptr, reterr));
    const struct view *view = session->view;
    const struct elect_options *options = session->options;
    uint32_t first = 0;
    uint32_t count = view->partition_count + 1; /* The metadata log comes last. */
    if (name) {
        TRY(view_scope(view, name, &first, &count, reterr));
    }
    bool may_lose = false;
    bool may_lose_groups = false;
    for (uint32_t index = first; index < first + count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        if (partition->leader.value == 0) {
            TRY(check_nodes_are_lost(options, view, partition, reterr));
            may_lose |= lacks_consent(options, view, partition, name);
            may_lose_groups |= options->accepts_loss && keeps_groups(view, partition);
        }
    }
    if (may_lose) {
        (void)fputs(warning, stderr);
        session->status = 1;
        return PYR_OK;
    }
    TRY(elect_leaderless(session, first, count, reterr));
    if (options->lossless_count > 0 && !session->is_json) {
        (void)printf("%s %s without them: no records are lost\n",
                     plural(options->lossless_count, "partition").text,
                     options->lossless_count == 1 ? "continues" : "continue");
    }
    if (may_lose_groups && !session->is_json) {
        (void)fputs(lost_offsets_hint, stdout);
    }
    if (view->meta->leader.value == 0 && !session->is_json) {
        (void)fputs(name ? metadata_leaderless_hint : recent_topics_hint, stdout);
    }
    return PYR_OK;
}

static enum pyr_err elect_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct elect_options *options = session->options;
    if (!options->without) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "missing --without=NODE,NODE: name the permanently lost nodes");
    }
    TRY(nodes_parse(options, reterr));
    return elect(session, session->args.operands[0], reterr);
}

#define FIELD(name) .field = offsetof(struct elect_options, name)

static const struct args_option elect_table[] = {
    {"without", "NODES", nullptr, "nodes whose disks are permanently lost, such as 2,3", ARGS_TEXT,
     FIELD(without)},
    {"accept-loss", nullptr, nullptr,
     "accept that records may be lost; required only if a loss is possible", ARGS_FLAG,
     FIELD(accepts_loss)},
    CONNECT_ROWS_LONG("print one JSON object per replica contacted"),
};

const struct args_command cluster_elect_command = {
    .words = "pyralog cluster elect",
    .summary = "force an election, excluding lost nodes (unsafe)",
    .usage = LINES("pyralog cluster elect --without=NODES [--accept-loss] [TOPIC[-PARTITION]]"),
    .about = LINES(
        "Forces leaderless partitions to elect a leader by excluding permanently lost nodes",
        "from the vote. Records stored only on those nodes are lost. Without a topic, applies to",
        "every leaderless partition and the metadata log. A node forgets the exclusion when it",
        "restarts, so replace the lost replicas right away with pyralog cluster remove.",
        "A partition without a surviving replica goes on without its records, but only if you",
        "name it or its topic; see Lost partition in docs/guides/recovery.md."),
    OPTIONS(elect_table, struct elect_options),
    .operand = "TOPIC",
    .is_operand_optional = true,
    .examples = LINES("pyralog cluster elect --without=2,3",
                      "pyralog cluster elect --without=2,3 --accept-loss"),
    .run = elect_run,
};

#undef FIELD
