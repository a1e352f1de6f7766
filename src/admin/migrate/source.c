/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/migrate/source.h"

#include <stdlib.h>
#include <string.h>

#include "base/macros.h"

#define UNKNOWN_RESOURCE "unknown resource type "

enum { WAKE_BYTES = 2 << 20, WAKE_RECORD_BYTES = 128, CREDENTIAL_BYTES = 2048 };

/* Default librdkafka properties, which the user's properties file can override. Not every version
 * of librdkafka supports all of them. */
static const char *const defaults[][2] = {
    {"client.id", "pyralog-migrate"},     {"fetch.wait.max.ms", "100"},
    {"fetch.error.backoff.ms", "100"},    {"fetch.queue.backoff.ms", "10"},
    {"reconnect.backoff.max.ms", "1000"}, {"socket.nagle.disable", "true"},
    {"log.thread.name", "false"},
};

static const char *const required[][2] = {
    {"allow.auto.create.topics", "false"},
    {"enable.auto.commit", "false"},
    {"enable.auto.offset.store", "false"},
    {"auto.offset.reset", "error"},
    {"enable.partition.eof", "true"},
    {"check.crcs", "true"},
    {"group.id", nullptr},
    {"log.queue", "true"},
    {"log_level", "6"},
};

static enum pyr_err set_property(const struct source *source,
                                 const char *name,
                                 const char *value,
                                 struct pyr_error *reterr)
{
    return librdkafka_set(&source->rd, source->conf, name, value, reterr);
}

static enum pyr_err open_client(struct source *source,
                                const char *isolation,
                                rd_kafka_t **ret_client,
                                struct pyr_error *reterr)
{
    char problem[256];
    TRY(set_property(source, "isolation.level", isolation, reterr));
    rd_kafka_conf_t *copy = source->rd.conf_dup(source->conf);
    *ret_client = source->rd.new(RD_KAFKA_CONSUMER, copy, problem, sizeof problem);
    if (!*ret_client) {
        source->rd.conf_destroy(copy);
        return err_set(reterr, PYR_ERR_INVALID, "--from-config: %s", problem);
    }
    return PYR_OK;
}

static enum pyr_err open_clients(struct source *source,
                                 const char *addresses,
                                 const char *path,
                                 struct pyr_error *reterr)
{
    char timeout[16]; /* The socket timeout also limits admin requests. */
    (void)snprintf(timeout, sizeof timeout, "%d", MIN(MAX(source->timeout_ms, 2000), 300000));
    TRY(set_property(source, "socket.timeout.ms", timeout, reterr));
    for (size_t index = 0; index < COUNT_OF(defaults); index++) {
        IGNORE_ERROR(set_property(source, defaults[index][0], defaults[index][1], nullptr),
                     "a build of librdkafka may lack a default");
    }
    if (path) {
        TRY_WRAP(librdkafka_read_properties(&source->rd, source->conf, path, reterr), reterr,
                 "--from-config");
    }
    for (size_t index = 0; index < COUNT_OF(required); index++) {
        TRY(set_property(source, required[index][0], required[index][1], reterr));
    }
    TRY(set_property(source, "bootstrap.servers", addresses, reterr));
    TRY(open_client(source, "read_uncommitted", &source->admin, reterr));
    source->responses = source->rd.queue_new(source->admin);
    source->logs = source->rd.queue_new(source->admin);
    (void)source->rd.set_log_queue(source->admin, source->logs);
    TRY(set_property(source, "log.queue", "false", reterr));
    source->rd.conf_set_log_cb(source->conf, nullptr);
    TRY(open_client(source, "read_committed", &source->reader, reterr));
    source->records = source->rd.queue_new(source->reader);
    return PYR_OK;
}

