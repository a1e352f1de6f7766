/* SPDX-License-Identifier: Apache-2.0 */
#include "tables/contender_disk.h"

#include <fcntl.h>
#include <fts.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/macros.h"

enum { KEYS = 1000000, ROUND_OPERATIONS = 100 };

/* The table that is larger than memory. A cold read visits only a small part of it. */
enum { LARGE_KEYS = 1 << 18, LARGE_VALUE_BYTES = 1024, TIMES_MEMORY = 4, COLD_GETS = 4000 };

static const uint8_t filler[LARGE_VALUE_BYTES] = {1};

/* Return the disk space of the files of @contender. If @drops_cache, also remove them from the page
 * cache. */
static uint64_t visit_files(const struct contender *contender,
                            const struct bench_options *options,
                            bool drops_cache)
{
    char path[PATH_BYTES_MAX];
    bench_path(options, contender->dir_name, path, sizeof path);
    FTS *tree = fts_open((char *[]){path, nullptr}, FTS_PHYSICAL | FTS_NOCHDIR, nullptr);
    if (!tree) {
        bench_fail("cannot list '%s'", path);
    }
    uint64_t bytes = 0;
    for (const FTSENT *file = fts_read(tree); file; file = fts_read(tree)) {
        if (file->fts_info != FTS_F) {
            continue;
        }
        bytes += (uint64_t)file->fts_statp->st_blocks * S_BLKSIZE;
        int fd = drops_cache ? open(file->fts_path, O_RDONLY | O_CLOEXEC) : -1;
        if (fd >= 0) {
            (void)fdatasync(fd);
            (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
            (void)close(fd);
        }
    }
    (void)fts_close(tree);
    return bytes;
}

static void put_key(const struct contender *contender, void *store, uint64_t number, size_t bytes)
{
    uint8_t key[CONTENDER_KEY_BYTES];
    contender_key(number, key);
    contender->put_alone(store, key, filler, bytes);
}

static void put_all(const struct contender *contender, void *store)
{
    for (uint64_t number = 0; number < KEYS; number++) {
        put_key(contender, store, number, CONTENDER_VALUE_BYTES);
    }
}

static void print_rate(const char *name, double rate)
{
    bench_print(
        &(struct bench_result){.name = name, .value = rate, .unit = "operations/s", .sync = "os"});
}

void contender_write_through(const struct contender *contender, const struct bench_options *options)
{
    void *store =
        contender->open(options, (struct contender_plan){.keys = KEYS, .write_through = true});
    uint64_t begin_ns = bench_begin();
    put_all(contender, store);
    print_rate("put", bench_rate(KEYS, bench_end(begin_ns)));
    contender->close(store, options);
}

/* -- Disk space, and the time to open -- */

enum { LIVE_BYTES = KEYS * (CONTENDER_KEY_BYTES + CONTENDER_VALUE_BYTES) };

static const struct contender_plan space_plan = {.keys = KEYS, .is_ordered = true, .is_cold = true};

/* Close @store, and print its disk space in comparison with @live_bytes. */
static void report_space(const struct contender *contender,
                         void *store,
                         const struct bench_options *options,
                         const char *name,
                         uint64_t live_bytes)
{
    contender->shut(store);
    bench_print(&(struct bench_result){.name = name,
                                       .value = (double)visit_files(contender, options, false),
                                       .unit = "bytes",
                                       .against = live_bytes > 0 ? "the live data" : nullptr,
                                       .against_value = (double)live_bytes});
}

static void overwrite(const struct contender *contender, void *store, uint64_t state)
{
    for (int count = 0; count < 3 * KEYS; count++) {
        put_key(contender, store, contender_draw(&state, KEYS), CONTENDER_VALUE_BYTES);
    }
}

/* Open the store that a killed process has left, and print as @name how long that takes compared
 * with an open after a close. If @space_name is not NULL, print the disk space too. */
static void *open_killed(const struct contender *contender,
                         const struct bench_options *options,
                         const char *name,
                         const char *space_name)
{
    struct contender_plan plan = space_plan;
    plan.keeps_files = true;
    uint64_t begin_ns = bench_begin();
    void *store = contender->open(options, plan);
    double killed_s = (double)bench_end(begin_ns) / 1e9;
    if (space_name) {
        report_space(contender, store, options, space_name, LIVE_BYTES);
    } else {
        contender->shut(store);
    }
    begin_ns = bench_begin();
    contender->reopen(store, options);
    double closed_s = (double)bench_end(begin_ns) / 1e9;
    bench_print(&(struct bench_result){.name = name,
                                       .value = killed_s,
                                       .unit = "s",
                                       .against = "open after a close",
                                       .against_value = closed_s});
    return store;
}

static void load_and_die(const struct contender *contender, const struct bench_options *options)
{
    put_all(contender, contender->open(options, space_plan));
    (void)raise(SIGKILL);
}

static void overwrite_and_die(const struct contender *contender,
                              const struct bench_options *options)
{
    void *store = open_killed(contender, options, "open after kill -9", "disk after the load");
    overwrite(contender, store, 1);
    report_space(contender, store, options, "disk after overwrites", LIVE_BYTES);
    contender->reopen(store, options);
    overwrite(contender, store, 2);
    (void)fflush(stdout);
    (void)raise(SIGKILL);
}

static void delete_all(const struct contender *contender, const struct bench_options *options)
{
    void *store = open_killed(contender, options, "open after kill -9 amid overwrites", nullptr);
    for (uint64_t number = 0; number < KEYS; number++) {
        uint8_t key[CONTENDER_KEY_BYTES];
        contender_key(number, key);
        contender->remove(store, key);
    }
    report_space(contender, store, options, "disk after deleting every key", 0);
    contender->reopen(store, options);
    contender->close(store, options);
}

void contender_run_in_child(contender_step_fn step,
                            const struct contender *contender,
                            const struct bench_options *options)
{
    (void)fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        step(contender, options);
        (void)fflush(stdout);
        _exit(0);
    }
    int status = 0;
    bool has_ended = child > 0 && waitpid(child, &status, 0) == child;
    bool is_killed = WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL;
    if (!has_ended || (status != 0 && !is_killed)) {
        bench_fail("a child process has failed");
    }
}

