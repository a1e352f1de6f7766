/* SPDX-License-Identifier: Apache-2.0 */
#include "security/sigv4.h"

#include <ctype.h>
#include <openssl/hmac.h>

enum { HASH_BYTES = 32, MD5_BYTES = 16, TEXT_BYTES = 512 };

static void put_hex(struct strbuf *text, const uint8_t *hash)
{
    for (size_t index = 0; index < HASH_BYTES; index++) {
        strbuf_format(text, "%02x", hash[index]);
    }
}

static bool hash_request(const struct sigv4_request *request, const char *names, uint8_t *ret_hash)
{
    const char *const lines[] = {request->method,  request->path, request->query,
                                 request->headers, names,         request->payload_hash};
    EVP_MD_CTX *digest = EVP_MD_CTX_new();
    bool is_ok = digest && EVP_DigestInit(digest, EVP_sha256());
    for (size_t index = 0; is_ok && index < COUNT_OF(lines); index++) {
        is_ok = (index == 0 || EVP_DigestUpdate(digest, "\n", 1)) &&
                EVP_DigestUpdate(digest, lines[index], strlen(lines[index]));
    }
    is_ok = is_ok && EVP_DigestFinal(digest, ret_hash, nullptr);
    EVP_MD_CTX_free(digest);
    return is_ok;
}

bool sigv4_sign(const struct sigv4_request *request, struct strbuf *text)
{
    char date[sizeof "20130524"];
    char key[sizeof "AWS4" + SIGV4_KEY_BYTES];
    uint8_t hash[HASH_BYTES] = {0};
    struct strbuf names = strbuf_of((char[TEXT_BYTES]){0}, TEXT_BYTES);
    struct strbuf message = strbuf_of((char[TEXT_BYTES]){0}, TEXT_BYTES);
    for (const char *line = request->headers; *line; line += strcspn(line, "\n") + 1) {
        strbuf_format(&names, "%s%.*s", names.count > 0 ? ";" : "", (int)strcspn(line, ":"), line);
    }
    bool is_ok = hash_request(request, names.data, hash);
    (void)snprintf(date, sizeof date, "%.8s", request->time);
    strbuf_format(&message, "AWS4-HMAC-SHA256\n%s\n%s/%s/s3/aws4_request\n", request->time, date,
                  request->region);
    put_hex(&message, hash);

    /* Each HMAC is the key of the next. The last one is the signature. */
    const char *const steps[] = {date, request->region, "s3", "aws4_request", message.data};
    (void)snprintf(key, sizeof key, "AWS4%s", request->secret);
    for (size_t index = 0; is_ok && index < COUNT_OF(steps); index++) {
        is_ok = HMAC(EVP_sha256(), key, index == 0 ? (int)strlen(key) : HASH_BYTES,
                     (const uint8_t *)steps[index], strlen(steps[index]), hash, nullptr) != nullptr;
        memcpy(key, hash, sizeof hash);
    }
    OPENSSL_cleanse(key, sizeof key);
    strbuf_format(
        text, "AWS4-HMAC-SHA256 Credential=%s/%s/%s/s3/aws4_request, SignedHeaders=%s, Signature=",
        request->key_id, date, request->region, names.data);
    put_hex(text, hash);
    return is_ok;
}

bool sigv4_put_md5(struct strbuf *text, struct bytes body)
{
    uint8_t hash[MD5_BYTES] = {0};
    uint8_t encoded[2 * MD5_BYTES];
    bool is_ok = EVP_Digest(body.data, body.count, hash, nullptr, EVP_md5(), nullptr) == 1;
    (void)EVP_EncodeBlock(encoded, hash, MD5_BYTES);
    strbuf_put(text, (const char *)encoded);
    return is_ok;
}

void sigv4_put_encoded(struct strbuf *text, const char *value, const char *kept)
{
    for (const uint8_t *at = (const uint8_t *)value; *at; at++) {
        bool is_plain = isalnum(*at) || strchr("-._~", *at) || strchr(kept, *at);
        strbuf_format(text, is_plain ? "%c" : "%%%02X", *at);
    }
}
