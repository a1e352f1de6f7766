/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The final checks of the cluster fuzzer, run after faults and clients have stopped.
 *
 *   - Convergence: all nodes are up and have the same metadata. Exactly the assigned nodes host
 *     each partition, and each has one leader (eventually the preferred one). No shard has pending
 *     work.
 *   - Metadata: see model_metadata.c.
 *   - Records: all replicas are identical, and contain each acknowledged record once and in order.
 */
#include <stdlib.h>
#include <string.h>

#include "base/checksum.h"
#include "base/strbuf.h"
#include "node/controller/metadata_manager.h"
#include "record/iterator.h"
#include "sim/cluster/fuzz_internal.h"

enum { READ_BYTES = 1024 * 1024, LOG_BYTES_MAX = 64 * 1024 * 1024 };

/* -- Convergence -- */

/* Return a description of the pending work of @station, or NULL. */
static const char *station_unrest(const struct station *station)
{
    const struct office *office = station->office;
    if (station->holdings) {
        return "a shard has pending replica operations";
    }
    if (station->request_count > 0) {
        return "a shard has pending requests";
    }
    if (station->wishes > 0) {
        return "a log has not reached its target replicas";
    }
    if (station->busy || station->is_restless) {
        return "a shard is busy";
    }
    if (office && (office->is_deciding || office->asking.first || office->refused ||
                   office->seen != cluster_meta_changes_end(office->meta))) {
        return "a metadata manager has pending work";
    }
    return NULL;
}

/* Return why node @number has not converged, or NULL. */
static const char *node_unrest(struct storm *storm, int32_t number)
{
    const char *unrest = NULL;
    if (!town_is_up(storm->town, number) || !town_has_formed(storm->town, number)) {
        return "a node is down or has not joined the cluster";
    }
    const struct office *office = town_station(storm->town, number, 0)->office;
    const struct office *first = town_station(storm->town, 0, 0)->office;
    if (!office->log || office->log->partition->offset_committed == 0 ||
        cluster_meta_end(office->meta) != office->log->partition->offset_committed ||
        cluster_meta_end(office->meta) != cluster_meta_end(first->meta)) {
        return "a node's metadata is not up to date";
    }
    for (uint32_t index = 0; index < town_stations(storm->town, number) && !unrest; index++) {
        unrest = station_unrest(town_station(storm->town, number, index));
    }
    return unrest;
}

/* Return the replica of @partition of @topic at node @number, or NULL. */
static const struct resident *resident_at(struct storm *storm,
                                          int32_t number,
                                          const struct cluster_topic *topic,
                                          const struct cluster_partition *partition)
{
    char name[LOG_NAME_BYTES_MAX];
    (void)snprintf(name, sizeof name, "%s-%d", topic->name, partition->number);
    uint32_t index = folder_shard_of(name, town_stations(storm->town, number));
    return resident_find(town_station(storm->town, number, index), &partition->log);
}

/* Return whether @partition is assigned to node @number. */
static bool is_held_at(const struct cluster_partition *partition, int32_t number)
{
    bool is_held = false;
    for (int32_t replica = 0; replica < partition->replica_count; replica++) {
        is_held |= partition->replicas[replica].node.value == number + 1;
    }
    return is_held;
}

/* Return why @resident, which must exist exactly if @is_held, has not converged, or NULL.
 * *@offset_end is the log end of the replicas checked so far, or -1. */
static const char *replica_unrest(const struct resident *resident,
                                  bool is_held,
                                  int64_t *offset_end)
{
    if (is_held != (resident != NULL)) {
        return is_held ? "an assigned replica is missing"
                       : "a node hosts a replica that is not assigned to it";
    }
    if (!resident) {
        return NULL;
    }
    const struct partition *log = resident->partition;
    *offset_end = *offset_end < 0 ? log->offset_end : *offset_end;
    return log->offset_end != *offset_end || log->offset_committed != *offset_end
               ? "a replica's log end or high watermark lags"
               : NULL;
}

/* Return whether @partition is still on a decommissioned node although enough other nodes remain. A
 * restored topic may need more replicas than that. */
