/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes dead letters (KIP-1191). A share partition with archiving records has one task for that,
 * which writes one batch per attempt. After any failure, the records are still archiving (SHR-4).
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "io/budget.h"
#include "kv/replay.h"
#include "metadata/topic_settings.h"
#include "node/internal.h"
#include "node/shard/metadata_view.h"
#include "record/compress.h"
#include "share/host/leader.h"

enum {
    WRITE_RECORDS_MAX = 256,
    WRITE_BYTES_MAX = 256 << 10, /* The limit of a batch with several dead letters. */
    COPYING_WRITES_MAX = 8,      /* Per shard. Each can hold a batch of the largest size. */
    NUMBER_BYTES = 24,
    BYTES_PER_MS = 1000, /* A large batch gets more time to be written. */
};

struct dead_letter_write {
    struct task task;
    struct hosted_share *share;
    uint32_t halvings; /* How often a batch of several dead letters was too large. */
    uint64_t sequence; /* The state of the share partition that must be stored first. */
    struct log_id target;
    const struct fetch_op *read; /* The original records, or NULL. */

    /* The job's arguments. It shortens the list to the dead letters that are in `batch`. */
    char group[GROUP_NAME_BYTES_MAX + 1];
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    struct topic_id_text topic_id;
    int32_t partition;
    uint64_t account; /* The share partition's account, which pays for the job's buffers. */
    int64_t now_ms;
    size_t bytes_max;
    bool copies;
    bool is_oversized; /* The first record is too large to copy, and is written alone. */
    uint32_t count;
    struct dead_letter records[WRITE_RECORDS_MAX];

    /* The job's results. */
    struct bytes_mut batch;
    size_t charged_bytes;
    struct pyr_error error;
};

/* -- Building the batch, on the job pool -- */

/* Allocate @bytes, and charge them until clear_write(). On failure, set the error of @write. */
static uint8_t *allocate_buffer(struct dead_letter_write *write, size_t bytes, size_t alignment)
{
    struct io *io = write->task.broker->io;
    uint8_t *buffer = nullptr;

    if (budget_admits(io, write->account, MEMORY_REQUESTS, bytes)) {
        buffer = io_alloc_raw(io, bytes, alignment);
    }
    if (!buffer) {
        err_fill(&write->error, PYR_ERR_NO_MEMORY, "out of memory");
        return nullptr;
    }
    budget_charge(io, write->account, MEMORY_REQUESTS, (int64_t)bytes);
    write->charged_bytes += bytes;
    return buffer;
}

/* Add the next dead letter to @builder, which is zeroed at first. @original may be NULL. */
static enum pyr_err add_record(struct dead_letter_write *write,
                               struct builder *builder,
                               const struct record_view *original)
{
    const struct dead_letter *failed = &write->records[builder->record_count];
    const char *missing = write->is_oversized
                              ? " The record is too large to copy."
                              : " The record was deleted before it could be copied.";
    char partition[NUMBER_BYTES];
    char offset[NUMBER_BYTES];
    char count[NUMBER_BYTES];
    char message[PYR_ERROR_MESSAGE_MAX];

    (void)snprintf(partition, sizeof partition, "%" PRId32, write->partition);
    (void)snprintf(offset, sizeof offset, "%" PRId64, failed->offset);
    (void)snprintf(count, sizeof count, "%d", failed->delivery_count);
    (void)snprintf(message, sizeof message, "%s%s",
                   failed->is_rejected ? "Offset rejected by client."
                                       : "Offset delivery count exceeded the threshold.",
                   write->copies && !original ? missing : "");
    const struct record_header headers[] = {
        {bytes_of_text("__dlq.errors.topic"), bytes_of_text(write->topic)},
        {bytes_of_text("__dlq.errors.partition"), bytes_of_text(partition)},
        {bytes_of_text("__dlq.errors.offset"), bytes_of_text(offset)},
        {bytes_of_text("__dlq.errors.group"), bytes_of_text(write->group)},
        {bytes_of_text("__dlq.errors.delivery.count"), bytes_of_text(count)},
        {bytes_of_text("__dlq.errors.message"), bytes_of_text(message)},
        {bytes_of_text("__dlq.errors.topic.id"), bytes_of_text(write->topic_id.text)}};
    const struct record record = {.timestamp = write->now_ms,
                                  .key = original ? original->key : (struct bytes){0},
                                  .value = original ? original->value : (struct bytes){0},
                                  .headers = headers,
                                  .header_count = COUNT_OF(headers)};

    if (!write->batch.data) {
        size_t bytes = BATCH_HEADER_BYTES + builder_record_bytes_max(&record);
        bytes = MAX(bytes, MIN(write->bytes_max, WRITE_BYTES_MAX));
        write->batch = (struct bytes_mut){allocate_buffer(write, bytes, 1), bytes};
        if (!write->batch.data) {
            return PYR_ERR_NO_MEMORY;
        }
        builder_init(builder, write->batch);
    }
    return builder_add(builder, &record, builder->record_count == 0 ? &write->error : nullptr);
}

