/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes dead letters (KIP-1191), one batch at a time for each share partition:
 *
 *   1. List the first archiving records, and wait until that state is stored.
 *   2. If the group copies records, read the originals.
 *   3. Build the batch on the job pool, because the originals may have to be decompressed.
 *   4. Send it to the leader of the dead-letter topic's partition, and finish the records.
 *
 * After any failure, the records are still archiving and the write starts over (SHR-4).
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/replay.h"
#include "metadata/topic_settings.h"
#include "node/internal.h"
#include "node/service/metadata_view.h"
#include "record/compress.h"
#include "share/host/leader.h"
#include "tier/host/read.h"

enum {
    WRITE_RECORDS_MAX = 256,
    WRITE_BYTES_MAX = 256 << 10, /* The limit of a batch with several dead letters. */
    COPYING_WRITES_MAX = 8,      /* Per shard. Each can hold a batch of the largest size. */
    NUMBER_BYTES = 24,
};

struct dead_letter_write {
    struct hosted_share *share; /* NULL if it has abandoned the write. */
    struct broker_shard *broker;
    struct hosted_partition *hosted;
    uint64_t sequence;
    bool is_started;
    struct fetch_op *read;
    struct io_job job;
    struct message_op *call;
    struct log_id target;

    /* The job's arguments. It shortens the list to the dead letters that are in `batch`. */
    char group[GROUP_NAME_BYTES_MAX + 1];
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    int32_t partition;
    int64_t now_ms;
    size_t bytes_max;
    bool copies;
    bool is_oversized; /* The only dead letter must go without its copy. */
    uint32_t count;
    struct dead_letter records[WRITE_RECORDS_MAX];

    /* The job's results. */
    struct bytes_mut batch;
    struct pyr_error error;
};

/* -- Building the batch, on the job pool -- */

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
        {bytes_of_text("__dlq.errors.message"), bytes_of_text(message)}};
    const struct record record = {.timestamp = write->now_ms,
                                  .key = original ? original->key : (struct bytes){0},
                                  .value = original ? original->value : (struct bytes){0},
                                  .headers = headers,
                                  .header_count = COUNT_OF(headers)};

    if (!write->batch.data) {
        size_t bytes = BATCH_HEADER_BYTES + builder_record_bytes_max(&record);
        bytes = MAX(bytes, MIN(write->bytes_max, WRITE_BYTES_MAX));
        write->batch = (struct bytes_mut){io_alloc_raw(write->broker->io, bytes, 1), bytes};
        if (!write->batch.data) {
            return err_set(&write->error, PYR_ERR_NO_MEMORY, "out of memory");
        }
        builder_init(builder, write->batch);
    }
    return builder_add(builder, &record, builder->record_count == 0 ? &write->error : NULL);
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

    kv_replay_begin(&replay, write->broker->io, batches, write->records[0].offset);
    for (uint32_t index = 0;
         index < write->count && write->records[index].offset < end && err == PYR_OK; index++) {
        int64_t offset = write->records[index].offset;
        while (record.offset < offset && kv_replay_next(&replay, &record)) {
        }
        err = add_record(write, builder, record.offset == offset ? &record : NULL);
    }
    err = kv_replay_end(&replay, &end, &write->error);
    (void)err; /* The caller checks write->error. */
}

