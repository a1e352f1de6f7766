/* SPDX-License-Identifier: Apache-2.0 */
#include "client/consumer/fetcher.h"

#include <inttypes.h>
#include <pthread.h>

#include "client/consumer/epoch_history.h"
#include "client/internal.h"
#include "io/memory.h"
#include "record/compress.h"

struct client_reader {
    struct client *client;
    struct client_reader_options options;
    int64_t offset;      /* The offset of the next record to return. */
    int64_t offset_next; /* End of the current response, where the next fetch starts. */
    int64_t committed;
    int64_t start;
    /* The offset up to which the log was compacted, as of the last fetch response; 0 if unknown.
     * The next request sends it back, so that the node can detect whether compaction has removed a
     * tombstone that this reader has not yet read. */
    int64_t cleaned_to;
    struct epoch_history history;
    /* The log whose leader epochs are in `history`. It changes if the topic is recreated. */
    struct log_id log;
    /* Offset at which the records already read diverge from the leader's log, according to the last
     * response; -1: no divergence. */
    int64_t diverged_at;
    /* True if the next fetch is the first at this position. That fetch does not long-poll, so the
     * reader learns the log's bounds at once. */
    bool is_fresh;
    bool is_idle; /* The last fetch has found no new records. */
    /* The fetch offset was past the log end of a replica that may lag, so ask the leader next. */
    bool needs_leader_check;
    bool is_resolving; /* A seek to `position` is pending: its offset has not been looked up yet. */
    enum client_position position;
    int64_t timestamp_ms;

    /* The error with which a node refused the fetch that is being retried, if there was one. */
    struct pyr_error refusal;
    struct client_call fetch;
    bool is_fetching;     /* `fetch` was started and its result not yet consumed. */
    bool is_obsolete;     /* The reader has moved just as `fetch` completed. */
    pthread_mutex_t lock; /* Held by the callback of `fetch`. Guards is_closed. */
    struct client_waiter ended;
    _Atomic bool has_ended; /* `fetch` has completed. */
    bool is_closed; /* The reader was closed just as `fetch` completed; its callback frees it. */

    struct transport_buffer *frame; /* The current response. */
    struct bytes rest;              /* Unread batches of the current response. */
    struct record_iter walk;
    bool is_walking;
    bool returns_markers;
    struct reader_batch batch;
    void *decompressed;    /* Decompressed records of the current batch. */
    int64_t charged_bytes; /* The size of `decompressed`. */
};

/* -- Fetching -- */

static void reader_free(struct client_reader *reader)
{
    client_call_release(reader->client, &reader->fetch);
    (void)pthread_mutex_destroy(&reader->lock);
    io_free(reader->client->io, reader);
}

static void fetch_done(struct client_call *call)
{
    struct client_reader *reader = call->ctx;

    (void)pthread_mutex_lock(&reader->lock);
    ASSERT(!reader->has_ended);
    if (reader->is_closed) {
        (void)pthread_mutex_unlock(&reader->lock);
        reader_free(reader);
        return;
    }
    reader->has_ended = true;
    if (!reader->options.on_response) {
        /* Unlock first, or the woken thread could have to sleep again for the lock. */
        (void)pthread_mutex_unlock(&reader->lock);
        client_waiter_post(&reader->ended);
        return;
    }
    client_waiter_post(&reader->ended);
    /* Call back under the lock, so that the reader cannot be closed meanwhile. */
    reader->options.on_response(reader->options.on_response_ctx);
    (void)pthread_mutex_unlock(&reader->lock);
}

/* Start sending @message to the partition's leader. */
static enum pyr_err reader_send(struct client_reader *reader,
                                struct wire_message *message,
                                struct pyr_error *reterr)
{
    /* An idle reader saves the pings, and so notices a frozen leader up to a second later. */
    bool is_idle_fetch = reader->is_idle && message->kind == WIRE_FETCH;
    ASSERT(!reader->is_fetching);

