/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The public CPU profiler: a sampler, and a thread that looks for new threads to sample and, in
 * continuous mode, exports profiles. Sampling goes on in a new table during an export, so a slow
 * or failing export delays nothing but the next export.
 */
#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <semaphore.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/reserved.h"
#include "base/time_units.h"
#include "io/by_path.h"
#include "io/system.h"
#include "profile/report.h"
#include "profile/sampler.h"

enum { HZ_DEFAULT = 99, OVERHEAD_PPM_DEFAULT = 10000, RETENTION_MS_DEFAULT = 7 * 24 * 3600 * 1000 };

#define SCAN_INTERVAL_NS (200 * NS_PER_MS)

struct pyr_profile {
    struct pyr_profile_options options;
    char directory[PATH_BYTES_MAX];
    char name[64];
    pid_t process;
    pthread_t thread;
    sem_t stop;
    struct sampler sampler;
    pthread_mutex_t lock; /* Held to change the fields below, and by other threads to read them. */
    struct profile_table *table;
    uint64_t start_ns;
};

static struct profile_info describe(const struct pyr_profile *profile,
                                    enum pyr_profile_format format)
{
    int64_t duration_ms = (int64_t)(kernel_now_mono_ns(nullptr) - profile->start_ns) / NS_PER_MS;
    return (struct profile_info){.title = "CPU profile",
                                 .values = {{"samples", "count"}, {"cpu", "nanoseconds"}},
                                 .shown = format == PYR_PROFILE_PPROF ? 1 : 0,
                                 .period = NS_PER_S / profile->options.hz,
                                 .start_ms = kernel_now_wall_ms(nullptr) - duration_ms,
                                 .duration_ms = duration_ms};
}

static void delete_old_files(const struct pyr_profile *profile)
{
    DIR *directory = opendir(profile->directory);
    if (!directory) {
        return;
    }
    size_t name_bytes = strlen(profile->name);
    for (struct dirent *entry = readdir(directory); entry; entry = readdir(directory)) {
        struct stat status;
        if (strncmp(entry->d_name, profile->name, name_bytes) != 0 ||
            fnmatch("-????????T??????.???Z.pb.gz", entry->d_name + name_bytes, 0) != 0 ||
            fstatat(dirfd(directory), entry->d_name, &status, 0) != 0) {
            continue;
        }
        int64_t age_ms = kernel_now_wall_ms(nullptr) - (status.st_mtime + 1) * MS_PER_S;
        if (age_ms > 0 && (uint64_t)age_ms > profile->options.retention_ms) {
            (void)unlinkat(dirfd(directory), entry->d_name, 0); /* Retried at the next export. */
        }
    }
    (void)closedir(directory);
}

/* Write @data under a temporary name and rename it, so that readers see only complete files. */
static enum pyr_err save_file(const struct pyr_profile *profile,
                              struct bytes data,
                              int64_t start_ms,
                              struct pyr_error *reterr)
{
    char date[32];
    char path[sizeof profile->directory + sizeof profile->name + 64];
    char temporary[sizeof path];
    struct tm parts;
    (void)strftime(date, sizeof date, "%Y%m%dT%H%M%S",
                   gmtime_r(&(time_t){start_ms / MS_PER_S}, &parts));
    (void)snprintf(path, sizeof path, "%s/%s-%s.%03dZ.pb.gz", profile->directory, profile->name,
                   date, (int)(start_ms % MS_PER_S));
    (void)snprintf(temporary, sizeof temporary, "%s/.%s.tmp", profile->directory, profile->name);
    (void)mkdir(profile->directory, 0700); /* If this fails, so does fopen(). */
    delete_old_files(profile);
    (void)unlink(temporary);
    FILE *file = fopen(temporary, "wxe");
    bool is_written = file && fwrite(data.data, 1, data.count, file) == data.count;
    if (file && fclose(file) == 0 && is_written && rename(temporary, path) == 0) {
        return PYR_OK;
    }
    enum pyr_err err = err_set_errno(reterr, errno, "save the profile '%s'", path);
    (void)unlink(temporary);
    return err;
}

/* Begin a new profile and export the finished one. */
static void export_profile(struct pyr_profile *profile)
{
    struct profile_table *finished = profile->table;
    struct profile_table *next = profile_table_create();
    if (!next) {
        return; /* The current profile goes on until there is memory. */
    }
    const struct profile_info info = describe(profile, PYR_PROFILE_PPROF);
    sampler_set_table(&profile->sampler, next);
    (void)pthread_mutex_lock(&profile->lock);
    profile->table = next;
    profile->start_ns = kernel_now_mono_ns(nullptr);
    (void)pthread_mutex_unlock(&profile->lock);

    struct pyr_error error;
    enum pyr_err err = err_set(&error, PYR_ERR_NO_MEMORY, "out of memory exporting the profile");
    char *data = nullptr;
    size_t bytes = 0;
    FILE *out = open_memstream(&data, &bytes);
    if (out) {
        enum pyr_err written = profile_write(finished, &info, PYR_PROFILE_PPROF, out, nullptr);
        err = fclose(out) == 0 && data ? written : err;
    }
    profile_table_destroy(finished);
    const struct bytes result = {err == PYR_OK ? (uint8_t *)data : nullptr, bytes};
    if (result.data && profile->directory[0]) {
        err = save_file(profile, result, info.start_ms, &error);
    }
    if (profile->options.on_export) {
        profile->options.on_export(profile->options.ctx, result.data, result.count,
                                   err == PYR_OK ? nullptr : &error);
    }
    free(data);
}

