/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Message structs, and their encoding and decoding.
 *
 *     struct wire_message message = {.kind = WIRE_FETCH, .version = 1, .correlation = 7,
 *                                    .as.fetch = {.log = log, .offset = 42, .bytes_max = 65536}};
 *     err = wire_encode(&message, out, &bytes, reterr);
 *
 * messages.def defines each message, from which its struct, kind and `as` member are generated.
 * Decoded strings point into the frame, arrays go into memory that the caller provides, and the
 * payload is never touched. The functions are pure and do not allocate.
 *
 * Each frame states its protocol version, and two parties use the highest that both support
 * (wire_version_common). Newer fields are omitted and decode as zero. Handshakes always use
 * WIRE_VERSION_BASE, so that a party can tell any other why it refuses it.
 *
 * Invariants:
 *   WIR-3  Decoding a message and encoding it again with the same protocol version yields the
 *          original bytes.
 *   WIR-4  Decoding any input yields a message or an error, and uses only the memory provided
 */
#pragma once

#include "base/err.h"
#include "base/log_id.h"
#include "base/strbuf.h"
#include "record/table_indexes.h"
#include "wire/frame.h"
#include "wire/wire_limits.h"

/* Consistency levels of FETCH and of table reads. */
enum { WIRE_LEVEL_LOCAL = 0, WIRE_LEVEL_LEADER = 1, WIRE_LEVEL_QUORUM = 2 };

/* Kinds of change in TABLE_WRITE. */
enum { WIRE_CHANGE_PUT, WIRE_CHANGE_DELETE, WIRE_CHANGE_ADD, WIRE_CHANGE_EVENT };

/* Limits of the table messages: the keys or entries of a read, the changes of a write, and the size
 * of a scan position, which may consist of an indexed field and a key. */
#define WIRE_TABLE_ROWS_MAX     4096
#define WIRE_TABLE_CHANGES_MAX  32768
#define WIRE_POSITION_BYTES_MAX (KV_FIELD_BYTES_MAX + KV_KEY_BYTES_MAX)

/* Limits of access control: the size of a name and of a salt or key, the entries that one request
 * can change, and those that a cluster can have. */
#define WIRE_USER_BYTES_MAX     255
#define WIRE_HASH_BYTES_MAX     64
#define WIRE_ACCESS_CHANGES_MAX 4096
#define WIRE_ACCESS_ENTRIES_MAX 16384

/* The size of the address for which a node logs in: an IPv6 address in brackets, and a port. */
#define WIRE_CALLER_BYTES_MAX 55

/* Limits of a NODE_HEARTBEAT: the number of its parts, and the size of each. */
#define WIRE_HEARTBEAT_PARTS_MAX      256
#define WIRE_HEARTBEAT_PART_BYTES_MAX 16384

/* The questions in one CONFIG_LIST. The controller answers them without a pause. */
#define WIRE_DEFAULT_QUERIES_MAX 128

/* The version of handshakes, which every party can decode, and of frames that are stored in
 * files. */
#define WIRE_VERSION_BASE 1

/* The protocol versions that a handshake can agree on. */
#define WIRE_VERSION_MIN 11
#define WIRE_VERSION     13

/* The generation of a commit that resets a group's offsets. Older nodes take it for a commit from
 * outside the group, and only do not log it. */
#define WIRE_GENERATION_RESET (-2)

/* Until the cluster is formed, nodes reject requests with PYR_ERR_BUSY and a message that starts
 * with this text. */
#define WIRE_NOT_FORMED "cluster not formed yet"

/* Decoding a message's arrays needs at most this many bytes of memory per encoded byte. */
#define WIRE_ARENA_FACTOR 4

/* The C type of each field type. */
#define WIRE_C_U8      uint8_t
#define WIRE_C_U32     uint32_t
#define WIRE_C_U64     uint64_t
#define WIRE_C_I32     int32_t
#define WIRE_C_I64     int64_t
#define WIRE_C_FLAG    bool
#define WIRE_C_ERROR   enum pyr_err
#define WIRE_C_NODE    struct node_id
#define WIRE_C_LOG     struct log_id
#define WIRE_C_STORAGE struct storage_id
#define WIRE_C_UUID    struct wire_uuid
#define WIRE_C_TOPIC   struct topic_id

