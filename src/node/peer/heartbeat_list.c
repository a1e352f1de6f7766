/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sender links its rows in order of their last change, so a heartbeat finds the new ones by
 * walking back from the tail. A removed row stays until the peer acknowledges the removal. A row
 * that changes again before it was sent keeps its position. If the peer has no valid version, the
 * list restarts above all versions sent so far, and responses to older heartbeats are ignored.
 *
 * The peer has a row in full once it acknowledges the row's version. A busy log changes with every
 * heartbeat, but the peer still knows its epoch if an untruncated heartbeat carried that epoch. A
 * truncated heartbeat proves nothing about rows that have since moved past its version.
 *
 * Sequence numbers and versions start from the boot id, so values from another run are recognized.
 */
#include "node/peer/heartbeat_list.h"

#include "base/assert.h"
#include "base/endian.h"

/* Initial capacity; doubles as needed. */
#define ROWS_FIRST 16U

static struct bytes key_of(const struct log_id *log)
{
    return (struct bytes){.data = log->value, .count = LOG_ID_BYTES};
}

/* Return the row index of @log, or 0. */
static uint32_t find(const struct beats_out *out, const struct log_id *log)
{
    struct kv_view view;
    if (!kv_map_get(&out->numbers, key_of(log), &view)) {
        return 0;
    }
    uint32_t number = get_le32(view.value.data);
    ASSERT(number > 0);
    ASSERT(number < out->row_count);
    return number;
}

static void unchain(struct beats_out *out, uint32_t number)
{
    struct beats_out_row *row = &out->rows[number];
    ASSERT(out->rows[row->previous].next == number);
    ASSERT(out->rows[row->next].previous == number);
    out->rows[row->previous].next = row->next;
    out->rows[row->next].previous = row->previous;
}

static void chain_last(struct beats_out *out, uint32_t number)
{
    struct beats_out_row *row = &out->rows[number];
    ASSERT(number > 0);
    row->previous = out->rows[0].previous;
    row->next = 0;
    out->rows[row->previous].next = number;
    out->rows[0].previous = number;
}

/* Move an unlinked row to the free list. */
static void free_row(struct beats_out *out, uint32_t number)
{
    bool was_there = kv_map_delete(&out->numbers, key_of(&out->rows[number].led.log));
    ASSERT(was_there);
    out->rows[number] = (struct beats_out_row){.next = out->free_first};
    out->free_first = number;
}

/* Restart the list, so that it is resent in full and older responses are ignored. */
static void renew(struct beats_out *out)
{
    ASSERT(out->version_sent <= out->version);
    out->version_first = ++out->version;
    out->version_sent = out->version_first;
    out->followed = 0;
    out->covered = 0;
    out->whole_first = UINT64_MAX;
    out->confirmed_ns = 0;
    out->answered_turn = out->turn;
    uint32_t number = out->rows ? out->rows[0].next : 0;
    while (number != 0) {
        struct beats_out_row *row = &out->rows[number];
        uint32_t next = row->next;
        if (row->is_led) {
            row->version = ++out->version;
            row->since = row->version;
        } else {
            unchain(out, number);
            free_row(out, number);
        }
        number = next;
    }
    out->unled_count = 0;
}

/* Ensure capacity for one more row. */
static enum pyr_err grow(struct beats_out *out, struct pyr_error *reterr)
{
    ASSERT(out->row_count <= out->row_room);
    if (out->free_first != 0 || out->row_count < out->row_room) {
        return PYR_OK;
    }
    if (out->row_count > SHARD_PARTITIONS_MAX && out->unled_count > 0) {
        renew(out); /* Reclaim removals that an unresponsive peer never acknowledged. */
        return PYR_OK;
    }
    if (out->row_count > SHARD_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "a shard cannot lead more than %d logs",
                       SHARD_PARTITIONS_MAX);
    }
    uint32_t room = out->row_room == 0 ? ROWS_FIRST : 2 * out->row_room;
    struct beats_out_row *rows =
        io_alloc(out->io, room * sizeof *rows, _Alignof(struct beats_out_row));
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the heartbeats of %u logs",
                       room);
    }
    if (out->rows) {
        memcpy(rows, out->rows, out->row_count * sizeof *rows);
        io_free(out->io, out->rows);
    }
    out->rows = rows;
    out->row_room = room;
    out->row_count = out->row_count == 0 ? 1 : out->row_count;
    return PYR_OK;
}

