/* SPDX-License-Identifier: Apache-2.0 */
/*
 * End-to-end tests of command lookup, help, completion and the `pyralog log` commands.
 *
 * Covers cli/pyralog.c, cli/commands.c, cli/complete.c, partition/offline/offline.c,
 * cli/log/stat.c, cli/log/dump.c, cli/log/dump_batch.c, cli/log/verify.c, cli/log/repair.c,
 * admin/inspect/verify.c, admin/inspect/repair.c and cli/common/completion.c.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"
#include "program.h"

/* Small WAL files, because preallocating the default ones is slow. */
#define SMALL "--wal-file-bytes=1MiB"

/* Position of the first flush in a new WAL file, after two header blocks. */
enum { WAL_FLUSHES = 8192 };

/* -- Helpers -- */

/* Create a store with two logs of 600 records each, in several segments. */
static void store_make(void)
{
    CHECK_INT(chdir(case_dir()), 0);
    check_end(PROGRAM("pyralog-load", "--embedded=store", SMALL, "--count=1200", "--batch=10",
                      "--partitions=2", "--segment-bytes=16KiB", "--keys=3", "--compression=lz4"),
              0, "");
}

/* Kill the writer @words after @lines_min acknowledgements. */
static void store_kill(const char *const *words, size_t lines_min)
{
    CHECK_INT(chdir(case_dir()), 0);
    int fd = -1;
    pid_t child = program_start(words, &fd);
    char text[4096];
    size_t lines = 0;
    while (lines < lines_min) {
        ssize_t count = read(fd, text, sizeof text);
        CHECK(count > 0);
        for (ssize_t index = 0; index < count; index++) {
            lines += text[index] == '\n' ? 1 : 0;
        }
    }
    CHECK_INT(kill(child, SIGKILL), 0);
    CHECK_INT(program_wait(child), 128 + SIGKILL);
    (void)close(fd);
}

/* Create a store whose writer was killed, leaving WAL entries to replay. */
static void store_make_killed(void)
{
    const char *const words[] = {"pyralog-load", "--embedded=store", SMALL,  "--duration=1h",
                                 "--ack-file",   "/dev/stdout",      nullptr};
    store_kill(words, 40);
}

/* Change the byte at @position of the file at @path. */
static void byte_flip(const char *path, off_t position)
{
    uint8_t byte = 0;
    int fd = open(path, O_RDWR);
    CHECK(fd >= 0);
    CHECK_INT(pread(fd, &byte, 1, position), 1);
    byte ^= 0x10;
    CHECK_INT(pwrite(fd, &byte, 1, position), 1);
    CHECK_INT(close(fd), 0);
}

/* -- Command lookup -- */

TEST(pyralog, suggests_the_closest_command)
{
    check_end(PROGRAM("pyralog", "lgo"), 2,
              "pyralog: unknown command 'lgo', did you mean 'log'?\n");
    check_end(PROGRAM("pyralog", "log", "dmup"), 2,
              "pyralog: unknown command 'log dmup', did you mean 'log dump'?\n");
    check_end(PROGRAM("pyralog", "log", "frobnicate"), 2, "; see pyralog log --help\n");
    check_end(PROGRAM("pyralog", "log"), 2, "missing subcommand; see pyralog log --help\n");
    check_end(PROGRAM("pyralog", "log", "stat"), 2,
              "pyralog: log stat: DIR is missing: pyralog log stat DIR\n");
    check_end(PROGRAM("pyralog", "log", "dump", "--limit=0", "x"), 2,
              "pyralog: log dump: --limit: '0' is below 1\n");
    check_end(PROGRAM("pyralog"), 2, "Run a cluster:");
    check_end(PROGRAM("pyralog", "statsu"), 2, "did you mean 'status'?\n");
    check_end(PROGRAM("pyralog", "frobnicate"), 2, "; see pyralog help all\n");
}

TEST(pyralog, fits_its_help_on_one_screen)
{
    struct program *program = PROGRAM("pyralog", "--help");
    int line_count = 0;

    for (const char *line = program->out; *line; line = strchr(line, '\n') + 1) {
        CHECK(strcspn(line, "\n") < 80);
        line_count++;
    }
    CHECK(line_count > 10 && line_count < 24);
    free(program);
}

