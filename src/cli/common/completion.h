/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Generates bash and zsh completion scripts from option tables.
 *
 * Each program prints its own scripts. The build runs the programs to produce the installed files.
 */
#pragma once

#include "cli/common/args.h"

/** For a program without subcommands: if its only argument is --completion=bash or
 * --completion=zsh, print that script to stdout and return true. */
bool completion_print_if_requested(const struct args_command *command, int argc, char **argv);

/** Print the script header, the shell code @helpers, and the start of @function. */
void completion_bash_begin(const char *function, const char *helpers, FILE *out);

/** Print the long options of @command, separated by spaces. */
void completion_bash_options(const struct args_command *command, FILE *out);

/** Print a case branch for each option of @command that takes a choice or a path. */
void completion_bash_values(const struct args_command *command, FILE *out);

/** Print the end of the bash completion function @function, and the command that registers it for
 * @program. */
void completion_bash_end(const char *function, const char *program, FILE *out);

/** Print the header of the zsh script for @program. */
void completion_zsh_begin(const char *program, FILE *out);

/** Print @text for use inside single quotes, with a backslash before each character in @escaped. */
void completion_zsh_quote(const char *text, const char *escaped, FILE *out);

/** Print the _arguments call for @command. @operands has one word for each operand, and the last
 * one repeats: "topic" or "group" for a name, "-f" for a file, "-d" for a directory. */
void completion_zsh_arguments(const struct args_command *command, const char *operands, FILE *out);
