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
 * Once a probe succeeds, the leader streams batches, with up to REPLICA_IN_FLIGHT_MAX messages and
 * REPLICA_WINDOW_BYTES in flight. Further messages are spaced out over the round trip. Each message
 * holds batches of a single epoch, so that the follower can maintain its epoch cache.
 * Acknowledgements are cumulative, so the next one makes up for a lost one. Lost batches are
 * detected by probing again after a timeout.
 *
 * Within an epoch, a follower's matched offset only increases, so delayed and duplicate responses
 * are harmless.
 *
 * A follower may be so far behind that the leader has forgotten the epochs at its position. The
 * leader then probes at the follower's commit offset, and the driver reads the epochs for each
 * probe and APPEND from the segments. The follower checks them as usual.
 *
 * A follower that needs batches which the leader has deleted or compacted is sent INSTALL_SNAPSHOT,
 * and is probed as usual until it has applied it.
 */
#include "replication/internal.h"

static void clear_inflight(struct consensus_progress *progress)
{
    ASSERT(progress->inflight_count <= REPLICA_IN_FLIGHT_MAX);
    ASSERT(progress->inflight_count > 0 || progress->bytes == 0);

    progress->inflight_first = 0;
    progress->inflight_count = 0;
    progress->bytes = 0;
}

static void probe_from(struct consensus_progress *progress, int64_t next, uint64_t now_ns)
{
    ASSERT(next >= 0);
    clear_inflight(progress);
    progress->next = next;
    progress->is_probing = true;
    progress->has_sent_request = false;
    progress->last_activity_ns = now_ns;
}

static void progress_init_peer(struct consensus *consensus, int32_t peer, uint64_t now_ns)
{
    ASSERT(peer < consensus->progress_max);

    consensus->progress[peer] =
        (struct consensus_progress){.reported = consensus->progress[peer].reported,
                                    .unsent_start = consensus->epochs.offset_end};
    probe_from(&consensus->progress[peer], consensus->epochs.offset_end, now_ns);
}

void progress_reset_all(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(now_ns == consensus->leadership.since_ns);

    for (int32_t member = 0; member < consensus->peer_count; member++) {
        consensus->progress[member].reported = consensus_peer_reported(consensus, member);
        progress_init_peer(consensus, member, now_ns);
    }
    consensus->matches_epoch = consensus->promised_epoch;
    for (int32_t member = 0; member < CONSENSUS_PEERS_MAX; member++) {
        consensus->matches[member] = QUORUM_END_UNKNOWN;
        consensus->confirmed_ns[member] = 0;
    }
}

/* Fill in @message for the batches from @next up to @offset_end or the end of their epoch,
 * whichever comes first. If the epochs at @next are forgotten, they are left to the driver. */
static void describe_batches(const struct consensus *consensus,
                             int64_t next,
                             int64_t offset_end,
                             struct consensus_message *message)
{
    ASSERT(next <= offset_end);
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(offset_end <= consensus->epochs.offset_end);

    message->as.batches =
        (struct consensus_batches){.before = {epochs_before(&consensus->epochs, next), next},
                                   .offset_end = offset_end,
                                   .committed = consensus->committed,
                                   .durable = consensus->durable,
                                   .counts_all_voters = consensus->forced.excluded_count == 0};
    if (offset_end > next && !epochs_is_forgotten(&consensus->epochs, next)) {
        int32_t epoch = epochs_before(&consensus->epochs, next + 1);
        int64_t epoch_end = epochs_end_of(&consensus->epochs, epoch).end;
        message->as.batches.epoch = epoch;
        message->as.batches.offset_end = MIN(epoch_end, offset_end);
    }
}

/* Let the driver send @member the batches from its next offset up to @offset_end. Followers that
 * get the same batches share one effect. */
