/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a topic refuse the records that have no registered schema of its subject.
 *
 * The leader of each partition keeps the ids of the subjects TOPIC-key and TOPIC-value. The node's
 * validation of a batch compares each record with them. If one does not match, the batch stays
 * first in its queue while a task reads the subjects again. It is then validated once more, for
 * good.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "node/data/validator.h"
#include "schema/host/host.h"
#include "table/host/ops.h"

enum { REFRESH_TIMEOUT_MS = 2000, SMALL_SET_IDS = 64 };

/* The age of the last read at which a write waits for a new one. A deleted version is accepted for
 * this long, or while the registry cannot be read. */
#define READ_AGE_NS_MAX (10 * NS_PER_S)

struct refresh_task {
    struct task task;
    struct schema_validation *validation;
    struct registry_scan scan;
    size_t subject;   /* The one that is being read. */
    uint64_t account; /* That of `validation`, which `clear` cannot use. */
    struct subject_ids subjects[SUBJECT_COUNT];
};

/* -- Memory -- */

static int64_t ids_bytes(size_t capacity)
{
    return (int64_t)(2 * capacity * sizeof(struct schema_id));
}

static void free_ids(struct io *io, uint64_t account, struct subject_ids *ids)
{
    budget_charge(io, account, MEMORY_SCHEMAS, -ids_bytes(ids->capacity));
    io_free(io, ids->set.ids);
    *ids = (struct subject_ids){0};
}

/* Double the capacity for the subject that @refresh is reading. A partition of a full owner must
 * keep working, so the budget is asked only about a large set that exceeds the previous one. */
static bool grow_ids(struct refresh_task *refresh)
{
    struct io *io = refresh->task.broker->io;
    struct subject_ids *ids = &refresh->subjects[refresh->subject];
    size_t capacity = MAX(2 * ids->capacity, 4);
    size_t granted = MAX(refresh->validation->subjects[refresh->subject].capacity, SMALL_SET_IDS);
    int64_t bytes = ids_bytes(capacity - ids->capacity);
    ASSERT(ids->set.count == ids->capacity);

    if (capacity > granted &&
        !budget_admits(io, refresh->account, MEMORY_SCHEMAS, (uint64_t)bytes)) {
        return false;
    }
    if (!IO_RESIZE(io, &ids->set.ids, ids->set.count, 2 * capacity)) {
        return false;
    }
    budget_charge(io, refresh->account, MEMORY_SCHEMAS, bytes);
    ids->capacity = capacity;
    ids->set.by_guid = ids->set.ids + capacity;
    return true;
}

/* -- Reading the subjects -- */

static void visit_version(struct task *task, struct bytes key, struct bytes value)
{
    struct refresh_task *refresh = (struct refresh_task *)task;
    struct subject_ids *ids = &refresh->subjects[refresh->subject];
    struct subject_version version;

    if (!subject_version_get(key, value, &version) || version.is_deleted) {
        return;
    }
    ASSERT(ids->set.count <= ids->capacity);
    if (ids->set.count < ids->capacity || grow_ids(refresh)) {
        ids->set.ids[ids->set.count++] = version.id;
    } else {
        err_fill(&refresh->scan.error, PYR_ERR_NO_MEMORY,
                 "the topic's owner has no memory for more than %zu versions of its subject "
                 "in each partition; delete old versions, or raise limits.memory",
                 ids->set.count);
    }
}

static enum task_result read_subject(struct refresh_task *refresh, size_t subject)
{
    const struct schema_validation *validation = refresh->validation;
    char data[REGISTRY_KEY_BYTES_MAX];
    struct strbuf name = strbuf_of(data, sizeof data);

    if (!validation->is_required[subject] || refresh->scan.error.code != PYR_OK) {
        return TASK_NEXT;
    }
    strbuf_format(&name, "%s-%s", validation->topic, subject == SUBJECT_OF_KEYS ? "key" : "value");
    refresh->subject = subject;
    refresh->scan.prefix = key_of_version(bytes_of_text(data), KEY_ALL);
    return registry_scan_step(&refresh->task, &refresh->scan);
}

static enum task_result begin_refresh(struct task *task)
{
    struct refresh_task *refresh = (struct refresh_task *)task;

    refresh->validation->started_count++;
    refresh->scan =
        (struct registry_scan){.timeout_ms = REFRESH_TIMEOUT_MS, .visit = visit_version};
    return TASK_NEXT;
}

