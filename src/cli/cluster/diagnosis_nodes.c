/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/diagnosis_nodes - nodes: which are silent, what their disks take, how they hear each other,
 * and what they lack.
 */
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "cli/cluster/diagnosis.h"
#include "cli/cluster/rates.h"
#include "cli/common/format.h"

/* What is not normal any more. */
#define HANG_MS       UINT64_C(1000)     /* One write to a journal. */
#define FLUSH_NS      UINT64_C(50000000) /* Half of them take as long. */
#define ROUND_NS      UINT64_C(50000000) /* A beat and its answer, */
#define FLUSHES_MIN   20                 /* and so many flushes say something. */
#define CACHE_PERCENT 90
#define CLOCK_MS      UINT64_C(60000) /* From what most nodes have. */

/* Return whether @node has a copy of what @diagnosis looks at. */
static bool node_matters(const struct diagnosis *diagnosis, struct node_id node)
{
    bool matters = false;
    ASSERT(node.value > 0);
    for (uint32_t index = 0; index < diagnosis->count && !matters; index++) {
        matters = view_replica(&diagnosis->now->partitions[diagnosis->first + index], node) != NULL;
    }
    return matters;
}

/* Return the shortest that any node has not heard @node; 0: nobody knows. */
static uint64_t silent_ms(const struct view *view, struct node_id node)
{
    uint64_t least_ms = 0;
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        for (uint32_t number = 0; other->is_up && number < other->peer_count; number++) {
            const struct view_peer *peer = &other->peers[number];
            bool is_its = node_id_equal(peer->node, node) && peer->silent_ms > 0;
            least_ms = is_its && (least_ms == 0 || peer->silent_ms < least_ms) ? peer->silent_ms
                                                                               : least_ms;
        }
    }
    ASSERT(node.value > 0);
    return least_ms;
}

/* -- Silence -- */

static void tell_silent(const struct view *view,
                        const struct view_node *node,
                        struct findings *findings)
{
    struct finding *finding = finding_add(findings, "node_silent");
    struct text what = text_of(finding->what, sizeof finding->what);
    uint64_t since_ms = silent_ms(view, node->row->node);
    bool is_refused = strstr(node->trouble, "refused") != NULL;
    bool is_heard = !is_refused && node_is_heard(view, node->row->node);
    ASSERT(!node->is_up);
    text_format(&what, "Node %" PRId32 " (%.*s) does not answer", node->row->node.value,
                (int)node->row->address.count, (const char *)node->row->address.data);
    if (!is_heard && since_ms > 0) {
        text_format(&what, ", and no other node has heard it for %s", show_span(since_ms).text);
    }
    text_put(&what, ".");
    const char *why = "Its machine is down or cut off, or its process hangs: stopped by somebody, "
                      "or waiting for its disk.";
    const char *next =
        "See whether the machine answers. If it does, `ps -o pid,stat,wchan:20 -C "
        "pyralog` there tells a process that is stopped (T) or waits for a disk (D), "
        "and dmesg a disk that is broken. To kill -9 it and start it again is safe.";
    if (is_refused) {
        why = "Nobody listens at its address: its process does not run.";
        next = "Start it again there: systemctl start pyralog. The end of its log says why it "
               "ended.";
    } else if (is_heard) {
        why = "The other nodes hear it: what is broken is the way from here to there.";
        next =
            "Look at the firewall for that port, and at network.advertised_address of that node.";
    }
    (void)snprintf(finding->why, sizeof finding->why, "%s", why);
    (void)snprintf(finding->next, sizeof finding->next, "%s", next);
}

/* Tell that not all of @node answers. */
static void tell_shards(const struct view_node *node, struct findings *findings)
{
    ASSERT(node->is_up);
    if (node->shards_silent == 0) {
        return;
    }
    struct finding *finding = finding_add(findings, "shard_silent");
    (void)snprintf(finding->what, sizeof finding->what,
                   "Node %" PRId32 " answers, but %" PRIu32 " of its %" PRIu32 " shards do not.",
                   node->row->node.value, node->shards_silent, node->shards);
    (void)snprintf(
        finding->why, sizeof finding->why,
        "A shard has a thread and a journal of its own: it hangs, or has far too much to "
        "do.");
    (void)snprintf(finding->next, sizeof finding->next,
                   "Ask again. If it stays so, start the node again: to kill -9 it is safe.");
}

