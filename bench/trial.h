/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measurements of one store with given options, used by bench_keys.c.
 *
 * Each measurement runs on a new store for about half a second, or for a fixed amount of data, and
 * returns one number.
 *
 * Threads: the same rules as include/pyralog.h.
 */
#ifndef BENCH_TRIAL_H
#define BENCH_TRIAL_H

#include <stdbool.h>

#include "embedded.h"

/* One side of a comparison. */
struct trial {
    const struct bench_options *options;
    struct embedded_options wanted;
    struct embedded embedded;
    bool is_text;              /* Values resemble server log lines instead of random bytes. */
    bool has_keys;             /* Each record in the batch has a distinct key. */
    double seconds;            /* Measurement time. */
    uint64_t open_ns;          /* How long opening took. */
    struct histogram *latency; /* Latency of the measured appends or reads, if any. */
};

/* Measure a store and return the result. */
typedef double (*trial_fn)(struct trial *trial);

/** Run @question on a new store and return its result. The caller sets options, wanted, is_text and
 * has_keys in @trial, and must free() its latency afterward. */
double trial_run(struct trial *trial, trial_fn question);

/** Return the median time of an append, in microseconds. */
double trial_append_us(struct trial *trial);

/** Return the records per second that one thread appends. */
double trial_append_rate(struct trial *trial);

/** Return the records per second that 64 threads append. */
double trial_team_rate(struct trial *trial);

/** Return the throughput of a 256 MiB burst, in MiB/s. */
double trial_burst_mib_s(struct trial *trial);

/** Return the write cache's size in MiB after appending and syncing 64 MiB. */
double trial_memory_mib(struct trial *trial);

/** Return the write system calls per second at 1,000 appends per second, excluding the WAL's
 * io_uring writes. */
double trial_write_calls(struct trial *trial);

/** Return the maximum number of unsynced records at 1,000 appends per second. */
double trial_at_risk(struct trial *trial);

/** Return the WAL's disk use in MiB. */
double trial_wal_mib(struct trial *trial);

/** Return the milliseconds that opening an empty store took. */
double trial_open_ms(struct trial *trial);

/** Return the milliseconds to open a store that was killed after 256 MiB of appends. */
double trial_recovery_ms(struct trial *trial);

/** Return the number of segments in a 64 MiB log. */
double trial_segments(struct trial *trial);

/** Return the number of segments after 2,000 appends, one per millisecond. */
double trial_segments_in_time(struct trial *trial);

/** Return the MiB that remain of a 64 MiB log after 2,000 more appends, one per millisecond. */
double trial_kept_mib(struct trial *trial);

/** Return the records per second of repeated sequential reads of 64 MiB. */
double trial_read_rate(struct trial *trial);

/** Return the throughput of reading whole batches, in MiB/s. */
double trial_read_mib_s(struct trial *trial);

/** Return the median time of reading one record at a random offset, in microseconds. */
double trial_read_random_us(struct trial *trial);

/** Return the scrubber's read rate on a 64 MiB log, in MiB/s. */
double trial_scrub_mib_s(struct trial *trial);

/** Return the number of scrub passes over a small log in one second. */
double trial_scrub_passes(struct trial *trial);

#endif /* BENCH_TRIAL_H */
