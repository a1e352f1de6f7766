/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/tables.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/json.h"
#include "base/limits.h"
#include "base/strbuf.h"
#include "embed/kv.h"
#include "protocol/http/api.h"
#include "protocol/http/body.h"
#include "protocol/http/records.h"
#include "protocol/http/schemas.h"

enum {
    ENTRIES_MAX = 1000,    /* In one batch of changes, one multi-get, or one page of a scan. */
    SCAN_PAGE_BYTES = MIB, /* A page ends after the entry that exceeds this. */
    EVENTS_BYTES = 32 * KIB,
    WATCH_POLL_MS = 500,
    WATCH_PARTITIONS_MAX = 128, /* Each one keeps a request pending on the node's shared client. */
};

/* The `state` of a request. */
struct table_request {
    cJSON *body;
    struct pyr_kv *kv;
    struct pyr_kv_info info;
    struct pyr_kv_reader *reader;
    struct pyr_kv_watch *watch;
    enum pyr_level level;
    bool is_hex; /* With encoding=hex, the keys in the URL or in a multi-get are hexadecimal. */
};

static void table_request_release(void *state)
{
    struct table_request *table = state;
    pyr_kv_watch_close(table->watch);
    pyr_kv_reader_close(table->reader);
    IGNORE_ERROR(pyr_kv_close(table->kv, nullptr), "a served table buffers no writes");
    cJSON_Delete(table->body);
    free(table);
}

/* Return the index of the query parameter @name among the @count @choices; by default 0. */
static size_t query_choice(const struct http_request *request,
                           const char *name,
                           const char *const *choices,
                           size_t count,
                           struct pyr_error *error)
{
    const char *text = http_query(request, name);
    size_t index = 0;
    if (text && parse_choice(text, choices, count, &index, error) != PYR_OK) {
        err_wrap(error, "query parameter '%s'", name);
    }
    return index;
}

/* A write must not ignore a misplaced or misspelled condition. */
static void reject_unknown_parameters(const struct http_request *request, struct pyr_error *error)
{
    for (size_t index = 0; index < HTTP_QUERY_MAX && request->query[index][0]; index++) {
        const char *name = request->query[index][0];
        if (strcmp(name, "encoding") != 0 && strcmp(name, "level") != 0 &&
            strcmp(name, "raw") != 0 &&
            (strcmp(name, "if_version") != 0 || strcmp(request->method, "DELETE") != 0)) {
            err_fill(error, PYR_ERR_INVALID,
                     "a %s does not take the query parameter '%.64s'; see /api/v1/openapi.json",
                     request->method, name);
        }
    }
}

enum pyr_err http_table_prepare(struct http_request *request, struct pyr_error *reterr)
{
    static const char *const levels[] = {"leader", "local", "quorum"};
    static const char *const encodings[] = {"utf8", "hex"};
    TRY(http_api_prepare(request, reterr));
    struct table_request *table = calloc(1, sizeof *table);
    if (!table) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a request to a table");
    }
    table->body = request->state;
    request->state = table;
    request->release = table_request_release;
    struct pyr_kv_options options = {0};
    reterr->code = PYR_OK;
    table->is_hex = query_choice(request, "encoding", encodings, 2, reterr) == 1;
    table->level = options.level =
        (enum pyr_level)query_choice(request, "level", levels, 3, reterr);
    if (strcmp(request->method, "GET") != 0) {
        reject_unknown_parameters(request, reterr);
    }
    TRY(reterr->code);
    TRY(http_schemas_open(request, reterr));
    TRY(pyr_kv_connect(request->client, request->args[0], &options, &table->kv, reterr));
    TRY(pyr_kv_reader_open(table->kv, &table->reader, reterr));
    pyr_kv_describe(table->kv, &table->info);
    reterr->code = PYR_OK; /* The handlers collect errors as body.h describes. */
    return PYR_OK;
}

/* Return the key in @text, which may be NULL. A hexadecimal key is decoded in place. */
static struct pyr_kv_key decode_key(const char *text, bool is_hex, struct pyr_error *error)
{
    size_t digits = text ? strlen(text) : 0;
    if (!text || !is_hex) {
        return (struct pyr_kv_key){text, digits};
    }
    if (digits % 2 != 0 || strspn(text, "0123456789abcdefABCDEF") != digits) {
        err_fill(error, PYR_ERR_INVALID, "'%.64s' is not a hexadecimal string", text);
    }
    uint8_t *decoded = bytes_unconst(text);
    for (size_t at = 0; at + 1 < digits; at += 2) {
        decoded[at / 2] =
            (uint8_t)strtol((const char[]){text[at], text[at + 1], '\0'}, nullptr, 16);
    }
    return (struct pyr_kv_key){decoded, digits / 2};
}

