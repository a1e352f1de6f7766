/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logs in on each new connection. No call is sent on a connection until its login is complete.
 */
#include <stdio.h>

#include "client/internal.h"
#include "security/scram.h"

/* The timeout of a login. A node delays its response to a failed login, so this must be well above
 * that delay. */
#define LOGIN_NS_MAX (3 * NS_PER_S)

enum pyr_err login_configure(struct client *client,
                             const struct client_login *login,
                             struct pyr_error *reterr)
{
    const char *secret = login->token ? login->token : login->password;
    const char *mechanism = login->mechanism ? login->mechanism : credential_names[1];
    client->relay = login->relay;
    if (!login->user && !secret) {
        return PYR_OK;
    }
    bool has_only_token = login->token && !login->user && !login->password;
    bool has_only_password = !login->token && login->user && login->password;
    if (!has_only_token && !has_only_password) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "to log in, give either a user and a password, or a token");
    }
    bool is_user_too_long = login->user && strlen(login->user) >= sizeof client->user;
    if (strlen(secret) >= sizeof client->secret || is_user_too_long) {
        return err_set(reterr, PYR_ERR_INVALID, "the user name, password or token is too long");
    }
    if (login->token && !client->tls) {
        return err_set(reterr, PYR_ERR_INVALID, "a token is sent only over TLS; give a CA file");
    }
    enum credential_type type =
        strcmp(mechanism, credential_names[1]) == 0 ? CREDENTIAL_SHA_256 : CREDENTIAL_SHA_512;
    if (strcmp(mechanism, credential_names[type]) != 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "unknown mechanism '%s': expected SCRAM-SHA-256 or SCRAM-SHA-512",
                       mechanism);
    }
    client->login_type = login->token ? CREDENTIAL_TOKEN : type;
    memcpy(client->secret, secret, strlen(secret) + 1);
    (void)snprintf(client->caller, sizeof client->caller, "%s", login->caller ? login->caller : "");
    if (login->user) {
        memcpy(client->user, login->user, strlen(login->user) + 1);
    }
    return PYR_OK;
}

struct client_login client_login_of(const struct client *client)
{
    const char *caller = client->caller[0] ? client->caller : nullptr;
    if (client->login_type == CREDENTIAL_TOKEN) {
        return (struct client_login){.token = client->secret, .caller = caller};
    }
    if (client->login_type == 0) {
        return (struct client_login){0};
    }
    return (struct client_login){.user = client->user,
                                 .password = client->secret,
                                 .mechanism = credential_names[client->login_type],
                                 .caller = caller};
}

struct wire_message login_message(const struct client *client, const char *text)
{
    return (struct wire_message){.kind = WIRE_LOGIN,
                                 .version = WIRE_VERSION_MIN,
                                 .as.login = {bytes_of_text(credential_names[client->login_type]),
                                              bytes_of_text(text), bytes_of_text(client->caller)}};
}

const char *login_first_text(const struct client *client, struct scram *scram)
{
    bool is_token = client->login_type == CREDENTIAL_TOKEN;
    if (!is_token && !scram_client_begin(scram, client->user)) {
        return nullptr;
    }
    scram->credential.type = client->login_type;
    return is_token ? client->secret : scram->reply;
}

enum pyr_err login_check_response(const struct client *client,
                                  struct scram *scram,
                                  const struct wire_login_response *response,
                                  bool *ret_is_complete,
                                  struct pyr_error *reterr)
{
    if (response->error != PYR_OK) {
        return err_set(reterr, response->error, "%.*s", (int)response->message.count,
                       (const char *)response->message.data);
    }
    bool is_complete = client->relay != 0 || client->login_type == CREDENTIAL_TOKEN ||
                       scram_client_finish(scram, response->reply);
    bool has_sent_proof = scram->credential.iterations != 0;
    if (!is_complete &&
        (has_sent_proof || !scram_client_prove(scram, client->secret, response->reply))) {
        return err_set(reterr, PYR_ERR_UNAUTHENTICATED,
                       "authentication failed: the node did not prove that it knows the password");
    }
    *ret_is_complete = is_complete;
    return PYR_OK;
}

static enum pyr_err send_message(struct client *client,
                                 struct connection_id connection,
                                 const char *text,
                                 struct pyr_error *reterr)
{
    const struct wire_message message = login_message(client, text);
    return link_send_urgent(client, connection, &message, reterr);
}

enum pyr_err login_begin(struct client *client,
                         struct client_link *link,
                         struct connection_id connection,
                         struct pyr_error *reterr)
{
    if (client->login_type == 0 && client->relay == 0) {
        return PYR_OK;
    }
    link->login = io_alloc(client->io, sizeof *link->login, alignof(struct scram));
    link->login_ns = io_now_mono_ns(client->io) + LOGIN_NS_MAX;
    link->handshake_ns = io_now_mono_ns(client->io) + CLIENT_HANDSHAKE_NS;
    if (link->login && client->relay != 0) {
        /* This client is sandboxed. A relay in its parent process logs in on its behalf, and then
         * sends it the result. */
        return PYR_OK;
    }
    const char *text = link->login ? login_first_text(client, link->login) : nullptr;
    if (!text) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory logging in");
    }
    return send_message(client, connection, text, reterr);
}

void login_end(struct client *client, struct client_link *link)
{
    link->handshake_ns = 0;
    if (link->login) {
        secret_erase(link->login, sizeof *link->login);
        io_free(client->io, link->login);
        link->login = nullptr;
    }
}

enum pyr_err login_continue(struct client *client,
                            struct client_link *link,
                            const struct wire_login_response *response,
                            struct pyr_error *reterr)
{
    bool is_complete = false;

    TRY(login_check_response(client, link->login, response, &is_complete, reterr));
    if (!is_complete) {
        return send_message(client, (struct connection_id){link->connection}, link->login->reply,
                            reterr);
    }
    uint64_t start_ns = MAX(link->login_ns - LOGIN_NS_MAX, client->logged_in_ns);
    client->logged_in_ns = io_now_mono_ns(client->io);
    client->logins_ns += client->logged_in_ns - start_ns;
    login_end(client, link);
    return PYR_OK;
}
