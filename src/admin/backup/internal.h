/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of a backup, and the state that the parts of the backup engine share.
 *
 *      runs/N.json        a complete run: topics, settings, group offsets and data files
 *      manifest.json      a copy of the last complete run
 *      manifest.partial   the progress of a run that has not completed
 *      data/N.batches     consecutive record batches of one partition, as a consumer receives them;
 *                         other such files have commit markers, or the users, quotas and ACLs
 *
 * A data file is synced before a manifest names it, and never changes afterward. A manifest is
 * replaced atomically. A crash at any point therefore leaves the last complete backup intact.
 *
 * S3 has no locks, so two commands may attempt the same run. Neither overwrites a data file, and
 * only one can create runs/N.json. Only that one deletes files, and only those with numbers below
 * its `next_file`, which no later run writes.
 *
 * The manifest is kept in memory as its JSON tree. Running out of memory ends the command, which
 * can be resumed. See docs/reference/formats/backup.md.
 *
 * Threads: `backup create` has several, which hold `lock` except while they transfer records.
 */
#pragma once

#include <cjson/cJSON.h>
#include <pthread.h>

#include "admin/backup/backup.h"
#include "client/admin/topics.h"
#include "record/batch.h"

#define BACKUP_MANIFEST "manifest.json"
#define BACKUP_PARTIAL  "manifest.partial"

enum { BACKUP_FORMAT = 1 };

struct backup {
    struct backup_options options;
    struct reporter reporter;
    struct io *io;
    struct client *client; /* The cluster's client; NULL while listing or verifying. */
    struct object_store *store;
    bool is_s3;
    /* The user is a superuser, so ACLs hide no topics. Set by backup_access_copy. */
    bool is_superuser;
    pthread_mutex_t lock;
    cJSON *manifest;
    /* With --as, which restores a topic under a new name: the cluster still has the topic under its
     * old name. */
    bool has_original;
    /* Indexed by data file number, below `file_count`: whether the file was already verified as
     * part of a newer backup version. */
    const bool *is_verified;
    uint64_t file_count;
    /* Collects schema ids while a restore verifies the records; otherwise NULL. */
    struct backup_schemas *schemas;

    /* The records and bytes processed since the last call of backup_report(). */
    struct backup_totals totals;
    uint64_t progress_done; /* The work done so far, in any unit. */
    uint64_t progress_total;
};

/* -- Verifying and fetching -- */

/** Load the manifest of the backup run that the options select. Returns PYR_ERR_NOT_FOUND if that
 * run lacks a topic that the options name. */
enum pyr_err backup_load_selected(struct backup *backup, struct pyr_error *reterr);

/** Load the manifest of the selected backup run, and verify its files as backup_verify_files
 * does. */
enum pyr_err backup_verify(struct backup *backup, bool reports, struct pyr_error *reterr);

/** Check every data file of the selected topics in the manifest. Warns of each damaged file, and
 * then returns PYR_ERR_CORRUPT. If @reports, also reports each intact topic. */
enum pyr_err backup_verify_files(struct backup *backup, bool reports, struct pyr_error *reterr);

/** Remove each selected topic that has a damaged or missing file from the manifest. */
enum pyr_err backup_discard_damaged(struct backup *backup, struct pyr_error *reterr);

/** Fetch from the leader of @partition without waiting for new records. @fetch supplies the offset,
 * the epoch, the size limit and `cleaned_to`. The caller must release @ret_call, even after an
 * error. */
enum pyr_err backup_fetch(struct backup *backup,
                          struct client_partition *partition,
                          struct wire_fetch fetch,
                          struct client_call *ret_call,
                          struct pyr_error *reterr);

/* -- Users, quotas and ACLs -- */

/** Return the manifest's entry for the file of users, quotas and ACLs, or NULL if the backup has
 * none. */
const cJSON *backup_access_file(const struct backup *backup);

/** Copy the users, quotas and ACLs from the cluster to the backup. Only a superuser may read them;
 * for any other user, this warns and succeeds. */
enum pyr_err backup_access_copy(struct backup *backup, struct pyr_error *reterr);

/** Read and check the users, quotas and ACLs in the backup; does nothing if --topic is given. If
 * @restores, also store them in the cluster. If @reports, report how many there are. */
enum pyr_err backup_access_load(struct backup *backup,
                                bool restores,
                                bool reports,
                                struct pyr_error *reterr);

/* -- Selecting and reporting -- */

/** Return whether the option --topic names the topic @name. Without that option, return true. */
bool backup_is_named(const struct backup *backup, const char *name);

/** Like backup_is_named, but also return true for the schema registry's topic, which is processed
 * along with any other topic unless schemas are skipped. */
bool backup_is_selected(const struct backup *backup, const char *name);

/** Return whether a restore includes the manifest's entry @topic, which may be NULL. A topic that
 * was deleted from the backed-up cluster is restored only on request, and the schema registry
 * is not restored as a topic. */
bool backup_is_wanted(const struct backup *backup, const cJSON *topic);

