/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The JSON trees of base/json_node.h in the memory that schemas use: they are parsed into a region,
 * and printed into an outbuf.
 */
#pragma once

#include "base/json_node.h"
#include "io/region.h"
#include "schema/codec/outbuf.h"

/** Parse the untrusted @text into @region. The nodes also point into @text. Fails with
 * PYR_ERR_INVALID, or with PYR_ERR_TOO_LARGE if @region is full. */
enum pyr_err json_tree_parse(struct bytes text,
                             struct region *region,
                             struct json_node **ret_root,
                             struct pyr_error *reterr);

/** Return about the most memory that json_tree_parse takes for @text. */
size_t json_tree_bytes(struct bytes text);

/** Sort the members of every object in @root by name. Sets @region->has_failed without memory. */
void json_tree_sort(struct json_node *root, struct region *region);

/** Append @root to @out, without white space. */
void json_tree_put(struct outbuf *out, const struct json_node *root);
