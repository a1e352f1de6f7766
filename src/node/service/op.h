/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of an operation inside the node: its rules, authorization, queuing and completion.
 * Front ends use service.h instead.
 */
#pragma once

#include "node/service/access_ops.h"

struct fetch_result;
struct hosted_partition;
struct produce_op;

/* Waiting operations, oldest first. A zeroed queue is empty. */
struct op_queue {
    struct op *first;
    struct op *last;
};

struct controller_ctx;
struct metadata_manager;

/* A function that validates @op against the controller's metadata, and builds in manager->change
 * the metadata records that carry out @op. It is called again if other records are appended to the
 * metadata log first. */
typedef enum pyr_err controller_op_fn(struct metadata_manager *manager,
                                      const struct controller_ctx *ctx,
                                      struct op *op,
                                      struct pyr_error *reterr);

/* A function that appends @produce, the first write in the write queue of the local replica
 * @hosted. If it returns STATUS_BUSY, the write stays in the queue and the function is called again
 * later. The function may also move the write to a queue of its own, and is then not called
 * again. */
typedef enum status append_fn(struct hosted_partition *hosted,
                              struct produce_op *produce,
                              struct pyr_error *reterr);

/* Describes the result of a query. A query is any operation other than a fetch that reads a
 * partition. */
struct query_result {
    /* Size of the data, as counted in statistics, traces and the quota for fetches. */
    size_t bytes;
    struct bytes label; /* The client's name for the query, for its trace. */
    /* Points to the object that charges the result's memory to the client. service_release() frees
     * that object. */
    struct fetch_result **charge;
};

/* The callbacks that implement one kind of operation. Exactly one of the callbacks that start an
 * operation must be set. */
struct op_handler {
    enum op_kind kind;

    /* These run on the shard that the operation addresses. */
    /** Start an operation that addresses a partition. */
    void (*start_on)(struct hosted_partition *hosted, struct op *op);
    void (*start)(struct broker_shard *broker, struct op *op);
    /** Called if @op is canceled while it is in any queue. May be NULL. */
    void (*cancel)(struct hosted_partition *hosted, struct op *op);
    controller_op_fn *evaluate;

    /* The next two callbacks are for a write (struct produce_op) whose batch is not supplied by the
     * client, but is built at the time of the append. The `start_on` callback of such a write must
     * call produce_start(). */
    append_fn *append;
    /** Complete the write @produce, whose batch has been committed. @status is what an ordinary
     * produce request would return at this point. */
    void (*complete)(struct hosted_partition *hosted,
                     struct produce_op *produce,
                     enum status status);

    /** Describe the result of @op. This callback is set only for queries: operations other than
     * fetches that read a partition. It may run on the connection's shard or on the partition's
     * shard. */
    struct query_result (*query_result)(struct op *op);

    /* These are optional, and run on the shard of the client's connection. */
    /** Return the name of the ACL resource of @op, if that is not the topic of its partition. */
    struct bytes (*resource_name)(const struct op *op);
    /** Check the permissions that @op needs. This replaces the default check, which calls
     * op_check_acl() for @action, the permission that wire/ops.def lists for the operation. */
    enum status (*authorize)(const struct op *op,
                             struct acl_action action,
                             struct pyr_error *reterr);
    /** Called when @op has completed. Count its results against the user's quota, or withhold them
     * if the user has lost the permission meanwhile (op_is_still_allowed). */
    void (*finish)(struct op *op);
};

/* The properties of one kind of operation, from its row in wire/ops.def. */
struct op_rules {
    const char *name; /* The operation's name in traces and in the log of slow requests. */
    /* Any node accepts the operation and forwards it to the controller (controller/forwarder.h).
     * Such an operation is a struct topic_op. */
    bool is_forwardable;
    bool is_large; /* A request of a few bytes can have a response of megabytes. */
    bool needs_shard_0;
    /* Other nodes may ask this node to run the operation; see service/leader_call.h. */
    bool is_called_by_peers;
    /* True if the operation appends a client's data or commands to a partition. */
    bool is_write;
    /* True if the result can be large. A shard limits the time that it spends on such operations
     * per event loop iteration, and queues the rest (service/backlog.h). */
    bool is_read;
    bool is_long_poll; /* True if the operation may wait for other clients until its timeout. */

    /* The permission that the operation needs; authorize.c has the exceptions. */
    enum acl_resource resource;
    enum acl_operation operation;
    bool is_listing; /* Any user may run it, and sees only the items that the ACLs allow. */
    bool is_audited; /* It is an administrative change, which the audit log records. */
};

/* -- service.c -- */

/** Return the status for the error @err of a lower layer. */
enum status status_of(enum pyr_err err);

/** Return the rules for the kind of @op. */
const struct op_rules *op_rules_of(const struct op *op);

/** Register the @count operation handlers in @handlers with @broker. Each kind of operation has at
 * most one handler. */
void service_bind_handlers(struct broker_shard *broker,
                           const struct op_handler *handlers,
                           size_t count);

/** Return the handler for the kind of @op. The handler is all zeros if this node does not run the
 * feature that implements the operation. */
const struct op_handler *op_handler_of(const struct broker_shard *broker, const struct op *op);

/** Return the most memory that the results of an operation may take on this node. */
size_t op_results_bytes_max(const struct io *io);

/** Check that this shard can serve @op, and pass it to its handler. Otherwise fail it. */
void op_dispatch(struct broker_shard *broker, struct op *op);

/** Cancel @op on the shard that runs it. The operation may already have completed. */
void op_cancel(struct broker_shard *broker, struct op *op);

/** Compare the leader epoch that the client of @op expects, if any, with that of @hosted. Return
 * STATUS_FENCED_LEADER_EPOCH if the client's is older, and STATUS_UNKNOWN_LEADER_EPOCH if it is
 * newer. */
