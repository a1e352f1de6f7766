/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRC32C, a 64-bit hash, and a chained 64-bit digest.
 *
 * CRC32C (Castagnoli, as in Kafka batches) protects all on-disk data. With SSE 4.2, inputs under
 * 256 bytes use the crc32 instruction and larger ones use ISA-L, which is slow below that size.
 * Other CPUs use lookup tables. Dispatch is a branch, to avoid a writable function pointer.
 *
 * The hash is XXH3, which does not resist deliberate collisions. The digest is a hash chain: equal
 * digests imply the same inputs in the same order.
 *
 * Invariants:
 *   SUM-1  All CRC32C implementations agree for every seed, length and alignment.
 *   SUM-2  Computing a CRC incrementally gives the same result however the input is split.
 *   SUM-3  A hash computed over several inputs depends on the bytes of every input and on their
 *          order.
 *   SUM-4  The checksum functions never leave the CPU's vector registers in a state that slows down
 *          the code that runs after them.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/* Inputs of at least this size use ISA-L. */
#define CHECKSUM_ISAL_BYTES_MIN 256

/** Return the CRC32C of @data. @seed_crc is 0, or a previous result to extend. */
uint32_t checksum_crc32c(uint32_t seed_crc, struct bytes data);

/** Return the 64-bit hash of @data with @seed. */
uint64_t checksum_hash64(uint64_t seed, struct bytes data);

/** Add @data to the running 64-bit hash @previous (0 at the start), and return the new hash. */
uint64_t checksum_digest64(uint64_t previous, struct bytes data);

/* -- Individual implementations, exposed for tests -- */

/** Return whether the CPU has an instruction for CRC32C. */
bool checksum_has_instruction(void);

/** Compute checksum_crc32c() with lookup tables, on any CPU. */
uint32_t checksum_crc32c_table(uint32_t seed_crc, struct bytes data);

/** Compute checksum_crc32c() with the crc32 instruction. Requires checksum_has_instruction(). */
uint32_t checksum_crc32c_serial(uint32_t seed_crc, struct bytes data);

/** Compute checksum_crc32c() with ISA-L. Requires checksum_has_instruction(). */
uint32_t checksum_crc32c_isal(uint32_t seed_crc, struct bytes data);
