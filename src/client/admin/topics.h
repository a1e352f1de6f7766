/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates and alters topics, for the public API, the CLI and the HTTP API. The functions are
 * thread-safe, and block.
 */
#pragma once

#include "client/client.h"
#include "wire/topic_row.h"

/* The arguments for creating or altering a topic. A partition count or replication factor of 0
 * selects the default for a new topic, and leaves the value of an existing topic unchanged. */
struct client_topic_change {
    const char *name;
    uint32_t partition_count;
    /* The number of replicas. Changing it resets the topic's write and read quorum sizes to their
     * defaults, unless `configs` sets them. */
    uint32_t replication_factor;
    bool unclean_election; /* Allow unclean leader elections. Applies only to a new topic. */
    /* Alter the topic only if its metadata still has this version; 0 skips the check. */
    uint64_t version;
    bool may_exist; /* Creating an existing topic succeeds, and changes nothing. */

    /* The settings to change, filled in by the functions below. The struct must not be copied
     * afterward. */
    struct wire_config_change configs[TOPIC_CONFIG_COUNT];
    uint32_t config_count;
    char numbers[TOPIC_CONFIG_COUNT][sizeof "-9223372036854775808."];
};

/** Make @change set @key to @text, which must outlive it, or reset @key if @text is NULL. The last
 * call for a key wins. */
void client_topic_set(struct client_topic_change *change, enum topic_config key, const char *text);

/** Like client_topic_set, for a value that is given as a @number. */
void client_topic_set_number(struct client_topic_change *change,
                             enum topic_config key,
                             int64_t number);

/** Like client_topic_set, but do not override @key if the topic already has the value @text, for
 * example by default. */
void client_topic_ensure(struct client_topic_change *change,
                         enum topic_config key,
                         const char *text);

/** Like client_topic_ensure, for a value that is given as a @number, which may be PYR_FOREVER. */
void client_topic_ensure_number(struct client_topic_change *change,
                                enum topic_config key,
                                uint64_t number);

/** Like client_topic_set, for the setting @name. PYR_ERR_INVALID: there is no such setting. */
enum pyr_err client_topic_set_named(struct client_topic_change *change,
                                    struct bytes name,
                                    const char *text,
                                    struct pyr_error *reterr);

/** Create a topic, and wait until it accepts appends. The errors are those of pyr_topic_create. */
enum pyr_err client_topic_create(struct client *client,
                                 const struct client_topic_change *change,
                                 struct pyr_error *reterr);

/** Alter a topic, and wait until new partitions accept appends and new indexes can be scanned.
 * The errors are those of pyr_topic_alter, and PYR_ERR_CONDITION for another `version`. */
enum pyr_err client_topic_alter(struct client *client,
                                const struct client_topic_change *change,
                                struct pyr_error *reterr);

/** Like pyr_topic_delete, but fail with PYR_ERR_NOT_FOUND unless the topic still has the @id. */
enum pyr_err client_topic_delete_by_id(struct client *client,
                                       const char *name,
                                       const struct topic_id *id,
                                       struct pyr_error *reterr);

/** Like pyr_topic_restore, but select among the deleted topics of that @name by @id, which is in
 * hexadecimal. */
enum pyr_err client_topic_restore_by_id(struct client *client,
                                        const char *name,
                                        const char *id,
                                        struct pyr_error *reterr);
