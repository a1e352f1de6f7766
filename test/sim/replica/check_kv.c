/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a key-value table on each replica of a compacted log, and compares it with a model: an
 * array of the newest record per key in the committed history.
 *
 *   - After each batch, both must agree on the keys in it. Occasionally, after a start, and at the
 *     end, all keys are compared, also by forward and backward scans.
 *   - This must hold through lag, crashes, truncation, log resets and compaction: no key reappears
 *     or vanishes, and each value is the one that the client wrote.
 *   - A record in a compacted segment is the one that was committed at its offset. A missing one is
 *     superseded, or is a purged tombstone before which no value of its key remains (CMP-1).
 *
 * A starting node rebuilds a table from its snapshot and the rest of the log, or from the log
 * alone. A snapshot is written one block per step while the table changes, and a crash may
 * interrupt it. Snapshots are on separate disks, so they can be newer than a rolled-back log, and
 * this check does not affect the logs.
 *
 * Any user of a table on a replica must follow these rules:
 *
 *      table end < log start          records were missed: rebuild from the log start
 *      snapshot < log start           the same; a tombstone may have been missed
 *      a tombstone was purged         the same, if partition_view_continue() says so
 *      snapshot > high watermark      wait for the log to catch up
 *
 * While a table is within the compacted part of a log, it may lack keys that are overwritten later.
 */
#include "sim/replica/check_kv.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "kv/engine.h"
#include "kv/replay.h"
#include "kv/snapshot_format.h"
#include "record/iterator.h"

#define TABLE_PATH      "/table"
#define TABLE_BYTES_MAX ((uint64_t)64 << 20)

enum {
    CHANGES_FIRST = 4096,
    BLOCK_SMALL = 2048, /* Makes a snapshot take several steps. */
    SAVE_ONE_IN = 100,  /* Chance of a snapshot. */
    WHOLE_ONE_IN = 64,  /* Chance of a full comparison. */
    LOAD_OF_FOUR = 3,   /* Starts out of four that try to load a snapshot. */
};

/* The newest record of a key. */
struct newest {
    int64_t offset;
    uint64_t number;
    uint32_t crc;  /* Checksum of the value. */
    bool is_there; /* False: no record, or a tombstone. */
};

/* One committed record. */
struct change {
    uint8_t key;
    struct newest newest;
};

struct history {
    struct change *changes;
    size_t count;
    size_t capacity;
    struct newest newest[WORLD_KEYS_MAX];
};

struct replica_table {
    struct world_replica *replica;
    uint64_t incarnation; /* Of its node. */
    struct sim_disk *disk;
    struct sim *sim; /* NULL: not checked since the node started. */

    struct kv_table *table; /* NULL: not built yet. */
    struct kv_reader_slot *seat;
    int64_t offset_first; /* First offset that the table covers. */
    int64_t offset_end;   /* End of the applied records. */
    int64_t offset_whole; /* A loaded table is consistent once offset_end reaches this. */
    int64_t cleaned_to;   /* See partition_view_continue(). */
    int64_t cleaned_end;  /* The highest offset up to which the log has ever been compacted. */
    bool is_saved;        /* Try to load a snapshot. */
    int64_t wanted_end;   /* High watermark needed to load it. */

    size_t change_next; /* First change not yet applied to `newest`. */
    struct newest newest[WORLD_KEYS_MAX];

    struct kv_snapshot_writer saver;
    struct kv_reader_slot *saver_seat; /* NULL: no snapshot in progress. */
};

struct world_tables {
    struct prng prng;
    struct history histories[WORLD_LOGS_MAX];
    struct replica_table tables[WORLD_NODES_MAX][WORLD_LOGS_MAX];
};

/* -- The model -- */

static void add_kv_change(struct history *history, const struct change *change)
{
    if (history->count == history->capacity) {
        history->capacity = history->capacity > 0 ? history->capacity * 2 : CHANGES_FIRST;
        history->changes = realloc(history->changes, history->capacity * sizeof *history->changes);
        ASSERT(history->changes);
    }
    history->newest[change->key] = change->newest;
    history->changes[history->count++] = *change;
}

