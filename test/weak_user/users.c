/* SPDX-License-Identifier: Apache-2.0 */
#include "weak_user/users.h"

#include <stdio.h>

#include "base/prng.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "node/service/access_ops.h"
#include "wire/topic_config.h"

#define SPARE_TOPIC "spare"

enum {
    NODES_MAX = 3,
    FLOOD_LINKS = 15, /* The requests that a flood has in flight. They spread evenly over nodes. */
    STALLED_LINKS_MAX = 1024,
    LARGE_VALUE_BYTES = 64 << 10,
    LARGE_KEY_BYTES = 30000,
    FILLED_TABLES = 5,
    FILLED_KEYS_MAX = 4000, /* A node of 128 MiB must refuse more. */
    SET_UP_S = 60,
};

static struct prng choices; /* Of the weak user. */

/* A request, in a version that needs no further round trips. */
struct step {
    const char *kind;
    int16_t version;
};

static struct subject new_subject(const char *user, uint32_t value_bytes)
{
    static uint32_t serial;
    struct subject subject = {.topic = &known_topics[KNOWN_SHARED],
                              .partition = serial % SHARED_PARTITIONS,
                              .value_bytes = value_bytes,
                              .producer = -1,
                              .epoch = -1};

    /* The time keeps the names of this process apart from those of an earlier one. */
    (void)snprintf(subject.name, sizeof subject.name, "%s-%06u-%07u", user,
                   (uint32_t)(site_now_ns() / NS_PER_S % 1000000), serial++);
    return subject;
}

/* -- Users that must be served -- */

/* A connection to each node. */
struct client {
    struct link links[NODES_MAX];
    uint64_t patience_ns;
    uint64_t slowest_ns;
};

static void client_init(struct client *client, const char *user, bool is_kafka)
{
    memset(client, 0, sizeof *client);
    client->patience_ns = site.patience_ns;
    for (int32_t node = 0; node < site.nodes; node++) {
        client->links[node] = (struct link){.user = user, .node = node, .is_kafka = is_kafka};
    }
}

static void client_close(struct client *client)
{
    for (int32_t node = 0; node < site.nodes; node++) {
        link_close(&client->links[node]);
    }
}

/* Send @message or, if that is NULL, @step about @subject to each node in turn until it succeeds.
 * Return the link that has the response. */
static struct link *insist(struct client *client,
                           const struct wire_message *message,
                           struct step step,
                           struct subject *subject)
{
    uint64_t start_ns = site_now_ns();
    uint64_t deadline_ns = start_ns + client->patience_ns;
    struct link *link = client->links;

    for (int32_t attempt = 0; site_now_ns() < deadline_ns; attempt++) {
        link = &client->links[attempt % site.nodes];
        if (link_open(link) && message) {
            link_send_native(link, *message);
        } else if (link->handle) {
            request_send(link, kind_named(step.kind), step.version, subject);
        }
        if (link_wait(link, deadline_ns)) {
            client->slowest_ns = MAX(client->slowest_ns, site_now_ns() - start_ns);
            return link;
        }
        site_run();
    }
    for (link = client->links; link < client->links + site.nodes; link++) {
        print_message("# node %d: %s\n", link->node + 1, link->error);
    }
    fail_msg("%s of the user '%s' has not succeeded in time",
             message ? wire_kind_name(message->kind) : step.kind, client->links[0].user);
    abort();
}

static void run_steps(struct client *client, struct subject subject, const struct step *steps)
{
    for (; steps->kind; steps++) {
        subject_learn(&subject, insist(client, nullptr, *steps, &subject));
    }
}

static struct wire_message creation_of(const char *name, uint32_t partition_count, bool is_table)
{
    static struct wire_config_change table;

    table = topic_config_pair("pyralog.table", "true");
    return (struct wire_message){.kind = WIRE_TOPIC_CREATE,
                                 .as.topic_create = {.name = bytes_of_text(name),
                                                     .partition_count = partition_count,
                                                     .configs = &table,
                                                     .config_count = is_table ? 1 : 0,
                                                     .timeout_ms = 30000}};
}

static struct wire_message deletion_of(const char *name)
{
    return (struct wire_message){
        .kind = WIRE_TOPIC_DELETE,
        .as.topic_selector = {.name = bytes_of_text(name), .timeout_ms = 30000}};
}

