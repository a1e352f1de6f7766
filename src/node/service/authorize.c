/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides what a session may do, and writes the audit log. The permission that each kind of
 * operation needs is in its row of wire/ops.def. This file finds the resource to which that
 * permission applies. It also handles the built-in operations whose permission depends on their
 * arguments. A feature does the same for its own operations with the callbacks in struct
 * op_handler.
 */
#include <inttypes.h>

#include "metadata/group_config.h"
#include "metadata/topics.h"
#include "node/internal.h"
#include "node/service/settings.h"
#include "wire/text.h"

#define ON_CLUSTER(operation) ((struct acl_action){(operation), ACL_CLUSTER, {0}})

void session_audit(const struct session *session, enum audit_event event, const char *text)
{
    const struct access_control *access = session->broker->node->access;
    if (access && access->audit && !session->is_internal) {
        access->audit(access->ctx, event, session->user ? session->user : "", session->address,
                      text);
    }
}

enum pyr_err audit_admit_change(const struct access_control *access,
                                bool is_superuser,
                                struct pyr_error *reterr)
{
    /* The higher limit lets a superuser revoke the access of a user who floods the log. */
    enum { BACKLOG_MAX = 4096, SUPERUSER_BACKLOG_MAX = 8192 };

    uint32_t backlog = access && access->audit_backlog ? access->audit_backlog(access->ctx) : 0;
    if (backlog >= (is_superuser ? SUPERUSER_BACKLOG_MAX : BACKLOG_MAX)) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "this node refuses administrative changes until it has written its audit "
                       "log; retry, or check the log's output");
    }
    return PYR_OK;
}

void session_refuse(const struct session *session)
{
    session_audit(session, AUDIT_ACCESS_DENIED,
                  session->user ? "the user's credential was deleted or changed" : "not logged in");
}

/* -- Actions -- */

/* Return @action with the resource name that the client of @session uses. Kafka clients know some
 * internal topics by another name. */
static struct acl_action client_action(const struct session *session, struct acl_action action)
{
    if (session->is_kafka && action.resource == ACL_TOPIC) {
        action.name = view_kafka_name(action.name);
    }
    return action;
}

/* Return whether @action must be denied because it would reveal other users' identities to
 * @session. The records of the schema registry's topic and of the coordinators' internal topics
 * identify users, so reading them also requires permission to describe the cluster. The
 * coordinators' topics are exempt when Kafka clients read them, because those clients get
 * translated records. */
static bool reveals_owners(const struct session *session,
                           struct broker_shard *broker,
                           struct acl_action action)
{
    if (!session->user || action.resource != ACL_TOPIC || action.operation != ACL_READ) {
        return false;
    }
    const struct bytes name = client_action(session, action).name;
    if (!cluster_topic_has_coordinators(name) &&
        !bytes_equal(name, bytes_of_text(REGISTRY_TOPIC))) {
        return false;
    }
    return !access_allows(service_metadata(broker)->access, bytes_of_text(session->user),
                          session->address, ON_CLUSTER(ACL_DESCRIBE), (struct bytes){0});
}

bool session_may(const struct session *session,
                 struct broker_shard *broker,
                 struct acl_action action)
{
    if (session->is_trusted || !session->user) {
        return session->is_trusted;
    }
    /* The node's own HTTP server maintains the schema registry's topic. Any other writer needs
     * ALTER on the cluster, because writing directly would bypass the ACLs on schema subjects. */
    bool is_registry = bytes_equal(action.name, bytes_of_text(REGISTRY_TOPIC));
    bool is_node_itself = session->is_node && !session->caller;
    if (action.resource == ACL_TOPIC && is_node_itself && (is_registry || !action.name.data)) {
        return true;
    }
    bool is_read_only = action.operation == ACL_READ || action.operation == ACL_DESCRIBE ||
                        action.operation == ACL_DESCRIBE_CONFIGS;
    if (action.resource == ACL_TOPIC && is_registry && !is_read_only) {
        action = ON_CLUSTER(ACL_ALTER);
    }
    if (reveals_owners(session, broker, action)) {
        return false;
    }
    /* Some topics have different names in the Kafka and the native protocol. Check both names, so
     * that a client cannot bypass a denial by switching protocols. */
    struct bytes alias = {0};
    action = client_action(session, action);
    if (action.resource == ACL_TOPIC) {
        alias = bytes_equal(action.name, bytes_of_text(OFFSETS_KAFKA_TOPIC))
                    ? bytes_of_text(OFFSETS_TOPIC)
                    : view_kafka_name(action.name);
    }
    return access_allows(service_metadata(broker)->access, bytes_of_text(session->user),
                         session->address, action, alias);
}

