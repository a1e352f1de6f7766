/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of a node's memory, and the sizes that follow from its budget (memory_parts.def).
 *
 * Every allocation belongs to a part, by its source file. Whatever a part holds must be charged to
 * an account (io/budget.h), or fit into the part's bound. The node does not enforce the bounds: a
 * part that passes its bound has a missing charge, and fails the simulator and the weak-user test.
 *
 * Invariants:
 *   BGT-4  a part holds at most its bound and what is charged for its uses
 *   BGT-5  the steady bounds of all parts, the ceiling for state and the kernel fit into the budget
 *
 * Threads: any.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* The value of each is its divisor. */
enum memory_fraction {

#define FRACTION(name, divisor) FRACTION_##name = (divisor),
#define MEMORY_PART(...)
#include "io/memory_parts.def"
#undef FRACTION
#undef MEMORY_PART
};

enum memory_part {

#define FRACTION(...)
#define MEMORY_PART(name, ...) MEMORY_PART_##name,
#include "io/memory_parts.def"
#undef FRACTION
#undef MEMORY_PART
    MEMORY_PART_COUNT
};

/** Return @fraction of @budget_bytes. */
static inline uint64_t memory_fraction_of(uint64_t budget_bytes, enum memory_fraction fraction)
{
    return budget_bytes / fraction;
}

/** Return the part that the allocations of the source @file belong to. */
enum memory_part memory_part_of(const char *file);

/** Return the name of @part. Reports call a part a subsystem. */
const char *memory_part_name(size_t part);

/* What a part may hold without a charge. */
struct memory_bound {
    uint64_t steady_bytes; /* At all times. */
    uint64_t burst_bytes;  /* In addition, while that much is free. */
};

/** Return the bound of @part on a node with @budget_bytes and @shards. */
struct memory_bound memory_part_bound(size_t part, uint64_t budget_bytes, uint32_t shards);

struct budget_totals;

/** Return the most that @part may hold on a node with @totals (BGT-4). */
uint64_t memory_part_allowance(size_t part, const struct budget_totals *totals);
