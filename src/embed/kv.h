/* SPDX-License-Identifier: Apache-2.0 */
/*
 * embed/kv - tables: a log of a store, and what its records come to in memory.
 *
 * Part of the path:  the program's threads -> [kv] -> log; and back by kv/table, without a lock
 *
 * Writers take turns by the table's lock: they look at the newest state, shown or not, stage what
 * is to change, and start the append. They wait for the log's promise without the lock, so that
 * many share a flush; then all below is shown. A write that is refused for what others have written
 * but nobody has seen yet waits for that, too: its answer must not be taken back by a crash.
 *
 *     lock | judge, stage, start the append, confirm | unlock, wait, show
 *                                                lock | ...
 *
 * Invariants:
 *   EMB-7  what readers of a table see is a fold over records that the log's policy has kept its
 *          promise for
 *
 * Threads: any; a reader belongs to one.   Lock order: the table's, then the store's.
 */
#ifndef EMBED_KV_H
#define EMBED_KV_H

#include <pthread.h>
#include <pyralog/kv.h>

#include "embed/log.h"
#include "kv/secondary_index.h"
#include "kv/table.h"

struct pyr_kv {
    struct pyr_log *log;
    struct kv_table *table;
    bool is_cache;
    uint64_t memory_max; /* What the table may take. */
    bool is_past;        /* It is as it once was, and shares its log with the one of today. */
    int64_t opened_at;   /* Where the log ended when it was opened. */
    bool has_to_wait;    /* For the disk, before a change is shown. */
    int64_t offset_end;  /* Where the last write ends. By the lock. */
    uint64_t admitted;   /* Changes, and those that found no room. By the lock. */
    uint64_t refused;
    pthread_mutex_t lock; /* Guards the writer's side of the table, and the seats. */

    /* Indexes by a field, see kv_secondary.c. */
    struct kv_second seconds[KV_FIELDS_MAX];
    const char *names[KV_FIELDS_MAX];
    uint32_t second_count;
    char *texts; /* Their names and fields. */

    /* Saving, see kv_snapshot.c. The numbers by the lock. */
    pthread_mutex_t save_lock; /* One save at a time. */
    int64_t offset_start;      /* The log's, when the table was folded. */
    bool is_whole;             /* Every record of the log since then came through the table. */
    int64_t version_saved;     /* What is behind it is folded by the next open. */
    uint64_t bytes_saved;      /* Of the file. */
    uint64_t bytes_new;        /* Of records since the last save. */
    pthread_t saver;
    bool has_saver;         /* The thread was started, and is to be joined. */
    atomic_bool is_saving;  /* It runs. */
    atomic_bool is_closing; /* It should end. */
};

struct pyr_kv_reader {
    const struct kv_table *table; /* That of kv, at hand. */
    struct pyr_kv *kv;
    struct kv_seat *seat;      /* What single keys hold. */
    struct kv_seat *scan_seat; /* What a scan holds. */
    bool is_pinned;

    /* The scan, see kv_scan.c. */
    struct kv_cursor cursor;
    struct pyr_kv_range range;
    bool has_begun; /* The cursor stands on an entry that was handed out. */
    bool is_scanning;
    uint8_t *prefix_end; /* The first key behind all that begin with the prefix, or NULL. */
    size_t prefix_end_bytes;
    const struct kv_second *by; /* The index that it goes by, or NULL: */
    struct kv_seat *by_seat;    /* what it holds there, */
    uint8_t *by_range;          /* and the range as the index has it. */
    bool is_scan_pinned;        /* It sees one moment, though the reader does not. */
};

/* What a transaction has read: kv_txn.h. */
struct kv_reads;

/** Take the lock of @kv. */
void kv_lock(struct pyr_kv *kv);

/** Give the lock of @kv back. */
void kv_unlock(struct pyr_kv *kv);

/** Note that the log has taken the records of @receipt, of some @bytes, from the table. With its
 * lock. */
void kv_note_append(struct pyr_kv *kv, const struct pyr_receipt *receipt, uint64_t bytes);

/** Delete what is over its time among the next few keys of @kv or, in a cache that is full, what
 * nobody asks for; return whether anything was. It is so once the log has kept its promise below
 * kv->offset_end. With the lock; nothing is staged.
 */
bool kv_sweep(struct pyr_kv *kv);

/** Put @entry into @ret_entry, as programs see it. */
static inline void kv_entry_show(const struct kv_entry *entry, struct pyr_kv_entry *ret_entry)
{
    ret_entry->key = entry->data;
    ret_entry->key_bytes = entry->key_bytes;
    ret_entry->value = entry->data + entry->key_bytes;
    ret_entry->value_bytes = entry->value_bytes;
    ret_entry->version = kv_entry_version(entry);
}

/** Let readers see all versions of the table below @offset_end. Any thread. */
void kv_show(struct pyr_kv *kv, int64_t offset_end);

/** Free what no reader of the table can ask for any more. With the lock; nothing is staged. */
void kv_settle(struct pyr_kv *kv);

/* -- Indexes, with the lock -- */

/** Make the indexes that @options name, of the table as it is. Gives: kv_indexes_close, also after
 * an error. PYR_ERR_INVALID: one makes no sense; PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err kv_indexes_open(struct pyr_kv *kv,
                                        const struct pyr_kv_options *options,
                                        struct pyr_error *reterr);

/** Free the indexes, before the table. */
void kv_indexes_close(struct pyr_kv *kv);

/** Stage in all indexes what @change does, where @older was the newest entry of its key, or NULL.
 * @ret_marks has kv->second_count rows; after an error they are to be revoked, too. */
MUST_CHECK enum pyr_err kv_indexes_stage(struct pyr_kv *kv,
                                         const struct kv_entry *older,
                                         const struct kv_change *change,
                                         struct kv_second_marks *ret_marks,
                                         struct pyr_error *reterr);

/** Say that the log has taken what @marks tell of as its record @version. */
void kv_indexes_confirm(struct pyr_kv *kv, const struct kv_second_marks *marks, int64_t version);

/** Undo what @marks tell of, the last that was staged. */
void kv_indexes_revoke(struct pyr_kv *kv, const struct kv_second_marks *marks);

/* -- Scans -- */

/** End the scan of @reader, if there is one. Without the lock. */
void kv_scan_end(struct pyr_kv_reader *reader);

/** Return where the keys of the scan of @reader begin. */
struct bytes kv_range_first(const struct pyr_kv_reader *reader);

/** Return the key in front of which they end; no bytes: there is none. */
struct bytes kv_range_end(const struct pyr_kv_reader *reader);

/** As pyr_kv_write, but also PYR_ERR_CONDITION if something has changed that @reads (NULL: nothing)
 * tells of. */
MUST_CHECK enum pyr_err kv_write_after(struct pyr_kv *kv,
                                       const struct kv_reads *reads,
                                       const struct pyr_kv_write *writes,
                                       size_t count,
                                       struct pyr_receipt *ret_receipt,
                                       struct pyr_error *reterr);

/** Make the table of @kv from what was saved, if that is of use, and return whether it was. */
bool kv_load(struct pyr_kv *kv, const struct kv_table_options *options);

/** Begin to save the table of @kv if enough is new. With its lock. */
void kv_save_if_due(struct pyr_kv *kv);

/** End a save that is under way, and save what is worth it. No other call is running. */
void kv_save_stop(struct pyr_kv *kv);

#endif /* EMBED_KV_H */
