/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a forwarder (admin/forward/forward.h), and prints what it reports.
 */
#include <malloc.h>

#include "admin/format.h"
#include "admin/forward/forward.h"
#include "base/time_units.h"
#include "cli/common/terminal.h"
#include "cli/data/schemas.h"
#include "cli/forward/command.h"
#include "io/io.h"

enum {
    FORWARD_LOG_MS = 60000, /* How often progress is printed if it does not go to a terminal. */
    FORWARD_RECONNECT_MS = 1000,
};

struct forward_printer {
    const struct cli_session *session;
    struct forward_progress printed; /* The last progress that was printed. */
    uint64_t printed_ns;             /* When that was; 0 before the first. */
};

static const char *const forward_states[] = {[FORWARD_CONNECTING] = "connecting",
                                             [FORWARD_CONNECTED] = "connected",
                                             [FORWARD_WAITING] = "waiting",
                                             [FORWARD_STOPPING] = "stopping"};

static void print_forward_notice(void *, enum notice_kind kind, const struct pyr_error *notice)
{
    static const char *const prefixes[] = {[NOTICE_WARNING] = "",
                                           [NOTICE_FAILURE] = "error: ",
                                           [NOTICE_RETRY] = "retrying: "};

    (void)fprintf(stderr, "%spyralog forward: %s%s\n",
                  terminal_can_redraw(stderr) ? "\r\x1b[K" : "", prefixes[kind],
                  PRINTABLE(notice->message));
}

static void put_forward_progress(const struct forward_progress *progress)
{
    struct json json = json_start(stdout);

    json_put_text(&json, "site", progress->site);
    json_put_text(&json, "state", forward_states[progress->state]);
    json_put_uint(&json, "partitions", progress->partition_count);
    json_put_uint(&json, "stopped_partitions", progress->stopped_count);
    json_put_uint(&json, "records", progress->records);
    json_put_uint(&json, "sent_bytes", progress->sent_bytes);
    json_put_uint(&json, "lost", progress->lost);
    json_put_known(&json, "lag", progress->is_lag_known, progress->lag);
    json_finish(&json);
}

static void print_forward_line(const struct forward_printer *printer,
                               const struct forward_progress *progress,
                               uint64_t now_ns)
{
    uint64_t elapsed_ms = MAX((now_ns - printer->printed_ns) / NS_PER_MS, 1);
    uint64_t rate = (progress->sent_bytes - printer->printed.sent_bytes) * 1000 / elapsed_ms;
    char data[256];
    struct strbuf line = strbuf_of(data, sizeof data);

    strbuf_format(&line, "%s: %s, sent %s (%s/s), lag %s", progress->site,
                  forward_states[progress->state], plural(progress->records, "record").text,
                  format_bytes(rate).text,
                  progress->is_lag_known ? format_count(progress->lag).text : "unknown");
    if (progress->stopped_count > 0) {
        strbuf_format(&line, ", %s stopped", plural(progress->stopped_count, "partition").text);
    }
    if (progress->lost > 0) {
        strbuf_format(&line, ", %s lost", format_count(progress->lost).text);
    }
    if (terminal_can_redraw(stdout)) { /* A line that wraps could not be redrawn. */
        (void)printf("%.*s\x1b[K\r", terminal_extent().columns - 1, data);
    } else {
        (void)printf("%s\n", data);
    }
}

static void print_forward_progress(void *ctx, const void *report)
{
    struct forward_printer *printer = ctx;
    const struct forward_progress *progress = report;
    uint64_t now_ns = io_now_mono_ns(printer->session->io);

    /* A log gets each change of state, and otherwise a line a minute while anything happens. */
    bool is_watched = printer->session->is_json || terminal_can_redraw(stdout);
    bool has_new_state = printer->printed_ns == 0 || progress->state != printer->printed.state;
    bool has_moved =
        progress->records != printer->printed.records || progress->lag != printer->printed.lag;
    bool is_due = has_moved && now_ns >= printer->printed_ns + (FORWARD_LOG_MS * NS_PER_MS);
    if (!is_watched && !has_new_state && !is_due) {
        return;
    }
    if (printer->session->is_json) {
        put_forward_progress(progress);
    } else {
        print_forward_line(printer, progress, now_ns);
    }
    (void)fflush(stdout);
    printer->printed = *progress;
    printer->printed_ns = now_ns;
}

