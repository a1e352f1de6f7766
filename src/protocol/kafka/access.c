/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The APIs that describe and change ACLs, SCRAM credentials and client quotas. The valid changes of
 * a request are made together, by one operation.
 */
#include <stdlib.h>

#include "kv/entry.h"
#include "node/broker_shard.h"
#include "protocol/kafka/admin.h"

/* Values that only a filter has. */
enum { FILTER_ANY = 1, PATTERN_MATCH = 2 };

enum { ITEMS_MAX = 1024, ACCESS_TIMEOUT_MS = 25000 };

#define USER_PREFIX "User:"

/* The changes of a request, and where the result of each is reported. */
struct changes {
    struct wire_access *entries;
    struct kafka_outcome *outcomes;
    uint32_t count;
};

/* Return whether the client may run an operation of @kind with a request of @count items.
 * If not, set @outcome. */
static bool may_start_access_change(struct kafka_call *call,
                                    enum op_kind kind,
                                    uint32_t count,
                                    struct kafka_outcome outcome)
{
    if (!kafka_check(call, kind, (struct bytes){0}, outcome)) {
        return false;
    }
    if (!view_is_ready(service_metadata(call->broker))) {
        kafka_report_missing(call, outcome);
        return false;
    }
    return count <= ITEMS_MAX ||
           kafka_reject(outcome, KAFKA_POLICY_VIOLATION, "a request can have at most 1024 items");
}

static struct changes *changes_create(struct kafka_call *call, uint32_t count_max)
{
    struct changes *changes = KAFKA_NEW(call, struct changes, 1);
    changes->entries = KAFKA_NEW(call, struct wire_access, count_max);
    changes->outcomes = KAFKA_NEW(call, struct kafka_outcome, count_max);
    return changes;
}

/* Add @entry to @changes. If it is invalid, report the error @code in @outcome instead. */
static void changes_add(struct kafka_call *call,
                        struct changes *changes,
                        struct wire_access entry,
                        struct kafka_outcome outcome,
                        int16_t code)
{
    struct pyr_error error;
    if (access_check(&entry, &error) != PYR_OK) {
        *outcome.code = code;
        *outcome.message = kafka_copy(call, bytes_of_text(error.message));
        return;
    }
    changes->entries[changes->count] = entry;
    changes->outcomes[changes->count++] = outcome;
}

static void on_access_altered(struct kafka_call *, struct op *op, void *ctx)
{
    const struct changes *changes = ctx;
    for (uint32_t index = 0; index < changes->count; index++) {
        kafka_report(changes->outcomes[index], (const struct topic_op *)op);
    }
}

/* Submit the @changes, except those whose outcome has become an error. */
static void changes_submit(struct kafka_call *call, struct changes *changes)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < changes->count; index++) {
        if (*changes->outcomes[index].code == KAFKA_NONE) {
            changes->entries[count] = changes->entries[index];
            changes->outcomes[count++] = changes->outcomes[index];
        }
    }
    changes->count = count;
    if (count > 0) {
        struct topic_op *op =
            kafka_topic_op(call, OP_ACCESS_ALTER, (struct bytes){0}, ACCESS_TIMEOUT_MS);
        op->args.changes = changes->entries;
        op->args.change_count = count;
        kafka_submit(call, &op->op, on_access_altered, changes);
    }
}

/* -- ACLs -- */

/* This error makes MirrorMaker skip copying ACLs; it treats any other as a failure. */
static bool has_acls(struct kafka_call *call, struct kafka_outcome outcome)
{
    const struct access_control *access = broker_node_of(call->broker)->access;
    return (access && access->is_enabled) ||
           kafka_reject(outcome, KAFKA_SECURITY_DISABLED,
                        "this node does not use authentication; see auth.enabled");
}

/* Return the user in @principal, or nothing if it is of another type. */
static struct bytes user_of_principal(struct bytes principal)
{
    size_t count = strlen(USER_PREFIX);
    bool is_user = principal.count > count && memcmp(principal.data, USER_PREFIX, count) == 0;
    return is_user ? bytes_after(principal, count) : (struct bytes){0};
}

