/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A hash table from log ids to values of one size, with linear probing. It grows as needed, and
 * frees its memory when it becomes empty. Single-threaded.
 */
#pragma once

#include "base/log_id.h"
#include "io/io.h"

/* A hash table whose keys are log ids. To initialize it, set `io` and `value_bytes`, and zero the
 * rest. Only `count` is public. */
struct log_map {
    struct io *io;
    uint32_t value_bytes;
    uint32_t count;
    uint32_t slot_count; /* A power of two, or 0. */
    uint8_t *slots;
};

/** Return the value of @log, or NULL. It is valid until an entry is added or removed. */
void *log_map_find(const struct log_map *map, const struct log_id *log);

/** Add @log, which must not be in @map, and return its zeroed value. Return NULL if out of
 * memory. */
void *log_map_add(struct log_map *map, const struct log_id *log);

/** Remove @log, which must be in @map. */
void log_map_remove(struct log_map *map, const struct log_id *log);

/** Remove all entries. */
void log_map_clear(struct log_map *map);
