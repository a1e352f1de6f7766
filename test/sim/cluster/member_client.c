/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/member_client.h"

#include <stdio.h>
#include <stdlib.h>

#include "assign/consumer_protocol.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "group/offsets.h"
#include "record/iterator.h"

enum { ADMIN_TIMEOUT_MS = 1000, RESOURCE_GROUP = 32, TEXT_BYTES = 24, FETCH_BYTES = 16 << 10 };

/* Enough for any subscription or assignment. */
enum { CLASSIC_BYTES = 256 };

#define ATTEMPT_TIMEOUT_NS (3 * NS_PER_S)

/* -- Topics and routing -- */

static const char *topic_text(uint32_t partition)
{
    return partition < SIM_DLQ ? txn_client_topic(partition) : SIM_DLQ_TOPIC;
}

static struct bytes topic_name(uint32_t partition)
{
    return bytes_of_text(topic_text(partition));
}

static int32_t index_in_topic(uint32_t partition)
{
    return partition < SIM_DLQ ? 0 : (int32_t)partition - SIM_DLQ;
}

/* This and the next return SIM_MEMBER_TOPICS for an unknown topic. */
static uint32_t topic_by_id(const struct member_client *client, const struct kafka_uuid *id)
{
    uint32_t topic = 0;
    while (topic < SIM_MEMBER_TOPICS && memcmp(id, &client->ids[topic], sizeof *id) != 0) {
        topic++;
    }
    return topic;
}

static uint32_t topic_by_name(struct bytes name)
{
    uint32_t topic = 0;
    while (topic < SIM_MEMBER_TOPICS && !bytes_equal(name, topic_name(topic))) {
        topic++;
    }
    return topic;
}

static struct bytes group_of(const struct sim_member_request *request)
{
    if (request->group) {
        return bytes_of_text(request->group);
    }
    int16_t api = request->api;
    bool is_consumer = api == KAFKA_API_ConsumerGroupHeartbeat || api == KAFKA_API_OffsetCommit ||
                       api == KAFKA_API_OffsetFetch ||
                       (api >= KAFKA_API_JoinGroup && api <= KAFKA_API_SyncGroup);
    return bytes_of_text(is_consumer ? SIM_CONSUMER_GROUP : SIM_SHARE_GROUP);
}

static bool has_session(int16_t api)
{
    return api == KAFKA_API_ShareFetch || api == KAFKA_API_ShareAcknowledge;
}

/* Return the metadata of a random node that is up, or NULL. */
static const struct metadata_view *draw_view(struct member_client *client)
{
    int32_t first = (int32_t)prng_below(&client->prng, (uint64_t)client->nodes);
    for (int32_t step = 0; step < client->nodes; step++) {
        int32_t number = (first + step) % client->nodes;
        if (cluster_sim_is_up(client->cluster, number)) {
            return service_metadata(cluster_sim_broker(client->cluster, number, 0));
        }
    }
    return nullptr;
}

const struct view_partition *member_client_route(struct member_client *client,
                                                 const struct sim_member_request *request)
{
    const struct metadata_view *view = draw_view(client);
    if (!view) {
        return nullptr;
    }
    for (uint32_t topic = 0; topic < SIM_MEMBER_TOPICS && !client->is_busy; topic++) {
        const struct view_topic *found = view_topic_by_name(view, topic_name(topic));
        if (found) {
            memcpy(&client->ids[topic], &found->topic.id, sizeof *client->ids);
        }
    }
    if (has_session(request->api) || request->api == KAFKA_API_Fetch) {
        uint32_t partition = has_session(request->api) ? request->partition : SIM_DLQ;
        return view_partition(view_topic_by_name(view, topic_name(partition)), 0);
    }
    return view_partition(view_topic_by_name(view, bytes_of_text(OFFSETS_TOPIC)),
                          offsets_partition(group_of(request), OFFSETS_PARTITIONS));
}

uint32_t member_client_partitions(struct member_client *client)
{
    const struct metadata_view *view = draw_view(client);
    uint32_t partitions = 0;
    for (uint32_t partition = 0; view && partition < SIM_MEMBER_PARTITIONS; partition++) {
        const struct view_topic *topic = view_topic_by_name(view, topic_name(partition));
        partitions |= view_partition(topic, index_in_topic(partition)) ? 1U << partition : 0;
    }
    return partitions;
}