static struct bytes principal_of(struct kafka_call *call, const struct wire_access *acl)
{
    return kafka_format(call, USER_PREFIX "%.*s", (int)acl->user.count, acl->user.data);
}

static bool is_any_or(int8_t wanted, uint8_t value)
{
    return wanted == FILTER_ANY || (uint8_t)wanted == value;
}

static bool matches(const struct kafka_describe_acls_request *filter, const struct wire_access *acl)
{
    struct bytes name = filter->resource_name_filter;
    bool matches_resource = filter->pattern_type_filter == PATTERN_MATCH
                                ? !name.data || acl_covers(acl, name)
                                : is_any_or(filter->pattern_type_filter, acl->pattern) &&
                                      (!name.data || bytes_equal(name, acl->name));
    return acl->kind == ACCESS_ACL && acl->type != ACL_SUBJECT && matches_resource &&
           is_any_or(filter->resource_type_filter, acl->type) &&
           is_any_or(filter->operation, acl->operation) &&
           is_any_or(filter->permission_type, acl->permission) &&
           (!filter->host_filter.data || bytes_equal(filter->host_filter, acl->host)) &&
           (!filter->principal_filter.data ||
            bytes_equal(user_of_principal(filter->principal_filter), acl->user));
}

/* Return copies of the ACLs that match @filter. */
static struct access_table find_acls(struct kafka_call *call,
                                     const struct kafka_describe_acls_request *filter)
{
    const struct access_table all = service_metadata(call->broker)->access;
    uint32_t count = 0;
    for (uint32_t index = 0; index < all.count; index++) {
        if (matches(filter, &all.entries[index])) {
            count++;
        }
    }
    struct wire_access *found = KAFKA_NEW(call, struct wire_access, count);
    for (uint32_t index = 0, at = 0; at < count; index++) {
        if (matches(filter, &all.entries[index])) {
            uint8_t *memory = kafka_alloc(call, access_text_bytes(all.entries[index]), 1);
            found[at++] = access_copy(all.entries[index], &memory);
        }
    }
    return (struct access_table){found, count};
}

/* Each ACL is listed as a resource of its own. Clients merge them. */
static void describe_acls(struct kafka_call *call)
{
    struct kafka_describe_acls_response *response = &call->response.describe_acls;
    if (!has_acls(call, KAFKA_OUTCOME(response)) ||
        !may_start_access_change(call, OP_ACCESS_LIST, 0, KAFKA_OUTCOME(response))) {
        return;
    }
    const struct access_table found = find_acls(call, &call->request.describe_acls);
    struct kafka_describe_acls_resource *rows = KAFKA_ROWS(call, response, resources, found.count);
    for (uint32_t index = 0; index < found.count; index++) {
        const struct wire_access *acl = &found.entries[index];
        rows[index].resource_type = (int8_t)acl->type;
        rows[index].resource_name = acl->name;
        rows[index].pattern_type = (int8_t)acl->pattern;
        *KAFKA_ROWS(call, &rows[index], acls, 1) = (struct kafka_acl_description){
            principal_of(call, acl), acl->host, (int8_t)acl->operation, (int8_t)acl->permission};
    }
}

void kafka_handle_describe_acls(struct kafka_call *call)
{
    kafka_await_metadata(call, describe_acls);
}

