/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies records. librdkafka returns single records, in runs from one partition. They are encoded
 * into a window of batches for any number of partitions, while librdkafka fetches the next ones.
 */
#include "admin/backup/internal.h"
#include "admin/migrate/migration.h"
#include "client/consumer/fetcher.h"
#include "record/compress.h"
#include "record/validate.h"

enum {
    COPY_BATCH_BYTES = 256 << 10, /* Only a batch with a single record is larger. */
    COPY_BATCH_OFFSETS_MAX = 1 << 20,
    WINDOW_BATCHES_MAX = 512,
    WINDOW_BYTES = 8 << 20,
    POLL_MS = 100,
    LOOKUPS_MAX = 256,
    LOOKUP_MS = 2000, /* Copies without a leader hold up the others this long in each refresh. */
};

struct window {
    struct copy_partition *open; /* The partition of the batch in `builder`, or NULL. */
    struct builder builder;
    int64_t base_offset;
    bool has_append_time;

    uint32_t count;
    size_t bytes;
    struct client_request requests[WINDOW_BATCHES_MAX];
    struct copy_partition *parts[WINDOW_BATCHES_MAX];
    uint8_t data[WINDOW_BYTES + 2 * BATCH_BYTES_MAX]; /* A batch is compressed behind itself. */
    _Alignas(COMPRESS_WORKSPACE_ALIGNMENT) uint8_t workspace[];
};

/* -- Appending -- */

struct window *migrate_window_create(enum batch_codec codec)
{
    struct window *window = calloc(1, sizeof *window + compress_copy_workspace_bytes(codec));
    ASSERT(window);
    return window;
}

static enum pyr_err append_error(const struct copy_partition *part,
                                 const struct pyr_error *error,
                                 struct pyr_error *reterr)
{
    if (error->code == PYR_ERR_DISK_FULL) { /* The node's advice does not apply to a copy. */
        return err_set(reterr, error->code,
                       "in the target, %.*s; add disk space there, or trim the source",
                       (int)strcspn(error->message, ";"), error->message);
    }
    return err_set(reterr, error->code, "cannot append to %s-%" PRId32 ": %s", part->topic->name,
                   part->number, error->message);
}

static enum pyr_err window_send(struct migration *migration, struct pyr_error *reterr)
{
    struct window *window = migration->window;
    struct client *client = migration->client;
    enum pyr_err err = PYR_OK;

    client_call_sync_all(client, window->requests, window->count);
    for (uint32_t index = 0; index < window->count; index++) {
        struct client_request *request = &window->requests[index];
        struct copy_partition *part = window->parts[index];
        if (request->call.error.code == PYR_OK) {
            migration->records += (uint64_t)batch_header_of(request->message.payload).record_count;
            migration->bytes += request->message.payload.count;
            migration->deadline_ns = client_deadline_ns(client, 0);
        } else if (err == PYR_OK) {
            err = append_error(part, &request->call.error, reterr);
        }
        client_call_release(client, &request->call);
        part->stream = (struct client_stream){0};
    }
    window->count = 0;
    window->bytes = 0;
    return err;
}

/* Add the batch of @bytes that follows the window's data. Send the window if it is full. */
static enum pyr_err window_add(struct migration *migration,
                               struct copy_partition *part,
                               size_t bytes,
                               struct pyr_error *reterr)
{
    struct window *window = migration->window;
    const struct bytes batch = {window->data + window->bytes, bytes};
    window->parts[window->count] = part;
    window->requests[window->count++] =
        backup_append_request(migration->client, part->log, &part->stream, batch);
    window->bytes += bytes;
    bool is_full = window->count == WINDOW_BATCHES_MAX || window->bytes >= WINDOW_BYTES;
    return is_full ? window_send(migration, reterr) : PYR_OK;
}

static enum pyr_err seal_batch(struct migration *migration, struct pyr_error *reterr)
{
    struct window *window = migration->window;
    struct copy_partition *part = window->open;
    enum batch_codec codec = migration->options.codec;
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    size_t bytes = 0;
    if (!part) {
        return PYR_OK;
    }
    window->open = NULL;
    identity.base_offset = window->base_offset;
    struct bytes_mut batch = builder_seal(&window->builder, &identity);
    if (window->has_append_time) {
        batch_set_append_time(batch, window->builder.base_timestamp);
    }
    if (codec != BATCH_CODEC_NONE) {
        const struct bytes_mut workspace = {window->workspace,
                                            compress_copy_workspace_bytes(codec)};
        const struct bytes_mut out = {batch.data + batch.count, batch.count};
        bytes = compress_copy_batch(codec, (struct bytes){batch.data, batch.count}, workspace, out);
        memcpy(batch.data, out.data, bytes);
    }
    return window_add(migration, part, bytes > 0 ? bytes : batch.count, reterr);
}

