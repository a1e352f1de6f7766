/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/api.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/describe.h"
#include "admin/group_reset.h"
#include "admin/health/diagnosis.h"
#include "admin/redrive.h"
#include "admin/transactions.h"
#include "base/assert.h"
#include "base/json.h"
#include "client/admin/topics.h"
#include "client/api.h"
#include "client/consumer/internal.h"
#include "client/http_auth.h"
#include "io/io.h"
#include "protocol/http/body.h"
#include "protocol/http/records.h"
#include "protocol/protocol_limits.h"
#include "security/credential.h"
#include "wire/text.h"

enum {
    TIMEOUT_MS = 15000, /* For a call to the cluster. */
    LAG_MS = 1000,      /* The list of groups has their lag only as far as this time allows. */
    REDRIVE_MS = 10000, /* One request sends dead letters back for about this long. */
    TRANSACTIONS_LISTED_MAX = 10000,
};

void http_api_init(struct http_api *api)
{
    (void)pthread_mutex_init(&api->lock, nullptr);
    (void)pthread_mutex_init(&api->workers.queue.lock, nullptr);
}

/* -- The client -- */

enum pyr_err http_api_open_client(const struct http_api *api,
                                  const struct client_login *login,
                                  struct pyr_client **ret_client,
                                  struct pyr_error *reterr)
{
    struct pyr_client_options options = {.name = "http", .timeout_ms = TIMEOUT_MS};
    /* Without a login, the client would have the permissions of the node's certificate. */
    ASSERT(!api->needs_login || login->password || login->token);
    const struct api_client_setup setup = {api->io, api->client_address, login, api->tls};
    TRY(api_client_create(&setup, &options, ret_client, reterr));
    /* Waiting writes would take the request slots that reads need. */
    client_fail_on_full_disk((*ret_client)->client);
    return PYR_OK;
}

enum pyr_err http_api_prepare(struct http_request *request, struct pyr_error *reterr)
{
    struct http_api *api = request->ctx;
    (void)pthread_mutex_lock(&api->lock);
    enum pyr_err err = PYR_OK;
    if (api->is_stopping) {
        err = err_set(reterr, PYR_ERR_CLOSED, "the node is stopping");
    } else if (!request->login && !api->client) {
        err = http_api_open_client(api, &(struct client_login){0}, &api->client, reterr);
    }
    request->client = request->login ? request->client : api->client;
    (void)pthread_mutex_unlock(&api->lock);
    TRY(err);
    if (request->method[0] == 'P') { /* POST, PUT or PATCH. */
        return body_parse(request, reterr);
    }
    return PYR_OK;
}

void http_api_warn(const struct http_api *api, const char *event, const char *text)
{
    if (api->warn) {
        api->warn(api->logger, event, text);
    }
}

void http_api_stop(struct http_api *api)
{
    (void)pthread_mutex_lock(&api->lock);
    api->is_stopping = true;
    if (api->client) {
        client_abort(api->client->client);
    }
    (void)pthread_mutex_unlock(&api->lock);
}

void http_api_close(struct http_api *api)
{
    api_client_close(api->client);
}

/* -- The cluster -- */

/* The word __TIME__ keeps ccache, which does not know #embed, from reusing a stale object file. */
static const uint8_t openapi_json[] = {
#embed "openapi.json" suffix(, 0)
};

static enum pyr_err get_openapi(struct http_request *request, struct pyr_error *)
{
    /* The schema TopicConfigs gets its properties from the table of settings. */
    static const char marker[] = "\"TopicConfigs\": {";
    const char *document = (const char *)openapi_json;
    const char *schema = strstr(document, marker);
    struct json json = json_to_file(request->out);
    ASSERT(schema);

    (void)fprintf(request->out, "%.*s%s\"properties\": ", (int)(schema - document), document,
                  marker);
    topic_put_schemas(&json);
    (void)fprintf(request->out, ", %s", schema + strlen(marker));
    return PYR_OK;
}