void tables_apply(struct world *world,
                  uint32_t index,
                  const struct batch_header *header,
                  struct bytes batch)
{
    if (!world->tables || batch_is_control(header)) {
        return;
    }
    struct history *history = &world->tables->histories[index];
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, header, batch_records(batch, header));
    while (record_iter_next(&walk, &view)) {
        struct change change = {.key = view.key.data[0]};
        struct newest *newest = &change.newest;
        ASSERT(change.key < WORLD_KEYS_MAX);
        newest->is_there = !record_is_null(view.value);
        newest->crc = newest->is_there ? checksum_crc32c(0, view.value) : 0;
        newest->number = (uint64_t)view.timestamp;
        newest->offset = view.offset;
        add_kv_change(history, &change);
    }
}

/* -- Compacted segments -- */

/* Return the index of the first change at or after @offset. */
static size_t history_search(const struct history *history, int64_t offset)
{
    size_t low = 0;
    for (size_t high = history->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        bool is_below = history->changes[middle].newest.offset < offset;
        low = is_below ? middle + 1 : low;
        high = is_below ? high : middle;
    }
    return low;
}

void keys_check_missing(struct world *world,
                        const struct world_replica *replica,
                        struct key_scan *scan,
                        int64_t offset,
                        int64_t offset_end)
{
    const struct history *history = &world->tables->histories[replica->log];
    int64_t start = world->logs[replica->log].state.start;
    for (size_t at = history_search(history, offset > start ? offset : start);
         at < history->count && history->changes[at].newest.offset < offset_end; at++) {
        const struct change *change = &history->changes[at];
        bool is_superseded = history->newest[change->key].offset > change->newest.offset;
        bool is_purged = !change->newest.is_there && !scan->has_value[change->key] &&
                         change->newest.offset < replica->partition->cleaned.purged_to;
        if (!is_superseded && !is_purged) {
            world_violate(world, "node %d log %u: lacks the newest %s of key %u, at %" PRId64 "%s",
                          replica->node + 1, replica->log,
                          change->newest.is_there ? "value" : "tombstone", change->key,
                          change->newest.offset,
                          scan->has_value[change->key] ? ", but has an older value" : "");
            return;
        }
    }
}

void keys_check_batch(struct world *world,
                      const struct world_replica *replica,
                      struct key_scan *scan,
                      int64_t offset,
                      const struct batch_header *header,
                      struct bytes batch)
{
    const struct history *history = &world->tables->histories[replica->log];
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, header, batch_records(batch, header));
    while (!batch_is_control(header) && record_iter_next(&walk, &view)) {
        keys_check_missing(world, replica, scan, offset, view.offset);
        offset = view.offset + 1;
        size_t at = history_search(history, view.offset);
        const struct change *change = at < history->count ? &history->changes[at] : nullptr;
        bool is_there = !record_is_null(view.value);
        if (!change || change->newest.offset != view.offset || change->key != view.key.data[0] ||
            change->newest.number != (uint64_t)view.timestamp ||
            change->newest.is_there != is_there ||
            (is_there && change->newest.crc != checksum_crc32c(0, view.value))) {
            world_violate(world, "node %d log %u: compaction has changed the record at %" PRId64,
                          replica->node + 1, replica->log, view.offset);
            return;
        }
        scan->has_value[change->key] = is_there;
    }
    keys_check_missing(world, replica, scan, offset, batch_offset_end(header));
}

/* -- Comparing -- */

/* Return whether @entry, which may be NULL, matches the model for @key. */
static bool matches_model(const struct replica_table *table,
                          uint32_t key,
                          const struct kv_entry *entry)
{
    const struct newest *newest = &table->newest[key];
    const struct world_replica *replica = table->replica;
    const struct history *history = &replica->world->tables->histories[replica->log];
    if (newest->offset < table->cleaned_end && history->newest[key].offset >= table->offset_end) {
        return true;
    }
    if (!entry) {
        return !newest->is_there || newest->offset < table->offset_first;
    }
    return newest->is_there && kv_entry_version(entry) == newest->offset &&
           checksum_crc32c(0, kv_entry_value(entry)) == newest->crc;
}

