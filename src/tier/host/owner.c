/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/owner.h"

#include <stdio.h>

#include "base/endian.h"
#include "base/time_units.h"
#include "io/object_store.h"
#include "node/shard/metadata_view.h"
#include "tier/host/state.h"
#include "tier/index.h"

enum { ID_BYTES = 2 * CLUSTER_ID_BYTES, LIST_KEYS = 64 };

/* How long a result counts as recent. A failure does too, so that thousands of partitions that are
 * retrying do not each list the store. */
#define RECENT_SUCCESS_NS (10 * NS_PER_S)
#define RECENT_FAILURE_NS (250 * NS_PER_MS)

/*
 * Each state but the last two names the request that is in flight. A check lists the owners again
 * after it has added a key, so it believes only what it has read.
 *
 *     listing owners -> reading the claim -> confirmed
 *       ^   |   |             |
 *       +---|-- registering <-+
 *       |   v
 *       |  listing topics        (there is no claim, and a majority has registered)
 *       |   v
 *       +- claiming
 */
enum check_state {
    CHECK_LISTING_OWNERS,
    CHECK_READING_CLAIM,
    CHECK_REGISTERING,
    CHECK_LISTING_TOPICS,
    CHECK_CLAIMING,
    CHECK_CONFIRMED,
    CHECK_FAILED,
};

struct owner_check {
    struct task task;
    enum check_state state;
    struct object_request request;
    char keys[LIST_KEYS][OBJECT_KEY_BYTES];
    char own_id[ID_BYTES + 1];
    char found_id[ID_BYTES];
    uint32_t generation;             /* The highest that the check has seen or claimed. */
    bool is_registered[EPOCH_NODES]; /* By node id: the check has seen the node's key. */
    struct pyr_error error;          /* With CHECK_FAILED. */
    enum problem_cause cause;
};

/* -- Requests -- */

static void format_node_key(char *ret_key, struct node_id node, const struct storage_id *disk)
{
    (void)snprintf(ret_key, OBJECT_KEY_BYTES, "owner/node-%08x-%08x", (uint32_t)node.value,
                   get_be32(disk->value));
}

/* Send the request of the state that @check has entered. */
static void send_check_request(struct owner_check *check)
{
    const struct replica_id *self = &check->task.broker->node->self;
    struct object_request *request = &check->request;
    ASSERT(check->state != CHECK_CONFIRMED && check->state != CHECK_FAILED);

    if (check->state == CHECK_LISTING_OWNERS || check->state == CHECK_LISTING_TOPICS) {
        request->verb = OBJECT_LIST;
        request->data = (struct bytes_mut){(uint8_t *)check->keys, sizeof check->keys};
        (void)snprintf(request->key, OBJECT_KEY_BYTES, "%s",
                       check->state == CHECK_LISTING_OWNERS ? "owner/" : "topics/");
    } else if (check->state == CHECK_READING_CLAIM) {
        request->verb = OBJECT_GET;
        request->data = (struct bytes_mut){(uint8_t *)check->found_id, ID_BYTES};
    } else {
        request->verb = OBJECT_PUT;
        request->data = (struct bytes_mut){(uint8_t *)check->own_id, ID_BYTES};
    }
    if (check->state == CHECK_READING_CLAIM || check->state == CHECK_CLAIMING) {
        (void)snprintf(request->key, OBJECT_KEY_BYTES, TIER_OWNER_KEY, check->generation);
    } else if (check->state == CHECK_REGISTERING) {
        format_node_key(request->key, self->node, &self->storage);
    }
    request->is_exclusive = request->verb == OBJECT_PUT;
    (void)task_object(&check->task, request);
}

/* -- Responses. Each function returns the next state. -- */

static const char *store_url(const struct owner_check *check)
{
    return check->task.broker->node->remote.store->url;
}

static bool is_self_registered(const struct owner_check *check)
{
    return check->is_registered[check->task.broker->node->self.node.value];
}

