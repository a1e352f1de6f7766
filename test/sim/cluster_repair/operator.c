/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operator, who does only what docs/guides/recovery.md and the nodes' messages advise.
 */
#include <inttypes.h>
#include <stdarg.h>

#include "admin/inspect/verify.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/cluster_repair/internal.h"
#include "sim/io/damage.h"

/* A check of a log takes 10 s if a peer is silent, and the operator must outwait it. */
enum { RECOVERY_SECONDS_MAX = 180, ACCEPT_ATTEMPTS_MAX = 100 };

bool operator_accept_loss(struct run *run, enum sim_txn_log log, bool is_first)
{
    struct wire_message response = {0};
    struct wire_message request = {.kind = WIRE_ACCEPT_LOSS, .as.accept_loss.checks_log = is_first};
    const struct wire_accept_loss_response *loss = &response.as.accept_loss_response;

    if (run->accepts_losses) {
        return true;
    }
    enum pyr_err err = clients_ask(run, log, &request, &request.as.accept_loss.log, &response);
    if (err != PYR_OK) {
        run_trace(run, "ACCEPT the loss in %s: error %d: %.*s", txn_client_topic(log), err,
                  (int)loss->message.count,
                  loss->message.count > 0 ? (const char *)loss->message.data : "");
        return true;
    }
    if (loss->record_count > 0) {
        run_trace(run, "ACCEPT the loss in %s of offsets %" PRId64 " to before %" PRId64,
                  txn_client_topic(log), loss->first, loss->end);
        RUN_COUNT(run, losses_accepted);
        oracle_on_accept(run, log, loss->first, loss->end);
    }
    return !loss->is_damaged;
}

/* -- What is still wrong -- */

/* These functions return false, and describe a problem in @reterr, if there is one. */

__attribute__((format(printf, 2, 3))) static bool complain(struct pyr_error *reterr,
                                                           const char *format,
                                                           ...)
{
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(reterr->message, sizeof reterr->message, format, arguments);
    va_end(arguments);
    return false;
}

static bool check_node(struct run *run, int32_t number, struct pyr_error *reterr)
{
    if (!cluster_sim_is_up(run->cluster, number)) {
        return complain(reterr, "node %d is down: %s", number + 1,
                        run->states[number].refusal.message);
    }
    struct broker_shard *broker = cluster_sim_broker(run->cluster, number, 0);
    for (const struct partition *log = broker_storage_shard(broker)->partitions; log;
         log = log->next) {
        const struct replica *replica = log->replica;
        if (!replica) {
            return complain(reterr, "%s stays closed on node %d", log->name, number + 1);
        }
        if (replica->failure.code != PYR_OK) {
            return complain(reterr, "node %d: %s", number + 1, replica->failure.message);
        }
        if (replica->is_config_unknown) {
            return complain(reterr, "%s lacks its configuration on node %d", log->name, number + 1);
        }
        const struct hosted_partition *hosted = hosted_find(broker, &log->id);
        if (hosted && hosted->salvage.target && replica->damage < 0) {
            return complain(reterr, "%s is still being salvaged on node %d", log->name, number + 1);
        }
        if (replica->damage >= 0) {
            struct pyr_error obstacle = {.message = "the loss is not dropped"};
            IGNORE_ERROR(replica_check_loss(replica, &obstacle), "only its message is needed");
            return complain(reterr, "%s stays damaged on node %d of %d: %s", log->name, number + 1,
                            run->nodes, obstacle.message);
        }
    }
    if (health_problem_count(broker, true) + health_problem_count(broker, false) > 0) {
        const struct failure_series *series = broker->health.series;
        while (series->kind == FAILURE_WARNING && series->cause != CAUSE_DISK_FULL) {
            series++;
        }
        return complain(reterr, "node %d reports a problem: %s: %s", number + 1, series->activity,
                        series->error);
    }
    return true;
}

static bool check_reads(struct run *run, struct pyr_error *reterr)
{
    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        if (!clients_read_all(run, log)) {
            return complain(reterr, "%s cannot be read to its end", txn_client_topic(log));
        }
    }
    return clients_scan_table(run) || complain(reterr, "the table cannot be read");
}

static void note_finding(void *ctx, const void *result)
{
    const struct verify_result *verified = result;

    if (verified->kind == VERIFY_RESULT_FINDING) {
        (void)complain(ctx, "'log verify' finds: %s", verified->as.finding);
    }
}

/* Run `pyralog log verify` on the stopped node @number. */
static bool check_files(struct run *run, int32_t number, struct pyr_error *reterr)
{
    struct sim_disk *disk = sim_disk_copy(cluster_sim_disk(run->cluster, number));
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk});
    struct offline offline;
    struct verify_totals totals = {0};
    char path[PATH_BYTES_MAX];

    /* A node never reads the unused part of its WAL. A bad sector there heals at its next use. */
    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, ".wal")) {
            sim_disk_heal_sector(disk, path);
        }
    }
    enum pyr_err err = offline_open_in(sim_io(sim), "/data", &offline, reterr);
    if (err == PYR_OK) {
        err = offline_verify(&offline, (struct reporter){.ctx = reterr, .on_result = note_finding},
                             &totals, reterr);
        offline_close(&offline);
    }
    sim_destroy(sim);
    sim_disk_destroy(disk);
    return err == PYR_OK && totals.findings == 0;
}