static enum pyr_err add_row(struct beats_out *out,
                            const struct log_id *log,
                            uint32_t *ret_number,
                            struct pyr_error *reterr)
{
    enum pyr_err err = grow(out, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint32_t number = out->free_first != 0 ? out->free_first : out->row_count;
    uint8_t value[sizeof number];
    put_le32(value, number);
    err = kv_map_put(&out->numbers, key_of(log), (struct bytes){value, sizeof value}, 0, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (out->free_first != 0) {
        out->free_first = out->rows[number].next;
    } else {
        out->row_count++;
    }
    out->rows[number] = (struct beats_out_row){.led.log = *log, .version = out->version_first};
    chain_last(out, number);
    *ret_number = number;
    return PYR_OK;
}

/* Move a changed row to the tail with a new version, unless its current version is still unsent. */
static void touch(struct beats_out *out, uint32_t number)
{
    struct beats_out_row *row = &out->rows[number];
    ASSERT(row->version <= out->version);
    if (row->version <= out->version_sent) {
        unchain(out, number);
        chain_last(out, number);
        row->version = ++out->version;
    }
}

void beats_out_init(struct beats_out *out, struct io *io, uint64_t run)
{
    uint64_t first = (run >> 2) + 1;
    *out = (struct beats_out){.io = io,
                              .run = run,
                              .turn_first = first,
                              .turn = first,
                              .version_first = first,
                              .version = first,
                              .version_sent = first,
                              .whole_first = UINT64_MAX,
                              .answered_turn = first};
    kv_map_init(&out->numbers, io, run, UINT64_MAX);
}

void beats_out_deinit(struct beats_out *out)
{
    ASSERT(out->io);
    kv_map_clear(&out->numbers);
    io_free(out->io, out->rows);
    beats_out_init(out, out->io, out->run);
}

enum pyr_err beats_out_lead(struct beats_out *out,
                            const struct beat_led *led,
                            struct pyr_error *reterr)
{
    ASSERT(led->committed >= 0);
    ASSERT(led->epoch > 0);
    uint32_t number = find(out, &led->log);
    if (number == 0) {
        enum pyr_err err = add_row(out, &led->log, &number, reterr);
        if (err != PYR_OK) {
            return err;
        }
    }
    struct beats_out_row *row = &out->rows[number];
    bool is_new = !row->is_led || row->led.epoch != led->epoch;
    if (!is_new && row->led.committed == led->committed) {
        return PYR_OK;
    }
    touch(out, number);
    out->unled_count -= !row->is_led && row->led.epoch != 0;
    row->led = *led;
    row->is_led = true;
    row->since = is_new ? row->version : row->since;
    return PYR_OK;
}

void beats_out_leave(struct beats_out *out, const struct log_id *log)
{
    uint32_t number = find(out, log);
    if (number == 0 || !out->rows[number].is_led) {
        return;
    }
    if (out->version_sent == out->version_first) {
        unchain(out, number); /* Nothing has been sent yet. */
        free_row(out, number);
        return;
    }
    touch(out, number);
    out->rows[number].is_led = false;
    out->unled_count++;
}

/* Return the first row newer than @version. */
static uint32_t first_behind(const struct beats_out *out, uint64_t version)
{
    ASSERT(out->rows);
    if (version == 0) {
        return out->rows[0].next;
    }
    uint32_t number = 0;
    while (out->rows[number].previous != 0 &&
           out->rows[out->rows[number].previous].version > version) {
        number = out->rows[number].previous;
    }
    return number;
}

void beats_out_beat(struct beats_out *out,
                    uint64_t now_ns,
                    struct beat_led *leds,
                    struct log_id *unleds,
                    uint32_t count_max,
                    struct beat *ret_beat)
{
    ASSERT(count_max > 0);
    struct beat beat = {.run = out->run,
                        .turn = ++out->turn,
                        .sent_ns = now_ns,
                        .list_before = out->followed,
                        .list_version = out->version,
                        .is_full = out->followed == 0,
                        .leds = leds,
                        .unleds = unleds};
    uint32_t number = out->rows ? first_behind(out, out->followed) : 0;
    while (number != 0) {
        const struct beats_out_row *row = &out->rows[number];
        if (beat.led_count == count_max || beat.unled_count == count_max) {
            /* The rest goes into the next heartbeat. */
            beat.list_version = out->rows[row->previous].version;
            out->whole_first = UINT64_MAX;
            break;
        }
        if (row->is_led) {
            leds[beat.led_count++] = row->led;
        } else {
            unleds[beat.unled_count++] = row->led.log;
        }
        number = row->next;
    }
    if (number == 0 && out->whole_first == UINT64_MAX) {
        out->whole_first = beat.list_version;
    }
    if (beat.list_version > out->version_sent) {
        out->version_sent = beat.list_version;
    }
    *ret_beat = beat;
}

/* Free the removed rows that the peer has acknowledged since version @before. */
static void forget_left(struct beats_out *out, uint64_t before)
{
    ASSERT(out->rows || out->unled_count == 0);
    uint32_t number = out->unled_count > 0 ? first_behind(out, before) : 0;
    while (number != 0 && out->rows[number].version <= out->followed) {
        uint32_t next = out->rows[number].next;
        if (!out->rows[number].is_led) {
            unchain(out, number);
            free_row(out, number);
            out->unled_count--;
        }
        number = next;
    }
}

bool beats_out_answer(struct beats_out *out, const struct beat_answer *answer)
{
    ASSERT(answer->exceptions || answer->exception_count == 0);
    if (answer->turn <= out->answered_turn || answer->turn > out->turn) { /* BEA-3 */
        return false;
    }
    out->answered_turn = answer->turn;
    uint64_t before = out->followed;
    if (answer->list_version < out->version_first || answer->list_version < before ||
        answer->list_version > out->version_sent) {
        renew(out);
        return true;
    }
    out->answers++;
    out->followed = answer->list_version;
    out->covered = out->followed >= out->whole_first ? out->followed : out->covered;
    out->confirmed_ns = answer->sent_ns;
    forget_left(out, before);
    for (uint32_t index = 0; index < answer->exception_count; index++) {
        uint32_t number = find(out, &answer->exceptions[index].log);
        if (number != 0) {
            out->rows[number].excepted = out->answers;
        }
    }
    return true;
}

uint64_t beats_out_confirmed_ns(const struct beats_out *out,
                                const struct log_id *log,
                                int32_t epoch)
{
    ASSERT(out->followed <= out->version_sent);
    uint32_t number = find(out, log);
    if (number == 0) {
        return 0;
    }
    const struct beats_out_row *row = &out->rows[number];
    bool is_known = row->version <= out->followed || row->since <= out->covered;
    bool is_confirmed = is_known && row->is_led && row->led.epoch == epoch &&
                        row->excepted != out->answers; /* BEA-2 */
    return is_confirmed ? out->confirmed_ns : 0;
}

/* -- The receiving side -- */

/* Initial capacity; doubles as needed. */
#define EXCEPTIONS_FIRST 16U

static bool in_find(const struct beats_in *in,
                    const struct log_id *log,
                    struct beats_in_row *ret_row)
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

/* Overwrite an existing row, which cannot fail. */
static void put_back(struct beats_in *in, const struct beats_in_row *row)
{
    enum pyr_err err = put(in, row, NULL);
    ASSERT(err == PYR_OK);
}

static void drop(struct beats_in *in)
{
    kv_map_clear(&in->rows);
    in->exception_count = 0;
    in->version = 0;
}

/* Ensure capacity for one more exception. */
static enum pyr_err in_grow(struct beats_in *in, struct pyr_error *reterr)
{
    ASSERT(in->exception_count <= in->exception_room);
    if (in->exception_count < in->exception_room) {
        return PYR_OK;
    }
    uint32_t room = in->exception_room == 0 ? EXCEPTIONS_FIRST : 2 * in->exception_room;
    struct log_id *exceptions =
        io_alloc(in->io, room * sizeof *exceptions, _Alignof(struct log_id));
    if (!exceptions) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %u heartbeat exceptions",
                       room);
    }
    if (in->exceptions) {
        memcpy(exceptions, in->exceptions, in->exception_count * sizeof *exceptions);
        io_free(in->io, in->exceptions);
    }
    in->exceptions = exceptions;
    in->exception_room = room;
    return PYR_OK;
}

