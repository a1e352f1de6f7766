/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checks that compare versions, one key at a time. They cover what linearizability does not:
 * receipts, local reads and watches.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "history/history.h"

/* A step that wrote the key, or may have. */
struct write {
    const struct history_op *op;
    int64_t value;
    int64_t version; /* From the receipt or else from a reader; -1 if neither has it. */
    bool is_delete;
    bool is_certain; /* It was acknowledged, or a reader saw it. */
};

/* The operations of a group, and the writes of one of its keys in the order of their `begin`. */
struct key_check {
    const struct history_op *ops;
    size_t op_count;
    bool is_compacted;
    uint32_t key;
    struct write *writes;
    size_t write_count;
    bool has_unknown_sum; /* An increment may have written a value that no write lists. */
    struct pyr_error *error;
};

static enum pyr_err report(const struct key_check *check,
                           const char *problem,
                           const struct history_op *op,
                           const struct history_op *other)
{
    char line[HISTORY_LINE_BYTES];
    char other_line[HISTORY_LINE_BYTES];
    return err_set(check->error, PYR_ERR_CORRUPT, "%s: key %u in '%s'%s%s%s", problem, check->key,
                   history_format(op, line), other ? " and '" : "",
                   other ? history_format(other, other_line) : "", other ? "'" : "");
}

static void collect_writes(struct key_check *check, const struct history_op *op)
{
    bool may_write = op->kind == HISTORY_OK || op->kind == HISTORY_UNKNOWN;
    for (const struct history_step *step = op->steps; step < op->steps + op->step_count; step++) {
        if (may_write && step->key == check->key && step->action >= HISTORY_WRITE) {
            check->has_unknown_sum |= step->action == HISTORY_ADD && step->value == 0;
            check->writes[check->write_count++] =
                (struct write){.op = op,
                               .value = step->value,
                               .version = step->version,
                               .is_delete = step->action == HISTORY_WRITE && step->value == 0,
                               .is_certain = op->kind == HISTORY_OK};
        }
    }
}

/* Check that the value which @op has seen in @step was written, and with the same version. */
static enum pyr_err check_origin(const struct key_check *check,
                                 const struct history_op *op,
                                 const struct history_step *step)
{
    struct write *write = check->writes;
    while (write < check->writes + check->write_count && write->value != step->value) {
        write++;
    }
    if (write == check->writes + check->write_count) {
        return check->has_unknown_sum ? PYR_OK : report(check, "never_written", op, nullptr);
    }
    if (write->op->begin > op->end) {
        return report(check, "read_from_future", op, write->op);
    }
    if (step->version >= 0 && write->version >= 0 && step->version != write->version) {
        return report(check, "two_versions", op, write->op);
    }
    write->version = step->version >= 0 ? step->version : write->version;
    write->is_certain = true;
    return PYR_OK;
}

/* Return a write that began after @write was acknowledged but has no higher version, or NULL. */
static const struct write *find_reordered(const struct key_check *check, const struct write *write)
{
    for (const struct write *later = write + 1; later < check->writes + check->write_count;
         later++) {
        if (write->op->kind == HISTORY_OK && later->op->begin > write->op->end &&
            later->version >= 0 && later->version <= write->version) {
            return later;
        }
    }
    return nullptr;
}

/* Check that versions follow the order of the writes in real time. */
static enum pyr_err check_order(const struct key_check *check)
{
    int64_t lowest = INT64_MAX; /* The lowest version of the writes after `write`. */
    for (size_t index = check->write_count; index-- > 0;) {
        const struct write *write = &check->writes[index];
        const struct write *later =
            write->version >= lowest ? find_reordered(check, write) : nullptr;
        if (later) {
            return report(check, "version_order", later->op, write->op);
        }
        lowest = write->version >= 0 && write->version < lowest ? write->version : lowest;
    }
    return PYR_OK;
}

/* Return whether another write, or with @needs_delete a delete, may have replaced @write by the
 * time @at. */
static bool may_be_replaced(const struct key_check *check,
                            const struct write *write,
                            int64_t at,
                            bool needs_delete)
{
    for (size_t index = check->write_count; index-- > 0;) {
        const struct write *other = &check->writes[index];
        bool may_follow = other->version >= 0 ? other->version > write->version
                                              : other->op->kind == HISTORY_UNKNOWN ||
                                                    other->op->end >= write->op->begin;
        if (may_follow && other->op->begin <= at && (other->is_delete || !needs_delete)) {
            return true;
        }
    }
    return false;
}

