/* SPDX-License-Identifier: Apache-2.0 */
/*
 * table_client ADDRESSES TABLE SEED: runs the workload of test/history through the public API, and
 * prints its history.
 *
 * Several threads read and write, and one watches. When the standard input ends, the writers stop
 * and the watcher catches up. An error that no fault explains ends the program with status 1.
 */
#include <pthread.h>
#include <pyralog/client.h>
#include <pyralog/kv.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "history/workload.h"

enum {
    WORKER_COUNT = 6,
    GROUP_COUNT = 6,
    PARTITIONS_MAX = 8,
    TIMEOUT_MS = 10000,
    THINK_US_MAX = 20000,
    WATCH_WAIT_MS = 50,
    WATCH_PAUSE_US_MAX = 2500000,
    FILLER_COUNT = 160, /* Enough to exceed the memory limit that table_load.py sets. */
    FILLER_BYTES = 32 * 1024,
};

struct worker {
    pthread_t thread;
    struct pyr_kv *kv;
    const atomic_bool *is_stopping;
    struct workload_client workload;
    struct pyr_kv_reader *reader;
    int64_t versions_min[WORKLOAD_GROUPS_MAX]; /* The ends of the worker's own writes. */
    struct pyr_error error;
};

static int64_t now_ns(void)
{
    struct timespec now;
    int result = clock_gettime(CLOCK_MONOTONIC, &now);
    ASSERT(result == 0);
    return (int64_t)now.tv_sec * (int64_t)NS_PER_S + now.tv_nsec;
}

static void require(bool is_true, const char *what, const char *detail)
{
    if (!is_true) {
        (void)fprintf(stderr, "table_client: %s: %s\n", what, detail);
        _exit(1);
    }
}

/* Return whether a call has succeeded. A failure must be one that a fault can cause. */
static bool succeeded(enum pyr_err err, const struct pyr_error *error)
{
    require(err == PYR_OK || err == PYR_ERR_TIMEOUT || err == PYR_ERR_OUTCOME_UNKNOWN ||
                err == PYR_ERR_UNREACHABLE || err == PYR_ERR_BUSY || err == PYR_ERR_NOT_LEADER ||
                err == PYR_ERR_DISK_FULL || err == PYR_ERR_IO || err == PYR_ERR_FAILED ||
                err == PYR_ERR_CORRUPT,
            err_name(err), error->message);
    if (err != PYR_OK) {
        (void)printf("# %s: %s\n", err_name(err), error->message);
    }
    return err == PYR_OK;
}

static void print_op(struct history_op *op)
{
    char line[HISTORY_LINE_BYTES];
    op->end = now_ns();
    (void)puts(history_format(op, line));
}

static struct pyr_kv_key key_of(uint32_t group, uint32_t key)
{
    const struct bytes name = workload_key(group, key);
    return (struct pyr_kv_key){name.data, name.count};
}

static struct pyr_kv_range range_of(const struct history_op *op)
{
    return (struct pyr_kv_range){.prefix = {key_of(op->group, 0).data, WORKLOAD_PREFIX_BYTES},
                                 .is_backward = op->client % 2 == 1};
}

static void take_value(struct history_op *op, uint32_t index, const struct pyr_kv_entry *entry)
{
    if (entry->value) {
        workload_set_value(op->group, &op->steps[index],
                           (struct bytes){entry->value, entry->value_bytes}, entry->version);
    }
}

static void take_entry(struct history_op *op, const struct pyr_kv_entry *entry)
{
    char line[HISTORY_LINE_BYTES];
    bool is_valid =
        workload_set_entry(op, (struct bytes){entry->key, entry->key_bytes},
                           (struct bytes){entry->value, entry->value_bytes}, entry->version);
    require(is_valid, "a scan returned a key twice, or one outside its range",
            history_format(op, line));
}

/* -- Workers -- */

static enum pyr_err get(struct worker *worker, struct history_op *op)
{
    struct pyr_kv_key keys[HISTORY_KEYS] = {0};
    struct pyr_kv_entry entries[HISTORY_KEYS];
    for (uint32_t index = 0; index < op->step_count; index++) {
        keys[index] = key_of(op->group, op->steps[index].key);
    }
    enum pyr_err err =
        pyr_kv_get_many(worker->reader, keys, op->step_count, entries, &worker->error);
    for (uint32_t index = 0; err == PYR_OK && index < op->step_count; index++) {
        take_value(op, index, &entries[index]);
    }
    return err;
}

