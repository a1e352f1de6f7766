/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/storm - a whole cluster from its formation on, its topics changed while everything breaks.
 *
 *      seed -> [storm_options_draw] -> options -> [storm_run] -> verdict, counts, hash
 *
 *      admins  --- create, alter, delete, restore --+
 *      writers --- produce, fetch, move a leader ---+--> town: 1 to 5 nodes of 1 to 3 stations
 *                                                   |
 *      [judge]  the metadata log against what was answered, folds, replicas, records
 *
 * A run has three parts. First everything breaks: nodes fall, stop and start, links are cut or
 * slow, disks too, whoever leads the metadata log most of all; clients ask again what was not
 * answered, of other nodes, and some questions arrive twice. Then all is mended, and what was asked
 * must be answered. In the end nobody asks any more, and the judge looks at everything: see
 * check_final.c.
 *
 * test/sim/cluster does the same for the logs alone, with harder weather and no topics.
 *
 * Threads: a storm belongs to one.   Memory: plain malloc.
 */
#ifndef SIM_CLUSTER_FUZZ_H
#define SIM_CLUSTER_FUZZ_H

#include <stdio.h>

#include "sim/cluster/cluster.h"

enum { STORM_VIOLATION_BYTES = 512 };

/* What goes wrong, X(name, what it is). */
#define STORM_FAULTS(X)                                                         \
    X(crash, "a node falls")                                                    \
    X(crash_controller, "the node that decides about topics falls")             \
    X(blink, "a node falls and is back at once")                                \
    X(crash_all, "all nodes fall at once")                                      \
    X(stop, "a node is told to stop, and started again")                        \
    X(isolate, "no other node hears a node or reaches it")                      \
    X(isolate_controller, "the same for the one that decides")                  \
    X(cut_link, "two nodes do not hear each other")                             \
    X(slow_link, "a node's frames take up to half a timeout longer")            \
    X(slow_disk, "a node's disk takes up to two timeouts for an operation")     \
    X(slow_start, "a node falls, and its disk is slower still when it is back") \
    X(lost_disk, "a node falls, and its disk is empty when it is back")         \
    X(full_disk, "a node's disk has next to no room left")                      \
    X(clock_jump, "a node's wall clock goes wrong by up to ten years")

enum storm_fault {

#define X(name, text) STORM_FAULT_##name,
    STORM_FAULTS(X)
#undef X
        STORM_FAULT_END,
};

/* What is counted beside the faults, X(name). */
#define STORM_COUNTS(X)                                                          \
    X(created)                                                                   \
    X(altered)                                                                   \
    X(deleted)                                                                   \
    X(upgrades) /* Of nodes that spoke an older version. */                      \
    X(restored)                                                                  \
    X(declined)    /* Changes of topics that could not be made. */               \
    X(forgotten)   /* Names given up, as nobody knows what became of them. */    \
    X(again)       /* Questions asked once more. */                              \
    X(twice)       /* Questions asked of two nodes at once. */                   \
    X(echoes)      /* Questions that came once more, long after their answer. */ \
    X(written)     /* Batches acknowledged. */                                   \
    X(early)       /* Of these, from memory. */                                  \
    X(exposed)     /* Streams that may have lost such, */                        \
    X(holes)       /* and those that were told so. */                            \
    X(ruins)       /* That too many disks went at once. */                       \
    X(orders)      /* To go on without disks that are gone. */                   \
    X(read)        /* Fetches at level leader or quorum. */                      \
    X(moves)       /* Of leaders, asked for. */                                  \
    X(given)       /* Partitions, to other nodes. */                             \
    X(left)        /* Nodes that were to leave, or to stay after all. */         \
    X(controllers) /* That another node decides about topics. */                 \
    X(facts)       /* Records of the metadata log. */                            \
    X(compacted)   /* Metadata logs that had lost their begin in the end. */     \
    X(records)     /* Found in the end, at one replica. */

enum storm_count {

#define X(name) STORM_COUNT_##name,
    STORM_COUNTS(X)
#undef X
        STORM_COUNT_END,
};

struct storm_options {
    uint64_t seed;
    int32_t nodes;
    uint32_t stations[TOWN_NODES_MAX];
    uint32_t notes_max; /* As in struct town_options, likewise the next three. */
    uint64_t link_ns;
    uint64_t timeout_ns;
    uint64_t grace_ns;
    uint32_t admins;
    uint32_t writers;
    uint64_t think_ns;   /* From an answer to the next question, at most. */
    uint64_t trouble_ns; /* How long everything breaks. */
    uint64_t fault_ns;   /* From one fault to the next, at most. */
    uint64_t life_ns;    /* How long one lasts, at most. */
    uint64_t move_ns;    /* From one partition given to other nodes to the next; 0: none is. */
    uint64_t metadata_segment_bytes; /* As in struct station_node, likewise the next one. */
    uint32_t requests_max;
    uint8_t versions[TOWN_NODES_MAX]; /* That nodes speak until they are upgraded; 0: the newest. */
    bool is_early;                    /* It begins before the cluster is formed. */
    bool is_hasty;                    /* Topics answer from memory, or do for a while. */
    bool is_ruinous; /* When all is well, too many disks go, and it begins again. */
    bool is_long;    /* It ends when each partition is led by the node that should. */
    uint32_t weights[STORM_FAULT_END];

    FILE *history; /* Not NULL: a line for all that happens goes there. Borrowed. */
};

struct storm_result {
    bool is_violated;
    char violation[STORM_VIOLATION_BYTES]; /* A sentence; empty when all is well. */
    uint64_t hash;                         /* Over all frames. */
    uint64_t virtual_ns;
    uint64_t heal_ns; /* From the end of trouble until all was as it should be. */
    uint64_t faults[STORM_FAULT_END];
    uint64_t counts[STORM_COUNT_END];
};

/** Fill @ret_options with what follows from @seed. */
void storm_options_draw(uint64_t seed, struct storm_options *ret_options);

/** Return the name of @fault. */
const char *storm_fault_name(enum storm_fault fault);

/** Return the name of @count. */
const char *storm_count_name(enum storm_count count);

/** Run the storm that @options describes, to its end or the first violation. */
void storm_run(const struct storm_options *options, struct storm_result *ret_result);

#endif /* SIM_CLUSTER_FUZZ_H */
