/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the users and ACLs of a deployment.
 */
#include "admin/deploy/reader.h"
#include "security/credential.h"

enum pyr_err declare_user(struct deployment_reader *reader,
                          const struct json_node *item,
                          struct pyr_error *reterr)
{
    struct declared_user *user = reader_alloc(reader, sizeof *user);
    struct declared_user **end = &reader->deployment->users;
    const char *path = nullptr;

    TRY(reader_check_object(reader, item, "name, password_file", reterr));
    TRY(reader_text(reader, item, "name", &user->name, reterr));
    TRY(reader_text(reader, item, "password_file", &path, reterr));
    /* Validate the user name. The entry is marked as a deletion, so that it needs no password
     * hash. */
    const struct wire_access entry = {.is_deletion = true,
                                      .user = bytes_of_text(user->name),
                                      .kind = ACCESS_CREDENTIAL,
                                      .type = CREDENTIAL_SHA_256};
    TRY(reader_locate(reader, item, access_check_native(&entry, reterr), reterr));
    for (; *end; end = &(*end)->next) {
        if (strcmp((*end)->name, user->name) == 0) {
            return READER_REFUSE(reader, item, reterr, "'%s' is already declared at %s", user->name,
                                 (*end)->place);
        }
    }
    user->place = reader_place(reader, item);
    user->password = reader_alloc(reader, SECRET_BYTES_MAX);
    *end = user;
    enum pyr_err err = secret_read_file(reader_path(reader, path), user->password, reterr);
    return reader_locate(reader, json_get(item, "password_file"), err, reterr);
}

/* Read @list, which may be NULL, as a list of strings. */
static enum pyr_err read_names(struct deployment_reader *reader,
                               const struct json_node *list,
                               struct name_list *ret_names,
                               struct pyr_error *reterr)
{
    if (list && !json_is(list, JSON_ARRAY)) {
        return READER_REFUSE(reader, list, reterr, "expected a list of strings, [\"...\"]");
    }
    const char **names = reader_alloc(reader, (list ? list->count : 0) * sizeof *names);
    size_t count = 0;
    JSON_FOREACH (name, list) {
        if (!json_is(name, JSON_STRING)) {
            return READER_REFUSE(reader, name, reterr, "expected a string");
        }
        names[count++] = reader_keep(reader, name->text);
    }
    *ret_names = (struct name_list){names, count};
    return PYR_OK;
}

static enum pyr_err read_flag(struct deployment_reader *reader,
                              const struct json_node *member,
                              bool *ret_flag,
                              struct pyr_error *reterr)
{
    if (member && member->kind != JSON_TRUE && member->kind != JSON_FALSE) {
        return READER_REFUSE(reader, member, reterr, "expected true or false");
    }
    *ret_flag = json_is(member, JSON_TRUE);
    return PYR_OK;
}

static enum pyr_err read_rule(struct deployment_reader *reader,
                              const struct json_node *item,
                              struct acl_rule *rule,
                              struct pyr_error *reterr)
{
    static const char *const cluster_name = ACCESS_CLUSTER_NAME;
    const struct json_node *list = json_get(item, "operations");
    struct name_list *names = rule->names;
    struct name_list operations = {0};
    bool is_cluster = false;

    TRY(read_names(reader, json_get(item, "topics"), &names[ACL_TOPIC], reterr));
    TRY(read_names(reader, json_get(item, "groups"), &names[ACL_GROUP], reterr));
    TRY(read_names(reader, json_get(item, "transactional_ids"), &names[ACL_TRANSACTIONAL_ID],
                   reterr));
    TRY(read_names(reader, json_get(item, "subjects"), &names[ACL_SUBJECT], reterr));
    TRY(read_flag(reader, json_get(item, "cluster"), &is_cluster, reterr));
    names[ACL_CLUSTER] = (struct name_list){&cluster_name, is_cluster ? 1 : 0};
    TRY(read_flag(reader, json_get(item, "producer"), &rule->is_producer, reterr));
    TRY(read_flag(reader, json_get(item, "consumer"), &rule->is_consumer, reterr));
    TRY(read_flag(reader, json_get(item, "prefix"), &rule->is_prefix, reterr));
    TRY(read_flag(reader, json_get(item, "deny"), &rule->is_deny, reterr));
    TRY(reader_text(reader, item, "host", &rule->host, reterr));
    TRY(read_names(reader, list, &operations, reterr));
    for (size_t index = 0; index < operations.count; index++) {
        enum pyr_err err = acl_rule_add_operation(rule, operations.names[index], reterr);
        TRY(reader_locate(reader, list, err, reterr));
    }
    return PYR_OK;
}

static enum pyr_err add_rule(struct acl_list *acls,
                             const struct acl_rule *rule,
                             const char *user,
                             struct pyr_error *reterr)
{
    uint32_t first = acls->count;

    for (enum acl_resource type = ACL_TOPIC; type < ACL_RESOURCE_END; type++) {
        if (rule->names[type].count > 0 && acl_rule_operations(rule, type) == 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "no operation is given for the %s; add 'operations'",
                           acl_resource_names[type]);
        }
    }
    TRY(acl_rule_expand(rule, user, nullptr, acls, reterr));
    if (acls->count == first) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "no resource is given; add topics, groups, transactional_ids, subjects or "
                       "cluster");
    }
    for (uint32_t index = first; index < acls->count; index++) {
        TRY(access_check_native(&acls->acls[index], reterr));
    }
    return PYR_OK;
}

enum pyr_err declare_acl(struct deployment_reader *reader,
                         const struct json_node *item,
                         struct pyr_error *reterr)
{
    struct acl_list *acls = &reader->deployment->acls;
    struct acl_rule *rule = reader_alloc(reader, sizeof *rule);
    const char *user = nullptr;

    rule->host = ACCESS_ANY;
    TRY(reader_check_object(reader, item,
                            "user, producer, consumer, operations, topics, groups, "
                            "transactional_ids, subjects, cluster, prefix, deny, host",
                            reterr));
    TRY(reader_text(reader, item, "user", &user, reterr));
    TRY(read_rule(reader, item, rule, reterr));
    if (!acls->acls) {
        acls->acls = reader_alloc(reader, WIRE_ACCESS_ENTRIES_MAX * sizeof *acls->acls);
        acls->region = &reader->deployment->region;
    }
    return reader_locate(reader, item, add_rule(acls, rule, user, reterr), reterr);
}
