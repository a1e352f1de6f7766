/* SPDX-License-Identifier: Apache-2.0 */
#include "settings/kafka_variables.h"

#include <ctype.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/json.h"
#include "base/parse.h"
#include "config/override.h"
#include "metadata/cluster_config.h"

#define PREFIX         "KAFKA_"
#define BITNAMI_PREFIX "KAFKA_CFG_"
#define IMAGE_DATA_DIR "/var/lib/pyralog/data"
#define KAFKA_DATA_DIR "/var/lib/kafka/data"

enum { LIST_BYTES_MAX = 4096, NATIVE_PORT = 9192, MS_PER_MINUTE = 60000 };

/* The variables that say where nodes listen. They make sense only together. */
enum network_variable {
    LISTENERS,
    ADVERTISED,
    PROTOCOLS,
    CONTROLLERS,
    VOTERS,
    ROLES,
    NETWORK_COUNT
};

static const char *const network_names[NETWORK_COUNT] = {
    [LISTENERS] = "KAFKA_LISTENERS",
    [ADVERTISED] = "KAFKA_ADVERTISED_LISTENERS",
    [PROTOCOLS] = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
    [CONTROLLERS] = "KAFKA_CONTROLLER_LISTENER_NAMES",
    [VOTERS] = "KAFKA_CONTROLLER_QUORUM_VOTERS",
    [ROLES] = "KAFKA_PROCESS_ROLES",
};

/* The variables that are not cluster settings. Of two for the same key, the later one wins, and a
 * cluster setting such as log.retention.ms wins over both. */
static const struct plain_variable {
    const char *name;
    const char *key;
    int64_t unit_ms; /* If not 0, the value is a time in this unit, and negative for no limit. */
} plain_variables[] = {
    {"KAFKA_BROKER_ID", "node.node_id", 0},
    {"KAFKA_NODE_ID", "node.node_id", 0},
    {"KAFKA_BROKER_RACK", "node.rack", 0},
    {"KAFKA_LOG_DIR", "node.data_dir", 0},
    {"KAFKA_LOG_DIRS", "node.data_dir", 0},
    {"KAFKA_DEFAULT_REPLICATION_FACTOR", "replication.quorum.replication_factor", 0},
    {"KAFKA_LOG_RETENTION_HOURS", "topics.defaults.retention_ms", INT64_C(60) * MS_PER_MINUTE},
    {"KAFKA_LOG_RETENTION_MINUTES", "topics.defaults.retention_ms", MS_PER_MINUTE},
};

struct translation {
    struct config_target *target;
    struct config_problems *problems;
    struct bytes network[NETWORK_COUNT]; /* Empty if not set. */
    bool may_have_peers;
};

static const char *value_of(const char *const *environment, const char *name)
{
    for (; *environment; environment++) {
        if (strncmp(*environment, name, strlen(name)) == 0 && (*environment)[strlen(name)] == '=') {
            return *environment + strlen(name) + 1;
        }
    }
    return "";
}

static void set_key(struct translation *translation,
                    const char *name,
                    const char *key,
                    const char *value)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf where = strbuf_of(buffer, sizeof buffer);

    strbuf_format(&where, "%s (%s)", name, key);
    config_assign(translation->target,
                  (struct config_assignment){bytes_of_text(key), value, CONFIG_SOURCE_ENVIRONMENT},
                  &where, translation->problems);
}

static void refuse(struct translation *translation, const char *name, const char *reason)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf message = strbuf_of(buffer, sizeof buffer);

    strbuf_format(&message, "%s: %s", name, reason);
    config_problem_add(translation->problems, &message);
}

/* -- Lists -- */

/* Remove the text up to the first @separator from *@rest, and return it without spaces. */
static struct bytes take_item(struct bytes *rest, char separator)
{
    const uint8_t *end = rest->count > 0 ? memchr(rest->data, separator, rest->count) : nullptr;
    struct bytes item = {rest->data, end ? (size_t)(end - rest->data) : rest->count};

