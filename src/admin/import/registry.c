/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/import/registry.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "schema/client/table.h"
#include "schema/codec/codec.h"
#include "schema/codec/logical.h"

/* The size up to which registry entries are combined into one write. The registry's table accepts 1
 * MiB per write. An entry that exceeds this size is written alone. */
enum { MERGE_WRITE_BYTES = 128 << 10 };

#define GLOBAL_MODE_KEY "mode/"

/* The value stored for a reserved schema id that no schema may claim. It is used if the id's schema
 * is unknown, or if imported records use the id for different schemas. */
#define RESERVED_FOR_NONE "{}"

/* One attempt at a merge. */
struct merge_attempt {
    struct pyr_client *api;
    struct registry_merge *merge;
    struct kv_map target;
    /* The value of the registry's global mode setting while the source's changes are being copied
     * continuously. */
    char import_mode[128];
    bool is_following; /* The target registry's global mode already equals `import_mode`. */

    struct pyr_kv *kv;
    struct outbuf writes; /* An array of struct pyr_kv_change, which point into the maps. */
    size_t write_bytes;
    int64_t guard_version; /* The version of the key NEXT_ID_KEY, or -1 if it is missing. */
    int32_t next_id;
    struct outbuf unused_ids;
};

/* -- Maps -- */

void registry_map_init(struct kv_map *map, struct io *io)
{
    kv_map_init(map, io, 1, UINT64_MAX);
}

static void map_store(struct kv_map *map, struct bytes key, struct bytes value, int64_t version)
{
    if (key.count > 0 && key.count < REGISTRY_KEY_BYTES_MAX) {
        enum pyr_err err = kv_map_put(map, key, value, version, nullptr);
        ASSERT(err == PYR_OK);
    }
}

void registry_map_apply(struct kv_map *map, struct bytes key, struct bytes value)
{
    if (value.data && value.count <= MIB) {
        map_store(map, key, value, 0);
    } else if (key.count > 0) {
        (void)kv_map_delete(map, key);
    }
}

static struct bytes map_value(const struct kv_map *map, struct bytes key)
{
    struct kv_view view;

    return kv_map_get(map, key, &view) ? view.value : (struct bytes){0};
}

struct bytes registry_map_get(const struct kv_map *map, struct registry_key key)
{
    return map_value(map, bytes_of_text(key.text));
}

int32_t registry_map_next_id(const struct kv_map *map)
{
    return MAX(key_number(map_value(map, bytes_of_text(NEXT_ID_KEY))), 1);
}

static struct bytes unused_ids_of(const struct kv_map *map)
{
    return map_value(map, bytes_of_text(UNUSED_IDS_KEY));
}

/* Return whether the registry in @map has ever assigned @id to a schema, even to one that is now
 * deleted. */
static bool has_used_id(const struct kv_map *map, int32_t id)
{
    return id > 0 && id < registry_map_next_id(map) && !id_ranges_have(unused_ids_of(map), id);
}

int32_t registry_map_first_used_id(const struct kv_map *map)
{
    struct bytes unused = unused_ids_of(map);
    int32_t id = 1;

    for (struct id_range gap; id_ranges_next(&unused, &gap) && gap.first <= id;) {
        id = gap.end;
    }
    return id < registry_map_next_id(map) ? id : INT32_MAX;
}

void registry_map_note_attached(struct kv_map *map, struct bytes cluster, int32_t id_end)
{
    char number[16];

    (void)snprintf(number, sizeof number, "%010" PRId32, id_end);
    registry_map_apply(map, bytes_of_text(key_of_subject("attached", cluster).text),
                       bytes_of_text(number));
    registry_map_apply(map, bytes_of_text(NEXT_ID_KEY), bytes_of_text(number));
}

/* Return whether attached records may have the schema @id, according to the registry in @map. */
static bool may_be_attached(const struct kv_map *map, int32_t id)
{
    for (struct kv_view entry = {.key = bytes_of_text("attached/")};
         kv_map_after(map, entry.key, &entry) && key_is_of(entry.key, "attached");) {
        if (id < key_number(entry.value)) {
            return true;
        }
    }
    return false;
}

