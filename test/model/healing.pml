/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of one partition whose survivors exclude lost disks from their quorums, because they are
 * too few for a write quorum (replication/force_reconfigure.c).
 *
 * As in disks.pml, every write is durable at once, and a message arrives at once or never. The steps
 * are:
 *
 *   campaign, grant, lead, propose, commit   as in election.pml, with the replica's own quorums
 *   append   send a follower its next entry, and the commit offset
 *   lose     a node starts on an empty disk; this hits each of the first VICTIMS replicas once
 *   exclude  a replica excludes any of the lost disks, whatever the others have excluded
 *   restart  a replica forgets its role and its exclusion
 *   replace  a leader makes the new disks voters, on all replicas at once
 *
 * With OLD_DISK, a lost disk goes on as if nothing had happened until it is replaced, like an old
 * disk that returns. With NEW_VOTER, it goes on too, but grants no more votes, not even to itself.
 * It then stands for a new voter that only lost disks have elected, and a restart also forgets the
 * commit offset.
 *
 * A real survivor skips many rounds to get above the epochs that the excluded disks have granted.
 * The model assumes that it skips enough.
 *
 * A log is a number with one octal digit per entry, which is the entry's epoch.
 *
 * Invariants:
 *   MODEL-10  A leader that lacks a survivor's committed entries has committed none in their place,
 *             so no survivor has to stop.
 *
 * The model also checks MODEL-3.
 *
 * Defines: N (at most 4), W, EPOCHS, ENTRIES (at most 3), VICTIMS, OLD_DISK, NEW_VOTER, and the
 * bugs listed in test/model/README.md.
 * Reference: docs/internals/model.md.
 */
#ifndef N
#define N 3
#endif
#ifndef W
#define W 3
#endif
#ifndef EPOCHS
#define EPOCHS 3
#endif
#ifndef ENTRIES
#define ENTRIES 2
#endif
#ifndef VICTIMS
#define VICTIMS 1
#endif
#define E (N - W + 1)

#define FOLLOWER 0
#define CANDIDATE 1
#define LEADER 2

#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define HAS_BIT(bits, i) (((bits) >> (i)) & 1)
#define COUNT(bits) (HAS_BIT(bits, 0) + HAS_BIT(bits, 1) + HAS_BIT(bits, 2) + HAS_BIT(bits, 3))

#define EPOCH(log, at) (((log) >> (3 * (at))) & 7)
#define FIRST(log, count) ((log) & ((1 << (3 * (count))) - 1))
#define END(log) (((log) > 0) + ((log) > 7) + ((log) > 63))
#define RANK(log) (4 * EPOCH((log) << 3, END(log)) + END(log))

/* The number of entries in which two logs agree. */
#define AGREES(a, b, count) (END(a) >= count && FIRST(a, count) == FIRST(b, count))
#define MATCHED(a, b) (AGREES(a, b, 1) + AGREES(a, b, 2) + AGREES(a, b, 3))

typedef replica {
    short log;
    byte promise;
    byte role;
    byte commit;
    byte excluded; /* Bitmask of the voters that this replica does not count. */
    byte granted;  /* A lost disk: its promised epoch at the time of the loss. */
    byte votes;    /* Candidate: bitmask of the grants. */
    byte acked[N]; /* Leader: entries acknowledged by each replica. */
};
replica r[N];

byte lost;        /* Bitmask of the voters whose nodes run on new disks. */
byte hit;         /* Bitmask of the nodes that have ever lost a disk. */
byte used_epochs; /* Bitmask. A real epoch contains its candidate's node id. */
short committed;  /* For the properties: the first entry that was committed at each offset. */

/* Scratch variables. Breadth-first search cannot hide them, so they are 0 between steps. */
#ifdef BREADTH
#define SCRATCH
#else
#define SCRATCH hidden
#endif
SCRATCH byte k, j, at;

#if defined(OLD_DISK) || defined(NEW_VOTER)
#define LOST_DISKS_RUN
#define RUNS(i) true
#else
#define RUNS(i) (!HAS_BIT(lost, i))
#endif

#ifdef NEW_VOTER
#define VOTES(i) (!HAS_BIT(lost, i))
#else
#define VOTES(i) true
#endif

/* -- Quorums (quorum/joint.c) -- */

#define SURVIVORS(i) (N - COUNT(r[i].excluded))
#define COUNTED(i, bits) COUNT((bits) & ~r[i].excluded)

