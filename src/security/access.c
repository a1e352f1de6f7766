/* SPDX-License-Identifier: Apache-2.0 */
#include "security/access.h"

#include <arpa/inet.h>
#include <inttypes.h>

#include "base/time_units.h"
#include "security/credential.h"

const char *const acl_resource_names[ACL_RESOURCE_END] = {
    [ACL_TOPIC] = "topic", "group", "cluster", "transactional-id",
    "delegation-token",    "user",  "subject"};
const char *const acl_operation_names[ACL_STORED_OPERATION_END] = {[ACL_ALL] = "all",
                                                                   "read",
                                                                   "write",
                                                                   "create",
                                                                   "delete",
                                                                   "alter",
                                                                   "describe",
                                                                   "cluster-action",
                                                                   "describe-configs",
                                                                   "alter-configs",
                                                                   "idempotent-write",
                                                                   "create-tokens",
                                                                   "describe-tokens",
                                                                   "two-phase-commit"};
const struct quota_info quota_infos[QUOTA_TYPE_COUNT] = {
    {"produce-bytes", "produce_bytes", "producer_byte_rate", 1},
    {"fetch-bytes", "fetch_bytes", "consumer_byte_rate", 1},
    {"requests", "requests", "request_rate", 1}, /* Kafka lacks this one. */
    {"request-percentage", "request_percentage", "request_percentage", NS_PER_S / 100},
    {"controller-mutation", "controller_mutation_rate", "controller_mutation_rate", 1000},
    {"connection-creation", "connection_creation_rate", "connection_creation_rate", 1},
};
const char *const credential_names[CREDENTIAL_TOKEN + 1] = {nullptr, "SCRAM-SHA-256",
                                                            "SCRAM-SHA-512", "TOKEN"};

static bool is_any(struct bytes text)
{
    return bytes_equal(text, bytes_of_text(ACCESS_ANY));
}

/* -- Evaluation -- */

static bool sorts_before(struct bytes left, struct bytes right)
{
    size_t count = MIN(left.count, right.count);
    int order = count > 0 ? memcmp(left.data, right.data, count) : 0;
    return order != 0 ? order < 0 : left.count < right.count;
}

struct access_table access_of_user(struct access_table table, struct bytes user)
{
    uint32_t first = 0;
    for (uint32_t end = table.count; first < end;) {
        uint32_t middle = first + (end - first) / 2;
        if (sorts_before(table.entries[middle].user, user)) {
            first = middle + 1;
        } else {
            end = middle;
        }
    }
    uint32_t end = first;
    while (end < table.count && bytes_equal(table.entries[end].user, user)) {
        end++;
    }
    return (struct access_table){end > first ? &table.entries[first] : nullptr, end - first};
}

/* Parse the IP address @text. An IPv4 address becomes its IPv6 form, so that the two are equal. */
static bool parse_host(struct bytes text, struct in6_addr *ret_host)
{
    char data[INET6_ADDRSTRLEN + sizeof "::ffff:"];
    struct strbuf copy = strbuf_of(data, sizeof data);
    if (text.count > 2 && text.data[0] == '[') {
        text = (struct bytes){text.data + 1, text.count - 2};
    }
    bool is_v4 =
        text.count > 0 && memchr(text.data, '.', text.count) && !memchr(text.data, ':', text.count);
    strbuf_put(&copy, is_v4 ? "::ffff:" : "");
    strbuf_put_bytes(&copy, text);
    return !copy.is_truncated && inet_pton(AF_INET6, data, ret_host) == 1;
}

static bool covers_address(struct bytes host, const char *address)
{
    if (is_any(host)) {
        return true;
    }
    const char *colon = strrchr(address, ':');
    struct in6_addr wanted;
    struct in6_addr actual;
    return colon && parse_host(host, &wanted) &&
           parse_host((struct bytes){(const uint8_t *)address, (size_t)(colon - address)},
                      &actual) &&
           memcmp(&wanted, &actual, sizeof wanted) == 0;
}

const struct wire_access *access_find_quota(struct access_table table,
                                            const char *user,
                                            const char *client_id,
                                            enum quota_type type)
{
    const struct wire_access *found = nullptr;

