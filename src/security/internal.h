/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What tls_context.c provides to tls_session.c.
 */
#ifndef SECURITY_INTERNAL_H
#define SECURITY_INTERNAL_H

#include <openssl/ssl.h>

#include "security/tls_context.h"

/** Return a new connection with the current files of @context, or NULL if out of memory. */
SSL *tls_context_new_ssl(struct tls_context *context);

/** Return the BIO method of all sessions of @context. */
const BIO_METHOD *tls_context_bio_method(const struct tls_context *context);

/** Return PYR_OK if @cert, which may be NULL, names @node in the cluster of the node's @context.
 * Otherwise return PYR_ERR_FOREIGN. */
MUST_CHECK enum pyr_err tls_context_check_node(const struct tls_context *context,
                                               const X509 *cert,
                                               int32_t node,
                                               struct pyr_error *reterr);

/** Return the reason of this thread's oldest OpenSSL error, and clear all of its errors. */
const char *tls_take_error(void);

/** Return a BIO method that moves the bytes of a session, or NULL if out of memory. The caller must
 * free it with BIO_meth_free. */
BIO_METHOD *tls_bio_method_create(void);

#endif /* SECURITY_INTERNAL_H */