#ifdef MISTAKE_COMMIT_WITHOUT_SURVIVOR
#define WRITE_QUORUM(i) (r[i].excluded == 0 -> W : 1)
#else
#define WRITE_QUORUM(i) MIN(W, SURVIVORS(i))
#endif

#ifdef MISTAKE_SHRINK_ELECTION
#define ELECTION_QUORUM(i) (SURVIVORS(i) - WRITE_QUORUM(i) + 1)
#else
#define ELECTION_QUORUM(i) MIN(E, SURVIVORS(i))
#endif

#ifdef MISTAKE_EXCLUDE_SILENT
#define SEEMS_LOST(voters) (voters < (1 << N))
#else
#define SEEMS_LOST(voters) ((voters & ~lost) == 0)
#endif

#ifdef MISTAKE_EXCLUDE_WRITE_QUORUM
#define BLOCKS_WRITES(voters) (N - COUNT(voters) < W)
#else
#define BLOCKS_WRITES(voters) (N - COUNT(voters) < W && COUNT(voters) < W)
#endif

#define FENCES(i, v) (v >= N || !HAS_BIT(r[i].excluded, v) || r[i].promise > r[v % N].granted)
#ifdef MISTAKE_HEAL_IN_NEXT_EPOCH
#define FENCES_EXCLUDED(i) true
#else
#define FENCES_EXCLUDED(i) (FENCES(i, 0) && FENCES(i, 1))
#endif

/* -- Steps -- */

