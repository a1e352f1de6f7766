/* SPDX-License-Identifier: Apache-2.0 */
#include "security/pacer.h"

#include <string.h>

void pacer_init(struct pacer *pacer, uint32_t rate)
{
    pacer->connection_ns = rate > 0 ? (uint64_t)NS_PER_S / rate : 0;
    pacer->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
}

static uint64_t later_ns(uint64_t left_ns, uint64_t right_ns)
{
    return left_ns > right_ns ? left_ns : right_ns;
}

/* Return when the next connection of @host may start, plus PACER_BURST_NS. */
static uint64_t paid_ns(const struct pacer_host *host)
{
    return later_ns(host->connections_paid_ns,
                    host->failures_paid_ns + PACER_BURST_NS - PACER_FAILURES_NS);
}

/* Lock @pacer, and return the entry of @address, whose times are at least @now_ns. */
static struct pacer_host *lock_host(struct pacer *pacer, const char *address, uint64_t now_ns)
{
    struct pacer_host added = {.connections_paid_ns = now_ns, .failures_paid_ns = now_ns};
    const char *colon = strrchr(address, ':');
    size_t count = colon ? (size_t)(colon - address) : strlen(address);
    memcpy(added.name, address, count < sizeof added.name ? count : sizeof added.name);

    (void)pthread_mutex_lock(&pacer->lock);
    struct pacer_host *least = pacer->hosts;
    for (struct pacer_host *host = pacer->hosts; host < pacer->hosts + PACER_HOSTS; host++) {
        if (memcmp(host->name, added.name, sizeof added.name) == 0) {
            host->connections_paid_ns = later_ns(host->connections_paid_ns, now_ns);
            host->failures_paid_ns = later_ns(host->failures_paid_ns, now_ns);
            return host;
        }
        least = host->connections_paid_ns + host->failures_paid_ns <
                        least->connections_paid_ns + least->failures_paid_ns
                    ? host
                    : least;
    }
    *least = added;
    return least;
}

struct pacer_turn pacer_admit(struct pacer *pacer,
                              const char *address,
                              uint64_t now_ns,
                              bool may_wait)
{
    struct pacer_turn turn = {.start_ns = 0};
    struct pacer_host *host = lock_host(pacer, address, now_ns);
    if (paid_ns(host) > now_ns + PACER_BURST_NS) {
        turn.start_ns = paid_ns(host) - PACER_BURST_NS;
        turn.is_refused =
            !may_wait || host->connections_paid_ns > now_ns + PACER_BURST_NS + PACER_WAIT_NS_MAX;
        turn.must_report = now_ns >= host->quiet_until_ns;
        host->quiet_until_ns = turn.must_report ? now_ns + PACER_BURST_NS : host->quiet_until_ns;
    }
    host->connections_paid_ns += turn.is_refused ? 0 : pacer->connection_ns;
    (void)pthread_mutex_unlock(&pacer->lock);
    return turn;
}

void pacer_refund(struct pacer *pacer, const char *address, uint64_t now_ns)
{
    struct pacer_host *host = lock_host(pacer, address, now_ns);
    host->connections_paid_ns =
        later_ns(host->connections_paid_ns, pacer->connection_ns) - pacer->connection_ns;
    (void)pthread_mutex_unlock(&pacer->lock);
}

void pacer_count_failure(struct pacer *pacer,
                         const char *address,
                         uint64_t now_ns,
                         uint64_t cost_ns)
{
    struct pacer_host *host = lock_host(pacer, address, now_ns);
    uint64_t limit_ns = now_ns + 2 * PACER_FAILURES_NS;
    uint64_t after_ns = host->failures_paid_ns + cost_ns;
    host->failures_paid_ns = after_ns < limit_ns ? after_ns : limit_ns;
    (void)pthread_mutex_unlock(&pacer->lock);
}
