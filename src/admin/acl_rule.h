/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Expands a short rule, such as "alice may produce to orders", into the ACLs that it stands for.
 * The options of `pyralog acl add` form such a rule. A producer or consumer of a topic also gets
 * access to the schema registry subjects under which serializers register its schemas: TOPIC-key
 * and TOPIC-value.
 *
 * Threads: pure functions.
 */
#pragma once

#include "admin/engine.h"
#include "io/region.h"
#include "security/access.h"

struct acl_rule {
    struct name_list names[ACL_RESOURCE_END]; /* The resource names, indexed by resource type. */
    uint32_t operations;                      /* One bit for each enum acl_operation. */
    const char *host;
    bool is_prefix;
    bool is_deny;
    bool is_producer;
    bool is_consumer;
};

/* The ACLs that rules expand to. The caller provides memory for WIRE_ACCESS_ENTRIES_MAX of them. */
struct acl_list {
    struct wire_access *acls;
    uint32_t count;
    /* Holds the generated schema registry subject names, TOPIC-key and TOPIC-value. */
    struct region *region;
};

/** Add the operation called @name to @rule. Returns PYR_ERR_INVALID if there is no such
 * operation. */
enum pyr_err acl_rule_add_operation(struct acl_rule *rule,
                                    const char *name,
                                    struct pyr_error *reterr);

/** Return the operations that @rule covers on resources of @type, as one bit per enum
 * acl_operation. */
uint32_t acl_rule_operations(const struct acl_rule *rule, enum acl_resource type);

/** Return the user that @principal names, with or without Kafka's prefix "User:". */
struct bytes acl_principal_user(const char *principal);

/** Expand @rule into ACLs for the principal @user, and append them to @list. The new ACLs point
 * into @rule and @user. If @stored is not NULL, append only the ACLs that are in that table.
 * Returns PYR_ERR_INVALID if @list is full. */
enum pyr_err acl_rule_expand(const struct acl_rule *rule,
                             const char *user,
                             const struct access_table *stored,
                             struct acl_list *list,
                             struct pyr_error *reterr);

/** Return whether @table has @acl. */
bool acl_is_stored(struct access_table table, const struct wire_access *acl);
