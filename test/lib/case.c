/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The test runner: runs the registered tests one by one and prints TAP.
 *
 *   usage: PROGRAM [--list] [NAME-FILTER]
 *
 * cmocka's own TAP output reports a skipped test as "not ok" and omits the reason. Each test
 * therefore runs as a separate cmocka group with stdout captured, and the runner prints the result:
 *
 *   1..3
 *   # run 1 - wal_append_keeps_order          (so that a crash names its test)
 *   ok 1 - wal_append_keeps_order
 *   ok 2 - real_disk_is_flushed # SKIP no loop device here
 *   # 0x2 != 0x3, test_wal.c:17: error: Failure!
 *   not ok 3 - wal_append_counts_bytes
 *
 * With PYRALOG_TEST_LENGTH=short and no filter, it leaves out every SLOW_TEST.
 *
 * The exit status is 0 if no test failed, 1 if any failed, and 2 if no test matches the filter.
 */
#include "lib/case.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/times.h>
#include <sys/wait.h>
#include <unistd.h>

enum { DIRS_MAX = 256, LINE_BYTES_MAX = 4096 };

#define SKIP_MARK "# SKIP "

static struct case_entry *entries_first;
static struct case_entry **entries_end = &entries_first;
static char *dirs[DIRS_MAX];
static size_t dir_count;
static int report_fd; /* The original stdout, while the output of a test is captured. */
static atomic_bool has_printed_seed;

void case_register(struct case_entry *entry)
{
    *entries_end = entry;
    entries_end = &entry->next;
}

bool case_aborts(void (*body)(void *ctx), void *ctx)
{
    (void)fflush(nullptr);
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        int null_fd = open("/dev/null", O_WRONLY | O_CLOEXEC);
        if (null_fd >= 0) {
            (void)dup2(null_fd, STDERR_FILENO);
        }
        (void)signal(SIGABRT, SIG_DFL);
        body(ctx);
        _exit(0);
    }
    int status = 0;
    while (waitpid(child, &status, 0) < 0) {
        assert_int_equal(errno, EINTR);
    }
    return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}

static int remove_entry(const char *path, const struct stat *, int, struct FTW *)
{
    (void)chmod(path, 0700);
    return remove(path);
}

static void remove_dirs(void)
{
    for (size_t index = 0; index < dir_count; index++) {
        (void)nftw(dirs[index], remove_entry, 16, FTW_DEPTH | FTW_PHYS);
        free(dirs[index]);
    }
    dir_count = 0;
}

const char *case_dir(void)
{
    assert_true(dir_count < DIRS_MAX);
    const char *base = getenv("TMPDIR");
    char path[512];
    int count = snprintf(path, sizeof path, "%s/pyralog-test-XXXXXX", base ? base : "/tmp");
    assert_true(count > 0 && (size_t)count < sizeof path);
    assert_non_null(mkdtemp(path));
    dirs[dir_count] = strdup(path);
    assert_non_null(dirs[dir_count]);
    return dirs[dir_count++];
}

static unsigned long percent_wanted(void)
{
    const char *text = getenv("PYRALOG_TEST_PERCENT");
    return text ? strtoul(text, nullptr, 10) : 100;
}

static uint64_t disk_bytes_total;

static int add_disk_bytes(const char *, const struct stat *info, int kind, struct FTW *)
{
    disk_bytes_total += kind == FTW_NS ? 0 : (uint64_t)info->st_blocks * 512;
    return 0;
}

uint64_t case_disk_bytes(const char *path)
{
    disk_bytes_total = 0;
    CHECK_INT(nftw(path, add_disk_bytes, 16, FTW_PHYS), 0);
    return disk_bytes_total;
}

static int remove_wal_file(const char *path, const struct stat *, int kind, struct FTW *walk)
{
    return kind == FTW_F && strstr(path + walk->base, ".wal") ? unlink(path) : 0;
}

void case_forget_wal(const char *dir)
{
    CHECK_INT(nftw(dir, remove_wal_file, 16, FTW_PHYS), 0);
}

uint64_t case_scale(uint64_t count)
{
    unsigned long percent = percent_wanted();
    uint64_t scaled = count / 100 * percent + count % 100 * percent / 100;
    return scaled > 0 ? scaled : 1;
}

uint64_t case_step(void)
{
    unsigned long percent = percent_wanted();
    return percent == 0 || percent > 50 ? 1 : 100 / percent;
}

static uint64_t seed_offset(void)
{
    const char *text = getenv("PYRALOG_SEED");
    return text ? strtoull(text, nullptr, 10) : 0;
}

uint64_t case_seed(uint64_t seed)
{
    /* Print this before the test can crash. */
    if (!atomic_exchange(&has_printed_seed, true)) {
        (void)dprintf(report_fd, "# PYRALOG_SEED=%" PRIu64 "\n", seed_offset());
    }
    return seed + seed_offset();
}

bool case_has_fixed_seeds(void)
{
    return seed_offset() == 0;
}

[[noreturn]] void case_skip(const char *reason)
{
    (void)printf(SKIP_MARK "%s\n", reason);
    skip();
    unreachable();
}

/* Redirect stdout to @memory_fd. Return a duplicate of the original stdout. */
static int capture_output(int memory_fd)
{
    (void)fflush(stdout);
    int saved_fd = dup(STDOUT_FILENO);
    if (saved_fd < 0 || ftruncate(memory_fd, 0) != 0 || lseek(memory_fd, 0, SEEK_SET) != 0 ||
        dup2(memory_fd, STDOUT_FILENO) < 0) {
        abort();
    }
    return saved_fd;
}

