/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests profile/cpu.c and profile/sampler.c. Work is measured in CPU time, as the samples are, so a
 * busy machine does not change the results. test/cluster/test_profiler.py covers
 * profile/budget_report.c, server/http/profiler.c and cli/cluster/profile.c.
 */
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/time_units.h"
#include "io/system.h"
#include "lib/case.h"
#include "profile/sampler.h"
#include "pyralog/profile.h"

#ifdef PYR_THREAD_SANITIZER
#define SIGNALS_ARE_DELAYED true
#else
#define SIGNALS_ARE_DELAYED false
#endif

static int64_t cpu_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec * MS_PER_S + now.tv_nsec / NS_PER_MS;
}

__attribute__((noinline)) static void planted_hot_function(int64_t ms)
{
    for (int64_t end = cpu_ms() + ms; cpu_ms() < end;) {
        for (volatile int step = 0; step < 100000; step++) {
        }
    }
}

__attribute__((noinline)) static void *planted_caller(void *is_done)
{
    while (!atomic_load((atomic_bool *)is_done)) {
        planted_hot_function(10);
    }
    return nullptr;
}

static struct pyr_profile *start(uint32_t hz)
{
    struct pyr_profile *profile = nullptr;
    struct pyr_profile_options options = {0};
    options.hz = hz;
    CHECK_INT(pyr_profile_start(&options, &profile, nullptr), PYR_OK);
    return profile;
}

/* Return the number of samples in the stacks that contain @part. */
static long samples_with(struct pyr_profile *profile, const char *part)
{
    char *text = nullptr;
    size_t bytes = 0;
    FILE *out = open_memstream(&text, &bytes);
    CHECK_INT(pyr_profile_write(profile, PYR_PROFILE_COLLAPSED, out, nullptr), PYR_OK);
    CHECK_INT(fclose(out), 0);
    long count = 0;
    char *rest = nullptr;
    for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(nullptr, "\n", &rest)) {
        count += strstr(line, part) ? strtol(strrchr(line, ' '), nullptr, 10) : 0;
    }
    free(text);
    return count;
}

static bool has_handler(void)
{
    struct sigaction action;
    CHECK_INT(sigaction(SIGPROF, nullptr, &action), 0);
    return action.sa_handler != SIG_DFL;
}

SLOW_TEST(cpu, planted_function_is_on_top_at_each_rate)
{
    if (SIGNALS_ARE_DELAYED) {
        case_skip("the thread sanitizer delays a signal until the next library call");
    }
    struct pyr_profile *slow = start(100);
    struct pyr_profile *fast = start(1000); /* Faster than most kernels' tick. */
    planted_hot_function(600);
    assert_in_range(samples_with(slow, ";planted_hot_function "), 30, 66);
    assert_in_range(samples_with(fast, ";planted_hot_function "), 300, 660);
    pyr_profile_stop(slow);
    CHECK(has_handler());
    pyr_profile_stop(fast);
    CHECK(!has_handler());
    planted_hot_function(30); /* A timer that was left behind would end the process. */
}

TEST(cpu, samples_a_library_thread_that_starts_later)
{
    struct pyr_profile *profile = start(250);
    atomic_bool is_done = false;
    pthread_t thread;
    CHECK_INT(kernel_thread_start(&thread, "late", planted_caller, &is_done), 0);
    for (int turn = 0; turn < 1200 && samples_with(profile, "late;") < 20; turn++) {
        (void)usleep(50000);
    }
    atomic_store(&is_done, true);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK(samples_with(profile, "late;") >= 20);
    CHECK(samples_with(profile, ";planted_caller") > 0);
    pyr_profile_stop(profile);
}

static void work_until_weight(const struct sampler *sampler, uint32_t ppm_max, uint32_t weight)
{
    for (int turn = 0; turn < 2000 && sampler_weight(sampler) != weight; turn++) {
        planted_hot_function(10);
        sampler_limit_overhead(sampler, ppm_max);
    }
    CHECK_INT(sampler_weight(sampler), weight);
}