/* Add as many dead letters as fit, with their originals from @batches, which cover offsets up to
 * @end. */
static void add_records(struct dead_letter_write *write,
                        struct builder *builder,
                        struct bytes batches,
                        int64_t end)
{
    struct kv_replay replay;
    struct record_view record = {.offset = -1};
    enum pyr_err err = PYR_OK;

    kv_replay_begin(&replay, write->task.broker->io, batches, write->records[0].offset);
    for (uint32_t index = 0;
         index < write->count && write->records[index].offset < end && err == PYR_OK; index++) {
        int64_t offset = write->records[index].offset;
        while (record.offset < offset && kv_replay_next(&replay, &record)) {
        }
        err = add_record(write, builder, record.offset == offset ? &record : nullptr);
    }
    IGNORE_ERROR(kv_replay_end(&replay, &end, &write->error), "the caller checks write->error");
}

/* The original may have fit into its own topic only because it was compressed. */
static void compress_batch(struct dead_letter_write *write)
{
    struct io *io = write->task.broker->io;
    enum batch_codec codec =
        compress_is_built_in(BATCH_CODEC_ZSTD) ? BATCH_CODEC_ZSTD : BATCH_CODEC_GZIP;
    size_t workspace_bytes = compress_copy_workspace_bytes(codec);
    uint8_t *memory =
        allocate_buffer(write, workspace_bytes + write->batch.count, COMPRESS_WORKSPACE_ALIGNMENT);

    if (!memory) {
        return;
    }
    const struct bytes_mut out = {memory + workspace_bytes, write->batch.count};
    size_t bytes = compress_copy_batch(codec, (struct bytes){write->batch.data, write->batch.count},
                                       (struct bytes_mut){memory, workspace_bytes}, out);
    if (bytes > 0) {
        write->batch = (struct bytes_mut){memcpy(write->batch.data, out.data, bytes), bytes};
    }
    io_free(io, memory);
}

static void build_batch(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;
    const struct fetch_op *read = write->read;
    uint8_t *originals = allocate_buffer(write, (read ? read->bytes : 0) + 1, 1);
    struct builder builder = {0};
    size_t bytes = 0;

    if (!originals) {
        return;
    }
    for (uint32_t index = 0; read && index < read->piece_count; index++) {
        memcpy(originals + bytes, read->pieces[index].data, read->pieces[index].count);
        bytes += read->pieces[index].count;
    }
    add_records(write, &builder, (struct bytes){originals, bytes},
                read ? read->offset_next.value : INT64_MAX);
    io_free(write->task.broker->io, originals);
    write->count = (uint32_t)builder.record_count;
    if (write->error.code != PYR_OK) {
        return;
    }
    write->batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    if (write->batch.count > write->bytes_max + DEAD_LETTER_HEADER_BYTES) {
        compress_batch(write);
    }
}

/* -- The steps of a write -- */

/* Return what keeps @topic, which may be NULL, from taking dead letters, or NULL. */
static const char *target_fault(const struct view_topic *topic)
{
    if (!topic) {
        return "the topic does not exist; restore it, or create it with "
               "errors.deadletterqueue.group.enable=true";
    }
    return topic_config_number(&topic->topic, TOPIC_CONFIG_DEAD_LETTERS)
               ? nullptr
               : "the topic does not allow it; set its errors.deadletterqueue.group.enable to true";
}

/* Return which permission the author of the settings of @share lacks, or NULL (SHR-7). */
static const char *permission_fault(const struct hosted_share *share, struct bytes source)
{
    struct broker_shard *broker = share->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    const struct bytes author = view_group_config(view, bytes_of_text(share->group)).author;
    const struct bytes target = bytes_of_text(share->config.dead_letter_topic);

    if (view->config_version != share->config_version) { /* The author may be another one. */
        return "the group's settings are being reloaded";
    }
    if (!author_may(broker, author, (struct acl_action){ACL_WRITE, ACL_TOPIC, target})) {
        return author.count == 0
                   ? "a restore did not store who chose that topic; set the "
                     "group's " GROUP_CONFIG_DEAD_LETTER_TOPIC " again"
                   : "the user who last set the group's dead-letter settings may not write to it";
    }
    /* Even without a copy, the headers show the topic's name and offsets. */
    enum acl_operation operation = share->config.copies_dead_letters ? ACL_READ : ACL_DESCRIBE;
    if (!author_may(broker, author, (struct acl_action){operation, ACL_TOPIC, source})) {
        return "the user who last set the group's dead-letter settings may not read the record";
    }
    return nullptr;
}

