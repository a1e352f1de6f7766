/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares a deployment with a cluster, and creates what is missing.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/deploy/deployment.h"
#include "admin/users.h"
#include "base/assert.h"
#include "client/admin/topics.h"
#include "client/api.h"
#include "schema/client/remote.h"
#include "schema/parse/check.h"

struct applier {
    struct deployment *deployment;
    const struct deployment_target *target;
    const struct reporter *reporter;
    struct client *client;
    struct remote registry;

    /* The cluster's state before any change. `cluster_call` and `access_call` own its memory. */
    const struct wire_metadata_response *cluster;
    struct access_table access;
    struct client_call cluster_call;
    struct client_call access_call;
};

static void report_created(const struct applier *applier, const char *kind, struct bytes name)
{
    char text[PYR_ERROR_MESSAGE_MAX];

    (void)snprintf(text, sizeof text, "%s '%.*s'", kind, TEXT_ARGS(name));
    reporter_result(applier->reporter, text);
}

/* -- Topics -- */

static const struct wire_topic *find_existing(const struct applier *applier, const char *name)
{
    for (uint32_t index = 0; index < applier->cluster->topic_count; index++) {
        if (bytes_equal(applier->cluster->topics[index].name, bytes_of_text(name))) {
            return &applier->cluster->topics[index];
        }
    }
    return nullptr;
}

static void report_difference(const struct applier *applier,
                              const struct declared_topic *topic,
                              const char *setting,
                              const char *actual)
{
    struct pyr_error notice;

    err_fill(&notice, PYR_ERR_EXISTS,
             "%s: the topic '%s' exists with %s=%s, and is left as it is; change it with "
             "'pyralog topic alter', or change the declaration",
             topic->place, topic->name, setting, actual);
    reporter_notify(applier->reporter, NOTICE_WARNING, &notice);
}

static void compare_count(const struct applier *applier,
                          const struct declared_topic *topic,
                          const char *setting,
                          uint32_t declared,
                          uint32_t actual)
{
    char text[sizeof "4294967295"];

    if (declared != 0 && declared != actual) {
        (void)snprintf(text, sizeof text, "%" PRIu32, actual);
        report_difference(applier, topic, setting, text);
    }
}

static void compare_topic(const struct applier *applier,
                          const struct declared_topic *topic,
                          const struct wire_topic *existing)
{
    compare_count(applier, topic, "partition_count", topic->partition_count,
                  existing->partition_count);
    compare_count(applier, topic, "replication_factor", topic->replication_factor,
                  existing->replication_factor);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_setting actual = topic_setting_of(existing, key);
        if (topic->configs[key] && strcmp(topic->configs[key], actual.value.text) != 0) {
            report_difference(applier, topic, topic_config_info(key)->name, actual.value.text);
        }
    }
}

static enum pyr_err check_replica_counts(const struct applier *applier, struct pyr_error *reterr)
{
    for (const struct declared_topic *at = applier->deployment->topics; at; at = at->next) {
        if (at->replication_factor > applier->cluster->node_count &&
            !find_existing(applier, at->name)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "%s: %" PRIu32 " replicas are declared, but the cluster has %s",
                           at->place, at->replication_factor,
                           plural(applier->cluster->node_count, "node").text);
        }
    }
    return PYR_OK;
}

static enum pyr_err apply_topics(const struct applier *applier, struct pyr_error *reterr)
{
    for (const struct declared_topic *at = applier->deployment->topics; at; at = at->next) {
        const struct wire_topic *existing = find_existing(applier, at->name);
        struct client_topic_change change;
        if (existing) {
            compare_topic(applier, at, existing);
            continue;
        }
        declared_topic_change(at, &change);
        enum pyr_err err = client_topic_create(applier->client, &change, reterr);
        if (err == PYR_OK) {
            report_created(applier, at->configs[TOPIC_CONFIG_TABLE] ? "table" : "topic",
                           bytes_of_text(at->name));
        } else if (err == PYR_ERR_EXISTS) { /* Another node has just created the topic. */
            err = client_topic_await_leaders(applier->client, at->name, reterr);
        }
        TRY_WRAP(err, reterr, "%s", at->place);
    }
    return PYR_OK;
}

