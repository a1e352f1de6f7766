/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/disk_trim.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/internal.h"
#include "partition/replica/log_start.h"

enum { TRIM_CALLS_MAX = 32, TRIM_TIMEOUT_MS = 2000 };

/* After a deleted topic's files are removed, this much time passes until a measurement of the disk
 * shows the freed space. */
#define PURGE_SETTLE_NS (2 * NS_PER_S)

/* How long it may take until deleted segments show up as free space, on most file systems. */
#define PROMPT_FREEING_NS (5 * NS_PER_S)

/* After the node has deleted records to free disk space, the diagnostic command `pyralog why`
 * reports that for this long. An operator who runs it daily thus sees every deletion. */
#define TRIM_WARNING_NS (NS_PER_S * 3600 * 24)

/* -- The node that lacks space -- */

static int compare_trimmable(const void *left_log, const void *right_log)
{
    const struct trimmable_log *left = left_log;
    const struct trimmable_log *right = right_log;

    if (left->topic != right->topic) {
        return left->topic < right->topic ? -1 : 1;
    }
    if (left->oldest_ms != right->oldest_ms) {
        return left->oldest_ms < right->oldest_ms ? -1 : 1;
    }
    return memcmp(&left->id, &right->id, sizeof left->id);
}

struct trimmable_topic {
    uint32_t log_count;
    int64_t bytes;
    bool has_segments; /* At least one of the topic's logs has segments that may be deleted. */
    /* The topic's log whose segments are to be deleted next, because they are the oldest; or
     * NULL. */
    struct trimmable_log *oldest;
};

static struct trimmable_topic sum_first_topic(struct trimmable_log *logs, uint32_t count)
{
    struct trimmable_topic topic = {0};

    while (topic.log_count < count && logs[topic.log_count].topic == logs[0].topic) {
        struct trimmable_log *log = &logs[topic.log_count++];
        topic.bytes += log->bytes;
        if (log->oldest_bytes > 0) {
            topic.has_segments = true;
        }
        if (!topic.oldest && log->oldest_bytes > 0 && !log->is_chosen) {
            topic.oldest = log;
        }
    }
    return topic;
}

/* Choose the log in the sorted @logs to delete segments from. Take the largest topic that has
 * deletable segments, and return its log with the oldest ones. Return NULL if there is no such
 * topic. Also return NULL if all such logs of that topic were already chosen since their sizes were
 * measured. */
static struct trimmable_log *choose_log(struct trimmable_log *logs, uint32_t count)
{
    struct trimmable_log *chosen = nullptr;
    int64_t largest_bytes = 0;

    for (uint32_t index = 0; index < count;) {
        const struct trimmable_topic topic = sum_first_topic(logs + index, count - index);
        if (topic.has_segments && topic.bytes > largest_bytes) {
            largest_bytes = topic.bytes;
            chosen = topic.oldest;
        }
        index += topic.log_count;
    }
    return chosen;
}

/* Handle the leader's response to a request to delete segments. A failure needs no handling,
 * because the next survey chooses the log again. */
static void on_trim_done(struct op *op)
{
    struct disk_trimmer *trimmer = op->ctx;

    trimmer->call_count--;
}

static void request_trim(struct broker_shard *broker,
                         struct disk_trimmer *trimmer,
                         const struct trimmable_log *log)
{
    struct message_op *call = leader_call_create(broker, OP_DISK_TRIM, &log->id);
    if (!call) {
        return;
    }
    call->args.disk_trim = (struct wire_disk_trim){.log = log->id,
                                                   .node = broker->node->self.node,
                                                   .raw_offset = log->end,
                                                   .offset = log->record_end};
    call->op.timeout_ms = TRIM_TIMEOUT_MS;
    call->op.done = on_trim_done;
    call->op.ctx = trimmer;
    trimmer->call_count++;
    trimmer->request_ns = broker->now_ns;
    leader_call_start(call);
}

