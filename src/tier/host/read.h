/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves fetches and offset lookups for the records that are only in the object store. Any replica
 * does so, from the manifest that its committed tier mark names.
 *
 * These are clients' operations, not tasks. One that misses the cache keeps its pins and waits on
 * its partition, for three seconds at most unless the client has a strict timeout.
 *
 * Invariants:
 *   TIR-7  an offset at or above the start of a tiered log is never reported as too old, and is
 *          never skipped
 */
#pragma once

#include "node/data/remote_log.h"

extern const struct remote_log tier_remote_log;

/** Try again the offset lookups that wait on @hosted. */
void tier_resume_lookups(struct hosted_partition *hosted);

/** Fail the offset lookups that wait on @hosted, which is closing. */
void tier_drop_lookups(struct hosted_partition *hosted);
