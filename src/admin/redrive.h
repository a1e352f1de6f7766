/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends a share group's dead letters back to their topic, with the rights of the client's user.
 *
 * Each record is read again from its original topic, so that it keeps its headers. If it is gone,
 * the copy in the dead letter is sent instead. The caller names the topic, because anyone who may
 * write to the dead-letter topic can forge a dead letter.
 *
 * The position in the dead-letter topic is the committed offset of the consumer group
 * GROUP.redrive.TOPIC. It is committed after the records are, so a failure can repeat a record but
 * never skips one.
 */
#pragma once

#include <stdio.h>

#include "pyralog.h"

#include "base/err.h"

struct reader_budget;

struct redrive_options {
    const char *group;
    const char *topic;
    uint64_t deadline_ns;               /* When to stop early, or UINT64_MAX. */
    const struct reader_budget *budget; /* The memory budget for fetched batches; may be NULL. */
};

struct redrive_result {
    uint64_t sent;
    /* Dead letters that could not be sent back, because the original record is gone and
     * the dead letter holds no copy of it, or because it was deleted itself during the call. */
    uint64_t missing;
    /* The deadline was reached first, so some dead letters may not have been sent back. */
    bool has_more;
};

/** Send the records that the share group has dead-lettered back to their topic. This covers the
 * dead letters that exist now and that no earlier call has sent. Blocks. */
enum pyr_err redrive_run(struct pyr_client *client,
                         const struct redrive_options *options,
                         struct redrive_result *ret_result,
                         struct pyr_error *reterr);

/** Write @result to @out as JSON. */
void redrive_put_json(FILE *out, const struct redrive_result *result);
