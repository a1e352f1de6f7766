/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks which records a stream may lose when its topic acknowledges before fsync.
 *
 * A stream becomes "exposed" if, between sending a batch and its commit, as many nodes crash as
 * held the batch. It may then lose its tail. An exposed stream stays exposed, and ends at the first
 * sequence gap that the leader reports. All other streams are checked as if every acknowledgement
 * were durable.
 */
#include "node/internal.h"
#include "sim/cluster/fuzz_internal.h"

enum { WRITE_QUORUM = 2, INTERVAL_MS_MAX = 40 };

void haste_draw(struct storm *storm, struct storm_question *question)
{
    if (storm->options->is_hasty && prng_below(&storm->prng, 4) > 0) {
        bool is_batch = prng_below(&storm->prng, 4) > 0;
        question->sync = is_batch ? PARTITION_POLICY_BATCH : PARTITION_POLICY_OS;
        question->sync_interval_ms = 1 + (uint32_t)prng_below(&storm->prng, INTERVAL_MS_MAX);
    }
}

static void expose(struct storm *storm, struct storm_stream *stream)
{
    if (!stream->is_exposed && stream->safe < stream->acknowledged &&
        (uint32_t)__builtin_popcount(stream->fallen) >= stream->holders) {
        stream->is_exposed = true;
        storm_count(storm, STORM_COUNT_exposed);
    }
}

void haste_fell(struct storm *storm, int32_t number)
{
    for (uint32_t index = 0; index < storm->stream_count; index++) {
        struct storm_stream *stream = &storm->streams[index];
        stream->fallen |= (uint32_t)(stream->safe < stream->sent) << number;
        expose(storm, stream);
    }
}

/* Mark all acknowledged records of @stream as durable. */
static void stream_save(struct storm_stream *stream)
{
    stream->safe = stream->acknowledged;
    stream->safe_end = stream->offset_end;
    stream->fallen = stream->sent > stream->safe ? stream->fallen : 0;
}

void haste_receipt(struct storm *storm,
                   struct storm_stream *stream,
                   const struct wire_produce_answer *receipt)
{
    stream->holders = receipt->copies_memory < WRITE_QUORUM ? 1 : WRITE_QUORUM;
    if (receipt->copies_durable >= stream->holders) {
        stream_save(stream);
        return;
    }
    if (!storm->options->is_hasty) {
        storm_violate(storm, "stream %u was acknowledged before fsync", stream->number);
    }
    storm_count(storm, STORM_COUNT_relaxed_acks);
    expose(storm, stream);
}

/* Return whether any running node has committed the end of @stream. */
static bool is_committed(struct storm *storm, const struct storm_stream *stream)
{
    bool is_known = false;
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        if (town_is_up(storm->town, number)) {
            uint32_t index = stream->key % town_stations(storm->town, number);
            const struct resident *resident =
                resident_find(town_station(storm->town, number, index), &stream->log);
            is_known |= resident && resident->partition->offset_committed >= stream->offset_end;
        }
    }
    return is_known;
}

void haste_step(struct storm *storm)
{
    for (uint32_t index = 0; index < storm->stream_count; index++) {
        struct storm_stream *stream = &storm->streams[index];
        if (!stream->is_exposed && stream->safe < stream->acknowledged && stream->is_placed &&
            is_committed(storm, stream)) {
            stream_save(stream);
        }
    }
}
