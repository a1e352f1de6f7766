/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog completion`: generates the bash completion script from the option tables.
 */
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/completion.h"

/* Print the first words of the commands. */
static void print_nouns(FILE *out)
{
    const char *last = "";
    for (size_t index = 0; commands_at(index); index++) {
        const char *words = strchr(commands_at(index)->words, ' ') + 1;
        size_t bytes = strcspn(words, " ");
        if (strncmp(last, words, bytes) != 0) {
            (void)fprintf(out, "%.*s ", (int)bytes, words);
        }
        last = words;
    }
}

/* Print for each noun, such as "log", the verbs that follow it. */
static void print_verbs(FILE *out)
{
    char noun[32] = "";
    for (size_t index = 0; commands_at(index); index++) {
        const char *words = strchr(commands_at(index)->words, ' ') + 1;
        int bytes = (int)strcspn(words, " ");
        if (words[bytes] == '\0') {
            continue;
        }
        if (strncmp(noun, words, (size_t)bytes) != 0 || noun[bytes] != '\0') {
            (void)fprintf(out,
                          "%s\n  elif [ \"$COMP_CWORD\" -eq 2 ] && [ \"${COMP_WORDS[1]}\" = "
                          "%.*s ]; then words=\"",
                          noun[0] ? "--help\"" : "", bytes, words);
            (void)snprintf(noun, sizeof noun, "%.*s", bytes, words);
        }
        (void)fprintf(out, "%s ", words + bytes + 1);
    }
}

const char *complete_operands(const struct args_command *command)
{
    static const char *const kinds[][2] = {{"DIR", "-d"},
                                           {"FILE", "-f"},
                                           {"GROUP", "group"},
                                           {"GROUP TOPIC", "group topic"},
                                           {"TOPIC", "topic"},
                                           {"TABLE", "kv"},
                                           {"TABLE KEY", "kv ''"},
                                           {"TABLE KEY VERSION", "kv ''"},
                                           {"NODE", ""},
                                           {"NODE ADDRESS", ""},
                                           {"HOST", ""},
                                           {"KIND", ""},
                                           {"OPERATION", ""},
                                           {"SETTING", ""},
                                           {"STATEMENTS", ""},
                                           {"USER", ""},
                                           {"ACTION USER NAME", ""}};
    size_t kind = 0;
    if (command->operands_max == 0) {
        return "";
    }

    while (strcmp(kinds[kind][0], command->operand) != 0) {
        kind++;
        ASSERT(kind < COUNT_OF(kinds));
    }
    if (command == &topic_create_command || command == &topic_restore_command ||
        command == &kv_create_command) {
        /* These commands name a topic that does not exist yet, so there is nothing to complete. */
        return "";
    }
    if (command == &kv_import_command) {
        return "kv -f";
    }
    return command == &produce_command ? "topic -f" : kinds[kind][1];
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

static void print_pyralog(FILE *out)
{
    completion_bash_begin("_pyralog", operand_function, out);
    (void)fprintf(out, "  if [ \"$COMP_CWORD\" -eq 1 ]; then words=\"");
    print_nouns(out);
    (void)fprintf(out, "help --help --version\"");
    print_verbs(out);
    (void)fprintf(out, "--help\"\n  else case \"${COMP_WORDS[1]} ${COMP_WORDS[2]-}\" in\n");
    for (size_t index = 0; commands_at(index); index++) {
        const struct args_command *command = commands_at(index);
        const char *words = strchr(command->words, ' ') + 1;
        (void)fprintf(out, "  \"%s%s) case $option in\n", words,
                      strchr(words, ' ') ? "\"" : " \"*");
        completion_bash_values(command, out);
        (void)fprintf(out, "    '') case $word in -*) words=\"");
        completion_bash_options(command, out);
        (void)fprintf(out, "\" ;;");
        if (command->operands_max > 0) {
            (void)fprintf(out, " *) _pyralog_operand %d %s ;;", strchr(words, ' ') ? 3 : 2,
                          complete_operands(command));
        }
        (void)fprintf(out, " esac ;;\n    esac ;;\n");
    }
    (void)fprintf(out, "  esac; fi\n");
    completion_bash_end("_pyralog", "pyralog", out);
}

/* -- The command -- */

static const char *const shells[] = {"bash", "zsh"};

struct completion_options {
    int64_t shell;
};

static enum pyr_err completion_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct completion_options *options = session->options;
    (void)reterr;
    if (options->shell == 0) {
        print_pyralog(stdout);
    } else {
        complete_zsh(stdout);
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
