/* SPDX-License-Identifier: Apache-2.0 */
#include "security/jwt.h"

#include <cjson/cJSON.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/rsa.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/time_units.h"

/* The issuer's clock may be ahead by SKEW_MS. Expiry has no such tolerance. */
enum {
    KEYS_MAX = 64,
    RSA_BITS_MIN = 2048,
    RSA_BITS_MAX = 16384,
    CURVE_BYTES_MAX = 66,
};

/* How far the clock of the issuer may be from that of the node. */
static constexpr int32_t SKEW_MS = 60000;

#define MALFORMED "the token is not a signed JWT of at most 16 KiB"

struct key {
    EVP_PKEY *public_key;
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
    const char *digest;
    size_t curve_bits; /* 0 for RSA. */
    bool has_pss_padding;
} algorithms[] = {
    {"RS256", "SHA256", 0, false},   {"RS384", "SHA384", 0, false},
    {"RS512", "SHA512", 0, false},   {"PS256", "SHA256", 0, true},
    {"PS384", "SHA384", 0, true},    {"PS512", "SHA512", 0, true},
    {"ES256", "SHA256", 256, false}, {"ES384", "SHA384", 384, false},
    {"ES512", "SHA512", 521, false},
};

/* Return the string @name of @object, or "" if it has none. */
static const char *text_of(const cJSON *object, const char *name)
{
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(object, name));
    return text ? text : "";
}

/* Decode @text, which is base64url without padding, into @out. Return the size of the result, or 0
 * if @text is invalid or too long. */
static size_t decode_base64url(struct bytes text, struct bytes_mut out)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

    enum { DIGIT_BITS = 6 };

    uint32_t bits = 0;
    size_t count = 0;

    if (text.count % 4 == 1 || text.count * DIGIT_BITS / 8 > out.count) {
        return 0;
    }
    for (size_t at = 0, bit_count = 0; at < text.count; at++) {
        const char *digit = memchr(digits, text.data[at], sizeof digits - 1);
        if (!digit) {
            return 0;
        }
        bits = bits << DIGIT_BITS | (uint32_t)(digit - digits);
        bit_count += DIGIT_BITS;
        if (bit_count >= 8) {
            bit_count -= 8;
            out.data[count++] = (uint8_t)(bits >> bit_count);
        }
    }
    return count;
}

/* -- Keys -- */

/* Decode the big integer in field @name of the JWK @item, or return NULL. '=' may pad it. */
static BIGNUM *number_of(const cJSON *item, const char *name)
{
    uint8_t data[(RSA_BITS_MAX / 8) + 1];
    const char *text = text_of(item, name);
    size_t bytes = decode_base64url((struct bytes){(const uint8_t *)text, strcspn(text, "=")},
                                    (struct bytes_mut){data, sizeof data});

    return bytes > 0 ? BN_bin2bn(data, (int)bytes, nullptr) : nullptr;
}

/* Return the public key of @type that has the parameters in @builder, or NULL. */
static EVP_PKEY *create_key(const char *type, OSSL_PARAM_BLD *builder)
{
    OSSL_PARAM *parameters = OSSL_PARAM_BLD_to_param(builder);
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_name(nullptr, type, nullptr);
    EVP_PKEY *key = nullptr;

    if (parameters && context && EVP_PKEY_fromdata_init(context) == 1) {
        (void)EVP_PKEY_fromdata(context, &key, EVP_PKEY_PUBLIC_KEY, parameters);
    }
    EVP_PKEY_CTX_free(context);
    OSSL_PARAM_free(parameters);
    return key;
}

static EVP_PKEY *import_rsa_key(const cJSON *item, OSSL_PARAM_BLD *builder)
{
    BIGNUM *modulus = number_of(item, "n");
    BIGNUM *exponent = number_of(item, "e");
    bool is_valid = modulus && exponent && BN_num_bits(modulus) >= RSA_BITS_MIN &&
                    OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_N, modulus) &&
                    OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_E, exponent);
    EVP_PKEY *key = is_valid ? create_key("RSA", builder) : nullptr;

    BN_free(modulus);
    BN_free(exponent);
    return key;
}

