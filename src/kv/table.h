/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/table - keys and values as a log says, for one writer and many readers.
 *
 * Part of the path:  log -> its writer -> [table] -> readers, on any thread, without locks
 *
 * A change is made in three steps, since the log decides what is true and has the last word:
 *
 *     stage      the new entry stands on top of the key's older one; no reader sees it. All that
 *                can fail has been done.
 *     confirm    the log has taken it and said at which offset; or revoke, and it never was.
 *     show       the log has kept its promise up to an offset: readers see what is below it.
 *
 *     key ---> entry, version 90 ---> entry, version 17      shown below 60: a reader gets 17
 *
 * What is shown moves by whole batches, so that no reader ever sees a part of one. Once an entry is
 * shown, what is older is of no use but to readers that are pinned to an offset; the table settles
 * it: the older entry is retired, and so is the mark that a deletion has left.
 *
 * A reader gets entries where they lie. What a call has given lives until the next call with the
 * same seat, or until that rests.
 *
 * Invariants:
 *   KV-9   A reader sees of each key the newest version below what is shown, or below what it is
 *          pinned to.
 *   KV-10  What was shown, as a whole, is a fold over the log up to that offset.
 *
 * Threads: the writer's calls by one thread at a time; the readers' by any, each with its seat.
 * Memory: all from one pool, whose limit is the table's.
 * Reference: docs/internals/kv.md.
 */
#ifndef KV_TABLE_H
#define KV_TABLE_H

#include "base/err.h"
#include "kv/entry.h"
#include "kv/ordered_index.h"
#include "kv/queue.h"
#include "kv/reclaim.h"

struct kv_table;

struct kv_table_options {
    struct io *io;
    uint64_t seed;      /* Of the keys' hash: nobody who does not know it can make keys collide. */
    uint64_t bytes_max; /* Of all that the table holds. */
    bool is_ordered;    /* Keep the keys in order, too. */
    bool is_cache;      /* It may let go of keys: kv_table_find_cold. */
    /* NULL, or the table that this one says something about, such as an index by a field. They
     * share bytes_max; and this one keeps what readers of that one may ask for, and is destroyed
     * before. */
    struct kv_table *leader;
};

/* What happens to a key. */
struct kv_change {
    struct bytes key;
    struct bytes value;
    bool is_deletion;
    int64_t end_ms; /* When the value is over, by the wall clock; 0: never. */
};

struct kv_table_stat {
    uint64_t keys; /* With those whose deletion is not settled. */
    uint64_t bytes;
    uint64_t bytes_max;
    uint64_t unsettled; /* Changes whose older version is still there. */
    uint64_t retired;   /* Pieces that a reader may still hold. */
    int64_t shown;      /* Readers see all versions below it. */
    /* Of a cache: how often a key was asked for and there, or not; how many were given to who
     * deletes them, and how often one stayed instead. */
    uint64_t hits;
    uint64_t misses;
    uint64_t evicted;
    uint64_t spared;
    uint64_t bytes_wanted; /* What it makes room to stay below. */
};

/** Create an empty table. Gives: kv_table_destroy. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err kv_table_create(const struct kv_table_options *options,
                                        struct kv_table **ret_table,
                                        struct pyr_error *reterr);

/** Free @table (NULL does nothing), and with it all that readers were given. */
void kv_table_destroy(struct kv_table *table);

/* -- The writer -- */

/**
 * Return the newest entry of @key, shown or not, or NULL. It may be the mark of a deletion, or over
 * its time: kv_table_is_there.
 */
const struct kv_entry *kv_table_newest(const struct kv_table *table, struct bytes key);

/** Have @bytes of memory ready for what will be put into @table, or as many as it may still take.
 */
void kv_table_warm(struct kv_table *table, uint64_t bytes);

/** Let @table, a cache, take only so much of its limit that readers find @percent of what they ask
 * for; a quarter at least. */
void kv_table_aim(struct kv_table *table, uint32_t percent);

/** Begin to fetch from memory what a change of @key looks at first. */
void kv_table_expect(const struct kv_table *table, struct bytes key);

/** Return whether @entry, which may be NULL, is a value of today. Any thread. */
bool kv_table_is_there(const struct kv_table *table, const struct kv_entry *entry);

/**
 * Put an entry for @change on top of its key's older one, unseen. Copies what it borrows.
 *
 * PYR_ERR_TOO_LARGE: the key is above KV_KEY_BYTES_MAX, or the value above BATCH_BYTES_MAX;
 * PYR_ERR_NO_MEMORY: the table is full, or there is no more. Nothing has changed then.
 */
MUST_CHECK enum pyr_err kv_table_stage(struct kv_table *table,
                                       const struct kv_change *change,
                                       struct kv_entry **ret_entry,
                                       struct pyr_error *reterr);

/** Say that the log has taken the staged @entry as its record @version. In the order of staging. */
void kv_table_confirm(struct kv_table *table, struct kv_entry *entry, int64_t version);

/** Undo the staging of @entry, the last of those that are staged. */
void kv_table_revoke(struct kv_table *table, struct kv_entry *entry);

/** Return below which version readers see all. Any thread. */
int64_t kv_table_shown(const struct kv_table *table);

/** Return whether @table keeps its keys in order. Any thread. */
bool kv_table_is_ordered(const struct kv_table *table);

/**
 * Fold @batches, whole ones from the table's log, into @table from *@offset_end on, show them, and
 * move that to where they end.
 *
 * For opening a table. Errors as kv_table_stage and kv_replay_end: the table is of no use then.
 */
MUST_CHECK enum pyr_err kv_table_replay(struct kv_table *table,
                                        struct bytes batches,
                                        int64_t *offset_end,
                                        struct pyr_error *reterr);

