/* SPDX-License-Identifier: Apache-2.0 */
#include "history/history.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/strbuf.h"

static const char *const kind_names[HISTORY_KIND_END] = {"ok", "rejected", "unknown", "local",
                                                         "watch"};
static const char *const action_names[HISTORY_ACTION_END] = {"read", "exists", "write", "add"};

void history_deinit(struct history *history)
{
    free(history->ops);
    *history = (struct history){0};
}

void history_append(struct history *history, const struct history_op *op)
{
    if (history->count == history->capacity) {
        history->capacity = 2 * history->capacity + 64;
        struct history_op *ops = realloc(history->ops, history->capacity * sizeof *ops);
        ASSERT(ops);
        history->ops = ops;
    }
    history->ops[history->count++] = *op;
}

struct history_step *history_add_step(struct history_op *op,
                                      enum history_action action,
                                      uint32_t key,
                                      int64_t value)
{
    ASSERT(op->step_count < HISTORY_STEPS_MAX && key < HISTORY_KEYS);
    op->steps[op->step_count] =
        (struct history_step){.action = action, .key = key, .value = value, .version = -1};
    return &op->steps[op->step_count++];
}

const char *history_format(const struct history_op *op, char *ret_line)
{
    struct strbuf text = strbuf_of(ret_line, HISTORY_LINE_BYTES);
    strbuf_format(&text, "%s %u %u %lld %lld", kind_names[op->kind], op->group, op->client,
                  (long long)op->begin, (long long)op->end);
    if (op->kind == HISTORY_LOCAL) {
        strbuf_format(&text, "@%lld", (long long)op->version_min);
    }
    for (const struct history_step *step = op->steps; step < op->steps + op->step_count; step++) {
        strbuf_format(&text, " %s:%u=%lld", action_names[step->action], step->key,
                      (long long)step->value);
        if (step->action == HISTORY_ADD) {
            strbuf_format(&text, "+%lld", (long long)step->amount);
        }
        if (step->version >= 0) {
            strbuf_format(&text, "@%lld", (long long)step->version);
        }
    }
    return ret_line;
}

/* Consume one of the @count @names at *@text and return its index, or @count if there is none. */
static unsigned take_name(const char **text, const char *const *names, unsigned count)
{
    unsigned index = 0;
    while (index < count && strncmp(*text, names[index], strlen(names[index])) != 0) {
        index++;
    }
    *text += index < count ? strlen(names[index]) : 0;
    return index;
}

/* Consume the character @mark and a number at *@text. Return @missing if they are not there. */
static int64_t take_number(const char **text, char mark, int64_t missing)
{
    char *end = nullptr;
    if (**text != mark) {
        return missing;
    }
    int64_t number = strtoll(*text + 1, &end, 10);
    if (end == *text + 1) {
        return missing;
    }
    *text = end;
    return number;
}

bool history_parse(struct history *history, const char *line)
{
    struct history_op op = {.kind = take_name(&line, kind_names, HISTORY_KIND_END)};
    op.group = (uint32_t)take_number(&line, ' ', 0);
    op.client = (uint32_t)take_number(&line, ' ', 0);
    op.begin = take_number(&line, ' ', 0);
    op.end = take_number(&line, ' ', -1);
    op.version_min = take_number(&line, '@', 0);
    while (*line == ' ') {
        line++;
        enum history_action action = take_name(&line, action_names, HISTORY_ACTION_END);
        uint64_t key = (uint64_t)take_number(&line, ':', -1);
        if (action == HISTORY_ACTION_END || key >= HISTORY_KEYS ||
            op.step_count == HISTORY_STEPS_MAX) {
            return false;
        }
        struct history_step *step = history_add_step(&op, action, (uint32_t)key, 0);
        step->value = take_number(&line, '=', 0);
        step->amount = take_number(&line, '+', 0);
        step->version = take_number(&line, '@', -1);
    }
    if (op.kind == HISTORY_KIND_END || op.end < op.begin || (*line != '\0' && *line != '\n')) {
        return false;
    }
    history_append(history, &op);
    return true;
}

static int compare_ops(const void *left_op, const void *right_op)
{
    const struct history_op *left = left_op;
    const struct history_op *right = right_op;
    if (left->group != right->group) {
        return left->group < right->group ? -1 : 1;
    }
    return (left->begin > right->begin) - (left->begin < right->begin);
}

enum pyr_err history_check(struct history *history, bool is_compacted, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    if (history->count > 0) {
        qsort(history->ops, history->count, sizeof *history->ops, compare_ops);
    }
    for (size_t first = 0; first < history->count && err == PYR_OK;) {
        const struct history_op *ops = &history->ops[first];
        size_t count = 1;
        while (first + count < history->count && ops[count].group == ops->group) {
            count++;
        }
        err = history_check_linearizable(ops, count, reterr);
        err = err == PYR_OK ? history_check_versions(ops, count, is_compacted, reterr) : err;
        first += count;
    }
    return err;
}
