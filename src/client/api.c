/* SPDX-License-Identifier: Apache-2.0 */
#include "client/api.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/reserved.h"
#include "base/time_units.h"
#include "client/profile.h"
#include "io/fork_guard.h"
#include "io/io.h"

/* Free @client, which may be partly initialized. */
static void api_client_free(struct pyr_client *client)
{
    client_close(client->client);
    io_destroy(client->owns_io ? client->io : nullptr);
    fork_guard_free(client->fork_mark);
    (void)pthread_mutex_destroy(&client->lock);
    (void)pthread_mutex_destroy(&client->handles_lock);
    free(client);
}

static enum pyr_err api_client_init(struct pyr_client *client,
                                    const struct api_client_setup *setup,
                                    const struct pyr_client_options *options,
                                    struct pyr_error *reterr)
{
    const struct io_options io_options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};

    TRY(fork_guard_create(&client->fork_mark, reterr));
    client->io = setup->io;
    client->owns_io = !setup->io;
    if (client->owns_io) {
        TRY(io_create(&io_options, &client->io, reterr));
    }
    const struct client_options inner = {.io = client->io,
                                         .addresses = setup->addresses,
                                         .name = options->name,
                                         .tls = setup->tls,
                                         .login = *setup->login,
                                         .logger = options->logger,
                                         .logger_ctx = options->logger_ctx,
                                         .connections = options->connections,
                                         .timeout_ms = options->timeout_ms,
                                         .memory_bytes_max = options->memory_bytes_max,
                                         /* Avoid the nng backend: its threads outlive the client,
                                          * and it aborts a forked child that opens a client. */
                                         .backend = TRANSPORT_BACKEND_SOCKET};
    return client_open(&inner, &client->client, reterr);
}

enum pyr_err api_client_create(const struct api_client_setup *setup,
                               const struct pyr_client_options *options,
                               struct pyr_client **ret_client,
                               struct pyr_error *reterr)
{
    const struct pyr_client_options defaults = {0};
    const struct pyr_client_options *given = options ? options : &defaults;

    if (given->connections > CLIENT_CONNECTIONS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "too many connections per node: %u (maximum %d)",
                       given->connections, CLIENT_CONNECTIONS_MAX);
    }
    struct pyr_client *client = calloc(1, sizeof *client);
    if (!client) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a client");
    }
    (void)pthread_mutex_init(&client->lock, nullptr);
    (void)pthread_mutex_init(&client->handles_lock, nullptr);
    enum pyr_err err = api_client_init(client, setup, given, reterr);
    if (err != PYR_OK) {
        api_client_free(client);
        return err;
    }
    *ret_client = client;
    return PYR_OK;
}

enum pyr_err api_client_open(const char *addresses,
                             const struct pyr_client_options *options,
                             const struct client_login *login,
                             struct tls_context *tls,
                             struct pyr_client **ret_client,
                             struct pyr_error *reterr)
{
    const struct api_client_setup setup = {.addresses = addresses, .login = login, .tls = tls};

    return api_client_create(&setup, options, ret_client, reterr);
}

static enum pyr_err open_with_profile(struct client_profile *profile,
                                      struct profile_storage *storage,
                                      const struct pyr_client_options *options,
                                      struct pyr_client **ret_client,
                                      struct pyr_error *reterr)
{
    struct tls_context *tls = nullptr;
    TRY(client_profile_load(profile, storage, reterr));
    TRY(tls_context_open(&(struct tls_options){.files = profile->tls}, &tls, reterr));
    enum pyr_err err =
        api_client_open(profile->addresses, options, &profile->login, tls, ret_client, reterr);
    tls_context_release(tls);
    return err;
}

enum pyr_err pyr_client_open(const char *addresses,
                             const struct pyr_client_options *options,
                             struct pyr_client **ret_client,
                             struct pyr_error *reterr)
{
    const struct pyr_client_options given = options ? *options : (struct pyr_client_options){0};
    TRY(RESERVED_CHECK(&given, reterr));
    struct client_profile profile = {
        .path = given.profile,
        .addresses = addresses,
        .tls = {given.tls_ca_file, given.tls_cert_file, given.tls_key_file},
        .login = {given.user, given.password, given.mechanism, .token = given.token}};
    struct profile_storage storage;
    enum pyr_err err = open_with_profile(&profile, &storage, &given, ret_client, reterr);
    secret_erase(storage.secret, sizeof storage.secret);
    return err;
}

/* Return PYR_ERR_INVALID, and name the oldest handle, if @client has any. */
static enum pyr_err check_no_handles(struct pyr_client *client, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;

    (void)pthread_mutex_lock(&client->handles_lock);
    const struct api_handle *handle = LIST_FRONT(&client->handles, struct api_handle, node);
    if (handle && handle->name) {
        err = err_set(reterr, PYR_ERR_INVALID, "cannot close the client: first close its %s '%s'",
                      handle->kind, handle->name);
    } else if (handle) {
        err = err_set(reterr, PYR_ERR_INVALID, "cannot close the client: first close its %s",
                      handle->kind);
    }
    (void)pthread_mutex_unlock(&client->handles_lock);
    return err;
}

