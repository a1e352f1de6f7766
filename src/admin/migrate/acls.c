/* SPDX-License-Identifier: Apache-2.0 */
/* Copies ACLs. Pyralog numbers their fields as Kafka does. */
#include "admin/migrate/migration.h"
#include "client/admin/access.h"
#include "kv/entry.h"
#include "security/access.h"

#define USER_PREFIX "User:"

static int compare_acls(const void *left, const void *right)
{
    const struct wire_access *one = left;
    const struct wire_access *other = right;
    int order =
        memcmp((uint8_t[]){one->type, one->pattern, one->operation, one->permission},
               (uint8_t[]){other->type, other->pattern, other->operation, other->permission}, 4);
    if (order == 0) {
        order = kv_compare(one->user, other->user);
    }
    if (order == 0) {
        order = kv_compare(one->name, other->name);
    }
    if (order == 0) {
        order = kv_compare(one->host, other->host);
    }
    return order;
}

static bool contains(const struct acl_list *list, const struct wire_access *acl)
{
    return list->count > 0 && bsearch(acl, list->entries, list->count, sizeof *acl, compare_acls);
}

/* Add the source's ACL @binding to @list, or warn if it cannot be copied. Return false only if it
 * cannot be copied and denies access. */
static bool add_acl(struct migration *migration,
                    const rd_kafka_AclBinding_t *binding,
                    struct acl_list *list)
{
    const struct librdkafka *rd = &migration->source.rd;
    const char *principal = rd->AclBinding_principal(binding);
    bool is_user = strncmp(principal, USER_PREFIX, strlen(USER_PREFIX)) == 0;
    struct pyr_error error;
    struct wire_access acl = {.kind = ACCESS_ACL,
                              .user = bytes_of_text(is_user ? principal + strlen(USER_PREFIX) : ""),
                              .type = (uint8_t)rd->AclBinding_restype(binding),
                              .name = bytes_of_text(rd->AclBinding_name(binding)),
                              .pattern = (uint8_t)rd->AclBinding_resource_pattern_type(binding),
                              .operation = (uint8_t)rd->AclBinding_operation(binding),
                              .permission = (uint8_t)rd->AclBinding_permission_type(binding),
                              .host = bytes_of_text(rd->AclBinding_host(binding))};

    /* librdkafka 2.0.2 reports the ACL resource type "transactional id" as unknown, but logs its
     * number. If that is the only unknown type that it has logged, this ACL must have it. */
    if (acl.type == RD_KAFKA_RESOURCE_UNKNOWN &&
        migration->source.unknown_resources == 1U << ACL_TRANSACTIONAL_ID) {
        acl.type = ACL_TRANSACTIONAL_ID;
    }
    if (access_check_native(&acl, &error) == PYR_OK) {
        list->entries[list->count++] = acl;
        return true;
    }
    migrate_warn(migration, "an ACL that %s %s access to '%s' is not copied: %s",
                 acl.permission == ACL_ALLOW ? "gives" : "DENIES", principal,
                 rd->AclBinding_name(binding),
                 is_user ? error.message : "the principal is not a user");
    return acl.permission == ACL_ALLOW;
}

static void keep_only_denials(struct acl_list *list)
{
    uint32_t count = 0;

    for (uint32_t index = 0; index < list->count; index++) {
        if (list->entries[index].permission == ACL_DENY) {
            list->entries[count++] = list->entries[index];
        }
    }
    list->count = count;
}

void migrate_acls_convert(struct migration *migration,
                          const rd_kafka_AclBinding_t **bindings,
                          size_t count,
                          struct acl_list *list)
{
    bool has_all_denials = true;

    list->entries = calloc(count + 1, sizeof *list->entries);
    ASSERT(list->entries);
    for (size_t index = 0; index < count; index++) {
        if (!add_acl(migration, bindings[index], list)) {
            has_all_denials = false;
        }
    }
    if (!has_all_denials) {
        keep_only_denials(list);
        migrate_warn(migration,
                     "no ACL that allows access is copied, because one that denies access cannot "
                     "be; replace that one in the source, or add the ACLs with 'pyralog acl add'");
    }
    qsort(list->entries, list->count, sizeof *list->entries, compare_acls);
}

