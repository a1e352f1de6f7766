/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the transactions that hold consumers back. A partition's leader knows only the producer id
 * of its oldest open transaction, so the coordinators supply the transactional id and the client.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "admin/transactions.h"
#include "wire/txn.h"

enum {
    REPORTED_MAX = 3,
    /* An older transaction gets a warning. It is no problem yet, because some stream processors
     * commit only every few minutes. */
    LONG_MS = 5000,
    /* A transaction is a problem once it has outlived its timeout by this much. */
    OVERDUE_MS = 30000,
};

/* Return the leader of the selected partition @index if it has a long transaction, or else NULL. */
static const struct view_replica *held_leader(const struct diagnosis *diagnosis, uint32_t index)
{
    const struct view_replica *leader =
        view_find_leader(&diagnosis->now->partitions[diagnosis->first + index]);
    return leader && leader->status.txn_age_ms >= LONG_MS ? leader : NULL;
}

/* Return the leader with the oldest long transaction, or NULL. Skip @count @producers. */
static const struct view_replica *find_oldest(const struct diagnosis *diagnosis,
                                              const int64_t *producers,
                                              uint32_t count)
{
    const struct view_replica *oldest = NULL;
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct view_replica *leader = held_leader(diagnosis, index);
        for (uint32_t other = 0; leader && other < count; other++) {
            leader = leader->status.txn_producer == producers[other] ? NULL : leader;
        }
        if (leader && (!oldest || leader->status.txn_age_ms > oldest->status.txn_age_ms)) {
            oldest = leader;
        }
    }
    return oldest;
}

static void put_effect(const struct diagnosis *diagnosis,
                       const struct view_replica *leader,
                       char *text)
{
    const struct reported_replica *status = &leader->status;
    uint32_t count = 0;

    if (strncmp(leader->partition->name, "__offsets-", strlen("__offsets-")) == 0) {
        finding_say(text,
                    "It includes a group's offsets, so consumers that need them cannot start.");
    } else {
        finding_say(text,
                    "Consumers that read committed data from %s stop at offset %" PRId64
                    "; the high watermark is %" PRId64 ".",
                    leader->partition->name, MAX(status->txn_offset, status->start),
                    status->committed);
    }
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct view_replica *other = held_leader(diagnosis, index);
        count += other && other != leader && other->status.txn_producer == status->txn_producer;
    }
    if (count > 0) {
        finding_say(text, " It also holds back %s.", plural(count, "other partition").text);
    }
}

static void put_named(const struct wire_txn_row *row, struct finding *finding)
{
    const struct printable id = format_printable(row->id);

    finding_say(finding->what, "Transaction '%.300s' of client %.250s", id.text,
                format_printable(row->client).text);
    if (row->state == TXN_ONGOING) {
        /* The id is not part of the command, because a shell would interpret it. */
        finding_say(finding->next,
                    "Check that the client is making progress. The transaction is aborted when it "
                    "reaches its timeout of %s. To discard its records now, run pyralog txn abort "
                    "with its id.",
                    format_span((uint64_t)row->timeout_ms).text);
    } else {
        finding_say(finding->next,
                    "The transaction is %s, and ends when all its partitions accept writes. Fix "
                    "any other problems reported here.",
                    row->state == TXN_PREPARE_COMMIT ? "committing" : "aborting");
    }
}

static void report_transaction(struct client *client,
                               const struct diagnosis *diagnosis,
                               const struct view_replica *leader)
{
    const struct transaction_query query = {
        .filter = {.has_producer = true, .producer = leader->status.txn_producer},
        .count_max = 1,
        .timeout_ms = VIEW_NODE_MS};
    struct transaction_list list = {0};
    enum pyr_err err = transactions_read(client, &query, &list, NULL);
    const struct wire_txn_row *row =
        list.count > 0 && txn_state_is_open(list.rows[0]->state) ? list.rows[0] : NULL;
    bool is_overdue = row && row->age_ms > (int64_t)row->timeout_ms + OVERDUE_MS;
    struct finding *finding =
        finding_add(diagnosis->findings, is_overdue ? "transaction_stuck" : "transaction_open");

    if (row) {
        put_named(row, finding);
    } else {
        finding_say(finding->what, "A transaction of producer %" PRId64, query.filter.producer);
        finding_say(finding->next, "%s",
                    err != PYR_OK
                        ? "A transaction coordinator does not respond. Run pyralog why " TXN_TOPIC
                          "."
                        : "Check again in two minutes. The transaction has just ended, or "
                          "you lack the Describe permission, or no coordinator knows it. In "
                          "the last case, the partition's leader aborts it.");
    }
    finding_say(finding->what, " has been open for %s.",
                format_span(leader->status.txn_age_ms).text);
    put_effect(diagnosis, leader, finding->why);
    transactions_release(&list);
}

void diagnose_transactions(struct client *client, const struct diagnosis *diagnosis)
{
    int64_t producers[REPORTED_MAX] = {0};

    for (uint32_t count = 0; count < REPORTED_MAX; count++) {
        const struct view_replica *leader = find_oldest(diagnosis, producers, count);
        if (!leader) {
            return;
        }
        producers[count] = leader->status.txn_producer;
        report_transaction(client, diagnosis, leader);
    }
}
