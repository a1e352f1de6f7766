/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/data/group - `pyralog group`: which groups there are, who is in one, how far it has read; to read
 * from elsewhere, and to forget it.
 *
 * What there is to know the client says (src/client/admin/groups.h), as it does to any program; here it
 * is printed.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cli/cluster/snapshot.h"
#include "cli/commands.h"
#include "cli/common/format.h"
#include "cli/common/json.h"
#include "cli/data/consume.h"
#include "client/admin/groups.h"

struct group_options {
    struct reach_options reach;
    const char *to;
};

/* A command at work. */
struct desk {
    struct group_options options;
    const char *name; /* Of the group. */
    const char *topic;
    struct reach reach;
};

static const char *state_name(enum pyr_group_state state)
{
    static const char *const names[] = {[PYR_GROUP_EMPTY] = "empty",
                                        [PYR_GROUP_JOINING] = "joining",
                                        [PYR_GROUP_SHARING] = "sharing out",
                                        [PYR_GROUP_STABLE] = "stable"};
    ASSERT(names[0] != NULL);
    return (size_t)state < sizeof names / sizeof *names ? names[state] : "?";
}

/* -- Beginning and ending -- */

/* Read the words of the command, and connect. Returns -1, or the exit status. Gives: reach_close
 * for desk->reach. */
static int desk_open(const struct args_command *command, int argc, char **argv, struct desk *desk)
{
    struct args_found found;
    *desk = (struct desk){.options = {.to = NULL}};
    int status = args_begin(command, argc, argv, &desk->options, &found);
    if (status < 0) {
        status = reach_open(command, &desk->options.reach, &desk->reach);
    }
    if (status >= 0) {
        return status;
    }
    ASSERT(desk->reach.client != NULL);
    desk->name = found.operand_count > 0 ? found.operands[0] : NULL;
    desk->topic = found.operand_count > 1 ? found.operands[1] : NULL;
    return -1;
}

/* End after @err, which @error explains; return the exit status. Whoever cannot go on is told what
 * helps. */
static int desk_close(struct desk *desk, enum pyr_err err, struct pyr_error *error)
{
    const struct args_command *command = desk->reach.command;
    ASSERT(command != NULL);
    reach_close(&desk->reach);
    if (err == PYR_OK) {
        return 0;
    }
    if (err == PYR_ERR_CONDITION) {
        (void)err_set(error, err,
                      "group '%s' has members, which have to end first; pyralog group describe %s "
                      "names them",
                      desk->name, desk->name);
    } else if (err == PYR_ERR_NOT_FOUND && desk->name && !desk->topic) {
        (void)err_set(error, err, "there is no group '%s'; pyralog group list names all",
                      desk->name);
    }
    return args_fail(command, error);
}

/* -- List -- */

static void groups_print(const struct pyr_groups *groups, bool is_json)
{
    ASSERT(groups->groups != NULL);
    if (is_json) {
        (void)printf("{\"groups\":[");
    } else if (groups->group_count > 0) {
        (void)printf("%-40s %-12s %8s\n", "GROUP", "STATE", "MEMBERS");
    } else {
        (void)printf("no groups; pyralog consume --group=NAME makes one\n");
    }
    for (size_t index = 0; index < groups->group_count; index++) {
        const struct pyr_group_entry *group = &groups->groups[index];
        if (is_json) {
            (void)printf("%s{", index > 0 ? "," : "");
            json_field(false, "group", group->name);
            json_field(true, "state", state_name(group->state));
            (void)printf(",\"members\":%" PRIu32 "}", group->member_count);
        } else {
            (void)printf("%-40s %-12s %8" PRIu32 "\n", group->name, state_name(group->state),
                         group->member_count);
        }
    }
    (void)printf("%s", is_json ? "]}\n" : "");
}

static int list_run(const struct args_command *command, int argc, char **argv)
{
    struct desk desk;
    struct pyr_error error;
    struct pyr_groups *groups = NULL;
    int status = desk_open(command, argc, argv, &desk);
    if (status >= 0) {
        return status;
    }
    enum pyr_err err = client_groups_read(desk.reach.client, &groups, &error);
    if (err == PYR_OK) {
        ASSERT(groups != NULL);
        groups_print(groups, desk.options.reach.is_json);
        pyr_groups_free(groups);
    }
    return desk_close(&desk, err, &error);
}

/* -- Describe -- */

