/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node keeps a list with one row (log, epoch, high watermark) per log that it leads, and its
 * heartbeats copy that list to a peer. A changed row gets the list's next version number, unless it
 * is already waiting to be sent. Heartbeats carry the unacknowledged rows in version order. A
 * removed row stays until the peer acknowledges the removal. If the peer has no valid copy, all
 * rows are resent with new versions, and responses to older heartbeats are ignored.
 *
 * A response renews the leader's lease on a log only if the peer knows the log's current epoch.
 * That is certain if the peer has acknowledged the row's latest version. But a busy log's high
 * watermark keeps changing, so the acknowledgements may never catch up. It is therefore also enough
 * that the peer has acknowledged a heartbeat that was sent after the epoch changed and carried all
 * pending rows. A heartbeat that hit its size limit does not count: it may have left this row out.
 *
 * Heartbeat sequence numbers and row versions start from a random number chosen at startup, so
 * values from before a restart are recognized. A list is created again when the peer restarts, and
 * continues the numbers of the old one. The new peer process may already have received a heartbeat
 * of the old list, and would ignore all heartbeats with lower numbers. No clock is involved, so a
 * reverted process has lower numbers than it had later (BEA-4).
 */
#include "node/peer/heartbeat_list.h"

#include "base/assert.h"
#include "io/grow.h"
#include "partition/partition_limits.h"

/* The initial capacity of the list of logs that a shard leads. It doubles as needed. */
#define ROWS_FIRST 16U

/* Return the index of the row for @log, or 0 if there is none. */
static uint32_t find(const struct heartbeats_out *out, const struct log_id *log)
{
    const uint32_t *number = log_map_find(&out->row_index, log);
    ASSERT(!number || (*number > 0 && *number < out->row_count));
    return number ? *number : 0;
}

static void unchain(struct heartbeats_out *out, uint32_t number)
{
    struct heartbeats_out_row *row = &out->rows[number];
    ASSERT(out->rows[row->previous].next == number);
    ASSERT(out->rows[row->next].previous == number);
    out->rows[row->previous].next = row->next;
    out->rows[row->next].previous = row->previous;
}

static void chain_last(struct heartbeats_out *out, uint32_t number)
{
    struct heartbeats_out_row *row = &out->rows[number];
    ASSERT(number > 0);
    row->previous = out->rows[0].previous;
    row->next = 0;
    out->rows[row->previous].next = number;
    out->rows[0].previous = number;
}

static void free_row(struct heartbeats_out *out, uint32_t number)
{
    unchain(out, number);
    log_map_remove(&out->row_index, &out->rows[number].led.log);
    out->rows[number] = (struct heartbeats_out_row){.next = out->free_first};
    out->free_first = number;
}

/* Make heartbeats resend the whole list of logs that this shard leads, instead of only its changes.
 * Responses to earlier heartbeats are ignored from now on. */
static void restart_list(struct heartbeats_out *out)
{
    ASSERT(out->version_sent <= out->version);
    out->version_first = ++out->version;
    out->version_sent = out->version_first;
    out->acked_version = 0;
    out->covered = 0;
    out->whole_first = UINT64_MAX;
    out->confirmed_ns = 0;
    out->acked_sequence = out->sequence;
    uint32_t number = out->rows ? out->rows[0].next : 0;
    while (number != 0) {
        struct heartbeats_out_row *row = &out->rows[number];
        uint32_t next = row->next;
        if (row->is_led) {
            row->version = ++out->version;
            row->since = row->version;
        } else {
            free_row(out, number);
        }
        number = next;
    }
    out->unled_count = 0;
}

/* Ensure capacity for one more entry in the list of logs that this shard leads. */
static enum pyr_err grow(struct heartbeats_out *out, struct pyr_error *reterr)
{
    ASSERT(out->row_count <= out->row_capacity);
    if (out->free_first != 0 || out->row_count < out->row_capacity) {
        return PYR_OK;
    }
    if (out->row_count > SHARD_PARTITIONS_MAX && out->unled_count > 0) {
        /* The list of logs that this shard leads is full. Some of its entries are for logs that the
         * shard no longer leads. Those stay until the peer acknowledges their removal, but the peer
         * is not responding. Reset the list to free them. */
        restart_list(out);
        return PYR_OK;
    }
    if (out->row_count > SHARD_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "a shard cannot lead more than %d logs",
                       SHARD_PARTITIONS_MAX);
    }
    uint32_t capacity = out->row_capacity == 0 ? ROWS_FIRST : 2 * out->row_capacity;
    if (!IO_RESIZE(out->io, &out->rows, out->row_count, capacity)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the heartbeats of %u logs",
                       capacity);
    }
    out->row_capacity = capacity;
    out->row_count = out->row_count == 0 ? 1 : out->row_count;
    return PYR_OK;
}

