/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a record from being copied before its schema (MIG-4).
 *
 * A producer registers a schema before it writes a record with it. So a copy of the registry has
 * the schemas of all records that the source had when that copy began: it "covers" them. If such a
 * record names an id that was not copied, its bytes only look like an id, or belong to another
 * registry. A backlog therefore needs one copy of the registry, whatever its records contain.
 *
 * A newer record with an unknown id needs another copy. For a Pyralog source, one request shows
 * that nothing has changed, so the record waits for that. Copying a registry through its REST API
 * is too slow to be repeated for every fetch. If the last such copy was recent, the partition stops
 * until the next refresh, and the other partitions go on.
 */
#include "admin/import/registry.h"
#include "admin/migrate/migration.h"
#include "io/io.h"

enum {
    /* After a record with an unknown schema id has caused the source's registry to be copied over
     * REST, the next such copy must wait. The wait is this many times as long as the copy took. */
    WALK_PAUSE_FACTOR = 4,
    OWN_SCHEMAS_AGE_MS = 30000,
};

/* -- The ids -- */

static struct bytes bytes_of_id(const struct schema_id *id)
{
    if (id->number == 0) {
        return (struct bytes){id->guid, sizeof id->guid};
    }
    return (struct bytes){(const uint8_t *)&id->number, sizeof id->number};
}

static enum schema_state state_of_schema(const struct migration *migration,
                                         const struct schema_id *id)
{
    struct kv_view view;

    if (!kv_map_get(&migration->schema_states, bytes_of_id(id), &view)) {
        return SCHEMA_UNSEEN;
    }
    return (enum schema_state)view.value.data[0];
}

void migrate_note_schema(struct migration *migration, struct schema_id id, enum schema_state state)
{
    const uint8_t value = (uint8_t)state;

    if (state_of_schema(migration, &id) < state) {
        enum pyr_err err = kv_map_put(&migration->schema_states, bytes_of_id(&id),
                                      (struct bytes){&value, 1}, 0, nullptr);
        ASSERT(err == PYR_OK);
    }
}

/* Return whether this cluster has a schema with the id @number. Returns false if the user may not
 * read the registry. */
static bool target_has_schema(struct migration *migration, int32_t number)
{
    struct pyr_error error;

    if (io_now_mono_ns(migration->io) >= migration->own_schemas_due_ns) {
        if (import_read_registry(migration->api, &migration->own_schemas, &error) != PYR_OK) {
            kv_map_clear(&migration->own_schemas);
        }
        migration->own_schemas_due_ns = client_deadline_ns(migration->client, OWN_SCHEMAS_AGE_MS);
    }
    return number < registry_map_next_id(&migration->own_schemas) &&
           registry_map_get(&migration->own_schemas, key_of_id("schema", number)).data;
}

/* -- Copying the registry -- */

static bool copies_registry(const struct migration *migration)
{
    return migration->options.registry_url || migration->is_registry_listed;
}

/* Return whether the source cluster has, or may later have, a schema registry to copy. */
static bool may_copy_registry(const struct migration *migration)
{
    bool is_excluded = name_list_matches(&migration->options.excluded, REGISTRY_TOPIC);
    return copies_registry(migration) || (!migration->is_registry_hidden && !is_excluded);
}

/* Check again whether the source has a registry topic. It may have created one since its topics
 * were listed. */
static enum pyr_err look_for_registry(struct migration *migration, struct pyr_error *reterr)
{
    enum pyr_err err = source_find_topic(&migration->source, REGISTRY_TOPIC, reterr);

    migration->is_registry_listed = err == PYR_OK;
    migration->is_registry_hidden = err == PYR_ERR_DENIED;
    if (err == PYR_ERR_NOT_FOUND || err == PYR_ERR_DENIED) {
        return PYR_OK;
    }
    return err;
}

/* Copy the source's schema registry. This cluster then has the schemas of all records below each
 * partition's `next_covered_end`. */
static enum pyr_err cover_records(struct migration *migration, struct pyr_error *reterr)
{
    uint64_t start_ns = io_now_mono_ns(migration->io);

    /* If copying the schema registry fails, do not retry for each record with an unknown schema id.
     * Leave the retry to the next periodic refresh of the source's metadata. */
    migration->registry_due_ns = UINT64_MAX;
    if (!copies_registry(migration)) {
        TRY(look_for_registry(migration, reterr));
    }
    TRY(migrate_registry(migration, reterr));
    COPY_FOREACH (part, migration) {
        part->covered_end = part->next_covered_end;
    }
    migration->registry_due_ns = 0;
    if (migration->options.registry_url) {
        uint64_t end_ns = io_now_mono_ns(migration->io);
        migration->registry_due_ns = end_ns + (WALK_PAUSE_FACTOR * (end_ns - start_ns));
    }
    return PYR_OK;
}

