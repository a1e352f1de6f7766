/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of all features, which the server and the simulator give to their nodes.
 */
#pragma once

#include "node/feature/feature.h"

/* The rows of features.def. */
extern const struct feature_list all_features;