static enum pyr_err scan(struct worker *worker, struct history_op *op, bool uses_index)
{
    const uint8_t group = (uint8_t)op->group;
    struct pyr_kv_range range = range_of(op);
    struct pyr_kv_entry entry;
    if (uses_index) {
        range.index = WORKLOAD_INDEX;
        range.prefix = (struct pyr_kv_key){&group, 1};
    }
    enum pyr_err err = pyr_kv_scan(worker->reader, &range, &worker->error);
    while (err == PYR_OK && pyr_kv_next(worker->reader, &entry)) {
        take_entry(op, &entry);
    }
    return err == PYR_OK ? pyr_kv_scan_error(worker->reader, &worker->error) : err;
}

/* A group fits in one response, so even a scan or a multi-get of it is checked as atomic. */
static void run_read(struct worker *worker, enum workload_task task, struct history_op *op)
{
    const struct pyr_kv_read_options options = {
        .level = (enum pyr_level)prng_below(&worker->workload.prng, PYR_LEVEL_QUORUM + 1)};
    pyr_kv_reader_set_options(worker->reader, &options);
    op->kind = options.level == PYR_LEVEL_LOCAL ? HISTORY_LOCAL : HISTORY_OK;
    op->version_min = worker->versions_min[op->group];
    enum pyr_err err =
        task == WORKLOAD_GET ? get(worker, op) : scan(worker, op, task == WORKLOAD_INDEX_SCAN);
    pyr_kv_release(worker->reader);
    if (succeeded(err, &worker->error)) {
        print_op(op);
        workload_remember(&worker->workload, op);
    }
}

static enum pyr_err write_batch(struct worker *worker,
                                const struct history_op *op,
                                struct pyr_receipt *ret_receipt)
{
    uint8_t memory[HISTORY_KEYS][WORKLOAD_VALUE_BYTES_MAX];
    struct pyr_kv_change writes[HISTORY_KEYS] = {0};
    size_t count = 0;
    for (const struct history_step *step = op->steps; step < op->steps + op->step_count; step++) {
        struct pyr_kv_change *change = &writes[count];
        if (step->action == HISTORY_WRITE) {
            const struct bytes value = workload_value(op->group, step, memory[count++]);
            change->key = key_of(op->group, step->key).data;
            change->key_bytes = key_of(op->group, step->key).bytes;
            change->value = value.data;
            change->value_bytes = value.count;
            change->kind = value.data ? PYR_KV_PUT : PYR_KV_DELETE;
        } else if (step->action == HISTORY_EXISTS) {
            change->condition = PYR_KV_IF_PRESENT;
        } else {
            change->condition = step->value != 0 ? PYR_KV_IF_VERSION : PYR_KV_IF_ABSENT;
            change->version = step->version;
        }
    }
    return pyr_kv_write(worker->kv, writes, count, ret_receipt, &worker->error);
}

static enum pyr_err transact(struct worker *worker,
                             bool scans,
                             struct history_op *op,
                             struct pyr_receipt *ret_receipt)
{
    const struct pyr_kv_range range = range_of(op);
    uint8_t memory[WORKLOAD_VALUE_BYTES_MAX];
    struct pyr_kv_entry entry;
    struct pyr_kv_txn *txn = nullptr;
    enum pyr_err err = pyr_kv_txn_begin(worker->kv, &txn, &worker->error);
    require(err == PYR_OK, "cannot begin a transaction", worker->error.message);
    if (scans) {
        pyr_kv_txn_scan(txn, &range);
    }
    while (scans && pyr_kv_txn_next(txn, &entry)) {
        take_entry(op, &entry);
    }
    for (uint32_t index = 0; index < op->step_count; index++) {
        const struct history_step *step = &op->steps[index];
        const struct pyr_kv_key key = key_of(op->group, step->key);
        if (step->action == HISTORY_WRITE && step->value == 0) {
            pyr_kv_txn_delete(txn, key.data, key.bytes);
        } else if (step->action == HISTORY_WRITE) {
            const struct bytes value = workload_value(op->group, step, memory);
            pyr_kv_txn_put(txn, key.data, key.bytes, value.data, value.count);
        } else if (!scans && pyr_kv_txn_get(txn, key.data, key.bytes, &entry)) {
            take_value(op, index, &entry);
        }
    }
    return pyr_kv_txn_commit(txn, ret_receipt, &worker->error);
}

