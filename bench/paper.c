/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bench/paper - what does placement in groups buy a large cluster, and what does it cost?
 *
 * Method: 100,000 partitions of three replicas are placed on 1,000 nodes in 20 racks, on paper:
 * once by src/metadata/placement for several scatter widths, once at random (over racks too). Then
 * nodes die: three, or ten, drawn at random a million times; a partition is lost if all of its
 * nodes are among them. Everything but the time, which is the processor's, follows from the seed.
 * It prints the table of docs/internals/placement.md:
 *
 *     bench/paper
 *
 * What would make it a lie: nodes that die together because they share a rack or a switch. That is
 * what racks are for, and they are not counted here.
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

/* Who holds what. */
struct paper {
    int32_t nodes[PARTITIONS][REPLICAS]; /* Ascending, but for the leader's index. */
    int32_t held[NODES + 1];
    int32_t led[NODES + 1];
    int32_t first[NODES + 1]; /* Partitions by their lowest node: a range of `sorted`. */
    int32_t sorted[PARTITIONS];
};

/* -- Placing -- */

static void note(struct paper *paper, int32_t partition, const struct node_id *nodes)
{
    int32_t *row = paper->nodes[partition];
    for (int32_t index = 0; index < REPLICAS; index++) {
        int32_t place = index;
        for (; place > 0 && row[place - 1] > nodes[index].value; place--) {
            row[place] = row[place - 1];
        }
        row[place] = nodes[index].value;
        paper->held[nodes[index].value]++;
    }
    paper->led[nodes[0].value]++;
}

/* Return a node of another rack than the first @count of @nodes. */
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

static void place_at_random(struct paper *paper, struct prng *prng)
{
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        struct node_id nodes[REPLICAS];
        for (int32_t index = 0; index < REPLICAS; index++) {
            nodes[index] = draw_node(prng, nodes, index);
        }
        note(paper, partition, nodes);
    }
}

static void place_in_groups(struct paper *paper, struct prng *prng, int32_t scatter_width)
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
        note(paper, partition, nodes);
    }
    placement_destroy(placement);
    io_destroy(io);
}

/* -- Counting -- */

static int compare_rows(const void *left, const void *right)
{
    return memcmp(left, right, sizeof(int32_t[REPLICAS]));
}

/* Sort the partitions by their nodes, so that those of one lowest node stand together; return how
 * many different groups there are. */
static uint32_t sort_groups(struct paper *paper)
{
    qsort(paper->nodes, PARTITIONS, sizeof paper->nodes[0], compare_rows);
    uint32_t groups = 0;
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        groups += partition == 0 ||
                  compare_rows(paper->nodes[partition - 1], paper->nodes[partition]) != 0;
    }
    for (int32_t id = 0; id <= NODES; id++) {
        paper->first[id] = -1;
    }
    for (int32_t partition = PARTITIONS - 1; partition >= 0; partition--) {
        paper->first[paper->nodes[partition][0]] = partition;
    }
    return groups;
}

/* Return how many partitions have all their nodes among those that @is_dead says. */
static int32_t count_lost(const struct paper *paper,
                          const bool *is_dead,
                          const int32_t *dead,
                          int32_t count)
{
    int32_t lost = 0;
    for (int32_t index = 0; index < count; index++) {
        int32_t partition = paper->first[dead[index]];
        while (partition >= 0 && partition < PARTITIONS &&
               paper->nodes[partition][0] == dead[index]) {
            lost += is_dead[paper->nodes[partition][1]] && is_dead[paper->nodes[partition][2]];
            partition++;
        }
    }
    return lost;
}

/* Draw @count different nodes into @ret_dead, and note them in @is_dead. */
static void draw_dead(struct prng *prng, int32_t count, int32_t *ret_dead, bool *is_dead)
{
    for (int32_t index = 0; index < count; index++) {
        do {
            ret_dead[index] = (int32_t)prng_below(prng, NODES) + 1;
        } while (is_dead[ret_dead[index]]);
        is_dead[ret_dead[index]] = true;
    }
}

/* Let @count nodes die, many times: tell how often something is lost, in percent, and how many
 * partitions then on average. */
static void kill_nodes(const struct paper *paper,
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
        int32_t gone = count_lost(paper, is_dead, dead, count);
        losses += gone > 0;
        lost += (uint64_t)gone;
    }
    *ret_percent = 100.0 * (double)losses / DRAWS;
    *ret_lost = losses > 0 ? (double)lost / (double)losses : 0;
}

static int32_t count_partners(const struct paper *paper)
{
    static const int32_t node = NODES / 2;
    bool *is_partner = calloc(NODES + 1, sizeof *is_partner);
    int32_t partners = 0;
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        const int32_t *row = paper->nodes[partition];
        bool is_in = row[0] == node || row[1] == node || row[2] == node;
        for (int32_t index = 0; index < REPLICAS && is_in; index++) {
            partners += row[index] != node && !is_partner[row[index]];
            is_partner[row[index]] = true;
        }
    }
    free(is_partner);
    return partners;
}

/* Put the least and the most of @counts into @ret_text. */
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

/* Place all partitions with @scatter_width, 0 being at random, and print a row of the table. */
static void print_row(struct paper *paper, int32_t scatter_width)
{
    memset(paper, 0, sizeof *paper);
    struct prng prng = prng_of(7, 0);
    clock_t since = clock();
    if (scatter_width == 0) {
        place_at_random(paper, &prng);
    } else {
        place_in_groups(paper, &prng, scatter_width);
    }
    double place_us = (double)(clock() - since) * 1e6 / CLOCKS_PER_SEC / PARTITIONS;
    uint32_t groups = sort_groups(paper);
    double three = 100.0 * groups / ((double)NODES * (NODES - 1) * (NODES - 2) / 6);
    double ten = 0;
    double lost = 0;
    kill_nodes(paper, DEAD_MAX, &ten, &lost);
    char held[32];
    char led[32];
    char name[32] = "at random";
    spread(paper->held, held, sizeof held);
    spread(paper->led, led, sizeof led);
    if (scatter_width > 0) {
        (void)snprintf(name, sizeof name, "scatter width %" PRId32, scatter_width);
    }
    printf("| %s | %" PRIu32 " | %.5f %% | %.2f %% | %.0f | %" PRId32 " | %s | %s | %.1f us |\n",
           name, groups, three, ten, lost, count_partners(paper), held, led, place_us);
}

int main(void)
{
    static const int32_t widths[] = {0, 2, 4, 10, 20, 50};
    struct paper *paper = malloc(sizeof *paper);
    if (!paper) {
        bench_fail("no memory");
    }
    puts("| placement | groups | 3 die: a loss | 10 die: a loss | partitions lost then | partners "
         "of a "
         "node | replicas a node | leaders a node | time a partition |");
    puts("|---|---|---|---|---|---|---|---|---|");
    for (size_t index = 0; index < sizeof widths / sizeof widths[0]; index++) {
        print_row(paper, widths[index]);
    }
    free(paper);
    return 0;
}
