/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows values through the calls of functions in a statement's program.
 */
#include <stdlib.h>

#include "sql/bytecode.h"

enum { ARGUMENTS_MAX = 16 };

/* Return whether @call, whose P4 is such as "max(1)", is of one of the functions @names. */
static bool is_call_of(const struct instruction *call, const char *names)
{
    return sql_is_listed(names, call->p4, strcspn(call->p4, "("));
}

/* Return whether @call has an argument @index. EXPLAIN does not show their number. P1 has a bit for
 * each constant one, and the others are computed in order. */
static bool has_argument(const struct program *program, const struct instruction *call, int index)
{
    bool exists = call->p2 > 0;

    for (int later = 1; later <= index && exists; later++) {
        exists = ((unsigned)call->p1 >> later & 1) ||
                 sql_read_register(program, call->p2 + later).written_at >
                     sql_read_register(program, call->p2 + later - 1).written_at;
    }
    return exists;
}

/* Return argument @index of @call, or a flow without traits if it has fewer. */
static struct flow argument_of(const struct program *program,
                               const struct instruction *call,
                               int index)
{
    return has_argument(program, call, index) ? sql_read_register(program, call->p2 + index)
                                              : (struct flow){.traits = 0};
}

static unsigned traits_of_format(const char *format)
{
    if (format && strncmp(format, "%Y-%m-%d", strlen("%Y-%m-%d")) == 0) {
        return SQL_IS_TIME;
    }
    if (format && strcmp(format, "%s") == 0) {
        return SQL_IS_FORMATTED | SQL_IS_SECONDS;
    }
    return SQL_IS_FORMATTED | (format && strpbrk(format, "-/: ") ? SQL_IS_TEXT : 0);
}

static struct flow follow_date_function(struct program *program, const struct instruction *call)
{
    int first = is_call_of(call, " strftime ") ? 1 : 0;
    struct flow time = argument_of(program, call, first);
    const char *modifier = argument_of(program, call, first + 1).literal;
    bool reads_seconds = modifier && (sqlite3_stricmp(modifier, "unixepoch") == 0 ||
                                      sqlite3_stricmp(modifier, "auto") == 0);
    unsigned traits = SQL_IS_TIME;

    if (time.literal && sqlite3_strglob("[A-Za-z]*", time.literal) == 0 &&
        sqlite3_strlike("subsec%", time.literal, 0) != 0 &&
        sqlite3_stricmp(time.literal, "now") != 0) {
        time.traits = SQL_IS_BAD_TIME; /* Such as 'yesterday'. */
    }
    sql_check_use(program, time, reads_seconds ? SQL_USE_AS_SECONDS : SQL_USE_AS_DATE);
    if (first == 1) {
        traits = traits_of_format(argument_of(program, call, 0).literal);
    } else if (is_call_of(call, " unixepoch ")) {
        traits = SQL_IS_NUMBER | SQL_IS_SECONDS;
    } else if (is_call_of(call, " julianday ")) {
        traits = SQL_IS_NUMBER | SQL_IS_DAYS;
    } else if (is_call_of(call, " time current_time ")) {
        traits = SQL_IS_TEXT;
    }
    return (struct flow){.traits = traits};
}

/* The value of a header is never an object, so a path with an unquoted dot matches nothing. */
static void check_header_path(struct program *program, const char *path)
{
    const char *name = strncmp(path, "$.", 2) == 0 ? path + 2 : path;

    if (name[0] != '"' && strchr(name, '.') && program->err == PYR_OK) {
        program->err = err_set(
            program->error, PYR_ERR_INVALID,
            "a header name with a dot needs quotes: write headers ->> '$.\"%.100s\"'", name);
    }
}

bool sql_is_headers(const struct program *program, const struct flow *flow)
{
    if (flow->origin_count == 0) {
        return false;
    }
    const struct sql_origin origin = sql_origin_of(program, flow, 0);
    return origin.vtab && origin.column == origin.vtab->source->headers_column && !origin.path[0] &&
           !origin.query;
}

static bool is_literal(const struct flow *flow)
{
    return flow->literal && flow->origin_count == 0;
}

struct flow sql_follow_path(struct program *program, struct flow json, struct flow path)
{
    if (is_literal(&path)) {
        return sql_flow_at_path(program, json, path);
    }
    sql_watch_conversion(program, json, SQL_CONVERTS_CONTENTS);
    return (struct flow){.traits = 0};
}

static struct flow follow_extraction(struct program *program, const struct instruction *call)
{
    const struct flow json = argument_of(program, call, 0);
    const struct flow path = argument_of(program, call, 1);
    bool is_header = sql_is_headers(program, &json);

    if (is_header && is_literal(&path)) {
        check_header_path(program, path.literal);
    }
    struct flow flow = sql_follow_path(program, json, path);
    if (is_call_of(call, " -> ")) {
        flow.traits |= SQL_IS_JSON;
    } else {
        sql_watch_conversion(program, flow, SQL_CONVERTS_SCALAR);
    }
    flow.traits |= is_header ? SQL_IS_HEADER : 0;
    return flow;
}

/* Return the results of the expression that is @opening, the @count @operands with @separator
 * between them, and a closing parenthesis. They are known if all operands but one are literals. */