/* -- Requests -- */

#define SEND(client, Name, name, version, ...)                     \
    kafka_client_send(&(client)->kafka, KAFKA_API_##Name, version, \
                      &(union kafka_request){.name = {__VA_ARGS__}})

/* Return @number as text that lasts until the request is sent, or null for 0. */
static struct bytes text_of(struct member_client *client, uint32_t number)
{
    char text[TEXT_BYTES];
    (void)snprintf(text, sizeof text, "%u", number);
    return number > 0 ? region_copy(&client->kafka.region, bytes_of_text(text)) : (struct bytes){0};
}

static struct bytes member_id_of(struct member_client *client)
{
    return client->request.is_classic ? bytes_of_text(client->request.id.text)
                                      : text_of(client, client->request.member);
}

#define MEMBER_OF(client) \
    .group_id = group_of(&(client)->request), .member_id = member_id_of(client)

static void send_heartbeat(struct member_client *client)
{
    const struct sim_member_request *request = &client->request;
    struct bytes names[SIM_MEMBER_TOPICS] = {0};
    uint32_t name_count = 0;
    char regex[SIM_MEMBER_TOPICS * TEXT_BYTES];
    struct strbuf text = strbuf_of(regex, sizeof regex);
    strbuf_format(&text, "%s", request->has_regex ? "none" : "");
    for (uint32_t topic = 0; topic < SIM_MEMBER_TOPICS; topic++) {
        if ((request->topics >> topic & 1) && request->has_regex) {
            strbuf_format(&text, "|.+%s", topic_text(topic) + strlen("topic"));
        } else if (request->topics >> topic & 1) {
            names[name_count++] = topic_name(topic);
        }
    }
    struct kafka_member_topic owned[SIM_MEMBER_TOPICS] = {0};
    int32_t indexes[SIM_MEMBER_TOPICS][SIM_MEMBER_PARTITIONS];
    for (uint32_t partition = 0; partition < SIM_MEMBER_PARTITIONS; partition++) {
        uint32_t topic = MIN(partition, (uint32_t)SIM_DLQ);
        owned[topic].topic_id = client->ids[topic];
        owned[topic].partitions = indexes[topic];
        indexes[topic][owned[topic].partitions_count] = index_in_topic(partition);
        owned[topic].partitions_count += request->owned >> partition & 1;
    }
    if (request->api == KAFKA_API_ShareGroupHeartbeat) {
        SEND(client, ShareGroupHeartbeat, share_group_heartbeat, 1, MEMBER_OF(client),
             .member_epoch = request->epoch,
             .subscribed_topic_names = request->is_unchanged ? nullptr : names,
             .subscribed_topic_names_count = request->is_unchanged ? 0 : name_count);
    } else if (request->is_unchanged) {
        SEND(client, ConsumerGroupHeartbeat, consumer_group_heartbeat, 0, MEMBER_OF(client),
             .member_epoch = request->epoch, .instance_id = text_of(client, request->instance),
             .rebalance_timeout_ms = -1);
    } else {
        SEND(client, ConsumerGroupHeartbeat, consumer_group_heartbeat, 1, MEMBER_OF(client),
             .member_epoch = request->epoch, .instance_id = text_of(client, request->instance),
             .rebalance_timeout_ms = SIM_SESSION_MS, .subscribed_topic_names = names,
             .subscribed_topic_names_count = name_count,
             .subscribed_topic_regex = bytes_of_text(regex),
             .server_assignor = bytes_of_text(request->wants_range ? "range" : "uniform"),
             .topic_partitions = owned,
             .topic_partitions_count = request->owned ? SIM_MEMBER_TOPICS : 0);
    }
}

/* Fill @parts with @partitions, and return their number. */
static uint32_t list_parts(uint32_t partitions, struct subscription_part *parts)
{
    uint32_t count = 0;
    for (uint32_t partition = 0; partition < SIM_MEMBER_PARTITIONS; partition++) {
        parts[count] =
            (struct subscription_part){topic_name(partition), (uint32_t)index_in_topic(partition)};
        count += partitions >> partition & 1;
    }
    return count;
}

