/* SPDX-License-Identifier: Apache-2.0 */
#include "monitor/host/memory_holders.h"

#include <inttypes.h>

#include "io/budget.h"
#include "node/internal.h"
#include "node/service/access_ops.h"

/* At least as many as /debug/memory lists. */
enum { NAMED_ACCOUNTS_MAX = 16 };

static void find_account_name(struct broker_shard *broker, uint64_t account)
{
    const struct access_table users = service_metadata(broker)->access;
    struct bytes name = bytes_of_text(ACCESS_ADMIN);

    for (uint32_t index = 0; account_of_user(name) != account; index++) {
        if (index == users.count) {
            return;
        }
        name = users.entries[index].user;
    }
    budget_name_account(broker->io, account, name);
}

static void name_largest_accounts(struct broker_shard *broker)
{
    struct budget_account accounts[NAMED_ACCOUNTS_MAX];
    uint32_t count = budget_read_accounts(broker->io, accounts, NAMED_ACCOUNTS_MAX);

    for (uint32_t index = 0; index < count; index++) {
        if (accounts[index].name[0] == '\0') {
            find_account_name(broker, accounts[index].id);
        }
    }
}

void memory_holders_describe(struct broker_shard *broker, struct reported_shard *shard)
{
    const struct budget_totals totals = budget_read(broker->io);
    struct budget_account holder;

    shard->memory_bytes = totals.bytes;
    shard->memory_bytes_max = totals.bytes_max;
    if (budget_read_accounts(broker->io, &holder, 1) == 0) {
        return;
    }
    enum memory_use largest = 0;
    for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
        largest = holder.uses[use] > holder.uses[largest] ? use : largest;
    }
    shard->holder_bytes = holder.bytes;
    string_copy(bytes_of_text(budget_use_name(largest)), shard->holder_use,
                sizeof shard->holder_use);

    struct strbuf name = strbuf_of(shard->holder, sizeof shard->holder);
    if (holder.name[0] == '\0') {
        strbuf_format(&name, "0x%016" PRIx64, holder.id);
    } else {
        strbuf_put_printable(&name, bytes_of_text(holder.name));
    }
}

static void warn_of_refusals(struct broker_shard *broker)
{
    struct reported_shard shard = {0};
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);

    memory_holders_describe(broker, &shard);
    strbuf_format(&text, "It uses %" PRIu64 " of its %" PRIu64 " MiB.", shard.memory_bytes / MIB,
                  shard.memory_bytes_max / MIB);
    if (shard.holder_bytes > 0) {
        strbuf_format(&text, " The largest holder is '%s' with %.1f MiB, mostly for %s.",
                      shard.holder, (double)shard.holder_bytes / MIB, shard.holder_use);
    }
    health_warn(broker, "memory_short", data, broker->now_ns);
}

void memory_holders_check(struct broker_shard *broker, void *state)
{
    struct memory_holders *holders = state;
    if (broker->index != 0) {
        return;
    }
    uint64_t refusals = budget_read(broker->io).refusals;

    name_largest_accounts(broker);
    if (refusals != holders->refusals) {
        holders->refusals = refusals;
        warn_of_refusals(broker);
    }
}
