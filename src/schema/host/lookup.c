/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives clients the layouts of schemas, and their ACLs on subjects.
 *
 * A client may have a layout if it may read a subject that has the schema, and needs no permission
 * on the registry's table. A shard serves one lookup at a time, so many waiting ones hold no memory
 * but their own.
 *
 * A layout is a cache of its schema's text. If an older version of Pyralog has compiled it, the
 * lookup asks the node's compiler to replace it, and reads it again. If that fails or takes long,
 * the client gets the old layout.
 */
#include "base/assert.h"
#include "base/time_units.h"
#include "node/shard/metadata_view.h"
#include "schema/host/host.h"

#define COMPILER_WAIT_NS_MAX NS_PER_S
#define COMPILER_POLL_NS     (5 * NS_PER_MS)

struct lookup_task {
    struct task task;
    struct message_op *op; /* NULL between two lookups. */
    struct registry_scan scan;
    bool is_used;    /* A subject has the schema. */
    bool is_allowed; /* The client may read one of those. */
    bool is_current; /* The layout needs no new compilation. */
    bool has_asked_compiler;
    uint64_t compiler_deadline_ns;
};

static bool may_read_subject(const struct lookup_task *lookup, struct bytes subject)
{
    return session_may(lookup->op->op.session, lookup->task.broker,
                       (struct acl_action){ACL_READ, ACL_SUBJECT, subject});
}

/* -- Entries -- */

static void visit_guid(struct task *task, struct bytes, struct bytes value)
{
    ((struct lookup_task *)task)->op->result.schema_lookup_response.id = key_number(value);
}

static void visit_latest(struct task *task, struct bytes key, struct bytes value)
{
    struct subject_version version;

    if (subject_version_get(key, value, &version) && !version.is_deleted) {
        ((struct lookup_task *)task)->op->result.schema_lookup_response.id = version.id.number;
    }
}

/* Find the subject's lowest id that is not below the one in the request. */
static void visit_from_id(struct task *task, struct bytes key, struct bytes value)
{
    struct message_op *op = ((struct lookup_task *)task)->op;
    int32_t *found = &op->result.schema_lookup_response.id;
    struct subject_version version;

    if (subject_version_get(key, value, &version) &&
        version.id.number >= op->args.schema_lookup.id &&
        (*found == 0 || version.id.number < *found)) {
        *found = version.id.number;
    }
}

static void visit_use(struct task *task, struct bytes key, struct bytes value)
{
    struct lookup_task *lookup = (struct lookup_task *)task;
    struct subject_version version;

    if (!lookup->is_allowed && key_parse_use(key, value, &version)) {
        lookup->is_used = true;
        lookup->is_allowed = may_read_subject(lookup, version.subject);
    }
}

static void visit_layout(struct task *task, struct bytes key, struct bytes value)
{
    struct lookup_task *lookup = (struct lookup_task *)task;
    struct wire_schema_lookup_response *result = &lookup->op->result.schema_lookup_response;

    if (bytes_equal(key, bytes_of_text(lookup->scan.prefix.text))) {
        result->layout = region_copy(&lookup->op->op.results, value);
    } else if (bytes_equal(key, bytes_of_text(key_of_compiler(result->id).text))) {
        lookup->is_current = compiler_is_current(value);
    }
}

/* -- Steps -- */

static void prepare_scan(struct lookup_task *lookup,
                         struct registry_key prefix,
                         void (*visit)(struct task *task, struct bytes key, struct bytes value))
{
    uint64_t now_ns = lookup->task.broker->now_ns;
    uint64_t left_ns = MAX(lookup->op->op.deadline_ns, now_ns) - now_ns;

    lookup->scan = (struct registry_scan){prefix, (uint32_t)(left_ns / NS_PER_MS), .visit = visit};
}

static enum task_result end_lookup(struct lookup_task *lookup,
                                   enum status status,
                                   const char *message)
{
    ASSERT(lookup->op); /* A lookup completes once. */

    struct op *op = &lookup->op->op;

    lookup->op = nullptr;
    if (status == STATUS_OK) {
        op_complete(lookup->task.broker, op, status);
    } else {
        op_fail_as(lookup->task.broker, op, status, message);
    }
    return TASK_REPEAT;
}

