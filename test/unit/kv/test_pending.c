/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies random logs with interleaved transactions, and compares the engine with what a consumer
 * of committed records would build (KV-31).
 */
#include "base/prng.h"
#include "kv/pending.h"
#include "lib/case.h"

enum { KEYS = 8, PRODUCERS = 3, PLAIN = PRODUCERS, ITEMS = 200, LOGS = 40, ABSENT = -1 };

enum item_kind { ITEM_PUT, ITEM_DELETE, ITEM_COMMIT, ITEM_ABORT };

struct item {
    enum item_kind kind;
    int producer;
    int key; /* The length of the key. The value is the item's offset. */
};

struct fixture {
    struct prng prng;
    struct kv_engine engine;
    struct kv_reader_slot *slot;
    struct item log[ITEMS + PRODUCERS];
    int published;
    int end;
};

static struct bytes key_of(int key)
{
    return (struct bytes){(const uint8_t *)"kkkkkkkk", (size_t)key};
}

/* Return the outcome of the record at @offset in a log that ends at @end, or ITEM_PUT if open. */
static enum item_kind outcome(const struct fixture *fixture, int offset, int end)
{
    int producer = fixture->log[offset].producer;
    for (int at = offset; at < end; at++) {
        if (fixture->log[at].producer == producer && fixture->log[at].kind >= ITEM_COMMIT) {
            return fixture->log[at].kind;
        }
    }
    return producer == PLAIN ? ITEM_COMMIT : ITEM_PUT;
}

/* Return the offset of the last record of @key below @end that has the outcome @wanted. */
static int last_record(const struct fixture *fixture, int key, int end, enum item_kind wanted)
{
    for (int at = end - 1; at >= 0; at--) {
        const struct item *item = &fixture->log[at];
        if (item->kind < ITEM_COMMIT && item->key == key && outcome(fixture, at, end) == wanted) {
            return at;
        }
    }
    return ABSENT;
}

static int version_at(const struct fixture *fixture, int key, int end)
{
    int at = last_record(fixture, key, end, ITEM_COMMIT);
    return at != ABSENT && fixture->log[at].kind == ITEM_PUT ? at : ABSENT;
}

static void check_contents(struct fixture *fixture)
{
    struct kv_engine *engine = &fixture->engine;
    int live_count = 0;
    for (int key = 0; key < KEYS; key++) {
        const struct kv_entry *entry = kv_engine_get(engine, key_of(key));
        CHECK_INT(entry ? kv_entry_offset(entry) : ABSENT,
                  version_at(fixture, key, fixture->published));
        CHECK(!entry || kv_entry_value(entry).data[0] == kv_entry_offset(entry));
        CHECK_INT(kv_engine_check_key(engine, key_of(key), version_at(fixture, key, fixture->end),
                                      nullptr),
                  PYR_OK);
        CHECK_INT(kv_pending_has_key(engine, key_of(key)),
                  last_record(fixture, key, fixture->end, ITEM_PUT) != ABSENT);
        live_count += entry != nullptr;
    }
    struct kv_scan scan = {0};
    const struct pyr_kv_range range = {.index = "first"};
    CHECK_INT(kv_scan_begin(&scan, engine, fixture->slot, &range, nullptr), PYR_OK);
    for (int64_t previous = ABSENT; live_count > 0; live_count--) {
        const struct kv_entry *entry = kv_scan_next(&scan);
        CHECK(entry && kv_entry_offset(entry) > previous);
        previous = kv_entry_offset(entry);
    }
    CHECK(!kv_scan_next(&scan));
    kv_scan_end(&scan);
    kv_table_release(fixture->slot);

    int stable = 0;
    while (stable < fixture->published &&
           outcome(fixture, stable, fixture->published) != ITEM_PUT) {
        stable++;
    }
    const struct table_position published = {fixture->published, fixture->published};
    CHECK_INT(kv_pending_stable(engine, published).version, stable);
}

