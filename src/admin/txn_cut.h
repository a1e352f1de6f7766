/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps Kafka transactions whole when partitions are recovered up to unrelated offsets, by `backup
 * restore` or `cluster attach`.
 *
 * A commit marker identifies its transaction in every partition by the producer id and a number,
 * and tells where the transaction starts in its own partition. The cut says which transactions a
 * recovery leaves out. For each producer, it holds the number of the first transaction of which
 * some partition lacks a part. That transaction and the producer's later ones are left out
 * everywhere, and all other records stay. Ending the partitions earlier would lose those records,
 * and would split further transactions.
 *
 * A cut is a producer map: a JSON object from producer ids to integers, both as decimal strings.
 * Running out of memory ends the command.
 */
#pragma once

#include <cjson/cJSON.h>

#include "record/marker.h"

/** Return an empty JSON object that maps producer ids to integers. The caller must free it with
 * cJSON_Delete. */
cJSON *producer_map_create(void);

/** Return the value of @producer in @map, or @missing if it has none. @map may be NULL. */
int64_t producer_map_get(const cJSON *map, int64_t producer, int64_t missing);

/** Set the value of @producer in @map. */
void producer_map_set(cJSON *map, int64_t producer, int64_t value);

/** Set the value of @producer in @map to @value, unless the current value is lower. */
void producer_map_lower(cJSON *map, int64_t producer, int64_t value);

/** Remove @producer from @map, if it is there. */
void producer_map_remove(cJSON *map, int64_t producer);

/** Return the producer id of @item, one entry of a map from producer_map_create(). */
int64_t producer_map_key(const cJSON *item);

/** Return whether a recovery must leave out the transaction @number of @producer. @cut maps each
 * producer to its first incomplete transaction, and may be NULL. */
bool txn_cut_excludes(const cJSON *cut, int64_t producer, int64_t number);

/** Return whether the current batch of @iter is a commit marker of a transaction that wrote records
 * to this partition. If so, decode it into @ret_marker. */
bool txn_cut_read_commit(const struct batch_iter *iter, struct marker *ret_marker);
