/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/storm_parts - the structs of a storm, and what its files say to each other.
 *
 *      fuzz.c          phases, faults
 *      retry.c    questions that are asked until they are answered
 *      workload_admin.c   clients that change topics
 *      workload_produce.c  clients that write and read
 *      check_relaxed_ack.c    topics that answer from memory
 *      fault_quorum_loss.c     too many disks go, and an operator says so
 *      workload_reassign.c    an operator who gives partitions to other nodes
 *      check_final.c    is all as it should be, and was it always?
 *      model_metadata.c    the metadata log as a plain list
 *
 * Threads: one.
 */
#ifndef SIM_CLUSTER_FUZZ_INTERNAL_H
#define SIM_CLUSTER_FUZZ_INTERNAL_H

#include "base/time_units.h"
#include "metadata/records.h"
#include "sim/cluster/fuzz.h"

enum {
    ADMINS_MAX = 3,
    WRITERS_MAX = 4,
    NAMES_MAX = 4,    /* Of an admin, at a time. */
    DELETED_MAX = 16, /* Topics of one name that can be restored, as far as is remembered. */
    REQUESTS_MADE_MAX = 1024,
    STREAMS_MAX = 64,
    BATCH_RECORDS_MAX = 3,
    NAME_BYTES = 24,
    NOBODY = -1,
};

/* A question, asked again and again until there is an answer that says something. */
struct storm_call {
    bool is_open;
    uint32_t asker;    /* Admins first, then writers: */
    uint64_t number;   /* the two tell its answers from others'. */
    uint32_t sent;     /* Times, */
    uint32_t answered; /* and how many of these were answered. */
    uint64_t since_ns; /* When it was first asked, */
    uint64_t again_ns; /* and when it will be again. */
    uint64_t patience_ns;
    int32_t node; /* That is asked next; NOBODY: any. */
};

/* A change of a topic that was asked for, for the judge. */
enum request_end {
    REQUEST_OPEN,
    REQUEST_DONE,
    REQUEST_DECLINED,
    REQUEST_UNKNOWN, /* Declined, but it may have been asked twice, and done later. */
};

struct storm_request {
    struct request_id id;
    enum cluster_action action;
    enum request_end end;
    struct topic_id topic; /* Of DONE. */
    uint32_t admin;
    uint64_t since_ns;
};

/* A deleted topic. */
struct storm_grave {
    struct topic_id id;
    uint64_t since_ns; /* It was deleted after this. */
};

/* A name that belongs to one admin, so that it knows what must be there. */
struct storm_name {
    char name[NAME_BYTES];
    bool is_alive;
    struct topic_id id; /* Of what is alive. */
    int32_t partition_count;
    uint32_t grave_count;
    struct storm_grave graves[DELETED_MAX]; /* The newest last. */
};

/* A change that is asked for, word for word. */
struct storm_question {
    struct storm_request *request; /* NULL: there is none. */
    char name[NAME_BYTES];
    struct topic_id topic;
    int32_t partition_count;
    uint64_t segment_bytes;
    uint8_t sync; /* An enum partition_policy. */
    uint32_t sync_interval_ms;
};

struct storm_admin {
    struct storm_call call;
    uint64_t next_ns; /* When it asks next. */
    uint32_t name_count;
    struct storm_name names[NAMES_MAX];

    struct storm_name *name; /* That the question under way is about. */
    struct storm_question question;
    struct storm_question echo; /* One that was carried out, and may come once more. */
};

/* What one producer writes to one partition. */
struct storm_stream {
    uint32_t number;
    char name[NAME_BYTES];
    int32_t partition;
    uint32_t key; /* See folder_shard_key. */
    struct log_id log;
    int64_t producer;
    int32_t epoch;
    uint32_t acknowledged; /* Records, */
    uint32_t sent;         /* and those that may be there. */
    int64_t offset_end;    /* Behind the last one acknowledged. */
    bool is_placed;        /* Else that one was not told where it stands: further on. */
    struct node_id leader; /* Who may lead; 0: anybody. */

    uint32_t safe;    /* Records that are on enough disks, */
    int64_t safe_end; /* and where they end at least. */
    uint32_t holders; /* Nodes that had the others, at least. */
    uint32_t fallen;  /* A bit for each that fell since those were sent. */
    bool is_exposed;  /* They may be lost. */
    bool is_over;     /* They were. */
};

enum writer_task {
    WRITER_LOOKS, /* For a partition. */
    WRITER_BEGINS,
    WRITER_WRITES,
    WRITER_READS,
    WRITER_MOVES,
};

struct storm_writer {
    struct storm_call call;
    uint64_t next_ns;
    enum writer_task task;
    struct storm_stream *stream; /* NULL: it has none. */
    char name[NAME_BYTES];       /* That it looks for. */
    int64_t offset_least;        /* What a read has to see. */
    uint64_t exposed;            /* Unless there are more such streams than these by its end. */
    int32_t target;              /* Of a move. */
};

/* Who gives partitions to other nodes. */
struct storm_mover {
    struct storm_call call;
    struct prng prng; /* Its own, so that other storms stay what they were. */
    uint64_t next_ns;
    bool has_found; /* A partition: */
    struct log_id log;
    uint32_t moves;
    uint32_t node_count;
    struct wire_replica_node nodes[TOWN_NODES_MAX]; /* Where it shall go. */
    struct node_id leaving; /* Or a node that shall leave: 0: it is the partition. */
    bool is_back;           /* Or stay. */
};

