/* SPDX-License-Identifier: Apache-2.0 */
#include "quorum/config.h"

#include <inttypes.h>

#include "base/assert.h"
#include "quorum/epoch.h"

/* @role is "voter" or "learner", for the error message. */
static enum pyr_err check_member(const struct replica_id *member,
                                 const char *role,
                                 struct pyr_error *reterr)
{
    if (!epoch_node_is_valid(member->node)) {
        return err_set(reterr, PYR_ERR_INVALID, "%s %" PRId32 ": node id must be between 1 and %d",
                       role, member->node.value, EPOCH_NODES - 1);
    }
    if (!storage_id_is_set(&member->storage)) {
        return err_set(reterr, PYR_ERR_INVALID, "%s %" PRId32 " has no storage id", role,
                       member->node.value);
    }
    return PYR_OK;
}

/* Check that none of @others has the storage id of @member or, if @by_node, its node id. */
static enum pyr_err check_unique(const struct replica_id *member,
                                 const struct replica_id *others,
                                 int32_t count,
                                 bool by_node,
                                 struct pyr_error *reterr)
{
    ASSERT(count <= QUORUM_VOTERS_MAX);

    for (int32_t index = 0; index < count; index++) {
        if (by_node && node_id_equal(member->node, others[index].node)) {
            return err_set(reterr, PYR_ERR_INVALID, "node %" PRId32 " is listed twice",
                           member->node.value);
        }
        if (storage_id_equal(&member->storage, &others[index].storage)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "nodes %" PRId32 " and %" PRId32 " have the same data directory id",
                           others[index].node.value, member->node.value);
        }
    }
    return PYR_OK;
}

static enum pyr_err check_voters(const struct quorum_config *config, struct pyr_error *reterr)
{
    for (int32_t index = 0; index < config->rules.voter_count; index++) {
        const struct replica_id *voter = &config->voters[index];
        TRY(check_member(voter, "voter", reterr));
        TRY_WRAP(check_unique(voter, config->voters, index, true, reterr), reterr, "voters");
    }
    return PYR_OK;
}

static enum pyr_err check_learners(const struct quorum_config *config, struct pyr_error *reterr)
{
    for (int32_t index = 0; index < config->learner_count; index++) {
        const struct replica_id *learner = &config->learners[index];
        TRY(check_member(learner, "learner", reterr));
        TRY_WRAP(check_unique(learner, config->learners, index, true, reterr), reterr, "learners");
        TRY_WRAP(check_unique(learner, config->voters, config->rules.voter_count, false, reterr),
                 reterr, "learners");
    }
    return PYR_OK;
}

enum pyr_err quorum_config_check(const struct quorum_config *config, struct pyr_error *reterr)
{
    TRY(quorum_rules_check(&config->rules, reterr));
    if (config->learner_count < 0 || config->learner_count > QUORUM_LEARNERS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%" PRId32 " learners: the count must be between 0 and %d",
                       config->learner_count, QUORUM_LEARNERS_MAX);
    }
    TRY(check_voters(config, reterr));
    return check_learners(config, reterr);
}
