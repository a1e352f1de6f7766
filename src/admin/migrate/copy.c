/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the records of a migration. librdkafka returns the source's records one at a time, usually
 * many in a row from the same partition. The importer (admin/import/import.h) packs them into
 * batches and appends those, while librdkafka fetches the next ones.
 */
#include "admin/migrate/migration.h"
#include "client/consumer/fetcher.h"

enum {
    POLL_MS = 100,     /* How long to wait for the first record when the import buffer is empty. */
    LOOKUPS_MAX = 256, /* Maximum number of end offsets that are looked up together. */
    /* The timeout for looking up end offsets in this cluster. A partition without a leader delays
     * each periodic refresh by this long. */
    LOOKUP_MS = 2000,
};

/* -- Appending -- */

/* When copying of @part resumes, check that the first @item from the source equals the last record
 * that was copied. This detects a source partition that was truncated or recreated. */
static enum pyr_err check_last(struct copy_partition *part,
                               const struct source_item *item,
                               struct pyr_error *reterr)
{
    int64_t offset = part->last_offset;
    bool is_present = !item->is_end && item->at.offset == offset;
    bool is_match = is_present && migrate_hash(offset, &item->at.record) == part->last_hash;
    bool may_be_compacted = !is_present && part->topic->is_compacted;
    if (is_match || may_be_compacted) {
        part->must_check_last = false;
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_FOREIGN,
                   "%s-%" PRId32 ": the source differs from the copy at offset %" PRId64
                   ", so it was truncated or recreated; delete the copy to start over, or skip it "
                   "with --exclude",
                   part->topic->name, part->number, offset);
}

/* Stop copying @part because of @error, until its log start offset in the source has reached
 * @resume_at. */
static enum pyr_err suspend(struct migration *migration,
                            struct copy_partition *part,
                            int64_t resume_at,
                            const struct pyr_error *error)
{
    migrate_stop(migration, part);
    part->resume_at = resume_at;
    return migrate_tolerate(migration, error->code, error);
}

static enum pyr_err trim_copy(struct migration *migration,
                              struct copy_partition *part,
                              struct pyr_error *reterr)
{
    int64_t start = MIN(part->source_start, part->copy.end);
    struct wire_message trim = {.kind = WIRE_LOG_TRIM,
                                .as.log_trim = {.offset = start, .is_migration = true}};
    if (part->start < start) {
        TRY(client_run(migration->client, &(struct client_route){.partition = part->copy.log},
                       &trim, nullptr, reterr));
        part->start = start;
    }
    return PYR_OK;
}

static enum pyr_err add_item(struct migration *migration,
                             struct copy_partition *part,
                             const struct source_item *item,
                             struct pyr_error *reterr)
{
    bool is_too_large = false;

    if (part->must_check_last) {
        if (check_last(part, item, reterr) != PYR_OK) {
            return suspend(migration, part, INT64_MAX, reterr);
        }
        /* Delete the records that the source has deleted now, instead of at the next periodic
         * refresh. If the disk is full, the next append fails and stops this partition, so the
         * refresh would never get to free the space. */
        TRY(migrate_tolerate(migration, trim_copy(migration, part, reterr), reterr));
    }
    if (item->is_end) {
        return import_skip_to(migration->importer, &part->copy, item->at.offset, reterr);
    }
    if (item->at.offset >= part->copy.end) {
        bool may_copy = false;
        TRY(migrate_await_schemas(migration, part, &item->at, &may_copy, reterr));
        if (!may_copy) {
            migrate_stop(migration, part);
            return import_skip_to(migration->importer, &part->copy, item->at.offset, reterr);
        }
        TRY(import_record(migration->importer, &part->copy, &item->at, &is_too_large, reterr));
    }
    if (is_too_large) {
        err_fill(reterr, PYR_ERR_TOO_LARGE,
                 "%s-%" PRId32 ": the record at offset %" PRId64
                 " exceeds 16 MiB without compression; trim the source past it, or skip the "
                 "topic with --exclude",
                 part->topic->name, part->number, item->at.offset);
        return suspend(migration, part, item->at.offset + 1, reterr);
    }
    return PYR_OK;
}

/* Reword @error, which an append to @part has returned, for the user of a migration. */
static void explain_append(const struct copy_partition *part, struct pyr_error *error)
{
    const struct pyr_error cause = *error;

    /* Replace the node's advice, which does not apply to a topic that is being migrated. */
    if (cause.code == PYR_ERR_DISK_FULL) {
        err_fill(error, cause.code, "in the target, %.*s; add disk space there, or trim the source",
                 (int)strcspn(cause.message, ";"), cause.message);
    } else {
        err_wrap(error, "cannot append to %s-%" PRId32, part->topic->name, part->number);
    }
}

