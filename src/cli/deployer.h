/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The thread with which `pyralog serve` and `dev` apply a deployment (admin/deploy/deployment.h).
 *
 * It retries until it succeeds. A failure leaves the node running but not ready, because exiting
 * would take a working node out of service for a mistake in a new topic.
 */
#pragma once

#include <pthread.h>

#include "admin/deploy/deployment.h"
#include "cli/common/config_args.h"
#include "server/server.h"

struct deployer {
    /* The caller sets these, and zeroes the rest. */
    struct deployment *deployment; /* The deployer frees it. */
    const struct config_node *config;
    struct logger *logger;
    bool has_peers;            /* Other nodes may be applying the same deployment. */
    _Atomic bool is_deploying; /* True at first. For struct server_options. */
    /** Called on the thread when its first attempt has ended, whether or not it succeeded. May be
     * NULL. */
    void (*on_first_attempt)(void *ctx);
    /** Called on the thread after an @error that waiting is unlikely to cure. The thread then ends
     * instead of retrying. May be NULL. */
    void (*on_failure)(void *ctx, const struct pyr_error *error);
    void *ctx;

    struct server *server;
    pthread_t thread;
    bool has_thread;
    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t wakeup;
    struct pyr_client *client;
    _Atomic bool is_stopping;
};

/** Load the deployment that the valid @settings declare, as deployment_load does. If there are
 * several mistakes, return the last one and print the others. */
enum pyr_err deployer_load(const struct args_command *command,
                           struct settings *settings,
                           bool has_kafka_variables,
                           struct deployment **ret_deployment,
                           struct pyr_error *reterr);

/** Start applying the deployment of @deployer to the cluster of @server. */
enum pyr_err deployer_start(struct deployer *deployer,
                            struct server *server,
                            struct pyr_error *reterr);

/** End the thread of @deployer, if it has one, and free the deployment. Call it before
 * server_stop. */
void deployer_stop(struct deployer *deployer);
