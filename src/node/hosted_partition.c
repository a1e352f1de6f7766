/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replicas hosted on a shard, indexed by log id.
 *
 * A hosted partition combines a log, its replica, and the requests parked on it: appends waiting
 * for cache space or commit, and fetches waiting for records. Any event marks the partition active,
 * and each step polls only the active partitions.
 */
#include <string.h>

#include "base/endian.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/reassignment.h"
#include "node/service/group_host.h"

/* Return the hash bucket of @id. Ids are random except for the last four bytes, which hold the
 * partition number. */
static uint32_t chain_of(const struct log_id *id)
{
    uint32_t random = get_be32(id->value);
    uint32_t number = get_be32(id->value + LOG_ID_BYTES - sizeof number);
    return (random + number) % RESIDENT_CHAINS; /* A topic's partitions get distinct buckets. */
}

struct resident *resident_find(const struct station *station, const struct log_id *id)
{
    struct resident *resident = station->residents[chain_of(id)];
    while (resident && !log_id_equal(&resident->id, id)) {
        resident = resident->next;
    }
    return resident;
}

void resident_wake(struct resident *resident)
{
    struct station *station = resident->station;
    ASSERT(resident->member);

    if (!resident->is_busy) {
        resident->is_busy = true;
        resident->busy_next = station->busy;
        station->busy = resident;
    }
}

/* -- Timer wheel -- */

/* Return the timer slot for @due_ns, rounded up so that it never fires early. */
static uint64_t slot_of(uint64_t due_ns)
{
    return (due_ns / STATION_LOOK_NS) + 1;
}

static void rest_end(struct resident *resident)
{
    struct station *station = resident->station;
    if (resident->rest_ns == 0) {
        return;
    }
    struct resident **first = &station->rests[slot_of(resident->rest_ns) % RESIDENT_SLOTS];
    ASSERT(*first);

    *(resident->rest_previous ? &resident->rest_previous->rest_next : first) = resident->rest_next;
    if (resident->rest_next) {
        resident->rest_next->rest_previous = resident->rest_previous;
    }
    resident->rest_ns = 0;
}

void resident_rest(struct resident *resident, uint64_t due_ns)
{
    struct station *station = resident->station;
    uint64_t slot = slot_of(due_ns);
    ASSERT(resident->member);

    if (resident->rest_ns != 0 && resident->rest_ns <= due_ns) {
        return; /* The earlier timer fires first, and the caller then sets this one again. */
    }
    rest_end(resident);
    struct resident **first = &station->rests[slot % RESIDENT_SLOTS];
    resident->rest_ns = due_ns;
    resident->rest_previous = NULL;
    resident->rest_next = *first;
    if (*first) {
        (*first)->rest_previous = resident;
    }
    *first = resident;
    uint64_t look_ns = slot * STATION_LOOK_NS;
    station->rests_ns = look_ns < station->rests_ns ? look_ns : station->rests_ns;
}

/* Wake the expired partitions in @slot. The others belong to a later rotation of the wheel. */
static void slot_wake(struct station *station, uint64_t slot)
{
    struct resident *resident = station->rests[slot % RESIDENT_SLOTS];
    while (resident) {
        struct resident *next = resident->rest_next;
        ASSERT(resident->rest_ns > 0);
        if (resident->rest_ns <= station->now_ns) {
            rest_end(resident);
            resident_wake(resident);
        }
        resident = next;
    }
}

void residents_wake(struct station *station)
{
    uint64_t slot = station->rests_ns / STATION_LOOK_NS;
    uint64_t next = (station->now_ns / STATION_LOOK_NS) + 1;
    if (station->rests_ns > station->now_ns) {
        return;
    }
    ASSERT(slot < next);
    slot = next - slot > RESIDENT_SLOTS ? next - RESIDENT_SLOTS : slot;
    while (slot < next) {
        slot_wake(station, slot++);
    }
    while (slot < next + RESIDENT_SLOTS && !station->rests[slot % RESIDENT_SLOTS]) {
        slot++;
    }
    station->rests_ns = slot < next + RESIDENT_SLOTS ? slot * STATION_LOOK_NS : UINT64_MAX;
}

/* -- Hosted partitions -- */

