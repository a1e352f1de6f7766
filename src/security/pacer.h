/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the rate at which each IP address may open connections that do not log in, because a TLS
 * handshake costs a node several milliseconds before the client has proved anything.
 * A connection is counted when it is accepted, and refunded when it has logged in.
 *
 * As with a quota, the state of an address is the time at which its connections are paid for. It
 * may run ahead of that by a burst. Beyond it, a new connection is refused.
 *
 * A client chooses much of the CPU time that its handshake and a wrong password take. Work beyond
 * that of a cheap handshake must be paid for too, so the rate is also a limit on the share of a
 * core. The burst grows with the average cost of the unpaid connections, so it always holds the
 * same number of connections, whatever they cost on this machine.
 *
 * Addresses never share an entry, so one cannot slow down another. A new address replaces the one
 * that has used the least.
 *
 * Thread-safe. An address is text of the form "host:port"; the port is ignored.
 */
#pragma once

#include <pthread.h>
#include <stdint.h>

#include "base/time_units.h"

#define PACER_HOSTS 128
/* Clients that connect at the same time are all counted before the first of them has logged in. */
#define PACER_CLIENT_BURST_NS (100 * NS_PER_S)
#define PACER_CLIENT_REASON                                                                       \
    "refusing connections: too many from this address have not logged in; check the credentials " \
    "of its clients, or raise limits.handshakes_per_address"

struct pacer_host {
    char name[48];
    uint64_t updated_ns;
    uint64_t connections_paid_ns;
    double slowdown; /* The average cost of the unpaid connections, in cheap ones; at least 1. */
    uint64_t quiet_until_ns; /* The address is not reported again before this time. */
};

struct pacer {
    uint64_t connection_ns; /* The cost of one cheap connection. */
    uint64_t burst_ns;
    pthread_mutex_t lock;
    struct pacer_host hosts[PACER_HOSTS];
};

struct pacer_verdict {
    bool is_refused;
    bool must_report; /* Set for at most two refusals of an address per minute. */
};

/** Initialize the zeroed @pacer for @rate connections per second, with a burst of @burst_ns at that
 * rate. A rate of 0 means no limit. A pacer needs no cleanup. */
void pacer_init(struct pacer *pacer, uint32_t rate, uint64_t burst_ns);

/** Count a new connection from @address, unless it is refused. */
struct pacer_verdict pacer_admit(struct pacer *pacer, const char *address, uint64_t now_ns);

/** Count @work_ns of CPU time for the handshake of a connection that pacer_admit has counted for
 * @address. Its earlier steps have taken @earlier_ns. */
void pacer_count_handshake(struct pacer *pacer,
                           const char *address,
                           uint64_t earlier_ns,
                           uint64_t work_ns);

/** Count @work_ns of CPU time that a connection from @address has taken after its handshake. */
void pacer_count_work(struct pacer *pacer, const char *address, uint64_t work_ns);

/** Take back one connection from @address, whose handshake has taken @work_ns in all. */
void pacer_refund(struct pacer *pacer, const char *address, uint64_t work_ns);
