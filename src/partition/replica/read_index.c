/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Linearizable reads on a replica.
 *
 * A quorum read asks all voters for their log ends, retrying those that do not respond, and then
 * waits until the local commit offset reaches the resulting target (replication/quorum_read.h).
 * Each response is offered to every read in progress. A read restarts if the configuration changes.
 * The core can learn of a commit before the log has applied it (effects.c), so a read also waits
 * for the log.
 */
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* Return whether the log's commit offset has caught up with the core's. */
static bool log_is_level(const struct member *member)
{
    ASSERT(member->partition);

    return member->partition->offset_committed >= member->replica.committed;
}

bool member_barrier_holds(struct member *member, uint64_t since_ns)
{
    ASSERT(member->partition);
    ASSERT(since_ns > 0);

    member_ask(member);
    return member->failure.code == PYR_OK && log_is_level(member) &&
           replica_barrier_holds(&member->replica, since_ns);
}

/* Send the request to every voter that has not responded. */
static void read_ask(struct member *member, struct member_read *read)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->failure.code == PYR_OK);

    struct replica_message question = reads_question(&read->inner, replica);
    read->asked_ns = io_now_mono_ns(member->partition->shard->io);
    for (int32_t number = 0; number < replica->set.member_count; number++) {
        if (number != replica->number && reads_asks(&read->inner, replica, number)) {
            member_send(member, number, &question, (struct bytes){0});
        }
    }
}

enum pyr_err member_read_begin(struct member *member,
                               struct member_read *read,
                               struct pyr_error *reterr)
{
    ASSERT(member->partition);

    enum pyr_err err = member_health(member, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (!quorum_set_reads_allowed(&member->replica.set)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s': quorum reads are not supported because its read and write "
                       "quorums do not overlap",
                       member->partition->name);
    }
    *read = (struct member_read){.next = member->asking};
    member->asking = read;
    reads_begin(&read->inner, &member->replica, ++member->questions);
    read_ask(member, read);
    return PYR_OK;
}

enum reads_state member_read_step(struct member *member, struct member_read *read)
{
    /* The quorum sizes may have changed. */
    bool is_allowed = quorum_set_reads_allowed(&member->replica.set);
    if (member->failure.code != PYR_OK || member->is_stopping || !is_allowed) {
        return READS_ASKING; /* The read will never complete. */
    }
    enum reads_state state = reads_state(&read->inner, &member->replica);
    uint64_t now_ns = io_now_mono_ns(member->partition->shard->io);
    bool is_late = now_ns > read->asked_ns + member->replica.timeout_ns / 4;
    if (state == READS_AGAIN) {
        reads_begin(&read->inner, &member->replica, ++member->questions);
        read_ask(member, read);
        state = READS_ASKING;
    } else if (state == READS_ASKING && is_late) {
        read_ask(member, read);
    }
    return state == READS_DONE && !log_is_level(member) ? READS_WAITING : state;
}

void member_read_end(struct member *member, struct member_read *read)
{
    ASSERT(member->asking);

    struct member_read **link = &member->asking;
    while (*link != read) {
        ASSERT(*link);
        link = &(*link)->next;
    }
    *link = read->next;
}

void member_read_answer(struct member *member, const struct member_letter *letter)
{
    ASSERT(member->failure.code == PYR_OK);
    ASSERT(letter->message.kind < REPLICA_MESSAGE_KINDS);

    if (letter->message.kind != REPLICA_TAIL_ANSWER ||
        !log_id_equal(&letter->envelope.log, &member->partition->id)) {
        return;
    }
    for (struct member_read *read = member->asking; read; read = read->next) {
        reads_answer(&read->inner, &member->replica, &letter->envelope.from, &letter->message);
    }
}
