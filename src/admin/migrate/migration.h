/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A migration reads a source cluster with librdkafka, and appends its committed records to
 * copies in this cluster through an importer, so they keep their offsets (IMP-1). Offsets without a
 * committed record become gaps.
 *
 * All durable state is in this cluster: the end of each log, and the topic setting
 * pyralog.migration.source, which is the source's cluster id in a copy, and empty after the
 * cutover. Recovery from an error is therefore the same as a restart: stop reading, and look up the
 * ends.
 *
 * Invariants:
 *   MIG-2  Only the migration appends to a copied topic or deletes its old records, and it does
 *          neither after the cutover.
 *   MIG-3  The cutover makes no copied topic writable before the checksums of all of them have
 *          matched the source's.
 *   MIG-4  While a registry is copied, a record that names a schema id is appended only after that
 *          schema, or after a copy of the registry that began when the source had the record.
 *
 * Threads: one. Running out of memory ends the process, and the migration can be resumed.
 */
#pragma once

#include <inttypes.h>
#include <stdlib.h>

#include "admin/import/import.h"
#include "admin/migrate/migrate.h"
#include "admin/migrate/source.h"
#include "admin/snapshot.h"
#include "kv/skiplist.h"
#include "metadata/topics.h"
#include "record/schema_id.h"
#include "schema/client/remote.h"

struct copy_partition {
    struct copy_topic *topic;
    int32_t number;
    /* The partition's copy in this cluster. Its `end` is -1 if its end offset could not be looked
     * up. */
    struct import_partition copy;
    bool is_reading;
    bool is_offline; /* The partition has no leader in the source. */
    bool is_denied;  /* The source's ACLs denied the last fetch, so the lag is unknown. */
    int64_t source_start;
    int64_t source_end; /* The source's high watermark. */
    /* The offset below which this process has deleted the copy's records, because the source has
     * deleted them. */
    int64_t start;
    /* After a failure, the log start offset that the source must reach before copying resumes. */
    int64_t resume_at;

    /* All records below this offset existed in the source before its schema registry was last
     * copied, so their schemas have been copied. */
    int64_t covered_end;
    /* Records below this offset existed in the source when the current copy of the schema registry
     * began. It becomes `covered_end` once that copy succeeds. */
    int64_t next_covered_end;

    /* Before copying resumes, the last record that was copied must be compared with the source. The
     * next two fields are its offset and hash. */
    bool must_check_last;
    int64_t last_offset;
    uint64_t last_hash;

    int64_t verified; /* The offset below which the checksums of the source and the copy match. */
    /* The checksum of the source's records, while they are read for verification. */
    struct checksum *checksum;
};

struct copy_topic {
    char name[TOPIC_NAME_BYTES_MAX + 1];
    struct copy_topic *next;
    bool is_tiering_refused;
    bool is_compacted;
    /* The user has been warned that values seem to have schema ids, but no registry is copied. */
    bool has_schema_ids;
    /* A copied record had a schema id that belongs to a different schema in this cluster. */
    bool has_foreign_ids;
    /* A hash of the last settings change that was sent, so that it is not sent again and again.
     * That could happen if a setting is reset to a default that differs from the source's value. */
    uint64_t change_hash;

    /* The topic's metadata in this cluster, or NULL. The next field is its metadata in the source.
     * Both are valid only inside topics.c. */
    const struct wire_topic *row;
    const struct rd_kafka_metadata_topic *original;

    /* This and the following fields are zero unless the topic is currently being copied from the
     * source. */
    struct client_topic *open;
    struct topic_id id;
    rd_kafka_topic_t *reader;
    struct copy_partition *partitions;
    uint32_t partition_count;
    uint64_t verified_records;
    uint64_t verified_sum;
};

/* The ACLs of the source. The entries point into `event`. */
struct acl_list {
    rd_kafka_event_t *event;
    struct wire_access *entries;
    uint32_t count;
};

/* Whether a schema of the source cluster has been copied to this one. A schema's state only changes
 * to a later value of this enum. */
enum schema_state { SCHEMA_UNSEEN, SCHEMA_REFUSED, SCHEMA_COPIED };

/* The memory limit for the schema registry's responses about one subject. */
enum { REGISTRY_BYTES_MAX = 256 << 20 };

