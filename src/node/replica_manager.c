/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica_manager.h"

#include <string.h>

#include "node/controller/metadata_manager.h"
#include "node/reassignment.h"
#include "partition/cleanup/trash.h"

enum {
    NOTES_PER_STEP = 8,
    MAKINGS_MAX = 2, /* Concurrent log creations; other jobs need the pool too. */
    END_TURNS_MAX = 100000,
    STRAY_TURNS = 4, /* A log with a leader is checked once in this many rounds. */
};

/* Time budget per step. Opening a log reads from disk and must not delay heartbeats. */
#define NOTES_NS UINT64_C(5000000)

#define RETRY_NS       UINT64_C(5000000000)
#define STOP_NS        UINT64_C(5000000000)
#define STRAYS_NS      UINT64_C(10000000000)
#define STRAYS_WAIT_NS UINT64_C(100000000)

/* -- Starting and stopping replicas -- */

/* Delete any other log that has the name in @note, and restore the requested log from the trash if
 * it is there. */
static enum pyr_err name_clear(struct station *station,
                               const struct station_note *note,
                               struct pyr_error *reterr)
{
    ASSERT(note->kind == NOTE_HOLD);

    const struct partition *partition = shard_partition_find(station->shard, note->name);
    if (partition && log_id_equal(&partition->id, &note->log)) {
        return PYR_OK;
    }
    if (partition) { /* Left over from a deleted topic. */
        struct resident *resident = resident_find(station, &partition->id);
        if (resident && resident_close(resident) != PYR_OK) {
            return err_set(reterr, PYR_ERR_BUSY, "log '%s' still has reads in progress",
                           note->name);
        }
        enum pyr_err err = shard_partition_delete(station->shard, note->name, reterr);
        if (err != PYR_OK) {
            return err;
        }
    }
    enum pyr_err err = shard_partition_restore(station->shard, note->name, &note->log, reterr);
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

static enum pyr_err making_end(struct station *station,
                               struct station_note *note,
                               struct pyr_error *reterr)
{
    struct opening *making = note->making;
    ASSERT(station->makings > 0);

    note->making = NULL;
    station->makings--;
    return shard_making_end(making, reterr);
}

/* Ensure that the log exists. Returns PYR_ERR_BUSY while its creation is queued or running. */
static enum pyr_err log_provide(struct station *station,
                                struct station_note *note,
                                struct pyr_error *reterr)
{
    ASSERT(note->kind == NOTE_HOLD);

    if (note->making && shard_making_is_done(note->making)) {
        return making_end(station, note, reterr);
    }
    bool is_there = shard_partition_find(station->shard, note->name) != NULL;
    if (note->making || (!is_there && station->makings == MAKINGS_MAX)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being created", note->name);
    }
    enum pyr_err err = name_clear(station, note, reterr);
    if (err != PYR_OK || shard_partition_find(station->shard, note->name)) {
        return err;
    }
    err = shard_making_begin(station->shard, note->name, &note->options, &note->making, reterr);
    station->makings += err == PYR_OK;
    return err != PYR_OK ? err
                         : err_set(reterr, PYR_ERR_BUSY, "started creating log '%s'", note->name);
}

/* Delete @partition, which belongs to an earlier assignment than @note. */
static enum pyr_err stay_end(struct station *station,
                             const struct station_note *note,
                             const struct partition *partition,
                             struct pyr_error *reterr)
{
    struct resident *resident = resident_find(station, &partition->id);
    const struct log_id log = partition->id;
    char name[LOG_NAME_BYTES_MAX];
    ASSERT(partition->name[0] != 0);

    memcpy(name, partition->name, sizeof name);
    if (resident && resident_close(resident) != PYR_OK) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' still has reads in progress", name);
    }
    enum pyr_err err = shard_partition_delete(station->shard, name, reterr);
    if (err == PYR_OK) {
        shard_deleted_expire(station->shard, &log, note->options.stay - 1);
    }
    return err;
}