bool session_sees_topic(const struct session *session,
                        struct broker_shard *broker,
                        struct bytes topic)
{
    return session_may(session, broker, (struct acl_action){ACL_DESCRIBE, ACL_TOPIC, topic}) ||
           session_may(session, broker, ON_CLUSTER(ACL_DESCRIBE));
}

static bool has_host_acl(struct access_table table, const char *user)
{
    const struct access_table own = access_of_user(table, bytes_of_text(user));

    for (uint32_t index = 0; index < own.count; index++) {
        const struct wire_access *entry = &own.entries[index];
        if (entry->kind == ACCESS_ACL && !bytes_equal(entry->host, bytes_of_text(ACCESS_ANY))) {
            return true;
        }
    }
    return false;
}

void session_name_rights(const struct session *session,
                         struct broker_shard *broker,
                         struct strbuf *text)
{
    const struct access_table table = service_metadata(broker)->access;

    if (session->is_trusted) {
        return;
    }
    strbuf_format(text, "%s@", session->user);
    if (has_host_acl(table, session->user) || has_host_acl(table, ACCESS_ANY)) {
        strbuf_put_bytes(text, session_host(session));
    }
}

static enum status deny(const struct session *session,
                        enum acl_resource resource,
                        const char *needed,
                        struct pyr_error *reterr)
{
    struct pyr_error error;
    err_fill(&error, PYR_ERR_DENIED, "permission denied: user '%s' needs %s",
             session->user ? session->user : "", needed);
    session_audit(session, AUDIT_ACCESS_DENIED, error.message);
    if (reterr) {
        *reterr = error;
    }
    if (resource == ACL_TOPIC) {
        return STATUS_TOPIC_DENIED;
    }
    if (resource == ACL_GROUP) {
        return STATUS_GROUP_DENIED;
    }
    if (resource == ACL_TRANSACTIONAL_ID) {
        return STATUS_TXN_DENIED;
    }
    return STATUS_CLUSTER_DENIED;
}

enum status session_check(const struct session *session,
                          struct acl_action action,
                          struct pyr_error *reterr)
{
    if (session_may(session, session->broker, action)) {
        return STATUS_OK;
    }
    if (!service_metadata(session->broker)->is_current) {
        /* This node may not have received the ACL yet. Return BUSY, because clients do not retry a
         * denial. */
        err_fill(reterr, PYR_ERR_BUSY,
                 "this node has no ACL that allows the request, but it has not caught up "
                 "with the controller");
        return STATUS_BUSY;
    }
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf needed = strbuf_of(data, sizeof data);
    action = client_action(session, action);
    const char *article = "";
    if (action.resource == ACL_CLUSTER) {
        article = "the ";
    } else if (!action.name.data) {
        article = "some ";
    }
    strbuf_format(&needed, "an ACL that allows '%s' on %s%s", acl_operation_names[action.operation],
                  article, acl_resource_names[action.resource]);
    if (action.name.data) {
        strbuf_format(&needed, " '%.*s'", (int)action.name.count, (const char *)action.name.data);
    }
    if (reveals_owners(session, session->broker, action)) {
        strbuf_put(&needed, ", and one that allows 'describe' on the cluster");
    }
    return deny(session, action.resource, data, reterr);
}

