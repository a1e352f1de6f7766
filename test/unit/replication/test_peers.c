/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/peers.c: peer indexes, and how per-peer state moves when they change.
 */
#include "base/prng.h"
#include "lib/case.h"
#include "quorum/commit.h"
#include "quorum/epoch.h"
#include "replication/internal.h"

#define TIMEOUT_NS UINT64_C(1000)

enum { NODES = 12, LOG_END = 100, DRAWS = 2000, VOTERS_MOST = 5 };

/* The leader, on node 1. */
struct fixture {
    struct epoch_row rows[2];
    struct replica_effect effects[CONSENSUS_EFFECTS_MAX];
    struct consensus_progress progress[CONSENSUS_PEERS_MAX];
    struct consensus consensus;
};

static struct fixture fixture;

static struct replica_id member_of(int32_t node)
{
    return (struct replica_id){.node = {node}, .storage = {{(uint8_t)node}}};
}

/* Return a configuration with the given voters and learners, where A is node 1. */
static struct quorum_config config_of(const char *voters, const char *learners)
{
    struct quorum_config config = {0};
    for (; *voters != '\0'; voters++) {
        config.voters[config.rules.voter_count++] = member_of(*voters - 'A' + 1);
    }
    for (; *learners != '\0'; learners++) {
        config.learners[config.learner_count++] = member_of(*learners - 'A' + 1);
    }
    config.rules.write_quorum = config.rules.voter_count;
    config.rules.read_quorum = 1;
    return config;
}

static void init_leader(const struct quorum_config *config, const struct quorum_config *next)
{
    memset(&fixture, 0, sizeof fixture);
    struct consensus_start start = {.self.from = member_of(1),
                                    .promised_epoch = epoch_of(1, (struct node_id){1}),
                                    .epochs = {.rows = fixture.rows, .count_max = 2},
                                    .config = config,
                                    .config_next = next,
                                    .timeout_ns = TIMEOUT_NS,
                                    .seed = 1,
                                    .now_ns = TIMEOUT_NS,
                                    .effects = fixture.effects,
                                    .progress = fixture.progress,
                                    .progress_max = CONSENSUS_PEERS_MAX};
    epochs_append(&start.epochs, start.promised_epoch, LOG_END);
    consensus_init(&fixture.consensus, &start);
    fixture.consensus.role = CONSENSUS_LEADER;
    fixture.consensus.leadership.epoch_start = LOG_END - 1;
    fixture.consensus.leadership.since_ns = TIMEOUT_NS;
}

static void apply_config(const struct quorum_config *config, const struct quorum_config *next)
{
    consensus_step(&fixture.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                                                 .now_ns = TIMEOUT_NS,
                                                                 .offset_end = LOG_END,
                                                                 .config = config,
                                                                 .config_next = next});
}

/* Return the peers as labels, in index order. */
static const char *peers_text(void)
{
    static char text[CONSENSUS_PEERS_MAX + 1];
    int32_t count = fixture.consensus.peer_count;
    for (int32_t peer = 0; peer < count; peer++) {
        const struct replica_id *member = consensus_peer(&fixture.consensus, peer);
        text[peer] = (char)('A' + member->node.value - 1);
        CHECK_INT(consensus_find(&fixture.consensus, member), peer);
    }
    text[count] = '\0';
    return text;
}

/* The voters of both configurations come first, then the learners of the newest that vote in
 * neither. */
TEST(peers, are_numbered_voters_first)
{
    static const struct {
        const char *voters;
        const char *learners;
        const char *next_voters; /* NULL if no change is in progress. */
        const char *next_learners;
        const char *peers;
        int32_t number; /* The index of A. */
        int32_t peer;
    } table[] = {
        {"ABC", "", nullptr, "", "ABC", 0, 0},
        {"BCA", "DE", nullptr, "", "BCADE", 2, 2},
        {"BC", "DA", nullptr, "", "BCDA", QUORUM_NO_MEMBER, 3},
        {"BC", "D", nullptr, "", "BCD", QUORUM_NO_MEMBER, QUORUM_NO_MEMBER},
        {"ABC", "DE", "BCD", "", "ABCD", 0, 0},
        {"ABC", "DE", "BCD", "AE", "ABCDE", 0, 0},
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        struct quorum_config config = config_of(table[row].voters, table[row].learners);
        bool is_joint = table[row].next_voters != nullptr;
        struct quorum_config next = config;
        if (is_joint) {
            next = config_of(table[row].next_voters, table[row].next_learners);
        }
        init_leader(&config, is_joint ? &next : nullptr);
        CHECK_TEXT(peers_text(), table[row].peers);
        CHECK_INT(fixture.consensus.number, table[row].number);
        CHECK_INT(fixture.consensus.peer, table[row].peer);
    }
}

