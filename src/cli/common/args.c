/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/args.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/assert.h"

enum {
    HELP_INDENT = 25,    /* Column where option help starts. */
    WORD_BYTES_MAX = 48, /* Longer words get no suggestion. */
    OPTION_TEXT_BYTES = 64,
    PARAGRAPH_BYTES = 2048,
};

/* -- Spelling suggestions -- */

const char *args_nearest(const char *word, const char *const *names, size_t name_count)
{
    size_t word_count = strlen(word);
    if (word_count == 0 || word_count > WORD_BYTES_MAX) {
        return nullptr;
    }
    const char *best = nullptr;
    /* Allow edits in a third of the characters, but at most three. */
    size_t steps_max = (word_count + 2) / 3;
    size_t best_distance = MIN(3, steps_max) + 1;
    for (size_t index = 0; index < name_count; index++) {
        size_t steps = edit_distance(bytes_of_text(word), bytes_of_text(names[index]));
        if (steps < best_distance) {
            best = names[index];
            best_distance = steps;
        }
    }
    return best;
}

/* -- Parsing -- */

static bool name_equals(const char *known, const char *name, size_t name_bytes)
{
    return known && strlen(known) == name_bytes && memcmp(known, name, name_bytes) == 0;
}

/* Return the option that @word names, as "--name", "--name=value", "-k" or "-kvalue", or NULL. */
static const struct args_option *option_find(const struct args_command *command, const char *word)
{
    if (word[0] != '-' || word[1] == '\0') {
        return nullptr;
    }
    const char *name = word + 2;
    size_t bytes = strcspn(name, "=");
    for (size_t index = 0; index < command->option_count; index++) {
        const struct args_option *option = &command->options[index];
        bool has_name = name_equals(option->name, name, bytes) ||
                        name_equals(option->aliases[0], name, bytes) ||
                        name_equals(option->aliases[1], name, bytes);
        if (word[1] == '-' ? has_name : option->short_name == word[1]) {
            return option;
        }
    }
    return nullptr;
}

int args_count_leading(const struct args_command *command, int argc, const char *const *argv)
{
    int count = 0;
    while (count < argc) {
        const char *word = argv[count];
        const struct args_option *option = option_find(command, word);
        if (!option) {
            return count;
        }
        bool has_value = word[1] == '-' ? strchr(word, '=') != nullptr : word[2] != '\0';
        count += option->kind == ARGS_FLAG || has_value ? 1 : 2;
    }
    return argc;
}

size_t args_unescape(const char *text, uint8_t *ret_byte)
{
    static const char escapes[] = "ntr\\0";
    static const uint8_t bytes[] = {'\n', '\t', '\r', '\\', 0};
    if (text[0] != '\\' || text[1] == '\0') {
        return 0;
    }
    if (text[1] == 'x' && strspn(text + 2, "0123456789abcdefABCDEF") >= 2) {
        *ret_byte = (uint8_t)strtoul((const char[]){text[2], text[3], '\0'}, nullptr, 16);
        return 4;
    }
    const char *match = strchr(escapes, text[1]);
    if (!match) {
        return 0;
    }
    *ret_byte = bytes[match - escapes];
    return 2;
}

enum pyr_err args_next_number(const char *option,
                              const char **text,
                              struct parse_range range,
                              int64_t *ret_number,
                              struct pyr_error *reterr)
{
    char word[WORD_BYTES_MAX];
    size_t bytes = strcspn(*text, ",");
    (void)snprintf(word, sizeof word, "%.*s", (int)bytes, *text);
    *text += (*text)[bytes] == ',' ? bytes + 1 : bytes;
    TRY_WRAP(parse_number(word, range, ret_number, reterr), reterr, "%s", option);
    return PYR_OK;
}

static enum pyr_err delimiter_parse(const struct args_option *option,
                                    const char *text,
                                    struct args_delimiter *delimiter,
                                    struct pyr_error *reterr)
{
    delimiter->count = 0;
    while (*text) {
        uint8_t byte = (uint8_t)*text;
        size_t length = *text == '\\' ? args_unescape(text, &byte) : 1;
        if (length == 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--%s: unknown escape '%.2s'; use \\n, \\t, \\r, \\\\, \\0 or \\xNN",
                           option->name, text);
        }
        if (delimiter->count == sizeof delimiter->data) {
            return err_set(reterr, PYR_ERR_INVALID, "--%s: the delimiter is longer than %zu bytes",
                           option->name, sizeof delimiter->data);
        }
        delimiter->data[delimiter->count++] = byte;
        text += length;
    }
    return PYR_OK;
}