/* In text, the notice says the same. */
static void print_forward_loss(void *ctx, const void *report)
{
    const struct forward_printer *printer = ctx;
    const struct forward_loss *loss = report;

    if (printer->session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", loss->topic);
        json_put_uint(&json, "partition", loss->partition);
        json_put_int(&json, "lost_first", loss->first);
        json_put_int(&json, "lost_last", loss->end - 1);
        json_finish(&json);
        (void)fflush(stdout);
    }
}

static bool is_forward_interrupted(void *ctx)
{
    const struct forward_printer *printer = ctx;

    return interrupt_is_requested(&printer->session->interrupt);
}

static enum pyr_err compile_center_schema(void *ctx,
                                          struct bytes job,
                                          struct outbuf *out,
                                          struct pyr_error *reterr)
{
    const struct forward_printer *printer = ctx;

    return cli_schemas_compile(printer->session->io, job, out, reterr);
}

/* The site's node may start later than the forwarder. Leaves session->api NULL if interrupted. */
static enum pyr_err wait_for_site(struct cli_session *session, struct pyr_error *reterr)
{
    for (bool is_first = true; !interrupt_is_requested(&session->interrupt); is_first = false) {
        enum pyr_err err = cli_connect(session, reterr);
        if (err != PYR_ERR_IO && !err_can_retry(err)) {
            return err;
        }
        if (is_first) {
            err_wrap(reterr, "cannot reach the site");
            print_forward_notice(nullptr, NOTICE_RETRY, reterr);
        }
        interrupt_wait(&session->interrupt, -1, FORWARD_RECONNECT_MS);
    }
    return PYR_OK;
}

enum pyr_err forward_command_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct forward_arguments *arguments = session->options;
    uint32_t transaction_ms = (uint32_t)(arguments->transaction_timeout_ns / (int64_t)NS_PER_MS);
    const struct forward_options options = {
        .to = arguments->to,
        .to_config = arguments->to_config,
        .registry_url = arguments->to_registry,
        .registry_ca_file = arguments->to_registry_ca,
        .compile_schema = compile_center_schema,
        .site = arguments->site,
        .prefix = arguments->prefix ? arguments->prefix : "",
        .topics = {arguments->topics.texts, arguments->topics.count},
        .excluded = {arguments->excluded.texts, arguments->excluded.count},
        .raw_topics = {arguments->raw_topics.texts, arguments->raw_topics.count},
        .transaction_ms = arguments->is_exactly_once ? transaction_ms : 0,
        .bytes_per_second = (uint64_t)arguments->bytes_per_second,
        .keeps_positions = arguments->keeps_positions};
    struct forward_printer printer = {.session = session};
    const struct reporter reporter = {.ctx = &printer,
                                      .on_notice = print_forward_notice,
                                      .on_progress = print_forward_progress,
                                      .on_result = print_forward_loss,
                                      .is_interrupted = is_forward_interrupted};

    /* librdkafka has a thread for each broker, and each arena of malloc would keep its own peak. */
    (void)mallopt(M_ARENA_MAX, 1);
    /* Reuse the buffers of batches, instead of asking the kernel for new pages each time. */
    (void)mallopt(M_MMAP_THRESHOLD, 2 * MIB);
    (void)mallopt(M_TRIM_THRESHOLD, 8 * MIB);
    TRY(cli_catch_interrupt(
        session,
        "pyralog forward: stopped at once; the next start continues at the stored positions\n",
        reterr));
    TRY(wait_for_site(session, reterr));
    if (!session->api) {
        return PYR_OK;
    }
    enum pyr_err err = forward_run(session->api, &options, reporter, reterr);
    if (!session->is_json && terminal_can_redraw(stdout)) {
        (void)putchar('\n');
    }
    return err;
}
