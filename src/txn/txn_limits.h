/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of transaction coordinators, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"
#include "base/time_units.h"

/* While a transaction is ongoing, its coordinator appends a record at least this often. A restart
 * sets the coordinator's clock back to the latest record, and so delays timeouts by up to this. */
#define TXN_CLOCK_SAVE_MS 2000

/* A transactional id expires when it has been unused for 7 days, as in Kafka. */
#define TXN_IDLE_MS INT64_C(604800000)

/* While its owner is out of memory, an id expires after this time instead. By then, no producer can
 * still be retrying the end of its last transaction. */
#define TXN_IDLE_MS_MIN INT64_C(3600000)

/* How often a coordinator looks for such ids, and at how many. */
#define TXN_SWEEP_NS  (10 * NS_PER_S)
#define TXN_SWEEP_MAX 1024

/* How long a request waits for the markers of the previous transaction before the client is told
 * to retry, and how many requests may wait per coordinator. */
#define TXN_HOLD_NS  (250 * NS_PER_MS)
#define TXN_HELD_MAX 1024

/* The markers that a coordinator has in flight, and how long it waits for each. */
#define TXN_MARKERS_MAX       256
#define TXN_MARKER_TIMEOUT_MS 2000

/* For how long after asking for a verification a partition's leader lets the producer's batches
 * join its open transaction, and how long a coordinator waits for all such leases to end. The
 * difference allows for clocks that run at different rates. */
#define TXN_LEASE_NS      (2000 * NS_PER_MS)
#define TXN_LEASE_WAIT_NS (2500 * NS_PER_MS)

/* How soon a coordinator tries again to append the record of a timeout or an expiry. */
#define TXN_RETRY_NS (50 * NS_PER_MS)

/* How often a coordinator checks whether a deleted topic that still needs a commit marker has been
 * restored. */
#define TXN_RESTORE_CHECK_NS NS_PER_S

/* How many transactions a coordinator times out at a time, and how many ids it expires. */
#define TXN_DUE_MAX 64
