/* SPDX-License-Identifier: Apache-2.0 */
#include "objstore/objstore.h"

#include <inttypes.h>
#include <unistd.h>

#include "base/time_units.h"
#include "io/loop.h"
#include "io/system.h"
#include "objstore/internal.h"

enum {
    TIMEOUT_S = 30,
    TIMEOUT_S_PER_MIB = 4,
    PROBE_TIMEOUT_S = 8,
    CALL_RETRIES = 4,
    RETRY_US = 200000
};

static const char *const verb_names[OBJECT_VERB_COUNT] = {"GET", "PUT", "DELETE", "LIST"};
static const uint32_t threads_max[OBJECT_VERB_COUNT] = {LANE_THREADS_MAX, 12, 4, 8};

static struct store_client *client_of(struct object_store *store)
{
    return container_of(store, struct store_client, base);
}

static void set_deadline(const struct store_client *client, struct object_request *request)
{
    uint64_t seconds = TIMEOUT_S + TIMEOUT_S_PER_MIB * request->data.count / MIB;
    request->deadline_ns = io_now_mono_ns(client->io) + seconds * NS_PER_S;
}

static enum pyr_err run_request(struct store_client *client, struct object_request *request)
{
    struct pyr_error *error = &request->error;
    request->count = 0;
    if (client->is_canceled) {
        err_fill(error, PYR_ERR_CLOSED, "the node is stopping");
    } else if (io_now_mono_ns(client->io) >= request->deadline_ns) {
        err_fill(error, PYR_ERR_TIMEOUT, "timed out in the request queue; the store is slow");
    } else if (!object_key_is_valid(request->key) ||
               (!request->key[0] && request->verb != OBJECT_LIST)) {
        err_fill(error, PYR_ERR_INVALID, "a part of the key is empty or starts with a dot");
    } else if ((client->is_s3 ? s3_run(client, request) : directory_run(client, request)) ==
               PYR_OK) {
        *error = (struct pyr_error){.code = PYR_OK};
    }
    if (error->code != PYR_OK) {
        err_wrap(error, "%s %s/%s", verb_names[request->verb], client->url, request->key);
    }
    object_store_finish(&client->base, request);
    return error->code;
}

static void *run_lane(void *ctx)
{
    struct store_lane *lane = ctx;
    struct store_client *client = lane->client;
    /* A shard has started this thread, which must not keep that shard's core or time slice. */
    (void)sched_setaffinity(0, sizeof client->cores, &client->cores);
    kernel_set_time_slice(false);
    (void)pthread_mutex_lock(&client->lock);
    while (!client->is_closing) {
        struct object_request *request = lane->first;
        if (!request) {
            (void)pthread_cond_wait(&lane->arrived, &client->lock);
            continue;
        }
        lane->first = request->next;
        (void)pthread_mutex_unlock(&client->lock);
        IGNORE_ERROR(run_request(client, request), "the request keeps the error");
        loop_job_finished(request->loop, &request->job);
        (void)pthread_mutex_lock(&client->lock);
        lane->request_count--;
    }
    (void)pthread_mutex_unlock(&client->lock);
    return nullptr;
}

static void on_done(struct io_job *job)
{
    struct object_request *request = container_of(job, struct object_request, job);
    request->done(request);
}

static void queue_request(struct store_lane *lane, struct object_request *request)
{
    struct object_request **link =
        lane->first && !request->is_urgent ? &lane->last->next : &lane->first;

    while (*link && (*link)->is_urgent) {
        link = &(*link)->next;
    }
    request->next = *link;
    *link = request;
    if (!request->next) {
        lane->last = request;
    }
    lane->request_count++;
}

static void start(struct object_store *store, struct io_loop *loop, struct object_request *request)
{
    struct store_client *client = client_of(store);
    /* Uploads depend on small reads, which therefore must not wait behind downloads. */
    bool is_small = request->verb == OBJECT_GET && request->data.count <= 64 * KIB;
    enum object_verb verb = is_small ? OBJECT_LIST : request->verb;
    struct store_lane *lane = &client->lanes[verb];
    set_deadline(client, request);
    request->job = (struct io_job){.done = on_done, .loop = loop};
    loop->pending++;
    (void)pthread_mutex_lock(&client->lock);
    if (lane->thread_count < MIN(lane->request_count + 1, threads_max[verb]) &&
        kernel_thread_start(&lane->threads[lane->thread_count], "pyr-remote", run_lane, lane) ==
            0) {
        lane->thread_count++;
    }
    if (lane->thread_count > 0) {
        queue_request(lane, request);
    } else {
        err_fill(&request->error, PYR_ERR_IO, "cannot start a thread for %s", request->key);
        loop_job_finished(loop, &request->job);
    }
    (void)pthread_mutex_unlock(&client->lock);
    (void)pthread_cond_signal(&lane->arrived);
}

static void cancel(struct object_store *store, struct io_loop *)
{
    /* The shards of a node stop together. */
    client_of(store)->is_canceled = true;
}

