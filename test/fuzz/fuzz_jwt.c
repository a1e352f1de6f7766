/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parser of JSON Web Key Sets and the verification of tokens.
 *
 * The first line of the input is a key set; an empty line selects the target's own key. If one line
 * follows, it is a token. If more follow, they are a header and claims, which the target signs.
 */
#include <cjson/cJSON.h>
#include <openssl/bn.h>
#include <openssl/evp.h>
#include <openssl/sha.h>

#include "base/assert.h"
#include "base/strbuf.h"
#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"
#include "security/jwt.h"

#define NOW_MS INT64_C(1700000000000)

/* The private key is 1, so the public key is the generator of the curve P-256. */
#define OWN_KEYS                                                    \
    "{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"kid\":\"own\"," \
    "\"x\":\"axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY\","        \
    "\"y\":\"T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU\"}]}"
#define GENERATOR_X "6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296"
#define CURVE_ORDER "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551"

enum { SCALAR_BYTES = 32 };

static const struct jwt_rules rules = {"https://issuer", "pyralog", "sub"};

static void put_base64url(struct strbuf *text, struct bytes data)
{
    for (size_t at = 0; at < data.count; at += 3) {
        char group[5];
        (void)EVP_EncodeBlock((uint8_t *)group, data.data + at, (int)MIN(data.count - at, 3));
        for (char *digit = group; *digit; digit++) {
            *digit = (char)(*digit == '+' ? '-' : *digit == '/' ? '_' : *digit);
        }
        strbuf_put_bytes(text, (struct bytes){(const uint8_t *)group, strcspn(group, "=")});
    }
}

/* Append the ES256 signature of @token to it. OpenSSL would choose a random nonce. With the nonce 1
 * and the private key 1, r is the generator's x, and s is the hash plus r. */
static void put_signature(struct strbuf *token)
{
    uint8_t signature[2 * SCALAR_BYTES];
    BIGNUM *r = nullptr;
    BIGNUM *order = nullptr;
    BIGNUM *s = BN_bin2bn(SHA256((const uint8_t *)token->data, token->count, signature),
                          SCALAR_BYTES, nullptr);
    bool is_signed = s && BN_hex2bn(&r, GENERATOR_X) && BN_hex2bn(&order, CURVE_ORDER) &&
                     BN_mod_add_quick(s, s, r, order) &&
                     BN_bn2binpad(r, signature, SCALAR_BYTES) > 0 &&
                     BN_bn2binpad(s, signature + SCALAR_BYTES, SCALAR_BYTES) > 0;
    ASSERT(is_signed);
    BN_free(r);
    BN_free(s);
    BN_free(order);
    strbuf_put(token, ".");
    put_base64url(token, (struct bytes){signature, sizeof signature});
}

static bool is_accepted(const struct jwt_keys *keys, struct bytes token, char *ret_user)
{
    const struct jwt_verdict verdict = jwt_verify(keys, &rules, token, NOW_MS, ret_user);
    if (verdict.problem) {
        ASSERT(verdict.problem[0] != '\0' && ret_user[0] == '\0');
        return false;
    }
    ASSERT(!verdict.lacks_key && ret_user[0] != '\0');
    ASSERT(verdict.lifetime_ms >= 1 && verdict.lifetime_ms <= INT32_MAX);
    return true;
}

static void check_accepted_claims(struct bytes text, const char *user)
{
    cJSON *claims = cJSON_ParseWithLength((const char *)text.data, text.count);
    const char *issuer = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(claims, "iss"));
    const char *subject = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(claims, "sub"));

    ASSERT(issuer && strcmp(issuer, rules.issuer) == 0);
    ASSERT(subject && strcmp(subject, user) == 0);
    ASSERT(cJSON_GetObjectItemCaseSensitive(claims, "aud"));
    ASSERT(cJSON_GetNumberValue(cJSON_GetObjectItemCaseSensitive(claims, "exp")) * 1000 >
           (double)NOW_MS);
    cJSON_Delete(claims);
}

static void try_signed(const struct jwt_keys *keys, struct bytes header, struct bytes claims)
{
    static char buffer[2 * JWT_BYTES_MAX];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    char user[JWT_USER_BYTES] = "";

    put_base64url(&text, header);
    strbuf_put(&text, ".");
    put_base64url(&text, claims);
    put_signature(&text);
    const struct bytes token = {(const uint8_t *)buffer, text.count};
    if (is_accepted(keys, token, user)) {
        check_accepted_claims(claims, user);
        char *digit = &buffer[text.count - 2]; /* Some bits of the last digit are padding. */
        *digit = *digit == 'A' ? 'B' : 'A';
        user[0] = '\0';
        ASSERT(!is_accepted(keys, token, user));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct bytes rest = {data, count};
    const struct bytes key_set = fuzz_take_until(&rest, '\n');
    const struct bytes second = fuzz_take_until(&rest, '\n');
    struct jwt_keys *keys = nullptr;
    struct pyr_error error = {.code = PYR_OK};

    enum pyr_err err =
        jwt_keys_parse(key_set.count > 0 ? key_set : bytes_of_text(OWN_KEYS), &keys, &error);
    fuzz_check_error(err, &error);
    ASSERT((err == PYR_OK) == (jwt_keys_count(keys) > 0));
    if (rest.count > 0) {
        try_signed(keys, second, rest);
    } else if (is_accepted(keys, second, (char[JWT_USER_BYTES]){""})) {
        ASSERT(key_set.count > 0); /* No seed has a token of the target's own key. */
    }
    jwt_keys_free(keys);
    return 0;
}