struct migration {
    struct migrate_options options;
    struct reporter reporter;
    struct pyr_client *api;
    struct client *client; /* The internal client of `api`. */
    struct io *io;
    struct client_call metadata; /* The response has this cluster's nodes and topics. */
    struct source source;
    /* Every selected topic that has been seen in the source cluster or in this one. */
    struct copy_topic *topics;
    struct kv_map by_name;
    /* The migration is complete: some topics were migrated, and none is still being copied. */
    bool is_cut_over;
    struct acl_list acls;
    /* The group offsets that the source cluster had when they were last copied. */
    struct kv_map source_offsets;
    struct remote source_registry;
    struct remote own_registry;
    struct kv_map copied_versions; /* The schema versions that have been copied. */
    bool has_copied_registry;
    char source_cluster[128]; /* The source's cluster id. */
    /* The source cluster has a schema registry topic (REGISTRY_TOPIC), and the user has not
     * excluded it from the migration. */
    bool is_registry_listed;
    /* The source's ACLs do not let this user see whether it has a schema registry topic. */
    bool is_registry_hidden;
    int64_t registry_end; /* The offset up to which the table REGISTRY_TOPIC has been copied. */
    /* The earliest time at which a record with an unknown schema id may cause the source's schema
     * registry to be copied again. */
    uint64_t registry_due_ns;
    /* The enum schema_state of each source schema, by its id and by its GUID. */
    struct kv_map schema_states;
    struct kv_map own_schemas;   /* This cluster's registry, read only if a record needs it. */
    uint64_t own_schemas_due_ns; /* When `own_schemas` expires, and must be read again. */
    struct importer *importer;
    struct kv_map warnings;
    /* The last periodic sync of topics, schemas, group offsets and ACLs skipped nothing. */
    bool is_refreshed;
    /* The cutover (the final switch to this cluster) has begun, so the source's producers and
     * consumers must have stopped. */
    bool is_stopped;

    uint64_t verified_records;
    uint64_t copied_group_count;
    uint64_t group_count; /* The number of groups to copy; 0 outside migrate_groups. */
    uint64_t deadline_ns; /* When the cutover stops retrying and fails. Progress extends it. */
    uint64_t refresh_due_ns;
    uint64_t progress_due_ns;
};

/* Iterates over all partitions of the topics that are being copied. */
#define COPY_FOREACH(part, migration)                                               \
    for (struct copy_partition * (part) = migrate_next(migration, nullptr); (part); \
         (part) = migrate_next(migration, part))

/* -- migration.c -- */