static void create_acls(struct kafka_call *call)
{
    const struct kafka_create_acls_request *request = &call->request.create_acls;
    struct kafka_acl_result *rows =
        KAFKA_ROWS(call, &call->response.create_acls, results, request->creations_count);
    struct changes *changes = changes_create(call, request->creations_count);

    for (uint32_t index = 0; index < request->creations_count; index++) {
        const struct kafka_acl_creation *wanted = &request->creations[index];
        const struct wire_access acl = {.kind = ACCESS_ACL,
                                        .user = user_of_principal(wanted->principal),
                                        .type = (uint8_t)wanted->resource_type,
                                        .name = wanted->resource_name,
                                        .pattern = (uint8_t)wanted->resource_pattern_type,
                                        .operation = (uint8_t)wanted->operation,
                                        .permission = (uint8_t)wanted->permission_type,
                                        .host = wanted->host};
        struct kafka_outcome outcome = KAFKA_OUTCOME(&rows[index]);
        if (has_acls(call, outcome) &&
            may_start_access_change(call, OP_ACCESS_ALTER, request->creations_count, outcome) &&
            (acl.user.data || kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                                           "a principal must have the form User:NAME"))) {
            changes_add(call, changes, acl, outcome, KAFKA_INVALID_REQUEST);
        }
    }
    changes_submit(call, changes);
}

void kafka_handle_create_acls(struct kafka_call *call)
{
    kafka_await_metadata(call, create_acls);
}

/* Add the deletions of the ACLs that match @wanted to @changes, and list them in @result. */
static void delete_matching(struct kafka_call *call,
                            const struct kafka_describe_acls_request *wanted,
                            struct kafka_delete_acls_result *result,
                            struct changes *changes)
{
    const struct access_table found = find_acls(call, wanted);
    if (changes->count + found.count > WIRE_ACCESS_CHANGES_MAX) {
        kafka_reject(KAFKA_OUTCOME(result), KAFKA_POLICY_VIOLATION,
                     "a request can delete at most 4096 ACLs; use narrower filters");
        return;
    }
    struct kafka_deleted_acl *rows = KAFKA_ROWS(call, result, matching_acls, found.count);
    for (uint32_t index = 0; index < found.count; index++) {
        struct wire_access acl = found.entries[index];
        rows[index] = (struct kafka_deleted_acl){.resource_type = (int8_t)acl.type,
                                                 .resource_name = acl.name,
                                                 .pattern_type = (int8_t)acl.pattern,
                                                 .principal = principal_of(call, &acl),
                                                 .host = acl.host,
                                                 .operation = (int8_t)acl.operation,
                                                 .permission_type = (int8_t)acl.permission};
        acl.is_deletion = true;
        changes_add(call, changes, acl, KAFKA_OUTCOME(&rows[index]), KAFKA_INVALID_REQUEST);
    }
}

static void delete_acls(struct kafka_call *call)
{
    const struct kafka_delete_acls_request *request = &call->request.delete_acls;
    struct kafka_delete_acls_result *rows =
        KAFKA_ROWS(call, &call->response.delete_acls, filter_results, request->filters_count);
    struct changes *changes = nullptr;

    for (uint32_t index = 0; index < request->filters_count; index++) {
        struct kafka_outcome outcome = KAFKA_OUTCOME(&rows[index]);
        if (has_acls(call, outcome) &&
            may_start_access_change(call, OP_ACCESS_ALTER, request->filters_count, outcome)) {
            changes = changes ? changes : changes_create(call, WIRE_ACCESS_CHANGES_MAX);
            delete_matching(call, &request->filters[index], &rows[index], changes);
        }
    }
    if (changes) {
        changes_submit(call, changes);
    }
}

void kafka_handle_delete_acls(struct kafka_call *call)
{
    kafka_await_metadata(call, delete_acls);
}

/* -- SCRAM credentials -- */

/* Return the iterations of the password of @type of @user, or 0 if there is none. */
static int32_t iterations_of(struct kafka_call *call, struct bytes user, uint32_t type)
{
    const struct access_table own = access_of_user(service_metadata(call->broker)->access, user);
    for (uint32_t index = 0; index < own.count; index++) {
        if (own.entries[index].kind == ACCESS_CREDENTIAL && own.entries[index].type == type) {
            return (int32_t)own.entries[index].number;
        }
    }
    return 0;
}