static void send_join(struct member_client *client)
{
    const struct sim_member_request *request = &client->request;
    struct bytes names[SIM_MEMBER_TOPICS];
    struct subscription_part parts[SIM_MEMBER_PARTITIONS];
    struct subscription subscription = {.topics = names,
                                        .parts = parts,
                                        .part_count = list_parts(request->owned, parts),
                                        .generation = -1};
    uint8_t data[CLASSIC_BYTES];
    for (uint32_t topic = 0; topic < SIM_MEMBER_TOPICS; topic++) {
        names[subscription.topic_count] = topic_name(topic);
        subscription.topic_count += request->topics >> topic & 1;
    }
    struct kafka_join_group_request_protocol protocol = {
        bytes_of_text("simulated"),
        {data, subscription_put(&subscription, data)}};
    SEND(client, JoinGroup, join_group, 9, MEMBER_OF(client),
         .group_instance_id = text_of(client, request->instance),
         .session_timeout_ms = SIM_SESSION_MS, .rebalance_timeout_ms = SIM_SESSION_MS,
         .protocol_type = bytes_of_text(request->type ? request->type : "consumer"),
         .protocols = &protocol, .protocols_count = 1);
}

static void send_sync(struct member_client *client)
{
    const struct sim_member_request *request = &client->request;
    const struct sim_member_id *owners = request->plan.owners;
    struct kafka_sync_group_request_assignment rows[SIM_MEMBER_PARTITIONS];
    uint8_t data[SIM_MEMBER_PARTITIONS][CLASSIC_BYTES] = {0};
    for (uint32_t row = 0; row < SIM_MEMBER_PARTITIONS; row++) { /* Some rows are the same. */
        struct subscription_part parts[SIM_MEMBER_PARTITIONS];
        uint32_t partitions = 0;
        for (uint32_t other = 0; other < SIM_MEMBER_PARTITIONS; other++) {
            partitions |= strcmp(owners[row].text, owners[other].text) == 0 ? 1U << other : 0;
        }
        size_t bytes = assignment_put(parts, list_parts(partitions, parts), data[row]);
        put_be32(data[row] + bytes - sizeof(uint32_t), request->has_user_data);
        rows[row] = (struct kafka_sync_group_request_assignment){
            bytes_of_text(owners[row].text),
            {data[row], bytes + request->has_user_data}};
    }
    SEND(client, SyncGroup, sync_group, 5, MEMBER_OF(client), .generation_id = request->epoch,
         .group_instance_id = text_of(client, request->instance),
         .protocol_type = bytes_of_text(request->type ? request->type : "consumer"),
         .protocol_name = bytes_of_text("simulated"), .assignments = rows,
         .assignments_count = request->plan.is_leader ? SIM_MEMBER_PARTITIONS : 0);
}

static void send_classic(struct member_client *client)
{
    const struct sim_member_request *request = &client->request;
    if (request->api == KAFKA_API_JoinGroup) {
        send_join(client);
    } else if (request->api == KAFKA_API_SyncGroup) {
        send_sync(client);
    } else if (request->api == KAFKA_API_Heartbeat) {
        SEND(client, Heartbeat, heartbeat, 4, MEMBER_OF(client), .generation_id = request->epoch,
             .group_instance_id = text_of(client, request->instance));
    } else {
        SEND(client, LeaveGroup, leave_group, 2, MEMBER_OF(client));
    }
}

/* Fill @row with the acknowledgements for @log. It points into @batches and @types. */
static void add_acks(const struct sim_member_request *request,
                     enum sim_txn_log log,
                     struct kafka_share_request_partition *row,
                     struct kafka_acknowledgement_batch *batches,
                     int8_t *types)
{
    struct kafka_acknowledgement_batch *last = nullptr;
    row->acknowledgement_batches = batches;
    for (uint32_t index = 0; index < request->ack_count; index++) {
        const struct sim_delivery *one = &request->acks[index];
        if (one->log != log) {
            continue;
        }
        if (!last || last->last_offset + 1 != one->record.offset) {
            last = &batches[row->acknowledgement_batches_count++];
            *last = (struct kafka_acknowledgement_batch){.first_offset = one->record.offset,
                                                         .acknowledge_types = types};
        }
        last->last_offset = one->record.offset;
        last->acknowledge_types_count++;
        *types++ = one->ack;
    }
}

