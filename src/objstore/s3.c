/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 protocol. A signed Content-MD5 protects the body of a PUT, because some servers accept a
 * body that does not match its SHA-256.
 */
#include <inttypes.h>
#include <time.h>

#include "base/time_units.h"
#include "objstore/internal.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
#define PAYLOAD_HASH    "UNSIGNED-PAYLOAD"

enum { STALL_S = 20, S3_KEY_BYTES = 1025, LIST_ENTRY_BYTES = 2048, LIST_HEAD_BYTES = 16384 };

/* A connection that is kept open, and the buffers of the request that is using it. */
struct s3_connection {
    struct s3_connection *next;
    struct store_client *client;
    void *http;
    struct http_call call;
    struct aws_keys keys;
    char path[4 * S3_KEY_BYTES];
    char query[12 * S3_KEY_BYTES];
    char url[16 * S3_KEY_BYTES];
    char headers[2 * AWS_TOKEN_BYTES];
    char authorization[HTTP_AUTHORIZATION_BYTES];
};

#define EXPIRED_TOKEN "the session token is invalid or has expired"

/* The first row that matches a response explains it. */
static const struct cause {
    unsigned status_min;
    unsigned status_max;
    const char *code; /* The <Code> in the response's body, or NULL for any. */
    enum pyr_err err;
    const char *advice; /* NULL: name the permission that the request needs. */
} causes[] = {
    {404, 404, "NoSuchKey", PYR_ERR_NOT_FOUND, "the object does not exist"},
    {412, 412, nullptr, PYR_ERR_EXISTS, "the object already exists"},
    {300, 599, "NoSuchBucket", PYR_ERR_INVALID, "create the bucket, or correct its name"},
    {300, 599, "InvalidAccessKeyId", PYR_ERR_DENIED, "the store does not know the key id"},
    {300, 599, "SignatureDoesNotMatch", PYR_ERR_DENIED, "the secret key is wrong"},
    {300, 599, "ExpiredToken", PYR_ERR_DENIED, EXPIRED_TOKEN},
    {300, 599, "InvalidToken", PYR_ERR_DENIED, EXPIRED_TOKEN},
    {300, 599, "InvalidTokenId", PYR_ERR_DENIED, EXPIRED_TOKEN}, /* From MinIO. */
    {300, 599, "TokenRefreshRequired", PYR_ERR_DENIED, EXPIRED_TOKEN},
    {300, 599, "RequestTimeTooSkewed", PYR_ERR_INVALID, "correct this machine's clock"},
    {300, 599, "InvalidObjectState", PYR_ERR_INVALID, "the object was archived; restore it"},
    {300, 599, "AuthorizationHeaderMalformed", PYR_ERR_INVALID,
     "set the region to that of the bucket"},
    {300, 309, nullptr, PYR_ERR_INVALID, "set the region and the endpoint to those of the bucket"},
    {403, 403, nullptr, PYR_ERR_DENIED, nullptr},
    {300, 599, "BadDigest", PYR_ERR_IO, "the upload was damaged in transit"},
    {409, 409, nullptr, PYR_ERR_IO, "another request is writing the object"},
    {429, 429, nullptr, PYR_ERR_IO, "the store is overloaded"},
    {500, 599, nullptr, PYR_ERR_IO, "the store is overloaded or failing"},
};

static const struct cause untrusted_cause = {
    .err = PYR_ERR_IO,
    .advice = "check the host name, or set AWS_CA_BUNDLE to the CA's file"};

static const struct cause unknown_cause = {.err = PYR_ERR_IO,
                                           .advice =
                                               "check that this endpoint is right and serves S3"};

static const struct {
    const char *method;
    const char *advice;
} verbs[OBJECT_VERB_COUNT] = {
    [OBJECT_GET] = {"GET", "allow s3:GetObject"},
    [OBJECT_PUT] = {"PUT", "allow s3:PutObject"},
    [OBJECT_DELETE] = {"DELETE", "allow s3:DeleteObject"},
    [OBJECT_LIST] = {"GET", "allow s3:ListBucket"},
};

static const char *host_of(const char *endpoint)
{
    return strncmp(endpoint, "https://", 8) == 0  ? endpoint + 8
           : strncmp(endpoint, "http://", 7) == 0 ? endpoint + 7
                                                  : "";
}

