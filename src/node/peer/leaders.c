/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/leaders.h"

#include <string.h>

#include "base/time_units.h"
#include "io/expiry_clock.h"
#include "io/grow.h"
#include "kv/skiplist.h"
#include "metadata/view_publisher.h"
#include "node/internal.h"
#include "node/peer/cluster_clock.h"
#include "node/peer/heartbeat.h"
#include "node/peer/peer_memory.h"

/* Intervals for the exchange of LEADERS messages, in multiples of the election timeout. */
enum {
    /* Each peer is sent a LEADERS message at least once in this many election timeouts. */
    IDLE_TIMEOUTS = 2,
    /* Used instead of IDLE_TIMEOUTS when there has been nothing to report for a while, and
     * heartbeats already show the peer that this node is up; see is_empty_message_due. */
    QUIET_TIMEOUTS = 16,
    /* A peer that is suspected to be down is declared dead after this many more election
     * timeouts. */
    SILENT_TIMEOUTS = 2,
    DEPOSED_TIMEOUTS = 6, /* See deposed_ns. */
};

/* A node tells each peer which partitions it leads, and splits that list into pages. To avoid
 * stalling the event loop, it scans at most this many entries of its table of partition leaders for
 * one page. */
enum { PAGE_ENTRIES_MAX = 8 * WIRE_LEADERS_MAX };

/* The minimum time between two scans of all peers, so that a busy shard does not scan them in every
 * event loop iteration. */
#define SCAN_NS UINT64_C(1000000)

/* A node that has gone silent stays in the list of brokers that Kafka clients see for this long.
 * This is the default of Kafka's broker.session.timeout.ms. */
#define LISTED_NS (9 * NS_PER_S)

struct entry {
    struct leader_report report;
    /* The value of link.lists when `report` arrived, which numbers the full lists of led partitions
     * that the peer has sent. If a later list ends without updating this entry, the entry is
     * stale. */
    uint32_t list;
    uint64_t since_ns; /* When `report` arrived, or when its leader was found to be gone. */
};

enum link_state {
    /* This node may have missed some of the peer's reports of which partitions it leads. */
    LINK_STALE,
    LINK_LOADING, /* The peer is sending the full list of the partitions that it leads. */
    LINK_CURRENT,
};

/* The state of the exchange of LEADERS messages with one peer. */
struct link {
    uint64_t boot_id;
    bool is_alive;
    uint64_t alive_ns; /* The last time at which the peer was not suspected to be down. */
    /* The peer's current process, which `boot_id` identifies, has asked to be unlisted. */
    bool is_stopping;

    /* Receiving. */
    enum link_state state;
    uint64_t received; /* The sequence number of the last LEADERS message from the peer. */
    /* How many times the peer has begun to send the full list of the partitions that it leads. */
    uint32_t lists;
    /* When to ask the peer for the full list of partitions that it leads; 0 if not needed. */
    uint64_t request_ns;

    /* Sending. */
    uint64_t sent;
    /* The state of this node's disk, as last reported to the peer. */
    enum disk_state disk_state;
    uint64_t sent_ns; /* When the last message was sent. */
    /* The number of consecutive LEADERS messages to the peer that had nothing to report. */
    uint32_t empty_count;
    /* This node is sending the peer the full list of the partitions that it leads. */
    bool is_listing;
    /* The full list of the partitions that this node leads is sent in pages. The next page starts
     * after this log, or at the beginning if this is all zeros. */
    struct log_id cursor;
};

struct leader_table {
    struct kv_map entries;               /* Maps a log id to its struct entry. */
    struct link *links;                  /* Indexed like broker->peers. */
    uint8_t live_peers[EPOCH_NODES / 8]; /* link.is_alive, as one bit per node id. */
    /* The nodes that Kafka clients see in the list of brokers, as one bit per node id. */
    uint8_t listed_peers[EPOCH_NODES / 8];
    bool has_announced_stop;
    bool has_announced_clock; /* The peers know that this node's expiry clock is confirmed. */
    uint64_t scan_ns;         /* The earliest time to look at all peers again. */
    uint64_t prune_ns;        /* The earliest time to remove obsolete entries. */

    /* The number of entries in `rows`, which are the entries for the next LEADERS message (the
     * message that tells peers who leads each partition). Between event loop iterations, these are
     * the leadership changes that this node has not sent yet. */
    uint32_t row_count;
    struct wire_leader rows[WIRE_LEADERS_MAX];
    struct wire_replica_node in_sync[WIRE_LEADERS_MAX][VIEW_REPLICAS_MAX];
};