static void run_write(struct worker *worker, enum workload_task task, struct history_op *op)
{
    const struct pyr_kv_key counter = key_of(op->group, WORKLOAD_COUNTER);
    const struct pyr_kv_change increment = {.key = counter.data, .key_bytes = counter.bytes};
    struct pyr_receipt receipt = {0};
    enum pyr_err err = PYR_OK;
    if (task == WORKLOAD_ADD) {
        err = pyr_kv_increment(worker->kv, &increment, op->steps[0].amount, &op->steps[0].value,
                               &receipt, &worker->error);
    } else if (task == WORKLOAD_WRITE) {
        err = write_batch(worker, op, &receipt);
    } else {
        err = transact(worker, task == WORKLOAD_TXN_SCAN, op, &receipt);
    }
    if (err == PYR_ERR_CONDITION && task == WORKLOAD_TXN_SCAN &&
        strstr(worker->error.message, "the leader has reloaded")) {
        /* This conflict does not imply that the range has changed. Keep only the reads. */
        op->kind = HISTORY_LOCAL;
        op->step_count = HISTORY_KEYS;
    } else if (err == PYR_ERR_CONDITION) {
        op->kind = HISTORY_REJECTED;
    } else if (!succeeded(err, &worker->error)) {
        op->kind = HISTORY_UNKNOWN;
    } else if (receipt.offset_end > receipt.offset) {
        worker->versions_min[op->group] = receipt.offset_end;
        /* The API does not specify the order of the changes of a transaction. */
        if (task < WORKLOAD_TXN_GET || receipt.offset_end == receipt.offset + 1) {
            workload_set_versions(op, receipt.offset, receipt.offset_end);
        }
    }
    /* Any other error promises that the write has no effect. If it has one, a later read fails. */
    if (op->kind != HISTORY_UNKNOWN || err == PYR_ERR_OUTCOME_UNKNOWN) {
        print_op(op);
        workload_remember(&worker->workload, op);
    }
}

static void *work(void *arg)
{
    struct worker *worker = arg;
    while (!atomic_load(worker->is_stopping)) {
        struct history_op op;
        enum workload_task task = workload_draw(&worker->workload, &op);
        op.begin = now_ns();
        (task < WORKLOAD_WRITE ? run_read : run_write)(worker, task, &op);
        (void)usleep((useconds_t)prng_below(&worker->workload.prng, THINK_US_MAX));
    }
    return nullptr;
}

/* -- The watcher -- */

/* Print the changes from the versions in @position on, and advance those. Stop at a random time or,
 * if @ends is not NULL, at those versions. */
static enum pyr_err watch_once(struct worker *worker,
                               uint32_t partition_count,
                               int64_t *position,
                               const int64_t *ends)
{
    struct pyr_kv_watch *watch = nullptr;
    bool is_done = false;
    enum pyr_err err =
        pyr_kv_watch_resume(worker->kv, nullptr, position, partition_count, &watch, &worker->error);
    while (err == PYR_OK && !is_done) {
        struct history_op op = {.kind = HISTORY_WATCH, .client = worker->workload.number};
        struct pyr_record change;
        uint32_t key = 0;
        err = pyr_kv_watch_next(watch, WATCH_WAIT_MS, &change, &worker->error);
        if (err == PYR_OK &&
            workload_parse_key((struct bytes){change.key, change.key_bytes}, &op.group, &key)) {
            op.begin = now_ns();
            workload_set_value(op.group, history_add_step(&op, HISTORY_WRITE, key, 0),
                               (struct bytes){change.value, change.value_bytes}, change.offset);
            print_op(&op);
        }
        err = err == PYR_ERR_TIMEOUT ? PYR_OK : err;
        is_done =
            ends || atomic_load(worker->is_stopping) || prng_chance(&worker->workload.prng, 1, 400);
        for (uint32_t partition = 0; partition < partition_count; partition++) {
            position[partition] = pyr_kv_watch_position(watch)[partition];
            is_done = is_done && (!ends || position[partition] >= ends[partition]);
        }
    }
    pyr_kv_watch_close(watch);
    return err;
}

