/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/completion.h"

#include <string.h>

#include "base/assert.h"

static bool takes(const struct args_option *option, const char *placeholder)
{
    return option->value && strcmp(option->value, placeholder) == 0;
}

/* Print the allowed values of @option between @before and @after. */
static void put_choices(const char *before,
                        const struct args_option *option,
                        const char *after,
                        FILE *out)
{
    for (size_t index = 0; index < option->name_count; index++) {
        (void)fprintf(out, "%s%s", index == 0 ? before : " ", option->names[index]);
    }
    (void)fputs(after, out);
}

void completion_bash_options(const struct args_command *command, FILE *out)
{
    for (size_t index = 0; index < command->option_count; index++) {
        const struct args_option *option = &command->options[index];
        (void)fprintf(out, "--%s%s ", option->name, option->kind == ARGS_FLAG ? "" : "=");
    }
    (void)fprintf(out, "--help --version");
}

void completion_bash_values(const struct args_command *command, FILE *out)
{
    for (size_t index = 0; index < command->option_count; index++) {
        const struct args_option *option = &command->options[index];
        if (option->names) {
            (void)fprintf(out, "    --%s) ", option->name);
            put_choices("words=\"", option, "\" ;;\n", out);
        } else if (option->kind == ARGS_TEXT && (takes(option, "DIR") || takes(option, "FILE"))) {
            (void)fprintf(out, "    --%s) files=%s ;;\n", option->name,
                          takes(option, "DIR") ? "-d" : "-f");
        }
    }
}

void completion_bash_begin(const char *function, const char *helpers, FILE *out)
{
    (void)fprintf(out,
                  "# SPDX-License-Identifier: Apache-2.0\n"
                  "# Generated from the option tables; do not edit.\n"
                  "%s%s()\n"
                  "{\n"
                  "  local word=${COMP_WORDS[COMP_CWORD]} option= words= files=\n"
                  "  # Bash breaks an option, its = and its value into three words.\n"
                  "  if [ \"$word\" = = ]; then option=${COMP_WORDS[COMP_CWORD-1]} word=\n"
                  "  elif [ \"${COMP_WORDS[COMP_CWORD-1]}\" = = ]; then "
                  "option=${COMP_WORDS[COMP_CWORD-2]}\n"
                  "  fi\n",
                  helpers, function);
}

void completion_bash_end(const char *function, const char *program, FILE *out)
{
    (void)fprintf(out,
                  "  if [ -n \"$files\" ]; then\n"
                  "    compopt -o filenames\n"
                  "    mapfile -t COMPREPLY < <(compgen $files -- \"$word\")\n"
                  "  else\n"
                  "    mapfile -t COMPREPLY < <(compgen -W \"$words\" -- \"$word\")\n"
                  "    [[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace\n"
                  "  fi\n"
                  "}\n"
                  "complete -F %s %s\n",
                  function, program);
}

void completion_zsh_begin(const char *program, FILE *out)
{
    (void)fprintf(out,
                  "#compdef %s\n# SPDX-License-Identifier: Apache-2.0\n# Generated from the option "
                  "tables; do not edit.\n",
                  program);
}

void completion_zsh_quote(const char *text, const char *escaped, FILE *out)
{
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

static void put_option(const struct args_option *option, FILE *out)
{
    bool is_flag = option->kind == ARGS_FLAG;
    ASSERT(is_flag || option->value != nullptr);
    (void)fprintf(out, "      '%s--%s%s[", option->kind == ARGS_LIST ? "*" : "", option->name,
                  is_flag ? "" : "=");
    completion_zsh_quote(option->help, "[]:\\", out);
    (void)fputc(']', out);
    if (!is_flag) {
        (void)fputc(':', out);
        completion_zsh_quote(option->value, ":\\", out);
        (void)fputc(':', out);
    }
    if (option->names) {
        put_choices("(", option, ")", out);
    } else if (takes(option, "DIR") || takes(option, "FILE")) {
        (void)fputs(takes(option, "DIR") ? "_files -/" : "_files", out);
    }
    (void)fputs("' \\\n", out);
}

/* Print the zsh completions for operands of the given @kinds. The output has a space before each
 * function name, which keeps zsh from passing extra arguments to that function. */
static void put_operands(const char *kinds, FILE *out)
{
    int number = 0;
    while (*kinds && *kinds != '\'') {
        size_t bytes = strcspn(kinds, " ");
        bool is_last = kinds[bytes] == '\0';
        if (is_last) {
            (void)fprintf(out, " \\\n      '*");
        } else {
            (void)fprintf(out, " \\\n      '%d", ++number);
        }
        if (kinds[0] == '-') {
            (void)fprintf(out, ":%s'", kinds[1] == 'd' ? "DIR:_files -/" : "FILE:_files");
        } else {
            (void)fprintf(out, ":%.*s: _pyralog_names %.*s'", (int)bytes, kinds, (int)bytes, kinds);
        }
        kinds += bytes + !is_last;
    }
}

void completion_zsh_arguments(const struct args_command *command, const char *operands, FILE *out)
{
    (void)fputs("    _arguments -s \\\n", out);
    for (size_t index = 0; index < command->option_count; index++) {
        put_option(&command->options[index], out);
    }
    (void)fputs("      '--help[print help]' '--version[print the version]'", out);
    put_operands(operands, out);
    (void)fputc('\n', out);
}

bool completion_print_if_requested(const struct args_command *command, int argc, char **argv)
{
    const char *program = command->words;
    if (argc == 2 && strcmp(argv[1], "--completion=zsh") == 0) {
        completion_zsh_begin(program, stdout);
        completion_zsh_arguments(command, command->operand ? "-f" : "", stdout);
        return true;
    }
    if (argc != 2 || strcmp(argv[1], "--completion=bash") != 0) {
        return false;
    }
    char function[32];
    (void)snprintf(function, sizeof function, "_%s", program);
    for (char *dash = strchr(function, '-'); dash; dash = strchr(dash, '-')) {
        *dash = '_';
    }
    completion_bash_begin(function, "", stdout);
    (void)printf("  case $option in\n");
    completion_bash_values(command, stdout);
    (void)printf("    '') words=\"");
    completion_bash_options(command, stdout);
    (void)printf("\" ;;\n  esac\n");
    completion_bash_end(function, program, stdout);
    return true;
}
