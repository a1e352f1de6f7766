/* SPDX-License-Identifier: Apache-2.0 */
#include "server/http/pages.h"

#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/json.h"
#include "base/time_units.h"
#include "config/value.h"
#include "console/assets.h"
#include "io/system.h"
#include "objstore/objstore.h"
#include "server/http/profiler.h"
#include "server/process/host_facts.h"
#include "server/process/memory_plan.h"
#include "tier/host/owner.h"
#include "tier/index.h"

/* Lock @pages, and complete @report with the node's current state. */
static void pages_lock(struct pages *pages, struct stats_report *report)
{
    struct stats_node *node = &report->node;
    node->is_healthy = !pages->health(pages->ctx);
    (void)pthread_mutex_lock(&pages->lock);
    pages->get_info(pages->ctx, node);
    report->io = pages->io;
    report->shards = pages->snapshots;
    report->shard_count = stats_slot_count(pages->stats);
    for (size_t index = 0; index < report->shard_count; index++) {
        pages->snapshots[index] = stats_read(pages->stats, index);
    }
    const struct stats_counters *first = pages->snapshots[0].counters;
    if (node->unready_reason[0] == '\0') {
        node->unready_reason =
            first->time_ns > 0 ? first->cluster.unready_reason : "the node is starting";
    }
    for (size_t index = 0; index < report->shard_count; index++) {
        if (node->unready_reason[0] == '\0' &&
            pages->snapshots[index].counters->replicas_loading > 0) {
            node->unready_reason = "the node is loading its replicas";
        }
    }
    node->is_ready = node->unready_reason[0] == '\0';
}

/* Serve /status or /metrics. */
static enum pyr_err get_statistics(struct http_request *request, struct pyr_error *reterr)
{
    struct pages *pages = request->ctx;
    bool is_status = strcmp(request->path, "/status") == 0;
    int64_t partitions = is_status ? INT32_MAX : STATS_LISTED_PARTITIONS_MAX;
    TRY(http_query_int(request, "partitions", 0, INT32_MAX, &partitions, reterr));
    struct stats_report report = {.node.process = process_read_usage(pages->data_dir),
                                  .partitions_max = (size_t)partitions};
    pages_lock(pages, &report);
    enum pyr_err err =
        (is_status ? stats_write_status : stats_write_metrics)(&report, request->out, reterr);
    (void)pthread_mutex_unlock(&pages->lock);
    return err;
}

static enum pyr_err get_history(struct http_request *request, struct pyr_error *reterr)
{
    struct pages *pages = request->ctx;
    int64_t since_ms = 0;
    TRY(http_query_int(request, "since_ms", 0, INT64_MAX, &since_ms, reterr));
    struct stats_report report = {.node.process = process_read_usage(pages->data_dir)};
    pages_lock(pages, &report);
    struct json json = json_start(request->out);
    json_put_uint(&json, "node", report.node.node);
    json_put_uint(&json, "pid", report.node.process.pid);
    json_put_uint(&json, "step_ms", HISTORY_STEP_MS);
    history_write(pages->history, since_ms, &json, "samples");
    (void)pthread_mutex_unlock(&pages->lock);
    json_finish(&json);
    return PYR_OK;
}

/* Add a sample whenever the wall clock reaches a multiple of the step. */
static void *sample_history(void *ctx)
{
    struct pages *pages = ctx;
    for (;;) {
        int64_t wait_ms = HISTORY_STEP_MS - io_now_wall_ms(pages->io) % HISTORY_STEP_MS;
        uint64_t until_ns = io_now_mono_ns(pages->io) + (uint64_t)wait_ms * NS_PER_MS;
        const struct timespec until = {(time_t)(until_ns / NS_PER_S), (long)(until_ns % NS_PER_S)};
        if (sem_clockwait(&pages->sampler_stop, CLOCK_MONOTONIC, &until) == 0) {
            return nullptr;
        }
        struct stats_report report = {.node.process = process_read_usage(pages->data_dir)};
        pages_lock(pages, &report);
        history_add(pages->history, &report);
        (void)pthread_mutex_unlock(&pages->lock);
    }
}

