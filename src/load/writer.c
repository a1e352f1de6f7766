/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A writer thread: builds self-verifying records, appends them, and on each acknowledgement records
 * the latency and writes a line to the acknowledgement log.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "load/workers.h"

enum { KEY_BYTES = 16 };

/* Values are copied from the filler at multiples of a cache line. */
#define FILLER_STEP  64
#define FILLER_STEPS 1024

/* Build @count records for @partition, scheduled at @begin_ns. Return the total size of their
 * values. */
static uint64_t records_make(struct load_member *member,
                             uint64_t count,
                             uint32_t partition,
                             uint64_t begin_ns)
{
    const struct load_options *options = member->crew->options;
    uint64_t bytes = 0;
    ASSERT(count <= (uint64_t)options->batch);

    for (uint64_t index = 0; index < count; index++) {
        uint64_t sequence = member->sequences[partition] + index;
        size_t record_bytes = (size_t)load_sizes_draw(&options->sizes, &member->prng);
        uint8_t *value = member->values + bytes;
        bytes += record_bytes;
        memcpy(value, member->crew->filler + sequence % FILLER_STEPS * FILLER_STEP, record_bytes);
        const struct load_record record = {
            .run = member->crew->board->run,
            .stream = (uint32_t)(member->number * options->partitions + partition),
            .sequence = sequence,
            .sent_ns = begin_ns,
        };
        load_record_put((struct bytes_mut){value, record_bytes}, &record);
        member->records[index] = (struct pyr_record){.value = value, .value_bytes = record_bytes};
        if (member->keys) {
            char *key = member->keys + index * KEY_BYTES;
            uint64_t drawn = prng_below(&member->prng, (uint64_t)options->keys);
            int key_bytes = snprintf(key, KEY_BYTES, "key-%010" PRIu64, drawn);
            member->records[index].key = key;
            member->records[index].key_bytes = (size_t)key_bytes;
        }
    }
    return bytes;
}

/* Write @ack to the acknowledgement log, if there is one. Return false on failure. */
static bool ack_tell(struct load_member *member, const struct ack *ack)
{
    int fd = member->crew->ack_fd;
    if (fd < 0) {
        return true;
    }
    char line[ACKS_LINE_BYTES_MAX];
    size_t bytes = acks_line(ack, line);
    ASSERT(bytes > 0);
    ssize_t written = write(fd, line, bytes);
    if (written == (ssize_t)bytes) {
        return true;
    }
    struct pyr_error error;
    (void)err_set_errno(&error, written < 0 ? errno : ENOSPC, "write to the ack file");
    board_fail(member->crew->board, &error);
    return false;
}

/* Handle the acknowledgement of an append. */
static bool append_done(struct load_member *member, struct crew_pending *pending, uint64_t now_ns)
{
    struct ack *ack = &pending->ack;
    ASSERT(member->acked[pending->append.partition] == ack->sequence);

    ack->offset = pending->append.offset;
    board_note(member->lane, ack->count, pending->bytes, pending->begin_ns, now_ns);
    if (!ack_tell(member, ack)) {
        return false;
    }
    member->acked[pending->append.partition] = ack->sequence + ack->count;
    return true;
}

/* Handle a failed append, and count the @appends in flight as abandoned. */
static void append_fail(struct load_member *member,
                        uint64_t appends,
                        uint32_t partition,
                        struct pyr_error *error)
{
    (void)atomic_fetch_add(&member->crew->board->unanswered, (long long)appends);
    crew_fail(member, "append to", partition, error);
}

/* -- Appends in flight -- */

static struct crew_pending *pending_at(const struct load_member *member, uint64_t index)
{
    uint64_t places = (uint64_t)member->crew->options->async_max;
    ASSERT(places > 0);
    return &member->pending[index % places];
}

/* Wait up to @timeout_ns (negative: forever) for the oldest append in flight, then collect all that
 * are acknowledged. Return false after a failure. */
