/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives a native request for a topic the settings that tests commonly vary.
 */
#pragma once

#include "wire/topic_row.h"

enum { SIM_TABLE_OFF = 1, SIM_TABLE_ON = 2 };

enum { SIM_SETTINGS_MAX = 16 };

/* The numbers of settings (wire/topic_config.h). Except for `sync`, a request omits those that are
 * zero. */
struct sim_settings {
    uint32_t replication_factor;
    uint32_t write_quorum;
    uint32_t read_quorum;
    uint8_t sync;
    uint32_t sync_interval_ms;
    uint64_t segment_bytes;
    uint64_t retention_ms;
    uint64_t retention_bytes;
    uint8_t cleanup_policy;
    uint64_t max_compaction_lag_ms;
    uint64_t tombstone_retention_ms;
    uint32_t dirty_percent;
    uint8_t table; /* SIM_TABLE_OFF or SIM_TABLE_ON. */
    uint64_t table_memory_bytes;
    struct bytes table_indexes;
};

/** Put @settings into @request, a TOPIC_CREATE or TOPIC_ALTER. The request is valid until the next
 * call. */
void sim_put_settings(struct wire_message *request, struct sim_settings settings);

/** Split @text, which has "name=value" pairs separated by spaces, into at most
 * SIM_SETTINGS_MAX @ret_changes that point into it. Return their number. */
uint32_t sim_parse_settings(const char *text, struct wire_config_change *ret_changes);
