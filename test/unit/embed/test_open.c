/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests opening, closing, locking and recovering a store, and the validation of its options.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/macros.h"
#include "embed_case.h"

/* -- Creating and reopening -- */

TEST(open, creates_a_store_readable_only_by_its_owner)
{
    const char *dir = embed_path(case_dir(), "data");
    mode_t before = umask(0);

    struct pyr_log *log = embed_open(dir, nullptr);
    (void)umask(before);

    struct stat info;
    CHECK_INT(stat(dir, &info), 0);
    CHECK_INT(info.st_mode & 0777, 0700);
    CHECK(pyr_log_store(log) != nullptr);
    CHECK(strlen(pyr_store_describe(pyr_log_store(log))) > 0);
    CHECK_CLOSE(log);
}

/* The store only appends to WAL files that it has open. The markers are deleted first, because the
 * store may be preparing another WAL file, and would otherwise report that this has failed. */
TEST(open, a_store_fails_once_its_directory_is_lost)
{
    static const char *const losses[] = {"rm data/pyralog.store* && sleep 0.05 && rm -rf data/*",
                                         "rm data/pyralog.store* && sleep 0.05 && rm -rf data"};

    static const enum pyr_sync policies[] = {PYR_SYNC_ALWAYS, PYR_SYNC_OS};

    const char *parent = case_dir();
    const char *dir = embed_path(parent, "data");
    const struct pyr_record record = embed_record("lost");
    char command[1024];

    for (size_t index = 0; index < 2 * COUNT_OF(losses); index++) {
        struct pyr_log_options options;
        struct pyr_error error;
        embed_log_options(&options, policies[index % 2]);
        struct pyr_log *log = embed_open(dir, &options);
        embed_append_numbered(log, 0, 3);
        CHECK_CLOSE(log);
        log = embed_open(dir, &options);
        (void)snprintf(command, sizeof command,
                       "cd '%s' && %s && sleep 0.01 && find . -path './data*' -ls >before", parent,
                       losses[index / 2]);
        CHECK_INT(system(command), 0);

        CHECK_ERR(pyr_log_append(log, &record, nullptr, &error), PYR_ERR_FAILED, error);
        CHECK(strstr(error.message, "was deleted, emptied, moved, replaced or unmounted"));
        CHECK_ERR(pyr_log_sync(log, &error), PYR_ERR_FAILED, error);
        CHECK_ERR(pyr_log_close(log, &error), PYR_ERR_FAILED, error);

        (void)snprintf(command, sizeof command,
                       "cd '%s' && find . -path './data*' -ls | cmp - before && rm -rf data",
                       parent);
        CHECK_INT(system(command), 0);
    }
}

TEST(open, keeps_a_lightly_used_store_small)
{
    const char *path = embed_path(case_dir(), "data");
    struct pyr_store_options store = {0};
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_ALWAYS);
    options.store = &store;

    for (int64_t start = 0; start < 5; start++) {
        struct pyr_log *log = embed_open(path, &options);
        embed_append_numbered(log, start * 20, 20);
        CHECK_CLOSE(log);
        CHECK(case_disk_bytes(path) < 8 << 20);
    }
}

TEST(open, recovers_everything_after_a_clean_close)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open(dir, nullptr);
    embed_append_numbered(log, 0, 100);
    CHECK_CLOSE(log);

    log = embed_open(dir, nullptr);

    struct pyr_recovery recovery;
    pyr_store_recovery(pyr_log_store(log), &recovery);
    CHECK(recovery.was_clean);
    CHECK_INT(recovery.partitions, 1);
    CHECK_INT(recovery.bytes_truncated, 0);
    CHECK_TEXT(recovery.truncate_reason, "");
    CHECK_INT(recovery.quarantined, 0);
    embed_expect_numbered(log, 0, 100);
    embed_append_numbered(log, 100, 10);
    embed_expect_numbered(log, 0, 110);
    CHECK_CLOSE(log);
}

TEST(open, keeps_records_across_many_restarts)
{
    const char *dir = embed_path(case_dir(), "data");

    for (int64_t start = 0; start < 10; start++) {
        struct pyr_log *log = embed_open(dir, nullptr);
        embed_expect_numbered(log, 0, start * 7);
        embed_append_numbered(log, start * 7, 7);
        CHECK_CLOSE(log);
    }

    struct pyr_log *log = embed_open(dir, nullptr);
    embed_expect_numbered(log, 0, 70);
    CHECK_CLOSE(log);
}

