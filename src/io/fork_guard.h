/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects, without a system call, that a handle is being used in a forked child.
 *
 * A child inherits memory but no threads, so using the parent's handle would hang or write into the
 * parent's files. Each handle therefore owns a page that the kernel zeroes in children, and checks
 * it at the start of every call.
 *
 * Threads: any thread may check a guard.
 */
#pragma once

#include <stdint.h>

#include "base/assert.h"
#include "base/err.h"

/** Create a fork guard: a byte, *@ret_mark, that is 1 in this process and 0 in a forked child. The
 * caller must free it with fork_guard_free(). */
enum pyr_err fork_guard_create(const uint8_t **ret_mark, struct pyr_error *reterr);

/** Free @mark, which comes from fork_guard_create() or is NULL. */
void fork_guard_free(const uint8_t *mark);

/** Return true in the process that created @mark, and false in a forked child. */
static inline bool fork_guard_is_owner(const uint8_t *mark)
{
    return *mark == 1;
}
