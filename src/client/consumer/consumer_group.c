/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/consumer_group - partitions that a group gives a consumer, and takes from it.
 *
 *      poll --> the group's step --> taken: what is done is kept, the readers go
 *                                    given: readers from where the group goes on
 *
 * All of it happens in the program's own thread, from within its polls. So a record counts as
 * worked off when the program polls again, or says so by a commit: whoever falls in between leaves
 * it to the next reader.
 */
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "client/consumer/internal.h"
#include "io/io.h"

struct membership {
    struct pyr_consumer *consumer;
    struct client_group *group;
    struct pyr_group_options options; /* Without texts. */
    uint32_t added;                   /* Shares that the consumer reads. */
    bool is_given;                    /* They are new, and the program was not told yet. */
    uint64_t commit_ns;               /* When to keep what is done. */
    struct client_commit commit;      /* Under way in the background while `is_committing`. */
    atomic_bool is_committing;
    atomic_bool has_failed; /* It, or one before it: what was kept is not known. */
};

void pyr_group_options_init(struct pyr_group_options *options)
{
    ASSERT(options);

    *options = (struct pyr_group_options){.begin = PYR_READ_FIRST,
                                          .commit_ms = CONSUMER_COMMIT_MS_DEFAULT};
}

/* -- Commits -- */

/* Have the next commit keep all that is worked off. */
static void progress_ask(struct pyr_consumer *consumer)
{
    ASSERT(consumer->membership);

    for (uint32_t index = 0; index < consumer->source_count; index++) {
        consumer->sources[index].offset_asked = consumer->sources[index].offset_done;
    }
}

/* Return rows for what was worked off since the last commit, *@ret_count of them; NULL: no memory.
 */
static struct client_progress *rows_make(struct pyr_consumer *consumer, uint32_t *ret_count)
{
    struct membership *membership = consumer->membership;
    struct client_progress *rows = calloc(consumer->source_count + 1, sizeof *rows);
    bool has_failed = atomic_exchange(&membership->has_failed, false);
    uint32_t count = 0;
    for (uint32_t index = 0; index < consumer->source_count && rows; index++) {
        struct source *source = &consumer->sources[index];
        source->offset_kept = has_failed ? -1 : source->offset_kept;
        if (source->share && source->offset_asked >= 0 &&
            source->offset_asked != source->offset_kept) {
            rows[count++] = (struct client_progress){source->share, source->offset_asked, {0}};
            source->offset_kept = source->offset_asked;
        }
    }
    ASSERT(count <= consumer->source_count);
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
    news_come(membership->consumer); /* Which stays until this has returned. */
}

