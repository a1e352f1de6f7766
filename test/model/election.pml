/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of leader election and commit for one partition, for exhaustive checking with spin.
 *
 * There are N replicas. A commit needs W of them and an election E. Each step below is taken by
 * one replica, spontaneously or on one message, and spin tries every interleaving:
 *
 *   campaign  durably promise an unused higher epoch, and request votes
 *   grant     durably promise a candidate's epoch if its log is up to date, and vote for it
 *   lead      with E votes, become leader and append the epoch's first entry
 *   propose   as leader, append another entry
 *   append    accept one entry from a leader, or truncate conflicting entries
 *   flush     make the WAL durable, and acknowledge
 *   commit    as leader, commit the highest entry of this epoch that W replicas have
 *   crash     lose all state that was not flushed
 *
 * Everything that an epoch's leader has sent is kept in epoch_log and epoch_commit. Any part of it
 * may be delivered at any time, repeatedly or never, which models loss, delay, duplication and
 * reordering. Votes and acknowledgements are recorded at the receiver at once; a delay or loss is
 * equivalent to the receiver not acting on them yet.
 *
 * A log is a number with one octal digit per entry, lowest digit first. The digit is the entry's
 * epoch, never 0. Epoch and offset identify an entry, so logs can be compared as numbers.
 *
 * Invariants:
 *   MODEL-1  An epoch has at most one leader.
 *   MODEL-2  A leader has every entry that is ever committed in a lower epoch.
 *   MODEL-3  At most one entry is committed at each offset.
 *   MODEL-4  No replica truncates below a commit offset that it knows.
 *   MODEL-5  Every entry that a replica considers committed is committed.
 *   MODEL-6  Two logs that share an entry share all entries before it.
 *
 * Defines: N, W, EPOCHS, ENTRIES, CRASHES, SYMMETRY, and the bugs listed in test/model/README.md.
 * Reference: docs/internals/model.md.
 */
#ifndef N
#define N 3
#endif
#ifndef W
#define W 2
#endif
#ifndef EPOCHS
#define EPOCHS 4
#endif
#ifndef ENTRIES
#define ENTRIES 2
#endif
#ifndef CRASHES
#define CRASHES 2
#endif

#ifdef MISTAKE_QUORUM
#define E (N - W) /* Bug: election and write quorums need not intersect. */
#else
#define E (N - W + 1)
#endif

#define NOBODY 7
#define FORMER 6 /* The epoch's owner has durably promised it and cannot use it again. */
#define FOLLOWER 0
#define CANDIDATE 1
#define LEADER 2

/* A log's entry at an offset (0 if absent), its first `count` entries, and its length. */
#define ENTRY(log, at) (((log) >> (3 * (at))) & 7)
#define FIRST(log, count) ((log) & ((1 << (3 * (count))) - 1))
#define END(log) (((log) > 0) + ((log) > 7) + ((log) > 63))
/* Orders logs for voting: by last epoch, then by length. */
#define RANK(log) (4 * ENTRY(log, END(log) - ((log) > 0)) + END(log))
#define MIN(a, b) ((a) < (b) -> (a) : (b))

typedef replica {
    /* On the disk. */
    byte durable_promise;
    short durable_log;
    /* In memory. */
    byte promise;
    short log;
    byte durable_end; /* Number of durable entries in `log`. */
    byte role;
    byte commit;   /* Number of entries known to be committed. */
    byte votes;    /* Candidate: bitmask of the votes received. */
    byte acked[N]; /* Leader: entries acknowledged by each replica, including itself. */
};
replica r[N];

/* Per epoch: its owner and everything it has sent. The log is nonempty once it is elected. */
byte epoch_owner[EPOCHS + 1] = NOBODY;
short epoch_log[EPOCHS + 1];
byte epoch_commit[EPOCHS + 1];
byte crash_count;

/* For the properties: every committed entry, and the lowest epoch that committed it. */
short committed;
short committed_by;

/* Scratch variables. Breadth-first search cannot hide them, so they are 0 between steps. */
#ifdef BREADTH
#define SCRATCH
#else
#define SCRATCH hidden
#endif
SCRATCH byte k, j, low, count, length;
#ifdef SYMMETRY
SCRATCH short swap;
SCRATCH int key[N];
#endif

