/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/acl_rule.h"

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

uint32_t acl_rule_operations(const struct acl_rule *rule, enum acl_resource type)
{
    static const uint32_t of_producer[ACL_RESOURCE_END] = {
        [ACL_TOPIC] = BIT(ACL_WRITE) | BIT(ACL_DESCRIBE) | BIT(ACL_CREATE),
        [ACL_TRANSACTIONAL_ID] = BIT(ACL_WRITE) | BIT(ACL_DESCRIBE),
        [ACL_SUBJECT] = BIT(ACL_WRITE) | BIT(ACL_READ)};
    static const uint32_t of_consumer[ACL_RESOURCE_END] = {[ACL_TOPIC] =
                                                               BIT(ACL_READ) | BIT(ACL_DESCRIBE),
                                                           [ACL_GROUP] = BIT(ACL_READ),
                                                           [ACL_SUBJECT] = BIT(ACL_READ)};

    return rule->operations | (rule->is_producer ? of_producer[type] : 0) |
           (rule->is_consumer ? of_consumer[type] : 0);
}

bool acl_is_stored(struct access_table table, const struct wire_access *acl)
{
    table = access_of_user(table, acl->user);
    bool is_found = false;
    for (uint32_t index = 0; index < table.count && !is_found; index++) {
        const struct wire_access *at = &table.entries[index];
        is_found = at->kind == ACCESS_ACL && at->type == acl->type && at->pattern == acl->pattern &&
                   at->operation == acl->operation && at->permission == acl->permission &&
                   bytes_equal(at->name, acl->name) && bytes_equal(at->host, acl->host);
    }
    return is_found;
}

/* Append @acl with each of the @operations. */
static enum pyr_err expand_operations(struct wire_access acl,
                                      uint32_t operations,
                                      const struct access_table *stored,
                                      struct acl_list *list,
                                      struct pyr_error *reterr)
{
    for (acl.operation = ACL_ALL; acl.operation < ACL_OPERATION_END; acl.operation++) {
        if (!(operations & BIT(acl.operation)) || (stored && !acl_is_stored(*stored, &acl))) {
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

enum pyr_err acl_rule_expand(const struct acl_rule *rule,
                             const char *user,
                             const struct access_table *stored,
                             struct acl_list *list,
                             struct pyr_error *reterr)
{
    struct wire_access acl = {.user = bytes_of_text(user),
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
    return PYR_OK;
}
