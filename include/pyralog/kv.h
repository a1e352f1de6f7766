/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Key-value tables, each backed by a compacted log: embedded in a program, or served by a cluster.
 */
#ifndef PYRALOG_KV_H
#define PYRALOG_KV_H

#include <pyralog/consumer.h>
#include <pyralog/log.h>
#include <pyralog/producer.h>
#include <pyralog/table.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * -- Tables --
 *
 * A table is a log in a store. Each record sets a key, or deletes it if the value is null. The
 * current contents are also kept in memory, so reads never wait for the disk and take no locks. Any
 * number of threads can read while others write. Opening a table replays its log.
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
 *     if (pyr_kv_get(reader, "ada", 3, &entry, &error) == PYR_OK) {
 *         printf("%.*s\n", (int)entry.value_bytes, (const char *)entry.value);
 *     }
 *     pyr_kv_reader_close(reader);
 *     if (pyr_kv_close(kv, &error) != PYR_OK || pyr_store_close(store, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *
 * A key's version is the offset of the record that last wrote it. A write becomes visible to
 * readers once it is as durable as the sync policy requires. Changes that are written together
 * become visible atomically. Compaction removes deleted and overwritten values from the log.
 *
 * In every call that writes, a key or value that is NULL with a length of 0 is empty, and never
 * deletes anything. The rules of log.h for closing handles apply here too.
 */

/*
 * Options for pyr_kv_open. In each field, 0 selects the default.
 *
 * With is_cache, a full table evicts its oldest keys, except those that were read since they were
 * written or last considered for eviction. A cache cannot have indexes, and the keys and values of
 * one write or transaction are limited to 1/32 of the cache's memory. Memory that a reader has
 * pinned cannot be reused: a write waits up to one second for it and then fails. If replace_options
 * lowers the memory of a cache, it keeps only its most recently written keys.
 */
struct pyr_kv_options {
    enum pyr_sync sync;        /* This and the next three are as in struct pyr_log_options. */
    uint32_t sync_interval_ms; /* PYR_SYNC_BATCH: maximum time until a write is synced. */
    enum pyr_compression compression;
    bool write_through; /* PYR_SYNC_OS: each write reaches the kernel before it returns. */
    bool must_exist;    /* Fail with PYR_ERR_NOT_FOUND instead of creating a new table. */
    bool is_ordered;    /* Keep keys sorted, for pyr_kv_scan. Costs 12 bytes per key. */
    /* When full, keep all keys but only the most frequently read values in memory. A read of
     * another value waits for the log, and can fail. Served tables always work this way. */
    bool is_larger_than_memory;
    /* Memory limit for keys, values and indexes. Default: 1 GiB. The limit of a cache is one of the
     * stored options below, because it decides which keys are kept. */
    uint64_t memory_bytes_max;
    uint64_t memory_warm_bytes; /* Memory to allocate and prefault at open, to speed up writes. */
    /* pyr_kv_connect only: the read level of transactions, of watches and of new readers.
     * Transactions use PYR_LEVEL_LEADER in place of PYR_LEVEL_LOCAL. */
    enum pyr_level level;
    uint32_t timeout_ms; /* pyr_kv_connect only: of each request. Default: the client's timeout. */
    bool is_polled;      /* pyr_kv_connect only: no call waits for the network; see pyr_kv_poll. */

    /* The store remembers the fields after the next one. For an existing table, 0 selects the
     * stored value, and a different value is refused with PYR_ERR_INVALID. */

    bool replace_options; /* Replace all of the stored options, as if the table were new. */
    bool is_cache;        /* When full, evict cold keys instead of rejecting writes. */
    /* Target hit rate in percent. The cache uses only as much memory as this rate requires, but at
     * least a quarter of memory_bytes_max. By default, it uses all of memory_bytes_max. */
    uint8_t cache_hit_percent;
    uint64_t segment_bytes; /* As in struct pyr_log_options. */
    /* Secondary indexes, at most 8, which are built when the table is opened. */
    const struct pyr_kv_index *indexes;
    size_t index_count;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

/* A key and its value. The pointers refer to the table's memory; see pyr_kv_get for how long they
 * are valid. */
struct pyr_kv_entry {
    const void *key;
    size_t key_bytes;
    const void *value; /* Never NULL. */
    size_t value_bytes;
    int64_t version;
};

/* A key, or a bound of a key range. */
struct pyr_kv_key {
    const void *data;
    size_t bytes;
};

/* The precondition of a write. */
enum pyr_kv_condition {
    PYR_KV_ALWAYS = 0,
    PYR_KV_IF_ABSENT = 1,  /* The key must not exist. */
    PYR_KV_IF_PRESENT = 2, /* The key must exist. */
    PYR_KV_IF_VERSION = 3, /* The key must exist and have the given version. */
};

/* As the TTL of a put: keep the key's expiry time. If the key has none or does not exist, the new
 * value never expires. Nodes of version 0.4.0 reject such a put with PYR_ERR_INVALID. */
#define PYR_KV_KEEP_TTL INT64_MIN

/* What a change does. */
enum pyr_kv_change_kind {
    PYR_KV_PUT = 0,
    PYR_KV_DELETE = 1, /* The change has no value. */
    PYR_KV_EVENT = 2,  /* The change has only a value. See pyr_kv_txn_event. */
};

/* One put, delete or event for pyr_kv_write. */
struct pyr_kv_change {
    const void *key;
    size_t key_bytes;
    const void *value;
    size_t value_bytes;
    enum pyr_kv_change_kind kind;
    enum pyr_kv_condition condition;
    int64_t version; /* The expected version, for PYR_KV_IF_VERSION. */
    /* Time to live, or PYR_KV_KEEP_TTL. With 0, or with 10^18 or more, the key never expires. */
    int64_t ttl_ms;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[2];
};

/* The range of keys to scan. A zeroed struct selects all keys in ascending order. */
struct pyr_kv_range {
    struct pyr_kv_key prefix; /* Only keys with this prefix. */
    struct pyr_kv_key first;  /* Inclusive lower bound. */
    struct pyr_kv_key end;    /* Exclusive upper bound; unbounded if empty. */
    /* Resume an earlier scan just past this position, as returned by pyr_kv_scan_position. If
     * `data` is NULL, the scan starts from the beginning (or from the end, with is_backward). */
    struct pyr_kv_key after;
    bool is_backward;
    /* Name of a secondary index to scan, or NULL. With an index, prefix, first and end refer to the
     * indexed field: a string, a JSON number such as "17.5", or raw bytes. A colon before the name
     * selects instead all values whose field is neither null nor of the index's type. */
    const char *index;
    uint64_t limit;    /* Stop after this many entries; 0 means no limit. */
    bool is_keys_only; /* Return every value as empty, which saves reading and sending it. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[4];
};

/* How a reader reads a served table; see pyr_kv_reader_set_options. */
struct pyr_kv_read_options {
    enum pyr_level level;
    /* Writes that the reads must see even at PYR_LEVEL_LOCAL, such as those of another process.
     * Only `partition` and `offset_end` are used. A handle always sees its own writes. */
    const struct pyr_receipt *min_versions;
    size_t min_version_count;
    const char *label; /* Identifies the reads in the nodes' slow log, or NULL. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[4];
};

/* The definition of a table. The pointers are valid until the table is closed. */
struct pyr_kv_info {
    bool is_served;
    bool is_ordered;
    uint32_t partitions; /* An embedded table has one partition. */
    const struct pyr_kv_index *indexes;
    size_t index_count;
    /* Space for future fields. */
    uint64_t reserved[8];
};

/* Statistics of a table. */
struct pyr_kv_stats {
    uint64_t keys;  /* Includes deleted and expired keys that have not been removed yet. */
    uint64_t bytes; /* Memory in use. */
    uint64_t bytes_max;
    /* Allocations that will be freed once no reader references them. */
    uint64_t allocations_retired;
    /* All versions below this one are visible to readers. It does not pass the first record of an
     * open Kafka transaction, so a watch can start here. */
    int64_t version_end;
    /* Version of the latest snapshot, from which pyr_kv_open replays the log; 0 if there is no
     * snapshot. */
    int64_t snapshot_version;
    /* Cache counters, since the table was opened. */
    uint64_t hits;              /* Lookups that found the key. */
    uint64_t misses;            /* Lookups that did not find the key. */
    uint64_t keys_evicted;      /* Keys evicted to free memory. */
    uint64_t evictions_skipped; /* Times that a key escaped eviction because it had been read. */
    /* Current memory target: bytes_max, or less if the table is a cache that reaches its target hit
     * rate (cache_hit_percent) with less memory. */
    uint64_t bytes_target;
    /* Changes accepted, and changes rejected because the table was full, since it was opened. */
    uint64_t changes_accepted;
    uint64_t changes_rejected;
    /* With is_larger_than_memory, `hits` counts the lookups that found their value in the value
     * cache, and `misses` those that had to read the log. */
    uint64_t values_on_disk;  /* Values that are not in memory now. */
    uint64_t values_evicted;  /* Values that were removed from memory to make space. */
    uint64_t values_admitted; /* Values that were kept in memory after a miss. */
    /* Space for future fields. */
    uint64_t reserved[16];
};

/* The tables of a store. */
struct pyr_kv_names {
    const char *const *names; /* Sorted. */
    size_t count;
    /* Space for future fields. */
    uint64_t reserved[16];
};

struct pyr_kv;
struct pyr_kv_reader;

/**
 * Open the table @name in @store, creating it if it does not exist. Blocks while it loads the
 * snapshot and replays the log.
 *
 * @options may be NULL. The table is stored in partition 0 of the topic @name. The caller must
 * close it with pyr_kv_close before closing the store.
 *
 * Version 0.4.0 and earlier did not mark tables. In a store of that age, a log that is not known to
 * be a table or a plain log opens as a table, and stays unchanged until the first write.
 *
 * Errors: those of pyr_store_open_log; PYR_ERR_INVALID if @name is a plain log; PYR_ERR_TABLE_FULL
 * if the table does not fit in memory_bytes_max; PYR_ERR_CORRUPT if a record cannot be read.
 */
PYR_API enum pyr_err pyr_kv_open(struct pyr_store *store,
                                 const char *name,
                                 const struct pyr_kv_options *options,
                                 struct pyr_kv **ret_kv,
                                 struct pyr_error *reterr);

/** Delete the table @name, with its snapshot and stored options, as pyr_store_delete_log deletes a
 * log. Errors: those of that call; PYR_ERR_INVALID if @name is a plain log. */
PYR_API enum pyr_err pyr_kv_drop(struct pyr_store *store,
                                 const char *name,
                                 struct pyr_error *reterr);

/** List the tables of the store in the directory @path, which any process may have open. The caller
 * must free the list with pyr_kv_list_free. Errors: PYR_ERR_NOT_FOUND if @path is not a store. */
PYR_API enum pyr_err pyr_kv_list(const char *path,
                                 struct pyr_kv_names **ret_list,
                                 struct pyr_error *reterr);

/** Free @list. Does nothing if @list is NULL. */
PYR_API void pyr_kv_list_free(struct pyr_kv_names *list);

/**
 * Load a read-only view of the table @name from the store in the directory @path, which another
 * process may have open. This takes no lock and writes nothing. Blocks while it replays the log.
 *
 * The view is the table at one moment, and never changes. It has every write that would have
 * survived kill -9 when the call began, and may have later ones, but never a part of an atomic
 * write.
 *
 * @options may be NULL; only is_ordered, memory_bytes_max and indexes are used. Without indexes or
 * replace_options, the view has the stored indexes. All values must fit in memory. The view cannot
 * be watched. The caller must close it with pyr_kv_close.
 *
 * Errors: PYR_ERR_NOT_FOUND if there is no such store or table; PYR_ERR_INVALID if @name is a plain
 * log; PYR_ERR_TABLE_FULL; PYR_ERR_CORRUPT, also if the store needs the recovery of pyr_store_open
 * after a power failure.
 */
PYR_API enum pyr_err pyr_kv_open_read_only(const char *path,
                                           const char *name,
                                           const struct pyr_kv_options *options,
                                           struct pyr_kv **ret_view,
                                           struct pyr_error *reterr);

/**
 * Open a read-only view of one @partition of @kv (0 if it is embedded) as it was at @version. A
 * version is an offset in the partition's log, and the view contains all changes below that offset.
 * This call replays the log from its start, and uses as much memory as the table needed at that
 * version.
 *
 * @options may be NULL; only is_ordered, memory_bytes_max and indexes are used. The caller must
 * close the view with pyr_kv_close before closing @kv. If @version falls inside an atomic write,
 * the view contains only part of that write. To avoid this, pass the offset_end that a write
 * returned, or the result of pyr_kv_pin. Values that have expired by now are not visible.
 * A Kafka transaction counts from the offset of its commit marker, until its records are compacted.
 *
 * Errors: those of pyr_kv_open; PYR_ERR_OUT_OF_RANGE if @version does not exist yet, or if the
 * records needed to rebuild it were compacted or deleted; PYR_ERR_INVALID if there is no such
 * partition; PYR_ERR_BUSY if the leader of a served table changed during the call, or compacted a
 * transaction that the call was reading.
 */
PYR_API enum pyr_err pyr_kv_open_as_of(struct pyr_kv *kv,
                                       uint32_t partition,
                                       int64_t version,
                                       const struct pyr_kv_options *options,
                                       struct pyr_kv **ret_view,
                                       struct pyr_error *reterr);

/**
 * Connect to the table @name that the cluster of @client serves. Create the table first, with
 * pyr_topic_create and the option is_table. Thread-safe. Blocks, unless the table is polled.
 *
 * @options may be NULL; only level, timeout_ms and is_polled are used. The caller must close the
 * table with pyr_kv_close before closing @client. The calls in this header work as on an embedded
 * table, except that:
 *
 *   - Keys are spread over partitions, and a version is an offset in its key's partition. A write
 *     or transaction must stay within one partition, or it fails with PYR_ERR_INVALID. By default,
 *     keys that contain the same {tag} share a partition.
 *   - Calls wait for the network, and can fail with the errors described in client.h. A write is
 *     applied at most once, however often the library resends it. After PYR_ERR_OUTCOME_UNKNOWN,
 *     it may or may not have been applied.
 *   - Nodes keep no old values. Where a pinned reader or a transaction would need one, the read
 *     fails with PYR_ERR_CONDITION. A read of a missing key or of a range can also fail after 256
 *     deletions or expiring puts in its partition, and an index scan fails after any write. A view
 *     from pyr_kv_open_as_of never conflicts, but cannot be watched.
 *   - pyr_kv_snapshot returns PYR_ERR_UNSUPPORTED, and pyr_kv_log returns NULL.
 *
 * Errors: PYR_ERR_NOT_FOUND if there is no such topic; PYR_ERR_INVALID if it is not a table.
 */
PYR_API enum pyr_err pyr_kv_connect(struct pyr_client *client,
                                    const char *name,
                                    const struct pyr_kv_options *options,
                                    struct pyr_kv **ret_kv,
                                    struct pyr_error *reterr);

/** Fill @ret_info with the definition that @kv had when it was opened. Thread-safe. */
PYR_API void pyr_kv_describe(const struct pyr_kv *kv, struct pyr_kv_info *ret_info);

/** Return the partition of @kv that holds @key. Thread-safe. */
PYR_API uint32_t pyr_kv_partition(const struct pyr_kv *kv, const void *key, size_t key_bytes);

/**
 * Close @kv, as pyr_log_close closes a log. If the log is much larger than the live data, it is
 * compacted first.
 *
 * Errors: PYR_ERR_FAILED as for pyr_log_close; PYR_ERR_INVALID, which leaves @kv open, if a reader,
 * transaction, watch, view, SQL session or Arrow source still uses it.
 */
PYR_API enum pyr_err pyr_kv_close(struct pyr_kv *kv, struct pyr_error *reterr);

/** Return the log that backs @kv, which owns it. Records appended directly to the log do not appear
 * in the table until it is reopened. */
PYR_API struct pyr_log *pyr_kv_log(struct pyr_kv *kv);

/**
 * Write @count @changes atomically, and wait until they are as durable as the sync policy requires.
 * Readers see all of the changes or none, and a crash keeps all of them or none. Thread-safe.
 *
 * Each condition is evaluated after the preceding changes in the call. Deleting a missing key is a
 * no-op. @ret_receipt, unless NULL, receives the range of log offsets written, which is empty if
 * nothing changed. Each change gets one offset, in order, and that offset is the key's new version.
 *
 * Errors:
 *   PYR_ERR_CONDITION   A condition was not met. Nothing was written. The message names the key.
 *   PYR_ERR_TABLE_FULL  The table has reached its memory limit. Deletes still work.
 *   PYR_ERR_TOO_LARGE   A key exceeds 64 KiB, or the changes do not fit in one batch.
 *
 * The errors of pyr_log_append also apply, except that on a full disk a write that the log has
 * already accepted waits for space, and only later writes are rejected.
 */
PYR_API enum pyr_err pyr_kv_write(struct pyr_kv *kv,
                                  const struct pyr_kv_change *changes,
                                  size_t count,
                                  struct pyr_receipt *ret_receipt,
                                  struct pyr_error *reterr);

/** Set @key to @value, and remove any TTL. Equivalent to pyr_kv_write with one change. */
PYR_API enum pyr_err pyr_kv_put(struct pyr_kv *kv,
                                const void *key,
                                size_t key_bytes,
                                const void *value,
                                size_t value_bytes,
                                struct pyr_error *reterr);

/** Delete @key. Like pyr_kv_write with one change, but returns PYR_ERR_NOT_FOUND if the key does
 * not exist. */
PYR_API enum pyr_err pyr_kv_delete(struct pyr_kv *kv,
                                   const void *key,
                                   size_t key_bytes,
                                   struct pyr_error *reterr);

/**
 * Delete the keys that a scan of @range (NULL for all keys) returns, and store their number in
 * @ret_count, which may be NULL. The time is proportional to that number. Thread-safe.
 *
 * The call is not atomic. It is a series of atomic writes, each of which deletes up to 1,000 keys
 * of one partition, in the order of the scan. Readers can see the states in between, and an error
 * or a crash can leave one; then repeat the call. Every key that exists from the start of the call
 * gets deleted, but a key that another thread writes meanwhile may exist afterward. To delete a
 * range atomically, scan and delete it in a transaction.
 *
 * Errors: those of pyr_kv_reader_open, pyr_kv_scan and pyr_kv_write; PYR_ERR_INVALID if @range
 * names an index. A full table accepts the call, unless a snapshot keeps the deleted values.
 */
PYR_API enum pyr_err pyr_kv_delete_range(struct pyr_kv *kv,
                                         const struct pyr_kv_range *range,
                                         uint64_t *ret_count,
                                         struct pyr_error *reterr);

/**
 * Atomically add @amount to the counter stored at @key, and return the new value in @ret_sum, which
 * may be NULL. A missing key counts as 0. A counter that has a TTL keeps its expiry time.
 *
 * A counter is an 8-byte big-endian integer, as written by Kafka's LongSerializer.
 *
 * Errors: those of pyr_kv_write; PYR_ERR_INVALID if the current value is not a counter;
 * PYR_ERR_OUT_OF_RANGE if the sum would overflow.
 */
PYR_API enum pyr_err pyr_kv_add(struct pyr_kv *kv,
                                const void *key,
                                size_t key_bytes,
                                int64_t amount,
                                int64_t *ret_sum,
                                struct pyr_error *reterr);

/** Like pyr_kv_add, with the key and condition of @change, which must be a put without a value. Its
 * TTL applies only to a new counter. @ret_receipt is as for pyr_kv_write and may be NULL. */
PYR_API enum pyr_err pyr_kv_increment(struct pyr_kv *kv,
                                      const struct pyr_kv_change *change,
                                      int64_t amount,
                                      int64_t *ret_sum,
                                      struct pyr_receipt *ret_receipt,
                                      struct pyr_error *reterr);

/**
 * Write a snapshot of the table, so that the next pyr_kv_open loads it and replays only the records
 * that follow. Blocks the caller, but not other readers or writers. Thread-safe.
 *
 * This is rarely needed, because a compacted log loads about as fast. A table whose log is much
 * larger than its memory writes snapshots automatically. Any other table removes its snapshot again
 * after many changes.
 *
 * Errors: PYR_ERR_DISK_FULL if the free disk space is less than twice the table's memory;
 * PYR_ERR_UNSUPPORTED if the log was appended to or trimmed directly, bypassing the table. On
 * error, the previous snapshot is kept.
 */
PYR_API enum pyr_err pyr_kv_snapshot(struct pyr_kv *kv, struct pyr_error *reterr);

/** Fill @ret_stat with the statistics of @partition of @kv (0 if it is embedded); for a served
 * table, as its leader reports them. Thread-safe. Returns PYR_ERR_INVALID if there is no such
 * partition. */
PYR_API enum pyr_err pyr_kv_stat(struct pyr_kv *kv,
                                 uint32_t partition,
                                 struct pyr_kv_stats *ret_stat,
                                 struct pyr_error *reterr);

/** Open a reader of @kv. The caller must close it with pyr_kv_reader_close. A reader is not
 * thread-safe, so each reading thread needs its own. Returns PYR_ERR_BUSY if 256 readers are
 * already open. */
PYR_API enum pyr_err pyr_kv_reader_open(struct pyr_kv *kv,
                                        struct pyr_kv_reader **ret_reader,
                                        struct pyr_error *reterr);

/** Close @reader, which invalidates all entries that it returned. Does nothing if @reader is
 * NULL. */
PYR_API void pyr_kv_reader_close(struct pyr_kv_reader *reader);

/** Apply @options to the later reads of @reader. The memory that @options points to must stay valid
 * during those reads. Has no effect on an embedded table, whose reads always see every write. */
PYR_API void pyr_kv_reader_set_options(struct pyr_kv_reader *reader,
                                       const struct pyr_kv_read_options *options);

/**
 * Look up @key. Returns PYR_ERR_NOT_FOUND if it does not exist, and PYR_ERR_CLOSED if a served
 * table has been deleted.
 *
 * @ret_entry may be NULL. The entry points into the table's memory. It stays valid and unchanged,
 * even if the key is overwritten or deleted, until the next pyr_kv_get, pyr_kv_get_many or
 * pyr_kv_release on this reader. @key may point into the previous entry.
 */
PYR_API enum pyr_err pyr_kv_get(struct pyr_kv_reader *reader,
                                const void *key,
                                size_t key_bytes,
                                struct pyr_kv_entry *ret_entry,
                                struct pyr_error *reterr);

/** Like pyr_kv_get, and store in @ret_ttl_ms how long the key has left to live: at least 1, or 0 if
 * it never expires. Returns PYR_ERR_UNSUPPORTED if a node of version 0.4.0 responds. */
PYR_API enum pyr_err pyr_kv_get_ttl(struct pyr_kv_reader *reader,
                                    const void *key,
                                    size_t key_bytes,
                                    struct pyr_kv_entry *ret_entry,
                                    int64_t *ret_ttl_ms,
                                    struct pyr_error *reterr);

/**
 * Look up @count @keys, which is faster than separate pyr_kv_get calls. The keys may be in
 * different partitions. Use a transaction if they must all be read at the same moment.
 *
 * A missing key is not an error: its value in @ret_entries is NULL. The entries are valid for as
 * long as those of pyr_kv_get.
 */
PYR_API enum pyr_err pyr_kv_get_many(struct pyr_kv_reader *reader,
                                     const struct pyr_kv_key *keys,
                                     size_t count,
                                     struct pyr_kv_entry *ret_entries,
                                     struct pyr_error *reterr);

/**
 * Start a scan of @range (NULL for all keys). Keys are returned in byte order. An index scan is
 * ordered by the indexed field and then by key, and reads a snapshot of the table taken by this
 * call. A served table is read in pages without a snapshot, so an index scan can miss or repeat a
 * key whose indexed field changes during the scan.
 *
 * The memory that @range points to must stay valid until the scan ends or another scan starts.
 *
 * Errors: PYR_ERR_UNSUPPORTED if the table is not ordered; PYR_ERR_NOT_FOUND if there is no such
 * index; PYR_ERR_INVALID if a bound for a numeric index is not a number; PYR_ERR_NO_MEMORY.
 */
PYR_API enum pyr_err pyr_kv_scan(struct pyr_kv_reader *reader,
                                 const struct pyr_kv_range *range,
                                 struct pyr_error *reterr);

/**
 * Advance the scan and return whether there is another key. Regardless of concurrent writes, each
 * key that exists for the whole scan is returned exactly once, with a value that it had during the
 * scan. After false, check pyr_kv_scan_error.
 *
 * @ret_entry is valid until the next pyr_kv_next, pyr_kv_scan or pyr_kv_release on this reader.
 */
PYR_API bool pyr_kv_next(struct pyr_kv_reader *reader, struct pyr_kv_entry *ret_entry);

/** Return the error that ended the last scan of @reader early, or PYR_OK if there was none. */
PYR_API enum pyr_err pyr_kv_scan_error(const struct pyr_kv_reader *reader,
                                       struct pyr_error *reterr);

/** Estimate the number of entries in @range (NULL for all keys), ignoring its limit. Ends any scan
 * on @reader. Errors: those of pyr_kv_scan. */
PYR_API enum pyr_err pyr_kv_estimate(struct pyr_kv_reader *reader,
                                     const struct pyr_kv_range *range,
                                     uint64_t *ret_count,
                                     struct pyr_error *reterr);

/** Store in @ret_versions, which needs one element per partition, the version below which @reader
 * sees all changes from now on. If two calls give the same result, the table did not change between
 * them, except that keys may have expired.
 *
 * While a Kafka transaction is open in a partition, its result is an opaque number of at least 2^62
 * that also says where the open transactions start. Watches and historical views accept it. */
PYR_API enum pyr_err pyr_kv_versions(struct pyr_kv_reader *reader,
                                     int64_t *ret_versions,
                                     struct pyr_error *reterr);

/** Return the current position of the scan, for use as `after` in the range of a later scan that
 * resumes from here. The position is the current key, or the index key in an index scan. It is
 * valid for as long as the entry from the last pyr_kv_next. */
PYR_API struct pyr_kv_key pyr_kv_scan_position(const struct pyr_kv_reader *reader);

/**
 * Pin @reader to the current state of the table until pyr_kv_unpin, and return the version below
 * which it sees all changes. Nothing is copied, but overwritten values stay in memory while the
 * reader is pinned. Ends any index scan on @reader.
 *
 * On a served table, the result is the version of partition 0; pyr_kv_versions returns all of them.
 * A read fails with PYR_ERR_CONDITION if its result may have changed since the pin. If the pin
 * itself fails, the reads return its error.
 */
PYR_API int64_t pyr_kv_pin(struct pyr_kv_reader *reader);

/** Unpin @reader, so that it sees new writes again. Ends any index scan on @reader. */
PYR_API void pyr_kv_unpin(struct pyr_kv_reader *reader);

/**
 * Release all entries that @reader has returned, and end its scan, if any.
 *
 * An idle reader keeps the results of its last lookup and of its scan in memory, and an unfinished
 * index scan keeps its snapshot. This call frees them.
 */
PYR_API void pyr_kv_release(struct pyr_kv_reader *reader);

/*
 * -- Watching --
 *
 * A watch returns a table's changes in order. To maintain state derived from a table, such as a
 * cache, take a snapshot with pyr_kv_pin, read the snapshot, and then watch from the version that
 * pyr_kv_pin returned. This simpler example watches only for new changes:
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
 *                change.value ? "was updated" : "was deleted");
 *     }
 *     pyr_kv_watch_close(watch);
 *     if (pyr_kv_close(kv, &error) != PYR_OK || pyr_store_close(store, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 */

struct pyr_kv_watch;

/**
 * Watch for changes to the keys in @range (NULL for all keys), starting at @version, a log offset.
 * Pass PYR_READ_FIRST for everything in the log, or PYR_READ_END for future changes only. To read a
 * snapshot of the table and then follow all later changes, take the snapshot with pyr_kv_pin and
 * pass the version that it returns. The watch then also returns the writes of Kafka transactions
 * that were open at the pin, when they commit.
 *
 * If the table has several partitions, changes are ordered within each, and a @version above 0
 * needs pyr_kv_watch_resume.
 *
 * The table need not be ordered. A watcher is not thread-safe. The caller must close it with
 * pyr_kv_watch_close before closing the table.
 *
 * A watch of an embedded table keeps compaction from removing the deletions that it has yet to
 * return, as long as it is at most 1,000,000 changes behind and the disk is not full. A served
 * table keeps each deletion for its setting delete.retention.ms, by default one day, so a watch
 * that is less far behind misses none.
 *
 * Errors: PYR_ERR_OUT_OF_RANGE if some changes since @version are no longer in the log (read the
 * table again); PYR_ERR_INVALID if @range sets is_backward, `after` or `index`. The first of these
 * errors may come from pyr_kv_watch_next instead. Unlike version 0, PYR_READ_FIRST is for a caller
 * that knows no keys yet, and accepts that old deletions have been compacted away.
 */
PYR_API enum pyr_err pyr_kv_watch_open(struct pyr_kv *kv,
                                       const struct pyr_kv_range *range,
                                       int64_t version,
                                       struct pyr_kv_watch **ret_watch,
                                       struct pyr_error *reterr);

/** Like pyr_kv_watch_open, with a separate version for each partition, as returned by
 * pyr_kv_watch_position or pyr_kv_versions. Returns PYR_ERR_INVALID if @version_count is not the
 * number of partitions. */
PYR_API enum pyr_err pyr_kv_watch_resume(struct pyr_kv *kv,
                                         const struct pyr_kv_range *range,
                                         const int64_t *versions,
                                         size_t version_count,
                                         struct pyr_kv_watch **ret_watch,
                                         struct pyr_error *reterr);

/** Return, for each partition, the version from which pyr_kv_watch_resume would continue after the
 * changes that @watch has returned. It does not pass an open Kafka transaction, so the resumed
 * watch may repeat changes. The array is valid until the next call on @watch. */
PYR_API const int64_t *pyr_kv_watch_position(const struct pyr_kv_watch *watch);

/** Return the partition of the change that @watch returned last. */
PYR_API uint32_t pyr_kv_watch_partition(const struct pyr_kv_watch *watch);

/** Close @watch. Does nothing if @watch is NULL. */
PYR_API void pyr_kv_watch_close(struct pyr_kv_watch *watch);

/**
 * Return the next change, waiting up to @timeout_ms for one (forever if negative).
 *
 * The record's offset is the version of the change. A NULL value means that the key was deleted. A
 * NULL key marks an event: a message that changes no key, published with pyr_kv_txn_event or
 * pyr_kv_write. Only watchers of all keys receive events. The record is valid until the next call
 * on @watch.
 *
 * Changes are delivered in order and without gaps, except that compaction may have reduced old
 * changes to the latest one per key. A lookup made after receiving a change sees that change or a
 * later one. An expired key is reported as deleted within a second, even if the table is idle,
 * unless more keys expire than can be deleted in that time.
 * Changes to other keys can overtake those to the keys that an open Kafka transaction has written.
 *
 * Errors: those of pyr_reader_next; PYR_ERR_OUT_OF_RANGE if @watch fell so far behind that it
 * missed changes (read the table again, and watch from there).
 */
PYR_API enum pyr_err pyr_kv_watch_next(struct pyr_kv_watch *watch,
                                       int64_t timeout_ms,
                                       struct pyr_record *ret_change,
                                       struct pyr_error *reterr);

/** Store a file descriptor for an event loop in *@ret_fd. Whenever it is readable, call
 * pyr_kv_watch_next with a timeout of 0, which never waits for the network. The rules and errors of
 * pyr_consumer_descriptor apply. */
PYR_API enum pyr_err pyr_kv_watch_descriptor(struct pyr_kv_watch *watch,
                                             int *ret_fd,
                                             struct pyr_error *reterr);

/**
 * Declare that all events below @version in @partition (0 if @kv is embedded) have been processed.
 * Compaction may then remove them from the log, so a watcher that starts at an earlier version can
 * miss them. Thread-safe.
 *
 * The version is not persisted: call this periodically, and again after every restart. Returns
 * PYR_ERR_OUT_OF_RANGE if @version does not exist yet, and PYR_ERR_INVALID if there is no such
 * partition.
 */
PYR_API enum pyr_err pyr_kv_events_done(struct pyr_kv *kv,
                                        uint32_t partition,
                                        int64_t version,
                                        struct pyr_error *reterr);

/*
 * -- Transactions --
 *
 * Transactions are optimistic and serializable. A transaction reads from a snapshot of the table,
 * and commits its writes atomically if nothing that it read has changed since. Otherwise it writes
 * nothing, and the error message names the conflicting key.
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
 *     if (pyr_kv_close(kv, &error) != PYR_OK || pyr_store_close(store, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *
 * On a served table, the first read takes the snapshot. A later read of a key that has changed
 * since then fails the transaction with a conflict, even if it is read-only. A transaction can scan
 * only a range whose keys all have the same {tag}, unless the table has one partition.
 *
 * pyr_kv_transact runs a callback in a transaction and retries it on conflict; see examples/kv.c.
 * An error during a transaction, such as running out of memory, is reported by the commit, which
 * then writes nothing. Reads of the table return false after an error, so check pyr_kv_txn_error
 * before you act outside the transaction on a missing key.
 */

struct pyr_kv_txn;

/** The callback of pyr_kv_transact. Return true to commit the transaction, or false to abort it. */
typedef bool pyr_kv_txn_fn(struct pyr_kv_txn *txn, void *arg);

/**
 * Run @body in a transaction, passing it @arg, and retry until the transaction commits without a
 * conflict.
 *
 * Returns PYR_OK also if @body aborts the transaction. Errors: those of pyr_kv_txn_commit;
 * PYR_ERR_CONDITION after 1000 attempts.
 */
PYR_API enum pyr_err pyr_kv_transact(struct pyr_kv *kv,
                                     pyr_kv_txn_fn *body,
                                     void *arg,
                                     struct pyr_error *reterr);

/**
 * Begin a transaction. The caller must end it with pyr_kv_txn_commit or pyr_kv_txn_abort before
 * closing the table.
 *
 * A transaction is not thread-safe. It counts as one of the table's readers and holds a snapshot,
 * so overwritten values stay in memory until it ends. Errors: those of pyr_kv_reader_open.
 */
PYR_API enum pyr_err pyr_kv_txn_begin(struct pyr_kv *kv,
                                      struct pyr_kv_txn **ret_txn,
                                      struct pyr_error *reterr);

/** Look up @key in the transaction's own writes and then in its snapshot, and return whether it
 * exists. The entry is stored in @ret_entry, unless that is NULL, and stays valid until @txn ends
 * or writes the key. Entries written by @txn itself have version -1. */
PYR_API bool pyr_kv_txn_get(struct pyr_kv_txn *txn,
                            const void *key,
                            size_t key_bytes,
                            struct pyr_kv_entry *ret_entry);

/** Like pyr_kv_txn_get, with @ret_ttl_ms as for pyr_kv_get_ttl. If a key that @txn has read expires
 * before the commit, that is a conflict. */
PYR_API bool pyr_kv_txn_get_ttl(struct pyr_kv_txn *txn,
                                const void *key,
                                size_t key_bytes,
                                struct pyr_kv_entry *ret_entry,
                                int64_t *ret_ttl_ms);

/** Start a scan of @range, like pyr_kv_scan, over the transaction's snapshot and its own writes. A
 * concurrent insert or delete within the scanned part of the range counts as a conflict. */
PYR_API void pyr_kv_txn_scan(struct pyr_kv_txn *txn, const struct pyr_kv_range *range);

/** Advance the scan and return whether there is another key. @ret_entry is as for pyr_kv_txn_get.
 * If @txn writes a key that the scan has not reached yet, the scan will see that write. */
PYR_API bool pyr_kv_txn_next(struct pyr_kv_txn *txn, struct pyr_kv_entry *ret_entry);

/** Return the error with which @txn has failed and its commit will fail, or PYR_OK. */
PYR_API enum pyr_err pyr_kv_txn_error(const struct pyr_kv_txn *txn, struct pyr_error *reterr);

/** Set @key to @value when @txn commits. Both are copied. Like pyr_kv_put, this removes any TTL; to
 * keep it, call pyr_kv_txn_put_ttl. */
PYR_API void pyr_kv_txn_put(struct pyr_kv_txn *txn,
                            const void *key,
                            size_t key_bytes,
                            const void *value,
                            size_t value_bytes);

/** Like pyr_kv_txn_put, with @ttl_ms as in struct pyr_kv_change. The TTL counts from the commit. */
PYR_API void pyr_kv_txn_put_ttl(struct pyr_kv_txn *txn,
                                const void *key,
                                size_t key_bytes,
                                const void *value,
                                size_t value_bytes,
                                int64_t ttl_ms);

/** Delete @key, if it exists, when @txn commits. */
PYR_API void pyr_kv_txn_delete(struct pyr_kv_txn *txn, const void *key, size_t key_bytes);

/**
 * Publish an event with the payload @value to the table's watchers when @txn commits.
 *
 * The event is written to the table's log atomically with the transaction's changes, so it can
 * serve as a transactional outbox: the component that forwards events watches the table and records
 * the version it has reached. Events have no key, and follow the changes of their transaction in
 * the order they were added. They stay in the log until released by pyr_kv_events_done.
 */
PYR_API void pyr_kv_txn_event(struct pyr_kv_txn *txn, const void *value, size_t value_bytes);

/**
 * Commit @txn. The transaction is freed whether or not the commit succeeds. A read-only transaction
 * on an embedded table never conflicts. @ret_receipt is as for pyr_kv_write and may be NULL.
 *
 * Errors: those of pyr_kv_write, and:
 *   PYR_ERR_CONDITION    A key or range that @txn read has changed since it began. Nothing was
 *                        written, and the message names the key.
 *   PYR_ERR_TOO_LARGE    @txn read or wrote more than 32 MiB.
 *   PYR_ERR_UNSUPPORTED  @txn scanned a table that is not ordered.
 */
PYR_API enum pyr_err pyr_kv_txn_commit(struct pyr_kv_txn *txn,
                                       struct pyr_receipt *ret_receipt,
                                       struct pyr_error *reterr);

/** Discard the writes of @txn and free it. Does nothing if @txn is NULL. */
PYR_API void pyr_kv_txn_abort(struct pyr_kv_txn *txn);

/*
 * -- Polled tables --
 *
 * A served table with the option `is_polled` fits into an event loop. No call on it, or on its
 * readers, transactions and watches, waits for the network. Only one thread at a time may use them.
 *
 * A call that would have to wait returns PYR_ERR_TIMEOUT instead, and its request goes on in the
 * background. Repeat the call with the same arguments after the next pyr_kv_poll:
 *
 *     const struct pyr_kv_options options = {.is_polled = true};
 *     struct pyr_kv *kv = NULL;
 *     struct pyr_kv_reader *reader = NULL;
 *     enum pyr_err err = pyr_kv_connect(client, "counters", &options, &kv, &error);
 *     while (err == PYR_OK && (err = pyr_kv_reader_open(kv, &reader, &error)) == PYR_ERR_TIMEOUT) {
 *         err = pyr_kv_poll(kv, -1, &error);
 *     }
 *     while (err == PYR_OK &&
 *            (err = pyr_kv_get(reader, "tickets", 7, NULL, &error)) == PYR_ERR_TIMEOUT) {
 *         err = pyr_kv_poll(kv, -1, &error);
 *     }
 *     puts(err == PYR_OK ? "found" : error.message);
 *     pyr_kv_reader_close(reader);
 *     puts(pyr_err_name(pyr_kv_close(kv, &error)));
 *
 * - pyr_kv_connect returns at once. The first reader, transaction, watch or write connects, and
 *   returns any error of that. Until then, the table has 0 partitions, and pyr_kv_partition
 *   returns 0.
 * - A reader has one read in progress. To give it up, call pyr_kv_release, or start another read.
 *   Otherwise any later call with the same arguments repeats it, and may return what the key held
 *   at the first call. A transaction fails if it leaves a read unfinished. A read that gets no
 *   response within timeout_ms fails with PYR_ERR_UNREACHABLE.
 * - After a call that returns false, pyr_kv_scan_error or pyr_kv_txn_error returns
 *   PYR_ERR_TIMEOUT if it must be repeated. pyr_kv_scan only starts the scan, and pyr_kv_pin only
 *   the pin, which pyr_kv_versions finishes.
 * - A watch opens in the background, in pyr_kv_watch_next, and has its own descriptor. Its
 *   position stays PYR_READ_END until the end has been looked up, and it misses the changes until
 *   then. To miss none, pass the result of pyr_kv_versions to pyr_kv_watch_resume.
 * - Write with pyr_kv_write_start and pyr_kv_txn_commit_start. All other writes return
 *   PYR_ERR_INVALID, and so do estimates, statistics, views and pyr_kv_events_done.
 */

/** Store in *@ret_fd a descriptor that is readable whenever the polled table @kv needs a call of
 * pyr_kv_poll. The rules of pyr_producer_descriptor apply. PYR_ERR_INVALID: @kv is not polled. */
PYR_API enum pyr_err pyr_kv_descriptor(struct pyr_kv *kv, int *ret_fd, struct pyr_error *reterr);

/**
 * Wait up to @timeout_ms until the descriptor of the polled table @kv is readable, and run the
 * callbacks of the finished writes on this thread. 0 does not wait, and -1 has no limit. After this
 * call, repeat every call that has returned PYR_ERR_TIMEOUT, and every refused write.
 *
 * Returns PYR_OK even if nothing has happened. PYR_ERR_CANCELED: pyr_client_cancel was called, and
 * all writes have been reported. PYR_ERR_INVALID: @kv is not polled.
 */
PYR_API enum pyr_err pyr_kv_poll(struct pyr_kv *kv, int64_t timeout_ms, struct pyr_error *reterr);

/**
 * Start a write like pyr_kv_write on the polled table @kv. @changes are copied. Writes that are in
 * progress at the same time can take effect in any order.
 *
 * pyr_kv_poll calls @delivered with @ctx and the result. So does pyr_kv_close, which gives up the
 * writes that are in progress. In @delivered, which must not be NULL, both calls fail.
 *
 * If this call fails, nothing was started. PYR_ERR_TIMEOUT: the table is still connecting.
 * PYR_ERR_BUSY: 64 writes are in progress.
 */
PYR_API enum pyr_err pyr_kv_write_start(struct pyr_kv *kv,
                                        const struct pyr_kv_change *changes,
                                        size_t count,
                                        pyr_delivered *delivered,
                                        void *ctx,
                                        struct pyr_error *reterr);

/** Start to commit @txn, which belongs to a polled table, as pyr_kv_write_start starts a write. The
 * limit on writes does not apply. The transaction is freed whether or not this succeeds. */
PYR_API enum pyr_err pyr_kv_txn_commit_start(struct pyr_kv_txn *txn,
                                             pyr_delivered *delivered,
                                             void *ctx,
                                             struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_KV_H */