/* Return what @from says of its way to @to, or NULL. */
static const struct view_peer *peer_of(const struct view_node *from, const struct view_node *to)
{
    uint32_t index = 0;
    ASSERT(from->peer_count <= CONFIG_NODES_MAX);
    while (index < from->peer_count && !node_id_equal(from->peers[index].node, to->row->node)) {
        index++;
    }
    return index < from->peer_count ? &from->peers[index] : NULL;
}

/* Tell of the nodes that @node does not hear, though they are there: once for each pair. Return
 * whether there are any. */
static bool tell_deaf(const struct view *view,
                      const struct view_node *node,
                      struct findings *findings)
{
    bool is_deaf = false;
    ASSERT(node->is_up);
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        const struct view_peer *there = peer_of(node, other);
        const struct view_peer *back = peer_of(other, node);
        if (!other->is_up || !there || there->is_live) {
            continue;
        }
        is_deaf = true;
        bool is_mutual = back && !back->is_live;
        if (is_mutual && other < node) {
            continue; /* It was told with that one. */
        }
        struct finding *finding = finding_add(findings, "node_unheard");
        (void)snprintf(finding->what, sizeof finding->what,
                       is_mutual ? "Nodes %" PRId32 " and %" PRId32
                                   " do not hear each other, though both answer here."
                                 : "Node %" PRId32 " does not hear node %" PRId32
                                   ", though both answer here.",
                       node->row->node.value, other->row->node.value);
        (void)snprintf(finding->why, sizeof finding->why,
                       "The way between them is broken. What one of them leads, the other's copies "
                       "lack by now.");
        (void)snprintf(finding->next, sizeof finding->next,
                       "Look at the network and the firewall between the two, for the port in "
                       "network.peer_address. They catch up by themselves.");
    }
    return is_deaf;
}

/* -- Slowness -- */

/* Tell of the nodes whose answers @node waits for, once for each pair. */
static void tell_slow_ways(const struct view *view,
                           const struct view_node *node,
                           struct findings *findings)
{
    ASSERT(node->is_up);
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        const struct view_peer *there = peer_of(node, other);
        const struct view_peer *back = peer_of(other, node);
        bool is_told = other < node && back && back->round_trip_ns >= ROUND_NS;
        if (!there || !there->is_live || there->round_trip_ns < ROUND_NS || is_told) {
            continue;
        }
        struct finding *finding = finding_add(findings, "way_slow");
        (void)snprintf(finding->what, sizeof finding->what,
                       "From node %" PRId32 " to node %" PRId32 " and back it takes %s.",
                       node->row->node.value, other->row->node.value,
                       show_duration(there->round_trip_ns).text);
        (void)snprintf(finding->why, sizeof finding->why,
                       "Appends may have to wait for that. The way is long, or one of the two "
                       "machines has too much to do.");
        (void)snprintf(finding->next, sizeof finding->next,
                       "Compare with ping, and look at the load of both (uptime, vmstat 1).");
    }
}