/* Add empty batches up to @offset. */
static enum pyr_err skip_to(struct migration *migration,
                            struct copy_partition *part,
                            int64_t offset,
                            struct pyr_error *reterr)
{
    struct window *window = migration->window;
    while (part->end < offset) {
        TRY(seal_batch(migration, reterr));
        part->end =
            batch_build_gap((struct bytes_mut){window->data + window->bytes, BATCH_HEADER_BYTES},
                            part->end, offset);
        TRY(window_add(migration, part, BATCH_HEADER_BYTES, reterr));
    }
    return PYR_OK;
}

static bool fits_batch(const struct window *window, const struct source_item *item)
{
    return item->offset - window->base_offset < COPY_BATCH_OFFSETS_MAX &&
           item->has_append_time == window->has_append_time &&
           (!item->has_append_time || item->record.timestamp == window->builder.base_timestamp) &&
           window->builder.used + builder_record_bytes_max(&item->record) <= COPY_BATCH_BYTES;
}

/* Check that the first @item from the source is the last record of the copy @part. */
static enum pyr_err check_last(struct copy_partition *part,
                               const struct source_item *item,
                               struct pyr_error *reterr)
{
    int64_t offset = part->last_offset;
    bool is_present = !item->is_end && item->offset == offset;
    if (is_present ? migrate_hash(offset, &item->record) == part->last_hash
                   : part->topic->is_compacted) {
        part->last_offset = -1;
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_FOREIGN,
                   "%s-%" PRId32 ": the source differs from the copy at offset %" PRId64
                   ", so it was truncated or recreated; delete the copy to start over, or skip it "
                   "with --exclude",
                   part->topic->name, part->number, offset);
}

/* Stop copying @part because of @error, until its source starts at @resume_at. */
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
    int64_t start = MIN(part->source_start, part->end);
    struct wire_message trim = {.kind = WIRE_LOG_TRIM,
                                .as.log_trim = {.offset = start, .is_migration = true}};
    if (part->start < start) {
        TRY(client_run(migration->client, &(struct client_route){.partition = part->log}, &trim,
                       NULL, reterr));
        part->start = start;
    }
    return PYR_OK;
}

static enum pyr_err add_item(struct migration *migration,
                             struct copy_partition *part,
                             const struct source_item *item,
                             struct pyr_error *reterr)
{
    struct window *window = migration->window;

    if (part->last_offset >= 0) {
        if (check_last(part, item, reterr) != PYR_OK) {
            return suspend(migration, part, INT64_MAX, reterr);
        }
        /* On a full disk, reading stops again before the next refresh could trim the copy. */
        TRY(migrate_tolerate(migration, trim_copy(migration, part, reterr), reterr));
    }
    if (item->is_end || item->offset - part->end >= COPY_BATCH_OFFSETS_MAX) {
        TRY(skip_to(migration, part, item->offset, reterr));
    }
    if (item->is_end || item->offset < part->end) {
        return PYR_OK;
    }
    if (window->open != part || !fits_batch(window, item)) {
        TRY(seal_batch(migration, reterr));
        builder_init(&window->builder,
                     (struct bytes_mut){window->data + window->bytes, BATCH_BYTES_MAX});
        window->open = part;
        window->base_offset = part->end; /* MIG-1 */
        window->has_append_time = item->has_append_time;
    }
    enum pyr_err err = builder_add_at(&window->builder, &item->record,
                                      (int32_t)(item->offset - window->base_offset), reterr);
    if (err != PYR_OK) {
        window->open = NULL; /* Such a record has started a new batch, which is still empty. */
        (void)err_set(reterr, err,
                      "%s-%" PRId32 ": the record at offset %" PRId64
                      " exceeds 16 MiB without compression; trim the source past it, or skip the "
                      "topic with --exclude",
                      part->topic->name, part->number, item->offset);
        return suspend(migration, part, item->offset + 1, reterr);
    }
    part->end = item->offset + 1;
    return PYR_OK;
}

/* Send what the window holds, unless @err says that filling it has failed. After a failure, the
 * ends of the logs are unknown. */
static enum pyr_err window_finish(struct migration *migration,
                                  enum pyr_err err,
                                  struct pyr_error *reterr)
{
    err = err == PYR_OK ? seal_batch(migration, reterr) : err;
    err = err == PYR_OK ? window_send(migration, reterr) : err;
    if (err == PYR_OK) {
        return PYR_OK;
    }
    memset(migration->window, 0, offsetof(struct window, requests));
    COPY_FOREACH (part, migration) {
        /* A partition that has delivered nothing yet keeps its turn to be checked and trimmed. */
        if (err != PYR_ERR_DISK_FULL || part->last_offset < 0) {
            migrate_stop(migration, part);
        }
    }
    return err;
}

