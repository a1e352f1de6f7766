/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of one partition whose replicas lose their disks or are reverted to snapshots.
 *
 * election.pml covers flushes, crashes and delayed messages. This model leaves those out, because
 * a snapshot and what the peers have seen multiply the states. Every write is durable at once, and
 * a message arrives at once or never. The steps are:
 *
 *   campaign, grant, lead, propose, commit   as in election.pml
 *   append   send a follower its next entry; the response arrives or is lost
 *   probe    exchange a probe and its response, which have the seen positions and the running hash
 *   settle   stop the side of a difference that has no write quorum (replication/divergence.c)
 *
 * One define selects the fault. It hits each of the first VICTIMS replicas at most once.
 *
 *   LOST     The disk is lost. The node has a new identity, and does not vote until a write quorum
 *            of the other voters has committed the membership change.
 *   COLD     The node starts from a snapshot without its memory. All voters respond to its rollback
 *            check (replication/rollback_check.c).
 *   MEMORY   The node resumes from a snapshot with its memory, and any peer may be down.
 *
 * A log is a number with one octal digit per entry, as in election.pml. The low two bits of a digit
 * are the epoch. The third bit stands for the records: it is set if the leader wrote them after it
 * was reverted. Only the hash and the invariants look at that bit.
 *
 * Invariants:
 *   MODEL-7  A replica stops only after a revert. Except with MEMORY, only a victim stops.
 *   MODEL-8  A leader has the commit position of each replica that voted for it.
 *   MODEL-9  Once a leader and a follower have nothing left to exchange, the follower has the
 *            leader's records, or the leader knows that it differs.
 *
 * The model also checks MODEL-4 and, except with MEMORY, MODEL-3.
 *
 * Defines: W, EPOCHS, ENTRIES, VICTIMS, the fault, and the bugs listed in test/model/README.md.
 * Reference: docs/internals/model.md.
 */
#ifndef N
#define N 3 /* The steps below are written out for three replicas. */
#endif
#ifndef W
#define W 2
#endif
#ifndef EPOCHS
#define EPOCHS 2
#endif
#ifndef ENTRIES
#define ENTRIES 2
#endif
#ifndef VICTIMS
#define VICTIMS 1
#endif
#define E (N - W + 1)

#define NOBODY 7

#define FOLLOWER 0
#define CANDIDATE 1
#define LEADER 2
#define CHECKING 3 /* In the rollback check. */
#define STOPPED 4
#define LEARNER 5 /* A new identity that is not a voter yet. */
#define IS_ACTIVE(i) (r[i].role <= LEADER)

/* What has happened to a replica's disk. */
#define INTACT 0
#define SAVED 1 /* It has a snapshot. */
#define HIT 2

#define ENTRY(log, at) (((log) >> (3 * (at))) & 7)
#define EPOCH(log, at) (((log) >> (3 * (at))) & 3)
#define FIRST(log, count) ((log) & ((1 << (3 * (count))) - 1))
#define END(log) (((log) > 0) + ((log) > 7))
#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define COUNT(bits) (((bits) & 1) + (((bits) >> 1) & 1) + (((bits) >> 2) & 1))

/* A position is an epoch and an end offset. Positions can be compared as numbers. */
#define POSITION(epoch, end) (4 * (epoch) + (end))
#define POSITION_AT(log, end) POSITION(EPOCH((log) << 3, end), end)
#define RANK(log) POSITION_AT(log, END(log))
#define STATE(i) POSITION(r[i].promise, END(r[i].log))

/* The number of entries in which two logs agree, judged by their epochs. */
#define AGREES(a, b, at) (EPOCH(a, at) != 0 && EPOCH(a, at) == EPOCH(b, at))
#define MATCHED(a, b) (AGREES(a, b, 0) -> 1 + AGREES(a, b, 1) : 0)

typedef replica {
    byte promise;
    byte log;
    byte role;
    byte commit;
    byte votes;         /* Candidate or checking: bitmask of the responses. */
    byte differing;     /* Leader: bitmask of the followers with another hash. */
    byte acked[N];      /* Leader: entries acknowledged by each follower. */
    byte seen[VICTIMS]; /* The highest position that each victim has reported. */
};
replica r[N];
replica snapshot[VICTIMS];
byte disk[N];

/* After a rollback check: the highest log of a peer, and the promised epoch at the start. */
byte longest[N];
byte start_epoch[N];

