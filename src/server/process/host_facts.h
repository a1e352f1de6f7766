/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel's counters for /debug/host: what a deep diagnosis needs to know about a node's machine
 * and cannot learn from the node's own metrics.
 */
#pragma once

#include "base/json.h"

/** Write each fact into the open object of @json. The value is null if the host does not offer
 * it. @root is prepended to the /proc and /sys paths; pass "" for the real ones. The disk is that
 * of @data_dir, and that of @wal_dir, which may be empty. Blocks briefly. */
void host_put_facts(const char *root, const char *data_dir, const char *wal_dir, struct json *json);
