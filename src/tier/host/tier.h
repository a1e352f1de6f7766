/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader of a tiered partition. It copies its committed batches to an object store, so that all
 * replicas can delete them from their disks. See docs/internals/tiering.md.
 *
 * After each event of its replica, the leader decides which work is due, and starts a task for it:
 * attaching, an upload round, retention, or garbage collection. It has at most one task of each
 * kind, and they all end with its epoch.
 *
 * Invariants:
 *   TIR-1  while a log is tiered, its local start never passes both the start and the end of the
 *          committed tier mark
 *   TIR-2  only batches below the last stable offset are uploaded
 *   TIR-3  a manifest refers only to objects that the committed manifest refers to, and to objects
 *          with higher stamps that were stored before it
 */
#pragma once

#include "tier/host/state.h"
#include "tier/index.h"

/* The tasks of a leader. The status shows the failure of the first one that keeps failing. */
enum tier_work { TIER_ATTACHING, TIER_UPLOADING, TIER_EXPIRING, TIER_COLLECTING, TIER_WORK_COUNT };

/* What a leader remembers during one epoch. It outlasts the tasks, so no stamp is used twice. */
struct tier_leader {
    struct hosted_partition *hosted;
    struct task *tasks[TIER_WORK_COUNT]; /* Each is NULL unless that work is under way. */

    /* Uploads. */
    struct tier_stamp stamp; /* The last one used. */
    int64_t due_end;         /* The records below this offset do not wait to fill an object. */
    int64_t waiting_ms;   /* Since when the backlog has waited, by the log's clock; 0: unknown. */
    uint64_t settings_ns; /* When to compare the topic's settings with the manifest's. */
    bool has_new_settings;
    bool owes_manifest; /* The last manifest that the leader sent was not proposed. */

    /* The last manifest that this leader has proposed. It is zeroed if there is none. */
    struct tier_published {
        uint32_t phase;
        uint32_t settings_crc;
        int64_t start;
        int64_t bytes_end;
        uint64_t time_ns;
    } published;

    /* Retention. */
    struct tier_entry oldest; /* The first object, unless it ends at or below the mark's start. */
    uint64_t expiry_ns;       /* When to apply retention. */

    /* The last complete garbage collection. */
    struct tier_collected {
        struct tier_stamp manifest;
        int64_t end;      /* Of that manifest. */
        uint64_t next_ns; /* When the next collection may begin. */
        uint64_t full_ns; /* When to list all keys again. */
    } collected;
};

struct tier_status {
    int64_t start;
    int64_t local_start;
    int64_t uploaded_end;
    uint64_t remote_bytes;
    uint64_t backlog_bytes; /* An estimate of the data that is not uploaded. */
    uint64_t backlog_ns;    /* How long that data has waited. */
    const char *error;      /* Why the leader's work keeps failing, or NULL. Valid in this step. */
};

/** Apply @settings. Call this whenever any setting of the topic may have changed. */
void tier_configure(struct hosted_partition *hosted, const struct tier_settings *settings);

/** If @hosted leads a tiered partition, start the work that is due. */
void tier_poll(struct hosted_partition *hosted);

/** Fill in @ret_status and return true if @hosted leads a tiered partition. */
bool tier_status(const struct hosted_partition *hosted, struct tier_status *ret_status);

/* -- For the leader's tasks -- */

/** Return the leader that has started @task, which has not ended. */
struct tier_leader *tier_leader_of(const struct task *task);

/** The `stop` of each of those tasks. */
void tier_stop_work(struct task *task);

/** Wait because the replica cannot propose now, or has refused a batch. Return TASK_WAIT. */
enum task_result tier_await_replica(struct task *task);

/** Raise leader->due_end if the backlog is old enough. The replica must be settled. */
void tier_age_backlog(struct tier_leader *leader);
