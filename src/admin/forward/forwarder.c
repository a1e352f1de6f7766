/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The forwarder's main loop. It connects to the target cluster, sends records, runs periodic tasks,
 * and reconnects after failures.
 */
#include "admin/forward/forwarder.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "base/time_units.h"

enum {
    IDLE_WAIT_MS = 100,
    PROGRESS_MS = 500,
    TOPICS_MS = 5000,
    ENDS_MS = 500,
    ENDS_MS_MAX = 10000,
    /* The pause between lookups of the local end offsets is extended by this multiple of the time
     * that a lookup takes. */
    ENDS_REST_FACTOR = 20,
    SAVE_MS = 5000, /* The interval between two commits of the forwarded offsets. */

    REACH_MS_MIN = 1000,
    REACH_MS_MAX = 8000,
    BACKOFF_MS_MIN = 250,
    BACKOFF_MS_MAX = 16000,
    SILENCE_MS = 10000, /* Report an outage if the target cluster is silent for this long. */
    /* If the target cluster is silent for this long, reconnect, and start again with few records in
     * flight. */
    SILENCE_MS_MAX = 120000,
    OUTAGE_REPEAT_MS = 600000, /* Minimum time between reports of new outage causes. */
    STOP_MS = 5000,            /* How long an interrupted forwarder waits for acknowledgements. */
    PURGE_POLLS_MAX = 50,
    LATENCY_TARGET_MS = 2000,
};

/* -- Reports -- */

void forward_warn(struct forwarder *forwarder, const char *format, ...)
{
    struct pyr_error warning = {.code = PYR_ERR_INVALID};
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(warning.message, sizeof warning.message, format, arguments);
    va_end(arguments);
    reporter_notify(&forwarder->reporter, NOTICE_WARNING, &warning);
}

void forward_report_loss(struct forwarder *forwarder,
                         const struct forward_partition *partition,
                         struct forward_range lost,
                         const char *cause)
{
    const struct forward_loss loss = {partition->topic->name, partition->number, lost.first,
                                      lost.end};
    ASSERT(lost.first < lost.end);

    (void)snprintf(forwarder->loss, sizeof forwarder->loss,
                   "offsets %" PRId64 " to %" PRId64 " of %s-%" PRIu32
                   " were not delivered, because %s",
                   lost.first, lost.end - 1, loss.topic, loss.partition, cause);
    forwarder->loss_ms = io_now_wall_ms(forwarder->io);
    forwarder->progress.lost += (uint64_t)(lost.end - lost.first);
    forward_warn(forwarder, "%s", forwarder->loss);
    reporter_result(&forwarder->reporter, &loss);
}

static void report_outage(struct forwarder *forwarder, const struct pyr_error *reason)
{
    uint64_t now_ns = forward_now_ns(forwarder);
    bool is_new = forwarder->outage.code == PYR_OK;
    bool has_changed = strcmp(forwarder->outage.message, reason->message) != 0;
    /* Report the second error of an outage at once, because the first often says only that the
     * target does not respond yet. Further errors are rate-limited. */
    uint64_t repeat_ms = forwarder->has_repeated_outage ? OUTAGE_REPEAT_MS : 0;

    if (is_new || (has_changed && now_ns >= forwarder->outage_ns + (repeat_ms * NS_PER_MS))) {
        forwarder->has_repeated_outage = !is_new;
        forwarder->outage = *reason;
        forwarder->outage_ns = now_ns;
        forwarder->save_due_ns = now_ns;
        reporter_notify(&forwarder->reporter, NOTICE_RETRY, reason);
    }
}

void forward_note_success(struct forwarder *forwarder)
{
    if (forwarder->outage.code != PYR_OK) {
        forwarder->outage.code = PYR_OK;
        forwarder->save_due_ns = 0;
    }
    forwarder->backoff_ms = 0;
}

