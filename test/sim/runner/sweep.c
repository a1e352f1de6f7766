/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a range of seeds: assigns them to workers in order and adds up the results.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "cli/common/terminal.h"
#include "load/progress.h"
#include "load/stats.h"
#include "sim/runner/report.h"
#include "sim/runner/resume.h"
#include "sim/runner/run.h"
#include "sim/runner/seed_options.h"
#include "sim/runner/workers.h"

enum {
    TICK_MS = 200,
    PLAIN_SECONDS = 10,
    SAVE_SECONDS = 2,
    BUILD_BYTES = 128,
    VERDICT_BYTES = 512
};

struct sweep {
    const struct args_command *command;
    const struct sim_options *options;
    struct sim_workers workers;
    struct sim_tally tally;
    struct sim_resume resume; /* Its path is NULL without --resume. */
    int signal_fd;
    bool is_terminal;
    bool was_interrupted;
    bool is_handing_out;
    uint64_t next; /* Next seed to assign, unless already done. */
    uint64_t begin_ns;
    uint64_t done_before;    /* Seeds completed by earlier runs. */
    uint64_t wall_before_ns; /* Elapsed time of earlier runs. */
    uint64_t drawn_ns;       /* When progress was last shown. */
    uint64_t saved_ns;       /* When the totals were last saved. */
    char build[BUILD_BYTES];
    char overrides[SIM_SET_OVERRIDES_BYTES];
};

/* -- Progress -- */

static void progress_print(const struct sweep *sweep, uint64_t now_ns)
{
    const struct sim_tally *tally = &sweep->tally;
    uint64_t asked = sweep->options->seed_last - sweep->options->seed_first + 1;
    double seconds = (double)(now_ns - sweep->begin_ns) / (double)NS_PER_S;
    double done_here = (double)(tally->done - sweep->done_before);
    double pace = seconds > 0 ? done_here / seconds : 0;
    ASSERT(tally->done <= asked);
    double limit = (double)sweep->options->duration_ns / (double)NS_PER_S;
    (void)fprintf(stderr, "%s  %s%s%s seeds  %.1f/s  %" PRIu64 " violated",
                  sweep->is_terminal ? "\r\033[K" : "", format_count(tally->done).text,
                  limit > 0 ? "" : " of ", limit > 0 ? "" : format_count(asked).text, pace,
                  tally->violated);
    if (pace > 0 && (limit <= 0 || seconds < limit)) {
        double rest = (double)(asked - tally->done) / pace;
        unsigned left = (unsigned)(limit > 0 && limit - seconds < rest ? limit - seconds : rest);
        (void)fprintf(stderr, "  %um%02us left", left / 60, left % 60);
    }
    (void)fprintf(stderr, "%s", sweep->is_terminal ? "" : "\n");
}

/* Erase the progress line before printing other output. */
static void progress_clear(const struct sweep *sweep)
{
    ASSERT(sweep->options != nullptr);
    if (sweep->is_terminal && !sweep->options->is_quiet) {
        (void)fprintf(stderr, "\r\033[K");
    }
}

static enum pyr_err save_totals(struct sweep *sweep, uint64_t now_ns, struct pyr_error *reterr)
{
    ASSERT(now_ns >= sweep->begin_ns);
    sweep->saved_ns = now_ns;
    sweep->tally.wall_ns = sweep->wall_before_ns + now_ns - sweep->begin_ns;
    return sweep->resume.path ? sim_resume_write(&sweep->resume, &sweep->tally, reterr) : PYR_OK;
}

/* Show progress and save the totals when each is due. */
static enum pyr_err sweep_tick(struct sweep *sweep, struct pyr_error *reterr)
{
    uint64_t now_ns = load_now_ns();
    uint64_t pause_ns = sweep->is_terminal ? TICK_MS * UINT64_C(1000000) : PLAIN_SECONDS * NS_PER_S;
    ASSERT(now_ns >= sweep->drawn_ns);
    if (!sweep->options->is_quiet && now_ns >= sweep->drawn_ns + pause_ns) {
        sweep->drawn_ns = now_ns;
        progress_print(sweep, now_ns);
    }
    bool is_time = now_ns >= sweep->saved_ns + SAVE_SECONDS * NS_PER_S;
    return is_time ? save_totals(sweep, now_ns, reterr) : PYR_OK;
}