/** Add @done units of work to the progress of the operation, and report the progress. */
void backup_advance(struct backup *backup,
                    enum backup_activity activity,
                    const char *topic,
                    uint64_t done);

/** Report how many records and bytes of @topic were processed, and reset these counts. */
void backup_report(struct backup *backup, enum backup_action action, const cJSON *topic);

/** Report @error. If @is_failure, the operation continues, but counts as failed. */
void backup_warn(const struct backup *backup, const struct pyr_error *error, bool is_failure);

/* -- The manifest -- */

/** Return the field @name of @object, or NULL. @object may be NULL. */
cJSON *manifest_get(const cJSON *object, const char *name);

/** Return the first element of the array or object @name in @object, or NULL. */
cJSON *manifest_first(const cJSON *object, const char *name);

/** Return the integer field @name of @object, or 0 if it is missing. */
int64_t manifest_number(const cJSON *object, const char *name);

/** Return the string field @name of @object, or "" if it is missing. */
const char *manifest_text(const cJSON *object, const char *name);

/** Return whether the field @name of @object holds @id, in hex digits. @object may be NULL. */
bool manifest_has_id(const cJSON *object, const char *name, struct wire_uuid id);

/** Set the field @name of @parent to @item, or append @item to the array @parent if @name is NULL.
 * Takes ownership of @item, and returns it. */
cJSON *manifest_set(cJSON *parent, const char *name, cJSON *item);

/** Set the field @name of @object to @value. */
void manifest_set_number(cJSON *object, const char *name, int64_t value);

/** Return a new JSON object for the manifest's field "configs" of @topic: its settings as text,
 * under their Kafka names. */
cJSON *manifest_of_configs(const struct wire_topic *topic);

/** Return a new JSON object for the manifest's field "settings" of @topic: its replication factor
 * and the effective values of its main settings, even if they are defaults. */
cJSON *manifest_of_settings(const struct wire_topic *topic);

/** Add the setting @key to @change, if the manifest's entry @topic has it in its field "settings".
 * @change may then point into @topic. */
void manifest_take_setting(const cJSON *topic,
                           enum topic_config key,
                           struct client_topic_change *change);

/** Read and check the manifest file @name. The caller must free it with cJSON_Delete. Errors:
 * PYR_ERR_NOT_FOUND, PYR_ERR_CORRUPT, PYR_ERR_VERSION and those of the file system. */
enum pyr_err manifest_load(const struct backup *backup,
                           const char *name,
                           cJSON **ret_manifest,
                           struct pyr_error *reterr);

/** Like manifest_load(), for the completed backup version number @run, or for the latest one if
 * @run is 0. */
enum pyr_err manifest_load_run(const struct backup *backup,
                               int64_t run,
                               cJSON **ret_manifest,
                               struct pyr_error *reterr);

/** Durably store backup->manifest as the file @name. If @is_exclusive and that file exists with
 * other contents, return PYR_ERR_EXISTS instead of replacing it. */
enum pyr_err manifest_save(const struct backup *backup,
                           const char *name,
                           bool is_exclusive,
                           struct pyr_error *reterr);

/** Complete the new backup version (run) by storing its manifest in runs/. Returns PYR_ERR_LOCKED
 * if another command has completed a version with the same number first. */
enum pyr_err manifest_commit(const struct backup *backup, struct pyr_error *reterr);

/* -- Data files -- */

enum backup_file_kind { BACKUP_DATA, BACKUP_RUN };

/** Return an object store request with @verb for one file of the backup. @kind says whether it is a
 * data file or a manifest, and @number is the number in its name. */
struct object_request backup_request(enum object_verb verb,
                                     enum backup_file_kind kind,
                                     int64_t number);

/** Check the checksums of @batches, and that their offsets increase from *@offset on. Advances
 * *@offset past them, and stores the header of the last batch, if any, in @ret_last. Counts the
 * records and bytes in @totals. Returns PYR_ERR_CORRUPT if a check fails. */
enum pyr_err backup_check_batches(struct backup_totals *totals,
                                  struct bytes batches,
                                  int64_t *offset,
                                  struct batch_header *ret_last,
                                  struct pyr_error *reterr);

/** Durably write @batches to a new data file, and list that file in the manifest's entry
 * @partition. @end is the offset that follows the batches. Releases backup->lock while it
 * writes. */
enum pyr_err backup_file_write(struct backup *backup,
                               cJSON *partition,
                               struct bytes_mut batches,
                               int64_t end,
                               struct pyr_error *reterr);

/** Read the data file that the manifest's entry @file describes, and check its size and checksum.
 * The caller must io_free() @ret_batches->data. An error names the file. */
enum pyr_err backup_file_read(const struct backup *backup,
                              const cJSON *file,
                              struct bytes_mut *ret_batches,
                              struct pyr_error *reterr);

/** After manifest_commit(), remove the backup versions (runs) that are too old to keep, and then
 * the data files that no remaining version needs. If a data file of the new version is missing,
 * remove nothing and return PYR_ERR_CORRUPT. */
enum pyr_err backup_remove_unused(const struct backup *backup, struct pyr_error *reterr);
