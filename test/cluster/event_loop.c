/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An event loop with a producer, two members of a group, a table and a watch, for
 * test_event_loop.py. It fails as soon as the library puts its thread to sleep. It calls the
 * library only when a descriptor is readable, so a lost wakeup stalls it.
 *
 *     event_loop ADDRESSES TABLE RESOLVER_MS
 *
 * It appends numbered records, and one member keeps leaving and joining. After each line of input,
 * it prints "ok" once a newer record has been acknowledged, consumed and watched. At the end of the
 * input, it checks that every acknowledged record has arrived, and that it can rest and shut down.
 */
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/slow_resolver.h"

enum { RECORDS_MAX = 1 << 20, TICK_MS = 5, RECORDS_PER_TICK = 10, PARTITIONS_MAX = 16 };

enum { MEMBERSHIP_MS = 1500, REST_MS = 500, REST_WAKEUPS_MAX = 50, BOUNDED_WAIT_MS = 10 };

/* The longest that a call may be neither running nor ready to run, beyond its timeout. It may wait
 * for a lock whose holder has been preempted. */
enum { BLOCKED_MS_MAX = 1000 };

enum { ACKNOWLEDGED = 1, CONSUMED = 2, WATCHED = 4, ARRIVED = 7 };

enum { FD_INPUT, FD_PRODUCER, FD_TABLE, FD_WATCH, FD_STEADY, FD_RESTLESS, FD_COMMIT, FD_COUNT };

struct member {
    struct pyr_consumer *consumer;
    bool is_leaving;
    bool rejoins;
};

static struct {
    const char *table;
    struct pyr_producer *producer;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
    uint32_t looked_up; /* The records before this one were found in the table. */
    struct pyr_kv_watch *watch;
    struct member steady;
    struct member restless;
    int commit_fd;
    struct pollfd fds[FD_COUNT];
    uint8_t states[RECORDS_MAX];
    uint32_t started;
    bool is_full;
    bool is_asked; /* A line of input awaits its answer. */
    uint32_t asked_from;
} loop;

/* -- Noticing sleep -- */

static thread_local const char *forbidding_call; /* The running call that must not sleep. */

static void require(bool condition, const char *what)
{
    if (!condition) {
        (void)fprintf(stderr, "failed: %s\n", what);
        abort();
    }
}

#define REQUIRE(condition) require(condition, #condition)

