/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/backup/cut.h"

#include "admin/txn_cut.h"

/* Receives the batches of a partition's files in order. */
typedef void batch_visit_fn(void *ctx, const struct batch_iter *iter);

/* Call @visit for each batch in the data files that the manifest's entry @owner lists. Each file's
 * checksum is verified first. */
static enum pyr_err visit_batches(const struct backup *backup,
                                  const cJSON *owner,
                                  batch_visit_fn *visit,
                                  void *ctx,
                                  struct pyr_error *reterr)
{
    for (const cJSON *file = manifest_first(owner, "files"); file; file = file->next) {
        struct bytes_mut data = {0};
        TRY(backup_file_read(backup, file, &data, reterr));
        for (struct batch_iter iter = {.rest = {data.data, data.count}};
             batch_iter_try_next(&iter);) {
            visit(ctx, &iter);
        }
        io_free(backup->io, data.data);
    }
    return PYR_OK;
}

/* -- The transactions that --until splits -- */

struct until_search {
    struct backup_cut *cut;
    int64_t start;
    bool has_reached_time;
    cJSON *offsets; /* Maps each producer to the offset of its first batch past the --until time. */
};

static void note_later_batch(void *ctx, const struct batch_iter *iter)
{
    struct until_search *search = ctx;
    const struct batch_header *header = &iter->header;

    bool has_live_records = header->record_count > 0 && batch_offset_end(header) > search->start;
    if (has_live_records && header->max_timestamp > search->cut->backup->options.until_ms) {
        search->has_reached_time = true;
    }
    if (search->has_reached_time && header->producer_id >= 0) {
        producer_map_lower(search->offsets, header->producer_id, header->base_offset);
    }
}

static void note_later_commit(void *ctx, const struct batch_iter *iter)
{
    struct until_search *search = ctx;
    struct marker marker;

    if (txn_cut_read_commit(iter, &marker) &&
        iter->header.base_offset >
            producer_map_get(search->offsets, marker.producer_id, INT64_MAX)) {
        producer_map_lower(search->cut->until, marker.producer_id, marker.number);
    }
}

static enum pyr_err find_split_transactions(struct backup_cut *cut,
                                            const cJSON *partition,
                                            struct pyr_error *reterr)
{
    const struct backup *backup = cut->backup;
    const cJSON *commits = manifest_get(partition, "commits");
    if (backup->options.until_ms == INT64_MAX || !manifest_first(commits, "files")) {
        return PYR_OK;
    }
    struct until_search search = {
        .cut = cut,
        .start = manifest_number(partition, backup->options.includes_deleted ? "first" : "start"),
        .offsets = producer_map_create()};
    enum pyr_err err = visit_batches(backup, partition, note_later_batch, &search, reterr);
    if (err == PYR_OK) {
        err = visit_batches(backup, commits, note_later_commit, &search, reterr);
    }
    cJSON_Delete(search.offsets);
    return err;
}

static void warn_of_cut(struct backup *backup, const char *text)
{
    struct pyr_error warning;
    err_fill(&warning, PYR_ERR_CONDITION, "warning: %s", text);
    backup_warn(backup, &warning, false);
}

/* Return whether any partition of the manifest's entry @topic has a non-empty list @name in its
 * field "commits". */
static bool has_commit_list(const cJSON *topic, const char *name)
{
    for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
        if (manifest_first(manifest_get(one, "commits"), name)) {
            return true;
        }
    }
    return false;
}

enum pyr_err cut_begin(struct backup_cut *cut, struct backup *backup, struct pyr_error *reterr)
{
    const cJSON *first = nullptr;
    bool has_commits = false;
    bool has_other_run = false;
    bool has_attached = false;