static bool is_left(struct storm *storm,
                    const struct cluster_topic *topic,
                    const struct cluster_partition *partition)
{
    const struct cluster_meta *meta = town_station(storm->town, 0, 0)->office->meta;
    bool is_left = false;
    for (int32_t replica = 0; replica < partition->replica_count; replica++) {
        struct cluster_node node = {.is_leaving = false};
        (void)cluster_meta_node(meta, partition->replicas[replica].node, &node);
        is_left |= node.is_leaving;
    }
    return is_left && (uint32_t)topic->rules.voter_count <= cluster_nodes_staying(meta);
}

/* Return why @partition has not converged, or NULL. */
static const char *partition_unrest(struct storm *storm,
                                    const struct cluster_topic *topic,
                                    const struct cluster_partition *partition,
                                    bool is_late)
{
    int32_t leader = 0;
    int32_t leader_count = 0;
    int64_t offset_end = -1;
    const char *unrest =
        is_left(storm, topic, partition) ? "a decommissioned node still hosts a partition" : NULL;
    for (int32_t number = 0; number < storm->options->nodes && !unrest; number++) {
        const struct resident *resident = resident_at(storm, number, topic, partition);
        int32_t epoch = 0;
        unrest = replica_unrest(resident, is_held_at(partition, number), &offset_end);
        if (!unrest && resident && member_leads(resident->member, &epoch)) {
            leader = number + 1;
            leader_count++;
        }
    }
    if (!unrest && leader_count != 1) {
        unrest = leader_count == 0 ? "a partition has no leader" : "a partition has two leaders";
    }
    bool is_right = !is_late || leader == partition->replicas[0].node.value;
    return unrest || is_right ? unrest : "a partition is not led by its preferred leader";
}

/* Return whether @station stores a log that it does not host. */
static bool has_leftovers(struct station *station)
{
    const struct partition *partition = shard_partition_first(station_shard(station));
    while (partition && resident_find(station, &partition->id)) {
        partition = partition->next;
    }
    return partition != NULL;
}

static const char *leftovers_unrest(struct storm *storm)
{
    bool has = false;
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        for (uint32_t index = 0; index < town_stations(storm->town, number); index++) {
            has = has || has_leftovers(town_station(storm->town, number, index));
        }
    }
    return has ? "a node still stores a log of a purged topic" : NULL;
}

const char *judge_unrest(struct storm *storm, bool is_late)
{
    const char *unrest = NULL;
    for (int32_t number = 0; number < storm->options->nodes && !unrest; number++) {
        unrest = node_unrest(storm, number);
    }
    if (unrest) {
        return unrest;
    }
    const struct cluster_meta *meta = town_station(storm->town, 0, 0)->office->meta;
    struct cluster_topic topic = {0};
    uint32_t replicas = (uint32_t)storm->options->nodes; /* Replicas of the metadata log. */
    while (!unrest && cluster_meta_topic_next(meta, &topic)) {
        struct cluster_partition partition = {.topic = topic.id, .number = -1};
        while (!unrest && cluster_meta_partition_next(meta, &partition)) {
            unrest = partition_unrest(storm, &topic, &partition, is_late);
            replicas += (uint32_t)partition.replica_count;
        }
    }
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        for (uint32_t index = 0; index < town_stations(storm->town, number); index++) {
            replicas -= town_station(storm->town, number, index)->resident_count;
        }
    }
    if (!unrest && replicas != 0) {
        unrest = "there are replicas of partitions that do not exist";
    }
    return unrest ? unrest : leftovers_unrest(storm);
}

/* -- Diagnostics for a violation -- */

/* Append the voters and learners (+) of @config, each as a node ID and a short hash of its storage
 * ID. */
static void config_tell(struct text *text, const struct quorum_config *config)
{
    for (int32_t index = 0; index < config->rules.voter_count + config->learner_count; index++) {
        int32_t learner = index - config->rules.voter_count;
        const struct quorum_member *member =
            learner < 0 ? &config->voters[index] : &config->learners[learner];
        const struct bytes storage = {(const uint8_t *)&member->storage, sizeof member->storage};
        text_format(text, " %s%d:%02x", learner < 0 ? "" : "+", (int)member->node.value,
                    (uint8_t)checksum_hash64(0, storage));
    }
}

