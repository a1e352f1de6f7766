/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a handle refuses to close before those that were opened from it, and keeps working.
 */
#include "embed_case.h"

static void check_refused(enum pyr_err err, const struct pyr_error *error, const char *culprit)
{
    CHECK_ERR(err, PYR_ERR_INVALID, *error);
    CHECK(strstr(error->message, culprit));
}

TEST(close, a_store_and_a_log_stay_open_while_they_are_in_use)
{
    struct pyr_error error;
    struct pyr_log *other = nullptr;
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct pyr_store *store = pyr_log_store(log);
    struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);

    check_refused(pyr_store_close(store, &error), &error, "log 'log-0'");
    check_refused(pyr_log_close(log, &error), &error, "readers (1)");
    (void)embed_append(log, "still open");
    embed_expect(reader, 0, "still open");
    pyr_reader_close(reader);

    /* Closing this log would close the store too. */
    CHECK_OK(pyr_store_open_log(store, "other", 0, nullptr, &other, &error), error);
    check_refused(pyr_log_close(log, &error), &error, "log 'other-0'");
    CHECK_CLOSE(other);
    CHECK_CLOSE(log);
}

TEST(close, a_table_stays_open_while_it_is_in_use)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct pyr_kv *kv = nullptr;
    struct pyr_kv *view = nullptr;
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_txn *txn = nullptr;
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_error error;
    CHECK_OK(pyr_kv_open(store, "users", nullptr, &kv, &error), error);

    check_refused(pyr_store_close(store, &error), &error, "table 'users-0'");
    check_refused(pyr_log_close(pyr_kv_log(kv), &error), &error, "pyr_kv_close");

    CHECK_OK(pyr_kv_txn_begin(kv, &txn, &error), error);
    check_refused(pyr_kv_close(kv, &error), &error, "transactions");
    pyr_kv_txn_put(txn, "k", 1, "v", 1);
    CHECK_OK(pyr_kv_txn_commit(txn, nullptr, &error), error);

    CHECK_OK(pyr_kv_watch_open(kv, nullptr, PYR_READ_END, &watch, &error), error);
    check_refused(pyr_kv_close(kv, &error), &error, "watches");
    pyr_kv_watch_close(watch);

    struct pyr_reader *log_reader = embed_reader(pyr_kv_log(kv), PYR_READ_FIRST);
    check_refused(pyr_kv_close(kv, &error), &error, "readers of its log");
    pyr_reader_close(log_reader);

    CHECK_OK(pyr_kv_open_as_of(kv, 0, 1, nullptr, &view, &error), error);
    CHECK_OK(pyr_kv_reader_open(view, &reader, &error), error);
    check_refused(pyr_kv_close(kv, &error), &error, "views");
    check_refused(pyr_kv_close(view, &error), &error, "readers");
    CHECK_OK(pyr_kv_get(reader, "k", 1, nullptr, &error), error);
    pyr_kv_reader_close(reader);
    CHECK_CLOSE(view);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}
