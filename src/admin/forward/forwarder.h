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

/* A position in a partition of the local cluster. */
struct forward_place {
    int64_t offset; /* The next offset. */
    int32_t epoch;  /* The leader epoch of the record before `offset`; 0 if unknown. */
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
    /* Whether to skip schema id translation for the topic's keys, and for its values. */
    bool is_raw[2];
    /* The topic was deleted. This struct is kept only until its records in flight have been
     * acknowledged or have failed. */
    bool is_deleted;
    struct center_topic center;
};

/* The delivery state of one partition's records since the producer to the target cluster was
 * opened. */
struct forward_flight {
    uint64_t sent_count;
    /* The number of sent records that have been acknowledged or have failed. */
    uint64_t settled_count;
    /* When the target cluster last acknowledged a record; 0 if it has not. */
    uint64_t acked_ns;
    /* A record could not be delivered, so acknowledgements of later records must not advance the
     * forwarded offset. */
    bool has_failed;
    bool is_in_transaction;
    /* The offset in the target partition that follows the last acknowledged record. */
    int64_t center_end;

    /* The size of the oldest unacknowledged record that is large enough to time out on a slow link,
     * or 0 if there is none. The next field is its offset. */
    uint64_t large_bytes;
    int64_t large_offset;

    /* The number of records that the target cluster has refused. The next fields are their offsets,
     * and the error for the first one. */
    uint64_t refused_count;
    struct forward_range refused;
    rd_kafka_resp_err_t refusal;
};

struct forward_partition {
    struct forward_topic *topic;
    uint32_t number;
    struct log_id log;
    /* The target cluster has stored all records before this position (SAF-1). */
    struct forward_place confirmed;
    /* All records before this position have been sent to the target cluster. */
    struct forward_place next;
    int64_t end; /* The end offset at the last lookup; -1 if unknown. */
    /* Nothing more can be read until the partition's end offset is next looked up. */
    bool is_exhausted;
    struct forward_flight flight;

    /* The following fields are stored in the metadata of the partition's committed offset; see
     * struct forward_note. */
    uint32_t target_hash;
    uint32_t center_hash;
    int32_t center_partition;
    /* A random id of the last transaction in the target cluster while its outcome is unknown;
     * otherwise 0. */
    uint64_t receipt;
    /* The position up to which the partition has been forwarded if the transaction with the unknown
     * outcome did commit. */
    struct forward_place doubtful;
    /* A hash of the offset and metadata that were last committed for this partition, to skip
     * unchanged commits. */
    uint64_t saved_hash;

    /* A range of offsets that contains a record which the target cluster refuses. Retries narrow it
     * down. It is usually empty. */
    struct forward_range suspects;
    /* Why forwarding has stopped at the first record in `suspects`, or NULL. */
    char *problem;
    /* When forwarding of the partition stopped at a record that cannot be delivered. */
    uint64_t stopped_ns;
    /* The earliest time at which to retry the record that the target cluster has refused. */
    uint64_t retry_due_ns;
};

/* A record that was sent to the target cluster, and has not been acknowledged yet. */
struct forward_delivery {
    struct forward_partition *partition;
    struct forward_delivery *next_free;
    struct forward_place after;
    /* The record's number among those of its partition that the current producer has sent. */
    uint64_t sequence;
    uint64_t sent_ns;
    /* The memory that the record counts against the limit on unacknowledged bytes. */
    uint64_t bytes;
};

struct forward_turn {
    struct forward_partition *partition; /* The partition being read; NULL if there is none. */
    struct client_reader *reader;
    int64_t end;          /* The offset at which the reader stops. */
    uint64_t batch_bytes; /* An upper bound on the size of the batch so far. */
    /* How much of the limit on unacknowledged bytes the current batch uses. */
    uint64_t used_bytes;
    /* If no record has been read from the local partition by this time, move on to the next
     * partition. */
    uint64_t deadline_ns;
    /* The part of the header "pyralog.origin" that is the same for all records of the partition. */
    char origin[64];
};

