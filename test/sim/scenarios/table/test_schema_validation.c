/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of a topic that requires a schema, and of lookups in the registry's table.
 *
 * Covers schema/host/charges.c, schema/host/feature.c, schema/host/lookup.c, schema/host/scan.c,
 * schema/host/validation.c and schema/codec/keys.c.
 */
#include "base/time_units.h"
#include "io/budget.h"
#include "lib/case.h"
#include "metadata/topics.h"
#include "node/internal.h"
#include "schema/codec/keys.h"
#include "sim/scenarios/table/table_fixture.h"

struct registry_world {
    struct world data;
    struct world registry;
};

/* The topic has one replica, so that it works while the registry has no majority. */
static void create_data(struct world *world)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = 61,
                                                .link_ns = NS_PER_MS / 5,
                                                .shards = {1, 2, 3}};

    *world = (struct world){.cluster = cluster_sim_create(&options),
                            .settings = {.table = SIM_TABLE_ON,
                                         .cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                         .replication_factor = 1,
                                         .write_quorum = 1,
                                         .read_quorum = 1}};
    cluster_sim_start_nodes(world->cluster, NODES);
    run_ms(world, 10000);
    create(world, ASK_TOPIC, world->settings);
    settle(world, 0);
    world->next = (struct wire_table_write){.log = world->log,
                                            .timeout_ms = 2000,
                                            .producer = ask_producer_id(world->cluster, 0)};
}

/* The controller gives the registry a replica on every node. */
static void create_registry(struct registry_world *world)
{
    struct world *registry = &world->registry;

    create(&world->data, REGISTRY_TOPIC, world->data.settings);
    run_ms(&world->data, 20000);
    *registry = world->data;
    CHECK(ask_partition(registry->cluster, 0, REGISTRY_TOPIC, &registry->log, &registry->leader));
    CHECK(registry->leader >= 0);
    registry->next = (struct wire_table_write){.log = registry->log,
                                               .timeout_ms = 2000,
                                               .producer = ask_producer_id(registry->cluster, 0)};
}

/* Set schema validation of keys and values to @setting, which is "true" or "false". */
static void require_schemas(struct world *world, const char *setting)
{
    const struct wire_config_change changes[] = {
        {ask_text("compression.type"), ask_text("gzip"), 0},
        {ask_text("confluent.key.schema.validation"), ask_text(setting), 0},
        {ask_text("confluent.value.schema.validation"), ask_text(setting), 0}};
    struct wire_message request = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.request = {{++world->request}},
                                                      .configs = changes,
                                                      .config_count = COUNT_OF(changes),
                                                      .timeout_ms = 5000}};
    int32_t number = 0;

    memcpy(request.as.topic_alter.topic.value, cluster_log_topic(&world->log, &number).value,
           TOPIC_ID_BYTES);
    CHECK_INT(ask_topic_change(world->cluster, NODES, &request), PYR_OK);
    run_ms(world, 2000);
}

static void set_key(struct registry_world *world, struct registry_key key, struct bytes value)
{
    const struct wire_table_change change = {.kind = WIRE_CHANGE_PUT,
                                             .key = ask_text(key.text),
                                             .value = value};
    struct world *registry = &world->registry;
    struct wire_message request = {.kind = WIRE_TABLE_WRITE,
                                   .shard = dir_shard_key(REGISTRY_TOPIC "-0"),
                                   .as.table_write = registry->next};
    struct wire_message response;

    request.as.table_write.changes = &change;
    request.as.table_write.change_count = 1;
    CHECK(cluster_sim_request(registry->cluster, registry->leader, &request, 10 * NS_PER_S,
                              &response));
    CHECK_INT(response.as.table_write_response.error, PYR_OK);
    registry->next.sequence = response.as.table_write_response.sequence_next;
}

/* Give both subjects of the topic the schema @id, as the version with the same number. */
static void register_id(struct registry_world *world, uint8_t id, bool is_deleted)
{
    static const char *const subjects[] = {ASK_TOPIC "-key", ASK_TOPIC "-value"};
    uint8_t value[SUBJECT_VERSION_BYTES];

    for (size_t index = 0; index < COUNT_OF(subjects); index++) {
        const struct subject_version version = {ask_text(subjects[index]),
                                                id,
                                                {id, {id}},
                                                .is_deleted = is_deleted};
        subject_version_put(&version, value);
        set_key(world, key_of_version(version.subject, id), (struct bytes){value, sizeof value});
        set_key(world, key_of_use(id, &version), ask_text(is_deleted ? "deleted" : "live"));
    }
    set_key(world, key_of_id("layout", id), ask_text("layout"));
}

static enum pyr_err produce_id(struct world *world, uint8_t id)
{
    static uint8_t memory[5 * LARGE_BYTES];
    static uint8_t field[4 * LARGE_BYTES]; /* Large enough to be checked in a job. */
    const struct record record = {.timestamp = 1,
                                  .key = {field, SCHEMA_PREFIX_BYTES},
                                  .value = {field, sizeof field}};
    struct builder builder;

    field[SCHEMA_PREFIX_BYTES - 1] = id;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    return produce_batch(world, builder_seal(&builder, &BATCH_IDENTITY_NONE)).error;
}

static struct wire_schema_lookup_response look_up_schema(struct world *world,
                                                         struct wire_schema_lookup args)
{
    args.timeout_ms = 2000;
    return ask(world, world->leader,
               (struct wire_message){.kind = WIRE_SCHEMA_LOOKUP, .as.schema_lookup = args})
        .as.schema_lookup_response;
}

/* A compiler that changes nothing. It ends its job at once, unless it hangs. */
struct fake_compiler {
    struct schema_compiler compiler;
    int job_count;
    bool hangs;
};