/* The linker's option --wrap sends the library's calls of these functions here. */
#define FORBID(name, parameters, arguments)                                  \
    int real_##name parameters __asm__("__real_" #name);                     \
    int wrap_##name parameters __asm__("__wrap_" #name);                     \
    int wrap_##name parameters                                               \
    {                                                                        \
        if (forbidding_call) {                                               \
            (void)fprintf(stderr, "%s called " #name "\n", forbidding_call); \
            abort();                                                         \
        }                                                                    \
        return real_##name arguments;                                        \
    }

FORBID(pthread_cond_wait, (pthread_cond_t * condition, pthread_mutex_t *lock), (condition, lock))
FORBID(pthread_cond_timedwait,
       (pthread_cond_t * condition, pthread_mutex_t *lock, const struct timespec *until),
       (condition, lock, until))
FORBID(pthread_join, (pthread_t thread, void **result), (thread, result))
FORBID(sem_wait, (sem_t * semaphore), (semaphore))
FORBID(poll, (struct pollfd * fds, nfds_t count, int timeout_ms), (fds, count, timeout_ms))
FORBID(clock_nanosleep,
       (clockid_t clock, int flags, const struct timespec *time, struct timespec *left),
       (clock, flags, time, left))
FORBID(getaddrinfo,
       (const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found),
       (host, port, hints, found))

static int64_t clock_ms(clockid_t clock)
{
    struct timespec now;

    (void)clock_gettime(clock, &now);
    return (now.tv_sec * 1000) + (now.tv_nsec / 1000000);
}

/* Return a clock that runs only while this thread is neither running nor ready to run. It also
 * notices waits that FORBID does not, such as for a lock that is held across the network. */
static int64_t blocked_ms(void)
{
    char line[96] = "0 0";
    FILE *file = fopen("/proc/thread-self/schedstat", "re");

    if (file) {
        REQUIRE(fgets(line, sizeof line, file) != nullptr);
        (void)fclose(file);
    }
    int64_t ready_ms = strtoll(strchr(line, ' '), nullptr, 10) / 1000000;
    return clock_ms(CLOCK_MONOTONIC) - clock_ms(CLOCK_THREAD_CPUTIME_ID) - ready_ms;
}

static void run_awake(const char *name, void (*function)(void))
{
    int64_t before_ms = blocked_ms();

    forbidding_call = name;
    function();
    forbidding_call = nullptr;
    require(blocked_ms() - before_ms < BLOCKED_MS_MAX, name);
}

#define AWAKE(function) run_awake(#function, function)

/* -- The service -- */

static void mark(const struct pyr_record *record, uint8_t state)
{
    uint32_t number = 0;

    REQUIRE(record->key_bytes == sizeof number);
    memcpy(&number, record->key, sizeof number);
    REQUIRE(number < loop.started);
    loop.states[number] |= state;
}

static void on_delivered(void *ctx, const struct pyr_receipt *, const struct pyr_error *error)
{
    uint8_t *state = ctx;

    require(error->code == PYR_OK, error->message);
    *state |= ACKNOWLEDGED;
}

static void produce(void)
{
    static const char value[1000];

    for (int count = 0; count < RECORDS_PER_TICK && !loop.is_full; count++) {
        const struct pyr_record record = {.key = &loop.started,
                                          .key_bytes = sizeof loop.started,
                                          .value = value,
                                          .value_bytes = sizeof value};
        REQUIRE(loop.started < RECORDS_MAX);
        enum pyr_err err = pyr_producer_start(loop.producer, PYR_PARTITION_ANY, &record,
                                              on_delivered, &loop.states[loop.started], nullptr);
        REQUIRE(err == PYR_OK || err == PYR_ERR_BUSY);
        loop.is_full = err == PYR_ERR_BUSY;
        loop.started += err == PYR_OK;
    }
}

static void poll_producer(void)
{
    struct pyr_error error;

    if (pyr_producer_poll(loop.producer, 0, &error) != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    loop.is_full = false;
}

static void poll_watch(void)
{
    struct pyr_record change;

    while (pyr_kv_watch_next(loop.watch, 0, &change, nullptr) == PYR_OK) {
        mark(&change, WATCHED);
    }
}

/* Open the reader and the watch once the table has connected. */
static void open_table(void)
{
    enum pyr_err err = pyr_kv_reader_open(loop.kv, &loop.reader, nullptr);
    if (err == PYR_ERR_TIMEOUT) {
        return;
    }
    REQUIRE(err == PYR_OK);
    REQUIRE(pyr_kv_watch_open(loop.kv, nullptr, PYR_READ_FIRST, &loop.watch, nullptr) == PYR_OK);
    REQUIRE(pyr_kv_watch_descriptor(loop.watch, &loop.fds[FD_WATCH].fd, nullptr) == PYR_OK);
}

/* Look up one in RECORDS_PER_TICK of the acknowledged records. */
static void look_up(void)
{
    while (loop.reader && loop.states[loop.looked_up] & ACKNOWLEDGED) {
        enum pyr_err err =
            pyr_kv_get(loop.reader, &loop.looked_up, sizeof loop.looked_up, nullptr, nullptr);
        if (err == PYR_ERR_TIMEOUT) {
            return;
        }
        REQUIRE(err == PYR_OK);
        loop.looked_up += RECORDS_PER_TICK;
    }
}

static void poll_table(void)
{
    REQUIRE(pyr_kv_poll(loop.kv, 0, nullptr) == PYR_OK);
    if (!loop.reader) {
        open_table();
    }
    look_up();
}

static void join(struct member *member)
{
    struct pyr_group_options options = {0};

    options.topics = &loop.table;
    options.topic_count = 1;
    options.session_ms = 2000;
    options.commit_ms = 200;
    member->is_leaving = false;
    REQUIRE(pyr_consumer_join(member->consumer, "loop", &options, nullptr) == PYR_OK);
}

static void poll_member(struct member *member, int64_t timeout_ms)
{
    struct pyr_batch batch;

    if (member->is_leaving) {
        bool has_left = pyr_consumer_leave(member->consumer, 0, nullptr) != PYR_ERR_TIMEOUT;
        member->is_leaving = !has_left;
        if (has_left && member->rejoins) {
            join(member);
        }
    } else if (pyr_consumer_poll(member->consumer, timeout_ms, &batch, nullptr) == PYR_OK) {
        REQUIRE(batch.gap == PYR_GAP_NONE);
        for (size_t index = 0; index < batch.record_count; index++) {
            mark(&batch.records[index], CONSUMED);
        }
    }
}

static void poll_steady(void)
{
    poll_member(&loop.steady, 0);
}

static void poll_restless(void)
{
    poll_member(&loop.restless, 0);
}

static void check_commit(void)
{
    bool is_pending = pyr_consumer_wait(loop.steady.consumer, 0, nullptr) == PYR_ERR_TIMEOUT;

    loop.fds[FD_COMMIT].fd = is_pending ? loop.commit_fd : -1;
}

static void commit(void)
{
    enum pyr_err err = pyr_consumer_commit(loop.steady.consumer, 0, nullptr);

    REQUIRE(err == PYR_OK || err == PYR_ERR_TIMEOUT);
    check_commit();
}

static void leave_restless(void)
{
    loop.restless.is_leaving = true;
    poll_restless();
}

static void leave_steady(void)
{
    loop.steady.is_leaving = true;
    poll_steady();
}

static void read_input(void)
{
    char byte = 0;

    if (read(STDIN_FILENO, &byte, 1) == 1) {
        loop.is_asked = true;
        loop.asked_from = loop.started;
    } else {
        loop.fds[FD_INPUT].fd = -1;
    }
}

/* Wait up to @timeout_ms for the descriptors, and serve them. Return how many were readable. */
static int turn(int timeout_ms)
{
    static const struct {
        const char *name;
        void (*function)(void);
    } handlers[FD_COUNT] = {[FD_INPUT] = {"the input", read_input},
                            [FD_PRODUCER] = {"the producer", poll_producer},
                            [FD_TABLE] = {"the table", poll_table},
                            [FD_WATCH] = {"the watch", poll_watch},
                            [FD_STEADY] = {"the steady member", poll_steady},
                            [FD_RESTLESS] = {"the restless member", poll_restless},
                            [FD_COMMIT] = {"a commit", check_commit}};

    int count = poll(loop.fds, FD_COUNT, timeout_ms);
    for (int index = 0; index < FD_COUNT; index++) {
        if (loop.fds[index].revents) {
            run_awake(handlers[index].name, handlers[index].function);
        }
    }
    return count;
}

/* -- The test -- */

static struct pyr_client *client;

static void open_service(void)
{
    struct pyr_producer_options options = {0};

    options.is_polled = true;
    options.batch_bytes = 16 << 10;
    options.memory_bytes_max = 1 << 20;
    REQUIRE(pyr_producer_open(client, loop.table, &options, &loop.producer, nullptr) == PYR_OK);
    REQUIRE(pyr_producer_descriptor(loop.producer, &loop.fds[FD_PRODUCER].fd, nullptr) == PYR_OK);
    REQUIRE(pyr_kv_connect(client, loop.table, &(struct pyr_kv_options){.is_polled = true},
                           &loop.kv, nullptr) == PYR_OK);
    REQUIRE(pyr_kv_descriptor(loop.kv, &loop.fds[FD_TABLE].fd, nullptr) == PYR_OK);
    loop.fds[FD_WATCH].fd = -1;

    struct member *members[] = {&loop.steady, &loop.restless};
    for (int index = 0; index < 2; index++) {
        REQUIRE(pyr_consumer_open(client, nullptr, &members[index]->consumer, nullptr) == PYR_OK);
        REQUIRE(pyr_consumer_descriptor(members[index]->consumer, &loop.fds[FD_STEADY + index].fd,
                                        nullptr) == PYR_OK);
        join(members[index]);
    }
    REQUIRE(pyr_consumer_wait_descriptor(loop.steady.consumer, &loop.commit_fd, nullptr) == PYR_OK);
    loop.restless.rejoins = true;
    loop.fds[FD_COMMIT].fd = -1;
    for (int index = 0; index < FD_COUNT; index++) {
        loop.fds[index].events = POLLIN;
    }
}

/* Make a call with a timeout, which may sleep, but not for longer. */
static void check_bounded_wait(void)
{
    int64_t before_ms = blocked_ms();

    poll_member(&loop.steady, BOUNDED_WAIT_MS);
    REQUIRE(blocked_ms() - before_ms < BOUNDED_WAIT_MS + BLOCKED_MS_MAX);
}

static void run_until_end_of_input(void)
{
    int64_t produce_ms = 0;
    int64_t leave_ms = 0;

    while (loop.fds[FD_INPUT].fd >= 0) {
        (void)turn(TICK_MS);
        int64_t now_ms = clock_ms(CLOCK_MONOTONIC);
        if (now_ms >= produce_ms) {
            produce_ms = now_ms + TICK_MS;
            AWAKE(produce);
            AWAKE(look_up);
        }
        if (now_ms >= leave_ms) {
            leave_ms = now_ms + MEMBERSHIP_MS;
            AWAKE(leave_restless);
            AWAKE(commit);
            check_bounded_wait();
        }
        if (loop.is_asked && loop.states[loop.asked_from] == ARRIVED) {
            loop.is_asked = false;
            (void)puts("ok");
            (void)fflush(stdout);
        }
    }
}

/* Return whether the steady member has all records, by its own account, and has committed them. */
static bool is_caught_up(void)
{
    struct pyr_progress partitions[PARTITIONS_MAX];
    size_t count = pyr_consumer_progress(loop.steady.consumer, partitions, PARTITIONS_MAX);
    int64_t total = 0;

    for (size_t index = 0; index < count; index++) {
        const struct pyr_progress *progress = &partitions[index];
        if (progress->lag != 0 || progress->committed != progress->position) {
            return false;
        }
        total += progress->end;
    }
    return total == loop.started;
}

static void finish(void)
{
    loop.restless.rejoins = false;
    AWAKE(leave_restless);
    for (uint32_t number = 0; number < loop.started; number++) {
        while (loop.states[number] != ARRIVED) {
            (void)turn(-1);
        }
    }
    AWAKE(look_up);
    while (loop.restless.is_leaving || !is_caught_up() || loop.looked_up < loop.started) {
        (void)turn(-1);
    }

    int wakeups = 0;
    for (int64_t end_ms = clock_ms(CLOCK_MONOTONIC) + REST_MS;
         clock_ms(CLOCK_MONOTONIC) < end_ms;) {
        wakeups += turn(TICK_MS);
    }
    REQUIRE(wakeups < REST_WAKEUPS_MAX);

    loop.fds[FD_COMMIT].fd = -1;
    AWAKE(leave_steady);
    while (loop.steady.is_leaving) {
        (void)turn(-1);
    }
}

int main(int argc, char **argv)
{
    struct pyr_client_options options = {0};
    struct pyr_consumer_stats stat;
    REQUIRE(argc == 4);

    loop.table = argv[2];
    options.timeout_ms = 120000;
    slow_resolver_set(nullptr, (uint32_t)strtoul(argv[3], nullptr, 10));
    REQUIRE(pyr_client_open(argv[1], &options, &client, nullptr) == PYR_OK);

    AWAKE(open_service);
    run_until_end_of_input();
    finish();

    pyr_consumer_stat(loop.steady.consumer, &stat);
    REQUIRE(stat.assignments > 0 && stat.commits > 0 && stat.records > 0);
    (void)printf("%u records\n", loop.started);
    slow_resolver_set(nullptr, 0);
    REQUIRE(pyr_consumer_close(loop.steady.consumer, nullptr) == PYR_OK);
    REQUIRE(pyr_consumer_close(loop.restless.consumer, nullptr) == PYR_OK);
    REQUIRE(pyr_producer_close(loop.producer, nullptr) == PYR_OK);
    pyr_kv_watch_close(loop.watch);
    pyr_kv_reader_close(loop.reader);
    REQUIRE(pyr_kv_close(loop.kv, nullptr) == PYR_OK);
    REQUIRE(pyr_client_close(client, nullptr) == PYR_OK);
    return 0;
}
