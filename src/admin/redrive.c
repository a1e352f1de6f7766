/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/redrive.h"

#include "base/json.h"
#include "base/parse.h"
#include "base/time_units.h"
#include "client/admin/groups.h"
#include "client/api.h"
#include "client/consumer/internal.h"
#include "io/io.h"
#include "metadata/group_config.h"
#include "metadata/records.h"
#include "wire/topic_row.h"

enum {
    FETCH_BYTES = 64 * KIB,
    /* Maximum number of dead letters in one poll. The offset is committed after each poll. */
    POLL_RECORDS = 100,
    /* Maximum size of the records that are sent, but not acknowledged. */
    PENDING_BYTES_MAX = 256 * KIB,
    NUMBER_BYTES = 24,
};

struct redrive {
    struct pyr_client *client;
    const struct redrive_options *options;
    struct redrive_result result;
    char position_group[GROUP_NAME_BYTES_MAX + 1];
    struct topic_config_value dlq_name; /* The dead-letter topic. */
    struct client_topic *dlq;
    struct client_topic *topic;
    struct topic_id_text topic_id;
    /* How far earlier calls have processed the dead-letter topic, as a group's committed offsets;
     * NULL if there are none. */
    struct pyr_group *positions;
    struct pyr_consumer *dead_letters;
    struct pyr_consumer *originals;
    /* The last batch that was read from the dead letters' original topic. */
    struct pyr_batch batch;
    struct pyr_producer *producer;
    size_t pending_bytes;
};

/* -- Opening -- */

static enum pyr_err find_dlq_name(struct redrive *redrive, struct pyr_error *reterr)
{
    struct client *client = redrive->client->client;
    const char *group = redrive->options->group;
    struct wire_message message = {.kind = WIRE_GROUP_CONFIG_LIST,
                                   .as.group_config_list.group = bytes_of_text(group)};
    struct client_call call = {0};

    enum pyr_err err = client_run(client, nullptr, &message, &call, reterr);
    const struct wire_group_config_response *list = &call.response.as.group_config_response;
    for (uint32_t index = 0; err == PYR_OK && index < list->row_count; index++) {
        if (bytes_equal(list->rows[index].name, bytes_of_text(GROUP_CONFIG_DEAD_LETTER_TOPIC))) {
            redrive->dlq_name = topic_config_text(list->rows[index].value);
        }
    }
    client_call_release(client, &call);
    if (err == PYR_OK && !redrive->dlq_name.text[0]) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "group '%.64s' has no " GROUP_CONFIG_DEAD_LETTER_TOPIC
                       ", or you may not see its settings",
                       group);
    }
    return err;
}

static enum pyr_err open_topics(struct redrive *redrive, struct pyr_error *reterr)
{
    struct client *client = redrive->client->client;
    const char *name = redrive->options->topic;
    struct client_call call;

    enum pyr_err err = client_topic_open_fresh(client, name, &call, &redrive->topic, reterr);
    if (err == PYR_OK && topic_is_compacted(call.response.as.metadata_response.topics)) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "topic '%s' is compacted, so an old record would replace the newer value of "
                      "its key; produce the records that you need yourself",
                      name);
    }
    if (err == PYR_OK) {
        redrive->topic_id = topic_id_format(call.response.as.metadata_response.topics->topic.value);
    }
    client_call_release(client, &call);
    TRY(err);
    TRY(find_dlq_name(redrive, reterr));
    err = client_topic_open_fresh(client, redrive->dlq_name.text, &call, &redrive->dlq, reterr);
    client_call_release(client, &call);
    return err;
}

static enum pyr_err open_reader(struct redrive *redrive,
                                struct pyr_consumer **ret_consumer,
                                struct pyr_error *reterr)
{
    struct pyr_consumer_options options = {0};

    options.fetch_bytes = FETCH_BYTES;
    options.records_max = POLL_RECORDS;
    /* Read uncommitted records too, as a share group does by default. */
    options.reads_uncommitted = true;
    TRY(pyr_consumer_open(redrive->client, &options, ret_consumer, reterr));
    if (redrive->options->budget) {
        (*ret_consumer)->budget = *redrive->options->budget;
    }
    return PYR_OK;
}

