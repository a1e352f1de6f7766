/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a consumer that replays history from filling the page cache. The newest records then stay
 * cached, and the replay reuses a few pages, which is faster than obtaining new ones.
 *
 * A .log file is divided into chunks. Well before the consumer and the kernel's read-ahead reach a
 * chunk, a probe notes whether it is cached. If not, it is dropped soon after the consumer has
 * passed it. A chunk is dropped only once, so data that several consumers read, or that is read at
 * random, stays cached from its second use. The notes on an idle segment expire.
 *
 * Mapped segments, and those smaller than a chunk, are left to the kernel.
 *
 * Threads: any. A race can only keep or drop a chunk needlessly.
 */
#pragma once

#include "segment/read.h"

/** Note which chunks are cached, before reading about @bytes at @position of @view. Blocks. */
void drop_behind_probe(const struct segment_view *view, uint32_t position, size_t bytes);

/** Return whether the read that returned @run has completed a chunk of @view. Never blocks. */
bool drop_behind_is_due(const struct segment_view *view, const struct segment_run *run);

/** Drop the chunks that the read that returned @run has left behind, if any. Blocks. */
void drop_behind_advance(const struct segment_view *view, const struct segment_run *run);
