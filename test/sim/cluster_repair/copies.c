/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which records may be lost, from the bytes on the disks and from the damage that was done.
 * It asks the nodes only where their logs end.
 *
 * A single node keeps each record of which it has an intact copy. A cluster keeps all records while
 * one replica is whole, and otherwise those whose damaged copies can be repaired by their hashes.
 *
 * A damaged copy counts as gone until the episode ends, even if it is repaired. So does an intact
 * copy that docs/reference/recovery.md gives up along with damaged ones. Each such rule is marked
 * "The page".
 */
#include <fnmatch.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/endian.h"
#include "partition/replica/internal.h"
#include "record/iterator.h"
#include "record/marker.h"
#include "sim/cluster_repair/internal.h"
#include "sim/io/damage.h"
#include "wal/format.h"

enum sim_txn_log copies_log_of(const char *path)
{
    enum sim_txn_log log = 0;

    while (log < SIM_TXN_LOGS && !strstr(path, txn_client_topic(log))) {
        log++;
    }
    return log;
}

static bool has_suffix(const char *path, const char *suffix)
{
    const char *dot = strrchr(path, '.');

    return dot && strcmp(dot, suffix) == 0;
}

static bool is_wal(const char *path)
{
    return has_suffix(path, ".wal");
}

static bool is_user_segment(const char *path)
{
    /* The first test only saves time. */
    return has_suffix(path, ".log") && fnmatch("/data/topic_*/*.log", path, FNM_PATHNAME) == 0;
}

static bool next_file(const struct sim_disk *disk, size_t *cursor, char path[PATH_BYTES_MAX])
{
    return sim_disk_next_file(disk, cursor, (struct bytes_mut){(uint8_t *)path, PATH_BYTES_MAX}) >=
           0;
}

/* -- Batches in a file -- */

/* A walk over the batches of a file that have a valid CRC, wherever they are. */
struct file_scan {
    struct bytes_mut file;
    int64_t position;
    int64_t position_end;
    struct batch_header header;
    /* The copies of the current batch's records, or of the marker that it is. */
    struct copies *found[SIM_TXN_PRODUCED_MAX];
    uint32_t found_count;
};

static struct file_scan scan_begin(struct run *run, int32_t number, const char *path)
{
    return (struct file_scan){.file =
                                  sim_damage_read(cluster_sim_disk(run->cluster, number), path)};
}

static void identify_marker(struct run *run, struct file_scan *scan, const struct marker *marker)
{
    for (uint32_t index = 0; index < run->txn_count; index++) {
        struct run_txn *txn = &run->txns[index];
        if (txn->producer == marker->producer_id && txn->epoch + 1 == marker->producer_epoch) {
            scan->found[scan->found_count++] = &txn->marker;
            return;
        }
    }
}

static void identify_records(struct run *run, struct file_scan *scan, struct bytes batch)
{
    struct record_iter iter;
    struct record_view record;

    record_iter_init(&iter, &scan->header, batch_records(batch, &scan->header));
    while (record_iter_next(&iter, &record)) {
        if (record.key.count == 1 && (uint64_t)record.timestamp < run->record_count) {
            scan->found[scan->found_count++] = &run->records[record.timestamp].copies;
        }
    }
}

static void identify_batch(struct run *run, struct file_scan *scan, struct bytes batch)
{
    struct marker marker;

    scan->found_count = 0;
    if (batch_kind(&scan->header) == BATCH_MARKER && marker_read(batch, &scan->header, &marker)) {
        identify_marker(run, scan, &marker);
    } else if (batch_kind(&scan->header) == BATCH_DATA) {
        identify_records(run, scan, batch);
    }
}

/* Advance to the next batch. At the end, free @scan and return false. */
static bool scan_next(struct run *run, struct file_scan *scan)
{
    const struct bytes file = {scan->file.data, scan->file.count};

    for (size_t at = (size_t)scan->position_end; at + BATCH_HEADER_BYTES <= file.count; at++) {
        const uint8_t *magic = memchr(file.data + at + BATCH_MAGIC_POSITION, BATCH_MAGIC,
                                      file.count - at - BATCH_MAGIC_POSITION);
        if (!magic) {
            break;
        }
        at = (size_t)(magic - file.data) - BATCH_MAGIC_POSITION;
        if (batch_read_verified(bytes_after(file, at), &scan->header, nullptr) == PYR_OK) {
            scan->position = (int64_t)at;
            scan->position_end = scan->position + scan->header.bytes;
            identify_batch(run, scan, (struct bytes){file.data + at, scan->header.bytes});
            return true;
        }
    }
    free(scan->file.data);
    return false;
}

