/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SaslHandshake, which chooses a mechanism, and SaslAuthenticate, which carries its messages.
 */
#include "base/time_units.h"
#include "protocol/kafka/session.h"

#define NO_SASL                                                                          \
    "this listener does not use SASL; set security.protocol to PLAINTEXT or SSL in the " \
    "client"

void kafka_handle_sasl_handshake(struct kafka_call *call)
{
    struct kafka_sasl_handshake_response *response = &call->response.sasl_handshake;
    struct kafka_session *session = call_state_of(call)->session;
    const char *const *offered = session_mechanisms(call->session);

    session->is_reauthenticating =
        !session->is_reauthenticating && session->mechanism && call->session->login == LOGIN_DONE &&
        call->version > 0 &&
        bytes_equal(bytes_of_text(session->mechanism), call->request.sasl_handshake.mechanism);
    if (!*offered || (session->mechanism && !session->is_reauthenticating)) {
        response->error_code = KAFKA_ILLEGAL_SASL_STATE;
        kafka_disconnect(
            call,
            *offered
                ? "a connection can repeat only a completed SASL login, with the same mechanism"
                : NO_SASL);
        return;
    }
    struct bytes *names = KAFKA_NEW(call, struct bytes, SESSION_MECHANISMS_MAX);
    response->mechanisms = names;
    for (; *offered; offered++) {
        struct bytes name = bytes_of_text(*offered);
        if (strcmp(*offered, credential_names[CREDENTIAL_TOKEN]) != 0) { /* Kafka has none. */
            names[response->mechanisms_count++] = name;
            bool is_chosen = bytes_equal(name, call->request.sasl_handshake.mechanism);
            session->mechanism = is_chosen ? *offered : session->mechanism;
        }
    }
    session->has_bare_sasl = session->mechanism && call->version == 0;
    if (!session->mechanism) {
        response->error_code = KAFKA_UNSUPPORTED_SASL_MECHANISM;
        kafka_disconnect(call, "unsupported SASL mechanism: use one that this listener offers; by "
                               "default, PLAIN and OAUTHBEARER need TLS");
    }
}

static void on_login(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_sasl_authenticate_response *response = &call->response.sasl_authenticate;
    struct kafka_session *session = call_state_of(call)->session;
    const struct login_op *login = ctx;

    response->auth_bytes = login->result.login_response.reply;
    if (op->status != STATUS_OK) {
        /* Clients give up after an error code, but reconnect if the connection merely closes. */
        call->has_no_response = session->has_bare_sasl || err_can_retry(status_error(op->status));
        response->error_code = op->status == STATUS_UNAUTHENTICATED
                                   ? KAFKA_SASL_AUTHENTICATION_FAILED
                                   : KAFKA_ILLEGAL_SASL_STATE;
        response->error_message = kafka_message_of(op);
        kafka_disconnect(call, op->message);
    }
    if (login->result.login_response.is_complete) {
        uint64_t expires_ns = call->session->expires_ns;
        int64_t left_ms =
            (int64_t)(expires_ns - io_now_mono_ns(io_loop_io(session->loop))) / (int64_t)NS_PER_MS;
        response->session_lifetime_ms = expires_ns != 0 ? MAX(left_ms, 1) : 0;
        session->has_bare_sasl = session->is_reauthenticating = false;
    }
}

void kafka_handle_sasl_authenticate(struct kafka_call *call)
{
    const char *mechanism = call_state_of(call)->session->mechanism;
    if (!mechanism) {
        const char *reason =
            *session_mechanisms(call->session) ? "SaslHandshake must come first" : NO_SASL;
        call->response.sasl_authenticate.error_code = KAFKA_ILLEGAL_SASL_STATE;
        call->response.sasl_authenticate.error_message = bytes_of_text(reason);
        kafka_disconnect(call, reason);
        return;
    }
    struct login_op *login = KAFKA_NEW(call, struct login_op, 1);
    login->op.kind = OP_LOGIN;
    login->is_reauthentication = call_state_of(call)->session->is_reauthenticating;
    login->args.login.mechanism = bytes_of_text(mechanism);
    login->args.login.message = call->request.sasl_authenticate.auth_bytes;
    kafka_submit(call, &login->op, on_login, login);
}