static void report_progress(struct forwarder *forwarder)
{
    struct forward_progress *progress = &forwarder->progress;

    progress->state = forwarder->session.is_connected ? FORWARD_CONNECTED : FORWARD_CONNECTING;
    if (forwarder->outage.code != PYR_OK) {
        progress->state = FORWARD_WAITING;
    } else if (forwarder->is_stopping) {
        progress->state = FORWARD_STOPPING;
    }
    progress->partition_count = forwarder->partition_count;
    progress->sent_bytes = atomic_load(&forwarder->center.sent_bytes);
    progress->stopped_count = 0;
    progress->lag = 0;
    progress->is_lag_known = forwarder->group && !forwarder->has_site_failed;
    for (size_t index = 0; index < forwarder->partition_count; index++) {
        const struct forward_partition *partition = forwarder->partitions[index];
        progress->stopped_count += partition->problem != nullptr;
        progress->lag += (uint64_t)MAX(partition->end - partition->confirmed.offset, 0);
        progress->is_lag_known &= partition->end >= 0;
    }
    reporter_progress(&forwarder->reporter, progress);
}

/* -- Periodic tasks -- */

/* Return whether the time *@due_ns has come. If so, move it to @interval_ms from now. */
static bool take_due(const struct forwarder *forwarder, uint64_t *due_ns, uint64_t interval_ms)
{
    uint64_t now_ns = forward_now_ns(forwarder);

    if (now_ns < *due_ns) {
        return false;
    }
    *due_ns = now_ns + (interval_ms * NS_PER_MS);
    return true;
}

static enum pyr_err run_site_tasks(struct forwarder *forwarder, struct pyr_error *reterr)
{
    TRY(positions_join(forwarder, reterr));
    if (take_due(forwarder, &forwarder->topics_due_ns, TOPICS_MS)) {
        TRY(site_find_topics(forwarder, reterr));
    }
    if (take_due(forwarder, &forwarder->ends_due_ns, ENDS_MS)) {
        uint64_t start_ns = forward_now_ns(forwarder);
        TRY(site_find_ends(forwarder, reterr));
        schemas_forget_misses(forwarder);
        uint64_t rest_ns = ENDS_REST_FACTOR * (forward_now_ns(forwarder) - start_ns);
        forwarder->ends_due_ns += MIN(rest_ns, ENDS_MS_MAX * NS_PER_MS);
    }
    if (take_due(forwarder, &forwarder->save_due_ns, SAVE_MS)) {
        TRY(positions_save(forwarder, reterr));
    }
    return PYR_OK;
}

static enum pyr_err run_periodic_tasks(struct forwarder *forwarder, struct pyr_error *reterr)
{
    enum pyr_err err = run_site_tasks(forwarder, reterr);

    forwarder->has_site_failed = err != PYR_OK;
    if (err != PYR_OK) {
        /* List the local topics again before the next attempt to forward. */
        forwarder->topics_due_ns = 0;
    }
    if (err == PYR_ERR_NOT_FOUND) {
        /* Join the group again: its coordinator is gone if the local cluster was wiped. */
        positions_leave(forwarder);
    }
    if (take_due(forwarder, &forwarder->progress_due_ns, PROGRESS_MS)) {
        report_progress(forwarder);
    }
    return err;
}

/* -- One session -- */

static enum pyr_err check_center_id(struct forwarder *forwarder,
                                    const char *cluster_id,
                                    struct pyr_error *reterr)
{
    if (strcmp(cluster_id, forwarder->cluster_id) == 0) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "--to: %s is the site itself, so each record would be forwarded again and "
                       "again; name the center with --to, and the site with --server",
                       forwarder->options->to);
    }
    forwarder->session.center_hash = checksum_crc32c(0, bytes_of_text(cluster_id)) | 1U;
    return PYR_OK;
}

/* Make one attempt to reach the target cluster, and initialize transactions if they are enabled. An
 * unreachable cluster is not an error, because librdkafka keeps trying. */
static enum pyr_err connect_to_center(struct forwarder *forwarder, struct pyr_error *reterr)
{
    struct forward_session *session = &forwarder->session;
    struct center *center = &forwarder->center;
    char data[CENTER_ID_BYTES];
    struct strbuf cluster_id = strbuf_of(data, sizeof data);
    struct pyr_error error;