/* Return whether the current batch has records that were written after @newest, which may be
 * NULL. */
static bool has_newer_record(const struct file_scan *scan, const struct copies *newest)
{
    bool is_record = scan->found_count > 0 && batch_kind(&scan->header) == BATCH_DATA;

    return is_record && (!newest || scan->found[0] > newest);
}

static bool is_touched(const struct file_scan *scan, const struct wound *wound)
{
    return scan->position < wound->position_end && scan->position_end > wound->position;
}

/* -- Wounds -- */

static bool has_wound(const struct run *run, int32_t number, const char *path)
{
    for (uint32_t index = 0; index < run->wound_count; index++) {
        if (run->wounds[index].node == number && strcmp(run->wounds[index].path, path) == 0) {
            return true;
        }
    }
    return false;
}

static void replace_suffix(char path[PATH_BYTES_MAX], const char *suffix)
{
    char *dot = strrchr(path, '.');

    (void)snprintf(dot, PATH_BYTES_MAX - (size_t)(dot - path), "%s", suffix);
}

/* Return whether the segment with the .digest of @index has the format of a compacted one. The flag
 * is in the header: see docs/reference/formats/segment.md. */
static bool is_rewritten(struct run *run, const struct wound *index)
{
    enum { FLAGS_POSITION = 10 };
    struct bytes_mut file =
        sim_damage_read(cluster_sim_disk(run->cluster, index->node), index->path);

    bool has_flag = file.count > FLAGS_POSITION && file.data[FLAGS_POSITION] != 0;
    free(file.data);
    return has_flag;
}

/* Extend @wound over the lost batches that may share an interval with @original. */
static void reach_lost_batches(struct run *run, const struct wound *original, struct wound *wound)
{
    for (struct file_scan scan = scan_begin(run, wound->node, wound->path);
         scan_next(run, &scan);) {
        bool is_near = scan.position < original->position_end + RUN_INTERVAL_BYTES &&
                       original->position < scan.position_end + RUN_INTERVAL_BYTES;
        if (is_near && batch_is_lost(&scan.header)) {
            wound->position = MIN(wound->position, scan.position);
            wound->position_end = MAX(wound->position_end, scan.position_end);
        }
    }
}

/* Extend @wound, which is in a .log, over the intact batches that it may cost. */
static void widen_wound(struct run *run, struct wound *wound)
{
    for (struct file_scan scan = scan_begin(run, wound->node, wound->path);
         scan_next(run, &scan);) {
        if (is_touched(&scan, wound)) {
            wound->position = MIN(wound->position, scan.position);
            wound->position_end = MAX(wound->position_end, scan.position_end);
        }
    }
    const struct wound original = *wound;
    struct wound index = *wound;

    /* The page: a segment and its .digest are damaged. Our segments are smaller than 270 KiB. */
    replace_suffix(index.path, ".digest");
    if (has_wound(run, index.node, index.path)) {
        wound->position = 0;
        wound->position_end = INT32_MAX;
    }
    /* The page: a .log from before a compaction costs the whole segment. */
    if (wound->undoes_compaction) {
        wound->position = 0;
    }
    /* The page: damage in a segment that was rewritten can cost its whole interval. */
    if (is_rewritten(run, &index)) {
        wound->position -= RUN_INTERVAL_BYTES;
        wound->position_end += RUN_INTERVAL_BYTES;
    }
    /* The page: two places of one interval are damaged, which costs the batches between them. */
    reach_lost_batches(run, &original, wound);
    for (const struct wound *other = run->wounds; other < run->wounds + run->wound_count; other++) {
        if (other->node == wound->node && strcmp(other->path, wound->path) == 0 &&
            other->position < original.position_end + RUN_INTERVAL_BYTES &&
            original.position < other->position_end + RUN_INTERVAL_BYTES) {
            wound->position = MIN(wound->position, other->position);
            wound->position_end = MAX(wound->position_end, other->position_end);
        }
    }
}

