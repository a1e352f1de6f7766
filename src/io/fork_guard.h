/* SPDX-License-Identifier: Apache-2.0 */
/*
 * io/fork_guard - tells a process from its forked children, without a system call.
 *
 * A child has a copy of all memory, but none of the threads: who uses a parent's handle there would
 * wait for ever, or write into the parent's files. So a handle has a page that the kernel wipes in
 * children, and looks at it at the beginning of each call.
 *
 * Threads: any, but for making and freeing it.
 */
#ifndef IO_FORK_GUARD_H
#define IO_FORK_GUARD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/err.h"

/** Make a mark of this process. Gives: fork_mark_free. PYR_ERR_NO_MEMORY and the like. */
MUST_CHECK enum pyr_err fork_mark_make(const uint8_t **ret_mark, struct pyr_error *reterr);

/** Free @mark (NULL does nothing). */
void fork_mark_free(const uint8_t *mark);

/** Return whether this is the process that made @mark, and not a child of it. */
static inline bool fork_mark_holds(const uint8_t *mark)
{
    ASSERT(mark);

    return *mark == 1;
}

#endif /* IO_FORK_GUARD_H */