    if (center_reach(center, session->reach_ms, &cluster_id, &error) != PYR_OK) {
        session->reach_ms = MIN(2 * session->reach_ms, REACH_MS_MAX);
        if (center->last_failure[0] || session->reach_ms == REACH_MS_MAX) {
            report_outage(forwarder, &error);
        }
        center_poll(center, IDLE_WAIT_MS);
        return PYR_OK;
    }
    TRY(check_center_id(forwarder, data, reterr));
    if (forwarder->options->transaction_ms > 0) {
        /* This fences the previous producer, and ends its transaction. */
        TRY(center_check_error(center,
                               center->rd.init_transactions(center->producer, CENTER_CALL_MS),
                               "start to use transactions at the center", reterr));
    }
    session->is_connected = true;
    session->answered_ns = forward_now_ns(forwarder);
    forwarder->needs_round_end = true;
    return PYR_OK;
}

static bool is_round_over(const struct forwarder *forwarder)
{
    bool is_trial_due = !forwarder->session.trial && trial_find_due(forwarder);

    return forwarder->is_stopping || forwarder->needs_round_end || transaction_is_due(forwarder) ||
           is_trial_due;
}

static enum pyr_err end_round(struct forwarder *forwarder, struct pyr_error *reterr)
{
    ASSERT(forwarder->session.in_flight == 0);

    TRY(transaction_commit(forwarder, reterr));
    trial_judge(forwarder);
    if (forwarder->needs_round_end) {
        site_free_topics(forwarder, false);
        TRY(transaction_resolve(forwarder, reterr));
        forwarder->needs_round_end = false;
    } else if (!is_round_over(forwarder)) {
        forward_note_success(forwarder); /* There was nothing left to send. */
    }
    trial_start(forwarder);
    return PYR_OK;
}

/* Take the next step in forwarding. Either send records of one partition or, once no record is in
 * flight, commit the open transaction in the target cluster. Set *@ret_is_idle if there is nothing
 * to do right now. */
static enum pyr_err advance_round(struct forwarder *forwarder,
                                  bool *ret_is_idle,
                                  struct pyr_error *reterr)
{
    bool is_over = is_round_over(forwarder);

    window_count_requests(&forwarder->window, atomic_load(&forwarder->center.sent_bytes),
                          forward_now_ns(forwarder));
    if (is_over) {
        turn_end(forwarder);
    } else if (!forwarder->turn.partition) {
        TRY(turn_start(forwarder, reterr));
    }
    if (forwarder->turn.partition) {
        *ret_is_idle = false;
        return turn_send(forwarder, reterr);
    }
    bool can_end = forwarder->session.in_flight == 0 && !forwarder->session.failure;
    *ret_is_idle = !is_over || !can_end;
    return can_end ? end_round(forwarder, reterr) : PYR_OK;
}

/* Fail if the delivery of a record has failed, or if the target cluster has not responded for too
 * long. */
static enum pyr_err check_deliveries(struct forwarder *forwarder, struct pyr_error *reterr)
{
    struct forward_session *session = &forwarder->session;
    struct center *center = &forwarder->center;
    uint64_t now_ns = forward_now_ns(forwarder);
    struct pyr_error error;

    TRY(center_check(center, session->failure, "deliver records to the center", reterr));
    if (session->is_connected && session->in_flight == 0) {
        session->answered_ns = now_ns;
    }
    uint64_t silent_ms = (now_ns - session->answered_ns) / NS_PER_MS;
    if (silent_ms < SILENCE_MS) {
        return PYR_OK;
    }
    const char *action =
        session->is_connected ? "deliver records to the center" : "reach the center";
    enum pyr_err err = center_check(center, RD_KAFKA_RESP_ERR__TIMED_OUT, action, &error);
    report_outage(forwarder, &error);
    return silent_ms < SILENCE_MS_MAX ? PYR_OK : err_set(reterr, err, "%s", error.message);
}

