/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Returns a shard's memory to the kernel when its load falls.
 *
 * Once a second, the shard's write cache drops the records that were flushed several seconds ago.
 * Buffers that are kept for reuse are released only after the load has fallen sharply, because a
 * steady load would fault them in again at once. Load is measured in bytes per second that the
 * shard appends or the node frees, so it includes reads.
 *
 * Threads: the shard's thread.
 */
#pragma once

#include "partition/shard/shard.h"
#include "server/connection/socket_server.h"

/* Detects that a load has ended or fallen sharply. Starts zeroed. */
struct load_watch {
    uint64_t total_bytes; /* The total at the last reading. */
    uint64_t peak_bytes;  /* The largest increase between two readings since the last fall. */
    uint32_t low_count;   /* Consecutive readings with an increase far below the peak. */
};

/* Starts zeroed. */
struct memory_release {
    uint64_t due_ns;
    struct load_watch load;
    bool is_wal_pending; /* The load has fallen, but the WAL's buffers were in use. */
};

/** Record that the load so far amounts to @total_bytes. Returns true once for each sharp fall. */
bool load_watch_has_fallen(struct load_watch *watch, uint64_t total_bytes);

/** Release the memory that @shard and @processor no longer need. Call at least once a second. */
void memory_release_step(struct memory_release *release,
                         struct io *io,
                         struct shard *shard,
                         struct processor *processor,
                         uint64_t now_ns);
