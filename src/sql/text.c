/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/text.h"

#include "base/strbuf.h"
#include "wire/query_log.h"

enum { TABLE_NAME_BYTES = 256 };

bool sql_is_keyword(const char *token, const char *end, const char *word)
{
    return (size_t)(end - token) == strlen(word) &&
           sqlite3_strnicmp(token, word, (int)(end - token)) == 0;
}

bool sql_names_collation(const char *text)
{
    for (const char *token = text, *end = text; token[0]; token = end) {
        (void)query_skip_token(&end);
        if (sql_is_keyword(token, end, "COLLATE")) {
            return true;
        }
    }
    return false;
}

bool sql_has_row_value_in(const char *text)
{
    bool has_comma[SQL_DEPTH_MAX + 1] = {false}; /* For each level of parentheses. */
    bool follows_row = false;
    int depth = 0;

    for (const char *token = text, *end = text; token[0]; token = end) {
        if (query_skip_token(&end) == QUERY_BLANK) {
            continue;
        }
        if ((follows_row && sql_is_keyword(token, end, "IN")) || depth == SQL_DEPTH_MAX) {
            return true;
        }
        /* A row value keeps its meaning in further parentheses. */
        follows_row = token[0] == ')' && (has_comma[depth] || follows_row);
        depth += (token[0] == '(') - (token[0] == ')' && depth > 0);
        has_comma[depth] = token[0] == ',' || (has_comma[depth] && token[0] != '(');
    }
    return false;
}

/* -- Table names -- */

/* Return the start of the first token at or after @at that is not blank. */
static const char *skip_blanks(const char *at)
{
    const char *token = at;
    while (at[0] && query_skip_token(&at) == QUERY_BLANK) {
        token = at;
    }
    return token;
}

/* Refuse the table name at @text if it has several parts. */
static enum pyr_err check_table_name(const char *text, struct pyr_error *reterr)
{
    char buffer[TABLE_NAME_BYTES];
    struct strbuf name = strbuf_of(buffer, sizeof buffer);
    int part_count = 0;

    for (bool has_part = true; has_part && text[0]; part_count++) {
        const char *part = text;
        (void)query_skip_token(&text);
        const int quotes = text - part >= 2 && strchr("\"`['", part[0]);
        strbuf_format(&name, "%s%.*s", part_count > 0 ? "." : "", (int)(text - part) - 2 * quotes,
                      part + quotes);
        text = skip_blanks(text);
        has_part = text[0] == '.';
        text = skip_blanks(text + has_part);
    }
    if (part_count > 1) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a table or topic name with a dot needs quotes: write \"%s\"", buffer);
    }
    return PYR_OK;
}

/* WINDOW and WITH are missing, because they can also be names. */
static bool ends_from_clause(const char *token, const char *end)
{
    static const char *const words[] = {"WHERE",  "GROUP",  "HAVING",    "ORDER", "LIMIT",
                                        "SELECT", "VALUES", "RETURNING", "SET"};

    for (size_t index = 0; index < COUNT_OF(words); index++) {
        if (sql_is_keyword(token, end, words[index])) {
            return true;
        }
    }
    return false;
}

enum pyr_err sql_check_table_names(const char *text, struct pyr_error *reterr)
{
    bool is_in_from[SQL_DEPTH_MAX + 1] = {false}; /* For each level of parentheses. */
    bool expects_table = false;
    bool follows_in = false;       /* `x IN name` reads a table, but `x IN (a.b)` does not. */
    bool follows_distinct = false; /* `x IS DISTINCT FROM y` starts no clause. */
    int depth = 0;

    for (const char *token = skip_blanks(text), *end = token; token[0];
         token = end = skip_blanks(end)) {
        (void)query_skip_token(&end);
        if (token[0] == '(' && depth == SQL_DEPTH_MAX) {
            break; /* sql_discover_in_subqueries refuses the statement. */
        }
        if (token[0] == '(') {
            is_in_from[++depth] = expects_table;
        } else if (token[0] == ')') {
            depth -= depth > 0;
        } else if (expects_table || follows_in) {
            TRY(check_table_name(token, reterr));
        }
        is_in_from[depth] &= !ends_from_clause(token, end);
        const bool starts_from = sql_is_keyword(token, end, "FROM") && !follows_distinct;
        is_in_from[depth] |= starts_from;
        expects_table = is_in_from[depth] && (starts_from || strchr("(,", token[0]) ||
                                              sql_is_keyword(token, end, "JOIN"));
        follows_in = sql_is_keyword(token, end, "IN");
        follows_distinct = sql_is_keyword(token, end, "DISTINCT");
    }
    return PYR_OK;
}
