/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots of running nodes, with their memory (sim/io/image.h).
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "sim/cluster/internal.h"

/* Return whether @node refers to nothing outside its own memory: no frame, and no request to its
 * disk or to the object store. */
static bool is_self_contained(const struct cluster_sim_node *node)
{
    for (const struct cluster_sim_connection *one = node->cluster->connections; one;
         one = one->next) {
        if (one->broker->node == node && !cluster_sim_has_ended(one)) {
            return false;
        }
    }
    for (uint32_t index = 0; index < node->broker_count; index++) {
        if (node->brokers[index].notes || io_loop_pending(node->brokers[index].loop) > 0) {
            return false;
        }
    }
    return node->held_frame_count == 0 && sim_is_idle(node->sim);
}

bool cluster_sim_snapshot(struct cluster_sim *cluster, int32_t number)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    uint64_t end_ns = cluster->now_ns + NS_PER_S;
    ASSERT(node->is_up && node->memory);
    ASSERT(!cluster->options.config); /* The nodes' metrics would not be saved. */

    cluster_sim_wake(cluster, number);
    connections_close(node);
    while (!is_self_contained(node)) {
        if (!cluster_sim_step(cluster, end_ns) || !node->is_up) {
            return false;
        }
    }
    sim_memory_save(node->memory, node->sim);
    if (!node->saved) {
        node->saved = malloc(sizeof *node->saved);
        ASSERT(node->saved);
    }
    *node->saved = *node;
    return true;
}

void cluster_sim_revert(struct cluster_sim *cluster, int32_t number)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    struct cluster_sim_node *saved = node->saved;
    ASSERT(!node->is_up && saved);

    sim_disk_destroy(node->disk);
    *node = *saved;
    free(saved);
    node->saved = nullptr;
    node->disk = sim_memory_restore(node->memory);
    cluster_sim_wake(cluster, number);
    links_greet_all(cluster, number);
}
