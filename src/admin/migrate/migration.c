/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/migrate/migration.h"

#include <poll.h>
#include <stdarg.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/time_units.h"
#include "cli/common/terminal.h"
#include "io/io.h"
#include "io/system.h"

enum {
    PROGRESS_MS = 500,
    PROGRESS_LOG_MS = 10000, /* For text that does not go to a terminal. */
    REFRESH_MS_MIN = 1000,
    REFRESH_MS_MAX = 30000,
    REFRESH_FACTOR = 10, /* Within these limits, spend a tenth of the time on refreshing. */
    RETRY_MS = 500,
    RETRY_FULL_MS = 2000, /* Each attempt on a full disk fetches from the source again. */
    REPEAT_MS = 60000,    /* The same reason for retrying is printed this often. */
    QUIET_MS = 1000,      /* The cutover watches the source's ends for at least this long. */
    WARNINGS_BYTES_MAX = 16 << 20,
};

/* -- Output -- */

static uint64_t now_ns(const struct migration *migration)
{
    return io_now_mono_ns(migration->session->io);
}

static void print_notice(const char *prefix, const char *text)
{
    (void)fprintf(stderr, "%spyralog migrate: %s%s\n",
                  terminal_can_redraw(stderr) ? "\r\x1b[K" : "", prefix, PRINTABLE(text));
}

void migrate_warn(struct migration *migration, const char *format, ...)
{
    char text[512];
    struct kv_view view;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (kv_map_get(&migration->warnings, bytes_of_text(text), &view)) {
        return;
    }
    print_notice("warning: ", text);
    if (kv_map_put(&migration->warnings, bytes_of_text(text), bytes_of_text(""), 0, NULL) !=
        PYR_OK) {
        kv_map_clear(&migration->warnings);
    }
}

enum pyr_err migrate_tolerate(struct migration *migration,
                              enum pyr_err err,
                              const struct pyr_error *error)
{
    if (err == PYR_OK || migration->options->cuts_over) {
        return err;
    }
    migrate_warn(migration, "%s", error->message);
    migration->is_refreshed = false;
    return PYR_OK;
}

void migrate_progress(struct migration *migration)
{
    const struct source *source = &migration->source;
    bool is_json = migration->session->is_json;
    uint64_t partitions = 0;
    uint64_t lag = 0;
    if (now_ns(migration) < migration->progress_due_ns) {
        return;
    }
    bool redraws = terminal_can_redraw(stdout);
    migration->progress_due_ns = client_deadline_ns(
        migration->session->client, redraws || is_json ? PROGRESS_MS : PROGRESS_LOG_MS);
    COPY_FOREACH (part, migration) {
        int64_t start = 0;
        int64_t end = 0; /* From the latest fetch. */
        if (part->is_reading) {
            (void)source->rd.get_watermark_offsets(source->reader, part->topic->name, part->number,
                                                   &start, &end);
        }
        lag += (uint64_t)MAX(MAX(end, part->source_end) - part->end, 0);
        partitions++;
    }
    if (is_json) {
        struct json json = json_start(stdout);
        json_put_uint(&json, "partitions", partitions);
        json_put_uint(&json, "records", migration->records);
        json_put_uint(&json, "bytes", migration->bytes);
        json_put_uint(&json, "verified", migration->verified_records);
        json_put_known(&json, "lag", migration->is_refreshed, lag);
        json_finish(&json);
    } else {
        (void)printf("%s: copied %s (%s), verified %s, lag %s%s",
                     plural(partitions, "partition").text,
                     plural(migration->records, "record").text, format_bytes(migration->bytes).text,
                     format_count(migration->verified_records).text,
                     migration->is_refreshed ? format_count(lag).text : "unknown",
                     redraws ? "\x1b[K\r" : "\n");
    }
    (void)fflush(stdout);
}

void migrate_report(const struct migration *migration, const struct copy_topic *topic)
{
    if (migration->session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", topic->name);
        if (migration->options->cuts_over) {
            json_put_uint(&json, "verified", topic->verified_records);
            json_put_format(&json, "checksum", "%016" PRIx64, topic->verified_sum);
        }
        json_finish(&json);
    } else if (migration->options->cuts_over) {
        (void)printf("%s%s: open to producers; both sides have %s with checksum %016" PRIx64 "\n",
                     terminal_can_redraw(stdout) ? "\x1b[K" : "", topic->name,
                     plural(topic->verified_records, topic->is_compacted ? "key" : "record").text,
                     topic->verified_sum);
    } else {
        (void)printf("%s: open to producers\n", topic->name);
    }
}