static uint64_t timeouts_ns(const struct broker_shard *broker, uint64_t count)
{
    return count * broker->node->timeout_ns;
}

/* Return how long a deposed leader can take to notice that and step down. A node that still claims
 * to be the leader after this time has not been deposed. */
static uint64_t deposed_ns(const struct broker_shard *broker)
{
    return timeouts_ns(broker, DEPOSED_TIMEOUTS) + broker->node->silence_grace_ns;
}

static struct link *link_of(struct broker_shard *broker, struct node_id node)
{
    const struct peer *peer = broker_find_peer(broker, node);
    return peer ? &broker->leaders->links[peer - broker->peers] : nullptr;
}

/* -- Entries -- */

static struct bytes key_of(const struct log_id *log)
{
    return (struct bytes){log->value, LOG_ID_BYTES};
}

static struct entry entry_of(const struct kv_view *found)
{
    struct entry entry;
    memcpy(&entry, found->value.data, sizeof entry);
    return entry;
}

static struct entry entry_find(const struct broker_shard *broker, const struct log_id *log)
{
    struct kv_view found;
    return kv_map_get(&broker->leaders->entries, key_of(log), &found) ? entry_of(&found)
                                                                      : (struct entry){0};
}

struct leader_report leaders_find(const struct broker_shard *broker, const struct log_id *log)
{
    return entry_find(broker, log).report;
}

static bool is_led_by(const struct leader_report *report, struct node_id node)
{
    return report->is_leading && node_id_equal(epoch_node(report->epoch), node);
}

/* Schedule a request that asks the node which won @epoch which partitions it still leads. Delay the
 * request by deposed_ns, so that a deposed leader has time to step down first. Do nothing if that
 * node is this one, because local leaders report their status repeatedly without being asked. */
static void request_later(struct broker_shard *broker, int32_t epoch)
{
    struct link *link = link_of(broker, epoch_node(epoch));
    if (link && link->request_ns == 0) {
        link->request_ns = broker->now_ns + deposed_ns(broker);
    }
}

static void entry_store(struct broker_shard *broker,
                        const struct leader_report *report,
                        uint32_t list)
{
    const struct entry entry = {.report = *report, .list = list, .since_ns = broker->now_ns};
    const struct bytes value = {(const uint8_t *)&entry, sizeof entry};

    if (kv_map_put(&broker->leaders->entries, key_of(&report->log), value, 0, nullptr) == PYR_OK) {
        view_set_leader(broker->node->views, report);
    } else {
        request_later(broker, report->epoch);
    }
}

/* Store @report, in which a node says whether it leads a partition, unless a report with a higher
 * epoch is already stored (LTB-2). As an exception, a claim to lead replaces a higher epoch whose
 * leader has been gone for deposed_ns(). Return whether @report was stored. */
static bool entry_update(struct broker_shard *broker,
                         const struct leader_report *report,
                         uint32_t list)
{
    const struct entry known = entry_find(broker, &report->log);
    bool is_newer = report->epoch >= known.report.epoch;
    bool is_abandoned =
        !known.report.is_leading && broker->now_ns >= known.since_ns + deposed_ns(broker);
    const struct leader_report *older = is_newer ? &known.report : report;

    if (is_newer || (is_abandoned && report->is_leading)) {
        entry_store(broker, report, list);
    }
    if (!is_newer && is_abandoned) {
        return report->is_leading;
    }
    /* Two different nodes have claimed to lead this log. After an unclean election, the older
     * leader may never hear of the newer one, and may still lead after the newer one has stopped.
     * So ask the older leader later whether it still leads. */
    if (older->is_leading && report->epoch != known.report.epoch) {
        request_later(broker, older->epoch);
    }
    return is_newer;
}

/* Clear the leadership of @node for every partition that it has not reported since the start of its
 * full list with the number @list. Call this when that list is complete, or with a new number when
 * @node has died or restarted. Also remove the leaderless entries of deleted topics, which is all
 * that happens if @node is 0. */
static void entries_sweep(struct broker_shard *broker, struct node_id node, uint32_t list)
{
    struct kv_map *entries = &broker->leaders->entries;
    const struct metadata_view *view = service_metadata(broker);
    struct kv_view found;

    for (bool has = kv_map_seek(entries, (struct bytes){0}, &found); has;) {
        struct entry entry = entry_of(&found);
        has = kv_map_next(entries, &found);
        if (is_led_by(&entry.report, node) && entry.list != list) {
            entry.report.is_leading = false;
            entry_store(broker, &entry.report, list);
        } else if (!entry.report.is_leading && !view_partition_by_log(view, &entry.report.log)) {
            (void)kv_map_delete(entries, key_of(&entry.report.log));
        }
    }
}

