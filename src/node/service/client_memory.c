/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/client_memory.h"

#include "base/assert.h"
#include "node/service/op.h"

/* The memory that a request may use even when the node's memory budget is exhausted except for its
 * emergency reserve. It is enough for a response that lists a few hundred items. */
#define RESERVE_REQUEST_BYTES ((size_t)(128 * KIB))

/* -- Sizes that are derived from the node's memory limit -- */

uint32_t client_frame_bytes_max(const struct io *io)
{
    /* This share of the memory budget (FRACTION_FRAME) is twice the size of the largest batch. */
    return (uint32_t)MIN(budget_fraction(io, FRACTION_FRAME), FRAME_BYTES_MAX);
}

size_t client_request_bytes_max(const struct io *io)
{
    return (size_t)MIN(budget_fraction(io, FRACTION_REQUEST), 64 * MIB);
}

size_t client_usual_bytes(const struct io *io)
{
    return (size_t)MIN(budget_fraction(io, FRACTION_USUAL_REQUEST), 4 * MIB);
}

/* -- Requests -- */

/* Return how much memory a client that holds none yet may allocate for requests. */
static uint64_t newcomer_bytes(struct io *io)
{
    return budget_available(io, ACCOUNT_NODE, MEMORY_REQUESTS);
}

bool client_memory_is_ample(struct io *io, uint64_t bytes)
{
    return budget_is_ample(io, MEMORY_REQUESTS, bytes);
}

size_t session_memory_grant(struct io *io, const struct session *session, size_t bytes)
{
    if (client_memory_is_ample(io, bytes)) {
        return bytes;
    }
    uint64_t available = budget_available(io, session_account(session), MEMORY_REQUESTS);
    return (size_t)MIN(available, bytes);
}

/* Return whether enough memory is free for two ordinary requests: one for the caller, and one for
 * other users. */
static bool has_spare_memory(struct io *io)
{
    return newcomer_bytes(io) >= 2 * (uint64_t)client_usual_bytes(io);
}

bool session_memory_is_ready(struct io *io, const struct session *session)
{
    return has_spare_memory(io) ||
           budget_admits(io, session_account(session), MEMORY_REQUESTS, client_usual_bytes(io));
}

size_t session_request_limit(struct io *io,
                             const struct session *session,
                             size_t bytes,
                             size_t bytes_max)
{
    size_t limit = bytes + session_memory_grant(io, session, bytes_max - MIN(bytes, bytes_max));
    size_t usual = client_usual_bytes(io);

    if (limit >= usual) {
        return limit;
    }
    size_t least = has_spare_memory(io) ? usual : RESERVE_REQUEST_BYTES;
    return MAX(limit, least);
}

/* -- Connections -- */

bool client_memory_exceeds_joint_share(struct io *io, uint64_t bytes)
{
    /* Even if the node is short of memory, a few clients must be able to log in concurrently. */
    return bytes > budget_fraction(io, FRACTION_LOGINS) &&
           budget_allowance(bytes, newcomer_bytes(io)) == 0;
}

static void charge_connection(const struct connection_memory *memory, int64_t sign)
{
    int64_t request_bytes = (int64_t)memory->charged_bytes;

    budget_charge(memory->io, memory->account, MEMORY_SESSIONS, sign * memory->idle_bytes);
    budget_charge(memory->io, memory->account, MEMORY_REQUESTS, sign * request_bytes);
}

static void charge_owner(struct connection_memory *memory, uint64_t account, struct bytes name)
{
    memory->account = account;
    charge_connection(memory, 1);
    budget_name_account(memory->io, memory->account, name);
}

void connection_memory_open(struct connection_memory *memory,
                            struct io *io,
                            struct bytes host,
                            uint32_t idle_bytes)
{
    *memory = (struct connection_memory){.io = io, .idle_bytes = idle_bytes};
    charge_owner(memory, account_of_host(host), host);
}

void connection_memory_close(struct connection_memory *memory)
{
    ASSERT(memory->bytes == 0);

    charge_connection(memory, -1);
}

void connection_memory_follow(struct connection_memory *memory, const struct session *session)
{
    if (session_account(session) != memory->account) {
        charge_connection(memory, -1);
        charge_owner(memory, session_account(session), session_account_name(session));
    }
}

static void publish_charge(struct connection_memory *memory)
{
    budget_charge(memory->io, memory->account, MEMORY_REQUESTS,
                  (int64_t)memory->bytes - (int64_t)memory->charged_bytes);
    memory->charged_bytes = memory->bytes;
}

void connection_memory_add(struct connection_memory *memory, int64_t bytes)
{
    ASSERT((int64_t)memory->bytes + bytes >= 0);

    memory->bytes += (uint64_t)bytes;
    if (memory->bytes > memory->charged_bytes) {
        publish_charge(memory);
    }
}

void connection_memory_settle(struct connection_memory *memory)
{
    publish_charge(memory);
}

/* Return how much memory must remain free after a connection receives a frame of @bytes. The node
 * copies produced records into its write cache, its WAL and its messages to followers, and needs
 * memory for those copies. So a large frame must leave free three quarters of the amount that the
 * same user's requests already hold, but at most an eighth of the memory budget. */
static uint64_t margin_for_frame(const struct connection_memory *memory, uint64_t bytes)
{
    struct io *io = memory->io;
    uint64_t margin_max = budget_fraction(io, FRACTION_FRAME_COPIES);

    if (bytes <= CLIENT_SMALL_FRAME_BYTES || client_memory_is_ample(io, bytes + margin_max)) {
        return 0;
    }
    uint64_t held = budget_held(io, memory->account, MEMORY_REQUESTS);
    return MIN(held / 4 * 3, margin_max);
}

bool connection_memory_admits(struct connection_memory *memory,
                              size_t bytes,
                              bool is_idle,
                              size_t promised_bytes)
{
    struct io *io = memory->io;

    if (is_idle && bytes <= CLIENT_SMALL_FRAME_BYTES && budget_admits_reserve(io, bytes)) {
        return true;
    }
    uint64_t needed = bytes + promised_bytes + margin_for_frame(memory, bytes);
    if (budget_admits(io, memory->account, MEMORY_REQUESTS, needed)) {
        return true;
    }
    /* The connection is charged for its recent peak memory use. Lower that to its current use, so
     * that the next attempt does not fail because of an old peak. */
    publish_charge(memory);
    return false;
}

uint64_t connection_memory_shortage(const struct connection_memory *memory, size_t waiting_bytes)
{
    uint64_t needed =
        waiting_bytes + margin_for_frame(memory, waiting_bytes) + client_usual_bytes(memory->io);
    uint64_t available = budget_available(memory->io, memory->account, MEMORY_REQUESTS);

    if (available > 0) {
        return needed - MIN(available, needed);
    }
    return needed + budget_excess(memory->io, memory->account, MEMORY_REQUESTS);
}

bool connection_memory_is_hoarding(const struct connection_memory *memory,
                                   uint64_t quiet_bytes,
                                   uint64_t leaving_bytes)
{
    const struct budget_totals totals = budget_read(memory->io);
    uint64_t work =
        totals.uses[MEMORY_REQUESTS] + totals.uses[MEMORY_CACHE_PINS] + totals.uses[MEMORY_WORKERS];
    uint64_t ending = work - MIN(quiet_bytes, work) + leaving_bytes;

    /* When no memory is free, every user or host is over its share. Tolerate an excess of one
     * ordinary request, so that those who use little memory keep their connections. */
    return budget_excess(memory->io, memory->account, MEMORY_REQUESTS) >
           ending + client_usual_bytes(memory->io);
}