static enum pyr_err read_acls(struct migration *migration,
                              struct acl_list *list,
                              struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    size_t count = 0;
    rd_kafka_AclBindingFilter_t *all = source->rd.AclBindingFilter_new(
        RD_KAFKA_RESOURCE_ANY, nullptr, RD_KAFKA_RESOURCE_PATTERN_ANY, nullptr, nullptr,
        RD_KAFKA_ACL_OPERATION_ANY, RD_KAFKA_ACL_PERMISSION_TYPE_ANY, nullptr, 0);
    source->unknown_resources = 0;
    source->rd.DescribeAcls(source->admin, all, nullptr, source->responses);
    source->rd.AclBinding_destroy(all);
    TRY(source_await(source, source->responses, "the ACLs", &list->event, reterr));
    const rd_kafka_AclBinding_t **bindings =
        source->rd.DescribeAcls_result_acls(list->event, &count);
    /* librdkafka drops the response's error, so an empty list may mean that permission was
     * denied. */
    if (count == 0) {
        source->rd.event_destroy(list->event);
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "the source lists no ACLs");
    }
    migrate_acls_convert(migration, bindings, count, list);
    return PYR_OK;
}

static bool widens_access(const struct wire_access *change)
{
    return (change->permission == ACL_ALLOW) != change->is_deletion;
}

/* Order ACL changes so that those which restrict access come first. Many changes take several
 * requests, and a failure in between must not leave users with too many rights. */
static int compare_changes(const void *left, const void *right)
{
    return (int)widens_access(left) - (int)widens_access(right);
}

/* Create the ACLs that are new in @list, the source's current ACLs. Delete those among @stored,
 * this cluster's ACLs, that were copied earlier and are no longer in @list. */
static enum pyr_err store_acls(struct migration *migration,
                               const struct acl_list *list,
                               const struct wire_access_response *stored,
                               struct pyr_error *reterr)
{
    struct wire_access *changes =
        calloc((size_t)list->count + stored->row_count + 1, sizeof *changes);
    uint32_t count = 0;
    ASSERT(changes);

    for (uint32_t index = 0; index < list->count; index++) {
        if (!contains(&migration->acls, &list->entries[index])) {
            changes[count++] = list->entries[index];
        }
    }
    for (uint32_t index = 0; index < stored->row_count; index++) {
        const struct wire_access *acl = &stored->rows[index];
        bool is_extra = acl->kind == ACCESS_ACL && !contains(list, acl);
        if (is_extra && contains(&migration->acls, acl)) {
            changes[count] = *acl;
            changes[count++].is_deletion = true;
        } else if (is_extra) {
            char memory[200];
            struct strbuf text = strbuf_of(memory, sizeof memory);
            access_format(acl, &text);
            migrate_warn(migration, "keeping an ACL that is not copied from the source: %s",
                         text.data);
        }
    }
    qsort(changes, count, sizeof *changes, compare_changes);
    enum pyr_err err =
        count > 0 ? client_access_alter(migration->client, changes, count, reterr) : PYR_OK;
    free(changes);
    return err;
}

void migrate_acls_free(const struct source *source, const struct acl_list *list)
{
    if (list->event) {
        source->rd.event_destroy(list->event);
    }
    free(list->entries);
}

enum pyr_err migrate_acls(struct migration *migration, struct pyr_error *reterr)
{
    struct client *client = migration->client;
    struct acl_list list = {0};
    struct client_call call;

    enum pyr_err err = read_acls(migration, &list, reterr);
    if (err == PYR_ERR_UNSUPPORTED) {
        migrate_warn(migration,
                     "the source lists no ACLs, so none are copied, and revoked ones stay here; if "
                     "it has ACLs, check that its user has Describe on the cluster");
        return PYR_OK;
    }
    TRY(err);
    err = client_access_list(client, (struct wire_access_list){0}, &call, reterr);
    if (err == PYR_OK) {
        err = store_acls(migration, &list, &call.response.as.access_response, reterr);
    }
    client_call_release(client, &call);
    migrate_acls_free(&migration->source, err == PYR_OK ? &migration->acls : &list);
    TRY_WRAP(err, reterr, "cannot store the ACLs");
    migration->acls = list;
    return PYR_OK;
}
