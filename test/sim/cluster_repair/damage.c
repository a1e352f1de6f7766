/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Damages files. Users' topics and the WAL get any amount of damage. The nodes' own state always
 * keeps a copy, because its loss cannot be accepted.
 */
#include "sim/io/damage.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdlib.h>

#include "sim/cluster_repair/internal.h"

/* The last two apply only to a .log. */
enum harm {
    FLIP,
    ZEROS,
    BAD_SECTOR,
    STALENESS,
    TRUNCATION,
    DELETION,
    SEGMENT_LOSS,
    DIR_LOSS,
    HARMS
};

static const char *const harm_names[HARMS] = {
    "flip a bit of", "write zeros to", "break a sector of",  "put back an old version of",
    "truncate",      "delete",         "delete the segment", "delete the directory of"};

struct strike {
    enum harm harm;
    bool includes_index; /* With STALENESS of a .log: put back its .digest too. */
    struct wound wound;
};

/* -- The choice of a place -- */

static const char *draw_pattern(struct run *run)
{
    static const struct {
        uint64_t percent;
        const char *pattern;
    } targets[] = {{45, "/data/topic_*/*.log"},
                   {15, "/data/topic_*/*.digest"},
                   {5, "/data/topic_*/replica.state*"},
                   {5, "/data/topic_*/*"},
                   {12, "/data/wal/*/*.wal"},
                   {5, "/data/__*/*.log*"},
                   {5, "/data/__*/*"},
                   {4, "/data/wal/*/[!0-9]*"},
                   {4, "/data/*"}};

    uint64_t choice = prng_below(&run->prng, 100);
    size_t index = 0;

    for (; choice >= targets[index].percent; index++) {
        choice -= targets[index].percent;
    }
    return targets[index].pattern;
}

static int compare_paths(const void *left, const void *right)
{
    return strcmp(left, right);
}

/* Choose a file that matches @pattern and holds data. Returns false if there is none. */
static bool draw_file(struct run *run, const char *pattern, struct wound *wound)
{
    struct sim_disk *disk = cluster_sim_disk(run->cluster, wound->node);
    size_t count = 0;

    for (size_t index = sim_disk_file_count(disk); index-- > 0 && count < RUN_FILES_MAX;) {
        char *path = run->files[count];
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, PATH_BYTES_MAX});
        if (fnmatch(pattern, path, FNM_PATHNAME) == 0 && sim_damage_used_bytes(disk, path) > 0) {
            count++;
        }
    }
    if (count == 0) {
        return false;
    }
    qsort(run->files, count, PATH_BYTES_MAX, compare_paths);
    memcpy(wound->path, run->files[prng_below(&run->prng, count)], PATH_BYTES_MAX);
    return true;
}

/* Choose a file of the same segment, or else the same log, as an earlier wound. */
static bool draw_neighbor(struct run *run, struct wound *wound)
{
    const char *earlier = run->wounds[prng_below(&run->prng, run->wound_count)].path;
    const char *end = strrchr(earlier, run_chance(run, 60) ? '.' : '/');
    char pattern[PATH_BYTES_MAX + 16];

    if (!end) {
        return false;
    }
    (void)snprintf(pattern, sizeof pattern, "%.*s*%s", (int)(end - earlier) + 1, earlier,
                   run_chance(run, 65) ? "log" : "digest");
    return draw_file(run, pattern, wound);
}

