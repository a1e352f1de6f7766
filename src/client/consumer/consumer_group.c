/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects a consumer to its group: applies assignments and revocations, and commits offsets.
 *
 * On assignment, fetchers start at the committed offsets. On revocation, offsets are committed and
 * the fetchers are closed. Both happen on the application's thread, inside a poll. A record counts
 * as processed at the next poll or commit, so if the consumer fails before that, the next owner
 * receives it again.
 */
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/reserved.h"
#include "base/time_units.h"
#include "client/consumer/internal.h"
#include "io/io.h"

struct membership {
    struct pyr_consumer *consumer;
    struct client_group *group;
    struct pyr_group_options options; /* A shallow copy; its string pointers must not be used. */
    uint32_t added; /* Number of assigned partitions that the consumer has started reading. */
    bool is_assignment_pending; /* The application has not been notified of the new assignment. */
    /* The application has been told of its assigned partitions, and they are not revoked yet. */
    bool has_assignment;
    uint64_t commit_ns;          /* Time of the next auto-commit. */
    struct client_commit commit; /* The background commit, while `is_committing`. */
    atomic_bool is_committing;
    atomic_bool has_failed; /* A commit failed, so the committed offsets are unknown. */
};

void pyr_group_options_init(struct pyr_group_options *options)
{
    *options = (struct pyr_group_options){.start_offset = PYR_READ_FIRST,
                                          .commit_ms = CONSUMER_COMMIT_MS_DEFAULT};
}

/* -- Commits -- */

/* Mark all processed offsets to be included in the next commit. */
static void offsets_mark_for_commit(struct pyr_consumer *consumer)
{
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        consumer->sources[index].offset_to_commit = consumer->sources[index].offset_processed;
    }
}

/* Return a new array of the offsets that have changed since the last commit, and store their number
 * in *@ret_count. Return NULL if out of memory. */
static struct client_commit_offset *rows_make(struct pyr_consumer *consumer, uint32_t *ret_count)
{
    struct membership *membership = consumer->membership;
    struct client_commit_offset *rows = calloc(consumer->source_count + 1, sizeof *rows);
    bool has_failed = atomic_exchange(&membership->has_failed, false);
    uint32_t count = 0;
    for (uint32_t index = 0; index < consumer->source_count && rows; index++) {
        struct source *source = &consumer->sources[index];
        if (has_failed) {
            source->offset_last_commit = -1;
        }
        if (source->assignment && source->offset_to_commit >= 0 &&
            source->offset_to_commit != source->offset_last_commit) {
            rows[count++] = (struct client_commit_offset){
                .assignment = source->assignment,
                .offset = source->offset_to_commit,
                .epoch = client_reader_epoch_before(source->reader, source->offset_to_commit)};
            source->offset_last_commit = source->offset_to_commit;
        }
    }
    *ret_count = count;
    return rows;
}

static void commit_done(struct client_commit *commit)
{
    struct membership *membership = commit->ctx;
    ASSERT(atomic_load(&membership->is_committing));

    if (commit->error.code != PYR_OK) {
        atomic_store(&membership->has_failed, true);
    }
    atomic_store(&membership->is_committing, false);
    /* The consumer is still valid here, because it cannot be freed until this callback returns. */
    consumer_notify(membership->consumer);
}

/* Wait for the background commit, which ends by its deadline at the latest. */
static void commit_wait(struct membership *membership)
{
    const struct timespec pause = {.tv_nsec = (long)NS_PER_MS};

    while (atomic_load(&membership->is_committing)) {
        (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
    }
}

/* Commit the consumer's offsets to its group. If @is_blocking, wait up to @timeout_ms for the
 * result (0: the client's timeout). */
static enum pyr_err offsets_commit(struct pyr_consumer *consumer,
                                   bool is_blocking,
                                   uint32_t timeout_ms,
                                   struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint32_t count = 0;
    if (!is_blocking && atomic_load(&membership->is_committing)) {
        /* Another commit is in flight. The next commit will include these offsets. */
        return PYR_OK;
    }
    commit_wait(membership);
    struct client_commit_offset *rows = rows_make(consumer, &count);
    enum pyr_err err = PYR_OK;
    if (!rows) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an offset commit");
    } else if (count > 0 && is_blocking) {
        /* This commit includes the offsets of any failed background commit, so forget that
         * failure. */
        membership->commit.error.code = PYR_OK;
        err = client_group_commit(membership->group, rows, count, timeout_ms, reterr);
    } else if (count > 0) {
        membership->commit = (struct client_commit){.done = commit_done,
                                                    .ctx = membership,
                                                    .timeout_ms = CONSUMER_REVOKE_COMMIT_MS_MAX};
        atomic_store(&membership->is_committing, true);
        err =
            client_group_commit_start(membership->group, rows, count, &membership->commit, reterr);
        if (err != PYR_OK) {
            atomic_store(&membership->is_committing, false);
        }
    }
    free(rows);
    if (err != PYR_OK) {
        atomic_store(&membership->has_failed, true);
    }
    return err;
}

