/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An intrusive, circular, doubly linked list with a sentinel node. Use container_of() to get from a
 * node to its element.
 *
 * Invariants:
 *   LST-1  A list node belongs to at most one list. While it is in no list, its links are NULL.
 *   LST-2  Both neighbors of a node point back at it.
 *
 * The list never allocates and is not thread-safe. A node must stay valid while it is linked.
 */
#pragma once

#include <stddef.h>

#include "base/assert.h"
#include "base/bytes.h"

/* Embedded in each element. A zeroed node is unlinked. */
struct list_node {
    struct list_node *previous;
    struct list_node *next;
};

/* A zeroed list is empty. A list must not be moved once it has been used. */
struct list {
    struct list_node sentinel;
};

/** Initialize @list as empty. */
static inline void list_init(struct list *list)
{
    list->sentinel = (struct list_node){.previous = &list->sentinel, .next = &list->sentinel};
}

/** Return whether @list has no element. */
static inline bool list_is_empty(const struct list *list)
{
    return !list->sentinel.next || list->sentinel.next == &list->sentinel;
}

/** Return whether @node is in a list. */
static inline bool list_is_linked(const struct list_node *node)
{
    return node->next != nullptr;
}

/** Insert @node after @previous. */
static inline void list_insert_after(struct list_node *previous, struct list_node *node)
{
    ASSERT(!list_is_linked(node)); /* LST-1 */
    ASSERT(list_is_linked(previous));

    node->previous = previous;
    node->next = previous->next;
    previous->next->previous = node;
    previous->next = node;
}

/** Insert @node at the front of @list. */
static inline void list_push_front(struct list *list, struct list_node *node)
{
    if (!list->sentinel.next) {
        list_init(list);
    }
    list_insert_after(&list->sentinel, node);
}

/** Insert @node at the back of @list. */
static inline void list_push_back(struct list *list, struct list_node *node)
{
    if (!list->sentinel.next) {
        list_init(list);
    }
    list_insert_after(list->sentinel.previous, node);
}

/** Unlink @node from its list. */
static inline void list_remove(struct list_node *node)
{
    ASSERT(list_is_linked(node));
    ASSERT(node->previous->next == node); /* LST-2 */
    ASSERT(node->next->previous == node); /* LST-2 */

    node->previous->next = node->next;
    node->next->previous = node->previous;
    *node = (struct list_node){.previous = nullptr, .next = nullptr};
}

/** Return the first node of @list, NULL if it is empty. */
static inline struct list_node *list_first(const struct list *list)
{
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): removing a node also changes the sentinel. */
    return list_is_empty(list) ? nullptr : list->sentinel.next;
}

/** Return the last node of @list, NULL if it is empty. */
static inline struct list_node *list_last(const struct list *list)
{
    return list_is_empty(list) ? nullptr : list->sentinel.previous;
}

/** Remove and return the first node, or NULL if @list is empty. */
static inline struct list_node *list_pop_front(struct list *list)
{
    struct list_node *node = list_first(list);
    if (node) {
        list_remove(node);
    }
    return node;
}

/** Return the node after @node in @list, or NULL if @node is the last one or is NULL. */
static inline struct list_node *list_next(const struct list *list, const struct list_node *node)
{
    return node && node->next != &list->sentinel ? node->next : nullptr;
}

/* The first element of @list, which has @type and is linked by its @member, or NULL. */
#define LIST_FRONT(list, type, member) \
    (list_is_empty(list) ? nullptr : container_of((list)->sentinel.next, type, member))

/* Iterate from front to back. The body may remove the current node. */
#define LIST_FOREACH(node, list)                                                                   \
    for (struct list_node * (node) = list_first(list), *node##_next = list_next(list, node); node; \
         (node) = node##_next, node##_next = list_next(list, node))
