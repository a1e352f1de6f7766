/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Table-driven scenarios for the model cluster.
 *
 * A scenario is one table, which is both the script and the expected trace. The first column holds
 * the steps, separated by commas. The other columns show each replica's state after that line, or
 * "." if it is unchanged:
 *
 *     step        A          B          C
 *     stand A     P0:|       .          .
 *
 * A state is written as role, promised epoch, colon, log:
 *
 *     role    F follower, P in a pre-vote, C candidate, L leader, S stopped, R removed;
 *             followed by + if it holds a lease
 *     epoch   round and node, such as 2B; followed by ? if not yet durable
 *     log     each epoch followed by its batches: o epoch start, & joint configuration,
 *             = final configuration, a label for each record;
 *             | marks the known commit offset, and / the end of the durable part
 *     down    a crashed replica, shown with the log on its disk
 *
 * The steps are:
 *
 *     A>B, A>>B      deliver the oldest message, or all messages, from A to B
 *     silent A>B     assert that no message from A to B is in flight
 *     repeat A>B     deliver the oldest message and keep a duplicate
 *     delay A>B      hold the oldest message back until `late A>B`
 *     drop A>B       lose all messages from A to B; `drop A` loses all from A
 *     alien A>B      deliver the oldest message with a different storage id
 *     talk, talk AB  flush and deliver among all nodes, or the named ones, until idle
 *     append A x     A accepts the record x; records are named a, b, c in order
 *     refuse A       assert that A rejects a proposal
 *     flush A        make A's WAL durable; `flush A 1` only its first entry
 *     crash A        crash A; `start A` restarts it
 *     stand A        advance the clock to A's election timeout and tick only A
 *     wait 5         advance the clock by 0.5 election timeouts without ticking any node
 *     look A         tick A; `look A 12` also reports a flush that is 1.2 timeouts old
 *     beat A         A sends heartbeats
 *     hand A>B       A transfers leadership to B
 *     members BCD    the leader starts a change to these voters, with a majority as W
 *     cut A-B, heal  break the link in both directions; restore all links
 *     run 20         run the whole cluster for 20 election timeouts
 */
#pragma once

#include <stdint.h>

/** Run @table on a new cluster of @voter_count voters with @write_quorum. The test fails if the
 * trace differs from the table or the model finds a violation. */
void scripted_play(int32_t voter_count, int32_t write_quorum, const char *table);

/** Run @table like scripted_play, with @learner_count learners after the voters. */
void scripted_play_with(int32_t voter_count,
                        int32_t learner_count,
                        int32_t write_quorum,
                        const char *table);
