/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/health.h"

#include <inttypes.h>
#include <string.h>

#include "base/time_units.h"
#include "io/memory.h"
#include "node/internal.h"
#include "stats/metrics.h"

/* A series of failures is considered over after this long without another failure. */
#define QUIET_NS (8 * NS_PER_S)
/* Replaces QUIET_NS if there is also a sign of recovery, such as a success or a new leader. */
#define RECOVERED_NS (2 * NS_PER_S)
/* How long to remember that a request was refused, so that the client's next failed retry counts as
 * part of the same problem. */
#define REFUSAL_PAUSE_NS (90 * NS_PER_S)
/* How long to remember that a background job has failed once, while waiting for its next
 * attempt. */
#define JOB_RETRY_NS (3600 * NS_PER_S)

const struct log_id health_no_log = {{0}};

/* -- Series of failures -- */

static bool is_problem(const struct broker_shard *broker, const struct failure_series *series)
{
    if (series->awaits_retry && broker->now_ns >= series->expiry_ns) {
        return false;
    }
    if (series->cause == CAUSE_DISK_FULL) {
        /* The free space is an estimate, and the disk may stop counting as full at the next
         * measurement. The refused request is then the only sign that clients have failed. */
        return true;
    }
    return series->kind != FAILURE_WARNING &&
           series->last_ns - series->first_ns >= HEALTH_PROBLEM_NS;
}

static bool is_of_requests(const struct failure_series *series)
{
    return series->kind == FAILURE_STALL || series->kind == FAILURE_REFUSAL;
}

static struct failure_series *series_find(struct health *health,
                                          const struct log_id *log,
                                          const char *activity)
{
    for (uint32_t index = 0; index < health->count; index++) {
        struct failure_series *series = &health->series[index];
        if (log_id_equal(&series->log, log) && strcmp(series->activity, activity) == 0) {
            return series;
        }
    }
    return nullptr;
}

void health_record_failure(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity,
                           enum failure_kind kind,
                           enum problem_cause cause,
                           const char *error)
{
    struct health *health = &broker->health;
    struct failure_series *series = series_find(health, log, activity);
    uint64_t retry_ns = series ? 3 * (broker->now_ns - series->last_ns) : JOB_RETRY_NS;

    if (!series && health->count == HEALTH_SERIES_MAX) {
        /* The table of ongoing failures is full, so ignore this one. Little is lost: the failures
         * in the table will soon either stop or be reported as a problem. */
        return;
    }
    if (!series) {
        series = &health->series[health->count++];
        *series = (struct failure_series){*log, activity, .first_ns = broker->now_ns};
    }
    series->kind = kind;
    series->awaits_retry = false;
    series->cause = cause;
    series->last_ns = broker->now_ns;
    uint64_t quiet_ns = kind == FAILURE_JOB ? MAX(retry_ns, QUIET_NS) : QUIET_NS;
    series->expiry_ns = broker->now_ns + quiet_ns;
    string_copy(bytes_of_text(error), series->error, sizeof series->error);
}

void health_record_refusal(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity,
                           enum problem_cause cause,
                           const char *error)
{
    struct failure_series *series = series_find(&broker->health, log, activity);
    uint64_t pause_ns = series && series->awaits_retry ? broker->now_ns - series->last_ns : 0;

    health_record_failure(broker, log, activity, FAILURE_REFUSAL, cause, error);
    series = series_find(&broker->health, log, activity);
    if (series) {
        series->awaits_retry = true;
        series->pause_ns = MAX(pause_ns, series->pause_ns);
        series->expiry_ns = broker->now_ns + MAX(series->pause_ns * 3 / 2, QUIET_NS);
    }
}

void health_record_success(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity)
{
    struct failure_series *series = series_find(&broker->health, log, activity);

    if (!series) {
        return;
    }
    if (series->kind != FAILURE_REFUSAL || broker->now_ns >= series->last_ns + RECOVERED_NS) {
        *series = broker->health.series[--broker->health.count];
    } else {
        /* A request has succeeded soon after one was refused. It may have been the refused client's
         * retry, so stop expecting that client to come back much later. */
        series->awaits_retry = false;
        series->pause_ns = 0;
        series->expiry_ns = series->last_ns + QUIET_NS;
    }
}

