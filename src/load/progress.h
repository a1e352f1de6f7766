/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reporting thread: collects statistics, draws the progress line, and handles signals.
 *
 * Signals are blocked in all threads and read from a signalfd, so no handler or global state is
 * needed. The first signal stops the run, and a second one ends the program immediately.
 */
#pragma once

#include "load/ack_log.h"
#include "load/stats.h"

/* Why watch_run() returned. */
enum watch_end {
    WATCH_END_DONE, /* The workers have finished and closed their pipe. */
    WATCH_END_DEADLINE,
    WATCH_END_SIGNAL,
    WATCH_END_ERROR, /* An invalid line was read from `fd`. */
};

struct load_watch {
    const struct load_options *options;
    struct load_stats *stats;
    struct load_result *result;
    struct acks *acks; /* Receives the lines read from `fd`; may be NULL. */
    int fd;            /* Read end of a pipe. The workers close the write end when they finish. */
    int signal_fd;     /* From watch_signals_block. */
    uint64_t deadline_ns; /* Time limit, counted from the start of the run; UINT64_MAX: none. */
    bool shows_progress;  /* Draw the progress line. */
};

/** Block SIGINT, SIGTERM and SIGHUP in this thread and in threads started later. Return a signalfd
 * for them, or -1 on failure. */
int watch_signals_block(void);

/** Return a pending signal, or 0 if there is none. */
int watch_signal_read(int signal_fd);

/** Unblock and raise signal @number, so that the shell sees the process die of it. */
[[noreturn]] void watch_signal_die(int number);

/** Collect statistics until the run ends. @reterr is set for WATCH_END_ERROR, and *@ret_signal for
 * WATCH_END_SIGNAL. */
enum watch_end watch_run(const struct load_watch *watch, int *ret_signal, struct pyr_error *reterr);

/** Read watch->fd until end of file. */
enum pyr_err watch_drain(const struct load_watch *watch, struct pyr_error *reterr);
