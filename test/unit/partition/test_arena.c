/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/cache/arena.c against a model that tracks single units and has no buddy logic.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/prng.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/cache/arena.h"

enum { ARENAS_MAX = 6, TAKEN_MAX = ARENAS_MAX * ARENA_UNITS_MAX, STEPS = 6000 };

#define UNIT ARENA_UNIT_BYTES

/* -- The model -- */

struct model {
    struct arenas arenas;
    struct prng prng;
    const struct arena *known[ARENAS_MAX]; /* NULL for an unused slot. */
    bool is_used[ARENAS_MAX][ARENA_UNITS_MAX];
    bool is_touched[ARENAS_MAX][ARENA_UNITS_MAX];
    struct arena_block *taken[TAKEN_MAX];
    size_t taken_count;
    struct arena_block *cold; /* The block being prefaulted. */
};

/* Return the model's index for the arena of @block, registering it if it is new. */
static size_t model_arena(struct model *model, const struct arena_block *block)
{
    size_t empty = ARENAS_MAX;
    for (size_t number = 0; number < ARENAS_MAX; number++) {
        if (model->known[number] == block->arena) {
            return number;
        }
        empty = model->known[number] ? empty : number;
    }
    assert_true(empty < ARENAS_MAX);
    model->known[empty] = block->arena;
    return empty;
}

static void model_mark(struct model *model, const struct arena_block *block, bool is_used)
{
    size_t number = model_arena(model, block);
    size_t first = (size_t)(block->data - block->arena->data) / UNIT;
    CHECK_INT((size_t)(block->data - block->arena->data) % block->bytes, 0); /* ARN-1 */
    for (size_t unit = first; unit < first + block->bytes / UNIT; unit++) {
        CHECK(model->is_used[number][unit] != is_used); /* ARN-1: no overlap. */
        model->is_used[number][unit] = is_used;
    }
}

static void model_touch(struct model *model, const struct arena_block *block, size_t bytes)
{
    size_t number = model_arena(model, block);
    size_t first = (size_t)(block->data - block->arena->data) / UNIT;
    for (size_t unit = first; unit < first + (bytes + UNIT - 1) / UNIT; unit++) {
        model->is_touched[number][unit] = true;
    }
}

/* Return whether an aligned run of @units is free, and also touched if @is_touched. */
static bool model_has(const struct model *model, size_t units, bool is_touched)
{
    bool has = false;
    for (size_t run = 0; run < (size_t)TAKEN_MAX / units; run++) {
        size_t number = run * units / ARENA_UNITS_MAX;
        size_t first = run * units % ARENA_UNITS_MAX;
        bool is_good = model->known[number] != nullptr;
        for (size_t unit = first; unit < first + units; unit++) {
            is_good = is_good && !model->is_used[number][unit] &&
                      (!is_touched || model->is_touched[number][unit]);
        }
        has = has || is_good;
    }
    return has;
}

/* Return the block size that an allocation should yield, or 0 if it should fail. */
static size_t model_expects(const struct model *model, size_t least, size_t most)
{
    size_t touched = 0;
    size_t any = 0;
    for (size_t units = 1; units <= ARENA_UNITS_MAX; units *= 2) {
        bool fits = units * UNIT >= least && units * UNIT <= most;
        touched = fits && model_has(model, units, true) ? units * UNIT : touched;
        any = fits && model_has(model, units, false) ? units * UNIT : any;
    }
    return touched > 0 ? touched : any;
}

static void model_check(const struct model *model)
{
    const struct arenas *arenas = &model->arenas;
    uint64_t used = 0;
    for (size_t index = 0; index < model->taken_count; index++) {
        const struct arena_block *block = model->taken[index];
        used += block->bytes;
        CHECK_INT(block->data[0], (uint8_t)block->bytes / UNIT + 1);
        CHECK_INT(block->data[block->bytes - 1], 7);
    }
    uint64_t cold = 0;
    uint64_t bytes = 0;
    for (size_t number = 0; number < ARENAS_MAX; number++) {
        bytes += model->known[number] ? CACHE_ARENA_BYTES_MAX : 0;
        for (size_t unit = 0; model->known[number] && unit < ARENA_UNITS_MAX; unit++) {
            bool is_cold = !model->is_used[number][unit] && !model->is_touched[number][unit];
            cold += is_cold ? UNIT : 0;
        }
    }
    CHECK_INT(arenas->bytes_used, used);
    CHECK_INT(arenas->bytes, bytes);
    CHECK_INT(arenas->bytes_cold, cold); /* ARN-4: a block being prefaulted counts as neither. */
}

static void model_alloc(struct model *model)
{
    size_t most = UNIT + prng_below(&model->prng, CACHE_ARENA_BYTES_MAX);
    size_t least = 1 + prng_below(&model->prng, most);
    size_t expected = model_expects(model, least, most);

    struct arena_block *block = arena_alloc(&model->arenas, least, most);

    CHECK_INT(block ? block->bytes : 0, expected);
    if (block) {
        model_mark(model, block, true);
        block->data[0] = (uint8_t)((uint8_t)block->bytes / UNIT + 1);
        block->data[block->bytes - 1] = 7;
        model->taken[model->taken_count++] = block;
    }
}

