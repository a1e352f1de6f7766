/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses and formats node.cluster_nodes, which has three forms:
 *
 *   [1, 2, 3]                               one machine; ports follow from the ids
 *   [{"id": 1, "address": "a:9193"}, ...]   explicit peer addresses
 *   1,2,3  or  1=a:9193,2=b:9193            environment and command line
 */
#pragma once

#include "base/json.h"
#include "config/keys.h"

/* A list that is being read. */
struct config_nodes_draft;

/** Call config_nodes_add for each node that @source lists. Return false if @source is invalid. */
typedef bool (*config_nodes_reader)(const void *source, struct config_nodes_draft *draft);

/** Add node @id with a copy of @address (may be empty). Return false if @id is invalid or a
 * duplicate, the address is too long, or the list is full. */
bool config_nodes_add(struct config_nodes_draft *draft, int64_t id, struct bytes address);

/** Return the index of the node @id in @nodes, or `count` if it is not there. */
size_t config_nodes_find(const struct config_nodes *nodes, int64_t id);

/** Set @key to the nodes that @read finds in @source. It is called twice, first only to check them.
 * Return false and change nothing if it fails, @key is not a node list, or only some nodes have
 * addresses. */
bool config_set_nodes(const struct config_key *key,
                      void *values,
                      config_nodes_reader read,
                      const void *source);

/** Set @key from @text, either "1,2,3" or "1=host:port,...". Return false if it is invalid. */
bool config_parse_nodes(const struct config_key *key, void *values, const char *text);

/** Write @nodes as the array @name. */
void config_put_nodes(const struct config_nodes *nodes, struct json *json, const char *name);
