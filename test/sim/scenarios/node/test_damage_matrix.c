/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Damages one file of a node, for every combination of the kind of file, the kind of damage, the
 * moment and the size of the cluster. Nothing may be lost while a copy exists, and no person may be
 * needed. Otherwise the node must name the loss, and serve everything else once that is accepted.
 * A node may exit only if it loses a file that it is writing; it is then started again.
 * The nodes report a problem while clients fail, and none once they are all served.
 *
 * The files are those that the workload of damage_fixture.c leaves, and a file of an unknown kind
 * fails the test. Each cell runs in a forked copy of the cluster. PYRALOG_CELLS=PATTERN runs all
 * cells whose name matches, such as '1 own .log *', and prints each result.
 *
 * In one more matrix, the start that repairs the damage runs short of descriptors or disk
 * space, at each of its steps in turn.
 *
 * Covers segment/repair/reconstruct.c, segment/repair/mirror_repair.c,
 * segment/repair/mirror_file.c, segment/state_file.c, partition/cleanup/deleted_files.c
 * and partition/replica/mirror.c.
 */
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "lib/child_exit.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/io/damage.h"
#include "sim/scenarios/node/damage_fixture.h"

enum {
    NAME_BYTES = 96,
    FILES_MAX = 128, /* Of one kind. */
    SCRUB_S = 6,     /* Enough for a pass of the scrub. */
    HEALING_S_MAX = 60,
    START_STEPS_MAX = 500,
    SAMPLE_STEP = 97, /* The default suite runs one in this many cells. */
};

/* -- The dimensions -- */

enum {
    KIND_IS_PAIRED = 1,   /* The node restores the file from its other copy, and logs that. */
    KIND_HAS_RECORDS = 2, /* A single node may have no other copy of some records. */
    KIND_IS_OPTIONAL = 4, /* The file need not exist in every cell. */
    /* Before the checkpoint, a cell damages the newest of these files, and otherwise the oldest. */
    KIND_IS_SERIES = 8,
};

struct file_kind {
    const char *name;
    const char *pattern; /* For the path in the data directory. The first match counts. */
    unsigned flags;
};

static const struct file_kind kinds[] = {
    {"own .log", "__*/*.log", KIND_IS_PAIRED},
    {"own .log.copy", "__*/*.log.copy", KIND_IS_PAIRED | KIND_IS_OPTIONAL},
    {"own .digest", "__*/*.digest", 0},
    {"own .digest.copy", "__*/*.digest.copy", KIND_IS_PAIRED | KIND_IS_OPTIONAL},
    {"own index", "__*/*.*index", 0},
    {"deleted.state", "*-deleted/deleted.state*", 0},
    {"deleted .log", "*-deleted/*.log", KIND_HAS_RECORDS},
    {"deleted metadata", "*-deleted/partition.metadata", 0},
    {"deleted other", "*-deleted/*", 0},
    {"trimmed .log", "topic_left-0/*.log", KIND_HAS_RECORDS | KIND_IS_SERIES},
    {"trimmed .digest", "topic_left-0/*.digest", KIND_IS_SERIES},
    {"compacted .log", "topic_compacted-0/*.log", KIND_HAS_RECORDS | KIND_IS_SERIES},
    {"compacted .digest", "topic_compacted-0/*.digest", KIND_IS_SERIES},
    {"table .log", "topic_table-0/*.log", KIND_HAS_RECORDS | KIND_IS_SERIES},
    {"table .digest", "topic_table-0/*.digest", KIND_IS_SERIES},
    {"tiered .log", "tiered-0/*.log", KIND_HAS_RECORDS | KIND_IS_SERIES},
    {"tiered .digest", "tiered-0/*.digest", KIND_IS_SERIES},
    {"topic index", "*/*.*index", 0},
    {"replica.state", "*/replica.state", KIND_IS_PAIRED},
    {"replica.state.copy", "*/replica.state.copy", KIND_IS_PAIRED},
    {"partition.metadata", "*/partition.metadata", 0},
    {"leader-epoch-checkpoint", "*/leader-epoch-checkpoint", KIND_IS_OPTIONAL},
    {"next.prepared", "*/next.prepared", KIND_IS_OPTIONAL},
    {"table snapshot", "*/table", 0},
    {"wal", "wal/*/*.wal", KIND_IS_SERIES},
    {"temporary", "*/*.@(deleted|cleaned|swap)", KIND_IS_OPTIONAL},
    {"reserved", "*.new", KIND_IS_OPTIONAL},
    {"checkpoint", "wal/*/checkpoint*", 0},
    {"run", "wal/*/run*", 0},
    {"notes", "wal/*/notes", KIND_IS_OPTIONAL},
    {"pyralog.store", "pyralog.store*", 0},
    {"pyralog.node", "pyralog.node*", 0},
    {"pyralog.clock", "pyralog.clock*", 0},
    {"pyralog.peers", "pyralog.peers*", KIND_IS_OPTIONAL},
    {"pyralog.waldir", "wal/pyralog.waldir*", KIND_IS_OPTIONAL},
    {"lock", "?(wal/)lock", KIND_IS_OPTIONAL},
    {"disk-history", "disk-history", KIND_IS_OPTIONAL},
    {"ballast", "ballast", KIND_IS_OPTIONAL},
};