    *rest = bytes_after(*rest, item.count + (end != nullptr));
    while (item.count > 0 && isspace(item.data[0])) {
        item = bytes_after(item, 1);
    }
    while (item.count > 0 && isspace(item.data[item.count - 1])) {
        item.count--;
    }
    return item;
}

/* Return whether @list has an item @name or "@name:VALUE", and store the value in *@ret_value. */
static bool find_item(struct bytes list, struct bytes name, struct bytes *ret_value)
{
    while (list.count > 0) {
        struct bytes item = take_item(&list, ',');
        if (bytes_equal(take_item(&item, ':'), name)) {
            *ret_value = item;
            return true;
        }
    }
    return false;
}

struct endpoint {
    char text[CONFIG_TEXT_BYTES_MAX];
};

/* Return the "host:port" in @url, which is "//host:port". Use @host if it has none, or if
 * @replaces_host is set. */
static struct endpoint endpoint_of(struct bytes url, const char *host, bool replaces_host)
{
    struct bytes address = bytes_after(url, MIN(url.count, strlen("//")));
    const uint8_t *colon = address.count > 0 ? memrchr(address.data, ':', address.count) : nullptr;
    struct endpoint endpoint = {""};
    struct strbuf text = strbuf_of(endpoint.text, sizeof endpoint.text);

    if (colon && (replaces_host || colon == address.data)) {
        strbuf_put(&text, host);
        address = bytes_after(address, (size_t)(colon - address.data));
    }
    strbuf_put_bytes(&text, address);
    return endpoint;
}

/* -- Listeners -- */

static bool is_plaintext(const struct translation *translation, struct bytes listener)
{
    struct bytes protocol = listener;

    (void)find_item(translation->network[PROTOCOLS], listener, &protocol);
    return bytes_equal(protocol, bytes_of_text("PLAINTEXT"));
}

/* The first listener for clients becomes network.kafka_address, and the others keep their names.
 * As in Confluent's image, the advertised listeners are enough. */
static void apply_listeners(struct translation *translation)
{
    const struct bytes *network = translation->network;
    enum network_variable source = network[LISTENERS].count > 0 ? LISTENERS : ADVERTISED;
    const char *variable = network_names[source];
    char buffer[LIST_BYTES_MAX];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    struct json named = {.text = &text};
    size_t count = 0;

    json_begin_array(&named, nullptr);
    for (struct bytes rest = network[source]; rest.count > 0;) {
        struct bytes url = take_item(&rest, ',');
        const struct bytes name = take_item(&url, ':');
        struct bytes advertised_url = url;
        if (find_item(network[CONTROLLERS], name, &(struct bytes){0})) {
            continue;
        }
        if (!is_plaintext(translation, name)) {
            refuse(translation, variable,
                   "only PLAINTEXT listeners can be translated; for TLS and logins, remove the "
                   "variable and see docs/guides/security.md");
            return;
        }
        (void)find_item(network[ADVERTISED], name, &advertised_url);
        const struct endpoint address = endpoint_of(url, "0.0.0.0", source == ADVERTISED);
        const struct endpoint advertised = endpoint_of(advertised_url, "localhost", false);
        if (count++ == 0) {
            set_key(translation, variable, "network.kafka_address", address.text);
            set_key(translation, variable, "network.kafka_advertised_address", advertised.text);
            continue;
        }
        json_begin_object(&named, nullptr);
        json_put_string(&named, "name", name);
        json_put_text(&named, "address", address.text);
        json_put_text(&named, "advertised_address", advertised.text);
        json_end(&named);
    }
    json_end(&named);
    if (count > 1) {
        set_key(translation, variable, "network.kafka_listeners", buffer);
    }
}

