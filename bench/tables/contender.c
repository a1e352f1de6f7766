/* SPDX-License-Identifier: Apache-2.0 */
#include "tables/contender.h"

#include <inttypes.h>
#include <math.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/macros.h"
#include "common/team.h"
#include "tables/contender_disk.h"

enum { THREADS = 2, MANY_THREADS = 64, SLICE = 12800, MIXED = 5 };

#define ZIPF 0.99

/* A prime multiplier, so that the most popular keys were not inserted consecutively. */
#define SCATTER UINT64_C(2654435761)

/* The mixed-size and large-value data sets are each 200 to 250 MB. */
enum { SIZE_MIN = 100, SIZE_MAX_MIXED = 10000, MIXED_KEYS = 50000, SCANNED_MAX = 100 };

enum { LARGE_KEYS = 200, LARGE_BYTES = 1 << 20 };

/* Multiplier that spreads consecutive numbers across the key space. */
#define SPREAD  UINT64_C(0x9e3779b97f4a7c15)
#define MILLION UINT64_C(1000000)

static const struct contender *contender;

static const uint8_t value[CONTENDER_VALUE_BYTES] = {1};

static void key_of(uint64_t number, uint8_t key[CONTENDER_KEY_BYTES])
{
    put_be64(key, number * SPREAD);
    put_be64(key + sizeof number, number);
}

/* Return a random number below @end. Uses xorshift, since a better generator would cost as much as
 * a get. */
static uint64_t draw(uint64_t *state, uint64_t end)
{
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    return (*state >> 32) * end >> 32;
}

static uint64_t processor_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/* Print a rate. @single is the single-threaded rate to compare with, or 0. */
static void print(const char *name, double rate, double single, const char *sync)
{
    bench_print(&(struct bench_result){.name = name,
                                       .value = rate,
                                       .unit = "keys/s",
                                       .sync = sync,
                                       .against = single > 0 ? "one thread" : NULL,
                                       .against_value = single});
}

/* -- Key sequences -- */

/* Key numbers in access order, used cyclically. */
struct draws {
    uint32_t *numbers;
    uint64_t count; /* A multiple of THREADS * SLICE. */
};

/* Return a shuffled sequence in which the n-th key is 1/n^@skew times as frequent as the first. The
 * caller must free() its numbers. */
static struct draws draws_make(uint64_t keys, uint64_t count_min, double skew)
{
    struct draws draws = {.count = (count_min / THREADS / SLICE + 1) * SLICE * THREADS};
    draws.numbers = (void *)bench_memory(draws.count * sizeof *draws.numbers);
    double whole = 0;
    for (uint64_t rank = 1; rank <= keys; rank++) {
        whole += pow((double)rank, -skew);
    }
    uint64_t state = SPREAD;
    uint64_t rank = 0;
    double below = 0;
    for (uint64_t index = 0; index < draws.count; index++) {
        while (rank < keys && below <= whole * (double)index / (double)draws.count) {
            below += pow((double)++rank, -skew);
        }
        uint64_t place = draw(&state, index + 1);
        draws.numbers[index] = draws.numbers[place];
        draws.numbers[place] = (uint32_t)(rank * SCATTER % keys);
    }
    return draws;
}

/* -- Reader threads -- */

/* Process SLICE key numbers and return the number of operations. */
typedef uint64_t (*slice_fn)(void *store, void *reader, const uint32_t *numbers);

struct worker {
    void *store;
    struct draws draws;
    double seconds;
    slice_fn slice;
    uint64_t (*now_ns)(void);
    uint64_t first; /* Starting index in the key sequence. */
    double rate;    /* Result, in keys per second. */
};

/* Return the first byte of the value of the key @number, which is 1. */
static inline uint64_t get_one(void *reader, uint64_t number)
{
    uint8_t key[CONTENDER_KEY_BYTES];
    key_of(number, key);
    const uint8_t *found = contender->get(reader, key);
    if (!found) {
        bench_fail("a stored key was not found");
    }
    return *found;
}