    reader->fetch = (struct client_call){
        .target = CLIENT_LEADER,
        .partition = reader->options.partition,
        .lane = lane_of(reader->options.lane, true),
        .is_idempotent = true,
        .deadline_ns = client_deadline_ns(reader->client, 0),
        .hold_ns = is_idle_fetch ? message->as.fetch.wait_ms * (uint64_t)NS_PER_MS : 0,
        .done = fetch_done,
        .ctx = reader,
    };
    reader->is_fetching = true;
    enum pyr_err err = client_call_start(reader->client, &reader->fetch, message, nullptr, reterr);
    reader->is_fetching = err == PYR_OK;
    return err;
}

/* Start a fetch at offset_next. */
static enum pyr_err fetch_start(struct client_reader *reader, struct pyr_error *reterr)
{
    static const uint8_t levels[] = {[PYR_LEVEL_LOCAL] = WIRE_LEVEL_LOCAL,
                                     [PYR_LEVEL_LEADER] = WIRE_LEVEL_LEADER,
                                     [PYR_LEVEL_QUORUM] = WIRE_LEVEL_QUORUM};
    const struct client_reader_options *options = &reader->options;
    /* Limit the fetch's long-poll wait to half the client timeout, so that it returns in time. */
    uint32_t half_ms = reader->client->timeout_ms / 2;
    uint32_t wait_ms = MIN(half_ms, CLIENT_FETCH_WAIT_MS);
    struct log_id log = client_partition_log(reader->client, options->partition);
    if (!log_id_equal(&log, &reader->log)) {
        reader->log = log;
        reader->history.count = 0;
    }
    struct wire_message message = {
        .kind = WIRE_FETCH,
        .as.fetch = {.log = log,
                     .offset = reader->offset_next,
                     .epoch = epoch_history_epoch_before(&reader->history, reader->offset_next),
                     .cleaned_to = reader->cleaned_to,
                     .bytes_max = options->bytes_max,
                     .bytes_min = 1,
                     .reads_uncommitted = options->reads_uncommitted,
                     .wait_ms = reader->is_fresh ? 0 : wait_ms,
                     .level =
                         reader->needs_leader_check ? WIRE_LEVEL_LEADER : levels[options->level]}};
    ASSERT(!reader->is_resolving);

    reader->is_fresh = false;
    return reader_send(reader, &message, reterr);
}

static uint64_t deadline_of(const struct client_reader *reader, uint32_t timeout_ms)
{
    return timeout_ms == 0 ? 0 : client_deadline_ns(reader->client, timeout_ms);
}

/* Wait for the in-flight fetch. Return false if @deadline_ns passes first. */
static bool fetch_wait(struct client_reader *reader, uint64_t deadline_ns)
{
    ASSERT(reader->is_fetching);

    if (!client_waiter_wait(&reader->ended, deadline_ns)) {
        return false;
    }
    reader->is_fetching = false;
    reader->has_ended = false;
    return true;
}

/* Wait for an obsolete fetch, if there is one, and drop its result. Return false if @deadline_ns
 * passes first. */
static bool obsolete_fetch_drop(struct client_reader *reader, uint64_t deadline_ns)
{
    if (reader->is_obsolete && fetch_wait(reader, deadline_ns)) {
        client_call_release(reader->client, &reader->fetch);
        reader->is_obsolete = false;
    }
    return !reader->is_obsolete;
}

/* Resolve the pending seek position to an offset. Every read starts here. */
static enum pyr_err position_resolve(struct client_reader *reader,
                                     uint64_t deadline_ns,
                                     struct pyr_error *reterr)
{
    if (!obsolete_fetch_drop(reader, deadline_ns)) {
        return err_set(reterr, PYR_ERR_TIMEOUT, "timed out waiting for records");
    }
    while (reader->is_resolving) {
        if (!reader->is_fetching) {
            struct wire_message message = list_offsets_request(
                reader->client, reader->options.partition, reader->position, reader->timestamp_ms);
            TRY(reader_send(reader, &message, reterr));
        }
        if (!fetch_wait(reader, deadline_ns)) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "timed out looking up the start offset");
        }
        enum pyr_err err = list_offsets_result(&reader->fetch, &reader->offset, reterr);
        client_call_release(reader->client, &reader->fetch);
        reader->is_resolving = err != PYR_OK;
        reader->offset_next = reader->offset;
        /* The reader starts afresh at this position, so it needs none of the tombstones that
         * compaction has already removed. Disable the check for missed tombstones, except at the
         * end of the log, where any that it finds were removed later. */
        bool is_end =
            (reader->position & ~(unsigned)CLIENT_POSITION_UNCOMMITTED) == CLIENT_POSITION_END;
        reader->cleaned_to = is_end ? 1 : INT64_MAX;
        TRY(err == PYR_ERR_TIMEOUT ? PYR_OK : err);
    }
    return PYR_OK;
}

