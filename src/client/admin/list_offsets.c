/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks up a log's start offset, end offset or the offset for a timestamp, and deletes records
 * below an offset.
 *
 * Any replica can serve FIND_OFFSET, so its high watermark may be stale. To get the current one,
 * the client fetches from INT64_MAX at leader consistency and reads the high watermark from the
 * out-of-range error.
 */
#include "client/consumer/fetcher.h"
#include "client/internal.h"

/* Maximum concurrent lookups; below the client's limit on calls. */
enum { ASKED_MAX = 256 };

struct wire_message place_question(struct client *client,
                                   const struct client_partition *partition,
                                   enum client_place place,
                                   int64_t timestamp_ms)
{
    const struct log_id log = client_partition_log(client, partition);
    uint8_t at = (uint8_t)(place == CLIENT_PLACE_END_LOCAL ? CLIENT_PLACE_END : place);

    if (place == CLIENT_PLACE_END) {
        return (struct wire_message){.kind = WIRE_FETCH,
                                     .as.fetch = {.log = log,
                                                  .offset = INT64_MAX,
                                                  .bytes_max = 1,
                                                  .level = WIRE_LEVEL_LEADER}};
    }
    return (struct wire_message){
        .kind = WIRE_FIND_OFFSET,
        .as.find_offset = {.log = log, .at = at, .timestamp_ms = timestamp_ms}};
}

enum pyr_err place_take(const struct client_call *call,
                        int64_t *ret_offset,
                        struct pyr_error *reterr)
{
    enum pyr_err err = call->error.code;
    int64_t offset = -1;

    if (err == PYR_ERR_OUT_OF_RANGE && call->answer.kind == WIRE_FETCH_ANSWER) {
        offset = call->answer.as.fetch_answer.offset_committed;
    } else if (err == PYR_OK && call->answer.kind == WIRE_FIND_OFFSET_ANSWER) {
        offset = call->answer.as.find_offset_answer.offset;
    } else if (err != PYR_OK) {
        if (reterr) {
            *reterr = call->error;
        }
        return err;
    }
    if (offset < 0) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the response does not contain the requested offset");
    }
    *ret_offset = offset;
    return PYR_OK;
}

enum pyr_err client_find(struct client *client,
                         struct client_partition *partition,
                         enum client_place place,
                         int64_t timestamp_ms,
                         int64_t *ret_offset,
                         struct pyr_error *reterr)
{
    struct client_call call = {.target = CLIENT_LEADER, .partition = partition, .is_safe = true};
    struct wire_message message = place_question(client, partition, place, timestamp_ms);

    call.error.code = client_ask(client, &call, &message, NULL, &call.error);
    enum pyr_err err = place_take(&call, ret_offset, reterr);
    client_call_release(client, &call);
    return err;
}

/* Look up the end offsets of @partitions concurrently, using @questions as scratch space. */
static void ends_ask(struct client *client,
                     struct client_partition *const *partitions,
                     uint32_t count,
                     uint64_t deadline_ns,
                     struct client_question *questions,
                     int64_t *ret_ends)
{
    for (uint32_t index = 0; index < count; index++) {
        questions[index] = (struct client_question){
            .call = {.target = CLIENT_LEADER,
                     .partition = partitions[index],
                     .is_safe = true,
                     .deadline_ns = deadline_ns},
            .message = place_question(client, partitions[index], CLIENT_PLACE_END, 0)};
    }
    client_ask_all(client, questions, count);
    for (uint32_t index = 0; index < count; index++) {
        struct client_call *call = &questions[index].call;
        if (place_take(call, &ret_ends[index], NULL) != PYR_OK) {
            ret_ends[index] = -1;
        }
        client_call_release(client, call);
    }
    ASSERT(count == 0 || ret_ends[0] >= -1);
}

enum pyr_err client_find_ends(struct client *client,
                              struct client_partition *const *partitions,
                              uint32_t count,
                              uint32_t timeout_ms,
                              int64_t *ret_ends,
                              struct pyr_error *reterr)
{
    uint64_t deadline_ns = client_deadline_ns(client, timeout_ms);
    uint32_t room = count < ASKED_MAX ? count : ASKED_MAX;
    ASSERT(ret_ends || count == 0);

    struct client_question *questions =
        io_alloc(client->io, (room + 1) * sizeof *questions, _Alignof(struct client_question));
    if (!questions) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for offset requests");
    }
    for (uint32_t first = 0; first < count; first += room) {
        uint32_t asked = count - first < room ? count - first : room;
        ends_ask(client, &partitions[first], asked, deadline_ns, questions, &ret_ends[first]);
    }
    io_free(client->io, questions);
    return PYR_OK;
}

enum pyr_err client_trim(struct client *client,
                         struct client_partition *partition,
                         int64_t offset,
                         struct pyr_error *reterr)
{
    struct client_call call = {.target = CLIENT_LEADER, .partition = partition, .is_safe = true};
    struct wire_message message = {.kind = WIRE_LOG_TRIM,
                                   .as.log_trim = {.log = client_partition_log(client, partition),
                                                   .offset = offset,
                                                   .timeout_ms = client_answer_ms(client)}};

    enum pyr_err err = client_ask(client, &call, &message, NULL, reterr);
    client_call_release(client, &call);
    return err;
}
