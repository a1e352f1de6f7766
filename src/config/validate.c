/* SPDX-License-Identifier: Apache-2.0 */
/*
 * W + R > N guarantees that every read quorum overlaps every write quorum. Without it a failover
 * may lose acknowledged records, so the operator must opt in with unclean_election.
 */
#include "config/validate.h"

#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "config/value.h"

/* For each key, the other keys that its validation depends on. */
static const struct {
    const char *path;
    const char *inputs[3];
} dependencies[] = {
    {"replication.quorum.write_quorum",
     {"replication.quorum.replication_factor", "replication.quorum.read_quorum",
      "replication.quorum.unclean_election"}},
    {"replication.quorum.read_quorum", {"replication.quorum.replication_factor"}},
    {"replication.quorum.replication_factor", {"node.cluster_nodes"}},
    {"replication.heartbeat_ms", {"replication.election_timeout_ms"}},
    {"topics.defaults.write_through", {"topics.defaults.sync"}},
    {"storage.segment_config.sync_on_write", {"storage.cache_config.enabled"}},
    {"node.node_id", {"node.cluster_nodes"}},
    {"network.peer_address", {"network.allow_insecure"}},
    {"network.client_address", {"network.allow_insecure"}},
    {"network.http_address", {"network.allow_insecure"}},
};

/* Return whether @path, or a key that its validation depends on, already had its value rejected.
 * Further errors about it would be misleading. */
static bool depends_on_rejected(const struct config_target *target, const char *path)
{
    bool is_rejected = config_is_rejected(target, path);
    for (size_t row = 0; row < sizeof dependencies / sizeof *dependencies; row++) {
        const char *const *inputs = dependencies[row].inputs;
        bool is_match = strcmp(dependencies[row].path, path) == 0;
        for (size_t at = 0; is_match && at < 3 && inputs[at]; at++) {
            is_rejected |= config_is_rejected(target, inputs[at]);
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
    size_t index = 0;
    bool is_found = config_find(target->table, bytes_of_text(path), &index);
    ASSERT(is_found);

    if (depends_on_rejected(target, path)) {
        return;
    }
    config_put_origin(target, index, &message);
    strbuf_format(&message, ": %s: found ", path);
    config_put_value(&target->table->keys[index], target->values, &message);
    strbuf_format(&message, "; allowed: %s", what);
    config_problem_add(problems, &message);
}

/* Default a quorum to the majority. Return false if it exceeds the replication factor. */
static bool resolve_quorum(const struct config_target *target,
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
        return true;
    }
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf what = strbuf_of(buffer, sizeof buffer);
    strbuf_format(&what, "at most replication_factor, which is %" PRId64, replicas);
    config_report_invalid(target, path, what.data, problems);
    return false;
}

static void validate_quorums(struct config_target *target, struct config_problems *problems)
{
    struct config_topic *topic = &((struct config *)target->values)->topic;
    size_t nodes = ((struct config *)target->values)->node.cluster_nodes.count;
    if (topic->replication_factor == 0) {
        if (config_is_rejected(target, "node.cluster_nodes")) {
            config_mark_rejected(target, bytes_of_text("replication.quorum.replication_factor"));
        }
        topic->replication_factor = nodes > REPLICATION_FACTOR_DEFAULT ? REPLICATION_FACTOR_DEFAULT
                                    : nodes > 0                        ? (int64_t)nodes
                                                                       : 1;
    }

    bool has_write =
        resolve_quorum(target, "replication.quorum.write_quorum", &topic->write_quorum, problems);
    bool has_read =
        resolve_quorum(target, "replication.quorum.read_quorum", &topic->read_quorum, problems);
    if (!has_write || !has_read || topic->unclean_election ||
        topic->write_quorum + topic->read_quorum > topic->replication_factor) {
        return; /* CFG-6 */
    }
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf what = strbuf_of(buffer, sizeof buffer);
    strbuf_format(
        &what,
        "write_quorum + read_quorum > replication_factor (%" PRId64
        "), where read_quorum is %" PRId64
        "; or set unclean_election to accept that a failover may lose acknowledged records",
        topic->replication_factor, topic->read_quorum);
    config_report_invalid(target, "replication.quorum.write_quorum", what.data, problems);
}

void config_validate(struct config_target *target, struct config_problems *problems)
{
    ASSERT(target->table == config_table());

    const struct config *config = target->values;
    validate_quorums(target, problems);
    if (config->topic.write_through && config->topic.sync != PYR_SYNC_OS) {
        config_report_invalid(target, "topics.defaults.write_through",
                              "false; true requires topics.defaults.sync = \"os\"", problems);
    }
    if (config->topic.sync_on_write && config->node.cache_enabled) {
        config_report_invalid(target, "storage.segment_config.sync_on_write",
                              "false; true requires storage.cache_config.enabled = false",
                              problems);
    }
}