static bool has_ended(struct broker_shard *broker, const struct failure_series *series)
{
    const struct hosted_partition *hosted = hosted_find(broker, &series->log);
    uint64_t quiet_ns = broker->now_ns - series->last_ns;

    if (!hosted && !log_id_equal(&series->log, &health_no_log)) {
        return true;
    }
    if (series->kind == FAILURE_TASK) {
        /* Each health check records the tasks that still fail, so the series has ended if the
         * latest check did not. */
        return series->last_ns + NS_PER_S < broker->health.check_ns;
    }
    if (hosted && is_of_requests(series) && hosted->last_leader > 0 &&
        hosted->leader_ns >= series->last_ns) {
        /* The partition got a leader after the last failed request, so its clients have probably
         * moved there. End the series of failures after a shorter quiet period. */
        return quiet_ns >= RECOVERED_NS;
    }
    if (broker->health.count > HEALTH_SERIES_MAX / 2 && !is_problem(broker, series)) {
        /* The table of failures is over half full. Forget brief failures sooner than usual, so that
         * jobs which have failed only once cannot fill it. */
        return quiet_ns >= QUIET_NS;
    }
    if (series->cause == CAUSE_LOSS && hosted && hosted->replica &&
        replica_leads(hosted->replica, nullptr)) {
        return replica_damage(hosted->replica).loss.record_count == 0;
    }
    if (series->awaits_retry) {
        return quiet_ns >= REFUSAL_PAUSE_NS;
    }
    return broker->now_ns >= series->expiry_ns;
}

/* -- Requests -- */

void health_on_refusal(struct broker_shard *broker, const char *activity, const char *error)
{
    health_record_failure(broker, &health_no_log, activity, FAILURE_REFUSAL, CAUSE_UNKNOWN, error);
}

/* -- Background work -- */

void health_on_job(void *ctx, const struct log_id *log, const char *job, const char *error)
{
    if (error) {
        health_record_failure(ctx, log ? log : &health_no_log, job, FAILURE_JOB, CAUSE_UNKNOWN,
                              error);
    } else {
        health_record_success(ctx, log ? log : &health_no_log, job);
    }
}

void health_on_damage(struct broker_shard *broker,
                      const struct log_id *log,
                      enum problem_cause cause,
                      const char *error)
{
    health_record_failure(broker, log, ACTIVITY_REPAIR, FAILURE_JOB, cause, error);
    struct failure_series *series = series_find(&broker->health, log, ACTIVITY_REPAIR);
    if (series && cause == CAUSE_LOSS) {
        series->first_ns = MIN(series->first_ns, broker->now_ns - HEALTH_PROBLEM_NS);
    }
}

void health_on_failure(struct broker_shard *broker,
                       const char *activity,
                       enum problem_cause cause,
                       const char *error)
{
    health_record_failure(broker, &health_no_log, activity, FAILURE_EVENT, cause, error);
}

void health_on_task(struct broker_shard *broker,
                    const struct log_id *log,
                    const char *activity,
                    const char *error,
                    uint64_t since_ns)
{
    health_record_failure(broker, log, activity, FAILURE_TASK, CAUSE_UNKNOWN, error);
    struct failure_series *series = series_find(&broker->health, log, activity);
    if (series) {
        series->first_ns = MIN(series->first_ns, since_ns);
    }
}

/* Report a failure if the node has run out of file descriptors since the last check. All shards
 * share that count, so only shard 0 reports it. */
static void check_open_files(struct broker_shard *broker)
{
    static const char message[] =
        "the node has run out of file descriptors, so it closes idle files and retries; "
        "raise the limit on open files (ulimit -n, or LimitNOFILE in systemd)";
    uint64_t shortages = io_file_shortages(broker->io);

    if (broker->manager && shortages != broker->health.file_shortages) {
        broker->health.file_shortages = shortages;
        broker_log_warning(broker, "open_failed", "%s", message);
        health_on_failure(broker, "open_failed", CAUSE_NO_FILES, message);
    }
}

void health_on_no_memory(struct broker_shard *broker)
{
    const struct budget_totals totals = budget_read(broker->io);
    uint64_t excess_max = budget_fraction(broker->io, FRACTION_STATE_EXCESS) + (8 * MIB);

    /* Make the node exit only if its long-lived state is well above the limit for such state. The
     * margin is larger than the amount by which a key-value table may exceed that limit. */
    if (totals.state_bytes > budget_state_ceiling(totals.bytes_max) + excess_max) {
        broker->health.excess_state_bytes = totals.state_bytes;
    }
}

enum pyr_err health_check_state(const struct broker_shard *broker, struct pyr_error *reterr)
{
    uint64_t bytes = broker->health.excess_state_bytes;
    if (bytes == 0) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_NO_MEMORY,
                   "the memory budget of %" PRIu64 " MiB is too small for this node's data; set "
                   "limits.memory, or the container's limit, back to its previous value (what has "
                   "been loaded so far needs %" PRIu64 " MiB)",
                   budget_limit(broker->io) / MIB, ((2 * bytes) + BUDGET_BYTES_MIN) / MIB);
}

/* Report a failure that names the memory budget if any allocation has failed since the last check.
 * The code whose allocation failed cannot know that the budget is the cause. Allocations fail only
 * if refusing new work was not enough, as after a restart with a smaller budget. */