/* -- Following -- */

/* Copy everything but records. */
static enum pyr_err refresh(struct migration *migration, struct pyr_error *reterr)
{
    migration->is_refreshed = true;
    TRY(migrate_topics(migration, reterr));
    TRY(migrate_resume(migration, reterr));
    if (migration->is_cut_over) {
        return PYR_OK;
    }
    TRY(migrate_groups(migration, reterr));
    return migration->options->topics.count == 0 ? migrate_acls(migration, reterr) : PYR_OK;
}

/* Copy until the cutover by another run or, with --pause, until the user presses Enter. */
static enum pyr_err follow(struct migration *migration, struct pyr_error *reterr)
{
    struct pollfd input = {.fd = migration->options->pauses ? STDIN_FILENO : -1, .events = POLLIN};
    uint64_t previous_ms = 0;
    while (!migration->is_cut_over && poll(&input, 1, 0) <= 0) {
        uint64_t start_ns = now_ns(migration);
        enum pyr_err err;
        if (start_ns >= migration->refresh_due_ns) {
            /* If this fails, the partitions that are being read are still copied. */
            err = refresh(migration, reterr);
            uint64_t took_ms = (now_ns(migration) - start_ns) / NS_PER_MS;
            /* A single slow refresh has probably only waited for a node. */
            uint64_t pause_ms =
                err == PYR_OK ? REFRESH_FACTOR * MIN(took_ms, previous_ms) : took_ms;
            previous_ms = took_ms;
            migration->refresh_due_ns =
                client_deadline_ns(migration->session->client,
                                   (uint32_t)MIN(MAX(pause_ms, REFRESH_MS_MIN), REFRESH_MS_MAX));
        } else {
            err = migrate_copy(migration, reterr);
            migration->refresh_due_ns = err == PYR_OK ? migration->refresh_due_ns : 0;
        }
        migration->deadline_ns = UINT64_MAX;
        TRY(err);
        migrate_progress(migration);
    }
    return PYR_OK;
}

/* -- The cutover -- */

/* Copy up to the ends that the source has now. */
static enum pyr_err catch_up(struct migration *migration, struct pyr_error *reterr)
{
    TRY(refresh(migration, reterr));
    uint64_t deadline_ns = client_deadline_ns(migration->session->client, 0);
    COPY_FOREACH (part, migration) {
        while (part->end < part->source_end && now_ns(migration) < deadline_ns) {
            uint64_t bytes = migration->bytes;
            TRY(migrate_copy(migration, reterr));
            deadline_ns = migration->bytes > bytes ? migration->deadline_ns : deadline_ns;
            migrate_progress(migration);
        }
        if (part->end < part->source_end) {
            return err_set(reterr, PYR_ERR_TIMEOUT,
                           "%s-%" PRId32 ": cannot read offsets %" PRId64 " to %" PRId64
                           " from the source; if a transaction is open there, commit or abort it",
                           part->topic->name, part->number, part->end, part->source_end - 1);
        }
    }
    return PYR_OK;
}

static enum pyr_err verify_early(struct migration *migration, struct pyr_error *reterr)
{
    TRY(catch_up(migration, reterr));
    return migrate_verify(migration, reterr);
}

/* Check that the source still ends where copying ended or, if @is_verified, verification did. */
static enum pyr_err check_ends(const struct migration *migration,
                               bool is_verified,
                               struct pyr_error *reterr)
{
    COPY_FOREACH (part, migration) {
        if (part->source_end != (is_verified ? part->verified : part->end)) {
            return err_set(
                reterr, PYR_ERR_LOCKED,
                "%s-%" PRId32
                " still receives records in the source; stop its producers, and repeat the cutover",
                part->topic->name, part->number);
        }
    }
    return PYR_OK;
}