static uint64_t get_singly(void *store, void *reader, const uint32_t *numbers)
{
    (void)store;
    uint64_t sum = 0;
    for (int at = 0; at < SLICE; at++) {
        sum += get_one(reader, numbers[at]);
    }
    return sum;
}

static uint64_t get_by_batches(void *store, void *reader, const uint32_t *numbers)
{
    (void)store;
    uint64_t sum = 0;
    for (int at = 0; at < SLICE; at += CONTENDER_BATCH) {
        uint8_t batch[CONTENDER_BATCH][CONTENDER_KEY_BYTES];
        for (int index = 0; index < CONTENDER_BATCH; index++) {
            key_of(numbers[at + index], batch[index]);
        }
        sum += contender->get_batch(reader, (const uint8_t(*)[CONTENDER_KEY_BYTES])batch);
    }
    return sum;
}

/* Repeatedly overwrite one key, then get four. */
static uint64_t mix(void *store, void *reader, const uint32_t *numbers)
{
    for (int at = 0; at < SLICE; at += MIXED) {
        uint8_t key[CONTENDER_KEY_BYTES];
        key_of(numbers[at], key);
        contender->put_alone(store, key, value, sizeof value);
        if (contender->refresh) {
            contender->refresh(reader);
        }
        for (int get = 1; get < MIXED; get++) {
            bench_use(get_one(reader, numbers[at + get]));
        }
    }
    return SLICE;
}

static void *run_worker(void *ctx)
{
    struct worker *worker = ctx;
    void *reader = contender->reader_open(worker->store);
    uint64_t begin_ns = worker->now_ns();
    uint64_t spent_ns = 0;
    uint64_t seen = 0;
    for (uint64_t at = worker->first; (double)spent_ns < worker->seconds * 1e9; at += SLICE) {
        seen +=
            worker->slice(worker->store, reader, worker->draws.numbers + at % worker->draws.count);
        spent_ns = worker->now_ns() - begin_ns;
    }
    worker->rate = bench_rate(seen, spent_ns);
    contender->reader_close(reader);
    return NULL;
}

/* Run @slice on @threads copies of @worker and return their total rate. */
static double rate_of(struct worker worker, slice_fn slice, uint64_t threads)
{
    struct worker workers[THREADS];
    pthread_t running[THREADS];
    double rate = 0;
    worker.slice = slice;
    worker.now_ns = slice == mix ? bench_now_ns : processor_ns;
    uint64_t begin_ns = bench_begin();
    for (uint64_t index = 0; index < threads; index++) {
        workers[index] = worker;
        workers[index].first = index * worker.draws.count / THREADS;
        if (pthread_create(&running[index], NULL, run_worker, &workers[index]) != 0) {
            bench_fail("cannot create a thread");
        }
    }
    for (uint64_t index = 0; index < threads; index++) {
        (void)pthread_join(running[index], NULL);
        rate += workers[index].rate;
    }
    (void)bench_end(begin_ns);
    return rate;
}

/* Scan all keys and return keys per second of CPU time. */
static double scan_rate(void *store, uint64_t keys, bool is_back)
{
    void *reader = contender->reader_open(store);
    uint64_t begin_ns = processor_ns();
    uint64_t seen = contender->scan(reader, is_back);
    double rate = bench_rate(seen, processor_ns() - begin_ns);
    contender->reader_close(reader);
    if (seen != keys) {
        bench_fail("a scan saw %" PRIu64 " of %" PRIu64 " keys", seen, keys);
    }
    return rate;
}

/* -- Writes -- */

/* Put all keys once and return keys per second of wall time. */
static double fill(void *store, uint64_t keys)
{
    uint64_t begin_ns = bench_begin();
    for (uint64_t number = 0; number < keys; number++) {
        uint8_t key[CONTENDER_KEY_BYTES];
        key_of(number, key);
        contender->put(store, key, value);
    }
    double rate = bench_rate(keys, bench_end(begin_ns));
    contender->settle(store);
    return rate;
}

