/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/broker_facts.h"

#include <inttypes.h>

#include "base/time_units.h"
#include "config/listeners.h"
#include "group/group_limits.h"
#include "node/broker_shard.h"
#include "node/service/settings.h"
#include "protocol/kafka/admin.h"
#include "protocol/protocol_limits.h"
#include "txn/txn_limits.h"
#include "wire/txn.h"

enum { MS_PER_MINUTE = 60000, MS_PER_HOUR = 3600000 };

static void add_fact(struct kafka_facts *facts,
                     const char *name,
                     struct bytes value,
                     enum topic_config_type type)
{
    ASSERT(facts->count < KAFKA_FACTS_MAX);
    facts->rows[facts->count++] = (struct kafka_fact){name, value, type};
}

static void add_number(struct kafka_facts *facts, const char *name, int64_t number)
{
    add_fact(facts, name, kafka_format(facts->call, "%" PRId64, number), TOPIC_CONFIG_TYPE_INT);
}

static void add_list(struct kafka_facts *facts, const char *name, const char *list)
{
    add_fact(facts, name, bytes_of_text(list), TOPIC_CONFIG_TYPE_LIST);
}

static void add_constants(struct kafka_facts *facts)
{
    static const struct {
        const char *name;
        int64_t value;
    } numbers[] = {
        {"socket.request.max.bytes", KAFKA_REQUEST_BYTES_MAX},
        {"connections.max.idle.ms", KAFKA_IDLE_MS},
        {"max.request.partition.size.limit", KAFKA_PAGE_PARTITIONS_MAX},
        {"group.max.size", GROUP_MEMBERS_MAX},
        {"group.consumer.max.size", GROUP_MEMBERS_MAX},
        {"group.consumer.max.session.timeout.ms", GROUP_SESSION_MS_MAX},
        {"group.share.max.session.timeout.ms", GROUP_SESSION_MS_MAX},
        {"group.share.partition.max.record.locks", SHARE_LOCKS_DEFAULT},
        {"group.consumer.max.heartbeat.interval.ms", GROUP_SESSION_MS_MAX},
        {"group.share.max.heartbeat.interval.ms", GROUP_SESSION_MS_MAX},
        {"group.share.min.record.lock.duration.ms", SHARE_LOCK_MS_MIN},
        {"group.share.max.record.lock.duration.ms", GROUP_SESSION_MS_MAX},
        {"group.share.min.delivery.count.limit", 1},
        {"group.share.max.delivery.count.limit", SHARE_DELIVERIES_LIMIT_MAX},
        {"group.share.min.partition.max.record.locks", 1},
        {"group.share.max.partition.max.record.locks", SHARE_LOCKS_LIMIT_MAX},
        {"offset.metadata.max.bytes", WIRE_METADATA_BYTES_MAX},
        {"offsets.retention.check.interval.ms", GROUP_EXPIRY_CHECK_NS / NS_PER_MS},
        {"offsets.topic.num.partitions", OFFSETS_PARTITIONS},
        {"producer.id.expiration.ms", PRODUCER_EXPIRY_MS},
        {"transactional.id.expiration.ms", TXN_IDLE_MS},
        {"transaction.state.log.num.partitions", TXN_PARTITIONS},
    };

    static const struct {
        const char *name;
        const char *value;
        enum topic_config_type type;
    } texts[] = {
        {"process.roles", "broker,controller", TOPIC_CONFIG_TYPE_LIST},
        {"group.consumer.assignors", "uniform,range", TOPIC_CONFIG_TYPE_LIST},
        {"group.share.assignors", "simple", TOPIC_CONFIG_TYPE_LIST},
        {"controlled.shutdown.enable", "true", TOPIC_CONFIG_TYPE_BOOLEAN},
        {"errors.deadletterqueue.topic.name.prefix", "", TOPIC_CONFIG_TYPE_STRING},
        {"errors.deadletterqueue.auto.create.topics.enable", "false", TOPIC_CONFIG_TYPE_BOOLEAN},
        {"log.cleaner.enable", "true", TOPIC_CONFIG_TYPE_BOOLEAN},
        {"transaction.partition.verification.enable", "true", TOPIC_CONFIG_TYPE_BOOLEAN},
        {"transaction.two.phase.commit.enable", "false", TOPIC_CONFIG_TYPE_BOOLEAN},
        /* Web consoles read this to decide which requests they can send. */
        {"inter.broker.protocol.version", "4.4-IV2", TOPIC_CONFIG_TYPE_STRING},
    };

    for (size_t index = 0; index < COUNT_OF(numbers); index++) {
        add_number(facts, numbers[index].name, numbers[index].value);
    }
    for (size_t index = 0; index < COUNT_OF(texts); index++) {
        add_fact(facts, texts[index].name, bytes_of_text(texts[index].value), texts[index].type);
    }
}