static const struct wire_message *ask_natively(struct client *client, struct wire_message message)
{
    return &insist(client, &message, (struct step){0}, nullptr)->native;
}

static void find_topic(struct client *client, struct known_topic *known)
{
    const struct wire_topic_name name = {bytes_of_text(known->name)};
    const struct wire_message request = {.kind = WIRE_METADATA,
                                         .as.metadata = {.topics = &name, .topic_count = 1}};
    const struct wire_topic *topic = nullptr;

    do { /* A node may not have applied the creation yet. */
        topic = ask_natively(client, request)->as.metadata_response.topics;
    } while (topic->error != PYR_OK);
    CHECK(topic->partition_count <= KNOWN_PARTITIONS_MAX);
    memcpy(known->id.value, topic->topic.value, TOPIC_ID_BYTES);
    known->partition_count = topic->partition_count;
    for (uint32_t index = 0; index < topic->partition_count; index++) {
        known->logs[index] = topic->partitions[index].log;
    }
}

/* Return a subject with a new, large key in the only partition of @table. */
static struct subject new_key(const char *user, const struct known_topic *table)
{
    struct subject subject = new_subject(user, 1);

    subject.topic = table;
    subject.partition = 0;
    subject.key_bytes = LARGE_KEY_BYTES;
    return subject;
}

static void write_key(struct client *client, const struct known_topic *table)
{
    run_steps(client, new_key(client->links[0].user, table),
              (const struct step[]){{"produce", 0}, {0}});
}

void good_user_create(void)
{
    static struct client client;
    const struct subject names = new_subject(GOOD_USER, 0);
    struct known_topic table = {.name = names.name};

    client_init(&client, GOOD_USER, false);
    client.patience_ns += site.nodes > 1 ? 3 * NS_PER_S : 0; /* For the table's first election. */
    (void)ask_natively(&client, creation_of(table.name, 1, true));
    find_topic(&client, &table);
    for (int count = 0; count < 10; count++) {
        write_key(&client, &table);
    }
    (void)ask_natively(&client, deletion_of(table.name));
    client_close(&client);
}

uint64_t good_user_work(void)
{
    static const struct step stream[] = {
        {"InitProducerId", 4}, {"Produce", 9},      {"Fetch", 12},     {"JoinGroup", 3},
        {"SyncGroup", 3},      {"OffsetCommit", 8}, {"LeaveGroup", 2}, {0}};
    static const struct step transaction[] = {{"InitProducerId", 4},
                                              {"AddPartitionsToTxn", 3},
                                              {"Produce", 9},
                                              {"EndTxn", 3},
                                              {0}};
    static const struct step native[] = {{"producer_id", 0}, {"produce", 0}, {"fetch", 0}, {0}};
    static struct client client;
    struct subject subject = new_subject(GOOD_USER, 100);

    client_init(&client, GOOD_USER, true);
    run_steps(&client, subject, stream);
    subject.is_variant = true;
    run_steps(&client, subject, transaction);
    client_close(&client);
    uint64_t slowest_ns = client.slowest_ns;

    client_init(&client, GOOD_USER, false);
    run_steps(&client, subject, native);
    client_close(&client);
    return MAX(slowest_ns, client.slowest_ns);
}

/* -- The admin -- */

static struct client admin;

static const struct wire_message *administer(struct wire_message message)
{
    return ask_natively(&admin, message);
}

static void alter_access(const struct wire_access *entries, uint32_t count)
{
    (void)administer((struct wire_message){
        .kind = WIRE_ACCESS_ALTER,
        .as.access_alter = {.timeout_ms = 30000, .changes = entries, .change_count = count}});
}

static struct wire_access password_of(const char *user)
{
    static struct credential credential;

    CHECK(credential.iterations > 0 ||
          credential_from_password(CREDENTIAL_SHA_256, bytes_of_text(PASSWORD), &credential));
    return credential_entry(&credential, bytes_of_text(user));
}