static struct pyr_kv_range query_range(const struct http_request *request, struct pyr_error *error)
{
    struct table_request *table = request->state;
    struct pyr_kv_range range = {.index = http_query(request, "index")};
    range.prefix = decode_key(http_query(request, "prefix"), table->is_hex, error);
    range.first = decode_key(http_query(request, "first"), table->is_hex, error);
    range.end = decode_key(http_query(request, "end"), table->is_hex, error);
    range.after = decode_key(http_query(request, "after"), true, error);
    return range;
}

/* Take the array @name, the only field of @body, and return its first element. */
static cJSON *take_list(cJSON *body, const char *name, struct pyr_error *error)
{
    const cJSON *list = body_take(body, name, cJSON_Array, error);
    int count = cJSON_GetArraySize(list);
    if (body_finish(body, error) == PYR_OK && (count == 0 || count > ENTRIES_MAX)) {
        err_fill(error, count == 0 ? PYR_ERR_INVALID : PYR_ERR_TOO_LARGE,
                 "field '%s': expected 1 to %d elements, found %d", name, ENTRIES_MAX, count);
    }
    return error->code == PYR_OK ? list->child : nullptr;
}

/* -- Reading -- */

static enum pyr_err get_table(struct http_request *request, struct pyr_error *reterr)
{
    const struct table_request *table = request->state;
    struct pyr_kv_stats sum = {0};
    enum pyr_err err = PYR_OK;
    struct json json = json_start(request->out);
    json_put_text(&json, "table", request->args[0]);
    json_put_raw(&json, "position", "\"");
    for (uint32_t partition = 0; partition < table->info.partitions && !err; partition++) {
        struct wire_table_stat_response stat = {0};
        err = served_stat(table->kv->served, partition, table->kv->served->level, &stat, reterr);
        (void)fprintf(request->out, "%s%" PRId64, partition > 0 ? "," : "",
                      served_snapshot_encode(add_saturating(stat.version_end, stat.open_span),
                                             stat.open_span));
        sum.keys += stat.keys;
        sum.bytes += stat.bytes;
        sum.bytes_max += stat.bytes_max;
    }
    (void)fputc('"', request->out);
    json_put_uint(&json, "keys", sum.keys);
    json_put_uint(&json, "memory_bytes", sum.bytes);
    json_put_uint(&json, "memory_bytes_max", sum.bytes_max);
    json_finish(&json);
    return err;
}

static enum pyr_err get_key(struct http_request *request, struct pyr_error *reterr)
{
    struct table_request *table = request->state;
    struct pyr_kv_key key = decode_key(request->args[1], table->is_hex, reterr);
    struct pyr_receipt seen = {.partition = pyr_kv_partition(table->kv, key.data, key.bytes)};
    struct pyr_kv_read_options options = {.level = table->level,
                                          .min_versions = &seen,
                                          .min_version_count = 1};
    struct pyr_kv_entry entry;
    TRY(reterr->code);
    TRY(http_query_int(request, "offset_end", 0, INT64_MAX, &seen.offset_end, reterr));
    pyr_kv_reader_set_options(table->reader, &options);
    TRY(pyr_kv_get(table->reader, key.data, key.bytes, &entry, reterr));
    struct json json = json_to_file(request->out);
    (void)records_put_entry(&json, http_decoder(request), &entry, seen.partition, true);
    json_finish(&json);
    pyr_kv_release(table->reader);
    return PYR_OK;
}

