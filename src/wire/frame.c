/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/frame.h"

#include <string.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"

enum {
    AT_VERSION = 4,
    AT_FLAGS = 5,
    AT_KIND = 6,
    AT_CHECKSUM = 8,
    AT_SHARD = 12,
    AT_CORRELATION = 16,
    AT_FIELD_BYTES = 24,
    /* Offsets within the sender. */
    AT_STORAGE = 16,
    AT_NODE = 32,
    AT_INCARNATION = 36,
    AT_BOOT_ID = 44,
};

static_assert(AT_FIELD_BYTES + 4 == FRAME_HEADER_BYTES, "the header has no gap");
static_assert(AT_BOOT_ID + 8 == FRAME_SENDER_BYTES, "the sender has no gap");

/* Return the checksum of the bytes up to @end, skipping the checksum field. */
static uint32_t checksum_of(const uint8_t *data, size_t end)
{
    ASSERT(end >= FRAME_HEADER_BYTES);
    uint32_t checksum = checksum_crc32c(0, (struct bytes){data, AT_CHECKSUM});
    return checksum_crc32c(checksum, (struct bytes){data + AT_SHARD, end - AT_SHARD});
}

static void sender_get(const uint8_t *data, struct frame_sender *ret_sender)
{
    memcpy(ret_sender->cluster.value, data, sizeof ret_sender->cluster.value);
    memcpy(ret_sender->storage.value, data + AT_STORAGE, STORAGE_ID_BYTES);
    ret_sender->node.value = (int32_t)get_le32(data + AT_NODE);
    ret_sender->incarnation = get_le64(data + AT_INCARNATION);
    ret_sender->boot_id = get_le64(data + AT_BOOT_ID);
}

static void sender_put(const struct frame_sender *sender, uint8_t *data)
{
    memcpy(data, sender->cluster.value, sizeof sender->cluster.value);
    memcpy(data + AT_STORAGE, sender->storage.value, STORAGE_ID_BYTES);
    put_le32(data + AT_NODE, (uint32_t)sender->node.value);
    put_le64(data + AT_INCARNATION, sender->incarnation);
    put_le64(data + AT_BOOT_ID, sender->boot_id);
}

enum pyr_err frame_peek(struct bytes data,
                        uint32_t bytes_max,
                        struct frame_header *ret_header,
                        struct pyr_error *reterr)
{
    ASSERT(bytes_max <= FRAME_BYTES_MAX);
    if (data.count < FRAME_HEADER_BYTES) {
        return err_set(reterr, PYR_ERR_CORRUPT, "invalid frame: %zu bytes are too few for a header",
                       data.count);
    }
    uint32_t rest = get_le32(data.data);
    uint32_t field_bytes = get_le32(data.data + AT_FIELD_BYTES);
    uint8_t flags = data.data[AT_FLAGS];
    uint32_t least = frame_fields_at(flags) - AT_VERSION;
    if ((flags & ~FRAME_HAS_SENDER) != 0 || data.data[AT_VERSION] == 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "invalid frame: version %u, flags %u",
                       data.data[AT_VERSION], flags);
    }
    if (rest > bytes_max - AT_VERSION) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "frame of %u bytes exceeds the limit of %u", rest,
                       bytes_max);
    }
    if (rest < least || field_bytes > rest - least) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "invalid frame: %u bytes cannot hold %u bytes of fields", rest, field_bytes);
    }
    ASSERT(least + field_bytes <= rest); /* WIR-1 */
    *ret_header = (struct frame_header){
        .bytes = rest + AT_VERSION,
        .field_bytes = field_bytes,
        .correlation = get_le64(data.data + AT_CORRELATION),
        .shard = get_le32(data.data + AT_SHARD),
        .checksum = get_le32(data.data + AT_CHECKSUM),
        .kind = get_le16(data.data + AT_KIND),
        .version = data.data[AT_VERSION],
        .flags = flags,
    };
    return PYR_OK;
}

enum pyr_err frame_open(struct bytes data, struct frame *ret_frame, struct pyr_error *reterr)
{
    if (data.count < FRAME_HEADER_BYTES || get_le32(data.data) != data.count - AT_VERSION) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "invalid frame: its length field does not match its %zu bytes",
                       data.count); /* WIR-1 */
    }
    struct frame_header header = {.bytes = 0};
    TRY(frame_peek(data, FRAME_BYTES_MAX, &header, reterr));
    size_t fields_at = frame_fields_at(header.flags);
    size_t end = fields_at + header.field_bytes;
    ASSERT(header.bytes == data.count);
    ASSERT(end <= data.count); /* WIR-1 */
    if (checksum_of(data.data, end) != header.checksum) {
        return err_set(reterr, PYR_ERR_CORRUPT, "checksum mismatch in a frame of kind %u",
                       header.kind);
    }
    ret_frame->header = header;
    ret_frame->sender = (struct frame_sender){0};
    if ((header.flags & FRAME_HAS_SENDER) != 0) {
        sender_get(data.data + FRAME_HEADER_BYTES, &ret_frame->sender);
    }
    ret_frame->fields = (struct bytes){data.data + fields_at, header.field_bytes};
    ret_frame->payload = (struct bytes){data.data + end, data.count - end};
    return PYR_OK;
}

void frame_seal(const struct frame *frame, uint8_t *data)
{
    const struct frame_header *header = &frame->header;
    size_t end = frame_fields_at(header->flags) + header->field_bytes;
    size_t bytes = end + frame->payload.count;
    ASSERT(header->version > 0);
    ASSERT((header->flags & ~FRAME_HAS_SENDER) == 0);
    ASSERT(header->field_bytes <= FRAME_FIELDS_BYTES_MAX);
    ASSERT(bytes <= FRAME_BYTES_MAX);
    put_le32(data, (uint32_t)(bytes - AT_VERSION));
    data[AT_VERSION] = header->version;
    data[AT_FLAGS] = header->flags;
    put_le16(data + AT_KIND, header->kind);
    put_le32(data + AT_SHARD, header->shard);
    put_le64(data + AT_CORRELATION, header->correlation);
    put_le32(data + AT_FIELD_BYTES, header->field_bytes);
    if ((header->flags & FRAME_HAS_SENDER) != 0) {
        sender_put(&frame->sender, data + FRAME_HEADER_BYTES);
    }
    put_le32(data + AT_CHECKSUM, checksum_of(data, end));
}
