/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topic __consumer_offsets, which lag monitors read.
 *
 * It stores nothing. Kafka clients see `__offsets` under that name, and Fetch translates its
 * records (docs/reference/formats/offsets.md) into Kafka's format. Each record keeps its offset.
 * Those that have no translation, such as the state of share groups, look as if compaction had
 * removed them.
 */
#pragma once

#include "protocol/kafka/call.h"

/* A Fetch reads at most this much of a partition, because the shard's thread translates it. */
#define CONSUMER_OFFSETS_FETCH_BYTES_MAX (64U << 10)

/** Replace *@records, batches of `__offsets` without open or aborted transactions, with the
 * translation of their records from @offset on. Stop once the result has @bytes_max. */
void consumer_offsets_translate(struct kafka_call *call,
                                struct kafka_records *records,
                                int64_t offset,
                                size_t bytes_max);
