/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores the schemas that the restored records use. If their ids conflict with the cluster's own
 * schemas, the restore is refused.
 *
 * A backup has the registry's table like any other topic. A restore replays that copy in memory,
 * notes the schema ids in the records while it verifies them, and merges those schemas into the
 * cluster's registry before it creates any topic.
 *
 * Any key or value that starts with a zero byte may look as if it had a schema id. So an id that is
 * in neither the backup's registry nor the cluster's is not an error.
 *
 * With --without-schemas, the restore only reserves the ids, so that no other schema gets them, and
 * schema problems are only warnings.
 */
#pragma once

#include "admin/backup/internal.h"
#include "admin/import/registry.h"

struct backup_schemas {
    struct backup *backup;
    struct pyr_client *api;
    /* The topics that --topic selects, under their names in the backup. */
    struct name_list topics;
    struct kv_map saved;        /* The contents of the schema registry in the backup. */
    struct kv_map own;          /* The cluster's registry. */
    struct pyr_error own_error; /* Why the cluster's registry could not be read, or PYR_OK. */
    struct kv_map wanted;       /* Has the key "schema/ID" of each schema to restore. */
    /* With --without-schemas: the schema ids found in the restored records. */
    struct kv_map reserved;
    /* With --without-schemas: the error that kept some schemas or their ids from being read, or
     * PYR_OK. */
    struct pyr_error read_error;
    /* With --without-schemas: the highest schema id in the records, ignoring implausibly high
     * ones. */
    int32_t reserved_id_max;
    int32_t last_id; /* The schema id that was most recently found in a record. */
    /* A schema id in the records that may mean a different schema in this cluster, or 0. */
    int32_t foreign_id;
    /* The highest schema id in the records that is in neither the backup's nor the cluster's
     * registry, or 0. Implausibly high ids are ignored. */
    int32_t unknown_id;
    uint8_t *decompressed; /* Holds the records of one batch. */
};

/** Read the backup's schema registry and the cluster's into @schemas. The caller must call
 * backup_schemas_release, even after an error. */
enum pyr_err backup_schemas_load(struct backup_schemas *schemas,
                                 struct backup *backup,
                                 struct pyr_client *api,
                                 struct pyr_error *reterr);

/** Collect the schema ids that the records in @batches use. The batches have been verified, and
 * will be restored. */
enum pyr_err backup_schemas_note(struct backup_schemas *schemas,
                                 struct bytes batches,
                                 struct pyr_error *reterr);

/** Merge the backup's schemas into the cluster's schema registry. With --topic, merge only the
 * schemas that the restored records use, and those registered under the subjects TOPIC-key and
 * TOPIC-value of the selected topics. @is_same_cluster says that the backup was taken from this
 * cluster. */
enum pyr_err backup_schemas_restore(struct backup_schemas *schemas,
                                    bool is_same_cluster,
                                    struct pyr_error *reterr);

/** For a restore with --without-schemas: reserve the schema ids that occur in the restored records,
 * so that the cluster's registry does not assign them to new schemas. Warns if the cluster already
 * uses such an id. */
void backup_schemas_reserve(struct backup_schemas *schemas);

/** Free what @schemas holds. */
void backup_schemas_release(struct backup_schemas *schemas);
