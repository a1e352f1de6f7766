/* SPDX-License-Identifier: Apache-2.0 */
/*
 * config/validate - what several keys must be together.
 *
 * After file, environment and command line: quorums that were left at 0 become the majority,
 * addresses that were left out become the node's, and keys that contradict each other are refused,
 * at the place of the one that has to change.
 *
 * Invariants:
 *   CFG-6  Without problems 1 <= W <= N and 1 <= R <= N, and W + R > N unless unclean_election.
 *
 * Threads: one owner.   Memory: no allocation.
 */
#ifndef CONFIG_VALIDATE_H
#define CONFIG_VALIDATE_H

#include "config/errors.h"
#include "config/keys.h"

/** Settle the values of @target, which config_begin made. */
void config_settle(struct config_target *target, struct config_problems *problems);

/** Settle besides what only a node has: its peers and its listeners. After config_settle. */
void config_settle_node(struct config_target *target, struct config_problems *problems);

/** Return whether only this machine reaches a listener at @address. */
bool config_is_local(const char *address);

/** Add the problem of the key named @path, whose value has to be @what. Adds nothing if the
 * problem may only be a consequence of a value that was already rejected. */
void config_refuse(const struct config_target *target,
                   const char *path,
                   const char *what,
                   struct config_problems *problems);

#endif /* CONFIG_VALIDATE_H */
