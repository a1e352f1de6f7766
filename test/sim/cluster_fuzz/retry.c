/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retries a fuzzer client's request, on different nodes, until it gets a definite response.
 */
#include "sim/cluster_fuzz/fuzz_internal.h"

enum { CLIENT_SHIFT = 32, TWICE_PERCENT = 8 };

#define RETRY_NS (50 * NS_PER_MS)

static uint64_t correlation_of(const struct fuzz_call *call)
{
    return CLUSTER_SIM_POSTED | ((uint64_t)call->client << CLIENT_SHIFT) | call->number;
}

void call_open(struct fuzz *fuzz, struct fuzz_call *call, uint64_t timeout_ns)
{
    ASSERT(!call->is_open);
    call->is_open = true;
    call->number++;
    call->sent = 0;
    call->answered = 0;
    call->since_ns = cluster_sim_now_ns(fuzz->cluster);
    call->retry_ns = call->since_ns;
    call->timeout_ns = timeout_ns;
}

/* Return a random node, preferring one that is up. */
static int32_t node_any(struct fuzz *fuzz)
{
    int32_t nodes = fuzz->options->nodes;
    int32_t first = (int32_t)prng_below(&fuzz->prng, (uint64_t)nodes);
    for (int32_t step = 0; step < nodes; step++) {
        if (cluster_sim_is_up(fuzz->cluster, (first + step) % nodes)) {
            return (first + step) % nodes;
        }
    }
    return first;
}

void call_send(struct fuzz *fuzz, struct fuzz_call *call, struct wire_message *request)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (!call->is_open || call->retry_ns > now_ns) {
        return;
    }
    int32_t node = call->node == NO_NODE ? node_any(fuzz) : call->node;
    request->correlation = correlation_of(call);
    cluster_sim_post(fuzz->cluster, node, request);
    if (call->sent > 0) {
        fuzz_count(fuzz, FUZZ_COUNT_retries);
    }
    call->sent++;
    if (prng_below(&fuzz->prng, 100) < TWICE_PERCENT) {
        cluster_sim_post(fuzz->cluster, node_any(fuzz), request);
        fuzz_count(fuzz, FUZZ_COUNT_sent_twice);
        call->sent++;
    }
    call->node = NO_NODE; /* After a timeout, retry on a random node. */
    call->retry_ns = now_ns + call->timeout_ns;
}

bool call_matches(struct fuzz_call *call, const struct wire_message *response)
{
    if (!call->is_open || response->correlation != correlation_of(call)) {
        return false;
    }
    call->answered++;
    ASSERT(call->answered <= call->sent);
    return true;
}

void call_retry(struct fuzz *fuzz, struct fuzz_call *call, struct node_id hint)
{
    ASSERT(call->is_open);
    call->node = hint.value > 0 ? hint.value - 1 : NO_NODE;
    call->retry_ns = cluster_sim_now_ns(fuzz->cluster) + prng_below(&fuzz->prng, RETRY_NS);
}

bool call_is_retriable(const struct fuzz *fuzz, enum pyr_err error)
{
    if (error == PYR_ERR_IO || error == PYR_ERR_FAILED) {
        return fuzz->result->faults[FUZZ_FAULT_io_error] > 0;
    }
    if (error == PYR_ERR_CORRUPT) {
        return fuzz->disks.damage != FUZZ_FAULT_END;
    }
    if (error == PYR_ERR_TOO_LARGE || error == PYR_ERR_NO_MEMORY) {
        return memory_was_full(fuzz);
    }
    return error == PYR_ERR_NOT_LEADER || error == PYR_ERR_BUSY || error == PYR_ERR_TIMEOUT ||
           error == PYR_ERR_DISK_FULL;
}
