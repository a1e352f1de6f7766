/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of a cluster that shrinks a partition to its leader, salvages it, and grows it again
 * (node/replica/salvage.c, metadata/salvage.c, partition/replica/shrink.c).
 *
 * Records in the metadata log name the partition's phase and its target replicas. The keeper is the
 * one replica whose identity a SHRINKING record does not replace. The steps are:
 *
 *   begin    a leader gets a SHRINKING record that makes it the keeper; this includes a takeover
 *   retire   a node replaces its replica with the record's identity, which has an empty log
 *   exclude  the keeper stops counting the other voters, all of which have retired
 *   elect    an election, with all of its votes
 *   append   a follower copies the leader's whole log; a quorum of such copies commits it at once
 *   change   a leader appends a configuration
 *   salvage  the keeper rewrites its history
 *   finish   the keeper gets a GROWING record (END)
 *   write    a leader appends the one entry that the model follows
 *   sync     the leader makes that entry or its configuration durable
 *   crash    the leader loses it instead; any other crash is equivalent to a pause and an election
 *
 * A node applies records only when it acts on one, and may skip some. A request to the controller
 * is a compare-and-set on the number of reassignments, so a delayed request is equivalent to a
 * record that no node has applied yet. The exception is a BEGIN that arrives after END, which keeps
 * that number. A cleared phase has the same rules as GROWING.
 *
 * An identity is one bit, and a set of identities has one octal digit for each reassignment.
 * A request reaches the replica that its node has now, which takes only the batches that are meant
 * for it. A new replica ignores all requests until a peer has answered its rollback check.
 *
 * Invariants:
 *   MODEL-11  A leader that is elected after a commit has the committed entry.
 *   MODEL-12  After a salvage, a replica with an earlier history neither commits nor is a member of
 *             a later configuration.
 *   MODEL-13  Some replica that is not retired has each committed entry on disk.
 *   MODEL-14  If W is 2 and the faults stop, the partition gets a leader and all of its replicas,
 *             even if failed elections have raised promised epochs.
 *
 * Defines: N (only 3), W, EPOCHS, RECORDS (at most 4), ENTRIES (0 or 1), ONCE (no second salvage),
 * PROGRESS (checks MODEL-14), and the bugs listed in test/model/README.md.
 * Reference: docs/internals/model.md.
 */
#ifndef N
#define N 3
#endif
#ifndef W
#define W 2
#endif
#ifndef EPOCHS
#define EPOCHS 3
#endif
#ifndef RECORDS
#define RECORDS 3
#endif
#ifndef ENTRIES
#define ENTRIES 1
#endif

/* What the cluster may use beyond those bounds to finish after the last fault (MODEL-14). */
#define EXTRA_RECORDS 3
#define TURNS_MAX 90

#define GROWING 0
#define SHRINKING 1

#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define HAS_BIT(bits, i) (((bits) >> (i)) & 1)
#define ANY_NODE(condition) (condition(0) || condition(1) || condition(2))
#define EACH_NODE(condition) (condition(0) && condition(1) && condition(2))

#define CREATED_BY(moves) (7 << (3 * (moves)))
#define OF_NODE(n) (2396745 << (n)) /* Octal 11111111. */
#define HAS_NODE(ids, n) (((ids) & OF_NODE(n)) != 0)
#define COUNT(ids) (HAS_NODE(ids, 0) + HAS_NODE(ids, 1) + HAS_NODE(ids, 2))

/* A log's rank orders it for elections: its last epoch, and then its entries in that epoch. */
#define FIRST_RANK(epoch) (32 * (epoch))

typedef record {
    byte phase;
    byte epoch;
    byte moves;  /* The number of reassignments. Each BEGIN is one. */
    byte keeper; /* The keeper's node. */
    int targets;
};
record records[RECORDS + EXTRA_RECORDS + 1];
byte latest; /* The version of the last record. */

/* The epoch of a BEGIN that the keeper has sent, and that is still on its way, or 0. */
byte delayed_epoch;

