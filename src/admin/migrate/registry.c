/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies a schema registry with the same ids and versions: through its REST API if --from-registry
 * names it, and otherwise from the table of a Pyralog source.
 *
 * This cluster's registry is in the mode IMPORT from the first copy until the cutover, so that it
 * gives out no id that the source may still use.
 */
#include "admin/import/registry.h"

#include <inttypes.h>

#include "admin/migrate/migration.h"
#include "metadata/topics.h"
#include "schema/codec/keys.h"
#include "schema/codec/logical.h"

/* When a migration is completed without its source cluster, the registry skips this many schema
 * ids. The source may have assigned ids that appear in its last records, but whose schemas were
 * never copied. */
enum { PROMOTION_SKIPPED_IDS = 10000 };

/* The state of one pass over the subjects of the source's schema registry. */
struct registry_pass {
    struct migration *migration;
    /* Also copy the compatibility settings, and reread the schema versions that were copied
     * before. */
    bool is_thorough;
    size_t changed_count;
    /* Why the last schema was refused, or PYR_OK. Another pass may succeed, once the schemas that
     * it refers to have been copied. */
    struct pyr_error refusal;
};

/* The value that migration->copied_versions stores for each schema version that was copied. */
struct copied_version {
    int32_t id;
    int32_t is_deleted;
};

static enum pyr_err send_tree(struct migration *migration,
                              const char *method,
                              const char *path,
                              const struct json_node *body,
                              struct pyr_error *reterr)
{
    struct outbuf text = {.io = migration->io, .bytes_max = REGISTRY_BYTES_MAX};

    json_tree_put(&text, body);
    enum pyr_err err =
        remote_call(&migration->own_registry, method, path, outbuf_bytes(&text), nullptr, reterr);
    outbuf_free(&text);
    return err;
}

static enum pyr_err connect_own_registry(struct migration *migration, struct pyr_error *reterr)
{
    return migration->own_registry.url[0]
               ? PYR_OK
               : remote_of_cluster(&migration->own_registry, migration->api, reterr);
}

static void leave_out_setting(struct migration *migration, struct json_node *setting)
{
    if (setting->child || json_text(setting).count > 0) {
        migrate_warn(
            migration,
            "the registry's setting '%.*s' is not copied, because Pyralog does not have it",
            TEXT_ARGS(setting->name));
    }
    json_remove(setting);
}

/* Copy the compatibility level of the schema registry subject @subject. If @subject is empty, copy
 * the registry's global level. */
static enum pyr_err copy_level(struct migration *migration,
                               struct bytes subject,
                               struct pyr_error *reterr)
{
    const struct remote_path path =
        remote_path(subject.count > 0 ? "/config/" : "/config", subject, "%s", "");
    struct json_node *config = nullptr;
    enum pyr_err err = remote_get(&migration->source_registry, path.text, &config, reterr);

    if (err != PYR_OK && err != PYR_ERR_NOT_FOUND) {
        return err;
    }
    for (struct json_node *member = json_first(config), *next; member; member = next) {
        next = member->next;
        if (bytes_equal(member->name, bytes_of_text("compatibilityLevel"))) {
            member->name = bytes_of_text("compatibility");
        } else if (!bytes_equal(member->name, bytes_of_text("normalize"))) {
            leave_out_setting(migration, member);
        }
    }
    return json_first(config) ? send_tree(migration, "PUT", path.text, config, reterr) : PYR_OK;
}

/* Record that a schema of the source was copied or refused (@state), both under its id @number and
 * under @guid, if that text is a valid GUID. */
static void note_source_schema(struct migration *migration,
                               int32_t number,
                               struct bytes guid,
                               enum schema_state state)
{
    struct schema_id by_guid = {.number = 0};

    if (number > 0) {
        migrate_note_schema(migration, (struct schema_id){.number = number}, state);
    }
    if (logical_parse_uuid(guid, by_guid.guid)) {
        migrate_note_schema(migration, by_guid, state);
    }
}

static enum pyr_err copy_version(struct registry_pass *pass,
                                 struct bytes subject,
                                 int64_t number,
                                 bool is_deleted,
                                 struct pyr_error *reterr)
{
    struct migration *migration = pass->migration;
    const struct registry_key key = key_of_version(subject, number);
    const struct remote_path path = remote_path(
        "/subjects/", subject, "/versions/%" PRId64 "?deleted=true&" EXACT_QUERY, number);
    struct copied_version old = {.id = 0};
    struct json_node *schema = nullptr;
    struct kv_view view;

