/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks each response against the records that were written. copies.c says which may be lost.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "sim/cluster_repair/internal.h"

static void reject(struct run *run, const struct run_record *record, const char *reason)
{
    copies_trace_log(run, record->log);
    run_violate(run, "%s: record #%d of %s, offset %" PRId64 ", raw offset %" PRId64, reason,
                (int)(record - run->records), txn_client_topic(record->log), record->offset,
                record->copies.raw);
}

/* -- Offsets -- */

void oracle_on_ack(struct run *run, struct run_record *record, int64_t offset)
{
    struct run_log *log = &run->logs[record->log];

    record->offset = offset;
    if (offset < log->end) {
        reject(run, record, "an offset is used again");
    }
    log->end = offset + 1;
}

/* -- Records that are served -- */

/* Check that @served, from @log, may be visible. Return its record, or NULL if there is none. */
static struct run_record *check_served(struct run *run,
                                       enum sim_txn_log log,
                                       const struct sim_txn_record *served)
{
    if (served->number >= run->record_count) {
        run_violate(run, "%s serves a record that was never written", txn_client_topic(log));
        return nullptr;
    }
    struct run_record *record = &run->records[served->number];
    if (record->log != log || record->key != served->key ||
        record->is_tombstone != served->is_tombstone) {
        reject(run, record, "a record has changed");
    }
    if (record->txn->outcome == OUTCOME_OPEN) {
        reject(run, record, "an aborted or uncommitted record is served");
    }
    record->txn->outcome = OUTCOME_COMMITTED;
    return record;
}

/* -- Records that are missing -- */

/* Return whether compaction may have removed @record. */
static bool may_be_compacted(const struct run *run, const struct run_record *record)
{
    if (record->log < SIM_TXN_COMPACTED) {
        return false;
    }
    for (const struct run_record *other = run->records; other < run->records + run->record_count;
         other++) {
        bool is_later = other->offset < 0 ? other > record : other->offset > record->offset;
        if (other->log == record->log && other->key == record->key && is_later &&
            other->txn->outcome != OUTCOME_OPEN) {
            return true;
        }
    }
    return record->is_tombstone;
}

/* Check that the committed @record, which a client did not get, may be lost. */
static void check_loss(struct run *run, struct run_record *record)
{
    bool may_be_aborted = record->txn->marker.may_be_lost && run->logs[record->log].may_abort;

    if (record->is_lost) {
        return;
    }
    record->is_lost = true;
    RUN_COUNT(run, records_lost);
    if (may_be_aborted) {
        return;
    }
    if (!record->is_reported && !record->is_accepted) {
        reject(run, record, "a loss is silent");
    } else if (!record->is_accepted && !run->accepts_losses) {
        reject(run, record, "a record is dropped although nobody has accepted that");
    } else if (!record->copies.may_be_lost) {
        reject(run, record,
               "a record is lost although a replica was whole, or hashes proved a copy");
    }
}

void oracle_on_fetch(struct run *run)
{
    const struct sim_txn_request *request = &run->client.request;
    const struct sim_txn_response *response = &run->client.response;
    struct run_log *log = &run->logs[request->log];

    run->fetch_count++;
    log->end = MAX(log->end, response->high_watermark);
    for (uint32_t index = 0; index < response->record_count; index++) {
        const struct sim_txn_record *served = &response->records[index];
        struct run_record *record = check_served(run, request->log, served);
        if (!record) {
            return;
        }
        if (record->offset >= 0 && record->offset != served->offset) {
            reject(run, record, "a record has moved");
        }
        record->offset = served->offset;
        record->last_fetch = run->fetch_count;
    }
    for (uint32_t number = 0; number < run->record_count; number++) {
        struct run_record *record = &run->records[number];
        bool is_passed = record->log == request->log && record->offset >= request->offset &&
                         record->offset < response->offset;
        if (is_passed && record->last_fetch != run->fetch_count &&
            record->txn->outcome == OUTCOME_COMMITTED && !may_be_compacted(run, record)) {
            check_loss(run, record);
        }
    }
}

/* Return whether the table must have applied @record. A commit reaches it only after its ack. */
static bool is_applied(const struct run_record *record)
{
    return record->last_fetch > 0 || (record->txn->producer < 0 && record->offset >= 0);
}

void oracle_on_table(struct run *run)
{
    const struct sim_txn_response *response = &run->client.response;
    const struct run_record *rows[SIM_TXN_KEYS] = {nullptr};

    for (uint32_t index = 0; index < response->record_count; index++) {
        const struct run_record *row = check_served(run, SIM_TXN_TABLE, &response->records[index]);
        if (row) {
            rows[row->key] = row;
        }
    }
    for (uint32_t number = 0; number < run->record_count; number++) {
        struct run_record *record = &run->records[number];
        const struct run_record *row = rows[record->key];
        if (record->log != SIM_TXN_TABLE || !is_applied(record) || (row && row->offset < 0)) {
            continue;
        }
        bool is_missed = row ? row->offset < record->offset : true;
        /* A tombstone that compaction has purged must have taken the older values with it. */
        bool is_revived = row && record->is_tombstone && !record->copies.may_be_lost &&
                          !record->txn->marker.may_be_lost;
        if (is_missed && (is_revived || !may_be_compacted(run, record))) {
            check_loss(run, record);
        }
    }
}

/* -- Reports -- */

static void note_range(struct run *run,
                       enum sim_txn_log log,
                       int64_t first,
                       int64_t end,
                       bool is_accepted)
{
    for (uint32_t number = 0; number < run->record_count; number++) {
        struct run_record *record = &run->records[number];
        if (record->log == log && record->offset >= first && record->offset < end) {
            record->is_reported = true;
            record->is_accepted |= is_accepted;
        }
    }
}

void oracle_on_accept(struct run *run, enum sim_txn_log log, int64_t first, int64_t end)
{
    note_range(run, log, first, end, true);
}

/* Read the range from a @text such as "... offset 7, ..." or "... offsets 7 to 9 ...". */
static void note_report(struct run *run, enum sim_txn_log log, const char *text)
{
    static const char digits[] = "0123456789";
    const char *word = strstr(text, " offset");
    char *rest = nullptr;

    if (!word || !strpbrk(word, digits)) {
        return;
    }
    int64_t first = strtoll(strpbrk(word, digits), &rest, 10);
    int64_t last = first;
    if (word[strlen(" offset")] == 's') {
        last = strtoll(strpbrk(rest, digits), nullptr, 10);
    }
    note_range(run, log, first, last + 1, false);
}

void oracle_on_log(struct run *run, const char *event, const char *text)
{
    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        /* The coordinator may have lost a commit. */
        run->logs[log].may_abort |= strcmp(event, "wal_lost") == 0;
        if (!strstr(text, txn_client_topic(log))) {
            continue;
        }
        if (strcmp(event, "log_damaged") == 0 || strcmp(event, "records_lost") == 0) {
            note_report(run, log, text);
        }
        run->logs[log].has_loss |= strcmp(event, "log_damaged") == 0 && strstr(text, "cannot read");
        if (strcmp(event, "transactions_lost") == 0 || strstr(text, "aborts any transaction")) {
            run->logs[log].may_abort = true;
        }
    }
}
