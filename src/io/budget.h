/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory budget: one limit for all that a node holds, and an account for each user.
 * docs/internals/memory.md has the design.
 *
 * The total is exact, because io_alloc() and io_free() keep it. Code that holds memory on behalf of
 * a client also charges it to the client's account, and asks the budget before it takes more.
 *
 * One rule shares the memory: an account may grow while it holds less than seven times what would
 * remain free. One user alone can therefore take seven eighths, the largest holder is refused
 * first, and some memory always remains for a newcomer. The rule applies to two classes separately:
 *
 *   - State lasts until it expires or is deleted. It has a ceiling, so that a node that is full of
 *     state can still serve requests, including those that delete state.
 *   - Work ends by itself or with its connection. It may use all that is free.
 *
 * Caches belong to no user. Together they take at most as much as they leave free.
 *
 *     0                                                              7/8 of the limit    limit
 *     | node | state ....... ceiling | work ........ | caches .... | free |   headroom   |
 *
 * Only new work from clients is ever refused. What is in a log already, such as the records that a
 * follower applies or that a node replays, is charged without asking. The headroom absorbs that,
 * and what the kernel needs. Near the limit itself, io_alloc() fails.
 *
 * Invariants:
 *   BGT-1  io_alloc() never takes the total above the limit
 *   BGT-2  all that is charged to an account is released before the I/O backend is destroyed
 *   BGT-3  state is admitted only if every node of the cluster has space for it
 *
 * Reference: A. Choudhury and E. Hahne, "Dynamic queue length thresholds for shared-memory packet
 * switches", 1998.
 *
 * Threads: any. The answers are snapshots, so threads that ask at once may overshoot a little.
 */
#pragma once

#include "base/limits.h"
#include "io/account.h"
#include "io/io.h"
#include "io/memory_parts.h"

#define BUDGET_UNLIMITED ((uint64_t)INT64_MAX / 16)

/* The smallest limit with which a node works. */
#define BUDGET_BYTES_MIN (48 * MIB)

enum memory_class { MEMORY_CLASS_STATE, MEMORY_CLASS_WORK, MEMORY_CLASS_CACHE, MEMORY_CLASS_COUNT };

/* What charged memory is for. */
enum memory_use {

#define MEMORY_USE(name, class, text) MEMORY_##name,
#include "io/memory_uses.def"
#undef MEMORY_USE
    MEMORY_USE_COUNT
};

/* Memory that counts toward the limit, but does not come from io_alloc(). */
enum memory_external {
    MEMORY_EXTERNAL_LIBRARIES, /* What libraries allocate, such as OpenSSL. */
    MEMORY_EXTERNAL_PROCESSES, /* What child processes may use. */
    MEMORY_EXTERNAL_SOCKETS,   /* What the kernel may hold for sockets. */
    MEMORY_EXTERNAL_OVERHEAD,  /* Resident memory that nothing else explains, such as stacks. */
    MEMORY_EXTERNAL_COUNT,
};

/* -- Setting the limit. A new I/O backend has none. -- */

struct budget_options {
    uint64_t bytes_max;
    /* Update the total with every allocation, so that it does not depend on which core runs the
     * thread. The simulator needs this. It is slow if many cores allocate. */
    bool is_exact;
};

/** Limit the memory of @io. Call this before other threads use @io. */
void budget_configure(struct io *io, struct budget_options options);

/** Return the limit of @io, which may be BUDGET_UNLIMITED. */
uint64_t budget_limit(const struct io *io);

/** Return @fraction of the limit of @io. */
static inline uint64_t budget_fraction(const struct io *io, enum memory_fraction fraction)
{
    return memory_fraction_of(budget_limit(io), fraction);
}

/** Return the ceiling for state of a node whose limit is @bytes_max. */
uint64_t budget_state_ceiling(uint64_t bytes_max);

/** Set the number of @shards, on which the bounds of io/memory_parts.h depend. */
void budget_set_shards(struct io *io, uint32_t shards);

/** Add @bytes, which may be negative, to the memory of @kind. */
void budget_count_external(struct io *io, enum memory_external kind, int64_t bytes);

/* -- Accounts -- */

/** Add @bytes, which may be negative, to what @account holds for @use. This never fails, and does
 * not change the total. It takes a lock, except for ACCOUNT_NODE, so a hot path charges in
 * batches. */