void registry_map_reserve(struct kv_map *map, struct io *io, int32_t id, struct bytes schema)
{
    struct region region = {.io = io, .bytes_max = SIZE_MAX};
    struct json_node *tree = nullptr;
    struct pyr_error error;
    uint8_t hash[SCHEMA_GUID_BYTES];
    char value[64] = RESERVED_FOR_NONE;

    if (schema.data && json_tree_parse(schema, &region, &tree, &error) == PYR_OK &&
        logical_parse_uuid(json_text(json_get(tree, "hash")), hash)) {
        (void)snprintf(value, sizeof value, "{\"hash\":\"%.*s\"}",
                       TEXT_ARGS(json_text(json_get(tree, "hash"))));
    }
    region_clear(&region);
    registry_map_apply(map, bytes_of_text(key_of_id("reserved", id).text), bytes_of_text(value));
}

/* Read all entries of the registry's table into @map. NEXT_ID_KEY is read first, so that a later
 * write which is conditional on its version fails if the registry changed during the scan. */
static enum pyr_err scan_registry(struct pyr_kv_reader *reader,
                                  struct kv_map *map,
                                  struct pyr_error *reterr)
{
    const struct bytes guard = bytes_of_text(NEXT_ID_KEY);
    const struct pyr_kv_range all = {0};
    struct pyr_kv_entry entry = {0};

    TRY(pyr_kv_get_many(reader, &(struct pyr_kv_key){guard.data, guard.count}, 1, &entry, reterr));
    if (entry.value) {
        map_store(map, guard, (struct bytes){entry.value, entry.value_bytes}, entry.version);
    }
    TRY(pyr_kv_scan(reader, &all, reterr));
    while (pyr_kv_next(reader, &entry)) {
        const struct bytes key = {entry.key, entry.key_bytes};
        if (!bytes_equal(key, guard)) {
            registry_map_apply(map, key, (struct bytes){entry.value, entry.value_bytes});
        }
    }
    return pyr_kv_scan_error(reader, reterr);
}

enum pyr_err import_read_registry(struct pyr_client *api,
                                  struct kv_map *map,
                                  struct pyr_error *reterr)
{
    struct pyr_kv *kv = nullptr;
    struct pyr_kv_reader *reader = nullptr;

    kv_map_clear(map);
    enum pyr_err err = pyr_kv_connect(api, REGISTRY_TOPIC, nullptr, &kv, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return PYR_OK;
    }
    if (err == PYR_OK) {
        err = pyr_kv_reader_open(kv, &reader, reterr);
    }
    if (err == PYR_OK) {
        err = scan_registry(reader, map, reterr);
    }
    pyr_kv_reader_close(reader);
    IGNORE_ERROR(pyr_kv_close(kv, nullptr), "a served table buffers no writes");
    TRY_WRAP(err, reterr, "cannot read this cluster's schema registry");
    return PYR_OK;
}

/* -- Conflicts -- */

/* Return whether the entries @left and @right have the same hash. Each is a stored schema, or a
 * placeholder that reserves an id for a schema. */
static bool have_same_hash(struct io *io, struct bytes left, struct bytes right)
{
    struct region region = {.io = io, .bytes_max = SIZE_MAX};
    struct json_node *left_schema = nullptr;
    struct json_node *right_schema = nullptr;
    struct pyr_error error;

    if (bytes_equal(left, right)) {
        return true;
    }
    bool is_same = json_tree_parse(left, &region, &left_schema, &error) == PYR_OK &&
                   json_tree_parse(right, &region, &right_schema, &error) == PYR_OK &&
                   json_get(left_schema, "hash") &&
                   bytes_equal(json_text(json_get(left_schema, "hash")),
                               json_text(json_get(right_schema, "hash")));
    region_clear(&region);
    return is_same;
}