/** Report a warning, unless this run has reported it before. */
void migrate_warn(struct migration *migration, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Handle the result @err of copying one topic, partition or group. If the migration will end by
 * switching clients to this cluster (a cutover), return @err. Otherwise warn of @error, mark the
 * lag as unknown and return PYR_OK, so that one failure does not hold back the rest. */
enum pyr_err migrate_tolerate(struct migration *migration,
                              enum pyr_err err,
                              const struct pyr_error *error);

/** Report the progress, at most once per options.progress_ms. */
void migrate_progress(struct migration *migration);

/* -- topics.c -- */

/** Return the migration's state for the topic @name, and create it if necessary. Returns NULL if
 * the options do not select the topic. */
struct copy_topic *migrate_topic(struct migration *migration, const char *name);

/** Return the partition that follows @part among those being copied, or the first if @part is NULL.
 * Returns NULL after the last. */
struct copy_partition *migrate_next(const struct migration *migration, struct copy_partition *part);

/** Create and alter topics in this cluster to match the selected topics of the source cluster. */
enum pyr_err migrate_topics(struct migration *migration, struct pyr_error *reterr);

/** Open all selected topics that an earlier migration has copied and left read-only, without
 * contacting the source cluster. */
enum pyr_err migrate_open_copies(struct migration *migration, struct pyr_error *reterr);

/** Stop copying @topic, and release its handles in both clusters. */
void migrate_close_topic(struct migration *migration, struct copy_topic *topic);

/** Make the copied topics writable for producers, and wait until their leaders know that. */
enum pyr_err migrate_release(struct migration *migration, struct pyr_error *reterr);

/* -- copy.c -- */

/** Look up the start and end offsets of all copied partitions in the source cluster (`source_start`
 * and `source_end`). */
enum pyr_err migrate_find_bounds(struct migration *migration, struct pyr_error *reterr);

/** Start reading @part from the source at @offset. */
enum pyr_err migrate_read(struct migration *migration,
                          struct copy_partition *part,
                          int64_t offset,
                          struct pyr_error *reterr);

/** Stop reading @part, if it is being read. */
void migrate_stop(struct migration *migration, struct copy_partition *part);

/** Stop reading all partitions. */
void migrate_stop_all(struct migration *migration);

/** Delete from the migrated topics the old records that the source cluster has deleted. Then start
 * reading the source partitions that are not being read yet. */
enum pyr_err migrate_resume(struct migration *migration, struct pyr_error *reterr);

/** Wait briefly for records from the source, and append those that have arrived. After an error,
 * the caller must call migrate_resume. A record that cannot be copied stops only its partition,
 * unless the migration is to end with a cutover (the final switch to this cluster). */
enum pyr_err migrate_copy(struct migration *migration, struct pyr_error *reterr);

/* -- registry.c -- */

/** Copy the new schemas from the registry that the options name or, without one, from the registry
 * of a Pyralog source. Returns PYR_ERR_FOREIGN if this cluster has other schemas with the same
 * ids. */
enum pyr_err migrate_registry(struct migration *migration, struct pyr_error *reterr);

/** Take this cluster's schema registry out of the mode IMPORT, so that it accepts new schemas
 * again. If only some topics were selected, it stays in that mode, because others may still be
 * migrated. */
void migrate_release_registry(struct migration *migration);

/* -- schema_ids.c -- */

/** Record that the source's schema @id was copied or refused, as @state says. @id is a number or,
 * if that is 0, a GUID. */
void migrate_note_schema(struct migration *migration, struct schema_id id, enum schema_state state);

/** Copy the source's schema registry, and record that this cluster now has the schemas of all
 * records below the `source_end` of each partition. */
enum pyr_err migrate_refresh_schemas(struct migration *migration, struct pyr_error *reterr);

/** Call before copying the record @at of @part. If it uses a schema that was not copied yet, copy
 * the source's registry again, and warn if the schema is still missing. If *@ret_may_copy is false,
 * the caller must stop reading @part until the topics and schemas are next refreshed. */
enum pyr_err migrate_await_schemas(struct migration *migration,
                                   struct copy_partition *part,
                                   const struct import_record *at,
                                   bool *ret_may_copy,
                                   struct pyr_error *reterr);

/* -- verify.c -- */

/** Return the hash of @record at @offset. */
uint64_t migrate_hash(int64_t offset, const struct record *record);

/** Find the last record that has been copied to @part, if one is near its end. Stores its offset
 * and hash, and sets `must_check_last`, so that it is compared with the source before copying
 * resumes. */
enum pyr_err migrate_find_last(struct migration *migration,
                               struct copy_partition *part,
                               struct pyr_error *reterr);

/** Stop copying, and compare the checksums of the records that are not verified yet in both
 * clusters. Compacted topics are compared only once the source's clients have stopped
 * (`is_stopped`). Returns PYR_ERR_CORRUPT if the checksums differ. */
enum pyr_err migrate_verify(struct migration *migration, struct pyr_error *reterr);

/* -- groups.c and acls.c -- */

/** Copy the consumer group offsets for the migrated topics. During the cutover (the final switch to
 * this cluster), returns PYR_ERR_LOCKED if a group that reads these topics still has members in the
 * source cluster. */
enum pyr_err migrate_groups(struct migration *migration, struct pyr_error *reterr);

/** After the migration has completed, warn of group offsets for the migrated topics that exist in
 * this cluster but not in the source cluster. */
void migrate_warn_extra_offsets(struct migration *migration);

/** Convert the source cluster's @count ACL @bindings into the empty @list, and warn of those that
 * Pyralog cannot represent. If such an ACL denies access, also leave out all ACLs that allow
 * access, so that no user gains rights. */
void migrate_acls_convert(struct migration *migration,
                          const rd_kafka_AclBinding_t **bindings,
                          size_t count,
                          struct acl_list *list);

/** Copy the source cluster's ACLs to this cluster, and delete those that were removed from the
 * source since the last call. */
enum pyr_err migrate_acls(struct migration *migration, struct pyr_error *reterr);

/** Free @list, which may be zeroed. */
void migrate_acls_free(const struct source *source, const struct acl_list *list);
