/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Raw device writes: the lower bound for the latency of a durable write.
 *
 * Writes are aligned, use O_DIRECT and RWF_DSYNC, and cycle through a file whose blocks have all
 * been written before. Writing to unwritten blocks or extending the file would add a file system
 * metadata commit to each write and make the device look slower than it is.
 *
 * Threads: one owner.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "common/bench.h"

/* Large enough to avoid rewriting the same device blocks, and small enough to fill quickly. */
#define DEVICE_FILE_BYTES (UINT64_C(256) << 20)
/* The largest single write. */
#define DEVICE_WRITE_BYTES_MAX ((size_t)1 << 20)

/* An open file on the device. */
struct device {
    int fd;            /* Opened with O_DIRECT. */
    uint64_t position; /* Position of the next write. */
    uint64_t end;      /* End of the allocated blocks. */
    bool is_growing;   /* At `end`, allocate more blocks instead of starting over. */
    uint8_t *buffer;   /* DEVICE_WRITE_BYTES_MAX random bytes. */
};

/** Create and fill "<dir>/device" and open it with O_DIRECT, or exit. Release it with
 * device_close(). */
void device_open(struct device *device, const struct bench_options *options);

/** Like device_open(), but always write to newly allocated blocks, as a log does in its
 * segments. */
void device_open_new(struct device *device, const struct bench_options *options);

/** Return how many cache flushes the disk that holds "<dir>" has done, for all processes. */
uint64_t device_flush_count(const struct bench_options *options);

/** Write @bytes_count bytes, a multiple of the block, durably. Return the nanoseconds it took. */
uint64_t device_write(struct device *device, size_t bytes_count);

/** Close and remove the file. */
void device_close(struct device *device, const struct bench_options *options);
