/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The options of `pyralog forward`. A build without librdkafka has the command too, but it fails.
 */
#pragma once

#include "cli/common/session.h"

struct forward_arguments {
    const char *config;
    const char *to;
    const char *to_config;
    const char *to_registry;
    const char *to_registry_ca;
    const char *site;
    const char *prefix;
    struct args_list topics; /* Shell patterns; empty for all topics. */
    struct args_list excluded;
    struct args_list raw_topics;
    bool is_exactly_once;
    int64_t transaction_timeout_ns;
    int64_t bytes_per_second; /* 0 for no limit. */
    bool keeps_positions;
};

/** Run the command, whose options have been checked. */
enum pyr_err forward_command_run(struct cli_session *session, struct pyr_error *reterr);
