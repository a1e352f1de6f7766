/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/health/readings.h"

#include <cjson/cJSON.h>
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/time_units.h"
#include "security/credential.h"
#include "security/tls_context.h"

enum { MEASURES_MAX = 5, TEXT_BYTES = 512, READING_BYTES_MAX = 32 << 20 };

#define UPTIME "\npyralog_uptime_seconds "

/*
 * A number from the readings: the sum of the selected series, or with `is_top` the largest of them.
 * `series` lists selectors, separated by spaces. A selector is a name, optionally followed by '{'
 * and text that the labels must contain. A leading '-' subtracts the series.
 */
struct operand {
    const char *series;
    bool is_delta; /* The change between the readings, instead of the latest value. */
    bool is_rate;  /* The change per second. */
    bool is_top;
};

enum unit { UNIT_COUNT, UNIT_DECIMAL, UNIT_PERCENT, UNIT_BYTES, UNIT_TIME };

struct measure {
    double min;
    double max;
    enum unit unit;
    struct operand operands[2]; /* The second one, if set, divides the first. */
};

struct rule {
    const char *kind;
    const char *source;
    const char *texts[4]; /* The title, evidence, change and effect. */
    struct measure measures[MEASURES_MAX];
};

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
#define RULE(kind, source, title, evidence, change, effect, ...) \
    {#kind, #source, {title, evidence, change, effect}, {__VA_ARGS__}},
/* clang-format on */

static const struct rule rules[] = {
#include "admin/health/rules.def"
};

/* The values of one rule on one node. */
struct outcome {
    const struct doctor_node *node;
    double values[MEASURES_MAX];
    char top[TEXT_BYTES]; /* The name and labels of the series that a TOP operand selected. */
};

/* -- Readings -- */

enum pyr_err doctor_add_cluster(struct doctor *doctor,
                                struct client *client,
                                struct pyr_error *reterr)
{
    struct view *view = NULL;
    TRY(view_open(client, NULL, &view, reterr));
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *seen = &view->nodes[index];
        if (doctor->count == DOCTOR_NODES_MAX) {
            break;
        }
        struct doctor_node *node = &doctor->nodes[doctor->count++];
        node->id = seen->row->node.value;
        node->port = http_port_of(client, seen->status.http_address);
        node->port.tls = tls_context_retain(node->port.tls);
        if (!seen->is_up) {
            (void)err_set(&node->error, PYR_ERR_IO, "%s", seen->trouble);
        }
    }
    view_close(client, view);
    return PYR_OK;
}

/* Append the numbers and flags of the JSON page @path to @reading. */
static enum pyr_err read_json(struct doctor_node *node, const char *path, FILE *reading)
{
    struct http_page page;
    TRY(http_port_get(&node->port, path, DOCTOR_TIMEOUT_MS, &page, &node->error));
    cJSON *root = cJSON_Parse(page.text);
    free(page.text);
    if (!root || !cJSON_IsObject(root)) {
        cJSON_Delete(root);
        return err_set(&node->error, PYR_ERR_INVALID, "%s is not a JSON object", path);
    }
    for (const cJSON *item = root->child; item; item = item->next) {
        if (cJSON_IsNumber(item) || cJSON_IsBool(item)) {
            (void)fprintf(reading, "%s %.17g\n", item->string,
                          cJSON_IsTrue(item) ? 1 : item->valuedouble);
        } else if (cJSON_IsString(item) && strcmp(item->string, "storage.remote.url") == 0) {
            (void)snprintf(node->store_url, sizeof node->store_url, "%s", item->valuestring);
        } else if (cJSON_IsString(item) && strcmp(item->string, "store_error") == 0) {
            (void)snprintf(node->store_error, sizeof node->store_error, "%s", item->valuestring);
        }
        node->store_id = strcmp(item->string, "store_id") == 0 ? item->valueint : node->store_id;
        node->id = strcmp(item->string, "node.node_id") == 0 ? item->valueint : node->id;
    }
    cJSON_Delete(root);
    return PYR_OK;
}

