/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The timer heap of an event loop.
 *
 * It is an intrusive pairing heap: O(1) to add, amortized O(log n) to remove. An array heap would
 * allocate, and starting a timer must not fail. A sorted list is slow with a timer for each of a
 * thousand partitions.
 *
 *      root (earliest)            `child` points to the first child, `sibling` to the right,
 *        |                        `back` to the left sibling, or from a first child to its parent.
 *       [a] - [b] - [c]           No timer is later than its children.
 *        |           |
 *       [d]         [e]
 *
 * Ties are broken by start order, which keeps simulations deterministic.
 */
#pragma once

#include "io/io.h"

/** Add @timer, with its deadline and order set, to the heap at *@root. */
void timers_add(struct io_timer **root, struct io_timer *timer);

/** Remove @timer from the heap at *@root. The timer must be in that heap. */
void timers_remove(struct io_timer **root, struct io_timer *timer);
