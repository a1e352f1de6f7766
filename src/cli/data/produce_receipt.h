/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/data/produce_receipt - what `pyralog produce` prints of what it has reached.
 *
 * Threads: any.
 */
#ifndef DATA_PRODUCE_RECEIPT_H
#define DATA_PRODUCE_RECEIPT_H

#include "client/producer/partition_producer.h"

/** Print @receipt, of @records in @topic. */
void receipt_print(const struct client_receipt *receipt,
                   const char *topic,
                   uint64_t records,
                   enum client_acks acks,
                   bool is_json);

#endif /* DATA_PRODUCE_RECEIPT_H */
