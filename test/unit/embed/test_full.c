/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a real full disk, using a small tmpfs in a child process's own mount namespace.
 *
 * Whether the segments or the WAL run out of space first, appends must fail instead of blocking,
 * reads must keep working, and appends must resume once space is freed.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <pyralog/kv.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include "embed_case.h"

enum { BALLAST_BYTES = 8 << 20, SECONDS_MAX = 60, STATUS_SKIPPED = 77 };

struct full {
    const char *dir;
    enum pyr_sync sync;
    uint32_t wal_files_max;
    size_t record_bytes;
    bool is_wal_first; /* Do not flush to segments before the WAL is full. */
};

static bool file_write(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    bool is_written = fd >= 0 && write(fd, text, strlen(text)) == (ssize_t)strlen(text);
    (void)close(fd);
    return is_written;
}

/* Enter a new mount namespace. A non-root process first becomes root in a new user namespace. */
static bool namespace_enter(void)
{
    char users[64];
    char groups[64];
    (void)snprintf(users, sizeof users, "0 %u 1", (unsigned)geteuid());
    (void)snprintf(groups, sizeof groups, "0 %u 1", (unsigned)getegid());
    bool is_root = geteuid() == 0;
    if (unshare(CLONE_NEWNS | (is_root ? 0 : CLONE_NEWUSER)) != 0) {
        return false;
    }
    return is_root ||
           (file_write("/proc/self/setgroups", "deny") && file_write("/proc/self/uid_map", users) &&
            file_write("/proc/self/gid_map", groups));
}

/* Mount a 32 MiB tmpfs at @dir and fill a quarter of it with ballast. Exits with the skip status
 * if that is not permitted. */
static void disk_make(const char *dir)
{
    if (!namespace_enter() || mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0 ||
        mount("tmpfs", dir, "tmpfs", 0, "size=32m") != 0) {
        _exit(STATUS_SKIPPED);
    }
    int fd = open(embed_path(dir, "ballast"), O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    CHECK(fd >= 0);
    CHECK_INT(posix_fallocate(fd, 0, BALLAST_BYTES), 0);
    CHECK_INT(close(fd), 0);
}

static struct pyr_log *full_open(const struct full *full)
{
    struct pyr_store_options store_options;
    embed_store_options(&store_options);
    store_options.wal_files_max = full->wal_files_max;
    if (full->is_wal_first) {
        store_options.cache_bytes_max = 64 << 20;
        store_options.max_buffer_time_ms = 3600 * 1000;
    }
    struct pyr_log_options options;
    embed_log_options(&options, full->sync);
    options.store = &store_options;
    return embed_open(embed_path(full->dir, "data"), &options);
}

/* Append @record until the disk is full, and return the number of successful appends. */
static int64_t full_fill(struct pyr_log *log, const struct pyr_record *record)
{
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    int64_t appended = 0;
    while (err == PYR_OK) {
        err = pyr_log_append(log, record, nullptr, &error);
        appended += err == PYR_OK;
    }
    CHECK_ERR(err, PYR_ERR_DISK_FULL, error);
    return appended;
}

static void fill_and_free(void *ctx)
{
    const struct full *full = ctx;
    (void)alarm(SECONDS_MAX); /* Kill the child if it hangs. */
    disk_make(full->dir);
    struct pyr_log *log = full_open(full);
    char *data = calloc(1, full->record_bytes);
    CHECK(data != nullptr);
    const struct pyr_record record = {.value = data, .value_bytes = full->record_bytes};
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    int64_t appended = full_fill(log, &record);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_end, appended); /* The rejected append used no offset. */
    CHECK(!stat.has_failed);
    struct pyr_reader *reader = nullptr;
    struct pyr_record read;
    CHECK_OK(pyr_reader_open(log, PYR_READ_FIRST, &reader, &error), error);
    for (int64_t offset = 0; offset < stat.offset_committed; offset++) {
        CHECK_OK(pyr_reader_next(reader, 0, &read, &error), error);
        CHECK_INT(read.offset, offset);
    }
    pyr_reader_close(reader);

    CHECK_INT(unlink(embed_path(full->dir, "ballast")), 0);
    while ((err = pyr_log_append(log, &record, nullptr, &error)) == PYR_ERR_DISK_FULL) {
        (void)usleep(1000);
    }
    CHECK_OK(err, error);
    CHECK_CLOSE(log);
    log = full_open(full);
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_end, appended + 1);
    CHECK_CLOSE(log);
    free(data);
    (void)printf("done\n");
}

