/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A backup directory, and the state that `pyralog backup create`, `verify` and `restore` share.
 *
 *      manifest.json      the last complete run: topics, settings, group offsets and data files
 *      manifest.partial   the progress of a run that has not completed
 *      data/N.batches     consecutive record batches of one partition, as a consumer receives them;
 *                         one of these files has the users, quotas and ACLs instead
 *
 * A data file is synced before a manifest names it, and never changes afterward. A manifest is
 * replaced by a rename. A crash at any point therefore leaves the last complete backup intact.
 *
 * The manifest is kept in memory as its JSON tree. Running out of memory ends the command, which
 * can be resumed. See docs/reference/formats/backup.md.
 *
 * Threads: the main thread only.
 */
#pragma once

#include <cjson/cJSON.h>

#include "cli/common/session.h"

#define BACKUP_MANIFEST "manifest.json"
#define BACKUP_PARTIAL  "manifest.partial"

enum { BACKUP_FORMAT = 1 };

struct backup_options {
    struct args_list topics; /* Empty for all topics. */
    int64_t file_bytes;
    int64_t replicas; /* 0: as in the backup, but at most the number of nodes. */
    const char *until;
    bool may_replace;
    bool may_resume;
    bool includes_deleted;
};

/* One run of a backup command. */
struct backup {
    struct backup_options options;
    struct cli_session *session; /* `verify` has no client. */
    const char *dir;
    cJSON *manifest;
    int64_t until_ms;

    uint64_t records; /* Processed since the last backup_report. */
    uint64_t bytes;
    uint64_t progress_done; /* The work done so far, in any unit. */
    uint64_t progress_total;
    uint64_t progress_due_ns;
};

/* -- Commands -- */

/** Copy to the directory whatever it lacks of the cluster's topics and group offsets. */
MUST_CHECK enum pyr_err backup_create(struct backup *backup, struct pyr_error *reterr);

/** Load the manifest, and check every data file of the selected topics. Prints each damaged file,
 * and then returns PYR_ERR_CORRUPT. If @reports, also prints a line for each intact topic. */
MUST_CHECK enum pyr_err backup_verify(struct backup *backup,
                                      bool reports,
                                      struct pyr_error *reterr);

/** Verify the backup, and then restore the selected topics into the cluster. */
MUST_CHECK enum pyr_err backup_restore(struct backup *backup, struct pyr_error *reterr);

/** Fetch from the leader of @partition without waiting, with the offset, epoch, size and
 * `cleaned_to` of @fetch. The caller must release @ret_call, even after an error. */
MUST_CHECK enum pyr_err backup_fetch(struct backup *backup,
                                     struct client_partition *partition,
                                     struct wire_fetch fetch,
                                     struct client_call *ret_call,
                                     struct pyr_error *reterr);

/** Return the request that appends the restored @batch if @partition ends at its base offset. */
struct client_request backup_append_request(struct client *client,
                                            struct client_partition *partition,
                                            struct client_stream *stream,
                                            struct bytes batch);

/* -- Users, quotas and ACLs -- */

/** Return the manifest's entry for the file of users, quotas and ACLs, or NULL if the backup has
 * none. */
const cJSON *backup_access_file(const struct backup *backup);

/** Copy the users, quotas and ACLs from the cluster. If the caller is not a superuser, only print a
 * warning. */
MUST_CHECK enum pyr_err backup_access_copy(struct backup *backup, struct pyr_error *reterr);

/** Read and check the users, quotas and ACLs, unless --topic is given. If @restores, also store
 * them in the cluster. If @reports, print how many there are. */
MUST_CHECK enum pyr_err backup_access_load(struct backup *backup,
                                           bool restores,
                                           bool reports,
                                           struct pyr_error *reterr);

/* -- Output -- */

/** Return whether the command line selects the topic @name. */
bool backup_is_selected(const struct backup *backup, const char *name);

/** Add @done to the progress, and show it with @verb and @topic if stderr is a terminal. */
void backup_progress(struct backup *backup, const char *verb, const char *topic, uint64_t done);

/** Print how many records and bytes of @topic were processed, and reset these counts. */
void backup_report(struct backup *backup, const char *verb, const cJSON *topic);

/** Print @error. If @is_failure, the command continues, but fails in the end. */
void backup_warn(struct backup *backup, const struct pyr_error *error, bool is_failure);

/* -- The manifest -- */

/** Return the field @name of @object, or NULL. @object may be NULL. */
cJSON *manifest_get(const cJSON *object, const char *name);

/** Return the first element of the array or object @name in @object, or NULL. */
cJSON *manifest_first(const cJSON *object, const char *name);

/** Return the integer field @name of @object, or 0 if it is missing. */
int64_t manifest_number(const cJSON *object, const char *name);

/** Return the string field @name of @object, or "" if it is missing. */
const char *manifest_text(const cJSON *object, const char *name);

/** Set the field @name of @parent to @item, or append @item to the array @parent if @name is NULL.
 * Takes ownership of @item, and returns it. */
cJSON *manifest_set(cJSON *parent, const char *name, cJSON *item);

/** Set the field @name of @object to @value. */
void manifest_set_number(cJSON *object, const char *name, int64_t value);

/** Return the `configs` of @topic as a new JSON object. */
cJSON *manifest_of_configs(const struct wire_topic *topic);

/** Return @settings as a new JSON object. */
cJSON *manifest_of_settings(const struct wire_settings *settings);

/** Return the settings of @topic, which point into it. */
struct wire_settings manifest_settings(const cJSON *topic);

/** Read and check the manifest file @name. The caller must free it with cJSON_Delete. Errors:
 * PYR_ERR_NOT_FOUND, PYR_ERR_CORRUPT, PYR_ERR_VERSION and those of the file system. */
MUST_CHECK enum pyr_err manifest_load(const struct backup *backup,
                                      const char *name,
                                      cJSON **ret_manifest,
                                      struct pyr_error *reterr);

/** Durably store the manifest as BACKUP_PARTIAL. If @is_complete, also rename that file to
 * BACKUP_MANIFEST. */
MUST_CHECK enum pyr_err manifest_save(const struct backup *backup,
                                      bool is_complete,
                                      struct pyr_error *reterr);

/* -- Data files -- */

struct backup_path {
    char text[PATH_BYTES_MAX];
};

/** Return the path of @name in the backup directory. */
struct backup_path backup_path(const struct backup *backup, const char *name);

/** Check the checksums of @batches, and that their offsets increase from *@offset on. Advances
 * *@offset past them, and stores the header of the last batch, if any, in @ret_last. Counts the
 * records and bytes in @backup. Returns PYR_ERR_CORRUPT. */
MUST_CHECK enum pyr_err backup_check_batches(struct backup *backup,
                                             struct bytes batches,
                                             int64_t *offset,
                                             struct batch_header *ret_last,
                                             struct pyr_error *reterr);

/** Durably write @batches to a new data file, and add it to @partition in the manifest. */
MUST_CHECK enum pyr_err backup_file_write(struct backup *backup,
                                          cJSON *partition,
                                          struct bytes batches,
                                          struct pyr_error *reterr);

/** Read the data file that the manifest's entry @file describes, and check its size and checksum.
 * The caller must io_free() @ret_batches->data. An error names the file. */
MUST_CHECK enum pyr_err backup_file_read(const struct backup *backup,
                                         const cJSON *file,
                                         struct bytes_mut *ret_batches,
                                         struct pyr_error *reterr);

/** Remove the data files that the manifest does not name. */
MUST_CHECK enum pyr_err backup_remove_unused(const struct backup *backup, struct pyr_error *reterr);
