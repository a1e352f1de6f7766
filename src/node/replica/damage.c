/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/damage.h"

#include <inttypes.h>

#include "io/expiry_clock.h"
#include "node/internal.h"
#include "node/replica/lifecycle.h"
#include "node/service/settings.h"
#include "node/shard/event_log.h"
#include "node/shard/health.h"

/* For how long the diagnostic command `pyralog why` warns that damaged records were dropped
 * automatically, which the setting storage.accept_loss allows. */
#define DROPPED_WARNING_MS (INT64_C(7) * 24 * 3600 * 1000)

/* A description of lost records for a log message, such as "3 records between offsets 10 and
 * 99". */
struct loss_text {
    char text[192];
};

static struct loss_text describe_loss(const struct segment_loss *loss)
{
    struct loss_text phrase = {""};
    struct strbuf text = strbuf_of(phrase.text, sizeof phrase.text);
    int64_t last = loss->end.value - 1;

    if (loss->margin_count == loss->record_count) {
        strbuf_format(
            &text,
            "offsets %" PRId64 " to %" PRId64
            " (a safety margin for the lost end of the WAL, which may have held no records)",
            loss->first.value, last);
    } else if (loss->margin_count > 0) {
        strbuf_format(&text,
                      "%s and a safety margin for the lost end of the WAL, between offsets %" PRId64
                      " and %" PRId64,
                      plural((uint64_t)(loss->record_count - loss->margin_count), "record").text,
                      loss->first.value, last);
    } else if (loss->record_count == 1) {
        strbuf_format(&text, "the record at offset %" PRId64, last);
    } else if (loss->record_count == loss->end.value - loss->first.value) {
        strbuf_format(&text, "the records at offsets %" PRId64 " to %" PRId64, loss->first.value,
                      last);
    } else {
        strbuf_format(&text, "%" PRId64 " records between offsets %" PRId64 " and %" PRId64,
                      loss->record_count, loss->first.value, last);
    }
    return phrase;
}

/* Return, for example, "2 transactions (producers 7, 12)". */
static struct loss_text describe_txns(const struct segment_txn_list *txns)
{
    struct loss_text phrase = {""};
    struct strbuf text = strbuf_of(phrase.text, sizeof phrase.text);

    strbuf_format(&text, "%s (producer%s", plural(txns->count, "transaction").text,
                  txns->count == 1 ? "" : "s");
    for (uint32_t index = 0; index < MIN(txns->count, COUNT_OF(txns->producers)); index++) {
        strbuf_format(&text, "%s %" PRId64, index > 0 ? "," : "", txns->producers[index]);
    }
    strbuf_put(&text, txns->count > COUNT_OF(txns->producers) ? " and more)" : ")");
    return phrase;
}

/* -- Dropping damaged records -- */

/* Check that the topic of @hosted is one whose damaged records may be dropped. */
static enum pyr_err check_topic(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    /* If the dropped record had revoked a permission, the user would get that permission back. */
    if (hosted_is_metadata(hosted)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s' holds the cluster's metadata, so none of its records may be "
                       "dropped; restore a backup into a new cluster",
                       hosted->name);
    }
    return PYR_OK;
}

/* Check that this node may drop the records of the local replica @hosted that are corrupt on disk.
 * Errors include those of replica_check_loss(). */
static enum pyr_err check_loss(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (!replica_may_drop_loss(hosted->replica)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node does not lead log '%s'",
                       hosted->name);
    }
    TRY(replica_check_loss(hosted->replica, reterr));
    if (replica_loss(hosted->replica)->record_count == 0) {
        return PYR_OK;
    }
    TRY(check_topic(hosted, reterr));
    if (!features_allow_loss(hosted)) {
        return err_set(reterr, PYR_ERR_BUSY, "the open transactions of log '%s' are being aborted",
                       hosted->name);
    }
    return PYR_OK;
}

/* Give up the records that check_loss() has allowed, once @hosted is the sole replica. */
static enum pyr_err accept_loss(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    TRY(salvage_isolate(hosted, reterr));
    return replica_accept_loss(hosted->replica, reterr);
}

void damage_accept_by_setting(struct hosted_partition *hosted)
{
    /* Only an operator may give up offsets, transactions or schemas. */
    bool is_own = own_topic_by_log_name(hosted->name) != OWN_TOPIC_NONE;

    if (!is_own && service_setting(hosted->broker, CLUSTER_CONFIG_ACCEPT_LOSS) &&
        check_loss(hosted, nullptr) == PYR_OK) {
        IGNORE_ERROR(accept_loss(hosted, nullptr), "the next report of the loss tries again");
    }
}

