/* SPDX-License-Identifier: Apache-2.0 */
#include "share/partition.h"

#include <inttypes.h>
#include <stdckdint.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "base/varint.h"
#include "io/budget.h"
#include "io/grow.h"

/* A stored run ends with one byte that holds its state and its delivery count. */
enum { STATE_SHIFT = 5, COUNT_MASK = (1 << STATE_SHIFT) - 1 };

enum { RUNS_MIN = 8 };

/* -- Changes -- */

static bool is_archiving(struct share_run run)
{
    return run.state == RUN_REJECTED || run.state == RUN_EXHAUSTED;
}

static bool is_available(struct share_run run)
{
    return (run.state == RUN_AVAILABLE && run.deadline_ns == 0) || /* SHR-1 */
           (run.state == RUN_ACQUIRED && MUTANT(share_acquired_twice));
}

static struct share_change change_begin(struct share_partition *share)
{
    return (struct share_change){.old = share,
                                 .next = {.io = share->io,
                                          .account = share->account,
                                          .rules = share->rules,
                                          .events = share->events,
                                          .sequence = share->sequence,
                                          .start = share->start,
                                          .end = share->start,
                                          .available = share->start,
                                          .expiry_ns = UINT64_MAX}};
}

/* Return the old state of the next offsets, up to @end at most. */
static struct share_run change_peek(struct share_change *change, int64_t end)
{
    const struct share_partition *old = change->old;

    while (change->index < old->run_count && old->runs[change->index].end <= change->next.end) {
        change->index++;
    }
    struct share_run run =
        change->index < old->run_count ? old->runs[change->index] : (struct share_run){.end = end};
    run.end = MIN(run.end, end);
    return run;
}

/* Give the next offsets the state of @run. */
static void change_put(struct share_change *change, struct share_run run)
{
    struct share_partition *next = &change->next;
    struct share_run *last = next->run_count > 0 ? &next->runs[next->run_count - 1] : nullptr;
    int64_t count = run.end - next->end;
    ASSERT(count > 0);

    if (next->available == next->end && !is_available(run)) {
        next->available = run.end;
    }
    next->end = run.end;
    if (run.state == RUN_FINISHED && !last && !change->has_failed) {
        next->start = run.end;
        return;
    }
    next->finished_count += run.state == RUN_FINISHED ? count : 0;
    next->archiving_count += is_archiving(run) ? count : 0;
    next->acquired_count += run.state == RUN_ACQUIRED ? count : 0;
    if (run.deadline_ns > 0) {
        next->expiry_ns = MIN(next->expiry_ns, run.deadline_ns);
    }
    if (last && last->state == run.state && last->delivery_count == run.delivery_count &&
        last->owner == run.owner && last->deadline_ns == run.deadline_ns) {
        last->end = run.end;
    } else if (IO_RESERVE(next->io, &next->runs, &next->run_capacity,
                          MAX(next->run_count + 1, RUNS_MIN))) {
        next->runs[next->run_count++] = run;
    } else {
        change->has_failed = true;
    }
}

/* Move the offsets of @run to @state, which is finished or archiving. */
static void change_move(struct share_change *change,
                        struct share_run run,
                        enum share_run_state state)
{
    const struct share_rules *rules = &change->next.rules;

    run = (struct share_run){.end = run.end, .state = state, .delivery_count = run.delivery_count};
    if (state == RUN_FINISHED || (is_archiving(run) && !rules->has_dead_letters)) {
        run = (struct share_run){.end = run.end, .state = RUN_FINISHED};
    }
    change->next.sequence = change->old->sequence + 1;
    change_put(change, run);
}

/* End the failed delivery of the acquired @run. */
static void change_release(struct share_change *change, struct share_run run, uint64_t now_ns)
{
    const struct share_rules *rules = &change->next.rules;
    uint64_t delay_ns = rules->backoff_ns;

    if (run.delivery_count >= rules->delivery_limit) {
        change_move(change, run, RUN_EXHAUSTED);
        return;
    }
    for (int count = 1; count < run.delivery_count; count++) {
        delay_ns = MIN(2 * delay_ns, rules->backoff_ns_max);
    }
    change->next.sequence = change->old->sequence + 1;
    change_put(change, (struct share_run){.end = run.end,
                                          .deadline_ns = delay_ns > 0 ? now_ns + delay_ns : 0,
                                          .state = RUN_AVAILABLE,
                                          .delivery_count = run.delivery_count});
}

/* Leave the offsets up to @end as they are. */
static void change_keep(struct share_change *change, int64_t end)
{
    while (change->next.end < end) {
        change_put(change, change_peek(change, end));
    }
}