static enum pyr_err cut_over(struct migration *migration, struct pyr_error *reterr)
{
    migration->is_stopped = true;
    TRY(catch_up(migration, reterr));
    uint64_t quiet_ns = client_deadline_ns(migration->session->client, QUIET_MS);
    TRY(migrate_find_bounds(migration, reterr));
    TRY(check_ends(migration, false, reterr));
    TRY(migrate_verify(migration, reterr));
    kernel_sleep_watching(-1, -1, quiet_ns);
    TRY(refresh(migration, reterr));
    TRY(check_ends(migration, true, reterr)); /* MIG-3 */
    TRY(migrate_release(migration, reterr));
    migrate_warn_extra_offsets(migration);
    return PYR_OK;
}

/* Repeat @stage after errors that may pass, until it has made no progress for --timeout. */
static enum pyr_err retry(struct migration *migration,
                          enum pyr_err (*stage)(struct migration *, struct pyr_error *),
                          struct pyr_error *reterr)
{
    struct pyr_error printed = {0};
    uint64_t repeat_ns = 0;
    migration->deadline_ns = client_deadline_ns(migration->session->client, 0);
    for (;;) {
        enum pyr_err err = stage(migration, reterr);
        bool may_pass = err == PYR_ERR_IO || err == PYR_ERR_TIMEOUT || err == PYR_ERR_BUSY ||
                        err == PYR_ERR_NOT_LEADER || err == PYR_ERR_CONDITION ||
                        err == PYR_ERR_NOT_FOUND || err == PYR_ERR_OUT_OF_RANGE ||
                        err == PYR_ERR_DISK_FULL;
        if (!may_pass || now_ns(migration) > migration->deadline_ns) {
            return err;
        }
        migration->is_refreshed = false;
        bool is_full = err == PYR_ERR_DISK_FULL; /* Its message varies with the free space. */
        bool is_repeated =
            is_full ? printed.code == err : strcmp(printed.message, reterr->message) == 0;
        if (now_ns(migration) >= repeat_ns || !is_repeated) {
            print_notice("retrying: ", reterr->message);
            printed = *reterr;
            repeat_ns = client_deadline_ns(migration->session->client, REPEAT_MS);
        }
        kernel_sleep_watching(
            -1, -1,
            client_deadline_ns(migration->session->client, is_full ? RETRY_FULL_MS : RETRY_MS));
    }
}

static enum pyr_err run_stages(struct migration *migration, struct pyr_error *reterr)
{
    const struct migrate_options *options = migration->options;
    if (options->promotes) {
        TRY(migrate_open_copies(migration, reterr));
        return migrate_release(migration, reterr);
    }
    TRY(source_open(&migration->source, options->from, options->from_config, reterr));
    if (options->pauses) {
        TRY(retry(migration, verify_early, reterr));
        print_notice("", "stop the source's producers and consumers now, and then press Enter");
        TRY(retry(migration, follow, reterr));
        if (!migration->is_cut_over && getchar() == EOF) {
            return err_set(reterr, PYR_ERR_INVALID, "the input ended, so nothing was cut over");
        }
    }
    return retry(migration, options->cuts_over ? cut_over : follow, reterr);
}

enum pyr_err migrate_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct migration migration = {.session = session,
                                  .options = session->options,
                                  .source.timeout_ms = (int)session->timeout_ms};
    TRY(cli_connect(session, reterr));
    client_fail_on_full_disk(session->client); /* retry() waits for space, and says so. */
    kv_map_init(&migration.by_name, session->io, 1, UINT64_MAX);
    kv_map_init(&migration.source_offsets, session->io, 1, UINT64_MAX);
    kv_map_init(&migration.warnings, session->io, 1, WARNINGS_BYTES_MAX);
    migration.window = migrate_window_create((enum batch_codec)migration.options->codec);
    enum pyr_err err = run_stages(&migration, reterr);
    (void)fputs(terminal_can_redraw(stderr) ? "\x1b[K" : "", stderr);
    for (struct copy_topic *topic = migration.topics, *next = NULL; topic; topic = next) {
        next = topic->next;
        migrate_close_topic(&migration, topic);
        free(topic);
    }
    migrate_acls_free(&migration.source, &migration.acls);
    source_close(&migration.source);
    kv_map_clear(&migration.by_name);
    kv_map_clear(&migration.source_offsets);
    kv_map_clear(&migration.warnings);
    free(migration.window);
    return err;
}
