/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Simulated clients, which propose batches, track acknowledgements, and read.
 *
 * A proposal goes to the last known leader, or occasionally to a random node. After a rejection,
 * the client picks another node. Each value's bytes derive from a unique number, so a retried batch
 * is identical (idempotent_clients.c) and all other batches differ.
 */
#include "base/endian.h"
#include "record/builder.h"
#include "sim/replica/internal.h"

enum { VALUE_BYTES_MIN = 16, VALUE_ROOM = 4096, BURST_ONE_IN = 8, BURST_MAX = 6, MORE_WANTED = 2 };

/* Build the batch for @offer in @room, and return its size. */
static size_t batch_build(const struct world *world,
                          uint32_t index,
                          const struct world_offer *offer,
                          struct bytes_mut room)
{
    const struct world_send *send = &offer->send;
    uint8_t value[VALUE_ROOM];
    struct prng prng = prng_of(world->options->seed, send->number);
    struct builder builder;
    builder_init(&builder, room);
    for (uint64_t number = send->number; number < send->number + send->records; number++) {
        size_t range = world->options->value_bytes_max - VALUE_BYTES_MIN;
        size_t count = VALUE_BYTES_MIN + (size_t)prng_below(&prng, range + 1);
        put_le64(value, number);
        put_le64(value + 8, index);
        memset(value + 16, (int)(number & 0xff), count - 16);
        uint32_t keys = world->options->keys;
        uint8_t key = keys > 0 ? (uint8_t)prng_below(&prng, keys) : 0;
        struct record record = {.timestamp = (int64_t)number, .value = {value, count}};
        if (keys > 0) { /* Every eighth record is a tombstone. */
            record.key = (struct bytes){&key, 1};
            record.value = number % 8 == 7 ? (struct bytes){0} : record.value;
        }
        enum pyr_err err = builder_add(&builder, &record, NULL);
        ASSERT(err == PYR_OK);
    }
    struct batch_stamp stamp = BATCH_STAMP_NONE;
    if (offer->producer != NOBODY) {
        stamp.producer_id = offer->producer;
        stamp.producer_epoch = offer->epoch;
        stamp.base_sequence = send->sequence;
    }
    return builder_seal(&builder, &stamp).count;
}

/* Record that @replica accepted @offer with @answer. @built is the batch header, or NULL. */
static void note(struct world *world,
                 struct world_replica *replica,
                 const struct world_offer *offer,
                 const struct member_answer *answer,
                 const struct batch_header *built)
{
    ASSERT(replica->proposal_count < PROPOSALS_MAX);
    uint32_t slot = (replica->proposal_first + replica->proposal_count++) % PROPOSALS_MAX;
    struct world_proposal *proposal = &replica->proposals[slot];
    *proposal = (struct world_proposal){*offer, *answer, built ? built->crc : 0, false};
    producers_sent(world, &world->logs[replica->log], &proposal->offer);
    world_mix(world, (uint64_t)answer->verdict);
    if (!built || answer->verdict != MEMBER_APPENDED) {
        return;
    }
    struct batch_header header = *built;
    header.base_offset = answer->proposal.offset;
    header.epoch = answer->proposal.epoch;
    judge_written(world, replica->log, &header);
    if (batch_offset_end(&header) != answer->proposal.offset_end) {
        world_violate(world, "node %d log %u: a proposal got offsets %lld to %lld",
                      replica->node + 1, replica->log, (long long)answer->proposal.offset,
                      (long long)answer->proposal.offset_end);
    }
}

/* Append the @bytes in the reserved buffer, with or without validation. */
static enum pyr_err append(struct world_replica *replica,
                           const struct world_offer *offer,
                           size_t bytes,
                           struct member_answer *ret_answer,
                           struct pyr_error *error)
{
    if (offer->is_judged) {
        return member_append_if(replica->member, bytes, &offer->send.request, ret_answer, error);
    }
    struct member_proposal proposal = {0};
    enum pyr_err err = member_append(replica->member, bytes, 0, &proposal, error);
    *ret_answer = (struct member_answer){.verdict = MEMBER_APPENDED,
                                         .proposal = proposal,
                                         .rests_on = proposal};
    return err;
}