enum pyr_err source_open(struct source *source,
                         const char *addresses,
                         const char *path,
                         struct pyr_error *reterr)
{
    const struct rd_kafka_metadata *metadata = nullptr;
    TRY(librdkafka_load(&source->rd, reterr));
    source->conf = source->rd.conf_new();
    TRY(open_clients(source, addresses, path, reterr));
    enum pyr_err err = source_check(
        source, source->rd.metadata(source->admin, 0, nullptr, &metadata, source->timeout_ms),
        "the brokers", reterr);
    if (err != PYR_OK && strstr(source->last_failure, "Invalid response size")) {
        return err_set(reterr, err,
                       "the source does not answer in Kafka's protocol; give --from its Kafka "
                       "port, and check security.protocol in --from-config");
    }
    TRY(err);
    source->rd.metadata_destroy(metadata);
    return PYR_OK;
}

enum pyr_err source_open_offsets(struct source *source, const char *group, struct pyr_error *reterr)
{
    if (!source->offsets) {
        TRY(set_property(source, "group.id", group, reterr));
        TRY(open_client(source, "read_committed", &source->offsets, reterr));
        source->offset_responses = source->rd.queue_new(source->offsets);
    }
    (void)source->rd.poll(source->offsets, 0);
    return PYR_OK;
}