    cut->backup = backup;
    cut->until = producer_map_create();
    for (const cJSON *topic = manifest_first(backup->manifest, "topics"); topic;
         topic = topic->next) {
        if (!backup_is_wanted(backup, topic)) {
            continue;
        }
        if (!first) {
            first = topic;
        }
        if (manifest_number(topic, "run") != manifest_number(first, "run")) {
            has_other_run = true;
        }
        if (cJSON_IsTrue(manifest_get(topic, "is_attached"))) {
            has_attached = true;
        }
        if (has_commit_list(topic, "latest")) {
            has_commits = true;
        }
        for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
            TRY(find_split_transactions(cut, one, reterr));
        }
    }
    if (has_commits && has_other_run) {
        warn_of_cut(
            backup,
            "these topics were last copied by different runs, so a transaction that spans them "
            "may be restored in part, and group offsets may be ahead of a job's output");
    }
    if (has_commits && has_attached) {
        warn_of_cut(backup,
                    "the attached topics do not end where the backup does, so a transaction that "
                    "spans both "
                    "may be recovered in part, and group offsets may be ahead of a job's output");
    }
    return PYR_OK;
}

/* -- Partitions -- */

struct offset_search {
    struct backup_cut *cut;
    const cJSON *run_cut;
};

static void note_excluded_commit(void *ctx, const struct batch_iter *iter)
{
    const struct offset_search *search = ctx;
    struct marker marker;

    if (!txn_cut_read_commit(iter, &marker)) {
        return;
    }
    if (txn_cut_excludes(search->run_cut, marker.producer_id, marker.number) ||
        txn_cut_excludes(search->cut->until, marker.producer_id, marker.number)) {
        producer_map_lower(search->cut->offsets, marker.producer_id, marker.first.record.value);
    }
}

enum pyr_err cut_select(struct backup_cut *cut,
                        const cJSON *topic,
                        const cJSON *partition,
                        struct pyr_error *reterr)
{
    const cJSON *commits = manifest_get(partition, "commits");
    struct offset_search search = {cut, manifest_get(topic, "cut")};

    cJSON_Delete(cut->offsets);
    cut->offsets = producer_map_create();
    cut->known_first = manifest_number(commits, "first");
    cut->known_end = manifest_number(commits, "end");
    if (!manifest_first(topic, "cut") && !cut->until->child) {
        return PYR_OK;
    }
    return visit_batches(cut->backup, commits, note_excluded_commit, &search, reterr);
}

bool cut_excludes(struct backup_cut *cut, const struct batch_header *header)
{
    int64_t offset = header->base_offset;

    bool is_known = offset >= cut->known_first && offset < cut->known_end;
    if (batch_is_transactional(header) && !is_known) {
        cut->has_unknown = true;
    }
    return header->producer_id >= 0 &&
           offset >= producer_map_get(cut->offsets, header->producer_id, INT64_MAX);
}

void cut_report(const struct backup_cut *cut)
{
    struct backup *backup = cut->backup;
    bool has_groups = false;
    bool is_compacted = false;

    for (const cJSON *topic = manifest_first(backup->manifest, "topics"); topic;
         topic = topic->next) {
        if (!backup_is_wanted(backup, topic)) {
            continue;
        }
        if (manifest_first(topic, "groups") && !backup->has_original) {
            has_groups = true;
        }
        if (has_commit_list(topic, "compacted")) {
            is_compacted = true;
        }
    }
    if (cut->has_unknown) {
        warn_of_cut(
            backup,
            "version 0.2.0 saved some transactions without their commit markers, so they may "
            "have been restored in part");
    }
    if (cut->has_reached_time && is_compacted) {
        warn_of_cut(
            backup,
            "compaction had removed records before they were backed up, so transactions "
            "before the time of --until may lack their writes to compacted topics and tables");
    }
    if (cut->has_reached_time && has_groups) {
        warn_of_cut(
            backup,
            "the backup has no group offsets from the time of --until, so they may be ahead of a "
            "job's restored output; move them back with pyralog group reset");
    }
}

void cut_release(struct backup_cut *cut)
{
    cJSON_Delete(cut->until);
    cJSON_Delete(cut->offsets);
}
