/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/runs.h"

#include "base/assert.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "record/batch.h"

/* -- Opening -- */

/* Return whether the batch with @header can be part of a run of @partition. */
static bool can_join_run(const struct partition *partition, const struct batch_header *header)
{
    const struct shard *shard = partition->shard;

    /* Group batches only in a replicated log that has a single replica. An unreplicated log belongs
     * to an application that embeds the storage engine, and that code already combines its
     * appends. */
    if (!partition->is_replicated || !segment_log_is_only_copy(partition->segments)) { /* PAR-15 */
        return false;
    }
    if (batch_is_control(header) || partition->is_inline || partition->holds_node_state) {
        return false;
    }
    return header->epoch == partition->epoch_last && header->bytes < shard->options.bypass_bytes &&
           bypass_is_eligible(partition, shard->options.bypass_bytes);
}

static bool is_disk_busy(const struct shard *shard)
{
    const struct shard_runs *runs = &shard->runs;

    if (runs->state == RUNS_WAITING) {
        return runs->count > 0 || io_now_mono_ns(shard->io) < runs->deadline_ns;
    }
    return runs->state == RUNS_WRITING;
}

bool open_run_add(struct partition *partition, const struct batch_header *header)
{
    struct shard_runs *runs = &partition->shard->runs;
    struct open_run *run = &partition->run;
    bool is_open = run->bytes > 0;

    /* Do not start a run with a tiny batch. A run of such batches would rarely get long enough to
     * be worth the wait. */
    bool is_tiny = header->bytes < partition->shard->options.bypass_bytes / RUN_OPEN_SHARE;
    if ((is_tiny && !is_open) || !can_join_run(partition, header)) {
        return false;
    }
    if (runs->is_wal_full) {
        /* Do not postpone the batch's WAL entry, so that the producer gets the WAL's disk-full
         * error now. */
        return false;
    }
    if (!is_open && !is_disk_busy(partition->shard)) {
        runs->has_candidate = true;
        return false;
    }
    if (!is_open) {
        run->offset = header->base_offset;
        list_push_back(&runs->open, &run->link);
        runs->count++;
    }
    run->bytes += header->bytes;
    runs->bytes += header->bytes;
    return true;
}

/* -- Closing -- */

/* Return the oldest of the log's batches that are still waiting for a WAL entry, as many as are
 * contiguous in one cache chunk. */
static struct bytes first_part(const struct partition *partition)
{
    const struct cache_chunk *chunk = partition->cached.last;
    size_t bytes = partition->run.bytes;

    while (bytes > chunk->bytes_used) {
        bytes -= chunk->bytes_used;
        chunk = chunk->prev;
    }
    return (struct bytes){chunk->data + chunk->bytes_used - bytes, bytes};
}

/* Remove @batches from the front of the log's run, the group of batches that are waiting for a WAL
 * entry. @batches now have their entry, and end at @offset_end. */
static void shorten_run(struct partition *partition, struct bytes batches, int64_t offset_end)
{
    struct shard_runs *runs = &partition->shard->runs;
    struct open_run *run = &partition->run;

    pending_push(partition, offset_end);
    run->offset = offset_end;
    run->bytes -= batches.count;
    runs->bytes -= batches.count;
    if (run->bytes == 0) {
        ASSERT(run->offset == partition->offset_end);
        list_remove(&run->link);
        runs->count--;
    }
}

static enum pyr_err bypass_part(struct partition *partition,
                                struct bytes part,
                                struct pyr_error *reterr)
{
    const struct batch_header first = batch_header_of(part);
    int64_t offset_end = batches_limit(&part, wal_bypass_bytes_max(partition->shard->wal));

    TRY(pending_check(partition->shard, reterr));
    TRY(bypass_append(partition, append_entry(partition, part, &first, offset_end), offset_end,
                      reterr));
    shorten_run(partition, part, offset_end);
    return PYR_OK;
}

static enum pyr_err copy_part(struct partition *partition,
                              struct bytes part,
                              struct pyr_error *reterr)
{
    const struct wal_need need = {.kind = WAL_NEED_DURABLE_NOW};

    for (struct batch_iter iter = {.rest = part}; batch_iter_next(&iter);) {
        int64_t offset_end = batch_offset_end(&iter.header);
        struct wal_entry entry = append_entry(partition, iter.data, &iter.header, offset_end);

        TRY(pending_check(partition->shard, reterr));
        TRY(partition_wal_append(partition, &entry, need, reterr));
        shorten_run(partition, iter.data, offset_end);
    }
    return PYR_OK;
}

