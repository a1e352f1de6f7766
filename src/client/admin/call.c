/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs any operation of wire/ops.def. The operation's row in that file says where its request goes.
 * Fields that many requests have, such as `log` and `timeout_ms`, are looked up by name and filled
 * in here.
 */
#include <stdlib.h>

#include "base/parse.h"
#include "client/api.h"
#include "client/consumer/group_member.h"
#include "client/internal.h"
#include "io/io.h"
#include "wire/ops.h"
#include "wire/schema.h"
#include "wire/text.h"

void client_set_dry_run(struct client *client, bool is_dry_run)
{
    client->is_dry_run = is_dry_run;
}

static enum pyr_err send_request(struct client *client,
                                 struct client_partition *partition,
                                 struct wire_message *message,
                                 struct client_call *call,
                                 struct pyr_error *reterr)
{
    struct wire_uuid *request = wire_field_find(message, "request", WIRE_TYPE_UUID);
    uint32_t *timeout_ms = wire_field_find(message, "timeout_ms", WIRE_TYPE_U32);
    struct log_id *log = wire_field_find(message, "log", WIRE_TYPE_LOG);
    bool *is_dry_run = wire_field_find(message, "is_dry_run", WIRE_TYPE_FLAG);

    if (request) { /* The controller recognizes a retry by this id. */
        const uint64_t random[] = {io_random_seed(client_io(client)),
                                   io_random_seed(client_io(client))};
        memcpy(request->value, random, sizeof request->value);
    }
    if (timeout_ms && *timeout_ms == 0) {
        *timeout_ms = client_request_timeout_ms(client);
    }
    if (log && partition) {
        *log = client_partition_log(client, partition);
    }
    if (is_dry_run && client->is_dry_run) {
        *is_dry_run = true;
    }
    call->partition = partition;
    return client_call_list(client, call, message, reterr);
}

/* Send @message to the coordinator of @group. Only a commit or a reset can create a group. */
static enum pyr_err send_to_coordinator(struct client *client,
                                        struct bytes group,
                                        struct wire_message *message,
                                        struct client_call *call,
                                        struct pyr_error *reterr)
{
    struct client_coordinator coordinator = {0};
    char name[WIRE_NAME_BYTES_MAX + 1];
    (void)snprintf(name, sizeof name, "%.*s", (int)group.count,
                   group.data ? (const char *)group.data : "");

    bool may_create = message->kind == WIRE_OFFSETS_COMMIT || message->kind == WIRE_SHARE_RESET;
    enum pyr_err err = client_find_coordinator(client, name, may_create, 0, &coordinator, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err, "there is no group '%s'", name);
    }
    TRY(err);
    err = send_request(client, coordinator.partition, message, call, reterr);
    client_topic_close(client, coordinator.topic);
    if (err == PYR_ERR_CONDITION && call->response.kind != WIRE_NO_KIND) {
        const uint8_t *verdict = wire_field_find(&call->response, "verdict", WIRE_TYPE_U8);
        if (verdict && *verdict == WIRE_VERDICT_NO_GROUP) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no group '%s'", name);
        }
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "group '%s'", name);
    }
    return err;
}

enum pyr_err client_run(struct client *client,
                        const struct client_route *route,
                        struct wire_message *message,
                        struct client_call *ret_call,
                        struct pyr_error *reterr)
{
    static const enum client_target targets[] = {[WIRE_TO_ANY] = CLIENT_ANY,
                                                 [WIRE_TO_NODE] = CLIENT_NODE,
                                                 [WIRE_TO_CONTROLLER] = CLIENT_CONTROLLER,
                                                 [WIRE_TO_LEADER] = CLIENT_LEADER,
                                                 [WIRE_TO_COORDINATOR] = CLIENT_LEADER};
    const struct wire_op *op = wire_op_of(message->kind);
    const struct client_route to = route ? *route : (struct client_route){0};
    const struct bytes *group = wire_field_find(message, "group", WIRE_TYPE_TEXT);
    struct client_call discarded = {0};
    struct client_call *call = ret_call ? ret_call : &discarded;
    enum pyr_err err;
    ASSERT(op);