static enum task_result read_key_subject(struct task *task)
{
    return read_subject((struct refresh_task *)task, SUBJECT_OF_KEYS);
}

static enum task_result read_value_subject(struct task *task)
{
    return read_subject((struct refresh_task *)task, SUBJECT_OF_VALUES);
}

static enum task_result install_subjects(struct task *task)
{
    struct refresh_task *refresh = (struct refresh_task *)task;
    struct schema_validation *validation = refresh->validation;
    ASSERT(validation->task == task); /* A partition has one read at a time. */

    if (task->broker->validator.hosted == task->hosted) { /* A job is reading the old sets. */
        return task_await_partition(task);
    }
    for (size_t subject = 0; subject < SUBJECT_COUNT && refresh->scan.error.code == PYR_OK;
         subject++) {
        const struct subject_ids old = validation->subjects[subject];
        schema_set_sort(&refresh->subjects[subject].set);
        validation->subjects[subject] = refresh->subjects[subject];
        refresh->subjects[subject] = old;
    }
    validation->error = refresh->scan.error;
    validation->finished_count = validation->started_count;
    validation->finished_ns = task->broker->now_ns;
    hosted_wake(task->hosted);
    return TASK_DONE;
}

static void stop_refresh(struct task *task)
{
    ((struct refresh_task *)task)->validation->task = nullptr;
}

static void clear_refresh(struct task *task)
{
    struct refresh_task *refresh = (struct refresh_task *)task;

    for (size_t subject = 0; subject < SUBJECT_COUNT; subject++) {
        free_ids(task->broker->io, refresh->account, &refresh->subjects[subject]);
    }
}

static const struct task_kind refresh_task_kind = {
    .activity = "reading the schema registry",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct refresh_task),
    .steps = {begin_refresh, read_key_subject, read_value_subject, install_subjects},
    .stop = stop_refresh,
    .clear = clear_refresh,
};

/* Without memory for the task, the next write tries again. */
static void start_refresh(struct hosted_partition *hosted, struct schema_validation *validation)
{
    struct refresh_task *refresh =
        validation->task ? nullptr : task_start(&refresh_task_kind, hosted);

    if (refresh) {
        refresh->validation = validation;
        refresh->account = validation->account;
        validation->task = &refresh->task;
    }
}

/* -- Checking writes -- */

/* Keep the write in its queue. Its client sees the message only if the write times out. */
static enum status wait_for_registry(struct pyr_error *reterr)
{
    err_fill(reterr, PYR_ERR_BUSY,
             "timed out waiting for the schema registry; the batch was not written");
    return STATUS_BUSY;
}

/* Return STATUS_OK once the sets are newer than @produce, which has a record that they lack. */
static enum status await_refresh(struct hosted_partition *hosted,
                                 struct schema_validation *validation,
                                 struct produce_op *produce,
                                 struct pyr_error *reterr)
{
    uint32_t *needed = &produce->validation.schema_read;

    *needed = *needed != 0 ? *needed : validation->started_count + 1;
    if (validation->error.code != PYR_OK) { /* REG-3 */
        start_refresh(hosted, validation);
        err_fill(reterr, PYR_ERR_BUSY, "a record has a schema that this node does not know yet: %s",
                 validation->error.message);
        return STATUS_NOT_ENOUGH_REPLICAS;
    }
    if (validation->finished_count >= *needed || MUTANT(schema_refused_unread)) { /* REG-2 */
        return STATUS_OK;
    }
    start_refresh(hosted, validation);
    return wait_for_registry(reterr);
}

static enum status check_batch_schemas(struct hosted_partition *hosted,
                                       struct schema_validation *validation,
                                       struct produce_op *produce,
                                       struct pyr_error *reterr)
{
    struct batch_validation *batch = &produce->validation;
    enum status status =
        batch->has_unknown_schema ? await_refresh(hosted, validation, produce, reterr) : STATUS_OK;
    bool is_new = !batch->schemas.keys && !batch->schemas.values;

    if (status == STATUS_OK && (is_new || batch->has_unknown_schema)) {
        batch->schemas.keys = validation->is_required[SUBJECT_OF_KEYS]
                                  ? &validation->subjects[SUBJECT_OF_KEYS].set
                                  : nullptr;
        batch->schemas.values = validation->is_required[SUBJECT_OF_VALUES]
                                    ? &validation->subjects[SUBJECT_OF_VALUES].set
                                    : nullptr;
        batch->refuses_unknown_schemas = batch->has_unknown_schema;
        batch->has_unknown_schema = false;
        produce->is_validated = false;
    }
    return status;
}

