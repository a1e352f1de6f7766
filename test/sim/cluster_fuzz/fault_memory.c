/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills the memory that nodes have for state, and frees it again.
 *
 * These episodes have their own schedule, so that they overlap with the other faults. One full node
 * makes all leaders refuse new state (BGT-3). The clients retry, and the usual checks show that a
 * refusal loses and duplicates nothing, and that all work resumes.
 *
 * In some runs, an episode may also restart a node with less memory than its data needs. Any of its
 * allocations can then fail. It may exit, but must be intact when it gets its budget back.
 */
#include "io/budget.h"
#include "node/internal.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

enum { FREE_BITS_MAX = 20 };

#define EPISODE_NS (5 * NS_PER_S) /* The longest episode, and the longest time between two. */

void fuzz_options_limit_memory(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 19);

    for (int32_t node = 0; node < options->nodes; node++) {
        options->memory_bytes[node] = (64 + prng_below(&prng, 1U << prng_below(&prng, 9))) * MIB;
    }
    options->shrinks_memory = prng_chance(&prng, 1, 4);
}

void memory_faults_init(struct fuzz *fuzz)
{
    fuzz->memory = (struct fuzz_memory){.prng = prng_of(fuzz->options->seed, 20), .node = NO_NODE};
}

static void begin_episode(struct fuzz *fuzz, int32_t number)
{
    struct fuzz_memory *memory = &fuzz->memory;
    uint64_t bytes = prng_below(&memory->prng, 1U << prng_below(&memory->prng, FREE_BITS_MAX));
    /* A node exceeds its ceiling if several leaders admit state at once. */
    int64_t free_bytes = prng_chance(&memory->prng, 1, 3) ? -(int64_t)bytes : (int64_t)bytes;

    fuzz_trace(fuzz, "node %d has %lld bytes left for state", number + 1, (long long)free_bytes);
    cluster_sim_fill_state(fuzz->cluster, number, free_bytes);
    memory->node = number;
    fuzz_count(fuzz, FUZZ_COUNT_memory_episodes);
}

static void begin_shrunk_episode(struct fuzz *fuzz, int32_t number)
{
    struct fuzz_memory *memory = &fuzz->memory;
    const struct budget_totals totals =
        budget_read(cluster_sim_broker(fuzz->cluster, number, 0)->io);
    /* Large allocations fail somewhat earlier than small ones. */
    uint64_t bytes = prng_below(&memory->prng, totals.bytes + (totals.bytes_max / 50));

    fuzz_trace(fuzz, "node %d restarts with %llu bytes of memory", number + 1,
               (unsigned long long)bytes);
    fuzz_crash(fuzz, number, cluster_sim_now_ns(fuzz->cluster));
    cluster_sim_shrink_memory(fuzz->cluster, number, bytes);
    memory->node = number;
    memory->is_shrunk = true;
    fuzz_count(fuzz, FUZZ_COUNT_memory_episodes);
    fuzz_count(fuzz, FUZZ_COUNT_memory_shrinks);
}

static void end_episode(struct fuzz *fuzz)
{
    fuzz_trace(fuzz, "node %d has memory for state again", fuzz->memory.node + 1);
    if (fuzz->memory.is_shrunk) {
        uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
        fuzz_crash(fuzz, fuzz->memory.node, now_ns);
        fuzz->memory.restored_ns[fuzz->memory.node] = now_ns;
    }
    cluster_sim_free_state(fuzz->cluster, fuzz->memory.node);
    fuzz->memory.is_shrunk = false;
    fuzz->memory.node = NO_NODE;
}

static void count_refusals(struct fuzz *fuzz)
{
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        uint64_t *counted = &fuzz->memory.refusals[number];
        uint64_t refusals =
            cluster_sim_is_up(fuzz->cluster, number)
                ? budget_read(cluster_sim_broker(fuzz->cluster, number, 0)->io).refusals
                : 0;
        fuzz->result->counts[FUZZ_COUNT_memory_refusals] += refusals - MIN(refusals, *counted);
        *counted = refusals;
    }
}

void memory_faults_step(struct fuzz *fuzz)
{
    struct fuzz_memory *memory = &fuzz->memory;
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (fuzz->options->memory_bytes[0] == 0) {
        return;
    }
    count_refusals(fuzz);
    if (now_ns < memory->next_ns && !fuzz->is_calm) {
        return;
    }
    int32_t number = (int32_t)prng_below(&memory->prng, (uint64_t)fuzz->options->nodes);
    memory->next_ns = now_ns + prng_below(&memory->prng, EPISODE_NS);
    bool may_begin = !fuzz->is_calm && cluster_sim_is_up(fuzz->cluster, number);
    /* While a damaged disk is being repaired, only its node may go down. */
    bool may_shrink = fuzz->options->shrinks_memory && fuzz->disks.victim == NO_NODE;

    if (memory->node != NO_NODE) {
        end_episode(fuzz);
    } else if (may_begin && may_shrink && prng_chance(&memory->prng, 2, 3)) {
        begin_shrunk_episode(fuzz, number);
    } else if (may_begin) {
        begin_episode(fuzz, number);
    }
}

bool memory_explains_exit(const struct fuzz *fuzz, int32_t number, const struct pyr_error *error)
{
    return fuzz->memory.is_shrunk && fuzz->memory.node == number &&
           error->code == PYR_ERR_NO_MEMORY;
}

bool memory_was_shrunk(const struct fuzz *fuzz, int32_t number, uint64_t since_ns)
{
    const struct fuzz_memory *memory = &fuzz->memory;
    bool is_shrunk = memory->is_shrunk && memory->node == number;

    return is_shrunk || memory->restored_ns[number] > since_ns;
}

bool memory_was_full(const struct fuzz *fuzz)
{
    return fuzz->result->counts[FUZZ_COUNT_memory_episodes] > 0;
}
