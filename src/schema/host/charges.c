/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Charges the registry's table to the owners of its schemas.
 *
 * The table holds each account's total (protocol/registry/owners.c). Every replica charges those
 * totals, and the topic pays only for what they do not cover. The leader refuses a write that
 * raises a total beyond its account's share.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "io/grow.h"
#include "schema/host/host.h"
#include "table/host/table.h"

static int compare_accounts(const void *left, const void *right)
{
    uint64_t left_account = ((const struct owner_charge *)left)->account;
    uint64_t right_account = ((const struct owner_charge *)right)->account;

    return (left_account > right_account) - (left_account < right_account);
}

static struct owner_charge *find_total(const struct registry_totals *totals, uint64_t account)
{
    const struct owner_charge wanted = {.account = account};

    if (totals->count == 0) {
        return nullptr;
    }
    return bsearch(&wanted, totals->items, totals->count, sizeof wanted, compare_accounts);
}

/* Parse an entry of "account/". An administrator can write anything to the table. */
static bool parse_total(struct bytes key, struct bytes value, struct owner_charge *ret_total)
{
    *ret_total = owner_charge_get(value);
    return ret_total->bytes > 0 &&
           bytes_equal(key, bytes_of_text(key_of_account(ret_total->account).text));
}

/* Fill the empty @totals from @table. Return false if memory runs out. */
static bool read_totals(struct table_host *table, struct registry_totals *totals)
{
    const struct pyr_kv_range range = {.prefix = {ACCOUNT_KEY_PREFIX, strlen(ACCOUNT_KEY_PREFIX)}};
    struct io *io = table->engine.io;
    struct kv_scan scan = {0};
    size_t capacity = 0;
    ASSERT(totals->count == 0);
    static_assert(OWNER_CHARGE_BYTES <= KV_VALUE_BYTES_RESIDENT, "a total is never evicted");

    table->slot->skips_left = UINT32_MAX;
    bool is_whole = kv_scan_begin(&scan, &table->engine, table->slot, &range, nullptr) == PYR_OK;
    for (const struct kv_entry *entry; is_whole && (entry = kv_scan_next(&scan));) {
        struct owner_charge total;
        if (!parse_total(kv_entry_key(entry), kv_entry_value(entry), &total)) {
            continue;
        }
        total.bytes = MIN(total.bytes, budget_limit(io));
        is_whole = IO_RESERVE(io, &totals->items, &capacity, totals->count + 1);
        if (is_whole) {
            totals->items[totals->count++] = total;
        }
    }
    kv_scan_end(&scan);
    kv_table_release(table->slot);
    return is_whole;
}

void registry_totals_release(struct io *io, struct registry_totals *totals)
{
    for (size_t index = 0; index < totals->count; index++) {
        budget_charge(io, totals->items[index].account, MEMORY_SCHEMAS,
                      -(int64_t)totals->items[index].bytes);
    }
    io_free(io, totals->items);
    *totals = (struct registry_totals){0};
}

bool registry_totals_update(struct hosted_partition *hosted, struct registry_totals *charged)
{
    struct table_host *table = table_of(hosted);
    struct io *io = hosted->broker->io;
    uint64_t sum = 0;

    if (!table) {
        registry_totals_release(io, charged);
        return true;
    }
    if (table->state != TABLE_RUNNING || table->published.version == charged->version) {
        return true;
    }
    struct registry_totals totals = {.version = table->published.version};
    if (!read_totals(table, &totals)) {
        io_free(io, totals.items);
        return false;
    }
    /* Charge only the differences, because other threads ask the budget meanwhile. */
    for (size_t index = 0; index < totals.count; index++) {
        const struct owner_charge total = totals.items[index];
        struct owner_charge *old = find_total(charged, total.account);
        int64_t change = (int64_t)total.bytes;
        if (old) {
            change -= (int64_t)old->bytes;
            old->bytes = 0;
        }
        budget_charge(io, total.account, MEMORY_SCHEMAS, change);
        sum += total.bytes;
    }
    registry_totals_release(io, charged);
    *charged = totals;
    table->memory.prepaid_bytes = sum;
    table_memory_refresh(&table->memory, table->engine.table);
    return true;
}

enum pyr_err registry_admit_change(struct table_host *table,
                                   const struct wire_table_change *change,
                                   struct pyr_error *reterr)
{
    struct io *io = table->engine.io;
    struct owner_charge total;

    if (change->kind != WIRE_CHANGE_PUT || !parse_total(change->key, change->value, &total)) {
        return PYR_OK;
    }
    const struct kv_entry *old = kv_engine_get(&table->engine, change->key);
    uint64_t old_bytes = old ? owner_charge_get(kv_entry_value(old)).bytes : 0;
    if (total.bytes <= old_bytes) {
        return PYR_OK;
    }
    /* As with a table, a large owner keeps some of its share for producers and groups. */
    uint64_t kept_bytes = MIN(2 * budget_margin_bytes(io), old_bytes / 4);
    if (budget_admits(io, total.account, MEMORY_SCHEMAS, total.bytes - old_bytes + kept_bytes)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "its schemas take %" PRIu64 " bytes, and this change needs %" PRIu64 " more",
                   old_bytes, total.bytes - old_bytes);
}
