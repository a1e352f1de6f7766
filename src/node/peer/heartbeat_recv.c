/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/peer/heartbeat_recv - the peer's list as far as it was heard, and the logs of it that are not
 * followed.
 */
#include "base/assert.h"
#include "node/peer/heartbeat_list.h"

/* Exceptions at first; they double. */
#define EXCEPTIONS_FIRST 16U

static struct bytes key_of(const struct log_id *log)
{
    ASSERT(log);
    return (struct bytes){.data = log->value, .count = LOG_ID_BYTES};
}

/* Find the row of @log and return whether there is one. */
static bool find(const struct beats_in *in, const struct log_id *log, struct beats_in_row *ret_row)
{
    struct kv_view view;
    if (!kv_map_get(&in->rows, key_of(log), &view)) {
        return false;
    }
    ASSERT(view.value.count == sizeof *ret_row);
    memcpy(ret_row, view.value.data, sizeof *ret_row);
    return true;
}

static enum pyr_err put(struct beats_in *in,
                        const struct beats_in_row *row,
                        struct pyr_error *reterr)
{
    ASSERT(row->is_followed || row->place < in->exception_count);
    struct bytes value = {.data = (const uint8_t *)row, .count = sizeof *row};
    return kv_map_put(&in->rows, key_of(&row->led.log), value, 0, reterr);
}

/* Put the row back that was found before: it has its room. */
static void put_back(struct beats_in *in, const struct beats_in_row *row)
{
    enum pyr_err err = put(in, row, NULL);
    ASSERT(err == PYR_OK);
}

/* Follow no list any more. */
static void drop(struct beats_in *in)
{
    ASSERT(in->io);
    kv_map_clear(&in->rows);
    in->exception_count = 0;
    in->version = 0;
}

/* Make room for one more exception. */
static enum pyr_err grow(struct beats_in *in, struct pyr_error *reterr)
{
    ASSERT(in->exception_count <= in->exception_room);
    if (in->exception_count < in->exception_room) {
        return PYR_OK;
    }
    uint32_t room = in->exception_room == 0 ? EXCEPTIONS_FIRST : 2 * in->exception_room;
    struct log_id *exceptions =
        io_alloc(in->io, room * sizeof *exceptions, _Alignof(struct log_id));
    if (!exceptions) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for %u logs of a heartbeat", room);
    }
    if (in->exceptions) {
        memcpy(exceptions, in->exceptions, in->exception_count * sizeof *exceptions);
        io_free(in->io, in->exceptions);
    }
    in->exceptions = exceptions;
    in->exception_room = room;
    return PYR_OK;
}

/* Take @row, which is an exception, out of them. */
static void end_exception(struct beats_in *in, struct beats_in_row *row)
{
    ASSERT(!row->is_followed);
    ASSERT(log_id_equal(&in->exceptions[row->place], &row->led.log));

    struct log_id last = in->exceptions[--in->exception_count];
    if (row->place < in->exception_count) {
        struct beats_in_row moved;
        bool is_there = find(in, &last, &moved);
        ASSERT(is_there);
        moved.place = row->place;
        in->exceptions[moved.place] = last;
        put_back(in, &moved);
    }
    row->is_followed = true;
    row->place = 0;
}

/* Make @row an exception: for how long the own replica says. */
static enum pyr_err begin_exception(struct beats_in *in,
                                    struct beats_in_row *row,
                                    struct pyr_error *reterr)
{
    ASSERT(row->is_followed);
    enum pyr_err err = grow(in, reterr);
    if (err == PYR_OK) {
        row->is_followed = false;
        row->place = in->exception_count++;
        in->exceptions[row->place] = row->led.log;
    }
    return err;
}

/* Let @led be in the list as it says. */
static enum pyr_err take_led(struct beats_in *in,
                             const struct beat_led *led,
                             struct pyr_error *reterr)
{
    struct beats_in_row row = {.is_followed = true};
    bool is_there = find(in, &led->log, &row);
    bool is_other = !is_there || row.led.epoch != led->epoch;
    if (!is_there && in->rows.count >= SHARD_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "a shard of a peer leads at most %d logs",
                       SHARD_PARTITIONS_MAX);
    }
    row.led = *led;
    enum pyr_err err = PYR_OK;
    if (is_other && row.is_followed) {
        err = begin_exception(in, &row, reterr); /* BEA-2: until it is followed. */
    }
    return err == PYR_OK ? put(in, &row, reterr) : err;
}

