/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A real client whose requests never leave the process, for fuzzing the code that builds requests.
 *
 * The fake cluster checks that a node could decode each request, and then reports success. It lists
 * no topics, but has every topic that is asked for by name, unless the name starts with "missing".
 * A topic is a table if its name starts with "table". Every log is empty.
 */
#pragma once

#include "client/api.h"

/** Return the client, which is never closed, and forget the requests of the previous input. After
 * a few hundred requests, all further ones fail until the next call. */
struct pyr_client *fake_cluster_reset(void);
