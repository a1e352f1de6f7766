/* SPDX-License-Identifier: Apache-2.0 */
#include "server/http/tracer.h"

#include <errno.h>
#include <semaphore.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/system.h"
#include "trace/slow_log.h"
#include "transport/http_client.h"

enum { QUEUE_MAX = 512, INTERVAL_MS = 250, TIMEOUT_MS = 2000, RETRY_S_MAX = 60 };

struct tracer {
    struct io *io;
    const struct config_node *config;
    struct logger *logger;
    struct slow_log *slow_log;

    bool has_thread;
    pthread_t thread;
    sem_t wake;
    atomic_bool is_stopping;
    pthread_mutex_t lock; /* Guards the next three fields. */
    struct trace *queue;
    size_t queue_count;
    uint64_t dropped;

    /* Private to the thread. */
    struct trace *batch; /* The traces being exported. The thread swaps this with `queue`. */
    size_t batch_count;
    struct trace_source source;
};

static void record(void *ctx, const struct trace *trace)
{
    struct tracer *tracer = ctx;

    slow_log_add(tracer->slow_log, trace);
    if (trace->context.span_id == 0) {
        return;
    }
    (void)pthread_mutex_lock(&tracer->lock);
    if (tracer->queue_count < QUEUE_MAX) {
        tracer->queue[tracer->queue_count++] = *trace;
    } else {
        tracer->dropped++;
    }
    if (tracer->queue_count == QUEUE_MAX / 2) {
        (void)sem_post(&tracer->wake);
    }
    (void)pthread_mutex_unlock(&tracer->lock);
}

static enum pyr_err post_batch(struct tracer *tracer,
                               struct http_call *call,
                               struct pyr_error *reterr)
{
    uint64_t offset_ns =
        (uint64_t)(io_now_wall_ms(tracer->io) * NS_PER_MS) - io_now_mono_ns(tracer->io);
    char *body = nullptr;
    FILE *out = open_memstream(&body, &call->body.count);

    /* Ignore the rounding of the wall clock, so that spans exported later fit their parents. */
    if (llabs((int64_t)(offset_ns - tracer->source.unix_offset_ns)) > 2 * NS_PER_MS) {
        tracer->source.unix_offset_ns = offset_ns;
    }
    if (out) {
        trace_write_otlp(out, &tracer->source, tracer->batch, tracer->batch_count);
    }
    if (!out || fclose(out) != 0) {
        free(body);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory encoding traces for export");
    }
    call->body.data = (const uint8_t *)body;
    enum pyr_err err = http_call(call, reterr);
    free(body);
    if (err == PYR_OK && call->status / 100 != 2) {
        /* OTLP allows a retry only after these statuses. */
        bool may_retry = call->status == 429 || (call->status >= 502 && call->status <= 504);
        return err_set(reterr, may_retry ? PYR_ERR_BUSY : PYR_ERR_INVALID,
                       "the collector responded with HTTP status %u", call->status);
    }
    return err;
}

/* Export the batch that has failed before, or else the queue. Return the delay until next time. */
static uint64_t export_once(struct tracer *tracer)
{
    struct http_call call = {.url = tracer->config->otlp_url,
                             .content_type = "application/json",
                             .timeout_ms = TIMEOUT_MS};
    struct pyr_error error = {.message = "the export queue is full"};

    (void)pthread_mutex_lock(&tracer->lock);
    uint64_t dropped = tracer->dropped;
    tracer->dropped = 0;
    if (tracer->batch_count == 0) {
        struct trace *empty = tracer->batch;
        tracer->batch = tracer->queue;
        tracer->batch_count = tracer->queue_count;
        tracer->queue = empty;
        tracer->queue_count = 0;
    }
    (void)pthread_mutex_unlock(&tracer->lock);
    enum pyr_err err = PYR_OK;
    if (tracer->batch_count > 0) {
        err = post_batch(tracer, &call, &error);
    }
    dropped += err == PYR_ERR_INVALID ? tracer->batch_count : 0;
    tracer->batch_count = err == PYR_OK || err == PYR_ERR_INVALID ? 0 : tracer->batch_count;
    if (err != PYR_OK || dropped > 0) {
        LOG(tracer->logger, LOGGER_WARNING, "trace_export_failed", LOGGER_STRING("url", call.url),
            LOGGER_STRING("reason", error.message), LOGGER_NUMBER("traces_dropped", dropped));
    }
    uint32_t retry_s = call.retry_after_s > 0 ? call.retry_after_s : 5;
    return err == PYR_OK ? INTERVAL_MS * NS_PER_MS : MIN(retry_s, RETRY_S_MAX) * NS_PER_S;
}

