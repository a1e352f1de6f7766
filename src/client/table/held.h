/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The changes that a watch of a table has read from one partition, but must hold back for now.
 *
 * A change that belongs to a Kafka transaction waits for the transaction's commit or abort marker.
 * Every change also waits for the earlier changes of its key. Events (records without a key) count
 * as changes of the empty key, so they keep their order too.
 */
#pragma once

#include "pyralog.h"

#include "base/list.h"
#include "io/io.h"
#include "record/marker.h"

struct held_change {
    struct pyr_record record;
    size_t bytes;
    /* The change is held back until the open transaction of this producer commits or aborts. -1 if
     * it waits for no transaction. */
    int64_t producer_id;
    bool is_aborted;
    /* The application need not get this change, because its snapshot of the table already includes
     * it, or a later change of the same key. */
    bool is_seen;
    bool is_blocked; /* It waits for an earlier change of its key. */
    struct list_node order_link;
    /* Links the change into held_changes.ready once it can be delivered. Until then, the newest
     * waiting change of each key is linked into the hash table held_changes.buckets. */
    struct list_node link;
    struct held_change *next_of_key;
    struct pyr_header headers[]; /* The record's headers, followed by its data. */
};

/* The changes that a watch of a table holds back in one partition. A zeroed struct is empty. */
struct held_changes {
    struct list order; /* All changes, by offset. */
    /* The changes that no longer wait for a transaction to end. This includes aborted changes,
     * which are then discarded. */
    struct list ready;
    /* A hash table of the waiting changes by record key, allocated on first use. */
    struct list *buckets;
};

/** Return whether @held has a waiting change with the same key as @record. */
bool held_has_key(const struct held_changes *held, const struct pyr_record *record);

/** Hold back a copy of @record. It waits for earlier changes of its key and, unless @producer_id is
 * -1, for that producer's transaction marker. Return the memory that the copy uses, or 0 if it
 * needs more than @bytes_max or memory has run out. */
size_t held_add(struct held_changes *held,
                struct io *io,
                const struct pyr_record *record,
                int64_t producer_id,
                size_t bytes_max);

/** Apply the commit or abort @marker to the held changes of its transaction, and move the changes
 * that no longer wait to the list `ready`. */
void held_resolve(struct held_changes *held, const struct marker *marker);

/** Set `is_seen` on the held changes that need not be delivered. These are the changes that the
 * caller's snapshot of the table already includes or has overwritten. The log must have been read
 * exactly up to the end of that snapshot, and the list `ready` must be empty. */
void held_mark_seen(struct held_changes *held);

/** Remove @change from the held changes. It must be the oldest one, or be in the list `ready`. The
 * caller frees it with io_free. */
void held_remove(struct held_change *change);

/** Free the contents of @held. */
void held_deinit(struct held_changes *held, struct io *io);