static void take_unled(struct beats_in *in, const struct log_id *log)
{
    struct beats_in_row row;
    if (find(in, log, &row)) {
        if (!row.is_followed) {
            end_exception(in, &row);
        }
        bool was_there = kv_map_delete(&in->rows, key_of(log));
        ASSERT(was_there);
    }
}

void beats_in_init(struct beats_in *in, struct io *io)
{
    ASSERT(io);
    *in = (struct beats_in){.io = io};
    kv_map_init(&in->rows, io, 0, UINT64_MAX); /* Log ids are random: nobody chooses them. */
}

void beats_in_deinit(struct beats_in *in)
{
    drop(in);
    io_free(in->io, in->exceptions);
    beats_in_init(in, in->io);
}

enum pyr_err beats_in_take(struct beats_in *in,
                           const struct beat *beat,
                           uint64_t now_ns,
                           bool *ret_is_new,
                           struct pyr_error *reterr)
{
    ASSERT(beat->leds || beat->led_count == 0);
    ASSERT(beat->unleds || beat->unled_count == 0);

    if (beat->run != in->run) {
        drop(in);
        in->run = beat->run;
        in->turn = 0;
    }
    *ret_is_new = beat->turn > in->turn;
    if (!*ret_is_new) { /* BEA-3 */
        return PYR_OK;
    }
    in->turn = beat->turn;
    in->heard_ns = now_ns;
    bool fits = beat->is_full || (in->version != 0 && beat->list_before <= in->version);
    if (!fits || beat->list_version <= in->version) {
        return PYR_OK; /* The answer names what is followed, and the peer goes on from there. */
    }
    if (beat->is_full) {
        drop(in);
    }
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < beat->unled_count; index++) {
        take_unled(in, &beat->unleds[index]);
    }
    for (uint32_t index = 0; index < beat->led_count && err == PYR_OK; index++) {
        err = take_led(in, &beat->leds[index], reterr);
    }
    if (err != PYR_OK) {
        drop(in);
        return err;
    }
    in->version = beat->list_version; /* BEA-1 */
    return PYR_OK;
}

void beats_in_follow(struct beats_in *in,
                     const struct log_id *log,
                     int32_t epoch,
                     bool is_followed,
                     int32_t promise)
{
    struct beats_in_row row;
    if (!find(in, log, &row) || row.led.epoch != epoch) {
        return;
    }
    if (is_followed && !row.is_followed) {
        end_exception(in, &row);
    } else if (!is_followed && row.is_followed && begin_exception(in, &row, NULL) != PYR_OK) {
        drop(in); /* It cannot be remembered: nothing is confirmed until all comes again. */
        return;
    }
    row.promise = promise;
    put_back(in, &row);
}

struct beat_led beats_in_exception(const struct beats_in *in, uint32_t index)
{
    ASSERT(index < in->exception_count);
    struct beats_in_row row;
    bool is_there = find(in, &in->exceptions[index], &row);
    ASSERT(is_there);
    return row.led;
}

void beats_in_answer(const struct beats_in *in,
                     const struct beat *beat,
                     struct beat_exception *exceptions,
                     uint32_t count_max,
                     struct beat_answer *ret_answer)
{
    struct beat_answer answer = {.turn = beat->turn, .sent_ns = beat->sent_ns};
    if (in->exception_count <= count_max) {
        answer.list_version = in->version;
        answer.exception_count = in->exception_count;
        answer.exceptions = exceptions;
    }
    for (uint32_t index = 0; index < answer.exception_count; index++) {
        struct beats_in_row row;
        bool is_there = find(in, &in->exceptions[index], &row);
        ASSERT(is_there);
        exceptions[index] = (struct beat_exception){.log = row.led.log, .promise = row.promise};
    }
    *ret_answer = answer;
}

bool beats_in_heard(const struct beats_in *in,
                    const struct log_id *log,
                    struct beats_heard *ret_heard)
{
    ASSERT(in->io);
    struct beats_in_row row;
    if (!find(in, log, &row)) {
        return false;
    }
    *ret_heard = (struct beats_heard){.epoch = row.led.epoch,
                                      .committed = row.led.committed,
                                      .heard_ns = in->heard_ns};
    return true;
}