static void *profiler_main(void *ctx)
{
    struct pyr_profile *profile = ctx;
    uint64_t interval_ms = profile->options.interval_ms;
    for (bool is_stopping = false; !is_stopping;) {
        int64_t until_ns = (int64_t)kernel_now_mono_ns(nullptr) + SCAN_INTERVAL_NS;
        const struct timespec until = {until_ns / NS_PER_S, until_ns % NS_PER_S};
        is_stopping = sem_clockwait(&profile->stop, CLOCK_MONOTONIC, &until) == 0;
        (void)sampler_scan_threads(&profile->sampler); /* The next scan retries what failed. */
        if (interval_ms > 0 && profile->options.overhead_max_ppm > 0) {
            sampler_limit_overhead(&profile->sampler, (uint32_t)profile->options.overhead_max_ppm);
        }
        uint64_t age_ms = (kernel_now_mono_ns(nullptr) - profile->start_ns) / NS_PER_MS;
        if (interval_ms > 0 && (is_stopping || age_ms >= interval_ms)) {
            export_profile(profile);
        }
    }
    return nullptr;
}

static enum pyr_err set_options(struct pyr_profile *profile,
                                const struct pyr_profile_options *given,
                                struct pyr_error *reterr)
{
    struct pyr_profile_options *options = &profile->options;

    TRY(RESERVED_CHECK(given, reterr));
    *options = *given;
    options->hz = given->hz != 0 ? given->hz : HZ_DEFAULT;
    options->name = given->name ? given->name : "cpu";
    options->retention_ms = given->retention_ms != 0 ? given->retention_ms : RETENTION_MS_DEFAULT;
    if (options->overhead_max_ppm == 0) {
        options->overhead_max_ppm = OVERHEAD_PPM_DEFAULT;
    }
    if (options->hz > 1000) {
        return err_set(reterr, PYR_ERR_INVALID, "hz (%u) must be from 1 to 1000", options->hz);
    }
    if (options->interval_ms > 0 && options->interval_ms < MS_PER_S) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "interval_ms (%" PRIu64 ") must be 0 or at least 1000",
                       options->interval_ms);
    }
    char directory[PATH_BYTES_MAX] = "";
    size_t directory_bytes = options->directory ? strlen(options->directory) : 0;
    if (directory_bytes > 0 && directory_bytes + 1 < sizeof directory) {
        io_path_make_absolute(options->directory, directory); /* The program may call chdir(). */
    }
    if (strlen(options->name) >= sizeof profile->name || strchr(options->name, '/') ||
        directory_bytes + 1 >= sizeof directory) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a profile's name is limited to %zu bytes (no '/'), its directory to %zu",
                       sizeof profile->name - 1, sizeof directory - 2);
    }
    (void)snprintf(profile->name, sizeof profile->name, "%s", options->name);
    (void)snprintf(profile->directory, sizeof profile->directory, "%s", directory);
    return PYR_OK;
}

static void profile_free(struct pyr_profile *profile)
{
    profile_table_destroy(profile->table);
    (void)pthread_mutex_destroy(&profile->lock);
    (void)sem_destroy(&profile->stop);
    free(profile);
}

static enum pyr_err start_sampling(struct pyr_profile *profile,
                                   const struct pyr_profile_options *options,
                                   struct pyr_error *reterr)
{
    TRY(set_options(profile, options, reterr));
    TRY(sampler_open(&profile->sampler, NS_PER_S / profile->options.hz, profile->table, reterr));
    int error = kernel_thread_start(&profile->thread, "pyr-profiler", profiler_main, profile);
    if (error != 0) {
        sampler_close(&profile->sampler);
        return err_set_errno(reterr, error, "start the profiler's thread");
    }
    return PYR_OK;
}

enum pyr_err pyr_profile_start(const struct pyr_profile_options *options,
                               struct pyr_profile **ret_profile,
                               struct pyr_error *reterr)
{
    const struct pyr_profile_options defaults = {0};
    struct pyr_profile *profile = calloc(1, sizeof *profile);
    struct profile_table *table = profile ? profile_table_create() : nullptr;
    if (!table) {
        free(profile);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the profiler");
    }
    profile->table = table;
    profile->process = getpid();
    profile->start_ns = kernel_now_mono_ns(nullptr);
    (void)pthread_mutex_init(&profile->lock, nullptr);
    (void)sem_init(&profile->stop, 0, 0);
    enum pyr_err err = start_sampling(profile, options ? options : &defaults, reterr);
    if (err != PYR_OK) {
        profile_free(profile);
        return err;
    }
    *ret_profile = profile;
    return PYR_OK;
}

enum pyr_err pyr_profile_write(struct pyr_profile *profile,
                               enum pyr_profile_format format,
                               FILE *out,
                               struct pyr_error *reterr)
{
    if (profile->process != getpid()) {
        return err_set(reterr, PYR_ERR_FORKED, "the profiler belongs to the parent process");
    }
    if ((unsigned)format > PYR_PROFILE_COLLAPSED) {
        return err_set(reterr, PYR_ERR_INVALID, "format %d is not a CPU profile format",
                       (int)format);
    }
    (void)pthread_mutex_lock(&profile->lock);
    const struct profile_info info = describe(profile, format);
    enum pyr_err err = profile_write(profile->table, &info, format, out, reterr);
    (void)pthread_mutex_unlock(&profile->lock);
    return err;
}

uint32_t pyr_profile_hz(const struct pyr_profile *profile)
{
    return profile ? profile->options.hz / sampler_weight(&profile->sampler) : 0;
}

void pyr_profile_stop(struct pyr_profile *profile)
{
    if (profile && profile->process == getpid()) { /* A forked child has no timers or thread. */
        (void)sem_post(&profile->stop);
        (void)pthread_join(profile->thread, nullptr);
        sampler_close(&profile->sampler);
        profile_free(profile);
    }
}