/* Looks up one key at a time, so that the node holds only one value besides the response. */
static enum pyr_err get_many(struct http_request *request, struct pyr_error *reterr)
{
    const struct table_request *table = request->state;
    const cJSON *item = take_list(table->body, "keys", reterr);
    struct json json = json_start(request->out);
    json_begin_array(&json, "entries");
    for (; item && !ferror(request->out); item = item->next) {
        struct pyr_kv_key key = decode_key(cJSON_GetStringValue(item), table->is_hex, reterr);
        struct pyr_kv_entry entry = {.value = nullptr};
        if (!key.data) {
            return err_set(reterr, PYR_ERR_INVALID, "field 'keys': expected only strings");
        }
        TRY(reterr->code);
        TRY(pyr_kv_get_many(table->reader, &key, 1, &entry, reterr));
        reterr->code = PYR_OK;
        if (entry.value) {
            (void)records_put_entry(&json, http_decoder(request), &entry,
                                    pyr_kv_partition(table->kv, key.data, key.bytes), true);
        }
    }
    json_finish(&json);
    pyr_kv_release(table->reader);
    return reterr->code;
}

static enum pyr_err scan_keys(struct http_request *request, struct pyr_error *reterr)
{
    struct table_request *table = request->state;
    struct pyr_kv_range range = query_range(request, reterr);
    int64_t limit = 100;
    int64_t is_backward = 0;
    int64_t is_keys_only = 0;
    TRY(reterr->code);
    TRY(http_query_int(request, "limit", 1, ENTRIES_MAX, &limit, reterr));
    TRY(http_query_int(request, "backward", 0, 1, &is_backward, reterr));
    TRY(http_query_int(request, "keys_only", 0, 1, &is_keys_only, reterr));
    range.limit = (uint64_t)limit;
    range.is_backward = is_backward;
    range.is_keys_only = is_keys_only;
    TRY(pyr_kv_scan(table->reader, &range, reterr));
    struct pyr_kv_entry entry;
    int64_t count = 0;
    size_t bytes = 0;
    bool is_full = false;
    struct json json = json_start(request->out);
    json_begin_array(&json, "entries");
    while (!is_full && pyr_kv_next(table->reader, &entry)) {
        bytes += records_put_entry(&json, http_decoder(request), &entry,
                                   pyr_kv_partition(table->kv, entry.key, entry.key_bytes),
                                   !is_keys_only);
        count++;
        is_full = count == limit || bytes >= SCAN_PAGE_BYTES;
    }
    json_end(&json);
    if (is_full) {
        struct pyr_kv_key next = pyr_kv_scan_position(table->reader);
        json_put_hex(&json, "next", (struct bytes){next.data, next.bytes});
    }
    json_finish(&json);
    enum pyr_err err = pyr_kv_scan_error(table->reader, reterr);
    /* Free the scan's memory now, because the client may take long to read the response. */
    pyr_kv_release(table->reader);
    return err;
}

/* -- Writing -- */

/* Read a put or a delete of @key from the fields of @object. @decoder may be NULL. */
static struct pyr_kv_change change_take(cJSON *object,
                                        struct decoder *decoder,
                                        struct bytes key,
                                        struct pyr_error *error)
{
    static const char *const conditions[] = {"absent", "present"};
    struct bytes value = body_take_bytes(object, "value", error);
    bool is_delete = cJSON_IsTrue(body_take(object, "delete", cJSON_True | cJSON_False, error));
    int64_t ttl_ms = body_take_int(object, "ttl_ms", BODY_NATURAL, error);
    int64_t choice = body_take_choice(object, "if", conditions, 2, error);
    int64_t version = body_take_int(object, "if_version", BODY_NATURAL, error);
    const char *problem = !key.data                     ? "needs a key"
                          : is_delete == !!value.data   ? "needs either a value or \"delete\": true"
                          : choice >= 0 && version >= 0 ? "cannot have both 'if' and 'if_version'"
                                                        : nullptr;
    if (body_finish(object, error) == PYR_OK && problem) {
        err_fill(error, PYR_ERR_INVALID, "a change %s", problem);
    }
    if (decoder && error->code == PYR_OK) {
        error->code = decoder_encode(decoder, FIELD_VALUE, &value, error);
    }
    return (struct pyr_kv_change){
        .key = key.data,
        .key_bytes = key.count,
        .value = value.data,
        .value_bytes = value.count,
        .kind = is_delete ? PYR_KV_DELETE : PYR_KV_PUT,
        .ttl_ms = MAX(ttl_ms, 0),
        .condition =
            version >= 0 ? PYR_KV_IF_VERSION : (enum pyr_kv_condition)(PYR_KV_IF_ABSENT + choice),
        .version = version};
}