/* Put one of a million keys in its own transaction. */
static void put_step(void *store, uint64_t member, uint64_t round)
{
    uint8_t key[CONTENDER_KEY_BYTES];
    key_of((round * MANY_THREADS + member) % (MILLION + 1), key);
    contender->put_alone(store, key, value, sizeof value);
}

/* -- Cases -- */

static void policies(const char *name, const struct bench_options *options)
{
    static const struct {
        const char *name;
        const char *policy;
        enum pyr_sync sync;
        uint64_t threads;
    } rows[] = {
        {"put, always", "always", PYR_SYNC_ALWAYS, 1},
        {"put, always, 2 threads", "always", PYR_SYNC_ALWAYS, THREADS},
        {"put, always, 64 threads", "always", PYR_SYNC_ALWAYS, MANY_THREADS},
        {"put, batch", "batch", PYR_SYNC_BATCH, 1},
        {"put, batch, 2 threads", "batch", PYR_SYNC_BATCH, THREADS},
        {"put, os", "os", PYR_SYNC_OS, 1},
        {"put, os, 2 threads", "os", PYR_SYNC_OS, THREADS},
    };

    (void)name;
    struct histogram *latency = bench_histogram();
    double single = 0; /* The rate of one thread under the current policy. */
    for (size_t row = 0; row < sizeof rows / sizeof rows[0]; row++) {
        void *store = contender->open(
            options, (struct contender_plan){.keys = MILLION, .sync = rows[row].sync});
        const struct team_options team = {.members = rows[row].threads,
                                          .seconds = options->seconds / 2,
                                          .step = put_step,
                                          .ctx = store};
        histogram_clear(latency);
        uint64_t spent_ns = team_run(&team, latency);
        double rate = bench_rate(latency->count, spent_ns);
        print(rows[row].name, rate, rows[row].threads > 1 ? single : 0, rows[row].policy);
        single = rows[row].threads > 1 ? single : rate;
        contender->close(store, options);
    }
    free(latency);
}

static void *open_unsynced(const struct bench_options *options, uint64_t keys, bool is_ordered)
{
    return contender->open(
        options,
        (struct contender_plan){.keys = keys, .is_ordered = is_ordered, .sync = PYR_SYNC_OS});
}

/* One thread's share of a load. */
struct loader {
    void *store;
    uint64_t first;
    uint64_t end;
};

static void *run_loader(void *ctx)
{
    const struct loader *loader = ctx;
    for (uint64_t number = loader->first; number < loader->end; number++) {
        uint8_t key[CONTENDER_KEY_BYTES];
        key_of(number, key);
        contender->put_alone(loader->store, key, value, sizeof value);
    }
    return NULL;
}

/* Put a million keys into a new store, from @threads threads, and return the rate. */
static double load_rate(const struct bench_options *options, uint64_t threads, bool has_two_tables)
{
    void *store = open_unsynced(options, has_two_tables ? MILLION / 2 : MILLION, false);
    void *tables[THREADS] = {store, has_two_tables ? contender->add_table(store) : store};
    struct loader loaders[THREADS];
    pthread_t running[THREADS];
    uint64_t begin_ns = bench_begin();
    for (uint64_t index = 0; index < threads; index++) {
        uint64_t share = MILLION / threads;
        loaders[index] = (struct loader){tables[index], index * share, (index + 1) * share};
        if (pthread_create(&running[index], NULL, run_loader, &loaders[index]) != 0) {
            bench_fail("cannot create a thread");
        }
    }
    for (uint64_t index = 0; index < threads; index++) {
        (void)pthread_join(running[index], NULL);
    }
    double rate = bench_rate(MILLION, bench_end(begin_ns));
    contender->close(store, options);
    return rate;
}

