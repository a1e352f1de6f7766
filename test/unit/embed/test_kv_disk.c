/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a table keeps on disk: what survives a kill, and how much space it takes.
 */
#include <dirent.h>
#include <pyralog/kv.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "embed/kv.h"
#include "embed_case.h"
#include "wal/wal_limits.h"

enum { KEY_BYTES = 16, VALUE_BYTES = 1000 };

/* A store with one table. */
struct fixture {
    const char *dir;
    struct pyr_kv_options options;
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_error error;
};

static struct fixture make_fixture(void)
{
    struct fixture fixture = {.dir = embed_path(case_dir(), "data")};
    pyr_kv_options_init(&fixture.options);
    fixture.options.sync = PYR_SYNC_OS;
    return fixture;
}

/* Unlike in the other tests, the store has WAL files of the default size. */
static void open_table(struct fixture *fixture)
{
    struct pyr_store_options options;
    embed_store_options(&options);
    options.wal_file_bytes = 0;
    options.wal_files_max = 0;
    CHECK_OK(pyr_store_open(fixture->dir, &options, &fixture->store, &fixture->error),
             fixture->error);
    CHECK_OK(pyr_kv_open(fixture->store, "table", &fixture->options, &fixture->kv, &fixture->error),
             fixture->error);
}

static void close_table(struct fixture *fixture)
{
    pyr_kv_close(fixture->kv);
    pyr_store_close(fixture->store);
}

/* Set the keys from @first to @end to a value that is filled with @fill, one write at a time. */
static void put_keys(struct fixture *fixture, int first, int end, uint8_t fill)
{
    uint8_t value[VALUE_BYTES];
    memset(value, fill, sizeof value);
    for (int number = first; number < end; number++) {
        char key[KEY_BYTES + 1];
        (void)snprintf(key, sizeof key, "%016d", number);
        CHECK_OK(pyr_kv_put(fixture->kv, key, KEY_BYTES, value, sizeof value, &fixture->error),
                 fixture->error);
    }
}

static uint64_t key_count(const struct fixture *fixture)
{
    struct pyr_kv_stat stat;
    pyr_kv_stat(fixture->kv, &stat);
    return stat.keys;
}

/* -- Kills -- */

enum { KILLED_KEYS = 300 };

static void put_and_die(void *ctx)
{
    open_table(ctx);
    put_keys(ctx, 0, KILLED_KEYS, 1);
    (void)raise(SIGKILL);
}

TEST(kv_disk, keeps_every_write_through_a_kill_without_fsync)
{
    struct fixture fixture = make_fixture();
    fixture.options.write_through = true;
    pid_t child = 0;
    FILE *stream = embed_child(put_and_die, &fixture, &child);
    CHECK_INT(embed_reap(child), SIGKILL);
    (void)fclose(stream);

    open_table(&fixture);
    CHECK_INT(key_count(&fixture), KILLED_KEYS);
    close_table(&fixture);
}

/* -- Disk space -- */

enum { LOADED_KEYS = 24000 };

/* Return the disk space of the files in the directory @name of the store. */
static uint64_t disk_bytes(const struct fixture *fixture, const char *name)
{
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", fixture->dir, name);
    DIR *dir = opendir(path);
    CHECK(dir);
    uint64_t bytes = 0;
    for (const struct dirent *file = readdir(dir); file; file = readdir(dir)) {
        struct stat status;
        if (fstatat(dirfd(dir), file->d_name, &status, 0) == 0 && S_ISREG(status.st_mode)) {
            bytes += (uint64_t)status.st_blocks * 512;
        }
    }
    (void)closedir(dir);
    return bytes;
}

/* Return the size of the largest WAL file. */
static int64_t wal_file_bytes_max(const struct fixture *fixture)
{
    int64_t bytes = 0;
    for (int slot = 0; slot < WAL_FILES_DEFAULT + WAL_FILES_RESERVED; slot++) {
        char path[PATH_BYTES_MAX];
        struct stat status;
        (void)snprintf(path, sizeof path, "%s/wal/1.0/%08d.wal", fixture->dir, slot);
        if (stat(path, &status) == 0) {
            bytes = MAX(bytes, status.st_size);
        }
    }
    CHECK(bytes > 0);
    return bytes;
}

TEST(kv_disk, shrinks_the_wal_when_closed)
{
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    put_keys(&fixture, 0, LOADED_KEYS, 1);
    close_table(&fixture);
    CHECK(wal_file_bytes_max(&fixture) <= MIB);
    CHECK(disk_bytes(&fixture, "wal/1.0") <= 10 * MIB);

    open_table(&fixture);
    CHECK_INT(key_count(&fixture), LOADED_KEYS);
    close_table(&fixture);
}

SLOW_TEST(kv_disk, shrinks_the_wal_when_idle)
{
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    put_keys(&fixture, 0, LOADED_KEYS, 1);
    for (int64_t waited_ms = 0; wal_file_bytes_max(&fixture) > MIB; waited_ms += 50) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(50000);
    }
    close_table(&fixture);
}
