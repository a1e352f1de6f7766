/* SPDX-License-Identifier: Apache-2.0 */
#include "quorum/sizes.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/macros.h"
#include "base/mutant.h"

/* Settings from a message or a file must be validated before they are used here. */
static void assert_valid(const struct quorum_rules *rules)
{
    ASSERT(rules);
    ASSERT(rules->voter_count >= 1);
    ASSERT(rules->voter_count <= QUORUM_VOTERS_MAX);
    ASSERT(rules->write_quorum >= 1);
    ASSERT(rules->write_quorum <= rules->voter_count);
    ASSERT(rules->read_quorum >= 1);
    ASSERT(rules->read_quorum <= rules->voter_count);
}

static enum pyr_err check_quorum(const char *name,
                                 int32_t quorum,
                                 int32_t voter_count,
                                 struct pyr_error *reterr)
{
    if (quorum < 1) {
        return err_set(reterr, PYR_ERR_INVALID, "%s %" PRId32 " must be at least 1", name, quorum);
    }
    if (quorum > voter_count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s %" PRId32 " must not exceed the number of voters, %" PRId32, name,
                       quorum, voter_count);
    }
    return PYR_OK;
}

enum pyr_err quorum_rules_check(const struct quorum_rules *rules, struct pyr_error *reterr)
{
    int32_t voters = rules->voter_count;
    if (voters < 1) {
        return err_set(reterr, PYR_ERR_INVALID, "%" PRId32 " voters: at least 1 is required",
                       voters);
    }
    if (voters > QUORUM_VOTERS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "%" PRId32 " voters: at most %d are supported",
                       voters, QUORUM_VOTERS_MAX);
    }
    TRY(check_quorum("write_quorum", rules->write_quorum, voters, reterr));
    return check_quorum("read_quorum", rules->read_quorum, voters, reterr);
}

struct quorum_rules quorum_rules_for(struct quorum_rules rules, int32_t count)
{
    if (count != rules.voter_count) {
        rules.voter_count = count;
        rules.write_quorum = rules.read_quorum = count / 2 + 1;
    }
    return rules;
}

struct quorum_rules quorum_rules_inherit(struct quorum_rules configured, int32_t count)
{
    struct quorum_rules rules = quorum_rules_for(configured, count);

    if (configured.write_quorum > configured.voter_count / 2 + 1) {
        rules.write_quorum = MAX(rules.write_quorum, MIN(configured.write_quorum, count));
    }
    return rules;
}

int32_t quorum_majority(const struct quorum_rules *rules)
{
    assert_valid(rules);
    return rules->voter_count / 2 + 1;
}

bool quorum_is_unclean(const struct quorum_rules *rules)
{
    return !quorum_reads_allowed(rules) && rules->unclean_election;
}

int32_t quorum_election(const struct quorum_rules *rules)
{
    assert_valid(rules);

    int32_t clean = rules->voter_count - rules->write_quorum + 1;
    if (MUTANT(election_quorum_one_short)) {
        return MAX(1, clean - 1);
    }
    if (MUTANT(unclean_unasked)) {
        return MIN(clean, quorum_majority(rules));
    }
    int32_t election = quorum_is_unclean(rules) ? MIN(clean, quorum_majority(rules)) : clean;
    ASSERT(election >= 1);
    ASSERT(election <= rules->voter_count);
    if (!quorum_is_unclean(rules)) {
        ASSERT(rules->write_quorum + election > rules->voter_count); /* QUO-3 */
    }
    return election;
}

bool quorum_may_lose(const struct quorum_rules *rules)
{
    bool may_lose = rules->write_quorum + quorum_election(rules) <= rules->voter_count;
    if (may_lose && !MUTANT(election_quorum_one_short) && !MUTANT(unclean_unasked)) {
        ASSERT(rules->unclean_election); /* QUO-3 */
    }
    return may_lose;
}

bool quorum_reads_allowed(const struct quorum_rules *rules)
{
    assert_valid(rules);
    return rules->write_quorum + rules->read_quorum > rules->voter_count; /* QUO-4 */
}

bool quorum_put_warning(const struct quorum_rules *rules, struct strbuf *text)
{
    if (quorum_reads_allowed(rules)) {
        return false;
    }
    strbuf_format(text,
                  "write_quorum (%" PRId32 ") + read_quorum (%" PRId32
                  ") is not greater than replication_factor (%" PRId32
                  "), so quorum reads could miss acknowledged records and are refused; ",
                  rules->write_quorum, rules->read_quorum, rules->voter_count);
    if (quorum_may_lose(rules)) {
        strbuf_put(text, "with unclean_election, a failover may also lose acknowledged records");
    } else {
        strbuf_format(
            text, "an election loses no records, but needs %" PRId32 " of the %" PRId32 " replicas",
            quorum_election(rules), rules->voter_count);
    }
    return true;
}

int32_t quorum_prevote(const struct quorum_rules *rules)
{
    int32_t election = quorum_election(rules);
    return MAX(election, rules->write_quorum);
}

int32_t quorum_lease(const struct quorum_rules *rules)
{
    return rules->voter_count - quorum_election(rules) + 1; /* QUO-5 */
}

int32_t quorum_voters_to_keep_leading(const struct quorum_rules *rules)
{
    /* With N voters, write quorum W and election quorum E, a leader needs N - E + 1 voters for its
     * lease. That is at least W, since E <= N - W + 1, so check-quorum can use the same number. */
    int32_t needed = quorum_lease(rules);
    ASSERT(needed >= rules->write_quorum);
    if (rules->write_quorum == 1 && quorum_is_unclean(rules)) {
        needed = MAX(needed, quorum_majority(rules));
    }
    ASSERT(needed <= rules->voter_count);
    ASSERT(needed + quorum_election(rules) > rules->voter_count); /* QUO-5 */
    return needed;
}

enum quorum_disk_loss quorum_judge_disk_loss(const struct quorum_rules *rules, int32_t lost_count)
{
    assert_valid(rules);
    ASSERT(lost_count >= 0 && lost_count <= rules->voter_count);

    int32_t lost_max = MUTANT(heals_without_a_copy) ? rules->write_quorum : rules->write_quorum - 1;
    if (lost_count > lost_max) {
        return QUORUM_DISK_LOSS_MAY_LOSE_RECORDS;
    }
    if (rules->voter_count - lost_count < rules->write_quorum) {
        return QUORUM_DISK_LOSS_BLOCKS_WRITES;
    }
    return QUORUM_DISK_LOSS_TOLERATED;
}
