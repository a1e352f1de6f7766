/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/peer/heartbeat_list - one heartbeat for all that a shard leads, and what its peer makes of it.
 *
 * Part of the path:  a shard's leaders -> [beats_out] -> message -> [beats_in] -> the followers
 *
 * A leader has to be heard often by those who follow it, and to know that they heard. One message a
 * partition would cost thousands of them where nothing happens. So a pair of shards exchanges one,
 * which stands for a list: the logs that the one leads and the other has a replica of. The list has
 * versions, and a beat carries only what changed since the version that the peer follows:
 *
 *     A, leads p q r                       B
 *     beat  list 0 -> 3, p q r   ------->  follows list 3: all three are live
 *                                <-------  answer: list 3, but for q: promised a higher epoch
 *     beat  list 3 -> 3          ------->  all three are live         (nothing is done for each)
 *                                <-------  answer: list 3, but for q
 *     beat  list 3 -> 5, s, not r ------>  ...
 *
 * A row is (log, epoch, commit end), and a new version whenever one of these changes. A change is
 * sent until it is answered, so that a lost beat costs nothing; a peer that started anew follows
 * list 0 and gets all. A long list goes in several beats, in the order of its versions.
 *
 * WHAT COUNTS FOR A LEASE. An answer confirms the leader of a row, as of when the beat was sent, if
 * the list that it names has the row with its present epoch, and the row is not among the
 * exceptions. A new row is an exception until the receiver says that its replica follows it.
 *
 * NOTHING FOR EACH BEAT. Neither side tells its replicas of beats that say nothing new. They ask
 * when it matters, and get what they would know if they had been told each time:
 *
 *     beats_in_heard           for a follower: before a PREVOTE or VOTE, and at its deadline
 *     beats_out_confirmed_ns   for a leader: at its deadline, and before a read under its lease
 *
 * The first is a matter of safety: a voter that grants because it did not ask breaks a lease.
 *
 * Invariants:
 *   BEA-1  After a beat was taken, the receiver's rows are the sender's as of the version it names
 *   BEA-2  A row is confirmed only as of a beat whose receiver followed it with this epoch
 *   BEA-3  A beat or answer that comes late, twice or from another run changes nothing
 *
 * Threads: the shard's owner.   Memory: grows with the rows, up to SHARD_PARTITIONS_MAX.
 */
#ifndef PEER_HEARTBEAT_LIST_H
#define PEER_HEARTBEAT_LIST_H

#include "base/log_id.h"
#include "kv/skiplist.h"

/* -- What goes between shards. Arrays are the caller's. -- */

/* A log that the sender leads. */
struct beat_led {
    struct log_id log;
    int32_t epoch;
    int64_t committed;
};

struct beat {
    uint64_t run;  /* Of the sender: drawn at its start. */
    uint64_t turn; /* Counts the beats of this run. */
    uint64_t sent_ns;
    uint64_t list_version; /* Of the list with these changes, */
    uint64_t list_before;  /* which belong to this one. */
    bool is_full;          /* Whatever was before. */
    uint32_t led_count;
    uint32_t unled_count;
    const struct beat_led *leds; /* New, or changed. */
    const struct log_id *unleds; /* Not led any more. */
};

/* A log that is not followed at its epoch. */
struct beat_exception {
    struct log_id log;
    int32_t promise; /* Above the listed epoch: its leader is overtaken, and steps down. */
};

struct beat_answer {
    uint64_t turn;    /* Of the beat, */
    uint64_t sent_ns; /* likewise. */
    uint64_t list_version;
    uint32_t exception_count;
    const struct beat_exception *exceptions;
};

/* -- The leader's side: one for each shard of another node -- */

/* A log in the list; the fields are private. */
struct beats_out_row {
    struct beat_led led;
    uint64_t version;  /* Of its last change: rows are chained in this order, */
    uint64_t since;    /* and of its epoch. */
    uint64_t excepted; /* The answer that named it last. */
    uint32_t previous;
    uint32_t next;
    bool is_led; /* false: it only tells the peer that it is led no more. */
};

/* Fields are private. */
struct beats_out {
    struct io *io;
    uint64_t run;
    uint64_t turn_first; /* Turns and versions of this run are above these. */
    uint64_t turn;
    uint64_t version_first;
    uint64_t version;
    uint64_t version_sent; /* The newest that a beat carried. */
    uint64_t followed;     /* By the peer; 0: no list of ours. */
    uint64_t covered;      /* The peer has all epochs up to this version. */
    uint64_t whole_first;  /* Of the beats since the last that was cut off; UINT64_MAX: none. */
    uint64_t answers;
    uint64_t answered_turn;
    uint64_t confirmed_ns;      /* When the last beat that was answered was sent. */
    struct kv_map numbers;      /* A log's row. */
    struct beats_out_row *rows; /* The first is both ends of the chain. */
    uint32_t row_count;         /* In use or free, the first included. */
    uint32_t row_room;
    uint32_t free_first; /* Of rows that can be used again, chained by next; 0: none. */
    uint32_t unled_count;
};

