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

enum {
    VALUE_BYTES_MIN = 16,
    VALUE_CAPACITY = 4096,
    BURST_ONE_IN = 8,
    BURST_MAX = 6,
    CLIENT_MORE_WANTED = 2
};

/* Build the batch for @offer in @buffer, and return its size. */
static size_t batch_build(const struct world *world,
                          uint32_t index,
                          const struct world_offer *offer,
                          struct bytes_mut buffer)
{
    const struct world_send *send = &offer->send;
    uint8_t value[VALUE_CAPACITY];
    struct prng prng = prng_of(world->options->seed, send->number);
    struct builder builder;
    builder_init(&builder, buffer);
    for (uint64_t number = send->number; number < send->number + send->records; number++) {
        size_t range = world->options->value_bytes_max - VALUE_BYTES_MIN;
        size_t count = VALUE_BYTES_MIN + (size_t)prng_below(&prng, range + 1);
        put_le64(value, number);
        put_le64(value + 8, index);
        memset(value + 16, (int)(number & 0xff), count - 16);
        uint32_t keys = world->options->keys;
        /* Most keys are seldom written, so that their records outlive several compactions. */
        uint32_t choice = prng_below(&prng, 16) == 0 ? keys : 1 + keys / 16;
        uint8_t key = keys > 0 ? (uint8_t)prng_below(&prng, choice) : 0;
        struct record record = {.timestamp = (int64_t)number, .value = {value, count}};
        if (keys > 0) { /* Every fourth record is a tombstone. */
            record.key = (struct bytes){&key, 1};
            record.value = number % 4 == 3 ? (struct bytes){0} : record.value;
        }
        enum pyr_err err = builder_add(&builder, &record, nullptr);
        ASSERT(err == PYR_OK);
    }
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    if (offer->producer != NO_NODE) {
        stamp.producer_id = offer->producer;
        stamp.producer_epoch = offer->epoch;
        stamp.base_sequence = send->sequence;
    }
    return builder_seal(&builder, &stamp).count;
}

/* Record that @replica accepted @offer with @response. @built is the batch header, or NULL. */
static void record_proposal(struct world *world,
                            struct world_replica *replica,
                            const struct world_offer *offer,
                            const struct replica_response *response,
                            const struct batch_header *built)
{
    ASSERT(replica->proposal_count < PROPOSALS_MAX);
    uint32_t slot = (replica->proposal_first + replica->proposal_count++) % PROPOSALS_MAX;
    struct world_proposal *proposal = &replica->proposals[slot];
    *proposal = (struct world_proposal){*offer, *response, built ? built->crc : 0, false};
    producers_sent(world, &world->logs[replica->log], &proposal->offer);
    world_mix(world, (uint64_t)response->result);
    if (!built || response->result != REPLICA_APPENDED) {
        return;
    }
    struct batch_header header = *built;
    header.base_offset = response->proposal.offset;
    header.epoch = response->proposal.epoch;
    checker_on_write(world, replica->log, &header);
    if (batch_offset_end(&header) != response->proposal.offset_end) {
        world_violate(world, "node %d log %u: a proposal got offsets %lld to %lld",
                      replica->node + 1, replica->log, (long long)response->proposal.offset,
                      (long long)response->proposal.offset_end);
    }
}

/* Append the @batch in the reserved buffer, with or without validation. */
static enum pyr_err append(struct world_replica *replica,
                           const struct world_offer *offer,
                           struct bytes batch,
                           struct replica_response *ret_response,
                           struct pyr_error *error)
{
    if (offer->is_validated) {
        return replica_append_if(replica->replica, batch, &offer->send.request, ret_response,
                                 error);
    }
    struct replica_proposal proposal = {0};
    enum pyr_err err = replica_append(replica->replica, batch.count, 0, &proposal, error);
    *ret_response = (struct replica_response){.result = REPLICA_APPENDED,
                                              .proposal = proposal,
                                              .depends_on = proposal};
    return err;
}