static void writers(const char *name, const struct bench_options *options)
{
    (void)name;
    (void)load_rate(options, 1, false); /* The first load of a process is slower. */
    double single = load_rate(options, 1, false);
    print("put, one thread", single, 0, "os");
    if (contender->add_table) {
        print("put, two threads on two tables", load_rate(options, THREADS, true), single, "os");
    }
    print("put, two threads on one table", load_rate(options, THREADS, false), single, "os");
}

/* Report the time to reopen @store and its memory overhead per key. */
static void report_reopen_and_memory(void *store,
                                     const struct bench_options *options,
                                     uint64_t keys)
{
    if (contender->reopen) {
        contender->shut(store);
        uint64_t begin_ns = bench_begin();
        contender->reopen(store, options);
        bench_print(&(struct bench_result){.name = "open again",
                                           .value = (double)bench_end(begin_ns) / 1e9,
                                           .unit = "s"});
    }
    if (contender->bytes) {
        uint64_t bytes =
            contender->bytes(store) - keys * (CONTENDER_KEY_BYTES + CONTENDER_VALUE_BYTES);
        bench_print(&(struct bench_result){.name = "memory beside key and value",
                                           .value = (double)bytes / (double)keys,
                                           .unit = "bytes a key"});
    }
}

static void run(const struct bench_options *options, uint64_t keys)
{
    void *store = open_unsynced(options, keys, false);
    print("put", fill(store, keys), 0, "os");
    report_reopen_and_memory(store, options, keys);
    struct worker even = {.store = store,
                          .draws = draws_make(keys, THREADS * keys, 0),
                          .seconds = options->seconds / 2};
    struct worker zipf = {.store = store,
                          .draws = draws_make(keys, THREADS * keys, ZIPF),
                          .seconds = even.seconds};

    (void)rate_of(even, get_singly, THREADS); /* Warm the store's cache, if it has one. */
    double single = rate_of(even, get_singly, 1);
    print("get", single, 0, NULL);
    print("get, 2 threads", rate_of(even, get_singly, THREADS), single, NULL);
    single = rate_of(zipf, get_singly, 1);
    print("get, zipf", single, 0, NULL);
    print("get, zipf, 2 threads", rate_of(zipf, get_singly, THREADS), single, NULL);
    if (contender->get_batch) {
        print("get by 64", rate_of(even, get_by_batches, 1), 0, NULL);
    }
    if (contender->put_alone) {
        print("80 % get, 20 % put", rate_of(even, mix, 1), 0, "os");
        print("80 % get, 20 % put, 2 threads", rate_of(even, mix, THREADS), 0, "os");
        print("80 % get, 20 % put, zipf", rate_of(zipf, mix, 1), 0, "os");
        print("80 % get, 20 % put, zipf, 2 threads", rate_of(zipf, mix, THREADS), 0, "os");
    }
    free(even.draws.numbers);
    free(zipf.draws.numbers);
    contender->close(store, options);
}

static void run_in_order(const struct bench_options *options, uint64_t keys)
{
    if (!contender->scan) {
        return;
    }
    void *store = open_unsynced(options, keys, true);
    print("put in order", fill(store, keys), 0, "os");
    print("scan", scan_rate(store, keys, false), 0, NULL);
    print("scan backwards", scan_rate(store, keys, true), 0, NULL);
    contender->close(store, options);
}

static double resident_bytes(void)
{
    char text[128] = "";
    FILE *file = fopen("/proc/self/statm", "re");
    if (!file || !fgets(text, sizeof text, file) || !strchr(text, ' ')) {
        bench_fail("cannot read /proc/self/statm");
    }
    (void)fclose(file);
    return strtod(strchr(text, ' '), NULL) * (double)sysconf(_SC_PAGESIZE);
}