static enum pyr_err open_redrive(struct redrive *redrive, struct pyr_error *reterr)
{
    const struct redrive_options *options = redrive->options;
    struct strbuf name = strbuf_of(redrive->position_group, sizeof redrive->position_group);
    struct pyr_producer_options producing = {0};
    struct pyr_error error;

    strbuf_format(&name, "%s.redrive.%s", options->group, options->topic);
    if (name.is_truncated || !options->group[0]) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the group's name must not be empty, and GROUP.redrive.TOPIC must have at "
                       "most %d bytes",
                       (int)GROUP_NAME_BYTES_MAX);
    }
    TRY(open_topics(redrive, reterr));
    enum pyr_err err = pyr_group_read(redrive->client, name.data, &redrive->positions, &error);
    if (err != PYR_OK && err != PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err, "cannot read the position in group '%s': %s", name.data,
                       error.message);
    }
    TRY(open_reader(redrive, &redrive->dead_letters, reterr));
    TRY(open_reader(redrive, &redrive->originals, reterr));
    /* Do not use an idempotent producer. Each call would add a new producer id to the partitions'
     * state, which could evict the ids of real producers. */
    producing.disables_idempotence = true;
    /* A record may fit the topic's size limit only if it is compressed. */
    producing.compression = PYR_COMPRESSION_LZ4;
    return pyr_producer_open(redrive->client, options->topic, &producing, &redrive->producer,
                             reterr);
}

/* -- One dead letter -- */

static struct bytes header_value(const struct pyr_record *record, const char *name)
{
    for (size_t index = 0; index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        const struct bytes key = {(const uint8_t *)header->key, header->key_bytes};
        if (bytes_equal(key, bytes_of_text(name))) {
            return (struct bytes){header->value, header->value_bytes};
        }
    }
    return (struct bytes){0};
}

/* Return the number in the header @name of @record, or -1 if it is missing or not between 0 and
 * @max. */
static int64_t header_number(const struct pyr_record *record, const char *name, int64_t max)
{
    const struct bytes value = header_value(record, name);
    char text[NUMBER_BYTES] = "";
    int64_t number = -1;

    if (value.count > 0 && value.count < sizeof text) {
        memcpy(text, value.data, value.count);
    }
    return parse_number(text, (struct parse_range){0, max}, &number, nullptr) == PYR_OK ? number
                                                                                        : -1;
}

static enum pyr_err poll_reader(struct redrive *redrive,
                                struct pyr_consumer *consumer,
                                struct pyr_batch *ret_batch,
                                struct pyr_error *reterr)
{
    uint64_t wait_ns =
        client_deadline_ns(redrive->client->client, 0) - io_now_mono_ns(redrive->client->io);

    return pyr_consumer_poll(consumer, (int64_t)(wait_ns / NS_PER_MS), ret_batch, reterr);
}

/* Read the original record at @offset of @partition. *@ret_record is valid until the next call, and
 * is NULL if there is no such record. */
static enum pyr_err find_original(struct redrive *redrive,
                                  int32_t partition,
                                  int64_t offset,
                                  const struct pyr_record **ret_record,
                                  struct pyr_error *reterr)
{
    struct pyr_batch *batch = &redrive->batch;
    const char *topic = redrive->options->topic;
    bool is_in_batch = batch->record_count > 0 && batch->partition == (uint32_t)partition &&
                       batch->records[0].offset <= offset && offset < batch->offset_next;

    if (!is_in_batch) {
        *batch = (struct pyr_batch){.offset_next = offset};
        pyr_consumer_unassign(redrive->originals, topic, PYR_PARTITION_ALL);
        TRY(pyr_consumer_assign(redrive->originals, topic, partition, offset, -1, reterr));
    }
    while (batch->offset_next == offset && !batch->is_partition_end) {
        TRY(poll_reader(redrive, redrive->originals, batch, reterr));
    }
    *ret_record = nullptr;
    for (size_t index = 0; index < batch->record_count; index++) {
        if (batch->records[index].offset == offset) {
            *ret_record = &batch->records[index];
        }
    }
    return PYR_OK;
}

