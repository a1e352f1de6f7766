/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes are handled by reading the current state from the metadata image, not from the record.
 * Handling is therefore idempotent, and a node that is far behind rescans everything once.
 */
#include "node/controller/metadata_manager.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "group/offsets.h"

enum {
    ACTS_MAX = 256,          /* Partitions examined per step. */
    READ_BYTES_MAX = 8 << 10 /* Applied per step: a few dozen records. */
};

/* A producer id consists of node id (10 bits), incarnation (25) and counter (28), so it repeats
 * only after 33 million restarts or 268 million ids in one run. A lost or restored disk may reuse
 * an incarnation, so the counter starts at a random value. */
#define PRODUCER_NODE_SHIFT  53
#define PRODUCER_START_SHIFT 28
#define PRODUCER_START_MASK  UINT64_C(0x1ffffff)
#define PRODUCER_NUMBER_MASK UINT64_C(0xfffffff)
#define PRODUCER_FIRSTS      (PRODUCER_NUMBER_MASK / 2)

/* -- Reading -- */

/* Apply @batches to the image. After a failure, the image is rebuilt at the next startup. */
static void office_take(void *ctx, struct bytes batches)
{
    struct office *office = ctx;

    struct pyr_error error;
    if (cluster_meta_fold(office->meta, batches, &error) != PYR_OK) { /* OFC-1 */
        station_tell(office->station, "metadata_unreadable", "%s", error.message);
    }
}

static int64_t office_end(void *ctx)
{
    const struct office *office = ctx;

    return cluster_meta_end(office->meta);
}

/* Reset the image. Shards find deletions that were missed through their stray checks
 * (NOTE_STRAY). */
static void office_restart(void *ctx, int64_t offset)
{
    struct office *office = ctx;

    /* At startup, the local log holds everything that this node knew. A running node that fell
     * behind the log start must become current before it serves metadata again. */
    bool was_behind = cluster_meta_end(office->meta) > 0;
    office->known_end = was_behind ? INT64_MAX : office->log->partition->offset_committed;
    cluster_meta_restart(office->meta, offset);
    office->is_current = false;
    office->walk = OFFICE_WALK_NONE;
}

/* -- Notifying shards -- */

/* Return whether the applied records are durable locally. A node must not forget the record that
 * made it delete a replica (OFC-3). */
static bool is_fold_durable(const struct office *office)
{
    return office->log->partition->offset_durable >= cluster_meta_end(office->meta);
}

/* Deliver @note to the shard that owns the log. Return false if its mailbox is full or the metadata
 * is not durable yet. */
static bool note_hand(struct office *office, struct station_note *note)
{
    ASSERT(note->kind != NOTE_LEADS);

    struct station *station = office->station;
    if (note->has_moved && !is_fold_durable(office)) {
        return false;
    }
    uint32_t index = folder_shard_of(note->name, station->node->folder->shards);
    if (index == station->index) {
        station_take_note(station, note);
        return true;
    }
    return station->world.note_post(station->world.ctx, index, note);
}

/* Return whether @partition's target configuration differs from its initial one. */
static bool is_moved(const struct cluster_topic *topic, const struct cluster_partition *partition)
{
    return partition->first_count > 0 || topic->first_rules.voter_count > 0;
}

/* Retention deletes only whole, closed segments. With time-based retention, segments therefore roll
 * after a quarter of the retention period, which bounds how long expired records stay. */
enum { RETENTION_SEGMENTS = 4 };

/* Return the configuration that @self uses until it reads one from the log. An original replica
 * always uses the initial configuration. A replica added later starts as a non-voter with the other
 * current replicas, because the original ones may all be gone and it needs a peer for its rollback
 * check (replication/rollback_check.c). */