static void send_batches(struct consensus *consensus, int32_t member, int64_t offset_end)
{
    int64_t next = consensus->progress[member].next;
    bool is_probe = offset_end == next;
    ASSERT(member != consensus->peer);
    ASSERT(next < consensus->epochs.offset_end);

    consensus->progress[member].is_reading = true;
    struct replica_effect *effects = consensus->effects;
    uint32_t count = consensus->effect_count;
    if (count > 0 && effects[count - 1].kind == CONSENSUS_EFFECT_SEND_BATCHES && !is_probe) {
        const struct consensus_batches *batches = &effects[count - 1].message.as.batches;
        if (batches->before.end == next && batches->offset_end > next) {
            effects[count - 1].members |= UINT32_C(1) << member;
            return;
        }
    }
    struct replica_effect *effect = effect_add(consensus, CONSENSUS_EFFECT_SEND_BATCHES);
    effect->members = UINT32_C(1) << member;
    effect->message.kind = CONSENSUS_APPEND;
    effect->message.epoch = consensus->promised_epoch;
    effect->message.promised_epoch = consensus->promised_epoch_durable;
    effect->message.config_end = consensus->config_end;
    effect->message.reported = (struct quorum_position){0};
    effect->message.recipient = 0; /* The driver names each recipient. */
    describe_batches(consensus, next, offset_end, &effect->message);
}

/* Return the position from which the leader can send appends. */
static struct quorum_position first_sendable(const struct consensus *consensus)
{
    return consensus->compacted_end.end > consensus->log_start.end ? consensus->compacted_end
                                                                   : consensus->log_start;
}

struct consensus_message consensus_observer_message(const struct consensus *consensus, int64_t next)
{
    struct quorum_position first = first_sendable(consensus);
    struct consensus_message message = {.kind = CONSENSUS_APPEND,
                                        .epoch = consensus->promised_epoch,
                                        .promised_epoch = consensus->promised_epoch_durable,
                                        .config_end = consensus->config_end};
    if (next < first.end) {
        message.kind = CONSENSUS_INSTALL_SNAPSHOT;
        message.as.install_snapshot =
            (struct consensus_install_snapshot){.position = first,
                                                .committed = consensus->committed};
    } else {
        describe_batches(consensus, next, consensus->committed, &message);
    }
    return message;
}

/* Send INSTALL_SNAPSHOT to @member, which needs batches that the leader has deleted or
 * compacted. */
static void send_install_snapshot(struct consensus *consensus, int32_t member, uint64_t now_ns)
{
    ASSERT(member != consensus->peer);

    struct quorum_position position = first_sendable(consensus);
    struct consensus_progress *progress = &consensus->progress[member];
    probe_from(progress, position.end, now_ns);
    /* The response to INSTALL_SNAPSHOT is handled like the response to a probe. */
    progress->has_sent_request = true;
    progress->unsent_start = INT64_MAX;
    struct consensus_message *message =
        effect_send(consensus, member, CONSENSUS_INSTALL_SNAPSHOT, consensus->promised_epoch);
    message->as.install_snapshot =
        (struct consensus_install_snapshot){.position = position,
                                            .committed = consensus->committed};
}

/* Return whether the follower has been sent the whole log. */
static inline bool is_fully_sent(const struct consensus *consensus,
                                 const struct consensus_progress *progress)
{
    return progress->next == consensus->epochs.offset_end && !progress->is_probing;
}

static void send_probe(struct consensus *consensus, int32_t member)
{
    struct consensus_progress *progress = &consensus->progress[member];

    if (!epochs_is_forgotten(&consensus->epochs, progress->next)) {
        progress->has_sent_request = true;
        struct consensus_message *probe =
            effect_send(consensus, member, CONSENSUS_APPEND, consensus->promised_epoch);
        describe_batches(consensus, progress->next, progress->next, probe);
        probe->as.batches.divergence = divergence_verdict(consensus, member);
    } else if (progress->next < consensus->compacted_end.end) {
        /* The batch whose epoch the probe needs may be gone. */
        send_install_snapshot(consensus, member, progress->last_activity_ns);
    } else if (!progress->is_reading) {
        progress->has_sent_request = true;
        send_batches(consensus, member, progress->next);
    }
}

/* Send @member a probe or more batches, if its window allows. */
static void send_to_peer(struct consensus *consensus, int32_t member)
{
    struct consensus_progress *progress = &consensus->progress[member];
    /* The log start has moved past the follower's position. */
    if (progress->next < consensus->log_start.end) {
        probe_from(progress, consensus->log_start.end, progress->last_activity_ns);
    }
    if (progress->next < consensus->compacted_end.end && !progress->is_probing) {
        send_install_snapshot(consensus, member, progress->last_activity_ns);
    }
    if (is_fully_sent(consensus, progress)) {
        return;
    }
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(progress->next <= consensus->epochs.offset_end);

    if (progress->is_probing) {
        if (!progress->has_sent_request) {
            send_probe(consensus, member);
        }
        return;
    }
    bool has_space = progress->inflight_count < REPLICA_IN_FLIGHT_MAX &&
                     progress->bytes < REPLICA_WINDOW_BYTES && !progress->is_reading;
    if (has_space) {
        send_batches(consensus, member, consensus->epochs.offset_end);
    }
}

