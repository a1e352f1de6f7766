/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A temporary embedded store with one log and fixed-size records, for benchmarks. It uses only the
 * public API.
 *
 * Threads: the same rules as include/pyralog.h.
 */
#pragma once

#include <stddef.h>

#include "pyralog.h"

#include "common/bench.h"

/* Default value size, which the performance targets assume. */
#define EMBEDDED_RECORD_BYTES ((size_t)100)

/* A fresh store with one log, and records to append to it. */
struct embedded {
    struct pyr_store *store;
    struct pyr_log *log;
    struct pyr_record *records;
    size_t record_count; /* Records per batch. */
    size_t record_bytes; /* Bytes per value. */
    uint8_t *values;
};

/* Settings for a benchmark store. */
struct embedded_options {
    const char *name;               /* Name of the store's directory under --dir. */
    struct pyr_store_options store; /* Initialized by pyr_store_options_init(). */
    struct pyr_log_options log;     /* Initialized by pyr_log_options_init(). */
    size_t record_count;            /* Records per batch. */
    size_t record_bytes;            /* Bytes per value. */
};

/** Return the library's defaults with policy @sync, one record of EMBEDDED_RECORD_BYTES per batch,
 * and a retention limit that bounds disk use. */
struct embedded_options embedded_defaults(enum pyr_sync sync);

/** Create a new store, log and records, replacing any earlier store, or exit. Release them with
 * embedded_close(). */
void embedded_open(struct embedded *embedded,
                   const struct bench_options *options,
                   const struct embedded_options *wanted);

/** Open like embedded_open(), but keep the existing data. Release with
 * embedded_close_keeping_files() or embedded_close(). */
void embedded_reopen(struct embedded *embedded,
                     const struct bench_options *options,
                     const struct embedded_options *wanted);

/** Bring the log to a steady state: append until its cache and WAL are fully allocated, wait for
 * the writes, then warm memory for @bytes_expected bytes of segments. */
void embedded_warm(struct embedded *embedded,
                   const struct bench_options *options,
                   size_t bytes_expected);

/** Append all records as one batch and wait for the acknowledgement. Exit on failure. */
void embedded_append(struct embedded *embedded);

/** Close the store and remove its directory. */
void embedded_close(struct embedded *embedded,
                    const struct bench_options *options,
                    const struct embedded_options *wanted);

/** Close the store and keep its directory. */
void embedded_close_keeping_files(struct embedded *embedded);

/** Return the name of the sync policy @sync. */
const char *embedded_sync_name(enum pyr_sync sync);
