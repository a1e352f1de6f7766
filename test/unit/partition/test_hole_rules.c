/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests recovery's decisions about a log with lost WAL entries, for all inputs.
 */
#include "lib/case.h"
#include "partition/recovery/hole_rules.h"

enum { FACT_COUNT = 8 };

/* A row's pattern has one character for each field of struct hole_facts, in order: y if the fact
 * holds, n if it does not, and a dot for both. */
struct rule {
    const char *pattern;
    int action;
};

static bool has_fact(uint32_t bits, int fact)
{
    return (bits >> fact & 1) != 0;
}

/* Get the facts whose fields are @bits. Returns false if no log can have them. */
static bool facts_of(uint32_t bits, struct hole_facts *ret_facts)
{
    *ret_facts = (struct hole_facts){.has_peers = has_fact(bits, 0),
                                     .is_replicated = has_fact(bits, 1),
                                     .may_lack_entries = has_fact(bits, 2),
                                     .lacks_batches = has_fact(bits, 3),
                                     .is_patched = has_fact(bits, 4),
                                     .holds_node_state = has_fact(bits, 5),
                                     .is_metadata = has_fact(bits, 6),
                                     .ends_at_hole = has_fact(bits, 7)};
    return (ret_facts->is_replicated || !ret_facts->has_peers) &&
           (ret_facts->holds_node_state || !ret_facts->is_metadata);
}

static bool rule_matches(const struct rule *rule, uint32_t bits)
{
    for (int fact = 0; fact < FACT_COUNT; fact++) {
        if (rule->pattern[fact] == (has_fact(bits, fact) ? 'n' : 'y')) {
            return false;
        }
    }
    return true;
}

/* Return the action of the one row of @rules that matches @bits. */
static int look_up(const struct rule *rules, size_t count, uint32_t bits)
{
    int action = -1;

    for (size_t row = 0; row < count; row++) {
        if (rule_matches(&rules[row], bits)) {
            CHECK_INT(action, -1);
            action = rules[row].action;
        }
    }
    return action;
}

/* HOL-1: every replica that may lack anything asks its peers. A user's log without peers always
 * skips offsets instead. */
TEST(hole_rules, settle_every_log_as_the_table_says)
{
    static const struct rule rules[] = {
        {"y.nnn...", SETTLE_NONE},
        {"y.nyn...", SETTLE_ASK_PEERS},
        {"y.y.n...", SETTLE_ADOPT_AND_ASK_PEERS},
        {"y...y...", SETTLE_DROP_AND_ASK_PEERS},
        {"n.nn....", SETTLE_NONE},
        {"n.y..n..", SETTLE_ADOPT_AND_SKIP},
        {"n.ny.n..", SETTLE_ADOPT_AND_SKIP},
        {"n.y..yn.", SETTLE_ADOPT_AND_WARN},
        {"n.ny.yn.", SETTLE_ADOPT_AND_WARN},
        {"n.y..yy.", SETTLE_ADOPT},
        {"n.ny.yy.", SETTLE_ADOPT},
    };
    struct hole_facts facts;

    for (uint32_t bits = 0; bits < 1 << FACT_COUNT; bits++) {
        if (facts_of(bits, &facts)) {
            CHECK_INT(hole_decide_settle(&facts), look_up(rules, COUNT_OF(rules), bits));
        }
    }
}

TEST(hole_rules, bridge_every_log_as_the_table_says)
{
    static const struct rule extending[] = {
        {"y.n....n", BRIDGE_NONE}, {"y.y....n", BRIDGE_KEEP_PREFIX},
        {"n.nn...n", BRIDGE_NONE}, {"n..y...n", BRIDGE_FILL},
        {"n.yn.n.n", BRIDGE_FILL}, {"n.yn.y.n", BRIDGE_ADOPT_OR_END},
        {"n......y", BRIDGE_NONE}, {"y......y", BRIDGE_FILL},
    };
    static const struct rule shortening[] = {
        {"y.n....n", BRIDGE_NONE},
        {"n.nn...n", BRIDGE_NONE},
        {".yy....n", BRIDGE_DROP_UNCOMMITTED},
        {"nyny...n", BRIDGE_DROP_UNCOMMITTED},
        {"nnyn.n.n", BRIDGE_FILL},
        {"nnyn.y.n", BRIDGE_ADOPT_OR_END},
        {"nn.y...n", BRIDGE_FILL},
        {"n......y", BRIDGE_NONE},
        {"y......y", BRIDGE_FILL},
    };
    struct hole_facts facts;

    for (uint32_t bits = 0; bits < 1 << FACT_COUNT; bits++) {
        if (!facts_of(bits, &facts)) {
            continue;
        }
        int extend = look_up(extending, COUNT_OF(extending), bits);
        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_APPEND), extend);
        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_APPEND_INDIRECT), extend);
        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_COMMIT), extend);
        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_SUMMARY), extend);

        int shorten = look_up(shortening, COUNT_OF(shortening), bits);
        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_TRUNCATE), shorten);
        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_RESTART), shorten);

        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_PROMISE), BRIDGE_NONE);
        CHECK_INT(hole_decide_bridge(&facts, WAL_ENTRY_CLOCK), BRIDGE_NONE);
    }
}