static void send_in_session(struct member_client *client)
{
    const struct sim_member_request *request = &client->request;
    struct kafka_share_request_topic topics[SIM_DLQ] = {0};
    struct kafka_share_request_partition rows[SIM_DLQ] = {0};
    struct kafka_acknowledgement_batch(*batches)[SIM_DELIVERIES_MAX] =
        calloc(SIM_DLQ, sizeof *batches);
    ASSERT(batches);
    int8_t types[SIM_DLQ][SIM_DELIVERIES_MAX];
    uint32_t count = 0;
    for (uint32_t log = 0; log < SIM_DLQ; log++) {
        add_acks(request, log, &rows[log], batches[log], types[log]);
        if (rows[log].acknowledgement_batches_count > 0 || (request->topics >> log & 1)) {
            topics[count++] = (struct kafka_share_request_topic){.topic_id = client->ids[log],
                                                                 .partitions = &rows[log],
                                                                 .partitions_count = 1};
        }
    }
    bool renews = false;
    for (uint32_t index = 0; index < request->ack_count; index++) {
        renews |= request->acks[index].ack == SHARE_RENEW;
    }
    int16_t version = (int16_t)prng_between(&client->prng, renews || request->is_exact ? 2 : 1, 2);
    if (request->api == KAFKA_API_ShareAcknowledge) {
        SEND(client, ShareAcknowledge, share_acknowledge, version, MEMBER_OF(client),
             .share_session_epoch = request->epoch, .is_renew_ack = renews, .topics = topics,
             .topics_count = count);
    } else {
        SEND(client, ShareFetch, share_fetch, version, MEMBER_OF(client),
             .share_session_epoch = request->epoch, .max_wait_ms = request->wait_ms, .min_bytes = 1,
             .max_bytes = FETCH_BYTES, .max_records = request->records_max,
             .batch_size = request->records_max, .share_acquire_mode = (int8_t)request->is_exact,
             .topics = topics, .topics_count = count);
    }
    free(batches);
}

static void send_configs(struct member_client *client)
{
    const char *start = client->request.reset ? client->request.reset : "earliest";
    struct kafka_incremental_alter_configs_config configs[] = {
        {bytes_of_text("consumer.session.timeout.ms"), 0, text_of(client, SIM_SESSION_MS)},
        {bytes_of_text("share.session.timeout.ms"), 0, text_of(client, SIM_SESSION_MS)},
        {bytes_of_text("share.record.lock.duration.ms"), 0, text_of(client, SIM_LOCK_MS)},
        {bytes_of_text("share.delivery.count.limit"), 0, text_of(client, SIM_DELIVERY_LIMIT)},
        {bytes_of_text("share.partition.max.record.locks"), 0, bytes_of_text("100")},
        {bytes_of_text("share.auto.offset.reset"), 0, bytes_of_text(start)},
        {bytes_of_text("share.isolation.level"), 0, bytes_of_text("read_committed")},
        {bytes_of_text("errors.deadletterqueue.topic.name"), 0, topic_name(SIM_DLQ)},
        {bytes_of_text("errors.deadletterqueue.copy.record.enable"), 0, bytes_of_text("true")},
        {bytes_of_text("pyralog.redelivery.backoff.ms"), 0,
         text_of(client, client->request.backoff_ms)}};
    uint32_t share_count = (uint32_t)COUNT_OF(configs) - (client->request.backoff_ms > 0 ? 1U : 2U);
    struct kafka_incremental_alter_configs_resource groups[] = {
        {RESOURCE_GROUP, bytes_of_text(SIM_CONSUMER_GROUP), {configs}, 1},
        {RESOURCE_GROUP, bytes_of_text(SIM_SHARE_GROUP), {configs + 1}, share_count}};
    SEND(client, IncrementalAlterConfigs, incremental_alter_configs, 1, .resources = groups,
         .resources_count = COUNT_OF(groups));
}

