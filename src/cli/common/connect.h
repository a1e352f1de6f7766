/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects a command to a cluster, and defines the connection options that all such commands share.
 *
 * An initial probe distinguishes a wrong address from a slow cluster. If nothing is listening, the
 * command fails after REACH_KNOCK_MS. If the cluster is still forming or electing a leader, the
 * command waits until --timeout.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#ifndef COMMON_CONNECT_H
#define COMMON_CONNECT_H

#include "cli/common/args.h"
#include "client/client.h"
#include "client/consumer/fetcher.h"

/* How long to retry a refused address, and how long to wait before treating a node as down. */
#define REACH_KNOCK_MS 1000
#define REACH_NODE_MS  2000

/* Environment variable with the default for --server. */
#define REACH_VARIABLE "PYRALOG_SERVER"

/* Default address, as used by pyralog dev and the files in configs/. */
#define REACH_ADDRESS "127.0.0.1:9192"

struct reach_options {
    const char *addresses;
    int64_t timeout_ns;
    bool is_json;
    bool lists_internal;
    bool fails_if_not_formed; /* Do not wait until --timeout for the cluster to form. */
};

/* Option table rows for a struct reach_options located at @offset in the command's options. */
#define REACH_ROWS(offset, json_help)                                                    \
    {.name = "server",                                                                   \
     .aliases = {"bootstrap-server", "brokers"},                                         \
     .letter = 'b',                                                                      \
     .value = "ADDRESS",                                                                 \
     .fallback = REACH_ADDRESS,                                                          \
     .variable = REACH_VARIABLE,                                                         \
     .kind = ARGS_TEXT,                                                                  \
     .field = (offset) + offsetof(struct reach_options, addresses),                      \
     .help = "comma-separated host:port of one or more nodes"},                          \
        {.name = "timeout",                                                              \
         .value = "TIME",                                                                \
         .fallback = "30s",                                                              \
         .kind = ARGS_DURATION,                                                          \
         .field = (offset) + offsetof(struct reach_options, timeout_ns),                 \
         .range = {1000000, INT64_C(3600000000000)},                                     \
         .help = "how long to wait for the cluster"},                                    \
    {                                                                                    \
        .name = "json", .kind = ARGS_FLAG,                                               \
        .field = (offset) + offsetof(struct reach_options, is_json), .help = (json_help) \
    }

/* The --internal row, for commands that list topics or partitions. */
#define INTERNAL_ROW(offset)                                                \
    {                                                                       \
        .name = "internal", .letter = 'i', .kind = ARGS_FLAG,               \
        .field = (offset) + offsetof(struct reach_options, lists_internal), \
        .help = "also list internal topics, such as __offsets"              \
    }

/* An open client. */
struct reach {
    const struct args_command *command;
    struct io *io;
    struct client *client;
    uint32_t timeout_ms;
    bool lists_internal; /* --internal was given. */
    enum client_place
        end; /* How to find the end of a partition: at the leader, or at any replica. */
};

/**
 * Connect to the cluster in @options with @connections per node. The caller must call reach_close.
 *
 * Returns PYR_ERR_INVALID for a malformed address, or the reason why no node could be reached.
 */
MUST_CHECK enum pyr_err reach_begin(const struct reach_options *options,
                                    uint32_t connections,
                                    struct reach *ret_reach,
                                    struct pyr_error *reterr);

/** Connect like reach_begin. Returns -1 on success; otherwise prints the error and returns the exit
 * status. @command must stay valid until the caller calls reach_close. */
MUST_CHECK int reach_open(const struct args_command *command,
                          const struct reach_options *options,
                          struct reach *ret_reach);

/** Print @error, which reach_begin returned, and return the exit status. */
int connect_fail(const struct args_command *command,
                 const struct reach_options *options,
                 struct pyr_error *error);

/** Return whether @error says that the cluster is waiting for nodes before its first start. */
bool connect_is_not_formed(const struct pyr_error *error);

/** Close @reach. All calls made through it must have been released. */
void reach_close(struct reach *reach);

/**
 * Request the node list and the metadata of the topic @name (NULL for all) from the controller. The
 * response is in @ret_call->answer. The caller must call client_call_release, even on failure.
 *
 * Returns PYR_ERR_NOT_FOUND if the topic does not exist, or the error of the request.
 */
MUST_CHECK enum pyr_err reach_metadata(struct reach *reach,
                                       const char *name,
                                       struct client_call *ret_call,
                                       struct pyr_error *reterr);

/** Open the topic @name like client_topic_open, adding a hint if it does not exist. */
MUST_CHECK enum pyr_err reach_topic(struct reach *reach,
                                    const char *name,
                                    struct client_topic **ret_topic,
                                    struct pyr_error *reterr);

/** Request metadata like reach_metadata, but from @target and within @timeout_ms (0 for
 * --timeout). */
MUST_CHECK enum pyr_err reach_metadata_of(struct reach *reach,
                                          enum client_target target,
                                          uint32_t timeout_ms,
                                          const char *name,
                                          struct client_call *ret_call,
                                          struct pyr_error *reterr);

/** Return a random request ID. */
struct wire_uuid reach_uuid(const struct reach *reach);

#endif /* COMMON_CONNECT_H */