static void draw_harm(struct run *run, struct strike *strike)
{
    static const enum harm harms[] = {FLIP,       FLIP,       FLIP,         ZEROS,
                                      ZEROS,      BAD_SECTOR, BAD_SECTOR,   STALENESS,
                                      TRUNCATION, DELETION,   SEGMENT_LOSS, DIR_LOSS};
    struct wound *wound = &strike->wound;
    int64_t bytes = sim_damage_used_bytes(cluster_sim_disk(run->cluster, wound->node), wound->path);
    bool is_segment = fnmatch("*.log", wound->path, 0) == 0;

    strike->harm = harms[prng_below(&run->prng, COUNT_OF(harms) - (is_segment ? 0 : 2))];
    wound->position = (int64_t)prng_below(&run->prng, (uint64_t)bytes);
    if (fnmatch("*.digest", wound->path, 0) == 0 && run_chance(run, 70)) {
        /* Most of a small index is unused, so aim at its header or its entries. */
        int64_t distance = wound->position % 300;
        wound->position = run_chance(run, 25) ? distance : MAX(bytes - 1 - distance, 0);
    }
    /* An old version of any other file is a rollback, which is not damage that a node repairs. */
    if (strike->harm == STALENESS && fnmatch("/data/*-*/[0-9]*", wound->path, FNM_PATHNAME) != 0) {
        strike->harm = FLIP;
    }
    strike->includes_index = strike->harm == STALENESS && is_segment && wound->position % 2 == 0;
    enum sim_txn_log log = copies_log_of(wound->path);
    bool is_compacted = log == SIM_TXN_COMPACTED || log == SIM_TXN_TABLE;
    wound->undoes_compaction =
        strike->harm == STALENESS && is_segment && is_compacted && run->nodes == 1;
    wound->position_end = INT32_MAX;
    if (strike->harm == FLIP) {
        wound->position_end = wound->position + 1;
    } else if (strike->harm == ZEROS) {
        wound->position -= wound->position % SECTOR_BYTES;
        wound->position_end =
            wound->position + (SECTOR_BYTES * (1 + (int64_t)run_draw_scale(run, 32)));
    } else if (strike->harm == BAD_SECTOR) {
        wound->position -= wound->position % BLOCK_BYTES;
        wound->position_end = wound->position + BLOCK_BYTES;
    } else if (strike->harm != TRUNCATION) {
        wound->position = 0;
    }
}

/* -- Limits -- */

static size_t dir_bytes(const char *path)
{
    return (size_t)(strrchr(path, '/') - path);
}

static bool is_own_state(const char *path)
{
    return copies_log_of(path) == SIM_TXN_LOGS && fnmatch("*.wal", path, 0) != 0;
}

/* Return whether the nodes' own state would still have an intact copy after @strike. */
static bool spares_own_state(const struct run *run, const struct strike *strike)
{
    const struct wound *wound = &strike->wound;
    bool is_replicated = run->nodes > 1 && strstr(wound->path, "/__");

    if (!is_own_state(wound->path)) {
        return true;
    }
    for (const struct wound *other = run->wounds; other < run->wounds + run->wound_count; other++) {
        bool is_same_dir = dir_bytes(other->path) == dir_bytes(wound->path) &&
                           strncmp(other->path, wound->path, dir_bytes(wound->path)) == 0;
        bool is_other_copy = (other->node != wound->node) == is_replicated;
        if (is_own_state(other->path) && is_same_dir && is_other_copy) {
            return false;
        }
    }
    return is_replicated || strike->harm != DIR_LOSS;
}

/* Return whether @strike could pass for a torn write, which no WAL can detect ("What goes
 * unnoticed" in docs/internals/wal.md). */
static bool may_look_torn(struct run *run, const struct strike *strike)
{
    const struct wound *wound = &strike->wound;

    return fnmatch("*.wal", wound->path, 0) == 0 && strike->harm < TRUNCATION &&
           wound->position_end > copies_proven_end(run, wound->node, wound->path);
}

/* Return whether @strike would leave a single node with a .log from before a compaction, and
 * without the index that shows it. Only a start notices that, so the node must be down. */
static bool may_hide_stale_log(const struct run *run, const struct strike *strike)
{
    const struct wound *wound = &strike->wound;
    size_t stem_bytes = strcspn(wound->path, ".");

    for (const struct wound *other = run->wounds; other < run->wounds + run->wound_count; other++) {
        bool is_same_segment = strncmp(other->path, wound->path, stem_bytes) == 0;
        /* Damage from position 0 on includes the loss of the whole segment or directory. */
        bool has_lost_index = strstr(other->path, ".digest") || other->position <= 0;
        bool is_pair = (wound->undoes_compaction && has_lost_index) ||
                       (other->undoes_compaction && strstr(wound->path, ".digest"));
        if (is_same_segment && is_pair) {
            return true;
        }
    }
    return false;
}

