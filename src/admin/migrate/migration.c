/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/migrate/migration.h"

#include <stdarg.h>

#include "base/time_units.h"
#include "io/io.h"
#include "io/system.h"

enum {
    REFRESH_MS_MIN = 1000,
    REFRESH_MS_MAX = 30000,
    /* The pause between two refreshes of the source's topics, schemas and group offsets, as a
     * multiple of the time that one takes. It is clamped to the two limits above. */
    REFRESH_FACTOR = 10,
    RETRY_MS = 500,
    /* The retry delay after a full disk. It is longer because each attempt fetches from the source
     * again. */
    RETRY_FULL_MS = 2000,
    /* Before the migration completes, the source's end offsets must have stayed unchanged for at
     * least this long. */
    QUIET_MS = 1000,
    WARNINGS_BYTES_MAX = 16 << 20,
};

/* -- Reporting -- */

static uint64_t now_ns(const struct migration *migration)
{
    return io_now_mono_ns(migration->io);
}

void migrate_warn(struct migration *migration, const char *format, ...)
{
    struct pyr_error warning = {.code = PYR_ERR_CONDITION};
    struct kv_view view;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(warning.message, sizeof warning.message, format, arguments);
    va_end(arguments);

    const struct bytes text = bytes_of_text(warning.message);
    if (kv_map_get(&migration->warnings, text, &view)) {
        return;
    }
    reporter_notify(&migration->reporter, NOTICE_WARNING, &warning);
    if (kv_map_put(&migration->warnings, text, bytes_of_text(""), 0, nullptr) != PYR_OK) {
        kv_map_clear(&migration->warnings);
    }
}

enum pyr_err migrate_tolerate(struct migration *migration,
                              enum pyr_err err,
                              const struct pyr_error *error)
{
    if (err == PYR_OK || migration->options.cuts_over) {
        return err;
    }
    migrate_warn(migration, "%s", error->message);
    migration->is_refreshed = false;
    return PYR_OK;
}

void migrate_progress(struct migration *migration)
{
    const struct source *source = &migration->source;
    if (now_ns(migration) < migration->progress_due_ns) {
        return;
    }
    migration->progress_due_ns =
        client_deadline_ns(migration->client, migration->options.progress_ms);

    const struct import_totals copied = import_totals_of(migration->importer);
    struct migrate_progress progress = {.records = copied.records,
                                        .bytes = copied.bytes,
                                        .verified_records = migration->verified_records,
                                        .copied_group_count = migration->copied_group_count,
                                        .group_count = migration->group_count,
                                        .is_lag_known =
                                            migration->is_refreshed && migration->group_count == 0};
    COPY_FOREACH (part, migration) {
        int64_t start = 0;
        int64_t end = 0; /* The source's high watermark, according to the latest fetch. */
        if (part->is_reading) {
            (void)source->rd.get_watermark_offsets(source->reader, part->topic->name, part->number,
                                                   &start, &end);
        }
        progress.lag += (uint64_t)MAX(MAX(end, part->source_end) - part->copy.end, 0);
        progress.partition_count++;
    }
    reporter_progress(&migration->reporter, &progress);
}

/* -- Following -- */

/* Bring everything but the records up to date with the source: topics and their settings, log start
 * offsets, schemas, group offsets and ACLs. */
static enum pyr_err refresh(struct migration *migration, struct pyr_error *reterr)
{
    migration->is_refreshed = true;
    TRY(migrate_topics(migration, reterr));
    TRY(migrate_resume(migration, reterr));
    if (migration->is_cut_over) {
        return PYR_OK;
    }
    TRY(migrate_refresh_schemas(migration, reterr));
    TRY(migrate_groups(migration, reterr));
    return migration->options.topics.count == 0 ? migrate_acls(migration, reterr) : PYR_OK;
}

/* Copy the records that have arrived from the source. After a failure, schedule an immediate
 * refresh of the source's metadata, which also restarts the reads. */
static enum pyr_err follow_copy(struct migration *migration, struct pyr_error *reterr)
{
    enum pyr_err err = migrate_copy(migration, reterr);
    if (err != PYR_OK) {
        migration->refresh_due_ns = 0;
    }
    return err;
}