/* Return whether the forwarder should exit: it was asked to stop, and its records in flight are
 * acknowledged or have had enough time. */
static bool may_stop(struct forwarder *forwarder)
{
    const struct forward_session *session = &forwarder->session;

    if (!forwarder->is_stopping && reporter_is_interrupted(&forwarder->reporter)) {
        forwarder->is_stopping = true;
        forwarder->stop_due_ns = forward_now_ns(forwarder) + (STOP_MS * NS_PER_MS);
    }
    bool is_settled = session->in_flight == 0 && session->transaction_ns == 0;
    return forwarder->is_stopping &&
           (is_settled || forward_now_ns(forwarder) >= forwarder->stop_due_ns);
}

/* Open a producer, and forward records until an error occurs. Returns PYR_OK only if the forwarder
 * was asked to stop. */
static enum pyr_err run_session(struct forwarder *forwarder, struct pyr_error *reterr)
{
    struct forward_session *session = &forwarder->session;

    TRY(run_periodic_tasks(forwarder, reterr));
    TRY(center_open(&forwarder->center, reterr));
    session->reach_ms = REACH_MS_MIN;
    session->answered_ns = forward_now_ns(forwarder);
    while (!may_stop(forwarder)) {
        bool is_idle = false;
        if (session->is_connected) {
            TRY(advance_round(forwarder, &is_idle, reterr));
        } else {
            TRY(connect_to_center(forwarder, reterr));
        }
        center_poll(&forwarder->center, is_idle ? IDLE_WAIT_MS : 0);
        TRY(check_deliveries(forwarder, reterr));
        TRY(run_periodic_tasks(forwarder, reterr));
    }
    return PYR_OK;
}

/* -- Between sessions -- */

static void reset_deliveries(struct forwarder *forwarder)
{
    forwarder->free_deliveries = nullptr;
    for (size_t index = WINDOW_RECORDS_MAX; index > 0; index--) {
        struct forward_delivery *delivery = &forwarder->deliveries[index - 1];
        delivery->next_free = forwarder->free_deliveries;
        forwarder->free_deliveries = delivery;
    }
    window_reset(&forwarder->window);
}

/* Before the producer is closed, collect the outcome of the records in flight. Also abort any open
 * transaction, which would block read-committed consumers in the target cluster. */
static void settle_producer(struct forwarder *forwarder, struct pyr_error *failure)
{
    enum { ABORT_MS = 2000 };
    struct center *center = &forwarder->center;

    transaction_explain(forwarder, failure);
    center_purge(center);
    for (int poll = 0; poll < PURGE_POLLS_MAX && forwarder->session.in_flight > 0; poll++) {
        center_poll(center, IDLE_WAIT_MS);
    }
    if (forwarder->session.transaction_ns > 0) {
        /* If this fails, the next producer or the transaction's timeout aborts the transaction. */
        center->rd.error_destroy(center->rd.abort_transaction(center->producer, ABORT_MS));
    }
}

/* Close the producer to the target cluster, and rewind each partition to the end of the records
 * that the target has confirmed. @failure is the error that made this necessary, or PYR_OK. Return
 * whether particular records caused it; see trial_blame. */
static bool end_session(struct forwarder *forwarder, struct pyr_error *failure)
{
    turn_end(forwarder);
    if (forwarder->center.producer) {
        settle_producer(forwarder, failure);
    }
    bool was_refused = trial_blame(forwarder, failure);
    for (size_t index = 0; index < forwarder->partition_count; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        partition->next = partition->confirmed;
        partition->flight = (struct forward_flight){0};
    }
    for (struct forward_topic *topic = forwarder->topics; topic; topic = topic->next) {
        center_close_topic(&forwarder->center, &topic->center);
    }
    center_close(&forwarder->center);
    schemas_close(forwarder);
    forwarder->session = (struct forward_session){0};
    reset_deliveries(forwarder);
    site_free_topics(forwarder, forwarder->has_lost_group);
    forwarder->has_lost_group = false;
    return was_refused;
}

