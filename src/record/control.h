/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pyralog's control batches: the internal entries of a replicated log. Consumers never receive
 * them. Raw offsets count every log entry; record offsets, which users see, skip control batches
 * (partition/log/offsets.h).
 *
 * A control batch has one record and uses one raw offset. As in Kafka, the key is a 2-byte version
 * (0) and a 2-byte type. Kafka's types end at 6, and its clients skip unknown ones; ours start at
 * 100. Each value starts with a 2-byte version (0). All integers are big-endian.
 *
 *   type  meaning            value after the version (field sizes in bytes)
 *   100   current time       milliseconds since 1970 (8), for retention and producer expiry
 *   101   fencing token      token (8); writers with a lower token are locked out
 *   102   rejected append    reason (2), record count (4); written in place of a producer's batch
 *                            to use up its sequence numbers. The batch header holds the producer
 *                            and the first sequence number
 *   103   gap (lost range)   first offset (8), end offset (8), epoch of the last lost batch (4)
 *   104   log start offset   raw offset (8), record offset (8); earlier records may be removed
 *                            once this commits
 *   105   configuration      voters, learners and quorum rules; see
 *                            partition/state/config_history.h
 *   106   tier mark          the fields of struct tier_mark, in order (48)
 *   107   account            account (8) that pays for the memory of new producers
 *   108   producer expiry    account (8), milliseconds since 1970 (8); the account's producers
 *                            that last wrote before that time are forgotten
 *
 * For forward compatibility, a control batch with an unknown type, version or length is ignored.
 * All functions are pure. See docs/reference/formats/control.md.
 *
 * Invariants:
 *   REC-9  control_read returns exactly what control_build encoded.
 */
#pragma once

#include "record/builder.h"
#include "record/offset.h"
#include "record/tier_mark.h"

/* Control batch types. They are stored on disk, so the values must never change. */
enum control_type {
    CONTROL_CLOCK = 100,
    CONTROL_TOKEN = 101,
    CONTROL_REJECTION = 102,
    CONTROL_GAP = 103,
    CONTROL_START = 104,
    CONTROL_CONFIG = 105,
    CONTROL_TIER = 106,
    CONTROL_ACCOUNT = 107,
    CONTROL_EXPIRY = 108,
};

/* Maximum size of a control batch, and the larger maximum for a configuration batch. */
enum { CONTROL_BATCH_BYTES_MAX = 128, CONTROL_CONFIG_BATCH_BYTES_MAX = 1024 };

/* Maximum size of an encoded configuration. */
enum { CONTROL_CONFIG_BYTES_MAX = 800 };

enum { CONTROL_TIER_BYTES = 48 };

/* Why an append was rejected: a stale fencing token, or a wrong expected end offset. Stored on
 * disk, so the values must never change. */
enum control_reason {
    CONTROL_REASON_TOKEN = 1,
    CONTROL_REASON_END = 2,
};

/* Records that a producer's append was rejected. The append still consumes its sequence numbers. */
struct control_rejection {
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t sequence_first;
    int32_t sequence_count; /* At least 1. */
    enum control_reason reason;
};

/* A range of offsets whose records were lost. */
struct control_gap {
    int64_t offset_first;
    int64_t offset_end;
    int32_t epoch; /* Leader epoch of the last lost batch. */
};

/* Forgets the producers of `account` that last wrote before `limit_ms`. */
struct control_expiry {
    uint64_t account;
    int64_t limit_ms;
};

struct control {
    enum control_type type;
    /* For CONTROL_START: the log start offset as users see it, not counting control entries. */
    struct record_offset record_start;

    union {
        int64_t clock_ms;
        int64_t token; /* Not negative. */
        int64_t start; /* Not negative. */
        struct control_rejection rejection;
        struct control_gap gap;
        struct tier_mark tier;
        uint64_t account;
        struct control_expiry expiry;
        /* The encoded membership configuration; points into the batch or the caller's memory. */
        struct bytes config;
    } as;
};

/**
 * Encode @control as a batch with the timestamp @timestamp_ms at the start of @memory, and return
 * the batch. The log assigns its offset and epoch later.
 *
 * @memory must hold CONTROL_BATCH_BYTES_MAX, or CONTROL_CONFIG_BATCH_BYTES_MAX for a configuration.
 */
struct bytes_mut control_build(struct bytes_mut memory,
                               const struct control *control,
                               int64_t timestamp_ms);

/** Encode @mark into the CONTROL_TIER_BYTES at @to. */
void control_put_tier(uint8_t *to, const struct tier_mark *mark);

/** Decode the CONTROL_TIER_BYTES at @from, and return whether they are valid. */
bool control_get_tier(const uint8_t *from, struct tier_mark *ret_mark);

/** Decode @batch into @ret_control, and return whether it is a control batch of a known type.
 * @header must come from @batch. The checksum is not verified, and as.config points into @batch. */
bool control_read(struct bytes batch,
                  const struct batch_header *header,
                  struct control *ret_control);
