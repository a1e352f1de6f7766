/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a request to the registry: its body, its caller's rights, its memory and its errors.
 */
#include <stdarg.h>
#include <strings.h>

#include "client/consumer/fetcher.h"
#include "protocol/http/body.h"
#include "protocol/registry/internal.h"
#include "schema/parse/check.h"

#define REGISTRY_JSON "application/vnd.schemaregistry.v1+json"

enum { CLIENT_TIMEOUT_MS = 15000 };

/* -- Errors -- */

enum pyr_err registry_refuse(struct registry_call *call,
                             enum registry_error number,
                             struct pyr_error *reterr,
                             const char *format,
                             ...)
{
    char message[PYR_ERROR_MESSAGE_MAX];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    call->error_number = number;
    call->request->status = number < 1000 ? number : number / 100;
    return err_set(reterr, call->request->status == 404 ? PYR_ERR_NOT_FOUND : PYR_ERR_INVALID, "%s",
                   message);
}

void registry_put_error(struct http_request *request, const struct pyr_error *error)
{
    const struct registry_call *call = request->state;
    unsigned number = request->status;
    struct json json = json_start(request->out);

    if (call && call->error_number != 0) {
        number = (unsigned)call->error_number;
    } else if (number == 403 || number >= 500) {
        number = (100 * number) + 1;
    }
    request->content_type = REGISTRY_JSON;
    json_put_uint(&json, "error_code", number);
    json_put_text(&json, "message", error->message);
    json_finish(&json);
}

/* -- Rights -- */

bool registry_may(const struct registry_call *call,
                  enum acl_operation operation,
                  struct bytes subject)
{
    return call->is_unrestricted ||
           access_allows(call->acls, bytes_of_text(call->request->user), call->request->address,
                         (struct acl_action){operation, ACL_SUBJECT, subject}, (struct bytes){0});
}

bool registry_denies(const struct registry_call *call,
                     enum acl_operation operation,
                     struct bytes subject)
{
    for (uint32_t index = 0; index < call->acls.count; index++) {
        const struct wire_access *acl = &call->acls.entries[index];
        bool has_operation = acl->operation == operation || acl->operation == ACL_ALL;
        if (acl->permission == ACL_DENY && has_operation && acl_covers(acl, subject)) {
            return true;
        }
    }
    return false;
}

enum pyr_err registry_require(const struct registry_call *call,
                              enum acl_operation operation,
                              struct bytes subject,
                              struct pyr_error *reterr)
{
    if (subject.count == 0
            ? call->is_unrestricted || (call->request->cluster_operations >> operation & 1)
            : registry_may(call, operation, subject)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_DENIED,
                   "permission denied: user '%s' needs an ACL that allows '%s' on the %s%.*s%s",
                   call->request->user, acl_operation_names[operation],
                   subject.count > 0 ? "subject '" : "cluster", TEXT_ARGS(subject),
                   subject.count > 0 ? "'" : "");
}

static enum pyr_err read_rights(struct registry_call *call, struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_SCHEMA_ACCESS, .as.schema_access.with_acls = true};
    const struct wire_schema_access_response *response =
        &call->rights.response.as.schema_access_response;

    if (!call->request->login) {
        call->is_unrestricted = true;
        return PYR_OK;
    }
    TRY(client_run(call->request->client->client, nullptr, &message, &call->rights, reterr));
    call->is_unrestricted = response->is_unrestricted;
    call->acls = (struct access_table){response->rows, response->row_count};
    return PYR_OK;
}

/* -- Arguments -- */

bool registry_flag(const struct registry_call *call, const char *name)
{
    const char *value = http_query(call->request, name);

    return value && strcasecmp(value, "true") == 0;
}

enum pyr_err registry_check_subject(struct registry_call *call,
                                    struct bytes subject,
                                    struct pyr_error *reterr)
{
    bool is_valid =
        subject.count > 0 && subject.count <= SUBJECT_BYTES_MAX && strbuf_is_utf8(subject);

