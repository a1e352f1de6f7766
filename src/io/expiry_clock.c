/* SPDX-License-Identifier: Apache-2.0 */
#include "io/expiry_clock.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "io/mirror.h"
#include "io/ops.h"

/* After a step back by up to this much, the file keeps the higher skew, unless no skew is left.
 * This is also the margin for comparing a wall clock with an earlier skew. */
#define SMALL_STEP_MS_MAX INT64_C(3600000)

/* After a jump by more than JUMP_SHORT_MS, appends wait for at most JUMP_WAIT_MS. */
#define JUMP_SHORT_MS INT64_C(60000)
#define JUMP_WAIT_MS  INT64_C(10000)

/* The file starts with these bytes, the last four of which are its version. */
static const uint8_t clock_file_head[] = {'P', 'C', 'L', 'K', 1, 0, 0, 0};

enum {
    CLOCK_AT_TIME = 8,
    CLOCK_AT_SKEW = 16,
    CLOCK_AT_LAST_SKEW = 24,
    CLOCK_AT_HIGHEST_SKEW = 32,
    CLOCK_AT_CRC = 40,
    CLOCK_FILE_BYTES = 44,
};

static int64_t boot_clock_ms(struct io *io)
{
    return (int64_t)(io->ops->now_boot_ns(io) / NS_PER_MS);
}

int64_t expiry_clock_now_ms(struct io *io)
{
    /* In this order, a renewed lease is never combined with an offset that still has a jump. */
    int64_t lease_end_ms = atomic_load(&io->expiry_clock.lease_end_ms);
    int64_t offset_ms = atomic_load(&io->expiry_clock.offset_ms);

    if (offset_ms == 0 || MUTANT(clock_believes_wall)) {
        return io_now_wall_ms(io);
    }
    int64_t now_ms = boot_clock_ms(io) + offset_ms;
    return lease_end_ms == 0 ? now_ms : MIN(now_ms, lease_end_ms); /* CLK-2 */
}

/* Return how far the boot clock plus @offset_ms is past the end of the lease, or 0. */
static int64_t overrun_ms(struct io *io, int64_t offset_ms)
{
    int64_t lease_end_ms = atomic_load(&io->expiry_clock.lease_end_ms);

    if (lease_end_ms == 0) {
        return 0;
    }
    int64_t past_ms = boot_clock_ms(io) + offset_ms - lease_end_ms;
    return MAX(past_ms, 0);
}

static bool has_unnoticed_jump(struct io *io)
{
    return overrun_ms(io, atomic_load(&io->expiry_clock.offset_ms)) > CLOCK_TOLERANCE_MS;
}

static void raise_to(_Atomic int64_t *value, int64_t wanted)
{
    int64_t current = atomic_load(value);

    while (current < wanted) {
        if (atomic_compare_exchange_weak(value, &current, wanted)) {
            return;
        }
    }
}

int64_t expiry_clock_skew_ms(struct io *io)
{
    int64_t skew_ms = io_now_wall_ms(io) - expiry_clock_now_ms(io);

    return llabs(skew_ms) > CLOCK_TOLERANCE_MS ? skew_ms : 0;
}

int64_t expiry_clock_estimate_ms(struct io *io)
{
    if (expiry_clock_is_confirmed(io)) {
        return expiry_clock_now_ms(io);
    }
    int64_t offset_ms = atomic_load(&io->expiry_clock.offset_ms);
    int64_t estimate_offset_ms = atomic_load(&io->expiry_clock.estimate_offset_ms);
    if (offset_ms == 0) {
        return expiry_clock_now_ms(io);
    }
    return boot_clock_ms(io) + MAX(offset_ms, estimate_offset_ms);
}

static bool is_in_range(int64_t time_ms)
{
    return time_ms >= EXPIRY_CLOCK_MS_MIN && time_ms <= EXPIRY_CLOCK_MS_MAX;
}

void expiry_clock_advance(struct io *io, int64_t time_ms)
{
    if (!is_in_range(time_ms)) {
        return;
    }
    /* The lease comes first, so that the step is never taken for a jump. */
    if (atomic_load(&io->expiry_clock.lease_end_ms) != 0) {
        raise_to(&io->expiry_clock.lease_end_ms, time_ms + CLOCK_LEASE_MS);
    }
    raise_to(&io->expiry_clock.offset_ms, time_ms - boot_clock_ms(io));
}

int64_t expiry_clock_cap_at_wall(struct io *io, int64_t time_ms)
{
    int64_t wall_ms = io_now_wall_ms(io) - io->expiry_clock.saved.skew_ms;

    return is_in_range(wall_ms) ? MIN(time_ms, wall_ms) : time_ms;
}

void expiry_clock_recall(struct io *io, int64_t time_ms)
{
    bool has_peers = atomic_load(&io->expiry_clock.lease_end_ms) != 0;

    raise_to(&io->expiry_clock.recorded_ms, time_ms);
    if (has_peers && is_in_range(time_ms)) {
        raise_to(&io->expiry_clock.estimate_offset_ms, time_ms - boot_clock_ms(io));
        time_ms = expiry_clock_cap_at_wall(io, time_ms);
    }
    expiry_clock_advance(io, time_ms);
}

