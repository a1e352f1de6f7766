/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handler for ApiVersions.
 */
#include "base/strbuf.h"
#include "metadata/kafka_cluster_id.h"
#include "node/broker_shard.h"
#include "protocol/kafka/admin.h"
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

/* Check that the client has reached the node that it means to reach (KIP-1242). Its address may
 * since have passed to another node or another cluster. */
static int16_t check_destination(struct kafka_call *call)
{
    const struct kafka_api_versions_request *request = &call->request.api_versions;
    uint8_t cluster[KAFKA_CLUSTER_ID_BYTES];

    if ((request->cluster_id.data != nullptr) != (request->node_id != -1)) {
        return KAFKA_INVALID_REQUEST;
    }
    if (!request->cluster_id.data) {
        return KAFKA_NONE;
    }
    kafka_put_cluster_id(service_metadata(call->broker)->cluster.value, cluster);
    bool is_meant = request->node_id == broker_node_of(call->broker)->self.node.value &&
                    bytes_equal(request->cluster_id, (struct bytes){cluster, sizeof cluster});
    return is_meant ? KAFKA_NONE : KAFKA_REBOOTSTRAP_REQUIRED;
}

void kafka_handle_api_versions(struct kafka_call *call)
{
    const struct kafka_api_versions_request *request = &call->request.api_versions;
    struct kafka_api_versions_response *response = &call->response.api_versions;
    struct kafka_session *session = call_state_of(call)->session;
    if (session->mechanism && call->session->login != LOGIN_DONE) {
        response->error_code = KAFKA_ILLEGAL_SASL_STATE;
        kafka_disconnect(
            call, "ApiVersions is not allowed between SaslHandshake and the end of the login");
        return;
    }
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
    if (call->version >= 5) {
        response->error_code = check_destination(call);
        if (response->error_code != KAFKA_NONE) {
            return;
        }
    }
    kafka_list_features(call);
    /* After UNSUPPORTED_VERSION, list only ApiVersions itself. Otherwise franz-go does not
     * retry. */
    bool lists_all = response->error_code != KAFKA_UNSUPPORTED_VERSION;
    struct kafka_api_version *rows = KAFKA_RESERVE(call, response, api_keys, KAFKA_API_KEY_END);
    for (int32_t key = 0; key < KAFKA_API_KEY_END; key++) {
        const struct kafka_api *api = kafka_api_of(key);
        if (api && kafka_handler_of(key) && (lists_all || key == KAFKA_API_ApiVersions)) {
            rows[response->api_keys_count++] =
                (struct kafka_api_version){api->key, api->version_first, api->version_last};
        }
    }
}