/* Fill the remaining space, including any that the store frees after a failed write. */
static void fill_remaining_space(const char *dir)
{
    static const char block[4096];
    int fd = open(embed_path(dir, "rest"), O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    CHECK(fd >= 0);
    for (int round = 0; round < 5; round++) {
        while (write(fd, block, sizeof block) > 0) {
        }
        (void)usleep(20000);
    }
    CHECK_INT(close(fd), 0);
}

/* Close the log while acknowledged records are only in memory. Everything reported as durable must
 * survive, even if the store is reopened on the full disk with a cache smaller than its WAL. */
static void fill_and_close(void *ctx)
{
    struct full *full = ctx;
    (void)alarm(SECONDS_MAX); /* Kill the child if it hangs. */
    disk_make(full->dir);
    struct pyr_log *log = full_open(full);
    char *data = calloc(1, full->record_bytes);
    CHECK(data != nullptr);
    const struct pyr_record record = {.value = data, .value_bytes = full->record_bytes};
    struct pyr_error error;
    int64_t appended = full_fill(log, &record);
    fill_remaining_space(full->dir);
    enum pyr_err err = pyr_log_sync(log, &error);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    int64_t durable = stat.offset_durable;
    CHECK_INT(stat.offset_end, appended);
    if (err != PYR_OK) {
        CHECK_ERR(err, PYR_ERR_DISK_FULL, error);
        CHECK(strstr(error.message, "in memory only") != nullptr);
    } else {
        CHECK_INT(durable, appended); /* A WAL retry used the remaining space. */
    }
    err = pyr_log_close(log, &error);
    if (err != PYR_OK) {
        CHECK_ERR(err, PYR_ERR_FAILED, error);
        CHECK(strstr(error.message, "may be lost") && strstr(error.message, "in memory only"));
    } else {
        durable = appended;
    }

    full->is_wal_first = false;
    for (int start = 0; start < 3; start++) {
        if (start == 2) {
            CHECK_INT(unlink(embed_path(full->dir, "ballast")), 0);
        }
        log = full_open(full);
        pyr_log_stat(log, &stat);
        CHECK(stat.offset_end >= durable);
        CHECK(stat.offset_end <= appended);
        CHECK_CLOSE(log);
    }
    free(data);
    (void)printf("done\n");
}

/* A thread that puts new keys into a table until it is stopped or gets an error. */
struct putter {
    struct pyr_kv *kv;
    size_t bytes;
    uint64_t number;
    _Atomic uint64_t count; /* Successful puts. */
    atomic_bool *should_stop;
};

static void *put_until_stopped(void *ctx)
{
    struct putter *putter = ctx;
    char *value = calloc(1, putter->bytes);
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && !atomic_load(putter->should_stop)) {
        uint64_t key = putter->number << 32 | atomic_load(&putter->count);
        err = pyr_kv_put(putter->kv, &key, sizeof key, value, putter->bytes, &error);
        (void)atomic_fetch_add(&putter->count, err == PYR_OK);
    }
    if (err != PYR_OK) {
        CHECK_ERR(err, PYR_ERR_DISK_FULL, error);
    }
    free(value);
    return nullptr;
}

/* Wait until both threads stop making progress, because they failed or are blocked. */
static void wait_until_stalled(const struct putter putters[2])
{
    uint64_t before = UINT64_MAX;
    uint64_t now = 0;
    while (now != before) {
        before = now;
        (void)usleep(300000);
        now = atomic_load(&putters[0].count) + atomic_load(&putters[1].count);
    }
}