enum pyr_err pages_start_history(struct pages *pages, struct pyr_error *reterr)
{
    pages->history = io_alloc(pages->io, sizeof *pages->history, alignof(struct history));
    if (!pages->history) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the history of the metrics");
    }
    (void)sem_init(&pages->sampler_stop, 0, 0);
    int error = kernel_thread_start(&pages->sampler, "pyr-history", sample_history, pages);
    if (error != 0) {
        io_free(pages->io, pages->history);
        pages->history = nullptr;
        return err_set_errno(reterr, error, "cannot start the thread that samples the metrics");
    }
    return PYR_OK;
}

void pages_stop_history(struct pages *pages)
{
    if (pages->history) {
        (void)sem_post(&pages->sampler_stop);
        (void)pthread_join(pages->sampler, nullptr);
        (void)sem_destroy(&pages->sampler_stop);
        io_free(pages->io, pages->history);
    }
}

/* Respond "ok", or 503 with @problem if it is not NULL. */
static enum pyr_err respond_probe(struct http_request *request, const char *problem)
{
    request->status = problem ? 503 : 200;
    (void)fprintf(request->out, "%s\n", problem ? problem : "ok");
    return PYR_OK;
}

static enum pyr_err get_health(struct http_request *request, struct pyr_error *)
{
    const struct pages *pages = request->ctx;
    return respond_probe(request, pages->health(pages->ctx));
}

static enum pyr_err get_ready(struct http_request *request, struct pyr_error *)
{
    struct pages *pages = request->ctx;
    struct stats_report report = {0};
    pages_lock(pages, &report);
    enum pyr_err err =
        respond_probe(request, report.node.is_ready ? nullptr : report.node.unready_reason);
    (void)pthread_mutex_unlock(&pages->lock);
    return err;
}

/* Serve the effective configuration, with sizes and durations as plain numbers. */
static enum pyr_err get_config(struct http_request *request, struct pyr_error *)
{
    const struct pages *pages = request->ctx;
    const struct config_table *table = config_table();
    /* The longest value is the node list, or a text in which each byte is escaped as six. */
    struct json json = json_start(request->out);
    json.indented_levels = 1;
    for (size_t index = 0; index < table->count; index++) {
        struct config_key key = table->keys[index];
        bool has_unit = key.type == CONFIG_TYPE_BYTES || key.type == CONFIG_TYPE_MILLISECONDS;
        key.type = has_unit ? CONFIG_TYPE_NUMBER : key.type;
        const char *text =
            key.type == CONFIG_TYPE_TEXT ? (const char *)pages->config + key.offset : "";
        /* The user and the query of a URL may hold credentials. */
        if (strstr(text, "://") && strpbrk(text, "@?")) {
            json_put_text(&json, key.path, "(hidden)");
        } else {
            config_put_json(&key, pages->config, &json, key.path);
        }
    }
    json_finish(&json);
    return PYR_OK;
}

static enum pyr_err get_host(struct http_request *request, struct pyr_error *)
{
    const struct pages *pages = request->ctx;
    uint32_t shards = (uint32_t)stats_slot_count(pages->stats);
    const struct memory_plan plan = memory_plan(pages->config, &pages->host);
    struct utsname system = {.release = ""};
    (void)uname(&system);
    struct json json = json_start(request->out);
    json_put_uint(&json, "time_ns", io_now_mono_ns(pages->io));
    json_put_double(&json, "recovery_seconds", (double)pages->recovery_ns / NS_PER_S, 3);
    json_put_uint(&json, "shards", shards);
    json_put_uint(&json, "cores", pages->host.cores);
    json_put_int(&json, "machine_cores", sysconf(_SC_NPROCESSORS_ONLN));
    json_put_uint(&json, "files_max", pages->host.files_max);
    json_put_uint(&json, "memory_limit_bytes", pages->host.memory_bytes);
    json_put_uint(&json, "cache_bytes", plan.cache_bytes);
    json_put_text(&json, "kernel", system.release);
    json_put_text(&json, "io_backend", io_describe(pages->io));
    host_put_facts("", pages->data_dir, pages->wal_dir, &json);
    json_finish(&json);
    return PYR_OK;
}