/* Return whether an earlier replica of log @id is still being removed. Its WAL entries would be
 * mistaken for the new replica's. */
static bool is_clearing(const struct station *station, const struct log_id *id)
{
    const struct deleted *deleted = shard_deleted_first(station->shard);

    while (deleted && !(deleted->is_expired && log_id_equal(&deleted->id, id))) {
        deleted = deleted->next;
    }
    return deleted != NULL;
}

/* Remove any local replica from an earlier assignment. Sets *@ret_is_due to false if @note is
 * outdated or premature. */
static enum pyr_err stay_prepare(struct station *station,
                                 const struct station_note *note,
                                 bool *ret_is_due,
                                 struct pyr_error *reterr)
{
    const struct partition *partition = shard_partition_find(station->shard, note->name);
    bool is_there = partition && log_id_equal(&partition->id, &note->log);
    ASSERT(note->kind == NOTE_HOLD);

    *ret_is_due = note->making || note->is_current ||
                  (is_there && partition->stay == note->options.stay); /* OFC-3 */
    if (is_there && partition->stay > note->options.stay) {
        *ret_is_due = false;
    }
    if (!*ret_is_due || note->making) {
        return PYR_OK;
    }
    if (is_there && partition->stay < note->options.stay) {
        enum pyr_err err = stay_end(station, note, partition, reterr);
        return err == PYR_OK ? err_set(reterr, PYR_ERR_BUSY,
                                       "removing the previous replica of log '%s'", note->name)
                             : err;
    }
    return is_clearing(station, &note->log)
               ? err_set(reterr, PYR_ERR_BUSY, "log '%s' is being removed", note->name)
               : PYR_OK;
}

static enum pyr_err note_hold(struct station *station,
                              struct station_note *note,
                              struct pyr_error *reterr)
{
    ASSERT(note->options.is_replicated);

    bool is_due = true;
    enum pyr_err err = stay_prepare(station, note, &is_due, reterr);
    if (err != PYR_OK || !is_due) {
        return err;
    }
    struct resident *resident = resident_find(station, &note->log);
    err = resident ? PYR_OK : log_provide(station, note, reterr);
    const struct partition *partition = shard_partition_find(station->shard, note->name);
    if (err == PYR_OK && !resident && partition->stay != note->options.stay) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s' was restored from a different assignment",
                      note->name);
    }
    if (resident) {
        partition_adjust(resident->partition, &note->options);
    }
    if (err == PYR_OK && !resident) {
        err = resident_open(station, note->name, &note->options, &note->config, &resident, reterr);
    }
    if (err == PYR_OK && note->is_current) {
        resident->is_confirmed = true; /* NOD-7 */
    }
    if (err == PYR_OK && note->has_wish) {
        membership_want(resident, &note->wanted, note->move);
    }
    return err;
}

static enum pyr_err note_leave(struct station *station,
                               const struct station_note *note,
                               struct pyr_error *reterr)
{
    ASSERT(note->kind == NOTE_LEAVE);

    const struct partition *partition = shard_partition_find(station->shard, note->name);
    bool is_there = partition && log_id_equal(&partition->id, &note->log);
    if (note->has_moved && is_there && partition->stay > note->options.stay) {
        return PYR_OK; /* The partition has been assigned here again since. */
    }
    struct resident *resident = resident_find(station, &note->log);
    if (resident && resident_close(resident) != PYR_OK) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' still has reads in progress", note->name);
    }
    enum pyr_err err = PYR_OK;
    if (is_there) {
        err = shard_partition_delete(station->shard, note->name, reterr);
    }
    if (err == PYR_OK && is_there && note->has_moved) {
        station_tell(station, "replica_left",
                     "log '%s' was reassigned to other nodes; deleting the local replica",
                     note->name);
    }
    if (err == PYR_OK && note->is_gone) {
        shard_deleted_expire(station->shard, &note->log,
                             note->has_moved ? note->options.stay : UINT32_MAX);
    }
    return err;
}

