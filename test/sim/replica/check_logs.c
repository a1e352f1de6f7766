/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The log invariants, checked after every step of a node:
 *
 *   - All replicas commit the same batch at an offset, and committed batches have no gaps. In
 *     compacted segments, they are compared by key instead (check_kv.c).
 *   - No two different batches are written at the same offset in the same epoch.
 *   - A batch that a leader commits or acknowledges is durable on W nodes.
 *   - No replica is asked to truncate committed records.
 *   - A linearizable read sees everything that was acknowledged.
 *   - A conditional batch is appended if and only if its condition holds.
 *
 * See also check_durability.c (crashes), check_state.c (producers) and check_kv.c (keys).
 *
 * The history of a log is the list of its committed batches, each recorded when the first replica
 * commits it. A batch is identified by its epoch, offset and checksum; the checksum covers
 * everything else.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "partition/state/state.h"
#include "record/batch.h"
#include "sim/replica/check_kv.h"

enum { BATCHES_FIRST = 4096, EPOCH_STARTS_FIRST = 64 };

/* -- Batches -- */

static struct world_batch batch_of(const struct batch_header *header)
{
    return (struct world_batch){.offset = header->base_offset,
                                .offset_end = batch_offset_end(header),
                                .epoch = header->epoch,
                                .crc = header->crc,
                                .is_internal = batch_is_control(header)};
}

static bool is_same(const struct world_batch *left, const struct world_batch *right)
{
    return left->offset == right->offset && left->offset_end == right->offset_end &&
           left->epoch == right->epoch && left->crc == right->crc;
}

static void *grown(void *memory, size_t capacity, size_t bytes)
{
    void *more = realloc(memory, capacity * bytes);
    ASSERT(more);
    return more;
}

static void *zeroed(size_t count, size_t bytes)
{
    void *memory = calloc(count, bytes);
    ASSERT(memory);
    return memory;
}

static size_t written_slot(const struct world_log *log, const struct world_batch *batch)
{
    uint64_t key = ((uint64_t)batch->epoch << 32 ^ (uint64_t)batch->offset);
    size_t slot = (size_t)(key * UINT64_C(0x9e3779b97f4a7c15) >> 20) & (log->written_capacity - 1);
    while (log->written[slot].offset_end > 0 && (log->written[slot].epoch != batch->epoch ||
                                                 log->written[slot].offset != batch->offset)) {
        slot = (slot + 1) & (log->written_capacity - 1);
    }
    return slot;
}

static void written_grow(struct world_log *log)
{
    struct world_batch *before = log->written;
    size_t capacity = log->written_capacity;
    log->written_capacity = capacity * 2;
    log->written = zeroed(log->written_capacity, sizeof *log->written);
    for (size_t slot = 0; slot < capacity; slot++) {
        if (before[slot].offset_end > 0) {
            log->written[written_slot(log, &before[slot])] = before[slot];
        }
    }
    free(before);
}

void checker_on_write(struct world *world, uint32_t index, const struct batch_header *header)
{
    struct world_log *log = &world->logs[index];
    struct world_batch batch = batch_of(header);
    struct world_batch *known = &log->written[written_slot(log, &batch)];
    if (known->offset_end > 0) {
        if (!is_same(known, &batch)) {
            world_violate(world, "log %u: two different batches of epoch %d at offset %" PRId64,
                          index, batch.epoch, batch.offset);
        }
        return;
    }
    *known = batch;
    log->written_count++;
    if (log->written_count * 2 > log->written_capacity) {
        written_grow(log);
    }
}

/* -- The history -- */

static void history_add(struct world_log *log, const struct world_batch *batch)
{
    if (log->committed_count == log->committed_capacity) {
        log->committed_capacity *= 2;
        log->committed = grown(log->committed, log->committed_capacity, sizeof *log->committed);
        log->ends = grown(log->ends, log->committed_capacity, sizeof *log->ends);
    }
    while ((size_t)batch->offset_end > log->places_capacity) {
        log->places_capacity *= 2;
        log->places = grown(log->places, log->places_capacity, sizeof *log->places);
    }
    for (int64_t offset = batch->offset; offset < batch->offset_end; offset++) {
        log->places[offset] = (uint32_t)log->committed_count;
    }
    log->committed[log->committed_count] = *batch;
    log->committed[log->committed_count++].record_offset = log->record_end;
    log->record_end += batch->is_internal ? 0 : batch->offset_end - batch->offset;
    log->committed_end = batch->offset_end;
}

