/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Call stacks, and a table of fixed capacity that keeps a few counters for each distinct stack.
 *
 * A stack is found by following frame pointers. Code that was built without them, such as the C
 * library, may leave any value in that register, so the walk never dereferences a pointer: it asks
 * the kernel to copy the memory, which fails cleanly. A walk takes a few microseconds.
 *
 * Threads: walks and profile_table_find() take no lock and do not allocate. Any thread may call
 * them at any time, also from a signal handler.
 */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

#define PROFILE_DEPTH_MAX  64
#define PROFILE_VALUES_MAX 4
#define PROFILE_ROWS_MAX   16384

/* Zero a stack before filling it, because the table compares all of its bytes. */
struct profile_stack {
    char label[28]; /* If not empty, shown as the outermost frame: a thread or a subsystem. */
    uint32_t depth;
    uintptr_t addresses[PROFILE_DEPTH_MAX]; /* Innermost frame first. */
};

struct profile_row {
    _Atomic int64_t values[PROFILE_VALUES_MAX]; /* The table's user defines their meaning. */
    atomic_bool is_ready;                       /* The stack is complete and will not change. */
    struct profile_stack stack;
};

/* Rows are used in order and never removed, so only the used part of a table takes up memory. */
struct profile_table {
    _Atomic uint32_t row_count;
    _Atomic uint32_t buckets[2 * PROFILE_ROWS_MAX]; /* Row numbers; 0 marks an empty bucket. */
    struct profile_row rows[PROFILE_ROWS_MAX];      /* Row 0 counts the stacks that do not fit. */
};

/** Append the callers of the function whose frame pointer is @frame to @stack. For the callers of
 * the current function, pass (uintptr_t)__builtin_frame_address(0). May change errno. */
void profile_stack_walk(struct profile_stack *stack, uintptr_t frame);

/** Return an empty table, or NULL if out of memory. Free it with profile_table_destroy(). */
struct profile_table *profile_table_create(void);

/** Free @table, which may be NULL. */
void profile_table_destroy(struct profile_table *table);

/** Return the row of @stack, adding it if it is new, or row 0 if @table is full. The row is valid
 * as long as the table is. */
struct profile_row *profile_table_find(struct profile_table *table,
                                       const struct profile_stack *stack);