/* Return whether an operation on the same log id or name is queued between @first and @note. */
static bool note_is_behind(const struct station_note *first, const struct station_note *note)
{
    while (first != note) {
        if (log_id_equal(&first->log, &note->log) || strcmp(first->name, note->name) == 0) {
            return true;
        }
        first = first->next;
    }
    return false;
}

/* Run @note unless an earlier operation blocks it. PYR_ERR_BUSY keeps it queued. Disk and memory
 * errors are retried too, or the replica would be missing until the next restart. */
static enum pyr_err note_try(struct station *station, struct station_note *note)
{
    struct pyr_error error = {0};
    ASSERT(note->retry_ns <= station->now_ns);

    if (note_is_behind(station->holdings, note)) {
        return PYR_ERR_BUSY;
    }
    enum pyr_err err = note->kind == NOTE_HOLD ? note_hold(station, note, &error)
                                               : note_leave(station, note, &error);
    if (err != PYR_OK && err != PYR_ERR_BUSY && note->retry_ns == 0) {
        station_tell(station, "replica_failed", "%s", error.message);
    }
    if (err == PYR_ERR_DISK_FULL || err == PYR_ERR_NO_MEMORY || err == PYR_ERR_IO ||
        err == PYR_ERR_CORRUPT) {
        note->retry_ns = station->now_ns + RETRY_NS;
        return PYR_ERR_BUSY;
    }
    return err;
}

static void notes_step(struct station *station)
{
    ASSERT(!station->is_stopping);

    struct station_note **place = &station->holdings;
    struct station_note *before = NULL;
    uint64_t end_ns = io_now_mono_ns(station->io) + NOTES_NS;
    for (int tries = 0; *place && tries < NOTES_PER_STEP;) {
        if (io_now_mono_ns(station->io) >= end_ns) {
            return;
        }
        struct station_note *note = *place;
        bool is_due = note->retry_ns <= station->now_ns;
        tries += is_due;
        if (!is_due || note_try(station, note) == PYR_ERR_BUSY) {
            place = &note->next;
            before = note;
            continue;
        }
        *place = note->next;
        station->holdings_last = note->next ? station->holdings_last : before;
        station_note_free(station, note);
    }
}

/* Return whether to check @partition in this round. Unhosted and leaderless logs are always
 * checked. The others rotate by id, because their list position changes. */
static bool is_stray(const struct station *station, const struct partition *partition)
{
    ASSERT(partition->name[0] != 0);

    const uint8_t *id = partition->id.value;
    const struct resident *resident = resident_find(station, &partition->id);
    return !resident || resident_leader(resident).value == 0 ||
           (id[0] + id[LOG_ID_BYTES - 1] + station->stray_turn) % STRAY_TURNS == 0;
}

/* Ask shard 0 whether log @id still belongs here. Return false if the message could not be
 * posted. */
static bool stray_ask(struct station *station, const struct log_id *id, const char *name)
{
    struct station_note *note = io_alloc(station->io, sizeof *note, _Alignof(struct station_note));
    ASSERT(name[0] != 0);

    if (!note) {
        return false;
    }
    note->kind = NOTE_STRAY;
    note->log = *id;
    note->from = station->index;
    string_take(string_bytes(name), note->name, sizeof note->name);
    if (station->index == 0) {
        station_take_note(station, note);
    } else if (!station->world.note_post(station->world.ctx, 0, note)) {
        station_note_free(station, note);
        return false;
    }
    return true;
}