static void add_user(const char *user, bool has_acls)
{
    const struct {
        enum acl_operation operation;
        enum acl_resource resource;
        const char *prefix;
    } rights[] = {
        {ACL_ALL, ACL_TOPIC, user},
        {ACL_ALL, ACL_GROUP, user},
        {ACL_ALL, ACL_TRANSACTIONAL_ID, user},
        {ACL_ALL, ACL_SUBJECT, user},
        {ACL_READ, ACL_TOPIC, SHARED_TOPIC},
        {ACL_WRITE, ACL_TOPIC, SHARED_TOPIC},
        {ACL_ALTER_CONFIGS, ACL_TOPIC, SHARED_TOPIC},
    };
    struct wire_access entries[1 + COUNT_OF(rights)] = {password_of(user)};

    for (size_t index = 0; index < COUNT_OF(rights); index++) {
        entries[1 + index] = (struct wire_access){.kind = ACCESS_ACL,
                                                  .user = bytes_of_text(user),
                                                  .type = (uint8_t)rights[index].resource,
                                                  .name = bytes_of_text(rights[index].prefix),
                                                  .pattern = ACL_PREFIXED,
                                                  .operation = (uint8_t)rights[index].operation,
                                                  .permission = ACL_ALLOW,
                                                  .host = bytes_of_text(ACCESS_ANY)};
    }
    alter_access(entries, has_acls ? COUNT_OF(entries) : 1);
}

void admin_find_topics(void)
{
    client_init(&admin, ACCESS_ADMIN, false);
    admin.patience_ns = SET_UP_S * NS_PER_S;
    for (size_t index = 0; index < KNOWN_COUNT; index++) {
        find_topic(&admin, &known_topics[index]);
    }
    client_close(&admin);
}

void admin_set_up(bool has_acls)
{
    static struct client owner;

    client_init(&admin, ACCESS_ADMIN, false);
    admin.patience_ns = SET_UP_S * NS_PER_S;
    choices = prng_of(1, 0);
    add_user(WEAK_USER, has_acls);
    add_user(GOOD_USER, true);
    (void)administer(creation_of(SPARE_TOPIC, 1, false));
    (void)administer(creation_of(SHARED_TOPIC, SHARED_PARTITIONS, false));
    (void)administer(creation_of(known_topics[KNOWN_OFFSETS].name, 0, false));
    (void)administer(creation_of(known_topics[KNOWN_TRANSACTIONS].name, 0, false));
    client_close(&admin);

    client_init(&owner, has_acls ? WEAK_USER : ACCESS_ADMIN, false);
    owner.patience_ns = admin.patience_ns;
    (void)ask_natively(&owner, creation_of(WEAK_TABLE, 1, true));
    client_close(&owner);
    admin_find_topics();

    /* Give each fetch a large response. */
    for (uint32_t count = 0; count < 16 * SHARED_PARTITIONS; count++) {
        run_steps(&admin, new_subject(ACCESS_ADMIN, LARGE_VALUE_BYTES),
                  (const struct step[]){{"produce", 0}, {0}});
    }
    client_close(&admin);
}

static struct bytes status_on(struct link *link)
{
    link_send_native(link, (struct wire_message){.kind = WIRE_NODE_STATUS});
    if (!link_wait(link, site_now_ns() + site.patience_ns)) {
        fail_msg("node %d does not report its status: %s", link->node + 1, link->error);
    }
    return link->native.as.node_status_response.json;
}

bool admin_look(void)
{
    static const char holder[] = "\"holder\":\"" WEAK_USER "\"";
    bool is_reported = false;

    client_init(&admin, ACCESS_ADMIN, false);
    for (struct link *link = admin.links; link < admin.links + site.nodes; link++) {
        if (!link_open(link)) {
            CHECK(site.nodes > 1); /* A failover is being tested. */
            CHECK_TEXT(link->error, "cannot connect");
            continue;
        }
        const struct bytes json = status_on(link);
        is_reported |= memmem(json.data, json.count, holder, strlen(holder)) != nullptr;
    }
    client_close(&admin);
    return is_reported;
}

void admin_delete(void)
{
    struct wire_access password = password_of(WEAK_USER);

    client_init(&admin, ACCESS_ADMIN, false);
    (void)administer(deletion_of(SPARE_TOPIC));
    password.is_deletion = true;
    alter_access(&password, 1);
    client_close(&admin);
}

/* -- The weak user -- */

static struct {
    struct link links[2][FLOOD_LINKS]; /* For the native protocol, and for Kafka's. */
    struct subject subjects[FLOOD_LINKS];
    struct link stalled[STALLED_LINKS_MAX];
    uint32_t stalled_count;
} weak;

