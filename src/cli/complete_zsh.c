/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/complete_zsh - the completion of zsh, made from the same tables: with what options are for.
 *
 *      first word     commands and nouns, described
 *      second         the commands of a noun
 *      from there on  _arguments, by the command's own table
 */
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "load/options.h"
#include "sim/runner/options.h"

/* Print @text within single quotes, with a backslash before each of @escaped. */
static void put_quoted(const char *text, const char *escaped, FILE *out)
{
    ASSERT(escaped != NULL);
    for (; *text; text++) {
        if (*text == '\'') {
            (void)fputs("'\\''", out);
            continue;
        }
        if (strchr(escaped, *text)) {
            (void)fputc('\\', out);
        }
        (void)fputc(*text, out);
    }
}

/* Print what to offer for a value called @value. */
static void put_files(const char *value, FILE *out)
{
    ASSERT(value != NULL);
    if (strcmp(value, "DIR") == 0) {
        (void)fputs("_files -/", out);
    } else if (strcmp(value, "FILE") == 0) {
        (void)fputs("_files", out);
    }
}

static void put_option(const struct args_option *option, FILE *out)
{
    bool is_flag = option->kind == ARGS_FLAG;
    ASSERT(is_flag || option->value != NULL);
    (void)fprintf(out, "      '%s--%s%s[", option->kind == ARGS_LIST ? "*" : "", option->name,
                  is_flag ? "" : "=");
    put_quoted(option->help, "[]:\\", out);
    (void)fputc(']', out);
    if (!is_flag) {
        (void)fputc(':', out);
        put_quoted(option->value, ":\\", out);
        (void)fputc(':', out);
    }
    if (option->kind == ARGS_CHOICE) {
        for (size_t index = 0; index < option->name_count; index++) {
            (void)fprintf(out, "%s%s", index == 0 ? "(" : " ", option->names[index]);
        }
        (void)fputc(')', out);
    } else if (!is_flag) {
        put_files(option->value, out);
    }
    (void)fputs("' \\\n", out);
}

/* Print what to offer for operands of the @kinds that complete_operands names. The blank before the
 * function keeps zsh from adding arguments of its own. */
static void put_operands(const char *kinds, FILE *out)
{
    int number = 0;
    ASSERT(kinds != NULL);
    while (*kinds) {
        size_t bytes = strcspn(kinds, " ");
        bool is_last = kinds[bytes] == '\0';
        (void)fprintf(out, " \\\n      '");
        (void)(is_last ? fprintf(out, "*") : fprintf(out, "%d", ++number));
        if (kinds[0] == '-') {
            (void)fprintf(out, ":%s'", kinds[1] == 'd' ? "DIR:_files -/" : "FILE:_files");
        } else {
            (void)fprintf(out, ":%.*s: _pyralog_names %.*s'", (int)bytes, kinds, (int)bytes, kinds);
        }
        kinds += bytes + !is_last;
    }
}

/* Print the call that completes what follows the words of @command. */
static void put_arguments(const struct args_command *command, FILE *out)
{
    ASSERT(command->words != NULL);
    (void)fputs("    _arguments -s \\\n", out);
    for (size_t index = 0; index < command->option_count; index++) {
        put_option(&command->options[index], out);
    }
    (void)fputs("      '--help[print help]' '--version[print the version]'", out);
    if (command->operands_max > 0) {
        put_operands(complete_operands(command), out);
    }
    (void)fputc('\n', out);
}

/* Return the words of @command behind the program's. */
static const char *words_of(const struct args_command *command)
{
    const char *blank = strchr(command->words, ' ');
    ASSERT(blank != NULL);
    return blank + 1;
}

/* Print what one can type first; or, with a noun of @bytes, behind it. */
static void put_described(const char *noun, size_t bytes, FILE *out)
{
    const char *last = "";
    for (size_t index = 0; commands_at(index); index++) {
        const struct args_command *command = commands_at(index);
        const char *words = words_of(command);
        size_t count = strcspn(words, " ");
        bool is_its = noun && count == bytes && strncmp(words, noun, bytes) == 0;
        bool is_new = strncmp(words, last, count + 1) != 0;
        ASSERT(count > 0);
        last = words;
        if (noun ? !is_its : !is_new) {
            continue;
        }
        bool is_noun = !noun && words[count] == ' ';
        const char *shown = is_its ? words + count + 1 : words;
        (void)fprintf(out, " '%.*s:", (int)strcspn(shown, " "), shown);
        put_quoted(is_noun ? commands_noun(words, count) : command->summary, ":\\", out);
        (void)fputc('\'', out);
    }
}

/* Print the lists of commands for each noun. */
static void put_nouns(FILE *out)
{
    const char *last = "";
    for (size_t index = 0; commands_at(index); index++) {
        const char *words = words_of(commands_at(index));
        size_t count = strcspn(words, " ");
        ASSERT(count > 0);
        if (words[count] == ' ' && strncmp(words, last, count + 1) != 0) {
            (void)fprintf(out, "  (%.*s) described=(", (int)count, words);
            put_described(words, count, out);
            (void)fputs(" ) ;;\n", out);
        }
        last = words;
    }
}

static void put_pyralog(FILE *out)
{
    (void)fputs(
        "_pyralog_names() {\n  local -a names\n"
        "  names=(${(f)\"$(pyralog $1 list --timeout=2s ${(M)words:#--server=*} 2>/dev/null |\n"
        "    awk 'NR > 1 && !/^__/ { print $1 }')\"})\n  compadd -a names\n}\n",
        out);
    (void)fputs("_pyralog() {\n  local -a described\n  if (( CURRENT == 2 )); then\n"
                "    described=(",
                out);
    put_described(NULL, 0, out);
    (void)fputs(" )\n    _describe command described\n    return\n  fi\n  case $words[2] in\n",
                out);
    put_nouns(out);
    (void)fputs("  esac\n  if (( CURRENT == 3 && $#described )); then\n"
                "    _describe command described\n    return\n  fi\n"
                "  # _arguments wants the command as the first word.\n"
                "  local typed=$words[2]\n  shift words\n  (( CURRENT-- ))\n"
                "  if (( $#described )); then\n    typed+=\" $words[2]\"\n    shift words\n"
                "    (( CURRENT-- ))\n  fi\n  case $typed in\n",
                out);
    for (size_t index = 0; commands_at(index); index++) {
        ASSERT(commands_at(index)->usage != NULL);
        (void)fprintf(out, "  ('%s')\n", words_of(commands_at(index)));
        put_arguments(commands_at(index), out);
        (void)fputs("    ;;\n", out);
    }
    (void)fputs("  esac\n}\n_pyralog \"$@\"\n", out);
}

void complete_zsh(const char *program, FILE *out)
{
    ASSERT(program != NULL);
    (void)fprintf(out,
                  "#compdef %s\n# SPDX-License-Identifier: Apache-2.0\n"
                  "# Made by `pyralog completion --shell=zsh`; do not edit.\n",
                  program);
    if (strcmp(program, "pyralog-load") == 0) {
        put_arguments(load_command(), out);
    } else if (strcmp(program, "pyralog-sim") == 0) {
        struct args_command *command = sim_command_create();
        put_arguments(command, out);
        sim_command_destroy(command);
    } else {
        put_pyralog(out);
    }
}