/* Return the free space that the node will have when all pending deletions have taken effect. */
static int64_t expected_free_bytes(struct broker_shard *broker,
                                   const struct disk_survey *survey,
                                   uint64_t low_since_ns)
{
    struct disk_space *space = broker->node->disk;
    struct disk_trimmer *trimmer = &space->monitor.trimmer;
    /* This is negative if limits.disk has been set below the size of the data. */
    int64_t free_bytes = space->limit_bytes - space->appended_bytes;
    /* If the node refuses writes although its deletions must have shown by now, another program has
     * taken the space. */
    bool is_taken = disk_space_full_ns(broker) > 0 && !space->frees_late &&
                    broker->now_ns - trimmer->request_ns > PROMPT_FREEING_NS;

    if (is_taken || trimmer->capacity_ns < low_since_ns ||
        broker->now_ns - trimmer->capacity_ns > DISK_FREEING_NS) {
        trimmer->capacity_bytes = free_bytes + survey->log_bytes;
        trimmer->capacity_ns = broker->now_ns;
    }
    return MAX(free_bytes, trimmer->capacity_bytes - survey->log_bytes);
}

void disk_trim(struct broker_shard *broker,
               const struct disk_survey *survey,
               struct trimmable_log *logs,
               uint64_t low_since_ns)
{
    struct disk_space *space = broker->node->disk;
    struct disk_trimmer *trimmer = &space->monitor.trimmer;

    /* Wait while deleted topics are being purged, which may free enough space. Also wait for
     * replicas that are still starting, because one of them may be the largest. */
    if (survey->is_changing && broker->now_ns - low_since_ns < DISK_FREEING_NS) {
        trimmer->resume_ns = broker->now_ns + PURGE_SETTLE_NS;
    }
    if (broker->now_ns < trimmer->resume_ns) {
        return;
    }
    int64_t free_bytes = expected_free_bytes(broker, survey, low_since_ns);
    if (free_bytes + survey->trimmable_bytes < disk_space_resume_bytes(space)) {
        /* Even deleting every record that may be deleted would leave the disk full, so delete
         * none. */
        return;
    }
    qsort(logs, survey->log_count, sizeof *logs, compare_trimmable);
    int64_t wanted_bytes = disk_space_low_bytes(space) + (space->reserve_bytes / 2);
    while (free_bytes < wanted_bytes && trimmer->call_count < TRIM_CALLS_MAX) {
        struct trimmable_log *log = choose_log(logs, survey->log_count);
        if (!log) {
            return;
        }
        request_trim(broker, trimmer, log);
        log->is_chosen = true;
        log->bytes -= log->oldest_bytes;
        free_bytes += log->oldest_bytes;
    }
}

/* -- The leader -- */

void disk_trim_start(struct hosted_partition *hosted, struct op *op)
{
    const struct wire_disk_trim *trim = &((struct message_op *)op)->args.disk_trim;
    struct broker_shard *broker = hosted->broker;
    struct pyr_error error;
    int64_t count = 0;

    /* Check the policy again, because the node that sent the request may have outdated settings. */
    if (!hosted->is_configured || !disk_policy_covers(hosted)) {
        op_fail_as(broker, op, STATUS_INVALID_REQUEST,
                   "limits.disk_policy does not allow deleting the records of this topic");
        return;
    }
    if (replica_delete_segments(hosted->replica, trim->raw_offset,
                                (struct record_offset){trim->offset}, &count, &error) != PYR_OK) {
        op_fail(broker, op, &error, hosted_leader(hosted));
        return;
    }
    if (count > 0) {
        char text[PYR_ERROR_MESSAGE_MAX];
        (void)snprintf(
            text, sizeof text,
            "node %" PRId32 " is at its disk limit, so log '%s' loses %s before offset %" PRId64
            ", as limits.disk_policy allows",
            trim->node.value, hosted->name, plural((uint64_t)count, "record").text, trim->offset);
        broker_log(broker, "disk_trimmed", "%s", text);
        health_warn(broker, "disk_trimmed", text, broker->now_ns + TRIM_WARNING_NS);
    }
    if (broker->counters) {
        broker->counters->disk_trimmed_records += (uint64_t)count;
    }
    op_complete(broker, op, STATUS_OK);
}
