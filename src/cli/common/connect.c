/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/connect.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/common/terminal.h"

const char connect_default_address[] = CONNECT_ADDRESS;

enum pyr_err connect_resolve(struct client_profile *profile,
                             struct profile_storage *storage,
                             struct pyr_error *reterr)
{
    profile->addresses =
        profile->addresses == connect_default_address ? nullptr : profile->addresses;
    TRY(client_profile_load(profile, storage, reterr));
    profile->addresses = profile->addresses ? profile->addresses : connect_default_address;
    if (!profile->login.user || profile->login.password) {
        return PYR_OK;
    }
    if (!terminal_read_password("Password", profile->login.user, storage->secret,
                                sizeof storage->secret)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "no password for user '%s'; use --password-file, or enter it on a terminal",
                       profile->login.user);
    }
    profile->login.password = storage->secret;
    return PYR_OK;
}

bool connect_is_not_formed(const struct pyr_error *error)
{
    return strncmp(error->message, WIRE_NOT_FORMED, strlen(WIRE_NOT_FORMED)) == 0;
}

/* Wait until some node serves metadata. Each attempt gets a longer timeout than the one before, so
 * that an attempt eventually lasts long enough for the client to give up on a silent node and try
 * the next. */
static enum pyr_err probe_cluster(struct client *client,
                                  bool waits_until_formed,
                                  struct pyr_error *reterr)
{
    uint64_t deadline_ns = client_deadline_ns(client, 0);
    struct wire_topic_name no_topic = {.name = bytes_of_text("-")};
    struct wire_message message = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &no_topic, .topic_count = 1}};
    struct pyr_error pending = {.code = PYR_OK}; /* The latest "cluster is not formed yet" error. */
    for (uint32_t tries = 1;; tries++) {
        uint64_t probe_ns = client_deadline_ns(client, tries * CONNECT_PROBE_MS);
        bool is_last = probe_ns >= deadline_ns;
        struct client_call call = {.target = CLIENT_ANY,
                                   .is_idempotent = true,
                                   .deadline_ns = is_last ? deadline_ns : probe_ns};
        enum pyr_err err = client_call_sync(client, &call, &message, nullptr, reterr);
        client_call_release(client, &call);
        if (err != PYR_ERR_TIMEOUT && err != PYR_ERR_BUSY) {
            return err;
        }
        if (client_check_addresses(client, reterr) != PYR_OK) {
            return PYR_ERR_UNREACHABLE;
        }
        bool is_not_formed = connect_is_not_formed(reterr);
        is_last = is_last || (is_not_formed && !waits_until_formed);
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

enum pyr_err connect_open(const struct client_profile *profile,
                          const struct pyr_client_options *options,
                          bool waits_until_formed,
                          struct pyr_client **ret_client,
                          struct pyr_error *reterr)
{
    struct tls_context *tls = nullptr;
    struct pyr_client *client = nullptr;
    TRY(tls_context_open(&(struct tls_options){.files = profile->tls}, &tls, reterr));
    enum pyr_err err =
        api_client_open(profile->addresses, options, &profile->login, tls, &client, reterr);
    tls_context_release(tls);
    TRY(err);

    err = probe_cluster(client->client, waits_until_formed, reterr);
    if (err == PYR_OK) {
        *ret_client = client;
        return PYR_OK;
    }
    if (err == PYR_ERR_UNAUTHENTICATED && !profile->login.user && !profile->login.token) {
        err_fill(reterr, err,
                 "the cluster requires a login; use --profile, --user or --token-file");
    } else if (err != PYR_ERR_BUSY && !is_refusal(err)) {
        err_wrap(reterr, "no node can be reached");
    }
    api_client_close(client);
    return err;
}

void connect_add_hint(const struct client_profile *given, struct pyr_error *error)
{
    bool has_files = given->path || given->tls.ca || given->tls.cert || given->tls.key;
    bool has_login = given->login.user || given->password_file || given->token_file;

    /* Do not blame the server address if a node responded, or if another option may be at fault. */
    if (error->code == PYR_ERR_BUSY || is_refusal(error->code) || has_files ||
        (has_login && error->code == PYR_ERR_INVALID)) {
        return;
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
}
