/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the value cache of a table that is larger than memory (kv/values.h).
 */
#include <stdio.h>

#include "base/prng.h"
#include "kv/secondary_index.h"
#include "kv/snapshot_format.h"
#include "kv/values.h"
#include "lib/case.h"
#include "sim/io/io.h"

enum { LIMIT = 6 << 20, KEYS = 12000, HOT = 1000, VALUE_BYTES = 1000, KEY_BYTES = 12 };

struct fixture {
    struct sim_disk *disk;
    struct sim *sim;
    struct kv_table *table;
    struct kv_reader_slot *slot;
    struct kv_secondary index; /* On the first 8 bytes of a value, which hold its version. */
    int64_t offset_end;
    int64_t versions[KEYS];
    uint8_t key[KEY_BYTES];
    uint8_t value[LIMIT];
};

static void open_table(struct fixture *fixture, uint64_t limit, size_t field_bytes)
{
    struct io *io = sim_io(fixture->sim);
    const struct kv_table_options options = {.io = io,
                                             .bytes_max = limit,
                                             .is_ordered = true,
                                             .kind = KV_TABLE_LARGER_THAN_MEMORY};
    CHECK_INT(kv_table_create(&options, &fixture->table, nullptr), PYR_OK);
    fixture->slot = kv_table_add_reader(fixture->table);
    fixture->index.field = (struct kv_field){.kind = PYR_KV_INDEX_BYTES, .bytes = field_bytes};
    CHECK_INT(kv_secondary_init(&fixture->index, fixture->table, 1, nullptr), PYR_OK);
}

static void close_table(struct fixture *fixture)
{
    kv_secondary_deinit(&fixture->index, sim_io(fixture->sim));
    kv_table_destroy(fixture->table);
}

static struct fixture *make_fixture(void)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    CHECK(fixture);
    fixture->disk = sim_disk_create();
    fixture->sim = sim_create(&(struct sim_options){.disk = fixture->disk, .seed = 1});
    CHECK_INT(io_create_dir(sim_io(fixture->sim), "/log"), 0);
    open_table(fixture, LIMIT, sizeof(int64_t));
    return fixture;
}

static void free_fixture(struct fixture *fixture)
{
    close_table(fixture);
    sim_destroy(fixture->sim);
    sim_disk_destroy(fixture->disk);
    free(fixture);
}

static struct bytes key_of(struct fixture *fixture, uint32_t number)
{
    put_be32(fixture->key, number);
    return (struct bytes){fixture->key, KEY_BYTES};
}

static struct bytes value_of(struct fixture *fixture, int64_t version, size_t bytes)
{
    memset(fixture->value, (int)(version % 251), bytes);
    put_be64(fixture->value, (uint64_t)version);
    return (struct bytes){fixture->value, bytes};
}

static void put(struct fixture *fixture, uint32_t number, size_t bytes)
{
    int64_t version = fixture->offset_end++;
    const struct kv_change change = {.key = key_of(fixture, number),
                                     .value = value_of(fixture, version, bytes)};
    struct kv_entry *entry = nullptr;
    struct kv_secondary_staged staged;
    CHECK_INT(kv_table_stage(fixture->table, &change, &entry, nullptr), PYR_OK);
    CHECK_INT(
        kv_secondary_stage(&fixture->index, kv_entry_previous(entry), &change, &staged, nullptr),
        PYR_OK);
    kv_secondary_confirm(&fixture->index, &staged, version);
    kv_table_confirm(fixture->table, entry, version);
    fixture->versions[number] = version;
    kv_table_publish(fixture->index.table, fixture->offset_end);
    kv_table_publish(fixture->table, fixture->offset_end);
    kv_table_prune(fixture->index.table);
    kv_table_prune(fixture->table);
}

static void put_all(struct fixture *fixture)
{
    for (uint32_t number = 0; number < KEYS; number++) {
        put(fixture, number, VALUE_BYTES);
    }
}

/* Read a key as a host does, and return whether its value was in memory. */
static bool get(struct fixture *fixture, uint32_t number)
{
    struct bytes key = key_of(fixture, number);
    const struct kv_entry *entry = kv_table_get(fixture->table, fixture->slot, key);
    CHECK(entry);
    int64_t version = kv_entry_version(entry);
    CHECK_INT(version, fixture->versions[number]);
    struct bytes value = value_of(fixture, version, kv_entry_value_bytes(entry));
    bool is_hit = !entry->is_on_disk;
    CHECK(!is_hit || bytes_equal(kv_entry_value(entry), value));
    kv_table_release(fixture->slot);
    if (!is_hit) {
        kv_values_admit(fixture->table, key, version, value);
    }
    return is_hit;
}

/* Read the keys [@first, @end) @rounds times, and return the hit rate of the last round. */
static uint32_t hit_percent(struct fixture *fixture, uint32_t first, uint32_t end, int rounds)
{
    uint32_t hits = 0;
    for (int round = 0; round < rounds; round++) {
        hits = 0;
        for (uint32_t number = first; number < end; number++) {
            hits += get(fixture, number);
        }
    }
    return hits * 100 / (end - first);
}

static struct kv_table_stat stat_of(const struct kv_table *table)
{
    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    return stat;
}

