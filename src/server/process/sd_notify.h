/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends readiness and watchdog notifications to systemd, without libsystemd. The node sends
 * "WATCHDOG=1" only while all shards make progress. Thread-safe. See sd_notify(3).
 */
#pragma once

#include "base/err.h"

/** Send @state, such as "READY=1", to @address, the value of NOTIFY_SOCKET. Does nothing for NULL
 * or "", and never blocks. Fails with PYR_ERR_INVALID for a bad address. */
enum pyr_err notify_send(const char *address, const char *state, struct pyr_error *reterr);

/** Return the watchdog ping interval in ms: half of WATCHDOG_USEC, or 0 if it is not set. */
uint64_t notify_watchdog_ms(const char *watchdog_usec);