bool registry_schemas_match(struct io *io,
                            const struct kv_map *left,
                            const struct kv_map *right,
                            int32_t id)
{
    const struct bytes left_schema = registry_map_get(left, key_of_id("schema", id));
    const struct bytes right_schema = registry_map_get(right, key_of_id("schema", id));
    const struct registry_key layout = key_of_id("layout", id);
    struct region region = {.io = io, .bytes_max = SIZE_MAX};

    if (!left_schema.data || !right_schema.data) {
        return false;
    }
    if (bytes_equal(left_schema, right_schema)) {
        return true;
    }
    bool is_match = have_same_hash(io, left_schema, right_schema) &&
                    codec_positions_match(registry_map_get(left, layout),
                                          registry_map_get(right, layout), &region);
    region_clear(&region);
    return is_match;
}

/* Return PYR_ERR_FOREIGN, with a message that names the target cluster's schema @id and ends with
 * @problem. */
static enum pyr_err refuse_schema(const struct merge_attempt *attempt,
                                  int32_t id,
                                  const char *problem,
                                  struct pyr_error *reterr)
{
    struct subject_version use = {.subject = bytes_of_text("")};
    struct kv_view view;

    if (kv_map_seek(&attempt->target, bytes_of_text(key_of_use(id, nullptr).text), &view)) {
        (void)key_parse_use(view.key, view.value, &use);
    }
    return err_set(reterr, PYR_ERR_FOREIGN,
                   "this cluster's schema %" PRId32 " (version %" PRId32 " of '%.*s') %s", id,
                   use.number, TEXT_ARGS(use.subject), problem);
}

/* Return whether attached records may have the schema @id, and the merge is from their cluster. */
static bool is_attached_from_origin(const struct merge_attempt *attempt, int32_t id)
{
    const char *origin = attempt->merge->origin;

    return origin && id < key_number(registry_map_get(
                              &attempt->target, key_of_subject("attached", bytes_of_text(origin))));
}

/* Check that the source's @schema may be stored under @id, which is currently unused in the target
 * registry. The id must not be reserved for another schema, or have belonged to a deleted one
 * (IMP-2). */
static enum pyr_err check_vacant_id(const struct merge_attempt *attempt,
                                    int32_t id,
                                    struct bytes schema,
                                    struct pyr_error *reterr)
{
    const struct bytes reservation = registry_map_get(&attempt->target, key_of_id("reserved", id));

    if (attempt->merge->may_reuse_ids) {
        return PYR_OK;
    }
    if (reservation.data && !have_same_hash(attempt->api->io, reservation, schema)) {
        return err_set(
            reterr, PYR_ERR_FOREIGN,
            "this cluster has reserved the source's schema id %" PRId32
            " for records that were restored without their schemas (if they are deleted, "
            "or have this schema, add --reuse-schema-ids)",
            id);
    }
    if (reservation.data || is_attached_from_origin(attempt, id)) {
        return PYR_OK;
    }
    if (may_be_attached(&attempt->target, id)) {
        return err_set(
            reterr, PYR_ERR_FOREIGN,
            "this cluster has attached records that may have the source's schema id %" PRId32
            " (if none has, or the source has their schemas, add --reuse-schema-ids)",
            id);
    }
    if (has_used_id(&attempt->target, id)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "this cluster has permanently deleted a schema with the source's id %" PRId32
                       " (if no record here has that id, add --reuse-schema-ids)",
                       id);
    }
    return PYR_OK;
}

/* Check that one @entry of the source registry does not conflict with the target registry
 * (IMP-2). */
static enum pyr_err check_source_entry(const struct merge_attempt *attempt,
                                       const struct kv_view *entry,
                                       struct pyr_error *reterr)
{
    const struct bytes own = map_value(&attempt->target, entry->key);
    int32_t id = key_schema_id(entry->key, entry->value);
    bool is_schema = key_is_of(entry->key, "schema");
    struct subject_version version;

    if (is_schema && own.data &&
        !registry_schemas_match(attempt->api->io, &attempt->target, attempt->merge->source, id)) {
        return refuse_schema(attempt, id, "differs from the source's schema with that id", reterr);
    }
    if (is_schema && !own.data) {
        TRY(check_vacant_id(attempt, id, entry->value, reterr));
    }
    bool is_taken = key_is_of(entry->key, "version") &&
                    subject_version_get(entry->key, own, &version) && version.id.number != id;
    if (is_taken && !attempt->is_following) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "version %" PRId32 " of '%.*s' is schema %" PRId32
                       " in this cluster, but schema %" PRId32 " in the source",
                       version.number, TEXT_ARGS(version.subject), version.id.number, id);
    }
    return PYR_OK;
}

