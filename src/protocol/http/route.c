/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/route.h"

#include <ctype.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/json.h"
#include "base/parse.h"
#include "base/time_units.h"
#include "io/system.h"

/* -- Parsing and matching -- */

/* Decode the percent escapes of @text in place. An invalid escape is kept as it is. */
static char *unescape(char *text)
{
    char *to = text;
    for (const char *at = text; *at; at++, to++) {
        if (*at == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])) {
            *to = (char)strtol((const char[]){at[1], at[2], '\0'}, nullptr, 16);
            at += 2;
        } else {
            *to = *at;
        }
    }
    *to = '\0';
    return text;
}

enum pyr_err route_parse(struct http_request *request, struct pyr_error *reterr)
{
    char *rest = memcpy(request->parsed, request->target, sizeof request->target);
    request->path = strsep(&rest, "?");
    for (const char *at = request->target; *at; at++) {
        if ((unsigned char)*at <= ' ' || strncmp(at, "%00", 3) == 0) {
            return err_set(reterr, PYR_ERR_INVALID, "the URL contains a control character");
        }
    }
    for (size_t count = 0; rest && *rest; count++) {
        if (count == HTTP_QUERY_MAX) {
            return err_set(reterr, PYR_ERR_INVALID, "too many query parameters (maximum %d)",
                           HTTP_QUERY_MAX);
        }
        char *value = strsep(&rest, "&");
        for (char *plus = strchr(value, '+'); plus; plus = strchr(plus, '+')) {
            *plus = ' ';
        }
        request->query[count][0] = unescape(strsep(&value, "="));
        request->query[count][1] = value ? unescape(value) : "";
    }
    return PYR_OK;
}

/* Return whether the path of @request matches @pattern, and set its args. */
static bool path_matches(struct http_request *request, const char *pattern)
{
    /* The args are separated in the path, so they fit into a buffer of its size. */
    char *spare = request->parsed + HTTP_TARGET_BYTES_MAX;
    const char *path = request->path;
    size_t count = 0;
    memset(request->args, 0, sizeof request->args);
    while (*pattern) {
        if (*pattern != '{' && *pattern != *path) {
            return false;
        }
        if (*pattern != '{') {
            pattern++;
            path++;
            continue;
        }
        pattern = strchr(pattern, '}') + 1;
        size_t bytes = strcspn(path, pattern[-2] == '.' ? "" : "/");
        if (bytes == 0 || count == HTTP_ARGS_MAX) {
            return false;
        }
        memcpy(spare, path, bytes);
        spare[bytes] = '\0';
        request->args[count++] = unescape(spare);
        spare += bytes + 1;
        path += bytes;
    }
    return *path == '\0';
}

const struct http_route *route_find(const struct http_route *routes, struct http_request *request)
{
    for (const struct http_route *route = routes; route && route->pattern; route++) {
        if (!path_matches(request, route->pattern)) {
            continue;
        }
        request->status = strcmp(route->method, request->method) == 0 ? 200 : 405;
        if (request->status == 200) {
            return route;
        }
    }
    return nullptr;
}

/* -- Access -- */

/* Return whether @host, a Host header, names this node. An attacker's page can reach the node as
 * its own origin if the attacker's DNS name resolves to the node (DNS rebinding). An IP address
 * involves no DNS, so it is always safe. */
static bool host_is_allowed(const char *host, const char *hosts)
{
    size_t bytes = strcspn(host, ":");
    bool is_allowed = host[0] == '[' || strspn(host, "0123456789.") == bytes;
    for (const char *at = hosts; *at && !is_allowed; at += strcspn(at, ", ")) {
        at += strspn(at, ", ");
        size_t name_bytes = strcspn(at, ":, ");
        is_allowed = (name_bytes == 1 && *at == '*') ||
                     (name_bytes == bytes && strncasecmp(at, host, bytes) == 0);
    }
    return is_allowed;
}

/* Return whether a program has called the node by a name without a dot, such as that of a service
 * in a Compose file. Public DNS has no such names, and only a browser can be a victim of
 * rebinding. */
static bool is_service_call(const struct route_headers *headers)
{
    bool is_browser = headers->origin || headers->fetch_site ||
                      (headers->user_agent && strstr(headers->user_agent, "Mozilla/"));

    return !is_browser && !strchr(headers->host, '.');
}

static bool is_same_origin(const struct route_headers *headers)
{
    const char *site = headers->fetch_site;
    if (site && strcmp(site, "same-origin") != 0 && strcmp(site, "none") != 0) {
        return false;
    }
    const char *name = headers->origin ? strstr(headers->origin, "://") : nullptr;
    return !headers->origin || (name && headers->host && strcasecmp(name + 3, headers->host) == 0);
}

/* Return whether @type is HTTP_JSON, or a type such as application/vnd.schemaregistry.v1+json. */
static bool is_json_type(const char *type)
{
    size_t bytes = strcspn(type, "; ");

    return bytes >= strlen(HTTP_JSON) &&
           strncasecmp(type, "application/", strlen("application/")) == 0 &&
           (strncasecmp(type, HTTP_JSON, bytes) == 0 ||
            strncasecmp(type + bytes - strlen("+json"), "+json", strlen("+json")) == 0);
}

