/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the comparisons with a time in the text of a statement. It does not parse expressions, but
 * looks at the name, literal or function call on each side of an operator.
 */
#include "sql/times.h"
#include "trace/query_log.h"

enum { ALIASES_MAX = 64 };

/* The comments tell it from a collation that the user wrote. */
static const char added_collation[] = " /**/COLLATE/**/" SQL_TIME_COLLATION " ";

struct token {
    const char *start;
    const char *end;
    int partner;          /* The matching parenthesis, or else the token's own position. */
    bool needs_collation; /* It ends the left side of a comparison with a time. */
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

/* The operands of an operator. Only BETWEEN has two on its right. */
struct comparison {
    struct operand left;
    struct operand right[2];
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

/* -- Comparisons -- */

static struct operand operand_from(const struct tokens *tokens, int first)
{
    first = MIN(first, tokens->count - 1);
    int last = first;

    while (is_one_of(tokens, last + 1, ".")) {
        last += 2;
    }
    if (is_one_of(tokens, last + 1, "(")) {
        last++;
    }
    return (struct operand){first, MAX(last, tokens->all[last].partner)};
}

static struct operand operand_until(const struct tokens *tokens, int last)
{
    int first = MIN(last, tokens->all[last].partner);

    if (first < last) { /* The name of the function, if this is a call. */
        first--;
    }
    while (is_one_of(tokens, first - 1, ".")) {
        first -= 2;
    }
    return (struct operand){first, last};
}

/* Return the position after the AND that belongs to the BETWEEN at @index. */
static int find_upper_bound(const struct tokens *tokens, int index)
{
    do {
        index = MAX(index, tokens->all[index].partner) + 1;
    } while (index < tokens->count - 1 && !is_one_of(tokens, index, "AND BETWEEN )"));
    return index + 1;
}

/* Return whether the token at @index is the operator of a comparison. */
static bool read_comparison(const struct tokens *tokens, int index, struct comparison *ret_found)
{
    if (!is_one_of(tokens, index, "< <= > >= = == != <> BETWEEN IN")) {
        return false;
    }
    bool is_list = is_one_of(tokens, index, "IN"); /* Its first value stands for all. */
    const struct operand right = operand_from(tokens, index + (is_list ? 2 : 1));
    int left_last = index - (is_one_of(tokens, index - 1, "NOT") ? 2 : 1);

    *ret_found = (struct comparison){operand_until(tokens, left_last), {right, right}};
    if (is_one_of(tokens, index, "BETWEEN")) {
        ret_found->right[1] = operand_from(tokens, find_upper_bound(tokens, index));
    }
    return true;
}

/* Return the enum sql_time_type of @operand, or 0 if it is not known to be a time. */
static unsigned time_type_of(const struct tokens *tokens, struct operand operand)
{
    const struct token *first = &tokens->all[operand.first];

    if (operand.first == operand.last) {
        bool is_time = is_one_of(tokens, operand.first, "CURRENT_TIMESTAMP CURRENT_DATE") ||
                       (first->start[0] == '\'' && sql_is_time(unquote(first, "'")));
        return is_time ? SQL_TIME_TEXT : 0;
    }
    if (!is_one_of(tokens, operand.first + 1, "(")) {
        return 0;
    }
    bool formats_date = is_one_of(tokens, operand.first, "strftime") &&
                        strncmp(first[2].start, "'%Y-%m", strlen("'%Y-%m")) == 0;
    if (formats_date || is_one_of(tokens, operand.first, "date datetime")) {
        return SQL_TIME_TEXT;
    }
    return is_one_of(tokens, operand.first, "unixepoch julianday") ? SQL_TIME_NUMBER : 0;
}

/* Return the name of the column whose values @operand has, as in t.at or max(at), or else a text
 * that is no name. */
static struct bytes column_name_of(const struct tokens *tokens, struct operand operand)
{
    bool is_part = is_one_of(tokens, operand.first - 1, "|") ||
                   is_one_of(tokens, operand.last + 1, "| -> ->>");
    int last = operand.last;

