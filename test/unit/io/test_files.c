/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the blocking I/O calls on every backend. Covers io/io.c, io/file_posix.c and
 * io/dir_posix.c, io/by_path.c and io/grow.c.
 */
#include <errno.h>
#include <stdio.h>

#include "backend.h"
#include "base/limits.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "io/grow.h"
#include "io/io.h"
#include "io/testing.h"
#include "lib/case.h"

#define RW (IO_OPEN_READ | IO_OPEN_WRITE)

/* -- Helpers -- */

static struct io_file *open_new(struct io *io, const char *path)
{
    struct io_file *file = nullptr;
    CHECK_INT(io_open(io, path, RW | IO_OPEN_CREATE | IO_OPEN_EXCLUSIVE, &file), 0);
    return file;
}

static struct bytes text(const char *string)
{
    return bytes_of_text(string);
}

static bool holds(struct io *io, struct io_file *file, int64_t position, const char *expected)
{
    uint8_t data[64];
    size_t count = 0;
    struct bytes_mut span = {.data = data, .count = sizeof data};
    return io_read_whole(io, file, span, position, &count) == 0 &&
           bytes_equal((struct bytes){data, count}, text(expected));
}

/* -- Opening -- */

TEST(io_open, creates_a_file_only_once_when_exclusive)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    struct io_file *again = nullptr;

    struct io_file *file = open_new(io, backend_path(dir, "a"));
    int error =
        io_open(io, backend_path(dir, "a"), RW | IO_OPEN_CREATE | IO_OPEN_EXCLUSIVE, &again);

    CHECK_INT(error, EEXIST);
    CHECK(!again);
    io_close(io, file);
    io_destroy(io);
}

TEST(io_open, opens_the_existing_file_without_exclusive)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *path = backend_path(backend_dir(io), "a");
    struct io_file *file = open_new(io, path);
    CHECK_INT(io_write_whole(io, file, text("kept"), 0, false), 0);
    io_close(io, file);

    CHECK_INT(io_open(io, path, RW | IO_OPEN_CREATE, &file), 0);

    CHECK(holds(io, file, 0, "kept"));
    io_close(io, file);
    io_destroy(io);
}

TEST(io_open, rejects_missing_paths_and_directories)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    struct io_file *file = nullptr;

    CHECK_INT(io_open(io, backend_path(dir, "none"), IO_OPEN_READ, &file), ENOENT);
    CHECK_INT(io_open(io, backend_path(dir, "none/deeper"), RW | IO_OPEN_CREATE, &file), ENOENT);
    CHECK_INT(io_open(io, dir, IO_OPEN_READ, &file), EISDIR);

    CHECK(!file);
    io_destroy(io);
}

TEST(io_open, creates_no_file_if_direct_io_is_unsupported)
{
    struct io *io = backend_create(&(struct backend_options){.without_direct = true});
    const char *path = backend_path(backend_dir(io), "a");
    struct io_file *file = nullptr;
    struct io_stat stat;

    CHECK_INT(io_open(io, path, RW | IO_OPEN_CREATE | IO_OPEN_DIRECT, &file), EINVAL);

    CHECK_INT(io_stat(io, path, &stat), ENOENT);
    io_destroy(io);
}

/* -- Reading and writing -- */

TEST(io_write_at, reads_back_data_up_to_the_end_of_the_file)
{
    struct io *io = backend_create(&(struct backend_options){0});
    struct io_file *file = open_new(io, backend_path(backend_dir(io), "a"));
    int64_t bytes = 0;

    CHECK_INT(io_write_whole(io, file, text("hello world"), 0, false), 0);
    CHECK_INT(io_write_whole(io, file, text("W"), 6, true), 0);

    CHECK(holds(io, file, 0, "hello World"));
    CHECK(holds(io, file, 6, "World"));
    CHECK(holds(io, file, 100, ""));
    CHECK_INT(io_bytes(io, file, &bytes), 0);
    CHECK_INT(bytes, 11);
    io_close(io, file);
    io_destroy(io);
}

