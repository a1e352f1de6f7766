/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The certificate, private key and trusted certificate authorities of a node or a client.
 *
 * A node's certificate names its node ID in a subject alternative name of the form
 * URI:pyralog://CLUSTER/node/ID. A reload affects only the connections that start afterward.
 *
 * Thread-safe. Memory comes from OpenSSL's allocator.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"

struct tls_context;

/* Part of the reason for a failed handshake if this end has refused the other's certificate. */
#define TLS_INVALID_CERTIFICATE "invalid certificate"

/* Paths of PEM files. NULL means none; an empty path is an error, not a way to turn TLS off. */
struct tls_files {
    const char *ca;
    const char *cert;
    const char *key;
};

struct tls_options {
    struct tls_files files;
    /* Set only for a node, whose own certificate must then be valid under files.ca. */
    const char *cluster_name;
    int32_t node; /* If not 0, the certificate must name this node. */
};

/* The times are in seconds since 1970, and concern the first certificate of the chain to expire.
 * The chain includes the certificate authority. Without a cluster name, it has no issuers. */
struct tls_status {
    const struct tls_files *files;
    uint64_t files_version; /* The result of tls_files_version() before the files were read. */
    int64_t expiry_s;
    int64_t renewal_s;    /* From this time on, the certificate should be renewed. */
    bool is_issuer_first; /* An issuer expires before the context's own certificate. */
};

/**
 * Load the files of @options. Store NULL, which means plaintext, if @options names no file. The
 * caller must call tls_context_release. The strings of a node's @options must outlive the context.
 *
 * PYR_ERR_INVALID: a file is missing or unusable, or other users can read the private key.
 * PYR_ERR_BUSY: a node's certificate is not valid yet, usually because the clock is not set.
 */
enum pyr_err tls_context_open(const struct tls_options *options,
                              struct tls_context **ret_context,
                              struct pyr_error *reterr);

/** Load the files of the node's @context again. After an error, @context is unchanged. */
enum pyr_err tls_context_reload(struct tls_context *context, struct pyr_error *reterr);

/** Make the SSL_CTX @ssl_context of another library accept only @host, and give it the certificates
 * and restrictions of @context, which must outlive it. Returns false on failure. */
bool tls_context_configure_client(struct tls_context *context,
                                  struct bytes host,
                                  void *ssl_context);

/** Describe the files that the node's @context has loaded. */
struct tls_status tls_context_status(struct tls_context *context);

/** Return a number that changes whenever one of @files is written or replaced. Blocks. */
uint64_t tls_files_version(const struct tls_files *files);

/** Take another reference to @context, which may be NULL, and return it. */
struct tls_context *tls_context_retain(struct tls_context *context);

/** Drop a reference to @context (NULL does nothing). Its sessions must be closed before the last
 * reference is dropped. */
void tls_context_release(struct tls_context *context);
