/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/client/remote.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#include "client/api.h"
#include "client/http_auth.h"
#include "schema/client/documents.h"
#include "schema/codec/logical.h"
#include "security/credential.h"

struct remote_path remote_path(const char *before, struct bytes subject, const char *format, ...)
{
    struct remote_path path;
    struct strbuf text = strbuf_of(path.text, sizeof path.text);
    va_list arguments;

    strbuf_put(&text, before);
    for (size_t at = 0; at < subject.count; at++) {
        uint8_t byte = subject.data[at];
        strbuf_format(&text,
                      byte < 0x80 && (isalnum(byte) || byte == '-' || byte == '_' || byte == '.')
                          ? "%c"
                          : "%%%02X",
                      byte);
    }
    va_start(arguments, format);
    (void)vsnprintf(path.text + text.count, sizeof path.text - text.count, format, arguments);
    va_end(arguments);
    return path;
}

void remote_set_url(struct remote *remote, const char *url)
{
    const char *scheme_end = strstr(url, "://");
    const char *first = scheme_end ? scheme_end + strlen("://") : url;
    const char *end = strrchr(first, '@');
    char data[SECRET_BYTES_MAX];
    struct strbuf login = strbuf_of(data, sizeof data);

    (void)snprintf(remote->url, sizeof remote->url, "%.*s%s", (int)(first - url), url,
                   end ? end + 1 : first);
    for (const char *at = first; end && at < end; at++) {
        bool is_escape =
            at[0] == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2]);
        strbuf_format(&login, "%c",
                      is_escape ? (int)strtol((const char[]){at[1], at[2], '\0'}, nullptr, 16)
                                : *at);
        at += is_escape ? 2 : 0;
    }
    char *password = data;
    const char *user = strsep(&password, ":");
    if (end) {
        http_auth_format((struct client_login){.user = user, .password = password ? password : ""},
                         remote->authorization);
    }
    secret_erase(data, sizeof data);
}

enum pyr_err remote_of_cluster(struct remote *remote,
                               struct pyr_client *client,
                               struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_SCHEMA_ACCESS};
    struct client_call call;
    enum pyr_err err = client_run(client->client, nullptr, &message, &call, reterr);

    if (err == PYR_OK) {
        remote->tls = client_tls(client->client);
        (void)snprintf(remote->url, sizeof remote->url, "%s://%.*s", http_scheme(remote->tls),
                       TEXT_ARGS(call.response.as.schema_access_response.http_address));
        http_auth_format(client_login_of(client->client), remote->authorization);
    }
    client_call_release(client->client, &call);
    return err;
}

void remote_close(struct remote *remote)
{
    http_disconnect(remote->connection);
    remote->connection = nullptr;
    region_clear(&remote->region);
    secret_erase(remote->authorization, sizeof remote->authorization);
}

/* -- Requests -- */

static bool admit_remote_bytes(void *ctx, size_t bytes)
{
    enum { COPIES = 3 }; /* A text is in its buffer, in the region, and there again as a tree. */

    const struct remote *remote = ctx;
    const struct outbuf *layout = remote->layout;

    return !layout || !layout->admit ||
           layout->admit(layout->ctx, remote->region.bytes + (COPIES * bytes));
}

static struct outbuf remote_buffer(struct remote *remote)
{
    return (struct outbuf){.io = remote->region.io,
                           .bytes_max = remote->region.bytes_max,
                           .admit = admit_remote_bytes,
                           .ctx = remote};
}

static ssize_t keep_response(void *ctx, const char *data, size_t bytes)
{
    struct outbuf *response = ctx;

    outbuf_put(response, (struct bytes){(const uint8_t *)data, bytes});
    return response->has_failed ? 0 : (ssize_t)bytes;
}

static enum pyr_err send_request(struct remote *remote,
                                 struct http_call *call,
                                 struct outbuf *response,
                                 struct pyr_error *reterr)
{
    char login[sizeof "Authorization: " + HTTP_AUTHORIZATION_BYTES];

    if (strncmp(remote->url, "http://", strlen("http://")) != 0 &&
        strncmp(remote->url, "https://", strlen("https://")) != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "its URL must start with http:// or https://");
    }
    if (strchr(remote->url, ',')) {
        return err_set(reterr, PYR_ERR_INVALID, "give one URL, not a list");
    }
    call->out = fopencookie(response, "w", (cookie_io_functions_t){.write = keep_response});
    if (!call->out) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a response");
    }
    /* The cluster's own login travels only over TLS. That of another registry is the user's
     * choice. */
    (void)snprintf(login, sizeof login, "Authorization: %s", remote->authorization);
    call->headers[0] = "Accept: application/vnd.schemaregistry.v1+json, application/json";
    call->headers[1] = remote->ca_file && remote->authorization[0] ? login : nullptr;
    enum pyr_err err = http_call(call, reterr);
    (void)fclose(call->out);
    secret_erase(login, sizeof login);
    call->headers[1] = nullptr;
    return response->has_failed ? err_set(reterr, PYR_ERR_TOO_LARGE, "its response is too large")
                                : err;
}

static enum pyr_err explain_refusal(const struct remote *remote,
                                    unsigned status,
                                    const struct json_node *response,
                                    struct pyr_error *reterr)
{
    struct bytes message = json_text(json_get(response, "message"));
    enum pyr_err err = status == 401                                     ? PYR_ERR_UNAUTHENTICATED
                       : status == 403                                   ? PYR_ERR_DENIED
                       : status == 404                                   ? PYR_ERR_NOT_FOUND
                       : status == 409                                   ? PYR_ERR_CONDITION
                       : status == 422 || status == 400 || status == 413 ? PYR_ERR_INVALID
                                                                         : PYR_ERR_IO;