/* -- Seeds -- */

/* Return whether --duration has passed. At least one seed always runs. */
static bool is_out_of_time(const struct sweep *sweep)
{
    uint64_t duration_ns = (uint64_t)sweep->options->duration_ns;
    return duration_ns > 0 && sweep->next > sweep->options->seed_first &&
           load_now_ns() - sweep->begin_ns >= duration_ns;
}

/* Assign seeds to all idle workers. */
static enum pyr_err assign_seeds(struct sweep *sweep, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    struct sim_worker *worker = sim_workers_idle(&sweep->workers);
    while (err == PYR_OK && worker && sweep->is_handing_out) {
        sweep->next = sim_tally_next(&sweep->tally, sweep->next);
        if (sweep->next > sweep->options->seed_last || is_out_of_time(sweep)) {
            sweep->is_handing_out = false;
            break;
        }
        err = sim_workers_assign(&sweep->workers, worker, sweep->next, reterr);
        ASSERT(sweep->next >= sweep->options->seed_first);
        sweep->next++;
        worker = sim_workers_idle(&sweep->workers);
    }
    return err;
}

static void record_outcome(struct sweep *sweep, struct sim_outcome *outcome)
{
    ASSERT(outcome->seed < sweep->next);
    /* A worker that died has not said which simulator it ran. */
    outcome->is_cluster = sim_options_is_cluster(sweep->options, outcome->seed);
    sim_tally_add(&sweep->tally, outcome);
    if (outcome->result.verdict != WORLD_GOOD && sweep->tally.violated <= SIM_VIOLATIONS_KEPT) {
        progress_clear(sweep);
        (void)printf("seed %" PRIu64 ": %s\n", outcome->seed, outcome->result.violation);
        (void)fflush(stdout);
    }
}

static enum pyr_err sweep_run(struct sweep *sweep, struct pyr_error *reterr)
{
    enum pyr_err err = assign_seeds(sweep, reterr);
    while (err == PYR_OK && sim_workers_is_busy(&sweep->workers) && !sweep->was_interrupted) {
        struct sim_outcome outcome;
        ASSERT(sweep->workers.count > 0);
        if (sim_workers_wait(&sweep->workers, sweep->signal_fd, TICK_MS, &outcome)) {
            record_outcome(sweep, &outcome);
            err = assign_seeds(sweep, reterr);
        }
        sweep->was_interrupted = watch_signal_read(sweep->signal_fd) != 0;
        err = err == PYR_OK ? sweep_tick(sweep, reterr) : err;
    }
    progress_clear(sweep);
    struct pyr_error later;
    enum pyr_err kept = save_totals(sweep, load_now_ns(), err == PYR_OK ? reterr : &later);
    return err == PYR_OK ? kept : err;
}

/* Load the results of earlier runs from the resume file. */
static enum pyr_err sweep_resume(struct sweep *sweep, struct pyr_error *reterr)
{
    const struct sim_options *options = sweep->options;
    struct sim_tally *tally = &sweep->tally;
    enum pyr_err err = sweep->resume.path ? sim_resume_read(&sweep->resume, tally, reterr) : PYR_OK;
    if (err != PYR_OK) {
        return err;
    }
    size_t count = tally->range_count;
    bool is_inside = count == 0 || (tally->ranges[0].first >= options->seed_first &&
                                    tally->ranges[count - 1].last <= options->seed_last);
    if (!is_inside) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "--resume: '%s' contains seeds outside --seeds=%s: widen the range or use another file",
            sweep->resume.path, options->seeds);
    }
    sweep->done_before = tally->done;
    sweep->wall_before_ns = tally->wall_ns;
    ASSERT(sweep->done_before == tally->done);
    return PYR_OK;
}

/* -- Setup and final report -- */

static void sweep_init(struct sweep *sweep,
                       const struct args_command *command,
                       const struct sim_options *options)
{
    *sweep = (struct sweep){.command = command,
                            .options = options,
                            .next = options->seed_first,
                            .is_handing_out = true,
                            .is_terminal = terminal_can_redraw(stderr)};
    struct strbuf build = strbuf_of(sweep->build, sizeof sweep->build);
    struct strbuf overrides = strbuf_of(sweep->overrides, sizeof sweep->overrides);
    sim_put_build_id(&build);
    sim_set_put_overrides(command, options, &overrides);
    sweep->resume = (struct sim_resume){options->resume, sweep->build, sweep->overrides};
    sim_tally_init(&sweep->tally);
    sweep->signal_fd = watch_signals_block();
    sweep->begin_ns = load_now_ns();
    sweep->drawn_ns = sweep->begin_ns;
    sweep->saved_ns = sweep->begin_ns;
}