    table = access_of_user(table, bytes_of_text(user));
    for (uint32_t index = 0; index < table.count; index++) {
        const struct wire_access *entry = &table.entries[index];
        if (entry->kind != ACCESS_QUOTA || entry->type != type) {
            continue;
        }
        /* An empty name sorts first, so that ACCESS_ANY replaces it. */
        if (entry->name.count == 0 || (client_id && is_any(entry->name))) {
            found = entry;
        } else if (client_id && bytes_equal(entry->name, bytes_of_text(client_id))) {
            return entry;
        }
    }
    return found;
}

const struct wire_access *access_find_connection_quota(struct access_table table,
                                                       const char *address)
{
    const struct wire_access *found = nullptr;

    table = access_of_user(table, bytes_of_text(""));
    for (uint32_t index = 0; index < table.count; index++) {
        const struct wire_access *entry = &table.entries[index];
        if (entry->kind == ACCESS_QUOTA && entry->type == QUOTA_CONNECTIONS &&
            covers_address(entry->name, address) && (!found || !is_any(entry->name))) {
            found = entry;
        }
    }
    return found;
}

double access_quota_value(const struct wire_access *quota)
{
    return (double)quota->number / quota_infos[quota->type].scale;
}

bool acl_covers(const struct wire_access *acl, struct bytes name)
{
    if (acl->pattern == ACL_PREFIXED && name.count > acl->name.count) {
        name.count = acl->name.count;
    }
    return bytes_equal(acl->name, name) || (acl->pattern == ACL_LITERAL && is_any(acl->name));
}

/* A user who may use or change a resource may also describe it. A denial implies nothing. */
static bool covers_operation(const struct wire_access *acl, enum acl_operation wanted)
{
    bool implies_describe =
        acl->operation >= ACL_READ && acl->operation <= ACL_ALTER && acl->operation != ACL_CREATE;
    bool is_implied = wanted == ACL_DESCRIBE
                          ? implies_describe
                          : wanted == ACL_DESCRIBE_CONFIGS && acl->operation == ACL_ALTER_CONFIGS;
    return acl->operation == wanted || acl->operation == ACL_ALL ||
           (is_implied && acl->permission == ACL_ALLOW);
}

/* The ACLs of one user and those of all users, and what the user wants to do. */
struct acl_query {
    struct access_table own;
    struct access_table common;
    const char *address;
    struct acl_action action;
};

/* Return ACL @index of @query if it concerns the query's action on any resource, or else NULL. */
static const struct wire_access *relevant_acl(const struct acl_query *query, uint32_t index)
{
    const struct wire_access *acl = index < query->own.count
                                        ? &query->own.entries[index]
                                        : &query->common.entries[index - query->own.count];
    bool is_relevant = acl->kind == ACCESS_ACL && acl->type == query->action.resource &&
                       covers_operation(acl, query->action.operation);
    return is_relevant ? acl : nullptr;
}

/* Return whether one ACL of @query denies all resources that @grant allows. */
static bool is_overridden(const struct acl_query *query, const struct wire_access *grant)
{
    for (uint32_t index = 0; index < query->own.count + query->common.count; index++) {
        const struct wire_access *acl = relevant_acl(query, index);
        if (!acl || acl->permission == ACL_ALLOW || !acl_covers(acl, grant->name)) {
            continue;
        }
        bool is_for_one_name = acl->pattern == ACL_LITERAL && !is_any(acl->name);
        if ((!is_for_one_name || grant->pattern == ACL_LITERAL) &&
            covers_address(acl->host, query->address)) {
            return true;
        }
    }
    return false;
}

static bool allows_some_resource(const struct acl_query *query)
{
    for (uint32_t index = 0; index < query->own.count + query->common.count; index++) {
        const struct wire_access *acl = relevant_acl(query, index);
        if (acl && acl->permission == ACL_ALLOW && covers_address(acl->host, query->address) &&
            !is_overridden(query, acl)) {
            return true;
        }
    }
    return false;
}

bool access_allows(struct access_table table,
                   struct bytes user,
                   const char *address,
                   struct acl_action action,
                   struct bytes alias)
{
    const struct acl_query query = {access_of_user(table, user),
                                    access_of_user(table, bytes_of_text(ACCESS_ANY)), address,
                                    action};
    struct bytes name =
        action.resource == ACL_CLUSTER ? bytes_of_text(ACCESS_CLUSTER_NAME) : action.name;
    bool is_allowed = false;

