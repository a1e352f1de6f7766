/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/queue.h"

#include "base/assert.h"

enum { BLOCK_ROWS = 250 };

struct kv_queue_block {
    struct kv_queue_block *next;
    struct kv_queue_block *prev; /* NULL once the previous block has been freed. */
    uint32_t first;
    uint32_t end;
    struct kv_queue_item rows[BLOCK_ROWS];
};

bool kv_queue_reserve(struct kv_queue *queue, uint32_t count)
{
    while (queue->space < count) {
        struct kv_queue_block *block = kv_pool_alloc(queue->pool, sizeof *block, true);
        if (!block) {
            return false;
        }
        memset(block, 0, offsetof(struct kv_queue_block, rows));
        if (queue->end) {
            queue->end->next = block;
            block->prev = queue->end;
        } else {
            queue->first = queue->last = block;
        }
        queue->end = block;
        queue->space += BLOCK_ROWS;
    }
    return true;
}

void kv_queue_trim(struct kv_queue *queue)
{
    while (queue->space >= (uint64_t)2 * BLOCK_ROWS) {
        struct kv_queue_block *spare = queue->end;
        queue->end = spare->prev;
        queue->end->next = nullptr;
        queue->space -= BLOCK_ROWS;
        kv_pool_free(queue->pool, spare);
    }
}

void kv_queue_push(struct kv_queue *queue, void *pointer, int64_t number)
{
    ASSERT(queue->space > 0); /* The caller must have reserved capacity. */
    if (queue->last->end == BLOCK_ROWS) {
        ASSERT(queue->last->next);
        queue->last = queue->last->next;
    }
    struct kv_queue_block *block = queue->last;
    ASSERT(block->end == block->first || block->rows[block->end - 1].number <= number);
    block->rows[block->end++] = (struct kv_queue_item){pointer, number};
    queue->count++;
    queue->space--;
}

const struct kv_queue_item *kv_queue_first(const struct kv_queue *queue)
{
    if (queue->count == 0) {
        return nullptr;
    }
    ASSERT(queue->first->first < queue->first->end);
    return &queue->first->rows[queue->first->first];
}

void kv_queue_pop(struct kv_queue *queue)
{
    ASSERT(queue->count > 0);
    struct kv_queue_block *block = queue->first;
    ASSERT(block->first < block->end);
    queue->count--;
    block->first++;
    if (block->first < block->end) {
        return;
    }
    if (block != queue->last) {
        queue->first = block->next;
        queue->first->prev = nullptr;
        kv_pool_free(queue->pool, block);
        return;
    }
    queue->space += block->end;
    block->first = 0;
    block->end = 0;
}

const struct kv_queue_item *kv_queue_last(const struct kv_queue *queue)
{
    return queue->count > 0 ? &queue->last->rows[queue->last->end - 1] : nullptr;
}

void kv_queue_pop_last(struct kv_queue *queue)
{
    ASSERT(queue->count > 0);
    struct kv_queue_block *block = queue->last;
    queue->count--;
    queue->space++;
    block->end--;
    if (block->end == 0 && block->prev) {
        queue->last = block->prev; /* The empty block becomes a spare. */
    }
}

void kv_queue_defragment(struct kv_queue *queue)
{
    for (struct kv_queue_block *block = queue->first; block; block = block->next) {
        struct kv_queue_block *copy = kv_pool_alloc_if_draining(queue->pool, block);
        if (!copy) {
            continue;
        }
        *copy = *block;
        *(copy->prev ? &copy->prev->next : &queue->first) = copy;
        *(copy->next ? &copy->next->prev : &queue->end) = copy;
        if (queue->last == block) {
            queue->last = copy;
        }
        kv_pool_free(queue->pool, block);
        block = copy;
    }
}