static uint32_t operations_on(const struct session *session,
                              struct broker_shard *broker,
                              enum acl_resource resource,
                              struct bytes name)
{
    /* The operations that Kafka defines for each type of resource, as one bit per enum
     * acl_operation. */
    static const uint32_t defined[ACL_RESOURCE_END] = {[ACL_TOPIC] = 0xdf8,
                                                       [ACL_GROUP] = 0xd48,
                                                       [ACL_CLUSTER] = 0x1fa0};
    uint32_t allowed = 0;

    for (enum acl_operation operation = ACL_READ; operation < ACL_OPERATION_END; operation++) {
        const struct acl_action action = {operation, resource, name};
        if (session_may(session, broker, action)) {
            allowed |= UINT32_C(1) << operation;
        }
    }
    return allowed & defined[resource];
}

uint32_t session_operations(const struct session *session,
                            enum acl_resource resource,
                            struct bytes name)
{
    return operations_on(session, session->broker, resource, name);
}

/* -- Work on a user's behalf -- */

/* The author that is recorded for a change by a client to which ACLs do not apply. Any other author
 * has the form "user@host:port", so the two cannot be confused. */
#define AUTHOR_SUPERUSER "superuser"

bool op_name_author(struct op *op, struct bytes *ret_author)
{
    char data[SESSION_NAME_BYTES];
    struct strbuf text = strbuf_of(data, sizeof data);

    if (op->session->is_internal) {
        /* Another node forwarded @op, and has already set the author. */
        return true;
    }
    if (op->session->is_trusted) {
        *ret_author = bytes_of_text(AUTHOR_SUPERUSER);
        return true;
    }
    strbuf_format(&text, "%s@%s", op->session->user, op->session->address);
    *ret_author = region_copy(&op->results, bytes_of_text(data));
    return !op->results.has_failed;
}

bool author_may(struct broker_shard *broker, struct bytes author, struct acl_action action)
{
    const struct access_control *access = broker->node->access;
    char user[SESSION_NAME_BYTES];

    if (!access || !access->is_enabled || bytes_equal(author, bytes_of_text(AUTHOR_SUPERUSER))) {
        return true;
    }
    if (author.count == 0) {
        return false;
    }
    string_copy(author, user, sizeof user);
    char *separator = strrchr(user, '@');
    if (!separator) {
        return false;
    }
    *separator = '\0';
    const struct session session = {.user = user,
                                    .address = separator + 1,
                                    .is_trusted = access_is_superuser(access, user)};
    return session_may(&session, broker, action);
}

/* -- Operations -- */

static bool is_topic_op(const struct op *op)
{
    return op_rules_of(op)->is_forwardable && op_rules_of(op)->resource == ACL_TOPIC;
}

/* Return the topic that @op addresses, or NULL if this node's metadata lacks it. */
static const struct view_topic *topic_of(const struct op *op)
{
    const struct metadata_view *view = service_metadata(op->origin);
    int32_t number = 0;
    const struct topic_id id = is_topic_op(op) ? ((const struct topic_op *)op)->args.topic
                                               : cluster_log_topic(&op->log, &number);

    return view_topic_by_id(view, &id);
}

/* Return the name of the resource that @op addresses. The result has a NULL pointer if @op
 * identifies a topic by an id that this node's metadata lacks. If @op has both an id and a name,
 * the id takes precedence, as it does on the controller. */
static struct bytes resource_name(const struct op *op)
{
    const struct topic_op *admin = (const struct topic_op *)op;
    const struct op_handler *handler = op_handler_of(op->origin, op);
    struct bytes name = {0};

    if (handler->resource_name) {
        name = handler->resource_name(op);
    } else if (op->kind == OP_GROUP_CONFIG_ALTER) {
        name = admin->args.group;
    } else if (is_topic_op(op) && (op->kind == OP_TOPIC_CREATE ||
                                   topic_id_equal(&admin->args.topic, &(struct topic_id){0}))) {
        name = admin->args.name;
    } else {
        const struct view_topic *topic = topic_of(op);
        return topic ? topic->name : (struct bytes){0};
    }
    return name.data ? name : bytes_of_text("");
}