/* Take a snapshot of the topic in the path, or else of all, and write it with @put. */
static enum pyr_err respond_view(struct http_request *request,
                                 void (*put)(struct json *json, const struct view *view),
                                 struct pyr_error *reterr)
{
    struct view *view = nullptr;
    int64_t internal = request->args[0] != nullptr;
    TRY(http_query_int(request, "internal", 0, 1, &internal, reterr));
    TRY(view_open(request->client->client, request->args[0], &view, reterr));
    view->hides_internal = !internal;
    struct json json = json_start(request->out);
    put(&json, view);
    if (put == view_put_cluster) {
        const struct http_api *api = request->ctx;
        json_put_int(&json, "served_by", api->node.value);
    }
    json_finish(&json);
    view_close(request->client->client, view);
    return PYR_OK;
}

static enum pyr_err get_cluster(struct http_request *request, struct pyr_error *reterr)
{
    return respond_view(request, view_put_cluster, reterr);
}

static bool wait_for_request(void *ctx, uint32_t ms)
{
    return http_sleep(ctx, ms);
}

static enum pyr_err put_diagnosis(struct http_request *request,
                                  struct diagnosis_options options,
                                  struct pyr_error *reterr)
{
    struct client *client = request->client->client;
    const char *topic = http_query(request, "topic");
    struct diagnosis diagnosis = {.first = 0};
    enum pyr_err err = diagnosis_open(client, options, &diagnosis, reterr);
    if (err == PYR_OK) {
        err = diagnose_with_consumers(request->client, &diagnosis, topic, reterr);
    }
    if (err == PYR_OK) {
        struct json json = json_start(request->out);
        diagnosis_put_json(&json, &diagnosis);
        json_finish(&json);
    }
    diagnosis_close(client, &diagnosis);
    return err;
}

static enum pyr_err get_why(struct http_request *request, struct pyr_error *reterr)
{
    return put_diagnosis(request, (struct diagnosis_options){.pause_ms = DIAGNOSIS_PAUSE_MS},
                         reterr);
}

/* The deep diagnosis has a route of its own, because it counts as a long request. */
static enum pyr_err get_doctor(struct http_request *request, struct pyr_error *reterr)
{
    int64_t seconds = READINGS_SECONDS;
    TRY(http_query_int(request, "seconds", 1, READINGS_SECONDS_MAX, &seconds, reterr));
    const struct diagnosis_options options = {.pause_ms = (uint32_t)seconds * 1000,
                                              .is_deep = true,
                                              .wait = wait_for_request,
                                              .ctx = request};
    return put_diagnosis(request, options, reterr);
}

static bool is_abandoned(void *ctx)
{
    return !http_sleep(ctx, 0);
}

