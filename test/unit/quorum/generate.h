/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test helpers: voters written as one-character labels, and a brute-force reference for quorums.
 *
 * In "ABC", A is node 1, B node 2, and so on. A lowercase label is the same node with a different
 * storage id. A set of voters is a bitmask in which bit 0 is A.
 *
 * The reference derives all quorums from W by enumeration. For example, an election quorum is any
 * set that intersects every set of W voters.
 */
#pragma once

#include <stdint.h>

#include "base/prng.h"
#include "quorum/joint.h"

enum { VOTER_LABELS_MAX = 10, VOTER_MASKS_MAX = 1 << VOTER_LABELS_MAX };

/* One or two configurations, with tables that say which voter masks are quorums. */
struct reference {
    int32_t half_count;
    int32_t label_count;
    uint32_t voters[2];
    struct quorum_config configs[2];
    bool is_write[2][VOTER_MASKS_MAX]; /* Contains W voters. */
    bool is_election[2]
                    /* Intersects every write quorum, or is a majority under unclean elections. */
                    [VOTER_MASKS_MAX];
    bool is_lease[2][VOTER_MASKS_MAX]; /* Intersects every election quorum. */
    /* Check-quorum: both a write and a lease quorum, and a majority if unclean with W = 1. */
    bool is_check_quorum[2][VOTER_MASKS_MAX];
};

/** Return the member that @label denotes. */
struct replica_id make_member(char label);

/** Return a configuration of @voters, one label each, with @write_quorum and the smallest valid
 * read quorum. */
struct quorum_config make_config(const char *voters, int32_t write_quorum);

/** Return a configuration of the voters in @mask. */
struct quorum_config make_config_from_mask(uint32_t mask, int32_t write_quorum);

/** Return quorum settings with the given N, W and R. */
struct quorum_rules make_rules(int32_t voter_count, int32_t write_quorum, int32_t read_quorum);

/** Return a quorum set for @voters or, unless @next is NULL, for the change from @voters to
 * @next. */
struct quorum_set make_quorum_set(const char *voters,
                                  int32_t write_quorum,
                                  const char *next,
                                  int32_t next_write_quorum);

/** Return the voters of @config as a bitmask. */
uint32_t voter_mask(const struct quorum_config *config);

/** Generate random configurations from the first @label_count labels, and fill in @reference and
 * @set. */
void reference_generate(struct prng *prng,
                        int32_t label_count,
                        struct reference *reference,
                        struct quorum_set *set);

/** Compute the tables of @reference from its configurations. */
void reference_fill(struct reference *reference);

/** Return the mask bit of voter @member of @set. */
uint32_t voter_bit(const struct quorum_set *set, int32_t member);