enum status op_check_acl(const struct op *op, struct acl_action action, struct pyr_error *reterr)
{
    enum status status = session_check(op->session, action, reterr);
    bool is_named =
        is_topic_op(op) && action.name.data == ((const struct topic_op *)op)->args.name.data;
    if (status == STATUS_TOPIC_DENIED && !is_named &&
        !session_sees_topic(op->session, op->origin, action.name)) {
        err_fill(reterr, PYR_ERR_DENIED,
                 "permission denied: user '%s' needs an ACL that allows '%s' on the topic",
                 op->session->user, acl_operation_names[action.operation]);
    }
    return status;
}

/* Return whether the native request @alter changes the replica count of a partition of @topic; see
 * alter_replicas in metadata/topics.c. */
static bool resizes(const struct topic_op *alter, const struct view_topic *topic)
{
    if (alter->args.replication_factor != topic->topic.rules.voter_count) {
        return true;
    }
    for (int32_t index = 0; index < topic->topic.partition_count; index++) {
        if ((int32_t)topic->partitions[index].replica_count != alter->args.replication_factor) {
            return true;
        }
    }
    return false;
}

static enum status check_alter(const struct topic_op *alter,
                               struct acl_action action,
                               struct pyr_error *reterr)
{
    const struct op *op = &alter->op;
    const struct view_topic *topic = topic_of(op);

    if (action.name.count == 0) {
        /* An empty name matches no topic, so the request changes nothing and needs no permission.
         * It only waits until the metadata is up to date. */
        return STATUS_OK;
    }
    /* A request in the native protocol may repeat the topic's current partition count and
     * replication factor. Those values then change nothing, so they need no extra permission. */
    const struct cluster_topic *old = alter->is_direct && topic ? &topic->topic : nullptr;
    bool adds_partitions = alter->args.partition_count != 0 &&
                           (!old || alter->args.partition_count != old->partition_count);
    bool moves_replicas = alter->args.replication_factor != 0 && (!old || resizes(alter, topic));
    enum status status = STATUS_OK;

    if (alter->is_direct || !(adds_partitions || moves_replicas)) {
        status = op_check_acl(op, action, reterr);
    }
    action.operation = ACL_ALTER;
    if (status == STATUS_OK && adds_partitions) {
        status = op_check_acl(op, action, reterr);
    }
    if (status == STATUS_OK && moves_replicas) {
        return op_check_acl(op, ON_CLUSTER(ACL_ALTER), reterr);
    }
    return status;
}

/* Check the permissions for changing a group's settings. Setting a dead-letter topic also requires
 * permission to write to that topic. This only catches the mistake early: each dead letter is
 * checked again when it is written (SHR-7). */
static enum status check_group_config(const struct topic_op *alter,
                                      struct acl_action action,
                                      struct pyr_error *reterr)
{
    enum status status = session_check(alter->op.session, action, reterr);

    for (uint32_t index = 0; index < alter->args.config_count && status == STATUS_OK; index++) {
        const struct wire_config_change *change = &alter->args.configs[index];
        if (change->action == TOPIC_CONFIG_ACTION_SET && change->value.count > 0 &&
            bytes_equal(change->name, bytes_of_text(GROUP_CONFIG_DEAD_LETTER_TOPIC))) {
            action = (struct acl_action){ACL_WRITE, ACL_TOPIC, change->value};
            status = session_check(alter->op.session, action, reterr);
        }
    }
    return status;
}

static enum status check_create(const struct op *op,
                                struct acl_action action,
                                struct pyr_error *reterr)
{
    const struct wire_metadata_change *args = &((const struct topic_op *)op)->args;

    /* A new topic can be set to take over records that are already in the object store. Those could
     * be the records of any other topic, so creating such a topic requires ALTER on the cluster. */
    for (uint32_t index = 0; index < args->config_count; index++) {
        if (args->configs[index].value.count > 0 &&
            topic_config_find(args->configs[index].name) == TOPIC_CONFIG_TIER_SOURCE) {
            return op_check_acl(op, ON_CLUSTER(ACL_ALTER), reterr);
        }
    }
    /* Any user may create the internal topic of a coordinator, such as the group coordinator,
     * because that topic is created on behalf of the first client that needs it. The user cannot
     * choose its settings. */
    bool is_allowed = cluster_topic_has_coordinators(action.name) ||
                      session_may(op->session, op->origin, ON_CLUSTER(ACL_CREATE));
    return is_allowed ? STATUS_OK : op_check_acl(op, action, reterr);
}