/* -- Stale files -- */

void damage_forget_files(struct run *run)
{
    for (int32_t number = 0; number < run->nodes; number++) {
        sim_disk_destroy(run->states[number].earlier);
        run->states[number].earlier = nullptr;
    }
}

void damage_remember_files(struct run *run)
{
    damage_forget_files(run);
    for (int32_t number = 0; number < run->nodes; number++) {
        run->states[number].earlier = sim_disk_copy(cluster_sim_disk(run->cluster, number));
    }
}

/* Return the position at which the file of @wound first differs from its earlier version. Returns
 * INT32_MAX if it has not changed, or did not exist. */
static int64_t find_first_change(struct run *run, const struct wound *wound)
{
    struct bytes_mut old = sim_damage_read(run->states[wound->node].earlier, wound->path);
    struct bytes_mut new =
        sim_damage_read(cluster_sim_disk(run->cluster, wound->node), wound->path);
    size_t same = 0;

    while (same < MIN(old.count, new.count) && old.data[same] == new.data[same]) {
        same++;
    }
    bool has_changed = old.data && same < new.count;
    free(old.data);
    free(new.data);
    return has_changed ? (int64_t)same : INT32_MAX;
}

static void put_back_file(struct run *run, const struct wound *wound)
{
    struct sim_disk *disk = cluster_sim_disk(run->cluster, wound->node);
    struct bytes_mut old = sim_damage_read(run->states[wound->node].earlier, wound->path);

    (void)sim_disk_truncate(disk, wound->path, (int64_t)old.count);
    if (old.count > 0) {
        (void)sim_disk_poke(disk, wound->path, 0, (struct bytes){old.data, old.count});
    }
    free(old.data);
}

/* -- The damage -- */

/* Note the files other than its .log that @strike deletes. */
static void note_deleted_files(struct run *run, const struct strike *strike)
{
    const struct sim_disk *disk = cluster_sim_disk(run->cluster, strike->wound.node);
    const char *path = strike->wound.path;
    size_t count =
        strike->harm == DIR_LOSS ? dir_bytes(path) + strlen("/") : strlen(path) - strlen("log");
    struct wound wound = strike->wound;

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)wound.path, PATH_BYTES_MAX});
        bool has_batches = fnmatch("*.log", wound.path, 0) == 0;
        if (strncmp(wound.path, path, count) == 0 && has_batches && strcmp(wound.path, path) != 0) {
            copies_note_wound(run, wound);
        }
    }
}

static void apply_harm(struct run *run, const struct strike *strike, int64_t bytes)
{
    static const uint8_t zeros[32 * SECTOR_BYTES];
    const struct wound *wound = &strike->wound;
    struct sim_disk *disk = cluster_sim_disk(run->cluster, wound->node);

    if (strike->harm == FLIP) {
        (void)sim_disk_flip(disk, wound->path, wound->position,
                            (uint32_t)prng_below(&run->prng, 8));
    } else if (strike->harm == ZEROS) {
        size_t count = (size_t)(MIN(wound->position_end, bytes) - wound->position);
        (void)sim_disk_poke(disk, wound->path, wound->position, (struct bytes){zeros, count});
    } else if (strike->harm == BAD_SECTOR) {
        (void)sim_disk_break_sector(disk, wound->path, wound->position);
    } else if (strike->harm == STALENESS) {
        put_back_file(run, wound);
    } else if (strike->harm == TRUNCATION) {
        (void)sim_disk_truncate(disk, wound->path, wound->position);
    } else if (strike->harm == DELETION) {
        sim_damage_delete(disk, wound->path);
    } else if (strike->harm == SEGMENT_LOSS) {
        sim_damage_delete_segment(disk, wound->path);
    } else {
        sim_damage_delete_parent(disk, wound->path);
    }
}