static enum pyr_err propose(struct world *world,
                            struct world_replica *replica,
                            const struct world_offer *offer)
{
    struct bytes_mut room;
    struct pyr_error error = {0};
    struct member_answer answer = {0};
    enum pyr_err err;
    if (offer->send.records == 0) {
        err = member_raise_token(replica->member, offer->send.request.token, &answer, &error);
        if (err == PYR_OK) {
            note(world, replica, offer, &answer, NULL);
        }
        return err;
    }
    size_t bytes_max =
        (size_t)world->options->records_max * (world->options->value_bytes_max + 64) +
        BATCH_HEADER_BYTES;
    err = member_reserve(replica->member, bytes_max, &room, &error);
    if (err != PYR_OK) {
        return err;
    }
    size_t bytes = batch_build(world, replica->log, offer, room);
    struct batch_header built;
    err = batch_header_read((struct bytes){room.data, bytes}, &built, &error);
    ASSERT(err == PYR_OK);
    err = append(replica, offer, bytes, &answer, &error);
    if (err != PYR_OK) {
        member_unreserve(replica->member);
        if (err == PYR_ERR_INVALID) {
            world_violate(world, "node %d: %s", replica->node + 1, error.message);
        }
        return err;
    }
    note(world, replica, offer, &answer, &built);
    return PYR_OK;
}

/* Delete the records before a random committed offset, if @replica is the leader. */
static void delete_before(struct world *world, struct world_replica *replica)
{
    int64_t committed = replica->partition->offset_committed;
    int64_t offset = (int64_t)prng_below(&world->client_prng, (uint64_t)committed + 1);
    struct member_proposal proposal;
    if (member_delete_before(replica->member, offset, &proposal, NULL) == PYR_OK &&
        proposal.offset_end > 0) {
        world_count(world, WORLD_COUNT_deletes);
    }
}

/* Return whether clients should start no new batches in this phase. */
static bool has_enough(const struct world *world, const struct world_log *log)
{
    return world->phase == PHASE_REST ||
           (world->phase != PHASE_TROUBLE && log->phase_acknowledged >= MORE_WANTED);
}

static bool can_hear(const struct world *world, int32_t number)
{
    const struct world_node *node = &world->nodes[number];
    return node->state == NODE_UP && node->paused_ns <= world->now_ns;
}

/* Send up to @proposals batches of producer @who to @replica, and return the error if it rejects
 * one. If too many are in flight, return PYR_OK and sometimes set *@is_slow. */
static enum pyr_err propose_some(struct world *world,
                                 struct world_log *log,
                                 struct world_replica *replica,
                                 int32_t who,
                                 uint64_t proposals,
                                 bool *is_slow)
{
    enum pyr_err err = PYR_ERR_IO;
    bool may_begin = !has_enough(world, log);
    struct world_offer offer;
    for (uint64_t more = 0; more < proposals; more++) {
        if (replica->proposal_count >= world->options->in_flight_max) {
            *is_slow = prng_below(&world->client_prng, 4) == 0;
            return PYR_OK;
        }
        if (!producers_next(world, log, who, may_begin, &offer)) {
            return PYR_OK;
        }
        err = propose(world, replica, &offer);
        world_mix(world, (uint64_t)err);
        if (err != PYR_OK) {
            world_count(world, err == PYR_ERR_BUSY ? WORLD_COUNT_busy : WORLD_COUNT_refused);
            return err;
        }
    }
    return err;
}

/* Send the batches of producer @who to node @number. If it rejects them, pick another node for next
 * time. */
static void try_node(struct world *world,
                     uint32_t index,
                     int32_t number,
                     int32_t who,
                     uint64_t proposals)
{
    struct world_log *log = &world->logs[index];
    struct world_node *node = &world->nodes[number];
    struct world_replica *replica = &node->replicas[index];
    enum pyr_err err = PYR_ERR_IO;
    bool is_heard = can_hear(world, number);
    bool may_begin = !has_enough(world, log);
    bool is_slow = false;
    if (is_heard) {
        node_clock_set(world, node);
        err = propose_some(world, log, replica, who, proposals, &is_slow);
    }
    if (is_heard && may_begin &&
        prng_below(&world->client_prng, THOUSAND) < world->options->deletes) {
        delete_before(world, replica);
    }
    bool is_taken = err == PYR_OK || err == PYR_ERR_BUSY;
    log->guess = is_taken && !is_slow
                     ? number
                     : (int32_t)prng_below(&world->client_prng, (uint64_t)world->options->nodes);
    if (is_heard && !world->is_over) {
        node_turn(world, node);
    }
}

