/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts the consumer groups of one `__offsets` partition.
 *
 * Every replica applies the committed records to its offset table. The leader also runs the group
 * coordinator (coordinator/host.h), which loads the groups from their records. Requests for a group
 * whose record is being written wait in order.
 *
 * Invariants:
 *   GRP-6  A response to a request for a consumer group's offsets includes every offset that had
 *          been committed when the request arrived.
 *
 * Threads: the shard's thread only. See src/group/README.md.
 */
#pragma once

#include "coordinator/host.h"
#include "group/group_limits.h"
#include "group/host/ops.h"
#include "group/host/time_lag.h"
#include "group/share_record.h"

/* A consumer group whose membership record is appended and awaiting commit. */
struct group_save {
    struct group *group;
    struct replica_response response;
};

struct groups {
    struct coordinator_host host;
    struct hosted_partition *hosted; /* Short for host.hosted. */
    struct list_node link;           /* In the shard's list of them. */
    struct offsets *offsets;
    struct coordinator *coordinator;
    struct memberships memberships;
    struct op_queue saving; /* Responses that wait until their group's members are committed. */
    bool holds_members;     /* The current poll saves no members, so that a deletion can proceed. */
    /* The records before this offset may delete a group or change its kind. Until they are applied,
     * no group is created and no offset is written. */
    int64_t barrier_end;
    uint64_t expiry_ns;                  /* Next check for expired groups. */
    struct config_expiry *config_expiry; /* A task, or NULL. */
    /* Offset commits are paused, at most until `pause_ns`, so that an expired group can be deleted.
     * The deletion fails if any other group commits first, so steady commits would block it
     * forever. */
    bool is_pausing;
    uint64_t pause_ns;
    bool holds_commits;      /* The current poll processes no further offset commits. */
    struct op_queue waiting; /* Requests waiting for other group members. */
    uint64_t waiting_ns;     /* Earliest deadline of the requests in `waiting`. */
    struct group_save saves[GROUP_SAVES_MAX];
    uint32_t save_count;
    /* A group whose state could not be appended to `__offsets`; the append must be retried. */
    struct group *unsaved;
    /* The commits before this offset grow the state by at most `growth_bytes` once applied. */
    int64_t growth_end;
    size_t growth_bytes;
    /* Until it is loaded, the coordinator has only the groups up to this name. */
    size_t load_cursor_bytes;
    uint8_t load_cursor[GROUP_NAME_BYTES_MAX];
    /* The progress of the current pass that measures consumer lag; see lag.c. */
    bool is_lag_measured;
    size_t lag_cursor_bytes;
    uint8_t lag_cursor[GROUP_ID_BYTES_MAX]; /* The name of the last group that was measured. */
};

/* The feature's state for a shard. */
struct group_shard {
    struct list all; /* Of the shard's struct groups. */
    struct time_lags time_lags;
};

extern const struct feature group_feature;
extern const struct coordinator_kind group_coordinator;

/* -- feature.c -- */

/** Return the groups of @hosted, or NULL unless it is a partition of `__offsets`. */
struct groups *groups_of(const struct hosted_partition *hosted);

/** Return the group that the struct group_op @op addresses. */
struct bytes group_op_name(const struct op *op);

/** Check the permission of @op for its group, and for each topic in `args.offsets`. */
enum status group_authorize_offsets(const struct op *op,
                                    struct acl_action action,
                                    struct pyr_error *reterr);

/* -- config_expiry.c -- */

/** Start the task that expires the settings of @groups, unless it runs or no group has any. */
void config_expiry_start(struct groups *groups);

/** Keep the settings of the group @name for another retention time. */
void config_expiry_restart(struct groups *groups, struct bytes name);

/* -- lag.c -- */

/** Continue the pass that adds the lag of each group of @shard to @rows.
 * Return whether it is complete. */
bool groups_report_lag(struct broker_shard *broker,
                       struct group_shard *shard,
                       struct stats_rows *rows);

/** Return for how many seconds the group @name has been stuck (stall.h) at @row, or 0. */
uint32_t groups_stuck_s(const struct groups *groups,
                        struct bytes name,
                        const struct wire_group_offset *row);