/* Describe the passwords of @user in @row. Return false if there is none. */
static bool describe_user(struct kafka_call *call, struct bytes user, struct kafka_scram_user *row)
{
    struct kafka_scram_info *infos = KAFKA_RESERVE(call, row, credential_infos, CREDENTIAL_SHA_512);
    row->user = kafka_copy(call, user);
    for (uint32_t type = CREDENTIAL_SHA_256; type <= CREDENTIAL_SHA_512; type++) {
        int32_t iterations = iterations_of(call, user, type);
        if (iterations > 0) {
            infos[row->credential_infos_count++] =
                (struct kafka_scram_info){(int8_t)type, iterations};
        }
    }
    return row->credential_infos_count > 0;
}

static void describe_named_users(struct kafka_call *call)
{
    const struct kafka_describe_scram_request *request = &call->request.describe_scram;
    struct kafka_describe_scram_response *response = &call->response.describe_scram;
    struct bytes *names = KAFKA_NEW(call, struct bytes, request->users_count);

    for (uint32_t index = 0; index < request->users_count; index++) {
        names[index] = request->users[index].name;
    }
    const uint32_t *counts = kafka_count_keys(call, names, request->users_count);
    KAFKA_RESERVE(call, response, results, request->users_count);
    for (uint32_t index = 0; index < request->users_count; index++) {
        if (counts[index] == 0) {
            continue;
        }
        struct kafka_scram_user *row = &response->results[response->results_count++];
        row->user = names[index];
        if (counts[index] > 1) {
            kafka_reject(KAFKA_OUTCOME(row), KAFKA_DUPLICATE_RESOURCE,
                         "the request names the user more than once");
        } else if (!describe_user(call, names[index], row)) {
            kafka_reject(KAFKA_OUTCOME(row), KAFKA_RESOURCE_NOT_FOUND, "the user has no password");
        }
    }
}

static void describe_users(struct kafka_call *call)
{
    const struct kafka_describe_scram_request *request = &call->request.describe_scram;
    struct kafka_describe_scram_response *response = &call->response.describe_scram;
    const struct access_table all = service_metadata(call->broker)->access;
    if (!may_start_access_change(call, OP_ACCESS_LIST, request->users_count,
                                 KAFKA_OUTCOME(response))) {
        return;
    }
    if (request->users_count > 0) {
        describe_named_users(call);
        return;
    }
    struct kafka_scram_user *rows = KAFKA_RESERVE(call, response, results, all.count);
    for (uint32_t index = 0; index < all.count; index++) {
        struct bytes user = all.entries[index].user;
        if (index == 0 || !bytes_equal(user, all.entries[index - 1].user)) {
            response->results_count += describe_user(call, user, &rows[response->results_count]);
        }
    }
}

void kafka_handle_describe_scram(struct kafka_call *call)
{
    kafka_await_metadata(call, describe_users);
}

/* Find or add the result for @user, and check that the request may change the user's password of
 * @type. The first error for a user is reported, and prevents all changes for that user. */
static bool may_change(struct kafka_call *call,
                       const struct changes *changes,
                       struct wire_access entry,
                       struct kafka_outcome *ret_outcome)
{
    const struct kafka_alter_scram_request *request = &call->request.alter_scram;
    struct kafka_alter_scram_response *response = &call->response.alter_scram;
    uint32_t count = request->deletions_count + request->upsertions_count;
    uint32_t at = count > ITEMS_MAX ? response->results_count : 0;
    while (at < response->results_count && !bytes_equal(response->results[at].user, entry.user)) {
        at++;
    }
    if (at == response->results_count) {
        response->results_count++;
    }
    response->results[at].user = entry.user;
    *ret_outcome = KAFKA_OUTCOME(&response->results[at]);