/* The index must hold exactly one entry per key, with the key's current version (KV-17). */
static void expect_indexed(struct fixture *fixture)
{
    CHECK_INT(stat_of(fixture->index.table).keys, KEYS);
    for (uint32_t number = 0; number < KEYS; number++) {
        uint8_t key[sizeof(int64_t) + KEY_BYTES] = {0};
        put_be64(key, (uint64_t)fixture->versions[number]);
        put_be32(key + sizeof(int64_t), number);
        CHECK(kv_table_newest(fixture->index.table, (struct bytes){key, sizeof key}));
    }
}

/* Values of any size can be written and indexed without reading the log (KV-30). */
TEST(kv_values, accepts_writes_beyond_the_limit)
{
    struct fixture *fixture = make_fixture();
    struct prng prng = prng_of(case_seed(1), 0);
    put_all(fixture);
    put(fixture, 0, LIMIT);
    for (int round = 0; round < 30000; round++) {
        size_t bytes = 8 + prng_below(&prng, round % 100 == 0 ? 100000 : 2000);
        put(fixture, (uint32_t)prng_below(&prng, KEYS), bytes);
        (void)get(fixture, (uint32_t)prng_below(&prng, KEYS));
        CHECK(stat_of(fixture->table).bytes <= LIMIT + KV_UNIT_BYTES);
    }
    expect_indexed(fixture);
    struct kv_table_stat stat = stat_of(fixture->table);
    CHECK(stat.values_on_disk > KEYS / 2 && stat.values_on_disk < KEYS - KEYS / 20);
    CHECK(stat.hits > 0 && stat.misses > stat.hits && stat.values_admitted > 0);
    free_fixture(fixture);
}

TEST(kv_values, evicts_nothing_from_a_table_that_fits)
{
    struct fixture *fixture = make_fixture();
    struct prng prng = prng_of(case_seed(2), 0);
    for (uint32_t round = 0; round < 30000; round++) {
        put(fixture, round < 2 * HOT ? round : (uint32_t)prng_below(&prng, HOT), VALUE_BYTES);
    }
    CHECK_INT(stat_of(fixture->table).values_on_disk, 0);
    CHECK_INT(hit_percent(fixture, 0, 2 * HOT, 1), 100);
    free_fixture(fixture);
}

TEST(kv_values, keeps_frequently_read_values)
{
    struct fixture *fixture = make_fixture();
    put_all(fixture);
    CHECK(hit_percent(fixture, KEYS - HOT, KEYS, 8) >= 99);

    /* Neither reading nor writing every key once displaces the hot values, and the cache takes few
     * of the values that are read only once. */
    uint64_t admitted = stat_of(fixture->table).values_admitted;
    (void)hit_percent(fixture, 0, KEYS - HOT, 1);
    CHECK(stat_of(fixture->table).values_admitted - admitted < KEYS / 4);
    put_all(fixture);
    CHECK(hit_percent(fixture, KEYS - HOT, KEYS, 1) >= 95);

    /* Old frequencies decay, so that even values with the highest frequency are replaced. */
    (void)hit_percent(fixture, 0, 4 * HOT, 16);
    CHECK(hit_percent(fixture, 5 * HOT, 6 * HOT, 40) >= 95);
    free_fixture(fixture);
}

static enum pyr_err reopen(struct fixture *fixture, uint64_t limit, size_t field_bytes)
{
    struct kv_snapshot_reader reader;
    close_table(fixture);
    open_table(fixture, limit, field_bytes);
    CHECK_INT(kv_snapshot_reader_open(&reader, sim_io(fixture->sim), "/log/table", nullptr),
              PYR_OK);
    enum pyr_err err = kv_snapshot_reader_load(&reader, fixture->table, nullptr);
    kv_snapshot_reader_close(&reader);
    return err == PYR_OK ? kv_secondary_build(&fixture->index, fixture->table, nullptr) : err;
}

TEST(kv_values, is_prewarmed_by_a_snapshot)
{
    struct fixture *fixture = make_fixture();
    put_all(fixture);
    (void)hit_percent(fixture, KEYS - HOT, KEYS, 8);
    struct kv_snapshot_writer writer;
    CHECK_INT(
        kv_snapshot_writer_open(&writer, fixture->table, fixture->slot, "/log/table", nullptr),
        PYR_OK);
    for (bool is_done = false; !is_done;) {
        CHECK_INT(kv_snapshot_writer_step(&writer, &is_done, nullptr), PYR_OK);
    }
    const struct kv_snapshot_position position = {.offset = KEYS, .offset_end = KEYS};
    CHECK_INT(kv_snapshot_writer_finish(&writer, &position, nullptr), PYR_OK);
    CHECK(writer.bytes < LIMIT);
    kv_snapshot_writer_close(&writer);

    CHECK_INT(reopen(fixture, LIMIT, sizeof(int64_t)), PYR_OK);
    CHECK(hit_percent(fixture, KEYS - HOT, KEYS, 1) >= 95);
    expect_indexed(fixture);
    CHECK_INT(reopen(fixture, LIMIT - LIMIT / 4, sizeof(int64_t)), PYR_OK);
    expect_indexed(fixture);
    CHECK_INT(reopen(fixture, LIMIT, 4), PYR_ERR_VERSION);
    free_fixture(fixture);
}
