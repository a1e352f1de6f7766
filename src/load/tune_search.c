/* SPDX-License-Identifier: Apache-2.0 */
#include "load/tune_search.h"

#include <stdio.h>
#include <string.h>

#include "config/validate.h"

#define GAIN_MIN 1.05

/* The settings to try, with JSON values. Those that usually matter most come first. */
static const struct change {
    const char *key;
    const char *value;

    enum { IF_ANY, IF_RELAXED, IF_ONE_NODE, IF_TABLE } condition;
} changes[] = {
    {"topics.defaults.sync", "\"batch\"", IF_ANY},
    {"storage.segment_config.sync_on_write", "false", IF_ANY},
    {"topics.defaults.sync_interval_ms", "1", IF_RELAXED},
    {"topics.defaults.sync_interval_ms", "50", IF_RELAXED},
    {"topics.defaults.sync", "\"always\"", IF_ANY},
    {"storage.cache_config.enabled", "true", IF_ANY},
    {"storage.segment_config.use_mmap", "true", IF_TABLE},
    {"storage.cache_config.max_buffer_time_ms", "1000", IF_ANY},
    {"storage.backend", "\"posix\"", IF_ANY},
    {"storage.backend", "\"auto\"", IF_ANY},
    {"storage.shards", "1", IF_ANY},
    {"storage.shards", "2", IF_ANY},
    {"storage.shards", "4", IF_ANY},
    {"storage.pin_shards", "true", IF_ONE_NODE}, /* Several nodes would pick the same cores. */
    {"storage.cache_config.max_size", "\"64MiB\"", IF_ANY},
    {"storage.cache_config.max_size", "\"512MiB\"", IF_ANY},
    {"storage.wal.bypass_bytes", "0", IF_ANY},
    {"storage.wal.bypass_bytes", "\"16KiB\"", IF_ANY},
    {"storage.wal.file_bytes", "\"64MiB\"", IF_ANY},
    {"storage.wal.files_max", "16", IF_ANY},
};

bool tune_has_key(const char *text)
{
    bool has_key = false;
    for (size_t index = 0; index < COUNT_OF(changes); index++) {
        has_key |= strstr(changes[index].key, text) != nullptr;
    }
    return has_key;
}

/* Derived values are compared, because the cache settings can select the sync policy. */
bool tune_is_weaker(const struct config *before, const struct config *after)
{
    return (before->topic.sync == PYR_SYNC_ALWAYS && after->topic.sync != PYR_SYNC_ALWAYS) ||
           after->topic.sync_interval_ms > before->topic.sync_interval_ms;
}

/* Parse config->text, leave its tree in search->document, and return whether a node accepts it. */
static bool parse(struct tune_search *search, struct tune_config *config)
{
    struct config_target target = config_init(&config->loaded);
    search->problems.count = 0;
    config_read(&target, "configuration", bytes_of_text(config->text), &search->document,
                &search->problems);
    config_validate(&target, &search->problems);
    config_validate_node(&target, &search->problems);
    return search->problems.count == 0;
}

/* Follow the dotted *@path as far as the file has it. Return that token, and leave the rest. */
static const struct config_token *find_token(const struct json_node *root, const char **path)
{
    const struct json_node *found = root;

    while (**path) {
        size_t bytes = strcspn(*path, ".");
        const struct json_node *member =
            json_find(found, (struct bytes){(const uint8_t *)*path, bytes});
        if (!member) {
            break;
        }
        *path += bytes + ((*path)[bytes] == '.');
        found = member;
    }
    return config_token_of(found);
}

/* Return the indentation of the first key of @root, or a default if it does not start a line. */
static int indent_of(const struct json_node *root)
{
    if (root->child) {
        const struct config_position key = config_token_of(root->child)->key;
        if (key.line > config_token_of(root)->value.line && key.column > 1) {
            return (int)key.column - 1;
        }
    }
    return 2;
}

/* Apply @change to the best configuration, and return whether the candidate is valid. Editing the
 * text keeps the user's comments and layout. */
static bool make_candidate(struct tune_search *search, const struct change *change)
{
    if (!parse(search, &search->best)) {
        return false;
    }
    const char *path = change->key;
    const struct config_token *token = find_token(search->document.root, &path);
    int start = (int)((const char *)token->source.data - search->best.text);
    struct strbuf text = strbuf_of(search->candidate.text, sizeof search->candidate.text);
    strbuf_format(&text, "%.*s", start, search->best.text);
    int step = indent_of(search->document.root);
    int outer = 0;
    for (const char *at = change->key; at < path; at++) {
        outer += *at == '.';
    }
    bool is_new = *path != '\0';
    int depth = outer;
    for (; *path; depth++) {
        int bytes = (int)strcspn(path, ".");
        strbuf_format(&text, "{\n%*s\"%.*s\": ", (depth + 1) * step, "", bytes, path);
        path += bytes + (path[bytes] == '.');
    }
    strbuf_put(&text, change->value);
    for (; depth > outer + 1; depth--) {
        strbuf_format(&text, "\n%*s}", (depth - 1) * step, "");
    }
    bool has_members = token->node.count > 0;
    strbuf_put(&text, has_members ? "," : "");
    const char *rest = search->best.text + start + token->source.count;
    if (is_new && !strchr("\r\n", rest[strspn(rest, " ")])) {
        rest += strspn(rest, " ");
        strbuf_format(&text, "\n%*s", (outer + has_members) * step, "");
    }
    strbuf_put(&text, rest);
    return !text.is_truncated && parse(search, &search->candidate);
}