typedef replica {
    int id;
    int excluded; /* The voters that it does not count. */

    /* The log. */
    int voters;
    int old_voters; /* Differs from voters only in a joint configuration. */
    int learners;
    short rank;   /* 0 if the log is empty. */
    byte history; /* The version of the record under which it was last salvaged. */
    bool has_entry;

    byte known; /* The version of the last record that the node has applied. */
    byte promise;
    bool is_checking; /* No peer has answered its rollback check yet. */

    /* A leader's memory. */
    int probed; /* The members whose responses have told it where to continue their logs. */
    bool leads;
    bool is_unsynced; /* The entry is not durable yet. */
    bool is_settled;  /* The configuration is committed. */
    bool has_begun;   /* It has sent BEGIN in this epoch. */

    /* The configuration that a crash would bring back. All are 0 if the latest one is durable. */
    int synced_voters;
    int synced_old_voters;
    int synced_learners;
};
replica r[N];

int started;      /* The identities that have ever run. A peer may hear of them at any time. */
byte used_epochs; /* Bitmask. A real epoch contains its candidate's node id. */

/* For the properties. */
byte written;
bool committed;
byte last_history;

/* The choices of a step: the acting node, the record that it acts on, a new epoch, and a follower.
 * These and the scratch variables are 0 between steps. */
byte i, v, e, peer;
byte j, turns;
int ids;

#define VOTERS(n) (r[n].voters | r[n].old_voters)
#define MEMBERS(n) (VOTERS(n) | r[n].learners)
#define IS_JOINT(n) (r[n].voters != r[n].old_voters)
#define HAS_UNSYNCED_CONFIG(n) (r[n].synced_voters != 0)
#define IS_SYNCED(n) (!r[n].is_unsynced && !HAS_UNSYNCED_CONFIG(n))
#define IS_SHRINKING (records[v].phase == SHRINKING)
#define IS_KEEPER (IS_SHRINKING && records[v].keeper == i)

/* -- Quorums of replica i among the identities in ids -- */

/* An exclusion does not change a half that it would leave empty (quorum_set_exclude_voters). */
#define COUNTED(half) ((half & ~r[i].excluded) != 0 -> half & ~r[i].excluded : half)
#define WRITE_SIZE(half) MIN(W, COUNT(half))
#define WRITES(half) (COUNT(half & ids) >= WRITE_SIZE(half))
#define ELECTS(half) (COUNT(half & ids) > COUNT(half) - WRITE_SIZE(half))
#define IS_WRITE_QUORUM (WRITES(COUNTED(r[i].voters)) && WRITES(COUNTED(r[i].old_voters)))
#define IS_ELECTION_QUORUM (ELECTS(COUNTED(r[i].voters)) && ELECTS(COUNTED(r[i].old_voters)))

/* The followers may retire at any time after BEGIN, so their copies alone commit nothing. */
#ifdef MISTAKE_COMMIT_UNSYNCED
#define COMMITS IS_WRITE_QUORUM
#else
#define COMMITS (IS_WRITE_QUORUM && (!r[i].has_begun || IS_SYNCED(i)))
#endif

/* -- The partition's log -- */

/* Outside a joint configuration, any replica with a log campaigns until it learns that its
 * configuration is committed (peers_can_campaign). */
#define CAMPAIGNS(n) (r[n].rank > 0 && ((VOTERS(n) & r[n].id) != 0 || !IS_JOINT(n)))

/* Whether replica n handles a request that is sent to the identities in set. */
#define REACHES(set, n) (HAS_NODE(set, n) && !r[n].is_checking)

#ifdef MISTAKE_ANY_RECIPIENT
#define IS_RECIPIENT(n) true
#else
#define IS_RECIPIENT(n) ((r[i].probed & r[n].id) != 0)
#endif
#ifdef MISTAKE_SOLE_VOTES
#define MAY_VOTE(n) true
#else
#define MAY_VOTE(n) (MEMBERS(n) != r[n].id)
#endif
#define GRANTS(n, c) (n != c && REACHES(VOTERS(c), n) && MAY_VOTE(n) && r[n].rank <= r[c].rank)
#define MAY_APPEND(n)                                                                              \
    (REACHES(r[i].probed, n) && IS_RECIPIENT(n) && r[n].promise <= r[i].promise &&                 \
     r[n].rank != r[i].rank)

inline sync(n) {
    r[n].is_unsynced = false;
    r[n].synced_voters = 0;
    r[n].synced_old_voters = 0;
    r[n].synced_learners = 0
}

