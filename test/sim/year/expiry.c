/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Everything that expires. Short-lived clients leave one item of each kind behind, and each visit
 * compares the items that exist with their true age. To cover another kind, add a row to `kinds`.
 */
#include "group/offsets.h"
#include "metadata/image.h"
#include "node/controller/metadata_manager.h"
#include "record/partitioner.h"
#include "sim/year/year.h"
#include "wire/txn.h"

#define EVENTS   "events"
#define ARCHIVE  "archive"
#define PROFILES "profiles"
#define LEASES   "leases"

#define WEEK_MS  (7 * DAY_MS)
#define LEASE_MS (30 * MINUTE_MS)

/* The length of a visit, and the small steps of the clocks, blur each age by less than this. */
#define BLUR_MS MINUTE_MS

/* -- Records -- */

static int64_t create_event(void)
{
    return year_produce(EVENTS, "sensor", "reading");
}

static bool has_event(int64_t offset)
{
    return year_has_record(EVENTS, offset);
}

static int64_t create_archived(void)
{
    return year_produce(ARCHIVE, "sensor", "reading");
}

static bool has_archived(int64_t offset)
{
    return year_has_record(ARCHIVE, offset);
}

static int64_t create_overwritten(void)
{
    int64_t offset = year_produce(PROFILES, "user", "secret");

    (void)year_produce(PROFILES, "user", "redacted");
    return offset;
}

static int64_t create_tombstone(void)
{
    const struct name key = year_name("user", year.visit);

    (void)year_produce(PROFILES, key.text, "secret");
    return year_produce(PROFILES, key.text, nullptr);
}

static bool has_profile(int64_t offset)
{
    return year_has_record(PROFILES, offset);
}

/* -- Keys with a TTL -- */

static struct {
    int64_t offset;
    bool has_lease[YEAR_VISITS_MAX];
} watcher;

static int64_t create_lease(void)
{
    const struct wire_table_change change = {.key = {(uint8_t *)&year.visit, sizeof year.visit},
                                             .value = bytes_of_text("holder"),
                                             .ttl_ms = LEASE_MS};

    (void)year_write(LEASES, change);
    return year.visit;
}

static bool can_read_lease(int64_t id)
{
    uint32_t visit = (uint32_t)id;
    const struct wire_table_key key = {{(uint8_t *)&visit, sizeof visit}};
    const struct wire_message request = {
        .kind = WIRE_TABLE_READ,
        .as.table_read = {.query.level = WIRE_LEVEL_LEADER, .keys = &key, .key_count = 1}};
    const struct wire_table_entries entries = year_ask(LEASES, 0, request).as.table_entries;

    return entries.row_count > 0 && entries.rows[0].value.count > 0;
}

static void watch_lease(const struct record_view *record)
{
    uint32_t visit = 0;

    memcpy(&visit, record->key.data, sizeof visit);
    watcher.has_lease[visit] = record->value.data != nullptr;
}

static bool watcher_has_lease(int64_t visit)
{
    watcher.offset = year_consume(LEASES, watcher.offset, watch_lease);
    return watcher.has_lease[visit];
}

/* -- Producers and transactions -- */

static int64_t create_producer(void)
{
    struct batch_identity identity = BATCH_IDENTITY_NONE;

    identity.producer_id = year_producer_id();
    identity.producer_epoch = 0;
    identity.base_sequence = 0;
    (void)year_ask(EVENTS, 0, year_produce_request("script", "done", &identity));
    return identity.producer_id;
}

/* Return the state of @producer in @topic, or NULL. It is valid until the next request. */
static const struct wire_producer_row *find_producer(const char *topic, int64_t producer)
{
    const struct wire_message request = {.kind = WIRE_PRODUCER_LIST};
    const struct wire_producer_list_response list =
        year_ask(topic, 0, request).as.producer_list_response;

    for (uint32_t index = 0; index < list.row_count; index++) {
        if (list.rows[index].producer == producer) {
            return &list.rows[index];
        }
    }
    return nullptr;
}

static bool has_producer(int64_t producer)
{
    return find_producer(EVENTS, producer) != nullptr;
}

static struct sim_txn_request init_transactions(const char *id)
{
    struct sim_txn_request request = {.id = id,
                                      .producer = -1,
                                      .epoch = -1,
                                      .is_v2 = true,
                                      .timeout_ms = LEASE_MS,
                                      .log = SIM_TXN_RIGHT,
                                      .record_count = 1};

    (void)year_ask_txn(&request, KAFKA_API_InitProducerId);
    return request;
}

