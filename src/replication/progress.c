/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's replication state for each follower, similar to Progress in etcd's raft.
 *
 * A follower is either being probed or being streamed to. Probing starts with a new leader, when
 * the follower reports that the logs diverge, and when it stops responding. A probe is an APPEND
 * without batches that asks whether the follower has the batch before `next`. If not, the leader
 * probes a lower offset (epoch_cache.h). Nothing else is sent meanwhile, so each attempt costs one
 * small message.
 *
 * Once a probe succeeds, the leader streams batches, with up to REPLICA_FLIGHTS_MAX messages and
 * REPLICA_WINDOW_BYTES in flight. Each message holds batches of a single epoch, so that the
 * follower can maintain its epoch cache. Acknowledgements are cumulative, so the next one makes up
 * for a lost one. Lost batches are detected by probing again after a timeout.
 *
 * Within an epoch, a follower's matched offset only increases, so delayed and duplicate responses
 * are harmless.
 *
 * A follower that does not have the leader's log start is sent INSTALL_SNAPSHOT, and is probed as
 * usual until it has applied it.
 */
#include "replication/internal.h"

static void flights_clear(struct replica_progress *progress)
{
    ASSERT(progress->flight_count <= REPLICA_FLIGHTS_MAX);
    ASSERT(progress->flight_count > 0 || progress->bytes == 0);

    progress->flight_first = 0;
    progress->flight_count = 0;
    progress->bytes = 0;
}

static void probe_from(struct replica_progress *progress, int64_t next, uint64_t now_ns)
{
    flights_clear(progress);
    progress->next = next;
    progress->is_probing = true;
    progress->has_asked = false;
    progress->moved_ns = now_ns;
}

void progress_meet(struct replica *replica, int32_t peer, uint64_t now_ns)
{
    ASSERT(peer < replica->progress_max);
    ASSERT(replica->role == REPLICA_LEADER);

    replica->progress[peer] = (struct replica_progress){.seen = replica->progress[peer].seen};
    probe_from(&replica->progress[peer], replica->epochs.offset_end, now_ns);
}

void progress_begin(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(now_ns == replica->leading_ns);

    for (int32_t member = 0; member < replica->peer_count; member++) {
        progress_meet(replica, member, now_ns);
    }
}

/* Fill in @message for the batches from @next up to @offset_end or the end of their epoch,
 * whichever comes first. */
static void batches_put(const struct replica *replica,
                        int64_t next,
                        int64_t offset_end,
                        struct replica_message *message)
{
    ASSERT(next <= offset_end);
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(offset_end <= replica->epochs.offset_end);

    message->as.batches =
        (struct replica_batches){.before = {epochs_before(&replica->epochs, next), next},
                                 .offset_end = offset_end,
                                 .committed = replica->committed,
                                 .durable = replica->durable};
    if (offset_end > next) {
        int32_t epoch = epochs_before(&replica->epochs, next + 1);
        int64_t stretch_end = epochs_end_of(&replica->epochs, epoch).end;
        message->as.batches.epoch = epoch;
        message->as.batches.offset_end = stretch_end < offset_end ? stretch_end : offset_end;
    }
}

/* Request that @member be sent the batches from @next on. Followers at the same offset share one
 * effect, which is the usual case. */
static void batches_send(struct replica *replica, int32_t member, int64_t next)
{
    ASSERT(member != replica->peer);
    ASSERT(next < replica->epochs.offset_end);

    const struct replica_effect *effects = replica->effects;
    uint32_t count = replica->effect_count;
    bool is_shared = count > 0 && effects[count - 1].kind == REPLICA_EFFECT_BATCHES &&
                     effects[count - 1].message.as.batches.before.end == next;
    if (is_shared) {
        replica->effects[count - 1].members |= UINT32_C(1) << member;
        return;
    }
    struct replica_effect *effect = effect_add(replica, REPLICA_EFFECT_BATCHES);
    effect->members = UINT32_C(1) << member;
    effect->message.kind = REPLICA_APPEND;
    effect->message.epoch = replica->promise;
    effect->message.promise = replica->promise_durable;
    effect->message.config_end = replica->config_end;
    batches_put(replica, next, replica->epochs.offset_end, &effect->message);
}

