/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/health/readings.h"

#include <cjson/cJSON.h>
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "admin/health/delays.h"
#include "base/assert.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "io/system.h"
#include "security/credential.h"
#include "security/tls_context.h"

enum { TEXT_BYTES = 512, READING_BYTES_MAX = 32 << 20 };

#define UPTIME "\npyralog_uptime_seconds "

/* The evaluation of one rule on one node. */
struct outcome {
    const struct node_readings *node;
    /* The first label of the largest metric series, if the rule asks for the largest (`is_top`). */
    struct formatted top_label;
};

/* -- Readings -- */

enum pyr_err readings_create(struct readings **ret_readings, struct pyr_error *reterr)
{
    struct readings *readings = calloc(1, sizeof *readings);
    if (!readings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the metrics of the nodes");
    }
    *ret_readings = readings;
    return PYR_OK;
}

void readings_add_cluster(struct readings *readings, struct client *client, const struct view *view)
{
    ASSERT(readings->count == 0);

    readings->count = MIN(view->response->node_count, CONFIG_NODES_MAX);
    for (uint32_t index = 0; index < readings->count; index++) {
        const struct view_node *seen = &view->nodes[index];
        struct node_readings *node = &readings->nodes[index];
        node->id = seen->row->node;
        node->port = http_port_of(client, seen->status.http_address);
        node->port.tls = tls_context_retain(node->port.tls);
        node->limit_ns = client_limit_ns(client);
        if (!seen->is_up) {
            err_fill(&node->error, PYR_ERR_IO, "%s", seen->trouble);
        }
    }
}

enum pyr_err readings_get_page(const struct node_readings *node,
                               const char *path,
                               struct http_page *ret_page,
                               struct pyr_error *reterr)
{
    enum { PAGE_TIMEOUT_MS = 10000 };

    uint32_t timeout_ms =
        client_step_ms(node->limit_ns, kernel_now_mono_ns(nullptr), PAGE_TIMEOUT_MS);
    return http_port_get(&node->port, path, timeout_ms, ret_page, reterr);
}

/* Append the numbers and flags of the JSON page @path to @reading. */
static enum pyr_err read_json(struct node_readings *node, const char *path, FILE *reading)
{
    struct http_page page;
    TRY(readings_get_page(node, path, &page, &node->error));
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
        if (strcmp(item->string, "store_id") == 0) {
            node->store_id = item->valueint;
        }
        if (strcmp(item->string, "node.node_id") == 0) {
            node->id.value = item->valueint;
        }
    }
    cJSON_Delete(root);
    return PYR_OK;
}

static enum pyr_err read_pages(struct node_readings *node, FILE *reading)
{
    struct http_page page;
    TRY(read_json(node, "/debug/config", reading));
    TRY(read_json(node, "/debug/host", reading));
    /* Version 0.4.0 lacks this fact. The values of all lines with the same name are added up. */
    (void)fputs("wal_devices{source=\"default\"} 0\n", reading);
    TRY(readings_get_page(node, "/metrics?partitions=0", &page, &node->error));
    (void)fputs(page.text, reading);
    free(page.text);
    /* Test the object store only after the second set of metrics has been read, because the test
     * would distort them. */
    if (node->before && node->store_url[0] && read_json(node, "/debug/store", reading) != PYR_OK) {
        memcpy(node->store_error, node->error.message, sizeof node->store_error);
    }
    return PYR_OK;
}

/* Append the metrics that were saved in the file @path to the stream @reading. */
static void read_file(struct node_readings *node, const char *path, FILE *reading)
{
    char chunk[TEXT_BYTES];
    FILE *file = fopen(path, "re");
    if (!file) {
        err_fill_errno(&node->error, errno, "cannot open '%s'", path);
        return;
    }
    for (size_t bytes = 1; bytes > 0 && ftell(reading) < READING_BYTES_MAX;) {
        bytes = fread(chunk, 1, sizeof chunk, file);
        bytes = fwrite(chunk, 1, bytes, reading);
    }
    (void)fclose(file);
}

/* Return the value of one metric in the text @reading, or 0 if it is absent. @series is the start
 * of the metric's line, in the form "\nname{labels} ". */
static double value_of(const char *reading, const char *series)
{
    const char *line = strstr(reading, series);
    return line ? strtod(line + strlen(series), nullptr) : 0;
}

static double elapsed_seconds(const struct node_readings *node)
{
    double ns = value_of(node->after, "\ntime_ns ") - value_of(node->before, "\ntime_ns ");
    /* Metrics that were read from a file lack `time_ns`, so use the uptime instead. */
    return ns > 0 ? ns / NS_PER_S : value_of(node->after, UPTIME) - value_of(node->before, UPTIME);
}

static double increase_of_series(const struct node_readings *node, const char *series)
{
    return readings_evaluate(node, &(struct rule_operand){.series = series, .is_delta = true});
}

