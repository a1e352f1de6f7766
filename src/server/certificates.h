/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the TLS certificates of a node current: reloads their files when those change, and warns
 * before a certificate expires.
 *
 * The files are polled. Notifications would miss a symbolic link that is switched to another
 * directory, which is how Kubernetes updates a secret.
 *
 * Threads: certificates_report runs on shard 0, and certificates_expiry_s on any thread. The other
 * functions belong to the server's thread.
 */
#pragma once

#include "config/listeners.h"
#include "security/tls_context.h"
#include "server/server.h"

struct broker_shard;

struct watched_certificate {
    struct tls_context *tls;
    uint64_t refused_version; /* The version of the files whose error was last logged. */
    _Atomic bool is_refused;  /* The last reload has failed. */
};

/* A zeroed struct has no certificates. */
struct certificates {
    size_t count;
    struct watched_certificate all[1 + LISTENERS_MAX];
    uint64_t report_ns; /* When shard 0 next checks the expiry dates. */
    uint64_t log_ns;    /* When it may log the next warning. */
};

/** Load the files of the `tls` section of @server, as tls_context_open does, or store NULL if it
 * names no certificate. Waits while the certificate is not valid yet, as on a machine that boots
 * without knowing the time. */
enum pyr_err certificates_load(const struct server_options *server,
                               struct tls_context **ret_tls,
                               struct pyr_error *reterr);

/** Add @tls, unless it is NULL, before the shards start. The caller keeps its reference. */
void certificates_watch(struct certificates *certificates, struct tls_context *tls);

/** Load the files that have changed, or with @is_forced all files, and log the outcome. After an
 * error, the previous files stay in use, and the next call tries again. */
void certificates_reload(struct certificates *certificates, struct logger *logger, bool is_forced);

/** Return when the first certificate expires, in seconds since 1970, or INT64_MAX without any. */
int64_t certificates_expiry_s(const struct certificates *certificates);

/** Report a certificate that is due for renewal to the health of @broker, and daily to its log. */
void certificates_report(struct certificates *certificates,
                         struct broker_shard *broker,
                         struct io *io,
                         uint64_t now_ns);