/** End all stalls of the group @name. */
void groups_end_stalls(const struct groups *groups, struct bytes name);

/* -- reset_log.c -- */

/** If @op resets offsets or deletes a group, log the stored offsets. Call this before the batch of
 * @op is applied. */
void groups_log_replaced_offsets(const struct groups *groups, const struct group_op *op);

/* -- coordinator.c -- */

/** Return how long an idle group is kept. */
int64_t groups_retention_ms(const struct groups *groups);

/** Return how often a group that repeats its offsets has them written again. Its last commit may be
 * that much newer than its last record, so it expires that much later. */
int64_t groups_renewal_ms(const struct groups *groups);

/** Return a buffer for the batch that deletes or expires the group @name, or as much of it as the
 * log accepts at a time. The caller frees it. Its data is NULL if memory runs out. */
struct bytes_mut groups_alloc_deletion(const struct groups *groups, struct bytes name);

/** Park @op until the other members of its consumer group arrive or the request times out. */
void groups_wait(struct groups *groups, struct group_op *op);

/** Make the join or sync @op stop waiting for the other members. */
void group_cancel(struct hosted_partition *hosted, struct op *op);

/* -- members.c -- */

#define GROUP_ID_TAKEN                                                                           \
    "a share group and a consumer group cannot have the same id; use another id, or delete the " \
    "group"

/** Load the group @name if it has members and is not classic. Returns false to be called again
 * later, which includes the time of a downgrade. */
bool members_load(struct groups *groups, struct bytes name);

/** Expire members, save the changed groups, and respond. Returns whether work remains. */
bool members_step(struct groups *groups);

/** Handle OP_MEMBER_HEARTBEAT. Returns false to be called again later. */
bool members_heartbeat(struct groups *groups, struct group_op *op);

/** Serve the @request of @op for the identified @member, which is NULL if it is new. This first
 * resolves its subscription, if the subscription or the cluster's topics have changed. */
enum group_result members_serve(struct groups *groups,
                                struct membership *group,
                                struct membership_member *member,
                                struct op *op,
                                struct member_request *request,
                                struct member_response *ret_response);

/** Respond with @result once the group is saved, and return true. As in membership.h, GROUP_PENDING
 * means that memory ran out, and that the client should retry. */
bool members_finish(struct groups *groups, struct group_op *op, enum group_result result);

/** Handle an OP_GROUP_LEAVE for a member of @group. Returns true. */
bool members_evict(struct groups *groups, struct membership *group, struct group_op *op);

/** Set the results of the OP_GROUP_DESCRIBE @op. */
void members_describe(struct groups *groups, const struct membership *group, struct group_op *op);

/* -- mixed.c -- */

/** Return whether this node's metadata has all topics that the members of @group were given. */
bool members_knows_topics(const struct groups *groups, const struct membership *group);

/** Encode @set in @region for the classic protocol, as a subscription or else as an assignment. */
struct bytes members_encode_classic(const struct metadata_view *view,
                                    struct bytes set,
                                    bool is_subscription,
                                    struct region *region);

/** Handle the join @op of a classic member in the KIP-848 @group. Returns false to be called again
 * later. */
bool members_join_classic(struct groups *groups,
                          struct membership *group,
                          struct group_op *op,
                          const struct group_join_request *joining);

/** Like members_join_classic(), for a sync or a heartbeat. */
bool members_serve_classic(struct groups *groups, struct membership *group, struct group_op *op);

/** Copy the members of @classic to the empty @group, for the join @op of a KIP-848 member. After a
 * failure, the caller must unload @group. */
enum group_result members_upgrade(const struct groups *groups,
                                  const struct group *classic,
                                  struct membership *group,
                                  struct op *op);

/** Return the record of the classic group that replaces the downgrading @group. Check
 * @region->has_failed. */
struct bytes members_downgrade(const struct groups *groups,
                               const struct membership *group,
                               struct region *region);

/* -- requests.c -- */

struct group_presence {
    bool exists;
    bool is_saving; /* A change of its members is not applied yet. */
    enum group_kind kind;
    uint32_t member_count;
};

/** Look up the group @name, including what is loaded but not stored yet. */
struct group_presence groups_presence(const struct groups *groups, struct bytes name);