static void read_somewhere(struct world *world, uint32_t index)
{
    int32_t number = (int32_t)prng_below(&world->client_prng, (uint64_t)world->options->nodes);
    if (can_hear(world, number)) {
        node_clock_set(world, &world->nodes[number]);
        judge_read(world, &world->nodes[number].replicas[index]);
        if (!world->is_over) {
            reads_begin_at(world, number, index);
            node_turn(world, &world->nodes[number]);
        }
    }
    for (int32_t other = 0; other < world->options->nodes && !world->is_over; other++) {
        if (can_hear(world, other)) {
            node_clock_set(world, &world->nodes[other]);
            judge_lease_read(world, &world->nodes[other].replicas[index]);
        }
    }
}

void clients_happen(struct world *world)
{
    const struct world_options *options = world->options;
    struct prng *prng = &world->client_prng;
    uint64_t think_ns = world_around(prng, options->think_ns / options->logs);
    world->next_ns[ACTOR_CLIENTS] = world->now_ns + 1 + think_ns;
    uint32_t index = (uint32_t)prng_below(prng, options->logs);
    struct world_log *log = &world->logs[index];
    bool is_over = has_enough(world, log) && producers_are_done(world, log);
    if (is_over || world->now_ns < world->lull_ns) {
        return;
    }
    bool is_stray =
        world->phase == PHASE_TROUBLE && prng_below(prng, THOUSAND) < options->misrouted;
    bool reads = prng_below(prng, THOUSAND) < options->reads;
    int32_t number = is_stray ? (int32_t)prng_below(prng, (uint64_t)options->nodes) : log->guess;
    uint64_t burst = prng_below(prng, BURST_ONE_IN) == 0 ? 1 + prng_below(prng, BURST_MAX) : 1;
    bool is_plain = options->producers == 0 || prng_below(prng, THOUSAND) < options->plain;
    is_plain = is_plain && !has_enough(world, log);
    int32_t who = is_plain ? NOBODY : (int32_t)prng_below(prng, options->producers);
    try_node(world, index, number, who, burst);
    if (reads && !world->is_over) {
        read_somewhere(world, index);
    }
}

/* Remove the oldest proposal at @replica, which has completed. */
static void take(struct world *world, struct world_replica *replica, bool is_told)
{
    const struct world_proposal *oldest = &replica->proposals[replica->proposal_first];
    producers_told(world, replica, oldest, is_told);
    replica->proposal_first = (replica->proposal_first + 1) % PROPOSALS_MAX;
    replica->proposal_count--;
}

/* Handle an early acknowledgement of the oldest proposal, which is allowed only with relaxed
 * acknowledgement or unclean election. The producer still waits for the commit. */
static void early_note(struct world *world, struct world_replica *replica)
{
    struct world_proposal *oldest = &replica->proposals[replica->proposal_first];
    if (!world->config.rules.unclean_election && world->options->sync_ns == 0) {
        world_violate(world,
                      "node %d log %u: acknowledged %lld, which an election could still lose",
                      replica->node + 1, replica->log, (long long)oldest->answer.rests_on.offset);
        return;
    }
    world->result->counts[WORLD_COUNT_early_acks] += !oldest->is_early;
    oldest->is_early = true;
}

void clients_look(struct world *world, struct world_replica *replica)
{
    while (replica->proposal_count > 0 && !world->is_over) {
        const struct world_proposal *oldest = &replica->proposals[replica->proposal_first];
        enum member_fate fate = member_answer_fate(replica->member, &oldest->answer);
        if (fate == MEMBER_FATE_ACKNOWLEDGED) {
            early_note(world, replica);
            return;
        }
        if (fate == MEMBER_FATE_OPEN) {
            return;
        }
        if (fate == MEMBER_FATE_LOST) {
            world_count(world, WORLD_COUNT_lost);
            world->result->counts[WORLD_COUNT_early_acks_lost] += oldest->is_early;
        }
        take(world, replica, fate == MEMBER_FATE_COMMITTED);
    }
}

void clients_forget(struct world *world, struct world_replica *replica)
{
    world->result->counts[WORLD_COUNT_unknown] += replica->proposal_count;
    while (replica->proposal_count > 0) {
        take(world, replica, false);
    }
}
