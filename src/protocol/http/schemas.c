/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/schemas.h"

#include <errno.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "base/limits.h"
#include "client/api.h"
#include "client/http_auth.h"
#include "protocol/http/body.h"
#include "schema/client/remote.h"
#include "security/credential.h"

enum { DECODER_BYTES_MAX = 8 * MIB, EXTERNAL_TIMEOUT_MS = 5000 };

struct http_schemas {
    struct decoder *decoder;
    struct remote remote; /* Unused without an external registry. */
};

enum pyr_err http_use_registry(struct http_api *api,
                               const char *url,
                               const char *login_file,
                               const char *ca_file,
                               struct pyr_error *reterr)
{
    char login[SECRET_BYTES_MAX];

    api->registry.url = url[0] ? url : nullptr;
    api->registry.ca_file = ca_file;
    if (url[0] && ca_file[0] && access(ca_file, R_OK) != 0) {
        err_fill_errno(reterr, errno, "schemas.registry_ca_file: cannot read '%s'", ca_file);
        return err_recode(reterr, PYR_ERR_INVALID);
    }
    if (!url[0] || !login_file[0]) {
        return PYR_OK;
    }
    TRY_WRAP(secret_read_file(login_file, login, reterr), reterr, "schemas.registry_login_file");
    char *password = login;
    const char *user = strsep(&password, ":");
    http_auth_format((struct client_login){.user = user, .password = password},
                     api->registry.authorization);
    secret_erase(login, sizeof login);
    return password ? PYR_OK
                    : err_set(reterr, PYR_ERR_INVALID,
                              "schemas.registry_login_file: '%s' must contain USER:PASSWORD",
                              login_file);
}

static bool has_client_gone(void *ctx)
{
    return !http_sleep(ctx, 0);
}

static enum pyr_err compile_in_worker(void *ctx,
                                      struct bytes job,
                                      struct outbuf *out,
                                      struct pyr_error *reterr)
{
    struct http_request *request = ctx;
    struct worker_call call = {.kind = WORKER_SCHEMA,
                               .job = job,
                               .timeout_ms = SCHEMA_CHECK_MS,
                               .result = out};
    unsigned status = request->status;
    enum pyr_err err = worker_call_run(request->ctx, request, &call, reterr);

    request->status = status; /* The request goes on, and shows the record as bytes. */
    return err;
}

static enum pyr_err create_decoder(struct http_request *request, struct pyr_error *reterr)
{
    const struct http_api *api = request->ctx;
    struct io *io = request->client->io;
    struct schema_source source = schema_source_of(request->client);

    if (!request->schemas) {
        request->schemas = io_alloc(io, sizeof *request->schemas, alignof(struct http_schemas));
    }
    struct http_schemas *schemas = request->schemas;
    if (schemas && !schemas->decoder) {
        schemas->remote = (struct remote){.region = {.io = io, .bytes_max = DECODER_BYTES_MAX},
                                          .ca_file = api->registry.ca_file,
                                          .timeout_ms = EXTERNAL_TIMEOUT_MS,
                                          .is_canceled = has_client_gone,
                                          .ctx = request,
                                          .compile = compile_in_worker};
        if (api->registry.url) {
            (void)snprintf(schemas->remote.url, sizeof schemas->remote.url, "%s",
                           api->registry.url);
            memcpy(schemas->remote.authorization, api->registry.authorization,
                   sizeof api->registry.authorization);
            source = remote_source(&schemas->remote);
        }
        schemas->decoder = decoder_create(io, source, DECODER_BYTES_MAX);
    }
    if (!schemas || !schemas->decoder) {
        err_fill(reterr, PYR_ERR_NO_MEMORY, "out of memory for decoding records");
        return PYR_ERR_NO_MEMORY;
    }
    schemas->decoder->budget = *request->budget;
    schemas->decoder->is_canceled = has_client_gone;
    schemas->decoder->ctx = request;
    return PYR_OK;
}

enum pyr_err http_schemas_open(struct http_request *request, struct pyr_error *reterr)
{
    const char *raw = http_query(request, "raw");

    if (raw && strcmp(raw, "true") != 0 && strcmp(raw, "false") != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "raw must be true or false");
    }
    return raw && strcmp(raw, "true") == 0 ? PYR_OK : create_decoder(request, reterr);
}