static enum pyr_err add_row(struct heartbeats_out *out,
                            const struct log_id *log,
                            uint32_t *ret_number,
                            struct pyr_error *reterr)
{
    TRY(grow(out, reterr));
    uint32_t number = out->free_first != 0 ? out->free_first : out->row_count;
    uint32_t *indexed = log_map_add(&out->row_index, log);
    if (!indexed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the heartbeats of %u logs",
                       out->row_index.count + 1);
    }
    *indexed = number;
    if (out->free_first != 0) {
        out->free_first = out->rows[number].next;
    } else {
        out->row_count++;
    }
    out->rows[number] = (struct heartbeats_out_row){.led.log = *log, .version = out->version_first};
    chain_last(out, number);
    *ret_number = number;
    return PYR_OK;
}

/* Mark entry @number in the list of logs that this shard leads as changed, so that the next
 * heartbeat carries it. The entry gets the list's next version number, unless it is already waiting
 * to be sent. */
static void touch(struct heartbeats_out *out, uint32_t number)
{
    struct heartbeats_out_row *row = &out->rows[number];
    ASSERT(row->version <= out->version);
    if (row->version <= out->version_sent) {
        unchain(out, number);
        chain_last(out, number);
        row->version = ++out->version;
    }
}

void heartbeats_out_init(struct heartbeats_out *out, struct io *io, uint64_t first)
{
    ASSERT(first > 0);

    *out = (struct heartbeats_out){.io = io,
                                   .sequence_first = first,
                                   .sequence = first,
                                   .version_first = first,
                                   .version = first,
                                   .version_sent = first,
                                   .whole_first = UINT64_MAX,
                                   .acked_sequence = first,
                                   .row_index = {.io = io, .value_bytes = sizeof(uint32_t)}};
}

void heartbeats_out_deinit(struct heartbeats_out *out)
{
    log_map_clear(&out->row_index);
    io_free(out->io, out->rows);
    heartbeats_out_init(out, out->io, MAX(out->sequence, out->version) + 1);
}

enum pyr_err heartbeats_out_lead(struct heartbeats_out *out,
                                 const struct wire_leadership *led,
                                 struct pyr_error *reterr)
{
    ASSERT(led->committed >= 0);
    ASSERT(led->epoch > 0);
    uint32_t number = find(out, &led->log);
    if (number == 0) {
        TRY(add_row(out, &led->log, &number, reterr));
    }
    struct heartbeats_out_row *row = &out->rows[number];
    bool is_new = !row->is_led || row->led.epoch != led->epoch;
    if (!is_new && row->led.committed == led->committed) {
        return PYR_OK;
    }
    touch(out, number);
    if (!row->is_led && row->led.epoch != 0) {
        out->unled_count--;
    }
    row->led = *led;
    row->is_led = true;
    row->since = is_new ? row->version : row->since;
    return PYR_OK;
}

void heartbeats_out_remove(struct heartbeats_out *out, const struct log_id *log)
{
    uint32_t number = find(out, log);
    if (number == 0 || !out->rows[number].is_led) {
        return;
    }
    if (out->version_sent == out->version_first) {
        /* No heartbeat has told the peer yet which logs this shard leads, so it need not be told of
         * this removal. */
        free_row(out, number);
        return;
    }
    touch(out, number);
    out->rows[number].is_led = false;
    out->unled_count++;
}

/* Return the index of the first row that changed after @version of the list, or 0 if none did. */
static uint32_t first_after(const struct heartbeats_out *out, uint64_t version)
{
    ASSERT(out->rows);
    if (version == 0) {
        return out->rows[0].next;
    }
    uint32_t number = 0;
    while (out->rows[number].previous != 0 &&
           out->rows[out->rows[number].previous].version > version) {
        number = out->rows[number].previous;
    }
    return number;
}