static void key_compare(struct world *world, struct replica_table *table, uint32_t key)
{
    const struct world_replica *replica = table->replica;
    uint8_t data = (uint8_t)key;
    const struct kv_entry *entry =
        kv_table_get(table->table, table->seat, (struct bytes){&data, 1});
    if (!matches_model(table, key, entry)) {
        const struct newest *newest = &table->newest[key];
        bool has_version = entry && kv_entry_version(entry) == newest->offset;
        world_violate(world,
                      "node %d log %u: at %" PRId64 " the table has key %u from offset %" PRId64
                      "%s, but clients wrote %s at %" PRId64,
                      replica->node + 1, replica->log, table->offset_end, key,
                      entry ? kv_entry_version(entry) : -1,
                      has_version ? " with a different value" : "",
                      newest->is_there ? "one" : "a deletion", newest->offset);
    }
}

/* Scan all keys forward or backward, and check that each appears exactly once. */
static void order_compare(struct world *world, struct replica_table *table, bool is_back)
{
    const struct kv_table *keys = table->table;
    struct kv_cursor cursor;
    const struct kv_entry *entry =
        is_back ? kv_table_last(keys, table->seat, &cursor)
                : kv_table_seek(keys, table->seat, (struct bytes){0}, KV_SEEK_AT_OR_AFTER, &cursor);
    for (uint32_t count = 0; count < world->options->keys; count++) {
        uint32_t key = is_back ? world->options->keys - 1 - count : count;
        bool is_next = entry && kv_entry_key(entry).data[0] == key;
        if (!matches_model(table, key, is_next ? entry : nullptr)) {
            world_violate(world, "node %d log %u: a scan of its table at %" PRId64 " misses key %u",
                          table->replica->node + 1, table->replica->log, table->offset_end, key);
            return;
        }
        entry = is_next ? kv_table_step(keys, table->seat, &cursor, is_back) : entry;
    }
    if (entry) {
        world_violate(world, "node %d log %u: a table scan returned extra keys",
                      table->replica->node + 1, table->replica->log);
    }
}

static void table_compare(struct world *world, struct replica_table *table)
{
    for (uint32_t key = 0; key < world->options->keys && !world->is_over; key++) {
        key_compare(world, table, key);
    }
    if (kv_table_is_ordered(table->table) && !world->is_over) {
        order_compare(world, table, false);
        order_compare(world, table, true);
    }
}

/* -- Following the log -- */

/* Advance the model to the table's offset, and compare the keys that changed. */
static void changes_compare(struct world *world, struct replica_table *table)
{
    const struct history *history = &world->tables->histories[table->replica->log];
    size_t first = table->change_next;
    while (table->change_next < history->count &&
           history->changes[table->change_next].newest.offset < table->offset_end) {
        const struct change *change = &history->changes[table->change_next++];
        table->newest[change->key] = change->newest;
    }
    bool is_whole = table->offset_end >= table->offset_whole;
    for (size_t at = first; is_whole && at < table->change_next && !world->is_over; at++) {
        key_compare(world, table, history->changes[at].key);
    }
}

struct apply_ctx {
    struct world *world;
    struct replica_table *table;
};

static bool apply_batch(void *ctx, const struct batch_header *header, struct bytes batch)
{
    struct apply_ctx *apply_ctx = ctx;
    struct world *world = apply_ctx->world;
    struct replica_table *table = apply_ctx->table;
    struct pyr_error error = {0};
    struct kv_engine engine = {.table = table->table};
    enum pyr_err err = kv_engine_replay(&engine, batch, INT64_MAX, &table->offset_end, &error);
    if (err != PYR_OK || table->offset_end != batch_offset_end(header)) {
        world_violate(world, "node %d log %u: its table at %" PRId64 ": %s",
                      table->replica->node + 1, table->replica->log, table->offset_end,
                      err == PYR_OK ? "offset differs from the end of the batch" : error.message);
        return false;
    }
    changes_compare(world, table);
    return !world->is_over;
}

