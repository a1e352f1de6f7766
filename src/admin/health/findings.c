/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/health/findings.h"

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/health/delays.h"
#include "base/assert.h"
#include "base/strbuf.h"

/* clang-format off */
#define NOW(series)       {series, false, false, false}
#define DELTA(series)     {series, true, false, false}
#define RATE(series)      {series, true, true, false}
#define TOP(series)       {series, false, false, true}
#define TOP_RATE(series)  {series, true, true, true}
#define MEAN(name)        DELTA(name "_sum"), DELTA(name "_count")
#define SLOWER(name, le)  DELTA(name "_count -" name "_bucket{le=\"" le "\"")
#define AT_LEAST(bound, unit, ...) {bound, INFINITY, UNIT_##unit, {__VA_ARGS__}}
#define AT_MOST(bound, unit, ...)  {-INFINITY, bound, UNIT_##unit, {__VA_ARGS__}}
#define SHOW(unit, ...)            {-INFINITY, INFINITY, UNIT_##unit, {__VA_ARGS__}}
#define TOP_LABEL                  SHOW(LABEL, NOW(""))

#define RULE(id, name, level, ...) \
    [RULE_##id] = {#name, SEVERITY_##level, .what = __VA_ARGS__},
#define NODE_WARNING(name, what, next) \
    {#name, SEVERITY_WARNING, "Node {node} " what ".", "{0}", next, .is_node_warning = true},
#define MEASURED(name, source, what, why, next, effect, ...) \
    {#name, SEVERITY_ADVICE, what, why, next, effect, #source, .measures = {__VA_ARGS__}},
#define REMEDY(...)
/* clang-format on */

const struct rule diagnosis_rules[] = {
#include "admin/health/rules.def"
    {0},
};

struct findings *findings_create(uint32_t node_count)
{
    size_t capacity = FINDINGS_MAX + (COUNT_OF(diagnosis_rules) * node_count);
    return calloc(1, sizeof(struct findings) + (capacity * sizeof(struct finding)));
}

void phrase_add(struct phrase *phrase, const char *format, ...)
{
    size_t bytes = strlen(phrase->text);
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(phrase->text + bytes, sizeof phrase->text - bytes, format, arguments);
    va_end(arguments);
}

/* Copy the rule text @pattern, which may be NULL, to @ret_text. Replace {node} with the id of
 * @node, and {0}, {1} and so on with @values. */
static void expand_pattern(const char *pattern,
                           struct node_id node,
                           const char *const *values,
                           char ret_text[FINDING_BYTES])
{
    struct strbuf text = strbuf_of(ret_text, FINDING_BYTES);
    int value_count = 0;

    while (values[value_count]) {
        value_count++;
    }
    for (const char *at = pattern; at && *at != '\0'; at++) {
        if (*at != '{') {
            strbuf_format(&text, "%c", *at);
        } else if (strncmp(at, "{node}", strlen("{node}")) == 0) {
            strbuf_format(&text, "%" PRId32, node.value);
            at += strlen("node}");
        } else {
            int index = at[1] - '0';
            ASSERT(index >= 0 && index < value_count && at[2] == '}');
            strbuf_put(&text, values[index]);
            at += strlen("0}");
        }
    }
}

/* Return the row for a new finding of @rule. Problems come before all warnings, so that the first
 * thing that an operator reads is the one that needs action. */
static struct finding *insert_row(struct findings *findings, const struct rule *rule)
{
    uint32_t index = findings->count++;

    while (rule->severity < SEVERITY_WARNING && index > 0 &&
           finding_is_warning(&findings->rows[index - 1])) {
        findings->rows[index] = findings->rows[index - 1];
        index--;
    }
    return &findings->rows[index];
}

struct finding *finding_add(struct findings *findings,
                            const struct rule *rule,
                            struct node_id node,
                            const char *const *values)
{
    /* Warnings must not crowd out problems. */
    uint32_t count_max = rule->severity == SEVERITY_WARNING ? FINDINGS_MAX / 4 : FINDINGS_MAX;

    if (rule->severity <= SEVERITY_TRANSIENT) {
        findings->problem_count++;
    }
    if (rule->severity == SEVERITY_ADVICE) {
        findings->advice_count++;
    }
    if (rule->severity == SEVERITY_PROBLEM) {
        findings->is_certain = true;
    }
    if (rule->severity != SEVERITY_ADVICE &&
        findings->count - findings->advice_count >= count_max) {
        findings->omitted++;
        return nullptr;
    }
    struct finding *finding = insert_row(findings, rule);
    *finding = (struct finding){.rule = rule, .node = node};
    expand_pattern(rule->what, node, values, finding->what);
    expand_pattern(rule->why, node, values, finding->why);
    expand_pattern(rule->next, node, values, finding->next);
    expand_pattern(rule->effect, node, values, finding->effect);
    return finding;
}

void finding_add_remedy(struct finding *finding, const char *sentence)
{
    char expanded[FINDING_BYTES];
    size_t bytes = strlen(finding->next);
    struct strbuf rest = strbuf_of(finding->next + bytes, sizeof finding->next - bytes);

    expand_pattern(sentence, finding->node, (const char *const[]){nullptr}, expanded);
    strbuf_format(&rest, " %s", expanded);
}

bool findings_contain(const struct findings *findings, enum rule_id id)
{
    for (uint32_t index = 0; index < findings->count; index++) {
        if (findings->rows[index].rule == &diagnosis_rules[id]) {
            return true;
        }
    }
    return false;
}

bool finding_is_warning(const struct finding *finding)
{
    return finding->rule->severity >= SEVERITY_WARNING;
}