static enum pyr_err list_add(const struct args_option *option,
                             const char *text,
                             struct args_list *list,
                             struct pyr_error *reterr)
{
    if (list->count == ARGS_LIST_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "--%s: may be given at most %d times", option->name,
                       ARGS_LIST_MAX);
    }
    list->texts[list->count++] = text;
    return PYR_OK;
}

/* The two structs that options are stored in. */
struct values {
    void *own;
    void *common;
};

/* Parse @text and store it in the field of @option in @values. */
static enum pyr_err option_set(const struct args_option *option,
                               const char *text,
                               struct values values,
                               struct pyr_error *reterr)
{
    ASSERT(option->kind == ARGS_FLAG || text != nullptr);

    char *field = (char *)(option->is_common ? values.common : values.own) + option->field;
    int64_t number = 0;
    size_t choice = 0;
    enum pyr_err err = PYR_OK;
    switch (option->kind) {
    case ARGS_FLAG:
        *(bool *)(void *)field = true;
        return PYR_OK;
    case ARGS_TEXT:
        *(const char **)(void *)field = text;
        return PYR_OK;
    case ARGS_LIST:
        return list_add(option, text, (struct args_list *)(void *)field, reterr);
    case ARGS_DELIMITER:
        return delimiter_parse(option, text, (struct args_delimiter *)(void *)field, reterr);
    case ARGS_NUMBER:
        err = parse_number(text, option->range, &number, reterr);
        break;
    case ARGS_BYTES:
        err = parse_bytes(text, option->range, &number, reterr);
        break;
    case ARGS_DURATION:
        err = parse_duration_ns(text, option->range, &number, reterr);
        break;
    case ARGS_CHOICE:
        err = parse_choice(text, option->names, option->name_count, &choice, reterr);
        number = (int64_t)choice;
        break;
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "--%s", option->name);
        return err;
    }
    *(int64_t *)(void *)field = number;
    return PYR_OK;
}

static enum pyr_err option_unknown(const struct args_command *command,
                                   const char *typed,
                                   int typed_bytes,
                                   struct pyr_error *reterr)
{
    const char *names[ARGS_OPTIONS_MAX + 2] = {"help", "version"};
    size_t count = 2;
    ASSERT(command->option_count + count <= COUNT_OF(names));
    for (size_t index = 0; index < command->option_count; index++) {
        names[count++] = command->options[index].name;
    }
    char word[WORD_BYTES_MAX + 2];
    (void)snprintf(word, sizeof word, "%.*s", typed_bytes, typed);
    const char *near = args_nearest(word, names, count);
    if (near) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown option '--%.*s', did you mean '--%s'?",
                       typed_bytes, typed, near);
    }
    return err_set(reterr, PYR_ERR_INVALID, "unknown option '--%.*s'; see %s --help", typed_bytes,
                   typed, command->words);
}

/* Parse the long option at argv[*index]. Its value may be the next argument. */
static enum pyr_err parse_long_option(const struct args_command *command,
                                      const char *const *argv,
                                      int *index,
                                      struct values values,
                                      struct pyr_error *reterr)
{
    const char *typed = argv[*index] + 2;
    const char *equals = strchr(typed, '=');
    size_t name_bytes = equals ? (size_t)(equals - typed) : strlen(typed);
    const struct args_option *option = option_find(command, argv[*index]);
    if (!option) {
        return option_unknown(command, typed, (int)name_bytes, reterr);
    }
    const char *text = equals ? equals + 1 : nullptr;
    if (option->kind == ARGS_FLAG && text) {
        return err_set(reterr, PYR_ERR_INVALID, "--%s takes no value", option->name);
    }
    if (option->kind != ARGS_FLAG && !text) {
        text = argv[*index + 1];
        if (!text) {
            return err_set(reterr, PYR_ERR_INVALID, "--%s needs a value: --%s=%s", option->name,
                           option->name, option->value);
        }
        *index += 1;
    }
    bool is_text =
        option->kind == ARGS_TEXT || option->kind == ARGS_LIST || option->kind == ARGS_DELIMITER;
    if (is_text && text[0] == '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "--%s: the value is empty", option->name);
    }
    return option_set(option, text, values, reterr);
}

