/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model-based tests of concurrent transactions, watchers and a secondary index, with and without
 * allocation failures. The model is a plain array of keys.
 *
 * Everything that a transaction reads is recorded. A committed transaction is replayed alone
 * against the model at commit time, and must read the same values (KV-18). An aborted one must have
 * read a key that was written after it began. A failing run is shrunk to a minimal sequence of
 * steps.
 *
 * Covers embed/kv_txn.c, embed/kv_read_set.c, embed/kv_watch.c, kv/engine_scan.c,
 * embed/kv_scan.c and kv/secondary_index.c.
 */
#include <inttypes.h>
#include <pyralog/kv.h>
#include <stdio.h>

#include "base/prng.h"
#include "embed/store.h"
#include "embed_case.h"
#include "io/testing.h"

enum { KEYS = 16, STEPS = 150, TXNS = 3, OPS_MAX = STEPS, SEEN_MAX = KEYS + 1 };

#define WATCHED "b"

/* -- The model -- */

struct entry_list {
    int64_t value[KEYS];   /* 0 if the key does not exist. */
    int64_t written[KEYS]; /* The step that last changed each key. */
};

enum op_kind { OP_GET, OP_SCAN, OP_PUT, OP_DELETE, OP_KINDS };

/* One operation of a transaction, and the values that it read. */
struct op {
    enum op_kind kind;
    int first; /* The key, or the start of a range. */
    int end;   /* End of the range. */
    int after; /* Key to resume after, or -1. */
    bool is_backward;
    int limit;     /* Maximum number of keys to scan. */
    int written;   /* A key to put during the scan, or -1. */
    int64_t value; /* The value to put. */
    int count;     /* Number of values in `seen`. */
    int64_t seen[SEEN_MAX];
};

/* Return the next key of @list after @key in the range of @op, or -1. */
static int next_listed_key(const struct entry_list *list, const struct op *op, int key)
{
    int step = op->is_backward ? -1 : 1;
    for (int at = key + step; at >= op->first && at < op->end; at += step) {
        if (list->value[at] != 0) {
            return at;
        }
    }
    return -1;
}

/* Return the key just before the start of the scan. */
static int list_begin(const struct op *op)
{
    if (op->is_backward) {
        return op->after >= 0 && op->after < op->end ? op->after : op->end;
    }
    return op->after >= op->first ? op->after : op->first - 1;
}

static int list_scan(struct entry_list *list, const struct op *op, int64_t seen[SEEN_MAX])
{
    int count = 0;
    int key = next_listed_key(list, op, list_begin(op));
    while (key >= 0 && count < op->limit) {
        seen[count++] = list->value[key];
        if (op->written >= 0 && count == 1) {
            list->value[op->written] = op->value;
        }
        key = next_listed_key(list, op, key);
    }
    return count;
}

/* Apply @op to @list. Stores the values read in @seen, and returns their number. */
static int list_do(struct entry_list *list, const struct op *op, int64_t seen[SEEN_MAX])
{
    int count = 0;
    switch (op->kind) {
    case OP_GET:
        seen[count++] = list->value[op->first];
        break;
    case OP_SCAN:
        count = list_scan(list, op, seen);
        break;
    case OP_PUT:
        list->value[op->first] = op->value;
        break;
    case OP_DELETE:
    case OP_KINDS:
        list->value[op->first] = 0;
        break;
    }
    return count;
}

/* -- A test run -- */

struct txn {
    struct pyr_kv_txn *txn;
    struct entry_list list; /* The transaction's view, including its own writes. */
    int64_t began_at;
    int count;
    struct op ops[OPS_MAX];
};

struct step {
    uint64_t seed; /* Fully determines the step. */
};

struct run {
    struct pyr_kv *kv;
    struct entry_list list;
    int64_t now;
    bool may_fail; /* One allocation fails during this run. */
    struct txn txns[TXNS];
    struct pyr_kv_watch *watch;
    bool has_prefix;        /* Only keys that begin with WATCHED are watched. */
    struct entry_list copy; /* State rebuilt from the watcher's changes. */
    struct pyr_kv_reader *reader;
    bool is_pinned;
    struct entry_list pinned; /* The state that the pinned reader should see. */
};