/* The read returns everything up to the end of the file, or EAGAIN. */
TEST(io_read_resident, reads_everything_or_nothing)
{
    struct io *io = backend_create(&(struct backend_options){0});
    struct io_file *file = open_new(io, backend_path(backend_dir(io), "a"));
    CHECK_INT(io_write_whole(io, file, text("what was written"), 0, false), 0);
    char found[64] = {0};
    size_t count = 99;

    struct bytes_mut span = {(uint8_t *)found, sizeof found};

    int error = io_read_resident(io, file, span, 5, &count);

    CHECK(error == 0 || error == EAGAIN);
    if (error == 0) {
        CHECK_INT(count, 11);
        CHECK(memcmp(found, "was written", 11) == 0);
        CHECK_INT(io_read_resident(io, file, span, 16, &count), 0);
        CHECK_INT(count, 0);
    }
    io_close(io, file);
    io_destroy(io);
}

TEST(io_write_at, leaves_zeros_in_a_gap)
{
    struct io *io = backend_create(&(struct backend_options){0});
    struct io_file *file = open_new(io, backend_path(backend_dir(io), "a"));
    uint8_t data[10] = {0};
    size_t count = 0;

    CHECK_INT(io_write_whole(io, file, text("z"), 9000, false), 0);

    CHECK_INT(io_read_whole(io, file, (struct bytes_mut){data, 10}, 8995, &count), 0);
    CHECK_INT(count, 6);
    CHECK_BYTES(data, "\0\0\0\0\0z", 6);
    io_close(io, file);
    io_destroy(io);
}

/* The WAL's write pattern: direct, aligned and durable. */
TEST(io_write_at, writes_direct_and_durable_with_and_without_the_flag)
{
    for (int without = 0; without < 2; without++) {
        struct io *io = backend_create(&(struct backend_options){.without_dsync = without == 1});
        const char *path = backend_path(backend_dir(io), "a");
        struct io_file *file = nullptr;
        if (io_open(io, path, RW | IO_OPEN_CREATE | IO_OPEN_DIRECT, &file) == EINVAL) {
            io_destroy(io);
            case_skip("the file system below $TMPDIR has no direct I/O");
        }
        uint8_t *data = io_alloc(io, (size_t)2 * BLOCK_BYTES, BLOCK_BYTES);
        memset(data, 7, BLOCK_BYTES);
        size_t count = 0;

        CHECK_INT(io_write_whole(io, file, (struct bytes){data, BLOCK_BYTES}, BLOCK_BYTES, true),
                  0);
        CHECK_INT(
            io_read_whole(io, file, (struct bytes_mut){data, (size_t)2 * BLOCK_BYTES}, 0, &count),
            0);

        CHECK_INT(count, 2 * BLOCK_BYTES);
        CHECK_INT(data[0], 0);
        CHECK_INT(data[BLOCK_BYTES], 7);
        io_free(io, data);
        io_close(io, file);
        io_destroy(io);
    }
}

TEST(io_truncate, shortens_and_extends_with_zeros)
{
    struct io *io = backend_create(&(struct backend_options){0});
    struct io_file *file = open_new(io, backend_path(backend_dir(io), "a"));
    CHECK_INT(io_write_whole(io, file, text("abcdef"), 0, false), 0);

    CHECK_INT(io_truncate(io, file, 3), 0);
    CHECK(holds(io, file, 0, "abc"));
    CHECK_INT(io_truncate(io, file, 5), 0);
    CHECK_INT(io_sync(io, file), 0);

    int64_t bytes = 0;
    CHECK_INT(io_bytes(io, file, &bytes), 0);
    CHECK_INT(bytes, 5);
    uint8_t data[5];
    size_t count = 0;
    CHECK_INT(io_read_whole(io, file, (struct bytes_mut){data, 5}, 0, &count), 0);
    CHECK_BYTES(data, "abc\0\0", 5);
    io_close(io, file);
    io_destroy(io);
}

