/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stub that replaces codec_snappy.c in builds without snappy.
 */
#include "record/codec_table.h"

const struct codec_ops codec_ops_snappy = {.decompress = nullptr};