struct storm {
    const struct storm_options *options;
    struct storm_result *result;
    struct town *town;
    struct prng prng;
    bool is_calm;   /* Nothing new is begun but what the end wants. */
    bool is_ruined; /* Too many disks have gone. */

    struct storm_admin admins[ADMINS_MAX];
    struct storm_writer writers[WRITERS_MAX];
    struct storm_mover mover;
    uint32_t request_count;
    struct storm_request requests[REQUESTS_MADE_MAX];
    uint32_t stream_count;
    struct storm_stream streams[STREAMS_MAX];
    uint32_t names_made;

    /* Faults: when each ends; 0: it is none. */
    bool is_old[TOWN_NODES_MAX]; /* It speaks an older version. */
    uint64_t down_ns[TOWN_NODES_MAX];
    uint64_t slow_ns[TOWN_NODES_MAX];
    uint64_t disk_ns[TOWN_NODES_MAX];
    uint64_t full_ns[TOWN_NODES_MAX];
    uint64_t start_ns[TOWN_NODES_MAX]; /* How slow the disk is from the next start on. */
    uint64_t cut_ns[TOWN_NODES_MAX][TOWN_NODES_MAX];
    uint64_t fault_ns; /* When the next one comes. */
    uint64_t order_ns; /* When the operator looks next for who waits in vain. */
    int32_t controller;
};

/** Say that something is not as was promised; the first time counts. */
void storm_violate(struct storm *storm, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Add a line to the history, if there is one. */
void storm_tell(const struct storm *storm, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static inline void storm_count(struct storm *storm, enum storm_count count)
{
    storm->result->counts[count]++;
}

/** Return the node that leads the metadata log, as far as it knows itself; NOBODY: none does. */
int32_t storm_controller(const struct storm *storm);

/* -- retry.c -- */

/** Open @call, to be asked from now on. */
void call_open(struct storm *storm, struct storm_call *call, uint64_t patience_ns);

/** Ask @question, the one of @call, if it is time to; now and then of two nodes. */
void call_ask(struct storm *storm, struct storm_call *call, struct wire_message *question);

/** Return whether @answer belongs to @call, which is open, and count it. */
bool call_takes(struct storm_call *call, const struct wire_message *answer);

/** Ask again soon, at @hint if it is a node. */
void call_again(struct storm *storm, struct storm_call *call, struct node_id hint);

/** Return whether @error says only that another node or another time may do. */
bool call_is_vague(enum pyr_err error);

/* -- workload_admin.c -- */

/** Set up the admins. */
void admins_init(struct storm *storm);

/** Let all admins do what is due. */
void admins_step(struct storm *storm);

/** Give @message, an answer, to admin @index. */
void admin_take(struct storm *storm, uint32_t index, const struct wire_message *message);

/** Return whether no admin waits or wants anything. */
bool admins_are_done(const struct storm *storm);

/* -- workload_produce.c -- */

void writers_init(struct storm *storm);
void writers_step(struct storm *storm);
void writer_take(struct storm *storm, uint32_t index, const struct wire_message *message);
bool writers_are_done(const struct storm *storm);

/* -- check_relaxed_ack.c -- */

/** Choose the policy that @question wants for its topic. */
void haste_draw(struct storm *storm, struct storm_question *question);

/** Note that node @number has lost its memory. */
void haste_fell(struct storm *storm, int32_t number);

/** Note of how many disks @receipt tells, which has acknowledged all of @stream. */
void haste_receipt(struct storm *storm,
                   struct storm_stream *stream,
                   const struct wire_produce_answer *receipt);

/** Look what has become safe. */
void haste_step(struct storm *storm);

/** Return an offset that the log of @stream reaches for ever. */
static inline int64_t haste_end(const struct storm_stream *stream)
{
    return stream->is_exposed ? stream->safe_end : stream->offset_end;
}

/* -- fault_quorum_loss.c -- */

/** Return a bit for each node that loses its disk now that all is whole; 0: a log would lose all.
 */
uint32_t ruin_draw(struct storm *storm);

/** Give the orders that are due. */
void ruin_step(struct storm *storm);

/* -- workload_reassign.c -- */

void mover_init(struct storm *storm);
void mover_step(struct storm *storm);
void mover_take(struct storm *storm, const struct wire_message *message);
bool mover_is_done(const struct storm *storm);

/* -- fault_disk_loss.c -- */

/** Return whether a node may lose its disk now: it is the only one that has since all was whole. */
bool disks_may_be_lost(struct storm *storm);

/** Return whether the node of @member is up, and has another disk than that. */
bool disks_is_gone(struct storm *storm, const struct quorum_member *member);

/* -- check_final.c -- */

/** Return what is not yet as it should be, or NULL; the text lives until the next call. Leaders
 * need not be the preferred ones unless @is_late. */
const char *judge_unrest(struct storm *storm, bool is_late);

/** Look at the metadata log, all folds, all replicas and all records. */
void judge_all(struct storm *storm);

/** Look at the metadata log alone; NULL if it is as it should be. See model_metadata.c. */
void judge_metadata(struct storm *storm);

/** Tell the history how each replica stands. */
void judge_tell(struct storm *storm);

/** Read the committed batches of the log @log, of which @key is the shard, at node @number, from
 * @offset on into *@ret_batches, which is to be freed. False: it cannot be read, and that was said;
 * or it is the metadata, whose begin has gone meanwhile.
 */
bool judge_read(struct storm *storm,
                int32_t number,
                const struct log_id *log,
                uint32_t key,
                int64_t offset,
                struct bytes_mut *ret_batches);

#endif /* SIM_CLUSTER_FUZZ_INTERNAL_H */