/* The weak user as the owner of a topic. */
static struct {
    struct client native;
    struct client kafka;
    struct subject subject; /* Its name is that of the topic and of the group. */
    struct known_topic topic;
} own;

static struct subject any_subject(uint32_t value_bytes)
{
    struct subject subject = new_subject(WEAK_USER, value_bytes);

    subject.is_variant = prng_chance(&choices, 1, 2);
    subject.names_new_topic = prng_chance(&choices, 1, 8);
    subject.partition = (uint32_t)prng_below(&choices, SHARED_PARTITIONS);
    return subject;
}

static int16_t any_version(struct kind kind)
{
    return (int16_t)(kind.api
                         ? prng_between(&choices, kind.api->version_first, kind.api->version_last)
                         : 0);
}

/* Fill @ret_steps with the requests that must precede one of @kind, and return their number. */
static uint32_t list_preparations(struct kind kind, struct step ret_steps[4])
{
    bool has_records = kind_has_field(kind, "records");
    bool has_producer = has_records || kind_has_field(kind, kind.api ? "producer_id" : "producer");
    uint32_t count = 0;

    if (has_producer && !is_among(kind.name, " InitProducerId producer_id ")) {
        ret_steps[count++] = (struct step){kind.api ? "InitProducerId" : "producer_id", 4};
    }
    if (kind.api && has_records) {
        ret_steps[count++] = (struct step){"AddPartitionsToTxn", 3};
    }
    if (kind.api && has_producer && kind_has_field(kind, "committed_offset")) {
        ret_steps[count++] = (struct step){"AddOffsetsToTxn", 3};
    }
    bool has_member = kind_has_field(kind, kind.api ? "generation_id" : "generation");
    if (has_member && !kind_has_field(kind, kind.api ? "committed_offset" : "offsets")) {
        ret_steps[count++] = (struct step){kind.api ? "JoinGroup" : "group_join", 3};
    }
    return count;
}

/* Send a request of @kind on each of @links at once, and wait for the responses. */
static void send_on_all(struct link *links, struct kind kind, int16_t version)
{
    for (uint32_t index = 0; index < FLOOD_LINKS; index++) {
        request_send(&links[index], kind, version, &weak.subjects[index]);
    }
    uint64_t deadline_ns = site_now_ns() + (2 * NS_PER_S);
    for (uint32_t index = 0; index < FLOOD_LINKS; index++) {
        (void)link_wait(&links[index], deadline_ns);
        subject_learn(&weak.subjects[index], &links[index]);
    }
}

static void count_outcomes(const struct link *links, struct flood *flood)
{
    for (const struct link *link = links; link < links + FLOOD_LINKS; link++) {
        flood->outcomes[link->handle ? link->outcome : OUTCOME_NONE]++;
        if (link->outcome != OUTCOME_SUCCESS) {
            memcpy(flood->error, link->error, sizeof flood->error);
        }
    }
}

static struct flood flood_with(struct kind kind,
                               uint32_t count,
                               uint32_t value_bytes,
                               bool is_extreme)
{
    struct link *links = weak.links[kind.api != nullptr];
    struct flood flood = {0};
    struct step steps[4];
    uint32_t step_count = list_preparations(kind, steps);

    /* Each round in which the node closes the connections costs as many logins. */
    for (uint32_t sent = 0; sent < count && flood.outcomes[OUTCOME_NONE] < 2 * FLOOD_LINKS;
         sent += FLOOD_LINKS) {
        for (int32_t index = 0; index < FLOOD_LINKS; index++) {
            links[index].user = WEAK_USER;
            links[index].node = index % site.nodes;
            links[index].is_kafka = kind.api != nullptr;
            (void)link_open(&links[index]);
            weak.subjects[index] = any_subject(value_bytes);
        }
        for (uint32_t index = 0; index < step_count; index++) {
            send_on_all(links, kind_named(steps[index].kind), steps[index].version);
        }
        for (uint32_t index = 0; index < FLOOD_LINKS && is_extreme; index++) {
            weak.subjects[index].extreme_choice = 1 + sent + index;
        }
        send_on_all(links, kind, any_version(kind));
        count_outcomes(links, &flood);
    }
    return flood;
}

