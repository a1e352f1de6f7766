/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/fetch_result.h"

#include <string.h>

#include "base/endian.h"
#include "node/internal.h"
#include "node/service/client_memory.h"

enum {
    /* A fetch result points to cached batches of at least this size, and copies smaller ones. */
    SLICE_BYTES_MIN = 8 << 10,
    /* Fetch results may reference at most 1/CACHE_SHARES of the write cache. */
    CACHE_SHARES = 4,
    /* One fetch may take at most 1/GRANT_PARTS of the memory that its client may still allocate. */
    GRANT_PARTS = 8,
    /* A fetch result of at least this size is charged directly to the memory budget. A smaller one
     * is charged as part of its connection's memory, which avoids a lock. */
    CHARGED_BYTES_MIN = 32 << 10,
    PREFETCH_DISTANCE = 4 << 10,
    PREFETCH_STEP = 64,
};

/* -- Fetch memory -- */

size_t fetch_memory_available(const struct broker_shard *broker, const struct op *op)
{
    /* The memory budget lets one client take seven eighths of the free memory. But some of the
     * memory that looks free is reserved for segment reads that have not allocated their buffers
     * yet. So subtract seven eighths of that reserved memory from what the budget grants. */
    size_t promised = broker->fetch_memory.promised_bytes / 8 * 7;
    size_t wanted = promised + (GRANT_PARTS * FETCH_BYTES_MAX);
    size_t granted = session_memory_grant(broker->io, op->session, wanted);

    if (granted < wanted && !session_memory_is_ready(broker->io, op->session)) {
        return 0;
    }
    if (granted >= promised + GRANT_PARTS) {
        return (granted - promised) / GRANT_PARTS;
    }
    /* The user or host has no memory left, perhaps because its producers use it all. If no other
     * fetch on this shard holds memory, grant one byte anyway. A fetch always returns at least one
     * whole batch, so consumers still make progress. */
    return promised == 0 && broker->fetch_memory.bytes == 0 ? 1 : 0;
}

void fetch_memory_promise(struct broker_shard *broker, const struct fetch_op *fetch, int64_t bytes)
{
    broker->fetch_memory.promised_bytes += (uint64_t)bytes;
    budget_charge(broker->io, fetch->op.account, MEMORY_REQUESTS, bytes);
}

/* Record that @result holds another @bytes of memory and pins @pinned_bytes of the write cache. A
 * large amount is charged here to the memory budget of the client of @op. A small one is charged
 * later, by the protocol front end, as part of the connection's memory. */
static void result_hold(struct broker_shard *broker,
                        const struct op *op,
                        struct fetch_result *result,
                        size_t bytes,
                        size_t pinned_bytes)
{
    broker->fetch_memory.bytes += bytes;
    result->bytes += bytes;
    if (bytes + pinned_bytes >= CHARGED_BYTES_MIN) {
        result->account = op->account;
        result->charged_bytes += bytes;
        result->pinned_bytes += pinned_bytes;
        budget_charge(broker->io, result->account, MEMORY_REQUESTS, (int64_t)bytes);
        budget_charge(broker->io, result->account, MEMORY_CACHE_PINS, (int64_t)pinned_bytes);
    }
}

struct fetch_result *fetch_result_reserve(struct broker_shard *broker,
                                          const struct op *op,
                                          size_t bytes)
{
    struct fetch_result *result =
        io_alloc(broker->io, sizeof *result, alignof(struct fetch_result));

    if (result) {
        result_hold(broker, op, result, bytes, 0);
    }
    return result;
}

void fetch_result_free(struct broker_shard *broker, struct fetch_result *result)
{
    struct fetch_memory *memory = &broker->fetch_memory;

    for (uint32_t index = 0; index < result->chunk_count; index++) {
        memory->cache_bytes -= result->chunks[index]->bytes_max;
        cache_chunk_release(result->chunks[index]);
    }
    memory->bytes -= result->bytes;
    budget_charge(broker->io, result->account, MEMORY_REQUESTS, -(int64_t)result->charged_bytes);
    budget_charge(broker->io, result->account, MEMORY_CACHE_PINS, -(int64_t)result->pinned_bytes);
    if (memory->has_waiting) {
        memory->has_waiting = false;
        broker->service.needs_step = true;
        hosted_unblock(broker);
    }
    io_free(broker->io, result->buffer);
    io_free(broker->io, result);
}

/* -- Packing batches into the byte ranges of a result -- */