/* Parse the short option at argv[*index]. Its value is attached or is the next argument. */
static enum pyr_err parse_short_option(const struct args_command *command,
                                       const char *const *argv,
                                       int *index,
                                       struct values values,
                                       struct pyr_error *reterr)
{
    const char *word = argv[*index];
    const struct args_option *option = option_find(command, word);
    bool is_flag = option && option->kind == ARGS_FLAG;
    if (!option || (is_flag && word[2] != '\0')) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown option '%s'; see %s --help", word,
                       command->words);
    }
    const char *text = word + 2;
    if (!is_flag && *text == '\0') {
        text = argv[*index + 1];
        if (!text || *text == '\0') {
            return err_set(reterr, PYR_ERR_INVALID, "-%c needs a value: -%c %s", word[1], word[1],
                           option->value);
        }
        *index += 1;
    }
    return option_set(option, text, values, reterr);
}

/* Return the command's operand placeholders without the first @count, or NULL if none is left. For
 * "GROUP TOPIC" and a @count of 1, this is "TOPIC". */
static const char *operand_after(const struct args_command *command, size_t count)
{
    const char *name = command->operand;
    for (size_t index = 0; index < count && name; index++) {
        const char *blank = strchr(name, ' ');
        name = blank ? blank + 1 : nullptr;
    }
    return name;
}

static enum pyr_err add_operand(const struct args_command *command,
                                const char *word,
                                struct args_found *found,
                                struct pyr_error *reterr)
{
    ASSERT(command->operands_max <= ARGS_OPERANDS_MAX);

    if (!command->operand || (found->operand_count >= command->operands_max &&
                              !operand_after(command, found->operand_count))) {
        return err_set(reterr, PYR_ERR_INVALID, "unexpected argument '%s'", word);
    }
    if (word[0] == '\0' && !command->allows_empty_operand) {
        return err_set(reterr, PYR_ERR_INVALID, "%s is empty",
                       strchr(command->operand, ' ') ? "an argument" : command->operand);
    }
    found->operands[found->operand_count++] = word;
    return PYR_OK;
}

static void defaults_set(const struct args_command *command, struct values values)
{
    for (size_t index = 0; index < command->option_count; index++) {
        const struct args_option *option = &command->options[index];
        const char *text = option->variable ? getenv(option->variable) : nullptr;
        /* Text values cannot fail to parse. */
        ASSERT(!option->variable || option->kind == ARGS_TEXT);
        if (!text || text[0] == '\0') {
            text = option->default_value;
        }
        if (text) {
            enum pyr_err err = option_set(option, text, values, nullptr);
            ASSERT(err == PYR_OK); /* ARG-1: the defaults in the table are valid. */
        }
    }
}

enum pyr_err args_parse(const struct args_command *command,
                        int argc,
                        const char *const *argv,
                        void *values,
                        struct args_found *ret_found,
                        struct pyr_error *reterr)
{
    struct args_found found = {.wants_help = false};
    for (int index = 0; index < argc && strcmp(argv[index], "--") != 0; index++) {
        found.wants_help |= strcmp(argv[index], "--help") == 0 || strcmp(argv[index], "-h") == 0;
        found.wants_version |= strcmp(argv[index], "--version") == 0;
    }
    if (found.wants_help || found.wants_version) {
        *ret_found = found;
        return PYR_OK;
    }

    const struct values destination = {values, &found.common};
    defaults_set(command, destination);
    bool is_options = true;
    for (int index = 0; index < argc; index++) {
        const char *word = argv[index];
        if (is_options && strcmp(word, "--") == 0) {
            is_options = false;
        } else if (is_options && word[0] == '-' && word[1] == '-') {
            TRY(parse_long_option(command, argv, &index, destination, reterr));
        } else if (is_options && word[0] == '-' && word[1] != '\0') {
            TRY(parse_short_option(command, argv, &index, destination, reterr));
        } else {
            TRY(add_operand(command, word, &found, reterr));
        }
    }
    const char *missing = operand_after(command, found.operand_count);
    if (missing && !command->is_operand_optional) {
        return err_set(reterr, PYR_ERR_INVALID, "%s is missing: %s %s", missing, command->words,
                       command->operand);
    }
    *ret_found = found;
    return PYR_OK;
}

/* -- Help -- */

