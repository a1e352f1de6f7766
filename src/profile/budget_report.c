/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of a node's memory profile that shows its budget, and who holds it (io/budget.h).
 */
#include <inttypes.h>

#include "base/json.h"
#include "io/budget.h"
#include "io/usage.h"
#include "profile/resources.h"

enum { LISTED_ACCOUNTS_MAX = 16 };

static const char *const external_names[] = {[MEMORY_EXTERNAL_LIBRARIES] = "libraries",
                                             [MEMORY_EXTERNAL_PROCESSES] = "processes",
                                             [MEMORY_EXTERNAL_SOCKETS] = "sockets",
                                             [MEMORY_EXTERNAL_OVERHEAD] = "overhead"};

static_assert(COUNT_OF(external_names) == MEMORY_EXTERNAL_COUNT, "every kind has a name");

static void put_uses(struct json *json, const uint64_t uses[MEMORY_USE_COUNT])
{
    json_begin_object(json, "uses");
    for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
        json_put_uint(json, budget_use_name(use), uses[use]);
    }
    json_end(json);
}

void profile_put_budget(const struct profile_request *request, struct json *json)
{
    const struct budget_totals totals = budget_read(request->io);
    struct budget_account accounts[LISTED_ACCOUNTS_MAX];
    uint32_t count = budget_read_accounts(request->io, accounts, LISTED_ACCOUNTS_MAX);

    json_put_uint(json, "budget_bytes", totals.bytes_max);
    json_put_uint(json, "used_bytes", totals.bytes);
    json_put_uint(json, "resident_bytes", request->anonymous_bytes());
    json_put_uint(json, "state_bytes", totals.state_bytes);
    json_put_uint(json, "state_free_bytes", totals.state_bytes_free);
    json_put_uint(json, "refusals", totals.refusals);
    json_begin_object(json, "external");
    for (size_t kind = 0; kind < MEMORY_EXTERNAL_COUNT; kind++) {
        json_put_uint(json, external_names[kind], totals.external[kind]);
    }
    json_end(json);
    put_uses(json, totals.uses);

    json_begin_object(json, "parts");
    for (size_t part = 0; part < MEMORY_PART_COUNT; part++) {
        json_begin_object(json, memory_part_name(part));
        json_put_uint(json, "bytes", usage_measure_memory(request->io, part));
        json_put_uint(json, "allowed_bytes", memory_part_allowance(part, &totals));
        json_end(json);
    }
    json_end(json);

    json_begin_array(json, "accounts");
    for (const struct budget_account *one = accounts; one < accounts + count; one++) {
        char id[sizeof "0x0123456789abcdef"];
        (void)snprintf(id, sizeof id, "0x%016" PRIx64, one->id);
        json_begin_object(json, nullptr);
        json_put_text(json, "id", id);
        json_put_text(json, "name", one->name[0] != '\0' ? one->name : nullptr);
        json_put_uint(json, "bytes", one->bytes);
        put_uses(json, one->uses);
        json_end(json);
    }
    json_end(json);
}

static double as_mib(uint64_t bytes)
{
    return (double)bytes / MIB;
}

static void print_uses(FILE *out, const uint64_t uses[MEMORY_USE_COUNT])
{
    for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
        if (uses[use] > 0) {
            (void)fprintf(out, "%10.2f MiB    %s\n", as_mib(uses[use]), budget_use_name(use));
        }
    }
}

static void print_account(FILE *out, const struct budget_account *account)
{
    (void)fprintf(out, "%10.2f MiB  held by %s\n", as_mib(account->bytes),
                  account_describe(account->id, account->name).text);
    print_uses(out, account->uses);
}

void profile_print_budget(const struct profile_request *request)
{
    const struct budget_totals totals = budget_read(request->io);
    struct budget_account accounts[LISTED_ACCOUNTS_MAX];
    uint32_t count = budget_read_accounts(request->io, accounts, LISTED_ACCOUNTS_MAX);
    FILE *out = request->out;

    (void)fprintf(out, "\n%10.2f MiB  budget\n", as_mib(totals.bytes_max));
    (void)fprintf(out, "%10.2f MiB  left for state\n", as_mib(totals.state_bytes_free));
    (void)fprintf(out, "%10.2f MiB  resident\n", as_mib(request->anonymous_bytes()));
    (void)fprintf(out, "%10.2f MiB  in use, including\n", as_mib(totals.bytes));
    for (size_t kind = 0; kind < MEMORY_EXTERNAL_COUNT; kind++) {
        (void)fprintf(out, "%10.2f MiB    %s\n", as_mib(totals.external[kind]),
                      external_names[kind]);
    }
    print_uses(out, totals.uses);
    for (uint32_t index = 0; index < count; index++) {
        print_account(out, &accounts[index]);
    }
}
