/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The changes of one partition that a watch has read, but not returned yet.
 *
 * A change waits for the marker of its Kafka transaction, if it has one, and for the earlier
 * changes of its key. Events count as changes of the empty key, so they keep their order too.
 */
#pragma once

#include "pyralog.h"

#include "base/list.h"
#include "io/io.h"
#include "record/marker.h"

struct held_change {
    struct pyr_record record;
    size_t bytes;
    int64_t producer_id; /* The producer whose transaction marker the change waits for, or -1. */
    bool is_aborted;
    bool is_seen;    /* The caller's snapshot has this change, or a later one of its key. */
    bool is_blocked; /* It waits for an earlier change of its key. */
    struct list_node order_link;
    /* Links the change into `ready` or, if it is the last waiting change of its key, into a
     * bucket. */
    struct list_node link;
    struct held_change *next_of_key;
    struct pyr_header headers[]; /* The record's headers, followed by its data. */
};

/* A zeroed struct is empty. */
struct held_changes {
    struct list order;    /* All changes, by offset. */
    struct list ready;    /* The changes that no longer wait, including aborted ones. */
    struct list *buckets; /* A hash table by key, allocated on first use. */
};

/** Return whether a change of the key of @record is waiting. */
bool held_has_key(const struct held_changes *held, const struct pyr_record *record);

/** Add a copy of @record, which waits for the marker of @producer_id or, if that is -1, only for
 * its key. Return the memory that it uses, or 0 if @bytes_max or the free memory is too small. */
size_t held_add(struct held_changes *held,
                struct io *io,
                const struct pyr_record *record,
                int64_t producer_id,
                size_t bytes_max);

/** Apply @marker, and make the changes ready that no longer wait. */
void held_resolve(struct held_changes *held, const struct marker *marker);

/** Set `is_seen` for a snapshot of the table that ends where @held does. No change may be ready. */
void held_mark_seen(struct held_changes *held);

/** Remove @change, which must be the oldest or a ready one. The caller frees it with io_free. */
void held_remove(struct held_change *change);

/** Free the contents of @held. */
void held_deinit(struct held_changes *held, struct io *io);
