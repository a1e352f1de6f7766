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

struct group_consumer {
    struct consume_state *consumption;
    struct client_group *group;
    /* Assigned partitions, in the same order as their readers. */
    const struct client_assignment *shares;
    int64_t *committed; /* Committed offset per assigned partition. */
    uint64_t commit_ns; /* Time of the next commit. */
    bool has_assignment;
    bool is_start_committed; /* The start positions have been committed. */
    struct pyr_error error;  /* Error raised in a rebalance callback. */
};

/* Flush stdout and commit the offsets of the printed records. */
static enum pyr_err commit_offsets(struct group_consumer *consumer, struct pyr_error *reterr)
{
    const struct consume_state *consumption = consumer->consumption;
    uint32_t count = 0;
    enum pyr_err err = PYR_OK;
    if (fflush(stdout) != 0) {
        return err_set(reterr, PYR_ERR_IO, "cannot write to standard output");
    }
    struct client_commit_offset *rows = calloc(consumption->source_count + 1U, sizeof *rows);
    ASSERT(rows != NULL);
    for (uint32_t index = 0; index < consumption->source_count; index++) {
        const struct source *source = &consumption->sources[index];
        int64_t offset = source->reader ? client_reader_offset(source->reader) : source->offset;
        if (offset > consumer->committed[index]) {
            rows[count++] = (struct client_commit_offset){
                .assignment = &consumer->shares[index],
                .offset = offset,
                .epoch = client_reader_epoch_before(source->reader, offset)};
            consumer->committed[index] = offset;
        }
    }
    if (count > 0) {
        err = client_group_commit(consumer->group, rows, count, 0, reterr);
    }
    free(rows);
    consumer->commit_ns = io_now_mono_ns(consumption->session->io) + COMMIT_NS;
    /* PYR_ERR_CONDITION means a rebalance, which the next client_group_step() handles. */
    return err == PYR_ERR_CONDITION ? PYR_OK : err;
}

static void on_assigned(void *ctx, const struct client_assignment *shares, uint32_t count)
{
    struct group_consumer *consumer = ctx;
    struct consume_state *consumption = consumer->consumption;
    ASSERT(consumption->source_count == 0);
    consumption->sources = calloc(count + 1U, sizeof *consumption->sources);
    consumer->committed = calloc(count + 1U, sizeof *consumer->committed);
    consumer->shares = shares;
    consumer->has_assignment = true;
    consumer->is_start_committed = false;
    for (uint32_t index = 0; index < count && consumer->error.code == PYR_OK; index++) {
        const struct client_assignment *share = &shares[index];
        struct source *source = &consumption->sources[consumption->source_count++];
        consumer->committed[index] = share->offset;
        if (source_open(consumption, share->partition, share->number, share, source,
                        &consumer->error) == PYR_OK) {
            consumer->error.code = PYR_OK;
        }
    }
}

static void on_revoked(void *ctx,
                       const struct client_assignment *shares,
                       uint32_t count,
                       bool is_lost)
{
    struct group_consumer *consumer = ctx;
    struct consume_state *consumption = consumer->consumption;
    struct pyr_error error;
    ASSERT(shares == consumer->shares);
    ASSERT(count >= consumption->source_count);
    if (!is_lost && commit_offsets(consumer, &error) != PYR_OK && consumer->error.code == PYR_OK) {
        consumer->error = error;
    }
    for (uint32_t index = 0; index < consumption->source_count; index++) {
        client_reader_close(consumption->sources[index].reader);
    }
    free(consumption->sources);
    free(consumer->committed);
    consumption->sources = NULL;
    consumption->source_count = 0;
    consumer->committed = NULL;
}

/* Print the available records. Return true when consumption is finished or has failed. */
static bool print_available(struct group_consumer *consumer, struct pyr_error *reterr)
{
    struct consume_state *consumption = consumer->consumption;
    bool has_any = false;
    bool is_done = consumer->has_assignment && !consumption->options.is_following;
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < consumption->source_count; index++) {
        struct source *source = &consumption->sources[index];
        if (!source->is_done && consumption->left != 0) {
            err = source_print(consumption, source, 0, reterr);
            has_any |= err == PYR_OK;
        }
        if (err == PYR_ERR_OUT_OF_RANGE) {
            err_wrap(reterr,
                     "the group's offset is invalid; choose one with 'pyralog group reset'");
        }
        if (err != PYR_OK && err != PYR_ERR_TIMEOUT && err != PYR_ERR_NOT_FOUND) {
            return true;
        }
        is_done = is_done && source->is_done;
    }
    reterr->code = PYR_OK;
    if (!has_any && !is_done && consume_flush_and_wait(reterr) != PYR_OK) {
        return true;
    }
    return is_done || consumption->left == 0;
}

/* Print records and commit when due. After a new assignment, commit the start positions first. */
static enum pyr_err consume_step(struct group_consumer *consumer,
                                 bool *is_done,
                                 struct pyr_error *reterr)
{
    ASSERT(reterr->code == PYR_OK);
    if (!consumer->is_start_committed) {
        consumer->is_start_committed = true;
        return commit_offsets(consumer, reterr);
    }
    *is_done = print_available(consumer, reterr);
    if (reterr->code == PYR_OK &&
        io_now_mono_ns(consumer->consumption->session->io) >= consumer->commit_ns) {
        (void)(commit_offsets(consumer, reterr) == PYR_OK);
    }
    return reterr->code == PYR_ERR_CONDITION ? PYR_OK : reterr->code;
}

static enum pyr_err consume_loop(struct group_consumer *consumer, struct pyr_error *reterr)
{
    struct consume_state *consumption = consumer->consumption;
    bool is_done = false;
    enum pyr_err err = PYR_OK;
    while (!is_done && signals_wait(&consumption->signals, 0) != SIGNALS_STOP) {
        err = client_group_step(consumer->group, STEP_MS, reterr);
        if (err == PYR_ERR_TIMEOUT) {
            continue; /* Waiting for the rebalance to complete. */
        }
        if (err == PYR_OK && consumer->error.code != PYR_OK) {
            *reterr = consumer->error;
            err = reterr->code;
        }
        if (err != PYR_OK) {
            return err;
        }
        reterr->code = PYR_OK;
        err = consume_step(consumer, &is_done, reterr);
        if (err != PYR_OK) {
            return err;
        }
    }
    return PYR_OK;
}

enum pyr_err group_consume(struct consume_state *consume_state, struct pyr_error *reterr)
{
    struct group_consumer consumer = {.consumption = consume_state};
    const struct client_group_options options = {.name = consume_state->options.group,
                                                 .topics = &consume_state->topic_name,
                                                 .topic_count = 1,
                                                 .on_assigned = on_assigned,
                                                 .on_revoked = on_revoked,
                                                 .ctx = &consumer};
    enum pyr_err err =
        client_group_open(consume_state->session->client, &options, &consumer.group, reterr);
    if (err == PYR_OK) {
        err = consume_loop(&consumer, reterr);
        client_group_close(consumer.group); /* Commits the final offsets. */
        if (err == PYR_OK && consumer.error.code != PYR_OK) {
            *reterr = consumer.error;
            err = reterr->code;
        }
    }
    ASSERT(consume_state->source_count == 0);
    return err;
}
