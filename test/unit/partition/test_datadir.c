/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests opening a data directory: the errors, their messages, and that a failed open changes
 * nothing. Covers partition/datadir/datadir.c.
 */
#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/checksum.h"
#include "lib/case.h"
#include "partition/datadir/datadir.h"
#include "partition/datadir/marked_dir.h"
#include "segment/writer.h"
#include "sim/io/io.h"

struct fixture {
    struct io *io;
    struct io_loop *loop;
    char path[512];
};

static struct fixture fixture_open(void)
{
    struct fixture fixture = {0};
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 7};
    const struct io_loop_options loop_options = {.ops_max = 8};
    assert_int_equal(io_create(&options, &fixture.io, nullptr), PYR_OK);
    assert_int_equal(io_loop_create(fixture.io, &loop_options, &fixture.loop), 0);
    (void)snprintf(fixture.path, sizeof fixture.path, "%s/data", case_dir());
    return fixture;
}

static void fixture_close(struct fixture *fixture)
{
    io_loop_destroy(fixture->loop);
    io_destroy(fixture->io);
}

static enum pyr_err dir_try(struct fixture *fixture, struct dir *dir, struct pyr_error *error)
{
    const struct dir_options options = {.path = fixture->path, .shards = 1};
    return dir_open(fixture->loop, &options, dir, error);
}

static void file_write(const char *dir, const char *name, const char *text)
{
    char path[600];
    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    (void)fputs(text, file);
    (void)fclose(file);
}

/* If the storage id changed, every file that records it would look foreign. */
TEST(dir_open, keeps_its_storage_id)
{
    struct fixture fixture = fixture_open();
    struct dir first;
    struct dir second;
    CHECK_INT(dir_try(&fixture, &first, nullptr), PYR_OK);
    CHECK(first.is_new);
    CHECK_INT(dir_set_ready(&first, nullptr), PYR_OK);
    dir_close(&first);

    enum pyr_err err = dir_try(&fixture, &second, nullptr);

    CHECK_INT(err, PYR_OK);
    CHECK(!second.is_new);
    CHECK_BYTES(first.storage_id, second.storage_id, DIR_STORAGE_ID_BYTES);
    dir_close(&second);
    fixture_close(&fixture);
}

TEST(dir_open, makes_private_files_whatever_the_umask)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    mode_t before = umask(0);

    enum pyr_err err = dir_try(&fixture, &dir, nullptr);

    (void)umask(before);
    CHECK_INT(err, PYR_OK);
    struct stat info;
    CHECK_INT(stat(fixture.path, &info), 0);
    CHECK_INT(info.st_mode & 0777, 0700);
    char marker[600];
    (void)snprintf(marker, sizeof marker, "%s/pyralog.store", fixture.path);
    CHECK_INT(stat(marker, &info), 0);
    CHECK_INT(info.st_mode & 0777, 0600);
    dir_close(&dir);
    fixture_close(&fixture);
}

/* FLD-1: a mistyped path must not leave files in an unrelated directory. */
TEST(dir_open, leaves_a_foreign_directory_as_it_is)
{
    struct fixture fixture = fixture_open();
    CHECK_INT(mkdir(fixture.path, 0700), 0);
    file_write(fixture.path, "notes.txt", "dear diary");
    struct dir dir;
    struct pyr_error error;

    enum pyr_err err = dir_try(&fixture, &dir, &error);

    CHECK_INT(err, PYR_ERR_FOREIGN);
    CHECK(strstr(error.message, "not a Pyralog store") != nullptr);
    struct io_entries entries;
    CHECK_INT(io_list(fixture.io, fixture.path, &entries), 0);
    CHECK_INT(entries.count, 1);
    io_entries_free(fixture.io, &entries);
    fixture_close(&fixture);
}

/* FLD-2: two writers would corrupt the WAL. */
TEST(dir_open, refuses_a_second_holder_and_names_the_first)
{
    struct fixture fixture = fixture_open();
    struct dir first;
    struct dir second;
    struct pyr_error error;
    char holder[64];
    (void)snprintf(holder, sizeof holder, "process %d", (int)getpid());
    CHECK_INT(dir_try(&fixture, &first, nullptr), PYR_OK);

    enum pyr_err err = dir_try(&fixture, &second, &error);

    CHECK_INT(err, PYR_ERR_LOCKED);
    CHECK(strstr(error.message, holder) != nullptr);
    dir_close(&first);
    CHECK_INT(dir_try(&fixture, &second, &error), PYR_OK);
    dir_close(&second);
    fixture_close(&fixture);
}