    if (!name.data) {
        return allows_some_resource(&query);
    }
    for (uint32_t index = 0; index < query.own.count + query.common.count; index++) {
        const struct wire_access *acl = relevant_acl(&query, index);
        bool is_denial = acl && acl->permission != ACL_ALLOW;
        bool applies =
            acl && (acl_covers(acl, name) || (is_denial && alias.data && acl_covers(acl, alias))) &&
            covers_address(acl->host, address);
        if (applies && is_denial) {
            return false;
        }
        is_allowed |= applies;
    }
    return is_allowed;
}

/* -- Validation -- */

static bool is_name(struct bytes text)
{
    bool is_valid = text.count > 0 && text.count <= WIRE_USER_BYTES_MAX && strbuf_is_utf8(text);
    for (size_t index = 0; is_valid && index < text.count; index++) {
        is_valid = text.data[index] >= ' ' && text.data[index] != 0x7f;
    }
    return is_valid;
}

/* Each of the next two functions returns what is wrong with its argument, or NULL. */

static const char *check_acl(const struct wire_access *acl)
{
    if (acl->type < ACL_TOPIC || acl->type >= ACL_RESOURCE_END) {
        return "the resource of an ACL must be of a known type";
    }
    if (acl->pattern != ACL_LITERAL && acl->pattern != ACL_PREFIXED) {
        return "the pattern of an ACL must be literal or prefixed";
    }
    if (acl->operation < ACL_ALL || acl->operation >= ACL_STORED_OPERATION_END ||
        (acl->permission != ACL_ALLOW && acl->permission != ACL_DENY)) {
        return "an ACL must allow or deny a known operation";
    }
    if (!is_name(acl->name)) {
        return "the resource name of an ACL must be 1 to 255 bytes of printable text";
    }
    if (acl->type == ACL_CLUSTER && !bytes_equal(acl->name, bytes_of_text(ACCESS_CLUSTER_NAME))) {
        return "the name of the cluster resource must be " ACCESS_CLUSTER_NAME;
    }
    return is_name(acl->host) ? nullptr : "the host of an ACL must be an IP address, or * for any";
}

static bool is_address(struct bytes host)
{
    return is_any(host) || (is_name(host) && host.count < INET6_ADDRSTRLEN &&
                            parse_host(host, &(struct in6_addr){0}));
}

static const char *check_credential(const struct wire_access *entry)
{
    bool is_token = entry->type == CREDENTIAL_TOKEN;
    struct credential credential;
    if (entry->type < CREDENTIAL_SHA_256 || entry->type > CREDENTIAL_TOKEN || is_any(entry->user)) {
        return "a credential must be a SCRAM-SHA-256 or SCRAM-SHA-512 password or a token, of a "
               "user other than *";
    }
    if (is_token ? !is_name(entry->name) : entry->name.count > 0) {
        return "a token needs a name of 1 to 255 bytes of printable text, and a password has none";
    }
    return entry->is_deletion || credential_from_entry(entry, &credential)
               ? nullptr
               : "a password needs 4096 to 16384 iterations, a salt of 1 to 64 bytes, and keys of "
                 "its hash function's size";
}

enum pyr_err access_check(const struct wire_access *entry, struct pyr_error *reterr)
{
    const char *problem = nullptr;
    bool has_client = access_is_client_quota(entry);
    bool is_for_address = entry->kind == ACCESS_QUOTA && entry->type == QUOTA_CONNECTIONS;
    if (is_for_address && (entry->user.count > 0 || !is_address(entry->name))) {
        problem = "a quota of connections needs an IP address, and no user";
    } else if (has_client && !is_name(entry->name)) {
        problem = "the client id of a quota must be 1 to 255 bytes of printable text";
    } else if (!is_name(entry->user) &&
               !((has_client || is_for_address) && entry->user.count == 0)) {
        problem = "a user name must be 1 to 255 bytes of printable text";
    } else if (entry->kind == ACCESS_ACL) {
        problem = check_acl(entry);
    } else if (entry->pattern != 0 || entry->operation != 0 || entry->permission != 0 ||
               entry->host.count > 0) {
        problem = "only an ACL has a pattern, an operation, a permission and a host";
    } else if (entry->kind == ACCESS_CREDENTIAL) {
        problem = check_credential(entry);
    } else if (entry->kind != ACCESS_QUOTA || entry->type >= QUOTA_TYPE_COUNT ||
               (entry->number == 0 && !entry->is_deletion)) {
        problem = "expected a credential, an ACL, or a quota with a known type and a rate above 0";
    }
    return problem ? err_set(reterr, PYR_ERR_INVALID, "%s", problem) : PYR_OK;
}

