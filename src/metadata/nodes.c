/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/nodes.h"

#include <inttypes.h>

#include "base/assert.h"

/* Maximum number of partitions that one batch reassigns to a new disk. */
enum { RENEWED_MAX = 2000 };

/* Build a result that contains @fact, or an empty one if @is_known. */
static enum pyr_err decide(const struct cluster_desk *desk,
                           const struct cluster_fact *fact,
                           bool is_known,
                           struct cluster_decision *ret_decision,
                           struct pyr_error *reterr)
{
    ASSERT(!fact->is_retracted);
    struct cluster_decision decision;
    cluster_decision_begin(&decision, desk->meta, desk->now_ms, desk->memory);
    enum pyr_err err = is_known ? PYR_OK : cluster_decision_add(&decision, fact, reterr);
    if (err == PYR_OK) {
        cluster_decision_end(&decision);
        *ret_decision = decision;
    }
    return err;
}

enum pyr_err cluster_form(const struct cluster_desk *desk,
                          const struct cluster_self *self,
                          struct cluster_decision *ret_decision,
                          struct pyr_error *reterr)
{
    static const struct cluster_id none = {{0}};
    size_t count = strnlen(self->name, sizeof self->name);
    if (count == 0 || count > CLUSTER_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "the cluster name must be 1 to %d characters long",
                       CLUSTER_NAME_BYTES_MAX);
    }
    if (memcmp(&self->id, &none, sizeof none) == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "cluster '%s' has no id", self->name);
    }
    struct cluster_self known;
    bool is_known = cluster_meta_self(desk->meta, &known);
    if (is_known && memcmp(&known.id, &self->id, sizeof known.id) != 0) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "cluster id mismatch: the metadata belongs to cluster '%s', whose id "
                       "differs from that of '%s'",
                       known.name, self->name);
    }
    struct cluster_fact fact = {.kind = CLUSTER_KIND_CLUSTER, .as.self = *self};
    return decide(desk, &fact, is_known, ret_decision, reterr);
}

/* Update the replica of @partition on @node to the node's current storage id. Returns false if it
 * was already current. */
static bool replica_renew(struct cluster_partition *partition, const struct cluster_node *node)
{
    ASSERT(storage_id_is_set(&node->storage));

    struct cluster_partition before = *partition;
    bool is_new = false;
    for (int32_t index = 0; index < partition->replica_count; index++) {
        struct quorum_member *replica = &partition->replicas[index];
        if (node_id_equal(replica->node, node->id) &&
            !storage_id_same_disk(&replica->storage, &node->storage)) {
            replica->storage = node->storage;
            is_new = true;
        }
    }
    if (is_new && partition->first_count == 0) {
        partition->first_count = before.replica_count;
        memcpy(partition->first, before.replicas, sizeof partition->first);
    }
    return is_new;
}

/* Reassign the next batch of partitions from the old disk of @node to its new one. The result has
 * no batch when none remain. */
static enum pyr_err replicas_renew(const struct cluster_desk *desk,
                                   const struct cluster_node *node,
                                   struct cluster_decision *ret_decision,
                                   struct pyr_error *reterr)
{
    struct cluster_partition held = {0};
    enum pyr_err err = PYR_OK;
    int32_t count = 0;

    cluster_decision_begin(ret_decision, desk->meta, desk->now_ms, desk->memory);
    while (err == PYR_OK && count < RENEWED_MAX &&
           cluster_meta_held_next(desk->meta, node->id, &held)) {
        struct cluster_fact fact = {.kind = CLUSTER_KIND_PARTITION, .as.partition = held};
        if (replica_renew(&fact.as.partition, node)) {
            err = cluster_decision_add(ret_decision, &fact, reterr);
            count++;
        }
    }
    if (err == PYR_OK) {
        cluster_decision_end(ret_decision);
    }
    return err;
}

static bool node_equal(const struct cluster_node *left, const struct cluster_node *right)
{
    ASSERT(left != right);
    return node_id_equal(left->id, right->id) &&
           storage_id_equal(&left->storage, &right->storage) &&
           left->shard_count == right->shard_count &&
           strcmp(left->peer_address, right->peer_address) == 0 &&
           strcmp(left->client_address, right->client_address) == 0 &&
           strcmp(left->rack, right->rack) == 0;
}

enum pyr_err cluster_node_join(const struct cluster_desk *desk,
                               const struct cluster_node *node,
                               struct cluster_decision *ret_decision,
                               struct pyr_error *reterr)
{
    if (node->id.value < 1 || node->id.value >= EPOCH_NODES) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node %" PRId32 ": node id must be between 1 and %d", node->id.value,
                       EPOCH_NODES - 1);
    }
    if (!storage_id_is_set(&node->storage) || node->shard_count < 1 ||
        node->shard_count > FOLDER_SHARDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node %" PRId32
                       " has no storage id, or an invalid number of shards (%" PRId32 ")",
                       node->id.value, node->shard_count);
    }
    if (strnlen(node->peer_address, sizeof node->peer_address) > ADDRESS_BYTES_MAX ||
        strnlen(node->client_address, sizeof node->client_address) > ADDRESS_BYTES_MAX ||
        strnlen(node->rack, sizeof node->rack) > CLUSTER_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node %" PRId32 ": an address or the rack name is too long", node->id.value);
    }
    struct cluster_node known;
    bool is_there = cluster_meta_node(desk->meta, node->id, &known);
    if (is_there && !storage_id_equal(&known.storage, &node->storage)) {
        enum pyr_err err = replicas_renew(desk, node, ret_decision, reterr);
        if (err != PYR_OK || ret_decision->batch.count > 0) {
            return err;
        }
    }
    bool is_known = is_there && node_equal(&known, node);
    struct cluster_fact fact = {.kind = CLUSTER_KIND_NODE, .as.node = *node};
    /* Only an operator changes this flag. */
    fact.as.node.is_leaving = is_there && known.is_leaving;
    return decide(desk, &fact, is_known, ret_decision, reterr);
}
