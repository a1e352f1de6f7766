/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/peer_memory.h"

#include <inttypes.h>

#include "node/internal.h"

void peer_memory_describe(struct broker_shard *broker, struct wire_leaders *body)
{
    const struct budget_totals totals = budget_read(broker->io);

    body->memory_bytes = totals.bytes_max < BUDGET_UNLIMITED ? totals.bytes_max : 0;
    body->free_state_bytes = body->memory_bytes > 0 ? totals.state_bytes_free : 0;
}

void peer_memory_on_report(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *body)
{
    if (body->memory_bytes < BUDGET_BYTES_MIN) {
        peer->memory = (struct budget_peers){0};
        return;
    }
    uint64_t free_bytes = MIN(body->free_state_bytes, BUDGET_UNLIMITED);
    peer->memory.bytes_max = body->memory_bytes;
    peer->memory.state_bytes_max = budget_read(broker->io).state_bytes + free_bytes;
}

void peer_memory_apply(struct broker_shard *broker, const struct cluster_peer *nodes)
{
    struct budget_peers least = {BUDGET_UNLIMITED, BUDGET_UNLIMITED};

    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        if (peer->memory.bytes_max > 0 && nodes[peer->member.node.value].address[0]) {
            least.bytes_max = MIN(least.bytes_max, peer->memory.bytes_max);
            least.state_bytes_max = MIN(least.state_bytes_max, peer->memory.state_bytes_max);
        }
    }
    budget_set_peers(broker->io, least);
}

uint64_t peer_memory_batch_bytes_max(const struct io *io)
{
    return memory_fraction_of(budget_cluster_limit(io), FRACTION_BATCH);
}

enum pyr_err peer_memory_check_batch(const struct broker_shard *broker,
                                     size_t bytes,
                                     struct pyr_error *reterr)
{
    uint64_t bytes_max = peer_memory_batch_bytes_max(broker->io);

    if (bytes <= bytes_max) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_TOO_LARGE,
                   "the batch has %zu bytes, but a node with %" PRIu64
                   " MiB of memory takes at most "
                   "%" PRIu64 "; send smaller batches, or raise limits.memory on all nodes",
                   bytes, budget_cluster_limit(broker->io) / MIB, bytes_max);
}