void heartbeats_out_build(struct heartbeats_out *out,
                          uint64_t now_ns,
                          struct wire_leadership *leds,
                          struct wire_leadership_end *unleds,
                          uint32_t count_max,
                          struct wire_heartbeat *ret_heartbeat)
{
    ASSERT(count_max > 0);
    struct wire_heartbeat heartbeat = {.turn = ++out->sequence,
                                       .sent_ns = now_ns,
                                       .list_before = out->acked_version,
                                       .list_version = out->version,
                                       .is_full = out->acked_version == 0,
                                       .leds = leds,
                                       .unleds = unleds};
    uint32_t number = out->rows ? first_after(out, out->acked_version) : 0;
    while (number != 0) {
        const struct heartbeats_out_row *row = &out->rows[number];
        if (heartbeat.led_count == count_max || heartbeat.unled_count == count_max) {
            /* This heartbeat is full; the remaining leadership changes go into the next one. */
            heartbeat.list_version = out->rows[row->previous].version;
            out->whole_first = UINT64_MAX;
            break;
        }
        if (row->is_led) {
            leds[heartbeat.led_count++] = row->led;
        } else {
            unleds[heartbeat.unled_count++].log = row->led.log;
        }
        number = row->next;
    }
    if (number == 0 && out->whole_first == UINT64_MAX) {
        out->whole_first = heartbeat.list_version;
    }
    out->version_sent = MAX(heartbeat.list_version, out->version_sent);
    *ret_heartbeat = heartbeat;
}

uint64_t heartbeats_out_settled_ns(const struct heartbeats_out *out)
{
    return out->acked_version == out->version && !out->has_exceptions ? out->confirmed_ns : 0;
}

bool heartbeats_out_renew(struct heartbeats_out *out,
                          uint64_t now_ns,
                          struct wire_renewal *ret_renewal)
{
    if (out->acked_sequence != out->sequence || heartbeats_out_settled_ns(out) == 0) {
        return false;
    }
    out->renewal_sequence = ++out->sequence;
    out->renewal_ns = now_ns;
    *ret_renewal = (struct wire_renewal){.turn = (uint32_t)out->sequence};
    return true;
}

bool heartbeats_out_expand(const struct heartbeats_out *out,
                           const struct wire_renewal *renewal,
                           struct wire_heartbeat_response *ret_response)
{
    if (renewal->turn != (uint32_t)out->renewal_sequence) {
        return false;
    }
    /* The peer's short response does not name a version of the list of led logs, so fill in the
     * last acknowledged one. If that has changed since the request was sent, the response is stale
     * (BEA-3). */
    *ret_response = (struct wire_heartbeat_response){.list_version = out->acked_version,
                                                     .turn = out->renewal_sequence};
    return true;
}

uint64_t heartbeats_out_sequence(const struct heartbeats_out *out)
{
    return out->sequence;
}

/* Free the rows whose removal the peer has acknowledged since version @before of the list. */
static void free_acked_removals(struct heartbeats_out *out, uint64_t before)
{
    ASSERT(out->rows || out->unled_count == 0);
    uint32_t number = out->unled_count > 0 ? first_after(out, before) : 0;
    while (number != 0 && out->rows[number].version <= out->acked_version) {
        uint32_t next = out->rows[number].next;
        if (!out->rows[number].is_led) {
            free_row(out, number);
            out->unled_count--;
        }
        number = next;
    }
}

/* Return whether @number, which a peer has seen, follows @own. A response can also be meant for an
 * earlier process of this node, whose numbers are from another random range. */
static bool is_later(uint64_t number, uint64_t own)
{
    const uint64_t distance_max = UINT64_C(1) << 36;

    return number > own && number - own < distance_max;
}

bool heartbeats_out_was_reverted(const struct heartbeats_out *out,
                                 const struct wire_heartbeat_response *response)
{
    return is_later(response->turn_seen, out->sequence) ||
           is_later(response->list_version, out->version);
}

bool heartbeats_out_on_response(struct heartbeats_out *out,
                                const struct wire_heartbeat_response *response)
{
    if (response->turn <= out->acked_sequence || response->turn > out->sequence) { /* BEA-3 */
        return false;
    }
    out->acked_sequence = response->turn;
    uint64_t before = out->acked_version;
    if (response->list_version < out->version_first || response->list_version < before ||
        response->list_version > out->version_sent) {
        restart_list(out);
        return true;
    }
    out->responses++;
    out->acked_version = response->list_version;
    out->covered = out->acked_version >= out->whole_first ? out->acked_version : out->covered;
    out->confirmed_ns =
        response->turn == out->renewal_sequence ? out->renewal_ns : response->sent_ns;
    out->has_exceptions = response->exception_count > 0;
    free_acked_removals(out, before);
    for (uint32_t index = 0; index < response->exception_count; index++) {
        uint32_t number = find(out, &response->exceptions[index].log);
        if (number != 0) {
            out->rows[number].excepted = out->responses;
        }
    }
    return true;
}