    if (kv_map_get(&migration->copied_versions, bytes_of_text(key.text), &view)) {
        memcpy(&old, view.value.data, sizeof old);
    }
    if (old.id != 0 && old.is_deleted == is_deleted && !pass->is_thorough) {
        return PYR_OK;
    }
    TRY(remote_get(&migration->source_registry, path.text, &schema, reterr));
    const struct copied_version now = {(int32_t)json_get_int(schema, "id", 0), is_deleted};
    if (now.id != 0 && now.id == old.id && now.is_deleted == old.is_deleted) {
        return PYR_OK;
    }
    const char *query = migration->options.may_reuse_schema_ids ? "?force=true" : "";
    enum pyr_err err =
        send_tree(migration, "POST", remote_path("/subjects/", subject, "/versions%s", query).text,
                  schema, reterr);
    note_source_schema(migration, now.id, json_text(json_get(schema, "guid")),
                       err == PYR_OK ? SCHEMA_COPIED : SCHEMA_REFUSED);
    if (err == PYR_ERR_INVALID && strstr(reterr->message, OVERWRITE_REFUSAL)) {
        /* Replace the registry's error message, which is meant for users of its REST API, with one
         * about the migration. */
        bool was_used_here = strstr(reterr->message, "--reuse-schema-ids") != nullptr;
        return err_set(
            reterr, PYR_ERR_FOREIGN, "this cluster has %s with the source's id %" PRId32 "%s",
            was_used_here ? "permanently deleted a schema, or attached records," : "another schema",
            now.id,
            was_used_here ? " (if no record here has that id, add --reuse-schema-ids)" : "");
    }
    TRY(err);
    if (is_deleted) {
        TRY(remote_call(&migration->own_registry, "DELETE", path.text, (struct bytes){0}, nullptr,
                        reterr));
    }
    pass->changed_count++;
    return kv_map_put(&migration->copied_versions, bytes_of_text(key.text),
                      (struct bytes){(const uint8_t *)&now, sizeof now}, 0, reterr);
}

static bool has_element(const struct json_node *array, const struct json_node *wanted)
{
    JSON_FOREACH (element, array) {
        if (json_tree_equal(element, wanted)) {
            return true;
        }
    }
    return false;
}

static enum pyr_err copy_subject(struct registry_pass *pass,
                                 struct bytes subject,
                                 struct pyr_error *reterr)
{
    struct remote *source = &pass->migration->source_registry;
    struct json_node *all = nullptr;
    struct json_node *live = nullptr;

    /* List all versions before the live ones, so that a version which is added in between does not
     * look deleted. */
    TRY(remote_get(source, remote_path("/subjects/", subject, "/versions?deleted=true").text, &all,
                   reterr));
    enum pyr_err err =
        remote_get(source, remote_path("/subjects/", subject, "/versions").text, &live, reterr);
    if (err != PYR_OK && err != PYR_ERR_NOT_FOUND) {
        return err;
    }
    JSON_FOREACH (version, all) {
        int64_t number = 0;
        (void)json_int(version, &number);
        err = copy_version(pass, subject, number, !has_element(live, version), reterr);
        if (err == PYR_ERR_INVALID) {
            err_fill(&pass->refusal, err,
                     "cannot copy version %" PRId64 " of the subject '%.*s': %s", number,
                     TEXT_ARGS(subject), reterr->message);
        } else if (err != PYR_OK) {
            return err;
        }
    }
    if (pass->is_thorough && pass->refusal.code == PYR_OK) {
        return copy_level(pass->migration, subject, reterr);
    }
    return PYR_OK;
}

static enum pyr_err run_registry_pass(struct registry_pass *pass, struct pyr_error *reterr)
{
    struct migration *migration = pass->migration;
    struct remote *source = &migration->source_registry;
    struct json_node *subjects = nullptr;
    enum pyr_err err = remote_get(source, "/subjects?deleted=true", &subjects, reterr);
    /* Move the list of subjects to its own memory region, because the other responses are freed
     * after each subject. */
    struct region list = source->region;