static bool reader_charge(struct client_reader *reader, int64_t bytes)
{
    const struct reader_budget *budget = reader->options.budget;
    bool has_budget = budget && budget->charge;
    if (bytes != 0 && has_budget && !budget->charge(budget->ctx, bytes)) {
        return false;
    }
    reader->charged_bytes += bytes;
    return true;
}

static void decompressed_free(struct client_reader *reader)
{
    const struct reader_budget *budget = reader->options.budget;
    size_t bytes = (size_t)reader->charged_bytes;
    bool has_budget = budget && budget->charge;
    if (has_budget && reader->decompressed && bytes > MIB) {
        /* Return the buffer's pages to the kernel. Otherwise malloc would keep up to 32 MiB of
         * freed memory for each thread, outside all memory limits. */
        io_discard_pages((struct bytes_mut){reader->decompressed, bytes});
    }
    io_free(reader->client->io, reader->decompressed);
    reader->decompressed = nullptr;
    (void)reader_charge(reader, -reader->charged_bytes);
}

static void response_release(struct client_reader *reader)
{
    transport_buffer_release(reader->frame);
    decompressed_free(reader);
    reader->frame = nullptr;
    reader->rest = (struct bytes){0};
    reader->is_walking = false;
}

/* Validate @batches, fetched from *@offset, and advance *@offset past them. Base offsets are not
 * checksummed, so check that they increase and stay below @offset_next, where the response ends
 * (RDR-1). Gaps between offsets are allowed, because compaction removes records. */
static enum pyr_err batches_validate(struct bytes batches,
                                     struct epoch_history *history,
                                     int64_t *offset,
                                     int64_t offset_next,
                                     struct pyr_error *reterr)
{
    int64_t next = *offset;

    while (batches.count > 0) {
        struct batch_header header = {0};
        enum pyr_err err = batch_header_read(batches, &header, reterr);
        if (err != PYR_OK) {
            return err == PYR_ERR_OUT_OF_RANGE ? err_recode(reterr, PYR_ERR_CORRUPT) : err;
        }
        if (!batch_offsets_are_valid(&header)) {
            return err_set(reterr, PYR_ERR_CORRUPT, "fetched batch has an invalid offset range");
        }
        bool overlaps = next != *offset && header.base_offset < next;
        if (overlaps || batch_offset_end(&header) <= next ||
            batch_offset_end(&header) > offset_next) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "offset %" PRId64 " was expected, but a batch starting at %" PRId64
                           " arrived",
                           next, header.base_offset);
        }
        epoch_history_record(history, header.epoch, header.base_offset);
        next = batch_offset_end(&header);
        batches = bytes_after(batches, header.bytes);
    }
    if (offset_next > next) {
        /* Compaction has removed the records in this gap, so their leader epoch is unknown. */
        epoch_history_record(history, 0, next);
    }
    *offset = MAX(offset_next, next);
    return PYR_OK;
}

static bool is_past_end(const struct client_reader *reader, int64_t offset)
{
    return reader->options.offset_end > 0 && offset >= reader->options.offset_end;
}

/* Return whether the fetch response says that the leader's log diverges from what @reader has read.
 * If so, store the offset of the divergence in reader->diverged_at. */
