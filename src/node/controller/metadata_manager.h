/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata manager, which runs on shard 0 of every node.
 *
 * It applies committed records of `__meta` to the metadata image (metadata/image.h), tells the
 * shards which replicas to start and stop, and serves METADATA requests. The metadata log is an
 * ordinary replicated log held by the configured nodes. Its leader is the controller; see
 * controller.c.
 *
 * Invariants:
 *   OFC-1  only committed metadata records are acted on
 *   OFC-2  a change is retried until every affected shard has received its message
 *   OFC-3  no log is created from a record that may be outdated, since a deleted replica would come
 *          back empty under its old identity
 *
 * Threads: shard 0's thread only.
 */
#ifndef CONTROLLER_METADATA_MANAGER_H
#define CONTROLLER_METADATA_MANAGER_H

#include "kv/skiplist.h"
#include "metadata/decommission.h"
#include "metadata/nodes.h"
#include "node/applier.h"
#include "node/controller/bootstrap.h"
#include "node/shard_msg.h"

#define OFFICE_LOG_NAME "__meta-0"

/* Maximum number of completed reassignments recorded in one batch. */
#define OFFICE_ARRIVALS_MAX 64

/* The leader of a log, as reported by a local shard. */
struct office_lead {
    int32_t epoch;
    int32_t node;
};

/* The set of partitions being scanned for changes. */
enum office_walk {
    OFFICE_WALK_NONE,
    OFFICE_WALK_TOPIC, /* All partitions of a changed topic. */
    OFFICE_WALK_HELD,  /* All partitions assigned to this node, after changes were missed. */
};

struct office {
    struct station *station;
    struct formation formation;
    struct cluster_meta *meta;
    struct resident *log; /* The replica of __meta; NULL before the cluster is formed. */
    struct feed feed;     /* Applies that log to the image. */
    struct kv_map leads;  /* Log id to struct office_lead. */

    /* Progress of notifying the shards (OFC-2). */
    uint64_t seen; /* Changes below this number were handled, apart from the current scan. */
    enum office_walk walk; /* The scan in progress. */
    struct cluster_partition walked;
    struct station_note *refused; /* Message to resend because the shard's mailbox was full. */
    bool is_current;              /* All records committed before startup have been applied. */
    /* After an image reset, topics are served only once this offset is applied. */
    int64_t known_end;

    /* Controller state. */
    struct request_queue asking; /* Admin requests in arrival order. */
    bool is_deciding;            /* A change is appended but not yet committed and applied. */
    struct request *decided;     /* The request waiting for that change, or NULL. */
    struct cluster_decision decision;
    struct member_answer answer;     /* Result of appending the change. */
    uint8_t *memory;                 /* Batch buffer of CLUSTER_DECISION_BYTES_MAX. */
    bool is_silent[EPOCH_NODES];     /* Nodes that were unreachable at the last check. */
    bool is_lost[EPOCH_NODES];       /* Nodes unreachable for longer than replace_after_ns. */
    uint64_t silent_ns[EPOCH_NODES]; /* When each node became unreachable. */
    bool has_looked;        /* The timers above were started during this controller's tenure. */
    uint64_t producers;     /* Producer ids allocated since startup. */
    uint64_t chores_ns;     /* When periodic tasks run next. */
    bool was_chore;         /* The last change came from a periodic task. */
    uint32_t arrival_count; /* Completed reassignments not yet recorded. */
    struct cluster_arrival arrivals[OFFICE_ARRIVALS_MAX];
    uint64_t open_ns; /* Earliest retry after the log failed to open. */
};

/* -- metadata_manager.c -- */

/** Create the metadata manager of shard 0. The caller must free it with office_close. */
MUST_CHECK enum pyr_err office_open(struct station *station, struct pyr_error *reterr);

/** Free @office (NULL does nothing). */
void office_close(struct office *office);

/** Handle the closing of @resident. If it is the metadata log, the controller stops. */
void office_leave(struct office *office, const struct resident *resident);

/** Run pending work. Return whether polling is needed because no event will trigger the rest. */
bool office_step(struct office *office);

/** Return the metadata log configuration for @count @members. The voters are taken from the first
 * @staying members. */
struct quorum_config office_config(const struct quorum_member *members,
                                   uint32_t count,
                                   uint32_t staying);

/** Start handling a request that is not addressed to a specific log. */
void office_begin(struct office *office,
                  struct request *request,
                  const struct wire_message *message);

/** Record the leader reported in a NOTE_LEADS message. */
void office_take_lead(struct office *office, const struct station_note *note);

/** Handle a NOTE_STRAY message: if the log's topic is gone, tell the shard to remove it. */
void office_take_stray(struct office *office, struct station_note *note);

/** Return the last known leader of log @id. */
struct office_lead office_leader(const struct office *office, const struct log_id *id);

/* -- node/reassignment.c -- */

/** Record that @log finished reassignment @move, or forward the report to the controller. */
void office_arrived(struct office *office, const struct log_id *log, uint32_t move);

/* -- controller.c -- */

/** Queue an admin request for the controller. */
void topic_begin(struct office *office,
                 struct request *request,
                 const struct wire_message *message);

/** Advance the controller. */
void topics_step(struct office *office);

/* -- node/service/metadata.c -- */

/** Respond to a METADATA request. */
void catalog_answer(struct office *office,
                    struct request *request,
                    const struct wire_message *message);

#endif /* CONTROLLER_METADATA_MANAGER_H */