/* The last two apply only to a .log. */
enum damage {
    FLIP,
    BAD_SECTOR,
    ZEROS,
    TRUNCATION,
    DELETION,
    SEGMENT_LOSS, /* All files of the segment are deleted, except for second copies. */
    DIR_LOSS,
    DAMAGES
};

static const char *const damage_names[DAMAGES] = {"flip",   "eio",     "zeros",    "truncate",
                                                  "delete", "segment", "directory"};

/* A clean stop always takes a checkpoint. */
enum moment { RUNNING_BEFORE, CRASHED_BEFORE, RUNNING_AFTER, CRASHED_AFTER, STOPPED, MOMENTS };

static const char *const moment_names[MOMENTS] = {"running-before", "crashed-before",
                                                  "running-after", "crashed-after", "stopped"};

/* What the first starts after the damage lack. */
struct shortage {
    const char *name;
    enum sim_kind kind; /* These operations fail in the damaged file's directory. */
    int error;
};

static const struct shortage shortages[] = {{"descriptors", SIM_OPEN, EMFILE},
                                            {"space", SIM_WRITE, ENOSPC}};

struct cell {
    const struct shortage *shortage; /* May be NULL. */
    const struct file_kind *kind;
    enum damage damage;
    enum moment moment;
    int32_t victim;
    char name[NAME_BYTES];
    char path[PATH_BYTES_MAX];
};

static struct damage_fixture fixture;

/* -- Files -- */

static const struct file_kind *kind_of(const char *path)
{
    /* The files in the WAL directory /wal match like those in /data/wal. */
    bool is_in_data = strncmp(path, "/data/", strlen("/data/")) == 0;
    const char *name = path + strlen(is_in_data ? "/data/" : "/");

    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        if (fnmatch(kinds[index].pattern, name, FNM_EXTMATCH) == 0) {
            return &kinds[index];
        }
    }
    fail_msg("'%s' is a new kind of file; add it to `kinds`", path);
    return nullptr;
}

static int compare_paths(const void *left, const void *right)
{
    return strcmp(left, right);
}

/* Choose a file of the cell's kind that holds data. Unless they are a series, the cells of a kind
 * take turns through them. Returns false if there is none. */
static bool choose_file(struct cell *cell)
{
    static char paths[FILES_MAX][sizeof cell->path];
    struct sim_disk *disk = cluster_sim_disk(fixture.cluster, cell->victim);
    size_t count = 0;

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        CHECK(count < FILES_MAX);
        (void)sim_disk_file(disk, index,
                            (struct bytes_mut){(uint8_t *)paths[count], sizeof paths[0]});
        /* After a crash, the disk may list files of a removed directory, which no path reaches. */
        if (disk_find(disk, paths[count], &(uint32_t){0}) != 0) {
            continue;
        }
        if (kind_of(paths[count]) == cell->kind && sim_damage_used_bytes(disk, paths[count]) > 0) {
            count++;
        }
    }
    if (count == 0) {
        return false;
    }
    qsort(paths, count, sizeof paths[0], compare_paths);
    size_t chosen = (cell->moment * (DAMAGES + 1) + cell->damage) % count;
    if (cell->kind->flags & KIND_IS_SERIES) {
        chosen = cell->moment < RUNNING_AFTER ? count - 1 : 0;
    }
    memcpy(cell->path, paths[chosen], sizeof cell->path);
    return true;
}

