/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/commands.h"

#include <string.h>

#include "base/assert.h"

/* Length of the "pyralog " prefix of a command's name. */
#define PROGRAM_BYTES (sizeof "pyralog " - 1)

static const struct args_command *const commands[] = {
#define COMMAND(name) &(name),
#include "cli/commands.def"
#undef COMMAND
    nullptr,
};

enum { COMMANDS_MAX = sizeof commands / sizeof(void *) };

static const struct {
    const char *noun;
    const char *summary;
} nouns[] = {
    {"topic", "create, inspect and delete topics"},
    {"group", "manage consumer groups and their offsets"},
    {"txn", "inspect and abort Kafka transactions"},
    {"kv", "read and write tables by key"},
    {"schema", "manage Avro, Protobuf and JSON schemas"},
    {"cluster", "inspect and administer a cluster"},
    {"backup", "back up topics to a directory or S3, and restore them"},
    {"user", "manage users, passwords, tokens and quotas"},
    {"acl", "manage what users may do"},
    {"config", "change settings, and check configuration files"},
    {"log", "inspect a data directory offline"},
};

/* Other names for commands. */
static const struct alias {
    const char *word;
    const struct args_command *command;
    const char *option; /* What the name implies, or NULL. */
} aliases[] = {
    {"status", &cluster_status_command, nullptr},
    {"doctor", &why_command, "--deep"},
    {"slow-queries", &slow_command, "--sql"},
};

/* The first words that `pyralog --help` explains. It must fit into a terminal of 24 lines. */
static const struct {
    const char *heading;
    const char *words[6];
} tasks[] = {
    {"Run a cluster", {"dev", "serve", "cluster"}},
    {"Read and write", {"topic", "produce", "consume", "group", "kv", "sql"}},
    {"Find problems", {"status", "why", "top"}},
};

static const struct alias *find_alias(const char *word)
{
    for (size_t index = 0; index < COUNT_OF(aliases); index++) {
        if (strcmp(aliases[index].word, word) == 0) {
            return &aliases[index];
        }
    }
    return nullptr;
}

const char *commands_implied_option(const char *word)
{
    const struct alias *alias = find_alias(word);

    return alias ? alias->option : nullptr;
}

const struct args_command *commands_at(size_t index)
{
    const struct args_command *command = commands[index];
    ASSERT(!command || strncmp(command->words, "pyralog ", PROGRAM_BYTES) == 0);
    return command;
}

struct command_name commands_name(size_t index)
{
    const char *full = commands[index]->words;
    struct command_name name = {.words = full + PROGRAM_BYTES};
    size_t bytes = strcspn(name.words, " ");
    size_t prefix = PROGRAM_BYTES + bytes + 1;
    ASSERT(bytes < sizeof name.noun);
    memcpy(name.noun, name.words, bytes);
    name.verb = name.words[bytes] ? full + prefix : nullptr;
    name.is_first = index == 0 || strncmp(commands[index - 1]->words, full, prefix) != 0;
    name.is_last = !commands[index + 1] || strncmp(commands[index + 1]->words, full, prefix) != 0;
    ASSERT(!name.verb || commands_group_summary(name.noun));
    return name;
}

/* Report @typed as an unknown subcommand of @noun, or as an unknown command if @noun is NULL. */
static enum pyr_err unknown_command_error(const char *noun,
                                          const char *typed,
                                          struct pyr_error *reterr)
{
    struct command_name all[COMMANDS_MAX];
    const char *names[COMMANDS_MAX + COUNT_OF(aliases)] = {nullptr};
    size_t count = 0;
    for (size_t index = 0; commands[index]; index++) {
        all[index] = commands_name(index);
        if (!noun || strcmp(all[index].noun, noun) == 0) {
            names[count++] = noun ? all[index].verb : all[index].noun;
        }
    }
    for (size_t index = 0; !noun && index < COUNT_OF(aliases); index++) {
        names[count++] = aliases[index].word;
    }
    const char *near = args_nearest(typed, names, count);
    const char *blank = noun ? " " : "";
    if (near) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown command '%s%s%s', did you mean '%s%s%s'?",
                       noun ? noun : "", blank, typed, noun ? noun : "", blank, near);
    }
    return err_set(reterr, PYR_ERR_INVALID, "unknown command '%s%s%s'; see pyralog %s %s",
                   noun ? noun : "", blank, typed, noun ? noun : "help", noun ? "--help" : "all");
}

