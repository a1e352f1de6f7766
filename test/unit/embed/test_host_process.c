/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the library does not disturb its host process: signals, limits, file descriptors,
 * output and fork().
 *
 * Each test inspects the process through the kernel before, during and after using a store. Some
 * fork with a store open, which ThreadSanitizer does not support, so these tests have a separate
 * executable.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <locale.h>
#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "embed_case.h"

enum { SIGNALS = 64, LIMITS = RLIM_NLIMITS, TEXT_BYTES = 64 };

/* Exercise a store: open, append, wait, read, roll segments, sync, delete and close. */
static void exercise_store(const char *dir)
{
    struct pyr_log_options options = {0};
    options.segment_bytes = 64 << 10;
    struct pyr_log *log = embed_open(dir, &options);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    embed_append_numbered(log, stat.offset_end, 50);
    static char data[8000];
    memset(data, 'd', sizeof data);
    struct pyr_error error;
    struct pyr_receipt receipt = {0};
    for (int index = 0; index < 40; index++) {
        const struct pyr_record record = {.value = data, .value_bytes = sizeof data};
        CHECK_OK(pyr_log_append_start(log, &record, 1, &receipt, &error), error);
    }
    CHECK_OK(pyr_log_wait(log, receipt.offset_end, -1, &error), error);
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    CHECK_OK(pyr_reader_open(log, PYR_READ_FIRST, &reader, &error), error);
    while (pyr_reader_next(reader, 1, &record, &error) == PYR_OK) {
    }
    pyr_reader_close(reader);
    CHECK_OK(pyr_log_sync(log, &error), error);
    CHECK_OK(pyr_log_delete_before(log, receipt.offset_end, &error), error);
    CHECK_CLOSE(log);
}

/* -- Signals -- */

/* Return the hexadecimal value of the line @key in the /proc status file of thread @task. */
static uint64_t task_mask(const char *task, const char *key)
{
    char path[128];
    (void)snprintf(path, sizeof path, "/proc/self/task/%s/status", task);
    FILE *file = fopen(path, "r");
    CHECK(file != nullptr);
    char line[256];
    uint64_t mask = 0;
    while (fgets(line, sizeof line, file)) {
        if (strncmp(line, key, strlen(key)) == 0) {
            mask = strtoull(line + strlen(key) + 1, nullptr, 16);
        }
    }
    (void)fclose(file);
    return mask;
}

/* A signal meant for the application must not be delivered to a library thread. */
TEST(host_process, threads_block_every_signal)
{
    /* Except for the signals that cannot be blocked, two that glibc reserves, and SIGPROF. */
    const uint64_t kept = UINT64_C(1) << (SIGKILL - 1) | UINT64_C(1) << (SIGSTOP - 1) |
                          UINT64_C(1) << (SIGPROF - 1) | UINT64_C(1) << 31 | UINT64_C(1) << 32;
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    embed_append_numbered(log, 0, 20);
    char self[16];
    (void)snprintf(self, sizeof self, "%ld", (long)getpid());
    int threads = 0;
    DIR *tasks = opendir("/proc/self/task");
    CHECK(tasks != nullptr);

    for (struct dirent *task = readdir(tasks); task; task = readdir(tasks)) {
        if (task->d_name[0] == '.' || strcmp(task->d_name, self) == 0) {
            continue;
        }
        threads++;
        CHECK_INT(task_mask(task->d_name, "SigBlk:") | kept, UINT64_MAX);
    }

    (void)closedir(tasks);
    CHECK(threads > 0);
    CHECK_CLOSE(log);
}