/* The original may have fit into its own topic only because it was compressed. */
static void compress_batch(struct dead_letter_write *write)
{
    struct io *io = write->broker->io;
    enum batch_codec codec =
        compress_is_built_in(BATCH_CODEC_ZSTD) ? BATCH_CODEC_ZSTD : BATCH_CODEC_GZIP;
    size_t workspace_bytes = compress_copy_workspace_bytes(codec);
    uint8_t *memory =
        io_alloc_raw(io, workspace_bytes + write->batch.count, COMPRESS_WORKSPACE_ALIGNMENT);

    if (!memory) {
        (void)err_set(&write->error, PYR_ERR_NO_MEMORY, "out of memory");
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

static void build_batch(struct io_job *job)
{
    struct dead_letter_write *write = job->ctx;
    const struct fetch_op *read = write->read;
    uint8_t *originals = io_alloc_raw(write->broker->io, (read ? read->bytes : 0) + 1, 1);
    struct builder builder = {0};
    size_t bytes = 0;

    if (!originals) {
        (void)err_set(&write->error, PYR_ERR_NO_MEMORY, "out of memory");
        return;
    }
    for (uint32_t index = 0; read && index < read->piece_count; index++) {
        memcpy(originals + bytes, read->pieces[index].data, read->pieces[index].count);
        bytes += read->pieces[index].count;
    }
    add_records(write, &builder, (struct bytes){originals, bytes},
                read ? read->offset_next.value : INT64_MAX);
    io_free(write->broker->io, originals);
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

static void free_write(struct dead_letter_write *write)
{
    struct broker_shard *broker = write->broker;

    if (write->read) {
        service_op_destroy(&write->read->op);
    }
    leader_call_cancel(write->call);
    broker->dead_letter_copy_count -= write->copies;
    io_free(broker->io, write->batch.data);
    io_free(broker->io, write);
}

/* End @write with the result @err, which @reason explains. */
static void end_write(struct dead_letter_write *write, enum pyr_err err, const char *reason)
{
    struct hosted_share *share = write->share;
    struct stats_counters *counters = write->broker->counters;
    char task[PYR_ERROR_MESSAGE_MAX];

    if (err == PYR_OK || MUTANT(dead_letter_dropped)) {
        share_partition_archive(&share->state, write->records, write->count);
        share->write_retry = (struct share_retry){0};
    } else {
        (void)snprintf(task, sizeof task,
                       "write the dead letter for offset %" PRId64 " to topic '%s'",
                       write->records[0].offset, share->config.dead_letter_topic);
        share_host_retry(share, &share->write_retry, task, reason);
        /* Check the state epoch, so that the retries end if the group is reset or deleted. */
        share->wanted_ns = MAX(share->wanted_ns, write->broker->now_ns);
    }
    bool is_oversized = err == PYR_ERR_TOO_LARGE && write->count <= 1;
    share->write_halvings += err == PYR_ERR_TOO_LARGE && !is_oversized;
    share->oversized_offset = is_oversized ? write->records[0].offset : -1;
    if (counters) {
        counters->dead_letters += err == PYR_OK && write->is_started ? write->count : 0;
        counters->dead_letter_failures += err != PYR_OK;
    }
    share->write = NULL;
    share_host_wake(share);
    free_write(write);
}

static void on_written(struct op *op)
{
    struct dead_letter_write *write = op->ctx;

    write->call = NULL;
    end_write(write, status_error(op->status),
              op->status == STATUS_TIMEOUT ? "its leader has not confirmed the write"
                                           : op->message);
}

static void on_built(struct io_job *job)
{
    enum { BYTES_PER_MS = 1000 };

    struct dead_letter_write *write = job->ctx;

    write->hosted->pending_reads--;
    if (!write->share) {
        free_write(write);
        return;
    }
    if (write->error.code != PYR_OK) {
        end_write(write, write->error.code, write->error.message);
        return;
    }
    write->call =
        share_call_create(write->broker, OP_DEAD_LETTER, &write->target, on_written, write);
    if (!write->call) {
        end_write(write, PYR_ERR_BUSY, "the node is overloaded");
        return;
    }
    write->call->op.timeout_ms += (uint32_t)(write->batch.count / BYTES_PER_MS);
    write->call->args.dead_letter =
        (struct wire_dead_letter){write->target, {write->batch.data, write->batch.count}};
    leader_call_start(write->call);
    io_free(write->broker->io, write->batch.data);
    write->batch.data = NULL;
    if (write->read) {
        service_release(&write->read->op);
    }
}

static void start_job(struct dead_letter_write *write)
{
    write->hosted->pending_reads++; /* This keeps the replica from closing. */
    write->job = (struct io_job){.run = build_batch, .done = on_built, .ctx = write};
    io_job_start(write->broker->loop, &write->job);
}

static void on_read(struct op *op)
{
    struct dead_letter_write *write = op->ctx;

    if (!write->share) {
        free_write(write);
    } else if (op->status != STATUS_OK) {
        end_write(write, PYR_ERR_FAILED, op->message);
    } else if (write->read->offset_next.value <= write->records[0].offset) {
        end_write(write, PYR_ERR_BUSY, "the node has no memory for reading the record");
    } else {
        start_job(write);
    }
}

/* Return what keeps @topic, which may be NULL, from taking dead letters, or NULL. */
static const char *target_fault(const struct view_topic *topic)
{
    if (!topic) {
        return "the topic does not exist; create it with errors.deadletterqueue.group.enable=true";
    }
    return topic_config_number(&topic->topic, TOPIC_CONFIG_DEAD_LETTERS)
               ? NULL
               : "the topic does not allow it; set its errors.deadletterqueue.group.enable to true";
}

/* Return which permission the author of the settings of @share lacks, or NULL (SHR-7). */
static const char *permission_fault(const struct hosted_share *share, struct bytes source)
{
    struct broker_shard *broker = share->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    const struct bytes author =
        group_config_dead_letter_author(view_group_overrides(view, bytes_of_text(share->group)));
    const struct bytes target = bytes_of_text(share->config.dead_letter_topic);

    if (view->config_version != share->config_version) { /* The author may be another one. */
        return "the group's settings are being reloaded";
    }
    if (!author_may(broker, author, (struct acl_action){ACL_WRITE, ACL_TOPIC, target})) {
        return author.count == 0
                   ? "a restore or version 0.2.0 did not store who chose that topic; set the "
                     "group's " GROUP_CONFIG_DEAD_LETTER_TOPIC " again"
                   : "the user who last set the group's dead-letter settings may not write to it";
    }
    /* Even without a copy, the headers show the topic's name and offsets. */
    enum acl_operation operation = share->config.copies_dead_letters ? ACL_READ : ACL_DESCRIBE;
    if (!author_may(broker, author, (struct acl_action){operation, ACL_TOPIC, source})) {
        return "the user who last set the group's dead-letter settings may not read the record";
    }
    return NULL;
}

static void start_write(struct hosted_share *share, struct dead_letter_write *write)
{
    struct hosted_partition *hosted = share->hosted;
    const struct metadata_view *view = service_metadata(hosted->broker);
    const struct topic_id id = cluster_log_topic(&hosted->id, &write->partition);
    const struct view_topic *source = view_topic_by_id(view, &id);
    const struct view_topic *target =
        view_topic_by_name(view, bytes_of_text(share->config.dead_letter_topic));
    const char *fault = source ? target_fault(target) : "the record's own topic is deleted";

    fault = fault ? fault : permission_fault(share, source->name);
    if (fault) {
        end_write(write, PYR_ERR_INVALID, fault);
        return;
    }
    write->is_started = true;
    write->target = target->partitions[write->partition % target->topic.partition_count].log;
    write->bytes_max = (size_t)topic_config_number(&target->topic, TOPIC_CONFIG_MAX_MESSAGE_BYTES);
    write->now_ms = io_now_wall_ms(hosted->broker->io);
    memcpy(write->group, share->group, sizeof write->group);
    string_copy(source->name, write->topic, sizeof write->topic);
    write->copies = share->config.copies_dead_letters != 0;
    hosted->broker->dead_letter_copy_count += write->copies;
    write->is_oversized = write->records[0].offset == share->oversized_offset;
    write->count = write->is_oversized ? 1 : write->count;

    int64_t log_start = hosted_bounds(hosted).start.value;
    if (!write->copies || write->is_oversized ||
        write->records[write->count - 1].offset < log_start) {
        start_job(write);
        return;
    }
    write->read = (struct fetch_op *)share_child_create(hosted, OP_FETCH, on_read, write);
    if (!write->read) {
        end_write(write, PYR_ERR_NO_MEMORY, "out of memory");
        return;
    }
    write->read->offset.value = MAX(write->records[0].offset, log_start);
    write->read->bytes_max = WRITE_BYTES_MAX;
    write->read->cleaned_to = INT64_MAX;
    service_submit(&hosted->broker->calls.session, &write->read->op);
}

bool dead_letters_poll(struct hosted_share *share)
{
    struct broker_shard *broker = share->hosted->broker;
    struct dead_letter_write *write = share->write;

    if (share->state.archiving_count == 0) {
        return false;
    }
    if (share->write_retry.due_ns > broker->now_ns) {
        hosted_wake_at(share->hosted, share->write_retry.due_ns);
        return false;
    }
    if (!write) {
        write = share->write =
            io_alloc(broker->io, sizeof *write, _Alignof(struct dead_letter_write));
        if (!write) {
            return true;
        }
        write->share = share;
        write->broker = broker;
        write->hosted = share->hosted;
        write->sequence = share->state.sequence;
        write->count = share_partition_list_archiving(
            &share->state, write->records, (uint32_t)WRITE_RECORDS_MAX >> share->write_halvings);
    }
    if (write->is_started || write->sequence > share->saved_sequence) {
        return false;
    }
    if (share->config.copies_dead_letters && broker->dead_letter_copy_count >= COPYING_WRITES_MAX) {
        return true;
    }
    if (share->state.rules.has_dead_letters) {
        start_write(share, write);
    } else { /* An operator has turned dead letters off. */
        end_write(write, PYR_OK, NULL);
    }
    return false;
}

void dead_letters_cancel(struct hosted_share *share)
{
    struct dead_letter_write *write = share->write;

    share->write = NULL;
    if (write && write->is_started && !write->call) {
        write->share = NULL; /* The read or the job frees it. */
    } else if (write) {
        free_write(write);
    }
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
    struct produce_op *produce =
        (struct produce_op *)share_child_create(hosted, OP_PRODUCE, on_produced, op);
    if (!produce) {
        op_complete(broker, op, STATUS_NO_MEMORY);
        return;
    }
    produce->batch = ((struct message_op *)op)->args.dead_letter.batch;
    produce->acks = ACKS_ALL;
    produce->token = produce->expected_end.value = -1;
    produce->is_dead_letter = true;
    service_submit(&broker->calls.session, &produce->op);
}