/* Return and clear a permanent error of the last background commit. Transient errors are ignored,
 * because the next commit includes the same offsets. A lost assignment is ignored too, because the
 * next client_group_step revokes it. */
static enum pyr_err commit_error_take(struct membership *membership, struct pyr_error *reterr)
{
    if (atomic_load(&membership->is_committing)) {
        return PYR_OK; /* No result yet. */
    }
    enum pyr_err err = membership->commit.error.code;
    bool is_transient = err == PYR_ERR_TIMEOUT || err == PYR_ERR_BUSY;
    bool has_lost_assignment = err == PYR_ERR_CONDITION;
    if (err == PYR_OK || is_transient || has_lost_assignment) {
        return PYR_OK;
    }
    if (reterr) {
        *reterr = membership->commit.error;
        err_wrap(reterr, "cannot commit the group's offsets");
    }
    membership->commit.error.code = PYR_OK;
    return err;
}

enum pyr_err consumer_group_commit_start_offset(struct pyr_consumer *consumer,
                                                struct source *source)
{
    struct membership *membership = consumer->membership;
    int64_t offset = client_reader_offset(source->reader);

    source->offset_returned = offset;
    source->offset_processed = offset;
    source->offset_to_commit = offset;
    if (atomic_load(&membership->is_committing)) {
        /* Another commit is in flight; the next one will include this partition's starting offset.
         * PYR_ERR_TIMEOUT tells the caller to call again later. */
        return PYR_ERR_TIMEOUT;
    }
    if (source->offset_last_commit == offset && !atomic_load(&membership->has_failed)) {
        return PYR_OK;
    }
    /* If the commit cannot start, the next poll retries it. */
    (void)offsets_commit(consumer, false, 0, NULL);
    return PYR_ERR_TIMEOUT;
}

/* Check that @consumer can commit, and mark all returned records as processed. */
static enum pyr_err commit_prepare(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));

    if (!consumer->membership) {
        return err_set(reterr, PYR_ERR_INVALID, "this consumer is not in a group");
    }
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        consumer->sources[index].offset_processed = consumer->sources[index].offset_returned;
    }
    offsets_mark_for_commit(consumer);
    return PYR_OK;
}

enum pyr_err pyr_consumer_commit(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(commit_prepare(consumer, reterr));

    return offsets_commit(consumer, true, 0, reterr);
}

enum pyr_err pyr_consumer_commit_start(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(commit_prepare(consumer, reterr));

    return offsets_commit(consumer, false, 0, reterr);
}

enum pyr_err pyr_consumer_commit_offset(struct pyr_consumer *consumer,
                                        const char *topic,
                                        uint32_t partition,
                                        int64_t offset,
                                        struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));
    TRY(api_check_topic(topic, reterr));
    if (!consumer->membership || consumer->membership->options.commit_ms > 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot commit a specific offset: first join a group with auto-commit "
                       "off (commit_ms = 0)");
    }
    if (offset < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot commit the negative offset %" PRId64,
                       offset);
    }
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (source->assignment && source->number == partition &&
            strcmp(client_topic_name(source->topic), topic) == 0) {
            source->offset_to_commit = offset;
            return offsets_commit(consumer, true, 0, reterr);
        }
    }
    return err_set(reterr, PYR_ERR_CONDITION,
                   "cannot commit %s-%" PRIu32 ": the group has not assigned it to this consumer",
                   topic, partition);
}

/* -- Assignment and revocation -- */

static void on_assigned(void *ctx, const struct client_assignment *assignments, uint32_t count)
{
    struct pyr_consumer *consumer = ctx;
    ASSERT(assignments || count == 0);

    consumer->membership->added = 0;
    consumer->membership->is_assignment_pending = true;
}

static void on_revoked(void *ctx,
                       const struct client_assignment *assignments,
                       uint32_t count,
                       bool is_lost)
{
    struct pyr_consumer *consumer = ctx;
    struct membership *membership = consumer->membership;
    ASSERT(assignments || count == 0);

    if (membership->options.on_revoked && !membership->is_assignment_pending) {
        membership->options.on_revoked(membership->options.ctx, is_lost);
    }
    if (membership->options.commit_ms > 0) {
        offsets_mark_for_commit(consumer);
    }
    if (!is_lost) {
        /* Commit the offset_to_commit of every partition, including offsets deferred while another
         * commit was in flight. If this fails, the partitions' next owner rereads some records. */
        (void)offsets_commit(consumer, true, CONSUMER_REVOKE_COMMIT_MS_MAX, NULL);
    }
    commit_wait(membership);
    sources_remove(consumer, NULL, PYR_PARTITION_ALL);
    membership->added = 0;
    membership->is_assignment_pending = false;
    membership->has_assignment = false;
}