/* Tell of a disk that is full, hangs, or is slow. */
static void tell_disk(const struct diagnosis *diagnosis,
                      const struct view_node *node,
                      struct findings *findings)
{
    const struct view_node *before = node_again(diagnosis->before, node);
    struct finding *finding = NULL;
    uint64_t half_ns = 0;
    uint64_t most_ns = 0;
    uint64_t flushes = 0;
    int32_t id = node->row->node.value;
    ASSERT(node->is_up);
    if (before) {
        flushes = times_between(&before->work.flush_ns, &node->work.flush_ns, 50, &half_ns);
        (void)times_between(&before->work.flush_ns, &node->work.flush_ns, 99, &most_ns);
    }
    if (node->full_ms > 0) {
        finding = finding_add(findings, "disk_full");
        (void)snprintf(finding->what, sizeof finding->what,
                       "The disk of node %" PRId32 " has been full for %s.", id,
                       show_span(node->full_ms).text);
        (void)snprintf(finding->why, sizeof finding->why, "%s its copies fall behind.",
                       node->leads > 0 ? "It refuses appends to what it leads, and" : "So");
        (void)snprintf(
            finding->next, sizeof finding->next,
            "Free space there, or delete topics (their files go after "
            "storage.delete_grace_ms); it goes on by itself. Until then let others lead: "
            "pyralog cluster transfer --from=%" PRId32 ".",
            id);
    } else if (node->flushing_ms >= HANG_MS) {
        finding = finding_add(findings, "disk_hangs");
        (void)snprintf(finding->what, sizeof finding->what,
                       "A write to the journal of node %" PRId32 " has not ended for %s.", id,
                       show_span(node->flushing_ms).text);
        (void)snprintf(finding->why, sizeof finding->why,
                       "Its disk hangs. What it leads is handed to others by itself.");
        (void)snprintf(finding->next, sizeof finding->next,
                       "Look at the disk there: dmesg, iostat -x 1. If it does not come back, stop "
                       "the node; the others go on.");
    } else if (flushes >= FLUSHES_MIN && half_ns >= FLUSH_NS) {
        finding = finding_add(findings, "disk_slow");
        (void)snprintf(finding->what, sizeof finding->what,
                       "The disk of node %" PRId32 " takes %s to make a write durable, and for one "
                       "of a hundred %s.",
                       id, show_duration(half_ns).text, show_duration(most_ns).text);
        (void)snprintf(finding->why, sizeof finding->why, "Each append waits for that.");
        (void)snprintf(finding->next, sizeof finding->next,
                       "See who else writes to it (iostat -x 1, iotop). Meanwhile let others lead: "
                       "pyralog cluster transfer --from=%" PRId32 ".",
                       id);
    }
}

static void tell_cache(const struct view_node *node, struct findings *findings)
{
    ASSERT(node->is_up);
    if (node->cache_bytes_max == 0 ||
        node->cache_bytes * 100 / node->cache_bytes_max < CACHE_PERCENT) {
        return;
    }
    struct finding *finding = finding_add(findings, "cache_full");
    (void)snprintf(finding->what, sizeof finding->what,
                   "The write cache of node %" PRId32 " is full: %s of %s.", node->row->node.value,
                   show_bytes(node->cache_bytes).text, show_bytes(node->cache_bytes_max).text);
    (void)snprintf(finding->why, sizeof finding->why,
                   "Appends wait until what is in it is written to segment files: more comes in "
                   "than the disk takes.");
    (void)snprintf(
        finding->next, sizeof finding->next,
        "Let producers send less, spread the partitions over more disks, or give it more: "
        "storage.cache_config.max_size.");
}

/* Return how many nodes answered, and count in *@ret_earlier those whose clocks show less than
 * @wall_ms. All were asked within moments. */
static uint32_t count_clocks(const struct view *view, uint64_t wall_ms, uint32_t *ret_earlier)
{
    uint32_t count = 0;
    ASSERT(wall_ms > 0);
    *ret_earlier = 0;
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        bool has_clock = node->is_up && node->wall_ms > 0;
        count += has_clock;
        *ret_earlier += has_clock && node->wall_ms < wall_ms;
    }
    return count;
}

/* Return what the clock in the middle shows; of two the earlier, 0: nobody says. */
static uint64_t usual_clock_ms(const struct view *view)
{
    uint64_t usual_ms = 0;
    ASSERT(view->answer);
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        uint32_t earlier = 0;
        if (node->is_up && node->wall_ms > usual_ms &&
            count_clocks(view, node->wall_ms, &earlier) > 2 * earlier) {
            usual_ms = node->wall_ms;
        }
    }
    return usual_ms;
}