struct flood weak_user_flood(struct kind kind, uint32_t count, uint32_t value_bytes)
{
    return flood_with(kind, count, value_bytes, false);
}

void weak_user_send_extremes(struct kind kind)
{
    (void)flood_with(kind, REQUEST_NUMBERS_MAX * EXTREMES_PER_NUMBER, 100, true);
}

/* Write new keys to @table until it is full, and add their number to @key_count. */
static void fill_table(struct link *link, const struct known_topic *table, uint32_t *key_count)
{
    do {
        const struct subject subject = new_key(WEAK_USER, table);
        request_send(link, kind_named("produce"), 0, &subject);
        CHECK((*key_count)++ < FILLED_KEYS_MAX);
    } while (link_wait(link, site_now_ns() + site.patience_ns));
    if (!strstr(link->error, "is full")) {
        fail_msg("a write to a table has failed: %s", link->error);
    }
}

void weak_user_fill_tables(void)
{
    static struct client client;
    static struct known_topic tables[FILLED_TABLES];
    static struct subject names[FILLED_TABLES];
    uint32_t key_count = 0;
    CHECK(site.nodes == 1);

    /* Create all tables first, because the keys leave no memory for that. */
    client_init(&client, WEAK_USER, false);
    for (size_t index = 0; index < FILLED_TABLES; index++) {
        names[index] = new_subject(WEAK_USER, 0);
        tables[index].name = names[index].name;
        (void)ask_natively(&client, creation_of(tables[index].name, 1, true));
        find_topic(&client, &tables[index]);
        write_key(&client, &tables[index]); /* This waits until the table is ready. */
    }
    for (size_t index = 0; index < FILLED_TABLES; index++) {
        fill_table(client.links, &tables[index], &key_count);
    }
    client_close(&client);
}

void weak_user_stall(struct kind kind, uint32_t link_count, uint32_t count)
{
    for (uint32_t index = 0; index < link_count; index++) {
        CHECK(weak.stalled_count < STALLED_LINKS_MAX);
        struct link *link = &weak.stalled[weak.stalled_count];
        *link = (struct link){.user = WEAK_USER,
                              .node = (int32_t)(weak.stalled_count++ % (uint32_t)site.nodes),
                              .is_kafka = kind.api != nullptr};
        if (!link_open(link)) {
            return; /* A node may stop serving the largest holder. */
        }
        site_stall(link);
        for (uint32_t sent = 0; sent < count; sent++) {
            struct subject subject = any_subject(LARGE_VALUE_BYTES);
            subject.waits = index % 2 == 1;
            request_send(link, kind, any_version(kind), &subject);
        }
        link->is_waiting = false;
        site_run();
    }
}

void weak_user_disconnect(void)
{
    client_close(&own.native);
    client_close(&own.kafka);
    for (uint32_t index = 0; index < 2 * FLOOD_LINKS; index++) {
        link_close(&weak.links[index / FLOOD_LINKS][index % FLOOD_LINKS]);
    }
    while (weak.stalled_count > 0) {
        link_close(&weak.stalled[--weak.stalled_count]);
    }
}

/* -- The weak user's own topics -- */

/* Send @message once, and return whether it has succeeded. */
static bool try_natively(struct wire_message message)
{
    CHECK(link_open(own.native.links));
    link_send_native(own.native.links, message);
    return link_wait(own.native.links, site_now_ns() + own.native.patience_ns);
}

static bool try_step(struct step step, const struct subject *subject)
{
    CHECK(link_open(own.kafka.links));
    request_send(own.kafka.links, kind_named(step.kind), step.version, subject);
    return link_wait(own.kafka.links, site_now_ns() + own.kafka.patience_ns);
}

static void connect_owner(void)
{
    CHECK(site.nodes == 1);
    if (!own.native.links->handle && !own.kafka.links->handle) {
        client_init(&own.native, WEAK_USER, false);
        client_init(&own.kafka, WEAK_USER, true);
        own.native.patience_ns = own.kafka.patience_ns = SET_UP_S * NS_PER_S;
    }
}