static void put_loss(struct wire_accept_loss_response *response,
                     const struct hosted_partition *hosted,
                     const struct segment_loss *loss)
{
    response->record_count = loss->record_count;
    response->margin_count = loss->margin_count;
    response->first = loss->first.value;
    response->end = loss->end.value;
    response->may_abort = replica_loss_may_abort(hosted->replica);
}

/* Return whether the operator's command must go on, after a request that has ended with @err. It
 * is done only when the partition has a write quorum of copies again. */
static bool is_unfinished(const struct hosted_partition *hosted, enum pyr_err err)
{
    return err != PYR_ERR_NOT_FOUND || hosted->salvage.target;
}

void accept_loss_start(struct hosted_partition *hosted, struct op *op)
{
    struct wire_accept_loss_response *response =
        &((struct message_op *)op)->result.accept_loss_response;
    struct pyr_error error;

    if (((struct message_op *)op)->args.accept_loss.checks_log && !op->is_dry_run) {
        replica_recheck_log(hosted->replica);
    }
    enum pyr_err err = check_loss(hosted, &error);
    if (err == PYR_OK && op->is_dry_run) {
        const struct segment_damage_summary damage = replica_damage(hosted->replica);
        put_loss(response, hosted, &damage.loss);
        op_complete(hosted->broker, op, STATUS_OK);
        return;
    }
    if (err == PYR_OK) {
        err = accept_loss(hosted, &error);
    }
    if (err == PYR_OK) {
        put_loss(response, hosted, replica_loss(hosted->replica));
    } else if (err != PYR_ERR_BUSY && err != PYR_ERR_NOT_FOUND) {
        op_fail(hosted->broker, op, &error, hosted_leader(hosted));
        return;
    }
    response->is_damaged = is_unfinished(hosted, err);
    op_complete(hosted->broker, op, STATUS_OK);
}

/* -- Replacing damaged records from a backup -- */

static void list_ranges(const struct segment_loss_ranges *ranges,
                        struct op *op,
                        struct wire_fill_loss_response *response)
{
    struct wire_damaged_range *rows = region_alloc(&op->results, ranges->count, sizeof *rows);

    for (uint32_t index = 0; rows && index < ranges->count; index++) {
        rows[response->range_count++] =
            (struct wire_damaged_range){.first = ranges->rows[index].first.value,
                                        .end = ranges->rows[index].end.value};
    }
    response->ranges = rows;
}

void fill_loss_start(struct hosted_partition *hosted, struct op *op)
{
    const struct wire_fill_loss *request = &((struct message_op *)op)->args.fill_loss;
    struct wire_fill_loss_response *response =
        &((struct message_op *)op)->result.fill_loss_response;
    struct pyr_error error;

    if (service_setting(hosted->broker, CLUSTER_CONFIG_ACCEPT_LOSS)) {
        op_fail_as(hosted->broker, op, STATUS_INVALID_REQUEST,
                   "storage.accept_loss would drop the damaged records before they are filled in; "
                   "first run 'pyralog config set storage.accept_loss=false'");
        return;
    }
    if (request->checks_log && replica_may_drop_loss(hosted->replica)) {
        replica_recheck_log(hosted->replica);
        replica_check_log(hosted->replica);
    }
    enum pyr_err err = check_loss(hosted, &error);
    if (err == PYR_OK) {
        err = replica_check_fill(hosted->replica, &error);
    }
    bool has_copies = request->batches.count > 0;
    if (err == PYR_OK && has_copies) {
        err = salvage_isolate(hosted, &error);
    }
    if (err == PYR_OK && has_copies) {
        const struct fill_part part = {.batches = request->batches,
                                       .position = request->position,
                                       .has_more = request->has_more,
                                       .lost_max = MAX(request->lost_max, 0)};
        err = replica_fill_loss(hosted->replica, &part, &error);
    }
    if (err != PYR_OK && err != PYR_ERR_BUSY && err != PYR_ERR_NOT_FOUND) {
        op_fail(hosted->broker, op, &error, hosted_leader(hosted));
        return;
    }
    const struct segment_loss_ranges *ranges = replica_loss_ranges(hosted->replica);
    response->has_taken_batches = err == PYR_OK && has_copies;
    if (ranges && err == PYR_OK) {
        list_ranges(ranges, op, response);
    }
    response->is_damaged = is_unfinished(hosted, err);
    op_complete(hosted->broker, op, STATUS_OK);
}

/* -- Reporting -- */

static void record_problem(struct hosted_partition *hosted,
                           enum problem_cause cause,
                           const char *text)
{
    health_on_damage(hosted->broker, &hosted->id, cause, text);
    broker_log_error(hosted->broker, "log_damaged", "log '%s': %s%s", hosted->name, text,
                     cause == CAUSE_LOSS ? "; see 'pyralog topic accept-loss --help'" : "");
}

