/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test fixture: the consensus core of one of the voters A, B and C. The test plays the other two.
 */
#pragma once

#include <string.h>

#include "base/macros.h"
#include "replication/consensus.h"

#define TIMEOUT_NS UINT64_C(1000)

struct voter_case {
    struct quorum_config config;
    struct epoch_row rows[8];
    struct replica_effect effects[CONSENSUS_EFFECTS_MAX];
    struct consensus_progress progress[5];
    struct consensus consensus;
    uint64_t now_ns;
};

/** Reset @voter, and return the arguments for consensus_init, which the caller may change. They
 * describe voter @self (0 for A), which has promised @epoch and has @records records of it. */
static inline struct consensus_start voter_case_prepare(struct voter_case *voter,
                                                        int32_t self,
                                                        int32_t epoch,
                                                        int64_t records)
{
    memset(voter, 0, sizeof *voter);
    voter->now_ns = TIMEOUT_NS;
    voter->config.rules =
        (struct quorum_rules){.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    for (int32_t index = 0; index < 3; index++) {
        voter->config.voters[index] =
            (struct replica_id){.node = {index + 1}, .storage = {{(uint8_t)(index + 1)}}};
    }
    struct consensus_start start = {
        .self.from = voter->config.voters[self],
        .promised_epoch = epoch,
        .epochs = {.rows = voter->rows, .count_max = COUNT_OF(voter->rows)},
        .config = &voter->config,
        .timeout_ns = TIMEOUT_NS,
        .seed = 1,
        .now_ns = TIMEOUT_NS,
        .effects = voter->effects,
        .progress = voter->progress,
        .progress_max = 3};
    epochs_append(&start.epochs, epoch, records);
    return start;
}

/** Deliver @message with the envelope @from to @consensus at the time @now_ns. */
static inline void voter_case_deliver(struct consensus *consensus,
                                      uint64_t now_ns,
                                      const struct consensus_envelope *from,
                                      const struct consensus_message *message)
{
    consensus_step(consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_MESSAGE,
                                                        .now_ns = now_ns,
                                                        .from = from,
                                                        .message = message});
}
