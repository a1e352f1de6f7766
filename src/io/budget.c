/* SPDX-License-Identifier: Apache-2.0 */
#include "io/budget.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/ops.h"

/* An account may hold this many times the memory that is free. */
#define SHARE_FACTOR 7

/* State may take five eighths of the limit, less this much for the node's fixed structures. */
#define STATE_PARTS           5
#define STATE_DEDUCTION_BYTES ((uint64_t)(22 * MIB))

/* A core's allocations reach the total in steps of at most this size. */
#define STEP_BYTES_MAX (256 * KIB)

/* What the kernel needs of even the smallest control group, such as for page tables and sockets. */
#define KERNEL_BYTES (4 * MIB)

/* Allocations of this size are the first to fail near the limit. */
#define LARGE_ALLOCATION_BYTES ((uint64_t)(64 * KIB))

static_assert(BUDGET_BYTES_MIN / FRACTION_STATE_PART * STATE_PARTS > STATE_DEDUCTION_BYTES,
              "the smallest node can hold state");

/* An account exists while it holds memory. */
struct account {
    struct account *next; /* In its hash bucket. */
    struct budget_account held;
    uint64_t classes[MEMORY_CLASS_COUNT];
};

static const struct {
    const char *name;
    enum memory_class class;
} memory_uses[MEMORY_USE_COUNT] = {

#define MEMORY_USE(name, class, text) {text, MEMORY_CLASS_##class},
#include "io/memory_uses.def"
#undef MEMORY_USE
};

const char *budget_use_name(enum memory_use use)
{
    return memory_uses[use].name;
}

/* -- The limit and the total -- */

void budget_init(struct io *io)
{
    struct budget *budget = &io->budget;

    memset(budget, 0, sizeof *budget);
    budget->bytes_max = BUDGET_UNLIMITED;
    budget->step_bytes = STEP_BYTES_MAX;
    budget->peers_bytes_max = BUDGET_UNLIMITED;
    budget->peers_state_bytes_max = BUDGET_UNLIMITED;
    (void)pthread_mutex_init(&budget->lock, nullptr);
}

void budget_deinit(struct io *io)
{
    for (size_t use = 0; use < MEMORY_USE_COUNT; use++) {
        ASSERT(io->budget.uses[use] == 0); /* BGT-2 */
    }
    for (size_t bucket = 0; bucket < BUDGET_BUCKETS; bucket++) {
        ASSERT(!io->budget.accounts[bucket]); /* BGT-2 */
    }
    (void)pthread_mutex_destroy(&io->budget.lock);
}

void budget_configure(struct io *io, struct budget_options options)
{
    struct budget *budget = &io->budget;
    ASSERT(options.bytes_max >= BUDGET_BYTES_MIN);

    budget->bytes_max = (int64_t)MIN(options.bytes_max, BUDGET_UNLIMITED);
    budget->step_bytes =
        options.is_exact ? 0 : MIN(budget->bytes_max / FRACTION_COUNTING_STEP, STEP_BYTES_MAX);
    for (size_t core = 0; core < io->usage.core_count; core++) {
        struct usage *usage = io->usage.cores[core];
        if (usage) {
            /* gcc 12 for s390x miscompiles the equivalent atomic_exchange with 0. */
            budget->bytes += (int64_t)atomic_fetch_and(&usage->unpublished_bytes, 0);
        }
    }
}

uint64_t budget_limit(const struct io *io)
{
    return (uint64_t)io->budget.bytes_max;
}

uint64_t budget_state_ceiling(uint64_t bytes_max)
{
    return (memory_fraction_of(bytes_max, FRACTION_STATE_PART) * STATE_PARTS) -
           STATE_DEDUCTION_BYTES;
}

void budget_set_shards(struct io *io, uint32_t shards)
{
    io->budget.shards = shards;
}

bool budget_fits(const struct budget *budget, uint64_t bytes)
{
    /* The kernel needs a part of a control group's memory. The rest of this margin lets the many
     * small allocations succeed that it takes to answer requests and to free memory. */
    int64_t margin = bytes >= LARGE_ALLOCATION_BYTES
                         ? MAX(budget->bytes_max / FRACTION_LAST_RESORT, KERNEL_BYTES + MIB)
                         : MAX(budget->bytes_max / FRACTION_KERNEL, KERNEL_BYTES);
    int64_t total = atomic_load_explicit(&budget->bytes, memory_order_relaxed);

    return total + (int64_t)bytes <= budget->bytes_max - margin;
}