TEST(pyralog, prints_its_version)
{
    struct program *program = PROGRAM("pyralog", "--version");
    check_contains(program->out, "pyralog 0.");
    check_contains(program->out, "backends");
    check_end(program, 0, "");

    program = PROGRAM("pyralog", "version");
    check_contains(program->out, "pyralog 0.");
    check_end(program, 0, "");

    program = PROGRAM("pyralog", "log", "stat", "--version");
    check_contains(program->out, "pyralog 0.");
    check_end(program, 0, "");
}

/* Each error names the path, and nothing is created. */
TEST(pyralog_dir, rejects_invalid_directories)
{
    static const char *const verbs[] = {"stat", "dump", "verify"};
    CHECK_INT(chdir(case_dir()), 0);
    CHECK_INT(mkdir("empty", 0700), 0);
    int fd = open("file", O_CREAT | O_WRONLY, 0600);
    CHECK(fd >= 0);
    CHECK_INT(close(fd), 0);
    char long_path[3000];
    memset(long_path, 'a', sizeof long_path);
    long_path[sizeof long_path - 1] = '\0';

    for (size_t index = 0; index < sizeof verbs / sizeof *verbs; index++) {
        struct program *program = PROGRAM("pyralog", "log", verbs[index], "none");
        check_contains(program->err, "'none'");
        check_end(program, 1, "pyralog: log ");
        program = PROGRAM("pyralog", "log", verbs[index], "empty");
        check_contains(program->err, "'empty'");
        CHECK(program->status == 1);
        free(program);
        program = PROGRAM("pyralog", "log", verbs[index], "file");
        check_contains(program->err, "'file'");
        CHECK(program->status == 1 || program->status == 2);
        free(program);
        program = PROGRAM("pyralog", "log", verbs[index], long_path);
        CHECK(program->status == 1 || program->status == 2);
        free(program);
    }
    CHECK_INT(rmdir("empty"), 0);
    CHECK(access("none", F_OK) != 0);
}

TEST(pyralog_dir, names_the_holder_of_the_lock)
{
    CHECK_INT(chdir(case_dir()), 0);
    char text[256];
    char holder[32];
    int fd = -1;
    const char *const words[] = {"pyralog-load", "--embedded=store", SMALL,  "--duration=1h",
                                 "--ack-file",   "/dev/stdout",      nullptr};
    pid_t child = program_start(words, &fd);
    CHECK(read(fd, text, sizeof text) > 0);
    (void)snprintf(holder, sizeof holder, "%ld", (long)child);

    check_end(PROGRAM("pyralog", "log", "stat", "store"), 1, holder);

    CHECK_INT(kill(child, SIGKILL), 0);
    CHECK_INT(program_wait(child), 128 + SIGKILL);
    (void)close(fd);
}

/* -- stat, dump and verify on an intact store -- */

TEST(log_stat, shows_logs_and_wal)
{
    store_make();

    struct program *program = PROGRAM("pyralog", "log", "stat", "store");
    check_contains(program->out, "shards      1\nWAL 0\n");
    check_contains(program->out, "last stop   clean");
    check_contains(program->out, "load-0                                0            600");
    check_end(program, 0, "");

    program = PROGRAM("pyralog", "log", "stat", "--json", "store");
    check_contains(program->out, "\"shards\":1,");
    check_contains(program->out, "\"name\":\"load-1\"");
    check_contains(program->out, "\"offset_end\":600");
    check_contains(program->out, "\"was_clean\":true,\"is_corrupt\":false");
    check_end(program, 0, "");
}

/* Restoring needs the original name, but long names are truncated in the directory name. */
TEST(log_stat, shows_original_name_of_deleted_log)
{
    char topic[248];
    memset(topic, 'n', sizeof topic - 1);
    topic[sizeof topic - 1] = '\0';
    CHECK_INT(chdir(case_dir()), 0);
    struct pyr_store *store = nullptr;
    struct pyr_log *log = nullptr;
    CHECK_INT(pyr_store_open("store", nullptr, &store, nullptr), PYR_OK);
    CHECK_INT(pyr_store_open_log(store, topic, 0, nullptr, &log, nullptr), PYR_OK);
    CHECK_INT(pyr_log_close(log, nullptr), PYR_OK);
    CHECK_INT(pyr_store_delete_log(store, topic, 0, nullptr), PYR_OK);
    CHECK_INT(pyr_store_close(store, nullptr), PYR_OK);

    char wanted[300];
    struct program *program = PROGRAM("pyralog", "log", "stat", "store");
    (void)snprintf(wanted, sizeof wanted, "  deleted, was %s-0\n", topic);
    check_contains(program->out, wanted);
    check_end(program, 0, "");
    program = PROGRAM("pyralog", "log", "stat", "--json", "store");
    (void)snprintf(wanted, sizeof wanted, "\"is_deleted\":true,\"deleted_name\":\"%s-0\"}", topic);
    check_contains(program->out, wanted);
    check_end(program, 0, "");
}

