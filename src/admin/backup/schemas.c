/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/backup/schemas.h"

#include <inttypes.h>

#include "metadata/topics.h"
#include "record/compress.h"

/* No real schema registry is likely to reach this id. A key or value that seems to start with a
 * higher one is probably other binary data. */
enum { PLAUSIBLE_ID_MAX = 1 << 24 };

/* The maximum number of schema ids to reserve that are not in the backup's registry. Such ids may
 * be arbitrary binary data that only looks like a schema id. */
enum { RESERVED_COUNT_MAX = 1000 };

typedef void record_visit_fn(struct backup_schemas *schemas, const struct record_view *record);

/* -- Reading records -- */

static enum pyr_err decompress_batch(struct backup_schemas *schemas,
                                     const struct batch_iter *iter,
                                     struct bytes *ret_records,
                                     struct pyr_error *reterr)
{
    enum batch_codec codec = batch_codec(&iter->header);
    const struct bytes stored = batch_records(iter->data, &iter->header);
    size_t bytes = 0;

    if (codec == BATCH_CODEC_NONE) {
        *ret_records = stored;
        return PYR_OK;
    }
    TRY(compress_decoded_bytes_max(codec, stored, &bytes, reterr));
    size_t workspace_bytes = compress_decode_workspace_bytes(codec);
    uint8_t *memory =
        io_alloc_raw(schemas->api->io, workspace_bytes + bytes, COMPRESS_WORKSPACE_ALIGNMENT);
    ASSERT(memory);
    io_free(schemas->api->io, schemas->decompressed);
    schemas->decompressed = memory;
    TRY(compress_decode(codec, stored, (struct bytes_mut){memory, workspace_bytes},
                        (struct bytes_mut){memory + workspace_bytes, bytes}, &bytes, reterr));
    *ret_records = (struct bytes){memory + workspace_bytes, bytes};
    return PYR_OK;
}

static enum pyr_err visit_records(struct backup_schemas *schemas,
                                  struct bytes batches,
                                  record_visit_fn *visit,
                                  struct pyr_error *reterr)
{
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        struct record_iter walk;
        struct bytes records;
        if (iter.header.record_count == 0) {
            continue;
        }
        TRY(decompress_batch(schemas, &iter, &records, reterr));
        record_iter_init(&walk, &iter.header, records);
        for (struct record_view record; record_iter_next(&walk, &record);) {
            visit(schemas, &record);
        }
        TRY(record_iter_end(&walk, reterr));
    }
    return PYR_OK;
}

/* Apply one @record of the backed-up schema registry topic to schemas->saved. With --until, ignore
 * deletions after that time, but keep schemas registered after it. Producers choose the timestamps
 * of records, so a record with an earlier timestamp may still use such a schema. */
static void replay_registry_record(struct backup_schemas *schemas, const struct record_view *record)
{
    bool is_late_deletion =
        record_is_null(record->value) && record->timestamp > schemas->backup->options.until_ms;

    if (!is_late_deletion) {
        registry_map_apply(&schemas->saved, record->key, record->value);
    }
}

static const cJSON *saved_registry(const struct backup *backup)
{
    return manifest_get(manifest_get(backup->manifest, "topics"), REGISTRY_TOPIC);
}

static enum pyr_err replay_saved_registry(struct backup_schemas *schemas, struct pyr_error *reterr)
{
    const struct backup *backup = schemas->backup;
    const cJSON *partition = manifest_first(saved_registry(backup), "partitions");

    for (const cJSON *file = manifest_first(partition, "files"); file; file = file->next) {
        struct bytes_mut data = {0};
        struct backup_totals totals = {0};
        struct batch_header last;
        int64_t offset = 0;
        TRY(backup_file_read(backup, file, &data, reterr));
        const struct bytes batches = {data.data, data.count};
        enum pyr_err err = backup_check_batches(&totals, batches, &offset, &last, reterr);
        if (err == PYR_OK) {
            err = visit_records(schemas, batches, replay_registry_record, reterr);
        }
        io_free(backup->io, data.data);
        TRY(err);
    }
    return PYR_OK;
}

/* Return @err, the result of reading schemas or their ids. With --without-schemas, save @error for
 * a warning and return PYR_OK instead, because that option must work even if schemas are
 * unreadable. */