/** As kv_table_replay, but only what is below the version @limit, which may lie within a batch. */
MUST_CHECK enum pyr_err kv_table_replay_below(struct kv_table *table,
                                              struct bytes batches,
                                              int64_t limit,
                                              int64_t *offset_end,
                                              struct pyr_error *reterr);

/** Let readers see all versions below @offset_end. Any thread; what was shown stays shown. */
void kv_table_show(struct kv_table *table, int64_t offset_end);

/** Return the newest entry of the first key of the ordered @table from @first on, and before @end
 * unless that has no bytes, that has changed since @version was shown to a seat which is still
 * pinned there; or NULL. */
const struct kv_entry *kv_table_find_newer(const struct kv_table *table,
                                           struct bytes first,
                                           struct bytes end,
                                           int64_t version);

/** Return whether kv_table_news knows all changes of the ordered @table from @version on, which was
 * shown to a seat that is still pinned there. */
bool kv_table_has_news(const struct kv_table *table, int64_t version);

/** Return the entry that was confirmed before that at @place or, if that is zeroed, the last one;
 * NULL: no older one is known. The writer's, who changes nothing in between. */
const struct kv_entry *kv_table_news(const struct kv_table *table, struct kv_queue_place *place);

/** Look at the next few keys for values that are over by the wall clock, and put their entries, at
 * most KV_SWEEP_MAX, into @ret_entries; return how many there are. Call by call all keys are looked
 * at, again and again. They live until the next change. */
size_t kv_table_find_over(struct kv_table *table, const struct kv_entry **ret_entries);

/**
 * Make room in @table, a cache, if there is little: put the entries of keys that are to be deleted
 * for it, at most KV_SWEEP_MAX, into @ret_entries, and return how many there are.
 *
 * They are the oldest of which nobody has asked for since they came or were looked at last. Nothing
 * is staged; they live until the next change.
 */
size_t kv_table_find_cold(struct kv_table *table, const struct kv_entry **ret_entries);

/** Move what is in the oldest pages of @table, a cache that is being opened, closer together, and
 * return whether it has room again. Nothing is staged, and there is no reader. */
bool kv_table_pack(struct kv_table *table);

/** Free what no reader can ask for any more. Nothing is staged. */
void kv_table_settle(struct kv_table *table);

/** Take a seat for a reader, or return NULL: KV_READERS_MAX are taken. Gives: kv_table_leave. */
struct kv_seat *kv_table_join(struct kv_table *table);

/** Give @seat back. */
void kv_table_leave(struct kv_table *table, struct kv_seat *seat);

/** Let @seat see the table as it is shown now, until kv_table_unpin, and return up to which offset
 * that is. All versions from then on are kept meanwhile. */
int64_t kv_table_pin(struct kv_table *table, struct kv_seat *seat);

/** Let @seat see the table as @like does, which is pinned: a seat of this table, or of its leader.
 */
void kv_table_pin_alike(struct kv_table *table, struct kv_seat *seat, const struct kv_seat *like);

/** Let @seat see what is new again, if it is pinned. */
void kv_table_unpin(struct kv_table *table, struct kv_seat *seat);

/** Fill @ret_stat. */
void kv_table_stat(const struct kv_table *table, struct kv_table_stat *ret_stat);

/* -- Readers -- */

/** Return the entry of @key, or NULL. It lives until the next call with @seat; @key may lie in what
 * the last one gave. A cache counts that it was asked for, here and in kv_table_get_group. */
const struct kv_entry *kv_table_get(const struct kv_table *table,
                                    struct kv_seat *seat,
                                    struct bytes key);

/** Put the entries of @count @keys, or NULL, into @ret_entries, and return how many are there. All
 * live until the next call with @seat. */
size_t kv_table_get_many(const struct kv_table *table,
                         struct kv_seat *seat,
                         const struct bytes *keys,
                         size_t count,
                         const struct kv_entry **ret_entries);

/** Begin a look for kv_table_get_group, and return what ends it. */
uint64_t kv_table_look(const struct kv_table *table, struct kv_seat *seat);

/** As kv_table_get_many for at most KV_GROUP keys, within a look. */
size_t kv_table_get_group(const struct kv_table *table,
                          struct kv_seat *seat,
                          const struct bytes *keys,
                          size_t count,
                          const struct kv_entry **ret_entries);

/** End the @look of @seat: it holds what it was given since then, and nothing else. */
void kv_table_hold(struct kv_seat *seat, uint64_t look);

/**
 * Return the entry on @side of @key, or NULL, and note the place in @ret_cursor. As kv_table_get.
 *
 * Only of an ordered table. A cursor is good as long as its seat holds its entry: no other call
 * with the seat comes between.
 */
const struct kv_entry *kv_table_seek(const struct kv_table *table,
                                     struct kv_seat *seat,
                                     struct bytes key,
                                     enum kv_side side,
                                     struct kv_cursor *ret_cursor);

/** Return the last entry, or NULL. As kv_table_seek. */
const struct kv_entry *kv_table_last(const struct kv_table *table,
                                     struct kv_seat *seat,
                                     struct kv_cursor *ret_cursor);

/** Return the entry behind that of @cursor or, if @is_back, the one before it; NULL: there is none,
 * and the cursor is over. */
const struct kv_entry *kv_table_step(const struct kv_table *table,
                                     struct kv_seat *seat,
                                     struct kv_cursor *cursor,
                                     bool is_back);

/** Let @seat rest: what it was given is gone, and keeps nothing from being freed. */
void kv_table_rest(struct kv_seat *seat);

#endif /* KV_TABLE_H */
