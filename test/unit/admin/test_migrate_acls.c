/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests admin/migrate/acls.c with ACLs that only Apache Kafka can hold, through a stand-in for
 * librdkafka.
 */
#include "admin/migrate/migration.h"
#include "lib/case.h"
#include "security/access.h"

enum { BINDING_COUNT = 3 };

/* An ACL for reading any topic from any host. */
struct rd_kafka_AclBinding_s {
    const char *principal;
    enum acl_permission permission;
};

static const char *get_principal(const rd_kafka_AclBinding_t *binding)
{
    return binding->principal;
}

static rd_kafka_AclPermissionType_t get_permission(const rd_kafka_AclBinding_t *binding)
{
    return (rd_kafka_AclPermissionType_t)binding->permission;
}

static const char *get_any(const rd_kafka_AclBinding_t *)
{
    return ACCESS_ANY;
}

static rd_kafka_ResourceType_t get_resource(const rd_kafka_AclBinding_t *)
{
    return RD_KAFKA_RESOURCE_TOPIC;
}

static rd_kafka_ResourcePatternType_t get_pattern(const rd_kafka_AclBinding_t *)
{
    return RD_KAFKA_RESOURCE_PATTERN_LITERAL;
}

static rd_kafka_AclOperation_t get_operation(const rd_kafka_AclBinding_t *)
{
    return RD_KAFKA_ACL_OPERATION_READ;
}

/* Return how many ACLs are copied from a source that allows all users, denies one user, and has an
 * ACL with @permission for a principal that Pyralog cannot represent. */
static uint32_t count_copied(enum acl_permission permission)
{
    const rd_kafka_AclBinding_t *bindings[BINDING_COUNT] = {
        &(rd_kafka_AclBinding_t){"User:*", ACL_ALLOW},
        &(rd_kafka_AclBinding_t){"Group:interns", permission},
        &(rd_kafka_AclBinding_t){"User:eve", ACL_DENY}};
    struct migration migration = {.source.rd = {.AclBinding_principal = get_principal,
                                                .AclBinding_permission_type = get_permission,
                                                .AclBinding_name = get_any,
                                                .AclBinding_host = get_any,
                                                .AclBinding_restype = get_resource,
                                                .AclBinding_resource_pattern_type = get_pattern,
                                                .AclBinding_operation = get_operation}};
    struct acl_list list = {0};
    struct io *io = nullptr;
    CHECK_INT(io_create(&(struct io_options){0}, &io, nullptr), PYR_OK);
    kv_map_init(&migration.warnings, io, 1, 1 << 20);

    migrate_acls_convert(&migration, bindings, BINDING_COUNT, &list);

    uint32_t count = list.count;
    migrate_acls_free(&migration.source, &list);
    kv_map_clear(&migration.warnings);
    io_destroy(io);
    return count;
}

TEST(migrate_acls, allow_nothing_if_a_denial_cannot_be_copied)
{
    CHECK_INT(count_copied(ACL_ALLOW), 2);
    CHECK_INT(count_copied(ACL_DENY), 1);
}
