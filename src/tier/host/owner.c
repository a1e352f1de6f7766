/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/owner.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/endian.h"
#include "base/time_units.h"
#include "io/object_store.h"
#include "node/internal.h"
#include "node/shard/metadata_view.h"
#include "tier/host/state.h"
#include "tier/index.h"

enum { ID_BYTES = 2 * CLUSTER_ID_BYTES, LIST_KEYS = 64 };

#define RECENT_NS      (10 * (uint64_t)NS_PER_S)
#define OWNER_RETRY_NS (250 * NS_PER_MS)

/* A check lists owner/ and reads the last claim. It starts over after it has added a key. */
struct tier_owner {
    struct object_request request;
    char keys[LIST_KEYS][OBJECT_KEY_BYTES];
    char own_id[ID_BYTES + 1];
    char found_id[ID_BYTES];
    uint32_t listed;             /* The highest generation that the running check has seen. */
    uint64_t started_ns;         /* When that check started, or 0 if none is running. */
    bool is_listed[EPOCH_NODES]; /* By node id: that check has seen the node's key. */

    /* The result of the last check. */
    bool is_registered[EPOCH_NODES];
    uint32_t generation;
    uint64_t confirmed_ns; /* When it started, or 0 if it failed. */
    uint64_t ended_ns;
    struct pyr_error error;
    enum problem_cause cause;
};

static void format_node_key(char *ret_key, struct node_id node, const struct storage_id *disk)
{
    (void)snprintf(ret_key, OBJECT_KEY_BYTES, "owner/node-%08x-%08x", (uint32_t)node.value,
                   get_be32(disk->value));
}

static enum pyr_err send_request(struct broker_shard *broker,
                                 enum object_verb verb,
                                 const char *key)
{
    struct tier_owner *owner = tier_shard_of(broker)->owner;
    struct object_request *request = &owner->request;

    request->verb = verb;
    request->is_exclusive = verb == OBJECT_PUT;
    (void)snprintf(request->key, OBJECT_KEY_BYTES, "%s", key);
    if (verb == OBJECT_LIST) {
        request->data = (struct bytes_mut){(uint8_t *)owner->keys, sizeof owner->keys};
    } else {
        char *id = verb == OBJECT_PUT ? owner->own_id : owner->found_id;
        request->data = (struct bytes_mut){(uint8_t *)id, ID_BYTES};
    }
    object_store_start(broker->node->remote.store, broker->loop, request);
    return PYR_ERR_BUSY;
}

/* Succeed if this node has registered in the object store. Otherwise start to register it. */
static enum pyr_err register_in_store(struct broker_shard *broker)
{
    const struct replica_id *self = &broker->node->self;
    char key[OBJECT_KEY_BYTES];

    if (tier_shard_of(broker)->owner->is_listed[self->node.value]) {
        return PYR_OK;
    }
    tier_shard_of(broker)->owner->is_listed[self->node.value] = true;
    format_node_key(key, self->node, &self->storage);
    return send_request(broker, OBJECT_PUT, key);
}

static enum pyr_err read_listing(struct broker_shard *broker,
                                 enum problem_cause *ret_cause,
                                 struct pyr_error *reterr)
{
    const struct metadata_view *view = service_metadata(broker);
    struct tier_owner *owner = tier_shard_of(broker)->owner;
    char key[OBJECT_KEY_BYTES];
    uint32_t count = 0;

    for (size_t index = 0; index < owner->request.count; index++) {
        owner->listed = MAX(tier_owner_generation(owner->keys[index]), owner->listed);
        memcpy(owner->request.after, owner->keys[index], OBJECT_KEY_BYTES);
    }
    for (uint32_t number = 0; number < view->node_count; number++) {
        const struct cluster_node *node = &view->nodes[number];
        format_node_key(key, node->id, &node->storage);
        for (size_t index = 0; index < owner->request.count; index++) {
            owner->is_listed[node->id.value] |= strcmp(key, owner->keys[index]) == 0;
        }
        count += owner->is_listed[node->id.value];
    }
    if (owner->request.count == LIST_KEYS) {
        return send_request(broker, OBJECT_LIST, "owner/");
    }
    owner->request.after[0] = '\0';
    if (owner->listed > 0) {
        (void)snprintf(key, sizeof key, TIER_OWNER_KEY, owner->listed);
        return send_request(broker, OBJECT_GET, key);
    }
    if (view->is_bound_to_store) { /* TIR-8 */
        *ret_cause = CAUSE_WRONG_STORE;
        return err_set(reterr, PYR_ERR_FOREIGN, TIER_WRONG_STORE, broker->node->remote.store->url);
    }
    if (!view->is_current) {
        return err_set(
            reterr, PYR_ERR_FOREIGN,
            "this node cannot claim the object store until it has caught up with the controller");
    }
    TRY(register_in_store(broker));
    return 2 * count > view->node_count
               ? send_request(broker, OBJECT_LIST, "topics/")
               : err_set(reterr, PYR_ERR_FOREIGN,
                         "only %u of %u nodes have registered in %s; check that "
                         "storage.remote.url names the same store on all nodes",
                         count, view->node_count, broker->node->remote.store->url);
}

/* Handle a successful response. Return PYR_ERR_BUSY if another request follows. A failure that only
 * an operator can correct also sets *@ret_cause. */
static enum pyr_err continue_check(struct broker_shard *broker,
                                   enum problem_cause *ret_cause,
                                   struct pyr_error *reterr)
{
    struct tier_owner *owner = tier_shard_of(broker)->owner;
    const struct object_request *request = &owner->request;
    const char *url = broker->node->remote.store->url;

