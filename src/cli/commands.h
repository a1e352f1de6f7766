/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of pyralog's commands.
 *
 * To add a command, define a struct args_command and list it in commands.def. Help, completion and
 * the golden help files are generated from the table.
 */
#ifndef CLI_COMMANDS_H
#define CLI_COMMANDS_H

#include "cli/common/session.h"

#define COMMAND(name) extern const struct args_command name;
#include "cli/commands.def"
#undef COMMAND

/** Return the command at @index, or NULL if @index is one past the last. Larger values are
 * invalid. */
const struct args_command *commands_at(size_t index);

/** Find the command named by the first words of @argv, and count those words. For an unknown
 * command, returns PYR_ERR_INVALID and suggests the closest match. */
MUST_CHECK enum pyr_err commands_find(int argc,
                                      const char *const *argv,
                                      const struct args_command **ret_command,
                                      int *ret_word_count,
                                      struct pyr_error *reterr);

/** Return whether @noun is the first word of any command. */
bool commands_has_noun(const char *noun);

/** Return the one-line summary of the command group named by the first @bytes bytes of @noun. */
const char *commands_group_summary(const char *noun, size_t bytes);

/** Print the list of commands that begin with @noun, all if it is NULL. */
void commands_help(const char *noun, FILE *out);

/** Return the completion hints for the operands of @command, one word per operand; the last word
 * applies to all remaining operands. "topic", "group" and "kv" complete names, "-f" files and
 * "-d" directories. An empty string, or a last word of two single quotes, means no completion. */
const char *complete_operands(const struct args_command *command);

/** Print the zsh completion script for pyralog. */
void complete_zsh(FILE *out);

#endif /* CLI_COMMANDS_H */
