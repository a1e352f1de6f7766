/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog sql`: runs statements from the command line or standard input, and prints their results.
 */
#include "cli/data/sql.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/json.h"
#include "base/own_topics.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"
#include "cli/data/schemas.h"
#include "cli/data/sql_store.h"
#include "client/api.h"
#include "io/system.h"
#include "sql/schemas.h"

enum { STATEMENT_BYTES_MAX = 1 << 20, PADDING_MAX = 60, SQL_PROGRESS_MS = 250 };

enum format { FORMAT_TABLE, FORMAT_CSV, FORMAT_JSON };

struct sql_options {
    int64_t format;
    int64_t level;
    int64_t cache_bytes;
    int64_t result_bytes;
    int64_t slow_ns;
    const char *store;
    struct schema_options schemas;
    struct args_list parameters;
};

struct table_layout {
    size_t width;
    char *json_name; /* NULL unless an earlier column has the same name. */
};

/* The output of one statement, whose rows may come in several parts. */
struct output {
    struct table_layout *layouts; /* One for each column; NULL before the first part. */
    size_t column_count;
    uint64_t row_count;
    struct pyr_error error; /* Why a part could not be printed. */
};

struct shell {
    struct sql_options options;
    struct pyr_client *client; /* NULL with --store. */
    struct sql_store store;
    struct pyr_sql *sql;
    struct output output;
    bool is_interactive;
    sigset_t interrupt;   /* SIGINT, which an interactive shell blocks while a statement runs. */
    sigset_t deferred;    /* The signals that end the command once the statement has been logged. */
    uint64_t progress_ns; /* When to draw the progress bar next. */
};

/* -- Output -- */

/* Format a number or a null. A real gets as few digits as preserve it. */
static struct formatted format_scalar(const struct pyr_sql_value *value, enum format format)
{
    struct formatted out = {""};

    if (value->type == PYR_SQL_INTEGER) {
        (void)snprintf(out.text, sizeof out.text, "%lld", (long long)value->integer);
    } else if (value->type == PYR_SQL_NULL) {
        static const char *const nulls[] = {[FORMAT_TABLE] = "NULL", "", "null"};
        (void)snprintf(out.text, sizeof out.text, "%s", nulls[format]);
    } else if (isinf(value->real)) {
        (void)snprintf(out.text, sizeof out.text, "%s1e999", value->real < 0 ? "-" : "");
    } else {
        int digits = 15;
        do {
            (void)snprintf(out.text, sizeof out.text, "%.*g", digits++, value->real);
        } while (digits <= 17 && strtod(out.text, nullptr) != value->real);
    }
    return out;
}

/* Return the width of @text on the screen, and print it if @is_printed. */
static size_t put_text(struct bytes text, bool is_printed)
{
    size_t width = 0;
    bool is_control = false;

    for (size_t index = 0; index < text.count; index++) {
        uint8_t byte = text.data[index];
        is_control = (byte & 0xc0) == 0x80
                         ? is_control
                         : strbuf_is_control((struct bytes){text.data + index, text.count - index});
        width += is_control ? strlen("\\x00") : (byte & 0xc0) != 0x80;
        if (is_printed && is_control) {
            (void)printf("\\x%02x", byte);
        } else if (is_printed) {
            (void)putchar_unlocked(byte);
        }
    }
    return width;
}

static void put_csv_text(struct bytes text)
{
    const char *string = (const char *)text.data;
    const char *quote = text.count == 0 || strcspn(string, ",\"\r\n") < text.count ? "\"" : "";

    (void)fputs(quote, stdout);
    for (size_t index = 0; index < text.count; index++) {
        if (string[index] == '"') {
            (void)putchar_unlocked('"');
        }
        (void)putchar_unlocked(string[index]);
    }
    (void)fputs(quote, stdout);
}

/* Return the width of @value in a table, and print it in @format if @is_printed. */
static size_t put_value(const struct pyr_sql_value *value, enum format format, bool is_printed)
{
    struct bytes data = {(const uint8_t *)value->data, value->bytes};

    if (value->type < PYR_SQL_TEXT) {
        struct formatted scalar = format_scalar(value, format);
        return put_text(bytes_of_text(scalar.text), is_printed);
    }
    if (value->type == PYR_SQL_BLOB || !strbuf_is_utf8(data)) {
        (void)fputs(!is_printed ? "" : format == FORMAT_JSON ? "\"x'" : "x'", stdout);
        for (size_t index = 0; is_printed && index < data.count; index++) {
            (void)printf("%02x", data.data[index]);
        }
        (void)fputs(!is_printed ? "" : format == FORMAT_JSON ? "'\"" : "'", stdout);
        return 2 * data.count + strlen("x''");
    }
    if (format == FORMAT_TABLE) {
        return put_text(data, is_printed);
    }
    if (format == FORMAT_JSON) {
        json_put_string(&(struct json){.file = stdout}, nullptr, data);
    } else {
        put_csv_text(data);
    }
    return 0;
}

void sql_put_array(struct json *json,
                   const char *name,
                   const struct pyr_sql_value *values,
                   size_t count)
{
    json_begin_array(json, name);
    for (size_t index = 0; index < count; index++) {
        json_put_raw(json, nullptr, "");
        (void)put_value(&values[index], FORMAT_JSON, true);
    }
    json_end(json);
}

static bool has_column(const struct pyr_sql_result *result, const char *name)
{
    size_t count = result->column_count;
    while (count > 0 && strcmp(result->columns[count - 1].data, name) != 0) {
        count--;
    }
    return count > 0;
}

/* Give each repeated name a suffix, as in key:1. Returns false if memory runs out. */
static bool rename_repeats(const struct pyr_sql_result *result, struct table_layout *layouts)
{
    for (size_t column = 1; column < result->column_count; column++) {
        const char *name = result->columns[column].data;
        size_t bytes = strlen(name) + sizeof ":4294967295";
        unsigned repeats = 0;
        for (size_t earlier = 0; earlier < column; earlier++) {
            repeats += strcmp(result->columns[earlier].data, name) == 0;
        }
        if (repeats == 0) {
            continue;
        }
        char *unique = layouts[column].json_name = malloc(bytes);
        if (!unique) {
            return false;
        }
        for (unsigned suffix = 1; repeats > 0; suffix++) {
            (void)snprintf(unique, bytes, "%s:%u", name, suffix);
            repeats -= !has_column(result, unique);
        }
    }
    return true;
}

/* Print @row, which is the column names or one row of @result. */
static void put_row(const struct pyr_sql_result *result,
                    const struct pyr_sql_value *row,
                    enum format format,
                    const struct table_layout *layouts)
{
    if (format == FORMAT_JSON) {
        struct json json = json_start(stdout);
        for (size_t column = 0; column < result->column_count; column++) {
            const char *name = layouts[column].json_name;
            json_put_raw(&json, name ? name : result->columns[column].data, "");
            (void)put_value(&row[column], format, true);
        }
        json_finish(&json);
        return;
    }
    for (size_t column = 0; column < result->column_count; column++) {
        size_t width = put_value(&row[column], format, true);
        if (column + 1 == result->column_count) {
            (void)putchar('\n');
        } else if (format == FORMAT_TABLE) {
            (void)printf("%*s  ", (int)(MAX(layouts[column].width, width) - width), "");
        } else {
            (void)putchar(',');
        }
    }
}

/* Widen the columns of a table to fit @part. The rows of earlier parts stay as they were
 * printed. */
static void widen_columns(const struct pyr_sql_result *part, struct table_layout *layouts)
{
    size_t count = part->column_count;

    for (size_t index = 0; index < (part->row_count + 1) * count; index++) {
        const struct pyr_sql_value *value =
            index < count ? &part->columns[index] : &part->values[index - count];
        size_t width = put_value(value, FORMAT_TABLE, false);
        width = MIN(width, PADDING_MAX);
        layouts[index % count].width = MAX(width, layouts[index % count].width);
    }
}

static enum pyr_err put_part(struct output *output,
                             const struct pyr_sql_result *part,
                             enum format format,
                             struct pyr_error *reterr)
{
    size_t count = part->column_count;
    bool is_first = !output->layouts;

    if (is_first) {
        output->layouts = calloc(count + 1, sizeof *output->layouts);
        output->column_count = output->layouts ? count : 0;
        if (!output->layouts || (format == FORMAT_JSON && !rename_repeats(part, output->layouts))) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %zu columns", count);
        }
    }
    if (format == FORMAT_TABLE) {
        widen_columns(part, output->layouts);
    }
    if (is_first && format != FORMAT_JSON) {
        put_row(part, part->columns, format, output->layouts);
    }
    for (size_t row = 0; row < part->row_count; row++) {
        put_row(part, &part->values[row * count], format, output->layouts);
    }
    output->row_count += part->row_count;
    if (fflush(stdout) != 0 || ferror(stdout)) {
        return err_set(reterr, PYR_ERR_IO, "cannot write to standard output");
    }
    return PYR_OK;
}

static void output_free(struct output *output)
{
    for (size_t column = 0; column < output->column_count; column++) {
        free(output->layouts[column].json_name);
    }
    free(output->layouts);
    *output = (struct output){.layouts = nullptr};
}

static void erase_progress(void)
{
    if (terminal_can_redraw(stderr)) {
        (void)fputs("\r\x1b[K", stderr);
    }
}

static bool on_rows(void *ctx, const struct pyr_sql_result *part)
{
    struct shell *shell = ctx;
    struct output *output = &shell->output;

    if (isatty(STDOUT_FILENO)) {
        erase_progress();
    }
    output->error.code = put_part(output, part, (enum format)shell->options.format, &output->error);
    return output->error.code == PYR_OK;
}

/* -- Statements -- */

static const int exit_signals[] = {SIGINT, SIGTERM};

static void on_exit_signal(int)
{
    (void)alarm(3); /* Exit even if the statement cannot be interrupted. */
}

static bool has_default_action(int number)
{
    struct sigaction action;
    return sigaction(number, nullptr, &action) == 0 && action.sa_handler == SIG_DFL;
}

/* Catch each exit signal once, so that the statement that it cancels reaches the slow-query log. */
static void defer_exit(struct shell *shell)
{
    const struct sigaction once = {.sa_handler = on_exit_signal, .sa_flags = (int)SA_RESETHAND};

    (void)sigemptyset(&shell->deferred);
    for (size_t index = 0; index < COUNT_OF(exit_signals); index++) {
        if (has_default_action(exit_signals[index])) {
            (void)sigaddset(&shell->deferred, exit_signals[index]);
            (void)sigaction(exit_signals[index], &once, nullptr);
        }
    }
}

static bool is_exiting(const struct shell *shell, int number)
{
    return sigismember(&shell->deferred, number) && has_default_action(number);
}

static void resume_exit(const struct shell *shell)
{
    for (size_t index = 0; index < COUNT_OF(exit_signals); index++) {
        int number = exit_signals[index];
        if (sigismember(&shell->deferred, number) && signal(number, SIG_DFL) == SIG_DFL) {
            (void)raise(number);
        }
    }
}

static bool on_progress(void *ctx, uint64_t rows, uint64_t rows_estimated)
{
    struct shell *shell = ctx;
    uint64_t now_ns = kernel_now_mono_ns(nullptr);

    if (now_ns < shell->progress_ns) {
        return true;
    }
    shell->progress_ns = now_ns + SQL_PROGRESS_MS * NS_PER_MS;
    if (terminal_can_redraw(stderr)) {
        (void)fprintf(stderr, "\r\x1b[K%s of about %s rows %s", format_count(rows).text,
                      format_count(rows_estimated).text,
                      format_bar((double)rows, (double)rows_estimated, 30).text);
    }
    return !is_exiting(shell, SIGINT) && !is_exiting(shell, SIGTERM) &&
           sigtimedwait(&shell->interrupt, nullptr, &(struct timespec){0}) != SIGINT;
}

/* A parameter is a number if it looks like one, and otherwise a text. Quotes force a text. */
static struct pyr_sql_value parse_parameter(const char *text)
{
    size_t bytes = strlen(text);
    size_t quotes = bytes >= 2 && text[0] == '\'' && text[bytes - 1] == '\'';
    struct pyr_sql_value value = {.type = PYR_SQL_TEXT,
                                  .data = text + quotes,
                                  .bytes = bytes - 2 * quotes};
    char *end = nullptr;

    if (bytes > 0 && strspn(text, "0123456789+-.eE") == bytes) {
        value.real = strtod(text, &end);
        value.type = *end ? value.type : PYR_SQL_REAL;
        errno = 0;
        value.integer = strtoll(text, &end, 10);
        value.type = *end || errno ? value.type : PYR_SQL_INTEGER;
    }
    return value;
}

static enum pyr_err run_statement(struct shell *shell, const char *text, struct pyr_error *reterr)
{
    const struct args_list *given = &shell->options.parameters;
    struct pyr_sql_value parameters[ARGS_LIST_MAX];
    struct pyr_sql_statement *statement = nullptr;
    struct output *output = &shell->output;
    struct pyr_sql_result result = {.column_count = 0};
    TRY(shell->client ? PYR_OK : sql_store_load(&shell->store, shell->sql, text, reterr));
    uint64_t start_ns = kernel_now_mono_ns(nullptr);

    for (size_t index = 0; index < given->count; index++) {
        parameters[index] = parse_parameter(given->texts[index]);
    }
    shell->progress_ns = start_ns + SQL_PROGRESS_MS * NS_PER_MS;
    (void)pthread_sigmask(SIG_BLOCK, &shell->interrupt, nullptr);
    defer_exit(shell);
    enum pyr_err err = pyr_sql_prepare(shell->sql, text, &statement, reterr);
    if (err == PYR_OK) {
        err = pyr_sql_execute(statement, parameters, given->count, &result, reterr);
    }
    resume_exit(shell);
    (void)sigtimedwait(&shell->interrupt, nullptr, &(struct timespec){0});
    (void)pthread_sigmask(SIG_UNBLOCK, &shell->interrupt, nullptr);
    uint64_t duration_ns = kernel_now_mono_ns(nullptr) - start_ns;
    erase_progress();
    if (output->error.code != PYR_OK) {
        *reterr = output->error;
        err = reterr->code;
    } else if (err == PYR_OK) {
        err = put_part(output, &result, (enum format)shell->options.format, reterr);
    } else if (output->row_count > 0) {
        err_wrap(reterr, "stopped after %s", plural(output->row_count, "row").text);
    }
    if (err == PYR_OK && shell->is_interactive && result.column_count > 0) {
        (void)printf("(%s in %s%s)\n", plural(output->row_count, "row").text,
                     format_duration(duration_ns).text, result.is_cached ? ", cached" : "");
    }
    if (err == PYR_OK && result.note) {
        (void)fflush(stdout);
        (void)fprintf(stderr, "note: %s\n", result.note);
    }
    output_free(output);
    pyr_sql_finalize(statement);
    return err;
}

static enum pyr_err list_tables(struct shell *shell, struct pyr_error *reterr)
{
    struct pyr_cluster *cluster = nullptr;

    if (!shell->client) {
        for (size_t index = 0; index < shell->store.list->count; index++) {
            (void)printf("table  %s\n", shell->store.list->names[index]);
        }
        return PYR_OK;
    }
    TRY(pyr_cluster_read(shell->client, nullptr, &cluster, reterr));
    for (size_t index = 0; index < cluster->topic_count; index++) {
        const struct pyr_topic *topic = &cluster->topics[index];
        if (!topic_is_own(bytes_of_text(topic->name))) {
            (void)printf("%s  %s\n", topic->is_table ? "table" : "topic", topic->name);
        }
    }
    pyr_cluster_free(cluster);
    return PYR_OK;
}

/* Return the character that will end the open quotes or comment, or 0 if none is open, once @next
 * has been read. @closing is the result for the character before, which was @previous. */
static int track_quotes(int closing, int previous, int next)
{
    if (closing) {
        return next == closing && (next != '/' || previous == '*') ? 0 : closing;
    }
    if (previous == '-' && next == '-') {
        return '\n';
    }
    if (previous == '/' && next == '*') {
        return '/';
    }
    return next == '[' ? ']' : strchr("'\"`", next) ? next : 0;
}

