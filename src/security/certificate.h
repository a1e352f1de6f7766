/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates private keys and certificates, for `pyralog cluster init`. Keys use the curve P-256.
 * Everything is passed as PEM text. The functions are thread-safe.
 */
#pragma once

#include "base/err.h"
#include "base/strbuf.h"

struct certificate_request {
    const char *subject; /* The common name, of at most 64 bytes. */
    const char *key;     /* The subject's private key. */
    int days;            /* How long the certificate is valid. */

    /* For a node. If these are NULL, the result is the self-signed certificate of a CA. */
    const char *names; /* Subject alternative names, such as "DNS:a.example,IP:127.0.0.1". */
    const char *ca_cert;
    const char *ca_key;
};

/** Append a new private key to @pem. */
enum pyr_err certificate_create_key(struct strbuf *pem, struct pyr_error *reterr);

/** Return whether the certificate @pem expires within @days. */
bool certificate_expires_within(const char *pem, int days);

/** Append the certificate for @request to @pem. PYR_ERR_INVALID: a key or the CA is unusable. */
enum pyr_err certificate_issue(const struct certificate_request *request,
                               struct strbuf *pem,
                               struct pyr_error *reterr);
