/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-load --tune: measures configurations for tune_search.h, and writes the result.
 *
 * Each run is a child process with a new cluster and an ordinary load run, which saves its result
 * in the scratch directory. The parent can thus end a run at any time by killing the child.
 */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/time_units.h"
#include "cli/common/config_args.h"
#include "cli/common/terminal.h"
#include "load/compare.h"
#include "load/progress.h"
#include "load/report_files.h"
#include "load/run.h"
#include "load/tune_search.h"
#include "server/dev_cluster.h"
#include "server/process/resources.h"

enum { POLL_MS = 20 };

struct tuner {
    struct cli_session *session;
    struct load_options *options;
    struct tune_search search;
    char paths[2][PATH_MAX + 64]; /* Temporary values. */
    char dir[PATH_MAX];
    uint64_t start_ns;
    int signal_fd;
    int signal;
};

static void node_failed(void *)
{
    (void)fputs("pyralog-load: a temporary node failed; check the disk of --scratch\n", stderr);
    _exit(1);
}

static enum pyr_err child_run(struct tuner *tuner,
                              const struct config *config,
                              const char *text,
                              struct pyr_error *reterr)
{
    /* The nodes must not use the files and services of the real ones. */
    static const char *const isolated[] = {"tls.cert_file=",       "tls.key_file=",
                                           "tls.ca_file=",         "tls.require_client_cert=false",
                                           "auth.enabled=false",   "auth.admin_password_file=",
                                           "log.audit_file=",      "tracing.otlp_url=",
                                           "profiling.directory=", "profiling.url=",
                                           "storage.wal.dir=",     "storage.must_exist=false"};
    if (chdir(tuner->dir) != 0 || !freopen("node.json", "w", stdout) || fputs(text, stdout) < 0 ||
        fflush(stdout) != 0 || !freopen("/dev/null", "w", stdout)) {
        return err_set_errno(reterr, errno, "write to '%s'", tuner->dir);
    }
    const struct dev_cluster_options nodes = {.dir = "data",
                                              .file = "node.json",
                                              .nodes = config->topic.replication_factor,
                                              .port = -1,
                                              .defaults = (const char *const[]){nullptr},
                                              .assignments = isolated,
                                              .assignment_count = COUNT_OF(isolated),
                                              .failed = node_failed};
    struct dev_cluster *cluster = nullptr;
    TRY(dev_cluster_start(&nodes, &cluster, reterr));
    struct load_options *options = tuner->options;
    (void)snprintf(tuner->paths[0], sizeof tuner->paths[0], "%d.json", tuner->search.run_count);
    options->reports = (struct args_list){.texts = {tuner->paths[0]}, .count = 1};
    options->cluster = dev_cluster_client_address(cluster, 0);
    options->profile = (struct client_profile){.addresses = options->cluster};
    options->is_quiet = true;
    return load_run(tuner->session, reterr);
}

/* Return whether @child succeeded. A signal uses up the remaining time, which ends the search. */
static bool child_wait(struct tuner *tuner, pid_t child)
{
    struct tune_search *search = &tuner->search;
    int status = 1;
    while (waitpid(child, &status, WNOHANG) == 0) {
        if (poll(&(struct pollfd){.fd = tuner->signal_fd, .events = POLLIN}, 1, POLL_MS) > 0) {
            tuner->signal = watch_signal_read(tuner->signal_fd);
        }
        search->elapsed_ns = load_now_ns() - tuner->start_ns;
        if (tuner->signal || search->elapsed_ns >= search->limit_ns) {
            search->elapsed_ns = search->limit_ns;
            (void)kill(child, SIGKILL);
        }
    }
    return status == 0;
}

static const char *result_path(struct tuner *tuner, int slot, int run)
{
    (void)snprintf(tuner->paths[slot], sizeof tuner->paths[slot], "%s/%d.json", tuner->dir, run);
    return tuner->paths[slot];
}

