/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests objstore/objstore.c, objstore/directory.c, io/object_store.c and security/sigv4.c.
 * cluster/test_object_store.py covers objstore/s3.c and objstore/aws.c, and runs the any_store
 * cases on the bucket in PYRALOG_TEST_BUCKET.
 */
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/checksum.h"
#include "io/by_path.h"
#include "lib/case.h"
#include "objstore/internal.h"

#define EMPTY_HASH "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

enum { MANY = 40 };

struct fixture {
    struct io *io;
    struct io_loop *loop;
    struct object_store *store;
    struct object_request *requests;
    char text[PATH_BYTES_MAX];
};

static void set_up_at(struct fixture *fixture, const char *url, const char *endpoint)
{
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &fixture->io, nullptr),
              PYR_OK);
    CHECK_INT(io_loop_create(fixture->io, &(struct io_loop_options){.ops_max = 1}, &fixture->loop),
              0);
    const struct object_store_options options = {url, endpoint, nullptr};
    CHECK_INT(object_store_open(fixture->io, &options, &fixture->store, nullptr), PYR_OK);
    fixture->requests = calloc(MANY, sizeof *fixture->requests);
}

static void set_up(struct fixture *fixture)
{
    set_up_at(fixture, aws_variable("PYRALOG_TEST_BUCKET", case_dir()), nullptr);
}

static void tear_down(struct fixture *fixture)
{
    object_store_close(fixture->store);
    io_loop_destroy(fixture->loop);
    io_destroy(fixture->io);
    free(fixture->requests);
}

/* Run a request with the other fields of the fixture's first one. */
static enum pyr_err call(struct fixture *fixture,
                         enum object_verb verb,
                         const char *key,
                         const void *data,
                         size_t count)
{
    struct object_request *request = fixture->requests;
    request->verb = verb;
    request->data = (struct bytes_mut){bytes_unconst(data), count};
    (void)snprintf(request->key, sizeof request->key, "%s", key);
    return object_store_call(fixture->store, request, nullptr);
}

static const char *list(struct fixture *fixture,
                        const char *prefix,
                        const char *after,
                        size_t limit)
{
    char keys[9][OBJECT_KEY_BYTES] = {""};
    struct strbuf text = strbuf_of(fixture->text, sizeof fixture->text);
    (void)snprintf(fixture->requests->after, OBJECT_KEY_BYTES, "%s", after);
    CHECK_INT(call(fixture, OBJECT_LIST, prefix, keys, limit * OBJECT_KEY_BYTES), PYR_OK);
    for (size_t index = 0; index < fixture->requests->count; index++) {
        strbuf_format(&text, "%s,", keys[index]);
    }
    return text.data;
}

static void on_done(struct object_request *request)
{
    CHECK(!request->ctx);
    request->ctx = request;
}

/* Start MANY requests, each with its key as its data. Each pair competes for one key. */
static void start_many(struct fixture *fixture, enum object_verb verb)
{
    for (int index = 0; index < MANY; index++) {
        struct object_request *request = &fixture->requests[index];
        *request = (struct object_request){.verb = verb, .is_exclusive = true, .done = on_done};
        request->data = (struct bytes_mut){(uint8_t *)request->key, OBJECT_KEY_BYTES};
        (void)snprintf(request->key, sizeof request->key, "many/%d", index / 2);
        object_store_start(fixture->store, fixture->loop, request);
        CHECK(!request->ctx);
    }
}

