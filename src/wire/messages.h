/* SPDX-License-Identifier: Apache-2.0 */
/*
 * wire/messages - what nodes and clients say: one struct a message, into bytes and out of them.
 *
 * Part of the path:  client, node -> wire_encode -> transport ... transport -> wire_decode -> node
 *
 *     struct wire_message message = {.kind = WIRE_FETCH, .version = 1, .correlation = 7,
 *                                    .as.fetch = {.log = log, .offset = 42, .bytes_max = 65536}};
 *     err = wire_encode(&message, out, &bytes, reterr);      head into `out`, then the payload
 *
 *     struct wire_room room = {memory, sizeof memory, 0};
 *     err = wire_decode(frame, &room, &message, reterr);
 *     switch (message.kind) { case WIRE_FETCH: ... message.as.fetch.offset ...
 *
 * All messages stand in messages.def, with the meaning of each field: struct wire_fetch, the kind
 * WIRE_FETCH, and `as.fetch`; kinds that hold the same have one struct. Texts are views into the
 * frame, rows are laid out in memory that the caller gives, the payload is never touched.
 *
 * Versions: a frame says in which version it is written, and a node speaks to each peer the newest
 * that both know (wire_version_common). Fields that are younger are left out, and are zero for who
 * reads. HELLO and CLIENT_HELLO are always spoken in version 1, and their answers too.
 *
 * Only version 1 exists so far. Until the first release, changes go into version 1.
 *
 * Invariants:
 *   WIR-3  What was decoded, encoded again in its version, gives the same bytes
 *   WIR-4  Whatever the bytes, decoding ends in a message or in an error, and takes no memory but
 *          the room it was given
 *
 * Threads: pure functions.   Memory: the caller's; none is allocated.
 */
#ifndef WIRE_MESSAGES_H
#define WIRE_MESSAGES_H

#include "base/err.h"
#include "base/limits.h"
#include "base/log_id.h"
#include "base/strbuf.h"
#include "wire/frame.h"

/* How new what is read has to be, as FETCH has it. */
enum { WIRE_LEVEL_LOCAL = 0, WIRE_LEVEL_LEADER = 1, WIRE_LEVEL_QUORUM = 2 };

/* The versions that this program speaks. */
#define WIRE_VERSION_LEAST 1
#define WIRE_VERSION       1

/* Until the cluster is formed, nodes reject requests with PYR_ERR_BUSY and a message that starts
 * with this text. */
#define WIRE_NOT_FORMED "cluster not formed yet"

/* Decoded rows take at most so many times the bytes of the fields. */
#define WIRE_ROOM_FACTOR 4

/* How fields stand in structs. */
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

/* WIRE_<KIND>: the numbers on the wire. */
enum wire_kind {
    WIRE_NO_KIND,

#define WIRE_KIND(number, kind, body, party, payload, since, help) WIRE_##kind = (number),
#include "wire/messages.def"
};

/* What the coordinator of a group says to a request: the field `verdict`, see messages.def. */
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

/* One message, with what its frame says. */
struct wire_message {
    enum wire_kind kind;
    uint8_t version;            /* In which it was written, or is to be. */
    uint32_t shard;             /* Of the receiver. */
    uint64_t correlation;       /* An answer has its question's; of a beat: the sender's shard. */
    struct frame_sender sender; /* Between nodes; from and to clients it is zero. */
    struct bytes payload;       /* Whole batches, where the kind has them. */

    union {
#define WIRE_BODY(body, help) struct wire_##body body;
#include "wire/messages.def"
    } as;
};

/* Memory for the rows of decoded messages. It is filled from the front; `used` = 0 empties it. */
struct wire_room {
    uint8_t *data; /* Aligned as by malloc. */
    size_t bytes;
    size_t used;
};

/** Return whether @kind is spoken between nodes, and not with clients. False for unknown ones. */
bool wire_is_peer(uint32_t kind);

/** Return the name of @kind, such as "FETCH_ANSWER"; "UNKNOWN" if there is none. */
const char *wire_kind_name(uint32_t kind);

/** Return the newest version that this program and one that speaks @least to @most have in common;
 * 0: none. */
uint8_t wire_version_common(uint32_t least, uint32_t most);

/** Return the bytes of @message's frame without its payload: the room that wire_encode needs.
 * Borrows. */
size_t wire_head_bytes(const struct wire_message *message);

/**
 * Write @message as a frame to @out, all but the payload, which is to follow the *@ret_bytes bytes
 * written. Borrows.
 *
 * PYR_ERR_TOO_LARGE: @out has too little room, or a text, rows or the frame are above their limit.
 * PYR_ERR_VERSION: the kind is younger than the version, or the version is not spoken here.
 * PYR_ERR_INVALID: there is no such kind, or it has no payload and one was given.
 */
MUST_CHECK enum pyr_err wire_encode(const struct wire_message *message,
                                    struct bytes_mut out,
                                    size_t *ret_bytes,
                                    struct pyr_error *reterr);

/**
 * Read the frame @data, which may hold anything. Texts and payload lie in @data, rows in @room:
 * both are borrowed as long as @ret_message is used.
 *
 * PYR_ERR_CORRUPT: damaged, or not what the table says; the message names field and position.
 * PYR_ERR_VERSION: written in a version that is not spoken here.
 * PYR_ERR_UNSUPPORTED: of a kind that is not known.
 * PYR_ERR_TOO_LARGE: @room is too small; WIRE_ROOM_FACTOR times the header's field_bytes is enough.
 */
MUST_CHECK enum pyr_err wire_decode(struct bytes data,
                                    struct wire_room *room,
                                    struct wire_message *ret_message,
                                    struct pyr_error *reterr);

/** Put @message as one line: its kind, and its fields by name. Borrows. */
void wire_put(const struct wire_message *message, struct text *text);

#endif /* WIRE_MESSAGES_H */