/* As in Kafka, a user needs @action on the cluster or permission to write to any topic. A refusal
 * names the latter, because a producer needs it anyway. Its status is Kafka's, for the cluster. */
static enum status check_producer_id(const struct op *op,
                                     struct acl_action action,
                                     struct pyr_error *reterr)
{
    if (session_may(op->session, op->origin, action)) {
        return STATUS_OK;
    }
    const struct acl_action write = {ACL_WRITE, ACL_TOPIC, {0}};
    enum status status = session_check(op->session, write, reterr);
    return status == STATUS_TOPIC_DENIED ? STATUS_CLUSTER_DENIED : status;
}

/* Check the permissions of @op. @action is what its row in wire/ops.def requires, but the arguments
 * of some operations call for a different or an additional permission. */
static enum status check_arguments(const struct op *op,
                                   struct acl_action action,
                                   struct pyr_error *reterr)
{
    const struct session *session = op->session;
    const struct wire_access_list *list = &((const struct message_op *)op)->args.access_list;
    struct acl_action second = action;

    switch ((uint32_t)op->kind) {
    case OP_TOPIC_ALTER:
        return check_alter((const struct topic_op *)op, action, reterr);
    case OP_GROUP_CONFIG_ALTER:
        return check_group_config((const struct topic_op *)op, action, reterr);
    case OP_TOPIC_CREATE:
        return check_create(op, action, reterr);
    case OP_PRODUCER_ID:
        return check_producer_id(op, action, reterr);
    case OP_ACCESS_LIST:
        if (list->with_secrets) {
            return deny(session, ACL_CLUSTER, "to be a superuser to read credentials", reterr);
        }
        if (list->only_caller) {
            return STATUS_OK;
        }
        return op_check_acl(op, action, reterr);
    case OP_FETCH: /* A fetch at INT64_MAX only asks for the end offset, so DESCRIBE is enough. */
        action.operation = second.operation =
            ((const struct fetch_op *)op)->offset.value == INT64_MAX ? ACL_DESCRIBE : ACL_READ;
        break;
    /* Restoring a batch from a backup can skip offsets, so it also requires ALTER. */
    case OP_PRODUCE:
        second.operation = ((const struct produce_op *)op)->is_restored ? ACL_ALTER : ACL_WRITE;
        break;
    default:
        break;
    }
    enum status status = op_check_acl(op, action, reterr);
    if (status == STATUS_OK && second.operation != action.operation) {
        return op_check_acl(op, second, reterr);
    }
    return status;
}

enum status op_check_txn_id(const struct op *op, struct bytes id, struct pyr_error *reterr)
{
    const struct acl_action action = {ACL_WRITE, ACL_TRANSACTIONAL_ID, id};

    return id.count > 0 ? session_check(op->session, action, reterr) : STATUS_OK;
}

static bool op_is_dry_run(const struct op *op)
{
    return op->is_dry_run ||
           (op_rules_of(op)->is_forwardable && ((const struct topic_op *)op)->args.is_dry_run);
}

enum status op_authorize(const struct op *op, struct pyr_error *reterr)
{
    const struct op_rules *rule = op_rules_of(op);
    const struct session *session = op->session;

