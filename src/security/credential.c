/* SPDX-License-Identifier: Apache-2.0 */
#include "security/credential.h"

#include <errno.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <sys/stat.h>

#include "security/internal.h"

enum { SALT_BYTES = 32, SECRET_RANDOM_BYTES = 24 };

static const EVP_MD *hash_of(enum credential_type type)
{
    return type == CREDENTIAL_SHA_512 ? EVP_sha512() : EVP_sha256();
}

size_t credential_key_bytes(enum credential_type type)
{
    return (size_t)EVP_MD_get_size(hash_of(type));
}

bool credential_hash(enum credential_type type, struct bytes data, uint8_t *ret_hash)
{
    return EVP_Digest(data.data, data.count, ret_hash, nullptr, hash_of(type), nullptr) == 1;
}

static bool hmac_with(enum credential_type type,
                      struct bytes key,
                      struct bytes data,
                      uint8_t *ret_hash)
{
    return HMAC(hash_of(type), key.data, (int)key.count, data.data, data.count, ret_hash,
                nullptr) != nullptr;
}

bool credential_hmac(enum credential_type type,
                     const uint8_t *key,
                     struct bytes data,
                     uint8_t *ret_hash)
{
    return hmac_with(type, (struct bytes){key, credential_key_bytes(type)}, data, ret_hash);
}

static bool set_keys(struct credential *credential, struct bytes salted, uint8_t *ret_client_key)
{
    enum credential_type type = credential->type;
    return hmac_with(type, salted, bytes_of_text("Client Key"), ret_client_key) &&
           credential_hash(type, (struct bytes){ret_client_key, credential_key_bytes(type)},
                           credential->stored_key) &&
           hmac_with(type, salted, bytes_of_text("Server Key"), credential->server_key);
}

bool credential_set_keys(struct credential *credential, struct bytes salted_password)
{
    uint8_t client_key[WIRE_HASH_BYTES_MAX];
    bool is_set = salted_password.count > 0 && salted_password.count <= WIRE_HASH_BYTES_MAX &&
                  set_keys(credential, salted_password, client_key);
    secret_erase(client_key, sizeof client_key);
    return is_set;
}

bool credential_derive(struct credential *credential,
                       struct bytes password,
                       uint8_t *ret_client_key)
{
    uint8_t salted[WIRE_HASH_BYTES_MAX];
    size_t key_bytes = credential_key_bytes(credential->type);
    bool is_derived =
        PKCS5_PBKDF2_HMAC((const char *)password.data, (int)password.count, credential->salt,
                          (int)credential->salt_bytes, (int)credential->iterations,
                          hash_of(credential->type), (int)key_bytes, salted) == 1 &&
        set_keys(credential, (struct bytes){salted, key_bytes}, ret_client_key);
    secret_erase(salted, sizeof salted);
    return is_derived;
}

/* Like credential_derive, for callers that do not need the client's key. */
static bool derive(struct credential *credential, struct bytes password)
{
    uint8_t client_key[WIRE_HASH_BYTES_MAX];
    bool is_derived = credential_derive(credential, password, client_key);
    secret_erase(client_key, sizeof client_key);
    return is_derived;
}

bool credential_from_password(enum credential_type type,
                              struct bytes password,
                              struct credential *ret_credential)
{
    *ret_credential = (struct credential){.type = type,
                                          .iterations = CREDENTIAL_ITERATIONS,
                                          .salt_bytes = SALT_BYTES};
    return RAND_bytes(ret_credential->salt, SALT_BYTES) == 1 && derive(ret_credential, password);
}

bool credential_has_password(const struct credential *credential, struct bytes password)
{
    struct credential given = *credential;
    return derive(&given, password) && CRYPTO_memcmp(given.stored_key, credential->stored_key,
                                                     credential_key_bytes(credential->type)) == 0;
}

bool credential_fingerprint(const struct credential *credential,
                            struct bytes password,
                            uint8_t ret_hash[WIRE_HASH_BYTES_MAX])
{
    uint8_t key[WIRE_HASH_BYTES_MAX];
    return credential_hmac(credential->type, credential->stored_key,
                           (struct bytes){credential->salt, credential->salt_bytes}, key) &&
           credential_hmac(credential->type, key, password, ret_hash);
}

struct credential credential_for_unknown(enum credential_type type,
                                         uint64_t seed,
                                         struct bytes user)
{
    /* No input is known whose hash is the stored key, which is all zeros. */
    struct credential credential = {.type = type,
                                    .iterations = CREDENTIAL_ITERATIONS,
                                    .salt_bytes = SALT_BYTES};
    uint8_t key[WIRE_HASH_BYTES_MAX] = {0};
    memcpy(key, &seed, sizeof seed);
    (void)credential_hmac(type, key, user, credential.salt);
    return credential;
}

