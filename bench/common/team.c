/* SPDX-License-Identifier: Apache-2.0 */
#include "common/team.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

struct team {
    const struct team_options *options;
    pthread_barrier_t start;
};

struct member {
    struct team *team;
    uint64_t number;
    pthread_t thread;
    struct histogram *latency;
    uint64_t end_ns;
};

static void *member_run(void *ctx)
{
    struct member *member = ctx;
    const struct team_options *options = member->team->options;
    (void)pthread_barrier_wait(&member->team->start);
    uint64_t start_ns = bench_now_ns();
    uint64_t limit_ns = start_ns + (uint64_t)(options->seconds * 1e9);
    uint64_t now_ns = start_ns;
    for (uint64_t round = 0; now_ns < limit_ns; round++) {
        /* Reuse the previous step's end time to save a clock read. */
        uint64_t begin_ns = now_ns;
        options->step(options->ctx, member->number, round);
        now_ns = bench_now_ns();
        histogram_record(member->latency, now_ns - begin_ns, 1);
    }
    member->end_ns = now_ns;
    return nullptr;
}

uint64_t team_run(const struct team_options *options, struct histogram *ret_latency)
{
    ASSERT(options->members > 0);
    ASSERT(options->members <= TEAM_MEMBERS_MAX);

    struct team team = {.options = options};
    struct member *members = calloc(options->members, sizeof *members);
    if (!members ||
        pthread_barrier_init(&team.start, nullptr, (unsigned)options->members + 1) != 0) {
        bench_fail("no memory for the worker threads");
    }
    for (uint64_t number = 0; number < options->members; number++) {
        members[number] =
            (struct member){.team = &team, .number = number, .latency = bench_histogram()};
        int err = pthread_create(&members[number].thread, nullptr, member_run, &members[number]);
        if (err != 0) {
            bench_fail("start a thread: %s", strerror(err));
        }
    }

    uint64_t start_ns = bench_begin();
    (void)pthread_barrier_wait(&team.start);
    uint64_t end_ns = start_ns;
    for (uint64_t number = 0; number < options->members; number++) {
        (void)pthread_join(members[number].thread, nullptr);
        histogram_merge(ret_latency, members[number].latency);
        end_ns = members[number].end_ns > end_ns ? members[number].end_ns : end_ns;
        free(members[number].latency);
    }
    (void)bench_end(start_ns);
    (void)pthread_barrier_destroy(&team.start);
    free(members);
    return end_ns - start_ns;
}