/* Making a promise durable also syncs the log. */
inline follow(n, epoch_) {
    sync(n);
    r[n].promise = epoch_;
    r[n].probed = 0;
    r[n].leads = false;
    r[n].is_settled = false;
    r[n].has_begun = false
}

/* Candidate i wins epoch e with the votes of the identities in ids. */
inline elect() {
    printf("replica %d leads epoch %d with the votes of %o (octal)\n", i, e, ids);
    for (j : 0 .. N - 1) {
        if
        :: (ids & r[j].id) != 0 -> follow(j, e)
        :: else
        fi
    }
    r[i].leads = true;
    r[i].rank = FIRST_RANK(e);
#ifdef REACH_FORCED
    assert(!committed || COUNT(r[i].excluded) < N - 1);
#endif
    assert(!committed || r[i].has_entry) /* MODEL-11 */
}

inline append(n) {
    printf("replica %d copies the log of %d\n", n, i);
    follow(n, r[i].promise);
    r[n].rank = r[i].rank;
    r[n].history = r[i].history;
    r[n].has_entry = r[i].has_entry;
    r[n].voters = r[i].voters;
    r[n].old_voters = r[i].old_voters;
    r[n].learners = r[i].learners
}

inline change(voters_, learners_) {
    printf("replica %d changes the voters from %o to %o, with the learners %o (octal)\n", i,
           r[i].voters, voters_, learners_);
    r[i].synced_voters = r[i].voters;
    r[i].synced_old_voters = r[i].old_voters;
    r[i].synced_learners = r[i].learners;
    r[i].learners = learners_;
    r[i].old_voters = r[i].voters;
    r[i].voters = voters_;
    r[i].excluded = r[i].excluded & VOTERS(i);
    r[i].probed = r[i].probed & MEMBERS(i);
    r[i].rank++;
    r[i].is_settled = false
}

inline crash() {
    printf("replica %d crashes, and loses what it has not synced\n", i);
    if
    :: HAS_UNSYNCED_CONFIG(i) ->
        r[i].voters = r[i].synced_voters;
        r[i].old_voters = r[i].synced_old_voters;
        r[i].learners = r[i].synced_learners
    :: else -> r[i].has_entry = false
    fi;
    r[i].rank--;
    r[i].excluded = 0;
    follow(i, r[i].promise)
}

#define FOLLOWS(n) (r[n].promise == r[i].promise && r[n].rank >= FIRST_RANK(r[i].promise))

/* Set ids to the replicas that acknowledge leader i's epoch, and meet a condition on replica j. */
inline collect(condition) {
    ids = 0;
    for (j : 0 .. N - 1) {
        ids = ids | (FOLLOWS(j) && IS_SYNCED(j) && condition -> r[j].id : 0)
    }
}

inline commit() {
    collect(r[j].has_entry);
    if
    :: r[i].leads && r[i].has_entry && !committed && COMMITS ->
        printf("replica %d commits the entry\n", i);
        assert(r[i].history == last_history); /* MODEL-12 */
        committed = true
    :: else
    fi;
    collect(r[j].rank == r[i].rank);
    if
    :: r[i].leads && !r[i].is_settled && COMMITS ->
        printf("replica %d commits its configuration\n", i);
        assert(r[i].history == last_history); /* MODEL-12 */
        assert(!committed || r[i].has_entry); /* MODEL-11 */
#ifdef REACH_REGROWTH
        assert(!committed || last_history == 0 || IS_JOINT(i) || COUNT(r[i].voters) < N);
#endif
        r[i].is_settled = true
    :: else
    fi
}

/* A peer ignores a replica if its configuration has another identity on that node (peers.c). */
#define ANSWERS_CHECK(n) (n != j && r[n].rank > 0 && !HAS_NODE(MEMBERS(n) & ~r[j].id, j))

#define ANSWERS_PROBE(n) (n != j && r[n].promise <= r[j].promise -> r[n].id & MEMBERS(j) : 0)

/* Checks and probes succeed as early as they can, because any later message may still be lost. */
inline answer_queries() {
    for (j : 0 .. N - 1) {
        r[j].is_checking = r[j].is_checking && !ANY_NODE(ANSWERS_CHECK);
        if
        :: r[j].leads ->
            r[j].probed = r[j].probed | ANSWERS_PROBE(0) | ANSWERS_PROBE(1) | ANSWERS_PROBE(2)
        :: else
        fi
    }
}

