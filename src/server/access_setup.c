/* SPDX-License-Identifier: Apache-2.0 */
#include "server/access_setup.h"

/* The rate limit of the audit log for each kind of event. Changes have no limit. */
enum { AUDIT_LINES_PER_SECOND = 1000 };

static void audit(void *ctx,
                  enum audit_event event,
                  const char *user,
                  const char *address,
                  const char *text)
{
    static const char *const names[] = {[AUDIT_LOGIN] = "login",
                                        [AUDIT_LOGIN_FAILED] = "login_failed",
                                        [AUDIT_ACCESS_DENIED] = "access_denied",
                                        [AUDIT_ACCESS_CHANGE] = "access_change",
                                        [AUDIT_CHANGE] = "change"};
    bool is_refusal = event == AUDIT_LOGIN_FAILED || event == AUDIT_ACCESS_DENIED;
    const struct logger_field fields[] = {LOGGER_STRING("user", user),
                                          LOGGER_STRING("address", address),
                                          LOGGER_STRING("text", text),
                                          {.kind = LOGGER_KIND_END}};
    if (event == AUDIT_ACCESS_CHANGE || event == AUDIT_CHANGE) {
        /* With a rate limit, a user could hide one change behind many harmless ones. */
        logger_write_unlimited(ctx, LOGGER_INFO, names[event], fields);
    } else {
        logger_write(ctx, is_refusal ? LOGGER_WARNING : LOGGER_INFO, names[event], fields);
    }
}

static uint32_t audit_backlog(void *ctx)
{
    return logger_backlog(ctx);
}

static enum pyr_err load_admin(struct access_control *control,
                               const char *path,
                               struct pyr_error *reterr)
{
    char password[SECRET_BYTES_MAX];
    enum pyr_err err = secret_read_file(path, password, reterr);
    for (size_t index = 0; index < 2 && err == PYR_OK; index++) {
        enum credential_type type = index == 0 ? CREDENTIAL_SHA_256 : CREDENTIAL_SHA_512;
        if (!credential_from_password(type, bytes_of_text(password), &control->admin[index])) {
            err = err_set(reterr, PYR_ERR_NO_MEMORY, "cannot hash the password");
        }
    }
    secret_erase(password, sizeof password);
    control->has_admin = err == PYR_OK;
    if (err != PYR_OK) {
        err_wrap(reterr, "auth.admin_password_file");
    }
    return err;
}

enum pyr_err server_access_open(struct server_access *access,
                                struct io *io,
                                const struct config_node *config,
                                struct logger *logger,
                                struct pyr_error *reterr)
{
    struct access_control *control = &access->control;
    const struct logger_options options = {.file = config->audit_file,
                                           .level = LOGGER_INFO,
                                           .format = LOGGER_JSON,
                                           .node = config->node_id,
                                           .lines_per_second = AUDIT_LINES_PER_SECOND};
    enum pyr_err err = PYR_OK;
    if (config->audit_file[0]) {
        err = logger_open(io, &options, &access->audit_file, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "log.audit_file");
        return err;
    }
    control->is_enabled = config->auth_enabled;
    control->has_tls = config->tls_cert_file[0] != '\0';
    pacer_init(&control->pacer, (uint32_t)config->host_handshake_rate, PACER_CLIENT_BURST_NS);
    control->requires_cert = config->tls_require_client_cert;
    control->super_users = config->super_users;
    control->audit = config->auth_enabled || access->audit_file ? audit : nullptr;
    control->audit_backlog = audit_backlog;
    control->ctx = access->audit_file ? access->audit_file : logger;
    control->reauthenticate_ms = (uint32_t)config->reauthenticate_ms;
    if (config->oauth_jwks_url[0]) {
        TRY(oauth_open(io, config, logger, &access->oauth, reterr));
        control->verify_token = oauth_verify;
        control->issuer = access->oauth;
    }
    if (config->admin_password_file[0]) {
        TRY(load_admin(control, config->admin_password_file, reterr));
    }
    return PYR_OK;
}
