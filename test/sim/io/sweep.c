/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/io/sweep.h"

#include <errno.h>

#include "io/memory.h"
#include "io/testing.h"

static const struct {
    const char *name;
    struct sim_fault fault; /* Without an error, it stands for an allocation. */
    bool is_frequent;
} faults[] = {
    {"allocation", {.error = 0}, false},
    {"open", {.kind = SIM_OPEN, .error = EMFILE}, true},
    {"listing", {.kind = SIM_LIST, .error = EMFILE}, false},
    {"read", {.kind = SIM_READ, .error = ENOMEM}, true},
    /* The rest is tried only with `fails_changes`. */
    {"directory open", {.kind = SIM_SYNC_DIR, .error = EMFILE}, false},
    {"write", {.kind = SIM_WRITE, .error = ENOSPC}, true},
    {"truncation", {.kind = SIM_TRUNCATE, .error = EIO}, false},
    {"sync", {.kind = SIM_SYNC, .error = EIO}, false},
    {"directory sync", {.kind = SIM_SYNC_DIR, .error = EIO}, false},
    {"rename", {.kind = SIM_RENAME, .error = EIO}, false},
    {"removal", {.kind = SIM_REMOVE, .error = EIO}, false},
    {"directory creation", {.kind = SIM_MAKE_DIR, .error = EIO}, false},
};

enum { DEFAULT_FAULT_COUNT = 4 };

static uint64_t count_faults(struct sim *sim)
{
    return sim_fault_count(sim) + io_failed_allocations(sim_io(sim));
}

bool sim_sweep_next(struct sim_sweep *sweep)
{
    if (sweep->nth > 0 && !sweep->has_failed) {
        sweep->kind++;
        sweep->nth = 0;
    }
    if (sweep->kind == (sweep->fails_changes ? COUNT_OF(faults) : DEFAULT_FAULT_COUNT)) {
        return false;
    }
    bool skips = faults[sweep->kind].is_frequent && sweep->nth > 0 && sweep->file_step > 0;
    sweep->nth += skips ? sweep->file_step : 1;
    sweep->name = faults[sweep->kind].name;
    int error = faults[sweep->kind].fault.error;
    sweep->is_shortage = error != EIO && error != ENOSPC;
    return true;
}

void sim_sweep_arm(struct sim_sweep *sweep, struct sim *sim)
{
    struct sim_fault fault = faults[sweep->kind].fault;

    sweep->faults_before = count_faults(sim);
    if (fault.error == 0) {
        io_testing_fail_allocation(sim_io(sim), sweep->nth);
    } else {
        fault.nth = sweep->nth;
        sim_fault_add(sim, &fault);
    }
}

void sim_sweep_disarm(struct sim_sweep *sweep, struct sim *sim)
{
    sweep->has_failed = count_faults(sim) > sweep->faults_before;
    io_testing_fail_allocation(sim_io(sim), 0);
    sim_faults_clear(sim);
}
