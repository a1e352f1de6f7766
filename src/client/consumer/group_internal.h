/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/group_internal - the struct of a member, and what its files say to each other.
 *
 *      group_member.c            opening and closing, heartbeats
 *      group_rebalance.c       from joining to having partitions
 *      group_commit.c     how far it has read
 */
#ifndef CONSUMER_GROUP_INTERNAL_H
#define CONSUMER_GROUP_INTERNAL_H

#include <pthread.h>

#include "base/prng.h"
#include "base/time_units.h"
#include "client/consumer/group_leader.h"
#include "client/consumer/group_member.h"

enum { MEMBER_ID_BYTES = 64 };

enum group_phase {
    GROUP_PHASE_OUT,     /* Of the group: no id, or one that it does not know any more. */
    GROUP_PHASE_JOINING, /* Asking for the next generation, */
    GROUP_PHASE_SYNCING, /* for what it is given, */
    GROUP_PHASE_IN,      /* and it has that. */
};

struct group_topic {
    const char *name;
    struct client_topic *topic;
    uint32_t partitions; /* When the group shared out last. */
};

/* A partition that the member was given last. */
struct group_had {
    uint32_t topic; /* Which of its topics. */
    uint32_t number;
};

struct client_group {
    struct client *client;
    struct io *io;
    struct client_group_options options; /* Its texts are copies. */
    struct client_group_home home;
    struct group_topic *topics;
    char *texts;
    struct prng prng;

    /* Of the thread that steps. */
    enum group_phase phase;
    char id[MEMBER_ID_BYTES];
    bool is_new;             /* Nobody has answered to that id. */
    bool is_chief;           /* It shares out. */
    struct client_call join; /* In its answer lie the ids of `made`. */
    struct shares made;
    struct client_share *shares; /* By topic and number. */
    uint32_t share_count;
    struct group_had *had; /* As `shares`, also when they were given back: who shares out by the
                              protocol `sticky` wants to know. */
    uint32_t had_count;
    int32_t had_generation;

    pthread_mutex_t lock; /* Guards the rest. */
    pthread_cond_t quiet; /* Nothing is under way any more. */
    int32_t generation;   /* 0: it is in none. */
    bool must_join;       /* The coordinator has said so. */
    bool is_lost;         /* Others may have its partitions. */
    bool is_fenced;       /* Its instance runs elsewhere. */
    bool is_closing;
    bool is_beating; /* `beat` is under way. */
    bool is_committing;
    uint32_t telling_count; /* Commits whose `done` runs. */
    uint64_t stepped_ns;    /* When the program called last. */
    uint64_t heard_ns;      /* When the coordinator was sure last that it lives. */
    struct client_call beat;
    uint64_t beat_ns; /* When it was sent, */
    int32_t beat_generation;
    struct client_chore chore;
};

/** Return how @group says who asks, under the lock. */
struct wire_group_call group_who(const struct client_group *group);

/** Note what the coordinator said to a question of @generation, asked at @asked_ns. */
void group_judge(struct client_group *group,
                 enum wire_verdict verdict,
                 int32_t generation,
                 uint64_t asked_ns);

/** Ask the coordinator what @message says, for @timeout_ms at most (0: the client's). The caller
 * releases @call. */
MUST_CHECK enum pyr_err group_ask(struct client_group *group,
                                  struct client_call *call,
                                  struct wire_message *message,
                                  uint32_t timeout_ms,
                                  struct pyr_error *reterr);

/** Give back what @group has. */
void group_give_back(struct client_group *group, bool is_lost);

/** Fill in from where on the group reads its @count @shares. Errors as a call that ends. */
MUST_CHECK enum pyr_err group_offsets(struct client_group *group,
                                      struct client_share *shares,
                                      uint32_t count,
                                      struct pyr_error *reterr);

#endif /* CONSUMER_GROUP_INTERNAL_H */
