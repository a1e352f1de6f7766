/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mixed groups: KIP-848 consumer groups (membership.h) in which some members use the classic
 * protocol. With them, an application can change its protocol in a rolling restart.
 *
 * The coordinator assigns the partitions of classic members too. Their generation is their member
 * epoch, none of them is the group leader, and none of their requests waits for another member:
 *
 *     JoinGroup   a KIP-848 heartbeat with the subscription and the owned partitions
 *     SyncGroup   returns the partitions that the member may have now
 *     Heartbeat   tells the member to rejoin if that would bring it closer to its target
 *
 * A classic group is upgraded when a KIP-848 member joins it, and is downgraded when only classic
 * members remain. Either change is one batch in `__offsets`, so a failover finds one form of the
 * group or the other. The committed offsets are not touched.
 *
 * Invariants:
 *   MBR-5  After an upgrade, a classic member holds its last assignment and the partitions that it
 *          last reported as owned, because a cooperative member may still be giving those back.
 *   MBR-6  A group is downgraded only when all members have the epoch of the target, which
 *          becomes the generation. So no member's commit is refused because of the downgrade.
 *          A later group epoch, for which there is no target yet, is dropped.
 *
 * Threads and memory: as in membership.h.
 */
#pragma once

#include "group/membership.h"

/* -- Requests of classic members -- */

/** Return whether the members of @group other than @except, which may be NULL, have one of
 * @protocols in common. If so, set @ret_name to the first such protocol. */
bool mixed_find_common_protocol(const struct membership *group,
                                const struct membership_member *except,
                                struct bytes protocols,
                                struct bytes *ret_name);

/** Like membership_identify(), for a classic @request. */
enum group_result mixed_identify(const struct membership *group,
                                 const struct member_request *request,
                                 struct membership_member **ret_member);

/** Like membership_heartbeat(), for a classic @request. Only a join sets @ret_response. After a
 * successful sync, the caller sends the member's assigned partitions. */
enum group_result mixed_serve(struct membership *group,
                              struct membership_member *member,
                              const struct member_request *request,
                              struct member_response *ret_response);

/* -- Changing the protocol -- */

/** Add the member @id of a classic group to @group, which has been loaded from that group's record.
 * @record has its settings and its last assignment, and @owned is the set that it last reported.
 * Returns false if memory runs out. */
bool mixed_adopt(struct membership *group,
                 struct bytes id,
                 struct member_record record,
                 struct bytes owned,
                 uint64_t now_ns);

/** Complete the upgrade of @group, which has adopted the members of a classic group in @state, and
 * charge it to @account. After a failure, the caller must unload @group. */
enum group_result mixed_finish_upgrade(struct membership *group,
                                       enum group_state state,
                                       uint64_t account);

/** Return a summary of the classic group that replaces the downgrading @group. */
struct group_view mixed_classic_view(const struct membership *group);
