/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists, describes and aborts Kafka transactions, for `pyralog txn`, `pyralog why` and the HTTP
 * API. A listing queries every transaction coordinator, and omits the transactional ids that the
 * user may not describe.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "base/json.h"
#include "client/client.h"

struct transaction_query {
    struct wire_txn_list filter;
    size_t count_max;
    uint32_t timeout_ms; /* The timeout of each request; 0 for the client's timeout. */
    bool allows_partial; /* Skip the coordinators that are unavailable, unless all are. */
};

struct transaction_list {
    /* The transactions, without their partitions. Open ones come first, oldest first, and the
     * others follow in the order of their ids. */
    struct wire_txn_row **rows;
    size_t count;
    size_t capacity;
    bool is_truncated;          /* More ids match than the query's count_max. */
    uint32_t unavailable_count; /* The number of coordinators that did not respond. */
};

/** Fill the zeroed @list with the transactional ids that match @query, and their state. The caller
 * must call transactions_release, even on failure. */
enum pyr_err transactions_read(struct client *client,
                               const struct transaction_query *query,
                               struct transaction_list *list,
                               struct pyr_error *reterr);

/** Free the rows of @list. */
void transactions_release(struct transaction_list *list);

/** Write @list to @out, as a text table or a JSON object. */
void transactions_print(FILE *out, bool is_json, const struct transaction_list *list);

/** Write the latest transaction of the transactional id @id to @out. Returns PYR_ERR_NOT_FOUND if
 * there is no such id. */
enum pyr_err transaction_describe(struct client *client,
                                  const char *id,
                                  FILE *out,
                                  bool is_json,
                                  struct pyr_error *reterr);

/** Return the first offset of the oldest open transaction in @partition, or -1 if there is none.
 * This is meant for warnings, so it also returns -1 if the cluster does not respond quickly. */
int64_t transactions_first_open(struct client *client, struct client_partition *partition);

/** Return whether any partition of the topic @name has an open transaction. This is meant for
 * warnings, so it returns false if the cluster does not respond quickly. */
bool transactions_are_open(struct client *client, const char *name);

/** If the topic @name has an open transaction, print a note to standard error. The text @effect
 * tells the user what that means for the command. */
void transactions_note(struct client *client, const char *name, const char *effect);

/** Abort the ongoing transaction of the transactional id @id, and fence its producer. Returns
 * PYR_ERR_NOT_FOUND if there is no such id, and PYR_ERR_CONDITION if it has no transaction or its
 * latest one has committed. */
enum pyr_err transaction_abort(struct client *client, const char *id, struct pyr_error *reterr);

/** Delete the transactional id @id, as if it had expired. If it has an ongoing transaction, abort
 * that if @may_abort, and otherwise return PYR_ERR_CONDITION. Returns PYR_ERR_NOT_FOUND if there is
 * no such id. */
enum pyr_err transaction_delete(struct client *client,
                                struct bytes id,
                                bool may_abort,
                                struct pyr_error *reterr);
