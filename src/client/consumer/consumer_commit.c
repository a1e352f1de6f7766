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

bool consumer_mark_processed(struct pyr_consumer *consumer)
{
    bool has_changed = false;

    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (source->assignment && source->offset_to_commit != source->offset_processed) {
            source->offset_to_commit = source->offset_processed;
            has_changed = true;
        }
    }
    return has_changed;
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
    bool is_transient = err == PYR_ERR_TIMEOUT || err == PYR_ERR_BUSY;
    if (!is_transient && err != PYR_ERR_CONDITION && !membership->is_commit_awaited) {
        membership->commit_error = membership->commit_result;
    }
}

static enum pyr_err commit_begin(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint32_t timeout_ms = membership->is_commit_awaited ? 0 : CONSUMER_BACKGROUND_COMMIT_MS;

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
        result->code = commit_begin(consumer, result);
        if (result->code != PYR_OK) {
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

/* Commit the marked offsets, and wait up to @timeout_ms for the result. Unless an offset
 * @has_changed, this continues the wait of an earlier call that has timed out. */
static enum pyr_err commit_await(struct pyr_consumer *consumer,
                                 bool has_changed,
                                 int64_t timeout_ms,
                                 struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint64_t deadline_ns = api_deadline_ns(consumer->client, timeout_ms);

    if (has_changed || !membership->is_commit_awaited) {
        membership->is_commit_wanted = true;
        membership->is_commit_awaited = true;
    }
    uint64_t seen = consumer_event_count(consumer);
    while (!consumer_commits_advance(consumer)) {
        if (!consumer_wait(consumer, &consumer->commit_notifier, seen, IO_TIME_NEVER,
                           deadline_ns)) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "the commit has not finished yet");
        }
        seen = consumer_event_count(consumer);
    }
    membership->is_commit_awaited = false;

    if (membership->commit_result.code != PYR_OK && reterr) {
        *reterr = membership->commit_result;
    }
    return membership->commit_result.code;
}

/* Check that @consumer can commit, and count all returned records as processed. */
static enum pyr_err commit_prepare(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));

    if (!consumer->membership) {
        return err_set(reterr, PYR_ERR_INVALID, "this consumer is not in a group");
    }
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        consumer->sources[index].offset_processed = consumer->sources[index].offset_returned;
    }
    return PYR_OK;
}

enum pyr_err pyr_consumer_commit_start(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(commit_prepare(consumer, reterr));

    (void)consumer_mark_processed(consumer);
    consumer->membership->is_commit_wanted = true;
    (void)consumer_commits_advance(consumer);
    return PYR_OK;
}

enum pyr_err pyr_consumer_commit_within(struct pyr_consumer *consumer,
                                        int64_t timeout_ms,
                                        struct pyr_error *reterr)
{
    TRY(commit_prepare(consumer, reterr));

    return commit_await(consumer, consumer_mark_processed(consumer), timeout_ms, reterr);
}

enum pyr_err pyr_consumer_commit(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    return pyr_consumer_commit_within(consumer, -1, reterr);
}

enum pyr_err pyr_consumer_commit_offset_within(struct pyr_consumer *consumer,
                                               const char *topic,
                                               uint32_t partition,
                                               int64_t offset,
                                               int64_t timeout_ms,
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
            bool has_changed = source->offset_to_commit != offset;
            source->offset_to_commit = offset;
            return commit_await(consumer, has_changed, timeout_ms, reterr);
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
                                        struct pyr_error *reterr)
{
    return pyr_consumer_commit_offset_within(consumer, topic, partition, offset, -1, reterr);
}
