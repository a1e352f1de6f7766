/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog completion`: generates the bash and zsh completion scripts from the option tables.
 */
#include <string.h>

#include "cli/commands.h"
#include "cli/common/completion.h"

/* Print the branches that complete the first word of a command, and the second one. */
static void print_bash_commands(FILE *out)
{
    (void)fprintf(out, "  if [ \"$COMP_CWORD\" -eq 1 ]; then words=\"");
    for (size_t index = 0; commands_at(index); index++) {
        if (commands_name(index).is_first) {
            (void)fprintf(out, "%s ", commands_name(index).noun);
        }
    }
    (void)fprintf(out, "status version help --help --version\"\n");
    for (size_t index = 0; commands_at(index); index++) {
        const struct command_name name = commands_name(index);
        if (name.verb && name.is_first) {
            (void)fprintf(
                out,
                "  elif [ \"$COMP_CWORD\" -eq 2 ] && [ \"${COMP_WORDS[1]}\" = %s ]; then words=\"",
                name.noun);
        }
        if (name.verb) {
            (void)fprintf(out, "%s %s", name.verb, name.is_last ? "--help\"\n" : "");
        }
    }
}

/* Return the completion hints for the operands of @command, one word per operand; the last word
 * applies to all remaining operands. "topic", "group" and "kv" complete names, "-f" files and
 * "-d" directories. An empty string, or a last word of two single quotes, means no completion. */
static const char *complete_operands(const struct args_command *command)
{
    static const char *const kinds[][2] = {{"DIR", "-d"},          {"FILE", "-f"},
                                           {"GROUP", "group"},     {"GROUP TOPIC", "group topic"},
                                           {"TOPIC", "topic"},     {"TABLE", "kv"},
                                           {"TABLE KEY", "kv ''"}, {"TABLE KEY VERSION", "kv ''"}};
    if (command == &topic_create_command || command == &topic_restore_command ||
        command == &kv_create_command) {
        /* These commands name a topic that does not exist yet, so there is nothing to complete. */
        return "";
    }
    if (command == &kv_import_command) {
        return "kv -f";
    }
    if (command == &produce_command) {
        return "topic -f";
    }
    for (size_t kind = 0; command->operand && kind < COUNT_OF(kinds); kind++) {
        if (strcmp(kinds[kind][0], command->operand) == 0) {
            return kinds[kind][1];
        }
    }
    return "";
}

/* Shell function that completes an operand. It finds the operand's position by counting the earlier
 * words that are not options. It leaves out unusual names, because compgen would run a command such
 * as $(id) in the name of a group. */
static const char operand_function[] =
    "# Complete an operand. Arguments: the command's word count, then one hint per operand.\n"
    "_pyralog_operand()\n"
    "{\n"
    "  local index=$1 typed\n"
    "  shift\n"
    "  read -ra typed <<< \"${COMP_LINE:0:COMP_POINT}x\"\n"
    "  for ((; index < ${#typed[@]} - 1; index++)); do\n"
    "    [[ ${typed[index]} == -* || $# -lt 2 ]] || shift\n"
    "  done\n"
    "  case ${1-} in\n"
    "  '') ;;\n"
    "  -*) files=$1 ;;\n"
    "  *)\n"
    "    [[ $COMP_LINE =~ --server=([^[:space:]]+) ]]\n"
    "    words=$(pyralog \"$1\" list --timeout=2s "
    "${BASH_REMATCH:+\"--server=${BASH_REMATCH[1]}\"} 2>/dev/null |\n"
    "      awk 'NR > 1 && !/^__/ && $1 !~ /[^A-Za-z0-9._:@-]/ { print $1 }') ;;\n"
    "  esac\n"
    "}\n";

static void print_bash(FILE *out)
{
    completion_bash_begin("_pyralog", operand_function, out);
    print_bash_commands(out);
    (void)fprintf(out, "  else case \"${COMP_WORDS[1]} ${COMP_WORDS[2]-}\" in\n");
    for (size_t index = 0; commands_at(index); index++) {
        const struct args_command *command = commands_at(index);
        const char *words = commands_name(index).words;
        (void)fprintf(out, "  \"%s%s) case $option in\n", words,
                      strchr(words, ' ') ? "\"" : " \"*");
        completion_bash_values(command, out);
        (void)fprintf(out, "    '') case $word in -*) words=\"");
        completion_bash_options(command, out);
        (void)fprintf(out, "\" ;;");
        if (command->operand) {
            (void)fprintf(out, " *) _pyralog_operand %d %s ;;", strchr(words, ' ') ? 3 : 2,
                          complete_operands(command));
        }
        (void)fprintf(out, " esac ;;\n    esac ;;\n");
    }
    (void)fprintf(out, "  esac; fi\n");
    completion_bash_end("_pyralog", "pyralog", out);
}

static void print_zsh_choice(const char *word, const char *summary, FILE *out)
{
    (void)fprintf(out, " '%s:", word);
    completion_zsh_quote(summary, ":\\", out);
    (void)fputc('\'', out);
}

static void print_zsh_nouns(FILE *out)
{
    for (size_t index = 0; commands_at(index); index++) {
        const struct command_name name = commands_name(index);
        if (name.is_first) {
            print_zsh_choice(
                name.noun,
                name.verb ? commands_group_summary(name.noun) : commands_at(index)->summary, out);
        }
    }
    print_zsh_choice("status", cluster_status_command.summary, out);
    print_zsh_choice("version", "print the version and build information", out);
}

static void print_zsh_verbs(FILE *out)
{
    for (size_t index = 0; commands_at(index); index++) {
        const struct command_name name = commands_name(index);
        if (!name.verb) {
            continue;
        }
        if (name.is_first) {
            (void)fprintf(out, "  (%s) described=(", name.noun);
        }
        print_zsh_choice(name.verb, commands_at(index)->summary, out);
        (void)fputs(name.is_last ? " ) ;;\n" : "", out);
    }
}

static void print_zsh(FILE *out)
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
    print_zsh_nouns(out);
    (void)fputs(" )\n    _describe command described\n    return\n  fi\n  case $words[2] in\n",
                out);
    print_zsh_verbs(out);
    (void)fputs("  esac\n  if (( CURRENT == 3 && $#described )); then\n"
                "    _describe command described\n    return\n  fi\n"
                "  # _arguments wants the command as the first word.\n"
                "  local typed=$words[2]\n  shift words\n  (( CURRENT-- ))\n"
                "  if (( $#described )); then\n    typed+=\" $words[2]\"\n    shift words\n"
                "    (( CURRENT-- ))\n  fi\n  case $typed in\n",
                out);
    for (size_t index = 0; commands_at(index); index++) {
        (void)fprintf(out, "  ('%s')\n", commands_name(index).words);
        completion_zsh_arguments(commands_at(index), complete_operands(commands_at(index)), out);
        (void)fputs("    ;;\n", out);
    }
    (void)fputs("  esac\n}\n_pyralog \"$@\"\n", out);
}

static const char *const shells[] = {"bash", "zsh"};

struct completion_options {
    int64_t shell;
};

static enum pyr_err completion_run(struct cli_session *session, struct pyr_error *)
{
    const struct completion_options *options = session->options;
    if (options->shell == 0) {
        print_bash(stdout);
    } else {
        print_zsh(stdout);
    }
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct completion_options, name)

static const struct args_option completion_table[] = {
    {"shell", "SHELL", "bash", "target shell: bash or zsh", ARGS_CHOICE, FIELD(shell),
     NAMES(shells)},
};

const struct args_command completion_command = {
    .words = "pyralog completion",
    .summary = "print a completion script for bash or zsh",
    .usage = LINES("pyralog completion [--shell=SHELL]"),
    .about = LINES("Prints a shell completion script. The packages install it automatically."),
    OPTIONS(completion_table, struct completion_options),
    .examples =
        LINES("source <(pyralog completion)", "pyralog completion --shell=zsh > ~/.zfunc/_pyralog"),
    .run = completion_run,
};

#undef FIELD