static void wake_fake_compiler(void *ctx)
{
    struct fake_compiler *fake = ctx;

    fake->job_count++;
    if (!fake->hangs) {
        fake->compiler.id = 0;
    }
}

TEST(schemas, are_compiled_again_only_by_a_newer_version)
{
    static const struct {
        const char *version;
        bool hangs;
        int job_count;
    } rounds[] = {{PYR_VERSION, false, 0},
                  {"100.0.0", false, 0},
                  {"0.2.10", false, 1},
                  {"0.2.10", true, 2},
                  {"0.2.10", true, 2}};
    struct fake_compiler fake = {.compiler = {.wake = wake_fake_compiler, .ctx = &fake}};
    struct registry_world world;
    struct world *data = &world.data;

    create_data(data);
    create_registry(&world);
    register_id(&world, 1, false);
    struct broker_node *node =
        bytes_unconst(broker_node_of(cluster_sim_broker(data->cluster, data->leader, 0)));
    node->schema_compiler = &fake.compiler;
    for (size_t index = 0; index < COUNT_OF(rounds); index++) {
        fake.hangs = rounds[index].hangs;
        set_key(&world, key_of_compiler(1), ask_text(rounds[index].version));
        CHECK(bytes_equal(look_up_schema(data, (struct wire_schema_lookup){.id = 1}).layout,
                          ask_text("layout")));
        CHECK_INT(fake.job_count, rounds[index].job_count);
    }
    cluster_sim_destroy(data->cluster);
}

TEST(schemas, are_charged_to_their_owner_on_every_replica)
{
    static const uint64_t totals[] = {5000, 300000, 7000, 0, 9000};
    const uint64_t account = account_of_user(ask_text("ann"));
    uint8_t value[OWNER_CHARGE_BYTES];
    struct registry_world world;
    struct world *data = &world.data;

    create_data(data);
    create_registry(&world);
    for (size_t index = 0; index < COUNT_OF(totals); index++) {
        owner_charge_put((struct owner_charge){account, totals[index]}, value);
        set_key(&world, key_of_account(account), (struct bytes){value, sizeof value});
        if (index == COUNT_OF(totals) - 1) {
            cluster_sim_crash(data->cluster, world.registry.leader);
            cluster_sim_start(data->cluster, world.registry.leader);
            run_ms(data, 10000);
        }
        run_ms(data, 1000);
        for (int node = 0; node < NODES; node++) {
            struct io *io = cluster_sim_broker(data->cluster, node, 0)->io;
            CHECK_INT(budget_held(io, account, MEMORY_SCHEMAS), totals[index]);
        }
    }
    cluster_sim_destroy(data->cluster);
}

TEST(schemas, are_not_required_once_the_setting_is_off)
{
    struct registry_world world;
    struct world *data = &world.data;

    create_data(data);
    require_schemas(data, "true");
    CHECK_INT(produce_id(data, 1), PYR_ERR_INVALID);
    require_schemas(data, "false");
    CHECK_INT(produce_id(data, 1), PYR_OK);
    require_schemas(data, "true");
    CHECK_INT(produce_id(data, 1), PYR_ERR_INVALID);
    cluster_sim_destroy(data->cluster);
}

TEST(schemas, are_required_and_known_ones_outlast_the_registry)
{
    struct registry_world world;
    struct world *data = &world.data;

    create_data(data);
    require_schemas(data, "true");
    CHECK_INT(produce_id(data, 1), PYR_ERR_INVALID);
    create_registry(&world);
    for (uint8_t id = 1; id <= 2; id++) { /* REG-2 */
        CHECK_INT(produce_id(data, id), PYR_ERR_INVALID);
        register_id(&world, id, false);
        CHECK_INT(produce_id(data, id), PYR_OK);
    }
    CHECK_INT(attempt(data, data->next, put_of("plain", "text")).error, PYR_ERR_INVALID);
    CHECK_INT(
        look_up_schema(data, (struct wire_schema_lookup){.subject = ask_text(ASK_TOPIC "-key")}).id,
        2);
    CHECK_INT(look_up_schema(data, (struct wire_schema_lookup){.id = 3}).error, PYR_ERR_NOT_FOUND);

    register_id(&world, 1, true);
    run_ms(data, 11000);
    CHECK_INT(produce_id(data, 1), PYR_ERR_INVALID); /* Even the first write after a pause. */
    CHECK_INT(produce_id(data, 2), PYR_OK);
    CHECK(bytes_equal(look_up_schema(data, (struct wire_schema_lookup){.id = 1}).layout,
                      ask_text("layout")));

    cluster_sim_slow_disk(data->cluster, data->leader, 20 * NS_PER_MS);
    for (int round = 0; round < 8; round++) { /* A refresh can end while a job checks a batch. */
        run_ms(data, 6000);
        CHECK_INT(produce_id(data, 2), PYR_OK);
    }
    run_ms(data, 100);
    register_id(&world, 3, false);
    cluster_sim_crash(data->cluster, (data->leader + 1) % NODES);
    cluster_sim_crash(data->cluster, (data->leader + 2) % NODES);
    for (int round = 0; round < 3; round++) { /* REG-3 */
        run_ms(data, 11000);
        CHECK_INT(produce_id(data, 2), PYR_OK);
        CHECK_INT(produce_id(data, 3), PYR_ERR_BUSY);
    }
    CHECK_INT(look_up_schema(data, (struct wire_schema_lookup){.id = 1}).error, PYR_ERR_BUSY);
    cluster_sim_start(data->cluster, (data->leader + 1) % NODES);
    run_ms(data, 6000);
    for (int tries = 0; produce_id(data, 3) != PYR_OK; tries++) {
        CHECK(tries < 2);
        run_ms(data, 100);
    }
    cluster_sim_destroy(data->cluster);
}
