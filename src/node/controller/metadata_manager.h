/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/controller/metadata_manager - station 0's part: the metadata log, what it says, and who decides about it.
 *
 *      __meta committed --> fold (metadata/image) --> changes --> notes: hold this replica, leave
 * that
 *                                  |
 *                                  +--> METADATA: where is what
 *                                  +--> where __meta is led from here: decisions, one at a time
 *
 * The metadata log is a replica like any other, with all nodes of the configuration as voters. What
 * it says is acted on in the order of its records, by every node for itself. Whoever leads it is
 * the controller, see controller.c.
 *
 * Invariants:
 *   OFC-1  nothing is acted on that is not committed
 *   OFC-2  a change is acted on again and again until each station has its note
 *   OFC-3  no log is made for a decision that may be overtaken: whoever has removed one would begin
 *          it blank under the name that it had
 *
 * Threads: station 0's owner.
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

/* Arrivals that one decision notes. */
#define OFFICE_ARRIVALS_MAX 64

/* Who leads a log, as a station of this node has told. */
struct office_lead {
    int32_t epoch;
    int32_t node;
};

/* Partitions that are looked at one after the other. */
enum office_walk {
    OFFICE_WALK_NONE,
    OFFICE_WALK_TOPIC, /* All of a topic that changed. */
    OFFICE_WALK_HELD,  /* All that the node should hold: too much has changed, or was not told. */
};

struct office {
    struct station *station;
    struct formation formation;
    struct cluster_meta *meta;
    struct resident *log; /* The replica of __meta; NULL before the cluster is formed. */
    struct feed feed;     /* Of it, to the fold. */
    struct kv_map leads;  /* Log id to struct office_lead. */

    /* Acting on changes (OFC-2). */
    uint64_t seen;         /* All below were acted on, */
    enum office_walk walk; /* but for the partitions behind this one. */
    struct cluster_partition walked;
    struct station_note *refused; /* Its station had no room for it. */
    bool is_current;              /* All that was decided before this start is folded. */
    int64_t known_end; /* Clients are told of topics once all below is folded: it began anew. */

    /* Deciding. */
    struct request_queue asking; /* Changes of topics, in the order in which they came. */
    bool is_deciding;            /* A decision is appended, not yet committed and folded. */
    struct request *decided;     /* Whose it is; NULL: nobody's who waits. */
    struct cluster_decision decision;
    struct member_answer answer;     /* Of the log. */
    uint8_t *memory;                 /* CLUSTER_DECISION_BYTES_MAX. */
    bool is_silent[EPOCH_NODES];     /* Nodes that do not answer, as of the last desk, */
    bool is_lost[EPOCH_NODES];       /* those that have not for too long, */
    uint64_t silent_ns[EPOCH_NODES]; /* and since when: */
    bool has_looked;                 /* as long as it is the controller. */
    uint64_t producers;              /* Numbers given since the start. */
    uint64_t chores_ns;              /* When to look next for what nobody asks for. */
    bool was_chore;                  /* The last decision was one of these. */
    uint32_t arrival_count;          /* Logs that have moved, to be noted. */
    struct cluster_arrival arrivals[OFFICE_ARRIVALS_MAX];
    uint64_t open_ns; /* The log could not be opened: not again before. */
};

/* -- metadata_manager.c -- */

/** Make station 0's office. Gives: office_close. */
MUST_CHECK enum pyr_err office_open(struct station *station, struct pyr_error *reterr);

/** Free @office (NULL does nothing). */
void office_close(struct office *office);

/** Note that @resident is closed: if it was the metadata log, nothing is decided here any more. */
void office_leave(struct office *office, const struct resident *resident);

/** Do what is due. Return whether something waits for a look that no event brings. */
bool office_step(struct office *office);

/** Return the configuration of a metadata log that the @count @members hold: the first of them
 * vote, of @staying at most. */
struct quorum_config office_config(const struct quorum_member *members,
                                   uint32_t count,
                                   uint32_t staying);

/** Begin @request, which came as @message and concerns no log. */
void office_begin(struct office *office,
                  struct request *request,
                  const struct wire_message *message);

/** Take @note, a NOTE_LEADS. */
void office_take_lead(struct office *office, const struct station_note *note);

/** Take @note, a NOTE_STRAY: if the topic of its log is gone, the station is told to remove it. */
void office_take_stray(struct office *office, struct station_note *note);

/** Return who leads the log @id, as far as is known. */
struct office_lead office_leader(const struct office *office, const struct log_id *id);

/* -- node/reassignment.c -- */

/** Note, or tell the controller, that @log has the members that it got in its move number @move. */
void office_arrived(struct office *office, const struct log_id *log, uint32_t move);

/* -- controller.c -- */

/** Begin @request, of the kinds TOPIC_, which came as @message. */
void topic_begin(struct office *office,
                 struct request *request,
                 const struct wire_message *message);

/** Go on with decisions. */
void topics_step(struct office *office);

/* -- node/service/metadata.c -- */

/** Answer @request, a METADATA as in @message. */
void catalog_answer(struct office *office,
                    struct request *request,
                    const struct wire_message *message);

#endif /* CONTROLLER_METADATA_MANAGER_H */
