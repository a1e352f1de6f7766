/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/placement.h"

#include <inttypes.h>

#include "base/assert.h"

/* To balance load, a new copyset is created only if its nodes host over this many replicas fewer
 * than those of the best existing one. Smaller differences arise by chance. */
#define SLACK_REPLICAS 8

/* The search for an even placement is for small topics in small clusters. */
enum { SEARCH_TRIES = 64, SEARCH_NODES_MAX = 16, SEARCH_PARTITIONS_MAX = 128 };

/* Marks the end of a linked list of copysets (replica sets). */
#define NO_COPYSET UINT32_MAX

struct placed_node {
    struct node_id id;
    int32_t rack;     /* Index of the first node of the same rack. */
    int32_t partners; /* Number of other nodes that are in some replica set with this node. */
    struct cluster_load load;
    uint32_t newly_led;     /* The number of new partitions that prefer this node as leader. */
    uint32_t copyset_first; /* Head of the list of copysets (replica sets) with this node. */
};

/* Each node has a linked list of its copysets; next[i] continues the list of nodes[i]. */
struct placed_copyset {
    int32_t nodes[REPLICATION_FACTOR_MAX];
    uint32_t next[REPLICATION_FACTOR_MAX];
};

struct placement {
    struct io *io;
    int32_t replica_count;
    int32_t scatter_width;
    /* The most replicas of one partition that may be in the same rack; 0 until computed. */
    int32_t rack_nodes_max;
    int32_t node_count;
    uint32_t copyset_count;
    struct placed_node nodes[EPOCH_NODES];
    char racks[EPOCH_NODES][CLUSTER_NAME_BYTES_MAX + 1]; /* The rack name of each node. */
    struct placed_copyset copysets[PLACEMENT_GROUPS_MAX];
    /* One bit for each pair of nodes, set if both host a replica of the same partition. */
    uint64_t partners[EPOCH_NODES][EPOCH_NODES / 64];
};

/* A copyset under construction. */
struct choice {
    int32_t count;
    int32_t nodes[REPLICATION_FACTOR_MAX];
};

enum pyr_err placement_create(struct io *io,
                              int32_t replica_count,
                              int32_t scatter_width,
                              struct placement **ret_placement,
                              struct pyr_error *reterr)
{
    ASSERT(replica_count >= 1);
    ASSERT(replica_count <= REPLICATION_FACTOR_MAX);
    ASSERT(scatter_width >= 0);

    struct placement *placement = io_alloc(io, sizeof *placement, alignof(struct placement));
    if (!placement) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while placing partitions");
    }
    placement->io = io;
    placement->replica_count = replica_count;
    placement->scatter_width = scatter_width > 0 ? scatter_width : PLACEMENT_SCATTER_WIDTH_DEFAULT;
    *ret_placement = placement;
    return PYR_OK;
}

void placement_destroy(struct placement *placement)
{
    if (placement) {
        io_free(placement->io, placement);
    }
}

void placement_add_node(struct placement *placement,
                        struct node_id id,
                        const char *rack,
                        struct cluster_load load)
{
    ASSERT(placement->node_count < EPOCH_NODES - 1);
    ASSERT(placement->copyset_count == 0);
    ASSERT(strlen(rack) <= CLUSTER_NAME_BYTES_MAX);

    int32_t index = placement->node_count++;
    struct placed_node *node = &placement->nodes[index];
    *node =
        (struct placed_node){.id = id, .rack = index, .load = load, .copyset_first = NO_COPYSET};
    memcpy(placement->racks[index], rack, strlen(rack) + 1);
    for (int32_t other = 0; other < index && rack[0] != 0; other++) {
        if (strcmp(placement->racks[other], rack) == 0) {
            node->rack = other;
            break;
        }
    }
    placement->rack_nodes_max = 0;
}

/* Return the smallest limit on replicas per rack under which all replicas of a partition can still
 * be placed. */
static int32_t rack_nodes_max(const struct placement *placement)
{
    int32_t counts[EPOCH_NODES] = {0};
    for (int32_t index = 0; index < placement->node_count; index++) {
        counts[placement->nodes[index].rack]++;
    }
    for (int32_t most = 1; most < placement->replica_count; most++) {
        int32_t possible = 0;
        for (int32_t rack = 0; rack < placement->node_count; rack++) {
            possible += MIN(counts[rack], most);
        }
        if (possible >= placement->replica_count) {
            return most;
        }
    }
    return placement->replica_count;
}