static void resident_tell(struct storm *storm, const struct resident *resident)
{
    const struct partition *log = resident->partition;
    const struct replica *replica = member_replica(resident->member);
    struct member_config now;
    char line[512];
    struct text text = text_of(line, sizeof line);
    member_config(resident->member, &now);
    config_tell(&text, &(struct quorum_config){.rules.voter_count = 1, .voters = {resident->self}});
    text_format(
        &text, "%s%s%s, promised epoch %d.%d, offsets %lld to %lld, committed %lld;%s members",
        replica->role == REPLICA_LEADER ? " leads" : "",
        replica->role == REPLICA_STOPPED ? " has stopped" : "",
        replica->is_asking ? " is checking for a rollback" : "", replica->promise / EPOCH_NODES,
        replica->promise % EPOCH_NODES, (long long)log->offset_start, (long long)log->offset_end,
        (long long)log->offset_committed, now.is_changing ? " changing" : "");
    config_tell(&text, &now.config);
    if (resident->has_wish) {
        text_format(&text, "; reassignment %u targets", resident->move);
        config_tell(&text, &resident->wanted);
    }
    storm_tell(storm, "log '%s' at%s", log->name, line);
}

static void residents_tell(struct storm *storm, const struct station *station)
{
    for (const struct resident *one = station->all; one; one = one->all_next) {
        resident_tell(storm, one);
    }
}

void judge_tell(struct storm *storm)
{
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        uint32_t stations =
            town_is_up(storm->town, number) ? town_stations(storm->town, number) : 0;
        for (uint32_t index = 0; index < stations; index++) {
            residents_tell(storm, town_station(storm->town, number, index));
        }
    }
}

/* -- Reading -- */

bool judge_read(struct storm *storm,
                int32_t number,
                const struct log_id *log,
                uint32_t key,
                int64_t offset,
                struct bytes_mut *ret_batches)
{
    struct bytes_mut batches = {malloc(READ_BYTES), 0};
    const struct office *office = town_station(storm->town, number, 0)->office;
    bool is_metadata = log_id_equal(log, &office->log->partition->id);
    size_t room = READ_BYTES;
    int64_t committed = offset + 1;
    while (offset < committed) {
        struct wire_message question = {
            .kind = WIRE_FETCH,
            .shard = key,
            .as.fetch = {.log = *log, .offset = offset, .bytes_max = READ_BYTES}};
        struct wire_message answer;
        bool is_answered = town_ask(storm->town, number, &question, 10 * NS_PER_S, &answer);
        const struct wire_fetch_answer *fetch = &answer.as.fetch_answer;
        if (is_answered && fetch->error == PYR_ERR_OUT_OF_RANGE && is_metadata &&
            offset < office->log->partition->offset_start) {
            free(batches.data);
            return false;
        }
        if (!is_answered || fetch->error != PYR_OK || answer.payload.count == 0) {
            storm_violate(storm, "node %d: fetch from offset %lld failed: %s", number + 1,
                          (long long)offset, is_answered ? err_name(fetch->error) : "no response");
            free(batches.data);
            return false;
        }
        committed = fetch->offset_committed;
        if (batches.count + answer.payload.count > room) {
            room = 2 * (batches.count + answer.payload.count);
            ASSERT(room < LOG_BYTES_MAX);
            batches.data = realloc(batches.data, room);
        }
        memcpy(batches.data + batches.count, answer.payload.data, answer.payload.count);
        struct bytes rest = {batches.data + batches.count, answer.payload.count};
        batches.count += answer.payload.count;
        while (rest.count > 0) {
            struct batch_header header;
            enum pyr_err err = batch_header_read(rest, &header, NULL);
            ASSERT(err == PYR_OK);
            offset = batch_offset_end(&header);
            rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
        }
    }
    *ret_batches = batches;
    return true;
}