/* The WAL may be recycled before @wound is found, unless replay needs the batch of @copies. */
static void forgo_wal_copy(const struct run *run, const struct wound *wound, struct copies *copies)
{
    int64_t end = MIN(wound->raw_end, run->states[wound->node].replay_start[wound->log]);

    if (wound->raw <= copies->raw && copies->raw < end) {
        copies->wal_damaged |= NODE_BIT(wound->node);
    }
}

static void wound_segment(struct run *run, struct wound *wound)
{
    wound->log = copies_log_of(wound->path);
    wound->raw = wound->near_raw = INT64_MAX;
    wound->raw_end = wound->near_raw_end = 0;
    widen_wound(run, wound);

    struct wound index = *wound;
    replace_suffix(index.path, ".digest");
    /* After a loss, the peers may retire before the leader has seen this wound. */
    wound->keeps_hashes = wound->position_end < INT32_MAX && !is_rewritten(run, &index) &&
                          !run->logs[wound->log].has_loss;

    const struct wound near = {.position = wound->position - RUN_INTERVAL_BYTES,
                               .position_end = wound->position_end + RUN_INTERVAL_BYTES};
    for (struct file_scan scan = scan_begin(run, wound->node, wound->path);
         scan_next(run, &scan);) {
        if (is_touched(&scan, &near)) {
            wound->near_raw = MIN(wound->near_raw, scan.header.base_offset);
            wound->near_raw_end = MAX(wound->near_raw_end, batch_offset_end(&scan.header));
        }
        if (!is_touched(&scan, wound)) {
            continue;
        }
        wound->raw = MIN(wound->raw, scan.header.base_offset);
        /* Earlier damage may have lowered the offset of a batch, which no CRC covers. */
        wound->raw_end = MAX(wound->raw_end, batch_offset_end(&scan.header));
    }
    /* That includes the records which compaction has removed from this file, but not from a
     * peer's. */
    for (struct run_record *record = run->records; record < run->records + run->record_count;
         record++) {
        if (record->log == wound->log) {
            forgo_wal_copy(run, wound, &record->copies);
            forgo_wal_copy(run, wound, &record->txn->marker);
        }
    }
    run_trace(run, "  this may cost the raw offsets %" PRId64 " to before %" PRId64, wound->raw,
              wound->raw_end);
}

static void wound_wal(struct run *run, struct wound wound)
{
    /* The page: a replica with peers keeps nothing after a hole, and neither does a node whose WAL
     * has lost its end. */
    if (run->nodes > 1 || wound.position_end == INT32_MAX) {
        run->states[wound.node].is_wal_broken = true;
    }
    wound.position_end += BATCH_HEADER_BYTES; /* The header of an entry precedes its batch. */
    for (struct file_scan scan = scan_begin(run, wound.node, wound.path); scan_next(run, &scan);) {
        for (uint32_t index = 0; index < scan.found_count && is_touched(&scan, &wound); index++) {
            scan.found[index]->wal_damaged |= NODE_BIT(wound.node);
        }
    }
}

static void add_wound(struct run *run, struct wound wound)
{
    ASSERT(run->wound_count < RUN_WOUNDS_MAX);
    if (is_user_segment(wound.path)) {
        wound_segment(run, &wound);
    } else if (is_wal(wound.path)) {
        wound_wal(run, wound);
    }
    run->wounds[run->wound_count++] = wound;
}

void copies_note_wound(struct run *run, struct wound wound)
{
    add_wound(run, wound);
    if (fnmatch("*.digest", wound.path, 0) == 0) {
        /* The page: a replica with peers gives up a rewritten segment whose index is damaged. */
        bool costs_segment = run->nodes > 1 && is_rewritten(run, &wound);
        replace_suffix(wound.path, ".log");
        if (costs_segment || has_wound(run, wound.node, wound.path)) {
            add_wound(run, wound);
        }
    }
}

/* Return the newest record of the file, or @newest if the file has no newer one. */
static const struct copies *find_newest_record(struct run *run,
                                               int32_t number,
                                               const char *path,
                                               const struct copies *newest)
{
    for (struct file_scan scan = scan_begin(run, number, path); scan_next(run, &scan);) {
        if (has_newer_record(&scan, newest)) {
            newest = scan.found[0];
        }
    }
    return newest;
}

