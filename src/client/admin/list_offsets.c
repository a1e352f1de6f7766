/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks up a log's start offset, end offset or the offset for a timestamp, and deletes records
 * below an offset.
 *
 * Any replica can answer a FIND_OFFSET request, so the high watermark in the response may be stale.
 * To get the current one, the client asks the leader to fetch from offset INT64_MAX. That fails
 * with an out-of-range error, which carries the last stable offset or, if the fetch asks for 0
 * bytes, the high watermark.
 */
#include "client/consumer/fetcher.h"
#include "client/internal.h"

/* Maximum concurrent lookups; below the client's limit on calls. */
enum { CONCURRENT_LOOKUPS_MAX = 256 };

struct wire_message list_offsets_request(struct client *client,
                                         const struct client_partition *partition,
                                         enum client_position place,
                                         int64_t timestamp_ms)
{
    const struct log_id log = client_partition_log(client, partition);
    bool reads_uncommitted = (place & CLIENT_POSITION_UNCOMMITTED) != 0;
    place &= ~(unsigned)CLIENT_POSITION_UNCOMMITTED;
    uint8_t at = (uint8_t)(place == CLIENT_POSITION_END_LOCAL ? CLIENT_POSITION_END : place);

    if (place == CLIENT_POSITION_END) {
        return (struct wire_message){.kind = WIRE_FETCH,
                                     .as.fetch = {.log = log,
                                                  .offset = INT64_MAX,
                                                  .bytes_max = reads_uncommitted ? 0 : 1,
                                                  .level = WIRE_LEVEL_LEADER}};
    }
    return (struct wire_message){.kind = WIRE_FIND_OFFSET,
                                 .as.find_offset = {.log = log,
                                                    .at = at,
                                                    .timestamp_ms = timestamp_ms,
                                                    .reads_uncommitted = reads_uncommitted}};
}

enum pyr_err list_offsets_result(const struct client_call *call,
                                 int64_t *ret_offset,
                                 struct pyr_error *reterr)
{
    enum pyr_err err = call->error.code;
    int64_t offset = -1;

    if (err == PYR_ERR_OUT_OF_RANGE && call->response.kind == WIRE_FETCH_RESPONSE) {
        offset = call->response.as.fetch_response.offset_committed;
    } else if (err == PYR_OK && call->response.kind == WIRE_FIND_OFFSET_RESPONSE) {
        offset = call->response.as.find_offset_response.offset;
    } else if (err != PYR_OK) {
        return client_result(&call->error, reterr);
    }
    if (offset < 0) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the response does not contain the requested offset");
    }
    *ret_offset = offset;
    return PYR_OK;
}

enum pyr_err client_find_offset(struct client *client,
                                struct client_partition *partition,
                                enum client_position position,
                                int64_t timestamp_ms,
                                int64_t *ret_offset,
                                struct pyr_error *reterr)
{
    struct client_call call = {.target = CLIENT_LEADER,
                               .partition = partition,
                               .is_idempotent = true};
    struct wire_message message = list_offsets_request(client, partition, position, timestamp_ms);

    call.error.code = client_call_sync(client, &call, &message, nullptr, &call.error);
    enum pyr_err err = list_offsets_result(&call, ret_offset, reterr);
    client_call_release(client, &call);
    return err;
}

enum pyr_err client_find_time_start(struct client *client,
                                    struct client_partition *partition,
                                    int64_t timestamp_ms,
                                    bool reads_uncommitted,
                                    struct client_time_start *ret_start,
                                    struct pyr_error *reterr)
{
    int64_t found = 0;
    int64_t start = 0;

    /* In this order, a deletion between the two lookups counts too. */
    TRY(client_find_offset(client, partition,
                           client_position_for(CLIENT_POSITION_TIME, reads_uncommitted),
                           timestamp_ms, &found, reterr));
    TRY(client_find_offset(client, partition, CLIENT_POSITION_START, 0, &start, reterr));
    *ret_start = (struct client_time_start){found, .follows_deletion = start > 0 && found <= start};
    return PYR_OK;
}

/* The lookups of one position in several partitions. */
struct offset_lookups {
    struct client_partition *const *partitions;
    uint32_t count;
    enum client_position position;
    uint64_t deadline_ns;
};

/* Make the @lookups concurrently, using @requests as scratch space. */
static void lookups_run(struct client *client,
                        struct offset_lookups lookups,
                        struct client_request *requests,
                        int64_t *ret_offsets)
{
    for (uint32_t index = 0; index < lookups.count; index++) {
        struct client_partition *partition = lookups.partitions[index];
        requests[index] = (struct client_request){
            .call = {.target = CLIENT_LEADER,
                     .partition = partition,
                     .is_idempotent = true,
                     .deadline_ns = lookups.deadline_ns},
            .message = list_offsets_request(client, partition, lookups.position, 0)};
    }
    client_call_sync_all(client, requests, lookups.count);
    for (uint32_t index = 0; index < lookups.count; index++) {
        struct client_call *call = &requests[index].call;
        if (list_offsets_result(call, &ret_offsets[index], nullptr) != PYR_OK) {
            ret_offsets[index] = -1;
        }
        client_call_release(client, call);
    }
}

static enum pyr_err lookups_run_in_chunks(struct client *client,
                                          struct offset_lookups lookups,
                                          int64_t *ret_offsets,
                                          struct pyr_error *reterr)
{
    uint32_t capacity = MIN(lookups.count, CONCURRENT_LOOKUPS_MAX);

    struct client_request *requests = CLIENT_NEW(client->io, struct client_request, capacity);
    if (!requests) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for offset requests");
    }
    for (uint32_t first = 0; first < lookups.count; first += capacity) {
        struct offset_lookups chunk = lookups;
        chunk.partitions += first;
        chunk.count = MIN(lookups.count - first, capacity);
        lookups_run(client, chunk, requests, &ret_offsets[first]);
    }
    io_free(client->io, requests);
    return PYR_OK;
}

enum pyr_err client_find_starts(struct client *client,
                                struct client_partition *const *partitions,
                                uint32_t count,
                                int64_t *ret_starts,
                                struct pyr_error *reterr)
{
    const struct offset_lookups lookups = {partitions, count, CLIENT_POSITION_START,
                                           client_deadline_ns(client, 0)};

    return lookups_run_in_chunks(client, lookups, ret_starts, reterr);
}

enum pyr_err client_find_ends(struct client *client,
                              struct client_partition *const *partitions,
                              uint32_t count,
                              uint32_t timeout_ms,
                              int64_t *ret_ends,
                              struct pyr_error *reterr)
{
    const struct offset_lookups lookups = {partitions, count,
                                           client_position_for(CLIENT_POSITION_END, true),
                                           client_deadline_ns(client, timeout_ms)};

    return lookups_run_in_chunks(client, lookups, ret_ends, reterr);
}

enum pyr_err client_trim(struct client *client,
                         struct client_partition *partition,
                         int64_t offset,
                         struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_LOG_TRIM, .as.log_trim.offset = offset};
    return client_run(client, &(struct client_route){.partition = partition}, &message, nullptr,
                      reterr);
}