static void tell_clock(const struct view *view,
                       const struct view_node *node,
                       struct findings *findings)
{
    uint64_t usual_ms = usual_clock_ms(view);
    bool is_ahead = node->wall_ms > usual_ms;
    uint64_t off_ms = is_ahead ? node->wall_ms - usual_ms : usual_ms - node->wall_ms;
    ASSERT(node->is_up);
    if (node->wall_ms == 0 || off_ms < CLOCK_MS) {
        return;
    }
    struct finding *finding = finding_add(findings, "clock_off");
    (void)snprintf(finding->what, sizeof finding->what,
                   "The clock of node %" PRId32 " is %s %s those of the others.",
                   node->row->node.value, show_span(off_ms).text, is_ahead ? "ahead of" : "behind");
    (void)snprintf(finding->why, sizeof finding->why,
                   "No record is lost by that, but those that go by their age may stay longer.");
    (void)snprintf(finding->next, sizeof finding->next,
                   "Set it right there, and see why nobody does: timedatectl, chronyc tracking.");
}

/* -- Lag -- */

/* What a node lacks of the partitions that are looked at. */
struct arrears {
    uint64_t records; /* Now, */
    uint64_t before;  /* and at the look before. */
    uint32_t partitions;
    const struct view_partition *worst;
    uint64_t worst_records;
};

static void arrears_add(const struct diagnosis *diagnosis,
                        const struct view_replica *replica,
                        struct arrears *arrears)
{
    const struct view_partition *partition = replica->partition;
    const struct view_partition *then = view_partition(diagnosis->before, partition->name);
    int64_t lag = view_lag(partition, replica);
    ASSERT(replica->node.value > 0);
    if (lag <= 0 || replica_is_level(diagnosis, replica)) {
        return;
    }
    arrears->records += (uint64_t)lag;
    arrears->partitions++;
    if ((uint64_t)lag > arrears->worst_records) {
        arrears->worst = partition;
        arrears->worst_records = (uint64_t)lag;
    }
    const struct view_replica *replica_then = then ? view_replica(then, replica->node) : NULL;
    int64_t lag_then = replica_then ? view_lag(then, replica_then) : 0;
    arrears->before += lag_then > 0 ? (uint64_t)lag_then : 0;
}

static void tell_lag(const struct diagnosis *diagnosis,
                     const struct view_node *node,
                     struct findings *findings)
{
    struct arrears arrears = {.records = 0};
    uint64_t span_ms = (diagnosis->now->time_ns - diagnosis->before->time_ns) / 1000000 + 1;
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct view_partition *partition =
            &diagnosis->now->partitions[diagnosis->first + index];
        const struct view_replica *replica = view_replica(partition, node->row->node);
        if (replica) {
            arrears_add(diagnosis, replica, &arrears);
        }
    }
    if (arrears.records == 0) {
        return;
    }
    ASSERT(arrears.worst != NULL);
    struct finding *finding = finding_add(findings, "copy_behind");
    (void)snprintf(finding->what, sizeof finding->what,
                   "Node %" PRId32 " lacks %s of %s, most of %s.", node->row->node.value,
                   plural(arrears.records, "record").text,
                   plural(arrears.partitions, "partition").text, arrears.worst->name);
    uint64_t nearer = arrears.before > arrears.records ? arrears.before - arrears.records : 0;
    if (nearer > 0) {
        (void)snprintf(finding->why, sizeof finding->why, "It catches up, by %s a second.",
                       plural(nearer * 1000 / span_ms, "record").text);
        (void)snprintf(finding->next, sizeof finding->next,
                       "Wait about %s, and do not take another node away before.",
                       show_span(arrears.records * span_ms / nearer).text);
        return;
    }
    (void)snprintf(finding->why, sizeof finding->why, "It does not catch up at the moment.");
    (void)snprintf(
        finding->next, sizeof finding->next,
        "Ask again in some seconds. If it stays so, its disk or the way there takes less "
        "than what comes in: see iostat -x 1 there, and pyralog top.");
}

/* -- Copies that are missing, or not served -- */

/* Return whether @replica is not on its node, though that says what it has: now and at the look
 * before. What is on its way there is not missed: others have it until it has arrived. */
static bool is_missing(const struct diagnosis *diagnosis, const struct view_replica *replica)
{
    const struct view_partition *then = view_partition(diagnosis->before, replica->partition->name);
    const struct view_replica *before = then ? view_replica(then, replica->node) : NULL;
    ASSERT(replica->node.value > 0);
    return !replica->has_answer && !replica->partition->row->is_moving && before && before->is_up &&
           !before->has_answer;
}

