/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scratch buffers, and giving memory back to the kernel. io_free() alone often does not: the C
 * library keeps freed memory for reuse, and returns only what lies at the end of its heaps.
 *
 * Threads: any.
 */
#pragma once

#include "io/io.h"

/** Allocate @count bytes, not zeroed, for a buffer that is sized for the worst case and of which
 * usually only the first pages are touched. The budget does not count them, because they would be a
 * large part of a small one. Touched pages count as MEMORY_EXTERNAL_OVERHEAD. Free the buffer with
 * io_free(). */
void *io_alloc_scratch(struct io *io, size_t count);

/** Return whether the budget has space for an allocation of @count bytes at this moment. */
[[nodiscard]] bool io_alloc_fits(const struct io *io, size_t count);

/** Give the whole pages in @span, which is part of an allocation, back to the kernel. The caller
 * may keep using @span, but its contents are undefined. */
void io_discard_pages(struct bytes_mut span);

/** Give the free pages of the process's heaps back to the kernel. Can take milliseconds. */
void io_trim_heap(void);

/** Return how many allocations from @io have failed, usually at the limit of its budget. */
uint64_t io_failed_allocations(const struct io *io);

/** Return the total size of all allocations from @io that have been freed so far. */
uint64_t io_freed_bytes(struct io *io);
