/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/acl_rule.h"

#include <stdio.h>

#include "base/parse.h"

#define BIT(operation) (1U << (operation))

enum pyr_err acl_rule_add_operation(struct acl_rule *rule,
                                    const char *name,
                                    struct pyr_error *reterr)
{
    size_t choice = 0;

    TRY(parse_choice(name, acl_operation_names + ACL_ALL, ACL_OPERATION_END - ACL_ALL, &choice,
                     reterr));
    rule->operations |= BIT(ACL_ALL + choice);
    return PYR_OK;
}

/* Return the operations on resources of @type that the producer and consumer roles of @rule
 * imply. */
static uint32_t role_operations(const struct acl_rule *rule, enum acl_resource type)
{
    static const uint32_t of_producer[ACL_RESOURCE_END] = {
        [ACL_TOPIC] = BIT(ACL_WRITE) | BIT(ACL_DESCRIBE) | BIT(ACL_CREATE),
        [ACL_TRANSACTIONAL_ID] = BIT(ACL_WRITE) | BIT(ACL_DESCRIBE),
        [ACL_SUBJECT] = BIT(ACL_WRITE) | BIT(ACL_READ)};
    static const uint32_t of_consumer[ACL_RESOURCE_END] = {[ACL_TOPIC] =
                                                               BIT(ACL_READ) | BIT(ACL_DESCRIBE),
                                                           [ACL_GROUP] = BIT(ACL_READ),
                                                           [ACL_SUBJECT] = BIT(ACL_READ)};

    return (rule->is_producer ? of_producer[type] : 0) |
           (rule->is_consumer ? of_consumer[type] : 0);
}

uint32_t acl_rule_operations(const struct acl_rule *rule, enum acl_resource type)
{
    return rule->operations | role_operations(rule, type);
}

static bool has_acl(const struct wire_access *entries,
                    uint32_t count,
                    const struct wire_access *acl)
{
    for (const struct wire_access *at = entries; at < entries + count; at++) {
        if (at->kind == ACCESS_ACL && at->type == acl->type && at->pattern == acl->pattern &&
            at->operation == acl->operation && at->permission == acl->permission &&
            bytes_equal(at->name, acl->name) && bytes_equal(at->user, acl->user) &&
            bytes_equal(at->host, acl->host)) {
            return true;
        }
    }
    return false;
}

bool acl_is_stored(struct access_table table, const struct wire_access *acl)
{
    table = access_of_user(table, acl->user);
    return table.count > 0 && has_acl(table.entries, table.count, acl);
}

/* Append one copy of @acl to @list for each operation in the bit set @operations. */
static enum pyr_err expand_operations(struct wire_access acl,
                                      uint32_t operations,
                                      const struct access_table *stored,
                                      struct acl_list *list,
                                      struct pyr_error *reterr)
{
    for (enum acl_operation operation = ACL_ALL; operation < ACL_OPERATION_END; operation++) {
        acl.operation = (uint8_t)operation;
        bool is_wanted = (operations & BIT(acl.operation)) != 0;
        if (!is_wanted || (stored && !acl_is_stored(*stored, &acl))) {
            continue;
        }
        if (has_acl(list->acls, list->count, &acl)) {
            continue;
        }
        if (list->count == WIRE_ACCESS_ENTRIES_MAX) {
            return err_set(reterr, PYR_ERR_INVALID, "a cluster can have at most %d ACLs",
                           WIRE_ACCESS_ENTRIES_MAX);
        }
        list->acls[list->count++] = acl;
    }
    return PYR_OK;
}

/* Append ACLs for @operations on the schema registry subjects of the topic that @acl names. */
static enum pyr_err expand_subjects(struct wire_access acl,
                                    uint32_t operations,
                                    const struct access_table *stored,
                                    struct acl_list *list,
                                    struct pyr_error *reterr)
{
    static const char *const suffixes[] = {"-key", "-value"};
    const struct bytes topic = acl.name;

    acl.type = ACL_SUBJECT;
    if (acl.pattern == ACL_PREFIXED || bytes_equal(topic, bytes_of_text(ACCESS_ANY))) {
        return expand_operations(acl, operations, stored, list, reterr);
    }
    for (size_t index = 0; index < COUNT_OF(suffixes); index++) {
        size_t bytes = topic.count + strlen(suffixes[index]) + 1;
        char *subject = region_alloc(list->region, bytes, 1);
        if (!subject) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the ACLs");
        }
        (void)snprintf(subject, bytes, "%.*s%s", (int)topic.count, (const char *)topic.data,
                       suffixes[index]);
        acl.name = bytes_of_text(subject);
        TRY(expand_operations(acl, operations, stored, list, reterr));
    }
    return PYR_OK;
}

struct bytes acl_principal_user(const char *principal)
{
    static const char prefix[] = "User:";
    bool has_prefix = strncmp(principal, prefix, strlen(prefix)) == 0;

    return bytes_of_text(has_prefix ? principal + strlen(prefix) : principal);
}

enum pyr_err acl_rule_expand(const struct acl_rule *rule,
                             const char *user,
                             const struct access_table *stored,
                             struct acl_list *list,
                             struct pyr_error *reterr)
{
    struct wire_access acl = {.user = acl_principal_user(user),
                              .kind = ACCESS_ACL,
                              .permission = rule->is_deny ? ACL_DENY : ACL_ALLOW,
                              .host = bytes_of_text(rule->host)};

    for (enum acl_resource type = ACL_TOPIC; type < ACL_RESOURCE_END; type++) {
        acl.type = (uint8_t)type;
        acl.pattern = rule->is_prefix && type != ACL_CLUSTER ? ACL_PREFIXED : ACL_LITERAL;
        for (size_t index = 0; index < rule->names[type].count; index++) {
            acl.name = bytes_of_text(rule->names[type].names[index]);
            TRY(expand_operations(acl, acl_rule_operations(rule, type), stored, list, reterr));
        }
    }
    acl.pattern = rule->is_prefix ? ACL_PREFIXED : ACL_LITERAL;
    for (size_t index = 0; index < rule->names[ACL_TOPIC].count; index++) {
        acl.name = bytes_of_text(rule->names[ACL_TOPIC].names[index]);
        TRY(expand_subjects(acl, role_operations(rule, ACL_SUBJECT), stored, list, reterr));
    }
    return PYR_OK;
}
