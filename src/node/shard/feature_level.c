/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/feature_level.h"

#include "node/internal.h"

enum feature_level feature_level_of_version(uint32_t version)
{
    if (version >= 13) {
        return FEATURE_LEVEL_SALVAGE;
    }
    if (version >= 12) {
        return FEATURE_LEVEL_COMPRESSED_WAL;
    }
    return version >= WIRE_VERSION_MIN ? FEATURE_LEVEL_MIN : FEATURE_LEVEL_NONE;
}

bool service_has_feature(const struct broker_shard *broker, enum feature_level level)
{
    return broker->node->identity->feature_level >= level;
}

bool feature_level_admits(const struct broker_node *node, uint32_t version)
{
    return feature_level_of_version(version) >= node->identity->feature_level ||
           MUTANT(old_peer_admitted);
}
