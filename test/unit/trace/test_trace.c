/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests trace/trace.c and trace/slow_log.c. The OTLP output is checked by
 * cluster/test_tracing.py, which also covers node/service/tracing.c, server/http/tracer.c and
 * cli/cluster/slow.c.
 */
#include <cjson/cJSON.h>
#include <stdlib.h>

#include "lib/case.h"
#include "trace/slow_log.h"

#define TRACE_ID "4bf92f3577b34da6a3ce929d0e0e4736"
#define SPAN_ID  "00f067aa0ba902b7"

TEST(traceparent, is_parsed)
{
    struct trace_context context;

    CHECK(trace_parse_parent(bytes_of_text("00-" TRACE_ID "-" SPAN_ID "-03"), &context));
    CHECK(context.trace_id[0] == 0x4bf92f3577b34da6 && context.trace_id[1] == 0xa3ce929d0e0e4736);
    CHECK(context.parent_id == 0x00f067aa0ba902b7 && context.is_requested);
    CHECK(trace_parse_parent(bytes_of_text("01-" TRACE_ID "-" SPAN_ID "-02-more"), &context));
    CHECK(!context.is_requested);
}

TEST(traceparent, is_ignored_if_invalid)
{
    static const char *const texts[] = {
        "",
        "00-" TRACE_ID "-" SPAN_ID "-0",
        "00-" TRACE_ID "-" SPAN_ID "-01-more",
        "01-" TRACE_ID "-" SPAN_ID "-01more",
        "ff-" TRACE_ID "-" SPAN_ID "-01",
        "00-" TRACE_ID "0" SPAN_ID "-01",
        "00-" TRACE_ID "-00F067AA0BA902B7-01",
        "00-" TRACE_ID "-0000000000000000-01",
        "00-00000000000000000000000000000000-" SPAN_ID "-01",
    };
    struct trace_context context;

    for (size_t index = 0; index < sizeof texts / sizeof *texts; index++) {
        CHECK(!trace_parse_parent(bytes_of_text(texts[index]), &context));
    }
    CHECK(!trace_parse_parent((struct bytes){0}, &context));
}

static void add(struct slow_log *log, const char *partition, uint64_t read_ns, uint64_t wait_ns)
{
    struct trace trace = {.operation = "fetch", .timer = {.start_ns = 1, .stage = TRACE_WAIT}};

    (void)snprintf(trace.partition, sizeof trace.partition, "%s", partition);
    trace_enter(&trace.timer, TRACE_READ, 1 + wait_ns);
    trace_enter(&trace.timer, TRACE_RESPONSE, 1 + wait_ns + read_ns);
    slow_log_add(log, &trace);
}

static const cJSON *field(const cJSON *page, const char *list, int index, const char *name)
{
    return cJSON_GetObjectItem(cJSON_GetArrayItem(cJSON_GetObjectItem(page, list), index), name);
}

TEST(slow_log, keeps_the_latest_and_the_largest_totals)
{
    struct io *io = nullptr;
    char *text = nullptr;
    size_t bytes = 0;

    CHECK(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr) == PYR_OK);
    struct slow_log *log = slow_log_create(io, 1, 100);
    add(log, "long poll", 99, 1000000);
    add(log, "once", 5000, 0);
    for (int index = 0; index < 1000; index++) {
        char name[16];
        (void)snprintf(name, sizeof name, "t-%d", index);
        add(log, name, 100, 0);
        add(log, "\"often\"", 200, 1000000);
    }
    FILE *out = open_memstream(&text, &bytes);
    CHECK(slow_log_write(log, out, nullptr) == PYR_OK && fclose(out) == 0);
    cJSON *page = cJSON_Parse(text);

    CHECK_INT(cJSON_GetObjectItem(page, "count")->valueint, 2001);
    CHECK_INT(cJSON_GetArraySize(cJSON_GetObjectItem(page, "latest")), 64);
    CHECK_TEXT(field(page, "latest", 1, "partition")->valuestring, "t-999");
    CHECK_INT(cJSON_GetArraySize(cJSON_GetObjectItem(page, "top")), 10);
    CHECK_TEXT(field(page, "top", 0, "partition")->valuestring, "\"often\"");
    CHECK_TEXT(field(page, "top", 0, "slowest_stage")->valuestring, "read");
    CHECK_INT(field(page, "top", 0, "total_ns")->valueint, 200000);
    CHECK_TEXT(field(page, "top", 1, "partition")->valuestring, "once");
    cJSON_Delete(page);
    free(text);
    slow_log_destroy(log);
    io_destroy(io);
}
