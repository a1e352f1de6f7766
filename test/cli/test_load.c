/* SPDX-License-Identifier: Apache-2.0 */
/*
 * End-to-end tests of pyralog-load. Its machine-readable output is tested in cluster/test_load.py.
 *
 * Covers load/main.c, load/run.c, load/workers.c, load/writer.c, load/reader.c, load/progress.c,
 * load/verify.c, load/report.c, load/json.c, load/report_files.c, load/kv_workload.c, load/preset.c
 * and load/crash_demo.c. cluster/test_soak.py covers load/soak.c.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/case.h"
#include "program.h"

/* Small WAL files, because preallocating the default ones is slow. */
#define SMALL "--wal-file-bytes=1MiB"

/* -- Helpers -- */

/* Change to a fresh directory and return its path. */
static const char *enter(void)
{
    const char *dir = case_dir();
    CHECK_INT(chdir(dir), 0);
    return dir;
}

/* Set TMPDIR back to @kept, which may be NULL. */
static void temporary_restore(char *kept)
{
    CHECK_INT(kept ? setenv("TMPDIR", kept, 1) : unsetenv("TMPDIR"), 0);
    free(kept);
}

/* -- Loading -- */

TEST(load, appends_verifies_and_reads)
{
    const char *store = "--embedded=store";
    (void)enter();

    struct program *program = PROGRAM("pyralog-load", store, SMALL, "--count=3000", "--threads=4",
                                      "--batch=3", "--verify");
    check_contains(program->out, "append: 4 threads, records of 100 B, 3 per append");
    check_contains(program->out, "  acked      once the record is on stable storage\n");
    check_contains(program->out, "(3,000 records in ");
    check_contains(program->out, "3,000 acknowledged: none missing, repeated, out of order");
    check_end(program, 0, "");

    program = PROGRAM("pyralog-load", store, "--mode=read", "--json");
    check_contains(program->out, "\"read\":{");
    check_contains(program->out, "\"records\":3000,");
    check_end(program, 0, "");

    program = PROGRAM("pyralog-load", store, "--mode=read", "--order=random", "--count=50");
    check_contains(program->out, "(50 records in ");
    check_end(program, 0, "");
}

/* The table is populated once and reused for each workload mix. However slow the machine is, each
 * thread makes one operation, and with the default seed these include the expected kinds. */
SLOW_TEST(load, loads_tables)
{
    (void)enter();
    static const char *const mixes[][2] = {
        {"--table=a", "\"put\":{"},     {"--table=b", "\"get\":{"},  {"--table=c", "\"get\":{"},
        {"--table=d", "\"insert\":{"},  {"--table=e", "\"scan\":{"}, {"--table=f", "\"change\":{"},
        {"--table=mixed", "\"scan\":{"}};
    for (size_t index = 0; index < sizeof mixes / sizeof *mixes; index++) {
        struct program *program =
            PROGRAM("pyralog-load", "--embedded=store", SMALL, "--keys=2000", "--threads=32",
                    "--sync=os", "--duration=5ms", "--json", mixes[index][0]);
        check_contains(program->out, mixes[index][1]);
        check_end(program, 0, "");
    }
    struct program *program = PROGRAM("pyralog-load", "--embedded=store", SMALL, "--keys=2000",
                                      "--duration=50ms", "--table=c", "--skew=uniform");
    check_contains(program->out, "mix c over ");
    check_contains(program->out, " keys, uniform, 1 thread: ");
    check_end(program, 0, "");
}

/* Every shipped preset loads, and an unknown key is reported. */
SLOW_TEST(load, loads_presets)
{
    static const char *const names[] = {"cache",       "analytics",    "mixed",
                                        "nvme",        "read-heavy",   "small",
                                        "time-series", "transactions", "write-heavy"};

    (void)enter();
    const char *root = getenv("PYRALOG_SOURCE");
    CHECK(root);
    for (size_t index = 0; index < sizeof names / sizeof *names; index++) {
        char preset[4096];
        (void)snprintf(preset, sizeof preset, "--preset=%s/configs/tables/%s.json", root,
                       names[index]);
        struct program *program =
            PROGRAM("pyralog-load", "--embedded=store", SMALL, "--keys=2000", "--topic",
                    names[index], "--duration=20ms", "--json", "--table=f", preset);
        check_contains(program->out, index == 0 ? "\"evicted\":0" : "\"change\":{");
        check_end(program, 0, "");
    }
    FILE *file = fopen("odd.json", "w");
    CHECK(file && fputs("{\"table\": {\"is_fast\": true}}", file) >= 0 && fclose(file) == 0);
    struct program *program =
        PROGRAM("pyralog-load", "--embedded=store", "--table=a", "--preset=odd.json");
    check_contains(program->err, "unknown key 'table.is_fast'");
}