/* Advance the scan, and end the lookup if that has failed. */
static enum task_result run_lookup_scan(struct lookup_task *lookup)
{
    if (lookup->scan.visit) {
        TASK_TRY(registry_scan_step(&lookup->task, &lookup->scan));
    }
    return lookup->scan.error.code == PYR_OK
               ? TASK_NEXT
               : end_lookup(lookup, STATUS_BUSY, lookup->scan.error.message);
}

static enum task_result begin_lookup(struct task *task)
{
    struct lookup_task *lookup = (struct lookup_task *)task;
    struct schema_lookups *lookups = feature_shard_state(task->broker, &schema_feature);
    ASSERT(lookups->task == task); /* A shard serves one lookup at a time. */

    if (!lookup->op && !lookups->queue.first) {
        return TASK_DONE;
    }
    lookup->op = lookup->op ? lookup->op : (struct message_op *)queue_pop(&lookups->queue);
    if (lookup->op->op.deadline_ns <= task->broker->now_ns) {
        return end_lookup(lookup, STATUS_BUSY, "timed out waiting for the schema registry");
    }
    const struct wire_schema_lookup *args = &lookup->op->args.schema_lookup;
    lookup->op->result.schema_lookup_response.id = args->subject.count > 0 ? 0 : MAX(args->id, 0);
    lookup->scan = (struct registry_scan){0};
    lookup->is_used = lookup->is_allowed = false;
    lookup->is_current = lookup->has_asked_compiler = false;
    if (args->guid.count == SCHEMA_GUID_BYTES) {
        prepare_scan(lookup, key_of_guid(args->guid.data), visit_guid);
    } else if (args->subject.count > 0 && !may_read_subject(lookup, args->subject)) {
        return end_lookup(
            lookup, STATUS_CLUSTER_DENIED,
            "permission denied: the user needs an ACL that allows 'read' on the subject");
    } else if (args->subject.count > 0) {
        prepare_scan(lookup, key_of_version(args->subject, KEY_ALL),
                     args->id > 0 ? visit_from_id : visit_latest);
    }
    return TASK_NEXT;
}

static enum task_result find_schema_id(struct task *task)
{
    struct lookup_task *lookup = (struct lookup_task *)task;

    TASK_TRY(run_lookup_scan(lookup));
    prepare_scan(lookup, key_of_use(lookup->op->result.schema_lookup_response.id, nullptr),
                 visit_use);
    return TASK_NEXT;
}

static enum task_result check_schema_uses(struct task *task)
{
    struct lookup_task *lookup = (struct lookup_task *)task;

    TASK_TRY(run_lookup_scan(lookup));
    if (!lookup->is_used) {
        return end_lookup(lookup, STATUS_NOT_FOUND, "it is not in the schema registry");
    }
    if (!lookup->is_allowed) {
        return end_lookup(lookup, STATUS_CLUSTER_DENIED,
                          "permission denied: the user needs an ACL that allows 'read' on a "
                          "subject that has the schema");
    }
    prepare_scan(lookup, key_of_id("layout", lookup->op->result.schema_lookup_response.id),
                 visit_layout);
    return TASK_NEXT;
}

static enum task_result respond_with_layout(struct lookup_task *lookup)
{
    bool is_found = lookup->op->result.schema_lookup_response.layout.data != nullptr;

    return end_lookup(lookup, is_found ? STATUS_OK : STATUS_NOT_FOUND,
                      "it has just been deleted from the schema registry");
}

static enum task_result read_schema_layout(struct task *task)
{
    struct lookup_task *lookup = (struct lookup_task *)task;
    uint64_t now_ns = task->broker->now_ns;

    TASK_TRY(run_lookup_scan(lookup));
    if (lookup->is_current || !task->broker->node->schema_compiler) {
        return respond_with_layout(lookup);
    }
    uint64_t left_ns = MAX(lookup->op->op.deadline_ns, now_ns) - now_ns;
    lookup->compiler_deadline_ns = now_ns + MIN(left_ns / 2, COMPILER_WAIT_NS_MAX);
    return TASK_NEXT;
}

static enum task_result await_compiler(struct task *task)
{
    struct lookup_task *lookup = (struct lookup_task *)task;
    struct schema_compiler *compiler = task->broker->node->schema_compiler;
    int32_t id = lookup->op->result.schema_lookup_response.id;
    bool is_idle = compiler->id == 0;