static enum pyr_err read_pages(struct doctor_node *node, FILE *reading)
{
    struct http_page page;
    TRY(read_json(node, "/debug/config", reading));
    TRY(read_json(node, "/debug/host", reading));
    TRY(http_port_get(&node->port, "/metrics?partitions=0", DOCTOR_TIMEOUT_MS, &page,
                      &node->error));
    (void)fputs(page.text, reading);
    free(page.text);
    /* The check of the store follows the last reading, which it would otherwise distort. */
    if (node->before && node->store_url[0] && read_json(node, "/debug/store", reading) != PYR_OK) {
        memcpy(node->store_error, node->error.message, sizeof node->store_error);
    }
    return PYR_OK;
}

/* Append the file @path to @reading. */
static void read_file(struct doctor_node *node, const char *path, FILE *reading)
{
    char chunk[TEXT_BYTES];
    FILE *file = fopen(path, "re");
    if (!file) {
        (void)err_set_errno(&node->error, errno, "cannot open '%s'", path);
        return;
    }
    for (size_t bytes = 1; bytes > 0 && ftell(reading) < READING_BYTES_MAX;) {
        bytes = fread(chunk, 1, sizeof chunk, file);
        bytes = fwrite(chunk, 1, bytes, reading);
    }
    (void)fclose(file);
}

/* Take the next reading of @node from the file @path, or if that is NULL, from its HTTP port. */
static void read_node(struct doctor_node *node, const char *path)
{
    size_t bytes = 0;
    free(node->before);
    node->before = node->after;
    node->after = NULL;
    FILE *out = open_memstream(&node->after, &bytes);
    bool is_open = out && fputc('\n', out) != EOF;
    if (is_open && path) {
        read_file(node, path, out);
    } else if (is_open) {
        node->error.code = read_pages(node, out);
    }
    if (!out || fclose(out) != 0 || !node->after) {
        (void)err_set(&node->error, PYR_ERR_NO_MEMORY, "out of memory for the node's metrics");
    }
}

void doctor_read(struct doctor *doctor)
{
    for (uint32_t index = 0; index < doctor->count; index++) {
        if (doctor->nodes[index].error.code == PYR_OK) {
            read_node(&doctor->nodes[index], NULL);
        }
    }
}

enum pyr_err doctor_load(struct doctor_node *node, const char *path, struct pyr_error *reterr)
{
    read_node(node, path);
    if (node->error.code != PYR_OK) {
        *reterr = node->error;
        return reterr->code;
    }
    if (!strstr(node->after, UPTIME)) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' does not contain Pyralog's metrics", path);
    }
    return PYR_OK;
}

void doctor_release(struct doctor *doctor)
{
    for (uint32_t index = 0; index < doctor->count; index++) {
        free(doctor->nodes[index].before);
        free(doctor->nodes[index].after);
        tls_context_release(doctor->nodes[index].port.tls);
        secret_erase(doctor->nodes[index].port.authorization, HTTP_AUTHORIZATION_BYTES);
    }
    free(doctor->findings);
}

/* -- Rules -- */

/* Return the value of @series, which is "\nname{labels} ", in @reading, or 0 if it is absent. */
static double value_of(const char *reading, const char *series)
{
    const char *line = strstr(reading, series);
    return line ? strtod(line + strlen(series), NULL) : 0;
}

double doctor_seconds(const struct doctor_node *node)
{
    return value_of(node->after, UPTIME) - value_of(node->before, UPTIME);
}

