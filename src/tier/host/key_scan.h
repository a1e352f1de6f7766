/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a task iterate over the keys with a prefix, one page at a time, and delete some of them in
 * the background. The scan holds requests of its task, so the task frees it in `clear`.
 */
#pragma once

#include "io/object_store.h"
#include "node/feature/task.h"
#include "tier/index.h"

enum { KEY_SCAN_KEYS = 128, KEY_SCAN_DELETES = 4 };

enum key_scan_state {
    KEY_SCAN_NEEDS_PAGE,
    KEY_SCAN_LISTING,
    KEY_SCAN_HAS_PAGE,
};

struct key_scan {
    struct task *task;
    enum key_scan_state state;
    /* Its `after` is where the next page starts. The caller may raise that to skip keys. */
    struct object_request list;
    struct object_request deletes[KEY_SCAN_DELETES];
    char keys[KEY_SCAN_KEYS][OBJECT_KEY_BYTES];
    size_t at; /* The current key of the page. */
};

/** Start *@scan, which is NULL or has no request in flight, on the keys of @log that
 * tier_key_prefix selects with @kind. Return TASK_NEXT, or fail @task. The task frees *@scan with
 * io_free. */
enum task_result key_scan_start(struct key_scan **scan,
                                struct task *task,
                                const struct log_id *log,
                                char kind);

/** Return TASK_NEXT with the current key, or with NULL once all keys are visited and all deletions
 * have succeeded. Otherwise return TASK_WAIT, or fail the task. */
enum task_result key_scan_peek(struct key_scan *scan, const char **ret_key);

/** Move past the key that key_scan_peek has returned, and delete it if @deletes. */
void key_scan_advance(struct key_scan *scan, bool deletes);

/** Visit the remaining keys of @scan, and store the stamp of each manifest in *@newest. Return as
 * key_scan_peek does after the last key. */
enum task_result key_scan_find_newest_manifest(struct key_scan *scan, struct tier_stamp *newest);
