/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How long does it take to open a store after a crash?
 *
 * A child process appends 512 MiB without a checkpoint and kills itself. The store is then opened
 * with its files either in the page cache or evicted from it. Throughput counts only the recovered
 * records' bytes. The benchmark checks that all records were replayed and that the last one is
 * readable.
 *
 * The reference is one thread that reads, checksums and copies the same amount of the WAL to new
 * memory. That is the minimum work for recovery, although several threads can overlap it.
 *
 * The cases with 1000 logs, each with one record in the WAL, measure the cost per log.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/checksum.h"
#include "base/limits.h"
#include "common/bench.h"
#include "log/embedded.h"

/* Enough batches for 512 MiB of records. */
enum {
    BATCH_RECORDS = 1000,
    BATCH_BYTES = BATCH_RECORDS * EMBEDDED_RECORD_BYTES,
    BATCHES = ((512 << 20) + BATCH_BYTES - 1) / BATCH_BYTES
};

#define RECOVERED_BYTES ((double)BATCHES * BATCH_BYTES)

enum { MANY_LOGS = 1000 };

enum { WAL_FILES = 24, NEVER_MS = 3600 * 1000 };

#define CACHE_BYTES       (UINT64_C(4) << 30)
#define PIECE_BYTES       ((size_t)1 << 20)
#define WARM_MEMORY_BYTES ((size_t)1 << 30)
#define STRAIGHT_BYTES    ((size_t)4 << 20)
#define LARGE_PAGE_BYTES  ((size_t)2 << 20)
#define NS_A_SECOND       1e9
#define STRAIGHT_NAME     "one straight thread"
#define BYTES_A_GB        1e9

static struct embedded_options crash_options(void)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_ALWAYS);
    wanted.record_count = BATCH_RECORDS;
    wanted.store.wal_files_max = WAL_FILES;
    wanted.store.cache_max_size = CACHE_BYTES;
    wanted.store.max_buffer_time_ms = NEVER_MS;
    wanted.log.retention_bytes = 0;
    return wanted;
}

/* In the child: append, then crash. */
static _Noreturn void append_and_die(const struct bench_options *options)
{
    struct embedded_options wanted = crash_options();
    struct embedded embedded;
    embedded_open(&embedded, options, &wanted);
    for (int batch = 0; batch < BATCHES; batch++) {
        embedded_append(&embedded);
    }
    (void)kill(getpid(), SIGKILL);
    abort();
}

/* In the child: append to many logs, then crash. */
static _Noreturn void make_logs_and_die(const struct bench_options *options)
{
    struct embedded_options wanted = crash_options();
    char path[PATH_BYTES_MAX];
    bench_path(options, wanted.name, path, sizeof path);
    bench_remove(options, wanted.name);
    struct pyr_error error;
    struct pyr_store *store = NULL;
    bench_must(pyr_store_open(path, &wanted.store, &store, &error), &error, "open");
    for (uint32_t number = 0; number < MANY_LOGS; number++) {
        struct pyr_log *log = NULL;
        struct pyr_receipt receipt;
        const struct pyr_record record = {.value = "x", .value_bytes = 1};
        bench_must(pyr_store_log(store, "bench", number, &wanted.log, &log, &error), &error,
                   "open a log");
        bench_must(pyr_log_append(log, &record, &receipt, &error), &error, "append");
    }
    (void)kill(getpid(), SIGKILL);
    abort();
}

static void read_file(int fd)
{
    uint8_t *piece = malloc(PIECE_BYTES);
    ssize_t count = piece ? 1 : 0;
    while (count > 0) {
        count = read(fd, piece, PIECE_BYTES);
    }
    free(piece);
}