/* Add the series that @selector, of @bytes, selects to *@total. Return whether there are any. */
static bool add_series(struct outcome *outcome,
                       const struct operand *operand,
                       const char *selector,
                       size_t bytes,
                       double *total)
{
    char name[TEXT_BYTES];
    char series[TEXT_BYTES];
    bool is_found = false;
    bool is_negative = selector[0] == '-';
    (void)snprintf(name, sizeof name, "\n%.*s", (int)bytes - is_negative, selector + is_negative);
    size_t name_bytes = strcspn(name, "{");
    const char *labels = name + name_bytes + (name[name_bytes] == '{');
    name[name_bytes] = '\0';
    for (const char *at = strstr(outcome->node->after, name); at; at = strstr(at + 1, name)) {
        (void)snprintf(series, sizeof series, "%.*s ", (int)strcspn(at, " "), at);
        if ((series[name_bytes] != '{' && series[name_bytes] != ' ') || !strstr(series, labels)) {
            continue;
        }
        double value = value_of(at, series);
        value -= operand->is_delta ? value_of(outcome->node->before, series) : 0;
        if (!operand->is_top) {
            *total += is_negative ? -value : value;
        } else if (value > *total) {
            *total = value;
            memcpy(outcome->top, series, sizeof series);
        }
        is_found = true;
    }
    return is_found;
}

/* Return the value of @operand, or NaN if one of its selectors matches nothing. */
static double evaluate(struct outcome *outcome, const struct operand *operand)
{
    double total = 0;
    for (const char *at = operand->series; *at != '\0'; at += strspn(at, " ")) {
        size_t bytes = strcspn(at, " ");
        if (!add_series(outcome, operand, at, bytes, &total)) {
            return NAN;
        }
        at += bytes;
    }
    double elapsed_ns = value_of(outcome->node->after, "\ntime_ns ") -
                        value_of(outcome->node->before, "\ntime_ns ");
    /* A reading from a file has no host clock. */
    double seconds = elapsed_ns > 0 ? elapsed_ns / NS_PER_S : doctor_seconds(outcome->node);
    return operand->is_rate ? total / seconds : total;
}

static bool rule_holds(const struct rule *rule, struct outcome *outcome)
{
    for (size_t index = 0; index < MEASURES_MAX && rule->measures[index].operands[0].series;
         index++) {
        const struct measure *measure = &rule->measures[index];
        double value = evaluate(outcome, &measure->operands[0]);
        value /= measure->operands[1].series ? evaluate(outcome, &measure->operands[1]) : 1;
        bool is_condition = isfinite(measure->min) || isfinite(measure->max);
        if (is_condition && (!isfinite(value) || value < measure->min || value > measure->max)) {
            return false;
        }
        outcome->values[index] = value;
    }
    return true;
}

static void put_value(char *text, enum unit unit, double value)
{
    double scaled = (unit == UNIT_TIME ? value * NS_PER_S : value) + 0.5;
    if (!(scaled >= 0 && scaled < (double)INT64_MAX)) {
        finding_say(text, "(unknown)");
    } else if (unit == UNIT_PERCENT) {
        finding_say(text, "%.0f%%", value * 100);
    } else if (unit == UNIT_DECIMAL) {
        finding_say(text, "%.1f", value);
    } else if (unit == UNIT_TIME) {
        uint64_t ns = (uint64_t)scaled;
        finding_say(text, "%s",
                    (value < 60 ? format_duration(ns) : format_span(ns / NS_PER_MS)).text);
    } else {
        finding_say(text, "%s",
                    (unit == UNIT_BYTES ? format_bytes : format_count)((uint64_t)scaled).text);
    }
}

/* Append @pattern to @text, with its {fields} replaced; see doctor_rules.def. */
static void expand_pattern(char *text,
                           const char *pattern,
                           const struct rule *rule,
                           const struct outcome *outcome)
{
    for (const char *open = strchr(pattern, '{'); open; open = strchr(pattern, '{')) {
        char label[TEXT_BYTES];
        int index = open[1] - '0';
        finding_say(text, "%.*s", (int)(open - pattern), pattern);
        pattern = open + strcspn(open, "}") + 1;
        (void)snprintf(label, sizeof label, "%.*s=\"", (int)(pattern - open) - 2, open + 1);
        const char *found = strstr(outcome->top, label);
        if (index >= 0 && index < MEASURES_MAX) {
            put_value(text, rule->measures[index].unit, outcome->values[index]);
        } else if (found) {
            found += strlen(label);
            finding_say(text, "%.*s", (int)strcspn(found, "\""), found);
        } else {
            finding_say(text, "%" PRId32, outcome->node->id);
        }
    }
    finding_say(text, "%s", pattern);
}

