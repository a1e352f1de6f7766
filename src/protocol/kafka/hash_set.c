/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/hash_set.h"

#include "base/assert.h"

enum { SLOTS_MIN = 16 };

/* Return the slot that holds @hash, or else the free slot where it belongs. */
static uint64_t *find_slot(const struct hash_set *set, uint64_t hash)
{
    ASSERT(hash != 0);
    ASSERT(set->count < set->slot_count);

    size_t index = hash % set->slot_count;
    while (set->slots[index] != 0 && set->slots[index] != hash) {
        index = (index + 1) % set->slot_count;
    }
    return &set->slots[index];
}

static bool double_slots(struct hash_set *set, struct io *io, size_t bytes_max)
{
    struct hash_set larger = {.slot_count = MAX(2 * set->slot_count, SLOTS_MIN),
                              .count = set->count};
    if (hash_set_bytes(&larger) > bytes_max) {
        return false;
    }
    larger.slots = io_alloc(io, hash_set_bytes(&larger), alignof(uint64_t));
    if (!larger.slots) {
        return false;
    }
    for (size_t index = 0; index < set->slot_count; index++) {
        if (set->slots[index] != 0) {
            *find_slot(&larger, set->slots[index]) = set->slots[index];
        }
    }
    io_free(io, set->slots);
    *set = larger;
    return true;
}

bool hash_set_contains(const struct hash_set *set, uint64_t hash)
{
    return set->count > 0 && *find_slot(set, hash) == hash;
}

bool hash_set_add(struct hash_set *set, struct io *io, uint64_t hash, size_t bytes_max)
{
    if (hash_set_contains(set, hash)) {
        return true;
    }
    if (set->count == set->slot_count / 2 && !double_slots(set, io, bytes_max)) {
        return false;
    }
    *find_slot(set, hash) = hash;
    set->count++;
    return true;
}

void hash_set_remove(struct hash_set *set, struct io *io, uint64_t hash)
{
    if (!hash_set_contains(set, hash)) {
        return;
    }
    if (set->count == 1) {
        hash_set_clear(set, io);
        return;
    }
    uint64_t *removed = find_slot(set, hash);
    *removed = 0;
    set->count--;

    /* A search would stop at the new gap, so insert the hashes that follow it again. */
    size_t index = ((size_t)(removed - set->slots) + 1) % set->slot_count;
    for (; set->slots[index] != 0; index = (index + 1) % set->slot_count) {
        uint64_t moved = set->slots[index];
        set->slots[index] = 0;
        *find_slot(set, moved) = moved;
    }
}

void hash_set_clear(struct hash_set *set, struct io *io)
{
    io_free(io, set->slots);
    *set = (struct hash_set){0};
}

size_t hash_set_bytes(const struct hash_set *set)
{
    return set->slot_count * sizeof(uint64_t);
}