/* -- Users and ACLs -- */

/* Warn if the existing @user has another password than the declared one. The cluster reveals no
 * credentials, so this tries to log in. */
static void compare_password(const struct applier *applier, const struct declared_user *user)
{
    const struct deployment_target *target = applier->target;
    struct client_login login = {.user = user->name, .password = user->password};
    struct pyr_client *client = nullptr;
    struct client_call call;
    struct pyr_error error;

    if (!users_have_credential(applier->access, user->name, CREDENTIAL_SHA_256, "")) {
        login.mechanism = "SCRAM-SHA-512";
    }
    if (!target->open_client ||
        target->open_client(target->ctx, &login, &client, &error) != PYR_OK) {
        return;
    }
    enum pyr_err err = client_access_list(
        client->client, (struct wire_access_list){.only_caller = true}, &call, &error);
    client_call_release(client->client, &call);
    api_client_close(client);
    if (err == PYR_ERR_UNAUTHENTICATED) {
        err_fill(&error, PYR_ERR_EXISTS,
                 "%s: the user '%s' exists with another password, and is left as it is; "
                 "change it with 'pyralog user passwd'",
                 user->place, user->name);
        reporter_notify(applier->reporter, NOTICE_WARNING, &error);
    }
}

static bool has_password(const struct applier *applier, const struct declared_user *user)
{
    return users_have_credential(applier->access, user->name, CREDENTIAL_SHA_256, "") ||
           users_have_credential(applier->access, user->name, CREDENTIAL_SHA_512, "");
}

static enum pyr_err apply_users(const struct applier *applier, struct pyr_error *reterr)
{
    for (const struct declared_user *at = applier->deployment->users; at; at = at->next) {
        if (has_password(applier, at)) {
            compare_password(applier, at);
            continue;
        }
        TRY_WRAP(users_set_password(applier->client, at->name, at->password, reterr), reterr, "%s",
                 at->place);
        report_created(applier, "user", bytes_of_text(at->name));
    }
    return PYR_OK;
}

/* Create the declared ACLs that the cluster lacks, but only those that allow, or only those that
 * deny, according to @permission. */
static enum pyr_err apply_acls(const struct applier *applier,
                               enum acl_permission permission,
                               struct pyr_error *reterr)
{
    const struct acl_list *declared = &applier->deployment->acls;
    struct wire_access *missing = calloc((size_t)declared->count + 1, sizeof *missing);
    uint32_t count = 0;

    if (!missing) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the ACLs");
    }
    for (uint32_t index = 0; index < declared->count; index++) {
        const struct wire_access *acl = &declared->acls[index];
        if (acl->permission == permission && !acl_is_stored(applier->access, acl)) {
            missing[count++] = *acl;
        }
    }
    enum pyr_err err =
        count > 0 ? client_access_alter(applier->client, missing, count, reterr) : PYR_OK;
    for (uint32_t index = 0; err == PYR_OK && index < count; index++) {
        char buffer[PYR_ERROR_MESSAGE_MAX];
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        strbuf_put(&text, "ACL: ");
        access_format(&missing[index], &text);
        reporter_result(applier->reporter, buffer);
    }
    free(missing);
    return err;
}

/* -- Schemas -- */

static int64_t referenced_version(const struct applier *applier, const struct json_node *reference)
{
    const struct bytes subject = json_text(json_get(reference, "subject"));
    const struct declared_schema *schema = deployment_find_schema(applier->deployment, subject);

    ASSERT(schema); /* The reader has checked each reference. */
    return schema->version;
}