static void send_for_dlq(struct member_client *client)
{
    const struct bytes name = topic_name(SIM_DLQ);
    if (client->request.api == KAFKA_API_CreateTopics) {
        struct kafka_config_entry config = {bytes_of_text("errors.deadletterqueue.group.enable"),
                                            bytes_of_text("true")};
        struct kafka_create_topics_request_topic topic = {.name = name,
                                                          .num_partitions = SIM_DLQ_PARTITIONS,
                                                          .replication_factor = -1,
                                                          .configs = &config,
                                                          .configs_count = 1};
        SEND(client, CreateTopics, create_topics, 5, .topics = &topic, .topics_count = 1,
             .timeout_ms = ADMIN_TIMEOUT_MS);
    } else if (client->request.api == KAFKA_API_CreatePartitions) {
        struct kafka_create_partitions_request_topic topic = {.name = name,
                                                              .count = SIM_DLQ_PARTITIONS + 1};
        SEND(client, CreatePartitions, create_partitions, 2, .topics = &topic, .topics_count = 1,
             .timeout_ms = ADMIN_TIMEOUT_MS);
    } else {
        struct kafka_fetch_request_partition row = {.fetch_offset = client->request.offset,
                                                    .partition_max_bytes = FETCH_BYTES};
        struct kafka_fetch_request_topic topic = {.topic = name,
                                                  .partitions = &row,
                                                  .partitions_count = 1};
        SEND(client, Fetch, fetch, 4, .replica_id = -1, .max_bytes = FETCH_BYTES, .topics = &topic,
             .topics_count = 1);
    }
}

static void send_for_offsets(struct member_client *client)
{
    const struct sim_member_request *request = &client->request;
    const struct bytes name = topic_name(request->partition);
    if (request->api == KAFKA_API_OffsetCommit) {
        struct kafka_offset_commit_request_partition row = {.partition_index =
                                                                index_in_topic(request->partition),
                                                            .committed_offset = request->offset};
        struct kafka_offset_commit_request_topic topic = {.name = name,
                                                          .partitions = &row,
                                                          .partitions_count = 1};
        SEND(client, OffsetCommit, offset_commit, request->is_classic ? 8 : 9, MEMBER_OF(client),
             .generation_id_or_member_epoch = request->epoch, .topics = &topic, .topics_count = 1);
    } else if (request->api == KAFKA_API_OffsetFetch) {
        int32_t index = index_in_topic(request->partition);
        struct kafka_offset_fetch_request_topic topic = {.name = name,
                                                         .partition_indexes = &index,
                                                         .partition_indexes_count = 1};
        SEND(client, OffsetFetch, offset_fetch, 7, .group_id = group_of(request), .topics = &topic,
             .topics_count = 1);
    } else if (request->api == KAFKA_API_AlterShareGroupOffsets) {
        struct kafka_share_reset_request_partition row = {.start_offset = request->offset};
        struct kafka_share_reset_request_topic topic = {.topic_name = name,
                                                        .partitions = &row,
                                                        .partitions_count = 1};
        SEND(client, AlterShareGroupOffsets, alter_share_group_offsets, 0,
             .group_id = group_of(request), .topics = &topic, .topics_count = 1);
    } else if (request->api == KAFKA_API_DeleteGroups) {
        struct bytes group = group_of(request);
        SEND(client, DeleteGroups, delete_groups, 2, .groups_names = &group,
             .groups_names_count = 1);
    } else {
        struct kafka_share_offsets_request_group group = {.group_id = group_of(request)};
        SEND(client, DescribeShareGroupOffsets, describe_share_group_offsets, 1, .groups = &group,
             .groups_count = 1);
    }
}

static void send_request(struct member_client *client)
{
    switch (client->request.api) {
    case KAFKA_API_ConsumerGroupHeartbeat:
    case KAFKA_API_ShareGroupHeartbeat:
        send_heartbeat(client);
        break;
    case KAFKA_API_JoinGroup:
    case KAFKA_API_SyncGroup:
    case KAFKA_API_Heartbeat:
    case KAFKA_API_LeaveGroup:
        send_classic(client);
        break;
    case KAFKA_API_ShareFetch:
    case KAFKA_API_ShareAcknowledge:
        send_in_session(client);
        break;
    case KAFKA_API_IncrementalAlterConfigs:
        send_configs(client);
        break;
    case KAFKA_API_CreateTopics:
    case KAFKA_API_CreatePartitions:
    case KAFKA_API_Fetch:
        send_for_dlq(client);
        break;
    default:
        send_for_offsets(client);
    }
}

/* -- Responses -- */