/* Fail if the cluster has tiered data, but no cluster has ever claimed @store. */
static enum pyr_err check_store_owner(struct object_store *store, struct pyr_error *reterr)
{
    uint8_t key[OBJECT_KEY_BYTES];
    struct object_request request = {.verb = OBJECT_LIST,
                                     .key = "owner/",
                                     .data = {key, sizeof key}};
    if (!store->expects_owner) {
        return PYR_OK;
    }
    TRY(object_store_call(store, &request, reterr));
    /* Claims sort before the keys of the nodes. */
    return request.count > 0 && tier_owner_generation((const char *)key) > 0
               ? PYR_OK
               : err_set(reterr, PYR_ERR_FOREIGN, TIER_WRONG_STORE, store->url);
}

/* Read the store's random id, which the first caller creates. A diagnosis compares these ids. */
static enum pyr_err read_store_id(const struct pages *pages,
                                  struct bytes_mut id,
                                  struct pyr_error *reterr)
{
    struct object_request request = {.verb = OBJECT_PUT,
                                     .key = "probe/id",
                                     .data = id,
                                     .is_exclusive = true};
    TRY(check_store_owner(pages->store, reterr));
    TRY(object_store_probe(pages->store, reterr));
    enum pyr_err err = object_store_call(pages->store, &request, reterr);
    request.verb = OBJECT_GET;
    return err == PYR_ERR_EXISTS ? object_store_call(pages->store, &request, reterr) : err;
}

static enum pyr_err get_store(struct http_request *request, struct pyr_error *)
{
    const struct pages *pages = request->ctx;
    struct pyr_error error;
    uint8_t id[sizeof(uint32_t)];
    put_le32(id, (uint32_t)io_random_seed(pages->io));
    bool has_failed =
        pages->store && read_store_id(pages, (struct bytes_mut){id, sizeof id}, &error) != PYR_OK;
    struct json json = json_start(request->out);
    json_put_text(&json, "store_error", has_failed ? error.message : nullptr);
    json_put_known(&json, "store_id", pages->store && !has_failed, get_le32(id) / 2);
    json_finish(&json);
    return PYR_OK;
}

const struct http_route pages_routes[] = {
    {"GET", "/", HTTP_TEXT, console_serve, HTTP_ROUTE_STATIC},
    {"GET", "/console/{file}", HTTP_TEXT, console_serve, HTTP_ROUTE_STATIC},
    {"GET", "/status", HTTP_JSON, get_statistics, HTTP_ROUTE_NORMAL},
    {"GET", "/metrics", "text/plain; version=0.0.4", get_statistics, HTTP_ROUTE_SCRAPE},
    {"GET", "/history", HTTP_JSON, get_history, HTTP_ROUTE_NORMAL},
    {"GET", "/health", HTTP_TEXT, get_health, HTTP_ROUTE_PROBE},
    {"GET", "/ready", HTTP_TEXT, get_ready, HTTP_ROUTE_PROBE},
    {"GET", "/debug/config", HTTP_JSON, get_config, HTTP_ROUTE_NORMAL},
    {"GET", "/debug/host", HTTP_JSON, get_host, HTTP_ROUTE_NORMAL},
    {"GET", "/debug/store", HTTP_JSON, get_store, HTTP_ROUTE_LONG},
    {"GET", "/debug/pprof/", "text/html; charset=utf-8", profiler_get_index, HTTP_ROUTE_NORMAL},
    {"GET", "/debug/pprof/profile", HTTP_TEXT, profiler_get_cpu, HTTP_ROUTE_LONG},
    {"GET", "/debug/pprof/heap", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/pprof/mutex", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/memory", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/locks", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/io", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/cache", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {.pattern = nullptr},
};
