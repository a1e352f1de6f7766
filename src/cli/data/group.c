/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog group list`, `describe`, `config`, `reset`, `redrive` and `delete`.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/group_reset.h"
#include "admin/redrive.h"
#include "base/json.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "cli/data/consume.h"
#include "metadata/group_config.h"
#include "wire/topic_row.h"

enum { NUMBER_BYTES = 24 };

struct group_options {
    const char *to;
    bool is_share;
    struct args_list sets;
    struct args_list unsets;
    char numbers[ARGS_LIST_MAX][NUMBER_BYTES]; /* The durations in `sets`, in milliseconds. */
};

/* Return @err, with a hint in the message of a common error. */
static enum pyr_err with_hint(const struct cli_session *session,
                              enum pyr_err err,
                              struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    const struct group_options *options =
        session->command == &group_reset_command ? session->options : nullptr;
    if (err == PYR_ERR_CONDITION && !(options && options->is_share)) {
        return err_set(
            reterr, err,
            "group '%s' has active members; stop them first (see pyralog group describe %s)", name,
            name);
    }
    if (err == PYR_ERR_NOT_FOUND && session->args.operand_count == 1) {
        return err_set(reterr, err, "group '%s' not found; see pyralog group list", name);
    }
    return err;
}

static void groups_print(const struct pyr_groups *groups, struct json *json)
{
    if (!json && groups->group_count == 0) {
        (void)printf("no groups; create one with pyralog consume --group=NAME\n");
        return;
    }
    const struct listing listing = groups_begin(stdout, json);
    for (size_t index = 0; index < groups->group_count; index++) {
        group_put_entry(listing, &groups->groups[index], -1, 0);
    }
}

static enum pyr_err run_group_list(struct cli_session *session, struct pyr_error *reterr)
{
    struct pyr_groups *groups = nullptr;
    TRY(cli_connect(session, reterr));
    TRY(pyr_groups_read(session->api, &groups, reterr));
    groups_print(groups, cli_json(session));
    pyr_groups_free(groups);
    return PYR_OK;
}

static enum pyr_err run_group_describe(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    struct pyr_group *group = nullptr;
    TRY(cli_connect(session, reterr));
    TRY(with_hint(session, pyr_group_read(session->api, name, &group, reterr), reterr));
    group_describe(stdout, session->is_json, name, group);
    pyr_group_free(group);
    return PYR_OK;
}

/* Parse @text, which is NAME=VALUE. A time with a unit is converted to milliseconds in @number. */
static enum pyr_err parse_change(const char *text,
                                 char number[NUMBER_BYTES],
                                 struct wire_config_change *ret_change,
                                 struct pyr_error *reterr)
{
    const char *equals = strchr(text, '=');
    int64_t time_ns = 0;

    if (!equals) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' has no value; write %s=VALUE", text, text);
    }
    *ret_change = topic_config_pair(text, equals + 1);
    ret_change->name.count = (size_t)(equals - text);
    if (strstr(text, ".ms=") && parse_duration_ns(equals + 1, (struct parse_range){0, INT64_MAX},
                                                  &time_ns, nullptr) == PYR_OK) {
        (void)snprintf(number, NUMBER_BYTES, "%" PRId64, time_ns / (int64_t)NS_PER_MS);
        ret_change->value = bytes_of_text(number);
    }
    return PYR_OK;
}

/* Warn if the topic @name cannot take dead letters. */
static void check_dead_letter_topic(struct cli_session *session, const char *name)
{
    struct pyr_error error;
    enum pyr_err err = cli_get_metadata(session, name, &error);

    if (err == PYR_ERR_NOT_FOUND ||
        (err == PYR_OK &&
         strcmp(topic_setting_of(session->metadata->topics, TOPIC_CONFIG_DEAD_LETTERS).value.text,
                "true") != 0)) {
        (void)fprintf(stderr,
                      "pyralog: warning: dead letters will wait until topic '%s' %s "
                      "errors.deadletterqueue.group.enable=true\n",
                      name, err == PYR_OK ? "has" : "is created with");
    }
}

static enum pyr_err config_run(struct cli_session *session, struct pyr_error *reterr)
{
    static const struct listing_column columns[] = {
        {"name", "SETTING", -44, CELL_TEXT},
        {"value", "VALUE", -24, CELL_TEXT},
        {"owner", "OWNER", 0, CELL_TEXT},
        {0},
    };
    struct group_options *options = session->options;
    const struct bytes group = bytes_of_text(session->args.operands[0]);
    struct wire_config_change changes[2 * COUNT_OF(options->sets.texts)];
    struct topic_config_value dead_letter_topic = {0};
    uint32_t count = 0;

    if (group.count == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "the name of the group is empty");
    }
    for (; count < options->sets.count; count++) {
        TRY(parse_change(options->sets.texts[count], options->numbers[count], &changes[count],
                         reterr));
    }
    for (size_t index = 0; index < options->unsets.count; index++) {
        changes[count++] = topic_config_pair(options->unsets.texts[index], nullptr);
    }
    struct wire_message message = {
        .kind = WIRE_GROUP_CONFIG_ALTER,
        .as.group_config_alter = {.group = group, .configs = changes, .config_count = count}};
    TRY(cli_connect(session, reterr));
    if (count > 0) {
        TRY(client_run(session->client, nullptr, &message, nullptr, reterr));
    }
    message =
        (struct wire_message){.kind = WIRE_GROUP_CONFIG_LIST, .as.group_config_list.group = group};
    TRY(client_run(session->client, nullptr, &message, &session->call, reterr));
    const struct wire_group_config_response *list =
        &session->call.response.as.group_config_response;
    if (list->row_count == 0 && !session->is_json) {
        (void)printf(
            "all settings have their defaults; see docs/reference/group-configuration.md\n");
        return PYR_OK;
    }
    const struct listing listing = listing_begin(stdout, cli_json(session), "settings", columns);
    for (uint32_t index = 0; index < list->row_count; index++) {
        LISTING_ROW(&listing, {.bytes = list->rows[index].name}, {.bytes = list->rows[index].value},
                    {.bytes = list->rows[index].owner});
        if (bytes_equal(list->rows[index].name, bytes_of_text(GROUP_CONFIG_DEAD_LETTER_TOPIC))) {
            dead_letter_topic = topic_config_text(list->rows[index].value);
        }
    }
    if (dead_letter_topic.text[0]) {
        check_dead_letter_topic(session, dead_letter_topic.text);
    }
    return PYR_OK;
}

/* Set up @reset with the new offsets that --to selects. The caller frees the offsets in @found. */
static enum pyr_err plan_reset(struct cli_session *session,
                               struct group_reset *reset,
                               struct positions *found,
                               struct pyr_error *reterr)
{
    const char *to = ((const struct group_options *)session->options)->to;
    bool is_relative = to[0] == '+' || to[0] == '-';
    bool is_list = to[strspn(to, "0123456789")] == ':';
    int64_t distance = 0;

    if (is_relative &&
        parse_number(to + 1, (struct parse_range){1, INT64_MAX}, &distance, nullptr) != PYR_OK) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--to: invalid relative position '%s'; use a number such as +1 or -100", to);
    }
    found->starts_reader = true;
    TRY(positions_resolve(session, session->args.operands[1], "--to",
                          is_relative || is_list ? "0" : to, found, reterr));
    reset->topic = session->topic;
    TRY(group_reset_begin(reset, found->first, found->count, reterr));
    if (is_relative) {
        TRY_WRAP(group_reset_shift(reset, to[0] == '-' ? -distance : distance, reterr), reterr,
                 "--to");
    } else if (is_list) {
        TRY_WRAP(group_reset_to_list(reset, to, reterr), reterr, "--to");
    } else {
        memcpy(reset->offsets, found->offsets, found->count * sizeof *found->offsets);
    }
    return group_reset_check(reset, reterr);
}

static void print_reset_json(const struct group_reset *reset)
{
    for (uint32_t index = 0; index < reset->count; index++) {
        struct json json = json_start(stdout);
        json_put_format(&json, "log", "%s-%" PRIu32, client_topic_name(reset->topic),
                        reset->partitions[index]);
        json_put_int(&json, "offset", reset->offsets[index]);
        json_put_int(&json, "old_offset", reset->old_offsets[index]);
        json_finish(&json);
    }
}

static enum pyr_err make_reset(struct cli_session *session,
                               const struct group_reset *reset,
                               struct pyr_error *reterr)
{
    FILE *out = confirm_preview(session);

    if (out || !session->is_json) {
        group_reset_list(out ? out : stdout, nullptr, reset);
        if (!reset->before) {
            (void)fprintf(out ? out : stdout, "Group '%s' does not exist, so this creates it.\n",
                          PRINTABLE(reset->name));
        }
        (void)fflush(stdout);
    }
    if (session->is_json && session->args.common.is_dry_run) {
        print_reset_json(reset);
    }
    /* Last, so that a dry run shows the new offsets while the consumers still run. */
    TRY(CONFIRM_CHECK(session, group_reset_apply(reset, reterr)));
    TRY(confirm_change(session, reterr, nullptr));
    TRY(group_reset_apply(reset, reterr));
    if (session->is_json) {
        print_reset_json(reset);
        return PYR_OK;
    }
    if (!reset->before && !reset->creates_share_group) {
        (void)printf("created consumer group '%s'; for a share group, delete it and add --share\n",
                     PRINTABLE(reset->name));
    } else {
        (void)printf("reset the offsets of group '%s'\n", PRINTABLE(reset->name));
    }
    const char *program = undo_begin(session, "the reset");
    group_reset_put_undo(stdout, program, reset);
    return PYR_OK;
}

static enum pyr_err reset_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct group_options *options = session->options;
    struct positions found = {0};

    if (!options->to) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "missing --to=POSITION, such as +1 to skip a record, or start to read "
                       "everything again");
    }
    TRY(cli_connect(session, reterr));
    struct group_reset reset = {.client = session->api,
                                .name = session->args.operands[0],
                                .creates_share_group = options->is_share};
    enum pyr_err err = plan_reset(session, &reset, &found, reterr);
    if (err == PYR_OK) {
        err = make_reset(session, &reset, reterr);
    }
    group_reset_end(&reset);
    free(found.offsets);
    return with_hint(session, err, reterr);
}

static enum pyr_err run_group_redrive(struct cli_session *session, struct pyr_error *reterr)
{
    const struct redrive_options options = {.group = session->args.operands[0],
                                            .topic = session->args.operands[1],
                                            .deadline_ns = UINT64_MAX};
    struct redrive_result result;

    TRY(cli_connect(session, reterr));
    TRY(redrive_run(session->api, &options, &result, reterr));
    if (session->is_json) {
        redrive_put_json(stdout, &result);
        return PYR_OK;
    }
    (void)printf("sent %s back to topic '%s'\n", plural(result.sent, "record").text, options.topic);
    if (result.missing > 0) {
        (void)fprintf(stderr,
                      "pyralog: warning: skipped %s whose record has been deleted, or belonged to "
                      "an earlier topic of this name\n",
                      plural(result.missing, "dead letter").text);
    }
    return PYR_OK;
}

static enum pyr_err delete_described_group(struct cli_session *session,
                                           const struct pyr_group *group,
                                           struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    FILE *out = confirm_preview(session);

    if (out) {
        group_describe(out, false, name, group);
    }
    TRY(CONFIRM_CHECK(session, pyr_group_delete(session->api, name, reterr)));
    TRY(confirm_change(session, reterr, "This deletes the group and these offsets."));
    TRY(pyr_group_delete(session->api, name, reterr));
    if (session->is_json) {
        json_print_one(stdout, "deleted", name);
        return PYR_OK;
    }
    (void)printf("deleted group '%s'\n", name);
    if (group->partition_count > 0) {
        const char *program = undo_begin(session, "the deletion");
        group_put_restore(stdout, program, name, group);
    }
    return PYR_OK;
}

static enum pyr_err run_group_delete(struct cli_session *session, struct pyr_error *reterr)
{
    struct pyr_group *group = nullptr;

    TRY(cli_connect(session, reterr));
    enum pyr_err err = pyr_group_read(session->api, session->args.operands[0], &group, reterr);
    if (err == PYR_OK) {
        err = delete_described_group(session, group, reterr);
    }
    pyr_group_free(group);
    return with_hint(session, err, reterr);
}

#define FIELD(name) .field = offsetof(struct group_options, name)

static const struct args_option group_table[] = {CONNECT_ROWS("print JSON")};

const struct args_command group_list_command = {
    .words = "pyralog group list",
    .summary = "list consumer groups and share groups",
    .usage = LINES("pyralog group list"),
    .about =
        LINES("Lists the groups. Their type is classic, consumer (KIP-848) or share (a queue)."),
    COMMON_OPTIONS(group_table),
    .examples = LINES("pyralog group list"),
    .run = run_group_list,
};

const struct args_command group_describe_command = {
    .words = "pyralog group describe",
    .summary = "show a group's members, offsets and lag",
    .usage = LINES("pyralog group describe GROUP"),
    .about = LINES("Shows a group's members, and its committed offset and lag in each partition."),
    COMMON_OPTIONS(group_table),
    .operand = "GROUP",
    .examples = LINES("pyralog group describe billing"),
    .run = run_group_describe,
};

static const struct args_option group_settings_table[] = {
    {"set", "NAME=VALUE", nullptr, "change a setting; may be repeated", ARGS_LIST, FIELD(sets)},
    {"unset", "NAME", nullptr, "return a setting to its default; may be repeated", ARGS_LIST,
     FIELD(unsets)},
    CONNECT_ROWS("print JSON"),
};

const struct args_command group_config_command = {
    .words = "pyralog group config",
    .summary = "show or change a group's settings",
    .usage = LINES("pyralog group config [--set=NAME=VALUE]... [--unset=NAME]... GROUP"),
    .about =
        LINES("Makes all of the changes or none, and shows the settings that the group overrides.",
              "The group need not exist. See docs/reference/group-configuration.md."),
    OPTIONS(group_settings_table, struct group_options),
    .operand = "GROUP",
    .examples = LINES("pyralog group config --set=share.auto.offset.reset=earliest workers"),
    .run = config_run,
};

static const struct args_option reset_table[] = {
    {"to", "POSITION", nullptr,
     "new position (required): start, end, an offset, an age such as 10m, a time, a distance such "
     "as +1 or -100, or PARTITION:OFFSET,...",
     ARGS_TEXT, FIELD(to)},
    {"share", nullptr, nullptr, "if the group does not exist, create it as a share group",
     ARGS_FLAG, FIELD(is_share)},
    CONFIRM_ROWS,
    CONNECT_ROWS("print a JSON object for each partition"),
};

const struct args_command group_reset_command = {
    .words = "pyralog group reset",
    .summary = "reset a group's offsets",
    .usage = LINES("pyralog group reset --to=POSITION GROUP TOPIC[-PARTITION]"),
    .about =
        LINES("Resets a group's committed offsets for a topic or a partition. Stop its consumers",
              "first: the reset is rejected while the group has members. A share group",
              "delivers all records from the new position on again. The command shows the old and",
              "new offsets first, and prints the command that undoes the reset. --to=+1 skips the",
              "group's next record in one partition."),
    OPTIONS(reset_table, struct group_options),
    .operand = "GROUP TOPIC",
    .examples = LINES("pyralog group reset --to=+1 billing orders-3",
                      "pyralog group reset --to=start billing orders",
                      "pyralog group reset --dry-run --to=1h billing orders"),
    .run = reset_run,
};

static const struct args_option redrive_table[] = {CONNECT_ROWS_STREAM("print JSON")};

const struct args_command group_redrive_command = {
    .words = "pyralog group redrive",
    .summary = "send a share group's dead letters back to their topic",
    .usage = LINES("pyralog group redrive GROUP TOPIC"),
    .about =
        LINES("Appends the records of TOPIC that are in the group's dead-letter topic to TOPIC",
              "again. Every group that reads TOPIC sees them. The group GROUP.redrive.TOPIC",
              "stores the position, so the next run sends only newer dead letters, unless that",
              "group has expired. See docs/guides/queues.md."),
    COMMON_OPTIONS(redrive_table),
    .operand = "GROUP TOPIC",
    .examples = LINES("pyralog group redrive workers jobs"),
    .run = run_group_redrive,
};

static const struct args_option group_delete_table[] = {CONFIRM_ROWS, CONNECT_ROWS("print JSON")};

const struct args_command group_delete_command = {
    .words = "pyralog group delete",
    .summary = "delete a consumer group",
    .usage = LINES("pyralog group delete GROUP"),
    .about = LINES("Deletes a group and its committed offsets. The group must have no members.",
                   "Prints the commands that restore the offsets."),
    COMMON_OPTIONS(group_delete_table),
    .operand = "GROUP",
    .examples = LINES("pyralog group delete billing"),
    .run = run_group_delete,
};

#undef FIELD