/* -- The controller (metadata/salvage.c) -- */

#define IS_LATER(version) (r[i].promise > records[version].epoch)

#define ACCEPTS_BEGIN                                                                              \
    (records[v].moves == records[latest].moves &&                                                  \
     (records[latest].phase == SHRINKING -> IS_LATER(latest)                                       \
                                          : (records[latest].targets & r[i].id) != 0))

inline begin(node, id_, epoch_) {
    printf("replica %d is the keeper of record %d, in epoch %d\n", node, latest + 1, epoch_);
    records[latest + 1].phase = SHRINKING;
    records[latest + 1].epoch = epoch_;
    records[latest + 1].moves = records[latest].moves + 1;
    records[latest + 1].keeper = node;
    records[latest + 1].targets = (CREATED_BY(records[latest].moves + 1) & ~OF_NODE(node)) | id_;
    latest++;
    delayed_epoch = 0
}

inline finish() {
    printf("replicas get the GROWING record %d\n", latest + 1);
    records[latest + 1].phase = GROWING;
    records[latest + 1].moves = records[latest].moves;
    records[latest + 1].keeper = records[latest].keeper;
    records[latest + 1].targets = records[latest].targets;
    latest++
}

/* -- The nodes (node/replica/salvage.c) -- */

/* A node that applies record v retires its replica at once, or spares it (prepare_assignment). */
#ifdef MISTAKE_RETIRE_ANY_EPOCH
#define IS_SPARED false
#else
#define IS_SPARED (IS_SHRINKING && r[i].promise > records[v].epoch)
#endif
#define MUST_RETIRE ((records[v].targets & OF_NODE(i)) > r[i].id && !IS_SPARED)

/* replica_poll_successors() */
#define HAS_SUCCESSOR(n) HAS_NODE(records[v].targets & started & ~VOTERS(i), n)
#define IS_GONE(n) (n == i || !HAS_NODE(VOTERS(i), n) || HAS_SUCCESSOR(n))
#ifdef MISTAKE_FORCE_PAST_SURVIVOR
#define MAY_SHRINK (IS_KEEPER && (EACH_NODE(IS_GONE) || ANY_NODE(HAS_SUCCESSOR)))
#else
#define MAY_SHRINK (IS_KEEPER && EACH_NODE(IS_GONE))
#endif

/* replica_prepare_to_shrink() */
#ifdef MISTAKE_BEGIN_UNSYNCED
#define HAS_SYNCED_COMMITS true
#else
#define HAS_SYNCED_COMMITS (IS_SYNCED(i) || !(r[i].is_unsynced -> committed : r[i].is_settled))
#endif
#ifdef MISTAKE_BEGIN_WITHOUT_VOTE
#define VOTES_IN_EACH_HALF true
#else
#define VOTES_IN_EACH_HALF ((r[i].voters & r[i].old_voters & r[i].id) != 0)
#endif
#ifdef MISTAKE_BEGIN_UNSYNCED_CONFIG
#define MAY_USE_CONFIG true
#else
#define MAY_USE_CONFIG (!HAS_UNSYNCED_CONFIG(i))
#endif
#define IS_PREPARED (r[i].leads && HAS_SYNCED_COMMITS && MAY_USE_CONFIG && VOTES_IN_EACH_HALF)

/* salvage_step() */
#if defined(MISTAKE_NO_TAKEOVER)
#define MUST_BEGIN_AGAIN (IS_KEEPER && !MAY_SHRINK && IS_LATER(v))
#elif defined(MISTAKE_KEEPER_BEGINS_ONCE)
#define MUST_BEGIN_AGAIN (IS_SHRINKING && !IS_KEEPER && IS_LATER(v))
#else
#define MUST_BEGIN_AGAIN (IS_SHRINKING && !MAY_SHRINK && IS_LATER(v))
#endif

