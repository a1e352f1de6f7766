/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/session.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/system.h"

void cli_apply_common(struct cli_session *session)
{
    const struct common_options *common = &session->args.common;
    int64_t timeout_ns = MIN(MAX(common->limit_ns, common->timeout_ns), CONNECT_TIMEOUT_NS_MAX);
    session->is_json = common->is_json;
    session->timeout_ms =
        (uint32_t)((timeout_ns > 0 ? timeout_ns : CONNECT_TIMEOUT_NS) / NS_PER_MS);
}

int cli_run(const struct args_command *command, int argc, char **argv)
{
    struct cli_session session = {.command = command, .argv = argv, .end = CLIENT_POSITION_END};
    struct pyr_error error = {.code = PYR_OK};
    void *options = calloc(1, MAX(command->values_bytes, 1));
    ASSERT(options);
    if (command->initial_values) {
        memcpy(options, command->initial_values, command->values_bytes);
    }
    int status = args_parse_or_help(command, argc, argv, options, &session.args);
    if (status >= 0) {
        goto done;
    }
    session.options = options;
    cli_apply_common(&session);
    if (command->run(&session, &error) != PYR_OK && !session.has_ended_dry_run) {
        session.status = args_fail(command, &error);
    } else if (session.json.depth > 0) {
        json_finish(&session.json);
    }
    if (session.client) {
        client_call_release(session.client, &session.call);
        client_topic_close(session.client, session.topic);
    }
    free(session.undo_program);
    view_close(session.client, session.view);
    diagnosis_close(session.client, &session.diagnosis);
    api_client_close(session.api);
    if (session.interrupt.message) {
        interrupt_end(&session.interrupt);
    }
    status = args_finish(command, session.status);
done:
    free(options);
    return status;
}

struct json *cli_json(struct cli_session *session)
{
    if (session->is_json && session->json.depth == 0) {
        session->json = json_start(stdout);
    }
    return session->is_json ? &session->json : nullptr;
}

uint64_t cli_limit_from_now(const struct cli_session *session)
{
    int64_t limit_ns = session->args.common.limit_ns;
    return limit_ns > 0 ? kernel_now_mono_ns(nullptr) + (uint64_t)limit_ns : 0;
}

enum pyr_err cli_connect(struct cli_session *session, struct pyr_error *reterr)
{
    const struct pyr_client_options options = {.name = "pyralog",
                                               .timeout_ms = session->timeout_ms};
    struct client_profile profile = session->args.common.profile;
    struct profile_storage storage;
    TRY(connect_resolve(&profile, &storage, reterr));
    uint64_t limit_ns = cli_limit_from_now(session); /* A password prompt does not count. */
    enum pyr_err err =
        connect_open(&profile, &options, !session->fails_if_not_formed, &session->api, reterr);
    secret_erase(storage.secret, sizeof storage.secret);
    if (err != PYR_OK) {
        connect_add_hint(&session->args.common.profile, reterr);
        return err;
    }
    session->client = session->api->client;
    session->io = session->api->io;
    client_set_limit(session->client, limit_ns);
    return PYR_OK;
}

enum pyr_err cli_open_view(struct cli_session *session, const char *name, struct pyr_error *reterr)
{
    TRY(cli_connect(session, reterr));
    return view_open(session->client, name, &session->view, reterr);
}

enum pyr_err cli_catch_interrupt(struct cli_session *session,
                                 const char *message,
                                 struct pyr_error *reterr)
{
    enum pyr_err err = interrupt_begin(&session->interrupt, message, reterr);
    if (err != PYR_OK) {
        session->interrupt.message = nullptr;
    }
    return err;
}

enum pyr_err cli_parse_node(const struct cli_session *session,
                            struct node_id *ret_node,
                            struct pyr_error *reterr)
{
    const struct parse_range ids = {1, EPOCH_NODES - 1};
    int64_t id = 0;
    if (parse_number(session->args.operands[0], ids, &id, reterr) != PYR_OK) {
        err_wrap(reterr, "NODE");
        return PYR_ERR_INVALID;
    }
    ret_node->value = (int32_t)id;
    return PYR_OK;
}

enum pyr_err cli_get_metadata(struct cli_session *session,
                              const char *name,
                              struct pyr_error *reterr)
{
    client_call_release(session->client, &session->call);
    session->metadata = &session->call.response.as.metadata_response;
    return view_get_metadata(session->client, CLIENT_CONTROLLER, 0, name, &session->call, reterr);
}

enum pyr_err cli_open_topic(struct cli_session *session, const char *name, struct pyr_error *reterr)
{
    client_topic_close(session->client, session->topic);
    session->topic = nullptr;
    enum pyr_err err = client_topic_open(session->client, name, 0, &session->topic, reterr);
    if (err == PYR_ERR_NOT_FOUND && strcmp(name, "__consumer_offsets") == 0) {
        return err_set(reterr, err, "only Kafka clients see topic '%s'; use pyralog group describe",
                       name);
    }
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err, "topic '%s' not found; see pyralog topic list", name);
    }
    return err;
}