/* Return whether the source cluster seems to have deleted the target registry's @entry. That is the
 * case if the source lacks the entry, but has assigned its schema id in the past. This is for
 * migrations that copy continuously. */
static bool is_gone_in_source(const struct merge_attempt *attempt, const struct kv_view *entry)
{
    const struct kv_map *source = attempt->merge->source;

    return attempt->merge->followed && !map_value(source, entry->key).data &&
           has_used_id(source, key_schema_id(entry->key, entry->value));
}

static enum pyr_err check_conflicts(const struct merge_attempt *attempt, struct pyr_error *reterr)
{
    REGISTRY_MAP_FOREACH (entry, attempt->merge->source) {
        TRY(check_source_entry(attempt, &entry, reterr));
    }
    if (attempt->is_following) {
        return PYR_OK;
    }
    /* On the first merge, the target's versions are its own. Refuse any that looks like a version
     * which the source has deleted, because the merge would remove it. */
    REGISTRY_MAP_FOREACH (entry, &attempt->target) {
        if (key_is_of(entry.key, "version") && is_gone_in_source(attempt, &entry)) {
            return refuse_schema(attempt, key_schema_id(entry.key, entry.value),
                                 "has an id that the source has used for another version", reterr);
        }
    }
    return PYR_OK;
}

/* -- Writing -- */

static void append_write(struct merge_attempt *attempt, struct pyr_kv_change write)
{
    outbuf_put(&attempt->writes, (struct bytes){(const uint8_t *)&write, sizeof write});
    ASSERT(!attempt->writes.has_failed);
}

static struct pyr_kv_change write_of(struct bytes key, struct bytes value)
{
    return (struct pyr_kv_change){.key = key.data,
                                  .key_bytes = key.count,
                                  .value = value.data,
                                  .value_bytes = value.count,
                                  .kind = value.data ? PYR_KV_PUT : PYR_KV_DELETE};
}

/* Send the collected writes to the schema registry's table, together with its updated next id and
 * its list of unused ids. Returns PYR_ERR_CONDITION if the registry has changed since it was
 * read. */
static enum pyr_err flush_writes(struct merge_attempt *attempt, struct pyr_error *reterr)
{
    struct pyr_receipt receipt;
    char number[16];

    if (!attempt->kv) {
        if (attempt->guard_version < 0) {
            TRY(registry_table_create(attempt->api->client, reterr));
        }
        TRY(pyr_kv_connect(attempt->api, REGISTRY_TOPIC, nullptr, &attempt->kv, reterr));
    }
    (void)snprintf(number, sizeof number, "%010" PRId32, attempt->next_id);
    struct pyr_kv_change guard = write_of(bytes_of_text(NEXT_ID_KEY), bytes_of_text(number));
    guard.condition = attempt->guard_version < 0 ? PYR_KV_IF_ABSENT : PYR_KV_IF_VERSION;
    guard.version = MAX(attempt->guard_version, 0);
    size_t count = attempt->writes.count / sizeof guard;
    ASSERT(!attempt->unused_ids.has_failed);

    append_write(attempt,
                 write_of(bytes_of_text(UNUSED_IDS_KEY), outbuf_bytes(&attempt->unused_ids)));
    append_write(attempt, guard);
    TRY(pyr_kv_write(attempt->kv, (const void *)attempt->writes.data, count + 2, &receipt, reterr));
    attempt->guard_version = receipt.offset_end - 1;
    attempt->merge->written_count += count;
    attempt->merge->written_bytes += attempt->write_bytes;
    attempt->writes.count = 0;
    attempt->write_bytes = 0;
    return PYR_OK;
}

