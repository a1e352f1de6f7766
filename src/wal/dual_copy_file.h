/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The framing of the WAL's `checkpoint` and `run` files, which are mirrored (io/mirror.h).
 *
 * The second copy keeps one bad sector from preventing startup. The previous version is not kept:
 * the WAL files that it refers to may have been recycled, so falling back to it would silently lose
 * records.
 *
 *   +--------+------+-------+
 *   | header | body | zeros |      whole blocks; a reader ignores whatever follows the body
 *   +--------+------+-------+
 *
 *   header:  0 u32 magic   4 u16 version   6 u16 kind   8 16 storage id   24 u32 shard
 *           28 u32 zero   32 u64 body bytes   40 u64 checksum of 0 to 40 and the body
 *
 * Threads: any; blocks.
 */
#pragma once

#include "wal/format.h"

struct io;

#define WAL_DUAL_FILE_HEADER_BYTES 48

enum wal_dual_file_kind {
    WAL_DUAL_FILE_CHECKPOINT = 1,
    WAL_DUAL_FILE_RUN = 2,
};

/* A dual-copy file loaded into memory. */
struct wal_dual_file {
    uint8_t *memory;
    struct wal_identity identity; /* Identifies the WAL that owns this file; its file_bytes is 0. */
    struct bytes body;            /* Points into `memory`. */
    uint32_t copies_bad;          /* 0 or 1. */
};

/** Return the size of one copy, including padding, for a
 * body of @body_bytes. */
uint64_t wal_dual_file_image_bytes(uint64_t body_bytes);

/** Write the header of @image and zero its padding. The body must already be at offset
 * WAL_DUAL_FILE_HEADER_BYTES, and image.count must be wal_dual_file_image_bytes(@body_bytes). */
void wal_dual_file_seal(struct bytes_mut image,
                        enum wal_dual_file_kind kind,
                        const struct wal_identity *identity,
                        uint64_t body_bytes);

/** Replace the @kind file in @dir like io_mirror_write(). @image must have been prepared by
 * wal_dual_file_seal(). Blocks. */
enum pyr_err wal_dual_file_write(struct io *io,
                                 const char *dir,
                                 enum wal_dual_file_kind kind,
                                 struct bytes image,
                                 struct pyr_error *reterr);

/**
 * Read the @kind file in @dir (TWIN-2). The caller must free the result with
 * wal_dual_file_free(). Blocks.
 *
 * Errors: PYR_ERR_NOT_FOUND, PYR_ERR_CORRUPT if both copies are bad, PYR_ERR_VERSION, and
 * PYR_ERR_FOREIGN if the storage ID or shard differs from @identity. Offline inspection passes
 * NULL, and a bad copy is then not rewritten.
 */
enum pyr_err wal_dual_file_read(struct io *io,
                                const char *dir,
                                enum wal_dual_file_kind kind,
                                const struct wal_identity *identity,
                                struct wal_dual_file *ret_loaded,
                                struct pyr_error *reterr);

/** Free the result of wal_dual_file_read(). Accepts a zeroed @loaded. */
void wal_dual_file_free(struct io *io, struct wal_dual_file *loaded);
