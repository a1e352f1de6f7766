/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retries a fuzzer client's request, on different nodes, until it gets a definite response.
 */
#include "sim/cluster/fuzz_internal.h"

enum { ASKER_SHIFT = 32, TWICE_PERCENT = 8 };

#define AGAIN_NS (50 * NS_PER_MS)

static uint64_t correlation_of(const struct storm_call *call)
{
    return TOWN_POSTED | ((uint64_t)call->asker << ASKER_SHIFT) | call->number;
}

void call_open(struct storm *storm, struct storm_call *call, uint64_t patience_ns)
{
    ASSERT(!call->is_open);
    call->is_open = true;
    call->number++;
    call->sent = 0;
    call->answered = 0;
    call->since_ns = town_now_ns(storm->town);
    call->again_ns = call->since_ns;
    call->patience_ns = patience_ns;
}

/* Return a random node, preferring one that is up. */
static int32_t node_any(struct storm *storm)
{
    int32_t nodes = storm->options->nodes;
    int32_t first = (int32_t)prng_below(&storm->prng, (uint64_t)nodes);
    for (int32_t step = 0; step < nodes; step++) {
        if (town_is_up(storm->town, (first + step) % nodes)) {
            return (first + step) % nodes;
        }
    }
    return first;
}

void call_ask(struct storm *storm, struct storm_call *call, struct wire_message *question)
{
    uint64_t now_ns = town_now_ns(storm->town);
    if (!call->is_open || call->again_ns > now_ns) {
        return;
    }
    int32_t node = call->node == NOBODY ? node_any(storm) : call->node;
    question->correlation = correlation_of(call);
    town_post(storm->town, node, question);
    if (call->sent > 0) {
        storm_count(storm, STORM_COUNT_retries);
    }
    call->sent++;
    if (prng_below(&storm->prng, 100) < TWICE_PERCENT) {
        town_post(storm->town, node_any(storm), question);
        storm_count(storm, STORM_COUNT_sent_twice);
        call->sent++;
    }
    call->node = NOBODY; /* After a timeout, retry on a random node. */
    call->again_ns = now_ns + call->patience_ns;
}

bool call_takes(struct storm_call *call, const struct wire_message *answer)
{
    if (!call->is_open || answer->correlation != correlation_of(call)) {
        return false;
    }
    call->answered++;
    ASSERT(call->answered <= call->sent);
    return true;
}

void call_again(struct storm *storm, struct storm_call *call, struct node_id hint)
{
    ASSERT(call->is_open);
    call->node = hint.value > 0 ? hint.value - 1 : NOBODY;
    call->again_ns = town_now_ns(storm->town) + prng_below(&storm->prng, AGAIN_NS);
}

bool call_is_vague(enum pyr_err error)
{
    return error == PYR_ERR_NOT_LEADER || error == PYR_ERR_BUSY || error == PYR_ERR_TIMEOUT ||
           error == PYR_ERR_DISK_FULL;
}