/* Forward the request to the HTTP server of another node. */
static enum pyr_err get_node_page(struct http_request *request, struct pyr_error *reterr)
{
    const struct http_api *api = request->ctx;
    const char *page = strchr(request->target + strlen("/api/v1/nodes/"), '/');
    char address[ADDRESS_BYTES_MAX + 1];
    char url[2 * sizeof address];
    int64_t id = 0;
    int64_t seconds = strncmp(page, "/debug/", strlen("/debug/")) == 0 ? 30 : 0;
    /* Without escapes and dots, no page can be a disguised path into the API, and so a loop. */
    if (page[strspn(page, "abcdefghijklmnopqrstuvwxyz0123456789/?&=_-")] != '\0' ||
        strstr(page, "/api/") || strlen(page) > ADDRESS_BYTES_MAX / 2) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "'%.64s' is not a page about one node", page);
    }
    TRY(parse_number(request->args[0], (struct parse_range){1, EPOCH_NODES - 1}, &id, reterr));
    TRY(http_query_int(request, "seconds", 0, 3600, &seconds, reterr));
    TRY(view_find_http_address(request->client->client, (struct node_id){(int32_t)id}, address,
                               reterr));
    if (id != api->node.value && strcmp(address, api->http_address) == 0) {
        return err_set(reterr, PYR_ERR_IO,
                       "node %" PRId64 " serves HTTP only at %s on its own machine; change its "
                       "network.http_address",
                       id, address);
    }
    (void)snprintf(url, sizeof url, "%s://%s%s", http_scheme(api->tls), address, page);
    char authorization[HTTP_AUTHORIZATION_BYTES];
    http_auth_format(client_login_of(request->client->client), authorization);
    struct http_call call = {.tls = api->tls,
                             .authorization = authorization,
                             .url = url,
                             .timeout_ms = (uint32_t)(TIMEOUT_MS + seconds * 1000),
                             .out = request->out,
                             .out_bytes_max = HTTP_PAGE_BYTES_MAX,
                             .is_canceled = is_abandoned,
                             .ctx = request};
    enum pyr_err err = http_call(&call, reterr);
    secret_erase(authorization, sizeof authorization);
    if (err == PYR_OK) {
        request->status = call.status;
        request->content_type = request->state = strdup(call.response_type);
        request->release = free;
    }
    return err;
}

/* -- Topics -- */

/* Add the field @name of @object, if it is given, to @change as the setting @key. */
static void take_field(cJSON *object,
                       const char *name,
                       enum topic_config key,
                       struct client_topic_change *change,
                       struct pyr_error *error)
{
    const struct topic_config_info *info = topic_config_info(key);

    if (info->unit == TOPIC_CONFIG_UNIT_TEXT) {
        const cJSON *text = body_take(object, name, cJSON_String, error);
        if (text) {
            client_topic_set(change, key, text->valuestring);
        }
        return;
    }
    if (info->zero == TOPIC_CONFIG_ZERO_UNLIMITED &&
        cJSON_GetNumberValue(cJSON_GetObjectItemCaseSensitive(object, name)) == -1) {
        (void)body_take(object, name, cJSON_Number, error);
        client_topic_set_number(change, key, 0);
        return;
    }
    int64_t number = body_take_int(object, name, BODY_NATURAL, error);
    if (number == 0 && info->zero == TOPIC_CONFIG_ZERO_DEFAULT) {
        client_topic_set(change, key, nullptr);
    } else if (number >= 0) {
        client_topic_set_number(change, key, number);
    }
}

/* Like take_field, for a setting that is a fraction. */
static void take_ratio(cJSON *object,
                       const char *name,
                       enum topic_config key,
                       struct client_topic_change *change,
                       struct pyr_error *error)
{
    const cJSON *ratio = body_take(object, name, cJSON_Number, error);

    if (ratio) {
        (void)snprintf(change->numbers[key], sizeof change->numbers[key], "%g", ratio->valuedouble);
        client_topic_set(change, key, change->numbers[key]);
    }
}

/* Fill @change from the rest of @body. */
static enum pyr_err take_topic_change(cJSON *body,
                                      struct client_topic_change *change,
                                      struct pyr_error *reterr)
{
    int64_t partitions = body_take_int(body, "partition_count",
                                       (struct parse_range){1, WIRE_PARTITIONS_MAX}, reterr);
    int64_t replicas =
        body_take_int(body, "replication_factor", (struct parse_range){0, INT32_MAX}, reterr);
    cJSON *table = body_take(body, "table", cJSON_Object | cJSON_False, reterr);
    const cJSON *configs = body_take(body, "configs", cJSON_Object, reterr);