struct forward_session {
    bool is_connected;
    int reach_ms;         /* The timeout of the next attempt to connect to the target cluster. */
    uint32_t center_hash; /* A hash of the target cluster's id. */
    uint64_t in_flight;   /* The number of records whose delivery has not been reported. */
    /* When the target cluster last responded or, if that is later, when no response was
     * outstanding. Timeouts are measured from this time. */
    uint64_t answered_ns;
    rd_kafka_resp_err_t failure; /* The code of the first delivery that has failed. */
    uint64_t transaction_ns;     /* When the open transaction began; 0 if there is none. */

    /* While records that the target cluster has refused are retried: their partition, which is then
     * the only one being read. Otherwise NULL. */
    struct forward_partition *trial;
    /* While refused records are retried: the offset before which the retry stops. */
    int64_t trial_end;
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
    char cluster_id[32];  /* The local cluster's id, in the form that Kafka clients see. */
    uint32_t target_hash; /* A hash of the options --to and --prefix. */
    struct client_group *group;
    /* The forwarder has lost its group membership, so another one may have changed the committed
     * offsets. */
    bool has_lost_group;
    bool is_first_run; /* The forwarder's consumer group had no committed offsets yet. */

    struct forward_topic *topics;
    struct forward_partition **partitions;
    size_t partition_count;
    /* The index of the partition that was read last. Partitions are read round-robin. */
    size_t turn_index;
    /* Stop reading until no record is in flight. This is needed after a topic was deleted, or when
     * the outcome of a transaction is unknown. */
    bool needs_round_end;
    bool is_stopping; /* The user has asked the forwarder to stop. */
    /* The time until which a forwarder that is stopping waits for acknowledgements. */
    uint64_t stop_due_ns;
    bool has_site_failed; /* The last request to the local cluster has failed. */
    /* The last delay before reconnecting to the target cluster; 0 after a success. */
    uint32_t backoff_ms;
    bool has_warned_of_center;
    bool has_listed_topics;

    struct center center;
    struct forward_session session;
    struct forward_turn turn;
    struct window window;
    /* The state for translating schema ids. NULL until a record seems to contain one. */
    struct forward_schemas *schemas;
    /* A pool of WINDOW_RECORDS_MAX entries, one for each record in flight. */
    struct forward_delivery *deliveries;
    struct forward_delivery *free_deliveries;

    /* The time at which each periodic task runs next. */
    uint64_t topics_due_ns;
    uint64_t ends_due_ns;
    uint64_t save_due_ns;
    uint64_t progress_due_ns;
    /* The earliest time at which any partition may retry a record that the target cluster has
     * refused. */
    uint64_t retry_due_ns;