static void check_memory(struct broker_shard *broker)
{
    uint64_t failures = io_failed_allocations(broker->io);
    struct pyr_error error;

    if (broker->manager && failures != broker->health.failed_allocations &&
        budget_limit(broker->io) < BUDGET_UNLIMITED) {
        broker->health.failed_allocations = failures;
        health_on_no_memory(broker);
        err_fill(&error, PYR_ERR_NO_MEMORY,
                 "the node has used up its memory budget of %" PRIu64 " MiB, and retries the "
                 "work that has failed; raise limits.memory or the container's limit",
                 budget_limit(broker->io) / MIB);
        broker_log_failure(broker, "memory_exhausted", "%s", error.message);
    }
}

bool health_begin_check(struct broker_shard *broker)
{
    if (broker->now_ns < broker->health.check_ns) {
        return false;
    }
    broker->health.check_ns = broker->now_ns + NS_PER_S;
    return true;
}

void health_end_check(struct broker_shard *broker)
{
    struct health *health = &broker->health;

    for (uint32_t index = health->count; index > 0; index--) {
        if (has_ended(broker, &health->series[index - 1])) {
            health->series[index - 1] = health->series[--health->count];
        }
    }
    check_open_files(broker);
    check_memory(broker);
    /* Report stale metadata here. While it is stale, the Kafka front end rejects requests before
     * they become operations, so no failed operation would reveal the problem. */
    const struct metadata_view *view = service_metadata(broker);
    bool is_stale = broker->manager && view->controller.value != 0 && !view->is_current;
    const char *reason = view->not_ready ? view->not_ready : "the node is behind the controller";
    health_on_job(broker, nullptr, "loading the cluster metadata", is_stale ? reason : nullptr);
}

/* -- Reporting -- */

static void list_warning(struct broker_shard *broker,
                         const char *kind,
                         const char *text,
                         uint64_t expiry_ns)
{
    health_record_failure(broker, &health_no_log, kind, FAILURE_WARNING, CAUSE_UNKNOWN, text);
    struct failure_series *series = series_find(&broker->health, &health_no_log, kind);
    if (series) {
        series->expiry_ns = expiry_ns;
    }
}

void health_warn(struct broker_shard *broker, const char *kind, const char *text, uint64_t until_ns)
{
    list_warning(broker, kind, text, until_ns + QUIET_NS);
}

void health_warn_of_task(struct broker_shard *broker, const char *kind, const char *text)
{
    list_warning(broker, kind, text, broker->now_ns + RECOVERED_NS);
}

const char *health_last_error(struct broker_shard *broker, const char *activity)
{
    const struct failure_series *series = series_find(&broker->health, &health_no_log, activity);

    return series ? series->error : nullptr;
}

uint32_t health_problem_count(const struct broker_shard *broker, bool of_requests)
{
    uint32_t count = 0;

    for (uint32_t index = 0; index < broker->health.count; index++) {
        const struct failure_series *series = &broker->health.series[index];
        if (is_problem(broker, series) && is_of_requests(series) == of_requests) {
            count++;
        }
    }
    return count;
}

/* Return the offset after the lost records of @hosted, or 0 if a trim is no remedy for them. The
 * old records of a compacted log are still needed, and a safety margin follows the newest ones. */
static uint64_t trim_offset_of(const struct hosted_partition *hosted)
{
    const struct segment_loss loss = replica_damage(hosted->replica).loss;
    bool is_own = own_topic_by_log_name(hosted->name) != OWN_TOPIC_NONE;
    bool takes_trims = replica_has_state(hosted->replica) && !hosted->salvage.target;

    if (is_own || !takes_trims || replica_status(hosted->replica).options->is_compacted ||
        loss.margin_count > 0) {
        return 0;
    }
    return (uint64_t)loss.end.value;
}

void health_put_json(struct broker_shard *broker, struct json *json)
{
    json_begin_array(json, "problems");
    for (uint32_t index = 0; index < broker->health.count; index++) {
        const struct failure_series *series = &broker->health.series[index];
        const struct hosted_partition *hosted = hosted_find(broker, &series->log);
        bool is_listed = is_problem(broker, series) || series->kind == FAILURE_WARNING;
        if (!is_listed || has_ended(broker, series)) {
            continue;
        }
        struct reported_problem problem = {.is_request = is_of_requests(series),
                                           .cause = series->cause,
                                           .duration_ms =
                                               (series->last_ns - series->first_ns) / NS_PER_MS};
        if (series->cause == CAUSE_LOSS && hosted && hosted->replica) {
            problem.trim_offset = trim_offset_of(hosted);
        }
        string_copy(bytes_of_text(series->activity), problem.activity, sizeof problem.activity);
        string_copy(bytes_of_text(series->error), problem.error, sizeof problem.error);
        json_begin_object(json, nullptr);
        json_put_text(json, "log", hosted ? hosted->name : "");
        metrics_put_wire(json, metric_problem_table, SECTION_MAIN, &problem);
        json_end(json);
    }
    json_end(json);
}