/* Finish the available offsets up to @end. */
static void change_skip(struct share_change *change, int64_t end)
{
    while (change->next.end < end) {
        const struct share_run run = change_peek(change, end);
        if (run.state == RUN_AVAILABLE) {
            change_move(change, run, RUN_FINISHED);
        } else {
            change_put(change, run);
        }
    }
}

static int64_t charged_bytes(const struct share_partition *share)
{
    return (int64_t)((MAX(share->run_capacity, SHARE_RUNS_FREE) - SHARE_RUNS_FREE) *
                     sizeof *share->runs);
}

/* Return whether the change took effect. */
static bool change_end(struct share_change *change, bool commits)
{
    struct share_partition *old = change->old;
    struct share_partition *next = &change->next;

    change_keep(change, old->end);
    int64_t added = charged_bytes(next) - charged_bytes(old);
    if (!commits || change->has_failed ||
        (added > 0 && !budget_admits(old->io, old->account, MEMORY_SHARE_STATE, (uint64_t)added))) {
        io_free(next->io, next->runs);
        return false;
    }
    budget_charge(old->io, old->account, MEMORY_SHARE_STATE, added);
    io_free(old->io, old->runs);
    *old = *next;
    return true;
}

void share_partition_clear(struct share_partition *share)
{
    budget_charge(share->io, share->account, MEMORY_SHARE_STATE, -charged_bytes(share));
    io_free(share->io, share->runs);
    *share = change_begin(share).next;
}

/* -- The stored form -- */

/* Replace @run by the one that follows it in @runs. Return false if there is no valid one. */
static bool decode_run(struct bytes *runs, struct share_run *run)
{
    int64_t count = 0;
    int64_t end = 0;
    size_t bytes = varint_get64(*runs, &count);

    if (bytes == 0 || bytes == runs->count || count <= 0 || ckd_add(&end, run->end, count)) {
        return false;
    }
    int state = runs->data[bytes] >> STATE_SHIFT;
    if (state == RUN_ACQUIRED || state > RUN_EXHAUSTED) {
        return false;
    }
    *run = (struct share_run){.end = end,
                              .state = (enum share_run_state)state,
                              .delivery_count = runs->data[bytes] & COUNT_MASK};
    *runs = bytes_after(*runs, bytes + 1);
    return true;
}

bool share_runs_check(int64_t start, struct bytes runs, bool *ret_has_archiving)
{
    struct share_run run = {.end = start};
    bool is_valid = start >= 0;
    bool has_archiving = false;

    while (is_valid && runs.count > 0) {
        /* Only the last run can extend past the window, and only if it is finished. */
        is_valid = decode_run(&runs, &run) && (run.end - start <= SHARE_WINDOW_MAX ||
                                               (run.state == RUN_FINISHED && runs.count == 0));
        has_archiving |= is_archiving(run);
    }
    *ret_has_archiving = has_archiving;
    return is_valid;
}

bool share_partition_load(struct share_partition *share,
                          int64_t start,
                          struct bytes runs,
                          int64_t log_end)
{
    ASSERT(share->run_count == 0);

    share->start = share->end = MIN(start, log_end);
    struct share_change change = change_begin(share);
    struct share_run run = {.end = start};
    while (decode_run(&runs, &run) && change.next.end < log_end) {
        struct share_run kept = run;
        kept.end = MIN(run.end, log_end);
        change_put(&change, kept);
    }
    change.next.sequence += run.end > log_end;
    return change_end(&change, true);
}

static uint8_t stored_state(struct share_run run)
{
    /* The count of an acquired record leaves out the current delivery, which a new leader repeats.
     */
    return (uint8_t)(run.state == RUN_ACQUIRED ? run.delivery_count - 1U
                                               : run.state << STATE_SHIFT | run.delivery_count);
}

struct bytes share_partition_encode(const struct share_partition *share, uint8_t *memory)
{
    int64_t first = share->start;
    size_t bytes = 0;

    for (size_t index = 0; index < share->run_count; index++) {
        uint8_t state = stored_state(share->runs[index]);
        uint8_t next = index + 1 < share->run_count ? stored_state(share->runs[index + 1]) : 0;
        if (state != next) {
            ASSERT(bytes + VARINT64_BYTES_MAX < SHARE_RUNS_BYTES_MAX);
            bytes += varint_put(memory + bytes, share->runs[index].end - first);
            memory[bytes++] = state;
            first = share->runs[index].end;
        }
    }
    return (struct bytes){memory, bytes};
}

/* -- Acquiring -- */

