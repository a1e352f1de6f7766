/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of the fuzzer's transactions, built only from what clients send and receive.
 *
 * Every observation is evidence of an outcome, and all evidence about a transaction must agree:
 *
 *   committed  EndTxn succeeded, or a reader saw one of its records, table rows or offsets
 *   aborted    the commit was rejected or came from a fenced producer, or a reader went past one of
 *              its records or offsets without seeing it
 *
 * Only a transaction whose producer has asked to commit it can be committed, and a record has only
 * one offset. Together, these rules exclude aborted and partial reads, and lost and repeated
 * commits. They allow a transaction to become visible in one partition before another.
 */
#pragma once

#include "sim/cluster/txn_client.h"

enum { MODEL_TXNS_MAX = 2048, MODEL_TXN_RECORDS_MAX = 16 * MODEL_TXNS_MAX };

enum model_outcome { MODEL_OPEN, MODEL_COMMITTING, MODEL_COMMITTED, MODEL_ABORTED };

struct model_txn {
    enum model_outcome outcome;
    const char *evidence;
    /* A transaction commits its own number as the group's offset for the partition `input`. */
    enum sim_txn_log input;
    uint64_t offset_ns; /* When that request was acknowledged; 0: never. */
};

struct model_record {
    struct sim_txn_record record; /* Its offset is -1 while it is unknown. */
    enum sim_txn_log log;
    uint32_t txn;
};

struct txn_model {
    struct fuzz *fuzz;
    uint32_t txn_count;
    uint32_t record_count;
    struct model_txn txns[MODEL_TXNS_MAX];
    struct model_record records[MODEL_TXN_RECORDS_MAX];
};

/** Record @evidence, a static string, that transaction @number has @outcome. */
void txn_model_decide(struct txn_model *model,
                      uint32_t number,
                      enum model_outcome outcome,
                      const char *evidence);

/** Record that @record is at its offset in @log. Return false after a violation. */
bool txn_model_place(struct txn_model *model,
                     enum sim_txn_log log,
                     const struct sim_txn_record *record);

/** Forget the offsets of the records of @log, because a new topic has taken its name. */
void txn_model_forget(struct txn_model *model, enum sim_txn_log log);

/** Return whether a transaction has records on both sides of @offset in @log. */
bool txn_model_spans(const struct txn_model *model, enum sim_txn_log log, int64_t offset);

/** Return whether @old is a tombstone, or a committed record may have replaced it. If
 * @only_by_tombstone, other records do not count. */
bool txn_model_may_be_gone(const struct txn_model *model,
                           const struct model_record *old,
                           bool only_by_tombstone);

/** Check that @read, which may come from a deleted topic, has only committed records. */
void txn_model_check_committed(struct txn_model *model, const struct sim_txn_response *read);

/** Check that @read has exactly the committed records of @log from @first up to its `offset`,
 * except for those that compaction may have removed. */
void txn_model_check_range(struct txn_model *model,
                           enum sim_txn_log log,
                           int64_t first,
                           const struct sim_txn_response *read);

/** Check the value that @read leaves for each key of @log. The values must reflect all committed
 * records below @stable, and either all or none of the records of any other transaction. */
void txn_model_check_keys(struct txn_model *model,
                          enum sim_txn_log log,
                          int64_t stable,
                          const struct sim_txn_response *read);

/** Check the response to the successful OffsetFetch of @client. */
void txn_model_check_offset(struct txn_model *model, const struct txn_client *client);
