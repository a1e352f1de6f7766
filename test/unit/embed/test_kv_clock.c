/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the expiry of keys in an embedded table.
 *
 * Covers kv/expiry.c.
 */
#include <pyralog/kv.h>

#include "embed/kv.h"
#include "embed_case.h"
#include "io/expiry_clock.h"
#include "kv/internal.h"
#include "partition/shard/internal.h"

/* The clock is half an hour ahead of the wall clock, as after a boot with an unset one. */
TEST(kv, counts_a_ttl_on_the_expiry_clock)
{
    const struct pyr_kv_change write = {.key = "k", .key_bytes = 1, .value = "", .ttl_ms = 1200000};
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv *kv = nullptr;
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry entry;
    struct pyr_error error;

    CHECK_OK(pyr_kv_open(store, "table", nullptr, &kv, &error), error);
    embed_skip_half_an_hour(store);
    CHECK_OK(pyr_kv_write(kv, &write, 1, nullptr, &error), error);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);

    store = embed_open_store(dir);
    CHECK_OK(pyr_kv_open(store, "table", nullptr, &kv, &error), error);
    CHECK_OK(pyr_kv_reader_open(kv, &reader, &error), error);
    CHECK(kv->log->partition->clock.newest_ms > 0);
    CHECK_INT(pyr_kv_get(reader, "k", 1, &entry, nullptr), PYR_OK);
    embed_skip_half_an_hour(store);
    CHECK_INT(pyr_kv_get(reader, "k", 1, &entry, nullptr), PYR_ERR_NOT_FOUND);
    pyr_kv_reader_close(reader);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}

/* Open a table in @store with @count keys, of which those with an odd number expire in a day. */
static struct pyr_kv *open_filled(struct pyr_store *store, int count)
{
    struct pyr_kv_options options = {0};
    struct pyr_kv *kv = nullptr;
    struct pyr_error error;
    options.sync = PYR_SYNC_OS;
    CHECK_OK(pyr_kv_open(store, "table", &options, &kv, &error), error);
    for (int number = 0; number < count; number++) {
        const struct pyr_kv_change write = {.key = &number,
                                            .key_bytes = sizeof number,
                                            .value = "",
                                            .ttl_ms = number % 2 * INT64_C(86400000)};
        CHECK_OK(pyr_kv_write(kv, &write, 1, nullptr, &error), error);
    }
    return kv;
}

/* The first round allocates the times of the groups, and the second must read only one group. */
TEST(kv, reports_an_expiry_to_the_watcher_of_an_idle_table)
{
    const struct pyr_kv_change lease = {.key = "lease", .key_bytes = 5, .value = "", .ttl_ms = 20};
    const struct pyr_kv_range range = {.prefix = {"lease", 5}};
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct pyr_kv *kv = open_filled(store, 30000);
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change;
    struct pyr_error error;

    CHECK_OK(pyr_kv_watch_open(kv, &range, PYR_READ_END, &watch, &error), error);
    uint64_t sweeps = 0;
    for (int round = 0; round < 2; round++) {
        CHECK_OK(pyr_kv_write(kv, &lease, 1, nullptr, &error), error);
        sweeps = kv->lock.acquisitions;
        CHECK_OK(pyr_kv_watch_next(watch, HANG_TIMEOUT_MS, &change, &error), error);
        CHECK(change.value);
        CHECK_OK(pyr_kv_watch_next(watch, HANG_TIMEOUT_MS, &change, &error), error);
        CHECK(!change.value);
        CHECK_ERR(pyr_kv_watch_next(watch, 0, &change, &error), PYR_ERR_TIMEOUT, error);
    }
    CHECK(kv->lock.acquisitions - sweeps < 30); /* Reading all groups would take 132 sweeps. */
    pyr_kv_watch_close(watch);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}

/* KV-32: no key is missed or deleted early while the table grows, and while TTLs get shorter and
 * longer. */
TEST(kv, deletes_exactly_the_expired_keys)
{
    enum { ROUNDS = 6, ROUND_KEYS = 3000, HALF_HOUR_MS = 1800000 };

    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct pyr_kv *kv = open_filled(store, 0);
    int expires[ROUNDS * ROUND_KEYS] = {0}; /* The last round that each key lives in, plus 1. */
    struct pyr_error error;
    for (int round = 0; round < ROUNDS; round++) {
        for (int key = 0; key < (round + 1) * ROUND_KEYS; key += 1 + (key % (round + 2))) {
            int life = 1 + ((key / 7 + round) % 4);
            const struct pyr_kv_change write = {.key = &key,
                                                .key_bytes = sizeof key,
                                                .value = "",
                                                .ttl_ms = (life * HALF_HOUR_MS) - HALF_HOUR_MS / 2};
            CHECK_OK(pyr_kv_write(kv, &write, 1, nullptr, &error), error);
            expires[key] = round + life;
        }
        embed_skip_half_an_hour(store);
        do {
            CHECK_OK(pyr_kv_put(kv, "other", 5, "", 0, &error), error);
        } while (kv->table->expiry.earliest_ms <= expiry_clock_now_ms(store->io));
        uint64_t live = 1;
        for (int key = 0; key < ROUNDS * ROUND_KEYS; key++) {
            live += expires[key] > round + 1;
        }
        struct pyr_kv_stats stat;
        CHECK_INT(pyr_kv_stat(kv, 0, &stat, nullptr), PYR_OK);
        CHECK_INT(stat.keys, live);
    }
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}

/* A lease that has expired must not come back as a key that never expires. */
TEST(kv, fails_a_transaction_whose_lease_has_expired)
{
    const struct pyr_kv_change lease = {.key = "k", .key_bytes = 1, .value = "", .ttl_ms = 2400000};
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct pyr_kv *kv = open_filled(store, 0);
    struct pyr_kv_txn *txn = nullptr;
    struct pyr_error error;

    CHECK_OK(pyr_kv_write(kv, &lease, 1, nullptr, &error), error);
    for (int round = 0; round < 2; round++) {
        CHECK_OK(pyr_kv_txn_begin(kv, &txn, &error), error);
        CHECK(pyr_kv_txn_get(txn, "k", 1, nullptr));
        pyr_kv_txn_put_ttl(txn, "k", 1, "", 0, PYR_KV_KEEP_TTL);
        embed_skip_half_an_hour(store);
        CHECK_INT(pyr_kv_txn_commit(txn, nullptr, nullptr),
                  round == 0 ? PYR_OK : PYR_ERR_CONDITION);
    }
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}