/* -- Sending -- */

static void row_add(struct leader_table *table, const struct leader_report *report)
{
    ASSERT(table->row_count < WIRE_LEADERS_MAX);

    struct wire_replica_node *in_sync = table->in_sync[table->row_count];
    for (uint32_t index = 0; index < report->in_sync_count; index++) {
        in_sync[index].node.value = report->in_sync[index];
    }
    table->rows[table->row_count++] = (struct wire_leader){.log = report->log,
                                                           .epoch = report->epoch,
                                                           .is_leading = report->is_leading,
                                                           .high_watermark = report->high_watermark,
                                                           .replicas = in_sync,
                                                           .replica_count = report->in_sync_count};
}

bool leaders_announces_stop(const struct broker_shard *broker)
{
    return broker->is_stopping && broker->now_ns >= broker->shutdown.listed_until_ns;
}

/* Return whether the peers must remove this node from the brokers that Kafka clients see. */
static bool must_be_unlisted(const struct broker_shard *broker)
{
    return leaders_announces_stop(broker) || broker->node->identity->is_metadata_stale; /* NOD-6 */
}

/* Send the leadership reports collected in broker->leaders to the peer with @index. @body supplies
 * the message's flags. */
static void rows_send(struct broker_shard *broker, uint32_t index, struct wire_leaders body)
{
    struct leader_table *table = broker->leaders;
    struct link *link = &table->links[index];

    body.sequence = ++link->sent;
    link->disk_state = broker->node->disk->states[broker->node->self.node.value];
    body.disk_state = link->disk_state;
    body.is_clock_confirmed = expiry_clock_is_confirmed(broker->io);
    body.clock_ms = expiry_clock_estimate_ms(broker->io);
    body.has_wall_clock_reached = expiry_clock_skew_ms(broker->io) >= 0;
    peer_memory_describe(broker, &body);
    body.is_stopping = must_be_unlisted(broker);
    body.leaders = table->rows;
    body.leader_count = table->row_count;
    body.wants_list = link->is_alive && link->request_ns != 0 && link->request_ns <= broker->now_ns;
    if (body.wants_list) {
        /* Schedule a repeat of this request for the peer's full list of leaderships, in case it is
         * lost. */
        link->request_ns = broker->now_ns + timeouts_ns(broker, 1);
    }
    link->sent_ns = broker->now_ns;
    link->empty_count = 0;
    broker_send(broker, broker->peers[index].member.node, BROKER_PRIORITY_ACK,
                &(struct wire_message){.kind = WIRE_LEADERS, .as.leaders = body});
}

static void send_changes(struct broker_shard *broker)
{
    struct leader_table *table = broker->leaders;
    bool has_changes = table->row_count > 0 ||
                       table->has_announced_stop != must_be_unlisted(broker) ||
                       table->has_announced_clock != broker->clock.is_confirmed;

    for (uint32_t index = 0; has_changes && index < broker->peer_count; index++) {
        rows_send(broker, index, (struct wire_leaders){0});
    }
    table->row_count = 0;
    table->has_announced_stop = must_be_unlisted(broker);
    table->has_announced_clock = broker->clock.is_confirmed;
}

static void send_page(struct broker_shard *broker, uint32_t index)
{
    struct leader_table *table = broker->leaders;
    struct link *link = &table->links[index];
    bool is_first = log_id_equal(&link->cursor, &(struct log_id){0});
    struct kv_view found;

    bool has = kv_map_after(&table->entries, key_of(&link->cursor), &found);
    for (uint32_t seen = 0; has && seen < PAGE_ENTRIES_MAX && table->row_count < WIRE_LEADERS_MAX;
         seen++) {
        const struct entry entry = entry_of(&found);
        if (is_led_by(&entry.report, broker->node->self.node)) {
            row_add(table, &entry.report);
        }
        link->cursor = entry.report.log;
        has = kv_map_next(&table->entries, &found);
    }
    link->is_listing = has;
    rows_send(broker, index, (struct wire_leaders){.starts_list = is_first, .ends_list = !has});
    table->row_count = 0;
}

