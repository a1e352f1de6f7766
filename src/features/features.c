/* SPDX-License-Identifier: Apache-2.0 */
#include "features/features.h"

#define FEATURE(name) extern const struct feature name##_feature;
#include "features/features.def"

static const struct feature *const feature_rows[] = {
#define FEATURE(name) &name##_feature,
#include "features/features.def"
};

enum { FEATURE_COUNT = sizeof feature_rows / sizeof(const struct feature *) };

static_assert((int)FEATURE_COUNT <= FEATURES_MAX, "the node has a slot for each feature");

const struct feature_list all_features = {feature_rows, FEATURE_COUNT};