static void drop_file(int fd)
{
    (void)fdatasync(fd); /* Dirty pages cannot be dropped. */
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

/* Call @prepare for each regular file below @path. */
static void prepare_files(char *path, void (*prepare)(int fd))
{
    FTS *walk = fts_open((char *[]){path, NULL}, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    if (!walk) {
        bench_fail("list '%s': %s", path, strerror(errno));
    }
    for (const FTSENT *entry = fts_read(walk); entry; entry = fts_read(walk)) {
        int fd = entry->fts_info == FTS_F ? open(entry->fts_path, O_RDONLY | O_CLOEXEC) : -1;
        if (fd >= 0) {
            prepare(fd);
            (void)close(fd);
        }
    }
    (void)fts_close(walk);
}

/* Exit unless the last record of @store can be read. */
static void check_readable(struct pyr_store *store, const struct embedded_options *wanted)
{
    struct pyr_error error;
    struct pyr_log *log = NULL;
    bench_must(pyr_store_log(store, "bench", 0, &wanted->log, &log, &error), &error, "open");
    struct pyr_reader *reader = NULL;
    int64_t offset = (int64_t)BATCHES * BATCH_RECORDS - 1;
    bench_must(pyr_reader_open(log, offset, &reader, &error), &error, "read");
    struct pyr_record record;
    bench_must(pyr_reader_next(reader, 0, &record, &error), &error, "read");
    if (record.offset != offset || record.value_bytes != EMBEDDED_RECORD_BYTES) {
        bench_fail("record %lld is not the one appended", (long long)offset);
    }
    pyr_reader_close(reader);
    pyr_log_close(log);
}

/* -- Reference measurement -- */

/* Read, checksum and copy up to @count_max bytes of the WAL file at @path to @to. Return the byte
 * count. */
static size_t reference_copy_file(const char *path,
                                  int flags,
                                  uint8_t *piece,
                                  uint8_t *to,
                                  size_t count_max)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | flags);
    if (fd < 0) {
        bench_fail("open '%s': %s", path, strerror(errno));
    }
    size_t done = 0;
    ssize_t count = 1;
    while (count > 0 && done < count_max) {
        count = read(fd, piece, STRAIGHT_BYTES);
        size_t wanted = count_max - done;
        size_t used = count <= 0 ? 0 : (size_t)count < wanted ? (size_t)count : wanted;
        bench_use(checksum_crc32c(0, (struct bytes){piece, used}));
        memcpy(to + done, piece, used);
        done += used;
    }
    (void)close(fd);
    if (count < 0) {
        bench_fail("read '%s': %s", path, strerror(errno));
    }
    return done;
}

/* Return the seconds that one thread takes to read, checksum and copy the store's WAL. */
static double reference(const char *dir, int flags)
{
    size_t space_bytes = align_up((size_t)RECOVERED_BYTES, LARGE_PAGE_BYTES);
    uint8_t *piece = bench_memory(STRAIGHT_BYTES);
    uint64_t start_ns = bench_now_ns();
    uint8_t *space = aligned_alloc(LARGE_PAGE_BYTES, space_bytes);
    if (!space) {
        bench_fail("no memory for %zu bytes", space_bytes);
    }
    (void)madvise(space, space_bytes, MADV_HUGEPAGE); /* The write cache also uses huge pages. */
    size_t done = 0;
    for (unsigned slot = 0; done < (size_t)RECOVERED_BYTES; slot++) {
        char path[PATH_BYTES_MAX];
        int count = snprintf(path, sizeof path, "%s/wal/1.0/%08u.wal", dir, slot);
        if (count < 0 || (size_t)count >= sizeof path) {
            bench_fail("--dir: '%s' is too long", dir);
        }
        done +=
            reference_copy_file(path, flags, piece, space + done, (size_t)RECOVERED_BYTES - done);
    }
    uint64_t spent_ns = bench_now_ns() - start_ns;
    free(space);
    free(piece);
    return (double)spent_ns / NS_A_SECOND;
}

/* -- Recovering -- */

/* How to prepare the page cache, and the open flags for the reference measurement. */
struct source {
    void (*prepare)(int fd);
    int flags;
};

struct seconds {
    double opening;
    double reference;
};

