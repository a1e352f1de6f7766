/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/preset - options of a store and a table out of a file, such as those in configs/tables.
 *
 * The file is JSON with comments: {"store": {...}, "table": {...}}, whose keys are the fields of
 * struct pyr_store_options and struct pyr_kv_options. Whoever is content with a preset sets the
 * same fields in a program.
 *
 * Threads: the one that calls.
 */
#ifndef LOAD_PRESET_H
#define LOAD_PRESET_H

#include <pyralog/kv.h>

#include "base/err.h"

/** Read the file @path into @store and @table; what it does not name stays. PYR_ERR_INVALID names
 * the key, or where the file ceases to be JSON. */
MUST_CHECK enum pyr_err load_preset_read(const char *path,
                                         struct pyr_store_options *store,
                                         struct pyr_kv_options *table,
                                         struct pyr_error *reterr);

#endif /* LOAD_PRESET_H */