/* Return whether the follower has been sent the whole log. */
static inline bool has_all(const struct replica *replica, const struct replica_progress *progress)
{
    return progress->next == replica->epochs.offset_end && !progress->is_probing;
}

/* Send @member a probe or more batches, if its window allows. */
static void member_send(struct replica *replica, int32_t member)
{
    struct replica_progress *progress = &replica->progress[member];
    /* The log start has moved past the follower's position. */
    if (progress->next < replica->floor.end) {
        probe_from(progress, replica->floor.end, progress->moved_ns);
    }
    if (has_all(replica, progress)) {
        return;
    }
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(progress->next <= replica->epochs.offset_end);

    if (progress->is_probing) {
        if (!progress->has_asked) {
            progress->has_asked = true;
            struct replica_message *probe =
                effect_send(replica, member, REPLICA_APPEND, replica->promise);
            batches_put(replica, progress->next, progress->next, probe);
        }
        return;
    }
    bool has_room = progress->flight_count < REPLICA_FLIGHTS_MAX &&
                    progress->bytes < REPLICA_WINDOW_BYTES && !progress->is_reading;
    if (has_room) {
        progress->is_reading = true;
        batches_send(replica, member, progress->next);
    }
}

void progress_lost(struct replica *replica, int32_t peer, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(peer != replica->peer);

    replica->progress[peer].seen = replica_told(replica, peer);
    replica->matches[peer] = QUORUM_END_UNKNOWN;
    progress_meet(replica, peer, now_ns);
}

void progress_send(struct replica *replica)
{
    ASSERT(replica->role == REPLICA_LEADER);

    for (int32_t member = 0; member < replica->peer_count; member++) {
        if (member != replica->peer) {
            member_send(replica, member);
        }
    }
}

static void member_sent(struct replica *replica, int32_t member, const struct replica_event *event)
{
    struct replica_progress *progress = &replica->progress[member];
    ASSERT(member != replica->peer);
    if (!progress->is_reading) {
        return;
    }
    progress->is_reading = false;
    if (progress->is_probing || event->offset_end <= progress->next) {
        return; /* Nothing could be read, or the follower's position changed during the read. */
    }
    ASSERT(progress->flight_count < REPLICA_FLIGHTS_MAX);
    if (progress->flight_count == 0) {
        progress->moved_ns = event->now_ns;
    }
    uint32_t slot = (progress->flight_first + progress->flight_count) % REPLICA_FLIGHTS_MAX;
    progress->flights[slot] = (struct replica_flight){event->offset_end, event->bytes};
    progress->flight_count++;
    progress->bytes += event->bytes;
    progress->next = event->offset_end;
    slow_sent(progress, event->offset_end, event->now_ns);
    if (!has_all(replica, progress)) {
        member_send(replica, member);
    }
}

void progress_sent(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->kind == REPLICA_EVENT_SENT);
    ASSERT(event->members > 0);

    bool is_ours = replica->role == REPLICA_LEADER && event->epoch == replica->promise;
    for (int32_t member = 0; is_ours && member < replica->peer_count; member++) {
        if ((event->members >> member & 1) > 0) {
            member_sent(replica, member, event);
        }
    }
}

/* Handle a successful APPEND response: @member has the log up to answer->durable, and possibly more
 * in memory. */
static void answer_alike(struct replica *replica,
                         const struct replica_answer *answer,
                         int32_t member,
                         uint64_t now_ns)
{
    struct replica_progress *progress = &replica->progress[member];
    ASSERT(answer->durable <= replica->epochs.offset_end);
    ASSERT(member != replica->peer);

    slow_answered(progress, answer->durable, now_ns);
    if (answer->durable > replica->matches[member]) {
        replica->matches[member] = answer->durable;
        progress->moved_ns = now_ns;
        leader_matched(replica, member);
    }
    if (answer->held > progress->held) {
        progress->held = answer->held;
        progress->moved_ns = now_ns;
    }
    int64_t arrived = answer->held > answer->durable ? answer->held : answer->durable;
    while (progress->flight_count > 0 &&
           progress->flights[progress->flight_first].offset_end <= arrived) {
        progress->bytes -= progress->flights[progress->flight_first].bytes;
        progress->flight_first = (progress->flight_first + 1) % REPLICA_FLIGHTS_MAX;
        progress->flight_count--;
    }
    if (progress->is_probing && answer->place == progress->next) {
        progress->is_probing = false;
        progress->moved_ns = now_ns;
    }
    if (answer->durable > progress->next) {
        /* Messages that were presumed lost have arrived after all. */
        progress->next = answer->durable;
        flights_clear(progress);
    }
}

