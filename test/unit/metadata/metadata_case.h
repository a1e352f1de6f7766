/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fixture for the tests of src/metadata: an in-memory metadata log, and the image built from
 * it.
 */
#pragma once

#include "metadata/nodes.h"

enum { FIXTURE_LOG_BYTES = 16 * 1024 * 1024 };

struct fixture {
    struct io *io;
    struct metadata_image *meta;
    struct prng prng;
    int64_t now_ms;
    uint8_t *memory; /* The batch buffer for controller operations. */
    uint8_t *log;    /* All batches, concatenated. */
    size_t log_bytes;
    int64_t log_end;
};

/** Create a cluster of @node_count nodes in @rack_count racks (0 for no racks). */
struct fixture *fixture_create(uint64_t seed, int32_t node_count, int32_t rack_count);

/** Check the image's consistency, then free @cluster. */
void fixture_destroy(struct fixture *cluster);

/** Return the context for a controller operation. */
struct controller_ctx fixture_controller_ctx(struct fixture *cluster);

/** Append and apply the batch of @result, if it has one. Returns false if its condition fails. */
bool fixture_commit(struct fixture *cluster, const struct controller_result *result);

/** Create the topic @name with @partitions partitions, using request id @request (0 for none). */
enum pyr_err fixture_create_topic(struct fixture *cluster,
                                  const char *name,
                                  int32_t partitions,
                                  uint32_t request,
                                  struct cluster_topic *ret_topic);

/** Re-append all live records, as compaction does, in reverse key order. */
void fixture_compact(struct fixture *cluster);

/** Return the request id for @number; 0 gives no id. */
struct request_id fixture_request_id(uint32_t number);
