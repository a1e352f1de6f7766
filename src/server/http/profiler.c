/* SPDX-License-Identifier: Apache-2.0 */
#include "server/http/profiler.h"

#include "config/keys.h"
#include "profile/resources.h"
#include "server/http/pages.h"
#include "transport/http_client.h"

/* Also the longest that an unresponsive collector delays a shutdown, for each of two uploads. */
#define UPLOAD_TIMEOUT_MS 2000

static const struct {
    const char *name;
    const char *content_type;
} formats[] = {[PYR_PROFILE_PPROF] = {"pprof", "application/octet-stream"},
               [PYR_PROFILE_SVG] = {"svg", "image/svg+xml"},
               [PYR_PROFILE_COLLAPSED] = {"collapsed", HTTP_TEXT},
               [PYR_PROFILE_TEXT] = {"text", HTTP_TEXT},
               [PYR_PROFILE_JSON] = {"json", HTTP_JSON},
               [PYR_PROFILE_DOT] = {"dot", HTTP_TEXT},
               [PYR_PROFILE_CSV] = {"csv", "text/csv"}};

static void log_failure(const struct profiler *profiler, const struct pyr_error *error)
{
    LOG(profiler->logger, LOGGER_WARNING, "profiling_failed",
        LOGGER_STRING("reason", error->message));
}

static void on_export(void *ctx, const void *data, size_t bytes, const struct pyr_error *save_error)
{
    const struct profiler *profiler = ctx;
    const char *base = profiler->config->profile_url;
    if (save_error) {
        log_failure(profiler, save_error);
    }
    if (!data || !base[0]) {
        return;
    }
    char url[CONFIG_TEXT_BYTES_MAX + 32];
    (void)snprintf(url, sizeof url, "%s%cnode=%d", base, strchr(base, '?') ? '&' : '?',
                   (int)profiler->config->node_id);
    struct pyr_error error;
    struct http_call call = {.url = url,
                             .content_type = formats[PYR_PROFILE_PPROF].content_type,
                             .body = {data, bytes},
                             .timeout_ms = UPLOAD_TIMEOUT_MS};
    enum pyr_err err = http_call(&call, &error);
    if (err == PYR_OK && call.status / 100 != 2) {
        err = err_set(&error, PYR_ERR_IO, "the response has HTTP status %u", call.status);
    }
    if (err != PYR_OK) {
        err_wrap(&error, "upload a profile to profiling.url");
        log_failure(profiler, &error);
    }
}

void profiler_start(struct profiler *profiler)
{
    const struct config_node *config = profiler->config;
    char name[32];
    (void)snprintf(name, sizeof name, "cpu-node%d", (int)config->node_id);
    const struct pyr_profile_options options = {
        .hz = (uint32_t)config->profile_hz,
        .interval_ms = (uint64_t)config->profile_interval_ms,
        .directory = config->profile_directory,
        .name = name,
        .retention_ms =
            config->profile_retention_ms > 0 ? (uint64_t)config->profile_retention_ms : PYR_FOREVER,
        .overhead_max_ppm = config->profile_overhead_max_ppm > 0
                                ? (int32_t)config->profile_overhead_max_ppm
                                : PYR_OFF,
        .on_export = on_export,
        .ctx = profiler};
    struct pyr_error error;
    if ((config->profile_directory[0] || config->profile_url[0]) &&
        pyr_profile_start(&options, &profiler->continuous, &error) != PYR_OK) {
        log_failure(profiler, &error);
    }
}

enum pyr_err profiler_get_index(struct http_request *request, struct pyr_error *)
{
    static const char *const pages[][2] = {
        {"profile", "CPU time in the next 10 seconds; also takes seconds= and hz="},
        {"heap", "memory in use, by the stack that allocated it"},
        {"mutex", "time spent waiting for locks since startup, by stack"},
    };
    (void)fputs("<!doctype html><html lang=en><title>Profiles</title><h1>Profiles</h1>\n",
                request->out);
    for (size_t index = 0; index < COUNT_OF(pages); index++) {
        (void)fprintf(request->out, "<p><b>%s</b>: %s<br>", pages[index][0], pages[index][1]);
        for (size_t format = 0; format <= PYR_PROFILE_COLLAPSED; format++) {
            (void)fprintf(request->out, "<a href='%s?format=%s'>%s</a>\n", pages[index][0],
                          formats[format].name, formats[format].name);
        }
    }
    return PYR_OK;
}

enum pyr_err profiler_get_cpu(struct http_request *request, struct pyr_error *reterr)
{
    const char *name = http_query(request, "format");
    size_t format = 0;
    while (name && strcmp(name, formats[format].name) != 0) {
        if (++format > PYR_PROFILE_COLLAPSED) {
            return err_set(reterr, PYR_ERR_INVALID, "format must be pprof, svg or collapsed");
        }
    }
    struct pyr_profile_options options = {0};
    int64_t seconds = 10;
    int64_t hz = 0;
    TRY(http_query_int(request, "seconds", 1, 300, &seconds, reterr));
    TRY(http_query_int(request, "hz", 1, 1000, &hz, reterr));
    options.hz = (uint32_t)hz;
    struct pyr_profile *profile = nullptr;
    TRY(pyr_profile_start(&options, &profile, reterr));
    request->content_type = formats[format].content_type;
    enum pyr_err err = PYR_OK;
    if (http_sleep(request, (uint32_t)seconds * 1000)) {
        err = pyr_profile_write(profile, (enum pyr_profile_format)format, request->out, reterr);
    } else {
        err = err_set(reterr, PYR_ERR_CLOSED, "the node is stopping");
    }
    pyr_profile_stop(profile);
    return err;
}

static bool sleep_for_client(void *request, uint32_t ms)
{
    return http_sleep(request, ms);
}

enum pyr_err profiler_get_resources(struct http_request *request, struct pyr_error *reterr)
{
    static const char *const names[][2] = {[PYR_PROFILE_HEAP] = {"/memory", "/heap"},
                                           [PYR_PROFILE_LOCKS] = {"/locks", "/mutex"},
                                           [PYR_PROFILE_IO] = {"/io", ""},
                                           [PYR_PROFILE_CACHE] = {"/cache", ""}};
    bool is_pprof = strstr(request->path, "/pprof/") != nullptr;
    size_t kind = 0;
    while (kind < PYR_PROFILE_CACHE &&
           strcmp(strrchr(request->path, '/'), names[kind][is_pprof]) != 0) {
        kind++;
    }
    const char *name = http_query(request, "format");
    name = name ? name : formats[is_pprof ? PYR_PROFILE_PPROF : PYR_PROFILE_JSON].name;
    size_t format = 0;
    while (format <= PYR_PROFILE_CSV && strcmp(name, formats[format].name) != 0) {
        format++; /* profile_resources() rejects an unknown format, and lists the right ones. */
    }
    int64_t seconds = format == PYR_PROFILE_CSV ? 10 : 0;
    TRY(http_query_int(request, "seconds", 0, PROFILE_SECONDS_MAX, &seconds, reterr));
    const struct profile_request profile = {.io = ((struct pages *)request->ctx)->io,
                                            .kind = (enum pyr_profile_kind)kind,
                                            .format = (enum pyr_profile_format)format,
                                            .is_flame_graph = is_pprof,
                                            .duration_ms = (uint64_t)seconds * 1000,
                                            .sleep = sleep_for_client,
                                            .ctx = request,
                                            .out = request->out,
                                            .anonymous_bytes = host_anonymous_bytes};
    TRY(profile_resources(&profile, reterr));
    request->content_type = formats[format].content_type;
    return PYR_OK;
}