    if (request->verb == OBJECT_GET) {
        if (request->count == ID_BYTES && memcmp(owner->found_id, owner->own_id, ID_BYTES) == 0) {
            return register_in_store(broker);
        }
        *ret_cause = CAUSE_FOREIGN_STORE;
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "%s belongs to another cluster (see its key %s), so this cluster "
                       "does not write to it; give each cluster its own storage.remote.url",
                       url, request->key);
    }
    if (request->verb == OBJECT_PUT) {
        return send_request(broker, OBJECT_LIST, "owner/");
    }
    if (strcmp(request->key, "owner/") == 0) {
        return read_listing(broker, ret_cause, reterr);
    }
    /* Stamps must keep rising in a store that replaces a lost one (TIR-3). */
    char key[OBJECT_KEY_BYTES];
    owner->listed = MAX(service_metadata(broker)->store_generation, 1U);
    (void)snprintf(key, sizeof key, TIER_OWNER_KEY, owner->listed);
    return request->count == 0
               ? send_request(broker, OBJECT_PUT, key)
               : err_set(reterr, PYR_ERR_FOREIGN,
                         "%s has topics but no owner; take it over with 'pyralog cluster attach'",
                         url);
}

static void on_owner_response(struct object_request *request)
{
    struct broker_shard *broker = request->ctx;
    struct tier_owner *owner = tier_shard_of(broker)->owner;
    enum pyr_err err = request->error.code;
    enum problem_cause cause = CAUSE_UNKNOWN;

    owner->error = request->error;
    if (broker->is_halted) {
        return;
    }
    if (err == PYR_OK || err == PYR_ERR_EXISTS) {
        err = continue_check(broker, &cause, &owner->error);
    } else if (err == PYR_ERR_BUSY || err == PYR_ERR_NOT_FOUND) {
        err = err_recode(&owner->error, PYR_ERR_IO); /* These mean something else to callers. */
    }
    if (err != PYR_ERR_BUSY) {
        owner->generation = owner->listed;
        owner->cause = cause;
        memcpy(owner->is_registered, owner->is_listed, sizeof owner->is_listed);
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
    struct tier_owner *owner = tier_shard_of(broker)->owner;

    if (!broker->node->remote.store) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "node %d has no object store; set storage.remote.url and restart it",
                       broker->node->self.node.value);
    }
    if (!owner) {
        owner = tier_shard_of(broker)->owner =
            io_alloc(broker->io, sizeof *owner, _Alignof(max_align_t));
    }
    if (!owner) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory checking the store's owner");
    }
    if (owner->confirmed_ns > (MUTANT(tier_owner_unconfirmed) ? 0 : since_ns)) { /* TIR-6 */
        *ret_generation = owner->generation;
        return PYR_OK;
    }
    if (owner->confirmed_ns == 0 && owner->ended_ns > 0 &&
        owner->ended_ns + OWNER_RETRY_NS > broker->now_ns) {
        return err_set(reterr, owner->error.code, "%s", owner->error.message);
    }
    if (owner->started_ns == 0 && broker->now_ns > since_ns && !broker->is_halted) {
        struct strbuf id = strbuf_of(owner->own_id, sizeof owner->own_id);
        for (size_t index = 0; index < CLUSTER_ID_BYTES; index++) {
            strbuf_format(&id, "%02x", broker->node->identity->cluster.value[index]);
        }
        owner->started_ns = broker->now_ns;
        owner->listed = 0;
        owner->request = (struct object_request){.done = on_owner_response, .ctx = broker};
        memset(owner->is_listed, 0, sizeof owner->is_listed);
        (void)send_request(broker, OBJECT_LIST, "owner/");
    }
    return err_set(reterr, PYR_ERR_BUSY, "checking which cluster owns the object store");
}

enum pyr_err tier_owner_check_replicas(const struct hosted_partition *hosted,
                                       struct pyr_error *reterr)
{
    const struct tier_owner *owner = tier_shard_of(hosted->broker)->owner;

    for (int32_t index = replica_status(hosted->replica).peer_count; index-- > 0;) {
        int32_t node = replica_peer(hosted->replica, index).id->node.value;
        if (!owner || !owner->is_registered[node]) {
            return err_set(
                reterr, PYR_ERR_FOREIGN,
                "node %d has a replica, but has not registered in the object store; check "
                "that it is up, and that its storage.remote.url names the same store",
                node);
        }
    }
    if (tier_mode_of(tier_settings_of(hosted).phase) == TIER_ON &&
        !service_metadata(hosted->broker)->is_bound_to_store) { /* TIR-8 */
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "the controller has not confirmed the object store yet; check that its "
                       "storage.remote.url names the same store");
    }
    return PYR_OK;
}

uint64_t tier_owner_recent_ns(const struct broker_shard *broker)
{
    const struct tier_owner *owner = tier_shard_of(broker)->owner;
    if (owner && owner->confirmed_ns > 0 && owner->ended_ns + RECENT_NS > broker->now_ns) {
        return owner->confirmed_ns - 1; /* However long that check took. */
    }
    return broker->now_ns - MIN(RECENT_NS, broker->now_ns);
}

enum problem_cause tier_owner_cause(const struct broker_shard *broker)
{
    return tier_shard_of(broker)->owner ? tier_shard_of(broker)->owner->cause : CAUSE_UNKNOWN;
}

void tier_owner_close(struct broker_shard *broker)
{
    io_free(broker->io, tier_shard_of(broker)->owner);
}
