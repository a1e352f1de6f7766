/* SPDX-License-Identifier: Apache-2.0 */
#include "server/oauth.h"

#include <errno.h>

#include "base/time_units.h"
#include "client/client.h"
#include "io/system.h"
#include "security/tls_context.h"
#include "transport/http_client.h"

#define REFRESH_NS     (300 * NS_PER_S)
#define OAUTH_RETRY_NS (10 * NS_PER_S)
/* The shortest pause between two fetches. Any client can ask for one with a forged token. */
#define PAUSE_NS NS_PER_S

enum { OAUTH_TIMEOUT_MS = 5000, DOCUMENT_BYTES_MAX = 256 << 10, HTTP_STATUS_OK = 200 };

static_assert(JWT_USER_BYTES == WIRE_USER_BYTES_MAX + 1, "the user of a token fits in a login");

struct oauth {
    struct io *io;
    const struct config_node *config;
    struct logger *logger;
    struct tls_context
        *tls; /* NULL unless the URL starts with https and auth.oauth.ca_file is set. */
    pthread_t thread;
    atomic_bool is_stopping;
    atomic_bool has_keys;
    uint8_t document[DOCUMENT_BYTES_MAX + 1];

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t changed;
    struct jwt_keys *keys;
    uint64_t fetched_ns; /* When the fetch of `keys` began. */
    uint64_t wanted_ns;  /* When a login last asked for an unknown key. */
};

static bool is_stopping(void *ctx)
{
    return ((struct oauth *)ctx)->is_stopping;
}

static enum pyr_err fetch_keys(struct oauth *oauth,
                               struct jwt_keys **ret_keys,
                               struct pyr_error *reterr)
{
    const char *url = oauth->config->oauth_jwks_url;
    bool is_file = !strstr(url, "://");
    FILE *file =
        is_file ? fopen(url, "re") : fmemopen(oauth->document, sizeof oauth->document, "w");
    if (!file) {
        return err_set_errno(reterr, errno, "open '%s'", url);
    }
    struct http_call call = {.tls = oauth->tls,
                             .ca_file = "",
                             .url = url,
                             .timeout_ms = OAUTH_TIMEOUT_MS,
                             .out = file,
                             .out_bytes_max = DOCUMENT_BYTES_MAX,
                             .is_canceled = is_stopping,
                             .ctx = oauth};
    enum pyr_err err = is_file ? PYR_OK : http_call(&call, reterr);
    size_t bytes =
        is_file ? fread(oauth->document, 1, DOCUMENT_BYTES_MAX, file) : (size_t)ftell(file);
    (void)fclose(file);
    TRY(err);
    if (!is_file && call.status != HTTP_STATUS_OK) {
        return err_set(reterr, PYR_ERR_IO, "%s: HTTP status %u", url, call.status);
    }
    return jwt_keys_parse((struct bytes){oauth->document, MIN(bytes, DOCUMENT_BYTES_MAX)}, ret_keys,
                          reterr);
}

static void *refresh_run(void *ctx)
{
    struct oauth *oauth = ctx;
    for (bool has_succeeded = false; !oauth->is_stopping;) {
        uint64_t start_ns = io_now_mono_ns(oauth->io);
        struct jwt_keys *keys = nullptr;
        struct pyr_error error;
        if (fetch_keys(oauth, &keys, &error) != PYR_OK && !oauth->is_stopping) {
            LOG(oauth->logger, LOGGER_WARNING, "oauth_keys_failed",
                LOGGER_STRING("reason", error.message),
                LOGGER_STRING(
                    "action",
                    "any previous keys stay in use; check auth.oauth.jwks_url and the issuer"));
        } else if (keys &&
                   (!has_succeeded || jwt_keys_count(keys) != jwt_keys_count(oauth->keys))) {
            LOG(oauth->logger, LOGGER_INFO, "oauth_keys_loaded",
                LOGGER_NUMBER("usable_keys", jwt_keys_count(keys)));
        }
        has_succeeded = keys != nullptr;
        uint64_t end_ns = io_now_mono_ns(oauth->io);
        uint64_t delay_ns = keys ? REFRESH_NS : OAUTH_RETRY_NS;
        (void)pthread_mutex_lock(&oauth->lock);
        if (keys) {
            jwt_keys_free(oauth->keys);
            oauth->keys = keys;
            oauth->has_keys = true;
            oauth->fetched_ns = start_ns;
        }
        while (!oauth->is_stopping &&
               client_cond_wait(&oauth->changed, &oauth->lock,
                                end_ns + (oauth->wanted_ns > start_ns ? PAUSE_NS : delay_ns))) {
        }
        (void)pthread_mutex_unlock(&oauth->lock);
    }
    return nullptr;
}

bool oauth_lacks_keys(const struct oauth *oauth)
{
    return oauth && !oauth->has_keys;
}

struct jwt_verdict oauth_verify(void *ctx, struct bytes token, uint64_t since_ns, char *ret_user)
{
    struct oauth *oauth = ctx;
    const struct config_node *config = oauth->config;
    const struct jwt_rules rules = {config->oauth_issuer, config->oauth_audience,
                                    config->oauth_user_claim};

    (void)pthread_mutex_lock(&oauth->lock);
    struct jwt_verdict verdict =
        jwt_verify(oauth->keys, &rules, token, io_now_wall_ms(oauth->io), ret_user);
    verdict.lacks_key = verdict.lacks_key && oauth->fetched_ns < since_ns;
    if (verdict.lacks_key) {
        oauth->wanted_ns = io_now_mono_ns(oauth->io);
        (void)pthread_cond_signal(&oauth->changed);
    }
    (void)pthread_mutex_unlock(&oauth->lock);
    return verdict;
}

enum pyr_err oauth_open(struct io *io,
                        const struct config_node *config,
                        struct logger *logger,
                        struct oauth **ret_oauth,
                        struct pyr_error *reterr)
{
    struct tls_context *tls = nullptr;
    if (strncmp(config->oauth_jwks_url, "https://", 8) == 0 && config->oauth_ca_file[0]) {
        const struct tls_options options = {.files.ca = config->oauth_ca_file};
        TRY_WRAP(tls_context_open(&options, &tls, reterr), reterr, "auth.oauth.ca_file");
    }
    struct oauth *oauth = io_alloc(io, sizeof *oauth, alignof(struct oauth));
    int error = ENOMEM;
    if (oauth) {
        oauth->io = io;
        oauth->config = config;
        oauth->logger = logger;
        oauth->tls = tls;
        (void)pthread_mutex_init(&oauth->lock, nullptr);
        client_cond_init(&oauth->changed);
        error = kernel_thread_start(&oauth->thread, "pyr-oauth", refresh_run, oauth);
    }
    if (error != 0) {
        tls_context_release(tls);
        io_free(io, oauth);
        return err_set_errno(reterr, error, "start fetching the OAuth issuer's keys");
    }
    *ret_oauth = oauth;
    return PYR_OK;
}

void oauth_close(struct oauth *oauth)
{
    if (!oauth) {
        return;
    }
    (void)pthread_mutex_lock(&oauth->lock);
    oauth->is_stopping = true;
    (void)pthread_cond_signal(&oauth->changed);
    (void)pthread_mutex_unlock(&oauth->lock);
    (void)pthread_join(oauth->thread, nullptr);
    jwt_keys_free(oauth->keys);
    tls_context_release(oauth->tls);
    io_free(oauth->io, oauth);
}
