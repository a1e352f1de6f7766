/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The self-verifying record values that pyralog-load appends.
 *
 * A stream is the sequence of records that one writer appends to one partition during one run. Its
 * records are numbered from 0, so a reader can detect missing, duplicated and reordered ones. All
 * fields are little-endian:
 *
 *    0  4  "PYRL"
 *    4  4  run ID, chosen at random when pyralog-load starts
 *    8  4  stream number within the run
 *   12  4  CRC32C of all other bytes of the value
 *   16  8  sequence number within the stream
 *   24  8  scheduled time of the append, in nanoseconds of the monotonic clock
 *   32     filler
 *
 * Invariants:
 *   LDR-1  A record value written by the load generator fails verification if one of its bytes is
 *          changed.
 */
#pragma once

#include "base/bytes.h"

enum { LOAD_RECORD_BYTES_MIN = 32 };

struct load_record {
    uint32_t run;
    uint32_t stream;
    uint64_t sequence;
    uint64_t sent_ns;
};

enum load_record_kind {
    LOAD_RECORD_GOOD,
    LOAD_RECORD_FOREIGN, /* Not written by pyralog-load: too short, or no magic number. */
    LOAD_RECORD_DAMAGED, /* The checksum does not match. */
};

/** Write the header and checksum of a test record to the start of @data, which has at least
 * LOAD_RECORD_BYTES_MIN bytes. Fill the rest of @data first, because the checksum covers it. */
void load_record_put(struct bytes_mut data, const struct load_record *record);

/** Parse the value @data. @ret_record is set only if the result is LOAD_RECORD_GOOD. */
enum load_record_kind load_record_get(struct bytes data, struct load_record *ret_record);