static bool pending_reap(struct load_member *member, int64_t timeout_ns)
{
    bool is_going = true;
    while (is_going && member->pending_first < member->pending_end) {
        struct load_target *target = member->crew->target;
        struct crew_pending *oldest = pending_at(member, member->pending_first);
        struct pyr_error error = {.code = PYR_OK};
        enum pyr_err err = target->ops->wait(target, &oldest->append, timeout_ns, &error);
        if (err == PYR_ERR_TIMEOUT) {
            return true;
        }
        if (err != PYR_OK) {
            append_fail(member, member->pending_end - member->pending_first,
                        oldest->append.partition, &error);
            return false;
        }
        is_going = append_done(member, oldest, load_now_ns());
        member->pending_first++;
        timeout_ns = 0; /* Do not wait for the others. */
    }
    ASSERT(member->pending_first <= member->pending_end);
    return is_going;
}

/* Wait until @due_ns, collecting acknowledgements as they arrive so that their latency is
 * accurate. */
static bool pending_wait_until(struct load_member *member, uint64_t due_ns)
{
    for (;;) {
        uint64_t now_ns = load_now_ns();
        ASSERT(now_ns > 0);
        if (now_ns >= due_ns || member->pending_first == member->pending_end ||
            crew_is_over(member)) {
            return true;
        }
        if (!pending_reap(member, (int64_t)(due_ns - now_ns))) {
            return false;
        }
    }
}

/* -- Appending -- */

/* Append @count records to @partition. @begin_ns is the scheduled time. */
static bool append_batch(struct load_member *member,
                         uint64_t count,
                         uint32_t partition,
                         uint64_t begin_ns)
{
    uint64_t bytes = records_make(member, count, partition, begin_ns);
    struct load_target *target = member->crew->target;
    const struct target_batch batch = {.lane = member->number,
                                       .partition = partition,
                                       .records = member->records,
                                       .count = count,
                                       .is_async = member->crew->options->async_max > 0};
    struct crew_pending pending = {
        .ack = {.run = member->crew->board->run,
                .stream =
                    (uint32_t)(member->number * member->crew->options->partitions + partition),
                .sequence = member->sequences[partition],
                .count = count},
        .begin_ns = begin_ns,
        .bytes = bytes,
    };
    struct pyr_error error;

    if (target->ops->append(target, &batch, &pending.append, &error) != PYR_OK) {
        append_fail(member, member->pending_end - member->pending_first + 1, partition, &error);
        return false;
    }
    member->sequences[partition] += count;
    if (!batch.is_async) {
        return append_done(member, &pending, load_now_ns());
    }
    *pending_at(member, member->pending_end) = pending;
    member->pending_end++;
    bool is_full =
        member->pending_end - member->pending_first == (uint64_t)member->crew->options->async_max;
    return is_full ? pending_reap(member, -1) : true;
}

/* Wait until the next append is scheduled. Return false if the run is over or has failed. */
static bool append_wait(struct load_member *member, uint64_t due_ns)
{
    if (member->crew->options->rate == 0) {
        return true;
    }
    bool is_going = pending_wait_until(member, due_ns);
    crew_sleep_until(member, due_ns);
    return is_going && !crew_is_over(member);
}

void crew_write(struct load_member *member)
{
    const struct load_options *options = member->crew->options;
    bool is_going = true;
    uint64_t count = crew_take(member);
    while (is_going && count > 0) {
        uint64_t due_ns = crew_due_ns(member);
        if (!append_wait(member, due_ns)) {
            break;
        }
        uint64_t partition = (member->round + member->number) % (uint64_t)options->partitions;
        is_going = append_batch(member, count, (uint32_t)partition, due_ns);
        member->round++;
        count = crew_take(member);
    }
    while (is_going && member->pending_first < member->pending_end) {
        is_going = pending_reap(member, -1);
    }
    ASSERT(!is_going || member->pending_first == member->pending_end);
}