enum pyr_err commands_find(int argc,
                           const char *const *argv,
                           const struct args_command **ret_command,
                           int *ret_word_count,
                           struct pyr_error *reterr)
{
    const char *verb = argc > 1 ? argv[1] : "";
    verb = strcmp(verb, "ls") == 0 ? "list" : verb;
    const struct alias *alias = find_alias(argv[0]);

    if (alias) {
        *ret_command = alias->command;
        *ret_word_count = 1;
        return PYR_OK;
    }
    for (size_t index = 0; commands[index]; index++) {
        const struct command_name name = commands_name(index);
        if (strcmp(name.noun, argv[0]) == 0 && (!name.verb || strcmp(name.verb, verb) == 0)) {
            *ret_command = commands[index];
            *ret_word_count = name.verb ? 2 : 1;
            return PYR_OK;
        }
    }
    if (!commands_group_summary(argv[0])) {
        return unknown_command_error(nullptr, argv[0], reterr);
    }
    if (argc == 1 || argv[1][0] == '-') {
        return err_set(reterr, PYR_ERR_INVALID, "missing subcommand; see pyralog %s --help",
                       argv[0]);
    }
    return unknown_command_error(argv[0], argv[1], reterr);
}

const char *commands_group_summary(const char *noun)
{
    for (size_t index = 0; index < COUNT_OF(nouns); index++) {
        if (strcmp(nouns[index].noun, noun) == 0) {
            return nouns[index].summary;
        }
    }
    return nullptr;
}

/* Return the summary of the command, or of the group of commands, that starts with @word. */
static const char *summary_of(const char *word)
{
    const struct args_command *command = nullptr;
    int word_count = 0;

    bool is_found = commands_find(1, &word, &command, &word_count, nullptr) == PYR_OK;
    return is_found && command ? command->summary : commands_group_summary(word);
}

void commands_overview(FILE *out)
{
    (void)fputs("Usage: pyralog COMMAND [options] [arguments]\n", out);
    for (size_t task = 0; task < COUNT_OF(tasks); task++) {
        const char *const *words = tasks[task].words;
        (void)fprintf(out, "\n%s:\n", tasks[task].heading);
        for (size_t index = 0; index < COUNT_OF(tasks[task].words) && words[index]; index++) {
            (void)fprintf(out, "  %-9s %s\n", words[index], summary_of(words[index]));
        }
    }
    (void)fputs("\nStart with pyralog dev. Run pyralog COMMAND --help for details, or\n"
                "pyralog help all for every command, including users, settings and backups.\n",
                out);
}

void commands_help(const char *noun, FILE *out)
{
    const char *summary = noun ? commands_group_summary(noun) : nullptr;
    (void)fprintf(out,
                  "pyralog%s%s - %s\n\nUsage:\n  pyralog%s%s COMMAND [options] [arguments]\n\n"
                  "Commands:\n",
                  noun ? " " : "", noun ? noun : "", summary ? summary : "an append-only log",
                  noun ? " " : "", noun ? noun : "");
    for (size_t index = 0; commands_at(index); index++) {
        const struct command_name name = commands_name(index);
        if (!noun || strcmp(name.noun, noun) == 0) {
            (void)fprintf(out, "  %-19s  %s\n", name.words, commands[index]->summary);
        }
    }
    (void)fprintf(out, "\n"
                       "Run pyralog COMMAND --help for details, or pyralog version for build\n"
                       "information. For benchmarks, see pyralog-load(1).\n");
}
