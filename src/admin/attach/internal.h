/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of `cluster attach`, and what it has found in the object store.
 */
#pragma once

#include "admin/attach/attach.h"
#include "admin/attach/scan.h"
#include "kv/skiplist.h"
#include "metadata/records.h"
#include "tier/index.h"

enum { ID_BYTES = 2 * CLUSTER_ID_BYTES, TAIL_BYTES_MAX = 2048 };

/* An object that fails verification is downloaded again, because it may be intact in the store and
 * only corrupted in transit. */
enum { DOWNLOAD_ATTEMPTS = 2 };

/* What the object store's list of keys shows about one partition. */
struct listed_partition {
    enum { LISTED_NOTHING, LISTED_ONLY_OBJECTS, LISTED_MANIFEST } content;
    /* The unique part of the key of the partition's newest manifest, or zero if it has none. */
    struct tier_stamp manifest;
};

struct saved_topic {
    struct saved_topic *next;
    struct topic_id id;
    /* What the object store's list of keys shows, by partition number. */
    struct listed_partition *listed;
    int32_t listed_count;
    /* Identifies the last cluster that wrote a manifest of this topic, by its number in the
     * sequence of the object store's owners. */
    uint32_t generation;
    /* How often tiering had been turned on or off, according to the newest of the manifests that
     * the last owner of the object store wrote. */
    uint32_t phase;
    bool is_deleted;
    bool is_ours;                 /* A leader of this cluster has written a manifest. */
    const struct wire_topic *row; /* The topic with this id in the cluster, or NULL. */
    char id_text[ID_BYTES + 1];
    char name[TOPIC_NAME_BYTES_MAX + 1]; /* The topic's name; empty if no manifest is intact. */
    const char *target;                  /* The name to attach it under, or NULL to leave it out. */
    struct pyr_error obstacle;
    /* The topic's description from its newest manifest, as name=value strings that each end with a
     * NUL. */
    char tail[TAIL_BYTES_MAX];
};

struct attach {
    struct pyr_client *api;
    struct client *client;
    struct io *io;
    const struct view *view; /* A snapshot of this cluster, before any topic was attached. */
    struct reporter reporter;
    const struct attach_options *options;
    struct object_store *store;
    /* This cluster's number in the sequence of the object store's owners. It is chosen before the
     * cluster has become the owner. */
    uint32_t generation;
    bool is_owner;
    struct saved_topic *topics;
    struct attach_scan scan;
    /* At least one of the topics to attach contains transactional records. */
    bool has_transactions;
    /* A registry without schemas, which names the object store's former owners and their ids. */
    struct kv_map former_registry;
    struct pyr_error schema_error; /* As in struct attach_outcome. */
    char id[ID_BYTES + 1];
    char keys[OBJECT_LIST_MAX][OBJECT_KEY_BYTES];
    uint8_t data[TIER_MANIFEST_BYTES_MAX];
    uint8_t copy[TIER_MANIFEST_BYTES_MAX];
};

/* -- saved_topics.c -- */

/** Find out whether this cluster owns the object store, and set its generation. */
enum pyr_err attach_read_owners(struct attach *attach, struct pyr_error *reterr);

/** Return the value of @name in the @tail of a saved topic, or "" if it has none. */
const char *saved_tail_text(const char *tail, const char *name);

/** Like saved_tail_text(), for a number. A missing one is 0. */
int64_t saved_tail_number(const char *tail, const char *name);

/** Return whether @tail describes a later topic than @other, or a later version of the same one. */
bool saved_tail_is_newer(const char *tail, const char *other);

/** Read the newest manifest of partition @number of @topic. If the store has nothing of that
 * partition, return an empty manifest. */
enum pyr_err attach_read_manifest(struct attach *attach,
                                  const struct saved_topic *topic,
                                  int32_t number,
                                  struct tier_index *ret_index,
                                  struct pyr_error *reterr);

/** Free attach->topics, and leave that list empty. */
void attach_free_topics(struct attach *attach);

/** Replace attach->topics with the topics that the object store has now. */
enum pyr_err attach_read_topics(struct attach *attach, struct pyr_error *reterr);
