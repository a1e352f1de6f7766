/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/forward/center.h"

#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/time_units.h"
#include "record/schema_id.h"

enum {
    /* librdkafka's default batch.size, which is just below Kafka's default limit. */
    BATCH_BYTES_DEFAULT = 1000000,
    BATCH_BYTES_MIN = KIB,
    /* Maximum number of metadata requests while waiting for a new topic to appear on the target
     * cluster's brokers. */
    NEW_TOPIC_LOOKUPS = 50,
    NEW_TOPIC_PAUSE_MS = 100,
};

/* The properties file can override these. */
static const char *const center_defaults[][2] = {
    {"client.id", "pyralog-forward"},
    {"compression.type", "zstd"},
    {"compression.level", "1"},
    {"linger.ms", "50"},
    {"reconnect.backoff.max.ms", "10000"},
    {"socket.nagle.disable", "true"},
    {"socket.keepalive.enable", "true"},
    {"log.thread.name", "false"},
};

static const char *const center_requirements[][2] = {
    {"allow.auto.create.topics", "false"},
    {"isolation.level", "read_committed"},
    /* Leave it to the target cluster to reject records that are too large. */
    {"message.max.bytes", "33554432"},
    {"delivery.report.only.error", "false"},
    {"log.queue", "true"},
    {"log_level", "6"},
};

/* -- Clients -- */

/* Set a property that every supported librdkafka has, to a value that is known to be valid. */
static void set_known(const struct librdkafka *rd,
                      rd_kafka_conf_t *conf,
                      const char *name,
                      const char *value)
{
    enum pyr_err err = librdkafka_set(rd, conf, name, value, nullptr);
    ASSERT(err == PYR_OK);
}

/* Check the client properties by creating a test client, because librdkafka finds some mistakes,
 * such as a missing file, only then. The test client has no broker addresses, so it does not
 * connect. */
static enum pyr_err check_properties(const struct center *center, struct pyr_error *reterr)
{
    const struct librdkafka *rd = &center->rd;
    rd_kafka_conf_t *conf = rd->conf_dup(center->conf);
    char problem[256];

    set_known(rd, conf, "enable.idempotence", "true");
    set_known(rd, conf, "bootstrap.servers", nullptr);
    rd_kafka_t *client = rd->new(RD_KAFKA_PRODUCER, conf, problem, sizeof problem);
    if (!client) {
        rd->conf_destroy(conf);
        return err_set(reterr, PYR_ERR_INVALID, "--to-config: %s", problem);
    }
    rd->destroy(client);
    return PYR_OK;
}

enum pyr_err center_init(struct center *center, struct pyr_error *reterr)
{
    const struct librdkafka *rd = &center->rd;
    const char *path = center->options->to_config;

    TRY(librdkafka_load(&center->rd, reterr));
    center->conf = rd->conf_new();
    for (size_t index = 0; index < COUNT_OF(center_defaults); index++) {
        IGNORE_ERROR(librdkafka_set(rd, center->conf, center_defaults[index][0],
                                    center_defaults[index][1], nullptr),
                     "a build of librdkafka may lack a default, such as zstd");
    }
    if (path) {
        TRY_WRAP(librdkafka_read_properties(rd, center->conf, path, reterr), reterr, "--to-config");
    }
    for (size_t index = 0; index < COUNT_OF(center_requirements); index++) {
        TRY(librdkafka_set(rd, center->conf, center_requirements[index][0],
                           center_requirements[index][1], reterr));
    }
    TRY(check_properties(center, reterr));
    return librdkafka_set(rd, center->conf, "bootstrap.servers", center->options->to, reterr);
}

void center_deinit(struct center *center)
{
    ASSERT(!center->producer);

    if (center->conf) {
        center->rd.conf_destroy(center->conf);
    }
}