/* For example, a backup script with the wrong path must not create a new store. */
TEST(open, creates_nothing_with_must_exist)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store_options options;
    embed_store_options(&options);
    options.must_exist = true;
    struct pyr_store *store = nullptr;
    struct pyr_error error;

    CHECK_ERR(pyr_store_open(dir, &options, &store, &error), PYR_ERR_NOT_FOUND, error);

    CHECK(store == nullptr);
    CHECK(strstr(error.message, dir) != nullptr);
    struct stat info;
    CHECK_INT(stat(dir, &info), -1);
}

TEST(open, rejects_a_dir_with_unrelated_files)
{
    const char *dir = case_dir();
    int fd = open(embed_path(dir, "photo.jpg"), O_CREAT | O_WRONLY, 0644);
    CHECK(fd >= 0);
    (void)close(fd);
    struct pyr_store_options options;
    embed_store_options(&options);
    struct pyr_store *store = nullptr;
    struct pyr_error error;

    CHECK_ERR(pyr_store_open(dir, &options, &store, &error), PYR_ERR_FOREIGN, error);

    CHECK(strstr(error.message, dir) != nullptr);
    CHECK_INT(unlink(embed_path(dir, "photo.jpg")), 0);
    CHECK_INT(rmdir(dir), 0); /* Succeeds only if the open created nothing. */
}

TEST(open, reports_an_invalid_path)
{
    struct pyr_error error;
    struct pyr_log *log = nullptr;

    enum pyr_err err = pyr_log_open("/dev/null/data", nullptr, &log, &error);

    CHECK(err != PYR_OK);
    CHECK_INT(error.code, err);
    CHECK(strstr(error.message, "/dev/null/data") != nullptr);
    CHECK(log == nullptr);
    CHECK(pyr_log_open("", nullptr, &log, &error) != PYR_OK);
    CHECK_ERR(pyr_log_open(nullptr, nullptr, &log, &error), PYR_ERR_INVALID, error);
    CHECK_INT(pyr_log_open("/dev/null/data", nullptr, &log, nullptr),
              err); /* reterr may be NULL. */
}

/* -- Locking -- */

TEST(open, refuses_a_second_handle_in_this_process)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open(dir, nullptr);
    struct pyr_error error;
    struct pyr_log *second = nullptr;

    CHECK_ERR(pyr_log_open(dir, nullptr, &second, &error), PYR_ERR_LOCKED, error);

    char pid[32];
    (void)snprintf(pid, sizeof pid, "%ld", (long)getpid());
    CHECK(strstr(error.message, pid) != nullptr);
    CHECK(second == nullptr);
    embed_append_numbered(log, 0, 1); /* The first handle is unaffected. */
    CHECK_CLOSE(log);
    log = embed_open(dir, nullptr);
    CHECK_CLOSE(log);
}

static void open_and_wait(void *ctx)
{
    struct pyr_log *log = embed_open(ctx, nullptr);
    (void)printf("open\n");
    (void)fflush(stdout);
    (void)pause();
    CHECK_CLOSE(log);
}

TEST(open, refuses_a_second_process_and_names_the_first)
{
    const char *dir = embed_path(case_dir(), "data");
    pid_t child = 0;
    FILE *stream = embed_child(open_and_wait, unconst_text(dir), &child);
    char line[64] = "";
    CHECK(fgets(line, sizeof line, stream) != nullptr);
    CHECK_TEXT(line, "open\n");
    struct pyr_log *log = nullptr;
    struct pyr_error error;

    CHECK_ERR(pyr_log_open(dir, nullptr, &log, &error), PYR_ERR_LOCKED, error);

    char pid[32];
    (void)snprintf(pid, sizeof pid, "%ld", (long)child);
    CHECK(strstr(error.message, pid) != nullptr);
    CHECK_INT(kill(child, SIGKILL), 0);
    (void)embed_reap(child);
    (void)fclose(stream);
    log = embed_open(dir, nullptr); /* The lock ends with the process. */
    CHECK_CLOSE(log);
}

/* -- Several logs -- */

TEST(open, keeps_the_logs_of_a_store_separate)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_error error;
    struct pyr_log *logs[3];
    const char *topics[] = {"orders", "orders", "Payments_2.x"};
    const uint32_t partitions[] = {0, 7, 0};
    for (int index = 0; index < 3; index++) {
        CHECK_OK(pyr_store_open_log(store, topics[index], partitions[index], nullptr, &logs[index],
                                    &error),
                 error);
        embed_append_numbered(logs[index], 0, 5 + index);
    }
    for (int index = 0; index < 3; index++) {
        CHECK_CLOSE(logs[index]);
    }
    CHECK_CLOSE(store);

    store = embed_open_store(dir);

    struct pyr_recovery recovery;
    pyr_store_recovery(store, &recovery);
    CHECK_INT(recovery.partitions, 3);
    for (int index = 0; index < 3; index++) {
        CHECK_OK(pyr_store_open_log(store, topics[index], partitions[index], nullptr, &logs[index],
                                    &error),
                 error);
        embed_expect_numbered(logs[index], 0, 5 + index);
        CHECK_CLOSE(logs[index]);
    }
    CHECK_CLOSE(store);
}