static double measure_config(struct tune_search *search,
                             const struct config *config,
                             const char *text)
{
    struct tuner *tuner = search->ctx;
    const struct load_options *options = tuner->options;
    struct pyr_error error;
    bool shows_progress = !options->is_quiet && terminal_can_redraw(stderr);
    (void)fflush(stdout);
    if (shows_progress) {
        (void)fprintf(stderr, "  %" PRIu64 " s, run %d: %s ", search->elapsed_ns / NS_PER_S,
                      search->run_count + 1, search->step);
    }
    pid_t child = fork();
    if (child == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        enum pyr_err err = child_run(tuner, config, text, &error);
        _exit(err == PYR_OK ? tuner->session->status : args_fail(&load_command, &error));
    }
    struct saved_result result = {.name = nullptr};
    double score = 0;
    if (child > 0 && child_wait(tuner, child) &&
        saved_result_read(result_path(tuner, 0, search->run_count), &result, &error) == PYR_OK) {
        score = saved_result_score(&result, options->tune == LOAD_GOAL_LATENCY);
    }
    saved_result_free(&result);
    (void)snprintf(tuner->paths[0], sizeof tuner->paths[0], "%s/data", tuner->dir);
    dev_cluster_remove_dir(tuner->paths[0]);
    (void)fputs(shows_progress ? "\r\033[K" : "", stderr);
    return score;
}

static void print_row(struct tune_search *search, const struct tune_comparison *result)
{
    static const char *const verdicts[] = {[TUNE_BETTER] = "better",
                                           [TUNE_NO_GAIN] = "no reliable gain",
                                           [TUNE_WEAKER] = "skipped: weakens durability",
                                           [TUNE_FAILED] = "a run failed",
                                           [TUNE_NO_TIME] = "skipped: time limit"};
    const struct tuner *tuner = search->ctx;
    char figures[64] = "";
    if (result->pair_count > 0) {
        (void)snprintf(figures, sizeof figures, "%.2fx  %3d of %2d",
                       result->pairs[(result->pair_count - 1) / 2].gain, result->wins,
                       result->pair_count);
    }
    if (!tuner->signal) {
        (void)printf("%-47s%19s  %s\n", search->step, figures, verdicts[result->verdict]);
    }
}

/* Create the scratch directory, which must not be inside the node's directory @data. */
static enum pyr_err make_scratch(struct tuner *tuner, const char *data, struct pyr_error *reterr)
{
    const char *base = tuner->options->scratch ? tuner->options->scratch : ".";
    struct stat stats[2];
    if (realpath(base, tuner->paths[0]) && realpath(data, tuner->paths[1])) {
        size_t bytes = strlen(tuner->paths[1]);
        if (strncmp(tuner->paths[0], tuner->paths[1], bytes) == 0 &&
            strcspn(tuner->paths[0] + bytes, "/") == 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--scratch: '%s' is in the data directory; choose one outside it", base);
        }
    }
    if (!stat(base, &stats[0]) && !stat(data, &stats[1]) && stats[0].st_dev != stats[1].st_dev) {
        (void)printf("warning: --scratch '%s' is not on the file system of '%s'\n", base, data);
    }
    (void)snprintf(tuner->dir, sizeof tuner->dir, "%s/pyralog-tune-XXXXXX", base);
    if (!mkdtemp(tuner->dir)) {
        tuner->dir[0] = '\0';
        return err_set_errno(reterr, errno, "--scratch: create a directory in '%s'", base);
    }
    return PYR_OK;
}

static enum pyr_err prepare(struct tuner *tuner, struct pyr_error *reterr)
{
    const char *path = tuner->options->config;
    struct settings *settings = nullptr;
    enum pyr_err err = settings_load(&(struct settings_sources){.file = path}, &settings, reterr);
    if (err == PYR_OK) {
        err = make_scratch(tuner, settings->loaded.config.node.data_dir, reterr);
    }
    settings_free(settings);
    TRY(err);
    char empty[] = "{}\n";
    FILE *file = path ? fopen(path, "re") : fmemopen(empty, strlen(empty), "r");
    if (!file) {
        return err_set_errno(reterr, errno, "--config: open the file");
    }
    size_t bytes = fread(tuner->search.original.text, 1, CONFIG_FILE_BYTES_MAX, file);
    int errnum = bytes < CONFIG_FILE_BYTES_MAX && ferror(file) ? errno : 0;
    (void)fclose(file);
    TRY(err_check_errno(reterr, errnum, "--config: read the file"));
    return results_prepare(tuner->options, reterr);
}

