/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers for ApiVersions, and for the API that only tells the client that the group protocol
 * of KIP-848 is not available.
 */
#include "base/strbuf.h"
#include "node/feature_level.h"
#include "protocol/kafka/session.h"

/* Kafka's rule: alphanumeric characters, with dots and hyphens between them. */
static bool is_software_name(struct bytes name)
{
    for (size_t index = 0; index < name.count; index++) {
        uint8_t byte = name.data[index];
        bool is_alpha = (byte | 0x20) >= 'a' && (byte | 0x20) <= 'z';
        bool is_inner = index > 0 && index + 1 < name.count;
        if (!is_alpha && !(byte >= '0' && byte <= '9') &&
            !(is_inner && (byte == '.' || byte == '-'))) {
            return false;
        }
    }
    return name.count > 0;
}

bool kafka_is_librdkafka(const struct kafka_session *session)
{
    return strstr(session->software, "rdkafka") || strstr(session->software, "confluent-kafka");
}

/* Return whether ApiVersions lists the API @key. ConsumerGroupHeartbeat (KIP-848) is unsupported,
 * but is listed for librdkafka and its confluent-kafka bindings. With group.protocol=consumer, they
 * hang silently if it is not listed. Listing it makes them send the request and report our
 * error. */
static bool is_advertised(const struct kafka_session *session, int32_t key)
{
    return kafka_handler_of(key) &&
           (key != KAFKA_API_ConsumerGroupHeartbeat || kafka_is_librdkafka(session));
}

/* Offer version 2 of the transaction protocol (KIP-890). */
static void list_features(struct kafka_call *call)
{
    static const int64_t epoch = FEATURE_LEVEL_TRANSACTIONS;
    struct kafka_api_versions_response *response = &call->response.api_versions;
    const struct bytes name = bytes_of_text("transaction.version");

    *KAFKA_ROWS(call, response, supported_features, 1) =
        (struct kafka_supported_feature){name, .min_version = 1, .max_version = 2};
    *KAFKA_ROWS(call, response, finalized_features, 1) =
        (struct kafka_finalized_feature){name, .max_version_level = 2, .min_version_level = 2};
    response->finalized_features_epoch = &epoch;
    response->finalized_features_epoch_count = 1;
}

void kafka_handle_api_versions(struct kafka_call *call)
{
    const struct kafka_api_versions_request *request = &call->request.api_versions;
    struct kafka_api_versions_response *response = &call->response.api_versions;
    struct kafka_session *session = call_state_of(call)->session;
    if (call->version >= 3) {
        if (!is_software_name(request->client_software_name) ||
            !is_software_name(request->client_software_version)) {
            response->error_code = KAFKA_INVALID_REQUEST;
            return;
        }
        struct strbuf text = strbuf_of(session->software, sizeof session->software);
        strbuf_put_bytes(&text, request->client_software_name);
        strbuf_put(&text, " ");
        strbuf_put_bytes(&text, request->client_software_version);
    }
    if (service_has_feature(call->broker, FEATURE_LEVEL_TRANSACTIONS)) {
        list_features(call);
    }
    /* After UNSUPPORTED_VERSION, list only ApiVersions itself. Otherwise franz-go does not
     * retry. */
    bool lists_all = response->error_code != KAFKA_UNSUPPORTED_VERSION;
    struct kafka_api_version *rows = KAFKA_RESERVE(call, response, api_keys, KAFKA_API_KEY_END);
    for (int32_t key = 0; key < KAFKA_API_KEY_END; key++) {
        const struct kafka_api *api = kafka_api_of(key);
        if (api && is_advertised(session, key) && (lists_all || key == KAFKA_API_ApiVersions)) {
            rows[response->api_keys_count++] =
                (struct kafka_api_version){api->key, api->version_first, api->version_last};
        }
    }
}

/* The KIP-848 consumer group protocol is not supported. Respond with UNSUPPORTED_VERSION, as a
 * Kafka broker does when that protocol is disabled. */
void kafka_handle_consumer_group_heartbeat(struct kafka_call *call)
{
    call->response.consumer_group_heartbeat.error_code = KAFKA_UNSUPPORTED_VERSION;
    call->response.consumer_group_heartbeat.error_message = bytes_of_text(
        "Pyralog does not support group.protocol=consumer; set group.protocol=classic");
}
