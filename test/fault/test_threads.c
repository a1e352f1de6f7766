/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stress test of the embedded store's locking and background threads (EMB-1, EMB-2, EMB-3). Appends
 * with every sync policy, reads, timed waits, syncs, deletions and lookups run concurrently.
 *
 * Under ThreadSanitizer it detects data races. In every build it detects hangs and offsets that do
 * not increase.
 */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <time.h>

#include "pyralog.h"

#include "lib/case.h"

enum {
    APPENDERS = 16,
    LOGS = 4,
    READERS = 4,
    SECONDS = 2,
    DRAINED_MS = 120000,
};

/* State shared by all threads. */
struct shared {
    struct pyr_store *store;
    struct pyr_log *logs[LOGS];
    atomic_bool is_over;
    atomic_ulong appended;
    atomic_ulong read;
    atomic_ulong timeouts;
    atomic_ulong wrong; /* Number of failed checks. */
};

struct worker {
    struct shared *shared;
    int number;
    pthread_t thread;
};

static void expect(struct shared *shared, bool is_right)
{
    if (!is_right) {
        atomic_fetch_add(&shared->wrong, 1);
    }
}

/* Build record @number of appender @worker in the buffer @value. */
static struct pyr_record record_of(char value[32], int worker, uint64_t number)
{
    (void)snprintf(value, 32, "%02d:%020llu", worker, (unsigned long long)number);
    return (struct pyr_record){.value = value, .value_bytes = 23};
}

static void *append_body(void *arg)
{
    struct worker *worker = arg;
    struct shared *shared = worker->shared;
    struct pyr_log *log = shared->logs[worker->number % LOGS];
    int64_t last = -1;
    for (uint64_t number = 0; !atomic_load(&shared->is_over); number++) {
        char value[32];
        struct pyr_record record = record_of(value, worker->number, number);
        struct pyr_record pair[2] = {record, record};
        struct pyr_receipt receipt = {0};
        enum pyr_err err = PYR_OK;
        switch (number % 4) {
        case 0:
            err = pyr_log_append_start(log, &record, 1, &receipt, nullptr);
            expect(shared, err == PYR_OK);
            err = pyr_log_wait(log, receipt.offset_end, 1, nullptr);
            atomic_fetch_add(&shared->timeouts, err == PYR_ERR_TIMEOUT);
            err = err == PYR_ERR_TIMEOUT ? PYR_OK : err;
            break;
        case 1:
            err = pyr_log_append_batch(log, pair, 2, &receipt, nullptr);
            break;
        default:
            err = pyr_log_append(log, &record, &receipt, nullptr);
            break;
        }
        expect(shared, err == PYR_OK && receipt.offset > last);
        last = receipt.offset;
        atomic_fetch_add(&shared->appended, 1);
    }
    return nullptr;
}

/* Follow a log with short timeouts. Seek to the log start if records were deleted first. */
static void *read_body(void *arg)
{
    struct worker *worker = arg;
    struct shared *shared = worker->shared;
    struct pyr_log *log = shared->logs[worker->number % LOGS];
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    int64_t next = -1;
    expect(shared, pyr_reader_open(log, PYR_READ_FIRST, &reader, nullptr) == PYR_OK);
    while (reader && !atomic_load(&shared->is_over)) {
        enum pyr_err err = pyr_reader_next(reader, 3, &record, nullptr);
        if (err == PYR_OK) {
            expect(shared, record.value_bytes == 23 && (next < 0 || record.offset == next));
            next = record.offset + 1;
            atomic_fetch_add(&shared->read, 1);
        } else if (err == PYR_ERR_OUT_OF_RANGE) {
            expect(shared, pyr_reader_seek(reader, PYR_READ_FIRST, nullptr) == PYR_OK);
            next = -1;
        } else {
            expect(shared, err == PYR_ERR_TIMEOUT);
            atomic_fetch_add(&shared->timeouts, 1);
        }
    }
    pyr_reader_close(reader);
    return nullptr;
}