static void prune_a_little(struct fixture *fixture)
{
    kv_engine_prune_some(&fixture->engine, &(int64_t){(int64_t)prng_below(&fixture->prng, 9)});
}

static void append(struct fixture *fixture, struct item item)
{
    int offset = fixture->end++;
    const uint8_t value = (uint8_t)offset;
    const struct record_view record = {.key = key_of(item.key),
                                       .value = item.kind == ITEM_PUT ? (struct bytes){&value, 1}
                                                                      : (struct bytes){0}};
    struct kv_marker marker = {.producer_id = item.producer,
                               .version = offset,
                               .is_commit = item.kind == ITEM_COMMIT};

    fixture->log[offset] = item;
    if (item.producer == PLAIN) {
        CHECK_INT(kv_engine_apply(&fixture->engine, &record, offset, nullptr), PYR_OK);
    } else if (item.kind < ITEM_COMMIT) {
        const struct table_position start = {offset, offset};
        CHECK_INT(kv_pending_add(&fixture->engine, item.producer, start, &record, offset, nullptr),
                  PYR_OK);
    }
    while (item.kind >= ITEM_COMMIT && !marker.is_done) {
        CHECK_INT(kv_pending_resolve_next(&fixture->engine, &marker, nullptr), PYR_OK);
        prune_a_little(fixture);
    }
}

static void truncate_to(struct fixture *fixture, int end)
{
    fixture->end = end;
    for (int64_t work_left = 0; work_left <= 0;) {
        work_left = 2;
        CHECK_INT(kv_engine_discard(&fixture->engine, end, &work_left, nullptr), PYR_OK);
    }
}

static void step(struct fixture *fixture)
{
    struct prng *prng = &fixture->prng;
    int offset = fixture->published +
                 (int)prng_below(prng, (uint64_t)(fixture->end - fixture->published) + 1);
    struct item item = {.kind = prng_chance(prng, 2, 3) ? ITEM_PUT : ITEM_DELETE};
    item.producer = (int)prng_below(prng, PRODUCERS + 1);
    item.key = (int)prng_below(prng, KEYS);
    if (item.producer != PLAIN && prng_chance(prng, 1, 4)) {
        item.kind = item.kind == ITEM_PUT ? ITEM_COMMIT : ITEM_ABORT;
    }
    if (prng_chance(prng, 1, 12)) {
        truncate_to(fixture, offset);
    } else if (prng_chance(prng, 1, 4)) {
        fixture->published = offset;
        kv_engine_publish(&fixture->engine, offset);
    } else {
        append(fixture, item);
    }
    prune_a_little(fixture);
}

TEST(kv_pending, table_equals_the_committed_records)
{
    struct io *io = nullptr;
    const struct io_options io_options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    CHECK_INT(io_create(&io_options, &io, nullptr), PYR_OK);
    const struct kv_table_options options = {.io = io,
                                             .bytes_max = 64 * MIB,
                                             .is_ordered = true,
                                             .kind = KV_TABLE_SERVED};
    const struct pyr_kv_index index = {.name = "first", .kind = PYR_KV_INDEX_BYTES, .bytes = 1};

    for (uint64_t seed = 0; seed < LOGS; seed++) {
        struct fixture fixture = {.prng = prng_of(case_seed(seed), 0)};
        CHECK_INT(kv_engine_init(&fixture.engine, &options, &index, 1, nullptr), PYR_OK);
        fixture.slot = kv_table_add_reader(fixture.engine.table);
        while (fixture.end < ITEMS) {
            step(&fixture);
            check_contents(&fixture);
        }
        for (int producer = 0; producer < PRODUCERS; producer++) {
            append(&fixture, (struct item){.kind = ITEM_ABORT, .producer = producer});
        }
        kv_engine_publish(&fixture.engine, fixture.end);
        kv_engine_prune(&fixture.engine);
        CHECK(!fixture.engine.pending);
        kv_engine_deinit(&fixture.engine);
    }
    io_destroy(io);
}
