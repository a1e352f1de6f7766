/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the stages of a migration (admin/migrate/migrate.h), and prints what they report.
 */
#include <inttypes.h>
#include <poll.h>
#include <unistd.h>

#include "admin/format.h"
#include "admin/migrate/migrate.h"
#include "cli/common/terminal.h"
#include "cli/migrate/command.h"
#include "io/io.h"

enum {
    MIGRATE_PROGRESS_MS = 500,
    MIGRATE_PROGRESS_LOG_MS = 10000, /* For text that does not go to a terminal. */
    MIGRATE_REPEAT_MS = 60000,       /* The same reason for retrying is printed this often. */
};

struct migrate_printer {
    const struct cli_session *session;
    struct pyr_error last_retry; /* The reason that was printed last. */
    uint64_t repeat_due_ns;
};

static void print_migrate_line(const char *prefix, const char *text)
{
    (void)fprintf(stderr, "%spyralog migrate: %s%s\n",
                  terminal_can_redraw(stderr) ? "\r\x1b[K" : "", prefix, PRINTABLE(text));
}

static void print_migrate_notice(void *ctx, enum notice_kind kind, const struct pyr_error *notice)
{
    struct migrate_printer *printer = ctx;
    if (kind != NOTICE_RETRY) {
        print_migrate_line("warning: ", notice->message);
        return;
    }
    /* The message about a full disk varies with the free space. */
    bool is_repeated = notice->code == PYR_ERR_DISK_FULL
                           ? printer->last_retry.code == notice->code
                           : strcmp(printer->last_retry.message, notice->message) == 0;
    if (!is_repeated || io_now_mono_ns(printer->session->io) >= printer->repeat_due_ns) {
        print_migrate_line("retrying: ", notice->message);
        printer->last_retry = *notice;
        printer->repeat_due_ns = client_deadline_ns(printer->session->client, MIGRATE_REPEAT_MS);
    }
}

static void print_migrate_progress(void *ctx, const void *report)
{
    const struct migrate_printer *printer = ctx;
    const struct migrate_progress *progress = report;
    const char *line_end = terminal_can_redraw(stdout) ? "\x1b[K\r" : "\n";

    if (printer->session->is_json) {
        struct json json = json_start(stdout);
        json_put_uint(&json, "partitions", progress->partition_count);
        json_put_uint(&json, "records", progress->records);
        json_put_uint(&json, "bytes", progress->bytes);
        json_put_uint(&json, "verified", progress->verified_records);
        json_put_known(&json, "lag", progress->is_lag_known, progress->lag);
        if (progress->group_count > 0) {
            json_put_uint(&json, "groups_copied", progress->copied_group_count);
            json_put_uint(&json, "groups", progress->group_count);
        }
        json_finish(&json);
    } else if (progress->group_count > 0) {
        (void)printf("copied the offsets of %s of %s%s",
                     format_count(progress->copied_group_count).text,
                     plural(progress->group_count, "group").text, line_end);
    } else {
        (void)printf("%s: copied %s (%s), verified %s, lag %s%s",
                     plural(progress->partition_count, "partition").text,
                     plural(progress->records, "record").text, format_bytes(progress->bytes).text,
                     format_count(progress->verified_records).text,
                     progress->is_lag_known ? format_count(progress->lag).text : "unknown",
                     line_end);
    }
    (void)fflush(stdout);
}

static void print_migrate_result(void *ctx, const void *report)
{
    const struct migrate_printer *printer = ctx;
    const struct migrate_result *result = report;

    if (printer->session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", result->topic);
        if (result->is_verified) {
            json_put_uint(&json, "verified", result->records);
            json_put_format(&json, "checksum", "%016" PRIx64, result->checksum);
        }
        json_finish(&json);
    } else if (result->is_verified) {
        (void)printf("%s%s: open to producers; both sides have %s with checksum %016" PRIx64 "\n",
                     terminal_can_redraw(stdout) ? "\x1b[K" : "", result->topic,
                     plural(result->records, result->is_compacted ? "key" : "record").text,
                     result->checksum);
    } else {
        (void)printf("%s: open to producers\n", result->topic);
    }
}

static bool has_pressed_enter(void *)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    return poll(&input, 1, 0) > 0;
}

static enum pyr_err run_stages(struct migration *migration,
                               const struct migrate_arguments *arguments,
                               struct pyr_error *reterr)
{
    if (arguments->promotes) {
        return migrate_promote(migration, reterr);
    }
    TRY(migrate_connect(migration, reterr));
    if (!arguments->cuts_over) {
        return migrate_follow(migration, reterr);
    }
    if (arguments->pauses) {
        TRY(migrate_prepare(migration, reterr));
        print_migrate_line("",
                           "stop the source's producers and consumers now, and then press Enter");
        TRY(migrate_follow(migration, reterr));
        if (!migrate_is_cut_over(migration) && getchar() == EOF) {
            return err_set(reterr, PYR_ERR_INVALID, "the input ended, so nothing was cut over");
        }
    }
    return migrate_cut_over(migration, reterr);
}

enum pyr_err migrate_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct migrate_arguments *arguments = session->options;
    bool is_watched = session->is_json || terminal_can_redraw(stdout);
    const struct migrate_options options = {
        .from = arguments->from,
        .from_config = arguments->from_config,
        .registry_url = arguments->from_registry,
        .registry_ca_file = arguments->from_registry_ca,
        .may_reuse_schema_ids = arguments->may_reuse_schema_ids,
        .topics = {arguments->topics.texts, arguments->topics.count},
        .excluded = {arguments->excluded.texts, arguments->excluded.count},
        .replicas = (uint32_t)arguments->replicas,
        .codec = (enum batch_codec)arguments->codec,
        .timeout_ms = session->timeout_ms,
        .progress_ms = is_watched ? MIGRATE_PROGRESS_MS : MIGRATE_PROGRESS_LOG_MS,
        .cuts_over = arguments->cuts_over};
    struct migrate_printer printer = {.session = session};
    const struct reporter reporter = {.ctx = &printer,
                                      .on_notice = print_migrate_notice,
                                      .on_progress = print_migrate_progress,
                                      .on_result = print_migrate_result,
                                      .is_interrupted =
                                          arguments->pauses ? has_pressed_enter : nullptr};

    TRY(cli_connect(session, reterr));
    struct migration *migration = migrate_create(session->api, &options, reporter);
    enum pyr_err err = run_stages(migration, arguments, reterr);
    (void)fputs(terminal_can_redraw(stderr) ? "\x1b[K" : "", stderr);
    migrate_destroy(migration);
    return err;
}
