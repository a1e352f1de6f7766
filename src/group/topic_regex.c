/* SPDX-License-Identifier: Apache-2.0 */
#include "group/topic_regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "base/macros.h"
#include "group/group_limits.h"

struct topic_regex {
    pcre2_code *code;
    pcre2_match_data *match;
    pcre2_match_context *limits;
    int workspace[REGEX_STATES_MAX * 2 * 3]; /* Two lists of states, with three ints per state. */
};

static void *allocate(size_t bytes, void *region)
{
    return region_alloc(region, bytes, 1);
}

static void leave_to_region(void *, void *)
{
}

static bool is_one_of(struct bytes text, size_t at, const char *characters)
{
    return at < text.count && text.data[at] != 0 && strchr(characters, text.data[at]);
}

/* Return whether @text starts with a construct that PCRE2 has and RE2 lacks. */
static bool is_extension(struct bytes text)
{
    if (text.data[0] == '\\') {
        return is_one_of(text, 1, "123456789gkKX");
    }
    if (text.data[0] != '(') {
        return is_one_of(text, 0, "*+?") && is_one_of(text, 1, "+");
    }
    size_t at = 2 + (size_t)is_one_of(text, 2, "P-");
    bool is_named = is_one_of(text, at, "<") && !is_one_of(text, at + 1, "=!*");
    return is_one_of(text, 1, "*") ||
           (is_one_of(text, 1, "?") && !is_named && !is_one_of(text, at, ":imsU"));
}

static enum pyr_err check_syntax(struct bytes pattern, struct pyr_error *reterr)
{
    if (pattern.count > REGEX_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the regular expression has %zu bytes, but the limit is %d", pattern.count,
                       REGEX_BYTES_MAX);
    }
    bool is_in_class = false;
    for (size_t at = 0; at < pattern.count; at += pattern.data[at] == '\\' ? 2 : 1) {
        is_in_class = is_in_class ? pattern.data[at] != ']' : pattern.data[at] == '[';
        if (!is_in_class && is_extension(bytes_after(pattern, at))) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "the regular expression is invalid at position %zu: use RE2's syntax, "
                           "which has no backreferences, lookaround or possessive quantifiers",
                           at);
        }
    }
    return PYR_OK;
}

enum pyr_err topic_regex_compile(struct bytes pattern,
                                 struct region *region,
                                 struct topic_regex **ret_regex,
                                 struct pyr_error *reterr)
{
    TRY(check_syntax(pattern, reterr));
    struct topic_regex *regex = region_alloc(region, 1, sizeof *regex);
    pcre2_general_context *memory = pcre2_general_context_create(allocate, leave_to_region, region);
    pcre2_compile_context *context = memory ? pcre2_compile_context_create(memory) : nullptr;
    int code = 0;
    size_t position = 0;

    if (regex && context) {
        regex->match = pcre2_match_data_create(1, memory);
        regex->limits = pcre2_match_context_create(memory);
        regex->code =
            pcre2_compile(pattern.data, pattern.count,
                          PCRE2_ANCHORED | PCRE2_NO_AUTO_POSSESS | PCRE2_NO_START_OPTIMIZE, &code,
                          &position, context);
    }
    if (!regex || region->has_failed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory compiling a regular expression");
    }
    if (!regex->code) {
        PCRE2_UCHAR message[128];
        (void)pcre2_get_error_message(code, message, sizeof message);
        return err_set(reterr, PYR_ERR_INVALID,
                       "the regular expression is invalid at position %zu: %s", position,
                       (const char *)message);
    }
    /* This forbids nested matches, even for a construct that check_syntax does not recognize. */
    (void)pcre2_set_match_limit(regex->limits, 1);
    *ret_regex = regex;
    return PYR_OK;
}

enum pyr_err topic_regex_match(struct topic_regex *regex,
                               struct bytes name,
                               bool *ret_matches,
                               struct pyr_error *reterr)
{
    int count = pcre2_dfa_match(regex->code, name.data, name.count, 0, 0, regex->match,
                                regex->limits, regex->workspace, COUNT_OF(regex->workspace));

    if (count < 0 && count != PCRE2_ERROR_NOMATCH) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the regular expression is too complex; use fewer alternatives and "
                       "repetitions, or subscribe by name");
    }
    /* The longest match comes first. */
    *ret_matches = count >= 0 && pcre2_get_ovector_pointer(regex->match)[1] == name.count;
    return PYR_OK;
}
