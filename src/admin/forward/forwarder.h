/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a forwarder, for the files of this directory. A forwarder copies records from this
 * cluster, the site, to another Kafka cluster, the center.
 *
 * Positions. Each partition's position is an offset that the forwarder's group has committed at the
 * site, never at the center. A position is therefore lost together with its records: a wiped site
 * or a recreated topic has no position, and starts at its first record. The forwarder is the
 * group's only member, and has a static instance id, so a second one with the same name fences the
 * first.
 *
 * Turns. The partitions take turns. In its turn, a partition sends one batch that fits in the
 * window, the limit on unacknowledged records (window.h). The forwarder's memory thus depends
 * neither on the backlog nor on the number of partitions. A partition gets its next turn only after
 * its batch is acknowledged. librdkafka would not send a second batch before that either, and would
 * busy-wait meanwhile, which on a slow link is all the time.
 *
 * Sessions. A session lasts as long as one producer. After any failure, the forwarder closes that
 * producer, and the next session resends everything after the confirmed positions.
 *
 * Rounds. A round ends when no record is in flight. Under load, that happens only if the forwarder
 * stops reading, as it does to commit a transaction (transaction.c) or to start a trial, a round
 * that retries records which the center has refused (trial.c).
 *
 * Invariants:
 *   SAF-1  a position passes a record only after the center has stored that record, or after the
 *          forwarder has reported it as lost
 *   SAF-2  the first copies of a partition's records reach the center in offset order
 *   SAF-3  with transactions, the center commits each record once
 */
#pragma once

#include "admin/forward/center.h"
#include "admin/forward/window.h"
#include "admin/forwarders.h"
#include "base/prng.h"
#include "client/consumer/fetcher.h"
#include "client/consumer/group_member.h"
#include "io/io.h"

/* A place in a partition at the site. */
struct forward_place {
    int64_t offset; /* The next offset. */
    int32_t epoch;  /* The leader epoch of the record before it; 0 if unknown. */
};

/* The offsets from `first` up to `end`, which is excluded. */
struct forward_range {
    int64_t first;
    int64_t end;
};

struct forward_topic {
    struct forward_topic *next;
    struct topic_id id;
    char name[TOPIC_NAME_BYTES_MAX + 1];
    struct client_topic *handle;
    uint32_t partition_count; /* The partitions that the forwarder has added so far. */
    bool is_raw[2];           /* Its keys, and its values, are not searched for schema ids. */
    bool is_deleted;          /* It is kept only until its records in flight are settled. */
    struct center_topic center;
};

/* What the current session has done with a partition. */
struct forward_flight {
    uint64_t sent_count;
    uint64_t settled_count; /* The records whose delivery has been reported. */
    uint64_t acked_ns;      /* When the center last acknowledged a record; 0 if it has not. */
    bool has_failed;        /* A delivery has failed, so later ones must not confirm anything. */
    bool is_in_transaction;
    int64_t center_end; /* The center's offset after the last acknowledged record. */

    /* The oldest unacknowledged record that is large enough to time out on a slow link. */
    uint64_t large_bytes; /* Its size; 0 if there is none. */
    int64_t large_offset;

    /* The records that the center has refused, and its reason for the first. */
    uint64_t refused_count;
    struct forward_range refused;
    rd_kafka_resp_err_t refusal;
};

struct forward_partition {
    struct forward_topic *topic;
    uint32_t number;
    struct log_id log;
    struct forward_place confirmed; /* The center has everything before it (SAF-1). */
    struct forward_place next;      /* The forwarder has sent everything before it. */
    int64_t end;                    /* The end offset at the last lookup; -1 if unknown. */
    bool is_exhausted;              /* Nothing more can be read until the next lookup. */
    struct forward_flight flight;

    /* What is stored with the position; see struct forward_note. */
    uint32_t target_hash;
    uint32_t center_hash;
    int32_t center_partition;
    uint64_t receipt;              /* Not 0 while the outcome of a transaction is unknown. */
    struct forward_place doubtful; /* The position if that transaction has committed. */
    uint64_t saved_hash;           /* Of the offset and the note that the site has stored. */

    /* The records among which the center has refused one. The range is usually empty. */
    struct forward_range suspects;
    char *problem;         /* Why the partition is stopped at the first of them, or NULL. */
    uint64_t stopped_ns;   /* When the partition was stopped. */
    uint64_t retry_due_ns; /* The earliest time for its next trial. */
};

/* A record that the center has not acknowledged yet. */
struct forward_delivery {
    struct forward_partition *partition;
    struct forward_delivery *next_free;
    struct forward_place after;
    uint64_t sequence; /* Its number among the partition's records of this session. */
    uint64_t sent_ns;
    uint64_t bytes; /* What it takes of the window. */
};

struct forward_turn {
    struct forward_partition *partition; /* NULL between turns. */
    struct client_reader *reader;
    int64_t end;          /* The offset at which the reader stops. */
    uint64_t batch_bytes; /* An upper bound on the size of the batch so far. */
    uint64_t used_bytes;  /* What those records take of the window. */
    uint64_t deadline_ns; /* The turn ends if the site has returned no record by then. */
    char origin[64];      /* The start of the header that identifies a record. */
};

