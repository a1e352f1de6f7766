/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what an embedded store does about damaged records, on real files.
 */
#include <fcntl.h>
#include <glob.h>
#include <string.h>
#include <unistd.h>

#include "embed_case.h"

/* The records fill three segments of 64 KiB. A block has fewer than BLOCK_RECORDS of them. */
enum { RECORDS = 2000, BLOCK_RECORDS = 60, DAMAGE_POSITION = 8192 };

/* What a reader gets if it tries every offset. */
struct survey {
    int64_t failed_count;
    int64_t first_failed;
    int64_t skipped_count;
};

/* Overwrite a block of the segment number @index with zeros. -1 selects the last segment. */
static void zero_block(const char *dir, int index)
{
    static const uint8_t zeros[4096];
    glob_t found;

    CHECK_INT(glob(embed_path(dir, "*-0/*.log"), 0, nullptr, &found), 0);
    size_t position = index < 0 ? found.gl_pathc - 1 : (size_t)index;
    int file = open(found.gl_pathv[position], O_RDWR | O_CLOEXEC);
    CHECK(file >= 0);
    CHECK_INT(pwrite(file, zeros, sizeof zeros, DAMAGE_POSITION), sizeof zeros);
    CHECK_INT(close(file), 0);
    globfree(&found);
}

/* Like zero_block(), for a closed store. Its WAL must not keep a copy either. */
static void lose_block(const char *dir, int index)
{
    zero_block(dir, index);
    case_forget_wal(dir);
}

static struct survey survey(struct pyr_log *log, int64_t end)
{
    struct survey found = {.first_failed = -1};
    struct pyr_reader *reader = embed_reader(log, 0);
    struct pyr_error error;

    for (int64_t offset = 0; offset < end; offset++) {
        struct pyr_record record;
        char text[32];
        CHECK_OK(pyr_reader_seek(reader, offset, &error), error);
        enum pyr_err err = pyr_reader_next(reader, 0, &record, &error);
        if (err != PYR_OK) {
            CHECK_ERR(err, PYR_ERR_CORRUPT, error);
            CHECK(strstr(error.message, "pyr_log_repair"));
            found.first_failed = found.failed_count++ == 0 ? offset : found.first_failed;
            continue;
        }
        int bytes = snprintf(text, sizeof text, "record %lld", (long long)record.offset);
        CHECK_INT(record.value_bytes, bytes);
        CHECK_BYTES(record.value, text, record.value_bytes);
        found.skipped_count += record.offset != offset;
    }
    pyr_reader_close(reader);
    return found;
}

TEST(repair, damage_costs_only_its_own_records)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_repair repair;
    struct pyr_error error;
    CHECK_CLOSE(embed_open_numbered(dir, RECORDS));
    lose_block(dir, 0);
    lose_block(dir, -1);

    struct pyr_log *log = embed_open(dir, nullptr);
    embed_append_numbered(log, RECORDS, 10);
    const struct survey damaged = survey(log, RECORDS + 10);
    CHECK(damaged.failed_count > 0 && damaged.failed_count < 2 * (int64_t)BLOCK_RECORDS);
    CHECK_INT(damaged.skipped_count, 0);
    CHECK_ERR(pyr_log_repair(log, nullptr, nullptr, &error), PYR_ERR_CORRUPT, error);

    CHECK_OK(
        pyr_log_repair(log, &(struct pyr_repair_options){.accept_loss = true}, &repair, &error),
        error);
    CHECK_INT(repair.records_lost, damaged.failed_count);
    CHECK_INT(repair.offset_first, damaged.first_failed);
    for (int64_t end = RECORDS + 10; end < RECORDS + 12; end++) {
        embed_append_numbered(log, end, 1);
        const struct survey dropped = survey(log, end);
        CHECK_INT(dropped.failed_count, 0);
        CHECK_INT(dropped.skipped_count, damaged.failed_count);
        CHECK_CLOSE(log);
        log = embed_open(dir, nullptr);
    }
    CHECK_CLOSE(log);
}

