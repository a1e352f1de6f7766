/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/io/sweep.h"

#include <errno.h>

#include "io/memory.h"
#include "io/testing.h"

static const struct {
    const char *name;
    struct sim_fault fault; /* Without an error, it stands for an allocation. */
    bool is_frequent;
} shortages[] = {
    {"allocation", {.error = 0}, false},
    {"open", {.kind = SIM_OPEN, .error = EMFILE}, true},
    {"listing", {.kind = SIM_LIST, .error = EMFILE}, false},
    {"read", {.kind = SIM_READ, .error = ENOMEM}, true},
};

static uint64_t count_shortages(struct sim *sim)
{
    return sim_fault_count(sim) + io_failed_allocations(sim_io(sim));
}

bool sim_sweep_next(struct sim_sweep *sweep)
{
    if (sweep->nth > 0 && !sweep->has_failed) {
        sweep->kind++;
        sweep->nth = 0;
    }
    if (sweep->kind == COUNT_OF(shortages)) {
        return false;
    }
    bool skips = shortages[sweep->kind].is_frequent && sweep->nth > 0 && sweep->file_step > 0;
    sweep->nth += skips ? sweep->file_step : 1;
    sweep->name = shortages[sweep->kind].name;
    return true;
}

void sim_sweep_arm(struct sim_sweep *sweep, struct sim *sim)
{
    struct sim_fault fault = shortages[sweep->kind].fault;

    sweep->faults_before = count_shortages(sim);
    if (fault.error == 0) {
        io_testing_fail_allocation(sim_io(sim), sweep->nth);
    } else {
        fault.nth = sweep->nth;
        sim_fault_add(sim, &fault);
    }
}

void sim_sweep_disarm(struct sim_sweep *sweep, struct sim *sim)
{
    sweep->has_failed = count_shortages(sim) > sweep->faults_before;
    io_testing_fail_allocation(sim_io(sim), 0);
    sim_faults_clear(sim);
}