static struct quorum_config first_config(const struct cluster_topic *topic,
                                         const struct cluster_partition *partition,
                                         const struct quorum_member *self)
{
    bool has_moved = partition->first_count > 0;
    bool has_rules = topic->first_rules.voter_count > 0;
    const struct quorum_member *first = has_moved ? partition->first : partition->replicas;
    struct quorum_config config = {.rules = has_rules ? topic->first_rules : topic->rules};
    struct quorum_config others = {.learner_count = 0};
    bool is_first = false;

    memcpy(config.voters, first, sizeof partition->replicas);
    for (int32_t index = 0; index < config.rules.voter_count; index++) {
        is_first |= quorum_member_equal(&first[index], self);
    }
    int32_t held = partition->replica_count + partition->left_count;
    for (int32_t index = 0; index < held && others.rules.voter_count < REPLICATION_FACTOR_MAX;
         index++) {
        int32_t left = index - partition->replica_count;
        /* The only other replica is being removed. */
        bool is_needed = left < 0 || others.rules.voter_count == 0;
        const struct quorum_member *one =
            left < 0 ? &partition->replicas[index] : &partition->left[left];
        if (is_needed && !node_id_equal(one->node, self->node)) {
            others.voters[others.rules.voter_count++] = *one;
        }
    }
    others.rules.write_quorum = others.rules.read_quorum = others.rules.voter_count / 2 + 1;
    return is_first || others.rules.voter_count == 0 ? config : others;
}

/* Fill @note with the log options and the target replica set. */
static void hold_fill(const struct office *office,
                      const struct cluster_topic *topic,
                      const struct cluster_partition *partition,
                      const struct quorum_member *self,
                      struct station_note *note)
{
    ASSERT(partition->replica_count == topic->rules.voter_count);

    const struct cluster_settings *settings = &topic->settings;
    note->options = (struct partition_options){
        /* Readers see only synced records, and policy `os` would never sync. */
        .policy =
            settings->policy == PARTITION_POLICY_OS ? PARTITION_POLICY_BATCH : settings->policy,
        .interval_ns = (uint64_t)settings->interval_ms * 1000000,
        .is_cached = true,
        .is_replicated = true,
        .is_compacted = settings->is_compacted || strcmp(topic->name, OFFSETS_TOPIC) == 0,
        .id = partition->log,
        .segment_bytes =
            settings->segment_bytes > 0 ? settings->segment_bytes : SEGMENT_BYTES_DEFAULT,
        .segment_age_ms = settings->segment_age_ms > 0
                              ? settings->segment_age_ms
                              : settings->retention_ms / RETENTION_SEGMENTS,
        .retention_ms = settings->retention_ms,
        .retention_bytes = settings->retention_bytes};
    note->config = first_config(topic, partition, self);
    note->wanted = (struct quorum_config){.rules = topic->rules};
    memcpy(note->wanted.voters, partition->replicas, sizeof partition->replicas);
    note->has_wish = is_moved(topic, partition) && office->is_current;
    note->move = cluster_partition_is_moving(partition) ? partition->moves : 0;
    note->is_current = office->is_current; /* OFC-3 */
}

/* Build the message that starts or stops the local replica of @partition. Return NULL if none is
 * needed. */
static struct station_note *partition_note(struct office *office,
                                           const struct cluster_topic *topic,
                                           const struct cluster_partition *partition)
{
    struct station *station = office->station;
    const struct quorum_member *self = &station->node->self;
    bool is_over = false;
    const struct quorum_member *holder = cluster_partition_holder(partition, self->node, &is_over);
    bool is_alive = topic->state == CLUSTER_TOPIC_ALIVE;
    bool is_here = holder && storage_id_same_disk(&holder->storage, &self->storage);

    if (!holder || (!is_here && (is_alive || is_over))) { /* NOD-4 */
        return NULL; /* Not assigned here, or assigned to a replaced disk. */
    }
    struct station_note *note = io_alloc(station->io, sizeof *note, _Alignof(struct station_note));
    if (!note) {
        station_tell(station, "replica_failed", "out of memory opening '%s-%" PRId32 "'",
                     topic->name, partition->number);
        return NULL;
    }
    note->kind = is_alive && !is_over ? NOTE_HOLD : NOTE_LEAVE;
    note->log = partition->log;
    (void)snprintf(note->name, sizeof note->name, "%s-%" PRId32, topic->name, partition->number);
    if (note->kind == NOTE_HOLD) {
        hold_fill(office, topic, partition, holder, note);
    }
    note->options.stay = is_over   ? partition->moves /* Covers all earlier assignments. */
                         : is_here ? storage_id_stay(&holder->storage, &self->storage)
                                   : 0;
    note->has_moved = is_over;
    note->is_gone = is_over;
    return note;
}

/* Tell the owning shard to start or stop @partition. Return false if the message was kept for a
 * retry. */
static bool partition_act(struct office *office, const struct cluster_partition *partition)
{
    struct cluster_topic topic;
    ASSERT(!office->refused);

    if (!cluster_meta_topic(office->meta, &partition->topic, &topic)) {
        return true;
    }
    struct station_note *note = partition_note(office, &topic, partition);
    if (note && !note_hand(office, note)) {
        office->refused = note;
        return false;
    }
    return true;
}