/* Start consuming the assigned partitions, and notify the application. */
static enum pyr_err assignment_apply(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint32_t count = 0;
    const struct client_assignment *assignments =
        client_group_assignments(membership->group, &count);
    while (membership->added < count) {
        const struct client_assignment *assignment = &assignments[membership->added];
        const struct position place = {.offset = assignment->offset >= 0
                                                     ? assignment->offset
                                                     : membership->options.start_offset,
                                       .epoch = assignment->epoch};
        TRY(source_add(consumer, assignment->topic, assignment->number, &place, reterr));
        consumer->sources[consumer->source_count - 1].assignment = assignment;
        membership->added++;
    }
    membership->is_assignment_pending = false;
    membership->has_assignment = true;
    for (uint32_t index = 0; index < count && membership->options.on_assigned; index++) {
        membership->options.on_assigned(membership->options.ctx, assignments[index].topic,
                                        assignments[index].number, assignments[index].offset);
    }
    return PYR_OK;
}

enum pyr_err consumer_group_step(struct pyr_consumer *consumer,
                                 uint64_t deadline_ns,
                                 struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint64_t now_ns = io_now_mono_ns(consumer->client->io);
    uint64_t left_ms = deadline_ns > now_ns ? (deadline_ns - now_ns) / NS_PER_MS : 0;
    uint32_t wait_ms = (uint32_t)MIN(left_ms, CONSUMER_STEP_MS_MAX);
    TRY(client_group_step(membership->group, wait_ms, reterr));

    TRY(commit_error_take(membership, reterr));
    if (membership->is_assignment_pending) {
        TRY(assignment_apply(consumer, reterr));
    }
    if (membership->options.commit_ms > 0 && membership->commit_ns <= now_ns) {
        membership->commit_ns = now_ns + (membership->options.commit_ms * NS_PER_MS);
        offsets_mark_for_commit(consumer);
        /* Ignore a failure, because the next commit will include these offsets. */
        (void)offsets_commit(consumer, false, 0, NULL);
    }
    return PYR_OK;
}

/* -- Joining and leaving -- */

enum pyr_err pyr_consumer_join(struct pyr_consumer *consumer,
                               const char *group,
                               const struct pyr_group_options *options,
                               struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));
    TRY(RESERVED_CHECK(options, reterr));

    if (consumer->membership || !group || options->topic_count == 0 ||
        (uint32_t)options->assignor > PYR_ASSIGNOR_ROUND_ROBIN ||
        options->start_offset < PYR_READ_FIRST) {
        return err_set(reterr, PYR_ERR_INVALID, "%s",
                       consumer->membership ? "this consumer is already in a group"
                                            : "joining a group needs a name, a topic, a valid "
                                              "assignor and a valid start offset");
    }
    struct membership *membership = calloc(1, sizeof *membership);
    if (!membership) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a group member");
    }
    membership->consumer = consumer;
    membership->options = *options;
    const struct client_group_options inner = {.name = group,
                                               .topics = options->topics,
                                               .topic_count = (uint32_t)options->topic_count,
                                               .instance = options->instance,
                                               .assignor = options->assignor,
                                               .session_ms = options->session_ms,
                                               .rebalance_ms = options->poll_ms_max,
                                               .on_assigned = on_assigned,
                                               .on_revoked = on_revoked,
                                               .ctx = consumer};
    enum pyr_err err =
        client_group_open(consumer->client->client, &inner, &membership->group, reterr);
    if (err != PYR_OK) {
        free(membership);
        err_wrap(reterr, "group '%s'", group);
        return err;
    }
    consumer->membership = membership;
    return PYR_OK;
}

bool pyr_consumer_has_assignment(const struct pyr_consumer *consumer)
{
    return consumer->membership && consumer->membership->has_assignment;
}

void consumer_group_close(struct pyr_consumer *consumer)
{
    struct membership *membership = consumer->membership;
    if (membership) {
        commit_wait(membership);
        client_group_close(membership->group);
        ASSERT(!atomic_load(&membership->is_committing));
        free(membership);
        consumer->membership = NULL;
    }
}

void pyr_consumer_leave(struct pyr_consumer *consumer)
{
    if (api_check_fork(consumer->client, NULL) == PYR_OK) {
        consumer_group_close(consumer);
    }
}