bool credential_from_token(struct bytes token, struct credential *ret_credential)
{
    *ret_credential = (struct credential){.type = CREDENTIAL_TOKEN};
    return credential_hash(CREDENTIAL_TOKEN, token, ret_credential->stored_key);
}

bool credential_from_entry(const struct wire_access *entry, struct credential *ret_credential)
{
    struct credential credential = {.type = (enum credential_type)entry->type};
    size_t key_bytes = credential_key_bytes(credential.type);
    if (entry->stored_key.count != key_bytes) {
        return false;
    }
    memcpy(credential.stored_key, entry->stored_key.data, key_bytes);
    if (credential.type != CREDENTIAL_TOKEN) {
        if (entry->server_key.count != key_bytes || entry->salt.count == 0 ||
            entry->salt.count > sizeof credential.salt ||
            entry->number < CREDENTIAL_ITERATIONS_MIN ||
            entry->number > CREDENTIAL_ITERATIONS_MAX) {
            return false;
        }
        credential.iterations = (uint32_t)entry->number;
        credential.salt_bytes = entry->salt.count;
        memcpy(credential.salt, entry->salt.data, entry->salt.count);
        memcpy(credential.server_key, entry->server_key.data, key_bytes);
    }
    *ret_credential = credential;
    return true;
}

struct wire_access credential_entry(const struct credential *credential, struct bytes user)
{
    size_t key_bytes = credential_key_bytes(credential->type);
    return (struct wire_access){
        .kind = ACCESS_CREDENTIAL,
        .user = user,
        .type = (uint8_t)credential->type,
        .number = credential->iterations,
        .salt = {credential->salt, credential->salt_bytes},
        .stored_key = {credential->stored_key, key_bytes},
        .server_key = {credential->server_key,
                       credential->type == CREDENTIAL_TOKEN ? 0 : key_bytes}};
}

/* -- Secrets -- */

bool secret_generate(const char *prefix, struct strbuf *text)
{
    uint8_t random[SECRET_RANDOM_BYTES] = {0};
    bool is_random = RAND_bytes(random, sizeof random) == 1;
    strbuf_put(text, prefix);
    for (size_t index = 0; index < sizeof random; index++) {
        strbuf_format(text, "%02x", random[index]);
    }
    secret_erase(random, sizeof random);
    return is_random && !text->is_truncated;
}

/* As in PostgreSQL, the group may read a file that root owns. */
FILE *secret_open(const char *path, const char *what, struct pyr_error *reterr)
{
    struct stat status;
    FILE *file = fopen(path, "re");
    if (!file || fstat(fileno(file), &status) != 0) {
        err_fill(reterr, PYR_ERR_INVALID, "cannot read the %s '%s': %s", what, path,
                 strerror(errno));
    } else if (S_ISREG(status.st_mode) &&
               (status.st_mode & (status.st_uid == 0 ? 0037U : 0077U)) != 0) {
        err_fill(reterr, PYR_ERR_INVALID,
                 "other users have access to the %s '%s' (mode %04o); run chmod 600", what, path,
                 status.st_mode & 07777U);
    } else {
        return file;
    }
    if (file) {
        (void)fclose(file);
    }
    return nullptr;
}

enum pyr_err secret_read_file(const char *path,
                              char ret_secret[SECRET_BYTES_MAX],
                              struct pyr_error *reterr)
{
    FILE *file = secret_open(path, "secret file", reterr);
    if (!file) {
        return PYR_ERR_INVALID;
    }
    (void)setvbuf(file, nullptr, _IONBF, 0); /* Leave no copy in a buffer. */
    size_t count = fread(ret_secret, 1, SECRET_BYTES_MAX, file);
    bool is_whole = count < SECRET_BYTES_MAX;
    (void)fclose(file);
    while (count > 0 && (ret_secret[count - 1] == '\n' || ret_secret[count - 1] == '\r')) {
        count--;
    }
    ret_secret[is_whole ? count : 0] = '\0';
    if (count > 0 && strcspn(ret_secret, "\n") == count) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "the secret file '%s' must hold one line of 1 to %d bytes", path,
                   SECRET_BYTES_MAX - 2);
}

void secret_erase(void *secret, size_t bytes)
{
    OPENSSL_cleanse(secret, bytes);
}
