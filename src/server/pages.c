/* SPDX-License-Identifier: Apache-2.0 */
#include "server/pages.h"

#include <stdlib.h>

#include "server/dashboard.h"

/* Content Security Policy: the dashboard loads nothing external. */
#define DASHBOARD_POLICY                                                                      \
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src " \
    "'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'"

static enum pyr_err get_dashboard(struct http_request *request, struct pyr_error *reterr)
{
    (void)reterr;
    request->policy = DASHBOARD_POLICY;
    (void)fwrite(dashboard_page, 1, dashboard_bytes, request->out);
    return PYR_OK;
}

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

const struct http_route pages_routes[] = {
    {"GET", "/", "text/html; charset=utf-8", get_dashboard, HTTP_ROUTE_NORMAL},
    {"GET", "/status", HTTP_JSON, get_statistics, HTTP_ROUTE_NORMAL},
    {"GET", "/metrics", "text/plain; version=0.0.4", get_statistics, HTTP_ROUTE_PROBE},
    {"GET", "/health", HTTP_TEXT, get_health, HTTP_ROUTE_PROBE},
    {"GET", "/ready", HTTP_TEXT, get_ready, HTTP_ROUTE_PROBE},
    {.pattern = NULL},
};
