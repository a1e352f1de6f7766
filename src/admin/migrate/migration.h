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

/* Iterates over all partitions of the topics that are being copied. */
#define COPY_FOREACH(part, migration)                                            \
    for (struct copy_partition * (part) = migrate_next(migration, NULL); (part); \
         (part) = migrate_next(migration, part))

/* -- migration.c -- */

/** Report a warning, unless this run has reported it before. */
void migrate_warn(struct migration *migration, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Handle the result @err of copying one topic, partition or group. If the migration will end with
 * a cutover, return @err. Otherwise warn of @error, mark the lag as unknown and return PYR_OK, so
 * that one failure does not hold back the rest. */
MUST_CHECK enum pyr_err migrate_tolerate(struct migration *migration,
                                         enum pyr_err err,
                                         const struct pyr_error *error);

/** Report the progress if that is due. */
void migrate_progress(struct migration *migration);

/* -- topics.c -- */

/** Return the migration's state for the topic @name, and create it if necessary. Returns NULL if
 * the options do not select the topic. */
struct copy_topic *migrate_topic(struct migration *migration, const char *name);

/** Return the partition that follows @part among those being copied, or the first if @part is NULL.
 * Returns NULL after the last. */
struct copy_partition *migrate_next(const struct migration *migration, struct copy_partition *part);

/** Create and alter topics in this cluster to match the selected topics of the source cluster. */
MUST_CHECK enum pyr_err migrate_topics(struct migration *migration, struct pyr_error *reterr);

/** Open all selected topics that an earlier migration has copied and left read-only, without
 * contacting the source cluster. */
MUST_CHECK enum pyr_err migrate_open_copies(struct migration *migration, struct pyr_error *reterr);

/** Stop copying @topic, and release its handles in both clusters. */
void migrate_close_topic(struct migration *migration, struct copy_topic *topic);

/** Make the copied topics writable for producers, and wait until their leaders know that. */
MUST_CHECK enum pyr_err migrate_release(struct migration *migration, struct pyr_error *reterr);

/* -- copy.c -- */

/** Look up the start and end offsets of all copied partitions in the source cluster (`source_start`
 * and `source_end`). */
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

/** Delete the old records that the source cluster has deleted, and start reading the partitions
 * that are not being read yet. */
MUST_CHECK enum pyr_err migrate_resume(struct migration *migration, struct pyr_error *reterr);

/** Wait briefly for records, and append those that have arrived. After an error, the caller must
 * call migrate_resume. A record that cannot be copied stops only its partition, except in a
 * cutover. */
MUST_CHECK enum pyr_err migrate_copy(struct migration *migration, struct pyr_error *reterr);

/* -- registry.c -- */

/** Copy the new schemas from the registry that the options name or, without one, from the registry
 * of a Pyralog source. Returns PYR_ERR_FOREIGN if this cluster has other schemas with the same
 * ids. */
MUST_CHECK enum pyr_err migrate_registry(struct migration *migration, struct pyr_error *reterr);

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
MUST_CHECK enum pyr_err migrate_refresh_schemas(struct migration *migration,
                                                struct pyr_error *reterr);

/** Call before copying the record @at of @part. If it uses a schema that was not copied yet, copy
 * the source's registry again, and warn if the schema is still missing. If *@ret_may_copy is false,
 * the caller must stop reading @part until the topics and schemas are next refreshed. */
MUST_CHECK enum pyr_err migrate_await_schemas(struct migration *migration,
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
MUST_CHECK enum pyr_err migrate_find_last(struct migration *migration,
                                          struct copy_partition *part,
                                          struct pyr_error *reterr);

/** Stop copying, and compare the checksums of the records that are not verified yet in both
 * clusters. Compacted topics are compared only once the source's clients have stopped
 * (`is_stopped`). Returns PYR_ERR_CORRUPT if the checksums differ. */
MUST_CHECK enum pyr_err migrate_verify(struct migration *migration, struct pyr_error *reterr);

/* -- groups.c and acls.c -- */

/** Copy the consumer group offsets for the topics that are being copied. During the cutover
 * (`is_stopped`), returns PYR_ERR_LOCKED if such a group still has members in the source
 * cluster. */
MUST_CHECK enum pyr_err migrate_groups(struct migration *migration, struct pyr_error *reterr);

/** After the cutover, warn of group offsets that this cluster has for the copied topics, but that
 * the source cluster does not have. */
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
MUST_CHECK enum pyr_err migrate_acls(struct migration *migration, struct pyr_error *reterr);

/** Free @list, which may be zeroed. */
void migrate_acls_free(const struct source *source, const struct acl_list *list);