static enum pyr_err follow(struct migration *migration, struct pyr_error *reterr)
{
    uint64_t previous_ms = 0;
    while (!migration->is_cut_over && !reporter_is_interrupted(&migration->reporter)) {
        uint64_t start_ns = now_ns(migration);
        enum pyr_err err;
        if (start_ns >= migration->refresh_due_ns) {
            /* If the refresh fails, the partitions that are being read are still copied. */
            err = refresh(migration, reterr);
            uint64_t took_ms = (now_ns(migration) - start_ns) / NS_PER_MS;
            /* Base the pause on the faster of the last two refreshes of the source's metadata. If
             * only one was slow, it was probably waiting for an unresponsive node. */
            uint64_t pause_ms =
                err == PYR_OK ? REFRESH_FACTOR * MIN(took_ms, previous_ms) : took_ms;
            previous_ms = took_ms;
            migration->refresh_due_ns = client_deadline_ns(
                migration->client, (uint32_t)MIN(MAX(pause_ms, REFRESH_MS_MIN), REFRESH_MS_MAX));
        } else {
            err = follow_copy(migration, reterr);
        }
        migration->deadline_ns = UINT64_MAX;
        TRY(err);
        migrate_progress(migration);
    }
    return PYR_OK;
}

/* -- The cutover -- */

/* Copy all partitions up to the end offsets that they have in the source cluster now. */
static enum pyr_err catch_up(struct migration *migration, struct pyr_error *reterr)
{
    TRY(refresh(migration, reterr));
    uint64_t deadline_ns = client_deadline_ns(migration->client, 0);
    COPY_FOREACH (part, migration) {
        while (part->copy.end < part->source_end && now_ns(migration) < deadline_ns) {
            TRY(migrate_copy(migration, reterr));
            deadline_ns = MAX(import_totals_of(migration->importer).deadline_ns, deadline_ns);
            migrate_progress(migration);
        }
        if (part->copy.end < part->source_end) {
            return err_set(reterr, PYR_ERR_TIMEOUT,
                           "%s-%" PRId32 ": cannot read offsets %" PRId64 " to %" PRId64
                           " from the source; if a transaction is open there, commit or abort it",
                           part->topic->name, part->number, part->copy.end, part->source_end - 1);
        }
    }
    return PYR_OK;
}

static enum pyr_err verify_early(struct migration *migration, struct pyr_error *reterr)
{
    TRY(catch_up(migration, reterr));
    return migrate_verify(migration, reterr);
}

/* Check that no partition has received new records in the source cluster since it was copied or, if
 * @is_verified, since it was verified. */
static enum pyr_err check_ends(const struct migration *migration,
                               bool is_verified,
                               struct pyr_error *reterr)
{
    COPY_FOREACH (part, migration) {
        if (part->source_end != (is_verified ? part->verified : part->copy.end)) {
            return err_set(
                reterr, PYR_ERR_LOCKED,
                "%s-%" PRId32
                " still receives records in the source; stop its producers, and repeat the cutover",
                part->topic->name, part->number);
        }
    }
    return PYR_OK;
}

static enum pyr_err cut_over(struct migration *migration, struct pyr_error *reterr)
{
    migration->is_stopped = true;
    TRY(catch_up(migration, reterr));
    uint64_t quiet_ns = client_deadline_ns(migration->client, QUIET_MS);
    TRY(migrate_find_bounds(migration, reterr));
    TRY(check_ends(migration, false, reterr));
    TRY(migrate_verify(migration, reterr));
    kernel_sleep_until(quiet_ns);
    TRY(refresh(migration, reterr));
    TRY(check_ends(migration, true, reterr)); /* MIG-3 */
    TRY(migrate_release(migration, reterr));
    migrate_release_registry(migration);
    migrate_warn_extra_offsets(migration);
    return PYR_OK;
}

/* -- The stages -- */

/* Repeat @stage after errors that may be temporary, until it has made no progress for --timeout. */
static enum pyr_err retry(struct migration *migration,
                          enum pyr_err (*stage)(struct migration *, struct pyr_error *),
                          struct pyr_error *reterr)
{
    ASSERT(migration->source.reader);

