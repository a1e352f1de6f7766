/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog slow`: merges the slow logs of all nodes (trace/slow_log.h) and their slow SQL
 * statements, and prints them.
 */
#include <cjson/cJSON.h>
#include <stdlib.h>

#include "admin/format.h"
#include "base/json.h"
#include "cli/commands.h"
#include "client/admin/slow_queries.h"
#include "client/http_auth.h"

enum { TOP_MAX = 10 };

struct slow_options {
    int64_t count;
    bool is_sql_only;
    const char *http_address;
};

static uint64_t number_of(const cJSON *row, const char *name)
{
    double value = cJSON_GetNumberValue(cJSON_GetObjectItem(row, name));
    return value >= 0 && value < (double)INT64_MAX ? (uint64_t)value : 0;
}

static const char *text_of(const cJSON *row, const char *name)
{
    const char *value = cJSON_GetStringValue(cJSON_GetObjectItem(row, name));
    return value ? value : "";
}

/* Move the rows of the list @name of @page into @list, which keeps the @count_max rows that have
 * the largest @key, in descending order. */
static void merge(cJSON *list, cJSON *page, const char *name, const char *key, int count_max)
{
    cJSON *rows = cJSON_GetObjectItem(page, name);

    for (cJSON *row; (row = cJSON_DetachItemFromArray(rows, 0)) != nullptr;) {
        int at = 0;
        for (cJSON *other = list->child; other; other = other->next) {
            at += number_of(other, key) >= number_of(row, key);
        }
        (void)cJSON_AddNumberToObject(row, "node", (double)number_of(page, "node"));
        (void)cJSON_InsertItemInArray(list, at, row);
        cJSON_DeleteItemFromArray(list, count_max);
    }
}

/* Return the slow log of @node, or NULL after printing a warning. */
static cJSON *fetch_page(const struct view_node *node, const struct cli_session *session)
{
    const char *given = ((const struct slow_options *)session->options)->http_address;
    const struct http_port port =
        http_port_of(session->client, given ? given : node->status.http_address);
    struct pyr_error error = {.message = "the response is not a slow log"};
    struct http_page body;
    cJSON *page = nullptr;

    if (node->is_up &&
        http_port_get(&port, "/debug/slow", client_wait_ms(session->client, session->timeout_ms),
                      &body, &error) == PYR_OK) {
        page = cJSON_Parse(body.text);
        free(body.text);
    }
    if (!page) {
        (void)fprintf(stderr, "pyralog: slow: cannot read the slow log of node %d: %s\n",
                      node->row->node.value, node->is_up ? error.message : node->trouble);
    }
    return page;
}

/* Print the columns that both tables end with, and then each stage that took at least 1% of
 * @total_ns. */
static void print_stages(const cJSON *row, uint64_t total_ns)
{
    const cJSON *stages = cJSON_GetObjectItem(row, "stages");
    const char *separator = "\n    ";

    (void)printf("  %4d  %-14s %-16s %9s  %s", (int)number_of(row, "node"),
                 text_of(row, "operation"), text_of(row, "partition"),
                 format_duration(total_ns).text, text_of(row, "slowest_stage"));
    if (number_of(row, "slowest_follower") > 0) {
        (void)printf(" (node %d)", (int)number_of(row, "slowest_follower"));
    }
    for (const cJSON *stage = stages ? stages->child : nullptr; stage; stage = stage->next) {
        uint64_t stage_ns = number_of(stages, stage->string);
        if (stage_ns > total_ns / 100) {
            (void)printf("%s%s %s", separator, stage->string, format_duration(stage_ns).text);
            separator = ", ";
        }
    }
    (void)putchar('\n');
}

static void print_request(const cJSON *row)
{
    const cJSON *follower = nullptr;

    (void)printf("%s", format_time((int64_t)number_of(row, "time_ms")).text);
    print_stages(row, number_of(row, "duration_ns"));
    cJSON_ArrayForEach(follower, cJSON_GetObjectItem(row, "followers"))
    {
        uint64_t ack_ns = number_of(follower, "duration_ns");
        uint64_t write_ns = number_of(follower, "wal_write_ns");
        uint64_t fsync_ns = number_of(follower, "fsync_ns");
        (void)printf("    follower %d: ", (int)number_of(follower, "node"));
        if (cJSON_IsTrue(cJSON_GetObjectItem(follower, "has_acked"))) {
            (void)printf("%s (network %s, wal_write %s, fsync %s)\n", format_duration(ack_ns).text,
                         format_duration(ack_ns - write_ns - fsync_ns).text,
                         format_duration(write_ns).text, format_duration(fsync_ns).text);
        } else {
            (void)printf("no ack yet\n");
        }
    }
    (void)printf("    client %s, %s%s%s%s%s\n", text_of(row, "client"),
                 format_bytes(number_of(row, "bytes")).text,
                 text_of(row, "trace_id")[0] ? ", trace " : "", text_of(row, "trace_id"),
                 text_of(row, "error")[0] ? ", failed: " : "", PRINTABLE(text_of(row, "error")));
    /* The label, such as the text of a query, comes from a client and may have control bytes. */
    if (text_of(row, "label")[0]) {
        (void)printf("    label ");
        json_put_text(&(struct json){.file = stdout}, nullptr, text_of(row, "label"));
        (void)putchar('\n');
    }
}

static void print_tables(const cJSON *latest, const cJSON *top)
{
    static const char columns[] = "NODE  OPERATION      PARTITION         DURATION  SLOWEST STAGE";

    if (!top->child) {
        (void)printf("No slow requests. The threshold is set by tracing.slow_request_ms.\n");
        return;
    }
    (void)printf("Latest slow requests:\n%-24s  %s\n", "TIME", columns);
    for (const cJSON *row = latest->child; row; row = row->next) {
        print_request(row);
    }
    (void)printf("\nTop ten by total time:\n%-12s %11s  %s\n", "REQUESTS", "LONGEST", columns);
    for (const cJSON *row = top->child; row; row = row->next) {
        (void)printf("%-12s %11s", format_count(number_of(row, "count")).text,
                     format_duration(number_of(row, "max_ns")).text);
        print_stages(row, number_of(row, "total_ns"));
    }
}

static void print_query(size_t rank, struct pyr_sql_profile *query)
{
    (void)printf("%s%zu. %s\n", rank > 1 ? "\n" : "", rank, PRINTABLE(query->statement));
    (void)printf("   time    %s in total (planning %s, execution %s); longest run %s\n",
                 format_duration(query->planning_ns + query->execution_ns).text,
                 format_duration(query->planning_ns).text,
                 format_duration(query->execution_ns).text, format_duration(query->max_ns).text);
    (void)printf("   runs    %s (%s failed or canceled), last at %s%s%s\n",
                 format_count(query->runs).text, format_count(query->failures).text,
                 format_time(query->last_ms).text, query->user[0] ? " by " : "",
                 PRINTABLE(query->user));
    (void)printf("   rows    %s read, %s returned\n", format_count(query->rows_read).text,
                 format_count(query->rows_returned).text);
    for (char *rest = query->plan; rest && rest[0];) {
        const char *line = strsep(&rest, "\n");
        (void)printf("   %-8s%s\n", line == query->plan ? "plan" : "", PRINTABLE(line));
    }
    if (query->advice[0]) {
        (void)printf("   advice  an index would read fewer rows: %s\n", query->advice);
    }
}

static void print_queries(struct pyr_sql_top *top)
{
    for (size_t index = 0; index < top->count; index++) {
        print_query(index + 1, &top->queries[index]);
    }
    if (top->nodes_missing > 0) {
        (void)printf("\n%s did not respond, so queries may be missing.\n",
                     plural(top->nodes_missing, "node").text);
    }
}

/* Merge the slow logs of all nodes into the lists @latest and @top. */
static enum pyr_err read_requests(struct cli_session *session,
                                  cJSON *latest,
                                  cJSON *top,
                                  struct pyr_error *reterr)
{
    const struct slow_options *options = session->options;
    bool has_page = false;

    TRY(cli_open_view(session, nullptr, reterr));
    if (options->http_address && session->view->response->node_count > 1) {
        return err_set(reterr, PYR_ERR_INVALID, "--http works only for a cluster of one node");
    }
    for (uint32_t index = 0; latest && top && index < session->view->response->node_count;
         index++) {
        cJSON *page = fetch_page(&session->view->nodes[index], session);
        merge(latest, page, "latest", "time_ms", (int)options->count);
        merge(top, page, "top", "total_ns", TOP_MAX);
        has_page = has_page || page;
        cJSON_Delete(page);
    }
    return has_page ? PYR_OK
                    : err_set(reterr, PYR_ERR_IO,
                              "no slow log could be read; if the HTTP port is mapped, give its "
                              "address with --http");
}

/* Write the lists of @requests, and @queries, into the open object of @json. */
static void put_all(struct json *json, const cJSON *requests, const struct pyr_sql_top *queries)
{
    for (const cJSON *list = requests->child; list; list = list->next) {
        format_json_tree(json, list);
    }
    json_put_uint(json, "nodes_missing", queries->nodes_missing);
    json_begin_array(json, "queries");
    for (size_t index = 0; index < queries->count; index++) {
        query_put_json(json, nullptr, &queries->queries[index]);
    }
    json_end(json);
}

/* Read and print the slow log. @requests and @queries are empty. */
static enum pyr_err show_slow_log(struct cli_session *session,
                                  cJSON *requests,
                                  struct pyr_sql_top *queries,
                                  struct pyr_error *reterr)
{
    bool has_requests = !((const struct slow_options *)session->options)->is_sql_only;
    cJSON *latest = has_requests ? cJSON_AddArrayToObject(requests, "latest") : nullptr;
    cJSON *top = has_requests ? cJSON_AddArrayToObject(requests, "top") : nullptr;

    TRY(has_requests ? read_requests(session, latest, top, reterr) : cli_connect(session, reterr));
    TRY(pyr_sql_cluster_top(session->api, queries, reterr));
    if (session->is_json) {
        put_all(cli_json(session), requests, queries);
        return PYR_OK;
    }
    if (has_requests) {
        print_tables(latest, top);
        (void)fputs(queries->count > 0 ? "\nSlow SQL statements, by total time:\n" : "", stdout);
    } else if (queries->count == 0) {
        (void)fputs("No slow queries since the nodes started.\n", stdout);
    }
    print_queries(queries);
    return PYR_OK;
}

static enum pyr_err slow_run(struct cli_session *session, struct pyr_error *reterr)
{
    cJSON *requests = cJSON_CreateObject();
    struct pyr_sql_top *queries = malloc(sizeof *queries);
    enum pyr_err err = requests && queries
                           ? show_slow_log(session, requests, queries, reterr)
                           : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the slow log");

    free(queries);
    cJSON_Delete(requests);
    return err;
}

#define FIELD(name) .field = offsetof(struct slow_options, name)

static const struct args_option slow_table[] = {
    {"count", "N", "10", "how many of the latest slow requests to show", ARGS_NUMBER, FIELD(count),
     .short_name = 'c', .range = {1, 1000}},
    {"sql", nullptr, nullptr,
     "show only SQL statements; a user who may not describe the cluster sees only its own",
     ARGS_FLAG, FIELD(is_sql_only)},
    {"http", "ADDRESS", nullptr, "the HTTP address of a single node, if it is behind a mapped port",
     ARGS_TEXT, FIELD(http_address)},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command slow_command = {
    .words = "pyralog slow",
    .summary = "show slow requests and SQL, and where their time went",
    .usage = LINES("pyralog slow [options]"),
    .about = LINES("Shows the latest requests that took at least tracing.slow_request_ms on any",
                   "node, with the time of each stage and of each follower. Then lists the ten",
                   "operations and partitions that have spent the most time in slow requests.",
                   "Also shows the ten SQL statements with the highest total time, and",
                   "suggests indexes for them."),
    OPTIONS(slow_table, struct slow_options),
    .examples = LINES("pyralog slow", "pyralog slow --sql", "pyralog slow --count=100 --json"),
    .run = slow_run,
};

#undef FIELD