/* Read up to a semicolon outside quotes and comments, or one line that starts with a dot. Comments
 * and blanks before a statement are dropped. Returns false at the end of @in. */
static bool read_statement(FILE *in, bool prompts, struct strbuf *text)
{
    int closing = 0;
    int previous = 0;

    strbuf_clear(text);
    (void)fputs(prompts ? "sql> " : "", stdout);
    (void)fflush(stdout);
    for (int next; !text->is_truncated && (next = getc(in)) != EOF;) {
        if (text->data[0] == '.' ? next == '\n' : next == ';' && !closing) {
            return true;
        }
        if (text->count > 0 || !isspace(next)) {
            strbuf_put_bytes(text, (struct bytes){&(uint8_t){(uint8_t)next}, 1});
        }
        bool was_quoted = closing;
        closing = track_quotes(closing, previous, next);
        /* A character that opens or closes a comment cannot be part of the next delimiter too. */
        previous = was_quoted == (closing != 0) ? next : 0;
        if (was_quoted && !closing && strchr("-/", text->data[0])) {
            strbuf_clear(text);
        }
        if (prompts && next == '\n' && text->count > 0) {
            (void)fputs("...> ", stdout);
            (void)fflush(stdout);
        }
    }
    return text->count > 0;
}

/* Run the statements of @in. An interactive shell continues after an error. */
static enum pyr_err run_input(struct shell *shell, FILE *in, struct pyr_error *reterr)
{
    char *buffer = malloc(STATEMENT_BYTES_MAX);
    enum pyr_err err = PYR_OK;