/* Return one of a fixed, sorted set of keys of one to three bytes. */
static struct pyr_kv_key key_of(int key)
{
    static const char *const names[KEYS + 1] = {"a",  "ab",  "abc", "ac",  "b",  "ba",
                                                "bb", "bbb", "c",   "cab", "cb", "d",
                                                "da", "db",  "dc",  "dd",  "e"};
    return (struct pyr_kv_key){names[key], strlen(names[key])};
}

static int64_t value_of(const struct pyr_kv_entry *entry)
{
    int64_t value = 0;
    memcpy(&value, entry->value, sizeof value);
    return value;
}

static struct op make_op(struct prng *prng, int64_t value)
{
    struct op op = {.kind = (enum op_kind)prng_below(prng, OP_KINDS), .value = value};
    op.first = (int)prng_below(prng, KEYS);
    op.end = (int)prng_between(prng, op.first, KEYS);
    op.after = prng_chance(prng, 1, 3) ? (int)prng_below(prng, KEYS) : -1;
    op.is_backward = prng_chance(prng, 1, 2);
    op.limit = (int)prng_between(prng, 1, KEYS);
    op.written = prng_chance(prng, 1, 3) ? (int)prng_below(prng, KEYS) : -1;
    return op;
}

static void scan(struct pyr_kv_txn *txn, struct op *op)
{
    const struct pyr_kv_range range = {
        .first = key_of(op->first),
        .end = key_of(op->end),
        .after = op->after >= 0 ? key_of(op->after) : (struct pyr_kv_key){nullptr, 0},
        .is_backward = op->is_backward,
    };
    struct pyr_kv_entry entry;
    pyr_kv_txn_scan(txn, &range);
    while (op->count < op->limit && pyr_kv_txn_next(txn, &entry)) {
        op->seen[op->count++] = value_of(&entry);
        if (op->written >= 0 && op->count == 1) {
            struct pyr_kv_key key = key_of(op->written);
            pyr_kv_txn_put(txn, key.data, key.bytes, &op->value, sizeof op->value);
        }
    }
}

/* Run @op in the transaction, and return whether the result matches the model. */
static bool txn_do(struct txn *txn, struct op *op)
{
    struct pyr_kv_key key = key_of(op->first);
    struct pyr_kv_entry entry;
    switch (op->kind) {
    case OP_GET:
        op->seen[op->count++] =
            pyr_kv_txn_get(txn->txn, key.data, key.bytes, &entry) ? value_of(&entry) : 0;
        break;
    case OP_SCAN:
        scan(txn->txn, op);
        break;
    case OP_PUT:
        pyr_kv_txn_put(txn->txn, key.data, key.bytes, &op->value, sizeof op->value);
        break;
    case OP_DELETE:
    case OP_KINDS:
        pyr_kv_txn_delete(txn->txn, key.data, key.bytes);
        break;
    }
    int64_t seen[SEEN_MAX];
    int count = list_do(&txn->list, op, seen);
    txn->ops[txn->count++] = *op;
    return count == op->count && memcmp(seen, op->seen, (size_t)count * sizeof *seen) == 0;
}

/* Return whether @txn has read a key that was written since it began. */
static bool has_conflict(const struct run *run, const struct txn *txn)
{
    bool has_conflict = false;
    for (int index = 0; index < txn->count; index++) {
        const struct op *op = &txn->ops[index];
        int end = op->kind == OP_SCAN ? op->end : op->kind == OP_GET ? op->first + 1 : op->first;
        for (int key = op->first; key < end; key++) {
            has_conflict = has_conflict || run->list.written[key] > txn->began_at;
        }
    }
    return has_conflict;
}

/* Replay @txn serially against the current model, and return whether it reads the same values. */
static bool replay_serially(struct run *run, const struct txn *txn)
{
    struct entry_list list = run->list;
    bool is_good = true;
    for (int index = 0; index < txn->count; index++) {
        const struct op *op = &txn->ops[index];
        int64_t seen[SEEN_MAX];
        int count = list_do(&list, op, seen);
        is_good = is_good && count == op->count &&
                  memcmp(seen, op->seen, (size_t)count * sizeof *seen) == 0;
    }
    for (int key = 0; key < KEYS; key++) {
        bool is_changed = list.value[key] != run->list.value[key];
        list.written[key] = is_changed ? run->now : run->list.written[key];
    }
    run->list = list;
    return is_good;
}

static bool has_written(const struct txn *txn)
{
    bool has_written = false;
    for (int index = 0; index < txn->count; index++) {
        const struct op *op = &txn->ops[index];
        bool is_scan = op->kind == OP_SCAN && op->written >= 0 && op->count > 0;
        has_written = has_written || is_scan || op->kind == OP_PUT || op->kind == OP_DELETE;
    }
    return has_written;
}