struct forward_session {
    bool is_connected;
    int reach_ms;         /* How long the next attempt to reach the center may take. */
    uint32_t center_hash; /* Of the center's cluster id. */
    uint64_t in_flight;   /* The number of records whose delivery has not been reported. */
    /* When the center last answered, or was last not expected to. */
    uint64_t answered_ns;
    rd_kafka_resp_err_t failure; /* The code of the first delivery that has failed. */
    uint64_t transaction_ns;     /* When the open transaction began; 0 if there is none. */

    struct forward_partition *trial; /* The only partition of this round, or NULL. */
    int64_t trial_end;               /* The offset before which the trial ends. */
};

struct forward_schemas;

struct forwarder {
    struct pyr_client *api;
    struct client *client;
    struct io *io;
    const struct forward_options *options;
    struct reporter reporter;
    struct prng prng;
    struct forward_progress progress;

    char site[FORWARD_SITE_BYTES_MAX + 1];
    char group_name[sizeof FORWARDER_GROUP_PREFIX + FORWARD_SITE_BYTES_MAX];
    char cluster_id[32];  /* The site's, as Kafka's clients see it. */
    uint32_t target_hash; /* Of the options `to` and `prefix`. */
    struct client_group *group;
    bool has_lost_group; /* Another forwarder may have changed the stored positions. */
    bool is_first_run;   /* The group had no positions. */

    struct forward_topic *topics;
    struct forward_partition **partitions;
    size_t partition_count;
    size_t turn_index;    /* The partition that has had the last turn. */
    bool needs_round_end; /* A topic was deleted, or a position is in doubt. */
    bool is_stopping;     /* The reporter has interrupted. */
    uint64_t stop_due_ns; /* Until then, a stopping forwarder waits for its records in flight. */
    bool has_site_failed; /* The last request to the site has failed. */
    uint32_t backoff_ms;  /* The last pause between two sessions; 0 after a success. */
    bool has_warned_of_center;
    bool has_listed_topics;

    struct center center;
    struct forward_session session;
    struct forward_turn turn;
    struct window window;
    struct forward_schemas *schemas; /* NULL until a record of this session seems to have an id. */
    struct forward_delivery *deliveries; /* An array of WINDOW_RECORDS_MAX. */
    struct forward_delivery *free_deliveries;

    /* When each periodic task is due. */
    uint64_t topics_due_ns;
    uint64_t ends_due_ns;
    uint64_t save_due_ns;
    uint64_t progress_due_ns;
    uint64_t retry_due_ns; /* The earliest time for a trial of any stopped partition. */

    /* These are stored with the first partition's position, for `pyralog why`. */
    struct pyr_error outage;          /* Why the forwarder is waiting; PYR_OK if it is not. */
    uint64_t outage_ns;               /* When that reason was reported. */
    bool has_repeated_outage;         /* That was not the first reason for this outage. */
    char loss[PYR_ERROR_MESSAGE_MAX]; /* The latest loss; empty if there was none. */
    int64_t loss_ms;                  /* Its wall-clock time. */
};

/** Return the monotonic time. */
static inline uint64_t forward_now_ns(const struct forwarder *forwarder)
{
    return io_now_mono_ns(forwarder->io);
}

/** Return whether @partition has sent records that the target cluster has neither acknowledged nor
 * refused yet. */
static inline bool forward_is_in_flight(const struct forward_partition *partition)
{
    return partition->flight.settled_count < partition->flight.sent_count;
}

/* -- forwarder.c -- */

/** Report a printf-formatted warning. */
void forward_warn(struct forwarder *forwarder, const char *format, ...) ERR_PRINTF(2, 3);

/** Record that the target cluster has stored records, or that there are none to send. This ends an
 * outage and resets the retry delay. */
void forward_note_success(struct forwarder *forwarder);

/** Report that the offsets @lost of @partition will never be sent, because of @cause. */
void forward_report_loss(struct forwarder *forwarder,
                         const struct forward_partition *partition,
                         struct forward_range lost,
                         const char *cause);

/* -- site.c -- */

/** List the topics of the local cluster. Start to forward new topics and partitions, and mark the
 * deleted ones. */
MUST_CHECK enum pyr_err site_find_topics(struct forwarder *forwarder, struct pyr_error *reterr);

/** Look up the end offsets of all forwarded partitions in the local cluster. */
MUST_CHECK enum pyr_err site_find_ends(struct forwarder *forwarder, struct pyr_error *reterr);

/** Free the deleted topics or, if @is_all, all topics. No record may be in flight. */
void site_free_topics(struct forwarder *forwarder, bool is_all);

/** Return the client library's handle for reading @partition in the local cluster. If the topic is
 * recreated under the same name, the handle refers to the new topic. */
struct client_partition *site_partition(const struct forwarder *forwarder,
                                        const struct forward_partition *partition);

/* -- positions.c -- */