/* Append the batches that the importer has queued, unless @err says that queuing them has failed.
 * After any failure, stop reading the partitions, because their end offsets must be looked up
 * again. */
static enum pyr_err window_finish(struct migration *migration,
                                  enum pyr_err err,
                                  struct pyr_error *reterr)
{
    if (err == PYR_OK) {
        err = import_flush(migration->importer, reterr);
    }
    migration->deadline_ns =
        MAX(import_totals_of(migration->importer).deadline_ns, migration->deadline_ns);
    if (err == PYR_OK) {
        return PYR_OK;
    }
    const struct import_partition *failed = import_discard(migration->importer);
    COPY_FOREACH (part, migration) {
        if (&part->copy == failed) {
            explain_append(part, reterr);
        }
        /* On a full disk, keep reading a partition whose last copied record has yet to be compared
         * with the source. After that comparison, add_item() deletes the partition's old records,
         * which frees space. */
        if (err != PYR_ERR_DISK_FULL || !part->must_check_last) {
            migrate_stop(migration, part);
        }
    }
    return err;
}

/* Pass records from the source to the importer, until no more have arrived or the importer has
 * appended a full buffer of batches. */
static enum pyr_err fill_window(struct migration *migration, struct pyr_error *reterr)
{
    uint64_t sent_bytes = import_totals_of(migration->importer).bytes;
    for (int wait_ms = POLL_MS; import_totals_of(migration->importer).bytes == sent_bytes;
         wait_ms = 0) {
        struct source_item item = {0};
        enum pyr_err err = source_poll(&migration->source, wait_ms, &item, reterr);
        if (!item.topic) {
            return err;
        }
        struct copy_partition *part =
            &((struct copy_topic *)item.topic)->partitions[item.partition];
        part->is_denied = err == PYR_ERR_DENIED;
        if (err == PYR_OK) {
            TRY(add_item(migration, part, &item, reterr));
        } else {
            TRY(suspend(migration, part, 0, reterr));
        }
    }
    return PYR_OK;
}

enum pyr_err migrate_copy(struct migration *migration, struct pyr_error *reterr)
{
    return window_finish(migration, fill_window(migration, reterr), reterr);
}

/* -- Starting and stopping -- */

/* Look up the start offset (@position is RD_KAFKA_OFFSET_BEGINNING) or the end offset
 * (RD_KAFKA_OFFSET_END) of all copied partitions in the source cluster. */
static enum pyr_err find_offsets(struct migration *migration,
                                 int64_t position,
                                 struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    rd_kafka_topic_partition_list_t *list = source->rd.topic_partition_list_new(0);
    rd_kafka_resp_err_t code = RD_KAFKA_RESP_ERR_NO_ERROR;

    COPY_FOREACH (part, migration) {
        if (part->is_offline) {
            continue;
        }
        rd_kafka_topic_partition_t *row =
            source->rd.topic_partition_list_add(list, part->topic->name, part->number);
        row->offset = position;
        row->opaque = position == RD_KAFKA_OFFSET_END ? &part->source_end : &part->source_start;
    }
    if (list->cnt > 0) {
        code = source->rd.offsets_for_times(source->admin, list, source->timeout_ms);
    }
    for (int index = 0; index < list->cnt && !code; index++) {
        const rd_kafka_topic_partition_t *row = &list->elems[index];
        if (row->err || row->offset < 0) {
            code = row->err ? row->err : RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE;
        } else {
            *(int64_t *)row->opaque = row->offset;
        }
    }
    source->rd.topic_partition_list_destroy(list);
    return source_check(source, code, "the start and end offsets", reterr);
}

enum pyr_err migrate_find_bounds(struct migration *migration, struct pyr_error *reterr)
{
    TRY(find_offsets(migration, RD_KAFKA_OFFSET_BEGINNING, reterr));
    return find_offsets(migration, RD_KAFKA_OFFSET_END, reterr);
}

enum pyr_err migrate_read(struct migration *migration,
                          struct copy_partition *part,
                          int64_t offset,
                          struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    struct copy_topic *topic = part->topic;
    ASSERT(!part->is_reading);
    ASSERT(offset >= 0); /* librdkafka gives negative offsets other meanings. */

    if (!topic->reader) {
        rd_kafka_topic_conf_t *conf = source->rd.default_topic_conf_dup(source->reader);
        source->rd.topic_conf_set_opaque(conf, topic);
        topic->reader = source->rd.topic_new(source->reader, topic->name, conf);
    }
    part->is_reading =
        topic->reader &&
        source->rd.consume_start_queue(topic->reader, part->number, offset, source->records) == 0;
    if (!part->is_reading) {
        return source_check(source, source->rd.last_error(), topic->name, reterr);
    }
    return PYR_OK;
}