    if (op->kind != OP_LOGIN && !session_is_logged_in(session)) { /* ACC-1 */
        err_fill(reterr, PYR_ERR_UNAUTHENTICATED, "%s", status_text(STATUS_UNAUTHENTICATED));
        session_refuse(session);
        return STATUS_UNAUTHENTICATED;
    }
    bool needs_audit = rule->is_audited && !op_is_dry_run(op) && !session->is_internal;
    if (needs_audit &&
        audit_admit_change(session->broker->node->access, session->is_trusted, reterr) != PYR_OK) {
        return STATUS_BUSY;
    }
    if (op->kind == OP_LOGIN || session->is_trusted || rule->is_listing) {
        return STATUS_OK;
    }
    if (rule->operation == 0) { /* ACC-2 */
        return deny(session, ACL_CLUSTER, "to be a superuser", reterr);
    }
    struct acl_action action = op_permission(op->kind, (struct bytes){0});
    if (rule->resource != ACL_CLUSTER) {
        action.name = resource_name(op);
    }
    if (rule->resource != ACL_CLUSTER && !action.name.data) {
        /* The log id belongs to no known topic. This also keeps clients from reading the metadata
         * log, which holds the credentials. */
        err_fill(reterr, PYR_ERR_NOT_FOUND, "this node knows no topic with that id");
        return is_topic_op(op) && !((const struct topic_op *)op)->is_direct ? STATUS_NOT_FOUND
                                                                            : STATUS_NOT_LEADER;
    }
    const struct op_handler *handler = op_handler_of(op->origin, op);
    if (handler->authorize) {
        return handler->authorize(op, action, reterr);
    }
    enum status status = STATUS_OK;
    if (op->kind == OP_PRODUCE) {
        status = op_check_txn_id(op, ((const struct produce_op *)op)->txn.id, reterr);
    }
    return status == STATUS_OK ? check_arguments(op, action, reterr) : status;
}

/* -- Listing entries -- */

void access_list_start(struct broker_shard *broker, struct op *op)
{
    const struct wire_access_list *list = &((struct message_op *)op)->args.access_list;
    struct wire_message response = {.kind = WIRE_ACCESS_LIST_RESPONSE,
                                    .version = WIRE_VERSION,
                                    .as.access_response = {.error = PYR_OK}};
    struct wire_access_response *result = &response.as.access_response;
    const struct metadata_view *view = service_metadata(broker);

    /* Only the controller is sure to have every change that has been acknowledged. */
    if (!list->only_caller && !service_controller_has_lease(broker)) {
        op->leader = view->controller;
        op_fail_as(broker, op, STATUS_NOT_LEADER, "this node is not the controller");
        return;
    }
    result->user = bytes_of_text(op->session->user ? op->session->user : "");
    result->metadata_end = view->applied_end;
    result->cluster_operations = operations_on(op->session, broker, ACL_CLUSTER, (struct bytes){0});
    if (!list->only_caller) {
        result->rows = view->access.entries;
        result->row_count = view->access.count;
    }
    op_copy_message(op, &response, true);
    if (op->results.has_failed) {
        /* The copy failed, so the rows may still point into the shared metadata. */
        result->row_count = 0;
    }
    ((struct message_op *)op)->result = response.as;
    struct wire_access *entries = bytes_unconst(result->rows);
    for (uint32_t index = 0; index < result->row_count && !list->with_secrets; index++) {
        entries[index].salt.count = 0;
        entries[index].stored_key.count = entries[index].server_key.count = 0;
    }
    op_complete(broker, op, STATUS_OK);
}

/* -- The audit of changes -- */

static void put_setting_changes(const struct wire_metadata_change *args, struct strbuf *text)
{
    strbuf_put(text, args->replaces_configs ? " (unsets all other settings)" : "");
    for (uint32_t index = 0; index < args->config_count; index++) {
        const struct wire_config_change *change = &args->configs[index];
        strbuf_format(text, " %s=", topic_config_text(change->name).text);
        strbuf_put_bytes(text, change->action == TOPIC_CONFIG_ACTION_DELETE
                                   ? bytes_of_text("(unset)")
                                   : change->value);
    }
}

