/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Accumulates records into per-partition batches and pipelines them to the leaders.
 *
 *      record --> partition queue --> open batch --> closed --> compressed, sent --> callbacks
 *
 * A batch is closed when it is full, is flushed, or its linger time expires. The lingering
 * batches of other partitions are then sent too, with one write for each node. At most batches_max
 * batches per partition are in flight. Meanwhile the next batch keeps filling, so batches grow with
 * the load, while a lone blocking append is sent at once. Batches are sent by whichever thread
 * closes a batch or completes one. Only one thread at a time sends from a queue, which preserves
 * order. It releases the lock while sending, so that other threads can keep appending.
 *
 * The thread that completes a batch also reports it, which means that it runs the callbacks and
 * frees the batch. A polled producer instead queues the batch, and the application's thread reports
 * it.
 *
 * Invariants:
 *   PRO-1  each accepted record is completed by its deadline, and reported exactly once, but never
 *          from within the call that submitted it
 *   PRO-2  the batches of a partition are sent in the order in which they were created
 *
 * Thread-safe. The producer's lock is taken before the locks in partition_producer.c and client.c,
 * and is never held during callbacks.
 *
 * options.memory_bytes_max limits the bytes that batches hold, plus their descriptions. A buffer
 * grows with its batch, so the unused space is bounded too (see PRODUCER_BUFFER_BYTES_MIN). Each
 * callback takes one more entry.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "client/api.h"
#include "client/internal.h"
#include "client/producer/bulk.h"
#include "client/producer/partition_producer.h"
#include "io/notifier.h"

/* A delivery callback for the records [@first, @end) of a batch. */
struct listener {
    pyr_delivered *delivered;
    void *ctx;
    uint32_t first;
    uint32_t end;
};

struct partition_queue;

/* One batch, from its first record until its callbacks have run. */
struct producer_batch {
    struct client_append append;
    struct client_batch batch;
    struct partition_queue *partition_queue;
    uint64_t number; /* Creation order within the producer. */
    uint64_t due_ns; /* When its linger time expires; 0: it does not linger. */
    /* The number of the batch's first record. A producer numbers the records that it accepts,
     * starting at 1. */
    uint64_t record_first;
    uint64_t record_last;
    bool is_closed;   /* Accepts no more records. */
    bool is_dequeued; /* It has left its partition's queue in order to be sent. */
    /* The batch has records without a delivery callback, so a producer flush must report its
     * error. */
    bool has_unreported;
    struct listener *listeners;
    uint32_t listener_count;
    uint32_t listener_capacity;
    struct producer_batch *queue_next;
    struct list_node node; /* In the producer's list `failed` or `completed`. */
    /* Next in the list of all the producer's batches, in creation order. */
    struct producer_batch *next;
    struct producer_batch *previous;
};

/* The queue of batches for one partition. */
struct partition_queue {
    struct pyr_producer *producer;
    struct client_producer *inner;
    uint32_t number;
    uint32_t in_flight;    /* Batches in flight. */
    size_t last_bytes;     /* The size of the batch that was closed last. */
    struct list_node node; /* In the producer's list `throttled`. */
    /* The number of the batch that a thread is sending from this queue; 0: none. */
    uint64_t sending_number;
    /* The application's observer callback has returned false, so the remaining batches of this
     * partition fail instead of being sent. */
    atomic_bool is_stopped;
    struct producer_batch *first; /* Unsent batches; the last may still be open. */
    struct producer_batch *last;
    /* Statistics of earlier batches, used to decide whether compressing the next one is
     * worthwhile. */
    struct adaptive adaptive;
};

enum opening_state {
    OPENING_TOPIC, /* Waiting for the topic's metadata. */
    OPENING_ID,    /* Waiting for a producer ID. */
    OPENING_FAILED,
    OPENING_DONE,
};

/* An attempt to open a producer; see opening.c. */
struct opening {
    enum opening_state state;
    struct client_topic_wait wait;
    struct client_timer timer; /* Checks for the topic's metadata. */
    struct client_call call;   /* Requests the producer ID. */
    struct pyr_error error;    /* Why the attempt has failed. */
};

struct pyr_producer {
    struct pyr_client *client;
    struct client_topic *topic;
    struct api_handle handle;
    struct pyr_producer_options options; /* With the defaults filled in, and 0 for no linger. */
    producer_observer_fn *observer;
    void *observer_ctx;
    struct client_producer_id number;
    /* Last known partition count of the topic; 0: the producer is not open yet. */
    atomic_uint partition_count;
    atomic_bool is_canceled;