/* Add records until there are no more, or a full window has been sent. */
static enum pyr_err fill_window(struct migration *migration, struct pyr_error *reterr)
{
    uint64_t sent_bytes = migration->bytes;
    for (int wait_ms = POLL_MS; migration->bytes == sent_bytes; wait_ms = 0) {
        struct source_item item = {0};
        enum pyr_err err = source_poll(&migration->source, wait_ms, &item, reterr);
        if (!item.topic) {
            return err;
        }
        struct copy_partition *part =
            &((struct copy_topic *)item.topic)->partitions[item.partition];
        part->is_denied = err == PYR_ERR_DENIED;
        TRY(err == PYR_OK ? add_item(migration, part, &item, reterr)
                          : suspend(migration, part, 0, reterr));
    }
    return PYR_OK;
}

enum pyr_err migrate_copy(struct migration *migration, struct pyr_error *reterr)
{
    return window_finish(migration, fill_window(migration, reterr), reterr);
}

/* -- Starting and stopping -- */

/* Look up the offsets at @position, which is RD_KAFKA_OFFSET_BEGINNING or RD_KAFKA_OFFSET_END. */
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
    if (!topic->reader) {
        rd_kafka_topic_conf_t *conf = source->rd.default_topic_conf_dup(source->reader);
        source->rd.topic_conf_set_opaque(conf, topic);
        topic->reader = source->rd.topic_new(source->reader, topic->name, conf);
    }
    part->is_reading =
        topic->reader &&
        source->rd.consume_start_queue(topic->reader, part->number, offset, source->records) == 0;
    return part->is_reading ? PYR_OK
                            : source_check(source, source->rd.last_error(), topic->name, reterr);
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
    if (part->end < 0) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "%s-%" PRId32 ": cannot find the end of the copy; check that it has a "
                       "leader in the target, and that you may read it",
                       part->topic->name, part->number);
    }
    if (part->source_end < part->end) { /* A deposed leader may also say so. */
        migrate_stop(migration, part);
        return err_set(reterr, PYR_ERR_BUSY,
                       "%s-%" PRId32 ": the source ends before offset %" PRId64
                       ", where the copy ends; if that lasts, it was truncated or recreated",
                       part->topic->name, part->number, part->end);
    }
    if (!part->is_reading) {
        if (part->end > 0 && part->end < part->source_start) {
            migrate_warn(migration,
                         "%s-%" PRId32 ": the source deleted offsets %" PRId64 " to %" PRId64
                         " before they were copied",
                         part->topic->name, part->number, part->end, part->source_start - 1);
            TRY(trim_copy(migration, part, reterr)); /* The gap needs disk space. */
        }
        TRY(window_finish(migration, skip_to(migration, part, part->source_start, reterr), reterr));
        TRY(migrate_find_last(migration, part, reterr));
        TRY(migrate_read(migration, part, part->last_offset >= 0 ? part->last_offset : part->end,
                         reterr));
    }
    bool is_checked = part->last_offset < 0 || part->verified == part->end;
    return is_checked ? trim_copy(migration, part, reterr) : PYR_OK;
}

/* Look up the end offset in the target cluster of each partition that is not being copied. */
static enum pyr_err find_ends(struct migration *migration, struct pyr_error *reterr)
{
    struct copy_partition *parts[LOOKUPS_MAX];
    struct client_partition *logs[LOOKUPS_MAX];
    int64_t ends[LOOKUPS_MAX];
    uint32_t timeout_ms = migration->options.cuts_over ? 0 : LOOKUP_MS;
    uint32_t count = 0;

    COPY_FOREACH (part, migration) {
        parts[count] = part;
        logs[count] = part->log;
        count += !part->is_reading;
        if (count == 0 || (count < LOOKUPS_MAX && migrate_next(migration, part))) {
            continue;
        }
        TRY(client_find_ends(migration->client, logs, count, timeout_ms, ends, reterr));
        for (; count > 0; count--) {
            parts[count - 1]->end = ends[count - 1];
        }
    }
    return PYR_OK;
}

enum pyr_err migrate_resume(struct migration *migration, struct pyr_error *reterr)
{
    /* The copies' ends come first, since another run may be appending to them. */
    TRY(find_ends(migration, reterr));
    TRY(migrate_find_bounds(migration, reterr));
    COPY_FOREACH (part, migration) {
        migration->is_refreshed &= !part->is_denied;
        if (part->source_start < part->resume_at) {
            migration->is_refreshed = false;
            continue;
        }
        TRY(migrate_tolerate(migration, resume_partition(migration, part, reterr), reterr));
    }
    return PYR_OK;
}