/* -- Records -- */

/* Check that @record of @log is the next one of its stream. */
static void record_judge(struct storm *storm,
                         const struct log_id *log,
                         const struct record_view *record,
                         uint32_t *seen)
{
    char text[32] = {0};
    char *end = text;
    ASSERT(record->value.count < sizeof text);
    memcpy(text, record->value.data, record->value.count);
    unsigned long number = strtoul(text, &end, 10);
    unsigned long place = strtoul(end + 1, NULL, 10);
    if (number >= storm->stream_count || !log_id_equal(&storm->streams[number].log, log)) {
        storm_violate(storm, "record '%s' is in the wrong partition", text);
        return;
    }
    if (place != seen[number]) {
        storm_violate(storm, "'%s-%d': stream %lu has record %lu where %u was expected",
                      storm->streams[number].name, storm->streams[number].partition, number, place,
                      seen[number]);
    }
    seen[number]++;
}

/* Check @batches, which are the whole log of @stream. */
static void log_judge(struct storm *storm, const struct storm_stream *stream, struct bytes batches)
{
    uint32_t seen[STREAMS_MAX] = {0};
    while (batches.count > 0) {
        struct batch_header header;
        struct walk walk;
        struct record_view record;
        enum pyr_err err = batch_header_read(batches, &header, NULL);
        ASSERT(err == PYR_OK);
        walk_init(&walk, &header, batch_records(batches, &header));
        while (!batch_is_control(&header) && walk_next(&walk, &record)) {
            record_judge(storm, &stream->log, &record, seen);
            storm_count(storm, STORM_COUNT_records);
        }
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    for (uint32_t number = 0; number < storm->stream_count; number++) {
        const struct storm_stream *one = &storm->streams[number];
        bool is_excused = one->is_exposed && seen[number] >= one->safe && seen[number] < one->sent;
        bool is_right = !log_id_equal(&one->log, &stream->log) || is_excused ||
                        seen[number] == one->acknowledged || seen[number] == one->sent;
        if (!is_right) {
            storm_violate(storm, "'%s-%d' has %u records of stream %u, but %u were acknowledged",
                          one->name, one->partition, seen[number], number, one->acknowledged);
        }
    }
}

/* Check all replicas of the log of @stream, if its topic exists. */
static void stream_judge(struct storm *storm, const struct storm_stream *stream)
{
    const struct cluster_meta *meta = town_station(storm->town, 0, 0)->office->meta;
    struct cluster_partition partition;
    struct cluster_topic topic;
    struct bytes_mut first = {0};
    if (!cluster_meta_log(meta, &stream->log, &partition) ||
        !cluster_meta_topic(meta, &partition.topic, &topic) || topic.state != CLUSTER_TOPIC_ALIVE) {
        return;
    }
    for (int32_t replica = 0; replica < partition.replica_count; replica++) {
        int32_t number = partition.replicas[replica].node.value - 1;
        struct bytes_mut batches = {0};
        bool is_read = judge_read(storm, number, &stream->log, stream->key, 0, &batches);
        size_t count = batches.count < first.count ? batches.count : first.count;
        bool is_alike = count == 0 || memcmp(first.data, batches.data, count) == 0;
        if (is_read && !is_alike) { /* Lengths may differ after a leader change. */
            storm_violate(storm, "the replicas of '%s-%d' differ", stream->name, stream->partition);
        }
        if (first.data) {
            free(batches.data);
        } else {
            first = batches;
        }
    }
    log_judge(storm, stream, (struct bytes){first.data, first.count});
    free(first.data);
}

void judge_all(struct storm *storm)
{
    judge_metadata(storm);
    for (uint32_t number = 0; number < storm->stream_count; number++) {
        bool is_first = true;
        for (uint32_t other = 0; other < number; other++) {
            is_first &= !log_id_equal(&storm->streams[other].log, &storm->streams[number].log);
        }
        if (is_first && !storm->result->is_violated) {
            stream_judge(storm, &storm->streams[number]);
        }
    }
}
