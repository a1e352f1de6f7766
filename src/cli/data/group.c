/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog group list`, `describe`, `reset` and `delete`, built on client/admin/groups.h.
 */
#include <stdlib.h>

#include "admin/describe.h"
#include "base/json.h"
#include "cli/commands.h"
#include "cli/data/consume.h"
#include "client/admin/groups.h"

struct group_options {
    const char *to;
};

/* Return @err, with a hint in the message of a common error. */
static enum pyr_err with_hint(const struct cli_session *session,
                              enum pyr_err err,
                              struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    if (err == PYR_ERR_CONDITION) {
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
        group_put_entry(listing, &groups->groups[index], -1);
    }
}

static enum pyr_err list_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct pyr_groups *groups = NULL;
    TRY(cli_connect(session, reterr));
    TRY(pyr_groups_read(session->api, &groups, reterr));
    groups_print(groups, cli_json(session));
    pyr_groups_free(groups);
    return PYR_OK;
}

static enum pyr_err describe_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    struct pyr_group *group = NULL;
    TRY(cli_connect(session, reterr));
    TRY(with_hint(session, pyr_group_read(session->api, name, &group, reterr), reterr));
    group_describe(stdout, session->is_json, name, group);
    pyr_group_free(group);
    return PYR_OK;
}

static enum pyr_err reset_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct group_options *options = session->options;
    struct positions to = {0};
    TRY(cli_connect(session, reterr));
    enum pyr_err err =
        positions_resolve(session, session->args.operands[1], "--to", options->to, &to, reterr);
    if (err == PYR_OK) {
        const struct client_group_offsets offsets = {.topic = session->topic,
                                                     .first = to.first,
                                                     .count = to.count,
                                                     .offsets = to.offsets};
        err = client_group_reset(session->client, session->args.operands[0], &offsets, reterr);
    }
    for (uint32_t index = 0; index < to.count && err == PYR_OK; index++) {
        positions_print(session, &to, index, "offset", "reset to offset");
    }
    free(to.offsets);
    return with_hint(session, err, reterr);
}

static enum pyr_err delete_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    TRY(cli_connect(session, reterr));
    TRY(with_hint(session, pyr_group_delete(session->api, name, reterr), reterr));
    if (session->is_json) {
        json_print_one(stdout, "deleted", name);
    } else {
        (void)printf("deleted group '%s'\n", name);
    }
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct group_options, name)

static const struct args_option group_table[] = {CONNECT_ROWS("print JSON")};

const struct args_command group_list_command = {
    .words = "pyralog group list",
    .summary = "list consumer groups",
    .usage = LINES("pyralog group list"),
    .about = LINES("Lists the consumer groups."),
    COMMON_OPTIONS(group_table),
    .examples = LINES("pyralog group list"),
    .run = list_run,
};

const struct args_command group_describe_command = {
    .words = "pyralog group describe",
    .summary = "show a group's members, offsets and lag",
    .usage = LINES("pyralog group describe GROUP"),
    .about = LINES("Shows a group's members, and its committed offset and lag in each partition."),
    COMMON_OPTIONS(group_table),
    .operand = "GROUP",
    .examples = LINES("pyralog group describe billing"),
    .run = describe_run,
};

static const struct args_option reset_table[] = {
    {"to", "POSITION", "start",
     "new position: start, end, an offset, an age such as 10m, or a time", ARGS_TEXT, FIELD(to)},
    CONNECT_ROWS("print a JSON object for each partition"),
};

const struct args_command group_reset_command = {
    .words = "pyralog group reset",
    .summary = "reset a group's offsets",
    .usage = LINES("pyralog group reset [--to=POSITION] GROUP TOPIC[-PARTITION]"),
    .about =
        LINES("Resets a group's committed offsets for a topic or a partition. Stop its consumers",
              "first: the reset is rejected while the group has members."),
    OPTIONS(reset_table, struct group_options),
    .operand = "GROUP TOPIC",
    .examples =
        LINES("pyralog group reset billing orders", "pyralog group reset --to=1h billing orders-0"),
    .run = reset_run,
};

const struct args_command group_delete_command = {
    .words = "pyralog group delete",
    .summary = "delete a consumer group",
    .usage = LINES("pyralog group delete GROUP"),
    .about = LINES("Deletes a group and its committed offsets. The group must have no members."),
    COMMON_OPTIONS(group_table),
    .operand = "GROUP",
    .examples = LINES("pyralog group delete billing"),
    .run = delete_run,
};
