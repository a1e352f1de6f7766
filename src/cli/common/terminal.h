/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Full-screen terminal mode with unbuffered key input.
 *
 * The previous screen is restored on close. While the terminal is open, Ctrl-C arrives as a key,
 * and the caller must make sure that no signal ends the process before terminal_close.
 */
#pragma once

#include <stdio.h>
#include <termios.h>

struct terminal {
    struct termios before;
    bool is_open;
};

/* Terminal dimensions in characters. */
struct terminal_extent {
    int rows;
    int columns;
};

/* Special return values of terminal_key. */
enum { TERMINAL_NO_KEY = 0, TERMINAL_END = -1 };

#define TERMINAL_CTRL_C 3

/** Switch to full-screen mode. Return false if stdin or stdout is not a terminal. The caller must
 * call terminal_close. */
bool terminal_open(struct terminal *ret_terminal);

/** Restore the terminal. Does nothing if it is not open. */
void terminal_close(struct terminal *terminal);

/** Return the current terminal dimensions, or 24 x 80 if unknown. */
struct terminal_extent terminal_extent(void);

/** Wait up to @timeout_ms for a key. Returns TERMINAL_END if @signal_fd becomes readable or stdin
 * is closed. */
int terminal_key(int signal_fd, int timeout_ms);

/** Print "@prompt for @user: " and read a line without echo into the @capacity bytes at
 * @ret_password. It is read from the controlling terminal, so stdin may be a pipe. Return false if
 * stderr is not a terminal, or if the line is empty, too long or ended by Ctrl-C. */
bool terminal_read_password(const char *prompt,
                            const char *user,
                            char *ret_password,
                            size_t capacity);

/** Return whether @out is a terminal that can redraw a line. */
bool terminal_can_redraw(FILE *out);
