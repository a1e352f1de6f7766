/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the parts of the engine that an embedded table cannot reach, such as discarding uncommitted
 * changes, and validating read sets without a pinned snapshot (KV-18).
 *
 * Covers kv/engine.c, kv/engine_write.c and kv/engine_scan.c.
 */
#include <stdio.h>

#include "base/endian.h"
#include "base/prng.h"
#include "kv/engine.h"
#include "lib/case.h"
#include "record/builder.h"

enum { KEYS = 40, FIELDS = 5, ABSENT = -1 };

/* The contents of a table in which each key is one byte, and so is each value. */
struct model {
    int value[KEYS];
    int64_t version[KEYS];
};

struct fixture {
    struct io *io;
    struct kv_engine engine;
    struct kv_reader_slot *slot;
    int64_t version_end;
};

static void open_engine(struct fixture *fixture)
{
    const struct io_options io_options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    CHECK_INT(io_create(&io_options, &fixture->io, nullptr), PYR_OK);
    const struct kv_table_options options = {.io = fixture->io,
                                             .bytes_max = 64 * MIB,
                                             .is_ordered = true,
                                             .kind = KV_TABLE_SERVED};
    const struct pyr_kv_index index = {.name = "first", .kind = PYR_KV_INDEX_BYTES, .bytes = 1};
    CHECK_INT(kv_engine_init(&fixture->engine, &options, &index, 1, nullptr), PYR_OK);
    fixture->slot = kv_table_add_reader(fixture->engine.table);
}

static void close_engine(struct fixture *fixture)
{
    kv_engine_deinit(&fixture->engine);
    io_destroy(fixture->io);
}

/* Apply a record of the log. A @value without data deletes @key. */
static void apply(struct fixture *fixture, struct bytes key, struct bytes value)
{
    const struct record_view record = {.key = key, .value = value};
    CHECK_INT(kv_engine_apply(&fixture->engine, &record, fixture->version_end++, nullptr), PYR_OK);
}

static void publish(struct fixture *fixture)
{
    kv_engine_publish(&fixture->engine, fixture->version_end);
    kv_engine_prune(&fixture->engine);
}

/* -- Random histories -- */

static void clear_model(struct model *model)
{
    for (int key = 0; key < KEYS; key++) {
        model->value[key] = ABSENT;
        model->version[key] = ABSENT;
    }
}

/* Put or delete a random key, either by a write or as a record of the log. */
static void change_key(struct fixture *fixture, struct model *model, struct prng *prng)
{
    uint8_t key = (uint8_t)prng_below(prng, KEYS);
    uint8_t value = (uint8_t)prng_below(prng, FIELDS);
    bool is_deletion = prng_chance(prng, 1, 2);
    const struct pyr_kv_change change = {.key = &key,
                                         .key_bytes = 1,
                                         .value = is_deletion ? nullptr : &value,
                                         .value_bytes = !is_deletion,
                                         .kind = is_deletion ? PYR_KV_DELETE : PYR_KV_PUT};
    model->value[key] = is_deletion ? ABSENT : value;
    model->version[key] = is_deletion ? ABSENT : fixture->version_end;
    if (prng_chance(prng, 1, 2)) {
        apply(fixture, (struct bytes){&key, 1}, (struct bytes){change.value, change.value_bytes});
        return;
    }
    CHECK_INT(kv_engine_begin(&fixture->engine, 1, 1, nullptr), PYR_OK);
    CHECK_INT(kv_engine_stage(&fixture->engine, &change, nullptr), PYR_OK);
    kv_engine_confirm(&fixture->engine, fixture->version_end++);
}