/* -- Saving -- */

static void save_end(struct replica_table *table)
{
    kv_snapshot_writer_close(&table->saver);
    kv_table_remove_reader(table->table, table->saver_seat);
    table->saver_seat = nullptr;
}

static void save_step(struct world *world, struct replica_table *table)
{
    struct pyr_error error = {0};
    enum pyr_err err = PYR_OK;
    bool is_over = false;
    if (!table->saver_seat) {
        table->saver_seat = kv_table_add_reader(table->table);
        err = kv_snapshot_writer_open(&table->saver, table->table, table->saver_seat, TABLE_PATH,
                                      &error);
        table->saver.block.count = BLOCK_SMALL;
    } else {
        err = kv_snapshot_writer_step(&table->saver, &is_over, &error);
    }
    if (err == PYR_OK && is_over) {
        const struct kv_snapshot_position place = {.log = table->replica->partition->id,
                                                   .offset_start = table->offset_first,
                                                   .offset = table->saver.offset,
                                                   .offset_end = table->offset_end};
        err = kv_snapshot_writer_finish(&table->saver, &place, &error);
        save_end(table);
    }
    if (err != PYR_OK) {
        world_violate(world, "node %d log %u: cannot save the table: %s", table->replica->node + 1,
                      table->replica->log, error.message);
    }
}

/* -- Table lifecycle -- */

/* Free the table without saving it. */
static void table_drop(struct replica_table *table)
{
    if (table->saver_seat) {
        save_end(table);
    }
    kv_table_destroy(table->table);
    table->table = nullptr;
}

/* Simulate a node restart: only the table's snapshot file survives. */
static void table_crash(struct world *world, struct replica_table *table)
{
    uint64_t seed = prng_next(&world->tables->prng);
    struct sim_disk *image =
        table->disk ? sim_disk_crash(table->disk, SIM_CRASH_RANDOM, seed) : sim_disk_create();
    table_drop(table);
    sim_destroy(table->sim);
    sim_disk_destroy(table->disk);
    table->disk = image;
    table->sim = sim_create(&(struct sim_options){.disk = image, .seed = seed});
    table->incarnation = world->nodes[table->replica->node].incarnation;
    table->is_saved = prng_below(&world->tables->prng, 4) < LOAD_OF_FOUR;
    table->wanted_end = 0;
}

static void table_create(struct world *world, struct replica_table *table, uint64_t seed)
{
    const struct kv_table_options options = {.io = sim_io(table->sim),
                                             .seed = seed,
                                             .bytes_max = TABLE_BYTES_MAX,
                                             .is_ordered = table->replica->node % 2 == 0};
    enum pyr_err err = kv_table_create(&options, &table->table, nullptr);
    ASSERT(err == PYR_OK);
    table->seat = kv_table_add_reader(table->table);
    table->offset_first = table->offset_end = table->replica->partition->offset_start;
    table->offset_whole = 0;
    table->cleaned_to = INT64_MAX;
    table->change_next = 0;
    memset(table->newest, 0, sizeof table->newest);
    world_count(world, WORLD_COUNT_tables);
}

/* Load the table from @loader, unless the snapshot is outside the log's committed range. */
static void table_load(struct world *world,
                       struct replica_table *table,
                       struct kv_snapshot_reader *loader)
{
    const struct partition *partition = table->replica->partition;
    const struct kv_snapshot_position *place = &loader->header.position;
    struct pyr_error error = {0};
    if (place->offset < partition->offset_start) {
        table_create(world, table, prng_next(&world->tables->prng));
        return;
    }
    if (place->offset_end > partition->offset_committed) {
        table->wanted_end = place->offset_end;
        return;
    }
    table_create(world, table, loader->header.seed);
    if (kv_snapshot_reader_load(loader, table->table, &error) != PYR_OK) {
        world_violate(world, "node %d log %u: cannot load the table snapshot: %s",
                      table->replica->node + 1, table->replica->log, error.message);
    }
    table->offset_first = place->offset_start;
    table->offset_end = place->offset;
    table->offset_whole = place->offset_end;
    table->cleaned_to = 0;
    world_count(world, WORLD_COUNT_tables_loaded);
}