static void take_assignment(struct member_client *client,
                            int32_t epoch,
                            const struct kafka_member_assignment *from)
{
    client->response.epoch = epoch;
    client->response.has_assignment = from != nullptr;
    for (uint32_t index = 0; from && index < from->topic_partitions_count; index++) {
        const struct kafka_member_topic *row = &from->topic_partitions[index];
        uint32_t topic = topic_by_id(client, &row->topic_id);
        ASSERT(topic < SIM_MEMBER_TOPICS);
        for (uint32_t place = 0; place < row->partitions_count; place++) {
            client->response.assigned |= 1U << topic << row->partitions[place];
        }
    }
}

static struct sim_member_id id_of(struct bytes text)
{
    struct sim_member_id id = {0};
    ASSERT(text.count < sizeof id.text);
    memcpy(id.text, text.data, text.count);
    return id;
}

static uint32_t read_parts(struct subscription_walk *walk)
{
    uint32_t partitions = 0;
    for (struct subscription_part part; subscription_part(walk, &part);) {
        partitions |= 1U << topic_by_name(part.topic) << part.number;
    }
    return partitions;
}

/* Return the member that gets @partition: its subscribers take turns. As with a cooperative
 * assignor, it stays unassigned while another member owns it. */
static struct sim_member_id choose_owner(const struct kafka_join_group_response *from,
                                         uint32_t partition)
{
    const struct kafka_join_group_response_member *chosen = nullptr;
    for (uint32_t turn = 0; turn < from->members_count; turn++) {
        const struct kafka_join_group_response_member *member =
            &from->members[(partition + turn) % from->members_count];
        struct subscription_walk walk;
        subscription_begin(&walk, member->metadata);
        for (struct bytes name; subscription_topic(&walk, &name);) {
            chosen = !chosen && bytes_equal(name, topic_name(partition)) ? member : chosen;
        }
        subscription_parts(&walk);
        if ((read_parts(&walk) >> partition & 1) && member != chosen) {
            return (struct sim_member_id){0};
        }
    }
    return chosen ? id_of(chosen->member_id) : (struct sim_member_id){0};
}

static int16_t take_joined(struct member_client *client,
                           const struct kafka_join_group_response *from)
{
    struct sim_member_response *response = &client->response;
    response->id = id_of(from->member_id);
    response->epoch = from->generation_id;
    response->has_leader = from->leader.count > 0;
    response->plan.is_leader = from->members_count > 0;
    response->plan.partitions = response->plan.is_leader ? member_client_partitions(client) : 0;
    for (uint32_t partition = 0; partition < SIM_MEMBER_PARTITIONS; partition++) {
        if (response->plan.partitions >> partition & 1) {
            response->plan.owners[partition] = choose_owner(from, partition);
        }
    }
    return from->error_code;
}

static int16_t take_synced(struct sim_member_response *response,
                           const struct kafka_sync_group_response *from)
{
    struct subscription_walk walk;
    assignment_begin(&walk, from->assignment);
    response->has_assignment = true;
    response->assigned = read_parts(&walk);
    return from->error_code;
}

static int16_t take_offset(struct sim_member_response *response,
                           const struct kafka_offset_fetch_response *from)
{
    if (from->error_code != KAFKA_NONE) {
        return from->error_code;
    }
    response->offset = from->topics->partitions->committed_offset;
    return from->topics->partitions->error_code;
}

static void add_delivery(struct sim_member_response *response,
                         struct sim_delivery delivery,
                         const struct sim_txn_response *read)
{
    for (uint32_t index = 0; read && index < read->record_count; index++) {
        if (read->records[index].offset == delivery.record.offset) {
            delivery.record = read->records[index];
            delivery.ack = SHARE_ACCEPT;
        }
    }
    ASSERT(response->delivery_count < SIM_DELIVERIES_MAX);
    response->deliveries[response->delivery_count++] = delivery;
}

static void take_acquired(struct sim_member_response *response,
                          enum sim_txn_log log,
                          const struct kafka_share_fetch_response_partition *row)
{
    struct sim_txn_response read = {0};
    int64_t offset = 0;
    response->fetch_errors[log] = row->error_code;
    response->ack_errors[log] = row->acknowledge_error_code;
    txn_client_consume(&read, row->records.pieces[0], 0, nullptr);
    for (uint32_t index = 0; index < row->acquired_records_count; index++) {
        const struct kafka_acquired_records *range = &row->acquired_records[index];
        ASSERT(offset <= range->first_offset && range->first_offset <= range->last_offset);
        for (offset = range->first_offset; offset <= range->last_offset; offset++) {
            add_delivery(
                response,
                (struct sim_delivery){log, {.offset = offset}, range->delivery_count, SHARE_GAP},
                &read);
        }
    }
    free(read.records);
}

