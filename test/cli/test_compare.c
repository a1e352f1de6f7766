/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog log verify DIR OTHER, on stores that were copied. A killed cluster is compared in
 * cluster/test_disk_replace.py.
 *
 * Covers cli/log/compare.c, admin/inspect/compare.c, admin/inspect/compare_keys.c and
 * admin/inspect/cursor.c.
 */
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"
#include "program.h"
#include "record/batch.h"

enum {
    KEYS = 3,
    RECORDS = 400,
    WAITS_MAX = 6000,
    WAIT_NS = 20000000,
};

/* Return whether the store "one" has record 100 of the word "first", which is not in the first
 * segment and is later overwritten. */
static bool has_overwritten_record(void)
{
    return system("grep -qs 'first 0*100' one/log-0/*.log") == 0;
}

static void wait_compacted(void)
{
    for (int waits = 0; waits < WAITS_MAX && has_overwritten_record(); waits++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = WAIT_NS}, nullptr);
    }
    CHECK(!has_overwritten_record());
}

/* Append RECORDS records with few distinct keys to a log with small segments. Each value starts
 * with @word, and the first record has a key of its own. If @word is "unique", all of them do. */
static void log_fill(const char *dir, const char *word, bool is_compacted)
{
    struct pyr_store_options store = {0};
    struct pyr_log_options options = {0};
    struct pyr_log *log = nullptr;
    store.wal_file_bytes = 1 << 20;
    options.sync = PYR_SYNC_OS;
    options.write_through =
        true; /* One batch per record, so that timing does not shape segments. */
    options.segment_bytes = 4 << 10;
    options.is_compacted = is_compacted;
    options.replace_options = true;
    options.store = &store;
    CHECK_INT(pyr_log_open(dir, &options, &log, nullptr), PYR_OK);
    for (int number = 0; number < RECORDS; number++) {
        char key[32];
        char value[64];
        bool is_unique = number == 0 || strcmp(word, "unique") == 0;
        (void)snprintf(key, sizeof key, "%d%s", is_unique ? number : number % KEYS,
                       is_unique ? word : "");
        (void)snprintf(value, sizeof value, "%s %040d", word, number);
        const struct pyr_record record = {.key = key,
                                          .key_bytes = strlen(key),
                                          .value = value,
                                          .value_bytes = strlen(value)};
        CHECK_INT(pyr_log_append(log, &record, nullptr, nullptr), PYR_OK);
    }
    if (is_compacted) {
        wait_compacted();
    }
    CHECK_INT(pyr_log_close(log, nullptr), PYR_OK);
}

/* Create the store "one" and a copy, "two", in the test's directory. */
static void stores_make(void)
{
    CHECK_INT(chdir(case_dir()), 0);
    log_fill("one", "first", false);
    CHECK_INT(system("cp -r one two"), 0);
}

/* Compare the two stores; expect exit status @status and @part in the output. */
static void check_compared(int status, const char *part)
{
    struct program *program = PROGRAM("pyralog", "log", "verify", "one", "two");
    CHECK_TEXT(program->err, "");
    check_contains(program->out, part);
    CHECK_INT(program->status, status);
    free(program);
}

/* Replicas still agree if one is shorter or compacted. */
SLOW_TEST(log_compare, accepts_a_compacted_replica)
{
    stores_make();
    check_compared(0, "log-0                    0 to 399           0 to 399 ");
    check_compared(0, "1 log in both: they agree\n");

    log_fill("one", "second", true);

    check_compared(0, "log-0                    0 to 799           0 to 399 ");
    struct program *program = PROGRAM("pyralog", "log", "verify", "--json", "one", "two");
    if (!strstr(program->out,
                "\"second\":{\"start\":0,\"end\":400,\"committed\":400},\"findings\":[]}]"
                ",\"alone\":0,\"passed\":true}\n")) {
        CHECK_TEXT(program->out, "");
    }
    free(program);
}

/* Compaction leaves a segment alone if it has nothing to drop, so a compacted segment can follow
 * one that is not. */
SLOW_TEST(log_compare, accepts_a_compacted_segment_after_an_unchanged_one)
{
    CHECK_INT(chdir(case_dir()), 0);
    log_fill("one", "unique", false);
    log_fill("one", "first", false);
    CHECK_INT(system("cp -r one two"), 0);

    log_fill("one", "second", true);

    check_compared(0, "they agree");
}

/* A compacted segment may have gaps, so only the keys reveal that a cleaner dropped too much. */
TEST(log_compare, finds_a_key_that_only_one_replica_has)
{
    stores_make();
    log_fill("one", "second", true);
    CHECK_INT(system("rm -r two && cp -r one two"), 0);
    check_compared(0, "they agree");

    CHECK_INT(truncate("two/log-0/00000000000000000000.log", 0), 0);

    check_compared(3, "only the first replica has the record at raw offset 0, which is the newest");
}

/* The first offset at which the logs diverge is reported. */
TEST(log_compare, finds_the_divergence_point)
{
    stores_make();

    log_fill("one", "these", false);
    log_fill("two", "those", false);

    check_compared(3,
                   "DIFFERENT  log-0: at offset 400 one replica has a batch with offsets 400 to ");
}

TEST(log_compare, locates_a_flipped_bit)
{
    stores_make();
    int fd = open("two/log-0/00000000000000000000.log", O_RDWR);
    uint8_t byte = 0;
    CHECK_INT(pread(fd, &byte, 1, 100), 1);
    byte ^= 1;
    CHECK_INT(pwrite(fd, &byte, 1, 100), 1);
    CHECK_INT(close(fd), 0);

    check_compared(3, "'two/log-0/00000000000000000000.log' at position 0: offsets 0 to ");
}

/* A batch's CRC does not cover its epoch, and no index entry follows the last batch. */
TEST(log_verify, checks_the_last_batch_against_the_checkpoint)
{
    static uint8_t data[4 << 10];
    glob_t files;
    size_t last = 0;
    stores_make();
    CHECK_INT(glob("one/log-0/*.log", 0, nullptr, &files), 0);
    int fd = open(files.gl_pathv[files.gl_pathc - 1], O_RDWR);
    globfree(&files);
    CHECK(read(fd, data, sizeof data) > 0);
    for (struct batch_iter iter = {.rest = {data, sizeof data}}; batch_iter_try_next(&iter);) {
        last = iter.position;
    }
    CHECK_INT(pwrite(fd, "\1", 1, (off_t)last + BATCH_EPOCH_POSITION), 1);
    CHECK_INT(close(fd), 0);
    CHECK_INT(system("rm -r two && cp -r one two"), 0);

    struct program *program = PROGRAM("pyralog", "log", "verify", "one");

    CHECK_INT(program->status, 3);
    free(program);
    check_compared(3, "differs from the checkpoint's hash");
}

TEST(log_compare, detects_a_recreated_log)
{
    CHECK_INT(chdir(case_dir()), 0);
    log_fill("one", "first", false);
    log_fill("two", "first", false);

    check_compared(3, "log-0: the log IDs differ");
}