static int64_t create_transaction(void)
{
    const struct name id = year_name("crashed", year.visit);
    struct sim_txn_request request = init_transactions(id.text);

    (void)year_ask_txn(&request, KAFKA_API_Produce);
    return request.producer;
}

static bool has_transaction(int64_t producer)
{
    const struct wire_producer_row *row = find_producer(txn_client_topic(SIM_TXN_RIGHT), producer);

    return row && row->open_offset >= 0;
}

static int64_t create_txn_id(void)
{
    (void)init_transactions(year_name("job", year.visit).text);
    return year.visit;
}

static bool has_txn_id(int64_t visit)
{
    const struct name name = year_name("job", (uint32_t)visit);
    const struct bytes id = bytes_of_text(name.text);
    const struct wire_message request = {.kind = WIRE_TXN_DESCRIBE, .as.txn.id = id};
    const struct wire_txn_rows response =
        year_try(TXN_TOPIC, partitioner_partition(id, TXN_PARTITIONS), request).as.txn_rows;

    CHECK(response.error == PYR_OK || response.error == PYR_ERR_NOT_FOUND);
    return response.row_count > 0;
}

/* -- Groups -- */

static int32_t coordinator_of(const struct name *group)
{
    return offsets_partition(bytes_of_text(group->text), OFFSETS_PARTITIONS);
}

/* Give a new group an offset, with a request of the kind @kind. */
static int64_t store_offset(const char *prefix, enum wire_kind kind)
{
    const struct name group = year_name(prefix, year.visit);
    const struct wire_group_offset offset = {.topic = year_topic(PROFILES)->topic.id};
    const struct wire_message request = {.kind = kind,
                                         .as.offsets = {.group = bytes_of_text(group.text),
                                                        .offsets = &offset,
                                                        .offset_count = 1,
                                                        .generation = -1}};

    (void)year_ask(OFFSETS_TOPIC, coordinator_of(&group), request);
    return year.visit;
}

static bool is_listed(const char *prefix, int64_t visit)
{
    const struct name group = year_name(prefix, (uint32_t)visit);
    const struct wire_message request = {.kind = WIRE_GROUP_LIST};
    const struct wire_group_list_response list =
        year_ask(OFFSETS_TOPIC, coordinator_of(&group), request).as.group_list_response;

    for (uint32_t index = 0; index < list.group_count; index++) {
        if (bytes_equal(list.groups[index].group, bytes_of_text(group.text))) {
            return true;
        }
    }
    return false;
}

static int64_t create_group(void)
{
    return store_offset("console", WIRE_OFFSETS_COMMIT);
}

static bool has_group(int64_t visit)
{
    return is_listed("console", visit);
}

static int64_t create_share_group(void)
{
    return store_offset("queue", WIRE_SHARE_RESET);
}

static bool has_share_group(int64_t visit)
{
    return is_listed("queue", visit);
}

static int64_t create_settings(void)
{
    const struct name group = year_name("unused", year.visit);
    const struct wire_config_change config = {.name = bytes_of_text("share.auto.offset.reset"),
                                              .value = bytes_of_text("earliest")};
    const struct wire_message request = {
        .kind = WIRE_GROUP_CONFIG_ALTER,
        .as.group_config_alter = {.group = bytes_of_text(group.text),
                                  .configs = &config,
                                  .config_count = 1}};

    (void)year_ask(nullptr, 0, request);
    return year.visit;
}

static bool has_settings(int64_t visit)
{
    const struct name group = year_name("unused", (uint32_t)visit);
    const struct wire_message request = {.kind = WIRE_GROUP_CONFIG_LIST,
                                         .as.group_config_list.group = bytes_of_text(group.text)};

    return year_ask(nullptr, 0, request).as.group_config_response.row_count > 0;
}

/* -- Deleted topics -- */

static int64_t create_deleted_topic(void)
{
    const struct name name = year_name("scratch", year.visit);
    const struct wire_message request = {.kind = WIRE_TOPIC_DELETE,
                                         .as.topic_selector.name = bytes_of_text(name.text)};

    year_create_topic(name.text, "");
    (void)year_produce(name.text, "test", "test");
    (void)year_ask(nullptr, 0, request);
    return year.visit;
}

/* A client could find this out only by restoring the topic. */
static bool can_restore_topic(int64_t visit)
{
    const struct name name = year_name("scratch", (uint32_t)visit);
    struct cluster_topic topic;

    return metadata_image_deleted_topic(year_broker()->manager->meta, name.text, &topic) &&
           topic.state == CLUSTER_TOPIC_DELETED;
}

/* -- The model -- */