TEST(load, verifies_under_every_policy)
{
    (void)enter();
    static const char *const ways[][3] = {
        {"--sync=batch:2ms", "--async=32", "--partitions=3"},
        {"--sync=os", "--threads=3", "--keys=10"},
        {"--sync=os-now", "--compression=lz4", "--mmap"},
        {"--sync=always", "--async=8", "--backend=posix"},
        {"--sync=always", "--no-cache", "--segment-bytes=64KiB"},
    };
    for (size_t index = 0; index < sizeof ways / sizeof *ways; index++) {
        char name[32];
        (void)snprintf(name, sizeof name, "--embedded=store-%zu", index);
        struct program *program =
            PROGRAM("pyralog-load", name, SMALL, "--count=500", "--mode=mixed", "--verify",
                    ways[index][0], ways[index][1], ways[index][2]);
        check_contains(program->out, "500 acknowledged: none missing");
        check_end(program, 0, "");
    }
}

TEST(load, reports_when_interrupted)
{
    (void)enter();
    char text[4096];
    int fd = -1;
    const char *const words[] = {"pyralog-load", "--embedded=store", SMALL,  "--duration=60s",
                                 "--ack-file",   "/dev/stdout",      nullptr};
    pid_t child = program_start(words, &fd);

    ssize_t bytes = read(fd, text, sizeof text); /* The load has started. */
    CHECK(bytes > 0);
    CHECK_INT(kill(child, SIGINT), 0);
    FILE *output = fdopen(fd, "r");
    CHECK(output);
    bool has_report = false;
    while (fgets(text, sizeof text, output)) {
        if (strstr(text, "  throughput ")) {
            has_report = true;
        }
    }
    (void)fclose(output);

    CHECK(has_report);
    CHECK_INT(program_wait(child), 1);
}

/* -- Verifying against a file -- */

/* A separate process verifies the acknowledgements of several runs in one directory. */
TEST(verify_against, passes_over_several_runs)
{
    const char *store = "--embedded=store";
    (void)enter();
    const char *acks = "acks";

    for (int run = 0; run < 3; run++) {
        check_end(
            PROGRAM("pyralog-load", store, SMALL, "--count=200", "--threads=2", "--ack-file", acks),
            0, "");
    }
    struct program *program = PROGRAM("pyralog-load", store, "--verify-against", acks);
    check_contains(program->out, "600 acknowledged: none missing, repeated, out of order");
    check_end(program, 0, "");

    /* An acknowledged record that does not exist must be detected. */
    FILE *file = fopen(acks, "a");
    CHECK(file != nullptr);
    CHECK(fprintf(file, "4000000000 0 0 1 600\n") > 0);
    CHECK_INT(fclose(file), 0);
    program = PROGRAM("pyralog-load", store, "--verify-against", acks);
    check_contains(program->out, "1 acknowledged records are MISSING");
    check_end(program, 3, "");
}

/* -- Bad input -- */

/* Arguments are validated before any file is touched. */
TEST(load_usage, rejects_bad_arguments)
{
    (void)enter();
    check_end(PROGRAM("pyralog-load"), 2,
              "pyralog-load: no target given: use --cluster=ADDRESS, --embedded=DIR or --demo (see "
              "pyralog-load --help)\n");
    check_end(PROGRAM("pyralog-load", "--embeded=x"), 2, "did you mean '--embedded'?\n");
    check_end(PROGRAM("pyralog-load", "--embedded=x", "--size=1GiB"), 2, "--size: '1GiB'");
    check_end(PROGRAM("pyralog-load", "--embedded=x", "--mode=raed"), 2, "--mode: 'raed'");
    check_end(PROGRAM("pyralog-load", "--embedded=x", "extra"), 2, "unexpected argument 'extra'\n");
    check_end(PROGRAM("pyralog-load", "--demo", "--count=5"), 2, "--demo cannot be combined");
    CHECK(access("x", F_OK) != 0);
}