static bool has_same_content(const struct pyr_record *one, const struct pyr_record *other)
{
    return bytes_equal((struct bytes){one->key, one->key_bytes},
                       (struct bytes){other->key, other->key_bytes}) &&
           bytes_equal((struct bytes){one->value, one->value_bytes},
                       (struct bytes){other->value, other->value_bytes});
}

static enum pyr_err flush_records(struct redrive *redrive, struct pyr_error *reterr)
{
    redrive->pending_bytes = 0;
    return pyr_producer_flush(redrive->producer, -1, reterr);
}

/* Start to send the original record of @dead_letter back to its topic. Skip a dead letter that
 * comes from another group or topic. */
static enum pyr_err send_dead_letter(struct redrive *redrive,
                                     const struct pyr_record *dead_letter,
                                     struct pyr_error *reterr)
{
    const struct redrive_options *options = redrive->options;
    const struct pyr_record *original = nullptr;
    int32_t partition = (int32_t)header_number(dead_letter, "__dlq.errors.partition",
                                               pyr_producer_partitions(redrive->producer) - 1);
    int64_t offset = header_number(dead_letter, "__dlq.errors.offset", INT64_MAX);

    if (!bytes_equal(header_value(dead_letter, "__dlq.errors.group"),
                     bytes_of_text(options->group)) ||
        !bytes_equal(header_value(dead_letter, "__dlq.errors.topic"),
                     bytes_of_text(options->topic))) {
        return PYR_OK;
    }
    /* If the topic was recreated, the dead letter's offset now belongs to another record, so
     * compare the topic ids. A dead letter that Kafka wrote has no topic id. Then only the copy of
     * the record in the dead letter can show that it is the same record. */
    const struct bytes topic_id = header_value(dead_letter, "__dlq.errors.topic.id");
    bool is_same_topic = bytes_equal(topic_id, bytes_of_text(redrive->topic_id.text));
    bool has_copy = dead_letter->key || dead_letter->value;
    if (partition >= 0 && offset >= 0 && (is_same_topic || has_copy)) {
        TRY(find_original(redrive, partition, offset, &original, reterr));
    }
    struct pyr_record record = *dead_letter;
    record.header_count = 0;
    if (original && (!has_copy || has_same_content(dead_letter, original))) {
        record = *original;
    } else if (!has_copy) {
        redrive->result.missing++;
        return PYR_OK;
    }
    /* Use the current time. With its old timestamp, retention could delete the record at once. */
    record.timestamp_ms = 0;
    TRY(pyr_producer_start(redrive->producer, partition < 0 ? PYR_PARTITION_ANY : partition,
                           &record, nullptr, nullptr, reterr));
    redrive->result.sent++;
    redrive->pending_bytes += record.key_bytes + record.value_bytes;
    for (size_t index = 0; index < record.header_count; index++) {
        redrive->pending_bytes +=
            record.headers[index].key_bytes + record.headers[index].value_bytes;
    }
    return redrive->pending_bytes > PENDING_BYTES_MAX ? flush_records(redrive, reterr) : PYR_OK;
}

/* -- One partition of the dead-letter topic -- */

static enum pyr_err commit_position(struct redrive *redrive,
                                    uint32_t number,
                                    int64_t position,
                                    struct pyr_error *reterr)
{
    const struct client_group_offsets offsets = {.topic = redrive->dlq,
                                                 .first = number,
                                                 .count = 1,
                                                 .offsets = &position};

    TRY_WRAP(client_group_reset(redrive->client->client, redrive->position_group, &offsets, reterr),
             reterr, "cannot store the position in group '%s'", redrive->position_group);
    return PYR_OK;
}

static int64_t stored_position(const struct redrive *redrive, uint32_t partition)
{
    const struct pyr_group *group = redrive->positions;

    for (size_t index = 0; group && index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        if (row->partition == partition && strcmp(row->topic, redrive->dlq_name.text) == 0) {
            return row->offset;
        }
    }
    return -1;
}