static void model_free(struct model *model)
{
    if (model->taken_count == 0) {
        return;
    }
    size_t index = prng_below(&model->prng, model->taken_count);
    struct arena_block *block = model->taken[index];
    model->taken[index] = model->taken[--model->taken_count];
    size_t touched = prng_below(&model->prng, block->bytes + 1);
    model_mark(model, block, false);
    model_touch(model, block, touched);
    arena_free(&model->arenas, block, touched);
}

/* Start or finish prefaulting a block. */
static void model_prefault(struct model *model)
{
    if (model->cold) {
        model_mark(model, model->cold, false);
        model_touch(model, model->cold, model->cold->bytes);
        arena_prefault_finish(&model->arenas, model->cold);
        model->cold = nullptr;
        return;
    }
    bool is_expected = model->arenas.bytes_cold > 0;
    model->cold = arena_prefault_start(&model->arenas);
    CHECK_INT(model->cold != nullptr, is_expected);
    if (model->cold) {
        CHECK(model->cold->bytes <= IO_LARGE_PAGE_BYTES);
        model_mark(model, model->cold, true);
    }
}

/* Add an arena, or release some. */
static void model_resize(struct model *model, bool may_grow)
{
    size_t count = model->arenas.bytes / CACHE_ARENA_BYTES_MAX;
    if (may_grow && count < ARENAS_MAX) {
        CHECK(arena_grow(&model->arenas, CACHE_ARENA_BYTES_MAX));
        (void)model_arena(model,
                          container_of(list_first(&model->arenas.free_lists[ARENA_LISTS - 2]),
                                       struct arena_block, link));
        return;
    }
    uint64_t kept = prng_below(&model->prng, 4) * CACHE_ARENA_BYTES_MAX;
    size_t wholes = 0;
    for (size_t number = 0; number < ARENAS_MAX; number++) {
        bool is_whole = model->known[number] != nullptr;
        for (size_t unit = 0; unit < ARENA_UNITS_MAX; unit++) {
            is_whole = is_whole && !model->is_used[number][unit];
        }
        wholes += is_whole;
    }
    uint64_t before = arena_free_bytes(&model->arenas);

    arena_trim(&model->arenas, kept);

    uint64_t after = arena_free_bytes(&model->arenas);
    uint64_t dropped = (before - after) / CACHE_ARENA_BYTES_MAX;
    CHECK(after <= kept || dropped == wholes); /* ARN-3 */
    /* No more than necessary was released. */
    CHECK(dropped == 0 || after + CACHE_ARENA_BYTES_MAX > kept);
    /* Find the released arenas: they are missing from the free list. */
    for (size_t number = 0; dropped > 0 && number < ARENAS_MAX; number++) {
        bool is_left = false;
        LIST_FOREACH (node, &model->arenas.free_lists[ARENA_LISTS - 2]) {
            const struct arena_block *block = container_of(node, struct arena_block, link);
            is_left = is_left || block->arena == model->known[number];
        }
        bool is_whole = model->known[number] != nullptr;
        for (size_t unit = 0; unit < ARENA_UNITS_MAX; unit++) {
            is_whole = is_whole && !model->is_used[number][unit];
        }
        if (is_whole && !is_left) {
            model->known[number] = nullptr;
            memset(model->is_touched[number], 0, sizeof model->is_touched[number]);
        }
    }
}

static void model_step(struct model *model)
{
    uint64_t draw = prng_below(&model->prng, 100);
    if (draw < 40) {
        model_alloc(model);
    } else if (draw < 85) {
        model_free(model);
    } else if (draw < 95) {
        model_prefault(model);
    } else {
        model_resize(model, draw < 98);
    }
    model_check(model);
}

/* -- Cases -- */

/* ARN-1, ARN-2, ARN-4: after any sequence of operations, allocation succeeds exactly when the model
 * has space, prefers touched memory, and all blocks merge again at the end. */
SLOW_TEST(arena, matches_a_reference_model)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        (void)printf("# seed %" PRIu64 "\n", seed);
        struct io *io = case_io();
        static struct model model;
        model = (struct model){.prng = prng_of(case_seed(seed), 1)};
        arena_init(&model.arenas, io, CACHE_ARENA_BYTES_MAX);

        for (int step = 0; step < STEPS; step++) {
            model_step(&model);
        }

        if (model.cold) {
            model_prefault(&model);
        }
        while (model.taken_count > 0) {
            model_free(&model);
        }
        uint64_t count = 0;
        LIST_FOREACH (node, &model.arenas.free_lists[ARENA_LISTS - 2]) {
            const struct arena_block *block = container_of(node, struct arena_block, link);
            CHECK_INT(block->bytes, CACHE_ARENA_BYTES_MAX); /* ARN-2 */
            count++;
        }
        CHECK_INT(count * CACHE_ARENA_BYTES_MAX, model.arenas.bytes);
        arena_deinit(&model.arenas);
        CHECK_INT(io_testing_allocations_live(io), 0);
        io_destroy(io);
    }
}

