/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/connect.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "cli/common/terminal.h"
#include "client/api.h"
#include "io/io.h"

const char connect_default_address[] = CONNECT_ADDRESS;

enum pyr_err connect_resolve(struct connect_options *options,
                             struct profile_storage *storage,
                             struct pyr_error *reterr)
{
    struct client_profile *profile = &options->profile;
    if (options->is_resolved) {
        return PYR_OK;
    }
    profile->addresses = profile->addresses == connect_default_address ? NULL : profile->addresses;
    enum pyr_err err = client_profile_load(profile, storage, reterr);
    profile->addresses = profile->addresses ? profile->addresses : connect_default_address;
    if (err == PYR_OK && profile->login.user && !profile->login.password) {
        profile->login.password = storage->secret;
        if (!terminal_read_password("Password", profile->login.user, storage->secret,
                                    sizeof storage->secret)) {
            err =
                err_set(reterr, PYR_ERR_INVALID,
                        "no password for user '%s'; use --password-file, or enter it on a terminal",
                        profile->login.user);
        }
    }
    options->is_resolved = err == PYR_OK;
    return err;
}

bool connect_is_not_formed(const struct pyr_error *error)
{
    return strncmp(error->message, WIRE_NOT_FORMED, strlen(WIRE_NOT_FORMED)) == 0;
}

/* Wait until some node serves metadata. Each attempt gets a longer timeout than the one before, so
 * that an attempt eventually lasts long enough for the client to give up on a silent node and try
 * the next. */
static enum pyr_err probe_cluster(struct cli_session *reach,
                                  bool waits_for_bootstrap,
                                  struct pyr_error *reterr)
{
    uint64_t deadline_ns = client_deadline_ns(reach->client, 0);
    struct wire_topic_name no_topic = {.name = bytes_of_text("-")};
    struct wire_message message = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &no_topic, .topic_count = 1}};
    struct pyr_error pending = {.code = PYR_OK}; /* The latest "cluster is not formed yet" error. */
    for (uint32_t tries = 1;; tries++) {
        uint64_t probe_ns = client_deadline_ns(reach->client, tries * CONNECT_PROBE_MS);
        bool is_last = probe_ns >= deadline_ns;
        struct client_call call = {.target = CLIENT_ANY,
                                   .is_idempotent = true,
                                   .deadline_ns = is_last ? deadline_ns : probe_ns};
        enum pyr_err err = client_call_sync(reach->client, &call, &message, NULL, reterr);
        client_call_release(reach->client, &call);
        if (err != PYR_ERR_TIMEOUT && err != PYR_ERR_BUSY) {
            return err;
        }
        if (client_check_addresses(reach->client, reterr) != PYR_OK) {
            return PYR_ERR_IO;
        }
        bool is_not_formed = connect_is_not_formed(reterr);
        is_last = is_last || (is_not_formed && !waits_for_bootstrap);
        if (is_not_formed && !is_last && pending.code == PYR_OK && isatty(STDERR_FILENO)) {
            (void)fprintf(stderr, "%s; retrying until --timeout\n", reterr->message);
        }
        if (is_not_formed) {
            pending = *reterr;
        }
        if (is_last) {
            return pending.code != PYR_OK ? err_set(reterr, PYR_ERR_BUSY, "%s", pending.message)
                                          : err;
        }
    }
}

/* Return whether @err comes from a node that was reached, but did not accept the client. */
static bool is_refusal(enum pyr_err err)
{
    return err == PYR_ERR_UNAUTHENTICATED || err == PYR_ERR_DENIED || err == PYR_ERR_UNSUPPORTED;
}

