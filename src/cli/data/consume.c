/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog consume`: prints records as lines.
 *
 * Without --follow, partitions are read one after another, each from its start at the time the
 * command began, up to its end at the time it is opened, or to --until. With --follow, all are
 * fetched concurrently. Order is preserved only within a partition.
 *
 * With --group, offsets are committed about once a second and when partitions are revoked, always
 * after the output has been flushed. Delivery is therefore at least once. On a signal the member
 * leaves the group, so that the others rebalance immediately.
 */
#include "cli/data/consume.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "admin/format.h"
#include "admin/transactions.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "io/io.h"

enum {
    IDLE_MS = 50, /* While no records arrive, check this often for signals and new partitions. */
    /* With --follow, look for open transactions in all partitions this often, but leave at least
     * PROBE_PAUSE_MS between two partitions. */
    PROBE_ROUND_MS = 2000,
    PROBE_PAUSE_MS = 100,
};

/* What --follow knows about the oldest open transaction of a partition. */
struct open_transaction {
    bool is_watched; /* The partition is being read. */
    bool is_noted;
    int64_t offset; /* At the last probe; -1 if there was none. */
};

struct consume {
    struct cli_session *session;
    const struct consume_options *options;
    const char *name; /* The topic's name. */
    struct pyr_consumer *consumer;
    struct cli_schemas schemas;
    int64_t left; /* Records left to print. */
    uint32_t partition_count;
    uint32_t unfinished; /* Assigned partitions that have not been read to their end. */
    bool is_selected[WIRE_PARTITIONS_MAX];
    int64_t starts[WIRE_PARTITIONS_MAX]; /* The offset of --from in each partition. */
    int64_t ends[WIRE_PARTITIONS_MAX];   /* The offset to stop at in each partition. */
    bool has_printed;
    /* The partition is read from its oldest record, and no record has arrived yet. */
    bool wants_oldest[WIRE_PARTITIONS_MAX];

    /* With --follow. */
    struct open_transaction transactions[WIRE_PARTITIONS_MAX];
    uint32_t watched_count;
    uint32_t probed;   /* The partition of the last probe. */
    uint64_t probe_ns; /* The time of the next probe. */

    /* With --group. */
    struct signals signals;
    bool has_assignment;
    uint64_t commit_ns;     /* The time of the next commit. */
    struct pyr_error error; /* The first error in a rebalance callback. */
};

/* -- Positions -- */

bool consume_parse_time(const char *text, int64_t *ret_time_ms)
{
    static const char *const formats[] = {"%Y-%m-%dT%H:%M:%SZ", "%Y-%m-%dT%H:%M:%S%z", "%Y-%m-%d"};
    for (size_t index = 0; index < COUNT_OF(formats); index++) {
        struct tm parts = {.tm_mday = 1};
        const char *end = strptime(text, formats[index], &parts);
        if (end && *end == '\0') {
            long ahead_s = parts.tm_gmtoff; /* timegm ignores the UTC offset. */
            *ret_time_ms = ((int64_t)timegm(&parts) - ahead_s) * 1000;
            return true;
        }
    }
    return false;
}

static bool is_log_start(const char *position)
{
    return strcmp(position, "start") == 0 || strcmp(position, "beginning") == 0;
}

static const struct parse_range not_negative = {0, INT64_MAX};

/* Parse @position as an age at the time @now_ms, or as a time. */
static bool parse_age_or_time(const char *position, int64_t now_ms, int64_t *ret_time_ms)
{
    int64_t ago_ns = 0;

    if (parse_duration_ns(position, not_negative, &ago_ns, nullptr) != PYR_OK) {
        return consume_parse_time(position, ret_time_ms);
    }
    *ret_time_ms = now_ms - ago_ns / NS_PER_MS;
    return true;
}

/* Resolve @position, the value of @option, in partition @number of the session's topic. */
static enum pyr_err resolve_position(struct cli_session *session,
                                     uint32_t number,
                                     const char *option,
                                     const char *position,
                                     struct client_time_start *ret_start,
                                     struct pyr_error *reterr)
{
    struct client *client = session->client;
    struct client_partition *partition = client_topic_partition(client, session->topic, number);
    int64_t time_ms = 0;

    *ret_start = (struct client_time_start){.offset = 0};
    if (is_log_start(position)) {
        return client_find_offset(client, partition, CLIENT_POSITION_START, 0, &ret_start->offset,
                                  reterr);
    }
    if (strcmp(position, "end") == 0) {
        return client_find_offset(client, partition, session->end, 0, &ret_start->offset, reterr);
    }
    if (parse_number(position, not_negative, &ret_start->offset, nullptr) == PYR_OK) {
        return PYR_OK;
    }
    if (!parse_age_or_time(position, io_now_wall_ms(session->io), &time_ms)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s: invalid position '%s'; use start, end, an offset, an age such as 10m, "
                       "or a time such as 2026-12-22T17:00:00Z",
                       option, position);
    }
    bool reads_uncommitted = (session->end & CLIENT_POSITION_UNCOMMITTED) != 0;
    return client_find_time_start(client, partition, time_ms, reads_uncommitted, ret_start, reterr);
}

/* Nothing is known to be missing, so this leaves the exit status alone. */
static void warn_if_deleted(const struct cli_session *session,
                            uint32_t number,
                            const char *option,
                            const char *position,
                            struct client_time_start start)
{
    if (start.follows_deletion) {
        (void)fprintf(stderr,
                      "pyralog: warning: %s-%" PRIu32 ": the records before offset %" PRId64
                      " were deleted, and some may have been at or after %s=%s\n",
                      client_topic_name(session->topic), number, start.offset, option, position);
    }
}

enum pyr_err positions_resolve(struct cli_session *session,
                               const char *name,
                               const char *option,
                               const char *position,
                               struct positions *positions,
                               struct pyr_error *reterr)
{
    uint32_t first = 0;
    TRY(view_open(session->client, nullptr, &session->view, reterr));
    TRY(view_scope(session->view, name, &first, &positions->count, reterr));
    const struct snapshot_partition *start = &session->view->partitions[first];
    positions->first = start->row->number;
    TRY(cli_open_topic(session, format_printable(start->topic->name).text, reterr));
    positions->offsets = calloc(positions->count, sizeof *positions->offsets);
    ASSERT(positions->offsets);
    for (uint32_t index = 0; index < positions->count; index++) {
        struct client_time_start found;
        TRY(resolve_position(session, positions->first + index, option, position, &found, reterr));
        if (positions->starts_reader) {
            warn_if_deleted(session, positions->first + index, option, position, found);
        }
        positions->offsets[index] = found.offset;
    }
    return PYR_OK;
}

void positions_print(const struct cli_session *session,
                     const struct positions *positions,
                     uint32_t index,
                     const char *key,
                     const char *text)
{
    const char *topic = client_topic_name(session->topic);
    uint32_t number = positions->first + index;
    if (session->is_json) {
        struct json json = json_start(stdout);
        json_put_format(&json, "log", "%s-%" PRIu32, topic, number);
        json_put_int(&json, key, positions->offsets[index]);
        json_finish(&json);
    } else {
        (void)printf("%s-%" PRIu32 ": %s %" PRId64 "\n", topic, number, text,
                     positions->offsets[index]);
    }
}

static const char *from_position(const struct consume_options *options)
{
    return options->from ? options->from : "start";
}

static enum pyr_err find_start(struct consume *consume, uint32_t number, struct pyr_error *reterr)
{
    const char *from = from_position(consume->options);
    struct client_time_start start;

    TRY(resolve_position(consume->session, number, "--from", from, &start, reterr));
    warn_if_deleted(consume->session, number, "--from", from, start);
    consume->starts[number] = start.offset;
    return PYR_OK;
}

/* Get the offset before which to stop in partition @number. */
static enum pyr_err find_end(const struct consume *consume,
                             uint32_t number,
                             int64_t *ret_end,
                             struct pyr_error *reterr)
{
    const char *position = consume->options->until;
    struct client_time_start end;
    struct client_time_start until = {.offset = INT64_MAX};

    TRY(resolve_position(consume->session, number, "--until", "end", &end, reterr));
    if (position) {
        TRY(resolve_position(consume->session, number, "--until", position, &until, reterr));
    }
    *ret_end = MIN(until.offset, end.offset);
    return PYR_OK;
}

/* Ignore PYR_ERR_CONDITION from a commit. It means a rebalance, which the next poll handles. */
static enum pyr_err ignore_rebalance(enum pyr_err err)
{
    return err == PYR_ERR_CONDITION ? PYR_OK : err;
}

/* Start reading partition @number. The consumer is already at @offset, unless that is negative; in
 * that case the caller has called find_start. */
static enum pyr_err start_partition(struct consume *consume,
                                    uint32_t number,
                                    int64_t offset,
                                    struct pyr_error *reterr)
{
    const struct consume_options *options = consume->options;
    bool needs_seek = offset < 0;
    int64_t end = INT64_MAX;
    if (needs_seek) {
        offset = consume->starts[number];
    }
    if (!options->is_following || options->last > 0) {
        TRY(find_end(consume, number, &end, reterr));
    }
    if (options->last > 0) {
        offset = MAX(offset, end - options->last);
    }
    int64_t limit = end;
    if (offset > end) { /* An offset that follows an open transaction is valid too. */
        struct cli_session *session = consume->session;
        TRY(client_find_offset(session->client,
                               client_topic_partition(session->client, session->topic, number),
                               client_position_for(session->end, true), 0, &limit, reterr));
    }
    if (offset > limit && !needs_seek) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "the group has committed offset %" PRId64 ", but partition %" PRIu32
                       " ends at offset %" PRId64 "; choose an offset with 'pyralog group reset'",
                       offset, number, limit);
    }
    if (offset > limit) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "--from: partition %" PRIu32 " ends at offset %" PRId64, number, limit);
    }
    if (needs_seek) {
        TRY(pyr_consumer_assign(consume->consumer, consume->name, (int32_t)number, offset, -1,
                                reterr));
    }
    if (needs_seek && options->group) {
        /* Otherwise, with --from=end, a member that takes over after a crash would skip records. */
        TRY(ignore_rebalance(pyr_consumer_commit_offset(consume->consumer, consume->name, number,
                                                        offset, -1, reterr)));
    }
    if (options->is_following && !options->reads_uncommitted) {
        consume->watched_count += !consume->transactions[number].is_watched;
        consume->transactions[number] = (struct open_transaction){.is_watched = true, .offset = -1};
    }
    consume->wants_oldest[number] =
        needs_seek && is_log_start(from_position(options)) && options->last == 0;
    consume->ends[number] = options->is_following ? INT64_MAX : end;
    if (offset < consume->ends[number]) {
        consume->unfinished++;
    } else {
        pyr_consumer_pause(consume->consumer, consume->name, (int32_t)number);
    }
    return PYR_OK;
}

/* -- Reading -- */

static enum pyr_err flush_output(struct pyr_error *reterr)
{
    if (fflush(stdout) != 0 || ferror(stdout)) {
        return err_set(reterr, PYR_ERR_IO, "cannot write to standard output");
    }
    return PYR_OK;
}

/* Stop reading the partition of @batch before @offset, and commit exactly that offset. */
static enum pyr_err finish_partition(struct consume *consume,
                                     const struct pyr_batch *batch,
                                     int64_t offset,
                                     struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    if (consume->options->group) {
        TRY(flush_output(reterr));
        err = pyr_consumer_commit_offset(consume->consumer, consume->name, batch->partition, offset,
                                         -1, reterr);
    }
    pyr_consumer_unassign(consume->consumer, consume->name, (int32_t)batch->partition);
    consume->unfinished--;
    return ignore_rebalance(err);
}

static const char lost_group_hint[] = ". After a forced election, run this command again, because "
                                      "the group was moved back; otherwise "
                                      "choose an offset with 'pyralog group reset'";

static enum pyr_err handle_gap(struct consume *consume,
                               const struct pyr_batch *batch,
                               struct pyr_error *reterr)
{
    int64_t *end = &consume->ends[batch->partition];

    if (batch->gap == PYR_GAP_LOST) {
        /* The consumer has rewound. Keep the group from committing that position. */
        pyr_consumer_unassign(consume->consumer, consume->name, (int32_t)batch->partition);
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "%s-%" PRIu32 ": the records from offset %" PRId64
                       " on were lost in disk failures, or were never written%s",
                       consume->name, batch->partition, batch->gap_first,
                       consume->options->group ? lost_group_hint : "");
    }
    if (consume->has_printed || !consume->wants_oldest[batch->partition]) {
        gap_print(consume->session, batch, *end);
        return PYR_OK;
    }
    /* The log start moved before the first record, which leaves no hole in the output. Compaction
     * may have copied the deleted records to the end of the log, so look that up again. */
    return consume->options->is_following ? PYR_OK
                                          : find_end(consume, batch->partition, end, reterr);
}

static enum pyr_err print_batch(struct consume *consume,
                                const struct pyr_batch *batch,
                                struct pyr_error *reterr)
{
    if (batch->gap == PYR_GAP_NONE) {
        consume->wants_oldest[batch->partition] = false;
    } else {
        TRY(handle_gap(consume, batch, reterr));
    }
    int64_t end = consume->ends[batch->partition];
    for (size_t index = 0; index < batch->record_count; index++) {
        const struct pyr_record *record = &batch->records[index];
        if (consume->left == 0 || record->offset >= end) {
            return finish_partition(consume, batch, record->offset, reterr);
        }
        record_print(consume->session, &consume->schemas, batch, record);
        consume->has_printed = true;
        consume->left--;
    }
    if (batch->offset_next >= end) {
        return finish_partition(consume, batch, batch->offset_next, reterr);
    }
    return PYR_OK;
}

/* Probe the next partition, if that is due. Print a note if the same transaction was open at the
 * previous probe, so that short transactions go unmentioned. */
static void probe_transactions(struct consume *consume)
{
    struct cli_session *session = consume->session;

    if (consume->watched_count == 0 || io_now_mono_ns(session->io) < consume->probe_ns) {
        return;
    }
    do {
        consume->probed =
            (consume->probed + 1) % client_topic_partitions(session->client, session->topic);
    } while (!consume->transactions[consume->probed].is_watched);
    struct open_transaction *open = &consume->transactions[consume->probed];
    int64_t offset = transactions_first_open(
        session->client, client_topic_partition(session->client, session->topic, consume->probed));

    if (offset != open->offset) {
        *open = (struct open_transaction){.is_watched = true, .offset = offset};
    } else if (offset >= 0 && !open->is_noted) {
        open->is_noted = true;
        (void)fprintf(stderr,
                      "note: an open transaction holds up %s-%" PRIu32 " at offset %" PRId64
                      "; see pyralog txn list\n",
                      consume->name, consume->probed, offset);
    }
    uint64_t pause_ms = MAX(PROBE_ROUND_MS / consume->watched_count, PROBE_PAUSE_MS);
    consume->probe_ns = io_now_mono_ns(session->io) + (pause_ms * NS_PER_MS);
}

/* Print the next batch, if one arrives soon. The output is flushed before waiting. */
static enum pyr_err print_next(struct consume *consume, struct pyr_error *reterr)
{
    struct pyr_batch batch;
    enum pyr_err err = pyr_consumer_poll(consume->consumer, 0, &batch, reterr);
    if (err == PYR_ERR_TIMEOUT) {
        TRY(flush_output(reterr));
        err = pyr_consumer_poll(consume->consumer, IDLE_MS, &batch, reterr);
    }
    if (err == PYR_ERR_TIMEOUT) {
        probe_transactions(consume);
        return PYR_OK;
    }
    TRY(err);
    return print_batch(consume, &batch, reterr);
}

/* -- In a group -- */

static enum pyr_err commit_printed(struct consume *consume, struct pyr_error *reterr)
{
    TRY(flush_output(reterr));
    TRY(ignore_rebalance(pyr_consumer_commit(consume->consumer, -1, reterr)));
    consume->commit_ns = io_now_mono_ns(consume->session->io) + NS_PER_S;
    return PYR_OK;
}

static void on_assigned(void *ctx, const struct pyr_progress *partitions, size_t count)
{
    struct consume *consume = ctx;

    /* start_partition decides again which partitions are at their end. */
    pyr_consumer_resume(consume->consumer, consume->name, PYR_PARTITION_ALL);
    consume->has_assignment = true;
    for (size_t index = 0; index < count && consume->error.code == PYR_OK; index++) {
        const struct pyr_progress *row = &partitions[index];
        if (row->committed < 0) {
            consume->error.code = find_start(consume, row->partition, &consume->error);
        }
        if (consume->error.code == PYR_OK) {
            consume->error.code =
                start_partition(consume, row->partition, row->committed, &consume->error);
        }
    }
    if (consume->error.code != PYR_OK) {
        pyr_consumer_pause(consume->consumer, consume->name, PYR_PARTITION_ALL);
    }
}

static void on_revoked(void *ctx, const struct pyr_progress *, size_t, bool is_lost)
{
    struct consume *consume = ctx;
    consume->has_assignment = false;
    consume->unfinished = 0;
    consume->watched_count = 0;
    memset(consume->transactions, 0, sizeof consume->transactions);
    if (!is_lost && consume->error.code == PYR_OK) {
        consume->error.code = commit_printed(consume, &consume->error);
    }
}

static enum pyr_err consume_group(struct consume *consume, struct pyr_error *reterr)
{
    const struct pyr_group_options options = {.topics = &consume->name,
                                              .topic_count = 1,
                                              .commit_ms = PYR_OFF,
                                              .on_assigned = on_assigned,
                                              .on_revoked = on_revoked,
                                              .ctx = consume};
    bool is_done = false;
    TRY(signals_open(&consume->signals, reterr));
    TRY(pyr_consumer_join(consume->consumer, consume->options->group, &options, reterr));
    while (!is_done && consume->left > 0 && consume->error.code == PYR_OK &&
           signals_wait(&consume->signals, 0) != SIGNALS_STOP) {
        TRY(print_next(consume, reterr));
        if (io_now_mono_ns(consume->session->io) >= consume->commit_ns) {
            TRY(commit_printed(consume, reterr));
        }
        is_done =
            !consume->options->is_following && consume->unfinished == 0 && consume->has_assignment;
    }
    IGNORE_ERROR(pyr_consumer_leave(consume->consumer, -1, nullptr),
                 "on_revoked makes the last commit");
    *reterr = consume->error;
    return reterr->code;
}

/* -- Without a group -- */

/* Mark the partitions listed in @text, such as "0,2", as selected. */
static enum pyr_err select_listed(struct consume *consume,
                                  const char *text,
                                  struct pyr_error *reterr)
{
    static const struct parse_range numbers = {0, WIRE_PARTITIONS_MAX - 1};
    while (*text) {
        int64_t number = 0;
        TRY(args_next_number("--partition", &text, numbers, &number, reterr));
        if (number >= consume->partition_count) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--partition: topic '%s' has partitions 0 to %" PRIu32, consume->name,
                           consume->partition_count - 1);
        }
        consume->is_selected[number] = true;
    }
    return PYR_OK;
}

/* Print records as they arrive. Without --partition, also read new partitions from their start. */
static enum pyr_err follow_topic(struct consume *consume, struct pyr_error *reterr)
{
    while (consume->left > 0) {
        TRY(print_next(consume, reterr));
        while (consume->options->partitions.count == 0 &&
               consume->partition_count <
                   client_topic_partitions(consume->session->client, consume->session->topic)) {
            uint32_t number = consume->partition_count++;
            TRY(pyr_consumer_assign(consume->consumer, consume->name, (int32_t)number, 0, -1,
                                    reterr));
            TRY(start_partition(consume, number, 0, reterr));
        }
    }
    return PYR_OK;
}

static enum pyr_err consume_partitions(struct consume *consume, struct pyr_error *reterr)
{
    const struct args_list *lists = &consume->options->partitions;
    bool is_following = consume->options->is_following;
    consume->partition_count =
        client_topic_partitions(consume->session->client, consume->session->topic);
    for (size_t index = 0; index < lists->count; index++) {
        TRY(select_listed(consume, lists->texts[index], reterr));
    }
    /* Fix all starts now, so that a deletion in a partition that is read later shows as a gap. */
    for (uint32_t number = 0; number < consume->partition_count; number++) {
        consume->is_selected[number] |= lists->count == 0;
        if (consume->is_selected[number]) {
            TRY(find_start(consume, number, reterr));
        }
    }
    for (uint32_t number = 0; number < consume->partition_count && consume->left > 0; number++) {
        if (consume->is_selected[number]) {
            TRY(start_partition(consume, number, -1, reterr));
        }
        while (!is_following && consume->unfinished > 0 && consume->left > 0) {
            struct pyr_batch batch;
            TRY(pyr_consumer_poll(consume->consumer, consume->session->timeout_ms, &batch, reterr));
            TRY(print_batch(consume, &batch, reterr));
        }
    }
    if (is_following) {
        return follow_topic(consume, reterr);
    }
    return PYR_OK;
}

/* -- The command -- */

/* Reject options that conflict, and turn --from=-N into --last=N. */
static enum pyr_err options_check(struct consume_options *options, struct pyr_error *reterr)
{
    static const struct parse_range negative = {-INT64_MAX, -1};
    int64_t relative = 0;
    if ((options->last > 0) + (options->from != nullptr) + options->is_from_beginning > 1) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "use only one of --from, --from-beginning and --last");
    }
    if (options->from && parse_number(options->from, negative, &relative, nullptr) == PYR_OK) {
        options->last = -relative;
        options->from = nullptr;
    }
    if (options->until && options->is_following) {
        return err_set(reterr, PYR_ERR_INVALID, "--until cannot be combined with --follow");
    }
    if (options->group && (options->partitions.count > 0 || options->last > 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--group cannot be combined with --partition or --last");
    }
    return options->format ? format_check(options->format, reterr) : PYR_OK;
}

/* Return whether --from and --until are both offsets or both times, and in the wrong order. */
static bool is_range_reversed(const struct consume_options *options, int64_t now_ms)
{
    int64_t from = 0;
    int64_t until = 0;

    if (!options->from || !options->until) {
        return false;
    }
    bool is_from_offset = parse_number(options->from, not_negative, &from, nullptr) == PYR_OK;
    bool is_until_offset = parse_number(options->until, not_negative, &until, nullptr) == PYR_OK;
    if (is_from_offset || is_until_offset) {
        return is_from_offset && is_until_offset && from > until;
    }
    return parse_age_or_time(options->from, now_ms, &from) &&
           parse_age_or_time(options->until, now_ms, &until) && from > until;
}

static enum pyr_err consume_topic(struct consume *consume, struct pyr_error *reterr)
{
    struct pyr_consumer_options options = {0};
    if (is_range_reversed(consume->options, io_now_wall_ms(consume->session->io))) {
        return err_set(reterr, PYR_ERR_INVALID, "--from=%s is after --until=%s; swap them",
                       consume->options->from, consume->options->until);
    }
    options.level = (enum pyr_level)consume->options->level;
    if (options.level == PYR_LEVEL_LOCAL) {
        consume->session->end = CLIENT_POSITION_END_LOCAL;
    }
    options.reads_uncommitted = consume->options->reads_uncommitted;
    consume->session->end = client_position_for(consume->session->end, options.reads_uncommitted);
    TRY(cli_open_topic(consume->session, consume->name, reterr));
    TRY(pyr_consumer_open(consume->session->api, &options, &consume->consumer, reterr));
    if (consume->options->group) {
        return consume_group(consume, reterr);
    }
    return consume_partitions(consume, reterr);
}

static enum pyr_err consume_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct consume_options *options = session->options;
    TRY(options_check(options, reterr));
    TRY(cli_connect(session, reterr));
    struct consume *consume = calloc(1, sizeof *consume);
    ASSERT(consume);
    consume->session = session;
    consume->options = options;
    consume->name = session->args.operands[0];
    consume->left = options->count > 0 ? options->count : INT64_MAX;
    consume->signals = (struct signals){.signals = -1, .wake = -1};
    cli_schemas_open(&consume->schemas, session, &options->schemas);

    enum pyr_err err = consume_topic(consume, reterr);
    cli_schemas_close(&consume->schemas);
    IGNORE_ERROR(pyr_consumer_close(consume->consumer, nullptr),
                 "it is in a group only after an error");
    signals_close(&consume->signals);
    if (err == PYR_OK && consume->left > 0 && !options->is_following &&
        !options->reads_uncommitted) {
        transactions_note(session->client, consume->name, "holds back later records");
    }
    free(consume);
    return err;
}

#define FIELD(name) .field = offsetof(struct consume_options, name)

static const char *const level_names[] = {"leader", "local", "quorum"};

static const struct args_option consume_table[] = {
    {"partition", "N", nullptr, "comma-separated partitions to read (default: all)", ARGS_LIST,
     FIELD(partitions), .short_name = 'p'},
    {"from", "POSITION", nullptr,
     "where to start: beginning (or start), end, an offset, -N for the last N offsets of each "
     "partition, an age such as 10m, or a time such as 2026-12-22T17:00:00Z (default: beginning)",
     ARGS_TEXT, FIELD(from), .aliases = {"offset"}, .short_name = 'o'},
    {"from-beginning", nullptr, nullptr, "start at the oldest record, which is the default",
     ARGS_FLAG, FIELD(is_from_beginning)},
    {"until", "POSITION", nullptr,
     "stop before this offset in each partition, or before its first record at or after this age "
     "or time (default: end)",
     ARGS_TEXT, FIELD(until)},
    {"last", "N", nullptr, "start N offsets before the end of each partition", ARGS_NUMBER,
     FIELD(last), .range = {1, INT64_MAX}},
    {"count", "N", nullptr, "stop after N records", ARGS_NUMBER, FIELD(count), .short_name = 'c',
     .range = {1, INT64_MAX}},
    {"follow", nullptr, nullptr, "keep waiting for new records", ARGS_FLAG, FIELD(is_following)},
    {"group", "NAME", nullptr,
     "join this consumer group and resume from its committed offsets; --from applies to partitions "
     "without one",
     ARGS_TEXT, FIELD(group), .short_name = 'G'},
    {"format", "FORMAT", nullptr,
     "output format: %s value, %k key, %t topic, %p partition, %o offset, %T timestamp in ms, %h "
     "headers, %S value size, %K key size, \\n newline",
     ARGS_TEXT, FIELD(format), .short_name = 'f'},
    {"key-delimiter", "TEXT", nullptr,
     "print each record's key and this delimiter before its value", ARGS_DELIMITER,
     FIELD(key_delimiter), .short_name = 'K'},
    {"delimiter", "TEXT", "\\n",
     "print this after each record; \\n, \\t, \\r, \\\\, \\0 and \\xNN are decoded, here and in "
     "--key-delimiter",
     ARGS_DELIMITER, FIELD(delimiter), .short_name = 'D'},
    {"level", "LEVEL", "leader",
     "read consistency: leader (every acknowledged record), local (records that one replica knows "
     "are committed), or quorum (confirmed with a quorum on each read)",
     ARGS_CHOICE, FIELD(level), NAMES(level_names)},
    {"uncommitted", nullptr, nullptr, "also print the records of open and aborted transactions",
     ARGS_FLAG, FIELD(reads_uncommitted)},
    DECODING_ROWS(offsetof(struct consume_options, schemas)),
    CONNECT_ROWS_STREAM("print a JSON object for each record; a binary key or value is printed "
                        "as base64, with a key_encoding or value_encoding field"),
};

const struct args_command consume_command = {
    .words = "pyralog consume",
    .summary = "print the records of a topic",
    .usage = LINES("pyralog consume [options] TOPIC"),
    .about = LINES(
        "Prints the records of a topic, one per line, up to the end or continuously with --follow.",
        "Avro and Protobuf whose schema is in the registry are printed as JSON.",
        "Verifies checksums. If records were deleted before they could be read, it warns,",
        "continues after them, and exits with status 1.",
        "A time stands for the first record at or after it. If that is the oldest one, and earlier",
        "records were deleted, --from warns that some may be missing. --until leaves out older",
        "timestamps that follow that record; 'pyralog sql' checks each timestamp."),
    OPTIONS(consume_table, struct consume_options),
    .operand = "TOPIC",
    .examples = LINES("pyralog consume orders",
                      "pyralog consume --last=10 orders",
                      "pyralog consume -p 0,2 --from=4000 --count=10 --json orders",
                      "pyralog consume --from=2026-11-01 --until=2026-12-01 orders",
                      "pyralog consume --from=end --follow -f '%p:%o %k=%s\\n' orders",
                      "pyralog consume --group=billing --follow orders"),
    .run = consume_run,
};

#undef FIELD