    if (!buffer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an SQL statement");
    }
    struct strbuf text = strbuf_of(buffer, STATEMENT_BYTES_MAX);
    while (err == PYR_OK && read_statement(in, shell->is_interactive, &text) &&
           strcmp(buffer, ".quit") != 0) {
        if (text.is_truncated || strlen(buffer) < text.count) {
            err = err_set(reterr, PYR_ERR_INVALID,
                          "a statement is longer than 1 MiB or has a NUL byte");
        } else if (strcmp(buffer, ".tables") == 0) {
            err = list_tables(shell, reterr);
        } else if (buffer[0] == '.') {
            err = err_set(reterr, PYR_ERR_INVALID, "unknown command '%.40s'; use .tables or .quit",
                          buffer);
        } else if (text.count > 0) {
            err = run_statement(shell, buffer, reterr);
        }
        if (err != PYR_OK && shell->is_interactive) {
            (void)fprintf(stderr, "error: %s\n", PRINTABLE(reterr->message));
            err = PYR_OK;
        }
    }
    free(buffer);
    return err;
}

/* Not inlined, because the caller's stack frame is large already. */
[[gnu::noinline]] static enum pyr_err open_shell_session(struct shell *shell,
                                                         struct pyr_error *reterr)
{
    const struct pyr_sql_options options = {.level = (enum pyr_level)shell->options.level,
                                            .result_bytes_max =
                                                (uint64_t)shell->options.result_bytes,
                                            .cache_bytes_max = (uint64_t)shell->options.cache_bytes,
                                            .on_progress = on_progress,
                                            .on_rows = on_rows,
                                            .ctx = shell};
    return pyr_sql_open(shell->client, &options, &shell->sql, reterr);
}

