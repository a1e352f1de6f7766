/* SPDX-License-Identifier: Apache-2.0 */
#include "server/memory_plan.h"

#include <inttypes.h>

#include "base/assert.h"
#include "partition/partition_limits.h"
#include "protocol/protocol_limits.h"
#include "segment/segment_limits.h"
#include "server/channel_limits.h"
#include "server/server_limits.h"
#include "stats/snapshot.h"
#include "wal/wal_limits.h"

/* Copies of the statistics in memory: three snapshots plus the live counters. */
#define STATS_COPIES 4U

/* Code, stacks and tables. Measured as an idle node's resident memory without its WAL buffers. */
#define OTHER_BYTES ((uint64_t)(24 * MIB))

static void pool_add(struct memory_plan *plan, const char *name, uint64_t bytes)
{
    ASSERT(plan->count < MEMORY_POOLS_MAX);
    plan->pools[plan->count++] = (struct memory_pool){name, bytes};
    plan->total += bytes; /* PLN-1 */
}

/* Add served tables to the otherwise complete @plan, with a quarter more for overwrites. */
static void add_tables(struct memory_plan *plan, uint64_t configured, uint64_t memory_bytes)
{
    plan->spare_bytes = memory_bytes > plan->total ? memory_bytes - plan->total : 0;
    plan->table_bytes = configured;
    if (configured == 0) {
        uint64_t fitting = plan->spare_bytes / 5 * 4;
        plan->table_bytes = align_down(MIN(fitting, memory_bytes / 4), MIB);
    }
    plan->table_pool_bytes = plan->table_bytes / 4 * 5;
    pool_add(plan, "tables", plan->table_pool_bytes);
}

struct memory_plan memory_plan(const struct config *config,
                               uint32_t shards,
                               const struct host *host)
{
    struct memory_plan plan = {.count = 0};
    uint64_t each = shards;

    /* Unflushed appends and recent records of all shards. */
    pool_add(&plan, "cache", (uint64_t)config->node.cache_max_size);
    /* WAL flush buffers, plus one for the largest batch. */
    pool_add(&plan, "wal",
             each * (WAL_GATHER_DEFAULT * (uint64_t)WAL_FLUSH_BYTES_TARGET_DEFAULT +
                     (uint64_t)BATCH_BYTES_MAX));
    /* Direct I/O buffers. */
    pool_add(&plan, "segments",
             each * SEGMENT_DIRECT_BUFFERS_MAX * (uint64_t)SEGMENT_DIRECT_BUFFER_BYTES);
    /* Each compaction's key map and read buffer. */
    pool_add(&plan, "compaction",
             each * COMPACTIONS_MAX * (COMPACT_MAP_BYTES + (uint64_t)SEGMENT_READ_BYTES));
    /* Memory for the incoming and outgoing frames of all connections. */
    pool_add(&plan, "network", (uint64_t)config->node.network_bytes_max);
    /* Decoded Kafka requests and their operations. */
    pool_add(&plan, "requests", CHANNEL_WORKING_BYTES((uint64_t)config->node.network_bytes_max));
    /* Idle client connections, and each shard's buffers for reading and writing them. */
    pool_add(&plan, "connections",
             (uint64_t)config->node.connections_max * CHANNEL_IDLE_BYTES +
                 each * (2 * CHANNEL_READ_BYTES + CHANNEL_LEFTOVER_BYTES_MAX +
                         CHANNEL_CACHED_BYTES_MAX + CHANNEL_GATHER_BYTES));
    pool_add(&plan, "log", (uint64_t)LOGGER_LINES_MAX * LOGGER_LINE_BYTES_MAX);
    pool_add(&plan, "stats", each * STATS_COPIES * sizeof(struct stats_counters));
    /* HTTP requests and responses, and the client through which the API reaches the cluster. */
    pool_add(&plan, "http",
             (uint64_t)HTTP_CONNECTIONS_MAX * HTTP_CONNECTION_BYTES_MAX + HTTP_PAGES_BYTES_MAX +
                 CLIENT_MEMORY_BYTES_DEFAULT);
    if (config->node.remote_url[0]) {
        uint64_t given = (uint64_t)config->node.remote_memory_bytes;
        uint64_t usual = MAX(each, 4) * 64 * MIB;
        plan.remote_bytes = given > 0 ? given : MIN(usual, host->memory_bytes / 16);
        /* A shard can always upload one object, even if that exceeds its share. */
        uint64_t uploads = each * (uint64_t)config->node.remote_object_bytes;
        pool_add(&plan, "remote", MAX(plan.remote_bytes, plan.remote_bytes / 2 + uploads));
    }
    pool_add(&plan, "other", OTHER_BYTES);
    add_tables(&plan, (uint64_t)config->node.table_bytes_max, host->memory_bytes);
    return plan;
}

static void put_amount(uint64_t bytes, struct strbuf *text)
{
    bool is_large = bytes >= (uint64_t)MIB;
    uint64_t unit = is_large ? (uint64_t)MIB : (uint64_t)KIB;
    strbuf_format(text, "%" PRIu64 " %s", (bytes + unit / 2) / unit, is_large ? "MiB" : "KiB");
}

void memory_plan_put(const struct memory_plan *plan, struct strbuf *text)
{
    for (size_t index = 0; index < plan->count; index++) {
        strbuf_format(text, "%s%s ", index > 0 ? " + " : "", plan->pools[index].name);
        put_amount(plan->pools[index].bytes, text);
    }
}

enum pyr_err memory_plan_check(const struct memory_plan *plan,
                               const struct host *host,
                               struct pyr_error *reterr)
{
    if (plan->total <= host->memory_bytes) {
        return PYR_OK;
    }
    char buffer[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    strbuf_put(&text, "the node may use ");
    put_amount(plan->total, &text);
    strbuf_put(&text, " of memory, above the ");
    put_amount(host->memory_bytes, &text);
    strbuf_format(&text, " of %s: lower storage.cache_config.max_size (",
                  host_source_name(host->memory_source));
    memory_plan_put(plan, &text);
    strbuf_put(&text, ")");
    return err_set(reterr, PYR_ERR_NO_MEMORY, "%s", buffer);
}