/* Return the committed batch that holds @offset, or NULL. */
static struct world_batch *history_find(struct world_log *log, int64_t offset)
{
    return offset < log->committed_end ? &log->committed[log->places[offset]] : nullptr;
}

/* Return the committed batch that holds @offset, which must exist. */
static const struct world_batch *history_at(const struct world_log *log, int64_t offset)
{
    ASSERT(offset >= 0 && offset < log->committed_end);
    return &log->committed[log->places[offset]];
}

/* The state of a scan of one replica. */
struct scan {
    struct world *world;
    struct world_replica *replica;
    int64_t offset_next;
    bool is_committed;             /* Add committed batches to the history. */
    bool is_verified;              /* Verify checksums. */
    struct partition_state *state; /* If not NULL, rebuild the state here. */
    struct key_scan keys;
};

/* Check that the replica may lack the batches from the scan's offset up to @offset_end. A run
 * without keys compacts nothing, but its reassembled and copied segments have that format. */
static void check_missing(struct scan *scan, int64_t offset_end)
{
    struct world_replica *replica = scan->replica;
    struct world_log *log = &scan->world->logs[replica->log];

    if (scan->world->tables) {
        keys_check_missing(scan->world, replica, &scan->keys, scan->offset_next, offset_end);
        return;
    }
    for (int64_t offset = scan->offset_next; offset < offset_end; offset++) {
        const struct world_batch *known = history_find(log, offset);
        if (known && !known->is_internal) {
            world_violate(scan->world, "node %d log %u: lacks the record at %" PRId64,
                          replica->node + 1, replica->log, offset);
            return;
        }
    }
}

/* Check a batch from a compacted segment, and the records that are missing before it. */
static bool visit_compacted(struct scan *scan, const struct batch_header *header, struct bytes data)
{
    struct world_replica *replica = scan->replica;
    if (batch_is_control(header) && header->record_count == 0) {
        return true; /* A placeholder for internal entries; check_offsets.c checks their number. */
    }
    const struct world_batch *known =
        history_find(&scan->world->logs[replica->log], header->base_offset);
    bool marks_segment_end = known && header->record_count == 0 && known->epoch == header->epoch &&
                             known->offset_end == batch_offset_end(header) &&
                             known->offset_end == header->base_offset + 1;
    if (marks_segment_end) {
        return true;
    }
    bool is_original = batch_is_control(header) || !scan->world->tables;
    if (!known || known->offset != header->base_offset || known->offset < scan->offset_next ||
        known->offset_end != batch_offset_end(header) || known->epoch != header->epoch ||
        (is_original && known->crc != header->crc)) {
        world_violate(scan->world,
                      "node %d log %u: the compacted batch at %" PRId64
                      " was never committed there",
                      replica->node + 1, replica->log, header->base_offset);
        return false;
    }
    if (scan->world->tables) {
        keys_check_batch(scan->world, replica, &scan->keys, scan->offset_next, header, data);
    } else {
        check_missing(scan, header->base_offset);
    }
    scan->offset_next = known->offset_end;
    return !scan->world->is_over;
}

/* Check the records that compaction has removed between the last batch and @offset. */
static void scan_skip_to(struct scan *scan, int64_t offset)
{
    int64_t cleaned_end = segment_log_cleaned_end(scan->replica->partition->segments);
    offset = offset < cleaned_end ? offset : cleaned_end;
    if (scan->offset_next < offset) {
        check_missing(scan, offset);
        scan->offset_next = offset;
    }
}