int32_t resident_write_quorum(const struct resident *resident)
{
    ASSERT(resident->member);

    const struct quorum_set *set = &member_replica(resident->member)->set;
    return set->halves[set->half_count - 1].write_quorum;
}

static void election_count(struct resident *resident)
{
    struct board_numbers *numbers = resident->station->numbers;
    enum replica_role role = member_replica(resident->member)->role;
    ASSERT(role <= REPLICA_STOPPED);

    if (numbers && role != resident->role) {
        numbers->elections_begun += role == REPLICA_CANDIDATE;
        numbers->elections_won += role == REPLICA_LEADER;
    }
    resident->role = role;
}

static void mends_tell(struct resident *resident)
{
    const struct member_counts *counts = member_counts(resident->member);
    const char *name = resident->partition->name;
    ASSERT(counts->mends >= resident->mends);

    if (counts->mends > resident->mends) {
        resident->station->numbers->mends += counts->mends - resident->mends;
        resident->mends = counts->mends;
        station_tell(resident->station, "log_repaired",
                     "log '%s': corrupt data on this disk was repaired from another replica; "
                     "replace the disk if this happens again",
                     name);
    }
    if (counts->mends_vain > resident->mends_vain) {
        resident->mends_vain = counts->mends_vain;
        station_tell(resident->station, "log_damaged",
                     "log '%s': cannot repair corrupt data on this disk: no reachable replica has "
                     "an intact copy, or the disk lost the rewrite; retrying",
                     name);
    }
}

/* Log when a replica starts or finishes recovering unsynced writes. */
static void suspect_tell(struct resident *resident)
{
    bool is_suspect = replica_is_suspect(member_replica(resident->member));
    const char *name = resident->partition->name;

    if (is_suspect && !resident->is_suspect) {
        station_tell(resident->station, "replica_recovering",
                     "log '%s' may have lost acknowledged, unsynced writes in an unclean shutdown; "
                     "it will not vote until it has caught up",
                     name);
    } else if (!is_suspect && resident->is_suspect) {
        station_tell(resident->station, "replica_recovered",
                     "log '%s' votes again: it has recovered all pre-crash records that the other "
                     "replicas have",
                     name);
    }
    resident->is_suspect = is_suspect;
}

static bool is_metadata(const struct resident *resident)
{
    const struct office *office = resident->station->office;
    ASSERT(resident->member);

    return office && office->log == resident;
}

/* Flag the node's metadata as stale if the failed @resident is a halted metadata replica
 * (NOD-6). */
static void adrift_note(const struct resident *resident)
{
    const struct station *station = resident->station;
    ASSERT(resident->has_failed);

    if (is_metadata(resident) && member_replica(resident->member)->role == REPLICA_STOPPED) {
        station->node->identity->is_adrift = true;
    }
}

/* Handle a change of role, epoch or high watermark (member_options.changed). */
static void resident_changed(void *ctx)
{
    struct pyr_error error;
    struct resident *resident = ctx;

    if (resident->member) { /* NULL while the replica is being opened. */
        if (!resident->has_failed && member_health(resident->member, &error) != PYR_OK) {
            resident->has_failed = true;
            station_tell(resident->station, "replica_failed", "%s", error.message);
            adrift_note(resident);
        }
        mends_tell(resident);
        suspect_tell(resident);
        election_count(resident);
        beats_update(resident);
        resident_wake(resident);
    }
}

static enum pyr_err resident_join(struct resident *resident,
                                  struct member_options options,
                                  struct pyr_error *reterr)
{
    ASSERT(resident->partition);

    options.ctx = resident;
    return member_open(resident->partition, &options, &resident->member, reterr);
}

static void resident_list(struct resident *resident)
{
    ASSERT(resident->member);

    struct station *station = resident->station;
    struct resident **chain = &station->residents[chain_of(&resident->id)];
    resident->next = *chain;
    *chain = resident;
    resident->all_next = station->all;
    if (station->all) {
        station->all->all_prev = resident;
    }
    station->all = resident;
    station->resident_count++;
    resident_wake(resident);
}

