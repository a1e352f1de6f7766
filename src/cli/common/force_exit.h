/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/force_exit - while nodes stop in order, a second signal ends the process at once.
 *
 * That loses nothing: the next start recovers what is on the disk.
 *
 * Threads: the main one begins and ends; one more listens between.
 */
#ifndef COMMON_FORCE_EXIT_H
#define COMMON_FORCE_EXIT_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "server/signals.h"

struct second {
    struct signals *signals;
    const char *words; /* Said at the end: "pyralog: serve: stopped at once\n". */
    _Atomic bool is_over;
    pthread_t thread;
    bool is_heard; /* There is such a thread. */
};

/** Listen for a second signal by @signals, whose first has come. Keeps @second and @words until
 * second_end. */
void second_begin(struct second *second, struct signals *signals, const char *words);

/** Listen no more: all has stopped. */
void second_end(struct second *second);

#endif /* COMMON_FORCE_EXIT_H */