/* NOLINTNEXTLINE(readability-function-size): librdkafka dictates the parameters. */
static rd_kafka_resp_err_t count_request(rd_kafka_t *,
                                         int,
                                         const char *,
                                         int32_t,
                                         int16_t,
                                         int16_t,
                                         int32_t,
                                         size_t bytes,
                                         void *ctx)
{
    struct center *center = ctx;

    atomic_fetch_add(&center->sent_bytes, bytes);
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t start_counting(rd_kafka_t *client,
                                          const rd_kafka_conf_t *,
                                          void *ctx,
                                          char *problem,
                                          size_t problem_bytes)
{
    struct center *center = ctx;

    rd_kafka_resp_err_t code =
        center->rd.interceptor_add_on_request_sent(client, "pyralog", count_request, center);
    if (code) {
        (void)snprintf(problem, problem_bytes, "cannot count the requests");
    }
    return code;
}

/* Create a client from @conf, which is consumed. */
static enum pyr_err create_center_client(struct center *center,
                                         rd_kafka_type_t type,
                                         rd_kafka_conf_t *conf,
                                         rd_kafka_t **ret_client,
                                         struct pyr_error *reterr)
{
    char problem[256];

    (void)center->rd.conf_interceptor_add_on_new(conf, "pyralog", start_counting, center);
    rd_kafka_t *client = center->rd.new(type, conf, problem, sizeof problem);
    if (!client) {
        /* librdkafka has freed the interceptors of @conf, and destroying it would free them again.
         * The error ends the forwarder, so the leak does not grow. */
        return err_set(reterr, PYR_ERR_FAILED, "--to-config: %s", problem);
    }
    *ret_client = client;
    return PYR_OK;
}

enum pyr_err center_open(struct center *center, struct pyr_error *reterr)
{
    const struct librdkafka *rd = &center->rd;
    bool is_transactional = center->options->transaction_ms > 0;
    const struct formatted timeout = format_number(center->options->transaction_ms);
    rd_kafka_conf_t *conf = rd->conf_dup(center->conf);
    ASSERT(!center->producer);

    /* Without transactions, these properties ensure that a record never times out, and that a
     * refused batch stops the producer before a later batch can overtake it (SAF-2). */
    set_known(rd, conf, "enable.idempotence", "true");
    set_known(rd, conf, "message.timeout.ms", timeout.text);
    set_known(rd, conf, "transactional.id", is_transactional ? center->id : nullptr);
    if (is_transactional) {
        set_known(rd, conf, "transaction.timeout.ms", timeout.text);
    } else {
        set_known(rd, conf, "enable.gapless.guarantee", "true");
    }
    if (center->batch_bytes > 0) {
        set_known(rd, conf, "batch.size", format_number(center->batch_bytes).text);
    }
    rd->conf_set_events(conf, RD_KAFKA_EVENT_DR | RD_KAFKA_EVENT_ERROR | RD_KAFKA_EVENT_LOG);
    TRY(create_center_client(center, RD_KAFKA_PRODUCER, conf, &center->producer, reterr));
    center->events = rd->queue_get_main(center->producer);
    (void)rd->set_log_queue(center->producer, center->events);
    return PYR_OK;
}

void center_purge(struct center *center)
{
    (void)center->rd.purge(center->producer, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT);
}

void center_close(struct center *center)
{
    if (center->producer) {
        center->rd.queue_destroy(center->events);
        center->rd.destroy(center->producer);
        center->producer = nullptr;
        center->events = nullptr;
        center->last_failure[0] = '\0';
    }
}

uint32_t center_batch_bytes(const struct center *center)
{
    return center->batch_bytes > 0 ? center->batch_bytes : BATCH_BYTES_DEFAULT;
}

void center_halve_batches(struct center *center)
{
    center->batch_bytes = MAX(center_batch_bytes(center) / 2, BATCH_BYTES_MIN);
}

void center_hurry(struct center *center)
{
    /* A timeout of 0 would not wake librdkafka's threads. */
    (void)center->rd.flush(center->producer, 1);
}

/* -- Events and errors -- */

/* Copy librdkafka's error message @text without its suffix, whose times and counts differ with each
 * attempt. A repeated failure then has the same text, and is reported only once. */
static void copy_without_times(char *copy, size_t copy_bytes, const char *text)
{
    const char *end = strstr(text, " (after ");
    int bytes = (int)(end ? (size_t)(end - text) : strlen(text));

    (void)snprintf(copy, copy_bytes, "%.*s", bytes, text);
}

static void note_log_line(struct center *center, rd_kafka_event_t *event)
{
    const char *facility = "";
    const char *text = "";

    (void)center->rd.event_log(event, &facility, &text, nullptr);
    if (strcmp(facility, "FAIL") == 0) {
        copy_without_times(center->last_failure, sizeof center->last_failure, text);
    }
}

static void report_deliveries(struct center *center, rd_kafka_event_t *event)
{
    const rd_kafka_message_t *message = nullptr;

    while ((message = center->rd.event_message_next(event))) {
        if (!message->err) {
            center->last_failure[0] = '\0';
        }
        center->on_delivery(center->ctx, message->_private, message->err, message->offset);
    }
}

void center_poll(struct center *center, int wait_ms)
{
    const struct librdkafka *rd = &center->rd;
    rd_kafka_event_t *event = rd->queue_poll(center->events, wait_ms);

    while (event) {
        if (rd->event_type(event) == RD_KAFKA_EVENT_DR) {
            report_deliveries(center, event);
        } else if (rd->event_type(event) == RD_KAFKA_EVENT_LOG) {
            note_log_line(center, event);
        }
        rd->event_destroy(event);
        event = rd->queue_poll(center->events, 0);
    }
}

bool center_is_refusal(rd_kafka_resp_err_t code)
{
    /* These broker errors are temporary or concern the whole producer, so they do not reject
     * particular records. */
    static const rd_kafka_resp_err_t others[] = {
        RD_KAFKA_RESP_ERR_NO_ERROR,
        RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART,
        RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE,
        RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION,
        RD_KAFKA_RESP_ERR_REQUEST_TIMED_OUT,
        RD_KAFKA_RESP_ERR_COORDINATOR_LOAD_IN_PROGRESS,
        RD_KAFKA_RESP_ERR_COORDINATOR_NOT_AVAILABLE,
        RD_KAFKA_RESP_ERR_NOT_COORDINATOR,
        RD_KAFKA_RESP_ERR_NOT_CONTROLLER,
        RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED,
        RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED,
        RD_KAFKA_RESP_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER,
        RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH,
        RD_KAFKA_RESP_ERR_INVALID_TXN_STATE,
        RD_KAFKA_RESP_ERR_INVALID_PRODUCER_ID_MAPPING,
        RD_KAFKA_RESP_ERR_INVALID_TRANSACTION_TIMEOUT,
        RD_KAFKA_RESP_ERR_CONCURRENT_TRANSACTIONS,
        RD_KAFKA_RESP_ERR_UNKNOWN_PRODUCER_ID,
        RD_KAFKA_RESP_ERR_PRODUCER_FENCED,
    };

    for (size_t index = 0; index < COUNT_OF(others); index++) {
        if (code == others[index]) {
            return false;
        }
    }
    return code >= RD_KAFKA_RESP_ERR_UNKNOWN; /* Lower codes are librdkafka's own. */
}

static enum pyr_err explain_failure(struct center *center,
                                    rd_kafka_resp_err_t code,
                                    const char *reason,
                                    const char *action,
                                    struct pyr_error *reterr)
{
    char fatal[200] = "";
    bool is_silence =
        code == RD_KAFKA_RESP_ERR__TRANSPORT || code == RD_KAFKA_RESP_ERR__TIMED_OUT ||
        code == RD_KAFKA_RESP_ERR__MSG_TIMED_OUT || code == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN;

    if (center_is_refusal(code)) {
        return err_set(reterr, PYR_ERR_DENIED, "cannot %s: %s", action, reason);
    }
    rd_kafka_resp_err_t fatal_code = center->rd.fatal_error(center->producer, fatal, sizeof fatal);
    if (fatal_code == RD_KAFKA_RESP_ERR__FENCED) {
        reason = "the transaction has timed out, or a clone of this site forwards under the same "
                 "name; give each clone its own --site";
    } else if (fatal_code) {
        reason = fatal;
    } else if (is_silence && strstr(center->last_failure, "Invalid response size")) {
        reason = "it does not answer in Kafka's protocol; give --to its Kafka port, and check "
                 "security.protocol in --to-config";
    } else if (is_silence) {
        reason = center->last_failure[0] ? center->last_failure : "there is no response in time";
    }
    return err_set(reterr, is_silence ? PYR_ERR_TIMEOUT : PYR_ERR_IO, "cannot %s: %s", action,
                   reason);
}

enum pyr_err center_check(struct center *center,
                          rd_kafka_resp_err_t code,
                          const char *action,
                          struct pyr_error *reterr)
{
    return code ? explain_failure(center, code, center->rd.err2str(code), action, reterr) : PYR_OK;
}

enum pyr_err center_check_error(struct center *center,
                                rd_kafka_error_t *error,
                                const char *action,
                                struct pyr_error *reterr)
{
    const struct librdkafka *rd = &center->rd;

    if (!error) {
        return PYR_OK;
    }
    char reason[PYR_ERROR_MESSAGE_MAX];
    copy_without_times(reason, sizeof reason, rd->error_string(error));
    enum pyr_err err = explain_failure(center, rd->error_code(error), reason, action, reterr);
    rd->error_destroy(error);
    return err;
}

enum pyr_err center_reach(struct center *center,
                          int timeout_ms,
                          struct strbuf *ret_cluster_id,
                          struct pyr_error *reterr)
{
    const struct librdkafka *rd = &center->rd;
    const struct rd_kafka_metadata *metadata = nullptr;

    rd_kafka_resp_err_t code = rd->metadata(center->producer, 0, nullptr, &metadata, timeout_ms);
    center_poll(center, 0); /* Process librdkafka's log, which says why a connection has failed. */
    TRY(center_check(center, code, "reach the center", reterr));
    rd->metadata_destroy(metadata);

    char *cluster_id = rd->clusterid(center->producer, 0);
    strbuf_put(ret_cluster_id, cluster_id ? cluster_id : "");
    rd->mem_free(center->producer, cluster_id);
    return PYR_OK;
}

/* -- Topics -- */

static rd_kafka_resp_err_t count_center_partitions(struct center *center,
                                                   rd_kafka_topic_t *handle,
                                                   uint32_t *ret_count)
{
    const struct rd_kafka_metadata *metadata = nullptr;
    rd_kafka_resp_err_t code =
        center->rd.metadata(center->producer, 0, handle, &metadata, CENTER_CALL_MS);
    if (code) {
        return code;
    }
    code = metadata->topic_cnt == 1 ? metadata->topics->err : RD_KAFKA_RESP_ERR__BAD_MSG;
    if (!code && metadata->topics->partition_cnt <= 0) {
        code = RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE;
    }
    if (!code) {
        *ret_count = (uint32_t)metadata->topics->partition_cnt;
    }
    center->rd.metadata_destroy(metadata);
    return code;
}

/* Create @topic in the target cluster. It gets that cluster's default settings, so that its
 * retention is independent of the local topic's. */
static rd_kafka_resp_err_t create_center_topic(struct center *center,
                                               const struct center_topic *topic)
{
    const struct librdkafka *rd = &center->rd;
    char problem[256];
    size_t count = 0;
    rd_kafka_queue_t *queue = rd->queue_new(center->producer);
    rd_kafka_AdminOptions_t *options =
        rd->AdminOptions_new(center->producer, RD_KAFKA_ADMIN_OP_CREATETOPICS);
    rd_kafka_NewTopic_t *wanted =
        rd->NewTopic_new(topic->name, (int)topic->partition_count, -1, problem, sizeof problem);
    ASSERT(wanted);

    if (topic->is_compacted) {
        (void)rd->NewTopic_set_config(wanted, "cleanup.policy", "compact");
    }
    (void)rd->AdminOptions_set_request_timeout(options, CENTER_CALL_MS, problem, sizeof problem);
    rd->CreateTopics(center->producer, &wanted, 1, options, queue);
    rd_kafka_event_t *event = rd->queue_poll(queue, -1);
    rd_kafka_resp_err_t code = rd->event_error(event);
    if (!code) {
        const rd_kafka_topic_result_t **results = rd->CreateTopics_result_topics(event, &count);
        code = count == 1 ? rd->topic_result_error(results[0]) : RD_KAFKA_RESP_ERR__BAD_MSG;
    }
    rd->event_destroy(event);
    rd->NewTopic_destroy(wanted);
    rd->AdminOptions_destroy(options);
    rd->queue_destroy(queue);
    return code == RD_KAFKA_RESP_ERR_TOPIC_ALREADY_EXISTS ? RD_KAFKA_RESP_ERR_NO_ERROR : code;
}

static bool is_topic_missing(rd_kafka_resp_err_t code)
{
    return code == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART ||
           code == RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE;
}

static enum pyr_err find_or_create_topic(struct center *center,
                                         struct center_topic *topic,
                                         struct pyr_error *reterr)
{
    char action[sizeof topic->name + 64];
    rd_kafka_resp_err_t code =
        count_center_partitions(center, topic->handle, &topic->partition_count);

    if (is_topic_missing(code)) {
        (void)snprintf(action, sizeof action, "create the topic '%s' at the center", topic->name);
        TRY(center_check(center, create_center_topic(center, topic), action, reterr));
    }
    for (int lookup = 0; lookup < NEW_TOPIC_LOOKUPS && is_topic_missing(code); lookup++) {
        center_poll(center, lookup > 0 ? NEW_TOPIC_PAUSE_MS : 0);
        code = count_center_partitions(center, topic->handle, &topic->partition_count);
    }
    (void)snprintf(action, sizeof action, "look up the topic '%s' at the center", topic->name);
    return center_check(center, code, action, reterr);
}

enum pyr_err center_open_topic(struct center *center,
                               struct center_topic *topic,
                               struct pyr_error *reterr)
{
    ASSERT(!topic->handle);

    if (strlen(topic->name) > TOPIC_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_DENIED,
                       "with --prefix, the topic's name has more than %d bytes",
                       (int)TOPIC_NAME_BYTES_MAX);
    }
    topic->handle = center->rd.topic_new(center->producer, topic->name, nullptr);
    if (!topic->handle) {
        return center_check(center, center->rd.last_error(), "open a topic at the center", reterr);
    }
    enum pyr_err err = find_or_create_topic(center, topic, reterr);
    if (err != PYR_OK) {
        center_close_topic(center, topic);
        return err;
    }
    topic->in_flight = calloc(topic->partition_count, sizeof *topic->in_flight);
    ASSERT(topic->in_flight);
    return PYR_OK;
}