void progress_reset_peer(struct consensus *consensus, int32_t peer, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(peer != consensus->peer);

    consensus->progress[peer].reported = consensus_peer_reported(consensus, peer);
    consensus->matches[peer] = QUORUM_END_UNKNOWN;
    progress_init_peer(consensus, peer, now_ns);
}

void progress_set_differing(struct consensus *consensus, int32_t peer, int64_t offset)
{
    ASSERT(consensus->matches[peer] == QUORUM_END_UNKNOWN); /* RPL-13 */

    consensus->progress[peer].divergence = (struct consensus_divergence){true, offset};
}

void progress_send(struct consensus *consensus)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);

    for (int32_t member = 0; member < consensus->peer_count; member++) {
        if (member != consensus->peer) {
            send_to_peer(consensus, member);
        }
    }
}

/* Free a slot by tracking the two oldest messages in flight as one. */
static void merge_oldest_inflight(struct consensus_progress *progress)
{
    uint32_t second = (progress->inflight_first + 1) % REPLICA_IN_FLIGHT_MAX;

    progress->inflight[second].bytes += progress->inflight[progress->inflight_first].bytes;
    progress->inflight_first = second;
    progress->inflight_count--;
}

void progress_pace(struct consensus *consensus, uint64_t now_ns)
{
    for (int32_t member = 0; member < consensus->peer_count; member++) {
        struct consensus_progress *progress = &consensus->progress[member];
        bool is_full = progress->inflight_count == REPLICA_IN_FLIGHT_MAX;
        if (is_full && progress->has_ack_latency &&
            now_ns > progress->sent_ns + progress->ack_latency_ns / REPLICA_IN_FLIGHT_MAX) {
            merge_oldest_inflight(progress);
        }
    }
}

static void record_sent(struct consensus *consensus,
                        int32_t member,
                        const struct consensus_event *event)
{
    struct consensus_progress *progress = &consensus->progress[member];
    ASSERT(member != consensus->peer);
    if (!progress->is_reading) {
        return;
    }
    progress->is_reading = false;
    if (progress->is_probing) {
        send_to_peer(consensus, member); /* A probe may have waited for the end of the read. */
        return;
    }
    if (event->offset_end <= progress->next) {
        return; /* Nothing could be read, or the follower's position changed during the read. */
    }
    ASSERT(progress->inflight_count < REPLICA_IN_FLIGHT_MAX);
    if (progress->inflight_count == 0) {
        progress->last_activity_ns = event->now_ns;
    }
    uint32_t slot = (progress->inflight_first + progress->inflight_count) % REPLICA_IN_FLIGHT_MAX;
    progress->inflight[slot] = (struct consensus_inflight){event->offset_end, event->bytes};
    progress->inflight_count++;
    progress->bytes += event->bytes;
    progress->next = event->offset_end;
    progress->sent_ns = event->now_ns;
    slow_disk_on_sent(progress, event->offset_end, event->now_ns);
    if (!is_fully_sent(consensus, progress)) {
        send_to_peer(consensus, member);
    }
}

void progress_on_sent(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(event->members > 0);

    bool is_ours = consensus->role == CONSENSUS_LEADER && event->epoch == consensus->promised_epoch;
    for (int32_t member = 0; is_ours && member < consensus->peer_count; member++) {
        if ((event->members >> member & 1) > 0) {
            record_sent(consensus, member, event);
        }
    }
}

/* Handle a successful APPEND response: @member has the log up to response->durable, and possibly
 * more in memory. */