/* Return what the loss of @replica prevents besides reads, as the end of a sentence. */
static const char *describe_effect(const struct replica *replica)
{
    if (!replica_has_state(replica)) {
        return "; most writes fail meanwhile";
    }
    return replica_loss_holds_transactions(replica) ? "; its transactions cannot end meanwhile"
                                                    : "";
}

static void report_loss(struct hosted_partition *hosted,
                        const struct segment_damage_summary *damage)
{
    bool is_margin = damage->loss.margin_count == damage->loss.record_count;
    struct pyr_error problem;
    struct pyr_error obstacle;

    err_fill(&problem, PYR_ERR_CORRUPT, "cannot read %s%s%s%s%s", describe_loss(&damage->loss).text,
             is_margin ? "" : ", and there is no other copy",
             damage->check_offset >= 0 ? "; it is still checking the rest of the log" : "",
             describe_effect(hosted->replica),
             replica_loss_may_abort(hosted->replica)
                 ? "; accepting the loss also aborts any transaction whose outcome is there"
                 : "");
    if (check_topic(hosted, &obstacle) != PYR_OK) {
        err_wrap(&obstacle, "%s", problem.message);
        record_problem(hosted, CAUSE_UNKNOWN, obstacle.message);
        return;
    }
    record_problem(hosted, CAUSE_LOSS, problem.message);
    damage_accept_by_setting(hosted);
}

static void report_unrepaired(struct hosted_partition *hosted)
{
    const struct segment_damage_summary damage = replica_damage(hosted->replica);
    struct pyr_error obstacle;

    enum pyr_err err = replica_check_loss(hosted->replica, &obstacle);
    bool is_harmless =
        err == PYR_OK && damage.loss.record_count == 0 && !hosted_is_metadata(hosted);
    if (is_harmless && replica_may_drop_loss(hosted->replica)) {
        /* Only internal entries are lost, but even those only a sole replica can drop. */
        IGNORE_ERROR(salvage_isolate(hosted, nullptr), "the next report of the loss tries again");
    }
    if (err == PYR_ERR_CORRUPT) {
        record_problem(hosted, CAUSE_UNKNOWN, obstacle.message);
    } else if (err == PYR_ERR_UNSUPPORTED || damage.loss.record_count == 0) {
        record_problem(
            hosted, CAUSE_UNKNOWN,
            "cannot repair corrupt or unreadable data on this disk: no reachable replica "
            "has an intact copy, or the disk did not store it; retrying");
    } else if (replica_may_drop_loss(hosted->replica)) {
        report_loss(hosted, &damage);
    } else {
        /* The leader lacks an intact copy of the same records and reports that itself, so clear the
         * error on this follower. */
        health_on_job(hosted->broker, &hosted->id, ACTIVITY_REPAIR, nullptr);
    }
}

static void report_repair(struct hosted_partition *hosted, const struct logged_events *logged)
{
    const struct replica_counts *counts = replica_counts(hosted->replica);
    struct broker_shard *broker = hosted->broker;

    if (broker->counters) {
        broker->counters->repairs += counts->repairs - logged->repairs;
    }
    if (counts->losses == logged->losses) {
        broker_log_warning(broker, "log_repaired",
                           "log '%s': corrupt data on this disk was repaired from an intact copy; "
                           "replace the disk if this happens again",
                           hosted->name);
        return;
    }
    if (broker->counters) {
        broker->counters->lost_records +=
            (uint64_t)(counts->last_loss.record_count - counts->last_loss.margin_count);
    }
    broker_log_error(broker, "records_lost",
                     "log '%s': dropped %s, because the loss was accepted; any damaged bytes that "
                     "could be read are in the log's quarantine directory",
                     hosted->name, describe_loss(&counts->last_loss).text);
    if (counts->last_txns.aborted.count > 0) {
        broker_log_error(broker, "transactions_lost",
                         "log '%s': aborted %s here, because the outcome may have been among the "
                         "lost records; other partitions may have the rest committed",
                         hosted->name, describe_txns(&counts->last_txns.aborted).text);
    }
    if (counts->last_txns.committed.count > 0) {
        broker_log_error(broker, "transactions_incomplete",
                         "log '%s': the lost records may have been part of %s; the rest stays "
                         "committed; 'pyralog txn list' shows the transactional id of a producer",
                         hosted->name, describe_txns(&counts->last_txns.committed).text);
    }
}