    for (size_t at = 0; at < subject.count; at++) {
        is_valid &= subject.data[at] >= ' ' && subject.data[at] != 0x7f;
    }
    if (!is_valid) {
        return registry_refuse(
            call, REFUSAL_BAD_SUBJECT, reterr,
            "a subject must have 1 to %d bytes of UTF-8, and no control characters",
            SUBJECT_BYTES_MAX);
    }
    if (subject.count >= 2 && memcmp(subject.data, ":.", 2) == 0) {
        return registry_refuse(
            call, REFUSAL_BAD_SUBJECT, reterr,
            "the subject '%.*s' names a context, and Pyralog's registry has no contexts",
            TEXT_ARGS(subject));
    }
    return PYR_OK;
}

enum pyr_err registry_take_subject(struct registry_call *call,
                                   enum acl_operation operation,
                                   struct pyr_error *reterr)
{
    const char *subject = call->request->args[0];
    bool names_default_context = strncmp(subject, ":.:", strlen(":.:")) == 0;

    call->subject = bytes_of_text(subject + (names_default_context ? strlen(":.:") : 0));
    TRY(registry_check_subject(call, call->subject, reterr));
    return registry_require(call, operation, call->subject, reterr);
}

/* -- Memory -- */

/* Charge the caller for what the call @ctx holds, and for @more bytes. */
static bool admit_call_bytes(void *ctx, size_t more)
{
    struct registry_call *call = ctx;
    const struct reader_budget *budget = call->request->patient_budget;
    size_t bytes = more + call->body_region.bytes + call->region.bytes + call->writes.capacity +
                   call->response.capacity + call->job.capacity + call->result.capacity;

    if (bytes > call->charged_bytes && !call->lacks_memory) {
        call->lacks_memory = !budget->charge(budget->ctx, (int64_t)(bytes - call->charged_bytes));
        call->charged_bytes = call->lacks_memory ? call->charged_bytes : bytes;
    }
    return !call->lacks_memory;
}

struct outbuf registry_buffer(struct registry_call *call)
{
    return (struct outbuf){.io = call->region.io,
                           .bytes_max = SCHEMA_JOB_BYTES_MAX,
                           .admit = admit_call_bytes,
                           .ctx = call};
}

enum pyr_err registry_charge(struct registry_call *call, struct pyr_error *reterr)
{
    if (!admit_call_bytes(call, 0)) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the request does not fit into the memory that is free for this user; "
                       "retry, or raise limits.memory");
    }
    if (call->region.has_failed || call->writes.has_failed || call->response.has_failed ||
        call->result.has_failed) {
        return registry_refuse(call, REFUSAL_TOO_LARGE, reterr,
                               "the request needs more than %d MiB; ask for less, or delete old "
                               "versions of the subject",
                               SCHEMA_JOB_BYTES_MAX >> 20);
    }
    return PYR_OK;
}

/* Free all but what registry_put_error needs. A client may take long to read the response. */
static void call_clear(struct registry_call *call)
{
    const struct reader_budget *budget = call->request->patient_budget;

    pyr_kv_reader_close(call->reader);
    IGNORE_ERROR(pyr_kv_close(call->kv, nullptr), "a served table buffers no writes");
    if (call->request->login) {
        client_call_release(call->request->client->client, &call->rights);
    }
    region_clear(&call->body_region);
    region_clear(&call->region);
    outbuf_free(&call->writes);
    outbuf_free(&call->response);
    outbuf_free(&call->job);
    outbuf_free(&call->result);
    (void)budget->charge(budget->ctx, -(int64_t)call->charged_bytes);
}

static void call_release(void *state)
{
    struct registry_call *call = state;

    io_free(call->registry->api->io, call);
}

/* -- Running a handler -- */

static enum pyr_err open_client(struct registry *registry,
                                struct pyr_client **ret_client,
                                struct pyr_error *reterr)
{
    struct http_api *api = registry->api;
    const struct api_client_setup setup = {api->io, api->client_address, &(struct client_login){0},
                                           api->tls};
    struct pyr_client_options options = {0};
    enum pyr_err err = PYR_OK;