/* Compare @after with @before in @pairs pairs of runs, of which it may lose @losses. */
static struct tune_comparison compare(struct tune_search *search,
                                      const struct tune_config *before,
                                      const struct tune_config *after,
                                      int pairs,
                                      int losses)
{
    const struct tune_config *sides[] = {before, after};
    struct tune_comparison result = {.verdict = TUNE_BETTER};
    while (result.pair_count < pairs && result.verdict == TUNE_BETTER) {
        struct tune_pair pair = {.gain = 0};
        double scores[2] = {1, 1};
        for (int turn = 0; turn < 2 && scores[0] > 0 && scores[1] > 0; turn++) {
            int side = (result.pair_count + turn) % 2;
            scores[side] = search->measure(search, &sides[side]->loaded.config, sides[side]->text);
            pair.runs[side] = search->run_count++;
        }
        if (scores[0] <= 0 || scores[1] <= 0) {
            result.verdict = search->elapsed_ns < search->limit_ns ? TUNE_FAILED : TUNE_NO_TIME;
            return result;
        }
        pair.gain = scores[1] / scores[0];
        int at = result.pair_count++;
        for (; at > 0 && result.pairs[at - 1].gain > pair.gain; at--) {
            result.pairs[at] = result.pairs[at - 1];
        }
        result.pairs[at] = pair;
        result.wins += pair.gain >= GAIN_MIN;
        result.verdict = result.pair_count - result.wins > losses ? TUNE_NO_GAIN : TUNE_BETTER;
    }
    return result;
}

/* Measure @change if it applies, and keep it if it is better. Return false if time was short. */
static bool try_change(struct tune_search *search, const struct change *change)
{
    const struct config *best = &search->best.loaded.config;
    const struct config *candidate = &search->candidate.loaded.config;
    const struct config_key *key = &config_table()->keys[config_index(change->key)];
    const bool applies[] = {[IF_ANY] = true,
                            [IF_RELAXED] = best->topic.sync != PYR_SYNC_ALWAYS,
                            [IF_ONE_NODE] = best->topic.replication_factor == 1,
                            [IF_TABLE] = search->is_table};
    if (!applies[change->condition] || (search->only && !strstr(change->key, search->only)) ||
        !make_candidate(search, change) ||
        config_number(key, best) == config_number(key, candidate)) {
        return true;
    }
    (void)snprintf(search->step, sizeof search->step, "%s = %s", change->key, change->value);
    /* Leave time for the confirmation, even if runs become a quarter slower. */
    uint64_t pair_ns = search->elapsed_ns / (uint64_t)search->run_count * 5 / 2;
    uint64_t end_ns = search->elapsed_ns + pair_ns * (TUNE_SEARCH_PAIRS + TUNE_CONFIRM_PAIRS);
    struct tune_comparison result = {.verdict = TUNE_NO_TIME};
    if (!search->may_weaken && tune_is_weaker(&search->original.loaded.config, candidate)) {
        result.verdict = TUNE_WEAKER;
    } else if (end_ns <= search->limit_ns) {
        result = compare(search, &search->best, &search->candidate, TUNE_SEARCH_PAIRS, 0);
    }
    if (result.verdict == TUNE_BETTER) {
        search->best = search->candidate;
    }
    search->tried(search, &result);
    return result.verdict != TUNE_NO_TIME;
}

enum tune_verdict tune_search_run(struct tune_search *search)
{
    struct tune_config *original = &search->original;
    bool is_valid = parse(search, original);
    search->best = *original;
    (void)snprintf(search->step, sizeof search->step, "the original configuration");
    if (!is_valid || search->measure(search, &original->loaded.config, original->text) <= 0) {
        return search->elapsed_ns < search->limit_ns ? TUNE_FAILED : TUNE_NO_TIME;
    }
    search->run_count = 1;
    bool had_time = true;
    for (size_t index = 0; index < COUNT_OF(changes); index++) {
        had_time &= try_change(search, &changes[index]);
    }
    if (strcmp(search->best.text, original->text) == 0) {
        return had_time || search->run_count > 1 ? TUNE_NO_GAIN : TUNE_NO_TIME;
    }
    (void)snprintf(search->step, sizeof search->step, "confirmation in fresh runs");
    search->confirmation = compare(search, original, &search->best, TUNE_CONFIRM_PAIRS, 1);
    search->tried(search, &search->confirmation);
    if (search->confirmation.verdict != TUNE_BETTER) {
        search->best = *original;
    }
    return search->confirmation.verdict;
}
