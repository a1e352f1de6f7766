/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/key_scan.h"

#include <string.h>

#include "io/grow.h"
#include "node/internal.h"
#include "tier/index.h"

enum task_result key_scan_start(struct key_scan **scan,
                                struct task *task,
                                const struct log_id *log,
                                char kind)
{
    ASSERT(task->request_count == 0);

    if (!*scan && !IO_RESIZE(task->broker->io, scan, 0, 1)) {
        return task_fail(task, "out of memory listing the object store");
    }
    struct key_scan *started = memset(*scan, 0, sizeof **scan);
    started->task = task;
    started->state = KEY_SCAN_NEEDS_PAGE;
    started->list.verb = OBJECT_LIST;
    started->list.data = (struct bytes_mut){(uint8_t *)started->keys, sizeof started->keys};
    tier_key_prefix(started->list.key, log, kind);
    return TASK_NEXT;
}

/* Return the error of a completed request of @scan, or NULL. */
static const struct pyr_error *find_scan_error(const struct key_scan *scan)
{
    for (size_t index = 0; index <= KEY_SCAN_DELETES; index++) {
        const struct object_request *request =
            index < KEY_SCAN_DELETES ? &scan->deletes[index] : &scan->list;
        if (!task_object_is_pending(request) && request->error.code != PYR_OK) {
            return &request->error;
        }
    }
    return nullptr;
}

/* Return a request of @scan that is free for a DELETE, or NULL. */
static struct object_request *find_free_delete(struct key_scan *scan)
{
    for (size_t index = 0; index < KEY_SCAN_DELETES; index++) {
        if (!task_object_is_pending(&scan->deletes[index])) {
            return &scan->deletes[index];
        }
    }
    return nullptr;
}

enum task_result key_scan_peek(struct key_scan *scan, const char **ret_key)
{
    const struct pyr_error *error = find_scan_error(scan);

    *ret_key = nullptr;
    if (error) {
        return task_fail(scan->task, "%s", error->message);
    }
    if (scan->state == KEY_SCAN_LISTING && !task_object_is_pending(&scan->list)) {
        scan->state = KEY_SCAN_HAS_PAGE;
        scan->at = 0;
    }
    if (scan->state == KEY_SCAN_HAS_PAGE && scan->at < scan->list.count) {
        *ret_key = scan->keys[scan->at];
        return find_free_delete(scan) ? TASK_NEXT : TASK_WAIT;
    }
    if (scan->task->request_count > 0) {
        return TASK_WAIT;
    }
    if (scan->state == KEY_SCAN_HAS_PAGE && scan->list.count < KEY_SCAN_KEYS) {
        return TASK_NEXT; /* That was the last page. */
    }
    scan->state = KEY_SCAN_LISTING;
    (void)task_object(scan->task, &scan->list);
    return TASK_WAIT;
}

void key_scan_advance(struct key_scan *scan, bool deletes)
{
    ASSERT(scan->state == KEY_SCAN_HAS_PAGE && scan->at < scan->list.count);
    const char *key = scan->keys[scan->at++];

    memcpy(scan->list.after, key, OBJECT_KEY_BYTES);
    if (deletes) {
        struct object_request *request = find_free_delete(scan);
        ASSERT(request && request->error.code == PYR_OK); /* No failure is forgotten. */
        *request = (struct object_request){.verb = OBJECT_DELETE};
        memcpy(request->key, key, OBJECT_KEY_BYTES);
        (void)task_object(scan->task, request);
    }
}

enum task_result key_scan_find_newest_manifest(struct key_scan *scan, struct tier_stamp *newest)
{
    for (;;) { /* The keys sort by their stamps. */
        const char *text = nullptr;
        TASK_TRY(key_scan_peek(scan, &text));
        if (!text) {
            return TASK_NEXT;
        }
        const struct tier_key key = tier_key_parse(text);
        if (key.kind == TIER_KEY_MANIFEST) {
            *newest = key.stamp;
        }
        key_scan_advance(scan, false);
    }
}