TEST(log_stat, shows_every_wal_after_reshard)
{
    store_make();
    check_end(PROGRAM("pyralog-load", "--embedded=store", SMALL, "--count=1200", "--batch=10",
                      "--partitions=2", "--shards=3"),
              0, "");

    struct program *program = PROGRAM("pyralog", "log", "stat", "store");
    check_contains(program->out, "shards      3\nWAL 0\n");
    check_contains(program->out, "WAL 2\n");
    check_contains(program->out, "load-0                                0          1,200");
    check_end(program, 0, "");
    program = PROGRAM("pyralog", "log", "stat", "--json", "store");
    check_contains(program->out, "\"shards\":3,");
    check_contains(program->out, "{\"shard\":2,");
    check_end(program, 0, "");
    program = PROGRAM("pyralog", "log", "verify", "store");
    CHECK_INT(program->status, 0);
    free(program);
}

/* After a kill, records that are only in the WAL must be counted. */
TEST(log_stat, counts_records_to_replay)
{
    store_make_killed();

    struct program *program = PROGRAM("pyralog", "log", "stat", "store");
    check_contains(program->out, "last stop   unclean");
    check_end(program, 0, "");
    program = PROGRAM("pyralog", "log", "stat", "--json", "store");
    CHECK(!strstr(program->out, "\"wal_records\":0"));
    check_end(program, 0, "");
    program = PROGRAM("pyralog", "log", "dump", "--wal", "store");
    check_contains(program->out, "append          load-0");
    check_end(program, 0, "");
    program =
        PROGRAM("pyralog", "log", "dump", "--wal", "--records", "--json", "--limit=3", "store");
    check_contains(program->out, "\"offset\":2,");
    CHECK(!strstr(program->out, "\"offset\":3,"));
    check_end(program, 0, "");
}

TEST(log_dump, shows_batches_and_records)
{
    store_make();

    struct program *program =
        PROGRAM("pyralog", "log", "dump", "--log=load-1", "--from=35", "--limit=2", "store");
    check_contains(program->out, "  30..39  ");
    check_contains(program->out, "  40..49  ");
    CHECK(!strstr(program->out, "  50..59  "));
    CHECK(!strstr(program->out, "load-0"));
    check_end(program, 0, "");

    program = PROGRAM("pyralog", "log", "dump", "--records", "--from=35", "--limit=2", "store");
    check_contains(program->out, "          35  20");
    check_contains(program->out, "'key-000000000");
    check_end(program, 0, "");

    program = PROGRAM("pyralog", "log", "dump", "--json", "--limit=1", "store");
    check_contains(program->out, "{\"log\":\"load-0\",\"file\":\"00000000000000000000.log\","
                                 "\"position\":0,\"offset_first\":0,\"offset_last\":9,");
    check_end(program, 0, "");

    check_end(PROGRAM("pyralog", "log", "dump", "--log=orders-0", "store"), 1,
              "pyralog: log dump: --log: log 'orders-0' not found");
}

/* OFF-1. An intact store passes after a clean shutdown and after a kill. */
TEST(log_verify, passes_an_intact_store)
{
    store_make_killed();
    struct program *program = PROGRAM("pyralog", "log", "verify", "store");
    check_contains(program->out, "  SEGMENTS      BATCHES ");
    check_contains(program->out, "no damage found");
    check_end(program, 0, "");

    store_make();
    program = PROGRAM("pyralog", "log", "verify", "--json", "store");
    check_contains(program->out, "\"findings\":[],");
    check_contains(program->out, "\"records\":1200,");
    check_contains(program->out, "\"passed\":true");
    check_end(program, 0, "");
}

