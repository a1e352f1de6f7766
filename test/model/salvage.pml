/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of a cluster that shrinks a partition to its leader, salvages it, and grows it again
 * (node/replica/salvage.c, metadata/salvage.c).
 *
 * Records in the metadata log name the partition's phase and its target replicas. The keeper is the
 * one replica whose identity a SHRINKING record does not replace. The steps are:
 *
 *   begin    a leader gets a SHRINKING record that makes it the keeper; this includes a renewal
 *   retire   a node replaces its replica with the record's identity, which has an empty log
 *   elect    an ordinary or a forced election, with all of its votes
 *   append   a follower copies the leader's whole log; a quorum of such copies commits it at once
 *   change   a leader appends a joint or a final configuration
 *   salvage  the keeper rewrites its history
 *   finish   the keeper gets a GROWING record (END)
 *   write    a leader appends the one entry that the model follows, without syncing it
 *   sync     the leader makes that entry durable
 *   crash    the leader loses that entry; any other crash is equivalent to a pause and an election
 *
 * A node applies records only when it acts on one, and may skip some. A request to the controller
 * succeeds at once or never: with compare-and-set, a delayed request is equivalent to a record that
 * no node has applied yet. A cleared phase has the same rules as GROWING. Any replica with a log
 * may campaign, even a learner, and a leader may add voters that have not caught up.
 *
 * An identity is one bit, and a set of identities has one octal digit for each record that creates
 * some. Messages are addressed to identities.
 *
 * Invariants:
 *   MODEL-11  A leader that is elected after a commit has the committed entry.
 *   MODEL-12  After a salvage, a replica with an earlier history neither commits nor is a member of
 *             a later configuration.
 *   MODEL-13  Some replica that is not retired has each committed entry on disk.
 *   MODEL-14  While the partition shrinks, some replica can be elected, even if no more replicas
 *             retire because failed elections have raised their promised epochs.
 *
 * Defines: N (only 3), W, EPOCHS, RECORDS (at most 4), ENTRIES (0 or 1), IN_TURN, PROGRESS
 * (checks MODEL-14), NO_BEGIN_VERSION, and the bugs listed in test/model/README.md.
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

#define GROWING 0
#define SHRINKING 1

#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define HAS_BIT(bits, i) (((bits) >> (i)) & 1)

#define CREATED_BY(version) (7 << (3 * (version)))
#define OF_NODE(n) (4681 << (n)) /* Octal 11111. */
#define HAS_NODE(ids, n) (((ids) & OF_NODE(n)) != 0)
#define COUNT(ids) (HAS_NODE(ids, 0) + HAS_NODE(ids, 1) + HAS_NODE(ids, 2))

/* A log's rank orders it for elections: its last epoch, and then its entries in that epoch. */
#define FIRST_RANK(epoch) (16 * (epoch))

typedef record {
    byte phase;
    byte epoch;
    short keeper;
    short targets;
};
record records[RECORDS + 1];
byte latest; /* The version of the last record. */

typedef replica {
    byte known; /* The version of the last record that the node has applied. */
    short id;
    byte promise;

    /* The log. */
    byte rank;        /* 0 if the log is empty. */
    byte history;     /* The version of the record under which it was last salvaged. */
    bool has_entry;
    short voters;
    short old_voters; /* Differs from voters only in a joint configuration. */

    /* A leader's memory. */
    bool leads;
    bool is_unsynced; /* The entry is not durable yet. */
    bool is_settled;  /* The configuration is committed. */
    bool has_begun;   /* It has sent BEGIN in this epoch. */
    short excluded;
};
replica r[N];

short started;    /* The identities that have ever run. A peer may hear of them at any time. */
byte used_epochs; /* Bitmask. A real epoch contains its candidate's node id. */

/* For the properties. */
byte written;
bool committed;
byte last_history;
short grown; /* The targets of the last GROWING record. */

/* The choices of a step: the acting node, the record that it acts on, a new epoch, and a follower.
 * These and the scratch variables are 0 between steps. */
