/* SPDX-License-Identifier: Apache-2.0 */
#include "config/nodes.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/parse.h"

static const struct parse_range any_node = {.min = 1, .max = EPOCH_NODES - 1};

size_t config_nodes_find(const struct config_nodes *nodes, int64_t id)
{
    ASSERT(nodes->count <= CONFIG_NODES_MAX);
    size_t index = 0;
    while (index < nodes->count && nodes->nodes[index].id != id) {
        index++;
    }
    return index;
}

bool config_nodes_add(struct config_nodes *nodes, int64_t id, struct bytes address)
{
    bool is_new = config_nodes_find(nodes, id) == nodes->count;
    if (!is_new || id < any_node.min || id > any_node.max || nodes->count == CONFIG_NODES_MAX ||
        address.count >= CONFIG_TEXT_BYTES_MAX) {
        return false;
    }
    struct config_peer *node = &nodes->nodes[nodes->count++];
    *node = (struct config_peer){.id = id};
    if (address.count > 0) {
        memcpy(node->address, address.data, address.count);
    }
    return true;
}

bool config_set_nodes(const struct config_key *key, void *values, const struct config_nodes *nodes)
{
    ASSERT(nodes->count <= CONFIG_NODES_MAX);
    if (key->type != CONFIG_TYPE_NODES) {
        return false;
    }
    for (size_t index = 1; index < nodes->count; index++) {
        bool has_address = nodes->nodes[index].address[0] != '\0';
        if (has_address != (nodes->nodes[0].address[0] != '\0')) {
            return false;
        }
    }
    memcpy((char *)values + key->offset, nodes, sizeof *nodes);
    return true;
}

/* Parse and add one node, "1" or "1=host:port". */
static bool parse_node(struct config_nodes *nodes, struct bytes word)
{
    char buffer[CONFIG_NUMBER_BYTES_MAX];
    const uint8_t *equals = word.count > 0 ? memchr(word.data, '=', word.count) : NULL;
    struct bytes digits = {word.data, equals ? (size_t)(equals - word.data) : word.count};
    struct bytes address = {equals ? equals + 1 : NULL, equals ? word.count - digits.count - 1 : 0};
    int64_t id = 0;
    if (digits.count >= sizeof buffer || (equals && address.count == 0)) {
        return false;
    }
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    strbuf_put_bytes(&text, digits);
    return parse_number(buffer, any_node, &id, NULL) == PYR_OK &&
           config_nodes_add(nodes, id, address);
}

bool config_parse_nodes(const struct config_key *key, void *values, const char *text)
{
    struct config_nodes nodes = {.count = 0};
    while (*text != '\0') {
        size_t count = strcspn(text, ",");
        bool is_last = text[count] == '\0';
        bool is_added = parse_node(&nodes, (struct bytes){(const uint8_t *)text, count});
        if (!is_added || (!is_last && text[count + 1] == '\0')) {
            return false; /* Trailing comma. */
        }
        text += count + (is_last ? 0 : 1);
    }
    return config_set_nodes(key, values, &nodes);
}

void config_put_nodes(const struct config_nodes *nodes, struct strbuf *text)
{
    ASSERT(nodes->count <= CONFIG_NODES_MAX);
    strbuf_put(text, "[");
    for (size_t index = 0; index < nodes->count; index++) {
        const struct config_peer *node = &nodes->nodes[index];
        strbuf_put(text, index == 0 ? "" : ", ");
        if (node->address[0] == '\0') {
            strbuf_format(text, "%" PRId64, node->id);
            continue;
        }
        strbuf_format(text, "{\"id\": %" PRId64 ", \"address\": ", node->id);
        strbuf_put_json_string(text, bytes_of_text(node->address));
        strbuf_put(text, "}");
    }
    strbuf_put(text, "]");
}