/* Periodically sync, delete old records, read statistics and look up timestamps. */
static void *admin_body(void *arg)
{
    struct worker *worker = arg;
    struct shared *shared = worker->shared;
    for (uint64_t turn = 0; !atomic_load(&shared->is_over); turn++) {
        struct pyr_log *log = shared->logs[turn % LOGS];
        struct pyr_log_stats stat;
        struct pyr_position position;
        expect(shared, pyr_log_sync(log, nullptr) == PYR_OK);
        pyr_log_stat(log, &stat);
        expect(shared, stat.offset_first <= stat.offset_committed);
        expect(shared, stat.offset_committed <= stat.offset_end);
        if (turn % 5 == 0 && stat.offset_committed > 2000) {
            int64_t offset = stat.offset_committed - 2000;
            enum pyr_err err = pyr_log_delete_before(log, offset, nullptr);
            expect(shared, err == PYR_OK);
        }
        enum pyr_err err = pyr_log_find_time(log, 1, &position, nullptr);
        expect(shared, err == PYR_OK || err == PYR_ERR_OUT_OF_RANGE);
        const struct timespec pause = {.tv_nsec = 2000000};
        (void)nanosleep(&pause, nullptr);
    }
    return nullptr;
}

static void shared_open(struct shared *shared)
{
    static const char *const topics[LOGS] = {"always", "batch", "os", "handed"};

    static const enum pyr_sync policies[LOGS] = {PYR_SYNC_ALWAYS, PYR_SYNC_BATCH, PYR_SYNC_OS,
                                                 PYR_SYNC_OS};
    struct pyr_store_options options = {0};
    options.wal_file_bytes = 1 << 20;
    options.cache_bytes_max = 4 << 20;
    options.max_buffer_time_ms = 50;
    assert_int_equal(pyr_store_open(case_dir(), &options, &shared->store, nullptr), PYR_OK);
    for (int index = 0; index < LOGS; index++) {
        struct pyr_log_options log_options = {0};
        log_options.sync = policies[index];
        log_options.write_through = index == 3;
        log_options.segment_bytes = 128 << 10;
        assert_int_equal(pyr_store_open_log(shared->store, topics[index], 0, &log_options,
                                            &shared->logs[index], nullptr),
                         PYR_OK);
    }
}

TEST(threads, of_all_kinds_share_one_store)
{
    static struct shared shared;
    static struct worker workers[APPENDERS + READERS + 2];
    const int count = APPENDERS + READERS + 2;
    shared_open(&shared);
    for (int index = 0; index < count; index++) {
        void *(*body)(void *) = index < APPENDERS             ? append_body
                                : index < APPENDERS + READERS ? read_body
                                                              : admin_body;
        workers[index] = (struct worker){.shared = &shared, .number = index};
        assert_int_equal(pthread_create(&workers[index].thread, nullptr, body, &workers[index]), 0);
    }
    const struct timespec run = {.tv_sec = SECONDS};
    (void)nanosleep(&run, nullptr);
    atomic_store(&shared.is_over, true);
    for (int index = 0; index < count; index++) {
        assert_int_equal(pthread_join(workers[index].thread, nullptr), 0);
    }

    (void)printf("# %lu appends, %lu records read, %lu timeouts\n", atomic_load(&shared.appended),
                 atomic_load(&shared.read), atomic_load(&shared.timeouts));
    CHECK_INT(atomic_load(&shared.wrong), 0);
    CHECK(atomic_load(&shared.appended) > 0);
    for (int index = 0; index < LOGS; index++) {
        struct pyr_log_stats stat;
        pyr_log_stat(shared.logs[index], &stat);
        assert_int_equal(pyr_log_wait(shared.logs[index], stat.offset_end, DRAINED_MS, nullptr),
                         PYR_OK);
        CHECK_INT(pyr_log_close(shared.logs[index], nullptr), PYR_OK);
    }
    CHECK_INT(pyr_store_close(shared.store, nullptr), PYR_OK);
}