byte i, v, e, peer;
byte j, k;
short ids, retired;
bool is_ordinary, is_forced, is_electable;

#define MEMBERS(n) (r[n].voters | r[n].old_voters)
#define IS_JOINT(n) (r[n].voters != r[n].old_voters)
#define IS_KEEPER (records[v].phase == SHRINKING && records[v].keeper == r[i].id)

/* -- Quorums -- */

/* A half of a joint configuration whose voters are all excluded needs no acknowledgement. */
#define IS_WRITE_QUORUM(half) (COUNT(half & ids) >= MIN(W, COUNT(half & ~r[i].excluded)))
#define IS_ELECTION_QUORUM(half) (COUNT(half & ids) > COUNT(half) - MIN(W, COUNT(half)))

/* The followers may retire at any time after BEGIN, so their copies alone commit nothing. */
#ifdef MISTAKE_UNSYNCED_KEEPER
#define AWAITS_OWN_SYNC false
#else
#define AWAITS_OWN_SYNC (r[i].is_unsynced && (r[i].has_begun || r[i].excluded != 0))
#endif
#define COMMITS                                                                                    \
    (IS_WRITE_QUORUM(r[i].voters) && IS_WRITE_QUORUM(r[i].old_voters) && !AWAITS_OWN_SYNC)

/* Candidate c excludes its voter on node n if that node has started the identity in record v. */
#ifdef MISTAKE_ANY_OTHER_IDENTITY
#define SEEMS_RETIRED(c, n) ((MEMBERS(c) & r[n].id) == 0)
#else
#define SEEMS_RETIRED(c, n) HAS_NODE(records[v].targets & started & ~MEMBERS(c), n)
#endif

/* Only the keeper is sure to have the entries that the excluded voters helped to commit. */
#define SURVIVORS_VOTE(c) ((MEMBERS(c) & ~retired & ~ids) == 0)
#define KEEPER_VOTES ((records[v].keeper & ids) != 0)
#if defined(MISTAKE_FORCE_PAST_SURVIVOR)
#define MAY_FORCE(c) (retired != 0 && records[v].keeper == r[c].id)
#elif defined(MISTAKE_FORCE_WITHOUT_KEEPER)
#define MAY_FORCE(c) SURVIVORS_VOTE(c)
#elif defined(MISTAKE_FORCE_ONLY_ALONE)
#define MAY_FORCE(c) (records[v].keeper == r[c].id && (MEMBERS(c) & ~retired & ~r[c].id) == 0)
#elif defined(MISTAKE_FORCE_NEEDS_BOTH_HALVES)
#define MAY_FORCE(c)                                                                               \
    (SURVIVORS_VOTE(c) && KEEPER_VOTES && (r[c].voters & ids) != 0 && (r[c].old_voters & ids) != 0)
#else
#define MAY_FORCE(c) (SURVIVORS_VOTE(c) && KEEPER_VOTES)
#endif

#ifdef MISTAKE_SOLE_VOTER_GRANTS
#define GRANTS(n, c) (r[n].rank <= r[c].rank)
#else
#define GRANTS(n, c) (r[n].rank <= r[c].rank && (n == c || MEMBERS(n) != r[n].id))
#endif

/* Decide whether the votes of the identities in ids elect candidate c, which knows record v. */
inline count_votes(c) {
    retired = 0;
    for (k : 0 .. N - 1) {
        retired = retired | (SEEMS_RETIRED(c, k) -> MEMBERS(c) & OF_NODE(k) : 0)
    }
    is_ordinary = r[c].rank > 0 && IS_ELECTION_QUORUM(r[c].voters) &&
                  IS_ELECTION_QUORUM(r[c].old_voters);
    is_forced = r[c].rank > 0 && !is_ordinary && records[v].phase == SHRINKING && MAY_FORCE(c)
}

/* -- The partition's log -- */