void leaders_on_report(struct broker_shard *broker, const struct leader_report *report)
{
    /* @report says that this node leads a partition or has stepped down. If a newer leader epoch is
     * already known here, a claim to lead is stale, so drop it. Still tell the peers about a
     * step-down, because they may not know of the newer epoch. */
    if (!entry_update(broker, report, 0) && report->is_leading) {
        return;
    }
    row_add(broker->leaders, report);
    if (broker->leaders->row_count == WIRE_LEADERS_MAX) {
        send_changes(broker);
    }
}

/* -- Receiving -- */

static void link_set_stale(struct broker_shard *broker, struct link *link)
{
    if (link->state != LINK_STALE || link->request_ns == 0) {
        link->request_ns = broker->now_ns;
    }
    link->state = LINK_STALE;
}

static void set_node_bit(uint8_t *bits, struct node_id node, bool is_set)
{
    uint8_t mask = (uint8_t)(1U << node.value % 8);

    bits[node.value / 8] =
        (uint8_t)(is_set ? bits[node.value / 8] | mask : bits[node.value / 8] & ~mask);
}

/* Update whether the peer with @index is alive, and whether Kafka clients see it in the list of
 * brokers. If the peer has died or restarted, record that it no longer leads any partition. */
static void link_update(struct broker_shard *broker, uint32_t index)
{
    const struct peer *peer = &broker->peers[index];
    struct link *link = &broker->leaders->links[index];

    link->alive_ns = peer_is_alive(peer) ? broker->now_ns : link->alive_ns;
    bool is_alive = broker->now_ns < link->alive_ns + timeouts_ns(broker, SILENT_TIMEOUTS);
    bool is_new = link->boot_id != peer->boot_id;
    if (link->is_alive && (is_new || !is_alive)) {
        entries_sweep(broker, peer->member.node, ++link->lists);
    }
    if (is_new || is_alive != link->is_alive) {
        link->state = LINK_STALE;
        link->request_ns = broker->now_ns;
    }
    link->received = is_new ? 0 : link->received;
    link->boot_id = peer->boot_id;
    link->is_alive = is_alive;
    link->is_stopping = link->is_stopping && !is_new;
    bool is_recent = is_alive || broker->now_ns < peer->heard_ns + LISTED_NS;
    set_node_bit(broker->leaders->live_peers, peer->member.node, is_alive);
    set_node_bit(broker->leaders->listed_peers, peer->member.node, is_recent && !link->is_stopping);
}

static void on_row(struct broker_shard *broker,
                   const struct link *link,
                   struct node_id from,
                   const struct wire_leader *row)
{
    struct leader_report report = {.log = row->log,
                                   .epoch = row->epoch,
                                   .is_leading = row->is_leading,
                                   .high_watermark = row->high_watermark};
    if (!epoch_is_valid(row->epoch) || !node_id_equal(epoch_node(row->epoch), from)) {
        return;
    }
    for (uint32_t index = 0; index < row->replica_count && index < VIEW_REPLICAS_MAX; index++) {
        report.in_sync[report.in_sync_count++] = (uint16_t)row->replicas[index].node.value;
    }
    (void)entry_update(broker, &report, link->lists);
}

void leaders_on_message(struct broker_shard *broker, const struct wire_message *message)
{
    const struct wire_leaders *body = &message->as.leaders;
    struct node_id from = message->sender.node;
    struct link *link = broker->leaders ? link_of(broker, from) : nullptr;
    if (!link) {
        return;
    }
    uint32_t number = (uint32_t)(link - broker->leaders->links);
    broker->peers[number].heard_ns = broker->now_ns;
    cluster_clock_on_peer(broker, &broker->peers[number], body);
    link_update(broker, number);
    if (body->is_stopping && link->boot_id == message->sender.boot_id) {
        link->is_stopping = true;
        set_node_bit(broker->leaders->listed_peers, from, false);
    }
    if (!link->is_alive || link->boot_id != message->sender.boot_id) {
        return;
    }
    if (body->sequence <= link->received) {
        /* A peer that was reverted to a snapshot uses its numbers again, for other reports. */
        link_set_stale(broker, link);
        return;
    }
    if (body->starts_list) {
        link->state = LINK_LOADING;
        link->request_ns = 0;
        link->lists++;
    } else if (body->sequence != link->received + 1 && !MUTANT(leaders_ignore_gaps)) {
        link_set_stale(broker, link);
    }
    link->received = body->sequence;
    peer_memory_on_report(broker, &broker->peers[number], body);
    broker->node->disk->states[from.value] = MIN(body->disk_state, DISK_EXHAUSTED + DISK_TIGHT);
    for (uint32_t index = 0; index < body->leader_count; index++) {
        on_row(broker, link, from, &body->leaders[index]);
    }
    if (body->ends_list && link->state == LINK_LOADING) {
        link->state = LINK_CURRENT;
        entries_sweep(broker, from, link->lists);
    }
    if (body->wants_list) {
        link->is_listing = true;
        link->cursor = (struct log_id){0};
    }
    if (link->is_listing || link->state == LINK_STALE) {
        broker->leaders->scan_ns = 0;
    }
}

