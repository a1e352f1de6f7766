/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/trace.h"

#include <inttypes.h>

#include "base/json.h"
#include "base/time_units.h"

const char *trace_stage_name(enum trace_stage stage)
{
    static const char *const names[TRACE_STAGE_COUNT] = {
        "decode", "queue", "checksum", "append",  "wal_write", "fsync",   "replication",
        "commit", "wait",  "read",     "execute", "prepare",   "markers", "response"};

    return names[stage];
}

/* -- W3C Trace Context -- */

bool trace_parse_parent(struct bytes text, struct trace_context *ret_context)
{
    /* A digit stands for a hex digit of that field: version, trace id (two), parent id, flags. */
    static const char form[] = "00-11111111111111112222222222222222-3333333333333333-44";
    static const char digits[] = "0123456789abcdef";
    const size_t bytes = sizeof form - 1;
    uint64_t fields[5] = {0};

    for (size_t at = 0; at < bytes && at < text.count; at++) {
        const char *digit = memchr(digits, text.data[at], sizeof digits - 1);
        if (form[at] == '-' ? text.data[at] != '-' : !digit) {
            return false;
        }
        if (digit) {
            fields[form[at] - '0'] = fields[form[at] - '0'] << 4 | (uint64_t)(digit - digits);
        }
    }
    /* Versions after 00 may append fields. */
    bool has_more = text.count > bytes && fields[0] > 0 && text.data[bytes] == '-';
    if ((text.count != bytes && !has_more) || fields[0] == 0xff || (fields[1] | fields[2]) == 0 ||
        fields[3] == 0) {
        return false;
    }
    *ret_context = (struct trace_context){.trace_id = {fields[1], fields[2]},
                                          .parent_id = fields[3],
                                          .is_requested = (fields[4] & 1) != 0};
    return true;
}

/* -- OTLP -- */

enum { KIND_INTERNAL = 1, KIND_SERVER = 2, KIND_CLIENT = 3, STATUS_CODE_ERROR = 2 };

/* All span ids of a trace derive from the request's, so that a follower's spans can be exported
 * later than their parent. @node is 0 for a stage of the leader. */
static uint64_t span_id(const struct trace *trace, uint32_t node, enum trace_stage stage)
{
    return trace->context.span_id + ((uint64_t)node * TRACE_STAGE_COUNT) + stage + 1;
}

struct span {
    const char *name;
    int kind;
    uint64_t id;
    uint64_t parent_id;
    uint64_t start_ns;
    uint64_t duration_ns;
};

struct writer {
    struct json json;
    const struct trace_source *source;
    const struct trace *trace;
    uint32_t node; /* The node of the open list of spans; 0 before the first span. */
};

/* The depths of the arrays "resourceSpans" and "spans". */
enum { DEPTH_RESOURCES = 2, DEPTH_SPANS = 6 };

/* Write the attribute @key, whose value is @text or, if that is NULL, @number. */
static void write_attribute(struct json *json, const char *key, const char *text, uint64_t number)
{
    json_begin_object(json, nullptr);
    json_put_text(json, "key", key);
    json_begin_object(json, "value");
    if (text) {
        json_put_text(json, "stringValue", text);
    } else {
        json_put_format(json, "intValue", "%" PRIu64, number);
    }
    json_end(json);
    json_end(json);
}

/* Describe @node, and open the list of its spans. */
static void resource_begin(struct json *json, const char *cluster, uint32_t node)
{
    char instance[16];
    (void)snprintf(instance, sizeof instance, "%" PRIu32, node);
    json_end_to(json, DEPTH_RESOURCES);
    json_begin_object(json, nullptr);
    json_begin_object(json, "resource");
    json_begin_array(json, "attributes");
    write_attribute(json, "service.name", "pyralog", 0);
    write_attribute(json, "service.namespace", cluster, 0);
    write_attribute(json, "service.instance.id", instance, 0);
    write_attribute(json, "pyralog.node", nullptr, node);
    json_end_to(json, DEPTH_RESOURCES + 1);
    json_begin_array(json, "scopeSpans");
    json_begin_object(json, nullptr);
    json_begin_object(json, "scope");
    json_put_text(json, "name", "pyralog");
    json_end(json);
    json_begin_array(json, "spans");
}