static int16_t take_fetched(struct member_client *client,
                            const struct kafka_share_fetch_response *from)
{
    for (uint32_t index = 0; index < from->responses_count; index++) {
        uint32_t log = topic_by_id(client, &from->responses[index].topic_id);
        if (log < SIM_DLQ) { /* Otherwise, the topic was created again. */
            take_acquired(&client->response, log, from->responses[index].partitions);
        }
    }
    return from->error_code;
}

static int16_t take_acknowledged(struct member_client *client,
                                 const struct kafka_share_acknowledge_response *from)
{
    for (uint32_t index = 0; index < from->responses_count; index++) {
        uint32_t log = topic_by_id(client, &from->responses[index].topic_id);
        ASSERT(log < SIM_DLQ);
        client->response.ack_errors[log] = from->responses[index].partitions->error_code;
    }
    return from->error_code;
}

static int16_t take_lags(struct sim_member_response *response,
                         const struct kafka_share_offsets_group *from)
{
    for (uint32_t index = 0; index < from->topics_count; index++) {
        uint32_t log = topic_by_name(from->topics[index].topic_name);
        ASSERT(log < SIM_DLQ);
        response->starts[log] = from->topics[index].partitions->start_offset;
        response->lags[log] = from->topics[index].partitions->lag;
    }
    return from->error_code;
}

static struct bytes header_of(const struct record_view *record, const char *key)
{
    struct record_header header = {0};
    bool is_found = record_header_find(record, bytes_of_text(key), &header);
    ASSERT(is_found);
    return header.value;
}

static int64_t number_of(struct bytes digits)
{
    int64_t number = 0;
    for (size_t index = 0; index < digits.count; index++) {
        number = 10 * number + digits.data[index] - '0';
    }
    return number;
}

static int16_t take_dead_letters(struct sim_member_response *response,
                                 const struct kafka_fetch_response_partition *row)
{
    for (struct batch_iter batch = {.rest = row->records.pieces[0]}; batch_iter_next(&batch);) {
        struct record_iter iter;
        struct record_view record;
        record_iter_init(&iter, &batch.header, batch_records(batch.data, &batch.header));
        while (record_iter_next(&iter, &record)) {
            bool has_copy = record.key.count == 1 && record.value.count >= sizeof(uint32_t);
            const struct sim_delivery dead = {
                .ack = has_copy ? SHARE_ACCEPT : SHARE_GAP,
                .record.number = has_copy ? get_le32(record.value.data) : 0,
                .record.key = has_copy ? (uint32_t)(record.key.data[0] - 'a') : 0,
                .log = topic_by_name(header_of(&record, "__dlq.errors.topic")),
                .record.offset = number_of(header_of(&record, "__dlq.errors.offset")),
                .count = (int16_t)number_of(header_of(&record, "__dlq.errors.delivery.count"))};
            add_delivery(response, dead, nullptr);
        }
        response->offset = batch_offset_end(&batch.header);
    }
    response->high_watermark = row->high_watermark;
    return row->error_code;
}

static int16_t first_error(int16_t first, int16_t second)
{
    return (int16_t)(first != KAFKA_NONE ? first : second);
}