/* Report the resident memory of the whole process, two seconds after a load has settled. */
static void report_memory(const struct contender *chosen, const struct bench_options *options)
{
    void *store = chosen->open(
        options, (struct contender_plan){.keys = MILLION, .sync = PYR_SYNC_OS, .is_cold = true});
    (void)fill(store, MILLION);
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &(struct timespec){.tv_sec = 2}, NULL);
    bench_print(&(struct bench_result){
        .name = "memory after the load",
        .value = resident_bytes(),
        .unit = "bytes",
        .against = "the live data",
        .against_value = (double)(MILLION * (CONTENDER_KEY_BYTES + CONTENDER_VALUE_BYTES))});
    chosen->close(store, options);
}

static void memory_after_load(const char *name, const struct bench_options *options)
{
    (void)name;
    contender_run_in_child(report_memory, contender, options);
}

/* -- Keys of other sizes -- */

struct sized_store {
    void *store;
    size_t key_bytes;
    atomic_bool should_stop;
};

static void sized_key_of(uint64_t number, uint8_t key[CONTENDER_KEY_BYTES_MAX])
{
    key_of(number, key);
    key_of(number, key + CONTENDER_KEY_BYTES);
}

static void put_sized(const struct sized_store *sized, uint64_t number)
{
    uint8_t key[CONTENDER_KEY_BYTES_MAX];
    sized_key_of(number, key);
    contender->put_sized(sized->store, key, sized->key_bytes, value);
}

static void *overwrite_until_stopped(void *ctx)
{
    struct sized_store *sized = ctx;
    uint64_t state = SPREAD;
    while (!atomic_load(&sized->should_stop)) {
        put_sized(sized, draw(&state, MILLION));
    }
    contender->settle(sized->store);
    return NULL;
}

static void sized_get(const struct sized_store *sized, void *reader, const uint8_t *key)
{
    const uint8_t *found = contender->get_sized(reader, key, sized->key_bytes);
    if (!found || *found != value[0]) {
        bench_fail("a stored key was not found");
    }
}

/* Return the gets per second of CPU time. The keys are built ahead in small groups, because a CPU
 * stalls on a load that spans two recent stores, which would affect only some key sizes. */
static double sized_get_rate(const struct sized_store *sized, double seconds)
{
    void *reader = contender->reader_open(sized->store);
    uint64_t state = SPREAD + 1;
    uint64_t count = 0;
    uint64_t begin_ns = processor_ns();
    while (count % SLICE != 0 || (double)(processor_ns() - begin_ns) < seconds * 1e9) {
        uint8_t keys[CONTENDER_BATCH][CONTENDER_KEY_BYTES_MAX];
        for (int index = 0; index < CONTENDER_BATCH; index++) {
            sized_key_of(draw(&state, MILLION), keys[index]);
        }
        if (count % SLICE == 0 && contender->refresh) {
            contender->refresh(reader);
        }
        for (int index = 0; index < CONTENDER_BATCH; index++) {
            sized_get(sized, reader, keys[index]);
        }
        count += CONTENDER_BATCH;
    }
    double rate = bench_rate(count, processor_ns() - begin_ns);
    contender->reader_close(reader);
    return rate;
}

static void key_sizes(const char *name, const struct bench_options *options)
{
    static const struct {
        size_t key_bytes;
        const char *names[2];
    } rows[] = {
        {16, {"get, 16 B", "get beside a writer, 16 B"}},
        {21, {"get, 21 B", "get beside a writer, 21 B"}},
        {32, {"get, 32 B", "get beside a writer, 32 B"}},
    };

    (void)name;
    double shortest[2] = {0};
    for (size_t row = 0; row < sizeof rows / sizeof rows[0]; row++) {
        struct sized_store sized = {.store = open_unsynced(options, MILLION, false),
                                    .key_bytes = rows[row].key_bytes};
        for (uint64_t number = 0; number < MILLION; number++) {
            put_sized(&sized, number);
        }
        contender->settle(sized.store);
        double rates[2] = {sized_get_rate(&sized, options->seconds / 2)};
        pthread_t writer;
        if (pthread_create(&writer, NULL, overwrite_until_stopped, &sized) != 0) {
            bench_fail("cannot create a thread");
        }
        rates[1] = sized_get_rate(&sized, options->seconds / 2);
        atomic_store(&sized.should_stop, true);
        (void)pthread_join(writer, NULL);
        for (size_t kind = 0; kind < 2; kind++) {
            bench_print(&(struct bench_result){.name = rows[row].names[kind],
                                               .value = rates[kind],
                                               .unit = "keys/s",
                                               .against = row > 0 ? "keys of 16 B" : NULL,
                                               .against_value = shortest[kind]});
            shortest[kind] = row > 0 ? shortest[kind] : rates[kind];
        }
        contender->close(sized.store, options);
    }
}

