/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the embedded log on a real full file system: 12 MiB of ext4 on a loop device. Skipped
 * without root; test_full.c covers the simulated disk.
 *
 * A ballast file next to the store is deleted to free space.
 */
#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"

enum {
    PATH_CAPACITY = 512,
    APPENDS_MAX = 100000,
    RESUME_TRIES = 200,
    VALUE_BYTES = 4000,
};

/* Run @command in @dir. */
static bool shell(const char *command, const char *dir)
{
    char line[PATH_CAPACITY];
    (void)snprintf(line, sizeof line, "cd '%s' && %s", dir, command);
    return system(line) == 0;
}

/* Append until an error occurs and return it. Adds the number of appended records to *@total. */
static enum pyr_err fill(struct pyr_log *log, int64_t *total, struct pyr_error *error)
{
    static char value[VALUE_BYTES];
    enum pyr_err err = PYR_OK;
    for (int number = 0; err == PYR_OK && number < APPENDS_MAX; number++) {
        memcpy(value, total, sizeof *total);
        struct pyr_record record = {.value = value, .value_bytes = sizeof value};
        struct pyr_receipt receipt;
        err = pyr_log_append(log, &record, &receipt, error);
        if (err == PYR_OK) {
            assert_int_equal(receipt.offset, *total);
            (*total)++;
        }
    }
    return err;
}

static void read_all(struct pyr_log *log, int64_t total)
{
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    int64_t count = 0;
    assert_int_equal(pyr_reader_open(log, PYR_READ_FIRST, &reader, nullptr), PYR_OK);
    while (pyr_reader_next(reader, 0, &record, nullptr) == PYR_OK) {
        assert_int_equal(record.offset, count);
        assert_memory_equal(record.value, &count, sizeof count);
        count++;
    }
    assert_true(count >= total);
    pyr_reader_close(reader);
}

static struct pyr_log *log_open(const char *path)
{
    struct pyr_store_options store = {0};
    struct pyr_log_options options = {0};
    struct pyr_log *log = nullptr;
    struct pyr_error error = {0};
    store.wal_file_bytes = 256 << 10;
    store.wal_files_max = 4;
    store.cache_bytes_max = 1 << 20;
    store.max_buffer_time_ms = 20;
    options.segment_bytes = 1 << 20;
    options.store = &store;
    if (pyr_log_open(path, &options, &log, &error) != PYR_OK) {
        (void)printf("# %s\n", error.message);
    }
    assert_non_null(log);
    return log;
}

/* Fill the disk, read, free space, append again, reopen, and read. */
static void fill_and_recover(const char *dir)
{
    char path[PATH_CAPACITY];
    char ballast[PATH_CAPACITY];
    int64_t total = 0;
    struct pyr_error error = {0};
    (void)snprintf(path, sizeof path, "%s/disk/data", dir);
    (void)snprintf(ballast, sizeof ballast, "%s/disk/ballast", dir);
    int fd = open(ballast, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    assert_int_equal(posix_fallocate(fd, 0, 3 << 20), 0);
    (void)close(fd);
    struct pyr_log *log = log_open(path);
    assert_int_equal(fill(log, &total, &error), PYR_ERR_DISK_FULL);
    (void)printf("# full after %lld records: %s\n", (long long)total, error.message);
    read_all(log, total);
    assert_int_equal(unlink(ballast), 0);
    sync(); /* ext4 frees a deleted file's space only once the deletion is committed. */
    enum pyr_err err = PYR_ERR_DISK_FULL;
    int64_t before = total;
    for (int tries = 0; total == before && tries < RESUME_TRIES; tries++) {
        const struct timespec pause = {.tv_nsec = 20000000};
        (void)nanosleep(&pause, nullptr);
        err = fill(log, &total, &error);
        /* Still full, or full again after a few records. */
        assert_int_equal(err, PYR_ERR_DISK_FULL);
    }
    (void)printf("# then: %s\n", error.message);
    assert_true(total > before);
    (void)printf("# full again after %lld records\n", (long long)total);
    CHECK_INT(pyr_log_close(log, nullptr), PYR_OK);
    log = log_open(path);
    read_all(log, total);
    CHECK_INT(pyr_log_close(log, nullptr), PYR_OK);
}

TEST(full, real_file_system_rejects_appends_then_recovers)
{
    const char *dir = case_dir();
    if (geteuid() != 0) {
        case_skip("a loop device needs root");
    }
    if (!shell("truncate -s 12M image && mkfs.ext4 -q -m 0 image", dir) ||
        !shell("mkdir disk && mount -o loop image disk", dir)) {
        case_skip("no loop device can be mounted here");
    }
    fill_and_recover(dir);
    assert_true(shell("umount disk", dir));
}