static enum pyr_err tolerate_unreadable(struct backup_schemas *schemas,
                                        enum pyr_err err,
                                        const struct pyr_error *error)
{
    if (err == PYR_OK || !schemas->backup->options.skips_schemas) {
        return err;
    }
    schemas->read_error = *error;
    return PYR_OK;
}

enum pyr_err backup_schemas_load(struct backup_schemas *schemas,
                                 struct backup *backup,
                                 struct pyr_client *api,
                                 struct pyr_error *reterr)
{
    *schemas =
        (struct backup_schemas){.backup = backup, .api = api, .topics = backup->options.topics};
    registry_map_init(&schemas->saved, api->io);
    registry_map_init(&schemas->own, api->io);
    registry_map_init(&schemas->wanted, api->io);
    registry_map_init(&schemas->reserved, api->io);
    TRY(tolerate_unreadable(schemas, replay_saved_registry(schemas, reterr), reterr));
    /* Do not fail yet if the cluster's registry is unreadable. A restore of records without schemas
     * does not need it. */
    schemas->own_error.code = import_read_registry(api, &schemas->own, &schemas->own_error);
    return PYR_OK;
}

void backup_schemas_release(struct backup_schemas *schemas)
{
    kv_map_clear(&schemas->saved);
    kv_map_clear(&schemas->own);
    kv_map_clear(&schemas->wanted);
    kv_map_clear(&schemas->reserved);
    io_free(schemas->api->io, schemas->decompressed);
}

/* -- Choosing schemas -- */

static bool has_schema(const struct kv_map *map, int32_t id)
{
    return registry_map_get(map, key_of_id("schema", id)).data != nullptr;
}

static void want_schema(struct backup_schemas *schemas, int32_t id)
{
    registry_map_apply(&schemas->wanted, bytes_of_text(key_of_id("schema", id).text),
                       bytes_of_text(""));
}

/* For --without-schemas: remember the schema @id that a restored record uses, so that it gets
 * reserved, and check whether it conflicts with a schema of the cluster. */
static void note_reserved_id(struct backup_schemas *schemas, int32_t id)
{
    const struct bytes saved = registry_map_get(&schemas->saved, key_of_id("schema", id));
    const struct bytes own = registry_map_get(&schemas->own, key_of_id("schema", id));
    bool is_plausible = id < PLAUSIBLE_ID_MAX && schemas->reserved.count < RESERVED_COUNT_MAX;

    if (id == INT32_MAX || registry_map_get(&schemas->reserved, key_of_id("reserved", id)).data) {
        return;
    }
    if (own.data && !registry_schemas_match(schemas->api->io, &schemas->own, &schemas->saved, id)) {
        schemas->foreign_id = id;
    }
    if (saved.data || own.data || is_plausible) {
        registry_map_reserve(&schemas->reserved, schemas->api->io, id, saved);
    }
    if (saved.data || own.data || id < PLAUSIBLE_ID_MAX) {
        schemas->reserved_id_max = MAX(schemas->reserved_id_max, id);
    }
}

static void note_field(struct backup_schemas *schemas,
                       const struct record_view *record,
                       struct bytes field,
                       const char *header_name)
{
    struct record_header header = {0};
    struct schema_framing framing;

    if (record->header_count > 0) {
        (void)record_header_find(record, bytes_of_text(header_name), &header);
    }
    if (!schema_framing_parse(field, header.value, &framing)) {
        return;
    }
    int32_t id = framing.id.number;
    /* The record names its schema by GUID, which is the same in every registry. Look up its id in
     * the backup. */
    if (id == 0) {
        id = key_number(registry_map_get(&schemas->saved, key_of_guid(framing.id.guid)));
    }
    if (id == 0 || id == schemas->last_id) {
        return;
    }
    schemas->last_id = id;
    if (schemas->backup->options.skips_schemas) {
        note_reserved_id(schemas, id);
    } else if (has_schema(&schemas->saved, id)) {
        want_schema(schemas, id);
    } else if (has_schema(&schemas->own, id)) {
        schemas->foreign_id = id;
    } else if (id < PLAUSIBLE_ID_MAX) {
        schemas->unknown_id = MAX(schemas->unknown_id, id);
    }
}

static void note_record(struct backup_schemas *schemas, const struct record_view *record)
{
    note_field(schemas, record, record->key, SCHEMA_KEY_HEADER);
    note_field(schemas, record, record->value, SCHEMA_VALUE_HEADER);
}

