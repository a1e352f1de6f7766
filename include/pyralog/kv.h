/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog/kv.h - tables inside a program: keys and values whose only truth is a log.
 */
#ifndef PYRALOG_KV_H
#define PYRALOG_KV_H

#include <pyralog/log.h>

#ifdef __cplusplus
extern "C" {
#endif

/* -- Tables --
 *
 * A table is a log of a store, in which each record sets its key or, with a null value, deletes it.
 * Everything is kept in memory as well, so that reading never waits for a disk: it takes no lock,
 * and any number of threads read beside those that write. Opening a table reads its log.
 *
 *     struct pyr_error error;
 *     struct pyr_store *store;
 *     struct pyr_kv *kv;
 *     struct pyr_kv_reader *reader;
 *     if (pyr_store_open("./data", NULL, &store, &error) != PYR_OK ||
 *         pyr_kv_open(store, "users", NULL, &kv, &error) != PYR_OK ||
 *         pyr_kv_reader_open(kv, &reader, &error) != PYR_OK ||
 *         pyr_kv_put(kv, "ada", 3, "1815", 4, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *         return 1;
 *     }
 *     struct pyr_kv_entry entry;
 *     if (pyr_kv_get(reader, "ada", 3, &entry)) {
 *         printf("%.*s\n", (int)entry.value_bytes, (const char *)entry.value);
 *     }
 *     pyr_kv_reader_close(reader);
 *     pyr_kv_close(kv);
 *     pyr_store_close(store);
 *
 * The version of a key is the offset of the record that wrote it. A change is seen by readers once
 * the log has kept what its policy promises, and then whole: of several that were written together
 * all are seen, or none. What was deleted or replaced goes from the log as that is compacted.
 */

/* What an index goes by. */
enum pyr_kv_index_kind {
    PYR_KV_INDEX_TEXT = 0,   /* A string in values that are JSON; its first 1024 bytes. */
    PYR_KV_INDEX_NUMBER = 1, /* A number there, as exact as it is written. */
    PYR_KV_INDEX_BYTES = 2,  /* Bytes of the value. */
};

/* An index of a table. A value that does not have the field, or has something else there, is not in
 * it. */
struct pyr_kv_index {
    const char *name;
    enum pyr_kv_index_kind kind;
    const char *field; /* Of JSON: "city", or "address.city" for one within another. */
    size_t first;      /* PYR_KV_INDEX_BYTES: where they begin in the value, */
    size_t bytes;      /* and how many there are: 1 to 1024. */
};

/*
 * How a table is opened.
 *
 * A cache deletes keys when its memory is used up: the oldest of which nobody has asked for since
 * they were put, or since they were spared. A value may take a thirty-second of its memory, it has
 * no indexes, and what readers hold for long, or are pinned to, it has to wait for: a second, then
 * the write is refused. Opened with less memory than it had, it may begin empty.
 *
 * Fill it with pyr_kv_options_init, then change what you need. */
struct pyr_kv_options {
    enum pyr_sync sync;        /* What a write waits for, as in a log. */
    uint32_t sync_interval_ms; /* PYR_SYNC_BATCH: the bound. */
    bool is_ordered;           /* Keep the keys in order, for pyr_kv_scan: 12 bytes more a key. */
    bool is_cache;             /* A full table deletes what nobody asks for, instead of refusing. */
    uint8_t cache_hit_percent; /* A cache takes only what so many hits need; 0: all it may. */
    uint64_t memory_max_size;  /* Bytes of keys, values and all that finds them. */
    uint64_t memory_warm_bytes; /* So many are made ready when it is opened, for faster writes. */
    uint64_t segment_max_size;  /* Bytes of a segment file; at most 2 GiB - 1. */
    enum pyr_compression compression;
    const struct pyr_kv_index *indexes; /* At most 8, made when the table is opened. */
    size_t index_count;
};

/* A key with its value, where they lie: see pyr_kv_get on how long. */
struct pyr_kv_entry {
    const void *key;
    size_t key_bytes;
    const void *value; /* Never NULL. */
    size_t value_bytes;
    int64_t version;
};

/* A key that is asked for. */
struct pyr_kv_key {
    const void *data;
    size_t bytes;
};

/* What must hold for a write to be made. */
enum pyr_kv_condition {
    PYR_KV_ALWAYS = 0,
    PYR_KV_IF_ABSENT = 1,  /* The key is not there. */
    PYR_KV_IF_PRESENT = 2, /* It is. */
    PYR_KV_IF_VERSION = 3, /* It is there, and of the version that is given. */
};

/* One change. */
struct pyr_kv_write {
    const void *key;
    size_t key_bytes;
    const void *value; /* NULL: the key is deleted. */
    size_t value_bytes;
    int64_t ttl_ms; /* After so long the key is gone by itself; 0: it stays. */
    enum pyr_kv_condition condition;
    int64_t version; /* PYR_KV_IF_VERSION: which. */
    bool is_event;   /* Not a change but an event, without a key: see pyr_kv_txn_event. */
};

/* Which keys a scan goes through. Zeroed: all, from the first on. */
struct pyr_kv_range {
    struct pyr_kv_key prefix; /* Only keys that begin with it. */
    struct pyr_kv_key first;  /* Only keys from here on. */
    struct pyr_kv_key end;    /* Only keys before this; no bytes: to the last one. */
    struct pyr_kv_key after;  /* Go on behind this place, see pyr_kv_place; with is_backward, before
                                 it. `data` is NULL: begin at the range's end. */
    bool is_backward;
    const char *index; /* Go by this index instead, and let prefix, first and end be of what that
                          goes by: a text, a number as in JSON, such as "17.5", or bytes. */
};

/* The state of a table. */
struct pyr_kv_stat {
    uint64_t keys;  /* With those that were just deleted, or whose time is over. */
    uint64_t bytes; /* Of memory. */
    uint64_t bytes_max;
    uint64_t pieces_held;  /* Of memory, that wait until no reader can see them. */
    int64_t version_end;   /* Readers see all versions below it. */
    int64_t version_saved; /* Opening reads the log only from here on; 0: there is nothing saved. */
    /* Of a cache, since it was opened: */
    uint64_t hits;         /* Keys that readers asked for and found, */
    uint64_t misses;       /* and those that they did not. */
    uint64_t keys_evicted; /* Deleted to make room, since nobody had asked for them. */
    uint64_t keys_spared;  /* Old ones that stayed since somebody had; each time counts. */
    uint64_t bytes_wanted; /* What it keeps below: bytes_max, or less by cache_hit_percent. */
    /* Of any table, since it was opened: changes that it has taken, and those that it had no room
     * for. */
    uint64_t changes_admitted;
    uint64_t changes_refused;
};

struct pyr_kv;
struct pyr_kv_reader;

/** Set every field of @options to its default. */
PYR_API void pyr_kv_options_init(struct pyr_kv_options *options);

/**
 * Open the table @name of @store, reading what was saved of it and its log; create it if it is
 * missing.
 *
 * @options may be NULL. Gives: pyr_kv_close, before the store's. The log is that of topic @name,
 * partition 0. Fails as pyr_store_log, with PYR_ERR_NO_MEMORY if the table does not fit into
 * memory_max_size, and with PYR_ERR_CORRUPT if a record cannot be read. Blocks.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_open(struct pyr_store *store,
                                                const char *name,
                                                const struct pyr_kv_options *options,
                                                struct pyr_kv **ret_kv,
                                                struct pyr_error *reterr);

/**
 * Open the table as it was at @version, with all changes below that: for reading, beside @kv, which
 * stays as it is and is closed later. Reads the log from its start, and takes as much memory as the
 * table had.
 *
 * @options may be NULL; only is_ordered, memory_max_size and indexes count. Gives: pyr_kv_close. A
 * version that cuts through what was made together shows a part of it: a receipt says where a write
 * ended, and pyr_kv_pin where one did. A value that is over its time is not there.
 * PYR_ERR_OUT_OF_RANGE: the log no longer says, since it was compacted or its beginning is gone; or
 * there is no such version yet. Otherwise as pyr_kv_open.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_open_past(struct pyr_kv *kv,
                                                     int64_t version,
                                                     const struct pyr_kv_options *options,
                                                     struct pyr_kv **ret_past,
                                                     struct pyr_error *reterr);

/** Close @kv (NULL does nothing), as pyr_log_close. Its readers are closed before, and no other
 * call is running. */
PYR_API void pyr_kv_close(struct pyr_kv *kv);

/** Return the log of @kv. What is appended to it is seen by the table only after that is opened
 * again. */
PYR_API struct pyr_log *pyr_kv_log(struct pyr_kv *kv);

/**
 * Make @count changes together: after a crash all of them are there, or none, and readers see all
 * of them, or none. Wait for what the table's policy promises.
 *
 * Each change is judged after those before it. Deleting a key that is not there changes nothing; a
 * call in which nothing changes gives a receipt without records. @ret_receipt may be NULL; its
 * offset is the first change's version, and the next ones' follow. Any thread.
 *
 * PYR_ERR_CONDITION: one of the conditions does not hold, and nothing was changed; the message
 * names the key. PYR_ERR_NO_MEMORY: the table is full; deletions still work. PYR_ERR_TOO_LARGE: a
 * key above 64 KiB, or more than a batch holds. Otherwise the errors of pyr_log_append; but on a
 * full disk a write that the log has begun waits for room, and only those behind it are refused.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_write(struct pyr_kv *kv,
                                                 const struct pyr_kv_write *writes,
                                                 size_t count,
                                                 struct pyr_receipt *ret_receipt,
                                                 struct pyr_error *reterr);

/** Set the key @key to @value. As pyr_kv_write with one change. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_put(struct pyr_kv *kv,
                                               const void *key,
                                               size_t key_bytes,
                                               const void *value,
                                               size_t value_bytes,
                                               struct pyr_error *reterr);

/** Delete the key @key. As pyr_kv_write with one change, but PYR_ERR_NOT_FOUND if it is not there.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_delete(struct pyr_kv *kv,
                                                  const void *key,
                                                  size_t key_bytes,
                                                  struct pyr_error *reterr);

/**
 * Add @amount to the number at the key @key, 0 if it is not there, and return the sum in @ret_sum,
 * which may be NULL. Whoever else adds at the same time: no amount is lost.
 *
 * A number is 8 bytes, the most significant first, as Kafka's clients write a Long.
 * PYR_ERR_INVALID: the value is not one; PYR_ERR_OUT_OF_RANGE: the sum would not be. Otherwise as
 * pyr_kv_write.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_add(struct pyr_kv *kv,
                                               const void *key,
                                               size_t key_bytes,
                                               int64_t amount,
                                               int64_t *ret_sum,
                                               struct pyr_error *reterr);

/**
 * Save the table beside its log, so that the next pyr_kv_open reads that, and of the log only what
 * came since. Nobody has to wait for it but the caller.
 *
 * That happens by itself, too: now and then while the table is written to, in a thread of its own,
 * and in pyr_kv_close after many changes. PYR_ERR_DISK_FULL: less than twice the table's memory is
 * free; PYR_ERR_UNSUPPORTED: the log was appended to or cut past the table. What was saved before
 * stays then. Any thread; blocks.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_save(struct pyr_kv *kv, struct pyr_error *reterr);

/** Fill @ret_stat with the state of @kv. Any thread. */
PYR_API void pyr_kv_stat(struct pyr_kv *kv, struct pyr_kv_stat *ret_stat);

/**
 * Open a reader of @kv. Gives: pyr_kv_reader_close. A reader belongs to one thread at a time; a
 * thread that reads has its own. PYR_ERR_BUSY: 256 are open.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_reader_open(struct pyr_kv *kv,
                                                       struct pyr_kv_reader **ret_reader,
                                                       struct pyr_error *reterr);

/** Close @reader (NULL does nothing); what it handed out is gone. */
PYR_API void pyr_kv_reader_close(struct pyr_kv_reader *reader);

/**
 * Find the key @key and return whether it is there.
 *
 * @ret_entry may be NULL. Its memory is not copied: it stays as it is, whatever happens to the key,
 * until the next pyr_kv_get, pyr_kv_get_many or pyr_kv_rest with this reader. @key may lie in it.
 */
PYR_API bool pyr_kv_get(struct pyr_kv_reader *reader,
                        const void *key,
                        size_t key_bytes,
                        struct pyr_kv_entry *ret_entry);

/**
 * Find @count @keys at once, which is twice as fast as one by one, and return how many are there.
 *
 * The others have a value of NULL in @ret_entries. All live as long as pyr_kv_get's.
 */
PYR_API size_t pyr_kv_get_many(struct pyr_kv_reader *reader,
                               const struct pyr_kv_key *keys,
                               size_t count,
                               struct pyr_kv_entry *ret_entries);

/**
 * Begin to go through the keys of @range (NULL: all), in the order of their bytes, or in that of an
 * index and, where that is the same, of their bytes.
 *
 * Keeps the bytes of @range until the scan is over or another begins. A scan by an index sees the
 * table as it is now, to its end. PYR_ERR_UNSUPPORTED: the table is not ordered; PYR_ERR_NOT_FOUND:
 * it has no such index; PYR_ERR_INVALID: @range is of numbers that are none; PYR_ERR_NO_MEMORY.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_scan(struct pyr_kv_reader *reader,
                                                const struct pyr_kv_range *range,
                                                struct pyr_error *reterr);

/**
 * Step to the next key of the scan and return whether there is one. Each key that is there all the
 * while comes once, as new as it is at this step, whatever else is written meanwhile.
 *
 * @ret_entry lives until the next pyr_kv_next, pyr_kv_scan or pyr_kv_rest with this reader.
 */
PYR_API bool pyr_kv_next(struct pyr_kv_reader *reader, struct pyr_kv_entry *ret_entry);

/** Return where the scan stands, which is `after` for one that goes on from there: the key or, in a
 * scan by an index, what that has of it. Lives as long as the entry of the last pyr_kv_next. */
PYR_API struct pyr_kv_key pyr_kv_place(const struct pyr_kv_reader *reader);

/**
 * Let @reader see the table as it is now, until pyr_kv_unpin: a snapshot, in no time. Return up to
 * which version, exclusively, it sees. What is replaced meanwhile stays in memory. A scan by an
 * index is over.
 */
PYR_API int64_t pyr_kv_pin(struct pyr_kv_reader *reader);

/** Let @reader see what is new again. A scan by an index is over. */
PYR_API void pyr_kv_unpin(struct pyr_kv_reader *reader);

/**
 * Say that @reader needs nothing any more of what it was given; a scan is over, too.
 *
 * Who will not read for a while should say so: memory that it might still look at cannot be used
 * again, and a table that is written to would fill up.
 */
PYR_API void pyr_kv_rest(struct pyr_kv_reader *reader);

/* -- Watching --
 *
 * Who keeps something that follows from a table, such as a cache, pins a reader, reads the table,
 * and watches from the version on that pyr_kv_pin gave.
 *
 *     struct pyr_error error;
 *     struct pyr_store *store;
 *     struct pyr_kv *kv;
 *     struct pyr_kv_watch *watch;
 *     struct pyr_record change;
 *     if (pyr_store_open("./data", NULL, &store, &error) != PYR_OK ||
 *         pyr_kv_open(store, "users", NULL, &kv, &error) != PYR_OK ||
 *         pyr_kv_watch_open(kv, NULL, PYR_READ_END, &watch, &error) != PYR_OK ||
 *         pyr_kv_put(kv, "ada", 3, "1815", 4, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *         return 1;
 *     }
 *     while (pyr_kv_watch_next(watch, 0, &change, &error) == PYR_OK) {
 *         printf("%.*s %s\n", (int)change.key_bytes, (const char *)change.key,
 *                change.value ? "has changed" : "is gone");
 *     }
 *     pyr_kv_watch_close(watch);
 *     pyr_kv_close(kv);
 *     pyr_store_close(store);
 */

struct pyr_kv_watch;

/**
 * Follow what changes among the keys of @range (NULL: all) from @version on: that which pyr_kv_pin
 * gave, for what that reader does not see; PYR_READ_FIRST, for all that the log has; PYR_READ_END,
 * for what comes from now on.
 *
 * Gives: pyr_kv_watch_close, before the table is closed. Any table, ordered or not. A watcher
 * belongs to one thread at a time. PYR_ERR_OUT_OF_RANGE: what has changed since @version is not all
 * there any more; read the table anew. PYR_ERR_INVALID: @range is backward, or goes on behind a
 * key.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_watch_open(struct pyr_kv *kv,
                                                      const struct pyr_kv_range *range,
                                                      int64_t version,
                                                      struct pyr_kv_watch **ret_watch,
                                                      struct pyr_error *reterr);

/** Close @watch (NULL does nothing). */
PYR_API void pyr_kv_watch_close(struct pyr_kv_watch *watch);

/**
 * Return the next change, waiting at most @timeout_ms for one (negative: without limit).
 *
 * Its offset is the version, and a value of NULL says that the key was deleted. A key of NULL: it
 * is an event, which only those are told of who watch all keys. Changes come in the order in which
 * they were made, none is left out, and who then looks the key up finds this one or a later one.
 * Only of changes that were replaced long ago the newest of each key may be all that is left. A
 * value that is over its time is deleted a while later. The memory is valid until the next call
 * with @watch. Errors as pyr_reader_next; PYR_ERR_OUT_OF_RANGE: @watch is so far behind that
 * changes are missing. Read the table anew, and watch from there.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_watch_next(struct pyr_kv_watch *watch,
                                                      int64_t timeout_ms,
                                                      struct pyr_record *ret_change,
                                                      struct pyr_error *reterr);

/**
 * Say that nobody needs the events of versions below @version any more: whoever told others of them
 * is done. They go from the log as that is compacted, and who watches from further back misses
 * them.
 *
 * Who has told of some says so now and then, and again after each start. PYR_ERR_OUT_OF_RANGE:
 * there is no such version yet. Any thread.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_events_done(struct pyr_kv *kv,
                                                       int64_t version,
                                                       struct pyr_error *reterr);

/* -- Transactions --
 *
 * A transaction reads the table as it was at one moment, and its changes are made together, if what
 * it has read is still so. Otherwise nothing is changed, and the error names the key: it is as if
 * all transactions had come one after the other.
 *
 *     struct pyr_error error;
 *     struct pyr_store *store;
 *     struct pyr_kv *kv;
 *     struct pyr_kv_txn *txn;
 *     if (pyr_store_open("./data", NULL, &store, &error) != PYR_OK ||
 *         pyr_kv_open(store, "stock", NULL, &kv, &error) != PYR_OK ||
 *         pyr_kv_txn_begin(kv, &txn, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *         return 1;
 *     }
 *     if (!pyr_kv_txn_get(txn, "apples", 6, NULL)) {
 *         pyr_kv_txn_put(txn, "apples", 6, "5", 1);
 *         pyr_kv_txn_put(txn, "newest", 6, "apples", 6);
 *     }
 *     enum pyr_err err = pyr_kv_txn_commit(txn, NULL, &error);
 *     printf("%s\n", err == PYR_OK ? "there are apples" : error.message);
 *     pyr_kv_close(kv);
 *     pyr_store_close(store);
 *
 * pyr_kv_transact calls a function that does the same, again whenever somebody came between:
 * examples/kv.c has one. What goes wrong on the way, such as a lack of memory, is told at the end;
 * nothing is changed then.
 */

struct pyr_kv_txn;

/** What a transaction does. @arg is the caller's. Return whether its changes are to be made. */
typedef bool pyr_kv_body(struct pyr_kv_txn *txn, void *arg);

/**
 * Run @body as a transaction, again and again until nothing that it reads is changed meanwhile.
 *
 * Errors as pyr_kv_txn_commit; PYR_ERR_CONDITION after a thousand tries. PYR_OK also if @body did
 * not want its changes.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_transact(struct pyr_kv *kv,
                                                    pyr_kv_body *body,
                                                    void *arg,
                                                    struct pyr_error *reterr);

/** Begin a transaction. Gives: pyr_kv_txn_commit or pyr_kv_txn_abort, before the table is closed.
 * It belongs to one thread at a time, and counts as a reader; what is replaced meanwhile stays in
 * memory. Errors as pyr_kv_reader_open. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_txn_begin(struct pyr_kv *kv,
                                                     struct pyr_kv_txn **ret_txn,
                                                     struct pyr_error *reterr);

/** Find the key @key, as @txn has written it or as it was when that began, and return whether it is
 * there. @ret_entry, which may be NULL, lives until @txn ends or writes the key; the version of
 * what it has written itself is -1. */
PYR_API bool pyr_kv_txn_get(struct pyr_kv_txn *txn,
                            const void *key,
                            size_t key_bytes,
                            struct pyr_kv_entry *ret_entry);

/** Begin to go through the keys of @range, as pyr_kv_scan: as @txn has written them or as they were
 * when that began. A key that comes into what was gone through, or goes from there, is a change. */
PYR_API void pyr_kv_txn_scan(struct pyr_kv_txn *txn, const struct pyr_kv_range *range);

/** Step to the next key of the scan and return whether there is one. @ret_entry is as that of
 * pyr_kv_txn_get. What @txn writes meanwhile is seen if it lies ahead. */
PYR_API bool pyr_kv_txn_next(struct pyr_kv_txn *txn, struct pyr_kv_entry *ret_entry);

/** Set the key @key to @value when @txn is committed. Copies both. */
PYR_API void pyr_kv_txn_put(struct pyr_kv_txn *txn,
                            const void *key,
                            size_t key_bytes,
                            const void *value,
                            size_t value_bytes);

/** Delete the key @key, if it is there, when @txn is committed. */
PYR_API void pyr_kv_txn_delete(struct pyr_kv_txn *txn, const void *key, size_t key_bytes);

/**
 * Tell who watches the table of an event, whose value is @value, when @txn is committed.
 *
 * An event stands in the table's log with the changes that were made together with it: there is
 * never one without the other. So a program that has to tell others of what it has done, once and
 * only if it was done, needs no queue of its own: who tells them watches the table, and keeps at
 * which version it is. Events come behind the changes of their transaction, in order, and are of no
 * key. They stay in the log until pyr_kv_events_done.
 */
PYR_API void pyr_kv_txn_event(struct pyr_kv_txn *txn, const void *value, size_t value_bytes);

/**
 * Make the changes of @txn, and end it, whatever comes of that.
 *
 * PYR_ERR_CONDITION: a key or range that it has read was changed since it began, and nothing was
 * done; the message names the key. PYR_ERR_TOO_LARGE: it has read or written more than 32 MiB;
 * PYR_ERR_UNSUPPORTED: a scan of a table that is not ordered. Otherwise as pyr_kv_write; so is
 * @ret_receipt, which may be NULL. One that has only read cannot fail for what others do.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_kv_txn_commit(struct pyr_kv_txn *txn,
                                                      struct pyr_receipt *ret_receipt,
                                                      struct pyr_error *reterr);

/** End @txn (NULL does nothing) without its changes. */
PYR_API void pyr_kv_txn_abort(struct pyr_kv_txn *txn);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_KV_H */
