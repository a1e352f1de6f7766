/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Timers ordered by their deadlines, in an intrusive pairing heap. Setting a timer takes constant
 * time and cannot fail. Removing one takes logarithmic time on average.
 *
 * The heap reads no clock and is not thread-safe. A timer must stay valid while it is set.
 *
 * Reference: M. Fredman, R. Sedgewick, D. Sleator and R. Tarjan, "The pairing heap", 1986.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* Embedded in its owner. A zeroed timer is not set. */
struct timer {
    void (*fire)(struct timer *timer); /* The owner sets this before it sets the timer. */
    uint64_t due_ns;
    bool is_set;

    /* Private to the heap. */
    struct timer *child;
    struct timer *next;     /* The next sibling. */
    struct timer *previous; /* The previous sibling, or the parent of a first child. */
};

/* A zeroed heap is empty. */
struct timer_heap {
    struct timer *root;
};

/** Make @timer fire at @due_ns, in place of any earlier setting. */
void timer_set(struct timer_heap *heap, struct timer *timer, uint64_t due_ns);

/** Remove @timer from @heap, if it is set. */
void timer_cancel(struct timer_heap *heap, struct timer *timer);

/** Remove and fire the timers that are due at @now_ns, earliest first. A callback may cancel any
 * timer, and may set any timer to a time after @now_ns. */
void timer_heap_fire(struct timer_heap *heap, uint64_t now_ns);

/** Return the earliest deadline in @heap, or UINT64_MAX if it is empty. */
static inline uint64_t timer_heap_next_ns(const struct timer_heap *heap)
{
    return heap->root ? heap->root->due_ns : UINT64_MAX;
}