inline reset_role(i) {
    r[i].role = FOLLOWER;
    r[i].votes = 0;
    for (k : 0 .. N - 1) {
        r[i].acked[k] = 0
    }
}

/* There is a single ordered WAL, so a flush covers both the promised epoch and the log. */
inline flush(i) {
    r[i].durable_promise = r[i].promise;
    r[i].durable_log = r[i].log;
    r[i].durable_end = END(r[i].log)
}

inline raise(i, e) {
    if
    :: r[i].promise < e ->
        reset_role(i);
        r[i].promise = e
    :: else
    fi
}

/* Check MODEL-2 for the leader of epoch e, which has this log. */
inline check_complete(e, log_) {
    for (k : 0 .. ENTRIES - 1) {
        assert(ENTRY(committed, k) == 0 || ENTRY(committed_by, k) >= e ||
               ENTRY(committed, k) == ENTRY(log_, k))
    }
}

inline note_commit(i, e, end) {
    for (k : 0 .. end - 1) {
        assert(ENTRY(committed, k) == 0 || ENTRY(committed, k) == ENTRY(r[i].log, k)); /* MODEL-3 */
        if
        :: ENTRY(committed, k) == 0 ->
            committed = committed | (ENTRY(r[i].log, k) << (3 * k));
            committed_by = committed_by | (e << (3 * k))
        :: ENTRY(committed, k) != 0 && ENTRY(committed_by, k) > e ->
            committed_by = committed_by & (~(7 << (3 * k)));
            committed_by = committed_by | (e << (3 * k))
        :: else
        fi
    }
#ifdef REACH_END
    assert(crash_count < CRASHES || e < EPOCHS || END(committed) < ENTRIES ||
           ENTRY(committed, 0) == ENTRY(committed, ENTRIES - 1));
#endif
    for (j : e + 1 .. EPOCHS) {
        if
        :: epoch_log[j] != 0 -> check_complete(j, epoch_log[j]) /* MODEL-2: already elected. */
        :: else
        fi
    }
}

#ifdef MISTAKE_OLD_EPOCH
#define IS_OWN(i, end) true /* Bug: an older epoch's entry may still be truncated. */
#else
#define IS_OWN(i, end) ((end) > 0 && ENTRY(r[i].log, (end) - 1) == r[i].promise)
#endif

/*
 * Acknowledge the durable prefix that matches the leader's log, and apply the leader's commit
 * offset. Both happen immediately, because an append that triggers them could arrive at any time.
 */
inline acknowledge(i) {
    count = 0;
    do
    :: count < ENTRIES && ENTRY(r[i].log, count) != 0 &&
       ENTRY(r[i].log, count) == ENTRY(epoch_log[r[i].promise], count) -> count++
    :: else -> break
    od;
#ifdef MISTAKE_NOTICE_BEFORE_MATCH
    length = MIN(epoch_commit[r[i].promise], END(r[i].log));
#else
    length = MIN(epoch_commit[r[i].promise], count);
#endif
    if
    :: length > r[i].commit ->
        r[i].commit = length;
        assert(FIRST(r[i].log, length) == FIRST(committed, length)) /* MODEL-5 */
    :: else
    fi;
#ifdef MISTAKE_ACK_OWN_LENGTH
    count = END(r[i].log);
#endif
#ifndef MISTAKE_ACK_BEFORE_FLUSH
    count = (r[i].durable_promise == r[i].promise -> MIN(count, r[i].durable_end) : 0);
#endif
    for (k : 0 .. N - 1) {
        if
        :: r[k].role == LEADER && r[k].promise == r[i].promise && r[k].acked[i] < count ->
            r[k].acked[i] = count
        :: else
        fi
    }
    count = 0;
    length = 0
}

/*
 * Merge states that differ only in ways that no longer matter: epochs that no replica can accept
 * even after a crash and, once no crashes remain, the timing of flushes.
 */
