/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/scenarios/node/access_fixture.h"

#include "base/time_units.h"
#include "lib/case.h"
#include "node/shard/metadata_view.h"

struct world world;

static void on_native_frame(void *ctx, struct bytes frame)
{
    struct native *client = ctx;
    struct wire_arena arena = {.data = client->rows, .bytes = sizeof client->rows};
    struct wire_message message;
    assert_int_equal(wire_decode(frame, &arena, &message, nullptr), PYR_OK);
    if (message.kind == WIRE_THROTTLED) {
        client->pause_ms = message.as.throttled.pause_ms;
        return;
    }
    arena.used = 0;
    frame.data = memcpy(client->frame, frame.data, frame.count);
    client->has_response = wire_decode(frame, &arena, &client->response, nullptr) == PYR_OK;
}

static void on_native_close(void *ctx)
{
    ((struct native *)ctx)->is_closed = true;
}

void await(const bool *has_response, const bool *is_closed)
{
    for (int step = 0; step < 4000 && !*has_response && !*is_closed; step++) {
        cluster_sim_run(world.cluster, 10 * NS_PER_MS);
    }
}

enum pyr_err call(struct native *client, struct wire_message request)
{
    request.version = WIRE_VERSION;
    client->has_response = false;
    cluster_sim_send_native(client->connection, &request);
    await(&client->has_response, &client->is_closed);
    assert_true(client->has_response);
    return client->response.as.outcome.error;
}

enum pyr_err send_login(struct native *client, const char *mechanism, struct bytes message)
{
    return call(client,
                (struct wire_message){.kind = WIRE_LOGIN,
                                      .as.login = {bytes_of_text(mechanism), message, {0}}});
}

struct native *connect_as(int32_t number, const char *user)
{
    static struct native client;
    const struct cluster_sim_client end = {&protocol_native, 1, on_native_frame, on_native_close,
                                           &client};
    if (client.connection && !client.is_closed && world.request_count > 0) {
        cluster_sim_disconnect(client.connection);
    }
    client.connection = cluster_sim_connect(world.cluster, number, &end);
    client.is_closed = false;
    client.pause_ms = 0;
    if (user) {
        struct bytes token = bytes_of_text(user); /* In these tests, a user's token is its name. */
        struct bytes plain = {(const uint8_t *)"\0admin\0" PASSWORD,
                              sizeof "\0admin\0" PASSWORD - 1};
        bool is_admin = strcmp(user, ACCESS_ADMIN) == 0;
        CHECK_INT(send_login(&client, is_admin ? "PLAIN" : "TOKEN", is_admin ? plain : token),
                  PYR_OK);
    }
    return &client;
}

enum pyr_err administer(struct wire_message request)
{
    enum pyr_err err = PYR_ERR_NOT_LEADER;
    for (int32_t number = 0; number < NODES && err == PYR_ERR_NOT_LEADER; number++) {
        err = call(connect_as(number, ACCESS_ADMIN), request);
        world.request_count++;
    }
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    return err;
}

void alter(struct wire_access entry, uint8_t request)
{
    CHECK_INT(administer((struct wire_message){.kind = WIRE_ACCESS_ALTER,
                                               .as.access_alter = {.request = {{request}},
                                                                   .timeout_ms = 5000,
                                                                   .changes = &entry,
                                                                   .change_count = 1}}),
              PYR_OK);
}

void set_token(const char *user, bool is_deletion)
{
    struct credential token;
    CHECK(credential_from_token(bytes_of_text(user), &token));
    struct wire_access entry = credential_entry(&token, bytes_of_text(user));
    entry.name = bytes_of_text("test");
    entry.is_deletion = is_deletion;
    alter(entry, 0);
}

struct wire_access allow(enum acl_operation operation, enum acl_resource type, const char *name)
{
    return (struct wire_access){.kind = ACCESS_ACL,
                                .user = bytes_of_text("ann"),
                                .type = (uint8_t)type,
                                .name = bytes_of_text(name),
                                .pattern = ACL_LITERAL,
                                .operation = (uint8_t)operation,
                                .permission = ACL_ALLOW,
                                .host = bytes_of_text(ACCESS_ANY)};
}

static void on_audit(void *, enum audit_event event, const char *, const char *, const char *text)
{
    CHECK(!strstr(text, PASSWORD));
    world.logins += event == AUDIT_LOGIN;
    world.refusals += event == AUDIT_ACCESS_DENIED;
}

static void create_topic(const char *name)
{
    CHECK_INT(administer((struct wire_message){.kind = WIRE_TOPIC_CREATE,
                                               .as.topic_create = {.name = bytes_of_text(name),
                                                                   .partition_count = 1,
                                                                   .timeout_ms = 5000}}),
              PYR_OK);
}

void world_open_as(uint8_t version)
{
    memset(&world, 0, sizeof world);
    world.prng = prng_of(case_seed(1), 0);
    world.access.is_enabled = world.access.has_tls = world.access.has_admin = true;
    world.access.super_users = "root;" ACCESS_ADMIN;
    world.access.audit = on_audit;
    world.access.admin[0] = (struct credential){.type = CREDENTIAL_SHA_256};
    CHECK(
        credential_from_password(CREDENTIAL_SHA_256, bytes_of_text(PASSWORD), world.access.admin));
    world.access.admin[1] = world.access.admin[0];
    world.cluster = cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                                     .seed = 1,
                                                                     .link_ns = NS_PER_MS / 10,
                                                                     .shards = {2, 1, 3},
                                                                     .metadata_segment_bytes = 4096,
                                                                     .access = &world.access});
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_set_version(world.cluster, number, version);
    }
    cluster_sim_start_nodes(world.cluster, NODES);
    cluster_sim_run(world.cluster, 10 * NS_PER_S);
    create_topic(ASK_TOPIC);
    create_topic("__offsets");
    set_token("ann", false);
    const struct view_topic *topic = view_topic_by_name(
        service_metadata(cluster_sim_broker(world.cluster, 0, 0)), bytes_of_text(ASK_TOPIC));
    world.topic = topic->topic.id;
    world.log = topic->partitions[0].log;
}

void world_open(void)
{
    world_open_as(WIRE_VERSION);
}

void on_done(struct op *op)
{
    *(bool *)op->ctx = true;
}
