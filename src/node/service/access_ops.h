/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access control in the service layer: logins, authorization, quotas and the audit log.
 *
 * service_submit authorizes every operation before it leaves the shard of its session. A protocol
 * front end calls session_check itself only if it answers without submitting an operation, or if a
 * refusal must take precedence over another error. It then takes the required permission from
 * op_permission, so that wire/ops.def defines the permissions for all protocols.
 *
 * Invariants:
 *   ACC-1  With authentication on, no operation but OP_LOGIN runs for a session without a user.
 *   ACC-2  An operation runs only if its user is a superuser, or the ACLs in this node's metadata
 *          allow it. An operation whose rules name no permission is left to superusers. Records
 *          are returned only if the ACLs still allow it when the operation completes.
 *   ACC-3  The user and the address of a session change only while no other operation of it is
 *          pending, so the shard that runs an operation may read them.
 *   ACC-4  Only a client with a node's certificate can name an address other than its own.
 *   ACC-5  No request but a login starts on a connection whose login has expired, and
 *          reauthentication never changes the user. A quota's pause adds a minute at most.
 *
 * Threads: the session's shard, unless noted.
 */
#pragma once

#include <stdatomic.h>

#include "node/service/service.h"
#include "security/access.h"
#include "security/credential.h"
#include "security/jwt.h"
#include "security/pacer.h"

/* The user whose password is in auth.admin_password_file. */
#define ACCESS_ADMIN "admin"
/* The user of a client that has no certificate, on a listener without SASL. */
#define ACCESS_ANONYMOUS "ANONYMOUS"

enum { QUOTA_SLOTS = 4096, SESSION_MECHANISMS_MAX = 4 };

/* How much of one quota one user has used on this node; see quota.c. */
struct quota_slot {
    _Atomic uint64_t key;
    _Atomic uint64_t paid_ns;
};

/* How clients log in on one named Kafka listener. */
struct listener_rules {
    const char *name;
    /* The names of the listener's SASL mechanisms, ending with NULL. The list is empty if the
     * listener has no SASL. */
    const char *const *mechanisms;
    bool needs_sasl; /* Clients must log in with SASL, even if they present a TLS certificate. */
};

/* A node's access control settings, and how much of their quotas its clients have used. Zero the
 * struct, then fill in the settings. */
struct access_control {
    bool is_enabled; /* Clients must log in, and ACLs apply. */
    bool has_tls;    /* Connections are encrypted, so clients may send a plain password or token. */
    bool requires_cert;      /* The listeners refuse a client that has no certificate. */
    const char *super_users; /* The names of the superusers, separated by semicolons. */
    bool has_admin;
    /* The credentials of ACCESS_ADMIN, for SCRAM-SHA-256 and SCRAM-SHA-512. */
    struct credential admin[2];
    /** Record @event. Called on any shard; it must not block. May be NULL. */
    void (*audit)(void *ctx,
                  enum audit_event event,
                  const char *user,
                  const char *address,
                  const char *text);
    /** Return how many audit log lines about administrative changes are waiting to be written. This
     * callback may be NULL. */
    uint32_t (*audit_backlog)(void *ctx);
    void *ctx;
    uint32_t reauthenticate_ms; /* The longest life of a SASL login; 0 for no limit. */
    /** Verify the OAuth @token of a login that began at @since_ns. Called on the thread pool. This
     * callback is NULL if no OAuth token issuer is configured. */
    struct jwt_verdict (*verify_token)(void *issuer,
                                       struct bytes token,
                                       uint64_t since_ns,
                                       char *ret_user);
    void *issuer;

    struct quota_slot slots[QUOTA_SLOTS];
    /* The quota usage of client ids. It is kept apart from that of users, because a client can
     * invent many ids. */
    struct quota_slot client_slots[QUOTA_SLOTS];
    /* Limits the rate at which each IP address may open connections that do not log in. Covers the
     * ports of the native and Kafka protocols. */
    struct pacer pacer;
    /* The sum of the pauses that quotas have imposed on connections. */
    _Atomic uint64_t throttled_ns;
};

struct password_check {
    /* A fast hash of the stored credential and of the password that was checked against it. It is
     * the key under which the result is cached. */
    uint8_t fingerprint[32];
    bool is_verified;
};

/* OP_LOGIN: one round of a SASL exchange. A rejected login fails with STATUS_UNAUTHENTICATED after
 * a deliberate delay, or with STATUS_BUSY if the client may try again later. In both cases the
 * protocol front end then closes the connection. */