/* Commit @txn, and return whether the outcome is correct. */
static bool end_txn(struct run *run, struct txn *txn)
{
    enum pyr_err err = pyr_kv_txn_commit(txn->txn, nullptr, nullptr);
    txn->txn = nullptr;
    switch ((int)err) {
    case PYR_OK:
        return !has_written(txn) || replay_serially(run, txn);
    case PYR_ERR_CONDITION:
        return has_conflict(run, txn);
    default:
        return run->may_fail && err == PYR_ERR_NO_MEMORY;
    }
}

/* Put or delete a key, without a transaction. */
static void change(struct run *run, struct prng *prng)
{
    int at = (int)prng_below(prng, KEYS);
    struct pyr_kv_key key = key_of(at);
    bool is_deletion = prng_chance(prng, 1, 3);
    const struct pyr_kv_change write = {.key = key.data,
                                        .key_bytes = key.bytes,
                                        .value = is_deletion ? nullptr : &run->now,
                                        .value_bytes = is_deletion ? 0 : sizeof run->now,
                                        .kind = is_deletion ? PYR_KV_DELETE : PYR_KV_PUT};
    if (pyr_kv_write(run->kv, &write, 1, nullptr, nullptr) == PYR_OK) {
        run->list.value[at] = is_deletion ? 0 : run->now;
        run->list.written[at] = run->now;
    }
}

/* Start watching either all keys or a prefix, from the current version. */
static bool watch_begin(struct run *run, struct prng *prng)
{
    const struct pyr_kv_range range = {.prefix = {WATCHED, strlen(WATCHED)}};
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(run->kv, 0, &stat, nullptr), PYR_OK);
    run->copy = run->list;
    run->has_prefix = prng_chance(prng, 1, 2);
    enum pyr_err err = pyr_kv_watch_open(run->kv, run->has_prefix ? &range : nullptr,
                                         stat.version_end, &run->watch, nullptr);
    return err == PYR_OK || run->may_fail;
}

/* Consume all changes, and return whether the rebuilt state matches the model. */
static bool drain_watch(struct run *run)
{
    struct pyr_record change;
    int64_t last = -1;
    bool is_good = true;
    while (pyr_kv_watch_next(run->watch, 0, &change, nullptr) == PYR_OK) {
        int key = 0;
        while (key_of(key).bytes != change.key_bytes ||
               memcmp(key_of(key).data, change.key, change.key_bytes) != 0) {
            key++;
        }
        const struct pyr_kv_entry entry = {.value = change.value};
        run->copy.value[key] = change.value ? value_of(&entry) : 0;
        is_good = is_good && change.offset > last;
        last = change.offset;
    }
    for (int key = 0; key < KEYS; key++) {
        bool is_watched = !run->has_prefix || strncmp(key_of(key).data, WATCHED, 1) == 0;
        const struct entry_list *list = is_watched ? &run->list : &run->copy;
        is_good = is_good && run->copy.value[key] == list->value[key];
    }
    return is_good;
}

/* Return the sort position of @key in the index (by field, then key), or 0 if it does not exist. */
static int64_t rank_of(const struct entry_list *list, int key)
{
    const int64_t first_byte = *(const uint8_t *)&list->value[key];
    return list->value[key] == 0 ? 0 : first_byte * KEYS + key + 1;
}

/* Return the rank in @list that follows @last, or else 0 or INT64_MAX. */
static int64_t next_rank(const struct entry_list *list, int64_t last, bool is_backward)
{
    int64_t next = is_backward ? 0 : INT64_MAX;

    for (int key = 0; key < KEYS; key++) {
        int64_t rank = rank_of(list, key);
        bool is_ahead = is_backward ? rank < last && rank > next : rank > last && rank < next;
        if (rank != 0 && is_ahead) {
            next = rank;
        }
    }
    return next;
}

/* Scan the index, and return whether it is ordered by the values' first byte. Halfway through, the
 * scan is resumed from its saved position. */
