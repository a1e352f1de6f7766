/* SPDX-License-Identifier: Apache-2.0 */
#include "fault/replica_sweep.h"

#include <inttypes.h>
#include <stdio.h>

#include "io/memory.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/replica/internal.h"

void trio_stop_all(void)
{
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, false);
    }
    while (trio.msg_count > 0) {
        free(trio.msgs[--trio.msg_count].batches);
    }
}

static void inject_fault(const struct trio_sweep *sweep, uint64_t nth)
{
    const struct shard_fixture *fixture = &trio.nodes[sweep->number].fixture;

    if (sweep->fault) {
        struct sim_fault fault = *sweep->fault;
        fault.nth = nth;
        sim_fault_add(fixture->sim, &fault);
    } else {
        io_testing_fail_allocation(fixture->io, nth);
    }
}

/* Cancel the fault, and return whether it has happened. */
static bool cancel_fault(const struct shard_fixture *fixture)
{
    sim_faults_clear(fixture->sim);
    io_testing_fail_allocation(fixture->io, 0);
    return sim_fault_count(fixture->sim) > 0 || io_failed_allocations(fixture->io) > 0;
}

/* Let a retry that is due at *@due_ns happen soon, instead of after thousands of ticks. */
static void shorten_pause(struct replica *replica, uint64_t *due_ns)
{
    uint64_t soon_ns = replica_now_ns(replica) + replica->consensus.timeout_ns;

    if (*due_ns > soon_ns && *due_ns != UINT64_MAX) {
        *due_ns = soon_ns;
        replica_schedule(replica);
    }
}

/* Run the operation until it is complete or the replica has failed. Return whether it is
 * complete. */
static bool run_operation(const struct trio_sweep *sweep)
{
    struct replica *replica = trio.nodes[sweep->number].replica;

    for (int round = 0; replica_health(replica, nullptr) == PYR_OK; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        if (sweep->step(sweep->ctx, round == 0)) {
            return true;
        }
        shorten_pause(replica, &replica->repair_ns);
        shorten_pause(replica, &replica->state_retry_ns);
    }
    return false;
}

/* Run @sweep with a failure of the @nth operation. Return whether there were that many. */
static bool run_once(const struct trio_sweep *sweep, uint64_t nth, struct trio_sweep_result *result)
{
    struct test_replica *node = &trio.nodes[sweep->number];

    inject_fault(sweep, nth);
    bool is_complete = run_operation(sweep);
    bool has_fault = cancel_fault(&node->fixture);
    if (!is_complete) {
        (void)printf("# failure %" PRIu64 ": %s\n", nth, node->replica->failure.message);
        result->stop_count++;
        trio_stop(sweep->number, true);
        CHECK_INT(node->fixture.allocations_live, 0);
        trio_start(sweep->number);
        CHECK(run_operation(sweep));
    }
    result->fault_count += has_fault;
    sweep->check(sweep->ctx);
    return has_fault;
}

struct trio_sweep_result trio_sweep_run(const struct trio_sweep *sweep)
{
    struct trio_sweep_result result = {0};
    static struct test_replica saved[REPLICAS];
    bool has_fault = true;

    trio.runs_in_turns = true;
    memcpy(saved, trio.nodes, sizeof saved);
    for (uint64_t nth = 1; has_fault; nth++) {
        for (int number = 0; number < REPLICAS; number++) {
            trio.nodes[number].disk = sim_disk_copy(saved[number].disk);
            trio_start(number);
        }
        has_fault = run_once(sweep, nth, &result);
        trio_stop_all();
        for (int number = 0; number < REPLICAS; number++) {
            CHECK_INT(trio.nodes[number].fixture.allocations_live, 0);
            sim_disk_destroy(trio.nodes[number].disk);
            trio.nodes[number] = saved[number];
        }
    }
    (void)printf("# %u faults\n", result.fault_count);
    return result;
}
