/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One served table in memory, behind the functions of pyralog/kv.h that the schema registry uses.
 * Every name connects to it. It has one writer, so it ignores the conditions of writes.
 */
#pragma once

#include "base/bytes.h"

struct fake_row {
    struct bytes key; /* A NUL follows it. */
    struct bytes value;
    bool was_replaced; /* A write has changed its value. */
};

/** Remove all rows. */
void fake_table_reset(void);

/** Return the row at @index in the order of the keys, or NULL after the last. */
const struct fake_row *fake_table_row(size_t index);

/** Return the row with @key, or NULL. */
const struct fake_row *fake_table_find(struct bytes key);