static bool visit_logged_batch(void *ctx, const struct batch_header *header, struct bytes data)
{
    struct scan *scan = ctx;
    struct world *world = scan->world;
    struct world_replica *replica = scan->replica;
    struct world_log *log = &world->logs[replica->log];
    struct world_batch batch = batch_of(header);
    struct pyr_error error = {0};
    if (batch.offset < segment_log_cleaned_end(replica->partition->segments)) {
        return visit_compacted(scan, header, data);
    }
    scan_skip_to(scan, batch.offset);
    const struct world_batch *known = history_find(log, batch.offset);
    if (!known || !is_same(known, &batch)) { /* Batches in the history are already recorded. */
        checker_on_write(world, replica->log, header);
    }
    if (batch.offset != scan->offset_next) {
        world_violate(world,
                      "node %d log %u: found a batch at %" PRId64 " where %" PRId64 " was expected",
                      replica->node + 1, replica->log, batch.offset, scan->offset_next);
        return false;
    }
    /* Segment reads have already verified the checksum. */
    int64_t cached_first = cache_first(&replica->partition->cached);
    bool is_cached = cached_first >= 0 && batch.offset >= cached_first;
    if (scan->is_verified && is_cached && batch_verify(data, header, &error) != PYR_OK) {
        world_violate(world, "node %d log %u: %s", replica->node + 1, replica->log, error.message);
        return false;
    }
    scan->offset_next = batch.offset_end;
    if (scan->state) {
        partition_state_append(scan->state, data, header);
    }
    if (batch.offset >= replica->partition->offset_committed || !scan->is_committed) {
        return true;
    }
    if (known && !is_same(known, &batch)) {
        world_violate(
            world,
            "node %d log %u: at %" PRId64
            " it committed a batch of epoch %d, but other replicas committed one of epoch %d",
            replica->node + 1, replica->log, batch.offset, batch.epoch, known->epoch);
        return false;
    }
    if (!known) {
        batch.committed_epoch = replica_consensus(replica->replica)->promised_epoch;
        history_add(log, &batch);
        members_on_commit(world, replica->log, header, data);
        state_model_apply(world, replica->log, header, data);
        tables_apply(world, replica->log, header, data);
    }
    return true;
}

/* Check the batches from @offset up to @offset_end. Returns false if the scan ended early. */
static bool scan_run(struct scan *scan, int64_t offset, int64_t offset_end)
{
    bool is_good =
        read_walk(scan->world, scan->replica, offset, offset_end, visit_logged_batch, scan);
    if (is_good) {
        scan_skip_to(scan, offset_end);
    }
    return is_good;
}

/* -- Committed batches -- */

/* Add the newly committed batches of @replica to the history, or compare them with it. */
static void check_committed(struct world *world, struct world_replica *replica)
{
    struct world_log *log = &world->logs[replica->log];
    int64_t end = replica->partition->offset_committed;
    struct scan scan = {.world = world,
                        .replica = replica,
                        .offset_next = replica->committed,
                        .is_committed = true};
    bool is_good = scan_run(&scan, replica->committed, end);
    if (is_good && scan.offset_next != end) {
        world_violate(world, "node %d log %u: committed to %" PRId64 ", batches end at %" PRId64,
                      replica->node + 1, replica->log, end, scan.offset_next);
    }
    replica->committed = end;
    const struct consensus *core = replica_consensus(replica->replica);
    if (!is_good || core->role != CONSENSUS_LEADER) {
        return;
    }
    int32_t epoch = history_at(log, end - 1)->epoch;
    struct world_holders holders = checker_holders(world, replica->log, epoch, end);
    if (members_missing(world, replica->log, end, &holders) > 0) {
        world_violate(world, "node %d log %u: committed to %" PRId64 " on fewer than W replicas",
                      replica->node + 1, replica->log, end);
    }
}

/* The log start offset may advance only as far as a committed batch allows. A replica that was
 * reset counts as committed up to its new start. */
static void check_log_start(struct world *world, struct world_replica *replica)
{
    const struct world_log *log = &world->logs[replica->log];
    int64_t start = replica->partition->offset_start;
    uint64_t restarts = replica_counts(replica->replica)->resets;
    world->result->counts[WORLD_COUNT_log_starts] += start > replica->start;
    world->result->counts[WORLD_COUNT_log_resets] += restarts - replica->restarts;
    if (restarts > replica->restarts) {
        HISTORY(world, replica->node, replica->log, "resets its log to %" PRId64, start);
    }
    uint64_t repairs = replica_counts(replica->replica)->configs_recovered;
    world->result->counts[WORLD_COUNT_configs_repaired] += repairs - replica->config_repairs;
    replica->config_repairs = repairs;
    replica->restarts = restarts;
    replica->start = start;
    if (start > log->state.start) {
        world_violate(world,
                      "node %d log %u: log start offset is %" PRId64
                      ", but the committed start is %" PRId64,
                      replica->node + 1, replica->log, start, log->state.start);
    }
}

