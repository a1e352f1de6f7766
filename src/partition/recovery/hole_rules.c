/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/recovery/hole_rules.h"

#include "base/assert.h"
#include "base/mutant.h"

bool hole_entry_tells_log_end(enum wal_entry_kind kind)
{
    return kind != WAL_ENTRY_PROMISE && kind != WAL_ENTRY_CLOCK;
}

enum bridge_action hole_decide_bridge(const struct hole_facts *facts, enum wal_entry_kind kind)
{
    ASSERT(facts->is_replicated || !facts->has_peers);

    if (facts->ends_at_hole) {
        /* A log that has gained peers needs its later entries, which say who they are. */
        return facts->has_peers && hole_entry_tells_log_end(kind) ? BRIDGE_FILL : BRIDGE_NONE;
    }
    /* Missing batches can wait for the peers, unless the log no longer has any. */
    bool is_needed = facts->may_lack_entries || (facts->lacks_batches && !facts->has_peers);
    if (!is_needed || !hole_entry_tells_log_end(kind)) {
        return BRIDGE_NONE;
    }
    bool changes_end = kind == WAL_ENTRY_TRUNCATE || kind == WAL_ENTRY_RESTART;
    if (changes_end && facts->is_replicated) {
        return BRIDGE_DROP_UNCOMMITTED;
    }
    if (facts->has_peers) {
        return BRIDGE_KEEP_PREFIX;
    }
    /* A node can continue from an earlier state, but not from a log with lost batches. If batches
     * were missing while the log had peers, the later entries say that it has none left. */
    return facts->holds_node_state && !facts->lacks_batches ? BRIDGE_ADOPT_OR_END : BRIDGE_FILL;
}

static enum settle_action settle_with_peers(const struct hole_facts *facts)
{
    if (MUTANT(hole_ignored_by_replica)) {
        return SETTLE_NONE;
    }
    if (facts->is_patched) {
        return SETTLE_DROP_AND_ASK_PEERS;
    }
    if (facts->may_lack_entries) {
        /* The segments may have later batches, which the peers may have lost too. */
        return SETTLE_ADOPT_AND_ASK_PEERS;
    }
    return facts->lacks_batches ? SETTLE_ASK_PEERS : SETTLE_NONE;
}

static enum settle_action settle_without_peers(const struct hole_facts *facts)
{
    if (!facts->may_lack_entries && !facts->lacks_batches) {
        return SETTLE_NONE;
    }
    if (facts->is_metadata) {
        return SETTLE_ADOPT;
    }
    /* A coordinator can continue from an earlier state, but not from a log with lost batches. */
    return facts->holds_node_state ? SETTLE_ADOPT_AND_WARN : SETTLE_ADOPT_AND_SKIP;
}

enum settle_action hole_decide_settle(const struct hole_facts *facts)
{
    ASSERT(facts->is_replicated || !facts->has_peers);
    ASSERT(facts->holds_node_state || !facts->is_metadata);

    return facts->has_peers ? settle_with_peers(facts) : settle_without_peers(facts);
}