static void sweep_deinit(struct sweep *sweep)
{
    ASSERT(sweep->command != nullptr);
    sim_tally_deinit(&sweep->tally);
    if (sweep->signal_fd >= 0) {
        (void)close(sweep->signal_fd);
    }
}

static void print_begin(const struct sweep *sweep, size_t jobs)
{
    ASSERT(jobs > 0);
    (void)printf("pyralog-sim %s, seeds %" PRIu64, sweep->build, sweep->options->seed_first);
    if (sweep->options->seeds) {
        (void)printf("-%" PRIu64, sweep->options->seed_last);
    } else {
        (void)printf(" and up");
    }
    (void)printf("%s, %zu process%s\n", sweep->overrides, jobs, jobs == 1 ? "" : "es");
    if (sweep->done_before > 0) {
        (void)printf("%" PRIu64 " seeds were already completed\n", sweep->done_before);
    }
    (void)fflush(stdout);
}

/* Print the history of the first failing seed that did not time out. */
static void print_first_violation(const struct sweep *sweep)
{
    const struct sim_tally *tally = &sweep->tally;
    size_t index = 0;
    ASSERT(tally->violation_count <= SIM_VIOLATIONS_KEPT);
    while (index < tally->violation_count &&
           strcmp(tally->violations[index].text, SIM_SLOW_TEXT) == 0) {
        index++;
    }
    if (index < tally->violation_count) {
        (void)printf("\n");
        sim_print_history(sweep->command, sweep->options, tally->violations[index].seed);
        (void)printf("seed %" PRIu64 ": %s\n", tally->violations[index].seed,
                     tally->violations[index].text);
    }
}

/* Print the results, write the report, and return the exit status. */
static int sweep_end(struct sweep *sweep, size_t jobs)
{
    const struct sim_tally *tally = &sweep->tally;
    bool is_timed = sweep->options->duration_ns > 0 && tally->range_count > 0;
    const struct sim_report report = {.tally = &sweep->tally,
                                      .build = sweep->build,
                                      .overrides = sweep->overrides,
                                      .seed_first = sweep->options->seed_first,
                                      .seed_last = is_timed
                                                       ? tally->ranges[tally->range_count - 1].last
                                                       : sweep->options->seed_last,
                                      .is_timed = is_timed,
                                      .jobs = jobs,
                                      .was_interrupted = sweep->was_interrupted};
    struct pyr_error error;
    int status = sim_report_status(&report);
    if (!sweep->was_interrupted) {
        print_first_violation(sweep);
    }
    sim_report_print(&report, stdout);
    const char *path = sweep->options->results;
    if (path && sim_report_write(&report, path, &error) != PYR_OK) {
        (void)args_fail(sweep->command, &error);
        status = 1;
    }
    char line[VERDICT_BYTES];
    struct strbuf verdict = strbuf_of(line, sizeof line);
    sim_report_put_verdict(&verdict, &report);
    ASSERT(verdict.count > 0);
    (void)printf("%s\n", verdict.data);
    return status;
}

int sim_run_sweep(const struct args_command *command, const struct sim_options *options)
{
    struct sweep *sweep = malloc(sizeof *sweep);
    struct pyr_error error;
    ASSERT(sweep);
    sweep_init(sweep, command, options);
    size_t jobs = sim_workers_jobs(options);
    int status = 1;
    enum pyr_err err = sweep_resume(sweep, &error);
    if (err == PYR_OK) {
        print_begin(sweep, jobs);
        sim_workers_init(&sweep->workers, options, jobs);
        err = sweep_run(sweep, &error);
        sim_workers_deinit(&sweep->workers);
    }
    if (err == PYR_OK) {
        status = sweep_end(sweep, jobs);
    } else {
        status = args_fail(command, &error);
    }
    sweep_deinit(sweep);
    free(sweep);
    return status;
}