const char *route_choose_type(const char *type, const char *accept)
{
    bool wants_plain_json = accept && strstr(accept, HTTP_JSON) && !strstr(accept, "+json");

    return type && is_json_type(type) && wants_plain_json ? HTTP_JSON : type;
}

enum pyr_err route_check_access(struct http_request *request,
                                const struct route_headers *headers,
                                const char *hosts,
                                struct pyr_error *reterr)
{
    if (headers->host && !host_is_allowed(headers->host, hosts) && !is_service_call(headers)) {
        request->status = 403;
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%.255s' is not a known name of this node; use its IP address, or add the "
                       "name to network.http_allowed_hosts",
                       headers->host);
    }
    /* Other sites may link to the console's start page, which is static. */
    if (!is_same_origin(headers) && strcmp(request->path, "/") != 0) {
        request->status = 403;
        return err_set(reterr, PYR_ERR_INVALID, "requests from other web sites are not allowed");
    }
    /* An old browser sends neither header with a form, but a form cannot have these content types.
     * Confluent's registry takes the second for JSON. */
    const char *type = headers->content_type ? headers->content_type : "";
    bool is_json = is_json_type(type) || strcasecmp(type, "application/octet-stream") == 0;
    if (!is_json && strcmp(request->method, "GET") != 0 && strcmp(request->method, "DELETE") != 0) {
        request->status = 415;
        return err_set(reterr, PYR_ERR_INVALID, "a %s request needs the header Content-Type: %s",
                       request->method, HTTP_JSON);
    }
    return PYR_OK;
}

/* -- For handlers -- */

const char *http_query(const struct http_request *request, const char *name)
{
    for (size_t index = 0; index < HTTP_QUERY_MAX && request->query[index][0]; index++) {
        if (strcmp(request->query[index][0], name) == 0) {
            return request->query[index][1];
        }
    }
    return nullptr;
}

enum pyr_err http_query_int(const struct http_request *request,
                            const char *name,
                            int64_t min,
                            int64_t max,
                            int64_t *value,
                            struct pyr_error *reterr)
{
    const char *text = http_query(request, name);
    if (text && parse_number(text, (struct parse_range){min, max}, value, reterr) != PYR_OK) {
        err_wrap(reterr, "query parameter '%s'", name);
        return PYR_ERR_INVALID;
    }
    return PYR_OK;
}

bool http_sleep(const struct http_request *request, uint32_t ms)
{
    /* A stopping server shuts down every socket. A signal, such as the profiler's, ends a poll. */
    int64_t end_ms = (int64_t)kernel_now_mono_ns(nullptr) / NS_PER_MS + ms;
    struct pollfd watched = {.fd = request->socket, .events = POLLRDHUP};
    for (;;) {
        int64_t left_ms = end_ms - (int64_t)kernel_now_mono_ns(nullptr) / NS_PER_MS;
        int count = poll(&watched, 1, left_ms > 0 ? (int)left_ms : 0);
        if (count >= 0 || errno != EINTR) {
            return count == 0;
        }
    }
}

/* Return the code that the HTTP API has for @err. It makes fewer distinctions than the library. */
static enum pyr_err http_code_of(enum pyr_err err)
{
    switch ((uint32_t)err) {
    case PYR_ERR_OUTCOME_UNKNOWN:
        return PYR_ERR_TIMEOUT;
    case PYR_ERR_UNREACHABLE:
        return PYR_ERR_IO;
    case PYR_ERR_CANCELED:
        return PYR_ERR_CLOSED;
    default:
        return err;
    }
}

void http_put_error(FILE *out, const struct pyr_error *error)
{
    char buffer[32];
    struct strbuf code = strbuf_of(buffer, sizeof buffer);
    for (const char *at = err_name(http_code_of(error->code)) + strlen("PYR_ERR_"); *at; at++) {
        strbuf_format(&code, "%c", *at == '_' ? '_' : *at - 'A' + 'a');
    }
    struct json json = json_start(out);
    json_begin_object(&json, "error");
    json_put_text(&json, "code", buffer);
    json_put_text(&json, "message", error->message);
    json_finish(&json);
}

unsigned route_status_of(enum pyr_err err)
{
    static const unsigned statuses[] = {
        [PYR_ERR_INVALID] = 400,   [PYR_ERR_UNSUPPORTED] = 400, [PYR_ERR_OUT_OF_RANGE] = 400,
        [PYR_ERR_NOT_FOUND] = 404, [PYR_ERR_EXISTS] = 409,      [PYR_ERR_CONDITION] = 409,
        [PYR_ERR_TOO_LARGE] = 413, [PYR_ERR_IO] = 502,          [PYR_ERR_CLOSED] = 503,
        [PYR_ERR_TIMEOUT] = 504,   [PYR_ERR_DISK_FULL] = 507,   [PYR_ERR_UNAUTHENTICATED] = 401,
        [PYR_ERR_DENIED] = 403,    [PYR_ERR_TABLE_FULL] = 507};
    err = http_code_of(err);
    if ((size_t)err < COUNT_OF(statuses) && statuses[err] != 0) {
        return statuses[err];
    }
    return err_can_retry(err) ? 503 : 500;
}
