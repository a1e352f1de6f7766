/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes memory back from the connections of accounts that are short of it.
 *
 * An account is short when it could not take one more ordinary request. It then gives up, in this
 * order and only as far as needed:
 *
 *   1. long polls and fetch sessions, which its clients do not miss;
 *   2. connections whose clients have stalled in sending a request or reading a response;
 *   3. connections that are idle or only wait, if these alone keep it over its share.
 *
 * A connection that is transferring data or waiting for a write is never closed. The largest
 * connections go first, because without logins an operator may share an attacker's address.
 *
 * Connections that have not logged in also count as one holder, whatever their addresses. Beyond
 * that holder's share, those that have held the most for the longest time are closed.
 *
 * Threads: the processor's shard.
 */
#pragma once

struct channel;
struct processor;

/** Record what OpenSSL and the kernel hold for @channel. Call this whenever that may change. */
void reclaim_count(struct channel *channel);

/** Let the TLS session of @channel buffer little if memory is short. Call this before a read or a
 * write, because those cannot be refused. */
void reclaim_limit_buffers(struct channel *channel);

/** Apply these rules at once if the sockets of @processor have grown so much that they cannot wait
 * for the next tick. This may close any channel, so none may be in the middle of a call. */
void reclaim_after_growth(struct processor *processor);

/** Apply these rules to the connections of @processor. Call this once per tick. */
void reclaim_memory(struct processor *processor);
