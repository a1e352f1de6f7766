/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the WAL of an embedded store follow its load.
 *
 * A WAL file may grow to what the shard writes in WAL_FILE_SPAN_NS, and a checkpoint starts after
 * two files. A restart after a crash therefore replays only a fraction of a second of writes. The
 * length doubles as soon as the load calls for it. It falls only after a whole period with less
 * load, because a file that grows again has to be filled with zeros again.
 */
#include "partition/shard/internal.h"

static uint64_t wal_bytes_written(const struct shard *shard)
{
    struct wal_counters counters;
    wal_counters(shard->wal, &counters);
    return counters.bytes_written;
}

/* Let files grow to @bytes, and shrink those that are much longer. */
static void set_file_bytes(struct shard *shard, uint64_t bytes)
{
    shard->wal_load.file_bytes = bytes;
    wal_limit_files(shard->wal, bytes, bytes > WAL_FILE_BYTES_RESTING ? 2 * bytes : bytes);
}

void wal_load_start(struct shard *shard)
{
    struct shard_wal_load *load = &shard->wal_load;

    load->file_bytes = WAL_FILE_BYTES_RESTING;
    load->wanted_bytes = WAL_FILE_BYTES_RESTING;
    load->needs_period = true;
    load->sample_ns = io_now_mono_ns(shard->io);
    load->period_end_ns = load->sample_ns + WAL_LOAD_PERIOD_NS;
    /* Files that a crash has left long keep their length for one period, in case the load
     * returns. */
    wal_limit_files(shard->wal, load->file_bytes, UINT64_MAX);
}

/* Measure the rate at which the WAL has written since the last sample, up to its total @written. */
static void take_sample(struct shard *shard, uint64_t written, uint64_t now_ns)
{
    struct shard_wal_load *load = &shard->wal_load;
    /* A checkpoint costs two fsyncs for each active log, so with many logs it must be rarer. */
    uint64_t span_ns = WAL_FILE_SPAN_NS * (1 + shard->cache.active_logs / 2);
    double spans = (double)(now_ns - load->sample_ns + 1) / (double)span_ns;
    double bytes = (double)(written - load->sample_bytes) / spans;
    uint64_t bytes_max = MIN(2 * load->file_bytes, (uint64_t)WAL_FILE_BYTES_DEFAULT);
    uint64_t wanted = bytes < (double)bytes_max ? (uint64_t)bytes : bytes_max;

    load->wanted_bytes = MAX(load->wanted_bytes, align_up(wanted, WAL_FILE_BYTES_RESTING));
    load->sample_bytes = written;
    load->sample_ns = now_ns;
    if (load->wanted_bytes > load->file_bytes) {
        set_file_bytes(shard, load->wanted_bytes);
    }
}

static void end_period(struct shard *shard, uint64_t now_ns)
{
    struct shard_wal_load *load = &shard->wal_load;

    set_file_bytes(shard, load->wanted_bytes);
    load->wanted_bytes = WAL_FILE_BYTES_RESTING;
    load->period_end_ns = now_ns + WAL_LOAD_PERIOD_NS;
    load->needs_period = load->file_bytes > WAL_FILE_BYTES_RESTING;
    if (wal_needs_checkpoint_to_shrink(shard->wal)) {
        checkpoint_request_paced(shard);
        load->needs_period = true;
    }
    wal_kick(shard->wal);
}

void wal_load_step(struct shard *shard)
{
    struct shard_wal_load *load = &shard->wal_load;
    if (load->file_bytes == 0 || shard->is_stopping) {
        return;
    }
    uint64_t written = wal_bytes_written(shard);
    uint64_t now_ns = io_now_mono_ns(shard->io);

    if (written - load->sample_bytes >= load->file_bytes / 2) {
        take_sample(shard, written, now_ns);
        load->needs_period = true;
    }
    if (now_ns >= load->period_end_ns) {
        end_period(shard, now_ns);
        load->sample_bytes = written;
        load->sample_ns = now_ns;
    }
    if (load->needs_period) {
        shard_wake_by(shard, &load->timer, load->period_end_ns);
    }
    /* Recovery also reads the batches that bypassed the WAL, but checkpoint.c limits those. */
    if (written - load->checkpoint_bytes >= MAX(2 * load->file_bytes, WAL_REPLAY_BYTES_MIN)) {
        load->checkpoint_bytes = written;
        checkpoint_request_paced(shard);
    }
}

void wal_load_stop(struct shard *shard)
{
    set_file_bytes(shard, WAL_FILE_BYTES_RESTING);
    shard->wal_load.file_bytes = 0;
    io_timer_stop(shard->loop, &shard->wal_load.timer);
    wal_kick(shard->wal);
}
