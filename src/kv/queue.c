/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/queue.h"

#include "base/assert.h"

enum { BLOCK_ROWS = 250 };

struct kv_queue_block {
    struct kv_queue_block *next;
    struct kv_queue_block *before; /* NULL once the previous block has been freed. */
    uint32_t first;
    uint32_t end;
    struct kv_queued rows[BLOCK_ROWS];
};

static struct kv_queue_block *make_block(struct kv_queue *queue)
{
    ASSERT(queue->pool);
    struct kv_queue_block *block = kv_pool_take(queue->pool, sizeof *block, true);
    if (block) {
        block->next = NULL;
        block->before = NULL;
        block->first = 0;
        block->end = 0;
    }
    return block;
}

bool kv_queue_reserve(struct kv_queue *queue, uint32_t count)
{
    while (queue->room < count) {
        struct kv_queue_block *block = make_block(queue);
        if (!block) {
            return false;
        }
        if (queue->end) {
            queue->end->next = block;
            block->before = queue->end;
        } else {
            queue->first = queue->last = block;
        }
        queue->end = block;
        queue->room += BLOCK_ROWS;
    }
    return true;
}

void kv_queue_push(struct kv_queue *queue, void *what, int64_t number)
{
    ASSERT(queue->room > 0); /* The caller must have reserved capacity. */
    if (queue->last->end == BLOCK_ROWS) {
        ASSERT(queue->last->next);
        queue->last = queue->last->next;
    }
    struct kv_queue_block *block = queue->last;
    ASSERT(block->end == block->first || block->rows[block->end - 1].number <= number);
    block->rows[block->end++] = (struct kv_queued){what, number};
    queue->count++;
    queue->room--;
}

const struct kv_queued *kv_queue_first(const struct kv_queue *queue)
{
    if (queue->count == 0) {
        return NULL;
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
        queue->first->before = NULL;
        kv_pool_give(queue->pool, block);
        return;
    }
    queue->room += block->end;
    block->first = 0;
    block->end = 0;
}

const struct kv_queued *kv_queue_last(const struct kv_queue *queue,
                                      struct kv_queue_place *ret_place)
{
    if (queue->count == 0) {
        return NULL;
    }
    ASSERT(queue->last->first < queue->last->end);
    *ret_place = (struct kv_queue_place){queue->last, queue->last->end - 1};
    return &queue->last->rows[ret_place->row];
}

const struct kv_queued *kv_queue_back(struct kv_queue_place *place)
{
    ASSERT(place->row >= place->block->first);
    if (place->row > place->block->first) {
        place->row--;
        return &place->block->rows[place->row];
    }
    place->block = place->block->before;
    if (!place->block) {
        return NULL;
    }
    ASSERT(place->block->first < place->block->end);
    place->row = place->block->end - 1;
    return &place->block->rows[place->row];
}