/* The voters become the nodes of the cluster, which replicate over the controllers' port. */
static void apply_voters(struct translation *translation)
{
    const char *variable = network_names[VOTERS];
    int64_t own_id = ((const struct config *)translation->target->values)->node.node_id;
    struct bytes rest = translation->network[VOTERS];
    char buffer[LIST_BYTES_MAX];
    struct strbuf nodes = strbuf_of(buffer, sizeof buffer);
    char own[sizeof "-9223372036854775808"];

    if (!memchr(rest.data, ',', rest.count)) {
        return; /* A single node needs no list. */
    }
    (void)snprintf(own, sizeof own, "%" PRId64, own_id);
    while (rest.count > 0) {
        struct bytes address = take_item(&rest, ',');
        const struct bytes id = take_item(&address, '@');
        strbuf_format(&nodes, "%s%.*s=%.*s", nodes.count > 0 ? "," : "", (int)id.count,
                      (const char *)id.data, (int)address.count, (const char *)address.data);
        if (bytes_equal(id, bytes_of_text(own))) {
            const struct bytes host = take_item(&address, ':');
            struct endpoint endpoint;
            (void)snprintf(endpoint.text, sizeof endpoint.text, "0.0.0.0:%.*s", (int)address.count,
                           (const char *)address.data);
            set_key(translation, variable, "network.peer_address", endpoint.text);
            (void)snprintf(endpoint.text, sizeof endpoint.text, "%.*s:%d", (int)host.count,
                           (const char *)host.data, NATIVE_PORT);
            set_key(translation, variable, "network.advertised_address", endpoint.text);
        }
    }
    set_key(translation, variable, "node.cluster_nodes", buffer);
}

static void check_roles(struct translation *translation)
{
    struct bytes roles = translation->network[ROLES];

    if (roles.count > 0 && (!find_item(roles, bytes_of_text("broker"), &(struct bytes){0}) ||
                            !find_item(roles, bytes_of_text("controller"), &(struct bytes){0}))) {
        refuse(translation, network_names[ROLES],
               "every Pyralog node is both broker and controller; set it to broker,controller, and "
               "list all nodes in KAFKA_CONTROLLER_QUORUM_VOTERS");
    }
}

/* Kafka has other ways to find the rest of its cluster. Ignoring them would silently turn each node
 * into a cluster of its own. */
static void check_discovery(struct translation *translation, const char *const *environment)
{
    const char *controllers = "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS";
    const char *zookeeper = "KAFKA_ZOOKEEPER_CONNECT";
    const char *advice = "Pyralog cannot find the other nodes this way; list all nodes in "
                         "KAFKA_CONTROLLER_QUORUM_VOTERS, or remove this variable if there is one";
    int64_t own_id = ((const struct config *)translation->target->values)->node.node_id;

    if (translation->network[VOTERS].count > 0) {
        return;
    }
    if (strchr(value_of(environment, controllers), ',')) {
        refuse(translation, controllers, advice);
    } else if (value_of(environment, zookeeper)[0] && own_id > 1) {
        refuse(translation, zookeeper, advice);
    }
}

/* -- Other settings -- */

/* Some Kafka images keep their data in KAFKA_DATA_DIR by default, so a compose file may mount its
 * volume there without naming it in a variable. */
static void apply_mounted_volume(struct translation *translation)
{
    const struct config_node *node = &((const struct config *)translation->target->values)->node;
    struct statx status;

    if (strcmp(node->data_dir, IMAGE_DATA_DIR) == 0 &&
        statx(AT_FDCWD, KAFKA_DATA_DIR, 0, 0, &status) == 0 &&
        (status.stx_attributes & STATX_ATTR_MOUNT_ROOT)) {
        set_key(translation, "the mounted volume", "node.data_dir", KAFKA_DATA_DIR);
    }
}

/* Kafka's usual ids 0 and 1001 are out of range here, but nothing depends on a single node's id. */
static bool ignores_id(const struct translation *translation, const char *value)
{
    const struct parse_range too_high = {EPOCH_NODES, INT32_MAX};
    bool is_too_high = parse_number(value, too_high, &(int64_t){0}, nullptr) == PYR_OK;

    return strcmp(value, "0") == 0 || (is_too_high && !translation->may_have_peers);
}