static void row_print(const struct pyr_group *group,
                      const struct pyr_group_partition *row,
                      bool is_json,
                      bool is_first)
{
    char name[LOG_NAME_BYTES_MAX];
    bool has_end = row->offset_end >= 0;
    (void)snprintf(name, sizeof name, "%s-%" PRIu32, row->topic, row->partition);
    ASSERT(row->offset >= 0);
    if (is_json) {
        (void)printf("%s{", is_first ? "" : ",");
        json_field(false, "log", name);
        (void)printf(",\"offset\":%" PRId64 ",\"end\":%" PRId64 ",\"behind\":%" PRId64, row->offset,
                     row->offset_end, has_end ? row->lag : 0);
        json_field(true, "member", row->member ? row->member->id : "");
        (void)printf("}");
        return;
    }
    (void)printf("%-32s %13s %13s %11s %7s\n", name, show_count((uint64_t)row->offset).text,
                 has_end ? show_count((uint64_t)row->offset_end).text : "-",
                 has_end ? show_count((uint64_t)row->lag).text : "-",
                 row->member ? show_count((uint64_t)(row->member - group->members) + 1).text : "-");
}

static void members_print(const struct pyr_group *group, bool is_json)
{
    if (!is_json && group->member_count > 0) {
        (void)printf("\n%6s  %-40s %s\n", "MEMBER", "ID", "PROGRAM");
    }
    for (size_t index = 0; index < group->member_count; index++) {
        const struct pyr_group_member *member = &group->members[index];
        ASSERT(member->id[0] != '\0');
        if (is_json) {
            (void)printf("%s{", index > 0 ? "," : "");
            json_field(false, "member", member->id);
            json_field(true, "instance", member->instance);
            json_field(true, "client", member->client);
            (void)printf("}");
        } else {
            (void)printf("%6zu  %-40s %s\n", index + 1, member->id, member->client);
        }
    }
}

static void group_print(const char *name, const struct pyr_group *group, bool is_json)
{
    bool is_first = true;
    ASSERT(group->generation >= 0);
    if (is_json) {
        (void)printf("{");
        json_field(false, "group", name);
        json_field(true, "state", state_name(group->state));
        (void)printf(",\"generation\":%" PRId32 ",\"members\":[", group->generation);
    } else {
        (void)printf("group %s: %s, members: %zu\n", name, state_name(group->state),
                     group->member_count);
    }
    members_print(group, is_json);
    if (is_json) {
        (void)printf("],\"partitions\":[");
    } else {
        (void)printf("\n%-32s %13s %13s %11s %7s\n", "PARTITION", "READ UP TO", "END", "BEHIND",
                     "MEMBER");
    }
    for (size_t index = 0; index < group->partition_count; index++) {
        if (group->partitions[index].offset >= 0) {
            row_print(group, &group->partitions[index], is_json, is_first);
            is_first = false;
        }
    }
    (void)printf("%s", is_json ? "]}\n" : "");
}

static int describe_run(const struct args_command *command, int argc, char **argv)
{
    struct desk desk;
    struct pyr_error error;
    struct pyr_group *group = NULL;
    int status = desk_open(command, argc, argv, &desk);
    if (status >= 0) {
        return status;
    }
    enum pyr_err err = client_group_read(desk.reach.client, desk.name, &group, &error);
    if (err == PYR_OK) {
        ASSERT(group != NULL);
        group_print(desk.name, group, desk.options.reach.is_json);
        pyr_group_free(group);
    }
    return desk_close(&desk, err, &error);
}

/* -- Reset -- */

/* Print where the group goes on in @partition. */
static void place_print(const struct view_partition *partition, int64_t offset, bool is_json)
{
    ASSERT(offset >= 0);
    if (is_json) {
        (void)printf("{");
        json_field(false, "log", partition->name);
        (void)printf(",\"offset\":%" PRId64 "}\n", offset);
    } else {
        (void)printf("%s: from offset %" PRId64 " on\n", partition->name, offset);
    }
}

/* Have the group read the @count @partitions, of one topic, from the place that was typed on. */
static enum pyr_err partitions_reset(struct desk *desk,
                                     const struct view_partition *partitions,
                                     uint32_t count,
                                     struct pyr_error *reterr)
{
    struct client *client = desk->reach.client;
    struct client_group_places places = {.first = partitions->row->number, .count = count};
    char name[TOPIC_NAME_BYTES_MAX + 1];
    int64_t *offsets = calloc(count, sizeof *offsets);
    struct bytes text = partitions->topic->name;
    ASSERT(offsets && text.count < sizeof name);
    (void)snprintf(name, sizeof name, "%.*s", (int)text.count, (const char *)text.data);
    enum pyr_err err = client_topic_open(client, name, 0, &places.topic, reterr);
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        err = place_find(&desk->reach,
                         client_topic_partition(client, places.topic, places.first + index), "--to",
                         desk->options.to, &offsets[index], reterr);
    }
    places.offsets = offsets;
    err = err == PYR_OK ? client_group_reset(client, desk->name, &places, reterr) : err;
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        place_print(&partitions[index], offsets[index], desk->options.reach.is_json);
    }
    client_topic_close(client, places.topic);
    free(offsets);
    return err;
}

