/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the text that a node parses before a client has logged in, and the records of access
 * entries. For SCRAM, the first line of the input is the client's first message, and the rest is
 * its second, which follows the right nonce if it starts with a comma. No input may log in. For
 * HTTP, the lines are the request's target and the values of its headers.
 *
 * Covers protocol/http/authorization.c.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "fuzz/fuzz.h"
#include "metadata/records.h"
#include "protocol/http/authorization.h"
#include "protocol/http/route.h"
#include "security/scram.h"

static void try_login(struct bytes first, struct bytes second)
{
    struct scram server = {0};
    if (!scram_server_begin(&server, first)) {
        return;
    }
    server.credential = credential_for_unknown(
        first.count % 2 ? CREDENTIAL_SHA_256 : CREDENTIAL_SHA_512, 1, bytes_of_text(server.user));
    if (!scram_server_challenge(&server)) {
        return;
    }
    char data[2 * SCRAM_TEXT_BYTES];
    struct strbuf text = strbuf_of(data, sizeof data);
    if (second.count > 0 && second.data[0] == ',') {
        strbuf_format(&text, "c=%s,r=%s", server.header, server.nonce);
        strbuf_put_bytes(&text, second);
        second = (struct bytes){(const uint8_t *)data, text.count};
    }
    ASSERT(!scram_server_finish(&server, second));
}

static void try_authorization(const char *header)
{
    struct http_secret secret = {.is_token = false};
    if (http_secret_parse(header, &secret)) {
        const char *password = secret.is_token ? secret.text : strchr(secret.text, '\0') + 1;
        ASSERT(secret.text[HTTP_SECRET_BYTES - 1] == '\0');
        ASSERT(password[0] != '\0' && strlen(password) < SECRET_BYTES_MAX);
    }
}

/* Do what the HTTP server does with a request before the login. */
static void try_http(struct bytes input)
{
    enum { TARGET, AUTHORIZATION, HOST, ORIGIN, FETCH_SITE, CONTENT_TYPE, USER_AGENT, LINE_COUNT };
    static const struct http_route routes[] = {{.method = "GET", .pattern = "/a/{x}/b/{y}/{z...}"},
                                               {.method = "POST", .pattern = "/a/{x}"},
                                               {.method = "POST", .pattern = "/"},
                                               {0}};
    static struct http_request request;
    char *lines[LINE_COUNT] = {0};
    char *text = calloc(1, input.count + 1);
    ASSERT(text);
    char *rest = memcpy(text, input.data, input.count);
    for (size_t index = 0; index < LINE_COUNT && rest; index++) {
        lines[index] = strdup(strsep(&rest, "\n")); /* Lets the sanitizer see each line's end. */
    }
    const struct route_headers headers = {lines[HOST], lines[ORIGIN], lines[FETCH_SITE],
                                          lines[CONTENT_TYPE], lines[USER_AGENT]};
    struct pyr_error error;
    memset(&request, 0, sizeof request);
    request.method = input.count % 2 ? "GET" : "POST";
    (void)snprintf(request.target, sizeof request.target, "%s", lines[TARGET]);
    if (route_parse(&request, &error) == PYR_OK && route_find(routes, &request) &&
        route_check_access(&request, &headers, "a.example:1, b", &error) == PYR_OK &&
        lines[AUTHORIZATION]) {
        try_authorization(lines[AUTHORIZATION]);
    }
    for (size_t index = 0; index < LINE_COUNT; index++) {
        free(lines[index]);
    }
    free(text);
}

/* FCT-1: a record that decodes has only this encoding. */
static void try_record(struct bytes key, struct bytes value)
{
    struct metadata_record record;
    struct metadata_encoded_record again;
    if (metadata_record_decode(key, value, &record, nullptr) == PYR_OK &&
        record.kind == METADATA_RECORD_ACCESS) {
        metadata_record_encode(&record, &again);
        ASSERT(bytes_equal(key, (struct bytes){again.key, again.key_bytes}));
        ASSERT(bytes_equal(value, (struct bytes){again.value, again.value_bytes}));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    const uint8_t *end = count > 0 ? memchr(data, '\n', count) : nullptr;
    if (end) {
        const struct bytes first = {data, (size_t)(end - data)};
        const struct bytes second = {end + 1, count - first.count - 1};
        try_login(first, second);
        try_record(first, second);
        try_http((struct bytes){data, count});
    }
    return 0;
}