/* The most recently freed block is likely to be in the CPU cache. */
TEST(arena_alloc, prefers_the_most_recently_freed_block)
{
    struct io *io = case_io();
    struct arenas arenas;
    struct arena_block *blocks[ARENA_UNITS_MAX];
    arena_init(&arenas, io, CACHE_ARENA_BYTES_MAX);
    CHECK(arena_grow(&arenas, CACHE_ARENA_BYTES_MAX));
    for (size_t index = 0; index < ARENA_UNITS_MAX; index++) {
        blocks[index] = arena_alloc(&arenas, UNIT, UNIT);
    }

    /* No two are buddies. */
    arena_free(&arenas, blocks[2], UNIT);
    arena_free(&arenas, blocks[7], UNIT);
    arena_free(&arenas, blocks[4], UNIT);

    CHECK(arena_alloc(&arenas, UNIT, UNIT) == blocks[4]);
    CHECK(arena_alloc(&arenas, UNIT, UNIT) == blocks[7]);
    CHECK(arena_alloc(&arenas, UNIT, UNIT) == blocks[2]);
    CHECK(arena_alloc(&arenas, UNIT, UNIT) == nullptr);
    for (size_t index = 0; index < ARENA_UNITS_MAX; index++) {
        arena_free(&arenas, blocks[index], UNIT);
    }
    arena_deinit(&arenas);
    io_destroy(io);
}

/* Allocations that fit no arena are kept too, and reused best fit first. */
TEST(arena_alloc, reuses_unsplittable_allocations)
{
    struct io *io = case_io();
    struct arenas arenas;
    arena_init(&arenas, io, 0);
    CHECK(arena_alloc(&arenas, 1, SIZE_MAX) == nullptr);
    CHECK(arena_grow(&arenas, 3 * UNIT + 100));
    CHECK(arena_grow(&arenas, 9 * UNIT));
    CHECK(arena_grow(&arenas, 5 * UNIT));
    uint64_t allocations = io_testing_allocations(io);

    CHECK(arena_alloc(&arenas, 6 * UNIT, 8 * UNIT) == nullptr);
    struct arena_block *five = arena_alloc(&arenas, 4 * UNIT, 10 * UNIT);
    struct arena_block *nine = arena_alloc(&arenas, 4 * UNIT, 10 * UNIT);

    CHECK_INT(five->bytes, 5 * UNIT);
    CHECK_INT(nine->bytes, 9 * UNIT);
    CHECK_INT(arena_free_bytes(&arenas), 3 * UNIT + 100);
    CHECK(arena_prefault_start(&arenas) == nullptr);
    arena_free(&arenas, five, UNIT);
    arena_free(&arenas, nine, UNIT);
    arena_trim(&arenas, 14 * UNIT);
    /* ARN-3: the longest-free arena was released. */
    CHECK_INT(arena_free_bytes(&arenas), 14 * UNIT);
    CHECK_INT(io_testing_allocations(io), allocations);
    arena_deinit(&arenas);
    CHECK_INT(io_testing_allocations_live(io), 0);
    io_destroy(io);
}

TEST(arena_grow, changes_nothing_when_out_of_memory)
{
    struct io *io = case_io();
    struct arenas arenas;
    arena_init(&arenas, io, CACHE_ARENA_BYTES_MAX);

    for (uint64_t nth = 1; nth <= 2; nth++) {
        io_testing_fail_allocation(io, nth);
        CHECK(!arena_grow(&arenas, CACHE_ARENA_BYTES_MAX));
        CHECK_INT(arenas.bytes, 0);
        CHECK(arena_alloc(&arenas, 1, UNIT) == nullptr);
        CHECK_INT(io_testing_allocations_live(io), 0);
    }

    arena_deinit(&arenas);
    io_destroy(io);
}

TEST(arena_prefault, passes_larger_blocks_that_are_paged_in)
{
    struct io *io = case_io();
    struct arenas arenas;
    arena_init(&arenas, io, 4 * UNIT);
    CHECK(arena_grow(&arenas, 4 * UNIT));
    struct arena_block *used = arena_alloc(&arenas, UNIT, UNIT);
    arena_free(&arenas, arena_alloc(&arenas, 2 * UNIT, 2 * UNIT), 2 * UNIT);

    struct arena_block *cold = arena_prefault_start(&arenas);

    CHECK_INT(cold->bytes, UNIT);
    arena_prefault_finish(&arenas, cold);
    CHECK_INT(arenas.bytes_cold, 0);
    arena_free(&arenas, used, 0);
    arena_deinit(&arenas);
    io_destroy(io);
}