/* Wait for those requests, and return how many have ended with @err. */
static int count_results(struct fixture *fixture, enum pyr_err err)
{
    int count = 0;
    while (io_loop_pending(fixture->loop) > 0) {
        io_loop_wait(fixture->loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(fixture->loop);
    }
    for (int index = 0; index < MANY; index++) {
        count += fixture->requests[index].ctx && fixture->requests[index].error.code == err;
    }
    return count;
}

TEST(any_store, reads_ranges)
{
    static const size_t ranges[][3] = {{0, 3 * MIB, 3 * MIB},
                                       {7, MIB, MIB},
                                       {3 * MIB - 2, 9, 2},
                                       {3 * MIB, 9, 0},
                                       {0, 0, 0}};
    const char *key = "odd =+%&\xc3\xa9/key";
    struct fixture fixture;
    set_up(&fixture);
    uint8_t *data = io_alloc(fixture.io, 6 * MIB, 1);
    for (size_t index = 0; index < 3 * MIB; index++) {
        data[index] = (uint8_t)(index % 251);
    }
    CHECK_INT(call(&fixture, OBJECT_PUT, key, nullptr, 0), PYR_OK);
    CHECK_INT(call(&fixture, OBJECT_PUT, key, data, 3 * MIB), PYR_OK);
    for (size_t index = 0; index < COUNT_OF(ranges); index++) {
        const struct bytes expected = {data + ranges[index][0], ranges[index][2]};
        fixture.requests->position = ranges[index][0];
        CHECK_INT(call(&fixture, OBJECT_GET, key, data + 3 * MIB, ranges[index][1]), PYR_OK);
        CHECK(bytes_equal((struct bytes){data + 3 * MIB, fixture.requests->count}, expected));
        CHECK_INT(fixture.requests->crc, checksum_crc32c(0, expected));
    }
    CHECK_INT(call(&fixture, OBJECT_DELETE, key, nullptr, 0), PYR_OK);
    CHECK_INT(call(&fixture, OBJECT_DELETE, key, nullptr, 0), PYR_OK);
    CHECK_INT(call(&fixture, OBJECT_GET, key, data, 1), PYR_ERR_NOT_FOUND);
    CHECK(strstr(fixture.requests->error.message, key) != nullptr);
    CHECK_INT(fixture.store->bytes[OBJECT_PUT], 3 * MIB);
    CHECK_INT(fixture.store->failures, 0);
    CHECK_INT(call(&fixture, OBJECT_GET, "a/../../b", data, 1), PYR_ERR_INVALID);
    CHECK_INT(fixture.store->failures, 1);
    io_free(fixture.io, data);
    tear_down(&fixture);
}

TEST(any_store, lists_in_pages)
{
    static const char *const keys[] = {"l/b/2", "l/a/d/1", "l/a/m/&", "l/c", "l/b/1", "l2"};
    struct fixture fixture;
    set_up(&fixture);
    for (size_t index = 0; index < COUNT_OF(keys); index++) {
        CHECK_INT(call(&fixture, OBJECT_PUT, keys[index], "x", 1), PYR_OK);
    }
    CHECK_TEXT(list(&fixture, "l/", "", 9), "l/a/d/1,l/a/m/&,l/b/1,l/b/2,l/c,");
    CHECK_TEXT(list(&fixture, "l/", "l/a/d/~", 3), "l/a/m/&,l/b/1,l/b/2,");
    CHECK_TEXT(list(&fixture, "l/", "l/b/", 1), "l/b/1,");
    CHECK_TEXT(list(&fixture, "", "l/b/1", 3), "l/b/2,l/c,l2,");
    CHECK_TEXT(list(&fixture, "l/", "l/c", 9), "");
    CHECK_TEXT(list(&fixture, "none/", "", 9), "");
    tear_down(&fixture);
}

TEST(any_store, lets_one_exclusive_writer_win)
{
    struct fixture fixture;
    set_up(&fixture);
    start_many(&fixture, OBJECT_PUT);
    CHECK_INT(count_results(&fixture, PYR_OK), MANY / 2);
    CHECK_INT(count_results(&fixture, PYR_ERR_EXISTS), MANY / 2);
    start_many(&fixture, OBJECT_DELETE);
    CHECK_INT(count_results(&fixture, PYR_OK), MANY);
    CHECK_TEXT(list(&fixture, "many/", "", 9), "");
    tear_down(&fixture);
}

TEST(directory, is_down_while_it_is_missing)
{
    struct fixture fixture;
    (void)snprintf(fixture.text, sizeof fixture.text, "%s/missing", case_dir());
    set_up_at(&fixture, fixture.text, nullptr);
    for (enum object_verb verb = 0; verb < OBJECT_VERB_COUNT; verb++) {
        CHECK_INT(call(&fixture, verb, verb == OBJECT_LIST ? "a/" : "a/b", fixture.text,
                       OBJECT_KEY_BYTES),
                  PYR_ERR_IO);
    }
    tear_down(&fixture);
}

TEST(directory, keeps_only_uploads_in_progress)
{
    struct fixture fixture;
    set_up(&fixture);
    for (int age = 0; age < 2; age++) {
        (void)snprintf(fixture.text, sizeof fixture.text, "%s/.pyralog-upload-%lld-1",
                       fixture.store->url, io_now_wall_ms(fixture.io) - age * 7200000LL);
        CHECK_INT(symlink("nothing", fixture.text), 0);
    }
    CHECK_INT(object_store_probe(fixture.store, nullptr), PYR_OK);
    CHECK_TEXT(list(&fixture, "", "", 9), "");
    CHECK_INT(io_dir_count(fixture.io, fixture.store->url), 1);
    tear_down(&fixture);
}

TEST(s3, cancels_requests_that_hang)
{
    struct fixture fixture;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK_INT(bind(listener, (void *)&address, sizeof address), 0);
    CHECK_INT(listen(listener, MANY), 0);
    CHECK_INT(getsockname(listener, (void *)&address, &(socklen_t){sizeof address}), 0);
    CHECK_INT(setenv("AWS_ACCESS_KEY_ID", "id", 0) + setenv("AWS_SECRET_ACCESS_KEY", "key", 0), 0);
    (void)snprintf(fixture.text, sizeof fixture.text, "http://127.0.0.1:%d",
                   ntohs(address.sin_port));
    set_up_at(&fixture, "s3://bucket", fixture.text);
    start_many(&fixture, OBJECT_PUT);
    int accepted = accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
    fixture.store->cancel(fixture.store, fixture.loop);
    CHECK_INT(count_results(&fixture, PYR_ERR_CLOSED), MANY);
    CHECK_INT(close(accepted) + close(listener), 0);
    tear_down(&fixture);
}

TEST(s3, finds_the_bucket_and_refuses_secrets_in_urls)
{
    static const char *const rows[][3] = {
        {"s3://b/p/q/", "", "https://b.s3.r.amazonaws.com/p/q/"},
        {"s3://b.c", "", "https://s3.r.amazonaws.com/b.c/"},
        {"s3://b/p", "http://[::1]:9/", "http://[::1]:9/b/p/"},
        {"s3://id:hunter2@b/p", "", nullptr},
        {"s3://b/p?key=hunter2", "", nullptr},
        {"s3://b", "https://id:hunter2@host", nullptr},
        {"s3://b", "host:9000", nullptr},
        {"s3://b/../c", "", nullptr},
        {"s3://", "", nullptr},
        {"gs://hunter2", "", nullptr},
    };
    struct fixture fixture;
    CHECK_INT(unsetenv("AWS_ENDPOINT_URL") + unsetenv("AWS_ENDPOINT_URL_S3"), 0);
    set_up(&fixture);
    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        const struct object_store_options options = {rows[index][0], rows[index][1], "r"};
        struct object_store *store = nullptr;
        struct pyr_error error;
        if (object_store_open(fixture.io, &options, &store, &error) != PYR_OK) {
            CHECK(!rows[index][2] && !strstr(error.message, "hunter2"));
            continue;
        }
        const struct store_client *client = container_of(store, struct store_client, base);
        struct strbuf text = strbuf_of(fixture.text, sizeof fixture.text);
        strbuf_format(&text, "%s%s/%s", client->endpoint, client->bucket_path, client->prefix);
        CHECK_TEXT(text.data, rows[index][2] ? rows[index][2] : "refused");
        object_store_close(store);
    }
    tear_down(&fixture);
}

/* The examples of "Signature Calculations for the Authorization Header" in S3's API reference. */
TEST(sigv4, matches_the_examples_of_amazon)
{
    static const char *const rows[][4] = {
        {"/test.txt", "", "range:bytes=0-9\n",
         "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"},
        {"/", "lifecycle=", "", "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"},
        {"/", "max-keys=2&prefix=J", "",
         "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"},
    };
    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        char headers[512];
        char value[512];
        struct strbuf text = strbuf_of(value, sizeof value);
        (void)snprintf(headers, sizeof headers,
                       "host:examplebucket.s3.amazonaws.com\n%sx-amz-content-sha256:" EMPTY_HASH
                       "\nx-amz-date:20130524T000000Z\n",
                       rows[index][2]);
        const struct sigv4_request request = {.method = "GET",
                                              .path = rows[index][0],
                                              .query = rows[index][1],
                                              .headers = headers,
                                              .payload_hash = EMPTY_HASH,
                                              .time = "20130524T000000Z",
                                              .region = "us-east-1",
                                              .key_id = "EXAMPLE",
                                              .secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
        CHECK(sigv4_sign(&request, &text));
        CHECK_TEXT(value + text.count - 64, rows[index][3]);
    }
}