static bool is_unconfirmed(const struct diagnosis *diagnosis, const struct view_replica *replica)
{
    ASSERT(diagnosis->now != NULL);
    return replica->is_unconfirmed;
}

/* Something that copies on a node can suffer from, and how it is told. */
struct ailment {
    const char *kind;
    bool (*has_it)(const struct diagnosis *diagnosis, const struct view_replica *replica);
    const char *before; /* The names of the partitions, */
    const char *behind; /* and the end of that sentence. */
    const char *why;
};

/* Add the finding that copies on @node have @ailment, but for what to do next. NULL: none has. */
static struct finding *tell_copies(const struct diagnosis *diagnosis,
                                   const struct view_node *node,
                                   const struct ailment *ailment,
                                   struct findings *findings)
{
    const struct view_partition *first = NULL;
    uint32_t count = 0;
    ASSERT(node->is_up);
    for (uint32_t index = 0; index < diagnosis->count && node->shards_silent == 0; index++) {
        const struct view_partition *partition =
            &diagnosis->now->partitions[diagnosis->first + index];
        const struct view_replica *replica = view_replica(partition, node->row->node);
        if (replica && ailment->has_it(diagnosis, replica)) {
            first = first ? first : partition;
            count++;
        }
    }
    if (!first) {
        return NULL;
    }
    struct finding *finding = finding_add(findings, ailment->kind);
    struct text what = text_of(finding->what, sizeof finding->what);
    text_format(&what, "Node %" PRId32 " %s %s", node->row->node.value, ailment->before,
                first->name);
    if (count > 1) {
        text_format(&what, " and of %s", plural(count - 1, "other partition").text);
    }
    text_put(&what, ailment->behind);
    (void)snprintf(finding->why, sizeof finding->why, "%s", ailment->why);
    return finding;
}

/* Tell of the copies that @node should have and has not, and of those that it does not serve. */
static void tell_ailments(const struct diagnosis *diagnosis,
                          const struct view_node *node,
                          struct findings *findings)
{
    static const struct ailment missing = {
        .kind = "copy_missing",
        .has_it = is_missing,
        .before = "has no copy of",
        .behind = ", and should have.",
        .why = "It is being made, or cannot be: then the node's log says why (replica_failed)."};
    static const struct ailment unconfirmed = {
        .kind = "copy_unconfirmed",
        .has_it = is_unconfirmed,
        .before = "does not serve its only copy of",
        .behind = ".",
        .why = "Since its start it has not heard from the cluster's metadata that the copy is "
               "still its own: its folder could be one of an earlier day."};
    ASSERT(node->row != NULL);
    struct finding *finding = tell_copies(diagnosis, node, &missing, findings);
    if (finding) {
        (void)snprintf(
            finding->next, sizeof finding->next,
            "Ask again in some seconds, and do not take another node away before. If it stays "
            "so, look at the log of node %" PRId32 ".",
            node->row->node.value);
    }
    finding = tell_copies(diagnosis, node, &unconfirmed, findings);
    if (finding) {
        (void)snprintf(finding->next, sizeof finding->next,
                       "See that most nodes run, and that it reaches them. If they do, pyralog why "
                       "without a name says what is wrong with the metadata.");
    }
}

/* -- All -- */

void diagnose_nodes(const struct diagnosis *diagnosis, struct findings *findings)
{
    const struct view *view = diagnosis->now;
    ASSERT(view->answer != NULL);
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        if (!node_matters(diagnosis, node->row->node)) {
            continue;
        }
        if (!node->is_up) {
            tell_silent(view, node, findings);
            continue;
        }
        tell_shards(node, findings);
        tell_ailments(diagnosis, node, findings);
        bool is_deaf = tell_deaf(view, node, findings);
        tell_disk(diagnosis, node, findings);
        tell_cache(node, findings);
        tell_clock(view, node, findings);
        tell_slow_ways(view, node, findings);
        if (!is_deaf && node->full_ms == 0 &&
            node->flushing_ms < HANG_MS) { /* Else it is known why. */
            tell_lag(diagnosis, node, findings);
        }
    }
}