/* OpenSSL refuses a point that is not on the curve. */
static EVP_PKEY *import_ec_key(const cJSON *item, OSSL_PARAM_BLD *builder)
{
    const char *curve = text_of(item, "crv");
    int bytes = strcmp(curve, "P-256") == 0   ? 32
                : strcmp(curve, "P-384") == 0 ? 48
                : strcmp(curve, "P-521") == 0 ? CURVE_BYTES_MAX
                                              : 0;
    uint8_t point[1 + (2 * CURVE_BYTES_MAX)] = {POINT_CONVERSION_UNCOMPRESSED};
    BIGNUM *x = number_of(item, "x");
    BIGNUM *y = number_of(item, "y");
    bool is_valid =
        x && y && BN_bn2binpad(x, point + 1, bytes) > 0 &&
        BN_bn2binpad(y, point + 1 + bytes, bytes) > 0 &&
        OSSL_PARAM_BLD_push_utf8_string(builder, OSSL_PKEY_PARAM_GROUP_NAME, curve, 0) &&
        OSSL_PARAM_BLD_push_octet_string(builder, OSSL_PKEY_PARAM_PUB_KEY, point,
                                         1 + (2 * (size_t)bytes));

    BN_free(x);
    BN_free(y);
    return is_valid ? create_key("EC", builder) : nullptr;
}

static void add_key(struct jwt_keys *keys, const cJSON *item)
{
    struct key key = {.id = text_of(item, "kid"),
                      .algorithm = text_of(item, "alg"),
                      .is_rsa = strcmp(text_of(item, "kty"), "RSA") == 0};
    bool is_usable = (key.is_rsa || strcmp(text_of(item, "kty"), "EC") == 0) &&
                     strcmp(text_of(item, "use"), "enc") != 0;
    OSSL_PARAM_BLD *builder = is_usable ? OSSL_PARAM_BLD_new() : nullptr;

    if (builder) {
        key.public_key = key.is_rsa ? import_rsa_key(item, builder) : import_ec_key(item, builder);
    }
    if (key.public_key) {
        key.bits = (size_t)EVP_PKEY_get_bits(key.public_key);
        keys->keys[keys->count++] = key;
    }
    OSSL_PARAM_BLD_free(builder);
    ERR_clear_error();
}

enum pyr_err jwt_keys_parse(struct bytes text, struct jwt_keys **ret_keys, struct pyr_error *reterr)
{
    struct jwt_keys *keys = OPENSSL_zalloc(sizeof *keys);
    if (!keys) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the issuer's keys");
    }
    keys->document = cJSON_ParseWithLength((const char *)text.data, text.count);
    const cJSON *list = cJSON_GetObjectItemCaseSensitive(keys->document, "keys");
    for (const cJSON *item = list ? list->child : nullptr; item && keys->count < KEYS_MAX;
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
        EVP_PKEY_free(keys->keys[index].public_key);
    }
    cJSON_Delete(keys ? keys->document : nullptr);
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
    return nullptr;
}

/* -- Tokens -- */

/* A token whose parts have been decoded, but not checked. */
struct token {
    struct bytes signed_text; /* The encoded header and claims. */
    cJSON *header;
    cJSON *claims;
    uint8_t signature[RSA_BITS_MAX / 8];
    size_t signature_bytes;
};

/* Return the JSON that @part encodes, or NULL. cJSON would cut a string short at a NUL. */
static cJSON *parse_part(struct bytes part)
{
    uint8_t *text = OPENSSL_malloc(part.count);
    size_t bytes = text ? decode_base64url(part, (struct bytes_mut){text, part.count}) : 0;
    bool is_valid =
        bytes > 0 && !memchr(text, 0, bytes) && !memmem(text, bytes, "\\u0000", strlen("\\u0000"));
    cJSON *json = is_valid ? cJSON_ParseWithLength((const char *)text, bytes) : nullptr;

    OPENSSL_free(text);
    return json;
}

/* Decode the three parts of @text into the zeroed @token. Return false if they are malformed. */
static bool parse_token(struct bytes text, struct token *token)
{
    const uint8_t *first = text.count > 0 ? memchr(text.data, '.', text.count) : nullptr;
    const uint8_t *last = first ? memrchr(text.data, '.', text.count) : nullptr;

    if (first == last || text.count > JWT_BYTES_MAX) {
        return false;
    }
    token->signed_text = (struct bytes){text.data, (size_t)(last - text.data)};
    token->header = parse_part((struct bytes){text.data, (size_t)(first - text.data)});
    token->claims = parse_part((struct bytes){first + 1, (size_t)(last - first) - 1});
    token->signature_bytes =
        decode_base64url(bytes_after(text, token->signed_text.count + 1),
                         (struct bytes_mut){token->signature, sizeof token->signature});
    return cJSON_IsObject(token->header) && token->claims && token->signature_bytes > 0;
}