TEST(io_allocate, extends_and_never_shrinks)
{
    struct io *io = backend_create(&(struct backend_options){0});
    struct io_file *file = open_new(io, backend_path(backend_dir(io), "a"));
    int64_t bytes = 0;

    int error = io_allocate(io, file, 65536);
    if (error == EOPNOTSUPP) {
        case_skip("the file system below $TMPDIR cannot reserve space");
    }
    CHECK_INT(error, 0);
    CHECK_INT(io_allocate(io, file, 4096), 0);

    CHECK_INT(io_bytes(io, file, &bytes), 0);
    CHECK_INT(bytes, 65536);
    io_close(io, file);
    io_destroy(io);
}

TEST(io_map, shows_the_files_bytes)
{
    struct io *io = backend_create(&(struct backend_options){0});
    struct io_file *file = open_new(io, backend_path(backend_dir(io), "a"));
    CHECK_INT(io_write_whole(io, file, text("mapped"), 0, false), 0);
    const uint8_t *data = nullptr;

    CHECK_INT(io_map(io, file, 6, &data), 0);

    CHECK_BYTES(data, "mapped", 6);
    CHECK(io_map_is_resident(io, (struct bytes){data + 2, 3}));
    io_unmap(io, data, 6);
    io_close(io, file);
    io_destroy(io);
}

/* More entries than the initial capacity of a listing. */
TEST(io_list, gives_every_entry_of_a_large_directory)
{
    enum { FILES = 300 };
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    struct io_entries entries;
    char name[16];
    for (int number = 0; number < FILES; number++) {
        (void)snprintf(name, sizeof name, "%03d", number * 7 % FILES);
        io_close(io, open_new(io, backend_path(dir, name)));
    }

    CHECK_INT(io_list(io, dir, &entries), 0);

    CHECK_INT(entries.count, FILES);
    for (int number = 0; number < FILES; number++) {
        (void)snprintf(name, sizeof name, "%03d", number);
        CHECK_TEXT(entries.rows[number].name, name);
    }
    io_entries_free(io, &entries);
    io_destroy(io);
}

/* -- Names -- */

TEST(io_list, is_sorted_and_reports_kinds)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    struct io_entries entries;
    io_close(io, open_new(io, backend_path(dir, "b")));
    io_close(io, open_new(io, backend_path(dir, "a")));
    CHECK_INT(io_create_dir(io, backend_path(dir, "c")), 0);
    io_close(io, open_new(io, backend_path(dir, "c/below")));

    CHECK_INT(io_list(io, dir, &entries), 0);

    CHECK_INT(entries.count, 3);
    CHECK_TEXT(entries.rows[0].name, "a");
    CHECK_TEXT(entries.rows[1].name, "b");
    CHECK_TEXT(entries.rows[2].name, "c");
    CHECK_INT(entries.rows[1].kind, IO_KIND_FILE);
    CHECK_INT(entries.rows[2].kind, IO_KIND_DIR);
    io_entries_free(io, &entries);
    CHECK_INT(io_list(io, backend_path(dir, "none"), &entries), ENOENT);
    CHECK_INT(io_list(io, backend_path(dir, "a"), &entries), ENOTDIR);
    io_destroy(io);
}

TEST(io_rename, replaces_and_keeps_open_files_alive)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    struct io_file *old = open_new(io, backend_path(dir, "b"));
    struct io_file *new = open_new(io, backend_path(dir, "a"));
    CHECK_INT(io_write_whole(io, old, text("old"), 0, false), 0);
    CHECK_INT(io_write_whole(io, new, text("new"), 0, false), 0);

    CHECK_INT(io_rename(io, backend_path(dir, "a"), backend_path(dir, "b")), 0);
    CHECK_INT(io_sync_dir(io, dir), 0);

    struct io_file *named = nullptr;
    CHECK_INT(io_open(io, backend_path(dir, "b"), IO_OPEN_READ, &named), 0);
    CHECK(holds(io, named, 0, "new"));
    CHECK(holds(io, old, 0, "old"));
    CHECK_INT(io_rename(io, backend_path(dir, "a"), backend_path(dir, "b")), ENOENT);
    io_close(io, named);
    io_close(io, old);
    io_close(io, new);
    io_destroy(io);
}