SLOW_TEST(cpu, overhead_limit_lowers_and_restores_the_rate_and_keeps_the_totals)
{
    if (SIGNALS_ARE_DELAYED) {
        return; /* The sanitizer merges delayed signals. */
    }
    static struct sampler sampler;
    struct profile_table *before = profile_table_create();
    struct profile_table *lowered = profile_table_create();
    CHECK_INT(sampler_open(&sampler, NS_PER_MS, before, nullptr), PYR_OK);
    work_until_weight(&sampler, 1, 8);
    int64_t start_ms = cpu_ms();
    sampler_set_table(&sampler, lowered);
    planted_hot_function(600);
    sampler_set_table(&sampler, before);
    int64_t used_ms = cpu_ms() - start_ms;
    int64_t samples = 0;
    for (size_t row = 0; row < PROFILE_ROWS_MAX; row++) {
        samples += lowered->rows[row].values[0];
        CHECK_INT(lowered->rows[row].values[1], lowered->rows[row].values[0] * NS_PER_MS);
    }
    assert_in_range(samples, used_ms / 3, used_ms * 3); /* A wrong weight is off by 8 times. */
    work_until_weight(&sampler, 1000000, 1);
    sampler_close(&sampler);
    profile_table_destroy(before);
    profile_table_destroy(lowered);
}

static void on_signal(int)
{
}

TEST(cpu, refuses_what_it_cannot_do)
{
    struct pyr_profile *profiles[9] = {0};
    const struct pyr_profile_options invalid[] = {{.reserved = {1}},
                                                  {.hz = 1001, .name = "a"},
                                                  {.hz = 1, .name = "a/b"},
                                                  {.hz = 1, .name = "a", .interval_ms = 999}};
    for (size_t index = 0; index < sizeof invalid / sizeof *invalid; index++) {
        CHECK_INT(pyr_profile_start(&invalid[index], profiles, nullptr), PYR_ERR_INVALID);
    }
    CHECK(signal(SIGPROF, on_signal) == SIG_DFL);
    CHECK_INT(pyr_profile_start(nullptr, profiles, nullptr), PYR_ERR_EXISTS);
    CHECK(signal(SIGPROF, SIG_DFL) == on_signal);
    for (size_t index = 0; index < 9; index++) {
        CHECK_INT(pyr_profile_start(nullptr, &profiles[index], nullptr),
                  index < 8 ? PYR_OK : PYR_ERR_BUSY);
    }
    for (size_t index = 0; index < 9; index++) {
        pyr_profile_stop(profiles[index]);
    }
    CHECK(!has_handler());
}

struct exports {
    atomic_int saved;
    atomic_int failed;
};

static void on_export(void *ctx, const void *data, size_t bytes, const struct pyr_error *error)
{
    struct exports *exports = ctx;
    if (bytes > 2 && memcmp(data, "\x1f\x8b", 2) == 0) {
        atomic_fetch_add(error ? &exports->failed : &exports->saved, 1);
    }
}

static struct pyr_profile *start_exporting(const char *directory, struct exports *exports)
{
    struct pyr_profile *profile = nullptr;
    struct pyr_profile_options options = {0};
    options.interval_ms = 1000;
    options.directory = directory;
    options.on_export = on_export;
    options.ctx = exports;
    CHECK_INT(pyr_profile_start(&options, &profile, nullptr), PYR_OK);
    return profile;
}

static void create_file(const char *directory, const char *name, time_t age_s)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    int fd = creat(path, 0600);
    const struct timespec then = {time(nullptr) - age_s, 0};
    CHECK_INT(futimens(fd, (struct timespec[]){then, then}), 0);
    CHECK_INT(close(fd), 0);
}

static size_t files_matching(const char *directory, const char *pattern)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/%s", directory, pattern);
    glob_t found = {0};
    size_t count = glob(path, 0, nullptr, &found) == 0 ? found.gl_pathc : 0;
    globfree(&found);
    return count;
}

TEST(cpu, exports_at_each_interval_and_deletes_only_its_own_old_files)
{
    const char *directory = case_dir();
    const time_t day_s = 86400;
    create_file(directory, "cpu-19990101T000000.000Z.pb.gz", 8 * day_s);
    create_file(directory, "cpu-19990102T000000.000Z.pb.gz", 6 * day_s);
    create_file(directory, "cpu-other-19990101T000000.000Z.pb.gz", 8 * day_s);
    struct exports exports = {0};
    struct pyr_profile *profile = start_exporting(directory, &exports);
    planted_hot_function(50);
    for (int turn = 0; turn < 1200 && exports.saved == 0; turn++) {
        (void)usleep(50000);
    }
    pyr_profile_stop(profile);
    CHECK(exports.saved >= 2);
    CHECK_INT(files_matching(directory, "cpu-2*.pb.gz"), exports.saved);
    CHECK_INT(files_matching(directory, "cpu-19990101*"), 0);
    CHECK_INT(files_matching(directory, "*1999*"), 2);
}

TEST(cpu, reports_a_directory_that_it_cannot_write)
{
    struct exports exports = {0};
    pyr_profile_stop(start_exporting("/dev/null/profiles", &exports));
    CHECK(exports.failed >= 1);
    CHECK_INT(exports.saved, 0);
}
