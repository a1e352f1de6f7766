/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quotas, which apply to each user on each node, over all of the user's connections.
 *
 * A quota's state is one number: the time at which everything used so far is paid for at the
 * allowed rate. A user may run BURST_NS ahead of that. A connection whose request goes beyond it is
 * not read until the user is within the quota again.
 *
 * That alone would give every connection a large request for free, so bytes are reserved before
 * they are transferred. The turn of a reservation comes when all earlier ones are paid for. Until
 * then a write stays in its socket and a read returns nothing, so waiting holds no memory.
 *
 * Shards update the time with atomic operations. A slot whose time has passed is as good as new, so
 * any user can take it over, and slots never need to be freed.
 */
#include <inttypes.h>

#include "base/checksum.h"
#include "base/time_units.h"
#include "node/internal.h"

#define BURST_NS     NS_PER_S
#define PAUSE_NS_MAX (60 * NS_PER_S)
/* A turn is kept this long for its partition, or the first one to be read would take them all. */
#define TURN_KEPT_NS (100 * NS_PER_MS)

enum { PROBES_MAX = 8 };

/* Bytes of a quota that a session has reserved. */
struct quota_turn {
    uint64_t start_ns;
    uint64_t rate;
    uint32_t bytes;         /* 0 if nothing is reserved. */
    uint32_t shard_key;     /* Identifies the partition of a read. */
    uint64_t kept_until_ns; /* 0 until the client has asked again after `start_ns`. */
};

static uint64_t excess_ns(uint64_t value_ns, uint64_t limit_ns)
{
    return value_ns > limit_ns ? value_ns - limit_ns : 0;
}

static uint64_t find_rate(struct access_table table, const char *user, enum quota_type type)
{
    table = access_of_user(table, bytes_of_text(user));
    for (uint32_t index = 0; index < table.count; index++) {
        if (table.entries[index].kind == ACCESS_QUOTA && table.entries[index].type == type) {
            return table.entries[index].number;
        }
    }
    return 0;
}

bool session_has_quotas(const struct session *session)
{
    return service_metadata(session->broker)->has_quotas;
}

/* Return the quota of @type that applies to @session, or 0 if there is none. */
static uint64_t rate_of(const struct session *session, enum quota_type type)
{
    const struct access_control *access = session->broker->node->access;
    const struct metadata_view *view = service_metadata(session->broker);
    if (!view->has_quotas || !access || (access->is_enabled && !session->user)) {
        return 0;
    }
    uint64_t rate = session->user ? find_rate(view->access, session->user, type) : 0;
    if (rate == 0 && !(access->is_enabled && session->is_trusted)) {
        rate = find_rate(view->access, ACCESS_ANY, type);
    }
    return rate;
}

/* Return the slot for @key. If all the slots within reach are in use, it shares one. */
static struct quota_slot *find_slot(struct quota_slot *slots, uint32_t key, uint64_t now_ns)
{
    struct quota_slot *unused = NULL;

    for (uint32_t probe = 0; probe < PROBES_MAX; probe++) {
        struct quota_slot *slot = &slots[(key + probe) % QUOTA_SLOTS];
        if (slot->key == key) {
            return slot;
        }
        if (!unused && slot->paid_ns < now_ns) {
            unused = slot;
        }
    }
    if (unused) {
        unused->key = key;
    }
    return unused ? unused : &slots[key % QUOTA_SLOTS];
}

/* Add @amount, which is negative for a refund, to the usage of @session's user, or of its host if
 * it has no user. Return the time from which the earlier usage is within the quota. */