bool copies_find_newest_wal(struct run *run, int32_t number, char ret_path[PATH_BYTES_MAX])
{
    const struct sim_disk *disk = cluster_sim_disk(run->cluster, number);
    const struct copies *newest = nullptr;
    char path[PATH_BYTES_MAX];

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (!is_wal(path)) {
            continue;
        }
        const struct copies *newer = find_newest_record(run, number, path, newest);
        if (newer != newest) {
            newest = newer;
            memcpy(ret_path, path, sizeof path);
        }
    }
    return newest != nullptr;
}

int64_t copies_proven_end(struct run *run, int32_t number, const char *path)
{
    enum { FLUSH_POSITION_POSITION = 8 }; /* See wal/format.h. */
    const struct bytes_mut file = sim_damage_read(cluster_sim_disk(run->cluster, number), path);
    struct wal_file_header owner;
    uint64_t newest = 0;
    int64_t proven_end = 0;

    bool has_owner =
        file.count >= BLOCK_BYTES && wal_file_header_decode(file.data, &owner) == WAL_HEADER_GOOD;
    /* The file may have been recycled, so its newest flush need not be its last. */
    for (size_t at = 0; has_owner && at + WAL_FLUSH_HEADER_BYTES <= file.count; at += BLOCK_BYTES) {
        uint64_t position = get_le64(file.data + at + FLUSH_POSITION_POSITION);
        struct wal_flush_header flush;
        if (position > newest && position % BLOCK_BYTES == 0 &&
            wal_flush_header_decode(&owner.identity, position, file.data + at, &flush)) {
            newest = position;
            proven_end = (int64_t)at - (int64_t)(position - flush.durable_upto);
        }
    }
    free(file.data);
    return MAX(proven_end, 0);
}

/* -- The audit -- */

/* Return the nodes whose segments may have lost the @raw offset of @log. */
static uint32_t wounded_nodes(const struct run *run, enum sim_txn_log log, int64_t raw)
{
    uint32_t nodes = 0;

    for (const struct wound *wound = run->wounds; wound < run->wounds + run->wound_count; wound++) {
        if (wound->log == log && wound->raw <= raw && raw < wound->raw_end) {
            nodes |= NODE_BIT(wound->node);
        }
    }
    return nodes;
}

/* Return the nodes whose files have all of @log that any node has. */
static uint32_t current_nodes(const struct run *run, enum sim_txn_log log)
{
    int64_t end = 0;
    uint32_t nodes = 0;

    for (int32_t number = 0; number < run->nodes; number++) {
        end = MAX(end, run->states[number].raw_end[log]);
    }
    for (int32_t number = 0; number < run->nodes; number++) {
        nodes |= run->states[number].raw_end[log] == end ? NODE_BIT(number) : 0;
    }
    return nodes;
}

/* Return the nodes that have not received all entries that @wound has touched. */
static uint32_t lagging_nodes(const struct run *run, const struct wound *wound)
{
    uint32_t nodes = 0;

    for (int32_t number = 0; number < run->nodes && is_user_segment(wound->path); number++) {
        if (run->states[number].durable_end[wound->log] < wound->raw_end) {
            nodes |= NODE_BIT(number);
        }
    }
    return nodes;
}

/* Return whether a replica of @log is whole: it is current, and no wound can have touched it. */
static bool has_whole_replica(const struct run *run, enum sim_txn_log log)
{
    uint32_t nodes = current_nodes(run, log);

    for (const struct wound *wound = run->wounds; wound < run->wounds + run->wound_count; wound++) {
        if (is_wal(wound->path) || copies_log_of(wound->path) == log) {
            nodes &= ~(NODE_BIT(wound->node) | lagging_nodes(run, wound));
        }
    }
    return nodes != 0;
}

/* Return whether a peer has the intervals of @wound, and the wounded node can prove that copy. */
static bool is_provable(const struct run *run,
                        const struct wound *wound,
                        const struct copies *copies)
{
    uint32_t nodes =
        current_nodes(run, wound->log) & ~lagging_nodes(run, wound) & copies->as_written;

    for (const struct wound *other = run->wounds; other < run->wounds + run->wound_count; other++) {
        bool is_near = other->log == wound->log && other->raw < wound->near_raw_end &&
                       wound->near_raw < other->raw_end;
        if (is_near || is_wal(other->path)) {
            nodes &= ~NODE_BIT(other->node);
        }
    }
    /* A peer may delete or compact the range before it is asked. */
    bool is_stable = wound->log < SIM_TXN_COMPACTED && run->logs[wound->log].start == 0;
    return wound->keeps_hashes && is_stable && nodes != 0;
}