bool heartbeats_out_is_finished(const struct heartbeats_out *out)
{
    return out->row_index.count == 0 &&
           (out->sequence == out->sequence_first || out->acked_version == out->version);
}

uint64_t heartbeats_out_confirmed_ns(const struct heartbeats_out *out,
                                     const struct log_id *log,
                                     int32_t epoch)
{
    uint32_t number = find(out, log);
    if (number == 0) {
        return 0;
    }
    const struct heartbeats_out_row *row = &out->rows[number];
    bool is_known = row->version <= out->acked_version || row->since <= out->covered;
    bool is_confirmed = is_known && row->is_led && row->led.epoch == epoch &&
                        row->excepted != out->responses; /* BEA-2 */
    return is_confirmed ? out->confirmed_ns : 0;
}

/* -- The receiving side -- */

static void drop_list(struct heartbeats_in *in)
{
    log_map_clear(&in->rows);
    in->exception_count = 0;
    in->version = 0;
}

static void end_exception(struct heartbeats_in *in, struct heartbeats_in_row *row)
{
    ASSERT(!row->is_followed);
    ASSERT(log_id_equal(&in->exceptions[row->exception_index].log, &row->led.log));

    struct wire_heartbeat_rejection last = in->exceptions[--in->exception_count];
    if (row->exception_index < in->exception_count) {
        struct heartbeats_in_row *moved = log_map_find(&in->rows, &last.log);
        ASSERT(moved);
        moved->exception_index = row->exception_index;
        in->exceptions[moved->exception_index] = last;
    }
    row->is_followed = true;
    row->exception_index = 0;
}

static enum pyr_err begin_exception(struct heartbeats_in *in,
                                    struct heartbeats_in_row *row,
                                    struct pyr_error *reterr)
{
    ASSERT(row->is_followed);
    if (!IO_RESERVE(in->io, &in->exceptions, &in->exception_capacity, in->exception_count + 1)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory to list %u logs whose leader this node has not accepted",
                       in->exception_count + 1);
    }
    row->is_followed = false;
    row->exception_index = in->exception_count++;
    in->exceptions[row->exception_index] = (struct wire_heartbeat_rejection){.log = row->led.log};
    return PYR_OK;
}

/* Add or update @led in this node's copy of the list of logs that the peer leads. After an error,
 * the caller must drop the list. */
static enum pyr_err upsert_row(struct heartbeats_in *in,
                               const struct wire_leadership *led,
                               struct pyr_error *reterr)
{
    struct heartbeats_in_row *row = log_map_find(&in->rows, &led->log);
    bool needs_exception = !row || (row->led.epoch != led->epoch && row->is_followed);
    if (!row && in->rows.count >= SHARD_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "another node claims to lead more than the limit of %d logs per shard",
                       SHARD_PARTITIONS_MAX);
    }
    if (!row) {
        row = log_map_add(&in->rows, &led->log);
        if (!row) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the heartbeats of %u logs",
                           in->rows.count + 1);
        }
        row->is_followed = true;
    }
    row->led = *led;
    /* BEA-2: until the local replica has accepted the peer as this log's new leader, heartbeat
     * responses must say that it does not follow the peer. */
    return needs_exception ? begin_exception(in, row, reterr) : PYR_OK;
}

static void remove_row(struct heartbeats_in *in, const struct log_id *log)
{
    struct heartbeats_in_row *row = log_map_find(&in->rows, log);
    if (!row) {
        return;
    }
    if (!row->is_followed) {
        end_exception(in, row);
    }
    log_map_remove(&in->rows, log);
}

void heartbeats_in_init(struct heartbeats_in *in, struct io *io)
{
    *in =
        (struct heartbeats_in){.io = io,
                               .rows = {.io = io, .value_bytes = sizeof(struct heartbeats_in_row)}};
}

void heartbeats_in_deinit(struct heartbeats_in *in)
{
    drop_list(in);
    io_free(in->io, in->exceptions);
    heartbeats_in_init(in, in->io);
}

