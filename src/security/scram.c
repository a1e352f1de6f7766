/* SPDX-License-Identifier: Apache-2.0 */
#include "security/scram.h"

#include <stdlib.h>

#include "security/internal.h"

/* -- Text -- */

#define TEXT_IN(array) strbuf_of(array, sizeof(array))

void scram_put_base64(struct strbuf *text, const uint8_t *data, size_t count)
{
    for (size_t at = 0; at < count; at += 3) {
        unsigned char digits[5];
        (void)EVP_EncodeBlock(digits, data + at, count - at < 3 ? (int)(count - at) : 3);
        strbuf_put(text, (const char *)digits);
    }
}

/* Decode @text into @ret_data, which has WIRE_HASH_BYTES_MAX bytes. Return its size, or 0. */
static size_t decode_base64(struct bytes text, uint8_t *ret_data)
{
    uint8_t data[WIRE_HASH_BYTES_MAX + 2];
    if (text.count < 4 || text.count > sizeof data / 3 * 4) {
        return 0;
    }
    int count = EVP_DecodeBlock(data, text.data, (int)text.count);
    count -= (text.data[text.count - 1] == '=') + (text.data[text.count - 2] == '=');
    if (count <= 0 || count > WIRE_HASH_BYTES_MAX) {
        return 0;
    }
    memcpy(ret_data, data, (size_t)count);
    return (size_t)count;
}

/* Remove and return the text of @rest up to its first comma, which is dropped. */
static struct bytes take_field(struct bytes *rest)
{
    const uint8_t *comma = rest->count > 0 ? memchr(rest->data, ',', rest->count) : nullptr;
    struct bytes field = {rest->data, comma ? (size_t)(comma - rest->data) : rest->count};
    *rest = comma ? (struct bytes){comma + 1, rest->count - field.count - 1}
                  : (struct bytes){rest->data, 0};
    return field;
}

/* Remove the next field of @rest. Return its value if it is "@name=value", or else "". */
static struct bytes take_value(struct bytes *rest, char name)
{
    struct bytes field = take_field(rest);
    bool is_named = field.count > 2 && field.data[0] == (uint8_t)name && field.data[1] == '=';
    return is_named ? (struct bytes){field.data + 2, field.count - 2} : bytes_of_text("");
}

static bool is_message(struct bytes message)
{
    return message.count > 0 && message.count < SCRAM_TEXT_BYTES &&
           !memchr(message.data, 0, message.count);
}

static bool append(char *data, size_t capacity, struct bytes more)
{
    struct strbuf text = {.data = data, .count = strlen(data), .capacity = capacity};
    strbuf_put_bytes(&text, more);
    return !text.is_truncated;
}

/* Add @message to the transcript. */
static bool record(struct scram *scram, struct bytes message)
{
    return append(scram->transcript, sizeof scram->transcript,
                  bytes_of_text(scram->transcript[0] ? "," : "")) &&
           append(scram->transcript, sizeof scram->transcript, message);
}

/* Sign the transcript with @key, and combine the signature with the @mask if that is not NULL. */
static bool sign(const struct scram *scram, const uint8_t *key, const uint8_t *mask, uint8_t *ret)
{
    enum credential_type type = scram->credential.type;
    bool is_signed = credential_hmac(type, key, bytes_of_text(scram->transcript), ret);
    for (size_t index = 0; is_signed && mask && index < credential_key_bytes(type); index++) {
        ret[index] ^= mask[index];
    }
    return is_signed;
}

/* Put the server's final message into scram->reply. */
static bool put_server_signature(struct scram *scram)
{
    uint8_t signature[WIRE_HASH_BYTES_MAX] = {0};
    struct strbuf reply = TEXT_IN(scram->reply);
    bool is_signed = sign(scram, scram->credential.server_key, nullptr, signature);
    strbuf_put(&reply, "v=");
    scram_put_base64(&reply, signature, credential_key_bytes(scram->credential.type));
    return is_signed;
}

/* -- The server -- */

static bool unescape_user(struct scram *scram, struct bytes name)
{
    struct strbuf user = TEXT_IN(scram->user);
    for (size_t at = 0; at < name.count; at++) {
        struct bytes code = {name.data + at, name.data[at] == '=' && name.count - at >= 3 ? 3 : 1};
        bool is_comma = bytes_equal(code, bytes_of_text("=2C"));
        if (name.data[at] == '=' && !is_comma && !bytes_equal(code, bytes_of_text("=3D"))) {
            return false;
        }
        strbuf_put_bytes(&user, is_comma ? bytes_of_text(",") : (struct bytes){code.data, 1});
        at += code.count - 1;
    }
    return user.count > 0 && !user.is_truncated;
}

bool scram_server_begin(struct scram *scram, struct bytes message)
{
    struct bytes rest = message;
    struct bytes binding = take_field(&rest);
    struct bytes acts_as = take_field(&rest);
    struct bytes bare = rest;
    struct bytes name = take_value(&rest, 'n');
    struct bytes nonce = take_value(&rest, 'r');
    if (!is_message(message) || nonce.count == 0 || binding.count != 1 ||
        (binding.data[0] != 'n' && binding.data[0] != 'y') ||
        (acts_as.count > 0 && !bytes_equal(take_value(&acts_as, 'a'), name))) {
        return false;
    }
    struct strbuf header = TEXT_IN(scram->header);
    scram_put_base64(&header, message.data, message.count - bare.count);
    return !header.is_truncated && unescape_user(scram, name) && record(scram, bare) &&
           append(scram->nonce, sizeof scram->nonce, nonce);
}