static bool allows_change(const struct schema_validation *validation,
                          const struct wire_table_change *change)
{
    const struct bytes fields[SUBJECT_COUNT] = {change->key, change->value};
    const bool has_field[SUBJECT_COUNT] = {change->kind != WIRE_CHANGE_EVENT,
                                           change->kind != WIRE_CHANGE_DELETE};
    bool is_allowed = true;

    for (size_t subject = 0; subject < SUBJECT_COUNT; subject++) {
        is_allowed &=
            !validation->is_required[subject] || !has_field[subject] ||
            (fields[subject].count > 0 && schema_set_allows(&validation->subjects[subject].set,
                                                            fields[subject], (struct bytes){0}));
    }
    return is_allowed;
}

static enum status check_table_schemas(struct hosted_partition *hosted,
                                       struct schema_validation *validation,
                                       struct table_write_op *write,
                                       struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < write->args.change_count; index++) {
        if (allows_change(validation, &write->args.changes[index])) {
            continue;
        }
        enum status status = await_refresh(hosted, validation, &write->produce, reterr);
        if (status == STATUS_OK) {
            err_fill(reterr, PYR_ERR_INVALID,
                     "change %u has a key or a value without a registered schema of the "
                     "subject %s-key or %s-value, which the table requires",
                     index, validation->topic, validation->topic);
        }
        return status == STATUS_OK ? STATUS_INVALID_RECORD : status;
    }
    return STATUS_OK;
}

/* -- Hooks -- */

enum status schema_validation_check(struct hosted_partition *hosted,
                                    void *state,
                                    struct produce_op *produce,
                                    struct pyr_error *reterr)
{
    struct schema_validation *validation = &((struct schema_partition *)state)->validation;
    /* Copies of records that were accepted elsewhere are not checked. */
    bool is_copy = produce->is_restored || produce->is_dead_letter;

    if (!validation->is_enabled || is_copy) {
        return STATUS_OK;
    }
    uint64_t age_ns = hosted->broker->now_ns - validation->finished_ns;
    if (validation->finished_count > 0 && age_ns > READ_AGE_NS_MAX / 2) {
        start_refresh(hosted, validation); /* Early, so that a busy partition never waits. */
    }
    if (validation->finished_count > 0 && age_ns > READ_AGE_NS_MAX) {
        return wait_for_registry(reterr);
    }
    if (produce->op.kind == OP_TABLE_WRITE) {
        return check_table_schemas(hosted, validation, (struct table_write_op *)produce, reterr);
    }
    return produce->op.kind == OP_PRODUCE ? check_batch_schemas(hosted, validation, produce, reterr)
                                          : STATUS_OK;
}

enum pyr_err schema_validation_configure(struct hosted_partition *hosted,
                                         const struct cluster_topic *topic,
                                         struct pyr_error *reterr)
{
    const bool is_required[SUBJECT_COUNT] = {
        topic_config_number(topic, TOPIC_CONFIG_KEY_SCHEMA) != 0,
        topic_config_number(topic, TOPIC_CONFIG_VALUE_SCHEMA) != 0};

    if (!is_required[SUBJECT_OF_KEYS] && !is_required[SUBJECT_OF_VALUES]) {
        struct schema_partition *existing = feature_state(hosted, &schema_feature);
        if (existing) {
            existing->validation.is_enabled = false;
        }
        return PYR_OK;
    }
    struct schema_partition *state = feature_create_state(hosted, &schema_feature, reterr);
    if (!state) {
        return PYR_ERR_NO_MEMORY;
    }
    struct schema_validation *validation = &state->validation;
    if (validation->account == ACCOUNT_NODE) { /* TOP-4 */
        validation->account = topic_account(topic);
    }
    if (validation->task && memcmp(validation->is_required, is_required, sizeof is_required) != 0) {
        task_cancel(validation->task); /* It may have skipped a subject that is needed now. */
        hosted_wake(hosted);
    }
    memcpy(validation->topic, topic->name, sizeof validation->topic);
    memcpy(validation->is_required, is_required, sizeof is_required);
    validation->is_enabled = true;
    return PYR_OK;
}

void schema_validation_close(struct io *io, struct schema_validation *validation)
{
    for (size_t subject = 0; subject < SUBJECT_COUNT; subject++) {
        free_ids(io, validation->account, &validation->subjects[subject]);
    }
}