    change->partition_count = (uint32_t)MAX(partitions, 0);
    change->replication_factor = (uint32_t)MAX(replicas, 0);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_TABLE; key++) {
        if (!topic_json_name(key)) {
            continue;
        }
        if (topic_config_info(key)->unit == TOPIC_CONFIG_UNIT_RATIO) {
            take_ratio(body, topic_json_name(key), key, change, reterr);
        } else {
            take_field(body, topic_json_name(key), key, change, reterr);
        }
    }
    if (cJSON_IsObject(table)) {
        client_topic_set(change, TOPIC_CONFIG_TABLE, "true");
        take_field(table, "partitioner", TOPIC_CONFIG_TABLE_PARTITIONER, change, reterr);
        take_field(table, "memory_bytes", TOPIC_CONFIG_TABLE_MEMORY, change, reterr);
        take_field(table, "indexes", TOPIC_CONFIG_TABLE_INDEXES, change, reterr);
        TRY(body_finish(table, reterr));
    } else if (table) {
        client_topic_set(change, TOPIC_CONFIG_TABLE, nullptr);
    }
    TRY(body_finish(body, reterr));
    for (const cJSON *item = configs ? configs->child : nullptr; item; item = item->next) {
        if (!cJSON_IsString(item) && !cJSON_IsNull(item)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "configs: '%.80s' must be a string, or null for the default",
                           item->string);
        }
        TRY(client_topic_set_named(change, bytes_of_text(item->string), cJSON_GetStringValue(item),
                                   reterr));
    }
    return PYR_OK;
}

static enum pyr_err respond_settings(struct http_request *request,
                                     const char *topic,
                                     struct pyr_error *reterr)
{
    struct client_call call;
    enum pyr_err err = api_fetch_metadata(request->client->client, topic, &call, reterr);
    if (err == PYR_OK) {
        struct json json = json_start(request->out);
        topic_put_json(&json, call.response.as.metadata_response.topics);
        json_finish(&json);
    }
    client_call_release(request->client->client, &call);
    return err;
}

static enum pyr_err create_topic(struct http_request *request, struct pyr_error *reterr)
{
    struct client_topic_change change = {.name = body_take_text(request->state, "topic", reterr)};
    TRY(take_topic_change(request->state, &change, reterr));
    TRY(client_topic_create(request->client->client, &change, reterr));
    request->status = 201;
    return respond_settings(request, change.name, reterr);
}

static enum pyr_err alter_topic(struct http_request *request, struct pyr_error *reterr)
{
    struct client_topic_change change = {.name = request->args[0]};
    TRY(take_topic_change(request->state, &change, reterr));
    TRY(client_topic_alter(request->client->client, &change, reterr));
    return respond_settings(request, change.name, reterr);
}

static enum pyr_err get_topics(struct http_request *request, struct pyr_error *reterr)
{
    return respond_view(request, request->args[0] ? view_put_topic : view_put_topics, reterr);
}

static enum pyr_err delete_topic(struct http_request *request, struct pyr_error *reterr)
{
    json_print_one(request->out, "deleted", request->args[0]);
    return pyr_topic_delete(request->client, request->args[0], reterr);
}

/* -- Groups -- */

/* Store the lag of the group @name in *@ret_lag, or -1 if that of a committed offset is unknown.
 * With a @topic, count only its partitions, and return whether the group reads any of them. */
static bool read_lag(struct pyr_client *client,
                     const char *name,
                     const char *topic,
                     int64_t *ret_lag,
                     int64_t *ret_stuck_ms)
{
    struct pyr_group *group = nullptr;
    int64_t lag = pyr_group_read(client, name, &group, nullptr) == PYR_OK ? 0 : -1;
    bool is_reading = !topic;

    for (size_t index = 0; group && index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        if (topic && strcmp(row->topic, topic) != 0) {
            continue;
        }
        is_reading = true;
        if (lag >= 0 && row->offset >= 0) {
            lag = row->lag < 0 ? -1 : lag + row->lag;
        }
    }
    *ret_stuck_ms = group ? group_stuck_ms(group, topic) : 0;
    pyr_group_free(group);
    *ret_lag = lag;
    return is_reading;
}