static void restore_output(int saved_fd)
{
    (void)fflush(stdout);
    if (dup2(saved_fd, STDOUT_FILENO) < 0) {
        abort();
    }
    (void)close(saved_fd);
}

/* Return whether @line is part of cmocka's own TAP output. */
static bool is_group_line(const char *line)
{
    line += strspn(line, "# "); /* Some versions of cmocka print the last line as a comment. */
    return strcmp(line, "1..1\n") == 0 || strncmp(line, "ok 1 ", 5) == 0 ||
           strncmp(line, "not ok 1 ", 9) == 0 || strcmp(line, "ok - case\n") == 0 ||
           strcmp(line, "not ok - case\n") == 0;
}

/* Print the captured output as TAP comments. Return whether the test skipped, and set @reason. */
static bool print_captured(int memory_fd, char *reason, size_t reason_bytes_max)
{
    bool is_skipped = false;
    int copy_fd = dup(memory_fd);
    FILE *captured =
        copy_fd >= 0 && lseek(copy_fd, 0, SEEK_SET) == 0 ? fdopen(copy_fd, "r") : nullptr;
    if (!captured) {
        abort();
    }
    static char line[LINE_BYTES_MAX];
    while (fgets(line, sizeof line, captured)) {
        if (strncmp(line, SKIP_MARK, strlen(SKIP_MARK)) == 0) {
            is_skipped = true;
            line[strcspn(line, "\n")] = '\0';
            (void)snprintf(reason, reason_bytes_max, "%s", line + strlen(SKIP_MARK));
        } else if (!is_group_line(line)) {
            const char *end = strchr(line, '\n') ? "" : "\n";
            (void)printf("%s%s%s", line[0] == '#' ? "" : "# ", line, end);
        }
    }
    (void)fclose(captured);
    return is_skipped;
}

/* The time that this process has taken so far. The CPU time includes children that have ended. */
struct elapsed {
    double wall_s;
    double cpu_s;
};

static struct elapsed elapsed_read(void)
{
    struct tms used;
    const double tick_s = 1.0 / (double)sysconf(_SC_CLK_TCK);
    const clock_t wall = times(&used);
    const clock_t cpu = used.tms_utime + used.tms_stime + used.tms_cutime + used.tms_cstime;
    return (struct elapsed){.wall_s = (double)wall * tick_s, .cpu_s = (double)cpu * tick_s};
}

static void print_time_if_slow(struct elapsed start)
{
    const struct elapsed end = elapsed_read();
    if (end.wall_s - start.wall_s >= 0.1) {
        (void)printf("# took %.1f s, %.1f s CPU\n", end.wall_s - start.wall_s,
                     end.cpu_s - start.cpu_s);
    }
}

/* Run one test and print its result. Return false if it failed. */
static bool run_case(const struct case_entry *entry, size_t number, int memory_fd)
{
    char reason[256] = "";
    const struct CMUnitTest test = {.name = entry->name, .test_func = entry->run};
    (void)printf("# run %zu - %s\n", number, entry->name);

    const struct elapsed start = elapsed_read();
    has_printed_seed = false;
    report_fd = capture_output(memory_fd);
    const pid_t runner = getpid();
    int failed = _cmocka_run_group_tests("case", &test, 1, nullptr, nullptr);
    if (getpid() != runner) {
        _exit(1); /* A check or a skip in a forked child. It must not run the remaining tests. */
    }
    restore_output(report_fd);

    bool is_skipped = print_captured(memory_fd, reason, sizeof reason);
    (void)printf("%sok %zu - %s%s%s\n", failed == 0 ? "" : "not ", number, entry->name,
                 failed == 0 && is_skipped ? " # SKIP " : "",
                 failed == 0 && is_skipped ? reason : "");
    print_time_if_slow(start);
    (void)fflush(stdout);
    remove_dirs(); /* Last, because threads that a failed case left running may abort now. */
    return failed == 0;
}

static bool is_selected(const struct case_entry *entry, const char *filter)
{
    const char *length = getenv("PYRALOG_TEST_LENGTH");
    const bool is_short_run = length && strcmp(length, "short") == 0;
    return filter[0] ? strstr(entry->name, filter) != nullptr : !(entry->is_slow && is_short_run);
}

static size_t count_matches(const char *filter, bool is_listing)
{
    size_t count = 0;
    for (struct case_entry *entry = entries_first; entry; entry = entry->next) {
        if (!is_selected(entry, filter)) {
            continue;
        }
        count++;
        if (is_listing) {
            (void)puts(entry->name);
        }
    }
    return count;
}

int main(int argument_count, char **arguments)
{
    bool is_listing = argument_count > 1 && strcmp(arguments[1], "--list") == 0;
    int filter_index = is_listing ? 2 : 1;
    const char *filter = argument_count > filter_index ? arguments[filter_index] : "";
    size_t match_count = count_matches(filter, is_listing);
    if (match_count == 0) {
        (void)fprintf(stderr, "no test matches '%s'\n", filter);
        return 2;
    }
    if (is_listing) {
        return 0;
    }

    int memory_fd = memfd_create("captured", MFD_CLOEXEC);
    if (memory_fd < 0) {
        perror("memfd_create");
        return 1;
    }
    cmocka_set_message_output(CM_OUTPUT_TAP);
    (void)printf("1..%zu\n", match_count);
    size_t number = 0;
    size_t failed_count = 0;
    for (struct case_entry *entry = entries_first; entry; entry = entry->next) {
        if (is_selected(entry, filter) && !run_case(entry, ++number, memory_fd)) {
            failed_count++;
        }
    }
    return failed_count == 0 ? 0 : 1;
}