void budget_charge(struct io *io, uint64_t account, enum memory_use use, int64_t bytes);

/** Show @account as @name in reports for as long as it holds any memory. An empty @name changes
 * nothing. */
void budget_name_account(struct io *io, uint64_t account, struct bytes name);

/** Return the name of @account, which is empty if the account holds nothing or was never named. */
struct account_name budget_account_name(struct io *io, uint64_t account);

/** The rule: return how much more a holder of @held may take while @free is free. Other limits that
 * users share, such as the number of topics, follow it too. */
uint64_t budget_allowance(uint64_t held, uint64_t free);

/** Return how many bytes @account holds for @use. */
uint64_t budget_held(struct io *io, uint64_t account, enum memory_use use);

/** Return whether so much memory is free that any account may take @bytes for @use, which is state
 * or work. This takes no lock. */
bool budget_is_ample(struct io *io, enum memory_use use, uint64_t bytes);

/** Return how many more bytes @account may take for @use, which is state or work. */
uint64_t budget_available(struct io *io, uint64_t account, enum memory_use use);

/** Return whether @account may take @bytes more for @use, which is state or work. If a small holder
 * is refused work, caches and large holders make space for it during the next second. */
[[nodiscard]] bool budget_admits(struct io *io,
                                 uint64_t account,
                                 enum memory_use use,
                                 uint64_t bytes);

/** Return whether @bytes fit into the lower half of the headroom. This is for the small requests of
 * a client that holds nothing, so that an operator can always log in, look and delete. */
[[nodiscard]] bool budget_admits_reserve(struct io *io, uint64_t bytes);

/** Return the margin: a small part of the limit, by which state may exceed a share or the ceiling
 * so that existing clients keep working. */
uint64_t budget_margin_bytes(const struct io *io);

/** Return whether @account may take @bytes more for @use within the margin, however much else it
 * holds. This is only for state that ends by itself, such as that of an open transaction. */
[[nodiscard]] bool budget_admits_margin(struct io *io,
                                        uint64_t account,
                                        enum memory_use use,
                                        uint64_t bytes);

/** Return how many bytes @account holds beyond its share of the class of @use, or 0. The holder
 * must then give up what it can, such as waiting requests, stalled connections and idle state. */
uint64_t budget_excess(struct io *io, uint64_t account, enum memory_use use);

/* -- Caches. They charge MEMORY_CACHES to ACCOUNT_NODE. -- */

/** Return the size that a cache may have if it has @bytes now. It must shrink if that is less. */
uint64_t budget_cache_bytes(struct io *io, uint64_t bytes);

/* -- The other nodes of the cluster -- */

/* What the most constrained node can take. */
struct budget_peers {
    uint64_t bytes_max;       /* The smallest limit. */
    uint64_t state_bytes_max; /* How much state this node may have before any node is full. */
};

/** Admit no more than @peers allows (BGT-3). */
void budget_set_peers(struct io *io, struct budget_peers peers);

/** Return the smallest limit of any node, including this one. Sizes that all replicas must be able
 * to handle, such as that of a batch, follow from it. */
uint64_t budget_cluster_limit(const struct io *io);

/* -- Reports -- */

struct budget_totals {
    uint64_t bytes_max;
    uint64_t bytes; /* The total, with `external`. */
    uint64_t external[MEMORY_EXTERNAL_COUNT];
    uint64_t uses[MEMORY_USE_COUNT];
    uint64_t state_bytes;
    uint64_t state_bytes_free; /* On this node; other nodes may have less. */
    uint64_t refusals;         /* How often budget_admits has returned false. */
    uint32_t shards;
};

struct budget_account {
    uint64_t id;
    char name[ACCOUNT_NAME_BYTES_MAX]; /* Empty if unknown. */
    uint64_t bytes;
    uint64_t uses[MEMORY_USE_COUNT];
};

/** Return the totals of @io. */
struct budget_totals budget_read(struct io *io);

/** Fill @ret_accounts with up to @count_max accounts, largest first, and return their number.
 * ACCOUNT_NODE is not among them. */
uint32_t budget_read_accounts(struct io *io,
                              struct budget_account *ret_accounts,
                              uint32_t count_max);

/** Return the name of @use, such as "producers". */
const char *budget_use_name(enum memory_use use);
