/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the skip list map against an array model, and at its limits.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/prng.h"
#include "io/testing.h"
#include "kv/skiplist.h"
#include "lib/io_case.h"

/* -- Fixture -- */

static void put_text(struct kv_map *map, const char *key, const char *value, int64_t version)
{
    CHECK_INT(kv_map_put(map, bytes_of_text(key), bytes_of_text(value), version, nullptr), PYR_OK);
}

/* Keys are the numbers below MODEL_KEYS as text, so that key order differs from numeric order. */
enum { MODEL_KEYS = 300 };

struct model {
    bool exists[MODEL_KEYS];
    int64_t versions[MODEL_KEYS];
    size_t value_bytes[MODEL_KEYS];
    char keys[MODEL_KEYS][8];
    int32_t sorted[MODEL_KEYS]; /* Key numbers, sorted by key. */
};

static void make_model(struct model *model)
{
    for (int32_t number = 0; number < MODEL_KEYS; number++) {
        (void)snprintf(model->keys[number], sizeof model->keys[0], "%" PRId32, number);
        int32_t place = number;
        for (; place > 0 && strcmp(model->keys[model->sorted[place - 1]], model->keys[number]) > 0;
             place--) {
            model->sorted[place] = model->sorted[place - 1];
        }
        model->sorted[place] = number;
    }
}

static void check_matches_model(const struct kv_map *map, const struct model *model)
{
    struct kv_view view;
    bool exists = kv_map_seek(map, (struct bytes){0}, &view);
    uint64_t count = 0;
    for (int32_t place = 0; place < MODEL_KEYS; place++) {
        int32_t number = model->sorted[place];
        if (!model->exists[number]) {
            continue;
        }
        CHECK(exists);
        CHECK(bytes_equal(view.key, bytes_of_text(model->keys[number])));
        CHECK_INT(view.version, model->versions[number]);
        CHECK_INT(view.value.count, model->value_bytes[number]);
        count++;
        exists = kv_map_next(map, &view);
    }
    CHECK(!exists);
    CHECK_INT(map->count, count);
}

/* Check get, before and after for the key @number. */
static void check_around(const struct kv_map *map, const struct model *model, int32_t number)
{
    int32_t place = 0;
    while (model->sorted[place] != number) {
        place++;
    }
    int32_t before = place - 1;
    while (before >= 0 && !model->exists[model->sorted[before]]) {
        before--;
    }
    int32_t after = place + 1;
    while (after < MODEL_KEYS && !model->exists[model->sorted[after]]) {
        after++;
    }
    struct bytes key = bytes_of_text(model->keys[number]);
    struct kv_view view;
    CHECK_INT(kv_map_get(map, key, &view), model->exists[number]);
    CHECK_INT(kv_map_before(map, key, &view), before >= 0);
    if (before >= 0) {
        CHECK(bytes_equal(view.key, bytes_of_text(model->keys[model->sorted[before]])));
    }
    CHECK_INT(kv_map_after(map, key, &view), after < MODEL_KEYS);
    if (after < MODEL_KEYS) {
        CHECK(bytes_equal(view.key, bytes_of_text(model->keys[model->sorted[after]])));
    }
}

/* -- Cases -- */

/* Apply a random put or delete to both @map and @model. */
static void change(struct kv_map *map, struct model *model, struct prng *prng, int64_t version)
{
    static const uint8_t value[64] = {1, 2, 3};
    int32_t number = (int32_t)prng_below(prng, MODEL_KEYS);
    struct bytes key = bytes_of_text(model->keys[number]);
    if (prng_chance(prng, 2, 5)) {
        CHECK_INT(kv_map_delete(map, key), model->exists[number]);
        model->exists[number] = false;
        return;
    }
    size_t bytes = prng_below(prng, sizeof value);
    CHECK_INT(kv_map_put(map, key, (struct bytes){value, bytes}, version, nullptr), PYR_OK);
    model->exists[number] = true;
    model->versions[number] = version;
    model->value_bytes[number] = bytes;
}

/* Run random changes from @seed, and periodically compare the map with the model. */
static void run_seed(struct io *io, uint64_t seed)
{
    struct prng prng = prng_of(case_seed(seed), 0);
    struct model *model = calloc(1, sizeof *model);
    make_model(model);
    struct kv_map map;
    kv_map_init(&map, io, seed, UINT64_MAX);
    for (int64_t step = 0; step < (int64_t)case_scale(4000); step++) {
        change(&map, model, &prng, step);
        if (step % 100 == 0) {
            check_matches_model(&map, model);
            check_around(&map, model, (int32_t)prng_below(&prng, MODEL_KEYS));
        }
    }
    check_matches_model(&map, model);
    kv_map_clear(&map);
    CHECK_INT(map.bytes, 0);
    free(model);
}

