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
#include "wire/forward_note.h"

/* The forwarder's name follows this in its transactional id in the target cluster, and in the group
 * there in which it records which transaction committed last. */
#define FORWARDER_RECEIPTS_PREFIX "pyralog-forward."

enum { FORWARD_NOTE_BYTES = WIRE_METADATA_BYTES_MAX };

/* The state that a forwarder stores in the metadata of a committed offset. All fields are 0 or
 * empty if an offset has no such metadata, for example after it was reset. */
struct forward_note {
    uint32_t target_hash; /* A hash of the options --to and --prefix; 0 if nothing was sent yet. */
    uint32_t center_hash; /* A hash of the target cluster's id; 0 if nothing was sent yet. */
    int32_t center_partition; /* The partition in the target cluster that receives the records. */

    /* If not 0, the random id of a transaction in the target cluster whose outcome is unknown. If
     * it did commit, `doubtful_count` more offsets have been forwarded, and the last of those
     * records has the leader epoch `doubtful_epoch`. */
    uint64_t receipt;
    int64_t doubtful_count;
    int32_t doubtful_epoch;

    char problem[PYR_ERROR_MESSAGE_MAX]; /* Why forwarding of this partition has stopped. */

    /* This and the following fields describe the whole forwarder, and are stored with only one of
     * its partitions. `outage` says why forwarding is interrupted. */
    char outage[PYR_ERROR_MESSAGE_MAX];
    /* Describes the last records that were deleted before they were sent. */
    char loss[PYR_ERROR_MESSAGE_MAX];
    /* When the deletion that `loss` describes was noticed, in milliseconds since 1970. */
    int64_t loss_ms;
};

/** Append @note, encoded as JSON, to @text, which must have space for FORWARD_NOTE_BYTES. */
void forward_note_put(struct strbuf *text, const struct forward_note *note);

/** Parse @text, the untrusted metadata of a forwarder's committed offset, into @ret_note. A field
 * that is missing or malformed becomes 0 or empty. */
void forward_note_parse(struct bytes text, struct forward_note *ret_note);

struct forwarder_status {
    char name[GROUP_NAME_BYTES_MAX + 1];
    bool is_running;
    int64_t lag;    /* The number of records that have not been forwarded yet. */
    int64_t lag_ms; /* The age of the oldest record that has not been forwarded yet. */
    uint32_t stopped_count;
    /* One summary for all partitions: the error of the first partition that has one, and the most
     * recent report of records that were deleted before they could be forwarded. */
    struct forward_note notes;
};

/* A zeroed list is empty. */
struct forwarder_list {
    struct forwarder_status *rows;
    size_t count;
};

/** Append to @list the status of each forwarder (a process that copies records to another cluster)
 * whose group the user may describe. Only the first 16 groups with a forwarder's name are read. The
 * caller must free the list's rows, even after an error. Blocks. */
enum pyr_err forwarders_read(struct pyr_client *client,
                             struct forwarder_list *list,
                             struct pyr_error *reterr);

/** Write @list as the array "forwarders" of @json or, if that is NULL, as a table to @out. */
void forwarders_put(FILE *out, struct json *json, const struct forwarder_list *list);