enum pyr_err connect_try(const struct connect_options *options,
                         uint32_t connections,
                         struct cli_session *ret_session,
                         struct pyr_error *reterr)
{
    struct cli_session reach = {.timeout_ms = (uint32_t)(options->timeout_ns / NS_PER_MS),
                                .lists_internal = options->lists_internal,
                                .end = CLIENT_POSITION_END};
    const struct io_options io_options = {.backend = IO_BACKEND_POSIX};
    TRY(io_create(&io_options, &reach.io, reterr));
    struct profile_storage storage;
    struct connect_options resolved = *options;
    const struct client_profile *profile = &resolved.profile;
    enum pyr_err err = connect_resolve(&resolved, &storage, reterr);
    struct client_options client_options = {.io = reach.io,
                                            .addresses = profile->addresses,
                                            .name = "pyralog",
                                            .connections = connections,
                                            .timeout_ms = reach.timeout_ms,
                                            .login = profile->login};
    err = err ? err
              : tls_context_open(&(struct tls_options){.files = profile->tls}, &client_options.tls,
                                 reterr);
    err = err ? err : client_open(&client_options, &reach.client, reterr);
    tls_context_release(client_options.tls);
    secret_erase(storage.secret, sizeof storage.secret);
    if (err == PYR_OK) {
        err = probe_cluster(&reach, !options->fails_if_not_formed, reterr);
        if (err == PYR_ERR_UNAUTHENTICATED && !profile->login.user && !profile->login.token) {
            (void)err_set(reterr, err,
                          "the cluster requires a login; use --profile, --user or --token-file");
        } else if (err != PYR_OK && err != PYR_ERR_BUSY && !is_refusal(err)) {
            err_wrap(reterr, "no node can be reached");
        }
    }
    if (err != PYR_OK) {
        connect_close(&reach);
        return err;
    }
    *ret_session = reach;
    return PYR_OK;
}

enum pyr_err connect_open_client(const struct connect_options *options,
                                 const char *name,
                                 struct pyr_client **ret_client,
                                 struct pyr_error *reterr)
{
    struct pyr_client_options client;
    ASSERT(options->is_resolved);

    pyr_client_options_init(&client);
    client.name = name;
    client.timeout_ms = (uint32_t)(options->timeout_ns / NS_PER_MS);
    client.tls_ca_file = options->profile.tls.ca;
    client.tls_cert_file = options->profile.tls.cert;
    client.tls_key_file = options->profile.tls.key;
    api_options_set_login(&client, options->profile.login);
    return pyr_client_open(options->profile.addresses, &client, ret_client, reterr);
}

int connect_fail(const struct args_command *command,
                 const struct connect_options *options,
                 struct pyr_error *error)
{
    const struct client_profile *given = &options->profile;
    bool has_files = given->path || given->tls.ca || given->tls.cert || given->tls.key;
    bool has_login = given->login.user || given->password_file || given->token_file;

    /* Do not blame the server address if a node responded, or if another option may be at fault. */
    if (error->code == PYR_ERR_BUSY || is_refusal(error->code) || has_files ||
        (has_login && error->code == PYR_ERR_INVALID)) {
        return args_fail(command, error);
    }
    if (error->code != PYR_ERR_INVALID && strcmp(given->addresses, CONNECT_ADDRESS) == 0) {
        /* Add a hint, because this is often the first error that a new user sees. */
        size_t used = strlen(error->message);
        (void)snprintf(error->message + used, sizeof error->message - used,
                       "; start a cluster with pyralog dev, or name one with --server");
    } else { /* Name the option or environment variable that supplied the addresses. */
        err_wrap(error,
                 given->addresses == getenv(CONNECT_VARIABLE) ? CONNECT_VARIABLE : "--server");
    }
    return args_fail(command, error);
}

int connect_open(const struct args_command *command,
                 const struct connect_options *options,
                 struct cli_session *ret_session)
{
    struct pyr_error error;
    enum pyr_err err = connect_try(options, 1, ret_session, &error);
    ret_session->command = command;
    return err == PYR_OK ? -1 : connect_fail(command, options, &error);
}

int connect_check(const struct args_command *command,
                  struct connect_options *options,
                  struct profile_storage *storage)
{
    struct cli_session session = {.command = command};
    struct pyr_error error;
    int status = connect_resolve(options, storage, &error) == PYR_OK
                     ? connect_open(command, options, &session)
                     : args_fail(command, &error);
    connect_close(&session);
    return status;
}

void connect_close(struct cli_session *cli_session)
{
    client_close(cli_session->client);
    io_destroy(cli_session->io);
    *cli_session = (struct cli_session){.command = cli_session->command};
}

enum pyr_err connect_get_metadata(struct cli_session *cli_session,
                                  const char *name,
                                  struct client_call *ret_call,
                                  struct pyr_error *reterr)
{
    return view_get_metadata(cli_session->client, CLIENT_CONTROLLER, 0, name, ret_call, reterr);
}

enum pyr_err connect_open_topic(struct cli_session *cli_session,
                                const char *name,
                                struct client_topic **ret_topic,
                                struct pyr_error *reterr)
{
    enum pyr_err err = client_topic_open(cli_session->client, name, 0, ret_topic, reterr);
    return err == PYR_ERR_NOT_FOUND
               ? err_set(reterr, err, "topic '%s' not found; see pyralog topic list", name)
               : err;
}
