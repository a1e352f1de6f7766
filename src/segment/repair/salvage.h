/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a replica start although a file that recovery reads has bad sectors.
 *
 * The file is replaced with a copy that has zeros in place of the unreadable blocks. That is
 * ordinary corruption, which recovery and repair correct from the checkpoint, from the other files
 * or from other replicas. The original moves to quarantine/. Nothing is destroyed that way, and the
 * file system does not give the bad sectors to another file.
 *
 * Recovery reads a sealed .log only if its index is damaged. These files are large, so they are
 * searched only if all the others are readable.
 *
 * If several of the others are unreadable, or all of a file that has several blocks, then the
 * device or the connection to it has failed, and the data may still be intact. Nothing is replaced
 * in that case.
 */
#pragma once

#include "base/err.h"
#include "io/io.h"

/** Look for bad sectors in the closed log @dir, whose last segment starts at @active_base, and
 * report whether a file was replaced. Fails only if memory or descriptors are short, and otherwise
 * leaves @reterr unchanged. Blocks. */
enum pyr_err segment_salvage(struct io *io,
                             const char *dir,
                             int64_t active_base,
                             bool *ret_is_replaced,
                             struct pyr_error *reterr);