TEST(host_process, does_not_change_signal_handlers_or_mask)
{
    static struct sigaction before[SIGNALS + 1];
    sigset_t mask_before;
    memset(before, 0, sizeof before);
    for (int number = 1; number <= SIGNALS; number++) {
        (void)sigaction(number, nullptr, &before[number]);
    }
    CHECK_INT(pthread_sigmask(SIG_SETMASK, nullptr, &mask_before), 0);
    const char *dir = embed_path(case_dir(), "data");

    exercise_store(dir);
    struct pyr_log *log = embed_open(dir, nullptr);

    for (int number = 1; number <= SIGNALS; number++) {
        struct sigaction after = {0};
        (void)sigaction(number, nullptr, &after);
        CHECK(after.sa_handler == before[number].sa_handler);
        CHECK_INT(after.sa_flags, before[number].sa_flags);
    }
    sigset_t mask_after;
    CHECK_INT(pthread_sigmask(SIG_SETMASK, nullptr, &mask_after), 0);
    for (int number = 1; number <= SIGNALS; number++) {
        CHECK_INT(sigismember(&mask_after, number), sigismember(&mask_before, number));
    }
    CHECK_CLOSE(log);
}

static volatile sig_atomic_t interruptions;

static void on_signal(int)
{
    interruptions++;
}

/* A fast timer interrupts the library's system calls, which must be retried. */
TEST(host_process, tolerates_interrupted_system_calls)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    const struct sigaction action = {.sa_handler = on_signal}; /* Without SA_RESTART. */
    struct sigaction before;
    CHECK_INT(sigaction(SIGALRM, &action, &before), 0);
    timer_t timer;
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGALRM};
    CHECK_INT(timer_create(CLOCK_MONOTONIC, &event, &timer), 0);
    const struct itimerspec often = {.it_interval = {.tv_nsec = 200000},
                                     .it_value = {.tv_nsec = 200000}};
    CHECK_INT(timer_settime(timer, 0, &often, nullptr), 0);

    embed_append_numbered(log, 0, 300);
    embed_expect_numbered(log, 0, 300);
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    struct pyr_error error;
    CHECK_OK(pyr_reader_open(log, PYR_READ_END, &reader, &error), error);
    do {
        CHECK_ERR(pyr_reader_next(reader, 20, &record, &error), PYR_ERR_TIMEOUT, error);
    } while (interruptions <= 10);

    CHECK_INT(timer_delete(timer), 0);
    CHECK_INT(sigaction(SIGALRM, &before, nullptr), 0);
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* -- Process-wide state -- */

/* Checks the umask, resource limits, working directory and locale. */
TEST(host_process, does_not_change_process_wide_state)
{
    const mode_t mask = 0023;
    mode_t mask_before = umask(mask);
    struct rlimit limits[LIMITS];
    for (int which = 0; which < LIMITS; which++) {
        CHECK_INT(getrlimit((__rlimit_resource_t)which, &limits[which]), 0);
    }
    char dir_before[512];
    char dir_after[512];
    CHECK(getcwd(dir_before, sizeof dir_before) != nullptr);
    char *locale_before = strdup(setlocale(LC_ALL, nullptr)); /* Only queries the locale. */
    CHECK(locale_before != nullptr);

    exercise_store(embed_path(case_dir(), "data"));

    CHECK_INT(umask(mask_before), mask);
    for (int which = 0; which < LIMITS; which++) {
        struct rlimit limit;
        CHECK_INT(getrlimit((__rlimit_resource_t)which, &limit), 0);
        CHECK_INT(limit.rlim_cur, limits[which].rlim_cur);
        CHECK_INT(limit.rlim_max, limits[which].rlim_max);
    }
    CHECK(getcwd(dir_after, sizeof dir_after) != nullptr);
    CHECK_TEXT(dir_after, dir_before);
    CHECK_TEXT(setlocale(LC_ALL, nullptr), locale_before);
    free(locale_before);
}