/* Check that the local read @op reflects all versions below its minimum. */
static enum pyr_err check_local(const struct key_check *check,
                                const struct history_op *op,
                                const struct history_step *step)
{
    const struct write *last = nullptr;
    for (const struct write *write = check->writes; write < check->writes + check->write_count;
         write++) {
        if (write->is_certain && write->version < op->version_min &&
            write->version > (last ? last->version : -1)) {
            last = write;
        }
    }
    bool is_fresh = !last || (step->value != 0
                                  ? step->version >= last->version
                                  : last->is_delete || may_be_replaced(check, last, op->end, true));
    return is_fresh ? PYR_OK : report(check, "stale_local_read", op, last->op);
}

/* Check the writes that a watch has skipped between its changes @last and @op. @last is the
 * previous change of this key, and is NULL if there is none. */
static enum pyr_err check_skipped(const struct key_check *check,
                                  const struct history_op *last,
                                  const struct history_op *op)
{
    int64_t after = last ? last->steps[0].version : -1;
    bool has_value = last && last->steps[0].value != 0;
    bool is_change = op->step_count > 0;
    for (const struct write *write = check->writes; write < check->writes + check->write_count;
         write++) {
        if (!write->is_certain || write->version < 0) {
            continue;
        }
        if (is_change && write->version == op->steps[0].version &&
            write->value != op->steps[0].value && !check->has_unknown_sum) {
            return report(check, "two_values", op, write->op);
        }
        bool is_passed = is_change ? write->version < op->steps[0].version
                                   : write->op->kind == HISTORY_OK && write->op->end < op->begin;
        if (write->version <= after || !is_passed) {
            continue;
        }
        /* Compaction also removes tombstones. That is harmless if the watcher lacks the key. */
        bool is_harmless = write->is_delete && !has_value;
        if (!check->is_compacted ||
            (!is_harmless && !may_be_replaced(check, write, op->end, false))) {
            return report(check, "watch_missed_change", op, write->op);
        }
    }
    return PYR_OK;
}

/* Check the watch event @op against the earlier events of the same watch. */
static enum pyr_err check_watch(const struct key_check *check, const struct history_op *op)
{
    const struct history_op *last = nullptr;
    bool is_change = op->step_count > 0;
    if (is_change && op->steps[0].key != check->key) {
        return PYR_OK;
    }
    for (size_t index = (size_t)(op - check->ops); index-- > 0 && !last;) {
        const struct history_op *other = &check->ops[index];
        if (other->kind != HISTORY_WATCH || other->client != op->client || other->step_count == 0) {
            continue;
        }
        if (is_change && other->steps[0].version >= op->steps[0].version) {
            return report(check, "watch_order", op, other);
        }
        last = other->steps[0].key == check->key ? other : nullptr;
    }
    return check_skipped(check, last, op);
}

/* Check the values that @op has seen. */
static enum pyr_err check_reads(const struct key_check *check, const struct history_op *op)
{
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < op->step_count && err == PYR_OK; index++) {
        const struct history_step *step = &op->steps[index];
        bool is_seen = step->action == HISTORY_READ || op->kind == HISTORY_WATCH;
        if (step->key != check->key || !is_seen) {
            continue;
        }
        err = step->value != 0 ? check_origin(check, op, step) : PYR_OK;
        err = err == PYR_OK && op->kind == HISTORY_LOCAL ? check_local(check, op, step) : err;
    }
    return err;
}

static enum pyr_err check_key(struct key_check *check)
{
    enum pyr_err err = PYR_OK;
    const struct history_op *end = check->ops + check->op_count;
    for (const struct history_op *op = check->ops; op < end; op++) {
        collect_writes(check, op);
    }
    for (const struct history_op *op = check->ops; op < end && err == PYR_OK; op++) {
        err = check_reads(check, op);
    }
    for (const struct history_op *op = check->ops; op < end && err == PYR_OK; op++) {
        err = op->kind == HISTORY_WATCH ? check_watch(check, op) : PYR_OK;
    }
    return err == PYR_OK ? check_order(check) : err;
}

enum pyr_err history_check_versions(const struct history_op *ops,
                                    size_t count,
                                    bool is_compacted,
                                    struct pyr_error *reterr)
{
    struct write *writes = calloc(count * HISTORY_STEPS_MAX, sizeof *writes);
    enum pyr_err err = PYR_OK;
    ASSERT(writes);
    for (uint32_t key = 0; key < HISTORY_KEYS && err == PYR_OK; key++) {
        struct key_check check = {.ops = ops,
                                  .op_count = count,
                                  .is_compacted = is_compacted,
                                  .key = key,
                                  .writes = writes,
                                  .error = reterr};
        err = check_key(&check);
    }
    free(writes);
    return err;
}