/* Check that lookups and an index scan see @published, and that a writer sees @newest. */
static void check_contents(struct fixture *fixture,
                           const struct model *published,
                           const struct model *newest)
{
    struct kv_engine *engine = &fixture->engine;
    CHECK_INT(kv_engine_begin(engine, 0, 1, nullptr), PYR_OK);
    for (int at = 0; at < KEYS; at++) {
        struct bytes key = {&(uint8_t){(uint8_t)at}, 1};
        const struct kv_entry *entry = kv_engine_get(engine, key);
        CHECK_INT(entry ? kv_entry_version(entry) : ABSENT, published->version[at]);
        CHECK_INT(kv_engine_check_key(engine, key, newest->version[at], nullptr), PYR_OK);
    }
    kv_engine_rollback(engine);

    struct kv_scan scan = {0};
    const struct pyr_kv_range range = {.index = "first"};
    CHECK_INT(kv_scan_begin(&scan, engine, fixture->slot, &range, nullptr), PYR_OK);
    for (int at = 0; at < FIELDS * KEYS; at++) {
        if (published->value[at % KEYS] == at / KEYS) {
            const struct kv_entry *entry = kv_scan_next(&scan);
            CHECK_INT(entry ? entry->data[0] : ABSENT, at % KEYS);
        }
    }
    CHECK(!kv_scan_next(&scan));
    kv_scan_end(&scan);
    kv_table_release(fixture->slot);
}

/* Check that the table and its index hold the keys of @model and no tombstones. */
static void check_key_count(const struct fixture *fixture, const struct model *model)
{
    uint64_t count = 0;
    for (int key = 0; key < KEYS; key++) {
        count += model->value[key] != ABSENT;
    }
    struct kv_table_stat stat;
    kv_table_stat(fixture->engine.table, &stat);
    CHECK_INT(stat.keys, count);
    kv_table_stat(fixture->engine.indexes[0].table, &stat);
    CHECK_INT(stat.keys, count);
}

static void discard_in_slices(struct kv_engine *engine, int64_t version)
{
    for (int64_t work_left = 0; work_left == 0;) {
        work_left = 3;
        CHECK_INT(kv_engine_discard(engine, version, &work_left, nullptr), PYR_OK);
        kv_engine_prune_some(engine, &(int64_t){2});
    }
}

/* A leader commits some of its changes, and is then deposed or commits the rest. The next leader
 * reuses the discarded versions. The longer runs span several blocks of the queue of changes. */
TEST(kv_engine, discards_exactly_the_unpublished_changes)
{
    struct fixture fixture = {0};
    struct model model;
    open_engine(&fixture);
    clear_model(&model);
    struct prng prng = prng_of(case_seed(1), 0);
    for (int round = 0; round < 300; round++) {
        uint64_t count_max = round % 4 == 0 ? 700 : 30;
        for (uint64_t left = prng_below(&prng, count_max); left > 0; left--) {
            change_key(&fixture, &model, &prng);
        }
        const struct model committed = model;
        int64_t committed_end = fixture.version_end;
        for (uint64_t left = prng_below(&prng, count_max); left > 0; left--) {
            change_key(&fixture, &model, &prng);
        }
        kv_engine_publish(&fixture.engine, committed_end);
        if (prng_chance(&prng, 2, 3)) {
            kv_engine_prune(&fixture.engine);
        }
        check_contents(&fixture, &committed, &model);
        if (prng_chance(&prng, 2, 3)) {
            discard_in_slices(&fixture.engine, committed_end);
            model = committed;
            fixture.version_end = committed_end;
        }
        publish(&fixture);
        check_contents(&fixture, &model, &model);
        check_key_count(&fixture, &model);
    }
    close_engine(&fixture);
}

/* Tombstones are pruned at once here, so only the count of keys can reveal a deletion. */
TEST(kv_engine, accepts_a_read_range_only_if_it_is_unchanged)
{
    struct fixture fixture = {0};
    struct model model;
    int conflicts = 0;
    open_engine(&fixture);
    clear_model(&model);
    struct prng prng = prng_of(case_seed(2), 0);
    for (int round = 0; round < 2000; round++) {
        uint8_t first = (uint8_t)prng_below(&prng, KEYS);
        uint8_t end = (uint8_t)(first + 1 + prng_below(&prng, KEYS - first));
        struct kv_seen_range seen = {{&first, 1},
                                     {&end, end < KEYS},
                                     0,
                                     fixture.version_end,
                                     nullptr};
        const struct model before = model;
        for (int count = 0; count < 3; count++) {
            change_key(&fixture, &model, &prng);
        }
        publish(&fixture);
        bool is_same = true;
        for (int key = first; key < end; key++) {
            seen.key_count += before.version[key] != ABSENT;
            is_same = is_same && before.version[key] == model.version[key];
        }
        CHECK_INT(kv_engine_begin(&fixture.engine, 0, 1, nullptr), PYR_OK);
        CHECK_INT(kv_engine_check_range(&fixture.engine, &seen, nullptr),
                  is_same ? PYR_OK : PYR_ERR_CONDITION);
        kv_engine_rollback(&fixture.engine);
        conflicts += !is_same;
    }
    CHECK(conflicts > 100 && conflicts < 1900);
    close_engine(&fixture);
}

