/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/api - what programs hold: struct pyr_client, and what its calls have in common.
 *
 * Part of the path:  include/pyralog/ -> [program], topic, producer, consumer -> client, produce,
 * reader
 *
 * The files of this room up to here know calls and partitions; those behind it gather records,
 * choose partitions and read several at once, as include/pyralog/ promises it.
 */
#ifndef CLIENT_API_H
#define CLIENT_API_H

#include <pthread.h>

#include "pyralog.h"

#include "client/client.h"

/* A thread that tells a program how its records ended. */
struct teller {
    pthread_t thread;
    struct teller *next;
};

struct pyr_client {
    struct io *io;
    struct client *client;
    const uint8_t *fork_mark;

    pthread_mutex_t lock; /* Taken last. Guards the rest. */
    struct teller *tellers;
};

/** Return PYR_OK, or PYR_ERR_FORKED in a child of the process that opened @client. Any thread. */
enum pyr_err program_check_fork(const struct pyr_client *client, struct pyr_error *reterr);

/** Return PYR_OK if @name can be that of a topic; else PYR_ERR_INVALID. */
enum pyr_err program_check_topic(const char *name, struct pyr_error *reterr);

/** Open the topic @name. As client_topic_open; the message names the topic. */
MUST_CHECK enum pyr_err program_topic_open(struct pyr_client *client,
                                           const char *name,
                                           struct client_topic **ret_topic,
                                           struct pyr_error *reterr);

/** Ask the controller for @topic, or for all topics if it is NULL. The caller must release
 * @ret_call even after an error. PYR_ERR_NOT_FOUND: there is no such topic. */
MUST_CHECK enum pyr_err program_metadata(struct pyr_client *client,
                                         const char *topic,
                                         struct client_call *ret_call,
                                         struct pyr_error *reterr);

/** Note in @teller, which stays until program_tell_end, that this thread calls the program. */
void program_tell_begin(struct pyr_client *client, struct teller *teller);

/** Forget @teller: its thread has told all. */
void program_tell_end(struct pyr_client *client, struct teller *teller);

/** Return whether this thread is telling the program of something, whichever producer it is about:
 * then it serves all connections, and must not wait. */
bool program_is_telling(struct pyr_client *client);

/** Return the time @timeout_ms from now by the monotonic clock; negative: never. */
uint64_t program_deadline_ns(const struct pyr_client *client, int64_t timeout_ms);

#endif /* CLIENT_API_H */
