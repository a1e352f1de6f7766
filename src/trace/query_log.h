/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bounded log of slow SQL statements, with one entry for each user and statement.
 *
 * SQL runs in the clients. Each session keeps such a log, and reports its entries to a node, which
 * keeps another. A reader merges the logs of all nodes into a third.
 */
#pragma once

#include "pyralog.h"

#include "wire/messages.h"

enum { QUERY_LOG_MAX = 128, QUERY_LOG_USER_MAX = 64 };

/* The start of the advice for a served table. The index and the table follow. */
#define QUERY_ADVICE_COMMAND "pyralog kv add-index --index="

enum query_token { QUERY_BLANK, QUERY_LITERAL, QUERY_OTHER };

/* A log whose count is 0 is empty. */
struct query_log {
    uint32_t count;
    struct pyr_sql_profile entries[QUERY_LOG_MAX];
};

/** Add @profile to its entry. A new entry may replace the one with the least time for its age. */
void query_log_add(struct query_log *log, const struct pyr_sql_profile *profile);

/** Copy the entries with the highest total time to @ret_top. */
void query_log_top(const struct query_log *log, struct pyr_sql_top *ret_top);

/** Return @profile as a row that points into it. */
struct wire_query_profile query_to_wire(const struct pyr_sql_profile *profile);

/** Copy the untrusted @row. Operators paste advice into a shell, so it is dropped unless it only
 * adds an index. */
void query_from_wire(const struct wire_query_profile *row, struct pyr_sql_profile *ret_profile);

/** Return the length of the name at the start of @text that needs no quotes in a shell. */
size_t query_name_bytes(const char *text);

/** Move *@at, which is not empty, past its first SQL token. A comment is blank, and a string with
 * a doubled quote counts as two tokens. */
enum query_token query_skip_token(const char **at);

/** Copy the statement @text into the @bytes_max bytes at @out without its comments, and with one ?
 * for each literal or IN list. Unless the statement @is_compiled, a name in double quotes
 * may have been meant as a string, and is removed too. */
void query_remove_literals(const char *text, bool is_compiled, char *out, size_t bytes_max);
