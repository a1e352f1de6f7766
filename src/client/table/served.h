/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client side of served tables: key-value tables that the cluster's nodes build from a
 * compacted topic. The pyr_kv_* functions in src/embed call these functions for a handle that came
 * from pyr_kv_connect, and include/pyralog/kv.h states their contracts.
 *
 * A request goes to the leader of its key's partition, except that a local read first tries a
 * replica (see route.c). A multi-get or a scan asks several
 * partitions concurrently and merges their responses. Nodes keep no state for a scan or a
 * transaction, so both continue on a new leader after a failover.
 *
 * A write borrows a session from the client: a producer ID and its next sequence number in one
 * partition. The write is resent with the same numbers until a leader gives a final result, so that
 * the log recognizes duplicates.
 *
 * Connecting, reading and writing each keep their state between their requests (struct
 * served_calls). A blocking table waits for the responses. A polled one returns to the application
 * instead, whose next call continues from that state.
 *
 * Invariants:
 *   CLI-4  a session has at most one write in flight, and is reused only after a final result
 *   CLI-5  a read through a table handle sees every version that the handle has written or seen
 *          before
 */
#pragma once

#include <stdatomic.h>

#include "client/api.h"
#include "client/waiter.h"
#include "io/notifier.h"
#include "record/table_indexes.h"

struct served_reader;
struct reader_budget;
struct served_watch;

struct served_partition {
    struct client_partition *route;
    struct log_id log;
    /* This table handle has seen the partition's changes below this version (a log offset). Its
     * later reads must see them too (CLI-5). */
    _Atomic int64_t version_seen;
};

/* The calls that one operation on a table has started together. */
struct served_calls {
    struct served_table *table;
    struct client_waiter done; /* Posted by each call that completes. */
    uint32_t count;            /* The calls whose post has not been received. */
};

/* A client's handle for a key-value table that the cluster serves. Unless it is polled, any number
 * of threads can use it, because its only mutable field, version_seen in each partition, is
 * atomic. */
struct served_table {
    struct pyr_client *client;
    struct api_handle handle;
    char name[TOPIC_NAME_BYTES_MAX + 1];
    enum pyr_level level;
    uint32_t timeout_ms; /* 0: the client's timeout. */
    bool is_polled;

    /* These are zero until the table has connected. */
    struct client_topic *topic;
    enum table_partitioner partitioner;
    struct table_indexes indexes;
    uint32_t partition_count;
    struct served_partition *partitions;

    struct client_call connect; /* The request for the table's metadata. */
    struct served_calls connecting;

    /* For a polled table. */
    pthread_mutex_t lock; /* Guards `notifier`. */
    struct notifier notifier;
    struct list writes; /* The writes in progress, oldest first. */
    uint32_t write_count;
    uint64_t writes_started;
    uint64_t newest_write_done; /* The highest number of a finished write. They count from 1. */
    bool is_delivering;         /* The callback of a write is running. */
    bool is_closing;
};

/* -- Tables -- */

/** Open the table @name, and connect to it unless it is polled. @options may be NULL. The caller
 * must close the table with served_close. */
enum pyr_err served_open(struct pyr_client *client,
                         const char *name,
                         const struct pyr_kv_options *options,
                         struct served_table **ret_table,
                         struct pyr_error *reterr);

/** Connect to @table, unless that is done. PYR_ERR_TIMEOUT: the polled table is still connecting.
 * After any other error, the next call starts again. */
enum pyr_err served_connect(struct served_table *table, struct pyr_error *reterr);

/** Give up the writes of @table that are in progress, and free it. */
void served_close(struct served_table *table);

/** Return PYR_ERR_INVALID if @table is polled, because @action would block. */
enum pyr_err served_check_blocking(const struct served_table *table,
                                   const char *action,
                                   struct pyr_error *reterr);

/** Return PYR_ERR_INVALID if a callback of @table is running, in which @action is forbidden. */
enum pyr_err served_check_no_callback(const struct served_table *table,
                                      const char *action,
                                      struct pyr_error *reterr);

/** Return @err, the result of a request to a connected table, but PYR_ERR_CLOSED if the table was
 * deleted. For the application, PYR_ERR_NOT_FOUND means a missing key. */
static inline enum pyr_err served_recode_deleted(enum pyr_err err, struct pyr_error *reterr)
{
    return err == PYR_ERR_NOT_FOUND ? err_recode(reterr, PYR_ERR_CLOSED) : err;
}

/** Implement pyr_kv_poll for the polled @table. */
enum pyr_err served_poll(struct served_table *table, int64_t timeout_ms, struct pyr_error *reterr);

/** Return the number of the partition of @table that holds @key. */
uint32_t served_partition(const struct served_table *table, struct bytes key);

/** Return the number of the only partition that can hold keys in @range, or -1 if several can. */
int32_t served_range_partition(const struct served_table *table, const struct pyr_kv_range *range);

