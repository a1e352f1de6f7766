/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of pyralog's commands.
 *
 * To add a command, define a struct args_command and list it in commands.def. Help, completion and
 * the golden help files are generated from the table.
 */
#pragma once

#include "cli/common/session.h"

#define COMMAND(name) extern const struct args_command name;
#include "cli/commands.def"
#undef COMMAND

/** Return the command at @index, or NULL if @index is one past the last. Larger values are
 * invalid. */
const struct args_command *commands_at(size_t index);

/** Find the command named by the first words of @argv, and count those words. For an unknown
 * command, returns PYR_ERR_INVALID and suggests the closest match. */
enum pyr_err commands_find(int argc,
                           const char *const *argv,
                           const struct args_command **ret_command,
                           int *ret_word_count,
                           struct pyr_error *reterr);

/** Return the option that the first @word of a command implies, such as --deep for doctor, or
 * NULL. */
const char *commands_implied_option(const char *word);

struct command_name {
    const char *words; /* Without the program's name: "log dump". */
    char noun[16];
    const char *verb; /* NULL if the name is one word. */
    bool is_first;    /* Among the commands with this noun, which are adjacent in the table. */
    bool is_last;
};

/** Return the name of the command at @index. */
struct command_name commands_name(size_t index);

/** Return the one-line summary of the command group @noun, or NULL if there is no such group. */
const char *commands_group_summary(const char *noun);

/** Print the most common commands, grouped by task. */
void commands_overview(FILE *out);

/** Print the list of commands that begin with @noun, all if it is NULL. */
void commands_help(const char *noun, FILE *out);