static enum task_result finish_records(struct dead_letter_write *write)
{
    share_partition_archive(&write->share->state, write->records, write->count);
    write->is_oversized = false;
    share_host_wake(write->share);
    return TASK_REPEAT;
}

/* Fail the attempt, and make the next one smaller if @err says that this one was too large. */
static enum task_result fail_write(struct dead_letter_write *write,
                                   enum pyr_err err,
                                   const char *reason)
{
    struct hosted_share *share = write->share;
    struct broker_shard *broker = write->task.broker;

    if (MUTANT(dead_letter_dropped)) {
        return finish_records(write);
    }
    if (err == PYR_ERR_TOO_LARGE && write->count > 1) {
        write->halvings++;
    } else if (err == PYR_ERR_TOO_LARGE) {
        write->is_oversized = true;
    }
    if (broker->counters) {
        broker->counters->dead_letter_failures++;
    }
    /* Check the state epoch, so that the retries end if the group is reset or deleted. */
    share->wanted_ns = MAX(share->wanted_ns, broker->now_ns);
    share_host_wake(share);
    return task_fail(
        &write->task,
        "share group '%.64s' cannot write the dead letter for offset %" PRId64 " to topic '%s': %s",
        share->group, write->records[0].offset, share->config.dead_letter_topic, reason);
}

static enum task_result list_records(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;
    const struct share_partition *state = &write->share->state;
    int64_t last_first = write->records[0].offset;

    write->sequence = state->sequence;
    write->count = share_partition_list_archiving(state, write->records,
                                                  (uint32_t)WRITE_RECORDS_MAX >> write->halvings);
    if (write->count == 0) {
        return TASK_DONE;
    }
    write->is_oversized = write->is_oversized && write->records[0].offset == last_first;
    write->count = write->is_oversized ? 1 : write->count;
    return TASK_NEXT;
}

/* Wait until the records are stored as archiving, and then for a turn to copy them. */
static enum task_result await_turn(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;
    const struct hosted_share *share = write->share;

    if (write->sequence > share->saved_sequence) {
        return TASK_WAIT;
    }
    if (!share->state.rules.has_dead_letters) { /* An operator has turned dead letters off. */
        return finish_records(write);
    }
    write->copies = share->config.copies_dead_letters != 0;
    return write->copies
               ? task_acquire(task, &share_shard_of(task->broker)->copying, COPYING_WRITES_MAX)
               : TASK_NEXT;
}

static enum task_result choose_target(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;
    const struct hosted_share *share = write->share;
    const struct metadata_view *view = service_metadata(task->broker);
    const struct topic_id id = cluster_log_topic(&task->hosted->id, &write->partition);
    const struct view_topic *source = view_topic_by_id(view, &id);
    const struct view_topic *target =
        view_topic_by_name(view, bytes_of_text(share->config.dead_letter_topic));
    const char *fault = source ? target_fault(target) : "the record's own topic is deleted";

    fault = fault ? fault : permission_fault(share, source->name);
    if (fault) {
        return fail_write(write, PYR_ERR_INVALID, fault);
    }
    write->target = target->partitions[write->partition % target->topic.partition_count].log;
    write->bytes_max = topic_batch_bytes_max(&target->topic);
    write->account = share->state.account;
    write->now_ms = io_now_wall_ms(task->broker->io);
    memcpy(write->group, share->group, sizeof write->group);
    string_copy(source->name, write->topic, sizeof write->topic);
    write->topic_id = topic_id_format(id.value);
    return TASK_NEXT;
}

static enum task_result read_originals(struct task *task)
{
    const struct dead_letter_write *write = (struct dead_letter_write *)task;
    int64_t log_start = hosted_bounds(task->hosted).start.value;
    const struct fetch_op read = {.op = {.kind = OP_FETCH, .timeout_ms = SHARE_CALL_MS},
                                  .offset = {MAX(write->records[0].offset, log_start)},
                                  .bytes_max = WRITE_BYTES_MAX,
                                  .cleaned_to = INT64_MAX};

    if (!write->copies || write->is_oversized ||
        write->records[write->count - 1].offset < log_start) {
        return TASK_NEXT;
    }
    return task_submit(task, &read.op, sizeof read);
}