TEST(host_process, a_store_survives_chdir_and_renames)
{
    const struct pyr_log_options options = {.segment_bytes = 4096};
    const char *dir = case_dir();
    struct pyr_log *log = nullptr;
    struct pyr_kv *kv = nullptr;
    struct pyr_error error;
    int before = open(".", O_PATH | O_CLOEXEC);
    CHECK(chdir(dir) == 0 && mkdir("parent", 0700) == 0);
    struct pyr_store *store = embed_open_store("parent/data/");
    CHECK(rename("parent/data", "parent/moved") == 0 && rename("parent", "renamed") == 0);
    CHECK(fchdir(before) == 0 && close(before) == 0);

    CHECK_OK(pyr_store_open_log(store, "orders", 0, &options, &log, &error), error);
    embed_append_numbered(log, 0, 100);
    CHECK_OK(pyr_log_backup(log, embed_path(dir, "backup"), &error), error);
    CHECK_OK(pyr_log_delete_before(log, 90, &error), error);
    CHECK_CLOSE(log);
    CHECK_OK(pyr_kv_open(store, "users", nullptr, &kv, &error), error);
    CHECK_OK(pyr_kv_put(kv, "k", 1, "v", 1, &error), error);
    CHECK_OK(pyr_kv_snapshot(kv, &error), error);
    CHECK_CLOSE(kv);
    CHECK_OK(pyr_kv_drop(store, "users", &error), error);
    CHECK_CLOSE(store);

    store = embed_open_store(embed_path(dir, "renamed/moved"));
    CHECK_OK(pyr_store_open_log(store, "orders", 0, nullptr, &log, &error), error);
    embed_expect_numbered(log, 90, 100);
    CHECK_CLOSE(log);
    CHECK_CLOSE(store);
}

static int open_files(void)
{
    int count = 0;
    DIR *files = opendir("/proc/self/fd");
    CHECK(files != nullptr);
    while (readdir(files)) {
        count++;
    }
    (void)closedir(files);
    return count;
}

static int threads_of_process(void)
{
    int count = 0;
    DIR *tasks = opendir("/proc/self/task");
    CHECK(tasks != nullptr);
    for (struct dirent *task = readdir(tasks); task; task = readdir(tasks)) {
        count += task->d_name[0] != '.';
    }
    (void)closedir(tasks);
    return count;
}

/* Also after a failed open. */
TEST(host_process, leaks_no_descriptors_or_threads)
{
    const char *dir = embed_path(case_dir(), "data");
    exercise_store(dir);
    int files = open_files();
    struct pyr_error error;
    struct pyr_log *log = nullptr;

    for (int round = 0; round < 5; round++) {
        exercise_store(dir);
        CHECK(pyr_log_open("/dev/null/data", nullptr, &log, &error) != PYR_OK);
        CHECK(pyr_log_open("/proc", nullptr, &log, &error) != PYR_OK);
    }

    CHECK_INT(open_files(), files);
    /* The kernel's io_uring worker threads take a moment to exit. */
    for (int64_t waited_ms = 0; threads_of_process() > 1 && waited_ms < HANG_TIMEOUT_MS;
         waited_ms++) {
        (void)usleep(1000);
    }
    CHECK_INT(threads_of_process(), 1);
}

TEST(host_process, closes_its_files_on_exec)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    embed_append_numbered(log, 0, 3);

    for (int fd = 3; fd < 64; fd++) {
        char path[64];
        char target[512] = "";
        (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
        ssize_t count = readlink(path, target, sizeof target - 1);
        bool is_ours = count > 0 && (strstr(target, "pyralog-test-") ||
                                     strstr(target, "io_uring") || strstr(target, "eventfd"));
        if (is_ours) {
            CHECK(fcntl(fd, F_GETFD) & FD_CLOEXEC);
        }
    }

    CHECK_CLOSE(log);
}

TEST(host_process, prints_nothing)
{
    int catcher = memfd_create("printed", MFD_CLOEXEC);
    CHECK(catcher >= 0);
    const char *dir = embed_path(case_dir(), "data");
    (void)fflush(nullptr);
    int out = dup(STDOUT_FILENO);
    int err = dup(STDERR_FILENO);
    CHECK(out >= 0 && err >= 0);
    CHECK(dup2(catcher, STDOUT_FILENO) >= 0 && dup2(catcher, STDERR_FILENO) >= 0);

    exercise_store(dir);
    struct pyr_error error;
    struct pyr_log *log = nullptr;
    enum pyr_err failed = pyr_log_open("/dev/null/data", nullptr, &log, &error);

    (void)fflush(nullptr);
    CHECK(dup2(out, STDOUT_FILENO) >= 0 && dup2(err, STDERR_FILENO) >= 0);
    (void)close(out);
    (void)close(err);
    CHECK(failed != PYR_OK);
    struct stat info;
    CHECK_INT(fstat(catcher, &info), 0);
    CHECK_INT(info.st_size, 0);
    (void)close(catcher);
}