/* Stored batches that are consecutive in memory. */
struct source {
    struct bytes batches;
    /* The cache chunk that holds the batches; NULL if they were read from a segment. */
    struct cache_chunk *chunk;
    /* The commit offset. A fetch that continues into the cache chunks after `chunk` stops here. */
    int64_t committed;
    /* batches.data if the batches may be modified in place; otherwise NULL. */
    uint8_t *writable;
};

/* Packs batches into the list of byte ranges (`pieces`) that a fetch returns. It runs twice: first
 * with `result` NULL, to measure the memory needed, and then to fill that memory. */
struct packer {
    struct fetch_result *result;
    struct bytes *pieces;
    uint8_t *copies;
    size_t bytes_max;
    bool may_exceed;      /* The first batch may be larger than bytes_max. */
    uint64_t cache_space; /* Bytes of cache memory that the fetch result may still pin. */
    int64_t internal_count;
    /* Leave out transaction markers, and the batches of the aborted transactions in `aborts`. */
    bool is_filtered;
    const struct abort_search *aborts;

    /* Size of the batches that were left out. They count against bytes_max, to bound the work. */
    size_t hidden_bytes;
    /* The most recent batch, if it was filtered out of the result as a transaction marker or as
     * aborted; otherwise NULL. */
    const uint8_t *hidden;
    uint32_t piece_count;
    uint32_t chunk_count;
    size_t copied_bytes;
    size_t bytes;
    int64_t offset_next;
    /* The cache chunk on which the fetch result has most recently taken a reference. */
    const struct cache_chunk *referenced;
    /* The last byte range of the fetch result holds copied data, instead of pointing to the stored
     * batches. */
    bool is_copying;
    /* End of the last byte range added to the fetch result. Not valid while `is_copying` is set. */
    const uint8_t *slice_end;
};

/* Move @source to the committed batches of the next cache chunk. Return false if there are none. */
static bool source_next(struct source *source)
{
    struct cache_chunk *chunk = source->chunk ? source->chunk->next : nullptr;
    struct cache_cursor cursor = {0};

    if (!chunk || chunk->bytes_used == 0 || chunk->offset_first >= source->committed) {
        return false;
    }
    source->chunk = chunk;
    source->batches = cache_chunk_slice(chunk, chunk->offset_first, source->committed, &cursor);
    return true;
}

static struct source source_of(const struct partition_view *view)
{
    return (
        struct source){.batches = view->data, .chunk = view->chunk, .committed = view->offset_end};
}

size_t fetch_cached_bytes(const struct partition_view *view, size_t enough)
{
    struct source source = source_of(view);
    size_t bytes = source.batches.count;

    while (bytes < enough && source_next(&source)) {
        bytes += source.batches.count;
    }
    return bytes;
}

/* Add @data to the list of byte ranges that the fetch returns. If @continues is set, @data directly
 * follows the last range in memory and extends it. */
static void pack_piece(struct packer *packer, struct bytes data, bool continues)
{
    if (!continues) {
        packer->piece_count++;
    }
    if (packer->result) {
        struct bytes *last = &packer->pieces[packer->piece_count - 1];
        *last = continues ? (struct bytes){last->data, last->count + data.count} : data;
    }
}

/* Copy @start, the first bytes of a batch, into the fetch result, and set the base offset in the
 * copy to @offset. */
static void pack_copy(struct packer *packer, struct bytes start, int64_t offset)
{
    uint8_t *copy = packer->result ? packer->copies + packer->copied_bytes : nullptr;

    if (copy) {
        memcpy(copy, start.data, start.count);
        put_be64(copy, (uint64_t)offset);
    }
    pack_piece(packer, (struct bytes){copy, start.count}, packer->is_copying);
    packer->copied_bytes += start.count;
    packer->is_copying = true;
}

static void pack_slice(struct packer *packer, struct bytes slice)
{
    pack_piece(packer, slice, !packer->is_copying && packer->slice_end == slice.data);
    packer->slice_end = slice.data + slice.count;
    packer->is_copying = false;
}

/* Make the fetch result hold a reference to the cache chunk @chunk. Return false if that would
 * exceed the limit on cache memory that fetch results may pin. */
static bool pack_reference(struct packer *packer, struct cache_chunk *chunk)
{
    if (packer->referenced == chunk) {
        return true;
    }
    if (chunk->bytes_max > packer->cache_space) {
        return false;
    }
    if (packer->result) {
        cache_chunk_acquire(chunk);
        packer->result->chunks[packer->chunk_count] = chunk;
    }
    packer->referenced = chunk;
    packer->chunk_count++;
    packer->cache_space -= chunk->bytes_max;
    return true;
}