TEST(log_verify, passes_full_segments_that_were_not_synced)
{
    const char *const words[] = {"pyralog-load",  "--embedded=store",     SMALL,
                                 "--duration=1h", "--segment-bytes=4KiB", "--no-cache",
                                 "--ack-file",    "/dev/stdout",          nullptr};
    store_kill(words, 200);

    struct program *program = PROGRAM("pyralog", "log", "verify", "store");
    check_contains(program->out, "no damage found");
    check_end(program, 0, "");
}

/* -- Damage -- */

/* Every tool that reads the damaged batch reports its file and position. */
TEST(log_verify, names_file_and_position_of_damage)
{
    store_make();
    byte_flip("store/load-0/00000000000000000000.log", 100);

    struct program *program = PROGRAM("pyralog", "log", "verify", "store");
    check_contains(program->out,
                   "DAMAGED  load-0: 'store/load-0/00000000000000000000.log' at position 0");
    check_end(program, 3, "");
    program = PROGRAM("pyralog", "log", "verify", "--json", "store");
    check_contains(program->out, "\"passed\":false");
    check_end(program, 3, "");
    check_end(PROGRAM("pyralog", "log", "dump", "store"), 3,
              "pyralog: log dump: 'load-0/00000000000000000000.log', position 0: ");
    case_forget_wal("store");
    check_end(PROGRAM("pyralog-load", "--embedded=store", "--mode=read"), 3,
              "the records at offsets 0 to 9 of log 'load-0' are damaged");
}

/* Check that verify reports @finding, and that reading the store ends with @status. */
static void check_refused(const char *finding, int status, const char *message)
{
    struct program *program = PROGRAM("pyralog", "log", "verify", "store");
    check_contains(program->out, "DAMAGED");
    check_contains(program->out, finding);
    check_end(program, 3, "");
    check_end(PROGRAM("pyralog-load", "--embedded=store", "--mode=read"), status, message);
}

TEST(log_verify, detects_missing_first_segment)
{
    store_make();
    CHECK_INT(unlink("store/load-0/00000000000000000000.log"), 0);
    check_refused("load-0: 'store/load-0' begins at offset ", 0, ""); /* The WAL has a copy. */
}

TEST(log_verify, reports_a_lost_segment_before_and_after_a_start)
{
    const char *message = "the records at offsets 0 to 159 of log 'load-0' are damaged";
    store_make();
    case_forget_wal("store");
    CHECK_INT(unlink("store/load-0/00000000000000000000.log"), 0);
    CHECK_INT(unlink("store/load-0/00000000000000000000.digest"), 0);
    check_refused("load-0: 'store/load-0' begins at offset ", 3, message);
    check_refused("the records at offsets 0 to 159 are lost", 3, message);
}

TEST(log_verify, does_not_take_an_interrupted_compaction_for_damage)
{
    store_make();
    CHECK_INT(rename("store/load-0/00000000000000000000.log",
                     "store/load-0/00000000000000000000.log.swap"),
              0);

    check_end(PROGRAM("pyralog", "log", "verify", "store"), 1, "start and stop the node");
}

TEST(log_verify, detects_missing_log)
{
    store_make();
    CHECK_INT(unlink("store/load-0/partition.metadata"), 0);
    check_contains(PROGRAM("pyralog", "log", "verify", "store")->out, "is not a log directory");
    check_end(PROGRAM("pyralog", "log", "repair", "store"), 0, "");
    check_end(PROGRAM("pyralog", "log", "verify", "store"), 0, "");
    CHECK_INT(rename("store/load-0", "elsewhere"), 0);
    check_refused("load-0: 'store/load-0' is not a log directory", 3, "has no partition.metadata");
}

/* Each directory is intact by itself; only the names are swapped. */
TEST(log_verify, detects_swapped_logs)
{
    store_make();
    CHECK_INT(rename("store/load-0", "store/x"), 0);
    CHECK_INT(rename("store/load-1", "store/load-0"), 0);
    CHECK_INT(rename("store/x", "store/load-1"), 0);
    check_refused("'store/load-0' has the wrong name: the checkpoint in 'store/wal/1.0' lists "
                  "its log as 'load-1'",
                  1, "belongs to another log");
}

