/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the rate of new connections from each IP address, because a TLS handshake costs a node
 * several milliseconds before the client has proved anything (decision 0062).
 *
 * As with a quota, the state of an address is the time at which its connections are paid for. It
 * may run PACER_BURST_NS ahead of that. Beyond it, a new connection waits for its turn, and is
 * refused if that is more than PACER_WAIT_NS_MAX away. Failed logins are paid for in the same way,
 * with a burst of PACER_FAILURES_NS, but they only delay connections, by at most that long.
 *
 * A client chooses much of the CPU time that its handshake and its password check take. Work beyond
 * that of a cheap handshake must be paid for too, so the rate is also a limit on the share of a
 * core. The burst grows with the average cost of the unpaid connections, so it always holds the
 * same number of connections, whatever they cost on this machine.
 *
 * Addresses never share an entry, so one cannot slow down another. A new address replaces the one
 * that has used the least.
 *
 * Thread-safe. An address is text of the form "host:port"; the port is ignored.
 */
#ifndef SECURITY_PACER_H
#define SECURITY_PACER_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/time_units.h"

#define PACER_BURST_NS    (30 * NS_PER_S)
#define PACER_FAILURES_NS (10 * NS_PER_S)
#define PACER_HOSTS       128
/* Less than the timeouts of clients, or a crowd of them would give up before each of its turns. */
#define PACER_WAIT_NS_MAX (2 * NS_PER_S)

struct pacer_host {
    char name[48];
    uint64_t updated_ns;
    uint64_t connections_paid_ns;
    double slowdown; /* The average cost of the unpaid connections, in cheap ones; at least 1. */
    uint64_t failures_paid_ns;
    uint64_t quiet_until_ns; /* The address is not reported again before this time. */
};

struct pacer {
    uint64_t connection_ns; /* The cost of one cheap connection. */
    pthread_mutex_t lock;
    struct pacer_host hosts[PACER_HOSTS];
};

struct pacer_turn {
    uint64_t start_ns; /* When the connection may be read; 0 means at once. */
    bool is_refused;
    bool must_report; /* The address is over its limit. Set at most once per PACER_BURST_NS. */
};

/** Initialize the zeroed @pacer for @rate connections per second. With 0, connections are free, and
 * only failed logins slow an address down. A pacer needs no cleanup. */
void pacer_init(struct pacer *pacer, uint32_t rate);

/** Count a new connection from @address, and return its turn. Unless it @may_wait, a connection
 * that cannot start at once is refused. A refused connection is not counted. */
struct pacer_turn pacer_admit(struct pacer *pacer,
                              const char *address,
                              uint64_t now_ns,
                              bool may_wait);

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

/** Count a failed login from @address, which takes @cost_ns to pay for. */
void pacer_count_failure(struct pacer *pacer,
                         const char *address,
                         uint64_t now_ns,
                         uint64_t cost_ns);

#endif /* SECURITY_PACER_H */