/* Return whether the record or marker with @copies must survive, whichever replica leads. */
static bool is_promised(const struct run *run, enum sim_txn_log log, const struct copies *copies)
{
    uint32_t wounded = wounded_nodes(run, log, copies->raw);
    uint32_t intact = (copies->in_segment & ~wounded) | (copies->in_wal & ~copies->wal_damaged);

    if (intact == 0 || run->nodes == 1 || has_whole_replica(run, log)) {
        return intact != 0;
    }
    for (const struct wound *wound = run->wounds; wound < run->wounds + run->wound_count; wound++) {
        bool is_hit =
            wound->log == log && wound->raw <= copies->raw && copies->raw < wound->raw_end;
        if (is_hit && !is_provable(run, wound, copies)) {
            return false;
        }
    }
    return true;
}

static int64_t pass_unbroken_batches(struct run *run, int32_t number, const char *path, int64_t end)
{
    for (struct file_scan scan = scan_begin(run, number, path); scan_next(run, &scan);) {
        if (scan.header.base_offset == end) {
            end = batch_offset_end(&scan.header);
        }
    }
    return end;
}

/* Call pass_unbroken_batches() once for each segment of @log on node @number. */
static int64_t pass_segments(struct run *run, int32_t number, enum sim_txn_log log, int64_t end)
{
    const struct sim_disk *disk = cluster_sim_disk(run->cluster, number);
    char path[PATH_BYTES_MAX];

    for (size_t cursor = 0; next_file(disk, &cursor, path);) {
        if (is_user_segment(path) && copies_log_of(path) == log) {
            end = pass_unbroken_batches(run, number, path, end);
        }
    }
    return end;
}

/* Return the end of the batches in the segments of node @number that continue @log from the raw
 * offset @end without a hole. */
static int64_t find_unbroken_end(struct run *run, int32_t number, enum sim_txn_log log, int64_t end)
{
    int64_t previous = -1;

    while (end != previous && end != INT64_MAX) { /* The files are in no order. */
        previous = end;
        end = pass_segments(run, number, log, end);
    }
    return end;
}

/* Note that node @number has the current batch of @scan in its WAL, or else in a segment, which
 * may be as it was first written. */
static void audit_batch(struct run *run,
                        int32_t number,
                        const struct file_scan *scan,
                        bool is_in_wal,
                        bool is_as_written)
{
    for (uint32_t index = 0; index < scan->found_count; index++) {
        struct copies *copies = scan->found[index];
        if (copies->raw == 0) { /* Later, the offset may be damaged: no CRC covers it. */
            copies->raw = scan->header.base_offset;
        }
        if (!is_in_wal) {
            copies->in_segment |= NODE_BIT(number);
            copies->as_written |= is_as_written ? NODE_BIT(number) : 0;
        } else if (!run->states[number].is_wal_broken) {
            copies->in_wal |= NODE_BIT(number);
        }
    }
}

static void audit_node(struct run *run, int32_t number)
{
    const struct sim_disk *disk = cluster_sim_disk(run->cluster, number);
    char path[PATH_BYTES_MAX];

    for (size_t cursor = 0; next_file(disk, &cursor, path);) {
        if (!is_wal(path) && !is_user_segment(path)) {
            continue;
        }
        struct wound index_file = {.node = number};
        memcpy(index_file.path, path, sizeof path);
        replace_suffix(index_file.path, ".digest");
        bool is_as_written = !is_wal(path) && !is_rewritten(run, &index_file);
        for (struct file_scan scan = scan_begin(run, number, path); scan_next(run, &scan);) {
            audit_batch(run, number, &scan, is_wal(path), is_as_written);
        }
    }
}

/* Raise the end of @log on each node that has @copies. */
static void note_end(struct run *run, enum sim_txn_log log, const struct copies *copies)
{
    for (int32_t number = 0; number < run->nodes; number++) {
        int64_t *end = &run->states[number].raw_end[log];
        if (((copies->in_segment | copies->in_wal) & NODE_BIT(number)) != 0) {
            *end = MAX(*end, copies->raw + 1);
        }
    }
}

