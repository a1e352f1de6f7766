/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/query_log.h"

#include <string.h>

#include "base/strbuf.h"

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"

static uint64_t total_ns(const struct pyr_sql_profile *profile)
{
    return profile->planning_ns + profile->execution_ns;
}

/* Return the entry that @profile replaces, which has the same user if @is_own. */
static struct pyr_sql_profile *find_victim(struct query_log *log,
                                           const struct pyr_sql_profile *profile,
                                           bool is_own)
{
    struct pyr_sql_profile *victim = log->entries;
    uint64_t lowest = UINT64_MAX;

    for (uint32_t index = 0; index < log->count; index++) {
        struct pyr_sql_profile *entry = &log->entries[index];
        uint64_t age_ms =
            (uint64_t)MAX(profile->last_ms, entry->last_ms) - (uint64_t)entry->last_ms;
        uint64_t score = total_ns(entry) / (1 + age_ms / 60000);
        if (score <= lowest && (!is_own || strcmp(entry->user, profile->user) == 0)) {
            victim = entry;
            lowest = score;
        }
    }
    return victim;
}

static void merge(struct pyr_sql_profile *entry, const struct pyr_sql_profile *profile)
{
    if (profile->last_ms >= entry->last_ms) {
        entry->last_ms = profile->last_ms;
        memcpy(entry->plan, profile->plan, sizeof entry->plan);
        memcpy(entry->advice, profile->advice, sizeof entry->advice);
    }
    entry->runs += profile->runs;
    entry->failures += profile->failures;
    entry->planning_ns += profile->planning_ns;
    entry->execution_ns += profile->execution_ns;
    entry->rows_read += profile->rows_read;
    entry->rows_returned += profile->rows_returned;
    entry->max_ns = MAX(entry->max_ns, profile->max_ns);
}

void query_log_add(struct query_log *log, const struct pyr_sql_profile *profile)
{
    uint32_t own_count = 0;

    for (uint32_t index = 0; index < log->count; index++) {
        bool is_own = strcmp(log->entries[index].user, profile->user) == 0;
        if (is_own && strcmp(log->entries[index].statement, profile->statement) == 0) {
            merge(&log->entries[index], profile);
            return;
        }
        own_count += is_own;
    }
    if (own_count < QUERY_LOG_USER_MAX && log->count < QUERY_LOG_MAX) {
        log->entries[log->count++] = *profile;
    } else {
        *find_victim(log, profile, own_count >= QUERY_LOG_USER_MAX) = *profile;
    }
}

void query_log_top(const struct query_log *log, struct pyr_sql_top *ret_top)
{
    ret_top->count = MIN(log->count, COUNT_OF(ret_top->queries));
    ret_top->nodes_missing = 0;
    for (uint32_t index = 0; index < log->count; index++) {
        uint64_t own_ns = total_ns(&log->entries[index]);
        size_t rank = 0;
        for (uint32_t other = 0; other < log->count; other++) {
            uint64_t other_ns = total_ns(&log->entries[other]);
            rank += other_ns > own_ns || (other_ns == own_ns && other < index);
        }
        if (rank < ret_top->count) {
            ret_top->queries[rank] = log->entries[index];
        }
    }
}

/* -- Messages -- */

struct wire_query_profile query_to_wire(const struct pyr_sql_profile *profile)
{
    return (struct wire_query_profile){.statement = bytes_of_text(profile->statement),
                                       .plan = bytes_of_text(profile->plan),
                                       .advice = bytes_of_text(profile->advice),
                                       .user = bytes_of_text(profile->user),
                                       .runs = profile->runs,
                                       .failures = profile->failures,
                                       .planning_ns = profile->planning_ns,
                                       .execution_ns = profile->execution_ns,
                                       .max_ns = profile->max_ns,
                                       .rows_read = profile->rows_read,
                                       .rows_returned = profile->rows_returned,
                                       .last_ms = profile->last_ms};
}

size_t query_name_bytes(const char *text)
{
    return text[0] == '-' ? 0 : strspn(text, ALPHANUMERIC ".-");
}

