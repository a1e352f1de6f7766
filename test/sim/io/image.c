/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/io/image.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/list.h"
#include "io/testing.h"
#include "sim/io/disk_internal.h"
#include "sim/io/io_internal.h"

/* An image copies whole blocks, including the parts that their owners have poisoned. */
#if __has_include(<sanitizer/asan_interface.h>)
#include <sanitizer/asan_interface.h>
#else
#define ASAN_UNPOISON_MEMORY_REGION(memory, bytes) ((void)0)
#endif

struct block {
    struct bytes_mut memory;
    uint8_t *saved; /* The contents in the image, or NULL. */
    bool is_freed;  /* Only the image keeps the block. */
    struct list_node link;
};

struct sim_memory {
    struct io_block_watch watch;
    struct list blocks;
    void *index;           /* A tree of the blocks, by address. */
    struct sim_disk *disk; /* That of the image, or NULL if there is none. */
    struct sim *sim;       /* The process of the image. */
};

static int compare_blocks(const void *left, const void *right)
{
    uintptr_t one = (uintptr_t)((const struct block *)left)->memory.data;
    uintptr_t other = (uintptr_t)((const struct block *)right)->memory.data;

    return (one > other) - (one < other);
}

static void block_release(struct sim_memory *memory, struct block *block)
{
    (void)tdelete(block, &memory->index, compare_blocks);
    list_remove(&block->link);
    free(block->memory.data);
    free(block);
}

static void on_alloc(struct io_block_watch *watch, struct bytes_mut data)
{
    struct sim_memory *memory = container_of(watch, struct sim_memory, watch);
    struct block *block = sim_must(calloc(1, sizeof *block));

    block->memory = data;
    list_push_back(&memory->blocks, &block->link);
    (void)sim_must(tsearch(block, &memory->index, compare_blocks));
}

static void on_free(struct io_block_watch *watch, void *data)
{
    struct sim_memory *memory = container_of(watch, struct sim_memory, watch);
    const struct block key = {.memory.data = data};
    struct block *block = *(struct block **)sim_must(tfind(&key, &memory->index, compare_blocks));
    ASSERT(!block->is_freed);

    block->is_freed = true;
    if (!block->saved) {
        block_release(memory, block);
    }
}

static void drop_image(struct sim_memory *memory)
{
    LIST_FOREACH (link, &memory->blocks) {
        struct block *block = container_of(link, struct block, link);
        free(block->saved);
        block->saved = nullptr;
        if (block->is_freed) {
            block_release(memory, block);
        }
    }
    sim_disk_destroy(memory->disk);
    memory->disk = nullptr;
}

struct sim_memory *sim_memory_create(void)
{
    struct sim_memory *memory = sim_must(calloc(1, sizeof *memory));

    memory->watch = (struct io_block_watch){on_alloc, on_free};
    list_init(&memory->blocks);
    return memory;
}

void sim_memory_destroy(struct sim_memory *memory)
{
    if (memory) {
        drop_image(memory);
        ASSERT(list_is_empty(&memory->blocks));
        free(memory);
    }
}

void sim_memory_attach(struct sim_memory *memory, struct sim *sim)
{
    io_testing_watch_blocks(sim_io(sim), &memory->watch);
    io_block_add(sim_io(sim), (struct bytes_mut){(uint8_t *)sim, sizeof *sim});
}

/* Copy @disk with the files that are open or locked. */
static struct sim_disk *copy_in_use(const struct sim_disk *disk)
{
    struct sim_disk *copy = sim_disk_copy(disk);

    memcpy(copy->live, disk->live, disk->node_count * sizeof *disk->live);
    return copy;
}

void sim_memory_save(struct sim_memory *memory, struct sim *sim)
{
    ASSERT(sim_is_idle(sim));
    ASSERT(!sim->mappings);

    drop_image(memory);
    memory->sim = sim;
    memory->disk = copy_in_use(sim->disk);
    LIST_FOREACH (link, &memory->blocks) {
        struct block *block = container_of(link, struct block, link);
        ASAN_UNPOISON_MEMORY_REGION(block->memory.data, block->memory.count);
        block->saved = sim_must(malloc(block->memory.count));
        memcpy(block->saved, block->memory.data, block->memory.count);
    }
}

struct sim_disk *sim_memory_restore(struct sim_memory *memory)
{
    struct sim_disk *disk = memory->disk;
    struct sim *sim = memory->sim;
    ASSERT(disk);

    LIST_FOREACH (link, &memory->blocks) {
        struct block *block = container_of(link, struct block, link);
        ASSERT(block->saved && block->is_freed);
        ASAN_UNPOISON_MEMORY_REGION(block->memory.data, block->memory.count);
        memcpy(block->memory.data, block->saved, block->memory.count);
        block->is_freed = false;
    }
    sim->disk = disk;
    sim->options.disk = disk;
    sim->events = nullptr; /* The queue was empty. */
    sim->event_capacity = 0;
    memory->disk = nullptr;
    drop_image(memory);
    return disk;
}
