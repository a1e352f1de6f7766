/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a group is stuck in a partition.
 *
 * A stall is the time for which a committed offset has stood still, although a record was waiting
 * and the group had members. So an idle topic causes none, and neither does a batch job between
 * its runs. A consumer that crashes and restarts adds to the same stall each time. It may be a
 * member only for moments, so a short absence counts too, once a member is back.
 *
 * The group is stuck once the stall exceeds a limit, which depends on the timeouts of a member that
 * subscribes to the topic. It then stays stuck without members too, because the coordinator removes
 * a member that stops polling, and an operator stops the others before a reset.
 *
 * Finding that member takes a search, so the caller does it only when stall_observe asks.
 *
 * Threads: pure functions. Reads no clock.
 */
#pragma once

#include <stdint.h>

/* Starts zeroed. */
struct stall {
    int64_t offset;
    uint64_t observed_ns; /* The time of the last observation; 0 if no record was waiting then. */
    uint64_t members_seen_ns; /* The time of the last observation with members; 0 if none. */
    uint64_t duration_ns;
    uint64_t review_ns; /* The duration at which stall_review must be called next. */
    bool is_stuck;
};

struct stall_observation {
    int64_t offset;  /* The committed offset. */
    bool has_record; /* A consumer at that offset would get a record. */
    bool has_members;
    uint64_t now_ns;
};

/* The timeouts of a member that subscribes to the topic. */
struct subscriber {
    bool exists;
    uint32_t session_ms;
    uint32_t rebalance_ms; /* Kafka's consumers send their max.poll.interval.ms. */
};

/** Update @stall with @observation. Return true if the caller must now call stall_review. */
bool stall_observe(struct stall *stall, const struct stall_observation *observation);

/** Decide whether @stall is long enough for @subscriber to be stuck. */
void stall_review(struct stall *stall, struct subscriber subscriber);
