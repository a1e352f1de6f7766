/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of `backup create`, which create.c and copy.c share.
 */
#pragma once

#include "admin/backup/commits.h"
#include "admin/backup/internal.h"

/* The progress of copying one topic. */
struct topic_copy {
    const char *name;
    const struct wire_topic *row;
    struct client_topic *open;
    cJSON *entry;
    cJSON *last_started; /* The manifest entry of the partition that was started last. */
    uint32_t started_count;
    uint32_t done_count;
    struct backup_totals totals;
    bool replaces; /* Discard the topic's old copy. */
    /* Why the copy failed. PYR_ERR_CONDITION: the topic has diverged from its earlier backup.
     * PYR_ERR_NOT_FOUND: the topic was just deleted. */
    struct pyr_error error;
};

struct creation {
    struct backup *backup;
    struct pyr_client *api;
    struct client_call metadata; /* Holds the cluster's topics for the whole run. */
    /* Maps each topic's name to its consumer groups' offsets, as JSON. */
    cJSON *group_offsets;
    cJSON *share_offsets; /* Maps each topic's name to its share groups' offsets, as JSON. */
    cJSON *live;          /* Maps each topic of the cluster to its index in the metadata. */
    cJSON *previous;      /* The manifest of the last complete run, or NULL. */
    struct commit_search search;
    uint64_t save_due_ns;
    uint64_t txn_deadline_ns; /* No partition waits for an open transaction after this time. */
    /* The topics to copy. It has two slots per topic, because --replace may queue a topic again. */
    struct topic_copy *queue;
    uint32_t queued_count;
    uint32_t started_count; /* The number of topics whose partitions have all been started. */
    uint32_t done_count;
    struct pyr_error error; /* The first error that stops all threads, or PYR_OK. */
};

/* The progress of copying one partition. */
struct copy {
    const char *topic;
    const struct wire_partition *row;
    struct client_partition *partition;
    cJSON *entry;
    bool is_compacted;
    bool has_transactions;   /* This run has copied a batch that may belong to a transaction. */
    int64_t goal;            /* The high watermark after the group offsets were read, or -1. */
    struct wire_fetch fetch; /* The next fetch. */
    int64_t batch_end;       /* The end offset of the last batch that was copied. */
    bool has_target;         /* A response has set the next two fields. */
    int64_t target;          /* Copy up to this offset. */
    int64_t log_end;         /* The end of the log when `target` was set. */
    int64_t log_start;
    struct bytes_mut pending; /* Fetched batches that are not in a file yet. */
    struct backup_totals totals;
};

/** Copy the records of @copy's partition that the backup lacks, and list their files in its
 * manifest entry. */
enum pyr_err backup_copy_partition(struct creation *creation,
                                   struct copy *copy,
                                   struct pyr_error *reterr);
