/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The options of `pyralog migrate`. A build without librdkafka has the command too, but it fails.
 */
#pragma once

#include "cli/common/session.h"

struct migrate_arguments {
    const char *from;
    const char *from_config;
    const char *from_registry;
    const char *from_registry_ca;
    bool may_reuse_schema_ids;
    struct args_list topics; /* Shell patterns; empty for all topics. */
    struct args_list excluded;
    int64_t replicas; /* 0: as in the source, but at most the number of nodes. */
    int64_t codec;    /* An enum batch_codec. */
    bool cuts_over;
    bool pauses;
    bool promotes;
};

/** Run the command, whose options have been checked. */
enum pyr_err migrate_run(struct cli_session *session, struct pyr_error *reterr);
