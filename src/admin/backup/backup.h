/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates, lists, verifies and restores a backup in a directory or an S3 bucket, and repairs
 * damaged partitions from it. Each `pyralog backup create` adds a run: a numbered, restorable state
 * that shares its data files with the earlier runs.
 *
 * The reporter receives struct backup_progress and struct backup_result.
 *
 * Threads: all functions block. An open backup serves one operation, once.
 */
#pragma once

#include "admin/engine.h"
#include "client/api.h"
#include "objstore/objstore.h"

enum { BACKUP_THREADS_MAX = 64 };

/* The options of backup_open(). The strings must outlive the backup. */
struct backup_options {
    struct object_store_options store;
    struct name_list topics; /* The topics to process; empty for all topics. */
    bool skips_schemas;      /* Leave out the schema registry. */
    /* The number of the backup version to use; 0: the latest, or all of them when verifying. */
    int64_t run;

    /* For backup_create. */
    int64_t file_bytes;
    int64_t thread_count;
    int64_t txn_wait_ns;
    /* The number of backup versions to keep; 0: the same number as last time. */
    int64_t keep_count;
    bool may_replace;
    bool may_repair;

    /* For backup_restore. */
    const char *new_name; /* A new name for the topic, if `topics` has only one; or NULL. */
    /* The replication factor; 0: as in the backup, but at most the number of nodes. */
    int64_t replicas;
    /* The time to restore to: each partition ends before its first newer batch. INT64_MAX restores
     * everything. */
    int64_t until_ms;
    bool may_resume;
    bool keeps_attached;
    bool includes_deleted;
    /* Allow restoring a schema under an id that belonged to a permanently deleted schema in the
     * cluster. */
    bool may_reuse_schema_ids;

    /* For backup_fill. */
    bool accepts_loss; /* Give up corrupt records that the backup lacks, instead of failing. */
};

enum backup_activity {
    BACKUP_COPYING,
    BACKUP_WAITING, /* Waiting for records that are not committed yet. */
    BACKUP_VERIFYING,
    BACKUP_RESTORING,
};

struct backup_progress {
    enum backup_activity activity;
    const char *topic;
    /* The bytes processed since the last result, such as a finished topic, was reported. */
    uint64_t bytes;
    uint64_t done; /* The work done so far, in the same unit as `total`. */
    uint64_t total;
};

struct backup_totals {
    uint64_t records;
    uint64_t bytes;
};

enum backup_action {
    BACKUP_COPIED,
    BACKUP_VERIFIED,
    BACKUP_RESTORED,
    BACKUP_RESUMED, /* An interrupted restore was completed. The totals omit what it had written. */
    /* Only the group offsets were restored, because `pyralog cluster attach` had already recovered
     * the topic's records from tiered storage. */
    BACKUP_RESTORED_OFFSETS,
    BACKUP_LISTED,
    BACKUP_FILLED,
};

struct backup_result {
    enum { BACKUP_RESULT_TOPIC, BACKUP_RESULT_ACCESS, BACKUP_RESULT_RUN } kind;

    enum backup_action action;

    union {
        struct backup_topic_result {
            const char *name;
            uint32_t partition_count;
            struct backup_totals totals;
            int64_t time_ms; /* When the topic was backed up. */
        } topic;

        struct backup_access_result {
            uint64_t credential_count;
            uint64_t quota_count;
            uint64_t acl_count;
        } access;

        struct backup_run_result {
            int64_t number;
            int64_t time_ms; /* When this backup version was completed, or 0 if that is unknown. */
            uint32_t topic_count;
        } run;
    } as;
};

struct backup;

/** Prepare to work with the backup at the URL in @options. This checks the URL, but does not
 * contact the store. The caller must call backup_close. */
enum pyr_err backup_open(struct io *io,
                         const struct backup_options *options,
                         struct reporter reporter,
                         struct backup **ret_backup,
                         struct pyr_error *reterr);

/** Free @backup. */
void backup_close(struct backup *backup);

/** Create or update the backup: copy the records and group offsets that it does not have yet from
 * the cluster that @api is connected to. */
enum pyr_err backup_create(struct backup *backup, struct pyr_client *api, struct pyr_error *reterr);

/** Report each run (restorable state) that the backup keeps, through the reporter. */
enum pyr_err backup_list(struct backup *backup, struct pyr_error *reterr);

/** Verify the files of the backup run that the options select, or else of every run. Each damaged
 * file is reported as a notice. */
enum pyr_err backup_verify_runs(struct backup *backup, struct pyr_error *reterr);

/** Verify the backup, and then restore the selected topics into the cluster of @api. */
enum pyr_err backup_restore(struct backup *backup,
                            struct pyr_client *api,
                            struct pyr_error *reterr);

/** Repair the selected topics in the cluster of @client: replace damaged records that no replica
 * has intact with their copies from the backup. Reports the result for each topic. */
enum pyr_err backup_fill(struct backup *backup, struct client *client, struct pyr_error *reterr);
