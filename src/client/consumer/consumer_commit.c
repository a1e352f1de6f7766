/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commits a consumer's offsets to its group.
 *
 * Every commit runs in the background, and only one is in flight (CLG-2). To ask for one, set the
 * offset_to_commit of the sources and `is_commit_wanted`. The commit starts as soon as the previous
 * one has ended. It includes the offsets that have changed, or all of them after a failure.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "client/consumer/internal.h"
#include "io/io.h"

void consumer_mark_processed(struct pyr_consumer *consumer)
{
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        consumer->sources[index].offset_to_commit = consumer->sources[index].offset_processed;
    }
}

/* Store the offsets that the next commit must include in @rows, and return their number. */
static uint32_t rows_fill(struct pyr_consumer *consumer, struct client_commit_offset *rows)
{
    uint32_t count = 0;

    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (source->assignment && source->offset_to_commit >= 0 &&
            source->offset_to_commit != source->offset_last_commit &&
            !source_is_recreated(consumer, source)) {
            rows[count++] = (struct client_commit_offset){
                .assignment = source->assignment,
                .offset = source->offset_to_commit,
                .epoch = client_reader_epoch_before(source->reader, source->offset_to_commit)};
            source->offset_last_commit = source->offset_to_commit;
        }
    }
    return count;
}

/* Handle the end of a commit, whose result is in membership->commit_result. */
static void commit_finish(struct pyr_consumer *consumer)
{
    struct membership *membership = consumer->membership;
    enum pyr_err err = membership->commit_result.code;

    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (err != PYR_OK) {
            source->offset_last_commit = -1;
        } else if (source->offset_last_commit >= 0) {
            source->offset_committed = source->offset_last_commit;
        }
    }
    if (err == PYR_OK) {
        consumer->stat.commits++;
        membership->commit_error.code = PYR_OK;
        return;
    }
    consumer->stat.commits_failed++;
    client_log(consumer->client->client, PYR_SEVERITY_WARNING, "group '%s': a commit failed: %s",
               client_group_name(membership->group), membership->commit_result.message);

    /* The next commit makes up for a transient error, and the next step revokes a lost
     * assignment. */
    bool is_transient =
        err == PYR_ERR_OUTCOME_UNKNOWN || err == PYR_ERR_TIMEOUT || err == PYR_ERR_BUSY;
    if (!is_transient && err != PYR_ERR_CONDITION) {
        membership->commit_error = membership->commit_result;
    }
}

static enum pyr_err commit_begin(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint32_t timeout_ms = membership->is_commit_blocking ? 0 : CONSUMER_BACKGROUND_COMMIT_MS;

    struct client_commit_offset *rows = calloc(consumer->source_count + 1, sizeof *rows);
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an offset commit");
    }
    uint32_t count = rows_fill(consumer, rows);
    enum pyr_err err = PYR_OK;
    if (count > 0) {
        err = client_group_commit_start(membership->group, rows, count, timeout_ms, reterr);
        membership->is_committing = err == PYR_OK;
    }
    free(rows);
    return err;
}

bool consumer_commits_advance(struct pyr_consumer *consumer)
{
    struct membership *membership = consumer->membership;
    struct pyr_error *result = &membership->commit_result;

    if (membership->is_committing && !client_group_is_committing(membership->group)) {
        membership->is_committing = false;
        result->code = client_group_commit_wait(membership->group, result);
        commit_finish(consumer);
    }
    if (membership->is_commit_wanted && !membership->is_committing) {
        membership->is_commit_wanted = false;
        if (commit_begin(consumer, result) != PYR_OK) {
            commit_finish(consumer);
        }
    }
    return !membership->is_committing;
}

enum pyr_err consumer_group_commit_start_offset(struct pyr_consumer *consumer,
                                                struct source *source)
{
    int64_t offset = client_reader_offset(source->reader);

    source->offset_returned = offset;
    source->offset_processed = offset;
    source->offset_to_commit = offset;
    if (source->offset_committed == offset) {
        return PYR_OK;
    }
    consumer->membership->is_commit_wanted = true;
    (void)consumer_commits_advance(consumer);
    return PYR_ERR_TIMEOUT;
}

