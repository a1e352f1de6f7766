/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints the receipt for an append by `pyralog produce`, as text or JSON. A receipt says where the
 * records were stored and how many replicas have them.
 */
#ifndef DATA_PRODUCE_RECEIPT_H
#define DATA_PRODUCE_RECEIPT_H

#include "client/producer/partition_producer.h"

/** Print @receipt for @records records appended to @topic. */
void receipt_print(const struct client_receipt *receipt,
                   const char *topic,
                   uint64_t records,
                   enum client_acks acks,
                   bool is_json);

#endif /* DATA_PRODUCE_RECEIPT_H */
