/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access entries, and the evaluation of ACLs.
 *
 * Everything that a cluster knows about its users is a set of entries (struct wire_access): their
 * credentials, their quotas and their ACLs. A user exists as long as an entry names it. The numbers
 * below are Kafka's where Kafka has one, and they are stored in the metadata log.
 *
 * The `name` of a quota, if it has one, is a Kafka client id, or ACCESS_ANY for each id. Such
 * a quota may have an empty `user`, and all users then share it. A quota of connections has no
 * user, and its `name` is an IP address, or ACCESS_ANY for each address.
 *
 * Some entries can be made only with Kafka's tools: the quotas from QUOTA_NATIVE_COUNT on, and ACLs
 * that never apply here, because they name a host by name or concern delegation tokens. Tools that
 * manage all ACLs of a cluster need those to be stored.
 *
 * Threads: pure functions.
 */
#pragma once

#include "wire/messages.h"

/* As the user of an ACL, its host or its literal name: all. As the user of a quota: the default. */
#define ACCESS_ANY "*"

/* The name of the cluster resource. */
#define ACCESS_CLUSTER_NAME "kafka-cluster"

/* What an entry of the audit log records. */
enum audit_event {
    AUDIT_LOGIN,
    AUDIT_LOGIN_FAILED,
    AUDIT_ACCESS_DENIED,
    AUDIT_ACCESS_CHANGE, /* A change of users, quotas or ACLs. */
    AUDIT_CHANGE,        /* Any other change. */
};

enum access_kind { ACCESS_CREDENTIAL = 1, ACCESS_QUOTA = 2, ACCESS_ACL = 3 };

/* The `type` of a credential. */
enum credential_type { CREDENTIAL_SHA_256 = 1, CREDENTIAL_SHA_512 = 2, CREDENTIAL_TOKEN = 3 };

/* The `type` of a quota. */
enum quota_type {
    QUOTA_PRODUCE_BYTES,
    QUOTA_FETCH_BYTES,
    QUOTA_REQUESTS,
    QUOTA_REQUEST_NS,  /* The time that handling Kafka requests takes. */
    QUOTA_MUTATIONS,   /* Partitions that are created or deleted, in thousandths. */
    QUOTA_CONNECTIONS, /* New Kafka connections from an address. */
    QUOTA_TYPE_COUNT,
    QUOTA_NATIVE_COUNT = QUOTA_REQUEST_NS
};

struct quota_info {
    const char *name;
    const char *json_name;
    const char *kafka_name;
    uint32_t scale; /* The entry's `number` is the value under these names times this. */
};

/* The `type` of an ACL. A table is a topic. */
enum acl_resource {
    ACL_TOPIC = 2,
    ACL_GROUP = 3,
    ACL_CLUSTER = 4,
    ACL_TRANSACTIONAL_ID = 5,
    /* Kafka's numbers 6 and 7, delegation tokens and their users, are only stored. */
    ACL_SUBJECT = 8, /* Of the schema registry. Kafka's tools do not see these ACLs. */
    ACL_RESOURCE_END
};

enum acl_pattern { ACL_LITERAL = 3, ACL_PREFIXED = 4 };

enum acl_permission { ACL_DENY = 2, ACL_ALLOW = 3 };

enum acl_operation {
    ACL_ALL = 2,
    ACL_READ,
    ACL_WRITE,
    ACL_CREATE,
    ACL_DELETE,
    ACL_ALTER,
    ACL_DESCRIBE,
    ACL_CLUSTER_ACTION,
    ACL_DESCRIBE_CONFIGS,
    ACL_ALTER_CONFIGS,
    ACL_IDEMPOTENT_WRITE,
    ACL_OPERATION_END,
    ACL_STORED_OPERATION_END = 16 /* Likewise for tokens and two-phase commit. */
};

/* Names such as "topic" and "describe-configs". Unused numbers have NULL. */
extern const char *const acl_resource_names[ACL_RESOURCE_END];
extern const char *const acl_operation_names[ACL_STORED_OPERATION_END];
extern const char *const credential_names[CREDENTIAL_TOKEN + 1];

extern const struct quota_info quota_infos[QUOTA_TYPE_COUNT];

/* Entries, sorted by user and then by kind. */
struct access_table {
    const struct wire_access *entries;
    uint32_t count;
};

/* An operation on one resource. */
struct acl_action {
    enum acl_operation operation;
    enum acl_resource resource;
    struct bytes name; /* Ignored for the cluster. If it is null: any resource of that type. */
};

/** Return whether @entry is a quota for a Kafka client id. */
static inline bool access_is_client_quota(const struct wire_access *entry)
{
    return entry->kind == ACCESS_QUOTA && entry->type != QUOTA_CONNECTIONS && entry->name.count > 0;
}

/** Return whether @entry is an ACL on subjects. */
static inline bool access_is_subject_acl(const struct wire_access *entry)
{
    return entry->kind == ACCESS_ACL && entry->type == ACL_SUBJECT;
}

/** Return the entries of @table that name @user. */
struct access_table access_of_user(struct access_table table, struct bytes user);

/** Return the most specific quota of @type that @user has for @client_id, or NULL. @client_id is
 * NULL unless the client speaks Kafka's protocol. */
const struct wire_access *access_find_quota(struct access_table table,
                                            const char *user,
                                            const char *client_id,
                                            enum quota_type type);

/** Return the quota of connections that applies to @address ("host:port"), or NULL. */
const struct wire_access *access_find_connection_quota(struct access_table table,
                                                       const char *address);

/** Return the value of @quota in the unit of its names. */
double access_quota_value(const struct wire_access *quota);

/** Return whether the ACLs in @table let @user, connected from @address ("host:port"), perform
 * @action. As in Kafka, that takes an ACL that allows it and none that denies it. If the
 * resource has a second name, @alias, a denial of that name counts too. */
bool access_allows(struct access_table table,
                   struct bytes user,
                   const char *address,
                   struct acl_action action,
                   struct bytes alias);

/** Return whether the resource pattern of @acl includes @name. */
bool acl_covers(const struct wire_access *acl, struct bytes name);

/** Return PYR_ERR_INVALID, with the reason, if the untrusted @entry must not be stored. */
enum pyr_err access_check(const struct wire_access *entry, struct pyr_error *reterr);

/** Like access_check, but also refuse the entries that only Kafka's tools may make. */
enum pyr_err access_check_native(const struct wire_access *entry, struct pyr_error *reterr);

/** Describe the valid @entry, without its secrets: "allow alice to read topic 'orders'". */
void access_format(const struct wire_access *entry, struct strbuf *text);

/** Return the total size of the strings of @entry. */
size_t access_text_bytes(struct wire_access entry);

/** Return @entry with its strings copied to *@memory, which is advanced past them. */
struct wire_access access_copy(struct wire_access entry, uint8_t **memory);
