/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the registry's handlers share.
 */
#pragma once

#include "base/json.h"
#include "client/api.h"
#include "protocol/registry/registry.h"
#include "schema/codec/json_tree.h"
#include "schema/codec/keys.h"
#include "security/access.h"

/* Confluent's error codes. The first three digits are the HTTP status. */
enum registry_error {
    REFUSAL_INCOMPATIBLE = 409,
    REFUSAL_NO_SUBJECT = 40401,
    REFUSAL_NO_VERSION = 40402,
    REFUSAL_NO_SCHEMA = 40403,
    REFUSAL_SUBJECT_DELETED = 40404,
    REFUSAL_SUBJECT_LIVE = 40405,
    REFUSAL_VERSION_DELETED = 40406,
    REFUSAL_VERSION_LIVE = 40407,
    REFUSAL_NO_CONFIG = 40408,
    REFUSAL_NO_MODE = 40409,
    REFUSAL_BAD_SCHEMA = 42201,
    REFUSAL_BAD_VERSION = 42202,
    REFUSAL_BAD_LEVEL = 42203,
    REFUSAL_BAD_MODE = 42204,
    REFUSAL_NOT_PERMITTED = 42205,
    REFUSAL_REFERENCED = 42206,
    REFUSAL_BAD_SUBJECT = 42208,
    REFUSAL_TOO_LARGE = 42209,
};

enum registry_mode {
    MODE_READWRITE,
    MODE_READONLY,
    MODE_READONLY_OVERRIDE,
    MODE_IMPORT,
    MODE_COUNT
};

/* The `state` of a request. */
struct registry_call {
    struct http_request *request;
    struct registry *registry;
    struct json_node *body; /* NULL if the request has none. */
    struct region body_region;
    struct bytes subject;             /* Set by registry_take_subject. */
    enum registry_error error_number; /* 0 if there is none. */
    size_t charged_bytes;
    bool lacks_memory; /* The budget has refused a charge. */

    struct client_call rights; /* Holds `acls`. */
    struct access_table acls;
    bool is_unrestricted;

    struct pyr_client *client;
    struct pyr_kv *kv; /* NULL if the table does not exist yet. */
    struct pyr_kv_reader *reader;
    struct region region; /* What was read. It is cleared for each attempt at a change. */
    struct registry_key scan_prefix;
    struct pyr_kv_range scan_range;
    struct pyr_error scan_error;

    /* For a change. */
    struct http_ticket commit_ticket;
    int32_t next_id;
    struct outbuf writes;   /* An array of struct pyr_kv_change. */
    struct outbuf response; /* Sent if the writes succeed. */

    /* The worker's last job and its result, which another attempt need not compute again. */
    struct outbuf job;
    struct outbuf result;
};

/* All versions of a subject, including the soft-deleted ones, in order. */
struct subject_versions {
    struct subject_version *items;
    size_t count;
    const struct subject_version *latest; /* The last live one, or NULL. */
};

/* The settings that apply to a subject. */
struct subject_settings {
    enum registry_mode mode;
    const char *level; /* Of compatibility. */
    bool normalizes;
};

typedef enum pyr_err handler_fn(struct registry_call *call, struct pyr_error *reterr);

/* -- routes.c -- */

/** Serve @call, whose request has no route and no `out`, with @handler and storage_change. */
enum pyr_err registry_run_change(struct registry_call *call,
                                 handler_fn *handler,
                                 struct pyr_error *reterr);

/** Fail the request with the code @number and a printf-formatted message. */
enum pyr_err registry_refuse(struct registry_call *call,
                             enum registry_error number,
                             struct pyr_error *reterr,
                             const char *format,
                             ...) ERR_PRINTF(4, 5);

/** Return whether the query parameter @name is "true". */
bool registry_flag(const struct registry_call *call, const char *name);

/** Return whether the caller may perform @operation on @subject. */
bool registry_may(const struct registry_call *call,
                  enum acl_operation operation,
                  struct bytes subject);

/** Return whether an ACL denies the caller @operation on @subject, from any host. */
bool registry_denies(const struct registry_call *call,
                     enum acl_operation operation,
                     struct bytes subject);

/** Fail with PYR_ERR_DENIED unless the caller may perform @operation on @subject, or on the cluster
 * if that is empty. */
enum pyr_err registry_require(const struct registry_call *call,
                              enum acl_operation operation,
                              struct bytes subject,
                              struct pyr_error *reterr);

/** Fail unless @subject is a valid name. */
enum pyr_err registry_check_subject(struct registry_call *call,
                                    struct bytes subject,
                                    struct pyr_error *reterr);

/** Set `subject` from the path, and require @operation on it. */
enum pyr_err registry_take_subject(struct registry_call *call,
                                   enum acl_operation operation,
                                   struct pyr_error *reterr);

/** Return an empty buffer whose growth is charged to the caller. */
struct outbuf registry_buffer(struct registry_call *call);

/** Charge the caller for the memory that @call has grown by. Fails with PYR_ERR_BUSY. */
enum pyr_err registry_charge(struct registry_call *call, struct pyr_error *reterr);

/* -- storage.c -- */

/** Open the table, if it exists. */
enum pyr_err storage_open(struct registry_call *call, struct pyr_error *reterr);

/** Read the value of @key into the region. Its data is NULL if the key is missing. */
enum pyr_err storage_get(struct registry_call *call,
                         struct registry_key key,
                         struct bytes *ret_value,
                         struct pyr_error *reterr);

