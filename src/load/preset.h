/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads store and table options from a preset file, such as those in configs/tables.
 *
 * The file is JSON with comments: {"store": {...}, "table": {...}}. Its keys are fields of struct
 * pyr_store_options and struct pyr_kv_options, so an application can copy the same settings.
 */
#pragma once

#include <pyralog/kv.h>

#include "base/err.h"

/** Read the preset file at @path into the store options @store and the key-value table options
 * @table. Options that the file does not set are unchanged. If the file is invalid, return
 * PYR_ERR_INVALID; the message names the bad key or the position of the syntax error. */
enum pyr_err load_preset_read(const char *path,
                              struct pyr_store_options *store,
                              struct pyr_kv_options *table,
                              struct pyr_error *reterr);
