/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the keys of the objects in a list, such as node.cluster_nodes, so that an error can name
 * the key that is wrong.
 */
#pragma once

#include "base/json_node.h"
#include "base/strbuf.h"
#include "config/keys.h"

/** Look in the objects of the JSON array @list for a key that is not among @fields, or that repeats
 * an earlier one. Return the first such member, and append what is wrong with it to @what. Return
 * NULL if there is none. */
const struct json_node *config_find_wrong_key(const struct config_table *fields,
                                              const struct json_node *list,
                                              struct strbuf *what);