/** Initialize @ret_call for an idempotent request to the leader of @partition. Fails in a forked
 * child, and with PYR_ERR_CLOSED if the table was deleted and a new topic has its name. */
enum pyr_err served_call_init(const struct served_table *table,
                              uint32_t partition,
                              struct client_call *ret_call,
                              struct pyr_error *reterr);

/** Record that the handle @table has seen the changes of @partition below the version (log offset)
 * @version_end. Its later reads must then see them too, even on a follower (CLI-5). */
void served_observe(struct served_table *table, uint32_t partition, int64_t version_end);

/** Return PYR_ERR_TOO_LARGE if a key or a range bound of @bytes exceeds the maximum size of a
 * table's keys. */
enum pyr_err served_check_key(size_t bytes, struct pyr_error *reterr);

/* -- Calls -- */

/** Prepare @calls for an operation on @table. It needs no cleanup. */
void served_calls_init(struct served_calls *calls, struct served_table *table);

/** Start @call with @message as one of @calls. If that fails, the call completes with the error. If
 * @message is NULL, it completes at once. */
void served_calls_start(struct served_calls *calls,
                        struct client_call *call,
                        struct wire_message *message);

/** Wait for all of @calls, and return true. For a polled table, return false instead of waiting. */
bool served_calls_wait(struct served_calls *calls);

/** Wait for all of @calls, which the caller has canceled or abandoned, even if the table is polled.
 * This takes only as long as the client's threads need. */
void served_calls_drain(struct served_calls *calls);

/** Return the error of the completed read @call of @table. For a polled table, it is never
 * PYR_ERR_TIMEOUT, which would tell the application to keep waiting. */
enum pyr_err served_read_result(const struct served_table *table,
                                const struct client_call *call,
                                struct pyr_error *reterr);

/* -- Writing -- */

/* The keys and ranges that a transaction has read; see kv/engine.h. */
struct kv_read_set {
    struct wire_table_seen_key *keys;
    size_t key_count;
    /* The key ranges that were read. None is empty, and each lies in one partition. */
    struct wire_table_seen_range *ranges;
    size_t range_count;
};

/* The arguments of one atomic write, to a served or an embedded table. */
struct kv_write_call {
    const struct kv_read_set *reads; /* What a transaction has read, or NULL. */
    const struct pyr_kv_change *writes;
    size_t count;
    /* If not NULL, this write is an increment: it adds `amount` to the counter stored under its
     * only key, and *sum receives the counter's new value. */
    int64_t *sum;
    int64_t amount;
    /* For a polled table: the callback that gets the result, and its argument. */
    pyr_delivered *delivered;
    void *ctx;
};

/** Apply the atomic write @call to @table exactly once, even if it must be retried. Blocks,
 * unless @call has a callback. @ret_receipt may be NULL. */
enum pyr_err served_write(struct served_table *table,
                          const struct kv_write_call *call,
                          struct pyr_receipt *ret_receipt,
                          struct pyr_error *reterr);

/** Continue the writes of the polled @table, and run the callbacks of the finished ones. If it is
 * closing, finish all of them. */
void served_writes_advance(struct served_table *table);

/* -- Reading -- */

/** Convert @row to the public struct pyr_kv_entry. */
static inline struct pyr_kv_entry served_entry(const struct wire_table_entry *row)
{
    return (struct pyr_kv_entry){row->key.data, row->key.count, row->value.data, row->value.count,
                                 row->version};
}

/** Open a reader of @table. The caller must close it with served_reader_close. */
enum pyr_err served_reader_open(struct served_table *table,
                                struct served_reader **ret_reader,
                                struct pyr_error *reterr);

/** Free @reader and the entries that it has returned. */
void served_reader_close(struct served_reader *reader);

/** Apply @options to the later reads of @reader. Implements pyr_kv_reader_set_options. */
void served_reader_set_options(struct served_reader *reader,
                               const struct pyr_kv_read_options *options);

/** Free all entries that @reader has returned, and end its scan. Implements pyr_kv_release. */
void served_release(struct served_reader *reader);

/** Look up the @count @keys, which may be in different partitions. Implements pyr_kv_get_many. */
enum pyr_err served_get_many(struct served_reader *reader,
                             const struct pyr_kv_key *keys,
                             size_t count,
                             struct pyr_kv_entry *ret_entries,
                             struct pyr_error *reterr);

/** Return whether a lookup of @reader is in progress, and unless @key is NULL, is one of @key. */
bool served_is_looking_up(const struct served_reader *reader, const struct pyr_kv_key *key);

/** Return the TTL of the key that the last call of served_get_many has found, as pyr_kv_get_ttl
 * does. That call must have had one key. */
enum pyr_err served_found_ttl(const struct served_reader *reader,
                              int64_t *ret_ttl_ms,
                              struct pyr_error *reterr);