/* Add @span_ms in units of @unit_ms, rounded up, or else @unlimited if it is 0. Some tools read
 * only these older names of Kafka. */
static void add_span(struct kafka_facts *facts,
                     const char *name,
                     int64_t span_ms,
                     int64_t unit_ms,
                     int64_t unlimited)
{
    add_number(facts, name,
               span_ms == 0 ? unlimited : MIN(((span_ms - 1) / unit_ms) + 1, INT32_MAX));
}

/* Return the replication factor that the internal topic @name has, or would get from @defaults. */
static int64_t replica_count_of(struct kafka_call *call,
                                const char *name,
                                const struct cluster_topic *defaults)
{
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(call->broker), bytes_of_text(name));

    return (topic ? &topic->topic : defaults)->rules.voter_count;
}

static void add_topic_facts(struct kafka_facts *facts, const struct cluster_topic *defaults)
{
    int64_t retention_ms = topic_config_number(defaults, TOPIC_CONFIG_RETENTION_MS);

    add_number(facts, "default.replication.factor", defaults->rules.voter_count);
    add_span(facts, "log.retention.hours", retention_ms, MS_PER_HOUR, -1);
    add_span(facts, "log.retention.minutes", retention_ms, MS_PER_MINUTE, -1);
    add_span(facts, "log.roll.hours", topic_config_number(defaults, TOPIC_CONFIG_SEGMENT_MS),
             MS_PER_HOUR, INT32_MAX);
    add_number(facts, "offsets.topic.replication.factor",
               replica_count_of(facts->call, OFFSETS_TOPIC, defaults));
    add_number(facts, "transaction.state.log.replication.factor",
               replica_count_of(facts->call, TXN_TOPIC, defaults));
}

static void add_group_protocols(struct kafka_facts *facts)
{
    int64_t choice = service_setting(facts->call->broker, CLUSTER_CONFIG_GROUP_PROTOCOLS);
    const struct topic_config_value value =
        cluster_config_format(CLUSTER_CONFIG_GROUP_PROTOCOLS, choice, false);

    add_fact(facts, "group.coordinator.rebalance.protocols",
             kafka_copy(facts->call, bytes_of_text(value.text)), TOPIC_CONFIG_TYPE_LIST);
}

/* -- Listeners -- */

static const char *protocol_name(bool has_sasl, bool has_tls)
{
    static const char *const names[2][2] = {{"PLAINTEXT", "SSL"}, {"SASL_PLAINTEXT", "SASL_SSL"}};

    return names[has_sasl][has_tls];
}

/* Return the list @list with @first, @separator and @second as one more item. */
static struct bytes append_pair(struct kafka_call *call,
                                struct bytes list,
                                const char *first,
                                const char *separator,
                                const char *second)
{
    size_t bytes = list.count + strlen(first) + strlen(separator) + strlen(second) + sizeof ",";
    struct strbuf text = strbuf_of(KAFKA_NEW(call, char, bytes), bytes);

    strbuf_put_bytes(&text, list);
    strbuf_format(&text, "%s%s%s%s", list.count > 0 ? "," : "", first, separator, second);
    return bytes_of_text(text.data);
}