static bool is_hidden(const struct packer *packer, struct bytes batch)
{
    uint16_t attributes = get_be16(batch.data + BATCH_ATTRIBUTES_POSITION);

    if (!packer->is_filtered || (attributes & BATCH_ATTRIBUTE_TRANSACTIONAL) == 0) {
        return false;
    }
    const struct batch_header header = batch_header_of(batch);
    return batch_kind(&header) == BATCH_MARKER ||
           (packer->aborts &&
            abort_search_contains(packer->aborts, header.producer_id, header.base_offset));
}

/* The last batch that the fetch has read was filtered out, because it is a transaction marker or
 * was aborted. Add an empty batch with the same leader epoch in its place. The consumer sends that
 * epoch in its next fetch, to detect log divergence. */
static void pack_hidden_end(struct packer *packer)
{
    uint8_t data[BATCH_HEADER_BYTES];

    (void)batch_build_gap((struct bytes_mut){data, sizeof data}, 0, 1);
    put_be32(data + BATCH_EPOCH_POSITION, get_be32(packer->hidden + BATCH_EPOCH_POSITION));
    pack_copy(packer, (struct bytes){data, sizeof data}, packer->offset_next - 1);
    packer->bytes += sizeof data;
}

static void pack_batch(struct packer *packer, const struct source *source, struct bytes batch)
{
    int64_t offset = (int64_t)get_be64(batch.data) - packer->internal_count;
    const size_t head = sizeof offset;

    packer->offset_next = offset + get_be32(batch.data + BATCH_LAST_OFFSET_DELTA_POSITION) + 1;
    packer->hidden = is_hidden(packer, batch) ? batch.data : nullptr;
    if (packer->hidden) {
        packer->hidden_bytes += batch.count;
        return;
    }
    if (source->writable) {
        if (packer->result) {
            put_be64(source->writable + (batch.data - source->batches.data), (uint64_t)offset);
        }
        pack_slice(packer, batch);
    } else if (source->chunk && batch.count >= SLICE_BYTES_MIN &&
               pack_reference(packer, source->chunk)) {
        pack_copy(packer, (struct bytes){batch.data, head}, offset);
        pack_slice(packer, (struct bytes){batch.data + head, batch.count - head});
    } else {
        pack_copy(packer, batch, offset);
    }
    packer->bytes += batch.count;
}

/* Prefetch the @bytes that lie a fixed distance after @position in @batches. Each batch header
 * gives the position of the next, so small batches would otherwise cost one CPU cache miss each. */
static void prefetch_ahead(struct bytes batches, size_t position, size_t bytes)
{
    size_t first = position + PREFETCH_DISTANCE;
    size_t end = MIN(first + bytes, batches.count);

    for (size_t at = first; at < end; at += PREFETCH_STEP) {
        __builtin_prefetch(batches.data + at);
    }
}

/* Add the stored batches in @source to the fetch result. Return false if some did not fit. */
static bool pack_source(struct packer *packer, const struct source *source)
{
    for (size_t position = 0; position < source->batches.count;) {
        const uint8_t *batch = source->batches.data + position;
        size_t bytes = BATCH_LENGTH_END + (size_t)get_be32(batch + BATCH_LENGTH_POSITION);
        if (!packer->result && bytes < PREFETCH_DISTANCE) {
            prefetch_ahead(source->batches, position, bytes);
        }
        int64_t internal_count = batch_internal_count(batch);
        size_t used = packer->bytes + packer->hidden_bytes;
        bool fits = used + bytes <= packer->bytes_max || (packer->may_exceed && used == 0);
        if (internal_count == 0 && !fits) {
            return false;
        }
        if (internal_count == 0) { /* OFS-2 */
            pack_batch(packer, source, (struct bytes){batch, bytes});
        }
        if (!MUTANT(export_forgets_internal)) {
            packer->internal_count += internal_count;
        }
        position += bytes;
    }
    return true;
}

static bool pack_all(struct packer *packer, struct source source)
{
    bool is_complete = pack_source(packer, &source);

    while (is_complete && source_next(&source)) {
        is_complete = pack_source(packer, &source);
    }
    if (packer->hidden) {
        pack_hidden_end(packer);
    }
    return is_complete;
}

static struct packer packer_of(const struct fetch_op *fetch,
                               int64_t internal_count,
                               const struct abort_search *aborts)
{
    return (struct packer){.bytes_max = fetch->bytes_granted,
                           .may_exceed = fetch->may_exceed,
                           .internal_count = internal_count,
                           .is_filtered = fetch->isolation == ISOLATION_FILTERED,
                           .aborts = aborts,
                           .offset_next = fetch->offset.value};
}