static void exercise_with_closed_streams(void *ctx)
{
    (void)close(STDIN_FILENO);
    (void)close(STDERR_FILENO);
    exercise_store(ctx);
    exercise_store(ctx);
    (void)printf("done\n");
}

/* In a daemon without stdin and stderr, the store's files may get descriptors 0 and 2. */
TEST(host_process, works_with_closed_streams)
{
    const char *dir = embed_path(case_dir(), "data");
    pid_t child = 0;
    FILE *stream = embed_child(exercise_with_closed_streams, unconst_text(dir), &child);

    char line[TEXT_BYTES] = "";
    CHECK(fgets(line, sizeof line, stream) != nullptr);

    CHECK_TEXT(line, "done\n");
    (void)fclose(stream);
    CHECK_INT(embed_reap(child), 0);
}

/* -- Forking -- */

struct forked {
    struct pyr_store *store;
    struct pyr_log *log;
    struct pyr_reader *reader;
};

/* Make every API call in the child, and print the results. */
static void try_all(void *ctx)
{
    const struct forked *forked = ctx;
    struct pyr_record record = {.value = "c", .value_bytes = 1};
    struct pyr_receipt receipt;
    struct pyr_error error;
    struct pyr_log *log = nullptr;
    struct pyr_reader *reader = nullptr;
    struct pyr_position position;
    struct pyr_log_stats stat;
    const void *data = nullptr;
    size_t count = 0;

    const enum pyr_err results[] = {
        pyr_log_append(forked->log, &record, &receipt, &error),
        pyr_log_append_batch(forked->log, &record, 1, &receipt, &error),
        pyr_log_append_start(forked->log, &record, 1, &receipt, &error),
        pyr_log_wait(forked->log, 1, -1, &error),
        pyr_log_sync(forked->log, &error),
        pyr_log_delete_before(forked->log, 1, &error),
        pyr_log_find_time(forked->log, 1, &position, &error),
        pyr_store_open_log(forked->store, "other", 0, nullptr, &log, &error),
        pyr_reader_open(forked->log, 0, &reader, &error),
        pyr_reader_seek(forked->reader, 0, &error),
        pyr_reader_next(forked->reader, -1, &record, &error),
        pyr_reader_next_bytes(forked->reader, -1, &data, &count, &error),
        pyr_log_close(forked->log, &error),
        pyr_store_close(forked->store, &error),
    };

    pyr_log_stat(forked->log, &stat);
    (void)pyr_reader_position(forked->reader);
    pyr_reader_close(forked->reader);
    for (size_t index = 0; index < sizeof results / sizeof results[0]; index++) {
        (void)printf("%s\n", pyr_err_name(results[index]));
    }
}

/* Calls in the child fail, closing there is a no-op, and the parent is unaffected. */
TEST(host_process, rejects_calls_in_a_forked_child)
{
    const char *dir = embed_path(case_dir(), "data");
    struct forked forked = {.store = embed_open_store(dir)};
    struct pyr_error error;
    CHECK_OK(pyr_store_open_log(forked.store, "orders", 0, nullptr, &forked.log, &error), error);
    embed_append_numbered(forked.log, 0, 5);
    CHECK_OK(pyr_reader_open(forked.log, 0, &forked.reader, &error), error);
    embed_expect(forked.reader, 0, "record 0");
    pid_t child = 0;

    FILE *stream = embed_child(try_all, &forked, &child);

    char line[TEXT_BYTES];
    for (int index = 0; index < 14; index++) {
        CHECK(fgets(line, sizeof line, stream) != nullptr);
        CHECK_TEXT(line, "PYR_ERR_FORKED\n");
    }
    (void)fclose(stream);
    CHECK_INT(embed_reap(child), 0);
    embed_append_numbered(forked.log, 5, 20); /* The parent is unaffected. */
    embed_expect(forked.reader, 1, "record 1");
    embed_expect_numbered(forked.log, 0, 25);
    pyr_reader_close(forked.reader);
    CHECK_CLOSE(forked.log);
    CHECK_CLOSE(forked.store);
    forked.store = embed_open_store(dir);
    CHECK_OK(pyr_store_open_log(forked.store, "orders", 0, nullptr, &forked.log, &error), error);
    embed_expect_numbered(forked.log, 0, 25);
    CHECK_CLOSE(forked.log);
    CHECK_CLOSE(forked.store);
}

