/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog/producer.h - appending to a topic of a cluster.
 */
#ifndef PYRALOG_PRODUCER_H
#define PYRALOG_PRODUCER_H

#include <pyralog/base.h>

#ifdef __cplusplus
extern "C" {
#endif

struct pyr_client;

/* -- Producer --
 *
 * A producer appends to one topic. It gathers records into batches, one in the making for each
 * partition, and has several batches under way. Records that go to one partition stand there in the
 * order of the calls. Who waits for each record gets its receipt; who does not gathers more speed:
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
 *         printf("%u copies on stable storage\n", receipt.copies_durable);
 *     }
 *     for (int i = 0; i < 1000 && err == PYR_OK; i++) {
 *         err = pyr_producer_start(producer, PYR_PARTITION_ANY, &record, NULL, NULL, &error);
 *     }
 *     if (err != PYR_OK || pyr_producer_flush(producer, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *     pyr_producer_close(producer);
 *
 * An append ends as every change does: done, certainly not done, or, with PYR_ERR_TIMEOUT, nobody
 * knows. The last is rare: a producer has a number, and its batches have sequences, so that what
 * got no answer is sent again, to the next leader if need be, and stands in the log once.
 */

/* What an append is acknowledged for. */
enum pyr_acks {
    PYR_ACKS_ALL = 0,    /* It is committed: a write quorum has it, and no election loses it. */
    PYR_ACKS_LEADER = 1, /* The leader has it in memory. */
    PYR_ACKS_NONE = 2,   /* It was sent. Whether it arrived is never known. */
};

/* Where a record goes that names no partition. */
enum pyr_partitioner {
    PYR_PARTITIONER_KEY = 0,    /* By its key, as Kafka's clients do it; without one: sticky. */
    PYR_PARTITIONER_STICKY = 1, /* One partition until its batch is full, then the next. */
    PYR_PARTITIONER_TURN = 2,   /* Each record to the next partition. */
};

/** A partitioner of the program's own: return the number of the partition for @record, below
 * @partition_count. Called by the thread that appends; it calls nothing of the producer. */
typedef uint32_t pyr_partition_of(void *ctx,
                                  const struct pyr_record *record,
                                  uint32_t partition_count);

/** Hear how one record ended: @error->code is PYR_OK, or an error as that of pyr_producer_append.
 * Both are valid during the call, which comes from threads that serve all connections, perhaps
 * several at once: it may start further appends, and must not wait. */
typedef void pyr_delivered(void *ctx,
                           const struct pyr_receipt *receipt,
                           const struct pyr_error *error);

/* How a producer is opened. Fill it with pyr_producer_options_init, then change what you need. */
struct pyr_producer_options {
    enum pyr_acks acks;
    bool is_idempotent; /* Send again what got no answer, and have it in the log once. */
    enum pyr_compression compression;
    enum pyr_partitioner partitioner;
    pyr_partition_of *partition_of; /* Instead of `partitioner`; or NULL. */
    void *partition_ctx;            /* Its first argument. */
    uint32_t linger_ms;        /* How long a started record may wait for others to fill a batch. */
    uint32_t batch_bytes;      /* A batch is sent when it has so many bytes, */
    uint32_t batch_records;    /* or so many records. */
    uint32_t batches_max;      /* Batches under way to one partition; the next gathers meanwhile. */
    uint64_t memory_bytes_max; /* Batches that are gathering or under way. */
    uint32_t timeout_ms;       /* From the call to the end of an append; 0: the client's. */
    int64_t token;             /* See pyr_producer_fence; -1: none. */
};

struct pyr_producer;

/* In place of a partition's number: let the partitioner choose. */
#define PYR_PARTITION_ANY (-1)

/* In place of an expected end: wherever the partition ends. */
#define PYR_END_ANY INT64_C(-1)

/* Records to append together. */
struct pyr_append {
    int32_t partition; /* Or PYR_PARTITION_ANY: where the first record goes. */
    const struct pyr_record *records;
    size_t record_count;
    int64_t expected_end; /* Only if the partition ends here: see pyr_producer_append_if. */
};

/** Set every field of @options to its default: all acknowledgements, idempotent, by key. */
PYR_API void pyr_producer_options_init(struct pyr_producer_options *options);

/**
 * Open a producer for @topic. Any thread. Waits for the cluster to say where the topic is.
 *
 * @options may be NULL. Gives: pyr_producer_close. PYR_ERR_NOT_FOUND: there is no such topic.
 * PYR_ERR_IO: no node can be reached.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_producer_open(struct pyr_client *client,
                                                      const char *topic,
                                                      const struct pyr_producer_options *options,
                                                      struct pyr_producer **ret_producer,
                                                      struct pyr_error *reterr);

/** Wait for all that is under way, as pyr_producer_flush, and close @producer (NULL does nothing).
 * No other call is running. */
PYR_API void pyr_producer_close(struct pyr_producer *producer);

/** Return the number of partitions of the topic, which may have got more. Any thread. */
PYR_API uint32_t pyr_producer_partitions(const struct pyr_producer *producer);

/**
 * Append @record to @partition, or PYR_PARTITION_ANY, and wait for what the producer's `acks` say.
 *
 * @record is copied, @ret_receipt may be NULL. Any thread; many at once share batches.
 *
 * PYR_ERR_TIMEOUT: nobody knows whether it was appended. Certainly not appended: PYR_ERR_TOO_LARGE;
 * PYR_ERR_INVALID; PYR_ERR_BUSY, the memory is full, or no leader took it in time: try again;
 * PYR_ERR_FENCED, a newer writer has taken over; PYR_ERR_CONDITION, a batch before it failed, or
 * was acknowledged from memory and lost, and order is kept. The next append begins anew.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_producer_append(struct pyr_producer *producer,
                                                        int32_t partition,
                                                        const struct pyr_record *record,
                                                        struct pyr_receipt *ret_receipt,
                                                        struct pyr_error *reterr);

/**
 * Append the records of @append as one batch, and wait: all of them are there, or none. As
 * pyr_producer_append otherwise; the receipt is that of the whole batch.
 *
 * With an `expected_end` it is appended only if nobody else has appended a record since: if that
 * offset is behind the last record that the writer has read, it is what pyr_batch calls
 * offset_next, or the offset_end of a receipt. Else PYR_ERR_CONDITION: read what is new, and decide
 * again. So several writers can keep one truth without a lock.
 *
 *     struct pyr_append append = {.records = &record, .record_count = 1, .expected_end = 17};
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_producer_append_if(struct pyr_producer *producer,
                                                           const struct pyr_append *append,
                                                           struct pyr_receipt *ret_receipt,
                                                           struct pyr_error *reterr);

/**
 * Start to append @record as pyr_producer_append, and return. @delivered, which may be NULL, is
 * told with @ctx how it ended.
 *
 * Waits only while `memory_bytes_max` is reached, and from within `delivered` not even then:
 * PYR_ERR_BUSY. After any error here nothing was started, and `delivered` is not called. Any
 * thread.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_producer_start(struct pyr_producer *producer,
                                                       int32_t partition,
                                                       const struct pyr_record *record,
                                                       pyr_delivered *delivered,
                                                       void *ctx,
                                                       struct pyr_error *reterr);

/**
 * Send at once what gathers, and wait until all that was started before this call has ended.
 *
 * Return the first error, since the last flush, of a record that was started without `delivered`;
 * PYR_OK if there was none: who starts many records and flushes need not hear of each. Any thread;
 * not from within `delivered`.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_producer_flush(struct pyr_producer *producer,
                                                       struct pyr_error *reterr);

/**
 * Let nobody with a lower token than this producer's append to @partition any more. Any thread.
 * Waits.
 *
 * Tokens are for programs of which one at a time shall write, such as the holder of a lock: each
 * new one opens its producer with a higher `token`, and calls this before it reads where its
 * predecessor stopped. From then on the predecessor, should it still be alive, gets PYR_ERR_FENCED.
 * Producers without a token are let through. PYR_ERR_FENCED here: somebody has a higher token
 * already.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_producer_fence(struct pyr_producer *producer,
                                                       uint32_t partition,
                                                       struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_PRODUCER_H */