bool share_partition_is_full(const struct share_partition *share)
{
    return share->available == share->end &&
           share->end - share->start >= MIN(share->rules.locks_max, SHARE_WINDOW_MAX);
}

void share_acquisition_begin(struct share_acquisition *acquisition,
                             struct share_partition *share,
                             int64_t offset)
{
    ASSERT(offset <= share->end);

    acquisition->change = change_begin(share);
    change_keep(&acquisition->change, offset);
}

/* Lock the available @run. A record that keeps failing may be what crashes its consumers, so it is
 * delivered with ever fewer others, and alone the last time. */
static void acquire_run(struct share_acquisition *acquisition, struct share_run run)
{
    struct share_change *change = &acquisition->change;
    int64_t limit = change->next.rules.delivery_limit;
    int64_t halvings = run.delivery_count - MAX(2, (limit + 1) / 2) + 1;
    int64_t first = change->next.end;
    int64_t count = run.end - first;

    if (halvings > 0) {
        acquisition->is_full = true;
        if (acquisition->record_count > 0) {
            return;
        }
        count = run.delivery_count >= limit - 1 ? 1 : MAX(count >> halvings, 1);
    }
    if (acquisition->is_exact && count >= acquisition->records_max - acquisition->record_count) {
        count = acquisition->records_max - acquisition->record_count;
        acquisition->is_full = true;
    }
    run = (struct share_run){.end = first + count,
                             .owner = acquisition->caller.owner,
                             .deadline_ns = acquisition->caller.now_ns + change->next.rules.lock_ns,
                             .state = RUN_ACQUIRED,
                             .delivery_count = (uint8_t)MIN(run.delivery_count + 1, COUNT_MASK)};
    change_put(change, run);
    change->next.events.acquired += (uint64_t)count;
    acquisition->record_count += count;

    struct share_range *range = acquisition->ranges + acquisition->range_count;
    if (acquisition->range_count > 0 && range[-1].last + 1 == first &&
        range[-1].delivery_count == run.delivery_count) {
        range[-1].last = run.end - 1;
    } else {
        *range = (struct share_range){first, run.end - 1, run.delivery_count};
        acquisition->range_count++;
    }
}

bool share_acquisition_add(struct share_acquisition *acquisition, int64_t first, int64_t end)
{
    struct share_change *change = &acquisition->change;
    const struct share_partition *next = &change->next;
    int64_t count_before = acquisition->record_count;

    if (acquisition->is_full) {
        return false;
    }
    change_skip(change, first);
    /* Records that are in flight can be delivered again even if they are beyond the lock limit. */
    int64_t in_flight = change->old->end - next->start;
    int64_t window = MAX(next->rules.locks_max, in_flight);
    if (!acquisition->is_exact && MAX(next->end - next->start, in_flight) < window) {
        window = SHARE_WINDOW_MAX;
    }
    int64_t limit = next->start + MIN(end - next->start, MIN(window, SHARE_WINDOW_MAX));

    acquisition->is_full = count_before >= acquisition->records_max;
    while (next->end < limit && !acquisition->is_full) {
        const struct share_run run = change_peek(change, limit);
        if (is_available(run)) {
            acquire_run(acquisition, run);
        } else {
            change_put(change, run);
        }
    }
    acquisition->is_full |= limit < end;
    return acquisition->record_count > count_before;
}

bool share_acquisition_end(struct share_acquisition *acquisition, bool commits)
{
    return change_end(&acquisition->change, commits);
}

void share_partition_trim(struct share_partition *share, int64_t log_start)
{
    if (share->available < log_start) {
        struct share_change change = change_begin(share);
        change_skip(&change, log_start);
        (void)change_end(&change, true);
    }
}

/* -- Acknowledging -- */

void share_partition_release(struct share_partition *share, struct share_caller caller)
{
    if (caller.owner == 0 && share->expiry_ns > caller.now_ns) {
        return;
    }
    struct share_change change = change_begin(share);
    struct share_events *events = &change.next.events;

    for (size_t index = 0; index < share->run_count; index++) {
        struct share_run run = share->runs[index];
        bool is_expired = run.deadline_ns <= caller.now_ns;
        if (run.state == RUN_ACQUIRED && (is_expired || run.owner == caller.owner)) {
            *(is_expired ? &events->expired : &events->released) +=
                (uint64_t)(run.end - change.next.end);
            change_release(&change, run, caller.now_ns);
            continue;
        }
        if (is_expired) {
            run.deadline_ns = 0; /* Any delay before the run's redelivery is over. */
        }
        change_put(&change, run);
    }
    (void)change_end(&change, true);
}