/* Return the cause of any delay on @node between its two readings. */
static enum delay_cause find_delay_cause(const struct node_readings *node)
{
    double shards = readings_evaluate(node, &(struct rule_operand){.series = "shards"});
    bool has_wal_device = value_of(node->after, "\nwal_devices ") > 0;

    return delay_cause_of(&(struct delay_figures){
        .shard_seconds = elapsed_seconds(node) * (shards > 0 ? shards : 1),
        .cpu_wait_seconds = increase_of_series(node, "pyralog_shard_cpu_wait_seconds_total"),
        .major_faults = increase_of_series(node, "pyralog_shard_major_faults_total"),
        .quota_periods = increase_of_series(node, "quota_periods"),
        .quota_periods_throttled = increase_of_series(node, "quota_periods_throttled"),
        .fsync_seconds = increase_of_series(node, "wal_fsync_duration_seconds_sum"),
        .device_seconds = increase_of_series(node, has_wal_device ? "wal_disk_request_seconds"
                                                                  : "disk_request_seconds")});
}

/* Read the current metrics of @node into node->after, and keep the previous ones in node->before.
 * They come from the file @path or, if that is NULL, from the node's HTTP port. */
static void read_node(struct node_readings *node, const char *path)
{
    size_t bytes = 0;
    free(node->before);
    node->before = node->after;
    node->after = nullptr;
    FILE *out = open_memstream(&node->after, &bytes);
    bool is_open = out && fputc('\n', out) != EOF;
    if (is_open && path) {
        read_file(node, path, out);
    } else if (is_open) {
        node->error.code = read_pages(node, out);
    }
    if (is_open && node->before && fflush(out) == 0) {
        (void)fprintf(out, "\ndelay_cause %d\n", (int)find_delay_cause(node));
    }
    if (!out || fclose(out) != 0 || !node->after) {
        err_fill(&node->error, PYR_ERR_NO_MEMORY, "out of memory for the node's metrics");
    }
}

void readings_take(struct readings *readings)
{
    for (uint32_t index = 0; index < readings->count; index++) {
        if (readings->nodes[index].error.code == PYR_OK) {
            read_node(&readings->nodes[index], nullptr);
        }
    }
}

enum pyr_err readings_add_files(struct readings *readings,
                                const char *older,
                                const char *newer,
                                struct pyr_error *reterr)
{
    struct node_readings *node = &readings->nodes[readings->count++];
    const char *const paths[] = {older, newer};

    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        read_node(node, paths[index]);
        if (node->error.code != PYR_OK) {
            *reterr = node->error;
            return reterr->code;
        }
        if (!strstr(node->after, UPTIME)) {
            return err_set(reterr, PYR_ERR_INVALID, "'%s' does not contain Pyralog's metrics",
                           paths[index]);
        }
    }
    double seconds = elapsed_seconds(node);
    if (!(seconds > 0 && seconds < INT32_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' must be saved after '%s', with no restart between them", newer, older);
    }
    readings->seconds = (uint32_t)(seconds + 0.5);
    return PYR_OK;
}

void readings_destroy(struct readings *readings)
{
    for (uint32_t index = 0; readings && index < readings->count; index++) {
        free(readings->nodes[index].before);
        free(readings->nodes[index].after);
        tls_context_release(readings->nodes[index].port.tls);
        secret_erase(readings->nodes[index].port.authorization, HTTP_AUTHORIZATION_BYTES);
    }
    free(readings);
}

/* -- Measured rules -- */

/* Return the value of the first label of @series, or "" if it has none. */
static struct formatted first_label(const char *series)
{
    struct formatted label = {""};
    const char *quote = strchr(series, '"');
    if (quote) {
        (void)snprintf(label.text, sizeof label.text, "%.*s", (int)strcspn(quote + 1, "\""),
                       quote + 1);
    }
    return label;
}

/* Add the values of the metrics that @selector matches to *@total, and return whether any matched.
 * @selector is @bytes long; struct rule_operand describes its syntax. */
static bool add_series(struct outcome *outcome,
                       const struct rule_operand *operand,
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
        bool is_same_name = series[name_bytes] == '{' || series[name_bytes] == ' ';
        if (!is_same_name || !strstr(series, labels)) {
            continue;
        }
        double value = value_of(at, series);
        if (operand->is_delta) {
            value -= value_of(outcome->node->before, series);
        }
        if (!operand->is_top) {
            *total += is_negative ? -value : value;
        } else if (value > *total) {
            *total = value;
            outcome->top_label = first_label(series);
        }
        is_found = true;
    }
    return is_found;
}

/* Compute the value of @operand from a node's metrics. Return NaN if a metric that it names is
 * missing. */
static double evaluate(struct outcome *outcome, const struct rule_operand *operand)
{
    double total = 0;
    for (const char *at = operand->series; *at != '\0'; at += strspn(at, " ")) {
        size_t bytes = strcspn(at, " ");
        if (!add_series(outcome, operand, at, bytes, &total)) {
            return NAN;
        }
        at += bytes;
    }
    return operand->is_rate ? total / elapsed_seconds(outcome->node) : total;
}