static enum pyr_err queue_write(struct merge_attempt *attempt,
                                struct bytes key,
                                struct bytes value,
                                struct pyr_error *reterr)
{
    size_t bytes = key.count + value.count;

    if (attempt->write_bytes > 0 && attempt->write_bytes + bytes > MERGE_WRITE_BYTES) {
        TRY(flush_writes(attempt, reterr));
    }
    append_write(attempt, write_of(key, value));
    attempt->write_bytes += bytes;
    return PYR_OK;
}

static bool must_copy_entry(const struct merge_attempt *attempt, const struct kv_view *entry)
{
    const struct bytes own = map_value(&attempt->target, entry->key);
    bool is_copied = key_schema_id(entry->key, entry->value) != 0 ||
                     key_is_of(entry->key, "config") || key_is_of(entry->key, "attached");

    if (attempt->merge->followed) {
        return is_copied && (!own.data || !bytes_equal(own, entry->value));
    }
    return (is_copied || key_is_of(entry->key, "mode")) && !own.data;
}

/* Return whether the target registry's @entry is a placeholder that reserves a schema id, and the
 * source now supplies the schema with that id. The placeholder can then be deleted. */
static bool is_ended_reservation(const struct merge_attempt *attempt, const struct kv_view *entry)
{
    return key_is_of(entry->key, "reserved") &&
           registry_map_get(attempt->merge->source, key_of_id("schema", key_number(entry->key)))
               .data;
}

/* Queue the writes that copy the source registry's entries to the target, and the deletions of
 * entries that they make obsolete. Entries are written in key order, which puts each schema before
 * the subject versions that refer to it. */
static enum pyr_err queue_entries(struct merge_attempt *attempt, struct pyr_error *reterr)
{
    if (attempt->merge->followed && !attempt->is_following) {
        TRY(queue_write(attempt, bytes_of_text(GLOBAL_MODE_KEY),
                        bytes_of_text(attempt->import_mode), reterr));
    }
    REGISTRY_MAP_FOREACH (entry, attempt->merge->source) {
        if (must_copy_entry(attempt, &entry)) {
            TRY(queue_write(attempt, entry.key, entry.value, reterr));
        }
    }
    REGISTRY_MAP_FOREACH (entry, &attempt->target) {
        if (is_gone_in_source(attempt, &entry) || is_ended_reservation(attempt, &entry)) {
            TRY(queue_write(attempt, entry.key, (struct bytes){0}, reterr));
        }
    }
    return PYR_OK;
}

static void mark_ids_used(struct merge_attempt *attempt, struct id_range ids)
{
    struct outbuf rest = {.io = attempt->api->io, .bytes_max = SIZE_MAX};

    id_ranges_put_without(&rest, outbuf_bytes(&attempt->unused_ids), ids);
    ASSERT(!rest.has_failed);
    outbuf_free(&attempt->unused_ids);
    attempt->unused_ids = rest;
}

static void mark_source_ids_used(struct merge_attempt *attempt)
{
    const struct kv_map *source = attempt->merge->source;
    struct bytes unused = unused_ids_of(source);
    int32_t first = 1;

    REGISTRY_MAP_FOREACH (entry, source) {
        int32_t id = key_is_of(entry.key, "schema") ? key_number(entry.key) : 0;
        if (id > 0 && id < INT32_MAX) {
            mark_ids_used(attempt, (struct id_range){id, id + 1});
        }
    }
    if (!attempt->merge->is_whole) {
        return;
    }
    for (struct id_range gap; id_ranges_next(&unused, &gap); first = gap.end) {
        mark_ids_used(attempt, (struct id_range){first, gap.first});
    }
    mark_ids_used(attempt, (struct id_range){first, registry_map_next_id(source)});
}

/* Queue the writes that reserve the schema ids in merge->reserved for schemas that may be imported
 * later. Skip an id that belongs or once belonged to a schema, because reserving it would allow a
 * different schema to get it. No schema may get an id that the attached records of another cluster
 * may have too. */