    if (*ret_outcome->code != KAFKA_NONE ||
        !may_start_access_change(call, OP_ACCESS_ALTER, count, *ret_outcome)) {
        return false;
    }
    if (entry.user.count == 0) {
        return kafka_reject(*ret_outcome, KAFKA_UNACCEPTABLE_CREDENTIAL,
                            "the user name must not be empty");
    }
    for (uint32_t index = 0; index < changes->count; index++) {
        const struct wire_access *other = &changes->entries[index];
        if (other->type == entry.type && bytes_equal(other->user, entry.user)) {
            return kafka_reject(*ret_outcome, KAFKA_DUPLICATE_RESOURCE,
                                "the request changes the same credential twice");
        }
    }
    if (entry.type != CREDENTIAL_SHA_256 && entry.type != CREDENTIAL_SHA_512) {
        return kafka_reject(*ret_outcome, KAFKA_UNSUPPORTED_SASL_MECHANISM,
                            "the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512");
    }
    return !entry.is_deletion || iterations_of(call, entry.user, entry.type) > 0 ||
           kafka_reject(*ret_outcome, KAFKA_RESOURCE_NOT_FOUND, "the user has no such credential");
}

static void alter_users(struct kafka_call *call)
{
    const struct kafka_alter_scram_request *request = &call->request.alter_scram;
    uint32_t count = request->deletions_count + request->upsertions_count;
    struct changes *changes = changes_create(call, count);
    struct kafka_outcome outcome;

    KAFKA_RESERVE(call, &call->response.alter_scram, results, count);
    for (uint32_t index = 0; index < request->deletions_count; index++) {
        const struct wire_access entry = {.kind = ACCESS_CREDENTIAL,
                                          .is_deletion = true,
                                          .user = request->deletions[index].name,
                                          .type = (uint8_t)request->deletions[index].mechanism};
        if (may_change(call, changes, entry, &outcome)) {
            changes_add(call, changes, entry, outcome, KAFKA_UNACCEPTABLE_CREDENTIAL);
        }
    }
    for (uint32_t index = 0; index < request->upsertions_count; index++) {
        const struct kafka_scram_upsertion *wanted = &request->upsertions[index];
        struct credential *credential = KAFKA_NEW(call, struct credential, 1);
        credential->type = (enum credential_type)(uint8_t)wanted->mechanism;
        struct wire_access entry = credential_entry(credential, wanted->name);
        entry.salt = wanted->salt;
        entry.number = (uint32_t)wanted->iterations;
        if (!may_change(call, changes, entry, &outcome)) {
            continue;
        }
        if (!credential_set_keys(credential, wanted->salted_password)) {
            entry.stored_key.count = 0; /* This makes the entry invalid. */
        }
        changes_add(call, changes, entry, outcome, KAFKA_UNACCEPTABLE_CREDENTIAL);
    }
    changes_submit(call, changes);
}

void kafka_handle_alter_scram(struct kafka_call *call)
{
    kafka_await_metadata(call, alter_users);
}

/* -- Quotas. Kafka's default user and default client id are ACCESS_ANY. -- */

enum { MATCH_NAME, MATCH_DEFAULT, MATCH_ALL };

enum { ENTITY_USER, ENTITY_CLIENT, ENTITY_IP, ENTITY_COUNT };

static const char *const entity_types[ENTITY_COUNT] = {"user", "client-id", "ip"};

/* The names that make up the entity of a quota. An unknown type of entity has the last index. */
struct entity {
    struct bytes names[ENTITY_COUNT + 1];
};

union quota_bits {
    int64_t bits;
    double rate;
};

/* Return the position of @name among the @count @names, or @count. */
static uint8_t index_of(struct bytes name, const char *const *names, uint8_t count)
{
    uint8_t index = 0;
    while (index < count && !bytes_equal(name, bytes_of_text(names[index]))) {
        index++;
    }
    return index;
}

static struct entity entity_of(const struct wire_access *quota)
{
    struct entity entity = {{quota->user}};

    entity.names[quota->type == QUOTA_CONNECTIONS ? ENTITY_IP : ENTITY_CLIENT] = quota->name;
    return entity;
}