enum pyr_err backup_schemas_note(struct backup_schemas *schemas,
                                 struct bytes batches,
                                 struct pyr_error *reterr)
{
    return tolerate_unreadable(schemas, visit_records(schemas, batches, note_record, reterr),
                               reterr);
}

/* Return whether @subject is TOPIC-key or TOPIC-value for a topic that --topic names. */
static bool is_selected_subject(const struct name_list *topics, struct bytes subject)
{
    char name[SUBJECT_BYTES_MAX + 1];

    for (size_t index = 0; index < 2 * topics->count; index++) {
        (void)snprintf(name, sizeof name, "%s-%s", topics->names[index / 2],
                       index % 2 == 0 ? "key" : "value");
        if (bytes_equal(subject, bytes_of_text(name))) {
            return true;
        }
    }
    return false;
}

/* @key is the key of a registry entry that records a reference from one schema to a subject
 * version. Return the schema id of that version, or 0. */
static int32_t referenced_id(const struct kv_map *registry, struct bytes key)
{
    struct registry_key version = {0};
    size_t prefix_bytes = strlen("reference/");
    size_t suffix_bytes = strlen("/0123456789");

    if (key.count <= prefix_bytes + suffix_bytes) {
        return 0;
    }
    (void)snprintf(version.text, sizeof version.text, "version/%.*s",
                   (int)(key.count - prefix_bytes - suffix_bytes), key.data + prefix_bytes);
    return key_schema_id(bytes_of_text(version.text), registry_map_get(registry, version));
}

/* For each schema in schemas->wanted, add the schemas that it directly references to that set. */
static void want_references(struct backup_schemas *schemas)
{
    REGISTRY_MAP_FOREACH (entry, &schemas->saved) {
        if (key_is_of(entry.key, "reference") &&
            has_schema(&schemas->wanted, key_number(entry.key))) {
            want_schema(schemas, referenced_id(&schemas->saved, entry.key));
        }
    }
}

/* Extend schemas->wanted, the set of schemas to restore. Add all versions of the subjects TOPIC-key
 * and TOPIC-value of the selected topics, and then all schemas that are referenced, directly or
 * not. */
static void want_related(struct backup_schemas *schemas)
{
    struct subject_version version;
    uint64_t count = 0;

    REGISTRY_MAP_FOREACH (entry, &schemas->saved) {
        if (key_is_of(entry.key, "version") &&
            subject_version_get(entry.key, entry.value, &version) &&
            is_selected_subject(&schemas->topics, version.subject)) {
            want_schema(schemas, version.id.number);
        }
    }
    while (count < schemas->wanted.count) {
        count = schemas->wanted.count;
        want_references(schemas);
    }
}

/* Copy the entries that the restore needs from the backup's schema registry to @part. Those are the
 * schemas to restore, and the settings of the subjects TOPIC-key and TOPIC-value of each selected
 * topic. */
static void select_entries(struct backup_schemas *schemas, struct kv_map *part)
{
    want_related(schemas);
    REGISTRY_MAP_FOREACH (entry, &schemas->saved) {
        int32_t id = key_schema_id(entry.key, entry.value);
        bool is_own_setting =
            key_is_of(entry.key, "config") &&
            is_selected_subject(&schemas->topics, bytes_after(entry.key, strlen("config/")));
        if (is_own_setting || (id != 0 && has_schema(&schemas->wanted, id))) {
            registry_map_apply(part, entry.key, entry.value);
        }
    }
}

/* -- The subjects of a renamed topic -- */

/* The old and the new name of the schema registry subject of a topic that is restored under a new
 * name (--as). */
struct renamed_subject {
    char old_name[SUBJECT_BYTES_MAX + 1];
    char new_name[SUBJECT_BYTES_MAX + 1];
};

/* Return whether @registry has a version of @subject. Deleted versions count only if
 * @with_deleted. */
static bool has_subject_version(const struct kv_map *registry,
                                const char *subject,
                                bool with_deleted)
{
    struct subject_version version;

    REGISTRY_MAP_FOREACH (entry, registry) {
        bool is_of_subject = key_is_of(entry.key, "version") &&
                             subject_version_get(entry.key, entry.value, &version) &&
                             bytes_equal(version.subject, bytes_of_text(subject));
        if (is_of_subject && (with_deleted || !version.is_deleted)) {
            return true;
        }
    }
    return false;
}