static void try_strike(struct run *run, const struct strike *strike)
{
    const struct wound *wound = &strike->wound;
    int64_t bytes = sim_damage_used_bytes(cluster_sim_disk(run->cluster, wound->node), wound->path);
    bool is_up = cluster_sim_is_up(run->cluster, wound->node);

    if (wound->node == run->whole_node) {
        return;
    }
    if (wound->position >= bytes || !spares_own_state(run, strike) || may_look_torn(run, strike) ||
        (is_up && may_hide_stale_log(run, strike))) {
        return;
    }
    run_trace(run, "DAMAGE node %d (%s): %s %s, bytes %" PRId64 " to %" PRId64 " of %" PRId64,
              wound->node + 1, is_up ? "up" : "down", harm_names[strike->harm], wound->path,
              wound->position, MIN(wound->position_end, bytes), bytes);
    run->result->counts[FUZZ_COUNT_damage_flips + (int)strike->harm]++;
    copies_note_wound(run, *wound);
    if (is_up && strike->harm >= STALENESS) {
        run->states[wound->node].may_stop |=
            strike->harm == DIR_LOSS ||
            cluster_sim_is_writing(run->cluster, wound->node, wound->path);
    }
    if (strike->harm >= SEGMENT_LOSS) {
        note_deleted_files(run, strike);
    }
    if (is_up && strike->harm >= DELETION && run_chance(run, 50)) {
        run_trace(run, "  its segment files are closed");
        cluster_sim_close_segments(run->cluster, wound->node);
    }
    apply_harm(run, strike, bytes);
}

void damage_cut_wal(struct run *run, int32_t number)
{
    struct sim_disk *disk = cluster_sim_disk(run->cluster, number);
    struct strike strike = {.harm = DELETION, .wound = {.node = number, .position_end = INT32_MAX}};

    if (!copies_find_newest_wal(run, number, strike.wound.path)) {
        return;
    }
    if (run_chance(run, 50)) {
        strike.harm = TRUNCATION;
        strike.wound.position = (int64_t)prng_below(
            &run->prng, (uint64_t)sim_damage_used_bytes(disk, strike.wound.path));
    }
    try_strike(run, &strike);
    copies_audit(run);
}

/* Put back the earlier .digest beside the .log of @strike, if its node is down. */
static void put_back_index(struct run *run, struct strike strike)
{
    struct wound *wound = &strike.wound;
    char *suffix = strrchr(wound->path, '.');

    memcpy(suffix, ".digest", sizeof ".digest");
    wound->undoes_compaction = false;
    wound->position = find_first_change(run, wound);
    if (!cluster_sim_is_up(run->cluster, wound->node)) {
        try_strike(run, &strike);
    }
}

/* Delete both copies of the snapshot of the log that @strike has hit. */
static void delete_snapshots(struct run *run, const struct strike *strike)
{
    const struct wound *wound = &strike->wound;
    struct sim_disk *disk = cluster_sim_disk(run->cluster, wound->node);

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        struct strike deletion = {.harm = DELETION,
                                  .wound = {.node = wound->node, .position_end = INT32_MAX}};
        char *path = deletion.wound.path;
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, PATH_BYTES_MAX});
        if (strstr(path, "replica.state") &&
            strncmp(path, wound->path, dir_bytes(wound->path)) == 0) {
            try_strike(run, &deletion);
        }
    }
}

void damage_inflict(struct run *run, int32_t number)
{
    struct strike strike = {.wound.node = number};
    bool has_neighbor =
        run->wound_count > 0 && run_chance(run, 35) && draw_neighbor(run, &strike.wound);

    if (!has_neighbor && !draw_file(run, draw_pattern(run), &strike.wound)) {
        return;
    }
    draw_harm(run, &strike);
    copies_audit(run);
    int32_t node_count = run_chance(run, 50) ? 1 : run->nodes;
    for (int32_t turn = 0; turn < node_count; turn++) {
        strike.wound.node = (number + turn) % run->nodes;
        if (strike.harm == STALENESS) {
            strike.wound.position = find_first_change(run, &strike.wound);
        }
        if (turn > 0 && !run_chance(run, 85)) {
            continue;
        }
        try_strike(run, &strike);
        if (run->loses_snapshots && fnmatch("/data/topic_*/*.log", strike.wound.path, 0) == 0) {
            delete_snapshots(run, &strike);
        }
        if (strike.includes_index) {
            put_back_index(run, strike);
        }
    }
    copies_audit(run);
}
