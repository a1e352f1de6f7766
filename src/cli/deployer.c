/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/deployer.h"

#include <stdlib.h>

#include "base/time_units.h"
#include "client/api.h"
#include "config/validate.h"
#include "io/system.h"
#include "security/credential.h"

/* The pauses after an error that means "not yet", and after any other. */
#define DEPLOY_WAIT_NS  (NS_PER_S / 4)
#define DEPLOY_RETRY_NS (10 * NS_PER_S)

/* How long a node waits for the controller to create another missing item. */
#define DEPLOY_CONTROLLER_WAIT_NS (3 * NS_PER_S)

enum pyr_err deployer_load(const struct args_command *command,
                           struct settings *settings,
                           bool has_kafka_variables,
                           struct deployment **ret_deployment,
                           struct pyr_error *reterr)
{
    const struct deployment_sources sources = {
        .config = &settings->loaded.config,
        .defaults = settings_topic_defaults(&settings->loaded.config),
        .config_name = settings->file_name,
        .config_text = {settings->file_text, settings->file_bytes},
        .create_topics = has_kafka_variables ? getenv("KAFKA_CREATE_TOPICS") : nullptr,
        .separator = getenv("KAFKA_CREATE_TOPICS_SEPARATOR")};
    struct deployment *deployment = nullptr;

    TRY(deployment_load(&sources, &settings->problems, &deployment, reterr));
    if (settings->problems.count > 0) {
        deployment_free(deployment);
        return config_args_report(command, &settings->problems, reterr);
    }
    *ret_deployment = deployment;
    return PYR_OK;
}

static void log_created(void *ctx, const void *result)
{
    const struct deployer *deployer = ctx;

    LOG(deployer->logger, LOGGER_INFO, "deployment_created", LOGGER_STRING("item", result));
}

static void log_difference(void *ctx, enum notice_kind, const struct pyr_error *notice)
{
    const struct deployer *deployer = ctx;

    LOG(deployer->logger, LOGGER_WARNING, "deployment_differs",
        LOGGER_STRING("text", notice->message));
}

static bool is_deployer_stopping(void *ctx)
{
    const struct deployer *deployer = ctx;

    return deployer->is_stopping;
}

static enum pyr_err open_own_client(void *ctx,
                                    const struct client_login *login,
                                    struct pyr_client **ret_client,
                                    struct pyr_error *reterr)
{
    const struct deployer *deployer = ctx;

    return server_open_client(deployer->server, login, ret_client, reterr);
}

/* Sleep for @pause_ns. Return false if the deployer is stopped first. */
static bool pause_deployer(struct deployer *deployer, uint64_t pause_ns)
{
    uint64_t until_ns = kernel_now_mono_ns(nullptr) + pause_ns;

    (void)pthread_mutex_lock(&deployer->lock);
    while (!deployer->is_stopping &&
           client_cond_wait(&deployer->wakeup, &deployer->lock, until_ns)) {
    }
    (void)pthread_mutex_unlock(&deployer->lock);
    return !deployer->is_stopping;
}

/* Let the controller's node create the missing items first. Adding a user, an ACL or a schema also
 * succeeds if it exists, so nodes that did it at once would each report it as their own. Stop
 * waiting if there is no progress, because that node may have an older deployment, or none. */
static enum pyr_err await_controller_deployment(struct deployer *deployer,
                                                const struct deployment_target *target,
                                                const struct reporter *reporter,
                                                struct pyr_error *reterr)
{
    struct deployment_gap gap;
    uint32_t last_count = 0;
    uint64_t deadline_ns = 0;

    TRY(deployment_compare(deployer->deployment, target, reporter, &gap, reterr));
    while (gap.missing_count > 0 && gap.controller.value != deployer->config->node_id) {
        uint64_t now_ns = kernel_now_mono_ns(nullptr);
        if (gap.missing_count != last_count) {
            last_count = gap.missing_count;
            deadline_ns = now_ns + DEPLOY_CONTROLLER_WAIT_NS;
        } else if (now_ns >= deadline_ns) {
            break;
        }
        TRY(deployment_compare(deployer->deployment, target, reporter, &gap, reterr));
        /* The pause comes last, so that the newest items reach this node before it is ready. */
        if (!pause_deployer(deployer, DEPLOY_WAIT_NS)) {
            return err_set(reterr, PYR_ERR_CLOSED, "the node is stopping");
        }
    }
    return PYR_OK;
}

