/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/hosted_partition.h"

#include <string.h>

#include "base/endian.h"
#include "node/internal.h"

/* Return the hash bucket of @id. Ids are random except for the last four bytes, which hold the
 * partition number. */
static uint32_t bucket_of(const struct log_id *id)
{
    uint32_t random = get_be32(id->value);
    uint32_t number = get_be32(id->value + LOG_ID_BYTES - sizeof number);
    return (random + number) % HOSTED_BUCKETS; /* A topic's partitions get distinct buckets. */
}

struct hosted_partition *hosted_find(const struct broker_shard *broker, const struct log_id *id)
{
    struct hosted_partition *hosted = broker->hosted_table.buckets[bucket_of(id)];
    while (hosted && !log_id_equal(&hosted->id, id)) {
        hosted = hosted->next;
    }
    return hosted;
}

static void leave_blocked(struct hosted_partition *hosted)
{
    if (list_is_linked(&hosted->blocked_link)) {
        list_remove(&hosted->blocked_link);
    }
}

void hosted_wake(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;

    leave_blocked(hosted);
    if (!hosted->is_active) {
        hosted->is_active = true;
        hosted->active_next = broker->hosted_table.active;
        hosted->active_link = &broker->hosted_table.active;
        if (broker->hosted_table.active) {
            broker->hosted_table.active->active_link = &hosted->active_next;
        }
        broker->hosted_table.active = hosted;
    }
}

static void on_hosted_timer(struct timer *timer)
{
    hosted_wake(container_of(timer, struct hosted_partition, timer));
}

void broker_wake_at(struct broker_shard *broker, struct timer *timer, uint64_t due_ns)
{
    if (due_ns > UINT64_MAX - BROKER_POLL_NS) {
        return;
    }
    /* Round up, so that many partitions share one wake-up of the shard. */
    uint64_t wake_ns = ((due_ns / BROKER_POLL_NS) + 1) * BROKER_POLL_NS;
    if (!timer->is_set || timer->due_ns > wake_ns) {
        timer_set(&broker->timers, timer, wake_ns);
    }
}

void hosted_wake_at(struct hosted_partition *hosted, uint64_t due_ns)
{
    hosted->timer.fire = on_hosted_timer;
    broker_wake_at(hosted->broker, &hosted->timer, due_ns);
}

void hosted_unblock(struct broker_shard *broker)
{
    broker->hosted_table.unblock_count++;
}

/* Return a counter that increases whenever a resource for which blocked partitions wait may have
 * become available. */
static uint64_t event_count(const struct broker_shard *broker)
{
    return broker->hosted_table.unblock_count + shard_progress(broker->shard);
}

/* Return the partition that has been blocked longest, provided that event_count(), now @count, has
 * increased since its last poll. Otherwise return NULL. */
static struct hosted_partition *first_unblocked(const struct broker_shard *broker, uint64_t count)
{
    struct hosted_partition *first =
        LIST_FRONT(&broker->hosted_table.blocked, struct hosted_partition, blocked_link);

    return first && first->blocked_since < count ? first : nullptr;
}

bool hosted_has_work(const struct broker_shard *broker)
{
    return broker->hosted_table.active || first_unblocked(broker, event_count(broker));
}

/* Call @poll for @hosted, which is neither in the active nor in the blocked list. If it must wait
 * for a shared resource, add it to the blocked list and return true. @count is the current
 * event_count(). */
static bool poll_or_block(struct hosted_partition *hosted,
                          bool (*poll)(struct hosted_partition *hosted),
                          uint64_t count)
{
    bool is_blocked = poll(hosted) && !hosted->is_active;

    if (is_blocked) {
        hosted->blocked_since = count;
        list_push_back(&hosted->broker->hosted_table.blocked, &hosted->blocked_link);
    }
    return is_blocked;
}

void hosted_poll_active(struct broker_shard *broker, bool (*poll)(struct hosted_partition *hosted))
{
    /* Stop polling blocked partitions after this many have stayed blocked. In an overloaded shard,
     * thousands of partitions wait for the same space, and further attempts would only slow down
     * the work that frees it. */
    enum { BLOCKED_POLLS_MAX = 32 };

    uint64_t count = event_count(broker);
    struct hosted_partition *hosted;

    for (int failures = 0;
         failures < BLOCKED_POLLS_MAX && (hosted = first_unblocked(broker, count));) {
        leave_blocked(hosted);
        if (poll_or_block(hosted, poll, count)) {
            failures++;
        }
    }
    hosted = broker->hosted_table.active;
    broker->hosted_table.active = nullptr;
    while (hosted) {
        struct hosted_partition *next = hosted->active_next;
        hosted->is_active = false;
        (void)poll_or_block(hosted, poll, count);
        hosted = next;
    }
}