/* -- Entry points -- */

bool leaders_node_is_up(struct broker_shard *broker, const struct peer *peer)
{
    if (!broker->leaders) {
        return view_node_is_alive(service_metadata(broker), peer->member.node);
    }
    uint64_t due_ns = peer->heard_ns + timeouts_ns(broker, IDLE_TIMEOUTS + 1);
    return broker->now_ns < due_ns || (broker->now_ns < due_ns + broker->node->silence_grace_ns &&
                                       !peer_refuses_connections(broker, peer->member.node));
}

const uint8_t *leaders_live_peers(const struct broker_shard *broker)
{
    return broker->leaders->live_peers;
}

const uint8_t *leaders_listed_peers(const struct broker_shard *broker)
{
    return broker->leaders->listed_peers;
}

/* Return whether it is time to send an empty LEADERS message to the peer with @index. Such a
 * message shows that this node is up, and its sequence number lets the peer notice if an earlier
 * message was lost. After a few empty messages in a row, the peer is sure to have noticed. They are
 * then sent rarely, provided that this node's heartbeat responses show the peer that it is up. */
static bool is_empty_message_due(const struct broker_shard *broker, uint32_t index)
{
    enum { EMPTY_MESSAGES_MIN = 4 };

    const struct link *link = &broker->leaders->links[index];
    bool is_quiet = link->empty_count >= EMPTY_MESSAGES_MIN &&
                    heartbeats_are_arriving(broker, &broker->peers[index]);
    uint64_t interval_ns = timeouts_ns(broker, is_quiet ? QUIET_TIMEOUTS : IDLE_TIMEOUTS);

    return link->sent == 0 || broker->now_ns >= link->sent_ns + interval_ns;
}

bool leaders_step(struct broker_shard *broker)
{
    struct leader_table *table = broker->leaders;
    bool has_more = false;

    send_changes(broker);
    if (table->scan_ns > broker->now_ns) {
        return false;
    }
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        struct link *link = &table->links[index];
        link_update(broker, index);
        bool wants_list = link->request_ns != 0 && link->request_ns <= broker->now_ns;
        if (link->is_listing) {
            send_page(broker, index);
        } else if ((link->is_alive && wants_list) ||
                   link->disk_state != broker->node->disk->states[broker->node->self.node.value]) {
            rows_send(broker, index, (struct wire_leaders){0});
        } else if (is_empty_message_due(broker, index)) {
            uint32_t empty_count = link->empty_count + 1;
            rows_send(broker, index, (struct wire_leaders){0});
            link->empty_count = empty_count;
        }
        has_more |= link->is_listing;
    }
    table->scan_ns = has_more ? 0 : broker->now_ns + SCAN_NS;
    uint64_t partitions = service_metadata(broker)->partition_count;
    if (table->prune_ns <= broker->now_ns && table->entries.count > partitions + partitions / 4) {
        table->prune_ns = broker->now_ns + deposed_ns(broker);
        entries_sweep(broker, (struct node_id){0}, 0);
    }
    return has_more;
}

void leaders_request_lists(struct broker_shard *broker)
{
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        broker->leaders->links[index].request_ns = broker->now_ns;
    }
    broker->leaders->scan_ns = 0;
}

bool leaders_open(struct broker_shard *broker)
{
    broker->leaders = io_alloc(broker->io, sizeof *broker->leaders, alignof(struct leader_table));
    if (broker->leaders) {
        kv_map_init(&broker->leaders->entries, broker->io, prng_next(&broker->prng),
                    LEADER_TABLE_BYTES_MAX);
    }
    return broker->leaders != nullptr;
}

bool leaders_add_peer(struct broker_shard *broker)
{
    return IO_RESIZE(broker->io, &broker->leaders->links, broker->peer_count,
                     broker->peer_count + 1);
}

void leaders_close(struct broker_shard *broker)
{
    if (broker->leaders) {
        kv_map_clear(&broker->leaders->entries);
        io_free(broker->io, broker->leaders->links);
    }
    io_free(broker->io, broker->leaders);
}