static void put_subject(const struct op *op, struct strbuf *text)
{
    const struct topic_op *admin = is_topic_op(op) ? (const struct topic_op *)op : nullptr;
    int32_t partition = -1;
    const union wire_any *args = &((const struct message_op *)op)->args;

    if (op->kind == OP_DECOMMISSION) {
        strbuf_format(text, " node %" PRId32 "%s", args->node_leave.node.value,
                      args->node_leave.is_back ? " (undo)" : "");
        return;
    }
    if (op->kind == OP_CONFIG_ALTER) {
        put_setting_changes(&((const struct topic_op *)op)->args, text);
        return;
    }
    if (op->kind == OP_NODE_ADD) {
        strbuf_format(text, " node %" PRId32 " at ", args->node_add.node.value);
        strbuf_put_bytes(text, args->node_add.address);
        return;
    }
    if (!op_rules_of(op)->is_forwardable && log_id_equal(&op->log, &(struct log_id){0})) {
        wire_format_fields(wire_ops[op->kind].request, args, WIRE_VERSION, text);
        return;
    }
    struct bytes name =
        admin && admin->result ? bytes_of_text(admin->result->name) : resource_name(op);
    strbuf_put(text, " '");
    strbuf_put_bytes(text, name);
    strbuf_put(text, "'");
    if (op->kind == OP_GROUP_CONFIG_ALTER) {
        put_setting_changes(&((const struct topic_op *)op)->args, text);
    }
    if (!admin && op_rules_of(op)->resource != ACL_GROUP &&
        op_rules_of(op)->resource != ACL_TRANSACTIONAL_ID) {
        (void)cluster_log_topic(&op->log, &partition);
        strbuf_format(text, " partition %" PRId32, partition);
    }
}

/* Record the changes of @op to credentials, quotas and ACLs, each followed by @note. */
static void audit_access_changes(const struct topic_op *op, const char *note)
{
    /* A request with more than SINGLE_LINES_MAX entries gets several entries per line. One line for
     * each could exceed the limit on audit lines that wait to be written. */
    enum { SINGLE_LINES_MAX = 64, LINE_BYTES = 768 };

    char line_data[2 * PYR_ERROR_MESSAGE_MAX];
    char entry_data[sizeof line_data];
    struct strbuf line = strbuf_of(line_data, sizeof line_data);
    static_assert(LINE_BYTES <= sizeof line_data, "the joined entries fit");

    for (uint32_t index = 0; index < op->args.change_count; index++) {
        const struct wire_access *entry = &op->args.changes[index];
        struct strbuf text = strbuf_of(entry_data, sizeof entry_data);
        if (access_check(entry, nullptr) == PYR_OK) {
            strbuf_put(&text, entry->is_deletion ? "delete: " : "set: ");
            access_format(entry, &text);
        }
        strbuf_put(&text, note);
        bool needs_new_line = op->args.change_count <= SINGLE_LINES_MAX ||
                              line.count + strlen("; ") + text.count >= LINE_BYTES;
        if (line.count > 0 && needs_new_line) {
            session_audit(op->op.session, AUDIT_ACCESS_CHANGE, line_data);
            line = strbuf_of(line_data, sizeof line_data);
        }
        strbuf_format(&line, "%s%s", line.count > 0 ? "; " : "", entry_data);
    }
    if (line.count > 0) {
        session_audit(op->op.session, AUDIT_ACCESS_CHANGE, line_data);
    }
}

void op_audit(const struct op *op)
{
    const struct topic_op *admin = (const struct topic_op *)op;
    bool is_unsure = op->status == STATUS_TIMEOUT || op->status == STATUS_CANCELED;
    const char *note = is_unsure ? " (the outcome is unknown)" : "";
    char data[2 * PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);

    bool has_failed = op->status != STATUS_OK && !is_unsure;
    if (has_failed || op_is_dry_run(op)) {
        return;
    }
    /* Do not audit the creation of a coordinator's internal topic. Any user may request it, and
     * could flood the audit log by repeating the request. */
    if (op->kind == OP_TOPIC_CREATE && cluster_topic_has_coordinators(resource_name(op))) {
        return;
    }
    if (op->kind == OP_ACCESS_ALTER) {
        audit_access_changes(admin, note);
        return;
    }
    strbuf_put(&text, op_rules_of(op)->name);
    put_subject(op, &text);
    strbuf_put(&text, note);
    session_audit(op->session, AUDIT_CHANGE, data);
}
