/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of this module provide to each other.
 */
#pragma once

#include <openssl/ssl.h>

#include "security/credential.h"
#include "security/tls_context.h"

/* -- credential.c. Hashes and keys have credential_key_bytes. False means failure. -- */

/** Return the size of a hash for credentials of @type. */
size_t credential_key_bytes(enum credential_type type);

/** Compute the HMAC of @data under @key. */
bool credential_hmac(enum credential_type type,
                     const uint8_t *key,
                     struct bytes data,
                     uint8_t *ret_hash);

/** Compute the keys of @credential from @password and its salt, and SCRAM's client key. */
bool credential_derive(struct credential *credential,
                       struct bytes password,
                       uint8_t *ret_client_key);

/** Open the file at @path, which holds @what. Return NULL if that fails, or if other users have
 * access to it. */
FILE *secret_open(const char *path, const char *what, struct pyr_error *reterr);

/* -- tls_context.c and tls_session.c -- */

/* How far a session reads ahead, unless it is sparing. */
#define TLS_READ_BUFFER_BYTES ((size_t)4 * SSL3_RT_MAX_PACKET_SIZE)

/* How a client matches a host name against the server's certificate. */
#define TLS_HOST_FLAGS (X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT)

/** Return a new connection with the current files of @context, or NULL if out of memory. */
SSL *tls_context_new_ssl(struct tls_context *context);

/** Return the BIO method of all sessions of @context. */
const BIO_METHOD *tls_context_bio_method(const struct tls_context *context);

/** Return PYR_OK if @cert, which may be NULL, names @node in the cluster of the node's @context.
 * Otherwise return PYR_ERR_FOREIGN. */
enum pyr_err tls_context_check_node(const struct tls_context *context,
                                    const X509 *cert,
                                    int32_t node,
                                    struct pyr_error *reterr);

/** Return whether @cert names any node in the cluster of the node's @context. */
bool tls_context_is_node(const struct tls_context *context, const X509 *cert);

/** Return the reason of this thread's oldest OpenSSL error, and clear all of its errors. */
const char *tls_take_error(void);

/** Return a BIO method that moves the bytes of a session, or NULL if out of memory. The caller must
 * free it with BIO_meth_free. */
BIO_METHOD *tls_bio_method_create(void);