static void table_make(struct world *world, struct replica_table *table)
{
    struct kv_snapshot_reader loader;
    if (table->wanted_end > table->replica->partition->offset_committed) {
        return;
    }
    if (table->is_saved &&
        kv_snapshot_reader_open(&loader, sim_io(table->sim), TABLE_PATH, nullptr) == PYR_OK) {
        table_load(world, table, &loader);
        kv_snapshot_reader_close(&loader);
        return;
    }
    table_create(world, table, prng_next(&world->tables->prng));
}

void tables_check(struct world *world, struct world_replica *replica)
{
    const struct world_node *node = &world->nodes[replica->node];
    /* Other checks detect corruption. */
    if (!world->tables || world->is_over || node->is_damaged) {
        return;
    }
    struct replica_table *table = &world->tables->tables[replica->node][replica->log];
    const struct partition *partition = replica->partition;
    table->replica = replica;
    if (table->incarnation != node->incarnation) {
        table_crash(world, table);
    }
    if (table->table && table->offset_end < partition->offset_start) {
        table_drop(table);
        table_create(world, table, prng_next(&world->tables->prng));
    }
    bool is_new = !table->table;
    if (is_new) {
        table_make(world, table);
    }
    if (!table->table || table->offset_end >= partition->offset_committed) {
        return;
    }
    struct apply_ctx apply_ctx = {world, table};
    int64_t cleaned_end = segment_log_cleaned_end(partition->segments);
    table->cleaned_end = cleaned_end > table->cleaned_end ? cleaned_end : table->cleaned_end;
    bool is_read = read_continue(world, replica, table->offset_end, &table->cleaned_to, apply_batch,
                                 &apply_ctx);
    if (table->cleaned_to < 0) {
        world_count(world, WORLD_COUNT_readers_restarted);
        table_drop(table);
        table_create(world, table, prng_next(&world->tables->prng));
        is_read = read_continue(world, replica, table->offset_end, &table->cleaned_to, apply_batch,
                                &apply_ctx);
    }
    if (!is_read) {
        world_violate(world,
                      "node %d log %u: a reader from the log start cannot continue at %" PRId64,
                      replica->node + 1, replica->log, table->offset_end);
        return;
    }
    table->offset_end = partition->offset_committed; /* The log may end with a gap. */
    changes_compare(world, table);
    struct prng *prng = &world->tables->prng;
    if (!world->is_over && (is_new || prng_below(prng, WHOLE_ONE_IN) == 0)) {
        table_compare(world, table);
    }
    if (!world->is_over && (table->saver_seat || prng_below(prng, SAVE_ONE_IN) == 0)) {
        save_step(world, table);
    }
}

void tables_compare(struct world *world, const struct world_replica *replica)
{
    if (!world->tables || world->is_over) {
        return;
    }
    struct replica_table *table = &world->tables->tables[replica->node][replica->log];
    bool is_there = table->table && table->offset_end == replica->partition->offset_committed;
    if (is_there) {
        table_compare(world, table);
    } else if (!world->nodes[replica->node].is_damaged) {
        world_violate(world, "node %d log %u: the table is missing or behind at the end of the run",
                      replica->node + 1, replica->log);
    }
}

void tables_init(struct world *world)
{
    if (world->options->keys == 0) {
        return;
    }
    world->tables = calloc(1, sizeof *world->tables);
    ASSERT(world->tables);
    world->tables->prng = prng_of(world->options->seed, 9);
}

void tables_deinit(struct world *world)
{
    if (!world->tables) {
        return;
    }
    for (uint32_t log = 0; log < WORLD_LOGS_MAX; log++) {
        for (int32_t node = 0; node < WORLD_NODES_MAX; node++) {
            struct replica_table *table = &world->tables->tables[node][log];
            table_drop(table);
            sim_destroy(table->sim);
            sim_disk_destroy(table->disk);
        }
        free(world->tables->histories[log].changes);
    }
    free(world->tables);
}