static const struct algorithm *algorithm_of(const cJSON *header)
{
    for (size_t index = 0; index < COUNT_OF(algorithms); index++) {
        if (strcmp(text_of(header, "alg"), algorithms[index].name) == 0) {
            return &algorithms[index];
        }
    }
    return nullptr;
}

static bool has_audience(const cJSON *claims, const char *audience)
{
    const cJSON *list = cJSON_GetObjectItemCaseSensitive(claims, "aud");
    for (const cJSON *item = cJSON_IsArray(list) ? list->child : nullptr; item; item = item->next) {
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

/* Convert the ECDSA signature of @token, which is two numbers of equal size, to the DER form that
 * OpenSSL expects. Return false if memory runs out. */
static bool convert_signature(struct token *token)
{
    int half = (int)(token->signature_bytes / 2);
    ECDSA_SIG *signature = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(token->signature, half, nullptr);
    BIGNUM *s = BN_bin2bn(token->signature + half, half, nullptr);
    uint8_t *out = token->signature;
    int bytes = 0;
    ASSERT(half <= CURVE_BYTES_MAX);

    if (signature && ECDSA_SIG_set0(signature, r, s)) {
        bytes = i2d_ECDSA_SIG(signature, &out);
    } else {
        BN_free(r);
        BN_free(s);
    }
    ECDSA_SIG_free(signature);
    token->signature_bytes = (size_t)MAX(bytes, 0);
    return bytes > 0;
}

static bool is_signed_by(struct token *token,
                         const struct key *key,
                         const struct algorithm *algorithm)
{
    if (token->signature_bytes != (key->bits + 7) / 8 * (key->is_rsa ? 1 : 2) ||
        (!key->is_rsa && !convert_signature(token))) {
        return false;
    }
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *options = nullptr;
    bool is_ready =
        context && EVP_DigestVerifyInit_ex(context, &options, algorithm->digest, nullptr, nullptr,
                                           key->public_key, nullptr) == 1;

    if (is_ready && algorithm->has_pss_padding) {
        is_ready = EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) == 1 &&
                   EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) == 1;
    }
    bool is_signed =
        is_ready && EVP_DigestVerify(context, token->signature, token->signature_bytes,
                                     token->signed_text.data, token->signed_text.count) == 1;
    EVP_MD_CTX_free(context);
    return is_signed;
}

static void check_signature(const struct jwt_keys *keys,
                            struct token *token,
                            struct jwt_verdict *verdict)
{
    const struct algorithm *algorithm = algorithm_of(token->header);
    const char *key_id =
        cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(token->header, "kid"));
    const struct key *key = algorithm ? find_key(keys, key_id, algorithm) : nullptr;

    if (!algorithm || cJSON_GetObjectItemCaseSensitive(token->header, "crit")) {
        verdict->problem =
            "the token must be signed with RSA or ECDSA, and have no critical extensions";
    } else if (!key) {
        verdict->problem = "the issuer has no key with the token's key id and algorithm";
        verdict->lacks_key = true;
    } else if (!is_signed_by(token, key, algorithm)) {
        verdict->problem = "the token's signature is wrong";
    }
}

struct jwt_verdict jwt_verify(const struct jwt_keys *keys,
                              const struct jwt_rules *rules,
                              struct bytes token,
                              int64_t now_ms,
                              char *ret_user)
{
    struct token parts = {0};
    struct jwt_verdict verdict = {.problem = MALFORMED};

    /* The claims come first, so that another issuer's token does not look like a new key. */
    if (parse_token(token, &parts)) {
        verdict = check_claims(parts.claims, rules, (double)now_ms);
    }
    if (!verdict.problem) {
        check_signature(keys, &parts, &verdict);
    }
    if (!verdict.problem) {
        (void)snprintf(ret_user, JWT_USER_BYTES, "%s", text_of(parts.claims, rules->user_claim));
    }
    cJSON_Delete(parts.header);
    cJSON_Delete(parts.claims);
    ERR_clear_error(); /* This thread also runs TLS handshakes. */
    return verdict;
}
