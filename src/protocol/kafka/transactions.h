/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the handlers of the transaction APIs share. The version of each request tells which protocol
 * the producer uses: from Produce 12, TxnOffsetCommit 5 and EndTxn 5 on, it is that of KIP-890.
 */
#pragma once

#include "node/shard/metadata_view.h"
#include "protocol/kafka/call.h"
#include "wire/txn.h"

/** Return a new operation of @kind for the coordinator of the transactional @id, and set @ret_error
 * to KAFKA_NONE. If the request must fail at once, set @ret_error and return NULL. */
struct message_op *kafka_txn_op(struct kafka_call *call,
                                enum op_kind kind,
                                struct bytes id,
                                int16_t *ret_error);

/** Return @code, or its older equivalent if the API and version of @call do not have it. */
int16_t kafka_txn_downgrade(struct kafka_call *call, int16_t code);

/** Return the error code for @op, which a transaction or group coordinator has completed. */
int16_t kafka_txn_error(struct kafka_call *call, const struct op *op);

/** Handle an InitProducerId request that has a transactional id. */
void kafka_txn_init_producer(struct kafka_call *call);