static enum pyr_err sql_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *operand = session->args.operands[0];
    const char *store = ((const struct sql_options *)session->options)->store;
    TRY(store ? PYR_OK : cli_connect(session, reterr));
    struct shell shell = {.options = *(struct sql_options *)session->options,
                          .client = session->api,
                          .is_interactive = !operand && isatty(STDIN_FILENO)};
    struct cli_schemas schemas;
    FILE *in = operand ? fmemopen(bytes_unconst(operand), strlen(operand), "r") : stdin;

    if (!in) {
        return err_set_errno(reterr, errno, "cannot read the statement");
    }
    shell.options.format = session->is_json ? FORMAT_JSON : shell.options.format;
    (void)sigemptyset(&shell.interrupt);
    enum pyr_err err = store ? sql_store_open(&shell.store, store, reterr) : PYR_OK;
    if (err == PYR_OK) {
        err = open_shell_session(&shell, reterr);
    }
    if (err != PYR_OK) {
        goto done;
    }
    if (shell.is_interactive) {
        (void)sigaddset(&shell.interrupt, SIGINT);
        (void)puts("End each statement with a semicolon. Type .tables to list the tables and\n"
                   "topics, or .quit to exit. Ctrl-C cancels a running statement.");
    }
    pyr_sql_set_slow_threshold(shell.sql, (uint64_t)shell.options.slow_ns);
    if (!store) {
        cli_schemas_open(&schemas, session, &shell.options.schemas);
        sql_use_schemas(shell.sql, schemas.decoder->source);
    }
    err = run_input(&shell, in, reterr);
    IGNORE_ERROR(pyr_sql_close(shell.sql, nullptr), "no statement is left");
    if (!store) {
        cli_schemas_close(&schemas);
    }
