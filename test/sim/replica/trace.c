/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints the history of a run: one line per state change, one column per replica.
 *
 *     [   412.093] node 2 log 0: leads 5.2              | 1 F 4.1 40/38 | 2 L 5.2 41/38 | 3 down
 *
 * A column shows the role, promised epoch, log end offset and high watermark. Tracing draws no
 * random numbers and changes no state, so it does not affect the run.
 */
#include <inttypes.h>
#include <stdarg.h>

#include "base/strbuf.h"
#include "sim/replica/internal.h"

enum { LINE_BYTES = 512, WHAT_COLUMN = 56 };

static void put_epoch(struct strbuf *text, int32_t epoch)
{
    if (epoch == EPOCH_NONE) {
        strbuf_put(text, "-");
        return;
    }
    epoch_put_text(text, epoch);
}

static void put_column(struct strbuf *text, const struct world *world, int32_t number, uint32_t log)
{
    static const char *const roles[] = {"F", "C", "L", "S"};
    const struct world_node *node = &world->nodes[number];
    const struct world_replica *replica = &node->replicas[log];
    strbuf_format(text, "| %d ", number + 1);
    if (node->state != NODE_UP || !replica->replica) {
        strbuf_put(text, node->state == NODE_OPENING ? "starting " : "down ");
        return;
    }
    const struct consensus *core = replica_consensus(replica->replica);
    strbuf_put(text, roles[core->role]);
    strbuf_put(text, " ");
    put_epoch(text, core->promised_epoch);
    strbuf_format(text, " %" PRId64 "/%" PRId64 "%s ", core->epochs.offset_end, core->committed,
                  node->paused_ns > world->now_ns ? " paused" : "");
}

static void put_time(struct strbuf *text, const struct world *world)
{
    strbuf_format(text, "[%10.3f] ", (double)world->now_ns / (double)NS_PER_MS);
}

void history_line(struct world *world, int32_t node, uint32_t log, const char *format, ...)
{
    char line[LINE_BYTES];
    struct strbuf text = strbuf_of(line, sizeof line);
    put_time(&text, world);
    if (node != NO_NODE) {
        strbuf_format(&text, "node %d ", node + 1);
    }
    if (log < world->options->logs) {
        strbuf_format(&text, "log %u: ", log);
    }
    char what[LINE_BYTES / 2];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(what, sizeof what, format, arguments);
    va_end(arguments);
    strbuf_put(&text, what);
    while (text.count < WHAT_COLUMN) {
        strbuf_put(&text, " ");
    }
    for (int32_t number = 0; log < world->options->logs && number < world->options->nodes;
         number++) {
        put_column(&text, world, number, log);
    }
    (void)fprintf(world->options->history, "%s\n", line);
}

static void put_message(struct strbuf *text, const struct consensus_message *message)
{
    static const char *const names[CONSENSUS_MESSAGE_KINDS] = {"none",
                                                               "prevote",
                                                               "prevote response",
                                                               "vote",
                                                               "vote response",
                                                               "append",
                                                               "append response",
                                                               "transfer leadership",
                                                               "get log end",
                                                               "get log end response",
                                                               "install snapshot",
                                                               "repair",
                                                               "repair response"};
    static const char *const outcomes[] = {"refused", "match", "diverged", "unknown"};
    strbuf_format(text, "%s epoch ", names[message->kind]);
    put_epoch(text, message->epoch);
    strbuf_put(text, " promise ");
    put_epoch(text, message->promised_epoch);
    if (message->kind == CONSENSUS_PREVOTE || message->kind == CONSENSUS_VOTE) {
        strbuf_put(text, " log ");
        quorum_position_put_text(text, message->as.vote_request.log);
    } else if (message->kind == CONSENSUS_PREVOTE_RESPONSE ||
               message->kind == CONSENSUS_VOTE_RESPONSE) {
        strbuf_put(text, message->as.vote_response.is_granted ? " granted" : " refused");
    } else if (message->kind == CONSENSUS_APPEND) {
        strbuf_put(text, " after ");
        quorum_position_put_text(text, message->as.batches.before);
        strbuf_format(text, " to %" PRId64 " epoch ", message->as.batches.offset_end);
        put_epoch(text, message->as.batches.epoch);
        strbuf_format(text, " committed %" PRId64, message->as.batches.committed);
    } else if (message->kind == CONSENSUS_APPEND_RESPONSE) {
        const struct consensus_append_response *response = &message->as.response;
        strbuf_format(text, " %s place %" PRId64 " durable %" PRId64, outcomes[response->outcome],
                      response->position, response->durable);
    }
}

void history_msg(struct world *world, const struct world_msg *msg, const char *what)
{
    if (!world->options->history || !world->options->has_messages) {
        return;
    }
    char line[LINE_BYTES];
    struct strbuf text = strbuf_of(line, sizeof line);
    put_time(&text, world);
    strbuf_format(&text, "  %d -> %d log %u %s: ", msg->from + 1, msg->to + 1, msg->log, what);
    if (msg->kind == MSG_MESSAGE) {
        put_message(&text, &msg->inner.message);
    } else {
        strbuf_put(&text, msg->kind == MSG_LIVE ? "heartbeat epoch " : "confirm epoch ");
        put_epoch(&text, msg->epoch);
        strbuf_format(&text, " committed %" PRId64, msg->committed);
    }
    (void)fprintf(world->options->history, "%s\n", line);
}
