/* SPDX-License-Identifier: Apache-2.0 */
#include "server/pages.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "admin/json.h"
#include "config/value.h"
#include "console/assets.h"
#include "server/host_facts.h"
#include "server/memory_plan.h"
#include "server/profiler.h"

/* Lock @pages, and read the node's current state. */
static void pages_lock(struct pages *pages, struct server_info *ret_info)
{
    *ret_info = (struct server_info){.node = 0};
    pages->get_info(pages->ctx, ret_info);
    (void)pthread_mutex_lock(&pages->lock);
    endpoint_snapshot(pages->stats, &pages->snapshot);
}

/* Serve /status or /metrics. */
static enum pyr_err get_statistics(struct http_request *request, struct pyr_error *reterr)
{
    struct pages *pages = request->ctx;
    struct server_info info;
    pages_lock(pages, &info);
    char *buffer = malloc(HTTP_PAGES_BYTES_MAX); /* Only the part that is used becomes resident. */
    enum pyr_err err = buffer ? PYR_OK : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory");
    if (buffer) {
        struct strbuf text = strbuf_of(buffer, HTTP_PAGES_BYTES_MAX);
        if (strcmp(request->path, "/status") == 0) {
            endpoint_put_status(&pages->snapshot, &info, &text);
        } else {
            endpoint_put_metrics(&pages->snapshot, &info, &text);
        }
        (void)fwrite(text.data, 1, text.count, request->out);
    }
    free(buffer);
    (void)pthread_mutex_unlock(&pages->lock);
    return err;
}

/* Respond "ok", or 503 with @problem if it is not NULL. */
static enum pyr_err respond_probe(struct http_request *request, const char *problem)
{
    request->status = problem ? 503 : 200;
    (void)fprintf(request->out, "%s\n", problem ? problem : "ok");
    return PYR_OK;
}

static enum pyr_err get_health(struct http_request *request, struct pyr_error *reterr)
{
    const struct pages *pages = request->ctx;
    (void)reterr;
    return respond_probe(request, pages->health(pages->ctx));
}

static enum pyr_err get_ready(struct http_request *request, struct pyr_error *reterr)
{
    struct pages *pages = request->ctx;
    struct server_info info;
    (void)reterr;
    pages_lock(pages, &info);
    enum pyr_err err = respond_probe(request, endpoint_unready_reason(&pages->snapshot, &info));
    (void)pthread_mutex_unlock(&pages->lock);
    return err;
}

/* Serve the effective configuration, with sizes and durations as plain numbers. */
static enum pyr_err get_config(struct http_request *request, struct pyr_error *reterr)
{
    const struct pages *pages = request->ctx;
    const struct config_table *table = config_table();
    (void)reterr;
    for (size_t index = 0; index < table->count; index++) {
        char buffer[CONFIG_NODES_MAX * (CONFIG_TEXT_BYTES_MAX + 64)];
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        struct config_key key = table->keys[index];
        bool has_unit = key.type == CONFIG_TYPE_BYTES || key.type == CONFIG_TYPE_MILLISECONDS;
        key.type = has_unit ? CONFIG_TYPE_NUMBER : key.type;
        config_put_value(&key, pages->config, &text);
        /* The user and the query of a URL may hold credentials. */
        bool is_hidden = text.is_truncated || (strstr(buffer, "://") && strpbrk(buffer, "@?"));
        (void)fprintf(request->out, "%s\"%s\":%s", index > 0 ? ",\n" : "{", key.path,
                      is_hidden ? "\"(hidden)\"" : buffer);
    }
    (void)fputs("}\n", request->out);
    return PYR_OK;
}

static enum pyr_err get_host(struct http_request *request, struct pyr_error *reterr)
{
    const struct pages *pages = request->ctx;
    uint32_t shards = (uint32_t)stats_slot_count(pages->stats);
    struct utsname system = {.release = ""};
    (void)reterr;
    (void)uname(&system);
    (void)fprintf(request->out,
                  "{\"time_ns\":%" PRIu64 ",\"recovery_seconds\":%.3f,\"shards\":%" PRIu32
                  ",\"cores\":%" PRIu32 ",\"machine_cores\":%ld,\"files_max\":%" PRIu64
                  ",\"memory_limit_bytes\":%" PRIu64 ",\"memory_planned_bytes\":%" PRIu64,
                  io_now_mono_ns(pages->io), (double)pages->recovery_ns / 1e9, shards,
                  pages->host.cores, sysconf(_SC_NPROCESSORS_ONLN), pages->host.files_max,
                  pages->host.memory_bytes, memory_plan(pages->config, shards).total);
    json_field_to(request->out, true, "kernel", system.release);
    json_field_to(request->out, true, "io_backend", io_describe(pages->io));
    host_put_facts("", request->out);
    (void)fputs("}\n", request->out);
    return PYR_OK;
}

const struct http_route pages_routes[] = {
    {"GET", "/", HTTP_TEXT, console_serve, HTTP_ROUTE_NORMAL},
    {"GET", "/console/{file}", HTTP_TEXT, console_serve, HTTP_ROUTE_NORMAL},
    {"GET", "/status", HTTP_JSON, get_statistics, HTTP_ROUTE_NORMAL},
    {"GET", "/metrics", "text/plain; version=0.0.4", get_statistics, HTTP_ROUTE_PROBE},
    {"GET", "/health", HTTP_TEXT, get_health, HTTP_ROUTE_PROBE},
    {"GET", "/ready", HTTP_TEXT, get_ready, HTTP_ROUTE_PROBE},
    {"GET", "/debug/config", HTTP_JSON, get_config, HTTP_ROUTE_NORMAL},
    {"GET", "/debug/host", HTTP_JSON, get_host, HTTP_ROUTE_NORMAL},
    {"GET", "/debug/pprof/", "text/html; charset=utf-8", profiler_get_index, HTTP_ROUTE_NORMAL},
    {"GET", "/debug/pprof/profile", HTTP_TEXT, profiler_get_cpu, HTTP_ROUTE_LONG},
    {"GET", "/debug/pprof/heap", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/pprof/mutex", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/memory", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/locks", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/io", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {"GET", "/debug/cache", HTTP_JSON, profiler_get_resources, HTTP_ROUTE_LONG},
    {.pattern = NULL},
};
