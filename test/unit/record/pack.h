/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compresses data with each codec's reference library, as other Kafka clients do.
 */
#ifndef RECORD_PACK_H
#define RECORD_PACK_H

#include "base/bytes.h"

/* A compression format used by some Kafka client. */
enum pack_way {
    PACK_WAY_GZIP,
    PACK_WAY_SNAPPY_RAW,
    PACK_WAY_SNAPPY_JAVA,
    PACK_WAY_LZ4_JAVA,     /* Independent 64 KiB blocks, no options (FLG 0x60). */
    PACK_WAY_LZ4_DEFAULTS, /* liblz4's defaults: linked blocks (FLG 0x40). */
    PACK_WAY_LZ4_CHECKED,  /* All checksums, and 4 MiB blocks. */
    PACK_WAY_ZSTD,
    PACK_WAY_ZSTD_STREAM, /* No declared content size, as from the Java client. */
    PACK_WAY_END,
};

/** Return the codec that @way uses. */
int pack_codec(enum pack_way way);

/** Compress @data in the format @way. The caller must free the result. */
struct bytes_mut pack(enum pack_way way, struct bytes data);

#endif /* RECORD_PACK_H */
