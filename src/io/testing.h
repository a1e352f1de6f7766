/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Allocation failure injection for tests.
 *
 * A test runs its workload once to count the allocations, then reruns it with the n-th one failing,
 * for every n. The setting is per struct io, so tests in one process do not affect each other.
 */
#pragma once

#include "io/io.h"

/** Make the @nth allocation from now fail, once. 1 is the next allocation; 0 cancels. */
void io_testing_fail_allocation(struct io *io, uint64_t nth);

/** Return how many allocations @io was asked for so far. */
uint64_t io_testing_allocations(struct io *io);

/** Return how many allocations of @io are not freed yet. */
uint64_t io_testing_allocations_live(struct io *io);