static uint64_t add_usage(const struct session *session,
                          enum quota_type type,
                          uint64_t rate,
                          int64_t amount)
{
    /* The rate is part of the key, so that a changed quota starts without debt. */
    struct bytes name = session->user ? bytes_of_text(session->user) : session_host(session);
    const uint64_t quota[] = {type, rate};
    uint32_t key = checksum_crc32c(checksum_crc32c(0, name),
                                   (struct bytes){(const uint8_t *)quota, sizeof quota});
    uint64_t now_ns = io_now_mono_ns(session->broker->io);
    _Atomic uint64_t *paid_ns =
        &find_slot(session->broker->node->access->slots, key, now_ns)->paid_ns;
    uint64_t cost_ns = (uint64_t)imaxabs(amount) * NS_PER_S / rate;
    uint64_t before_ns = *paid_ns;
    uint64_t debt_ns = 0;
    do {
        debt_ns = excess_ns(before_ns, now_ns);
        debt_ns = amount < 0 ? excess_ns(debt_ns, cost_ns) : debt_ns + cost_ns;
        debt_ns = MIN(debt_ns, INT64_MAX);
    } while (!atomic_compare_exchange_weak(paid_ns, &before_ns, now_ns + debt_ns));
    return excess_ns(before_ns, BURST_NS);
}

static void pause_until(struct session *session, uint64_t resume_ns)
{
    uint64_t now_ns = io_now_mono_ns(session->broker->io);
    resume_ns -= excess_ns(resume_ns, now_ns + PAUSE_NS_MAX);
    if (resume_ns > now_ns && resume_ns > session->resume_ns) {
        session->resume_ns = resume_ns;
    }
}

void session_charge(struct session *session, enum quota_type type, uint64_t amount)
{
    uint64_t rate = rate_of(session, type);
    if (rate > 0) {
        (void)add_usage(session, type, rate, (int64_t)amount);
        pause_until(session, add_usage(session, type, rate, 0));
    }
}

/* Return whether @turn has come, and may be used for @shard_key. */
static bool turn_poll(const struct session *session, struct quota_turn *turn, uint32_t shard_key)
{
    uint64_t now_ns = io_now_mono_ns(session->broker->io);
    if (now_ns < turn->start_ns) {
        return false;
    }
    if (turn->kept_until_ns == 0) {
        turn->kept_until_ns = now_ns + TURN_KEPT_NS;
    }
    return shard_key == turn->shard_key || now_ns >= turn->kept_until_ns;
}

bool session_take_turn(struct session *session,
                       enum quota_type type,
                       uint32_t bytes,
                       uint32_t shard_key)
{
    ASSERT(type < QUOTA_REQUESTS);
    uint64_t rate = rate_of(session, type);
    if (rate == 0) {
        return true;
    }
    if (!session->turns) {
        session->turns = io_alloc(session->broker->io, QUOTA_REQUESTS * sizeof *session->turns,
                                  _Alignof(struct quota_turn));
    }
    if (!session->turns) {
        session_charge(session, type, bytes);
        return true;
    }
    struct quota_turn *turn = &session->turns[type];
    if (turn->rate != rate) {
        turn->bytes = 0;
    }
    /* A read that has grown far beyond its reservation must wait for the rest. */
    if (turn->bytes == 0 || (turn_poll(session, turn, shard_key) && bytes / 2 > turn->bytes)) {
        *turn = (struct quota_turn){.start_ns = add_usage(session, type, rate, bytes - turn->bytes),
                                    .rate = rate,
                                    .bytes = bytes,
                                    .shard_key = shard_key};
    }
    if (!turn_poll(session, turn, shard_key)) {
        pause_until(session, turn->start_ns);
        return false;
    }
    (void)add_usage(session, type, rate, (int64_t)bytes - turn->bytes);
    pause_until(session, add_usage(session, type, rate, 0));
    turn->bytes = 0;
    return true;
}

void session_cancel_turns(struct session *session)
{
    for (enum quota_type type = 0; session->turns && type < QUOTA_REQUESTS; type++) {
        struct quota_turn *turn = &session->turns[type];
        if (turn->bytes > 0) {
            (void)add_usage(session, type, turn->rate, -(int64_t)turn->bytes);
        }
    }
    io_free(session->broker->io, session->turns);
    session->turns = NULL;
}

uint32_t session_throttle_ms(const struct session *session)
{
    uint64_t now_ns = session->resume_ns > 0 ? io_now_mono_ns(session->broker->io) : 0;
    return session->resume_ns > now_ns ? (uint32_t)((session->resume_ns - now_ns) / NS_PER_MS) : 0;
}