static bool divergence_check(struct client_reader *reader)
{
    const struct wire_fetch_response *response = &reader->fetch.response.as.fetch_response;
    reader->diverged_at = -1;
    if (reader->fetch.response.kind == WIRE_FETCH_RESPONSE && response->has_diverged) {
        /* epoch_history_truncate() modifies the history, so give it a copy. The reader must keep
         * its old history, so that every later fetch reports the same divergence until the
         * application seeks back to the divergence offset. */
        struct epoch_history history = reader->history;
        reader->diverged_at = epoch_history_truncate(
            &history, reader->offset_next, response->divergence.epoch, response->divergence.end);
    }
    return reader->diverged_at >= 0;
}

/* Process the response of the completed fetch: check its error, validate its batches, and make them
 * the next ones that @reader returns. */
static enum pyr_err response_accept(struct client_reader *reader, struct pyr_error *reterr)
{
    struct client_call *fetch = &reader->fetch;
    const struct wire_fetch_response *response = &fetch->response.as.fetch_response;
    ASSERT(!reader->is_fetching);
    ASSERT(!reader->is_obsolete); /* RDR-1 */

    if (fetch->response.kind == WIRE_FETCH_RESPONSE) {
        reader->committed = response->offset_committed;
        reader->start = response->offset_start;
    }
    bool is_outside = !divergence_check(reader) && fetch->error.code == PYR_ERR_OUT_OF_RANGE;
    bool is_behind = is_outside && reader->offset_next > reader->committed;
    reader->needs_leader_check =
        is_behind && !reader->needs_leader_check && reader->options.level == PYR_LEVEL_LOCAL;
    if (reader->needs_leader_check) {
        return PYR_OK; /* The caller fetches again, this time from the leader. */
    }
    if (is_outside && (is_behind || reader->offset_next < reader->start)) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " is out of range: the log has %" PRId64 " to %" PRId64,
                       reader->offset_next, reader->start, reader->committed - 1);
    }
    TRY(client_result(&fetch->error, reterr));
    reader->refusal.code = PYR_OK;
    int64_t offset_before = reader->offset_next;
    TRY(batches_validate(fetch->response.payload, &reader->history, &reader->offset_next,
                         response->offset_next, reterr));
    reader->is_idle = reader->offset_next == offset_before;
    if (reader->is_idle) {
        return PYR_OK;
    }
    reader->cleaned_to = response->cleaned_to;
    if (fetch->response.payload.count > 0) {
        reader->frame = fetch->response_frame;
        reader->rest = fetch->response.payload;
        fetch->response_frame = nullptr;
    } else {
        reader->offset = reader->offset_next;
    }
    return PYR_OK;
}

void client_reader_explain_timeout(struct client_reader *reader, struct pyr_error *reterr)
{
    client_lock(reader->client);
    if (reader->is_fetching && reader->fetch.error.code == PYR_ERR_BUSY) {
        reader->refusal = reader->fetch.error;
    }
    client_unlock(reader->client);
    if (reader->refusal.code != PYR_OK) {
        err_fill(reterr, PYR_ERR_TIMEOUT, "timed out: %s", reader->refusal.message);
    }
}

static enum pyr_err timeout_error(struct client_reader *reader,
                                  uint64_t deadline_ns,
                                  struct pyr_error *reterr)
{
    err_fill(reterr, PYR_ERR_TIMEOUT, "timed out waiting for records");
    if (deadline_ns > 0) {
        client_reader_explain_timeout(reader, reterr);
    }
    return PYR_ERR_TIMEOUT;
}

/* Fetch until @reader has at least one unread batch, or has reached the end of its range. */
static enum pyr_err batches_fill(struct client_reader *reader,
                                 uint64_t deadline_ns,
                                 struct pyr_error *reterr)
{
    while (reader->rest.count == 0 && !is_past_end(reader, reader->offset)) {
        response_release(reader);
        if (!reader->is_fetching) {
            TRY(fetch_start(reader, reterr));
        }
        if (!fetch_wait(reader, deadline_ns)) {
            return timeout_error(reader, deadline_ns, reterr);
        }
        enum pyr_err err = response_accept(reader, reterr);
        client_call_release(reader->client, &reader->fetch);
        /* Repeat a fetch that has timed out. A caller that gets PYR_ERR_TIMEOUT waits for the next
         * response, so there must be one. */
        TRY(err == PYR_ERR_TIMEOUT ? PYR_OK : err);
        if (reader->frame && !is_past_end(reader, reader->offset_next)) {
            IGNORE_ERROR(fetch_start(reader, nullptr), "the next read starts the fetch");
        }
    }
    return PYR_OK;
}