byte epoch_owner[EPOCHS + 1] = NOBODY;
byte committed; /* For the properties: the first entry that was committed at each offset. */

/* Scratch variables. Breadth-first search cannot hide them, so they are 0 between steps. */
#ifdef BREADTH
#define SCRATCH
#else
#define SCRATCH hidden
#endif
SCRATCH byte k, j, at;
SCRATCH replica empty_replica;

inline set_role(i, role_) {
    r[i].role = role_;
    r[i].votes = 0;
    r[i].differing = 0;
    for (k : 0 .. N - 1) {
        r[i].acked[k] = 0
    }
}

inline raise(i, e) {
    if
    :: r[i].promise < e ->
        set_role(i, FOLLOWER);
        r[i].promise = e
    :: else
    fi
}

inline stop(i) {
    printf("replica %d stops\n", i);
#ifdef MEMORY
    assert(disk[0] == HIT || disk[VICTIMS - 1] == HIT); /* MODEL-7 */
#else
    assert(disk[i] == HIT); /* MODEL-7 */
#endif
    set_role(i, STOPPED);
    r[i].promise = 0;
    r[i].log = 0;
    r[i].commit = 0
}

inline copy(to, from) {
    to.promise = from.promise;
    to.log = from.log;
    to.role = from.role;
    to.commit = from.commit;
    to.votes = from.votes;
    to.differing = from.differing;
    for (k : 0 .. N - 1) {
        to.acked[k] = from.acked[k]
    }
    for (k : 0 .. VICTIMS - 1) {
        to.seen[k] = from.seen[k]
    }
}

/* -- Evidence of a rollback -- */

/* A report from before the snapshot is no evidence, so the model does not record it. */
inline record_report(i, sender, position) {
    if
    :: disk[sender] != INTACT && sender < VICTIMS ->
        r[i].seen[sender % VICTIMS] = MAX(r[i].seen[sender % VICTIMS], position)
    :: else
    fi
}

#define SEEN(peer, i) (i < VICTIMS -> r[peer].seen[i % VICTIMS] : 0)
#define HAS_LESS(i, peer) (SEEN(peer, i) > STATE(i))

/* A peer knows the epochs in a leader's log if it is that leader, or has one of its entries. */
#define IS_LEADER_OF(peer, e) (r[peer].role == LEADER && r[peer].promise == e)
#define KNOWS_LOG_OF(peer, e)                                                                      \
    (IS_LEADER_OF(peer, e) || EPOCH(r[peer].log, 0) == e || EPOCH(r[peer].log, 1) == e)
#define EXPECTED(peer, e, end)                                                                     \
    (EPOCH(r[peer].log, 0) == e -> POSITION(e, end) : POSITION_AT(r[peer].log, end))

/* Replica i has the epoch that it reported, but also the entries that it had truncated for it. */
#define SEEN_END(peer, i) (SEEN(peer, i) % 4)
#ifdef MISTAKE_LENGTH_ONLY
#define HAS_OLD_TAIL(i, peer) false
#else
#define HAS_OLD_TAIL(i, peer)                                                                      \
    (SEEN(peer, i) / 4 == r[i].promise && SEEN_END(peer, i) > 0 &&                                 \
     KNOWS_LOG_OF(peer, r[i].promise) &&                                                           \
     POSITION_AT(r[i].log, SEEN_END(peer, i)) != EXPECTED(peer, r[i].promise, SEEN_END(peer, i)))
#endif

/* A replica that has committed a new epoch since its snapshot may ignore a peer that does not lead.
 * The model lets it do so even if it has met that peer. */
#define HAS_GONE_ON(i) (POSITION_AT(r[i].log, r[i].commit) / 4 > start_epoch[i])

#ifdef MISTAKE_CHECK_ONLY_AT_START
#define LEADER_EXPOSES(i, leader) false
#define PEER_EXPOSES(i, peer) false
#else
#define LEADER_EXPOSES(i, leader)                                                                  \
    (HAS_LESS(i, leader) || (IS_LEADER_OF(leader, r[i].promise) && HAS_OLD_TAIL(i, leader)))
#define PEER_EXPOSES(i, peer) (HAS_LESS(i, peer) && !HAS_GONE_ON(i))
#endif

/* -- Elections -- */