static void on_matched(struct consensus *consensus,
                       const struct consensus_append_response *response,
                       int32_t member,
                       uint64_t now_ns)
{
    struct consensus_progress *progress = &consensus->progress[member];
    ASSERT(response->durable <= consensus->epochs.offset_end);

    slow_disk_on_ack(progress, response->durable, now_ns);
    if (response->durable > consensus->matches[member]) {
        consensus->matches[member] = response->durable;
        progress->last_activity_ns = now_ns;
        leader_on_matched(consensus, member);
        if (consensus->leadership.successor == member) {
            leader_continue_transfer(consensus, now_ns);
        }
    }
    if (response->buffered > progress->buffered) {
        progress->buffered = response->buffered;
        progress->last_activity_ns = now_ns;
    }
    int64_t arrived = MAX(response->buffered, response->durable);
    while (progress->inflight_count > 0 &&
           progress->inflight[progress->inflight_first].offset_end <= arrived) {
        progress->bytes -= progress->inflight[progress->inflight_first].bytes;
        progress->inflight_first = (progress->inflight_first + 1) % REPLICA_IN_FLIGHT_MAX;
        progress->inflight_count--;
    }
    if (progress->is_probing && response->position == progress->next) {
        progress->is_probing = false;
        progress->last_activity_ns = now_ns;
    }
    if (response->durable > progress->next) {
        /* Messages that were presumed lost have arrived after all. */
        progress->next = response->durable;
        clear_inflight(progress);
    }
}

int64_t consensus_next_probe_offset(const struct consensus *consensus,
                                    const struct consensus_append_response *response)
{
    const struct epoch_table *epochs = &consensus->epochs;
    int64_t next = epochs_next_probe_offset(epochs, response->epoch_end, response->position);

    if (!epochs_is_forgotten(epochs, MAX(next, consensus->log_start.end))) {
        return next;
    }
    /* The logs match up to the follower's commit offset, unless an unclean election has replaced
     * committed batches. The follower finds that conflict if it is sent the log from the start. */
    return response->committed < response->position ? MAX(response->committed, 0) : 0;
}

/* Stop @member, and return true, if its DIVERGED @response shows that it has committed batches
 * which the leader lacks, at offsets that the leader has deleted or compacted. The follower cannot
 * find that out itself, because INSTALL_SNAPSHOT would just replace its log (RPL-4). */
static bool stop_if_ahead(struct consensus *consensus,
                          const struct consensus_append_response *response,
                          int32_t member,
                          uint64_t now_ns)
{
    struct consensus_progress *progress = &consensus->progress[member];
    int64_t epoch_end = epochs_end_of(&consensus->epochs, response->epoch_end.epoch).end;
    int64_t common_end_max = MIN(epoch_end, progress->unsent_start);

    bool is_ahead =
        common_end_max < response->committed && response->committed <= response->position;
    bool is_unverifiable = common_end_max < first_sendable(consensus).end;
    if (!is_ahead || !is_unverifiable || consensus->matches[member] != QUORUM_END_UNKNOWN ||
        MUTANT(snapshot_replaces_commits)) {
        return false;
    }
    progress_set_differing(consensus, member, common_end_max);
    probe_from(progress, consensus->epochs.offset_end, now_ns);
    return true;
}

/* Handle a response saying that @member lacks the batch before response->position. */
static void on_diverged(struct consensus *consensus,
                        const struct consensus_append_response *response,
                        int32_t member,
                        uint64_t now_ns)
{
    struct consensus_progress *progress = &consensus->progress[member];
    int64_t matched = consensus->matches[member];
    ASSERT(matched <= consensus->epochs.offset_end);

    bool is_new = response->position > 0 && response->position > matched &&
                  response->position <= consensus->epochs.offset_end &&
                  response->epoch_end.end >= 0 &&
                  (!progress->is_probing || response->position == progress->next);
    if (!is_new || stop_if_ahead(consensus, response, member, now_ns)) {
        return;
    }
    if (response->position <= consensus->log_start.end) {
        send_install_snapshot(consensus, member, now_ns);
        return;
    }
    int64_t next = consensus_next_probe_offset(consensus, response);
    probe_from(progress, MAX(next, matched), now_ns);
}

/* Probe a restarted follower whose log has not been compared with the leader's yet. The follower
 * cannot advance its commit offset before that comparison, and an idle partition sends no APPEND
 * that would trigger it. No probe is needed if a message is already in flight. */
static void on_match_unknown(struct consensus *consensus, int32_t member, uint64_t now_ns)
{
    struct consensus_progress *progress = &consensus->progress[member];
    int64_t matched = consensus->matches[member];
    ASSERT(matched <= consensus->epochs.offset_end);

    bool is_idle = !progress->is_probing && !progress->is_reading && progress->inflight_count == 0;
    if (is_idle) {
        probe_from(progress, matched > QUORUM_END_UNKNOWN ? matched : progress->next, now_ns);
    }
}

