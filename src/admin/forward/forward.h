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

enum { FORWARD_SITE_BYTES_MAX = 64 };

/* The strings must outlive the call of forward_run. */
struct forward_options {
    const char *to;               /* The addresses of the center's brokers. */
    const char *to_config;        /* The path of a file of librdkafka properties, or NULL. */
    const char *registry_url;     /* The center's schema registry, or NULL. */
    const char *registry_ca_file; /* May be NULL. */
    const char *site;             /* NULL derives a name from the id of this cluster. */
    const char *prefix;      /* For the names of topics and subjects at the center. Not NULL. */
    struct name_list topics; /* Shell patterns; empty for all topics. */
    struct name_list excluded;
    struct name_list raw_topics; /* The topics whose records are not searched for schema ids. */
    /* The timeout of the center's transactions. 0 uses none, and delivers at least once. */
    uint32_t transaction_ms;
    uint64_t bytes_per_second; /* Limit on the compressed requests to the center; 0 for none. */
    bool keeps_positions; /* Accept the positions that were stored for another `to` or `prefix`. */
};

enum forward_state {
    FORWARD_CONNECTING,
    FORWARD_CONNECTED,
    FORWARD_WAITING, /* The center or the site has failed, and the forwarder is retrying. */
    FORWARD_STOPPING,
};

/* The counts are those of this process. */
struct forward_progress {
    const char *site;
    enum forward_state state;
    uint64_t partition_count;
    uint64_t stopped_count; /* Partitions whose next record cannot be delivered. */
    uint64_t records;       /* Records that the center has acknowledged, including repeated ones. */
    uint64_t sent_bytes;    /* The size of the requests to the center, after compression. */
    uint64_t lost;          /* Offsets that were deleted before they had been sent. */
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
MUST_CHECK enum pyr_err forward_run(struct pyr_client *api,
                                    const struct forward_options *options,
                                    struct reporter reporter,
                                    struct pyr_error *reterr);