void migrate_stop(struct migration *migration, struct copy_partition *part)
{
    if (part->is_reading) { /* This also discards the records that have been fetched. */
        (void)migration->source.rd.consume_stop(part->topic->reader, part->number);
        part->is_reading = false;
    }
}

void migrate_stop_all(struct migration *migration)
{
    COPY_FOREACH (part, migration) {
        migrate_stop(migration, part);
    }
}

static enum pyr_err resume_partition(struct migration *migration,
                                     struct copy_partition *part,
                                     struct pyr_error *reterr)
{
    if (part->is_offline) {
        return err_set(reterr, PYR_ERR_BUSY, "%s: a partition has no leader in the source",
                       part->topic->name);
    }
    if (part->copy.end < 0) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "%s-%" PRId32 ": cannot find the end of the copy; check that it has a "
                       "leader in the target, and that you may read it",
                       part->topic->name, part->number);
    }
    /* The source ends before the copy does. Return an error that is retried, because the end offset
     * may just be stale, from a deposed leader in the source. */
    if (part->source_end < part->copy.end) {
        migrate_stop(migration, part);
        return err_set(reterr, PYR_ERR_BUSY,
                       "%s-%" PRId32 ": the source ends before offset %" PRId64
                       ", where the copy ends; if that lasts, it was truncated or recreated",
                       part->topic->name, part->number, part->copy.end);
    }
    if (!part->is_reading) {
        if (part->copy.end > 0 && part->copy.end < part->source_start) {
            migrate_warn(migration,
                         "%s-%" PRId32 ": the source deleted offsets %" PRId64 " to %" PRId64
                         " before they were copied",
                         part->topic->name, part->number, part->copy.end, part->source_start - 1);
            /* Delete the copy's old records first, to free disk space. Skipping the lost offsets
             * needs some, because it appends empty batches. */
            TRY(trim_copy(migration, part, reterr));
        }
        enum pyr_err err =
            import_skip_to(migration->importer, &part->copy, part->source_start, reterr);
        TRY(window_finish(migration, err, reterr));
        TRY(migrate_find_last(migration, part, reterr));
        int64_t offset = part->must_check_last ? part->last_offset : part->copy.end;
        TRY(migrate_read(migration, part, offset, reterr));
    }
    bool is_checked = !part->must_check_last || part->verified == part->copy.end;
    if (is_checked) {
        TRY(trim_copy(migration, part, reterr));
    }
    return PYR_OK;
}

/* Look up the end offset in the target cluster of each migrated partition that is not currently
 * being read from the source. */
static enum pyr_err find_ends(struct migration *migration, struct pyr_error *reterr)
{
    struct copy_partition *parts[LOOKUPS_MAX];
    struct client_partition *logs[LOOKUPS_MAX];
    int64_t ends[LOOKUPS_MAX];
    uint32_t timeout_ms = migration->options.cuts_over ? 0 : LOOKUP_MS;
    uint32_t count = 0;

    COPY_FOREACH (part, migration) {
        if (!part->is_reading) {
            parts[count] = part;
            logs[count] = part->copy.log;
            count++;
        }
        bool is_last = !migrate_next(migration, part);
        bool must_look_up = count == LOOKUPS_MAX || (is_last && count > 0);
        if (!must_look_up) {
            continue;
        }
        TRY(client_find_ends(migration->client, logs, count, timeout_ms, ends, reterr));
        for (; count > 0; count--) {
            import_continue(&parts[count - 1]->copy, ends[count - 1]);
        }
    }
    return PYR_OK;
}

enum pyr_err migrate_resume(struct migration *migration, struct pyr_error *reterr)
{
    /* Look up the end offsets in this cluster before those in the source. Another migration process
     * may be appending, so in the opposite order a copy could seem to be ahead of its source. */
    TRY(find_ends(migration, reterr));
    TRY(migrate_find_bounds(migration, reterr));
    COPY_FOREACH (part, migration) {
        if (part->is_denied) {
            migration->is_refreshed = false;
        }
        if (part->source_start < part->resume_at) {
            migration->is_refreshed = false;
            continue;
        }
        TRY(migrate_tolerate(migration, resume_partition(migration, part, reterr), reterr));
    }
    return PYR_OK;
}