/* Fill the disk through a table. The table and its log must contain exactly the successful puts. */
static void fill_table(void *ctx)
{
    const struct full *full = ctx;
    (void)alarm(SECONDS_MAX); /* Kill the child if it hangs. */
    disk_make(full->dir);
    struct pyr_store *store = embed_open_store(embed_path(full->dir, "data"));
    struct pyr_kv *kv = nullptr;
    struct pyr_error error;
    CHECK_OK(pyr_kv_open(store, "table", nullptr, &kv, &error), error);
    atomic_bool should_stop = false;
    struct putter putters[2];
    pthread_t threads[2];
    for (uint64_t index = 0; index < 2; index++) {
        putters[index] = (struct putter){kv, full->record_bytes, index, 0, &should_stop};
        CHECK_INT(pthread_create(&threads[index], nullptr, put_until_stopped, &putters[index]), 0);
    }
    wait_until_stalled(putters);
    atomic_store(&should_stop, true);
    CHECK_INT(unlink(embed_path(full->dir, "ballast")), 0);
    for (int index = 0; index < 2; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }
    uint64_t count = atomic_load(&putters[0].count) + atomic_load(&putters[1].count);
    for (int start = 0; start < 2; start++) {
        struct pyr_kv_stats stat;
        CHECK_INT(pyr_kv_stat(kv, 0, &stat, nullptr), PYR_OK);
        CHECK_INT(stat.keys, count);
        CHECK_CLOSE(kv);
        CHECK_OK(pyr_kv_open(store, "table", nullptr, &kv, &error), error);
    }
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
    (void)printf("done\n");
}

static void check_full(void (*body)(void *ctx),
                       enum pyr_sync sync,
                       uint32_t wal_files_max,
                       size_t record_bytes)
{
    bool is_wal_first = body == fill_and_close;
    struct full full = {case_dir(), sync, wal_files_max, record_bytes, is_wal_first};
    pid_t child = 0;
    FILE *stream = embed_child(body, &full, &child);
    char line[256] = "";
    while (fgets(line, sizeof line, stream) && strcmp(line, "done\n") != 0) {
        print_message("%s", line);
    }
    (void)fclose(stream);
    int status = embed_reap(child);
    if (WIFEXITED(status) && WEXITSTATUS(status) == STATUS_SKIPPED) {
        case_skip("cannot create a mount namespace");
    }
    CHECK_INT(status, 0);
    CHECK_TEXT(line, "done\n");
}

/* With few WAL files, the segments hit the full disk first, and then the WAL fills up. */
TEST(full, rejects_then_resumes_when_segments_fill_the_disk)
{
    check_full(fill_and_free, PYR_SYNC_ALWAYS, 4, 100000);
    check_full(fill_and_free, PYR_SYNC_BATCH, 4, 100000);
}

/* With many WAL files, creating the next one fails first. Regression test: a single appender used
 * to hang. */
TEST(full, rejects_then_resumes_when_the_wal_fills_the_disk)
{
    check_full(fill_and_free, PYR_SYNC_ALWAYS, 64, 100000);
    check_full(fill_and_free, PYR_SYNC_BATCH, 64, 3000);
    check_full(fill_and_free, PYR_SYNC_OS, 64, 3000);
}

/* With the policies `batch` and `os`, closing on a full disk can lose acknowledged records. A sync
 * must report this instead of blocking, and the close must return. */
TEST(full, reports_unsynced_records_and_closes)
{
    check_full(fill_and_close, PYR_SYNC_BATCH, 64, 3000);
    check_full(fill_and_close, PYR_SYNC_OS, 64, 3000);
}

/* With some value sizes a writer blocks until there is space, which is allowed. */
TEST(full, keeps_a_table_consistent_with_its_log)
{
    check_full(fill_table, PYR_SYNC_ALWAYS, 4, 38436);
    check_full(fill_table, PYR_SYNC_ALWAYS, 4, 100000);
}

/* -- The reserve for compaction (embed/disk_space.c) -- */

enum { THIRD_OF_DISK_BYTES = (32 << 20) / 3, KEYS_PER_WRITE = 50 };