inline prune_state() {
    low = EPOCHS + 1;
    for (k : 0 .. N - 1) {
        if
        :: crash_count == CRASHES -> flush(k)
        :: else
        fi;
        if
        :: r[k].durable_promise < low -> low = r[k].durable_promise
        :: else
        fi
    }
    for (j : 0 .. N - 1) {
        acknowledge(j)
    }
    for (k : 1 .. EPOCHS) {
        if
        :: k < low ->
            epoch_owner[k] = NOBODY;
            epoch_log[k] = 0;
            epoch_commit[k] = 0
        :: else
        fi
    }
#ifndef MISTAKE_WIPED
    for (k : 1 .. EPOCHS) {
        if
        :: epoch_owner[k] < N && r[epoch_owner[k] % N].durable_promise >= k ->
            epoch_owner[k] = FORMER
        :: else
        fi
    }
    for (k : 0 .. ENTRIES - 1) {
        if
        :: ENTRY(committed_by, k) != 0 && ENTRY(committed_by, k) <= low ->
            committed_by = (committed_by & (~(7 << (3 * k)))) | (1 << (3 * k))
        :: else
        fi
    }
#endif
    for (k : 0 .. N - 1) {
        for (j : 0 .. N - 1) {
            if
            :: r[k].acked[j] <= r[k].commit || !IS_OWN(k, r[k].acked[j]) -> r[k].acked[j] = 0
            :: else
            fi
        }
    }
    k = 0;
    j = 0;
    low = 0
}

#ifdef SYMMETRY
#define EXCHANGE(a, b) swap = a; a = b; b = swap
#define KEY(i)                                                                                     \
    (((((((r[i].log << 9 | r[i].durable_log) << 3 | r[i].promise) << 3 | r[i].durable_promise)     \
           << 2 | r[i].role) << 2 | r[i].commit) << 2 | r[i].durable_end))

/* Swap replicas a and b everywhere in the state. */
inline exchange(a, b) {
    EXCHANGE(r[a].durable_promise, r[b].durable_promise);
    EXCHANGE(r[a].durable_log, r[b].durable_log);
    EXCHANGE(r[a].promise, r[b].promise);
    EXCHANGE(r[a].log, r[b].log);
    EXCHANGE(r[a].durable_end, r[b].durable_end);
    EXCHANGE(r[a].role, r[b].role);
    EXCHANGE(r[a].commit, r[b].commit);
    EXCHANGE(r[a].votes, r[b].votes);
    for (k : 0 .. N - 1) {
        EXCHANGE(r[a].acked[k], r[b].acked[k])
    }
    for (k : 0 .. N - 1) {
        EXCHANGE(r[k].acked[a], r[k].acked[b]);
        if
        :: ((r[k].votes >> (a)) & 1) != ((r[k].votes >> (b)) & 1) ->
            r[k].votes = r[k].votes ^ ((1 << (a)) | (1 << (b)))
        :: else
        fi
    }
    for (k : 1 .. EPOCHS) {
        if
        :: epoch_owner[k] == a -> epoch_owner[k] = b
        :: epoch_owner[k] == b -> epoch_owner[k] = a
        :: else
        fi
    }
    swap = 0
}

/* Sort the replicas, so that states that differ only in their numbering are merged. */
inline canonicalize() {
    prune_state();
    for (j : 0 .. N - 1) {
        key[j] = KEY(j)
    }
    low = 1;
    do
    :: low == 0 -> break
    :: else ->
        low = 0;
        for (j : 0 .. N - 2) {
            if
            :: key[j] > key[j + 1] ->
                swap = 0;
                count = j + 1;
                exchange(j, count);
                length = 0;
                key[j] = key[j] ^ key[j + 1];
                key[j + 1] = key[j] ^ key[j + 1];
                key[j] = key[j] ^ key[j + 1];
                low = 1
            :: else
            fi
        }
    od;
    count = 0
}
#else
inline canonicalize() {
    prune_state()
}
#endif

#define MAY_CAMPAIGN(i, e)                                                                         \
    (r[i].promise < e && (epoch_owner[e] == NOBODY || epoch_owner[e] == i))