    /* Why forwarding is interrupted, or PYR_OK. This field and `loss` are stored in the first
     * partition's offset metadata, where `pyralog why` reads them. */
    struct pyr_error outage;
    /* When the error in `outage` was last reported to the user. */
    uint64_t outage_ns;
    /* More than one error has been reported during the current outage. */
    bool has_repeated_outage;
    /* A message about the latest records that were deleted locally before they could be forwarded;
     * empty if that has not happened. */
    char loss[PYR_ERROR_MESSAGE_MAX];
    /* The wall-clock time at which the forwarder last found records deleted before it could send
     * them. */
    int64_t loss_ms;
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
enum pyr_err site_find_topics(struct forwarder *forwarder, struct pyr_error *reterr);

/** Look up the end offsets of all forwarded partitions in the local cluster. */
enum pyr_err site_find_ends(struct forwarder *forwarder, struct pyr_error *reterr);

/** Free the deleted topics or, if @is_all, all topics. No record may be in flight. */
void site_free_topics(struct forwarder *forwarder, bool is_all);

/** Return the client library's handle for reading @partition in the local cluster. If the topic is
 * recreated under the same name, the handle refers to the new topic. */
struct client_partition *site_partition(const struct forwarder *forwarder,
                                        const struct forward_partition *partition);

/* -- positions.c -- */

/** Join the consumer group in which the forwarder stores its positions, or renew the membership.
 * Returns PYR_ERR_FENCED if another forwarder with the same name has taken over. */
enum pyr_err positions_join(struct forwarder *forwarder, struct pyr_error *reterr);

/** Leave the forwarder's consumer group, if it is a member. The group's committed offsets must then
 * be loaded again before forwarding continues. */
void positions_leave(struct forwarder *forwarder);

/** Read the stored positions (the offsets forwarded so far) of the @count new @partitions. @count
 * is at most POSITIONS_PAGE_MAX. Returns PYR_ERR_FOREIGN if the positions were stored for another
 * --to or --prefix. */
enum pyr_err positions_load(struct forwarder *forwarder,
                            struct forward_partition *const *partitions,
                            uint32_t count,
                            struct pyr_error *reterr);

/** Commit the positions (the offsets forwarded so far) that have changed to the forwarder's group,
 * together with their metadata (struct forward_note). Waits until they are durable. */
enum pyr_err positions_save(struct forwarder *forwarder, struct pyr_error *reterr);

enum { POSITIONS_PAGE_MAX = 128 };

/* -- turn.c -- */

/** Choose the next partition that has records to send, if there is one, and start its turn: the
 * reading and sending of one batch. */
enum pyr_err turn_start(struct forwarder *forwarder, struct pyr_error *reterr);

/** Read and send some records of the partition that is currently being forwarded. Partitions take
 * turns, one batch each. Ends this partition's turn if its batch is full or it has no more
 * records. */
enum pyr_err turn_send(struct forwarder *forwarder, struct pyr_error *reterr);

/** Stop reading the partition that is currently being forwarded, if there is one. */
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

/** Return a partition that should now retry records which the target cluster has refused, or
 * NULL. */
struct forward_partition *trial_find_due(const struct forwarder *forwarder);

/** If forwarding of @partition was stopped at an undeliverable record, report that it has
 * resumed. */
void trial_resume_partition(struct forwarder *forwarder, struct forward_partition *partition);

/** If a partition should now retry a range of records that the target cluster has refused, start
 * that retry. It sends only the first half of the range, to narrow down which record is refused. */
void trial_start(struct forwarder *forwarder);

/** If the records just delivered were a retry of a range that the target cluster had refused,
 * remove them from that range (the partition's `suspects`). */
void trial_judge(struct forwarder *forwarder);

/** After the producer has failed with @failure, find the records that may have caused it. Store
 * their offsets in the field `suspects` of their partitions, so that they are retried separately.
 * Return true if records caused @failure: the target cluster has refused them, or a large one has
 * timed out although it was sent alone. */
bool trial_blame(struct forwarder *forwarder, const struct pyr_error *failure);

/** Return the offset at which the forwarder must stop reading @partition for now. Records that the
 * target cluster may refuse are held back until a separate retry, during which no other partition
 * is read. */
int64_t trial_limit(const struct forwarder *forwarder, const struct forward_partition *partition);

/* -- transaction.c -- */

/** Add @partition to the open transaction in the target cluster, and begin a transaction if there
 * is none. Does nothing if transactions are disabled. */
enum pyr_err transaction_add(struct forwarder *forwarder,
                             struct forward_partition *partition,
                             struct pyr_error *reterr);

/** Return whether a transaction is open in the target cluster, and is old enough to be
 * committed. */
bool transaction_is_due(const struct forwarder *forwarder);

/** Commit the open transaction, if there is one. No record may be in flight. */
enum pyr_err transaction_commit(struct forwarder *forwarder, struct pyr_error *reterr);

/** Ask the target cluster about the transactions whose outcome is unknown after a failure. If one
 * has committed, mark its records as forwarded, so that they are not sent again. */
enum pyr_err transaction_resolve(struct forwarder *forwarder, struct pyr_error *reterr);

/** Make @failure more precise: if the target cluster has refused a part of the open transaction,
 * replace @failure with that refusal. */
void transaction_explain(struct forwarder *forwarder, struct pyr_error *failure);

/* -- schemas.c -- */

/** Replace the local schema ids in @record with the ids that the same schemas have in the target's
 * registry, registering them there if necessary. The result is valid until the next call. After an
 * error, the record must not be sent. */
enum pyr_err schemas_translate(struct forwarder *forwarder,
                               const struct forward_topic *topic,
                               struct center_record *record,
                               struct pyr_error *reterr);

/** Forget the cached schema ids that have no counterpart in the target's registry yet. Their
 * schemas may have been registered since they were looked up. */
void schemas_forget_misses(struct forwarder *forwarder);

/** Drop all cached schema ids, and disconnect from both schema registries. */
void schemas_close(struct forwarder *forwarder);