/* Return whether a topic that is restored under a new name (--as) has schema validation enabled by
 * the setting @key. If so, store the old and the new name of its schema registry subject in
 * @ret_subject. */
static bool find_renamed_subject(const struct backup_schemas *schemas,
                                 enum topic_config key,
                                 struct renamed_subject *ret_subject)
{
    const char *topic = schemas->backup->options.new_name;
    const char *suffix = key == TOPIC_CONFIG_KEY_SCHEMA ? "key" : "value";

    if (!topic) {
        return false;
    }
    const cJSON *saved = manifest_get(manifest_get(schemas->backup->manifest, "topics"), topic);
    const char *value = manifest_text(manifest_get(saved, "configs"), topic_config_info(key)->name);
    if (strcmp(value, "true") != 0) {
        return false;
    }
    (void)snprintf(ret_subject->old_name, sizeof ret_subject->old_name, "%s-%s",
                   schemas->topics.names[0], suffix);
    (void)snprintf(ret_subject->new_name, sizeof ret_subject->new_name, "%s-%s", topic, suffix);
    return true;
}

/* Handle a topic that is restored under a new name (--as) and has schema validation enabled by the
 * setting @key. Add the undeleted versions and the settings of its schema registry subject to
 * @part, under the subject's new name. If the cluster already has a subject with that name, leave
 * it unchanged. */
static void copy_renamed_subject(const struct backup_schemas *schemas,
                                 enum topic_config key,
                                 struct kv_map *part)
{
    struct renamed_subject subject;
    struct subject_version version;

    if (!find_renamed_subject(schemas, key, &subject) ||
        has_subject_version(&schemas->own, subject.new_name, true) ||
        has_subject_version(part, subject.new_name, true)) {
        return;
    }
    const struct bytes old_name = bytes_of_text(subject.old_name);
    const struct bytes new_name = bytes_of_text(subject.new_name);
    REGISTRY_MAP_FOREACH (entry, &schemas->saved) {
        bool is_version = key_is_of(entry.key, "version") &&
                          subject_version_get(entry.key, entry.value, &version);
        if (is_version && !version.is_deleted && bytes_equal(version.subject, old_name)) {
            version.subject = new_name;
            registry_map_apply(part, bytes_of_text(key_of_version(new_name, version.number).text),
                               entry.value);
            registry_map_apply(part, bytes_of_text(key_of_use(version.id.number, &version).text),
                               bytes_of_text("live"));
        }
    }
    registry_map_apply(part, bytes_of_text(key_of_subject("config", new_name).text),
                       registry_map_get(&schemas->saved, key_of_subject("config", old_name)));
}

/* Warn if a topic that is restored under a new name will reject all records. That happens if its
 * schema validation setting @key needs a registry subject that is neither in the cluster nor among
 * the @added entries. */
static void warn_of_missing_subject(const struct backup_schemas *schemas,
                                    enum topic_config key,
                                    const struct kv_map *added)
{
    struct renamed_subject subject;
    struct pyr_error error;

    if (find_renamed_subject(schemas, key, &subject) &&
        !has_subject_version(&schemas->own, subject.new_name, false) &&
        !has_subject_version(added, subject.new_name, false)) {
        err_fill(&error, PYR_ERR_NOT_FOUND,
                 "warning: the topic requires a schema, and rejects new records until its "
                 "subject has one; run 'pyralog schema register %s FILE' with the schema of '%s'",
                 subject.new_name, subject.old_name);
        backup_warn(schemas->backup, &error, false);
    }
}

/* -- Restoring -- */

static enum pyr_err merge_schemas(struct backup_schemas *schemas,
                                  struct registry_merge *merge,
                                  bool is_same_cluster,
                                  struct pyr_error *reterr)
{
    struct backup *backup = schemas->backup;
    bool has_unknown = schemas->unknown_id != 0 && !is_same_cluster;