void client_reader_prefetch(struct client_reader *reader)
{
    if (!reader->is_fetching || reader->is_obsolete || reader->is_resolving || reader->frame) {
        return;
    }
    (void)pthread_mutex_lock(&reader->lock);
    bool has_response = reader->has_ended && reader->fetch.error.code == PYR_OK;
    (void)pthread_mutex_unlock(&reader->lock);
    if (has_response && batches_fill(reader, 0, nullptr) != PYR_OK) {
        /* There are no records yet, or the response is invalid, which the next read finds again. */
    }
}

/* -- Records -- */

static enum pyr_err records_decompress(struct client_reader *reader,
                                       const struct batch_header *header,
                                       struct bytes compressed,
                                       struct bytes *ret_records,
                                       struct pyr_error *reterr)
{
    struct io *io = reader->client->io;
    enum batch_codec codec = batch_codec(header);
    size_t workspace_bytes = compress_decode_workspace_bytes(codec);
    size_t bytes = 0;

    TRY(compress_decoded_bytes_max(codec, compressed, &bytes, reterr));
    decompressed_free(reader);
    if (!reader_charge(reader, (int64_t)bytes)) {
        return err_set(reterr, PYR_ERR_TIMEOUT,
                       "timed out waiting for memory to decompress a batch");
    }
    reader->decompressed = io_alloc_raw(io, bytes, COMPRESS_WORKSPACE_ALIGNMENT);
    void *workspace = io_alloc_raw(io, workspace_bytes + 1, COMPRESS_WORKSPACE_ALIGNMENT);
    if (!reader->decompressed || !workspace) {
        io_free(io, workspace);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while decompressing a batch");
    }
    enum pyr_err err =
        compress_decode(codec, compressed, (struct bytes_mut){workspace, workspace_bytes},
                        (struct bytes_mut){reader->decompressed, bytes}, &bytes, reterr);
    io_free(io, workspace);
    *ret_records = (struct bytes){reader->decompressed, bytes};
    return err;
}

/* Verify the next unread batch of the fetch response, and start iterating over its records. A
 * corrupt batch is not consumed. */
static enum pyr_err batch_open(struct client_reader *reader, struct pyr_error *reterr)
{
    struct batch_header header;
    struct bytes batch = reader->rest;
    enum pyr_err err = batch_read_verified(batch, &header, reterr);
    ASSERT(!reader->is_walking);
    if (err != PYR_OK) {
        err_wrap(reterr, "offset %" PRId64, reader->offset);
        return err;
    }
    reader->batch.epoch = header.epoch;
    reader->batch.producer_id = batch_is_transactional(&header) ? header.producer_id : -1;
    reader->batch.is_marker =
        reader->returns_markers && batch_kind(&header) == BATCH_MARKER &&
        marker_read((struct bytes){batch.data, header.bytes}, &header, &reader->batch.marker);
    bool is_read = (!batch_is_control(&header) || reader->batch.is_marker) &&
                   batch_offset_end(&header) > reader->offset;
    struct bytes records = is_read ? batch_records(batch, &header) : (struct bytes){0};
    if (is_read && batch_codec(&header) != BATCH_CODEC_NONE) {
        TRY(records_decompress(reader, &header, records, &records, reterr));
    }
    reader->rest = bytes_after(batch, header.bytes);
    if (is_read) {
        record_iter_init(&reader->walk, &header, records);
        reader->is_walking = true;
    } else if (batch_offset_end(&header) > reader->offset) {
        reader->offset = batch_offset_end(&header);
    }
    return PYR_OK;
}