/* The batch is built on the job pool, because the originals may have to be decompressed. */
static enum task_result start_building(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;

    write->read = (const struct fetch_op *)task_response(task);
    if (write->read && write->read->op.status != STATUS_OK) {
        return fail_write(write, PYR_ERR_FAILED, write->read->op.message);
    }
    if (write->read && write->read->offset_next.value <= write->records[0].offset) {
        return fail_write(write, PYR_ERR_NO_MEMORY,
                          "the node has no memory for reading the record");
    }
    return task_job(task, build_batch);
}

static void clear_write(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;

    io_free(task->broker->io, write->batch.data);
    budget_charge(task->broker->io, write->account, MEMORY_REQUESTS,
                  -(int64_t)write->charged_bytes);
    write->batch = (struct bytes_mut){0};
    write->charged_bytes = 0;
    write->error.code = PYR_OK;
}

static enum task_result send_batch(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;
    const struct bytes batch = {write->batch.data, write->batch.count};
    uint32_t timeout_ms = SHARE_CALL_MS + (uint32_t)(batch.count / BYTES_PER_MS);
    const struct task_call call = {.kind = OP_DEAD_LETTER,
                                   .log = write->target,
                                   .timeout_ms = timeout_ms,
                                   .args.dead_letter = {write->target, batch}};

    if (write->error.code != PYR_OK) {
        return fail_write(write, write->error.code, write->error.message);
    }
    enum task_result result = task_call(task, &call);
    /* The call has its own copy, so free the batch and the originals. */
    clear_write(task);
    (void)task_response(task);
    return result;
}

static enum task_result check_written(struct task *task)
{
    struct dead_letter_write *write = (struct dead_letter_write *)task;
    const struct op *response = task_response(task);

    if (response->status == STATUS_TIMEOUT) {
        return fail_write(write, PYR_ERR_TIMEOUT, "its leader has not confirmed the write");
    }
    if (response->status != STATUS_OK) {
        return fail_write(write, status_error(response->status), response->message);
    }
    if (task->broker->counters) {
        task->broker->counters->dead_letters += write->count;
    }
    return finish_records(write);
}

static void stop_write(struct task *task)
{
    ((struct dead_letter_write *)task)->share->dead_letters = nullptr;
}

/* A failure is only a warning: a group's owner chooses the topic, and a fault of the cluster in
 * that topic has a report of its own. */
static const struct task_kind dead_letter_task = {
    .activity = "dead_letters_blocked",
    .is_warning = true,
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct dead_letter_write),
    .steps = {list_records, await_turn, choose_target, read_originals, start_building, send_batch,
              check_written},
    .stop = stop_write,
    .clear = clear_write,
    .calls_max = SHARE_CALLS_MAX,
};

bool dead_letters_start(struct hosted_share *share)
{
    ASSERT(share->is_loaded && !share->dead_letters);

    struct dead_letter_write *write = task_start(&dead_letter_task, share->hosted);
    if (write) {
        write->share = share;
        share->dead_letters = &write->task;
    }
    return write != nullptr;
}

/* -- On the leader of the dead-letter topic -- */

static void on_produced(struct op *op)
{
    static const char refusal[] = "a table refuses keys that are missing, too long or belong to "
                                  "another partition; name a topic that is not a table";
    bool is_table = ((struct produce_op *)op)->validation.table.count > 0;

    op_set_message(op->ctx,
                   is_table && op->status == STATUS_INVALID_RECORD ? refusal : op->message);
    op_complete(op->origin, op->ctx, op->status);
    service_op_destroy(op);
}

void dead_letter_start(struct hosted_partition *hosted, struct op *op)
{
    struct broker_shard *broker = hosted->broker;
    int32_t partition = 0;
    const struct topic_id id = cluster_log_topic(&hosted->id, &partition);
    const char *fault = target_fault(view_topic_by_id(service_metadata(broker), &id));

    if (fault) {
        op_fail_as(broker, op, STATUS_INVALID_REQUEST, fault);
        return;
    }
    struct produce_op *produce = (struct produce_op *)service_op_create(broker);
    if (!produce) {
        op_complete(broker, op, STATUS_NO_MEMORY);
        return;
    }
    produce->op.kind = OP_PRODUCE;
    produce->op.log = hosted->id;
    produce->op.shard_key = hosted->key;
    produce->op.timeout_ms = SHARE_CALL_MS;
    produce->op.done = on_produced;
    produce->op.ctx = op;
    produce->batch = ((struct message_op *)op)->args.dead_letter.batch;
    produce->acks = ACKS_ALL;
    produce->token = produce->expected_end.value = -1;
    produce->is_dead_letter = true;
    service_submit(&broker->calls.session, &produce->op);
}