    if (schemas->foreign_id != 0 && !is_same_cluster) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "records have the schema id %" PRId32
                       ", which the backup lacks, and this cluster's schema with that id may be "
                       "another one",
                       schemas->foreign_id);
    }
    if (merge->source->count == 0 && !has_unknown) {
        return PYR_OK;
    }
    if (schemas->own_error.code != PYR_OK) {
        *reterr = schemas->own_error;
        return reterr->code;
    }
    merge->next_id_min = MAX(registry_map_next_id(&schemas->saved), schemas->unknown_id + 1);
    TRY(import_merge_registry(schemas->api, merge, reterr));
    if (merge->written_count > 0) {
        backup->totals = (struct backup_totals){merge->written_count, merge->written_bytes};
        backup_report(backup, BACKUP_RESTORED, saved_registry(backup));
    }
    if (has_unknown) {
        err_fill(reterr, PYR_ERR_NOT_FOUND,
                 "warning: records seem to have the schema id %" PRId32
                 ", which the backup lacks; new schemas will get higher ids",
                 schemas->unknown_id);
        backup_warn(backup, reterr, false);
    }
    return PYR_OK;
}

enum pyr_err backup_schemas_restore(struct backup_schemas *schemas,
                                    bool is_same_cluster,
                                    struct pyr_error *reterr)
{
    const struct backup *backup = schemas->backup;
    struct kv_map part;
    struct registry_merge merge = {.source = &schemas->saved,
                                   .origin = manifest_text(backup->manifest, "cluster"),
                                   .is_whole = backup_is_named(backup, REGISTRY_TOPIC),
                                   .may_reuse_ids =
                                       backup->options.may_reuse_schema_ids || is_same_cluster};

    registry_map_init(&part, backup->io);
    if (!merge.is_whole) {
        select_entries(schemas, &part);
        copy_renamed_subject(schemas, TOPIC_CONFIG_KEY_SCHEMA, &part);
        copy_renamed_subject(schemas, TOPIC_CONFIG_VALUE_SCHEMA, &part);
        merge.source = &part;
    }
    enum pyr_err err = merge_schemas(schemas, &merge, is_same_cluster, reterr);
    if (err == PYR_OK) {
        warn_of_missing_subject(schemas, TOPIC_CONFIG_KEY_SCHEMA, &part);
        warn_of_missing_subject(schemas, TOPIC_CONFIG_VALUE_SCHEMA, &part);
    }
    kv_map_clear(&part);
    if (err == PYR_ERR_FOREIGN || err == PYR_ERR_DENIED) {
        const struct pyr_error cause = *reterr;
        return err_set(reterr, err,
                       "%s; restore %s, or add --without-schemas and read the records with "
                       "--schema-registry or --raw",
                       cause.message,
                       err == PYR_ERR_DENIED ? "as a superuser" : "into a new cluster");
    }
    return err;
}

void backup_schemas_reserve(struct backup_schemas *schemas)
{
    struct kv_map nothing;
    struct pyr_error error;
    struct registry_merge merge = {
        .source = &nothing,
        .origin = manifest_text(schemas->backup->manifest, "cluster"),
        .reserved = &schemas->reserved,
        .next_id_min = MAX(registry_map_next_id(&schemas->saved), schemas->reserved_id_max + 1)};

    if (schemas->read_error.code != PYR_OK) {
        err_wrap(&schemas->read_error, "warning: some schema ids may not be reserved");
        backup_warn(schemas->backup, &schemas->read_error, false);
    }
    if (schemas->foreign_id != 0) {
        err_fill(&error, PYR_ERR_FOREIGN,
                 "warning: this cluster will show wrong values, because records have the "
                 "schema id %" PRId32
                 ", and it decodes them with its own schema of that id; unless that is their "
                 "schema, read them only with --schema-registry or --raw",
                 schemas->foreign_id);
        backup_warn(schemas->backup, &error, false);
    }
    registry_map_init(&nothing, schemas->api->io);
    if (schemas->reserved.count > 0 &&
        import_merge_registry(schemas->api, &merge, &error) != PYR_OK) {
        err_wrap(&error, "warning: the records' schema ids are not reserved, so this cluster may "
                         "give them to other schemas, and then show wrong values (a superuser can "
                         "reserve them with --resume)");
        backup_warn(schemas->backup, &error, false);
    }
    warn_of_missing_subject(schemas, TOPIC_CONFIG_KEY_SCHEMA, &nothing);
    warn_of_missing_subject(schemas, TOPIC_CONFIG_VALUE_SCHEMA, &nothing);
    kv_map_clear(&nothing);
}
