/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognizes the defects that docs/roadmap.md lists, so that a search can go on to unknown ones. A
 * run that meets one is counted, and test_repair.c limits their share. Delete a rule with its
 * defect.
 */
#include "partition/replica/internal.h"
#include "sim/cluster_repair/internal.h"

static void end_at_defect(struct run *run, const char *defect)
{
    if (!run->is_over) {
        run_trace(run, "KNOWN DEFECT: %s", defect);
        RUN_COUNT(run, known_defects);
        run->is_over = true;
    }
}

static void check_replicas(struct run *run, enum sim_txn_log log)
{
    int64_t committed_min = INT64_MAX;
    int64_t written_max = 0;
    bool abandons_copies = false;

    for (int32_t number = 0; number < run->nodes; number++) {
        const struct replica *replica = run_replica(run, number, log);
        if (!replica) {
            return;
        }
        committed_min = MIN(replica->partition->offset_committed, committed_min);
        written_max = MAX(replica->partition->offset_written, written_max);
        abandons_copies |= log >= SIM_TXN_COMPACTED && replica->counts.installs_abandoned > 0;
    }
    if (committed_min < written_max && copies_count_damaged_nodes(run, log) >= run->nodes - 1) {
        end_at_defect(run,
                      "a lagging follower's batches cannot be combined with a compacted range");
    }
    if (abandons_copies && copies_count_damaged_nodes(run, log) == run->nodes) {
        end_at_defect(run, "a copy needs an open transaction from one replica, and a compacted "
                           "range from another");
    }
}

void defects_check_stall(struct run *run, enum sim_txn_log log)
{
    if (run->nodes > 1 && log < SIM_TXN_LOGS) {
        check_replicas(run, log);
    }
}
