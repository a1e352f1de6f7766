/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A minimal server that gives an upper bound for a node's throughput on this machine.
 *
 * It runs in its own process, reads all pending requests, makes them durable with one write, and
 * responds. It implements just enough of the protocol for bench_node's clients, with no ordering,
 * offsets, replication or validation. Each connection has one request in flight.
 *
 * Threads: one owner.
 */
#pragma once

#include <sys/types.h>

#include "common/bench.h"

struct bare {
    pid_t process;
    char address[32]; /* "127.0.0.1:<port>". */
};

/** Start the server, with its file in the directory of @options, or exit. Stop it with
 * bare_stop(). */
void bare_start(struct bare *bare, const struct bench_options *options);

/** Stop the server and remove its file. */
void bare_stop(const struct bare *bare, const struct bench_options *options);