TEST(io_remove, removes_only_files_and_empty_directories)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    CHECK_INT(io_create_dir(io, backend_path(dir, "c")), 0);
    CHECK_INT(io_create_dir(io, backend_path(dir, "c")), EEXIST);
    io_close(io, open_new(io, backend_path(dir, "c/a")));

    CHECK_INT(io_remove(io, backend_path(dir, "c")), ENOTEMPTY);
    CHECK_INT(io_remove(io, backend_path(dir, "c/a")), 0);
    CHECK_INT(io_remove(io, backend_path(dir, "c/a")), ENOENT);
    CHECK_INT(io_remove(io, backend_path(dir, "c")), 0);

    struct io_stat stat;
    CHECK_INT(io_stat(io, backend_path(dir, "c"), &stat), ENOENT);
    io_destroy(io);
}

/* Deleting a partition relies on this: its directory is renamed first. */
TEST(io_rename, moves_a_directory_with_its_files)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    CHECK_INT(io_create_dir(io, backend_path(dir, "c")), 0);
    io_close(io, open_new(io, backend_path(dir, "c/a")));

    CHECK_INT(io_rename(io, backend_path(dir, "c"), backend_path(dir, "d")), 0);

    struct io_stat stat;
    CHECK_INT(io_stat(io, backend_path(dir, "d/a"), &stat), 0);
    CHECK_INT(io_stat(io, backend_path(dir, "c/a"), &stat), ENOENT);
    io_destroy(io);
}

/* The block size override lets tests simulate a device with large blocks. */
TEST(io_stat, reports_kind_length_mode_owner_and_block_bytes)
{
    struct io *io = backend_create(&(struct backend_options){.block_bytes = 16384});
    const char *dir = backend_dir(io);
    struct io_file *file = open_new(io, backend_path(dir, "a"));
    CHECK_INT(io_write_whole(io, file, text("12345"), 0, false), 0);
    struct io_stat stat;
    struct io_space space;

    CHECK_INT(io_stat(io, backend_path(dir, "a"), &stat), 0);
    CHECK_INT(stat.kind, IO_KIND_FILE);
    CHECK_INT(stat.bytes, 5);
    CHECK_INT(stat.mode, 0600);
    CHECK_INT(stat.block_bytes, 16384);
    CHECK(stat.is_own);
    CHECK_INT(io_stat(io, dir, &stat), 0);
    CHECK_INT(stat.kind, IO_KIND_DIR);
    CHECK_INT(io_space(io, dir, &space), 0);
    CHECK(space.free_bytes > 0);
    CHECK(space.free_inodes <= space.total_inodes);
    io_close(io, file);
    io_destroy(io);
}

/* -- The lock -- */

/* The lock also excludes a second handle in the same process. */
TEST(io_lock, keeps_a_second_handle_out_and_names_the_holder)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *path = backend_path(backend_dir(io), "lock");
    struct io_file *lock = nullptr;
    struct io_file *second = nullptr;
    int64_t holder = -1;

    CHECK_INT(io_lock(io, path, &holder, &lock), 0);
    CHECK_INT(holder, -1);
    CHECK_INT(io_lock(io, path, &holder, &second), EWOULDBLOCK);

    CHECK(holder > 0);
    CHECK(!second);
    io_close(io, lock);
    CHECK_INT(io_lock(io, path, &holder, &second), 0);
    io_close(io, second);
    io_destroy(io);
}

/* -- Memory and seeds -- */

/* An injected allocation failure happens once and leaks nothing. IO-9 */
TEST(io_alloc, fails_at_the_injected_allocation)
{
    struct io *io = backend_create(&(struct backend_options){0});

    io_testing_fail_allocation(io, 2);
    void *first = io_alloc(io, 100, 64);
    void *second = io_alloc(io, 100, 64);
    void *third = io_alloc(io, 8192, BLOCK_BYTES);

    CHECK(first);
    CHECK(!second);
    CHECK(third);
    CHECK_INT((uintptr_t)third % BLOCK_BYTES, 0);
    io_free(io, third);
    io_free(io, first);
    CHECK_INT(io_testing_allocations_live(io), 0);
    io_destroy(io);
}