void budget_count(struct budget *budget, _Atomic uint64_t *unpublished, int64_t bytes)
{
    int64_t sum = (int64_t)usage_add(unpublished, (uint64_t)bytes) + bytes;

    if (imaxabs(sum) > budget->step_bytes) {
        budget->bytes += (int64_t)atomic_exchange(unpublished, 0);
    }
}

void budget_count_external(struct io *io, enum memory_external kind, int64_t bytes)
{
    io->budget.external[kind] += bytes;
    io->budget.bytes += bytes;
}

void budget_set_peers(struct io *io, struct budget_peers peers)
{
    io->budget.peers_bytes_max = (int64_t)MIN(peers.bytes_max, BUDGET_UNLIMITED);
    io->budget.peers_state_bytes_max = (int64_t)MIN(peers.state_bytes_max, BUDGET_UNLIMITED);
}

uint64_t budget_cluster_limit(const struct io *io)
{
    int64_t peers_bytes_max = io->budget.peers_bytes_max;

    return (uint64_t)MIN(io->budget.bytes_max, peers_bytes_max);
}

/* -- Accounts -- */

static const char *const internal_account_names[] = {
    [ACCOUNT_PRODUCERS] = "(producers)",
    [ACCOUNT_TOPICS] = "(topics)",
};

static void set_account_name(struct account *account, struct bytes name)
{
    const struct account_name shortened = account_name_of(name);

    memcpy(account->held.name, shortened.text, sizeof account->held.name);
}

/* Return the link that points to the account @id, or the NULL at the end of its bucket. */
static struct account **find_account(struct budget *budget, uint64_t id)
{
    struct account **link = &budget->accounts[id % BUDGET_BUCKETS];

    while (*link && (*link)->held.id != id) {
        link = &(*link)->next;
    }
    return link;
}

/* Add @bytes to the account at @link, which is created or freed as needed. Accounts bypass
 * io_alloc(), which fails at the limit. If even the system has no memory for one, its charge is
 * lost, so a release is cut to what the account holds. */
static void update_account(struct budget *budget,
                           struct account **link,
                           uint64_t id,
                           enum memory_use use,
                           int64_t bytes)
{
    struct io *io = container_of(budget, struct io, budget);

    if (!*link && bytes > 0 && (*link = calloc(1, sizeof **link))) {
        io_block_add(io, (struct bytes_mut){(uint8_t *)*link, sizeof **link});
        (*link)->held.id = id;
        budget->bytes += (int64_t)sizeof **link;
        if (id < COUNT_OF(internal_account_names)) {
            set_account_name(*link, bytes_of_text(internal_account_names[id]));
        }
    }
    struct account *account = *link;
    if (!account) {
        return;
    }
    uint64_t change = (uint64_t)MAX(bytes, -(int64_t)account->held.uses[use]);
    account->held.uses[use] += change;
    account->held.bytes += change;
    account->classes[memory_uses[use].class] += change;
    if (account->held.bytes == 0) {
        *link = account->next;
        budget->bytes -= (int64_t)sizeof *account;
        io_block_free(io, account);
    }
}

void budget_charge(struct io *io, uint64_t account, enum memory_use use, int64_t bytes)
{
    struct budget *budget = &io->budget;
    if (bytes == 0) {
        return;
    }
    int64_t before = atomic_fetch_add(&budget->uses[use], bytes);
    ASSERT(before + bytes >= 0);
    budget->classes[memory_uses[use].class] += bytes;

    if (account != ACCOUNT_NODE) {
        (void)pthread_mutex_lock(&budget->lock);
        update_account(budget, find_account(budget, account), account, use, bytes);
        (void)pthread_mutex_unlock(&budget->lock);
    }
}

void budget_name_account(struct io *io, uint64_t account, struct bytes name)
{
    (void)pthread_mutex_lock(&io->budget.lock);
    struct account *found = *find_account(&io->budget, account);
    if (found && name.count > 0) {
        set_account_name(found, name);
    }
    (void)pthread_mutex_unlock(&io->budget.lock);
}

struct account_name budget_account_name(struct io *io, uint64_t account)
{
    struct account_name name = {0};

    (void)pthread_mutex_lock(&io->budget.lock);
    const struct account *found = *find_account(&io->budget, account);
    if (found) {
        memcpy(name.text, found->held.name, sizeof name.text);
    }
    (void)pthread_mutex_unlock(&io->budget.lock);
    return name;
}

