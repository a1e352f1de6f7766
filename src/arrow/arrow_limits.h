/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits of reading into Arrow. docs/reference/arrow.md states those that users notice.
 */
#pragma once

#include "base/limits.h"

enum {
    /* A value that would need more columns, or deeper ones, becomes JSON text. Arrow's libraries
     * refuse a depth of 64. */
    ARROW_COLUMNS_MAX = 20000,
    ARROW_FIELDS_MAX = 2000, /* In one struct. */
    ARROW_DEPTH_MAX = 32,
    /* Maximum number of digits in a decimal. DuckDB and Polars cannot read wider ones. */
    ARROW_DECIMAL_DIGITS_MAX = 38,

    /* The memory of the columns, the cached layouts, and one parsed JSON value. */
    ARROW_COLUMNS_BYTES_MAX = 64 * MIB,
    ARROW_LAYOUTS_BYTES_MAX = 64 * MIB,
    ARROW_TREE_BYTES_MAX = 1024 * MIB,

    /* A batch ends when it has this size, and one record may have that one. Each value counts as
     * its text and ARROW_VALUE_BYTES, so that these limits also bound the time. */
    ARROW_BATCH_BYTES = 16 * MIB,
    ARROW_RECORD_BYTES_MAX = 1024 * MIB,
    ARROW_VALUE_BYTES = 8,
    ARROW_BATCH_ROWS_DEFAULT = 65536,

    /* The number of records that one call of pyr_arrow_prepare reads. */
    ARROW_PREPARE_RECORDS = 16384,
};