static enum pyr_err get_groups(struct http_request *request, struct pyr_error *reterr)
{
    struct client *client = request->client->client;
    const char *topic = http_query(request, "topic");
    struct pyr_groups *groups = nullptr;
    uint64_t unchecked_count = 0;
    TRY(pyr_groups_read(request->client, &groups, reterr));
    uint64_t deadline_ns = client_deadline_ns(client, LAG_MS);
    struct json json = json_start(request->out);
    const struct listing listing = groups_begin(request->out, &json);
    for (size_t index = 0; index < groups->group_count; index++) {
        const struct pyr_group_entry *group = &groups->groups[index];
        bool has_time = io_now_mono_ns(client_io(client)) < deadline_ns;
        int64_t lag = -1;
        int64_t stuck_ms = 0;
        unchecked_count += !has_time;
        if (has_time ? read_lag(request->client, group->name, topic, &lag, &stuck_ms) : !topic) {
            group_put_entry(listing, group, lag, stuck_ms);
        }
    }
    listing_end(&listing);
    if (topic) {
        json_put_uint(&json, "unchecked", unchecked_count);
    }
    json_finish(&json);
    pyr_groups_free(groups);
    return PYR_OK;
}

static enum pyr_err get_group(struct http_request *request, struct pyr_error *reterr)
{
    struct pyr_group *group = nullptr;
    TRY(pyr_group_read(request->client, request->args[0], &group, reterr));
    group_describe(request->out, true, request->args[0], group);
    pyr_group_free(group);
    return PYR_OK;
}

/* The body of a request to reset a group's offsets. */
struct reset_request {
    const char *topic;
    int32_t partition; /* PYR_PARTITION_ALL if none was given. */
    struct position position;
    int64_t shift; /* Unless 0, it replaces `position`. */
    bool is_dry_run;
};

static enum pyr_err parse_reset(cJSON *body, struct reset_request *args, struct pyr_error *reterr)
{
    static const char *const ends[] = {"start", "end"};
    const struct parse_range distances = {-BODY_NATURAL.max, BODY_NATURAL.max};
    bool has_shift = cJSON_IsNumber(cJSON_GetObjectItemCaseSensitive(body, "shift"));

    args->topic = body_take_text(body, "topic", reterr);
    args->partition =
        (int32_t)body_take_int(body, "partition", (struct parse_range){0, INT32_MAX}, reterr);
    args->is_dry_run = cJSON_IsTrue(body_take(body, "dry_run", cJSON_True | cJSON_False, reterr));
    int64_t to = body_take_choice(body, "to", ends, 2, reterr);
    int64_t offset = body_take_int(body, "offset", BODY_NATURAL, reterr);
    int64_t time_ms = body_take_int(body, "time", BODY_NATURAL, reterr);
    int64_t shift = body_take_int(body, "shift", distances, reterr);
    TRY(body_finish(body, reterr));
    if ((to >= 0) + (offset >= 0) + (time_ms >= 0) + has_shift != 1 || shift == 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "give exactly one of the fields to, offset, time and shift, which must not "
                       "be 0");
    }
    if (to >= 0) {
        offset = to == 0 ? PYR_READ_FIRST : PYR_READ_END;
    }
    args->position =
        (struct position){.offset = offset, .is_time = time_ms >= 0, .timestamp_ms = time_ms};
    args->shift = has_shift ? shift : 0;
    return PYR_OK;
}

/* Add the commands that undo @reset or, if it is NULL, the deletion of @group to @json. */
static void put_group_undo(struct json *json,
                           const struct group_reset *reset,
                           const char *name,
                           const struct pyr_group *group)
{
    char *text = nullptr;
    size_t bytes = 0;
    FILE *out = open_memstream(&text, &bytes);

    if (!out) {
        return;
    }
    if (reset) {
        group_reset_put_undo(out, "pyralog", reset);
    } else {
        group_put_restore(out, "pyralog", name, group);
    }
    if (fclose(out) == 0) {
        json_put_text(json, "undo", text);
    }
    free(text);
}