enum pyr_err pyr_client_close(struct pyr_client *client, struct pyr_error *reterr)
{
    if (!client) {
        return PYR_OK;
    }
    TRY(api_check_fork(client, reterr));
    TRY(check_no_handles(client, reterr));
    TRY(client_check_unused(client->client, reterr));
    api_client_free(client);
    return PYR_OK;
}

void api_client_close(struct pyr_client *client)
{
    enum pyr_err err = pyr_client_close(client, nullptr);
    ASSERT(err != PYR_ERR_INVALID);
}

void pyr_client_cancel(struct pyr_client *client)
{
    if (api_check_fork(client, nullptr) != PYR_OK) {
        return;
    }
    client_abort(client->client);
    (void)pthread_mutex_lock(&client->handles_lock);
    LIST_FOREACH (node, &client->handles) {
        struct api_handle *handle = container_of(node, struct api_handle, node);
        if (handle->on_cancel) {
            handle->on_cancel(handle->ctx);
        }
    }
    (void)pthread_mutex_unlock(&client->handles_lock);
}

void pyr_client_stat(struct pyr_client *client, struct pyr_client_stats *ret_stat)
{
    *ret_stat = (struct pyr_client_stats){0};
    if (api_check_fork(client, nullptr) == PYR_OK) {
        *ret_stat = client_stat(client->client);
    }
}

/* -- Shared helpers -- */

void api_handle_add(struct pyr_client *client, struct api_handle *handle)
{
    (void)pthread_mutex_lock(&client->handles_lock);
    list_push_back(&client->handles, &handle->node);
    (void)pthread_mutex_unlock(&client->handles_lock);
}

void api_handle_remove(struct pyr_client *client, struct api_handle *handle)
{
    (void)pthread_mutex_lock(&client->handles_lock);
    if (list_is_linked(&handle->node)) {
        list_remove(&handle->node);
    }
    (void)pthread_mutex_unlock(&client->handles_lock);
}

enum pyr_err api_check_fork(const struct pyr_client *client, struct pyr_error *reterr)
{
    if (!fork_guard_is_owner(client->fork_mark)) {
        return err_set(reterr, PYR_ERR_FORKED,
                       "this client was opened before a fork, in another process");
    }
    return PYR_OK;
}

enum pyr_err api_check_topic(const char *name, struct pyr_error *reterr)
{
    size_t bytes = name ? strlen(name) : 0;

    if (bytes == 0 || bytes > TOPIC_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "topic name must be 1 to %d bytes long, not %zu",
                       TOPIC_NAME_BYTES_MAX, bytes);
    }
    return PYR_OK;
}

enum pyr_err api_topic_open(struct pyr_client *client,
                            const char *name,
                            struct client_topic **ret_topic,
                            struct pyr_error *reterr)
{
    TRY(api_check_fork(client, reterr));
    return client_topic_open(client->client, name, 0, ret_topic, reterr);
}

enum pyr_err api_partition_open(struct pyr_client *client,
                                const char *name,
                                uint32_t number,
                                struct client_topic **ret_topic,
                                struct client_partition **ret_partition,
                                struct pyr_error *reterr)
{
    TRY(api_topic_open(client, name, ret_topic, reterr));
    uint32_t count = client_topic_partitions(client->client, *ret_topic);
    if (number >= count) {
        return err_set(reterr, PYR_ERR_INVALID, "topic '%s' has partitions 0 to %u", name,
                       count - 1);
    }
    *ret_partition = client_topic_partition(client->client, *ret_topic, number);
    return PYR_OK;
}

void api_callback_enter(struct pyr_client *client, struct callback_thread *callback_thread)
{
    callback_thread->thread = pthread_self();
    (void)pthread_mutex_lock(&client->lock);
    list_push_front(&client->callback_threads, &callback_thread->node);
    (void)pthread_mutex_unlock(&client->lock);
}

void api_callback_exit(struct pyr_client *client, struct callback_thread *callback_thread)
{
    (void)pthread_mutex_lock(&client->lock);
    list_remove(&callback_thread->node);
    (void)pthread_mutex_unlock(&client->lock);
}

bool api_is_in_callback(struct pyr_client *client)
{
    (void)pthread_mutex_lock(&client->lock);
    struct list_node *node = list_first(&client->callback_threads);
    while (node && !pthread_equal(container_of(node, struct callback_thread, node)->thread,
                                  pthread_self())) {
        node = list_next(&client->callback_threads, node);
    }
    (void)pthread_mutex_unlock(&client->lock);
    return node != nullptr;
}

uint64_t api_deadline_ns(const struct pyr_client *client, int64_t timeout_ms)
{
    uint64_t now_ns = io_now_mono_ns(client->io);
    uint64_t left_ms = (IO_TIME_NEVER - now_ns) / NS_PER_MS;

    bool is_endless = timeout_ms < 0 || (uint64_t)timeout_ms >= left_ms;
    return is_endless ? IO_TIME_NEVER : now_ns + ((uint64_t)timeout_ms * NS_PER_MS);
}
