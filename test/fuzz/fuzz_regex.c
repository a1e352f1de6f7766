/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the regular expressions with which consumers subscribe.
 *
 * The first line of the input is the pattern, and each further line is a name. PCRE2's backtracking
 * matcher must agree about every match.
 */
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"
#include "group/topic_regex.h"
#include "sim/io/io.h"

enum { REGION_BYTES_MAX = 4 << 20, NAME_BYTES_MAX = 249, BACKTRACKS_MAX = 10000 };

static void compare_with_backtracking(struct bytes pattern, struct bytes name, bool matches)
{
    int error = 0;
    size_t position = 0;
    pcre2_code *code = pcre2_compile(pattern.data, pattern.count,
                                     PCRE2_ANCHORED | PCRE2_ENDANCHORED | PCRE2_NO_AUTO_POSSESS |
                                         PCRE2_NO_START_OPTIMIZE,
                                     &error, &position, nullptr);
    pcre2_match_data *match = pcre2_match_data_create(1, nullptr);
    pcre2_match_context *limits = pcre2_match_context_create(nullptr);
    ASSERT(code && match && limits);

    (void)pcre2_set_match_limit(limits, BACKTRACKS_MAX);
    int count = pcre2_match(code, name.data, name.count, 0, 0, match, limits);
    ASSERT(count == PCRE2_ERROR_MATCHLIMIT || matches == (count >= 0));
    pcre2_match_context_free(limits);
    pcre2_match_data_free(match);
    pcre2_code_free(code);
}

static void try_names(struct topic_regex *regex, struct bytes pattern, struct bytes names)
{
    while (names.count > 0) {
        struct bytes name = fuzz_take_until(&names, '\n');
        struct pyr_error error = {.code = PYR_OK};
        bool matches = false;

        name.count = MIN(name.count, NAME_BYTES_MAX);
        enum pyr_err err = topic_regex_match(regex, name, &matches, &error);
        fuzz_check_error(err, &error);
        if (err == PYR_OK) {
            compare_with_backtracking(pattern, name, matches);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct io *io;
    if (!io) {
        io = sim_io(sim_create(&(struct sim_options){.disk = sim_disk_create()}));
    }
    struct bytes rest = {data, count};
    struct bytes pattern = fuzz_take_until(&rest, '\n');
    struct region region = {.io = io, .bytes_max = REGION_BYTES_MAX};
    struct topic_regex *regex = nullptr;
    struct pyr_error error = {.code = PYR_OK};

    enum pyr_err err = topic_regex_compile(pattern, &region, &regex, &error);
    fuzz_check_error(err, &error);
    if (err == PYR_OK) {
        try_names(regex, pattern, rest);
    }
    region_clear(&region);
    return 0;
}
