/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adds the collation for times in the two places where SQLite compares bytes without calling its
 * default collation: a comparison of two expressions, such as `max(at) > ?`, and the first key of a
 * sorter. It does not matter what the expressions compute. If this file misses a place that has
 * times, time_checks.h refuses the statement.
 */
#include <ctype.h>

#include "sql/prepare.h"
#include "sql/times.h"
#include "trace/query_log.h"

enum { SORT_KEYS_MAX = 32 };

/* The comments tell it from a collation that the user wrote. */
static const char added_collation[] = " /**/COLLATE/**/" SQL_TIME_COLLATION " ";

struct token {
    const char *start;
    const char *end;
    int partner;          /* The matching parenthesis, or else the token's own position. */
    bool needs_collation; /* The collation is added after it. */
};

/* The tokens of a statement, between two empty ones. */
struct tokens {
    struct token *all;
    int count;
};

/* A range of tokens, which includes the last. */
struct operand {
    int first;
    int last;
};

/* -- Tokens -- */

/* Like query_skip_token, but an operator such as <= or ->> is one token. */
static enum query_token skip_whole_token(const char **at)
{
    const char *start = *at;
    enum query_token kind = query_skip_token(at);

    if (strchr("<>=!", start[0]) || strncmp(start, "->", 2) == 0) {
        *at += strspn(*at, "<>=");
    }
    return kind;
}

/* Return false if memory runs out. The caller must free `all`. */
static bool split_tokens(const char *text, struct tokens *ret_tokens)
{
    int count = 2;
    int open = 0; /* The innermost open parenthesis. Until it closes, its partner is the next. */

    for (const char *at = text; at[0];) {
        count += skip_whole_token(&at) != QUERY_BLANK;
    }
    struct token *all = sqlite3_malloc64((size_t)count * sizeof *all);
    if (!all) {
        return false;
    }
    const char *empty = "";
    all[0] = (struct token){empty, empty, 0, false};
    all[count - 1] = (struct token){empty, empty, count - 1, false};
    int index = 1;
    for (const char *start = text, *end = text; start[0]; start = end) {
        if (skip_whole_token(&end) == QUERY_BLANK) {
            continue;
        }
        all[index] = (struct token){start, end, index, false};
        if (start[0] == '(') {
            all[index].partner = open;
            open = index;
        } else if (start[0] == ')' && open > 0) {
            all[index].partner = open;
            open = all[open].partner;
            all[all[index].partner].partner = index;
        }
        index++;
    }
    /* SQLite refuses a statement with an open parenthesis, so treat it as empty. */
    *ret_tokens = (struct tokens){all, open == 0 ? count : 1};
    return true;
}

/* Return whether the token at @index, which may be out of range, is one of the @words, which are
 * separated by spaces. */
static bool is_one_of(const struct tokens *tokens, int index, const char *words)
{
    if (index < 0 || index >= tokens->count) {
        return false;
    }
    const struct token *token = &tokens->all[index];
    for (const char *word = words; word[0]; word += strspn(word, " ")) {
        size_t bytes = strcspn(word, " ");
        if ((size_t)(token->end - token->start) == bytes &&
            sqlite3_strnicmp(token->start, word, (int)bytes) == 0) {
            return true;
        }
        word += bytes;
    }
    return false;
}

/* Return the text of @token without the enclosing one of the @quotes. */
static struct bytes unquote(const struct token *token, const char *quotes)
{
    size_t bytes = (size_t)(token->end - token->start);
    size_t skipped = bytes >= 2 && strchr(quotes, token->start[0]) ? 1 : 0;

    return (struct bytes){(const uint8_t *)token->start + skipped, bytes - (2 * skipped)};
}

/* -- Operands -- */

/* The tokens that end an operand on either side. */
static const char operand_limits[] =
    ", ; AND OR WHERE ON HAVING SELECT DISTINCT BY WHEN THEN ELSE FROM AS SET GROUP ORDER LIMIT "
    "UNION EXCEPT INTERSECT JOIN LEFT CROSS INNER";

static struct operand operand_from(const struct tokens *tokens, int first)
{
    int next = first;

    while (next < tokens->count - 1 && !is_one_of(tokens, next, operand_limits) &&
           !is_one_of(tokens, next, ")")) {
        next = tokens->all[next].partner + 1;
    }
    return (struct operand){first, next - 1};
}

static struct operand operand_until(const struct tokens *tokens, int last)
{
    int previous = last;

    while (previous > 0 && !is_one_of(tokens, previous, operand_limits) &&
           !is_one_of(tokens, previous, "( NOT")) {
        previous = tokens->all[previous].partner - 1;
    }
    return (struct operand){previous + 1, last};
}

