/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/io/io.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "sim/io/disk_internal.h"
#include "sim/io/io_internal.h"

#define LATENCY_NS_MIN (50 * NS_PER_US)
#define LATENCY_NS_MAX (150 * NS_PER_US)
#define HANG_NS        ((uint64_t)24 * 3600 * NS_PER_S)

enum { MILLION = 1000000 };

/* -- Clock -- */

static uint64_t sim_now_mono_ns(struct io *io)
{
    return sim_of(io)->now_ns;
}

static uint64_t sim_now_boot_ns(struct io *io)
{
    return sim_of(io)->now_ns + sim_of(io)->slept_ns;
}

static int64_t sim_now_wall_ms(struct io *io)
{
    const struct sim *sim = sim_of(io);

    return sim->options.wall_ms + sim->wall_step_ms + (int64_t)(sim->now_ns / NS_PER_MS);
}

void sim_advance(struct sim *sim, uint64_t ns)
{
    sim->now_ns += ns;
}

uint64_t sim_now_ns(const struct sim *sim)
{
    return sim->now_ns;
}

void sim_set_now(struct sim *sim, uint64_t now_ns)
{
    sim->now_ns = now_ns > sim->now_ns ? now_ns : sim->now_ns;
}

uint64_t sim_next_ns(struct sim *sim, struct io_loop *loop)
{
    ASSERT(loop->io == &sim->base);

    if (loop_has_events(loop)) {
        return 0;
    }
    uint64_t event_ns = sim->event_count > 0 ? sim->events[0].time_ns : IO_TIME_NEVER;
    return loop_sleep_deadline_ns(loop, event_ns);
}

bool sim_is_idle(const struct sim *sim)
{
    return sim->event_count == 0;
}

void sim_set_sync_latency(struct sim *sim, uint64_t with_flag_ns, uint64_t separate_ns)
{
    sim->sync_with_flag_ns = with_flag_ns;
    sim->sync_separate_ns = separate_ns;
}

void sim_set_latency(struct sim *sim, uint64_t ns_min, uint64_t ns_max)
{
    ASSERT(ns_min <= ns_max);

    sim->options.latency_ns_min = ns_min;
    sim->options.latency_ns_max = ns_max;
}

void sim_suspend(struct sim *sim, uint64_t ns)
{
    sim->slept_ns += ns;
    sim_step_wall(sim, (int64_t)(ns / NS_PER_MS));
}

void sim_step_wall(struct sim *sim, int64_t ms)
{
    sim->wall_step_ms += ms;
}

void sim_set_cold(struct sim *sim, bool is_cold)
{
    sim->is_cold = is_cold;
}

void sim_set_stale(struct sim *sim, const char *name)
{
    sim->stale_name = name;
}

/* -- Trace and counts -- */

void sim_trace_mix(struct sim *sim, uint64_t value)
{
    /* FNV-1a over words is enough to distinguish runs. */
    sim->trace = (sim->trace ^ value) * UINT64_C(0x100000001b3);
}

uint64_t sim_trace(const struct sim *sim)
{
    return sim->trace;
}

uint64_t sim_count(const struct sim *sim, enum sim_kind kind)
{
    ASSERT(kind < SIM_KIND_END);

    return sim->counts[kind];
}

uint64_t sim_write_bytes(const struct sim *sim)
{
    return sim->write_bytes;
}

uint64_t sim_read_bytes(const struct sim *sim)
{
    return sim->read_bytes;
}

uint64_t sim_fault_count(const struct sim *sim)
{
    return sim->fault_count;
}

/* -- Faults -- */

void sim_fault_add(struct sim *sim, const struct sim_fault *fault)
{
    ASSERT(sim->rule_count < FAULTS_MAX);

    struct fault *added = &sim->rules[sim->rule_count++];
    *added = (struct fault){.rule = *fault};
    added->rule.nth = fault->nth == 0 ? 1 : fault->nth;
    added->rule.times = fault->times == 0 ? 1 : fault->times;
    added->rule.error = fault->error == 0 ? EIO : fault->error;
}

void sim_faults_clear(struct sim *sim)
{
    sim->rule_count = 0;
}

static bool rule_matches(const struct sim_fault *rule,
                         enum sim_kind kind,
                         const char *path,
                         int64_t position,
                         size_t count)
{
    if (rule->kind != kind || (rule->name && !strstr(path, rule->name))) {
        return false;
    }
    return (rule->position_first == 0 && rule->position_end == 0) ||
           (position < rule->position_end && position + (int64_t)count > rule->position_first);
}

static bool draw(struct sim *sim, uint32_t chance)
{
    return chance > 0 && sim_random_below(&sim->fault_random, MILLION) < chance;
}

static struct outcome decide_by_chance(struct sim *sim, enum sim_kind kind)
{
    const struct sim_chances *chances = &sim->options.chances;
    struct outcome outcome = {.error = EIO};
    bool is_write = kind == SIM_WRITE;
    bool is_transfer = is_write || kind == SIM_READ;