/** Return the group @name if it is loaded and not classic, unless only a refused join loaded it. */
struct membership *groups_find_membership(const struct groups *groups, struct bytes name);

/** Complete @op with the failure @result, and return true. @message is a constant or NULL. */
bool group_refuse(struct groups *groups,
                  struct group_op *op,
                  enum group_result result,
                  const char *message);

/** If the reset @op asks for it, remove the members of its group. Return true if there were any:
 * the reset must then be retried, so that it follows the record of the empty group in the log. */
bool groups_evict_for_reset(struct groups *groups, const struct group_op *op);

/** Return the identity of the member that sent @op. */
struct group_caller group_caller_of(const struct groups *groups, const struct group_op *op);

/** Return at most @bytes_max bytes of @text, without splitting a UTF-8 character. */
struct bytes group_shorten(struct bytes text, size_t bytes_max);

/** Give @op a member id in Kafka's form: the instance id or client id, and a random UUID. */
void group_generate_member_id(struct group_op *op, struct prng *prng);

/** Load the group @name, which then counts against @owner, if it has a membership record. */
void group_load(struct groups *groups, struct bytes name, uint64_t owner);

/** Queue the struct group_op @op on @hosted, whose coordinator passes it to @process. */
void group_enqueue(struct hosted_partition *hosted, struct op *op, group_process_fn *process);

/** Process the queued @op. Return false if it must be retried. */
bool group_process(struct groups *groups, struct group_op *op);

/** Complete @op with the coordinator's result. */
void group_respond(struct groups *groups, struct group_op *op);

/** Like group_respond(), for a request of a member of a classic group. The results of a successful
 * join or sync are taken from that group. */
void group_respond_classic(struct groups *groups, struct group_op *op);

/* -- offset_requests.c -- */

/** Return a commit without offsets, for the group and the client of @op. */
struct group_commit groups_commit_of(const struct groups *groups, const struct group_op *op);

/** Store the @count @rows for the group of @op, or delete them if @op is a deletion, and complete
 * @op after the commit. With @share, each row becomes that state of a share partition. Return false
 * if the caller must retry. */
bool groups_write_offsets(struct groups *groups,
                          struct group_op *op,
                          const struct wire_group_offset *rows,
                          uint32_t count,
                          const struct share_record *share);

/** Like groups_write_offsets(), for the offsets of @op whose partitions exist. The ACLs are checked
 * again, because a topic may have been unknown when the request was authorized. */
bool groups_commit_existing(struct groups *groups,
                            struct group_op *op,
                            const struct share_record *share);

/** Set the results of @op as for OP_OFFSETS_FETCH. */
void groups_find_offsets(struct groups *groups, struct group_op *op);

/** Append @batch and complete @op once the batch commits. Return false if the log is busy and the
 * caller must retry. */
bool groups_append_for(struct groups *groups,
                       struct group_op *op,
                       const struct offsets_batch *batch);

/* -- The handlers in feature.c. Each returns false to be called again later. -- */

/** Store the offsets of a group. */
bool groups_commit_offsets(struct groups *groups, struct group_op *op);

/** Return committed offsets (GRP-6). An offset is -1 if the group has committed none. */
bool groups_fetch_offsets(struct groups *groups, struct group_op *op);

/** Delete offsets, except in topics that the group is reading. */
bool groups_delete_offsets(struct groups *groups, struct group_op *op);

/** Return whether the group of @op is stored, and belongs to the account of @op. */
bool groups_is_owner(const struct groups *groups, const struct group_op *op);

/** Handle a member's join, sync, heartbeat or leave. */
bool groups_serve_member(struct groups *groups, struct group_op *op);

/** Return one page of the groups that the client may see. */
bool groups_list(struct groups *groups, struct group_op *op);

/** Return a group's state and members. */
bool groups_describe(struct groups *groups, struct group_op *op);

/** Delete a group that has no members, and its offsets. */
bool groups_delete(struct groups *groups, struct group_op *op);

/* -- config_list.c -- */

/** Run OP_GROUP_CONFIG_LIST. */
void group_settings_list_start(struct broker_shard *broker, struct op *op);
