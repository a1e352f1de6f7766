/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of pyralog's commands.
 *
 * To add a command, define a struct args_command and list it in commands.c. Help, completion and
 * the golden help files are generated from the table.
 */
#ifndef CLI_COMMANDS_H
#define CLI_COMMANDS_H

#include "cli/common/session.h"

/* All commands, grouped by their first word. */
extern const struct args_command topic_create_command;
extern const struct args_command topic_list_command;
extern const struct args_command topic_describe_command;
extern const struct args_command topic_alter_command;
extern const struct args_command topic_trim_command;
extern const struct args_command topic_delete_command;
extern const struct args_command topic_restore_command;
extern const struct args_command produce_command;
extern const struct args_command consume_command;
extern const struct args_command sql_command;
extern const struct args_command group_list_command;
extern const struct args_command group_describe_command;
extern const struct args_command group_reset_command;
extern const struct args_command group_delete_command;
extern const struct args_command kv_create_command;
extern const struct args_command kv_list_command;
extern const struct args_command kv_describe_command;
extern const struct args_command kv_get_command;
extern const struct args_command kv_put_command;
extern const struct args_command kv_del_command;
extern const struct args_command kv_cas_command;
extern const struct args_command kv_incr_command;
extern const struct args_command kv_scan_command;
extern const struct args_command kv_watch_command;
extern const struct args_command kv_import_command;
extern const struct args_command kv_export_command;
extern const struct args_command why_command;
extern const struct args_command doctor_command;
extern const struct args_command top_command;
extern const struct args_command slow_command;
extern const struct args_command profile_command;
extern const struct args_command cluster_init_command;
extern const struct args_command cluster_status_command;
extern const struct args_command cluster_check_command;
extern const struct args_command cluster_transfer_command;
extern const struct args_command cluster_elect_command;
extern const struct args_command cluster_add_command;
extern const struct args_command cluster_set_address_command;
extern const struct args_command cluster_rebalance_command;
extern const struct args_command cluster_remove_command;
extern const struct args_command backup_create_command;
extern const struct args_command backup_verify_command;
extern const struct args_command backup_restore_command;
extern const struct args_command user_create_command;
extern const struct args_command user_passwd_command;
extern const struct args_command user_delete_command;
extern const struct args_command user_list_command;
extern const struct args_command user_quota_command;
extern const struct args_command user_token_command;
extern const struct args_command acl_add_command;
extern const struct args_command acl_remove_command;
extern const struct args_command acl_list_command;
extern const struct args_command admin_command;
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