static bool is_same_name(struct bytes left, struct bytes right)
{
    return left.count == right.count &&
           sqlite3_strnicmp((const char *)left.data, (const char *)right.data, (int)left.count) ==
               0;
}

/* Return whether the name at @index is also given to an expression, as in `max(at) AS last`. */
static bool is_expression_alias(const struct tokens *tokens, int index)
{
    const struct bytes name = unquote(&tokens->all[index], "\"`[");

    for (int other = 2; other < index; other++) {
        if (!is_same_name(name, unquote(&tokens->all[other], "\"`["))) {
            continue;
        }
        int last = other - (is_one_of(tokens, other - 1, "AS") ? 2 : 1);
        if (is_one_of(tokens, last, ") END") || tokens->all[last].start[0] == '\'') {
            return true;
        }
    }
    return false;
}

/* Return whether @operand is a column, which has a collation, or a number or NULL, which need
 * none. */
static bool is_column_or_number(const struct tokens *tokens, struct operand operand)
{
    if (operand.first != operand.last) {
        return operand.last == operand.first + 2 && is_one_of(tokens, operand.first + 1, ".");
    }
    unsigned char start = (unsigned char)tokens->all[operand.first].start[0];
    bool is_value = strchr("'?:@$", start) ||
                    is_one_of(tokens, operand.first, "CURRENT_TIMESTAMP CURRENT_DATE");
    return isdigit(start) || (!is_value && !is_expression_alias(tokens, operand.first));
}

static bool has_own_collation(const struct tokens *tokens, int first, int last)
{
    for (int index = first; index <= last; index++) {
        if (is_one_of(tokens, index, "COLLATE")) {
            return true;
        }
    }
    return false;
}

static bool has_several_columns(const struct tokens *tokens, struct operand operand)
{
    for (int at = operand.first; at <= operand.last; at = tokens->all[at].partner + 1) {
        if (is_one_of(tokens, at, ", *")) {
            return true;
        }
    }
    return false;
}

/* Return whether @operand may be a row value, such as (a, b), which cannot have a collation. */
static bool may_be_row_value(const struct tokens *tokens, struct operand operand)
{
    while (operand.first < operand.last && tokens->all[operand.first].partner == operand.last) {
        operand = (struct operand){operand.first + 1, operand.last - 1};
        if (has_several_columns(tokens, operand)) {
            return true;
        }
    }
    return false;
}

/* -- Adding the collation -- */

/* If the token at @index compares two expressions, mark the end of the left one. */
static void mark_comparison(struct tokens *tokens, int index)
{
    bool is_window_frame =
        is_one_of(tokens, index, "BETWEEN") && is_one_of(tokens, index - 1, "ROWS RANGE GROUPS");

    if (!is_one_of(tokens, index, "< <= > >= = == != <> IS BETWEEN IN") || is_window_frame) {
        return;
    }
    const struct operand left =
        operand_until(tokens, index - (is_one_of(tokens, index - 1, "NOT") ? 2 : 1));
    const struct operand right =
        operand_from(tokens, index + (is_one_of(tokens, index + 1, "NOT") ? 2 : 1));
    /* BETWEEN has a second operand on its right, and IN may have a table. */
    bool right_decides = !is_one_of(tokens, index, "BETWEEN IN");
    bool assigns = is_one_of(tokens, left.first - 1, "SET ,") && left.first == left.last &&
                   is_one_of(tokens, index, "=");

    if (left.first > left.last || assigns || is_one_of(tokens, 1, "PRAGMA") ||
        is_column_or_number(tokens, left) ||
        (right_decides && is_column_or_number(tokens, right))) {
        return;
    }
    tokens->all[left.last].needs_collation =
        !has_own_collation(tokens, left.first, right.last) && !may_be_row_value(tokens, left);
}

static char *finish_copy(sqlite3_str *copy, const char *rest)
{
    sqlite3_str_appendall(copy, rest);
    sqlite3_str_appendchar(copy, 1, '\0'); /* SQLite would return NULL for an empty text. */
    return sqlite3_str_finish(copy);
}

/* Return the @text of @tokens with the collations, or NULL if memory runs out. */
static char *copy_with_collations(const struct tokens *tokens, const char *text)
{
    sqlite3_str *copy = sqlite3_str_new(nullptr);

    for (int index = 1; index < tokens->count; index++) {
        if (tokens->all[index].needs_collation && tokens->all[index].end > text) {
            sqlite3_str_append(copy, text, (int)(tokens->all[index].end - text));
            sqlite3_str_appendall(copy, added_collation);
            text = tokens->all[index].end;
        }
    }
    return finish_copy(copy, text);
}

/* Find the last token of the first key of each ORDER BY, GROUP BY and PARTITION BY, unless the key
 * has a collation. Return their number. */
