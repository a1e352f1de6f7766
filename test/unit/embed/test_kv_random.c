/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks an embedded table against a plain array, with everything at once: threads, values whose
 * sizes shift, a full table, TTLs, transactions, range deletes, values on disk, and kill -9.
 *
 * In each round, a child process opens the table and runs random operations until it is killed.
 * Each of its threads owns a part of the keys, so it knows what they must hold. The model is in
 * shared memory, and the parent compares it with the table that it then opens.
 *
 * Covers the embedded table as a whole.
 */
#include <inttypes.h>
#include <pthread.h>
#include <pyralog/kv.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/prng.h"
#include "embed_case.h"

enum {
    THREADS = 3,
    KEYS = 8192, /* Of each thread. */
    KEY_BYTES_MAX = 48,
    VALUE_BYTES_MAX = 40000,
    CHANGES_MAX = 8,
    MEMORY_BYTES = 8 << 20,
    ENTRY_OVERHEAD_BYTES = 64,
    CLOCK_SLACK_MS = 20, /* Between the wall clock and the table's own. */
    SHORT_TTL_MS = 30,
    LONG_TTL_MS = 3600 * 1000,
};

/* What one key holds. */
struct content {
    uint64_t stamp; /* Determines the value; 0 if the key does not exist. */
    uint32_t bytes;
    int64_t ttl_ms;
    int64_t written_from_ms; /* The write happened between these two times. */
    int64_t written_until_ms;
};

/* An atomic write, which the model has yet to take over. */
struct pending {
    int keys[CHANGES_MAX];
    struct content contents[CHANGES_MAX];
    atomic_int count;
    atomic_bool is_acknowledged;
};

/* A range delete that is under way. It deletes its keys in order, but not atomically. */
struct pending_range {
    int first;
    atomic_int end; /* 0 if there is none. */
    atomic_bool is_acknowledged;
};

struct owner {
    struct content contents[KEYS];
    struct pending pending;
    struct pending_range range;
    _Atomic int64_t live_bytes; /* Includes keys that have expired. */
    struct prng prng;
    int number;
};

struct model {
    struct owner owners[THREADS];
    struct pyr_kv_options options;
    const char *dir;
    uint32_t value_bytes_max; /* The values of this round have at least half of this size. */
    uint32_t delete_percent;
    _Atomic uint64_t operations;
    _Atomic uint64_t rejections;
    struct pyr_kv *kv; /* The child's. */
};

static struct model *model;

[[noreturn]] __attribute__((format(printf, 3, 4))) static void abort_at(int line,
                                                                        const char *condition,
                                                                        const char *format,
                                                                        ...)
{
    va_list arguments;

    va_start(arguments, format);
    (void)fprintf(stderr, "line %d: %s: ", line, condition);
    (void)vfprintf(stderr, format, arguments);
    (void)fputc('\n', stderr);
    va_end(arguments);
    abort();
}