/* Count the installs and purges of @replica, and check the whole log after an install. */
static void check_compaction(struct world *world, struct world_replica *replica)
{
    const struct partition *partition = replica->partition;
    uint64_t installs = replica_counts(replica->replica)->installs;
    world->result->counts[WORLD_COUNT_purges] += partition->cleaned.purged_to > replica->purged_to;
    replica->purged_to = partition->cleaned.purged_to;
    if (installs > replica->installs) {
        replica->installs = installs;
        world_count(world, WORLD_COUNT_installs);
        HISTORY(world, replica->node, replica->log, "installs segments up to %" PRId64,
                segment_log_cleaned_end(partition->segments));
        checker_scan_log(world, replica, false);
    }
}

/* -- The check after each step -- */

/* A replica may fail only because of a disk fault. */
static void check_health(struct world *world, const struct world_replica *replica)
{
    struct pyr_error error;
    if (!world->is_over && !world->nodes[replica->node].is_rolled_back &&
        replica_health(replica->replica, &error) != PYR_OK &&
        shard_health(replica->partition->shard, &error) == PYR_OK) {
        IGNORE_ERROR(replica_health(replica->replica, &error), "only its message is needed");
        world_violate(world, "node %d log %u: %s", replica->node + 1, replica->log, error.message);
    }
}

/* The log's clock must equal its newest clock record, even after a truncation. */
static void check_clock(struct world *world, const struct world_replica *replica)
{
    const struct partition_state *state = replica_partition_state(replica->replica);
    int64_t stamp_ms = state->producers.header.clock.stamp_ms;
    if (state->is_known && replica->partition->clock.newest_ms != (stamp_ms < 0 ? 0 : stamp_ms)) {
        world_violate(
            world,
            "node %d log %u: the log clock is %" PRId64 ", but its newest clock record is %" PRId64,
            replica->node + 1, replica->log, replica->partition->clock.newest_ms, stamp_ms);
    }
}

void checker_check_replica(struct world *world, struct world_replica *replica)
{
    static const char *const roles[] = {"follows", "campaigns", "leads", "stops"};
    const struct consensus *core = replica_consensus(replica->replica);
    struct quorum_position position = epochs_position(&core->epochs);
    bool was_truncated = !epochs_may_contain(&core->epochs, replica->position);
    replica->position = position;
    if (was_truncated) {
        world_count(world, WORLD_COUNT_truncations);
        HISTORY(world, replica->node, replica->log, "truncates");
    }
    if (core->config_end != replica->config_end) {
        replica->config_end = core->config_end;
        HISTORY(world, replica->node, replica->log, "uses %s of %d, W %d",
                core->set.half_count > 1 ? "a joint configuration" : "members",
                core->set.member_count, core->set.halves[core->set.half_count - 1].write_quorum);
    }
    if (core->role != replica->role || core->promised_epoch != replica->promise) {
        HISTORY(world, replica->node, replica->log, "%s", roles[core->role]);
        checker_on_role(world, replica);
    }
    if (replica->committed < replica->partition->offset_start &&
        replica_counts(replica->replica)->resets > replica->restarts) {
        const struct world_batch *first =
            history_find(&world->logs[replica->log], replica->partition->offset_start);
        replica->committed = replica->partition->offset_start;
        /* Installed segments may hold the log start in the middle of a batch. */
        replica->committed =
            first && first->offset < replica->committed ? first->offset_end : replica->committed;
    }
    check_compaction(world, replica);
    if (replica->partition->offset_committed > replica->committed && !world->is_over) {
        check_committed(world, replica);
    }
    check_log_start(world, replica);
    offsets_check_bounds(world, replica);
    if (world->options->sync_ns > 0) {
        relaxed_ack_check(world, replica);
    }
    if (replica->proposal_count > 0) {
        clients_poll(world, replica);
    }
    check_health(world, replica);
    check_clock(world, replica);
    tables_check(world, replica);
    uint32_t walks = world->options->log_scans;
    if (walks > 0 && prng_below(&world->checker_prng, MILLION) < walks && !world->is_over) {
        checker_scan_log(world, replica, false);
    }
}