#define CAMPAIGN(e)                                                                                \
    :: d_step {                                                                                    \
        MAY_CAMPAIGN(_pid, e) ->                                                                   \
        printf("replica %d campaigns for epoch %d\n", _pid, e);                                    \
        raise(_pid, e);                                                                            \
        flush(_pid);                                                                               \
        epoch_owner[e] = _pid;                                                                     \
        r[_pid].role = CANDIDATE;                                                                  \
        r[_pid].votes = 1 << _pid;                                                                 \
        skip                                                                                       \
    }

#ifdef MISTAKE_ANSWER_BEFORE_PROMISE
#define flush_grant(i) skip /* Bug: the vote is sent before the epoch is durable. */
#else
#define flush_grant(i) flush(i)
#endif

#ifdef MISTAKE_VOTE_WITHOUT_LOG
#define IS_BEHIND(c, i) false
#else
#define IS_BEHIND(c, i) (RANK(r[c].log) < RANK(r[i].log))
#endif

#define GRANT(c)                                                                                   \
    :: d_step {                                                                                    \
        c != _pid && r[c].role == CANDIDATE && r[c].promise > r[_pid].promise &&                   \
            !IS_BEHIND(c, _pid) ->                                                                 \
        printf("replica %d grants epoch %d to %d\n", _pid, r[c].promise, c);                       \
        raise(_pid, r[c].promise);                                                                 \
        flush_grant(_pid);                                                                         \
        r[c].votes = r[c].votes | (1 << _pid);                                                     \
        skip                                                                                       \
    }

/* Bug: a rejection counts as a vote. */
#define REFUSE(c)                                                                                  \
    :: d_step {                                                                                    \
        c != _pid && r[c].role == CANDIDATE && !((r[c].votes >> _pid) & 1) &&                      \
            (r[c].promise <= r[_pid].promise || IS_BEHIND(c, _pid)) ->                             \
        printf("replica %d refuses epoch %d to %d\n", _pid, r[c].promise, c);                      \
        r[c].votes = r[c].votes | (1 << _pid);                                                     \
        skip                                                                                       \
    }

/* An append of one entry, with the preceding epoch. The commit offset is handled separately. */
#define APPEND(e, at)                                                                              \
    :: d_step {                                                                                    \
        e >= r[_pid].promise && at < END(epoch_log[e]) ->                                          \
        raise(_pid, e);                                                                            \
        if                                                                                         \
        :: at == 0 || ENTRY(r[_pid].log, at - 1) == ENTRY(epoch_log[e], at - 1) ->                 \
            accept_entry(_pid, e, at)                                                              \
        :: else -> printf("replica %d lacks the entry before epoch %d, offset %d\n", _pid, e, at)  \
        fi;                                                                                        \
        skip                                                                                       \
    }

/* The preceding entry matches: append this one, or truncate a conflicting one. */
inline accept_entry(i, e, at) {
    assert(FIRST(r[i].log, at) == FIRST(epoch_log[e], at)); /* MODEL-6 */
    if
    :: ENTRY(r[i].log, at) == ENTRY(epoch_log[e], at) ->
#ifdef MISTAKE_CUT_BEHIND
        r[i].log = FIRST(r[i].log, at + 1); /* Bug: this append may be a delayed one. */
        r[i].durable_end = MIN(r[i].durable_end, at + 1)
#else
        skip
#endif
    :: ENTRY(r[i].log, at) == 0 ->
        printf("replica %d appends epoch %d's entry %d\n", i, e, at);
        r[i].log = r[i].log | (ENTRY(epoch_log[e], at) << (3 * (at)))
    :: else ->
        printf("replica %d truncates at %d for epoch %d\n", i, at, e);
        assert(at >= r[i].commit); /* MODEL-4 */
#ifdef REACH_CUT
        assert(crash_count < CRASHES || r[i].durable_end <= at || r[i].commit == 0);
#endif
        r[i].log = FIRST(r[i].log, at);
        r[i].durable_end = MIN(r[i].durable_end, at)
    fi
}

#define GRANTS(i)                                                                                  \
    ((r[i].votes & 1) + ((r[i].votes >> 1) & 1) + ((r[i].votes >> 2) & 1) + (r[i].votes >> 3))

