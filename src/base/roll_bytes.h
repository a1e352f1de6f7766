/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The segment size that follows from a size limit, for topics and embedded logs.
 *
 * Retention deletes only whole, closed segments, so a log exceeds its limit by up to one segment.
 * Unless the user has chosen a segment size, a segment therefore holds a quarter of the limit.
 */
#pragma once

#include "base/limits.h"

/* Retention divides a limit, of time or of size, into this many segments. */
enum { RETENTION_SEGMENTS = 4 };

/* Smallest segment size that is derived from a limit, so that a tiny limit makes no tiny files. */
#define DERIVED_SEGMENT_BYTES_MIN ((uint64_t)(1 * MIB))

/** Return the segment size that suits a log which keeps @limit_bytes, where 0 means no limit. */
uint64_t roll_bytes_for_limit(uint64_t limit_bytes);

/** Return the size at which a log that keeps @limit_bytes rolls. That is @segment_bytes if the user
 * has chosen it, which means that it @is_set or differs from the built-in default. */
uint64_t roll_bytes_in_effect(uint64_t segment_bytes, bool is_set, uint64_t limit_bytes);