static enum pyr_err set_region(struct store_client *client,
                               const char *given,
                               struct pyr_error *reterr)
{
    char *region = client->region;
    if (!given || !*given) {
        given = aws_variable("AWS_REGION", aws_variable("AWS_DEFAULT_REGION", nullptr));
    }
    if (given || !aws_profile_get(client->io, "region", region, AWS_NAME_BYTES)) {
        (void)snprintf(region, AWS_NAME_BYTES, "%s", given ? given : "us-east-1");
    }
    if (region[strspn(region, NAME_CHARACTERS)] != '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "expected a region such as eu-west-1");
    }
    return PYR_OK;
}

enum pyr_err s3_configure(struct store_client *client,
                          const struct object_store_options *options,
                          struct pyr_error *reterr)
{
    const char *bucket = client->url + strlen("s3://");
    int count = (int)strspn(bucket, NAME_CHARACTERS);
    const char *prefix = bucket + count + (bucket[count] == '/');
    if (count == 0 || (*prefix && bucket[count] != '/') || strpbrk(prefix, "@?") ||
        !object_key_is_valid(bucket)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "expected s3://BUCKET/PREFIX, without a host, credentials or a query");
    }
    (void)snprintf(client->prefix, sizeof client->prefix, "%s%s", prefix, *prefix ? "/" : "");
    (void)snprintf(client->bucket_path, sizeof client->bucket_path, "/%.*s", count, bucket);
    TRY(set_region(client, options->region, reterr));
    struct strbuf endpoint = strbuf_of(client->endpoint, sizeof client->endpoint);
    const char *given = options->endpoint;
    if (!given || !*given) {
        given = aws_variable("AWS_ENDPOINT_URL_S3", aws_variable("AWS_ENDPOINT_URL", nullptr));
    }
    if (given) {
        strbuf_format(&endpoint, "%.*s", (int)strlen(given) - (given[strlen(given) - 1] == '/'),
                      given);
    } else if (strchr(client->bucket_path, '.')) { /* Amazon's certificate would not match. */
        strbuf_format(&endpoint, "https://s3.%s.amazonaws.com", client->region);
    } else {
        strbuf_format(&endpoint, "https://%.*s.s3.%s.amazonaws.com", count, bucket, client->region);
        client->bucket_path[0] = '\0';
    }
    const char *host = host_of(client->endpoint);
    if (!*host || host[strspn(host, NAME_CHARACTERS ":[]")] != '\0' || endpoint.is_truncated) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "expected an endpoint such as https://HOST:PORT, without credentials or a path");
    }
    return PYR_OK;
}

/* Write the headers of @request, sign them, and add them to the connection's call. */
static bool set_headers(struct s3_connection *connection, const struct object_request *request)
{
    const struct store_client *client = connection->client;
    const struct aws_keys *keys = &connection->keys;
    struct strbuf text = strbuf_of(connection->headers, sizeof connection->headers);
    struct strbuf login = strbuf_of(connection->authorization, sizeof connection->authorization);
    char now[sizeof "20130524T000000Z"];
    struct tm utc;
    bool is_ok = gmtime_r(&(time_t){io_now_wall_ms(client->io) / MS_PER_S}, &utc) &&
                 strftime(now, sizeof now, "%Y%m%dT%H%M%SZ", &utc) > 0;
    if (request->verb == OBJECT_PUT) {
        strbuf_put(&text, "content-md5:");
        is_ok &= sigv4_put_md5(&text, connection->call.body);
        strbuf_put(&text, "\n");
    }
    strbuf_format(&text, "host:%s\n", host_of(client->endpoint));
    if (request->verb == OBJECT_PUT && request->is_exclusive) {
        strbuf_put(&text, "if-none-match:*\n");
    } else if (request->verb == OBJECT_GET) {
        strbuf_format(&text, "range:bytes=%" PRIu64 "-%" PRIu64 "\n", request->position,
                      request->position + connection->call.buffer.count - 1);
    }
    strbuf_format(&text, "x-amz-content-sha256:" PAYLOAD_HASH "\nx-amz-date:%s\n",
                  is_ok ? now : "");
    if (keys->token[0]) {
        strbuf_format(&text, "x-amz-security-token:%s\n", keys->token);
    }
    const struct sigv4_request signing = {
        connection->call.method, connection->path, connection->query, text.data, PAYLOAD_HASH, now,
        client->region,          keys->id,         keys->secret};
    strbuf_put(&login, "authorization:");
    is_ok = is_ok && sigv4_sign(&signing, &login);
    connection->call.headers[0] = login.data;
    for (size_t index = 1; text.data && *text.data && index < HTTP_CALL_HEADERS_MAX; index++) {
        connection->call.headers[index] = strsep(&text.data, "\n");
    }
    return is_ok;
}

