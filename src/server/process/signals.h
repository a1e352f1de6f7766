/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Signal handling for the server process.
 *
 *      SIGTERM, SIGINT    stop gracefully; a second signal stops immediately
 *      SIGHUP             reopen the log file and reload the dynamic settings
 *      SIGPIPE            ignored, so that writes return an error instead
 *
 * These signals have no handlers. The main thread blocks them before it starts any other
 * thread, and reads them from a signalfd. Only signals_wake may be called from other threads.
 */
#pragma once

#include "base/err.h"

/* Result of signals_wait. */
enum signals_event {
    SIGNALS_NOTHING, /* Timed out. */
    SIGNALS_STOP,
    SIGNALS_RELOAD,
    SIGNALS_WOKEN, /* By signals_wake. */
};

/* Descriptors; -1 while closed. */
struct signals {
    int signals;
    int wake;
};

/** Block the signals and open their descriptor. The caller must call signals_close. */
enum pyr_err signals_open(struct signals *ret_signals, struct pyr_error *reterr);

/** Close @signals. The signals stay blocked until the process exits. */
void signals_close(struct signals *signals);

/** Wait up to @timeout_ms for a signal or wakeup; a negative value waits forever. */
enum signals_event signals_wait(struct signals *signals, int timeout_ms);

/** Make signals_wait return. Thread-safe. */
void signals_wake(const struct signals *signals);
