/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog consume --group`: consumes as a member of a consumer group.
 *
 * Offsets are committed about once a second and when partitions are revoked, always after the
 * output has been flushed. Delivery is therefore at least once. The start position is committed
 * before the first read; otherwise, with --from=end, a member that takes over after a crash would
 * skip records. On a signal the member leaves the group, so that the others rebalance immediately.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "cli/data/consume.h"
#include "client/consumer/group_member.h"
#include "io/io.h"

#define COMMIT_NS UINT64_C(1000000000)
#define STEP_MS   1000

/* State of this group member. */
struct member_work {
    struct consumption *consumption;
    struct client_group *group;
    const struct client_share *shares; /* Assigned partitions, parallel to the sources. */
    int64_t *committed;                /* Committed offset of each source. */
    uint64_t commit_ns;                /* Time of the next commit. */
    bool has_been_given;
    bool is_marked;         /* The start positions have been committed. */
    struct pyr_error error; /* Error raised in a rebalance callback. */
};

/* Flush stdout and commit the offsets of the printed records. */
static enum pyr_err work_commit(struct member_work *work, struct pyr_error *reterr)
{
    const struct consumption *consumption = work->consumption;
    uint32_t count = 0;
    enum pyr_err err = PYR_OK;
    if (fflush(stdout) != 0) {
        return err_set(reterr, PYR_ERR_IO, "cannot write to standard output");
    }
    struct client_progress *rows = calloc(consumption->source_count + 1U, sizeof *rows);
    ASSERT(rows != NULL);
    for (uint32_t index = 0; index < consumption->source_count; index++) {
        const struct source *source = &consumption->sources[index];
        int64_t offset = source->reader ? client_reader_offset(source->reader) : source->offset;
        if (offset > work->committed[index]) {
            rows[count++] =
                (struct client_progress){.share = &work->shares[index], .offset = offset};
            work->committed[index] = offset;
        }
    }
    if (count > 0) {
        err = client_group_commit(work->group, rows, count, 0, reterr);
    }
    free(rows);
    work->commit_ns = io_now_mono_ns(consumption->reach.io) + COMMIT_NS;
    /* The assignment changed; the next step handles it. */
    return err == PYR_ERR_CONDITION ? PYR_OK : err;
}

static void given(void *ctx, const struct client_share *shares, uint32_t count)
{
    struct member_work *work = ctx;
    struct consumption *consumption = work->consumption;
    ASSERT(consumption->source_count == 0);
    consumption->sources = calloc(count + 1U, sizeof *consumption->sources);
    work->committed = calloc(count + 1U, sizeof *work->committed);
    work->shares = shares;
    work->has_been_given = true;
    work->is_marked = false;
    for (uint32_t index = 0; index < count && work->error.code == PYR_OK; index++) {
        const struct client_share *share = &shares[index];
        struct source *source = &consumption->sources[consumption->source_count++];
        work->committed[index] = share->offset;
        if (source_open(consumption, share->partition, share->number, share->offset, source,
                        &work->error) == PYR_OK) {
            work->error.code = PYR_OK;
        }
    }
}

static void taken(void *ctx, const struct client_share *shares, uint32_t count, bool is_lost)
{
    struct member_work *work = ctx;
    struct consumption *consumption = work->consumption;
    struct pyr_error error;
    ASSERT(shares == work->shares);
    ASSERT(count >= consumption->source_count);
    if (!is_lost && work_commit(work, &error) != PYR_OK && work->error.code == PYR_OK) {
        work->error = error;
    }
    for (uint32_t index = 0; index < consumption->source_count; index++) {
        client_reader_close(consumption->sources[index].reader);
    }
    free(consumption->sources);
    free(work->committed);
    consumption->sources = NULL;
    consumption->source_count = 0;
    work->committed = NULL;
}

/* Print the available records. Return true when consumption is finished or has failed. */
static bool work_print(struct member_work *work, struct pyr_error *reterr)
{
    struct consumption *consumption = work->consumption;
    bool has_any = false;
    bool is_done = work->has_been_given && !consumption->options.is_following;
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < consumption->source_count; index++) {
        struct source *source = &consumption->sources[index];
        if (!source->is_done && consumption->left != 0) {
            err = source_print(consumption, source, 0, reterr);
            has_any |= err == PYR_OK;
        }
        if (err != PYR_OK && err != PYR_ERR_TIMEOUT && err != PYR_ERR_NOT_FOUND) {
            return true;
        }
        is_done = is_done && source->is_done;
    }
    reterr->code = PYR_OK;
    if (!has_any && !is_done && sources_rest(reterr) != PYR_OK) {
        return true;
    }
    ASSERT(reterr->code == PYR_OK);
    return is_done || consumption->left == 0;
}

/* Print records and commit when due. After a new assignment, commit the start positions first. */
static enum pyr_err work_turn(struct member_work *work, bool *is_done, struct pyr_error *reterr)
{
    ASSERT(reterr->code == PYR_OK);
    if (!work->is_marked) {
        work->is_marked = true;
        return work_commit(work, reterr);
    }
    *is_done = work_print(work, reterr);
    if (reterr->code == PYR_OK && io_now_mono_ns(work->consumption->reach.io) >= work->commit_ns) {
        (void)(work_commit(work, reterr) == PYR_OK);
    }
    return reterr->code == PYR_ERR_CONDITION ? PYR_OK : reterr->code;
}

/* Consume until finished or interrupted. */
static enum pyr_err work_run(struct member_work *work, struct pyr_error *reterr)
{
    struct consumption *consumption = work->consumption;
    bool is_done = false;
    enum pyr_err err = PYR_OK;
    while (!is_done && signals_wait(&consumption->signals, 0) != SIGNALS_STOP) {
        err = client_group_step(work->group, STEP_MS, reterr);
        if (err == PYR_ERR_TIMEOUT) {
            continue; /* Waiting for the rebalance to complete. */
        }
        if (err == PYR_OK && work->error.code != PYR_OK) {
            *reterr = work->error;
            err = reterr->code;
        }
        if (err != PYR_OK) {
            return err;
        }
        reterr->code = PYR_OK;
        err = work_turn(work, &is_done, reterr);
        if (err != PYR_OK) {
            return err;
        }
    }
    return PYR_OK;
}

enum pyr_err group_consume(struct consumption *consumption, struct pyr_error *reterr)
{
    struct member_work work = {.consumption = consumption};
    const struct client_group_options options = {.name = consumption->options.group,
                                                 .topics = &consumption->topic_name,
                                                 .topic_count = 1,
                                                 .given = given,
                                                 .taken = taken,
                                                 .ctx = &work};
    enum pyr_err err = client_group_open(consumption->reach.client, &options, &work.group, reterr);
    if (err == PYR_OK) {
        err = work_run(&work, reterr);
        client_group_close(work.group); /* Commits the final offsets. */
        if (err == PYR_OK && work.error.code != PYR_OK) {
            *reterr = work.error;
            err = reterr->code;
        }
    }
    ASSERT(consumption->source_count == 0);
    return err;
}