static void report_lost_end(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    const char *cause =
        "The WALs of too many nodes were damaged, so also check the last changes to "
        "topics, users, ACLs and schemas.";

    broker_log_error(broker, "wal_lost", "log '%s' may have lost its last records. %s",
                     hosted->name, cause);
    health_warn(broker, "wal_lost", cause, broker->now_ns + WAL_LOST_WARNING_NS);
}

static void report_lost_state(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    char text[PYR_ERROR_MESSAGE_MAX];

    (void)snprintf(text, sizeof text, "log '%s' has no usable copy of replica.state", hosted->name);
    broker_log_error(broker, "producer_state_lost",
                     "%s, so it may have lost its fencing token and the state of its producers; "
                     "stop any writer that was fenced, and restart the others",
                     text);
    health_warn(broker, "producer_state_lost", text, broker->now_ns + WAL_LOST_WARNING_NS);
}

/* Warn if corrupt records of the local replica @hosted were recently dropped automatically, as the
 * setting storage.accept_loss allows. No operator has confirmed that, so it could go unnoticed. The
 * warning also covers records that were dropped before the last restart. */
static void report_dropped(struct hosted_partition *hosted, struct logged_events *logged)
{
    struct broker_shard *broker = hosted->broker;
    int64_t loss_ms = replica_last_loss_ms(hosted->replica);
    char text[PYR_ERROR_MESSAGE_MAX];

    if (loss_ms == logged->loss_ms || !service_setting(broker, CLUSTER_CONFIG_ACCEPT_LOSS) ||
        own_topic_by_log_name(hosted->name) != OWN_TOPIC_NONE) {
        return;
    }
    logged->loss_ms = loss_ms;
    int64_t left_ms = loss_ms + DROPPED_WARNING_MS - expiry_clock_now_ms(broker->io);
    if (left_ms > 0) {
        (void)snprintf(text, sizeof text,
                       "Records of %s were damaged on disk, and there was no other copy.",
                       hosted->name);
        health_warn(broker, "records_dropped", text,
                    broker->now_ns + ((uint64_t)left_ms * NS_PER_MS));
    }
}

/* Log the files in quarantine at each start, and whenever there are more. */
static void report_quarantine(struct hosted_partition *hosted, struct logged_events *logged)
{
    uint64_t count = replica_quarantined_files(hosted->replica);
    uint32_t stale_count = replica_stale_segments(hosted->replica);

    if (stale_count > 0 && logged->quarantined == 0) {
        broker_log_warning(hosted->broker, "quarantined",
                           "log '%s': rejected %s that may be from before a compaction or an "
                           "accepted loss, because deleted keys and aborted records could return",
                           hosted->name, plural(stale_count, "segment").text);
    }
    if (count > logged->quarantined) {
        broker_log_warning(hosted->broker, "quarantined",
                           "log '%s' has %s in its quarantine directory, which Pyralog never "
                           "deletes; inspect the contents, and then delete them",
                           hosted->name, plural(count, "file").text);
    }
    logged->quarantined = count;
}

void damage_report(struct hosted_partition *hosted, struct logged_events *logged)
{
    const struct replica_counts *counts = replica_counts(hosted->replica);
    ASSERT(counts->repairs >= logged->repairs);

    if (counts->lost_ends > logged->lost_ends) {
        logged->lost_ends = counts->lost_ends;
        report_lost_end(hosted);
    }
    if (counts->states_lost > logged->states_lost) {
        logged->states_lost = counts->states_lost;
        report_lost_state(hosted);
    }
    bool has_repaired = counts->repairs > logged->repairs || counts->installs > logged->installs ||
                        counts->gap_closures > logged->gap_closures;
    logged->gap_closures = counts->gap_closures;
    if (has_repaired && replica_damage(hosted->replica).loss.record_count == 0) {
        health_on_job(hosted->broker, &hosted->id, ACTIVITY_REPAIR, nullptr);
    }
    if (counts->repairs > logged->repairs) {
        report_repair(hosted, logged);
        logged->repairs = counts->repairs;
        logged->losses = counts->losses;
    }
    report_dropped(hosted, logged);
    report_quarantine(hosted, logged);
    if (counts->installs > logged->installs) {
        logged->installs = counts->installs;
        broker_log(hosted->broker, "segments_installed",
                   "log '%s': replaced whole segments with copies, because the records that this "
                   "replica lacked have been compacted, or could not be repaired in place",
                   hosted->name);
    }
    bool is_leader = replica_may_drop_loss(hosted->replica);
    bool inherits_loss =
        is_leader && !logged->was_leader && replica_damage(hosted->replica).loss.record_count > 0;
    logged->was_leader = is_leader;
    if (counts->repairs_failed > logged->failed_repairs || inherits_loss) {
        logged->failed_repairs = counts->repairs_failed;
        report_unrepaired(hosted);
    }
}