    options.name = "schema-registry";
    options.timeout_ms = CLIENT_TIMEOUT_MS;
    (void)pthread_mutex_lock(&api->lock);
    if (api->is_stopping) {
        err = err_set(reterr, PYR_ERR_CLOSED, "the node is stopping");
    } else if (!registry->client) {
        err = api_client_create(&setup, &options, &registry->client, reterr);
        if (err == PYR_OK) {
            client_fail_on_full_disk(registry->client->client);
        }
    }
    *ret_client = registry->client;
    (void)pthread_mutex_unlock(&api->lock);
    return err;
}

enum pyr_err registry_prepare(struct http_request *request, struct pyr_error *reterr)
{
    struct registry *registry = request->ctx;
    struct io *io = registry->api->io;
    struct registry_call *call = io_alloc(io, sizeof *call, alignof(struct registry_call));

    if (!call) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory for a request to the schema registry");
    }
    request->state = call;
    request->release = call_release;
    call->request = request;
    call->registry = registry;
    call->subject = bytes_of_text("");
    call->body_region = call->region = (struct region){.io = io, .bytes_max = SCHEMA_JOB_BYTES_MAX};
    call->writes = call->response = call->job = call->result = registry_buffer(call);
    return open_client(registry, &call->client, reterr);
}

static enum pyr_err call_begin(struct registry_call *call, struct pyr_error *reterr)
{
    TRY(read_rights(call, reterr));
    if (call->request->method[0] == 'P') { /* POST or PUT. */
        TRY(body_check_value_count("the request body", call->request->body, reterr));
        (void)admit_call_bytes(call, json_tree_bytes(call->request->body));
        TRY(registry_charge(call, reterr));
        TRY_WRAP(json_tree_parse(call->request->body, &call->body_region, &call->body, reterr),
                 reterr, "the request body");
        if (!json_is(call->body, JSON_OBJECT)) {
            return err_set(reterr, PYR_ERR_INVALID, "the request body must be a JSON object");
        }
    }
    return storage_open(call, reterr);
}

static enum pyr_err run_read(struct registry_call *call,
                             handler_fn *handler,
                             struct pyr_error *reterr)
{
    TRY(handler(call, reterr));
    return registry_charge(call, reterr);
}

static enum pyr_err serve_call(struct registry_call *call,
                               enum pyr_err (*runner)(struct registry_call *call,
                                                      handler_fn *handler,
                                                      struct pyr_error *reterr),
                               handler_fn *handler,
                               struct pyr_error *reterr)
{
    enum pyr_err err = call_begin(call, reterr);

    if (err == PYR_OK) {
        err = runner(call, handler, reterr);
    }
    if (err == PYR_OK && call->request->out) {
        (void)fwrite(outbuf_bytes(&call->response).data, 1, call->response.count,
                     call->request->out);
    }
    call_clear(call);
    return err;
}

enum pyr_err registry_run_change(struct registry_call *call,
                                 handler_fn *handler,
                                 struct pyr_error *reterr)
{
    return serve_call(call, storage_change, handler, reterr);
}

void registry_stop(struct registry *registry)
{
    if (registry->client) {
        client_abort(registry->client->client);
    }
}

/* -- The table of routes -- */

#define REGISTRY_ROUTE(method, pattern, name, runner)                                        \
    static enum pyr_err serve_##name(struct http_request *request, struct pyr_error *reterr) \
    {                                                                                        \
        return serve_call(request->state, runner, registry_##name, reterr);                  \
    }
#define REGISTRY_ALIAS(method, pattern, name)
#include "protocol/registry/routes.def"
#undef REGISTRY_ALIAS
#undef REGISTRY_ROUTE

/* Some clients end each path with a slash. */
const struct http_route registry_routes[] = {
#define REGISTRY_ALIAS(method, pattern, name)                          \
    {method, pattern, REGISTRY_JSON, serve_##name, HTTP_ROUTE_NORMAL}, \
        {method, pattern "/", REGISTRY_JSON, serve_##name, HTTP_ROUTE_NORMAL},
#define REGISTRY_ROUTE(method, pattern, name, runner) REGISTRY_ALIAS(method, pattern, name)
#include "protocol/registry/routes.def"
#undef REGISTRY_ROUTE
#undef REGISTRY_ALIAS
    {.pattern = nullptr},
};