void expiry_clock_confirm(struct io *io, int64_t time_ms)
{
    if (!expiry_clock_is_confirmed(io)) {
        expiry_clock_advance(io, time_ms);
        expiry_clock_align(io);
        atomic_store(&io->expiry_clock.estimate_offset_ms, 0);
        atomic_store(&io->expiry_clock.is_confirmed, true);
    }
}

bool expiry_clock_is_confirmed(struct io *io)
{
    return !has_unnoticed_jump(io) && atomic_load(&io->expiry_clock.is_confirmed);
}

int64_t expiry_clock_uptime_ms(struct io *io)
{
    return boot_clock_ms(io) - io->expiry_clock.loaded_ms;
}

int64_t expiry_clock_recorded_ms(struct io *io)
{
    return atomic_load(&io->expiry_clock.recorded_ms);
}

int64_t expiry_clock_setback_ms(struct io *io)
{
    int64_t known_skew_ms = MIN(io->expiry_clock.loaded_skew_ms, 0);
    int64_t setback_ms = known_skew_ms - expiry_clock_skew_ms(io);

    return is_in_range(io_now_wall_ms(io)) ? MAX(setback_ms, 0) : 0;
}

void expiry_clock_align(struct io *io)
{
    int64_t wall_ms = io_now_wall_ms(io);

    if (is_in_range(wall_ms) && wall_ms - expiry_clock_now_ms(io) <= CLOCK_TOLERANCE_MS) {
        raise_to(&io->expiry_clock.offset_ms, wall_ms - boot_clock_ms(io));
    }
}

/* -- The lease -- */

void expiry_clock_renew_lease(struct io *io)
{
    if (!MUTANT(clock_believes_jump)) {
        raise_to(&io->expiry_clock.lease_end_ms, expiry_clock_now_ms(io) + CLOCK_LEASE_MS);
    }
}

void expiry_clock_drop_lease(struct io *io)
{
    atomic_store(&io->expiry_clock.lease_end_ms, 0);
}

bool expiry_clock_check_lease(struct io *io)
{
    struct expiry_clock *clock = &io->expiry_clock;
    int64_t offset_ms = atomic_load(&clock->offset_ms);
    int64_t past_ms = overrun_ms(io, offset_ms);
    bool is_jump = past_ms > CLOCK_TOLERANCE_MS;

    if (is_jump) {
        raise_to(&clock->estimate_offset_ms, offset_ms);
        atomic_store(&clock->jumped_ms, boot_clock_ms(io));
        atomic_store(&clock->is_confirmed, false);
    }
    if (past_ms > 0) {
        atomic_fetch_sub(&clock->offset_ms, past_ms);
    }
    return is_jump;
}

bool expiry_clock_has_just_jumped(struct io *io, int64_t age_ms_max)
{
    if (has_unnoticed_jump(io)) {
        return true;
    }
    int64_t jumped_ms = atomic_load(&io->expiry_clock.jumped_ms);
    return !atomic_load(&io->expiry_clock.is_confirmed) && jumped_ms != 0 &&
           boot_clock_ms(io) - jumped_ms <= age_ms_max;
}

bool expiry_clock_delays_appends(struct io *io)
{
    return expiry_clock_has_just_jumped(io, JUMP_WAIT_MS) &&
           expiry_clock_estimate_ms(io) - expiry_clock_now_ms(io) > JUMP_SHORT_MS;
}

/* -- The file -- */

static enum pyr_err decode_clock_file(void *ctx,
                                      struct bytes file,
                                      const char *path,
                                      struct pyr_error *reterr)
{
    struct expiry_clock_file *saved = ctx;
    const struct bytes body = {file.data, CLOCK_AT_CRC};

    if (file.count != CLOCK_FILE_BYTES ||
        memcmp(file.data, clock_file_head, sizeof clock_file_head) != 0 ||
        get_le32(file.data + CLOCK_AT_CRC) != checksum_crc32c(0, body)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s' is damaged", path);
    }
    saved->time_ms = (int64_t)get_le64(file.data + CLOCK_AT_TIME);
    saved->skew_ms = (int64_t)get_le64(file.data + CLOCK_AT_SKEW);
    saved->last_skew_ms = (int64_t)get_le64(file.data + CLOCK_AT_LAST_SKEW);
    saved->highest_skew_ms = (int64_t)get_le64(file.data + CLOCK_AT_HIGHEST_SKEW);
    return PYR_OK;
}

/* Return whether the wall clock has gone back from @earlier_skew_ms, and seems to have returned
 * there now that it has @skew_ms. */
static bool may_have_returned(const struct expiry_clock_file *saved,
                              int64_t earlier_skew_ms,
                              int64_t skew_ms)
{
    bool was_behind = saved->skew_ms < earlier_skew_ms - SMALL_STEP_MS_MAX;

    return was_behind && skew_ms >= earlier_skew_ms - SMALL_STEP_MS_MAX;
}

