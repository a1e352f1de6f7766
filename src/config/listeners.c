/* SPDX-License-Identifier: Apache-2.0 */
#include "config/listeners.h"

#include "base/assert.h"
#include "base/json_node.h"
#include "config/items.h"
#include "config/validate.h"
#include "config/value.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

#define FIELD(name)                                    \
    {.path = #name,                                    \
     .type = CONFIG_TYPE_TEXT,                         \
     .offset = offsetof(struct config_listener, name), \
     CONFIG_FROM(0, CONFIG_TEXT_BYTES_MAX - 1)}

static const struct config_key listener_fields[] = {
    FIELD(name),       FIELD(address),     FIELD(advertised_address), FIELD(security_protocol),
    FIELD(mechanisms), FIELD(client_auth), FIELD(cert_file),          FIELD(key_file),
    FIELD(ca_file)};

const struct config_table *config_listener_table(void)
{
    static const struct config_table table = {listener_fields, COUNT_OF(listener_fields)};
    return &table;
}

/* -- Parsing and printing -- */

static bool read_listener(const struct json_node *object, struct config_listener *listener)
{
    memset(listener, 0, sizeof *listener);
    if (object->kind != JSON_OBJECT) {
        return false;
    }
    JSON_FOREACH (item, object) {
        size_t index = 0;
        bool is_valid = item->kind == JSON_STRING && json_find(object, item->name) == item &&
                        config_find(config_listener_table(), item->name, &index) &&
                        config_set_bytes(&listener_fields[index], listener, item->text);
        if (!is_valid) {
            return false;
        }
    }
    return true;
}

/* Not inlined, because its frame and that of config_parse_listeners together exceed the limit. */
__attribute__((noinline)) bool config_set_listeners(const struct config_key *key,
                                                    void *values,
                                                    const struct json_node *list)
{
    struct config_listener trial;
    if (key->type != CONFIG_TYPE_LISTENERS || list->kind != JSON_ARRAY ||
        list->count > LISTENERS_MAX) {
        return false;
    }
    JSON_FOREACH (item, list) {
        if (!read_listener(item, &trial)) {
            return false;
        }
    }
    struct config_listeners *all = (void *)((char *)values + key->offset);
    all->count = 0;
    JSON_FOREACH (item, list) {
        (void)read_listener(item, &all->listeners[all->count++]);
    }
    return true;
}

/* The tree of a list of listeners that is given as a text. It must fit into a stack frame. */
struct listener_tree {
    struct json_node nodes[1 + (LISTENERS_MAX * (1 + COUNT_OF(listener_fields)))];
    size_t node_count;
    uint8_t strings[2048]; /* The decoded strings that had escapes. Other strings need no space. */
    size_t string_bytes;
};

static struct json_node *alloc_listener_node(void *ctx, enum json_kind, const struct json_span *)
{
    struct listener_tree *tree = ctx;

    if (tree->node_count == COUNT_OF(tree->nodes)) {
        return nullptr;
    }
    return &tree->nodes[tree->node_count++];
}

static uint8_t *alloc_listener_string(void *ctx, size_t bytes)
{
    struct listener_tree *tree = ctx;
    uint8_t *memory = tree->strings + tree->string_bytes;

    if (bytes > sizeof tree->strings - tree->string_bytes) {
        return nullptr;
    }
    tree->string_bytes += bytes;
    return memory;
}

/* Parse @text into the zeroed @tree, and return its root, or NULL if @text is invalid. */
static const struct json_node *parse_listener_tree(const char *text, struct listener_tree *tree)
{
    const struct json_builder builder = {.alloc_node = alloc_listener_node,
                                         .alloc_text = alloc_listener_string,
                                         .ctx = tree,
                                         .depth_max = 2,
                                         .rejects_nul = true};
    struct json_problem problem;

    return json_parse(bytes_of_text(text[0] ? text : "[]"), &builder, &problem);
}

bool config_parse_listeners(const struct config_key *key, void *values, const char *text)
{
    struct listener_tree tree = {0};
    const struct json_node *list = parse_listener_tree(text, &tree);

    return list && config_set_listeners(key, values, list);
}

