/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests log matching (replication/follower.c, progress.c) before the first row of the epoch table.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"
#include "voter_case.h"

enum { FIRST_ROW = 100, LOG_END = 200 };

static struct voter_case voter;

static int32_t epoch_at(int32_t round)
{
    return epoch_of(round, (struct node_id){1});
}

/* Replica B of A, B, C. Its log is committed, and it knows only that epoch 5.1 wrote the end. */
static void forgetful_init(void)
{
    struct consensus_start start = voter_case_prepare(&voter, 1, epoch_at(5), LOG_END);
    voter.rows[0].offset_start = FIRST_ROW;
    start.committed = LOG_END;
    consensus_init(&voter.consensus, &start);
}

/* Return whether the follower stops at an APPEND with batches of @round from @offset to @end, which
 * follow a batch of @round_before. */
static bool stops_after(int32_t round_before, int32_t round, int64_t offset, int64_t end)
{
    forgetful_init();
    const struct consensus_envelope envelope = {.from = voter.config.voters[0]};
    const struct consensus_message message = {
        .kind = CONSENSUS_APPEND,
        .epoch = epoch_at(9),
        .as.batches = {.before = {epoch_at(round_before), offset},
                       .epoch = epoch_at(round),
                       .offset_end = end}};
    voter_case_deliver(&voter.consensus, 2 * TIMEOUT_NS, &envelope, &message);
    CHECK_INT(voter.consensus.epochs.offset_end, LOG_END);
    return voter.consensus.role == CONSENSUS_STOPPED;
}

static bool stops_at(int32_t round, int64_t offset, int64_t end)
{
    return stops_after(1, round, offset, end);
}

TEST(forgotten_epochs, follower_skips_batches_that_it_has_committed)
{
    CHECK(!stops_at(2, 10, FIRST_ROW));
    CHECK_INT(voter.consensus.follower.matched, FIRST_ROW);
    CHECK(!stops_at(5, FIRST_ROW - 10, LOG_END));
    CHECK_INT(voter.consensus.follower.matched, LOG_END);
}

TEST(forgotten_epochs, follower_stops_at_a_conflict)
{
    CHECK(stops_at(6, 10, 20));
    CHECK(stops_after(6, 1, 10, 10)); /* A probe. */
    CHECK(stops_at(4, 10, FIRST_ROW + 1));
    CHECK(stops_at(4, 10, LOG_END + 1));
}

static int64_t next_probe(int64_t tried, struct quorum_position epoch_end, int64_t committed)
{
    const struct consensus_append_response response = {.position = tried,
                                                       .epoch_end = epoch_end,
                                                       .committed = committed};
    forgetful_init();
    return consensus_next_probe_offset(&voter.consensus, &response);
}

TEST(forgotten_epochs, leader_probes_at_the_commit_offset_of_the_follower)
{
    CHECK_INT(next_probe(LOG_END, (struct quorum_position){epoch_at(5), 150}, 40), 150);
    CHECK_INT(next_probe(LOG_END, (struct quorum_position){epoch_at(2), 150}, 40), 40);
    /* The logs differ even there. */
    CHECK_INT(next_probe(40, (struct quorum_position){epoch_at(2), 150}, 40), 0);
}