/* Return a random configuration in which A is a voter. */
static struct quorum_config random_config(struct prng *prng)
{
    char nodes[NODES + 1] = "ABCDEFGHIJKL";
    for (uint64_t index = NODES - 1; index > 1; index--) {
        uint64_t other = 1 + prng_below(prng, index);
        char label = nodes[index];
        nodes[index] = nodes[other];
        nodes[other] = label;
    }
    size_t voters = 1 + (size_t)prng_below(prng, VOTERS_MOST);
    size_t learners = (size_t)prng_below(prng, 3);
    char voter_text[NODES + 1] = "";
    char learner_text[NODES + 1] = "";
    memcpy(voter_text, nodes, voters);
    memcpy(learner_text, nodes + voters, learners);
    size_t place = (size_t)prng_below(prng, voters); /* The index of A. */
    voter_text[0] = voter_text[place];
    voter_text[place] = 'A';
    return config_of(voter_text, learner_text);
}

/* Check that an existing peer has kept its state, and that a new peer has none. */
static void check_row(const struct replica_id *member, int32_t peer, bool was_peer)
{
    const struct consensus *consensus = &fixture.consensus;
    int32_t node = member->node.value;
    bool is_self = node == 1;
    if (!is_self) {
        CHECK_INT(consensus->matches[peer], was_peer ? node : QUORUM_END_UNKNOWN);
    }
    CHECK_INT((int64_t)consensus->confirmed_ns[peer], was_peer ? 10 * node : 0);
    CHECK_INT(fixture.progress[peer].next, was_peer ? node : LOG_END);
    CHECK(was_peer || fixture.progress[peer].is_probing);
}

/* Tries random pairs of configurations. */
TEST(peers, keep_their_state_when_indexes_change)
{
    struct prng prng = prng_of(case_seed(1), 1);
    for (int draw = 0; draw < DRAWS; draw++) {
        struct quorum_config old = random_config(&prng);
        struct quorum_config next = random_config(&prng);
        bool ends = prng_below(&prng, 2) == 0;
        init_leader(&old, ends ? &next : nullptr);
        bool was_peer[NODES + 1] = {false};
        for (int32_t peer = 0; peer < fixture.consensus.peer_count; peer++) {
            int32_t node = consensus_peer(&fixture.consensus, peer)->node.value;
            was_peer[node] = true;
            fixture.consensus.matches[peer] = node;
            fixture.consensus.confirmed_ns[peer] = (uint64_t)node * 10;
            fixture.progress[peer] = (struct consensus_progress){.next = node, .is_reading = true};
        }
        fixture.consensus.committed = LOG_END;

        apply_config(ends ? &next : &old, ends ? nullptr : &next);

        for (int32_t peer = 0; peer < fixture.consensus.peer_count; peer++) {
            const struct replica_id *member = consensus_peer(&fixture.consensus, peer);
            check_row(member, peer, was_peer[member->node.value]);
        }
    }
}

/* -- When a change may start -- */

/* The newest configuration ends at offset 95. */
TEST(peers, change_only_after_the_previous_change_commits)
{
    static const struct {
        enum consensus_role role;
        int64_t epoch_start;
        int64_t committed;
        int32_t successor;
        bool is_joint;
        bool may_change;
    } table[] = {
        {CONSENSUS_LEADER, 90, 95, QUORUM_NO_MEMBER, false, true},
        {CONSENSUS_LEADER, 90, 94, QUORUM_NO_MEMBER, false, false}, /* RPL-9 */
        /* No batch of its own epoch is committed. */
        {CONSENSUS_LEADER, 97, 96, QUORUM_NO_MEMBER, false, false},
        /* It has not appended its epoch-start batch. */
        {CONSENSUS_LEADER, -1, 96, QUORUM_NO_MEMBER, false, false},
        {CONSENSUS_LEADER, 90, 95, QUORUM_NO_MEMBER, true, false}, /* A change is in progress. */
        {CONSENSUS_LEADER, 90, 95, 1, false, false}, /* It is transferring leadership. */
        {CONSENSUS_FOLLOWER, 90, 95, QUORUM_NO_MEMBER, false, false},
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        struct quorum_config config = config_of("ABC", "");
        struct quorum_config next = config_of("ABD", "");
        init_leader(&config, table[row].is_joint ? &next : nullptr);
        fixture.consensus.config_end = 95;
        fixture.consensus.role = table[row].role;
        fixture.consensus.leadership.epoch_start = table[row].epoch_start;
        fixture.consensus.committed = table[row].committed;
        fixture.consensus.leadership.successor = table[row].successor;
        CHECK_INT(consensus_can_reconfigure(&fixture.consensus), table[row].may_change);
    }
}