/* -- Recovery -- */

/* The guide: a node does not start if several files of a partition are unreadable. Copy its disk
 * with ddrescue, which writes zeros for the bad sectors. */
static void rescue_disk(struct run *run, int32_t number)
{
    const char *refusal = run->states[number].refusal.message;
    struct sim_disk *disk = sim_disk_copy(cluster_sim_disk(run->cluster, number));
    uint32_t named_count = 0;
    char path[PATH_BYTES_MAX];

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (!sim_damage_rescue(disk, path)) {
            continue;
        }
        *strrchr(path, '/') = '\0';
        if (strstr(refusal, strrchr(path, '/') + 1)) {
            named_count++;
        }
    }
    if (named_count >= 2) {
        run_trace(run, "RESCUE the disk of node %d", number + 1);
        RUN_COUNT(run, disk_rescues);
        cluster_sim_disk_restore(run->cluster, number, disk);
    }
    sim_disk_destroy(disk);
}

static bool check_service(struct run *run, struct pyr_error *reterr)
{
    for (int32_t number = 0; number < run->nodes; number++) {
        if (!faults_start(run, number)) {
            rescue_disk(run, number);
        }
    }
    bool has_aborted = clients_abort_all(run);
    cluster_sim_run(run->cluster, 2 * NS_PER_S);
    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        for (int turn = 0; turn < ACCEPT_ATTEMPTS_MAX; turn++) {
            if (operator_accept_loss(run, log, turn == 0)) {
                break;
            }
            cluster_sim_run(run->cluster, 200 * NS_PER_MS);
        }
    }
    for (int32_t number = 0; number < run->nodes; number++) {
        if (!check_node(run, number, reterr)) {
            return false;
        }
    }
    if (!has_aborted) {
        return complain(reterr, "a producer cannot restart");
    }
    if (!check_reads(run, reterr)) {
        return false;
    }
    return clients_commit_all(run) || complain(reterr, "a transaction fails");
}

/* Wait until the cluster serves everything, has scrubbed all its data, and still does. */
static void await_service(struct run *run)
{
    uint64_t end_ns = cluster_sim_now_ns(run->cluster) + (RECOVERY_SECONDS_MAX * NS_PER_S);
    struct pyr_error problem = {0};

    for (int passed = 0; passed < 2 && !run->is_over;) {
        cluster_sim_run(run->cluster, passed > 0 ? run->scrub_ns + NS_PER_S : 3 * NS_PER_S);
        if (check_service(run, &problem)) {
            passed++;
            continue;
        }
        passed = 0;
        run_trace(run, "not recovered yet: %s", problem.message);
        if (cluster_sim_now_ns(run->cluster) > end_ns) {
            copies_trace_log(run, copies_log_of(problem.message));
            run_violate(run, "the cluster does not recover: %s", problem.message);
        }
    }
}

/* Let each replica serve its own records. */
static void read_from_each_node(struct run *run)
{
    for (int32_t number = 0; number < run->nodes && run->nodes > 1; number++) {
        for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
            clients_move_leader(run, log, number);
        }
        cluster_sim_run(run->cluster, 500 * NS_PER_MS);
        (void)check_reads(run, &(struct pyr_error){0});
    }
}

/* Restart all nodes. Return whether their files were intact. */
static bool restart_and_verify(struct run *run, struct pyr_error *reterr)
{
    bool is_intact = true;

    for (int32_t number = 0; number < run->nodes; number++) {
        faults_take_down(run, number, false);
        if (is_intact && !check_files(run, number, reterr)) {
            run_trace(run, "node %d: %s", number + 1, reterr->message);
            is_intact = false;
        }
    }
    await_service(run);
    return is_intact;
}

void operator_recover(struct run *run)
{
    uint64_t start_ns = cluster_sim_now_ns(run->cluster);
    struct pyr_error finding = {0};

    run_trace(run, "THE FAULTS END");
    for (int32_t number = 0; number < run->nodes; number++) {
        run->states[number].is_full = false;
        cluster_sim_fill_disk(run->cluster, number, UINT64_MAX);
    }
    await_service(run);
    run->result->heal_ns = MAX(run->result->heal_ns, cluster_sim_now_ns(run->cluster) - start_ns);
    read_from_each_node(run);
    /* A node reads some of its small files only when it starts, so the first restart may find
     * damage. The second must not. */
    bool was_intact = restart_and_verify(run, &finding);
    if (!was_intact && !restart_and_verify(run, &finding)) {
        run_violate(run, "damage remains after a restart: %s", finding.message);
    }
    copies_forget_damage(run);
}