double readings_evaluate(const struct node_readings *node, const struct rule_operand *operand)
{
    struct outcome outcome = {.node = node};

    return evaluate(&outcome, operand);
}

static struct formatted format_measure(enum rule_unit unit, double value)
{
    struct formatted result = {"(unknown)"};
    double scaled = (unit == UNIT_TIME ? value * NS_PER_S : value) + 0.5;

    if (!(scaled >= 0 && scaled < (double)INT64_MAX)) {
        return result;
    }
    uint64_t whole = (uint64_t)scaled;
    if (unit == UNIT_PERCENT) {
        (void)snprintf(result.text, sizeof result.text, "%.0f%%", value * 100);
    } else if (unit == UNIT_DECIMAL) {
        (void)snprintf(result.text, sizeof result.text, "%.1f", value);
    } else if (unit == UNIT_TIME) {
        result = value < 60 ? format_duration(whole) : format_span(whole / NS_PER_MS);
    } else {
        result = unit == UNIT_BYTES ? format_bytes(whole) : format_count(whole);
    }
    return result;
}

static void add_advice(struct findings *findings,
                       const struct rule *rule,
                       const struct node_readings *node,
                       const char *const *values)
{
    finding_add(findings, rule, node->id, values)->address = node->port.address;
}

/* Add the advice of @rule to @findings, if the metrics of @node meet all of the rule's
 * conditions. */
static void apply_rule(const struct rule *rule,
                       const struct node_readings *node,
                       struct findings *findings)
{
    struct outcome outcome = {.node = node};
    struct formatted texts[RULE_MEASURES_MAX];
    const char *values[RULE_MEASURES_MAX + 1] = {nullptr};

    for (size_t at = 0; at < RULE_MEASURES_MAX && rule->measures[at].unit != UNIT_NONE; at++) {
        const struct rule_measure *measure = &rule->measures[at];
        double value = evaluate(&outcome, &measure->operands[0]);
        if (measure->operands[1].series) {
            value /= evaluate(&outcome, &measure->operands[1]);
        }
        bool is_condition = isfinite(measure->min) || isfinite(measure->max);
        bool is_out_of_range = !isfinite(value) || value < measure->min || value > measure->max;
        if (is_condition && is_out_of_range) {
            return;
        }
        texts[at] =
            measure->unit == UNIT_LABEL ? outcome.top_label : format_measure(measure->unit, value);
        values[at] = texts[at].text;
    }
    add_advice(findings, rule, node, values);
}

static void compare_stores(struct readings *readings)
{
    const struct node_readings *first = readings->nodes;
    while (first + 1 < readings->nodes + readings->count && !first->store_url[0]) {
        first++;
    }
    for (struct node_readings *node = readings->nodes; node < readings->nodes + readings->count;
         node++) {
        if (!node->store_error[0] && strcmp(node->store_url, first->store_url) != 0) {
            struct strbuf text = strbuf_of(node->store_error, sizeof node->store_error);
            strbuf_format(&text, "storage.remote.url is '%s', but node %" PRId32 " has '%s'.",
                          node->store_url, first->id.value, first->store_url);
        } else if (node->store_id != 0 && first->store_id != 0 &&
                   node->store_id != first->store_id) {
            (void)snprintf(node->store_error, sizeof node->store_error,
                           "The store is not shared: node %" PRId32
                           " sees other objects at the same "
                           "storage.remote.url. All nodes need the same bucket or network mount.",
                           first->id.value);
        }
    }
}

static void apply_to_all_nodes(const struct rule *rule,
                               const struct readings *readings,
                               struct findings *findings)
{
    const struct node_readings *end = readings->nodes + readings->count;

    for (const struct node_readings *node = readings->nodes; node < end; node++) {
        if (rule->measures[0].unit != UNIT_NONE && node->error.code == PYR_OK) {
            apply_rule(rule, node, findings);
        }
    }
}

void readings_advise(struct readings *readings, struct findings *findings)
{
    const struct node_readings *end = readings->nodes + readings->count;

    for (const struct node_readings *node = readings->nodes; node < end; node++) {
        if (node->error.code != PYR_OK) {
            add_advice(findings, &diagnosis_rules[RULE_PAGES_UNREADABLE], node,
                       FINDING_VALUES(node->error.message));
        }
    }
    compare_stores(readings);
    for (const struct node_readings *node = readings->nodes; node < end; node++) {
        if (node->error.code == PYR_OK && node->store_error[0]) {
            add_advice(findings, &diagnosis_rules[RULE_STORE_UNUSABLE], node,
                       FINDING_VALUES(node->store_error));
        }
    }
    for (const struct rule *rule = diagnosis_rules; rule->kind; rule++) {
        apply_to_all_nodes(rule, readings, findings);
    }
}