static void *watch_table(void *arg)
{
    struct worker *worker = arg;
    int64_t position[PARTITIONS_MAX] = {0};
    int64_t ends[PARTITIONS_MAX] = {0};
    struct pyr_kv_info info;
    bool is_done = false;
    pyr_kv_describe(worker->kv, &info);
    ASSERT(info.partitions <= PARTITIONS_MAX);
    pyr_kv_reader_set_options(worker->reader,
                              &(struct pyr_kv_read_options){.level = PYR_LEVEL_QUORUM});
    while (!is_done) {
        bool is_final =
            atomic_load(worker->is_stopping) &&
            succeeded(pyr_kv_versions(worker->reader, ends, &worker->error), &worker->error);
        enum pyr_err err = watch_once(worker, info.partitions, position, is_final ? ends : nullptr);
        if (err == PYR_ERR_OUT_OF_RANGE) { /* Tombstones were purged, so a new watch starts over. */
            (void)printf("# watch restarted: %s\n", worker->error.message);
            memset(position, 0, sizeof position);
            worker->workload.number++;
        } else {
            is_done = succeeded(err, &worker->error) && is_final;
        }
        if (!atomic_load(worker->is_stopping) && prng_chance(&worker->workload.prng, 1, 4)) {
            (void)usleep((useconds_t)prng_below(&worker->workload.prng, WATCH_PAUSE_US_MAX));
        }
    }
    for (uint32_t group = 0; group < GROUP_COUNT; group++) {
        print_op(&(struct history_op){.kind = HISTORY_WATCH,
                                      .group = group,
                                      .client = worker->workload.number,
                                      .begin = now_ns()});
    }
    return nullptr;
}

/* -- The program -- */

/* Write large values, which are not part of the history. */
static void fill(struct pyr_kv *kv)
{
    static const uint8_t value[FILLER_BYTES] = {[8] = WORKLOAD_GROUPS_MAX};
    struct pyr_error error = {0};
    for (uint32_t number = 0; number < FILLER_COUNT;) {
        char key[32];
        int key_bytes = snprintf(key, sizeof key, "filler%u", number);
        number +=
            succeeded(pyr_kv_put(kv, key, (size_t)key_bytes, value, sizeof value, &error), &error);
    }
}

int main(int argc, char **argv)
{
    struct pyr_client_options client_options = {0};
    struct pyr_client *client = nullptr;
    struct pyr_kv *handles[PYR_LEVEL_QUORUM + 1] = {0}; /* One for each read level. */
    static struct worker workers[WORKER_COUNT + 1];     /* The last one is the watcher. */
    struct pyr_error error = {0};
    static atomic_bool is_stopping = false;
    static atomic_bool have_workers_ended = false;
    require(argc == 4 || argc == 7, "usage",
            "table_client ADDRESSES TABLE SEED [CA USER PASSWORD]");
    uint64_t seed = strtoull(argv[3], nullptr, 10);
    (void)setvbuf(stdout, nullptr, _IOLBF, 0);
    client_options.timeout_ms = TIMEOUT_MS;
    if (argc == 7) {
        client_options.tls_ca_file = argv[4];
        client_options.user = argv[5];
        client_options.password = argv[6];
    }
    require(pyr_client_open(argv[1], &client_options, &client, &error) == PYR_OK,
            "cannot open a client", error.message);
    for (int level = 0; level <= PYR_LEVEL_QUORUM;) {
        struct pyr_kv_options options = {0};
        options.level = (enum pyr_level)level;
        level +=
            succeeded(pyr_kv_connect(client, argv[2], &options, &handles[level], &error), &error);
    }
    fill(handles[0]);
    for (uint32_t number = 0; number <= WORKER_COUNT; number++) {
        struct worker *worker = &workers[number];
        *worker = (struct worker){.kv = handles[(number + seed) % (PYR_LEVEL_QUORUM + 1)],
                                  .is_stopping =
                                      number < WORKER_COUNT ? &is_stopping : &have_workers_ended,
                                  .workload = {.number = number,
                                               .group_count = GROUP_COUNT,
                                               .prng = prng_of(seed, number)}};
        require(pyr_kv_reader_open(worker->kv, &worker->reader, &error) == PYR_OK,
                "cannot open a reader", error.message);
        int result = pthread_create(&worker->thread, nullptr,
                                    number < WORKER_COUNT ? work : watch_table, worker);
        ASSERT(result == 0);
    }
    while (getchar() != EOF) {
    }
    atomic_store(&is_stopping, true);
    for (uint32_t number = 0; number <= WORKER_COUNT; number++) {
        atomic_store(&have_workers_ended, number == WORKER_COUNT);
        (void)pthread_join(workers[number].thread, nullptr);
        pyr_kv_reader_close(workers[number].reader);
    }
    for (int level = 0; level <= PYR_LEVEL_QUORUM; level++) {
        IGNORE_ERROR(pyr_kv_close(handles[level], nullptr), "the program is done with it");
    }
    require(pyr_client_close(client, &error) == PYR_OK, "close", error.message);
    return 0;
}