static bool is_past_deadline(const struct redrive *redrive)
{
    return io_now_mono_ns(redrive->client->io) >= redrive->options->deadline_ns;
}

/* Send the dead letters of one poll that are below @end, and advance *@position past them. */
static enum pyr_err send_dead_letters(struct redrive *redrive,
                                      int64_t end,
                                      int64_t *position,
                                      struct pyr_error *reterr)
{
    struct pyr_batch batch;

    TRY(poll_reader(redrive, redrive->dead_letters, &batch, reterr));
    *position = MIN(batch.offset_next, end);
    if (batch.gap == PYR_GAP_DELETED) {
        redrive->result.missing += (uint64_t)(*position - batch.gap_first);
    }
    for (size_t index = 0; index < batch.record_count && batch.records[index].offset < end;
         index++) {
        TRY(send_dead_letter(redrive, &batch.records[index], reterr));
    }
    return flush_records(redrive, reterr);
}

static enum pyr_err redrive_partition(struct redrive *redrive,
                                      uint32_t number,
                                      struct pyr_error *reterr)
{
    struct client *client = redrive->client->client;
    struct client_partition *partition = client_topic_partition(client, redrive->dlq, number);
    const char *name = redrive->dlq_name.text;
    int64_t position = 0;
    /* Look up the end offset only once, because a record that is sent back can fail again and
     * become a new dead letter. */
    int64_t end = 0;

    TRY(client_find_offset(client, partition, CLIENT_POSITION_START, 0, &position, reterr));
    TRY(client_find_offset(client, partition, client_position_for(CLIENT_POSITION_END, true), 0,
                           &end, reterr));
    position = MAX(position, stored_position(redrive, number));
    if (position >= end) {
        return PYR_OK;
    }
    /* First commit the current offset in the dead-letter topic, to test the permission to commit. A
     * user who lacks it would otherwise send the same records again with each attempt. */
    TRY(commit_position(redrive, number, position, reterr));
    pyr_consumer_unassign(redrive->dead_letters, name, PYR_PARTITION_ALL);
    TRY(pyr_consumer_assign(redrive->dead_letters, name, (int32_t)number, position, -1, reterr));
    while (position < end && !is_past_deadline(redrive)) {
        TRY(send_dead_letters(redrive, end, &position, reterr));
        TRY(commit_position(redrive, number, position, reterr));
    }
    redrive->result.has_more = position < end;
    return PYR_OK;
}

enum pyr_err redrive_run(struct pyr_client *client,
                         const struct redrive_options *options,
                         struct redrive_result *ret_result,
                         struct pyr_error *reterr)
{
    struct redrive redrive = {.client = client, .options = options};

    enum pyr_err err = open_redrive(&redrive, reterr);
    uint32_t count = err == PYR_OK ? client_topic_partitions(client->client, redrive.dlq) : 0;
    for (uint32_t number = 0; number < count && err == PYR_OK && !redrive.result.has_more;
         number++) {
        err = redrive_partition(&redrive, number, reterr);
    }
    IGNORE_ERROR(pyr_producer_close(redrive.producer, nullptr),
                 "records are pending only after an error");
    IGNORE_ERROR(pyr_consumer_close(redrive.originals, nullptr), "it has nothing to commit");
    IGNORE_ERROR(pyr_consumer_close(redrive.dead_letters, nullptr), "it has nothing to commit");
    pyr_group_free(redrive.positions);
    client_topic_close(client->client, redrive.dlq);
    client_topic_close(client->client, redrive.topic);
    TRY_WRAP(err, reterr, "cannot send the dead letters back");
    *ret_result = redrive.result;
    return PYR_OK;
}

void redrive_put_json(FILE *out, const struct redrive_result *result)
{
    struct json json = json_start(out);

    json_put_uint(&json, "sent", result->sent);
    json_put_uint(&json, "missing", result->missing);
    json_put_bool(&json, "has_more", result->has_more);
    json_finish(&json);
}