/* KV-1. */
TEST(kv_map, matches_the_model)
{
    struct io *io = case_io();
    for (uint64_t seed = 1; seed <= 5; seed++) {
        run_seed(io, seed);
    }
    io_destroy(io);
}

TEST(kv_map, orders_keys_with_a_prefix_contiguously)
{
    struct io *io = case_io();
    struct kv_map map;
    kv_map_init(&map, io, 1, UINT64_MAX);
    put_text(&map, "b", "", 1);
    put_text(&map, "ab", "", 2);
    put_text(&map, "a", "", 3);
    put_text(&map, "ac", "", 4);
    put_text(&map, "", "", 5);

    struct kv_view view;
    char seen[16] = {0};
    CHECK(kv_map_seek(&map, bytes_of_text("a"), &view));
    while (kv_has_prefix(view.key, bytes_of_text("a"))) {
        CHECK(strlen(seen) + view.key.count + 1 < sizeof seen);
        memcpy(seen + strlen(seen), view.key.data, view.key.count);
        seen[strlen(seen)] = ' ';
        CHECK(kv_map_next(&map, &view));
    }

    CHECK_TEXT(seen, "a ab ac ");
    kv_map_clear(&map);
    io_destroy(io);
}

/* KV-2, KV-3. */
TEST(kv_map, is_unchanged_by_a_put_when_full)
{
    struct io *io = case_io();
    struct kv_map map;
    kv_map_init(&map, io, 1, 4096);
    char key[16];
    int32_t count = 0;
    struct pyr_error error = {0};
    do {
        (void)snprintf(key, sizeof key, "key %" PRId32, count++);
    } while (kv_map_put(&map, bytes_of_text(key), bytes_of_text("value"), count, &error) == PYR_OK);

    CHECK_INT(error.code, PYR_ERR_NO_MEMORY);
    CHECK_INT(map.count, count - 1);
    CHECK(map.bytes <= 4096);
    struct kv_view view;
    CHECK(!kv_map_get(&map, bytes_of_text(key), &view));
    static const uint8_t large[2048];
    CHECK_INT(
        kv_map_put(&map, bytes_of_text("key 0"), (struct bytes){large, sizeof large}, 99, nullptr),
        PYR_ERR_NO_MEMORY);
    CHECK(kv_map_get(&map, bytes_of_text("key 0"), &view));
    CHECK_INT(view.version, 1);
    put_text(&map, "key 0", "other", 100); /* A value of the same length always fits. */

    kv_map_clear(&map);
    io_destroy(io);
}

TEST(kv_map, refuses_a_key_that_is_too_long)
{
    struct io *io = case_io();
    struct kv_map map;
    kv_map_init(&map, io, 1, UINT64_MAX);
    uint8_t *key = calloc(1, KV_KEY_BYTES_MAX + 1);

    struct pyr_error error = {0};
    enum pyr_err longest =
        kv_map_put(&map, (struct bytes){key, KV_KEY_BYTES_MAX}, (struct bytes){0}, 1, nullptr);
    enum pyr_err longer =
        kv_map_put(&map, (struct bytes){key, KV_KEY_BYTES_MAX + 1}, (struct bytes){0}, 2, &error);

    CHECK_INT(longest, PYR_OK);
    CHECK_INT(longer, PYR_ERR_TOO_LARGE);
    CHECK_TEXT(error.message, "key of 65537 bytes exceeds the limit of 65536 bytes");
    free(key);
    kv_map_clear(&map);
    io_destroy(io);
}

/* KV-2. */
TEST(kv_map, survives_an_allocation_failure)
{
    struct io *io = case_io();
    struct kv_map map;
    kv_map_init(&map, io, 1, UINT64_MAX);
    put_text(&map, "one", "1", 1);
    uint64_t bytes = map.bytes;

    io_testing_fail_allocation(io, 1);
    enum pyr_err err = kv_map_put(&map, bytes_of_text("one"), bytes_of_text("longer"), 2, nullptr);

    CHECK_INT(err, PYR_ERR_NO_MEMORY);
    CHECK_INT(map.bytes, bytes);
    struct kv_view view;
    CHECK(kv_map_get(&map, bytes_of_text("one"), &view));
    CHECK(bytes_equal(view.value, bytes_of_text("1")));
    kv_map_clear(&map);
    io_destroy(io);
}