static int reset_run(const struct args_command *command, int argc, char **argv)
{
    struct desk desk;
    struct pyr_error error;
    struct view *view = NULL;
    uint32_t first = 0;
    uint32_t count = 0;
    int status = desk_open(command, argc, argv, &desk);
    if (status >= 0) {
        return status;
    }
    ASSERT(desk.topic != NULL);
    enum pyr_err err = view_open(&desk.reach, NULL, &view, &error);
    if (err == PYR_OK) {
        err = view_scope(view, desk.topic, &first, &count, &error);
    }
    if (err == PYR_OK) {
        err = partitions_reset(&desk, &view->partitions[first], count, &error);
    }
    view_close(&desk.reach, view);
    return desk_close(&desk, err, &error);
}

/* -- Delete -- */

static int delete_run(const struct args_command *command, int argc, char **argv)
{
    struct desk desk;
    struct pyr_error error;
    int status = desk_open(command, argc, argv, &desk);
    if (status >= 0) {
        return status;
    }
    ASSERT(desk.name != NULL);
    enum pyr_err err = client_group_delete(desk.reach.client, desk.name, &error);
    if (err == PYR_OK && desk.options.reach.is_json) {
        (void)printf("{");
        json_field(false, "deleted", desk.name);
        (void)printf("}\n");
    } else if (err == PYR_OK) {
        (void)printf("deleted group '%s'\n", desk.name);
    }
    return desk_close(&desk, err, &error);
}

/* -- Tables -- */

static const struct args_option group_table[] = {
    REACH_ROWS(offsetof(struct group_options, reach), "print JSON"),
};

static const char *const list_usage[] = {"pyralog group list", NULL};
static const char *const list_about[] = {"Lists the groups of consumers.", NULL};
static const char *const list_examples[] = {"pyralog group list", NULL};

const struct args_command group_list_command = {
    .words = "pyralog group list",
    .summary = "list the groups of consumers",
    .usage = list_usage,
    .about = list_about,
    .options = group_table,
    .option_count = sizeof group_table / sizeof *group_table,
    .operand = "argument",
    .examples = list_examples,
    .run = list_run,
};

static const char *const describe_usage[] = {"pyralog group describe GROUP", NULL};
static const char *const describe_about[] = {
    "Shows who is in a group, how far it has read each partition, and how much is left.", NULL};
static const char *const describe_examples[] = {"pyralog group describe billing", NULL};

const struct args_command group_describe_command = {
    .words = "pyralog group describe",
    .summary = "show who is in a group, and how far it is",
    .usage = describe_usage,
    .about = describe_about,
    .options = group_table,
    .option_count = sizeof group_table / sizeof *group_table,
    .operand = "GROUP",
    .operands_min = 1,
    .operands_max = 1,
    .examples = describe_examples,
    .run = describe_run,
};

static const struct args_option reset_table[] = {
    {.name = "to",
     .value = "PLACE",
     .fallback = "start",
     .kind = ARGS_TEXT,
     .field = offsetof(struct group_options, to),
     .help = "where to go on: start, end, an offset, how long ago, such as 10m, or a time"},
    REACH_ROWS(offsetof(struct group_options, reach), "print a JSON object for each partition"),
};

static const char *const reset_usage[] = {
    "pyralog group reset [--to=PLACE] GROUP TOPIC[-PARTITION]", NULL};
static const char *const reset_about[] = {
    "Has a group read a topic, or a partition, from elsewhere on. Its members are to be",
    "stopped before: while there are any this is refused.", NULL};
static const char *const reset_examples[] = {"pyralog group reset billing orders",
                                             "pyralog group reset --to=1h billing orders-0", NULL};

const struct args_command group_reset_command = {
    .words = "pyralog group reset",
    .summary = "have a group read from elsewhere on",
    .usage = reset_usage,
    .about = reset_about,
    .options = reset_table,
    .option_count = sizeof reset_table / sizeof *reset_table,
    .operand = "GROUP TOPIC",
    .operands_min = 2,
    .operands_max = 2,
    .examples = reset_examples,
    .run = reset_run,
};

static const char *const delete_usage[] = {"pyralog group delete GROUP", NULL};
static const char *const delete_about[] = {
    "Forgets a group without members, and how far it has read.", NULL};
static const char *const delete_examples[] = {"pyralog group delete billing", NULL};

const struct args_command group_delete_command = {
    .words = "pyralog group delete",
    .summary = "forget a group",
    .usage = delete_usage,
    .about = delete_about,
    .options = group_table,
    .option_count = sizeof group_table / sizeof *group_table,
    .operand = "GROUP",
    .operands_min = 1,
    .operands_max = 1,
    .examples = delete_examples,
    .run = delete_run,
};