enum pyr_err access_check_native(const struct wire_access *entry, struct pyr_error *reterr)
{
    const char *problem = nullptr;
    bool is_acl = entry->kind == ACCESS_ACL;

    TRY(access_check(entry, reterr));
    if (is_acl && ((entry->type > ACL_TRANSACTIONAL_ID && entry->type != ACL_SUBJECT) ||
                   entry->operation >= ACL_OPERATION_END)) {
        problem = "Pyralog has neither delegation tokens nor two-phase commit";
    } else if (is_acl && !is_address(entry->host)) {
        problem = "the host of an ACL must be an IP address, or * for any";
    } else if (entry->kind == ACCESS_QUOTA && entry->type >= QUOTA_NATIVE_COUNT) {
        problem = "this kind of quota can be set only with Kafka's tools";
    }
    return problem ? err_set(reterr, PYR_ERR_INVALID, "%s", problem) : PYR_OK;
}

/* -- Copying and printing -- */

#define TEXT(bytes) (int)(bytes).count, (const char *)(bytes).data

static void format_acl(const struct wire_access *entry, struct strbuf *text)
{
    strbuf_format(text, "%s %.*s to %s %s", entry->permission == ACL_ALLOW ? "allow" : "deny",
                  TEXT(entry->user), acl_operation_names[entry->operation],
                  acl_resource_names[entry->type]);
    if (entry->type != ACL_CLUSTER) {
        strbuf_format(text, "%s '%.*s'", entry->pattern == ACL_PREFIXED ? " prefix" : "",
                      TEXT(entry->name));
    }
    if (!is_any(entry->host)) {
        strbuf_format(text, " from %.*s", TEXT(entry->host));
    }
}

static void format_quota(const struct wire_access *entry, struct strbuf *text)
{
    strbuf_format(text, "%s quota of ", quota_infos[entry->type].name);
    strbuf_put_bytes(text, entry->type == QUOTA_CONNECTIONS ? entry->name : entry->user);
    if (access_is_client_quota(entry)) {
        strbuf_format(text, "%sclient id '%.*s'", entry->user.count > 0 ? " with " : "",
                      TEXT(entry->name));
    }
    if (!entry->is_deletion) {
        strbuf_format(text, ": %.15g%s", access_quota_value(entry),
                      entry->type == QUOTA_REQUEST_NS ? "%" : " per second");
    }
}

void access_format(const struct wire_access *entry, struct strbuf *text)
{
    if (entry->kind == ACCESS_ACL) {
        format_acl(entry, text);
    } else if (entry->kind == ACCESS_QUOTA) {
        format_quota(entry, text);
    } else if (entry->type == CREDENTIAL_TOKEN) {
        strbuf_format(text, "token '%.*s' of %.*s", TEXT(entry->name), TEXT(entry->user));
    } else {
        strbuf_format(text, "%s password of %.*s", credential_names[entry->type],
                      TEXT(entry->user));
    }
}

size_t access_text_bytes(struct wire_access entry)
{
    return entry.user.count + entry.name.count + entry.host.count + entry.salt.count +
           entry.stored_key.count + entry.server_key.count;
}

struct wire_access access_copy(struct wire_access entry, uint8_t **memory)
{
    struct bytes *texts[] = {&entry.user,       &entry.name,       &entry.host, &entry.salt,
                             &entry.stored_key, &entry.server_key, nullptr};
    for (size_t index = 0; texts[index]; index++) {
        if (texts[index]->count > 0) {
            memcpy(*memory, texts[index]->data, texts[index]->count);
        }
        texts[index]->data = *memory;
        *memory += texts[index]->count;
    }
    return entry;
}