/* Unless @reterr already has an error, write the @count @changes and respond with the receipt. */
static enum pyr_err changes_write(struct http_request *request,
                                  const struct pyr_kv_change *changes,
                                  size_t count,
                                  struct pyr_error *reterr)
{
    const struct table_request *table = request->state;
    struct pyr_receipt receipt = {.offset = 0};
    TRY(reterr->code);
    TRY(pyr_kv_write(table->kv, changes, count, &receipt, reterr));
    records_put_receipt(request->out, request->args[0], &receipt,
                        receipt.offset_end - receipt.offset);
    return PYR_OK;
}

static enum pyr_err put_key(struct http_request *request, struct pyr_error *reterr)
{
    struct table_request *table = request->state;
    struct pyr_kv_key key = decode_key(request->args[1], table->is_hex, reterr);
    struct decoder *decoder = http_take_schemas(request, table->body, false, reterr);
    struct pyr_kv_change change =
        change_take(table->body, decoder, (struct bytes){key.data, key.bytes}, reterr);
    return changes_write(request, &change, 1, reterr);
}

static enum pyr_err delete_key(struct http_request *request, struct pyr_error *reterr)
{
    struct table_request *table = request->state;
    struct pyr_kv_key key = decode_key(request->args[1], table->is_hex, reterr);
    struct pyr_kv_change change = {.key = key.data,
                                   .key_bytes = key.bytes,
                                   .kind = PYR_KV_DELETE,
                                   .version = -1};
    if (request->body.count > 0) {
        return err_set(reterr, PYR_ERR_INVALID, "a DELETE has no body; give if_version in the URL");
    }
    TRY(http_query_int(request, "if_version", 0, INT64_MAX, &change.version, reterr));
    change.condition = change.version >= 0 ? PYR_KV_IF_VERSION : PYR_KV_ALWAYS;
    return changes_write(request, &change, 1, reterr);
}

static enum pyr_err write_batch(struct http_request *request, struct pyr_error *reterr)
{
    const struct table_request *table = request->state;
    struct pyr_kv_change *changes = calloc(ENTRIES_MAX, sizeof *changes);
    size_t count = 0;
    if (!changes) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a batch of table changes");
    }
    struct decoder *decoder = http_take_schemas(request, table->body, false, reterr);
    for (cJSON *item = take_list(table->body, "changes", reterr); item; item = item->next) {
        changes[count++] = change_take(item, decoder, body_take_bytes(item, "key", reterr), reterr);
    }
    enum pyr_err err = changes_write(request, changes, count, reterr);
    free(changes);
    return err;
}

static enum pyr_err increment_key(struct http_request *request, struct pyr_error *reterr)
{
    const struct table_request *table = request->state;
    /* cJSON parses numbers as doubles, which round 2^53 + 1 to 2^53. Refuse both amounts. */
    const struct parse_range range = {1 - BODY_NATURAL.max, BODY_NATURAL.max - 1};
    bool has_amount = cJSON_IsNumber(cJSON_GetObjectItemCaseSensitive(table->body, "amount"));
    int64_t amount = body_take_int(table->body, "amount", range, reterr);
    struct bytes key = body_take_bytes(table->body, "key", reterr);
    int64_t sum = 0;
    TRY(body_finish(table->body, reterr));
    if (!key.data) {
        return err_set(reterr, PYR_ERR_INVALID, "field 'key': a string is required");
    }
    amount = has_amount ? amount : 1;
    const struct pyr_kv_change write = {.key = key.data, .key_bytes = key.count};
    struct pyr_receipt receipt = {.offset = 0};
    TRY(pyr_kv_increment(table->kv, &write, amount, &sum, &receipt, reterr));
    struct json json = json_start(request->out);
    json_put_int(&json, "sum", sum);
    json_put_raw(&json, "receipt", "");
    records_put_receipt(request->out, request->args[0], &receipt,
                        receipt.offset_end - receipt.offset);
    json_finish(&json);
    return PYR_OK;
}

/* -- Watching -- */

/* End an event with its ID, which is the position from which the watch would resume. */
static void event_finish(FILE *out, const struct table_request *table)
{
    const int64_t *position = pyr_kv_watch_position(table->watch);
    for (uint32_t partition = 0; partition < table->info.partitions; partition++) {
        (void)fprintf(out, "%s%" PRId64, partition > 0 ? "," : "id: ", position[partition]);
    }
    (void)fputs("\n\n", out);
}