/* Return what is wrong with @ack, which follows an acknowledgement of @previous, or NULL. */
static const char *ack_fault(const struct share_ack *ack, int64_t previous, bool may_renew)
{
    if (ack->first <= previous || ack->first > ack->last) {
        return "the ranges must be in ascending order, and must not overlap";
    }
    if (ack->type_count != 1 && ack->last - ack->first != (int64_t)ack->type_count - 1) {
        return "an offset range needs one acknowledge type, or one for each offset";
    }
    for (uint32_t index = 0; index < ack->type_count; index++) {
        if (ack->types[index] < 0 || ack->types[index] > (may_renew ? SHARE_RENEW : SHARE_REJECT)) {
            return "the type must be 0 to 3, or 4 (renew) in a request that sets IsRenewAck";
        }
    }
    return nullptr;
}

enum pyr_err share_acks_check(const struct share_ack *acks,
                              uint32_t count,
                              bool may_renew,
                              struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < count; index++) {
        const char *fault =
            ack_fault(&acks[index], index > 0 ? acks[index - 1].last : -1, may_renew);
        if (fault) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "invalid acknowledgement of offsets %" PRId64 " to %" PRId64 ": %s",
                           acks[index].first, acks[index].last, fault);
        }
    }
    return PYR_OK;
}

static void acknowledge_run(struct share_change *change,
                            struct share_run run,
                            int8_t type,
                            uint64_t now_ns)
{
    struct share_events *events = &change->next.events;
    uint64_t count = (uint64_t)(run.end - change->next.end);

    if (type == SHARE_RENEW) {
        run.deadline_ns = now_ns + change->next.rules.lock_ns;
        change_put(change, run);
    } else if (type == SHARE_RELEASE) {
        events->released += count;
        change_release(change, run, now_ns);
    } else if (type == SHARE_REJECT) {
        events->rejected += count;
        change_move(change, run, RUN_REJECTED);
    } else {
        events->accepted += type == SHARE_ACCEPT ? count : 0;
        change_move(change, run, RUN_FINISHED);
    }
}

static enum pyr_err acknowledge_range(struct share_change *change,
                                      struct share_caller caller,
                                      const struct share_ack *ack,
                                      struct pyr_error *reterr)
{
    const struct share_partition *old = change->old;

    if (old->run_count > 0 && ack->first < old->end && ack->last >= old->end) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot acknowledge offset %" PRId64 ", which has not been delivered",
                       ack->last);
    }
    change_keep(change, ack->first);
    while (change->next.end <= ack->last) {
        int64_t offset = change->next.end;
        int64_t last = ack->type_count == 1 ? ack->last : offset;
        const struct share_run run = change_peek(change, MIN(last, old->end - 1) + 1);
        if (run.owner != caller.owner || run.deadline_ns <= caller.now_ns) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "the member does not hold offset %" PRId64
                           ": its lock has expired, or it is already acknowledged",
                           offset);
        }
        acknowledge_run(change, run, ack->types[ack->type_count == 1 ? 0 : offset - ack->first],
                        caller.now_ns);
    }
    return PYR_OK;
}

enum pyr_err share_partition_acknowledge(struct share_partition *share,
                                         struct share_caller caller,
                                         const struct share_ack *acks,
                                         uint32_t count,
                                         struct pyr_error *reterr)
{
    struct share_change change = change_begin(share);
    enum pyr_err err = PYR_OK;

    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        err = acknowledge_range(&change, caller, &acks[index], reterr);
    }
    if (!change_end(&change, err == PYR_OK) && err == PYR_OK) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for records in flight; retry");
    }
    return err;
}

/* -- Dead letters -- */

uint32_t share_partition_list_archiving(const struct share_partition *share,
                                        struct dead_letter *ret_records,
                                        uint32_t count_max)
{
    int64_t offset = share->start;
    uint32_t count = 0;

    for (size_t index = 0; index < share->run_count; index++) {
        const struct share_run run = share->runs[index];
        for (; is_archiving(run) && offset < run.end && count < count_max; offset++) {
            ret_records[count++] =
                (struct dead_letter){offset, run.delivery_count, run.state == RUN_REJECTED};
        }
        offset = run.end;
    }
    return count;
}

void share_partition_archive(struct share_partition *share,
                             const struct dead_letter *records,
                             uint32_t count)
{
    struct share_change change = change_begin(share);

    for (uint32_t index = 0; index < count; index++) {
        change_keep(&change, records[index].offset);
        const struct share_run run = change_peek(&change, records[index].offset + 1);
        ASSERT(is_archiving(run));
        change_move(&change, run, RUN_FINISHED);
    }
    (void)change_end(&change, true);
}
