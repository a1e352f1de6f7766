/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fuzzer's KIP-848 group and share group: their members and their operator (workload_members.c,
 * workload_classic.c), and the share consumers (workload_share.c). They read what the transactional
 * producers write.
 */
#pragma once

#include "sim/cluster/member_client.h"
#include "sim/cluster_fuzz/workload_txn.h"

enum {
    FUZZ_CONSUMER_MEMBERS = 4,
    FUZZ_MEMBERS = FUZZ_CONSUMER_MEMBERS + 2, /* The last ones are in the share group. */
    FUZZ_SHARE_CONSUMERS = 4,
    FUZZ_COMMITS_MAX = 1 << 14,
};

struct fuzz_member {
    struct fuzz_groups *groups;
    struct member_client client;
    uint64_t next_ns;
    struct sim_member_request state; /* The next heartbeat. */
    uint32_t assigned;
    uint64_t lease_ns;      /* The coordinator cannot have removed the member before this time. */
    bool has_lost_response; /* Since the last successful heartbeat. */
    struct sim_member_request former; /* A commit for a partition that was revoked, or zero. */
    bool is_former_sent;              /* The pending request is that commit. */
    int64_t confirmed_offset;         /* Of its partition, when the pending OffsetFetch was sent. */

    /* For a classic member. */
    bool is_cooperative;
    bool has_leader;  /* As in the response to its last join. */
    uint64_t join_ns; /* When it sent that join. */
};

struct fuzz_share_consumer {
    struct fuzz_groups *groups;
    struct member_client client;
    uint64_t next_ns;
    uint32_t member; /* Each session has its own member id. */
    int32_t epoch;
    uint32_t partition;             /* The session was opened on its leader. */
    int32_t leader_epochs[SIM_DLQ]; /* When the pending request was sent; 0: unknown. */
    uint32_t held_count;
    struct sim_delivery held[SIM_DELIVERIES_MAX];
};

/* What the share consumers know about one offset. */
struct fuzz_share_offset {
    uint32_t holder; /* This and the next two: of the latest lock. */
    int32_t leader_epoch;
    uint64_t lock_ns;     /* The lock cannot have expired before this time. */
    uint64_t finished_ns; /* When an accept or a reject was first confirmed; 0: never. */
    bool may_be_accepted;
    int8_t outcome; /* The type that was confirmed while the lock held; otherwise SHARE_GAP. */
    bool has_dead_letter;
    bool may_have_failed; /* A dead letter may date from before the rewind. */
};

enum fuzz_groups_stage {
    GROUPS_CREATE,
    GROUPS_CONFIGURE,
    GROUPS_AWAIT_CONFIG,
    GROUPS_GROW,   /* From here on, the members and consumers run. */
    GROUPS_REWIND, /* In some runs, the share group stops, and is reset or deleted. */
    GROUPS_AWAIT_NO_LAG,
    GROUPS_READ_DLQ,
    GROUPS_DONE,
};

/* When each part of the groups last made progress, or could not be expected to. */
struct fuzz_progress {
    uint64_t consumer_members_ns;
    uint64_t share_members_ns;
    uint64_t queue_ns[SIM_DLQ];
    int64_t queue_starts[SIM_DLQ];
};

struct fuzz_groups {
    struct fuzz *fuzz;
    struct prng prng;
    uint32_t id_count; /* Member ids used so far. */
    enum fuzz_groups_stage stage;
    struct member_client admin;
    uint64_t admin_ns;
    bool is_final; /* The admin's request was sent after the last transaction had ended. */
    int64_t dlq_offset;
    struct fuzz_progress progress;
    struct sim_member_request rewind; /* Zero if this run has none. */
    /* In half of the runs, the consumers keep being rolled from one protocol to the other. */
    bool changes_protocol;
    bool wants_classic;
    uint64_t change_ns;
    /* Each commit has the next offset. One without a response may take effect at any time. */
    int64_t commit_count;
    int64_t confirmed_offsets[SIM_MEMBER_PARTITIONS];
    bool is_commit_unsure[FUZZ_COMMITS_MAX];
    struct fuzz_member members[FUZZ_MEMBERS];
    struct fuzz_share_consumer consumers[FUZZ_SHARE_CONSUMERS];
    struct fuzz_share_offset offsets[SIM_DLQ][MODEL_TXN_RECORDS_MAX];
};

static inline uint32_t groups_below(struct fuzz_groups *groups, uint32_t end)
{
    return (uint32_t)prng_below(&groups->prng, end);
}

/** Return true once in @tries, but never after the faults have ended. */
static inline bool groups_misbehave(struct fuzz_groups *groups, uint32_t tries)
{
    return !groups->fuzz->is_draining && groups_below(groups, tries) == 0;
}

/** Return a random time within the next @ms. */
static inline uint64_t groups_within(struct fuzz_groups *groups, uint32_t ms)
{
    return cluster_sim_now_ns(groups->fuzz->cluster) + groups_below(groups, ms) * NS_PER_MS;
}

/** Return whether @member is due to be restarted with the other protocol. */
static inline bool member_is_outdated(const struct fuzz_member *member)
{
    return member - member->groups->members < FUZZ_CONSUMER_MEMBERS &&
           member->state.is_classic != member->groups->wants_classic;
}

/** Replace @member with a new process. */
void member_workload_restart(struct fuzz_member *member);

/** Give @member a random subscription. */
void member_workload_subscribe(struct fuzz_member *member);

/** Check that no two members with a lease own the same partition (MBR-1, MBR-5). */
void member_workload_check_holders(struct fuzz_groups *groups);

/** Set the next request of the classic @member. */
void classic_workload_prepare(struct fuzz_member *member);

/** Handle the response to the request that classic_workload_prepare() has set. */
void classic_workload_on_done(struct fuzz_member *member);

/** Send the request of @consumer if it is due. */
void share_workload_step(struct fuzz_share_consumer *consumer);

/** Check the response that @ctx, a struct fuzz_share_consumer, has received. */
void share_workload_on_done(void *ctx);

/** Expect all records that the confirmed `rewind` covers to be delivered again (SHR-6). */
void share_workload_rewind(struct fuzz_groups *groups);

/** Record the dead letters in @response. */
void share_workload_take_dead_letters(struct fuzz_groups *groups,
                                      const struct sim_member_response *response);
