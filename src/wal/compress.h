/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compresses the WAL's copy of a batch with LZ4.
 *
 * A small batch is written twice, to the WAL and to its segment. On a slow device those writes are
 * the limit, and the first copy is read only after a crash. So compressing it trades spare CPU time
 * for bandwidth, and no reader of the log sees a difference.
 *
 * A compressed payload is the u32 size of the batch, followed by one LZ4 block.
 */
#pragma once

#include "base/bytes.h"

/** Compress @batch into @out, which is as large. Return the size of the payload, or 0 if too little
 * would be saved. */
size_t wal_compress(struct bytes batch, struct bytes_mut out);

/** Return the size of the batch in the untrusted @payload, or 0 if that is not valid. */
size_t wal_expanded_bytes(struct bytes payload);

/** Decompress the untrusted @payload into @out. Return whether that fills @out exactly. */
bool wal_expand(struct bytes payload, struct bytes_mut out);