/* Making a promise durable also syncs the log. */
inline follow(n, epoch_) {
    r[n].promise = epoch_;
    r[n].leads = false;
    r[n].is_unsynced = false;
    r[n].is_settled = false;
    r[n].has_begun = false;
    r[n].excluded = 0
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
    used_epochs = used_epochs | (1 << e);
    r[i].leads = true;
    r[i].rank = FIRST_RANK(e);
    assert(!committed || r[i].has_entry); /* MODEL-11 */
    if
    :: is_forced ->
        printf("replica %d has forced that election under record %d\n", i, v);
        r[i].known = v;
#ifdef MISTAKE_FORCE_PAST_SURVIVOR
        retired = MEMBERS(i) & ~ids;
#endif
        r[i].excluded = retired;
#ifdef REACH_FORCED
        assert(!committed || COUNT(retired) < N - 1);
#endif
    :: else
    fi
}

inline append() {
    printf("replica %d copies the log of %d\n", peer, i);
    follow(peer, r[i].promise);
    r[peer].rank = r[i].rank;
    r[peer].history = r[i].history;
    r[peer].has_entry = r[i].has_entry;
    r[peer].voters = r[i].voters;
    r[peer].old_voters = r[i].old_voters
}

inline change(new_set) {
    printf("replica %d changes the voters from %o to %o (octal)\n", i, r[i].voters, new_set);
    r[i].old_voters = r[i].voters;
    r[i].voters = new_set;
    r[i].rank++;
    r[i].is_settled = false
}

