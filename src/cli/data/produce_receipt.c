/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/data/produce_receipt.h"

#include <inttypes.h>
#include <stdio.h>

#include "admin/format.h"
#include "base/assert.h"
#include "cli/common/json.h"

void receipt_print(const struct client_receipt *receipt,
                   const char *topic,
                   uint64_t records,
                   enum client_acks acks,
                   bool is_json)
{
    if (acks == CLIENT_ACKS_NONE && is_json) {
        (void)printf("{");
        json_field(false, "topic", topic);
        (void)printf(",\"partition\":%" PRIu32 ",\"records\":%" PRIu64 ",\"acknowledged\":false}\n",
                     receipt->partition, records);
        return;
    }
    if (acks == CLIENT_ACKS_NONE) {
        (void)printf("%s-%" PRIu32 ": %s sent, not acknowledged\n", topic, receipt->partition,
                     plural(records, "record").text);
        return;
    }
    ASSERT(receipt->offset_end > receipt->offset);
    if (is_json) {
        (void)printf("{");
        json_field(false, "topic", topic);
        (void)printf(",\"partition\":%" PRIu32 ",\"records\":%" PRIu64 ",\"offset\":%" PRId64
                     ",\"offset_end\":%" PRId64 ",\"epoch\":\"%" PRId32 ".%" PRId32
                     "\",\"replicas_in_memory\":%" PRIu32 ",\"replicas_durable\":%" PRIu32 "}\n",
                     receipt->partition, records, receipt->offset, receipt->offset_end,
                     receipt->epoch / EPOCH_NODES, receipt->epoch % EPOCH_NODES,
                     receipt->replicas_in_memory, receipt->replicas_durable);
        return;
    }
    (void)printf("%s-%" PRIu32 ": %s, offset%s %" PRId64, topic, receipt->partition,
                 plural(records, "record").text, records == 1 ? "" : "s", receipt->offset);
    if (receipt->offset_end - 1 > receipt->offset) {
        (void)printf(" to %" PRId64, receipt->offset_end - 1);
    }
    (void)printf("; replicas on stable storage: %" PRIu32 ", in memory: %" PRIu32 "\n",
                 receipt->replicas_durable, receipt->replicas_in_memory);
}
