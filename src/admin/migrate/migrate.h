/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies a Kafka or Pyralog cluster into this one, with the same offsets.
 *
 * A migration keeps copying new records for as long as needed. Until it ends, the copied topics are
 * read-only. It ends with a cutover, which copies the last records, verifies the copies and makes
 * them writable. If the source cluster is lost, it ends with a promotion instead, which makes the
 * copies writable as they are. A new process can repeat any stage.
 *
 * The reporter receives struct migrate_progress, and a struct migrate_result for each topic that
 * is opened to producers. It receives each warning once.
 *
 * Threads: all functions block.
 */
#pragma once

#include "admin/engine.h"
#include "client/api.h"
#include "record/batch.h"

/* The options of migrate_create(). The strings must outlive the migration. */
struct migrate_options {
    const char *from;             /* The addresses of the source's brokers. */
    const char *from_config;      /* The path of a file of librdkafka properties, or NULL. */
    const char *registry_url;     /* The source's schema registry, or NULL. */
    const char *registry_ca_file; /* The CA certificate file for that registry, or NULL. */
    /* Allow copying a schema to an id that belonged to a permanently deleted schema in this
     * cluster. */
    bool may_reuse_schema_ids;
    struct name_list topics; /* Shell patterns of the topics to copy; empty for all topics. */
    struct name_list excluded;
    /* The replication factor; 0: as in the source, but at most the number of nodes. */
    uint32_t replicas;
    enum batch_codec codec;
    uint32_t timeout_ms;  /* The timeout of requests to the source. */
    uint32_t progress_ms; /* The time between two reports of progress. */
    /* The migration will end by switching clients to this cluster (the cutover), so a topic,
     * partition or group that cannot be copied is an error. If false, that is only a warning, and
     * the others are still copied. */
    bool cuts_over;
};

/* The progress of a migration. The counts start at zero when this process starts. */
struct migrate_progress {
    uint64_t partition_count;
    uint64_t records;
    uint64_t bytes;
    uint64_t verified_records;
    uint64_t copied_group_count;
    /* The number of groups to copy; 0 unless their offsets are being copied. */
    uint64_t group_count;
    uint64_t lag;
    bool is_lag_known;
};

struct migrate_result {
    const char *topic;
    /* The topic was compared with the source. If the migration was completed without the source
     * cluster, this is false, and the other fields are unset. */
    bool is_verified;
    bool is_compacted; /* The topic is compacted, so `records` counts keys. */
    uint64_t records;
    uint64_t checksum;
};

struct migration;

/** Prepare a migration into the cluster that @api is connected to. The caller must call
 * migrate_destroy. */
struct migration *migrate_create(struct pyr_client *api,
                                 const struct migrate_options *options,
                                 struct reporter reporter);

/** Free @migration. */
void migrate_destroy(struct migration *migration);

/** Make the copied topics writable as they are, without contacting the source cluster. This is for
 * a source that is lost. */
enum pyr_err migrate_promote(struct migration *migration, struct pyr_error *reterr);

/** Connect to the source cluster. Call this before the functions below. */
enum pyr_err migrate_connect(struct migration *migration, struct pyr_error *reterr);

/** Keep copying from the source cluster until the user interrupts it, or until another process has
 * completed the migration. */
enum pyr_err migrate_follow(struct migration *migration, struct pyr_error *reterr);

/** Return whether the migration of all selected topics was already complete when the topics were
 * last listed. */
bool migrate_is_cut_over(const struct migration *migration);

/** Copy and verify the records that the source cluster has now, so that migrate_cut_over() has less
 * to do while the producers are stopped. */
enum pyr_err migrate_prepare(struct migration *migration, struct pyr_error *reterr);

/** Complete the migration: copy the remaining records, compare both clusters, and make the copied
 * topics writable. Returns PYR_ERR_LOCKED if the source still has producers or consumers, and
 * PYR_ERR_CORRUPT if the checksums differ. */
enum pyr_err migrate_cut_over(struct migration *migration, struct pyr_error *reterr);
