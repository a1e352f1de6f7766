/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Served tables as a feature of the node. The state for the whole node, which the server passes to
 * feature_set_node_state, is a struct table_pool.
 */
#pragma once

#include "node/feature/feature.h"
#include "table/memory.h"

extern const struct feature table_feature;