static enum pyr_err propose(struct world *world,
                            struct world_replica *replica,
                            const struct world_offer *offer)
{
    struct bytes_mut buffer;
    struct pyr_error error = {0};
    struct replica_response response = {0};
    enum pyr_err err;
    if (offer->send.records == 0) {
        err = replica_raise_token(replica->replica, offer->send.request.token, &response, &error);
        if (err == PYR_OK) {
            record_proposal(world, replica, offer, &response, nullptr);
        }
        return err;
    }
    size_t bytes_max =
        (size_t)world->options->records_max * (world->options->value_bytes_max + 64) +
        BATCH_HEADER_BYTES;
    err = replica_reserve(replica->replica, bytes_max, &buffer, &error);
    if (err != PYR_OK) {
        return err;
    }
    size_t bytes = batch_build(world, replica->log, offer, buffer);
    struct batch_header built;
    err = batch_header_read((struct bytes){buffer.data, bytes}, &built, &error);
    ASSERT(err == PYR_OK);
    err = append(replica, offer, (struct bytes){buffer.data, bytes}, &response, &error);
    if (err != PYR_OK) {
        replica_unreserve(replica->replica);
        if (err == PYR_ERR_INVALID) {
            world_violate(world, "node %d: %s", replica->node + 1, error.message);
        }
        return err;
    }
    record_proposal(world, replica, offer, &response, &built);
    return PYR_OK;
}

/* Delete the records before a random committed offset, if @replica is the leader. */
static void delete_before(struct world *world, struct world_replica *replica)
{
    int64_t committed = replica->partition->offset_committed;
    int64_t offset = (int64_t)prng_below(&world->client_prng, (uint64_t)committed + 1);
    struct replica_proposal proposal;
    if (replica_delete_before(replica->replica, offset, &proposal, nullptr) == PYR_OK &&
        proposal.offset_end > 0) {
        world_count(world, WORLD_COUNT_deletes);
    }
}

/* Return whether clients should start no new batches in this phase. */
static bool has_enough(const struct world *world, const struct world_log *log)
{
    return world->phase == PHASE_IDLE ||
           (world->phase != PHASE_FAULTS && log->phase_acknowledged >= CLIENT_MORE_WANTED);
}

static bool is_responsive(const struct world *world, int32_t number)
{
    const struct world_node *node = &world->nodes[number];
    return node->state == NODE_UP && node->paused_ns <= world->now_ns;
}

/* Send up to @proposals batches of producer @producer_index to @replica, and return the error if it
 * rejects one. If too many are in flight, return PYR_OK and sometimes set *@is_slow. */