/* Write @span, which ran on @node. Its object stays open until the next span begins. */
static void span_begin(struct writer *writer, uint32_t node, struct span span)
{
    const uint64_t *trace_id = writer->trace->context.trace_id;
    uint64_t start_ns = span.start_ns + writer->source->unix_offset_ns;
    struct json *json = &writer->json;

    if (node != writer->node) {
        resource_begin(json, writer->source->cluster, node);
        writer->node = node;
    }
    json_end_to(json, DEPTH_SPANS);
    json_begin_object(json, nullptr);
    json_put_format(json, "traceId", "%016" PRIx64 "%016" PRIx64, trace_id[0], trace_id[1]);
    json_put_format(json, "spanId", "%016" PRIx64, span.id);
    json_put_text(json, "name", span.name);
    json_put_int(json, "kind", span.kind);
    json_put_format(json, "startTimeUnixNano", "%" PRIu64, start_ns);
    json_put_format(json, "endTimeUnixNano", "%" PRIu64, start_ns + span.duration_ns);
    if (span.parent_id != 0) {
        json_put_format(json, "parentSpanId", "%016" PRIx64, span.parent_id);
    }
}

static void write_request(struct writer *writer)
{
    const struct trace *trace = writer->trace;
    const struct trace_timer *timer = &trace->timer;
    uint64_t id = trace->context.span_id;
    uint64_t at_ns = timer->start_ns;
    struct json *json = &writer->json;

    span_begin(writer, writer->source->node,
               (struct span){trace->operation, KIND_SERVER, id, trace->context.parent_id, at_ns,
                             timer->elapsed_ns});
    if (trace->error) {
        json_begin_object(json, "status");
        json_put_int(json, "code", STATUS_CODE_ERROR);
        json_put_text(json, "message", trace->error);
        json_end(json);
    }
    json_begin_array(json, "attributes");
    write_attribute(json, "client.address", trace->client, 0);
    write_attribute(json, "pyralog.partition", trace->partition, 0);
    write_attribute(json, "pyralog.bytes", nullptr, trace->bytes);
    for (enum trace_stage stage = 0; stage < TRACE_STAGE_COUNT; stage++) {
        if (timer->stage_ns[stage] > 0) {
            span_begin(writer, writer->source->node,
                       (struct span){trace_stage_name(stage), KIND_INTERNAL,
                                     span_id(trace, 0, stage), id, at_ns, timer->stage_ns[stage]});
            at_ns += timer->stage_ns[stage];
        }
    }
}

/* A follower reports durations, not times, so its clock does not matter. Its spans are placed as if
 * the network took equally long in both directions. */
static void write_follower(struct writer *writer, const struct trace_replica *follower)
{
    const struct trace *trace = writer->trace;
    const uint32_t disk_us[] = {follower->wal_write_us, follower->fsync_us};
    uint64_t id = span_id(trace, follower->node, TRACE_REPLICATION);
    uint64_t at_ns = trace->appended_ns +
                     ((follower->ack_us - disk_us[0] - disk_us[1]) * (uint64_t)NS_PER_US / 2);

    if (!follower->has_acked) {
        return; /* The follower's spans are exported once it acknowledges. */
    }
    span_begin(writer, writer->source->node,
               (struct span){"replicate", KIND_CLIENT, id, trace->context.span_id,
                             trace->appended_ns, follower->ack_us * (uint64_t)NS_PER_US});
    json_begin_array(&writer->json, "attributes");
    write_attribute(&writer->json, "pyralog.follower", nullptr, follower->node);
    for (enum trace_stage stage = TRACE_WAL_WRITE; stage <= TRACE_FSYNC; stage++) {
        uint64_t duration_ns = disk_us[stage - TRACE_WAL_WRITE] * (uint64_t)NS_PER_US;
        span_begin(writer, follower->node,
                   (struct span){trace_stage_name(stage), KIND_INTERNAL,
                                 span_id(trace, follower->node, stage), id, at_ns, duration_ns});
        at_ns += duration_ns;
    }
}

void trace_write_otlp(FILE *out,
                      const struct trace_source *source,
                      const struct trace *traces,
                      size_t count)
{
    struct writer writer = {.json = json_start(out), .source = source};

    json_begin_array(&writer.json, "resourceSpans");
    for (writer.trace = traces; writer.trace < traces + count; writer.trace++) {
        if (writer.trace->operation) {
            write_request(&writer);
        }
        for (uint32_t index = 0; index < writer.trace->follower_count; index++) {
            write_follower(&writer, &writer.trace->followers[index]);
        }
    }
    json_end_to(&writer.json, 0);
}
