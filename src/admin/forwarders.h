/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the state of the forwarders that copy this cluster's records to another cluster
 * (admin/forward), for `pyralog status` and `pyralog why`.
 *
 * A forwarder commits its positions as the offsets of a group, so its backlog is that group's lag.
 * The metadata of each offset is a note in JSON, with the rest of the forwarder's state.
 */
#pragma once

#include "base/json.h"
#include "client/api.h"

/* Prefixes that a forwarder's name is appended to. The first gives its consumer group at the site.
 * The second gives its transactional id and its group of receipts at the center. */
#define FORWARDER_GROUP_PREFIX    "forward."
#define FORWARDER_RECEIPTS_PREFIX "pyralog-forward."

enum { FORWARD_NOTE_BYTES = WIRE_METADATA_BYTES_MAX };

/* All fields are 0 or empty for an offset without a note, such as one that was reset. */
struct forward_note {
    uint32_t target_hash; /* A hash of the options --to and --prefix; 0 if nothing was sent yet. */
    uint32_t center_hash; /* A hash of the center's cluster id; 0 if nothing was sent yet. */
    int32_t center_partition; /* The partition that receives the records. */

    /* A transaction whose outcome is unknown, if `receipt` is not 0. If it has committed, the
     * position is `doubtful_count` offsets further, after a record of the leader epoch
     * `doubtful_epoch`. */
    uint64_t receipt;
    int64_t doubtful_count;
    int32_t doubtful_epoch;

    char problem[PYR_ERROR_MESSAGE_MAX]; /* Why this partition is stopped. */

    /* Only one note of a forwarder has these. */
    char outage[PYR_ERROR_MESSAGE_MAX]; /* Why the forwarder is waiting. */
    /* Describes the last records that were deleted before they were sent. */
    char loss[PYR_ERROR_MESSAGE_MAX];
    int64_t loss_ms; /* When that loss was found, in milliseconds since 1970. */
};

/** Append @note, encoded as JSON, to @text, which must have space for FORWARD_NOTE_BYTES. */
void forward_note_put(struct strbuf *text, const struct forward_note *note);

/** Parse @text, the untrusted metadata of a forwarder's committed offset, into @ret_note. A field
 * that is missing or malformed becomes 0 or empty. */
void forward_note_parse(struct bytes text, struct forward_note *ret_note);

struct forwarder_status {
    char name[GROUP_NAME_BYTES_MAX + 1];
    bool is_running;
    int64_t lag;    /* The backlog in records. */
    int64_t lag_ms; /* The age of the oldest record in the backlog. */
    uint32_t stopped_count;
    struct forward_note
        notes; /* The first problem, the outage and the last loss among its notes. */
};

/* A zeroed list is empty. */
struct forwarder_list {
    struct forwarder_status *rows;
    size_t count;
};

/** Append the forwarders that the user may describe to @list. The caller must free its rows, even
 * after an error. Blocks. */
MUST_CHECK enum pyr_err forwarders_read(struct pyr_client *client,
                                        struct forwarder_list *list,
                                        struct pyr_error *reterr);

/** Write @list as the array "forwarders" of @json or, if that is NULL, as a table to @out. */
void forwarders_put(FILE *out, struct json *json, const struct forwarder_list *list);