/* Add a finding to @doctor if @rule holds for @node. */
static void apply_rule(struct doctor *doctor,
                       const struct rule *rule,
                       const struct doctor_node *node)
{
    struct outcome outcome = {.node = node};
    bool is_unreachable = node->error.code != PYR_OK;
    if (is_unreachable != (rule == &rules[0]) || (rule == &rules[1] && !node->store_error[0]) ||
        !rule_holds(rule, &outcome)) {
        return;
    }
    struct finding *finding = &doctor->findings[doctor->finding_count++];
    *finding = (struct finding){.kind = rule->kind, .source = rule->source, .node = node};
    char *const texts[] = {finding->what, finding->why, finding->next, finding->effect};
    for (size_t index = 0; index < COUNT_OF(texts); index++) {
        if (rule->texts[index]) {
            expand_pattern(texts[index], rule->texts[index], rule, &outcome);
        } else {
            finding_say(texts[index], "%s",
                        is_unreachable ? node->error.message : node->store_error);
        }
    }
}

static void compare_stores(struct doctor *doctor)
{
    const struct doctor_node *first = doctor->nodes;
    while (first + 1 < doctor->nodes + doctor->count && !first->store_url[0]) {
        first++;
    }
    for (struct doctor_node *node = doctor->nodes; node < doctor->nodes + doctor->count; node++) {
        if (!node->store_error[0] && strcmp(node->store_url, first->store_url) != 0) {
            struct strbuf text = strbuf_of(node->store_error, sizeof node->store_error);
            strbuf_format(&text, "storage.remote.url is '%s', but node %" PRId32 " has '%s'.",
                          node->store_url, first->id, first->store_url);
        } else if (node->store_id != 0 && first->store_id != 0 &&
                   node->store_id != first->store_id) {
            (void)snprintf(node->store_error, sizeof node->store_error,
                           "The store is not shared: node %" PRId32
                           " sees other objects at the same "
                           "storage.remote.url. All nodes need the same bucket or network mount.",
                           first->id);
        }
    }
}

enum pyr_err doctor_examine(struct doctor *doctor, struct pyr_error *reterr)
{
    compare_stores(doctor);
    doctor->findings = calloc(COUNT_OF(rules) * doctor->count + 1, sizeof *doctor->findings);
    if (!doctor->findings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the doctor's findings");
    }
    for (size_t index = 0; index < COUNT_OF(rules); index++) {
        for (uint32_t node = 0; node < doctor->count; node++) {
            apply_rule(doctor, &rules[index], &doctor->nodes[node]);
        }
    }
    return PYR_OK;
}

void doctor_put_json(FILE *out, const struct doctor *doctor, int64_t seconds)
{
    struct json json = json_start(out);
    json_put_int(&json, "seconds", seconds);
    json_put_uint(&json, "nodes", doctor->count);
    json_begin_array(&json, "findings");
    for (uint32_t index = 0; index < doctor->finding_count; index++) {
        const struct finding *finding = &doctor->findings[index];
        json_begin_object(&json, NULL);
        json_put_text(&json, "kind", finding->kind);
        json_put_int(&json, "node", finding->node->id);
        json_put_text(&json, "address", finding->node->port.address);
        json_put_text(&json, "source", finding->source);
        json_put_text(&json, "title", finding->what);
        json_put_text(&json, "evidence", finding->why);
        json_put_text(&json, "change", finding->next);
        json_put_text(&json, "effect", finding->effect);
        json_end(&json);
    }
    json_finish(&json);
}
