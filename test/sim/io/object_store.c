/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/io/object_store.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "io/loop.h"
#include "sim/io/disk_internal.h"

#define RECHECK_NS (50 * NS_PER_MS) /* How often a waiting request looks at the fault. */

struct call {
    struct list_node link;
    struct io_timer timer;
    struct sim_store *store;
    struct object_request *request;
    uint32_t percentile; /* Decides whether a fault with a `percent` applies. */
    bool is_waiting;
};

struct late_write {
    struct list_node link;
    uint64_t due_ns;
    struct object_request request; /* Owns its data. */
};

/* -- Objects -- */

static struct bytes_mut copy_of(const uint8_t *data, size_t count)
{
    uint8_t *copy = sim_must(malloc(count + 1));
    return (struct bytes_mut){count > 0 ? memcpy(copy, data, count) : copy, count};
}

/* Return the position of the first key that is not below @key. */
static size_t lower_bound(const struct sim_store *store, const char *key)
{
    size_t low = 0;
    for (size_t high = store->count; low < high;) {
        size_t middle = (low + high) / 2;
        if (strcmp(store->objects[middle].key, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct sim_object *sim_store_find(const struct sim_store *store, const char *key)
{
    size_t at = lower_bound(store, key);
    return at < store->count && strcmp(store->objects[at].key, key) == 0 ? &store->objects[at]
                                                                         : nullptr;
}

size_t sim_store_count(const struct sim_store *store, const char *part)
{
    size_t count = 0;
    for (size_t at = 0; at < store->count; at++) {
        count += strstr(store->objects[at].key, part) != nullptr;
    }
    return count;
}

struct sim_object *sim_store_nth(const struct sim_store *store, const char *part, size_t number)
{
    for (size_t at = 0; at < store->count; at++) {
        if (strstr(store->objects[at].key, part) && number-- == 0) {
            return &store->objects[at];
        }
    }
    return nullptr;
}

void sim_store_remove(struct sim_store *store, const char *key)
{
    struct sim_object *object = sim_store_find(store, key);
    if (object) {
        free(object->data.data);
        store->count--;
        store->change_count++;
        memmove(object, object + 1,
                (size_t)(store->objects + store->count - object) * sizeof *object);
    }
}

void sim_store_put(struct sim_store *store, const char *key, struct bytes data)
{
    struct sim_object object = {.data = copy_of(data.data, data.count)};
    (void)snprintf(object.key, sizeof object.key, "%s", key);
    sim_store_remove(store, object.key);
    size_t at = lower_bound(store, object.key);
    store->objects = sim_must(realloc(store->objects, (store->count + 1) * sizeof object));
    memmove(store->objects + at + 1, store->objects + at, (store->count - at) * sizeof object);
    store->objects[at] = object;
    store->count++;
    store->change_count++;
}

/* -- The effects of requests -- */

static void list_keys(const struct sim_store *store, struct object_request *request)
{
    size_t limit = request->data.count / OBJECT_KEY_BYTES;
    for (size_t at = lower_bound(store, request->key); at < store->count && request->count < limit;
         at++) {
        const char *key = store->objects[at].key;
        if (strncmp(key, request->key, strlen(request->key)) != 0) {
            break;
        }
        if (strcmp(key, request->after) > 0) {
            memcpy(request->data.data + (request->count++ * OBJECT_KEY_BYTES), key,
                   OBJECT_KEY_BYTES);
        }
    }
}

static enum pyr_err apply(struct sim_store *store, struct object_request *request)
{
    const struct sim_object *object = sim_store_find(store, request->key);
    const struct bytes body = {request->data.data, request->data.count};

    if (request->verb == OBJECT_LIST) {
        list_keys(store, request);
    } else if (request->verb == OBJECT_DELETE) {
        sim_store_remove(store, request->key);
    } else if (request->verb == OBJECT_PUT) {
        if (object && request->is_exclusive) {
            return PYR_ERR_EXISTS;
        }
        if (object && !bytes_equal(body, (struct bytes){object->data.data, object->data.count})) {
            memcpy(store->overwritten, request->key, OBJECT_KEY_BYTES);
        }
        sim_store_put(store, request->key, body);
    } else if (!object) {
        return PYR_ERR_NOT_FOUND;
    } else if (request->position < object->data.count) {
        request->count = MIN(request->data.count, object->data.count - request->position);
        memcpy(request->data.data, object->data.data + request->position, request->count);
        if (store->garbled_count > 0 && request->count > 0) {
            store->garbled_count--;
            request->data.data[request->count / 2] ^= 1;
        }
    }
    return PYR_OK;
}

static void apply_later(struct sim_store *store, const struct object_request *request)
{
    if (request->verb == OBJECT_PUT || request->verb == OBJECT_DELETE) {
        struct late_write *late = sim_must(calloc(1, sizeof *late));
        late->due_ns =
            io_now_mono_ns(request->loop->io) + prng_below(&store->prng, SIM_STORE_LATE_NS);
        late->request = *request;
        late->request.data = copy_of(request->data.data, request->data.count);
        list_push_back(&store->late_writes, &late->link);
    }
}

static void apply_late_writes(struct sim_store *store, uint64_t now_ns)
{
    LIST_FOREACH (link, &store->late_writes) {
        struct late_write *late = container_of(link, struct late_write, link);
        if (late->due_ns <= now_ns) {
            IGNORE_ERROR(apply(store, &late->request), "nobody waits for a late write");
            list_remove(link);
            free(late->request.data.data);
            free(late);
        }
    }
}

/* -- Requests in virtual time -- */

static uint64_t draw_delay_ns(struct sim_store *store)
{
    return SIM_STORE_DELAY_NS +
           prng_below(&store->prng, SIM_STORE_DELAY_NS + store->fault.delay_ns);
}

static void on_response(struct io_timer *timer)
{
    struct call *call = timer->ctx;
    struct object_request *request = call->request;

    object_store_finish(&call->store->base, request);
    request->loop->pending--;
    list_remove(&call->link);
    free(call);
    request->done(request);
}

static void respond(struct call *call, enum pyr_err err, uint64_t delay_ns)
{
    struct object_request *request = call->request;

    if (err != PYR_OK) {
        err_fill(&request->error, err, "object '%s': %s", request->key, err_name(err));
    }
    call->store->waiting_count -= call->is_waiting;
    call->is_waiting = false;
    call->timer.fire = on_response;
    io_timer_start(request->loop, &call->timer, io_now_mono_ns(request->loop->io) + delay_ns);
}

static enum sim_store_effect effect_on(const struct call *call)
{
    const struct sim_store_fault *fault = &call->store->fault;
    const struct object_request *request = call->request;
    bool is_selected = (fault->verbs == 0 || (fault->verbs >> request->verb & 1) != 0) &&
                       (!fault->name || strstr(request->key, fault->name)) &&
                       (!fault->io || fault->io == request->loop->io) &&
                       (fault->percent == 0 || call->percentile < fault->percent);
    return is_selected ? fault->effect : SIM_STORE_WORKS;
}

static void on_arrival(struct io_timer *timer)
{
    struct call *call = timer->ctx;
    struct sim_store *store = call->store;
    struct object_request *request = call->request;
    uint64_t now_ns = io_now_mono_ns(request->loop->io);
    enum sim_store_effect effect = effect_on(call);
    enum pyr_err err = effect == SIM_STORE_HANGS ? PYR_ERR_TIMEOUT : PYR_ERR_IO;

    apply_late_writes(store, now_ns);
    if (effect == SIM_STORE_HOLDS || (effect == SIM_STORE_HANGS && now_ns < request->deadline_ns)) {
        store->waiting_count += !call->is_waiting;
        call->is_waiting = true;
        io_timer_start(request->loop, timer, now_ns + RECHECK_NS);
        return;
    }
    if (effect == SIM_STORE_WORKS) {
        err = apply(store, request);
    } else if (effect == SIM_STORE_LOSES_RESPONSE) {
        IGNORE_ERROR(apply(store, request), "the response is lost");
    } else if (effect == SIM_STORE_APPLIES_LATE) {
        apply_later(store, request);
    }
    respond(call, err, draw_delay_ns(store));
}

static void start(struct object_store *base, struct io_loop *loop, struct object_request *request)
{
    struct sim_store *store = container_of(base, struct sim_store, base);
    struct call *call = sim_must(malloc(sizeof *call));

    *call = (struct call){.timer = {.fire = on_arrival, .ctx = call},
                          .store = store,
                          .request = request,
                          .percentile = (uint32_t)prng_below(&store->prng, 100)};
    request->deadline_ns = io_now_mono_ns(loop->io) + SIM_STORE_TIMEOUT_NS;
    loop->pending++;
    list_push_back(&store->calls, &call->link);
    io_timer_start(loop, &call->timer, io_now_mono_ns(loop->io) + draw_delay_ns(store));
}

static void cancel(struct object_store *base, struct io_loop *loop)
{
    struct sim_store *store = container_of(base, struct sim_store, base);

    LIST_FOREACH (link, &store->calls) {
        struct call *call = container_of(link, struct call, link);
        if (call->request->loop != loop) {
            continue;
        }
        if (call->timer.fire == on_arrival && effect_on(call) == SIM_STORE_WORKS &&
            prng_chance(&store->prng, 1, 2)) {
            apply_later(store, call->request);
        }
        respond(call, PYR_ERR_CLOSED, 0);
    }
}

struct sim_store *sim_store_create(uint64_t seed)
{
    struct sim_store *store = sim_must(calloc(1, sizeof *store));
    store->base.start = start;
    store->base.cancel = cancel;
    store->base.url = "s3://simulated";
    store->prng = prng_of(seed, 300);
    return store;
}

void sim_store_heal(struct sim_store *store)
{
    store->fault = (struct sim_store_fault){0};
    apply_late_writes(store, UINT64_MAX);
}

void sim_store_destroy(struct sim_store *store)
{
    if (!store) {
        return;
    }
    ASSERT(list_is_empty(&store->calls));
    sim_store_heal(store);
    for (size_t at = 0; at < store->count; at++) {
        free(store->objects[at].data.data);
    }
    free(store->objects);
    free(store);
}
