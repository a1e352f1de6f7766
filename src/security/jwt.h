/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verifies JSON Web Tokens (RFC 7519) against an issuer's public keys, with OpenSSL. It
 * is not part of libpyralog.
 *
 * Only RSA and ECDSA signatures are accepted. A token cannot supply a key or the location of one.
 *
 * Threads: one at a time for each set of keys.   Memory: the libraries' allocators.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

enum { JWT_BYTES_MAX = 16 << 10, JWT_USER_BYTES = 256 };

struct jwt_keys;

/* What a token must claim. */
struct jwt_rules {
    const char *issuer;
    const char *audience;
    const char *user_claim;
};

struct jwt_verdict {
    const char *problem;  /* A string literal, or NULL if the token is valid. */
    uint32_t lifetime_ms; /* For how long a valid token stays so: 1 to INT32_MAX. */
    bool lacks_key;       /* The token might be valid with newer keys. */
};

/** Parse the JSON Web Key Set @text, skipping the keys that cannot verify a token. The caller must
 * call jwt_keys_free. */
enum pyr_err jwt_keys_parse(struct bytes text,
                            struct jwt_keys **ret_keys,
                            struct pyr_error *reterr);

/** Return the number of @keys, which may be NULL. */
size_t jwt_keys_count(const struct jwt_keys *keys);

/** Free @keys (NULL does nothing). */
void jwt_keys_free(struct jwt_keys *keys);

/** Verify the untrusted @token at the wall-clock time @now_ms. @keys may be NULL. If the token is
 * valid, store its user in @ret_user, which has JWT_USER_BYTES. */
struct jwt_verdict jwt_verify(const struct jwt_keys *keys,
                              const struct jwt_rules *rules,
                              struct bytes token,
                              int64_t now_ms,
                              char *ret_user);