/* POST @schema to the schema registry. The request's path is the concatenation of @before, the
 * schema's subject, and @after. */
static enum pyr_err post_declared(struct applier *applier,
                                  const struct declared_schema *schema,
                                  const char *before,
                                  const char *after,
                                  struct json_node **ret_response,
                                  struct pyr_error *reterr)
{
    const struct remote_path path =
        remote_path(before, bytes_of_text(schema->subject), "%s", after);
    struct outbuf body = {.io = applier->registry.region.io, .bytes_max = SCHEMA_JOB_BYTES_MAX};

    outbuf_put_text(&body, "{\"schemaType\":");
    json_tree_put(&body, json_get(schema->request, "schemaType"));
    outbuf_put_text(&body, ",\"schema\":");
    json_tree_put(&body, json_get(schema->request, "schema"));
    outbuf_put_text(&body, ",\"references\":[");
    JSON_FOREACH (reference, json_get(schema->request, "references")) {
        outbuf_put_text(&body, "{\"name\":");
        json_tree_put(&body, json_get(reference, "name"));
        outbuf_put_text(&body, ",\"subject\":");
        json_tree_put(&body, json_get(reference, "subject"));
        outbuf_format(&body, ",\"version\":%" PRId64 "}%s", referenced_version(applier, reference),
                      reference->next ? "," : "");
    }
    outbuf_put_text(&body, "]}");
    region_clear(&applier->registry.region);
    enum pyr_err err = remote_call(&applier->registry, "POST", path.text, outbuf_bytes(&body),
                                   ret_response, reterr);
    outbuf_free(&body);
    return err;
}

/* If the registry already has @schema, set schema->version. Otherwise check that the schema is
 * compatible with its subject. */
static enum pyr_err check_declared_schema(struct applier *applier,
                                          struct declared_schema *schema,
                                          struct pyr_error *reterr)
{
    struct json_node *response = nullptr;

    schema->version = 0;
    JSON_FOREACH (reference, json_get(schema->request, "references")) {
        if (referenced_version(applier, reference) == 0) {
            /* The registry cannot check the schema before the one that it refers to exists. */
            return PYR_OK;
        }
    }
    enum pyr_err err = post_declared(applier, schema, "/subjects/", "", &response, reterr);
    if (err != PYR_ERR_NOT_FOUND) {
        schema->version = json_get_int(response, "version", 0);
        return err;
    }
    TRY(post_declared(applier, schema, "/compatibility/subjects/", "/versions?verbose=true",
                      &response, reterr));
    if (!json_is(json_get(response, "is_compatible"), JSON_TRUE)) {
        const struct bytes reason = json_text(json_first(json_get(response, "messages")));
        return err_set(reterr, PYR_ERR_CONDITION,
                       "the schema is incompatible with an earlier version of '%s': %.*s",
                       schema->subject, TEXT_ARGS(reason));
    }
    return PYR_OK;
}

static enum pyr_err apply_schemas(struct applier *applier, struct pyr_error *reterr)
{
    for (struct declared_schema *at = applier->deployment->schemas; at; at = at->next) {
        struct json_node *response = nullptr;
        if (at->version > 0) {
            continue;
        }
        TRY_WRAP(post_declared(applier, at, "/subjects/", "/versions", &response, reterr), reterr,
                 "%s", at->place);
        at->version = json_get_int(response, "version", 0);
        report_created(applier, "schema", bytes_of_text(at->subject));
    }
    return PYR_OK;
}

/* -- The whole deployment -- */

static enum pyr_err check_with_cluster(struct applier *applier, struct pyr_error *reterr)
{
    const struct deployment_target *target = applier->target;

