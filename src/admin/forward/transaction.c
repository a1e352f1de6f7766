/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Exactly-once forwarding: the records are written to the target cluster (the center) in
 * transactions.
 *
 * The records commit at the center, but the positions are stored in the local cluster (the site). A
 * random number, the receipt, ties the two together (SAF-3):
 *
 *     1. The transaction sends the records, and stores the receipt in a group at the center.
 *     2. The site stores the receipt, and the position that applies if the transaction commits.
 *     3. The transaction commits, and the positions move.
 *
 * After a failure in step 3, the next session first fences the old producer, which completes or
 * aborts its transaction. The positions move if the center then has the same receipt. No other
 * site, and no earlier incarnation of this one, can have written that random number. So an error
 * here can repeat records, but never skip them.
 */
#include <inttypes.h>

#include "admin/forward/forwarder.h"
#include "base/time_units.h"

/* A transaction accepts new records for the first third of its timeout. The remaining time is a
 * margin for a link that slows down or is briefly interrupted. Shorter transactions would waste
 * bandwidth, because the link is idle for several round trips at each commit. */
enum { TRANSACTION_FILL_DIVISOR = 3 };

struct receipt_text {
    char text[sizeof "0123456789abcdef"];
};

static struct receipt_text format_receipt(uint64_t receipt)
{
    struct receipt_text result;

    (void)snprintf(result.text, sizeof result.text, "%016" PRIx64, receipt);
    return result;
}

enum pyr_err transaction_add(struct forwarder *forwarder,
                             struct forward_partition *partition,
                             struct pyr_error *reterr)
{
    struct center *center = &forwarder->center;

    if (forwarder->options->transaction_ms == 0) {
        return PYR_OK;
    }
    if (forwarder->session.transaction_ns == 0) {
        TRY(center_check_error(center, center->rd.begin_transaction(center->producer),
                               "begin a transaction at the center", reterr));
        forwarder->session.transaction_ns = forward_now_ns(forwarder);
    }
    partition->flight.is_in_transaction = true;
    return PYR_OK;
}

bool transaction_is_due(const struct forwarder *forwarder)
{
    uint64_t begin_ns = forwarder->session.transaction_ns;
    uint64_t fill_ns =
        (uint64_t)forwarder->options->transaction_ms * NS_PER_MS / TRANSACTION_FILL_DIVISOR;

    return begin_ns > 0 && forward_now_ns(forwarder) >= begin_ns + fill_ns;
}

void transaction_explain(struct forwarder *forwarder, struct pyr_error *failure)
{
    struct center *center = &forwarder->center;
    struct pyr_error cause;

    if (forwarder->session.transaction_ns == 0 || failure->code == PYR_OK ||
        failure->code == PYR_ERR_DENIED || forwarder->has_site_failed) {
        return;
    }
    /* librdkafka has no call that returns the error of a failed transaction. But begin_transaction
     * always fails while one is open, and then reports that error. */
    rd_kafka_error_t *error = center->rd.begin_transaction(center->producer);
    if (center_check_error(center, error, "write in a transaction at the center", &cause) ==
        PYR_ERR_DENIED) {
        *failure = cause;
    }
}

/* -- Committing -- */

/* Return the element of @list for the target partition that receives the records of @partition. Add
 * it if it is missing. */
static rd_kafka_topic_partition_t *find_center_row(const struct librdkafka *rd,
                                                   rd_kafka_topic_partition_list_t *list,
                                                   const struct forward_partition *partition)
{
    const char *name = partition->topic->center.name;
    rd_kafka_topic_partition_t *row =
        rd->topic_partition_list_find(list, name, partition->center_partition);

    return row ? row : rd->topic_partition_list_add(list, name, partition->center_partition);
}

static enum pyr_err send_receipt(struct forwarder *forwarder,
                                 uint64_t receipt,
                                 struct pyr_error *reterr)
{
    struct center *center = &forwarder->center;
    const struct librdkafka *rd = &center->rd;
    const struct receipt_text text = format_receipt(receipt);
    rd_kafka_topic_partition_list_t *list = rd->topic_partition_list_new(1);