static void *export_run(void *ctx)
{
    struct tracer *tracer = ctx;

    while (!atomic_load(&tracer->is_stopping)) {
        uint64_t delay_ns = export_once(tracer);
        uint64_t end_ns = io_now_mono_ns(tracer->io) + delay_ns;
        const struct timespec end = {(time_t)(end_ns / NS_PER_S), (long)(end_ns % NS_PER_S)};
        /* A queue that is filling up ends the delay, unless the batch awaits a retry. */
        while (sem_clockwait(&tracer->wake, CLOCK_MONOTONIC, &end) == 0 &&
               tracer->batch_count > 0 && !atomic_load(&tracer->is_stopping)) {
        }
    }
    if (tracer->batch_count == 0) {
        (void)export_once(tracer);
    }
    return nullptr;
}

enum pyr_err tracer_open(struct io *io,
                         const struct config_node *config,
                         struct logger *logger,
                         struct tracer **ret_tracer,
                         struct pyr_error *reterr)
{
    struct tracer *tracer = io_alloc(io, sizeof *tracer, alignof(struct tracer));
    uint32_t node = (uint32_t)config->node_id;

    if (!tracer) {
        return err_set_errno(reterr, ENOMEM, "cannot start tracing");
    }
    *tracer = (struct tracer){
        .io = io,
        .config = config,
        .logger = logger,
        .slow_log = slow_log_create(io, node, (uint64_t)config->slow_request_ms * NS_PER_MS),
        .lock = PTHREAD_MUTEX_INITIALIZER,
        .source = {.cluster = config->cluster_name, .node = node}};
    (void)sem_init(&tracer->wake, 0, 0);
    int error = tracer->slow_log ? 0 : ENOMEM;
    if (error == 0 && config->otlp_url[0]) {
        tracer->queue = io_alloc_raw(io, QUEUE_MAX * sizeof(struct trace), alignof(struct trace));
        tracer->batch = io_alloc_raw(io, QUEUE_MAX * sizeof(struct trace), alignof(struct trace));
        error = tracer->queue && tracer->batch
                    ? kernel_thread_start(&tracer->thread, "pyr-traces", export_run, tracer)
                    : ENOMEM;
        tracer->has_thread = error == 0;
    }
    if (error != 0) {
        tracer_close(tracer);
        return err_set_errno(reterr, error, "cannot start tracing");
    }
    *ret_tracer = tracer;
    return PYR_OK;
}

void tracer_close(struct tracer *tracer)
{
    if (!tracer) {
        return;
    }
    if (tracer->has_thread) {
        atomic_store(&tracer->is_stopping, true);
        (void)sem_post(&tracer->wake);
        (void)pthread_join(tracer->thread, nullptr);
    }
    (void)sem_destroy(&tracer->wake);
    slow_log_destroy(tracer->slow_log);
    io_free(tracer->io, tracer->queue);
    io_free(tracer->io, tracer->batch);
    io_free(tracer->io, tracer);
}

void tracer_set_slow_ms(struct tracer *tracer, int64_t slow_ms)
{
    slow_log_set_threshold(tracer->slow_log, (uint64_t)slow_ms * NS_PER_MS);
}

struct broker_tracing tracer_shard_options(struct tracer *tracer, uint32_t shard_count)
{
    const struct config_node *config = tracer->config;
    uint32_t rate = tracer->has_thread ? (uint32_t)config->traces_per_s : 0;

    return (struct broker_tracing){.slow_ns = (uint64_t)config->slow_request_ms * NS_PER_MS,
                                   .sample_one_in = (uint32_t)config->sample_one_in,
                                   .traces_per_s = (rate + shard_count - 1) / shard_count,
                                   .record = record,
                                   .ctx = tracer};
}

static enum pyr_err get_slow_log(struct http_request *request, struct pyr_error *reterr)
{
    return slow_log_write(((struct tracer *)request->ctx)->slow_log, request->out, reterr);
}

const struct http_route tracer_routes[] = {
    {"GET", "/debug/slow", HTTP_JSON, get_slow_log, HTTP_ROUTE_NORMAL},
    {.pattern = nullptr},
};