/* Fork a child that does nothing until the other processes have closed the pipe @wake. */
static pid_t fork_idle_child(const int wake[2])
{
    char byte = 0;
    pid_t child = fork();
    if (child == 0) {
        (void)close(wake[1]);
        _exit(read(wake[0], &byte, 1) == 0 ? 0 : 1);
    }
    return child;
}

TEST(host_process, an_idle_child_does_not_keep_the_lock)
{
    const char *dir = embed_path(case_dir(), "data");
    int wake[2];
    CHECK_INT(pipe(wake), 0);
    struct pyr_store *store = embed_open_store(dir);
    pid_t child = fork_idle_child(wake);
    CHECK_CLOSE(store);

    /* This opener exits without closing the store, and leaves an idle child too. */
    pid_t opener = fork();
    if (opener == 0) {
        _exit(pyr_store_open(dir, nullptr, &store, nullptr) != PYR_OK || fork_idle_child(wake) < 0);
    }
    int status = embed_reap(opener);
    enum pyr_err err = pyr_store_open(dir, nullptr, &store, nullptr);
    (void)close(wake[0]);
    (void)close(wake[1]);

    CHECK_INT(embed_reap(child), 0);
    CHECK_INT(status, 0);
    CHECK_INT(err, PYR_OK);
    CHECK_CLOSE(store);
}

struct hammer {
    struct pyr_log *log;
    volatile bool should_stop;
    int64_t appended;
};

static void *append_until_stopped(void *ctx)
{
    struct hammer *hammer = ctx;
    const struct pyr_record record = {.value = "x", .value_bytes = 1};
    while (!hammer->should_stop &&
           pyr_log_append(hammer->log, &record, nullptr, nullptr) == PYR_OK) {
        hammer->appended++;
    }
    return nullptr;
}

static void call_in_child(void *ctx)
{
    const struct pyr_record record = {.value = "c", .value_bytes = 1};
    struct hammer *hammer = ctx;
    struct pyr_log_stats stat;
    enum pyr_err err = pyr_log_append(hammer->log, &record, nullptr, nullptr);
    pyr_log_stat(hammer->log, &stat);
    _exit(err == PYR_ERR_FORKED && pyr_log_close(hammer->log, nullptr) == PYR_ERR_FORKED ? 0 : 1);
}

/* If another thread holds the store lock during fork(), the child's copy stays locked forever. No
 * call in the child may block on it. */
TEST(host_process, does_not_deadlock_a_child_forked_during_an_append)
{
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_OS);
    struct hammer hammer = {.log = embed_open(embed_path(case_dir(), "data"), &options)};
    pthread_t threads[2];
    for (int index = 0; index < 2; index++) {
        CHECK_INT(pthread_create(&threads[index], nullptr, append_until_stopped, &hammer), 0);
    }

    for (int round = 0; round < 100; round++) {
        pid_t child = fork();
        CHECK(child >= 0);
        if (child == 0) {
            call_in_child(&hammer);
        }
        int status = 0;
        int64_t waited_ms = 0;
        while (waitpid(child, &status, WNOHANG) == 0 && waited_ms++ < HANG_TIMEOUT_MS) {
            (void)usleep(1000);
        }
        if (waited_ms > HANG_TIMEOUT_MS) {
            (void)kill(child, SIGKILL);
        }
        CHECK(waited_ms <= HANG_TIMEOUT_MS);
        CHECK(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    }

    hammer.should_stop = true;
    for (int index = 0; index < 2; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }
    CHECK_CLOSE(hammer.log);
}