    migration->deadline_ns = client_deadline_ns(migration->client, 0);
    for (;;) {
        enum pyr_err err = stage(migration, reterr);
        bool may_pass = err == PYR_ERR_IO || err == PYR_ERR_UNREACHABLE || err == PYR_ERR_TIMEOUT ||
                        err == PYR_ERR_OUTCOME_UNKNOWN || err == PYR_ERR_BUSY ||
                        err == PYR_ERR_NOT_LEADER || err == PYR_ERR_CONDITION ||
                        err == PYR_ERR_NOT_FOUND || err == PYR_ERR_OUT_OF_RANGE ||
                        err == PYR_ERR_DISK_FULL;
        if (!may_pass || now_ns(migration) > migration->deadline_ns) {
            return err;
        }
        migration->is_refreshed = false;
        reporter_notify(&migration->reporter, NOTICE_RETRY, reterr);
        engine_sleep(migration->client, err == PYR_ERR_DISK_FULL ? RETRY_FULL_MS : RETRY_MS);
    }
}

enum pyr_err migrate_promote(struct migration *migration, struct pyr_error *reterr)
{
    ASSERT(!migration->options.cuts_over);

    TRY(migrate_open_copies(migration, reterr));
    TRY(migrate_release(migration, reterr));
    migrate_release_registry(migration);
    return PYR_OK;
}

enum pyr_err migrate_connect(struct migration *migration, struct pyr_error *reterr)
{
    return source_open(&migration->source, migration->options.from, migration->options.from_config,
                       reterr);
}

enum pyr_err migrate_follow(struct migration *migration, struct pyr_error *reterr)
{
    return retry(migration, follow, reterr);
}

bool migrate_is_cut_over(const struct migration *migration)
{
    return migration->is_cut_over;
}

enum pyr_err migrate_prepare(struct migration *migration, struct pyr_error *reterr)
{
    ASSERT(migration->options.cuts_over);

    return retry(migration, verify_early, reterr);
}

enum pyr_err migrate_cut_over(struct migration *migration, struct pyr_error *reterr)
{
    /* MIG-3 requires that all partitions are verified. Without `cuts_over`, a partition that cannot
     * be copied would only cause a warning. */
    ASSERT(migration->options.cuts_over);

    return retry(migration, cut_over, reterr);
}

struct migration *migrate_create(struct pyr_client *api,
                                 const struct migrate_options *options,
                                 struct reporter reporter)
{
    struct migration *migration = calloc(1, sizeof *migration);
    ASSERT(migration);

    migration->options = *options;
    migration->reporter = reporter;
    migration->api = api;
    migration->client = api->client;
    migration->io = api->io;
    migration->source.timeout_ms = (int)options->timeout_ms;
    /* Let retry() wait for disk space, because it tells the user why it is waiting. */
    client_fail_on_full_disk(api->client);
    kv_map_init(&migration->by_name, api->io, 1, UINT64_MAX);
    kv_map_init(&migration->source_offsets, api->io, 1, UINT64_MAX);
    kv_map_init(&migration->warnings, api->io, 1, WARNINGS_BYTES_MAX);
    kv_map_init(&migration->copied_versions, api->io, 1, UINT64_MAX);
    kv_map_init(&migration->schema_states, api->io, 1, UINT64_MAX);
    kv_map_init(&migration->own_schemas, api->io, 1, UINT64_MAX);
    migration->own_registry =
        (struct remote){.region = {.io = api->io, .bytes_max = REGISTRY_BYTES_MAX},
                        .timeout_ms = options->timeout_ms};
    migration->source_registry = migration->own_registry;
    migration->source_registry.ca_file = options->registry_ca_file ? options->registry_ca_file : "";
    remote_set_url(&migration->source_registry, options->registry_url ? options->registry_url : "");
    migration->importer = import_create(api->client, options->codec);
    return migration;
}

void migrate_destroy(struct migration *migration)
{
    for (struct copy_topic *topic = migration->topics, *next = nullptr; topic; topic = next) {
        next = topic->next;
        migrate_close_topic(migration, topic);
        free(topic);
    }
    migrate_acls_free(&migration->source, &migration->acls);
    source_close(&migration->source);
    client_call_release(migration->client, &migration->metadata);
    kv_map_clear(&migration->by_name);
    kv_map_clear(&migration->source_offsets);
    kv_map_clear(&migration->warnings);
    kv_map_clear(&migration->copied_versions);
    kv_map_clear(&migration->schema_states);
    kv_map_clear(&migration->own_schemas);
    remote_close(&migration->source_registry);
    remote_close(&migration->own_registry);
    import_destroy(migration->importer);
    free(migration);
}