int64_t fetch_cached_end(const struct fetch_op *fetch, const struct partition_view *view)
{
    struct packer counted = packer_of(fetch, 0, nullptr);

    (void)pack_all(&counted, source_of(view));
    return counted.offset_next + counted.internal_count;
}

/* Allocate the result of @fetch, and use @packer to fill it with the batches of @source. @counted
 * holds the sizes to allocate, from a dry run over the same batches. */
static bool result_create(struct broker_shard *broker,
                          struct fetch_op *fetch,
                          const struct source *source,
                          const struct packer *counted,
                          struct packer packer)
{
    size_t pieces_at =
        sizeof(struct fetch_result) + (counted->chunk_count * sizeof(struct cache_chunk *));
    size_t aborted_at = pieces_at + (counted->piece_count * sizeof(struct bytes));
    size_t aborted_count = packer.aborts && !packer.is_filtered ? packer.aborts->count : 0;
    size_t copies_at = aborted_at + (aborted_count * sizeof(struct aborted_txn));
    size_t bytes = copies_at + counted->copied_bytes;
    uint8_t *memory = io_alloc_raw(broker->io, bytes, alignof(max_align_t));
    if (!memory) {
        return false;
    }
    packer.result = (struct fetch_result *)(void *)memory;
    packer.pieces = (struct bytes *)(void *)(memory + pieces_at);
    packer.copies = memory + copies_at;
    *packer.result = (struct fetch_result){.chunk_count = counted->chunk_count};
    broker->fetch_memory.cache_bytes += packer.cache_space - counted->cache_space;
    result_hold(broker, &fetch->op, packer.result, bytes,
                source->chunk ? counted->bytes - counted->copied_bytes : 0);
    (void)pack_all(&packer, *source);
    ASSERT(packer.piece_count == counted->piece_count);
    fetch->result = packer.result;
    fetch->pieces = packer.pieces;
    fetch->piece_count = packer.piece_count;
    fetch->bytes = packer.bytes;
    if (aborted_count > 0) {
        fetch->aborted = memcpy(memory + aborted_at, packer.aborts->rows, copies_at - aborted_at);
        fetch->aborted_count = (uint32_t)aborted_count;
    }
    return true;
}

bool fetch_result_from_cache(struct broker_shard *broker,
                             struct fetch_op *fetch,
                             const struct partition_view *view,
                             int64_t internal_count,
                             const struct abort_search *aborts)
{
    const struct source source = source_of(view);
    uint64_t share = view->chunk->cache->bytes_max / CACHE_SHARES;
    uint64_t held = broker->fetch_memory.cache_bytes;
    struct packer packer = packer_of(fetch, internal_count, aborts);
    packer.cache_space = held < share ? share - held : 0;
    struct packer counted = packer;

    (void)pack_all(&counted, source);
    fetch->offset_next.value = counted.offset_next;
    return counted.bytes == 0 || result_create(broker, fetch, &source, &counted, packer);
}

bool fetch_result_copy(struct broker_shard *broker,
                       struct fetch_op *fetch,
                       struct bytes batches,
                       int64_t internal_count,
                       const struct abort_search *aborts)
{
    const struct source source = {.batches = batches};
    const struct packer packer = packer_of(fetch, internal_count, aborts);
    struct packer counted = packer;

    (void)pack_all(&counted, source);
    fetch->offset_next.value = counted.offset_next;
    return counted.bytes == 0 || result_create(broker, fetch, &source, &counted, packer);
}

bool fetch_result_from_segment(struct broker_shard *broker,
                               struct fetch_op *fetch,
                               struct log_reader *reader,
                               const struct abort_search *aborts)
{
    const struct segment_run *run = &reader->run;
    struct source source = {.batches = run->data};
    struct packer packer = packer_of(fetch, run->internal_count, aborts);
    struct packer counted = packer;
    /* Take over the read buffer only if the batches fill more than half of it. Batches in a
     * memory-mapped file are always copied. */
    bool takes_buffer = !run->handle && run->data.count > reader->buffer.count / 2;

    if (takes_buffer) {
        source.writable = reader->buffer.data + (run->data.data - reader->buffer.data);
    }
    bool is_complete = pack_all(&counted, source);
    fetch->offset_next.value =
        is_complete ? MAX(run->record_next, counted.offset_next) : counted.offset_next;
    if (counted.bytes == 0) {
        return true;
    }
    if (!result_create(broker, fetch, &source, &counted, packer)) {
        return false;
    }
    if (takes_buffer) {
        fetch->result->buffer = reader->buffer.data;
        result_hold(broker, &fetch->op, fetch->result, reader->buffer.count, 0);
        reader->buffer = (struct bytes_mut){0};
    }
    return true;
}
