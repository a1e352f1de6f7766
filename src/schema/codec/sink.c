/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/codec/sink.h"

#include "base/assert.h"
#include "base/time_units.h"

const char *const event_duration_fields[3] = {"months", "days", "milliseconds"};

static enum event_kind kind_of_bytes(const struct layout_type *type)
{
    bool is_fixed = type->kind == KIND_FIXED;

    if (is_fixed && type->logical == LOGICAL_UUID && type->bytes == UUID_BYTES) {
        return EVENT_STRING;
    }
    if (is_fixed && type->logical == LOGICAL_DURATION &&
        type->bytes == COUNT_OF(event_duration_fields) * sizeof(uint32_t)) {
        return EVENT_RECORD;
    }
    return type->logical == LOGICAL_DECIMAL ? EVENT_DECIMAL : EVENT_BYTES;
}

static enum event_kind kind_of_message(const struct layout_type *type)
{
    switch ((uint32_t)type->logical) {
    case LOGICAL_TIMESTAMP:
        return EVENT_TIME;
    case LOGICAL_DURATION:
        return EVENT_DURATION;
    case LOGICAL_DECIMAL:
        return EVENT_DECIMAL;
    default:
        return EVENT_RECORD;
    }
}

enum event_kind event_kind_of(const struct layout_type *type)
{
    switch ((uint32_t)type->kind) {
    case KIND_NULL:
        return EVENT_NULL;
    case KIND_BOOLEAN:
        return EVENT_BOOLEAN;
    case KIND_FLOAT:
        return EVENT_FLOAT;
    case KIND_DOUBLE:
        return EVENT_DOUBLE;
    case KIND_STRING:
    case KIND_ENUM:
        return EVENT_STRING;
    case KIND_BYTES:
    case KIND_FIXED:
    case KIND_GROUP:
        return kind_of_bytes(type);
    case KIND_INT:
    case KIND_LONG:
        return logical_is_time(type->logical) ? EVENT_TIME : EVENT_INTEGER;
    case KIND_UINT64:
    case KIND_FIXED64:
        return EVENT_UNSIGNED;
    case KIND_ARRAY:
        return EVENT_LIST;
    case KIND_MAP:
        return EVENT_MAP;
    case KIND_RECORD:
        return EVENT_RECORD;
    case KIND_MESSAGE:
        return kind_of_message(type);
    default:
        return EVENT_INTEGER;
    }
}

double event_real_of(enum layout_kind kind, uint64_t bits)
{
    uint32_t low_bits = (uint32_t)bits;
    float narrow = 0;
    double wide = 0;
    ASSERT(kind == KIND_FLOAT || kind == KIND_DOUBLE);

    memcpy(&narrow, &low_bits, sizeof narrow);
    memcpy(&wide, &bits, sizeof wide);
    return kind == KIND_FLOAT ? (double)narrow : wide;
}

enum pyr_err sink_put_end(struct sink *sink, enum event_kind kind, struct pyr_error *reterr)
{
    static const struct event ends[] = {{.kind = EVENT_RECORD_END},
                                        {.kind = EVENT_LIST_END},
                                        {.kind = EVENT_MAP_END}};
    ASSERT(event_is_end(kind));

    return sink->put(sink, &ends[kind - EVENT_RECORD_END], reterr);
}

/* -- From JSON -- */

/* End the arrays and objects from @node up to but excluding its ancestor @open. */
static enum pyr_err end_nodes(struct sink *sink,
                              const struct json_node *node,
                              const struct json_node *open,
                              struct pyr_error *reterr)
{
    for (node = node->kind >= JSON_ARRAY ? node : node->parent; node != open; node = node->parent) {
        TRY(sink_put_end(sink, node->kind == JSON_ARRAY ? EVENT_LIST_END : EVENT_RECORD_END,
                         reterr));
    }
    return PYR_OK;
}

enum pyr_err sink_put_tree(struct sink *sink,
                           const struct json_node *root,
                           struct pyr_error *reterr)
{
    static const enum event_kind kinds[] = {
        [JSON_NULL] = EVENT_NULL,     [JSON_FALSE] = EVENT_BOOLEAN, [JSON_TRUE] = EVENT_BOOLEAN,
        [JSON_NUMBER] = EVENT_NUMBER, [JSON_STRING] = EVENT_STRING, [JSON_ARRAY] = EVENT_LIST,
        [JSON_OBJECT] = EVENT_RECORD};

    for (const struct json_node *node = root; node;) {
        const struct event event = {.kind = kinds[node->kind],
                                    .name = node->name,
                                    .bytes = node->text,
                                    .integer = node->kind == JSON_TRUE};
        const struct json_node *next = json_walk(root, node);
        TRY(sink->put(sink, &event, reterr));
        TRY(end_nodes(sink, node, next ? next->parent : root->parent, reterr));
        node = next;
    }
    return PYR_OK;
}

