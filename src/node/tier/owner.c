/* SPDX-License-Identifier: Apache-2.0 */
#include "node/tier/owner.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/object_store.h"
#include "node/controller/metadata_manager.h"

enum { ID_BYTES = 2 * CLUSTER_ID_BYTES, LIST_KEYS = 16 };

#define RECENT_NS (10 * (uint64_t)NS_PER_S)
#define RETRY_NS  (250 * NS_PER_MS)

/* A check lists the claims, and then reads the last one, or creates the first. */
struct tier_owner {
    struct object_request request;
    char keys[LIST_KEYS][OBJECT_KEY_BYTES];
    char own_id[ID_BYTES + 1];
    char found_id[ID_BYTES];
    uint32_t listed;     /* The highest generation that the running check has seen. */
    uint64_t started_ns; /* When that check started, or 0 if none is running. */

    /* The result of the last check. */
    uint32_t generation;
    uint64_t confirmed_ns; /* When it started, or 0 if it failed. */
    uint64_t ended_ns;
    struct pyr_error error;
};

uint32_t tier_owner_generation(const char *key)
{
    char claim[OBJECT_KEY_BYTES];
    uint32_t generation = (uint32_t)strtoul(key + strlen("owner/"), NULL, 16);
    (void)snprintf(claim, sizeof claim, TIER_OWNER_KEY, generation);
    return strcmp(key, claim) == 0 ? generation : 0;
}

static void send_request(struct broker_shard *broker, enum object_verb verb, uint32_t generation)
{
    struct tier_owner *owner = broker->tier_owner;
    struct object_request *request = &owner->request;

    request->verb = verb;
    request->is_exclusive = verb == OBJECT_PUT;
    if (verb == OBJECT_LIST) {
        (void)snprintf(request->key, OBJECT_KEY_BYTES, "owner/");
        request->data = (struct bytes_mut){(uint8_t *)owner->keys, sizeof owner->keys};
    } else {
        (void)snprintf(request->key, OBJECT_KEY_BYTES, TIER_OWNER_KEY, generation);
        char *id = verb == OBJECT_PUT ? owner->own_id : owner->found_id;
        request->data = (struct bytes_mut){(uint8_t *)id, ID_BYTES};
    }
    object_store_start(broker->node->tier.store, broker->loop, request);
}

/* Handle a successful response. Return PYR_ERR_BUSY if another request follows. */
static enum pyr_err continue_check(struct broker_shard *broker, struct pyr_error *reterr)
{
    struct tier_owner *owner = broker->tier_owner;
    struct object_request *request = &owner->request;
    const char *url = broker->node->tier.store->url;

    if (request->verb == OBJECT_GET) {
        return request->count == ID_BYTES && memcmp(owner->found_id, owner->own_id, ID_BYTES) == 0
                   ? PYR_OK
                   : err_set(reterr, PYR_ERR_FOREIGN,
                             "%s belongs to another cluster (see its key %s), so this cluster "
                             "does not write to it; give each cluster its own storage.remote.url",
                             url, request->key);
    }
    for (size_t index = 0; request->verb == OBJECT_LIST && index < request->count; index++) {
        owner->listed = MAX(tier_owner_generation(owner->keys[index]), owner->listed);
        memcpy(request->after, owner->keys[index], OBJECT_KEY_BYTES);
    }
    if (request->verb == OBJECT_LIST && request->count == LIST_KEYS) {
        send_request(broker, OBJECT_LIST, 0);
    } else if (request->verb == OBJECT_PUT) {
        owner->listed = 1;
        send_request(broker, OBJECT_LIST, 0);
    } else if (owner->listed > 0) {
        send_request(broker, OBJECT_GET, owner->listed);
    } else if (broker->manager &&
               node_id_equal(manager_controller(broker->manager), broker->node->self.node)) {
        send_request(broker, OBJECT_PUT, 1);
    } else { /* If every node could claim, nodes with different stores would not notice. */
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "the controller has not claimed %s yet; if this lasts, check that "
                       "storage.remote.url names the same store on all nodes",
                       url);
    }
    return PYR_ERR_BUSY;
}

static void on_response(struct object_request *request)
{
    struct broker_shard *broker = request->ctx;
    struct tier_owner *owner = broker->tier_owner;
    enum pyr_err err = request->error.code;

    owner->error = request->error;
    if (broker->is_halted) {
        return;
    }
    if (err == PYR_OK || err == PYR_ERR_EXISTS) {
        err = continue_check(broker, &owner->error);
    } else if (err == PYR_ERR_BUSY || err == PYR_ERR_NOT_FOUND) {
        err = err_recode(&owner->error, PYR_ERR_IO); /* These mean something else to callers. */
    }
    if (err != PYR_ERR_BUSY) {
        owner->generation = owner->listed;
        owner->confirmed_ns = err == PYR_OK ? owner->started_ns : 0;
        owner->ended_ns = io_now_mono_ns(broker->io);
        owner->started_ns = 0;
    }
}

enum pyr_err tier_owner_confirm(struct broker_shard *broker,
                                uint64_t since_ns,
                                uint32_t *ret_generation,
                                struct pyr_error *reterr)
{
    struct tier_owner *owner = broker->tier_owner;

    if (!broker->node->tier.store) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "node %d has no object store; set storage.remote.url and restart it",
                       broker->node->self.node.value);
    }
    if (!owner) {
        owner = broker->tier_owner = io_alloc(broker->io, sizeof *owner, _Alignof(max_align_t));
    }
    if (!owner) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory checking the store's owner");
    }
    if (owner->confirmed_ns > (MUTANT(tier_owner_unconfirmed) ? 0 : since_ns)) { /* TIR-6 */
        *ret_generation = owner->generation;
        return PYR_OK;
    }
    if (owner->confirmed_ns == 0 && owner->ended_ns > 0 &&
        owner->ended_ns + RETRY_NS > broker->now_ns) {
        return err_set(reterr, owner->error.code, "%s", owner->error.message);
    }
    if (owner->started_ns == 0 && broker->now_ns > since_ns && !broker->is_halted) {
        struct strbuf id = strbuf_of(owner->own_id, sizeof owner->own_id);
        for (size_t index = 0; index < CLUSTER_ID_BYTES; index++) {
            strbuf_format(&id, "%02x", broker->node->identity->cluster.value[index]);
        }
        owner->started_ns = broker->now_ns;
        owner->listed = 0;
        owner->request = (struct object_request){.done = on_response, .ctx = broker};
        send_request(broker, OBJECT_LIST, 0);
    }
    return err_set(reterr, PYR_ERR_BUSY, "checking which cluster owns the object store");
}

uint64_t tier_owner_recent_ns(const struct broker_shard *broker)
{
    const struct tier_owner *owner = broker->tier_owner;
    if (owner && owner->confirmed_ns > 0 && owner->ended_ns + RECENT_NS > broker->now_ns) {
        return owner->confirmed_ns - 1; /* However long that check took. */
    }
    return broker->now_ns - MIN(RECENT_NS, broker->now_ns);
}

void tier_owner_close(struct broker_shard *broker)
{
    io_free(broker->io, broker->tier_owner);
}