static bool are_partners(const struct placement *placement, int32_t left, int32_t right)
{
    return (placement->partners[left][right / 64] >> (right % 64) & 1) != 0;
}

/* Record that node @index shares partitions with the other nodes of @choice. */
static void make_partners(struct placement *placement, const struct choice *choice, int32_t index)
{
    for (int32_t position = 0; position < choice->count; position++) {
        int32_t other = choice->nodes[position];
        if (other != index && !are_partners(placement, index, other)) {
            placement->partners[index][other / 64] |= UINT64_C(1) << (other % 64);
            placement->nodes[index].partners++;
        }
    }
}

/* Remember @choice for later partitions, unless the table of copysets is full. */
static void keep_copyset(struct placement *placement, const struct choice *choice)
{
    ASSERT(choice->count == placement->replica_count);
    if (placement->copyset_count == PLACEMENT_GROUPS_MAX) {
        return;
    }
    uint32_t number = placement->copyset_count++;
    struct placed_copyset *copyset = &placement->copysets[number];
    for (int32_t position = 0; position < choice->count; position++) {
        struct placed_node *node = &placement->nodes[choice->nodes[position]];
        copyset->nodes[position] = choice->nodes[position];
        copyset->next[position] = node->copyset_first;
        node->copyset_first = number;
        make_partners(placement, choice, choice->nodes[position]);
    }
}

static int32_t count_in_rack(const struct placement *placement,
                             const struct choice *choice,
                             int32_t rack)
{
    int32_t count = 0;
    for (int32_t position = 0; position < choice->count; position++) {
        count += placement->nodes[choice->nodes[position]].rack == rack;
    }
    return count;
}

void placement_add_copyset(struct placement *placement, const struct cluster_copyset *copyset)
{
    if (copyset->node_count != placement->replica_count) {
        return;
    }
    if (placement->rack_nodes_max == 0) {
        placement->rack_nodes_max = rack_nodes_max(placement);
    }
    struct choice choice = {0};
    for (int32_t index = 0; index < placement->node_count && choice.count < copyset->node_count;
         index++) {
        if (node_id_equal(placement->nodes[index].id, copyset->nodes[choice.count]) &&
            count_in_rack(placement, &choice, placement->nodes[index].rack) <
                placement->rack_nodes_max) {
            /* One pass finds all matches, because placement->nodes and copyset->nodes are both
             * sorted by node id. */
            choice.nodes[choice.count++] = index;
        }
    }
    if (choice.count == copyset->node_count) {
        keep_copyset(placement, &choice);
    }
}

/*
 * Return the cost of adding node @index to the replica set @choice, or UINT64_MAX if it is not
 * allowed. Two nodes are partners if both host some partition, and each node should have
 * `scatter_width` partners. In order of priority, the cost is lower for a node that:
 *
 *   1. is in a rack with fewer members of @choice;
 *   2. still has too few partners (only if @wants_partners);
 *   3. would gain more new partners by joining @choice (only if @wants_partners);
 *   4. hosts fewer replicas.
 *
 * Ties are broken at random.
 */
static uint64_t member_cost(const struct placement *placement,
                            const struct choice *choice,
                            int32_t index,
                            bool wants_partners,
                            struct prng *prng)
{
    const struct placed_node *node = &placement->nodes[index];
    uint64_t in_rack = (uint64_t)count_in_rack(placement, choice, node->rack);
    uint64_t known = 0;
    for (int32_t position = 0; position < choice->count; position++) {
        if (choice->nodes[position] == index) {
            return UINT64_MAX;
        }
        known += are_partners(placement, choice->nodes[position], index);
    }
    if (in_rack >= (uint64_t)placement->rack_nodes_max) {
        return UINT64_MAX;
    }
    uint64_t is_full = wants_partners && node->partners >= placement->scatter_width;
    known = wants_partners ? known : 0;
    return in_rack << 60 | is_full << 56 | known << 52 | (uint64_t)node->load.replicas << 12 |
           (prng_next(prng) & 0xfff);
}

static int32_t best_member(const struct placement *placement,
                           const struct choice *choice,
                           bool wants_partners,
                           struct prng *prng)
{
    uint64_t least = UINT64_MAX;
    int32_t best = -1;
    for (int32_t index = 0; index < placement->node_count; index++) {
        uint64_t value = member_cost(placement, choice, index, wants_partners, prng);
        if (value < least) {
            least = value;
            best = index;
        }
    }
    ASSERT(best >= 0); /* rack_nodes_max guarantees that some node qualifies (PLC-1). */
    return best;
}

