/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A cluster on paper for the tests of src/cluster: a metadata log in memory, and a controller that
 * folds it.
 */
#ifndef METADATA_METADATA_CASE_H
#define METADATA_METADATA_CASE_H

#include "metadata/nodes.h"

enum { TOWN_LOG_BYTES = 16 * 1024 * 1024 };

struct town {
    struct io *io;
    struct cluster_meta *meta;
    struct prng prng;
    int64_t now_ms;
    bool is_away[EPOCH_NODES];
    uint8_t *memory; /* For decisions. */
    uint8_t *log;    /* All batches, one behind the other. */
    size_t log_bytes;
    int64_t log_end;
};

/** Make a town of @node_count nodes in @rack_count racks ("" if 0). */
struct town *town_create(uint64_t seed, int32_t node_count, int32_t rack_count);

/** Free @town, and check that it left nothing behind. */
void town_destroy(struct town *town);

/** Return the desk of the controller. */
struct cluster_desk town_desk(struct town *town);

/** Append the batch of @decision, if it has one and its condition holds, and fold it; return
 * whether it holds. */
bool town_commit(struct town *town, const struct cluster_decision *decision);

/** Create topic @name with @partitions under request @request (0: none). */
enum pyr_err town_create_topic(struct town *town,
                               const char *name,
                               int32_t partitions,
                               uint32_t request,
                               struct cluster_topic *ret_topic);

/** Append all facts once more, as the compaction of the log does, the newest first. */
void town_carry(struct town *town);

/** Return the request id of @number; 0: none. */
struct request_id town_request(uint32_t number);

#endif /* METADATA_METADATA_CASE_H */
