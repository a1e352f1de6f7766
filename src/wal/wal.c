/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The WAL's state machine, append path and timers.
 *
 * wal_poll() drives all background progress. It runs after every wal_kick(), I/O completion, timer
 * and finished job, and costs a few comparisons when there is nothing to do.
 */
#include "wal/wal.h"

#include "base/assert.h"
#include "wal/internal.h"

/* -- State -- */

void wal_state_set(struct wal *wal, enum wal_state state)
{
    /* For each state, a bitmask of the states that it may change to. */
    static const uint8_t edges[WAL_STATE_FAILED + 1] = {
        [WAL_STATE_REPLAYING] = 1 << WAL_STATE_OPEN | 1 << WAL_STATE_CLOSED,
        [WAL_STATE_OPEN] = 1 << WAL_STATE_STOPPING | 1 << WAL_STATE_FAILED,
        [WAL_STATE_STOPPING] = 1 << WAL_STATE_CLOSED | 1 << WAL_STATE_FAILED,
    };
    ASSERT(edges[wal->state] & 1U << state);

    wal->state = state;
}

static void timers_stop(struct wal *wal)
{
    io_timer_stop(wal->loop, &wal->gather_timer);
    io_timer_stop(wal->loop, &wal->idle_timer);
    io_timer_stop(wal->loop, &wal->retry_timer);
    io_timer_stop(wal->loop, &wal->growth.retry_timer);
    io_timer_stop(wal->loop, &wal->growth.slot_timer);
    wal->gather_timer_ns = IO_TIME_NEVER;
    wal->is_idle_timed = false;
}

void wal_fail(struct wal *wal, const struct pyr_error *error)
{
    ASSERT(error->message[0] != 0);
    ASSERT(error->code != PYR_OK);

    bool is_running = wal->state == WAL_STATE_OPEN || wal->state == WAL_STATE_STOPPING;
    if (!is_running) {
        return;
    }
    wal->reason = *error;
    wal_state_set(wal, WAL_STATE_FAILED); /* WAL-4 */
    timers_stop(wal);
}

enum wal_state wal_state(const struct wal *wal, struct pyr_error *ret_reason)
{
    if (wal->state == WAL_STATE_FAILED && ret_reason) {
        ASSERT(wal->reason.code != PYR_OK);
        *ret_reason = wal->reason;
    }
    return wal->state;
}

/* -- Idle handling and shutdown -- */

static bool tail_is_durable(const struct wal *wal)
{
    ASSERT(!wal->gathering || !wal->open);

    uint64_t end = wal->open ? wal->entries_end : wal->tail_end;
    return !wal->gathering && wal->durable_position == end;
}

/* Return whether the WAL is idle, and ends with entries that no later flush proves durable. */
static bool tail_needs_proof(const struct wal *wal)
{
    bool has_entries = !wal->is_last_empty || wal->open;

    return tail_is_durable(wal) && has_entries && wal->optional_end != wal->entries_end;
}

/* Return when the idle WAL writes an empty flush. In a trickle, the next append will soon serve the
 * same purpose. The second copy of a state entry does not wait for that. */
static uint64_t idle_deadline_ns(const struct wal *wal)
{
    bool expects_append = wal->is_trickling && wal->repeat_count == 0;

    return wal->idle_from_ns + (expects_append ? WAL_TRICKLE_NS : wal->options.idle_ns);
}

/* Record that an entry has arrived after all earlier ones were durable. */
static void idle_end(struct wal *wal)
{
    uint64_t pause_ns = io_now_mono_ns(wal->io) - wal->idle_from_ns;

    if (wal->idle_from_ns > 0 && pause_ns >= wal->options.idle_ns) {
        wal->is_trickling = pause_ns < WAL_TRICKLE_NS;
    }
}

static void idle_fire(struct io_timer *timer)
{
    struct wal *wal = timer->ctx;

    ASSERT(wal->state == WAL_STATE_OPEN);
    wal->is_idle_timed = false;
    if (!tail_needs_proof(wal)) {
        wal_poll(wal);
        return;
    }
    uint64_t deadline_ns = idle_deadline_ns(wal);
    if (io_now_mono_ns(wal->io) < deadline_ns) {
        wal->is_idle_timed = true;
        io_timer_start(wal->loop, &wal->idle_timer, deadline_ns);
        return;
    }
    /* The header of this empty write tells recovery that the earlier writes were durable. The write
     * is optional, so ignore a failure for lack of WAL space. */
    (void)wal_flush_empty(wal, 0);
    wal_poll(wal);
}

/* Once the WAL is idle, schedule one write without entries (WAL-6). Its header records the durable
 * position, which tells recovery that the previous write was durable. */