static void apply_final_config(void *ctx)
{
    apply_config(ctx, nullptr);
}

/* Learners count toward no quorum, so changing them needs no joint configuration. */
TEST(peers, skip_joint_consensus_only_for_learners)
{
    struct quorum_config config = config_of("ABC", "D");
    struct quorum_config learners = config_of("ABC", "EF");
    struct quorum_config voters = config_of("ABD", "");
    init_leader(&config, nullptr);
    fixture.consensus.committed = LOG_END;

    apply_config(&learners, nullptr);

    CHECK_TEXT(peers_text(), "ABCEF");
    EXPECT_ABORT(apply_final_config, &voters); /* RPL-9 */
}

TEST(peers, are_the_same_voters_only_with_the_same_quorums)
{
    static const struct quorum_rules rows[] = {
        {.voter_count = 3, .write_quorum = 3, .read_quorum = 1},
        {.voter_count = 2, .write_quorum = 3, .read_quorum = 1},
        {.voter_count = 3, .write_quorum = 2, .read_quorum = 1},
        {.voter_count = 3, .write_quorum = 3, .read_quorum = 2},
    };
    struct quorum_config config = config_of("ABC", "");
    init_leader(&config, nullptr);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        config.rules = rows[row];
        CHECK_INT(peers_has_same_voters(&fixture.consensus, &config), row == 0);
    }
    config = config_of("ADC", "");
    CHECK(!peers_has_same_voters(&fixture.consensus, &config));
}

/* -- Non-members -- */

static struct consensus_message vote_of(int64_t config_end, int32_t node)
{
    return (struct consensus_message){
        .kind = CONSENSUS_VOTE,
        .epoch = epoch_of(2, (struct node_id){node}),
        .config_end = config_end,
        .as.vote_request = {.log = {epoch_of(1, (struct node_id){1}), LOG_END}}};
}

/* A non-member's request is served, unless it comes from a known node with a different disk and no
 * newer configuration. */
TEST(peers, serve_non_members)
{
    struct replica_id other_disk = member_of(2);
    other_disk.storage.value[1] = 1;
    struct replica_id own_disk = member_of(1);
    own_disk.storage.value[1] = 1;

    const struct {
        struct replica_id from;
        struct consensus_message message;
        bool is_served;
    } table[] = {
        {member_of(9), vote_of(0, 9), true},
        {other_disk, vote_of(0, 2), false},
        {other_disk, vote_of(LOG_END, 2), true},
        {own_disk, vote_of(0, 1), false},
        {member_of(9),
         {.kind = CONSENSUS_VOTE_RESPONSE, .epoch = epoch_of(1, (struct node_id){1})},
         false},
        {member_of(9),
         {.kind = CONSENSUS_TIMEOUT_NOW, .epoch = epoch_of(2, (struct node_id){9})},
         false},
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        struct quorum_config config = config_of("ABC", "");
        init_leader(&config, nullptr);
        fixture.consensus.role = CONSENSUS_FOLLOWER;
        struct consensus_envelope envelope = {.from = table[row].from};
        consensus_step(&fixture.consensus,
                       &(struct consensus_event){.kind = CONSENSUS_EVENT_MESSAGE,
                                                 .now_ns = 5 * TIMEOUT_NS,
                                                 .from = &envelope,
                                                 .message = &table[row].message});
        CHECK_INT(fixture.consensus.effect_count > 0, table[row].is_served);
        int32_t number = consensus_find(&fixture.consensus, &table[row].from);
        CHECK_INT(number == CONSENSUS_NON_MEMBER_LEADER, table[row].is_served);
        CHECK_INT(fixture.consensus.vote.candidate == CONSENSUS_NON_MEMBER_LEADER,
                  table[row].is_served);
    }
}

/* After TIMEOUT_NOW, the leader cannot hold a lease in this epoch, so it needs a new one. */
TEST(leader, steps_down_after_a_failed_transfer_if_it_cannot_campaign)
{
    const struct quorum_config config = config_of("ABC", "");

    for (uint32_t epochs_max = 1; epochs_max <= 2; epochs_max++) {
        init_leader(&config, nullptr);
        fixture.consensus.epochs.count_max = epochs_max;
        fixture.consensus.leadership.successor = 1;
        fixture.consensus.leadership.has_sent_timeout_now = true;
        fixture.consensus.deadline_ns = TIMEOUT_NS;

        consensus_step(&fixture.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME,
                                                                     .now_ns = TIMEOUT_NS + 1});

        CHECK_INT(fixture.consensus.role,
                  epochs_max == 1 ? CONSENSUS_FOLLOWER : CONSENSUS_CANDIDATE);
    }
}
