/* SPDX-License-Identifier: Apache-2.0 */
#include "monitor/host/feature.h"

#include "monitor/host/memory_holders.h"
#include "monitor/host/status.h"

extern const struct feature monitor_feature;

static const struct op_handler monitor_handlers[] = {
    {OP_QUORUM, .start = metadata_quorum_start},
    {OP_NODE_STATUS, .start = node_status_start},
    {OP_LOG_USAGE, .start = log_usage_start},
};

const struct feature monitor_feature = {
    .handlers = monitor_handlers,
    .handler_count = COUNT_OF(monitor_handlers),
    .shard_bytes = sizeof(struct memory_holders),
    .check_health = memory_holders_check,
};