/* Return what @account holds of @class. The node's own account counts as empty. */
static int64_t held_bytes(struct budget *budget, uint64_t account, enum memory_class class)
{
    if (account == ACCOUNT_NODE) {
        return 0;
    }
    (void)pthread_mutex_lock(&budget->lock);
    const struct account *found = *find_account(budget, account);
    int64_t bytes = found ? (int64_t)found->classes[class] : 0;
    (void)pthread_mutex_unlock(&budget->lock);
    return bytes;
}

uint64_t budget_held(struct io *io, uint64_t account, enum memory_use use)
{
    (void)pthread_mutex_lock(&io->budget.lock);
    const struct account *found = *find_account(&io->budget, account);
    uint64_t bytes = found ? found->held.uses[use] : 0;
    (void)pthread_mutex_unlock(&io->budget.lock);
    return bytes;
}

/* -- Sharing. Free memory is negative while the node uses its headroom. -- */

static int64_t free_bytes(const struct budget *budget)
{
    return budget->bytes_max - (budget->bytes_max / FRACTION_HEADROOM) - budget->bytes;
}

/* Return the memory that is free for state on this node. Work and caches give way to state. */
static int64_t free_state_bytes(const struct budget *budget)
{
    int64_t ceiling = (int64_t)budget_state_ceiling((uint64_t)budget->bytes_max);
    int64_t below_ceiling = ceiling - budget->classes[MEMORY_CLASS_STATE];
    int64_t attainable = free_bytes(budget) + budget->classes[MEMORY_CLASS_WORK] +
                         budget->classes[MEMORY_CLASS_CACHE];

    return MIN(below_ceiling, attainable);
}

/* Return the memory that is free for state on every node (BGT-3). */
static int64_t free_cluster_state_bytes(const struct budget *budget)
{
    int64_t own = free_state_bytes(budget);
    int64_t peers = budget->peers_state_bytes_max - budget->classes[MEMORY_CLASS_STATE];

    return MIN(own, peers);
}

/* Return the memory that must become free for a request that was refused just now. */
static int64_t wanted_bytes(struct io *io)
{
    struct budget *budget = &io->budget;

    if (budget->wanted_bytes > 0 && io_now_mono_ns(io) >= budget->wanted_until_ns) {
        budget->wanted_bytes = 0;
    }
    return budget->wanted_bytes;
}

static void want_bytes(struct io *io, int64_t bytes)
{
    /* The request fits once the free memory exceeds it by a seventh of what its account will hold,
     * which is at most twice its size. */
    int64_t needed = bytes + (bytes / 3);

    if (needed >= wanted_bytes(io)) {
        io->budget.wanted_until_ns = io_now_mono_ns(io) + NS_PER_S;
        io->budget.wanted_bytes = needed;
    }
}

/* Return how far an account that holds @held bytes of @class is below its share. If it takes n
 * bytes, this falls by n * (SHARE_FACTOR + 1). */
static int64_t share_slack(struct io *io, enum memory_class class, int64_t held)
{
    const struct budget *budget = &io->budget;
    int64_t free = 0;
    ASSERT(class != MEMORY_CLASS_CACHE);

    if (class == MEMORY_CLASS_STATE) {
        free = free_cluster_state_bytes(budget);
    } else {
        int64_t wanted = wanted_bytes(io);
        free = free_bytes(budget) - (held > wanted ? wanted : 0);
    }
    return (SHARE_FACTOR * free) - held;
}

uint64_t budget_allowance(uint64_t held, uint64_t free)
{
    uint64_t share = SHARE_FACTOR * free;

    return share > held ? (share - held) / (SHARE_FACTOR + 1) : 0;
}

/* Return whether an account that holds @held bytes of @class may take @bytes more. */
static bool share_admits(struct io *io, enum memory_class class, int64_t held, uint64_t bytes)
{
    return share_slack(io, class, held) >=
           (int64_t)MIN(bytes, BUDGET_UNLIMITED) * (SHARE_FACTOR + 1);
}

bool budget_is_ample(struct io *io, enum memory_use use, uint64_t bytes)
{
    enum memory_class class = memory_uses[use].class;

    /* No account holds more than the whole class. */
    return share_admits(io, class, io->budget.classes[class], bytes);
}

uint64_t budget_available(struct io *io, uint64_t account, enum memory_use use)
{
    enum memory_class class = memory_uses[use].class;
    int64_t slack = share_slack(io, class, held_bytes(&io->budget, account, class));

    return slack > 0 ? (uint64_t)slack / (SHARE_FACTOR + 1) : 0;
}

