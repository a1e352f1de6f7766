/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog group list`, `describe`, `reset` and `delete`, built on client/admin/groups.h.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/json.h"
#include "cli/data/consume.h"
#include "client/admin/groups.h"

struct group_options {
    struct connect_options reach;
    const char *to;
};

/* State of a running group command. */
struct context {
    struct group_options options;
    const char *name; /* Group name. */
    const char *topic;
    struct cli_session reach;
};

/* -- Setup and teardown -- */

/* Parse the arguments and connect. Returns -1 on success, otherwise the exit status. */
static int context_open(const struct args_command *command,
                        int argc,
                        char **argv,
                        struct context *context)
{
    struct args_found found;
    *context = (struct context){.options = {.to = NULL}};
    int status = args_parse_or_help(command, argc, argv, &context->options, &found);
    if (status < 0) {
        status = connect_open(command, &context->options.reach, &context->reach);
    }
    if (status >= 0) {
        return status;
    }
    context->name = found.operand_count > 0 ? found.operands[0] : "";
    context->topic = found.operand_count > 1 ? found.operands[1] : NULL;
    return -1;
}

/* Disconnect and return the exit status for @err, adding a hint to common errors. */
static int context_close(struct context *context, enum pyr_err err, struct pyr_error *error)
{
    const struct args_command *command = context->reach.command;
    connect_close(&context->reach);
    if (err == PYR_OK) {
        return 0;
    }
    if (err == PYR_ERR_CONDITION) {
        (void)err_set(
            error, err,
            "group '%s' has active members; stop them first (see pyralog group describe %s)",
            context->name, context->name);
    } else if (err == PYR_ERR_NOT_FOUND && context->name[0] && !context->topic) {
        (void)err_set(error, err, "group '%s' not found; see pyralog group list", context->name);
    }
    return args_fail(command, error);
}

/* -- List -- */

static void groups_print(const struct pyr_groups *groups, bool is_json)
{
    if (is_json) {
        (void)printf("{\"groups\":[");
    } else if (groups->group_count > 0) {
        (void)printf("%-40s %-12s %8s\n", "GROUP", "STATE", "MEMBERS");
    } else {
        (void)printf("no groups; create one with pyralog consume --group=NAME\n");
    }
    for (size_t index = 0; index < groups->group_count; index++) {
        const struct pyr_group_entry *group = &groups->groups[index];
        if (is_json) {
            group_put_entry(stdout, index > 0, group, -1);
        } else {
            (void)printf("%-40s %-12s %8" PRIu32 "\n", PRINTABLE(group->name),
                         group_state_name(group->state), group->member_count);
        }
    }
    (void)printf("%s", is_json ? "]}\n" : "");
}

static int list_run(const struct args_command *command, int argc, char **argv)
{
    struct context context;
    struct pyr_error error;
    struct pyr_groups *groups = NULL;
    int status = context_open(command, argc, argv, &context);
    if (status >= 0) {
        return status;
    }
    enum pyr_err err = client_groups_read(context.reach.client, &groups, &error);
    if (err == PYR_OK) {
        groups_print(groups, context.options.reach.is_json);
        pyr_groups_free(groups);
    }
    return context_close(&context, err, &error);
}

/* -- Describe -- */

static void row_print(const struct pyr_group *group, const struct pyr_group_partition *row)
{
    char name[LOG_NAME_BYTES_MAX];
    bool has_lag = row->lag >= 0;
    (void)snprintf(name, sizeof name, "%s-%" PRIu32, row->topic, row->partition);
    (void)printf("%-32s %13s %13s %11s %7s\n", name,
                 row->offset >= 0 ? format_count((uint64_t)row->offset).text : "-",
                 row->offset_end >= 0 ? format_count((uint64_t)row->offset_end).text : "-",
                 has_lag ? format_count((uint64_t)row->lag).text : "-",
                 row->member ? format_count((uint64_t)(row->member - group->members) + 1).text
                             : "-");
}

static void group_print(const char *name, const struct pyr_group *group)
{
    (void)printf("group %s: %s, members: %zu\n", PRINTABLE(name), group_state_name(group->state),
                 group->member_count);
    if (group->member_count > 0) {
        (void)printf("\n%6s  %-40s %s\n", "MEMBER", "ID", "CLIENT");
    }
    for (size_t index = 0; index < group->member_count; index++) {
        const struct pyr_group_member *member = &group->members[index];
        (void)printf("%6zu  %-40s %s\n", index + 1, PRINTABLE(member->id),
                     PRINTABLE(member->client));
    }
    (void)printf("\n%-32s %13s %13s %11s %7s\n", "PARTITION", "COMMITTED", "END OFFSET", "LAG",
                 "MEMBER");
    for (size_t index = 0; index < group->partition_count; index++) {
        row_print(group, &group->partitions[index]);
    }
}

static int describe_run(const struct args_command *command, int argc, char **argv)
{
    struct context context;
    struct pyr_error error;
    struct pyr_group *group = NULL;
    int status = context_open(command, argc, argv, &context);
    if (status >= 0) {
        return status;
    }
    enum pyr_err err = client_group_read(context.reach.client, context.name, &group, &error);
    if (err == PYR_OK && context.options.reach.is_json) {
        group_put_json(stdout, context.name, group);
    } else if (err == PYR_OK) {
        group_print(context.name, group);
    }
    pyr_group_free(group);
    return context_close(&context, err, &error);
}

/* -- Reset -- */

static void print_new_offset(const struct view_partition *partition, int64_t offset, bool is_json)
{
    if (is_json) {
        (void)printf("{");
        json_field(false, "log", partition->name);
        (void)printf(",\"offset\":%" PRId64 "}\n", offset);
    } else {
        (void)printf("%s: reset to offset %" PRId64 "\n", partition->name, offset);
    }
}

/* Reset the group's offsets in @count @partitions of one topic to the --to position. */
static enum pyr_err partitions_reset(struct context *context,
                                     const struct view_partition *partitions,
                                     uint32_t count,
                                     struct pyr_error *reterr)
{
    struct client *client = context->reach.client;
    struct client_group_offsets places = {.first = partitions->row->number, .count = count};
    char name[TOPIC_NAME_BYTES_MAX + 1];
    int64_t *offsets = calloc(count, sizeof *offsets);
    struct bytes text = partitions->topic->name;
    ASSERT(offsets && text.count < sizeof name);
    (void)snprintf(name, sizeof name, "%.*s", (int)text.count, (const char *)text.data);
    enum pyr_err err = client_topic_open(client, name, 0, &places.topic, reterr);
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        err = consume_resolve_offset(
            &context->reach, client_topic_partition(client, places.topic, places.first + index),
            "--to", context->options.to, &offsets[index], reterr);
    }
    places.offsets = offsets;
    err = err == PYR_OK ? client_group_reset(client, context->name, &places, reterr) : err;
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        print_new_offset(&partitions[index], offsets[index], context->options.reach.is_json);
    }
    client_topic_close(client, places.topic);
    free(offsets);
    return err;
}

static int reset_run(const struct args_command *command, int argc, char **argv)
{
    struct context context;
    struct pyr_error error;
    struct view *view = NULL;
    uint32_t first = 0;
    uint32_t count = 0;
    int status = context_open(command, argc, argv, &context);
    if (status >= 0) {
        return status;
    }
    enum pyr_err err = view_open(context.reach.client, NULL, &view, &error);
    if (err == PYR_OK) {
        err = view_scope(view, context.topic, &first, &count, &error);
    }
    if (err == PYR_OK) {
        err = partitions_reset(&context, &view->partitions[first], count, &error);
    }
    view_close(context.reach.client, view);
    return context_close(&context, err, &error);
}

/* -- Delete -- */

static int delete_run(const struct args_command *command, int argc, char **argv)
{
    struct context context;
    struct pyr_error error;
    int status = context_open(command, argc, argv, &context);
    if (status >= 0) {
        return status;
    }
    enum pyr_err err = client_group_delete(context.reach.client, context.name, &error);
    if (err == PYR_OK && context.options.reach.is_json) {
        (void)printf("{");
        json_field(false, "deleted", context.name);
        (void)printf("}\n");
    } else if (err == PYR_OK) {
        (void)printf("deleted group '%s'\n", context.name);
    }
    return context_close(&context, err, &error);
}

/* -- Tables -- */

static const struct args_option group_table[] = {
    CONNECT_ROWS(offsetof(struct group_options, reach), "print JSON"),
};

static const char *const list_usage[] = {"pyralog group list", NULL};
static const char *const list_about[] = {"Lists the consumer groups.", NULL};
static const char *const list_examples[] = {"pyralog group list", NULL};

const struct args_command group_list_command = {
    .words = "pyralog group list",
    .summary = "list consumer groups",
    .usage = list_usage,
    .about = list_about,
    .options = group_table,
    .option_count = COUNT_OF(group_table),
    .operand = "argument",
    .examples = list_examples,
    .run = list_run,
};

static const char *const describe_usage[] = {"pyralog group describe GROUP", NULL};
static const char *const describe_about[] = {
    "Shows a group's members, and its committed offset and lag in each partition.", NULL};
static const char *const describe_examples[] = {"pyralog group describe billing", NULL};

const struct args_command group_describe_command = {
    .words = "pyralog group describe",
    .summary = "show a group's members, offsets and lag",
    .usage = describe_usage,
    .about = describe_about,
    .options = group_table,
    .option_count = COUNT_OF(group_table),
    .operand = "GROUP",
    .operands_min = 1,
    .operands_max = 1,
    .examples = describe_examples,
    .run = describe_run,
};

static const struct args_option reset_table[] = {
    {.name = "to",
     .value = "POSITION",
     .default_value = "start",
     .kind = ARGS_TEXT,
     .field = offsetof(struct group_options, to),
     .help = "new position: start, end, an offset, an age such as 10m, or a time"},
    CONNECT_ROWS(offsetof(struct group_options, reach), "print a JSON object for each partition"),
};

static const char *const reset_usage[] = {
    "pyralog group reset [--to=POSITION] GROUP TOPIC[-PARTITION]", NULL};
static const char *const reset_about[] = {
    "Resets a group's committed offsets for a topic or a partition. Stop its consumers",
    "first: the reset is rejected while the group has members.", NULL};
static const char *const reset_examples[] = {"pyralog group reset billing orders",
                                             "pyralog group reset --to=1h billing orders-0", NULL};

const struct args_command group_reset_command = {
    .words = "pyralog group reset",
    .summary = "reset a group's offsets",
    .usage = reset_usage,
    .about = reset_about,
    .options = reset_table,
    .option_count = COUNT_OF(reset_table),
    .operand = "GROUP TOPIC",
    .operands_min = 2,
    .operands_max = 2,
    .examples = reset_examples,
    .run = reset_run,
};

static const char *const delete_usage[] = {"pyralog group delete GROUP", NULL};
static const char *const delete_about[] = {
    "Deletes a group and its committed offsets. The group must have no members.", NULL};
static const char *const delete_examples[] = {"pyralog group delete billing", NULL};

const struct args_command group_delete_command = {
    .words = "pyralog group delete",
    .summary = "delete a consumer group",
    .usage = delete_usage,
    .about = delete_about,
    .options = group_table,
    .option_count = COUNT_OF(group_table),
    .operand = "GROUP",
    .operands_min = 1,
    .operands_max = 1,
    .examples = delete_examples,
    .run = delete_run,
};
