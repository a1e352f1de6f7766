/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quotas, which apply to each user on each node, over all of the user's connections.
 *
 * A quota's state is one number: the time at which everything used so far is paid for at the
 * allowed rate. A user may run BURST_NS ahead of that. Beyond it, requests are still served, but
 * the server then stops reading their connection until the user is within the quota again.
 *
 * Shards update that time with atomic operations. A slot whose times have all passed is as good as
 * new, so any user can take it over, and slots never need to be freed.
 */
#include "base/checksum.h"
#include "base/time_units.h"
#include "node/internal.h"

#define BURST_NS     NS_PER_S
#define PAUSE_NS_MAX (60 * NS_PER_S)

enum { PROBES_MAX = 8 };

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

/* Return the slot of @session's user, or of its host if it has no user. If all the slots within
 * reach are in use, it shares one. */
static struct quota_slot *find_slot(const struct session *session, uint64_t now_ns)
{
    struct quota_slot *slots = session->broker->node->access->slots;
    uint32_t key =
        checksum_crc32c(0, session->user ? bytes_of_text(session->user) : session_host(session));
    struct quota_slot *unused = NULL;

    for (uint32_t probe = 0; probe < PROBES_MAX; probe++) {
        struct quota_slot *slot = &slots[(key + probe) % QUOTA_SLOTS];
        if (slot->key == key) {
            return slot;
        }
        bool is_unused = !unused;
        for (size_t type = 0; type < QUOTA_TYPE_COUNT; type++) {
            is_unused = is_unused && slot->paid_ns[type] < now_ns;
        }
        unused = is_unused ? slot : unused;
    }
    if (unused) {
        unused->key = key;
    }
    return unused ? unused : &slots[key % QUOTA_SLOTS];
}

void session_charge(struct session *session, enum quota_type type, uint64_t amount)
{
    const struct access_control *access = session->broker->node->access;
    const struct metadata_view *view = service_metadata(session->broker);
    if (!view->has_quotas || !access || (access->is_enabled && !session->user)) {
        return;
    }
    uint64_t rate = session->user ? find_rate(view->access, session->user, type) : 0;
    if (rate == 0 && !(access->is_enabled && session->is_trusted)) {
        rate = find_rate(view->access, ACCESS_ANY, type);
    }
    if (rate == 0) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(session->broker->io);
    _Atomic uint64_t *paid_ns = &find_slot(session, now_ns)->paid_ns[type];
    uint64_t limit_ns = now_ns + BURST_NS + PAUSE_NS_MAX;
    uint64_t before_ns = *paid_ns;
    uint64_t after_ns = 0;
    do {
        after_ns = (before_ns > now_ns ? before_ns : now_ns) + amount * NS_PER_S / rate;
        after_ns = after_ns < limit_ns ? after_ns : limit_ns;
    } while (!atomic_compare_exchange_weak(paid_ns, &before_ns, after_ns));
    if (after_ns > now_ns + BURST_NS && after_ns - BURST_NS > session->resume_ns) {
        session->resume_ns = after_ns - BURST_NS;
    }
}

uint32_t session_throttle_ms(const struct session *session)
{
    uint64_t now_ns = session->resume_ns > 0 ? io_now_mono_ns(session->broker->io) : 0;
    return session->resume_ns > now_ns ? (uint32_t)((session->resume_ns - now_ns) / NS_PER_MS) : 0;
}