/* Like CHECK, for the child's threads too. */
#define REQUIRE(condition, ...) \
    ((condition) ? (void)0 : abort_at(__LINE__, #condition, __VA_ARGS__))

static int64_t now_ms(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* -- Keys and values -- */

/* Write the name of @key of @owner to @ret_name, and return its length. Names sort as numbers. */
static size_t name_key(const struct owner *owner, int key, char *ret_name)
{
    return (size_t)snprintf(ret_name, KEY_BYTES_MAX, "%d/%05d%*s", owner->number, key, key % 32,
                            "");
}

static void fill_value(const struct content *content, uint8_t *value)
{
    for (uint32_t at = 0; at < content->bytes; at++) {
        value[at] = (uint8_t)((content->stamp >> (at % 8 * 8)) + at / 8);
    }
}

/* Return whether @content allows @entry, which is NULL if a lookup since @from_ms found nothing. */
static bool allows(const struct content *content, const struct pyr_kv_entry *entry, int64_t from_ms)
{
    static thread_local uint8_t value[VALUE_BYTES_MAX];

    if (content->stamp == 0) {
        return !entry;
    }
    if (!entry) {
        return content->ttl_ms > 0 &&
               now_ms() + CLOCK_SLACK_MS >= content->written_from_ms + content->ttl_ms;
    }
    bool has_expired = content->ttl_ms > 0 &&
                       from_ms > content->written_until_ms + content->ttl_ms + CLOCK_SLACK_MS;
    fill_value(content, value);
    return !has_expired && entry->value_bytes == content->bytes &&
           memcmp(entry->value, value, content->bytes) == 0;
}

/* Return whether @key of @owner holds @content, with the right TTL. */
static bool holds(struct pyr_kv_reader *reader,
                  const struct owner *owner,
                  int key,
                  const struct content *content)
{
    char name[KEY_BYTES_MAX];
    struct pyr_kv_entry entry;
    struct pyr_error error;
    int64_t from_ms = now_ms();
    int64_t ttl_ms = 0;

    enum pyr_err err =
        pyr_kv_get_ttl(reader, name, name_key(owner, key, name), &entry, &ttl_ms, &error);
    REQUIRE(err == PYR_OK || err == PYR_ERR_NOT_FOUND, "%s", error.message);
    if (err == PYR_ERR_NOT_FOUND) {
        return allows(content, nullptr, from_ms);
    }
    return allows(content, &entry, from_ms) && (ttl_ms > 0) == (content->ttl_ms > 0);
}

/* -- The model -- */

static int64_t bytes_of(const struct content *content)
{
    return content->stamp == 0 ? 0 : content->bytes + ENTRY_OVERHEAD_BYTES;
}

static int64_t live_bytes(void)
{
    int64_t bytes = 0;

    for (int number = 0; number < THREADS; number++) {
        bytes += model->owners[number].live_bytes;
    }
    return bytes;
}

/* Put the pending write of @owner into the model. A kill can make this happen twice. */
static void take_over(struct owner *owner)
{
    struct pending *pending = &owner->pending;

    pending->is_acknowledged = true;
    for (int index = 0; index < pending->count; index++) {
        struct content *content = &owner->contents[pending->keys[index]];
        owner->live_bytes += bytes_of(&pending->contents[index]) - bytes_of(content);
        *content = pending->contents[index];
        content->written_until_ms = now_ms();
    }
    pending->count = 0;
    pending->is_acknowledged = false;
}

/* Put the pending range delete of @owner into the model. If it was not acknowledged, take it to
 * have stopped at the first key that @reader still finds. */
static void take_over_range(struct pyr_kv_reader *reader, struct owner *owner)
{
    static const struct content nothing;
    struct pending_range *range = &owner->range;

    for (int key = range->first; key < range->end; key++) {
        if (!range->is_acknowledged && !holds(reader, owner, key, &nothing)) {
            break;
        }
        owner->live_bytes -= bytes_of(&owner->contents[key]);
        owner->contents[key] = nothing;
    }
    range->end = 0;
    range->is_acknowledged = false;
}

/* -- The child -- */

static struct content random_content(struct owner *owner)
{
    static const int64_t ttls_ms[] = {SHORT_TTL_MS, LONG_TTL_MS, 0, 0, 0, 0, 0, 0};
    uint32_t half = model->value_bytes_max / 2;

    if (prng_below(&owner->prng, 100) < model->delete_percent) {
        return (struct content){0};
    }
    return (struct content){.stamp = prng_next(&owner->prng) | 1,
                            .bytes = half + (uint32_t)prng_below(&owner->prng, half + 1),
                            .ttl_ms = ttls_ms[prng_below(&owner->prng, COUNT_OF(ttls_ms))],
                            .written_from_ms = now_ms(),
                            .written_until_ms = INT64_MAX / 2};
}

static enum pyr_err write_in_transaction(struct owner *owner,
                                         const struct pyr_kv_change *writes,
                                         int count,
                                         struct pyr_error *reterr)
{
    struct pyr_kv_txn *txn = nullptr;

    REQUIRE(pyr_kv_txn_begin(model->kv, &txn, reterr) == PYR_OK, "%s", reterr->message);
    for (int index = 0; index < count; index++) {
        const struct pyr_kv_change *write = &writes[index];
        const struct content *old = &owner->contents[owner->pending.keys[index]];
        struct pyr_kv_entry entry;
        int64_t from_ms = now_ms();
        if (old->ttl_ms != SHORT_TTL_MS) { /* An expiry would be a conflict. */
            bool is_found = pyr_kv_txn_get(txn, write->key, write->key_bytes, &entry);
            REQUIRE(allows(old, is_found ? &entry : nullptr, from_ms), "%s",
                    (const char *)write->key);
        }
        if (write->value) {
            pyr_kv_txn_put_ttl(txn, write->key, write->key_bytes, write->value, write->value_bytes,
                               write->ttl_ms);
        } else {
            pyr_kv_txn_delete(txn, write->key, write->key_bytes);
        }
    }
    return pyr_kv_txn_commit(txn, nullptr, reterr);
}

/* Write a few consecutive keys atomically. The table may be full only if the live data takes half
 * of it, or if it names a snapshot, which the other threads' transactions have. */
static void write_randomly(struct owner *owner)
{
    static thread_local uint8_t values[CHANGES_MAX][VALUE_BYTES_MAX];
    struct pending *pending = &owner->pending;
    struct pyr_kv_change writes[CHANGES_MAX];
    char names[CHANGES_MAX][KEY_BYTES_MAX];
    struct pyr_error error;
    int count = 1 + (int)prng_below(&owner->prng, CHANGES_MAX);
    int first = (int)prng_below(&owner->prng, KEYS - CHANGES_MAX);
    bool has_put = false;

    for (int index = 0; index < count; index++) {
        const struct content content = random_content(owner);
        pending->keys[index] = first + index;
        pending->contents[index] = content;
        has_put = has_put || content.stamp != 0;
        fill_value(&content, values[index]);
        writes[index] =
            (struct pyr_kv_change){.key = names[index],
                                   .key_bytes = name_key(owner, first + index, names[index]),
                                   .value = content.stamp != 0 ? values[index] : nullptr,
                                   .value_bytes = content.bytes,
                                   .kind = content.stamp != 0 ? PYR_KV_PUT : PYR_KV_DELETE,
                                   .ttl_ms = content.ttl_ms};
    }
    pending->count = count;

    int64_t bytes_before = live_bytes();
    enum pyr_err err = prng_below(&owner->prng, 4) == 0
                           ? write_in_transaction(owner, writes, count, &error)
                           : pyr_kv_write(model->kv, writes, (size_t)count, nullptr, &error);
    if (err == PYR_OK) {
        take_over(owner);
        return;
    }
    pending->count = 0;
    int64_t bytes = MAX(bytes_before, live_bytes());
    bool is_full = has_put && bytes >= MEMORY_BYTES / 2 && !model->options.is_larger_than_memory;
    REQUIRE(err == PYR_ERR_TABLE_FULL && (is_full || strstr(error.message, "snapshot")),
            "%" PRId64 " bytes are live: %s", bytes, error.message);
    model->rejections++;
}

/* Delete up to @count keys of @owner, from the key @first on. Only a snapshot may prevent that. */
static void delete_range(struct pyr_kv_reader *reader, struct owner *owner, int first, int count)
{
    char bounds[2][KEY_BYTES_MAX];
    int end = MIN(first + count, KEYS);
    const struct pyr_kv_range range = {.first = {bounds[0], name_key(owner, first, bounds[0])},
                                       .end = {bounds[1], name_key(owner, end, bounds[1])}};
    struct pyr_error error;
    uint64_t deleted = 0;
    uint64_t deleted_min = 0;
    uint64_t deleted_max = 0;

    for (int key = first; key < end; key++) {
        const struct content *content = &owner->contents[key];
        deleted_max += content->stamp != 0;
        deleted_min += content->stamp != 0 && content->ttl_ms != SHORT_TTL_MS;
    }
    owner->range.first = first;
    owner->range.end = end;
    enum pyr_err err = pyr_kv_delete_range(model->kv, &range, &deleted, &error);
    if (err == PYR_OK) {
        owner->range.is_acknowledged = true;
        REQUIRE(deleted >= deleted_min && deleted <= deleted_max, "%" PRIu64 " keys from %s",
                deleted, bounds[0]);
    } else {
        REQUIRE(err == PYR_ERR_TABLE_FULL && strstr(error.message, "snapshot"), "%s",
                error.message);
    }
    take_over_range(reader, owner);
}

/* Check a scan of up to @count keys of @owner, from the key @first on. */
static void check_scan(struct pyr_kv_reader *reader,
                       const struct owner *owner,
                       int first,
                       int count)
{
    char bounds[2][KEY_BYTES_MAX];
    int end = MIN(first + count, KEYS);
    const struct pyr_kv_range range = {.first = {bounds[0], name_key(owner, first, bounds[0])},
                                       .end = {bounds[1], name_key(owner, end, bounds[1])}};
    struct pyr_kv_entry entry;
    int64_t from_ms = now_ms();

    REQUIRE(pyr_kv_scan(reader, &range, nullptr) == PYR_OK, "%s", bounds[0]);
    bool has_entry = pyr_kv_next(reader, &entry);
    for (int key = first; key < end; key++) {
        char name[KEY_BYTES_MAX];
        size_t length = name_key(owner, key, name);
        bool is_next = has_entry && entry.key_bytes == length && !memcmp(entry.key, name, length);
        REQUIRE(allows(&owner->contents[key], is_next ? &entry : nullptr, from_ms), "%s", name);
        if (is_next) {
            has_entry = pyr_kv_next(reader, &entry);
        }
    }
    REQUIRE(!has_entry && pyr_kv_scan_error(reader, nullptr) == PYR_OK, "%s", bounds[0]);
}

static void *run_owner(void *ctx)
{
    struct owner *owner = ctx;
    struct pyr_kv_reader *reader = nullptr;

    REQUIRE(pyr_kv_reader_open(model->kv, &reader, nullptr) == PYR_OK, "%d", owner->number);
    for (;; model->operations++) {
        int key = (int)prng_below(&owner->prng, KEYS);
        uint64_t choice = prng_below(&owner->prng, 100);
        if (choice == 0 && model->options.is_ordered) {
            /* A long range takes several writes. It would keep the first round from filling up. */
            bool is_long = model->delete_percent > 2 && prng_below(&owner->prng, 16) == 0;
            delete_range(reader, owner, key, (int)prng_below(&owner->prng, is_long ? KEYS : 32));
        } else if (choice < 10 && model->options.is_ordered) {
            check_scan(reader, owner, key, 20);
        } else if (choice < 30) {
            REQUIRE(holds(reader, owner, key, &owner->contents[key]), "%d/%d", owner->number, key);
        } else {
            write_randomly(owner);
        }
    }
    return nullptr;
}

static struct pyr_kv *open_table(struct pyr_store **ret_store)
{
    struct pyr_store_options options = {0};
    struct pyr_error error;
    struct pyr_kv *kv = nullptr;

    REQUIRE(pyr_store_open(model->dir, &options, ret_store, &error) == PYR_OK, "%s", error.message);
    REQUIRE(pyr_kv_open(*ret_store, "table", &model->options, &kv, &error) == PYR_OK, "%s",
            error.message);
    return kv;
}

static void run_child(void *)
{
    struct pyr_store *store = nullptr;
    pthread_t thread;

    model->kv = open_table(&store);
    for (int number = 1; number < THREADS; number++) {
        REQUIRE(!pthread_create(&thread, nullptr, run_owner, &model->owners[number]), "%d", number);
    }
    (void)run_owner(&model->owners[0]);
}

/* -- The parent -- */

/* Check that @kv holds exactly the model. An interrupted write is there as a whole, or not at
 * all. */
static void check_table(struct pyr_kv *kv)
{
    struct pyr_kv_reader *reader = nullptr;

    CHECK_INT(pyr_kv_reader_open(kv, &reader, nullptr), PYR_OK);
    for (struct owner *owner = model->owners; owner < model->owners + THREADS; owner++) {
        struct pending *pending = &owner->pending;
        bool is_written = true;
        for (int index = 0; index < pending->count; index++) {
            is_written =
                is_written && holds(reader, owner, pending->keys[index], &pending->contents[index]);
        }
        if (is_written || pending->is_acknowledged) {
            take_over(owner);
        }
        pending->count = 0;
        take_over_range(reader, owner);

        owner->live_bytes = 0;
        for (int key = 0; key < KEYS; key++) {
            REQUIRE(holds(reader, owner, key, &owner->contents[key]), "%d/%d", owner->number, key);
            owner->live_bytes += bytes_of(&owner->contents[key]);
        }
        if (model->options.is_ordered) {
            check_scan(reader, owner, 0, KEYS);
        }
    }
    pyr_kv_reader_close(reader);
}

static void run_round(struct prng *prng, int round, uint64_t operations_max)
{
    static const uint32_t value_bytes_max[] = {16, 200, 3000, VALUE_BYTES_MAX};
    static const uint32_t delete_percents[] = {2, 90, 30};
    struct pyr_store *store = nullptr;
    pid_t child = 0;

    model->value_bytes_max = value_bytes_max[round == 0 ? 2 : prng_below(prng, 4)];
    model->delete_percent = delete_percents[round % 3];
    uint64_t end = model->operations + operations_max / 4 + prng_below(prng, operations_max);
    if (model->value_bytes_max == VALUE_BYTES_MAX) {
        end = model->operations + (end - model->operations) / 8;
    }
    FILE *out = embed_child(run_child, nullptr, &child);
    while (model->operations < end) {
        CHECK_INT(waitpid(child, nullptr, WNOHANG), 0);
        (void)usleep(1000);
    }
    CHECK_INT(kill(child, SIGKILL), 0);
    CHECK_INT(WTERMSIG(embed_reap(child)), SIGKILL);
    (void)fclose(out);

    struct pyr_kv *kv = open_table(&store);
    check_table(kv);
    if (round % 2 == 1) { /* The log may have held more than the table does now. */
        struct pyr_kv *view = nullptr;
        struct pyr_kv_options options = model->options;
        struct pyr_error error;
        options.memory_bytes_max *= options.is_larger_than_memory ? 128 : 4;
        options.is_larger_than_memory = false;
        CHECK_OK(pyr_kv_open_read_only(model->dir, "table", &options, &view, &error), error);
        check_table(view);
        CHECK_CLOSE(view);
    }
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}

/* The lowest bits of @seed choose the kind of table. */
static void run_seed(uint64_t seed, int rounds, uint64_t operations_max)
{
    static const struct pyr_kv_index index = {"head", PYR_KV_INDEX_BYTES, .bytes = 4};
    struct prng prng = prng_of(seed, THREADS);

    model = mmap(nullptr, sizeof *model, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(model != MAP_FAILED);
    model->dir = case_dir();
    model->options = (struct pyr_kv_options){0};
    model->options.sync = PYR_SYNC_OS;
    model->options.write_through = true;
    model->options.memory_bytes_max = MEMORY_BYTES;
    model->options.is_ordered = (seed & 1) != 0;
    model->options.indexes = &index;
    model->options.index_count = (seed & 2) != 0;
    if ((seed & 4) != 0) {
        model->options.is_larger_than_memory = true;
        model->options.segment_bytes = 1 * MIB;
    }
    for (int number = 0; number < THREADS; number++) {
        model->owners[number].number = number;
        model->owners[number].prng = prng_of(seed, (uint64_t)number);
    }

    for (int round = 0; round < rounds; round++) {
        run_round(&prng, round, operations_max);
    }

    /* The first round fills the table. */
    CHECK(model->rejections > 0 || model->options.is_larger_than_memory);
    CHECK_INT(munmap(model, sizeof *model), 0);
}

TEST(kv_random, matches_a_plain_array)
{
    run_seed(case_seed(3), 3, 8000);
}

SLOW_TEST(kv_random, matches_a_plain_array_for_each_kind_of_table)
{
    for (uint64_t kind = 0; kind < 8; kind++) {
        run_seed(8 * case_seed(1) + kind, 12, 30000);
    }
}
