/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests an embedded table whose expiry clock differs from the wall clock.
 */
#include <pyralog/kv.h>

#include "embed/kv.h"
#include "embed_case.h"
#include "partition/shard/internal.h"

/* The clock is half an hour ahead of the wall clock, as after a boot with an unset one. */
TEST(kv, counts_a_ttl_on_the_expiry_clock)
{
    const struct pyr_kv_write write = {.key = "k", .key_bytes = 1, .value = "", .ttl_ms = 1200000};
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv *kv = NULL;
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_entry entry;
    struct pyr_error error;

    CHECK_OK(pyr_kv_open(store, "table", NULL, &kv, &error), error);
    embed_skip_half_an_hour(store);
    CHECK_OK(pyr_kv_write(kv, &write, 1, NULL, &error), error);
    pyr_kv_close(kv);
    pyr_store_close(store);

    store = embed_open_store(dir);
    CHECK_OK(pyr_kv_open(store, "table", NULL, &kv, &error), error);
    CHECK_OK(pyr_kv_reader_open(kv, &reader, &error), error);
    CHECK(kv->log->partition->clock.newest_ms > 0);
    CHECK_INT(pyr_kv_get(reader, "k", 1, &entry, NULL), PYR_OK);
    embed_skip_half_an_hour(store);
    CHECK_INT(pyr_kv_get(reader, "k", 1, &entry, NULL), PYR_ERR_NOT_FOUND);
    pyr_kv_reader_close(reader);
    pyr_kv_close(kv);
    pyr_store_close(store);
}