static void apply_damage(const struct cell *cell)
{
    static const uint8_t zeros[SECTOR_BYTES];
    struct sim_disk *disk = cluster_sim_disk(fixture.cluster, cell->victim);
    int64_t bytes = sim_damage_used_bytes(disk, cell->path);
    /* The middle of a small .digest is unused, so take its first entry. */
    bool has_entry = strstr(cell->path, ".digest") && bytes > SEGMENT_DIGEST_HEADER_BYTES;
    int64_t position = has_entry ? SEGMENT_DIGEST_HEADER_BYTES : bytes / 2;

    if (cell->damage == FLIP) {
        CHECK(sim_disk_flip(disk, cell->path, position, 3));
    } else if (cell->damage == BAD_SECTOR) {
        CHECK(sim_disk_break_sector(disk, cell->path, position));
    } else if (cell->damage == ZEROS) {
        position -= position % SECTOR_BYTES;
        const struct bytes span = {zeros, (size_t)MIN(bytes - position, SECTOR_BYTES)};
        CHECK(sim_disk_poke(disk, cell->path, position, span));
    } else if (cell->damage == TRUNCATION) {
        CHECK(sim_disk_truncate(disk, cell->path, position));
    } else if (cell->damage == SEGMENT_LOSS) {
        sim_damage_delete_segment(disk, cell->path);
    } else if (cell->damage == DIR_LOSS) {
        sim_damage_delete_parent(disk, cell->path);
    } else {
        sim_damage_delete(disk, cell->path);
    }
}

/* Delete the other copy of the cell's file, so that the node depends on the restored one. */
static void delete_other_copy(const struct cell *cell)
{
    char path[PATH_BYTES_MAX];
    const char *suffix = strstr(cell->path, ".copy");
    int count = suffix ? (int)(suffix - cell->path) : (int)strlen(cell->path);

    (void)snprintf(path, sizeof path, "%.*s%s", count, cell->path, suffix ? "" : ".copy");
    sim_damage_delete(cluster_sim_disk(fixture.cluster, cell->victim), path);
}

/* -- One cell -- */

static const char *start_victim(const struct cell *cell)
{
    static struct pyr_error error;

    return cluster_sim_try_start(fixture.cluster, cell->victim, &error) == PYR_OK ? nullptr
                                                                                  : error.message;
}

/* The failure of the next start. */
static struct {
    struct sim_fault fault;
    struct sim *sim;
} injection;

static void inject_shortage(struct sim *sim)
{
    injection.sim = sim;
    sim_fault_add(sim, &injection.fault);
}

static bool has_succeeded(pid_t child)
{
    int status = 0;

    CHECK(child > 0);
    CHECK_INT(waitpid(child, &status, 0), child);
    return WIFEXITED(status) && WEXITSTATUS(status) == EXIT_SUCCESS;
}

/* Start the victim with a shortage at its first step, then at its second, and so on. After a start
 * that fails, the next one continues on the same disk. If a start succeeds despite the shortage, a
 * child process finishes the cell from there. */
static const char *start_with_shortages(const struct cell *cell)
{
    static char dir[PATH_BYTES_MAX];
    static struct pyr_error error;

    (void)snprintf(dir, sizeof dir, "%.*s", (int)(strrchr(cell->path, '/') - cell->path),
                   cell->path);
    for (uint64_t nth = 1;; nth++) {
        injection.fault = (struct sim_fault){.kind = cell->shortage->kind,
                                             .name = dir,
                                             .nth = nth,
                                             .error = cell->shortage->error};
        struct sim_disk *before = sim_disk_copy(cluster_sim_disk(fixture.cluster, cell->victim));
        fixture.on_start = inject_shortage;
        enum pyr_err err = cluster_sim_try_start(fixture.cluster, cell->victim, &error);
        fixture.on_start = nullptr;
        if (err != PYR_OK && nth == START_STEPS_MAX) {
            return error.message;
        }
        if (err != PYR_OK) {
            sim_disk_destroy(before);
            continue;
        }
        sim_faults_clear(injection.sim);
        pid_t child = sim_fault_count(injection.sim) > 0 ? fork() : 0;
        if (child == 0) {
            return nullptr;
        }
        if (!has_succeeded(child)) {
            (void)printf("# the shortage came at step %" PRIu64 "\n", nth);
            return "a start that has survived the shortage has done harm";
        }
        cluster_sim_crash(fixture.cluster, cell->victim);
        cluster_sim_disk_restore(fixture.cluster, cell->victim, before);
        sim_disk_destroy(before);
    }
}