struct small_table {
    const struct full *full;
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_error error;
};

static void small_table_open(struct small_table *table)
{
    const struct pyr_kv_options options = {.sync = table->full->sync};
    const char *path = embed_path(table->full->dir, "data");

    CHECK_OK(pyr_store_open(path, nullptr, &table->store, &table->error), table->error);
    CHECK_OK(pyr_kv_open(table->store, "table", &options, &table->kv, &table->error), table->error);
}

static void small_table_close(struct small_table *table)
{
    CHECK_CLOSE(table->kv);
    CHECK_CLOSE(table->store);
}

static struct small_table small_table_create(const struct full *full)
{
    struct small_table table = {.full = full};

    (void)alarm(SECONDS_MAX); /* Kill the child if it hangs. */
    disk_make(full->dir);
    CHECK_INT(unlink(embed_path(full->dir, "ballast")), 0);
    small_table_open(&table);
    return table;
}

/* Put or delete the KEYS_PER_WRITE keys of @group. */
static enum pyr_err write_group(struct small_table *table, uint64_t group, bool is_delete)
{
    static const char value[1000];
    uint64_t keys[KEYS_PER_WRITE];
    struct pyr_kv_change changes[KEYS_PER_WRITE];

    for (size_t index = 0; index < KEYS_PER_WRITE; index++) {
        keys[index] = (group * KEYS_PER_WRITE) + index;
        changes[index] = (struct pyr_kv_change){.key = &keys[index],
                                                .key_bytes = sizeof *keys,
                                                .kind = is_delete ? PYR_KV_DELETE : PYR_KV_PUT};
        if (!is_delete) {
            changes[index].value = value;
            changes[index].value_bytes = table->full->record_bytes;
        }
    }
    return pyr_kv_write(table->kv, changes, KEYS_PER_WRITE, nullptr, &table->error);
}

static void overwrite_a_third(void *ctx)
{
    struct small_table table = small_table_create(ctx);
    const uint64_t group_count = THIRD_OF_DISK_BYTES / (KEYS_PER_WRITE * table.full->record_bytes);

    for (int start = 0; start < 2; start++) {
        for (uint64_t turn = 0; turn < 5 * group_count; turn++) {
            CHECK_OK(write_group(&table, turn * 7919 % group_count, false), table.error);
        }
        small_table_close(&table);
        small_table_open(&table);
    }
    struct pyr_kv_stats stats;
    CHECK_OK(pyr_kv_stat(table.kv, 0, &stats, &table.error), table.error);
    CHECK_INT(stats.keys, group_count * KEYS_PER_WRITE);
    small_table_close(&table);
    (void)printf("done\n");
}

TEST(full, a_table_of_a_third_of_the_disk_keeps_taking_overwrites)
{
    check_full(overwrite_a_third, PYR_SYNC_ALWAYS, 0, 1000);
    check_full(overwrite_a_third, PYR_SYNC_OS, 0, 1000);
}

static void fill_and_delete(void *ctx)
{
    struct small_table table = small_table_create(ctx);
    uint64_t end = 0;

    for (int round = 0; round < 2; round++) {
        const uint64_t first = end;
        while (write_group(&table, end, false) == PYR_OK) {
            end++;
        }
        CHECK_INT(table.error.code, PYR_ERR_DISK_FULL);
        CHECK((end - first) * KEYS_PER_WRITE * (table.full->record_bytes + 16) >
              THIRD_OF_DISK_BYTES);
        small_table_close(&table);
        small_table_open(&table);

        for (uint64_t group = first; group < end; group++) {
            CHECK_OK(write_group(&table, group, true), table.error);
        }
    }
    small_table_close(&table);
    (void)printf("done\n");
}

/* The tombstones of small values need several times the reserve. */
TEST(full, a_table_that_fills_the_disk_can_be_emptied_and_filled_again)
{
    check_full(fill_and_delete, PYR_SYNC_OS, 0, 1000);
    check_full(fill_and_delete, PYR_SYNC_OS, 0, 16);
}