    applier->cluster_call =
        (struct client_call){.target = CLIENT_CONTROLLER, .needs_controller = true};
    TRY(client_get_metadata(applier->client, nullptr, &applier->cluster_call, reterr));
    applier->cluster = &applier->cluster_call.response.as.metadata_response;
    TRY(users_read(applier->client, &applier->access_call, &applier->access, reterr));
    TRY(check_replica_counts(applier, reterr));
    if (target->registry_url) {
        remote_set_url(&applier->registry, target->registry_url);
    } else if (applier->deployment->schemas) {
        TRY(remote_of_cluster(&applier->registry, target->client, reterr));
    }
    for (struct declared_schema *at = applier->deployment->schemas; at; at = at->next) {
        TRY_WRAP(check_declared_schema(applier, at, reterr), reterr, "%s", at->place);
    }
    return PYR_OK;
}

static enum pyr_err check_and_create(struct applier *applier, struct pyr_error *reterr)
{
    TRY(check_with_cluster(applier, reterr));
    /* Create schemas first, because a schema that references another new one could not be validated
     * in advance, and may still fail. Then create ACLs that deny before those that allow, and users
     * last, so that nobody ever has more rights than declared. */
    TRY(apply_schemas(applier, reterr));
    TRY(apply_topics(applier, reterr));
    TRY(apply_acls(applier, ACL_DENY, reterr));
    TRY(apply_acls(applier, ACL_ALLOW, reterr));
    return apply_users(applier, reterr);
}

static uint32_t count_missing(const struct applier *applier)
{
    const struct deployment *deployment = applier->deployment;
    uint32_t count = 0;

    for (const struct declared_schema *at = deployment->schemas; at; at = at->next) {
        if (at->version == 0) {
            count++;
        }
    }
    for (const struct declared_topic *at = deployment->topics; at; at = at->next) {
        if (!find_existing(applier, at->name)) {
            count++;
        }
    }
    for (uint32_t index = 0; index < deployment->acls.count; index++) {
        if (!acl_is_stored(applier->access, &deployment->acls.acls[index])) {
            count++;
        }
    }
    for (const struct declared_user *at = deployment->users; at; at = at->next) {
        if (!has_password(applier, at)) {
            count++;
        }
    }
    return count;
}

static struct applier *open_applier(struct deployment *deployment,
                                    const struct deployment_target *target,
                                    const struct reporter *reporter)
{
    enum { REGISTRY_TIMEOUT_MS = 60000 };
    struct applier *applier = calloc(1, sizeof *applier);
    ASSERT(applier);

    applier->deployment = deployment;
    applier->target = target;
    applier->reporter = reporter;
    applier->client = target->client->client;
    applier->registry.region =
        (struct region){.io = deployment->region.io, .bytes_max = SCHEMA_JOB_BYTES_MAX};
    applier->registry.timeout_ms = REGISTRY_TIMEOUT_MS;
    applier->registry.is_canceled = reporter->is_interrupted;
    applier->registry.ctx = reporter->ctx;
    return applier;
}

static void close_applier(struct applier *applier)
{
    remote_close(&applier->registry);
    client_call_release(applier->client, &applier->access_call);
    client_call_release(applier->client, &applier->cluster_call);
    free(applier);
}

enum pyr_err deployment_compare(struct deployment *deployment,
                                const struct deployment_target *target,
                                const struct reporter *reporter,
                                struct deployment_gap *ret_gap,
                                struct pyr_error *reterr)
{
    struct applier *applier = open_applier(deployment, target, reporter);

    enum pyr_err err = check_with_cluster(applier, reterr);
    if (err == PYR_OK) {
        *ret_gap = (struct deployment_gap){count_missing(applier), applier->cluster->controller};
    }
    close_applier(applier);
    return err;
}

enum pyr_err deployment_apply(struct deployment *deployment,
                              const struct deployment_target *target,
                              const struct reporter *reporter,
                              struct pyr_error *reterr)
{
    struct applier *applier = open_applier(deployment, target, reporter);

    enum pyr_err err = check_and_create(applier, reterr);
    close_applier(applier);
    return err;
}