/* Each error names the path. */
TEST(load_dir, rejects_invalid_directories)
{
    const char *file = "file";
    (void)enter();
    int fd = open(file, O_CREAT | O_WRONLY, 0600);
    CHECK(fd >= 0);
    CHECK_INT(close(fd), 0);
    CHECK_INT(mkdir("foreign", 0700), 0);
    fd = open("foreign/notes.txt", O_CREAT | O_WRONLY, 0600);
    CHECK(fd >= 0);
    CHECK_INT(close(fd), 0);

    check_end(PROGRAM("pyralog-load", "--embedded", file, "--count=1"), 2,
              "'file' is not a directory\n");
    check_end(PROGRAM("pyralog-load", "--embedded=foreign", "--count=1"), 1, "foreign'");
    check_end(PROGRAM("pyralog-load", "--embedded=none", "--mode=read"), 1, "none'");
    check_end(PROGRAM("pyralog-load", "--embedded=a/b/c", "--count=1"), 1, "a/b/c");
    check_end(PROGRAM("pyralog-load", "--embedded=store", "--verify-against", "no-acks"), 1,
              "no-acks': No such file or directory\n");
    check_end(PROGRAM("pyralog-load", "--embedded=store", "--count=1", "--ack-file", "/dev/full"),
              1, "--ack-file: write '/dev/full': No space left on device\n");
    CHECK(access("none", F_OK) != 0);
    CHECK(access("foreign/lock", F_OK) != 0);
}

TEST(load_dir, names_the_holder_of_the_lock)
{
    (void)enter();
    char text[256];
    int fd = -1;
    const char *const words[] = {"pyralog-load", "--embedded=store", SMALL,  "--duration=60s",
                                 "--ack-file",   "/dev/stdout",      nullptr};
    pid_t child = program_start(words, &fd);
    CHECK(read(fd, text, sizeof text) > 0);
    char holder[32];
    (void)snprintf(holder, sizeof holder, "%ld", (long)child);

    check_end(PROGRAM("pyralog-load", "--embedded=store", "--count=1"), 1, holder);

    CHECK_INT(kill(child, SIGKILL), 0);
    CHECK_INT(program_wait(child), 128 + SIGKILL);
    (void)close(fd);
}

TEST(load_output, fails_when_stdout_is_full)
{
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        int fd = open("/dev/full", O_WRONLY);
        (void)dup2(fd, STDOUT_FILENO);
        (void)close(STDERR_FILENO);
        char path[4096];
        (void)snprintf(path, sizeof path, "%s/pyralog-load", getenv("PYRALOG_PROGRAMS"));
        (void)execl(path, "pyralog-load", "--help", (char *)nullptr);
        _exit(127);
    }
    CHECK_INT(program_wait(child), 1);
}

/* -- Demonstration -- */

/* tools/run.sh runs this demonstration for new users. */
TEST(demo, kills_recovers_verifies_and_cleans_up)
{
    const char *dir = enter();
    const char *before = getenv("TMPDIR");
    char *kept = before ? strdup(before) : nullptr;
    CHECK_INT(setenv("TMPDIR", dir, 1), 0);

    struct program *program =
        PROGRAM("pyralog-load", "--demo", SMALL, "--duration=1s", "--threads=4");

    check_contains(program->out, "was killed while appending");
    check_contains(program->out, "the last shutdown was a crash");
    check_contains(program->out, "none missing, repeated, out of order or changed");
    check_contains(program->out, "Passed: no acknowledged record was lost.");
    check_end(program, 0, "");
    CHECK_INT(rmdir(dir), 0); /* It is empty. */
    CHECK_INT(mkdir(dir, 0700), 0);
    temporary_restore(kept);
}

/* No process or directory is left behind. */
TEST(demo, cleans_up_when_interrupted)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    const char *dir = enter();
    const char *before = getenv("TMPDIR");
    char *kept = before ? strdup(before) : nullptr;
    CHECK_INT(setenv("TMPDIR", dir, 1), 0);
    for (size_t index = 0; index < sizeof signals / sizeof *signals; index++) {
        char text[64];
        int fd = -1;
        const char *const words[] = {"pyralog-load", "--demo", SMALL, "--duration=60s", nullptr};
        pid_t child = program_start(words, &fd);
        CHECK(read(fd, text, sizeof text) > 0);

        CHECK_INT(kill(child, signals[index]), 0);

        CHECK_INT(program_wait(child), 128 + signals[index]);
        (void)close(fd);
        CHECK_INT(rmdir(dir), 0);
        CHECK_INT(mkdir(dir, 0700), 0);
    }
    temporary_restore(kept);
}
