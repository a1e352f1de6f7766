/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/referrals.h"

#include "base/checksum.h"
#include "base/strbuf.h"
#include "node/internal.h"
#include "node/shard/health.h"

static bool is_reached(const struct referrals *referrals, uint64_t hash)
{
    for (size_t index = 0; index < COUNT_OF(referrals->reached); index++) {
        if (referrals->reached[index] == hash) {
            return true;
        }
    }
    return false;
}

void referrals_on_arrival(struct broker_shard *broker, struct bytes address)
{
    struct referrals *referrals = broker->node->referrals;
    uint64_t hash = checksum_hash64(0, address);

    if (!is_reached(referrals, hash)) {
        referrals->reached[referrals->reached_count++ % COUNT_OF(referrals->reached)] = hash;
    }
}

/* Add a referral at @now_ns to @series, and return whether the series has lasted at least @span_ns.
 * Another shard may have stored a time that is slightly after @now_ns. */
static bool extend_referrals(struct referral_series *series, uint64_t now_ns, uint64_t span_ns)
{
    if (series->last_ns == 0 || series->last_ns + HEALTH_PROBLEM_NS < now_ns) {
        series->first_ns = now_ns;
    }
    series->last_ns = now_ns;
    return series->first_ns + span_ns <= now_ns;
}

void referrals_add(struct broker_shard *broker, struct referral_series *own, struct bytes address)
{
    struct referrals *referrals = broker->node->referrals;
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);

    if (is_reached(referrals, checksum_hash64(0, address))) {
        return;
    }
    strbuf_format(&text,
                  "Clients keep asking where to connect, and are told %.*s. None has arrived there "
                  "since the node started.",
                  (int)address.count, (const char *)address.data);
    if (extend_referrals(own, broker->now_ns, HEALTH_PROBLEM_NS)) {
        health_record_failure(broker, &health_no_log, "Kafka", FAILURE_STALL,
                              CAUSE_ADVERTISED_ADDRESS, data);
    } else if (extend_referrals(&referrals->series, broker->now_ns, 2 * HEALTH_PROBLEM_NS)) {
        health_warn(broker, "address_unused", data, broker->now_ns);
    }
}