enum pyr_err heartbeats_in_apply(struct heartbeats_in *in,
                                 const struct wire_heartbeat *heartbeat,
                                 uint64_t boot_id,
                                 uint64_t now_ns,
                                 bool *ret_is_new,
                                 struct pyr_error *reterr)
{
    if (boot_id != in->boot_id) {
        drop_list(in);
        in->boot_id = boot_id;
        in->sequence = 0;
    }
    *ret_is_new = heartbeat->turn > in->sequence;
    if (!*ret_is_new) { /* BEA-3 */
        return PYR_OK;
    }
    in->sequence = heartbeat->turn;
    in->heard_ns = now_ns;
    bool fits = heartbeat->is_full || (in->version != 0 && heartbeat->list_before <= in->version);
    if (!fits || heartbeat->list_version <= in->version) {
        /* Ignore this heartbeat's changes to the list of logs that the peer leads: they are old, or
         * an earlier change is missing. The response tells the peer which version of the list this
         * node has, and the peer resends from there. */
        return PYR_OK;
    }
    if (heartbeat->is_full) {
        drop_list(in);
    }
    for (uint32_t index = 0; index < heartbeat->unled_count; index++) {
        remove_row(in, &heartbeat->unleds[index].log);
    }
    for (uint32_t index = 0; index < heartbeat->led_count; index++) {
        enum pyr_err err = upsert_row(in, &heartbeat->leds[index], reterr);
        if (err != PYR_OK) {
            drop_list(in);
            return err;
        }
    }
    in->version = heartbeat->list_version; /* BEA-1 */
    return PYR_OK;
}

bool heartbeats_in_expand(const struct heartbeats_in *in,
                          const struct wire_renewal *renewal,
                          struct wire_heartbeat *ret_heartbeat)
{
    uint64_t turn = in->sequence + 1;

    if (in->version == 0 || renewal->turn != (uint32_t)turn) {
        return false;
    }
    *ret_heartbeat = (struct wire_heartbeat){.list_version = in->version,
                                             .list_before = in->version,
                                             .turn = turn};
    return true;
}

uint64_t heartbeats_in_last_ns(const struct heartbeats_in *in)
{
    return in->heard_ns;
}

void heartbeats_in_follow(struct heartbeats_in *in,
                          const struct log_id *log,
                          int32_t epoch,
                          bool is_followed,
                          int32_t promise)
{
    struct heartbeats_in_row *row = log_map_find(&in->rows, log);
    if (!row || row->led.epoch != epoch || (is_followed && row->is_followed)) {
        return;
    }
    if (is_followed) {
        end_exception(in, row);
    } else if (row->is_followed && begin_exception(in, row, nullptr) != PYR_OK) {
        /* Out of memory. Discard this node's copy of the list of logs that the peer leads. Until
         * the peer resends that list, heartbeat responses will not renew its leader leases. */
        drop_list(in);
        return;
    }
    if (!is_followed) {
        in->exceptions[row->exception_index].promised_epoch = promise;
    }
}

struct wire_leadership heartbeats_in_exception(const struct heartbeats_in *in, uint32_t index)
{
    ASSERT(index < in->exception_count);
    const struct heartbeats_in_row *row = log_map_find(&in->rows, &in->exceptions[index].log);
    ASSERT(row);
    return row->led;
}

void heartbeats_in_build_response(const struct heartbeats_in *in,
                                  const struct wire_heartbeat *heartbeat,
                                  struct wire_heartbeat_rejection *exceptions,
                                  uint32_t count_max,
                                  struct wire_heartbeat_response *ret_response)
{
    struct wire_heartbeat_response response = {.turn = heartbeat->turn,
                                               .sent_ns = heartbeat->sent_ns};
    if (in->exception_count <= count_max) {
        response.list_version = in->version;
        response.exception_count = in->exception_count;
        response.exceptions = exceptions;
    }
    for (uint32_t index = 0; index < response.exception_count; index++) {
        exceptions[index] = in->exceptions[index];
    }
    *ret_response = response;
}

bool heartbeats_in_is_empty(const struct heartbeats_in *in)
{
    return in->rows.count == 0;
}

bool heartbeats_in_heard(const struct heartbeats_in *in,
                         const struct log_id *log,
                         struct heartbeats_heard *ret_heard)
{
    const struct heartbeats_in_row *row = log_map_find(&in->rows, log);
    if (!row) {
        return false;
    }
    *ret_heard = (struct heartbeats_heard){.epoch = row->led.epoch,
                                           .committed = row->led.committed,
                                           .heard_ns = in->heard_ns};
    return true;
}