bool scram_server_challenge(struct scram *scram)
{
    struct strbuf nonce = {scram->nonce, strlen(scram->nonce), sizeof scram->nonce, false};
    struct strbuf reply = TEXT_IN(scram->reply);
    bool has_nonce = secret_generate("", &nonce);
    strbuf_format(&reply, "r=%s,s=", scram->nonce);
    scram_put_base64(&reply, scram->credential.salt, scram->credential.salt_bytes);
    strbuf_format(&reply, ",i=%u", scram->credential.iterations);
    return has_nonce && record(scram, bytes_of_text(scram->reply));
}

bool scram_server_finish(struct scram *scram, struct bytes message)
{
    const struct credential *credential = &scram->credential;
    const uint8_t *comma =
        is_message(message) ? memrchr(message.data, ',', message.count) : nullptr;
    if (!comma) {
        return false;
    }
    struct bytes signed_part = {message.data, (size_t)(comma - message.data)};
    struct bytes last = {comma + 1, message.count - signed_part.count - 1};
    struct bytes rest = signed_part;
    struct bytes header = take_value(&rest, 'c');
    struct bytes nonce = take_value(&rest, 'r');
    /* librdkafka before 2.6.1 repeats its own part in front of the nonce, so check only its end. */
    size_t nonce_bytes = strlen(scram->nonce);
    size_t key_bytes = credential_key_bytes(credential->type);
    uint8_t proof[WIRE_HASH_BYTES_MAX] = {0};
    uint8_t key[WIRE_HASH_BYTES_MAX];
    bool is_proven =
        bytes_equal(header, bytes_of_text(scram->header)) && nonce.count >= nonce_bytes &&
        memcmp(nonce.data + nonce.count - nonce_bytes, scram->nonce, nonce_bytes) == 0 &&
        decode_base64(take_value(&last, 'p'), proof) == key_bytes && record(scram, signed_part) &&
        sign(scram, credential->stored_key, proof, key) &&
        credential_hash(credential->type, (struct bytes){key, key_bytes}, proof) &&
        CRYPTO_memcmp(proof, credential->stored_key, key_bytes) == 0;
    secret_erase(key, sizeof key);
    return is_proven && put_server_signature(scram);
}

/* -- The client -- */

bool scram_client_begin(struct scram *scram, const char *user)
{
    struct strbuf nonce = TEXT_IN(scram->nonce);
    struct strbuf reply = TEXT_IN(scram->reply);
    bool has_nonce = secret_generate("", &nonce);
    strbuf_put(&reply, "n,,n=");
    for (const char *at = user; *at; at++) {
        strbuf_format(&reply, *at == ',' || *at == '=' ? "=%02X" : "%c", *at);
    }
    strbuf_format(&reply, ",r=%s", scram->nonce);
    return has_nonce && !reply.is_truncated &&
           record(scram, bytes_of_text(scram->reply + strlen("n,,")));
}

bool scram_client_prove(struct scram *scram, const char *password, struct bytes message)
{
    struct credential *credential = &scram->credential;
    struct bytes rest = message;
    struct bytes nonce = take_value(&rest, 'r');
    char digits[8] = "";
    credential->salt_bytes = decode_base64(take_value(&rest, 's'), credential->salt);
    (void)append(digits, sizeof digits, take_value(&rest, 'i'));
    credential->iterations = (uint32_t)strtoul(digits, nullptr, 10);
    /* With few iterations, a false server could get a proof that is cheap to crack. */
    if (!is_message(message) || nonce.count <= strlen(scram->nonce) ||
        memcmp(nonce.data, scram->nonce, strlen(scram->nonce)) != 0 ||
        credential->salt_bytes == 0 || credential->iterations < CREDENTIAL_ITERATIONS_MIN ||
        credential->iterations > CREDENTIAL_ITERATIONS_MAX) {
        return false;
    }
    uint8_t key[WIRE_HASH_BYTES_MAX];
    uint8_t proof[WIRE_HASH_BYTES_MAX] = {0};
    struct strbuf reply = TEXT_IN(scram->reply);
    strbuf_put(&reply, "c=biws,r=");
    strbuf_put_bytes(&reply, nonce);
    bool is_proven = record(scram, message) && record(scram, bytes_of_text(scram->reply)) &&
                     credential_derive(credential, bytes_of_text(password), key) &&
                     sign(scram, credential->stored_key, key, proof);
    secret_erase(key, sizeof key);
    strbuf_put(&reply, ",p=");
    scram_put_base64(&reply, proof, credential_key_bytes(credential->type));
    return is_proven && !reply.is_truncated;
}

bool scram_client_finish(struct scram *scram, struct bytes message)
{
    return scram->credential.iterations > 0 && put_server_signature(scram) &&
           message.count == strlen(scram->reply) &&
           CRYPTO_memcmp(message.data, scram->reply, message.count) == 0;
}
