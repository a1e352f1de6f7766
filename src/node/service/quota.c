/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quotas, which apply to each user or Kafka client id on each node, over all of its connections.
 *
 * A quota's state is one number: the time at which the usage so far will have been paid off at the
 * allowed rate. That time may be up to BURST_NS in the future, which allows bursts. A connection
 * whose request pushes it further is not read until the user is within the quota again.
 *
 * That alone would give every connection a large request for free, so bytes are reserved before
 * they are transferred. A reservation, called a turn, may be used once all earlier ones are paid
 * off. Until then a write stays in its socket and a read returns nothing, so waiting holds no
 * memory.
 *
 * Shards update the time with atomic operations. The times are kept in a fixed hash table. A slot
 * whose time has passed holds no debt, so any user can take it over, and slots never need to be
 * freed.
 */
#include <inttypes.h>

#include "base/checksum.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "node/internal.h"

#define BURST_NS     NS_PER_S
#define PAUSE_NS_MAX (60 * NS_PER_S)
/* A fetch of one partition can reserve bytes of the client's quota. Once those bytes become usable,
 * only that partition may use them for this long. Otherwise, whichever partition the client reads
 * first would always take them, and the others would starve. */
#define TURN_KEPT_NS (100 * NS_PER_MS)

enum { PROBES_MAX = 8 };

/* The quota that applies to a session. */
struct quota {
    uint64_t rate; /* The allowed amount per second; 0 if no quota applies. */
    uint64_t key;  /* Identifies the quota; equal for all sessions that share it. */
    struct quota_slot *slots;
    enum quota_type type;
};

/* Bytes of a quota that a session has reserved. */
struct quota_turn {
    uint64_t start_ns;
    struct quota quota;
    uint32_t bytes; /* The reserved bytes; 0 if nothing is reserved. */
    /* For a read: identifies the partition for which the bytes were reserved. */
    uint32_t shard_key;
    /* Until this time, only the partition `shard_key` may use the reserved bytes. It is set at the
     * client's first attempt after `start_ns`, and is 0 before that. */
    uint64_t kept_until_ns;
};

static uint64_t excess_ns(uint64_t value_ns, uint64_t limit_ns)
{
    return value_ns > limit_ns ? value_ns - limit_ns : 0;
}

bool session_has_quotas(const struct session *session)
{
    return service_metadata(session->broker)->has_quotas;
}

void session_set_client_id(struct session *session, struct bytes id)
{
    /* The buffer holds the longest valid client id, one more byte, and a NUL. An overlong id is
     * thus still too long after it is cut to fit, and cannot match another client's quota. */
    enum { BYTES = WIRE_USER_BYTES_MAX + 2 };

    if (!session->client_id && session_has_quotas(session)) {
        session->client_id = io_alloc(session->broker->io, BYTES, 1);
    }
    if (session->client_id) {
        string_copy(id, session->client_id, BYTES);
    }
}

/* Return the hash table key under which the usage of a quota is tracked. @account identifies whose
 * quota it is, and is ACCOUNT_NODE if all users share it. The hash seed is secret, so that a client
 * cannot provoke a collision with another client's quota. The key includes @rate, so that usage
 * starts from zero when the quota is changed. */
static uint64_t quota_key(const struct session *session,
                          uint64_t account,
                          enum quota_type type,
                          uint64_t rate)
{
    const uint64_t parts[] = {account, type, rate};

    return checksum_hash64(session->broker->node->boot_id,
                           (struct bytes){(const uint8_t *)parts, sizeof parts});
}

static struct quota connection_quota_of(const struct session *session)
{
    const struct wire_access *entry =
        access_find_connection_quota(service_metadata(session->broker)->access, session->address);
    uint64_t rate = entry ? entry->number : 0;
    uint64_t account = account_of_host(session_host(session));

    return (struct quota){rate, quota_key(session, account, QUOTA_CONNECTIONS, rate),
                          session->broker->node->access->client_slots, QUOTA_CONNECTIONS};
}

/* Return the quota of @type that applies to @session, by Kafka's order of precedence. */
static struct quota quota_of(const struct session *session, enum quota_type type)
{
    struct access_control *access = session->broker->node->access;
    if (!session_has_quotas(session) || !access) {
        return (struct quota){0};
    }
    if (type == QUOTA_CONNECTIONS) {
        return connection_quota_of(session);
    }
    if (access->is_enabled && !session->user) {
        return (struct quota){0};
    }
    const struct access_table table = service_metadata(session->broker)->access;
    const char *id = session->client_id;
    bool has_defaults = !(access->is_enabled && session->is_trusted);
    const struct wire_access *entry =
        session->user ? access_find_quota(table, session->user, id, type) : nullptr;
    if (!entry && has_defaults) {
        entry = access_find_quota(table, ACCESS_ANY, id, type);
    }
    if (!entry) {
        entry = access_find_quota(table, "", id, type);
    }
    if (!entry) {
        return (struct quota){0};
    }
    bool is_client_default =
        entry->user.count == 0 && bytes_equal(entry->name, bytes_of_text(ACCESS_ANY));
    if (is_client_default && !has_defaults) {
        return (struct quota){0};
    }
    uint64_t account = entry->user.count > 0 ? session_account(session) : ACCOUNT_NODE;
    uint64_t key = quota_key(session, account, type, entry->number);
    if (entry->name.count == 0) {
        return (struct quota){entry->number, key, access->slots, type};
    }
    key = checksum_hash64(key, bytes_of_text(id ? id : ""));
    return (struct quota){entry->number, key, access->client_slots, type};
}