TEST(log_verify, detects_swapped_wals)
{
    CHECK_INT(chdir(case_dir()), 0);
    check_end(PROGRAM("pyralog-load", "--embedded=store", SMALL, "--count=20", "--shards=2"), 0,
              "");
    CHECK_INT(rename("store/wal/1.0", "store/wal/x"), 0);
    CHECK_INT(rename("store/wal/1.1", "store/wal/1.0"), 0);
    CHECK_INT(rename("store/wal/x", "store/wal/1.1"), 0);

    const char *message = "belongs to another data directory or shard";
    check_end(PROGRAM("pyralog", "log", "verify", "store"), 1, message);
    check_end(PROGRAM("pyralog-load", "--embedded=store", "--mode=read"), 1, message);
}

TEST(log_verify, reports_a_missing_run_file_until_a_start_recreates_it)
{
    store_make();
    CHECK_INT(unlink("store/wal/1.0/run"), 0);
    CHECK_INT(unlink("store/wal/1.0/run.copy"), 0);
    check_end(PROGRAM("pyralog", "log", "verify", "store"), 3, "");

    check_end(PROGRAM("pyralog-load", "--embedded=store", "--partitions=2", "--count=5"), 0, "");
    check_end(PROGRAM("pyralog", "log", "verify", "store"), 0, "");
}

/* A missing WAL is corruption; it must not be recreated silently. */
TEST(log_verify, detects_missing_wal)
{
    store_make();
    CHECK_INT(rename("store/wal/1.0", "elsewhere"), 0);
    check_end(PROGRAM("pyralog", "log", "verify", "store"), 3, "");
    check_end(PROGRAM("pyralog", "log", "dump", "--wal", "store"), 3,
              "'store/wal/1.0/checkpoint' is miss");
    check_end(PROGRAM("pyralog-load", "--embedded=store", "--mode=read"), 3,
              "the WAL directory 'store/wal/1.0' is missing");
}

TEST(log_verify, fails_on_unreadable_files)
{
    store_make();
    CHECK_INT(unlink("store/load-1/partition.metadata"), 0);
    CHECK_INT(mkdir("store/load-1/partition.metadata", 0700), 0);

    struct program *program = PROGRAM("pyralog", "log", "verify", "store");
    check_contains(program->out, "check incomplete, no damage so far");
    check_end(program, 1, "store/load-1/partition.metadata'");
    program = PROGRAM("pyralog", "log", "verify", "--json", "store");
    check_contains(program->out, "\"passed\":false");
    check_end(program, 1, "store/load-1/partition.metadata'");
}

/* The marker file identifies a directory as a store. */
TEST(pyralog_dir, names_a_damaged_marker)
{
    store_make();
    byte_flip("store/pyralog.store", 20);
    check_end(PROGRAM("pyralog", "log", "stat", "store"), 0, "");
    byte_flip("store/pyralog.store.copy", 20);

    check_end(PROGRAM("pyralog", "log", "stat", "store"), 3, "store/pyralog.store'");
    check_end(PROGRAM("pyralog-load", "--embedded=store", "--mode=read"), 3,
              "store/pyralog.store'");
}

TEST(log_verify, reports_a_damaged_wal_until_a_start_repairs_it)
{
    store_make_killed();
    /* The tenth flush of the first file; each single append takes a block. */
    byte_flip("store/wal/1.0/00000000.wal", WAL_FLUSHES + 10 * 4096 + 200);

    struct program *program = PROGRAM("pyralog", "log", "stat", "store");
    check_contains(program->out, "CORRUPT     'store/wal/1.0/00000000.wal' at position ");
    check_end(program, 0, "");
    check_end(PROGRAM("pyralog", "log", "verify", "store"), 3, "");

    program = PROGRAM("pyralog", "log", "dump", "--wal", "store");
    const char *behind = strstr(program->out, "\nDamaged at ");
    CHECK(behind != nullptr);
    check_contains(behind, "append          load-0 ");
    check_end(program, 3, "00000000.wal' at position ");
    program = PROGRAM("pyralog", "log", "dump", "--wal", "--records", "--json", "store");
    behind = strstr(program->out, "\n{\"damage\":\"'");
    CHECK(behind != nullptr);
    check_contains(behind + 1, "\n{\"log\":\"load-0\"");
    check_end(program, 3, "00000000.wal' at position ");

    check_end(PROGRAM("pyralog-load", "--embedded=store", "--count=5"), 0, "");
    program = PROGRAM("pyralog", "log", "stat", "store");
    CHECK(strstr(program->out, "CORRUPT") == nullptr);
    check_end(program, 0, "");
}

