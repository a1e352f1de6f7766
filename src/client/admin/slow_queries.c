/* SPDX-License-Identifier: Apache-2.0 */
#include "client/admin/slow_queries.h"

#include "client/internal.h"
#include "io/io.h"

enum { REPORT_MS = 1000, READ_MS = 2000 };

void client_report_query(struct pyr_client *client, const struct pyr_sql_profile *profile)
{
    struct wire_query_profile row = query_to_wire(profile);
    struct wire_message report = {.kind = WIRE_QUERY_LOG,
                                  .as.query_log = {.reports = &row, .report_count = 1}};

    if (api_check_fork(client, nullptr) == PYR_OK) {
        struct client_call call = {.target = CLIENT_ANY,
                                   .deadline_ns = client_deadline_ns(client->client, REPORT_MS)};
        IGNORE_ERROR(client_call_sync(client->client, &call, &report, nullptr, nullptr),
                     "the report is only for the slow log");
        client_call_release(client->client, &call);
    }
}

uint64_t client_logins_ns(struct pyr_client *client)
{
    return client ? client->client->logins_ns : 0;
}

static enum pyr_err read_node(struct client *client,
                              int32_t node,
                              struct query_log *log,
                              struct pyr_error *reterr)
{
    const struct client_route route = {.node = {node}, .timeout_ms = READ_MS};
    struct wire_message message = {.kind = WIRE_QUERY_LOG, .as.query_log = {.report_count = 0}};
    struct client_call call;

    enum pyr_err err = client_run(client, &route, &message, &call, reterr);
    const struct wire_query_log_response *response = &call.response.as.query_log_response;
    for (uint32_t index = 0; err == PYR_OK && index < response->profile_count; index++) {
        struct pyr_sql_profile profile;
        query_from_wire(&response->profiles[index], &profile);
        query_log_add(log, &profile);
    }
    client_call_release(client, &call);
    return err;
}

enum pyr_err pyr_sql_cluster_top(struct pyr_client *client,
                                 struct pyr_sql_top *ret_top,
                                 struct pyr_error *reterr)
{
    struct pyr_cluster *cluster = nullptr;
    enum pyr_err err = PYR_OK;
    size_t missing = 0;

    TRY(pyr_cluster_read(client, nullptr, &cluster, reterr));
    struct query_log *log = io_alloc(client->io, sizeof *log, alignof(struct query_log));
    if (!log) {
        pyr_cluster_free(cluster);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the slow queries");
    }
    for (size_t index = 0; index < cluster->node_count && err == PYR_OK; index++) {
        err = read_node(client->client, cluster->nodes[index].id, log, reterr);
        if (err != PYR_OK) {
            missing++;
        }
        if (missing < cluster->node_count) {
            err = PYR_OK; /* Fail only if every node has failed. */
        }
    }
    if (err == PYR_OK) {
        query_log_top(log, ret_top);
        ret_top->nodes_missing = missing;
    }
    io_free(client->io, log);
    pyr_cluster_free(cluster);
    return err;
}

void query_put_json(struct json *json, const char *name, const struct pyr_sql_profile *profile)
{
    json_begin_object(json, name);
    json_put_text(json, "statement", profile->statement);
    json_put_text(json, "plan", profile->plan);
    json_put_text(json, "advice", profile->advice);
    json_put_text(json, "user", profile->user);
    json_put_uint(json, "runs", profile->runs);
    json_put_uint(json, "failures", profile->failures);
    json_put_uint(json, "planning_ns", profile->planning_ns);
    json_put_uint(json, "execution_ns", profile->execution_ns);
    json_put_uint(json, "max_ns", profile->max_ns);
    json_put_uint(json, "rows_read", profile->rows_read);
    json_put_uint(json, "rows_returned", profile->rows_returned);
    json_put_int(json, "last_ms", profile->last_ms);
    json_end(json);
}

void query_print_top(FILE *out, const struct pyr_sql_top *top)
{
    struct json json = json_start(out);

    json_put_uint(&json, "nodes_missing", top->nodes_missing);
    json_begin_array(&json, "queries");
    for (size_t index = 0; index < top->count; index++) {
        query_put_json(&json, nullptr, &top->queries[index]);
    }
    json_finish(&json);
}