static bool walk_next(struct office *office)
{
    switch (office->walk) {
    case OFFICE_WALK_NONE:
        return false;
    case OFFICE_WALK_TOPIC:
        return cluster_meta_partition_next(office->meta, &office->walked);
    case OFFICE_WALK_HELD:
        return cluster_meta_held_next(office->meta, office->station->node->self.node,
                                      &office->walked);
    }
    ASSERT(false);
    return false;
}

/* Handle @change if the partition was reassigned; new partitions are handled with their topic.
 * Return false if the message was kept for a retry. */
static bool moved_act(struct office *office, const struct cluster_change *change)
{
    struct cluster_partition partition;
    ASSERT(change->kind == CLUSTER_KIND_PARTITION);

    bool has_moved =
        cluster_meta_partition(office->meta, &change->topic, change->partition, &partition) &&
        partition.first_count > 0;
    return !has_moved || partition_act(office, &partition);
}

/* Return whether the image includes everything committed before startup. That holds once a batch of
 * the current leader's epoch is known to be committed and has been applied. */
static bool fold_is_current(const struct office *office)
{
    const struct replica *replica = member_replica(office->log->member);
    int64_t committed = office->log->partition->offset_committed;
    ASSERT(committed <= office->log->partition->offset_end);

    bool is_leader = replica->role == REPLICA_LEADER && replica->opening >= 0 &&
                     replica->committed > replica->opening;
    bool follows = replica->role == REPLICA_FOLLOWER && replica->leader != QUORUM_NO_MEMBER &&
                   replica->told > 0 && replica->told <= committed &&
                   epochs_before(&replica->epochs, committed) == replica->promise;
    return (is_leader || follows) && cluster_meta_end(office->meta) >= committed;
}

/* Start handling the next change. Return false if there is none. */
static bool change_begin(struct office *office)
{
    ASSERT(office->walk == OFFICE_WALK_NONE);
    ASSERT(office->seen <= cluster_meta_changes_end(office->meta));

    uint64_t end = cluster_meta_changes_end(office->meta);
    if (office->seen == end) {
        bool becomes_current = !office->is_current && fold_is_current(office);
        /* Rescan, because log creations and targets were withheld until now. */
        if (becomes_current) {
            office->is_current = true;
            office->known_end = 0;
            office->walk = OFFICE_WALK_HELD;
            office->walked = (struct cluster_partition){0};
        }
        return becomes_current;
    }
    if (office->seen < cluster_meta_changes_first(office->meta)) {
        office->walk = OFFICE_WALK_HELD;
        office->walked = (struct cluster_partition){0};
        office->seen = end;
        return true;
    }
    struct cluster_change change = cluster_meta_change(office->meta, office->seen);
    office->seen++;
    if (change.kind == CLUSTER_KIND_TOPIC) {
        office->walk = OFFICE_WALK_TOPIC;
        office->walked = (struct cluster_partition){.topic = change.topic, .number = -1};
    }
    return change.kind != CLUSTER_KIND_PARTITION || moved_act(office, &change);
}

/* Handle the next partition or change. Return whether more work may be ready. */
static bool changes_go_on(struct office *office)
{
    ASSERT(!office->refused);

    if (walk_next(office)) {
        return partition_act(office, &office->walked);
    }
    office->walk = OFFICE_WALK_NONE;
    return change_begin(office);
}

/* Handle a bounded number of changes. Return whether more remain (OFC-2). */
static bool changes_act(struct office *office)
{
    if (office->refused && !note_hand(office, office->refused)) {
        return true;
    }
    office->refused = NULL;
    int acts = 0;
    while (acts < ACTS_MAX && changes_go_on(office)) {
        acts++;
    }
    return acts == ACTS_MAX || office->refused;
}

/* -- Metadata log -- */

struct quorum_config office_config(const struct quorum_member *members,
                                   uint32_t count,
                                   uint32_t staying)
{
    struct quorum_config config = {0};
    ASSERT(staying > 0);
    ASSERT(count <= CLUSTER_SEATS_MAX);

    for (uint32_t seat = 0; seat < count; seat++) {
        if (seat < staying && config.rules.voter_count < METADATA_VOTERS_MAX) {
            config.voters[config.rules.voter_count++] = members[seat];
        } else if (config.learner_count < QUORUM_LEARNERS_MAX) {
            config.learners[config.learner_count++] = members[seat];
        }
    }
    config.rules.write_quorum = (config.rules.voter_count / 2) + 1;
    config.rules.read_quorum = config.rules.write_quorum;
    return config;
}