#ifdef MISTAKE_FORGET_LONGEST
#define IS_BLOCKED(i, c) false
#else
#define IS_BLOCKED(i, c) (longest[i] > RANK(r[c].log) && !HAS_GONE_ON(i))
#endif

#define HAS_COMMIT_OF(c, i) (MATCHED(r[c].log, r[i].log) >= r[i].commit)

/* The vote names the voter's commit position, and counts only for a candidate that has it. */
#ifdef MISTAKE_VOTE_WITHOUT_COMMIT
#define VOTE_COUNTS(c, i) true
#else
#define VOTE_COUNTS(c, i) (POSITION_AT(r[c].log, r[i].commit) == POSITION_AT(r[i].log, r[i].commit))
#endif

#define CAMPAIGN(e)                                                                                \
    :: d_step {                                                                                    \
        IS_ACTIVE(_pid) && r[_pid].promise < e && !IS_BLOCKED(_pid, _pid) &&                       \
            (epoch_owner[e] == NOBODY || epoch_owner[e] == _pid) ->                                \
        printf("replica %d campaigns for epoch %d\n", _pid, e);                                    \
        raise(_pid, e);                                                                            \
        epoch_owner[e] = _pid;                                                                     \
        r[_pid].role = CANDIDATE;                                                                  \
        r[_pid].votes = 1 << _pid                                                                  \
    }

inline grant(i, c) {
    printf("replica %d grants epoch %d to %d\n", i, r[c].promise, c);
    raise(i, r[c].promise);
    record_report(i, c, POSITION(r[c].promise, 0));
    record_report(c, i, POSITION(r[c].promise, 0));
    if
    :: PEER_EXPOSES(c, i) -> stop(c)
    :: !PEER_EXPOSES(c, i) && VOTE_COUNTS(c, i) ->
        /* A candidate's log does not change, so this is the log with which it would lead. */
        assert(HAS_COMMIT_OF(c, i)); /* MODEL-8 */
        r[c].votes = r[c].votes | (1 << i)
    :: else
    fi
}

inline propose(i) {
    if
    :: END(r[i].log) < ENTRIES ->
        r[i].log = r[i].log | ((r[i].promise + 4 * (disk[i] == HIT)) << (3 * END(r[i].log)))
    :: else
    fi
}

/* -- Replication -- */

#define LEADS(l, i)                                                                                \
    (l != i && r[l].role == LEADER && IS_ACTIVE(i) && r[l].promise >= r[i].promise)
#define DIFFERS(l, i) ((r[l].differing >> i) & 1)

/* A leader never sends an entry again that the follower has acknowledged. */
#define MAY_APPEND(l, i)                                                                           \
    (!DIFFERS(l, i) && MATCHED(r[i].log, r[l].log) < END(r[l].log) &&                              \
     MATCHED(r[i].log, r[l].log) >= r[l].acked[i])

inline append(l, i) {
    at = MATCHED(r[i].log, r[l].log);
    printf("replica %d gets entry %d from %d\n", i, at, l);
    raise(i, r[l].promise);
    record_report(i, l, POSITION(r[l].promise, at)); /* The leader's own flush may come later. */
    if
#ifndef MISTAKE_TRUNCATE_COMMITTED
    :: at < r[i].commit -> stop(i)
#endif
    :: else ->
        assert(at >= r[i].commit); /* MODEL-4 */
        r[i].log = FIRST(r[i].log, at) | (ENTRY(r[l].log, at) << (3 * at))
    fi
}

#ifdef MISTAKE_NO_HASH
#define HASH_DIFFERS(l, i) false
#else
#define HASH_DIFFERS(l, i)                                                                         \
    (FIRST(r[i].log, MATCHED(r[i].log, r[l].log)) != FIRST(r[l].log, MATCHED(r[i].log, r[l].log)))
#endif

inline handle_response(l, i) {
    record_report(l, i, POSITION(r[l].promise, 0));
    if
    :: PEER_EXPOSES(l, i) -> stop(l)
    :: !PEER_EXPOSES(l, i) && !DIFFERS(l, i) && HASH_DIFFERS(l, i) ->
        printf("replica %d finds that %d differs\n", l, i);
        for (k : 0 .. N - 1) {
            r[l].acked[k] = 0
        }
        r[l].differing = r[l].differing | (1 << i)
    :: !PEER_EXPOSES(l, i) && !DIFFERS(l, i) && !HASH_DIFFERS(l, i) ->
        r[l].acked[i] = MAX(r[l].acked[i], at);
        record_report(l, i, POSITION(r[l].promise, at))
    :: else
    fi
}

