/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-load --demo: write to an embedded log, kill -9 the writer, recover, and verify.
 *
 *     parent                                     child
 *     create a directory and a pipe, fork ---->  opens the store and appends
 *     show progress from shared statistics       writes each acknowledgement to the pipe
 *     after 10 s: kill -9  ------------------->  dies
 *     drain the pipe
 *     open the store, which recovers it
 *     read all records and check them against the acknowledgements
 *
 * The verification does not trust the child: it uses only the acknowledgements that the parent
 * received.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/limits.h"
#include "cli/common/terminal.h"
#include "load/progress.h"
#include "load/report.h"
#include "load/run.h"
#include "load/workers.h"
#include "server/dev_cluster.h"

struct demo {
    struct load_options options;
    char dir[PATH_BYTES_MAX];
    char data[PATH_BYTES_MAX];
    struct load_stats *stats;
    struct load_result *result;
    struct acks acks;
    struct pyr_recovery recovery;
    struct verify_report verify;
    int signal_fd;
    int pipe_fd;
    int signal; /* The signal that interrupted the demo, or 0. */
    pid_t child;
};

/* -- The temporary directory -- */

static enum pyr_err dir_make(struct demo *demo, struct pyr_error *reterr)
{
    const char *base = getenv("TMPDIR");
    base = base && base[0] ? base : "/tmp";
    int bytes = snprintf(demo->dir, sizeof demo->dir, "%s/pyralog-demo-XXXXXX", base);
    if (bytes < 0 || (size_t)bytes + sizeof "/data" > sizeof demo->dir) {
        demo->dir[0] = '\0';
        return err_set(reterr, PYR_ERR_INVALID, "TMPDIR is longer than %d bytes", PATH_BYTES_MAX);
    }
    if (!mkdtemp(demo->dir)) {
        demo->dir[0] = '\0';
        return err_set_errno(reterr, errno,
                             "cannot create a directory in '%s' (set TMPDIR to choose another)",
                             base);
    }
    (void)snprintf(demo->data, sizeof demo->data, "%s/data", demo->dir);
    demo->options.dir = demo->data;
    return PYR_OK;
}

/* -- The child process -- */

/* Append until killed. Errors are reported through the shared statistics. */
[[noreturn]] static void child_main(struct demo *demo, int ack_fd)
{
    struct load_workers workers;
    struct pyr_error error;
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* Never outlive the parent. */
    demo->options.duration_ns = 0; /* No time limit: the child runs until the parent kills it. */
    if (workers_open(&demo->options, demo->stats, &workers, &error) != PYR_OK) {
        load_stats_fail(demo->stats, &error);
        _exit(1);
    }
    workers.ack_fd = ack_fd;
    workers_start(&workers);
    workers_join(&workers);
    _exit(1); /* Reached only after a failure, which has been recorded. */
}

static enum pyr_err child_start(struct demo *demo, struct pyr_error *reterr)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return err_set_errno(reterr, errno, "make a pipe");
    }
    /* A larger pipe keeps the writers from blocking on the parent. Failure to resize is
     * harmless. */
    (void)fcntl(ends[1], F_SETPIPE_SZ, 1 << 20);
    (void)fflush(stdout);
    demo->child = fork();
    if (demo->child == 0) {
        (void)close(ends[0]);
        child_main(demo, ends[1]);
    }
    int errnum = errno;
    (void)close(ends[1]);
    demo->pipe_fd = ends[0];
    if (demo->child < 0) {
        return err_set_errno(reterr, errnum, "start a process");
    }
    return PYR_OK;
}

static void child_kill(struct demo *demo)
{
    if (demo->child <= 0) {
        return;
    }
    (void)kill(demo->child, SIGKILL);
    pid_t gone = waitpid(demo->child, nullptr, 0);
    ASSERT(gone == demo->child);
    demo->child = 0;
}

/* -- The steps -- */

static void step(const struct demo *demo, const char *name, const char *text)
{
    if (!demo->options.is_json) {
        (void)printf("\n%s  %s\n", name, text);
        (void)fflush(stdout);
    }
}

