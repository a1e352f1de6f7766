/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the handlers of the HTTP API, down to the requests that they send to a fake cluster.
 *
 * The first line of the input is a method, a space and a target below /api/v1/. The rest is the
 * body. Every response must be one JSON object.
 */
#include <cjson/cJSON.h>

#include "base/strbuf.h"
#include "client/relay.h"
#include "fuzz/fake/cluster.h"
#include "fuzz/fake/replace.h"
#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"
#include "protocol/http/api.h"
#include "protocol/http/records.h"
#include "protocol/http/schemas.h"
#include "protocol/http/sql.h"
#include "protocol/http/tables.h"
#include "protocol/http/users.h"

static const struct http_table tables[] = {
    {.routes = http_api_routes, .prepare = http_api_prepare},
    {.routes = http_record_routes, .prepare = http_api_prepare},
    {.routes = http_sql_routes, .prepare = http_api_prepare},
    {.routes = http_table_routes, .prepare = http_table_prepare},
    {.routes = http_user_routes, .prepare = http_api_prepare},
};

REPLACE(relay_open);

/* An SQL worker needs its relay first. */
enum pyr_err fake_relay_open(struct io *,
                             struct client *,
                             struct relay **,
                             int *ret_fd,
                             struct pyr_error *reterr)
{
    *ret_fd = -1;
    return err_set(reterr, PYR_ERR_BUSY, "the fuzzer starts no process");
}

/* The fake cluster cannot serve a consumer, which fetches in the background. */
static bool needs_consumer(const struct http_route *route)
{
    return route->handle == records_fetch || strcmp(route->content_type, HTTP_JSON) != 0;
}

static enum pyr_err handle(struct http_request *request, struct pyr_error *reterr)
{
    TRY(route_parse(request, reterr));
    for (size_t index = 0; index < COUNT_OF(tables); index++) {
        const struct http_route *route = route_find(tables[index].routes, request);
        if (route && !needs_consumer(route)) {
            TRY(tables[index].prepare(request, reterr));
            return route->handle(request, reterr);
        }
    }
    return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no such route");
}

static void check_response(struct bytes body)
{
    cJSON *object = cJSON_ParseWithOpts((const char *)body.data, nullptr, true);

    ASSERT(cJSON_IsObject(object));
    ASSERT(strbuf_is_utf8(body));
    cJSON_Delete(object);
}

static void serve(struct http_request *request)
{
    struct pyr_error error = {.code = PYR_OK};
    char *text = nullptr;
    size_t bytes = 0;

    request->out = open_memstream(&text, &bytes);
    ASSERT(request->out);
    enum pyr_err err = handle(request, &error);
    fuzz_check_error(err, &error);
    long start = err == PYR_OK ? 0 : ftell(request->out); /* An error replaces the body. */
    if (err != PYR_OK) {
        http_put_error(request->out, &error);
    }
    http_schemas_close(request);
    if (request->release) {
        request->release(request->state);
    }
    ASSERT(fclose(request->out) == 0);
    check_response(bytes_after((struct bytes){(const uint8_t *)text, bytes}, (size_t)start));
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct http_request request;
    struct bytes rest = {data, count};
    struct bytes target = fuzz_take_until(&rest, '\n');
    char *method = fuzz_copy(fuzz_take_until(&target, ' '));
    struct http_api api = {.client_address = "a:1",
                           .lock = PTHREAD_MUTEX_INITIALIZER,
                           .client = fake_cluster_reset()};
    api.io = api.client->io;

    request = (struct http_request){.method = method,
                                    .body = rest,
                                    .ctx = &api,
                                    .budget = &(struct reader_budget){0},
                                    .socket = -1};
    struct strbuf text = strbuf_of(request.target, sizeof request.target);
    strbuf_put(&text, "/api/v1/");
    strbuf_put_bytes(&text, target);
    serve(&request);
    free(method);
    return 0;
}