/* Return a new copyset (replica set) that contains node @first. If @wants_partners, prefer nodes
 * that share no copyset with its members yet; otherwise prefer lightly loaded nodes. */
static struct choice make_copyset(const struct placement *placement,
                                  struct prng *prng,
                                  int32_t first,
                                  bool wants_partners)
{
    struct choice choice = {.count = 1, .nodes = {first}};
    while (choice.count < placement->replica_count) {
        int32_t member = best_member(placement, &choice, wants_partners, prng);
        choice.nodes[choice.count++] = member;
    }
    return choice;
}

/* Return whether @choice gives its first node a new partner. */
static bool has_new_partner(const struct placement *placement, const struct choice *choice)
{
    bool has_new = false;
    for (int32_t position = 1; position < choice->count; position++) {
        has_new = has_new || !are_partners(placement, choice->nodes[0], choice->nodes[position]);
    }
    return has_new;
}

static uint64_t total_replicas(const struct placement *placement, const struct choice *choice)
{
    uint64_t sum = 0;
    for (int32_t position = 0; position < choice->count; position++) {
        sum += placement->nodes[choice->nodes[position]].load.replicas;
    }
    return sum;
}

/* Find the least loaded copyset that includes node @first. Returns false if there is none. */
static bool find_copyset(const struct placement *placement,
                         int32_t first,
                         struct choice *ret_choice)
{
    uint64_t least = UINT64_MAX;
    uint32_t number = placement->nodes[first].copyset_first;
    while (number != NO_COPYSET) {
        const struct placed_copyset *copyset = &placement->copysets[number];
        struct choice choice = {.count = placement->replica_count};
        memcpy(choice.nodes, copyset->nodes, sizeof copyset->nodes);
        uint64_t sum = total_replicas(placement, &choice);
        if (sum < least) {
            least = sum;
            *ret_choice = choice;
        }
        int32_t position = 0;
        while (copyset->nodes[position] != first) {
            position++;
        }
        number = copyset->next[position];
    }
    return least < UINT64_MAX;
}

/* Return the set of nodes that will hold the next partition's replicas. The set includes @first,
 * the least loaded node. */
static struct choice choose_copyset(struct placement *placement, struct prng *prng, int32_t first)
{
    if (placement->nodes[first].partners < placement->scatter_width) {
        struct choice wider = make_copyset(placement, prng, first, true);
        if (has_new_partner(placement, &wider)) {
            keep_copyset(placement, &wider); /* PLC-2 */
            return wider;
        }
    }
    struct choice old;
    bool has_old = find_copyset(placement, first, &old);
    uint64_t least =
        (uint64_t)placement->nodes[first].load.replicas * (uint64_t)placement->replica_count;
    if (has_old && total_replicas(placement, &old) <= least + SLACK_REPLICAS) {
        return old; /* Reuse this replica set: its load is close to the lowest possible. */
    }
    struct choice new = make_copyset(placement, prng, first, false);
    if (has_old &&
        total_replicas(placement, &old) <= total_replicas(placement, &new) + SLACK_REPLICAS) {
        return old;
    }
    keep_copyset(placement, &new);
    return new;
}

/* Return the node that should get the next partition: the one that leads the fewest, so that the
 * leaders are even, unless another node clearly lacks replicas. Ties go to the node with fewer
 * replicas, and are then broken by starting the scan at a random node. */
static int32_t least_loaded(const struct placement *placement, struct prng *prng)
{
    int32_t first = (int32_t)prng_below(prng, (uint64_t)placement->node_count);
    const struct placed_node *emptiest = &placement->nodes[first];
    const struct placed_node *idlest = emptiest;

    for (int32_t step = 1; step < placement->node_count; step++) {
        const struct placed_node *node = &placement->nodes[(first + step) % placement->node_count];
        if (node->load.replicas < emptiest->load.replicas) {
            emptiest = node;
        }
        if (node->load.preferred < idlest->load.preferred ||
            (node->load.preferred == idlest->load.preferred &&
             node->load.replicas < idlest->load.replicas)) {
            idlest = node;
        }
    }
    bool is_lacking = emptiest->load.replicas + 2 < idlest->load.replicas;
    return (int32_t)((is_lacking ? emptiest : idlest) - placement->nodes);
}

