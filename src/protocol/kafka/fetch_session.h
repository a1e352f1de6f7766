/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetch sessions (KIP-227). The node remembers a consumer's partitions, so that an incremental
 * fetch names and returns only those that have changed.
 *
 * A partition of a session is active or idle. Every fetch reads the active partitions. One that had
 * nothing to return becomes idle, and gets a watch: an operation that waits on the owning shard
 * across any number of fetches. The partition is active again when the client changes its entry, or
 * when the watch completes. That happens when the partition's offsets or leader change, and after a
 * minute at the latest.
 *
 * If a fetch is waiting at that moment, the watch returns the new records, and the fetch adopts it
 * in place of a read. Otherwise the next fetch reads them, so no records are held between requests.
 *
 * A partition that gets records only now and then needs no empty read to become idle again. Its
 * watch is armed again as soon as the client asks for the offset at which the last read has ended.
 * Each such record therefore costs a consumer one operation.
 *
 * A session belongs to its connection, which has at most one. It therefore needs no lock, no other
 * client can use it, and it ends with the connection.
 *
 * A session is charged to its client's account. It is refused if it would leave the account short
 * of memory, and evicted when the account is short.
 *
 * Threads: the shard that owns the connection.
 */
#pragma once

#include "node/service/partition_ops.h"
#include "protocol/kafka/session.h"

/* From this version of Fetch on, topics have ids instead of names. */
enum { FETCH_VERSION_TOPIC_IDS = 13 };

/* One partition of a session. The partition need not exist. */
struct fetch_entry {
    struct fetch_op watch; /* Pending while watch.op.done is set. */
    struct kafka_session *connection;
    /* In the session's `active` or `idle` list. A removed entry is in neither, and is freed when
     * its watch completes. */
    struct list_node link;
    struct fetch_entry *bucket_next;
    struct kafka_fetch_request_partition wanted;
    int64_t high_watermark; /* This and the next two fields: as last sent to the client, or -1. */
    int64_t last_stable_offset;
    int64_t log_start_offset;
    int32_t records_epoch; /* The session's epoch when the client last got records, or -1. */
    bool is_prepared;      /* `watch` is filled in from the last read, and has not started. */
    bool is_idle;
    struct bytes topic; /* See fetch_topic_key. The bytes follow this struct. */
};

struct fetch_session {
    int32_t id;
    int32_t epoch;      /* The epoch that the next request must have. */
    struct list active; /* Partitions that have returned records move to the back. */
    struct list idle;

    /* Private to fetch_session.c. */
    struct kafka_session *connection;
    uint64_t account;
    struct fetch_entry **buckets;
    uint32_t bucket_count;
    uint32_t entry_count;
    uint64_t hash_seed;
    size_t bytes;
    size_t charged_bytes;
    int64_t metadata_end; /* The metadata against which the idle partitions were last checked. */
    bool has_topic_ids;
};

/** Return what identifies a topic in the Fetch @call: its @name, or the bytes of its @id. */
static inline struct bytes fetch_topic_key(const struct kafka_call *call,
                                           struct bytes name,
                                           const struct kafka_uuid *id)
{
    return call->version >= FETCH_VERSION_TOPIC_IDS ? (struct bytes){id->value, sizeof id->value}
                                                    : name;
}

/** Return whether @request names only the partitions that have changed. */
static inline bool fetch_is_incremental(const struct kafka_fetch_request *request)
{
    return request->session_epoch != 0 && request->session_epoch != -1;
}

/** Return the offset up to which the completed @read could see its partition. */
static inline int64_t fetch_readable_end(const struct fetch_op *read)
{
    return read->isolation == ISOLATION_COMMITTED ? read->stable.value
                                                  : read->bounds.committed.value;
}

/** Open, update or close the connection's session as the Fetch request @call asks, and set the
 * session id of the response. Return the error code for the whole response. */
int16_t fetch_session_begin(struct kafka_call *call);

/** Return the session of the Fetch request @call, or NULL. A session can be evicted whenever the
 * call waits, and its entries are invalid from then on. */
struct fetch_session *fetch_session_of(struct kafka_call *call);

/** Return the entry for @partition of @topic, or NULL. */
struct fetch_entry *fetch_session_find(const struct fetch_session *session,
                                       struct bytes topic,
                                       int32_t partition);

/** Record that @read and its continuations have produced @row for the active @entry. Return whether
 * @row tells the client anything new. */
bool fetch_session_record(struct fetch_entry *entry,
                          const struct fetch_op *read,
                          const struct kafka_fetch_response_partition *row);

/** Make the active @entry idle, if the client has consumed all that the last read has found. Return
 * whether it is idle now. Only a fetch that waits for the idle partitions may call this. */
bool fetch_session_try_idle(struct fetch_entry *entry);

/** Close the fetch session of @connection, if it has one. */
void fetch_session_close(struct kafka_session *connection);

/** Like fetch_session_close, but count the session as evicted. */
void fetch_session_evict(struct kafka_session *connection);

/** Let the watches of @connection read @bytes in total, for a fetch that is about to wait. */
void fetch_session_allow_reads(struct kafka_session *connection, int64_t bytes);

/* A watch that has completed. */
struct watch_result {
    struct fetch_entry *entry;
    struct fetch_op watch;
    bool is_adopted; /* The fetch has taken over the records in `watch`. */
};

/** Add the struct watch_result @ctx to the waiting incremental fetch @call. Defined in fetch.c. */
void fetch_on_watch(struct kafka_call *call, struct op *op, void *ctx);
