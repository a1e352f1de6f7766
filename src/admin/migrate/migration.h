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
 *   MIG-2  Only restored batches take offsets in a copy, and only a migration trims it. Neither
 *          happens after the cutover.
 *   MIG-3  The cutover opens no copy before the checksums of all of them have matched the source's.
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
    /* The partition in this cluster. Its `end` is -1 if the lookup has failed. */
    struct import_partition copy;
    bool is_reading;
    bool is_offline; /* The partition has no leader in the source. */
    bool is_denied;  /* The source's ACLs denied the last fetch, so the lag is unknown. */
    int64_t source_start;
    int64_t source_end; /* The source's high watermark. */
    int64_t start;      /* The offset up to which this run has trimmed the copy. */
    /* After a failure, the log start offset that the source must reach before copying resumes. */
    int64_t resume_at;

    /* The offset below which all records are older than the last copy of the registry. */
    int64_t covered_end;
    /* The value that `covered_end` gets when the running copy of the registry completes. */
    int64_t next_covered_end;

    /* The last record of the copy, given by the next two fields, has yet to be compared with the
     * source. */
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
    bool has_schema_ids;  /* A record's value has been seen to start with a schema id. */
    bool has_foreign_ids; /* A record has had the id of one of the target's own schemas. */
    /* A hash of the last change of settings, so that the change is not repeated. A reset can leave
     * a default behind that still differs from the source. */
    uint64_t change_hash;

    /* Its metadata in this cluster and in the source, or NULL. Valid only inside topics.c. */
    const struct wire_topic *row;
    const struct rd_kafka_metadata_topic *original;

    /* The other fields are zero unless the topic is active: a copy of a topic in the source. */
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

/* What has become of a schema of the source. A schema only moves to a higher state. */
enum schema_state { SCHEMA_UNSEEN, SCHEMA_REFUSED, SCHEMA_COPIED };

enum { REGISTRY_BYTES_MAX = 256 << 20 }; /* For the responses about one subject. */

struct migration {
    struct migrate_options options;
    struct reporter reporter;
    struct pyr_client *api;
    struct client *client; /* The internal client of `api`. */
    struct io *io;
    struct client_call metadata; /* The response has this cluster's nodes and topics. */
    struct source source;
    struct copy_topic *topics; /* Every selected topic that was ever seen on either side. */
    struct kv_map by_name;
    bool is_cut_over; /* The cutover is done: there are former copies, and no active ones. */
    struct acl_list acls;
    struct kv_map source_offsets; /* The set of group offsets that the last refresh saw. */
    struct remote source_registry;
    struct remote own_registry;
    struct kv_map copied_versions; /* The schema versions that have been copied. */
    bool has_copied_registry;
    char source_cluster[128]; /* The source's cluster id. */
    bool is_registry_listed;  /* The source has the table REGISTRY_TOPIC, and it is not excluded. */
    bool is_registry_hidden;  /* The source's ACLs hide whether it has that table. */
    int64_t registry_end;     /* The offset up to which the table REGISTRY_TOPIC has been copied. */
    /* The earliest time at which a record may trigger another copy of the registry. */
    uint64_t registry_due_ns;
    struct kv_map schema_states; /* An enum schema_state for each id and each GUID. */
    struct kv_map own_schemas;   /* This cluster's registry, read only if a record needs it. */
    uint64_t own_schemas_due_ns; /* When `own_schemas` expires, and must be read again. */
    struct importer *importer;
    struct kv_map warnings;
    bool is_refreshed; /* The last refresh has skipped nothing. */
    bool is_stopped;   /* The source's clients must have stopped by now. */

    uint64_t verified_records;
    uint64_t copied_group_count;
    uint64_t group_count; /* The number of groups to copy; 0 outside migrate_groups. */
    uint64_t deadline_ns; /* When the cutover stops retrying and fails. Progress extends it. */
    uint64_t refresh_due_ns;
    uint64_t progress_due_ns;
};

/* Iterates over the partitions of the active topics. */
#define COPY_FOREACH(part, migration)                                            \
    for (struct copy_partition * (part) = migrate_next(migration, NULL); (part); \
         (part) = migrate_next(migration, part))

/* -- migration.c -- */