/* Return whether all replicas of the victim work, and with @is_strict also know of no damage. */
static bool is_healed(const struct cell *cell, bool is_strict)
{
    const struct shard *shard =
        broker_storage_shard(cluster_sim_broker(fixture.cluster, cell->victim, 0));

    for (const struct partition *log = shard->partitions; log; log = log->next) {
        const struct replica *replica = log->replica;
        if (!replica || replica->is_config_unknown || replica->failure.code != PYR_OK ||
            (is_strict && replica->damage >= 0)) {
            return false;
        }
    }
    return shard->partition_count > 0;
}

static bool reports_loss(const struct cell *cell)
{
    const struct shard *shard =
        broker_storage_shard(cluster_sim_broker(fixture.cluster, cell->victim, 0));

    for (const struct partition *log = shard->partitions; log; log = log->next) {
        const struct segment_loss *loss = replica_loss(log->replica);
        if (loss && loss->record_count > 0) {
            return true;
        }
    }
    return false;
}

/* Return whether any node reports a problem, which `pyralog why` would list. */
static bool reports_problem(void)
{
    for (int32_t number = 0; number < fixture.nodes; number++) {
        const struct broker_shard *broker = cluster_sim_broker(fixture.cluster, number, 0);
        if (health_problem_count(broker, true) + health_problem_count(broker, false) > 0) {
            return true;
        }
    }
    return false;
}

static const char *await_health(void)
{
    for (int second = 0; reports_problem(); second++) {
        if (second == HEALING_S_MAX) {
            return "all clients are served, but a node still reports a problem";
        }
        cluster_sim_run(fixture.cluster, NS_PER_S);
    }
    return nullptr;
}

/* Let @seconds pass, and wait for the victim to heal. */
static const char *await_healing(const struct cell *cell, int seconds, bool is_strict)
{
    for (int second = 1; second <= HEALING_S_MAX; second++) {
        cluster_sim_run(fixture.cluster, NS_PER_S);
        if (fixture.exit_count > 0) {
            return "a node has exited";
        }
        if (second >= seconds && is_healed(cell, is_strict)) {
            return nullptr;
        }
    }
    return "a replica stays damaged or closed";
}

/* Return whether @cell takes a file away from a running node that is writing to it. */
static bool may_exit(const struct cell *cell)
{
    if (cell->damage < TRUNCATION || !cluster_sim_is_up(fixture.cluster, cell->victim)) {
        return false;
    }
    return cell->damage == DIR_LOSS ||
           cluster_sim_is_writing(fixture.cluster, cell->victim, cell->path);
}

/* Apply the damage, and return once the victim has had the time to find it. */
static const char *strike(struct cell *cell, bool may_lose)
{
    bool must_fail_verify =
        cell->moment == STOPPED && (cell->kind->flags & (KIND_IS_PAIRED | KIND_HAS_RECORDS));
    bool is_exit_allowed = may_exit(cell);

    apply_damage(cell);
    if (must_fail_verify && !damage_fixture_fails_verify(&fixture, cell->victim)) {
        return "'log verify' finds nothing";
    }
    if (is_exit_allowed) {
        cluster_sim_run(fixture.cluster, SCRUB_S * NS_PER_S);
        fixture.exit_count = 0;
    }
    if (is_exit_allowed && cluster_sim_is_up(fixture.cluster, cell->victim)) {
        cluster_sim_crash(fixture.cluster, cell->victim); /* It would exit at the next write. */
    }
    TRY_TEXT(cell->shortage ? start_with_shortages(cell) : nullptr);
    TRY_TEXT(cluster_sim_is_up(fixture.cluster, cell->victim) ? nullptr : start_victim(cell));
    /* In one of the two moments of a running node, writes meet the damage before the scrub does. */
    int seconds = cell->moment == RUNNING_AFTER ? SCRUB_S : 1;
    TRY_TEXT(cell->moment == RUNNING_BEFORE ? nullptr : await_healing(cell, seconds, false));
    TRY_TEXT(damage_fixture_write(&fixture));
    damage_fixture_checkpoint(&fixture);
    return await_healing(cell, SCRUB_S, !may_lose);
}

static bool is_crashed(const struct cell *cell)
{
    return cell->moment == CRASHED_BEFORE || cell->moment == CRASHED_AFTER;
}

/* Return whether @cell cuts off the WAL of a single node after a crash. Even if its segments have
 * all records, the node may then have to report a possible loss. */
