/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/collect.h"

#include "base/time_units.h"
#include "partition/replica/tier.h"
#include "tier/host/cache.h"
#include "tier/host/key_scan.h"

#define PASS_INTERVAL_NS      (60 * NS_PER_S) /* Or the upload interval, if that is shorter. */
#define FULL_PASS_INTERVAL_NS (86400 * NS_PER_S)

struct collection {
    struct task task;
    struct tier_reader reader;
    struct key_scan *scan;
    struct tier_stamp manifest; /* It was committed when the pass began. */
    int64_t manifest_end;
};

bool tier_has_garbage(const struct tier_leader *leader, const struct tier_mark *mark)
{
    /* The manifest of an earlier leader is about to be replaced. */
    return leader->hosted->broker->node->remote.store && mark->manifest.generation > 0 &&
           mark->manifest.epoch == leader->stamp.epoch &&
           tier_stamp_compare(leader->collected.manifest, mark->manifest) != 0;
}

/* Count the interval between two passes from now. */
static void postpone_next_pass(const struct task *task)
{
    const struct broker_shard *broker = task->broker;

    tier_leader_of(task)->collected.next_ns =
        broker->now_ns + MIN(PASS_INTERVAL_NS, broker->node->remote.interval_ns);
}

static enum task_result begin_pass(struct task *task)
{
    struct collection *pass = (struct collection *)task;
    struct tier_leader *leader = tier_leader_of(task);
    struct tier_collected *collected = &leader->collected;
    const struct tier_mark *mark = replica_tier_mark(task->hosted->replica);

    if (!mark || !tier_has_garbage(leader, mark)) {
        return TASK_DONE;
    }
    if (task->broker->now_ns < collected->next_ns) { /* A failed pass counts too. */
        return task_sleep(task, collected->next_ns);
    }
    if (task_acquire(task, &tier_shard_of(task->broker)->collecting, 1) == TASK_WAIT) {
        return TASK_WAIT;
    }
    postpone_next_pass(task);
    if (collected->full_ns <= task->broker->now_ns) {
        collected->end = 0;
        collected->full_ns = task->broker->now_ns + FULL_PASS_INTERVAL_NS;
    }
    pass->manifest = mark->manifest;
    tier_reader_bind_task(&pass->reader, task);
    return key_scan_start(&pass->scan, task, &task->hosted->id, 'm');
}

/* Find out whether the manifest of @pass refers to the object or page with @key. */
static enum tier_result find_reference(struct collection *pass, const struct tier_key *key)
{
    struct tier_entry entry = {.level = UINT32_MAX};
    ASSERT(key->kind == TIER_KEY_DATA);

    while (key->end > 0 && entry.level > TIER_OBJECT) {
        const struct tier_query query = {.from = key->end - 1, .level = entry.level - 1};
        TIER_TRY(tier_find(&pass->reader, pass->manifest, query, &entry));
        /* A leader that was reverted to a snapshot can use a stamp again, with another end. */
        if (tier_stamp_compare(entry.stamp, key->stamp) == 0 && entry.key_end == key->end) {
            return TIER_OK;
        }
    }
    return TIER_NO_MATCH;
}

/* Return TASK_NEXT once *@ret_is_garbage says whether to delete the key @text (TIR-4). */
static enum task_result judge_key(struct collection *pass, const char *text, bool *ret_is_garbage)
{
    const struct tier_key key = tier_key_parse(text);
    int order = tier_stamp_compare(key.stamp, pass->manifest);

    *ret_is_garbage = false;
    if (key.kind == TIER_KEY_OTHER || !log_id_equal(&key.log, &pass->task.hosted->id) ||
        order == 0) {
        return TASK_NEXT;
    }
    if (order > 0 && !MUTANT(tier_collects_newer)) {
        return tier_check_stamp(&pass->task, key.stamp);
    }
    enum tier_result result =
        key.kind == TIER_KEY_DATA ? find_reference(pass, &key) : TIER_NO_MATCH;
    *ret_is_garbage = result == TIER_NO_MATCH;
    return *ret_is_garbage ? TASK_NEXT : tier_reader_step_result(&pass->reader, result);
}

/* Return TASK_NEXT if @pass may delete: the cluster owns the store, and the manifest exists. */
static enum task_result check_pass(struct collection *pass)
{
    struct task *task = &pass->task;
    struct tier_index manifest = {0};

    TASK_TRY(tier_owner_confirm(task, tier_owner_recent_check(task->broker), &(uint32_t){0}));
    TASK_TRY(tier_reader_step_result(&pass->reader,
                                     tier_load_manifest(&pass->reader, pass->manifest, &manifest)));
    pass->manifest_end = manifest.end;
    return TASK_NEXT;
}

/* Delete the garbage among the keys of the current scan. */
static enum task_result delete_garbage(struct collection *pass)
{
    const struct task *task = &pass->task;
    struct key_scan *scan = pass->scan;
    char recent[OBJECT_KEY_BYTES] = {0};

    TASK_TRY(check_pass(pass));
    tier_key_data(recent, &task->hosted->id, tier_leader_of(task)->collected.end,
                  (struct tier_stamp){0});
    for (;;) {
        const char *key = nullptr;
        bool is_garbage = false;
        TASK_TRY(key_scan_peek(scan, &key));
        if (!key) {
            return TASK_NEXT;
        }
        TASK_TRY(judge_key(pass, key, &is_garbage));
        tier_reader_release(&pass->reader); /* A pass must not pin the whole tree. */
        key_scan_advance(scan, is_garbage);
        /* Keys sort by offset. After the expired ones, only the recent ones need to be listed. */
        if (!is_garbage && strcmp(scan->list.after, recent) < 0) {
            memcpy(scan->list.after, recent, sizeof recent);
        }
    }
}

static enum task_result delete_scanned_garbage(struct task *task)
{
    char reason[sizeof task->failure];
    enum task_result result = delete_garbage((struct collection *)task);

    if (result != TASK_FAILED) {
        return result;
    }
    memcpy(reason, task->failure, sizeof reason);
    return task_fail(task, "cannot delete old objects: %s", reason);
}

/* The manifests have gone first, so that none refers to a missing object (TIR-5). */
static enum task_result scan_data(struct task *task)
{
    return key_scan_start(&((struct collection *)task)->scan, task, &task->hosted->id, 'd');
}

static enum task_result finish_pass(struct task *task)
{
    const struct collection *pass = (struct collection *)task;
    struct tier_collected *collected = &tier_leader_of(task)->collected;
    ASSERT(pass->manifest.epoch == (uint32_t)task->epoch);

    collected->manifest = pass->manifest;
    collected->end = pass->manifest_end;
    postpone_next_pass(task);
    return TASK_DONE;
}

static void clear_pass(struct task *task)
{
    struct collection *pass = (struct collection *)task;

    tier_reader_release(&pass->reader);
    io_free(task->broker->io, pass->scan);
    pass->scan = nullptr;
}

const struct task_kind tier_collect_task = {
    .activity = "deleting old objects",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct collection),
    .steps = {begin_pass, delete_scanned_garbage, scan_data, delete_scanned_garbage, finish_pass},
    .stop = tier_stop_work,
    .clear = clear_pass,
    .retry_ns_max = TIER_RETRY_NS_MAX,
    .is_only_logged = true,
};
