/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses the definitions of a served table's secondary indexes, which are stored as text in the
 * topic's configuration. Nodes and clients read the same text:
 *
 *     city:text:address.city,age:number,head:bytes:0:8
 *
 * Each definition is NAME:text[:FIELD], NAME:number[:FIELD] or NAME:bytes:FIRST:COUNT. FIELD
 * defaults to NAME.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "pyralog/table.h"

/* The maximum length of all definitions of a table. */
#define TABLE_INDEXES_BYTES_MAX 255

/* Do not copy this struct: the strings of `items` point into `text`. */
struct table_indexes {
    struct pyr_kv_index items[KV_FIELDS_MAX];
    size_t count;
    char text[TABLE_INDEXES_BYTES_MAX + 1];
};

/** Parse the untrusted @text, which may be empty, into @indexes. Returns PYR_ERR_INVALID if a
 * definition is malformed; @indexes then has the definitions that precede it. */
enum pyr_err table_indexes_parse(struct bytes text,
                                 struct table_indexes *indexes,
                                 struct pyr_error *reterr);