/* -- Golden files -- */

static void source_path(const char *path, char *full, size_t full_bytes)
{
    const char *root = getenv("PYRALOG_SOURCE");
    CHECK(root != nullptr);
    (void)snprintf(full, full_bytes, "%s/%s", root, path);
}

/* Replace the options that all cluster commands share with the name of their own golden file, if
 * @help has exactly that text. Edit that file by hand. */
static void abbreviate_connection_options(char *help)
{
    static const char mark[] = "  [connection-options.txt]\n";
    char full[1024];
    source_path("test/cli/golden/connection-options.txt", full, sizeof full);
    char *options = file_read(full);
    char *found = options ? strstr(help, options) : nullptr;
    if (found) {
        const char *rest = found + strlen(options);
        memmove(found + sizeof mark - 1, rest, strlen(rest) + 1);
        memcpy(found, mark, sizeof mark - 1);
    }
    free(options);
}

/* Compare the output of @program with the golden file @path. PYRALOG_RECORD=1 rewrites the file. */
static void check_golden(struct program *program, const char *path)
{
    char full[4096];
    CHECK_INT(program->status, 0);
    abbreviate_connection_options(program->out);
    source_path(path, full, sizeof full);
    char *kept = file_read(full);
    const char *record = getenv("PYRALOG_RECORD");
    if (record && strcmp(record, "1") == 0) {
        file_write(full, program->out);
    } else {
        CHECK(kept != nullptr);
        CHECK_TEXT(program->out, kept);
    }
    free(kept);
    free(program);
}

/* Compare the help of the command @words with its golden file. */
static void check_help(const char *words)
{
    char typed[64];
    char path[128] = "test/cli/golden/";
    const char *arguments[8] = {nullptr};
    size_t count = 0;
    size_t bytes = strlen(path);
    char *rest = nullptr;
    (void)snprintf(typed, sizeof typed, "%s --help", words);
    (void)snprintf(path + bytes, sizeof path - bytes, "%s.txt", words);
    for (char *at = strchr(path, ' '); at; at = strchr(at, ' ')) {
        *at = '-';
    }
    for (char *word = strtok_r(typed, " ", &rest); word; word = strtok_r(nullptr, " ", &rest)) {
        arguments[count++] = word;
    }
    check_golden(program_run(arguments), path);
}

TEST(help, matches_golden_files)
{
    static const char *const commands[] = {
        "pyralog",
        "pyralog topic",
        "pyralog topic create",
        "pyralog produce",
        "pyralog consume",
        "pyralog sql",
        "pyralog group",
        "pyralog group describe",
        "pyralog group reset",
        "pyralog txn",
        "pyralog txn abort",
        "pyralog kv",
        "pyralog kv put",
        "pyralog kv scan",
        "pyralog why",
        "pyralog slow",
        "pyralog profile",
        "pyralog top",
        "pyralog cluster",
        "pyralog cluster init",
        "pyralog cluster status",
        "pyralog cluster add",
        "pyralog cluster set-address",
        "pyralog cluster upgrade",
        "pyralog cluster rebalance",
        "pyralog cluster remove",
        "pyralog cluster ready",
        "pyralog cluster check",
        "pyralog cluster transfer",
        "pyralog cluster elect",
        "pyralog backup",
        "pyralog backup create",
        "pyralog backup restore",
        "pyralog user",
        "pyralog user create",
        "pyralog acl add",
        "pyralog acl list",
        "pyralog config",
        "pyralog config check",
        "pyralog log",
        "pyralog log stat",
        "pyralog log dump",
        "pyralog log verify",
        "pyralog completion",
        "pyralog dev",
        "pyralog serve",
        "pyralog-load",
        "pyralog-sim",
    };

    for (size_t index = 0; index < sizeof commands / sizeof *commands; index++) {
        check_help(commands[index]);
    }
    check_golden(PROGRAM("pyralog", "help", "all"), "test/cli/golden/pyralog-all.txt");
    check_golden(PROGRAM("pyralog", "status", "-h"), "test/cli/golden/pyralog-cluster-status.txt");
    check_golden(PROGRAM("pyralog", "log", "dump", "-h"), "test/cli/golden/pyralog-log-dump.txt");
    check_golden(PROGRAM("pyralog", "help", "log", "verify"),
                 "test/cli/golden/pyralog-log-verify.txt");
}
