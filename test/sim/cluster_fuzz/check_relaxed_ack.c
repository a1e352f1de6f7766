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
#include "sim/cluster_fuzz/fuzz_internal.h"

enum { WRITE_QUORUM = 2, INTERVAL_MS_MAX = 40 };

void relaxed_ack_draw(struct fuzz *fuzz, struct fuzz_topic_change *question)
{
    if (fuzz->options->is_relaxed && prng_below(&fuzz->prng, 4) > 0) {
        bool is_batch = prng_below(&fuzz->prng, 4) > 0;
        question->sync = is_batch ? PARTITION_POLICY_BATCH : PARTITION_POLICY_OS;
        question->sync_interval_ms = 1 + (uint32_t)prng_below(&fuzz->prng, INTERVAL_MS_MAX);
    }
}

static void expose(struct fuzz *fuzz, struct fuzz_stream *stream)
{
    if (!stream->is_exposed && stream->safe < stream->acknowledged &&
        (uint32_t)__builtin_popcount(stream->crashed) >= stream->holders) {
        stream->is_exposed = true;
        fuzz_count(fuzz, FUZZ_COUNT_exposed);
    }
}

void relaxed_ack_on_crash(struct fuzz *fuzz, int32_t number)
{
    for (uint32_t index = 0; index < fuzz->stream_count; index++) {
        struct fuzz_stream *stream = &fuzz->streams[index];
        stream->crashed |= (uint32_t)(stream->safe < stream->sent) << number;
        expose(fuzz, stream);
    }
}

/* Mark all acknowledged records of @stream as durable. */
static void mark_durable(struct fuzz_stream *stream)
{
    stream->safe = stream->acknowledged;
    stream->safe_end = stream->offset_end;
    stream->crashed = stream->sent > stream->safe ? stream->crashed : 0;
}

void relaxed_ack_receipt(struct fuzz *fuzz,
                         struct fuzz_stream *stream,
                         const struct wire_produce_response *receipt)
{
    stream->holders = receipt->replicas_in_memory < WRITE_QUORUM ? 1 : WRITE_QUORUM;
    if (receipt->replicas_durable >= stream->holders) {
        mark_durable(stream);
        return;
    }
    if (!fuzz->options->is_relaxed) {
        fuzz_violate(fuzz, "stream %u was acknowledged before fsync", stream->number);
    }
    fuzz_count(fuzz, FUZZ_COUNT_relaxed_acks);
    expose(fuzz, stream);
}

/* Return whether any running node has committed the end of @stream. */
static bool is_committed(struct fuzz *fuzz, const struct fuzz_stream *stream)
{
    bool is_known = false;
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        if (cluster_sim_is_up(fuzz->cluster, number)) {
            uint32_t index = stream->key % cluster_sim_shard_count(fuzz->cluster, number);
            const struct hosted_partition *hosted =
                hosted_find(cluster_sim_broker(fuzz->cluster, number, index), &stream->log);
            is_known |= hosted && partition_record_bounds(hosted->partition).committed.value >=
                                      stream->offset_end;
        }
    }
    return is_known;
}

void relaxed_ack_step(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->stream_count; index++) {
        struct fuzz_stream *stream = &fuzz->streams[index];
        if (!stream->is_exposed && stream->safe < stream->acknowledged && stream->is_placed &&
            is_committed(fuzz, stream)) {
            mark_durable(stream);
        }
    }
}
