/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog top`: a live view of the cluster.
 *
 * A background thread takes snapshots, and the main thread handles keys and drawing. A snapshot can
 * take seconds when a node is down, so neither input nor exit waits for it.
 */
#include "cli/cluster/top.h"

#include <pthread.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"
#include "server/process/signals.h"

enum { KEY_MS = 50 }; /* Poll interval for new snapshots and resizes. */

struct top_options {
    int64_t interval_ns;
    bool is_once;
};

static enum pyr_err read_cluster(const struct cli_session *session,
                                 struct view **ret_view,
                                 struct pyr_error *reterr)
{
    TRY(view_open(session->client, nullptr, ret_view, reterr));
    (*ret_view)->hides_internal = !session->args.common.lists_internal;
    return PYR_OK;
}

/* State of the snapshot thread. */
struct sampler {
    struct cli_session *session;
    int64_t interval_ns;
    pthread_mutex_t lock;
    struct view *fresh;     /* The latest snapshot, until the main thread takes it. */
    struct pyr_error error; /* Error of the latest attempt. */
};

static void sleep_ns(int64_t ns)
{
    const struct timespec pause = {.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, nullptr);
}

static void *sampler_run(void *ctx)
{
    struct sampler *sampler = ctx;
    for (;;) {
        struct pyr_error error = {.code = PYR_OK};
        struct view *view = nullptr;
        if (read_cluster(sampler->session, &view, &error) != PYR_OK) {
            view = nullptr;
        }
        (void)pthread_mutex_lock(&sampler->lock);
        struct view *late = sampler->fresh;
        sampler->fresh = view ? view : late;
        sampler->error = error;
        (void)pthread_mutex_unlock(&sampler->lock);
        view_close(sampler->session->client, view ? late : nullptr);
        sleep_ns(sampler->interval_ns);
    }
    return nullptr;
}

/* If there is a new cluster snapshot, store it in views[1] and move the previous one to views[0].
 * Return whether the screen needs redrawing. */
static bool take_snapshot(struct sampler *sampler,
                          struct view *views[2],
                          struct pyr_error *ret_error)
{
    (void)pthread_mutex_lock(&sampler->lock);
    struct view *fresh = sampler->fresh;
    bool has_changed = fresh || sampler->error.code != ret_error->code;
    sampler->fresh = nullptr;
    *ret_error = sampler->error;
    (void)pthread_mutex_unlock(&sampler->lock);
    if (fresh) {
        ASSERT(fresh != views[1]);
        view_close(sampler->session->client, views[0]);
        views[0] = views[1];
        views[1] = fresh;
    }
    return has_changed;
}

static void draw(struct view *const views[2],
                 const struct pyr_error *error,
                 struct terminal_extent extent)
{
    char *page = nullptr;
    size_t bytes = 0;
    FILE *out = open_memstream(&page, &bytes);
    ASSERT(out != nullptr);
    if (views[0]) {
        top_print(&(struct diagnosis){.before = views[0], .now = views[1]}, out);
    } else {
        (void)fputs("loading...", out);
    }
    (void)fclose(out);
    /* Cut the page to the screen, and keep the last row for the footer. */
    char *rest = page;
    for (int row = 0; row < extent.rows - 1 && rest && *rest != '\0'; row++) {
        (void)printf("%s%.*s\x1b[K", row > 0 ? "\n" : "\x1b[H", extent.columns,
                     strsep(&rest, "\n"));
    }
    free(page);
    (void)fputs("\x1b[J", stdout);
    char foot[PYR_ERROR_MESSAGE_MAX + 64] = "press q to quit";
    if (error->code != PYR_OK) {
        (void)snprintf(foot, sizeof foot, "cluster unreachable, data is stale: %s", error->message);
    }
    (void)printf("\x1b[%d;1H%.*s\x1b[K", extent.rows, extent.columns, foot);
    (void)fflush(stdout);
}

/* Redraw until the user quits. */
static void show(struct sampler *sampler, const struct signals *signals)
{
    struct view *views[2] = {nullptr, nullptr};
    struct pyr_error error = {.code = PYR_OK};
    struct terminal_extent extent = {.rows = 0};
    int key = TERMINAL_NO_KEY;
    while (key != 'q' && key != 'Q' && key != TERMINAL_CTRL_C && key != TERMINAL_END) {
        struct terminal_extent extent_now = terminal_extent();
        bool is_resized = extent_now.rows != extent.rows || extent_now.columns != extent.columns;
        extent = extent_now;
        if (take_snapshot(sampler, views, &error) || is_resized) {
            draw(views, &error, extent);
        }
        key = terminal_key(signals->signals, KEY_MS);
    }
}

/* Run the live view, then exit the process. */
[[noreturn]] static void live_run(struct cli_session *session,
                                  const struct top_options *options,
                                  const struct signals *signals)
{
    /* Never freed: the thread runs until exit. */
    struct sampler *sampler = calloc(1, sizeof *sampler);
    struct terminal terminal;
    pthread_t thread;
    ASSERT(sampler != nullptr);
    *sampler = (struct sampler){.session = session, .interval_ns = options->interval_ns};
    (void)pthread_mutex_init(&sampler->lock, nullptr);
    if (terminal_open(&terminal) && pthread_create(&thread, nullptr, sampler_run, sampler) == 0) {
        show(sampler, signals);
    }
    terminal_close(&terminal);
    _exit(0);
}

static enum pyr_err top_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct top_options *options = session->options;
    struct signals signals;
    bool is_live = !options->is_once && !session->is_json && terminal_can_redraw(stdout) &&
                   isatty(STDIN_FILENO) == 1;
    TRY(cli_connect(session, reterr));
    if (is_live) {
        TRY(signals_open(&signals, reterr));
        client_set_limit(session->client, 0);
        live_run(session, options, &signals);
    }
    TRY(read_cluster(session, &session->diagnosis.before, reterr));
    client_extend_limit(session->client, (uint64_t)options->interval_ns);
    sleep_ns(options->interval_ns);
    TRY(read_cluster(session, &session->diagnosis.now, reterr));
    if (session->is_json) {
        top_print_json(&session->diagnosis);
    } else {
        top_print(&session->diagnosis, stdout);
    }
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct top_options, name)

static const struct args_option top_table[] = {
    {"interval", "TIME", "1s", "refresh interval", ARGS_DURATION, FIELD(interval_ns),
     .range = {100000000, 3600 * NS_PER_S}},
    {"once", nullptr, nullptr, "print once after one interval and exit; implied without a terminal",
     ARGS_FLAG, FIELD(is_once)},
    INTERNAL_ROW,
    CONNECT_ROWS("print one JSON object, once"),
};

const struct args_command top_command = {
    .words = "pyralog top",
    .summary = "show throughput, latency and lag, live",
    .usage = LINES("pyralog top [--interval=TIME] [--once] [--json]"),
    .about = LINES("Shows live statistics. For each node: throughput, p50 and p99 append latency,",
                   "p99 fsync latency and write cache usage. For each partition, busiest first:",
                   "leader, throughput, log end offset and the largest replica lag in records.",
                   "Press q to quit."),
    OPTIONS(top_table, struct top_options),
    .examples =
        LINES("pyralog top", "pyralog top --once --interval=10s", "pyralog top --json | jq .nodes"),
    .run = top_run,
};

#undef FIELD
