/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The secondary indexes of a table; see kv.h.
 */
#ifndef PYRALOG_TABLE_H
#define PYRALOG_TABLE_H

#include <pyralog/base.h>

/* The type of field that a secondary index is built on. */
enum pyr_kv_index_kind {
    PYR_KV_INDEX_TEXT = 0,   /* A string in a JSON value. The first 1024 bytes are indexed. */
    PYR_KV_INDEX_NUMBER = 1, /* A number in a JSON value, compared as an exact decimal. */
    PYR_KV_INDEX_BYTES = 2,  /* A fixed byte range of the value. */
};

/* The definition of a secondary index. Values in which the field is missing or has another type are
 * not indexed. */
struct pyr_kv_index {
    const char *name;
    enum pyr_kv_index_kind kind;
    const char *field; /* JSON field, such as "city", or "address.city" for a nested one. */
    size_t first;      /* PYR_KV_INDEX_BYTES: offset of the indexed bytes within the value. */
    size_t bytes;      /* PYR_KV_INDEX_BYTES: number of indexed bytes, 1 to 1024. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[2];
};

#endif /* PYRALOG_TABLE_H */