void hosted_add(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct hosted_partition **chain = &broker->hosted_table.buckets[bucket_of(&hosted->id)];
    hosted->next = *chain;
    *chain = hosted;
    hosted->all_next = broker->all;
    if (broker->all) {
        broker->all->all_prev = hosted;
    }
    broker->all = hosted;
    broker->hosted_count++;
}

static void deactivate_partition(struct hosted_partition *hosted)
{
    if (!hosted->is_active) {
        return;
    }
    ASSERT(*hosted->active_link == hosted);
    *hosted->active_link = hosted->active_next;
    if (hosted->active_next) {
        hosted->active_next->active_link = hosted->active_link;
    }
    hosted->is_active = false;
}

void hosted_remove(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    ASSERT(hosted->pin_count == 0);

    deactivate_partition(hosted);
    leave_blocked(hosted);
    timer_cancel(&broker->timers, &hosted->timer);
    struct hosted_partition **place = &broker->hosted_table.buckets[bucket_of(&hosted->id)];
    while (*place != hosted) {
        place = &(*place)->next;
    }
    *place = hosted->next;
    struct hosted_partition **link = hosted->all_prev ? &hosted->all_prev->all_next : &broker->all;
    *link = hosted->all_next;
    if (hosted->all_next) {
        hosted->all_next->all_prev = hosted->all_prev;
    }
    broker->hosted_count--;
}

void hosted_pin(struct hosted_partition *hosted)
{
    hosted->pin_count++;
}

void hosted_unpin(struct hosted_partition *hosted)
{
    ASSERT(hosted->pin_count > 0);

    hosted->pin_count--;
}

/* -- Hosted partitions -- */

int32_t hosted_write_quorum(const struct hosted_partition *hosted)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;
    return set->halves[set->half_count - 1].write_quorum;
}

bool hosted_awaits_new_disks(const struct hosted_partition *hosted)
{
    bool lacks_copies = hosted->salvage.target || replica_awaits_new_disks(hosted->replica);

    return lacks_copies && !hosted->is_internal;
}

bool hosted_is_of_topic(const struct hosted_partition *hosted, const char *topic)
{
    const char *dash = strrchr(hosted->name, '-'); /* The name is "<topic>-<partition>". */

    return dash &&
           bytes_equal((struct bytes){(const uint8_t *)hosted->name, (size_t)(dash - hosted->name)},
                       bytes_of_text(topic));
}

bool hosted_is_metadata(const struct hosted_partition *hosted)
{
    return hosted->is_metadata;
}

bool hosted_is_unconfirmed(const struct hosted_partition *hosted)
{
    const struct broker_shard *broker = hosted->broker;
    const struct quorum_set *set = replica_status(hosted->replica).voters;

    return !hosted->is_confirmed && set->member_count == 1 &&
           broker->node->identity->node_count > 1 && !hosted_is_metadata(hosted);
}

enum pyr_err hosted_append_if(struct hosted_partition *hosted,
                              struct bytes_mut batch,
                              const struct replica_request *request,
                              struct replica_response *ret_response,
                              struct pyr_error *reterr)
{
    struct replica *replica = hosted->replica;
    struct bytes_mut space;
    ASSERT(batch.count > 0);

    TRY(replica_reserve(replica, batch.count, &space, reterr));
    memcpy(space.data, batch.data, batch.count);
    enum pyr_err err = replica_append_if(replica, (struct bytes){space.data, batch.count}, request,
                                         ret_response, reterr);
    replica_unreserve(replica);
    return err;
}

enum pyr_err hosted_append(struct hosted_partition *hosted,
                           struct bytes_mut batch,
                           int64_t expected_end,
                           struct replica_response *ret_response,
                           struct pyr_error *reterr)
{
    const struct replica_request wanted = {.token = CONDITION_NONE, .expected_end = expected_end};

    TRY(hosted_append_if(hosted, batch, &wanted, ret_response, reterr));
    return ret_response->result == REPLICA_APPENDED
               ? PYR_OK
               : err_set(reterr, PYR_ERR_BUSY, "append conflicted with a concurrent write; retry");
}

struct node_id hosted_leader(const struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);
    if (status.role == CONSENSUS_LEADER) {
        return hosted->broker->node->self.node;
    }
    return status.leader ? status.leader->node : (struct node_id){0};
}

int32_t hosted_leader_epoch(const struct hosted_partition *hosted)
{
    /* The promised epoch (Raft's currentTerm) also rises in elections that nobody wins. Report it
     * only while there is a leader, or a client could wait for a leader that never existed. */
    const struct replica_status status = replica_status(hosted->replica);
    bool has_leader = status.role == CONSENSUS_LEADER || status.leader;
    return has_leader ? status.epoch : epochs_position(status.epochs).epoch;
}