static void idle_watch(struct wal *wal)
{
    ASSERT(wal->state == WAL_STATE_OPEN);

    if (!tail_needs_proof(wal) || wal->idle_position == wal->durable_position) {
        return;
    }
    wal->idle_position = wal->durable_position;
    wal->idle_from_ns = io_now_mono_ns(wal->io);
    uint64_t deadline_ns = idle_deadline_ns(wal);
    if (!wal->is_idle_timed || deadline_ns < wal->idle_timer.deadline_ns) {
        wal->is_idle_timed = true;
        io_timer_start(wal->loop, &wal->idle_timer, deadline_ns);
    }
}

/* Advance the shutdown: make all entries durable, end the WAL with a write that has no entries and
 * marks a clean shutdown, then close. */
static void stop_advance(struct wal *wal)
{
    ASSERT(!wal->is_idle_timed);

    wal->durable_wanted = wal->open ? wal->entries_end : wal->tail_end;
    if (!tail_is_durable(wal) || wal->checkpoint.state != WAL_CHECKPOINT_NONE) {
        return;
    }
    ASSERT(wal->in_flight == 0 && !wal->open && !wal->sync.is_running);
    if (!wal->is_clean_written) {
        wal->is_clean_written = true;
        bool is_unchanged = wal->is_last_empty && !wal->has_written;
        if (!is_unchanged && wal_flush_empty(wal, WAL_FLUSH_CLEAN)) {
            wal_flush_submit(wal);
            return;
        }
    }
    if (!wal->is_preparing) {
        wal_state_set(wal, WAL_STATE_CLOSED);
        timers_stop(wal);
    }
}

static void invariants_check(const struct wal *wal)
{
    ASSERT(wal->durable_position <= wal->written_position);
    ASSERT(wal->written_position <= wal->link.position || wal->open);
    ASSERT(wal->entries_end <= wal->tail_end || wal->gathering || wal->open);
    ASSERT(wal->tail_end <= wal->link.position);
    ASSERT(wal->resume.position <= wal->link.position);
    ASSERT(wal->link.run <= wal->run); /* WAL-7 */
    ASSERT(wal->in_flight <= wal->options.depth);
    ASSERT((wal->order_first == nullptr) == (wal->order_last == nullptr));
    ASSERT(!wal->gathering || wal->gathering == wal->order_last);
    ASSERT(!wal->gathering || wal->gathering->state == WAL_FLUSH_STATE_GATHERING);
    ASSERT(!wal->open || wal->open == wal->order_last);
    ASSERT(!wal->open || wal->open->state == WAL_FLUSH_STATE_OPEN);
    ASSERT(!wal->queue_first || wal->queue_first->state == WAL_FLUSH_STATE_QUEUED);
    ASSERT(!wal->gathering || !wal->open);
    ASSERT(wal->active->state == WAL_FILE_USED);
    ASSERT(wal->active->generation == wal_generation_of(&wal->identity, wal->link.position));
    ASSERT(wal->unsynced_end <= wal->written_position);
    ASSERT(!wal->sync.is_running || wal->sync.upto <= wal->written_position);
    ASSERT(wal->repeat_count <= WAL_STATE_ENTRIES_MAX);
    ASSERT(wal->resume_point_count <= wal->resume_points_max);
    ASSERT(wal->files.count <= wal->files.rows_max);
}

void wal_poll(struct wal *wal)
{
    if (wal->state != WAL_STATE_OPEN && wal->state != WAL_STATE_STOPPING) {
        return;
    }
    invariants_check(wal);
    wal_checkpoint_advance(wal);
    wal_flush_submit(wal);
    wal_flush_sync(wal);
    wal_check_start(wal);
    wal_prealloc_start(wal);
    wal_growth_start(wal);
    if (wal->state == WAL_STATE_STOPPING) {
        stop_advance(wal);
        wal_flush_sync(wal);
    } else {
        idle_watch(wal);
    }
}

/* -- Appending -- */

static void gather_fire(struct io_timer *timer)
{
    struct wal *wal = timer->ctx;
    ASSERT(wal->state == WAL_STATE_OPEN);

    wal->gather_timer_ns = IO_TIME_NEVER;
    wal_poll(wal);
}

