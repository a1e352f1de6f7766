/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/codec/keys.h"

#include <inttypes.h>

#include "base/endian.h"
#include "schema/codec/logical.h"

enum { NUMBER_DIGITS = 10 };

static void put_key_number(struct strbuf *text, int64_t number)
{
    if (number != KEY_ALL) {
        strbuf_format(text, "%0*" PRId64, NUMBER_DIGITS, number);
    }
}

static void put_key_version(struct strbuf *text, struct bytes subject, int64_t version)
{
    strbuf_put_bytes(text, subject);
    strbuf_put(text, "\t");
    put_key_number(text, version);
}

static struct strbuf begin_key(struct registry_key *key, const char *kind)
{
    struct strbuf text = strbuf_of(key->text, sizeof key->text);

    strbuf_format(&text, "%s/", kind);
    return text;
}

struct registry_key key_of_id(const char *kind, int64_t id)
{
    struct registry_key key = {0};
    struct strbuf text = begin_key(&key, kind);

    put_key_number(&text, id);
    return key;
}

struct registry_key key_of_compiler(int32_t id)
{
    struct registry_key key = {0};
    struct strbuf text = begin_key(&key, "layout");

    put_key_number(&text, id);
    strbuf_put(&text, "/compiler");
    return key;
}

bool compiler_is_current(struct bytes value)
{
    char data[32];
    struct strbuf version = strbuf_of(data, sizeof data);

    if (!value.data) {
        return false;
    }
    strbuf_put_bytes(&version, value);
    return strverscmp(data, PYR_VERSION) >= 0;
}

struct registry_key key_of_guid(const uint8_t *guid)
{
    struct registry_key key = {0};
    struct strbuf text = begin_key(&key, "guid");

    logical_put_uuid(&text, guid);
    return key;
}

struct registry_key key_of_subject(const char *kind, struct bytes subject)
{
    struct registry_key key = {0};
    struct strbuf text = begin_key(&key, kind);

    strbuf_put_bytes(&text, subject);
    return key;
}

struct registry_key key_of_version(struct bytes subject, int64_t version)
{
    struct registry_key key = {0};
    struct strbuf text = begin_key(&key, "version");

    put_key_version(&text, subject, version);
    return key;
}

struct registry_key key_of_use(int32_t id, const struct subject_version *version)
{
    struct registry_key key = {0};
    struct strbuf text = begin_key(&key, "use");

    put_key_number(&text, id);
    strbuf_put(&text, "/");
    if (version) {
        put_key_version(&text, version->subject, version->number);
    }
    return key;
}

struct registry_key key_of_reference(struct bytes subject, int64_t version, int64_t id)
{
    struct registry_key key = {0};
    struct strbuf text = begin_key(&key, "reference");

    put_key_version(&text, subject, version);
    strbuf_put(&text, "/");
    put_key_number(&text, id);
    return key;
}

struct registry_key key_of_owner(struct registry_key owned)
{
    struct registry_key key = {0};
    struct strbuf text = strbuf_of(key.text, sizeof key.text);

    strbuf_format(&text, OWNER_KEY_PREFIX "%s", owned.text);
    return key;
}

struct registry_key key_of_account(uint64_t account)
{
    struct registry_key key = {0};
    struct strbuf text = strbuf_of(key.text, sizeof key.text);

    strbuf_format(&text, ACCOUNT_KEY_PREFIX "%016" PRIx64, account);
    return key;
}

struct owner_charge owner_charge_get(struct bytes value)
{
    if (value.count != OWNER_CHARGE_BYTES) {
        return (struct owner_charge){0};
    }
    return (struct owner_charge){get_be64(value.data), get_be64(value.data + 8)};
}

void owner_charge_put(struct owner_charge charge, uint8_t *ret_value)
{
    put_be64(ret_value, charge.account);
    put_be64(ret_value + 8, charge.bytes);
}

bool key_is_of(struct bytes key, const char *kind)
{
    size_t bytes = strlen(kind);

    return key.count > bytes && memcmp(key.data, kind, bytes) == 0 && key.data[bytes] == '/';
}

int32_t key_number(struct bytes text)
{
    uint64_t number = 0;
    bool is_negative = false;
    bool is_valid =
        text.count >= NUMBER_DIGITS &&
        json_parse_integer(bytes_after(text, text.count - NUMBER_DIGITS), &number, &is_negative);

    return is_valid && !is_negative && number <= INT32_MAX ? (int32_t)number : 0;
}

