/* SPDX-License-Identifier: Apache-2.0 */
/*
 * check_history [--compacted] < HISTORY: checks a history in the text format of README.md.
 *
 * The exit status is 0 if the history is correct, 1 for a violation, and 2 if it is malformed.
 */
#include <string.h>

#include "history/history.h"

int main(int argc, char **argv)
{
    struct history history = {0};
    struct pyr_error error = {0};
    char line[HISTORY_LINE_BYTES];
    bool is_compacted = argc == 2 && strcmp(argv[1], "--compacted") == 0;
    if (argc > 1 && !is_compacted) {
        (void)fputs("usage: check_history [--compacted] < HISTORY\n", stderr);
        return 2;
    }
    while (fgets(line, sizeof line, stdin)) {
        if (line[0] != '#' && line[0] != '\n' && !history_parse(&history, line)) {
            (void)fprintf(stderr, "check_history: malformed line: %s", line);
            history_deinit(&history);
            return 2;
        }
    }
    enum pyr_err err = history_check(&history, is_compacted, &error);
    (void)puts(err == PYR_OK ? "no violation" : error.message);
    history_deinit(&history);
    return err == PYR_OK ? 0 : 1;
}
