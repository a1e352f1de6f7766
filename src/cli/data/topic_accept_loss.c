/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog topic accept-loss`: gives up the damaged records of which no copy exists.
 *
 * A node rewrites one segment of a partition at a time, in the background. The command repeats its
 * request to each partition until that has no known damage, and prints each loss that a node
 * accepts on the way. It asks the partitions in turns, so that their rewrites overlap.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/engine.h"
#include "admin/format.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"

enum {
    ACCEPT_LOSS_POLL_MS = 200,
    HINT_POLLS = 50, /* After this many polls without a new loss, say what it may be waiting for. */
};

#define UNFINISHED \
    "the nodes may have begun to give up the records, so put no files back; run the command again"

struct accept_options {
    bool is_all;
};

/* One of the partitions that the command applies to. */
struct accept_target {
    const struct snapshot_partition *partition;
    int64_t printed_end; /* The end of the last loss that was printed, or 0. */
    bool was_asked;
    bool is_done;
};

struct accept_progress {
    struct accept_target *targets;
    uint32_t count;
    bool is_preview;
    int64_t record_count;   /* The lost records of all targets. */
    struct pyr_error error; /* That of the first target that has failed. */
};

static void print_loss(const struct cli_session *session,
                       const char *name,
                       const struct wire_accept_loss_response *loss)
{
    int64_t record_count = loss->record_count - loss->margin_count;

    if (session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "log", name);
        json_put_int(&json, "records", record_count);
        json_put_int(&json, "margin", loss->margin_count);
        json_put_int(&json, "first", loss->first);
        json_put_int(&json, "end", loss->end);
        json_put_bool(&json, "may_abort", loss->may_abort);
        json_finish(&json);
    } else if (record_count == 0) {
        (void)printf("%s: skipping offsets %" PRId64 " to %" PRId64
                     ", a safety margin for the lost end of the WAL\n",
                     name, loss->first, loss->end - 1);
    } else if (loss->record_count == 1) {
        (void)printf("%s: dropping the damaged record at offset %" PRId64 "\n", name, loss->first);
    } else {
        (void)printf("%s: dropping %s%s from offset %" PRId64 " to %" PRId64 "\n", name,
                     plural((uint64_t)record_count, "damaged record").text,
                     loss->margin_count > 0 ? " and a safety margin for the lost end of the WAL,"
                                            : "",
                     loss->first, loss->end - 1);
    }
    if (loss->may_abort && !session->is_json) {
        (void)printf("%s: also aborting any transaction whose outcome may be lost, with its "
                     "undamaged records; the leader logs that as transactions_lost\n",
                     name);
    }
    (void)fflush(stdout);
}

static void preview_loss(const struct cli_session *session,
                         const char *name,
                         const struct wire_accept_loss_response *loss)
{
    (void)fprintf(
        confirm_preview(session), "%s: %s from offset %" PRId64 " to %" PRId64 "%s\n", name,
        plural((uint64_t)(loss->record_count - loss->margin_count), "damaged record").text,
        loss->first, loss->end - 1,
        loss->margin_count > 0 ? ", with a safety margin for the lost end of the WAL" : "");
}

/* Ask the leader of @target once to accept its loss, and print that if it is a new one. */
static enum pyr_err accept_once(struct cli_session *session,
                                struct accept_progress *progress,
                                struct accept_target *target,
                                struct pyr_error *reterr)
{
    const struct snapshot_partition *partition = target->partition;
    struct client *client = session->client;
    struct wire_message message = {.kind = WIRE_ACCEPT_LOSS,
                                   .as.accept_loss.checks_log = !target->was_asked};
    struct client_call call;

    if (!session->topic ||
        !bytes_equal(partition->topic->name, bytes_of_text(client_topic_name(session->topic)))) {
        TRY(cli_open_topic(session, format_printable(partition->topic->name).text, reterr));
    }
    const struct client_route route = {
        .partition = client_topic_partition(client, session->topic, partition->row->number)};
    enum pyr_err err = client_run(client, &route, &message, &call, reterr);
    const struct wire_accept_loss_response loss = call.response.as.accept_loss_response;
    client_call_release(client, &call);
    TRY(err);
    target->was_asked = true;
    target->is_done = !loss.is_damaged;
    if (loss.record_count > 0 && loss.end != target->printed_end) {
        target->printed_end = loss.end;
        progress->record_count += loss.record_count;
        if (progress->is_preview) {
            preview_loss(session, partition->name, &loss);
        } else {
            print_loss(session, partition->name, &loss);
        }
    }
    return PYR_OK;
}

/* Ask each target that is not done yet, and return whether all are now. A target that fails does
 * not hold up the others. */
static bool accept_round(struct cli_session *session, struct accept_progress *progress)
{
    bool is_done = true;

    for (uint32_t index = 0; index < progress->count; index++) {
        struct accept_target *target = &progress->targets[index];
        struct pyr_error error;
        if (interrupt_is_requested(&session->interrupt)) {
            return false;
        }
        bool has_failed =
            !target->is_done && accept_once(session, progress, target, &error) != PYR_OK;
        if (has_failed && progress->error.code == PYR_OK) {
            progress->error = error;
        }
        target->is_done |= has_failed;
        is_done &= target->is_done;
    }
    return is_done;
}

/* Accept the losses of all targets. */
static enum pyr_err accept_all(struct cli_session *session,
                               struct accept_progress *progress,
                               struct pyr_error *reterr)
{
    int64_t record_count = 0;
    int poll_count = 0;

    progress->record_count = 0;
    for (uint32_t index = 0; index < progress->count; index++) {
        struct accept_target *target = &progress->targets[index];
        *target = (struct accept_target){.partition = target->partition};
    }
    while (!accept_round(session, progress)) {
        if (interrupt_is_requested(&session->interrupt)) {
            return err_set(reterr, PYR_ERR_CLOSED, "interrupted; " UNFINISHED);
        }
        if (progress->record_count > record_count) {
            record_count = progress->record_count;
            poll_count = 0;
        }
        if (++poll_count == HINT_POLLS && !session->is_json) {
            (void)fprintf(
                stderr,
                "Still waiting. The leader may be scanning or copying its log, a node may be "
                "down, or a transaction may be open; see pyralog why.\n");
        }
        TRY_WRAP(engine_pause(session->client, ACCEPT_LOSS_POLL_MS, reterr), reterr, UNFINISHED);
    }
    if (progress->error.code != PYR_OK) {
        return err_set(reterr, progress->error.code, "%s", progress->error.message);
    }
    return PYR_OK;
}

static enum pyr_err confirm_and_accept(struct cli_session *session,
                                       struct accept_progress *progress,
                                       const char *name,
                                       struct pyr_error *reterr)
{
    progress->is_preview = true;
    TRY(CONFIRM_CHECK(session, accept_all(session, progress, reterr)));
    progress->is_preview = false;
    TRY(confirm_change(session, reterr,
                       "This drops the damaged records of %s that have no other copy. " NO_UNDO,
                       name));
    TRY(cli_catch_interrupt(session, nullptr, reterr));
    TRY(accept_all(session, progress, reterr));
    if (!session->is_json && progress->record_count == 0) {
        (void)printf("No record of %s is known to be damaged.\n", name);
    } else if (!session->is_json) {
        (void)printf("Done. Consumers now skip these offsets. Restart any producer that fails "
                     "because its last batch was among them.\n");
    }
    return PYR_OK;
}

static enum pyr_err accept_loss_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct accept_options *options = session->options;
    const char *name = session->args.operands[0];
    struct accept_progress progress = {0};
    uint32_t first = 0;

    if (options->is_all == (name != nullptr)) {
        return err_set(reterr, PYR_ERR_INVALID, "name either a topic or partition, or --all");
    }
    TRY(cli_open_view(session, nullptr, reterr));
    progress.count = session->view->partition_count;
    TRY(name ? view_scope(session->view, name, &first, &progress.count, reterr) : PYR_OK);
    progress.targets = calloc(MAX(progress.count, 1), sizeof *progress.targets);
    if (!progress.targets) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the list of partitions");
    }
    for (uint32_t index = 0; index < progress.count; index++) {
        progress.targets[index].partition = &session->view->partitions[first + index];
    }
    enum pyr_err err = confirm_and_accept(session, &progress, name ? name : "any topic", reterr);
    free(progress.targets);
    return err;
}

static const struct args_option accept_loss_table[] = {
    {"all", nullptr, nullptr, "accept the loss in all partitions, including internal topics",
     ARGS_FLAG, .field = offsetof(struct accept_options, is_all)},
    CONFIRM_ROWS,
    CONNECT_ROWS_LONG("print a JSON object for each loss"),
};

const struct args_command topic_accept_loss_command = {
    .words = "pyralog topic accept-loss",
    .summary = "give up damaged records that have no other copy",
    .usage =
        LINES("pyralog topic accept-loss TOPIC[-PARTITION]", "pyralog topic accept-loss --all"),
    .about = LINES(
        "Permanently drops the damaged records that pyralog why reports, so that consumers get",
        "past them. All other records keep their offsets, and the damaged bytes are moved to the",
        "partition's quarantine directory. In a table or a compacted topic, a key whose latest",
        "record is dropped gets its previous value again. The node needs free disk space for a",
        "copy of the damaged segment, and waits for the transactions that are open there to end.",
        "A committed transaction can lose some of its records, or all of those in this partition;",
        "the leader then logs transactions_incomplete or transactions_lost. In a cluster, the",
        "other replicas are moved to quarantine and copied again, so all of their nodes must be",
        "up, and the partition takes no writes meanwhile. See also storage.accept_loss."),
    OPTIONS(accept_loss_table, struct accept_options),
    .operand = "TOPIC",
    .is_operand_optional = true,
    .examples = LINES("pyralog topic accept-loss orders-0", "pyralog topic accept-loss --all"),
    .run = accept_loss_run,
};