#define MAY_CHANGE (r[i].is_settled && IS_SYNCED(i))
#define MAY_START_CHANGE (MAY_CHANGE && !IS_JOINT(i))
#define MAY_REMOVE (MAY_SHRINK && MAY_START_CHANGE && MEMBERS(i) != r[i].id)
#define OTHER_VOTERS (VOTERS(i) & ~r[i].id)
#define MAY_EXCLUDE (MAY_SHRINK && (VOTERS(i) & r[i].id) != 0 && r[i].excluded != OTHER_VOTERS)

/* replica_is_sole(). A replica that does not lead may know that its configuration is committed. */
#define IS_CONFIG_COMMITTED (r[i].is_settled || !r[i].leads)
#if defined(MISTAKE_SALVAGE_EARLY)
#define IS_SOLE r[i].leads
#elif defined(MISTAKE_SALVAGE_WITH_LEARNERS)
#define IS_SOLE (IS_CONFIG_COMMITTED && VOTERS(i) == r[i].id)
#else
#define IS_SOLE (IS_CONFIG_COMMITTED && MEMBERS(i) == r[i].id)
#endif
#define MAY_SALVAGE (IS_KEEPER && IS_SOLE && r[i].history < v)
#define MAY_FINISH (IS_KEEPER && IS_SOLE && r[i].history == v && v == latest)

/* change_step() adds the new voters as learners, and promotes them when they have caught up. */
#ifdef MISTAKE_ADD_WHILE_SHRINKING
#define MAY_GROW (MAY_START_CHANGE && r[i].rank < FIRST_RANK(r[i].promise) + 6) /* A bound. */
#else
#define MAY_GROW (MAY_START_CHANGE && !IS_SHRINKING)
#endif
#define NEW_VOTERS (records[v].targets & ~r[i].voters)
#define HAS_CAUGHT_UP(n) (!HAS_NODE(NEW_VOTERS, n) || ((NEW_VOTERS & r[n].id) != 0 && FOLLOWS(n)))
#define MAY_ADD (MAY_GROW && r[i].learners != NEW_VOTERS)
#define MAY_PROMOTE                                                                                \
    (MAY_GROW && NEW_VOTERS != 0 && r[i].learners == NEW_VOTERS && EACH_NODE(HAS_CAUGHT_UP))

inline retire() {
    printf("replica %d retires under record %d\n", i, v);
    follow(i, 0);
    r[i].id = records[v].targets & OF_NODE(i);
    r[i].excluded = 0;
    r[i].voters = 0;
    r[i].old_voters = 0;
    r[i].learners = 0;
    r[i].rank = 0;
    r[i].history = 0;
    r[i].has_entry = false;
    r[i].is_checking = IS_SHRINKING; /* In phase GROWING, the new replicas answer each other. */
    started = started | r[i].id
}

/* If the keeper still leads, it first steps down for lack of a write quorum. */
inline exclude() {
    printf("replica %d excludes the other voters under record %d\n", i, v);
    follow(i, r[i].promise);
    r[i].excluded = OTHER_VOTERS
}

inline salvage() {
    printf("replica %d salvages its log under record %d\n", i, v);
    assert(r[i].history == last_history); /* MODEL-12 */
#ifdef REACH_TAKEOVER
    assert(!committed || records[v - 1].phase != SHRINKING || records[v - 1].keeper == i);
#endif
#ifdef REACH_SECOND_SALVAGE
    assert(last_history == 0 || records[last_history].keeper == i);
#endif
    r[i].history = v;
    last_history = v
}

/* -- Invariants -- */

#define HOLDS(n) (r[n].has_entry && !r[n].is_unsynced)
#define IS_STALE_MEMBER(n)                                                                         \
    ((MEMBERS(j) & r[n].id) != 0 && r[n].rank > 0 && r[n].history < r[j].history)

inline check() {
    assert(!committed || ANY_NODE(HOLDS)); /* MODEL-13 */
    for (j : 0 .. N - 1) {
        assert(!ANY_NODE(IS_STALE_MEMBER)) /* MODEL-12 */
    }
    skip
}

/* -- After the last fault (MODEL-14) -- */

#define LEADS(n) r[n].leads
#define RUNNING(n) ((MEMBERS(i) & r[n].id) != 0 -> r[n].id : 0)
#define VOTE(n) (n == i || GRANTS(n, i) -> r[n].id : 0)
#define DEPOSES(n) ((MEMBERS(i) & r[n].id) != 0 && r[n].promise > r[i].promise)
#define IS_REMOVED (r[i].is_settled && !IS_JOINT(i) && (r[i].voters & r[i].id) == 0)
#define HAS_FINISHED(n)                                                                            \
    (records[latest].phase == GROWING && r[n].is_settled && !IS_JOINT(n) &&                        \
     r[n].voters == records[latest].targets)
