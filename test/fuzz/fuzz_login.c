/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the SCRAM messages that a node parses before a client has logged in, and the records of
 * access entries. The first line of the input is the client's first message, and the rest is its
 * second, which follows the right nonce if it starts with a comma. No input may log in.
 */
#include "base/assert.h"
#include "fuzz/fuzz.h"
#include "metadata/records.h"
#include "security/scram.h"

static void try_login(struct bytes first, struct bytes second)
{
    struct scram server = {0};
    if (!scram_server_begin(&server, first)) {
        return;
    }
    server.credential = credential_for_unknown(
        first.count % 2 ? CREDENTIAL_SHA_256 : CREDENTIAL_SHA_512, 1, bytes_of_text(server.user));
    if (!scram_server_challenge(&server)) {
        return;
    }
    char data[2 * SCRAM_TEXT_BYTES];
    struct strbuf text = strbuf_of(data, sizeof data);
    if (second.count > 0 && second.data[0] == ',') {
        strbuf_format(&text, "c=%s,r=%s", server.header, server.nonce);
        strbuf_put_bytes(&text, second);
        second = (struct bytes){(const uint8_t *)data, text.count};
    }
    ASSERT(!scram_server_finish(&server, second));
}

/* FCT-1: a record that decodes has only this encoding. */
static void try_record(struct bytes key, struct bytes value)
{
    struct metadata_record record;
    struct metadata_encoded_record again;
    if (metadata_record_decode(key, value, &record, NULL) == PYR_OK &&
        record.kind == METADATA_RECORD_ACCESS) {
        metadata_record_encode(&record, &again);
        ASSERT(bytes_equal(key, (struct bytes){again.key, again.key_bytes}));
        ASSERT(bytes_equal(value, (struct bytes){again.value, again.value_bytes}));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    const uint8_t *end = count > 0 ? memchr(data, '\n', count) : NULL;
    if (end) {
        const struct bytes first = {data, (size_t)(end - data)};
        const struct bytes second = {end + 1, count - first.count - 1};
        try_login(first, second);
        try_record(first, second);
    }
    return 0;
}
