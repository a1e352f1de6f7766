/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service on libuv. It reads a topic as a member of a group, and writes the length of each value
 * to another topic. Its event loop never waits for the cluster, and it stops cleanly on SIGTERM.
 *
 *     cc service.c $(pkg-config --cflags --libs pyralog libuv) -o service
 *     ./service 127.0.0.1:9192 words lengths
 *
 * An input record may be committed only after its output was acknowledged. So the service
 * drains once a second, and whenever the producer is full: it pauses its input, waits for the
 * pending output, and commits. After a crash, some output may be repeated, but none is missing.
 */
#include <pyralog.h>
#include <stdio.h>
#include <uv.h>

enum { COMMIT_MS = 1000, SHUTDOWN_MS = 5000 };

enum state { RUNNING, DRAINING, LEAVING };

struct service {
    const char *input;
    struct pyr_producer *producer;
    struct pyr_consumer *consumer;
    uv_poll_t producer_poll;
    uv_poll_t consumer_poll;
    uv_timer_t timer;
    uv_signal_t signal;
    enum state state;
    bool is_stopping;
    bool has_lost_output; /* Nothing may be committed any more. */
    int status;
};

static void on_log(void *ctx, enum pyr_severity severity, const char *line)
{
    (void)ctx;
    fprintf(stderr, "%s: %s\n", severity == PYR_SEVERITY_INFO ? "info" : "warning", line);
}

/* Commit and go on, or leave, if the service is draining and no output is pending. */
static void finish_drain(struct service *service)
{
    struct pyr_producer_stats stat;
    struct pyr_error error;

    pyr_producer_stat(service->producer, &stat);
    if (service->state != DRAINING || stat.records_pending > 0) {
        return;
    }
    if (!service->has_lost_output) {
        /* After PYR_ERR_TIMEOUT, the commit goes on in the background. */
        enum pyr_err err = pyr_consumer_commit(service->consumer, 0, &error);
        if (err != PYR_OK && err != PYR_ERR_TIMEOUT) {
            fprintf(stderr, "%s\n", error.message);
        }
    }
    service->state = service->is_stopping ? LEAVING : RUNNING;

    /* This also makes the consumer's descriptor readable. */
    pyr_consumer_resume(service->consumer, service->input, PYR_PARTITION_ALL);
}

static void start_drain(struct service *service)
{
    if (service->state == RUNNING) {
        service->state = DRAINING;
        pyr_consumer_pause(service->consumer, service->input, PYR_PARTITION_ALL);
    }
}

static void on_commit_timer(uv_timer_t *timer)
{
    start_drain(timer->loop->data);
    finish_drain(timer->loop->data);
}

static void on_shutdown_timer(uv_timer_t *timer)
{
    struct service *service = timer->loop->data;

    fprintf(stderr, "the cluster did not answer in time; some input will be read again\n");
    service->status = 1;
    uv_stop(timer->loop);
}

static void start_shutdown(struct service *service)
{
    if (!service->is_stopping) {
        service->is_stopping = true;
        uv_timer_start(&service->timer, on_shutdown_timer, SHUTDOWN_MS, 0);
        start_drain(service);
    }
}

static void on_signal(uv_signal_t *signal, int number)
{
    (void)number;
    start_shutdown(signal->loop->data);
    finish_drain(signal->loop->data);
}

static void fail_output(struct service *service, const struct pyr_error *error)
{
    if (!service->has_lost_output) {
        fprintf(stderr, "stopping: %s\n", error->message);
    }
    service->has_lost_output = true;
    service->status = 1;
    start_shutdown(service);
}

static void on_delivered(void *ctx,
                         const struct pyr_receipt *receipt,
                         const struct pyr_error *error)
{
    (void)receipt;
    if (error->code != PYR_OK) {
        fail_output(ctx, error);
    }
}

static void process(struct service *service, const struct pyr_batch *batch)
{
    struct pyr_error error;

    for (size_t index = 0; index < batch->record_count; index++) {
        const struct pyr_record *input = &batch->records[index];
        char text[24];
        int bytes = snprintf(text, sizeof text, "%zu", input->value_bytes);
        const struct pyr_record output = {.key = input->value,
                                          .key_bytes = input->value_bytes,
                                          .value = text,
                                          .value_bytes = (size_t)bytes};

        enum pyr_err err = pyr_producer_start(service->producer, PYR_PARTITION_ANY, &output,
                                              on_delivered, service, &error);
        if (err == PYR_OK) {
            continue;
        }
        if (err == PYR_ERR_BUSY) {
            /* The producer is full. Seek back to this record, to get it again after the drain. */
            err = pyr_consumer_assign(service->consumer, service->input, (int32_t)batch->partition,
                                      input->offset, 0, &error);
        }
        if (err != PYR_OK) {
            fail_output(service, &error);
        }
        start_drain(service);
        return;
    }
}

