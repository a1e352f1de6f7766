/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the diagnosis of `pyralog why` on the simulated cluster. The client library needs sockets,
 * so the linker replaces the few functions of it that a diagnosis calls (see meson.build).
 */
#include <time.h>

#include "admin/health/diagnosis.h"
#include "sim/year/year.h"

/* Define the function that the linker calls in place of @name. */
#define REPLACE(type, name, ...)                                \
    type replaced_##name(__VA_ARGS__) __asm__("__wrap_" #name); \
    type replaced_##name(__VA_ARGS__)

/* Give @call a copy of @response that outlives the next request. */
static void keep_response(struct client_call *call, const struct wire_message *response)
{
    size_t bytes = wire_head_bytes(response);
    struct wire_arena arena = {.bytes = WIRE_ARENA_FACTOR * bytes};
    uint8_t *memory = malloc(arena.bytes + bytes);
    uint8_t *frame = memory + arena.bytes;

    arena.data = memory;
    call->response_rows = memory;
    CHECK_INT(wire_encode(response, (struct bytes_mut){frame, bytes}, &bytes, nullptr), PYR_OK);
    CHECK_INT(wire_decode((struct bytes){frame, bytes}, &arena, &call->response, nullptr), PYR_OK);
}

REPLACE(enum pyr_err,
        client_get_metadata,
        struct client *,
        const char *name,
        struct client_call *call,
        struct pyr_error *)
{
    const struct wire_message response =
        year_ask(nullptr, 0, (struct wire_message){.kind = WIRE_METADATA});

    CHECK(!name);
    keep_response(call, &response);
    return PYR_OK;
}

REPLACE(void,
        client_call_sync_all,
        struct client *,
        struct client_request *requests,
        uint32_t count)
{
    for (uint32_t index = 0; index < count; index++) {
        struct client_call *call = &requests[index].call;
        struct wire_message response;
        if (cluster_sim_request(year.cluster, call->node.value - 1, &requests[index].message,
                                100 * NS_PER_MS, &response)) {
            keep_response(call, &response);
        } else {
            err_fill(&call->error, PYR_ERR_TIMEOUT, "no response");
        }
    }
}

REPLACE(void, client_call_release, struct client *, struct client_call *call)
{
    free(call->response_rows);
}

/* Only the search for the client of a long transaction opens a topic. */
REPLACE(enum pyr_err, client_topic_open, struct client *, ...)
{
    return PYR_ERR_BUSY;
}

REPLACE(enum client_refusal, client_refusal_of, struct client *, struct node_id node)
{
    return cluster_sim_is_up(year.cluster, node.value - 1) ? CLIENT_NOT_REFUSED
                                                           : CLIENT_REFUSED_BY_HOST;
}

REPLACE(uint64_t, client_deadline_ns, struct client *, uint32_t timeout_ms)
{
    return cluster_sim_now_ns(year.cluster) + (timeout_ms * NS_PER_MS);
}

REPLACE(uint32_t, client_wait_ms, struct client *, uint32_t timeout_ms)
{
    return timeout_ms;
}

REPLACE(uint32_t, client_request_timeout_ms, const struct client *)
{
    return VIEW_NODE_MS;
}

REPLACE(struct io *, client_io, struct client *)
{
    return io_loop_io(broker_loop(year_broker()));
}

REPLACE(int,
        clock_nanosleep,
        clockid_t clock,
        int flags,
        const struct timespec *time,
        const struct timespec *rest)
{
    CHECK(clock == CLOCK_MONOTONIC && flags == 0 && !rest);
    cluster_sim_run(year.cluster, ((uint64_t)time->tv_sec * NS_PER_S) + (uint64_t)time->tv_nsec);
    return 0;
}

void health_expect(const char *kind)
{
    struct client *client = (struct client *)&year; /* Nothing dereferences it. */
    const struct diagnosis_options options = {.pause_ms = DIAGNOSIS_PAUSE_MS};
    struct diagnosis diagnosis = {0};
    bool is_found = false;

    CHECK_INT(diagnosis_open(client, options, &diagnosis, nullptr), PYR_OK);
    CHECK_INT(diagnose(client, &diagnosis, nullptr, nullptr), PYR_OK);
    for (uint32_t index = 0; index < diagnosis.findings->count; index++) {
        const struct finding *finding = &diagnosis.findings->rows[index];
        if (kind) {
            is_found |= strcmp(finding->rule->kind, kind) == 0;
        } else {
            YEAR_FAIL("false alarm %s: %s %s", finding->rule->kind, finding->what, finding->why);
        }
    }
    if (kind && !is_found) {
        YEAR_FAIL("the diagnosis does not report %s", kind);
    }
    diagnosis_close(client, &diagnosis);
}