/* -- To JSON -- */

/* Return how many digits Protobuf's JSON shows after the seconds. */
static uint32_t digits_of(uint32_t ns)
{
    return ns == 0 ? 0 : ns % 1000000 == 0 ? 3 : ns % 1000 == 0 ? 6 : 9;
}

static void put_json_time(struct outbuf *out, const struct event *event)
{
    const struct layout_type *type = event->type;
    bool is_protobuf = type->kind == KIND_MESSAGE;
    uint32_t digits = is_protobuf ? digits_of(event->instant.nanoseconds) : type->scale;

    if (!logical_put_time(out, type->logical, event->instant, digits)) {
        outbuf_put_int(out, event->integer);
    }
}

static void put_json_duration(struct outbuf *out, struct instant duration)
{
    bool is_negative = duration.seconds < 0;
    uint64_t seconds = is_negative ? 0 - (uint64_t)duration.seconds : (uint64_t)duration.seconds;
    uint32_t ns = duration.nanoseconds;

    if (is_negative && ns > 0) {
        seconds--;
        ns = (uint32_t)NS_PER_S - ns;
    }
    uint32_t digits = digits_of(ns);
    outbuf_put_text(out, is_negative ? "\"-" : "\"");
    outbuf_put_digits(out, seconds, 1);
    if (digits > 0) {
        outbuf_put_byte(out, '.');
        outbuf_put_digits(out, ns / (uint64_t)logical_power_of_ten(SECOND_DIGITS_MAX - digits),
                          digits);
    }
    outbuf_put_text(out, "s\"");
}

static void put_json_token(struct outbuf *out, const struct event *event)
{
    switch (event->kind) {
    case EVENT_NULL:
        outbuf_put_text(out, "null");
        break;
    case EVENT_BOOLEAN:
        outbuf_put_text(out, event->integer ? "true" : "false");
        break;
    case EVENT_INTEGER:
        outbuf_put_int(out, event->integer);
        break;
    case EVENT_UNSIGNED:
        outbuf_put_digits(out, (uint64_t)event->integer, 1);
        break;
    case EVENT_FLOAT:
    case EVENT_DOUBLE:
        outbuf_put_real(out, event->real, event->kind == EVENT_FLOAT);
        break;
    case EVENT_NUMBER:
        outbuf_put(out, event->bytes);
        break;
    case EVENT_STRING:
        outbuf_put_string(out, event->bytes);
        break;
    case EVENT_BYTES:
        outbuf_put_base64(out, event->bytes);
        break;
    case EVENT_DECIMAL:
        logical_put_decimal(out, event->bytes, (int32_t)event->integer);
        break;
    case EVENT_TIME:
        put_json_time(out, event);
        break;
    case EVENT_DURATION:
        put_json_duration(out, event->instant);
        break;
    case EVENT_RECORD:
    case EVENT_LIST:
    case EVENT_MAP:
        outbuf_put_byte(out, event->kind == EVENT_LIST ? '[' : '{');
        break;
    case EVENT_RECORD_END:
    case EVENT_LIST_END:
    case EVENT_MAP_END:
        outbuf_put_byte(out, event->kind == EVENT_LIST_END ? ']' : '}');
        break;
    }
}

static void put_json_name(struct outbuf *out, const struct event *event)
{
    bool is_from_layout = event->type != nullptr; /* Such a name needs no escapes. */

    if (is_from_layout) {
        outbuf_put_byte(out, '"');
        outbuf_put(out, event->name);
        outbuf_put_text(out, "\":");
    } else {
        outbuf_put_string(out, event->name);
        outbuf_put_byte(out, ':');
    }
}

static enum pyr_err put_json_event(struct sink *sink,
                                   const struct event *event,
                                   struct pyr_error *reterr)
{
    struct json_sink *json = container_of(sink, struct json_sink, sink);
    struct outbuf *out = json->out;

    if (json->needs_comma && !event_is_end(event->kind)) {
        outbuf_put_byte(out, ',');
    }
    if (event->name.data) {
        put_json_name(out, event);
    }
    size_t start = out->count;
    put_json_token(out, event);
    if (event->is_key && out->count > start && out->data[start] != '"') {
        outbuf_insert(out, start, bytes_of_text("\""));
        outbuf_put_byte(out, '"');
    }
    if (event->is_key) {
        outbuf_put_byte(out, ':');
    }
    json->needs_comma = !event->is_key && !event_is_begin(event->kind);
    return out->has_failed ? err_set(reterr, PYR_ERR_TOO_LARGE, "the value is too large") : PYR_OK;
}

struct json_sink json_sink_of(struct outbuf *out)
{
    return (struct json_sink){.sink = {.put = put_json_event}, .out = out};
}