/* struct wire_<body> for each body and row. */
#define WIRE_BODY(body, help)                         struct wire_##body {
#define WIRE_ROW(row, help)                           struct wire_##row {
#define WIRE_FIELD(body, since, type, name, help)     WIRE_C_##type name;
#define WIRE_TEXT(body, since, name, bytes_max, help) struct bytes name;
#define WIRE_PART(body, since, row, name, help)       struct wire_##row name;
#define WIRE_ROWS(body, since, row, name, count_max, help) \
    const struct wire_##row *name##s;                      \
    uint32_t name##_count;
#define WIRE_END(body) \
    }                  \
    ;
#include "wire/messages.def"

/* Message kinds, numbered as on the wire. */
enum wire_kind : uint16_t {
    WIRE_NO_KIND,

#define WIRE_KIND(number, kind, body, party, payload, since, help) WIRE_##kind = (number),
#include "wire/messages.def"
};

/* Result codes of group requests; see the field `verdict` in messages.def. */
enum wire_verdict {
    WIRE_VERDICT_DONE,
    WIRE_VERDICT_WAIT,
    WIRE_VERDICT_REJOIN,
    WIRE_VERDICT_NO_MEMBER,
    WIRE_VERDICT_OLD,
    WIRE_VERDICT_FENCED,
    WIRE_VERDICT_PROTOCOL,
    WIRE_VERDICT_SESSION,
    WIRE_VERDICT_FULL,
    WIRE_VERDICT_HAS_MEMBERS,
    WIRE_VERDICT_NO_GROUP,
};

/* The body of any message. Every response to an operation starts like `outcome`. */
union wire_any {
#define WIRE_BODY(body, help) struct wire_##body body;
#include "wire/messages.def"
};

/* A message and its frame header fields. */
struct wire_message {
    enum wire_kind kind;
    uint8_t version;            /* Protocol version. */
    uint32_t shard;             /* Destination shard. */
    uint64_t correlation;       /* Echoed in the response; in heartbeats, the sender's shard. */
    struct frame_sender sender; /* Zero in client messages. */
    struct bytes payload;       /* Whole batches, if the kind has a payload. */

    union wire_any as;
};

/* Arena for the arrays of decoded messages. Set `used` to 0 to reset it. */
struct wire_arena {
    uint8_t *data; /* Aligned as by malloc. */
    size_t bytes;
    size_t used;
};

/** Return whether @kind is a known node-to-node message. */
bool wire_is_peer(uint32_t kind);

/** Return the name of @kind, such as "FETCH_RESPONSE"; "UNKNOWN" if there is none. */
const char *wire_kind_name(uint32_t kind);

/** Return the highest version supported both here and in the range @least to @most, or 0. */
uint8_t wire_version_common(uint32_t least, uint32_t most);

/** Fail with PYR_ERR_VERSION, and say which side is older, if this node supports none of
 * the versions @least to @most of the other @party, such as "the client". */
enum pyr_err wire_version_check(const char *party,
                                uint32_t least,
                                uint32_t most,
                                struct pyr_error *reterr);

/** Return the oldest supported version that has the kind of @message and all of its nonzero fields.
 * The fields of array elements are not examined. */
uint8_t wire_version_needed(const struct wire_message *message);

/** Return the encoded size of @message without its payload. */
size_t wire_head_bytes(const struct wire_message *message);

/** Return PYR_ERR_TOO_LARGE if a field of @message, or all of them together, exceed their limit. */
enum pyr_err wire_check_limits(const struct wire_message *message, struct pyr_error *reterr);

/**
 * Encode @message into @out, except for the payload, which the caller sends after the *@ret_bytes
 * bytes written.
 *
 * Fails with PYR_ERR_TOO_LARGE if @out is too small or a limit is exceeded, PYR_ERR_VERSION if the
 * version is unsupported or predates the kind, and PYR_ERR_INVALID for an unknown kind or
 * unexpected payload.
 */
enum pyr_err wire_encode(const struct wire_message *message,
                         struct bytes_mut out,
                         size_t *ret_bytes,
                         struct pyr_error *reterr);

/**
 * Decode the untrusted frame @data. @ret_message points into @data and @arena, which must outlive
 * it.
 *
 * Fails with PYR_ERR_CORRUPT (naming the field and position), PYR_ERR_VERSION, PYR_ERR_UNSUPPORTED
 * for an unknown kind, or PYR_ERR_TOO_LARGE if @arena is too small. WIRE_ARENA_FACTOR times the
 * header's field_bytes is always enough.
 */
enum pyr_err wire_decode(struct bytes data,
                         struct wire_arena *arena,
                         struct wire_message *ret_message,
                         struct pyr_error *reterr);
