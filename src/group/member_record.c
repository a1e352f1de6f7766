/* SPDX-License-Identifier: Apache-2.0 */
#include "group/member_record.h"

#include <stdlib.h>

#include "base/macros.h"
#include "kv/entry.h"

enum {
    MEMBER_VERSION = 1,
    MEMBER_VERSION_CLASSIC = 2, /* Adds the session timeout and the protocols. */
    AT_AWAY = 1,
    AT_ASSIGNOR = 2,
    AT_EPOCH = 3,
    AT_PREVIOUS_EPOCH = 7,
    AT_REBALANCE = 11,
    AT_METADATA_END = 15,
    MEMBER_RECORD_HEAD_BYTES = 23,
};

size_t member_names_put(const struct bytes *names, size_t count, uint8_t *data)
{
    size_t at = 0;

    for (size_t index = 0; index < count; index++) {
        if (data) {
            put_le32(data + at, (uint32_t)names[index].count);
        }
        at += sizeof(uint32_t);
        if (data && names[index].count > 0) {
            memcpy(data + at, names[index].data, names[index].count);
        }
        at += names[index].count;
    }
    return at;
}

static int compare_names(const void *left, const void *right)
{
    return kv_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

void member_names_sort(struct bytes *names, size_t count)
{
    qsort(names, count, sizeof *names, compare_names);
}

bool member_name_next(struct bytes *names, struct bytes *ret_name)
{
    if (names->count < sizeof(uint32_t) ||
        get_le32(names->data) > names->count - sizeof(uint32_t)) {
        return false;
    }
    *ret_name = (struct bytes){names->data + sizeof(uint32_t), get_le32(names->data)};
    *names = bytes_after(*names, sizeof(uint32_t) + ret_name->count);
    return true;
}

size_t member_record_put(const struct member_record *record, uint8_t *data)
{
    enum { CLASSIC_TEXTS = 2 };

    uint8_t session[sizeof record->session_ms];
    const struct bytes texts[] = {record->instance,
                                  record->rack,
                                  record->client,
                                  record->host,
                                  record->regex,
                                  record->names,
                                  record->topics,
                                  record->target,
                                  record->assigned,
                                  record->revoking,
                                  {session, sizeof session},
                                  record->protocols};
    size_t text_count = COUNT_OF(texts) - (member_is_classic(record) ? 0 : CLASSIC_TEXTS);

    put_le32(session, record->session_ms);
    if (data) {
        data[0] = member_is_classic(record) ? MEMBER_VERSION_CLASSIC : MEMBER_VERSION;
        data[AT_AWAY] = record->is_away;
        data[AT_ASSIGNOR] = (uint8_t)record->assignor;
        put_le32(data + AT_EPOCH, (uint32_t)record->epoch);
        put_le32(data + AT_PREVIOUS_EPOCH, (uint32_t)record->previous_epoch);
        put_le32(data + AT_REBALANCE, (uint32_t)record->rebalance_ms);
        put_le64(data + AT_METADATA_END, (uint64_t)record->metadata_end);
    }
    return MEMBER_RECORD_HEAD_BYTES +
           member_names_put(texts, text_count, data ? data + MEMBER_RECORD_HEAD_BYTES : nullptr);
}

static int compare_partitions(const void *left, const void *right)
{
    return memcmp(left, right, offsetof(struct member_partition, epoch));
}

static int compare_recorded_topics(const void *left, const void *right)
{
    return memcmp(left, right, sizeof(struct topic_id));
}

static bool take_set(struct bytes *rest,
                     int (*compare)(const void *, const void *),
                     struct bytes *set)
{
    bool is_valid =
        member_name_next(rest, set) && set->count % sizeof(struct member_partition) == 0;

    for (uint32_t index = 0; is_valid && index < member_set_count(*set); index++) {
        const struct member_partition *partition = member_set_at(*set, index);
        is_valid = get_be32(partition->number) < INT32_MAX &&
                   (index == 0 || compare(partition - 1, partition) < 0);
    }
    return is_valid;
}

static bool take_classic_fields(struct bytes *rest, struct member_record *record)
{
    struct bytes session;

    if (!member_name_next(rest, &session) || session.count != sizeof record->session_ms) {
        return false;
    }
    record->session_ms = get_le32(session.data);
    return member_name_next(rest, &record->protocols) && member_is_classic(record);
}

enum pyr_err member_record_get(struct bytes value,
                               struct member_record *ret_record,
                               struct pyr_error *reterr)
{
    if (value.count > 0 && value.data[0] > MEMBER_VERSION_CLASSIC) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "group member record has version %d, but this build supports only up to %d; "
                       "upgrade this node",
                       value.data[0], MEMBER_VERSION_CLASSIC);
    }
    struct member_record record = {0};
    bool is_valid = value.count >= MEMBER_RECORD_HEAD_BYTES && value.data[0] >= MEMBER_VERSION &&
                    value.data[AT_ASSIGNOR] <= ASSIGNOR_RANGE;
    struct bytes rest = is_valid ? bytes_after(value, MEMBER_RECORD_HEAD_BYTES) : value;

    is_valid = is_valid && member_name_next(&rest, &record.instance) &&
               member_name_next(&rest, &record.rack) && member_name_next(&rest, &record.client) &&
               member_name_next(&rest, &record.host) && member_name_next(&rest, &record.regex) &&
               member_name_next(&rest, &record.names);
    if (!is_valid || !take_set(&rest, compare_recorded_topics, &record.topics) ||
        !take_set(&rest, compare_partitions, &record.target) ||
        !take_set(&rest, compare_partitions, &record.assigned) ||
        !take_set(&rest, compare_partitions, &record.revoking) ||
        (value.data[0] == MEMBER_VERSION_CLASSIC && !take_classic_fields(&rest, &record)) ||
        rest.count > 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed group member record of %zu bytes",
                       value.count);
    }
    record.is_away = value.data[AT_AWAY] != 0;
    record.assignor = (enum member_assignor)value.data[AT_ASSIGNOR];
    record.epoch = (int32_t)get_le32(value.data + AT_EPOCH);
    record.previous_epoch = (int32_t)get_le32(value.data + AT_PREVIOUS_EPOCH);
    record.rebalance_ms = (int32_t)get_le32(value.data + AT_REBALANCE);
    record.metadata_end = (int64_t)get_le64(value.data + AT_METADATA_END);
    *ret_record = record;
    return PYR_OK;
}

/* -- Partition sets -- */

struct member_partition member_partition_of(const struct topic_id *topic, uint32_t number)
{
    struct member_partition partition = {.topic = *topic};

    put_be32(partition.number, number);
    return partition;
}

struct bytes member_set_sort(struct member_partition *partitions, size_t count)
{
    size_t kept = 0;

    qsort(partitions, count, sizeof *partitions, compare_partitions);
    for (size_t index = 0; index < count; index++) {
        if (kept == 0 || compare_partitions(&partitions[kept - 1], &partitions[index]) != 0) {
            partitions[kept++] = partitions[index];
        }
    }
    return member_set_of(partitions, kept);
}

const struct member_partition *member_set_find(struct bytes set,
                                               const struct member_partition *partition)
{
    return set.count == 0 ? nullptr
                          : bsearch(partition, set.data, member_set_count(set), sizeof *partition,
                                    compare_partitions);
}

const struct member_partition *member_set_find_topic(struct bytes set, const struct topic_id *topic)
{
    return set.count == 0 ? nullptr
                          : bsearch(topic, set.data, member_set_count(set),
                                    sizeof(struct member_partition), compare_recorded_topics);
}
