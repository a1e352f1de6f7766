/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that a shard keeps failing at something, whatever the cause.
 *
 * The shard tracks a series of failures for each pair of partition and activity, such as "produce"
 * or "compaction". A series that has lasted three seconds is a problem, which the node's status
 * lists with the text of its last error. A request that is refused for lack of disk space is a
 * problem at once. A series ends with a success, or when the failures stop. A client whose requests
 * are refused may retry as rarely as once a minute, so a series of refusals is remembered across
 * such pauses. After the last refusal, it counts as a problem for somewhat longer than its longest
 * pause so far.
 *
 * Failures come from four places: client operations that fail or stall through the node's fault,
 * tasks (feature/task.h), the results of background jobs, and code that reports only its failures,
 * usually by calling broker_log_failure. The server also reports the requests that it refuses or
 * leaves unread, because those never become operations.
 *
 * Threads: the shard's thread. Memory: fixed, so that a lack of memory can be reported too.
 */
#pragma once

#include "base/json.h"
#include "base/log_id.h"
#include "base/time_units.h"
#include "stats/snapshot.h"

struct broker_shard;

enum { HEALTH_SERIES_MAX = 64 };

/* How long failures must last to count as a problem. A failover takes less time. */
#define HEALTH_PROBLEM_NS (3 * NS_PER_S)

/* The all-zero log id, under which failures that concern no partition are recorded. */
extern const struct log_id health_no_log;

enum failure_kind {
    /* A request is stalled or must be retried. Any successful request of that kind ends the
     * failure. */
    FAILURE_STALL,
    /* A request is refused. Other requests, such as smaller writes, may still succeed, so one
     * success does not prove that the problem is over. */
    FAILURE_REFUSAL,
    /* Background work has failed, and its code reports only failures. The failure is considered
     * over once the reports stop. */
    FAILURE_EVENT,
    FAILURE_JOB, /* A background job fails. Its next attempt may be minutes away. */
    /* A background task keeps failing. The periodic health check finds out whether it still
     * does. */
    FAILURE_TASK,
    /* A setting causes trouble for some clients. The node's status shows a warning, but the node
     * still counts as healthy. */
    FAILURE_WARNING,
};

struct failure_series {
    struct log_id log;    /* The partition; all zeros if the activity concerns none. */
    const char *activity; /* The name of the activity, a string constant. */
    enum failure_kind kind;
    enum problem_cause cause;
    uint64_t first_ns;
    uint64_t last_ns;
    uint64_t expiry_ns;
    /* The longest pause so far between two refused requests of this series of failures. Used only
     * while `awaits_retry` is set, which means that the client is expected to retry after a long
     * pause. */
    uint64_t pause_ns;
    bool awaits_retry;
    char error[PYR_ERROR_MESSAGE_MAX];
};

struct health {
    uint32_t count;
    uint64_t check_ns;           /* When to look for stalled operations next. */
    uint64_t file_shortages;     /* The last observed io_file_shortages(). */
    uint64_t failed_allocations; /* The last observed io_failed_allocations(). */
    /* The size of the node's long-lived state (partitions, groups, tables and so on), recorded when
     * that state exceeds its share of the memory budget by so much that the node must exit. 0 if
     * that has not happened. */
    uint64_t excess_state_bytes;
    struct failure_series series[HEALTH_SERIES_MAX];
};

/** Record that @activity, a string constant such as "produce", has failed on the partition @log
 * with the message @error. This starts a series of failures or extends the current one. */
void health_record_failure(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity,
                           enum failure_kind kind,
                           enum problem_cause cause,
                           const char *error);

/** Like health_record_failure, for a refused request. The series is remembered across long pauses
 * between the client's retries, so the caller must also report successes with
 * health_record_success. */
void health_record_refusal(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity,
                           enum problem_cause cause,
                           const char *error);

/** Record a success of @activity on the partition @log. This usually ends the activity's series of
 * failures. */
void health_record_success(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity);

/** Record that corrupt data in @log could not be repaired. If @cause is CAUSE_LOSS, records are
 * lost, and the node reports a problem at once instead of after HEALTH_PROBLEM_NS. */
void health_on_damage(struct broker_shard *broker,
                      const struct log_id *log,
                      enum problem_cause cause,
                      const char *error);

/** Record that the task for @activity has been failing since @since_ns, and that its latest error
 * is @error. The caller must repeat this call at every health check (health_begin_check) while the
 * task is failing. Otherwise the failure is forgotten. */
void health_on_task(struct broker_shard *broker,
                    const struct log_id *log,
                    const char *activity,
                    const char *error,
                    uint64_t since_ns);

/** Record that the server has refused a request with the message @error. @activity is a string
 * constant that names the kind of request. */
void health_on_refusal(struct broker_shard *broker, const char *activity, const char *error);

/** Record the outcome of the background job named @job, a string constant. @error is the error
 * message, or NULL if the job has succeeded. @ctx is the struct broker_shard. @log is the job's
 * partition, or NULL if it has none. */
void health_on_job(void *ctx, const struct log_id *log, const char *job, const char *error);

/** Record that the background @activity, a string constant, has failed with the message @error. The
 * failure is forgotten a few seconds after the last call. A caller that can also report success
 * should use health_on_job instead. */
void health_on_failure(struct broker_shard *broker,
                       const char *activity,
                       enum problem_cause cause,
                       const char *error);

/** Show a warning with @text in the node's status until a few seconds after @until_ns. @kind is a
 * string constant by which the command `pyralog why` recognizes the warning. */
void health_warn(struct broker_shard *broker,
                 const char *kind,
                 const char *text,
                 uint64_t until_ns);

/** Like health_warn, for a task that is failing. The caller must keep repeating the call, because
 * the warning disappears about two seconds after the last one. */
void health_warn_of_task(struct broker_shard *broker, const char *kind, const char *text);

/** Report that an allocation has failed, or is about to. If the node's long-lived state is far
 * larger than its memory budget allows, no retry can help. In that case health_check_state() fails
 * from then on, and the node exits. */
void health_on_no_memory(struct broker_shard *broker);

/** Fail with PYR_ERR_NO_MEMORY if the node must exit because its long-lived state does not fit into
 * its memory budget; see health_on_no_memory(). */
enum pyr_err health_check_state(const struct broker_shard *broker, struct pyr_error *reterr);

/** Return whether it is time for the periodic health check, which runs once a second. If so, the
 * caller must report the tasks that are failing, and then call health_end_check. */
bool health_begin_check(struct broker_shard *broker);

/** Finish the periodic health check. Forget the failures that have stopped, and check whether the
 * node has run out of file descriptors or memory, or has stale cluster metadata. */
void health_end_check(struct broker_shard *broker);

/** Return the last error message of @activity, or NULL if it is not failing. This finds only
 * activities that were reported without a partition. */
const char *health_last_error(struct broker_shard *broker, const char *activity);

/** Return how many series of failures have lasted long enough to count as problems. Count the
 * failures of client requests if @of_requests, and otherwise those of background work. */
uint32_t health_problem_count(const struct broker_shard *broker, bool of_requests);

/** Add the member "problems" to the JSON object that @json is writing. It is an array of the
 * shard's current problems and warnings. */
void health_put_json(struct broker_shard *broker, struct json *json);