SLOW_TEST(dir_open, notices_every_flipped_bit_of_the_marker)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    CHECK_INT(dir_try(&fixture, &dir, nullptr), PYR_OK);
    dir_close(&dir);
    char marker[600];
    char text[1024];
    (void)snprintf(marker, sizeof marker, "%s/pyralog.store", fixture.path);
    FILE *file = fopen(marker, "r");
    assert_non_null(file);
    size_t bytes = fread(text, 1, sizeof text - 1, file);
    (void)fclose(file);
    CHECK(bytes > 100);
    file_write(fixture.path, "pyralog.store.copy", "");

    for (size_t bit = 0; bit < 8 * bytes; bit++) {
        text[bit / 8] = (char)(text[bit / 8] ^ (1 << (bit % 8)));
        file = fopen(marker, "w");
        assert_non_null(file);
        CHECK_INT(fwrite(text, 1, bytes, file), bytes);
        (void)fclose(file);
        enum pyr_err err = dir_try(&fixture, &dir, nullptr);
        CHECK(err == PYR_ERR_CORRUPT || err == PYR_ERR_VERSION);
        text[bit / 8] = (char)(text[bit / 8] ^ (1 << (bit % 8)));
    }
    fixture_close(&fixture);
}

TEST(dir_open, refuses_a_file)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    struct pyr_error error;
    FILE *file = fopen(fixture.path, "w");
    CHECK(file && fclose(file) == 0);

    CHECK_INT(dir_try(&fixture, &dir, &error), PYR_ERR_INVALID);

    CHECK(strstr(error.message, "is not a directory"));
    fixture_close(&fixture);
}

TEST(dir_open, refuses_the_directory_of_another_user)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    struct pyr_error error;
    if (geteuid() != 0) {
        (void)snprintf(fixture.path, sizeof fixture.path, "/");
    } else if (mkdir(fixture.path, 0700) != 0 || chown(fixture.path, 1, 1) != 0) {
        fixture_close(&fixture);
        case_skip("cannot give a directory to another user");
    }

    CHECK_INT(dir_try(&fixture, &dir, &error), PYR_ERR_FOREIGN);

    CHECK(strstr(error.message, "chown -R"));
    fixture_close(&fixture);
}

TEST(dir_open, says_what_to_do_if_it_may_not_create_the_directory)
{
    struct sim_disk *disk = sim_disk_create();
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct pyr_error error;
    sim_fault_add(sim, &(struct sim_fault){.kind = SIM_MAKE_DIR, .error = EACCES});

    CHECK_INT(marked_dir_check(sim_io(sim), "/data", false, &error), err_from_errno(EACCES));

    CHECK(strstr(error.message, "give it to that user"));
    sim_destroy(sim);
    sim_disk_destroy(disk);
}

TEST(dir_check_embedded, refuses_the_directory_of_a_node)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    CHECK(dir_check_embedded(fixture.io, fixture.path, nullptr) != PYR_OK);
    CHECK_INT(dir_try(&fixture, &dir, nullptr), PYR_OK);
    CHECK_INT(dir_check_embedded(fixture.io, fixture.path, nullptr), PYR_OK);

    file_write(fixture.path, DIR_NODE_NAME, "identity");

    CHECK_INT(dir_check_embedded(fixture.io, fixture.path, nullptr), PYR_ERR_UNSUPPORTED);
    dir_close(&dir);
    fixture_close(&fixture);
}

TEST(dir_open, refuses_the_first_format)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    struct pyr_error error;
    char text[DIR_MARKER_BYTES_MAX] = "pyralog-store 1\n";
    (void)marker_add_checksum(text);
    CHECK_INT(mkdir(fixture.path, 0700), 0);
    file_write(fixture.path, "pyralog.store", text);

    CHECK_INT(dir_try(&fixture, &dir, &error), PYR_ERR_VERSION);

    CHECK(strstr(error.message, "has format 1, which this program no longer reads"));
    fixture_close(&fixture);
}

TEST(dir_open, restores_a_deleted_marker_from_its_copy)
{
    struct fixture fixture = fixture_open();
    struct dir first;
    struct dir second;
    char marker[600];
    (void)snprintf(marker, sizeof marker, "%s/pyralog.store", fixture.path);
    CHECK_INT(dir_try(&fixture, &first, nullptr), PYR_OK);
    dir_close(&first);
    CHECK_INT(unlink(marker), 0);

    CHECK_INT(dir_try(&fixture, &second, nullptr), PYR_OK);

    CHECK_BYTES(second.storage_id, first.storage_id, DIR_STORAGE_ID_BYTES);
    CHECK_INT(access(marker, F_OK), 0);
    dir_close(&second);
    fixture_close(&fixture);
}

