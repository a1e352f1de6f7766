/* SPDX-License-Identifier: Apache-2.0 */
#include "config/json_scan.h"

#include <stdlib.h>

#include "base/assert.h"
#include "config/errors.h"

enum {
    BLANK = 0x20,
    ASCII_END = 0x80,
    UTF8_CONT = 0x80,
    UTF8_CONT_MASK = 0xC0,
    ESCAPE_DIGITS = 4,
    ESCAPE_BYTES = 6,
    SURROGATE_FIRST = 0xD800,
    SURROGATE_LOW = 0xDC00,
    SURROGATE_LAST = 0xDFFF,
};

/* Scanner state: the token expected next. */
enum expected {
    EXPECT_VALUE,
    EXPECT_FIRST_VALUE, /* A value or ']'. */
    EXPECT_KEY,
    EXPECT_FIRST_KEY, /* A key or '}'. */
    EXPECT_AFTER,     /* A comma or a closing bracket. */
};

struct scanner {
    struct config_scan *out;
    const uint8_t *data; /* Ends with a NUL, so a check of the next byte needs no bounds check. */
    size_t count;
    size_t at;
    size_t position_offset; /* Byte offset that `position` corresponds to. */
    struct config_position position;
    struct config_position key_position; /* Position of the next value's key. */
    enum expected expected;
    size_t depth;
    size_t open[CONFIG_DEPTH_MAX]; /* Token indexes of unclosed objects and arrays. */
    struct strbuf *problem;
};

/* -- Characters -- */

/* Advance the line and column to byte offset @at, which must not move backward. */
static struct config_position advance_position(struct scanner *scanner, size_t at)
{
    ASSERT(at >= scanner->position_offset);

    for (; scanner->position_offset < at; scanner->position_offset++) {
        if (scanner->data[scanner->position_offset] == '\n') {
            scanner->position.line++;
            scanner->position.column = 1;
        } else if ((scanner->data[scanner->position_offset] & UTF8_CONT_MASK) != UTF8_CONT) {
            scanner->position.column++;
        }
    }
    return scanner->position;
}

/* Record the syntax error @why at offset @at. Always returns false. */
static bool syntax_error(struct scanner *scanner, size_t at, const char *why)
{
    ASSERT(scanner->problem->count == 0);

    (void)advance_position(scanner, at);
    strbuf_put(scanner->problem, why);
    return false;
}