void center_close_topic(struct center *center, struct center_topic *topic)
{
    if (topic->handle) {
        center->rd.topic_destroy(topic->handle);
        topic->handle = nullptr;
        free(topic->in_flight);
        topic->in_flight = nullptr;
    }
}

/* -- Records -- */

static void add_center_header(const struct center *center,
                              rd_kafka_headers_t *headers,
                              struct record_header header)
{
    (void)center->rd.header_add(headers, (const char *)header.key.data, (ssize_t)header.key.count,
                                header.value.data, (ssize_t)header.value.count);
}

static struct record_header translate_header(const struct center_record *record,
                                             struct record_header header)
{
    static const char *const schema_names[] = {SCHEMA_KEY_HEADER, SCHEMA_VALUE_HEADER};

    for (size_t kind = 0; kind < COUNT_OF(schema_names); kind++) {
        if (record->schema_headers[kind].data &&
            bytes_equal(header.key, bytes_of_text(schema_names[kind]))) {
            header.value = record->schema_headers[kind];
        }
    }
    return header;
}

static rd_kafka_headers_t *build_center_headers(const struct center *center,
                                                const struct center_record *record)
{
    size_t count = (size_t)record->view.header_count + COUNT_OF(record->extra_headers);
    rd_kafka_headers_t *headers = center->rd.headers_new(count);
    struct bytes rest = record->view.headers;
    struct record_header header;

    while (record_header_next(&rest, &header)) {
        add_center_header(center, headers, translate_header(record, header));
    }
    for (size_t index = 0; index < COUNT_OF(record->extra_headers); index++) {
        add_center_header(center, headers, record->extra_headers[index]);
    }
    return headers;
}