/* Run the periodic stray log check. If shard 0's mailbox fills up, resume from there shortly. */
static void strays_step(struct station *station)
{
    uint32_t index = 0;
    bool has_room = true;
    ASSERT(!station->is_stopping);

    if (station->stray_ns > station->now_ns) {
        return;
    }
    const struct partition *partition = shard_partition_first(station->shard);
    for (; partition && has_room; partition = partition->next, index++) {
        has_room = index < station->stray_at || !is_stray(station, partition) ||
                   stray_ask(station, &partition->id, partition->name);
    }
    const struct deleted *deleted = shard_deleted_first(station->shard);
    for (; deleted && has_room; deleted = deleted->next, index++) {
        has_room = deleted->is_expired || index < station->stray_at ||
                   stray_ask(station, &deleted->id, deleted->name);
    }
    station->stray_at = has_room ? 0 : index - 1;
    station->stray_turn += has_room ? 1 : 0;
    station->stray_ns = station->now_ns + (has_room ? STRAYS_NS : STRAYS_WAIT_NS);
}

void station_take_note(struct station *station, struct station_note *note)
{
    if (note->kind == NOTE_STRAY) {
        ASSERT(station->office);
        office_take_stray(station->office, note);
        return;
    }
    if (note->kind == NOTE_LEADS || note->kind == NOTE_ARRIVED) {
        ASSERT(station->office);
        if (note->kind == NOTE_LEADS) {
            office_take_lead(station->office, note);
        } else {
            office_arrived(station->office, &note->log, note->move);
        }
        station_note_free(station, note);
        return;
    }
    note->next = NULL;
    if (station->holdings) {
        station->holdings_last->next = note;
    } else {
        station->holdings = note;
    }
    station->holdings_last = note;
}

void station_note_free(struct station *station, struct station_note *note)
{
    io_free(station->io, note);
}

/* -- Stopping -- */

void holding_stop(struct station *station)
{
    ASSERT(station->is_stopping);

    for (struct resident *one = station->all; one; one = one->all_next) {
        int32_t epoch = 0;
        if (member_leads(one->member, &epoch)) {
            resident_hand_over(one);
        }
    }
}

/* Return whether this node still leads @resident and another voter could take over. */
static bool is_handing_over(const struct resident *resident)
{
    int32_t epoch = 0;
    ASSERT(resident->member);

    return member_leads(resident->member, &epoch) &&
           member_replica(resident->member)->set.member_count > 1;
}

/* Close the replicas that this node no longer leads, or all if @is_late. Return whether reads in
 * progress kept any open. */
static bool residents_close(struct station *station, bool is_late)
{
    bool has_busy = false;
    struct resident *next = NULL;
    ASSERT(is_late || station->is_stopping);

    for (struct resident *one = station->all; one; one = next) {
        next = one->all_next;
        if (is_late || !is_handing_over(one)) {
            has_busy |= resident_close(one) != PYR_OK;
        }
    }
    return has_busy;
}

void holding_step(struct station *station)
{
    ASSERT(station->shard);

    if (station->is_stopping) {
        station->is_restless |=
            residents_close(station, station->now_ns - station->stop_ns > STOP_NS);
        return;
    }
    notes_step(station);
    strays_step(station);
}

/* Wait for the log creation of @note to finish. The next startup finds the new log. */
static void making_await(struct station *station, struct station_note *note)
{
    ASSERT(station->shard);

    while (note->making && !shard_making_is_done(note->making)) {
        io_loop_wait(station->loop, io_now_mono_ns(station->io) + STATION_LOOK_NS);
        (void)io_loop_dispatch(station->loop);
    }
    if (note->making) {
        (void)making_end(station, note, NULL); /* Errors do not matter during shutdown. */
    }
}

void holding_end(struct station *station)
{
    for (int turns = 0; station->resident_count > 0; turns++) {
        ASSERT(turns < END_TURNS_MAX);
        if (residents_close(station, true)) {
            shard_kick(station->shard);
            io_loop_wait(station->loop, io_now_mono_ns(station->io) + STATION_LOOK_NS);
            (void)io_loop_dispatch(station->loop);
            shard_step(station->shard);
        }
    }
    while (station->holdings) {
        struct station_note *next = station->holdings->next;
        making_await(station, station->holdings);
        station_note_free(station, station->holdings);
        station->holdings = next;
    }
}