struct kind {
    const char *name;
    int64_t (*create)(void); /* Returns the id of the new item. */
    bool (*exists)(int64_t id);
    int64_t age_ms_min;    /* An item must exist until it has this true age. */
    int64_t age_ms_max;    /* The nodes must begin to remove it at this age. */
    enum time_scale scale; /* For `age_ms_max`. */
};

static const struct kind kinds[] = {
    /* A segment spans a quarter of the retention time. */
    {"record", create_event, has_event, 4 * DAY_MS, 5 * DAY_MS, KNOWN_TIME},
    {"tiered record", create_archived, has_archived, 8 * DAY_MS, 10 * DAY_MS, KNOWN_TIME},
    {"overwritten value", create_overwritten, has_profile, HOUR_MS, WEEK_MS + HOUR_MS, KNOWN_TIME},
    {"tombstone", create_tombstone, has_profile, DAY_MS, 2 * WEEK_MS, KNOWN_TIME},
    {"key with a TTL", create_lease, can_read_lease, LEASE_MS, LEASE_MS, KNOWN_TIME},
    {"watched key", create_lease, watcher_has_lease, LEASE_MS, LEASE_MS, KNOWN_TIME},
    {"producer", create_producer, has_producer, DAY_MS, DAY_MS + HOUR_MS, KNOWN_TIME},
    {"open transaction", create_transaction, has_transaction, LEASE_MS, LEASE_MS, UPTIME},
    {"transactional id", create_txn_id, has_txn_id, WEEK_MS, WEEK_MS, KNOWN_TIME},
    {"consumer group", create_group, has_group, WEEK_MS, WEEK_MS + HOUR_MS, KNOWN_TIME},
    {"share group", create_share_group, has_share_group, WEEK_MS, WEEK_MS + HOUR_MS, KNOWN_TIME},
    {"group setting", create_settings, has_settings, WEEK_MS, WEEK_MS + DAY_MS, KNOWN_TIME},
    {"deleted topic", create_deleted_topic, can_restore_topic, HOUR_MS, HOUR_MS, KNOWN_TIME},
};

struct item {
    int64_t id;
    uint32_t visit; /* The visit that created the item. */
};

/* The items of one kind, oldest first. */
static struct items {
    struct item rows[YEAR_VISITS_MAX];
    uint32_t count;
    uint32_t expired_count;
} items[COUNT_OF(kinds)];

void expiry_start(void)
{
    memset(items, 0, sizeof items);
    memset(&watcher, 0, sizeof watcher);
    year_create_topic(EVENTS, "retention.ms=345600000");
    year_create_topic(txn_client_topic(SIM_TXN_RIGHT), "retention.ms=345600000");
    year_create_topic(ARCHIVE, "retention.ms=691200000 remote.storage.enable=true "
                               "local.retention.ms=86400000");
    year_create_topic(PROFILES, "cleanup.policy=compact min.compaction.lag.ms=3600000 "
                                "max.compaction.lag.ms=604800000");
    year_create_topic(LEASES, "cleanup.policy=compact pyralog.table=true");
}

void expiry_create(void)
{
    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        struct items *list = &items[index];
        list->rows[list->count++] = (struct item){kinds[index].create(), year.visit};
    }
}

static int64_t age_ms_at(const struct item *item, uint32_t visit, enum time_scale scale)
{
    return year.visits[visit].start_ms[scale] - year.visits[item->visit].start_ms[scale];
}

static void report(const struct kind *kind, const struct item *item, const char *state)
{
    YEAR_FAIL("the %s of day %.2f %s at the age of %.1f hours", kind->name,
              (double)year.visits[item->visit].start_ms[TRUE_TIME] / DAY_MS, state,
              (double)age_ms_at(item, year.visit, kind->scale) / HOUR_MS);
}

static void check_items(const struct kind *kind, struct items *list)
{
    for (uint32_t index = list->expired_count; index < list->count; index++) {
        const struct item *item = &list->rows[index];
        bool is_young = age_ms_at(item, year.visit, TRUE_TIME) < kind->age_ms_min - BLUR_MS;
        bool is_overdue =
            age_ms_at(item, year.settled_visit, kind->scale) > kind->age_ms_max + BLUR_MS;

        if (is_young && !kind->exists(item->id)) {
            report(kind, item, "is already gone");
        }
        if (!is_overdue) {
            continue;
        }
        list->expired_count++;
        if (kind->exists(item->id)) {
            report(kind, item, "still exists");
        }
    }
}

void expiry_check(void)
{
    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        check_items(&kinds[index], &items[index]);
    }
}

void expiry_finish(void)
{
    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        CHECK(items[index].expired_count > 0);
    }
}
