/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects a consumer to its group: joins, applies assignments and revocations, and leaves.
 *
 * On assignment, fetchers start at the committed offsets. On revocation, offsets are committed and
 * the fetchers are closed. Both happen on the application's thread, inside a poll. A record counts
 * as processed at the next poll or commit, so if the consumer fails before that, the next owner
 * receives it again.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/reserved.h"
#include "base/time_units.h"
#include "client/consumer/internal.h"
#include "io/io.h"

/* -- The partitions of the last assignment -- */

void consumer_group_pause(struct membership *membership,
                          const char *name,
                          int32_t partition,
                          bool is_paused)
{
    uint32_t topic = client_group_topic_index(membership->group, bytes_of_text(name));
    bool is_all = partition == PYR_PARTITION_ALL;

    if (topic < membership->options.topic_count && (is_all || !is_paused)) {
        membership->is_topic_paused[topic] = is_paused;
    }
    for (uint32_t index = 0; index < membership->partition_count; index++) {
        struct pyr_progress *row = &membership->partitions[index];
        if ((is_all || row->partition == (uint32_t)partition) && strcmp(row->topic, name) == 0) {
            row->is_paused = is_paused;
        }
    }
}

static bool starts_paused(const struct membership *membership,
                          const struct client_assignment *assignment)
{
    for (uint32_t index = 0; index < membership->partition_count; index++) {
        const struct pyr_progress *row = &membership->partitions[index];
        if (row->is_paused && row->partition == assignment->number &&
            strcmp(row->topic, assignment->topic) == 0) {
            return true;
        }
    }
    uint32_t topic = client_group_topic_index(membership->group, bytes_of_text(assignment->topic));
    return membership->is_topic_paused[topic];
}

/* Describe the group's current assignment in membership->partitions. */
static void partitions_describe(struct pyr_consumer *consumer)
{
    struct membership *membership = consumer->membership;
    const struct client_assignment *assignments =
        client_group_assignments(membership->group, &membership->partition_count);

    /* These values remain for the partitions that the application has unassigned. */
    for (uint32_t index = 0; index < membership->partition_count; index++) {
        membership->partitions[index] =
            (struct pyr_progress){.topic = assignments[index].topic,
                                  .partition = assignments[index].number,
                                  .position = -1,
                                  .committed = -1,
                                  .end = -1,
                                  .lag = -1};
    }
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        const struct source *source = &consumer->sources[index];
        if (source->assignment) {
            struct pyr_progress *row = &membership->partitions[source->assignment - assignments];
            *row = source_progress(source);
            row->topic = source->assignment->topic; /* This copy outlives the source. */
        }
    }
}

/* -- Assignment and revocation -- */

enum pyr_err consumer_check_no_callback(const struct pyr_consumer *consumer,
                                        struct pyr_error *reterr)
{
    if (consumer->membership && consumer->membership->is_in_callback) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot poll, leave or close a consumer from on_assigned or on_revoked");
    }
    return PYR_OK;
}

static void on_assigned(void *ctx, const struct client_assignment *assignments, uint32_t count)
{
    struct pyr_consumer *consumer = ctx;
    ASSERT(assignments || count == 0);

    consumer->membership->added = 0;
    consumer->membership->is_assignment_pending = true;
}

/* Tell the application, and ask for the last commit of its partitions. */
static void revocation_begin(struct pyr_consumer *consumer, bool is_lost)
{
    struct membership *membership = consumer->membership;

    if (membership->options.on_revoked && membership->has_assignment) {
        partitions_describe(consumer);
        membership->is_in_callback = true;
        membership->options.on_revoked(membership->options.ctx, membership->partitions,
                                       membership->partition_count, is_lost);
        membership->is_in_callback = false;
    }
    membership->is_revoking = true;
    membership->has_assignment = false;

    if (is_lost) {
        consumer->stat.assignments_lost++;
        client_log(consumer->client->client, PYR_SEVERITY_WARNING,
                   "group '%s': the session has ended, and the partitions are lost; joining again",
                   client_group_name(membership->group));
        return;
    }
    if (membership->options.commit_ms > 0) {
        consumer_mark_processed(consumer);
    }
    /* If this commit fails, the partitions' next owner rereads some records. */
    membership->is_commit_wanted = true;
}