/* Return whether the wall clock has advanced since the file was saved only because time passed. */
static bool can_measure_downtime(struct io *io)
{
    const struct expiry_clock_file *saved = &io->expiry_clock.saved;
    int64_t skew_ms = expiry_clock_skew_ms(io);
    bool was_set = expiry_clock_now_ms(io) + saved->skew_ms >= EXPIRY_CLOCK_MS_MIN;
    /* The clock started without a skew, whatever steps have followed. */
    bool may_be_reset = saved->skew_ms < 0 && skew_ms >= -SMALL_STEP_MS_MAX;

    return was_set && !may_be_reset && !may_have_returned(saved, saved->last_skew_ms, skew_ms) &&
           !may_have_returned(saved, saved->highest_skew_ms, skew_ms);
}

enum pyr_err expiry_clock_load(struct io *io,
                               const char *dir,
                               bool is_read_only,
                               struct pyr_error *reterr)
{
    struct expiry_clock *clock = &io->expiry_clock;
    const struct io_mirror mirror = {.io = io,
                                     .dir = dir,
                                     .name = EXPIRY_CLOCK_FILE_NAME,
                                     .reserves_space = true,
                                     .is_read_only = is_read_only,
                                     .bytes_max = CLOCK_FILE_BYTES,
                                     .check = decode_clock_file,
                                     .ctx = &clock->saved};
    struct io_mirror_contents contents;
    struct pyr_error error;

    *clock = (struct expiry_clock){.loaded_ms = boot_clock_ms(io)};
    enum pyr_err err = io_mirror_read(&mirror, &contents, &error);
    if (err == PYR_OK) {
        io_free(io, contents.data.data);
    } else if (err_is_shortage(err)) {
        return err_set(reterr, err, "%s", error.message);
    } else if (err != PYR_ERR_NOT_FOUND) {
        clock->saved.skew_ms = -EXPIRY_CLOCK_MS_MAX; /* As if the wall clock had not been set. */
    }
    clock->loaded_skew_ms = clock->saved.skew_ms;
    clock->recorded_ms = clock->saved.time_ms;
    expiry_clock_advance(io, MAX(clock->saved.time_ms, EXPIRY_CLOCK_MS_MIN));
    if (can_measure_downtime(io)) {
        int64_t estimate_ms = io_now_wall_ms(io) - clock->saved.skew_ms; /* CLK-1 */
        clock->estimate_offset_ms = estimate_ms - boot_clock_ms(io);
    }
    return PYR_OK;
}

/* Return what the file should contain now. */
static struct expiry_clock_file current_clock_file(struct io *io)
{
    struct expiry_clock_file file = io->expiry_clock.saved;
    int64_t skew_ms = expiry_clock_skew_ms(io);

    file.time_ms = expiry_clock_now_ms(io);
    if (skew_ms < file.skew_ms - SMALL_STEP_MS_MAX) {
        file.last_skew_ms = file.skew_ms;
        file.highest_skew_ms = MAX(file.highest_skew_ms, file.skew_ms);
        file.skew_ms = skew_ms;
    } else if (skew_ms > file.skew_ms || skew_ms == 0) {
        file.skew_ms = skew_ms;
    }
    return file;
}

void expiry_clock_forget_steps(struct io *io)
{
    /* The old time makes the next save due. */
    io->expiry_clock.saved = (struct expiry_clock_file){.time_ms = EXPIRY_CLOCK_MS_MIN};
}

bool expiry_clock_needs_save(struct io *io, int64_t age_ms_max)
{
    if (!expiry_clock_is_confirmed(io)) {
        return false; /* The skew still includes the downtime. */
    }
    const struct expiry_clock_file *saved = &io->expiry_clock.saved;
    const struct expiry_clock_file current = current_clock_file(io);
    bool has_changed = llabs(current.skew_ms - saved->skew_ms) > CLOCK_TOLERANCE_MS;
    bool is_old = saved->time_ms != 0 && current.time_ms - saved->time_ms > age_ms_max;
    return has_changed || is_old;
}

enum pyr_err expiry_clock_save(struct io *io, const char *dir, struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = io,
                                     .dir = dir,
                                     .name = EXPIRY_CLOCK_FILE_NAME,
                                     .reserves_space = true};
    const struct expiry_clock_file current = current_clock_file(io);
    uint8_t file[CLOCK_FILE_BYTES];

    if (!expiry_clock_is_confirmed(io)) {
        return PYR_OK; /* The clock has jumped since the save was due. */
    }
    memcpy(file, clock_file_head, sizeof clock_file_head);
    put_le64(file + CLOCK_AT_TIME, (uint64_t)current.time_ms);
    put_le64(file + CLOCK_AT_SKEW, (uint64_t)current.skew_ms);
    put_le64(file + CLOCK_AT_LAST_SKEW, (uint64_t)current.last_skew_ms);
    put_le64(file + CLOCK_AT_HIGHEST_SKEW, (uint64_t)current.highest_skew_ms);
    put_le32(file + CLOCK_AT_CRC, checksum_crc32c(0, (struct bytes){file, CLOCK_AT_CRC}));
    TRY(io_mirror_write(&mirror, (struct bytes){file, sizeof file}, reterr));
    io->expiry_clock.saved = current;
    return PYR_OK;
}