/* Discard all fetched data, so that the next read fetches from `offset`. Does not wait. */
static void reader_reset(struct client_reader *reader)
{
    if (reader->is_fetching && client_call_abandon(reader->client, &reader->fetch)) {
        reader->is_fetching = false;
        client_call_release(reader->client, &reader->fetch);
    }
    reader->is_obsolete = reader->is_fetching;
    (void)obsolete_fetch_drop(reader, 0);
    response_release(reader);
    reader->offset_next = reader->offset;
}

/* Return the next record of the current batch, if any. */
static bool record_next(struct client_reader *reader, struct record_view *ret_record)
{
    while (reader->is_walking && record_iter_next(&reader->walk, ret_record)) {
        if (ret_record->offset >= reader->offset) {
            reader->offset = ret_record->offset + 1; /* RDR-1 */
            return true;
        }
    }
    return false;
}

/* Advance to the next batch. After PYR_OK the caller must still check whether it has records. */
static enum pyr_err batch_next(struct client_reader *reader,
                               uint64_t deadline_ns,
                               struct pyr_error *reterr)
{
    if (reader->is_walking) {
        reader->is_walking = false;
        TRY(record_iter_end(&reader->walk, reterr));
    }
    if (reader->rest.count == 0) {
        if (reader->frame) {
            reader->offset = reader->offset_next;
        }
        TRY(batches_fill(reader, deadline_ns, reterr));
    }
    if (reader->rest.count == 0) {
        return PYR_OK;
    }
    return batch_open(reader, reterr);
}

enum pyr_err client_reader_next(struct client_reader *reader,
                                uint32_t timeout_ms,
                                struct record_view *ret_record,
                                struct pyr_error *reterr)
{
    uint64_t deadline_ns = deadline_of(reader, timeout_ms);
    enum pyr_err err = position_resolve(reader, deadline_ns, reterr);

    while (err == PYR_OK && !is_past_end(reader, reader->offset)) {
        if (!record_next(reader, ret_record)) {
            err = batch_next(reader, deadline_ns, reterr);
        } else if (!is_past_end(reader, ret_record->offset)) {
            /* The record may lie beyond the offset at which the caller asked to stop, because
             * offsets can have gaps. */
            return PYR_OK;
        }
    }
    if (err == PYR_OK) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "all records before offset %" PRId64 " were read",
                       reader->options.offset_end);
    }
    if (err != PYR_ERR_TIMEOUT) {
        reader_reset(reader);
    }
    return err;
}

enum pyr_err client_reader_batches(struct client_reader *reader,
                                   uint32_t timeout_ms,
                                   struct bytes *ret_batches,
                                   struct pyr_error *reterr)
{
    uint64_t deadline_ns = deadline_of(reader, timeout_ms);

    reader->is_walking = false;
    enum pyr_err err = position_resolve(reader, deadline_ns, reterr);
    if (err == PYR_OK) {
        err = batches_fill(reader, deadline_ns, reterr);
    }
    if (err != PYR_OK) {
        if (err != PYR_ERR_TIMEOUT) {
            reader_reset(reader);
        }
        return err;
    }
    *ret_batches = reader->rest;
    reader->rest.count = 0;
    reader->offset = reader->offset_next;
    return PYR_OK;
}

bool client_reader_more(struct client_reader *reader, struct record_view *ret_record)
{
    struct record_view record;

    /* A record past the requested range is consumed but not returned; reading ends there. */
    if (!record_next(reader, &record) || is_past_end(reader, record.offset)) {
        return false;
    }
    *ret_record = record;
    return true;
}

const struct reader_batch *client_reader_batch(const struct client_reader *reader)
{
    return &reader->batch;
}

void client_reader_set_unfiltered(struct client_reader *reader, bool is_unfiltered, int64_t offset)
{
    reader->offset = offset;
    reader_reset(reader);
    reader->options.reads_uncommitted = is_unfiltered;
    reader->returns_markers = is_unfiltered;
}

void client_reader_seek(struct client_reader *reader, int64_t offset)
{
    ASSERT(offset >= 0);
    if (offset == 0 || offset <= reader->start) {
        /* The caller rereads the log from its start, so it needs none of the tombstones that
         * compaction has already removed. Disable the check for missed tombstones. */
        reader->cleaned_to = INT64_MAX;
    }
    reader->offset = offset;
    reader_reset(reader);
    reader->committed = -1;
    reader->start = -1;
    reader->history.count = 0;
    reader->diverged_at = -1;
    reader->is_fresh = true;
    reader->is_resolving = false;
}