bool resident_is_unconfirmed(const struct resident *resident)
{
    const struct station *station = resident->station;
    const struct quorum_set *set = &member_replica(resident->member)->set;
    ASSERT(set->member_count > 0);

    return !resident->is_confirmed && set->member_count == 1 && station->node->seat_count > 1 &&
           !is_metadata(resident);
}

enum pyr_err resident_open(struct station *station,
                           const char *name,
                           const struct partition_options *options,
                           const struct quorum_config *config,
                           struct resident **ret_resident,
                           struct pyr_error *reterr)
{
    ASSERT(options->is_replicated);
    ASSERT(!resident_find(station, &options->id)); /* NOD-4 */

    struct member_options member_options = {
        .config = config,
        .incarnation = station->node->identity->incarnation,
        .run = station->node->run,
        .timeout_ns = station->node->timeout_ns,
        .seed = prng_next(&station->prng),
        .has_company = station->node->seat_count > 1,
        .send = letter_send,
        .heard_ns = beats_heard_ns,
        .confirmed_ns = beats_confirmed_ns,
        .changed = resident_changed,
        .is_watched = beats_are_steady,
    };
    struct resident *resident = io_alloc(station->io, sizeof *resident, _Alignof(struct resident));
    if (!resident) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening replica of '%s'", name);
    }
    resident->station = station;
    resident->id = options->id;
    resident->told_leader = -1;
    resident->leader_ns = station->now_ns;
    resident->key = folder_shard_key(name);
    resident->preferred = config->voters[0].node;
    enum pyr_err err =
        shard_partition_open(station->shard, name, options, &resident->partition, reterr);
    if (err != PYR_OK) {
        goto fail_free;
    }
    resident->self = (struct quorum_member){
        .node = station->node->self.node,
        .storage = storage_id_of_stay(&station->node->self.storage,
                                      resident->partition->stay)}; /* NOD-5 */
    member_options.self = resident->self;
    err = resident_join(resident, member_options, reterr);
    if (err != PYR_OK) {
        goto fail_release;
    }
    err = groups_open(resident, reterr);
    if (err != PYR_OK) {
        goto fail_leave;
    }
    resident_list(resident);
    *ret_resident = resident;
    return PYR_OK;

fail_leave:
    member_close(resident->member);
fail_release:
    shard_partition_release(resident->partition);
fail_free:
    io_free(station->io, resident);
    return err;
}

static void resident_sleep(struct resident *resident)
{
    struct resident **place = &resident->station->busy;
    while (*place && *place != resident) {
        place = &(*place)->busy_next;
    }
    if (*place) {
        *place = resident->busy_next;
    }
    resident->is_busy = false;
}

enum pyr_err resident_close(struct resident *resident)
{
    struct station *station = resident->station;
    const struct pyr_error error = {.code = PYR_ERR_NOT_LEADER, .message = "the replica is closed"};
    struct node_id nobody = {0};
    ASSERT(station->resident_count > 0);

    letters_drop(resident);
    queue_refuse(station, &resident->arriving, &error, nobody);
    produce_forget(resident);
    fetch_drop(resident, &error);
    groups_drop(resident->groups, &error);
    member_stop(resident->member);
    if (resident->readings > 0 || !member_is_quiet(resident->member)) {
        return PYR_ERR_BUSY;
    }
    groups_close(resident->groups);
    membership_leave(resident);
    member_close(resident->member);
    beats_leave(resident);
    shard_partition_release(resident->partition);
    resident_sleep(resident);
    rest_end(resident);
    if (station->office) {
        office_leave(station->office, resident);
    }
    struct resident **place = &station->residents[chain_of(&resident->id)];
    while (*place != resident) {
        place = &(*place)->next;
    }
    *place = resident->next;
    struct resident **link = resident->all_prev ? &resident->all_prev->all_next : &station->all;
    *link = resident->all_next;
    if (resident->all_next) {
        resident->all_next->all_prev = resident->all_prev;
    }
    station->resident_count--;
    io_free(station->io, resident);
    return PYR_OK;
}

enum pyr_err resident_append(struct resident *resident,
                             struct bytes_mut batch,
                             int64_t expected_end,
                             struct member_answer *ret_answer,
                             struct pyr_error *reterr)
{
    struct member *member = resident->member;
    struct bytes_mut room;
    ASSERT(batch.count > 0);

