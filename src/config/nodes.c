/* SPDX-License-Identifier: Apache-2.0 */
#include "config/nodes.h"

#include <inttypes.h>

#include "base/parse.h"

static const struct parse_range any_node = {.min = 1, .max = EPOCH_NODES - 1};

size_t config_nodes_find(const struct config_nodes *nodes, int64_t id)
{
    size_t index = 0;
    while (index < nodes->count && nodes->nodes[index].id != id) {
        index++;
    }
    return index;
}

struct config_nodes_draft {
    struct config_nodes *nodes; /* NULL while the list is only checked. */
    size_t count;
    size_t address_count;
    bool is_listed[EPOCH_NODES];
};

bool config_nodes_add(struct config_nodes_draft *draft, int64_t id, struct bytes address)
{
    if (id < any_node.min || id > any_node.max || draft->is_listed[id] ||
        draft->count == CONFIG_NODES_MAX || address.count >= CONFIG_TEXT_BYTES_MAX) {
        return false;
    }
    draft->is_listed[id] = true;
    draft->count++;
    draft->address_count += address.count > 0;
    if (draft->nodes) {
        struct config_peer *node = &draft->nodes->nodes[draft->nodes->count++];
        *node = (struct config_peer){.id = id};
        if (address.count > 0) {
            memcpy(node->address, address.data, address.count);
        }
    }
    return true;
}

bool config_set_nodes(const struct config_key *key,
                      void *values,
                      config_nodes_reader read,
                      const void *source)
{
    struct config_nodes_draft draft = {0};
    if (key->type != CONFIG_TYPE_NODES || !read(source, &draft) ||
        (draft.address_count > 0 && draft.address_count < draft.count)) {
        return false;
    }
    draft = (struct config_nodes_draft){.nodes = (void *)((char *)values + key->offset)};
    draft.nodes->count = 0;
    return read(source, &draft);
}

/* Parse and add one node, "1" or "1=host:port". */
static bool parse_node(struct config_nodes_draft *draft, struct bytes word)
{
    char buffer[CONFIG_NUMBER_BYTES_MAX];
    const uint8_t *equals = word.count > 0 ? memchr(word.data, '=', word.count) : nullptr;
    struct bytes digits = {word.data, equals ? (size_t)(equals - word.data) : word.count};
    struct bytes address = {equals ? equals + 1 : nullptr,
                            equals ? word.count - digits.count - 1 : 0};
    int64_t id = 0;
    if (digits.count >= sizeof buffer || (equals && address.count == 0)) {
        return false;
    }
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    strbuf_put_bytes(&text, digits);
    return parse_number(buffer, any_node, &id, nullptr) == PYR_OK &&
           config_nodes_add(draft, id, address);
}

static bool parse_list(const void *source, struct config_nodes_draft *draft)
{
    const char *text = source;
    while (*text != '\0') {
        size_t count = strcspn(text, ",");
        bool is_last = text[count] == '\0';
        bool is_added = parse_node(draft, (struct bytes){(const uint8_t *)text, count});
        if (!is_added || (!is_last && text[count + 1] == '\0')) {
            return false; /* Trailing comma. */
        }
        text += count + (is_last ? 0 : 1);
    }
    return true;
}

bool config_parse_nodes(const struct config_key *key, void *values, const char *text)
{
    return config_set_nodes(key, values, parse_list, text);
}

void config_put_nodes(const struct config_nodes *nodes, struct json *json, const char *name)
{
    json_begin_array(json, name);
    for (size_t index = 0; index < nodes->count; index++) {
        const struct config_peer *node = &nodes->nodes[index];
        if (node->address[0] == '\0') {
            json_put_int(json, nullptr, node->id);
            continue;
        }
        json_begin_object(json, nullptr);
        json_put_int(json, "id", node->id);
        json_put_text(json, "address", node->address);
        json_end(json);
    }
    json_end(json);
}