void source_close_offsets(struct source *source)
{
    if (source->offsets) {
        source->rd.queue_destroy(source->offset_responses);
        source->rd.destroy_flags(source->offsets, RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
        source->offsets = nullptr;
    }
}

void source_close(struct source *source)
{
    source_close_offsets(source);
    if (source->message) {
        source->rd.message_destroy(source->message);
    }
    if (source->reader) {
        source->rd.queue_destroy(source->records);
        source->rd.destroy(source->reader);
    }
    if (source->admin) {
        (void)source->rd.set_log_queue(source->admin, nullptr);
        source->rd.queue_destroy(source->logs);
        source->rd.queue_destroy(source->responses);
        source->rd.destroy(source->admin);
    }
    if (source->conf) {
        source->rd.conf_destroy(source->conf);
    }
    free(source->headers);
}

/* Empty librdkafka's queues of errors and log lines. Only the log tells why a connection failed. */
static void read_log(struct source *source)
{
    (void)source->rd.poll(source->admin, 0);
    (void)source->rd.poll(source->reader, 0);
    for (rd_kafka_event_t *event; (event = source->rd.queue_poll(source->logs, 0));) {
        const char *facility = "";
        const char *text = "";
        (void)source->rd.event_log(event, &facility, &text, nullptr);
        const char *resource = strstr(text, UNKNOWN_RESOURCE);
        if (resource) {
            source->unknown_resources |=
                1U << (strtoul(resource + strlen(UNKNOWN_RESOURCE), nullptr, 10) % 32);
        } else if (strcmp(facility, "FAIL") == 0) {
            (void)snprintf(source->last_failure, sizeof source->last_failure, "%s", text);
        }
        source->rd.event_destroy(event);
    }
}

enum pyr_err source_check(struct source *source,
                          rd_kafka_resp_err_t code,
                          const char *what,
                          struct pyr_error *reterr)
{
    enum pyr_err err = PYR_ERR_IO;
    read_log(source);
    if (code == RD_KAFKA_RESP_ERR_NO_ERROR) {
        return PYR_OK;
    }
    if (code >= RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED &&
        code <= RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED) {
        err = PYR_ERR_DENIED;
    } else if (code == RD_KAFKA_RESP_ERR_SECURITY_DISABLED) {
        err = PYR_ERR_UNSUPPORTED;
    }
    bool has_reason = code == RD_KAFKA_RESP_ERR__TRANSPORT && source->last_failure[0];
    if (code == RD_KAFKA_RESP_ERR__TIMED_OUT && source->last_failure[0]) {
        return err_set(reterr, err, "cannot read %s from the source in time; the last failure: %s",
                       what, source->last_failure);
    }
    return err_set(reterr, err, "cannot read %s from the source: %s", what,
                   has_reason ? source->last_failure : source->rd.err2str(code));
}

enum pyr_err source_await(struct source *source,
                          rd_kafka_queue_t *queue,
                          const char *what,
                          rd_kafka_event_t **ret_event,
                          struct pyr_error *reterr)
{
    rd_kafka_event_t *event = source->rd.queue_poll(queue, -1);
    enum pyr_err err = source_check(source, source->rd.event_error(event), what, reterr);
    if (err == PYR_OK) {
        *ret_event = event;
    } else {
        source->rd.event_destroy(event);
    }
    return err;
}

static rd_kafka_resp_err_t read_headers(struct source *source, struct record *record)
{
    rd_kafka_headers_t *headers = nullptr;
    const char *name = nullptr;
    const void *value = nullptr;
    size_t bytes = 0;
    rd_kafka_resp_err_t code = source->rd.message_headers(source->message, &headers);
    while (!code &&
           !source->rd.header_get_all(headers, record->header_count, &name, &value, &bytes)) {
        if (record->header_count == source->header_capacity) {
            source->header_capacity = 2 * source->header_capacity + 1;
            source->headers =
                reallocarray(source->headers, source->header_capacity, sizeof *source->headers);
            ASSERT(source->headers);
        }
        source->headers[record->header_count++] =
            (struct record_header){bytes_of_text(name), {value, bytes}};
    }
    record->headers = source->headers;
    return code == RD_KAFKA_RESP_ERR__NOENT ? RD_KAFKA_RESP_ERR_NO_ERROR : code;
}

/* Work around a stall in librdkafka before 2.2, which fetches nothing for a second after its queue
 * has been full. Setting the same credentials again wakes its threads, and has no other effect. */
static void wake_fetchers(struct source *source)
{
    char user[CREDENTIAL_BYTES] = "";
    char password[CREDENTIAL_BYTES] = "";
    size_t bytes[] = {sizeof user, sizeof password};
    (void)source->rd.conf_get(source->conf, "sasl.username", user, &bytes[0]);
    (void)source->rd.conf_get(source->conf, "sasl.password", password, &bytes[1]);
    if (MAX(bytes[0], bytes[1]) <= CREDENTIAL_BYTES) {
        (void)source->rd.sasl_set_credentials(source->reader, user, password);
    }
    source->polled_bytes = 0;
}

/* Replace source->message with the next message from librdkafka, or NULL. Ignore one false error:
 * if ten fetches return only batches that compaction has emptied, librdkafka reports that a record
 * is too large. It has already moved past those batches, and restarting the read would only repeat
 * the error. */
static void take_message(struct source *source, int wait_ms)
{
    do {
        if (source->message) {
            source->rd.message_destroy(source->message);
        }
        source->message = source->rd.consume_queue(source->records, wait_ms);
    } while (source->message && source->message->err == RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE);
}

enum pyr_err source_poll(struct source *source,
                         int wait_ms,
                         struct source_item *ret_item,
                         struct pyr_error *reterr)
{
    rd_kafka_timestamp_type_t type = RD_KAFKA_TIMESTAMP_NOT_AVAILABLE;

    take_message(source, wait_ms);
    const rd_kafka_message_t *message = source->message;
    if (!message) {
        ret_item->topic = nullptr;
        return PYR_OK;
    }
    source->polled_bytes += WAKE_RECORD_BYTES + message->len;
    if (source->polled_bytes >= WAKE_BYTES) {
        wake_fetchers(source);
    }
    struct record record = {.timestamp = source->rd.message_timestamp(message, &type),
                            .key = {message->key, message->key_len},
                            .value = {message->payload, message->len}};
    rd_kafka_resp_err_t code = message->err ? message->err : read_headers(source, &record);
    bool affects_only_partition = code == RD_KAFKA_RESP_ERR__BAD_COMPRESSION ||
                                  code == RD_KAFKA_RESP_ERR__BAD_MSG ||
                                  code == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
    if (message->rkt && message->partition >= 0 && affects_only_partition) {
        ret_item->topic = source->rd.topic_opaque(message->rkt);
        ret_item->partition = message->partition;
    }
    if (code && code != RD_KAFKA_RESP_ERR__PARTITION_EOF) {
        TRY_WRAP(source_check(source, code, "records", reterr), reterr, "%s-%d",
                 message->rkt ? source->rd.topic_name(message->rkt) : "", (int)message->partition);
    }
    *ret_item =
        (struct source_item){.topic = source->rd.topic_opaque(message->rkt),
                             .partition = message->partition,
                             .is_end = code == RD_KAFKA_RESP_ERR__PARTITION_EOF,
                             .at = {.offset = message->offset,
                                    .has_append_time = type == RD_KAFKA_TIMESTAMP_LOG_APPEND_TIME,
                                    .record = record}};
    return PYR_OK;
}

/* -- Reading a small topic at once -- */

enum pyr_err source_find_topic(struct source *source, const char *topic, struct pyr_error *reterr)
{
    const struct librdkafka *rd = &source->rd;
    const struct rd_kafka_metadata *metadata = nullptr;
    rd_kafka_topic_t *handle = rd->topic_new(source->admin, topic, nullptr);

    if (!handle) {
        return source_check(source, rd->last_error(), topic, reterr);
    }
    rd_kafka_resp_err_t code =
        rd->metadata(source->admin, 0, handle, &metadata, source->timeout_ms);
    if (!code) {
        code = metadata->topic_cnt > 0 ? metadata->topics[0].err
                                       : RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART;
        rd->metadata_destroy(metadata);
    }
    rd->topic_destroy(handle);
    if (code == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the source has no topic '%s'", topic);
    }
    return source_check(source, code, topic, reterr);
}

enum pyr_err source_find_end(struct source *source,
                             const char *topic,
                             int64_t *ret_end,
                             struct pyr_error *reterr)
{
    rd_kafka_topic_partition_list_t *list = source->rd.topic_partition_list_new(1);
    rd_kafka_topic_partition_t *row = source->rd.topic_partition_list_add(list, topic, 0);

    row->offset = RD_KAFKA_OFFSET_END;
    rd_kafka_resp_err_t code =
        source->rd.offsets_for_times(source->admin, list, source->timeout_ms);
    if (!code && (row->err || row->offset < 0)) {
        code = row->err ? row->err : RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE;
    }
    if (!code) {
        *ret_end = row->offset;
    }
    source->rd.topic_partition_list_destroy(list);
    return source_check(source, code, topic, reterr);
}

enum pyr_err source_read_all(struct source *source,
                             const char *topic,
                             void (*visit)(void *ctx, struct bytes key, struct bytes value),
                             void *ctx,
                             struct pyr_error *reterr)
{
    const struct librdkafka *rd = &source->rd;
    rd_kafka_queue_t *queue = rd->queue_new(source->admin);
    rd_kafka_topic_t *handle = rd->topic_new(source->admin, topic, nullptr);
    bool is_reading =
        handle && rd->consume_start_queue(handle, 0, RD_KAFKA_OFFSET_BEGINNING, queue) == 0;
    rd_kafka_resp_err_t code = is_reading ? RD_KAFKA_RESP_ERR_NO_ERROR : rd->last_error();

    /* RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE is not a real error here; see take_message(). */
    while (!code || code == RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE) {
        rd_kafka_message_t *message = rd->consume_queue(queue, source->timeout_ms);
        code = message ? message->err : RD_KAFKA_RESP_ERR__TIMED_OUT;
        if (!code) {
            visit(ctx, (struct bytes){message->key, message->key_len},
                  (struct bytes){message->payload, message->len});
        }
        if (message) {
            rd->message_destroy(message);
        }
    }
    if (is_reading) {
        (void)rd->consume_stop(handle, 0);
    }
    if (handle) {
        rd->topic_destroy(handle);
    }
    rd->queue_destroy(queue);
    return code == RD_KAFKA_RESP_ERR__PARTITION_EOF ? PYR_OK
                                                    : source_check(source, code, topic, reterr);
}
