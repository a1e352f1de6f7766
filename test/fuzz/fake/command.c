/* SPDX-License-Identifier: Apache-2.0 */
#include "fuzz/fake/command.h"

#include "fuzz/fake/cluster.h"
#include "fuzz/fake/replace.h"
#include "fuzz/helpers.h"

enum { OBJECTS_MAX = 32, ARGUMENTS_MAX = 8 };

struct object {
    char key[OBJECT_KEY_BYTES];
    struct bytes_mut data;
};

static struct {
    struct object_store base;
    struct object objects[OBJECTS_MAX]; /* Sorted by key. */
    size_t count;
} store = {.base.url = "store"};

REPLACE(object_store_open);
REPLACE(object_store_call);
REPLACE(object_store_close);
REPLACE(cli_connect);
REPLACE(cli_open_view);
REPLACE(api_client_close);

/* -- The store -- */

static struct object *find(const char *key)
{
    for (size_t index = 0; index < store.count; index++) {
        if (strcmp(store.objects[index].key, key) == 0) {
            return &store.objects[index];
        }
    }
    return nullptr;
}

static void discard(struct object *object)
{
    if (object) {
        free(object->data.data);
        store.count--;
        memmove(object, object + 1,
                (size_t)(store.objects + store.count - object) * sizeof *object);
    }
}

struct object_store *fake_store_reset(void)
{
    for (; store.count > 0; store.count--) {
        free(store.objects[store.count - 1].data.data);
    }
    return &store.base;
}

void fake_store_put(const char *key, struct bytes data)
{
    discard(find(key));
    if (store.count == OBJECTS_MAX) {
        return;
    }
    struct object *object = &store.objects[store.count++];
    for (; object > store.objects && strcmp(object[-1].key, key) > 0; object--) {
        object[0] = object[-1];
    }
    (void)snprintf(object->key, sizeof object->key, "%s", key);
    object->data = (struct bytes_mut){fuzz_copy(data), data.count};
}

static void list(struct object_request *request)
{
    size_t limit = request->data.count / OBJECT_KEY_BYTES;

    for (size_t index = 0; index < store.count && request->count < limit; index++) {
        const char *key = store.objects[index].key;
        if (strncmp(key, request->key, strlen(request->key)) == 0 &&
            strcmp(key, request->after) > 0) {
            memcpy(request->data.data + (OBJECT_KEY_BYTES * request->count++), key,
                   OBJECT_KEY_BYTES);
        }
    }
}

enum pyr_err fake_object_store_call(struct object_store *base,
                                    struct object_request *request,
                                    struct pyr_error *reterr)
{
    struct object *object = find(request->key);

    request->count = 0;
    if (request->verb == OBJECT_LIST) {
        list(request);
    } else if (request->verb == OBJECT_DELETE) {
        discard(object);
    } else if (request->verb == OBJECT_PUT && request->is_exclusive && object) {
        return err_set(reterr, PYR_ERR_EXISTS, "'%s' exists", request->key);
    } else if (request->verb == OBJECT_PUT) {
        fake_store_put(request->key, (struct bytes){request->data.data, request->data.count});
    } else if (!object) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s' does not exist", request->key);
    } else if (request->position < object->data.count) {
        request->count = MIN(object->data.count - request->position, request->data.count);
        memcpy(request->data.data, object->data.data + request->position, request->count);
    }
    object_store_finish(base, request);
    return PYR_OK;
}

enum pyr_err fake_object_store_open(struct io *,
                                    const struct object_store_options *,
                                    struct object_store **ret_store,
                                    struct pyr_error *)
{
    *ret_store = &store.base;
    return PYR_OK;
}

void fake_object_store_close(struct object_store *)
{
}

/* -- Commands -- */

enum pyr_err fake_cli_connect(struct cli_session *session, struct pyr_error *)
{
    session->api = fake_cluster_reset();
    session->client = session->api->client;
    session->io = session->api->io;
    return PYR_OK;
}

/* All commands share the client of the fake cluster, so it stays open. */
void fake_api_client_close(struct pyr_client *)
{
}

enum pyr_err fake_cli_open_view(struct cli_session *session,
                                const char *name,
                                struct pyr_error *reterr)
{
    TRY(fake_cli_connect(session, reterr));
    return view_open(session->client, name, &session->view, reterr);
}

/* Pass only the report of a failed assertion on to the stream @ctx. */
static ssize_t discard_output(void *ctx, const char *data, size_t count)
{
    static const char report[] = "pyralog: assertion failed";

    if (count >= strlen(report) && memcmp(data, report, strlen(report)) == 0) {
        (void)fwrite(data, 1, count, ctx);
    }
    return (ssize_t)count;
}

int fake_command_run(const struct args_command *command, const char *arguments)
{
    FILE *const real_out = stdout;
    FILE *const real_err = stderr;
    char *text = fuzz_copy(bytes_of_text(arguments));
    char *words[ARGUMENTS_MAX + 1] = {0};
    int count = 0;

    for (char *rest = text; rest && count < ARGUMENTS_MAX;) {
        words[count++] = strsep(&rest, " ");
    }
    /* The file descriptors stay as they are, for the reports of sanitizers. */
    FILE *sink = fopencookie(real_err, "w", (cookie_io_functions_t){.write = discard_output});
    ASSERT(sink && setvbuf(sink, nullptr, _IOLBF, 0) == 0);
    stdout = stderr = sink;
    int status = cli_run(command, count, words);
    stdout = real_out;
    stderr = real_err;
    (void)fclose(sink);
    free(text);
    return status;
}