/* Make the pending WAL write @flush at least as urgent and as durable as @need requires. */
static void need_apply(struct wal_flush *flush, struct wal_need need)
{
    ASSERT(need.kind <= WAL_NEED_WRITTEN_NOW);
    ASSERT(flush->state == WAL_FLUSH_STATE_GATHERING);

    uint64_t deadline_ns = need.deadline_ns;
    switch (need.kind) {
    case WAL_NEED_DURABLE_NOW:
        flush->needs_durable = true;
        flush->is_due = true;
        break;
    case WAL_NEED_DURABLE_BY:
        flush->needs_durable = true;
        flush->deadline_ns = MIN(deadline_ns, flush->deadline_ns);
        break;
    case WAL_NEED_WRITTEN_BY:
        flush->deadline_ns = MIN(deadline_ns, flush->deadline_ns);
        flush->is_due = flush->is_due || flush->used >= WAL_WRITTEN_BYTES_MAX;
        break;
    case WAL_NEED_WRITTEN_NOW:
        /* Only non-append entries (such as clock entries) get here; they are flushed at once. */
        flush->is_due = true;
        break;
    }
}

static enum pyr_err append_check(const struct wal *wal,
                                 const struct wal_entry *entry,
                                 struct pyr_error *reterr)
{
    ASSERT(entry->kind >= WAL_ENTRY_APPEND);

    if (wal->state == WAL_STATE_FAILED) {
        return err_set(reterr, PYR_ERR_FAILED, "the WAL has failed: %s", wal->reason.message);
    }
    if (wal->state != WAL_STATE_OPEN) {
        return err_set(reterr, PYR_ERR_CLOSED, "the WAL in '%s' is not open", wal->dir);
    }
    if (wal->is_abandoned && entry->kind != WAL_ENTRY_COMMIT) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the node is stopping, because a WAL file was deleted");
    }
    bool is_state = wal_kind_is_state(entry->kind);
    uint64_t bytes_max = is_state ? WAL_STATE_PAYLOAD_BYTES_MAX : wal->options.entry_bytes_max;
    if (entry->parts[0].count > bytes_max || entry->parts[1].count > bytes_max ||
        entry->parts[0].count + entry->parts[1].count > bytes_max) {
        return err_set(
            reterr, PYR_ERR_TOO_LARGE, "entry of %zu bytes exceeds the WAL's limit of %llu bytes",
            entry->parts[0].count + entry->parts[1].count, (unsigned long long)bytes_max);
    }
    return PYR_OK;
}

enum pyr_err wal_append(struct wal *wal,
                        const struct wal_entry *entry,
                        struct wal_need need,
                        uint64_t *ret_position,
                        struct pyr_error *reterr)
{
    ASSERT(entry->kind != WAL_ENTRY_CHECKPOINT);
    ASSERT(!entry->blocks.file || need.kind == WAL_NEED_DURABLE_NOW);

    TRY(append_check(wal, entry, reterr));
    bool is_state = wal_kind_is_state(entry->kind);
    if (entry->kind != WAL_ENTRY_COMMIT) {
        wal->final_position = 0;
    }
    bool was_idle = tail_is_durable(wal);
    bool is_optional = entry->kind == WAL_ENTRY_COMMIT && need.kind == WAL_NEED_DURABLE_BY &&
                       (was_idle || wal->optional_end == wal->entries_end);
    if (was_idle && !is_optional) {
        idle_end(wal);
    }
    if (entry->blocks.file) {
        wal->is_trickling = false; /* One more block adds little to a batch of this size. */
    }
    bool is_append = entry->kind == WAL_ENTRY_APPEND || entry->kind == WAL_ENTRY_APPEND_INDIRECT;
    if (need.kind == WAL_NEED_WRITTEN_NOW && is_append) {
        return wal_buffered_append(wal, entry, ret_position, reterr);
    }
    TRY(wal_flush_append(wal, entry, is_state ? WAL_CLASS_STATE : WAL_CLASS_DATA, ret_position,
                         reterr));
    if (is_state) {
        need.kind = WAL_NEED_DURABLE_NOW;
    }
    if (is_optional) {
        wal->optional_end = wal->entries_end;
    }
    need_apply(wal->gathering, need);
    if (wal->gathering->used >= wal->options.flush_bytes_target) {
        wal_flush_close(wal);
        wal_flush_submit(wal);
    }
    return PYR_OK;
}

void wal_kick(struct wal *wal)
{
    ASSERT(wal->state != WAL_STATE_REPLAYING);

    wal_poll(wal);
}

void wal_set_low_space(struct wal *wal, bool is_low_space)
{
    wal->is_prepare_due = wal->is_prepare_due || wal->files.is_low_space;
    wal->files.is_low_space = is_low_space;
}

void wal_allow_compression(struct wal *wal)
{
    wal->may_compress = true;
}

bool wal_can_flush(const struct wal *wal)
{
    return wal->in_flight < wal->options.depth;
}