static void pause_forwarder(struct forwarder *forwarder)
{
    forwarder->backoff_ms = MIN(MAX(2 * forwarder->backoff_ms, BACKOFF_MS_MIN), BACKOFF_MS_MAX);
    uint64_t end_ns = forward_now_ns(forwarder) + (forwarder->backoff_ms * NS_PER_MS);

    while (forward_now_ns(forwarder) < end_ns && !may_stop(forwarder)) {
        engine_sleep(forwarder->client, IDLE_WAIT_MS);
    }
}

/* Return whether @err, which has stopped forwarding, can only be fixed by an operator, so that the
 * forwarder must exit instead of retrying. */
static bool is_final(const struct forwarder *forwarder, enum pyr_err err)
{
    bool has_unusable_file = err == PYR_ERR_FAILED && !forwarder->has_site_failed;

    return has_unusable_file || err == PYR_ERR_FENCED || err == PYR_ERR_FOREIGN;
}

static enum pyr_err run_sessions(struct forwarder *forwarder, struct pyr_error *reterr)
{
    while (!may_stop(forwarder)) {
        struct pyr_error failure = {.code = PYR_OK};
        failure.code = run_session(forwarder, &failure);
        bool must_exit = is_final(forwarder, failure.code);
        bool was_refused = end_session(forwarder, &failure);
        if (must_exit) {
            return err_set(reterr, failure.code == PYR_ERR_FOREIGN ? PYR_ERR_INVALID : failure.code,
                           "%s", failure.message);
        }
        if (failure.code != PYR_OK && !was_refused) {
            report_outage(forwarder, &failure);
            pause_forwarder(forwarder);
        }
    }
    /* Clear the error that says why forwarding is interrupted. It is saved with the committed
     * offsets, where status commands would keep showing it after this process has exited. */
    forwarder->outage.code = PYR_OK;
    report_progress(forwarder);
    return forwarder->has_site_failed || !forwarder->group ? PYR_OK
                                                           : positions_save(forwarder, reterr);
}

/* -- Starting -- */

enum pyr_err forward_run(struct pyr_client *api,
                         const struct forward_options *options,
                         struct reporter reporter,
                         struct pyr_error *reterr)
{
    struct forwarder *forwarder = calloc(1, sizeof *forwarder);
    struct forward_delivery *deliveries = calloc(WINDOW_RECORDS_MAX, sizeof *deliveries);
    ASSERT(forwarder && deliveries);

    forwarder->api = api;
    forwarder->client = api->client;
    forwarder->io = api->io;
    forwarder->options = options;
    forwarder->reporter = reporter;
    forwarder->prng = prng_of(io_random_seed(api->io), 0);
    forwarder->progress.site = forwarder->site;
    forwarder->target_hash = checksum_crc32c(checksum_crc32c(0, bytes_of_text(options->to)),
                                             bytes_of_text(options->prefix)) |
                             1U;
    forwarder->center.options = options;
    forwarder->center.on_delivery = turn_on_delivery;
    forwarder->center.ctx = forwarder;
    forwarder->deliveries = deliveries;

    /* Keep the acknowledgement latency that flow control aims for far below the transaction
     * timeout, so that one transaction has time for several round trips. */
    uint64_t target_ms = options->transaction_ms > 0 ? options->transaction_ms / 10 : UINT32_MAX;
    forwarder->window.target_ns = MIN(target_ms, LATENCY_TARGET_MS) * NS_PER_MS;
    forwarder->window.bytes_per_second = options->bytes_per_second;
    reset_deliveries(forwarder);

    enum pyr_err err = center_init(&forwarder->center, reterr);
    if (err == PYR_OK) {
        err = run_sessions(forwarder, reterr);
    }
    positions_leave(forwarder);
    site_free_topics(forwarder, true);
    center_deinit(&forwarder->center);
    free(forwarder->partitions);
    free(deliveries);
    free(forwarder);
    return err;
}