bool budget_admits(struct io *io, uint64_t account, enum memory_use use, uint64_t bytes)
{
    struct budget *budget = &io->budget;
    enum memory_class class = memory_uses[use].class;

    if (budget_is_ample(io, use, bytes)) {
        return true;
    }
    int64_t held = held_bytes(budget, account, class);
    if (share_admits(io, class, held, bytes)) {
        return true;
    }
    budget->refusals++;
    if (class == MEMORY_CLASS_WORK && (uint64_t)held <= bytes &&
        bytes <= budget_fraction(io, FRACTION_REQUEST)) {
        want_bytes(io, (int64_t)bytes);
    }
    return false;
}

bool budget_admits_reserve(struct io *io, uint64_t bytes)
{
    return free_bytes(&io->budget) + (int64_t)budget_fraction(io, FRACTION_RESERVE) >=
           (int64_t)bytes;
}

uint64_t budget_margin_bytes(const struct io *io)
{
    return memory_fraction_of(budget_cluster_limit(io), FRACTION_STATE_MARGIN);
}

bool budget_admits_margin(struct io *io, uint64_t account, enum memory_use use, uint64_t bytes)
{
    struct budget *budget = &io->budget;
    int64_t margin = (int64_t)budget_margin_bytes(io);
    ASSERT(memory_uses[use].class == MEMORY_CLASS_STATE);

    int64_t held = (int64_t)budget_held(io, account, use);
    int64_t available = MIN(margin - held, margin + free_cluster_state_bytes(budget));
    return available >= (int64_t)MIN(bytes, BUDGET_UNLIMITED);
}

uint64_t budget_excess(struct io *io, uint64_t account, enum memory_use use)
{
    enum memory_class class = memory_uses[use].class;
    if (share_slack(io, class, io->budget.classes[class]) >= 0) {
        return 0;
    }
    int64_t held = held_bytes(&io->budget, account, class);
    int64_t slack = share_slack(io, class, held);

    return slack < 0 ? (uint64_t)MIN(held, (SHARE_FACTOR - slack) / (SHARE_FACTOR + 1)) : 0;
}

uint64_t budget_cache_bytes(struct io *io, uint64_t bytes)
{
    int64_t cached = io->budget.classes[MEMORY_CLASS_CACHE];
    int64_t fair = (free_bytes(&io->budget) - wanted_bytes(io) + cached) / 2;

    if (fair >= cached) {
        return bytes + (uint64_t)(fair - cached);
    }
    /* All caches shrink by the same fraction. */
    return fair > 0 ? (uint64_t)((double)bytes * (double)fair / (double)cached) : 0;
}

/* -- Reports -- */

struct budget_totals budget_read(struct io *io)
{
    const struct budget *budget = &io->budget;
    int64_t bytes = budget->bytes;
    int64_t state_bytes_free = free_state_bytes(budget);
    struct budget_totals totals = {.bytes_max = (uint64_t)budget->bytes_max,
                                   .bytes = (uint64_t)MAX(bytes, 0),
                                   .state_bytes = (uint64_t)budget->classes[MEMORY_CLASS_STATE],
                                   .state_bytes_free = (uint64_t)MAX(state_bytes_free, 0),
                                   .shards = budget->shards,
                                   .refusals = budget->refusals};

    for (size_t kind = 0; kind < MEMORY_EXTERNAL_COUNT; kind++) {
        totals.external[kind] = (uint64_t)budget->external[kind];
    }
    for (size_t use = 0; use < MEMORY_USE_COUNT; use++) {
        totals.uses[use] = (uint64_t)budget->uses[use];
    }
    return totals;
}

/* Insert @account into the sorted @rows, of which @count are in use. Return the new count. */
static uint32_t rank_account(struct budget_account *rows,
                             uint32_t count,
                             uint32_t count_max,
                             const struct budget_account *account)
{
    uint32_t rank = count;

    while (rank > 0 && rows[rank - 1].bytes < account->bytes) {
        rank--;
    }
    if (rank == count_max) {
        return count;
    }
    count = MIN(count + 1, count_max);
    memmove(&rows[rank + 1], &rows[rank], (count - rank - 1) * sizeof *rows);
    rows[rank] = *account;
    return count;
}

uint32_t budget_read_accounts(struct io *io,
                              struct budget_account *ret_accounts,
                              uint32_t count_max)
{
    uint32_t count = 0;

    (void)pthread_mutex_lock(&io->budget.lock);
    for (size_t bucket = 0; bucket < BUDGET_BUCKETS; bucket++) {
        for (const struct account *at = io->budget.accounts[bucket]; at; at = at->next) {
            count = rank_account(ret_accounts, count, count_max, &at->held);
        }
    }
    (void)pthread_mutex_unlock(&io->budget.lock);
    return count;
}
