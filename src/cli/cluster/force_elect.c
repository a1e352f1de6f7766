/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/force_elect - `pyralog cluster elect`: the order to lead without nodes that are gone for
 * ever.
 *
 *      look --> partitions without a leader --> ask each replica that is left --> say what is
 * missing
 *
 * The replicas check what they can: that there is no leader, that the others are not enough, that
 * none of those nodes answers with the disk that had a vote (replication/force_reconfigure.c). What they cannot
 * know is whether the order is true; this command sees nodes that they may not hear. So it says
 * what it does, and does nothing without a flag.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/parse.h"
#include "cli/cluster/snapshot.h"
#include "cli/commands.h"
#include "cli/common/json.h"
#include "partition/datadir/datadir.h"

struct elect_options {
    struct reach_options reach;
    const char *without;
    bool accepts_loss;
    struct wire_replica_node nodes[WIRE_REPLICAS_MAX];
    uint32_t node_count;
};

static const char warning[] =
    "This lets partitions elect a leader without the nodes named by --without, though others\n"
    "have counted on them. Do it only if their disks are gone for ever:\n"
    "  - records that only they had are lost, also acknowledged ones; offsets are given anew\n"
    "  - if one of those disks comes back, its node and the others may both take appends.\n"
    "    Empty its folder before the node is started again\n"
    "Bring back one of the nodes instead if there is any way: then nothing is lost.\n"
    "Nothing was done. To go on, add --accept-loss.\n";

static const char meta_is_left[] =
    "The cluster's own log has no leader, and needs one before anything gets new copies:\n"
    "give the order without a topic.\n";
static const char meta_is_late[] =
    "Topics of the last seconds are known only once the cluster's own log has a leader:\n"
    "ask pyralog why then, and give the order again if it still names a partition.\n";

/* Read the numbers in "2,3". */
static enum pyr_err nodes_parse(struct elect_options *options, struct pyr_error *reterr)
{
    static const struct parse_range range = {1, EPOCH_NODES - 1};
    const char *text = options->without;
    ASSERT(text != NULL);
    while (*text != '\0' && options->node_count < WIRE_REPLICAS_MAX) {
        char number[16] = {0};
        int64_t node = 0;
        size_t count = strcspn(text, ",");
        bool is_short = count < sizeof number;
        memcpy(number, text, is_short ? count : 0);
        enum pyr_err err = parse_number(number, range, &node, reterr);
        if (err != PYR_OK) {
            err_wrap(reterr, "--without");
            return err;
        }
        options->nodes[options->node_count++].node = (struct node_id){(int32_t)node};
        text += count + (text[count] == ',');
    }
    ASSERT(options->node_count <= WIRE_REPLICAS_MAX);
    return PYR_OK;
}

/* Ask the replica of @partition on @node. Return whether it goes on without them. */
static bool replica_ask(struct reach *reach,
                        const struct elect_options *options,
                        const struct view_partition *partition,
                        struct node_id node)
{
    struct client_call call = {.target = CLIENT_NODE, .node = node};
    struct wire_message message = {.kind = WIRE_VOTERS_BURY,
                                   .shard = folder_shard_key(partition->name)};
    struct pyr_error error = {0};
    ASSERT(options->node_count > 0);
    message.as.voters_bury = (struct wire_voters_bury){.log = partition->row->log,
                                                       .nodes = options->nodes,
                                                       .node_count = options->node_count};
    bool is_done = client_ask(reach->client, &call, &message, NULL, &error) == PYR_OK;
    struct bytes told = is_done ? call.answer.as.log_answer.message : bytes_of_text(error.message);
    char text[sizeof error.message];
    (void)snprintf(text, sizeof text, "%.*s", (int)told.count, (const char *)told.data);
    if (options->reach.is_json) {
        (void)printf("{");
        json_field(false, "log", partition->name);
        (void)printf(",\"node\":%" PRId32 ",\"is_done\":%s", node.value,
                     is_done ? "true" : "false");
        json_field(true, is_done ? "message" : "error", text);
        (void)printf("}\n");
    } else {
        (void)printf("%s: node %" PRId32 "%s%s\n", partition->name, node.value,
                     is_done ? " goes on without them: " : ": ", text);
    }
    client_call_release(reach->client, &call);
    return is_done;
}

static bool is_named(const struct elect_options *options, struct node_id node)
{
    bool is_named = false;
    ASSERT(node.value > 0);
    for (uint32_t index = 0; index < options->node_count; index++) {
        is_named |= node_id_equal(options->nodes[index].node, node);
    }
    return is_named;
}

/* Return whether all nodes that get the order hear @node. */
static bool is_heard_by_all(const struct elect_options *options,
                            const struct view *view,
                            struct node_id node)
{
    bool is_heard = true;
    ASSERT(view->answer != NULL);
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        is_heard &= !other->is_up || is_named(options, other->row->node) || node_hears(other, node);
    }
    return is_heard;
}

/* Refuse the order if a node that it names tells of a copy of @partition that has a vote. Replicas
 * that do not hear that node would believe it, and two could lead. In the midst of a change it may
 * be the copy that takes the place of the lost one: who hears it knows the two apart. */
