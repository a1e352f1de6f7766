/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only SQL queries over tables and topics, run by SQLite inside the calling process.
 */
#ifndef PYRALOG_SQL_H
#define PYRALOG_SQL_H

#include <pyralog/consumer.h>
#include <pyralog/kv.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * -- SQL --
 *
 * Unstable: the rest of this header can change in any minor release. See pyralog.h.
 *
 * Each table and topic is an SQL table of the same name, whose columns are the key and the fields
 * of its JSON values. See docs/guides/sql.md. Only one thread at a time may use a session.
 *
 *     struct pyr_sql *sql = NULL;
 *     struct pyr_sql_statement *statement = NULL;
 *     struct pyr_sql_result result;
 *     const char *text = "SELECT count(*) FROM orders WHERE offset >= ?";
 *     struct pyr_sql_value first = {.type = PYR_SQL_INTEGER, .integer = 0};
 *     if (pyr_sql_open(client, NULL, &sql, &error) == PYR_OK &&
 *         pyr_sql_prepare(sql, text, &statement, &error) == PYR_OK &&
 *         pyr_sql_execute(statement, &first, 1, &result, &error) == PYR_OK) {
 *         printf("%lld orders\n", (long long)result.values[0].integer);
 *     } else {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *     pyr_sql_finalize(statement);
 *     if (pyr_sql_close(sql, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 */

enum pyr_sql_type {
    PYR_SQL_NULL = 0,
    PYR_SQL_INTEGER = 1,
    PYR_SQL_REAL = 2,
    PYR_SQL_TEXT = 3,
    PYR_SQL_BLOB = 4,
};

/* A parameter, or a value in a result. */
struct pyr_sql_value {
    enum pyr_sql_type type;
    int64_t integer;
    double real;
    const char *data; /* A text or a blob. In a result, a NUL byte follows it. */
    size_t bytes;
};

/* The rows that a statement returned. */
struct pyr_sql_result {
    const struct pyr_sql_value *columns; /* The names of the columns, as texts. */
    size_t column_count;
    const struct pyr_sql_value *values; /* row_count * column_count values, row by row. */
    size_t row_count;
    bool is_cached; /* The result came from the result cache. */
    /* Why the result may not be what the user expects, such as a hidden field; NULL if there is no
     * reason. */
    const char *note;
};

/** Called often while a statement runs, with the rows that its largest scan has read and is
 * expected to read. Return false to cancel the statement. Must not use the session. */
typedef bool pyr_sql_progress_fn(void *ctx, uint64_t rows, uint64_t rows_estimated);

/** Called with the next rows of a result that is too large to hold in memory. @part is valid until
 * the call returns. Return false to cancel the statement. Must not use the session. */
typedef bool pyr_sql_rows_fn(void *ctx, const struct pyr_sql_result *part);

/* Session options. In each field, 0 selects the default. */
struct pyr_sql_options {
    enum pyr_level level;
    /* Memory for one result, and again for its hash joins; at most 512 MiB. Default: 256 MiB. */
    uint64_t result_bytes_max;
    /* Memory for the result cache. Default: none. A cached result is returned only if no table or
     * topic that it was read from has a new version. PYR_LEVEL_LOCAL disables the cache. */
    uint64_t cache_bytes_max;
    pyr_sql_progress_fn *on_progress; /* May be NULL. */
    void *ctx;                        /* Passed to the callbacks. */
    /* If set, a result may have any size. Whenever its rows take 8 MiB, or result_bytes_max if that
     * is less, they go to this function. pyr_sql_execute returns the remaining rows. */
    pyr_sql_rows_fn *on_rows;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

struct pyr_sql;
struct pyr_sql_statement;

/**
 * Open a session on the tables and topics of @client's cluster. @client may be NULL if all tables
 * are added with pyr_sql_add_table, and @options may be NULL. Blocks. The caller must close the
 * session with pyr_sql_close before closing @client.
 *
 * Errors: those of pyr_cluster_read; PYR_ERR_UNSUPPORTED if the library was built without SQLite.
 */
PYR_API enum pyr_err pyr_sql_open(struct pyr_client *client,
                                  const struct pyr_sql_options *options,
                                  struct pyr_sql **ret_sql,
                                  struct pyr_error *reterr);

/** Close @sql (NULL does nothing). Returns PYR_ERR_INVALID, and leaves @sql open, if one of its
 * statements has not been finalized. */
PYR_API enum pyr_err pyr_sql_close(struct pyr_sql *sql, struct pyr_error *reterr);

/** Make @kv, such as an embedded table, available as @name, which must not be the name of a topic.
 * @kv must stay open until @sql is closed. Unless @kv is ordered, only lookups by key work. */
PYR_API enum pyr_err pyr_sql_add_table(struct pyr_sql *sql,
                                       const char *name,
                                       struct pyr_kv *kv,
                                       struct pyr_error *reterr);

/**
 * Compile and plan the one statement in @text. Blocks. The caller must free the statement with
 * pyr_sql_finalize. A query that starts with EXPLAIN is run, but returns its plan, with estimated
 * and actual rows and times, instead of its rows.
 *
 * PYR_ERR_INVALID: @text is malformed, names an unknown table or column, or modifies a table.
 * PYR_ERR_CANCELED: on_progress canceled the search of a table for its fields.
 */
PYR_API enum pyr_err pyr_sql_prepare(struct pyr_sql *sql,
                                     const char *text,
                                     struct pyr_sql_statement **ret_statement,
                                     struct pyr_error *reterr);

/**
 * Run @statement with one of the @count @parameters for each of its placeholders. Blocks. The
 * result is valid until the session executes another statement or is closed.
 *
 * Errors: those of reading a table or topic; PYR_ERR_INVALID if @count is wrong, or if a field of
 * a value that is not JSON is read; PYR_ERR_TOO_LARGE if the result exceeds result_bytes_max, and
 * there is no on_rows; PYR_ERR_CANCELED if a callback canceled the statement; PYR_ERR_CLOSED if
 * `SELECT *` met a new field after a call of on_rows, or if a table was recreated or its indexes
 * changed (execute the statement again).
 */
PYR_API enum pyr_err pyr_sql_execute(struct pyr_sql_statement *statement,
                                     const struct pyr_sql_value *parameters,
                                     size_t count,
                                     struct pyr_sql_result *ret_result,
                                     struct pyr_error *reterr);

/** Free @statement (NULL does nothing). */
PYR_API void pyr_sql_finalize(struct pyr_sql_statement *statement);

/** Make @sql sort and keep temporary tables in memory instead of in files, and limit the memory of
 * SQLite in the whole process to @bytes. A statement that needs more gets PYR_ERR_NO_MEMORY. */
PYR_API enum pyr_err pyr_sql_limit_memory(struct pyr_sql *sql,
                                          int64_t bytes,
                                          struct pyr_error *reterr);

/* The totals of one or more runs of a statement. Long texts are truncated. */
struct pyr_sql_profile {
    char statement[1024]; /* Without comments, and with ? for each literal. */
    char plan[1024];      /* One line for each scan of the latest run. */
    char advice[512];     /* How to create an index that would have helped that run, or empty. */
    char user[256];       /* Empty unless it comes from a cluster with authentication. */
    uint64_t runs;
    uint64_t failures; /* Runs that failed, timed out or were canceled. */
    uint64_t planning_ns;
    uint64_t execution_ns;
    uint64_t max_ns; /* The longest run. */
    uint64_t rows_read;
    uint64_t rows_returned;
    int64_t last_ms; /* The end of the latest run, in milliseconds since 1970. */
};

/* The slow statements with the highest total time, in descending order. */
struct pyr_sql_top {
    size_t count;
    struct pyr_sql_profile queries[10];
    size_t nodes_missing; /* The number of nodes that did not respond. */
};

/** Return the profile of the latest statement that @sql ran, unless its result was cached. */
PYR_API const struct pyr_sql_profile *pyr_sql_last_profile(const struct pyr_sql *sql);

/** Log the statements that take at least @ns (default: 100 ms; UINT64_MAX: none). A session on a
 * cluster also reports them to a node, and waits up to a second for that. */
PYR_API void pyr_sql_set_slow_threshold(struct pyr_sql *sql, uint64_t ns);

/** Get the slow statements of the session @sql. */
PYR_API void pyr_sql_session_top(const struct pyr_sql *sql, struct pyr_sql_top *ret_top);

/**
 * Get the slow statements that sessions have reported to the nodes of @client's cluster. Users who
 * may not describe the cluster get only their own. Thread-safe. Blocks.
 *
 * Errors: those of pyr_cluster_read; PYR_ERR_UNSUPPORTED if a node is too old.
 */
PYR_API enum pyr_err pyr_sql_cluster_top(struct pyr_client *client,
                                         struct pyr_sql_top *ret_top,
                                         struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_SQL_H */
