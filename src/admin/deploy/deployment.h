/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A deployment: the topics, tables, users, ACLs and schemas that a node's configuration declares.
 *
 * Applying it only adds what the cluster lacks. It never changes or deletes what exists, because
 * every node applies its own copy at every start, and that copy may be older than an operator's
 * last change. A difference is reported instead.
 *
 * The deployment is validated in two steps, both before the first change. deployment_load makes the
 * checks that need no cluster, and deployment_apply begins with those that do.
 *
 * Threads: one at a time. All functions block.
 */
#pragma once

#include "admin/acl_rule.h"
#include "client/admin/topics.h"
#include "config/errors.h"
#include "config/keys.h"
#include "metadata/topic_settings.h"
#include "schema/codec/json_tree.h"

/* In each of the following structs, `place` is the item's location in the configuration, for error
 * messages. */

struct declared_topic {
    struct declared_topic *next;
    const char *place;
    const char *name;
    uint32_t partition_count;    /* The number of partitions; 0 selects the default. */
    uint32_t replication_factor; /* The number of replicas; 0 selects the default. */
    /* The value of each setting; NULL if it is not declared. */
    const char *configs[TOPIC_CONFIG_COUNT];
};

struct declared_user {
    struct declared_user *next;
    const char *place;
    const char *name;
    char *password;
};

struct declared_schema {
    struct declared_schema *next;
    const char *place;
    const char *subject;
    /* The body of the REST request that registers the schema, without the versions of its
     * references. */
    struct json_node *request;
    int64_t version; /* The version that the registry has for it; 0 if there is none. */
};

struct deployment {
    struct region region; /* Owns the memory of all the lists below. */
    struct declared_topic *topics;
    struct declared_user *users;
    struct acl_list acls;
    struct declared_schema *schemas; /* The schemas, in order: each refers only to earlier ones. */
};

struct deployment_sources {
    const struct config *config; /* The node's configuration, already validated. */
    struct topic_defaults defaults;
    const char *config_name;  /* The configuration file, or "". */
    struct bytes config_text; /* The contents of the configuration file. */
    /* KAFKA_CREATE_TOPICS, or NULL: items of the form NAME:PARTITIONS:REPLICAS[:POLICY]. */
    const char *create_topics;
    /* The characters that separate the items of `create_topics`. NULL: a comma. */
    const char *separator;
};

/** Read and check the topics, users, ACLs and schemas that the node's configuration declares,
 * including the files that it names. Mistakes are added to @problems. *@ret_deployment is NULL if
 * nothing is declared. Free it with deployment_free. */
enum pyr_err deployment_load(const struct deployment_sources *sources,
                             struct config_problems *problems,
                             struct deployment **ret_deployment,
                             struct pyr_error *reterr);

/** Erase the passwords in @deployment, and free it. NULL does nothing. */
void deployment_free(struct deployment *deployment);

/** Fill @ret_change with the request that creates @topic. The result points into @topic. */
void declared_topic_change(const struct declared_topic *topic,
                           struct client_topic_change *ret_change);

/** Return the schema of @subject in @deployment, or NULL. */
struct declared_schema *deployment_find_schema(const struct deployment *deployment,
                                               struct bytes subject);

struct deployment_target {
    struct pyr_client *client; /* A client that is allowed to do everything. */
    /* The schema registry's URL; NULL: the one that the cluster advertises. */
    const char *registry_url;
    /** Open a client that logs in with @login. NULL if the cluster has no logins. */
    enum pyr_err (*open_client)(void *ctx,
                                const struct client_login *login,
                                struct pyr_client **ret_client,
                                struct pyr_error *reterr);
    void *ctx;
};

struct deployment_gap {
    uint32_t missing_count; /* Declared items that the cluster lacks. */
    struct node_id controller;
};

/** Count the items of @deployment that the cluster @target lacks, without changing anything.
 * @reporter is used only to ask whether to stop. */
enum pyr_err deployment_compare(struct deployment *deployment,
                                const struct deployment_target *target,
                                const struct reporter *reporter,
                                struct deployment_gap *ret_gap,
                                struct pyr_error *reterr);

/** Create the items of @deployment that the cluster @target lacks. Each created item is reported to
 * @reporter as a result, which is a string. An existing item that differs from its declaration
 * causes a warning. After an error, the call can be repeated. */
enum pyr_err deployment_apply(struct deployment *deployment,
                              const struct deployment_target *target,
                              const struct reporter *reporter,
                              struct pyr_error *reterr);
