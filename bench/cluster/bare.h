/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A minimal server that gives an upper bound for a node's throughput on this machine.
 *
 * It runs in its own process, reads all pending requests, makes them durable with one write, and
 * responds. It implements just enough of the protocol for bench_node's clients, with no ordering,
 * offsets or validation.
 *
 * With several replicas, it is a bare replicator. The leader forwards the requests to its
 * followers, which are such servers too, before it writes them. It responds once it has written a
 * request, and so has any one follower.
 *
 * Threads: one owner.
 */
#pragma once

#include <sys/types.h>

#include "common/bench.h"

enum { BARE_REPLICAS_MAX = 3 };

struct bare {
    uint32_t replicas;
    bool writes_new_blocks; /* See device_open_new(). */
    pid_t processes[BARE_REPLICAS_MAX];
    char address[32]; /* The leader's, as "127.0.0.1:<port>". */
};

/** Start the processes that the first two fields of @bare describe, with their files in the
 * directory of @options, or exit. Stop them with bare_stop(). */
void bare_start(struct bare *bare, const struct bench_options *options);

/** Stop the processes, which frees their files. */
void bare_stop(const struct bare *bare);