    if (is_one_of(tokens, operand.first, "min max") &&
        operand_from(tokens, operand.first + 2).last == last - 1) {
        last--;
    }
    return is_part ? bytes_of_text("") : unquote(&tokens->all[last], "\"`[");
}

static bool is_same_name(struct bytes left, struct bytes right)
{
    return left.count == right.count &&
           sqlite3_strnicmp((const char *)left.data, (const char *)right.data, (int)left.count) ==
               0;
}

/* -- Adding the collation -- */

static bool needs_collation(const struct tokens *tokens, const struct comparison *comparison)
{
    const struct operand left = comparison->left;
    const struct bytes key = bytes_of_text("key");
    unsigned types = time_type_of(tokens, left) | time_type_of(tokens, comparison->right[0]) |
                     time_type_of(tokens, comparison->right[1]);
    bool has_key = is_same_name(column_name_of(tokens, left), key) ||
                   is_same_name(column_name_of(tokens, comparison->right[0]), key);
    bool may_assign = left.first == left.last && is_one_of(tokens, left.first - 1, "SET ,") &&
                      is_one_of(tokens, left.last + 1, "=");
    bool has_own = is_one_of(tokens, left.last - 1, "COLLATE") ||
                   is_one_of(tokens, comparison->right[0].last + 1, "COLLATE");

    return (types & SQL_TIME_TEXT) && !has_key && !may_assign && !has_own;
}

static char *finish_copy(sqlite3_str *copy, const char *rest)
{
    sqlite3_str_appendall(copy, rest);
    sqlite3_str_appendchar(copy, 1, '\0'); /* SQLite would return NULL for an empty text. */
    return sqlite3_str_finish(copy);
}

char *sql_add_time_collations(const char *text)
{
    struct tokens tokens;
    struct comparison comparison;

    if (!split_tokens(text, &tokens)) {
        return NULL;
    }
    for (int index = 2; index < tokens.count; index++) {
        if (read_comparison(&tokens, index, &comparison) && needs_collation(&tokens, &comparison)) {
            tokens.all[comparison.left.last].needs_collation = true;
        }
    }
    sqlite3_str *copy = sqlite3_str_new(NULL);
    for (int index = 1; index < tokens.count; index++) {
        if (tokens.all[index].needs_collation) {
            sqlite3_str_append(copy, text, (int)(tokens.all[index].end - text));
            sqlite3_str_appendall(copy, added_collation);
            text = tokens.all[index].end;
        }
    }
    sqlite3_free(tokens.all);
    return finish_copy(copy, text);
}

char *sql_remove_time_collations(const char *text)
{
    sqlite3_str *copy = sqlite3_str_new(NULL);

    for (const char *found; (found = strstr(text, added_collation));) {
        sqlite3_str_append(copy, text, (int)(found - text));
        text = found + strlen(added_collation);
    }
    return finish_copy(copy, text);
}

/* -- Finding the columns -- */

/* The names under which a statement knows the columns of a virtual table. */
struct column_names {
    struct sql_vtab *vtab;
    int alias_count;
    struct bytes aliases[ALIASES_MAX];
    struct sql_column *aliased[ALIASES_MAX];
};

static struct sql_column *find_named_column(const struct column_names *names, struct bytes name)
{
    for (int index = 0; index < names->vtab->column_count; index++) {
        if (is_same_name(name, bytes_of_text(names->vtab->columns[index].name))) {
            return &names->vtab->columns[index];
        }
    }
    for (int index = 0; index < names->alias_count; index++) {
        if (is_same_name(name, names->aliases[index])) {
            return names->aliased[index];
        }
    }
    return NULL;
}

/* Remember the name after the AS at @index, if it stands for a column. */
static void add_alias(struct column_names *names, const struct tokens *tokens, int index)
{
    const struct operand operand = operand_until(tokens, index - 1);

    if (names->alias_count == ALIASES_MAX || !is_one_of(tokens, operand.first - 1, "SELECT ,")) {
        return;
    }
    struct sql_column *column = find_named_column(names, column_name_of(tokens, operand));
    if (column) {
        names->aliases[names->alias_count] = unquote(&tokens->all[index + 1], "\"`[");
        names->aliased[names->alias_count++] = column;
    }
}

static void mark_column(const struct column_names *names,
                        const struct tokens *tokens,
                        struct operand operand,
                        struct operand other)
{
    unsigned type = time_type_of(tokens, other);
    struct sql_column *column =
        type != 0 ? find_named_column(names, column_name_of(tokens, operand)) : NULL;

    if (column) {
        column->compared_with |= type;
    }
}

enum pyr_err sql_find_time_comparisons(struct sql_vtab *vtab,
                                       const char *text,
                                       struct pyr_error *reterr)
{
    struct column_names names = {.vtab = vtab};
    struct comparison comparison;
    struct tokens tokens;
    char *original = sql_remove_time_collations(text);

    if (!original || !split_tokens(original, &tokens)) {
        sqlite3_free(original);
        return sql_no_memory(reterr);
    }
    for (int index = 2; index < tokens.count; index++) {
        if (is_one_of(&tokens, index, "AS")) {
            add_alias(&names, &tokens, index);
        } else if (read_comparison(&tokens, index, &comparison)) {
            mark_column(&names, &tokens, comparison.left, comparison.right[0]);
            mark_column(&names, &tokens, comparison.left, comparison.right[1]);
            mark_column(&names, &tokens, comparison.right[0], comparison.left);
        }
    }
    sqlite3_free(tokens.all);
    sqlite3_free(original);
    return PYR_OK;
}
