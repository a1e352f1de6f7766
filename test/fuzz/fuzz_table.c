/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the decoder of key-value table snapshots, with valid checksums.
 *
 * The first byte selects the header or the entries, and the second is the entry count. There must
 * be no out-of-bounds read. An accepted header must re-encode to the same bytes, and a table that
 * accepts the entries must hold them all within its memory limit.
 */
#include <string.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "fuzz/fuzz.h"
#include "kv/snapshot_format.h"

#define TABLE_BYTES ((uint64_t)2 << 20)
#define OFFSET_END  1000

static void try_head(struct bytes input)
{
    uint8_t data[KV_SNAPSHOT_HEADER_BYTES] = {0};
    uint8_t again[KV_SNAPSHOT_HEADER_BYTES];
    struct kv_snapshot_header head;

    enum { CHECKED = KV_SNAPSHOT_HEADER_BYTES - 4 };

    memcpy(data, input.data, input.count < CHECKED ? input.count : CHECKED);
    put_le32(data + CHECKED, checksum_crc32c(0, (struct bytes){data, CHECKED}));
    if (kv_snapshot_header_decode(data, &head) == PYR_OK) {
        kv_snapshot_header_encode(again, &head);
        ASSERT(memcmp(again, data, sizeof data) == 0);
    }
}

static void try_entries(struct bytes input, uint32_t count, bool is_ordered)
{
    const struct io_options io_options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct io *io = nullptr;
    struct kv_table *table = nullptr;
    enum pyr_err err = io_create(&io_options, &io, nullptr);
    ASSERT(err == PYR_OK);
    const struct kv_table_options options = {.io = io,
                                             .seed = 1,
                                             .bytes_max = TABLE_BYTES,
                                             .is_ordered = is_ordered};
    err = kv_table_create(&options, &table, nullptr);
    ASSERT(err == PYR_OK);
    if (kv_snapshot_load_entries(table, input, count, OFFSET_END) == PYR_OK) {
        struct kv_table_stat stat;
        kv_table_stat(table, &stat);
        ASSERT(stat.keys == count);
        ASSERT(stat.bytes <= TABLE_BYTES);
    }
    kv_table_destroy(table);
    io_destroy(io);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    if (count < 2) {
        return 0;
    }
    struct bytes rest = {.data = data + 2, .count = count - 2};
    if (data[0] % 4 == 0) {
        try_head(rest);
    } else {
        try_entries(rest, data[1], data[0] % 2 == 0);
    }
    return 0;
}
