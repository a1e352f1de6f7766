/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of `pyralog log dump`, which prints batches, records and WAL entries.
 */
#pragma once

#include "partition/offline/offline.h"
#include "record/batch.h"

struct dump_options {
    const char *log;
    int64_t from;
    int64_t limit; /* 0 for no limit. */
    bool shows_records;
    bool shows_wal;
    bool is_json;
};

struct dump {
    const struct dump_options *options;
    struct offline *offline;
    uint64_t printed;       /* Lines counted against --limit. */
    uint64_t damaged;       /* Corrupt batches found in the synced part of the segments. */
    int64_t internal_count; /* Offsets used by control batches before the current batch. */
    uint8_t *batch;         /* Buffer for the current batch. */
    uint8_t *decompressed;  /* Buffer for decompressed records. */
};

/** Return whether --limit is reached. */
bool dump_is_full(const struct dump *dump);

/** Verify and print the batch @data of @log, found at @position of @file ("" for the WAL). With
 * --records, also print its records. */
enum pyr_err dump_batch(struct dump *dump,
                        const char *log,
                        const char *file,
                        int64_t position,
                        struct bytes data,
                        struct pyr_error *reterr);

/** Print the column headings for @file. */
void dump_heading(const struct dump *dump, const char *log, const char *file);