/* Not inlined, because its frame and those of its callers together may exceed the limit. */
__attribute__((noinline)) bool config_put_wrong_listener_key(const char *text, struct strbuf *what)
{
    struct listener_tree tree = {0};
    const struct json_node *list = parse_listener_tree(text, &tree);

    return list && config_find_wrong_key(config_listener_table(), list, what);
}

static void put_listener(const struct config_listener *listener, struct json *json)
{
    json_begin_object(json, nullptr);
    for (size_t index = 0; index < COUNT_OF(listener_fields); index++) {
        const char *text = (const char *)listener + listener_fields[index].offset;
        if (text[0]) {
            json_put_text(json, listener_fields[index].path, text);
        }
    }
    json_end(json);
}

void config_put_listeners(const struct config_listeners *listeners,
                          struct json *json,
                          const char *name)
{
    json_begin_array(json, name);
    for (size_t index = 0; index < listeners->count; index++) {
        put_listener(&listeners->listeners[index], json);
    }
    json_end(json);
}

/* -- Effective settings -- */

/* Return whether @word is empty or among @choices. */
static bool is_one_of(struct bytes word, const char *choices)
{
    struct bytes choice;
    for (struct bytes rest = bytes_of_text(choices); config_next_choice(&rest, &choice);) {
        if (bytes_equal(word, choice)) {
            return true;
        }
    }
    return word.count == 0;
}

struct listener_security config_listener_security(const struct config_node *node,
                                                  const struct config_listener *listener)
{
    const char *protocol = listener->security_protocol;
    const char *client_auth = listener->client_auth;
    struct listener_security own = {
        .has_sasl = protocol[0] ? strstr(protocol, "SASL_") != nullptr : node->auth_enabled,
        .cert_file = listener->cert_file[0] ? listener->cert_file : node->tls_cert_file,
        .key_file = listener->key_file[0] ? listener->key_file : node->tls_key_file,
        .ca_file = listener->ca_file[0] ? listener->ca_file : node->tls_ca_file};

    own.has_tls = protocol[0] ? strstr(protocol, "SSL") != nullptr : own.cert_file[0] != '\0';
    own.requires_cert = client_auth[0] ? strcmp(client_auth, "required") == 0
                                       : own.has_tls && node->tls_require_client_cert;
    own.accepts_cert = client_auth[0] ? strcmp(client_auth, "none") != 0
                                      : own.has_tls && node->auth_enabled && own.ca_file[0];
    own.is_exposed =
        !config_is_local(listener->address) && !own.requires_cert && !(own.has_tls && own.has_sasl);

    /* The last two reveal the secret to an eavesdropper. */
    static const char *const names[LISTENER_MECHANISMS_MAX] = {"SCRAM-SHA-256", "SCRAM-SHA-512",
                                                               "PLAIN", "OAUTHBEARER"};
    const bool is_default[] = {true, true, own.has_tls, own.has_tls && node->oauth_jwks_url[0]};
    for (size_t index = 0, count = 0; index < COUNT_OF(names) && own.has_sasl; index++) {
        if (listener->mechanisms[0] ? strstr(listener->mechanisms, names[index]) != nullptr
                                    : is_default[index]) {
            own.mechanisms[count++] = names[index];
        }
    }
    return own;
}

/* -- Validation -- */

static bool are_mechanisms(const char *list)
{
    size_t count = 0;
    for (const char *at = list; *at; at += count + strspn(at + count, ", ")) {
        count = strcspn(at, ", ");
        if (count == 0 || !is_one_of((struct bytes){(const uint8_t *)at, count},
                                     "SCRAM-SHA-256|SCRAM-SHA-512|PLAIN|OAUTHBEARER")) {
            return false;
        }
    }
    return true;
}

static const char *advertised_of(const struct config_listener *listener)
{
    return listener->advertised_address[0] ? listener->advertised_address : listener->address;
}

