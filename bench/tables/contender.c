/* SPDX-License-Identifier: Apache-2.0 */
#include "tables/contender.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/macros.h"
#include "tables/contender_disk.h"

/* A reader builds KEY_GROUP keys ahead, and looks at the clock after SLICE gets. */
enum { THREADS = 2, KEY_GROUP = 64, SLICE = 12800 };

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
                                       .against = single > 0 ? "one thread" : nullptr,
                                       .against_value = single});
}

/* Return the gets per second of CPU time. */
static double get_rate(void *store, double seconds)
{
    void *reader = contender->reader_open(store);
    uint64_t state = SPREAD;
    uint64_t count = 0;
    uint64_t begin_ns = processor_ns();
    for (; count % SLICE != 0 || (double)(processor_ns() - begin_ns) < seconds * 1e9; count++) {
        uint8_t key[CONTENDER_KEY_BYTES];
        key_of(draw(&state, MILLION), key);
        const uint8_t *found = contender->get(reader, key);
        if (!found || *found != value[0]) {
            bench_fail("a stored key was not found");
        }
    }
    double rate = bench_rate(count, processor_ns() - begin_ns);
    contender->reader_close(reader);
    return rate;
}

/* Scan all keys and return keys per second of CPU time. */
static double scan_rate(void *store, uint64_t keys)
{
    void *reader = contender->reader_open(store);
    uint64_t begin_ns = processor_ns();
    uint64_t seen = contender->scan(reader);
    double rate = bench_rate(seen, processor_ns() - begin_ns);
    contender->reader_close(reader);
    if (seen != keys) {
        bench_fail("a scan saw %" PRIu64 " of %" PRIu64 " keys", seen, keys);
    }
    return rate;
}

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

static void *open_unsynced(const struct bench_options *options, uint64_t keys, bool is_ordered)
{
    return contender->open(options,
                           (struct contender_plan){.keys = keys, .is_ordered = is_ordered});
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
    return nullptr;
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
        if (pthread_create(&running[index], nullptr, run_loader, &loaders[index]) != 0) {
            bench_fail("cannot create a thread");
        }
    }
    for (uint64_t index = 0; index < threads; index++) {
        (void)pthread_join(running[index], nullptr);
    }
    double rate = bench_rate(MILLION, bench_end(begin_ns));
    contender->close(store, options);
    return rate;
}

static void writers(const char *, const struct bench_options *options)
{
    (void)load_rate(options, 1, false); /* The first load of a process is slower. */
    double single = load_rate(options, 1, false);
    print("put, one thread", single, 0, "os");
    if (contender->add_table) {
        print("put, two threads on two tables", load_rate(options, THREADS, true), single, "os");
    }
    print("put, two threads on one table", load_rate(options, THREADS, false), single, "os");
}

static void unordered(const char *, const struct bench_options *options)
{
    void *store = open_unsynced(options, MILLION, false);
    print("put", fill(store, MILLION), 0, "os");
    (void)get_rate(store, options->seconds); /* Warm the store's cache, if it has one. */
    print("get", get_rate(store, options->seconds / 2), 0, nullptr);
    contender->close(store, options);
}

static void ordered(const char *, const struct bench_options *options)
{
    void *store = open_unsynced(options, MILLION, true);
    print("put", fill(store, MILLION), 0, "os");
    print("scan", scan_rate(store, MILLION), 0, nullptr);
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
    return strtod(strchr(text, ' '), nullptr) * (double)sysconf(_SC_PAGESIZE);
}

/* Report the resident memory of the whole process, two seconds after a load has settled. */
static void report_memory(const struct contender *chosen, const struct bench_options *options)
{
    void *store = chosen->open(options, (struct contender_plan){.keys = MILLION, .is_cold = true});
    (void)fill(store, MILLION);
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &(struct timespec){.tv_sec = 2}, nullptr);
    bench_print(&(struct bench_result){
        .name = "memory after the load",
        .value = resident_bytes(),
        .unit = "bytes",
        .against = "the live data",
        .against_value = (double)(MILLION * (CONTENDER_KEY_BYTES + CONTENDER_VALUE_BYTES))});
    chosen->close(store, options);
}

static void memory_after_load(const char *, const struct bench_options *options)
{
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
    return nullptr;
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
        uint8_t keys[KEY_GROUP][CONTENDER_KEY_BYTES_MAX];
        for (int index = 0; index < KEY_GROUP; index++) {
            sized_key_of(draw(&state, MILLION), keys[index]);
        }
        if (count % SLICE == 0 && contender->refresh) {
            contender->refresh(reader);
        }
        for (int index = 0; index < KEY_GROUP; index++) {
            sized_get(sized, reader, keys[index]);
        }
        count += KEY_GROUP;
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

    if (!contender->get_sized) {
        bench_fail("this store does not have the case '%s'", name);
    }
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
        if (pthread_create(&writer, nullptr, overwrite_until_stopped, &sized) != 0) {
            bench_fail("cannot create a thread");
        }
        rates[1] = sized_get_rate(&sized, options->seconds / 2);
        atomic_store(&sized.should_stop, true);
        (void)pthread_join(writer, nullptr);
        for (size_t kind = 0; kind < 2; kind++) {
            bench_print(&(struct bench_result){.name = rows[row].names[kind],
                                               .value = rates[kind],
                                               .unit = "keys/s",
                                               .against = row > 0 ? "keys of 16 B" : nullptr,
                                               .against_value = shortest[kind]});
            shortest[kind] = row > 0 ? shortest[kind] : rates[kind];
        }
        contender->close(sized.store, options);
    }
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

static void write_through(const char *, const struct bench_options *options)
{
    contender_write_through(contender, options);
}

static void disk_space(const char *, const struct bench_options *options)
{
    contender_space(contender, options);
}

static void larger_than_memory(const char *name, const struct bench_options *options)
{
    contender_larger_than_memory(contender, options, strstr(name, "in batches") ? 1000 : 1);
}

int contender_main(int argument_count, char **arguments, const struct contender *chosen)
{
    static const struct bench_case cases[] = {
        /* These two come first, while the process is new. */
        {"memory after the load", memory_after_load},
        {"disk space", disk_space},
        {"unordered", unordered},
        {"ordered", ordered},
        {"writers", writers},
        {"survive kill -9", write_through},
        {"four times the memory limit, loaded singly", larger_than_memory},
        {"four times the memory limit, loaded in batches", larger_than_memory},
        {"key sizes", key_sizes},
    };
    contender = chosen;
    return bench_main(argument_count, arguments, cases, COUNT_OF(cases));
}
