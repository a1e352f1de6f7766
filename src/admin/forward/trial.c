/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the record that the target cluster refuses, stops its partition there, and tries it again
 * later.
 *
 * A broker refuses a whole batch, so at first all its records are suspects. A trial is a round that
 * sends only the first half of them. If that succeeds, the second half remains. Otherwise the
 * session ends, and the records that were refused this time remain. If a single record is refused,
 * its partition is stopped. Nothing else is in flight during a trial, so that its failure causes no
 * duplicates in other partitions.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/forward/forwarder.h"
#include "base/time_units.h"

/* Before retrying a record that the target cluster has refused, a partition waits for a tenth of
 * the time that it has been stuck, within these limits. The wait grows because each retry may send
 * a large record over a metered link. After a failed retry, all other stuck partitions also wait
 * for the minimum. */
enum { TRIAL_RETRY_MS_MIN = 10000, TRIAL_RETRY_MS_MAX = 3600000, TRIAL_RETRY_DIVISOR = 10 };

static bool has_suspects(const struct forward_partition *partition)
{
    return partition->suspects.first < partition->suspects.end;
}

static void schedule_retry(struct forwarder *forwarder, struct forward_partition *partition)
{
    uint64_t now_ns = forward_now_ns(forwarder);

    if (!partition->problem) {
        partition->stopped_ns = now_ns;
    }
    uint64_t pause_ns = (now_ns - partition->stopped_ns) / TRIAL_RETRY_DIVISOR;
    partition->retry_due_ns = now_ns + MIN(pause_ns, TRIAL_RETRY_MS_MAX * NS_PER_MS);
    forwarder->retry_due_ns = now_ns + (TRIAL_RETRY_MS_MIN * NS_PER_MS);
}

void trial_stop_partition(struct forwarder *forwarder,
                          struct forward_partition *partition,
                          int64_t offset,
                          const struct pyr_error *cause)
{
    const char *name = partition->topic->name;
    struct pyr_error notice;

    partition->suspects = (struct forward_range){offset, offset + 1};
    schedule_retry(forwarder, partition);
    if (forwarder->session.trial == partition) {
        forwarder->session.trial_end = offset;
    }

    err_fill(&notice, cause->code, "%s-%" PRIu32 " is stopped at offset %" PRId64 ": %s", name,
             partition->number, offset, cause->message);
    if (partition->problem && strcmp(partition->problem, notice.message) == 0) {
        return;
    }
    free(partition->problem);
    partition->problem = strdup(notice.message);
    ASSERT(partition->problem);
    forwarder->save_due_ns = 0;
    reporter_notify(&forwarder->reporter, NOTICE_FAILURE, &notice);
    forward_warn(
        forwarder,
        "%s-%" PRIu32
        " continues by itself once that cause is fixed; if the record itself is at fault, stop the "
        "forwarder and skip it with 'pyralog group reset %s %s-%" PRIu32 " --to=%" PRId64 "'",
        name, partition->number, forwarder->group_name, name, partition->number, offset + 1);
}

void trial_resume_partition(struct forwarder *forwarder, struct forward_partition *partition)
{
    if (partition->problem) {
        free(partition->problem);
        partition->problem = nullptr;
        forwarder->save_due_ns = 0;
        forward_warn(forwarder, "%s-%" PRIu32 " is no longer stopped", partition->topic->name,
                     partition->number);
    }
}

int64_t trial_limit(const struct forwarder *forwarder, const struct forward_partition *partition)
{
    const struct forward_session *session = &forwarder->session;

    if (session->trial) {
        return session->trial == partition ? session->trial_end : 0;
    }
    return has_suspects(partition) ? partition->suspects.first : INT64_MAX;
}

struct forward_partition *trial_find_due(const struct forwarder *forwarder)
{
    struct forward_partition *earliest = nullptr;

    for (size_t index = 0; index < forwarder->partition_count; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        bool is_at_suspects =
            has_suspects(partition) && partition->next.offset >= partition->suspects.first;
        if (!is_at_suspects || partition->is_exhausted || partition->topic->is_deleted ||
            partition->receipt != 0) {
            continue;
        }
        if (!partition->problem) {
            return partition;
        }
        if (!earliest || partition->retry_due_ns < earliest->retry_due_ns) {
            earliest = partition;
        }
    }
    if (!earliest ||
        forward_now_ns(forwarder) < MAX(forwarder->retry_due_ns, earliest->retry_due_ns)) {
        return nullptr;
    }
    return earliest;
}

