/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Store and forward: delivers the committed records of this cluster, the site, to another Kafka
 * cluster, the center. forwarder.h explains how.
 *
 * The reporter receives struct forward_progress about twice a second, and a struct forward_loss for
 * each range of records that was deleted before it had been sent.
 *
 * Threads: forward_run blocks, and calls the reporter from the calling thread.
 */
#pragma once

#include "admin/engine.h"
#include "client/api.h"
#include "schema/client/remote.h"

enum { FORWARD_SITE_BYTES_MAX = 64 };

/* The options of forward_run(). The strings must outlive that call. */
struct forward_options {
    const char *to;               /* The addresses of the target cluster's brokers. */
    const char *to_config;        /* The path of a file of librdkafka properties, or NULL. */
    const char *registry_url;     /* The URL of the target cluster's schema registry, or NULL. */
    const char *registry_ca_file; /* May be NULL. */
    /* Compiles a schema of that registry. It is called with the reporter's context. */
    remote_compile_fn *compile_schema;
    /* The forwarder's name. NULL derives one from the id of this cluster. */
    const char *site;
    /* Prepended to the names of topics and schema registry subjects in the target cluster. Not
     * NULL. */
    const char *prefix;
    struct name_list topics; /* Shell patterns; empty for all topics. */
    struct name_list excluded;
    struct name_list raw_topics; /* The topics whose records are not searched for schema ids. */
    /* The timeout of transactions in the target cluster. 0 disables transactions, so records are
     * delivered at least once. */
    uint32_t transaction_ms;
    /* The bandwidth limit toward the target cluster, after compression; 0 for none. */
    uint64_t bytes_per_second;
    /* Resume from the saved offsets even if they were saved with another --to or --prefix. */
    bool keeps_positions;
};

enum forward_state {
    FORWARD_CONNECTING,
    FORWARD_CONNECTED,
    FORWARD_WAITING, /* The local or the target cluster has failed; the forwarder is retrying. */
    FORWARD_STOPPING,
};

/* The progress of a forwarder. The counts start at zero when this process starts. */
struct forward_progress {
    const char *site;
    enum forward_state state;
    uint64_t partition_count;
    uint64_t stopped_count; /* Partitions whose next record cannot be delivered. */
    /* Records that the target cluster has acknowledged, including duplicates. */
    uint64_t records;
    uint64_t sent_bytes; /* The size of the requests to the target cluster, after compression. */
    uint64_t lost;       /* Offsets that were deleted before they had been sent. */
    uint64_t lag;
    bool is_lag_known;
};

struct forward_loss {
    const char *topic;
    uint32_t partition;
    int64_t first;
    int64_t end; /* The last lost offset plus one. */
};

/**
 * Forward records until the reporter asks to stop. Outages of either cluster are reported, and
 * retried forever.
 *
 * Errors: PYR_ERR_INVALID if an option is wrong or does not match the stored positions,
 * PYR_ERR_FENCED if another forwarder with the same name has started, and PYR_ERR_UNSUPPORTED if
 * librdkafka is not installed.
 */
enum pyr_err forward_run(struct pyr_client *api,
                         const struct forward_options *options,
                         struct reporter reporter,
                         struct pyr_error *reterr);