    if (is_idle && lookup->has_asked_compiler) {
        prepare_scan(lookup, key_of_id("layout", id), visit_layout);
        return TASK_NEXT;
    }
    if (is_idle) {
        lookup->has_asked_compiler = true;
        compiler->id = id;
        compiler->wake(compiler->ctx);
    }
    if (task->broker->now_ns >= lookup->compiler_deadline_ns) {
        return respond_with_layout(lookup);
    }
    return task_sleep(task, task->broker->now_ns + COMPILER_POLL_NS);
}

static enum task_result read_new_layout(struct task *task)
{
    struct lookup_task *lookup = (struct lookup_task *)task;

    TASK_TRY(run_lookup_scan(lookup));
    return respond_with_layout(lookup);
}

static void stop_lookups(struct task *task)
{
    struct lookup_task *lookup = (struct lookup_task *)task;
    struct schema_lookups *lookups = feature_shard_state(task->broker, &schema_feature);

    if (lookup->op) {
        queue_push_front(&lookups->queue, &lookup->op->op);
    }
    queue_fail_all(task->broker, &lookups->queue, STATUS_NOT_LEADER, "the node is stopping",
                   (struct node_id){0});
    lookups->task = nullptr;
}

static const struct task_kind lookup_task_kind = {
    .activity = "looking up schemas",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct lookup_task),
    .steps = {begin_lookup, find_schema_id, check_schema_uses, read_schema_layout, await_compiler,
              read_new_layout},
    .stop = stop_lookups,
};

/* -- Operations -- */

void schema_lookup_start(struct broker_shard *broker, struct op *op)
{
    struct schema_lookups *lookups = feature_shard_state(broker, &schema_feature);

    if (!lookups->task) {
        lookups->task = task_start_on_shard(&lookup_task_kind, broker);
    }
    if (!lookups->task) {
        op_complete(broker, op, STATUS_NO_MEMORY);
        return;
    }
    op->deadline_ns = op_timeout_ns(op);
    queue_push(&lookups->queue, op);
}

/* Return whether the user of @op may write to @topic, or that is empty. Otherwise fail @op. */
static bool admit_writer(struct broker_shard *broker, struct op *op, struct bytes topic)
{
    struct pyr_error error;

    if (topic.count == 0 ||
        session_may(op->session, broker, (struct acl_action){ACL_WRITE, ACL_TOPIC, topic})) {
        return true;
    }
    err_fill(&error, PYR_ERR_DENIED,
             "permission denied: user '%s' needs an ACL that allows 'write' on topic '%.*s'",
             op->session->user, (int)topic.count, (const char *)topic.data);
    /* Clients do not retry a denial, and a node that is behind may lack the ACL. */
    op_fail_as(broker, op, service_metadata(broker)->is_current ? STATUS_TOPIC_DENIED : STATUS_BUSY,
               error.message);
    return false;
}

void schema_access_start(struct broker_shard *broker, struct op *op)
{
    struct message_op *message = (struct message_op *)op;
    const struct access_table table = service_metadata(broker)->access;
    const struct session *session = op->session;
    bool lists = message->args.schema_access.with_acls && !session->is_trusted;
    struct wire_access *rows = (void *)broker->rows;
    struct wire_message response = {
        .kind = WIRE_SCHEMA_ACCESS_RESPONSE,
        .version = WIRE_VERSION,
        .as.schema_access_response = {
            .http_address =
                bytes_of_text(broker->node->http_address ? broker->node->http_address : ""),
            .is_unrestricted = session->is_trusted,
            .rows = rows}};
    uint32_t *count = &response.as.schema_access_response.row_count;
    static_assert(WIRE_ACCESS_ENTRIES_MAX * sizeof *rows <= BROKER_ROWS_BYTES, "all ACLs fit");

    if (!admit_writer(broker, op, message->args.schema_access.topic)) {
        return;
    }
    for (uint32_t index = 0; lists && index < table.count; index++) {
        const struct wire_access *entry = &table.entries[index];
        if (access_is_subject_acl(entry) &&
            (bytes_equal(entry->user, bytes_of_text(session->user)) ||
             bytes_equal(entry->user, bytes_of_text(ACCESS_ANY)))) {
            rows[(*count)++] = *entry;
        }
    }
    op_copy_message(op, &response, true);
    if (!op->results.has_failed) {
        message->result = response.as;
    }
    op_complete(broker, op, STATUS_OK);
}
