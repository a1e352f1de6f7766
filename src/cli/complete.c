/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/complete - the completion of bash, made from the tables of options.
 *
 * The scripts are kept in src/cli/completion/, so that they can be installed when programs for
 * another machine are built; a test holds them against what this prints.
 */
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "load/options.h"
#include "sim/runner/options.h"

/* Print the options of @command as words. */
static void print_options(const struct args_command *command, FILE *out)
{
    ASSERT(command->words != NULL);

    for (size_t index = 0; index < command->option_count; index++) {
        const struct args_option *option = &command->options[index];
        (void)fprintf(out, "--%s%s ", option->name, option->kind == ARGS_FLAG ? "" : "=");
    }
    (void)fprintf(out, "--help --version");
}

/* Print the case for the values of a choice. */
static void print_choice(const struct args_option *option, FILE *out)
{
    ASSERT(option->kind == ARGS_CHOICE);

    (void)fprintf(out, "    --%s) words=\"", option->name);
    for (size_t index = 0; index < option->name_count; index++) {
        (void)fprintf(out, "%s%s", index > 0 ? " " : "", option->names[index]);
    }
    (void)fprintf(out, "\" ;;\n");
}

/* Print the cases for the values of @command's options. */
static void print_values(const struct args_command *command, FILE *out)
{
    ASSERT(command->words != NULL);

    for (size_t index = 0; index < command->option_count; index++) {
        const struct args_option *option = &command->options[index];
        bool is_path = option->kind == ARGS_TEXT &&
                       (strcmp(option->value, "DIR") == 0 || strcmp(option->value, "FILE") == 0);
        if (option->kind == ARGS_CHOICE) {
            print_choice(option, out);
        } else if (is_path) {
            (void)fprintf(out, "    --%s) files=%s ;;\n", option->name,
                          strcmp(option->value, "DIR") == 0 ? "-d" : "-f");
        }
    }
}

