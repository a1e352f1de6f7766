/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what `pyralog why` says while one of three nodes is down.
 *
 * Covers admin/health/partitions.c and admin/health/nodes.c.
 */
#include <stdio.h>

#include "admin/health/diagnosis.h"
#include "lib/case.h"

enum { OUTAGE_NODES = 3 };

struct outage {
    struct wire_node rows[OUTAGE_NODES];
    struct view_node nodes[OUTAGE_NODES];
    struct wire_topic topic;
    struct wire_partition row;
    struct view_replica replicas[OUTAGE_NODES];
    struct snapshot_partition partition;
    struct finding found;
};

/* Return a cluster in which node 3 is down, and a partition with @write_quorum has no leader. The
 * result is valid until the next call. */
static struct outage *start_outage(uint32_t write_quorum)
{
    static struct outage outage;

    memset(&outage, 0, sizeof outage);
    outage.topic = (struct wire_topic){.name = bytes_of_text("orders"),
                                       .replication_factor = OUTAGE_NODES,
                                       .write_quorum = write_quorum,
                                       .read_quorum = 2};
    outage.row.replica_count = OUTAGE_NODES;
    outage.partition = (struct snapshot_partition){.topic = &outage.topic,
                                                   .row = &outage.row,
                                                   .name = "orders-0",
                                                   .replicas = outage.replicas,
                                                   .all_replica_count = OUTAGE_NODES};
    for (int32_t index = 0; index < OUTAGE_NODES; index++) {
        bool is_up = index < 2;
        outage.rows[index].node.value = index + 1;
        outage.nodes[index].row = &outage.rows[index];
        outage.nodes[index].is_up = is_up;
        outage.replicas[index] = (struct view_replica){.partition = &outage.partition,
                                                       .node = {index + 1},
                                                       .is_up = is_up,
                                                       .has_response = is_up,
                                                       .status.is_written = is_up};
    }
    return &outage;
}

/* Return the last finding of @kind about @outage, or NULL. */
static const struct finding *find_in_outage(struct outage *outage, const char *kind)
{
    const struct wire_metadata_response response = {.nodes = outage->rows,
                                                    .node_count = OUTAGE_NODES};
    struct view view = {.response = &response,
                        .nodes = outage->nodes,
                        .partitions = &outage->partition,
                        .partition_count = 1,
                        .by_name = (uint32_t[2]){0}};
    struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    const struct finding *found = nullptr;

    CHECK_INT(diagnose(nullptr, &diagnosis, nullptr, nullptr), PYR_OK);
    for (uint32_t index = 0; index < diagnosis.findings->count; index++) {
        if (strcmp(diagnosis.findings->rows[index].rule->kind, kind) == 0) {
            outage->found = diagnosis.findings->rows[index];
            found = &outage->found;
        }
    }
    free(diagnosis.findings);
    return found;
}

static const struct finding *expect_finding(struct outage *outage, const char *kind)
{
    const struct finding *found = find_in_outage(outage, kind);

    CHECK(found != nullptr);
    return found;
}

TEST(outage, names_a_removal_that_waits_for_a_leader)
{
    struct outage *outage = start_outage(3);
    outage->rows[2].is_leaving = true;
    outage->nodes[2].replicas = 1;

    CHECK_TEXT(expect_finding(outage, "removal_blocked")->why,
               "Only a partition's leader can move a replica, and there is none.");
}

TEST(outage, offers_the_ways_without_a_loss_if_only_the_write_quorum_is_missing)
{
    const struct finding *found = expect_finding(start_outage(3), "no_leader");

    CHECK_TEXT(found->why, "The write quorum is 3 of 3 replicas, and no replica leads without it; "
                           "only nodes 1 and 2 are available.");
    CHECK(strstr(found->next, "empty data directory") != nullptr);
    CHECK(strstr(found->next, "run pyralog cluster elect --without=3.") != nullptr);
}

TEST(outage, promises_no_records_if_the_survivors_may_lack_some)
{
    struct outage *outage = start_outage(3);
    outage->replicas[0].status.is_recovering = true;
    outage->replicas[1].status.is_recovering = true;

    CHECK(strstr(expect_finding(outage, "no_leader")->next, "see Lost quorum") != nullptr);
    CHECK(strstr(expect_finding(start_outage(1), "no_leader")->next, "see Lost quorum") != nullptr);
}

/* After a restart, the nodes report the same as before the forced election. */
TEST(outage, allows_for_a_forced_election_that_the_nodes_have_forgotten)
{
    for (uint32_t write_quorum = 1; write_quorum <= 3; write_quorum += 2) {
        const struct finding *found = expect_finding(start_outage(write_quorum), "no_leader");
        CHECK(strstr(found->next, "when they restart") != nullptr);
        CHECK(strstr(found->next, "acknowledged records are on it") == nullptr);
    }
}

/* Let the running replicas of @outage report that @write_quorum of all three is still in force. */
static void keep_old_quorum(struct outage *outage, uint32_t write_quorum)
{
    for (int32_t index = 0; index < 2; index++) {
        outage->replicas[index].status.old_voter_count = OUTAGE_NODES;
        outage->replicas[index].status.old_write_quorum = write_quorum;
        outage->replicas[index].status.old_read_quorum = 2;
    }
}

static void expect_old_quorum(struct outage *outage)
{
    keep_old_quorum(outage, 3);
    const struct finding *found = expect_finding(outage, "no_leader");
    CHECK(strstr(found->why, "The write quorum is 3 of 3 replicas") != nullptr);
    CHECK(strstr(found->next, "run pyralog cluster elect --without=3.") != nullptr);
    CHECK_TEXT(expect_finding(outage, "quorum_pending")->what,
               "The new quorums of topic orders are not in force: orders-0 still has the write "
               "quorum 3 of 3 replicas.");
}

TEST(outage, goes_by_the_old_write_quorum_until_a_lower_one_is_in_force)
{
    expect_old_quorum(start_outage(2));
}

TEST(outage, goes_by_the_old_voters_until_the_partition_has_shrunk)
{
    struct outage *outage = start_outage(2);
    outage->topic.replication_factor = 2;
    outage->row =
        (struct wire_partition){.replica_count = 2, .leaving_count = 1, .is_moving = true};
    for (int32_t index = 0; index < OUTAGE_NODES; index++) {
        outage->replicas[index].is_voter = true;
    }

    expect_old_quorum(outage);
}

TEST(outage, says_that_a_higher_write_quorum_is_not_in_force)
{
    struct outage *outage = start_outage(3);
    outage->partition.leader.value = 1;
    outage->replicas[0].status.role = REPORTED_LEADER;
    keep_old_quorum(outage, 2);

    CHECK(find_in_outage(outage, "no_appends") == nullptr);
    CHECK(strstr(expect_finding(outage, "quorum_pending")->what, "quorum 2 of 3") != nullptr);
}

TEST(outage, warns_of_nodes_with_different_default_quorums)
{
    struct outage *outage = start_outage(3);
    struct reported_shard *configured = &outage->nodes[0].status;
    configured->default_replicas = 3;
    configured->default_write_quorum = 2;
    configured->default_read_quorum = 2;
    outage->nodes[1].status.default_write_quorum = 1; /* It started as a single node. */
    outage->nodes[1].status.default_read_quorum = 1;
    CHECK(find_in_outage(outage, "defaults_differ") == nullptr);

    configured->default_write_quorum = 3;

    CHECK_TEXT(expect_finding(outage, "defaults_differ")->what,
               "Nodes 1 and 2 have different default quorums.");
}