    if ((kind == SIM_READ && draw(sim, chances->read_error)) ||
        (is_write && draw(sim, chances->write_error)) ||
        (kind == SIM_SYNC && draw(sim, chances->sync_error))) {
        outcome.effect = SIM_FAIL;
    } else if (is_transfer && draw(sim, chances->short_transfer)) {
        outcome.effect = SIM_SHORT;
    } else if (is_write && draw(sim, chances->lost_write)) {
        outcome.effect = SIM_LOST;
    } else if (is_write && draw(sim, chances->misdirected_write)) {
        outcome.effect = SIM_MISDIRECTED;
    } else if (is_write && draw(sim, chances->bit_flip)) {
        outcome.effect = SIM_FLIP;
    } else if (draw(sim, chances->slow)) {
        outcome.effect = SIM_SLOW;
        outcome.delay_ns = sim_random_next(&sim->fault_random) % NS_PER_S;
    } else {
        return (struct outcome){0};
    }
    outcome.is_fault = true;
    return outcome;
}

struct outcome sim_decide(struct sim *sim,
                          enum sim_kind kind,
                          const char *path,
                          int64_t position,
                          size_t count)
{
    struct outcome outcome = decide_by_chance(sim, kind);
    sim->counts[kind]++;
    sim->write_bytes += kind == SIM_WRITE ? count : 0;
    sim->read_bytes += kind == SIM_READ ? count : 0;

    for (size_t index = 0; index < sim->rule_count; index++) {
        struct fault *fault = &sim->rules[index];
        if (!rule_matches(&fault->rule, kind, path, position, count)) {
            continue;
        }
        fault->seen++;
        if (fault->seen >= fault->rule.nth && fault->seen - fault->rule.nth < fault->rule.times) {
            outcome = (struct outcome){.is_fault = true,
                                       .effect = fault->rule.effect,
                                       .error = fault->rule.error,
                                       .delay_ns = fault->rule.delay_ns};
        }
    }
    if (outcome.is_fault && outcome.effect == SIM_HANG) {
        outcome.delay_ns = HANG_NS;
    }
    sim->fault_count += outcome.is_fault;
    sim_trace_mix(sim, (uint64_t)kind);
    sim_trace_mix(sim, (uint64_t)position);
    sim_trace_mix(sim, count);
    sim_trace_mix(sim, outcome.is_fault ? (uint64_t)outcome.effect + 1 : 0);
    sim_trace_mix(sim, sim->now_ns);
    return outcome;
}

/* -- Creating and destroying -- */

struct sim *sim_of(struct io *io)
{
    return container_of(io, struct sim, base);
}

struct io *sim_io(struct sim *sim)
{
    return &sim->base;
}

static void sim_io_destroy(struct io *io)
{
    struct sim *sim = sim_of(io);

    ASSERT(!sim->mappings);
    for (size_t index = 0; index < sim->event_count; index++) {
        ASSERT(!sim->events[index].job); /* Hung operations may remain, but jobs may not. */
    }
    io_deinit(io);
    free(sim->events);
    io_block_free(io, sim);
}

void sim_destroy(struct sim *sim)
{
    if (sim) {
        io_destroy(&sim->base);
    }
}

/* The simulated page cache does not depend on what was read. */
static void sim_drop_cached(struct io_file *file, int64_t, size_t)
{
    sim_of(file->io)->drop_count++;
}

uint64_t sim_drop_count(const struct sim *sim)
{
    return sim->drop_count;
}

static const struct io_ops sim_ops = {
    .destroy = sim_io_destroy,
    .now_mono_ns = sim_now_mono_ns,
    .now_boot_ns = sim_now_boot_ns,
    .now_wall_ms = sim_now_wall_ms,
    .open = sim_file_open,
    .close = sim_file_close,
    .read_at = sim_file_read_at,
    .read_resident = sim_file_read_resident,
    .write_at = sim_file_write_at,
    .sync = sim_file_sync,
    .write_back = sim_file_write_back,
    .allocate = sim_file_allocate,
    .truncate = sim_file_truncate,
    .bytes = sim_file_bytes,
    .map = sim_file_map,
    .unmap = sim_file_unmap,
    .look_up = sim_file_look_up,
    .is_last_reference = sim_file_is_last_reference,
    .map_is_resident = sim_file_map_is_resident,
    .drop_cached = sim_drop_cached,
    .rename = sim_file_rename,
    .remove = sim_file_remove,
    .create_dir = sim_file_make_dir,
    .sync_dir = sim_file_sync_dir,
    .list = sim_file_list,
    .stat = sim_file_stat,
    .space = sim_file_space,
    .lock = sim_file_lock,
    .loop_create = sim_loop_create,
    .loop_destroy = sim_loop_destroy,
    .submit = sim_submit,
    .flush = sim_flush,
    .wait = sim_wait,
    .reap = sim_reap,
    .kick = sim_kick,
    .job_start = sim_job_start,
};

struct sim *sim_create(const struct sim_options *options)
{
    ASSERT(options->disk);
    ASSERT(options->latency_ns_min <= options->latency_ns_max);

    struct sim *sim = sim_must(calloc(1, sizeof *sim));
    struct sim_random seeds = sim_random_of(options->seed);
    io_init(&sim->base, &sim_ops, sim_random_next(&seeds) | 1);
    sim->options = *options;
    sim->disk = options->disk;
    sim->now_ns = options->now_ns > 0 ? options->now_ns : NS_PER_S;
    sim->latency_random = sim_random_of(sim_random_next(&seeds));
    sim->fault_random = sim_random_of(sim_random_next(&seeds));
    if (options->latency_ns_max == 0) {
        sim->options.latency_ns_min = LATENCY_NS_MIN;
        sim->options.latency_ns_max = LATENCY_NS_MAX;
    }
    if (options->wall_ms == 0) {
        sim->options.wall_ms = SIM_WALL_MS;
    }
    (void)snprintf(sim->base.description, sizeof sim->base.description, "sim");
    return sim;
}