/* Copy the results of @from, the response to a request for @api, and return its error code. */
static int16_t take_response(struct member_client *client,
                             int16_t api,
                             const union kafka_response *from)
{
    switch (api) {
    case KAFKA_API_ConsumerGroupHeartbeat:
        take_assignment(client, from->consumer_group_heartbeat.member_epoch,
                        from->consumer_group_heartbeat.assignment);
        return from->consumer_group_heartbeat.error_code;
    case KAFKA_API_ShareGroupHeartbeat:
        take_assignment(client, from->share_group_heartbeat.member_epoch,
                        from->share_group_heartbeat.assignment);
        return from->share_group_heartbeat.error_code;
    case KAFKA_API_JoinGroup:
        return take_joined(client, &from->join_group);
    case KAFKA_API_SyncGroup:
        return take_synced(&client->response, &from->sync_group);
    case KAFKA_API_Heartbeat:
        return from->heartbeat.error_code;
    case KAFKA_API_LeaveGroup:
        return from->leave_group.error_code;
    case KAFKA_API_OffsetFetch:
        return take_offset(&client->response, &from->offset_fetch);
    case KAFKA_API_ShareFetch:
        return take_fetched(client, &from->share_fetch);
    case KAFKA_API_ShareAcknowledge:
        return take_acknowledged(client, &from->share_acknowledge);
    case KAFKA_API_DescribeShareGroupOffsets:
        return take_lags(&client->response, from->describe_share_group_offsets.groups);
    case KAFKA_API_AlterShareGroupOffsets:
        if (from->alter_share_group_offsets.error_code != KAFKA_NONE) {
            return from->alter_share_group_offsets.error_code;
        }
        return from->alter_share_group_offsets.responses->partitions->error_code;
    case KAFKA_API_DeleteGroups:
        return from->delete_groups.results->error_code;
    case KAFKA_API_OffsetCommit:
        return from->offset_commit.topics->partitions->error_code;
    case KAFKA_API_IncrementalAlterConfigs:
        return first_error(from->incremental_alter_configs.responses[0].error_code,
                           from->incremental_alter_configs.responses[1].error_code);
    case KAFKA_API_CreateTopics:
        return from->create_topics.topics->error_code;
    case KAFKA_API_CreatePartitions:
        return from->create_partitions.results->error_code;
    case KAFKA_API_Fetch:
        return take_dead_letters(&client->response, from->fetch.responses->partitions);
    default: /* FindCoordinator was sent in place of the request. */
        return first_error(from->find_coordinator.error_code, KAFKA_NOT_COORDINATOR);
    }
}

static void finish(struct member_client *client, int16_t error)
{
    client->response.error = error;
    client->is_busy = false;
    if (client->on_done) {
        client->on_done(client->ctx);
    }
}

static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    finish(ctx, take_response(ctx, header->key, response));
}

static void on_close(void *ctx)
{
    member_client_poll(ctx);
}

/* -- The client -- */

static void connect_to_leader(struct member_client *client, const struct view_partition *partition)
{
    int32_t leader = partition ? view_leader(partition).node.value : 0;
    int32_t node =
        leader > 0 ? leader - 1 : (int32_t)prng_below(&client->prng, (uint64_t)client->nodes);
    if (node != client->node || !client->kafka.connection) {
        kafka_client_disconnect(&client->kafka);
        client->node = node;
        client->kafka.on_response = on_response;
        client->kafka.on_close = on_close;
        client->kafka.ctx = client;
        (void)kafka_client_connect(&client->kafka, client->cluster, node,
                                   (uint32_t)prng_below(&client->prng, CLUSTER_SIM_SHARDS_MAX));
    }
}

void member_client_send(struct member_client *client, const struct sim_member_request *request)
{
    ASSERT(!client->is_busy);
    const struct view_partition *partition = member_client_route(client, request);
    client->is_busy = true;
    client->sent_ns = cluster_sim_now_ns(client->cluster);
    client->request = *request;
    if (!has_session(request->api) || request->epoch == 0) {
        connect_to_leader(client, partition);
    }
    if (client->kafka.connection && (partition || has_session(request->api))) {
        send_request(client);
    } else if (client->kafka.connection) { /* This creates the coordinator's topic. */
        SEND(client, FindCoordinator, find_coordinator, 3, .key = group_of(request));
    }
    memset(&client->response, 0, offsetof(struct sim_member_response, deliveries));
    client->response.offset = request->offset;
    for (uint32_t log = 0; log < SIM_DLQ; log++) {
        client->response.ack_errors[log] = SIM_TXN_NO_RESPONSE;
        client->response.starts[log] = client->response.lags[log] = -1;
    }
}

void member_client_poll(struct member_client *client)
{
    bool is_late = client->sent_ns + ATTEMPT_TIMEOUT_NS <= cluster_sim_now_ns(client->cluster);
    if (client->is_busy && (is_late || !client->kafka.connection)) {
        kafka_client_disconnect(&client->kafka);
        finish(client, SIM_TXN_NO_RESPONSE);
    }
}
