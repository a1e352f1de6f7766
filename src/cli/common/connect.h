/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects a command to a cluster, and defines the connection options that all such commands share.
 *
 * An initial probe distinguishes a wrong address from a slow cluster. If nothing is listening, the
 * command fails after CONNECT_PROBE_MS. If the cluster is still forming or electing a leader, the
 * command waits until --timeout.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#ifndef COMMON_CONNECT_H
#define COMMON_CONNECT_H

#include "admin/snapshot.h"
#include "cli/common/args.h"
#include "client/client.h"
#include "client/consumer/fetcher.h"
#include "client/profile.h"

/* How long to retry a refused address. */
#define CONNECT_PROBE_MS 1000

/* Environment variable with the default for --server. */
#define CONNECT_VARIABLE "PYRALOG_SERVER"

/* Default address, as used by pyralog dev and the files in configs/. */
#define CONNECT_ADDRESS "127.0.0.1:9192"

/* CONNECT_ADDRESS. The pointer tells the default of --server, which a profile replaces, from an
 * explicit value. */
extern const char connect_default_address[];

struct connect_options {
    struct client_profile profile;
    bool is_resolved; /* connect_resolve has completed `profile`. */
    int64_t timeout_ns;
    bool is_json;
    bool lists_internal;
    /* Fail at once if the cluster has not formed yet, instead of waiting until --timeout. */
    bool fails_if_not_formed;
};

/* Option table rows for a struct client_profile located at @offset in the command's options. The
 * variables are not named PYRALOG_TLS_*, because those configure a node. */
#define PROFILE_ROW(offset, option, placeholder, member, environment, text)                     \
    {                                                                                           \
        .name = (option), .value = (placeholder), .variable = (environment), .kind = ARGS_TEXT, \
        .field = (offset) + offsetof(struct client_profile, member), .help = (text)             \
    }
#define PROFILE_ROWS(offset)                                                          \
    PROFILE_ROW(offset, "profile", "FILE", path, PROFILE_VARIABLE,                    \
                "read the servers, TLS files and login from this client profile"),    \
        PROFILE_ROW(offset, "tls-ca", "FILE", tls.ca, "PYRALOG_CLIENT_CA",            \
                    "use TLS, and trust these CA certificates"),                      \
        PROFILE_ROW(offset, "tls-cert", "FILE", tls.cert, "PYRALOG_CLIENT_CERT",      \
                    "client certificate for TLS"),                                    \
        PROFILE_ROW(offset, "tls-key", "FILE", tls.key, "PYRALOG_CLIENT_KEY",         \
                    "private key of the client certificate"),                         \
        PROFILE_ROW(offset, "user", "NAME", login.user, NULL, "log in as this user"), \
        PROFILE_ROW(offset, "password-file", "FILE", password_file, NULL,             \
                    "read the password of --user here, instead of prompting"),        \
        PROFILE_ROW(offset, "mechanism", "NAME", login.mechanism, NULL,               \
                    "SCRAM-SHA-256 (the default) or SCRAM-SHA-512"),                  \
        PROFILE_ROW(offset, "token-file", "FILE", token_file, NULL,                   \
                    "log in with the token in this file")

/* Option table rows for a struct connect_options located at @offset in the command's options. */
#define CONNECT_ROWS(offset, json_help)                                                    \
    {.name = "server",                                                                     \
     .aliases = {"bootstrap-server", "brokers"},                                           \
     .short_name = 'b',                                                                    \
     .value = "ADDRESS",                                                                   \
     .default_value = connect_default_address,                                             \
     .variable = CONNECT_VARIABLE,                                                         \
     .kind = ARGS_TEXT,                                                                    \
     .field = (offset) + offsetof(struct connect_options, profile.addresses),              \
     .help = "comma-separated host:port of one or more nodes"},                            \
        PROFILE_ROWS((offset) + offsetof(struct connect_options, profile)),                \
        {.name = "timeout",                                                                \
         .value = "TIME",                                                                  \
         .default_value = "30s",                                                           \
         .kind = ARGS_DURATION,                                                            \
         .field = (offset) + offsetof(struct connect_options, timeout_ns),                 \
         .range = {1000000, INT64_C(3600000000000)},                                       \
         .help = "how long to wait for the cluster"},                                      \
    {                                                                                      \
        .name = "json", .kind = ARGS_FLAG,                                                 \
        .field = (offset) + offsetof(struct connect_options, is_json), .help = (json_help) \
    }

