/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much CPU time does the consensus state machine use per append?
 *
 * Three replicas with W = 2 run in one thread, with no batches, WAL or network: messages are
 * delivered directly and writes are durable immediately. Each append is replicated, acknowledged
 * and committed on its own, which takes eight state machine steps. The events mirror those that
 * partition/replica/replica.c and replicator.c generate.
 */
#include <string.h>

#include "base/assert.h"
#include "bench.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"

enum { REPLICAS = 3, EPOCH_ROWS = 4, ROUND_STEPS = 1000, WAITS_MAX = 256 };

#define TIMEOUT_NS UINT64_C(1000000000)

/* A queued event for a replica. */
struct waiting {
    struct replica *replica;
    struct replica_event event;
    struct replica_message message;
};

struct trio {
    struct quorum_config config;
    struct epoch_row rows[REPLICAS][EPOCH_ROWS];
    struct replica_progress progress[REPLICAS][REPLICAS];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
    struct replica replicas[REPLICAS];
    struct waiting waits[WAITS_MAX]; /* Event queue. */
    struct waiting *wait_end;        /* End of the queue. */
    uint64_t now_ns;
};

static void trio_begin(struct trio *trio)
{
    memset(trio, 0, sizeof *trio);
    trio->wait_end = trio->waits;
    trio->now_ns = TIMEOUT_NS;
    trio->config.rules = (struct quorum_rules){REPLICAS, 2, 2, false};
    for (int32_t number = 0; number < REPLICAS; number++) {
        trio->config.voters[number] =
            (struct quorum_member){.node = {number + 1}, .storage = {{(uint8_t)(number + 1)}}};
    }
    for (int32_t number = 0; number < REPLICAS; number++) {
        replica_init(
            &trio->replicas[number],
            &(struct replica_start){.self.from = trio->config.voters[number],
                                    .epochs = {.rows = trio->rows[number], .count_max = EPOCH_ROWS},
                                    .config = &trio->config,
                                    .timeout_ns = TIMEOUT_NS,
                                    .seed = (uint64_t)number + 1,
                                    .now_ns = trio->now_ns,
                                    .effects = trio->effects,
                                    .progress = trio->progress[number],
                                    .progress_max = REPLICAS});
    }
}

/* Queue an event. Fields that its kind does not use are left stale. */
static struct waiting *wait_push(struct trio *trio,
                                 struct replica *replica,
                                 enum replica_event_kind kind)
{
    struct waiting *waiting = trio->wait_end++;
    ASSERT(waiting < &trio->waits[WAITS_MAX]);
    waiting->replica = replica;
    waiting->event.kind = kind;
    waiting->event.now_ns = trio->now_ns;
    return waiting;
}

static void durable_push(struct trio *trio, struct replica *replica)
{
    struct waiting *waiting = wait_push(trio, replica, REPLICA_EVENT_DURABLE);
    waiting->event.offset_end = replica->epochs.offset_end;
    waiting->event.epoch = replica->promise;
}

/* Queue a leader append that is immediately durable. */
static void append_push(struct trio *trio, struct replica *replica)
{
    struct waiting *waiting = wait_push(trio, replica, REPLICA_EVENT_APPENDED);
    waiting->event.offset_end = replica->epochs.offset_end + 1;
    waiting->event.durable = waiting->event.offset_end;
    waiting->event.epoch = replica->promise;
}

static void message_push(struct trio *trio,
                         const struct replica *from,
                         int32_t to,
                         const struct replica_effect *effect)
{
    struct waiting *waiting = wait_push(trio, &trio->replicas[to], REPLICA_EVENT_MESSAGE);
    waiting->event.from = &from->self;
    waiting->event.message = &waiting->message;
    waiting->message = effect->message;
}