static bool matches_quota(const struct kafka_describe_quotas_request *filter,
                          const struct wire_access *quota)
{
    const struct entity entity = entity_of(quota);
    uint32_t part_count = quota->user.count > 0 && quota->name.count > 0 ? 2 : 1;
    bool is_match =
        quota->kind == ACCESS_QUOTA && (filter->strict ? filter->components_count == part_count
                                                       : filter->components_count <= part_count);
    for (uint32_t index = 0; index < filter->components_count && is_match; index++) {
        const struct kafka_quota_component *wanted = &filter->components[index];
        struct bytes name = entity.names[index_of(wanted->entity_type, entity_types, ENTITY_COUNT)];
        struct bytes match =
            wanted->match_type == MATCH_DEFAULT ? bytes_of_text(ACCESS_ANY) : wanted->match;
        is_match = name.count > 0 && (wanted->match_type == MATCH_ALL || bytes_equal(match, name));
    }
    return is_match;
}

static int compare_entities(const void *left, const void *right)
{
    const struct wire_access *one = *(const struct wire_access *const *)left;
    const struct wire_access *other = *(const struct wire_access *const *)right;
    int order = kv_compare(one->user, other->user);
    order = order != 0 ? order : kv_compare(one->name, other->name);
    return order != 0 ? order
                      : (one->type == QUOTA_CONNECTIONS) - (other->type == QUOTA_CONNECTIONS);
}

static void describe_entity(struct kafka_call *call,
                            const struct wire_access *quota,
                            struct kafka_quota_entry *row)
{
    const struct entity entity = entity_of(quota);
    const struct bytes *names = entity.names;

    KAFKA_RESERVE(call, row, values, QUOTA_TYPE_COUNT);
    KAFKA_RESERVE(call, row, entity, ENTITY_COUNT);
    for (size_t type = 0; type < ENTITY_COUNT; type++) {
        bool is_default = bytes_equal(names[type], bytes_of_text(ACCESS_ANY));
        if (names[type].count > 0) {
            row->entity[row->entity_count++] = (struct kafka_quota_entity){
                bytes_of_text(entity_types[type]),
                !is_default ? kafka_copy(call, names[type]) : (struct bytes){0}};
        }
    }
}

/* Return whether Kafka accepts the entity types of @filter. If not, set @outcome. */
static bool check_quota_filter(const struct kafka_describe_quotas_request *filter,
                               struct kafka_outcome outcome)
{
    uint32_t ip_count = 0;

    for (uint32_t index = 0; index < filter->components_count; index++) {
        uint8_t type = index_of(filter->components[index].entity_type, entity_types, ENTITY_COUNT);
        if (type == ENTITY_COUNT) {
            return kafka_reject(outcome, KAFKA_UNSUPPORTED_VERSION,
                                "the entity type of a quota must be user, client-id or ip");
        }
        ip_count += type == ENTITY_IP;
    }
    return ip_count == 0 || filter->components_count == 1 ||
           kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                        "Invalid entity filter component combination: ip must be the only one");
}

static void describe_quotas(struct kafka_call *call)
{
    const struct kafka_describe_quotas_request *request = &call->request.describe_quotas;
    struct kafka_describe_quotas_response *response = &call->response.describe_quotas;
    const struct access_table all = service_metadata(call->broker)->access;
    if (!may_start_access_change(call, OP_CONFIG_LIST, request->components_count,
                                 KAFKA_OUTCOME(response)) ||
        !check_quota_filter(request, KAFKA_OUTCOME(response))) {
        return;
    }
    const struct wire_access **found = KAFKA_NEW(call, const struct wire_access *, all.count);
    uint32_t count = 0;
    for (uint32_t index = 0; index < all.count; index++) {
        if (matches_quota(request, &all.entries[index])) {
            found[count++] = &all.entries[index];
        }
    }
    qsort(found, count, sizeof(const struct wire_access *), compare_entities);
    struct kafka_quota_entry *row = KAFKA_RESERVE(call, response, entries, count);
    for (uint32_t index = 0; index < count; index++) {
        if (index == 0 || compare_entities(&found[index - 1], &found[index]) != 0) {
            row = &response->entries[response->entries_count++];
            describe_entity(call, found[index], row);
        }
        const union quota_bits value = {.rate = access_quota_value(found[index])};
        row->values[row->values_count++] = (struct kafka_quota_value){
            bytes_of_text(quota_infos[found[index]->type].kafka_name), value.bits};
    }
}

