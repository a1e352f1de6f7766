/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the responses of S3 and of the services that issue credentials for it.
 *
 * The first line of the input names a source of credentials and a verb by their initials, such as
 * "wl". Each further line is the response to one HTTP request: three digits, a space and the body.
 * In a body, a tab stands for a line break. This file replaces the HTTP client.
 */
#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"
#include "io/by_path.h"
#include "objstore/internal.h"
#include "sim/io/io.h"

#define PREFIX     "topics/"
#define TOKEN_FILE "/token"

enum { KEYS_MAX = 4, STATUS_BYTES = 4 };

static struct bytes responses;

/* A response must not be able to add a line to a later request. */
static void check_request(const struct http_call *call)
{
    ASSERT(!strpbrk(call->url, " \r\n"));
    for (size_t index = 0; index < HTTP_CALL_HEADERS_MAX && call->headers[index]; index++) {
        ASSERT(!strpbrk(call->headers[index], "\r\n"));
        ASSERT(strchr(call->headers[index], ':'));
    }
}

enum pyr_err http_call(struct http_call *call, struct pyr_error *reterr)
{
    const struct bytes line = fuzz_take_until(&responses, '\n');

    check_request(call);
    if (line.count < STATUS_BYTES) {
        return err_set(reterr, PYR_ERR_IO, "the connection was refused");
    }
    const struct bytes body = bytes_after(line, STATUS_BYTES);
    call->status = (line.data[0] & 15U) * 100 + (line.data[1] & 15U) * 10 + (line.data[2] & 15U);
    bool is_success = call->status / 100 == 2;
    if (is_success && body.count > call->buffer.count) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "the response is too large");
    }
    uint8_t *out = is_success ? call->buffer.data : (uint8_t *)call->error_body;
    size_t count = is_success ? body.count : MIN(body.count, sizeof call->error_body - 1);
    for (size_t at = 0; at < count; at++) {
        out[at] = body.data[at] == '\t' ? '\n' : body.data[at];
    }
    call->buffer_count = is_success ? count : 0;
    return PYR_OK;
}

void http_disconnect(void *)
{
}

/* With any other @initial, the credentials come from the instance role. */
static void choose_source(uint8_t initial)
{
    ASSERT(clearenv() == 0);
    if (initial == 'e') {
        (void)setenv("AWS_ACCESS_KEY_ID", "id", 1);
        (void)setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
    } else if (initial == 'w') {
        (void)setenv("AWS_WEB_IDENTITY_TOKEN_FILE", TOKEN_FILE, 1);
    } else if (initial == 'c') {
        (void)setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/role", 1);
        (void)setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", TOKEN_FILE, 1);
    }
}

static void check_listing(const struct object_request *request)
{
    ASSERT(request->count <= KEYS_MAX);
    for (size_t index = 0; index < request->count; index++) {
        const char *key = (const char *)request->data.data + (index * OBJECT_KEY_BYTES);
        ASSERT(memchr(key, '\0', OBJECT_KEY_BYTES));
        ASSERT(strncmp(key, PREFIX, strlen(PREFIX)) == 0 && !strstr(key, "/.."));
    }
}

/* This calls s3_run, because object_store_call sleeps between its retries. */
static void try_request(struct store_client *client, uint8_t initial)
{
    uint8_t data[KEYS_MAX * OBJECT_KEY_BYTES] = {0};
    struct object_request request = {.verb = initial == 'g'   ? OBJECT_GET
                                             : initial == 'p' ? OBJECT_PUT
                                             : initial == 'd' ? OBJECT_DELETE
                                                              : OBJECT_LIST,
                                     .key = PREFIX,
                                     .after = PREFIX "0",
                                     .data = {data, sizeof data},
                                     .position = 1,
                                     .is_exclusive = true,
                                     .deadline_ns = IO_TIME_NEVER};

    enum pyr_err err = s3_run(client, &request);
    fuzz_check_error(err, &request.error);
    ASSERT(request.count <= sizeof data);
    if (request.verb == OBJECT_LIST) {
        check_listing(&request);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct io *io;
    if (!io) {
        io = sim_io(sim_create(&(struct sim_options){.disk = sim_disk_create()}));
        ASSERT(io_path_replace(io, TOKEN_FILE, "/new", bytes_of_text("t\n"), false, nullptr) ==
               PYR_OK);
    }
    responses = (struct bytes){data, count};
    const struct bytes initials = fuzz_take_until(&responses, '\n');
    const struct object_store_options options = {.url = "s3://bucket/prod"};
    struct object_store *store = nullptr;

    if (initials.count >= 2) {
        choose_source(initials.data[0]);
        ASSERT(object_store_open(io, &options, &store, nullptr) == PYR_OK);
        try_request(container_of(store, struct store_client, base), initials.data[1]);
        object_store_close(store);
    }
    return 0;
}
