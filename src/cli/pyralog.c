/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Entry point of pyralog: looks up the command and runs it.
 */
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/http_worker.h"

/* Stands in for a command in top-level errors and help. */
static const struct args_command program = {.words = "pyralog", .summary = "an append-only log"};

/* Options that may also come before the command. */
static const struct args_option global_table[] = {CONNECT_ROWS("")};
static const struct args_command globals = {COMMON_OPTIONS(global_table)};

static bool is_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "help") == 0;
}

int main(int argc, char **argv)
{
    ASSERT(argc > 0);

    if (argc == 3 && strcmp(argv[1], "http-worker") == 0) {
        http_worker_run(argv[2]);
    }

    /* Skip any global options that precede the command name. They are moved after it below. */
    char **leading = argv + 1;
    int leading_count = args_count_leading(&globals, argc - 1, (const char *const *)leading);
    argc -= leading_count;
    argv += leading_count;

    if (argc == 1) {
        commands_overview(stderr);
        return 2;
    }
    if (is_help(argv[1]) && argc == 2) {
        commands_overview(stdout);
        return args_finish(&program, 0);
    }
    if (is_help(argv[1]) && (strcmp(argv[2], "all") == 0 || strcmp(argv[2], "version") == 0)) {
        commands_help(nullptr, stdout);
        return args_finish(&program, 0);
    }
    if (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "version") == 0) {
        args_version(&program);
        return args_finish(&program, 0);
    }
    /* "pyralog help log dump" is "pyralog log dump --help". */
    bool asks_help = is_help(argv[1]);
    int first = asks_help ? 2 : 1;
    bool asks_noun = argc == first + 1 ? asks_help : argc == first + 2 && is_help(argv[first + 1]);
    const struct args_command *command = nullptr;
    int word_count = 0;
    struct pyr_error error;
    enum pyr_err err = commands_find(argc - first, (const char *const *)argv + first, &command,
                                     &word_count, &error);
    if (err != PYR_OK && asks_noun && commands_group_summary(argv[first])) {
        commands_help(argv[first], stdout);
        return args_finish(&program, 0);
    }
    if (err != PYR_OK) {
        return args_fail(&program, &error);
    }
    if (asks_help) {
        args_help(command, stdout);
        return args_finish(&program, 0);
    }
    const char *implied = commands_implied_option(argv[first]);
    if (implied) {
        argv[first] = (char *)bytes_unconst((const uint8_t *)implied);
        word_count = 0;
    }
    int used = first + word_count;
    char **arguments = argv + used - leading_count;
    memmove(arguments, leading, (size_t)leading_count * sizeof *arguments);
    return cli_run(command, argc - used + leading_count, arguments);
}
