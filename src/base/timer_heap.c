/* SPDX-License-Identifier: Apache-2.0 */
#include "base/timer_heap.h"

#include "base/assert.h"

/* Join two trees, either of which may be NULL, and return the new root. */
static struct timer *meld_trees(struct timer *one, struct timer *other)
{
    if (!one || !other) {
        return one ? one : other;
    }
    ASSERT(!one->previous && !one->next);
    ASSERT(!other->previous && !other->next);

    struct timer *parent = other->due_ns < one->due_ns ? other : one;
    struct timer *child = parent == one ? other : one;
    child->previous = parent;
    child->next = parent->child;
    if (parent->child) {
        parent->child->previous = child;
    }
    parent->child = child;
    return parent;
}

/* Detach the first tree from the siblings at *@first, and return it, or NULL if there is none. */
static struct timer *pop_sibling(struct timer **first)
{
    struct timer *tree = *first;

    if (tree) {
        *first = tree->next;
        tree->next = nullptr;
        tree->previous = nullptr;
    }
    return tree;
}

/* Join the trees that start at @first into one: in pairs, and then the pairs from last to first. */
static struct timer *meld_siblings(struct timer *first)
{
    struct timer *pairs = nullptr;
    struct timer *root = nullptr;

    while (first) {
        struct timer *one = pop_sibling(&first);
        struct timer *pair = meld_trees(one, pop_sibling(&first));
        pair->next = pairs;
        pairs = pair;
    }
    while (pairs) {
        root = meld_trees(root, pop_sibling(&pairs));
    }
    return root;
}

void timer_cancel(struct timer_heap *heap, struct timer *timer)
{
    if (!timer->is_set) {
        return;
    }
    struct timer *previous = timer->previous;
    if (!previous) {
        ASSERT(heap->root == timer);
        heap->root = nullptr;
    } else if (previous->child == timer) {
        previous->child = timer->next;
    } else {
        previous->next = timer->next;
    }
    if (timer->next) {
        timer->next->previous = previous;
    }
    heap->root = meld_trees(heap->root, meld_siblings(timer->child));
    *timer = (struct timer){.fire = timer->fire};
}

void timer_set(struct timer_heap *heap, struct timer *timer, uint64_t due_ns)
{
    ASSERT(timer->fire);

    timer_cancel(heap, timer);
    timer->due_ns = due_ns;
    timer->is_set = true;
    heap->root = meld_trees(heap->root, timer);
}

void timer_heap_fire(struct timer_heap *heap, uint64_t now_ns)
{
    while (heap->root && heap->root->due_ns <= now_ns) {
        struct timer *timer = heap->root;
        timer_cancel(heap, timer);
        timer->fire(timer);
    }
}