uint64_t hosted_deadline_ns(const struct hosted_partition *hosted, const struct op *op)
{
    if (hosted_leader(hosted).value != 0) {
        return op->deadline_ns;
    }
    /* No leader is known. Wait for one for only half an election timeout, which is long enough for
     * a leadership transfer to finish. */
    uint64_t lost_ns = hosted->last_leader == 0 ? hosted->leader_ns : hosted->broker->now_ns;
    uint64_t since_ns = MAX(lost_ns, op->since_ns);
    uint64_t end_ns = since_ns + hosted->broker->node->timeout_ns / 2;
    return MIN(end_ns, op->deadline_ns);
}

/* -- Segment reads -- */

struct hosted_read {
    /* Must be first: the completion callback casts it to the enclosing struct. */
    struct log_read log;
    struct hosted_partition *hosted;
    hosted_read_fn done;
    struct hosted_read *next; /* In the queue that starts at broker->reads.first. */
    uint8_t empty[BATCH_HEADER_BYTES];
};

/* Compaction has removed all batches from the offset of @read to the end of its segment. Return an
 * empty batch for the last of those offsets instead, so that the reader advances past them. */
static void return_empty_batch(struct hosted_read *read)
{
    struct segment_run *run = &read->log.reader.run;
    const struct batch_header header = {.base_timestamp = -1};
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct builder builder;

    identity.base_offset = run->offset_next - 1;
    identity.epoch = read->log.view.info.end.epoch;
    builder_init_from(&builder, (struct bytes_mut){read->empty, sizeof read->empty}, &header);
    run->data = (struct bytes){read->empty, builder_seal(&builder, &identity).count};
}

static void hosted_read_done(struct log_read *log)
{
    struct hosted_read *read = (struct hosted_read *)log;
    struct hosted_partition *hosted = read->hosted;
    struct io *io = hosted->broker->io;

    hosted_unpin(hosted);
    if (log->err == PYR_OK && !log->want.is_record_offset && log->reader.run.data.count == 0 &&
        log->reader.run.offset_next > log->want.offset) {
        return_empty_batch(read);
    }
    partition_check_read(hosted->partition, log);
    segment_log_view_release(hosted->partition->segments, &log->view);
    if (log->err == PYR_ERR_NOT_FOUND) {
        log->err = err_recode(&log->error, PYR_ERR_BUSY);
    }
    read->done(hosted, log);
    log_reader_deinit(&log->reader);
    io_free(io, read);
}

/* Start the oldest waiting segment reads, up to SEGMENT_READ_JOBS_MAX at a time. Without that
 * limit, a flood of fetches would allocate one buffer each and delay the segment writes that share
 * the job pool. */
static void start_read_jobs(struct broker_shard *broker)
{
    while (broker->reads.first && broker->reads.job_count < SEGMENT_READ_JOBS_MAX) {
        struct hosted_read *read = broker->reads.first;
        broker->reads.first = read->next;
        broker->reads.job_count++;
        log_read_start(&read->log, broker->loop);
    }
}

static void read_job_done(struct log_read *log)
{
    struct broker_shard *broker = ((struct hosted_read *)log)->hosted->broker;

    broker->reads.count--;
    broker->reads.job_count--;
    hosted_unblock(broker);
    start_read_jobs(broker);
    hosted_read_done(log);
}

enum pyr_err hosted_read(struct hosted_partition *hosted,
                         const struct log_read *wanted,
                         hosted_read_fn done,
                         struct pyr_error *reterr)
{
    struct broker_shard *broker = hosted->broker;
    struct hosted_read *read = io_alloc(broker->io, sizeof *read, alignof(struct hosted_read));
    if (!read) {
        struct segment_view view = wanted->view;
        segment_log_view_release(hosted->partition->segments, &view);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading log '%s'", hosted->name);
    }
    *read = (struct hosted_read){.log = *wanted, .hosted = hosted, .done = done};
    read->log.reader.buffer_bytes_min = wanted->want.bytes_max + BLOCK_BYTES;
    read->log.done = read_job_done;
    hosted_pin(hosted);
    if (log_read_try_inline(&read->log)) {
        hosted_read_done(&read->log);
        return PYR_OK;
    }
    broker->reads.count++;
    if (broker->reads.first) {
        broker->reads.last->next = read;
    } else {
        broker->reads.first = read;
    }
    broker->reads.last = read;
    start_read_jobs(broker);
    return PYR_OK;
}
