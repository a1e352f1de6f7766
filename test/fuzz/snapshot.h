/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves a fuzz target from repeating an expensive setup, such as forming a cluster, for each input.
 *
 * In a libFuzzer build, the setup runs once. Each input then runs in a forked process, which hands
 * its coverage counters back. In other builds, the setup runs before each input. The setup must be
 * deterministic, so that an input does the same in both.
 */
#pragma once

#include "base/bytes.h"

struct snapshot {
    /** Return a new state. */
    void *(*create)(void);
    /** Run @input on @state, and free @state. */
    void (*run)(void *state, struct bytes input);

    /* Private. */
    void *state;
    size_t state_bytes;
    uint8_t *counters; /* Shared with the child. */
};

/** Run @input on a new state of @snapshot. Abort if that fails. */
void snapshot_run(struct snapshot *snapshot, struct bytes input);