/* -- Values of other sizes -- */

/* One thread of the mixed workload. */
struct mixer {
    void *store;
    const uint8_t *value;
    uint64_t seed;
    uint64_t stop_ns;
    uint64_t count; /* Result: operations. */
};

static uint64_t draw_bytes(uint64_t *state)
{
    return SIZE_MIN + draw(state, SIZE_MAX_MIXED - SIZE_MIN + 1);
}

/* Half gets, a quarter puts, a quarter scans of up to SCANNED_MAX keys. */
static void *mix_all(void *ctx)
{
    struct mixer *mixer = ctx;
    void *reader = contender->reader_open(mixer->store);
    uint64_t state = mixer->seed;
    for (; mixer->count % 64 != 0 || bench_now_ns() < mixer->stop_ns; mixer->count++) {
        uint8_t key[CONTENDER_KEY_BYTES];
        uint64_t act = draw(&state, 4);
        key_of(draw(&state, MIXED_KEYS), key);
        if (act == 0) {
            contender->put_alone(mixer->store, key, mixer->value, draw_bytes(&state));
            continue;
        }
        if (contender->refresh) {
            contender->refresh(reader);
        }
        if (act == 1) {
            bench_use(contender->scan_some(reader, key, 1 + draw(&state, SCANNED_MAX)));
        } else {
            bench_use(*contender->get(reader, key));
        }
    }
    contender->reader_close(reader);
    return NULL;
}

static void mix_sizes(const char *name, const struct bench_options *options)
{
    void *store = open_unsynced(
        options, (uint64_t)MIXED_KEYS * SIZE_MAX_MIXED / CONTENDER_VALUE_BYTES / 2, true);
    uint8_t *values = bench_memory(SIZE_MAX_MIXED);
    uint64_t state = SPREAD;
    for (uint64_t number = 0; number < MIXED_KEYS; number++) {
        uint8_t key[CONTENDER_KEY_BYTES];
        key_of(number, key);
        contender->put_alone(store, key, values, draw_bytes(&state));
    }
    struct mixer mixers[THREADS];
    pthread_t running[THREADS];
    uint64_t begin_ns = bench_begin();
    uint64_t count = 0;
    for (int index = 0; index < THREADS; index++) {
        mixers[index] = (struct mixer){.store = store,
                                       .value = values,
                                       .seed = SPREAD + (uint64_t)index,
                                       .stop_ns = begin_ns + (uint64_t)(options->seconds * 1e9)};
        if (pthread_create(&running[index], NULL, mix_all, &mixers[index]) != 0) {
            bench_fail("cannot create a thread");
        }
    }
    for (int index = 0; index < THREADS; index++) {
        (void)pthread_join(running[index], NULL);
        count += mixers[index].count;
    }
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(count, bench_end(begin_ns)),
                                       .unit = "operations/s",
                                       .sync = "os"});
    contender->close(store, options);
    free(values);
}