enum pyr_err open_run_close(struct partition *partition, struct pyr_error *reterr)
{
    bool is_long = partition->run.bytes > partition->shard->options.bypass_bytes / RUN_BYPASS_SHARE;

    while (partition->run.bytes > 0) {
        const struct bytes part = first_part(partition);
        enum pyr_err err = is_long ? bypass_part(partition, part, reterr) : PYR_ERR_UNSUPPORTED;
        if (err == PYR_ERR_UNSUPPORTED) {
            err = copy_part(partition, part, reterr);
        }
        TRY(err);
    }
    return PYR_OK;
}

/* Add the open runs of all logs to the WAL, until it has no more space. The next completed WAL
 * write triggers another attempt. */
static void close_runs(struct shard *shard)
{
    struct shard_runs *runs = &shard->runs;
    enum pyr_err err = shard_health(shard, NULL);

    while (err == PYR_OK && runs->count > 0) {
        struct partition *oldest = LIST_FRONT(&runs->open, struct partition, run.link);
        ASSERT(oldest);
        err = open_run_close(oldest, NULL);
    }
    runs->is_wal_full = err == PYR_ERR_DISK_FULL;
    runs->has_candidate = true;
    if (runs->count == 0) {
        runs->state = RUNS_IDLE;
    } else if (err_is_shortage(err)) {
        shard_wake_by(shard, &runs->timer, io_now_mono_ns(shard->io) + SPACE_RETRY_NS);
    }
    wal_kick(shard->wal);
}

void runs_hurry(struct shard *shard)
{
    if (shard->runs.count > 0) {
        shard->runs.state = RUNS_CLOSING;
        close_runs(shard);
    }
}

/* -- Following the WAL -- */

static void start_waiting(struct shard *shard)
{
    struct shard_runs *runs = &shard->runs;
    uint64_t now_ns = io_now_mono_ns(shard->io);
    uint64_t duration_ns = now_ns - runs->write_ns;

    runs->state = RUNS_WAITING;
    runs->deadline_ns = now_ns + MIN(duration_ns / 2, RUN_WAIT_NS_MAX);
    /* The producers whose batches the completed WAL write has made durable will now send more.
     * Expect almost as many new bytes as that write held. */
    runs->expected_bytes = runs->bytes + runs->written_bytes - runs->written_bytes / 6;
}

/* Return whether the batches that are being held back from the WAL, to be written in larger groups,
 * have waited long enough. If not, set a timer for their deadline. */
static bool are_runs_due(struct shard *shard)
{
    struct shard_runs *runs = &shard->runs;
    uint64_t now_ns = io_now_mono_ns(shard->io);

    bool are_long = runs->bytes >= 2 * shard->options.bypass_bytes * runs->count;
    if (are_long || runs->bytes >= runs->expected_bytes || now_ns >= runs->deadline_ns) {
        io_timer_stop(shard->loop, &runs->timer);
        return true;
    }
    shard_wake_by(shard, &runs->timer, runs->deadline_ns);
    return false;
}

void runs_step(struct shard *shard)
{
    struct shard_runs *runs = &shard->runs;

    if (runs->state == RUNS_WRITING && wal_written_position(shard->wal) >= runs->write_end) {
        start_waiting(shard);
    }
    if (runs->state == RUNS_WAITING && runs->count == 0 && runs->has_candidate) {
        /* No batch is being held back, and a new one has gone straight to the WAL because the wait
         * for more batches had expired. End the wait. */
        runs->state = RUNS_IDLE;
    }
    if (runs->state == RUNS_WAITING && runs->count > 0 && are_runs_due(shard)) {
        runs->state = RUNS_CLOSING;
    }
    if (runs->state == RUNS_CLOSING) {
        close_runs(shard);
    }
}

void runs_on_kick(struct shard *shard)
{
    struct shard_runs *runs = &shard->runs;

    runs_step(shard);
    if (runs->state != RUNS_IDLE || !runs->has_candidate) {
        return;
    }
    runs->has_candidate = false;
    runs->write_end = wal_large_writes_end(shard->wal, &runs->written_bytes);
    if (runs->write_end > 0 && wal_is_bypass_cheaper(shard->wal)) {
        runs->state = RUNS_WRITING;
        runs->write_ns = io_now_mono_ns(shard->io);
    }
}