/* Simulates a crash between creating the directory and writing the marker file. */
TEST(dir_open, finishes_an_interrupted_first_open)
{
    struct fixture fixture = fixture_open();
    CHECK_INT(mkdir(fixture.path, 0700), 0);
    file_write(fixture.path, "lock", "");
    file_write(fixture.path, "pyralog.store.new", "pyralog-st");
    struct dir dir;

    enum pyr_err err = dir_try(&fixture, &dir, nullptr);

    CHECK_INT(err, PYR_OK);
    CHECK(dir.is_new);
    dir_close(&dir);
    fixture_close(&fixture);
}

/* FLD-3: quarantined entries keep their name, with a unique suffix. */
TEST(dir_quarantine, moves_and_never_overwrites)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    CHECK_INT(dir_try(&fixture, &dir, nullptr), PYR_OK);
    file_write(fixture.path, "odd", "first");
    CHECK_INT(dir_quarantine(&dir, "odd", nullptr), PYR_OK);
    file_write(fixture.path, "odd", "second");

    enum pyr_err err = dir_quarantine(&dir, "odd", nullptr);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(dir.quarantined, 2);
    char path[600];
    (void)snprintf(path, sizeof path, "%s/quarantine/odd.0", fixture.path);
    CHECK_INT(access(path, F_OK), 0);
    (void)snprintf(path, sizeof path, "%s/quarantine/odd.1", fixture.path);
    CHECK_INT(access(path, F_OK), 0);
    dir_close(&dir);
    fixture_close(&fixture);
}

TEST(dir_close, accepts_a_closed_directory)
{
    struct fixture fixture = fixture_open();
    struct pyr_error error;
    struct dir dir = {0};
    dir_close(&dir);
    assert_int_equal(dir_try(&fixture, &dir, &error), PYR_OK);

    dir_close(&dir);
    dir_close(&dir);

    assert_null(dir.lock);
    fixture_close(&fixture);
}

/* The mapping is part of the on-disk format and must never change. */
TEST(dir_shard_of, matches_golden_values)
{
    static const struct {
        const char *name;
        uint32_t shards;
        uint32_t shard;
    } rows[] = {
        {"orders-0", 1, 0},
        {"123456789-0", 1000, 0xe3069283u % 1000}, /* The check value of CRC32C. */
        {"123456789-1", 1000, 0xe3069284u % 1000},
        {"123456789-4294967295", 1000, 0xe3069282u % 1000},
        {"quarantine", 5, 0},
        {"orders-", 5, 0},
        {"orders-0.cafe-deleted", 5, 0},
        {"__meta-0", 5, 0}, /* Always on shard 0. */
    };

    for (size_t index = 0; index < sizeof rows / sizeof *rows; index++) {
        CHECK_INT(dir_shard_of(rows[index].name, rows[index].shards), rows[index].shard);
    }
}

/* The error must name the shard count instead of reporting corruption. */
TEST(dir_open, refuses_more_shards_than_it_can_open)
{
    struct fixture fixture = fixture_open();
    char text[512];
    int bytes = snprintf(text, sizeof text,
                         "pyralog-store 2\nstorage 00112233445566778899aabbccddeeff\nshards %d\n"
                         "wal-generation 1\nstate ready\ncreated-by 0.1.0\n",
                         DIR_SHARDS_MAX + 1);
    uint32_t crc = checksum_crc32c(0, (struct bytes){(const uint8_t *)text, (size_t)bytes});
    (void)snprintf(text + bytes, sizeof text - (size_t)bytes, "check %08x\n", crc);
    CHECK_INT(mkdir(fixture.path, 0700), 0);
    file_write(fixture.path, "pyralog.store", text);
    struct dir dir;
    struct pyr_error error;

    enum pyr_err err = dir_try(&fixture, &dir, &error);

    CHECK_INT(err, PYR_ERR_UNSUPPORTED);
    CHECK(strstr(error.message, "has 1025 shards; this program opens at most 1024") != nullptr);
    fixture_close(&fixture);
}