/* Send INSTALL_SNAPSHOT to @member, whose log ends or diverges below the leader's log start. */
static void head_send(struct replica *replica, int32_t member, uint64_t now_ns)
{
    ASSERT(member != replica->peer);

    struct replica_progress *progress = &replica->progress[member];
    probe_from(progress, replica->floor.end, now_ns);
    progress->has_asked = true; /* Its response is handled like the response to a probe. */
    struct replica_message *message = effect_send(replica, member, REPLICA_HEAD, replica->promise);
    message->as.head =
        (struct replica_head){.place = replica->floor, .committed = replica->committed};
}

/* Handle a response saying that @member lacks the batch before answer->place. */
static void answer_fork(struct replica *replica,
                        const struct replica_answer *answer,
                        int32_t member,
                        uint64_t now_ns)
{
    struct replica_progress *progress = &replica->progress[member];
    int64_t matched = replica->matches[member];
    ASSERT(member != replica->peer);
    ASSERT(matched <= replica->epochs.offset_end);

    bool is_new = answer->place > 0 && answer->place > matched &&
                  answer->place <= replica->epochs.offset_end &&
                  (!progress->is_probing || answer->place == progress->next);
    if (!is_new) {
        return;
    }
    if (answer->place <= replica->floor.end) {
        head_send(replica, member, now_ns);
        return;
    }
    int64_t next = epochs_fork(&replica->epochs, answer->fork, answer->place);
    probe_from(progress, next > matched ? next : matched, now_ns);
}

/* Probe a restarted follower that has not matched its log yet. It cannot advance its commit offset
 * until it has, and on an idle partition no APPEND would otherwise be sent. A message that is
 * already in flight serves the same purpose. */
static void answer_unknown(struct replica *replica, int32_t member, uint64_t now_ns)
{
    struct replica_progress *progress = &replica->progress[member];
    int64_t matched = replica->matches[member];
    ASSERT(member != replica->peer);
    ASSERT(matched <= replica->epochs.offset_end);

    bool is_quiet = !progress->is_probing && !progress->is_reading && progress->flight_count == 0;
    if (is_quiet) {
        probe_from(progress, matched > QUORUM_END_UNKNOWN ? matched : progress->next, now_ns);
    }
}

void progress_answer(struct replica *replica, const struct replica_event *event, int32_t member)
{
    const struct replica_message *message = event->message;
    const struct replica_answer *answer = &message->as.answer;
    ASSERT(message->kind == REPLICA_APPEND_ANSWER);
    ASSERT(member != replica->peer);

    bool is_ours = replica->role == REPLICA_LEADER && message->epoch == replica->promise &&
                   member < replica->peer_count;
    if (!is_ours || answer->durable > replica->epochs.offset_end ||
        answer->held > replica->epochs.offset_end) {
        return;
    }
    if (answer->outcome == REPLICA_OUTCOME_ALIKE) {
        answer_alike(replica, answer, member, event->now_ns);
    } else if (answer->outcome == REPLICA_OUTCOME_FORK) {
        answer_fork(replica, answer, member, event->now_ns);
    } else if (answer->outcome == REPLICA_OUTCOME_UNKNOWN) {
        answer_unknown(replica, member, event->now_ns);
    }
    if (!has_all(replica, &replica->progress[member])) {
        member_send(replica, member);
    }
}

void progress_time(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(now_ns >= replica->leading_ns);

    for (int32_t member = 0; member < replica->peer_count; member++) {
        struct replica_progress *progress = &replica->progress[member];
        bool is_waiting = progress->is_probing || progress->flight_count > 0 ||
                          progress->next < replica->floor.end ||
                          (progress->held > 0 && progress->held > replica->matches[member]);
        bool is_silent = is_waiting && !progress->is_reading &&
                         now_ns > progress->moved_ns + replica->timeout_ns / 2;
        if (member == replica->peer || !is_silent) {
            continue;
        }
        int64_t matched = replica->matches[member];
        probe_from(progress, matched > QUORUM_END_UNKNOWN ? matched : progress->next, now_ns);
        member_send(replica, member);
    }
}
