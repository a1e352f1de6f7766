/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The thread that compiles a stored schema again, when a lookup has found that an older version of
 * Pyralog compiled it (schema/host/lookup.c). Each job is a change that the node requests itself.
 */
#include <inttypes.h>

#include "client/consumer/fetcher.h"
#include "io/system.h"
#include "protocol/registry/internal.h"

/* The node runs one job at a time, which SCHEMA_JOB_BYTES_MAX bounds. */
static bool charge_node(void *io, int64_t bytes)
{
    if (bytes > 0 && !budget_admits(io, ACCOUNT_NODE, MEMORY_REQUESTS, (uint64_t)bytes)) {
        return false;
    }
    budget_charge(io, ACCOUNT_NODE, MEMORY_REQUESTS, bytes);
    return true;
}

static enum pyr_err compile_wanted(struct registry_call *call, struct pyr_error *reterr)
{
    return schema_recompile(call, call->registry->compiler.id, reterr);
}

/* After a failure, readers get the old layout, and the next lookup asks again. */
static void run_compiler_job(struct registry *registry)
{
    struct io *io = registry->api->io;
    const struct reader_budget budget = {charge_node, io};
    struct pyr_error error;
    struct http_request *request = io_alloc(io, sizeof *request, alignof(struct http_request));
    if (!request) {
        return;
    }
    *request = (struct http_request){.method = "COMPILE",
                                     .ctx = registry,
                                     .patient_budget = &budget,
                                     .account = ACCOUNT_NODE,
                                     .owner = {"(node)"},
                                     .socket = -1};
    (void)snprintf(request->target, sizeof request->target, "/schemas/ids/%" PRId32,
                   (int32_t)registry->compiler.id);

    if (registry_prepare(request, &error) != PYR_OK ||
        registry_run_change(request->state, compile_wanted, &error) != PYR_OK) {
        http_api_warn(registry->api, "schema_not_compiled", error.message);
    }
    if (request->release) {
        request->release(request->state);
    }
    io_free(io, request);
}

static void *run_compiler(void *ctx)
{
    struct registry *registry = ctx;

    while (!registry->is_closing) {
        if (sem_wait(&registry->wakeup) == 0 && registry->compiler.id != 0) {
            run_compiler_job(registry);
            registry->compiler.id = 0;
        }
    }
    return nullptr;
}

static void wake_compiler(void *ctx)
{
    struct registry *registry = ctx;

    (void)sem_post(&registry->wakeup);
}

enum pyr_err registry_open(struct registry *registry,
                           struct http_api *api,
                           struct broker_node *node,
                           struct pyr_error *reterr)
{
    registry->api = api;
    registry->access = node->access;
    registry->compiler.wake = wake_compiler;
    registry->compiler.ctx = registry;
    (void)pthread_mutex_init(&registry->changes.lock, nullptr);
    (void)pthread_mutex_init(&registry->commits.lock, nullptr);
    (void)sem_init(&registry->wakeup, 0, 0);
    int error = kernel_thread_start(&registry->thread, "pyr-compiler", run_compiler, registry);
    if (error != 0) {
        return err_set_errno(reterr, error, "cannot start the thread that compiles schemas");
    }
    registry->has_thread = true;
    node->schema_compiler = &registry->compiler;
    return PYR_OK;
}

void registry_close(struct registry *registry)
{
    if (registry->has_thread) {
        registry->is_closing = true;
        wake_compiler(registry);
        (void)pthread_join(registry->thread, nullptr);
        (void)sem_destroy(&registry->wakeup);
    }
    api_client_close(registry->client);
}
