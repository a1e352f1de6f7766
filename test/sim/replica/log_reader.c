/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scans the batches of a replica, from its cache and its segments.
 */
#include "record/batch.h"
#include "segment/read.h"
#include "sim/replica/internal.h"

struct walk_state {
    struct world *world;
    struct world_replica *replica;
    int64_t offset; /* Next offset to read. */
    int64_t offset_end;
    read_visit_fn visit;
    void *ctx;
    int64_t *cleaned_to; /* See read_continue(); NULL if the reader may miss tombstones. */
};

/* Pass each batch in @run to the visitor. */
static bool run_visit(struct walk_state *walk, struct bytes run)
{
    while (run.count > 0) {
        struct batch_header header;
        struct pyr_error error;
        if (batch_header_read(run, &header, &error) != PYR_OK) {
            world_violate(walk->world, "node %d log %u: offset %lld: %s", walk->replica->node + 1,
                          walk->replica->log, (long long)walk->offset, error.message);
            return false;
        }
        if (batch_offset_end(&header) > walk->offset_end) {
            walk->offset = walk->offset_end;
            return true;
        }
        walk->offset = batch_offset_end(&header);
        if (!walk->visit(walk->ctx, &header, (struct bytes){run.data, header.bytes})) {
            return false;
        }
        run = (struct bytes){run.data + header.bytes, run.count - header.bytes};
    }
    return true;
}

static bool segment_visit(struct walk_state *walk)
{
    struct world *world = walk->world;
    struct partition *partition = walk->replica->partition;
    struct pyr_error error = {0};
    struct partition_view view;
    struct cache_cursor place = {0};
    struct segment_run run = {0};
    int64_t offset = walk->offset;
    enum pyr_err err =
        walk->cleaned_to
            ? partition_view_continue(partition, offset, nullptr, walk->cleaned_to, &view, &error)
            : partition_view_acquire(partition, offset, &place, &view, &error);
    if (err == PYR_ERR_OUT_OF_RANGE && walk->cleaned_to) {
        *walk->cleaned_to = -1;
        return false;
    }
    bool is_taken = err == PYR_OK;
    if (err == PYR_OK && view.kind == PARTITION_VIEW_SEGMENT) {
        const struct segment_read want = {.offset = offset,
                                          .offset_end = view.offset_end,
                                          .bytes_max = READ_BYTES,
                                          .buffer = {world->buffer, READ_BYTES}};
        err = segment_view_read(&view.segment, &want, &run, &error);
    }
    bool is_good = err == PYR_OK && run_visit(walk, run.data);
    if (is_good && view.segment.info.is_cleaned && run.offset_next > walk->offset) {
        walk->offset = run.offset_next;
    }
    if (run.handle) {
        segment_handle_release(run.handle);
    }
    if (is_taken) {
        partition_view_release(partition, &view);
    }
    if (err == PYR_ERR_CORRUPT && world->nodes[walk->replica->node].is_damaged) {
        partition_report_damage(partition, offset); /* Report it, as a real reader would. */
        return false;
    }
    if (err == PYR_ERR_BUSY &&
        (segment_log_is_installing(partition->segments) || offset < partition->cached_gap_end)) {
        return false; /* A real reader would retry. */
    }
    if (err != PYR_OK || (is_good && walk->offset == offset)) {
        world_violate(world, "node %d log %u: reading at %lld: %s", walk->replica->node + 1,
                      walk->replica->log, (long long)offset,
                      err == PYR_OK ? "no data" : error.message);
        return false;
    }
    return is_good;
}

/* Continue in a cache chunk. If the next batch extends past the end offset, the scan is
 * complete. */
static bool chunk_visit(struct walk_state *walk, struct cache_chunk *chunk)
{
    int64_t before = walk->offset;
    if (walk->cleaned_to) {
        bool is_accepted =
            compaction_marks_accept((struct compaction_marks){0}, before, walk->cleaned_to);
        ASSERT(is_accepted);
    }
    struct bytes part =
        cache_chunk_slice(chunk, walk->offset, walk->offset_end, &walk->replica->place);
    bool is_good = run_visit(walk, part);
    cache_chunk_release(chunk);
    if (walk->offset == before) {
        walk->offset = walk->offset_end;
    }
    return is_good;
}

static bool walk_run(struct walk_state *walk)
{
    struct partition *partition = walk->replica->partition;
    bool is_good = true;
    while (is_good && walk->offset < walk->offset_end) {
        struct cache_chunk *chunk = cache_acquire(&partition->cached, walk->offset);
        if (!chunk && walk->offset >= partition->offset_committed) {
            return true;
        }
        is_good = chunk ? chunk_visit(walk, chunk) : segment_visit(walk);
    }
    return is_good;
}

bool read_walk(struct world *world,
               struct world_replica *replica,
               int64_t offset,
               int64_t offset_end,
               read_visit_fn visit,
               void *ctx)
{
    return walk_run(&(struct walk_state){world, replica, offset, offset_end, visit, ctx, nullptr});
}

bool read_continue(struct world *world,
                   struct world_replica *replica,
                   int64_t offset,
                   int64_t *cleaned_to,
                   read_visit_fn visit,
                   void *ctx)
{
    int64_t end = replica->partition->offset_committed;
    return walk_run(&(struct walk_state){world, replica, offset, end, visit, ctx, cleaned_to});
}