void contender_space(const struct contender *contender, const struct bench_options *options)
{
    contender_run_in_child(load_and_die, contender, options);
    contender_run_in_child(overwrite_and_die, contender, options);
    contender_run_in_child(delete_all, contender, options);
}

/* -- A table that is larger than memory -- */

/* Run @count operations on keys of @store that are drawn uniformly, of which @put_percent are puts,
 * and return their rate. */
static double mix_rate(const struct contender *contender,
                       void *store,
                       uint64_t *state,
                       uint64_t count,
                       uint64_t put_percent)
{
    void *reader = contender->reader_open(store);
    uint64_t begin_ns = bench_begin();
    for (uint64_t done = 0; done < count; done++) {
        uint8_t key[CONTENDER_KEY_BYTES];
        contender_key(contender_draw(state, LARGE_KEYS), key);
        bool is_put = done % ROUND_OPERATIONS < put_percent;
        if (is_put && contender->refresh) {
            contender->refresh(reader);
        }
        if (is_put) {
            contender->put_alone(store, key, filler, sizeof filler);
        } else if (!contender->get(reader, key)) {
            bench_fail("a stored key was not found");
        }
    }
    double rate = bench_rate(count, bench_end(begin_ns));
    contender->reader_close(reader);
    return rate;
}

static double full_scan_rate(const struct contender *contender, void *store)
{
    void *reader = contender->reader_open(store);
    uint64_t begin_ns = bench_begin();
    if (contender->scan(reader) != LARGE_KEYS) {
        bench_fail("a scan has missed keys");
    }
    double rate = bench_rate(LARGE_KEYS, bench_end(begin_ns));
    contender->reader_close(reader);
    return rate;
}

static void *load_large(const struct contender *contender,
                        const struct bench_options *options,
                        size_t batch_keys)
{
    const uint64_t memory_bytes = (uint64_t)LARGE_KEYS * LARGE_VALUE_BYTES / TIMES_MEMORY;
    void *store = contender->open(options, (struct contender_plan){.keys = LARGE_KEYS,
                                                                   .is_ordered = true,
                                                                   .memory_bytes = memory_bytes});
    uint8_t *keys = bench_memory(LARGE_KEYS * CONTENDER_KEY_BYTES);
    for (uint64_t number = 0; number < LARGE_KEYS; number++) {
        contender_key(number, keys + number * CONTENDER_KEY_BYTES);
    }
    for (size_t first = 0; first < LARGE_KEYS; first += batch_keys) {
        contender->put_batch(store, keys + first * CONTENDER_KEY_BYTES,
                             MIN(batch_keys, LARGE_KEYS - first), filler, sizeof filler);
    }
    free(keys);
    contender->settle(store);
    return store;
}

void contender_larger_than_memory(const struct contender *contender,
                                  const struct bench_options *options,
                                  size_t batch_keys)
{
    void *store = load_large(contender, options, batch_keys);
    uint64_t state = 1;

    (void)sleep(2); /* Background work may go on. */
    (void)mix_rate(contender, store, &state, LARGE_KEYS, 0);
    print_rate("get, warm", mix_rate(contender, store, &state, LARGE_KEYS, 0));
    print_rate("scan", full_scan_rate(contender, store));
    (void)visit_files(contender, options, true);
    print_rate("get, cold", mix_rate(contender, store, &state, COLD_GETS, 0));
    (void)full_scan_rate(contender, store);
    print_rate("80 % get, 20 % put", mix_rate(contender, store, &state, LARGE_KEYS, 20));
    contender->close(store, options);
}
