/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/log_map.h"

#include "base/assert.h"
#include "base/endian.h"

enum { SLOTS_FIRST = 4 };

/* The header of a slot in the hash table, which is followed by the value. An unused slot is all
 * zeros. */
struct log_slot {
    alignas(uint64_t) struct log_id log;
    bool is_used;
};

static size_t slot_bytes(const struct log_map *map)
{
    return sizeof(struct log_slot) + align_up(map->value_bytes, alignof(struct log_slot));
}

static struct log_slot *slot_at(const struct log_map *map, uint32_t index)
{
    return (struct log_slot *)(void *)(map->slots + (index * slot_bytes(map)));
}

/* Return the index at which the search for @log starts. The hash needs no seed, because the
 * controller chooses the ids at random. Those of one topic differ only in their last bytes. */
static uint32_t home_of(const struct log_map *map, const struct log_id *log)
{
    uint64_t key = get_be64(log->value) + get_be64(log->value + sizeof key);

    return (uint32_t)((key * UINT64_C(0x9e3779b97f4a7c15)) >> 32) & (map->slot_count - 1);
}

/* Return the index of the slot of @log, or of the unused slot that it would get. */
static inline uint32_t probe(const struct log_map *map, const struct log_id *log)
{
    uint32_t index = home_of(map, log);

    while (slot_at(map, index)->is_used && !log_id_equal(&slot_at(map, index)->log, log)) {
        index = (index + 1) & (map->slot_count - 1);
    }
    return index;
}

void *log_map_find(const struct log_map *map, const struct log_id *log)
{
    if (map->count == 0) {
        return nullptr;
    }
    struct log_slot *slot = slot_at(map, probe(map, log));
    return slot->is_used ? slot + 1 : nullptr;
}

static bool double_slots(struct log_map *map)
{
    struct log_map grown = *map;

    grown.slot_count = MAX(2 * map->slot_count, SLOTS_FIRST);
    grown.slots = io_alloc(map->io, grown.slot_count * slot_bytes(map), alignof(struct log_slot));
    if (!grown.slots) {
        return false;
    }
    for (uint32_t index = 0; index < map->slot_count; index++) {
        const struct log_slot *slot = slot_at(map, index);
        if (slot->is_used) {
            memcpy(slot_at(&grown, probe(&grown, &slot->log)), slot, slot_bytes(map));
        }
    }
    io_free(map->io, map->slots);
    *map = grown;
    return true;
}

void *log_map_add(struct log_map *map, const struct log_id *log)
{
    if (map->count >= map->slot_count / 4 * 3 && !double_slots(map)) {
        return nullptr;
    }
    struct log_slot *slot = slot_at(map, probe(map, log));
    ASSERT(!slot->is_used);
    *slot = (struct log_slot){.log = *log, .is_used = true};
    map->count++;
    return slot + 1;
}

void log_map_remove(struct log_map *map, const struct log_id *log)
{
    ASSERT(log_map_find(map, log));

    uint32_t mask = map->slot_count - 1;
    uint32_t hole = probe(map, log);
    /* A search ends at the first unused slot, so the hole would hide the entries behind it. Move
     * each such entry back into the hole. */
    for (uint32_t at = (hole + 1) & mask; slot_at(map, at)->is_used; at = (at + 1) & mask) {
        uint32_t distance = (at - home_of(map, &slot_at(map, at)->log)) & mask;
        if (distance >= ((at - hole) & mask)) {
            memcpy(slot_at(map, hole), slot_at(map, at), slot_bytes(map));
            hole = at;
        }
    }
    memset(slot_at(map, hole), 0, slot_bytes(map));
    if (--map->count == 0) {
        log_map_clear(map);
    }
}

void log_map_clear(struct log_map *map)
{
    io_free(map->io, map->slots);
    *map = (struct log_map){.io = map->io, .value_bytes = map->value_bytes};
}
