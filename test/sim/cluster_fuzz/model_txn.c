/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster_fuzz/model_txn.h"

#include "sim/cluster_fuzz/fuzz_internal.h"

static bool may_be_committed(const struct model_txn *txn)
{
    return txn->outcome == MODEL_COMMITTING || txn->outcome == MODEL_COMMITTED;
}

void txn_model_decide(struct txn_model *model,
                      uint32_t number,
                      enum model_outcome outcome,
                      const char *evidence)
{
    struct model_txn *txn = &model->txns[number];
    if (txn->outcome == outcome || (outcome == MODEL_COMMITTING && txn->outcome != MODEL_OPEN)) {
        return;
    }
    fuzz_trace(model->fuzz, "transaction %u: %s", number, evidence);
    if (outcome == MODEL_COMMITTED ? !may_be_committed(txn) : txn->outcome == MODEL_COMMITTED) {
        fuzz_violate(model->fuzz, "transaction %u: %s, although %s", number, evidence,
                     txn->evidence ? txn->evidence : "its producer has not committed it");
    }
    txn->outcome = outcome;
    txn->evidence = evidence;
}

bool txn_model_place(struct txn_model *model,
                     enum sim_txn_log log,
                     const struct sim_txn_record *record)
{
    struct model_record *sent =
        record->number < model->record_count ? &model->records[record->number] : nullptr;
    if (!sent || sent->log != log || sent->record.key != record->key ||
        sent->record.is_tombstone != record->is_tombstone) {
        fuzz_violate(model->fuzz, "'%s': the record at offset %lld was never sent",
                     txn_client_topic(log), (long long)record->offset);
        return false;
    }
    if (sent->record.offset >= 0 && sent->record.offset != record->offset) {
        fuzz_violate(model->fuzz, "'%s': a record of transaction %u is at offsets %lld and %lld",
                     txn_client_topic(log), sent->txn, (long long)sent->record.offset,
                     (long long)record->offset);
        return false;
    }
    sent->record.offset = record->offset;
    return true;
}

void txn_model_forget(struct txn_model *model, enum sim_txn_log log)
{
    for (uint32_t number = 0; number < model->record_count; number++) {
        if (model->records[number].log == log) {
            model->records[number].record.offset = -1;
        }
    }
}

bool txn_model_spans(const struct txn_model *model, enum sim_txn_log log, int64_t offset)
{
    bool starts_before[MODEL_TXNS_MAX] = {false};
    bool spans = false;
    for (uint32_t number = 0; number < model->record_count; number++) {
        const struct model_record *one = &model->records[number];
        if (one->log == log && one->record.offset >= 0) {
            starts_before[one->txn] |= one->record.offset < offset;
            spans |= starts_before[one->txn] && one->record.offset >= offset;
        }
    }
    return spans;
}

void txn_model_check_committed(struct txn_model *model, const struct sim_txn_response *read)
{
    for (uint32_t index = 0; index < read->record_count && !model->fuzz->result->is_violated;
         index++) {
        ASSERT(read->records[index].number < model->record_count);
        txn_model_decide(model, model->records[read->records[index].number].txn, MODEL_COMMITTED,
                         "a reader saw one of its records");
    }
}

/* Record that a reader has seen the records of @read. Return false after a violation. */
static bool observe(struct txn_model *model,
                    enum sim_txn_log log,
                    const struct sim_txn_response *read)
{
    for (uint32_t index = 0; index < read->record_count; index++) {
        (void)txn_model_place(model, log, &read->records[index]);
    }
    txn_model_check_committed(model, read);
    return !model->fuzz->result->is_violated;
}

static bool contains(const struct sim_txn_response *read, uint32_t number)
{
    for (uint32_t index = 0; index < read->record_count; index++) {
        if (read->records[index].number == number) {
            return true;
        }
    }
    return false;
}

bool txn_model_may_be_gone(const struct txn_model *model,
                           const struct model_record *old,
                           bool only_by_tombstone)
{
    for (uint32_t end = model->record_count; end > 0; end--) {
        const struct model_record *other = &model->records[end - 1];
        bool may_follow = other->record.offset < 0 || other->record.offset > old->record.offset;
        if (other->log == old->log && other->record.key == old->record.key && may_follow &&
            (other->record.is_tombstone || !only_by_tombstone) &&
            may_be_committed(&model->txns[other->txn])) {
            return true;
        }
    }
    return old->record.is_tombstone;
}

void txn_model_check_range(struct txn_model *model,
                           enum sim_txn_log log,
                           int64_t first,
                           const struct sim_txn_response *read)
{
    if (!observe(model, log, read)) {
        return;
    }
    for (uint32_t number = 0; number < model->record_count; number++) {
        const struct model_record *one = &model->records[number];
        bool is_skipped = one->log == log && one->record.offset >= first &&
                          one->record.offset < read->offset && !contains(read, number);
        if (is_skipped && (log < SIM_TXN_COMPACTED || !txn_model_may_be_gone(model, one, false))) {
            txn_model_decide(model, one->txn, MODEL_ABORTED, "a reader skipped one of its records");
        }
    }
}

void txn_model_check_keys(struct txn_model *model,
                          enum sim_txn_log log,
                          int64_t stable,
                          const struct sim_txn_response *read)
{
    int64_t ends[SIM_TXN_KEYS] = {0}; /* The offset of each key's value plus one; 0: no value. */
    bool is_seen[MODEL_TXNS_MAX] = {false};
    if (!observe(model, log, read)) {
        return;
    }
    for (uint32_t index = 0; index < read->record_count; index++) {
        const struct sim_txn_record *record = &read->records[index];
        ends[record->key] = record->is_tombstone ? 0 : record->offset + 1;
        is_seen[model->records[record->number].txn] = true;
    }
    for (uint32_t number = 0; number < model->record_count; number++) {
        const struct model_record *one = &model->records[number];
        int64_t end = ends[one->record.key];
        bool is_due = one->log == log && one->record.offset >= 0 &&
                      (one->record.offset < stable || is_seen[one->txn]);
        if (is_due &&
            (end > 0 ? end <= one->record.offset : !txn_model_may_be_gone(model, one, true))) {
            txn_model_decide(model, one->txn, MODEL_ABORTED, "a key does not reflect its write");
        }
    }
}

void txn_model_check_offset(struct txn_model *model, const struct txn_client *client)
{
    int64_t offset = client->response.offset;
    enum sim_txn_log input = client->request.log;
    if (offset < -1 || offset >= model->txn_count ||
        (offset >= 0 && model->txns[offset].input != input)) {
        fuzz_violate(model->fuzz, "the group has offset %lld, which was never sent",
                     (long long)offset);
        return;
    }
    if (offset >= 0) {
        txn_model_decide(model, (uint32_t)offset, MODEL_COMMITTED, "the group has its offset");
    }
    for (uint32_t number = (uint32_t)(offset + 1); number < model->txn_count; number++) {
        const struct model_txn *txn = &model->txns[number];
        if (txn->input == input && txn->offset_ns > 0 && txn->offset_ns <= client->sent_ns) {
            txn_model_decide(model, number, MODEL_ABORTED, "the group's stable offset is older");
        }
    }
}