/* A store that guessed its shard count or WAL generation would replay the wrong WALs. */
TEST(dir_open, refuses_a_marker_with_an_invalid_line)
{
    static const char *const rows[][5] = {
        {"2", "00112233445566778899aabbccddeeff", "1", "1", "ready"}, /* Valid. */
        {"x", "00112233445566778899aabbccddeeff", "1", "1", "ready"},
        {"2", "00112233445566778899aabbccddee", "1", "1", "ready"},
        {"2", "00112233445566778899aabbccddeefg", "1", "1", "ready"},
        {"2", "00112233445566778899aabbccddeeff", "0", "1", "ready"},
        {"2", "00112233445566778899aabbccddeeff", "1x", "1", "ready"},
        {"2", "00112233445566778899aabbccddeeff", "1", "4294967297", "ready"},
        {"2", "00112233445566778899aabbccddeeff", "1", "1", "done"},
        {"3", "00112233445566778899aabbccddeeff", "1", "1", "ready"}, /* It needs a wal-dir. */
    };
    struct fixture fixture = fixture_open();
    CHECK_INT(mkdir(fixture.path, 0700), 0);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        char text[DIR_MARKER_BYTES_MAX];
        struct dir dir;
        (void)snprintf(text, sizeof text,
                       "pyralog-store %s\nstorage %s\nshards %s\nwal-generation %s\nstate %s\n"
                       "created-by 0.5.0\n",
                       rows[row][0], rows[row][1], rows[row][2], rows[row][3], rows[row][4]);
        (void)marker_add_checksum(text);
        file_write(fixture.path, "pyralog.store", text);
        file_write(fixture.path, "pyralog.store.copy", text);

        CHECK_INT(dir_try(&fixture, &dir, nullptr), row == 0 ? PYR_OK : PYR_ERR_CORRUPT);
        if (row == 0) {
            dir_close(&dir);
        }
    }
    fixture_close(&fixture);
}

/* Retention treats the segments of old stores differently, so a new marker must keep the
 * version. */
TEST(dir_open, remembers_that_a_store_predates_the_expiry_clock)
{
    struct fixture fixture = fixture_open();
    struct dir dir;
    CHECK_INT(dir_try(&fixture, &dir, nullptr), PYR_OK);
    CHECK(!dir_predates_expiry_clock(&dir));
    (void)snprintf(dir.created_by, sizeof dir.created_by, "0.3.0");
    CHECK_INT(dir_set_ready(&dir, nullptr), PYR_OK);
    dir_close(&dir);

    CHECK_INT(dir_try(&fixture, &dir, nullptr), PYR_OK);
    CHECK_INT(dir_set_shards(&dir, 2, 2, nullptr), PYR_OK);
    dir_close(&dir);

    CHECK_INT(dir_try(&fixture, &dir, nullptr), PYR_OK);
    CHECK(dir_predates_expiry_clock(&dir));
    dir_close(&dir);
    fixture_close(&fixture);
}

#define ID "00112233445566778899aabbccddeeff"
#define MARKER_HEAD(version) \
    "pyralog-store " version "\nstorage " ID "\nshards 1\nwal-generation 1\n"
#define WAL_MARKER_HEAD MARKER_HEAD("3") "state ready\ncreated-by 0.5.0\n"

TEST(dir_open, refuses_a_marker_that_lacks_a_required_line)
{
    static const char *const rows[] = {
        MARKER_HEAD("2") "state ready\n", /* Valid. */
        MARKER_HEAD("2"),
        WAL_MARKER_HEAD "wal-dir wal\nwal-id " ID "\nwal-counter 1\n",
        WAL_MARKER_HEAD "wal-dir /" ID ID ID ID ID ID ID ID "\nwal-id " ID "\nwal-counter 1\n",
        WAL_MARKER_HEAD "wal-dir /wal\nwal-counter 1\n",
        WAL_MARKER_HEAD "wal-dir /wal\nwal-id " ID "\n",
    };
    struct fixture fixture = fixture_open();
    CHECK_INT(mkdir(fixture.path, 0700), 0);
    file_write(fixture.path, DIR_NODE_NAME, "short"); /* The node reports this later. */

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        char text[DIR_MARKER_BYTES_MAX];
        struct dir dir = {0};
        (void)snprintf(text, sizeof text, "%s", rows[row]);
        (void)marker_add_checksum(text);
        file_write(fixture.path, "pyralog.store", text);
        file_write(fixture.path, "pyralog.store.copy", text);

        CHECK_INT(dir_try(&fixture, &dir, nullptr), row == 0 ? PYR_OK : PYR_ERR_CORRUPT);

        CHECK(!dir_predates_expiry_clock(&dir));
        dir_close(&dir);
    }
    fixture_close(&fixture);
}

TEST(marker, refuses_an_unfinished_line_and_bytes_after_its_checksum)
{
    char text[DIR_MARKER_BYTES_MAX] = "key value\n";
    const size_t bytes = marker_add_checksum(text).count;

    CHECK(marker_checksum_matches(text, bytes));
    CHECK(!marker_checksum_matches(text, bytes + 1));
    text[strlen("key value")] = '\0';
    CHECK(!marker_line_value(&(char *){text}, "key"));
}

TEST(dir_is_log_name, refuses_a_name_that_is_too_long)
{
    char name[LOG_NAME_BYTES_MAX + 1] = {0};
    memset(name, '0', LOG_NAME_BYTES_MAX);
    name[5] = '-';

    CHECK(dir_is_log_name(name + 1));
    CHECK(!dir_is_log_name(name));
}