static void batches_push(struct trio *trio,
                         struct replica *replica,
                         const struct replica_effect *effect)
{
    for (int32_t to = 0; effect->members >> to > 0; to++) {
        if ((effect->members >> to & 1) > 0) {
            message_push(trio, replica, to, effect);
        }
    }
    struct waiting *sent = wait_push(trio, replica, REPLICA_EVENT_SENT);
    sent->event.members = effect->members;
    sent->event.epoch = effect->message.epoch;
    sent->event.offset_end = effect->message.as.batches.offset_end;
    sent->event.bytes = 100;
}

static void carry_out(struct trio *trio,
                      struct replica *replica,
                      const struct replica_effect *effect)
{
    switch (effect->kind) {
    case REPLICA_EFFECT_PROMISE:
    case REPLICA_EFFECT_APPEND:
        durable_push(trio, replica);
        return;
    case REPLICA_EFFECT_OPEN:
        append_push(trio, replica);
        return;
    case REPLICA_EFFECT_SEND:
        message_push(trio, replica, effect->member, effect);
        return;
    case REPLICA_EFFECT_BATCHES:
        batches_push(trio, replica, effect);
        return;
    case REPLICA_EFFECT_TRUNCATE:
    case REPLICA_EFFECT_RESTART:
    case REPLICA_EFFECT_COMMIT:
    case REPLICA_EFFECT_CONFIG:
    case REPLICA_EFFECT_ROLE:
    case REPLICA_EFFECT_STOP:
    case REPLICA_EFFECT_FORGOTTEN:
        return;
    }
}

/* Process events until the queue is empty. */
static void settle(struct trio *trio)
{
    for (const struct waiting *waiting = trio->waits; waiting < trio->wait_end; waiting++) {
        struct replica *replica = waiting->replica;
        replica_step(replica, &waiting->event);
        const struct replica_effect *end = &replica->effects[replica->effect_count];
        for (const struct replica_effect *effect = replica->effects; effect < end; effect++) {
            carry_out(trio, replica, effect);
        }
    }
    trio->wait_end = trio->waits;
}

static int32_t leader_of(const struct trio *trio)
{
    for (int32_t number = 0; number < REPLICAS; number++) {
        if (trio->replicas[number].role == REPLICA_LEADER) {
            return number;
        }
    }
    return QUORUM_NO_MEMBER;
}

/* Advance time until a leader is elected. */
static int32_t elect(struct trio *trio)
{
    for (int look = 0; look < 100 && leader_of(trio) == QUORUM_NO_MEMBER; look++) {
        trio->now_ns += TIMEOUT_NS / 4;
        for (int32_t number = 0; number < REPLICAS; number++) {
            (void)wait_push(trio, &trio->replicas[number], REPLICA_EVENT_TIME);
        }
        settle(trio);
    }
    return leader_of(trio);
}

static void append_to_commit(const char *name, const struct bench_options *options)
{
    static struct trio trio;
    trio_begin(&trio);
    int32_t leader = elect(&trio);
    if (leader == QUORUM_NO_MEMBER) {
        bench_fail("no leader was elected");
    }
    struct replica *replica = &trio.replicas[leader];
    uint64_t limit_ns = (uint64_t)(options->seconds * 1e9);
    int64_t committed = replica->committed;
    uint64_t steps = 0;
    uint64_t start_ns = bench_begin();
    uint64_t spent_ns = 0;
    while (spent_ns < limit_ns) {
        for (int step = 0; step < ROUND_STEPS; step++) {
            append_push(&trio, replica);
            settle(&trio);
            steps++;
        }
        spent_ns = bench_now_ns() - start_ns;
    }
    (void)bench_end(start_ns);
    if (replica->committed - committed != (int64_t)steps) {
        bench_fail("%lld commits after %llu appends", (long long)(replica->committed - committed),
                   (unsigned long long)steps);
    }
    bench_print(&(struct bench_figure){.name = name,
                                       .value = bench_rate(steps, spent_ns),
                                       .unit = "commits/s"});
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"append to commit, 3 replicas, no I/O", append_to_commit},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