/* The option table entry for --internal, for commands that list topics or partitions. */
#define INTERNAL_ROW(offset)                                                  \
    {                                                                         \
        .name = "internal", .short_name = 'i', .kind = ARGS_FLAG,             \
        .field = (offset) + offsetof(struct connect_options, lists_internal), \
        .help = "also list internal topics, such as __offsets"                \
    }

/* An open client. */
struct cli_session {
    const struct args_command *command;
    struct io *io;
    struct client *client;
    uint32_t timeout_ms;
    bool lists_internal; /* --internal was given. */
    enum client_position
        end; /* Whether to ask the leader or any replica for a partition's end offset. */
};

/** Complete options->profile from its files, and prompt for a missing password. @options then
 * points into @storage. Unless it has been done, connect_try does this to a copy, so only a command
 * that connects twice or reads the profile has to call it. Every error is PYR_ERR_INVALID. */
MUST_CHECK enum pyr_err connect_resolve(struct connect_options *options,
                                        struct profile_storage *storage,
                                        struct pyr_error *reterr);

/**
 * Connect to the cluster in @options with @connections per node. The caller must call
 * connect_close.
 *
 * Returns PYR_ERR_INVALID for a malformed address, PYR_ERR_UNAUTHENTICATED, or the reason why no
 * node could be reached.
 */
MUST_CHECK enum pyr_err connect_try(const struct connect_options *options,
                                    uint32_t connections,
                                    struct cli_session *ret_session,
                                    struct pyr_error *reterr);

/** Connect like connect_try. Returns -1 on success; otherwise prints the error and returns the exit
 * status. @command must stay valid until the caller calls connect_close. */
MUST_CHECK int connect_open(const struct args_command *command,
                            const struct connect_options *options,
                            struct cli_session *ret_session);

/** Connect like connect_open, and disconnect. This resolves @options, and reports a wrong address
 * or login early, for a command that goes on with connect_open_client. */
MUST_CHECK int connect_check(const struct args_command *command,
                             struct connect_options *options,
                             struct profile_storage *storage);

/** Open a client of the public API, called @name, with the resolved @options. */
MUST_CHECK enum pyr_err connect_open_client(const struct connect_options *options,
                                            const char *name,
                                            struct pyr_client **ret_client,
                                            struct pyr_error *reterr);

/** Print @error, which connect_try returned, and return the exit status. */
int connect_fail(const struct args_command *command,
                 const struct connect_options *options,
                 struct pyr_error *error);

/** Return whether @error says that the cluster is waiting for nodes before its first start. */
bool connect_is_not_formed(const struct pyr_error *error);

/** Close @cli_session. All calls made through it must have been released. */
void connect_close(struct cli_session *cli_session);

/**
 * Request the node list and the metadata of the topic @name (NULL for all) from the controller. The
 * response is in @ret_call->response. The caller must call client_call_release, even on failure.
 *
 * Returns PYR_ERR_NOT_FOUND if the topic does not exist, or the error of the request.
 */
MUST_CHECK enum pyr_err connect_get_metadata(struct cli_session *cli_session,
                                             const char *name,
                                             struct client_call *ret_call,
                                             struct pyr_error *reterr);

/** Open the topic @name like client_topic_open, adding a hint if it does not exist. */
MUST_CHECK enum pyr_err connect_open_topic(struct cli_session *cli_session,
                                           const char *name,
                                           struct client_topic **ret_topic,
                                           struct pyr_error *reterr);

#endif /* COMMON_CONNECT_H */