#define ASKS_J(c) (CAMPAIGNS(c) && (c == j || GRANTS(j, c)))

/* Replica i takes its next step, with the latest record. A d_step takes the first option that is
 * enabled. A leader steps down only when the code makes it, so a useless leader stays. */
inline take_turn() {
    v = latest;
    ids = RUNNING(0) | RUNNING(1) | RUNNING(2);
    if
    :: MUST_RETIRE -> retire()
    :: r[i].leads && (ANY_NODE(DEPOSES) || !IS_WRITE_QUORUM || IS_REMOVED) ->
        printf("replica %d steps down\n", i);
        follow(i, r[i].promise)
    :: r[i].leads && ANY_NODE(MAY_APPEND) ->
        peer = (MAY_APPEND(0) -> 0 : (MAY_APPEND(1) -> 1 : 2));
        append(peer)
    :: MAY_CHANGE && IS_JOINT(i) -> change(r[i].voters, 0)
    :: MAY_REMOVE -> change(r[i].id, 0)
    :: MAY_SALVAGE -> salvage()
    :: MAY_FINISH -> finish()
    :: MAY_ADD -> change(r[i].voters, NEW_VOTERS)
    :: MAY_PROMOTE -> change(records[v].targets, 0)
    :: !r[i].leads && MAY_EXCLUDE -> exclude()
    :: IS_PREPARED && MUST_BEGIN_AGAIN -> begin(i, r[i].id, r[i].promise)
    :: !ANY_NODE(LEADS) && CAMPAIGNS(i) && IS_WRITE_QUORUM -> /* The pre-vote needs W responses. */
        ids = VOTE(0) | VOTE(1) | VOTE(2);
        if
        :: IS_ELECTION_QUORUM -> e++; elect()
        :: else
        fi
    :: else
    fi
}

/* -- Steps -- */

/* A step that does not depend on the record is taken with only one choice of v. */
#define STEP(guard, action) :: d_step { v == r[i].known && (guard) -> action; skip }
#define RECORD_STEP(guard, action)                                                                 \
    :: d_step { !MUST_RETIRE && (guard) -> r[i].known = v; action; skip }

#ifdef ONCE
#define HAS_FREE_RECORD (latest < RECORDS && (latest == 0 || records[latest].phase == SHRINKING))
#else
#define HAS_FREE_RECORD (latest < RECORDS)
#endif

