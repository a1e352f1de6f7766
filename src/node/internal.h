/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/internal - the structs of a station, and what its files say to each other.
 *
 *      broker_shard.c      the turn of the wheel: frames, notes, steps
 *      hosted_partition.c     the replicas that live here
 *      peer/rpc.c      what replicas say to each other, on the wire
 *      peer/heartbeat.c        who is alive, and leads what
 *      service/request.c      requests of clients, from their frame to their answer
 *      service/produce.c, service/fetch.c, service/list_offsets.c, lead.c         one file for each way that they take
 *      leadership.c      who should lead
 *      service/group_host.c, service/groups.c                    groups of consumers whose coordinator is here
 *      controller/metadata_manager.c       station 0: the metadata log, its fold, and who has to hold what
 *      controller/controller.c       station 0, where it leads: changes of topics
 *      reassignment.c   who should hold a log, told to its leader
 *      service/metadata.c      station 0: where is what
 *      controller/bootstrap.c    station 0: a cluster is formed, once
 *      collect_stats.c         what the metrics and the status page say of it
 *      service/status.c       what it tells clients who ask how it is
 *
 * Threads: as broker_shard.h.
 */
#ifndef NODE_INTERNAL_H
#define NODE_INTERNAL_H

#include "base/assert.h"
#include "base/mutant.h"
#include "base/prng.h"
#include "group/coordinator.h"
#include "node/broker_shard.h"
#include "partition/log/reader.h"
#include "partition/replica/replica.h"
#include "wire/messages.h"

struct balance;
struct beat_pair;
struct groups;
struct office;
struct station_note;

/* -- Requests -- */

/* One request of a client, until its answer left. */
struct request {
    struct request *next;
    uint64_t connection;
    uint64_t correlation;
    uint64_t since_ns;
    uint64_t deadline_ns;       /* It is answered by then, whatever there is to say. */
    struct station_frame frame; /* Held until then: its client's window counts it. */
    enum wire_kind kind;
    uint8_t version;

    union {
        struct {
            struct wire_produce asked;
            struct bytes batch;          /* In the frame. */
            struct member_answer answer; /* Once it was judged; of a RAISE_TOKEN or LOG_TRIM too. */
        } produce;

        struct {
            struct wire_fetch asked;
            struct member_read *read; /* Level quorum: the question, while it is under way. */
            uint64_t mended_ns; /* Until then it waits for damage to be mended; 0: it met none. */
            int64_t held_end; /* So far a leader may have acknowledged from memory when it came. */
            bool is_allowed;  /* What its level wants has held: what is committed is new
                                 enough. */
        } fetch;

        struct wire_find_offset find;

        struct {
            struct group_wait wait;
            struct member_answer answer; /* Of a commit. */
        } group;

    } as;
};

struct request_queue {
    struct request *first;
    struct request *last;
};

/* -- Residents -- */

/* A letter that waits for room in its log. */
struct letter_held {
    struct letter_held *next;
    struct station_frame frame;
};

/* A replica that lives here. */
struct resident {
    struct station *station;
    struct resident *next;     /* In its chain of the table. */
    struct resident *all_next; /* Of all at this station. */
    struct resident *all_prev;
    struct log_id id;
    struct partition *partition;
    struct member *member;
    bool is_leaving; /* Its topic was deleted: it is to be closed, and removed if the node says so.
                      */

    bool is_confirmed; /* Since this start, current metadata have said that it belongs here. */

    /* It has news or something to wait for: looked at in each step. */
    bool is_busy;
    struct resident *busy_next;

    /* A time will be over that something waits for: in the slot of its station's rests. */
    uint64_t rest_ns; /* 0: none. */
    struct resident *rest_next;
    struct resident *rest_previous;

    struct letter_held *held_first; /* Letters, in their order. */
    struct letter_held *held_last;
    uint32_t held_count;
    struct request_queue arriving;  /* Produces that wait for room, */
    struct request_queue answering; /* those that were appended, */
    struct request_queue beginning; /* LOG_TRIMs that are committed, until the log begins there, */
    struct request_queue fetching;  /* and fetches that wait for something to read. */
    uint32_t readings;              /* Jobs under way that read its segments. */
    struct groups *groups;          /* Of a partition of `__offsets`; else NULL. */

