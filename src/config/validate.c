/* SPDX-License-Identifier: Apache-2.0 */
#include "config/validate.h"

#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "config/value.h"

/* For each key, the other key that its validation depends on. */
static const struct {
    const char *path;
    const char *input;
} dependencies[] = {
    {"replication.quorum.write_quorum", "replication.quorum.replication_factor"},
    {"replication.quorum.read_quorum", "replication.quorum.replication_factor"},
    {"replication.heartbeat_ms", "replication.election_timeout_ms"},
    {"storage.segment_config.sync_on_write", "topics.defaults.sync"},
    {"node.node_id", "node.cluster_nodes"},
    {"network.peer_address", "network.allow_insecure"},
    {"network.client_address", "network.allow_insecure"},
    {"network.kafka_address", "network.allow_insecure"},
    {"network.http_address", "network.allow_insecure"},
};

/* Return whether an invalid value was already reported for the key @path, or for a key that @path
 * is validated against. Further errors about @path would be misleading. */
static bool depends_on_rejected(const struct config_target *target, const char *path)
{
    bool is_rejected = config_is_rejected(target, path);
    for (size_t row = 0; row < COUNT_OF(dependencies); row++) {
        if (strcmp(dependencies[row].path, path) == 0) {
            is_rejected |= config_is_rejected(target, dependencies[row].input);
        }
    }
    return is_rejected;
}

void config_report_invalid(const struct config_target *target,
                           const char *path,
                           const char *what,
                           struct config_problems *problems)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf message = strbuf_of(buffer, sizeof buffer);
    size_t index = config_index(path);

    if (depends_on_rejected(target, path)) {
        return;
    }
    config_put_origin(target, index, &message);
    strbuf_format(&message, ": %s: found ", path);
    config_put_value(&target->table->keys[index], target->values, &message);
    strbuf_format(&message, "; allowed: %s", what);
    config_problem_add(problems, &message);
}

/* Default a quorum to the majority. Report it if it exceeds the replication factor (CFG-6). */
static void resolve_quorum(const struct config_target *target,
                           const char *path,
                           int64_t *quorum,
                           struct config_problems *problems)
{
    const struct config *config = target->values;
    int64_t replicas = config->topic.replication_factor;

    if (*quorum == 0) {
        *quorum = replicas / 2 + 1;
    }
    if (*quorum <= replicas) {
        return;
    }
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf what = strbuf_of(buffer, sizeof buffer);
    strbuf_format(&what, "at most replication_factor, which is %" PRId64, replicas);
    config_report_invalid(target, path, what.data, problems);
}

static void validate_quorums(struct config_target *target, struct config_problems *problems)
{
    struct config *config = target->values;
    struct config_topic *topic = &config->topic;
    size_t nodes = config->node.cluster_nodes.count;
    config->has_growing_quorums =
        topic->replication_factor == 0 && topic->write_quorum == 0 && topic->read_quorum == 0;
    if (topic->replication_factor == 0) {
        if (config_is_rejected(target, "node.cluster_nodes")) {
            config_mark_rejected(target, bytes_of_text("replication.quorum.replication_factor"));
        }
        topic->replication_factor = MIN(MAX((int64_t)nodes, 1), REPLICATION_FACTOR_DEFAULT);
    }

    resolve_quorum(target, "replication.quorum.write_quorum", &topic->write_quorum, problems);
    resolve_quorum(target, "replication.quorum.read_quorum", &topic->read_quorum, problems);
}

static struct config_origin *origin_of(const struct config_target *target, const char *path)
{
    return &target->origins[config_index(path)];
}

/* Derive the sync policy from sync_on_write, if that key is set. If topics.defaults.sync
 * contradicts it, the source with the higher precedence wins. */
static void resolve_sync(struct config_target *target, struct config_problems *problems)
{
    struct config *config = target->values;
    struct config_topic *topic = &config->topic;
    const struct config_origin *asked = origin_of(target, "storage.segment_config.sync_on_write");
    struct config_origin *policy = origin_of(target, "topics.defaults.sync");
    struct config_origin *interval = origin_of(target, "topics.defaults.sync_interval_ms");
    bool has_effect = topic->sync_on_write || config->node.cache_enabled;
    if (asked->source == CONFIG_SOURCE_DEFAULT || asked->is_rejected || !has_effect) {
        return;
    }
    bool is_contradicted = topic->sync_on_write != (topic->sync == PYR_SYNC_ALWAYS);
    if (is_contradicted && policy->source == asked->source) {
        config_report_invalid(target, "storage.segment_config.sync_on_write",
                              "a value that agrees with topics.defaults.sync: true for \"always\", "
                              "false otherwise; or remove one of the two keys",
                              problems);
    } else if (is_contradicted && policy->source < asked->source) {
        topic->sync = topic->sync_on_write ? PYR_SYNC_ALWAYS : PYR_SYNC_BATCH;
        *policy = *asked;
    }
    if (!topic->sync_on_write && interval->source == CONFIG_SOURCE_DEFAULT) {
        int64_t buffer_ms = config->node.max_buffer_time_ms;
        topic->sync_interval_ms = buffer_ms > 0 ? buffer_ms : 1;
        *interval = *origin_of(target, "storage.cache_config.max_buffer_time_ms");
    }
}

static void validate_session_bounds(const struct config_target *target,
                                    struct config_problems *problems)
{
    const struct config *config = target->values;
    int64_t most = config->node.classic_session_ms_max;
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf what = strbuf_of(buffer, sizeof buffer);

    if (config->node.classic_session_ms_min > most) {
        strbuf_format(&what, "at most groups.classic_session_ms_max, which is %" PRId64, most);
        config_report_invalid(target, "groups.classic_session_ms_min", what.data, problems);
    }
}

void config_validate(struct config_target *target, struct config_problems *problems)
{
    ASSERT(target->table == config_table());

    validate_quorums(target, problems);
    resolve_sync(target, problems);
    validate_session_bounds(target, problems);
}
