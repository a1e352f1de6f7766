/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The public struct pyr_client, and helpers shared by the implementations of the public API.
 */
#pragma once

#include <pthread.h>

#include "pyralog.h"

#include "client/client.h"

/* Marks a thread that is running delivery callbacks. */
struct callback_thread {
    pthread_t thread;
    struct list_node node;
};

/* A producer ID with which the client writes to one partition of a table; see table/served.h. */
struct table_session {
    struct log_id log;
    int64_t producer;
    int32_t epoch;
    int32_t sequence;
};

enum { TABLE_SESSIONS_MAX = 1024 };

/* Part of each producer, consumer or table, by which its client knows that it is open. */
struct api_handle {
    const char *kind; /* For messages, such as "table". */
    const char *name; /* For messages; may be NULL. */
    /* Ends the handle's waits that are not waits for a call, in pyr_client_cancel. May be NULL. */
    void (*on_cancel)(void *ctx);
    void *ctx;
    struct list_node node;
};

struct pyr_client {
    struct io *io;
    bool owns_io;
    struct client *client;
    const uint8_t *fork_mark;

    pthread_mutex_t handles_lock; /* Outermost lock. Guards `handles`. */
    struct list handles;

    pthread_mutex_t lock; /* Innermost lock. Guards the fields below. */
    struct list callback_threads;
    size_t session_count;
    /* Idle producer IDs, which writes to key-value tables reuse. Least recently used first. */
    struct table_session sessions[TABLE_SESSIONS_MAX];
};

struct api_client_setup {
    /* The I/O interface, which must outlive the client. NULL: the client creates its own. */
    struct io *io;
    const char *addresses;
    const struct client_login *login;
    struct tls_context *tls;
};

/** Like api_client_open, but @setup can also supply the I/O interface. A client inside a node uses
 * this to take its memory from the node's budget. */
enum pyr_err api_client_create(const struct api_client_setup *setup,
                               const struct pyr_client_options *options,
                               struct pyr_client **ret_client,
                               struct pyr_error *reterr);

/** Like pyr_client_open, but use @login and @tls, which may be NULL, instead of the credentials,
 * the TLS files and the profile in @options. */
enum pyr_err api_client_open(const char *addresses,
                             const struct pyr_client_options *options,
                             const struct client_login *login,
                             struct tls_context *tls,
                             struct pyr_client **ret_client,
                             struct pyr_error *reterr);

/** Close @client like pyr_client_close. All of its handles must be closed. */
void api_client_close(struct pyr_client *client);

/** Keep @client from being closed until api_handle_remove. The caller holds no lock. */
void api_handle_add(struct pyr_client *client, struct api_handle *handle);

/** Undo api_handle_add, if it was called. The caller holds no lock. */
void api_handle_remove(struct pyr_client *client, struct api_handle *handle);

/** Return PYR_OK, or PYR_ERR_FORKED in a child of the process that opened @client. Thread-safe. */
enum pyr_err api_check_fork(const struct pyr_client *client, struct pyr_error *reterr);

/** Return PYR_OK if @name has a valid length for a topic name, or else PYR_ERR_INVALID. */
enum pyr_err api_check_topic(const char *name, struct pyr_error *reterr);

/** Open the topic @name like client_topic_open, but first check that @name is valid and that the
 * caller is not a fork()ed child of the process that opened @client. */
enum pyr_err api_topic_open(struct pyr_client *client,
                            const char *name,
                            struct client_topic **ret_topic,
                            struct pyr_error *reterr);

/** Like api_topic_open, and also find partition @number. The caller must close *@ret_topic if it
 * was set, even after an error. PYR_ERR_INVALID: the topic has no such partition. */
enum pyr_err api_partition_open(struct pyr_client *client,
                                const char *name,
                                uint32_t number,
                                struct client_topic **ret_topic,
                                struct client_partition **ret_partition,
                                struct pyr_error *reterr);

/** Fetch the metadata of @topic, or of all topics if it is NULL, from the controller. The caller
 * must release @ret_call even after an error. PYR_ERR_NOT_FOUND: there is no such topic. */
enum pyr_err api_fetch_metadata(struct client *client,
                                const char *topic,
                                struct client_call *ret_call,
                                struct pyr_error *reterr);

/** Return @err, the result of a close that has freed its handle, but never PYR_ERR_INVALID, which
 * means that the handle is still open. */
static inline enum pyr_err api_closed_result(enum pyr_err err, struct pyr_error *reterr)
{
    return err == PYR_ERR_INVALID ? err_recode(reterr, PYR_ERR_OUTCOME_UNKNOWN) : err;
}

/** Mark this thread as running producer delivery callbacks. @callback_thread must stay valid until
 * api_callback_exit. */
void api_callback_enter(struct pyr_client *client, struct callback_thread *callback_thread);

/** Mark this thread as no longer running callbacks; undoes api_callback_enter. */
void api_callback_exit(struct pyr_client *client, struct callback_thread *callback_thread);

/** Return whether this thread is inside a delivery callback of any producer, and so must not
 * block. */
bool api_is_in_callback(struct pyr_client *client);

/** Return the monotonic time @timeout_ms from now, or IO_TIME_NEVER if it is negative. */
uint64_t api_deadline_ns(const struct pyr_client *client, int64_t timeout_ms);