/** Report a warning, unless this run has reported it before. */
void migrate_warn(struct migration *migration, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Return @err in a cutover. Otherwise only warn of @error and mark the lag as unknown, so that
 * one topic, partition or group does not hold back the others. */
MUST_CHECK enum pyr_err migrate_tolerate(struct migration *migration,
                                         enum pyr_err err,
                                         const struct pyr_error *error);

/** Report the progress if that is due. */
void migrate_progress(struct migration *migration);

/* -- topics.c -- */

/** Return the topic @name, or NULL if the options do not select it. */
struct copy_topic *migrate_topic(struct migration *migration, const char *name);

/** Return the partition of an active topic that follows @part, or the first if it is NULL. */
struct copy_partition *migrate_next(const struct migration *migration, struct copy_partition *part);

/** Create and alter the copies to match the source's topics. */
MUST_CHECK enum pyr_err migrate_topics(struct migration *migration, struct pyr_error *reterr);

/** Make all selected copies active, without asking the source. */
MUST_CHECK enum pyr_err migrate_open_copies(struct migration *migration, struct pyr_error *reterr);

/** Make @topic inactive. */
void migrate_close_topic(struct migration *migration, struct copy_topic *topic);

/** Open the active topics to producers. */
MUST_CHECK enum pyr_err migrate_release(struct migration *migration, struct pyr_error *reterr);

/* -- copy.c -- */

/** Update `source_start` and `source_end` of all partitions. */
MUST_CHECK enum pyr_err migrate_find_bounds(struct migration *migration, struct pyr_error *reterr);

/** Start reading @part from the source at @offset. */
MUST_CHECK enum pyr_err migrate_read(struct migration *migration,
                                     struct copy_partition *part,
                                     int64_t offset,
                                     struct pyr_error *reterr);

/** Stop reading @part, if it is being read. */
void migrate_stop(struct migration *migration, struct copy_partition *part);

/** Stop reading all partitions. */
void migrate_stop_all(struct migration *migration);

/** Trim the copies like the source, and start reading the partitions that are not being read. */
MUST_CHECK enum pyr_err migrate_resume(struct migration *migration, struct pyr_error *reterr);

/** Wait briefly for records, and append those that have arrived. After an error, the caller must
 * call migrate_resume. A record that cannot be copied stops only its partition, except in a
 * cutover. */
MUST_CHECK enum pyr_err migrate_copy(struct migration *migration, struct pyr_error *reterr);

/* -- registry.c -- */

/** Copy what is new in the registry that the options name, or else in that of a Pyralog source.
 * PYR_ERR_FOREIGN: this cluster has other schemas with the same ids. */
MUST_CHECK enum pyr_err migrate_registry(struct migration *migration, struct pyr_error *reterr);

/** Let this cluster's registry give out ids again, unless only some topics are selected. */
void migrate_release_registry(struct migration *migration);

/* -- schema_ids.c -- */

/** Note that the source's schema with the number of @id, or else its GUID, has reached @state. */
void migrate_note_schema(struct migration *migration, struct schema_id id, enum schema_state state);

/** Call migrate_registry for the records below the `source_end` of each partition. */
MUST_CHECK enum pyr_err migrate_refresh_schemas(struct migration *migration,
                                                struct pyr_error *reterr);

/** Copy the registry if the record @at of @part needs that, and warn of an id that it lacks. If
 * *@ret_may_copy is false, the caller must stop reading @part until the next refresh. */
MUST_CHECK enum pyr_err migrate_await_schemas(struct migration *migration,
                                              struct copy_partition *part,
                                              const struct import_record *at,
                                              bool *ret_may_copy,
                                              struct pyr_error *reterr);

/* -- verify.c -- */

/** Return the hash of @record at @offset. */
uint64_t migrate_hash(int64_t offset, const struct record *record);

/** Note the last record of the copy @part in `must_check_last`, if one is near its end. */
MUST_CHECK enum pyr_err migrate_find_last(struct migration *migration,
                                          struct copy_partition *part,
                                          struct pyr_error *reterr);

/** Stop copying, and compare the records that are not verified yet. Compacted topics are skipped
 * unless `is_stopped`. PYR_ERR_CORRUPT: the checksums differ. */
MUST_CHECK enum pyr_err migrate_verify(struct migration *migration, struct pyr_error *reterr);

/* -- groups.c and acls.c -- */

/** Copy the group offsets of the active topics. PYR_ERR_LOCKED: `is_stopped`, but such a group has
 * members in the source. */
MUST_CHECK enum pyr_err migrate_groups(struct migration *migration, struct pyr_error *reterr);

/** After the cutover, warn of the group offsets in the active topics that the source lacks. */
void migrate_warn_extra_offsets(struct migration *migration);

/** Fill the empty @list with those of the source's @count @bindings that can be copied, and warn
 * of the others. If one of the others denies access, leave out all that allow access. */
void migrate_acls_convert(struct migration *migration,
                          const rd_kafka_AclBinding_t **bindings,
                          size_t count,
                          struct acl_list *list);

/** Add the source's ACLs, and delete those that the source has lost since the last call. */
MUST_CHECK enum pyr_err migrate_acls(struct migration *migration, struct pyr_error *reterr);

/** Free @list, which may be zeroed. */
void migrate_acls_free(const struct source *source, const struct acl_list *list);