/* Return the argument for rd_kafka_produceva() that passes the key or value @field. librdkafka only
 * copies the data, although its pointer is not const. */
static rd_kafka_vu_t field_argument(rd_kafka_vtype_t type, struct bytes field)
{
    rd_kafka_vu_t argument = {.vtype = type, .u.mem.size = field.count};

    memcpy(&argument.u.mem.ptr, &field.data, sizeof field.data);
    return argument;
}

enum pyr_err center_send(struct center *center,
                         const struct center_topic *topic,
                         int32_t partition,
                         const struct center_record *record,
                         void *tag,
                         struct pyr_error *reterr)
{
    const struct record_view *view = &record->view;
    rd_kafka_headers_t *headers = build_center_headers(center, record);
    const rd_kafka_vu_t arguments[] = {
        {.vtype = RD_KAFKA_VTYPE_RKT, .u.rkt = topic->handle},
        {.vtype = RD_KAFKA_VTYPE_PARTITION, .u.i32 = partition},
        {.vtype = RD_KAFKA_VTYPE_MSGFLAGS, .u.i = RD_KAFKA_MSG_F_COPY},
        /* librdkafka would replace a timestamp of 0 with the current time. */
        {.vtype = RD_KAFKA_VTYPE_TIMESTAMP, .u.i64 = view->timestamp == 0 ? 1 : view->timestamp},
        {.vtype = RD_KAFKA_VTYPE_HEADERS, .u.headers = headers},
        {.vtype = RD_KAFKA_VTYPE_OPAQUE, .u.ptr = tag},
        field_argument(RD_KAFKA_VTYPE_KEY, view->key),
        field_argument(RD_KAFKA_VTYPE_VALUE, view->value),
    };

