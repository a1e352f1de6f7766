/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Credentials: what a node stores to verify a password or a token, without being able to recover
 * it. A password is stored as in SCRAM (RFC 5802), and a token, which is random, as its SHA-256.
 *
 * Functions that return bool return false if OpenSSL fails. Those that take a password spend a few
 * milliseconds on hashing it. All are thread-safe.
 */
#pragma once

#include "security/access.h"

enum {
    CREDENTIAL_ITERATIONS_MIN = 4096, /* The range is Kafka's. */
    CREDENTIAL_ITERATIONS_MAX = 16384,
    CREDENTIAL_ITERATIONS = 8192,
    SECRET_BYTES_MAX = 512, /* The size of a buffer for a password or a token, with its NUL. */
};

struct credential {
    enum credential_type type;
    uint32_t iterations;
    size_t salt_bytes;
    uint8_t salt[WIRE_HASH_BYTES_MAX];
    uint8_t stored_key[WIRE_HASH_BYTES_MAX];
    uint8_t server_key[WIRE_HASH_BYTES_MAX];
};

/** Create the SCRAM credential of @type for @password, with a random salt. */
[[nodiscard]] bool credential_from_password(enum credential_type type,
                                            struct bytes password,
                                            struct credential *ret_credential);

/** Compute the keys of @credential, whose type is set, from SCRAM's @salted_password. */
[[nodiscard]] bool credential_set_keys(struct credential *credential, struct bytes salted_password);

/** Return whether @password is that of the SCRAM @credential. */
bool credential_has_password(const struct credential *credential, struct bytes password);

/** Compute a fast hash of @credential and @password, under which the result of
 * credential_has_password can be cached. It must stay in memory, because it is easier to crack. */
[[nodiscard]] bool credential_fingerprint(const struct credential *credential,
                                          struct bytes password,
                                          uint8_t ret_hash[WIRE_HASH_BYTES_MAX]);

/** Create a credential of @type that no password matches. It stands in for the unknown @user, so
 * that a login does not reveal which users exist. The same @seed and @user give the same salt. */
struct credential credential_for_unknown(enum credential_type type,
                                         uint64_t seed,
                                         struct bytes user);

/** Compute the credential of @token. */
[[nodiscard]] bool credential_from_token(struct bytes token, struct credential *ret_credential);

/** Copy the credential in the untrusted @entry. Return false if it is malformed. */
[[nodiscard]] bool credential_from_entry(const struct wire_access *entry,
                                         struct credential *ret_credential);

/** Return the access entry of @user for @credential. It points into both. */
struct wire_access credential_entry(const struct credential *credential, struct bytes user);

/** Compute the hash of @data that @type uses. */
bool credential_hash(enum credential_type type, struct bytes data, uint8_t *ret_hash);

/** Append @prefix and 24 random bytes in hexadecimal to @text: a new token, password or nonce. */
[[nodiscard]] bool secret_generate(const char *prefix, struct strbuf *text);

/** Read the password or token in the file at @path, without its final line break. PYR_ERR_INVALID:
 * the file is missing, empty or too long, or other users can read it. */
enum pyr_err secret_read_file(const char *path,
                              char ret_secret[SECRET_BYTES_MAX],
                              struct pyr_error *reterr);

/** Overwrite the @bytes at @secret, in a way that the compiler cannot optimize away. */
void secret_erase(void *secret, size_t bytes);
