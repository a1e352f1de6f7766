/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Served tables as a feature of the node.
 */
#pragma once

#include "node/feature/feature.h"

extern const struct feature table_feature;