void kafka_handle_describe_quotas(struct kafka_call *call)
{
    kafka_await_metadata(call, describe_quotas);
}

/* Set the type and value of @quota from @change. Returns false if either is invalid. */
static bool take_quota(const struct kafka_quota_change *change, struct wire_access *quota)
{
    while (!bytes_equal(change->key, bytes_of_text(quota_infos[quota->type].kafka_name))) {
        if (++quota->type == QUOTA_TYPE_COUNT) {
            return false;
        }
    }
    uint32_t scale = quota_infos[quota->type].scale;
    double number = (union quota_bits){.bits = change->value}.rate * scale;

    if (change->remove || !(number >= 1 && number < (double)INT64_MAX)) {
        return change->remove;
    }
    quota->number = (uint64_t)(scale > 1 ? number + 0.5 : number);
    return scale > 1 || !((double)quota->number < number);
}

static void add_quotas(struct kafka_call *call,
                       const struct kafka_quota_alteration *wanted,
                       struct changes *changes,
                       struct kafka_outcome outcome)
{
    struct bytes names[ENTITY_COUNT + 1] = {0};
    bool is_valid = wanted->entity_count > 0 && wanted->ops_count <= QUOTA_TYPE_COUNT;
    for (uint32_t index = 0; index < wanted->entity_count && is_valid; index++) {
        struct bytes name = wanted->entity[index].entity_name;
        uint8_t type = index_of(wanted->entity[index].entity_type, entity_types, ENTITY_COUNT);
        is_valid = type < ENTITY_COUNT && !names[type].data && (!name.data || name.count > 0) &&
                   (type != ENTITY_IP || wanted->entity_count == 1);
        names[type] = name.data ? name : bytes_of_text(ACCESS_ANY);
    }
    bool is_ip = names[ENTITY_IP].data != nullptr;
    for (uint32_t index = 0; index < wanted->ops_count && is_valid; index++) {
        struct wire_access quota = {.kind = ACCESS_QUOTA,
                                    .is_deletion = wanted->ops[index].remove,
                                    .user = names[ENTITY_USER],
                                    .name = names[is_ip ? ENTITY_IP : ENTITY_CLIENT]};
        is_valid =
            take_quota(&wanted->ops[index], &quota) && is_ip == (quota.type == QUOTA_CONNECTIONS);
        changes_add(call, changes, quota, outcome, KAFKA_INVALID_REQUEST);
    }
    if (!is_valid) {
        kafka_reject(
            outcome, KAFKA_INVALID_REQUEST,
            "an ip alone can have a connection_creation_rate. Users and client ids can have "
            "producer_byte_rate, consumer_byte_rate, request_rate, request_percentage and "
            "controller_mutation_rate. Each must be positive, and only the last two may "
            "have a fraction");
    }
}

static void alter_quotas(struct kafka_call *call)
{
    const struct kafka_alter_quotas_request *request = &call->request.alter_quotas;
    struct kafka_quota_result *rows =
        KAFKA_ROWS(call, &call->response.alter_quotas, entries, request->entries_count);
    struct changes *changes = nullptr;

    for (uint32_t index = 0; index < request->entries_count; index++) {
        struct kafka_outcome outcome = KAFKA_OUTCOME(&rows[index]);
        rows[index].entity = request->entries[index].entity;
        rows[index].entity_count = request->entries[index].entity_count;
        if (may_start_access_change(call, OP_CONFIG_ALTER, request->entries_count, outcome)) {
            changes =
                changes ? changes : changes_create(call, request->entries_count * QUOTA_TYPE_COUNT);
            add_quotas(call, &request->entries[index], changes, outcome);
        }
    }
    if (changes && !request->validate_only) {
        changes_submit(call, changes);
    }
}

void kafka_handle_alter_quotas(struct kafka_call *call)
{
    kafka_await_metadata(call, alter_quotas);
}