    rd_kafka_error_t *error =
        center->rd.produceva(center->producer, arguments, COUNT_OF(arguments));
    if (error) {
        center->rd.headers_destroy(headers);
    }
    return center_check_error(center, error, "send a record to the center", reterr);
}

enum pyr_err center_read_offsets(struct center *center,
                                 rd_kafka_topic_partition_list_t *partitions,
                                 struct pyr_error *reterr)
{
    const struct librdkafka *rd = &center->rd;
    rd_kafka_conf_t *conf = rd->conf_dup(center->conf);
    rd_kafka_t *consumer = nullptr;
    const char *action = "read the outcome of the last transaction at the center";

    set_known(rd, conf, "group.id", center->id);
    TRY(create_center_client(center, RD_KAFKA_CONSUMER, conf, &consumer, reterr));
    rd_kafka_resp_err_t code = rd->committed(consumer, partitions, CENTER_CALL_MS);
    rd->destroy_flags(consumer, RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
    for (int index = 0; index < partitions->cnt && !code; index++) {
        /* It is not an error if the topic was deleted in the target cluster. The transaction's
         * records are then gone even if it committed, so they must be sent again. */
        if (partitions->elems[index].err != RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART) {
            code = partitions->elems[index].err;
        }
    }
    /* While an open transaction has offsets of the group, the broker responds with
     * UNSTABLE_OFFSET_COMMIT, and librdkafka retries until its timeout. The forwarder has already
     * ended its own transaction, so the coordinator has probably lost track of this one. */
    if (code == RD_KAFKA_RESP_ERR__TIMED_OUT || code == RD_KAFKA_RESP_ERR_UNSTABLE_OFFSET_COMMIT) {
        return err_set(reterr, PYR_ERR_TIMEOUT,
                       "cannot %s within %d s: unless the link is down, the transaction probably "
                       "hangs there; find it with 'kafka-transactions.sh find-hanging', and abort "
                       "it with 'kafka-transactions.sh abort', in __consumer_offsets last",
                       action, (int)(CENTER_CALL_MS / MS_PER_S));
    }
    return center_check(center, code, action, reterr);
}