active proctype cluster() {
    d_step { /* Replica 0 leads epoch 1. */
        for (j : 0 .. N - 1) {
            r[j].id = 1 << j;
            r[j].promise = 1;
            r[j].rank = FIRST_RANK(1);
            r[j].voters = CREATED_BY(0);
            r[j].old_voters = CREATED_BY(0)
        }
        j = 0;
        r[0].leads = true;
        r[0].is_settled = true;
        r[0].probed = CREATED_BY(0) & ~r[0].id;
        records[0].targets = CREATED_BY(0);
        started = CREATED_BY(0);
        used_epochs = 3
    }
end:
    do
    :: atomic {
        select(i : 0 .. 2);
        v = r[i].known;
        do
        :: v < latest -> v++
        :: break
        od;
        if
        :: d_step { MUST_RETIRE -> r[i].known = v; retire() }
        RECORD_STEP(IS_PREPARED && (!IS_SHRINKING || MUST_BEGIN_AGAIN) && ACCEPTS_BEGIN &&
                        HAS_FREE_RECORD,
                    r[i].has_begun = true; begin(i, r[i].id, r[i].promise))
        RECORD_STEP(MAY_EXCLUDE, exclude())
        RECORD_STEP(MAY_REMOVE, change(r[i].id, 0))
        RECORD_STEP(MAY_SALVAGE, salvage())
        RECORD_STEP(MAY_FINISH && latest < RECORDS, finish())
        RECORD_STEP(MAY_ADD, change(r[i].voters, NEW_VOTERS))
        RECORD_STEP(MAY_PROMOTE, change(records[v].targets, 0))
        STEP(MAY_CHANGE && IS_JOINT(i), change(r[i].voters, 0))
        STEP(r[i].leads && IS_SYNCED(i) && written < ENTRIES,
             printf("replica %d writes the entry\n", i); written++; r[i].rank++;
             r[i].has_entry = true; r[i].is_unsynced = true)
        STEP(!IS_SYNCED(i), printf("replica %d syncs\n", i); sync(i))
        STEP(!IS_SYNCED(i), crash())

        /* A repeated BEGIN of the keeper that arrives after its END. */
        RECORD_STEP(IS_PREPARED && IS_KEEPER && MUST_BEGIN_AGAIN && v == latest &&
                        latest + 2 <= RECORDS,
                    printf("replica %d sends a BEGIN that is delayed\n", i);
                    r[i].has_begun = true; delayed_epoch = r[i].promise)
        STEP(delayed_epoch > 0 && records[latest].phase == GROWING && records[latest].keeper == i &&
                 HAS_FREE_RECORD,
             begin(i, (records[latest].targets & OF_NODE(i)), delayed_epoch))

#ifdef MISTAKE_FORGET_RECORD
        STEP(r[i].known > 0 && IS_SYNCED(i),
             printf("replica %d restarts with an older record\n", i); r[i].known--;
             follow(i, r[i].promise))
#endif
#ifdef MISTAKE_END_WITHOUT_VERSION
        STEP(last_history > 0 && records[latest].phase == SHRINKING && latest < RECORDS, finish())
#endif

        :: r[i].leads && v == r[i].known ->
            select(peer : 0 .. 2);
            if
            :: d_step { MAY_APPEND(peer) -> append(peer) }
            :: d_step {
                REACHES(MEMBERS(i), peer) && (MEMBERS(i) & r[peer].id) == 0 &&
                    r[peer].promise < r[i].promise ->
                printf("replica %d gets a probe of %d for another identity\n", peer, i);
                follow(peer, r[i].promise)
            }
            :: else -> goto done
            fi
        :: CAMPAIGNS(i) && v == r[i].known && used_epochs + 1 < (2 << EPOCHS) ->
            select(e : 2 .. EPOCHS);
            if
            :: e > r[i].promise && !HAS_BIT(used_epochs, e) -> ids = r[i].id
            :: else -> goto done
            fi;
            for (j : 0 .. N - 1) {
                if
                :: GRANTS(j, i) && r[j].promise < e -> ids = ids | r[j].id
                :: skip
                fi
            }
            if
            :: d_step { IS_ELECTION_QUORUM -> used_epochs = used_epochs | (1 << e); elect() }
            :: else -> goto done
            fi
        :: else -> goto done
        fi;
        d_step { commit(); answer_queries(); check() }
done:   skip;
        d_step { i = 0; v = 0; e = 0; peer = 0; j = 0; ids = 0 }
    }
#ifdef PROGRESS
    /* The faults stop. A failed election only disables steps, so all of them can be put here. */
    :: atomic {
        latest > 0;
        for (j : 0 .. N - 1) {
            if
            :: ANY_NODE(ASKS_J) ->
                printf("replica %d promises the epoch of a failed election\n", j);
                follow(j, EPOCHS + 1)
            :: skip
            fi
        }
        skip; /* A loop cannot end at a d_step. */
        d_step { /* Forget what no longer matters, so that many states share the rest. */
            printf("replicas have no more faults\n");
            for (j : 0 .. N - 1) {
                r[j].known = 0; r[j].has_entry = false; sync(j);
                r[j].has_begun = false; r[j].excluded = (r[j].leads -> r[j].excluded : 0)
            }
            j = 0; written = 0; committed = false; used_epochs = 0; delayed_epoch = 0
        }
        break
    }
    od;
    atomic {
        e = EPOCHS + 1;
        do
        :: ANY_NODE(HAS_FINISHED) -> break
        :: else ->
            assert(turns < TURNS_MAX && latest < RECORDS + EXTRA_RECORDS); /* MODEL-14 */
            d_step { take_turn(); sync(i) }
            d_step { commit(); answer_queries(); check(); i = (i + 1) % N; turns++ }
        od
    }
#else
    od
#endif
}
