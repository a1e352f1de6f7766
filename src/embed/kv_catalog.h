/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The definition of an embedded table: the file "table.indexes" in its log's directory. It marks
 * the log as a table, says whether it is a cache, and lists its secondary indexes. Since it is in
 * that directory, it is deleted and restored with the log. docs/reference/formats/table.md has the
 * format.
 */
#pragma once

#include <pyralog/kv.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "io/io.h"

struct kv_definition {
    struct pyr_kv_index indexes[KV_FIELDS_MAX]; /* Their strings point into `file`. */
    size_t index_count;
    bool is_not_cache; /* False for a cache, and if there is no file, as in version 0.4.0. */
    struct bytes_mut file;
};

/** Unless @options lists indexes, give it those of the table in @dir. They point into the zeroed
 * @definition, which the caller must free with kv_definition_free, even after an error. Errors:
 * PYR_ERR_CORRUPT, PYR_ERR_VERSION, PYR_ERR_IO. */
enum pyr_err kv_definition_apply(struct kv_definition *definition,
                                 struct io *io,
                                 const char *dir,
                                 struct pyr_kv_options *options,
                                 struct pyr_error *reterr);

/** Return PYR_ERR_INVALID if the table in @dir was last opened without is_cache. Other errors are
 * as for kv_definition_apply. */
enum pyr_err kv_definition_check_cache(struct io *io, const char *dir, struct pyr_error *reterr);

/** Free the contents of @definition. */
void kv_definition_free(struct kv_definition *definition, struct io *io);

/** Durably save the @count valid @indexes and @is_cache as the definition of the table in @dir,
 * unless it has that definition already. */
enum pyr_err kv_definition_save(struct io *io,
                                const char *dir,
                                const struct pyr_kv_index *indexes,
                                size_t count,
                                bool is_cache,
                                struct pyr_error *reterr);

/** If the log in @from is a table, give the log in @to the same definition. */
enum pyr_err kv_definition_copy(struct io *io,
                                const char *from,
                                const char *to,
                                struct pyr_error *reterr);
