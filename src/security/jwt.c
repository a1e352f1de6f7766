/* SPDX-License-Identifier: Apache-2.0 */
#include "security/jwt.h"

#include <cjose/cjose.h>
#include <cjson/cJSON.h>
#include <ctype.h>
#include <openssl/err.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/time_units.h"

/* The issuer's clock may be ahead by SKEW_MS. Expiry has no such tolerance. */
enum { KEYS_MAX = 64, RSA_BITS_MIN = 2048, SKEW_MS = 60000 };

#define MALFORMED "the token is not a signed JWT of at most 16 KiB"

struct key {
    cjose_jwk_t *jwk;
    const char *id;
    const char *algorithm; /* Empty if the issuer allows any. */
    size_t bits;
    bool is_rsa;
};

struct jwt_keys {
    cJSON *document; /* Holds the strings of the keys. */
    size_t count;
    struct key keys[KEYS_MAX];
};

static const struct algorithm {
    const char *name;
    size_t curve_bits; /* 0 for RSA. */
} algorithms[] = {{"RS256", 0}, {"RS384", 0},   {"RS512", 0},   {"PS256", 0},  {"PS384", 0},
                  {"PS512", 0}, {"ES256", 256}, {"ES384", 384}, {"ES512", 521}};

/* Return the string @name of @object, or "" if it has none. */
static const char *text_of(const cJSON *object, const char *name)
{
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(object, name));
    return text ? text : "";
}

/* -- Keys -- */

/* Return whether the number @name of the key @item is safe to decode. cjose aborts if the padding
 * of base64 follows the first digit of a group. */
static bool has_number(const cJSON *item, const char *name)
{
    size_t digits = strcspn(text_of(item, name), "=");
    return digits > 0 && digits % 4 != 1;
}

/* Give cjose only the fields of a public key, because it decodes those of a private key too. */
static cjose_jwk_t *import_key(const cJSON *item)
{
    static const char *const names[] = {"kty", "n", "e", "crv", "x", "y"};
    cJSON *copy = cJSON_CreateObject();

    for (size_t index = 0; index < COUNT_OF(names); index++) {
        (void)cJSON_AddStringToObject(copy, names[index], text_of(item, names[index]));
    }
    char *text = cJSON_PrintUnformatted(copy);
    cjose_jwk_t *jwk = text ? cjose_jwk_import(text, strlen(text), NULL) : NULL;
    cJSON_free(text);
    cJSON_Delete(copy);
    return jwk;
}

static void add_key(struct jwt_keys *keys, const cJSON *item)
{
    struct key key = {.id = text_of(item, "kid"),
                      .algorithm = text_of(item, "alg"),
                      .is_rsa = strcmp(text_of(item, "kty"), "RSA") == 0};
    bool is_complete = key.is_rsa ? has_number(item, "n") && has_number(item, "e")
                                  : strcmp(text_of(item, "kty"), "EC") == 0 &&
                                        has_number(item, "x") && has_number(item, "y");

    key.jwk = is_complete && strcmp(text_of(item, "use"), "enc") != 0 ? import_key(item) : NULL;
    if (!key.jwk) {
        return;
    }
    key.bits = cjose_jwk_get_keysize(key.jwk, NULL);
    if (key.is_rsa && key.bits < RSA_BITS_MIN) {
        (void)cjose_jwk_release(key.jwk);
    } else {
        keys->keys[keys->count++] = key;
    }
}

enum pyr_err jwt_keys_parse(struct bytes text, struct jwt_keys **ret_keys, struct pyr_error *reterr)
{
    struct jwt_keys *keys = OPENSSL_zalloc(sizeof *keys);
    if (!keys) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the issuer's keys");
    }
    keys->document = cJSON_ParseWithLength((const char *)text.data, text.count);
    const cJSON *list = cJSON_GetObjectItemCaseSensitive(keys->document, "keys");
    for (const cJSON *item = list ? list->child : NULL; item && keys->count < KEYS_MAX;
         item = item->next) {
        add_key(keys, item);
    }
    if (keys->count == 0) {
        jwt_keys_free(keys);
        return err_set(
            reterr, PYR_ERR_INVALID,
            "expected a JSON Web Key Set with an ECDSA key, or an RSA key of at least %d bits",
            RSA_BITS_MIN);
    }
    *ret_keys = keys;
    return PYR_OK;
}

size_t jwt_keys_count(const struct jwt_keys *keys)
{
    return keys ? keys->count : 0;
}

void jwt_keys_free(struct jwt_keys *keys)
{
    for (size_t index = 0; index < jwt_keys_count(keys); index++) {
        (void)cjose_jwk_release(keys->keys[index].jwk);
    }
    cJSON_Delete(keys ? keys->document : NULL);
    OPENSSL_free(keys);
}

/* A token needs no key @id if the issuer has only one key. */
static const struct key *find_key(const struct jwt_keys *keys,
                                  const char *id,
                                  const struct algorithm *algorithm)
{
    for (size_t index = 0; index < jwt_keys_count(keys); index++) {
        const struct key *key = &keys->keys[index];
        if ((id ? strcmp(id, key->id) == 0 : keys->count == 1) &&
            algorithm->curve_bits == (key->is_rsa ? 0 : key->bits) &&
            (!key->algorithm[0] || strcmp(key->algorithm, algorithm->name) == 0)) {
            return key;
        }
    }
    return NULL;
}

/* -- Tokens -- */