    *call = (struct client_call){.target = to.node.value != 0 ? CLIENT_NODE : targets[op->target],
                                 .node = to.node,
                                 .is_idempotent = to.node.value == 0,
                                 .deadline_ns = client_deadline_ns(client, to.timeout_ms)};
    if (op->target == WIRE_TO_COORDINATOR && group && !to.partition) {
        err = send_to_coordinator(client, *group, message, call, reterr);
    } else {
        err = send_request(client, to.partition, message, call, reterr);
    }
    if (!ret_call) {
        client_call_release(client, call);
    }
    return err;
}

/* -- Calling an operation by name -- */

/* The state of one call of pyr_admin_call, which runs an operation that is given by name. */
struct named_call {
    struct wire_arguments arguments;
    struct wire_message message;
    struct client_topic *topic;
    struct client_route route;
    struct client_call call;
    max_align_t rows[512]; /* Storage for the arrays of `message`. */
};

/* Open the partition that the argument "log=TOPIC-NUMBER" names. */
static enum pyr_err open_log(struct pyr_client *client,
                             struct named_call *named,
                             struct pyr_error *reterr)
{
    const char *log = wire_take_argument(&named->arguments, "log=");
    const char *dash = log ? strrchr(log, '-') : nullptr;
    char topic[TOPIC_NAME_BYTES_MAX + 2];
    int64_t number = 0;

    if (!dash ||
        parse_number(dash + 1, (struct parse_range){0, INT32_MAX}, &number, nullptr) != PYR_OK) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the argument 'log' must name a partition, such as orders-0");
    }
    (void)snprintf(topic, sizeof topic, "%.*s", (int)(dash - log), log);
    return api_partition_open(client, topic, (uint32_t)number, &named->topic,
                              &named->route.partition, reterr);
}

static enum pyr_err run_named(struct pyr_client *client,
                              const struct wire_op *op,
                              struct named_call *named,
                              char **ret_json,
                              struct pyr_error *reterr)
{
    struct wire_arena arena = {.data = (uint8_t *)named->rows, .bytes = sizeof named->rows};
    char *text = nullptr;
    size_t bytes = 0;

    named->message.kind = op->request;
    if (op->target != WIRE_TO_COORDINATOR &&
        wire_field_find(&named->message, "log", WIRE_TYPE_LOG)) {
        TRY(open_log(client, named, reterr));
    }
    TRY(wire_parse(&named->arguments, &arena, &named->message, reterr));
    TRY(client_run(client->client, &named->route, &named->message, &named->call, reterr));

    struct json json = json_to_file(open_memstream(&text, &bytes));
    if (json.file) {
        wire_put_json(&named->call.response, &json);
        bool is_complete = !ferror(json.file);
        if (fclose(json.file) == 0 && is_complete) {
            *ret_json = text;
            return PYR_OK;
        }
    }
    free(text);
    return err_set(reterr, PYR_ERR_OUTCOME_UNKNOWN,
                   "%s succeeded, but there is no memory for its result", op->name);
}

enum pyr_err pyr_admin_call(struct pyr_client *client,
                            const char *operation,
                            const char *const *arguments,
                            size_t argument_count,
                            char **ret_json,
                            struct pyr_error *reterr)
{
    const struct wire_op *op = wire_ops;

    TRY(api_check_fork(client, reterr));
    while (!op->is_called_by_name || strcmp(op->name, operation) != 0) {
        if (++op == wire_ops + OP_KIND_COUNT) {
            return err_set(reterr, PYR_ERR_NOT_FOUND,
                           "there is no operation '%.64s'; `pyralog admin` lists them", operation);
        }
    }
    if (argument_count > WIRE_ARGUMENTS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "an operation takes at most %d arguments",
                       WIRE_ARGUMENTS_MAX);
    }
    struct named_call *named = calloc(1, sizeof *named);
    if (!named) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a %s request", operation);
    }
    for (size_t index = 0; index < argument_count; index++) {
        named->arguments.texts[index] = arguments[index];
    }
    enum pyr_err err = run_named(client, op, named, ret_json, reterr);
    client_call_release(client->client, &named->call);
    client_topic_close(client->client, named->topic);
    free(named);
    return err;
}
