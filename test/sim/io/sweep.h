/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repeats an operation with one shortage in each run: first its n-th allocation fails, for every n,
 * and then its n-th open, directory listing and read.
 *
 *      for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
 *          ... set up sim ...
 *          sim_sweep_arm(&sweep, sim);
 *          enum pyr_err err = operation();
 *          sim_sweep_disarm(&sweep, sim);
 *          ... check that err is PYR_OK or a shortage, and that a retry succeeds ...
 *      }
 */
#pragma once

#include "sim/io/io.h"

struct sim_sweep {
    uint64_t file_step; /* Fail only every so many opens and reads. 0 means all of them. */
    bool fails_changes; /* Also fail each write, sync, rename and other change to the disk. */
    bool is_shortage;   /* The fault of this run is a lack of memory or descriptors. */
    const char *name;   /* Of the kind of operation that fails in this run. */
    uint64_t nth;
    size_t kind;
    uint64_t faults_before;
    bool has_failed; /* The last run has reached its fault. */
};

/** Choose the fault of the next run. Returns false if all have been tried. */
bool sim_sweep_next(struct sim_sweep *sweep);

/** Inject the fault of this run into @sim. */
void sim_sweep_arm(struct sim_sweep *sweep, struct sim *sim);

/** Remove all faults from @sim, and record whether the run has reached its fault. */
void sim_sweep_disarm(struct sim_sweep *sweep, struct sim *sim);
