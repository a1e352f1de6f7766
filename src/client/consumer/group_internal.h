/* SPDX-License-Identifier: Apache-2.0 */
/*
 * State of a consumer group member, shared by group_member.c, group_rebalance.c and group_commit.c.
 */
#pragma once

#include "client/consumer/group_leader.h"
#include "client/consumer/group_member.h"
#include "client/internal.h"

enum { MEMBER_ID_BYTES = 64 };

/* What the member does next. group_rebalance.c shows the transitions. */
enum group_phase {
    GROUP_PHASE_RESOLVING, /* Waiting for the metadata of its topics. */
    GROUP_PHASE_CREATING,  /* Creating the offsets topic. */
    GROUP_PHASE_UNJOINED,  /* The coordinator does not know this member yet. */
    GROUP_PHASE_JOINING,   /* Waiting for the next generation. */
    GROUP_PHASE_ASSIGNING, /* The group leader waits for the metadata of the members' topics. */
    GROUP_PHASE_SYNCING,   /* Waiting for the assignment. */
    GROUP_PHASE_FETCHING,  /* Waiting for the committed offsets of the assigned partitions. */
    GROUP_PHASE_STABLE,    /* The application has its assignment. */
    GROUP_PHASE_REVOKING,  /* Waiting for the application to give up its assignment. */
    GROUP_PHASE_LEAVING,   /* Telling the coordinator that it leaves. */
    GROUP_PHASE_LEFT,
};

/* A request to the coordinator. The member has one of each kind. */
struct group_request {
    struct client_group *group;
    struct client_call call;
    int32_t generation; /* The member's generation when the request was sent. */
    uint64_t sent_ns;
    bool is_in_flight; /* Guarded by the group's lock. */
};

struct group_topic {
    const char *name;
    struct client_topic *topic;
    uint32_t partitions; /* Partition count at the last rebalance. */
};

struct client_group {
    struct client *client;
    struct io *io;
    /* A copy of the options, whose strings point into `texts`. */
    struct client_group_options options;
    struct client_coordinator coordinator;
    struct group_topic *topics;
    char *texts;
    struct prng prng;

    /* Used only by the thread that calls client_group_step. */
    enum group_phase phase;
    struct group_request request; /* The request of the current phase. */
    bool has_request;             /* `request` was sent, and its response is not handled yet. */
    struct group_lookup lookup;
    bool is_revoked_as_lost;
    char id[MEMBER_ID_BYTES];
    bool is_new; /* True until a join with this member ID has completed. */
    /* Whether this member must rejoin the group when it learns that a topic has more partitions.
     * Set for the group leader, and for a member that was assigned a partition missing from its
     * metadata. */
    bool watches_growth;
    /* The JoinGroup call. It is kept because `computed` points to member IDs in its response. */
    struct client_call join;
    struct group_assignments computed;
    /* The assigned partitions, sorted by topic and number. */
    struct client_assignment *assignments;
    uint32_t assignment_count;
    uint32_t fetched_count; /* Number of assignments whose committed offset is known. */
    /* The partitions last assigned. They are kept after revocation, for the sticky assignor. */
    struct subscription_part *owned;
    uint32_t owned_count;
    int32_t owned_generation;

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t changed;
    uint64_t event_count; /* Counts the calls of group_notify. */
    int32_t generation;   /* The group generation that this member has joined; 0: none. */
    bool must_join;       /* The coordinator has started a rebalance. */
    bool is_lost;         /* The member's partitions may have been reassigned. */
    bool is_fenced;       /* Another member has taken this member's instance ID. */
    bool is_leaving;
    uint64_t stepped_ns;   /* When client_group_step was last called. */
    uint64_t confirmed_ns; /* When the coordinator last confirmed the session. */
    struct group_request heartbeat;
    struct group_request commit;
    struct client_timer timer; /* Sends the heartbeats. */
};

/** Tell the application, and any thread in group_wait, that a step has work to do. The caller holds
 * the lock. */
void group_notify(struct client_group *group);

/** Return the number of events so far, to pass to group_wait. */
uint64_t group_event_count(struct client_group *group);

/** Wait for an event after the first @seen. Return false if @deadline_ns passes first. */
bool group_wait(struct client_group *group, uint64_t seen, uint64_t deadline_ns);

/** Return the fields that identify this member in a request. Any thread other than the one that
 * calls client_group_step must hold the lock. */
struct wire_group_request group_identity(const struct client_group *group);

/** Use @request, which must not be in flight, to send @message to the coordinator, with a timeout
 * of @timeout_ms (0: the client's timeout). A request to create a topic goes to the controller. */
enum pyr_err group_request_send(struct group_request *request,
                                struct wire_message *message,
                                uint32_t timeout_ms,
                                struct pyr_error *reterr);

/** Return whether @request is in flight. */
bool group_request_is_in_flight(struct group_request *request);

/** Make @request complete soon. Return whether it is still in flight. */
bool group_request_cancel(struct group_request *request);

/** Set the coordinator of the group @name in @coordinator, whose topic is open. */
void coordinator_choose(struct client *client,
                        const char *name,
                        struct client_coordinator *coordinator);

/** Ask for the committed offsets of the next assignments whose offsets are not known. */
enum pyr_err group_offsets_request(struct client_group *group, struct pyr_error *reterr);

/** Store the offsets that the response to group_offsets_request has in the assignments. */
enum pyr_err group_offsets_store(struct client_group *group, struct pyr_error *reterr);