static bool check_index_scan(const struct run *run, const struct entry_list *list, bool is_backward)
{
    struct pyr_kv_range range = {.index = "first", .is_backward = is_backward};
    struct pyr_kv_entry entry;
    int64_t last = is_backward ? INT64_MAX : 0;
    bool is_good = pyr_kv_scan(run->reader, &range, nullptr) == PYR_OK;
    for (int left = KEYS; is_good && left > 0; left--) {
        int64_t next = next_rank(list, last, is_backward);
        if (left == KEYS / 2) {
            range.after = pyr_kv_scan_position(run->reader);
            is_good = pyr_kv_scan(run->reader, &range, nullptr) == PYR_OK;
        }
        if (next == 0 || next == INT64_MAX || !is_good) {
            return is_good && !pyr_kv_next(run->reader, &entry);
        }
        struct pyr_kv_key key = key_of((int)((next - 1) % KEYS));
        is_good = pyr_kv_next(run->reader, &entry) && entry.key_bytes == key.bytes &&
                  memcmp(entry.key, key.data, key.bytes) == 0;
        last = next;
    }
    return is_good;
}

/* Check the index (KV-17), and then pin or unpin the reader. */
static bool check_index_and_toggle_pin(struct run *run, struct prng *prng)
{
    bool is_good =
        check_index_scan(run, run->is_pinned ? &run->pinned : &run->list, prng_chance(prng, 1, 2));
    if (run->is_pinned) {
        pyr_kv_unpin(run->reader);
    } else if (prng_chance(prng, 1, 2)) {
        (void)pyr_kv_pin(run->reader);
        run->pinned = run->list;
        run->is_pinned = true;
        return is_good;
    }
    run->is_pinned = false;
    return is_good;
}

/* Run @step, and return whether its result is correct. */
static bool take_step(struct run *run, const struct step *step)
{
    struct prng prng = prng_of(step->seed, 0);
    struct txn *txn = &run->txns[prng_below(&prng, TXNS)];
    run->now++;
    if (prng_chance(&prng, 1, 8)) {
        change(run, &prng);
        return true;
    }
    if (prng_chance(&prng, 1, 12)) {
        return check_index_and_toggle_pin(run, &prng) || run->may_fail;
    }
    if (prng_chance(&prng, 1, 12)) {
        bool is_good = run->watch ? drain_watch(run) : watch_begin(run, &prng);
        if (prng_chance(&prng, 1, 3)) {
            pyr_kv_watch_close(run->watch);
            run->watch = nullptr;
        }
        return is_good || run->may_fail;
    }
    if (!txn->txn) {
        *txn = (struct txn){.list = run->list, .began_at = run->now};
        return pyr_kv_txn_begin(run->kv, &txn->txn, nullptr) == PYR_OK || run->may_fail;
    }
    if (prng_chance(&prng, 1, 5)) {
        return end_txn(run, txn);
    }
    struct op op = make_op(&prng, run->now);
    return txn_do(txn, &op) || run->may_fail;
}

/* Run @steps on a new table, failing allocation number @fail_at. Returns the index of the first
 * step that went wrong, or @count. */
static size_t run_steps(struct pyr_store *store,
                        const struct step *steps,
                        size_t count,
                        uint64_t fail_at)
{
    struct run *run = calloc(1, sizeof *run);
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.is_ordered = true;
    options.segment_bytes = 256 << 10;
    const struct pyr_kv_index by_value = {.name = "first", .kind = PYR_KV_INDEX_BYTES, .bytes = 1};
    options.indexes = &by_value;
    options.index_count = 1;
    struct pyr_error error;
    CHECK_OK(pyr_kv_open(store, "model", &options, &run->kv, &error), error);
    CHECK_OK(pyr_kv_reader_open(run->kv, &run->reader, &error), error);
    run->may_fail = fail_at > 0;
    io_testing_fail_allocation(store->io, fail_at);
    size_t index = 0;
    bool is_good = true;
    for (; index < count && is_good; index++) {
        is_good = take_step(run, &steps[index]);
    }
    io_testing_fail_allocation(store->io, 0);
    for (int txn = 0; txn < TXNS; txn++) {
        pyr_kv_txn_abort(run->txns[txn].txn);
    }
    pyr_kv_watch_close(run->watch);
    pyr_kv_reader_close(run->reader);
    CHECK_CLOSE(run->kv);
    CHECK_OK(pyr_store_delete_log(store, "model", 0, &error), error);
    free(run);
    return is_good ? count : index - 1;
}

/* -- Shrinking -- */