static void end_exception(struct beats_in *in, struct beats_in_row *row)
{
    ASSERT(!row->is_followed);
    ASSERT(log_id_equal(&in->exceptions[row->place], &row->led.log));

    struct log_id last = in->exceptions[--in->exception_count];
    if (row->place < in->exception_count) {
        struct beats_in_row moved;
        bool is_there = in_find(in, &last, &moved);
        ASSERT(is_there);
        moved.place = row->place;
        in->exceptions[moved.place] = last;
        put_back(in, &moved);
    }
    row->is_followed = true;
    row->place = 0;
}

static enum pyr_err begin_exception(struct beats_in *in,
                                    struct beats_in_row *row,
                                    struct pyr_error *reterr)
{
    ASSERT(row->is_followed);
    enum pyr_err err = in_grow(in, reterr);
    if (err == PYR_OK) {
        row->is_followed = false;
        row->place = in->exception_count++;
        in->exceptions[row->place] = row->led.log;
    }
    return err;
}

static enum pyr_err take_led(struct beats_in *in,
                             const struct beat_led *led,
                             struct pyr_error *reterr)
{
    struct beats_in_row row = {.is_followed = true};
    bool is_there = in_find(in, &led->log, &row);
    bool is_other = !is_there || row.led.epoch != led->epoch;
    if (!is_there && in->rows.count >= SHARD_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "a peer shard cannot lead more than %d logs",
                       SHARD_PARTITIONS_MAX);
    }
    row.led = *led;
    enum pyr_err err = PYR_OK;
    if (is_other && row.is_followed) {
        /* BEA-2: an exception until the replica follows. */
        err = begin_exception(in, &row, reterr);
    }
    return err == PYR_OK ? put(in, &row, reterr) : err;
}