/* The page: beyond the last sync before a crash, a segment's batches count only up to a hole. */
static void forgo_torn_copies(struct run *run, int32_t number)
{
    int64_t ends[SIM_TXN_LOGS];

    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        ends[log] = find_unbroken_end(run, number, log, run->states[number].replay_start[log]);
    }
    for (struct run_record *record = run->records; record < run->records + run->record_count;
         record++) {
        if (record->copies.raw >= ends[record->log]) {
            record->copies.in_segment &= ~NODE_BIT(number);
        }
        if (record->txn->producer >= 0 && record->txn->marker.raw >= ends[record->log]) {
            record->txn->marker.in_segment &= ~NODE_BIT(number);
        }
    }
}

void copies_note_durable_ends(struct run *run, int32_t number)
{
    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        const struct replica *replica = run_replica(run, number, log);
        if (replica) {
            run->states[number].durable_end[log] = replica->partition->offset_durable;
        }
    }
}

void copies_audit(struct run *run)
{
    for (struct run_record *record = run->records; record < run->records + run->record_count;
         record++) {
        record->copies.in_segment = record->copies.as_written = record->copies.in_wal = 0;
        record->txn->marker.in_segment = record->txn->marker.as_written =
            record->txn->marker.in_wal = 0;
    }
    for (int32_t number = 0; number < run->nodes; number++) {
        copies_note_durable_ends(run, number);
        audit_node(run, number);
        forgo_torn_copies(run, number);
        memset(run->states[number].raw_end, 0, sizeof run->states[number].raw_end);
    }
    for (struct run_record *record = run->records; record < run->records + run->record_count;
         record++) {
        note_end(run, record->log, &record->copies);
        note_end(run, record->log, &record->txn->marker);
    }
    for (struct run_record *record = run->records; record < run->records + run->record_count;
         record++) {
        struct run_txn *txn = record->txn;
        record->copies.may_be_lost |= !is_promised(run, record->log, &record->copies);
        txn->marker.may_be_lost |=
            txn->producer >= 0 && !is_promised(run, record->log, &txn->marker);
    }
}

static void trace_file(struct run *run, int32_t number, const char *path)
{
    run_trace(run, "node %d has in %s:", number + 1, path);
    for (struct file_scan scan = scan_begin(run, number, path); scan_next(run, &scan);) {
        const struct batch_header *header = &scan.header;
        const struct bytes batch = {scan.file.data + scan.position, header->bytes};
        struct marker marker;
        if (marker_read(batch, header, &marker)) {
            run_trace(run,
                      "  %" PRId64 ": producer %" PRId64 " %s from %" PRId64 ", stable %" PRId64,
                      header->base_offset, marker.producer_id,
                      marker.is_commit ? "commits" : "aborts", marker.first.raw, marker.stable.raw);
        } else {
            run_trace(run,
                      "  %" PRId64 " to before %" PRId64 ": %d records, producer %" PRId64 "%s%s",
                      header->base_offset, batch_offset_end(header), header->record_count,
                      header->producer_id, batch_kind(header) == BATCH_INTERNAL ? ", internal" : "",
                      batch_is_lost(header) ? ", lost" : "");
        }
    }
}

static void trace_node(struct run *run, int32_t number, enum sim_txn_log log)
{
    const struct sim_disk *disk = cluster_sim_disk(run->cluster, number);
    char path[PATH_BYTES_MAX];

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (is_user_segment(path) && copies_log_of(path) == log) {
            trace_file(run, number, path);
        }
    }
}

void copies_trace_log(struct run *run, enum sim_txn_log log)
{
    for (int32_t number = 0; number < run->nodes; number++) {
        trace_node(run, number, log);
    }
}

void copies_forget_damage(struct run *run)
{
    for (struct run_record *record = run->records; record < run->records + run->record_count;
         record++) {
        if (record->last_fetch > 0 && !record->is_lost && !record->is_reported) {
            record->copies.may_be_lost = false;
        }
    }
    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        run->logs[log].may_abort = false;
        run->logs[log].has_loss = false;
    }
    run->wound_count = 0;
}