/* Return the size of the signature of @token, or 0 unless it has three parts in base64url. */
static size_t signature_bytes_of(struct bytes token)
{
    size_t dots = 0;
    size_t digits = 0;
    for (size_t at = 0; at < token.count; at++) {
        uint8_t byte = token.data[at];
        if (byte == '.' ? digits == 0
                        : byte > 'z' || (!isalnum(byte) && byte != '-' && byte != '_')) {
            return 0;
        }
        dots += byte == '.';
        digits = byte == '.' ? 0 : digits + 1;
    }
    return dots == 2 && token.count <= JWT_BYTES_MAX ? digits * 3 / 4 : 0;
}

static const struct algorithm *algorithm_of(cjose_header_t *header)
{
    const char *name = cjose_header_get(header, "alg", NULL);
    for (size_t index = 0; name && index < COUNT_OF(algorithms); index++) {
        if (strcmp(name, algorithms[index].name) == 0) {
            return &algorithms[index];
        }
    }
    return NULL;
}

/* Return the claims of @jws, or NULL. cJSON would cut a string short at a NUL. */
static cJSON *parse_claims(const cjose_jws_t *jws)
{
    uint8_t *text = NULL;
    size_t bytes = 0;
    bool is_valid = cjose_jws_get_plaintext(jws, &text, &bytes, NULL) && !memchr(text, 0, bytes) &&
                    !memmem(text, bytes, "\\u0000", strlen("\\u0000"));
    return is_valid ? cJSON_ParseWithLength((const char *)text, bytes) : NULL;
}

static bool has_audience(const cJSON *claims, const char *audience)
{
    const cJSON *list = cJSON_GetObjectItemCaseSensitive(claims, "aud");
    for (const cJSON *item = cJSON_IsArray(list) ? list->child : NULL; item; item = item->next) {
        if (cJSON_IsString(item) && strcmp(item->valuestring, audience) == 0) {
            return true;
        }
    }
    return strcmp(text_of(claims, "aud"), audience) == 0;
}

static struct jwt_verdict check_claims(const cJSON *claims,
                                       const struct jwt_rules *rules,
                                       double now_ms)
{
    const cJSON *start = cJSON_GetObjectItemCaseSensitive(claims, "nbf");
    const cJSON *end = cJSON_GetObjectItemCaseSensitive(claims, "exp");
    double left_ms = cJSON_IsNumber(end) ? end->valuedouble * MS_PER_S - now_ms : 0;
    size_t user_bytes = strlen(text_of(claims, rules->user_claim));
    struct jwt_verdict verdict = {0};

    if (strcmp(text_of(claims, "iss"), rules->issuer) != 0) {
        verdict.problem = "the token's issuer (iss) differs from auth.oauth.issuer";
    } else if (!has_audience(claims, rules->audience)) {
        verdict.problem = "the token's audience (aud) does not include auth.oauth.audience";
    } else if (left_ms < 1) {
        verdict.problem = "the token has expired, or has no expiration time (exp)";
    } else if (start &&
               (!cJSON_IsNumber(start) || start->valuedouble * MS_PER_S > now_ms + SKEW_MS)) {
        verdict.problem = "the token is not valid yet (nbf); check the clocks";
    } else if (user_bytes == 0 || user_bytes >= JWT_USER_BYTES) {
        verdict.problem = "the token has no user name of 1 to 255 bytes in auth.oauth.user_claim";
    } else {
        verdict.lifetime_ms = left_ms < INT32_MAX ? (uint32_t)left_ms : INT32_MAX;
    }
    return verdict;
}

static void check_signature(const struct jwt_keys *keys,
                            cjose_jws_t *jws,
                            size_t signature_bytes,
                            struct jwt_verdict *verdict)
{
    cjose_header_t *header = cjose_jws_get_protected(jws);
    const struct algorithm *algorithm = algorithm_of(header);
    const struct key *key =
        algorithm ? find_key(keys, cjose_header_get(header, "kid", NULL), algorithm) : NULL;
    char *extensions = cjose_header_get_raw(header, "crit", NULL);

    if (!algorithm || extensions) {
        verdict->problem =
            "the token must be signed with RSA or ECDSA, and have no critical extensions";
    } else if (!key) {
        verdict->problem = "the issuer has no key with the token's key id and algorithm";
        verdict->lacks_key = true;
    } else if (signature_bytes != (key->bits + 7) / 8 * (key->is_rsa ? 1 : 2) ||
               !cjose_jws_verify(jws, key->jwk, NULL)) {
        /* The size comes first, because not every version of cjose checks it. */
        verdict->problem = "the token's signature is wrong";
    }
    cjose_get_dealloc()(extensions);
}

struct jwt_verdict jwt_verify(const struct jwt_keys *keys,
                              const struct jwt_rules *rules,
                              struct bytes token,
                              int64_t now_ms,
                              char *ret_user)
{
    size_t signature_bytes = signature_bytes_of(token);
    cjose_jws_t *jws =
        signature_bytes > 0 ? cjose_jws_import((const char *)token.data, token.count, NULL) : NULL;
    cJSON *claims = jws ? parse_claims(jws) : NULL;
    struct jwt_verdict verdict = {.problem = MALFORMED};

    /* The claims come first, so that another issuer's token does not look like a new key. */
    if (claims) {
        verdict = check_claims(claims, rules, (double)now_ms);
    }
    if (!verdict.problem) {
        check_signature(keys, jws, signature_bytes, &verdict);
    }
    if (!verdict.problem) {
        (void)snprintf(ret_user, JWT_USER_BYTES, "%s", text_of(claims, rules->user_claim));
    }
    cJSON_Delete(claims);
    cjose_jws_release(jws);
    ERR_clear_error(); /* This thread also runs TLS handshakes. */
    return verdict;
}