/** Set up @out, with an empty list. @run was drawn at random at this start. Allocates nothing. */
void beats_out_init(struct beats_out *out, struct io *io, uint64_t run);

/** Free what @out holds. */
void beats_out_deinit(struct beats_out *out);

/**
 * Say that this shard leads @led.log, of which the peer has a replica, and how far it is committed.
 *
 * Called when it begins to lead, and when the commit end has moved; costs little if nothing
 * changed. PYR_ERR_NO_MEMORY; PYR_ERR_TOO_LARGE: the list has SHARD_PARTITIONS_MAX rows.
 */
MUST_CHECK enum pyr_err beats_out_lead(struct beats_out *out,
                                       const struct beat_led *led,
                                       struct pyr_error *reterr);

/** Say that this shard does not lead @log any more, or that the peer has no replica of it. */
void beats_out_leave(struct beats_out *out, const struct log_id *log);

/** Make the next beat, sent at @now_ns: its rows go into @leds and @unleds, of @count_max each.
 * What does not fit goes with the next. Borrows both for as long as @ret_beat is used. */
void beats_out_beat(struct beats_out *out,
                    uint64_t now_ns,
                    struct beat_led *leds,
                    struct log_id *unleds,
                    uint32_t count_max,
                    struct beat *ret_beat);

/** Take the peer's @answer, and return whether it says anything new. Then the caller tells the
 * members of its exceptions whose promise is above their epoch. */
bool beats_out_answer(struct beats_out *out, const struct beat_answer *answer);

/** Return when the last beat was sent in which the peer confirmed that it follows @log in @epoch;
 * 0: it has not. */
uint64_t beats_out_confirmed_ns(const struct beats_out *out,
                                const struct log_id *log,
                                int32_t epoch);

/* -- The follower's side: one for each shard of another node -- */

/* A log of the peer's list; the fields are private. */
struct beats_in_row {
    struct beat_led led;
    int32_t promise; /* Of the own replica, if it does not follow. */
    bool is_followed;
    uint32_t place; /* Among the exceptions. */
};

/* Fields are private. */
struct beats_in {
    struct io *io;
    uint64_t run; /* Of the peer. */
    uint64_t turn;
    uint64_t version;
    uint64_t heard_ns;
    struct kv_map rows; /* By log: a struct beats_in_row. */
    struct log_id *exceptions;
    uint32_t exception_count;
    uint32_t exception_room;
};

/* What is known of the leader of a log. */
struct beats_heard {
    int32_t epoch;
    int64_t committed;
    uint64_t heard_ns; /* When it was last heard. */
};

/** Set up @in, which follows no list. Allocates nothing. */
void beats_in_init(struct beats_in *in, struct io *io);

/** Free what @in holds. */
void beats_in_deinit(struct beats_in *in);

/**
 * Take @beat, which came at @now_ns, and tell in @ret_is_new whether it is one: what came late or
 * twice is not answered.
 *
 * For each of a new beat's leds the caller then tells its member, and says with beats_in_follow
 * what came of it. PYR_ERR_NO_MEMORY, PYR_ERR_TOO_LARGE: no list is followed now, and the next one
 * will come whole.
 */
MUST_CHECK enum pyr_err beats_in_take(struct beats_in *in,
                                      const struct beat *beat,
                                      uint64_t now_ns,
                                      bool *ret_is_new,
                                      struct pyr_error *reterr);

/**
 * Say whether the own replica of @log follows the leader of @epoch, and what it has promised, all
 * durable. Called for new rows; for exceptions, until they are none; and before a promise of a
 * higher epoch is answered. Passed over if the list has no such row.
 */
void beats_in_follow(struct beats_in *in,
                     const struct log_id *log,
                     int32_t epoch,
                     bool is_followed,
                     int32_t promise);

/** Return exception @index, below in->exception_count: each beat gives it another try. To be gone
 * through from the last to the first, since beats_in_follow may take the one at hand out. */
struct beat_led beats_in_exception(const struct beats_in *in, uint32_t index);

/** Make the answer to @beat: its exceptions go into @exceptions, of @count_max. If there are more
 * it confirms nothing. */
void beats_in_answer(const struct beats_in *in,
                     const struct beat *beat,
                     struct beat_exception *exceptions,
                     uint32_t count_max,
                     struct beat_answer *ret_answer);

/** Find what is known of the leader of @log; false: the peer does not lead it. */
bool beats_in_heard(const struct beats_in *in,
                    const struct log_id *log,
                    struct beats_heard *ret_heard);

#endif /* PEER_HEARTBEAT_LIST_H */