bool weak_user_configure(const struct extreme *extreme, uint32_t partition_count)
{
    struct wire_config_change changes[2] = {topic_config_pair(extreme->name, extreme->value.text)};
    uint32_t change_count = 1;

    connect_owner();
    own.subject = new_subject(WEAK_USER, BLOCK_BYTES - 256);
    own.subject.topic = &own.topic;
    own.subject.never_waits = true;
    own.topic.name = own.subject.name;
    if (extreme->required_name) {
        changes[change_count++] =
            topic_config_pair(extreme->required_name, extreme->required_value.text);
    }
    const struct wire_message alteration = {
        .kind = WIRE_GROUP_CONFIG_ALTER,
        .as.group_config_alter = {.group = bytes_of_text(own.subject.name),
                                  .timeout_ms = 30000,
                                  .configs = changes,
                                  .config_count = change_count}};
    struct wire_message creation = creation_of(own.topic.name, partition_count, 0);
    creation.as.topic_create.configs = changes;
    creation.as.topic_create.config_count = extreme->is_of_group ? 0 : change_count;

    if ((extreme->is_of_group && !try_natively(alteration)) || !try_natively(creation)) {
        print_message("# rejected: %s\n", own.native.links->error);
        CHECK(!strstr(own.native.links->error, "has memory for"));
        return false;
    }
    find_topic(&own.native, &own.topic);
    for (uint32_t number = 0; number < partition_count; number++) { /* Wait for the leaders. */
        own.subject.partition = number;
        run_steps(&own.kafka, own.subject, (const struct step[]){{"ListOffsets", 5}, {0}});
    }
    own.subject.is_variant = strncmp(extreme->name, "consumer.", strlen("consumer.")) == 0;
    return true;
}

/* A group has one type. It is a share group, unless its setting is one of consumer groups. */
static void read_own_topic(void)
{
    (void)try_step((struct step){"Fetch", 12}, &own.subject);
    if (own.subject.is_variant) {
        (void)try_step((struct step){"ConsumerGroupHeartbeat", 1}, &own.subject);
    } else {
        (void)try_step((struct step){"ShareGroupHeartbeat", 1}, &own.subject);
        (void)try_step((struct step){"ShareFetch", 1}, &own.subject);
    }
}

uint32_t weak_user_write_and_read(uint32_t count)
{
    uint32_t success_count = 0;

    for (uint32_t index = 0; index < count; index++) {
        struct subject subject = new_subject(WEAK_USER, own.subject.value_bytes);
        subject.topic = &own.topic;
        subject.partition = index % own.topic.partition_count;
        success_count += try_step((struct step){"Produce", 9}, &subject);
        if (index == count / 2 || index + 1 == count) {
            read_own_topic();
        }
    }
    return success_count;
}

void weak_user_delete_topic(void)
{
    (void)ask_natively(&own.native, deletion_of(own.topic.name));
}

/* Fill a producer's history in each partition of @topic, and commit an offset. */
static void use_topic(struct subject subject, struct known_topic *topic)
{
    find_topic(&own.native, topic);
    subject.topic = topic;
    for (subject.partition = 0; subject.partition < topic->partition_count; subject.partition++) {
        for (subject.sequence = 0; subject.sequence < 10; subject.sequence++) {
            run_steps(&own.kafka, subject, (const struct step[]){{"Produce", 9}, {0}});
        }
        run_steps(&own.kafka, subject, (const struct step[]){{"OffsetCommit", 8}, {0}});
    }
}

uint32_t weak_user_use_all_partitions(void)
{
    static struct subject names[32];
    struct subject subject = new_subject(WEAK_USER, 400);
    uint32_t topic_count = 0;
    uint32_t partition_count = 0;

    connect_owner();
    for (uint32_t count = KNOWN_PARTITIONS_MAX; count > 0;) {
        CHECK(topic_count < COUNT_OF(names));
        names[topic_count] = new_subject(WEAK_USER, 0);
        if (try_natively(creation_of(names[topic_count].name, count, 0))) {
            topic_count++;
            partition_count += count;
        } else {
            count /= 2;
        }
    }
    subject_learn(&subject,
                  insist(&own.kafka, nullptr, (struct step){"InitProducerId", 4}, &subject));
    for (uint32_t index = 0; index < topic_count; index++) {
        own.topic.name = names[index].name;
        use_topic(subject, &own.topic);
    }
    run_steps(&own.kafka, subject, (const struct step[]){{"JoinGroup", 3}, {"SyncGroup", 3}, {0}});
    return partition_count;
}