TEST(open, refuses_a_log_that_is_open_already)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct pyr_error error;
    struct pyr_log *log = nullptr;
    struct pyr_log *second = nullptr;
    CHECK_OK(pyr_store_open_log(store, "orders", 0, nullptr, &log, &error), error);

    CHECK_ERR(pyr_store_open_log(store, "orders", 0, nullptr, &second, &error), PYR_ERR_LOCKED,
              error);

    CHECK(strstr(error.message, "orders-0") != nullptr);
    CHECK_CLOSE(log);
    CHECK_OK(pyr_store_open_log(store, "orders", 0, nullptr, &second, &error), error);
    CHECK_CLOSE(second);
    CHECK_CLOSE(store);
}

/* The topic name is used in a directory name, so it must not allow path traversal. */
TEST(open, rejects_invalid_topic_names)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    char too_long[300];
    memset(too_long, 'a', sizeof too_long - 1);
    too_long[sizeof too_long - 1] = '\0';
    const char *option[] = {"",    ".",        "..",  "a/b",    "../x",
                            "a b", "\xc3\xa4", "a\n", too_long, nullptr};

    for (size_t index = 0; index < sizeof option / sizeof option[0]; index++) {
        struct pyr_error error;
        struct pyr_log *log = nullptr;
        CHECK_ERR(pyr_store_open_log(store, option[index], 0, nullptr, &log, &error),
                  PYR_ERR_INVALID, error);
        CHECK(log == nullptr);
    }

    CHECK_CLOSE(store);
}

/* Kafka allows topic names of up to 249 bytes. */
TEST(open, accepts_the_longest_topic_name)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    char name[250];
    memset(name, 'n', sizeof name - 1);
    name[sizeof name - 1] = '\0';
    struct pyr_error error;
    struct pyr_log *log = nullptr;

    enum pyr_err err = pyr_store_open_log(store, name, 7, nullptr, &log, &error);

    /* A directory name is limited to 255 bytes: "-7" still fits, but ten digits would not. */
    CHECK_OK(err, error);
    embed_append_numbered(log, 0, 3);
    CHECK_CLOSE(log);
    CHECK_CLOSE(store);
}

/* -- Options -- */

struct bad_store_option {
    const char *option; /* The option that the error message must mention. */
    void (*spoil)(struct pyr_store_options *options);
};

static void spoil_backend(struct pyr_store_options *options)
{
    options->backend = (enum pyr_backend)77;
}

static void spoil_cache(struct pyr_store_options *options)
{
    options->cache_bytes_max = 1;
}

static void spoil_wal_bytes_small(struct pyr_store_options *options)
{
    options->wal_file_bytes = 4096;
}

static void spoil_wal_bytes_large(struct pyr_store_options *options)
{
    options->wal_file_bytes = UINT64_MAX;
}

static void spoil_wal_files_few(struct pyr_store_options *options)
{
    options->wal_files_max = 1;
}

static void spoil_wal_files_many(struct pyr_store_options *options)
{
    options->wal_files_max = UINT32_MAX;
}

static void check_mentions(const struct pyr_error *error, const char *name)
{
    if (!strstr(error->message, name)) {
        fail_msg("'%s' does not mention %s", error->message, name);
    }
}

/* No directory may be created. */
TEST(open, reports_which_store_option_is_invalid)
{
    const struct bad_store_option rows[] = {
        {"backend", spoil_backend},
        {"cache_bytes_max", spoil_cache},
        {"wal_file_bytes", spoil_wal_bytes_small},
        {"wal_file_bytes", spoil_wal_bytes_large},
        {"wal_files_max", spoil_wal_files_few},
        {"wal_files_max", spoil_wal_files_many},
    };
    const char *dir = embed_path(case_dir(), "data");

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
        struct pyr_store_options options;
        embed_store_options(&options);
        rows[index].spoil(&options);
        struct pyr_store *store = nullptr;
        struct pyr_error error;
        CHECK_ERR(pyr_store_open(dir, &options, &store, &error), PYR_ERR_INVALID, error);
        check_mentions(&error, rows[index].option);
        struct stat info;
        CHECK_INT(stat(dir, &info), -1);
    }
}

