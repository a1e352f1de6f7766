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
struct queued {
    struct consensus *consensus;
    struct consensus_event event;
    struct consensus_message message;
};

struct cluster {
    struct quorum_config config;
    struct epoch_row rows[REPLICAS][EPOCH_ROWS];
    struct consensus_progress progress[REPLICAS][REPLICAS];
    struct replica_effect effects[CONSENSUS_EFFECTS_MAX];
    struct consensus replicas[REPLICAS];
    struct queued queue[WAITS_MAX]; /* Event queue. */
    struct queued *queue_end;       /* End of the queue. */
    uint64_t now_ns;
};

static void cluster_init(struct cluster *cluster)
{
    memset(cluster, 0, sizeof *cluster);
    cluster->queue_end = cluster->queue;
    cluster->now_ns = TIMEOUT_NS;
    cluster->config.rules = (struct quorum_rules){REPLICAS, 2, 2, false};
    for (int32_t number = 0; number < REPLICAS; number++) {
        cluster->config.voters[number] =
            (struct replica_id){.node = {number + 1}, .storage = {{(uint8_t)(number + 1)}}};
    }
    for (int32_t number = 0; number < REPLICAS; number++) {
        consensus_init(&cluster->replicas[number],
                       &(struct consensus_start){
                           .self.from = cluster->config.voters[number],
                           .epochs = {.rows = cluster->rows[number], .count_max = EPOCH_ROWS},
                           .config = &cluster->config,
                           .timeout_ns = TIMEOUT_NS,
                           .seed = (uint64_t)number + 1,
                           .now_ns = cluster->now_ns,
                           .effects = cluster->effects,
                           .progress = cluster->progress[number],
                           .progress_max = REPLICAS});
    }
}

/* Queue an event. Fields that its kind does not use are left stale. */
static struct queued *push_event(struct cluster *cluster,
                                 struct consensus *consensus,
                                 enum consensus_event_kind kind)
{
    struct queued *queued = cluster->queue_end++;
    ASSERT(queued < &cluster->queue[WAITS_MAX]);
    queued->consensus = consensus;
    queued->event.kind = kind;
    queued->event.now_ns = cluster->now_ns;
    return queued;
}

static void durable_push(struct cluster *cluster, struct consensus *consensus)
{
    struct queued *queued = push_event(cluster, consensus, CONSENSUS_EVENT_DURABLE);
    queued->event.offset_end = consensus->epochs.offset_end;
    queued->event.epoch = consensus->promised_epoch;
}

/* Queue a leader append that is immediately durable. */
static void append_push(struct cluster *cluster, struct consensus *consensus)
{
    struct queued *queued = push_event(cluster, consensus, CONSENSUS_EVENT_APPENDED);
    queued->event.offset_end = consensus->epochs.offset_end + 1;
    queued->event.durable = queued->event.offset_end;
    queued->event.epoch = consensus->promised_epoch;
}

static void message_push(struct cluster *cluster,
                         const struct consensus *from,
                         int32_t to,
                         const struct replica_effect *effect)
{
    struct queued *queued = push_event(cluster, &cluster->replicas[to], CONSENSUS_EVENT_MESSAGE);
    queued->event.from = &from->self;
    queued->event.message = &queued->message;
    queued->message = effect->message;
}

static void batches_push(struct cluster *cluster,
                         struct consensus *consensus,
                         const struct replica_effect *effect)
{
    for (int32_t to = 0; effect->members >> to > 0; to++) {
        if ((effect->members >> to & 1) > 0) {
            message_push(cluster, consensus, to, effect);
        }
    }
    struct queued *sent = push_event(cluster, consensus, CONSENSUS_EVENT_SENT);
    sent->event.members = effect->members;
    sent->event.epoch = effect->message.epoch;
    sent->event.offset_end = effect->message.as.batches.offset_end;
    sent->event.bytes = 100;
}

static void apply_effect(struct cluster *cluster,
                         struct consensus *consensus,
                         const struct replica_effect *effect)
{
    switch (effect->kind) {
    case CONSENSUS_EFFECT_PERSIST_EPOCH:
    case CONSENSUS_EFFECT_APPEND:
        durable_push(cluster, consensus);
        return;
    case CONSENSUS_EFFECT_START_EPOCH:
        append_push(cluster, consensus);
        return;
    case CONSENSUS_EFFECT_SEND:
        message_push(cluster, consensus, effect->member, effect);
        return;
    case CONSENSUS_EFFECT_SEND_BATCHES:
        batches_push(cluster, consensus, effect);
        return;
    case CONSENSUS_EFFECT_TRUNCATE:
    case CONSENSUS_EFFECT_RESET_LOG:
    case CONSENSUS_EFFECT_COMMIT:
    case CONSENSUS_EFFECT_CONFIG:
    case CONSENSUS_EFFECT_ROLE:
    case CONSENSUS_EFFECT_STOP:
    case CONSENSUS_EFFECT_ROLLBACK_DETECTED:
        return;
    }
}

/* Process events until the queue is empty. */
static void drain_events(struct cluster *cluster)
{
    for (const struct queued *queued = cluster->queue; queued < cluster->queue_end; queued++) {
        struct consensus *consensus = queued->consensus;
        consensus_step(consensus, &queued->event);
        const struct replica_effect *end = &consensus->effects[consensus->effect_count];
        for (const struct replica_effect *effect = consensus->effects; effect < end; effect++) {
            apply_effect(cluster, consensus, effect);
        }
    }
    cluster->queue_end = cluster->queue;
}

static int32_t leader_of(const struct cluster *cluster)
{
    for (int32_t number = 0; number < REPLICAS; number++) {
        if (cluster->replicas[number].role == CONSENSUS_LEADER) {
            return number;
        }
    }
    return QUORUM_NO_MEMBER;
}

/* Advance time until a leader is elected. */
static int32_t elect(struct cluster *cluster)
{
    for (int attempt = 0; attempt < 100 && leader_of(cluster) == QUORUM_NO_MEMBER; attempt++) {
        cluster->now_ns += TIMEOUT_NS / 4;
        for (int32_t number = 0; number < REPLICAS; number++) {
            (void)push_event(cluster, &cluster->replicas[number], CONSENSUS_EVENT_TIME);
        }
        drain_events(cluster);
    }
    return leader_of(cluster);
}

static void append_to_commit(const char *name, const struct bench_options *options)
{
    static struct cluster cluster;
    cluster_init(&cluster);
    int32_t leader = elect(&cluster);
    if (leader == QUORUM_NO_MEMBER) {
        bench_fail("no leader was elected");
    }
    struct consensus *consensus = &cluster.replicas[leader];
    uint64_t limit_ns = (uint64_t)(options->seconds * 1e9);
    int64_t committed = consensus->committed;
    uint64_t steps = 0;
    uint64_t start_ns = bench_begin();
    uint64_t spent_ns = 0;
    while (spent_ns < limit_ns) {
        for (int step = 0; step < ROUND_STEPS; step++) {
            append_push(&cluster, consensus);
            drain_events(&cluster);
            steps++;
        }
        spent_ns = bench_now_ns() - start_ns;
    }
    (void)bench_end(start_ns);
    if (consensus->committed - committed != (int64_t)steps) {
        bench_fail("%lld commits after %llu appends", (long long)(consensus->committed - committed),
                   (unsigned long long)steps);
    }
    bench_print(&(struct bench_result){.name = name,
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