/* -- Commits that the application asks for -- */

static enum pyr_err check_membership(const struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));

    if (!consumer->membership) {
        return err_set(reterr, PYR_ERR_INVALID, "this consumer is not in a group");
    }
    return PYR_OK;
}

enum pyr_err consumer_commit_result(const struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    const struct pyr_error *result = &consumer->membership->commit_result;

    if (result->code == PYR_OK) {
        return PYR_OK;
    }
    /* A commit times out, without an unknown outcome, only while it waits for a connection. */
    return err_set(reterr, result->code == PYR_ERR_TIMEOUT ? PYR_ERR_UNREACHABLE : result->code,
                   "the commit has failed: %s", result->message);
}

/* Wait until @deadline_ns for all commits that were asked for, and return the last one's result. */
static enum pyr_err commits_wait(struct pyr_consumer *consumer,
                                 uint64_t deadline_ns,
                                 struct pyr_error *reterr)
{
    uint64_t seen = consumer_event_count(consumer);

    while (!consumer_commits_advance(consumer)) {
        if (!consumer_wait(consumer, &consumer->wait_notifier, seen, IO_TIME_NEVER, deadline_ns)) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "the commit has not finished yet");
        }
        seen = consumer_event_count(consumer);
    }
    consumer->membership->commit_error.code = PYR_OK; /* The caller reports it, not a poll. */
    return consumer_commit_result(consumer, reterr);
}

/* Commit the marked offsets, and wait up to @timeout_ms. An earlier failure no longer counts,
 * because this commit repeats those offsets. */
static enum pyr_err commit_marked(struct pyr_consumer *consumer,
                                  int64_t timeout_ms,
                                  struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;

    membership->is_commit_blocking = timeout_ms != 0;
    (void)consumer_commits_advance(consumer);
    membership->commit_result.code = PYR_OK;
    membership->is_commit_wanted = true;
    enum pyr_err err =
        commits_wait(consumer, api_deadline_ns(consumer->client, timeout_ms), reterr);
    membership->is_commit_blocking = false;
    return err;
}

enum pyr_err pyr_consumer_wait(struct pyr_consumer *consumer,
                               int64_t timeout_ms,
                               struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));
    uint64_t deadline_ns = api_deadline_ns(consumer->client, timeout_ms);

    TRY(assignments_wait(consumer, &consumer->wait_notifier, deadline_ns, reterr));
    return consumer->membership ? commits_wait(consumer, deadline_ns, reterr) : PYR_OK;
}

/* Make the next commit include all records that were returned. */
static enum pyr_err mark_returned(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(check_membership(consumer, reterr));

    for (uint32_t index = 0; index < consumer->source_count; index++) {
        consumer->sources[index].offset_processed = consumer->sources[index].offset_returned;
    }
    consumer_mark_processed(consumer);
    return PYR_OK;
}

enum pyr_err pyr_consumer_commit(struct pyr_consumer *consumer,
                                 int64_t timeout_ms,
                                 struct pyr_error *reterr)
{
    TRY(mark_returned(consumer, reterr));

    return commit_marked(consumer, timeout_ms, reterr);
}

/* Make the next commit include @offset for @partition of @topic. */
static enum pyr_err mark_offset(struct pyr_consumer *consumer,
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
                       "off (commit_ms = PYR_OFF)");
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
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_CONDITION,
                   "cannot commit %s-%" PRIu32 ": the group has not assigned it to this consumer",
                   topic, partition);
}

enum pyr_err pyr_consumer_commit_offset(struct pyr_consumer *consumer,
                                        const char *topic,
                                        uint32_t partition,
                                        int64_t offset,
                                        int64_t timeout_ms,
                                        struct pyr_error *reterr)
{
    TRY(mark_offset(consumer, topic, partition, offset, reterr));

    return commit_marked(consumer, timeout_ms, reterr);
}
