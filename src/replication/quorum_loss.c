/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the offsets whose records may have been committed, but are in no voter's log anymore.
 *
 *     A  |======|.........|      all three had 1000 offsets before their WALs were damaged
 *     B  |=========|......|
 *     C  |============|...|      C is elected, and skips to 1000
 *
 * A replica with a damaged WAL has a bound on where its log ended, its lost end. Its rollback check
 * collects the lost ends and the log ends of all voters. A committed record was on a write quorum.
 * So unless the lost ends of a write quorum lie past the best log, that log has every such record.
 *
 * Otherwise there is a gap, and the replica names its end in each vote. Every election quorum has a
 * voter of that write quorum, so the winner learns of the gap. The first batch of its epoch is then
 * a lost batch (record/batch.h), so no log can reach that epoch without it.
 *
 * Nothing here changes who may vote or win.
 */
#include "quorum/commit.h"
#include "replication/internal.h"

void quorum_loss_restart(struct consensus *consensus)
{
    memset(consensus->loss.voter_ends, 0, sizeof consensus->loss.voter_ends);
    consensus->loss.exact_end = 0;
    if (consensus->number != QUORUM_NO_MEMBER) {
        quorum_loss_record(consensus, consensus->number, consensus->loss.own_end);
    }
}

void quorum_loss_record(struct consensus *consensus,
                        int32_t voter,
                        struct consensus_lost_end lost_end)
{
    ASSERT(voter >= 0 && voter < consensus->set.member_count);

    consensus->loss.voter_ends[voter] = MAX(lost_end.offset, 0);
    if (!lost_end.is_margin) {
        consensus->loss.exact_end = MAX(lost_end.offset, consensus->loss.exact_end);
    }
}

void quorum_loss_decide(struct consensus *consensus, const struct quorum_set *set)
{
    struct consensus_loss *loss = &consensus->loss;
    const struct quorum_position best_log = quorum_position_max(
        epochs_position(&consensus->epochs), consensus->rollback.highest_peer_log);

    int64_t end = quorum_durable_offset(set, loss->voter_ends);
    if (end > best_log.end) {
        loss->gap_end =
            (struct consensus_lost_end){.offset = end, .is_margin = end > loss->exact_end};
        loss->gap_epoch = consensus->promised_epoch;
    }
}

struct consensus_lost_end quorum_loss_gap_end(const struct consensus *consensus)
{
    const struct consensus_loss *loss = &consensus->loss;
    int64_t settled = MIN(consensus->committed, consensus->durable);

    if (loss->gap_end.offset == 0 || epochs_before(&consensus->epochs, settled) > loss->gap_epoch) {
        return (struct consensus_lost_end){0};
    }
    return loss->gap_end;
}

struct consensus_lost_end quorum_loss_reported_end(const struct consensus *consensus)
{
    const struct quorum_position previous_end = consensus->rollback.previous_log_end;
    const struct consensus_lost_end gap_end = quorum_loss_gap_end(consensus);

    if (consensus->rollback.is_checking) {
        return consensus->loss.own_end;
    }
    bool is_catching_up =
        quorum_position_compare(previous_end, epochs_position(&consensus->epochs)) > 0;
    if (gap_end.offset == 0 && is_catching_up) {
        return (struct consensus_lost_end){.offset = previous_end.end};
    }
    return gap_end;
}

void quorum_loss_on_leader(struct consensus *consensus)
{
    /* A leader that has outlasted the damage still has all that it has committed. */
    if (consensus->promised_epoch == consensus->loss.gap_epoch) {
        consensus->loss.gap_end = (struct consensus_lost_end){0};
    }
}

void quorum_loss_on_election(struct consensus *consensus)
{
    consensus->loss.skip_end = quorum_loss_gap_end(consensus);
}

void quorum_loss_on_vote(struct consensus *consensus, struct consensus_lost_end gap_end)
{
    if (gap_end.offset > consensus->loss.skip_end.offset) {
        consensus->loss.skip_end = gap_end;
    }
}
