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
    struct name_list topics;     /* What --topic names, before --as has renamed it. */
    struct kv_map saved;         /* The backup's registry. */
    struct kv_map own;           /* The cluster's registry. */
    struct pyr_error own_error;  /* Why the cluster's registry could not be read, or PYR_OK. */
    struct kv_map wanted;        /* Has the key "schema/ID" of each schema to restore. */
    struct kv_map reserved;      /* With --without-schemas: the ids in the records. */
    struct pyr_error read_error; /* With --without-schemas: why some ids are unknown, or PYR_OK. */
    int32_t reserved_id_max; /* With --without-schemas: the highest plausible id in the records. */
    int32_t last_id;         /* The schema id that was most recently found in a record. */
    /* A schema id in the records that may mean a different schema in this cluster, or 0. */
    int32_t foreign_id;
    int32_t unknown_id;    /* The highest plausible id that neither registry has, or 0. */
    uint8_t *decompressed; /* Holds the records of one batch. */
};

/** Read the backup's schema registry and the cluster's into @schemas. The caller must call
 * backup_schemas_release, even after an error. */
MUST_CHECK enum pyr_err backup_schemas_load(struct backup_schemas *schemas,
                                            struct backup *backup,
                                            struct pyr_client *api,
                                            struct pyr_error *reterr);

/** Collect the schema ids that the records in @batches use. The batches have been verified, and
 * will be restored. */
MUST_CHECK enum pyr_err backup_schemas_note(struct backup_schemas *schemas,
                                            struct bytes batches,
                                            struct pyr_error *reterr);

/** Merge the backup's schemas into the cluster's registry. With --topic, merge only the schemas
 * that the restored records use and those under the topics' subjects. @is_same_cluster says that
 * the backup was taken from this cluster. */
MUST_CHECK enum pyr_err backup_schemas_restore(struct backup_schemas *schemas,
                                               bool is_same_cluster,
                                               struct pyr_error *reterr);

/** For --without-schemas: reserve the schema ids of the restored records in the cluster's registry,
 * so that no new schema gets one. Warns if the cluster already uses such an id. */
void backup_schemas_reserve(struct backup_schemas *schemas);

/** Free what @schemas holds. */
void backup_schemas_release(struct backup_schemas *schemas);
