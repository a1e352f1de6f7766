/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates peer messages and routes them to repair (repair.c), quorum reads (read_index.c) and the
 * consensus state machine.
 */
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* Check that the batches of @letter match its message (MEM-3). */
static enum pyr_err letter_check(const struct member *member,
                                 const struct member_letter *letter,
                                 struct pyr_error *reterr)
{
    const struct replica_batches *said = &letter->message.as.batches;
    ASSERT(member->partition);
    if (letter->message.kind == REPLICA_MEND_ANSWER) {
        return PYR_OK; /* Verified later against the segment's digests. */
    }
    if (letter->message.kind == REPLICA_HEAD) {
        return head_check(member, letter, reterr);
    }
    bool has_batches =
        letter->message.kind == REPLICA_APPEND && said->offset_end > said->before.end;
    if (!has_batches) {
        return letter->batches.count == 0
                   ? PYR_OK
                   : err_set(reterr, PYR_ERR_INVALID,
                             "log '%s': unexpected batches in a peer message",
                             member->partition->name);
    }
    ASSERT(said->offset_end > said->before.end);
    return partition_follow_check(member->partition, letter->batches,
                                  &(struct partition_stretch){.epoch = said->epoch,
                                                              .offset = said->before.end,
                                                              .offset_end = said->offset_end},
                                  reterr);
}

/* Record the catch-up target if @message shows that this follower is behind. */
static void behind_note(struct partition *partition, const struct replica_message *message)
{
    const struct replica_batches *said = &message->as.batches;
    ASSERT(partition->is_replicated);
    ASSERT(message->kind < REPLICA_MESSAGE_KINDS);

    if (message->kind == REPLICA_APPEND && said->offset_end > said->before.end) {
        partition->offset_awaited = said->committed > said->offset_end ? said->committed : 0;
    }
}

enum pyr_err member_receive(struct member *member,
                            const struct member_letter *letter,
                            struct pyr_error *reterr)
{
    ASSERT(member->partition);
    ASSERT(letter->batches.data || letter->batches.count == 0);

    if (letter->message.kind >= REPLICA_MESSAGE_KINDS) {
        member->counts.letters_bad++;
        return err_set(reterr, PYR_ERR_INVALID, "log '%s': a message of unknown kind %d",
                       member->partition->name, (int)letter->message.kind);
    }
    bool is_ballot =
        letter->message.kind == REPLICA_PREVOTE || letter->message.kind == REPLICA_VOTE;
    if (is_ballot) {
        member_ask(member); /* MEM-5 */
    }
    enum pyr_err err = member_health(member, reterr);
    if (err == PYR_OK && letter->message.epoch > member->replica.promise) {
        effects_shorten(member); /* A newer epoch has appeared. */
    }
    if (err == PYR_OK && (member_waits(member) || member->is_stopping)) {
        member->counts.letters_busy++;
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s' is waiting for cache or WAL space",
                      member->partition->name);
    }
    if (err != PYR_OK || letter->message.kind == REPLICA_MESSAGE_NONE) {
        return err;
    }
    err = letter_check(member, letter, reterr);
    if (err != PYR_OK) {
        member->counts.letters_bad++;
        return err;
    }
    bool is_our_log = log_id_equal(&letter->envelope.log, &member->partition->id);
    if (is_our_log && letter->message.kind == REPLICA_MEND) {
        mend_question(member, letter);
    } else if (is_our_log && letter->message.kind == REPLICA_MEND_ANSWER) {
        mend_answer(member, letter);
    }
    if (member->is_blind) {
        bool leads = is_our_log && letter->message.kind == REPLICA_APPEND;
        member->caller = leads ? letter->envelope.from : member->caller;
        member_note(member);
        return PYR_OK; /* The sender will retry. */
    }
    /* These payloads add no configuration batches to the log. */
    bool has_own =
        letter->message.kind == REPLICA_HEAD || letter->message.kind == REPLICA_MEND_ANSWER;
    err = has_own ? PYR_OK : config_admit(member, letter->batches, reterr);
    if (err != PYR_OK) {
        member->counts.letters_busy++;
        return err;
    }
    behind_note(member->partition, &letter->message);
    member_read_answer(member, letter);
    member_tell(member,
                (struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                       .from = &letter->envelope,
                                       .message = &letter->message},
                letter->batches);
    member_heed(member);
    return PYR_OK;
}