static bool raises_suspicion(const struct cell *cell)
{
    bool is_cut = cell->damage == TRUNCATION || cell->damage == DELETION;

    return fixture.nodes == 1 && strcmp(cell->kind->name, "wal") == 0 && is_cut && is_crashed(cell);
}

/* Accept the losses that readers have met. Nothing else may be missing or damaged afterward. */
static const char *accept_losses(const struct cell *cell)
{
    TRY_TEXT(await_healing(cell, SCRUB_S, false));
    if (!reports_problem() && damage_fixture_check(&fixture, false)) {
        return "clients fail, but the node reports no problem";
    }
    TRY_TEXT(damage_fixture_accept_losses(&fixture));
    if (raises_suspicion(cell) && cell->moment != CRASHED_BEFORE) {
        fixture.lost_count = 0; /* A checkpoint has covered every record. */
    }
    fixture.spares_table = false;
    TRY_TEXT(damage_fixture_write(&fixture));
    TRY_TEXT(await_healing(cell, SCRUB_S, true));
    TRY_TEXT(damage_fixture_check(&fixture, false));
    TRY_TEXT(await_health());

    cluster_sim_crash(fixture.cluster, cell->victim);
    TRY_TEXT(start_victim(cell));
    TRY_TEXT(await_healing(cell, 1, true));
    return damage_fixture_check(&fixture, false);
}

/* Check that the repair, or else the knowledge of the damage, survives a crash. */
static const char *crash_after_repair(const struct cell *cell, bool is_paired, bool may_lose)
{
    TRY_TEXT(await_healing(cell, 1, false));
    bool had_loss = reports_loss(cell);
    cluster_sim_crash(fixture.cluster, cell->victim);
    if (is_paired) {
        delete_other_copy(cell);
    }
    TRY_TEXT(start_victim(cell));
    TRY_TEXT(await_healing(cell, 1, !may_lose));
    /* The scrub has not run yet. Recovery may have repaired the damage, however. */
    if (had_loss && !reports_loss(cell) && damage_fixture_check(&fixture, false)) {
        return "the restart has made the node forget the damage";
    }
    return damage_fixture_check(&fixture, may_lose);
}

static const char *run_cell(struct cell *cell)
{
    bool is_only_copy = (cell->kind->flags & KIND_HAS_RECORDS) && fixture.nodes == 1;
    bool may_lose = is_only_copy || raises_suspicion(cell);
    bool is_paired = (cell->kind->flags & KIND_IS_PAIRED) && fixture.nodes == 1;

    if (cell->moment == STOPPED) {
        damage_fixture_shut_down(&fixture, cell->victim);
    } else if (is_crashed(cell)) {
        cluster_sim_crash(fixture.cluster, cell->victim);
    }
    if (!choose_file(cell)) {
        return (cell->kind->flags & KIND_IS_OPTIONAL) ? nullptr : "the workload left no such file";
    }
    /* A table with a gap refuses writes until the loss is accepted. */
    fixture.spares_table = raises_suspicion(cell) ||
                           (is_only_copy && strstr(cell->path, txn_client_topic(SIM_TXN_TABLE)));
    TRY_TEXT(strike(cell, may_lose));
    TRY_TEXT(damage_fixture_check(&fixture, may_lose));
    TRY_TEXT(may_lose ? nullptr : await_health());
    /* Before the checkpoint, WAL replay or a compaction may replace the file without reading it.
     * A start that has failed logs nothing. */
    bool must_log = is_paired && cell->moment >= RUNNING_AFTER && !cell->shortage;
    if (must_log && fixture.repair_count == 0) {
        return "no repair was logged";
    }
    TRY_TEXT(crash_after_repair(cell, is_paired, may_lose));
    if (strstr(cell->path, "-deleted/")) {
        TRY_TEXT(damage_fixture_restore_topic(&fixture));
        TRY_TEXT(await_healing(cell, SCRUB_S, !may_lose));
        TRY_TEXT(damage_fixture_check(&fixture, may_lose));
    }
    return may_lose ? accept_losses(cell) : nullptr;
}

/* Run @cell in a child process, and return whether it has passed. */
static bool cell_passes(struct cell *cell, bool is_verbose)
{
    (void)fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        (void)setenv("CMOCKA_TEST_ABORT", "1", 1); /* A failed check must end this process. */
        const char *failure = run_cell(cell);
        if (failure) {
            (void)printf("# %s: %s: %s\n", cell->name, cell->path, failure);
        }
        (void)fflush(stdout);
        child_exit(failure ? EXIT_FAILURE : EXIT_SUCCESS);
    }
    bool has_passed = has_succeeded(child);
    if (!has_passed || is_verbose) {
        (void)printf("# %s: %s\n", cell->name, has_passed ? "passed" : "failed");
    }
    return has_passed;
}