inline append_and_respond(l, i) {
    append(l, i);
    at++;
    if
    :: IS_ACTIVE(i) ->
        printf("replica %d responds\n", i);
        handle_response(l, i)
    :: else
    fi
}

inline probe(l, i) {
    printf("replica %d probes %d\n", l, i);
    if
    :: LEADER_EXPOSES(i, l) -> stop(i)
    :: else ->
        at = MATCHED(r[i].log, r[l].log);
        raise(i, r[l].promise);
        record_report(i, l, STATE(l));
        r[i].commit = MAX(r[i].commit, MIN(r[l].commit, at));
        handle_response(l, i)
    fi
}

#define HAS(l, v, end) (v == l || r[l].acked[v] >= end)
#define COPIES(l, end) (HAS(l, 0, end) + HAS(l, 1, end) + HAS(l, 2, end))

#define COMMIT(end)                                                                                \
    :: d_step {                                                                                    \
        r[_pid].role == LEADER && r[_pid].commit < end &&                                          \
            EPOCH(r[_pid].log, end - 1) == r[_pid].promise && COPIES(_pid, end) >= W ->            \
        printf("replica %d commits %d entries in epoch %d\n", _pid, end, r[_pid].promise);         \
        r[_pid].commit = end;                                                                      \
        note_commit(_pid, end)                                                                     \
    }

inline note_commit(i, end) {
    at = MIN(end, END(committed));
#ifdef REACH_RECOVERY /* A victim leads again, and adds to what was committed. */
    assert(disk[i] != HIT || at == 0 || at == end);
#endif
#if !defined(MEMORY) || defined(REACH_LOSS)
    assert(FIRST(committed, at) == FIRST(r[i].log, at)); /* MODEL-3 */
    committed = MAX(committed, FIRST(r[i].log, end))
#endif
}

/* -- Faults -- */

/* The leader's membership change is committed by the voters whose disks are left. */
#define CONFIRMS(l, v)                                                                             \
    (IS_ACTIVE(v) && r[v].promise == r[l].promise && HAS(l, v, END(r[l].log)))
#ifdef MISTAKE_ADMIT_WITHOUT_QUORUM
#define MAY_ADMIT(l) true
#else
#define MAY_ADMIT(l) (CONFIRMS(l, 0) + CONFIRMS(l, 1) + CONFIRMS(l, 2) >= W)
#endif

inline lose_disk(i) {
    printf("replica %d loses its disk\n", i);
    copy(r[i], empty_replica);
#ifndef MISTAKE_SAME_IDENTITY
    r[i].role = LEARNER;
#endif
    disk[i] = HIT
}

/* The model changes the membership on all replicas at once. What they have recorded of the old
 * identity does not apply to the new one. */
inline admit(l, i) {
    printf("replica %d becomes a voter, with the log of %d\n", i, l);
    r[i].role = FOLLOWER;
    r[i].promise = r[l].promise;
    r[i].log = r[l].log;
    for (k : 0 .. N - 1) {
        r[k].seen[i % VICTIMS] = 0;
        r[k].acked[i] = 0
    }
}

inline revert(i) {
    printf("replica %d is reverted to its snapshot\n", i);
    copy(r[i], snapshot[i]);
    copy(snapshot[i], empty_replica);
    disk[i] = HIT;
    start_epoch[i] = r[i].promise;
#ifdef COLD
#ifndef MISTAKE_NO_CHECK
    set_role(i, CHECKING);
    r[i].votes = 1 << i
#endif
#endif
}

inline query(i, peer) {
    printf("replica %d asks %d what it has seen\n", i, peer);
    if
    :: HAS_LESS(i, peer) || HAS_OLD_TAIL(i, peer) -> stop(i)
    :: else ->
        longest[i] = MAX(longest[i], RANK(r[peer].log));
        r[i].votes = r[i].votes | (1 << peer);
        if
        :: COUNT(r[i].votes) == N -> set_role(i, FOLLOWER)
        :: else
        fi
    fi
}

/* -- The replicas -- */

