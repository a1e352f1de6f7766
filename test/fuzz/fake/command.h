/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs commands of `pyralog` against the fake cluster and an object store in memory.
 */
#pragma once

#include "cli/common/session.h"
#include "objstore/objstore.h"

/** Remove all objects, and return the store. Every URL names this store. */
struct object_store *fake_store_reset(void);

/** Store a copy of @data as @key. It is dropped if the store has a few dozen objects already. */
void fake_store_put(const char *key, struct bytes data);

/** Run @command with the @arguments, which are separated by spaces, and discard its output. Return
 * its exit status. */
int fake_command_run(const struct args_command *command, const char *arguments);
