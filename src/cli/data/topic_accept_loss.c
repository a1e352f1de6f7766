/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog topic accept-loss`: gives up the damaged records of which no copy exists.
 *
 * A node rewrites one segment at a time in the background. The command repeats its request until
 * the partition has no known damage, and prints each loss that the node accepts on the way.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/engine.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "cli/data/consume.h"

enum {
    ACCEPT_LOSS_POLL_MS = 200,
    HINT_POLLS = 50, /* After this many polls for one loss, say what it may be waiting for. */
};

#define UNFINISHED \
    "the nodes may have begun to give up the records, so put no files back; run the command again"

static void print_loss(const struct cli_session *session,
                       uint32_t number,
                       const struct wire_accept_loss_response *loss)
{
    const char *topic = client_topic_name(session->topic);
    int64_t record_count = loss->record_count - loss->margin_count;

    if (session->is_json) {
        struct json json = json_start(stdout);
        json_put_format(&json, "log", "%s-%" PRIu32, topic, number);
        json_put_int(&json, "records", record_count);
        json_put_int(&json, "margin", loss->margin_count);
        json_put_int(&json, "first", loss->first);
        json_put_int(&json, "end", loss->end);
        json_put_bool(&json, "may_abort", loss->may_abort);
        json_finish(&json);
    } else if (record_count == 0) {
        (void)printf("%s-%" PRIu32 ": skipping offsets %" PRId64 " to %" PRId64
                     ", a safety margin for the lost end of the WAL\n",
                     topic, number, loss->first, loss->end - 1);
    } else if (loss->record_count == 1) {
        (void)printf("%s-%" PRIu32 ": dropping the damaged record at offset %" PRId64 "\n", topic,
                     number, loss->first);
    } else {
        (void)printf("%s-%" PRIu32 ": dropping %s%s from offset %" PRId64 " to %" PRId64 "\n",
                     topic, number, plural((uint64_t)record_count, "damaged record").text,
                     loss->margin_count > 0 ? " and a safety margin for the lost end of the WAL,"
                                            : "",
                     loss->first, loss->end - 1);
    }
    if (loss->may_abort && !session->is_json) {
        (void)printf("%s-%" PRIu32
                     ": also aborting any transaction whose outcome may be lost, with its "
                     "undamaged records; the leader logs that as transactions_lost\n",
                     topic, number);
    }
    (void)fflush(stdout);
}

/* Accept the losses of partition @number, and add the lost records to *@record_count. */
static enum pyr_err accept_partition(struct cli_session *session,
                                     uint32_t number,
                                     int64_t *record_count,
                                     struct pyr_error *reterr)
{
    struct client *client = session->client;
    const struct client_route route = {.partition =
                                           client_topic_partition(client, session->topic, number)};
    int64_t printed_end = -1;
    int poll_count = 0;

    while (!interrupt_is_requested(&session->interrupt)) {
        struct wire_message message = {.kind = WIRE_ACCEPT_LOSS};
        struct client_call call;
        enum pyr_err err = client_run(client, &route, &message, &call, reterr);
        const struct wire_accept_loss_response loss = call.response.as.accept_loss_response;
        client_call_release(client, &call);
        if (err != PYR_OK || !loss.is_damaged) {
            return err;
        }
        if (loss.record_count > 0 && loss.end != printed_end) {
            printed_end = loss.end;
            *record_count += loss.record_count;
            print_loss(session, number, &loss);
            poll_count = 0;
        }
        if (++poll_count == HINT_POLLS && !session->is_json) {
            (void)fprintf(stderr, "Still waiting. The nodes may be copying segments, or waiting "
                                  "for open transactions to end; see pyralog txn list.\n");
        }
        TRY_WRAP(engine_pause(client, ACCEPT_LOSS_POLL_MS, reterr), reterr, UNFINISHED);
    }
    return err_set(reterr, PYR_ERR_CLOSED, "interrupted; " UNFINISHED);
}

static enum pyr_err accept_loss_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    struct positions starts = {0};
    int64_t record_count = 0;

    TRY(cli_connect(session, reterr));
    enum pyr_err err = positions_resolve(session, name, "TOPIC", "start", &starts, reterr);
    free(starts.offsets);
    TRY(err);
    for (uint32_t index = 0; index < starts.count; index++) {
        TRY(CONFIRM_CHECK(session,
                          accept_partition(session, starts.first + index, &record_count, reterr)));
    }
    TRY(confirm_change(session, reterr,
                       "This drops the damaged records of %s that have no other copy; pyralog why "
                       "lists them. " NO_UNDO,
                       name));
    TRY(cli_catch_interrupt(session, nullptr, reterr));

    for (uint32_t index = 0; index < starts.count; index++) {
        TRY(accept_partition(session, starts.first + index, &record_count, reterr));
    }
    if (!session->is_json && record_count == 0) {
        (void)printf("No record of %s is known to be damaged.\n", name);
    } else if (!session->is_json) {
        (void)printf("Done. Consumers now skip these offsets. Restart any producer that fails "
                     "because its last batch was among them.\n");
    }
    return PYR_OK;
}

static const struct args_option accept_loss_table[] = {
    CONFIRM_ROWS,
    CONNECT_ROWS_LONG("print a JSON object for each loss"),
};

const struct args_command topic_accept_loss_command = {
    .words = "pyralog topic accept-loss",
    .summary = "give up damaged records that have no other copy",
    .usage = LINES("pyralog topic accept-loss TOPIC[-PARTITION]"),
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
    COMMON_OPTIONS(accept_loss_table),
    .operand = "TOPIC",
    .examples = LINES("pyralog topic accept-loss orders-0"),
    .run = accept_loss_run,
};