static const struct cause *find_cause(const struct http_call *call)
{
    const struct aws_error_code code = aws_error_code_of(call);

    for (size_t index = 0; index < COUNT_OF(causes); index++) {
        const struct cause *cause = &causes[index];
        if (call->status >= cause->status_min && call->status <= cause->status_max &&
            (!cause->code || strcmp(cause->code, code.text) == 0)) {
            return cause;
        }
    }
    return call->is_untrusted ? &untrusted_cause : &unknown_cause;
}

/* Turn the @failure of a call into the error of @request, with advice. */
static enum pyr_err explain(const struct s3_connection *connection,
                            const struct pyr_error *failure,
                            struct object_request *request)
{
    const struct cause *cause = find_cause(&connection->call);
    if (cause->err == PYR_ERR_DENIED) {
        aws_expire_keys(connection->client);
        return err_set(
            &request->error, cause->err, "%s: %s (credentials from %s)", failure->message,
            cause->advice ? cause->advice : verbs[request->verb].advice, connection->keys.source);
    }
    bool keeps_code = failure->code == PYR_ERR_TIMEOUT || failure->code == PYR_ERR_CLOSED;
    return err_set(&request->error, keeps_code ? failure->code : cause->err, "%s (%s): %s",
                   failure->message, connection->client->endpoint, cause->advice);
}

/* Send @request with the connection's query, and receive the response into @buffer. */
static enum pyr_err exchange(struct s3_connection *connection,
                             struct object_request *request,
                             struct bytes_mut buffer)
{
    struct store_client *client = connection->client;
    struct strbuf path = strbuf_of(connection->path, sizeof connection->path);
    struct strbuf url = strbuf_of(connection->url, sizeof connection->url);
    struct pyr_error failure;
    connection->call = (struct http_call){.method = verbs[request->verb].method,
                                          .url = url.data,
                                          .buffer = buffer,
                                          .stall_s = STALL_S,
                                          .connection = &connection->http,
                                          .hides_url = true};
    TRY(aws_get_keys(client, &connection->keys, &request->error));
    strbuf_format(&path, "%s/", client->bucket_path);
    if (request->verb != OBJECT_LIST) {
        sigv4_put_encoded(&path, client->prefix, "/");
        sigv4_put_encoded(&path, request->key, "/");
    }
    strbuf_format(&url, "%s%s%s%s", client->endpoint, path.data, connection->query[0] ? "?" : "",
                  connection->query);
    if (request->verb == OBJECT_PUT) {
        connection->call.content_type = ""; /* S3 would want this header signed. */
        connection->call.body = (struct bytes){request->data.data, request->data.count};
    }
    if (!set_headers(connection, request)) {
        return err_set(&request->error, PYR_ERR_INVALID, "OpenSSL cannot compute MD5 or SHA-256");
    }
    uint64_t now_ns = io_now_mono_ns(client->io);
    if (now_ns >= request->deadline_ns) {
        return err_set(&request->error, PYR_ERR_TIMEOUT, "timed out; the store is slow");
    }
    connection->call.timeout_ms = (uint32_t)((request->deadline_ns - now_ns) / NS_PER_MS);
    return aws_call(client, &connection->call, &failure) == PYR_OK
               ? PYR_OK
               : explain(connection, &failure, request);
}

/* Add the next page to the keys of @request. @token is empty before the first page, and after the
 * last. A page may be short, or even empty, without being the last. */
