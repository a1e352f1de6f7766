/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/connect - a command's way to a cluster: the options that all have, and the first word
 * with a node.
 *
 * Part of the path:  pyralog topic, produce, consume, cluster -> [reach] -> src/client
 *
 * The first word is what tells a wrong address from a slow cluster: where nobody listens, a command
 * ends after REACH_KNOCK_MS and says so, while a cluster that has not formed yet, or looks for a
 * leader, is waited for until --timeout.
 *
 * Threads: the one that calls; blocks.   Memory: the heap.
 */
#ifndef COMMON_CONNECT_H
#define COMMON_CONNECT_H

#include "cli/common/args.h"
#include "client/client.h"
#include "client/consumer/fetcher.h"

/* How long an address may refuse before it counts as wrong, and a node be silent before it counts
 * as down. */
#define REACH_KNOCK_MS 1000
#define REACH_NODE_MS  2000

/* Where the cluster is, for all commands of a shell. */
#define REACH_VARIABLE "PYRALOG_SERVER"

/* Where it is looked for if nobody says anything: where pyralog dev and configs/ have it. */
#define REACH_ADDRESS "127.0.0.1:9192"

struct reach_options {
    const char *addresses;
    int64_t timeout_ns;
    bool is_json;
    bool lists_internal;
    bool fails_if_not_formed; /* Do not wait until --timeout for the cluster to form. */
};

/* The rows of these options in a command's table, whose struct has them @offset bytes in. */
#define REACH_ROWS(offset, json_help)                                                    \
    {.name = "server",                                                                   \
     .aliases = {"bootstrap-server", "brokers"},                                         \
     .letter = 'b',                                                                      \
     .value = "ADDRESS",                                                                 \
     .fallback = REACH_ADDRESS,                                                          \
     .variable = REACH_VARIABLE,                                                         \
     .kind = ARGS_TEXT,                                                                  \
     .field = (offset) + offsetof(struct reach_options, addresses),                      \
     .help = "a node of the cluster, host:port; or several, with commas"},               \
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
 * Connect to the cluster that @options name, with @connections to each node. Gives: reach_close.
 *
 * PYR_ERR_INVALID: an address is none. Else why no node can be reached.
 */
MUST_CHECK enum pyr_err reach_begin(const struct reach_options *options,
                                    uint32_t connections,
                                    struct reach *ret_reach,
                                    struct pyr_error *reterr);

/**
 * Connect as reach_begin does, for @command. Returns -1, or the exit status after one line that
 * says what is wrong. Keeps @command. Gives: reach_close.
 */
MUST_CHECK int reach_open(const struct args_command *command,
                          const struct reach_options *options,
                          struct reach *ret_reach);

/** Print @error, which reach_begin returned, and return the exit status. */
int connect_fail(const struct args_command *command,
                 const struct reach_options *options,
                 struct pyr_error *error);

/** Return whether @error says that the cluster is waiting for nodes before its first start. */
bool connect_is_not_formed(const struct pyr_error *error);

/** Close @reach; what came through it is given back. */
void reach_close(struct reach *reach);

/**
 * Ask the controller where the topic @name is (NULL: all topics), and who the nodes are. The answer
 * is in @ret_call->answer until client_call_release, which is due whatever is returned.
 *
 * PYR_ERR_NOT_FOUND: there is no such topic. Else as a call that ends.
 */
MUST_CHECK enum pyr_err reach_metadata(struct reach *reach,
                                       const char *name,
                                       struct client_call *ret_call,
                                       struct pyr_error *reterr);

/** Open the topic @name as client_topic_open does; who mistyped it is told where to look. */
MUST_CHECK enum pyr_err reach_topic(struct reach *reach,
                                    const char *name,
                                    struct client_topic **ret_topic,
                                    struct pyr_error *reterr);

/** Do as reach_metadata, but ask @target, and wait for @timeout_ms (0: until --timeout). */
MUST_CHECK enum pyr_err reach_metadata_of(struct reach *reach,
                                          enum client_target target,
                                          uint32_t timeout_ms,
                                          const char *name,
                                          struct client_call *ret_call,
                                          struct pyr_error *reterr);

/** Return a number that no other request has. */
struct wire_uuid reach_uuid(const struct reach *reach);

#endif /* COMMON_CONNECT_H */