static bool watch_stream_next(struct http_request *request)
{
    const struct table_request *table = request->state;
    struct pyr_record change;
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    for (size_t bytes = 0; err == PYR_OK && bytes < EVENTS_BYTES; bytes += sizeof change) {
        err = pyr_kv_watch_next(table->watch, bytes == 0 ? WATCH_POLL_MS : 0, &change, &error);
        if (err == PYR_OK) {
            const struct pyr_kv_entry entry = {change.key, change.key_bytes, change.value,
                                               change.value_bytes, change.offset};
            (void)fputs("data: ", request->out);
            struct json json = json_to_file(request->out);
            bytes += records_put_entry(&json, http_decoder(request), &entry,
                                       pyr_kv_watch_partition(table->watch), true);
            json_finish(&json);
            event_finish(request->out, table);
        } else if (err == PYR_ERR_TIMEOUT && bytes == 0) {
            event_finish(request->out, table); /* This also keeps the connection active. */
        }
    }
    if (err == PYR_ERR_CLOSED) { /* The table was deleted. Over HTTP, "closed" means a node. */
        err = err_recode(&error, PYR_ERR_NOT_FOUND);
    }
    return err == PYR_OK || err == PYR_ERR_TIMEOUT || records_end_stream(request->out, &error);
}

enum pyr_err http_table_watch_open(struct pyr_kv *kv,
                                   const struct pyr_kv_range *range,
                                   const char *position,
                                   struct pyr_kv_watch **ret_watch,
                                   struct pyr_error *reterr)
{
    if (strcmp(position, "start") == 0 || strcmp(position, "end") == 0) {
        return pyr_kv_watch_open(kv, range, position[0] == 's' ? PYR_READ_FIRST : PYR_READ_END,
                                 ret_watch, reterr);
    }
    struct pyr_kv_info info;
    pyr_kv_describe(kv, &info);
    int64_t *versions = calloc(info.partitions, sizeof *versions);
    if (!versions) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory for the list of partition versions");
    }
    bool is_valid = true;
    const char *at = position;
    for (uint32_t index = 0; index < info.partitions && is_valid; index++) {
        char *end = nullptr;
        versions[index] = strtoll(at, &end, 10);
        is_valid = end != at && versions[index] >= PYR_READ_FIRST &&
                   *end == (index + 1 < info.partitions ? ',' : '\0');
        at = end + 1;
    }
    enum pyr_err err;
    if (is_valid) {
        err = pyr_kv_watch_resume(kv, range, versions, info.partitions, ret_watch, reterr);
    } else {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "the position '%.64s' is not 'start', 'end', or a comma-separated list "
                      "of %s, one for each partition",
                      position, plural(info.partitions, "version").text);
    }
    free(versions);
    return err;
}

static enum pyr_err watch_table(struct http_request *request, struct pyr_error *reterr)
{
    struct table_request *table = request->state;
    const char *from =
        request->last_event_id ? request->last_event_id : http_query(request, "from");
    const struct pyr_kv_range range = query_range(request, reterr);
    TRY(reterr->code);
    if (table->info.partitions > WATCH_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "an HTTP watch can follow at most %d partitions; use pyralog kv watch",
                       WATCH_PARTITIONS_MAX);
    }
    TRY(http_table_watch_open(table->kv, &range, from ? from : "end", &table->watch, reterr));
    served_watch_set_budget(kv_watch_served(table->watch), request->budget);
    event_finish(request->out, table);
    request->next = watch_stream_next;
    return PYR_OK;
}

/* test/cluster/test_http_api.py checks that this table and openapi.json agree. */
const struct http_route http_table_routes[] = {
    {"GET", "/api/v1/tables/{table}", HTTP_JSON, get_table, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/tables/{table}/keys", HTTP_JSON, scan_keys, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/tables/{table}/keys/{key...}", HTTP_JSON, get_key, HTTP_ROUTE_NORMAL},
    {"PUT", "/api/v1/tables/{table}/keys/{key...}", HTTP_JSON, put_key, HTTP_ROUTE_NORMAL},
    {"DELETE", "/api/v1/tables/{table}/keys/{key...}", HTTP_JSON, delete_key, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/tables/{table}/multi-get", HTTP_JSON, get_many, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/tables/{table}/batch", HTTP_JSON, write_batch, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/tables/{table}/increment", HTTP_JSON, increment_key, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/tables/{table}/watch", HTTP_EVENTS, watch_table, HTTP_ROUTE_LONG},
    {.pattern = nullptr},
};