/* Return the slot that tracks the quota with @key, claiming an unused one if necessary. If all
 * PROBES_MAX candidate slots are in use, the quota shares a slot with another. */
static struct quota_slot *find_slot(struct quota_slot *slots, uint64_t key, uint64_t now_ns)
{
    struct quota_slot *unused = nullptr;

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

/* Add @amount, which is negative for a refund, to the usage of @quota. Return the time at which the
 * usage before this call is back within the quota, which is when @amount may be used. */
static uint64_t add_usage(const struct session *session, struct quota quota, int64_t amount)
{
    uint64_t now_ns = io_now_mono_ns(session->broker->io);
    _Atomic uint64_t *paid_ns = &find_slot(quota.slots, quota.key, now_ns)->paid_ns;
    uint64_t cost_ns = (uint64_t)imaxabs(amount) * NS_PER_S / quota.rate;
    uint64_t before_ns = *paid_ns;
    uint64_t debt_ns = 0;
    do {
        debt_ns = excess_ns(before_ns, now_ns);
        debt_ns = amount < 0 ? excess_ns(debt_ns, cost_ns) : debt_ns + cost_ns;
        debt_ns = MIN(debt_ns, INT64_MAX);
    } while (!atomic_compare_exchange_weak(paid_ns, &before_ns, now_ns + debt_ns));
    return excess_ns(before_ns, BURST_NS);
}

static void report_pause(const struct session *session, enum quota_type type)
{
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);
    strbuf_put(&text, session->user ? "The latest is user '" : "The latest has the address '");
    strbuf_put_printable(&text, session_account_name(session));
    if (session->client_id) {
        strbuf_put(&text, "', with client id '");
        strbuf_put_printable(&text, bytes_of_text(session->client_id));
    }
    strbuf_format(&text, "', which exceeds its %s quota.", quota_infos[type].name);
    health_warn(session->broker, "clients_throttled", data, session->resume_ns);
}

static void pause_until(struct session *session, enum quota_type type, uint64_t resume_ns)
{
    uint64_t now_ns = io_now_mono_ns(session->broker->io);
    resume_ns -= excess_ns(resume_ns, now_ns + PAUSE_NS_MAX);
    if (resume_ns > now_ns && resume_ns > session->resume_ns) {
        session->broker->node->access->throttled_ns += resume_ns - MAX(session->resume_ns, now_ns);
        session->resume_ns = resume_ns;
        report_pause(session, type);
    }
}

bool session_has_quota(const struct session *session, enum quota_type type)
{
    return quota_of(session, type).rate > 0;
}

void session_charge(struct session *session, enum quota_type type, uint64_t amount)
{
    const struct quota quota = quota_of(session, type);
    if (quota.rate > 0) {
        (void)add_usage(session, quota, (int64_t)amount);
        pause_until(session, type, add_usage(session, quota, 0));
    }
}

bool session_admit_connection(struct session *session)
{
    const struct quota quota = quota_of(session, QUOTA_CONNECTIONS);
    uint64_t now_ns = quota.rate > 0 ? io_now_mono_ns(session->broker->io) : 0;

    /* If the quota would delay the connection for long, reject it without counting it. The client
     * would give up waiting and open another connection. If each of those attempts were counted,
     * the client would never get back under its quota. */
    if (quota.rate > 0 && add_usage(session, quota, 0) > now_ns + BURST_NS) {
        return false;
    }
    session_charge(session, QUOTA_CONNECTIONS, 1);
    return true;
}

/* Return whether the quota bytes that @turn has reserved may be used now, for the partition that
 * @shard_key identifies. */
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
    const struct quota quota = quota_of(session, type);
    if (quota.rate == 0) {
        return true;
    }
    if (!session->turns) {
        session->turns = io_alloc(session->broker->io, QUOTA_REQUESTS * sizeof *session->turns,
                                  alignof(struct quota_turn));
    }
    if (!session->turns) {
        session_charge(session, type, bytes);
        return true;
    }
    struct quota_turn *turn = &session->turns[type];
    if (turn->quota.key != quota.key) {
        turn->bytes = 0;
    }
    /* Reserve @bytes of the quota if nothing is reserved yet. If the read now wants more than twice
     * the bytes that it has reserved, it must reserve the difference and wait again. */
    if (turn->bytes == 0 || (turn_poll(session, turn, shard_key) && bytes / 2 > turn->bytes)) {
        *turn = (struct quota_turn){.start_ns = add_usage(session, quota, bytes - turn->bytes),
                                    .quota = quota,
                                    .bytes = bytes,
                                    .shard_key = shard_key};
    }
    if (!turn_poll(session, turn, shard_key)) {
        pause_until(session, type, turn->start_ns);
        return false;
    }
    (void)add_usage(session, quota, (int64_t)bytes - turn->bytes);
    pause_until(session, type, add_usage(session, quota, 0));
    turn->bytes = 0;
    return true;
}

void session_cancel_turns(struct session *session)
{
    for (enum quota_type type = 0; session->turns && type < QUOTA_REQUESTS; type++) {
        struct quota_turn *turn = &session->turns[type];
        if (turn->bytes > 0) {
            (void)add_usage(session, turn->quota, -(int64_t)turn->bytes);
        }
    }
    io_free(session->broker->io, session->turns);
    session->turns = nullptr;
}

uint32_t session_throttle_ms(const struct session *session)
{
    uint64_t now_ns = session->resume_ns > 0 ? io_now_mono_ns(session->broker->io) : 0;
    return session->resume_ns > now_ns ? (uint32_t)((session->resume_ns - now_ns) / NS_PER_MS) : 0;
}