/* Remove the steps that are not needed to reproduce the failure, and return how many remain. */
static size_t shrink(struct pyr_store *store, struct step *steps, size_t count, uint64_t fail_at)
{
    struct step fewer[STEPS];
    for (size_t piece = count / 2; piece > 0; piece /= 2) {
        size_t first = 0;
        while (first + piece <= count) {
            size_t left = count - piece;
            memcpy(fewer, steps, first * sizeof *fewer);
            memcpy(fewer + first, steps + first + piece, (left - first) * sizeof *fewer);
            bool is_needed = run_steps(store, fewer, left, fail_at) == left;
            memcpy(steps, is_needed ? steps : fewer, is_needed ? 0 : left * sizeof *steps);
            count = is_needed ? count : left;
            first += is_needed ? piece : 0;
        }
    }
    return count;
}

static void check_seed(struct pyr_store *store, uint64_t seed, uint64_t fail_at)
{
    struct step steps[STEPS];
    struct prng prng = prng_of(case_seed(seed), 0);
    for (size_t index = 0; index < STEPS; index++) {
        steps[index].seed = prng_next(&prng);
    }
    size_t passed = run_steps(store, steps, STEPS, fail_at);
    if (passed == STEPS) {
        return;
    }
    size_t count = shrink(store, steps, passed + 1, fail_at);
    print_error("seed %" PRIu64 ", allocation %" PRIu64 " fails; minimal steps:", seed, fail_at);
    for (size_t index = 0; index < count; index++) {
        print_error(" %" PRIx64, steps[index].seed);
    }
    print_error("\n");
    CHECK(false);
}

TEST(kv_model, transactions_are_serializable)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    uint64_t runs = case_scale(60);
    for (uint64_t seed = 1; seed <= runs; seed++) {
        check_seed(store, seed, 0);
    }
    CHECK_CLOSE(store);
}

/* A failed allocation is reported by the commit, and changes nothing. */
TEST(kv_model, transactions_survive_allocation_failures)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    uint64_t before = io_testing_allocations(store->io);
    check_seed(store, 5, 0);
    uint64_t allocations = io_testing_allocations(store->io) - before;
    for (uint64_t nth = 1; nth <= allocations; nth += case_step()) {
        check_seed(store, 5, nth);
    }
    CHECK_CLOSE(store);
}

/* Open the table @name, increment a counter, write a snapshot and open a historical view. *@sum is
 * the last acknowledged value. */
static enum pyr_err open_add_and_snapshot(struct pyr_store *store, const char *name, int64_t *sum)
{
    const struct pyr_kv_index index = {.name = "first", .kind = PYR_KV_INDEX_BYTES, .bytes = 8};
    struct pyr_kv_options options = {0};
    struct pyr_kv *kv = nullptr;
    struct pyr_kv *view = nullptr;
    int64_t before = *sum;
    options.is_ordered = true;
    options.indexes = &index;
    options.index_count = 1;

    enum pyr_err err = pyr_kv_open(store, name, &options, &kv, nullptr);
    err = err == PYR_OK ? pyr_kv_add(kv, "sum", 3, 1, sum, nullptr) : err;
    CHECK_INT(*sum, before + (err == PYR_OK));
    err = err == PYR_OK ? pyr_kv_snapshot(kv, nullptr) : err;
    err = err == PYR_OK ? pyr_kv_open_as_of(kv, 0, *sum, &options, &view, nullptr) : err;
    CHECK_CLOSE(view);
    CHECK_CLOSE(kv);
    return err;
}

/* After any one allocation fails, the next attempt must succeed without losing data. */
TEST(kv_model, open_and_snapshot_survive_allocation_failures)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    uint64_t allocations = 1;
    uint64_t failures = 0;
    for (uint64_t nth = 1; nth <= allocations; nth += case_step()) {
        char name[32];
        int64_t sum = 0;
        (void)snprintf(name, sizeof name, "t%" PRIu64, nth);
        uint64_t before = io_testing_allocations(store->io);

        io_testing_fail_allocation(store->io, nth);
        for (int turn = 0; turn < 2; turn++) {
            enum pyr_err err = open_add_and_snapshot(store, name, &sum);
            failures += err != PYR_OK;
            CHECK_INT(err == PYR_ERR_NO_MEMORY ? open_add_and_snapshot(store, name, &sum) : err,
                      PYR_OK);
        }
        io_testing_fail_allocation(store->io, 0);

        allocations = io_testing_allocations(store->io) - before;
    }
    CHECK(failures > 0);
    CHECK_CLOSE(store);
}
