/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/data/consume_group - `pyralog consume --group`: a member of a group of consumers.
 *
 *      given: readers are opened where the group has got to
 *      commit: where it has kept nothing yet, that it begins there
 *      print ... flush ... commit, about once a second
 *      taken: the last commit, readers are closed
 *
 * What was printed is committed, never more: who takes over prints some records again rather than
 * leave any out. So the begin is kept before anything is read: who takes over from one that was
 * killed would else begin at what is the end by then. A signal ends it in order, so that others
 * take over at once.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "cli/data/consume.h"
#include "client/consumer/group_member.h"
#include "io/io.h"

#define COMMIT_NS UINT64_C(1000000000)
#define STEP_MS   1000

/* A member at work. */
struct member_work {
    struct consumption *consumption;
    struct client_group *group;
    const struct client_share *shares; /* Of which source number i reads number i. */
    int64_t *committed;                /* Of each. */
    uint64_t commit_ns;                /* When the next is due. */
    bool has_been_given;
    bool is_marked;         /* The group knows where each begins. */
    struct pyr_error error; /* Of what was called from within a step. */
};

/* Commit what was printed. */
static enum pyr_err work_commit(struct member_work *work, struct pyr_error *reterr)
{
    const struct consumption *consumption = work->consumption;
    uint32_t count = 0;
    enum pyr_err err = PYR_OK;
    if (fflush(stdout) != 0) {
        return err_set(reterr, PYR_ERR_IO, "nobody takes what is printed");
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
    return err == PYR_ERR_CONDITION ? PYR_OK : err; /* Others read there: the next step tells. */
}

static void given(void *ctx, const struct client_share *shares, uint32_t count)
{
    struct member_work *work = ctx;
    struct consumption *consumption = work->consumption;
    ASSERT(consumption->source_count == 0);
    consumption->sources = calloc(count + 1U, sizeof *consumption->sources);
    work->committed = calloc(count + 1U, sizeof *work->committed);
    ASSERT(consumption->sources != NULL);
    ASSERT(work->committed != NULL);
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

/* Print some of what there is. Return whether all was read, up to where it ended. */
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

/* Print some, and keep how far that went when it is due; first of all, where each source begins. */
static enum pyr_err work_turn(struct member_work *work, bool *is_done, struct pyr_error *reterr)
{
    ASSERT(reterr->code == PYR_OK);
    if (!work->is_marked) {
        work->is_marked = true;
        return work_commit(work, reterr); /* If others read there by now, the next step tells. */
    }
    *is_done = work_print(work, reterr);
    if (reterr->code == PYR_OK && io_now_mono_ns(work->consumption->reach.io) >= work->commit_ns) {
        (void)(work_commit(work, reterr) == PYR_OK);
    }
    return reterr->code == PYR_ERR_CONDITION ? PYR_OK : reterr->code;
}

/* Read until there were enough, or until somebody wants an end. */
static enum pyr_err work_run(struct member_work *work, struct pyr_error *reterr)
{
    struct consumption *consumption = work->consumption;
    bool is_done = false;
    enum pyr_err err = PYR_OK;
    ASSERT(work->group != NULL);
    while (!is_done && signals_wait(&consumption->signals, 0) != SIGNALS_STOP) {
        err = client_group_step(work->group, STEP_MS, reterr);
        if (err == PYR_ERR_TIMEOUT) {
            continue; /* The others are waited for. */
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
        client_group_close(work.group); /* Commits what was printed last. */
        if (err == PYR_OK && work.error.code != PYR_OK) {
            *reterr = work.error;
            err = reterr->code;
        }
    }
    ASSERT(consumption->source_count == 0);
    return err;
}
