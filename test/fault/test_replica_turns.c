/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a shard shares its time among many replicas, none of which can reach its peers.
 *
 * Covers partition/replica/timeout_queue.c and partition/replica/scheduler.c.
 */
#include <stdio.h>

#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* More than run in one step of a shard. */
enum { LOGS = 520, TIMEOUT_TICKS = 10 };

static void drop_message(void *ctx, const struct replica_id *, const struct peer_msg *)
{
    *(bool *)ctx = true;
}

static struct replica *open_replica(struct shard_fixture *fixture, int index, void *has_sent)
{
    const struct partition_options log_options = {
        .policy = PARTITION_POLICY_ALWAYS,
        .is_cached = true,
        .is_replicated = true,
        .id = {{1, (uint8_t)index, (uint8_t)(index >> 8)}}};
    const struct quorum_config config = {.rules = {3, 2, 2, false},
                                         .voters = {{{1}, {{1}}}, {{2}, {{2}}}, {{3}, {{3}}}}};
    const struct replica_options options = {.config = &config,
                                            .self = config.voters[0],
                                            .timeout_ns = TIMEOUT_TICKS * UINT64_C(1000000),
                                            .seed = (uint64_t)index,
                                            .send = drop_message,
                                            .ctx = has_sent};
    struct partition *log = nullptr;
    struct replica *replica = nullptr;
    char name[LOG_NAME_BYTES_MAX];

    (void)snprintf(name, sizeof name, "replica-%d", index);
    while (shard_partition_open(fixture->shard, name, &log_options, &log, nullptr) ==
           PYR_ERR_BUSY) {
        shard_case_tick(fixture);
    }
    CHECK_INT(replica_open(log, &options, &replica, nullptr), PYR_OK);
    return replica;
}

static int count_true(const bool *flags)
{
    int count = 0;
    for (int index = 0; index < LOGS; index++) {
        count += flags[index];
    }
    return count;
}

TEST(replica_turns, go_to_a_limited_number_of_replicas_and_to_each_in_the_end)
{
    static struct replica *replicas[LOGS];
    static bool has_sent[LOGS];
    struct shard_fixture fixture;
    shard_case_init(&fixture, sim_disk_create(), 1);
    fixture.mask = 0;
    fixture.inline_from = 1;
    fixture.wal_file_bytes = MIB;
    CHECK_INT(shard_case_open(&fixture), PYR_OK);
    struct shard *shard = fixture.shard;
    for (int index = 0; index < LOGS; index++) {
        replicas[index] = open_replica(&fixture, index, &has_sent[index]);
    }

    shard_replicas_step(shard);
    CHECK(!list_is_empty(&shard->scheduled) && shard->step_timer.is_started);
    CHECK_INT(count_true(has_sent), REPLICA_ELECTION_TURNS);

    for (int tick = 0; count_true(has_sent) < LOGS; tick++) {
        CHECK(tick < 100 * TIMEOUT_TICKS);
        shard_case_tick(&fixture);
        shard_replicas_step(shard);
        CHECK(shard->election_turns.taken_count <= REPLICA_ELECTION_TURNS);
    }

    struct replica *last =
        container_of(list_last(&shard->election_turns.retries), struct replica, turn.link);
    replica_step(last); /* This does not let it jump the queue. */
    CHECK_INT(last->turn.state, TURN_WAITING);
    replica_stop(last);
    CHECK(!list_is_linked(&last->turn.link));
    for (int index = 0; index < LOGS; index++) {
        replica_close(replicas[index]);
    }
    CHECK_INT(shard->election_turns.taken_count, 0);
    CHECK(list_is_empty(&shard->election_turns.retries));
    shard_case_destroy(&fixture);
}
