/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects a command to a cluster, and defines the connection options that all such commands share.
 *
 * An initial probe distinguishes a wrong address from a slow cluster. If nothing is listening, the
 * command fails after CONNECT_PROBE_MS. If the cluster is still forming or electing a leader, the
 * command waits until --timeout.
 *
 * A command's option rows say what its --timeout limits:
 *
 *      CONNECT_ROWS          the whole command
 *      CONNECT_ROWS_LONG     the whole command, but only if it is given, because the command waits
 *                            for work whose duration depends on the cluster's size
 *      CONNECT_ROWS_STREAM   each wait, because the command transfers any amount of records
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "admin/snapshot.h"
#include "cli/common/args.h"
#include "client/api.h"

/* How long to retry a refused address. */
#define CONNECT_PROBE_MS 1000

/* How long one request may take if --timeout is not given, and at most. */
#define CONNECT_TIMEOUT_NS     INT64_C(30000000000)
#define CONNECT_TIMEOUT_NS_MAX INT64_C(3600000000000)

/* Environment variable with the default for --server. */
#define CONNECT_VARIABLE "PYRALOG_SERVER"

/* Default address, as used by pyralog dev and the files in configs/. */
#define CONNECT_ADDRESS "127.0.0.1:9192"

/* CONNECT_ADDRESS. The pointer tells the default of --server, which a profile replaces, from an
 * explicit value. */
extern const char connect_default_address[];

/* Option table rows for struct common_options. The variables are not named PYRALOG_TLS_*, because
 * those configure a node. */
/* clang-format off */
#define COMMON(name) .field = offsetof(struct common_options, name), .is_common = true
#define PROFILE_ROWS                                                                               \
    {"profile", "FILE", nullptr, "read the servers, TLS files and login from this client profile", \
     ARGS_TEXT, COMMON(profile.path), .variable = PROFILE_VARIABLE},                               \
    {"tls-ca", "FILE", nullptr, "use TLS, and trust these CA certificates", ARGS_TEXT,             \
     COMMON(profile.tls.ca), .variable = "PYRALOG_CLIENT_CA"},                                     \
    {"tls-cert", "FILE", nullptr, "client certificate for TLS", ARGS_TEXT,                         \
     COMMON(profile.tls.cert), .variable = "PYRALOG_CLIENT_CERT"},                                 \
    {"tls-key", "FILE", nullptr, "private key of the client certificate", ARGS_TEXT,               \
     COMMON(profile.tls.key), .variable = "PYRALOG_CLIENT_KEY"},                                   \
    {"user", "NAME", nullptr, "log in as this user", ARGS_TEXT, COMMON(profile.login.user)},       \
    {"password-file", "FILE", nullptr, "read the password of --user here, instead of prompting",   \
     ARGS_TEXT, COMMON(profile.password_file)},                                                    \
    {"mechanism", "NAME", nullptr, "SCRAM-SHA-256 (the default) or SCRAM-SHA-512", ARGS_TEXT,      \
     COMMON(profile.login.mechanism)},                                                             \
    {"token-file", "FILE", nullptr, "log in with the token in this file", ARGS_TEXT,               \
     COMMON(profile.token_file)}
#define JSON_ROW(help) {"json", nullptr, nullptr, (help), ARGS_FLAG, COMMON(is_json)}
#define SERVER_ROWS                                                                                \
    {"server", "ADDRESS", connect_default_address,                                                 \
     "comma-separated host:port of one or more nodes", ARGS_TEXT, COMMON(profile.addresses),       \
     .variable = CONNECT_VARIABLE, .aliases = {"bootstrap-server", "brokers"}, .short_name = 'b'}, \
    PROFILE_ROWS
#define CONNECT_ROWS(json_help)                                                                    \
    SERVER_ROWS,                                                                                   \
    {"timeout", "TIME", "30s", "how long the command may take", ARGS_DURATION,                     \
     COMMON(limit_ns), .range = {1000000, CONNECT_TIMEOUT_NS_MAX}},                                \
    JSON_ROW(json_help)
#define CONNECT_ROWS_LONG(json_help)                                                               \
    SERVER_ROWS,                                                                                   \
    {"timeout", "TIME", nullptr, "how long the command may take (default: 30s for each request)",  \
     ARGS_DURATION, COMMON(limit_ns), .range = {1000000, 168 * CONNECT_TIMEOUT_NS_MAX}},           \
    JSON_ROW(json_help)
#define CONNECT_ROWS_STREAM(json_help)                                                             \
    SERVER_ROWS,                                                                                   \
    {"timeout", "TIME", "30s", "how long to wait for each response", ARGS_DURATION,                \
     COMMON(timeout_ns), .range = {1000000, CONNECT_TIMEOUT_NS_MAX}},                              \
    JSON_ROW(json_help)
#define INTERNAL_ROW                                                                               \
    {"internal", nullptr, nullptr, "also list internal topics, such as __offsets", ARGS_FLAG,      \
     COMMON(lists_internal), .short_name = 'i'}
/* clang-format on */

/** Complete @profile from its files, and prompt for a missing password. @profile then points into
 * @storage. Every error is PYR_ERR_INVALID. */
enum pyr_err connect_resolve(struct client_profile *profile,
                             struct profile_storage *storage,
                             struct pyr_error *reterr);

/**
 * Open a client with the resolved @profile, and wait until a node responds. Unless
 * @waits_until_formed, fail at once if the cluster is waiting for nodes before its first start.
 *
 * Returns PYR_ERR_INVALID for a malformed address, PYR_ERR_UNAUTHENTICATED, or the reason why no
 * node could be reached.
 */
enum pyr_err connect_open(const struct client_profile *profile,
                          const struct pyr_client_options *options,
                          bool waits_until_formed,
                          struct pyr_client **ret_client,
                          struct pyr_error *reterr);

/** If the server address in @given is the likely cause of @error, which connect_open returned, add
 * where that address came from. */
void connect_add_hint(const struct client_profile *given, struct pyr_error *error);

/** Return whether @error says that the cluster is waiting for nodes before its first start. */
bool connect_is_not_formed(const struct pyr_error *error);
