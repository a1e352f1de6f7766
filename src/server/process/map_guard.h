/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns SIGBUS into a read error, for nodes that read segments through memory mappings.
 *
 * The kernel raises SIGBUS when a mapped page cannot be read from the disk or lies past the end of
 * a truncated file. A node touches mapped pages only to copy them, so the handler can jump out of
 * the copy without leaking anything. Any other SIGBUS still ends the process.
 */
#pragma once

#include "segment/log.h"

/** Install the process's SIGBUS handler. Return an object whose `copy` function uses that handler
 * to survive I/O errors in memory-mapped files. May be called repeatedly and from any thread. */
const struct segment_guard *map_guard_install(void);