    source->region = (struct region){.io = list.io, .bytes_max = list.bytes_max};
    for (const struct json_node *subject = json_first(subjects); subject && err == PYR_OK;
         subject = subject->next) {
        err = copy_subject(pass, json_text(subject), reterr);
        region_clear(&source->region);
        region_clear(&migration->own_registry.region);
        migrate_progress(migration);
    }
    region_clear(&list);
    return err;
}

static enum pyr_err copy_registry(struct migration *migration, struct pyr_error *reterr)
{
    bool is_thorough = !migration->has_copied_registry || migration->is_stopped;
    struct registry_pass pass;

    if (is_thorough) {
        TRY(remote_get(&migration->source_registry, "/subjects?limit=1", nullptr, reterr));
        TRY(connect_own_registry(migration, reterr));
        TRY(remote_call(&migration->own_registry, "PUT", "/mode?force=true",
                        bytes_of_text("{\"mode\":\"IMPORT\"}"), nullptr, reterr));
    }
    do {
        pass = (struct registry_pass){.migration = migration, .is_thorough = is_thorough};
        TRY(run_registry_pass(&pass, reterr));
    } while (pass.refusal.code != PYR_OK && pass.changed_count > 0);
    /* Copy the global compatibility level last, so that it stays unchanged if a schema conflict
     * aborts the migration. */
    if (is_thorough) {
        TRY(copy_level(migration, bytes_of_text(""), reterr));
    }
    migration->has_copied_registry = true;
    if (pass.refusal.code == PYR_OK) {
        return PYR_OK;
    }
    enum pyr_err err = err_set(reterr, PYR_ERR_INVALID, "%s", pass.refusal.message);
    return migrate_tolerate(migration, err, reterr);
}

/* -- The table of a Pyralog source -- */

static void apply_source_record(void *registry, struct bytes key, struct bytes value)
{
    registry_map_apply(registry, key, value);
}

static void note_copied_table(struct migration *migration, const struct kv_map *registry)
{
    struct subject_version version;

    REGISTRY_MAP_FOREACH (entry, registry) {
        if (key_is_of(entry.key, "version") &&
            subject_version_get(entry.key, entry.value, &version)) {
            migrate_note_schema(migration, version.id, SCHEMA_COPIED);
            /* Record the schema a second time, under its GUID instead of its id. */
            version.id.number = 0;
            migrate_note_schema(migration, version.id, SCHEMA_COPIED);
        }
    }
}

static enum pyr_err copy_registry_table(struct migration *migration, struct pyr_error *reterr)
{
    struct kv_map registry;
    struct registry_merge merge = {.source = &registry,
                                   .is_whole = true,
                                   .may_reuse_ids = migration->options.may_reuse_schema_ids,
                                   .followed = migration->source_cluster};
    int64_t end = 0;

    TRY(source_find_end(&migration->source, REGISTRY_TOPIC, &end, reterr));
    if (end == migration->registry_end) {
        return PYR_OK;
    }
    registry_map_init(&registry, migration->io);
    enum pyr_err err =
        source_read_all(&migration->source, REGISTRY_TOPIC, apply_source_record, &registry, reterr);
    if (err == PYR_OK) {
        err = import_merge_registry(migration->api, &merge, reterr);
    }
    if (err == PYR_OK) {
        note_copied_table(migration, &registry);
    }
    kv_map_clear(&registry);
    TRY(err);
    migration->registry_end = end;
    return PYR_OK;
}

/* -- Both ways -- */

static bool is_target_importing(struct migration *migration)
{
    struct kv_map registry;
    struct pyr_error error;
    struct json_node *mode = nullptr;

    registry_map_init(&registry, migration->io);
    bool is_importing =
        import_read_registry(migration->api, &registry, &error) == PYR_OK &&
        json_tree_parse(registry_map_get(&registry, key_of_subject("mode", bytes_of_text(""))),
                        &migration->own_registry.region, &mode, &error) == PYR_OK &&
        json_text_is(json_get(mode, "mode"), "IMPORT");
    kv_map_clear(&registry);
    return is_importing;
}

/* Append to @text a description of what the aborted migration leaves in this cluster, and how to
 * remove it. */