static enum pyr_err order_check(const struct elect_options *options,
                                const struct view *view,
                                const struct view_partition *partition,
                                struct pyr_error *reterr)
{
    ASSERT(partition->row != NULL);
    for (uint32_t index = 0; index < partition->copy_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        bool votes =
            replica->has_answer && !replica->is_joining && replica->role != VIEW_ROLE_STOPPED;
        /* In a large cluster, who only learns the cluster's own log is not said to join it. */
        votes = votes && (partition != view->meta || replica->end > 0);
        if (votes && is_named(options, replica->node) &&
            !(replica->is_changing && is_heard_by_all(options, view, replica->node))) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "node %" PRId32 " is not gone: it answers, and has its copy of %s. "
                           "Nothing was done",
                           replica->node.value, partition->name);
        }
    }
    return PYR_OK;
}

/* Let @partition elect. Return whether it can, as far as its replicas say. */
static bool partition_elect(struct reach *reach,
                            const struct elect_options *options,
                            const struct view *view,
                            const struct view_partition *partition)
{
    bool is_done = false;
    ASSERT(partition->row != NULL);
    for (uint32_t index = 0; index < partition->copy_count; index++) {
        const struct view_node *node = view_node(view, partition->replicas[index].node);
        if (node && node->is_up && !is_named(options, partition->replicas[index].node)) {
            is_done |= replica_ask(reach, options, partition, partition->replicas[index].node);
        }
    }
    return is_done;
}

static enum pyr_err elect(struct reach *reach,
                          const struct elect_options *options,
                          const char *name,
                          bool *ret_is_done,
                          struct pyr_error *reterr)
{
    struct view *view = NULL;
    enum pyr_err err = view_open(reach, NULL, &view, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint32_t first = 0;
    uint32_t count = view->partition_count + 1; /* The metadata log stands behind them. */
    if (name) {
        err = view_scope(view, name, &first, &count, reterr);
    }
    for (uint32_t index = first; err == PYR_OK && index < first + count; index++) {
        const struct view_partition *partition = &view->partitions[index];
        err = partition->leader.value == 0 ? order_check(options, view, partition, reterr) : PYR_OK;
    }
    uint32_t asked = 0;
    *ret_is_done = true;
    for (uint32_t index = first; err == PYR_OK && index < first + count; index++) {
        if (view->partitions[index].leader.value == 0) {
            *ret_is_done &= partition_elect(reach, options, view, &view->partitions[index]);
            asked++;
        }
    }
    if (err == PYR_OK && asked == 0 && !options->reach.is_json) {
        (void)printf("nothing to do: each has a leader\n");
    }
    if (err == PYR_OK && view->meta->leader.value == 0 && !options->reach.is_json) {
        (void)fputs(name ? meta_is_left : meta_is_late, stdout);
    }
    view_close(reach, view);
    return err;
}

static int elect_run(const struct args_command *command, int argc, char **argv)
{
    struct elect_options options = {.without = NULL};
    struct args_found found;
    struct reach reach;
    struct pyr_error error;
    bool is_done = false;
    int status = args_begin(command, argc, argv, &options, &found);
    if (status < 0 && !options.without) {
        (void)err_set(&error, PYR_ERR_INVALID,
                      "which nodes are gone for ever? --without=NODE,NODE");
        status = args_fail(command, &error);
    }
    if (status < 0 && nodes_parse(&options, &error) != PYR_OK) {
        status = args_fail(command, &error);
    }
    if (status < 0 && !options.accepts_loss) {
        (void)fputs(warning, stderr);
        status = 1;
    }
    if (status < 0) {
        status = reach_open(command, &options.reach, &reach);
    }
    if (status >= 0) {
        return status;
    }
    ASSERT(found.operand_count <= 1);
    const char *name = found.operand_count > 0 ? found.operands[0] : NULL;
    enum pyr_err err = elect(&reach, &options, name, &is_done, &error);
    reach_close(&reach);
    return err == PYR_OK ? !is_done : args_fail(command, &error);
}

#define FIELD(name) .field = offsetof(struct elect_options, name)

static const struct args_option elect_table[] = {
    {.name = "without",
     .value = "NODES",
     .kind = ARGS_TEXT,
     FIELD(without),
     .help = "nodes whose disks are gone for ever, such as 2,3"},
    {.name = "accept-loss",
     .kind = ARGS_FLAG,
     FIELD(accepts_loss),
     .help = "do it; without this it is only said what it means"},
    REACH_ROWS(offsetof(struct elect_options, reach), "print a JSON object for each replica asked"),
};

static const char *const elect_usage[] = {
    "pyralog cluster elect --without=NODES [--accept-loss] [TOPIC[-PARTITION]]", NULL};
static const char *const elect_about[] = {
    "Lets partitions that cannot elect a leader do so without nodes that are gone for ever.",
    "What only those had is lost. Without a topic: all that have no leader, the cluster's own",
    "log among them. The order holds until a node is started again: give the partitions new",
    "copies at once, see pyralog cluster remove.", NULL};
static const char *const elect_examples[] = {"pyralog cluster elect --without=2,3",
                                             "pyralog cluster elect --without=2,3 --accept-loss",
                                             NULL};

const struct args_command cluster_elect_command = {
    .words = "pyralog cluster elect",
    .summary = "lead without nodes that are gone for ever",
    .usage = elect_usage,
    .about = elect_about,
    .options = elect_table,
    .option_count = sizeof elect_table / sizeof *elect_table,
    .operand = "TOPIC",
    .operands_max = 1,
    .examples = elect_examples,
    .run = elect_run,
};