TEST(repair, a_backup_fills_the_gaps)
{
    const char *dir = embed_path(case_dir(), "data");
    char backup[256];
    struct pyr_repair repair;
    struct pyr_error error;
    (void)snprintf(backup, sizeof backup, "%s/backup", case_dir());
    struct pyr_log *log = embed_open_numbered(dir, RECORDS / 2);
    CHECK_OK(pyr_log_backup(log, backup, &error), error);
    embed_append_numbered(log, RECORDS / 2, RECORDS / 2);
    CHECK_CLOSE(log);
    lose_block(dir, 0);
    log = embed_open(dir, nullptr);
    const struct pyr_repair_options options = {.backup = backup};

    CHECK_OK(pyr_log_repair(log, &options, &repair, &error), error);
    CHECK(repair.records_filled > 0);
    CHECK_INT(repair.records_lost, 0);
    embed_expect_numbered(log, 0, RECORDS);

    /* The last segment is newer than the backup. */
    CHECK_CLOSE(log);
    lose_block(dir, -1);
    log = embed_open(dir, nullptr);
    CHECK_ERR(pyr_log_repair(log, &options, &repair, &error), PYR_ERR_CORRUPT, error);
    CHECK_INT(survey(log, RECORDS).skipped_count, 0);
    CHECK_CLOSE(log);
}

TEST(repair, the_backup_of_another_log_is_refused)
{
    const char *dir = embed_path(case_dir(), "data");
    const char *backup = embed_path(case_dir(), "backup");
    struct pyr_error error;
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "other"), RECORDS);
    CHECK_OK(pyr_log_backup(log, backup, &error), error);
    CHECK_CLOSE(log);
    CHECK_CLOSE(embed_open_numbered(dir, RECORDS));
    lose_block(dir, 0);

    log = embed_open(dir, nullptr);
    CHECK_ERR(pyr_log_repair(log, &(struct pyr_repair_options){.backup = backup}, nullptr, &error),
              PYR_ERR_FOREIGN, error);
    const struct pyr_repair_options no_backup = {.backup = embed_path(case_dir(), "other")};
    CHECK_ERR(pyr_log_repair(log, &no_backup, nullptr, &error), PYR_ERR_FOREIGN, error);
    CHECK(access(embed_path(no_backup.backup, "__backup_sources-0"), F_OK) != 0);
    CHECK_CLOSE(log);
}

TEST(repair, a_reader_restores_recent_records_from_the_wal)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store_options store;
    struct pyr_log_options options;
    struct pyr_log *log = nullptr;
    struct pyr_error error;
    embed_store_options(&store);
    store.cache_bytes_max = 1 << 20;
    store.wal_file_bytes = 16 << 20; /* No checkpoint becomes due. */
    embed_log_options(&options, PYR_SYNC_ALWAYS);
    options.store = &store;
    CHECK_OK(pyr_log_open(dir, &options, &log, &error), error);
    embed_append_numbered(log, 0, 200);
    embed_append_large(log, 300); /* These push the others out of the write cache. */

    zero_block(dir, 0);

    CHECK_INT(survey(log, 200).failed_count, 0);
    CHECK_CLOSE(log);
    log = embed_open(dir, nullptr);
    CHECK_INT(survey(log, 200).failed_count, 0);
    CHECK_CLOSE(log);
}

TEST(repair, a_damaged_table_opens_only_after_the_loss_is_accepted)
{
    const char *dir = embed_path(case_dir(), "data");
    const struct pyr_repair_options accept = {.accept_loss = true};
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv *kv = nullptr;
    struct pyr_log *log = nullptr;
    struct pyr_error error;
    CHECK_OK(pyr_kv_open(store, "users", nullptr, &kv, &error), error);
    for (int key = 0; key < 300; key++) {
        CHECK_OK(pyr_kv_put(kv, &key, sizeof key, "value", 5, &error), error);
    }
    CHECK_ERR(pyr_log_repair(pyr_kv_log(kv), &accept, nullptr, &error), PYR_ERR_LOCKED, error);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
    (void)unlink(embed_path(dir, "users-0/table"));
    lose_block(dir, 0);

    store = embed_open_store(dir);
    CHECK_ERR(pyr_kv_open(store, "users", nullptr, &kv, &error), PYR_ERR_CORRUPT, error);
    const struct pyr_log_options for_repair = {.for_repair = true};
    CHECK_OK(pyr_store_open_log(store, "users", 0, &for_repair, &log, &error), error);
    CHECK_OK(pyr_log_repair(log, &accept, nullptr, &error), error);
    CHECK_CLOSE(log);

    CHECK_OK(pyr_kv_open(store, "users", nullptr, &kv, &error), error);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}