static enum pyr_err queue_reservations(struct merge_attempt *attempt, struct pyr_error *reterr)
{
    REGISTRY_MAP_FOREACH (entry, attempt->merge->reserved) {
        const struct bytes own = map_value(&attempt->target, entry.key);
        int32_t id = key_number(entry.key);
        bool is_shared =
            may_be_attached(&attempt->target, id) && !is_attached_from_origin(attempt, id);
        if (is_shared || (own.data && !bytes_equal(own, entry.value))) {
            TRY(queue_write(attempt, entry.key, bytes_of_text(RESERVED_FOR_NONE), reterr));
        } else if (!own.data && !has_used_id(&attempt->target, id)) {
            TRY(queue_write(attempt, entry.key, entry.value, reterr));
        }
    }
    REGISTRY_MAP_FOREACH (entry, attempt->merge->reserved) {
        int32_t id = key_number(entry.key);
        ASSERT(id < attempt->next_id);
        mark_ids_used(attempt, (struct id_range){id, id + 1});
    }
    return PYR_OK;
}

/* Make one attempt to merge the source's schemas into the registry, which may take several writes.
 * The first write raises the registry's next id, so that it cannot assign the source's ids
 * meanwhile. Only the last write marks those ids as used. If an interruption left an id marked as
 * used without its schema, the next attempt would refuse to store that schema. */
static enum pyr_err run_merge_attempt(struct merge_attempt *attempt, struct pyr_error *reterr)
{
    const struct registry_merge *merge = attempt->merge;
    const struct kv_map *target = &attempt->target;
    struct kv_view guard;

    TRY(import_read_registry(attempt->api, &attempt->target, reterr));
    if (merge->followed) {
        (void)snprintf(attempt->import_mode, sizeof attempt->import_mode,
                       "{\"mode\":\"IMPORT\",\"source\":\"%016" PRIx64 "\"}",
                       checksum_hash64(0, bytes_of_text(merge->followed)));
        attempt->is_following = bytes_equal(map_value(target, bytes_of_text(GLOBAL_MODE_KEY)),
                                            bytes_of_text(attempt->import_mode));
    }
    TRY(check_conflicts(attempt, reterr));

    int32_t old_next_id = registry_map_next_id(target);
    attempt->guard_version =
        kv_map_get(target, bytes_of_text(NEXT_ID_KEY), &guard) ? guard.version : -1;
    attempt->next_id = MAX(registry_map_next_id(merge->source), merge->next_id_min);
    attempt->next_id = MAX(attempt->next_id, old_next_id);
    outbuf_put(&attempt->unused_ids, unused_ids_of(target));
    id_ranges_put(&attempt->unused_ids, (struct id_range){old_next_id, attempt->next_id});
    TRY(queue_entries(attempt, reterr));
    if (merge->reserved) {
        TRY(queue_reservations(attempt, reterr));
    }
    mark_source_ids_used(attempt);

    bool has_changes = attempt->writes.count > 0 || attempt->next_id != old_next_id ||
                       !bytes_equal(outbuf_bytes(&attempt->unused_ids), unused_ids_of(target));
    if (has_changes) {
        TRY_WRAP(flush_writes(attempt, reterr), reterr,
                 "cannot write to this cluster's schema registry");
    }
    return PYR_OK;
}

enum pyr_err import_merge_registry(struct pyr_client *api,
                                   struct registry_merge *merge,
                                   struct pyr_error *reterr)
{
    const struct outbuf empty = {.io = api->io, .bytes_max = SIZE_MAX};
    uint64_t deadline_ns = client_deadline_ns(api->client, 0);
    enum pyr_err err = PYR_OK;

    do {
        struct merge_attempt attempt = {.api = api,
                                        .merge = merge,
                                        .writes = empty,
                                        .unused_ids = empty};
        registry_map_init(&attempt.target, api->io);
        err = run_merge_attempt(&attempt, reterr);
        IGNORE_ERROR(pyr_kv_close(attempt.kv, nullptr), "a served table buffers no writes");
        outbuf_free(&attempt.writes);
        outbuf_free(&attempt.unused_ids);
        kv_map_clear(&attempt.target);
    } while (err == PYR_ERR_CONDITION && io_now_mono_ns(api->io) < deadline_ns);
    return err;
}