/* -- Single cases -- */

TEST(kv_engine, visits_a_limited_number_of_dead_keys_in_a_read_range)
{
    struct fixture fixture = {0};
    open_engine(&fixture);
    for (uint8_t key = 0; key < (uint8_t)KEYS; key++) {
        apply(&fixture, (struct bytes){&key, 1}, bytes_of_text("1"));
        apply(&fixture, (struct bytes){&key, 1}, (struct bytes){nullptr, 0});
    }
    uint64_t skips_left = (2 * KEYS) - 1;
    const struct kv_seen_range seen = {.version_end = fixture.version_end,
                                       .skips_left = &skips_left};
    CHECK_INT(kv_engine_begin(&fixture.engine, 0, 1, nullptr), PYR_OK);
    CHECK_INT(kv_engine_check_range(&fixture.engine, &seen, nullptr), PYR_OK);
    CHECK_INT(kv_engine_check_range(&fixture.engine, &seen, nullptr), PYR_ERR_CONDITION);
    kv_engine_rollback(&fixture.engine);
    close_engine(&fixture);
}

TEST(kv_engine, reports_the_uncommitted_change_that_an_outcome_depends_on)
{
    struct fixture fixture = {0};
    struct kv_engine *engine = &fixture.engine;
    open_engine(&fixture);
    apply(&fixture, bytes_of_text("a"), bytes_of_text("1"));
    apply(&fixture, bytes_of_text("b"), bytes_of_text("1"));
    publish(&fixture);
    apply(&fixture, bytes_of_text("a"), (struct bytes){nullptr, 0});
    struct pyr_kv_change deletion = {.key = "a", .key_bytes = 1, .kind = PYR_KV_DELETE};
    for (int is_conditional = 0; is_conditional < 2; is_conditional++) {
        deletion.condition = is_conditional ? PYR_KV_IF_PRESENT : PYR_KV_ALWAYS;
        CHECK_INT(kv_engine_begin(engine, 1, 1, nullptr), PYR_OK);
        CHECK_INT(kv_engine_stage(engine, &deletion, nullptr),
                  is_conditional ? PYR_ERR_CONDITION : PYR_OK);
        CHECK_INT(engine->write.record_count, 0);
        CHECK_INT(engine->write.depends_on_end, 3);
        kv_engine_rollback(engine);
    }
    close_engine(&fixture);
}

TEST(kv_engine, gives_a_ttl_only_to_a_new_counter)
{
    struct fixture fixture = {0};
    struct kv_engine *engine = &fixture.engine;
    open_engine(&fixture);
    int64_t now_ms = io_now_wall_ms(fixture.io);
    struct pyr_kv_change change = {.key = "n", .key_bytes = 1, .ttl_ms = 3600000};
    int64_t sum = 0;
    CHECK_INT(kv_engine_begin(engine, 2, now_ms, nullptr), PYR_OK);
    CHECK_INT(kv_engine_stage_add(engine, &change, 5, &sum, nullptr), PYR_OK);
    change.ttl_ms *= 2;
    CHECK_INT(kv_engine_stage_add(engine, &change, -7, &sum, nullptr), PYR_OK);
    CHECK_INT(sum, -2);
    CHECK_INT(get_be64(engine->write.records[0].value), 5);
    CHECK_BYTES(engine->write.records[1].headers[0].value, "3600000", 7);
    kv_engine_confirm(engine, 0);
    kv_engine_publish(engine, 2);
    CHECK_INT(kv_entry_expiry_ms(kv_engine_get(engine, bytes_of_text("n"))),
              engine->write.ttl_start_ms + 3600000);
    close_engine(&fixture);
}