void progress_on_response(struct consensus *consensus,
                          const struct consensus_event *event,
                          int32_t member)
{
    const struct consensus_message *message = event->message;
    const struct consensus_append_response *response = &message->as.response;
    ASSERT(member != consensus->peer);

    bool is_ours = consensus->role == CONSENSUS_LEADER &&
                   message->epoch == consensus->promised_epoch && member < consensus->peer_count;
    if (!is_ours || consensus->progress[member].divergence.is_found) {
        return;
    }
    if (response->durable > consensus->epochs.offset_end ||
        response->buffered > consensus->epochs.offset_end) {
        return;
    }
    consensus->progress[member].has_responded = true;
    if (response->outcome == CONSENSUS_OUTCOME_MATCHED) {
        consensus->progress[member].unsent_start = INT64_MAX;
        on_matched(consensus, response, member, event->now_ns);
    } else if (response->outcome == CONSENSUS_OUTCOME_DIVERGED) {
        on_diverged(consensus, response, member, event->now_ns);
    } else if (response->outcome == CONSENSUS_OUTCOME_UNKNOWN) {
        on_match_unknown(consensus, member, event->now_ns);
    }
    if (!is_fully_sent(consensus, &consensus->progress[member])) {
        send_to_peer(consensus, member);
    }
}

void progress_tick(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(now_ns >= consensus->leadership.since_ns);

    for (int32_t member = 0; member < consensus->peer_count; member++) {
        struct consensus_progress *progress = &consensus->progress[member];
        bool is_waiting =
            progress->is_probing || progress->inflight_count > 0 ||
            progress->next < consensus->log_start.end ||
            progress->next < consensus->compacted_end.end ||
            (progress->buffered > 0 && progress->buffered > consensus->matches[member]);
        bool has_timed_out = is_waiting && !progress->is_reading &&
                             now_ns > progress->last_activity_ns + consensus->timeout_ns / 2;
        if (member == consensus->peer || !has_timed_out) {
            continue;
        }
        int64_t next = consensus->matches[member];
        if (!progress->has_responded) {
            /* Find the highest common position, so that the follower's hash covers all of it. */
            next = consensus->epochs.offset_end;
        } else if (next == QUORUM_END_UNKNOWN) {
            next = progress->next;
        }
        probe_from(progress, next, now_ns);
        send_to_peer(consensus, member);
    }
}

bool progress_match_self(struct consensus *consensus)
{
    int32_t self = consensus->number;
    if (self == QUORUM_NO_MEMBER || consensus->matches[self] >= consensus->durable) {
        return false;
    }
    consensus->matches[self] = consensus->durable;
    return true;
}

void progress_on_confirmed(struct consensus *consensus, int32_t member, uint64_t sent_ns)
{
    consensus->confirmed_ns[member] = MAX(sent_ns, consensus->confirmed_ns[member]);
}

/* -- What peers have reported as durable, for their rollback checks -- */

void progress_record_report(struct consensus *consensus,
                            const struct consensus_message *message,
                            int32_t member)
{
    bool is_matched = message->kind == CONSENSUS_APPEND_RESPONSE &&
                      message->promised_epoch == consensus->promised_epoch;
    if (member >= consensus->peer_count || is_matched) {
        /* The leader already tracks the responses of the current epoch in `matches`. */
        return;
    }
    ASSERT(member >= 0);
    ASSERT(member < consensus->progress_max);

    struct quorum_position *reported = &consensus->progress[member].reported;
    if (message->promised_epoch > reported->epoch) {
        *reported = (struct quorum_position){.epoch = message->promised_epoch};
    }
    if (message->epoch != reported->epoch || message->promised_epoch != reported->epoch) {
        /* The offset belongs to an epoch that the sender has already left. */
        return;
    }
    int64_t durable = message->kind == CONSENSUS_APPEND ? message->as.batches.durable : 0;
    reported->end = MAX(durable, reported->end);
}

void consensus_restore_peer_report(struct consensus *consensus,
                                   const struct replica_id *member,
                                   struct quorum_position reported)
{
    int32_t peer = consensus_find_member(consensus, member);
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);
    ASSERT(consensus->peer_count <= consensus->progress_max);

    bool is_peer = peer != QUORUM_NO_MEMBER;
    if (is_peer && quorum_position_compare(reported, consensus->progress[peer].reported) > 0) {
        consensus->progress[peer].reported = reported;
    }
}