/* Wait for the commit in the background. It ends as every call does. */
static void commit_wait(struct membership *membership)
{
    const struct timespec pause = {.tv_nsec = (long)NS_PER_MS};
    ASSERT(membership->group);

    while (atomic_load(&membership->is_committing)) {
        (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
    }
}

/* Keep what was worked off, in the background or waiting for it: then for @timeout_ms (0: the
 * client's). */
static enum pyr_err progress_keep(struct pyr_consumer *consumer,
                                  bool is_waited,
                                  uint32_t timeout_ms,
                                  struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint32_t count = 0;
    if (!is_waited && atomic_load(&membership->is_committing)) {
        return PYR_OK; /* The next one covers it. */
    }
    commit_wait(membership);
    struct client_progress *rows = rows_make(consumer, &count);
    enum pyr_err err = rows ? PYR_OK : err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for a commit");
    ASSERT(!atomic_load(&membership->is_committing));
    if (count > 0 && is_waited) {
        membership->commit.error.code = PYR_OK; /* This one covers it. */
        err = client_group_commit(membership->group, rows, count, timeout_ms, reterr);
    } else if (count > 0) {
        membership->commit = (struct client_commit){.done = commit_done,
                                                    .ctx = membership,
                                                    .timeout_ms = CONSUMER_KEEP_MS_MAX};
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

/* Take why the last commit in the background was refused for good, once; PYR_OK: it was not. What
 * is only late the next one covers, and that others read there the group's next step tells. */
static enum pyr_err refusal_take(struct membership *membership, struct pyr_error *reterr)
{
    if (atomic_load(&membership->is_committing)) {
        return PYR_OK; /* Its error is not known yet. */
    }
    enum pyr_err err = membership->commit.error.code;
    if (err == PYR_OK || err == PYR_ERR_CONDITION || err == PYR_ERR_TIMEOUT ||
        err == PYR_ERR_BUSY) {
        return PYR_OK;
    }
    ASSERT(membership->group);
    if (reterr) {
        *reterr = membership->commit.error;
        err_wrap(reterr, "the group cannot keep how far it has read");
    }
    membership->commit.error.code = PYR_OK;
    return err;
}

enum pyr_err consumer_group_mark(struct pyr_consumer *consumer, struct source *source)
{
    struct membership *membership = consumer->membership;
    int64_t offset = client_reader_offset(source->reader);
    ASSERT(source->share);

    source->offset_shown = offset;
    source->offset_done = offset;
    source->offset_asked = offset;
    if (atomic_load(&membership->is_committing)) {
        return PYR_ERR_TIMEOUT; /* The next one has it, with those of others. */
    }
    if (source->offset_kept == offset && !atomic_load(&membership->has_failed)) {
        return PYR_OK;
    }
    (void)progress_keep(consumer, false, 0, NULL); /* If it cannot start now, it is tried again. */
    return PYR_ERR_TIMEOUT;
}

/* Check that @consumer can commit; what it has handed out counts as worked off. */
static enum pyr_err commit_check(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    enum pyr_err err = program_check_fork(consumer->client, reterr);
    ASSERT(consumer);

    if (err == PYR_OK && !consumer->membership) {
        err = err_set(reterr, PYR_ERR_INVALID, "this consumer is in no group");
    }
    for (uint32_t index = 0; index < consumer->source_count && err == PYR_OK; index++) {
        consumer->sources[index].offset_done = consumer->sources[index].offset_shown;
    }
    if (err == PYR_OK) {
        progress_ask(consumer);
    }
    return err;
}

enum pyr_err pyr_consumer_commit(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    enum pyr_err err = commit_check(consumer, reterr);
    ASSERT(err != PYR_OK || consumer->membership);

    return err == PYR_OK ? progress_keep(consumer, true, 0, reterr) : err;
}

enum pyr_err pyr_consumer_commit_start(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    enum pyr_err err = commit_check(consumer, reterr);
    ASSERT(err != PYR_OK || consumer->membership);

    return err == PYR_OK ? progress_keep(consumer, false, 0, reterr) : err;
}

enum pyr_err pyr_consumer_commit_offset(struct pyr_consumer *consumer,
                                        const char *topic,
                                        uint32_t partition,
                                        int64_t offset,
                                        struct pyr_error *reterr)
{
    enum pyr_err err = program_check_fork(consumer->client, reterr);
    if (err == PYR_OK) {
        err = program_check_topic(topic, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    if (!consumer->membership || consumer->membership->options.commit_ms > 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot commit a chosen offset: join a group with commit_ms = 0 first");
    }
    if (offset < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot commit the negative offset %" PRId64,
                       offset);
    }
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (source->share && source->number == partition &&
            strcmp(client_topic_name(source->topic), topic) == 0) {
            source->offset_asked = offset;
            return progress_keep(consumer, true, 0, reterr);
        }
    }
    return err_set(reterr, PYR_ERR_CONDITION,
                   "cannot commit %s-%" PRIu32 ": the group has not assigned it to this consumer",
                   topic, partition);
}

/* -- Partitions that come and go -- */

static void shares_given(void *ctx, const struct client_share *shares, uint32_t count)
{
    struct pyr_consumer *consumer = ctx;
    ASSERT(shares || count == 0);

    consumer->membership->added = 0;
    consumer->membership->is_given = true;
}

static void shares_taken(void *ctx, const struct client_share *shares, uint32_t count, bool is_lost)
{
    struct pyr_consumer *consumer = ctx;
    struct membership *membership = consumer->membership;
    ASSERT(shares || count == 0);

    if (membership->options.taken && !membership->is_given) {
        membership->options.taken(membership->options.ctx, is_lost);
    }
    if (membership->options.commit_ms > 0) {
        progress_ask(consumer);
    }
    if (!is_lost) {
        /* Also what a commit was asked for while another was under way. If it fails the next reader
         * begins further back, and reads some again. */
        (void)progress_keep(consumer, true, CONSUMER_KEEP_MS_MAX, NULL);
    }
    commit_wait(membership);
    sources_remove(consumer, NULL, PYR_PARTITION_ALL, true);
    membership->added = 0;
    membership->is_given = false;
}

/* Read what the group gave, and tell the program. */
static enum pyr_err shares_read(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    struct membership *membership = consumer->membership;
    uint32_t count = 0;
    const struct client_share *shares = client_group_shares(membership->group, &count);
    enum pyr_err err = PYR_OK;
    while (membership->added < count && err == PYR_OK) {
        const struct client_share *share = &shares[membership->added];
        const struct place place = {.offset = share->offset >= 0 ? share->offset
                                                                 : membership->options.begin};
        err = source_add(consumer, share->topic, share->number, &place, reterr);
        if (err == PYR_OK) {
            consumer->sources[consumer->source_count - 1].share = share;
            membership->added++;
        }
    }
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(membership->added == count);
    membership->is_given = false;
    for (uint32_t index = 0; index < count && membership->options.given; index++) {
        membership->options.given(membership->options.ctx, shares[index].topic,
                                  shares[index].number, shares[index].offset);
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
    uint32_t wait_ms = left_ms < CONSUMER_STEP_MS_MAX ? (uint32_t)left_ms : CONSUMER_STEP_MS_MAX;
    enum pyr_err err = client_group_step(membership->group, wait_ms, reterr);
    ASSERT(membership->group);

    if (err == PYR_OK) {
        err = refusal_take(membership, reterr);
    }
    if (err == PYR_OK && membership->is_given) {
        err = shares_read(consumer, reterr);
    }
    if (err == PYR_OK && membership->options.commit_ms > 0 && membership->commit_ns <= now_ns) {
        membership->commit_ns = now_ns + (membership->options.commit_ms * NS_PER_MS);
        progress_ask(consumer);
        (void)progress_keep(consumer, false, 0, NULL); /* The next one covers it. */
    }
    return err;
}

/* -- Joining and leaving -- */

enum pyr_err pyr_consumer_join(struct pyr_consumer *consumer,
                               const char *group,
                               const struct pyr_group_options *options,
                               struct pyr_error *reterr)
{
    static const enum client_assignor assignors[] = {[PYR_ASSIGNOR_STICKY] = CLIENT_ASSIGNOR_STICKY,
                                                     [PYR_ASSIGNOR_RANGE] = CLIENT_ASSIGNOR_RANGE,
                                                     [PYR_ASSIGNOR_TURN] =
                                                         CLIENT_ASSIGNOR_ROUND_ROBIN};
    enum pyr_err err = program_check_fork(consumer->client, reterr);
    ASSERT(options);

    if (err != PYR_OK) {
        return err;
    }
    if (consumer->membership || !group || options->topic_count == 0 ||
        (uint32_t)options->assignor > PYR_ASSIGNOR_TURN || options->begin < PYR_READ_FIRST) {
        return err_set(reterr, PYR_ERR_INVALID, "%s",
                       consumer->membership ? "this consumer is in a group already"
                                            : "a group has a name, topics, and a place to begin");
    }
    struct membership *membership = calloc(1, sizeof *membership);
    if (!membership) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for a member of a group");
    }
    membership->consumer = consumer;
    membership->options = *options;
    const struct client_group_options inner = {.name = group,
                                               .topics = options->topics,
                                               .topic_count = (uint32_t)options->topic_count,
                                               .instance = options->instance,
                                               .assignor = assignors[options->assignor],
                                               .session_ms = options->session_ms,
                                               .rebalance_ms = options->poll_ms_max,
                                               .given = shares_given,
                                               .taken = shares_taken,
                                               .ctx = consumer};
    err = client_group_open(consumer->client->client, &inner, &membership->group, reterr);
    if (err != PYR_OK) {
        free(membership);
        err_wrap(reterr, "group '%s'", group);
        return err;
    }
    consumer->membership = membership;
    return PYR_OK;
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
    ASSERT(consumer);

    if (program_check_fork(consumer->client, NULL) == PYR_OK) {
        consumer_group_close(consumer);
    }
}
