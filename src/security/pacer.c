/* SPDX-License-Identifier: Apache-2.0 */
#include "security/pacer.h"

#include <string.h>

#include "base/macros.h"

/* A connection includes this much CPU time for its handshake, which is enough for X25519. */
#define CHEAP_HANDSHAKE_NS (2 * NS_PER_MS)
/* This much further CPU time costs as much as a connection: 0.5% of a core at ten per second. */
#define WORK_NS_PER_CONNECTION (500 * NS_PER_US)
#define REPORT_INTERVAL_NS     (30 * NS_PER_S)

void pacer_init(struct pacer *pacer, uint32_t rate, uint64_t burst_ns)
{
    pacer->burst_ns = burst_ns;
    pacer->connection_ns = rate > 0 ? (uint64_t)NS_PER_S / rate : 0;
    pacer->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
}

static uint64_t excess_ns(uint64_t value_ns, uint64_t limit_ns)
{
    return MAX(value_ns, limit_ns) - limit_ns;
}

/* Lock @pacer, and return the entry of @address, whose times are at least @now_ns. With 0, an entry
 * stays as of its last update, so work counts from the time when its connection was admitted. */
static struct pacer_host *lock_host(struct pacer *pacer, const char *address, uint64_t now_ns)
{
    struct pacer_host added = {.slowdown = 1};
    const char *colon = strrchr(address, ':');
    size_t count = colon ? (size_t)(colon - address) : strlen(address);
    memcpy(added.name, address, MIN(count, sizeof added.name));

    (void)pthread_mutex_lock(&pacer->lock);
    struct pacer_host *least = pacer->hosts;
    struct pacer_host *host = pacer->hosts;
    for (; host < pacer->hosts + PACER_HOSTS; host++) {
        bool is_used = host->slowdown > 0;
        if (is_used && memcmp(host->name, added.name, sizeof added.name) == 0) {
            break;
        }
        least = host->connections_paid_ns < least->connections_paid_ns ? host : least;
    }
    if (host == pacer->hosts + PACER_HOSTS) {
        host = least;
        *host = added;
    }
    host->updated_ns = MAX(host->updated_ns, now_ns);
    host->connections_paid_ns = MAX(host->connections_paid_ns, host->updated_ns);
    return host;
}

/* Add @count connections and @work_ns of CPU time to what @host has to pay for. Both are negative
 * for a refund. */
static void add_debt(const struct pacer *pacer, struct pacer_host *host, int count, double work_ns)
{
    double connection_ns = (double)pacer->connection_ns;
    double debt_ns = (double)(host->connections_paid_ns - host->updated_ns);
    /* The debt if all unpaid connections were cheap. Any work belongs to at least one of them. */
    double cheap_ns = debt_ns / host->slowdown + count * connection_ns;
    cheap_ns = MAX(cheap_ns, connection_ns);
    debt_ns += (count + work_ns / WORK_NS_PER_CONNECTION) * connection_ns;
    host->connections_paid_ns = host->updated_ns + (debt_ns > 0 ? (uint64_t)debt_ns : 0);
    host->slowdown = debt_ns > cheap_ns && cheap_ns > 0 ? debt_ns / cheap_ns : 1;
}

struct pacer_verdict pacer_admit(struct pacer *pacer, const char *address, uint64_t now_ns)
{
    struct pacer_host *host = lock_host(pacer, address, now_ns);
    double debt_ns = (double)(host->connections_paid_ns - now_ns);
    struct pacer_verdict verdict = {.is_refused =
                                        debt_ns > host->slowdown * (double)pacer->burst_ns};
    if (verdict.is_refused && now_ns >= host->quiet_until_ns) {
        verdict.must_report = true;
        host->quiet_until_ns = now_ns + REPORT_INTERVAL_NS;
    }
    add_debt(pacer, host, verdict.is_refused ? 0 : 1, 0);
    (void)pthread_mutex_unlock(&pacer->lock);
    return verdict;
}

void pacer_count_handshake(struct pacer *pacer,
                           const char *address,
                           uint64_t earlier_ns,
                           uint64_t work_ns)
{
    pacer_count_work(pacer, address, excess_ns(work_ns, excess_ns(CHEAP_HANDSHAKE_NS, earlier_ns)));
}

void pacer_count_work(struct pacer *pacer, const char *address, uint64_t work_ns)
{
    add_debt(pacer, lock_host(pacer, address, 0), 0, (double)work_ns);
    (void)pthread_mutex_unlock(&pacer->lock);
}

void pacer_refund(struct pacer *pacer, const char *address, uint64_t work_ns)
{
    add_debt(pacer, lock_host(pacer, address, 0), -1,
             -(double)excess_ns(work_ns, CHEAP_HANDSHAKE_NS));
    (void)pthread_mutex_unlock(&pacer->lock);
}
