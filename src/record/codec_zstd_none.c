/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stub that replaces codec_zstd.c in builds without zstd.
 */
#include "record/codec_table.h"

const struct codec_ops codec_ops_zstd = {.decompress = nullptr};