struct quorum_position consensus_peer_reported(const struct consensus *consensus, int32_t member)
{
    ASSERT(peers_is_valid_index(consensus, member));

    if (member >= consensus->peer_count) {
        return (struct quorum_position){0};
    }
    struct quorum_position reported = consensus->progress[member].reported;
    const struct quorum_position matched = {consensus->matches_epoch, consensus->matches[member]};
    bool has_more = matched.epoch != EPOCH_NONE && matched.end >= 0 &&
                    quorum_position_compare(matched, reported) > 0;
    return has_more ? matched : reported;
}

/* -- Configuration changes -- */

void consensus_move_progress(struct consensus *consensus,
                             struct consensus_progress *progress,
                             int32_t progress_max)
{
    ASSERT(progress_max >= consensus->progress_max);
    ASSERT(progress_max <= CONSENSUS_PEERS_MAX);

    memcpy(progress, consensus->progress, (size_t)consensus->progress_max * sizeof *progress);
    consensus->progress = progress;
    consensus->progress_max = progress_max;
}

static void rows_swap(struct consensus *consensus, struct row_owners *owners, int32_t a, int32_t b)
{
    ASSERT(a < consensus->progress_max);
    ASSERT(b < consensus->progress_max);

    struct replica_id owner = owners->members[a];
    owners->members[a] = owners->members[b];
    owners->members[b] = owner;
    struct consensus_progress progress = consensus->progress[a];
    consensus->progress[a] = consensus->progress[b];
    consensus->progress[b] = progress;
    int64_t match = consensus->matches[a];
    consensus->matches[a] = consensus->matches[b];
    consensus->matches[b] = match;
    uint64_t confirmed_ns = consensus->confirmed_ns[a];
    consensus->confirmed_ns[a] = consensus->confirmed_ns[b];
    consensus->confirmed_ns[b] = confirmed_ns;
}

/* Initialize the leader's state for a newly added peer, at index @peer of the per-peer arrays.
 * Adding a peer can renumber the others, so that index may still hold another peer's state. If so,
 * first move that state to an unused index; one always exists. */
static void init_row(struct consensus *consensus, struct row_owners *owners, int32_t peer)
{
    int32_t free = peer;
    while (consensus_find_member(consensus, &owners->members[free]) != QUORUM_NO_MEMBER) {
        free++;
        ASSERT(free < consensus->progress_max);
    }
    rows_swap(consensus, owners, peer, free);
    owners->members[peer] = *consensus_peer(consensus, peer);
    consensus->progress[peer].reported = (struct quorum_position){0};
    consensus->matches[peer] = QUORUM_END_UNKNOWN;
    consensus->confirmed_ns[peer] = 0;
}

/* Reorder the leader's per-peer arrays after a configuration change has renumbered the peers. */
static void rows_renumber(struct consensus *consensus, struct row_owners *owners, uint64_t now_ns)
{
    ASSERT(consensus->peer_count <= consensus->progress_max);

    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        const struct replica_id *member = consensus_peer(consensus, peer);
        int32_t row = peer;
        while (row < consensus->progress_max && !replica_id_equal(&owners->members[row], member)) {
            row++;
        }
        if (row < consensus->progress_max) {
            rows_swap(consensus, owners, peer, row);
        } else {
            init_row(consensus, owners, peer);
            progress_init_peer(consensus, peer, now_ns);
        }
    }
}

static struct quorum_position find_reported(const struct row_owners *owners,
                                            const struct replica_id *member)
{
    int32_t row = 0;
    ASSERT(epoch_node_is_valid(member->node));

    while (row < CONSENSUS_PEERS_MAX && !replica_id_equal(&owners->members[row], member)) {
        row++;
    }
    return row < CONSENSUS_PEERS_MAX ? owners->reported[row] : (struct quorum_position){0};
}

void progress_renumber(struct consensus *consensus, struct row_owners *owners, uint64_t now_ns)
{
    if (consensus->role == CONSENSUS_LEADER) {
        rows_renumber(consensus, owners, now_ns);
        return;
    }
    consensus->matches_epoch = EPOCH_NONE;
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        consensus->progress[peer].reported = find_reported(owners, consensus_peer(consensus, peer));
    }
}
