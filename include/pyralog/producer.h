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
 *     if (err != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *     if (pyr_producer_close(producer, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *
 * An append succeeds, definitely fails, or returns PYR_ERR_OUTCOME_UNKNOWN. That is rare: each
 * batch carries a producer ID and a sequence number, so it can be retried, on a new leader if
 * necessary, without creating duplicates. client.h lists the errors that all calls share.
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

/* Producer options. In each field, 0 or NULL selects the default. */
struct pyr_producer_options {
    enum pyr_acks acks;
    enum pyr_compression compression;
    enum pyr_partitioner partitioner;
    bool is_polled; /* The producer is for an event loop; see pyr_producer_poll. */
    /* Use no producer ID. A batch whose response is lost is then not sent again. */
    bool disables_idempotence;
    pyr_partition_of *partition_of; /* Overrides `partitioner`. */
    void *partition_ctx;            /* Passed to the custom partitioner. */
    /* How long an asynchronous append may wait for its batch to fill, or PYR_OFF. Default: 1 ms. */
    int32_t linger_ms;
    uint32_t batch_bytes;   /* Send a batch when it reaches this size. Default: 64 KiB. */
    uint32_t batch_records; /* Send a batch when it has this many records. Default: 10,000. */
    uint32_t batches_max;   /* Maximum in-flight batches per partition. Default: 5. */
    /* Limit on the size of the pending records, plus about 2 KiB for each batch. They also count
     * against the client's limit. Default: 32 MiB. */
    uint64_t memory_bytes_max;
    uint32_t timeout_ms; /* Delivery timeout, from the call. Default: the client's timeout. */
    int64_t token;       /* A positive fencing token; see pyr_producer_fence. Default: none. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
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

/* Records to append atomically. */
struct pyr_append {
    const struct pyr_record *records;
    size_t record_count;
    /* Append only if the partition ends at `expected_end`, which must otherwise be 0. */
    bool has_expected_end;
    int64_t expected_end;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[4];
};

/**
 * Open a producer for @topic. Thread-safe. Blocks until the topic's metadata arrives. A polled
 * producer instead opens in the background, and pyr_producer_poll reports the errors below.
 *
 * @options may be NULL. The caller must close the producer with pyr_producer_close.
 * PYR_ERR_NOT_FOUND: the topic does not exist.
 */
PYR_API enum pyr_err pyr_producer_open(struct pyr_client *client,
                                       const char *topic,
                                       const struct pyr_producer_options *options,
                                       struct pyr_producer **ret_producer,
                                       struct pyr_error *reterr);

/**
 * Flush and close @producer (NULL does nothing). No other call on it may be running. This does not
 * wait for the network if no record is pending, or after pyr_producer_cancel.
 *
 * Returns the error of that flush, and frees the producer even then. PYR_ERR_INVALID always
 * means that it was called in a delivery callback, and did nothing.
 */
PYR_API enum pyr_err pyr_producer_close(struct pyr_producer *producer, struct pyr_error *reterr);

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
 * After any error but PYR_ERR_OUTCOME_UNKNOWN, the record was not appended.
 * PYR_ERR_TOO_LARGE, PYR_ERR_INVALID: the record or partition is not acceptable. PYR_ERR_BUSY: the
 * buffer is full, or no leader accepted it in time; retry. PYR_ERR_FENCED: a newer writer has taken
 * over. PYR_ERR_CONDITION: an earlier batch failed, or was lost after being acknowledged from
 * memory, so this one was rejected to preserve order. The next append starts a new sequence.
 * PYR_ERR_NOT_LEADER: the partition had no leader before the timeout; retry. A table whose memory
 * is full returns PYR_ERR_TABLE_FULL.
 */
PYR_API enum pyr_err pyr_producer_append(struct pyr_producer *producer,
                                         int32_t partition,
                                         const struct pyr_record *record,
                                         struct pyr_receipt *ret_receipt,
                                         struct pyr_error *reterr);

/**
 * Append the records of @append atomically, as one batch. With PYR_PARTITION_ANY, they all go to
 * the partition of the first record. Otherwise like pyr_producer_append; the receipt covers the
 * whole batch.
 *
 * With `has_expected_end`, the append succeeds only if no record has been appended at or after
 * `expected_end`. Pass offset_next from the last pyr_batch, or offset_end from a receipt. On
 * PYR_ERR_CONDITION, read the new records and retry. This gives several writers optimistic
 * concurrency control.
 */
PYR_API enum pyr_err pyr_producer_append_batch(struct pyr_producer *producer,
                                               int32_t partition,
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
 * Send all open batches now, and wait up to @timeout_ms for every append that was started before
 * this call. 0 does not wait, and -1 has no limit. Thread-safe, but must not be called from a
 * delivery callback.
 *
 * PYR_ERR_TIMEOUT: some of those records are still pending, and the producer keeps trying to append
 * them. Any other error is that of the first record without a delivery callback that has failed
 * since the last flush. Another flush does not append that record, so an error that would be
 * retryable becomes PYR_ERR_OUTCOME_UNKNOWN: only callbacks tell which records were appended.
 */
PYR_API enum pyr_err pyr_producer_flush(struct pyr_producer *producer,
                                        int64_t timeout_ms,
                                        struct pyr_error *reterr);

/**
 * Give up all pending records, so that pyr_producer_close need not wait for the cluster.
 * Thread-safe. Does not block.
 *
 * The records' results are reported as usual: PYR_ERR_CANCELED if a record was not appended, and
 * PYR_ERR_OUTCOME_UNKNOWN if it was sent. Waiting and later appends fail with PYR_ERR_CANCELED.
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
 * callback. Only this call, pyr_producer_flush and pyr_producer_close report them. After this call,
 * retry any append that has returned PYR_ERR_BUSY.
 *
 * Returns PYR_OK even if nothing has happened. If an attempt to open the producer has failed, it
 * returns that error of pyr_producer_open once, and starts another attempt. PYR_ERR_CANCELED: the
 * producer was canceled, and has reported all records. PYR_ERR_INVALID: it is not polled.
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
