/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The frame format shared by all messages. All numbers are little-endian.
 *
 *      0  u32  number of bytes after this field
 *      4  u8   protocol version of the message fields
 *      5  u8   flags: 1 if the sender's identity (at byte 28) is present
 *      6  u16  message kind
 *      8  u32  CRC32C of everything except itself and the payload
 *     12  u32  destination shard
 *     16  u64  correlation id, echoed in the response
 *     24  u32  size of the message fields
 *     28  [52] sender's identity, between nodes only:
 *                  [16] cluster id  [16] storage id  u32 node  u64 incarnation  u64 boot id
 *      .  message fields, which depend on the kind; see messages.def
 *      .  payload: whole record batches, which have their own checksums
 *
 * The payload is neither checked nor copied here, so its size does not affect the cost of parsing a
 * frame. A reader calls frame_peek after the first 28 bytes and rejects an oversized frame before
 * allocating memory. Four zero bytes are a transport keepalive, not a frame.
 *
 * Invariants:
 *   WIR-1  A size stated in a frame is never trusted beyond the bytes actually received
 *
 * The functions are pure, and their results point into the frame.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/node_id.h"

#define FRAME_HEADER_BYTES 28
#define FRAME_SENDER_BYTES 52

/* Flags. */
#define FRAME_HAS_SENDER 1

/* A random 16-byte id of a cluster, topic or request. All zeros means none. */
struct wire_uuid {
    uint8_t value[16];
};

struct frame_header {
    uint32_t bytes; /* Total size, including the length field. */
    uint32_t field_bytes;
    uint64_t correlation;
    uint32_t shard;
    uint32_t checksum;
    uint16_t kind;
    uint8_t version;
    uint8_t flags;
};

/* Identifies the sending node, its disk and its process. */
struct frame_sender {
    struct wire_uuid cluster; /* Zero until the node has joined a cluster. */
    struct storage_id storage;
    struct node_id node;
    uint64_t incarnation; /* Incremented at each start. */
    uint64_t boot_id;     /* Random; chosen at each start. */
};

/* A validated frame. */
struct frame {
    struct frame_header header;
    struct frame_sender sender; /* Zero if absent. */
    struct bytes fields;
    struct bytes payload;
};

/** Return the offset at which the message fields start in a frame with the header flags @flags. */
static inline uint32_t frame_fields_at(uint8_t flags)
{
    return FRAME_HEADER_BYTES + ((flags & FRAME_HAS_SENDER) != 0 ? FRAME_SENDER_BYTES : 0);
}

/**
 * Parse the header at the start of @data, checking only that its sizes are consistent.
 *
 * Fails with PYR_ERR_CORRUPT if it is invalid, or PYR_ERR_TOO_LARGE if the frame exceeds
 * @bytes_max. The next frame cannot be found after either error, so the caller must close the
 * connection.
 */
enum pyr_err frame_peek(struct bytes data,
                        uint32_t bytes_max,
                        struct frame_header *ret_header,
                        struct pyr_error *reterr);

/** Validate @data, which must be exactly one frame, and split it into parts that point into @data.
 * Fails with PYR_ERR_CORRUPT, or PYR_ERR_TOO_LARGE above FRAME_BYTES_MAX. */
enum pyr_err frame_open(struct bytes data, struct frame *ret_frame, struct pyr_error *reterr);

/** Complete the encoding of @frame in @data by writing the header, the sender's identity and the
 * checksum. The message fields must already be in @data, at offset frame_fields_at(). The payload
 * is counted in the header's frame size, but is not copied to @data. */
void frame_seal(const struct frame *frame, uint8_t *data);
