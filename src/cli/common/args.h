/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Table-driven option parsing. One table per command drives parsing, help and completion.
 *
 *   --key=value   --key value   --flag   -k value   -kvalue   -h   --   operands
 *
 * Each row gives the destination field in the command's options struct, the allowed values and the
 * help text. Defaults are strings that go through the same parser, so the help always shows the
 * real default. An error is one line that names the option and the value:
 *
 *   pyralog-load: unknown option '--tread', did you mean '--threads'?
 *
 * Invariants:
 *   ARG-1  A command runs only if each option's value is within the range that the command declares
 *          for that option.
 *
 * Threads: no shared state.
 */
#pragma once

#include <stdio.h>

#include "base/bytes.h"
#include "base/parse.h"
#include "client/profile.h"

/* The kind of an option, and the C type of its field. */
enum args_kind {
    ARGS_FLAG,      /* bool; no value. */
    ARGS_NUMBER,    /* int64_t */
    ARGS_BYTES,     /* int64_t, bytes. */
    ARGS_DURATION,  /* int64_t, nanoseconds. */
    ARGS_TEXT,      /* const char *, borrowed from argv. */
    ARGS_CHOICE,    /* int64_t: index of the chosen value among those allowed. */
    ARGS_LIST,      /* struct args_list; may be repeated. */
    ARGS_DELIMITER, /* struct args_delimiter */
};

/* A delimiter with its backslash escapes decoded. It may contain NUL bytes. */
struct args_delimiter {
    uint8_t data[64];
    size_t count; /* 0 if the option was not given. */
};

/* Maximum number of values of a repeated option. args_list keeps them in command-line order. */
#define ARGS_LIST_MAX 64

struct args_list {
    const char *texts[ARGS_LIST_MAX]; /* Borrowed from argv. */
    size_t count;
};

/* A table row lists the first five fields in order, and names the others. */
struct args_option {
    const char *name;          /* Without the dashes. */
    const char *value;         /* Placeholder in the help; NULL for a flag. */
    const char *default_value; /* In command-line syntax; NULL leaves the field unchanged. */
    const char *help;          /* Help text; the default is appended automatically. */
    enum args_kind kind;
    size_t field;             /* offsetof the field in the command's struct. */
    struct parse_range range; /* ARGS_NUMBER, ARGS_BYTES, ARGS_DURATION. */
    const char *const *names; /* ARGS_CHOICE, or the completions of an ARGS_TEXT. */
    size_t name_count;
    const char *heading;    /* Optional section heading printed before this option. */
    const char *variable;   /* Environment variable that overrides the default (ARGS_TEXT only). */
    const char *aliases[2]; /* Other long names, as Kafka's tools and rpk spell the option. */
    char short_name;        /* Short form, such as 'K' for -K; 0 if none. */
    bool is_common;         /* `field` is an offset in struct common_options. */
};

/* In a table row: the allowed values of an ARGS_CHOICE. */
#define NAMES(list) .names = (list), .name_count = COUNT_OF(list)

/* In a command: its option table, and the struct that holds the values. */
#define OPTIONS(table, type) COMMON_OPTIONS(table), .values_bytes = sizeof(type)

/* In a command: an option table that has only rows for struct common_options. */
#define COMMON_OPTIONS(table) .options = (table), .option_count = COUNT_OF(table)

/* In a command: a NULL-terminated array of lines. */
#define LINES(...) ((const char *const[]){__VA_ARGS__, nullptr})

struct cli_session;

/* One command, or a whole program. */
struct args_command {
    const char *words;        /* As typed: "pyralog log dump". */
    const char *summary;      /* One line, for lists and manual pages. */
    const char *const *usage; /* NULL-terminated lines. */
    const char *const *about; /* NULL-terminated lines of one paragraph. */
    const struct args_option *options;
    size_t option_count;
    size_t values_bytes;
    const void *initial_values; /* The options struct before parsing; NULL for all zeros. */
    const char *operand; /* One word for each operand, such as "GROUP TOPIC"; NULL for none. */
    bool is_operand_optional;
    bool allows_empty_operand;
    size_t operands_max;         /* Needed only if the command takes more than `operand` names. */
    const char *const *examples; /* NULL-terminated lines. */
    const char *const *statuses; /* Exit status descriptions; NULL for the standard ones. */
    /* Called by cli_run (session.h). */
    enum pyr_err (*run)(struct cli_session *session, struct pyr_error *reterr);
};

/* Maximum number of operands (stored on the stack) and of options per command. */
#define ARGS_OPERANDS_MAX 128
#define ARGS_OPTIONS_MAX  126

/* The options that most commands have. connect.h defines their table rows. */
struct common_options {
    struct client_profile profile;
    /* --timeout sets one of these, as connect.h describes. The other is 0. */
    int64_t limit_ns;
    int64_t timeout_ns;
    bool is_json;
    bool lists_internal;
    bool is_dry_run; /* This and `is_confirmed` are for confirm.h. */
    bool is_confirmed;
};

/* The parts of the command line that are not in the command's own struct. */
struct args_found {
    struct common_options common;
    bool wants_help;
    bool wants_version;
    const char *operands[ARGS_OPERANDS_MAX]; /* The unused ones are NULL. */
    size_t operand_count;
};

/**
 * Parse @argv, the arguments after the command name, into @values, applying defaults first.
 *
 * @values keeps pointers into @argv. Returns PYR_ERR_INVALID with a message that names the option.
 * If --help or --version is present, nothing else is checked.
 */
enum pyr_err args_parse(const struct args_command *command,
                        int argc,
                        const char *const *argv,
                        void *values,
                        struct args_found *ret_found,
                        struct pyr_error *reterr);

/** Return how many arguments at the start of @argv are options of @command or their values. */
int args_count_leading(const struct args_command *command, int argc, const char *const *argv);

/** Decode the escape sequence at @text: \n, \t, \r, \\, \0 or \xNN. Return its length, or 0 if
 * @text does not start with one. */
size_t args_unescape(const char *text, uint8_t *ret_byte);

/** Parse the first number of the comma-separated list *@text, which is the value of @option, and
 * advance *@text to the next one. */
enum pyr_err args_next_number(const char *option,
                              const char **text,
                              struct parse_range range,
                              int64_t *ret_number,
                              struct pyr_error *reterr);

/** Print the help of @command to @out. */
void args_help(const struct args_command *command, FILE *out);

/** Return the entry of @names closest to the mistyped @word, or NULL if none is close. */
const char *args_nearest(const char *word, const char *const *names, size_t name_count);

/** Print "<command name>: <message>" to stderr and return the exit status for @error. */
int args_fail(const struct args_command *command, const struct pyr_error *error);

/** Parse like args_parse, and handle --help and --version. Returns -1 if the command should run,
 * otherwise the exit status. */
[[nodiscard]] int args_parse_or_help(const struct args_command *command,
                                     int argc,
                                     char **argv,
                                     void *values,
                                     struct args_found *ret_found);

/** Print the program's name, version and build details. */
void args_version(const struct args_command *command);

/** Flush stdout and return @status. If writing failed, print an error and return 1. */
int args_finish(const struct args_command *command, int status);