static bool on_revoked(void *ctx,
                       const struct client_assignment *assignments,
                       uint32_t count,
                       bool is_lost)
{
    struct pyr_consumer *consumer = ctx;
    struct membership *membership = consumer->membership;
    ASSERT(assignments || count == 0);

    if (!membership->is_revoking) {
        revocation_begin(consumer, is_lost);
    }
    if (!consumer_commits_advance(consumer)) {
        return false;
    }
    sources_remove(consumer, nullptr, PYR_PARTITION_ALL);
    membership->added = 0;
    membership->is_assignment_pending = false;
    membership->is_revoking = false;
    return true;
}

/* Start consuming the assigned partitions, and notify the application. */
static enum pyr_err assignment_apply(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint32_t count = 0;
    const struct client_assignment *assignments =
        client_group_assignments(membership->group, &count);
    int64_t start_offset = membership->options.starts_at_end ? PYR_READ_END : PYR_READ_FIRST;

    while (membership->added < count) {
        const struct client_assignment *assignment = &assignments[membership->added];
        const struct position place = {.offset = assignment->offset >= 0 ? assignment->offset
                                                                         : start_offset,
                                       .epoch = assignment->epoch};
        TRY(source_add(consumer, assignment->topic, assignment->number, &place, reterr));
        struct source *source = &consumer->sources[consumer->source_count - 1];
        source->assignment = assignment;
        source->offset_committed = assignment->offset;
        source->is_paused = starts_paused(membership, assignment);
        membership->added++;
    }
    struct pyr_progress *partitions = calloc(count + 1, sizeof *partitions);
    if (!partitions) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the assigned partitions");
    }
    free(membership->partitions);
    membership->partitions = partitions;
    partitions_describe(consumer);
    membership->is_assignment_pending = false;
    membership->has_assignment = true;
    consumer->stat.assignments++;
    client_log(consumer->client->client, PYR_SEVERITY_INFO,
               "group '%s': assigned %" PRIu32 " partitions", client_group_name(membership->group),
               count);
    if (membership->options.on_assigned) {
        membership->is_in_callback = true;
        membership->options.on_assigned(membership->options.ctx, partitions, count);
        membership->is_in_callback = false;
    }
    return PYR_OK;
}

enum pyr_err consumer_group_step(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;

    TRY(client_group_step(membership->group, 0, reterr));
    if (membership->is_assignment_pending) {
        TRY(assignment_apply(consumer, reterr));
    }

    uint64_t now_ns = io_now_mono_ns(consumer->client->io);
    if (membership->options.commit_ms > 0 && membership->commit_ns <= now_ns) {
        membership->commit_ns = now_ns + ((uint64_t)membership->options.commit_ms * NS_PER_MS);
        consumer_mark_processed(consumer);
        membership->is_commit_wanted = true;
    }
    (void)consumer_commits_advance(consumer);

    enum pyr_err err = membership->commit_error.code;
    if (err != PYR_OK) {
        err_fill(reterr, err, "cannot commit the group's offsets: %s",
                 membership->commit_error.message);
        membership->commit_error.code = PYR_OK;
    }
    return err;
}

uint64_t consumer_group_due_ns(struct pyr_consumer *consumer)
{
    const struct membership *membership = consumer->membership;
    if (!membership) {
        return IO_TIME_NEVER;
    }
    uint64_t due_ns = client_group_due_ns(membership->group);
    bool auto_commits = membership->has_assignment && membership->options.commit_ms > 0;
    return auto_commits ? MIN(due_ns, membership->commit_ns) : due_ns;
}

/* -- Joining and leaving -- */

