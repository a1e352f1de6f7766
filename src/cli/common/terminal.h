/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/terminal - a whole screen for a while, and keys as they are pressed.
 *
 * What is on the screen before comes back at the end. Ctrl-C is a key like others meanwhile, and
 * whoever opens one sees to it that a signal does not end the process without terminal_close.
 *
 * Threads: one.
 */
#ifndef COMMON_TERMINAL_H
#define COMMON_TERMINAL_H

#include <stdbool.h>
#include <termios.h>

struct terminal {
    struct termios before;
    bool is_open;
};

/* How many signs it has. */
struct terminal_extent {
    int rows;
    int columns;
};

/* What terminal_key returns besides keys. */
enum { TERMINAL_NO_KEY = 0, TERMINAL_END = -1 };

#define TERMINAL_CTRL_C 3

/** Take the terminal of stdin and stdout over. False: they are none. Gives: terminal_close. */
bool terminal_open(struct terminal *ret_terminal);

/** Leave the terminal as it was. Does nothing if it is not open. */
void terminal_close(struct terminal *terminal);

/** Return how large the terminal is now; 24 x 80 if it does not say. */
struct terminal_extent terminal_extent(void);

/** Wait for a key for @timeout_ms at most, or until @signal_fd can be read. TERMINAL_END: that can
 * be, or nobody types any more. */
int terminal_key(int signal_fd, int timeout_ms);

#endif /* COMMON_TERMINAL_H */