/* Parse the subject and the version in @key, after its first @skipped bytes. */
static bool parse_key_version(struct bytes key, size_t skipped, struct subject_version *ret_version)
{
    size_t others = skipped + 1 + NUMBER_DIGITS;

    if (key.count <= others || key.count - others > SUBJECT_BYTES_MAX) {
        return false;
    }
    *ret_version = (struct subject_version){.subject = {key.data + skipped, key.count - others},
                                            .number = key_number(key)};
    return ret_version->number > 0;
}

bool key_parse_use(struct bytes key, struct bytes value, struct subject_version *ret_version)
{
    if (!parse_key_version(key, strlen("use//") + NUMBER_DIGITS, ret_version)) {
        return false;
    }
    ret_version->is_deleted = !bytes_equal(value, bytes_of_text("live"));
    return true;
}

bool subject_version_get(struct bytes key, struct bytes value, struct subject_version *ret_version)
{
    if (value.count < SUBJECT_VERSION_BYTES ||
        !parse_key_version(key, strlen("version/"), ret_version)) {
        return false;
    }
    ret_version->id.number = (int32_t)get_be32(value.data);
    memcpy(ret_version->id.guid, value.data + 4, SCHEMA_GUID_BYTES);
    memcpy(ret_version->text_hash, value.data + 4 + SCHEMA_GUID_BYTES, SCHEMA_GUID_BYTES);
    ret_version->is_deleted = value.data[SUBJECT_VERSION_BYTES - 1] != 0;
    return ret_version->id.number > 0;
}

void subject_version_put(const struct subject_version *version, uint8_t *ret_value)
{
    put_be32(ret_value, (uint32_t)version->id.number);
    memcpy(ret_value + 4, version->id.guid, SCHEMA_GUID_BYTES);
    memcpy(ret_value + 4 + SCHEMA_GUID_BYTES, version->text_hash, SCHEMA_GUID_BYTES);
    ret_value[SUBJECT_VERSION_BYTES - 1] = version->is_deleted;
}

int32_t key_schema_id(struct bytes key, struct bytes value)
{
    struct subject_version version;

    if (key_is_of(key, "schema") || key_is_of(key, "reference")) {
        return key_number(key);
    }
    if (key_is_of(key, "guid")) {
        return key_number(value);
    }
    if (key_is_of(key, "version")) {
        return subject_version_get(key, value, &version) ? version.id.number : 0;
    }
    if (key_is_of(key, "layout") || key_is_of(key, "use")) {
        size_t id_end = strlen(key_is_of(key, "use") ? "use/" : "layout/") + NUMBER_DIGITS;
        return key.count >= id_end ? key_number((struct bytes){key.data, id_end}) : 0;
    }
    return 0;
}

/* -- Ranges of ids -- */

enum { ID_RANGE_BYTES = 8 };

bool id_ranges_next(struct bytes *ranges, struct id_range *ret_range)
{
    if (ranges->count < ID_RANGE_BYTES) {
        return false;
    }
    *ret_range =
        (struct id_range){(int32_t)get_be32(ranges->data), (int32_t)get_be32(ranges->data + 4)};
    *ranges = bytes_after(*ranges, ID_RANGE_BYTES);
    return true;
}

bool id_ranges_have(struct bytes ranges, int32_t id)
{
    for (struct id_range range; id_ranges_next(&ranges, &range);) {
        if (id >= range.first && id < range.end) {
            return true;
        }
    }
    return false;
}

void id_ranges_put(struct outbuf *out, struct id_range range)
{
    uint8_t data[ID_RANGE_BYTES];

    if (range.first < range.end) {
        put_be32(data, (uint32_t)range.first);
        put_be32(data + 4, (uint32_t)range.end);
        outbuf_put(out, (struct bytes){data, sizeof data});
    }
}

void id_ranges_put_without(struct outbuf *out, struct bytes ranges, struct id_range removed)
{
    if (removed.first >= removed.end) {
        outbuf_put(out, ranges);
        return;
    }
    for (struct id_range range; id_ranges_next(&ranges, &range);) {
        id_ranges_put(out, (struct id_range){range.first, MIN(range.end, removed.first)});
        id_ranges_put(out, (struct id_range){MAX(range.first, removed.end), range.end});
    }
}
