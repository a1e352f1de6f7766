/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that a shard keeps failing at something, whatever the cause.
 *
 * The shard tracks a series of failures for each pair of partition and activity, such as "produce"
 * or "compaction". A series that has lasted three seconds is a problem, which the node's status
 * lists with the text of its last error. A series ends with a success, or when the failures stop.
 * A client may be refused only once a minute, so a series of refusals outlasts such pauses. It is a
 * problem for somewhat longer than its longest pause.
 *
 * Failures come from four places: operations that fail or stall through the server's fault, tasks,
 * the results of background jobs, and code that reports only its failures, usually by calling
 * broker_log_failure. The server adds the requests that it refuses or leaves unread, which never
 * become operations.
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

/* The log id that stands in for an activity that concerns no partition. */
extern const struct log_id health_no_log;

enum failure_kind {
    FAILURE_STALL,   /* A request waits or must be retried. Any success shows progress. */
    FAILURE_REFUSAL, /* A request fails, although others may succeed, such as smaller writes. */
    FAILURE_EVENT,   /* Background work fails, and nothing will report its success. */
    FAILURE_JOB,     /* A background job fails. Its next attempt may be minutes away. */
    FAILURE_TASK,    /* A task keeps failing. Each check finds out whether it still does. */
    FAILURE_WARNING, /* A setting hinders some clients. It is listed, but is not a problem. */
};

struct failure_series {
    struct log_id log;    /* The partition; all zeros if the activity concerns none. */
    const char *activity; /* The name of the activity, a string constant. */
    enum failure_kind kind;
    enum problem_cause cause;
    uint64_t first_ns;
    uint64_t last_ns;
    uint64_t expiry_ns;
    /* The longest time between two refusals, if the series ends only with a success or after a long
     * pause (`awaits_retry`). */
    uint64_t pause_ns;
    bool awaits_retry;
    char error[PYR_ERROR_MESSAGE_MAX];
};

struct health {
    uint32_t count;
    uint64_t check_ns;           /* When to look for stalled operations next. */
    uint64_t file_shortages;     /* The last observed io_file_shortages(). */
    uint64_t failed_allocations; /* The last observed io_failed_allocations(). */
    uint64_t excess_state_bytes; /* The state that did not fit into the budget, or 0. */
    struct failure_series series[HEALTH_SERIES_MAX];
};

/** Start or extend the series of @log and @activity, a string constant, with the message @error. */
void health_record_failure(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity,
                           enum failure_kind kind,
                           enum problem_cause cause,
                           const char *error);

/** Like health_record_failure, for a refused request whose success would be recorded too. */
void health_record_refusal(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity,
                           enum problem_cause cause,
                           const char *error);

/** Record a success of @activity on @log, which usually ends its series. */
void health_record_success(struct broker_shard *broker,
                           const struct log_id *log,
                           const char *activity);

/** Record that the damage in @log could not be repaired. A loss counts as a problem at once. */
void health_on_damage(struct broker_shard *broker,
                      const struct log_id *log,
                      enum problem_cause cause,
                      const char *error);

/** Record that the task for @activity has been failing since @since_ns, last with @error. The
 * series ends at the first check that does not repeat this call. */
void health_on_task(struct broker_shard *broker,
                    const struct log_id *log,
                    const char *activity,
                    const char *error,
                    uint64_t since_ns);

/** Record that the server cannot take a request of the kind @activity, a string constant. */
void health_on_refusal(struct broker_shard *broker, const char *activity, const char *error);

/** Record that the background @job, a string constant, has failed with the message @error, or has
 * succeeded if that is NULL. @ctx is the struct broker_shard. @log may be NULL. */
void health_on_job(void *ctx, const struct log_id *log, const char *job, const char *error);

/** Record that the background @activity, a string constant, has failed with the message @error. The
 * series ends when the failures stop. Work that also learns of its success uses health_on_job. */
void health_on_failure(struct broker_shard *broker,
                       const char *activity,
                       enum problem_cause cause,
                       const char *error);

/** List the warning @kind, a string constant that `pyralog why` knows, with @text until a few
 * seconds after @until_ns. */
void health_warn(struct broker_shard *broker,
                 const char *kind,
                 const char *text,
                 uint64_t until_ns);

/** Like health_warn, for a task that is failing. The warning ends soon after the calls do. */
void health_warn_of_task(struct broker_shard *broker, const char *kind, const char *text);

/** Report that an allocation has failed, or is about to. If the node has far more state than its
 * budget admits, no retry can help, and health_check_state() fails from then on. */
void health_on_no_memory(struct broker_shard *broker);

/** Fail with PYR_ERR_NO_MEMORY if the node must exit because its state does not fit. */
MUST_CHECK enum pyr_err health_check_state(const struct broker_shard *broker,
                                           struct pyr_error *reterr);

/** Return true once a second. The caller then reports the tasks that are failing, and calls
 * health_end_check. */
bool health_begin_check(struct broker_shard *broker);

/** Forget the failures that have stopped, and check the node's open files and metadata. */
void health_end_check(struct broker_shard *broker);

/** Return the last error of the failing @activity, which concerns no partition, or NULL. */
const char *health_last_error(struct broker_shard *broker, const char *activity);

/** Return the number of problems with requests if @of_requests, or else with background work. */
uint32_t health_problem_count(const struct broker_shard *broker, bool of_requests);

/** Write the array "problems" into the open object of @json. */
void health_put_json(struct broker_shard *broker, struct json *json);