    /* What the catalogue was told. */
    int32_t told_epoch;
    int32_t told_leader;
    bool has_failed; /* Its member has, and people were told. */
    uint64_t mends;  /* Parts of its disk that were, and people were told. */
    uint64_t mends_vain;
    bool is_suspect;    /* As people were last told. */
    uint64_t leader_ns; /* Since when that one leads, or nobody. */

    struct quorum_member self;   /* As whom: the disk, in this stay. */
    struct quorum_config wanted; /* Who should hold it, */
    bool has_wish;               /* and do not yet, as far as is known. */
    uint32_t move;               /* Its last move, until that is settled; 0: it is. */
    uint64_t arrived_ns;         /* When it was last told that the log has who it should, */
    uint64_t leave_ns;           /* and when to try next to let somebody lead who stays. */
    struct node_id preferred;    /* Who should lead. */
    enum replica_role role;      /* As it was seen last. */
    int32_t led_epoch;           /* Led from here, */
    uint64_t led_ns;             /* since then. */
    uint32_t key;                /* Of its name: see folder_shard_key. */
};

/* Chains of the table of residents. */
#define RESIDENT_CHAINS 4096

/* Those that rest, by when they are to be woken: a slot for each STATION_LOOK_NS, in turn. */
#define RESIDENT_SLOTS 128

/* -- The station -- */

/* Another node, as its greeting said. */
struct neighbour {
    struct quorum_member member;
    uint64_t incarnation;
    uint64_t run;
    uint32_t stations;
    uint8_t version;        /* The newest protocol that both speak. */
    uint64_t heard_ns;      /* When it last answered a beat. */
    uint64_t round_trip_ns; /* How long that took. */
    char client_address[ADDRESS_BYTES_MAX + 1];
    char rack[CLUSTER_NAME_BYTES_MAX + 1];
    struct beat_pair *pairs; /* One for each of its stations; NULL: it is not heard. */
    bool is_silent;          /* For longer than is borne. */
};

struct station {
    const struct station_node *node;
    struct station_world world;
    struct board_numbers *numbers; /* May be NULL. */
    struct io *io;
    struct io_loop *loop;
    struct shard *shard;
    uint32_t index;
    struct prng prng;
    uint64_t now_ns; /* Of this turn. */
    uint64_t turns;
    bool is_stopping;
    uint64_t stop_ns; /* When it was told to. */

    uint32_t neighbour_count;
    struct neighbour neighbours[CLUSTER_SEATS_MAX];

    struct resident *residents[RESIDENT_CHAINS]; /* By log id. */
    struct resident *all;
    uint32_t resident_count;
    struct resident *busy;
    struct resident *rests[RESIDENT_SLOTS];
    uint64_t rests_ns; /* None of them is due before. */

    uint32_t request_count; /* Of all queues, under REQUESTS_MAX. */
    struct request *free_requests;

    uint64_t beat_ns;       /* When the next beat is due, */
    uint64_t beat_progress; /* and how far the shard had come at the last. */
    uint64_t late_ns;       /* When a neighbour was last found late with its beats, or came anew. */
    uint64_t lead_ns;       /* When to look who should lead. */
    struct balance *balance;
    struct groups *groups;         /* Of all its partitions of `__offsets`, */
    uint64_t groups_ns;            /* and when one of them wants a look. */
    struct office *office;         /* Station 0's; else NULL. */
    bool is_restless;              /* The office waits for something that no event brings. */
    struct station_note *holdings; /* Notes that wait, */
    struct station_note *holdings_last;
    uint32_t wishes;     /* Residents whose log should have other members, */
    uint64_t wishes_ns;  /* and when to go on with them. */
    uint32_t makings;    /* Of them, logs that are being made. */
    uint64_t stray_ns;   /* When to ask which logs are of topics that are gone, */
    uint32_t stray_at;   /* how many of them the last look had asked about when it had to stop, */
    uint32_t stray_turn; /* and about which of those that are led. */

