/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compresses data with each codec's reference library, as other Kafka clients do.
 */
#pragma once

#include "base/bytes.h"

/* A compression format used by some Kafka client. */
enum pack_format {
    PACK_GZIP,
    PACK_SNAPPY_RAW,
    PACK_SNAPPY_JAVA,
    PACK_LZ4_JAVA,     /* Independent 64 KiB blocks, no options (FLG 0x60). */
    PACK_LZ4_DEFAULTS, /* liblz4's defaults: linked blocks (FLG 0x40). */
    PACK_LZ4_CHECKED,  /* All checksums, and 4 MiB blocks. */
    PACK_ZSTD,
    PACK_ZSTD_STREAM, /* No declared content size, as from the Java client. */
    PACK_FORMAT_COUNT,
};

/** Return the codec that @format uses. */
int pack_codec(enum pack_format format);

/** Compress @data in the format @format. The caller must free the result. */
struct bytes_mut pack(enum pack_format format, struct bytes data);
