/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog acl add`, `remove` and `list`.
 */
#include <string.h>

#include "admin/acl_rule.h"
#include "admin/format.h"
#include "admin/users.h"
#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"

struct acl_options {
    const struct args_found *users;
    struct args_list names[ACL_RESOURCE_END]; /* For each type of resource. */
    struct args_list operation_names;
    struct acl_rule rule;
    bool is_cluster;
};

static enum pyr_err parse_operations(const struct args_list *list,
                                     struct acl_rule *rule,
                                     struct pyr_error *reterr)
{
    for (size_t index = 0; index < list->count; index++) {
        for (const char *at = list->texts[index]; *at; at += *at == ',') {
            char name[32];
            (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(at, ","), at);
            at += strcspn(at, ",");
            TRY(acl_rule_add_operation(rule, name, reterr));
        }
    }
    return PYR_OK;
}

/* Complete options->rule for `acl add` or `acl remove`. */
static enum pyr_err complete_rule(struct acl_options *options,
                                  bool is_add,
                                  struct pyr_error *reterr)
{
    struct acl_rule *rule = &options->rule;
    if (parse_operations(&options->operation_names, rule, reterr) != PYR_OK) {
        err_wrap(reterr, "--operation");
        return PYR_ERR_INVALID;
    }
    bool has_role = rule->is_producer || rule->is_consumer;
    if (!is_add && !has_role && rule->operations == 0) {
        rule->operations = UINT32_MAX;
        rule->is_producer = true; /* The subjects of the topics go too. */
    }
    size_t resources = 0;
    for (enum acl_resource type = ACL_TOPIC; type < ACL_RESOURCE_END; type++) {
        const struct args_list *names = &options->names[type];
        rule->names[type] = (struct name_list){names->texts, names->count};
        resources += names->count;
        if (names->count > 0 && acl_rule_operations(rule, type) == 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "no operation given for the %s; use --operation",
                           acl_resource_names[type]);
        }
    }
    if (resources == 0 || (has_role && options->names[ACL_TOPIC].count == 0)) {
        return err_set(reterr, PYR_ERR_INVALID, "%s",
                       has_role ? "--producer and --consumer need --topic or --table"
                                : "no resource given; use --topic, --table, --group, "
                                  "--transactional-id, --subject or --cluster");
    }
    return PYR_OK;
}

static enum pyr_err change_acls(struct cli_session *session,
                                struct access_table table,
                                bool is_add,
                                struct acl_list *selection,
                                struct pyr_error *reterr)
{
    const struct acl_options *options = session->options;
    FILE *out = is_add ? nullptr : confirm_preview(session);

    for (size_t index = 0; index < options->users->operand_count; index++) {
        TRY(acl_rule_expand(&options->rule, options->users->operands[index],
                            is_add ? nullptr : &table, selection, reterr));
    }
    if (selection->count == 0) {
        return err_set(
            reterr, PYR_ERR_NOT_FOUND,
            "no ACL matches; --prefix, --deny and --host must match too (see pyralog acl list)");
    }
    for (uint32_t index = 0; index < selection->count; index++) {
        selection->acls[index].is_deletion = !is_add;
        TRY(is_add ? access_check_native(&selection->acls[index], reterr) : PYR_OK);
    }
    if (out) {
        TRY(CONFIRM_CHECK(session, client_access_alter(session->client, selection->acls,
                                                       selection->count, reterr)));
        acls_list(out, nullptr, (struct access_table){selection->acls, selection->count});
        TRY(confirm_change(session, reterr, "This removes %s.",
                           plural(selection->count, "ACL").text));
    }
    return client_access_alter(session->client, selection->acls, selection->count, reterr);
}

/* Return whether @acl applies to one of the users and to one of the resources in @options. */
static bool is_listed(const struct acl_options *options, const struct wire_access *acl)
{
    bool has_user =
        options->users->operand_count == 0 || bytes_equal(acl->user, bytes_of_text(ACCESS_ANY));
    bool has_resource = false;
    size_t resources = 0;
    for (size_t index = 0; index < options->users->operand_count; index++) {
        has_user |= bytes_equal(acl->user, acl_principal_user(options->users->operands[index]));
    }
    for (enum acl_resource type = ACL_TOPIC; type < ACL_RESOURCE_END; type++) {
        for (size_t index = 0; index < options->names[type].count; index++, resources++) {
            has_resource |= acl->type == type &&
                            acl_covers(acl, bytes_of_text(options->names[type].texts[index]));
        }
    }
    return acl->kind == ACCESS_ACL && has_user && (has_resource || resources == 0);
}

static void print_changes(struct acl_list selection, const char *verb)
{
    for (uint32_t index = 0; index < selection.count; index++) {
        char data[4 * WIRE_USER_BYTES_MAX];
        struct strbuf text = strbuf_of(data, sizeof data);
        access_format(&selection.acls[index], &text);
        (void)printf("%s: %s\n", verb, PRINTABLE(data));
    }
}

static void print_removal_undo(struct cli_session *session, struct acl_list removed)
{
    const char *program = undo_begin(session, "the removal");

    for (const struct wire_access *acl = removed.acls; acl < removed.acls + removed.count; acl++) {
        (void)printf("%s acl add --operation=%s --%s", program, acl_operation_names[acl->operation],
                     acl_resource_names[acl->type]);
        if (acl->type != ACL_CLUSTER) {
            (void)printf("=%s", format_shell_word(acl->name).text);
        }
        if (!bytes_equal(acl->host, bytes_of_text(ACCESS_ANY))) {
            (void)printf(" --host=%s", format_shell_word(acl->host).text);
        }
        (void)printf("%s%s -- %s\n", acl->pattern == ACL_LITERAL ? "" : " --prefix",
                     acl->permission == ACL_ALLOW ? "" : " --deny",
                     format_shell_word(acl->user).text);
    }
}

static enum pyr_err acl_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct acl_options *options = session->options;
    struct access_table table;
    bool is_add = session->command == &acl_add_command;
    bool is_list = session->command == &acl_list_command;
    options->users = &session->args;
    if (options->is_cluster) {
        options->names[ACL_CLUSTER] = (struct args_list){{ACCESS_CLUSTER_NAME}, 1};
    }
    if (!is_list) {
        TRY(complete_rule(options, is_add, reterr));
    }
    TRY(cli_connect(session, reterr));
    TRY(users_read(session->client, &session->call, &table, reterr));

    struct region region = {.io = session->io, .bytes_max = SIZE_MAX};
    struct acl_list selection = {
        .acls = region_alloc(&region, WIRE_ACCESS_ENTRIES_MAX, sizeof *selection.acls),
        .region = &region};
    ASSERT(selection.acls);
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; is_list && index < table.count; index++) {
        if (is_listed(options, &table.entries[index])) {
            selection.acls[selection.count++] = table.entries[index];
        }
    }
    if (!is_list) {
        err = change_acls(session, table, is_add, &selection, reterr);
    }
    if (err == PYR_OK && (is_list || session->is_json)) {
        acls_list(stdout, cli_json(session),
                  (struct access_table){selection.acls, selection.count});
    } else if (err == PYR_OK) {
        print_changes(selection, is_add ? "added" : "removed");
        if (!is_add) {
            print_removal_undo(session, selection);
        }
    }
    region_clear(&region);
    return err;
}

/* -- Tables -- */

#define FIELD(name) .field = offsetof(struct acl_options, name)
#define ACL_COMMAND(skipped, users_min)                                                            \
    .options = acl_table + (skipped), .option_count = COUNT_OF(acl_table) - (skipped),             \
    .operand = "USER", .is_operand_optional = (users_min) == 0, .operands_max = ARGS_OPERANDS_MAX, \
    .values_bytes = sizeof(struct acl_options), .run = acl_run

/* `acl add` and `acl list` do not have the first rows of the table. */
enum { REMOVE_OPTION_COUNT = 2, CHANGE_OPTION_COUNT = REMOVE_OPTION_COUNT + 6 };

static const struct args_option acl_table[] = {
    CONFIRM_ROWS,
    {"operation", "NAMES", nullptr,
     "comma-separated operations: all, read, write, create, delete, alter, describe, "
     "describe-configs, alter-configs, cluster-action or idempotent-write",
     ARGS_LIST, FIELD(operation_names)},
    {"producer", nullptr, nullptr,
     "write, describe and create the topics, use the transactional ids, and read and write the "
     "subjects, including TOPIC-key and TOPIC-value",
     ARGS_FLAG, FIELD(rule.is_producer)},
    {"consumer", nullptr, nullptr,
     "read and describe the topics, and read the groups and the subjects, including TOPIC-key and "
     "TOPIC-value",
     ARGS_FLAG, FIELD(rule.is_consumer)},
    {"deny", nullptr, nullptr, "the ACLs deny the operations, instead of allowing them", ARGS_FLAG,
     FIELD(rule.is_deny)},
    {"host", "IP", ACCESS_ANY, "the client address to which the ACLs apply", ARGS_TEXT,
     FIELD(rule.host)},
    {"prefix", nullptr, nullptr, "the names of the resources are prefixes", ARGS_FLAG,
     FIELD(rule.is_prefix)},
    {"topic", "NAME", nullptr, "a topic or a table, or * for all; may be repeated", ARGS_LIST,
     FIELD(names[ACL_TOPIC]), .aliases = {"table"}},
    {"group", "NAME", nullptr, "a consumer group, or * for all; may be repeated", ARGS_LIST,
     FIELD(names[ACL_GROUP])},
    {"transactional-id", "ID", nullptr, "a transactional id, or * for all; may be repeated",
     ARGS_LIST, FIELD(names[ACL_TRANSACTIONAL_ID])},
    {"subject", "NAME", nullptr, "a subject of the schema registry, or * for all; may be repeated",
     ARGS_LIST, FIELD(names[ACL_SUBJECT])},
    {"cluster", nullptr, nullptr, "the cluster itself", ARGS_FLAG, FIELD(is_cluster)},
    CONNECT_ROWS("print JSON"),
};

const struct args_command acl_add_command = {
    .words = "pyralog acl add",
    .summary = "allow or deny operations to users",
    .usage = LINES("pyralog acl add [options] USER..."),
    .about =
        LINES("Adds an ACL for each combination of the users, resources and operations. The user",
              "* stands for all users. An operation needs an ACL that allows it, and none that",
              "denies it."),
    .examples = LINES("pyralog acl add alice --producer --topic=orders",
                      "pyralog acl add bob --consumer --topic=orders --group=billing",
                      "pyralog acl add bob --operation=read,write --prefix --table=billing."),
    ACL_COMMAND(REMOVE_OPTION_COUNT, 1),
};

const struct args_command acl_remove_command = {
    .words = "pyralog acl remove",
    .summary = "remove ACLs",
    .usage = LINES("pyralog acl remove [options] USER..."),
    .about = LINES("Removes the ACLs that pyralog acl add adds with the same options. Without",
                   "--operation, --producer and --consumer, it does so for every operation."),
    .examples = LINES("pyralog acl remove alice --topic=orders"),
    ACL_COMMAND(0, 1),
};

const struct args_command acl_list_command = {
    .words = "pyralog acl list",
    .summary = "list ACLs",
    .usage = LINES("pyralog acl list [options] [USER...]"),
    .about =
        LINES("Lists all ACLs, or those that apply to the given users and resources, including",
              "the ACLs that apply through * or a prefix."),
    .examples = LINES("pyralog acl list alice", "pyralog acl list --topic=orders"),
    ACL_COMMAND(CHANGE_OPTION_COUNT, 0),
};

#undef FIELD
