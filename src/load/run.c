/* SPDX-License-Identifier: Apache-2.0 */
#include "load/run.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/common/terminal.h"
#include "load/progress.h"
#include "load/report.h"
#include "load/report_files.h"
#include "load/workers.h"

struct run {
    struct load_options options;
    struct load_stats *stats;
    struct load_workers workers;
    struct load_result *result;
    struct acks acks;
    struct verify_report verify;
    struct soak *soak;
    const struct kv_result *table;
    bool has_verified;
    int signal_fd;
    int ack_fd;
};

/* Open the acknowledgement log, and write its header if the file is new. The caller must close
 * *@ret_fd, even after an error. */
static enum pyr_err ack_file_open(const char *path, int *ret_fd, struct pyr_error *reterr)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0) {
        return err_set_errno(reterr, errno, "--ack-file: open '%s'", path);
    }
    *ret_fd = fd;
    struct stat stat;
    bool has_header = fstat(fd, &stat) == 0 && S_ISREG(stat.st_mode) && stat.st_size > 0;
    size_t bytes = strlen(ACKS_HEADER);
    if (!has_header && write(fd, ACKS_HEADER, bytes) != (ssize_t)bytes) {
        return err_set_errno(reterr, errno, "--ack-file: write '%s'", path);
    }
    return PYR_OK;
}

/* Start the workers and monitor them until they finish. The first signal asks them to stop. */
static enum pyr_err run_workers(struct run *run, struct pyr_error *reterr)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return err_set_errno(reterr, errno, "make a pipe");
    }
    run->workers.done_fd = ends[1];
    const struct load_watch watch = {
        .options = &run->options,
        .stats = run->stats,
        .result = run->result,
        .fd = ends[0],
        .signal_fd = run->signal_fd,
        .deadline_ns = UINT64_MAX,
        .shows_progress = !run->options.is_quiet && terminal_can_redraw(stderr),
    };
    workers_start(&run->workers);
    struct pyr_error error;
    bool is_soak = run->options.is_soak;
    if (is_soak &&
        soak_start(run->soak, &run->options, run->stats, run->workers.target, &error) != PYR_OK) {
        load_stats_fail(run->stats, &error);
        is_soak = false;
    }
    int number = 0;
    enum watch_end end = watch_run(&watch, &number, &error);
    if (end == WATCH_END_SIGNAL) {
        run->result->was_interrupted = true;
        atomic_store(&run->stats->must_stop, true);
        end = watch_run(&watch, &number, &error);
    }
    if (end == WATCH_END_SIGNAL) {
        watch_signal_die(number); /* A second signal kills the process without cleanup. */
    }
    workers_join(&run->workers);
    load_stats_finish(run->stats, run->result);
    if (run->workers.table) {
        run->table = kv_workload_finish(run->workers.table);
    }
    if (is_soak) {
        soak_finish(run->soak, &run->result->tallies[LANE_ROLE_WRITER]);
    }
    (void)close(ends[0]);
    return load_stats_failure(run->stats, reterr) ? reterr->code : PYR_OK;
}

static enum pyr_err run_verify(struct run *run, struct pyr_error *reterr)
{
    const struct load_options *options = &run->options;
    struct load_target *target = run->workers.target;
    struct soak *soak = run->soak;
    TRY(workers_acks(&run->workers, &run->acks, reterr));
    /* Sync first: records that were acknowledged before fsync may not be readable yet. */
    for (uint32_t partition = 0; target->ops->sync && partition < options->partitions;
         partition++) {
        TRY(target->ops->sync(target, partition, reterr));
    }
    /* A soak test completes its pass, and then rereads what retention has kept. */
    if (options->is_soak) {
        soak->scan.target = target;
        soak->scan.is_running = false;
        TRY(workers_acks(&run->workers, &soak->acks, reterr));
        for (uint32_t partition = 0; partition < options->partitions; partition++) {
            TRY(verify_log(&soak->scan, partition, reterr));
        }
    }
    TRY(verify_logs(options, target, &run->acks, run->signal_fd, &run->verify, reterr));
    if (options->is_soak && verify_has_passed(&run->verify)) {
        run->verify = soak->verify;
        run->verify.duration_ns = load_now_ns() - run->stats->start_ns;
    }
    run->has_verified = true;
    return PYR_OK;
}

static enum pyr_err run_all(struct run *run, struct pyr_error *reterr)
{
    struct load_options *options = &run->options;
    TRY(results_prepare(options, reterr));
    TRY(load_stats_create(options, &run->stats, reterr));
    run->result = calloc(1, sizeof *run->result);
    run->soak = calloc(1, sizeof *run->soak);
    if (!run->result || !run->soak) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the latency histograms");
    }
    TRY(workers_open(options, run->stats, &run->workers, reterr));
    if (run->workers.table) {
        TRY(kv_workload_fill(run->workers.table, run->signal_fd, reterr));
    }
    if (options->ack_file) {
        TRY(ack_file_open(options->ack_file, &run->ack_fd, reterr));
        run->workers.ack_fd = run->ack_fd;
    }
    TRY(run_workers(run, reterr));
    /* Skip verification if the user stopped the run while appends were unacknowledged: the cluster
     * may be unresponsive. */
    bool is_stuck = run->result->was_interrupted && atomic_load(&run->stats->unacknowledged) > 0;
    if (!options->must_verify || is_stuck) {
        return PYR_OK;
    }
    return run_verify(run, reterr);
}