static bool is_word_char(uint8_t byte)
{
    bool is_alpha = (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z');
    bool is_digit = byte >= '0' && byte <= '9';
    return is_alpha || is_digit || byte == '+' || byte == '-' || byte == '.' || byte == '_' ||
           byte >= ASCII_END;
}

/* Return the word or number at the current offset, or else the next character. */
static struct bytes peek_word(const struct scanner *scanner)
{
    ASSERT(scanner->at < scanner->count);

    size_t end = scanner->at;
    while (end < scanner->count && is_word_char(scanner->data[end])) {
        end++;
    }
    size_t count = end > scanner->at ? end - scanner->at : 1;
    return (struct bytes){.data = scanner->data + scanner->at, .count = count};
}

/* Record the syntax error "expected @wanted" at the current position. Always returns false. */
static bool fail_expected(struct scanner *scanner, const char *wanted)
{
    (void)advance_position(scanner, scanner->at);
    if (scanner->at == scanner->count) {
        strbuf_format(scanner->problem, "the file ends too early; expected %s", wanted);
        return false;
    }
    strbuf_put(scanner->problem, "found '");
    config_put_sanitized(scanner->problem, peek_word(scanner));
    strbuf_format(scanner->problem, "'; expected %s", wanted);
    return false;
}

/* -- Encoding, whitespace and comments -- */

static bool check_encoding(struct scanner *scanner)
{
    static const uint8_t mark[] = {0xEF, 0xBB, 0xBF};

    if (scanner->count >= sizeof mark && memcmp(scanner->data, mark, sizeof mark) == 0) {
        return syntax_error(
            scanner, 0,
            "the file starts with a byte order mark (BOM); save it as UTF-8 without a BOM");
    }
    size_t at = 0;
    while (at < scanner->count) {
        if (scanner->data[at] == 0) {
            return syntax_error(scanner, at, "unexpected NUL byte; save the file as UTF-8 text");
        }
        size_t bytes = strbuf_utf8_bytes((struct bytes){scanner->data + at, scanner->count - at});
        if (bytes == 0) {
            return syntax_error(scanner, at, "invalid UTF-8; save the file as UTF-8 text");
        }
        at += bytes;
    }
    return true;
}

static void blank_out_comment(struct scanner *scanner)
{
    while (scanner->at < scanner->count && scanner->data[scanner->at] != '\n') {
        /* Count this byte toward the column number before replacing it with a space. A UTF-8
         * continuation byte takes no column, but a space would. */
        (void)advance_position(scanner, scanner->at);
        scanner->out->plain[scanner->at++] = ' ';
    }
}

/* Skip whitespace and comments. */
static bool skip_blanks(struct scanner *scanner)
{
    while (scanner->at < scanner->count) {
        uint8_t byte = scanner->data[scanner->at];
        uint8_t next = scanner->data[scanner->at + 1];
        if (byte == ' ' || byte == '\t' || byte == '\n' || byte == '\r') {
            scanner->at++;
        } else if (byte == '/' && next == '/') {
            blank_out_comment(scanner);
        } else if (byte == '#' || (byte == '/' && next == '*')) {
            return syntax_error(scanner, scanner->at,
                                byte == '#' ? "'#' comments are not supported; use // instead"
                                            : "'/*' comments are not supported; use // instead");
        } else {
            break;
        }
    }
    return true;
}

/* -- Strings, numbers, words -- */

static bool read_hex(const struct scanner *scanner, size_t at, uint32_t *ret_code)
{
    char digits[ESCAPE_DIGITS + 1] = "";
    if (strspn(scanner->out->plain + at, "0123456789abcdefABCDEF") < ESCAPE_DIGITS) {
        return false;
    }
    memcpy(digits, scanner->data + at, ESCAPE_DIGITS);
    *ret_code = (uint32_t)strtoul(digits, NULL, 16);
    return true;
}

/* Consume a \uXXXX escape or a surrogate pair. */
static bool scan_unicode_escape(struct scanner *scanner)
{
    uint32_t code = 0;
    if (!read_hex(scanner, scanner->at + 2, &code)) {
        return syntax_error(scanner, scanner->at, "\\u must be followed by 4 hexadecimal digits");
    }
    if (code == 0) {
        return syntax_error(scanner, scanner->at, "a string must not contain \\u0000 (NUL)");
    }
    size_t bytes = ESCAPE_BYTES;
    if (code >= SURROGATE_FIRST && code <= SURROGATE_LAST) {
        size_t next = scanner->at + ESCAPE_BYTES;
        uint32_t low = 0;
        bool is_pair = code < SURROGATE_LOW && scanner->data[next] == '\\' &&
                       scanner->data[next + 1] == 'u' && read_hex(scanner, next + 2, &low) &&
                       low >= SURROGATE_LOW && low <= SURROGATE_LAST;
        if (!is_pair) {
            return syntax_error(scanner, scanner->at,
                                "unpaired UTF-16 surrogate escape; write the character itself");
        }
        bytes += ESCAPE_BYTES;
    }
    scanner->at += bytes;
    return true;
}

static bool scan_escape(struct scanner *scanner)
{
    uint8_t byte = scanner->data[scanner->at + 1];
    if (byte == 'u') {
        return scan_unicode_escape(scanner);
    }
    if (byte == 0 || !memchr("\"\\/bfnrt", byte, sizeof "\"\\/bfnrt" - 1)) {
        return syntax_error(
            scanner, scanner->at,
            "an unknown escape; allowed: \\\" \\\\ \\/ \\b \\f \\n \\r \\t \\uXXXX");
    }
    scanner->at += 2;
    return true;
}

/* Consume a string. @ret_source includes the quotes. */
static bool scan_string(struct scanner *scanner, struct bytes *ret_source)
{
    size_t first = scanner->at;

    (void)advance_position(scanner, first);
    scanner->at++;
    while (scanner->at < scanner->count && scanner->data[scanner->at] != '\n') {
        uint8_t byte = scanner->data[scanner->at];
        if (byte == '"') {
            scanner->at++;
            *ret_source = (struct bytes){scanner->data + first, scanner->at - first};
            return true;
        }
        if (byte < BLANK) {
            return syntax_error(scanner, scanner->at,
                                "a control character in a string; write \\uXXXX");
        }
        if (byte != '\\') {
            scanner->at++;
        } else if (!scan_escape(scanner)) {
            return false;
        }
    }
    return syntax_error(scanner, first, "the string has no closing quote on this line");
}

static size_t count_digits(struct bytes word, size_t at)
{
    return strspn((const char *)word.data + at, "0123456789");
}

static bool is_number(struct bytes word)
{
    size_t at = word.data[0] == '-' ? 1 : 0;
    size_t digits = count_digits(word, at);
    if (digits == 0 || (digits > 1 && word.data[at] == '0')) {
        return false;
    }
    at += digits;
    if (at < word.count && word.data[at] == '.') {
        digits = count_digits(word, at + 1);
        if (digits == 0) {
            return false;
        }
        at += 1 + digits;
    }
    if (at < word.count && (word.data[at] | BLANK) == 'e') {
        at++;
        at += at < word.count && (word.data[at] == '+' || word.data[at] == '-') ? 1 : 0;
        digits = count_digits(word, at);
        if (digits == 0) {
            return false;
        }
        at += digits;
    }
    return at == word.count;
}

/* Consume a number, true, false or null. */
static bool scan_literal(struct scanner *scanner, struct config_token *token)
{
    static const struct {
        const char *word;
        enum config_kind kind;
    } words[] = {{"true", CONFIG_KIND_TRUE},
                 {"false", CONFIG_KIND_FALSE},
                 {"null", CONFIG_KIND_NULL}};
    struct bytes word = peek_word(scanner);

    token->kind = CONFIG_KIND_NUMBER;
    for (size_t index = 0; index < COUNT_OF(words); index++) {
        if (bytes_equal(word, bytes_of_text(words[index].word))) {
            token->kind = words[index].kind;
        }
    }
    if (token->kind == CONFIG_KIND_NUMBER && !is_number(word)) {
        return fail_expected(scanner, "a value: \"text\", 16, true, false, {...} or [...]");
    }
    if (word.count > CONFIG_NUMBER_BYTES_MAX) {
        return syntax_error(scanner, scanner->at, "the number is too long (maximum 32 characters)");
    }
    token->source = word;
    scanner->at += word.count;
    return true;
}

/* -- State machine -- */

/* Record a token, then consume the scalar or enter the object or array. */
static bool scan_value(struct scanner *scanner)
{
    struct config_scan *out = scanner->out;
    if (scanner->at == scanner->count) {
        return fail_expected(scanner, "a value");
    }
    if (out->token_count == CONFIG_VALUES_MAX) {
        return syntax_error(scanner, scanner->at, "the file has too many values (maximum 4096)");
    }
    struct config_token *token = &out->tokens[out->token_count];
    *token = (struct config_token){.key = scanner->key_position,
                                   .value = advance_position(scanner, scanner->at),
                                   .source = {scanner->data + scanner->at, 1},
                                   .end = out->token_count + 1};
    scanner->key_position = (struct config_position){0};
    uint8_t byte = scanner->data[scanner->at];
    scanner->expected = EXPECT_AFTER;
    bool is_taken = true;
    if (byte == '{' || byte == '[') {
        if (scanner->depth == CONFIG_DEPTH_MAX) {
            return syntax_error(scanner, scanner->at,
                                "objects and lists are nested more than 8 levels deep");
        }
        token->kind = byte == '{' ? CONFIG_KIND_OBJECT : CONFIG_KIND_LIST;
        scanner->expected = byte == '{' ? EXPECT_FIRST_KEY : EXPECT_FIRST_VALUE;
        scanner->open[scanner->depth++] = out->token_count;
        scanner->at++;
    } else if (byte == '"') {
        token->kind = CONFIG_KIND_STRING;
        is_taken = scan_string(scanner, &token->source);
    } else {
        is_taken = scan_literal(scanner, token);
    }
    out->token_count += is_taken ? 1 : 0;
    return is_taken;
}

static bool scan_key(struct scanner *scanner)
{
    if (scanner->data[scanner->at] != '"') {
        return fail_expected(scanner, "a key in double quotes");
    }
    struct bytes source = {0};
    struct config_position position = advance_position(scanner, scanner->at);
    if (!scan_string(scanner, &source) || !skip_blanks(scanner)) {
        return false;
    }
    if (scanner->data[scanner->at] != ':') {
        return fail_expected(scanner, "':' after the key");
    }
    scanner->at++;
    scanner->key_position = position;
    scanner->expected = EXPECT_VALUE;
    return true;
}

/* Consume the closing bracket of the innermost object or array. Return false if it is not next. */
static bool scan_close(struct scanner *scanner)
{
    struct config_scan *out = scanner->out;
    ASSERT(scanner->depth > 0);

    struct config_token *token = &out->tokens[scanner->open[scanner->depth - 1]];
    if (scanner->data[scanner->at] != (token->kind == CONFIG_KIND_OBJECT ? '}' : ']')) {
        return false;
    }
    token->end = out->token_count;
    scanner->depth--;
    scanner->at++;
    scanner->expected = EXPECT_AFTER;
    return true;
}

/* Consume the comma or closing bracket after a value. */
static bool scan_separator(struct scanner *scanner)
{
    if (scan_close(scanner)) {
        return true;
    }
    const struct config_token *open = &scanner->out->tokens[scanner->open[scanner->depth - 1]];
    bool is_object = open->kind == CONFIG_KIND_OBJECT;
    if (scanner->data[scanner->at] != ',') {
        return fail_expected(scanner, is_object ? "',' or '}'" : "',' or ']'");
    }
    scanner->at++;
    if (!skip_blanks(scanner)) {
        return false;
    }
    if (scanner->data[scanner->at] == '}' || scanner->data[scanner->at] == ']') {
        return syntax_error(scanner, scanner->at, "trailing comma; remove it");
    }
    scanner->expected = is_object ? EXPECT_KEY : EXPECT_VALUE;
    return true;
}

static bool step(struct scanner *scanner)
{
    switch (scanner->expected) {
    case EXPECT_FIRST_KEY:
        return scan_close(scanner) || scan_key(scanner);
    case EXPECT_KEY:
        return scan_key(scanner);
    case EXPECT_FIRST_VALUE:
        return scan_close(scanner) || scan_value(scanner);
    case EXPECT_AFTER:
        return scan_separator(scanner);
    case EXPECT_VALUE:
        break;
    }
    return scan_value(scanner);
}

static bool scan_all(struct scanner *scanner)
{
    if (!check_encoding(scanner) || !skip_blanks(scanner)) {
        return false;
    }
    if (scanner->at == scanner->count) {
        return syntax_error(scanner, scanner->at, "the file is empty; expected a JSON object");
    }
    do {
        if (!step(scanner) || !skip_blanks(scanner)) {
            return false;
        }
    } while (scanner->depth > 0 || scanner->expected != EXPECT_AFTER);
    if (scanner->at < scanner->count) {
        return fail_expected(scanner, "nothing more, because the JSON document has ended");
    }
    return true;
}

bool config_scan(struct bytes input,
                 struct config_scan *scan,
                 struct config_position *ret_position,
                 struct strbuf *ret_problem)
{
    ASSERT_STATIC(CONFIG_FILE_BYTES_MAX == 65536, "update the number in the error message");
    ASSERT_STATIC(CONFIG_VALUES_MAX == 4096, "update the number in the error message");
    ASSERT_STATIC(CONFIG_DEPTH_MAX == 8, "update the number in the error message");
    ASSERT_STATIC(CONFIG_NUMBER_BYTES_MAX == 32, "update the number in the error message");
    ASSERT(ret_problem->count == 0);

    struct scanner scanner = {.out = scan,
                              .data = (const uint8_t *)scan->plain,
                              .position = {.line = 1, .column = 1},
                              .expected = EXPECT_VALUE,
                              .problem = ret_problem};
    scan->token_count = 0;
    scan->plain_count = 0;
    scan->plain[0] = '\0';
    *ret_position = scanner.position;
    if (input.count > CONFIG_FILE_BYTES_MAX) {
        strbuf_put(ret_problem, "the file is too large; allowed: 65536 bytes");
        return false;
    }
    if (input.count > 0) {
        memcpy(scan->plain, input.data, input.count);
    }
    scan->plain[input.count] = '\0';
    scan->plain_count = input.count;
    scanner.count = input.count;
    bool is_valid = scan_all(&scanner);
    *ret_position = scanner.position;
    return is_valid;
}
