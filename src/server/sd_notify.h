/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/sd_notify - tells the service manager how far the node is.
 *
 * systemd gives a service of Type=notify the name of a socket in NOTIFY_SOCKET, and waits there for
 * "READY=1" before it starts what depends on it. The protocol is one datagram of lines, so that it
 * needs no library. If WatchdogSec is set it also wants to hear "WATCHDOG=1", else it restarts the
 * service: the node says it only while all its shards move.
 *
 * Threads: any.   Reference: sd_notify(3).
 */
#ifndef SERVER_SD_NOTIFY_H
#define SERVER_SD_NOTIFY_H

#include "base/err.h"

/** Send @state, lines such as "READY=1", to the socket at @address, as NOTIFY_SOCKET has it: a
 * path, or a name after '@'. NULL and "" do nothing. PYR_ERR_INVALID if it is too long. Does not
 * block. */
MUST_CHECK enum pyr_err notify_send(const char *address,
                                    const char *state,
                                    struct pyr_error *reterr);

/** Return how often the service manager wants to hear "WATCHDOG=1": half of @watchdog_usec, as
 * WATCHDOG_USEC has it, in ms; 0 if it does not. */
uint64_t notify_watchdog_ms(const char *watchdog_usec);

#endif /* SERVER_SD_NOTIFY_H */