struct bad_log_option {
    const char *option;
    void (*spoil)(struct pyr_log_options *options);
};

static void spoil_sync(struct pyr_log_options *options)
{
    options->sync = (enum pyr_sync)9;
}

static void spoil_hand_over(struct pyr_log_options *options)
{
    options->write_through = true;
}

/* The store's cache is enabled, so the option could not be honored. */
static void spoil_sync_on_write(struct pyr_log_options *options)
{
    options->sync_on_write = true;
}

static void spoil_compression(struct pyr_log_options *options)
{
    options->compression = (enum pyr_compression)5;
}

static void spoil_segment_small(struct pyr_log_options *options)
{
    options->segment_bytes = 10;
}

TEST(open, reports_which_log_option_is_invalid)
{
    const struct bad_log_option rows[] = {
        {"sync", spoil_sync},
        {"write_through", spoil_hand_over},
        {"sync_on_write", spoil_sync_on_write},
        {"compression", spoil_compression},
        {"segment_bytes", spoil_segment_small},
    };
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
        struct pyr_log_options options = {0};
        rows[index].spoil(&options);
        struct pyr_log *log = nullptr;
        struct pyr_error error;
        CHECK_ERR(pyr_store_open_log(store, "orders", 0, &options, &log, &error), PYR_ERR_INVALID,
                  error);
        check_mentions(&error, rows[index].option);
    }

    CHECK_CLOSE(store);
}

/* A segment is limited to 4 GiB - 1. */
TEST(open, clamps_the_segment_limit)
{
    struct pyr_log_options options = {0};
    options.segment_bytes = UINT64_C(4) << 30;

    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);

    embed_append_numbered(log, 0, 3);
    CHECK_CLOSE(log);
}

TEST(open, accepts_uint64_max_as_a_limit)
{
    struct pyr_log_options options = {0};
    options.segment_bytes = UINT64_MAX;
    options.segment_ms = UINT64_MAX;
    options.retention_ms = UINT64_MAX;
    options.retention_bytes = UINT64_MAX;
    const char *dir = embed_path(case_dir(), "data");

    for (int64_t start = 0; start < 2; start++) {
        struct pyr_log *log = embed_open(dir, &options);
        for (int round = 0; round < 3; round++) {
            (void)embed_append(log, "kept");
        }
        struct pyr_log_stats stat;
        pyr_log_stat(log, &stat);
        CHECK_INT(stat.offset_first, 0);
        CHECK(stat.offset_end >= 3 * (start + 1));
        CHECK_CLOSE(log);
    }
}

/* -- After kill -9 -- */

enum { ACKS_BEFORE_KILL = 50 };

/* Append forever, and print each acknowledged offset. */
static void append_and_print(void *ctx)
{
    struct pyr_log *log = embed_open(ctx, nullptr);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    for (int64_t number = stat.offset_end;; number++) {
        embed_append_numbered(log, number, 1);
        (void)printf("%" PRId64 "\n", number);
        (void)fflush(stdout);
    }
}

TEST(open, recovers_all_acknowledged_records_after_kill_9)
{
    const char *dir = embed_path(case_dir(), "data");
    int64_t acknowledged = -1;

    for (uint64_t start = 0; start < case_scale(8); start++) {
        pid_t child = 0;
        FILE *stream = embed_child(append_and_print, unconst_text(dir), &child);
        char line[64];
        for (int count = 0; count < ACKS_BEFORE_KILL; count++) {
            CHECK(fgets(line, sizeof line, stream) != nullptr);
            acknowledged = strtoll(line, nullptr, 10);
        }
        CHECK_INT(kill(child, SIGKILL), 0);
        (void)embed_reap(child);
        while (fgets(line, sizeof line, stream)) {
            acknowledged = strtoll(line, nullptr, 10);
        }
        (void)fclose(stream);

        struct pyr_log *log = embed_open(dir, nullptr);
        struct pyr_log_stats stat;
        pyr_log_stat(log, &stat);
        CHECK(stat.offset_end == acknowledged + 1 || stat.offset_end == acknowledged + 2);
        struct pyr_recovery recovery;
        pyr_store_recovery(pyr_log_store(log), &recovery);
        CHECK(!recovery.was_clean);
        embed_expect_numbered(log, 0, stat.offset_end);
        CHECK_CLOSE(log);
    }
}

TEST(open, closing_null_does_nothing)
{
    CHECK_INT(pyr_log_close(nullptr, nullptr), PYR_OK);
    CHECK_INT(pyr_store_close(nullptr, nullptr), PYR_OK);
    pyr_reader_close(nullptr);
}
