/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/trace.h"

#include <inttypes.h>

#include "base/strbuf.h"
#include "base/time_units.h"

const char *trace_stage_name(enum trace_stage stage)
{
    static const char *const names[TRACE_STAGE_COUNT] = {
        "decode",      "queue",  "checksum", "append", "wal_write", "fsync",
        "replication", "commit", "wait",     "read",   "execute",   "response"};

    return names[stage];
}

void trace_write_field(FILE *out, const char *name, const char *value)
{
    char buffer[LOG_NAME_BYTES_MAX * sizeof "\\u0000"];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    if (value) {
        strbuf_put_json_string(&text, bytes_of_text(value));
    }
    (void)fprintf(out, "\"%s\":%s", name, text.count > 0 ? buffer : "null");
}

/* -- W3C Trace Context -- */

bool trace_parse_parent(struct bytes text, struct trace_context *ret_context)
{
    /* A digit stands for a hex digit of that field: version, trace id (two), parent id, flags. */
    static const char form[] = "00-11111111111111112222222222222222-3333333333333333-44";
    static const char digits[16] = "0123456789abcdef";
    const size_t bytes = sizeof form - 1;
    uint64_t fields[5] = {0};

    for (size_t at = 0; at < bytes && at < text.count; at++) {
        const char *digit = memchr(digits, text.data[at], sizeof digits);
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
    FILE *out;
    const struct trace_source *source;
    const struct trace *trace;
    uint32_t node; /* The node of the open list of spans; 0 before the first span. */
};

static void write_text_attribute(FILE *out, const char *key, const char *value)
{
    (void)fprintf(out, "{\"key\":\"%s\",\"value\":{", key);
    trace_write_field(out, "stringValue", value);
    (void)fputs("}},", out);
}

/* Write the last attribute of a list, and close the list. */
static void write_last_attribute(FILE *out, const char *key, uint64_t value)
{
    (void)fprintf(out, "{\"key\":\"%s\",\"value\":{\"intValue\":\"%" PRIu64 "\"}}]", key, value);
}

/* Write @span, which ran on @node, without its closing brace. */
static void span_begin(struct writer *writer, uint32_t node, struct span span)
{
    const uint64_t *trace_id = writer->trace->context.trace_id;
    uint64_t start_ns = span.start_ns + writer->source->unix_offset_ns;
    FILE *out = writer->out;

    if (node != writer->node) {
        char instance[16];
        (void)snprintf(instance, sizeof instance, "%" PRIu32, node);
        (void)fprintf(out, "%s{\"resource\":{\"attributes\":[", writer->node > 0 ? "]}]}," : "");
        write_text_attribute(out, "service.name", "pyralog");
        write_text_attribute(out, "service.namespace", writer->source->cluster);
        write_text_attribute(out, "service.instance.id", instance);
        write_last_attribute(out, "pyralog.node", node);
        (void)fputs("},\"scopeSpans\":[{\"scope\":{\"name\":\"pyralog\"},\"spans\":[", out);
    }
    (void)fprintf(out,
                  "%s{\"traceId\":\"%016" PRIx64 "%016" PRIx64 "\",\"spanId\":\"%016" PRIx64
                  "\",\"name\":\"%s\",\"kind\":%d,\"startTimeUnixNano\":\"%" PRIu64
                  "\",\"endTimeUnixNano\":\"%" PRIu64 "\"",
                  node == writer->node ? "," : "", trace_id[0], trace_id[1], span.id, span.name,
                  span.kind, start_ns, start_ns + span.duration_ns);
    if (span.parent_id != 0) {
        (void)fprintf(out, ",\"parentSpanId\":\"%016" PRIx64 "\"", span.parent_id);
    }
    writer->node = node;
}

static void write_request(struct writer *writer)
{
    const struct trace *trace = writer->trace;
    const struct trace_timer *timer = &trace->timer;
    uint64_t id = trace->context.span_id;
    uint64_t at_ns = timer->start_ns;
    FILE *out = writer->out;

    span_begin(writer, writer->source->node,
               (struct span){trace->operation, KIND_SERVER, id, trace->context.parent_id, at_ns,
                             timer->elapsed_ns});
    if (trace->error) {
        (void)fprintf(out, ",\"status\":{\"code\":%d,", STATUS_CODE_ERROR);
        trace_write_field(out, "message", trace->error);
        (void)fputc('}', out);
    }
    (void)fputs(",\"attributes\":[", out);
    write_text_attribute(out, "client.address", trace->client);
    write_text_attribute(out, "pyralog.partition", trace->partition);
    write_last_attribute(out, "pyralog.bytes", trace->bytes);
    (void)fputc('}', out);
    for (enum trace_stage stage = 0; stage < TRACE_STAGE_COUNT; stage++) {
        if (timer->stage_ns[stage] > 0) {
            span_begin(writer, writer->source->node,
                       (struct span){trace_stage_name(stage), KIND_INTERNAL,
                                     span_id(trace, 0, stage), id, at_ns, timer->stage_ns[stage]});
            (void)fputc('}', out);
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
        return; /* Its spans follow once it has. */
    }
    span_begin(writer, writer->source->node,
               (struct span){"replicate", KIND_CLIENT, id, trace->context.span_id,
                             trace->appended_ns, follower->ack_us * (uint64_t)NS_PER_US});
    (void)fputs(",\"attributes\":[", writer->out);
    write_last_attribute(writer->out, "pyralog.follower", follower->node);
    (void)fputc('}', writer->out);
    for (enum trace_stage stage = TRACE_WAL_WRITE; stage <= TRACE_FSYNC; stage++) {
        uint64_t duration_ns = disk_us[stage - TRACE_WAL_WRITE] * (uint64_t)NS_PER_US;
        span_begin(writer, follower->node,
                   (struct span){trace_stage_name(stage), KIND_INTERNAL,
                                 span_id(trace, follower->node, stage), id, at_ns, duration_ns});
        (void)fputc('}', writer->out);
        at_ns += duration_ns;
    }
}

void trace_write_otlp(FILE *out,
                      const struct trace_source *source,
                      const struct trace *traces,
                      size_t count)
{
    struct writer writer = {.out = out, .source = source};

    (void)fputs("{\"resourceSpans\":[", out);
    for (writer.trace = traces; writer.trace < traces + count; writer.trace++) {
        if (writer.trace->operation) {
            write_request(&writer);
        }
        for (uint32_t index = 0; index < writer.trace->follower_count; index++) {
            write_follower(&writer, &writer.trace->followers[index]);
        }
    }
    (void)fputs(writer.node > 0 ? "]}]}]}" : "]}", out);
}