static enum pyr_err configure(struct store_client *client,
                              const struct object_store_options *options,
                              struct pyr_error *reterr)
{
    struct strbuf url = strbuf_of(client->url, sizeof client->url);
    strbuf_put(&url, options->url);
    client->is_s3 = strncmp(url.data, "s3://", strlen("s3://")) == 0;
    if (url.count == 0 || url.is_truncated || (!client->is_s3 && strstr(url.data, ":/"))) {
        /* The message does not quote the URL, which may contain a password. */
        return err_set(reterr, PYR_ERR_INVALID,
                       "expected s3://BUCKET/PREFIX or the path of a directory");
    }
    while (url.count > 1 && url.data[url.count - 1] == '/') {
        url.data[--url.count] = '\0';
    }
    return client->is_s3 ? s3_configure(client, options, reterr) : PYR_OK;
}

enum pyr_err object_store_open(struct io *io,
                               const struct object_store_options *options,
                               struct object_store **ret_store,
                               struct pyr_error *reterr)
{
    struct store_client *client = io_alloc(io, sizeof *client, alignof(struct store_client));
    if (!client) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening the object store");
    }
    client->base = (struct object_store){.start = start, .cancel = cancel, .url = client->url};
    client->io = io;
    enum pyr_err err = configure(client, options, reterr);
    if (err != PYR_OK) {
        io_free(io, client);
        return err;
    }
    (void)sched_getaffinity(0, sizeof client->cores, &client->cores);
    (void)pthread_mutex_init(&client->lock, nullptr);
    (void)pthread_mutex_init(&client->keys_lock, nullptr);
    for (size_t index = 0; index < COUNT_OF(client->lanes); index++) {
        client->lanes[index].client = client;
        (void)pthread_cond_init(&client->lanes[index].arrived, nullptr);
    }
    *ret_store = &client->base;
    return PYR_OK;
}

void object_store_close(struct object_store *store)
{
    if (!store) {
        return;
    }
    struct store_client *client = client_of(store);
    (void)pthread_mutex_lock(&client->lock);
    client->is_closing = true;
    (void)pthread_mutex_unlock(&client->lock);
    for (size_t index = 0; index < COUNT_OF(client->lanes); index++) {
        struct store_lane *lane = &client->lanes[index];
        (void)pthread_cond_broadcast(&lane->arrived);
        while (lane->thread_count > 0) {
            (void)pthread_join(lane->threads[--lane->thread_count], nullptr);
        }
    }
    s3_close(client);
    io_free(client->io, client);
}

enum pyr_err object_store_call(struct object_store *store,
                               struct object_request *request,
                               struct pyr_error *reterr)
{
    struct store_client *client = client_of(store);
    for (uint32_t retries = 0;; retries++) {
        set_deadline(client, request);
        enum pyr_err err = run_request(client, request);
        bool may_pass = client->is_s3 && (err == PYR_ERR_IO || err == PYR_ERR_TIMEOUT);
        if (!may_pass || retries == CALL_RETRIES) {
            return err == PYR_OK ? err : err_set(reterr, err, "%s", request->error.message);
        }
        (void)usleep((useconds_t)RETRY_US << retries);
    }
}

enum pyr_err object_store_probe(struct object_store *store, struct pyr_error *reterr)
{
    static const struct {
        enum object_verb verb;
        enum pyr_err err;
        size_t count;
        const char *feature;
    } steps[] = {
        {OBJECT_LIST, PYR_OK, 0, "listing"}, /* A PUT may not reveal that the bucket is missing. */
        {OBJECT_PUT, PYR_OK, 0, "uploads"},
        {OBJECT_PUT, PYR_ERR_EXISTS, 0, "conditional writes (If-None-Match)"},
        {OBJECT_GET, PYR_OK, OBJECT_KEY_BYTES - 1, "ranged reads"},
        {OBJECT_LIST, PYR_OK, 1, "consistent listing"},
        {OBJECT_DELETE, PYR_OK, 0, "deletion"},
    };
    struct store_client *client = client_of(store);
    uint8_t data[OBJECT_KEY_BYTES] = {0};
    uint64_t id = io_random_seed(client->io);
    struct object_request request = {.data = {data, sizeof data},
                                     .position = 1,
                                     .is_exclusive = true};
    request.deadline_ns = io_now_mono_ns(client->io) + PROBE_TIMEOUT_S * NS_PER_S;
    enum pyr_err result = PYR_OK;
    /* The steps go on after a failure, so that the object is deleted. */
    for (size_t index = 0; index < COUNT_OF(steps); index++) {
        request.verb = steps[index].verb;
        (void)snprintf(request.key, sizeof request.key, "probe/%016" PRIx64 "/%s", id,
                       request.verb == OBJECT_LIST ? "" : "test");
        enum pyr_err err = run_request(client, &request);
        if (result == PYR_OK && (err != steps[index].err || request.count != steps[index].count)) {
            result = err != PYR_OK ? err_set(reterr, err, "%s", request.error.message)
                                   : err_set(reterr, PYR_ERR_UNSUPPORTED,
                                             "%s does not support %s; upgrade or replace the store",
                                             store->url, steps[index].feature);
        }
    }
    return result;
}