    enum pyr_err err = member_reserve(member, batch.count, &room, reterr);
    if (err != PYR_OK) {
        return err;
    }
    memcpy(room.data, batch.data, batch.count);
    const struct member_request wanted = {.token = CONDITION_NONE, .expected_end = expected_end};
    err = member_append_if(member, batch.count, &wanted, ret_answer, reterr);
    if (err != PYR_OK) {
        member_unreserve(member);
        return err;
    }
    return ret_answer->verdict == MEMBER_APPENDED
               ? PYR_OK
               : err_set(reterr, PYR_ERR_BUSY, "append conflicted with a concurrent write; retry");
}

struct node_id resident_leader(const struct resident *resident)
{
    ASSERT(resident->member);

    const struct replica *replica = member_replica(resident->member);
    if (replica->role == REPLICA_LEADER) {
        return resident->station->node->self.node;
    }
    if (replica->role != REPLICA_FOLLOWER || replica->leader == QUORUM_NO_MEMBER) {
        return (struct node_id){0};
    }
    return replica_peer(replica, replica->leader)->node;
}

/* Report a leader change to shard 0. Return false if the message could not be posted. */
static bool leader_tell(struct resident *resident)
{
    ASSERT(resident->member);

    struct station *station = resident->station;
    int32_t epoch = member_replica(resident->member)->promise;
    struct node_id leader = resident_leader(resident);
    if (epoch == resident->told_epoch && leader.value == resident->told_leader) {
        return true;
    }
    if (leader.value != resident->told_leader) {
        resident->leader_ns = station->now_ns;
    }
    struct station_note *note = io_alloc(station->io, sizeof *note, _Alignof(struct station_note));
    if (!note) {
        return false;
    }
    note->kind = NOTE_LEADS;
    note->log = resident->id;
    note->epoch = epoch;
    note->leader = leader;
    if (station->index == 0) {
        station_take_note(station, note);
    } else if (!station->world.note_post(station->world.ctx, 0, note)) {
        station_note_free(station, note);
        return false;
    }
    resident->told_epoch = epoch;
    resident->told_leader = leader.value;
    return true;
}

bool resident_look(struct resident *resident)
{
    ASSERT(resident->member);

    letters_go_on(resident);
    bool has_appends = produce_look(resident);
    bool has_fetches = fetch_look(resident);
    bool has_groups = resident->groups && groups_look(resident->groups);
    bool has_told = leader_tell(resident);
    return has_appends || has_fetches || has_groups || resident->held_first || !has_told;
}

/* -- Segment reads -- */

struct hosted_read {
    struct log_read log; /* Must be first. */
    struct resident *resident;
    resident_read_fn done;
};

static void hosted_read_done(struct log_read *log)
{
    struct hosted_read *read = (struct hosted_read *)log;
    struct resident *resident = read->resident;
    struct io *io = resident->station->io;
    ASSERT(resident->readings > 0);

    resident->readings--;
    segment_log_view_release(resident->partition->segments, &log->view);
    if (log->err == PYR_ERR_NOT_FOUND) {
        log->err = err_recode(&log->error, PYR_ERR_BUSY);
    }
    read->done(resident, log);
    log_reader_deinit(&log->reader);
    io_free(io, read);
}

enum pyr_err resident_read(struct resident *resident,
                           const struct log_read *wanted,
                           resident_read_fn done,
                           struct pyr_error *reterr)
{
    struct hosted_read *read =
        io_alloc(resident->station->io, sizeof *read, _Alignof(struct hosted_read));
    if (!read) {
        struct segment_view view = wanted->view;
        segment_log_view_release(resident->partition->segments, &view);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading log '%s'",
                       resident->partition->name);
    }
    *read = (struct hosted_read){.log = *wanted, .resident = resident, .done = done};
    read->log.reader.buffer_bytes_min = wanted->want.bytes_max + BLOCK_BYTES;
    read->log.done = hosted_read_done;
    resident->readings++;
    if (log_read_try_inline(&read->log)) {
        hosted_read_done(&read->log);
    } else {
        log_read_start(&read->log, resident->station->loop);
    }
    return PYR_OK;
}