static enum pyr_err list_page(struct s3_connection *connection,
                              struct object_request *request,
                              struct bytes_mut buffer,
                              char token[2 * S3_KEY_BYTES])
{
    const char *prefix = connection->client->prefix;
    size_t limit = request->data.count / OBJECT_KEY_BYTES;
    char name[S3_KEY_BYTES];
    char *xml = (char *)buffer.data;
    struct strbuf query = strbuf_of(connection->query, sizeof connection->query);
    strbuf_put(&query, *token ? "continuation-token=" : "");
    sigv4_put_encoded(&query, token, "");
    strbuf_format(&query, "%slist-type=2&max-keys=%zu&prefix=", *token ? "&" : "",
                  MIN(limit - request->count, OBJECT_LIST_MAX));
    sigv4_put_encoded(&query, prefix, "");
    sigv4_put_encoded(&query, request->key, "");
    if (request->after[0] && !*token) {
        strbuf_put(&query, "&start-after=");
        sigv4_put_encoded(&query, prefix, "");
        sigv4_put_encoded(&query, request->after, "");
    }
    TRY(exchange(connection, request, buffer));
    xml[connection->call.buffer_count] = '\0';
    bool is_truncated = strstr(xml, "<IsTruncated>true") != nullptr;
    (void)aws_xml_get(is_truncated ? xml : "", "<NextContinuationToken>", token,
                      (size_t)2 * S3_KEY_BYTES);
    if (!strstr(xml, "</ListBucketResult>") || (is_truncated && !*token)) {
        return explain(connection, &(struct pyr_error){PYR_ERR_IO, "invalid listing"}, request);
    }
    for (const char *at = xml; at && request->count < limit;) {
        at = aws_xml_get(at, "<Key>", name, sizeof name);
        const char *key = strncmp(name, prefix, strlen(prefix)) == 0 ? name + strlen(prefix) : "";
        size_t count = strlen(key);
        if (count > 0 && count < OBJECT_KEY_BYTES && key[count - 1] != '/' &&
            object_key_is_valid(key) && strncmp(key, request->key, strlen(request->key)) == 0) {
            memcpy(request->data.data + OBJECT_KEY_BYTES * request->count++, key, count + 1);
        }
    }
    return PYR_OK;
}

static enum pyr_err list(struct s3_connection *connection, struct object_request *request)
{
    char token[2 * S3_KEY_BYTES] = "";
    size_t limit = request->data.count / OBJECT_KEY_BYTES;
    size_t bytes = LIST_HEAD_BYTES + MIN(limit, OBJECT_LIST_MAX) * LIST_ENTRY_BYTES;
    const struct bytes_mut buffer = {io_alloc_raw(connection->client->io, bytes + 1, 1), bytes};
    if (!buffer.data) {
        return err_set(&request->error, PYR_ERR_IO, "out of memory");
    }
    enum pyr_err err = PYR_OK;
    do {
        err = list_page(connection, request, buffer, token);
    } while (err == PYR_OK && token[0] && request->count < limit);
    io_free(connection->client->io, buffer.data);
    return err;
}

static enum pyr_err transfer(struct s3_connection *connection, struct object_request *request)
{
    /* S3 returns no body for a PUT or DELETE, unlike a web server. HTTP has no empty range. */
    uint8_t unwanted[1];
    bool is_get = request->verb == OBJECT_GET;
    const struct bytes_mut spare = {unwanted, sizeof unwanted};
    connection->query[0] = '\0';
    enum pyr_err err =
        exchange(connection, request, is_get && request->data.count > 0 ? request->data : spare);
    unsigned status = connection->call.status;
    if ((is_get && status == 416) || (request->verb == OBJECT_DELETE && err == PYR_ERR_NOT_FOUND)) {
        return PYR_OK;
    }
    if (err == PYR_OK && is_get && status != 206 && request->position > 0) {
        return explain(connection, &(struct pyr_error){PYR_ERR_IO, "the range was ignored"},
                       request);
    }
    request->count = is_get ? MIN(connection->call.buffer_count, request->data.count) : 0;
    return err;
}

enum pyr_err s3_run(struct store_client *client, struct object_request *request)
{
    (void)pthread_mutex_lock(&client->lock);
    struct s3_connection *connection = client->idle;
    client->idle = connection ? connection->next : nullptr;
    (void)pthread_mutex_unlock(&client->lock);
    if (!connection) {
        connection = io_alloc(client->io, sizeof *connection, alignof(struct s3_connection));
    }
    if (!connection) {
        return err_set(&request->error, PYR_ERR_IO, "out of memory");
    }
    connection->client = client;
    enum pyr_err err = (request->verb == OBJECT_LIST ? list : transfer)(connection, request);
    (void)pthread_mutex_lock(&client->lock);
    connection->next = client->idle;
    client->idle = connection;
    (void)pthread_mutex_unlock(&client->lock);
    return err;
}

void s3_close(struct store_client *client)
{
    for (struct s3_connection *connection = client->idle; connection; connection = client->idle) {
        client->idle = connection->next;
        http_disconnect(connection->http);
        io_free(client->io, connection);
    }
}