/* No append is possible, and a probe would change nothing that matters. */
#define IS_QUIET(l, i)                                                                             \
    (r[l].promise == r[i].promise && !MAY_APPEND(l, i) && !LEADER_EXPOSES(i, l) &&                 \
     !PEER_EXPOSES(l, i) && !HASH_DIFFERS(l, i) && r[l].acked[i] >= MATCHED(r[i].log, r[l].log))

inline check_followers() {
    for (k : 0 .. N - 1) {
        for (j : 0 .. N - 1) {
            assert(!LEADS(k, j) || !IS_QUIET(k, j) || DIFFERS(k, j) ||
                   FIRST(r[j].log, END(r[k].log)) == r[k].log) /* MODEL-9 */
        }
    }
    k = 0;
    j = 0;
    at = 0
}

/* The steps of this replica that involve the peer p. */
#define WITH_PEER(p)                                                                               \
    :: d_step {                                                                                    \
        p != _pid && IS_ACTIVE(_pid) && r[p].role == CANDIDATE &&                                  \
            r[p].promise > r[_pid].promise && RANK(r[p].log) >= RANK(r[_pid].log) &&               \
            !IS_BLOCKED(_pid, p) ->                                                                \
        if                                                                                         \
        :: PEER_EXPOSES(_pid, p) -> stop(_pid)                                                     \
        :: else -> grant(_pid, p)                                                                  \
        fi;                                                                                        \
        skip                                                                                       \
    }                                                                                              \
    :: d_step { LEADS(p, _pid) && MAY_APPEND(p, _pid) -> append(p, _pid); skip }                   \
    :: d_step { LEADS(p, _pid) && MAY_APPEND(p, _pid) -> append_and_respond(p, _pid); skip }       \
    :: d_step { LEADS(p, _pid) -> probe(p, _pid); skip }                                           \
    :: d_step {                                                                                    \
        LEADS(p, _pid) && DIFFERS(p, _pid) && COPIES(p, END(r[p].log)) >= W ->                     \
        stop(_pid)                                                                                 \
    }                                                                                              \
    :: d_step {                                                                                    \
        r[_pid].role == CHECKING && !((r[_pid].votes >> p) & 1) && r[p].role != STOPPED ->         \
        query(_pid, p);                                                                            \
        skip                                                                                       \
    }                                                                                              \
    :: d_step {                                                                                    \
        r[_pid].role == LEARNER && r[p].role == LEADER && MAY_ADMIT(p) ->                          \
        admit(p, _pid);                                                                            \
        skip                                                                                       \
    }

active [N] proctype node() {
end:
    do
    :: atomic {
        if
    CAMPAIGN(1)
    CAMPAIGN(2)
#if EPOCHS > 2
    CAMPAIGN(3)
#endif
    WITH_PEER(0)
    WITH_PEER(1)
    WITH_PEER(2)
    :: d_step {
        r[_pid].role == CANDIDATE && COUNT(r[_pid].votes) >= E ->
        printf("replica %d leads epoch %d\n", _pid, r[_pid].promise);
        set_role(_pid, LEADER);
        propose(_pid);
        skip
    }
    :: d_step {
        r[_pid].role == LEADER && END(r[_pid].log) < ENTRIES ->
        printf("replica %d proposes entry %d\n", _pid, END(r[_pid].log));
        propose(_pid);
        skip
    }
    COMMIT(1)
    COMMIT(2)
    :: d_step {
        r[_pid].role == LEADER && N - COUNT(r[_pid].differing) < W ->
        stop(_pid)
    }
#ifdef LOST
    :: d_step {
        _pid < VICTIMS && disk[_pid] == INTACT && r[0].role != LEARNER && r[1].role != LEARNER ->
        lose_disk(_pid)
    }
#else
    :: d_step {
        _pid < VICTIMS && disk[_pid] == INTACT && IS_ACTIVE(_pid) ->
        printf("replica %d gets a snapshot\n", _pid);
        copy(snapshot[_pid], r[_pid]);
#ifdef COLD
        snapshot[_pid].role = FOLLOWER;
        snapshot[_pid].votes = 0;
        for (k : 0 .. N - 1) {
            snapshot[_pid].acked[k] = 0
        }
#endif
        disk[_pid] = SAVED
    }
    :: d_step {
        disk[_pid] == SAVED ->
        revert(_pid);
        skip
    }
#endif
        fi;
        d_step {
            check_followers()
        }
    }
    od
}