static void describe_leftovers(struct migration *migration, struct strbuf *text)
{
    uint64_t count = 0;
    const char *name = nullptr;

    if (is_target_importing(migration)) {
        strbuf_put(text, ". The target's registry stays in the mode IMPORT, and refuses new "
                         "schemas until 'pyralog schema config --mode=READWRITE'");
    }
    for (const struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        if (topic->open) {
            name = topic->name;
            count++;
        }
    }
    if (count == 1) {
        strbuf_format(text, ". A read-only copy stays until 'pyralog topic delete %s'", name);
    } else if (count > 1) {
        strbuf_format(text,
                      ". %" PRIu64 " read-only copies stay until 'pyralog topic delete'; see "
                      "'pyralog topic list'",
                      count);
    }
}

/* Extend @error, which says why the schema registry cannot be copied, with what the user can do
 * about it. */
static void explain_refusal(struct migration *migration, struct pyr_error *error)
{
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);

    strbuf_format(
        &text, "%s; %s, or %s and read the records with --schema-registry or --raw", error->message,
        error->code == PYR_ERR_FOREIGN ? "migrate into a new cluster" : "log in as a superuser",
        migration->options.registry_url ? "leave out --from-registry"
                                        : "add --exclude=" REGISTRY_TOPIC);
    describe_leftovers(migration, &text);
    err_fill(error, error->code, "%s", data);
}

enum pyr_err migrate_registry(struct migration *migration, struct pyr_error *reterr)
{
    bool has_url = migration->options.registry_url != nullptr;

    if (!has_url && !migration->is_registry_listed) {
        return PYR_OK;
    }
    enum pyr_err err =
        has_url ? copy_registry(migration, reterr) : copy_registry_table(migration, reterr);
    if (err == PYR_ERR_FOREIGN || (err == PYR_ERR_DENIED && !has_url)) {
        explain_refusal(migration, reterr);
    }
    TRY_WRAP(err, reterr, "%s", has_url ? "--from-registry" : "cannot copy the schemas");
    return PYR_OK;
}

static enum pyr_err skip_lost_ids(struct migration *migration, struct pyr_error *reterr)
{
    struct kv_map registry;

    registry_map_init(&registry, migration->io);
    enum pyr_err err = import_read_registry(migration->api, &registry, reterr);
    int64_t next_id = (int64_t)registry_map_next_id(&registry) + PROMOTION_SKIPPED_IDS;
    kv_map_clear(&registry);
    TRY(err);
    struct registry_merge merge = {.source = &registry,
                                   .next_id_min = (int32_t)MIN(next_id, INT32_MAX)};
    return import_merge_registry(migration->api, &merge, reterr);
}

static enum pyr_err end_import(struct migration *migration, struct pyr_error *reterr)
{
    struct client_topic *table = nullptr;
    struct json_node *mode = nullptr;
    enum pyr_err err = client_topic_open(migration->client, REGISTRY_TOPIC, 0, &table, reterr);

    client_topic_close(migration->client, table);
    /* The cluster has no schema registry, or this user may not access it and so cannot have copied
     * schemas into it. */
    if (err == PYR_ERR_NOT_FOUND || err == PYR_ERR_DENIED) {
        return PYR_OK;
    }
    TRY(connect_own_registry(migration, reterr));
    TRY(remote_get(&migration->own_registry, "/mode", &mode, reterr));
    if (!json_text_is(json_get(mode, "mode"), "IMPORT")) {
        return PYR_OK;
    }
    if (!migration->options.cuts_over) {
        TRY(skip_lost_ids(migration, reterr));
    }
    if (migration->options.topics.count > 0) {
        migrate_warn(migration,
                     "the schema registry accepts no new schemas, because other topics may still "
                     "be migrated; after the last, run 'pyralog schema config --mode=READWRITE'");
        return PYR_OK;
    }
    return remote_call(&migration->own_registry, "DELETE", "/mode", (struct bytes){0}, nullptr,
                       reterr);
}

void migrate_release_registry(struct migration *migration)
{
    struct pyr_error error;

    /* Only warn of an error. The topics are already writable, and a registry problem must not stop
     * a failover. */
    if (end_import(migration, &error) != PYR_OK) {
        migrate_warn(migration,
                     "cannot check the mode of the schema registry: %s; if it is IMPORT, run "
                     "'pyralog schema config --mode=READWRITE'",
                     error.message);
    }
}