static void log_open(struct office *office)
{
    ASSERT(!office->log);
    ASSERT(office->station->node->identity->state == IDENTITY_FORMED);

    struct station *station = office->station;
    const struct identity *identity = station->node->identity;
    uint64_t segment_bytes = station->node->metadata_segment_bytes;
    const struct partition_options options = {
        .policy = PARTITION_POLICY_ALWAYS,
        .is_cached = true,
        .is_replicated = true,
        .is_compacted = true,
        .id = cluster_own_log(&identity->cluster),
        .segment_bytes = segment_bytes > 0 ? segment_bytes : METADATA_SEGMENT_BYTES};
    const struct quorum_config config =
        office_config(identity->seats, identity->seat_count, identity->seat_count);
    struct pyr_error error;
    enum pyr_err err =
        resident_open(station, OFFICE_LOG_NAME, &options, &config, &office->log, &error);
    office->feed = (struct feed){.resident = office->log,
                                 .trouble = "metadata_unreadable",
                                 .bytes_max = READ_BYTES_MAX,
                                 .ctx = office,
                                 .end = office_end,
                                 .take = office_take,
                                 .restart = office_restart};
    if (err != PYR_OK && err != PYR_ERR_BUSY) {
        station_tell(station, "metadata_unreadable", "%s", error.message);
        office->open_ns = station->now_ns + FEED_RETRY_NS;
    }
}

/* -- Entry points -- */

void office_take_lead(struct office *office, const struct station_note *note)
{
    ASSERT(note->kind == NOTE_LEADS);

    const struct office_lead lead = {.epoch = note->epoch, .node = note->leader.value};
    struct bytes key = {note->log.value, LOG_ID_BYTES};
    struct bytes value = {(const uint8_t *)&lead, sizeof lead};
    struct pyr_error error;
    if (kv_map_put(&office->leads, key, value, 0, &error) != PYR_OK) {
        /* Clients then find the leader by asking the replicas. */
        station_tell(office->station, "leader_table_full", "%s", error.message);
    }
}

/* Return whether log @id was reassigned away from this node. All assignments up to *@ret_stay have
 * then ended. */
static bool has_left(const struct office *office, const struct log_id *id, uint32_t *ret_stay)
{
    struct cluster_partition partition;
    bool is_over = false;

    if (!office->log || !office->is_current || !is_fold_durable(office) ||
        !cluster_meta_log(office->meta, id, &partition) || partition.moves == 0) {
        return false;
    }
    const struct quorum_member *holder =
        cluster_partition_holder(&partition, office->station->node->self.node, &is_over);
    *ret_stay = partition.moves;
    return !holder || is_over;
}

void office_take_stray(struct office *office, struct station_note *note)
{
    ASSERT(note->kind == NOTE_STRAY);

    struct station *station = office->station;
    struct cluster_topic topic;
    int32_t number = 0;
    const struct topic_id id = cluster_log_topic(&note->log, &number);
    bool is_gone = cluster_meta_topic(office->meta, &id, &topic) &&
                   topic.state == CLUSTER_TOPIC_GONE; /* An unknown topic may be new. */
    uint32_t from = note->from;
    note->has_moved = !is_gone && has_left(office, &note->log, &note->options.stay);
    is_gone = is_gone || note->has_moved;
    note->kind = NOTE_LEAVE;
    note->is_gone = true;
    if (is_gone && from == station->index) {
        station_take_note(station, note);
    } else if (!is_gone || !station->world.note_post(station->world.ctx, from, note)) {
        station_note_free(station, note); /* The shard will ask again. */
    }
}

struct office_lead office_leader(const struct office *office, const struct log_id *id)
{
    struct office_lead lead = {0};
    struct kv_view view;
    if (kv_map_get(&office->leads, (struct bytes){id->value, LOG_ID_BYTES}, &view)) {
        memcpy(&lead, view.value.data, sizeof lead);
    }
    return lead;
}