bool client_reader_rewind(struct client_reader *reader)
{
    const struct epoch_history history = reader->history;

    if (reader->diverged_at < 0) {
        return false;
    }
    int64_t committed = reader->committed;
    bool goes_back = reader->diverged_at < reader->offset;
    client_reader_seek(reader, reader->diverged_at);
    if (goes_back) {
        /* Keep the history of the leader epochs that were read, because the next fetch may show
         * that the logs diverge even earlier. */
        reader->history = history;
    }
    reader->committed = committed;
    return true;
}

void client_reader_seek_position(struct client_reader *reader,
                                 enum client_position position,
                                 int64_t timestamp_ms)
{
    client_reader_seek(reader, reader->offset);
    reader->is_resolving = true;
    reader->position = client_position_for(position, reader->options.reads_uncommitted);
    reader->timestamp_ms = timestamp_ms;
}

enum pyr_err client_reader_resolve(struct client_reader *reader,
                                   uint32_t timeout_ms,
                                   struct pyr_error *reterr)
{
    return position_resolve(reader, deadline_of(reader, timeout_ms), reterr);
}

bool client_reader_is_resolved(const struct client_reader *reader)
{
    return !reader->is_resolving;
}

int64_t client_reader_offset(const struct client_reader *reader)
{
    return reader->offset;
}

int32_t client_reader_epoch_before(const struct client_reader *reader, int64_t offset)
{
    bool is_read = reader && offset <= reader->offset;
    return is_read ? epoch_history_epoch_before(&reader->history, offset) : 0;
}

const struct log_id *client_reader_log(const struct client_reader *reader)
{
    return &reader->log;
}

int64_t client_reader_start(const struct client_reader *reader)
{
    return reader->start;
}

int64_t client_reader_committed(const struct client_reader *reader)
{
    return reader->committed;
}

/* -- Opening and closing -- */

enum pyr_err client_reader_open(struct client *client,
                                const struct client_reader_options *options,
                                struct client_reader **ret_reader,
                                struct pyr_error *reterr)
{
    if (options->offset < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "offset %" PRId64 " is negative", options->offset);
    }
    struct client_reader *reader = CLIENT_NEW(client->io, struct client_reader, 1);
    if (!reader) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a partition reader");
    }
    reader->client = client;
    reader->options = *options;
    if (options->bytes_max == 0) {
        reader->options.bytes_max = CLIENT_FETCH_BYTES_DEFAULT;
    }
    reader->offset = options->offset;
    reader->offset_next = options->offset;
    /* Fetch requests carry `cleaned_to`, so that the node can fail a fetch if compaction has
     * removed a tombstone that the reader has not read. With 0, the node skips that check for a
     * fetch at the log start. The value 1 forces the check there too. */
    reader->cleaned_to = options->needs_tombstones ? 1 : 0;
    reader->committed = -1;
    reader->start = -1;
    reader->diverged_at = -1;
    reader->is_fresh = true;
    if (options->epoch > 0 && options->offset > 0) {
        reader->log = client_partition_log(client, options->partition);
        epoch_history_record(&reader->history, options->epoch, options->offset - 1);
    }
    client_waiter_init(&reader->ended, client);
    (void)pthread_mutex_init(&reader->lock, nullptr);
    *ret_reader = reader;
    return PYR_OK;
}

void client_reader_close(struct client_reader *reader)
{
    if (!reader) {
        return;
    }
    reader_reset(reader);
    (void)pthread_mutex_lock(&reader->lock);
    bool awaits_callback = reader->is_fetching && !reader->has_ended;
    reader->is_closed = true;
    (void)pthread_mutex_unlock(&reader->lock);
    if (awaits_callback) {
        return;
    }
    if (reader->is_fetching) {
        (void)fetch_wait(reader, IO_TIME_NEVER); /* The callback may not have posted yet. */
    }
    reader_free(reader);
}