enum pyr_err migrate_refresh_schemas(struct migration *migration, struct pyr_error *reterr)
{
    if (!copies_registry(migration)) {
        migration->registry_due_ns = 0;
        return PYR_OK;
    }
    COPY_FOREACH (part, migration) {
        part->next_covered_end = part->source_end;
    }
    return cover_records(migration, reterr);
}

/* Copy the source's schema registry, so that this cluster has the schema of the record at @offset
 * of @waiting. The same copy serves all records below the high watermarks that the latest fetches
 * have reported. */
static enum pyr_err cover_fetched_records(struct migration *migration,
                                          struct copy_partition *waiting,
                                          int64_t offset,
                                          struct pyr_error *reterr)
{
    const struct source *source = &migration->source;

    COPY_FOREACH (part, migration) {
        int64_t start = 0;
        int64_t end = 0;
        if (part->is_reading) {
            (void)source->rd.get_watermark_offsets(source->reader, part->topic->name, part->number,
                                                   &start, &end);
        }
        part->next_covered_end = MAX(end, part->source_end);
    }
    waiting->next_covered_end = MAX(waiting->next_covered_end, offset + 1);
    return cover_records(migration, reterr);
}

/* -- Records -- */

/* Return whether the key (if @is_key) or the value of @record names a schema that was not copied.
 * If so, store its id in *@ret_id. */
static bool find_missing_id(const struct migration *migration,
                            const struct record *record,
                            bool is_key,
                            struct schema_id *ret_id)
{
    const struct bytes name = bytes_of_text(is_key ? SCHEMA_KEY_HEADER : SCHEMA_VALUE_HEADER);
    struct bytes header = {0};
    struct schema_framing framing;

    for (size_t index = 0; index < record->header_count; index++) {
        if (bytes_equal(record->headers[index].key, name)) {
            header = record->headers[index].value;
        }
    }
    const struct bytes data = is_key ? record->key : record->value;
    if (!schema_framing_parse(data, header, &framing) ||
        state_of_schema(migration, &framing.id) == SCHEMA_COPIED) {
        return false;
    }
    *ret_id = framing.id;
    return true;
}

/* Return whether a record of @topic may be copied although its schema @id is missing, even after
 * the source's registry was copied again. Warns if consumers could decode the record with the wrong
 * schema. That cannot happen if @id is a GUID, because a GUID means the same schema in every
 * registry. */
static bool allows_missing_id(struct migration *migration,
                              struct copy_topic *topic,
                              const struct schema_id *id,
                              bool is_key)
{
    if (!is_key && !topic->has_schema_ids && !copies_registry(migration)) {
        topic->has_schema_ids = true;
        migrate_warn(migration,
                     "%s: the values seem to have schema ids, but no registry is being copied, so "
                     "the target may give those ids to other schemas; %s, or set "
                     "schemas.registry_url to keep using the source's",
                     topic->name,
                     name_list_matches(&migration->options.excluded, REGISTRY_TOPIC)
                         ? "do not exclude " REGISTRY_TOPIC
                         : "add --from-registry");
    }
    if (id->number == 0 || !target_has_schema(migration, id->number)) {
        return true;
    }
    if (state_of_schema(migration, id) == SCHEMA_REFUSED) {
        migrate_warn(migration,
                     "%s: the records with the schema id %" PRId32
                     " wait, because that schema cannot be copied, and the target has a schema "
                     "with the same id; migrate into a new cluster",
                     topic->name, id->number);
        return false;
    }
    if (!topic->has_foreign_ids) {
        topic->has_foreign_ids = true;
        migrate_warn(migration,
                     "%s: the target will show wrong values, because %s have the schema id %" PRId32
                     ", and it decodes them with its own schema %" PRId32
                     ", which this migration has not copied; unless the two schemas are the same, "
                     "read the copy only with --schema-registry or --raw",
                     topic->name, is_key ? "keys" : "values", id->number, id->number);
    }
    return true;
}

enum pyr_err migrate_await_schemas(struct migration *migration,
                                   struct copy_partition *part,
                                   const struct import_record *at,
                                   bool *ret_may_copy,
                                   struct pyr_error *reterr)
{
    bool may_copy = true;

    for (int field = 0; field < 2 && may_copy; field++) {
        bool is_key = field == 0;
        struct schema_id id;
        if (!find_missing_id(migration, &at->record, is_key, &id)) {
            continue;
        }
        bool needs_registry = at->offset >= part->covered_end && may_copy_registry(migration);
        if (needs_registry && io_now_mono_ns(migration->io) < migration->registry_due_ns) {
            may_copy = false; /* MIG-4 */
            break;
        }
        if (needs_registry) {
            TRY(cover_fetched_records(migration, part, at->offset, reterr));
        }
        may_copy = state_of_schema(migration, &id) == SCHEMA_COPIED ||
                   allows_missing_id(migration, part->topic, &id, is_key);
    }
    *ret_may_copy = may_copy;
    return PYR_OK;
}