/* -- The matrix -- */

static bool is_applicable(const struct cell *cell)
{
    bool is_segment_file =
        fnmatch("@(own|trimmed|compacted) .@(log|digest)", cell->kind->name, FNM_EXTMATCH) == 0;
    if (cell->shortage && !is_segment_file) {
        return false;
    }
    if (cell->damage < SEGMENT_LOSS) {
        return true;
    }
    /* A deleted log's directory is the only record of it. A single node keeps both copies of its
     * own state in one directory. */
    bool is_own_state = fixture.nodes == 1 && strcmp(cell->kind->name, "own .log") == 0;
    if (is_own_state || strcmp(cell->kind->name, "deleted .log") == 0) {
        return cell->damage == SEGMENT_LOSS;
    }
    return fnmatch("*.log", cell->kind->name, 0) == 0;
}

/* Run the cells of @moment, or a sample of them. Return how many have failed. */
static uint32_t run_moment(enum moment moment, const struct shortage *shortage)
{
    const char *pattern = getenv("PYRALOG_CELLS");
    size_t count = COUNT_OF(kinds) * DAMAGES;
    bool is_sample = !pattern && case_step() > 1;
    uint32_t failures = 0;

    for (size_t index = 0; index < count; index++) {
        struct cell cell = {.shortage = shortage,
                            .kind = &kinds[index / DAMAGES],
                            .damage = (enum damage)(index % DAMAGES),
                            .moment = moment,
                            .victim = (int32_t)(index % DAMAGES + moment) % fixture.nodes};
        (void)snprintf(cell.name, sizeof cell.name, "%d %s %s %s%s%s", (int)fixture.nodes,
                       cell.kind->name, damage_names[cell.damage], moment_names[moment],
                       shortage ? " " : "", shortage ? shortage->name : "");
        if (!is_applicable(&cell)) {
            continue;
        }
        if (is_sample && (moment * count + index) % SAMPLE_STEP != 0) {
            continue;
        }
        if (!pattern || fnmatch(pattern, cell.name, FNM_EXTMATCH) == 0) {
            failures += !cell_passes(&cell, pattern != nullptr);
        }
    }
    return failures;
}

static void run_matrix(int32_t nodes, uint32_t epochs_max, const char *wal_path)
{
    uint32_t failures = 0;

    damage_fixture_start_with_epochs(&fixture, nodes, epochs_max);
    if (wal_path) {
        damage_fixture_move_wals(&fixture, wal_path);
    }
    CHECK(!damage_fixture_write(&fixture));
    cluster_sim_run(fixture.cluster, 1500 * NS_PER_MS); /* For the flush. */
    for (enum moment moment = 0; moment < MOMENTS; moment++) {
        if (moment == RUNNING_AFTER) {
            damage_fixture_checkpoint(&fixture);
        }
        failures += run_moment(moment, nullptr);
    }
    damage_fixture_stop(&fixture);
    CHECK_INT(failures, 0);
}

/* SEG-20, SEG-21, SEG-22 */
TEST(damage_matrix, one_node)
{
    run_matrix(1, 0, nullptr);
}

SLOW_TEST(damage_matrix, one_node_that_runs_short_during_the_repair)
{
    uint32_t failures = 0;

    damage_fixture_start(&fixture, 1);
    CHECK(!damage_fixture_write(&fixture));
    cluster_sim_run(fixture.cluster, 1500 * NS_PER_MS);
    damage_fixture_checkpoint(&fixture);
    for (size_t index = 0; index < COUNT_OF(shortages); index++) {
        failures += run_moment(STOPPED, &shortages[index]);
    }
    damage_fixture_stop(&fixture);
    CHECK_INT(failures, 0);
}

TEST(damage_matrix, three_nodes)
{
    run_matrix(3, 0, nullptr);
}

SLOW_TEST(damage_matrix, three_nodes_with_forgotten_epochs)
{
    run_matrix(3, 2, nullptr);
}

SLOW_TEST(damage_matrix, one_node_with_a_wal_directory)
{
    run_matrix(1, 0, "/wal");
}

SLOW_TEST(damage_matrix, three_nodes_with_wal_directories)
{
    run_matrix(3, 0, "/wal");
}
