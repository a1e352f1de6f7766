/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts and saves the expiry clock, the time by which data ages (io/expiry_clock.h). Each shard
 * advances the clock when it opens, and shard 0 writes the clock's file.
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "io/expiry_clock.h"
#include "partition/cleanup/internal.h"

/* How often the clock that retention uses is saved to its file. If the machine loses power while
 * idle and restarts without a valid wall clock, the clock that retention uses falls back by at most
 * this much. */
#define CLOCK_SAVE_INTERVAL_MS INT64_C(3600000)

void shard_clock_start(struct shard *shard)
{
    struct io *io = shard->io;
    bool has_peers = shard->dir->is_node && !shard->dir->is_only_node;

    for (const struct partition *at = shard->partitions; at; at = at->next) {
        expiry_clock_recall(io, at->clock.newest_ms);
    }
    if (shard->options.accepts_clock_step) {
        expiry_clock_confirm(io, io_now_wall_ms(io));
        if (shard->options.index == 0) {
            expiry_clock_forget_steps(io);
        }
    } else if (!has_peers) {
        expiry_clock_confirm(io, expiry_clock_estimate_ms(io));
    }
}

static void clock_save_run(struct work *work)
{
    const struct shard *shard = work->shard;
    struct pyr_error *error = &work->as.clock_file;

    error->code = expiry_clock_save(shard->io, shard->dir->path, error);
}

static void clock_save_apply(struct shard *shard, struct work *work)
{
    const struct pyr_error *error = &work->as.clock_file;

    shard->is_saving_clock = false;
    if (error->code != PYR_OK) {
        shard_report_job(shard, nullptr, "saving the expiry clock", error->message);
    }
}

static bool shard_saves_clock(const struct shard *shard)
{
    return shard->options.index == 0 && shard->failure.code == PYR_OK && !shard->is_saving_clock;
}

void shard_clock_check(struct shard *shard)
{
    if (!shard_saves_clock(shard) || shard->is_stopping) {
        return;
    }
    expiry_clock_align(shard->io);
    shard->counters.clock_skew_ns = (uint64_t)llabs(expiry_clock_skew_ms(shard->io)) * NS_PER_MS;
    if (!expiry_clock_needs_save(shard->io, CLOCK_SAVE_INTERVAL_MS)) {
        shard_report_job(shard, nullptr, "saving the expiry clock", nullptr);
        return;
    }
    /* Request another periodic check. That check retries the save if it has failed, and otherwise
     * reports the success. */
    shard->needs_check = true;
    struct work *work = shard_work_free(shard);
    if (work) {
        work_assign(work, WORK_CLOCK_FILE, nullptr);
        work->run = clock_save_run;
        work->apply = clock_save_apply;
        shard->is_saving_clock = true;
        work_start(work, shard);
    }
}

void shard_clock_stop(struct shard *shard)
{
    if (shard_saves_clock(shard) && expiry_clock_needs_save(shard->io, 0)) {
        IGNORE_ERROR(expiry_clock_save(shard->io, shard->dir->path, nullptr),
                     "an older clock only delays expiry");
    }
}