static void take_unled(struct beats_in *in, const struct log_id *log)
{
    struct beats_in_row row;
    if (in_find(in, log, &row)) {
        if (!row.is_followed) {
            end_exception(in, &row);
        }
        bool was_there = kv_map_delete(&in->rows, key_of(log));
        ASSERT(was_there);
    }
}

void beats_in_init(struct beats_in *in, struct io *io)
{
    *in = (struct beats_in){.io = io};
    kv_map_init(&in->rows, io, 0, UINT64_MAX); /* No hash seed is needed: log ids are random. */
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
        return PYR_OK; /* The response reports the current version, and the peer resumes from it. */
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
    if (!in_find(in, log, &row) || row.led.epoch != epoch) {
        return;
    }
    if (is_followed && !row.is_followed) {
        end_exception(in, &row);
    } else if (!is_followed && row.is_followed && begin_exception(in, &row, NULL) != PYR_OK) {
        drop(in); /* Out of memory: confirm nothing until the full list is resent. */
        return;
    }
    row.promise = promise;
    put_back(in, &row);
}

struct beat_led beats_in_exception(const struct beats_in *in, uint32_t index)
{
    ASSERT(index < in->exception_count);
    struct beats_in_row row;
    bool is_there = in_find(in, &in->exceptions[index], &row);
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
        bool is_there = in_find(in, &in->exceptions[index], &row);
        ASSERT(is_there);
        exceptions[index] = (struct beat_exception){.log = row.led.log, .promise = row.promise};
    }
    *ret_answer = answer;
}

bool beats_in_heard(const struct beats_in *in,
                    const struct log_id *log,
                    struct beats_heard *ret_heard)
{
    struct beats_in_row row;
    if (!in_find(in, log, &row)) {
        return false;
    }
    *ret_heard = (struct beats_heard){.epoch = row.led.epoch,
                                      .committed = row.led.committed,
                                      .heard_ns = in->heard_ns};
    return true;
}