done:
    sql_store_close(&shell.store);
    (void)fclose(in);
    return err;
}

#define FIELD(name) .field = offsetof(struct sql_options, name)

static const struct args_option sql_table[] = {
    {"format", "FORMAT", "table", "output format: table, csv or json", ARGS_CHOICE, FIELD(format),
     .short_name = 'f', .names = (const char *const[]){"table", "csv", "json"}, .name_count = 3},
    {"param", "VALUE", nullptr,
     "value for the next ? in the statement; may be repeated. Digits are a number; for text, write "
     "-p \"'007'\"",
     ARGS_LIST, FIELD(parameters), .short_name = 'p'},
    {"store", "DIR", nullptr,
     "query the tables of the embedded store in DIR, which may be in use, instead of a cluster",
     ARGS_TEXT, FIELD(store)},
    {"level", "LEVEL", "leader",
     "read consistency: leader (every acknowledged write), local (may be stale), or quorum "
     "(confirmed with a quorum on each read)",
     ARGS_CHOICE, FIELD(level), .names = (const char *const[]){"leader", "local", "quorum"},
     .name_count = 3},
    {"cache", "BYTES", "64MiB", "memory for the result cache; 0 disables it", ARGS_BYTES,
     FIELD(cache_bytes), .range = {0, INT64_MAX}},
    {"max-result", "BYTES", "256MiB",
     "memory limit for the hash joins of a statement, and for its unprinted rows", ARGS_BYTES,
     FIELD(result_bytes), .range = {1, 512 << 20}},
    {"slow", "TIME", "100ms", "report statements that take this long to pyralog slow",
     ARGS_DURATION, FIELD(slow_ns), .range = {0, INT64_MAX}},
    REGISTRY_ROWS(offsetof(struct sql_options, schemas)),
    CONNECT_ROWS_STREAM("print one JSON object per row"),
};

const struct args_command sql_command = {
    .words = "pyralog sql",
    .summary = "query tables and topics with SQL",
    .usage = LINES("pyralog sql [options] [STATEMENTS]"),
    .about =
        LINES("Runs read-only SQLite queries on tables and topics, whose columns are the key",
              "and the fields of the JSON, Avro or Protobuf values. Without STATEMENTS, reads",
              "standard input, as an interactive shell if that is a terminal. EXPLAIN before a",
              "query runs it and shows its plan, with estimated and actual rows and times."),
    OPTIONS(sql_table, struct sql_options),
    .operand = "STATEMENTS",
    .is_operand_optional = true,
    .examples = LINES("pyralog sql 'SELECT city, count(*) FROM users GROUP BY city'",
                      "pyralog sql -f csv -p 30 'SELECT * FROM users WHERE age > ?'",
                      "pyralog sql -f csv 'SELECT * FROM orders' > orders.csv",
                      "pyralog sql --store ./data 'SELECT count(*) FROM users'"),
    .run = sql_run,
};

#undef FIELD