/** Start a scan of @range, and fetch the first page of entries from each partition. range->limit is
 * used only to choose the page size, so the caller must itself stop after that many entries. */
enum pyr_err served_scan(struct served_reader *reader,
                         const struct pyr_kv_range *range,
                         struct pyr_error *reterr);

/** Return the scan's next entry, or NULL at its end or after an error, which is stored in @reterr.
 * The entry is valid until the next call that advances or ends the scan. */
const struct wire_table_entry *served_next(struct served_reader *reader, struct pyr_error *reterr);

/** End the scan of @reader, if any. */
void served_scan_end(struct served_reader *reader);

/** Return the sort position of the entry that served_next has just returned, from which a later
 * scan can resume. Its data is NULL if there is no such entry. */
struct bytes served_scan_position(const struct served_reader *reader);

/** A pinned reader does all its reads of a partition at one fixed table version. Discard the
 * versions that @reader has fixed so far. If @is_pinned, its next read of each partition fixes a
 * new one. */
void served_set_pinned(struct served_reader *reader, bool is_pinned);

/* The state of a table's partition at one point in its log. It includes the changes that were
 * committed below the offset `end`. The Kafka transactions that were open at `end` start at or
 * after the offset `start`. */
struct served_snapshot {
    int64_t start;
    int64_t end;
};

/** Encode a snapshot of a table's partition as one version number for the public API. The snapshot
 * ends at the log offset @end. The oldest transaction that was open at that point starts @open_span
 * offsets earlier. If none was open, @open_span is 0 and the result is @end. */
int64_t served_snapshot_encode(int64_t end, int64_t open_span);

/** Decode a table version that served_snapshot_encode has returned. If no transaction was open in
 * that snapshot, both `start` and `end` of the result equal @version. */
struct served_snapshot served_snapshot_decode(int64_t version);

/** Pin @reader to the current state of all partitions, and return the version of partition 0. If
 * that fails, later reads return the error. Implements pyr_kv_pin. */
int64_t served_pin(struct served_reader *reader);

/** Return the table version (a log offset) that served_pin has fixed for all reads of @partition by
 * @reader. */
int64_t served_pinned_version(const struct served_reader *reader, uint32_t partition);

/** Estimate the number of entries in @range. Implements pyr_kv_estimate. */
enum pyr_err served_estimate(struct served_reader *reader,
                             const struct pyr_kv_range *range,
                             uint64_t *ret_count,
                             struct pyr_error *reterr);

/** Fetch the current table version (a log offset) of each partition into @ret_versions, which may
 * be NULL. Implements pyr_kv_versions. */
enum pyr_err served_versions(struct served_reader *reader,
                             int64_t *ret_versions,
                             struct pyr_error *reterr);

/** Return the request that served_stat sends. */
struct wire_message served_stat_request(struct served_table *table,
                                        uint32_t partition,
                                        enum pyr_level level);

/** Fetch the statistics of @partition, which must exist, at the consistency @level. The caller must
 * not use ret_stat->message, which points into a response that has been freed. */
enum pyr_err served_stat(struct served_table *table,
                         uint32_t partition,
                         enum pyr_level level,
                         struct wire_table_stat_response *ret_stat,
                         struct pyr_error *reterr);

/** Declare that the events of @partition below @version have been processed, so that compaction may
 * remove them. @partition must exist. Implements pyr_kv_events_done. */
enum pyr_err served_events_done(struct served_table *table,
                                uint32_t partition,
                                int64_t version,
                                struct pyr_error *reterr);

/* -- Watching -- */

/** Open a watch, which is a feed of all changes to @table. @positions has the version (log offset)
 * to start from in each partition. The watch keeps that array up to date, so the array must outlive
 * it. The watch of a polled table finishes opening in served_watch_next. The caller must close the
 * watch with served_watch_close. */
enum pyr_err served_watch_open(struct served_table *table,
                               int64_t *positions,
                               struct served_watch **ret_watch,
                               struct pyr_error *reterr);

/** Limit the memory for the decompressed batches of @watch with @budget, which is copied. Call this
 * before the first served_watch_next. */
void served_watch_set_budget(struct served_watch *watch, const struct reader_budget *budget);

/** Implement pyr_kv_watch_descriptor. */
enum pyr_err served_watch_descriptor(struct served_watch *watch,
                                     int *ret_fd,
                                     struct pyr_error *reterr);

/** Free @watch (NULL does nothing). */
void served_watch_close(struct served_watch *watch);

/** Return the next change to any key, and its partition. See pyr_kv_watch_next. */
enum pyr_err served_watch_next(struct served_watch *watch,
                               int64_t timeout_ms,
                               struct pyr_record *ret_change,
                               uint32_t *ret_partition,
                               struct pyr_error *reterr);
