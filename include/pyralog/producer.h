/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appending records to a topic in a cluster.
 */
#ifndef PYRALOG_PRODUCER_H
#define PYRALOG_PRODUCER_H

#include <pyralog/base.h>

#ifdef __cplusplus
extern "C" {
#endif

struct pyr_client;

/*
 * -- Producer --
 *
 * A producer appends to one topic. It accumulates records into a batch per partition and keeps
 * several batches in flight. Within a partition, records are appended in call order. A blocking
 * append returns a receipt; asynchronous appends give higher throughput:
 *
 *     struct pyr_producer *producer;
 *     if (pyr_producer_open(client, "orders", NULL, &producer, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *         return 1;
 *     }
 *     struct pyr_record record = {.value = "apples", .value_bytes = 6};
 *     struct pyr_receipt receipt;
 *     enum pyr_err err = pyr_producer_append(producer, 0, &record, &receipt, &error);
 *     if (err == PYR_OK) {
 *         printf("%u copies on stable storage\n", receipt.replicas_durable);
 *     }
 *     for (int i = 0; i < 1000 && err == PYR_OK; i++) {
 *         err = pyr_producer_start(producer, PYR_PARTITION_ANY, &record, NULL, NULL, &error);
 *     }
 *     if (err != PYR_OK || pyr_producer_flush(producer, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *     pyr_producer_close(producer);
 *
 * An append succeeds, definitely fails, or returns PYR_ERR_TIMEOUT, which means that the outcome is
 * unknown. Timeouts are rare: each batch carries a producer ID and a sequence number, so it can be
 * retried, on a new leader if necessary, without creating duplicates.
 *
 * A producer with the option `is_polled` fits into an event loop. Opening it and starting appends
 * never wait, and its callbacks run on the thread that calls pyr_producer_poll.
 */

/* When an append is acknowledged. */
enum pyr_acks {
    PYR_ACKS_ALL = 0,    /* Once committed by a write quorum; the append survives elections. */
    PYR_ACKS_LEADER = 1, /* Once the leader has it in memory. */
    PYR_ACKS_NONE = 2,   /* Once sent; delivery is never confirmed. */
};

/* How a partition is chosen for PYR_PARTITION_ANY. */
enum pyr_partitioner {
    PYR_PARTITIONER_KEY = 0,         /* Kafka-compatible key hash; sticky if there is no key. */
    PYR_PARTITIONER_STICKY = 1,      /* One partition until its batch is full, then the next. */
    PYR_PARTITIONER_ROUND_ROBIN = 2, /* Round-robin, record by record. */
};

/** Custom partitioner: return the partition for @record, below @partition_count. Runs on the
 * appending thread and must not call the producer. */
typedef uint32_t pyr_partition_of(void *ctx,
                                  const struct pyr_record *record,
                                  uint32_t partition_count);

/** Delivery callback for one record. @error->code is PYR_OK or an error of pyr_producer_append.
 * @receipt and @error are valid only during the call. It runs on the client's I/O threads, possibly
 * concurrently, unless the producer is polled. It may start more appends but must not block. */
typedef void pyr_delivered(void *ctx,
                           const struct pyr_receipt *receipt,
                           const struct pyr_error *error);

/* Producer options. Initialize them with pyr_producer_options_init, then change what you need. */
struct pyr_producer_options {
    enum pyr_acks acks;
    bool is_idempotent; /* Retry unacknowledged batches without creating duplicates. */
    enum pyr_compression compression;
    enum pyr_partitioner partitioner;
    pyr_partition_of *partition_of; /* Overrides `partitioner`; may be NULL. */
    void *partition_ctx;            /* Passed to the custom partitioner. */
    uint32_t linger_ms;        /* How long an asynchronous append may wait for its batch to fill. */
    uint32_t batch_bytes;      /* Send a batch when it reaches this size. */
    uint32_t batch_records;    /* Send a batch when it has this many records. */
    uint32_t batches_max;      /* Maximum in-flight batches per partition. */
    uint64_t memory_bytes_max; /* Limit on memory for open and in-flight batches. */
    uint32_t timeout_ms;       /* Delivery timeout, from the call; 0: the client's timeout. */
    int64_t token;             /* Fencing token (see pyr_producer_fence); -1: none. */
    uint64_t is_polled;        /* Nonzero: for an event loop; see pyr_producer_poll. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[15];
};

/* Statistics of a producer. The first two fields are current values, and the others count since the
 * producer was opened. A record is pending until its result has been reported. */
struct pyr_producer_stats {
    uint64_t records_pending;
    uint64_t memory_bytes;    /* The part of `memory_bytes_max` that pending records occupy. */
    uint64_t records_started; /* Records that the producer has accepted. */
    uint64_t records_acknowledged;
    uint64_t records_failed; /* Includes the records whose outcome is unknown. */
    uint64_t batches_acknowledged;
    uint64_t bytes_acknowledged; /* The size of those batches before compression. */
    uint64_t appends_refused;    /* Calls that returned PYR_ERR_BUSY because there was no space. */
    /* Space for future fields. */
    uint64_t reserved[16];
};

struct pyr_producer;

/* Pass as a partition number to let the partitioner choose. */
#define PYR_PARTITION_ANY (-1)

/* Pass as expected_end to append unconditionally. */
#define PYR_END_ANY INT64_C(-1)

/* Records to append atomically. */
struct pyr_append {
    /* With PYR_PARTITION_ANY, all records go to the partition chosen for the first record. */
    int32_t partition;
    const struct pyr_record *records;
    size_t record_count;
    int64_t expected_end; /* Required end offset, or PYR_END_ANY; see pyr_producer_append_if. */
};

/** Set @options to the defaults: PYR_ACKS_ALL, idempotent, partitioned by key, a linger of 1 ms,
 * batches of 64 KiB or 10,000 records, 5 batches in flight, and 32 MiB of memory. */
PYR_API void pyr_producer_options_init(struct pyr_producer_options *options);

/**
 * Open a producer for @topic. Thread-safe. Blocks until the topic's metadata arrives. A polled
 * producer instead opens in the background, and pyr_producer_poll reports the errors below.
 *
 * @options may be NULL. The caller must close the producer with pyr_producer_close.
 * PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_IO: no node is reachable.
 */
PYR_API enum pyr_err pyr_producer_open(struct pyr_client *client,
                                       const char *topic,
                                       const struct pyr_producer_options *options,
                                       struct pyr_producer **ret_producer,
                                       struct pyr_error *reterr);

/** Flush and close @producer (NULL does nothing). No other call on it may be running. This does not
 * wait for the network if no record is pending, or after pyr_producer_cancel. */
PYR_API void pyr_producer_close(struct pyr_producer *producer);

/** Return the topic's current partition count, which can grow. It is 0 while a polled producer is
 * still opening. Thread-safe. */
PYR_API uint32_t pyr_producer_partitions(const struct pyr_producer *producer);

/** Fill @ret_stat with the statistics of @producer, or with zeros in a forked child. Thread-safe.
 * Does not block. */
PYR_API void pyr_producer_stat(struct pyr_producer *producer, struct pyr_producer_stats *ret_stat);

/**
 * Append @record to @partition, or PYR_PARTITION_ANY, and wait for the acknowledgement that `acks`
 * selects.
 *
 * @record is copied. @ret_receipt may be NULL. Thread-safe; concurrent appends share batches. A
 * polled producer returns PYR_ERR_INVALID.
 *
 * PYR_ERR_TIMEOUT: the outcome is unknown. After any other error the record was not appended.
 * PYR_ERR_TOO_LARGE, PYR_ERR_INVALID: the record or partition is not acceptable. PYR_ERR_BUSY: the
 * buffer is full, or no leader accepted it in time; retry. PYR_ERR_FENCED: a newer writer has taken
 * over. PYR_ERR_CONDITION: an earlier batch failed, or was lost after being acknowledged from
 * memory, so this one was rejected to preserve order. The next append starts a new sequence.
 * PYR_ERR_NOT_LEADER: the partition had no leader before the timeout; retry. A table whose memory
 * is full returns PYR_ERR_TOO_LARGE.
 */
PYR_API enum pyr_err pyr_producer_append(struct pyr_producer *producer,
                                         int32_t partition,
                                         const struct pyr_record *record,
                                         struct pyr_receipt *ret_receipt,
                                         struct pyr_error *reterr);

/**
 * Append the records of @append atomically, as one batch. Otherwise like pyr_producer_append; the
 * receipt covers the whole batch.
 *
 * If `expected_end` is set, the append succeeds only if no record has been appended at or after
 * that offset. Pass offset_next from the last pyr_batch, or offset_end from a receipt. On
 * PYR_ERR_CONDITION, read the new records and retry. This gives several writers optimistic
 * concurrency control.
 *
 *     struct pyr_append append = {.records = &record, .record_count = 1, .expected_end = 17};
 */
PYR_API enum pyr_err pyr_producer_append_if(struct pyr_producer *producer,
                                            const struct pyr_append *append,
                                            struct pyr_receipt *ret_receipt,
                                            struct pyr_error *reterr);

/**
 * Append @record asynchronously. @delivered, which may be NULL, is called with @ctx and the result.
 * Thread-safe.
 *
 * Blocks only while `memory_bytes_max` is reached; inside a delivery callback it returns
 * PYR_ERR_BUSY instead. A polled producer never blocks: it returns PYR_ERR_BUSY while it is full or
 * still opening. If this call fails, nothing was started and @delivered is not called.
 */
PYR_API enum pyr_err pyr_producer_start(struct pyr_producer *producer,
                                        int32_t partition,
                                        const struct pyr_record *record,
                                        pyr_delivered *delivered,
                                        void *ctx,
                                        struct pyr_error *reterr);

/**
 * Append the @count @records like pyr_producer_start without a callback, but with less overhead.
 * They are not atomic, and with PYR_PARTITION_ANY each gets its own partition. Thread-safe.
 *
 * If this call fails, the records before the failing one have been started. They are counted in
 * `records_started` of pyr_producer_stat.
 */
PYR_API enum pyr_err pyr_producer_start_many(struct pyr_producer *producer,
                                             int32_t partition,
                                             const struct pyr_record *records,
                                             size_t count,
                                             struct pyr_error *reterr);

/* The result of one batch. A producer numbers the records that it accepts, starting at 1. */
struct pyr_delivery {
    struct pyr_receipt receipt;
    struct pyr_error error;
    uint64_t record_count;
    uint64_t record_first; /* The number of the batch's first record. */
    uint64_t record_last;  /* Records in between may have gone to other partitions. */
    /* Space for future fields. */
    uint64_t reserved[4];
};

/** Called once for each batch, under the same rules as pyr_delivered. If it returns false, the
 * producer sends nothing more to that partition: its other records fail with PYR_ERR_CLOSED. */
typedef bool pyr_observer_fn(void *ctx, const struct pyr_delivery *delivery);

/** Have @observer called with @ctx and the result of every batch. Call this before any append. */
PYR_API void pyr_producer_observe(struct pyr_producer *producer,
                                  pyr_observer_fn *observer,
                                  void *ctx);

/**
 * Send all open batches now, and wait for every append that was started before this call.
 *
 * Return the first error since the last flush among records that had no delivery callback, or
 * PYR_OK. Thread-safe, but must not be called from a delivery callback.
 */
PYR_API enum pyr_err pyr_producer_flush(struct pyr_producer *producer, struct pyr_error *reterr);

/**
 * Like pyr_producer_flush, but wait for at most @timeout_ms: 0 does not wait, and -1 has no limit.
 *
 * Stores in *@ret_left, which may be NULL, how many of the records that were started before
 * this call are still pending. If there are any, the call also returns PYR_ERR_TIMEOUT, and the
 * producer keeps trying to append them.
 */
PYR_API enum pyr_err pyr_producer_flush_within(struct pyr_producer *producer,
                                               int64_t timeout_ms,
                                               uint64_t *ret_left,
                                               struct pyr_error *reterr);

/**
 * Give up all pending records, so that pyr_producer_close need not wait for the cluster.
 * Thread-safe. Does not block.
 *
 * The records' results are reported as usual: PYR_ERR_CLOSED if a record was not appended, and
 * PYR_ERR_TIMEOUT if it was sent and its outcome is unknown. Waiting and later appends fail with
 * PYR_ERR_CLOSED.
 */
PYR_API void pyr_producer_cancel(struct pyr_producer *producer);

/**
 * Store in *@ret_fd a descriptor that is readable whenever the polled @producer needs a call of
 * pyr_producer_poll: there are results to report, an attempt to open has ended, or there may be
 * space again after PYR_ERR_BUSY. Thread-safe.
 *
 * Only poll the descriptor; never read or close it. It is valid until pyr_producer_close.
 * PYR_ERR_INVALID: the producer is not polled.
 */
PYR_API enum pyr_err pyr_producer_descriptor(struct pyr_producer *producer,
                                             int *ret_fd,
                                             struct pyr_error *reterr);

/**
 * Wait up to @timeout_ms until the descriptor of the polled @producer is readable, and run the
 * callbacks of the finished records on this thread. 0 does not wait, and -1 has no limit.
 * Thread-safe, but must not be called from a delivery callback.
 *
 * Records occupy the producer's memory until their results are reported, even if they have no
 * callback. Only this call, the flushes and pyr_producer_close report them. After this call, retry
 * any append that has returned PYR_ERR_BUSY.
 *
 * Returns PYR_OK even if nothing has happened. If an attempt to open the producer has failed, it
 * returns that error of pyr_producer_open once, and starts another attempt. PYR_ERR_INVALID: the
 * producer is not polled.
 */
PYR_API enum pyr_err pyr_producer_poll(struct pyr_producer *producer,
                                       int64_t timeout_ms,
                                       struct pyr_error *reterr);

/**
 * Fence off from @partition every producer whose token is lower than @producer's. Thread-safe.
 * Blocks.
 *
 * Use tokens when only one writer may be active, such as the holder of a lock. Each new writer
 * opens its producer with a higher `token` and calls this before reading where its predecessor
 * stopped. From then on the predecessor's appends fail with PYR_ERR_FENCED. Producers without a
 * token are not affected. PYR_ERR_FENCED: a higher token is already in effect.
 */
PYR_API enum pyr_err pyr_producer_fence(struct pyr_producer *producer,
                                        uint32_t partition,
                                        struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_PRODUCER_H */