    uint8_t *rows;    /* Of messages that are built: STATION_ROWS_BYTES. */
    uint8_t *scratch; /* Rows of decoded messages: STATION_SCRATCH_BYTES. */
};

/* -- broker_shard.c -- */

/** Return the neighbour @node, or NULL if it has not greeted. */
struct neighbour *station_neighbour(struct station *station, struct node_id node);

/** Tell people of @event: a word for machines, and a sentence. */
void station_tell(struct station *station, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Send @message, of which kind, shard, payload and body are set, to @to. It may be lost. */
void station_send(struct station *station,
                  struct node_id to,
                  enum station_priority priority,
                  struct wire_message *message);

/** Decode @frame. Its rows lie in the station's scratch, until the next call. False: it is none. */
bool station_decode(struct station *station,
                    const struct station_frame *frame,
                    struct wire_message *ret_message);

/** Return @text as bytes. */
struct bytes string_bytes(const char *text);

/** Copy @text to @ret_text, which has @bytes_max, with a closing zero; what is too long is cut. */
void string_take(struct bytes text, char *ret_text, size_t bytes_max);

/* -- service/request.c -- */

/** Answer @message, a CLIENT_HELLO or a PING: any station does, at once. */
void client_greet(struct station *station, uint64_t connection, const struct wire_message *message);

/** Return a request for the message that came in @frame, which it takes; NULL: there are too many,
 * and the frame was answered so. */
struct request *request_take(struct station *station,
                             uint64_t connection,
                             const struct station_frame *frame,
                             const struct wire_message *message);

/** Return when @request is answered, if it asked to wait for @wait_ms at most. */
uint64_t request_until_ns(const struct request *request, uint32_t wait_ms);

/** Return whether so many requests wait at @station that none may wait for mere news. */
bool station_is_crowded(const struct station *station);

/** Begin @request, which came as @message. */
void request_begin(struct station *station,
                   struct request *request,
                   const struct wire_message *message);

/** Answer @request with @answer, of which kind, payload and body are set, and free it. */
void request_answer(struct station *station, struct request *request, struct wire_message *answer);

/** Answer @request that it ended with @error, in the form of its kind; @leader: who may know
 * better.
 */
void request_refuse(struct station *station,
                    struct request *request,
                    const struct pyr_error *error,
                    struct node_id leader);

/** Free @request without an answer. */
void request_drop(struct station *station, struct request *request);

/** Put @request at the end of @queue. */
void queue_push(struct request_queue *queue, struct request *request);

/** Take the first request out of @queue, which has one. */
struct request *queue_pop(struct request_queue *queue);

/** Refuse all of @queue with @error. */
void queue_refuse(struct station *station,
                  struct request_queue *queue,
                  const struct pyr_error *error,
                  struct node_id leader);

/* -- collect_stats.c -- */

/** Count that @request is answered with @answer. */
void station_count(struct station *station,
                   const struct request *request,
                   const struct wire_message *answer);

/* -- service/status.c -- */

/** Answer @request, a NODE_STATUS, with what this station knows of itself, from the chain of its
 * table on that @subject names. */
void status_answer(struct station *station, struct request *request, struct bytes subject);

/* -- hosted_partition.c -- */

/** Return the resident of the log @id, or NULL. */
struct resident *resident_find(const struct station *station, const struct log_id *id);

/** Return W of @resident's newest configuration. */
int32_t resident_write_quorum(const struct resident *resident);

/** Open the log called @name as a replica of @config; see NOD-4. PYR_ERR_BUSY: try again after a
 * step. Blocks when it makes the log. */
MUST_CHECK enum pyr_err resident_open(struct station *station,
                                      const char *name,
                                      const struct partition_options *options,
                                      const struct quorum_config *config,
                                      struct resident **ret_resident,
                                      struct pyr_error *reterr);

/** Close @resident, refusing what waits. PYR_ERR_BUSY: something is still being read; call again.
 */
MUST_CHECK enum pyr_err resident_close(struct resident *resident);

/** See that @resident is looked at in this turn's step, or the next. */
void resident_wake(struct resident *resident);

typedef void (*resident_read_fn)(struct resident *resident, const struct log_read *read);

/** Start a copy of @wanted on the segments of @resident, and take over its view, even on failure.
 * @done may be called before this returns. If the segment was removed or rewritten in the meantime,
 * the read fails with PYR_ERR_BUSY: look the offset up again. */
MUST_CHECK enum pyr_err resident_read(struct resident *resident,
                                      const struct log_read *wanted,
                                      resident_read_fn done,
                                      struct pyr_error *reterr);

/** See that @resident is looked at once @due_ns has come, if not before: what costs nothing
 * meanwhile, however many wait. */
void resident_rest(struct resident *resident, uint64_t due_ns);

/** Wake those of @station that have rested long enough. */
void residents_wake(struct station *station);

/** Append @batch to the log of @resident, if that ends at @expected_end; -1: wherever it does.
 * PYR_ERR_BUSY: not now, or something else came between: decide again. */
MUST_CHECK enum pyr_err resident_append(struct resident *resident,
                                        struct bytes_mut batch,
                                        int64_t expected_end,
                                        struct member_answer *ret_answer,
                                        struct pyr_error *reterr);

/** Return whom @resident follows, or itself where it leads; 0: nobody is known. */
struct node_id resident_leader(const struct resident *resident);

/** Return whether @resident, the only voter of its log, waits to hear that it still is (NOD-7). */
bool resident_is_unconfirmed(const struct resident *resident);

/** Look at @resident: what came, what is settled. Return whether it wants another look. */
bool resident_look(struct resident *resident);

/* -- peer/rpc.c -- */

/** Send @letter of @ctx, a resident, to @to: what member_options.send wants. */
void letter_send(void *ctx, const struct quorum_member *to, const struct member_letter *letter);

/** Take @message, of a kind that is a letter, which came in @frame. Takes the frame. */
void letter_take(struct station *station,
                 const struct wire_message *message,
                 const struct station_frame *frame);

/** Give the member what waited for room. */
void letters_go_on(struct resident *resident);

/** Drop what waits. */
void letters_drop(struct resident *resident);

/* -- service/produce.c -- */

/** Begin @request, a PRODUCE. */
void produce_begin(struct resident *resident, struct request *request);

/** Append what waited for room, answer what is settled. Return whether anything waits. */
bool produce_look(struct resident *resident);

/** Answer what was appended and is not settled: nobody here will know what becomes of it. */
void produce_forget(struct resident *resident);

/** Begin @request, a RAISE_TOKEN or LOG_TRIM, whose token, or offset as expected end, and time-out
 * stand in as.produce.asked. */
void control_begin(struct resident *resident, struct request *request);

/* -- service/fetch.c -- */

/** Begin @request, a FETCH. */
void fetch_begin(struct resident *resident, struct request *request);

/** Answer the fetches for which there is something now. Return whether any waits for more than a
 * commit, which wakes @resident, or for its time to be over. */
bool fetch_look(struct resident *resident);

/** Drop what waits. */
void fetch_drop(struct resident *resident, const struct pyr_error *error);

/* -- service/list_offsets.c -- */

/** Begin @request, a FIND_OFFSET, with what it asks for in as.find. */
void find_begin(struct resident *resident, struct request *request);

/* -- leadership.c -- */

/** Make what leading_step needs, of io_alloc; false: there is no memory. */
bool leading_begin(struct station *station);

/** Let preferred leaders lead again, one after the other. */
void leading_step(struct station *station);

/** Hand the log of @resident over to the voter that is most level with it. */
void resident_hand_over(struct resident *resident);

/** Hand the log of @resident over to the node @to, as @request asks. */
void leader_move(struct resident *resident, struct request *request, struct node_id to);

/** Let the log of @resident go on without the voters of @asked, who are gone for ever. */
void voters_bury(struct resident *resident,
                 struct request *request,
                 const struct wire_voters_bury *asked);

#endif /* NODE_INTERNAL_H */