static struct pyr_store *open_timed(const char *path,
                                    struct pyr_recovery *ret_recovery,
                                    double *ret_seconds)
{
    struct embedded_options wanted = crash_options();
    struct pyr_store *store = NULL;
    struct pyr_error error;
    uint64_t start_ns = bench_begin();
    bench_must(pyr_store_open(path, &wanted.store, &store, &error), &error, "open");
    *ret_seconds = (double)bench_end(start_ns) / NS_A_SECOND;
    pyr_store_recovery(store, ret_recovery);
    return store;
}

/* Crash, prepare the page cache, then time the reference and the recovery. */
static struct seconds recover(const struct bench_options *options, const struct source *source)
{
    bench_crash(options, append_and_die);
    struct embedded_options wanted = crash_options();
    char path[PATH_BYTES_MAX];
    bench_path(options, wanted.name, path, sizeof path);
    prepare_files(path, source->prepare);
    bench_warm_memory(options, WARM_MEMORY_BYTES);
    struct seconds seconds = {.reference = reference(path, source->flags)};
    bench_warm_memory(options, WARM_MEMORY_BYTES);

    struct pyr_recovery recovery;
    struct pyr_store *store = open_timed(path, &recovery, &seconds.opening);
    check_readable(store, &wanted);
    pyr_store_close(store);
    bench_remove(options, wanted.name);

    if (recovery.was_clean || recovery.records < (uint64_t)BATCHES * BATCH_RECORDS) {
        bench_fail("recovery found %llu records only", (unsigned long long)recovery.records);
    }
    return seconds;
}

static void from_memory(const char *name, const struct bench_options *options)
{
    struct seconds seconds = recover(options, &(struct source){.prepare = read_file});
    double recovered_gib = RECOVERED_BYTES / (double)GIB;
    bench_print(&(struct bench_result){.name = name,
                                       .value = recovered_gib / seconds.opening,
                                       .unit = "GiB/s",
                                       .sync = "always",
                                       .against = STRAIGHT_NAME,
                                       .against_value = recovered_gib / seconds.reference});
}

static void from_device(const char *name, const struct bench_options *options)
{
    const struct source source = {.prepare = drop_file, .flags = O_DIRECT};
    struct seconds seconds = recover(options, &source);
    double recovered_gb = RECOVERED_BYTES / BYTES_A_GB;
    bench_print(&(struct bench_result){.name = name,
                                       .value = seconds.opening / recovered_gb,
                                       .unit = "s per GB",
                                       .sync = "always",
                                       .against = STRAIGHT_NAME,
                                       .against_value = seconds.reference / recovered_gb});
}

/* -- Many logs -- */

static void many_logs(const char *name,
                      const struct bench_options *options,
                      void (*prepare)(int fd))
{
    bench_crash(options, make_logs_and_die);
    struct embedded_options wanted = crash_options();
    char path[PATH_BYTES_MAX];
    bench_path(options, wanted.name, path, sizeof path);
    prepare_files(path, prepare);
    bench_warm_memory(options, WARM_MEMORY_BYTES);

    struct pyr_recovery recovery;
    double seconds = 0;
    struct pyr_store *store = open_timed(path, &recovery, &seconds);
    pyr_store_close(store);
    bench_remove(options, wanted.name);
    if (recovery.records < MANY_LOGS) {
        bench_fail("recovery found %llu records only", (unsigned long long)recovery.records);
    }
    bench_print(
        &(struct bench_result){.name = name, .value = seconds, .unit = "s", .sync = "always"});
}

static void many_logs_from_memory(const char *name, const struct bench_options *options)
{
    many_logs(name, options, read_file);
}

static void many_logs_from_device(const char *name, const struct bench_options *options)
{
    many_logs(name, options, drop_file);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"recovery after a kill, from memory", from_memory},
        {"recovery after a kill, from the device", from_device},
        {"1000 logs after a kill, from memory", many_logs_from_memory},
        {"1000 logs after a kill, from the device", many_logs_from_device},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
