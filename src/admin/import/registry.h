/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Merges the schema registry of another Pyralog cluster into this cluster's, with the same ids.
 *
 * Both registries are held in memory, as maps with the keys of schema/codec/keys.h. A merge checks
 * them before it writes anything. Its writes are conditional on NEXT_ID_KEY, like those of the
 * registry itself, and a merge that was interrupted can be repeated. Owners are not copied.
 *
 * Invariants:
 *   IMP-2  A merge never gives a schema an id that another schema has. Unless the user allows it,
 *          it also never uses an id that another schema once had, or that is reserved for one.
 *
 * Records that are imported without their schemas reserve their ids. Such an id counts as used, and
 * its entry "reserved/ID" lets a later merge assign it to the right schema, but to no other.
 *
 * The ids of attached records (admin/attach) are unknown, so all ids below a bound count as used.
 * An entry "attached/CLUSTER" lets a merge from that cluster, which wrote the records, assign them.
 *
 * Threads: one. The functions block. Running out of memory ends the process.
 */
#pragma once

#include "client/api.h"
#include "kv/skiplist.h"
#include "schema/codec/keys.h"

struct registry_merge {
    const struct kv_map *source;
    /* The id of the cluster whose backup `source` or `reserved` is from, in hexadecimal; or
     * NULL. */
    const char *origin;
    /* `source` is a complete registry, not a selection. The ids of its deleted schemas are then
     * marked as used in this cluster too. */
    bool is_whole;
    /* Allow copying a schema to an id that belonged to a permanently deleted schema in this
     * cluster. */
    bool may_reuse_ids;
    int32_t next_id_min; /* The lowest schema id that this cluster may assign after the merge. */
    /* Schema ids that the registry must not assign to new schemas, or NULL. registry_map_reserve()
     * builds this map. All of the ids are below `next_id_min`. */
    const struct kv_map *reserved;
    /* The id of the source cluster if its changes will keep being copied, or NULL. If it is set,
     * the registry stays in the mode IMPORT, and later merges also copy the source's changes and
     * deletions. */
    const char *followed;

    /* Output: the merge adds the number of entries that it writes to this field, and their size to
     * the next. */
    uint64_t written_count;
    uint64_t written_bytes;
};

/* Iterates over @map in the order of its keys. @entry is a struct kv_view. */
#define REGISTRY_MAP_FOREACH(entry, map)                    \
    for (struct kv_view entry = {.key = bytes_of_text("")}; \
         kv_map_after(map, (entry).key, &(entry));)

/** Initialize @map as an empty registry. The caller must call kv_map_clear. */
void registry_map_init(struct kv_map *map, struct io *io);

/** Apply a record of the registry's table to @map. A null @value deletes the key. */
void registry_map_apply(struct kv_map *map, struct bytes key, struct bytes value);

/** Return the value of @key in @map. Its data is NULL if the key is missing. */
struct bytes registry_map_get(const struct kv_map *map, struct registry_key key);

/** Return the id that the schema registry in @map would assign to its next new schema. */
int32_t registry_map_next_id(const struct kv_map *map);

/** Return the lowest id that the registry in @map has ever used, or INT32_MAX if there is none. */
int32_t registry_map_first_used_id(const struct kv_map *map);

/** Record in @map that the records which were attached from @cluster, an id in hexadecimal, may
 * have any schema id below @id_end. A merge of all of @map marks those ids as used. */
void registry_map_note_attached(struct kv_map *map, struct bytes cluster, int32_t id_end);

/** Return whether the registries @left and @right both have the schema @id, and decode its records
 * alike. */
bool registry_schemas_match(struct io *io,
                            const struct kv_map *left,
                            const struct kv_map *right,
                            int32_t id);

/** Add an entry to @map that reserves the schema @id for @schema, a stored schema from a registry.
 * The data of @schema is NULL if the schema is unknown. */
void registry_map_reserve(struct kv_map *map, struct io *io, int32_t id, struct bytes schema);

/** Replace the contents of @map with the schema registry of the cluster that @api is connected to.
 * @map is left empty if that cluster has no registry. */
enum pyr_err import_read_registry(struct pyr_client *api,
                                  struct kv_map *map,
                                  struct pyr_error *reterr);

/** Merge the schema registry merge->source into that of the cluster that @api is connected to.
 * Returns PYR_ERR_FOREIGN if an id or a subject version stands for different schemas in the two
 * registries. */
enum pyr_err import_merge_registry(struct pyr_client *api,
                                   struct registry_merge *merge,
                                   struct pyr_error *reterr);
