/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/commands.h"

#include <string.h>

#include "base/assert.h"

/* Length of the "pyralog " prefix of a command's name. */
#define PROGRAM_BYTES (sizeof "pyralog " - 1)

enum {
    WORD_BYTES = 32,
    NAMES_MAX = 96,
};

static const struct args_command *const commands[] = {
#define COMMAND(name) &(name),
#include "cli/commands.def"
#undef COMMAND
    NULL,
};

static const struct {
    const char *noun;
    const char *summary;
} nouns[] = {
    {"topic", "create, inspect and delete topics"},
    {"group", "manage consumer groups and their offsets"},
    {"kv", "read and write tables by key"},
    {"cluster", "inspect and administer a cluster"},
    {"backup", "back up topics to a directory, and restore them"},
    {"user", "manage users, passwords, tokens and quotas"},
    {"acl", "manage what users may do"},
    {"config", "change settings, and check configuration files"},
    {"log", "inspect and repair a data directory offline"},
};

const struct args_command *commands_at(size_t index)
{
    const struct args_command *command = commands[index];
    ASSERT(!command || strncmp(command->words, "pyralog ", PROGRAM_BYTES) == 0);
    return command;
}

/* Copy word number @number of @command to @word; false if it has fewer. */
static bool command_word(const struct args_command *command, int number, char word[WORD_BYTES])
{
    const char *at = command->words + PROGRAM_BYTES;
    for (int skipped = 0; skipped < number; skipped++) {
        at += strcspn(at, " ");
        at += strspn(at, " ");
    }
    size_t bytes = strcspn(at, " ");
    ASSERT(bytes < WORD_BYTES);
    memcpy(word, at, bytes);
    word[bytes] = '\0';
    return bytes > 0;
}

bool commands_has_noun(const char *noun)
{
    char word[WORD_BYTES];
    for (size_t index = 0; commands_at(index); index++) {
        if (command_word(commands_at(index), 0, word) && strcmp(word, noun) == 0) {
            return true;
        }
    }
    return false;
}

/* Report @typed as an unknown subcommand of @noun, or as an unknown command if @noun is NULL. */
static enum pyr_err unknown_command_error(const char *noun,
                                          const char *typed,
                                          struct pyr_error *reterr)
{
    char words[NAMES_MAX][WORD_BYTES];
    const char *names[NAMES_MAX];
    size_t count = 0;
    for (size_t index = 0; commands_at(index) && count < NAMES_MAX; index++) {
        char first[WORD_BYTES];
        bool is_same =
            command_word(commands_at(index), 0, first) && noun && strcmp(first, noun) == 0;
        if ((!noun || is_same) && command_word(commands_at(index), noun ? 1 : 0, words[count])) {
            names[count] = words[count];
            count++;
        }
    }
    const char *near = args_nearest(typed, names, count);
    const char *blank = noun ? " " : "";
    if (near) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown command '%s%s%s', did you mean '%s%s%s'?",
                       noun ? noun : "", blank, typed, noun ? noun : "", blank, near);
    }
    return err_set(reterr, PYR_ERR_INVALID, "unknown command '%s%s%s'; see pyralog%s%s --help",
                   noun ? noun : "", blank, typed, blank, noun ? noun : "");
}

enum pyr_err commands_find(int argc,
                           const char *const *argv,
                           const struct args_command **ret_command,
                           int *ret_word_count,
                           struct pyr_error *reterr)
{
    for (size_t index = 0; commands_at(index); index++) {
        char word[WORD_BYTES];
        int matched = 0;
        while (matched < argc && command_word(commands_at(index), matched, word) &&
               strcmp(word, strcmp(argv[matched], "ls") == 0 ? "list" : argv[matched]) == 0) {
            matched++;
        }
        if (!command_word(commands_at(index), matched, word)) {
            *ret_command = commands_at(index);
            *ret_word_count = matched;
            return PYR_OK;
        }
    }
    if (!commands_has_noun(argv[0])) {
        return unknown_command_error(NULL, argv[0], reterr);
    }
    if (argc == 1 || argv[1][0] == '-') {
        return err_set(reterr, PYR_ERR_INVALID, "missing subcommand; see pyralog %s --help",
                       argv[0]);
    }
    return unknown_command_error(argv[0], argv[1], reterr);
}

const char *commands_group_summary(const char *noun, size_t bytes)
{
    size_t index = 0;
    while (strlen(nouns[index].noun) != bytes || strncmp(nouns[index].noun, noun, bytes) != 0) {
        index++;
        ASSERT(index < COUNT_OF(nouns)); /* Every command group has a summary. */
    }
    return nouns[index].summary;
}

void commands_help(const char *noun, FILE *out)
{
    (void)fprintf(out,
                  "pyralog%s%s - %s\n\nUsage:\n  pyralog%s%s COMMAND [options] [arguments]\n\n"
                  "Commands:\n",
                  noun ? " " : "", noun ? noun : "",
                  noun ? commands_group_summary(noun, strlen(noun)) : "an append-only log",
                  noun ? " " : "", noun ? noun : "");
    for (size_t index = 0; commands_at(index); index++) {
        char first[WORD_BYTES];
        bool has_word = command_word(commands_at(index), 0, first);
        ASSERT(has_word);
        if (!noun || strcmp(first, noun) == 0) {
            (void)fprintf(out, "  %-19s  %s\n", commands_at(index)->words + PROGRAM_BYTES,
                          commands_at(index)->summary);
        }
    }
    (void)fprintf(out, "\n"
                       "Run pyralog COMMAND --help for details, or pyralog --version for build\n"
                       "information. For benchmarks, see pyralog-load(1).\n");
}
