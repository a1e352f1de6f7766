/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves a sweep's totals in a small text file, so that an interrupted sweep can resume.
 *
 *     pyralog-sim resume 1
 *     build 0.1.0 77acbd5a1b2c
 *     options --nodes=3 --weight-crash=9
 *     done 1 4710
 *     done 4712 4712
 *     violated 4711 log 0: two batches of epoch 5 at offset 17
 *     sum counted 4690
 *     count acknowledged 7310022
 *     fault crash 13011
 *     cluster bit_flip 212
 *     events 14 210
 *     end
 *
 * The file is replaced atomically. Results of different builds or options cannot be combined, so
 * such a file is rejected. A build with uncommitted changes is identified by a checksum of the
 * executable as well as its commit.
 *
 * Invariants:
 *   SMP-3  The file of totals from a simulator run is read back exactly as it was written, and an
 *          incomplete file is rejected.
 *
 * All functions block.
 */
#pragma once

#include "base/strbuf.h"
#include "sim/runner/totals.h"

/* A resume file, and the build and options that it must match. */
struct sim_resume {
    const char *path;
    const char *build;     /* One line, from sim_put_build_id. */
    const char *overrides; /* One line, from sim_set_put_overrides. */
};

/** Append this build's identity to @text: version, commit and, for a modified tree, a checksum of
 * the executable. */
void sim_put_build_id(struct strbuf *text);

/**
 * Load the resume file into the empty @tally. A missing file is not an error.
 *
 * Returns PYR_ERR_INVALID if the file is malformed or was written with a different build or
 * options.
 */
enum pyr_err sim_resume_read(const struct sim_resume *resume,
                             struct sim_tally *tally,
                             struct pyr_error *reterr);

/** Write @tally to the resume file atomically. */
enum pyr_err sim_resume_write(const struct sim_resume *resume,
                              const struct sim_tally *tally,
                              struct pyr_error *reterr);