/* -- Resource limits -- */

enum { FILE_BYTES_MAX = 3 << 20, LARGE_BYTES = 100000 };

/* Append up to the file size limit. Reads must still work, and appends must resume once the limit
 * is raised. */
static void fill_up(void *ctx)
{
    struct rlimit limit;
    CHECK_INT(getrlimit(RLIMIT_FSIZE, &limit), 0);
    const struct rlimit low = {.rlim_cur = FILE_BYTES_MAX, .rlim_max = limit.rlim_max};
    CHECK_INT(setrlimit(RLIMIT_FSIZE, &low), 0);
    CHECK(signal(SIGXFSZ, SIG_DFL) != SIG_ERR); /* If raised, it would kill the process. */
    struct pyr_log *log = embed_open(ctx, nullptr);
    char *data = malloc(LARGE_BYTES);
    CHECK(data != nullptr);
    memset(data, 'f', LARGE_BYTES);
    const struct pyr_record record = {.value = data, .value_bytes = LARGE_BYTES};
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    int64_t appended = 0;
    while (err == PYR_OK && appended < 1000) {
        err = pyr_log_append(log, &record, nullptr, &error);
        appended += err == PYR_OK;
    }
    (void)printf("%s after %" PRId64 "\n", pyr_err_name(err), appended);
    struct pyr_reader *reader = nullptr;
    struct pyr_record read;
    CHECK_OK(pyr_reader_open(log, PYR_READ_FIRST, &reader, &error), error);
    for (int64_t offset = 0; offset < appended; offset++) {
        CHECK_OK(pyr_reader_next(reader, 0, &read, &error), error);
        CHECK_INT(read.offset, offset);
    }
    pyr_reader_close(reader);

    CHECK_INT(setrlimit(RLIMIT_FSIZE, &limit), 0);
    for (int64_t waited_ms = 0; waited_ms < HANG_TIMEOUT_MS; waited_ms += 10) {
        err = pyr_log_append(log, &record, nullptr, &error);
        if (err != PYR_ERR_DISK_FULL) {
            break;
        }
        (void)usleep(10000);
    }
    CHECK_OK(err, error);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_end, appended + 1);
    CHECK_CLOSE(log);
    free(data);
    (void)printf("done\n");
}

/* Reaching RLIMIT_FSIZE must not raise SIGXFSZ. */
TEST(host_process, treats_the_file_length_limit_as_a_full_disk)
{
    const char *dir = embed_path(case_dir(), "data");
    pid_t child = 0;
    FILE *stream = embed_child(fill_up, unconst_text(dir), &child);

    char line[TEXT_BYTES] = "";
    CHECK(fgets(line, sizeof line, stream) != nullptr);
    if (strncmp(line, "PYR_ERR_DISK_FULL after ", strlen("PYR_ERR_DISK_FULL after ")) != 0) {
        fail_msg("%s", line);
    }
    CHECK(fgets(line, sizeof line, stream) != nullptr);
    CHECK_TEXT(line, "done\n");
    (void)fclose(stream);
    CHECK_INT(embed_reap(child), 0);
}

static void open_below_wal(void *ctx)
{
    const struct rlimit low = {.rlim_cur = 100000, .rlim_max = 100000};
    CHECK_INT(setrlimit(RLIMIT_FSIZE, &low), 0);
    struct pyr_log *log = nullptr;
    struct pyr_error error;
    enum pyr_err err = pyr_log_open(ctx, nullptr, &log, &error);
    (void)printf("%s\n", pyr_err_name(err));
}

TEST(host_process, fails_to_open_if_the_wal_does_not_fit)
{
    const char *dir = embed_path(case_dir(), "data");
    pid_t child = 0;
    FILE *stream = embed_child(open_below_wal, unconst_text(dir), &child);

    char line[TEXT_BYTES] = "";
    CHECK(fgets(line, sizeof line, stream) != nullptr);

    CHECK_TEXT(line, "PYR_ERR_DISK_FULL\n");
    (void)fclose(stream);
    CHECK_INT(embed_reap(child), 0);
}
