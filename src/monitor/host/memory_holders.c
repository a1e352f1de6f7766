/* SPDX-License-Identifier: Apache-2.0 */
#include "monitor/host/memory_holders.h"

#include <inttypes.h>

#include "io/budget.h"
#include "node/internal.h"
#include "node/service/access_ops.h"

/* At least as many as /debug/memory lists. */
enum { NAMED_ACCOUNTS_MAX = 16 };

static void name_user(struct io *io, const uint64_t *unnamed, uint32_t count, struct bytes user)
{
    uint64_t account = account_of_user(user);

    for (uint32_t index = 0; index < count; index++) {
        if (unnamed[index] == account) {
            budget_name_account(io, account, user);
        }
    }
}

/* Producers are stored without their user's name, so look for it among the users and ACLs. */
static void name_largest_accounts(struct broker_shard *broker)
{
    const struct access_table table = service_metadata(broker)->access;
    struct budget_account accounts[NAMED_ACCOUNTS_MAX];
    uint32_t count = budget_read_accounts(broker->io, accounts, NAMED_ACCOUNTS_MAX);
    uint64_t unnamed[NAMED_ACCOUNTS_MAX];
    uint32_t unnamed_count = 0;

    for (const struct budget_account *one = accounts; one < accounts + count; one++) {
        if (one->name[0] == '\0' && account_kind_of(one->id) == ACCOUNT_KIND_USER) {
            unnamed[unnamed_count++] = one->id;
        }
    }
    if (unnamed_count == 0) {
        return;
    }
    struct bytes user = bytes_of_text(ACCESS_ADMIN);
    name_user(broker->io, unnamed, unnamed_count, user);
    for (uint32_t index = 0; index < table.count; index++) {
        if (!bytes_equal(table.entries[index].user, user)) { /* The entries are sorted by user. */
            user = table.entries[index].user;
            name_user(broker->io, unnamed, unnamed_count, user);
        }
    }
}

static const char *largest_use_name(const struct budget_account *holder)
{
    enum memory_use largest = 0;

    for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
        if (holder->uses[use] > holder->uses[largest]) {
            largest = use;
        }
    }
    return budget_use_name(largest);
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
    const struct account_label label = account_label_of(holder.id, holder.name);
    shard->holder_bytes = holder.bytes;
    string_copy(bytes_of_text(label.text), shard->holder, sizeof shard->holder);
    string_copy(bytes_of_text(largest_use_name(&holder)), shard->holder_use,
                sizeof shard->holder_use);
}

static void warn_of_refusals(struct broker_shard *broker)
{
    const struct budget_totals totals = budget_read(broker->io);
    struct budget_account holder;
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);

    strbuf_format(&text, "It uses %" PRIu64 " of its %" PRIu64 " MiB.", totals.bytes / MIB,
                  totals.bytes_max / MIB);
    if (budget_read_accounts(broker->io, &holder, 1) > 0) {
        strbuf_format(&text, " The largest holder is %s with %.1f MiB, mostly for %s.",
                      account_describe(holder.id, holder.name).text, (double)holder.bytes / MIB,
                      largest_use_name(&holder));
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