inline lead(i) {
    printf("replica %d leads epoch %d\n", i, r[i].promise);
    assert(epoch_log[r[i].promise] == 0);   /* MODEL-1 */
    check_complete(r[i].promise, r[i].log); /* MODEL-2 */
    r[i].role = LEADER;
    r[i].votes = 0;
    epoch_commit[r[i].promise] = r[i].commit; /* Committed entries stay committed. */
    propose(i)
}

/* A full log accepts no more entries, but the replica still leads. */
inline propose(i) {
    if
    :: END(r[i].log) < ENTRIES ->
        r[i].log = r[i].log | (r[i].promise << (3 * END(r[i].log)))
    :: else
    fi;
    epoch_log[r[i].promise] = r[i].log
}

#define HAS(i, v, end) (v < N && r[i].acked[v % N] >= end)
#define COPIES(i, end) (HAS(i, 0, end) + HAS(i, 1, end) + HAS(i, 2, end) + HAS(i, 3, end))

#define COMMIT(end)                                                                                \
    :: d_step {                                                                                    \
        r[_pid].role == LEADER && r[_pid].commit < end && END(r[_pid].log) >= end &&               \
            IS_OWN(_pid, end) && COPIES(_pid, end) >= W ->                                         \
        printf("replica %d commits %d entries in epoch %d\n", _pid, end, r[_pid].promise);         \
        r[_pid].commit = end;                                                                      \
        epoch_commit[r[_pid].promise] = end;                                                       \
        note_commit(_pid, r[_pid].promise, end);                                                   \
        skip                                                                                       \
    }

/* A crash with nothing unflushed is equivalent to a pause, so it is not modeled. */
#define UNFLUSHED(i)                                                                               \
    (r[i].durable_promise != r[i].promise || r[i].durable_log != r[i].log ||                       \
     r[i].durable_end != END(r[i].log))

inline crash(i) {
    crash_count++;
    reset_role(i);
    r[i].promise = r[i].durable_promise;
    r[i].log = r[i].durable_log;
    r[i].durable_end = END(r[i].log);
    r[i].commit = 0
}

active [N] proctype node() {
end:
    do
    :: atomic {
        if
    CAMPAIGN(1)
    CAMPAIGN(2)
    CAMPAIGN(3)
#if EPOCHS > 3
    CAMPAIGN(4)
#endif
    GRANT(0)
    GRANT(1)
    GRANT(2)
#if N > 3
    GRANT(3)
#endif
#ifdef MISTAKE_REFUSAL
    REFUSE(0)
    REFUSE(1)
    REFUSE(2)
#endif
    :: d_step {
        r[_pid].role == CANDIDATE && GRANTS(_pid) >= E ->
        lead(_pid);
        skip
    }
    :: d_step {
        r[_pid].role == LEADER && END(r[_pid].log) < ENTRIES ->
        printf("replica %d proposes entry %d\n", _pid, END(r[_pid].log));
        propose(_pid);
        skip
    }
    APPEND(1, 0)
    APPEND(1, 1)
    APPEND(2, 0)
    APPEND(2, 1)
    APPEND(3, 0)
    APPEND(3, 1)
#if EPOCHS > 3
    APPEND(4, 0)
    APPEND(4, 1)
#endif
#if ENTRIES > 2
    APPEND(1, 2)
    APPEND(2, 2)
    APPEND(3, 2)
#if EPOCHS > 3
    APPEND(4, 2)
#endif
#endif
    :: d_step {
        UNFLUSHED(_pid) ->
        printf("replica %d flushes\n", _pid);
        flush(_pid);
        skip
    }
    COMMIT(1)
    COMMIT(2)
#if ENTRIES > 2
    COMMIT(3)
#endif
    :: d_step {
        crash_count < CRASHES && UNFLUSHED(_pid) ->
        printf("replica %d crashes\n", _pid);
        crash(_pid);
        skip
    }
#ifdef MISTAKE_WIPED
    :: d_step {
        crash_count < CRASHES -> /* Bug: it keeps its vote despite an empty disk. */
        printf("replica %d comes back with an empty disk\n", _pid);
        r[_pid].durable_promise = 0;
        r[_pid].durable_log = 0;
        crash(_pid);
        skip
    }
#endif
        fi;
        d_step {
            canonicalize()
        }
    }
    od
}
