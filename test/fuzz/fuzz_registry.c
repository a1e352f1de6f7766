/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the handlers of the schema registry with sequences of requests.
 *
 * Each line is a method, a target and a body, separated by spaces. No request may fail with an
 * internal error, and each must leave the table consistent: an id stands for one schema (REG-1),
 * and whatever an entry names exists.
 */
#include "client/consumer/fetcher.h"
#include "fuzz/fake/cluster.h"
#include "fuzz/fake/replace.h"
#include "fuzz/fake/table.h"
#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"
#include "kv/skiplist.h"
#include "node/service/access_ops.h"
#include "protocol/registry/internal.h"
#include "schema/parse/check.h"

#pragma weak pyr_protobuf_compile

enum { LINES_MAX = 40, WORKER_BYTES = 8 << 20 };

REPLACE(worker_call_run);

enum pyr_err fake_worker_call_run(struct http_api *api,
                                  struct http_request *,
                                  struct worker_call *call,
                                  struct pyr_error *reterr)
{
    const struct check_options options = {api->io, WORKER_BYTES, pyr_protobuf_compile};

    return schema_check(&options, call->job, call->result, reterr);
}

/* -- The table -- */

static const struct fake_row *find_row(struct registry_key key)
{
    return fake_table_find(bytes_of_text(key.text));
}

static bool is_kind(const struct fake_row *row, const char *kind)
{
    return kv_has_prefix(row->key, bytes_of_text(kind));
}

static void check_schema(const struct fake_row *row, struct region *region)
{
    int32_t id = key_number(row->key);
    struct json_node *schema = nullptr;

    ASSERT(!row->was_replaced);
    ASSERT(id < key_number(fake_table_find(bytes_of_text("next-id"))->value));
    ASSERT(find_row(key_of_id("layout", id)));
    ASSERT(json_tree_parse(row->value, region, &schema, nullptr) == PYR_OK);
    JSON_FOREACH (reference, json_get(schema, "references")) {
        const struct bytes subject = json_text(json_get(reference, "subject"));
        int64_t version = json_get_int(reference, "version", 0);

        ASSERT(find_row(key_of_version(subject, version)));
        ASSERT(find_row(key_of_reference(subject, version, id)));
    }
}

static void check_total(struct owner_charge total)
{
    for (size_t index = 0; fake_table_row(index); index++) {
        const struct fake_row *row = fake_table_row(index);
        if (is_kind(row, OWNER_KEY_PREFIX) &&
            owner_charge_get(row->value).account == total.account) {
            total.bytes -= owner_charge_get(row->value).bytes;
        }
    }
    ASSERT(total.bytes == 0);
}

static void check_row(const struct fake_row *row, struct region *region)
{
    struct subject_version version;
    struct subject_version use;

    if (is_kind(row, "schema/")) {
        check_schema(row, region);
    } else if (is_kind(row, "version/")) {
        ASSERT(subject_version_get(row->key, row->value, &version));
        ASSERT(find_row(key_of_id("schema", version.id.number)));
        ASSERT(find_row(key_of_owner(key_of_version(version.subject, version.number))));
        row = find_row(key_of_use(version.id.number, &version));
        ASSERT(row && key_parse_use(row->key, row->value, &use));
        ASSERT(use.is_deleted == version.is_deleted);
    } else if (is_kind(row, "use/")) {
        ASSERT(key_parse_use(row->key, row->value, &use));
        ASSERT(find_row(key_of_version(use.subject, use.number)));
    } else if (is_kind(row, OWNER_KEY_PREFIX)) {
        ASSERT(fake_table_find(bytes_after(row->key, strlen(OWNER_KEY_PREFIX))));
        ASSERT(find_row(key_of_account(owner_charge_get(row->value).account)));
    } else if (is_kind(row, ACCOUNT_KEY_PREFIX)) {
        check_total(owner_charge_get(row->value));
    } else if (is_kind(row, "guid/")) {
        ASSERT(find_row(key_of_id("schema", key_number(row->value))));
    } else if (is_kind(row, "layout/")) {
        const struct bytes layout_key = {row->key.data, strlen(key_of_id("layout", 1).text)};
        ASSERT(find_row(key_of_id("schema", key_number(layout_key))));
    } else if (is_kind(row, "reference/")) {
        ASSERT(find_row(key_of_id("schema", key_number(row->key))));
    }
}

/* -- Requests -- */

static bool charge_nothing(void *, int64_t)
{
    return true;
}

static enum pyr_err handle(struct http_request *request, struct pyr_error *reterr)
{
    TRY(route_parse(request, reterr));
    const struct http_route *route = route_find(registry_routes, request);
    if (!route) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no such route");
    }
    TRY(registry_prepare(request, reterr));
    return route->handle(request, reterr);
}

static void serve(struct http_request *request, struct region *region)
{
    struct pyr_error error = {.code = PYR_OK};
    struct json_node *response = nullptr;
    char *text = nullptr;
    size_t bytes = 0;

    request->out = open_memstream(&text, &bytes);
    ASSERT(request->out);
    enum pyr_err err = handle(request, &error);
    fuzz_check_error(err, &error);
    if (err != PYR_OK) {
        request->status = request->status < 400 ? route_status_of(err) : request->status;
        registry_put_error(request, &error);
    }
    if (request->release) {
        request->release(request->state);
    }
    ASSERT(fclose(request->out) == 0);

    const struct bytes body = {(const uint8_t *)text, bytes};
    bool is_schema_text = err == PYR_OK && strstr(request->path, "/schema");
    ASSERT(request->status < 500 || err == PYR_ERR_UNSUPPORTED);
    ASSERT(strbuf_is_utf8(body));
    ASSERT(is_schema_text || json_tree_parse(body, region, &response, &error) == PYR_OK ||
           strstr(error.message, "nested"));
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct http_request request;
    static struct access_control access;
    static const struct reader_budget budget = {.charge = charge_nothing};
    struct pyr_client *client = fake_cluster_reset();
    struct http_api api = {.io = client->io, .lock = PTHREAD_MUTEX_INITIALIZER};
    struct registry registry = {.api = &api, .access = &access, .client = client};
    struct region region = {.io = api.io, .bytes_max = SIZE_MAX};
    struct bytes rest = {data, count};

    for (int number = 0; number < LINES_MAX && rest.count > 0; number++) {
        struct bytes line = fuzz_take_until(&rest, '\n');
        char *method = fuzz_copy(fuzz_take_until(&line, ' '));
        const struct bytes target = fuzz_take_until(&line, ' ');

        request = (struct http_request){.method = method,
                                        .body = line,
                                        .ctx = &registry,
                                        .patient_budget = &budget,
                                        .status = 200,
                                        .account = (uint64_t)number % 3,
                                        .socket = -1};
        struct strbuf text = strbuf_of(request.target, sizeof request.target);
        strbuf_put_bytes(&text, target);
        serve(&request, &region);
        for (size_t index = 0; method[0] != 'G' && fake_table_row(index); index++) {
            check_row(fake_table_row(index), &region);
        }
        region_clear(&region);
        free(method);
    }
    fake_table_reset();
    return 0;
}
