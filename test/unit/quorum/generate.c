/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements the helpers declared in generate.h.
 */
#include "generate.h"

#include <stdlib.h>
#include <string.h>

enum { RULES_TRIES_MAX = 1000, UNCLEAN_IN = 8 };

struct replica_id make_member(char label)
{
    bool is_other = label >= 'a';
    struct replica_id member = {.node = {label - (is_other ? 'a' : 'A') + 1}};
    memset(member.storage.value, label, sizeof member.storage.value);
    return member;
}

struct quorum_rules make_rules(int32_t voter_count, int32_t write_quorum, int32_t read_quorum)
{
    return (struct quorum_rules){.voter_count = voter_count,
                                 .write_quorum = write_quorum,
                                 .read_quorum = read_quorum};
}

struct quorum_config make_config(const char *voters, int32_t write_quorum)
{
    int32_t count = (int32_t)strlen(voters);
    struct quorum_config config = {.rules =
                                       make_rules(count, write_quorum, count - write_quorum + 1)};
    for (int32_t index = 0; index < count; index++) {
        config.voters[index] = make_member(voters[index]);
    }
    return config;
}

struct quorum_config make_config_from_mask(uint32_t mask, int32_t write_quorum)
{
    char voters[VOTER_LABELS_MAX + 1] = "";
    int32_t count = 0;
    for (int32_t label = 0; label < VOTER_LABELS_MAX; label++) {
        if (mask >> label & 1) {
            voters[count++] = (char)('A' + label);
        }
    }
    return make_config(voters, write_quorum);
}

struct quorum_set make_quorum_set(const char *voters,
                                  int32_t write_quorum,
                                  const char *next,
                                  int32_t next_write_quorum)
{
    struct quorum_config from = make_config(voters, write_quorum);
    struct quorum_config to = {0};
    if (next) {
        to = make_config(next, next_write_quorum);
    }
    struct quorum_set set;
    quorum_set_init(&set, &from, next ? &to : nullptr);
    return set;
}

uint32_t voter_mask(const struct quorum_config *config)
{
    uint32_t mask = 0;
    for (int32_t index = 0; index < config->rules.voter_count; index++) {
        mask |= UINT32_C(1) << (config->voters[index].node.value - 1);
    }
    return mask;
}

uint32_t voter_bit(const struct quorum_set *set, int32_t member)
{
    return UINT32_C(1) << (set->members[member].node.value - 1);
}

/* Return whether @mask intersects every voter set of configuration @half that is marked in
 * @is_quorum. */
static bool intersects_all(const struct reference *slow,
                           int32_t half,
                           uint32_t mask,
                           const bool *is_quorum)
{
    uint32_t voters = slow->voters[half];
    for (uint32_t other = voters; other != 0; other = (other - 1) & voters) {
        if (is_quorum[other] && (other & mask) == 0) {
            return false;
        }
    }
    return true;
}

static bool is_majority(const struct reference *slow, int32_t half, uint32_t mask)
{
    uint32_t in = mask & slow->voters[half];
    return __builtin_popcount(in) > __builtin_popcount(slow->voters[half] & ~in);
}

void reference_fill(struct reference *reference)
{
    uint32_t mask_end = UINT32_C(1) << reference->label_count;
    for (int32_t half = 0; half < reference->half_count; half++) {
        const struct quorum_rules *rules = &reference->configs[half].rules;
        bool is_unclean = rules->unclean_election &&
                          rules->write_quorum + rules->read_quorum <= rules->voter_count;
        reference->voters[half] = voter_mask(&reference->configs[half]);
        for (uint32_t mask = 0; mask < mask_end; mask++) {
            reference->is_write[half][mask] =
                __builtin_popcount(mask & reference->voters[half]) >= rules->write_quorum;
        }
        for (uint32_t mask = 0; mask < mask_end; mask++) {
            reference->is_election[half][mask] =
                intersects_all(reference, half, mask, reference->is_write[half]) ||
                (is_unclean && is_majority(reference, half, mask));
        }
        for (uint32_t mask = 0; mask < mask_end; mask++) {
            bool is_exempt = !is_unclean || rules->write_quorum > 1;
            reference->is_lease[half][mask] =
                intersects_all(reference, half, mask, reference->is_election[half]);
            reference->is_check_quorum[half][mask] =
                reference->is_write[half][mask] && reference->is_lease[half][mask] &&
                (is_exempt || is_majority(reference, half, mask));
        }
    }
}

/* Return a random valid configuration from the first @label_count labels. */
static struct quorum_config random_config(struct prng *prng, int32_t label_count)
{
    for (int32_t tries = 0; tries < RULES_TRIES_MAX; tries++) {
        uint32_t mask = 1 + (uint32_t)prng_below(prng, (UINT64_C(1) << label_count) - 1);
        int32_t count = __builtin_popcount(mask);
        if (count > QUORUM_VOTERS_MAX) {
            continue;
        }
        struct quorum_config config =
            make_config_from_mask(mask, (int32_t)prng_between(prng, 1, count));
        config.rules.read_quorum = (int32_t)prng_between(prng, 1, count);
        config.rules.unclean_election = prng_chance(prng, 1, UNCLEAN_IN);
        if (quorum_config_check(&config, nullptr) == PYR_OK) {
            return config;
        }
    }
    abort(); /* Practically unreachable. */
}

void reference_generate(struct prng *prng,
                        int32_t label_count,
                        struct reference *reference,
                        struct quorum_set *set)
{
    reference->label_count = label_count;
    reference->half_count = prng_chance(prng, 1, 2) ? 2 : 1;
    for (int32_t half = 0; half < reference->half_count; half++) {
        reference->configs[half] = random_config(prng, label_count);
    }
    reference_fill(reference);
    quorum_set_init(set, &reference->configs[0],
                    reference->half_count == 2 ? &reference->configs[1] : nullptr);
}
