/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A copy of a full segment's index in memory, for a reader that makes many small reads at random
 * offsets. It halves their system calls, and takes 0.6% of the segment's size.
 *
 * The copy belongs to the segment's open files, and is made only after so many searches that they
 * have cost about as much. A read through it is verified like any other (SEG-9).
 *
 * Threads: any.
 */
#pragma once

#include "segment/read.h"

/** Set @cursor so that a read of @offset from @view need not search the index file. Do nothing if
 * the index is not in memory. Blocks. */
void resident_index_seek(const struct segment_view *view,
                         int64_t offset,
                         struct segment_cursor *cursor);
