/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Aborts the undecided transactions that may have lost a part with the damaged records of a log.
 *
 * The log cannot tell which transactions those are, because all batches of one may be among the
 * lost records. So its leader sends TXN_LOSS to every coordinator, which aborts each ongoing
 * transaction that includes the log, as after a timeout. That happens as soon as the loss is known,
 * and not only when it is accepted, because a producer could commit in between.
 *
 * A commit that was decided earlier stays. The report of the loss names its producer
 * (segment/repair/lost_markers.h).
 *
 * Invariants:
 *   TXC-5  records are given up only when no transaction that may have a batch among them can still
 *          be committed
 */
#pragma once

#include "txn/host/partition.h"

/** Return whether the coordinators have yet to hear of a loss in the log of @hosted. */
bool txn_loss_is_pending(const struct hosted_partition *hosted, const struct txn_partition *txns);

/** Start to tell them, if that is pending. Return true if the caller must poll again. */
bool txn_loss_poll(struct hosted_partition *hosted, struct txn_partition *txns);