static enum pyr_err attempt_deployment(struct deployer *deployer, struct pyr_error *reterr)
{
    const struct reporter reporter = {.ctx = deployer,
                                      .on_notice = log_difference,
                                      .on_result = log_created,
                                      .is_interrupted = is_deployer_stopping};
    const char *listener = server_http_address(deployer->server);
    char url[2 * CONFIG_TEXT_BYTES_MAX];

    /* The advertised address may work only from outside, so it is used only if a certificate must
     * name it. */
    if (config_is_wildcard(listener)) {
        (void)snprintf(url, sizeof url, "http://%s%s", listener[0] == '[' ? "[::1]" : "127.0.0.1",
                       strrchr(listener, ':'));
    } else {
        (void)snprintf(url, sizeof url, "http://%s", listener);
    }
    const struct deployment_target target = {
        .client = deployer->client,
        .registry_url = deployer->config->tls_cert_file[0] ? nullptr : url,
        .open_client = deployer->config->auth_enabled ? open_own_client : nullptr,
        .ctx = deployer};
    if (deployer->has_peers) {
        TRY(await_controller_deployment(deployer, &target, &reporter, reterr));
    }
    return deployment_apply(deployer->deployment, &target, &reporter, reterr);
}

static void finish_deployment(struct deployer *deployer)
{
    deployer->is_deploying = false;
    LOG(deployer->logger, LOGGER_INFO, "deployment_applied",
        LOGGER_STRING("text", "all declared items exist"));
}

static void *run_deployer(void *ctx)
{
    struct deployer *deployer = ctx;
    struct pyr_error logged = {.code = PYR_OK};
    struct pyr_error error;

    for (bool is_first = true;; is_first = false) {
        enum pyr_err err = attempt_deployment(deployer, &error);
        bool is_waiting =
            err == PYR_ERR_BUSY || err == PYR_ERR_TIMEOUT || err == PYR_ERR_OUTCOME_UNKNOWN;
        if (err == PYR_OK) {
            finish_deployment(deployer);
        } else if (!deployer->is_stopping && strcmp(error.message, logged.message) != 0) {
            LOG(deployer->logger, is_waiting ? LOGGER_WARNING : LOGGER_ERROR,
                is_waiting ? "deployment_waiting" : "deployment_failed",
                LOGGER_STRING("reason", error.message));
            logged = error;
        }
        if (is_first && deployer->on_first_attempt) {
            deployer->on_first_attempt(deployer->ctx);
        }
        if (err != PYR_OK && !is_waiting && deployer->on_failure) {
            deployer->on_failure(deployer->ctx, &error);
            break;
        }
        if (err == PYR_OK ||
            !pause_deployer(deployer, is_waiting ? DEPLOY_WAIT_NS : DEPLOY_RETRY_NS)) {
            break;
        }
    }
    (void)pthread_mutex_lock(&deployer->lock);
    api_client_close(deployer->client);
    deployer->client = nullptr;
    (void)pthread_mutex_unlock(&deployer->lock);
    deployment_free(deployer->deployment);
    deployer->deployment = nullptr;
    return nullptr;
}

static enum pyr_err open_admin_client(struct deployer *deployer, struct pyr_error *reterr)
{
    char password[SECRET_BYTES_MAX];
    struct client_login login = {0};

    if (deployer->config->auth_enabled) {
        TRY(secret_read_file(deployer->config->admin_password_file, password, reterr));
        login = (struct client_login){.user = "admin", .password = password};
    }
    enum pyr_err err = open_own_client(deployer, &login, &deployer->client, reterr);
    secret_erase(password, sizeof password);
    return err;
}

enum pyr_err deployer_start(struct deployer *deployer,
                            struct server *server,
                            struct pyr_error *reterr)
{
    deployer->server = server;
    TRY(open_admin_client(deployer, reterr));
    (void)pthread_mutex_init(&deployer->lock, nullptr);
    client_cond_init(&deployer->wakeup);
    int error = kernel_thread_start(&deployer->thread, "pyr-deployer", run_deployer, deployer);
    deployer->has_thread = error == 0;
    return err_check_errno(reterr, error, "start the thread that applies the deployment");
}

void deployer_stop(struct deployer *deployer)
{
    if (deployer->has_thread) {
        (void)pthread_mutex_lock(&deployer->lock);
        deployer->is_stopping = true;
        if (deployer->client) {
            client_abort(deployer->client->client);
        }
        (void)pthread_cond_signal(&deployer->wakeup);
        (void)pthread_mutex_unlock(&deployer->lock);
        (void)pthread_join(deployer->thread, nullptr);
        deployer->has_thread = false;
    }
    api_client_close(deployer->client);
    deployer->client = nullptr;
    deployment_free(deployer->deployment);
    deployer->deployment = nullptr;
}