/* Report the confirmation's median pair of runs, or the first run if nothing has changed. */
static enum pyr_err report(struct tuner *tuner, bool is_better, struct pyr_error *reterr)
{
    const struct tune_search *search = &tuner->search;
    const struct tune_pair *pairs = search->confirmation.pairs;
    const struct tune_pair *median = &pairs[(TUNE_CONFIRM_PAIRS - 1) / 2];
    struct load_options *options = tuner->options;
    options->compared[0] = result_path(tuner, 0, is_better ? median->runs[0] : 0);
    options->compared[1] = is_better ? result_path(tuner, 1, median->runs[1]) : nullptr;
    (void)printf("\n");
    TRY(results_compare(tuner->session, reterr));
    if (!is_better) {
        (void)printf("no change: no gain stood out from the noise\n");
        return PYR_OK;
    }
    (void)printf("\nconfirmed: %.2f times better (98%% confidence interval: %.2f to %.2f)\n",
                 median->gain, pairs[1].gain, pairs[TUNE_CONFIRM_PAIRS - 2].gain);
    bool is_weaker = tune_is_weaker(&search->original.loaded.config, &search->best.loaded.config);
    (void)printf("durability is %s: ", is_weaker ? "WEAKER" : "not weakened");
    config_args_describe(&search->best.loaded.config);
    return PYR_OK;
}

static enum pyr_err tune(struct tuner *tuner, FILE *output, struct pyr_error *reterr)
{
    const struct load_options *options = tuner->options;
    struct tune_search *search = &tuner->search;
    search->limit_ns = (uint64_t)options->time_limit_ns;
    search->may_weaken = options->may_weaken;
    search->is_table = options->table > 0;
    search->only = options->only;
    search->ctx = tuner;
    search->measure = measure_config;
    search->tried = print_row;
    TRY(prepare(tuner, reterr));
    (void)printf("tuning %s for up to %s in %s\n\n%-51sGAIN  PAIRS WON  RESULT\n",
                 options->tune == LOAD_GOAL_LATENCY ? "p99 latency" : "throughput",
                 format_span(search->limit_ns / NS_PER_MS).text, tuner->dir, "SETTING");
    enum tune_verdict verdict = tune_search_run(search);
    (void)fflush(stdout);
    if (verdict == TUNE_NO_TIME || tuner->signal) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "too little time for a result; raise --time-limit or lower --duration");
    }
    if (verdict == TUNE_FAILED) {
        return err_set(reterr, PYR_ERR_FAILED, "%s: a run failed or measured no records",
                       search->step);
    }
    TRY(report(tuner, verdict == TUNE_BETTER, reterr));
    if (fputs(search->best.text, output) < 0 || fflush(output) != 0) {
        return err_set_errno(reterr, errno, "--output: write '%s'", options->output);
    }
    (void)printf("wrote the configuration to %s\n", options->output);
    return PYR_OK;
}

enum pyr_err load_tune(struct cli_session *session, struct pyr_error *reterr)
{
    struct load_options *options = session->options;
    int signal_fd = watch_signals_block();
    struct tuner *tuner = calloc(1, sizeof *tuner);
    FILE *output = tuner ? fopen(options->output, "wxe") : nullptr;
    if (!output) {
        int errnum = errno;
        free(tuner);
        return err_set_errno(reterr, errnum, "--output: create the new file '%s'", options->output);
    }
    tuner->session = session;
    tuner->options = options;
    tuner->signal_fd = signal_fd;
    tuner->start_ns = load_now_ns();
    enum pyr_err err = tune(tuner, output, reterr);
    (void)fclose(output);
    if (err != PYR_OK) {
        (void)unlink(options->output);
    }
    dev_cluster_remove_dir(tuner->dir);
    if (tuner->signal) {
        watch_signal_die(tuner->signal);
    }
    free(tuner);
    return err;
}