static const char *address_problem(const struct config_listener *all, size_t index)
{
    const struct config_listener *listener = &all[index];
    const char *advertised = advertised_of(listener);
    size_t bytes = 0;

    if (!listener->name[0] || listener->name[strspn(listener->name, NAME_CHARACTERS)]) {
        return "name must consist of letters, digits, '-' and '_'";
    }
    for (size_t other = 0; other <= index; other++) {
        if (other < index && strcmp(all[other].name, listener->name) == 0) {
            return "another listener has the same name";
        }
        /* Port 0 becomes four digits longer. */
        bytes += strlen(all[other].name) + strlen(advertised_of(&all[other])) + strlen(",://0000");
    }
    if (!config_is_host_port(listener->address, 0)) {
        return "address must be a host and a port, such as 0.0.0.0:9094";
    }
    if (!config_is_host_port(advertised, listener->advertised_address[0] ? 1 : 0) ||
        config_is_wildcard(advertised)) {
        return "advertised_address must be a host and a port that clients can reach, such as "
               "a.example:9094";
    }
    return bytes > LISTENERS_BYTES_MAX ? "the names and advertised addresses of all listeners are "
                                         "too long; keep them below 840 bytes together"
                                       : nullptr;
}

bool config_overlaps(const char *one, const char *other)
{
    const char *port = strrchr(one, ':');
    const char *other_port = strrchr(other, ':');
    if (!port || !other_port || strcmp(port, ":0") == 0 || strcmp(port, other_port) != 0) {
        return false;
    }
    bool has_wildcard = strncmp(one, "0.0.0.0:", 8) == 0 || strncmp(other, "0.0.0.0:", 8) == 0;
    return strcmp(one, other) == 0 || (has_wildcard && one[0] != '[' && other[0] != '[');
}

static bool is_address_taken(const struct config_node *node, size_t index)
{
    const struct config_listener *all = node->kafka_listeners.listeners;
    const char *own = all[index].address;
    bool is_taken =
        config_overlaps(own, node->kafka_address) || config_overlaps(own, node->client_address) ||
        config_overlaps(own, node->peer_address) || config_overlaps(own, node->http_address);
    for (size_t other = 0; other < index; other++) {
        is_taken |= config_overlaps(own, all[other].address);
    }
    return is_taken;
}

const char *config_listener_problem(const struct config_node *node, size_t index)
{
    const struct config_listener *listener = &node->kafka_listeners.listeners[index];
    const struct listener_security own = config_listener_security(node, listener);
    const char *problem = address_problem(node->kafka_listeners.listeners, index);

    const struct {
        bool is_broken;
        const char *text;
    } rules[] = {
        {!is_one_of(bytes_of_text(listener->security_protocol),
                    "PLAINTEXT|SSL|SASL_PLAINTEXT|SASL_SSL"),
         "security_protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"},
        {!is_one_of(bytes_of_text(listener->client_auth), "required|requested|none"),
         "client_auth must be required, requested or none"},
        {!are_mechanisms(listener->mechanisms),
         "mechanisms must list some of SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER, "
         "separated by commas"},
        {(own.has_sasl || listener->mechanisms[0]) && !node->auth_enabled,
         "SASL needs auth.enabled"},
        {listener->mechanisms[0] && !own.has_sasl,
         "mechanisms needs the security_protocol SASL_SSL or SASL_PLAINTEXT"},
        {strstr(listener->mechanisms, "OAUTHBEARER") && !node->oauth_jwks_url[0],
         "OAUTHBEARER needs auth.oauth.jwks_url"},
        {!listener->cert_file[0] != !listener->key_file[0] || (own.has_tls && !own.cert_file[0]),
         "TLS needs both cert_file and key_file, here or in the section tls"},
        {!own.has_tls && (listener->cert_file[0] || listener->ca_file[0] || own.accepts_cert),
         "certificates need the security_protocol SSL or SASL_SSL"},
        {own.accepts_cert && !own.ca_file[0],
         "client_auth needs ca_file, here or in the section tls"},
        {own.is_exposed && !node->allow_insecure,
         "an address other than loopback needs SASL_SSL, the client_auth \"required\", or "
         "network.allow_insecure"},
        {is_address_taken(node, index),
         "the node already listens on this address; choose another port"},
    };

    for (size_t rule = 0; rule < COUNT_OF(rules) && !problem; rule++) {
        problem = rules[rule].is_broken ? rules[rule].text : nullptr;
    }
    return problem;
}