/* The default listener is named after its security protocol. */
static void add_listeners(struct kafka_facts *facts, const struct broker_node *node)
{
    struct kafka_call *call = facts->call;
    const struct config_node *config = node->configuration;
    const char *name = protocol_name(node->access && node->access->is_enabled,
                                     node->access && node->access->has_tls);
    const char *address = service_kafka_address(call->broker);
    struct bytes advertised = bytes_of_text("");
    struct bytes bound = advertised;
    struct bytes protocols = advertised;

    if (address[0]) {
        advertised = append_pair(call, advertised, name, "://", address);
        bound = append_pair(call, bound, name, "://", config ? config->kafka_address : address);
        protocols = append_pair(call, protocols, name, ":", name);
    }
    if (node->listeners) {
        advertised = append_pair(call, advertised, node->listeners, "", "");
    }
    for (size_t index = 0; config && index < config->kafka_listeners.count; index++) {
        const struct config_listener *listener = &config->kafka_listeners.listeners[index];
        const struct listener_security security = config_listener_security(config, listener);
        bound = append_pair(call, bound, listener->name, "://", listener->address);
        protocols = append_pair(call, protocols, listener->name, ":",
                                protocol_name(security.has_sasl, security.has_tls));
    }
    add_fact(facts, "listeners", bound, TOPIC_CONFIG_TYPE_LIST);
    add_fact(facts, "advertised.listeners", advertised, TOPIC_CONFIG_TYPE_LIST);
    add_fact(facts, "listener.security.protocol.map", protocols, TOPIC_CONFIG_TYPE_STRING);
}

static void add_security(struct kafka_facts *facts, const struct config_node *config)
{
    const struct listener_security security =
        config_listener_security(config, &(struct config_listener){0});
    struct bytes mechanisms = bytes_of_text("");

    for (size_t index = 0; security.has_sasl && security.mechanisms[index]; index++) {
        mechanisms = append_pair(facts->call, mechanisms, security.mechanisms[index], "", "");
    }
    add_fact(facts, "sasl.enabled.mechanisms", mechanisms, TOPIC_CONFIG_TYPE_LIST);
    const char *optional = security.has_tls && security.accepts_cert ? "requested" : "none";
    add_fact(facts, "ssl.client.auth",
             bytes_of_text(security.requires_cert ? "required" : optional),
             TOPIC_CONFIG_TYPE_STRING);
    add_number(facts, "connections.max.reauth.ms", config->reauthenticate_ms);
}

const struct kafka_facts *kafka_broker_facts(struct kafka_call *call,
                                             const struct cluster_topic *defaults)
{
    const struct broker_node *node = broker_node_of(call->broker);
    struct kafka_facts *facts = KAFKA_NEW(call, struct kafka_facts, 1);

    facts->call = call;
    add_number(facts, "broker.id", node->self.node.value);
    add_number(facts, "node.id", node->self.node.value);
    add_fact(facts, "broker.rack", node->rack[0] ? bytes_of_text(node->rack) : (struct bytes){0},
             TOPIC_CONFIG_TYPE_STRING);
    add_list(facts, "log.dir", node->dir->path);
    add_list(facts, "log.dirs", node->dir->path);
    add_number(facts, "num.network.threads", node->dir->shards);
    add_number(facts, "broker.heartbeat.interval.ms", (int64_t)(node->heartbeat_ns / NS_PER_MS));
    add_listeners(facts, node);
    if (node->configuration) {
        add_security(facts, node->configuration);
        add_fact(facts, "remote.log.storage.system.enable",
                 bytes_of_text(node->configuration->remote_url[0] ? "true" : "false"),
                 TOPIC_CONFIG_TYPE_BOOLEAN);
    }
    add_topic_facts(facts, defaults);
    add_group_protocols(facts);
    add_constants(facts);
    return facts;
}