/* Note the claims and registrations in a page of keys. Return how many nodes have registered. */
static uint32_t read_owner_keys(struct owner_check *check, const struct metadata_view *view)
{
    const struct replica_id *self = &check->task.broker->node->self;
    char key[OBJECT_KEY_BYTES];
    uint32_t count = 0;

    for (size_t index = 0; index < check->request.count; index++) {
        check->generation = MAX(tier_owner_generation(check->keys[index]), check->generation);
    }
    for (uint32_t number = 0; number < view->node_count; number++) {
        const struct cluster_node *node = &view->nodes[number];
        /* On a new disk, this node may still find its old one in the metadata. */
        bool is_self = node_id_equal(node->id, self->node);
        format_node_key(key, node->id, is_self ? &self->storage : &node->storage);
        for (size_t index = 0; index < check->request.count; index++) {
            check->is_registered[node->id.value] |= strcmp(key, check->keys[index]) == 0;
        }
        count += check->is_registered[node->id.value];
    }
    return count;
}

static enum check_state on_owners_listed(struct owner_check *check)
{
    const struct metadata_view *view = service_metadata(check->task.broker);
    uint32_t registered_count = read_owner_keys(check, view);

    if (check->request.count == LIST_KEYS) {
        memcpy(check->request.after, check->keys[LIST_KEYS - 1], OBJECT_KEY_BYTES);
        return CHECK_LISTING_OWNERS;
    }
    check->request.after[0] = '\0';
    if (check->generation > 0) {
        return CHECK_READING_CLAIM;
    }
    if (view->is_bound_to_store) { /* TIR-8 */
        check->cause = CAUSE_WRONG_STORE;
        err_fill(&check->error, PYR_ERR_FOREIGN, TIER_WRONG_STORE, store_url(check));
        return CHECK_FAILED;
    }
    if (!view->is_current) {
        err_fill(
            &check->error, PYR_ERR_FOREIGN,
            "this node cannot claim the object store until it has caught up with the controller");
        return CHECK_FAILED;
    }
    if (!is_self_registered(check)) {
        return CHECK_REGISTERING;
    }
    if (2 * registered_count > view->node_count) {
        return CHECK_LISTING_TOPICS;
    }
    err_fill(&check->error, PYR_ERR_FOREIGN,
             "only %u of %u nodes have registered in %s; check that "
             "storage.remote.url names the same store on all nodes",
             registered_count, view->node_count, store_url(check));
    return CHECK_FAILED;
}

static enum check_state on_claim_read(struct owner_check *check)
{
    if (check->request.count == ID_BYTES && memcmp(check->found_id, check->own_id, ID_BYTES) == 0) {
        return is_self_registered(check) ? CHECK_CONFIRMED : CHECK_REGISTERING;
    }
    check->cause = CAUSE_FOREIGN_STORE;
    err_fill(&check->error, PYR_ERR_FOREIGN,
             "%s belongs to another cluster (see its key %s), so this cluster "
             "does not write to it; give each cluster its own storage.remote.url",
             store_url(check), check->request.key);
    return CHECK_FAILED;
}

static enum check_state on_topics_listed(struct owner_check *check)
{
    if (check->request.count > 0) {
        err_fill(&check->error, PYR_ERR_FOREIGN,
                 "%s has topics but no owner; take it over with 'pyralog cluster attach'",
                 store_url(check));
        return CHECK_FAILED;
    }
    /* Stamps must keep rising in a store that replaces a lost one (TIR-3). */
    check->generation = MAX(service_metadata(check->task.broker)->store_generation, 1U);
    return CHECK_CLAIMING;
}

static enum check_state on_check_response(struct owner_check *check)
{
    /* If a key exists already, the next listing shows whose it is. */
    if (check->request.error.code != PYR_OK && check->request.error.code != PYR_ERR_EXISTS) {
        check->error = check->request.error;
        return CHECK_FAILED;
    }
    switch (check->state) {
    case CHECK_LISTING_OWNERS:
        return on_owners_listed(check);
    case CHECK_READING_CLAIM:
        return on_claim_read(check);
    case CHECK_LISTING_TOPICS:
        return on_topics_listed(check);
    case CHECK_REGISTERING: /* The metadata may not list this node yet, so no listing would tell. */
        check->is_registered[check->task.broker->node->self.node.value] = true;
        return CHECK_LISTING_OWNERS;
    case CHECK_CLAIMING:
        return CHECK_LISTING_OWNERS;
    case CHECK_CONFIRMED:
    case CHECK_FAILED:
        break;
    }
    ASSERT(false); /* These states have no request. */
    return CHECK_FAILED;
}