/* -- Clients -- */

/* Check the outcome of @proposal against its condition and the log state before @place, where the
 * batch or its refusal record is. */
static void check_condition(struct world *world,
                            uint32_t index,
                            const struct world_proposal *proposal,
                            const struct world_batch *place)
{
    const struct world_log *log = &world->logs[index];
    const struct replica_request *request = &proposal->offer.send.request;
    const struct world_ends *ends = &log->ends[place - log->committed];
    bool is_fresh = request->token == CONDITION_NONE || request->token >= ends->token;
    bool is_expected =
        request->expected_end == CONDITION_NONE ||
        (request->expected_end >= ends->last_data_offset && request->expected_end <= place->offset);
    bool is_refused = proposal->response.result == REPLICA_REFUSED;
    if (proposal->offer.is_validated && is_refused == (is_fresh && is_expected)) {
        world_violate(world,
                      "log %u: offset %" PRId64 ", token %" PRId64 ", expected end %" PRId64
                      ": was %s, but the token was %" PRId64 " and the data ended at %" PRId64,
                      index, place->offset, request->token, request->expected_end,
                      is_refused ? "refused" : "appended", ends->token, ends->last_data_offset);
    }
}

/* Check that the token of log @index is at least the one that @proposal requested. */
static void check_token(struct world *world, uint32_t index, const struct world_proposal *proposal)
{
    int64_t token = world->logs[index].state.ends.token;
    bool is_higher = proposal->response.result == REPLICA_REFUSED;
    if (token < proposal->offer.send.request.token + is_higher) {
        world_violate(world, "log %u: token %" PRId64 " was acknowledged, but the log has %" PRId64,
                      index, proposal->offer.send.request.token, token);
    }
}

/* Record the first acknowledgement of @known. */
static void record_ack(struct world *world, uint32_t index, struct world_batch *known)
{
    struct world_log *log = &world->logs[index];
    known->is_acknowledged = true;
    log->acknowledged++;
    log->phase_acknowledged++;
    log->acknowledged_end =
        known->offset_end > log->acknowledged_end ? known->offset_end : log->acknowledged_end;
    world_count(world, WORLD_COUNT_acknowledged);
    world_mix(world, (uint64_t)known->offset_end);
    bool is_looked_for = prng_below(&world->checker_prng, THOUSAND) < world->options->crash_images;
    if (is_looked_for && known->offset >= log->state.start) {
        image_check(world, index, known);
    }
}

void checker_on_ack(struct world *world,
                    struct world_replica *replica,
                    const struct world_proposal *proposal)
{
    struct world_log *log = &world->logs[replica->log];
    const struct replica_proposal *place = &proposal->response.proposal;
    bool is_refused = proposal->response.result == REPLICA_REFUSED;
    if (proposal->offer.send.records == 0) {
        check_token(world, replica->log, proposal);
        return;
    }
    if (is_refused && place->offset < 0) {
        return; /* Only idempotent producers get a refusal record. */
    }
    struct world_batch *known = history_find(log, place->offset);
    /* Its epoch and replicas may be gone too. */
    bool is_gone = place->offset_end <= log->state.start;
    bool may_lack_epoch =
        is_gone ||
        epochs_is_forgotten(&replica_consensus(replica->replica)->epochs, place->offset_end);
    bool is_there =
        known && known->offset == place->offset && known->offset_end == place->offset_end &&
        (known->epoch == place->epoch || (may_lack_epoch && place->epoch == EPOCH_NONE)) &&
        (is_refused || (known->crc == proposal->crc &&
                        (!proposal->offer.is_validated ||
                         known->record_offset == proposal->response.record_offset.value)));
    if (!is_there) {
        world_violate(world,
                      "node %d log %u: acknowledges %" PRId64
                      ", but a different batch is committed there",
                      replica->node + 1, replica->log, place->offset);
        return;
    }
    struct world_holders holders =
        checker_holders(world, replica->log, known->epoch, place->offset_end);
    int32_t missing = members_missing(world, replica->log, place->offset_end, &holders);
    if (missing > 0 && !is_gone) {
        world_violate(
            world, "node %d log %u: acknowledges %" PRId64 " on too few replicas (%d short of W)",
            replica->node + 1, replica->log, place->offset, missing);
        return;
    }
    check_condition(world, replica->log, proposal, known);
    if (!known->is_acknowledged && !is_refused) {
        record_ack(world, replica->log, known);
    }
}