TEST(io_alloc_raw, counts_huge_pages_and_injects_failures)
{
    struct io *io = backend_create(&(struct backend_options){0});
    size_t count = IO_LARGE_PAGE_BYTES + BLOCK_BYTES;

    io_testing_fail_allocation(io, 2);
    uint8_t *first = io_alloc_raw(io, count, IO_LARGE_PAGE_BYTES);
    uint8_t *second = io_alloc_raw(io, count, IO_LARGE_PAGE_BYTES);
    uint8_t *third = io_alloc_raw(io, 100, 8);

    CHECK(first);
    CHECK(!second);
    CHECK(third);
    CHECK_INT((uintptr_t)first % IO_LARGE_PAGE_BYTES, 0);
    CHECK_INT(io_testing_allocations_live(io), 2);
    memset(first, 1, count);
    CHECK_INT(first[count - 1], 1);
    io_free(io, third);
    io_free(io, first);
    CHECK_INT(io_testing_allocations_live(io), 0);
    io_destroy(io);
}

TEST(io_open, reports_no_memory_and_leaks_nothing)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *path = backend_path(backend_dir(io), "a");
    struct io_file *file = nullptr;

    io_testing_fail_allocation(io, 1);
    CHECK_INT(io_open(io, path, RW | IO_OPEN_CREATE, &file), ENOMEM);
    CHECK_INT(io_open(io, path, RW | IO_OPEN_CREATE, &file), 0);

    io_close(io, file);
    io_destroy(io);
}

/* The same seed yields the same subsystem seeds, so runs are repeatable. */
TEST(io_random_seed, follows_from_the_environments_seed)
{
    struct io *one = backend_create(&(struct backend_options){0});
    struct io *two = backend_create(&(struct backend_options){0});

    uint64_t first = io_random_seed(one);

    CHECK(first == io_random_seed(two));
    CHECK(first != io_random_seed(one));
    io_destroy(one);
    io_destroy(two);
}

TEST(io_path_load, returns_the_replaced_file_up_to_a_limit)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);
    char path[PATH_BYTES_MAX];
    struct bytes_mut data = {0};
    (void)snprintf(path, sizeof path, "%s", backend_path(dir, "a"));
    CHECK_INT(io_path_load(io, path, 3, &data), ENOENT);

    CHECK_INT(io_path_replace(io, path, backend_path(dir, "b"), text("new"), true, nullptr),
              PYR_OK);

    CHECK_INT(io_dir_sync_parent(io, path, nullptr), PYR_OK);
    CHECK_INT(io_dir_count(io, dir), 1);
    CHECK_INT(io_path_load(io, path, 2, &data), EFBIG);
    CHECK_INT(io_path_load(io, path, 3, &data), 0);
    CHECK(bytes_equal((struct bytes){data.data, data.count}, text("new")));
    io_free(io, data.data);
    io_destroy(io);
}

TEST(io_reserve, keeps_the_elements_and_doubles)
{
    struct io *io = backend_create(&(struct backend_options){0});
    int *rows = nullptr;
    size_t capacity = 0;
    CHECK(IO_RESERVE(io, &rows, &capacity, 3));
    rows[2] = 7;

    CHECK(IO_RESERVE(io, &rows, &capacity, 4));

    CHECK_INT(capacity, 6);
    CHECK_INT(rows[2], 7);
    CHECK_INT(rows[5], 0);
    io_free(io, rows);
    io_destroy(io);
}

TEST(io_file, is_last_reference_only_without_readers_and_mappings)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *path = backend_path(backend_dir(io), "a");
    struct io_file *reader = open_new(io, path);
    struct io_file *file = nullptr;
    const uint8_t *mapped = nullptr;
    CHECK_INT(io_write_whole(io, reader, text("kept"), 0, false), 0);
    CHECK_INT(io_open(io, path, IO_OPEN_WRITE, &file), 0);
    CHECK_INT(io_remove(io, path), 0);
    CHECK(!io_is_last_reference(io, file));
    CHECK_INT(io_map(io, reader, 4, &mapped), 0);
    io_close(io, reader);
    CHECK(!io_is_last_reference(io, file));
    io_unmap(io, mapped, 4);
    CHECK(io_is_last_reference(io, file));
    io_close(io, file);
    io_destroy(io);
}