/* Set ids to the replicas that acknowledge leader i's epoch, and meet a condition on replica j. */
inline collect(condition) {
    ids = 0;
    for (j : 0 .. N - 1) {
        if
        :: r[j].promise == r[i].promise && r[j].rank >= FIRST_RANK(r[i].promise) &&
           !r[j].is_unsynced && condition -> ids = ids | r[j].id
        :: else
        fi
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
        assert(!committed || last_history == 0 || IS_JOINT(i) || COUNT(ids) < N);
#endif
        r[i].is_settled = true
    :: else
    fi
}

/* -- The controller -- */

#ifdef MISTAKE_BEGIN_LOWER_EPOCH
#define ACCEPTS_EPOCH(epoch_) true
#else
#define ACCEPTS_EPOCH(epoch_) (epoch_ >= records[latest].epoch)
#endif

#ifdef MISTAKE_REPLACED_LEADER_BEGINS
#define ACCEPTS_KEEPER(keeper_) true
#else
#define ACCEPTS_KEEPER(keeper_) ((records[latest].targets & keeper_) != 0)
#endif

#define ACCEPTS_BEGIN(keeper_, epoch_)                                                             \
    (latest < RECORDS &&                                                                           \
     (records[latest].phase == SHRINKING -> ACCEPTS_EPOCH(epoch_) : ACCEPTS_KEEPER(keeper_)))

inline begin(keeper_, epoch_) {
    latest++;
    records[latest].phase = SHRINKING;
    records[latest].epoch = epoch_;
    records[latest].keeper = keeper_;
    for (j : 0 .. N - 1) {
        ids = ids | (OF_NODE(j) & (HAS_NODE(keeper_, j) -> keeper_ : CREATED_BY(latest)))
    }
    records[latest].targets = ids
}

inline finish() {
    latest++;
    records[latest].phase = GROWING;
#ifdef MISTAKE_GROW_OLD_IDENTITY
    records[latest].targets = records[0].targets;
#else
    records[latest].targets = records[latest - 1].targets;
#endif
    grown = records[latest].targets
}

/* -- The nodes -- */

#ifdef MISTAKE_RETIRE_ANY_EPOCH
#define MAY_RETIRE true
#else
#define MAY_RETIRE (records[v].phase != SHRINKING || r[i].promise <= records[v].epoch)
#endif

#define IS_TARGET ((records[v].targets & r[i].id) != 0)
#if defined(MISTAKE_ADD_WHILE_SHRINKING)
#define MAY_ADD (IS_TARGET && r[i].rank < FIRST_RANK(r[i].promise) + 6) /* Bounds the log. */
#elif defined(MISTAKE_REPLACED_LEADER_ADDS)
#define MAY_ADD (records[v].phase != SHRINKING)
#else
#define MAY_ADD (records[v].phase != SHRINKING && IS_TARGET)
#endif

#define NEEDS_RECORD (!IS_KEEPER || records[v].epoch < r[i].promise)
#ifdef MISTAKE_UNSYNCED_KEEPER
#define MAY_BEGIN (r[i].leads && NEEDS_RECORD)
#else
#define MAY_BEGIN (r[i].leads && NEEDS_RECORD && !r[i].is_unsynced)
#endif

#define MAY_CHANGE (r[i].is_settled && !r[i].is_unsynced)

#ifdef MISTAKE_SALVAGE_EARLY
#define IS_ALONE (r[i].leads && r[i].voters == r[i].id)
#else
#define IS_ALONE (r[i].is_settled && MEMBERS(i) == r[i].id)
#endif

inline retire() {
    printf("replica %d retires under record %d\n", i, v);
    follow(i, 0);
    r[i].id = records[v].targets & OF_NODE(i);
    r[i].rank = 0;
    r[i].history = 0;
    r[i].has_entry = false;
    r[i].voters = 0;
    r[i].old_voters = 0;
    started = started | r[i].id
}

inline salvage() {
    printf("replica %d salvages its log under record %d\n", i, v);
    assert(r[i].history == last_history); /* MODEL-12 */
#ifdef REACH_TAKEOVER
    assert(!committed || records[v - 1].phase != SHRINKING || records[v - 1].keeper == r[i].id);
#endif
    r[i].history = v;
    last_history = v
}

/* -- Invariants -- */

#define HOLDS(n) (r[n].has_entry && !r[n].is_unsynced)
#define IS_STALE_MEMBER(n, of)                                                                     \
    ((MEMBERS(of) & r[n].id) != 0 && r[n].rank > 0 && r[n].history < r[of].history)
#define IS_REPLACED(n, set) (((set) & OF_NODE(n)) > r[n].id)
#define WILL_RETIRE(n)                                                                             \
    (IS_REPLACED(n, grown) || (IS_REPLACED(n, records[latest].targets) && r[n].rank == 0))
#define VOTE(n, c) (GRANTS(n, c) -> r[n].id : 0)

inline check() {
    assert(!committed || HOLDS(0) || HOLDS(1) || HOLDS(2)); /* MODEL-13 */
    v = latest;
    for (j : 0 .. N - 1) {
        /* MODEL-12 */
        assert(!IS_STALE_MEMBER(0, j) && !IS_STALE_MEMBER(1, j) && !IS_STALE_MEMBER(2, j));
        ids = VOTE(0, j) | VOTE(1, j) | VOTE(2, j);
        count_votes(j);
        is_electable = is_electable || is_ordinary || is_forced || WILL_RETIRE(j)
    }
#ifdef PROGRESS
    assert(records[latest].phase != SHRINKING || is_electable); /* MODEL-14 */
#endif
    skip
}

/* -- Steps -- */

/* A step that does not depend on the record is taken with only one choice of v. */
#define STEP(guard, action) :: d_step { v == r[i].known && (guard) -> action; skip }
#define RECORD_STEP(guard, action) :: d_step { (guard) -> r[i].known = v; action; skip }

#define IS_ASKED(n) (((MEMBERS(i) | records[v].keeper) & r[n].id) != 0)
#define IS_LEARNER ((records[v].targets & ~MEMBERS(i) & r[peer].id) != 0)
#define MAY_APPEND                                                                                 \
    (peer != i && r[peer].promise <= r[i].promise && r[peer].rank != r[i].rank)

/* IN_TURN fixes the leader of each epoch, which makes a search with larger bounds affordable. */
#ifdef IN_TURN
#define MAY_LEAD (i == (e - 1) % N && HAS_BIT(used_epochs, e - 1))
#else
#define MAY_LEAD true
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
        RECORD_STEP(MAY_BEGIN && v == latest && ACCEPTS_BEGIN(r[i].id, r[i].promise),
                    printf("replica %d is the keeper of record %d\n", i, latest + 1);
                    r[i].has_begun = true; begin(r[i].id, r[i].promise))
        RECORD_STEP(IS_REPLACED(i, records[v].targets) && MAY_RETIRE, retire())
        RECORD_STEP(MAY_CHANGE && !IS_JOINT(i) && IS_KEEPER && r[i].voters != r[i].id,
                    change(r[i].id))
        RECORD_STEP(IS_KEEPER && IS_ALONE && r[i].history < v, salvage())
        RECORD_STEP(IS_KEEPER && IS_ALONE && r[i].history == v && v == latest && latest < RECORDS,
                    printf("replica %d gets the GROWING record %d\n", i, latest + 1); finish())
        RECORD_STEP(MAY_CHANGE && !IS_JOINT(i) && MAY_ADD && r[i].voters != records[v].targets,
                    change(records[v].targets))
        STEP(MAY_CHANGE && IS_JOINT(i), change(r[i].voters))
        STEP(r[i].leads && written < ENTRIES,
             printf("replica %d writes the entry\n", i); written++; r[i].rank++;
             r[i].has_entry = true; r[i].is_unsynced = true)
        STEP(r[i].is_unsynced, printf("replica %d syncs\n", i); r[i].is_unsynced = false)
        STEP(r[i].is_unsynced,
             printf("replica %d crashes, and loses the entry\n", i); r[i].rank--;
             r[i].has_entry = false; follow(i, r[i].promise))
#ifdef MISTAKE_FORGET_RECORD
        STEP(r[i].known > 0 && !r[i].is_unsynced,
             printf("replica %d restarts with an older record\n", i); r[i].known--;
             follow(i, r[i].promise))
#endif

        /* Requests that succeed although the record has changed. */
#ifdef NO_BEGIN_VERSION
        RECORD_STEP(MAY_BEGIN && v < latest && ACCEPTS_BEGIN(r[i].id, r[i].promise),
                    printf("replica %d is the keeper of record %d\n", i, latest + 1);
                    r[i].has_begun = true; begin(r[i].id, r[i].promise))
        :: d_step {
            records[v].phase == SHRINKING && ACCEPTS_BEGIN(records[v].keeper, records[v].epoch) ->
            printf("replicas repeat the BEGIN of record %d\n", v);
            begin(records[v].keeper, records[v].epoch)
        }
#endif
#ifdef MISTAKE_END_WITHOUT_VERSION
        :: d_step {
            grown != 0 && records[latest].phase == SHRINKING && latest < RECORDS ->
            printf("replicas get record %d from a repeated END\n", latest + 1); finish()
        }
#endif

        :: r[i].leads ->
            select(peer : 0 .. 2);
            if
            STEP(MAY_APPEND && (MEMBERS(i) & r[peer].id) != 0, append())
            RECORD_STEP(MAY_APPEND && MAY_ADD && IS_LEARNER, append())
            :: else -> goto done
            fi
        :: r[i].rank > 0 && used_epochs + 1 < (2 << EPOCHS) &&
           (v == r[i].known || records[v].phase == SHRINKING) ->
            select(e : 2 .. EPOCHS);
            if
            :: e > r[i].promise && !HAS_BIT(used_epochs, e) && MAY_LEAD -> ids = r[i].id
            :: else -> goto done
            fi;
            for (j : 0 .. N - 1) {
                if
                :: j != i && IS_ASKED(j) && r[j].promise < e && GRANTS(j, i) -> ids = ids | r[j].id
                :: skip
                fi
            }
            skip; /* A loop cannot end at a d_step. */
            d_step { count_votes(i); skip }
            if
            :: d_step { is_forced || (is_ordinary && v == r[i].known) -> elect() }
            :: else -> goto done
            fi
        :: else -> goto done
        fi;
        d_step { commit(); check() }
done:   skip;
        d_step {
            i = 0; v = 0; e = 0; peer = 0; j = 0; k = 0; ids = 0; retired = 0;
            is_ordinary = false; is_forced = false; is_electable = false
        }
    }
    od
}
