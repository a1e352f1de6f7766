/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/terminal.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/macros.h"

/* Enter the alternate screen and hide the cursor, and the reverse. */
#define SCREEN_ENTER "\x1b[?1049h\x1b[?25l"
#define SCREEN_LEAVE "\x1b[?25h\x1b[?1049l"

enum { ROWS_DEFAULT = 24, COLUMNS_DEFAULT = 80 };

bool terminal_open(struct terminal *ret_terminal)
{
    struct terminal terminal = {.is_open = true};
    *ret_terminal = (struct terminal){.is_open = false};
    if (!terminal_can_redraw(stdout) || tcgetattr(STDIN_FILENO, &terminal.before) != 0) {
        return false;
    }
    struct termios raw = terminal.before;
    raw.c_lflag &= ~(tcflag_t)(ICANON | ECHO | ISIG);
    if (tcsetattr(STDIN_FILENO, TCSAFLUSH, &raw) != 0) {
        return false;
    }
    (void)fputs(SCREEN_ENTER, stdout);
    (void)fflush(stdout);
    *ret_terminal = terminal;
    return true;
}

void terminal_close(struct terminal *terminal)
{
    if (terminal->is_open) {
        (void)fputs(SCREEN_LEAVE, stdout);
        (void)fflush(stdout);
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &terminal->before);
        terminal->is_open = false;
    }
}

struct terminal_extent terminal_extent(void)
{
    struct winsize extent = {.ws_row = 0};
    bool is_known = ioctl(STDOUT_FILENO, TIOCGWINSZ, &extent) == 0 && extent.ws_row > 0;
    return is_known ? (struct terminal_extent){.rows = extent.ws_row, .columns = extent.ws_col}
                    : (struct terminal_extent){.rows = ROWS_DEFAULT, .columns = COLUMNS_DEFAULT};
}

int terminal_key(int signal_fd, int timeout_ms)
{
    struct pollfd files[] = {{.fd = STDIN_FILENO, .events = POLLIN},
                             {.fd = signal_fd, .events = POLLIN}};
    unsigned char key = TERMINAL_NO_KEY;
    if (poll(files, COUNT_OF(files), timeout_ms) <= 0) {
        return TERMINAL_NO_KEY;
    }
    if (files[1].revents != 0) {
        return TERMINAL_END;
    }
    return read(STDIN_FILENO, &key, 1) == 1 ? key : TERMINAL_END;
}

bool terminal_read_password(const char *prompt,
                            const char *user,
                            char *ret_password,
                            size_t capacity)
{
    struct termios before;
    ssize_t count = 0;
    int tty = isatty(STDERR_FILENO) ? open("/dev/tty", O_RDWR | O_CLOEXEC) : -1;
    if (tty >= 0 && tcgetattr(tty, &before) == 0) {
        /* Ctrl-C ends the line instead of the process, which would leave echo turned off. */
        struct termios silent = before;
        silent.c_lflag = (silent.c_lflag | ICANON) & ~(tcflag_t)(ECHO | ISIG);
        silent.c_cc[VEOL] = before.c_cc[VINTR];
        if (tcsetattr(tty, TCSAFLUSH, &silent) == 0) {
            (void)fprintf(stderr, "%s for %s: ", prompt, user);
            count = read(tty, ret_password, capacity - 1);
            (void)tcsetattr(tty, TCSAFLUSH, &before);
            (void)fputc('\n', stderr);
        }
    }
    if (tty >= 0) {
        (void)close(tty);
    }
    bool is_line = count > 1 && ret_password[count - 1] == '\n';
    ret_password[is_line ? count - 1 : 0] = '\0';
    return is_line;
}

bool terminal_can_redraw(FILE *out)
{
    const char *kind = getenv("TERM");
    return isatty(fileno(out)) == 1 && kind && strcmp(kind, "dumb") != 0;
}