static enum pyr_err propose_some(struct world *world,
                                 struct world_log *log,
                                 struct world_replica *replica,
                                 int32_t producer_index,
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
        if (!producers_next(world, log, producer_index, may_begin, &offer)) {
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

/* Send the batches of producer @producer_index to node @number. If it rejects them, pick another
 * node for next time. */
static void try_node(struct world *world,
                     uint32_t index,
                     int32_t number,
                     int32_t producer_index,
                     uint64_t proposals)
{
    struct world_log *log = &world->logs[index];
    struct world_node *node = &world->nodes[number];
    struct world_replica *replica = &node->replicas[index];
    enum pyr_err err = PYR_ERR_IO;
    bool is_reachable = is_responsive(world, number);
    bool may_begin = !has_enough(world, log);
    bool is_slow = false;
    if (is_reachable) {
        node_clock_set(world, node);
        err = propose_some(world, log, replica, producer_index, proposals, &is_slow);
    }
    if (is_reachable && may_begin &&
        prng_below(&world->client_prng, THOUSAND) < world->options->deletes) {
        delete_before(world, replica);
    }
    bool is_taken = err == PYR_OK || err == PYR_ERR_BUSY;
    log->guess = is_taken && !is_slow
                     ? number
                     : (int32_t)prng_below(&world->client_prng, (uint64_t)world->options->nodes);
    if (is_reachable && !world->is_over) {
        node_tick(world, node);
    }
}

static void read_somewhere(struct world *world, uint32_t index)
{
    int32_t number = (int32_t)prng_below(&world->client_prng, (uint64_t)world->options->nodes);
    if (is_responsive(world, number)) {
        node_clock_set(world, &world->nodes[number]);
        checker_read(world, &world->nodes[number].replicas[index]);
        if (!world->is_over) {
            reads_begin_at(world, number, index);
            node_tick(world, &world->nodes[number]);
        }
    }
    for (int32_t other = 0; other < world->options->nodes && !world->is_over; other++) {
        if (is_responsive(world, other)) {
            node_clock_set(world, &world->nodes[other]);
            checker_lease_read(world, &world->nodes[other].replicas[index]);
        }
    }
}

void clients_run_event(struct world *world)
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
    bool is_stray = world->phase == PHASE_FAULTS && prng_below(prng, THOUSAND) < options->misrouted;
    bool reads = prng_below(prng, THOUSAND) < options->reads;
    int32_t number = is_stray ? (int32_t)prng_below(prng, (uint64_t)options->nodes) : log->guess;
    uint64_t burst = prng_below(prng, BURST_ONE_IN) == 0 ? 1 + prng_below(prng, BURST_MAX) : 1;
    bool is_plain = options->producers == 0 || prng_below(prng, THOUSAND) < options->plain;
    is_plain = is_plain && !has_enough(world, log);
    int32_t producer_index = is_plain ? NO_NODE : (int32_t)prng_below(prng, options->producers);
    try_node(world, index, number, producer_index, burst);
    if (reads && !world->is_over) {
        read_somewhere(world, index);
    }
}

/* Remove the oldest proposal at @replica, which has completed. */
static void complete_oldest(struct world *world, struct world_replica *replica, bool is_known)
{
    const struct world_proposal *oldest = &replica->proposals[replica->proposal_first];
    producers_completed(world, replica, oldest, is_known);
    replica->proposal_first = (replica->proposal_first + 1) % PROPOSALS_MAX;
    replica->proposal_count--;
}

/* Handle an early acknowledgement of the oldest proposal, which is allowed only with relaxed
 * acknowledgement or unclean election. The producer still waits for the commit. */
static void record_early_ack(struct world *world, struct world_replica *replica)
{
    struct world_proposal *oldest = &replica->proposals[replica->proposal_first];
    if (!world->config.rules.unclean_election && world->options->sync_ns == 0) {
        world_violate(
            world, "node %d log %u: acknowledged %lld, which an election could still lose",
            replica->node + 1, replica->log, (long long)oldest->response.depends_on.offset);
        return;
    }
    world->result->counts[WORLD_COUNT_early_acks] += !oldest->is_early;
    oldest->is_early = true;
}

void clients_poll(struct world *world, struct world_replica *replica)
{
    while (replica->proposal_count > 0 && !world->is_over) {
        const struct world_proposal *oldest = &replica->proposals[replica->proposal_first];
        enum replica_commit_status fate =
            replica_response_status(replica->replica, &oldest->response);
        if (fate == COMMIT_STATUS_ACKNOWLEDGED) {
            record_early_ack(world, replica);
            return;
        }
        if (fate == COMMIT_STATUS_PENDING) {
            return;
        }
        if (fate == COMMIT_STATUS_LOST) {
            world_count(world, WORLD_COUNT_lost);
            world->result->counts[WORLD_COUNT_early_acks_lost] += oldest->is_early;
        }
        complete_oldest(world, replica, fate == COMMIT_STATUS_COMMITTED);
    }
}

void clients_forget(struct world *world, struct world_replica *replica)
{
    world->result->counts[WORLD_COUNT_unknown] += replica->proposal_count;
    while (replica->proposal_count > 0) {
        complete_oldest(world, replica, false);
    }
}