/* Read every byte of 1 MiB values in place. */
static void large_values(const char *name, const struct bench_options *options)
{
    void *store =
        open_unsynced(options, (uint64_t)LARGE_KEYS * LARGE_BYTES / CONTENDER_VALUE_BYTES, true);
    uint8_t *values = bench_memory(LARGE_BYTES);
    uint8_t key[CONTENDER_KEY_BYTES];
    for (uint64_t number = 0; number < LARGE_KEYS; number++) {
        key_of(number, key);
        contender->put_alone(store, key, values, LARGE_BYTES);
    }
    void *reader = contender->reader_open(store);
    uint64_t begin_ns = processor_ns();
    uint64_t spent_ns = 0;
    uint64_t count = 0;
    for (; (double)spent_ns < options->seconds * 1e9; spent_ns = processor_ns() - begin_ns) {
        key_of(count++ % LARGE_KEYS, key);
        bench_use(checksum_hash64(0, (struct bytes){contender->get(reader, key), LARGE_BYTES}));
    }
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(count * LARGE_BYTES, spent_ns),
                                       .unit = "bytes/s"});
    contender->reader_close(reader);
    contender->close(store, options);
    free(values);
}

/* -- The cases of contender_disk.h -- */

void contender_key(uint64_t number, uint8_t key[CONTENDER_KEY_BYTES])
{
    key_of(number, key);
}

uint64_t contender_draw(uint64_t *state, uint64_t end)
{
    return draw(state, end);
}

static void write_through(const char *name, const struct bench_options *options)
{
    (void)name;
    contender_write_through(contender, options);
}

static void disk_space(const char *name, const struct bench_options *options)
{
    (void)name;
    if (contender->dir_name) {
        contender_space(contender, options);
    }
}

static void larger_than_memory(const char *name, const struct bench_options *options)
{
    const struct contender_load load = {.batch_keys = strstr(name, "in batches") ? 1000 : 1,
                                        .is_in_order = strstr(name, "in key order") != NULL};
    contender_larger_than_memory(contender, options, load);
}

static void one_million(const char *name, const struct bench_options *options)
{
    (void)name;
    run(options, MILLION);
}

static void ten_million(const char *name, const struct bench_options *options)
{
    (void)name;
    run(options, 10 * MILLION);
}

static void one_million_in_order(const char *name, const struct bench_options *options)
{
    (void)name;
    run_in_order(options, MILLION);
}

static void ten_million_in_order(const char *name, const struct bench_options *options)
{
    (void)name;
    run_in_order(options, 10 * MILLION);
}

int contender_main(int argument_count, char **arguments, const struct contender *chosen)
{
    static const struct bench_case cases[] = {
        /* These two come first, while the process is new. */
        {"memory after the load", memory_after_load},
        {"disk space", disk_space},
        {"1 M keys", one_million},
        {"10 M keys", ten_million},
        {"1 M keys in order", one_million_in_order},
        {"10 M keys in order", ten_million_in_order},
    };
    static const struct bench_case others[] = {
        {"mix of 100 B to 10 KB, 2 threads", mix_sizes},
        {"each put by itself", policies},
        {"writers", writers},
        {"read of values of 1 MiB", large_values},
    };
    static const struct bench_case on_disk[] = {
        {"survive kill -9", write_through},
        {"four times the memory limit, loaded singly", larger_than_memory},
        {"four times the memory limit, loaded in batches", larger_than_memory},
        {"four times the memory limit, loaded in batches in key order", larger_than_memory},
    };
    struct bench_case all[COUNT_OF(cases) + COUNT_OF(others) + 1 + COUNT_OF(on_disk)];
    size_t count = sizeof cases / sizeof cases[0];
    memcpy(all, cases, sizeof cases);
    if (chosen->put_alone) {
        memcpy(all + count, others, sizeof others);
        count += sizeof others / sizeof others[0];
    }
    if (chosen->get_sized) {
        all[count++] = (struct bench_case){"key sizes", key_sizes};
    }
    if (chosen->dir_name) {
        memcpy(all + count, on_disk, sizeof on_disk);
        count += COUNT_OF(on_disk);
    }
    contender = chosen;
    return bench_main(argument_count, arguments, all, count);
}