static enum pyr_err check_join(const struct pyr_consumer *consumer,
                               const char *group,
                               const struct pyr_group_options *options,
                               struct pyr_error *reterr)
{
    if (consumer->membership) {
        return err_set(reterr, PYR_ERR_INVALID, "this consumer is already in a group");
    }
    if (!group || !options || options->topic_count == 0 ||
        options->topic_count > CLIENT_GROUP_TOPICS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "joining a group needs a name, and 1 to %d topics",
                       CLIENT_GROUP_TOPICS_MAX);
    }
    if ((uint32_t)options->assignor > PYR_ASSIGNOR_ROUND_ROBIN || options->commit_ms < PYR_OFF) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid value for assignor or commit_ms");
    }
    return RESERVED_CHECK(options, reterr);
}

enum pyr_err pyr_consumer_join(struct pyr_consumer *consumer,
                               const char *group,
                               const struct pyr_group_options *options,
                               struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));
    TRY(check_join(consumer, group, options, reterr));

    struct membership *membership = calloc(1, sizeof *membership + options->topic_count);
    if (!membership) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a group member");
    }
    membership->options = *options;
    if (options->commit_ms == 0) {
        membership->options.commit_ms = CONSUMER_COMMIT_MS_DEFAULT;
    }
    const struct client_group_options inner = {.name = group,
                                               .topics = options->topics,
                                               .topic_count = (uint32_t)options->topic_count,
                                               .instance = options->instance,
                                               .assignor = options->assignor,
                                               .session_ms = options->session_ms,
                                               .rebalance_ms = options->poll_ms_max,
                                               .on_assigned = on_assigned,
                                               .on_revoked = on_revoked,
                                               .on_event = consumer_notify,
                                               .ctx = consumer};
    enum pyr_err err =
        client_group_open(consumer->client->client, &inner, &membership->group, reterr);
    if (err != PYR_OK) {
        free(membership);
        err_wrap(reterr, "group '%s'", group);
        return err;
    }
    consumer->membership = membership;
    consumer_notify(consumer);
    return PYR_OK;
}

static void membership_free(struct pyr_consumer *consumer)
{
    client_group_close(consumer->membership->group);
    sources_remove(consumer, nullptr, PYR_PARTITION_ALL);
    free(consumer->membership->partitions);
    free(consumer->membership);
    consumer->membership = nullptr;
}

enum pyr_err pyr_consumer_leave(struct pyr_consumer *consumer,
                                int64_t timeout_ms,
                                struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));
    TRY(consumer_check_no_callback(consumer, reterr));
    struct membership *membership = consumer->membership;
    uint64_t deadline_ns = api_deadline_ns(consumer->client, timeout_ms);
    if (!membership) {
        return PYR_OK;
    }

    membership->is_leaving = true;
    uint64_t seen = consumer_event_count(consumer);
    while (!client_group_leave(membership->group)) {
        if (!consumer_wait(consumer, &consumer->poll_notifier, seen, IO_TIME_NEVER, deadline_ns)) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "the consumer has not left its group yet");
        }
        seen = consumer_event_count(consumer);
    }

    enum pyr_err err = consumer_commit_result(consumer, reterr);
    membership_free(consumer);
    consumer_notify(consumer);
    return err;
}

enum pyr_err consumer_group_close(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    if (!membership) {
        return PYR_OK;
    }
    enum pyr_err err = pyr_consumer_leave(consumer, membership->is_leaving ? 0 : -1, reterr);
    if (err != PYR_ERR_TIMEOUT) {
        return err;
    }

    /* If only the request to leave is left, the group notices when the session expires. */
    if (membership->is_committing || membership->has_assignment) {
        err = err_set(reterr, PYR_ERR_OUTCOME_UNKNOWN,
                      "the consumer was closed before its last commit had finished");
    } else {
        err = consumer_commit_result(consumer, reterr);
    }
    membership_free(consumer);
    return err;
}
