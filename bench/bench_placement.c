/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How does grouped replica placement change the risk of data loss in a large cluster?
 *
 * It places 100,000 partitions with three replicas on a model of 1,000 nodes in 20 racks, at random
 * across racks and with src/metadata/placement at several scatter widths. It computes the
 * probability of losing a partition when three nodes fail, and estimates it for ten from a million
 * random trials. Correlated failures, such as that of a rack, are not modeled.
 *
 * The output is the table in docs/internals/placement.md; only the timing varies between runs.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "bench.h"
#include "metadata/placement.h"

enum {
    NODES = 1000,
    RACKS = 20,
    PARTITIONS = 100000,
    REPLICAS = 3,
    DRAWS = 1000000,
    DEAD_MAX = 10
};

/* The replica assignment. */
struct model {
    int32_t nodes[PARTITIONS][REPLICAS]; /* Each partition's nodes, in ascending order. */
    int32_t held[NODES + 1];
    int32_t led[NODES + 1];
    /* For each node, the first partition whose lowest node it is, or -1. */
    int32_t first[NODES + 1];
    int32_t sorted[PARTITIONS];
};

/* -- Placing -- */

static void add_partition(struct model *model, int32_t partition, const struct node_id *nodes)
{
    int32_t *row = model->nodes[partition];
    for (int32_t index = 0; index < REPLICAS; index++) {
        int32_t place = index;
        for (; place > 0 && row[place - 1] > nodes[index].value; place--) {
            row[place] = row[place - 1];
        }
        row[place] = nodes[index].value;
        model->held[nodes[index].value]++;
    }
    model->led[nodes[0].value]++;
}

/* Return a random node in a different rack from the first @count of @nodes. */
static struct node_id draw_node(struct prng *prng, const struct node_id *nodes, int32_t count)
{
    struct node_id node = {0};
    int32_t index = 0;
    do {
        node.value = (int32_t)prng_below(prng, NODES) + 1;
        index = 0;
        while (index < count && nodes[index].value % RACKS != node.value % RACKS) {
            index++;
        }
    } while (index < count);
    return node;
}

static void place_at_random(struct model *model, struct prng *prng)
{
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        struct node_id nodes[REPLICAS];
        for (int32_t index = 0; index < REPLICAS; index++) {
            nodes[index] = draw_node(prng, nodes, index);
        }
        add_partition(model, partition, nodes);
    }
}

static void place_in_groups(struct model *model, struct prng *prng, int32_t scatter_width)
{
    struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    struct io *io = NULL;
    struct pyr_error error = {0};
    bench_must(io_create(&options, &io, &error), &error, "io");
    struct placement *placement = NULL;
    bench_must(placement_create(io, REPLICAS, scatter_width, &placement, &error), &error,
               "placement");
    for (int32_t id = 1; id <= NODES; id++) {
        char rack[16];
        (void)snprintf(rack, sizeof rack, "rack%" PRId32, id % RACKS);
        placement_add_node(placement, (struct node_id){id}, rack, (struct cluster_load){0});
    }
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        struct node_id nodes[REPLICATION_FACTOR_MAX];
        bench_must(placement_choose(placement, prng, nodes, &error), &error, "a partition");
        add_partition(model, partition, nodes);
    }
    placement_destroy(placement);
    io_destroy(io);
}

/* -- Counting -- */

static int compare_rows(const void *left, const void *right)
{
    return memcmp(left, right, sizeof(int32_t[REPLICAS]));
}

/* Sort the partitions by their nodes, and return the number of distinct replica sets. */
static uint32_t sort_groups(struct model *model)
{
    qsort(model->nodes, PARTITIONS, sizeof model->nodes[0], compare_rows);
    uint32_t groups = 0;
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        groups += partition == 0 ||
                  compare_rows(model->nodes[partition - 1], model->nodes[partition]) != 0;
    }
    for (int32_t id = 0; id <= NODES; id++) {
        model->first[id] = -1;
    }
    for (int32_t partition = PARTITIONS - 1; partition >= 0; partition--) {
        model->first[model->nodes[partition][0]] = partition;
    }
    return groups;
}

/* Return the number of partitions whose replicas are all on failed nodes. */
static int32_t count_lost(const struct model *model,
                          const bool *is_dead,
                          const int32_t *dead,
                          int32_t count)
{
    int32_t lost = 0;
    for (int32_t index = 0; index < count; index++) {
        int32_t partition = model->first[dead[index]];
        while (partition >= 0 && partition < PARTITIONS &&
               model->nodes[partition][0] == dead[index]) {
            lost += is_dead[model->nodes[partition][1]] && is_dead[model->nodes[partition][2]];
            partition++;
        }
    }
    return lost;
}