/** Join the consumer group in which the forwarder stores its positions, or renew the membership.
 * Returns PYR_ERR_FENCED if another forwarder with the same name has taken over. */
MUST_CHECK enum pyr_err positions_join(struct forwarder *forwarder, struct pyr_error *reterr);

/** Leave the forwarder's consumer group, if it is a member. Its positions must then be loaded
 * again. */
void positions_leave(struct forwarder *forwarder);

/** Read the stored positions (the offsets forwarded so far) of the @count new @partitions. @count
 * is at most POSITIONS_PAGE_MAX. Returns PYR_ERR_FOREIGN if the positions were stored for another
 * --to or --prefix. */
MUST_CHECK enum pyr_err positions_load(struct forwarder *forwarder,
                                       struct forward_partition *const *partitions,
                                       uint32_t count,
                                       struct pyr_error *reterr);

/** Commit the positions (the offsets forwarded so far) that have changed to the forwarder's group,
 * together with their metadata (struct forward_note). Waits until they are durable. */
MUST_CHECK enum pyr_err positions_save(struct forwarder *forwarder, struct pyr_error *reterr);

enum { POSITIONS_PAGE_MAX = 128 };

/* -- turn.c -- */

/** Choose the next partition that has records to send, if there is one, and start its turn: the
 * reading and sending of one batch. */
MUST_CHECK enum pyr_err turn_start(struct forwarder *forwarder, struct pyr_error *reterr);

/** Read and send some records of the partition whose turn it is. Ends the turn if its batch is full
 * or it has no more records. */
MUST_CHECK enum pyr_err turn_send(struct forwarder *forwarder, struct pyr_error *reterr);

/** Stop reading the partition whose turn it is, if there is one. */
void turn_end(struct forwarder *forwarder);

/** Handle the acknowledgement or the failure of one sent record. @ctx is the forwarder. */
center_delivery_fn turn_on_delivery;

/* -- trial.c -- */

/** Stop forwarding @partition at the record at @offset, which cannot be delivered because of
 * @cause. The record is retried from time to time, and the partition resumes once that succeeds. */
void trial_stop_partition(struct forwarder *forwarder,
                          struct forward_partition *partition,
                          int64_t offset,
                          const struct pyr_error *cause);

/** Return a partition whose refused records are due for another attempt (a trial), or NULL. */
struct forward_partition *trial_find_due(const struct forwarder *forwarder);

/** Report that @partition is no longer stopped, if it was. */
void trial_resume_partition(struct forwarder *forwarder, struct forward_partition *partition);

/** If a partition is due for another attempt at its refused records, make the next round a trial,
 * which sends only the first half of those records. */
void trial_start(struct forwarder *forwarder);

/** If the round that has just ended was a retry of refused records (a trial), remove the records
 * that it has delivered from the partition's `suspects`. */
void trial_judge(struct forwarder *forwarder);

/** After a producer session has ended with @failure, find the records that may have caused the
 * failure, and store them as the `suspects` of their partitions. Return whether the target cluster
 * has refused any record. */
bool trial_blame(struct forwarder *forwarder, const struct pyr_error *failure);

/** Return the offset at which the forwarder must stop reading @partition for now. Records that the
 * target cluster may refuse are sent only in a trial, during which no other partition is read. */
int64_t trial_limit(const struct forwarder *forwarder, const struct forward_partition *partition);

/* -- transaction.c -- */

/** Add @partition to the open transaction in the target cluster, and begin a transaction if there
 * is none. Does nothing if transactions are disabled. */
MUST_CHECK enum pyr_err transaction_add(struct forwarder *forwarder,
                                        struct forward_partition *partition,
                                        struct pyr_error *reterr);

/** Return whether a transaction is open in the target cluster, and is old enough to be
 * committed. */
bool transaction_is_due(const struct forwarder *forwarder);

/** Commit the open transaction, if there is one. No record may be in flight. */
MUST_CHECK enum pyr_err transaction_commit(struct forwarder *forwarder, struct pyr_error *reterr);

/** Ask the target cluster about the transactions whose outcome is unknown after a failure, and
 * advance the positions of the partitions for those that have committed. */
MUST_CHECK enum pyr_err transaction_resolve(struct forwarder *forwarder, struct pyr_error *reterr);

/** Make @failure more precise: if the target cluster has refused a part of the open transaction,
 * replace @failure with that refusal. */
void transaction_explain(struct forwarder *forwarder, struct pyr_error *failure);

/* -- schemas.c -- */

/** Replace the local schema ids in @record with the ids that the same schemas have in the target's
 * registry, registering them there if necessary. The result is valid until the next call. After an
 * error, the record must not be sent. */
MUST_CHECK enum pyr_err schemas_translate(struct forwarder *forwarder,
                                          const struct forward_topic *topic,
                                          struct center_record *record,
                                          struct pyr_error *reterr);

/** Drop the cached schema ids that have no translation yet, because their schemas may have been
 * registered since they were looked up. */
void schemas_forget_misses(struct forwarder *forwarder);

/** Drop all cached schema ids, and disconnect from both schema registries. */
void schemas_close(struct forwarder *forwarder);