enum status op_check_epoch(const struct hosted_partition *hosted, const struct op *op);

/** Return the time at which the timeout of @op expires. A long poll that was canceled counts as
 * already expired. */
uint64_t op_timeout_ns(const struct op *op);

/** Give @op a copy of @message instead of the default message of its status. */
void op_set_message(struct op *op, const char *message);

/** Complete @op with @status. @op must be in no queue and must not be used afterward. If memory for
 * its results ran out, it fails regardless of @status. */
void op_complete(struct broker_shard *broker, struct op *op, enum status status);

/** Complete @op with the failure @status and a copy of @message. */
void op_fail_as(struct broker_shard *broker,
                struct op *op,
                enum status status,
                const char *message);

/** Fail @op with @error. @leader is the node on which the client should retry, or node 0. */
void op_fail(struct broker_shard *broker,
             struct op *op,
             const struct pyr_error *error,
             struct node_id leader);

/** Append @op to @queue. */
void queue_push(struct op_queue *queue, struct op *op);

/** Put @op at the front of @queue. */
void queue_push_front(struct op_queue *queue, struct op *op);

/** Remove @op from the queue in which it waits. */
void queue_remove(struct op *op);

/** Remove and return the first operation of the non-empty @queue. To drain a queue, a caller may
 * copy it to a local variable, zero the original, and pop from the copy. It must then pop all
 * operations before it returns, because their `queue` fields still point to the original. */
struct op *queue_pop(struct op_queue *queue);

/** Fail all operations in @queue. @leader is the node on which their clients should retry, or node
 * 0. */
void queue_fail_all(struct broker_shard *broker,
                    struct op_queue *queue,
                    enum status status,
                    const char *message,
                    struct node_id leader);

/* -- routing.c -- */

/** Return whether the completed @op has succeeded, and its user may still run it. If the permission
 * was revoked while @op waited, make it fail. */
bool op_is_still_allowed(struct op *op);

/* -- authorize.c -- */

/** Check that the client of @op has permission to run it. All operations are authorized here. */
enum status op_authorize(const struct op *op, struct pyr_error *reterr);

/** Check that the session of @op may perform @action. If the client gave only the id of a topic
 * that it may not see, the refusal does not name that topic. */
enum status op_check_acl(const struct op *op, struct acl_action action, struct pyr_error *reterr);

/** Check that the client of @op has permission to write with the transactional id @id. An empty @id
 * needs no permission. */
enum status op_check_txn_id(const struct op *op, struct bytes id, struct pyr_error *reterr);

/** Set @ret_author to the name under which the client of @op is recorded as the author of a change:
 * "user@host:port", or "superuser" if ACLs do not apply to the client. The text is stored in the
 * results of @op. Leave @ret_author unchanged if another node sent @op. Return false if out of
 * memory. */
bool op_name_author(struct op *op, struct bytes *ret_author);

/** Return the permissions of the client of @op that decide which owners (users or hosts) it may see
 * by name in a list of resources. @broker is the shard that runs @op. */
struct account_viewer op_viewer(const struct op *op, struct broker_shard *broker);

/* The user or host that owns a resource, as a listing shows it. It is all zeros if there is no
 * owner, or if the client may not see the owner. */
struct listed_owner {
    uint64_t account;
    /* The owner's name; see account_label_of(). It is stored with the operation's results. */
    struct bytes label;
};

/* Looks up owners' names for an operation that lists things such as topics or groups. An owner is
 * the user, or without a login the client's address, that is charged for the thing's memory. */
struct owner_names {
    struct op *op;
    struct io *io;
    struct account_viewer viewer;
    /* The owner that was looked up last. It is cached because consecutive items of a list usually
     * have the same owner. */
    struct listed_owner latest;
};

/** Return the initial state for owner_names_find(), for the listing @op that runs on @broker. */
struct owner_names owner_names_of(struct op *op, struct broker_shard *broker);

/** Return the user or host that @account identifies, to be shown as the owner of a listed resource.
 * The result is all zeros if the client may not see that owner. It is also all zeros for a Kafka
 * client, because the Kafka protocol has no field for an owner. */
struct listed_owner owner_names_find(struct owner_names *names, uint64_t account);

/** Return whether the current ACLs allow @author to perform @action. @author is a name that
 * op_name_author produced earlier. The node uses this for work that it does on a user's behalf. An
 * empty @author is unknown and may do nothing. */
bool author_may(struct broker_shard *broker, struct bytes author, struct acl_action action);

/* The buffer size for the text "user@host:port". */
enum { SESSION_NAME_BYTES = WIRE_USER_BYTES_MAX + sizeof "@" + ADDRESS_BYTES_MAX };

/** Write to @text a key that identifies the permissions of @session: two sessions get the same key
 * only if the ACLs give them the same rights. The key has at most SESSION_NAME_BYTES. The ACLs come
 * from the metadata of @broker, which may be any shard. */
void session_name_rights(const struct session *session,
                         struct broker_shard *broker,
                         struct strbuf *text);

/** Return whether the node's configuration makes @user a superuser. */
bool access_is_superuser(const struct access_control *access, const char *user);

/** Record the completed administrative change @op in the audit log. */
void op_audit(const struct op *op);

/** Record @event of @session in the audit log. */
void session_audit(const struct session *session, enum audit_event event, const char *text);

/** Recompute to which user or host the memory of @session is charged. Call this when the session's
 * user or address has changed. */
void session_update_account(struct session *session);

/** Return the address of the client of @session, without its port. */
struct bytes session_host(const struct session *session);

/** Start the OP_ACCESS_LIST operation @op, which lists credentials, quotas and ACLs. */
void access_list_start(struct broker_shard *broker, struct op *op);