static enum pyr_err run_reset(struct http_request *request,
                              const struct reset_request *args,
                              struct group_reset *reset,
                              struct pyr_error *reterr)
{
    bool is_all = args->partition == PYR_PARTITION_ALL;
    uint32_t first = is_all ? 0 : (uint32_t)args->partition;
    struct client_partition *partition = nullptr;
    struct pyr_group *after = nullptr;

    TRY(api_partition_open(request->client, args->topic, first, &reset->topic, &partition, reterr));
    uint32_t count = is_all ? client_topic_partitions(request->client->client, reset->topic) : 1;
    TRY(group_reset_begin(reset, first, count, reterr));
    TRY(args->shift != 0 ? group_reset_shift(reset, args->shift, reterr)
                         : group_reset_to(reset, &args->position, reterr));
    TRY(group_reset_check(reset, reterr));
    if (!args->is_dry_run) {
        TRY(group_reset_apply(reset, reterr));
        TRY(pyr_group_read(request->client, reset->name, &after, reterr));
    }
    struct json json = json_start(request->out);
    if (after) {
        group_put_json(&json, reset->name, after);
    }
    group_reset_list(nullptr, &json, reset);
    put_group_undo(&json, reset, reset->name, nullptr);
    json_finish(&json);
    pyr_group_free(after);
    return PYR_OK;
}

static enum pyr_err reset_group(struct http_request *request, struct pyr_error *reterr)
{
    struct group_reset reset = {.client = request->client, .name = request->args[0]};
    struct reset_request args = {0};

    TRY(parse_reset(request->state, &args, reterr));
    enum pyr_err err = run_reset(request, &args, &reset, reterr);
    group_reset_end(&reset);
    client_topic_close(request->client->client, reset.topic);
    return err;
}

static enum pyr_err redrive_group(struct http_request *request, struct pyr_error *reterr)
{
    const struct redrive_options options = {
        .group = request->args[0],
        .topic = body_take_text(request->state, "topic", reterr),
        .deadline_ns = client_deadline_ns(request->client->client, REDRIVE_MS),
        .budget = request->budget};
    struct redrive_result result;

    TRY(body_finish(request->state, reterr));
    TRY(redrive_run(request->client, &options, &result, reterr));
    redrive_put_json(request->out, &result);
    return PYR_OK;
}

static enum pyr_err delete_group(struct http_request *request, struct pyr_error *reterr)
{
    const char *name = request->args[0];
    struct pyr_group *group = nullptr;

    TRY(pyr_group_read(request->client, name, &group, reterr));
    struct json json = json_start(request->out);
    json_put_text(&json, "deleted", name);
    put_group_undo(&json, nullptr, name, group);
    json_finish(&json);
    pyr_group_free(group);
    return pyr_group_delete(request->client, name, reterr);
}

/* -- Transactions -- */

static enum pyr_err get_transactions(struct http_request *request, struct pyr_error *reterr)
{
    struct transaction_list list = {0};
    int64_t all = 0;
    TRY(http_query_int(request, "all", 0, 1, &all, reterr));
    const struct transaction_query query = {.filter.only_open = !all,
                                            .count_max = TRANSACTIONS_LISTED_MAX,
                                            .allows_partial = true};
    enum pyr_err err = transactions_read(request->client->client, &query, &list, reterr);
    if (err == PYR_OK) {
        transactions_print(request->out, true, &list);
    }
    transactions_release(&list);
    return err;
}

static enum pyr_err get_transaction(struct http_request *request, struct pyr_error *reterr)
{
    return transaction_describe(request->client->client, request->args[0], request->out, true,
                                reterr);
}

static enum pyr_err abort_transaction(struct http_request *request, struct pyr_error *reterr)
{
    TRY(body_finish(request->state, reterr));
    json_print_one(request->out, "aborted", request->args[0]);
    return transaction_abort(request->client->client, request->args[0], reterr);
}

/* -- Any operation of wire/ops.def -- */

