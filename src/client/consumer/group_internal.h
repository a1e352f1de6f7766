/* SPDX-License-Identifier: Apache-2.0 */
/*
 * State of a consumer group member, shared by group_member.c, group_rebalance.c and group_commit.c.
 */
#pragma once

#include "client/consumer/group_leader.h"
#include "client/consumer/group_member.h"
#include "client/internal.h"

enum { MEMBER_ID_BYTES = 64 };

enum group_phase {
    GROUP_PHASE_UNJOINED, /* The coordinator does not know this member yet. */
    GROUP_PHASE_JOINING,  /* Waiting for the next generation. */
    GROUP_PHASE_SYNCING,  /* Waiting for the assignment. */
    GROUP_PHASE_STABLE,   /* Has its assignment. */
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
    /* The partitions last assigned. They are kept after revocation, for the sticky assignor. */
    struct subscription_part *owned;
    uint32_t owned_count;
    int32_t owned_generation;

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t idle;  /* Broadcast when a heartbeat or commit completes. */
    int32_t generation;   /* The group generation that this member has joined; 0: none. */
    bool must_join;       /* The coordinator has started a rebalance. */
    bool is_lost;         /* The member's partitions may have been reassigned. */
    bool is_fenced;       /* Another member has taken this member's instance ID. */
    bool is_closing;
    bool is_heartbeat_in_flight;
    bool is_committing;
    uint32_t callbacks_running; /* Commit callbacks that are running. */
    uint64_t stepped_ns;        /* When client_group_step was last called. */
    uint64_t confirmed_ns;      /* When the coordinator last confirmed the session. */
    struct client_call heartbeat;
    uint64_t heartbeat_ns; /* When the last heartbeat request was sent. */
    int32_t heartbeat_generation;
    struct client_timer timer;
};

/** Return the fields that identify this member in a request. Any thread other than the one that
 * calls client_group_step must hold the lock. */
struct wire_group_request group_identity(const struct client_group *group);

/** Handle the coordinator's result code @verdict for a request sent at @sent_ns in group generation
 * @generation. */
void group_apply_verdict(struct client_group *group,
                         enum wire_verdict verdict,
                         int32_t generation,
                         uint64_t sent_ns);

/** Send @message to the coordinator and wait up to @timeout_ms (0: the client's timeout). The
 * caller must release @call. */
enum pyr_err group_call_coordinator(struct client_group *group,
                                    struct client_call *call,
                                    struct wire_message *message,
                                    uint32_t timeout_ms,
                                    struct pyr_error *reterr);

/** Revoke the member's assignment, if it has one, and call its on_revoked callback. @is_lost means
 * that other members may already own the partitions. */
void group_revoke(struct client_group *group, bool is_lost);

/** Fetch the committed offsets of the @count @assignments. */
MUST_CHECK enum pyr_err group_fetch_offsets(struct client_group *group,
                                            struct client_assignment *assignments,
                                            uint32_t count,
                                            struct pyr_error *reterr);