struct login_op {
    struct op op;
    /* The bodies of the request and the response. The request's `mechanism` and `caller` fields are
     * used only in the first round of the SASL exchange. */
    union wire_any args;
    union wire_any result;
    bool is_reauthentication;

    /* Private to the service. */
    struct io_job job;
    struct io_timer delay;
    struct bytes password;
    struct password_check check;
    struct jwt_verdict verdict;
    bool is_refusal_final;
};

/* -- Logins -- */

/** Return the SASL mechanisms that the client of @session may use, ending with NULL. The list is
 * empty if its listener has no SASL. */
const char *const *session_mechanisms(const struct session *session);

/** Log the new @session in as the user @subject, the name in the client's TLS certificate. A
 * listener that requires SASL ignores @subject. A SASL login may replace the user later. @subject
 * is NULL if there is no certificate; on a listener without SASL, the user is then
 * ACCESS_ANONYMOUS. */
void session_set_certificate(struct session *session, const char *subject);

/** Return whether authentication is off, or @session has logged in with a credential that still
 * exists. */
bool session_is_logged_in(const struct session *session);

/** Record in the audit log that @session sent a request without being logged in. */
void session_refuse(const struct session *session);

/* -- Authorization -- */

/** Return the ACL permission that an operation of @kind needs on the resource called @name. @name
 * is ignored if the resource is the cluster itself. Thread-safe. */
struct acl_action op_permission(enum op_kind kind, struct bytes name);

/** Return whether @session may perform @action. Use this to filter listings: unlike session_check,
 * it writes nothing to the audit log. It reads the metadata of @broker, which may be any shard that
 * runs an operation of @session. */
bool session_may(const struct session *session,
                 struct broker_shard *broker,
                 struct acl_action action);

/** Return whether the native protocol shows the partitions of @topic to @session. A user who may
 * describe the cluster sees all topics, because the tools of an operator must not overlook one. */
bool session_sees_topic(const struct session *session,
                        struct broker_shard *broker,
                        struct bytes topic);

/** Return STATUS_OK if @session may perform @action. Otherwise record the refusal in the audit log,
 * and explain it in @reterr, which may be NULL. */
enum status session_check(const struct session *session,
                          struct acl_action action,
                          struct pyr_error *reterr);

/** Return the operations that @session may perform on the @resource called @name, as one bit for
 * each enum acl_operation that applies to such a resource. */
uint32_t session_operations(const struct session *session,
                            enum acl_resource resource,
                            struct bytes name);

/** Check whether an administrative change may begin. Return PYR_ERR_BUSY if the audit log of
 * @access has too many lines waiting to be written. Thread-safe. */
enum pyr_err audit_admit_change(const struct access_control *access,
                                bool is_superuser,
                                struct pyr_error *reterr);

/* -- Quotas -- */

/** Apply the quotas of the Kafka client id @id to @session from now on. The quota for a write is
 * checked before the request's header is read, so a write is charged to the client id of the
 * previous request. */
void session_set_client_id(struct session *session, struct bytes id);

/** Count @amount against the quota of @type of @session's user. If that exceeds the quota, advance
 * session->resume_ns. */
void session_charge(struct session *session, enum quota_type type, uint64_t amount);

/** Count the new @session against the quota on the connection rate of its address. If the quota
 * would delay the connection by more than a second, count nothing and return false. The caller must
 * then close the connection. */
[[nodiscard]] bool session_admit_connection(struct session *session);

/** Return whether the byte quota of @type allows @session to transfer @bytes now, and if so count
 * them against it. Otherwise the caller must ask again at session->resume_ns. @shard_key identifies
 * the partition that is being read, and is 0 for a write. */
[[nodiscard]] bool session_take_turn(struct session *session,
                                     enum quota_type type,
                                     uint32_t bytes,
                                     uint32_t shard_key);

/** Cancel the quota reservations that @session has made with session_take_turn() but not used yet,
 * and refund their bytes. */
void session_cancel_turns(struct session *session);

/** Return whether any quota is configured at all, whether or not it applies to @session. */
bool session_has_quotas(const struct session *session);

/** Return whether a quota of @type applies to @session. */
bool session_has_quota(const struct session *session, enum quota_type type);

/** Return for how many more milliseconds the server must not read from the client of @session,
 * because it is over a quota. Return 0 if it is not throttled. */
uint32_t session_throttle_ms(const struct session *session);