static void apply_plain(struct translation *translation,
                        const struct plain_variable *row,
                        const char *value)
{
    const struct parse_range range = {-1, INT64_MAX / MAX(row->unit_ms, 1)};
    char number[sizeof "-9223372036854775808"];
    int64_t amount = 0;

    if (!value[0] || (strcmp(row->key, "node.node_id") == 0 && ignores_id(translation, value))) {
        return;
    }
    if (row->unit_ms > 0) {
        if (parse_number(value, range, &amount, nullptr) != PYR_OK) {
            refuse(translation, row->name, "expected a whole number, or -1 for no limit");
            return;
        }
        (void)snprintf(number, sizeof number, "%" PRId64,
                       amount < 0 ? 0 : MAX(amount * row->unit_ms, 1));
        value = number;
    }
    set_key(translation, row->name, row->key, value);
}

static char property_character(char character)
{
    if (character >= 'A' && character <= 'Z') {
        return (char)(character - 'A' + 'a');
    }
    return (char)(character == '_' ? '.' : character);
}

/* Apply the variable @name if it stands for a cluster setting, and return whether it does. */
static bool apply_setting(struct translation *translation, const char *name, const char *value)
{
    char property[CONFIG_TEXT_BYTES_MAX] = "";
    struct cluster_config_translation result;
    struct pyr_error error;

    for (size_t at = strlen(PREFIX); name[at]; at++) {
        property[at - strlen(PREFIX)] = property_character(name[at]);
    }
    value = strcasecmp(value, "true") == 0 ? "true" : value;
    value = strcasecmp(value, "false") == 0 ? "false" : value;
    enum pyr_err err = cluster_config_translate(property, value, &result, &error);
    if (err == PYR_OK) {
        set_key(translation, name, result.key, result.value.text);
    } else if (err != PYR_ERR_NOT_FOUND) {
        refuse(translation, name, error.message);
    }
    return err != PYR_ERR_NOT_FOUND;
}

static bool is_listed(const char *name)
{
    bool is_found = strcmp(name, "KAFKA_CREATE_TOPICS") == 0; /* See admin/deploy/deployment.h. */

    is_found |= strcmp(name, "KAFKA_CREATE_TOPICS_SEPARATOR") == 0;
    for (size_t index = 0; index < COUNT_OF(network_names); index++) {
        is_found |= strcmp(name, network_names[index]) == 0;
    }
    for (size_t index = 0; index < COUNT_OF(plain_variables); index++) {
        is_found |= strcmp(name, plain_variables[index].name) == 0;
    }
    return is_found;
}

void kafka_variables_apply(struct config_target *target,
                           const char *const *environment,
                           struct config_problems *problems,
                           struct strbuf *ignored)
{
    struct translation translation = {.target = target, .problems = problems};

    translation.may_have_peers = strchr(value_of(environment, network_names[VOTERS]), ',') ||
                                 value_of(environment, "KAFKA_ZOOKEEPER_CONNECT")[0];
    apply_mounted_volume(&translation);
    for (size_t index = 0; index < COUNT_OF(plain_variables); index++) {
        apply_plain(&translation, &plain_variables[index],
                    value_of(environment, plain_variables[index].name));
    }
    for (size_t index = 0; index < NETWORK_COUNT; index++) {
        translation.network[index] = bytes_of_text(value_of(environment, network_names[index]));
    }
    check_roles(&translation);
    check_discovery(&translation, environment);
    apply_listeners(&translation);
    apply_voters(&translation);

    for (const char *const *at = environment; *at; at++) {
        const char *equals = strchr(*at, '=');
        char name[CONFIG_TEXT_BYTES_MAX];
        if (!equals || strncmp(*at, PREFIX, strlen(PREFIX)) != 0) {
            continue;
        }
        (void)snprintf(name, sizeof name, "%.*s", (int)(equals - *at), *at);
        if (strncmp(name, BITNAMI_PREFIX, strlen(BITNAMI_PREFIX)) == 0) {
            refuse(&translation, name, "only Bitnami's image has this name; remove CFG_ from it");
        } else if (!is_listed(name) && !apply_setting(&translation, name, equals + 1)) {
            strbuf_format(ignored, "%s%s", ignored->count > 0 ? ", " : "", name);
        }
    }
}