void checker_read(struct world *world, struct world_replica *replica)
{
    struct world_log *log = &world->logs[replica->log];
    int64_t end = replica->partition->offset_committed;
    if (end <= replica->partition->offset_start) {
        return;
    }
    offsets_check_read(world, replica);
    int64_t start = replica->partition->offset_start;
    int64_t offset = start + (int64_t)prng_below(&world->checker_prng, (uint64_t)(end - start));
    const struct world_batch *first = history_at(log, offset);
    if (first->offset < start) {
        return; /* Its first records are gone. */
    }
    int64_t range = 1 + (int64_t)prng_below(&world->checker_prng, 32);
    const struct world_batch *last =
        history_at(log, first->offset + range < end ? first->offset + range : end - 1);
    struct scan scan = {.world = world,
                        .replica = replica,
                        .offset_next = first->offset,
                        .is_committed = true,
                        .is_verified = true};
    int64_t read_end = last->offset_end < end ? last->offset_end : end;
    world_count(world, WORLD_COUNT_reads);
    bool is_good = scan_run(&scan, first->offset, read_end);
    if (is_good && scan.offset_next != read_end) {
        world_violate(world,
                      "node %d log %u: a read from %" PRId64 " ends at %" PRId64 ", not %" PRId64,
                      replica->node + 1, replica->log, first->offset, scan.offset_next, read_end);
    }
}

void checker_scan_log(struct world *world, struct world_replica *replica, bool is_final)
{
    struct partition *partition = replica->partition;
    const struct partition_state *known = replica_partition_state(replica->replica);
    struct partition_state state;
    int64_t start = partition->offset_start;
    const struct world_batch *first = history_find(&world->logs[replica->log], start);
    bool is_whole = start == 0 && segment_log_cleaned_end(partition->segments) == 0;
    struct scan scan = {.world = world,
                        .replica = replica,
                        .offset_next = first ? first->offset : start,
                        .is_committed = true,
                        .is_verified = is_final,
                        .state = is_whole ? &state : nullptr};
    world_count(world, WORLD_COUNT_log_scans);
    partition_state_init(&state, sim_io(world->nodes[replica->node].sim));
    partition_state_start(&state, partition->offset_start, partition->offset_committed);
    bool is_good = scan_run(&scan, partition->offset_start, partition->offset_end);
    if (is_good && scan.state && scan.offset_next == partition->offset_end && known->is_known &&
        !partition_state_equal(known, &state)) {
        world_violate(world, "node %d log %u: producer state differs from a replay of the log",
                      replica->node + 1, replica->log);
    }
    partition_state_clear(&state);
    if (is_good && scan.offset_next < partition->offset_committed) {
        world_violate(
            world,
            "node %d log %u: its batches end at %" PRId64 ", below its high watermark %" PRId64,
            replica->node + 1, replica->log, scan.offset_next, partition->offset_committed);
    }
}

/* -- Setup and teardown -- */

void checker_init(struct world *world)
{
    for (uint32_t index = 0; index < world->options->logs; index++) {
        struct world_log *log = &world->logs[index];
        log->committed_capacity = BATCHES_FIRST / 2;
        log->committed = zeroed(log->committed_capacity, sizeof *log->committed);
        log->ends = zeroed(log->committed_capacity, sizeof *log->ends);
        log->places_capacity = BATCHES_FIRST;
        log->places = zeroed(log->places_capacity, sizeof *log->places);
        log->written_capacity = BATCHES_FIRST;
        log->written = zeroed(log->written_capacity, sizeof *log->written);
        log->epoch_start_capacity = EPOCH_STARTS_FIRST;
        log->epoch_starts = zeroed(log->epoch_start_capacity, sizeof *log->epoch_starts);
        log->leader_last = NO_NODE;
    }
}

void checker_deinit(struct world *world)
{
    for (uint32_t index = 0; index < world->options->logs; index++) {
        free(world->logs[index].committed);
        free(world->logs[index].ends);
        free(world->logs[index].places);
        free(world->logs[index].written);
        free(world->logs[index].epoch_starts);
    }
}
