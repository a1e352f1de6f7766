/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/commands - the table of pyralog's commands.
 *
 * A new command is a struct args_command in a file of its own, and a line in commands.c; help,
 * completion and the golden help texts follow from the table.
 */
#ifndef CLI_COMMANDS_H
#define CLI_COMMANDS_H

#include "cli/common/args.h"

/* The commands, by noun. */
extern const struct args_command topic_create_command;
extern const struct args_command topic_list_command;
extern const struct args_command topic_describe_command;
extern const struct args_command topic_alter_command;
extern const struct args_command topic_trim_command;
extern const struct args_command topic_delete_command;
extern const struct args_command topic_restore_command;
extern const struct args_command produce_command;
extern const struct args_command consume_command;
extern const struct args_command group_list_command;
extern const struct args_command group_describe_command;
extern const struct args_command group_reset_command;
extern const struct args_command group_delete_command;
extern const struct args_command why_command;
extern const struct args_command top_command;
extern const struct args_command cluster_status_command;
extern const struct args_command cluster_check_command;
extern const struct args_command cluster_transfer_command;
extern const struct args_command cluster_elect_command;
extern const struct args_command cluster_rebalance_command;
extern const struct args_command cluster_remove_command;
extern const struct args_command log_stat_command;
extern const struct args_command log_dump_command;
extern const struct args_command log_verify_command;
extern const struct args_command log_repair_command;
extern const struct args_command dev_command;
extern const struct args_command serve_command;
extern const struct args_command config_check_command;
extern const struct args_command config_print_command;
extern const struct args_command config_schema_command;
extern const struct args_command completion_command;

/** Return command number @index, from 0 on; NULL behind the last, beyond which nobody asks. */
const struct args_command *commands_at(size_t index);

/** Find the command that the words at @argv name, and how many of them do. PYR_ERR_INVALID names
 * the word that is unknown and the nearest known one. */
MUST_CHECK enum pyr_err commands_find(int argc,
                                      const char *const *argv,
                                      const struct args_command **ret_command,
                                      int *ret_word_count,
                                      struct pyr_error *reterr);

/** Return whether @noun begins some command. */
bool commands_has_noun(const char *noun);

/** Return what the commands of @noun, which has @bytes, are for. */
const char *commands_noun(const char *noun, size_t bytes);

/** Print the list of commands that begin with @noun, all if it is NULL. */
void commands_help(const char *noun, FILE *out);

/** Return what to offer for the operands of @command, one word each, the last for all that follow:
 * "topic" or "group" for their names, "-f" for files, "-d" for folders; none if it is empty. */
const char *complete_operands(const struct args_command *command);

/** Print the zsh completion script for pyralog. */
void complete_zsh(FILE *out);

#endif /* CLI_COMMANDS_H */