/* Return whether anything was measured. An empty report would only hide the error. */
static bool result_has_records(const struct load_result *result)
{
    return result && (result->tallies[LANE_ROLE_WRITER].records > 0 ||
                      result->tallies[LANE_ROLE_READER].records > 0);
}

static struct load_report report_of(const struct run *run)
{
    const struct load_options *options = &run->options;
    return (struct load_report){
        .options = options,
        .result = run->result,
        .stats = run->stats,
        .table = run->table,
        .recovery = options->cluster || run->table ? nullptr : &run->stats->recovery,
        .verify = run->has_verified ? &run->verify : nullptr,
        .soak = options->must_verify ? run->soak : nullptr,
    };
}

/* Print and write the results of @run, and set the exit status. */
static enum pyr_err run_report(const struct run *run,
                               bool is_complete,
                               int *ret_status,
                               struct pyr_error *reterr)
{
    const struct load_options *options = &run->options;
    const struct load_report report = report_of(run);
    report_print(&report);
    TRY(results_write(&report, reterr));
    int status = run->result->was_interrupted ? 1 : 0;
    if (options->baseline && is_complete && status == 0) {
        TRY(results_check_baseline(&report, &status, reterr));
    }
    status = strcmp(soak_verdict(run->soak), "failed") == 0 ? SOAK_STATUS_FAILED : status;
    bool has_failed = report.verify && !verify_has_passed(report.verify);
    *ret_status = has_failed ? err_exit_status(PYR_ERR_CORRUPT) : status;
    return PYR_OK;
}

static void run_close(struct run *run)
{
    workers_close(&run->workers);
    if (run->ack_fd >= 0) {
        (void)close(run->ack_fd);
    }
    acks_deinit(&run->acks);
    soak_destroy(run->soak);
    free(run->result);
    load_stats_destroy(run->stats);
}

enum pyr_err load_measure(const struct load_options *options,
                          int signal_fd,
                          struct load_summary *ret_summary,
                          struct pyr_error *reterr)
{
    struct run run = {.options = *options,
                      .signal_fd = signal_fd,
                      .ack_fd = -1,
                      .workers = {.ack_fd = -1}};

    enum pyr_err err = run_all(&run, reterr);
    if (err == PYR_OK && run.result && run.result->was_interrupted) {
        err = err_set(reterr, PYR_ERR_FAILED, "interrupted");
    } else if (err == PYR_OK && run.result) {
        ASSERT(run.stats);
        enum lane_role role = options->mode == LOAD_MODE_READ ? LANE_ROLE_READER : LANE_ROLE_WRITER;
        const struct load_totals *tally = &run.result->tallies[role];
        const struct load_report report = report_of(&run);
        *ret_summary = (struct load_summary){
            .description = run.stats->description,
            .records_per_second = tally_rate(tally, tally->records),
            .p50_ns = histogram_percentile(&tally->latency, 50),
            .p99_ns = histogram_percentile(&tally->latency, 99),
        };
        err = results_write(&report, reterr);
    }
    run_close(&run);
    return err;
}

enum pyr_err load_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct load_options *options = session->options;
    struct run run = {.options = *options, .ack_fd = -1, .workers = {.ack_fd = -1}};

    run.signal_fd = watch_signals_block();
    enum pyr_err err = run_all(&run, reterr);
    if (err == PYR_OK && run.result) {
        err = run_report(&run, true, &session->status, reterr);
    } else if (result_has_records(run.result)) {
        IGNORE_ERROR(run_report(&run, false, &session->status, nullptr),
                     "the error of the run is returned");
    }
    run_close(&run);
    return err;
}

enum pyr_err load_verify_against(struct cli_session *session, struct pyr_error *reterr)
{
    const struct load_options *options = session->options;
    struct acks acks = {.rows = nullptr};
    struct pyr_recovery recovery = {.partitions = 0};
    struct verify_report verify = {.records = 0};

    int signal_fd = watch_signals_block();
    enum pyr_err err = acks_read(&acks, options->verify_against, reterr);
    if (err == PYR_OK) {
        err = verify_target(options, &acks, signal_fd, &recovery, &verify, reterr);
    }
    acks_deinit(&acks);
    TRY(err);
    report_print(&(struct load_report){.options = options,
                                       .recovery = options->cluster ? nullptr : &recovery,
                                       .verify = &verify});
    if (!verify_has_passed(&verify)) {
        session->status = verify.signal ? 1 : err_exit_status(PYR_ERR_CORRUPT);
    }
    return PYR_OK;
}