inline set_role(i, role_) {
    r[i].role = role_;
    r[i].votes = 0;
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

inline propose(i) {
    if
    :: END(r[i].log) < ENTRIES -> r[i].log = r[i].log | (r[i].promise << (3 * END(r[i].log)))
    :: else
    fi;
    r[i].acked[i] = END(r[i].log)
}

inline append(l, i) {
    at = MATCHED(r[i].log, r[l].log);
    raise(i, r[l].promise);
    if
    :: at < r[i].commit ->
        printf("replica %d refuses entry %d from %d\n", i, at, l);
        assert(HAS_BIT(lost, i) || r[l].commit <= at); /* MODEL-10 */
#ifdef REACH_REFUSAL
        assert(HAS_BIT(lost, i));
#endif
        skip
    :: at >= r[i].commit && at < END(r[l].log) ->
        printf("replica %d gets entry %d from %d\n", i, at, l);
        r[i].log = FIRST(r[l].log, at + 1);
        r[l].acked[i] = at + 1
    :: else ->
        printf("replica %d has the log of %d, and learns its commit offset\n", i, l);
        r[i].commit = MAX(r[i].commit, r[l].commit);
        r[l].acked[i] = at
    fi
}

#define HAS(l, v, end) (v < N && r[l].acked[v % N] >= end)
#define HOLDERS(l, end)                                                                            \
    (HAS(l, 0, end) + 2 * HAS(l, 1, end) + 4 * HAS(l, 2, end) + 8 * HAS(l, 3, end))

inline note_commit(i, end) {
    printf("replica %d commits %d entries in epoch %d\n", i, end, r[i].promise);
    r[i].commit = end;
    at = MIN(end, END(committed));
    assert(FIRST(committed, at) == FIRST(r[i].log, at)); /* MODEL-3 */
#ifdef REACH_HEALING /* A new disk leads, and adds to what was committed. */
    assert(COUNT(hit) < VICTIMS || lost != 0 || !HAS_BIT(hit, i) || at == 0 || at == end);
#endif
    committed = MAX(committed, FIRST(r[i].log, end))
}

inline restart(i) {
    printf("replica %d restarts\n", i);
    set_role(i, FOLLOWER);
#ifdef NEW_VOTER
    r[i].commit = 0;
#endif
    r[i].excluded = 0
}

inline lose_disk(i) {
    printf("replica %d loses its disk\n", i);
    lost = lost | (1 << i);
    hit = hit | (1 << i);
#ifdef LOST_DISKS_RUN
    r[i].granted = r[i].promise
#else
    set_role(i, FOLLOWER);
    r[i].log = 0;
    r[i].promise = 0;
    r[i].commit = 0;
    r[i].excluded = 0
#endif
}

/* The leader's membership change is committed by a write quorum that still follows it. */
#define FOLLOWS(l, v) (v < N && RUNS(v) && r[v % N].promise == r[l].promise)
#define FOLLOWERS(l) (FOLLOWS(l, 0) + 2 * FOLLOWS(l, 1) + 4 * FOLLOWS(l, 2) + 8 * FOLLOWS(l, 3))
#define MAY_REPLACE(l)                                                                             \
    (r[l].role == LEADER && !HAS_BIT(lost, l) && r[l].commit == END(r[l].log) &&                   \
     EPOCH(r[l].log << 3, r[l].commit) == r[l].promise &&                                          \
     COUNTED(l, HOLDERS(l, r[l].commit) & FOLLOWERS(l)) >= WRITE_QUORUM(l))

/* What the replicas have recorded of an old disk does not apply to the new one. */
inline replace_disks(l) {
    printf("replica %d makes the new disks voters\n", l);
    for (j : 0 .. N - 1) {
        r[j].excluded = 0;
        r[j].votes = r[j].votes & ~lost;
        if
        :: HAS_BIT(lost, j) ->
            set_role(j, FOLLOWER);
            r[j].log = r[l].log;
            r[j].promise = r[l].promise;
            r[j].commit = 0;
            r[j].granted = 0;
            for (k : 0 .. N - 1) {
                r[k].acked[j] = 0
            }
        :: else
        fi
    }
    lost = 0
}

#define STEP(guard, action) :: d_step { RUNS(_pid) && (guard) -> action; k = 0; j = 0; at = 0 }

#define CAMPAIGN(e)                                                                                \
    STEP(e <= EPOCHS && r[_pid].promise < e && !HAS_BIT(used_epochs, e),                           \
         printf("replica %d campaigns for epoch %d\n", _pid, e); raise(_pid, e);                   \
         used_epochs = used_epochs | (1 << e); r[_pid].role = CANDIDATE;                        \
         r[_pid].votes = VOTES(_pid) << _pid)

#define IS_PEER(p) (p < N && p != _pid && RUNS(p))

/* A vote counts only for a candidate that has the voter's committed entries (RPL-14). */
#define GRANT(p)                                                                                   \
    STEP(IS_PEER(p) && VOTES(_pid) && r[p % N].role == CANDIDATE &&                                \
             r[p % N].promise > r[_pid].promise && RANK(r[p % N].log) >= RANK(r[_pid].log) &&      \
             MATCHED(r[p % N].log, r[_pid].log) >= r[_pid].commit,                                 \
         printf("replica %d votes for %d\n", _pid, p); raise(_pid, r[p % N].promise);              \
         r[p % N].votes = r[p % N].votes | (1 << _pid))

#define APPEND(p)                                                                                  \
    STEP(IS_PEER(p) && r[p % N].role == LEADER && r[p % N].promise >= r[_pid].promise,             \
         append(p % N, _pid))

#define COMMIT(end)                                                                                \
    STEP(r[_pid].role == LEADER && r[_pid].commit < end &&                                         \
             EPOCH(r[_pid].log, end - 1) == r[_pid].promise &&                                     \
             COUNTED(_pid, HOLDERS(_pid, end)) >= WRITE_QUORUM(_pid),                              \
         note_commit(_pid, end))

#define EXCLUDE(voters)                                                                            \
    STEP(r[_pid].role != LEADER && !HAS_BIT(lost | voters, _pid) && SEEMS_LOST(voters) &&          \
             BLOCKS_WRITES(voters),                                                                \
         printf("replica %d excludes the bitmask %d\n", _pid, voters); r[_pid].excluded = voters)

active [N] proctype node() {
end:
    do
    CAMPAIGN(1) CAMPAIGN(2) CAMPAIGN(3) CAMPAIGN(4)
    GRANT(0) GRANT(1) GRANT(2) GRANT(3)
    APPEND(0) APPEND(1) APPEND(2) APPEND(3)
    COMMIT(1) COMMIT(2) COMMIT(3)
    EXCLUDE(1) EXCLUDE(2) EXCLUDE(3)
    STEP(r[_pid].role == CANDIDATE && COUNTED(_pid, r[_pid].votes) >= ELECTION_QUORUM(_pid) &&
             FENCES_EXCLUDED(_pid),
         printf("replica %d leads epoch %d\n", _pid, r[_pid].promise); set_role(_pid, LEADER);
         propose(_pid))
    STEP(r[_pid].role == LEADER && END(r[_pid].log) < ENTRIES,
         printf("replica %d proposes entry %d\n", _pid, END(r[_pid].log)); propose(_pid))
    STEP(r[_pid].role != FOLLOWER || r[_pid].excluded != 0, restart(_pid))
    STEP(_pid < VICTIMS && !HAS_BIT(hit, _pid), lose_disk(_pid))
    STEP(lost != 0 && MAY_REPLACE(_pid), replace_disks(_pid))
    od
}
