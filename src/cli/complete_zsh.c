/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Generates the zsh completion script from the option tables. It completes commands and subcommands
 * with their descriptions, and passes the rest to _arguments.
 */
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/completion.h"

/* Return the name of @command without the program name. */
static const char *words_of(const struct args_command *command)
{
    const char *blank = strchr(command->words, ' ');
    ASSERT(blank != NULL);
    return blank + 1;
}

/* Print the top-level commands with descriptions, or the subcommands of @noun if it is not NULL. */
static void put_described(const char *noun, size_t bytes, FILE *out)
{
    const char *last = "";
    for (size_t index = 0; commands_at(index); index++) {
        const struct args_command *command = commands_at(index);
        const char *words = words_of(command);
        size_t count = strcspn(words, " ");
        bool is_its = noun && count == bytes && strncmp(words, noun, bytes) == 0;
        bool is_new = strncmp(words, last, count + 1) != 0;
        last = words;
        if (noun ? !is_its : !is_new) {
            continue;
        }
        bool is_noun = !noun && words[count] == ' ';
        const char *shown = is_its ? words + count + 1 : words;
        (void)fprintf(out, " '%.*s:", (int)strcspn(shown, " "), shown);
        completion_zsh_quote(is_noun ? commands_group_summary(words, count) : command->summary,
                             ":\\", out);
        (void)fputc('\'', out);
    }
}

/* Print the subcommands of each command group, such as `topic`. */
static void put_nouns(FILE *out)
{
    const char *last = "";
    for (size_t index = 0; commands_at(index); index++) {
        const char *words = words_of(commands_at(index));
        size_t count = strcspn(words, " ");
        if (words[count] == ' ' && strncmp(words, last, count + 1) != 0) {
            (void)fprintf(out, "  (%.*s) described=(", (int)count, words);
            put_described(words, count, out);
            (void)fputs(" ) ;;\n", out);
        }
        last = words;
    }
}

void complete_zsh(FILE *out)
{
    completion_zsh_begin("pyralog", out);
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
        (void)fprintf(out, "  ('%s')\n", words_of(commands_at(index)));
        completion_zsh_arguments(commands_at(index), complete_operands(commands_at(index)), out);
        (void)fputs("    ;;\n", out);
    }
    (void)fputs("  esac\n}\n_pyralog \"$@\"\n", out);
}
