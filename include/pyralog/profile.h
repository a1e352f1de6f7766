/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Profiling the application and the library from within the process, without privileges.
 */
#ifndef PYRALOG_PROFILE_H
#define PYRALOG_PROFILE_H

#include <pyralog/base.h>
#include <stdio.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * -- CPU profiles --
 *
 * Unstable: the rest of this header can change in any minor release. See pyralog.h.
 *
 * A profiler samples the call stacks of all threads of the process while they use the CPU. Build
 * the application with -fno-omit-frame-pointer, and do not strip it.
 *
 *     struct pyr_profile *profile;
 *     if (pyr_profile_start(NULL, &profile, NULL) != PYR_OK) return 1;
 *     for (volatile long work = 0; work < 100000000;) work = work + 1;
 *     enum pyr_err err = pyr_profile_write(profile, PYR_PROFILE_SVG, stdout, NULL);
 *     pyr_profile_stop(profile);
 *     if (err != PYR_OK) return 1;
 *
 * While a profiler runs, the library handles SIGPROF, with SA_RESTART. Calls that Linux never
 * restarts, such as poll() and nanosleep(), may then fail with EINTR. Threads that block SIGPROF
 * are not sampled.
 */

enum pyr_profile_format {
    PYR_PROFILE_PPROF,     /* For `go tool pprof`, which does not need the program to read it. */
    PYR_PROFILE_SVG,       /* A flame graph. */
    PYR_PROFILE_COLLAPSED, /* One line per stack, for flamegraph.pl and speedscope. */
    /* The remaining formats are only for pyr_store_profile(). */
    PYR_PROFILE_TEXT,
    PYR_PROFILE_JSON,
    PYR_PROFILE_DOT, /* A wait graph, for Graphviz. */
    PYR_PROFILE_CSV, /* A trace of cache lookups. */
};

/* In each field, 0 selects the default. */
struct pyr_profile_options {
    uint32_t hz; /* Samples per second of CPU time, from 1 to 1000. The default is 99. */
    /* Continuous mode: export a pprof profile and begin a new one at this interval, and export the
     * last one when the profiler stops. At least 1000; the default of 0 exports nothing. */
    uint64_t interval_ms;
    /* If not NULL, profiles are saved here as NAME-TIME.pb.gz. Created if missing. Copied. A
     * relative path starts at the working directory of pyr_profile_start. */
    const char *directory;
    const char *name;      /* The default is "cpu". Copied. */
    uint64_t retention_ms; /* Delete older files of this name, or PYR_FOREVER. Default: 7 days. */
    /* If not NULL, called on the profiler's thread with each profile, for example to upload it.
     * @error is NULL unless saving failed. @data is NULL if there was no memory for the profile.
     * The callback must not stop the profiler. */
    void (*on_export)(void *ctx, const void *data, size_t bytes, const struct pyr_error *error);
    void *ctx;
    /* Continuous mode: lower the rate while sampling takes more than this many millionths of the
     * CPU time. A sample then counts as several. PYR_OFF: no limit. Default: 10000, which is 1%. */
    int32_t overhead_max_ppm;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

struct pyr_profile;

/**
 * Start a profiler. @options may be NULL for the defaults. Stop it with pyr_profile_stop().
 *
 * Fails with PYR_ERR_EXISTS if the application has its own handler for SIGPROF, and with
 * PYR_ERR_BUSY if eight profilers are running.
 */
PYR_API enum pyr_err pyr_profile_start(const struct pyr_profile_options *options,
                                       struct pyr_profile **ret_profile,
                                       struct pyr_error *reterr);

/** Write the samples since the start, or since the last export, to @out. Sampling continues. Any
 * thread may call this. */
PYR_API enum pyr_err pyr_profile_write(struct pyr_profile *profile,
                                       enum pyr_profile_format format,
                                       FILE *out,
                                       struct pyr_error *reterr);

/** Return the current sampling rate, which overhead_max_ppm may have lowered, or 0 if @profile is
 * NULL. Any thread may call this. */
PYR_API uint32_t pyr_profile_hz(const struct pyr_profile *profile);

/** Stop and free @profile, which may be NULL. Stopping the last one removes the signal handler. */
PYR_API void pyr_profile_stop(struct pyr_profile *profile);

/* -- Profiles of a store -- */

struct pyr_store;

/* Every kind can be written as text or JSON. The comments name its other formats. */
enum pyr_profile_kind {
    PYR_PROFILE_HEAP,  /* Memory and its growth, by subsystem. Stacks: pprof, SVG, collapsed. */
    PYR_PROFILE_LOCKS, /* Waits. SVG is a heat map; also DOT. Stacks: pprof, collapsed. */
    PYR_PROFILE_IO,    /* Counts, bytes and latency, by kind of file and operation. */
    PYR_PROFILE_CACHE, /* Hits, evictions, and the reasons for misses. Also CSV. */
};

/**
 * Wait for @duration_ms (at most an hour), and write a profile of that time to @out. A duration of
 * 0 covers the time since @store was opened. Any thread may call this; it installs no signal
 * handler.
 *
 * The first heap or lock profile starts sampling stacks, until the store is closed. The stack
 * formats and the wait graph show everything that has been recorded, whatever the duration. A
 * cache trace (CSV) needs a duration, and fails with PYR_ERR_BUSY while another one is running.
 */
PYR_API enum pyr_err pyr_store_profile(struct pyr_store *store,
                                       enum pyr_profile_kind kind,
                                       enum pyr_profile_format format,
                                       uint32_t duration_ms,
                                       FILE *out,
                                       struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_PROFILE_H */