/* Let the child append for the configured duration, then kill it. */
static enum pyr_err step_load(struct demo *demo, struct pyr_error *reterr)
{
    const struct load_watch watch = {
        .options = &demo->options,
        .stats = demo->stats,
        .result = demo->result,
        .acks = &demo->acks,
        .fd = demo->pipe_fd,
        .signal_fd = demo->signal_fd,
        .deadline_ns = (uint64_t)(demo->options.warmup_ns + demo->options.duration_ns),
        .shows_progress = !demo->options.is_quiet && terminal_can_redraw(stderr),
    };
    enum watch_end end = watch_run(&watch, &demo->signal, reterr);
    pid_t child = demo->child;
    child_kill(demo);
    if (end == WATCH_END_SIGNAL || end == WATCH_END_ERROR) {
        return end == WATCH_END_SIGNAL ? PYR_OK : reterr->code;
    }
    if (load_stats_failure(demo->stats, reterr)) {
        return reterr->code;
    }
    if (end == WATCH_END_DONE) {
        return err_set(reterr, PYR_ERR_FAILED, "the writer process exited before it was killed");
    }
    TRY(watch_drain(&watch, reterr));
    load_stats_finish(demo->stats, demo->result);
    if (!demo->options.is_json) {
        const struct load_totals *tally = &demo->result->tallies[LANE_ROLE_WRITER];
        report_workload(&demo->options, &demo->stats->description);
        report_tally(tally);
        report_over_time(tally, "records");
        char text[128];
        (void)snprintf(text, sizeof text,
                       "process %ld was killed while appending, after %s records were acknowledged",
                       (long)child, format_count(demo->acks.acked).text);
        step(demo, "kill -9", text);
    }
    return PYR_OK;
}

static enum pyr_err step_verify(struct demo *demo, struct pyr_error *reterr)
{
    TRY(verify_target(&demo->options, &demo->acks, demo->signal_fd, &demo->recovery, &demo->verify,
                      reterr));
    demo->signal = demo->verify.signal;
    ASSERT(demo->verify.records > 0 || demo->acks.acked == 0 || demo->verify.missing > 0 ||
           demo->signal);
    if (demo->signal || demo->options.is_json) {
        return PYR_OK;
    }
    step(demo, "recover", "reopened the store");
    report_recovery(&demo->recovery);
    step(demo, "verify ", "read all records and checked them against the acknowledgements");
    report_verify(&demo->verify);
    bool has_passed = verify_has_passed(&demo->verify);
    (void)printf("\n%s\n", has_passed ? "Passed: no acknowledged record was lost."
                                      : "FAILED: acknowledged records are missing or wrong.");
    return PYR_OK;
}

static enum pyr_err demo_run(struct demo *demo, struct pyr_error *reterr)
{
    char text[PATH_BYTES_MAX + 64];
    TRY(dir_make(demo, reterr));
    TRY(load_stats_create(&demo->options, &demo->stats, reterr));
    demo->result = calloc(1, sizeof *demo->result);
    if (!demo->result) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the latency histograms");
    }
    (void)snprintf(text, sizeof text, "%s of appends by a child process, in %s",
                   format_duration((uint64_t)demo->options.duration_ns).text, demo->data);
    step(demo, "load   ", text);
    TRY(child_start(demo, reterr));
    TRY(step_load(demo, reterr));
    if (demo->signal != 0) {
        return PYR_OK;
    }
    return step_verify(demo, reterr);
}

enum pyr_err load_demo(struct cli_session *session, struct pyr_error *reterr)
{
    const struct load_options *options = session->options;
    struct demo demo = {.options = *options, .pipe_fd = -1};

    demo.signal_fd = watch_signals_block();
    enum pyr_err err = demo_run(&demo, reterr);
    child_kill(&demo);
    if (err == PYR_OK && demo.signal == 0) {
        const struct load_report report = {.options = options,
                                           .result = demo.result,
                                           .stats = demo.stats,
                                           .recovery = &demo.recovery,
                                           .verify = &demo.verify};
        if (options->is_json) {
            report_json(&report, stdout);
        }
        session->status = verify_has_passed(&demo.verify) ? 0 : err_exit_status(PYR_ERR_CORRUPT);
    }
    if (demo.pipe_fd >= 0) {
        (void)close(demo.pipe_fd);
    }
    acks_deinit(&demo.acks);
    free(demo.result);
    load_stats_destroy(demo.stats);
    dev_cluster_remove_dir(demo.dir);
    if (demo.signal) {
        watch_signal_die(demo.signal);
    }
    return err;
}