static enum pyr_err run_operation(struct http_request *request, struct pyr_error *reterr)
{
    const char *arguments[WIRE_ARGUMENTS_MAX];
    char data[4096];
    size_t used = 0;
    size_t count = 0;
    char *result = nullptr;

    for (cJSON *field = ((cJSON *)request->state)->child; field; field = field->next) {
        struct strbuf text = strbuf_of(data + used, sizeof data - used);
        if (cJSON_IsString(field)) {
            strbuf_format(&text, "%s=%s", field->string, field->valuestring);
        } else if (cJSON_IsNumber(field)) {
            strbuf_format(&text, "%s=%.15g", field->string, field->valuedouble);
        } else if (cJSON_IsBool(field)) {
            strbuf_format(&text, "%s=%s", field->string, cJSON_IsTrue(field) ? "true" : "false");
        } else {
            return err_set(reterr, PYR_ERR_INVALID,
                           "field '%.64s': expected a string, a number, true or false",
                           field->string);
        }
        used += text.count + 1;
        if (text.is_truncated || used >= sizeof data || count == WIRE_ARGUMENTS_MAX) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "an operation takes at most %d arguments and %zu bytes",
                           WIRE_ARGUMENTS_MAX, sizeof data);
        }
        arguments[count++] = text.data;
    }
    TRY(pyr_admin_call(request->client, request->args[0], arguments, count, &result, reterr));
    (void)fputs(result, request->out);
    free(result);
    return PYR_OK;
}

/* test/cluster/test_http_api.py checks that these tables and openapi.json agree. */
const struct http_route http_node_routes[] = {
    {"GET", "/api/v1/why", HTTP_JSON, get_why, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/doctor", HTTP_JSON, get_doctor, HTTP_ROUTE_LONG},
    {"GET", "/api/v1/nodes/{node}/debug/{page...}", HTTP_JSON, get_node_page, HTTP_ROUTE_LONG},
    {"GET", "/api/v1/nodes/{node}/{page}", HTTP_JSON, get_node_page, HTTP_ROUTE_NORMAL},
    {.pattern = nullptr},
};

const struct http_route http_record_routes[] = {
    {"POST", "/api/v1/topics/{topic}/records", HTTP_JSON, records_produce, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/topics/{topic}/partitions/{partition}/records", HTTP_JSON, records_fetch,
     HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/topics/{topic}/tail", HTTP_EVENTS, records_tail, HTTP_ROUTE_LONG},
    {.pattern = nullptr},
};

const struct http_route http_api_routes[] = {
    {"GET", "/api/v1/openapi.json", HTTP_JSON, get_openapi, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/cluster", HTTP_JSON, get_cluster, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/topics", HTTP_JSON, get_topics, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/topics", HTTP_JSON, create_topic, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/topics/{topic}", HTTP_JSON, get_topics, HTTP_ROUTE_NORMAL},
    {"PATCH", "/api/v1/topics/{topic}", HTTP_JSON, alter_topic, HTTP_ROUTE_NORMAL},
    {"DELETE", "/api/v1/topics/{topic}", HTTP_JSON, delete_topic, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/groups", HTTP_JSON, get_groups, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/groups/{group}", HTTP_JSON, get_group, HTTP_ROUTE_NORMAL},
    {"DELETE", "/api/v1/groups/{group}", HTTP_JSON, delete_group, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/groups/{group}/offsets", HTTP_JSON, reset_group, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/groups/{group}/redrive", HTTP_JSON, redrive_group, HTTP_ROUTE_LONG},
    {"GET", "/api/v1/transactions", HTTP_JSON, get_transactions, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/transactions/{id}", HTTP_JSON, get_transaction, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/transactions/{id}/abort", HTTP_JSON, abort_transaction, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/admin/{operation}", HTTP_JSON, run_operation, HTTP_ROUTE_NORMAL},
    {.pattern = nullptr},
};