/* A topic's own leaders come first. If only the totals counted, a node that leads little, such as a
 * new one, would take all the traffic of the next topic. */
static uint64_t leader_cost(const struct placed_node *node)
{
    return (uint64_t)node->newly_led << 32 | node->load.preferred;
}

/* Shuffle @choice, then move the best leader to the front. The node @first wins a tie. */
static void order_replicas(const struct placement *placement,
                           struct prng *prng,
                           int32_t first,
                           struct choice *choice)
{
    for (int32_t position = choice->count - 1; position > 0; position--) {
        int32_t other = (int32_t)prng_below(prng, (uint64_t)position + 1);
        int32_t node = choice->nodes[position];
        choice->nodes[position] = choice->nodes[other];
        choice->nodes[other] = node;
    }
    for (int32_t position = 1; position < choice->count; position++) {
        int32_t node = choice->nodes[position];
        uint64_t led = leader_cost(&placement->nodes[node]);
        uint64_t least = leader_cost(&placement->nodes[choice->nodes[0]]);
        if (led < least || (led == least && node == first)) {
            choice->nodes[position] = choice->nodes[0];
            choice->nodes[0] = node;
        }
    }
}

enum pyr_err placement_choose(struct placement *placement,
                              struct prng *prng,
                              struct node_id *ret_nodes,
                              struct pyr_error *reterr)
{
    if (placement->node_count < placement->replica_count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%" PRId32 " replicas need as many nodes, but the cluster has only %" PRId32
                       "; add nodes or lower the replication factor",
                       placement->replica_count, placement->node_count);
    }
    if (placement->rack_nodes_max == 0) {
        placement->rack_nodes_max = rack_nodes_max(placement);
    }
    int32_t first = least_loaded(placement, prng);
    struct choice choice = choose_copyset(placement, prng, first);
    order_replicas(placement, prng, first, &choice);
    placement->nodes[choice.nodes[0]].load.preferred++;
    placement->nodes[choice.nodes[0]].newly_led++;
    for (int32_t position = 0; position < choice.count; position++) {
        struct placed_node *node = &placement->nodes[choice.nodes[position]];
        node->load.replicas++;
        ret_nodes[position] = node->id;
    }
    return PYR_OK;
}

/* Return by how many replicas the most and the least loaded node differ after @count partitions
 * have been placed with @prng. This changes nothing. */
static uint32_t try_placing(struct placement *placement, struct prng prng, int32_t count)
{
    struct placed_node nodes[SEARCH_NODES_MAX];
    uint64_t partners[SEARCH_NODES_MAX][EPOCH_NODES / 64];
    uint32_t copyset_count = placement->copyset_count;
    uint32_t least = UINT32_MAX;
    uint32_t most = 0;

    memcpy(nodes, placement->nodes, sizeof nodes);
    memcpy(partners, placement->partners, sizeof partners);
    for (int32_t partition = 0; partition < count; partition++) {
        struct node_id chosen[REPLICATION_FACTOR_MAX];
        enum pyr_err err = placement_choose(placement, &prng, chosen, nullptr);
        ASSERT(err == PYR_OK);
    }
    for (int32_t index = 0; index < placement->node_count; index++) {
        least = MIN(least, placement->nodes[index].load.replicas);
        most = MAX(most, placement->nodes[index].load.replicas);
    }
    memcpy(placement->nodes, nodes, sizeof nodes);
    memcpy(placement->partners, partners, sizeof partners);
    placement->copyset_count = copyset_count;
    return most - least;
}

void placement_find_even_start(struct placement *placement, struct prng *prng, int32_t count)
{
    struct prng candidate = *prng;
    uint32_t least = UINT32_MAX;

    if (placement->node_count > SEARCH_NODES_MAX || count > SEARCH_PARTITIONS_MAX ||
        placement->node_count <= placement->replica_count) {
        return;
    }
    for (int tries = 0; tries < SEARCH_TRIES && least > 1; tries++) {
        uint32_t spread = try_placing(placement, candidate, count);
        if (spread < least) {
            least = spread;
            *prng = candidate;
        }
        candidate = prng_of(prng_next(&candidate), 0);
    }
}

uint32_t placement_copyset_count(const struct placement *placement)
{
    return placement->copyset_count;
}