void trial_judge(struct forwarder *forwarder)
{
    struct forward_partition *partition = forwarder->session.trial;

    forwarder->session.trial = nullptr;
    if (partition && partition->confirmed.offset > partition->suspects.first) {
        partition->suspects.first = partition->confirmed.offset;
        trial_resume_partition(forwarder, partition);
    }
}

void trial_start(struct forwarder *forwarder)
{
    struct forward_partition *partition = trial_find_due(forwarder);
    ASSERT(!forwarder->session.trial);

    if (partition) {
        int64_t count = (partition->suspects.end - partition->next.offset) / 2;
        forwarder->session.trial = partition;
        forwarder->session.trial_end = partition->next.offset + MAX(count, 1);
    }
}

/* Handle the records of @partition that the target cluster has refused. If it was a single record,
 * stop the partition there. Otherwise mark them all as suspects, to be narrowed down by retries. */
static void blame_refused_records(struct forwarder *forwarder, struct forward_partition *partition)
{
    const struct forward_flight *flight = &partition->flight;
    struct pyr_error cause;

    if (flight->refused_count == 1) {
        err_fill(&cause, PYR_ERR_DENIED, "the center refuses the record for '%s': %s",
                 partition->topic->center.name, forwarder->center.rd.err2str(flight->refusal));
        trial_stop_partition(forwarder, partition, flight->refused.first, &cause);
        return;
    }
    partition->suspects = flight->refused;
    trial_resume_partition(forwarder, partition);
    if (flight->refusal == RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE ||
        flight->refusal == RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE) {
        center_halve_batches(&forwarder->center);
    }
}

/* Handle a transaction that the target cluster has refused without naming a record, as it does if
 * an ACL is missing. In each partition of the transaction, mark the first unconfirmed record to be
 * retried alone. Return whether there was such a partition. */
static bool blame_transaction(struct forwarder *forwarder, const struct pyr_error *failure)
{
    bool has_blamed = false;

    for (size_t index = 0; index < forwarder->partition_count; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        int64_t offset = partition->confirmed.offset;
        if (!partition->flight.is_in_transaction) {
            continue;
        }
        has_blamed = true;
        if (forwarder->session.trial == partition) {
            trial_stop_partition(forwarder, partition, offset, failure);
        } else {
            partition->suspects = (struct forward_range){offset, offset + 1};
        }
    }
    return has_blamed;
}

/* Handle a timeout while @partition had a large record in flight. That record may have caused the
 * timeout, and would do so again after each reconnect, so mark it to be retried alone. If it was
 * already sent alone, stop forwarding the partition and return true. */
static bool blame_large_record(struct forwarder *forwarder, struct forward_partition *partition)
{
    const struct forward_flight *flight = &partition->flight;
    struct pyr_error cause;

    if (forwarder->session.trial != partition || flight->sent_count > 1) {
        partition->suspects =
            (struct forward_range){flight->large_offset, flight->large_offset + 1};
        return false;
    }
    err_fill(
        &cause, PYR_ERR_TIMEOUT,
        "the record has %s, and does not reach the center in time; the link may be too slow for it",
        format_bytes(flight->large_bytes).text);
    trial_stop_partition(forwarder, partition, flight->large_offset, &cause);
    return true;
}

bool trial_blame(struct forwarder *forwarder, const struct pyr_error *failure)
{
    bool has_blamed = false;
    bool is_silence = failure->code == PYR_ERR_TIMEOUT && !forwarder->has_site_failed;

    for (size_t index = 0; index < forwarder->partition_count; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        if (partition->flight.refused_count > 0) {
            blame_refused_records(forwarder, partition);
            has_blamed = true;
        } else if (is_silence && partition->flight.large_bytes > 0) {
            has_blamed |= blame_large_record(forwarder, partition);
        }
    }
    bool is_refusal = failure->code == PYR_ERR_DENIED && !forwarder->has_site_failed;
    return has_blamed || (is_refusal && blame_transaction(forwarder, failure));
}