static void on_consumer_ready(uv_poll_t *poll, int status, int events)
{
    struct service *service = poll->loop->data;
    struct pyr_batch batch;
    struct pyr_error error;
    enum pyr_err err;
    (void)status;
    (void)events;

    if (service->state == LEAVING) {
        err = pyr_consumer_leave(service->consumer, 0, &error);
        if (err != PYR_ERR_TIMEOUT) {
            service->status |= err != PYR_OK;
            uv_stop(poll->loop);
        }
    } else {
        /* One batch for each turn of the loop. If there are more, the descriptor stays readable. */
        err = pyr_consumer_poll(service->consumer, 0, &batch, &error);
        if (err == PYR_OK) {
            process(service, &batch);
        }
    }
    if (err != PYR_OK && err != PYR_ERR_TIMEOUT) {
        fprintf(stderr, "%s\n", error.message);
    }
}

static void on_producer_ready(uv_poll_t *poll, int status, int events)
{
    struct service *service = poll->loop->data;
    struct pyr_error error;
    (void)status;
    (void)events;

    if (pyr_producer_poll(service->producer, 0, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    finish_drain(service);
}

/* None of these calls waits for the cluster, which need not be up yet. */
static enum pyr_err service_open(struct service *service,
                                 struct pyr_client *client,
                                 const char *output,
                                 struct pyr_error *error)
{
    struct pyr_producer_options producing = {.is_polled = true};

    struct pyr_group_options group = {.topics = &service->input,
                                      .topic_count = 1,
                                      .commit_ms = PYR_OFF};

    int producer_fd;
    int consumer_fd;
    if (pyr_producer_open(client, output, &producing, &service->producer, error) != PYR_OK ||
        pyr_producer_descriptor(service->producer, &producer_fd, error) != PYR_OK ||
        pyr_consumer_open(client, NULL, &service->consumer, error) != PYR_OK ||
        pyr_consumer_descriptor(service->consumer, &consumer_fd, error) != PYR_OK ||
        pyr_consumer_join(service->consumer, "measurers", &group, error) != PYR_OK) {
        return error->code;
    }

    uv_loop_t *loop = uv_default_loop();
    loop->data = service;
    uv_poll_init(loop, &service->producer_poll, producer_fd);
    uv_poll_start(&service->producer_poll, UV_READABLE, on_producer_ready);
    uv_poll_init(loop, &service->consumer_poll, consumer_fd);
    uv_poll_start(&service->consumer_poll, UV_READABLE, on_consumer_ready);
    uv_timer_init(loop, &service->timer);
    uv_timer_start(&service->timer, on_commit_timer, COMMIT_MS, COMMIT_MS);
    uv_signal_init(loop, &service->signal);
    uv_signal_start(&service->signal, on_signal, SIGTERM);
    return PYR_OK;
}

static enum pyr_err service_close(struct service *service,
                                  struct pyr_client *client,
                                  struct pyr_error *error)
{
    struct pyr_consumer_stats stat;

    uv_close((uv_handle_t *)&service->producer_poll, NULL);
    uv_close((uv_handle_t *)&service->consumer_poll, NULL);
    pyr_consumer_stat(service->consumer, &stat);
    printf("read %llu records\n", (unsigned long long)stat.records);

    /* Give up whatever the shutdown has not finished, so that closing does not wait for it. */
    pyr_client_cancel(client);
    if (pyr_producer_close(service->producer, error) != PYR_OK ||
        pyr_consumer_close(service->consumer, error) != PYR_OK) {
        return error->code;
    }
    return pyr_client_close(client, error);
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    const char *output = argument_count > 3 ? arguments[3] : "lengths";
    static struct service service;
    struct pyr_client *client = NULL;
    struct pyr_client_options options = {0};
    struct pyr_error error;

    service.input = argument_count > 2 ? arguments[2] : "words";
    options.logger = on_log;
    if (pyr_client_open(addresses, &options, &client, &error) != PYR_OK ||
        service_open(&service, client, output, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    uv_run(uv_default_loop(), UV_RUN_DEFAULT);
    if (service_close(&service, client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return service.status;
}