    if (message.data) {
        return err_set(reterr, err, "%.*s", (int)MIN(message.count, PYR_ERROR_MESSAGE_MAX),
                       (const char *)message.data);
    }
    return err_set(reterr, err == PYR_ERR_NOT_FOUND ? PYR_ERR_IO : err,
                   "the schema registry at %s responded with HTTP status %u, and without a message",
                   remote->url, status);
}

enum pyr_err remote_call(struct remote *remote,
                         const char *method,
                         const char *path,
                         struct bytes body,
                         struct json_node **ret_response,
                         struct pyr_error *reterr)
{
    char url[REMOTE_URL_BYTES];
    size_t base_bytes = strlen(remote->url);
    struct outbuf response = remote_buffer(remote);
    struct http_call call = {.tls = remote->tls,
                             .url = url,
                             .authorization = remote->authorization,
                             .content_type =
                                 body.data ? "application/vnd.schemaregistry.v1+json" : nullptr,
                             .body = body,
                             .timeout_ms = remote->timeout_ms,
                             .out_bytes_max = response.bytes_max,
                             .is_canceled = remote->is_canceled,
                             .ctx = remote->ctx,
                             .method = method,
                             .ca_file = remote->ca_file,
                             .connection = &remote->connection,
                             .hides_url = true};
    struct json_node *parsed = nullptr;

    base_bytes -= base_bytes > 0 && remote->url[base_bytes - 1] == '/';
    (void)snprintf(url, sizeof url, "%.*s%s", (int)base_bytes, remote->url, path);
    enum pyr_err err = send_request(remote, &call, &response, reterr);
    if (err == PYR_OK) {
        err = json_tree_parse(region_copy(&remote->region, outbuf_bytes(&response)),
                              &remote->region, &parsed, reterr);
    }
    outbuf_free(&response);
    if (call.status >= 300) {
        remote->refusal = json_get_int(parsed, "error_code", call.status);
        return explain_refusal(remote, call.status, parsed, reterr);
    }
    TRY_WRAP(err, reterr, "the schema registry at %s", remote->url);
    if (ret_response) {
        *ret_response = parsed;
    }
    return PYR_OK;
}

/* -- Layouts -- */

static enum pyr_err load_remote_version(void *ctx,
                                        struct bytes subject,
                                        int64_t version,
                                        struct json_node **ret_schema,
                                        struct pyr_error *reterr)
{
    return remote_get(
        ctx, remote_path("/subjects/", subject, "/versions/%" PRId64 "?deleted=true", version).text,
        ret_schema, reterr);
}

static struct remote_path path_of_query(const struct schema_query *query)
{
    struct remote_path path = {""};
    struct strbuf text = strbuf_of(path.text, sizeof path.text);

    if (query->subject) {
        return remote_path("/subjects/", bytes_of_text(query->subject),
                           "/versions/latest?" EXACT_QUERY);
    }
    if (query->id.number != 0) {
        strbuf_format(&text, "/schemas/ids/%" PRId32, query->id.number);
    } else {
        strbuf_put(&text, "/schemas/guids/");
        logical_put_uuid(&text, query->id.guid);
    }
    strbuf_put(&text, "?" EXACT_QUERY);
    return path;
}

static enum pyr_err compile_remote(struct remote *remote,
                                   const struct json_node *schema,
                                   struct outbuf *out,
                                   struct pyr_error *reterr)
{
    struct outbuf job = remote_buffer(remote);
    struct outbuf result = job;
    struct json_node *parsed = nullptr;

    outbuf_format(&job, "{\"was_text\":%s,\"schema\":{",
                  json_is(json_get(schema, "was_text"), JSON_TRUE) ? "true" : "false");
    enum pyr_err err = documents_put(&job, schema, load_remote_version, remote, reterr);
    outbuf_put_text(&job, "}}");
    if (err == PYR_OK) {
        err = remote->compile(remote->ctx, outbuf_bytes(&job), &result, reterr);
    }
    if (err == PYR_OK) {
        err = json_tree_parse(outbuf_bytes(&result), &remote->region, &parsed, reterr);
    }
    (void)outbuf_decode_base64(out, json_text(json_get(parsed, "layout")));
    outbuf_free(&result);
    outbuf_free(&job);
    return err;
}

static enum pyr_err fetch_from_remote(void *ctx,
                                      const struct schema_query *query,
                                      int32_t *ret_id,
                                      struct outbuf *out,
                                      struct pyr_error *reterr)
{
    struct remote *remote = ctx;
    struct json_node *schema = nullptr;

    remote->layout = out;
    enum pyr_err err = remote_get(remote, path_of_query(query).text, &schema, reterr);
    if (err == PYR_OK) {
        bool is_by_id = query->id.number != 0 && !query->subject;
        *ret_id = is_by_id ? query->id.number : (int32_t)json_get_int(schema, "id", 0);
        err = compile_remote(remote, schema, out, reterr);
    }
    remote->layout = nullptr;
    region_clear(&remote->region);
    return err;
}

struct schema_source remote_source(struct remote *remote)
{
    return (struct schema_source){fetch_from_remote, remote};
}
