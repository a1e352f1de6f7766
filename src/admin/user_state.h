/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists the topics, groups, group settings and transactional ids that one user or client address
 * owns, and deletes all but the topics, for `pyralog user state` and `pyralog user purge`. These
 * items remain after their user is deleted.
 *
 * Only what the caller may describe is found.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "pyralog.h"

#include "base/err.h"
#include "base/json.h"
#include "base/macros.h"

/* The kinds of items that a user can own, in the order in which they are deleted. Transactional ids
 * come first, because an open transaction may hold offsets of a group. */
enum owned_kind {
    OWNED_TXN_ID,
    OWNED_GROUP,
    OWNED_GROUP_CONFIG,
    OWNED_TOPIC,
    /* A schema. Only the CLI adds these to the list (cli/access/user_schemas.h), after
     * user_state_purge() has run. */
    OWNED_SCHEMA,
    OWNED_KIND_COUNT
};

struct owned_item {
    struct owned_item *next;
    enum owned_kind kind;
    /* A string constant that says what the item is doing, or what user_state_purge did with it. */
    const char *state;
    size_t name_bytes;
    char name[]; /* The item's name, NUL-terminated. A transactional id may also contain NULs. */
};

struct user_state {
    struct owned_item *first; /* The list of items, ordered by kind. */
    struct owned_item *last;
    size_t counts[OWNED_KIND_COUNT];
    /* The number of items that user_state_purge() did not delete, because they are in use. */
    size_t kept_count;
    bool has_hidden_owners; /* The cluster has items whose owner the caller may not see. */
};

/** Fill the zeroed @state with the topics, groups, group settings and transactional ids that belong
 * to @account, which stands for a user or a client address. The caller must call
 * user_state_release, even on failure. */
enum pyr_err user_state_read(struct pyr_client *client,
                             uint64_t account,
                             struct user_state *state,
                             struct pyr_error *reterr);

/** Append an item of @kind called @name to @state. @activity, a string constant, says what the item
 * is doing. */
enum pyr_err user_state_add(struct user_state *state,
                            enum owned_kind kind,
                            struct bytes name,
                            const char *activity,
                            struct pyr_error *reterr);

/** Delete the items that @state lists, and abort the transactions of its transactional ids. Topics
 * are never deleted. Groups that have members are kept, and so are the settings of any group that
 * remains. Stops at the first error. */
enum pyr_err user_state_purge(struct pyr_client *client,
                              struct user_state *state,
                              struct pyr_error *reterr);

/** List @state as the array "items" of @json or, if that is NULL, as text in @out. */
void user_state_print(FILE *out, struct json *json, const struct user_state *state);

/** Free the items of @state. */
void user_state_release(struct user_state *state);