    pthread_mutex_t lock;            /* Guards the fields below. */
    pthread_cond_t ended;            /* Broadcast when a batch completes or a send finishes. */
    struct partition_queue **queues; /* The queue of each partition, created on first use. */
    uint32_t queue_count;            /* Array size: the highest partition count seen. */
    uint32_t next_partition;         /* Partition for the next record without a key. */
    uint32_t senders;                /* Threads that are currently sending. */
    struct opening opening;
    struct pyr_producer_stats counters; /* The fields that pyr_producer_stat does not compute. */
    uint64_t batches_created;
    uint64_t bytes;        /* The part of `memory_bytes_max` that the pending batches occupy. */
    uint64_t unused_bytes; /* The free space in their buffers. */
    uint32_t in_flight;    /* Batches in flight, in all partitions. */
    struct list throttled; /* The queues that wait because of PRODUCER_IN_FLIGHT_MAX. */
    struct producer_batch *first; /* Oldest pending batch. */
    struct producer_batch *last;
    struct list failed;    /* Batches that could not be sent, and that the timer will complete. */
    struct list completed; /* The batches of a polled producer that wait to be reported. */
    struct notifier notifier; /* Open only in a polled producer. */
    bool wants_space; /* An append was refused, and the notifier has not announced space since. */
    bool is_full;     /* The last append has hit `memory_bytes_max`. */
    /* The first error since the last flush that affected records without a delivery callback. The
     * next flush reports it. */
    struct pyr_error first_error;
    uint64_t first_error_number; /* The number of the batch that `first_error` came from. */
    /* Reports failed batches and sends those whose linger has expired. */
    struct client_timer timer;
};

/* The arguments of one append call. */
struct append_args {
    const struct pyr_record *records;
    size_t count;
    size_t bytes; /* Upper bound on the encoded batch size. */
    int32_t partition;
    const int64_t *expected_end; /* NULL, or valid until the batch is reported. */
    bool needs_own_batch; /* These records must not share a batch with those of other appends. */
    bool is_blocking;     /* The caller blocks, so do not linger. */
    struct listener listener;
    uint64_t deadline_ns;
    int64_t now_ms; /* The timestamp for records that have none. */
};

/**
 * Copy the records of @append_args into a batch, and send that partition's ready batches. The
 * caller must hold the lock, which is released while sending.
 *
 * PYR_ERR_BUSY: the memory limit is reached, and nothing was added.
 */
enum pyr_err accumulator_append(struct pyr_producer *producer,
                                const struct append_args *append_args,
                                struct pyr_error *reterr);

/** Update the partition count and grow producer->queues to match. If memory runs out, the old count
 * stays in use; return false only if there are then no queues at all. The caller must hold the lock
 * or have exclusive access. */
bool accumulator_grow(struct pyr_producer *producer);

/** Close all open batches and send those that can be sent. The caller must hold the lock, which is
 * released while sending. */
void accumulator_flush(struct pyr_producer *producer);

/** Run the producer's timer: report failed batches and send those whose linger has expired. */
void accumulator_on_timer(struct client_timer *timer);

/** Send the oldest batch if that is needed to free memory. The caller must hold the lock, which is
 * released while sending. */
void accumulator_make_space(struct pyr_producer *producer);

/** Count a refused append, and raise the notifier once it is worth retrying. The caller must hold
 * the lock. */
void accumulator_want_space(struct pyr_producer *producer);

/** Report the batches that a polled producer has completed so far. The caller must hold the lock,
 * which is released during callbacks. */
void accumulator_report(struct pyr_producer *producer);

/** Make all pending batches fail soon. The caller has set `is_canceled`, and must hold the lock,
 * which is released meanwhile. */
void accumulator_cancel(struct pyr_producer *producer);

/* -- Opening (opening.c), under the lock -- */

/** Start an attempt to open @producer. Its end broadcasts `ended`, and raises the notifier. */
void opening_start(struct pyr_producer *producer);

/** End the attempt to open @producer soon, if there is one. */
void opening_cancel(struct pyr_producer *producer);

/** Return whether an attempt to open @producer is in progress. */
bool opening_is_active(const struct pyr_producer *producer);

/** Run the timer of an attempt. The caller must not hold the lock. */
void opening_on_timer(struct client_timer *timer);