    for (size_t index = 0; index < forwarder->partition_count; index++) {
        const struct forward_partition *partition = forwarder->partitions[index];
        if (!partition->flight.is_in_transaction) {
            continue;
        }
        rd_kafka_topic_partition_t *row = find_center_row(rd, list, partition);
        row->offset = MAX(partition->flight.center_end, 0); /* Nothing reads this offset. */
        if (!row->metadata) {
            row->metadata_size = strlen(text.text);
            row->metadata = memcpy(rd->mem_malloc(nullptr, sizeof text), &text, sizeof text);
        }
    }
    rd_kafka_consumer_group_metadata_t *group = rd->consumer_group_metadata_new(center->id);
    rd_kafka_error_t *error =
        rd->send_offsets_to_transaction(center->producer, list, group, CENTER_CALL_MS);
    rd->consumer_group_metadata_destroy(group);
    rd->topic_partition_list_destroy(list);
    return center_check_error(center, error,
                              "store a transaction's receipt at the center, which needs the "
                              "permission to read the topics and the group",
                              reterr);
}

enum pyr_err transaction_commit(struct forwarder *forwarder, struct pyr_error *reterr)
{
    struct center *center = &forwarder->center;
    ASSERT(forwarder->session.in_flight == 0 && !forwarder->session.failure);

    if (forwarder->session.transaction_ns == 0) {
        return PYR_OK;
    }
    uint64_t receipt = prng_next(&forwarder->prng) | 1U;
    TRY(send_receipt(forwarder, receipt, reterr));
    for (size_t index = 0; index < forwarder->partition_count; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        if (partition->flight.is_in_transaction) {
            partition->receipt = receipt;
            partition->doubtful = partition->next;
        }
    }
    /* Save the forwarded offsets before committing. This also records the outcome of the previous
     * transaction, which could not be looked up later: the commit below overwrites that
     * transaction's random id (its receipt) in the target cluster. */
    enum pyr_err err = positions_save(forwarder, reterr);
    forwarder->has_site_failed = err != PYR_OK;
    TRY(err);
    TRY(center_check_error(center, center->rd.commit_transaction(center->producer, CENTER_CALL_MS),
                           "commit a transaction at the center", reterr));

    forwarder->session.transaction_ns = 0;
    for (size_t index = 0; index < forwarder->partition_count; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        if (partition->flight.is_in_transaction) {
            partition->flight.is_in_transaction = false;
            partition->confirmed = partition->doubtful; /* SAF-1 */
            partition->receipt = 0;
        }
    }
    forward_note_success(forwarder);
    return PYR_OK;
}

/* -- After a failure -- */

static void resolve_position(struct forward_partition *partition,
                             const rd_kafka_topic_partition_t *row)
{
    const struct receipt_text wanted = format_receipt(partition->receipt);
    const struct bytes found = {row->metadata, row->metadata_size};

    if (bytes_equal(found, bytes_of_text(wanted.text))) { /* SAF-3 */
        partition->confirmed = partition->doubtful;
        partition->next = partition->doubtful;
    }
    partition->receipt = 0;
}

enum pyr_err transaction_resolve(struct forwarder *forwarder, struct pyr_error *reterr)
{
    const struct librdkafka *rd = &forwarder->center.rd;
    rd_kafka_topic_partition_list_t *list = rd->topic_partition_list_new(1);
    ASSERT(forwarder->session.transaction_ns == 0);

    for (size_t index = 0; index < forwarder->partition_count; index++) {
        if (forwarder->partitions[index]->receipt != 0) {
            (void)find_center_row(rd, list, forwarder->partitions[index]);
        }
    }
    enum pyr_err err =
        list->cnt > 0 ? center_read_offsets(&forwarder->center, list, reterr) : PYR_OK;
    for (size_t index = 0; index < forwarder->partition_count && err == PYR_OK; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        if (partition->receipt != 0) {
            resolve_position(partition, find_center_row(rd, list, partition));
        }
    }
    rd->topic_partition_list_destroy(list);
    return err;
}