/** Like storage_get, for JSON. A missing key gives NULL. */
enum pyr_err storage_get_json(struct registry_call *call,
                              struct registry_key key,
                              struct json_node **ret_value,
                              struct pyr_error *reterr);

/** Start a scan of the keys with @prefix, which ends any other. Then call storage_next, and finally
 * storage_scan_error. */
void storage_scan(struct registry_call *call, struct registry_key prefix);

/** Return whether there is another entry. It is valid until the next one. */
bool storage_next(struct registry_call *call, struct bytes *ret_key, struct bytes *ret_value);

/** Return the error that ended the scan early, or PYR_OK. */
enum pyr_err storage_scan_error(struct registry_call *call, struct pyr_error *reterr);

/** Add to the change that @key gets @value, or is deleted if that is null. Reads do not see it. */
void storage_put(struct registry_call *call, struct registry_key key, struct bytes value);

/** If the change writes @key, remove that write, store its value, and return true. */
bool storage_take_write(struct registry_call *call,
                        struct registry_key key,
                        struct bytes *ret_value);

/** Run @attempt, write its changes atomically, and send its response. If another change comes
 * between, start again. */
enum pyr_err storage_change(struct registry_call *call,
                            handler_fn *attempt,
                            struct pyr_error *reterr);

/* -- versions.c -- */

/** Read the versions of @subject. */
enum pyr_err versions_read(struct registry_call *call,
                           struct bytes subject,
                           struct subject_versions *ret_versions,
                           struct pyr_error *reterr);

/** Read the versions of the request's subject, and fail if there are none that count. */
enum pyr_err versions_require(struct registry_call *call,
                              bool with_deleted,
                              struct subject_versions *ret_versions,
                              struct pyr_error *reterr);

/** Return whether the version @name in a path stands for the latest one. */
bool version_is_latest(const char *name);

/** Find the version of the request's subject that the path names. */
enum pyr_err version_of_path(struct registry_call *call,
                             bool with_deleted,
                             struct subject_version *ret_version,
                             struct pyr_error *reterr);

/** Read the schema @id, and fail if it is missing. */
enum pyr_err schema_read(struct registry_call *call,
                         int32_t id,
                         struct json_node **ret_schema,
                         struct pyr_error *reterr);

/** Add the writes that store @version, or that remove it for good. */
void version_write(struct registry_call *call, const struct subject_version *version, bool removes);

/** Add the writes that give the references of @schema the @state, or remove them if it is NULL. */
void references_write(struct registry_call *call,
                      int32_t id,
                      const struct json_node *schema,
                      const char *state);

/** Return the text of @schema that a response has. */
struct bytes schema_text(const struct json_node *schema);

/** Append the members of @schema that a response has, without braces. */
void schema_put_members(const struct registry_call *call,
                        struct outbuf *out,
                        const struct json_node *schema);

/** Append @version to @out as an object, with its @schema. */
void version_put_with_schema(const struct registry_call *call,
                             struct outbuf *out,
                             const struct subject_version *version,
                             const struct json_node *schema);

/** Read the schema of @version, and call version_put_with_schema(). */
enum pyr_err version_put_object(struct registry_call *call,
                                struct outbuf *out,
                                const struct subject_version *version,
                                struct pyr_error *reterr);

/* -- referrers.c -- */

/** Set `subject` and find the version that the path names, if the caller may read that. */
enum pyr_err readable_version_of_path(struct registry_call *call,
                                      struct subject_version *ret_version,
                                      struct pyr_error *reterr);

/* -- owners.c. Each function adds writes to the change. -- */

/** Make the caller the owner of @version, which has the stored @schema, unless it has an owner. */
enum pyr_err owners_add_version(struct registry_call *call,
                                const struct subject_version *version,
                                const struct json_node *schema,
                                struct pyr_error *reterr);

/** Likewise for @key, a setting of the request's subject. */
enum pyr_err owners_add_setting(struct registry_call *call,
                                struct registry_key key,
                                struct pyr_error *reterr);

/** Release the owner of the version or setting @key, if it has one. */
enum pyr_err owners_remove(struct registry_call *call,
                           struct registry_key key,
                           struct pyr_error *reterr);

/* -- register.c -- */

/** Add the writes that replace the layout of the schema @id, unless it is current. */
enum pyr_err schema_recompile(struct registry_call *call, int32_t id, struct pyr_error *reterr);

/* -- settings.c -- */

/** Read the settings of the request's subject. */
enum pyr_err settings_read(struct registry_call *call,
                           struct subject_settings *ret_settings,
                           struct pyr_error *reterr);

/** Like settings_read, and fail if the subject is read-only. */
enum pyr_err settings_require_writable(struct registry_call *call,
                                       struct subject_settings *ret_settings,
                                       struct pyr_error *reterr);

/** Add the writes that remove the setting @kind, "config" or "mode", of the request's subject. */
enum pyr_err settings_remove(struct registry_call *call,
                             const char *kind,
                             struct pyr_error *reterr);

/* -- The handlers. Each appends to `response`. routes.c says which request it serves. -- */

#define REGISTRY_ROUTE(method, pattern, name, runner) \
    enum pyr_err registry_##name(struct registry_call *call, struct pyr_error *reterr);
#define REGISTRY_ALIAS(method, pattern, name)
#include "protocol/registry/routes.def"
#undef REGISTRY_ALIAS
#undef REGISTRY_ROUTE