/* Print what every completion begins with, and @helpers, which it calls. */
static void print_begin(const char *function, const char *helpers, FILE *out)
{
    ASSERT(function != NULL);

    (void)fprintf(out,
                  "# SPDX-License-Identifier: Apache-2.0\n"
                  "# Made by `pyralog completion`; do not edit.\n"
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

/* Print what every completion ends with. */
static void print_end(const char *function, const char *program, FILE *out)
{
    ASSERT(program != NULL);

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

/* Print the completion of @program, which has no commands but one table. */
static void print_single(const struct args_command *command,
                         const char *function,
                         const char *program,
                         FILE *out)
{
    ASSERT(command != NULL);

    print_begin(function, "", out);
    (void)fprintf(out, "  case $option in\n");
    print_values(command, out);
    (void)fprintf(out, "    '') words=\"");
    print_options(command, out);
    (void)fprintf(out, "\" ;;\n  esac\n");
    print_end(function, program, out);
}

static void print_sim(FILE *out)
{
    struct args_command *command = sim_command_create();
    ASSERT(command != NULL);
    print_single(command, "_pyralog_sim", "pyralog-sim", out);
    sim_command_destroy(command);
}

/* Print the first words of the commands. */
static void print_nouns(FILE *out)
{
    const char *last = "";
    for (size_t index = 0; commands_at(index); index++) {
        const char *words = strchr(commands_at(index)->words, ' ') + 1;
        size_t bytes = strcspn(words, " ");
        ASSERT(bytes > 0);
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
        ASSERT(bytes > 0);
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
                                           {"A.json", "-f"},
                                           {"GROUP TOPIC", "group topic"},
                                           {"TOPIC", "topic"},
                                           {"NODE", ""}};
    size_t kind = 0;
    ASSERT(command->operands_max > 0);

    while (strcmp(kinds[kind][0], command->operand) != 0) {
        kind++;
        ASSERT(kind < sizeof kinds / sizeof *kinds);
    }
    if (command == &topic_create_command || command == &topic_restore_command) {
        return ""; /* Of no topic that is there. */
    }
    return command == &produce_command ? "topic -f" : kinds[kind][1];
}

/* Prints what is offered for an operand: of those that were typed before it, whatever is no option
 * counts. */
static const char operand_function[] =
    "# Offer operand by operand what the words behind the command's length say: names or files.\n"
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
    "      awk 'NR > 1 && !/^__/ { print $1 }') ;;\n"
    "  esac\n"
    "}\n";

static void print_pyralog(FILE *out)
{
    print_begin("_pyralog", operand_function, out);
    (void)fprintf(out, "  if [ \"$COMP_CWORD\" -eq 1 ]; then words=\"");
    print_nouns(out);
    (void)fprintf(out, "help --help --version\"");
    print_verbs(out);
    (void)fprintf(out, "--help\"\n  else case \"${COMP_WORDS[1]} ${COMP_WORDS[2]-}\" in\n");
    for (size_t index = 0; commands_at(index); index++) {
        const struct args_command *command = commands_at(index);
        const char *words = strchr(command->words, ' ') + 1;
        ASSERT(words[0] != '\0');
        (void)fprintf(out, "  \"%s%s) case $option in\n", words,
                      strchr(words, ' ') ? "\"" : " \"*");
        print_values(command, out);
        (void)fprintf(out, "    '') case $word in -*) words=\"");
        print_options(command, out);
        (void)fprintf(out, "\" ;;");
        if (command->operands_max > 0) {
            (void)fprintf(out, " *) _pyralog_operand %d %s ;;", strchr(words, ' ') ? 3 : 2,
                          complete_operands(command));
        }
        (void)fprintf(out, " esac ;;\n    esac ;;\n");
    }
    (void)fprintf(out, "  esac; fi\n");
    print_end("_pyralog", "pyralog", out);
}

void complete_bash(const char *program, FILE *out)
{
    ASSERT(program != NULL);

    if (strcmp(program, "pyralog-load") == 0) {
        print_single(load_command(), "_pyralog_load", "pyralog-load", out);
    } else if (strcmp(program, "pyralog-sim") == 0) {
        print_sim(out);
    } else {
        print_pyralog(out);
    }
}

/* -- The command -- */

static const char *const programs[] = {"pyralog", "pyralog-load", "pyralog-sim"};
static const char *const shells[] = {"bash", "zsh"};

struct completion_options {
    int64_t program;
    int64_t shell;
};

static int completion_run(const struct args_command *command, int argc, char **argv)
{
    struct completion_options options = {.program = 0};
    struct args_found found;
    int status = args_begin(command, argc, argv, &options, &found);
    if (status >= 0) {
        return status;
    }
    ASSERT(options.program < (int64_t)(sizeof programs / sizeof *programs));
    if (options.shell == 0) {
        complete_bash(programs[options.program], stdout);
    } else {
        complete_zsh(programs[options.program], stdout);
    }
    return 0;
}

static const struct args_option completion_table[] = {
    {.name = "program",
     .value = "NAME",
     .fallback = "pyralog",
     .kind = ARGS_CHOICE,
     .field = offsetof(struct completion_options, program),
     .names = programs,
     .name_count = sizeof programs / sizeof *programs,
     .help = "of pyralog, of pyralog-load or of pyralog-sim"},
    {.name = "shell",
     .value = "SHELL",
     .fallback = "bash",
     .kind = ARGS_CHOICE,
     .field = offsetof(struct completion_options, shell),
     .names = shells,
     .name_count = sizeof shells / sizeof *shells,
     .help = "bash or zsh"},
};

static const char *const completion_usage[] = {
    "pyralog completion [--shell=SHELL] [--program=NAME]", NULL};
static const char *const completion_about[] = {
    "Prints the completion of a shell. Installed packages bring it along.", NULL};
static const char *const completion_examples[] = {
    "source <(pyralog completion)", "pyralog completion --shell=zsh > ~/.zfunc/_pyralog",
    "pyralog completion --program=pyralog-load > "
    "~/.local/share/bash-completion/completions/pyralog-load",
    NULL};

const struct args_command completion_command = {
    .words = "pyralog completion",
    .summary = "print the completion of bash or zsh",
    .usage = completion_usage,
    .about = completion_about,
    .options = completion_table,
    .option_count = sizeof completion_table / sizeof *completion_table,
    .operand = "argument",
    .examples = completion_examples,
    .run = completion_run,
};