/* -- The task -- */

static enum task_result begin_check(struct task *task)
{
    struct owner_check *check = (struct owner_check *)task;
    struct strbuf id = strbuf_of(check->own_id, sizeof check->own_id);

    for (size_t index = 0; index < CLUSTER_ID_BYTES; index++) {
        strbuf_format(&id, "%02x", task->broker->node->identity->cluster.value[index]);
    }
    check->state = CHECK_LISTING_OWNERS;
    send_check_request(check);
    return TASK_NEXT;
}

static enum task_result continue_check(struct task *task)
{
    struct owner_check *check = (struct owner_check *)task;

    if (task_object_is_pending(&check->request)) {
        return TASK_WAIT;
    }
    check->state = on_check_response(check);
    if (check->state == CHECK_CONFIRMED || check->state == CHECK_FAILED) {
        return TASK_NEXT;
    }
    send_check_request(check);
    return TASK_WAIT;
}

/* A check never retries. The tasks that wait for it fail in its place, and ask for another. */
static enum task_result publish_check(struct task *task)
{
    const struct owner_check *check = (struct owner_check *)task;
    struct tier_owner *owner = &tier_shard_of(task->broker)->owner;
    ASSERT((check->state == CHECK_CONFIRMED) == (check->error.code == PYR_OK));
    ASSERT(check->state == CHECK_FAILED || check->generation > 0);

    owner->ended_count++;
    owner->ended_ns = task->broker->now_ns;
    owner->error = check->error;
    owner->cause = check->cause;
    owner->generation = check->generation;
    memcpy(owner->is_registered, check->is_registered, sizeof owner->is_registered);
    task_wake_all(&owner->waiting);
    return TASK_DONE;
}

static void stop_check(struct task *task)
{
    tier_shard_of(task->broker)->owner.check = nullptr;
}

static const struct task_kind owner_check_task = {
    .activity = "checking which cluster owns the object store",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct owner_check),
    .steps = {begin_check, continue_check, publish_check},
    .stop = stop_check,
};

/* -- Asking for a check -- */

uint64_t tier_owner_next_check(const struct broker_shard *broker)
{
    const struct tier_owner *owner = &tier_shard_of(broker)->owner;

    return owner->ended_count + (owner->check ? 2 : 1);
}

uint64_t tier_owner_recent_check(const struct broker_shard *broker)
{
    const struct tier_owner *owner = &tier_shard_of(broker)->owner;
    uint64_t recent_ns = owner->error.code == PYR_OK ? RECENT_SUCCESS_NS : RECENT_FAILURE_NS;
    bool is_recent = owner->ended_count > 0 && broker->now_ns < owner->ended_ns + recent_ns;

    return is_recent ? owner->ended_count : owner->ended_count + 1;
}

enum task_result tier_owner_confirm(struct task *task, uint64_t number, uint32_t *ret_generation)
{
    struct broker_shard *broker = task->broker;
    struct tier_owner *owner = &tier_shard_of(broker)->owner;
    ASSERT(number > 0);

    if (!broker->node->remote.store) {
        return task_fail(task, "node %d has no object store; set storage.remote.url and restart it",
                         broker->node->self.node.value);
    }
    if (MUTANT(tier_owner_unconfirmed) && owner->error.code == PYR_OK) {
        number = 1;
    }
    if (owner->ended_count >= number) { /* TIR-6 */
        if (owner->error.code != PYR_OK) {
            return task_fail(task, "%s", owner->error.message);
        }
        *ret_generation = owner->generation;
        return TASK_NEXT;
    }
    if (!owner->check) {
        owner->check = task_start_on_shard(&owner_check_task, broker);
    }
    return owner->check ? task_wait_in(task, &owner->waiting)
                        : task_fail(task, "out of memory checking the store's owner");
}

enum pyr_err tier_owner_check_replicas(const struct hosted_partition *hosted,
                                       struct pyr_error *reterr)
{
    const struct tier_owner *owner = &tier_shard_of(hosted->broker)->owner;

    for (int32_t index = replica_status(hosted->replica).peer_count; index-- > 0;) {
        int32_t node = replica_peer(hosted->replica, index).id->node.value;
        if (!owner->is_registered[node]) {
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