static bool is_safe_advice(const char *advice)
{
    if (strncmp(advice, QUERY_ADVICE_COMMAND, strlen(QUERY_ADVICE_COMMAND)) != 0) {
        return false;
    }
    const char *at = advice + strlen(QUERY_ADVICE_COMMAND);
    at += strspn(at, ALPHANUMERIC ".-:");
    return at[0] == ' ' && at[1 + query_name_bytes(at + 1)] == '\0';
}

static void copy_text(struct bytes text, char *out, size_t bytes_max)
{
    struct strbuf copy = strbuf_of(out, bytes_max);
    strbuf_put_bytes(&copy, text);
}

void query_from_wire(const struct wire_query_profile *row, struct pyr_sql_profile *ret_profile)
{
    *ret_profile = (struct pyr_sql_profile){.runs = row->runs,
                                            .failures = row->failures,
                                            .planning_ns = row->planning_ns,
                                            .execution_ns = row->execution_ns,
                                            .max_ns = row->max_ns,
                                            .rows_read = row->rows_read,
                                            .rows_returned = row->rows_returned,
                                            .last_ms = row->last_ms};
    copy_text(row->statement, ret_profile->statement, sizeof ret_profile->statement);
    copy_text(row->plan, ret_profile->plan, sizeof ret_profile->plan);
    copy_text(row->advice, ret_profile->advice, sizeof ret_profile->advice);
    copy_text(row->user, ret_profile->user, sizeof ret_profile->user);
    if (!is_safe_advice(ret_profile->advice)) {
        ret_profile->advice[0] = '\0';
    }
}

/* -- Removing literals -- */

enum query_token query_skip_token(const char **at)
{
    static const struct {
        const char *open;
        const char *close;
        enum query_token token;
    } pairs[] = {{"--", "\n", QUERY_BLANK},  {"/*", "*/", QUERY_BLANK},  {"'", "'", QUERY_LITERAL},
                 {"x'", "'", QUERY_LITERAL}, {"X'", "'", QUERY_LITERAL}, {"\"", "\"", QUERY_OTHER},
                 {"`", "`", QUERY_OTHER},    {"[", "]", QUERY_OTHER}};

    const char *text = *at;

    for (size_t index = 0; index < COUNT_OF(pairs); index++) {
        if (strncmp(text, pairs[index].open, strlen(pairs[index].open)) == 0) {
            const char *end = strstr(text + strlen(pairs[index].open), pairs[index].close);
            *at = end ? end + strlen(pairs[index].close) : text + strlen(text);
            return pairs[index].token;
        }
    }
    if (text[0] == '?' || strspn(text + (text[0] == '.'), "0123456789") > 0) {
        *at += 1 + strspn(text + 1, ALPHANUMERIC ".");
        return QUERY_LITERAL;
    }
    size_t bytes = 0;
    while ((uint8_t)text[bytes] >= 0x80 || (text[bytes] && strchr(ALPHANUMERIC "$", text[bytes]))) {
        bytes++;
    }
    *at += MAX(bytes, 1);
    return strchr(" \t\r\n\f;", text[0]) ? QUERY_BLANK : QUERY_OTHER;
}

void query_remove_literals(const char *text, bool is_compiled, char *out, size_t bytes_max)
{
    struct strbuf copy = strbuf_of(out, bytes_max);
    size_t list_end = 0;     /* The end of the latest ?, while the next literal would join it. */
    bool is_in_list = false; /* Only "(", literals and commas have followed the latest IN. */
    const char *space = "";

    while (text[0] && !copy.is_truncated) {
        const char *start = text;
        enum query_token token = query_skip_token(&text);
        token = start[0] == '"' && !is_compiled ? QUERY_LITERAL : token;
        if (token == QUERY_LITERAL && list_end > 0) {
            copy.count = list_end;
            out[list_end] = '\0';
        } else if (token == QUERY_LITERAL) {
            strbuf_format(&copy, "%s?", space);
            list_end = copy.count;
        } else if (token == QUERY_OTHER) {
            strbuf_format(&copy, "%s%.*s", space, (int)(text - start), start);
            is_in_list = (is_in_list && strchr("(,", start[0])) ||
                         (text - start == 2 && strchr("iI", start[0]) && strchr("nN", start[1]));
            list_end = is_in_list && start[0] == ',' ? list_end : 0;
        }
        space = token == QUERY_BLANK && copy.count > 0 ? " " : "";
    }
}