/* A backup can be restored into a cluster whose expiry clock has another skew. */
TEST(kv_engine, ignores_the_expiry_time_of_another_log)
{
    const uint8_t expiry[LOG_ID_BYTES + 8] = {[LOG_ID_BYTES + 7] = 77};
    const struct record_header headers[] = {{bytes_of_text("pyr.ttl"), bytes_of_text("5")},
                                            {bytes_of_text("pyr.expiry"), {expiry, sizeof expiry}}};
    const struct record record = {.timestamp = 1000,
                                  .key = bytes_of_text("k"),
                                  .headers = headers,
                                  .header_count = 2};
    uint8_t memory[256];
    struct builder builder;
    struct batch_header header;
    struct record_iter iter;
    struct record_view view;
    struct kv_change change;

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    const struct bytes batch = {memory, builder_seal(&builder, &BATCH_IDENTITY_NONE).count};
    CHECK_INT(batch_read_verified(batch, &header, nullptr), PYR_OK);
    record_iter_init(&iter, &header, bytes_after(batch, BATCH_HEADER_BYTES));
    CHECK(record_iter_next(&iter, &view));

    CHECK(kv_change_of_record(&(struct kv_engine){0}, &view, &change));
    CHECK_INT(change.expiry_ms, 77);
    CHECK(kv_change_of_record(&(struct kv_engine){.log = {{1}}}, &view, &change));
    CHECK_INT(change.expiry_ms, 1005);
}

/* Any producer can write such a record to a compacted topic, and it must not stop the replica. */
TEST(kv_engine, ignores_a_record_whose_key_is_too_large)
{
    static const uint8_t key[KV_KEY_BYTES_MAX + 1];

    struct fixture fixture = {0};
    open_engine(&fixture);
    apply(&fixture, (struct bytes){key, sizeof key}, bytes_of_text("1"));
    apply(&fixture, (struct bytes){key, sizeof key - 1}, bytes_of_text("1"));
    publish(&fixture);
    CHECK(!kv_engine_get(&fixture.engine, (struct bytes){key, sizeof key}));
    CHECK(kv_engine_get(&fixture.engine, (struct bytes){key, sizeof key - 1}));
    close_engine(&fixture);
}

static uint64_t estimate(struct fixture *fixture, const char *prefix, const char *index)
{
    struct kv_scan scan = {0};
    const struct pyr_kv_range range = {.prefix = {prefix, strlen(prefix)}, .index = index};
    CHECK_INT(kv_scan_begin(&scan, &fixture->engine, fixture->slot, &range, nullptr), PYR_OK);
    uint64_t count = kv_scan_estimate(&scan);
    kv_scan_end(&scan);
    return count;
}

TEST(kv_engine, estimates_a_range_within_a_factor_of_two)
{
    enum { COUNT = 20000 };

    static const uint32_t strides[] = {1, COUNT - 1, 7919}; /* Ascending, descending, scattered. */
    for (size_t order = 0; order < 3; order++) {
        struct fixture fixture = {0};
        open_engine(&fixture);
        for (uint32_t count = 0; count < COUNT; count++) {
            char key[8];
            (void)snprintf(key, sizeof key, "%05u", count * strides[order] % COUNT);
            apply(&fixture, bytes_of_text(key), bytes_of_text(key + 4));
        }
        publish(&fixture);
        CHECK_INT(estimate(&fixture, "", nullptr), COUNT);
        CHECK_INT(estimate(&fixture, "2", nullptr), 0);
        CHECK_INT(estimate(&fixture, "123", nullptr), 100);
        assert_in_range(estimate(&fixture, "1", nullptr), 5000, 20000);
        assert_in_range(estimate(&fixture, "07", nullptr), 500, 2000);
        assert_in_range(estimate(&fixture, "3", "first"), 1000, 4000);
        close_engine(&fixture);
    }
}
