/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog txn list`, `describe`, `abort` and `delete`, built on admin/transactions.h.
 */
#include "wire/txn.h"

#include "admin/transactions.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"

struct txn_options {
    bool lists_all;
};

static enum pyr_err run_txn_list(struct cli_session *session, struct pyr_error *reterr)
{
    const struct txn_options *options = session->options;
    const struct transaction_query query = {.filter.only_open = !options->lists_all,
                                            .count_max = SIZE_MAX,
                                            .timeout_ms = session->timeout_ms,
                                            .allows_partial = true};
    struct transaction_list list = {0};

    TRY(cli_connect(session, reterr));
    enum pyr_err err = transactions_read(session->client, &query, &list, reterr);
    if (err == PYR_OK && list.count == 0 && list.unavailable_count == 0 && !session->is_json) {
        (void)puts(options->lists_all ? "no transactional ids" : "no open transactions");
    } else if (err == PYR_OK) {
        transactions_print(stdout, session->is_json, &list);
    }
    if (err == PYR_OK && list.unavailable_count > 0) {
        (void)fflush(stdout);
        (void)fprintf(stderr,
                      "pyralog: warning: the list is incomplete, because %u of %d transaction "
                      "coordinators did not respond; run 'pyralog why " TXN_TOPIC "'\n",
                      list.unavailable_count, TXN_PARTITIONS);
    }
    transactions_release(&list);
    return err;
}

static enum pyr_err run_txn_describe(struct cli_session *session, struct pyr_error *reterr)
{
    TRY(cli_connect(session, reterr));
    return transaction_describe(session->client, session->args.operands[0], stdout,
                                session->is_json, reterr);
}

/* Show the transaction that the command names, and confirm its @effect. */
static enum pyr_err confirm_txn_change(struct cli_session *session,
                                       const char *effect,
                                       struct pyr_error *reterr)
{
    FILE *out = confirm_preview(session);

    if (out) {
        TRY(transaction_describe(session->client, session->args.operands[0], out, false, reterr));
    }
    return confirm_change(session, reterr, "%s " NO_UNDO, effect);
}

static enum pyr_err abort_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *id = session->args.operands[0];

    TRY(cli_connect(session, reterr));
    TRY(CONFIRM_CHECK(session, transaction_abort(session->client, id, reterr)));
    TRY(confirm_txn_change(
        session, "This discards the transaction's records and offsets, and fences its producer.",
        reterr));
    TRY(transaction_abort(session->client, id, reterr));
    if (session->is_json) {
        json_print_one(stdout, "aborted", id);
    } else {
        (void)printf("aborted the transaction of '%s'\n", id);
    }
    return PYR_OK;
}

static enum pyr_err run_txn_delete(struct cli_session *session, struct pyr_error *reterr)
{
    const char *id = session->args.operands[0];

    TRY(cli_connect(session, reterr));
    TRY(CONFIRM_CHECK(session,
                      transaction_delete(session->client, bytes_of_text(id), false, reterr)));
    TRY(confirm_txn_change(
        session, "This deletes the transactional id. A producer that still uses it must restart.",
        reterr));
    TRY(transaction_delete(session->client, bytes_of_text(id), false, reterr));
    if (session->is_json) {
        json_print_one(stdout, "deleted", id);
    } else {
        (void)printf("deleted the transactional id '%s'\n", id);
    }
    return PYR_OK;
}

static const struct args_option txn_list_table[] = {
    {"all", nullptr, nullptr, "also list the transactional ids that have no open transaction",
     ARGS_FLAG, .field = offsetof(struct txn_options, lists_all)},
    CONNECT_ROWS("print JSON"),
};

const struct args_command txn_list_command = {
    .words = "pyralog txn list",
    .summary = "list open Kafka transactions",
    .usage = LINES("pyralog txn list [--all]"),
    .about = LINES("Lists the open Kafka transactions with their clients, oldest first."),
    OPTIONS(txn_list_table, struct txn_options),
    .examples = LINES("pyralog txn list", "pyralog txn list --all --json"),
    .run = run_txn_list,
};

static const struct args_option txn_table[] = {CONNECT_ROWS("print JSON")};

const struct args_command txn_describe_command = {
    .words = "pyralog txn describe",
    .summary = "show a transaction's state, client and partitions",
    .usage = LINES("pyralog txn describe ID"),
    .about = LINES("Shows the latest transaction of the producer whose transactional.id is ID, and",
                   "the partitions in which that transaction is still open."),
    COMMON_OPTIONS(txn_table),
    .operand = "ID",
    .examples = LINES("pyralog txn describe billing-1"),
    .run = run_txn_describe,
};

static const struct args_option txn_change_table[] = {CONFIRM_ROWS, CONNECT_ROWS("print JSON")};

const struct args_command txn_abort_command = {
    .words = "pyralog txn abort",
    .summary = "abort an open transaction",
    .usage = LINES("pyralog txn abort ID"),
    .about =
        LINES("Aborts the ongoing transaction of the producer whose transactional.id is ID.",
              "Its records and offsets are discarded, and the producer is fenced. A job that",
              "would commit the transaction after a restore, as in Flink, loses those records."),
    COMMON_OPTIONS(txn_change_table),
    .operand = "ID",
    .examples = LINES("pyralog txn abort billing-1"),
    .run = abort_run,
};

const struct args_command txn_delete_command = {
    .words = "pyralog txn delete",
    .summary = "delete a transactional id that is no longer used",
    .usage = LINES("pyralog txn delete ID"),
    .about = LINES("Deletes the transactional id ID now, instead of after seven idle days. It must",
                   "have no ongoing transaction. A producer that still uses it must restart."),
    COMMON_OPTIONS(txn_change_table),
    .operand = "ID",
    .examples = LINES("pyralog txn delete billing-1"),
    .run = run_txn_delete,
};