struct decoder *http_decoder(const struct http_request *request)
{
    return request->schemas ? request->schemas->decoder : nullptr;
}

/* The errors of encoding describe the schema, and an external registry is asked with the node's
 * login. So the user must be allowed to write before a schema is even looked up. */
static enum pyr_err authorize_encoding(const struct http_request *request, struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_SCHEMA_ACCESS,
                                   .as.schema_access.topic = bytes_of_text(request->args[0])};
    struct pyr_error error; /* A call that succeeds after a retry must leave @reterr unchanged. */

    if (strlen(request->args[0]) > WIRE_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "the topic name '%.64s...' is too long",
                       request->args[0]);
    }
    if (request->login &&
        client_run(request->client->client, nullptr, &message, nullptr, &error) != PYR_OK) {
        return err_set(reterr, error.code, "%s", error.message);
    }
    return PYR_OK;
}

static bool take_schema(struct http_request *request,
                        cJSON *body,
                        enum field_kind kind,
                        struct pyr_error *error)
{
    const char *name = kind == FIELD_KEY ? "key_schema" : "value_schema";
    const cJSON *message =
        body_take(body, kind == FIELD_KEY ? "key_message" : "value_message", cJSON_String, error);
    const char *schema = nullptr;
    char number[24];

    if (cJSON_IsNumber(cJSON_GetObjectItemCaseSensitive(body, name))) {
        (void)snprintf(number, sizeof number, "%d",
                       (int)body_take_int(body, name, (struct parse_range){1, INT32_MAX}, error));
        schema = number;
    } else {
        schema = cJSON_GetStringValue(body_take(body, name, cJSON_String, error));
    }
    if (!schema || error->code != PYR_OK || authorize_encoding(request, error) != PYR_OK ||
        create_decoder(request, error) != PYR_OK) {
        return false;
    }
    error->code = decoder_choose(http_decoder(request), kind, schema, request->args[0],
                                 cJSON_GetStringValue(message), error);
    return true;
}

struct decoder *http_take_schemas(struct http_request *request,
                                  cJSON *body,
                                  bool has_keys,
                                  struct pyr_error *error)
{
    bool has_key_schema = has_keys && take_schema(request, body, FIELD_KEY, error);

    return take_schema(request, body, FIELD_VALUE, error) || has_key_schema ? http_decoder(request)
                                                                            : nullptr;
}

bool http_serve_layout(struct http_request *request, int socket)
{
    const struct timeval patience = {.tv_sec = 1}; /* A worker that was taken over may not read. */
    struct bytes layout = {0};
    struct schema_query query = {.subject = nullptr};
    struct layout_response response;

    memset(&response, 0, sizeof response);
    if (recv(socket, &query.id, sizeof query.id, MSG_DONTWAIT) != sizeof query.id) {
        return false;
    }
    enum pyr_err err = create_decoder(request, &response.error);
    if (err == PYR_OK) {
        struct decoder *decoder = http_decoder(request);
        struct outbuf *out = &decoder->scratch; /* The request is charged for this buffer. */
        outbuf_clear(out);
        err =
            decoder->source.fetch(decoder->source.ctx, &query, &response.id, out, &response.error);
        layout = outbuf_bytes(out);
    }
    response.error.code = err;
    response.layout_bytes = (uint32_t)layout.count;
    return setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience) == 0 &&
           worker_send(socket, (struct bytes){(const uint8_t *)&response, sizeof response}) &&
           worker_send(socket, layout);
}

enum pyr_err http_schemas_check(const struct http_request *request, struct pyr_error *reterr)
{
    const struct decoder *decoder = http_decoder(request);

    if (!decoder || !decoder->was_refused) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "the decoded records do not fit into the memory that is free for this user; "
                   "retry, ask for raw=true, or raise limits.memory");
}

void http_schemas_close(struct http_request *request)
{
    struct http_schemas *schemas = request->schemas;

    if (schemas) {
        struct io *io = schemas->remote.region.io;
        decoder_destroy(schemas->decoder);
        remote_close(&schemas->remote);
        io_free(io, schemas);
        request->schemas = nullptr;
    }
}