static void print_option(FILE *out, const struct args_option *option)
{
    char head[OPTION_TEXT_BYTES];
    char help[512];
    if (option->heading) {
        (void)fprintf(out, "\n%s\n", option->heading);
    }
    bool has_default = option->default_value || option->variable;
    char short_name[] = {'-', option->short_name, ',', ' ', '\0'};
    (void)snprintf(head, sizeof head, "  %s--%s%s%s", option->short_name ? short_name : "",
                   option->name, option->value ? "=" : "", option->value ? option->value : "");
    (void)snprintf(help, sizeof help, "%s%s%s%s%s%s", option->help,
                   has_default ? " (default: " : "", option->variable ? option->variable : "",
                   option->variable && option->default_value ? ", else " : "",
                   option->default_value ? option->default_value : "", has_default ? ")" : "");
    struct strbuf text = {.data = help, .count = strlen(help), .capacity = sizeof help};
    for (size_t index = 0; index < 2 && option->aliases[index]; index++) {
        strbuf_format(&text, "%s--%s", index == 0 ? "; also spelled " : " or ",
                      option->aliases[index]);
    }
    int column = (int)strlen(head);
    (void)fprintf(out, "%s", head);
    if (column + 2 > HELP_INDENT) {
        (void)fputc('\n', out);
        column = 0;
    }
    (void)fprintf(out, "%*s", HELP_INDENT - column, "");
    format_wrapped(out, help, HELP_INDENT, HELP_INDENT);
}

static void print_lines(FILE *out, const char *title, const char *const *lines)
{
    if (!lines) {
        return;
    }
    (void)fprintf(out, "%s", title);
    for (size_t index = 0; lines[index]; index++) {
        (void)fprintf(out, "%s%s\n", lines[index][0] ? "  " : "", lines[index]);
    }
}

/* Join @lines and rewrap them to the terminal width. */
static void print_paragraph(FILE *out, const char *const *lines)
{
    char text[PARAGRAPH_BYTES] = "";
    size_t count = 0;
    for (size_t index = 0; lines && lines[index] && count < sizeof text; index++) {
        count += (size_t)snprintf(text + count, sizeof text - count, "%s%s", index > 0 ? " " : "",
                                  lines[index]);
    }
    ASSERT(count < sizeof text);
    if (count > 0) {
        (void)fprintf(out, "\n  ");
        format_wrapped(out, text, 2, 2);
    }
}

static const char *const statuses[] = {"0  success", "1  failed", "2  usage error",
                                       "3  corrupt data", nullptr};

void args_help(const struct args_command *command, FILE *out)
{
    (void)fprintf(out, "%s - %s\n", command->words, command->summary);
    print_lines(out, "\nUsage:\n", command->usage);
    print_paragraph(out, command->about);
    (void)fprintf(out, "\nOptions:\n");
    for (size_t index = 0; index < command->option_count; index++) {
        print_option(out, &command->options[index]);
    }
    const struct args_option help = {.name = "help", .help = "print this help and exit"};
    const struct args_option version = {.name = "version",
                                        .help = "print version, libraries and backends and exit"};
    print_option(out, &help);
    print_option(out, &version);
    print_lines(out, "\nExamples:\n", command->examples);
    print_lines(out, "\nExit status:\n", command->statuses ? command->statuses : statuses);
}

/* -- Startup and exit -- */

/* Return the length of the program name, the first word of the command. */
static int program_bytes(const struct args_command *command)
{
    return (int)strcspn(command->words, " ");
}

void args_version(const struct args_command *command)
{
    (void)printf("%.*s %s\n", program_bytes(command), command->words, pyr_version_details());
}

int args_fail(const struct args_command *command, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);

    /* Errors of "pyralog log dump" are prefixed with "pyralog: log dump: ". */
    const char *blank = strchr(command->words, ' ');
    const char *hint = error->code == PYR_ERR_NOT_LEADER ? " Run pyralog why for details" : "";
    (void)fflush(stdout);
    (void)fprintf(stderr, "%.*s: %s%s%s%s\n", program_bytes(command), command->words,
                  blank ? blank + 1 : "", blank ? ": " : "", PRINTABLE(error->message), hint);
    return err_exit_status(error->code);
}

int args_parse_or_help(const struct args_command *command,
                       int argc,
                       char **argv,
                       void *values,
                       struct args_found *ret_found)
{
    struct pyr_error error;
    enum pyr_err err =
        args_parse(command, argc, (const char *const *)argv, values, ret_found, &error);
    if (err != PYR_OK) {
        ASSERT(err_exit_status(err) == 2);
        return args_fail(command, &error);
    }
    if (ret_found->wants_help) {
        args_help(command, stdout);
        return args_finish(command, 0);
    }
    if (ret_found->wants_version) {
        args_version(command);
        return args_finish(command, 0);
    }
    return -1;
}

int args_finish(const struct args_command *command, int status)
{
    if (fflush(stdout) != 0 || ferror(stdout)) {
        struct pyr_error error;
        err_fill_errno(&error, errno ? errno : EIO, "write to standard output");
        (void)args_fail(command, &error);
        return 1;
    }
    return status;
}