static int find_sort_keys(const struct tokens *tokens, int ends[SORT_KEYS_MAX])
{
    static const char limits[] =
        ", ; ) ASC DESC NULLS LIMIT HAVING ORDER WINDOW ROWS RANGE GROUPS UNION EXCEPT INTERSECT";
    int count = 0;

    for (int first = 3; first < tokens->count - 1 && count < SORT_KEYS_MAX; first++) {
        if (!is_one_of(tokens, first - 1, "BY") ||
            !is_one_of(tokens, first - 2, "ORDER GROUP PARTITION")) {
            continue;
        }
        int last = MAX(first, tokens->all[first].partner);
        while (last < tokens->count - 2 &&
               (!is_one_of(tokens, last + 1, limits) || is_one_of(tokens, last, "."))) {
            last = MAX(last + 1, tokens->all[last + 1].partner);
        }
        if (!has_own_collation(tokens, first, last)) {
            ends[count++] = last;
        }
    }
    return count;
}

/* Count the sorters whose first key has the default collation, in the statement's program. */
static enum pyr_err count_byte_sorters(struct sql_catalog *catalog,
                                       const struct tokens *tokens,
                                       int *ret_count,
                                       struct pyr_error *reterr)
{
    int first = is_one_of(tokens, 1, "EXPLAIN") && is_one_of(tokens, 2, "QUERY") ? 4 : 1;
    char *collated = copy_with_collations(tokens, tokens->all[first].start);
    char *text = collated ? sqlite3_mprintf("EXPLAIN %s", collated) : nullptr;
    sqlite3_stmt *listing = nullptr;
    int count = 0;

    catalog->is_listing = true;
    enum pyr_err err =
        text ? sql_prepare(catalog, text, &listing, nullptr, reterr) : sql_no_memory(reterr);
    catalog->is_listing = false;
    while (err == PYR_OK && sqlite3_step(listing) == SQLITE_ROW) {
        const char *opcode = (const char *)sqlite3_column_text(listing, 1);
        const char *keys = (const char *)sqlite3_column_text(listing, 5); /* Such as k(2,-B,B). */
        if (opcode && keys && strcmp(opcode, "SorterOpen") == 0) {
            keys += strspn(keys, "k(0123456789,-");
            count += strncmp(keys, "B,", 2) == 0 || strcmp(keys, "B)") == 0;
        }
    }
    (void)sqlite3_finalize(listing);
    sqlite3_free(text);
    sqlite3_free(collated);
    TRY(err);
    *ret_count = count;
    return PYR_OK;
}

/* A key may be a position or an alias, so only SQLite knows whether it has a collation already.
 * Mark all keys, and then unmark each one whose sorter does without. */
static enum pyr_err mark_sort_keys(struct sql_catalog *catalog,
                                   struct tokens *tokens,
                                   struct pyr_error *reterr)
{
    int ends[SORT_KEYS_MAX];
    int count = find_sort_keys(tokens, ends);
    int fewest = 0;

    if (count > 0) {
        TRY(count_byte_sorters(catalog, tokens, &fewest, reterr));
    }
    if (fewest == 0) {
        return PYR_OK;
    }
    for (int index = 0; index < count; index++) {
        tokens->all[ends[index]].needs_collation = true;
    }
    TRY(count_byte_sorters(catalog, tokens, &fewest, reterr));
    for (int index = 0; index < count; index++) {
        int sorters = 0;
        tokens->all[ends[index]].needs_collation = false;
        TRY(count_byte_sorters(catalog, tokens, &sorters, reterr));
        tokens->all[ends[index]].needs_collation = sorters > fewest;
    }
    return PYR_OK;
}

enum pyr_err sql_add_time_collations(struct sql_catalog *catalog,
                                     const char *text,
                                     char **ret_text,
                                     struct pyr_error *reterr)
{
    struct tokens tokens;

    if (!split_tokens(text, &tokens)) {
        return sql_no_memory(reterr);
    }
    for (int index = 2; index < tokens.count; index++) {
        mark_comparison(&tokens, index);
    }
    enum pyr_err err = mark_sort_keys(catalog, &tokens, reterr);
    char *copy = err == PYR_OK ? copy_with_collations(&tokens, text) : nullptr;
    sqlite3_free(tokens.all);
    TRY(err);
    if (!copy) {
        return sql_no_memory(reterr);
    }
    *ret_text = copy;
    return PYR_OK;
}

char *sql_remove_time_collations(const char *text)
{
    sqlite3_str *copy = sqlite3_str_new(nullptr);

    for (const char *found; (found = strstr(text, added_collation));) {
        sqlite3_str_append(copy, text, (int)(found - text));
        text = found + strlen(added_collation);
    }
    return finish_copy(copy, text);
}
