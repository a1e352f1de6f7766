/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster under test. test_simulated.c and real_nodes.c each implement these functions.
 */
#pragma once

#include "base/bytes.h"

struct link;

struct site {
    int32_t nodes;
    uint64_t patience_ns; /* How long a request of the good user or of the admin may take. */
};

extern struct site site;

/** Connect @link to its node, and set its `handle`. Return false if the node does not accept it. */
bool site_connect(struct link *link);

/** Send a copy of @frame. This never waits, even if the node has stopped reading. */
void site_send(struct link *link, struct bytes frame);

/** Stop reading from @link for good. */
void site_stall(struct link *link);

/** Close @link, unless the node has closed it. */
void site_disconnect(struct link *link);

/** Let about a millisecond pass, and call link_on_frame and link_on_close for what has arrived. */
void site_run(void);

/** Return the time of a monotonic clock. */
uint64_t site_now_ns(void);