static struct flow follow_expression(struct program *program,
                                     struct bytes opening,
                                     const char *separator,
                                     const struct flow *operands,
                                     int count)
{
    sqlite3_str *parts[] = {sqlite3_str_new(nullptr), sqlite3_str_new(nullptr)};
    struct flow flow = {.traits = 0};
    int variable_count = 0;

    sqlite3_str_append(parts[0], (const char *)opening.data, (int)opening.count);
    for (int index = 0; index < count; index++) {
        sqlite3_str *part = parts[variable_count > 0];
        sqlite3_str_appendall(part, index > 0 ? separator : "");
        if (is_literal(&operands[index])) {
            sql_append_literal(part, &operands[index]);
        } else {
            flow = operands[index];
            variable_count++;
        }
    }
    sqlite3_str_appendall(parts[1], ")");
    char *before = sqlite3_str_finish(parts[0]);
    char *after = sqlite3_str_finish(parts[1]);
    if (!before || !after) {
        program->err = sql_no_memory(program->error);
    }
    bool is_known = variable_count == 1 && program->err == PYR_OK;
    flow = is_known ? sql_flow_through(program, flow, before, after) : (struct flow){.traits = 0};
    sqlite3_free(before);
    sqlite3_free(after);
    return flow;
}

static struct flow follow_text_function(struct program *program, const struct instruction *call)
{
    const struct bytes opening = {(const uint8_t *)call->p4, strcspn(call->p4, "(") + 1};
    long declared = strtol(call->p4 + opening.count, nullptr, 10); /* Negative if it varies. */
    struct flow arguments[ARGUMENTS_MAX];
    int count = 0;

    while (count < ARGUMENTS_MAX &&
           (declared < 0 ? has_argument(program, call, count) : count < declared)) {
        arguments[count] = sql_read_register(program, call->p2 + count);
        count++;
    }
    struct flow flow = follow_expression(program, opening, ", ", arguments, count);
    flow.traits = SQL_IS_EDITED;
    return flow;
}

/* The operands are P2 and P1, in that order. */
void sql_follow_concat(struct program *program, struct instruction *instruction)
{
    const struct flow operands[] = {sql_read_register(program, instruction->p2),
                                    sql_read_register(program, instruction->p1)};
    unsigned both = operands[0].traits | operands[1].traits;
    bool is_text = both & (SQL_IS_TIME | SQL_IS_TIME_PREFIX | SQL_IS_WORD | SQL_IS_TEXT);

    struct flow flow = follow_expression(program, bytes_of_text("("), " || ", operands, 2);
    flow.traits = (is_text ? SQL_IS_TEXT : SQL_IS_DIGITS) | (both & SQL_IS_EDITED);
    sql_write_register(program, instruction->p3, flow);
}

/* LIKE and GLOB are calls whose first argument is the pattern. */
static void check_pattern(struct program *program, const struct instruction *call)
{
    const char *pattern = argument_of(program, call, 0).literal;

    if (pattern && sqlite3_strglob("[12][0-9][0-9][0-9]-[01]*", pattern) == 0) {
        sql_compare_flows(program, argument_of(program, call, 1),
                          (struct flow){.traits = SQL_IS_TIME_PREFIX}, 0);
    }
}

void sql_follow_function(struct program *program, struct instruction *call)
{
    struct flow flow = {.traits = 0};

    if (is_call_of(call, " date datetime time strftime unixepoch julianday current_date "
                         "current_time current_timestamp ")) {
        flow = follow_date_function(program, call);
    } else if (is_call_of(call, " -> ->> json_extract ")) {
        flow = follow_extraction(program, call);
    } else if (is_call_of(call, " substr substring lower upper trim ltrim rtrim replace printf "
                                "format concat concat_ws ")) {
        flow = follow_text_function(program, call);
    } else if (is_call_of(call, " min max ")) {
        for (int index = 0; index < ARGUMENTS_MAX; index++) {
            const struct flow argument = argument_of(program, call, index);
            sql_compare_flows(program, flow, argument,
                              SQL_UNCONVERTED |
                                  sql_manner_of_collation(program, program->collation));
            sql_merge_flow(&flow, &argument);
        }
    } else if (is_call_of(call, " like glob ")) {
        check_pattern(program, call);
    } else if (is_call_of(call, " nullif json abs round floor ceil ceiling ")) {
        flow = argument_of(program, call, 0);
    }
    sql_write_register(program, call->p3, flow);
}

void sql_follow_aggregate(struct program *program, struct instruction *call)
{
    const struct flow argument = argument_of(program, call, 0);
    struct flow flow = {.traits = 0};

    if (is_call_of(call, " min max ")) {
        sql_check_sorting(program, argument, sql_manner_of_collation(program, program->collation));
        flow = argument;
    } else if (is_call_of(call, " first_value last_value nth_value ")) {
        flow = argument;
    } else if (is_call_of(call, " avg sum total ")) {
        sql_check_use(program, argument, SQL_USE_IN_ARITHMETIC);
        flow.traits = SQL_IS_NUMBER | (is_call_of(call, " avg ") ? argument.traits & SQL_UNITS : 0);
    } else if (is_call_of(call, " count ")) {
        flow.traits = SQL_IS_NUMBER;
    }
    sql_write_register(program, call->p3, flow);
}
