/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/memory_release.h"

#include "base/limits.h"
#include "base/time_units.h"
#include "io/memory.h"

/* A load has fallen once FALL_READINGS consecutive readings are at most 1/FALL_FACTOR of its peak.
 * A load whose peak is below PEAK_BYTES_MIN leaves too little memory behind to matter. */
#define FALL_FACTOR    8
#define FALL_READINGS  2
#define PEAK_BYTES_MIN ((uint64_t)(1 * MIB))

bool load_watch_has_fallen(struct load_watch *watch, uint64_t total_bytes)
{
    uint64_t bytes = total_bytes - watch->total_bytes;
    watch->total_bytes = total_bytes;
    watch->peak_bytes = MAX(bytes, watch->peak_bytes);
    bool is_low = watch->peak_bytes >= PEAK_BYTES_MIN && bytes <= watch->peak_bytes / FALL_FACTOR;
    watch->low_count = is_low ? watch->low_count + 1 : 0;
    if (watch->low_count < FALL_READINGS) {
        return false;
    }
    *watch = (struct load_watch){.total_bytes = total_bytes, .peak_bytes = bytes};
    return true;
}

void memory_release_step(struct memory_release *release,
                         struct io *io,
                         struct shard *shard,
                         struct processor *processor,
                         uint64_t now_ns)
{
    if (now_ns < release->due_ns) {
        return;
    }
    release->due_ns = now_ns + NS_PER_S;
    shard_age_cache(shard);

    bool has_fallen =
        load_watch_has_fallen(&release->load, shard_written_bytes(shard) + io_freed_bytes(io));
    if (has_fallen || release->is_wal_pending) {
        release->is_wal_pending = !shard_release_buffers(shard);
    }
    if (has_fallen) {
        processor_release_buffers(processor);
        io_trim_heap();
    }
}