/* Respond to PRODUCER_ID with a new unique id, or with the next epoch of an existing one. */
static void producer_answer(struct office *office,
                            struct request *request,
                            const struct wire_producer_id *asked)
{
    ASSERT(request->kind == WIRE_PRODUCER_ID);

    struct station *station = office->station;
    if (station->node->identity->state != IDENTITY_FORMED) {
        /* Until it has joined, a new disk could reuse an old incarnation. */
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message = "the node has not joined a cluster yet"};
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    struct wire_message answer = {.kind = WIRE_PRODUCER_ID_ANSWER};
    struct wire_producer_id_answer *body = &answer.as.producer_id_answer;
    bool is_known = asked->producer >= 0 && asked->epoch >= 0 && asked->epoch < INT16_MAX;
    if (is_known) {
        *body = (struct wire_producer_id_answer){.producer = asked->producer,
                                                 .epoch = asked->epoch + 1};
    } else {
        uint64_t start =
            ((uint64_t)station->node->self.node.value << PRODUCER_NODE_SHIFT) |
            ((station->node->identity->incarnation & PRODUCER_START_MASK) << PRODUCER_START_SHIFT);
        uint64_t first = MUTANT(producers_from_zero) ? 0 : station->node->run % PRODUCER_FIRSTS;
        body->producer = (int64_t)(start | ((first + office->producers++) & PRODUCER_NUMBER_MASK));
    }
    request_answer(station, request, &answer);
}

void office_begin(struct office *office,
                  struct request *request,
                  const struct wire_message *message)
{
    ASSERT(request->kind == message->kind);

    switch ((uint32_t)request->kind) {
    case WIRE_METADATA:
        catalog_answer(office, request, message);
        return;
    case WIRE_PRODUCER_ID:
        producer_answer(office, request, &message->as.producer_id);
        return;
    default:
        topic_begin(office, request, message);
        return;
    }
}

/* Fail all admin requests. The outcome of the pending change is unknown. */
static void asking_end(struct office *office)
{
    struct station *station = office->station;
    struct request *decided = office->decided;
    const struct pyr_error stopped = {.code = PYR_ERR_NOT_LEADER,
                                      .message = "the node is stopping"};
    const struct pyr_error unknown = {.code = PYR_ERR_TIMEOUT,
                                      .message =
                                          "the node is stopping; the change may still be applied"};
    ASSERT(!decided || office->is_deciding);

    office->decided = NULL;
    office->is_deciding = false;
    if (decided) {
        request_refuse(station, decided, &unknown, (struct node_id){0});
    }
    queue_refuse(station, &office->asking, &stopped, (struct node_id){0}); /* NOD-1 */
}

void office_leave(struct office *office, const struct resident *resident)
{
    ASSERT(!office->feed.is_reading || office->log != resident);

    if (office->log == resident) {
        asking_end(office);
        office->log = NULL;
    }
}

bool office_step(struct office *office)
{
    ASSERT(office->station->office == office);

    if (office->station->is_stopping && !office->log) {
        return false; /* Do not reopen the log during shutdown. */
    }
    if (!office->log) {
        const struct pyr_error error = bootstrap_pending_error(office->station);
        queue_refuse(office->station, &office->asking, &error, (struct node_id){0});
        if (formation_step(&office->formation) && office->open_ns <= office->station->now_ns) {
            log_open(office);
        }
        return true;
    }
    feed_step(&office->feed);
    bool has_more = changes_act(office);
    topics_step(office);
    return has_more || office->is_deciding || office->asking.first;
}

enum pyr_err office_open(struct station *station, struct pyr_error *reterr)
{
    struct io *io = station->io;
    ASSERT(station->index == 0);

    struct office *office = io_alloc(io, sizeof *office, _Alignof(struct office));
    if (!office) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating the metadata manager");
    }
    station->office = office;
    office->station = station;
    office->formation.station = station;
    kv_map_init(&office->leads, io, prng_next(&station->prng), OFFICE_LEADS_BYTES_MAX);
    office->memory = io_alloc_raw(io, CLUSTER_DECISION_BYTES_MAX, BLOCK_BYTES);
    if (!office->memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating the metadata manager");
    }
    return cluster_meta_create(io, prng_next(&station->prng), &office->meta, reterr);
}

void office_close(struct office *office)
{
    if (!office) {
        return;
    }
    struct io *io = office->station->io;
    ASSERT(!office->feed.is_reading);

    asking_end(office);
    io_free(io, office->refused);
    cluster_meta_destroy(office->meta);
    kv_map_clear(&office->leads);
    io_free(io, office->memory);
    io_free(io, office);
}