uint64_t wal_sync(struct wal *wal)
{
    ASSERT(wal->state != WAL_STATE_REPLAYING);

    uint64_t position = wal->open ? wal->entries_end : wal->tail_end;
    if (wal->gathering) {
        wal->gathering->needs_durable = true;
        wal->gathering->is_due = true;
        position = wal->gathering->header.position + wal->gathering->used;
    }
    ASSERT(position >= wal->durable_position || wal->state != WAL_STATE_OPEN);
    wal->durable_wanted = MAX(position, wal->durable_wanted);
    wal_poll(wal);
    return position;
}

uint64_t wal_released_buffers(const struct wal *wal)
{
    return wal->released_count;
}

uint64_t wal_written_position(const struct wal *wal)
{
    return wal->written_position;
}

uint64_t wal_durable_position(const struct wal *wal)
{
    ASSERT(wal->durable_position <= wal->written_position); /* WAL-1 */

    return wal->durable_position;
}

/* -- Statistics -- */

uint64_t wal_take_sync_start_ns(struct wal *wal)
{
    uint64_t start_ns = wal->sync_start_ns;

    wal->sync_start_ns = 0;
    return start_ns;
}

uint64_t wal_busy_ns(const struct wal *wal)
{
    uint64_t now_ns = io_now_mono_ns(wal->io);
    uint64_t since_ns = now_ns;
    const struct wal_flush *oldest = wal->order_first;

    bool is_writing = oldest && oldest->first_write_ns > 0;
    if (is_writing) {
        since_ns = oldest->first_write_ns;
    }
    if (wal->sync.is_running) {
        since_ns = MIN(wal->sync.start_ns, since_ns);
    }
    return now_ns - since_ns;
}

void wal_usage(const struct wal *wal, struct wal_usage *ret_usage)
{
    *ret_usage = (struct wal_usage){
        .position_oldest = wal->resume.position,
        .position_end = wal->link.position,
        .file_bytes = wal->identity.file_bytes,
        .files_used = wal_files_count(&wal->files, WAL_FILE_USED),
        .files_ready = wal_files_count(&wal->files, WAL_FILE_READY),
        .files_max = wal->options.files_max,
    };
    ASSERT(ret_usage->position_oldest <= ret_usage->position_end);
}

void wal_counters(const struct wal *wal, struct wal_counters *ret_counters)
{
    *ret_counters = wal->counters;
    ret_counters->bytes_active =
        (uint64_t)wal_file_position_of(&wal->identity, wal->written_position);
}

uint64_t wal_entry_bytes_max(const struct wal *wal)
{
    return wal->options.entry_bytes_max;
}

bool wal_can_bypass(const struct wal *wal, uint64_t bytes)
{
    return wal->files.is_direct && bytes + WAL_SEGMENT_REF_BYTES <= wal->options.entry_bytes_max;
}

const char *wal_describe(const struct wal *wal)
{
    return wal->files.is_direct ? "direct, aligned, durable writes"
                                : "durable writes through the page cache";
}

/* -- Stopping -- */

void wal_stop(struct wal *wal)
{
    if (wal->state == WAL_STATE_REPLAYING) {
        wal_state_set(wal, WAL_STATE_CLOSED);
        return;
    }
    if (wal->state != WAL_STATE_OPEN) {
        return;
    }
    wal_state_set(wal, WAL_STATE_STOPPING);
    timers_stop(wal);
    if (wal->gathering) {
        wal->gathering->needs_durable = true;
        wal->gathering->is_due = true;
    }
    wal_poll(wal);
}

bool wal_is_stopped(const struct wal *wal)
{
    bool is_drained = wal->in_flight == 0 && wal->bypass_running == 0 && !wal->sync.is_running &&
                      !wal->is_preparing && wal->checkpoint.state != WAL_CHECKPOINT_WRITING;
    return wal->state == WAL_STATE_CLOSED || (wal->state == WAL_STATE_FAILED && is_drained);
}

void wal_timers_init(struct wal *wal)
{
    wal->gather_timer = (struct io_timer){.fire = gather_fire, .ctx = wal};
    wal->idle_timer = (struct io_timer){.fire = idle_fire, .ctx = wal};
    wal->retry_timer = (struct io_timer){.fire = wal_prealloc_on_timer, .ctx = wal};
    wal->growth.retry_timer = (struct io_timer){.fire = wal_growth_retry, .ctx = wal};
    wal->growth.slot_timer = (struct io_timer){.fire = wal_growth_retry, .ctx = wal};
    wal->proof_due_ns = IO_TIME_NEVER;
    wal->gather_timer_ns = IO_TIME_NEVER;
}
