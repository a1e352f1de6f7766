/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shared support for the benchmark programs: cases, timing, memory and JSON output.
 *
 * Each program has a few named cases and prints one line of JSON per result. bench/run starts it
 * once per repetition, takes medians, and adds the row, target and machine. A case alternates with
 * its reference measurement in the same run, so that noise affects both.
 *
 * To keep results valid, benchmarks pre-fault memory (bench_warm_memory) and write to preallocated
 * files (device.h).
 *
 * Threads: only the main thread may print or allocate.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "pyralog.h"

#include "base/histogram.h"

/* Command-line options. */
struct bench_options {
    const char *dir; /* Existing directory on the device to measure. */
    double seconds;  /* Measurement time per case. */
};

/* One result. */
struct bench_result {
    const char *name; /* Name of the case, or of this result within it. */
    double value;
    const char *unit; /* "records/s", "bytes/s", "us". */
    const char *sync; /* Sync policy: "always", "batch" or "os"; NULL if nothing is stored. */
    const struct histogram *latency; /* In nanoseconds, or NULL. */
    const char *against;             /* Name of the reference measurement, or NULL. */
    double against_value;            /* Reference value, in the same unit. */
};

/* One case of a program. */
struct bench_case {
    const char *name;
    void (*run)(const char *name, const struct bench_options *options);
};

/**
 * Run the case named on the command line, or all cases, and return the exit status.
 *
 * Options: --case=NAME, --dir=PATH, --seconds=N, --list.
 */
int bench_main(int argument_count,
               char **arguments,
               const struct bench_case *cases,
               size_t case_count);

/** Print @figure to stdout, one line of JSON. */
void bench_print(const struct bench_result *figure);

/** Return the monotonic time in nanoseconds. Any thread. */
uint64_t bench_now_ns(void);

/**
 * Start a measured interval and return the current time in nanoseconds. Main thread.
 *
 * A profiler attached by bench/run samples only until bench_end(), which excludes the warm-up.
 * Intervals can repeat but not nest.
 */
uint64_t bench_begin(void);

/** End a measured interval and return the nanoseconds since @begin_ns. Main thread. */
uint64_t bench_end(uint64_t begin_ns);

/** Return the rate per second of @count events in @ns nanoseconds. */
double bench_rate(uint64_t count, uint64_t ns);

/** Allocate @bytes_count page-aligned bytes filled with random data, or exit. Sizes of half a huge
 * page or more use huge pages. The caller must free() the result. */
uint8_t *bench_memory(size_t bytes_count);

/** Return an empty histogram, which the caller must free(). */
struct histogram *bench_histogram(void);

/**
 * Touch and release @bytes_count bytes of process memory, and as many of page cache.
 *
 * A hypervisor reclaims free guest pages, after which the first touch costs microseconds. Recently
 * used pages are reused first and avoid this cost. The effect lasts only a second or two, so call
 * this right before measuring.
 */
void bench_warm_memory(const struct bench_options *options, size_t bytes_count);

/** Return the number after @label in /proc/@process/io, or exit. */
uint64_t bench_io_counter(const char *process, const char *label);

/** Write "<dir>/<name>" to @path. */
void bench_path(const struct bench_options *options, const char *name, char *path, size_t bytes);

/** Remove "<dir>/<name>" recursively, if it exists. */
void bench_remove(const struct bench_options *options, const char *name);

/** Exit with "<what>: <message of @error>" if @err is an error. */
void bench_must(enum pyr_err err, const struct pyr_error *error, const char *what);

/** Print a formatted message and exit with a failure status. */
[[noreturn]] void bench_fail(const char *format, ...) __attribute__((format(printf, 1, 2)));

/** Return the environment variable @name, or exit if it is not set. */
const char *bench_setting(const char *name);

/** Return the CPU time that the processes in $PYRALOG_PROCESSES have used. */
uint64_t bench_server_cpu_ns(void);