/* Choose @count distinct nodes, store them in @ret_dead and mark them in @is_dead. */
static void draw_dead(struct prng *prng, int32_t count, int32_t *ret_dead, bool *is_dead)
{
    for (int32_t index = 0; index < count; index++) {
        do {
            ret_dead[index] = (int32_t)prng_below(prng, NODES) + 1;
        } while (is_dead[ret_dead[index]]);
        is_dead[ret_dead[index]] = true;
    }
}

/* Simulate failures of @count nodes. Return the percentage of trials that lose data, and the mean
 * number of partitions lost in those. */
static void kill_nodes(const struct model *model,
                       int32_t count,
                       double *ret_percent,
                       double *ret_lost)
{
    struct prng prng = prng_of(9, (uint64_t)count);
    uint64_t losses = 0;
    uint64_t lost = 0;
    for (int32_t draw = 0; draw < DRAWS; draw++) {
        bool is_dead[NODES + 1] = {false};
        int32_t dead[DEAD_MAX];
        draw_dead(&prng, count, dead, is_dead);
        int32_t gone = count_lost(model, is_dead, dead, count);
        losses += gone > 0;
        lost += (uint64_t)gone;
    }
    *ret_percent = 100.0 * (double)losses / DRAWS;
    *ret_lost = losses > 0 ? (double)lost / (double)losses : 0;
}

static int32_t count_partners(const struct model *model)
{
    static const int32_t node = NODES / 2;
    bool *is_partner = calloc(NODES + 1, sizeof *is_partner);
    int32_t partners = 0;
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        const int32_t *row = model->nodes[partition];
        bool is_in = row[0] == node || row[1] == node || row[2] == node;
        for (int32_t index = 0; index < REPLICAS && is_in; index++) {
            partners += row[index] != node && !is_partner[row[index]];
            is_partner[row[index]] = true;
        }
    }
    free(is_partner);
    return partners;
}

/* Format the minimum and maximum of @counts into @ret_text. */
static void spread(const int32_t *counts, char *ret_text, size_t text_bytes)
{
    int32_t least = INT32_MAX;
    int32_t most = 0;
    for (int32_t id = 1; id <= NODES; id++) {
        least = counts[id] < least ? counts[id] : least;
        most = counts[id] > most ? counts[id] : most;
    }
    (void)snprintf(ret_text, text_bytes, "%" PRId32 " to %" PRId32, least, most);
}

/* Place all partitions with @scatter_width (0 for random placement) and print one table row. */
static void print_row(struct model *model, int32_t scatter_width)
{
    memset(model, 0, sizeof *model);
    struct prng prng = prng_of(7, 0);
    clock_t since = clock();
    if (scatter_width == 0) {
        place_at_random(model, &prng);
    } else {
        place_in_groups(model, &prng, scatter_width);
    }
    double place_us = (double)(clock() - since) * 1e6 / CLOCKS_PER_SEC / PARTITIONS;
    uint32_t groups = sort_groups(model);
    double three = 100.0 * groups / ((double)NODES * (NODES - 1) * (NODES - 2) / 6);
    double ten = 0;
    double lost = 0;
    kill_nodes(model, DEAD_MAX, &ten, &lost);
    char held[32];
    char led[32];
    char name[32] = "at random";
    spread(model->held, held, sizeof held);
    spread(model->led, led, sizeof led);
    if (scatter_width > 0) {
        (void)snprintf(name, sizeof name, "scatter width %" PRId32, scatter_width);
    }
    printf("| %s | %" PRIu32 " | %.5f %% | %.2f %% | %.0f | %" PRId32 " | %s | %s | %.1f us |\n",
           name, groups, three, ten, lost, count_partners(model), held, led, place_us);
}

int main(void)
{
    static const int32_t widths[] = {0, 2, 4, 10, 20, 50};
    struct model *model = malloc(sizeof *model);
    if (!model) {
        bench_fail("no memory");
    }
    puts("| placement | replica sets | loss with 3 failures | loss with 10 failures | partitions "
         "per loss | peers per node | replicas per node | leaders per node | time per partition |");
    puts("|---|---|---|---|---|---|---|---|---|");
    for (size_t index = 0; index < sizeof widths / sizeof widths[0]; index++) {
        print_row(model, widths[index]);
    }
    free(model);
    return 0;
}
